"""The requests of a queue. All of them are safe to repeat on any node."""

from __future__ import annotations

import copy
import json
import logging
import re
import secrets
from typing import Any, AsyncGenerator, Awaitable, Callable, List, Literal, Optional, Tuple, get_args

from ._arguments import Duration, end_after, lifetime, milliseconds, text_of, utf8, whole_number
from ._calls import Calls
from ._clock import now
from ._doubt import unknown_if
from ._errors import (
    BadUsage,
    ClientError,
    Ended,
    NoSuchTask,
    OutcomeUnknown,
    blocks_for,
    may_pass_soon,
)
from ._io import Limits
from ._listing import with_query
from ._pages import Pages
from ._request import Answer, Call
from ._results import QueueInfo, QueueStats
from ._retry_policy import AGAIN
from ._waiting import LEAST_WAIT, Wait

_NAME = re.compile(r"\w[\w.:-]{0,127}", re.ASCII)
MAX_TASK_BYTES = 60 * 1024
_MAX_ATTEMPTS = 1000

Ask = Callable[[Call], Awaitable[Answer]]
ListedState = Literal["running", "waiting", "delayed", "set_aside"]


def attempts(max_attempts: Optional[int]) -> Optional[int]:
    return None if max_attempts is None else whole_number("max_attempts", max_attempts, 1, _MAX_ATTEMPTS)


def _counts(stats: Any) -> Tuple[int, int, int, int, Optional[int], int]:
    return (
        stats["waiting"],
        stats["running"],
        stats["delayed"],
        stats["set_aside"],
        stats["oldest_age"],
        stats["expired"],
    )


async def list_queues(calls: Calls, prefix: str) -> List[QueueInfo]:
    utf8("prefix", prefix)

    async def fetch(cursor: Optional[str]) -> Any:
        path = with_query("/v1/queues", prefix=prefix or None, cursor=cursor)
        return json.loads((await calls.nodes.ask(Call("GET", path, calls.open, feature="queues"))).body)

    return [QueueInfo(*_counts(item), item["name"]) async for page in Pages(fetch) for item in page["queues"]]


