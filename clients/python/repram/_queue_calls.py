"""The requests of a queue. All of them are safe to repeat on any node."""

from __future__ import annotations

import json
import re
import secrets
from typing import Any, List, Optional

from ._arguments import Duration, lifetime, milliseconds, seconds_of, text_of, utf8, whole_number
from ._calls import AGAIN, Calls
from ._clock import now
from ._errors import BadUsage, ClientError, Ended, OutcomeUnknown, TooLarge, blocks_for, is_passing
from ._io import Limits
from ._listing import with_query
from ._request import Answer, Call
from ._results import Added, QueueStats

_NAME = re.compile(r"\w[\w.:-]{0,127}", re.ASCII)
_MAX_TASK_BYTES = 60 * 1024
_MAX_ATTEMPTS = 1000


def _attempts(max_attempts: Optional[int]) -> Optional[int]:
    return None if max_attempts is None else whole_number("max_attempts", max_attempts, 1, _MAX_ATTEMPTS)


class QueueCalls:
    """What `Queue` and `AsyncQueue` do. An option that is `None` gets the node's default."""

    def __init__(
        self, calls: Calls, name: str, ttl: Optional[Duration], max_attempts: Optional[int], lease: Optional[Duration]
    ):
        if not (isinstance(name, str) and _NAME.fullmatch(name)):
            raise BadUsage(
                "a queue's name must be 1 to 128 of A-Z a-z 0-9 _ . : - and start with a letter, a digit or _; "
                f"got {name!r:.200}"
            )
        self.calls = calls
        self.name = text_of(name)
        self.lease = lifetime(lease, "lease")
        self._ttl = lifetime(ttl)
        self._max_attempts = _attempts(max_attempts)

    def exactly(self, exact_ttl: Optional[bool]) -> QueueCalls:
        if exact_ttl is None:
            return self
        return QueueCalls(self.calls.exactly(exact_ttl), self.name, self._ttl, self._max_attempts, self.lease)

    def key_of(self, id: str) -> str:
        """Returns the key that a task's encryption is bound to."""
        return f"\U0010ffffqueue/{self.name}/{text_of(id)}"

    def subject_of(self, id: str) -> str:
        return f"task {id!r} of queue {self.name!r}"

    def post(self, verb: str, limits: Limits, body: bytes = b"", **parameters: object) -> Call:
        path = with_query(f"/v1/queues/{self.name}/{verb}", **parameters)
        return Call("POST", path, limits, body=body, feature="queues")

    async def _get(self, path: str) -> Any:
        call = Call("GET", f"/v1/queues/{self.name}{path}", self.calls.open, feature="queues")
        return json.loads((await self.calls.nodes.ask(call)).body)

    async def settle(self, call: Call, doubt: str, insists_until: float = 0) -> Answer:
        """
        Repeats a call within the client's timeout while it may have been applied. Then it raises `OutcomeUnknown` with
        the text `doubt`. Until `insists_until`, it also repeats a call that had no effect.
        """
        limits, end = call.limits, call.clock.now() + self.calls.nodes.timeout
        while True:
            try:
                return await self.calls.nodes.ask(call)
            except Ended:
                limits.check()
                raise OutcomeUnknown(f"{doubt}: no node responded in time") from None
            except ClientError as error:
                left = end - call.clock.now()
                may_repeat = is_passing(error) and left > 2 * AGAIN and not blocks_for(error, left)
                if call.is_in_doubt and not may_repeat:
                    raise OutcomeUnknown(f"{doubt}: {error}") from error
                if not call.is_in_doubt and not (may_repeat and now() < insists_until):
                    raise
            await limits.pause(AGAIN)
            call.limits = limits.before(end + call.clock.stalled)

    async def add(
        self, body: bytes, ttl: Optional[Duration], delay: Duration, id: Optional[str], max_attempts: Optional[int]
    ) -> Added:
        request_id = secrets.token_hex(16)
        task_id = request_id if id is None else id
        utf8("option 'id'", task_id)
        stored = self.calls.encrypted(self.key_of(task_id), body)
        if len(stored) > _MAX_TASK_BYTES:
            room = _MAX_TASK_BYTES - (len(stored) - len(body))
            advice = "put the data under a key, and queue that key"
            raise TooLarge(f"a task must be at most {room} bytes; got {len(body)} ({advice})", 413)
        asked = lifetime(ttl) or self._ttl
        call = self.post(
            "add",
            self.calls.open,
            stored,
            request_id=request_id,
            id=id,
            ttl=self.calls.ttl_text(asked),
            delay=milliseconds(seconds_of("delay", delay, 0)),
            max_attempts=_attempts(max_attempts) or self._max_attempts,
        )
        answer = await self.settle(call, f"{self.subject_of(task_id)} may or may not have been added")
        result = json.loads(answer.body)
        if result["added"]:
            self.calls.ttl_warnings.check("task", f"{self.name}/{task_id}", asked, result["ttl"])
        return Added(task_id, result["added"], result["ttl"])

    async def restore(self, id: str) -> bool:
        utf8("id", id)
        call = self.post("restore", self.calls.open, id=id)
        doubt = f"{self.subject_of(id)} may or may not have been restored"
        is_restored = (await self.settle(call, doubt)).status == 200
        if call.is_in_doubt and not is_restored:
            raise OutcomeUnknown(f"{doubt}: a response was lost, and the task is not set aside now")
        return is_restored

    async def stats(self) -> QueueStats:
        stats = await self._get("")
        return QueueStats(stats["waiting"], stats["running"], stats["delayed"], stats["set_aside"], stats["oldest_age"])

    async def set_aside(self) -> List[Any]:
        page = await self._get("/set-aside")
        items = list(page["tasks"])
        while cursor := page.get("next_cursor"):
            page = await self._get(with_query("/set-aside", cursor=cursor))
            items += page["tasks"]
        return items
