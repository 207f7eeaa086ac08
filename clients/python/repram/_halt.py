"""The events that stop a worker."""

from __future__ import annotations

import time
from math import inf
from typing import Optional, Protocol

from ._clock import now
from ._io import POLL


class Event(Protocol):
    """An event from `threading`, `asyncio` or `multiprocessing`."""

    def is_set(self) -> bool: ...


class Halt:
    """Is set if any of its events is. It has no lock that a signal handler could leave taken."""

    def __init__(self, *events: Optional[Event]):
        self._events = [event for event in events if event is not None]
        self._is_set = False

    def set(self) -> None:
        self._is_set = True

    def is_set(self) -> bool:
        return self._is_set or any(event.is_set() for event in self._events)

    def wait(self, timeout: float) -> bool:
        end = now() + timeout
        while not self.is_set() and now() < end:
            time.sleep(min(timeout, POLL))
        return self.is_set()


class Overdue(Halt):
    """Is set `seconds` after it has first seen that `halt` is set."""

    def __init__(self, halt: Event, seconds: float):
        super().__init__()
        self._halt = halt
        self._seconds = seconds
        self._end = inf

    def is_set(self) -> bool:
        if self._halt.is_set():
            self._end = min(self._end, now() + self._seconds)
        return now() >= self._end
