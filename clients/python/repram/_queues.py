"""Queues, for blocking programs and for asyncio."""

from __future__ import annotations

from typing import Any, AsyncIterator, Callable, Iterable, Iterator, List, Optional, overload

from ._adds import Add, NewTask
from ._arguments import Duration
from ._halt import Event
from ._io import iterate_blocking, run_blocking
from ._outcomes import TaskStatus
from ._queue_calls import ListedState, QueueCalls
from ._results import Added, QueueStats
from ._task_lease import TaskLease
from ._task_lists import add_many
from ._tasks import AsyncTask, ListedTask, SetAsideTask, Task
from ._work import Work


def _status(queue: QueueCalls, item: Any) -> Optional[TaskStatus]:
    return None if item is None else TaskStatus(queue, item)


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
        result_ttl: Optional[Duration] = None,
        time_limit: Optional[Duration] = None,
        exact_ttl: Optional[bool] = None,
        timeout: Optional[Duration] = None,
    ) -> Added:
        """
        Adds a task of up to 60 KiB, encoded as for `put`. It can be taken after `delay`, until `ttl` (the delay
        plus one day) has passed, and `max_attempts` (5) times. Nothing is added if the queue still has a task with
        this `id`. The outcome is kept for `result_ttl`. An attempt fails after `time_limit`.

            added = queue.add({"image": "cat.png"}, id="cat", delay="10s")
            print(added.id, added.added)  # cat True
        """
        task = NewTask(value, id, ttl, delay, max_attempts, result_ttl, time_limit, exact_ttl)
        return run_blocking(Add(self._queue.within(timeout), task).send())

    def add_many(
        self,
        tasks: Iterable[object],
        *,
        ttl: Optional[Duration] = None,
        delay: Duration = 0,
        max_attempts: Optional[int] = None,
        result_ttl: Optional[Duration] = None,
        time_limit: Optional[Duration] = None,
        exact_ttl: Optional[bool] = None,
        timeout: Optional[Duration] = None,
    ) -> List[Added]:
        """
        Adds any number of tasks. Each is a value as for `add`, or a `NewTask` with its own id and options.
        It isn't atomic: unless every task is queued, it raises `TasksNotAdded`, which has each task's result.

            added = queue.add_many(["cat.png", NewTask("dog.png", delay="1m")])
            print(len(added))  # 2
        """
        shared = NewTask(None, None, ttl, delay, max_attempts, result_ttl, time_limit, exact_ttl)
        return run_blocking(add_many(self._queue.within(timeout), tasks, shared))

    @overload
    def take(
        self,
        *,
        wait: None,
        lease: Optional[Duration] = None,
        exact_ttl: Optional[bool] = None,
        timeout: Optional[Duration] = None,
    ) -> Task: ...
    @overload
    def take(
        self,
        *,
        wait: Duration = 0,
        lease: Optional[Duration] = None,
        exact_ttl: Optional[bool] = None,
        timeout: Optional[Duration] = None,
    ) -> Optional[Task]: ...
    def take(
        self,
        *,
        wait: Optional[Duration] = 0,
        lease: Optional[Duration] = None,
        exact_ttl: Optional[bool] = None,
        timeout: Optional[Duration] = None,
    ) -> Optional[Task]:
        """
        Returns the next task, or `None` if none comes within `wait`. With `wait=None`, it waits without a limit.
        `lease` (30 s) is how long the task stays taken if this program dies. `timeout` limits each request, and the
        wait. If it ends the wait, the call raises `Busy`.

            queue.add("cat.png")
            if task := queue.take(wait="10s"):
                with task:
                    print(task.text())  # cat.png
        """
        taking = TaskLease(self._queue.exactly(exact_ttl), lease)
        try:
            return run_blocking(taking.take(Task, wait, self._queue.calls.within(timeout, per_request=True).open))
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

        What `fn` returns is the result, if one is wanted. If the lease is lost or the task's time limit passes, the
        worker moves on without `fn`.

        After `stop` is set, or after Ctrl-C, it takes no more tasks and waits for the running ones. It outlasts failed
        nodes, and raises a `ClientError` only if retrying can't help.

            stop = threading.Event()

            def resize(task):
                print(task.text())  # cat.png
                stop.set()

            queue.add("cat.png")
            queue.work(resize, concurrency=4, stop=stop)
        """
        Work(self._queue.exactly(exact_ttl), fn, concurrency, stop, lease, retry_delay, on_error).in_threads()

    def get(self, id: str, *, timeout: Optional[Duration] = None) -> Optional[TaskStatus]:
        """
        Returns a task's status, or `None` if there is no such task or its outcome isn't kept.

            added = queue.add("cat.png")
            if status := queue.get(added.id):
                print(status.state)  # waiting
        """
        return _status(self._queue, run_blocking(self._queue.within(timeout).get(id)))

    def wait(self, id: str, *, timeout: Optional[Duration] = None) -> Optional[TaskStatus]:
        """
        Returns the task once it has ended, or `None` after `timeout`. Raises `NoSuchTask` if `get` finds none.

            added = queue.add("cat.png", result_ttl="1h")
            task = queue.take(wait=None)
            task.done("cat-small.png")
            status = queue.wait(added.id, timeout="1m")
            if status and status.result:
                print(status.result.text())  # cat-small.png
        """
        return _status(self._queue, run_blocking(self._queue.wait(id, timeout)))

    def cancel(self, id: str, *, timeout: Optional[Duration] = None) -> bool:
        """
        Ends a task in any state, and frees its id. Returns `False` if the queue has no such task.

            added = queue.add("cat.png")
            print(queue.cancel(added.id))  # True
        """
        return run_blocking(self._queue.within(timeout).cancel(id))

    def clear(self, *, timeout: Optional[Duration] = None) -> int:
        """
        Cancels all tasks, and returns their number.

            queue.add_many(["cat.png", "dog.png"])
            print(queue.clear())  # 2
        """
        return run_blocking(self._queue.within(timeout, per_request=True).clear())

    def stats(self, *, timeout: Optional[Duration] = None) -> QueueStats:
        """
        Returns the number of tasks in each state.

            queue.add("cat.png")
            stats = queue.stats()
            print(stats.waiting, stats.running)  # 1 0
        """
        return run_blocking(self._queue.within(timeout).stats())

    def list_set_aside(self, *, timeout: Optional[Duration] = None) -> List[SetAsideTask]:
        """
        Returns the tasks that have used all their attempts, oldest first.

            queue.add("cat.png")
            task = queue.take(wait=None)
            task.set_aside("not an image")
            for failed in queue.list_set_aside():
                print(failed.text(), failed.error)  # cat.png not an image
        """
        return [
            SetAsideTask(self._queue, item)
            for item in run_blocking(self._queue.within(timeout, per_request=True).set_aside())
        ]

    def list_tasks(
        self, *, state: Optional[ListedState] = None, timeout: Optional[Duration] = None
    ) -> Iterator[ListedTask]:
        """
        Yields running, waiting, delayed and then set-aside tasks, each in the order in which they are due.

            queue.add("cat.png")
            for task in queue.list_tasks():
                print(task.state, task.text())  # waiting cat.png
        """
        return (
            ListedTask(self._queue, item)
            for item in iterate_blocking(self._queue.within(timeout, per_request=True).tasks(state))
        )

    def requeue(self, id: str, *, attempt_id: Optional[str] = None, timeout: Optional[Duration] = None) -> bool:
        """
        Puts a running task back, and gives it the attempt back. Returns `False` if that attempt isn't running.
        `attempt_id` comes from `get` or `list_tasks`, and defaults to the attempt that is running now.

            queue.add("cat.png")
            task = queue.take(wait=None)
            print(queue.requeue(task.id))  # True
        """
        return run_blocking(self._queue.within(timeout).requeue(id, attempt_id))

    def restore(
        self,
        id: str,
        *,
        ttl: Optional[Duration] = None,
        exact_ttl: Optional[bool] = None,
        timeout: Optional[Duration] = None,
    ) -> bool:
        """
        Puts a task back with fresh attempts and at least `ttl` (a day). Returns `False` if it wasn't set aside.

            queue.add("cat.png")
            task = queue.take(wait=None)
            task.set_aside("not an image")
            print(queue.restore(task.id))  # True
        """
        return run_blocking(self._queue.exactly(exact_ttl).within(timeout).restore(id, ttl))


class AsyncQueue:
    """A `Queue` for asyncio."""

    def __init__(self, queue: QueueCalls):
        self.name = queue.name
        self._queue = queue

    async def add(
        self,
        value: object,
        *,
        ttl: Optional[Duration] = None,
        delay: Duration = 0,
        id: Optional[str] = None,
        max_attempts: Optional[int] = None,
        result_ttl: Optional[Duration] = None,
        time_limit: Optional[Duration] = None,
        exact_ttl: Optional[bool] = None,
        timeout: Optional[Duration] = None,
    ) -> Added:
        """
        Adds a task of up to 60 KiB, encoded as for `put`. See `Queue.add`.

            added = await queue.add({"image": "cat.png"}, id="cat", delay="10s")
            print(added.id, added.added)  # cat True
        """
        task = NewTask(value, id, ttl, delay, max_attempts, result_ttl, time_limit, exact_ttl)
        queue = self._queue.within(timeout)
        return await queue.calls.limited(Add(queue, task).send)

    async def add_many(
        self,
        tasks: Iterable[object],
        *,
        ttl: Optional[Duration] = None,
        delay: Duration = 0,
        max_attempts: Optional[int] = None,
        result_ttl: Optional[Duration] = None,
        time_limit: Optional[Duration] = None,
        exact_ttl: Optional[bool] = None,
        timeout: Optional[Duration] = None,
    ) -> List[Added]:
        """
        Adds any number of tasks. See `Queue.add_many`.

            added = await queue.add_many(["cat.png", NewTask("dog.png", delay="1m")])
            print(len(added))  # 2
        """
        shared = NewTask(None, None, ttl, delay, max_attempts, result_ttl, time_limit, exact_ttl)
        queue = self._queue.within(timeout)
        return await queue.calls.limited(add_many, queue, tasks, shared)

    @overload
    async def take(
        self,
        *,
        wait: None,
        lease: Optional[Duration] = None,
        exact_ttl: Optional[bool] = None,
        timeout: Optional[Duration] = None,
    ) -> AsyncTask: ...
    @overload
    async def take(
        self,
        *,
        wait: Duration = 0,
        lease: Optional[Duration] = None,
        exact_ttl: Optional[bool] = None,
        timeout: Optional[Duration] = None,
    ) -> Optional[AsyncTask]: ...
    async def take(
        self,
        *,
        wait: Optional[Duration] = 0,
        lease: Optional[Duration] = None,
        exact_ttl: Optional[bool] = None,
        timeout: Optional[Duration] = None,
    ) -> Optional[AsyncTask]:
        """
        Returns the next task, or `None` if none comes within `wait`. See `Queue.take`. If the call is cancelled, any
        task that it got returns without using an attempt.

            await queue.add("cat.png")
            if task := await queue.take(wait="10s"):
                async with task:
                    print(task.text())  # cat.png
        """
        taking = TaskLease(self._queue.exactly(exact_ttl), lease)
        limits = self._queue.calls.within(timeout, per_request=True).open
        return await taking.take(AsyncTask, wait, limits)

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
        Calls `fn` with each task, like `Queue.work`. `fn` and `on_error` run in the event loop, and may be coroutine
        functions. Setting `stop` lets the running tasks finish. Cancelling the call cancels them, and gives them back
        without using an attempt.

            stop = asyncio.Event()

            async def resize(task):
                print(task.text())  # cat.png
                stop.set()

            await queue.add("cat.png")
            await queue.work(resize, concurrency=4, stop=stop)
        """
        await Work(self._queue.exactly(exact_ttl), fn, concurrency, stop, lease, retry_delay, on_error).in_tasks()

    async def get(self, id: str, *, timeout: Optional[Duration] = None) -> Optional[TaskStatus]:
        """
        Returns a task's status, or `None` if there is no such task or its outcome isn't kept.

            added = await queue.add("cat.png")
            if status := await queue.get(added.id):
                print(status.state)  # waiting
        """
        queue = self._queue.within(timeout)
        return _status(self._queue, await queue.calls.limited(queue.get, id))

    async def wait(self, id: str, *, timeout: Optional[Duration] = None) -> Optional[TaskStatus]:
        """
        Returns the task once it has ended, or `None` after `timeout`. See `Queue.wait`.

            added = await queue.add("cat.png", result_ttl="1h")
            task = await queue.take(wait=None)
            await task.done("cat-small.png")
            status = await queue.wait(added.id, timeout="1m")
            if status and status.result:
                print(status.result.text())  # cat-small.png
        """
        return _status(self._queue, await self._queue.wait(id, timeout))

    async def cancel(self, id: str, *, timeout: Optional[Duration] = None) -> bool:
        """
        Ends a task in any state, and frees its id. See `Queue.cancel`.

            added = await queue.add("cat.png")
            print(await queue.cancel(added.id))  # True
        """
        queue = self._queue.within(timeout)
        return await queue.calls.limited(queue.cancel, id)

    async def clear(self, *, timeout: Optional[Duration] = None) -> int:
        """
        Cancels all tasks, and returns their number.

            await queue.add_many(["cat.png", "dog.png"])
            print(await queue.clear())  # 2
        """
        queue = self._queue.within(timeout, per_request=True)
        return await queue.calls.limited(queue.clear)

    async def stats(self, *, timeout: Optional[Duration] = None) -> QueueStats:
        """
        Returns the number of tasks in each state.

            await queue.add("cat.png")
            stats = await queue.stats()
            print(stats.waiting, stats.running)  # 1 0
        """
        queue = self._queue.within(timeout)
        return await queue.calls.limited(queue.stats)

    async def list_set_aside(self, *, timeout: Optional[Duration] = None) -> List[SetAsideTask]:
        """
        Returns the tasks that have used all their attempts, oldest first.

            await queue.add("cat.png")
            task = await queue.take(wait=None)
            await task.set_aside("not an image")
            for failed in await queue.list_set_aside():
                print(failed.text(), failed.error)  # cat.png not an image
        """
        queue = self._queue.within(timeout, per_request=True)
        return [SetAsideTask(self._queue, item) for item in await queue.calls.limited(queue.set_aside)]

    async def list_tasks(
        self, *, state: Optional[ListedState] = None, timeout: Optional[Duration] = None
    ) -> AsyncIterator[ListedTask]:
        """
        Yields running, waiting, delayed and then set-aside tasks, each in the order in which they are due.

            await queue.add("cat.png")
            async for task in queue.list_tasks():
                print(task.state, task.text())  # waiting cat.png
        """
        async for item in self._queue.within(timeout, per_request=True).tasks(state):
            yield ListedTask(self._queue, item)

    async def requeue(self, id: str, *, attempt_id: Optional[str] = None, timeout: Optional[Duration] = None) -> bool:
        """
        Puts a running task back, and gives it the attempt back. See `Queue.requeue`.

            await queue.add("cat.png")
            task = await queue.take(wait=None)
            print(await queue.requeue(task.id))  # True
        """
        queue = self._queue.within(timeout)
        return await queue.calls.limited(queue.requeue, id, attempt_id)

    async def restore(
        self,
        id: str,
        *,
        ttl: Optional[Duration] = None,
        exact_ttl: Optional[bool] = None,
        timeout: Optional[Duration] = None,
    ) -> bool:
        """
        Puts a task back with fresh attempts and at least `ttl` (a day). See `Queue.restore`.

            await queue.add("cat.png")
            task = await queue.take(wait=None)
            await task.set_aside("not an image")
            print(await queue.restore(task.id))  # True
        """
        queue = self._queue.exactly(exact_ttl).within(timeout)
        return await queue.calls.limited(queue.restore, id, ttl)
