"""Takes a task, renews its lease, and ends it."""

from __future__ import annotations

import json
import random
import secrets
from contextlib import suppress
from dataclasses import replace
from functools import partial
from math import inf
from typing import Any, Callable, Mapping, Optional, Set, Tuple, TypeVar

from ._arguments import Duration, end_after, lifetime, milliseconds
from ._batches import ask_together
from ._clock import now
from ._doubt import unknown_if
from ._errors import (
    NO_MAJORITY,
    ClaimLost,
    ClientError,
    Ended,
    NotReachable,
    OutcomeUnknown,
    is_block,
    is_passing,
    may_pass_soon,
    timed_out,
    with_code,
)
from ._failures import refusal
from ._halt import Halt, Overdue
from ._io import Asyncio, Limits, in_background, in_thread, run_blocking
from ._lease import Lease
from ._listing import with_query
from ._outcomes import Failure, error_body
from ._queue_calls import Ask, QueueCalls
from ._request import Answer, Call
from ._retry_policy import AGAIN
from ._waiting import PAUSE, Next, Wait, until_contact, until_timeout

_T = TypeVar("_T")

# How long to try to give a task back, in seconds. If that fails, the task returns when its lease ends.
_GRACE = 2

# The lease that nodes grant by default, in seconds.
_DEFAULT_LEASE = 30

# A take fails once this many leases have run out on their way to us. Each may have cost a task an attempt.
_MAX_LATE = 2

# Maximum number of a client's takes that poll one queue. Further takes wait locally, since tasks stay queued.
_POLLERS = 32

# The delay after a failure starts at one second, and doubles with each attempt up to this many seconds.
_MAX_RETRY_DELAY = 60

# While a result has no room, the pause between repeats doubles from the first value to the second, in seconds.
_FIRST_PAUSE = 0.1
_MAX_PAUSE = 10

# A node that refuses a result renews the lease for this many seconds.
_RENEWED = 30

_NO_ROOM = "no_room_for_result"
_OVER_LIMIT = "the attempt passed its time limit"
_CANCELLED = "the task was cancelled"
_ENDED = "the nodes have ended it"
_GIVEN_BACK = "the client gave the task back"
_MAY_BE_TAKEN = "a task may or may not have been taken"
_LOSSES = {"time_limit_passed": _OVER_LIMIT, "task_cancelled": _CANCELLED}

# These codes say what has ended a lease. An earlier attempt of the call can't have ended it then.
_CAUSES = {*_LOSSES, "task_requeued"}


def _why_lost(answer: Answer) -> str:
    return _LOSSES.get(answer.code, _ENDED)


def _code_of_loss(why: str) -> str:
    return next((code for code, text in _LOSSES.items() if text == why), "lease_lost")


