"""The one loop that sends a call again. `_retry_policy` makes its decisions."""

from __future__ import annotations

from bisect import insort
from math import inf
from typing import Collection, Dict, Iterable, List, Optional, Protocol, Tuple

from ._clock import STALE_ANSWER, now
from ._deadlines import Deadline, Deadlines
from ._doubt import reason_in, unconfirmed_if
from ._errors import (
    Busy,
    ClientError,
    Ended,
    NotReachable,
    OutcomeUnknown,
    Refused,
    TimeUp,
    final_denial,
    is_block,
    is_denial,
    is_outage,
    is_passing,
    is_unsuitable,
    may_have_happened,
    no_majority,
)
from ._failures import unreachable
from ._identities import Identities
from ._io import POLL, TICK, Limits
from ._liveness import Livenesses, Unresponsive
from ._members import Members
from ._request import Answer, Attempt, Call, with_parameter
from ._request_ids import RequestId, RequestIds, list_id
from ._retry_policy import AfterFault, BeforeAttempt, Fault, FirstStep, can_be_in_doubt, first_step, next_step
from ._unconfirmed import UnconfirmedWrites

# Whatever the timeout, a lock in doubt gets this many seconds for its repeats. Otherwise its key may stay taken.
_MIN_SETTLING = 5

# How often a read is repeated after a pause. A program that keeps stalling must still get an answer.
_MAX_REREADS = 2


class Sender(Protocol):
    """Sends single attempts, and keeps the state that all calls of a client share."""

    urls: Tuple[str, ...]
    timeout: float
    deadlines: Deadlines
    identities: Identities
    liveness: Livenesses
    members: Members
    request_ids: RequestIds
    unconfirmed: UnconfirmedWrites
    served_by: Optional[str]

    def urls_for(self, is_local: bool) -> Tuple[str, ...]: ...
    def timeout_of(self, limits: Limits) -> float: ...
    def seconds_left(self, limits: Limits) -> float: ...
    def attempt(self, url: str, call: Call, end: float, stays: bool) -> Attempt: ...
    def avoid(self, url: str) -> None: ...
    async def denied_by(self, url: str, limits: Limits) -> None: ...
    async def find_spare(self, failed: Collection[str], limits: Limits) -> Optional[str]: ...
    async def vet(self, url: str, attempt: Attempt, must_check: bool) -> bool: ...
    async def send(self, url: str, call: Call, attempt: Attempt) -> Answer: ...


def _fault_of(error: ClientError) -> Fault:
    """'needs-http' and 'closed' don't occur here, because sessions carry only polls, and `Wait` replaces those."""
    cause = error.__cause__
    if is_unsuitable(error):
        return "elsewhere"
    if is_denial(error):
        return "denied"
    if not is_passing(error):
        return "refused"
    if isinstance(error, Busy):
        return "blocked" if is_block(error) else "busy"
    if isinstance(error, Refused):
        return "late" if error.code == "deadline_passed" else "unknown" if may_have_happened(error) else "elsewhere"
    if isinstance(cause, Unresponsive):
        return "silent" if cause.has_other else "all-silent"
    if isinstance(cause, TimeUp):
        return "timeout"
    return "broken" if may_have_happened(error) else "unsent"


