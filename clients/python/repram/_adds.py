"""Adds one task."""

from __future__ import annotations

import json
import secrets
from dataclasses import dataclass
from functools import partial
from typing import Dict, Optional

from ._arguments import Duration, body_of, lifetime, milliseconds, seconds_of, text_of, utf8
from ._batches import ask_together
from ._errors import TooLarge
from ._queue_calls import MAX_TASK_BYTES, QueueCalls, attempts
from ._request import Answer, Call, EarlierAttempt
from ._results import Added


@dataclass(frozen=True)
class NewTask:
    """A task for `add_many`, with its own options. An option that is `None` gets the list's value."""

    value: object
    id: Optional[str] = None
    ttl: Optional[Duration] = None
    delay: Optional[Duration] = None
    max_attempts: Optional[int] = None
    result_ttl: Optional[Duration] = None
    time_limit: Optional[Duration] = None
    exact_ttl: Optional[bool] = None


class Add:
    """A task that is checked and encoded. All its requests have the same request id."""

    def __init__(self, queue: QueueCalls, task: NewTask):
        self._queue = queue = queue.exactly(task.exact_ttl)
        calls = queue.calls
        plain = body_of(task.value)
        request_id = secrets.token_hex(16)
        self.id = request_id if task.id is None else task.id
        utf8("option 'id'", self.id)
        self.body = calls.encrypted(queue.key_of(self.id), plain)
        if len(self.body) > MAX_TASK_BYTES:
            room = MAX_TASK_BYTES - (len(self.body) - len(plain))
            advice = "put the data under a key, and queue that key"
            raise TooLarge(f"a task must be at most {room} bytes; got {len(plain)} ({advice})", 413)
        self._ttl = lifetime(task.ttl) or queue.ttl
        self._result_ttl = lifetime(task.result_ttl, "result_ttl") or queue.result_ttl
        self._time_limit = lifetime(task.time_limit, "time_limit") or queue.time_limit
        parameters = {
            "request_id": request_id,
            "id": None if task.id is None else text_of(task.id),
            "ttl": calls.ttl_text(self._ttl),
            "delay": milliseconds(seconds_of("delay", 0 if task.delay is None else task.delay, 0)),
            "max_attempts": attempts(task.max_attempts) or queue.max_attempts,
            "result_ttl": calls.ttl_text(self._result_ttl),
            "time_limit": calls.ttl_text(self._time_limit),
        }
        self.parameters: Dict[str, object] = {name: value for name, value in parameters.items() if value is not None}

    @property
    def doubt_text(self) -> str:
        return f"{self._queue.subject_of(self.id)} may or may not have been added"

    async def send(self) -> Added:
        """Only for a task that has never been sent."""
        first = partial(ask_together, self._queue, "add", self.parameters)
        return self.result_in(await self._queue.settle(self._call(), self.doubt_text, first=first))

    async def repeat(self, earlier: Optional[EarlierAttempt]) -> Added:
        """`earlier` is set if the request that has carried this task may have added it."""
        call = self._call()
        call.earlier = earlier
        call.is_in_doubt = earlier is not None
        return self.result_in(await self._queue.settle(call, self.doubt_text))

    def _call(self) -> Call:
        call = self._queue.post("add", self._queue.calls.open, self.body, **self.parameters)
        call.has_generated_id = "id" not in self.parameters
        return call

    def result_in(self, answer: Answer) -> Added:
        result = json.loads(answer.body)
        if result["added"]:
            check = self._queue.calls.ttl_warnings.check
            name = f"{self._queue.name}/{self.id}"
            check("task", name, self._ttl, result["ttl"])
            check("result", name, self._result_ttl, result.get("result_ttl", 0))
            check("limit", name, self._time_limit, result.get("time_limit", 0))
        return Added(self.id, result["added"], result["ttl"], result.get("result_ttl"), result.get("time_limit"))
