"""The tasks that a queue hands to a program."""

from __future__ import annotations

import asyncio
import threading
from contextlib import suppress
from typing import Any, Awaitable, Mapping, Optional

from ._arguments import Duration, seconds_of
from ._errors import ClientError
from ._io import Asyncio, in_thread, run_blocking
from ._outcomes import Failure, TaskContent, TaskProgress, error_body, error_in, result_body
from ._process import is_shutdown
from ._queue_calls import ListedState, QueueCalls
from ._task_lease import TaskLease


class SetAsideTask(TaskContent):
    """A task that has used all its attempts, or that a worker has set aside."""

    def __init__(self, queue: QueueCalls, item: Mapping[str, Any]):
        super().__init__(queue, item)
        self.age: int = item["age"]
        """Seconds since the task was added."""
        self.expires_in: int = item["expires_in"]
        """Seconds until the task expires."""
        self.error = error_in(queue, item)
        """Why the last attempt failed."""


class ListedTask(SetAsideTask, TaskProgress):
    """A task from `list_tasks`."""

    def __init__(self, queue: QueueCalls, item: Mapping[str, Any]):
        SetAsideTask.__init__(self, queue, item)
        TaskProgress.__init__(self, item)
        self.state: ListedState = item["state"]


class TakenTask(TaskContent):
    """What `Task` and `AsyncTask` share."""

    def __init__(self, lease: TaskLease, item: Mapping[str, Any]):
        super().__init__(lease.queue, item)
        self.max_attempts: int = item["max_attempts"]
        self.fence: int = item["fence"]
        """Fencing number, higher for each new worker of this task."""
        self.wants_result = "result_ttl" in item
        """Whether the task has a `result_ttl`. If not, any result is ignored."""
        self._lease = lease

    @property
    def held(self) -> bool:
        """Whether this client still has the lease. Checks the local clock and sends no request."""
        return self._lease.held

    def check(self) -> None:
        """
        Raises `ClaimLost` if the lease was lost.

            queue.add("cat.png")
            with queue.take(wait=None) as task:
                task.check()
                print("still our task")  # still our task
        """
        if self._lease.lost.is_set():
            raise self._lease.loss()

    async def _done(self, result: object) -> bool:
        try:
            body = result_body(self._queue, self.id, result) if self.wants_result else b""
        except ClientError as error:
            # Another attempt would repeat the work, and fail in the same way.
            await self._fail("set_aside", str(error))
            raise
        return await self._lease.end("done", body)

    async def _fail(self, verb: str, error: Failure, delay: Optional[float] = None) -> bool:
        return await self._lease.end(verb, error_body(self._queue, self.id, error), delay)

    async def _conclude(self, error: Optional[BaseException], result: object = None) -> None:
        """Ends the task after the program's work, unless the program has done so. Never hides `error`."""
        lease = self._lease
        if lease.is_inherited or lease.was_answered:
            return
        if error is None:
            if not await self._done(result):
                await self._leave()
            self.check()
        elif isinstance(error, Exception):
            with suppress(ClientError):
                if not await self._fail("retry", error, lease.retry_delay):
                    await self._leave()
        else:
            if is_shutdown(error):
                lease.give_back()
            await self._leave()

    async def _leave(self) -> None:
        """Waits while the lease's thread gives the task back. The thread does so even if the event loop ends."""
        self._lease.over.set()
        if isinstance(self._queue.calls.open.io, Asyncio):
            await asyncio.wrap_future(in_thread(self._lease.join, daemon=False, or_here=True))
        else:
            self._lease.join()


class Task(TakenTask):
    """
    A task whose lease is renewed by a thread. At the end of a `with` block the task is done, or retried if the block
    raised. The block raises `ClaimLost` if the lease was lost.
    """

    @property
    def lost(self) -> threading.Event:
        """Set if the lease is lost, the task is cancelled or its time limit passes. `check` says which."""
        return self._lease.lost

    def done(self, result: object = None) -> bool:
        """
        Finishes the task. Returns `False`, and changes nothing, if the lease was lost. `result` is encoded as for
        `put`. If it is wanted but too large, or can't be encoded, the call sets the task aside and raises. If the
        nodes have no room for it, the call waits.

            queue.add("cat.png")
            task = queue.take(wait=None)
            print(task.done("cat-small.png"))  # True
        """
        return self._end(self._done(result))

    def retry(self, *, delay: Duration = 0, error: Failure = None) -> bool:
        """
        Gives the task back, or sets it aside after its last attempt. Returns `False` if it was lost or expired.

            queue.add("cat.png")
            task = queue.take(wait=None)
            print(task.retry(delay="30s", error="the image server is down"))  # True
        """
        return self._end(self._fail("retry", error, seconds_of("delay", delay, 0)))

    def postpone(self, *, delay: Duration = 0) -> bool:
        """
        Like `retry`, but uses no attempt.

            queue.add("cat.png")
            task = queue.take(wait=None)
            print(task.postpone(delay="5m"))  # True
        """
        return self._end(self._lease.end("postpone", b"", seconds_of("delay", delay, 0)))

    def set_aside(self, error: Failure = None) -> bool:
        """
        Like `retry`, but sets the task aside at once.

            queue.add("cat.png")
            task = queue.take(wait=None)
            print(task.set_aside("not an image"))  # True
        """
        return self._end(self._fail("set_aside", error))

    def _end(self, ending: Awaitable[bool]) -> bool:
        try:
            return run_blocking(ending)
        finally:
            self._lease.over.set()

    def __enter__(self) -> Task:
        return self

    def __exit__(self, _kind: object, error: Optional[BaseException], _traceback: object) -> None:
        try:
            run_blocking(self._conclude(error))
        finally:
            self._lease.over.set()


class AsyncTask(TakenTask):
    """A `Task` for asyncio and `async with`. A thread renews its lease, so it survives a blocked event loop."""

    async def wait_lost(self) -> bool:
        """
        Waits until the lease ends. Returns `True` if it was lost, and `False` after `done` or `retry`.

            await queue.add("cat.png")
            task = await queue.take(wait=None)
            lost = asyncio.create_task(task.wait_lost())
            await task.done()
            print(await lost)  # False
        """
        return await self._lease.wait_lost()

    async def done(self, result: object = None) -> bool:
        """
        Finishes the task. See `Task.done`.

            await queue.add("cat.png")
            task = await queue.take(wait=None)
            print(await task.done("cat-small.png"))  # True
        """
        return await self._done(result)

    async def retry(self, *, delay: Duration = 0, error: Failure = None) -> bool:
        """
        Gives the task back, or sets it aside after its last attempt. See `Task.retry`.

            await queue.add("cat.png")
            task = await queue.take(wait=None)
            print(await task.retry(delay="30s", error="the image server is down"))  # True
        """
        return await self._fail("retry", error, seconds_of("delay", delay, 0))

    async def postpone(self, *, delay: Duration = 0) -> bool:
        """
        Like `retry`, but uses no attempt.

            await queue.add("cat.png")
            task = await queue.take(wait=None)
            print(await task.postpone(delay="5m"))  # True
        """
        return await self._lease.end("postpone", b"", seconds_of("delay", delay, 0))

    async def set_aside(self, error: Failure = None) -> bool:
        """
        Like `retry`, but sets the task aside at once.

            await queue.add("cat.png")
            task = await queue.take(wait=None)
            print(await task.set_aside("not an image"))  # True
        """
        return await self._fail("set_aside", error)

    async def __aenter__(self) -> AsyncTask:
        return self

    async def __aexit__(self, _kind: object, error: Optional[BaseException], _traceback: object) -> None:
        await self._conclude(error)
