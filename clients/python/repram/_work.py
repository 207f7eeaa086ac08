"""Runs a function on each task of a queue, in threads or in asyncio tasks."""

from __future__ import annotations

import asyncio
import inspect
import logging
import os
import random
import sys
import threading
from dataclasses import replace
from math import inf
from typing import Any, Callable, List, Optional, Set, Type

from ._arguments import Duration, lifetime, seconds_of, whole_number
from ._clock import now
from ._errors import BadUsage, ClaimLost, ClientError, Ended, is_block, is_passing
from ._halt import Event, Halt
from ._io import POLL, TICK, Asyncio, is_done_within, run_blocking
from ._lines import Line
from ._process import is_shutdown, running_tasks, worker_id
from ._queue_calls import QueueCalls
from ._task_lease import TaskLease
from ._tasks import AsyncTask, TakenTask, Task
from ._waiting import PAUSE, WAIT
from ._worker_threads import BlockingCall, WorkerThread, join, move_on_if_lost

# Each worker needs a socket, and a thread while it has a task.
_MAX_CONCURRENCY = 1000

# The longest average pause between takes that fail, in seconds.
_MAX_PAUSE = 8

# A block can last for hours, so `work` reports it only once in this many seconds.
_BLOCK_REPORT = 30

_NEEDS_ASYNCIO = "work cannot await an async function on a blocking client; use connect_async"
_NO_GENERATORS = "work cannot run a generator, because nothing iterates over it; use return instead of yield"


class _CannotRun(BadUsage):
    """Ends `work`, because every other task would fail in the same way."""


async def _wait_unless_lost(running: asyncio.Future[Any], lease: Optional[TaskLease]) -> Optional[ClaimLost]:
    """Returns the loss if it comes first. It polls, because a lease also ends when the clock passes its deadline."""
    while not await is_done_within(running, inf if lease is None else min(lease.limit_at - now(), TICK)):
        if lease is not None and (loss := lease.reason_to_move_on()):
            return loss
    return None


