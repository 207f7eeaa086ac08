"""The results and errors of tasks: how a worker encodes them, and how a producer reads them."""

from __future__ import annotations

from typing import Any, Literal, Mapping, Optional, Union

from ._arguments import body_of
from ._cipher import OVERHEAD_BYTES
from ._error_text import cut, message_of, with_causes
from ._errors import BadUsage, NotReadable, SecretNeeded, TooLarge
from ._queue_calls import MAX_TASK_BYTES, QueueCalls
from ._results import json_of, text_of
from ._values import bytes_in

Failure = Union[BaseException, str, None]

_MAX_ERROR_BYTES = 1024


def _room(queue: QueueCalls, limit: int) -> int:
    return limit if queue.calls.cipher is None else limit - OVERHEAD_BYTES


def _encrypted(queue: QueueCalls, id: str, part: str, plain: bytes) -> bytes:
    return plain and queue.calls.encrypted(f"{queue.key_of(id)}\n{part}", plain)


def _decrypted(queue: QueueCalls, item: Mapping[str, Any], part: str) -> bytes:
    id = item["id"]
    stored = bytes_in(item, part)
    cipher = queue.calls.cipher
    if cipher is None or not stored:
        return stored
    return cipher.decrypt(f"{queue.key_of(id)}\n{part}", stored, f"the {part} of {queue.subject_of(id)}")


def result_body(queue: QueueCalls, id: str, result: object) -> bytes:
    room = _room(queue, MAX_TASK_BYTES)
    too_large = f"the work was done, but its result is too large: the limit is {room} bytes"
    try:
        body = b"" if result is None else body_of(result)
    except TooLarge:
        raise TooLarge(too_large, 413) from None
    except Exception as error:
        raise BadUsage(f"the work was done, but its result can't be saved: {error}") from error
    if len(body) > room:
        raise TooLarge(too_large, 413)
    return _encrypted(queue, id, "result", body)


def error_body(queue: QueueCalls, id: str, error: Failure) -> bytes:
    room = _room(queue, _MAX_ERROR_BYTES)
    text = with_causes(error, room) if isinstance(error, BaseException) else cut(message_of(error or ""), room)
    return _encrypted(queue, id, "error", text.encode())


def error_in(queue: QueueCalls, item: Mapping[str, Any]) -> Optional[str]:
    """If the message can't be decrypted, returns the reason instead."""
    if item.get("failure") != "error":
        return item.get("error")
    try:
        plain = _decrypted(queue, item, "error")
    except NotReadable as error:
        return str(error)
    try:
        return text_of(f"the error of {queue.subject_of(item['id'])}", plain)
    except NotReadable as error:
        return str(error) if isinstance(error, SecretNeeded) else plain.decode(errors="replace")


class TaskContent:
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
        cipher = self._queue.calls.cipher
        key = self._queue.key_of(self.id)
        return self._stored if cipher is None else cipher.decrypt(key, self._stored, self._subject)

    def text(self) -> str:
        """
        Returns the task as a string. Raises `NotReadable` if it isn't UTF-8.

            queue.add("cat.png")
            with queue.take(wait=None) as task:
                print(task.text())  # cat.png
        """
        return text_of(self._subject, self.value)

    def json(self) -> Any:
        """
        Parses the task as JSON. Raises `NotReadable` if that fails.

            queue.add({"width": 100})
            with queue.take(wait=None) as task:
                print(task.json()["width"])  # 100
        """
        return json_of(self._subject, self.value)


class TaskResult:
    """What a worker returned. Reading it raises `NotReadable` if it can't be decrypted."""

    def __init__(self, queue: QueueCalls, item: Mapping[str, Any]):
        self._queue = queue
        self._item = item
        self._subject = f"the result of {queue.subject_of(item['id'])}"

    def __repr__(self) -> str:
        return f"<{self._subject}>"

    @property
    def value(self) -> bytes:
        return _decrypted(self._queue, self._item, "result")

    def text(self) -> str:
        """
        Returns the result as a string.

            added = queue.add("cat.png", result_ttl="1h")
            queue.take(wait=None).done("cat-small.png")
            print(queue.wait(added.id).result.text())  # cat-small.png
        """
        return text_of(self._subject, self.value)

    def json(self) -> Any:
        """
        Parses the result as JSON. Returns `None` if the result is empty.

            added = queue.add("cat.png", result_ttl="1h")
            queue.take(wait=None).done({"width": 100})
            print(queue.wait(added.id).result.json()["width"])  # 100
        """
        return json_of(self._subject, self.value or b"null")


class TaskProgress:
    """What both `get` and `list_tasks` say about a task that hasn't ended."""

    def __init__(self, item: Mapping[str, Any]):
        self.worker: Optional[str] = item.get("worker")
        """The name of the worker that has the task, or whose attempt failed last."""
        self.attempt_id: Optional[str] = item.get("attempt_id")
        """Names a running task's attempt, for `requeue`."""
        self.lease_ends_in: Optional[int] = item.get("lease_ends_in")
        """Seconds until a running task's lease ends."""
        self.due_in: Optional[int] = item.get("due_in")
        """Seconds until a delayed task can be taken."""


class TaskStatus(TaskProgress):
    """What `get` and `wait` know about a task."""

    def __init__(self, queue: QueueCalls, item: Mapping[str, Any]):
        super().__init__(item)
        self.id: str = item["id"]
        self.state: Literal["waiting", "delayed", "running", "done", "set_aside", "cancelled", "expired"] = item[
            "state"
        ]
        self.attempts: int = item["attempts"]
        self.error = error_in(queue, item)
        """Why the last failed attempt failed."""
        self.result = TaskResult(queue, item) if self.state == "done" else None
        """Set if the state is 'done'."""
        self.age: Optional[int] = item.get("age")
        """Seconds since the task was added. Comes with `task`."""
        self.task = None if self.age is None else TaskContent(queue, item)
        """The task itself. Only `get` returns it, and not for a task that is done or cancelled."""

    def __repr__(self) -> str:
        return f"TaskStatus(id={self.id!r}, state={self.state!r}, attempts={self.attempts}, error={self.error!r})"
