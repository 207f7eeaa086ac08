"""The tasks that a queue hands to a program."""

from __future__ import annotations

import asyncio
import threading
from contextlib import suppress
from typing import Any, Mapping, Optional

from ._arguments import Duration, seconds_of
from ._errors import ClaimLost, ClientError
from ._io import Asyncio, in_thread, run_blocking
from ._queue_calls import QueueCalls
from ._results import json_of, text_of
from ._task_lease import TaskLease
from ._values import bytes_in

# The delay after an exception starts at one second, and doubles with each attempt up to this many seconds.
_MAX_RETRY_DELAY = 60


class _Content:
    """Decrypts on access, so that a program can still list, retry or remove a task that it can't read."""

    def __init__(self, queue: QueueCalls, item: Mapping[str, Any]):
        self.id: str = item["id"]
        self.attempts: int = item["attempts"]
        """How often the task has been taken."""
        self._queue = queue
        self._stored = bytes_in(item)
        self._subject = queue.subject_of(self.id)

    def __repr__(self) -> str:
        return f"<{self._subject}, attempt {self.attempts}>"

    @property
    def value(self) -> bytes:
        """Like `text` and `json`, raises `NotReadable` if the task can't be decrypted."""
        cipher, key = self._queue.calls.cipher, self._queue.key_of(self.id)
        return self._stored if cipher is None else cipher.decrypt(key, self._stored, self._subject)

    def text(self) -> str:
        return text_of(self._subject, self.value)

    def json(self) -> Any:
        return json_of(self._subject, self.value)


class SetAsideTask(_Content):
    """A task that has used all its attempts."""

    def __init__(self, queue: QueueCalls, item: Mapping[str, Any]):
        super().__init__(queue, item)
        self.age: int = item["age"]
        """Seconds since the task was added."""
        self.expires_in: int = item["expires_in"]
        """Seconds until the task expires."""


class TakenTask(_Content):
    """What `Task` and `AsyncTask` share."""

    def __init__(self, lease: TaskLease, item: Mapping[str, Any]):
        super().__init__(lease.queue, item)
        self.max_attempts: int = item["max_attempts"]
        self.fence: int = item["fence"]
        """Fencing number, higher for each new worker of this task."""
        self._lease = lease

    @property
    def held(self) -> bool:
        """Whether this client still has the lease. Checks the local clock and sends no request."""
        return self._lease.held

    def check(self) -> None:
        """Raises `ClaimLost` if the lease was lost."""
        if self._lease.lost.is_set():
            why = "a forked child doesn't hold it" if self._lease.is_inherited else self._lease.why_lost
            raise ClaimLost(f"lost the lease on {self._subject}: {why}")

    async def _conclude(self, error: Optional[BaseException], delay: Optional[float] = None) -> None:
        """Ends the task after the program's work, unless the program has done so. Never hides `error`."""
        lease = self._lease
        if lease.is_ending or lease.is_inherited:
            return
        if error is None:
            await lease.end("done")
            self.check()
        elif isinstance(error, Exception):
            with suppress(ClientError):
                await lease.end("retry", min(2 ** (self.attempts - 1), _MAX_RETRY_DELAY) if delay is None else delay)
        else:
            # The program is stopping. The lease's thread gives the task back, even if the event loop ends.
            lease.over.set()
            if isinstance(self._queue.calls.open.io, Asyncio):
                await asyncio.wrap_future(in_thread(lease.join, daemon=False))
            else:
                lease.join()


class Task(TakenTask):
    """
    A task whose lease is renewed by a thread. At the end of a `with` block the task is done, or retried if the block
    raised. The block raises `ClaimLost` if the lease was lost.
    """

    @property
    def lost(self) -> threading.Event:
        """Set if the lease is lost. From then on, another worker may have the task."""
        return self._lease.lost

    def done(self) -> bool:
        """Removes the task. Returns `False`, and changes nothing, if the lease was lost."""
        return self._end("done", None)

    def retry(self, *, delay: Duration = 0) -> bool:
        """Gives the task back, or sets it aside after its last attempt. Returns `False` like `done`."""
        return self._end("retry", seconds_of("delay", delay, 0))

    def _end(self, verb: str, delay: Optional[float]) -> bool:
        try:
            return run_blocking(self._lease.end(verb, delay))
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
        """Waits until the lease ends. Returns `True` if it was lost, and `False` after `done` or `retry`."""
        return await self._lease.wait_lost()

    async def done(self) -> bool:
        return await self._lease.end("done")

    async def retry(self, *, delay: Duration = 0) -> bool:
        return await self._lease.end("retry", seconds_of("delay", delay, 0))

    async def __aenter__(self) -> AsyncTask:
        return self

    async def __aexit__(self, _kind: object, error: Optional[BaseException], _traceback: object) -> None:
        await self._conclude(error)
