"""Acquires and holds locks."""

from __future__ import annotations

import asyncio
import json
import random
import secrets
import threading
import time
from dataclasses import replace
from functools import partial
from math import inf
from typing import Awaitable, Optional, TypeVar, Union

from ._arguments import Duration, body_of, end_after, is_zero, lifetime, milliseconds, path_of
from ._calls import Calls, Role
from ._clock import now
from ._doubt import unknown_if
from ._errors import ClaimLost, ClientError, Ended, OutcomeUnknown, Refused, timed_out
from ._io import TICK, Asyncio, Limits, in_thread, run_blocking
from ._lease import ClaimLease
from ._lines import Claimants
from ._listing import with_query
from ._overrun import while_majority
from ._renewal import Handle
from ._request import Call
from ._results import Decided, Entry
from ._wait import key_probe, value_poll
from ._waiting import LEAST_WAIT, WAIT, Next, Wait, until_timeout

_T = TypeVar("_T")

# In seconds. The node may shorten it, because the caller didn't ask for it.
_DEFAULT_TTL = 15

# A cancelled call waits this many seconds for the response to its request, so that it can release the lock.
_GRACE = 2

# The longest poll for a turn if there are other nodes, in seconds. A node that is cut off gives no turns.
_FAILOVER_WAIT = 5

# A waiter does without the line for a while after this many failed polls, or after one of these statuses.
_MAX_FAILURES = 3
_NO_LINE = (400, 403, 404, 405)

# If a lock expires before its response arrives, we keep retrying for one TTL, or this many seconds if that is longer.
_MIN_REWRITING = 5

# Without a line, all waiters learn at the same moment that a lock is free. To avoid a stampede, each waits a random
# time of up to `_SPREAD` seconds and tries only if no new holder has appeared. The range doubles with each attempt, up
# to `_MAX_SPREAD`.
_SPREAD = 0.004
_MAX_SPREAD = 0.08

# If a holder dies, waiters spread their attempts randomly over this many seconds after its lock expires.
_GONE = 0.7


class Claim(Handle):
    """
    Exclusive ownership of a key, which lasts until it is released or lost. A background thread renews the lock.
    Leaving a `with` block releases it. A forked child doesn't hold its parent's locks, and can't release them.
    """

    def __init__(self, lease: ClaimLease, written: Decided):
        super().__init__(lease)
        self.key = lease.key
        self.fence = written.fence
        """
        Fencing number, higher than any previous holder's. The resource you protect should reject numbers below the
        highest it has seen.
        """
        self.ttl = written.ttl
        """The TTL that the node applied, in seconds."""
        self.lost: threading.Event = lease.lost
        """Set if the lock is lost. From then on, another client may hold it."""
        self._lease = lease

    @property
    def held(self) -> bool:
        """Whether this client still holds the lock. Checks the local clock and sends no request."""
        return self._lease.held

    @property
    def expires_in(self) -> float:
        """Seconds until the lock expires unless it is renewed."""
        return self._lease.expires_in

    def check(self) -> None:
        """
        Raises `ClaimLost` if the lock was lost.

            with repram.claim("report") as held:
                for page in range(3):
                    held.check()
                    repram.put(f"pages/{page}", "done")
        """
        lease = self._lease
        if lease.is_inherited:
            raise ClaimLost(f"the lock on {self.key!r} belongs to process {lease.pid}; a forked child doesn't hold it")
        if self.lost.is_set():
            raise ClaimLost(f"lost the lock on {self.key!r}: {lease.why_lost}")

    def release(self) -> None:
        """
        Releases the lock. If no node responds, the lock becomes free when its TTL runs out.

            held = repram.claim("report")
            try:
                print("working on", held.key)  # working on report
            finally:
                held.release()
        """
        self._lease.over.set()
        self._lease.join()

    def __exit__(self, kind: object, *_: object) -> None:
        """Releases the lock. Raises `ClaimLost` if it was lost, unless the block raised another exception."""
        try:
            is_lost = self.lost.is_set() and not self._lease.is_inherited
            self.release()
        except BaseException:
            self._lease.abandon()
            raise
        if is_lost and kind is None:
            self.check()