class QueueCalls:
    """What `Queue` and `AsyncQueue` do. An option that is `None` gets the node's default."""

    def __init__(
        self,
        calls: Calls,
        name: str,
        ttl: Optional[Duration],
        max_attempts: Optional[int],
        lease: Optional[Duration],
        result_ttl: Optional[Duration],
        time_limit: Optional[Duration],
    ):
        if not (isinstance(name, str) and _NAME.fullmatch(name)):
            raise BadUsage(
                "a queue's name must be 1 to 128 of A-Z a-z 0-9 _ . : - and start with a letter, a digit or _; "
                f"got {name!r:.200}"
            )
        self.calls = calls
        self.name = text_of(name)
        self.lease = lifetime(lease, "lease")
        self.ttl = lifetime(ttl)
        self.max_attempts = attempts(max_attempts)
        self.result_ttl = lifetime(result_ttl, "result_ttl")
        self.time_limit = lifetime(time_limit, "time_limit")
        self._quiet_until = now()

    def exactly(self, exact_ttl: Optional[bool]) -> QueueCalls:
        if exact_ttl is None:
            return self
        queue = copy.copy(self)
        queue.calls = self.calls.using(exact_ttl=exact_ttl)
        return queue

    def within(self, timeout: Optional[Duration], per_request: bool = False) -> QueueCalls:
        """See `Calls.within`. Don't give the result to a task, which outlives the call."""
        if timeout is None:
            return self
        queue = copy.copy(self)
        queue.calls = self.calls.within(timeout, per_request)
        return queue

    def key_of(self, id: str) -> str:
        """Returns the key that a task's encryption is bound to."""
        return f"\U0010ffffqueue/{self.name}/{text_of(id)}"

    def subject_of(self, id: str) -> str:
        return f"task {id!r} of queue {self.name!r}"

    def post(self, verb: str, limits: Limits, body: bytes = b"", **parameters: object) -> Call:
        path = with_query(f"/v1/queues/{self.name}/{verb}", **parameters)
        guarded = verb in ("renew", "done", "retry", "release", "postpone")
        return Call("POST", path, limits, body=body, feature="queues", is_take=verb == "take", is_guarded=guarded)

    async def _get(self, path: str) -> Any:
        call = Call("GET", f"/v1/queues/{self.name}{path}", self.calls.open, feature="queues")
        return json.loads((await self.calls.nodes.ask(call)).body)

    async def settle(self, call: Call, doubt: str, insists_until: float = 0, first: Optional[Ask] = None) -> Answer:
        """
        Raises `OutcomeUnknown` with the text `doubt` if the call may have been applied. Until `insists_until`, it
        starts over if the call had no effect. `first` replaces `Nodes.ask` in the first round.
        """
        limits = call.limits
        end = call.clock.now() + self.calls.nodes.timeout_of(limits)
        call.doubt_text = doubt
        while True:
            try:
                return await (first or self.calls.nodes.ask)(call)
            except Ended:
                limits.check()
                raise OutcomeUnknown(f"{doubt}: no node responded in time") from None
            except ClientError as error:
                left = end - call.clock.now()
                may_repeat = may_pass_soon(error) and left > 2 * AGAIN and not blocks_for(error, left)
                if call.is_in_doubt or not (may_repeat and now() < insists_until):
                    raise
            await limits.pause(AGAIN)
            call.limits = limits.before(end + call.clock.stalled)
            first = None

    def warn_of_wait(self) -> None:
        """Workers wait together, so one warning in 30 seconds is enough."""
        if now() >= self._quiet_until:
            self._quiet_until = now() + 30
            logging.getLogger("repram").warning(
                "repram: finished tasks of queue %r are waiting until the nodes have room for their results", self.name
            )

    def _status_call(self, id: str) -> Call:
        utf8("id", id)
        path = with_query(f"/v1/queues/{self.name}/task", id=id)
        return Call("GET", path, self.calls.open, feature="queues")

    def probe(self) -> Call:
        """See `while_majority`."""
        return Call("GET", f"/v1/queues/{self.name}/task?id=0", self.calls.open)

    async def get(self, id: str) -> Any:
        return json.loads((await self.calls.nodes.ask(self._status_call(id))).body)["task"]

    async def wait(self, id: str, timeout: Optional[Duration]) -> Any:
        waiting = Wait(self.calls, end_after("timeout", timeout), self.probe)
        call = self._status_call(id)
        path = call.path
        call.subject = self.name
        # Only a call that waits learns of a task that has just ended without an outcome.
        call.path_for = lambda seconds: f"{path}&wait={milliseconds(seconds + LEAST_WAIT)}"

        async def poll(seconds: float) -> Any:
            item = json.loads((await waiting.ask(call, seconds)).body)["task"]
            if item is None:
                raise NoSuchTask(
                    f"{self.subject_of(id)} doesn't exist, or its outcome isn't kept; "
                    "add tasks with a result_ttl that lasts until you wait for them"
                )
            return None if item["state"] in ("waiting", "delayed", "running") else item

        return await waiting.run(poll)

    async def cancel(self, id: str) -> bool:
        utf8("id", id)
        call = self.post("cancel", self.calls.open, id=id, request_id=secrets.token_hex(16))
        answer = await self.settle(call, f"{self.subject_of(id)} may or may not have been cancelled")
        return bool(json.loads(answer.body)["cancelled"])

    async def clear(self) -> int:
        cleared = 0
        with unknown_if(lambda: cleared > 0, f"queue {self.name!r} was only partly cleared"):
            async for page in Pages(self._clear_page):
                cleared += int(page["cleared"])
        return cleared

    async def _clear_page(self, cursor: Optional[str]) -> Any:
        call = self.post("clear", self.calls.open, cursor=cursor)
        return json.loads((await self.settle(call, f"queue {self.name!r} may or may not have been cleared")).body)

    async def requeue(self, id: str, attempt_id: Optional[str]) -> bool:
        utf8("id", id)
        if attempt_id is None:
            attempt_id = (await self.get(id) or {}).get("attempt_id")
        if attempt_id is None:
            return False
        call = self.post("requeue", self.calls.open, id=id, attempt_id=attempt_id)
        doubt = f"{self.subject_of(id)} may or may not have been requeued"
        response = json.loads((await self.settle(call, doubt)).body)
        if response["requeued"] or not call.is_in_doubt:
            return bool(response["requeued"])
        # Nodes of 0.10.0 don't say what has ended the attempt.
        if "was_requeued" not in response:
            raise OutcomeUnknown(f"{doubt}: a response was lost, and that attempt is not running now")
        return bool(response["was_requeued"])

    async def restore(self, id: str, ttl: Optional[Duration]) -> bool:
        utf8("id", id)
        call = self.post("restore", self.calls.open, id=id, ttl=self.calls.ttl_text(lifetime(ttl)))
        doubt = f"{self.subject_of(id)} may or may not have been restored"
        is_restored = (await self.settle(call, doubt)).status == 200
        if call.is_in_doubt and not is_restored:
            raise OutcomeUnknown(f"{doubt}: a response was lost, and the task is not set aside now")
        return is_restored

    async def stats(self) -> QueueStats:
        return QueueStats(*_counts(await self._get("")))

    async def set_aside(self) -> List[Any]:
        return [item async for item in self._listed("set_aside")]

    def tasks(self, state: Optional[ListedState]) -> AsyncGenerator[Any, None]:
        if state is not None and state not in get_args(ListedState):
            raise BadUsage(f"option 'state' must be one of {', '.join(get_args(ListedState))}")
        return self._listed(state)

    async def _listed(self, state: Optional[str]) -> AsyncGenerator[Any, None]:
        async for page in Pages(lambda cursor: self._get(with_query("/tasks", state=state, cursor=cursor))):
            for item in page["tasks"]:
                yield item
