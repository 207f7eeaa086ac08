"""The requests of a queue. All of them are safe to repeat on any node."""

from __future__ import annotations

import copy
import json
import logging
import re
import secrets
from functools import partial
from math import inf
from typing import Any, Callable, List, Optional, Tuple

from ._arguments import Duration, end_after, lifetime, milliseconds, seconds_of, text_of, utf8, whole_number
from ._calls import AGAIN, Calls
from ._clock import now
from ._errors import (
    BadUsage,
    ClientError,
    Ended,
    NoSuchTask,
    OutcomeUnknown,
    TooLarge,
    blocks_for,
    can_wait_out,
    is_block,
    is_passing,
)
from ._io import Limits
from ._listing import with_query
from ._request import Answer, Call
from ._results import Added, QueueInfo, QueueStats
from ._wait import PAUSE, WAIT

_NAME = re.compile(r"\w[\w.:-]{0,127}", re.ASCII)
MAX_TASK_BYTES = 60 * 1024
_MAX_ATTEMPTS = 1000


def _attempts(max_attempts: Optional[int]) -> Optional[int]:
    return None if max_attempts is None else whole_number("max_attempts", max_attempts, 1, _MAX_ATTEMPTS)


def _may_pass(error: ClientError) -> bool:
    """An upgrade takes too long to wait for."""
    return is_passing(error) and error.code != "cluster_outdated"


def _counts(stats: Any) -> Tuple[int, int, int, int, Optional[int]]:
    return stats["waiting"], stats["running"], stats["delayed"], stats["set_aside"], stats["oldest_age"]


