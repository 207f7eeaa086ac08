"""Queues in which the calls of one client take turns."""

from __future__ import annotations

import asyncio
import threading
from collections import deque
from concurrent.futures import InvalidStateError
from contextlib import contextmanager, suppress
from dataclasses import dataclass
from math import inf
from typing import Any, Callable, Deque, Iterator, Optional, Tuple

from ._clock import now
from ._io import Limits
from ._results import Entry


@dataclass(frozen=True)
class SharedRead:
    """A quorum read. It is recent enough for every update that was called before it began."""

    began: float
    took: float
    entry: Optional[Entry]


class Line:
    """Lets `size` calls run at once. The others wait, and start in the order in which they came."""

    def __init__(self, size: int = 1):
        # When a call in this line last succeeded.
        self.moved = -inf
        # The turn that ends if another write is called. See `Turn.yielding`.
        self.yielding: Optional[Turn] = None
        # See `Turn.hand_on`.
        self.handed: Optional[SharedRead] = None
        self._size = self._free = size
        # When each call started to wait, and the future that wakes it.
        self._waiting: Deque[Tuple[float, Any]] = deque()
        self._lock = threading.Lock()

    def longest_wait(self) -> float:
        with self._lock:
            while self._waiting and self._waiting[0][1].cancelled():
                self._waiting.popleft()
            return now() - self._waiting[0][0] if self._waiting else 0

    def try_enter(self, spare: int = 0) -> bool:
        """Like `enter`, but returns `False` instead of waiting. It leaves `spare` places free."""
        with self._lock:
            if self._free <= spare:
                return False
            self._free -= 1
            return True

    async def enter(self, limits: Limits, check: Callable[[], None] = lambda: None) -> None:
        """Raises if the limits or `check` do. Otherwise the caller must call `leave`."""
        turn = self.join(limits)
        try:
            await wait_for_turn(turn, limits, check)
        except BaseException:
            self.withdraw(turn)
            raise

    def join(self, limits: Limits) -> Any:
        """Takes a place without waiting. Returns the future that wakes the call, or `None` if it may run now."""
        with self._lock:
            if self._free > 0:
                self._free -= 1
                return None
            turn = limits.io.turn()
            self._waiting.append((now(), turn))
            return turn

    def withdraw(self, turn: Any) -> None:
        """Gives up a place from `join`, whether or not its turn has come."""
        with self._lock:
            is_ours = turn is None or not turn.cancel()
        if is_ours:
            self.leave()

    def leave(self) -> None:
        with self._lock:
            while self._waiting:
                _, turn = self._waiting.popleft()
                if not turn.cancelled():
                    turn.set_result(None)
                    return
            self._free = min(self._free + 1, self._size)


async def wait_for_turn(turn: Any, limits: Limits, check: Callable[[], None]) -> None:
    """`turn` comes from `Line.join`. A call with its own timeout wakes when that ends, so that `check` can raise."""
    while turn is not None and not turn.done():
        limits.check()
        check()
        await limits.io.wait_for(turn, min(limits.until, limits.timeout_end) - now())


class Claimants:
    """The calls that want the same lock. Unlike in a `Line`, a call can send requests while it keeps its place."""

    def __init__(self) -> None:
        # The futures that wake the calls, in order of arrival.
        self.turns: Deque[Any] = deque()
        # False if the latest request of these calls raised an error, and `None` during their first request.
        self.is_answered: Optional[bool] = None

    def wake_first(self) -> None:
        with suppress(IndexError, InvalidStateError, asyncio.InvalidStateError):
            self.turns[0].set_result(None)


class Turn:
    """A write's turn at its key."""

    def __init__(self, line: Line, deadline: float):
        self.deadline = deadline
        self._line: Optional[Line] = line
        self.handed = line.handed
        line.handed = None

    def hand_on(self, read: SharedRead) -> None:
        """Offers a read to the next turn, to save it a round trip. Only a turn that wrote nothing may do so."""
        if self._line is not None:
            self._line.handed = read

    def end(self) -> None:
        """Lets the next write start. Later calls do nothing."""
        line = self._line
        self._line = None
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
