"""Leases: the rules that locks and tasks share, and the lease on a lock's key."""

from __future__ import annotations

import asyncio
import threading
from abc import abstractmethod
from contextlib import contextmanager
from itertools import count
from math import inf
from typing import Iterator, Optional

from ._calls import Calls
from ._clock import now
from ._errors import ClientError, Ended, may_pass_soon
from ._io import POLL, TICK, Limits, in_background, run_blocking
from ._renewal import ATTEMPTS, RENEWALS, Handle, Renewal
from ._results import Decided
from ._retry_policy import AGAIN

# If there are other nodes to try, a request may use only this share of the time that the lease has left. A node that
# has just been cut off from its cluster still answers health checks, and takes seconds to reject a write.
_REQUEST_SHARE = 1 / 3

# How many times to try releasing a lease at once. Only an outage gets further attempts.
_RELEASES = 3

# A holder notices a broken lock within this many seconds. With the default TTL, the renewals are frequent enough.
_CHECK = 5

# While we free a lock that we may have taken: the timeout of a request and the pause between tries, in seconds.
_FREEING = 2
_FREEING_PAUSE = 1

# A version that no value has.
_NO_VERSION = '"0-0"'


class _Lost(threading.Event):
    """An event that is set when a lease is lost. It also checks the clock, in case the renewal thread is late."""

    def __init__(self, lease: Lease):
        super().__init__()
        self._lease = lease

    def is_set(self) -> bool:
        return self._lease.is_inherited or (not self._lease.held and self._lease.why_lost != "")

    def wait(self, timeout: Optional[float] = None) -> bool:
        """Returns `False` on timeout, or if the lease was released."""
        end = inf if timeout is None else now() + timeout
        while self._lease.held and now() < end:
            # Wait in short steps, because the clock behind `Event.wait` may stop while the machine is suspended.
            super().wait(max(0, min(end - now(), self._lease.expires_in, TICK)))
        return self.is_set()


class Lease(Renewal):
    """Something that this client holds until a deadline, which each renewal moves."""

    def __init__(self, calls: Calls):
        super().__init__(calls.renewals)
        self.ttl = 0
        self.lost: threading.Event = _Lost(self)
        self.why_lost = ""
        self._calls = calls
        self._period = 0.0
        self._end = 0.0

    def _extend(self, ttl: int, began: float) -> None:
        """`began` must not be after the node started the lease, so that it can't end earlier on the nodes."""
        self.ttl = ttl
        self._period = ttl / RENEWALS
        self._end = began + ttl

    @property
    def held(self) -> bool:
        if self.is_inherited:
            return False
        if now() >= self._end:
            self._lose("it was not renewed in time")
        return not self.over.is_set()

    @property
    def expires_in(self) -> float:
        return max(0.0, self._end - now()) if self.held else 0.0

    async def wait_lost(self) -> bool:
        # Polls, because a lease also ends when the clock passes its deadline.
        while self.held:  # noqa: ASYNC110
            await asyncio.sleep(min(self.expires_in, POLL))
        return self.lost.is_set()

    def _lose(self, why: str) -> None:
        if not self.over.is_set():
            # In this order, nobody can mistake the loss for a release.
            self.why_lost = why
            self.over.set()
            self.lost.set()

    def renew(self) -> float:
        began = now()
        is_renewed = self.held and self._is_renewed(began)
        return began + (self._period if is_renewed else self._period / ATTEMPTS)

    @abstractmethod
    def _is_renewed(self, began: float) -> bool:
        """Makes one attempt to extend the lease."""

    @contextmanager
    def _request(self, limits: Limits) -> Iterator[Limits]:
        """Gives a request a timeout that leaves time for other nodes. If it fails, the next starts on another node."""
        nodes = self._calls.nodes
        url = nodes.urls[0]
        share = max((self._end - now()) * _REQUEST_SHARE, self._period / ATTEMPTS)
        try:
            yield limits.before(now() + (share if nodes.can_fail_over else self._period))
        except ClientError:
            if not limits.stop.is_set():
                nodes.avoid(url)
            raise


