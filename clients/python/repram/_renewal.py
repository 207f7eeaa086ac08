"""
Renews something in a background thread, and makes sure that the thread never outlives its user.

A signal handler, such as a task's time limit, can raise between almost any two instructions of the main thread. Three
rules keep that from leaving a thread that renews forever:

- The call that starts a renewal knows it before it starts, and stops it after any exception.
- Stopping takes one assignment, and the thread does the cleanup.
- If a `with` block is interrupted before it can stop the renewal, the renewal stops once its `Handle` is unreachable.
"""

from __future__ import annotations

import _thread
import os
import sys
import threading
import time
import weakref
from abc import ABC, abstractmethod
from contextlib import suppress
from functools import partial
from itertools import chain
from operator import attrgetter
from typing import TYPE_CHECKING, Callable, Dict, List, Optional, Set, TypeVar

from ._clock import now
from ._io import POLL, TICK, in_background
from ._threads import start_thread, warn_if_threads_are_off

# How many times a value is renewed per TTL, and how many attempts each renewal gets. It survives two failed renewals.
RENEWALS = 3
ATTEMPTS = 4


class _Flag:
    """An event that wakes one waiter. An interrupted `threading.Event.set` can leave its lock taken forever."""

    def __init__(self) -> None:
        self._is_set = False
        self._gate = threading.Lock()
        self._gate.acquire()

    def set(self) -> None:
        self._is_set = True
        with suppress(RuntimeError):  # It was already set.
            self._gate.release()

    def is_set(self) -> bool:
        return self._is_set

    def wait(self, timeout: float) -> bool:
        return self._is_set or self._gate.acquire(timeout=timeout) or self._is_set


class Renewal(ABC):
    """Calls `renew` in a thread until `over` is set, and then `finish`."""

    def __init__(self, running: Set[Renewal]):
        self.over = _Flag()
        self.pid = os.getpid()
        # Holds the handle until a `with` block takes it. A program that uses no block may discard its handle.
        self.pinned: List[Handle] = []
        self._running = running
        self._thread_id: Optional[int] = None
        self._cohort: Optional[_Cohort] = None
        self._finished = _Flag()

    @abstractmethod
    def renew(self) -> float:
        """Makes one attempt, and returns the time for the next."""

    def finish(self) -> None:  # noqa: B027
        """Cleans up after the last renewal."""

    @property
    def needs_finish(self) -> bool:
        """If false, `finish` does nothing."""
        return True

    @property
    def is_inherited(self) -> bool:
        """Whether this process is a forked child, which must leave its parent's renewals alone."""
        return os.getpid() != self.pid

    def start(self, handle: object, at: float) -> None:
        """Schedules the first renewal for the time `at`. Renewals stop if `handle` becomes unreachable."""
        warn_if_threads_are_off()
        self._running.add(self)
        self._thread_id = start_thread(partial(self._run, weakref.ref(handle), at))

    def start_soon(self, handle: object, at: float) -> None:
        """Like `start`, but a renewal that ends within moments, and needs no cleanup, never gets a thread."""
        warn_if_threads_are_off()
        self._running.add(self)
        cohort = _Cohort.current()
        if at >= now() + 2 * POLL and cohort.add(self, partial(self._run, weakref.ref(handle), at)):
            self._cohort = cohort
        else:
            self.start(handle, at)

    @property
    def _is_started(self) -> bool:
        return self._thread_id is not None or self._cohort is not None

    def _run(self, handle: Callable[[], object], at: float) -> None:
        self._thread_id = _thread.get_ident()
        try:
            while not self.over.wait(max(0, min(at - now(), TICK))) and handle() is not None:
                # Green threads survive a fork.
                if self.is_inherited:
                    return
                if now() >= at:
                    at = self.renew()
            self.over.set()
            if not self.is_inherited:
                self.finish()
        finally:
            self._running.discard(self)
            self._finished.set()

    def join(self) -> None:
        """Waits for the cleanup after `over` was set."""
        # Daemon threads no longer run once the interpreter is finalizing.
        if self.is_inherited or sys.is_finalizing() or not self._is_started or self._thread_id == _thread.get_ident():
            return
        if self._cohort is not None:
            self._cohort.is_due.set()
        while not self._finished.wait(TICK):
            pass

    def abandon(self) -> None:
        """Stops without waiting. Also works if `start` was interrupted or never called."""
        self.over.set()
        if not self._is_started:
            self._running.discard(self)


class _Cohort:
    """
    The renewals that have started within `POLL` seconds. One thread then starts the threads that are still needed.
    A thread costs more than all the rest of a short task.
    """

    _latest: Optional[_Cohort] = None

    def __init__(self) -> None:
        self.is_due = _Flag()
        self._pid = os.getpid()
        self._waiting: Dict[Renewal, Callable[[], None]] = {}
        start_thread(self._run)

    @classmethod
    def current(cls) -> _Cohort:
        cohort = cls._latest
        if cohort is None or cohort.is_due.is_set() or cohort._pid != os.getpid():
            cohort = cls._latest = _Cohort()
        return cohort

    def add(self, renewal: Renewal, run: Callable[[], None]) -> bool:
        """Returns `False` if it is too late. The thread that removes an entry starts it, so no lock is needed."""
        self._waiting[renewal] = run
        return not self.is_due.is_set() or self._waiting.pop(renewal, None) is None

    def _run(self) -> None:
        self.is_due.wait(POLL)
        self.is_due.set()
        # Green threads survive a fork.
        while self._waiting and self._pid == os.getpid():
            for renewal in list(self._waiting):
                if (run := self._waiting.pop(renewal, None)) and not self._launch(renewal, run):
                    self._waiting[renewal] = run
            if self._waiting:
                time.sleep(POLL)

    def _launch(self, renewal: Renewal, run: Callable[[], None]) -> bool:
        """If no thread can start, a running renewal has to wait, and one that is over cleans up in this thread."""
        is_over = renewal.over.is_set()
        if (not is_over or renewal.needs_finish) and in_background(run):
            return True
        if is_over:
            run()
        return is_over


class _Enter(property):
    def __call__(self, handle: Handle) -> Handle:
        """`ExitStack` calls `__enter__` on the class."""
        return handle.__enter__()


_H = TypeVar("_H", bound="Handle")


class Handle:
    """The user's side of a renewal. A renewal must refer to its handle only through `pinned`."""

    def __init__(self, renewal: Renewal):
        renewal.pinned.append(self)
        # The first call pops the handle. Later calls get it from the weak reference.
        self._unpin = chain(map(list.pop, [renewal.pinned]), iter(weakref.ref(self), None)).__next__

    if TYPE_CHECKING:

        def __enter__(self: _H) -> _H: ...

    else:
        # Unpins and returns the handle without running Python code. A method could be interrupted before its first
        # line, and Python wouldn't call `__exit__` then.
        __enter__ = _Enter(attrgetter("_unpin"))