class Work:
    """
    One call of `work`. Each worker takes and runs one task at a time. If one worker ends, they all stop.

    Only one idle worker waits on the nodes, so programs share a queue evenly. While further tasks are waiting, each
    take wakes two idle workers, and a worker that finishes a task takes its next in the same request.
    """

    def __init__(
        self,
        queue: QueueCalls,
        fn: Callable[[Any], object],
        concurrency: int,
        stop: Optional[Event],
        lease: Optional[Duration],
        retry_delay: Optional[Duration],
        on_error: Optional[Callable[[Exception, Any], object]],
    ):
        self._is_async = isinstance(queue.calls.open.io, Asyncio)
        self._fn = fn
        self._on_error = self._warn if on_error is None else on_error
        for name, function in (("fn", fn), ("option 'on_error'", self._on_error)):
            if not callable(function):
                raise BadUsage(f"{name} must be a function; got {function!r:.100}")
            if inspect.iscoroutinefunction(function) and not self._is_async:
                raise BadUsage(_NEEDS_ASYNCIO)
            if inspect.isgeneratorfunction(function) or inspect.isasyncgenfunction(function):
                raise BadUsage(_NO_GENERATORS)
        if stop is not None and not hasattr(stop, "is_set"):
            raise BadUsage(f"option 'stop' must be a threading.Event or an asyncio.Event; got {stop!r:.100}")
        self._queue = queue
        self._concurrency = whole_number("concurrency", concurrency, 1, _MAX_CONCURRENCY)
        self._lease = lifetime(lease, "lease")
        self._retry_delay = None if retry_delay is None else seconds_of("retry_delay", retry_delay, 0)
        self._halt = Halt(stop, queue.calls.open.stop)
        self._limits = replace(queue.calls.open, stop=self._halt)
        # At most one for each worker.
        self._leases: Set[TaskLease] = set()
        # Idle workers sleep in `enter`, and each `leave` wakes one.
        self._idle = Line(2)
        # Held by the worker whose take may wait.
        self._waiting = threading.Lock()
        # `TaskLease.more` of the latest take.
        self._more = False
        self._report_lock = threading.Lock()
        self._quiet_until = now()

    def in_threads(self) -> None:
        """The calling thread only waits, so Ctrl-C never interrupts a task."""
        workers: List[WorkerThread] = []
        starting = threading.Lock()

        async def work() -> None:
            # Ctrl-C may come before this thread is listed. Nobody would wait for it then, so it must take no task.
            with starting:
                are_all_listed = len(workers) == self._concurrency
            if are_all_listed:
                await self._worker(Task)

        try:
            with starting:
                for _ in range(self._concurrency):
                    workers.append(WorkerThread(work))
            while not self._halt.wait(POLL):
                move_on_if_lost(workers)
        finally:
            self._halt.set()
            try:
                join(workers)
            finally:
                # Tasks are left only after a second Ctrl-C.
                leases = list(self._leases)
                for lease in leases:
                    lease.give_back()
                for lease in leases:
                    lease.join()
        for worker in workers:
            worker.ended.result()

    async def in_tasks(self) -> None:
        # If it is cancelled, `gather` cancels the workers and waits for all of them.
        workers = (self._worker(AsyncTask) for _ in range(self._concurrency))
        for outcome in await asyncio.gather(*workers, return_exceptions=True):
            if outcome is not None:
                raise outcome

    def _new_lease(self) -> TaskLease:
        return TaskLease(self._queue, self._lease, worker_id(), self._retry_delay, self._halt)

    async def _worker(self, kind: Type[TakenTask]) -> None:
        task = None
        pid = os.getpid()
        try:
            while True:
                task = task or await self._find_task(kind)
                await self._run(task)
                if task._lease.is_inherited:
                    return
                following = task._lease.next
                task._lease.next = None
                task = None
                if following is not None and following.is_started:
                    task = await self._take_now(kind, following)
                elif following is not None:
                    self._more = False
        except Ended:
            # `on_error` may have used another client, which is closed.
            if not self._halt.is_set():
                raise
        finally:
            self._halt.set()
            # A forked child may have inherited the line's lock while it was taken.
            if os.getpid() == pid:
                self._idle.leave()

    async def _find_task(self, kind: Type[TakenTask]) -> TakenTask:
        while not self._waiting.acquire(blocking=False):
            if self._more and (task := await self._take_now(kind, self._new_lease())):
                return task
            await self._idle.enter(self._limits)
            self._limits.check()
        try:
            task = await self._wait_for_task(kind)
        finally:
            self._waiting.release()
        self._wake(2 if self._more else 1)
        return task

    async def _wait_for_task(self, kind: Type[TakenTask]) -> TakenTask:
        pause = PAUSE
        while True:
            try:
                if task := await self._take(kind, self._new_lease(), WAIT):
                    return task
                pause = PAUSE
            except ClientError as error:
                await self._report(error)
                await self._limits.pause(pause * random.uniform(0.5, 1.5))
                pause = PAUSE if is_block(error) else min(2 * pause, _MAX_PAUSE)

    async def _take_now(self, kind: Type[TakenTask], lease: TaskLease) -> Optional[TakenTask]:
        try:
            task = await self._take(kind, lease, 0)
        except ClientError as error:
            await self._report(error)
            return None
        self._wake(2 if lease.more else 0)
        return task

    async def _take(self, kind: Type[TakenTask], lease: TaskLease, seconds: float) -> Optional[TakenTask]:
        try:
            return await lease.take(kind, seconds, self._limits)
        finally:
            self._more = lease.more

    def _wake(self, count: int) -> None:
        for _ in range(count):
            self._idle.leave()

    async def _report(self, error: ClientError) -> None:
        """Reports a failed take, or raises if retrying can't help."""
        if not is_passing(error):
            raise error
        if not is_block(error) or self._may_report_block():
            await self._await(self._on_error(error, None))

    def _may_report_block(self) -> bool:
        """All workers run into the same block, and one report is enough."""
        with self._report_lock:
            if now() < self._quiet_until:
                return False
            self._quiet_until = now() + _BLOCK_REPORT
            return True

    async def _run(self, task: TakenTask) -> None:
        lease = task._lease
        self._leases.add(lease)
        running_tasks.add(task)
        try:
            try:
                result = await self._call_until_lost(task)
            except BaseException as error:
                failure = error
            else:
                return await self._finish(task, result)
            if not (isinstance(failure, Exception) or lease.is_inherited or lease.was_answered):
                # `sys.exit` in any asyncio task ends the loop, which then cancels us. That attempt must count, or the
                # same task could end one worker after another.
                cause = sys.exc_info()[1] or failure
                logging.getLogger("repram").warning("repram: %r was interrupted by %r", task, cause)
                if not isinstance(cause, SystemExit) or is_shutdown(cause):
                    lease.give_back()
            await task._conclude(failure)
            raise failure
        except _CannotRun:
            raise
        except Exception as error:
            await self._await(self._on_error(error, task))
        finally:
            self._leases.discard(lease)
            running_tasks.discard(task)

    async def _finish(self, task: TakenTask, result: object) -> None:
        lease = task._lease
        if self._more and not (self._halt.is_set() or lease.was_answered):
            lease.next = self._new_lease()
        try:
            await task._conclude(None, result)
        except BaseException as error:
            # The next task must not wait for `on_error`, which may be slow or may end the worker.
            following = lease.next
            lease.next = None
            if following is not None:
                await following.cancel(error)
            raise

    async def _call_until_lost(self, task: TakenTask) -> object:
        """Stops waiting for the function when the lease is lost or the time limit passes."""
        if self._is_async:
            return await self._await(self._call(task), task._lease)
        return await BlockingCall(lambda: run_blocking(self._call(task)), task._lease.reason_to_move_on)

    async def _call(self, task: TakenTask) -> object:
        """Runs the function to its end. Only a shutdown or a cancellation raises anything but an `Exception`."""
        try:
            # Anyone could have added a task that we can't decrypt, so the function must not get it.
            _ = task.value
            result = self._fn(task)
            if inspect.isawaitable(result):
                result = await (result if self._is_async else self._await(result))
            # An async function may return a coroutine that it forgot to await.
            while inspect.iscoroutine(result):
                result = await result
        except BaseException as error:
            # Signal handlers don't run in the threads of a blocking worker.
            is_stop = self._is_async and (isinstance(error, asyncio.CancelledError) or is_shutdown(error))
            if isinstance(error, Exception) or is_stop or task._lease.is_inherited:
                raise
            raise RuntimeError(f"the function raised {error!r}") from error
        if inspect.isgenerator(result) or inspect.isasyncgen(result):
            raise _CannotRun(_NO_GENERATORS)
        return result

    async def _await(self, returned: object, lease: Optional[TaskLease] = None) -> object:
        """Uses an asyncio task of its own, to tell a cancelled worker from a function that raises `CancelledError`."""
        if not inspect.isawaitable(returned):
            return returned
        if not self._is_async:
            if inspect.iscoroutine(returned):
                returned.close()
            raise _CannotRun(_NEEDS_ASYNCIO)
        running = asyncio.ensure_future(returned)
        try:
            loss = await _wait_unless_lost(running, lease)
        except asyncio.CancelledError:
            running.cancel()
            await _wait_unless_lost(running, lease)
            raise
        if loss is not None:
            running.cancel()
            raise loss
        if running.cancelled():
            raise RuntimeError("the function was cancelled")
        return running.result()

    def _warn(self, error: Exception, task: Optional[TakenTask]) -> None:
        what = f"cannot take a task from queue {self._queue.name!r}"
        if task is not None:
            what = f"{task!r} failed" + (" for the last time" if task.attempts >= task.max_attempts else "")
        logging.getLogger("repram").warning(
            "repram: %s: %r", what, error, exc_info=None if isinstance(error, ClientError) else error
        )