class AsyncClaim:
    """A `Claim` for asyncio. A thread renews it, so it survives a blocked event loop."""

    def __init__(self, claim: Claim):
        self._claim = claim
        self.key = claim.key
        self.fence = claim.fence
        """Fencing number, higher than any previous holder's."""
        self.ttl = claim.ttl
        """The TTL that the node applied, in seconds."""

    @property
    def held(self) -> bool:
        """Whether this client still holds the lock. Checks the local clock and sends no request."""
        return self._claim.held

    @property
    def expires_in(self) -> float:
        """Seconds until the lock expires unless it is renewed."""
        return self._claim.expires_in

    def check(self) -> None:
        """
        Raises `ClaimLost` if the lock was lost.

            async with repram.claim("report") as held:
                for page in range(3):
                    held.check()
                    await repram.put(f"pages/{page}", "done")
        """
        self._claim.check()

    async def wait_lost(self) -> bool:
        """
        Waits until the lock ends. Returns `True` if it was lost, and `False` if it was released.

            async with repram.claim("report") as held:
                lost = asyncio.create_task(held.wait_lost())
            print(await lost)  # False
        """
        return await self._claim._lease.wait_lost()


def lease_for(calls: Calls, key: str, value: object) -> ClaimLease:
    """The random holder id lets us recognize our own write if the response is lost."""
    fields = {"holder": secrets.token_hex(16), "value": value, "name": calls.name}
    text = body_of({name: field for name, field in fields.items() if field is not None})
    # Renewals accept any TTL, because a rejected renewal would lose the lock.
    return ClaimLease(calls.using(exact_ttl=False), key, text[:-1])


async def acquire(
    calls: Calls, lease: ClaimLease, ttl: Optional[Duration], wait: Optional[Duration]
) -> Optional[Claim]:
    """After any exception, the caller must abandon the lease."""
    error = partial(timed_out, "lock", lease.key, why="another client holds it")
    return await until_timeout(calls.open, wait, partial(_acquire, calls, lease, ttl), error)


async def _acquire(
    calls: Calls, lease: ClaimLease, ttl: Optional[Duration], wait: Optional[Duration]
) -> Optional[Claim]:
    end = end_after("wait", wait)
    seconds = lifetime(ttl) or _DEFAULT_TTL
    path_of(lease.key)
    lease.wait_end = None if is_zero(wait) else end
    waiter = _Waiter(calls.using(exact_ttl=False) if ttl is None else calls, lease, seconds, end)
    try:
        with unknown_if(lambda: lease.is_in_doubt, f"{lease.key!r} may or may not have been written"):
            return await (waiter.try_first(in_line=False) if is_zero(wait) else waiter.take_in_order())
    finally:
        if lease.may_hold:
            in_thread(lambda: lease.free(seconds), daemon=False, or_here=True)