class Retries:
    """
    One call's attempts on `urls`, or else on any node. `end` is on the call's clock. `comes_back` is false if the
    caller has an answer to fall back on, and so doesn't wait for a busy node.
    """

    def __init__(self, nodes: Sender, call: Call, urls: Optional[Iterable[str]], end: float, comes_back: bool = True):
        self.end = end
        self._comes_back = comes_back
        self._nodes = nodes
        self._call = call
        self._kind = call.kind
        # The nodes to try, each with its earliest start.
        self._queue = [(0.0, url) for url in (nodes.urls_for(call.is_local) if urls is None else urls)]
        self._takes_any = urls is None and not call.is_local
        # The client may leave this node for a learned member, but a local call can't follow.
        self._is_bound = urls is None and call.is_local and len(self._queue) == 1
        # The client's order of nodes when the queue was last sorted.
        self._order: Tuple[str, ...] = ()
        self._has_moved = False
        self._was_denied = False
        self._rereads = 0
        # Whether an attempt of this plain write may be stored without a quorum.
        self._is_unconfirmed = bool(call.stores and call.earlier)
        # Whether it has missed a deadline that wasn't a guess. A node may have stored it by then.
        self._has_overrun = False
        # A missed deadline shows how long an attempt takes on this line.
        self._least_share = 0.0
        # Why each node failed, and all its faults in order.
        self.errors: Dict[str, ClientError] = {}
        self._faults: Dict[str, List[Fault]] = {}
        self._id: Optional[RequestId] = None
        # The error and the deadline of the first attempt in doubt.
        self._doubt_error = call.earlier.error if call.earlier else None
        self._doubt_deadline: Optional[Deadline] = call.earlier.deadline if call.earlier else None
        # That attempt's `add_age`.
        self._add_age = call.earlier.age if call.earlier and call.has_generated_id else None

    async def run(self) -> Tuple[str, Answer]:
        """Returns the first answer, and its node. If the call is still in doubt, an earlier attempt may have worked."""
        try:
            await self._wait_out_earlier()
            with unconfirmed_if(lambda: self._is_unconfirmed or self._has_overrun, self._call.stores):
                return await self._try_nodes()
        except ClientError as error:
            if isinstance(error, Ended) or not (self._call.is_in_doubt and self._call.doubt_text):
                raise
            first = self._doubt_error or error
            later = "" if str(error) in (str(first), "") else f"; a repeat failed too: {reason_in(error)}"
            raise OutcomeUnknown(f"{self._call.doubt_text}: {first}{later}") from error
        finally:
            if self._id is not None:
                self._id.close()

    async def _wait_out_earlier(self) -> None:
        """The call's timeout starts afterwards."""
        call = self._call
        if call.earlier and (deadline := call.earlier.deadline) and not call.is_guarded:
            await call.limits.pause(deadline.end - now())
            self._nodes.deadlines.waited_out(deadline)
            self.end = call.clock.now() + self._nodes.seconds_left(call.limits)

    async def _try_nodes(self) -> Tuple[str, Answer]:
        call = self._call
        queue = self._queue
        while queue and queue[0][0] < self.end:
            at, url = queue.pop(0)
            faults = self._faults.get(url, [])
            # `pause` raises if the call is cancelled. A call with a grace period still retries a missed deadline.
            if at or not (call.limits.grace and faults[-1:] == ["late"]):
                await call.limits.pause(at - call.clock.now())
            asked = call.clock.now()
            # The pause can overrun the deadline if this process is busy.
            if self.errors and (asked >= self.end or call.limits.has_given_up()):
                break
            call.update_wait()
            # Split the remaining time so that one slow node can't use all of it.
            left = self.end - asked
            share = max(left / (len(queue) + 1), min(left, self._least_share)) + call.waits
            # A long poll lasts long enough for the nodes that have failed to return.
            stays = self._is_bound or (self._has_moved and not (queue or call.waits or self._was_denied))
            attempt = self._nodes.attempt(url, call, asked + share, stays)
            attempt.needs_new_connection = faults[-1:] == ["broken"]
            attempt.add_age = self._add_age
            stalled = call.clock.stalled
            try:
                answer = await self._try(url, attempt, faults)
                pause = max(call.clock.stalled - stalled, attempt.paused)
                if answer is not None and not self._rereads_after(url, pause):
                    answer.age = pause
                    return url, answer
            except ClientError as error:
                # Extend the deadline only by the time actually waited. Otherwise a node that keeps refusing
                # immediately would be retried forever.
                self.end += min(call.waits, call.clock.now() - asked)
                if not await self._recover(url, attempt, error) or (call.is_once and call.deadline):
                    raise
        raise self._summary()

    def _rereads_after(self, url: str, pause: float) -> bool:
        """
        Plans another read if the answer may have waited during a pause, because its values may have expired or changed
        since. A task's outcome stays true, and leases keep their own time.
        """
        call = self._call
        if pause < STALE_ANSWER or self._kind != "read" or call.feature or self._rereads == _MAX_REREADS:
            return False
        self._rereads += 1
        call.held_until = 0
        self.end = call.clock.now() + self._nodes.timeout_of(call.limits)
        self._queue.insert(0, (0, url))
        return True

    async def _try(self, url: str, attempt: Attempt, faults: List[Fault]) -> Optional[Answer]:
        """Sends the call at most once. Returns `None` if this node can't be asked."""
        nodes = self._nodes
        call = self._call
        step = self._first_step(url, attempt, faults, call.may_check)
        needs_new_connection = attempt.needs_new_connection
        if await nodes.vet(url, attempt, step == "check"):
            # On the check's connection, which counts as reused, a slow answer would look like another broken one.
            attempt.needs_new_connection = needs_new_connection
            # On a slow line, the check may have used up most of this node's share.
            attempt.allow(min(self.end - call.clock.now(), 2 * (now() - attempt.began)))
            step = self._first_step(url, attempt, faults, False)
        if step == "skip":
            return None
        if step == "send-with-id":
            self._id = self._id or (list_id(call.list_id) if call.list_id else nodes.request_ids.open(call.changes))
            attempt.request_id = self._id.text(self._doubt_deadline and self._doubt_deadline.from_ms)
        attempt.sent_at = now()
        answer = await (self._send_plain(url, attempt) if call.stores else nodes.send(url, call, attempt))
        if attempt.deadline is not None and not call.waits:
            nodes.deadlines.met(now() - attempt.sent_at)
        if attempt.request_id:
            call.is_in_doubt = False
        return answer

    async def _send_plain(self, url: str, attempt: Attempt) -> Answer:
        """Sends a plain write, and remembers its key if the node may have stored it without a quorum."""
        call = self._call
        unconfirmed = self._nodes.unconfirmed
        if self._is_unconfirmed and not call.path.endswith("failover=true"):
            # The earlier attempt may have been stored by a process that has since died.
            call.path = with_parameter(call.path, "failover=true")
        is_guessing = self._nodes.deadlines.is_guessing
        try:
            answer = await self._nodes.send(url, call, attempt)
        except BaseException as error:
            self._has_overrun |= isinstance(error, Refused) and error.code == "deadline_passed" and not is_guessing
            was_refused = isinstance(error, ClientError) and not (isinstance(error, Ended) or may_have_happened(error))
            if attempt.deadline is not None and not was_refused:
                self._is_unconfirmed = True
                unconfirmed.add(call.stores, call.assumed_ttl, attempt.deadline.end)
            raise
        # A repeat's answer also shows which TTL the earlier attempt probably got.
        if answer.status == 202 or self._is_unconfirmed:
            unconfirmed.add(call.stores, answer.whole("x-original-ttl", call.assumed_ttl))
        return answer

    def _first_step(self, url: str, attempt: Attempt, faults: List[Fault], may_check: bool) -> FirstStep:
        if not can_be_in_doubt(self._kind):
            return "send"
        # On a node that is too old, the take would cost a task an attempt.
        if self._call.is_take and may_check and self._nodes.liveness[url].heard_at == -inf:
            return "check"
        # A learned member has none, but it always passes a health check first.
        identity = self._nodes.identities.of.get(url)
        state = BeforeAttempt(
            self._kind,
            self._call.is_in_doubt,
            self._doubt_age(),
            left=attempt.end - self._call.clock.now(),
            is_known=identity is None or identity.is_known,
            may_check=may_check,
            was_busy="busy" in faults or "blocked" in faults,
            was_denied=self._was_denied,
            add_age=self._add_age() if self._add_age else 0,
        )
        return first_step(state)

    def _doubt_age(self) -> float:
        return inf if self._doubt_deadline is None else now() - self._doubt_deadline.start

    async def _recover(self, url: str, attempt: Attempt, error: ClientError) -> bool:
        """Plans the next attempts. Returns `False` if `error` ends the call."""
        nodes = self._nodes
        call = self._call
        queue = self._queue
        took = now() - (attempt.sent_at or attempt.began)
        # A health check never puts a call in doubt.
        if attempt.sent_at and can_be_in_doubt(self._kind) and may_have_happened(error):
            self._note_doubt(url, attempt, error)
        # `Ended` counts too, because `take` and `keep` set their own limits and then try again.
        if may_have_happened(error) or isinstance(error, Ended):
            await self._wait_out(url, attempt)
        fault = _fault_of(error)
        faults = self._faults.setdefault(url, [])
        if fault in ("unsent", "broken", "silent", "timeout", "denied") or error.code == "unavailable":
            nodes.members.doubt()
        if self._takes_any and nodes.members.learned:
            await self._add_member(url, error, may_be_stale=fault == "broken" and not faults)
        if fault == "denied":
            self._was_denied = True
            await nodes.denied_by(url, call.limits)
        if fault == "late":
            self._least_share = 2 * took
            await attempt.pause(min(nodes.deadlines.missed(took), attempt.timeout()))
        moment = call.clock.now()
        may_wait = not (call.is_optional and nodes.liveness[url].is_cut_off)
        state = AfterFault(
            self._kind,
            self._call.is_in_doubt,
            self._doubt_age(),
            left=attempt.timeout(self.end) if fault == "late" else self.end - moment,
            fault=fault,
            times=faults.count(fault),
            was_heard=nodes.liveness[url].heard_at > -inf,
            has_others=bool(queue) or any(other != url for other in self.errors),
            took=took,
            retry_after=error.retry_after if isinstance(error, Busy) and may_wait else inf,
            was_denied=self._was_denied,
        )
        step, pause = next_step(state)
        faults.append(fault)
        # A node's `Busy` response explains more than a later timeout.
        if not (isinstance(self.errors.get(url), Busy) and isinstance(error.__cause__, TimeUp)):
            self.errors[url] = error
        if step == "again":
            queue.insert(0, (0, url))
            return True
        if step == "fail" and (fault != "all-silent" or call.is_in_doubt):
            return False
        call.limits.check()
        if step == "fail":
            # The other nodes have failed their health checks all this time.
            for _, other in queue:
                self.errors.setdefault(other, unreachable(other, error.__cause__ or error, False))
            queue.clear()
        elif step == "later" and self._comes_back:
            insort(queue, (moment + pause, url))
        # While this node failed, the client may have found one that responds.
        order = nodes.urls
        self._has_moved = True
        if order is not self._order:
            self._order = order
            ranks = {other: rank for rank, other in enumerate(order)}
            queue.sort(key=lambda place: (place[0], ranks.get(place[1], -1)))
        return True

    async def _add_member(self, url: str, error: ClientError, may_be_stale: bool) -> None:
        """
        Adds the learned member that the client has moved to. If there is none and all nodes have failed, it looks for
        one. A stale connection says nothing about its node.
        """
        nodes = self._nodes
        call = self._call
        queue = self._queue
        tried = {url, *self.errors}
        first = nodes.urls[0]
        untried = {other for _, other in queue} - tried
        if first not in tried and first not in untried:
            queue.insert(0, (0, first))
            return
        is_down = is_outage(error) or (nodes.liveness[url].is_cut_off and is_passing(error))
        if is_down and not (may_be_stale or untried) and call.clock.now() < self.end:
            spare = await nodes.find_spare(tried, call.limits)
            if spare is not None:
                queue.insert(0, (0, spare))

    def _note_doubt(self, url: str, attempt: Attempt, error: ClientError) -> None:
        call = self._call
        self._add_age = attempt.add_age
        if not call.is_in_doubt:
            self._doubt_error = error
            self._doubt_deadline = attempt.deadline
            call.path = call.repeat_path or call.path
            # A node that failed earlier may be back, and may now be the only one that can give the result.
            kept = {url, *(other for _, other in self._queue)}
            self._queue.extend((call.clock.now(), other) for other in self.errors if other not in kept)
            self._order = ()
            if self._kind == "queue" or call.is_claim:
                start = max(now(), attempt.deadline.end if attempt.deadline else 0) - call.clock.stalled
                settling = call.limits.timeout or (_MIN_SETTLING if call.is_claim else self._nodes.timeout)
                self.end = max(self.end, start + settling)
        call.is_in_doubt = True

    async def _wait_out(self, url: str, attempt: Attempt) -> None:
        """Waits until an unanswered request can no longer take effect, unless the caller cancels first."""
        deadline = attempt.deadline
        limits = self._call.limits
        if deadline is None or self._call.is_guarded:
            return
        # Other calls shouldn't meet the same fault while this one waits.
        if now() + POLL < deadline.end and not limits.stop.is_set():
            self._nodes.avoid(url)
        while (left := deadline.end - now()) > 0:
            # A take that has given up must end on time. Its release goes to the same node, and stops it there.
            if limits.stop.is_set() or (self._call.is_take and limits.has_given_up()):
                return
            await attempt.pause(min(left, TICK))
        self._nodes.deadlines.waited_out(deadline)

    def _summary(self) -> ClientError:
        """Returns the error for a call that has run out of nodes or time."""
        if denial := final_denial(self.errors, self._nodes.served_by):
            return denial
        errors = list(self.errors.values())
        # An unsuitable node is to blame only if all are. Otherwise the call may work when another node is back.
        if errors and all(map(is_unsuitable, errors)):
            return errors[0]
        # Prefer a node's response to a connection error.
        said = [e for e in errors if not (isinstance(e, NotReachable) or is_unsuitable(e) or is_denial(e))]
        if not said:
            # A node has answered the majority check, so it is reachable. A call in doubt reports its first error.
            if self._call.limits.has_given_up() and not self._call.is_in_doubt:
                return no_majority()
            joined = NotReachable("; ".join(map(str, errors)))
            joined._is_silence = any(isinstance(error, NotReachable) and error._is_silence for error in errors)
            return joined
        if isinstance(said[0], Busy) and said[0].retry_after < inf:
            timeout = self._nodes.timeout_of(self._call.limits)
            said[0].args = (f"{said[0]}; cannot retry within the {timeout:g} s timeout",)
        return said[0]
