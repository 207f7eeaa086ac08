"""Acquires and holds claims."""

from __future__ import annotations

import asyncio
import random
import secrets
import threading
from contextlib import suppress
from dataclasses import replace
from typing import Optional, Tuple, Union

from ._arguments import Duration, body_of, end_after, lifetime, path_of
from ._calls import AGAIN, Calls
from ._clock import now
from ._errors import ClaimLost, ClientError, Ended, OutcomeUnknown, blocks_for, can_wait_out, is_passing
from ._io import Asyncio, Limits, in_thread, run_blocking
from ._lease import ClaimLease
from ._renewal import Handle
from ._request import Call
from ._results import Decided, Entry
from ._wait import PAUSE, WAIT

# A cancelled call waits this many seconds for the response to its claim, and as long again to release the claim.
# Otherwise the key would stay taken for a whole TTL.
_GRACE = 2

# All waiters learn at the same moment that a claim is free. To avoid a stampede, each waits a random time of up to
# `_SPREAD` seconds and tries only if no new holder has appeared. The range doubles with each attempt, up to
# `_MAX_SPREAD`.
_SPREAD = 0.004
_MAX_SPREAD = 0.08

# If a holder dies, waiters spread their attempts randomly over this many seconds after its claim expires.
_GONE = 0.7


class Claim(Handle):
    """
    Exclusive ownership of a key, which lasts until it is released or lost. A background thread renews the claim.
    Leaving a `with` block releases it. A forked child doesn't hold its parent's claims, and can't release them.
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
        """Set if the claim is lost. From then on, another client may hold it."""
        self._lease = lease

    @property
    def held(self) -> bool:
        """Whether this client still holds the claim. Checks the local clock and sends no request."""
        return self._lease.held

    @property
    def expires_in(self) -> float:
        """Seconds until the claim expires unless it is renewed."""
        return self._lease.expires_in

    def check(self) -> None:
        """Raises `ClaimLost` if the claim was lost."""
        lease = self._lease
        if lease.is_inherited:
            raise ClaimLost(f"the claim on {self.key!r} belongs to process {lease.pid}; a forked child doesn't hold it")
        if self.lost.is_set():
            raise ClaimLost(f"lost the claim on {self.key!r}: {lease.why_lost}")

    def release(self) -> None:
        """Releases the claim. If no node responds, the claim becomes free when its TTL runs out."""
        self._lease.over.set()
        self._lease.join()

    def __exit__(self, kind: object, *_: object) -> None:
        """Releases the claim. Raises `ClaimLost` if it was lost, unless the block raised another exception."""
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
        """Whether this client still holds the claim. Checks the local clock and sends no request."""
        return self._claim.held

    @property
    def expires_in(self) -> float:
        """Seconds until the claim expires unless it is renewed."""
        return self._claim.expires_in

    def check(self) -> None:
        """Raises `ClaimLost` if the claim was lost."""
        self._claim.check()

    async def wait_lost(self) -> bool:
        """Waits until the claim ends. Returns `True` if it was lost, and `False` if it was released."""
        return await self._claim._lease.wait_lost()


def lease_for(calls: Calls, key: str, value: object) -> ClaimLease:
    """The random holder id lets us recognize our own write if the response is lost."""
    # Renewals accept any TTL, because a rejected renewal would lose the claim.
    return ClaimLease(
        calls.exactly(False),
        key,
        body_of({"holder": secrets.token_hex(16), **({} if value is None else {"value": value})}),
    )


async def acquire(calls: Calls, lease: ClaimLease, ttl: Duration, wait: Optional[Duration]) -> Optional[Claim]:
    """After any exception, the caller must abandon the lease."""
    end, seconds = end_after("wait", wait), lifetime(ttl) or 0
    # Try right away, so the call fails fast if no node is reachable. Later failures are retried.
    try:
        turn = await _take(calls, lease, seconds)
    except ClientError as error:
        if not can_wait_out(error, end - now()):
            raise
        turn = None
    if isinstance(turn, Claim):
        return turn
    # Of this client's callers that want the claim, only the first asks the nodes.
    line = calls.line("claim", lease.key)
    try:
        await line.enter(calls.open.before(end))
    except Ended:
        calls.open.check()
        return None
    try:
        return await _await_turn(calls, lease, seconds, turn, end)
    finally:
        line.leave()


async def _await_turn(
    calls: Calls, lease: ClaimLease, ttl: int, holder: Optional[Entry], end: float
) -> Optional[Claim]:
    """
    Tries to acquire the claim whenever it appears to be free. Retries after errors, but raises an error that occurs
    once the deadline has passed.
    """
    turn: Union[Claim, Entry, None] = holder
    spread = _SPREAD
    while not isinstance(turn, Claim):
        if now() >= end:
            return None
        try:
            patience = random.random() * (spread if turn is None else _GONE) + (turn.expires_in if turn else 0)
            is_news, holder = await _listen(calls, lease.key, turn, min(end, now() + patience))
            if is_news:
                turn = holder
            elif now() < end:
                spread = min(2 * spread, _MAX_SPREAD)
                turn = await _take(calls, lease, ttl)
        except ClientError as error:
            if not is_passing(error) or now() >= end or blocks_for(error, end - now()):
                raise
            await calls.open.pause(min(2 * random.random() * PAUSE, end - now()))
    return turn


async def _take(calls: Calls, lease: ClaimLease, ttl: int) -> Union[Claim, Entry, None]:
    """Acquires the claim. If that fails, returns the current holder's entry, or `None` if there is no holder."""
    calls.open.check()
    if isinstance(calls.open.io, Asyncio):
        return await _take_in_thread(calls, lease, ttl)
    try:
        return await _write_claim(calls, lease, ttl)
    except Ended:
        # The call was cancelled, but its write may have been applied.
        limits = Limits(until=now() + _GRACE)
        with suppress(ClientError):
            there = await calls.read_stored(lease.key, True, limits)
            if there is not None and calls.is_own_claim(there, lease.text):
                await calls.delete(lease.key, there.version, limits)
        raise


