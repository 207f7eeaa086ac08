"""
The threads of a blocking `work`.

A worker calls the program's function in its own thread. That costs nothing, and the function keeps its thread-local
data, such as a database connection, from one task to the next. But nothing can stop a thread. So the worker is a
coroutine that pauses during the call. If the lease is lost meanwhile, a new thread resumes the worker, and the old
thread ends when the function returns.
"""

from __future__ import annotations

from concurrent.futures import Future, wait
from functools import partial
from typing import Any, Callable, Coroutine, Generator, List, Optional, Set

from ._errors import ClaimLost
from ._io import POLL, in_thread


class BlockingCall:
    """A worker awaits this to call `run`. The `await` raises the error of `loss` as soon as there is one."""

    def __init__(self, run: Callable[[], object], loss: Callable[[], Optional[ClaimLost]]):
        self.run = run
        self.loss = loss

    def __await__(self) -> Generator[BlockingCall, object, object]:
        return (yield self)


Worker = Coroutine[Any, Any, None]


class WorkerThread:
    """Runs one worker, in one thread at a time."""

    def __init__(self, make_worker: Callable[[], Worker]):
        # Has the running call, if any. The thread that removes it resumes the worker, so no lock is needed.
        self._calls: Set[BlockingCall] = set()
        self.ended: Future[None] = in_thread(lambda: self._start(make_worker()))

    def _start(self, worker: Worker) -> None:
        self._worker = worker
        self._drive(partial(worker.send, None))

    def _drive(self, resume: Callable[[], BlockingCall]) -> None:
        while True:
            try:
                call = resume()
            except StopIteration:
                return
            self._calls.add(call)
            try:
                resume = partial(self._worker.send, call.run())
            except BaseException as error:
                resume = partial(self._worker.throw, error)
            if not self._remove(call):
                return

    def _remove(self, call: BlockingCall) -> bool:
        try:
            self._calls.remove(call)
        except KeyError:
            return False
        return True

    def move_on_if_lost(self) -> None:
        for call in list(self._calls):
            loss = call.loss()
            if loss is not None and self._remove(call):
                self.ended = in_thread(partial(self._drive, partial(self._worker.throw, loss)))


def move_on_if_lost(threads: List[WorkerThread]) -> None:
    for thread in threads:
        thread.move_on_if_lost()


def join(threads: List[WorkerThread]) -> None:
    """Waits for the workers, but not for a function that has lost its lease."""
    for thread in threads:
        while not wait([thread.ended], POLL).done:
            move_on_if_lost(threads)