class ClaimLease(Lease):
    """Rewrites a key while it still has our value, and deletes it at the end. `opening` must be unique to it."""

    def __init__(self, calls: Calls, key: str, opening: bytes):
        super().__init__(calls)
        self.key = key
        # How our value starts. The whole `text` ends in the time of the attempt that took the lock.
        self.opening = opening
        self.text = b""
        # Whether the key may have our value, although no attempt has returned the lock.
        self.may_hold = False
        # Whether a write may have taken the lock, and no read has ruled that out. A plain 412 only sets `may_hold`.
        self.is_in_doubt = False
        # When the caller's wait ends. It is `None` if the caller tries only once.
        self.wait_end: Optional[float] = None
        self._renew_at = 0.0
        self._version = ""

    def hold(self, handle: Handle, written: Decided, began: float) -> None:
        """Starts renewing. `began` is from before the write was sent."""
        self._version = written.version
        self._extend(written.ttl, began)
        self._renew_at = began + self._period
        self.start(handle, self._next_after(began))

    def renew(self) -> float:
        began = now()
        if began >= self._renew_at:
            self._renew_at = super().renew()
        elif not self._may_be_there(Limits(self.over).before(min(self._renew_at, began + _CHECK))):
            self._lose("it was overwritten or deleted")
        return self._next_after(began)

    def _next_after(self, began: float) -> float:
        """A check needs time to finish before the next renewal is due."""
        return began + _CHECK if began + _CHECK + 1 < self._renew_at else self._renew_at

    def finish(self) -> None:
        limits = Limits(until=self._end)
        end = now() + self._calls.nodes.timeout
        for attempts in count(1):
            try:
                if now() >= self._end or self._is_deleted(limits):
                    return
                is_outage = False
            except ClientError as error:
                is_outage = may_pass_soon(error) or isinstance(error, Ended)
            # A cancelled renewal may still have written a new version.
            if not self._may_be_there(limits):
                return
            # A program that closes its client shouldn't wait for a node that may never return.
            if attempts >= _RELEASES and (not is_outage or now() + AGAIN >= end or self._calls.open.stop.wait(AGAIN)):
                return

    def note_doubt(self) -> None:
        self.may_hold = self.is_in_doubt = True

    def free(self, ttl: int) -> None:
        """
        Frees a lock that a failed attempt may have taken. Returns after the first try. Further tries outlast an outage
        until the TTL has passed or the client is closed, but don't keep the program alive.
        """
        self.may_hold = False
        end = now() + ttl

        def keep_trying() -> None:
            while now() < end and not self._calls.open.stop.wait(_FREEING_PAUSE):
                if self._try_to_free():
                    return

        if not self._try_to_free():
            in_background(keep_trying)

    def _try_to_free(self) -> bool:
        """Returns `False` if it is worth trying again."""
        calls = self._calls.using(quorum=True)
        try:
            # A read wouldn't show a write that only some voters have accepted. Any vote settles that write.
            run_blocking(calls.delete(self.key, _NO_VERSION, Limits(until=now() + _FREEING)))
            there = run_blocking(calls.read_stored(self.key, Limits(until=now() + _FREEING)))
            if there is not None and calls.is_own_claim(there, self.opening):
                run_blocking(calls.delete(self.key, there.version, Limits(until=now() + _FREEING)))
        except ClientError as error:
            return not (may_pass_soon(error) or isinstance(error, Ended))
        return True

    def _is_renewed(self, began: float) -> bool:
        try:
            with self._request(Limits(self.over)) as limits:
                condition = {"If-Match": self._version}
                written = run_blocking(
                    self._calls.write(self.key, self.text, self.ttl, condition, limits, role="renewal")
                )
        except ClientError:
            written = None
        if written is not None:
            self._version = written.version
            self._end = began + written.ttl
            return True
        # An earlier attempt may have changed the version even though its response was lost.
        if not self._may_be_there(Limits(self.over)):
            self._lose("it was overwritten or deleted")
        return False

    def _is_deleted(self, limits: Limits) -> bool:
        with self._request(limits) as shorter:
            return run_blocking(self._calls.delete(self.key, self._version, shorter))

    def _may_be_there(self, limits: Limits) -> bool:
        """Checks with a quorum read that we still hold the lease, and updates the version. True if the read fails."""
        try:
            with self._request(limits) as shorter:
                there = run_blocking(self._calls.using(quorum=True).read_stored(self.key, shorter))
        except ClientError:
            return True
        if there is None or not self._calls.is_own_claim(there, self.opening):
            return False
        self._version = there.version
        return True