async def _take_in_thread(calls: Calls, lease: ClaimLease, ttl: int) -> Union[Claim, Entry, None]:
    """If the task is cancelled, the thread still learns the outcome, even if the event loop has ended by then."""
    blocking = calls.under(Limits())
    taking = in_thread(lambda: run_blocking(_take(blocking, lease, ttl)))
    try:
        await calls.open.io.result_of(asyncio.wrap_future(taking), calls.open)
        calls.open.check()
        return taking.result()
    except BaseException:
        blocking.open.stop.set()
        # The program doesn't exit before this thread has ended.
        in_thread(lambda: turn.release() if isinstance(turn := taking.result(), Claim) else None, daemon=False)
        raise


async def _write_claim(calls: Calls, lease: ClaimLease, ttl: int) -> Union[Claim, Entry, None]:
    end = now() + ttl
    condition = {"If-None-Match": "*"}
    while True:
        fault: Optional[OutcomeUnknown] = None
        began = now()
        try:
            written = await calls.write(lease.key, lease.text, ttl, condition, replace(calls.open, grace=_GRACE))
            # The program may be exiting, and then Python 3.12 can't start the renewal thread.
            calls.open.check()
            if written is not None and now() < began + written.ttl:
                claim = Claim(lease, written)
                lease.hold(claim, written, began)
                if calls.open.stop.is_set():
                    claim.release()
                    calls.open.check()
                return claim
        except OutcomeUnknown as error:
            if now() >= end:
                raise
            fault = error
        # The write may have succeeded after all. Its response may have been lost, or a proxy may have sent the
        # request twice and shown us the rejection of the duplicate.
        there = await calls.read_stored(lease.key, True)
        is_own = there is not None and calls.is_own_claim(there, lease.text)
        if not is_own and (there is not None or fault is None):
            return there
        condition = {"If-Match": there.version} if there is not None else {"If-None-Match": "*"}
        if fault is not None:
            await calls.open.pause(AGAIN)


async def _listen(calls: Calls, key: str, known: Optional[Entry], until: float) -> Tuple[bool, Optional[Entry]]:
    """Waits for the claim to be renewed, taken or released. Returns whether it changed, and the current holder."""
    headers = {} if known is None else {"If-None-Match": known.version}
    limits = calls.open.before(until)
    call = Call("GET", f"{path_of(key)}?wait={WAIT}s{calls.nodes.failover_query}", limits, headers, waits=WAIT)
    try:
        while True:
            began = now()
            answer = await calls.nodes.ask(call)
            if answer.status == 200:
                return True, answer.entry(key)
            if answer.status == 404 and known is not None:
                return True, None
            await limits.pause(began + PAUSE - now())
    except Ended:
        calls.open.check()
        return False, known
