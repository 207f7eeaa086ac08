"""
Sends the adds, or the finished tasks, of one turn of an event loop in one request.

A list is only a first attempt, and is sent at most once. Each call that it doesn't settle goes on alone, so it keeps
its own retries and errors.
"""

from __future__ import annotations

import asyncio
import base64
import copy
import json
from contextlib import suppress
from typing import Any, Dict, List, Mapping, Optional, Union

from ._error_codes import code_of_refusal
from ._errors import ClientError, Ended, Full, Refused, may_have_happened, with_code
from ._io import TICK, Asyncio, Limits, is_done_within
from ._list_request import ListRequest, results_in
from ._queue_calls import MAX_TASK_BYTES, QueueCalls
from ._request import Answer, Call, EarlierAttempt

# What a list did for a task: settled it, may have changed it, or did nothing.
Outcome = Union[Answer, EarlierAttempt, None]

# The nodes' limits for one request. The bytes leave room for the JSON around the tasks.
_MAX_TASKS = 100
_MAX_BYTES = MAX_TASK_BYTES - 16

# A larger body goes alone, because encoding it would cost more than a request.
_MAX_SHARED_BYTES = 8 * 1024


def item_of(parameters: Mapping[str, object], body: bytes) -> str:
    """Returns a task as it appears in a list."""
    return json.dumps({**parameters, "value_base64": base64.b64encode(body).decode()}, separators=(",", ":"))


class TaskList(ListRequest):
    """One request to `add-many` or `done-many`. `verb` is the single call's."""

    def __init__(self, queue: QueueCalls, verb: str, limits: Limits):
        super().__init__(queue.calls.nodes, queue.post(f"{verb}-many", limits))
        self._verb = verb
        self._count = self._bytes = 0
        self._results: List[Any] = []

    def reserve(self, item: str) -> bool:
        """Returns `False` if the list has no room for the item. The first item always fits."""
        if self._count and (self._count == _MAX_TASKS or self._bytes + len(item) > _MAX_BYTES):
            return False
        self._count += 1
        self._bytes += len(item) + 1
        return True

    async def send(self, items: List[str]) -> List[Outcome]:
        self.call.body = f'{{"tasks":[{",".join(items)}]}}'.encode()
        self._age = self._nodes.deadlines.stopwatch()
        answer = await self._ask()
        if answer is None:
            return [self.doubt(self.error) if self.error and self.call.is_in_doubt else None] * len(items)
        self._results = results_in(answer.body, len(items))
        return [self._outcome_of(result) for result in self._results]

    def overtaken(self) -> Dict[int, ClientError]:
        """
        Returns the errors of the tasks that found the nodes full although a later task was added, by their position. A
        repeat would add them out of order.
        """
        last_added = max((at for at, result in enumerate(self._results) if result["status"] == 201), default=0)
        return {
            at: with_code(Full(result.get("error", ""), 507), code_of_refusal(507, result.get("code")))
            for at, result in enumerate(self._results[:last_added])
            if result["status"] == 507
        }

    def _outcome_of(self, result: Any) -> Outcome:
        status = result["status"]
        words = result.get("error", "")
        headers = {"x-repram-node": ""}
        if status in (200, 201):
            return Answer(status, headers, json.dumps(result).encode())
        code = code_of_refusal(status, result.get("code"))
        answer = Answer(status, {**headers, "x-repram-error": code}, words.encode())
        if self._verb == "done" and self.call.is_expected(answer):
            return answer
        refusal = with_code(Refused(words, status), code)
        return self.doubt(refusal) if may_have_happened(refusal) else None


class _Batch:
    """
    A list that callers can join until its sender runs. The sender is an asyncio task of its own, so that cancelling
    one caller doesn't cut off the others.
    """

    def __init__(self, queue: QueueCalls, verb: str):
        self._list = TaskList(queue, verb, Limits(io=Asyncio()))
        self._list.call.is_guarded = True
        # The callers that still wait, and their outcomes. Both are keyed by the `id` of the call.
        self._items: Dict[int, str] = {}
        self._outcomes: Dict[int, Outcome] = {}
        self._is_open = True
        self._sender = asyncio.ensure_future(self._send())

    def join(self, call: Call, item: str) -> bool:
        if not self._is_open or self._sender.done() or not self._list.reserve(item):
            return False
        self._items[id(call)] = item
        self._list.call.is_guarded &= call.is_guarded
        return True

    async def _send(self) -> None:
        # An eager task factory would start this before the first caller has joined.
        await asyncio.sleep(0)
        self._is_open = False
        items = dict(self._items)
        if len(items) > 1:
            self._outcomes = dict(zip(items, await self._list.send(list(items.values()))))

    async def answer_to(self, call: Call) -> Optional[Answer]:
        """Returns `None` if the call must go on alone, and then prepares it for that."""
        shared = self._list.call
        began = call.clock.now()
        try:
            await self._wait(call, began + call.limits.grace)
        except BaseException:
            self._leave(call)
            call.is_in_doubt |= shared.sent_to != ""
            raise
        finally:
            call.sent_to = shared.sent_to
            call.sent_at = shared.sent_at
        if not shared.sent_to:
            # The list has tried all nodes, just as this call would.
            if (error := self._list.error) is not None:
                raise copy.copy(error) from error
            return None
        outcome = self._outcomes[id(call)] if self._outcomes else self._list.doubt(Ended("its request was cancelled"))
        if isinstance(outcome, Answer):
            return outcome
        if outcome is None:
            call.spent = call.clock.now() - began
        else:
            call.earlier = outcome
            call.is_in_doubt = True
        return None

    async def _wait(self, call: Call, grace_end: float) -> None:
        while not self._sender.done():
            since = call.clock.now()
            if call.limits.stop.is_set() and since >= grace_end:
                call.limits.check()
            await is_done_within(self._sender, TICK)
            call.clock.waited(since, TICK)
        if not self._sender.cancelled():
            self._sender.result()

    def _leave(self, call: Call) -> None:
        """An unsent list must not carry a cancelled call, whose take would then arrive after its release."""
        del self._items[id(call)]
        if not (self._is_open or (self._items and self._list.call.sent_to)):
            with suppress(RuntimeError):  # The loop has ended.
                self._sender.cancel()


class _Callers:
    """The running calls of one kind on one queue."""

    count = 0
    batch: Optional[_Batch] = None


async def ask_together(queue: QueueCalls, verb: str, parameters: Mapping[str, object], call: Call) -> Answer:
    """
    Like `Nodes.ask`, for an `add` or a `done` with these parameters. Threads send their own requests, because waking
    each other would cost as much as a list saves.
    """
    body = call.body or b""
    # A shared list has the client's timeout.
    has_own_timeout = call.limits.timeout is not None
    if not isinstance(call.limits.io, Asyncio) or len(body) > _MAX_SHARED_BYTES or has_own_timeout:
        return await queue.calls.nodes.ask(call)
    callers = queue.calls.shared(_Callers, verb, queue.name)
    callers.count += 1
    try:
        if callers.count > 1:
            call.limits.check()
            item = item_of(parameters, body)
            while callers.batch is None or not callers.batch.join(call, item):
                callers.batch = _Batch(queue, verb)
            if answer := await callers.batch.answer_to(call):
                return answer
        return await queue.calls.nodes.ask(call)
    finally:
        callers.count -= 1