class _Waiter:
    """One call that waits for a lock. It waits in the nodes' line, or watches the key if the line isn't available."""

    def __init__(self, calls: Calls, lease: ClaimLease, ttl: int, end: float):
        # Whether the last attempt failed. It may have taken the lock, and the line would then wait for its expiry.
        self._is_in_doubt = False
        self._calls = calls
        self._lease = lease
        self._ttl = ttl
        self._waiting = Wait(calls, end, lambda: key_probe(calls, lease.key))
        self._claimants = calls.shared(Claimants, lease.key)
        self._holder: Optional[Entry] = None
        # When to try next while watching.
        self._try_at = 0.0
        self._arrived = now()
        self._request_id = secrets.token_hex(16)
        self._failures = 0
        self._watches_until = self._arrived
        self._spread = self._backoff = _SPREAD

    async def take_in_order(self) -> Optional[Claim]:
        """
        Only the first of a client's callers stands in the nodes' line, because concurrent requests could overtake each
        other. The others join it later, with the time of their call.
        """
        turns = self._claimants.turns
        turn = self._calls.open.io.turn()
        try:
            turns.append(turn)
            claim = None if turns[0] is turn else await self._follow(turn)
            # At the deadline, only a node knows that the lock is still taken.
            if claim is None and (not self._waiting.is_accepted or now() >= self._waiting.end):
                claim = await self.try_first(in_line=True)
                # After an error, `None` doesn't mean that the lock is taken, so `wait` asks once more.
                if now() >= self._waiting.end and not self._is_in_doubt:
                    return claim
            return claim or await self.wait()
        finally:
            # Remove the turn inline, because a signal handler can raise at the start of a Python function.
            turns.remove(turn)
            if not turns:
                self._claimants.is_answered = None
            self._claimants.wake_first()

    async def _follow(self, turn: object) -> Optional[Claim]:
        """Waits for the earlier callers. If their requests fail, this caller tries once, so it can fail promptly."""
        claimants = self._claimants
        waiting = self._waiting
        has_tried = False
        while True:
            waiting.limits.check()
            if claimants.is_answered:
                waiting.is_accepted = True
            if claimants.turns[0] is turn or now() >= waiting.end:
                return None
            if claimants.is_answered is False and not (waiting.is_accepted or has_tried):
                has_tried = True
                if claim := await self.try_first(in_line=True):
                    return claim
            left = waiting.end - now()
            await waiting.limits.io.wait_for(turn, left if waiting.is_accepted else min(left, TICK))

    async def try_first(self, in_line: bool) -> Optional[Claim]:
        """Also returns `None` after an error that the caller can wait out."""
        try:
            return await self._noting_answer(self._try(in_line))
        except ClientError as error:
            if not self._waiting.can_survive(error):
                raise
            return None

    async def wait(self) -> Optional[Claim]:
        return await self._waiting.run(lambda seconds: self._noting_answer(self._poll(seconds)))

    async def _noting_answer(self, request: Awaitable[_T]) -> _T:
        try:
            result = await request
        except ClientError:
            self._claimants.is_answered = False
            raise
        self._claimants.is_answered = True
        return result

    async def _try(self, in_line: bool) -> Optional[Claim]:
        # An attempt can last as long as a block, so it must not hold up other waits.
        try:
            found = await self._waiting.briefly(lambda: _take(self._calls, self._lease, self._ttl, in_line), "attempts")
        except ClientError:
            self._is_in_doubt = True
            raise
        self._is_in_doubt = False
        if isinstance(found, Claim):
            return found
        self._learn(found)
        return None

    def _learn(self, holder: Optional[Entry]) -> None:
        if (holder and holder.version) != (self._holder and self._holder.version):
            self._backoff = 0
        patience = holder.expires_in + random.random() * _GONE if holder else random.random() * self._spread
        self._holder = holder
        self._try_at = now() + patience
        self._waiting.is_accepted = True

    async def _poll(self, seconds: float) -> Union[Claim, Next, None]:
        if seconds == 0 or self._is_in_doubt:
            return await self._try(in_line=True)
        return await (self._watch(seconds) if now() < self._watches_until else self._stand_in_line(seconds))

    async def _stand_in_line(self, seconds: float) -> Union[Claim, Next, None]:
        """A poll that we stop closes its connection, and so leaves the line."""
        began = now()
        call = Call("POST", "", self._calls.open, body=b"", path_for=self._turn_path)
        if self._calls.nodes.can_fail_over:
            seconds = min(seconds, self._ttl, _FAILOVER_WAIT)
        try:
            has_turn = json.loads((await self._waiting.ask(call, seconds)).body)["turn"]
        except ClientError as error:
            self._calls.open.check()
            self._failures += 1
            if self._failures < _MAX_FAILURES and not (isinstance(error, Refused) and error.status in _NO_LINE):
                raise
            self._watches_until = now() + WAIT
            return Next.NOW
        self._failures = 0
        # A full node may lack the lock, and then gives one useless turn after another.
        self._backoff = min(2 * max(self._backoff, _SPREAD), TICK)
        claim = await self._try(in_line=not has_turn)
        if claim is not None or not call.waits or now() >= self._waiting.end:
            return claim
        await self._waiting.pause_until(began + self._backoff)
        return Next.NOW

    def _turn_path(self, seconds: float) -> str:
        # A wait of 0 would leave the line.
        wait = milliseconds(seconds + LEAST_WAIT)
        waited = milliseconds(now() - self._arrived)
        return with_query("/v1/turn", key=self._lease.key, wait=wait, waited=waited, request_id=self._request_id)

    async def _watch(self, seconds: float) -> Union[Claim, Next, None]:
        """Waits for news of the key, or tries to acquire the lock if it appears to be free."""
        key = self._lease.key
        holder = self._holder
        waiting = self._waiting
        if now() < self._try_at:
            call = value_poll(self._calls.using(quorum=False), key, holder.version if holder else None)
            answer = await waiting.hold(call, seconds, min(self._try_at, waiting.end))
            if answer is None and now() < self._try_at:
                answer = await waiting.ask(call, 0)
            if answer is not None and (answer.status == 200 or (answer.status == 404 and holder is not None)):
                self._learn(answer.entry(key) if answer.status == 200 else None)
                return Next.NOW
            if holder is not None and now() < self._try_at:
                return None
        self._spread = min(2 * self._spread, _MAX_SPREAD)
        return await self._try(in_line=False) or Next.NOW


