"""Asks all nodes for their cluster and enclave before a client's first call."""

from __future__ import annotations

import os
import threading
from collections import Counter
from functools import partial
from math import inf
from typing import Callable, Dict, Hashable, List, Optional, Sequence, Set

from ._clock import now
from ._io import POLL, Limits, in_background
from ._liveness import LEAVE

# Once the result is clear, the first URL gets this many seconds more, because the program prefers that node.
_PREFERRED = 0.25

# How often an event loop checks for the result, in seconds.
_STEP = 0.002


def majority_of(names: Sequence[str]) -> Optional[str]:
    """Returns the name that makes up more than half of all names."""
    return next((name for name, count in Counter(names).items() if 2 * count > len(names)), None)


class Survey:
    """
    Asks each node in its own thread. It ends as soon as the remaining nodes can't change the majority. Otherwise they
    get a second, or twice as long as the first answer took.

    `ask` returns where a node belongs, or `None` if the node doesn't answer.
    """

    def __init__(self, urls: Sequence[str], ask: Callable[[str], Optional[Hashable]], timeout: float):
        self._urls = urls
        self._ask = ask
        # A node that answers enters `_answered` before `_done`, so other threads never take it for dead.
        self._answered: Set[str] = set()
        self._by_place: Dict[Hashable, List[str]] = {}
        # All URLs before this index are dead. A thread may set it back, which only repeats some work.
        self._first_alive = 0
        self._done: Set[str] = set()
        self._began = now()
        self._patience = min(LEAVE, timeout / 3)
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
        return [url for url in self._urls if url in self._answered]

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
            if (place := self._ask(url)) is not None:
                self._answered.add(url)
                self._by_place.setdefault(place, []).append(url)
        finally:
            self._done.add(url)
            self._update()

    def _update(self) -> None:
        pending = len(self._urls) - len(self._done)
        moment = now()
        most = max(map(len, self._by_place.copy().values()), default=0)
        is_clear = 2 * most > len(self._answered) + pending
        if pending == 0 or (is_clear and self._preferred() in self._answered):
            self._until = -inf
            self._is_complete.set()
        elif most:
            stragglers = max(self._began + self._patience, 2 * moment - self._began)
            self._until = min(self._until, stragglers, moment + _PREFERRED if is_clear else inf)

    def _preferred(self) -> str:
        """Returns the first node that has answered, or still may. There must be one."""
        at = self._first_alive
        while self._urls[at] in self._done and self._urls[at] not in self._answered:
            at += 1
        self._first_alive = at
        return self._urls[at]
