"""Queues, for blocking programs and for asyncio."""

from __future__ import annotations

from typing import Callable, List, Optional, overload

from ._arguments import Duration, body_of, seconds_of
from ._io import run_blocking
from ._queue_calls import QueueCalls
from ._results import Added, QueueStats
from ._task_lease import TaskLease
from ._tasks import AsyncTask, SetAsideTask, Task
from ._work import Event, Work


class Queue:
    """Hands each task to one worker at a time, and at least once unless the task expires."""

    def __init__(self, queue: QueueCalls):
        self.name = queue.name
        self._queue = queue

    def add(
        self,
        value: object,
        *,
        ttl: Optional[Duration] = None,
        delay: Duration = 0,
        id: Optional[str] = None,
        max_attempts: Optional[int] = None,
        exact_ttl: Optional[bool] = None,
    ) -> Added:
        """
        Adds a task of up to 60 KiB, encoded as for `put`. It can be taken after `delay`, until `ttl` (one hour) has
        passed, and `max_attempts` (5) times. Nothing is added if the queue still has a task with this `id`.
        """
        return run_blocking(self._queue.exactly(exact_ttl).add(body_of(value), ttl, delay, id, max_attempts))

    @overload
    def take(self, *, wait: None, lease: Optional[Duration] = None, exact_ttl: Optional[bool] = None) -> Task: ...
    @overload
    def take(
        self, *, wait: Duration = 0, lease: Optional[Duration] = None, exact_ttl: Optional[bool] = None
    ) -> Optional[Task]: ...
    def take(
        self, *, wait: Optional[Duration] = 0, lease: Optional[Duration] = None, exact_ttl: Optional[bool] = None
    ) -> Optional[Task]:
        """
        Returns the next task, or `None` if none comes within `wait`. With `wait=None`, it waits without a limit.
        `lease` (30 s) is how long the task stays taken if this program dies.
        """
        taking = TaskLease(self._queue.exactly(exact_ttl), lease)
        try:
            return run_blocking(taking.take(Task, wait, self._queue.calls.open))
        except BaseException:
            taking.abandon()
            raise

    def work(
        self,
        fn: Callable[[Task], object],
        *,
        concurrency: int = 1,
        stop: Optional[Event] = None,
        lease: Optional[Duration] = None,
        retry_delay: Optional[Duration] = None,
        on_error: Optional[Callable[[Exception, Optional[Task]], object]] = None,
        exact_ttl: Optional[bool] = None,
    ) -> None:
        """
        Calls `fn` with each task, in `concurrency` threads. If `fn` returns, the task is done. If it raises, the task
        is retried after `retry_delay`, which by default doubles from a second to a minute. `on_error` gets each error
        and its task, if any. By default, the `repram` logger warns. If `on_error` raises, `work` stops and raises too.

        After `stop` is set, or after Ctrl-C, it takes no more tasks and waits for the running ones. It outlasts failed
        nodes, and raises a `ClientError` only if retrying can't help.
        """
        Work(self._queue.exactly(exact_ttl), fn, concurrency, stop, lease, retry_delay, on_error).in_threads()

    def stats(self) -> QueueStats:
        return run_blocking(self._queue.stats())

    def list_set_aside(self) -> List[SetAsideTask]:
        """Returns the tasks that have used all their attempts, oldest first."""
        return [SetAsideTask(self._queue, item) for item in run_blocking(self._queue.set_aside())]

    def restore(self, id: str) -> bool:
        """Puts a task back with fresh attempts. Returns `False` if it wasn't set aside."""
        return run_blocking(self._queue.restore(id))


class AsyncQueue:
    """A `Queue` for asyncio."""

    def __init__(self, queue: QueueCalls):
        self.name = queue.name
        self._queue = queue
        self._limited = queue.calls.limited

    async def add(
        self,
        value: object,
        *,
        ttl: Optional[Duration] = None,
        delay: Duration = 0,
        id: Optional[str] = None,
        max_attempts: Optional[int] = None,
        exact_ttl: Optional[bool] = None,
    ) -> Added:
        return await self._limited(self._queue.exactly(exact_ttl).add, body_of(value), ttl, delay, id, max_attempts)

    @overload
    async def take(
        self, *, wait: None, lease: Optional[Duration] = None, exact_ttl: Optional[bool] = None
    ) -> AsyncTask: ...
    @overload
    async def take(
        self, *, wait: Duration = 0, lease: Optional[Duration] = None, exact_ttl: Optional[bool] = None
    ) -> Optional[AsyncTask]: ...
    async def take(
        self, *, wait: Optional[Duration] = 0, lease: Optional[Duration] = None, exact_ttl: Optional[bool] = None
    ) -> Optional[AsyncTask]:
        """If the call is cancelled, any task that it got returns without using an attempt."""
        taking, limits = TaskLease(self._queue.exactly(exact_ttl), lease), self._queue.calls.open
        # A take that waits must not use one of the limited sockets, or it could block the `add` that it waits for.
        if wait is None or seconds_of("wait", wait, 0) > 0:
            return await taking.take(AsyncTask, wait, limits)
        return await self._limited(lambda: taking.take(AsyncTask, wait, limits))

    async def work(
        self,
        fn: Callable[[AsyncTask], object],
        *,
        concurrency: int = 1,
        stop: Optional[Event] = None,
        lease: Optional[Duration] = None,
        retry_delay: Optional[Duration] = None,
        on_error: Optional[Callable[[Exception, Optional[AsyncTask]], object]] = None,
        exact_ttl: Optional[bool] = None,
    ) -> None:
        """
        `fn` and `on_error` run in the event loop, and may be coroutine functions. Setting `stop` lets the running tasks
        finish. Cancelling the call cancels them, and gives them back to the queue.
        """
        await Work(self._queue.exactly(exact_ttl), fn, concurrency, stop, lease, retry_delay, on_error).in_tasks()

    async def stats(self) -> QueueStats:
        return await self._limited(self._queue.stats)

    async def list_set_aside(self) -> List[SetAsideTask]:
        return [SetAsideTask(self._queue, item) for item in await self._limited(self._queue.set_aside)]

    async def restore(self, id: str) -> bool:
        return await self._limited(self._queue.restore, id)