class TaskLease(Lease):
    """
    One take, and the lease that it gets. Unlike a lock, a task is never pinned: a program that has dropped its task
    can't finish it, so the task goes back to the queue.
    """

    def __init__(
        self,
        queue: QueueCalls,
        seconds: Optional[Duration],
        worker: str = "",
        retry_delay: Optional[float] = None,
        halt: Optional[Halt] = None,
    ):
        super().__init__(queue.calls)
        self.queue = queue
        # Whether the program has called `done`, `retry` or the like.
        self.was_answered = False
        # Whether that call reports to the nodes, so that the lease's thread must not.
        self._is_ending = False
        # When the attempt passes its time limit.
        self.limit_at = inf
        self.retry_delay = retry_delay
        # Whether further tasks were waiting behind this one.
        self.more = False
        # The take that `done` starts in the same request. Its owner must `take` or `cancel` it if it `is_started`.
        self.next: Optional[TaskLease] = None
        # The task that came with the previous task's `done`.
        self._delivered: Any = None
        self._is_stopping = False
        # The worker's stop, and the event that ends this lease's requests one timeout later.
        self._halt = halt or Halt()
        self._overdue = Halt()
        self._asked = lifetime(seconds, "lease") or queue.lease
        self._lease_id = (worker and f"{worker}--") + secrets.token_hex(16)
        self._is_for_work = worker != ""
        self._task_id = ""
        # The node that last got the take.
        self._url = ""
        # The call that has ended the lease, and the calls that may have.
        self._ended_by = ""
        self._maybe_ended_by: Set[str] = set()

    async def take(
        self, make: Callable[[TaskLease, Any], _T], wait: Optional[Duration], limits: Limits
    ) -> Optional[_T]:
        """Returns the task from `make`, with its renewals started. After any exception, the take is released."""
        error = partial(timed_out, "take from", self.queue.name, why="no task came")
        return await until_timeout(limits, wait, lambda seconds: self._take(make, seconds, limits), error)

    async def _take(
        self, make: Callable[[TaskLease, Any], _T], wait: Optional[Duration], limits: Limits
    ) -> Optional[_T]:
        end = end_after("wait", wait)
        try:
            item = await self._await_task(end, limits)
            if item is None:
                return None
            self._task_id = item["id"]
            if self.retry_delay is None:
                self.retry_delay = min(2 ** (item["attempts"] - 1), _MAX_RETRY_DELAY)
            # Counted from the answer, so that the limit has also passed on the nodes when we report it.
            limit = item.get("time_limit", inf)
            self.limit_at = now() + limit
            if self.ttl < limit:
                self._calls.ttl_warnings.check("lease", f"{self.queue.name}/{self._task_id}", self._asked, self.ttl)
            task = make(self, item)
            self.start_soon(task, min(self._end - self.ttl + self._period, self.limit_at))
            limits.check()
            return task
        except BaseException as error:
            await self.cancel(error)
            raise

    @property
    def is_started(self) -> bool:
        """Whether the nodes may have leased a task to this take."""
        return self._url != ""

    async def cancel(self, cause: BaseException) -> None:
        """Gives back any task that the take got, without using an attempt."""
        self._is_ending = True
        self.abandon()
        io = self._calls.open.io
        if isinstance(cause, ClientError) and not self._is_for_work and self._calls.nodes.cut_off_node():
            # The release would probably wait for a majority in vain, and the caller's wait may be over.
            in_thread(self._release_or_retry, daemon=False, or_here=True)
        elif isinstance(cause, Exception) or not isinstance(io, Asyncio):
            is_settled = await self._release(Limits(self._overdue, io=io))
            if not (is_settled or self._is_for_work) and isinstance(cause, (NotReachable, OutcomeUnknown)):
                in_background(self._release_after_outage)
        else:
            # Cancelling ends a call at once. The program doesn't exit before this thread has ended.
            in_thread(lambda: run_blocking(self._release(Limits())), daemon=False, or_here=True)

    def _receive(self, response: Any, call: Call) -> Any:
        item = response["task"]
        self.more = response.get("more", False)
        self._extend(item["lease"], min(now(), call.sent_at + item["waited_ms"] / 1000))
        return item

    async def _start_with(self, done: Call, ending: Mapping[str, object]) -> Optional[Answer]:
        """
        Sends another task's `done`, whose parameters are `ending`, together with this take. Returns `None` if `done`
        must be repeated alone.
        """
        taking = {"next": self._lease_id, "lease": self._calls.ttl_text(self._asked), "worker": self._calls.name}
        call = replace(done, path=f"{done.path}&{with_query('', **taking)[1:]}", is_guarded=False)
        try:
            answer = await ask_together(self.queue, "done", {**ending, **taking}, call)
        except ClientError:
            return None
        finally:
            self._url = done.sent_to = call.sent_to
            done.is_in_doubt = call.is_in_doubt
        response = json.loads(answer.body) if answer.status == 200 else {}
        if response.get("task"):
            self._delivered = self._receive(response, call)
        elif "task" in response and not call.is_in_doubt:
            self._url = ""
        return answer

    async def _await_task(self, end: float, limits: Limits) -> Any:
        if self._delivered is not None and now() < self._end:
            return self._delivered
        # `work` reports errors itself, and only one of its takes waits.
        waiting = Wait(self._calls, end, self.queue.probe, limits, fails_fast=self._is_for_work)
        if self._is_for_work:
            return await self._poll_for_task(waiting)
        if now() >= end:
            return await until_contact(self._calls.nodes, limits, lambda _: self._poll_for_task(waiting))
        line = self._calls.line("take", self.queue.name, _POLLERS)
        try:
            await line.enter(limits.before(end))
        except Ended:
            limits.check()
            # Only a node knows that nothing came.
            return await self._poll_for_task(waiting)
        try:
            return await self._poll_for_task(waiting)
        finally:
            line.leave()

    async def _poll_for_task(self, waiting: Wait) -> Any:
        lease = self._calls.ttl_text(self._asked)
        call = self._call("take", waiting.limits, lease=lease, worker=self._calls.name)
        path = call.path
        settles_until = max(now(), waiting.end) + self._calls.nodes.timeout_of(waiting.limits)
        call.path_for = lambda seconds: f"{path}&wait={milliseconds(seconds)}"

        async def poll(seconds: float) -> Any:
            try:
                response = json.loads((await waiting.ask(call, seconds)).body)
            except ClientError as error:
                # A lost response may have carried a task, so even a take that doesn't wait asks again.
                is_open = call.is_in_doubt and is_passing(error) and not is_block(error)
                if is_open and waiting.limits.has_given_up():
                    raise OutcomeUnknown(f"{_MAY_BE_TAKEN}: {NO_MAJORITY}") from error
                if not (is_open and waiting.end <= now() < settles_until):
                    raise
                await waiting.limits.pause(AGAIN)
                call.spent = self._calls.nodes.timeout_of(waiting.limits) - (settles_until - now())
                return Next.NOW
            finally:
                self._url = call.sent_to or self._url
            call.is_in_doubt = False
            call.spent = 0
            if response["task"]:
                return response
            # A task is waiting all the same. The node keeps our turn only for a moment.
            return Next.NOW if response.get("more") else None

        for _ in range(_MAX_LATE):
            with unknown_if(lambda: call.is_in_doubt, _MAY_BE_TAKEN):
                response = await waiting.run(poll)
            if response is None:
                return None
            item = self._receive(response, call)
            if now() < self._end:
                return item
        raise with_code(
            NotReachable(f"the lease of {self.ttl} s ran out before the task arrived; use a longer lease"), "timed_out"
        )

    async def _release(self, limits: Limits) -> bool:
        """
        Starts with the node that got the take, because only that node can stop it from waiting. Returns `False` if it
        is worth trying again.
        """
        if self._url:
            nodes = self._calls.nodes
            urls = sorted(nodes.urls, key=lambda url: url != self._url)
            try:
                await nodes.ask(self._call("release", limits.before(now() + _GRACE)), urls)
            except ClientError as error:
                return not (may_pass_soon(error) or isinstance(error, Ended))
        return True

    def _release_or_retry(self) -> None:
        if not run_blocking(self._release(Limits())):
            in_background(self._release_after_outage)

    def _release_after_outage(self) -> None:
        end = now() + self._calls.nodes.timeout + (self._asked or _DEFAULT_LEASE)
        while now() < end and not self._calls.open.stop.wait(PAUSE):
            if run_blocking(self._release(Limits())):
                return

    def _call(self, verb: str, limits: Limits, body: bytes = b"", /, **parameters: object) -> Call:
        return self.queue.post(verb, limits, body, lease_id=self._lease_id, **parameters)

    @property
    def held(self) -> bool:
        if now() >= self.limit_at and not self.is_inherited:
            self._lose(_OVER_LIMIT)
        return super().held

    def loss(self) -> ClaimLost:
        why = "a forked child doesn't hold it" if self.is_inherited else self.why_lost
        error = ClaimLost(f"lost the lease on {self.queue.subject_of(self._task_id)}: {why}")
        return with_code(error, _code_of_loss(why))

    def reason_to_move_on(self) -> Optional[ClaimLost]:
        """
        Says why `work` should no longer wait for its function. A function that ends its own attempt learns of the loss
        from that call. A client that gives its tasks back has no next task.
        """
        if now() >= self.limit_at:
            return with_code(ClaimLost(_OVER_LIMIT), "time_limit_passed")
        if self._is_ending or self.is_inherited or not self.lost.is_set():
            return None
        return None if self.why_lost == _GIVEN_BACK else self.loss()

    def renew(self) -> float:
        return min(super().renew(), self.limit_at)

    def _is_renewed(self, began: float) -> bool:
        try:
            with self._request(Limits(self.over, self.limit_at)) as limits:
                call = self._call("renew", limits, id=self._task_id, lease=self.ttl)
                answer = run_blocking(self._calls.nodes.ask(call))
        except ClientError:
            return False
        if answer.status != 200:
            self._lose(_why_lost(answer))
            return False
        self._extend(json.loads(answer.body)["lease"], call.sent_at)
        return True

    def give_back(self) -> None:
        """Makes the lease's thread return the task without using an attempt, because the program is stopping."""
        self._is_stopping = True
        self._lose(_GIVEN_BACK)

    @property
    def needs_finish(self) -> bool:
        return not self._is_ending and self.why_lost in ("", _GIVEN_BACK, _OVER_LIMIT)

    def finish(self) -> None:
        """Gives back a task that the program didn't finish. The attempt counts, unless the program is stopping."""
        if not self.needs_finish:
            return
        self._mark_lost(self.why_lost or _GIVEN_BACK)
        if self.why_lost == _OVER_LIMIT:
            run_blocking(self._fail(Limits(), _OVER_LIMIT, self.retry_delay))
        elif self._is_stopping or self._calls.open.stop.is_set():
            with suppress(ClientError):
                run_blocking(self.queue.settle(self._call("release", Limits(until=now() + _GRACE)), "", self._end))
        else:
            run_blocking(self._fail(Limits(), "the worker dropped the task, or was interrupted", 0))

    async def _fail(self, limits: Limits, error: Failure, delay: Optional[float]) -> None:
        body = error_body(self.queue, self._task_id, error)
        with suppress(ClientError):
            await self.queue.settle(self._last_call("retry", limits.before(now() + _GRACE), body, delay), "")

    def _last_call(self, verb: str, limits: Limits, body: bytes, delay: Optional[float]) -> Call:
        if verb == "set_aside":
            return self._call("retry", limits, body, id=self._task_id, set_aside="true")
        return self._call(verb, limits, body, id=self._task_id, delay=milliseconds(delay) if delay else None)

    def _mark_lost(self, why: str) -> None:
        """Like `_lose`, after the renewals have stopped."""
        self.why_lost = why
        self.lost.set()

    def _report_limits(self) -> Limits:
        """Closing the client must not cut off the report of finished work. A worker's stop leaves it one timeout."""
        limits = self._calls.open
        if not self._is_for_work:
            return replace(limits, grace=_GRACE)
        self._overdue = Overdue(self._halt, self._calls.nodes.timeout)
        if self.next is not None:
            self.next._overdue = self._overdue
        # `grace` would also give each request extra time after that timeout.
        return replace(limits, stop=Halt(Overdue(limits.stop, _GRACE), self._overdue))

    async def _settle(self, call: Call, doubt: str, insists_until: float = 0, first: Optional[Ask] = None) -> Answer:
        try:
            return await self.queue.settle(call, doubt, insists_until, first)
        except Ended:
            self._calls.open.check()
            raise OutcomeUnknown(f"{doubt}: the worker is stopping, and no node responded in time") from None

    async def _wait_for_room(self, call: Call, full: ClientError, doubt: str) -> Tuple[Call, Answer]:
        """Repeats a `done` until its result fits. It outlasts an outage that is shorter than the lease."""
        # The next task goes back, because its lease would run out.
        following = self.next
        self.next = None
        if following is not None:
            await following.cancel(full)
        self.queue.warn_of_wait()
        pause = _FIRST_PAUSE
        renewed = now()
        is_in_doubt = False
        while not self._is_stopping:
            await self._calls.open.pause(pause * random.uniform(0.5, 1))
            pause = min(2 * pause, _MAX_PAUSE)
            call = self._last_call("done", self._report_limits(), call.body or b"", None)
            call.is_in_doubt = is_in_doubt
            try:
                answer = await self._settle(call, doubt)
            except ClientError as error:
                is_in_doubt = call.is_in_doubt
                if not is_passing(error) or now() >= renewed + _RENEWED:
                    raise
                continue
            if answer.code != _NO_ROOM:
                return call, answer
            renewed = now()
            is_in_doubt = False
        with unknown_if(lambda: is_in_doubt, doubt):
            raise full

    async def _send_ending(self, verb: str, call: Call, doubt: str) -> Tuple[Call, Answer]:
        """Returns the last call that it has sent, and its answer."""
        ending = {"id": self._task_id, "lease_id": self._lease_id}
        answer = None
        first = None
        if verb == "done" and self.next:
            answer = await self.next._start_with(call, ending)
        elif verb == "done":
            first = partial(ask_together, self.queue, verb, ending)
        answer = answer or await self._settle(call, doubt, self._end, first)
        if answer.code == _NO_ROOM:
            return await self._wait_for_room(call, refusal(call.sent_to, answer), doubt)
        return call, answer

    async def end(self, verb: str, body: bytes = b"", delay: Optional[float] = None) -> bool:
        """
        Sends `done`, `retry`, `postpone` or `set_aside`. The renewals stop first, so the task returns if this fails.
        """
        try:
            if self._calls.open.stop.is_set() and not (self._is_ending or self.why_lost):
                self._mark_lost(_GIVEN_BACK)
                self.over.set()
            is_lost = self.lost.is_set()
            # The lease's thread reports a lost task.
            self._is_ending |= not is_lost
            self.was_answered = True
        finally:
            self.over.set()
        if is_lost or self._ended_by:
            return self._ended_by == verb
        call = self._last_call(verb, self._report_limits(), body, delay)
        call.is_in_doubt = verb in self._maybe_ended_by
        self._maybe_ended_by.add(verb)
        doubt = f"{verb}() may or may not have worked on {self.queue.subject_of(self._task_id)}"
        try:
            call, answer = await self._send_ending(verb, call, doubt)
        except ClientError as error:
            if not (call.is_in_doubt or isinstance(error, (OutcomeUnknown, Ended))):
                self._maybe_ended_by.discard(verb)
            raise
        if answer.status == 200:
            self._ended_by = "expiry" if json.loads(answer.body).get("state") == "expired" else verb
            return self._ended_by == verb
        if answer.status != 409:
            self._ended_by = "set_aside"
            raise refusal(call.sent_to, answer)
        if call.is_in_doubt and answer.code not in _CAUSES:
            if now() >= self._end:
                raise OutcomeUnknown(f"{doubt}: a response was lost, and the lease has run out since")
            # An unknown code may name another cause.
            if answer.code != "lease_lost" or self._maybe_ended_by != {verb}:
                raise OutcomeUnknown(f"{doubt}: a response was lost, and something else may have ended the lease")
            # Only an earlier attempt of this call can have ended the lease.
            self._ended_by = verb
            return True
        self._maybe_ended_by.discard(verb)
        why = _why_lost(answer)
        self._mark_lost(why)
        if why == _OVER_LIMIT:
            await self._fail(self._calls.open, why, self.retry_delay)
        return False
