"""Takes a task, renews its lease, and ends it."""

from __future__ import annotations

import json
import secrets
from contextlib import suppress
from math import inf
from typing import Any, Callable, Optional, TypeVar

from ._arguments import Duration, end_after, lifetime, milliseconds
from ._calls import AGAIN
from ._clock import now
from ._errors import ClientError, Ended, NotReachable, OutcomeUnknown, can_wait_out, is_block, is_passing
from ._io import Asyncio, Limits, in_thread, run_blocking
from ._lease import Lease
from ._queue_calls import QueueCalls
from ._request import Call
from ._wait import PAUSE, WAIT

_T = TypeVar("_T")

# How long to try to give a task back, in seconds. If that fails, the task returns when its lease ends.
_GRACE = 2

# A take fails once this many leases have run out on their way to us. Each may have cost a task an attempt.
_MAX_LATE = 2


class TaskLease(Lease):
    """
    One take, and the lease that it gets. Unlike a claim, a task is never pinned: a program that has dropped its task
    can't finish it, so the task goes back to the queue.
    """

    def __init__(self, queue: QueueCalls, seconds: Optional[Duration]):
        super().__init__(queue.calls)
        self.queue = queue
        # Whether the program has called `done` or `retry`.
        self.is_ending = False
        self._asked = lifetime(seconds, "lease") or queue.lease
        self._lease_id = secrets.token_hex(16)
        self._task_id = ""
        # The node that last got the take.
        self._url = ""
        # The call that has ended the lease, and the call that may have.
        self._ended_by = ""
        self._maybe_ended_by = ""

    async def take(
        self, make: Callable[[TaskLease, Any], _T], wait: Optional[Duration], limits: Limits
    ) -> Optional[_T]:
        """Returns the task from `make`, with its renewals started. After any exception, the take is released."""
        end = end_after("wait", wait)
        try:
            item = await self._await_task(end, limits)
            if item is None:
                return None
            self._task_id = item["id"]
            self._calls.ttl_warnings.check("lease", f"{self.queue.name}/{self._task_id}", self._asked, self.ttl)
            task = make(self, item)
            self.start(task, self._end - self.ttl + self._period)
            limits.check()
            return task
        except BaseException as error:
            self.is_ending = True
            self.abandon()
            if isinstance(error, Exception) or not isinstance(limits.io, Asyncio):
                await self._release(Limits(io=limits.io))
            else:
                # Cancelling ends a call at once. The program doesn't exit before this thread has ended.
                in_thread(lambda: run_blocking(self._release(Limits())), daemon=False)
            raise

    async def _await_task(self, end: float, limits: Limits) -> Any:
        """Fails fast if no node is reachable at the start. Later failures are retried."""
        nodes = self._calls.nodes
        late, has_reached_node, failing_since = 0, False, inf
        while True:
            began = now()
            seconds = max(0, min(WAIT, end - began))
            # A failover starts the wait again, so we cut it short. A last request that doesn't wait settles the take.
            within = limits.before(end + PAUSE) if seconds else limits
            call = self._call("take", within, wait=milliseconds(seconds), lease=self._calls.ttl_text(self._asked))
            call.waits = seconds
            try:
                item = json.loads((await nodes.ask(call)).body)["task"]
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
            finally:
                self._url = call.sent_to or self._url
            has_reached_node, failing_since = True, inf
            if item is None:
                # Don't spin if a node ends every wait early.
                await limits.pause(min(began + AGAIN, end) - now())
                if now() >= end:
                    return None
                continue
            self._extend(item["lease"], min(now(), call.sent_at + item["waited_ms"] / 1000))
            if now() < self._end:
                return item
            late += 1
            if late == _MAX_LATE:
                raise NotReachable(f"the lease of {self.ttl} s ran out before the task arrived; use a longer lease")

    async def _release(self, limits: Limits) -> None:
        """Starts with the node that got the take, because only that node can stop it from waiting."""
        if self._url:
            nodes = self._calls.nodes
            urls = sorted(nodes.urls, key=lambda url: url != self._url)
            with suppress(ClientError):
                await nodes.ask(self._call("release", limits.before(now() + _GRACE)), urls)

    def _call(self, verb: str, limits: Limits, **parameters: object) -> Call:
        return self.queue.post(verb, limits, b"", lease_id=self._lease_id, **parameters)

    def _is_renewed(self, began: float) -> bool:
        try:
            with self._request(Limits(self.over)) as limits:
                call = self._call("renew", limits, id=self._task_id, lease=self.ttl)
                answer = run_blocking(self._calls.nodes.ask(call))
        except ClientError:
            return False
        if answer.status != 200:
            self._lose("the nodes have ended it")
            return False
        self._extend(json.loads(answer.body)["lease"], call.sent_at)
        return True

    def finish(self) -> None:
        """Gives back a task that the program didn't finish. Work on it may have started, so the attempt counts."""
        if not (self.is_ending or self.why_lost):
            self._mark_lost("the client gave the task back")
            with suppress(ClientError):
                run_blocking(self._calls.nodes.ask(self._call("retry", Limits(until=now() + _GRACE), id=self._task_id)))

    def _mark_lost(self, why: str) -> None:
        """Like `_lose`, after the renewals have stopped."""
        self.why_lost = why
        self.lost.set()

    async def end(self, verb: str, delay: Optional[float] = None) -> bool:
        """Sends `done` or `retry`. The renewals stop first, so the task returns if this call fails."""
        try:
            is_lost = self.lost.is_set()
            self.is_ending = True
        finally:
            self.over.set()
        if is_lost or self._ended_by:
            return self._ended_by == verb
        call = self._call(verb, self._calls.open, id=self._task_id, delay=milliseconds(delay) if delay else None)
        call.is_in_doubt, self._maybe_ended_by = self._maybe_ended_by == verb, verb
        doubt = f"{verb}() may or may not have worked on {self.queue.subject_of(self._task_id)}"
        answer = await self.queue.settle(call, doubt, self._end)
        # While the lease lasts, only our own earlier attempt can have ended it.
        if answer.status == 200 or (call.is_in_doubt and now() < self._end):
            self._ended_by = verb
            return True
        if call.is_in_doubt:
            raise OutcomeUnknown(f"{doubt}: a response was lost, and the lease has run out since")
        self._mark_lost("the nodes have ended it")
        return False
