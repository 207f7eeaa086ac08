"""Queues in which the calls of one client take turns."""

from __future__ import annotations

import threading
from collections import deque
from contextlib import contextmanager
from math import inf
from typing import Any, Callable, Deque, Iterator, Optional

from ._clock import now
from ._io import Limits


class Line:
    """Lets `size` calls run at once. The others wait, and start in the order in which they came."""

    def __init__(self, size: int = 1):
        # When a call in this line last succeeded.
        self.moved = -inf
        # The turn that ends if another write is called. See `Turn.yielding`.
        self.yielding: Optional[Turn] = None
        self._free = size
        self._waiting: Deque[Any] = deque()
        self._lock = threading.Lock()

    async def enter(self, limits: Limits, check: Callable[[], None] = lambda: None) -> None:
        """Raises if the limits or `check` do. Otherwise the caller must call `leave`."""
        with self._lock:
            if self._free > 0:
                self._free -= 1
                return
            turn = limits.io.turn()
            self._waiting.append(turn)
        try:
            while not turn.done():
                limits.check()
                check()
                await limits.io.wait_for(turn, limits.until - now())
        except BaseException:
            with self._lock:
                is_ours = not turn.cancel()
            if is_ours:
                self.leave()
            raise

    def leave(self) -> None:
        with self._lock:
            while self._waiting:
                turn = self._waiting.popleft()
                if not turn.cancelled():
                    turn.set_result(None)
                    return
            self._free += 1


class Turn:
    """A write's turn at its key."""

    def __init__(self, line: Line, deadline: float):
        self.deadline = deadline
        self._line: Optional[Line] = line

    def end(self) -> None:
        """Lets the next write start. Later calls do nothing."""
        line, self._line = self._line, None
        if line is not None:
            line.yielding = None
            line.leave()

    @contextmanager
    def yielding(self) -> Iterator[None]:
        """
        Surrounds an update's function, which may itself wait for a write to the key, such as a delete. So any write
        that is called meanwhile ends this turn. The update stays safe, because its own write is conditional.
        """
        if self._line is not None:
            self._line.yielding = self
        try:
            yield
        finally:
            if self._line is not None:
                self._line.yielding = None