async def list_queues(calls: Calls, prefix: str) -> List[QueueInfo]:
    utf8("prefix", prefix)
    queues: List[QueueInfo] = []
    cursor = None
    while True:
        path = with_query("/v1/queues", prefix=prefix or None, cursor=cursor)
        call = Call("GET", path, calls.open, feature="queues", needs_outcomes=True)
        page = json.loads((await calls.nodes.ask(call)).body)
        queues += (QueueInfo(*_counts(item), item["name"]) for item in page["queues"])
        if not (cursor := page.get("next_cursor")):
            return queues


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
        self._ttl = lifetime(ttl)
        self._max_attempts = _attempts(max_attempts)
        self._result_ttl = lifetime(result_ttl, "result_ttl")
        self._time_limit = lifetime(time_limit, "time_limit")
        self._has_warned = False

    def exactly(self, exact_ttl: Optional[bool]) -> QueueCalls:
        if exact_ttl is None:
            return self
        queue = copy.copy(self)
        queue.calls = self.calls.exactly(exact_ttl)
        return queue

    def key_of(self, id: str) -> str:
        """Returns the key that a task's encryption is bound to."""
        return f"\U0010ffffqueue/{self.name}/{text_of(id)}"

    def subject_of(self, id: str) -> str:
        return f"task {id!r} of queue {self.name!r}"

    def post(self, verb: str, limits: Limits, body: bytes = b"", **parameters: object) -> Call:
        path = with_query(f"/v1/queues/{self.name}/{verb}", **parameters)
        needs_outcomes = (
            verb in ("postpone", "cancel", "clear")
            or (verb != "add" and body != b"")
            or any(map(parameters.get, ("result_ttl", "time_limit", "set_aside")))
        )
        guarded = verb in ("renew", "done", "retry", "release", "postpone")
        return Call(
            "POST", path, limits, body=body, feature="queues", needs_outcomes=needs_outcomes, is_guarded=guarded
        )

    async def _get(self, path: str) -> Any:
        call = Call("GET", f"/v1/queues/{self.name}{path}", self.calls.open, feature="queues")
        return json.loads((await self.calls.nodes.ask(call)).body)

    async def settle(self, call: Call, doubt: str, insists_until: float = 0, may_drop_body: bool = False) -> Answer:
        """
        Repeats a call within the client's timeout while it may have been applied. Then it raises `OutcomeUnknown` with
        the text `doubt`. Until `insists_until`, it also repeats a call that had no effect.
        With `may_drop_body`, nodes that are too old for an error message get the call without it.
        """
        limits, end = call.limits, call.clock.now() + self.calls.nodes.timeout
        while True:
            try:
                return await self.calls.nodes.ask(call)
            except Ended:
                limits.check()
                raise OutcomeUnknown(f"{doubt}: no node responded in time") from None
            except ClientError as error:
                if may_drop_body and call.body and call.met_outdated:
                    call.body, call.needs_outcomes = b"", False
                    self._warn_of_lost_errors()
                    continue
                left = end - call.clock.now()
                may_repeat = _may_pass(error) and left > 2 * AGAIN and not blocks_for(error, left)
                if call.is_in_doubt and not may_repeat:
                    raise OutcomeUnknown(f"{doubt}: {error}") from error
                if not call.is_in_doubt and not (may_repeat and now() < insists_until):
                    raise
            await limits.pause(AGAIN)
            call.limits = limits.before(end + call.clock.stalled)

    def _warn_of_lost_errors(self) -> None:
        if not self._has_warned:
            self._has_warned = True
            logging.getLogger("repram").warning(
                "repram: queue %r can't keep error messages: upgrade all nodes", self.name
            )

    async def add(
        self,
        body: bytes,
        ttl: Optional[Duration],
        delay: Duration,
        id: Optional[str],
        max_attempts: Optional[int],
        result_ttl: Optional[Duration],
        time_limit: Optional[Duration],
    ) -> Added:
        request_id = secrets.token_hex(16)
        task_id = request_id if id is None else id
        utf8("option 'id'", task_id)
        stored = self.calls.encrypted(self.key_of(task_id), body)
        if len(stored) > MAX_TASK_BYTES:
            room = MAX_TASK_BYTES - (len(stored) - len(body))
            advice = "put the data under a key, and queue that key"
            raise TooLarge(f"a task must be at most {room} bytes; got {len(body)} ({advice})", 413)
        asked = lifetime(ttl) or self._ttl
        kept = lifetime(result_ttl, "result_ttl") or self._result_ttl
        limit = lifetime(time_limit, "time_limit") or self._time_limit
        call = self.post(
            "add",
            self.calls.open,
            stored,
            request_id=request_id,
            id=id,
            ttl=self.calls.ttl_text(asked),
            delay=milliseconds(seconds_of("delay", delay, 0)),
            max_attempts=_attempts(max_attempts) or self._max_attempts,
            result_ttl=self.calls.ttl_text(kept),
            time_limit=self.calls.ttl_text(limit),
        )
        answer = await self.settle(call, f"{self.subject_of(task_id)} may or may not have been added")
        result = json.loads(answer.body)
        if result["added"]:
            check, name = self.calls.ttl_warnings.check, f"{self.name}/{task_id}"
            check("task", name, asked, result["ttl"])
            check("result", name, kept, result.get("result_ttl", 0))
            check("limit", name, limit, result.get("time_limit", 0))
        return Added(task_id, result["added"], result["ttl"], result.get("result_ttl"), result.get("time_limit"))

    async def poll(
        self, call_for: Callable[[Limits, float], Call], accepts: Callable[[Any], bool], end: float, limits: Limits
    ) -> Any:
        """
        Sends long polls, and returns the first response whose task it `accepts`, or `None` at `end`. Fails fast if no
        node is reachable at the start. Later failures are retried.
        """
        nodes = self.calls.nodes
        has_reached_node, failing_since = False, inf
        while True:
            began = now()
            seconds = max(0, min(WAIT, end - began))
            # A failover starts the wait again, so we cut it short. A last request that doesn't wait settles the call.
            within = limits.before(end + PAUSE) if seconds else limits
            call = call_for(within, seconds)
            try:
                response = json.loads((await nodes.ask(call)).body)
            except Ended:
                limits.check()
                continue
            except ClientError as error:
                # A node that restarts ends the wait with 503, and then refuses connections for a while.
                has_reached_node |= call.is_in_doubt or (call.sent_to != "" and now() >= began + PAUSE)
                failing_since = min(failing_since, now(), began + seconds)
                has_time = now() < max(end, failing_since + nodes.timeout)
                may_retry = is_passing(error) and has_reached_node and has_time
                if not (can_wait_out(error, end - now()) if is_block(error) else may_retry):
                    raise
                await limits.pause(min(max(AGAIN, now() - failing_since), PAUSE))
                continue
            has_reached_node, failing_since = True, inf
            if accepts(response["task"]):
                return response
            # A task came after the take's deadline. The node keeps our turn only for a moment.
            if response.get("more"):
                continue
            # Don't spin if a node ends every wait early.
            await limits.pause(min(began + AGAIN, end) - now())
            if now() >= end:
                return None

    def _status_call(self, id: str, limits: Limits, seconds: float = 0) -> Call:
        utf8("id", id)
        path = with_query(f"/v1/queues/{self.name}/task", id=id, wait=milliseconds(seconds))
        return Call("GET", path, limits, waits=seconds, feature="queues", needs_outcomes=True)

    async def get(self, id: str) -> Any:
        return json.loads((await self.calls.nodes.ask(self._status_call(id, self.calls.open))).body)["task"]

    async def wait(self, id: str, timeout: Optional[Duration]) -> Any:
        def has_ended(item: Any) -> bool:
            if item is None:
                raise NoSuchTask(
                    f"{self.subject_of(id)} doesn't exist, or its outcome isn't kept; "
                    "add tasks with a result_ttl that lasts until you wait for them"
                )
            return item["state"] not in ("waiting", "delayed", "running")

        end = end_after("timeout", timeout)
        response = await self.poll(partial(self._status_call, id), has_ended, end, self.calls.open)
        return None if response is None else response["task"]

    async def cancel(self, id: str) -> bool:
        utf8("id", id)
        call = self.post("cancel", self.calls.open, id=id, request_id=secrets.token_hex(16))
        answer = await self.settle(call, f"{self.subject_of(id)} may or may not have been cancelled")
        return bool(json.loads(answer.body)["cancelled"])

    async def clear(self) -> int:
        cleared, cursor = 0, None
        while True:
            call = self.post("clear", self.calls.open, cursor=cursor)
            page = json.loads((await self.settle(call, f"queue {self.name!r} may or may not have been cleared")).body)
            cleared += int(page["cleared"])
            if not (cursor := page.get("next_cursor")):
                return cleared

    async def restore(self, id: str) -> bool:
        utf8("id", id)
        call = self.post("restore", self.calls.open, id=id)
        doubt = f"{self.subject_of(id)} may or may not have been restored"
        is_restored = (await self.settle(call, doubt)).status == 200
        if call.is_in_doubt and not is_restored:
            raise OutcomeUnknown(f"{doubt}: a response was lost, and the task is not set aside now")
        return is_restored

    async def stats(self) -> QueueStats:
        return QueueStats(*_counts(await self._get("")))

    async def set_aside(self) -> List[Any]:
        page = await self._get("/set-aside")
        items = list(page["tasks"])
        while cursor := page.get("next_cursor"):
            page = await self._get(with_query("/set-aside", cursor=cursor))
            items += page["tasks"]
        return items
