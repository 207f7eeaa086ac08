"""Acquires and holds claims."""

from __future__ import annotations

import asyncio
import os
import random
import secrets
import threading
from contextlib import contextmanager, suppress
from dataclasses import replace
from math import inf
from typing import Iterator, Optional, Tuple, Union

from ._arguments import Duration, body_of, end_after, lifetime, path_of
from ._calls import AGAIN, Calls
from ._clock import now
from ._errors import ClaimLost, ClientError, Ended, OutcomeUnknown, is_passing
from ._io import POLL, TICK, Asyncio, Limits, in_thread, run_blocking
from ._request import Call
from ._results import Decided, Entry
from ._wait import PAUSE, WAIT

# How many times a claim is renewed per TTL, and how many attempts each renewal gets. A claim survives two failed
# renewals.
_RENEWALS = 3
_ATTEMPTS = 4

# If there are other nodes to try, a request may use only this share of the time that the claim has left. A node that
# has just been cut off from its cluster still answers health checks, and takes seconds to reject a write.
_REQUEST_SHARE = 1 / 3

# A cancelled call waits this many seconds for the response to its claim, and as long again to release the claim.
# Otherwise the key would stay taken for a whole TTL.
_GRACE = 2

# How many times to try releasing a claim before leaving it to expire.
_RELEASES = 3

# All waiters learn at the same moment that a claim is free. To avoid a stampede, each waits a random time of up to
# `_SPREAD` seconds and tries only if no new holder has appeared. The range doubles with each attempt, up to
# `_MAX_SPREAD`.
_SPREAD = 0.004
_MAX_SPREAD = 0.08

# If a holder dies, waiters spread their attempts randomly over this many seconds after its claim expires.
_GONE = 0.7


class _Lost(threading.Event):
    """An event that is set when a claim is lost. It also checks the clock, in case the renewal thread is late."""

    def __init__(self, claim: Claim):
        super().__init__()
        self._claim = claim

    def is_set(self) -> bool:
        return self._claim._is_inherited or (not self._claim.held and super().is_set())

    def wait(self, timeout: Optional[float] = None) -> bool:
        """Returns `False` on timeout, or if the claim was released."""
        end = inf if timeout is None else now() + timeout
        while self._claim.held and now() < end:
            # Wait in short steps, because the clock behind `Event.wait` may stop while the machine is suspended.
            super().wait(max(0, min(end - now(), self._claim.expires_in, TICK)))
        return self.is_set()


class Claim:
    """
    Exclusive ownership of a key, which lasts until it is released or lost. A background thread renews the claim.
    Leaving a `with` block releases it. A forked child doesn't hold its parent's claims, and can't release them.
    """

    def __init__(self, client: Calls, key: str, text: bytes, written: Decided, start: float):
        self.key = key
        self.fence = written.fence
        """
        Fencing number, higher than any previous holder's. The resource you protect should reject numbers below the
        highest it has seen.
        """
        self.ttl = written.ttl
        """The TTL that the node applied, in seconds."""
        self.lost: threading.Event = _Lost(self)
        """Set if the claim is lost. From then on, another client may hold it."""
        self._client = client
        self._text = text
        self._pid = os.getpid()
        self._period = written.ttl / _RENEWALS
        self._version = written.version
        # Counted from before the request was sent, so the claim cannot expire earlier on the nodes.
        self._end = start + written.ttl
        self._over = threading.Event()
        self._lock = threading.Lock()
        self._why = ""
        self._thread = threading.Thread(target=self._renew, args=(start,), name=f"claim {key!r}", daemon=True)
        self._thread.start()

    @property
    def _is_inherited(self) -> bool:
        """Check this before taking a lock: after a fork, the thread that held the lock no longer exists."""
        return os.getpid() != self._pid

    @property
    def held(self) -> bool:
        """Whether this client still holds the claim. Checks the local clock and sends no request."""
        if self._is_inherited:
            return False
        if now() >= self._end:
            self._lose("it was not renewed in time")
        return not self._over.is_set()

    @property
    def expires_in(self) -> float:
        """Seconds until the claim expires unless it is renewed."""
        return max(0.0, self._end - now()) if self.held else 0.0

    def check(self) -> None:
        """Raises `ClaimLost` if the claim was lost."""
        if self._is_inherited:
            raise ClaimLost(f"the claim on {self.key!r} belongs to process {self._pid}; a forked child doesn't hold it")
        if self.lost.is_set():
            raise ClaimLost(f"lost the claim on {self.key!r}: {self._why}")

    def _lose(self, why: str) -> None:
        with self._lock:
            if not self._over.is_set():
                self._why = why
                # In this order, nobody can mistake the loss for a release.
                self.lost.set()
                self._over.set()

    def _renew(self, start: float) -> None:
        at = start + self._period
        while not self._over.wait(max(0, min(at - now(), TICK))):
            if self.held and now() >= at:
                began = now()
                at = began + self._period if self._is_renewed(began) else now() + self._period / _ATTEMPTS

    @contextmanager
    def _request(self, limits: Limits) -> Iterator[Limits]:
        """Gives a request a timeout that leaves time for other nodes. If it fails, the next starts on another node."""
        nodes = self._client.nodes
        url = nodes.urls[0]
        share = max((self._end - now()) * _REQUEST_SHARE, self._period / _ATTEMPTS)
        try:
            yield limits.before(now() + (share if nodes.can_fail_over else self._period))
        except ClientError:
            if not limits.stop.is_set():
                nodes.avoid(url)
            raise

    def _is_renewed(self, began: float) -> bool:
        try:
            with self._request(Limits(self._over)) as limits:
                written = run_blocking(
                    self._client.write(self.key, self._text, self.ttl, {"If-Match": self._version}, limits)
                )
        except ClientError:
            written = None
        if written is not None:
            self._version = written.version
            self._end = began + written.ttl
            return True
        # An earlier attempt may have changed the version even though its response was lost.
        if not self._may_be_there(Limits(self._over)):
            self._lose("it was overwritten or deleted")
        return False

    def _is_deleted(self, limits: Limits) -> bool:
        try:
            with self._request(limits) as shorter:
                return run_blocking(self._client.delete(self.key, self._version, shorter))
        except ClientError:
            return False

    def _may_be_there(self, limits: Limits) -> bool:
        """Checks with a quorum read that we still hold the claim, and updates the version. True if the read fails."""
        try:
            with self._request(limits) as shorter:
                there = run_blocking(self._client.read_stored(self.key, True, shorter))
        except ClientError:
            return True
        if there is None or not self._client.is_own_claim(there, self._text):
            return False
        self._version = there.version
        return True

    def release(self) -> None:
        """Releases the claim. If no node responds, the claim becomes free when its TTL runs out."""
        if self._is_inherited:
            return
        with self._lock:
            self._over.set()
        # A cancelled renewal may still have written a new version.
        self._thread.join()
        limits = Limits(until=self._end)
        for _ in range(_RELEASES):
            # Stop trying once the claim has expired.
            if now() >= self._end or self._is_deleted(limits) or not self._may_be_there(limits):
                break
        self._end = 0
        self._client.claims.discard(self)

    def __enter__(self) -> Claim:
        return self

    def __exit__(self, kind: object, *_: object) -> None:
        """Releases the claim. Raises `ClaimLost` if it was lost, unless the block raised another exception."""
        is_lost = self.lost.is_set() and not self._is_inherited
        self.release()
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
        # Polls, because a claim also ends when the clock passes its deadline.
        while self.held:  # noqa: ASYNC110
            await asyncio.sleep(min(self.expires_in, POLL))
        return self._claim.lost.is_set()