async def _take(calls: Calls, lease: ClaimLease, ttl: int, in_line: bool) -> Union[Claim, Entry, None]:
    """
    Acquires the lock. If that fails, returns the current holder's entry, or `None` if there is no holder.
    With `in_line`, it also fails if others are waiting.
    """
    calls.open.check()
    if isinstance(calls.open.io, Asyncio):
        return await _take_in_thread(calls, lease, ttl, in_line)
    try:
        return await _write_claim(calls, lease, ttl, in_line)
    except Ended:
        # The call was cancelled, but its write may have been applied.
        lease.free(ttl)
        raise
    except (OutcomeUnknown, KeyboardInterrupt):
        lease.note_doubt()
        raise


async def _take_in_thread(calls: Calls, lease: ClaimLease, ttl: int, in_line: bool) -> Union[Claim, Entry, None]:
    """If the task is cancelled, the thread still learns the outcome, even if the event loop has ended by then."""
    blocking = calls.under(Limits(timeout=calls.open.timeout))
    taking = in_thread(lambda: run_blocking(_take(blocking, lease, ttl, in_line)))

    def give_up() -> None:
        if taking.exception() is None and isinstance(claim := taking.result(), Claim):
            claim.release()
        elif lease.may_hold:
            lease.free(ttl)

    try:
        await calls.open.io.result_of(asyncio.wrap_future(taking), calls.open)
        calls.open.check()
        return taking.result()
    except BaseException:
        blocking.open.stop.set()
        # The program doesn't exit before this thread has ended.
        if not (taking.done() and taking.exception()):
            in_thread(give_up, daemon=False, or_here=True)
        raise


async def _write_claim(calls: Calls, lease: ClaimLease, ttl: int, in_line: bool) -> Union[Claim, Entry, None]:
    condition = {"If-None-Match": "*"}
    end = inf
    role: Role = "claim" if lease.wait_end is None else "waiter"
    patient = while_majority(calls, calls.open, lambda: key_probe(calls, lease.key), lease.wait_end or inf)
    # After an error, we may hold the lock. Only the same text then gets past the other waiters.
    lease.text = lease.text or b'%s,"since":%d}' % (lease.opening, time.time() * 1000)
    while True:
        began = now()
        limits = replace(patient, grace=_GRACE)
        written = await calls.write(lease.key, lease.text, ttl, condition, limits, in_line, role, lease.note_doubt)
        lease.may_hold = True
        lease.is_in_doubt |= written is not None
        # The program may be exiting, and then Python 3.12 can't start the renewal thread.
        calls.open.check()
        if written is not None and now() < began + written.ttl:
            claim = Claim(lease, written)
            lease.may_hold = False
            lease.hold(claim, written, began)
            if calls.open.stop.is_set():
                claim.release()
                calls.open.check()
            return claim
        end = min(end, now() + max(ttl, _MIN_REWRITING))
        # The value may be ours. Without a request id, we may have seen the rejection of our own repeat, or a proxy's.
        there = await calls.using(quorum=True).read_stored(lease.key, patient)
        if there is not None and calls.is_own_claim(there, lease.opening):
            condition = {"If-Match": there.version}
        elif there is None and (written is not None or "If-Match" in condition) and now() < end:
            # Our own value has expired.
            condition = {"If-None-Match": "*"}
        else:
            lease.text = b""
            lease.may_hold = lease.is_in_doubt = False
            return there
