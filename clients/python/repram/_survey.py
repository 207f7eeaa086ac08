"""Asks all nodes for their cluster and enclave before a client's first call."""

from __future__ import annotations

import os
import threading
from functools import partial
from math import inf
from typing import Callable, Dict, Hashable, List, Optional, Sequence, TypeVar

from ._clock import now
from ._io import POLL, Limits, in_background
from ._liveness import LEAVE

_T = TypeVar("_T", bound=Hashable)

# Once the result is clear, the first URL gets this many seconds more, because the program prefers that node.
_PREFERRED = 0.25

# How often an event loop checks for the result, in seconds.
_STEP = 0.002


def majority_of(names: Sequence[_T], total: int = 0) -> Optional[_T]:
    """Returns the name that makes up more than half of `total`, or of all names."""
    return next((name for name in names if 2 * names.count(name) > max(total, len(names))), None)


class Survey:
    """
    Asks each node in its own thread. It ends as soon as the remaining nodes can't change the majority. Otherwise they
    get a second, or twice as long as the first answer took.

    `ask` returns where a node belongs, or `None` if the node doesn't answer.
    """

    def __init__(self, urls: Sequence[str], ask: Callable[[str], Optional[Hashable]], timeout: float):
        self._urls, self._ask = urls, ask
        self._places: Dict[str, Optional[Hashable]] = {}
        self._began, self._patience = now(), min(LEAVE, timeout / 3)
        self._until = inf
        self._is_complete = threading.Event()
        # A forked child has none of the threads.
        self._pid = os.getpid()
        # No thread can start while the program exits.
        self._unstarted = [url for url in urls if not in_background(partial(self._run, url))]

    @property
    def has_ended(self) -> bool:
        return now() >= self._until and self._pid == os.getpid()

    @property
    def is_running(self) -> bool:
        return now() < self._until and self._pid == os.getpid()

    @property
    def answered(self) -> List[str]:
        return [url for url in self._urls if self._places.get(url) is not None]

    async def wait(self, limits: Limits, until: float) -> None:
        """Waits until the survey ends, or until the given time."""
        while self._unstarted and self.is_running:
            self._run(self._unstarted.pop(0))
        while self.is_running and now() < until:
            limits.check()
            # An answer can bring the end forward.
            seconds = min(POLL, min(self._until, until, limits.until) - now())
            await limits.io.wait(self._is_complete, seconds, _STEP)

    def _run(self, url: str) -> None:
        try:
            self._places[url] = self._ask(url)
        finally:
            self._places.setdefault(url, None)
            self._update()

    def _update(self) -> None:
        known, moment = self._places.copy(), now()
        places = [place for place in known.values() if place is not None]
        # The nodes that have answered, or still may.
        alive = [url for url in self._urls if known.get(url, "") is not None]
        is_clear = majority_of(places, len(alive)) is not None
        if len(known) == len(self._urls) or (is_clear and alive[0] in known):
            self._until = -inf
            self._is_complete.set()
        elif places:
            stragglers = max(self._began + self._patience, 2 * moment - self._began)
            self._until = min(self._until, stragglers, moment + _PREFERRED if is_clear else inf)