async def acquire(calls: Calls, key: str, ttl: Duration, wait: Optional[Duration], value: object) -> Optional[Claim]:
    end, seconds = end_after("wait", wait), lifetime(ttl) or 0
    # The random holder id lets us recognize our own write if the response is lost.
    text = body_of({"holder": secrets.token_hex(16), **({} if value is None else {"value": value})})
    # Try right away, so the call fails fast if no node is reachable. Later failures are retried.
    turn = await _take(calls, key, text, seconds)
    if isinstance(turn, Claim):
        return turn
    # Of this client's callers that want the claim, only the first asks the nodes.
    line = calls.line("claim", key)
    try:
        await line.enter(calls.open.before(end))
    except Ended:
        calls.open.check()
        return None
    try:
        return await _await_turn(calls, key, text, seconds, turn, end)
    finally:
        line.leave()


async def _await_turn(
    calls: Calls, key: str, text: bytes, ttl: int, holder: Optional[Entry], end: float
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
            is_news, holder = await _listen(calls, key, turn, min(end, now() + patience))
            if is_news:
                turn = holder
            elif now() < end:
                spread = min(2 * spread, _MAX_SPREAD)
                turn = await _take(calls, key, text, ttl)
        except ClientError as error:
            if not is_passing(error) or now() >= end:
                raise
            await calls.open.pause(min(2 * random.random() * PAUSE, end - now()))
    return turn


async def _take(calls: Calls, key: str, text: bytes, ttl: int) -> Union[Claim, Entry, None]:
    """Acquires the claim. If that fails, returns the current holder's entry, or `None` if there is no holder."""
    calls.open.check()
    if isinstance(calls.open.io, Asyncio):
        return await _take_in_thread(calls, key, text, ttl)
    try:
        return await _write_claim(calls, key, text, ttl)
    except Ended:
        # The call was cancelled, but its write may have been applied.
        limits = Limits(until=now() + _GRACE)
        with suppress(ClientError):
            there = await calls.read_stored(key, True, limits)
            if there is not None and calls.is_own_claim(there, text):
                await calls.delete(key, there.version, limits)
        raise


async def _take_in_thread(calls: Calls, key: str, text: bytes, ttl: int) -> Union[Claim, Entry, None]:
    """If the task is cancelled, the thread still learns the outcome, even if the event loop has ended by then."""
    blocking = calls.under(Limits())
    taking = in_thread(lambda: run_blocking(_take(blocking, key, text, ttl)))
    try:
        await calls.open.io.result_of(asyncio.wrap_future(taking), calls.open)
        calls.open.check()
        return taking.result()
    except BaseException:
        blocking.open.stop.set()
        # The program doesn't exit before this thread has ended.
        in_thread(lambda: turn.release() if isinstance(turn := taking.result(), Claim) else None, daemon=False)
        raise


async def _write_claim(calls: Calls, key: str, text: bytes, ttl: int) -> Union[Claim, Entry, None]:
    end = now() + ttl
    condition = {"If-None-Match": "*"}
    while True:
        fault: Optional[OutcomeUnknown] = None
        began = now()
        try:
            written = await calls.write(key, text, ttl, condition, replace(calls.open, grace=_GRACE))
            # The program may be exiting, and then Python 3.12 can't start the renewal thread.
            calls.open.check()
            if written is not None and now() < began + written.ttl:
                claim = Claim(calls, key, text, written, began)
                calls.claims.add(claim)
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
        there = await calls.read_stored(key, True)
        is_own = there is not None and calls.is_own_claim(there, text)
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
