"""Keeps a value alive while the program runs."""

from __future__ import annotations

import asyncio
import logging
from concurrent.futures import TimeoutError as FutureTimeout
from contextlib import suppress
from functools import partial
from typing import Callable, Optional, TypeVar

from ._arguments import Duration, body_of, lifetime, path_of
from ._calls import Calls
from ._clock import now
from ._doubt import unconfirmed_if
from ._errors import ClientError, Ended, Unconfirmed, may_pass_soon
from ._io import POLL, TICK, Asyncio, Limits, run_blocking
from ._renewal import ATTEMPTS, RENEWALS, Handle, Renewal
from ._waiting import PAUSE, until_contact

# The default TTL in seconds. It matches the default minimum TTL of a node.
_DEFAULT_TTL = 300

_P = TypeVar("_P", bound="_Presence")


class Keeper(Renewal):
    """Renews a value with plain writes."""

    def __init__(self, calls: Calls, key: str, value: object, ttl: Optional[Duration]):
        super().__init__(calls.renewals)
        path_of(key)
        self.ttl = 0
        self.error: Optional[Exception] = None
        self._calls = calls.using(exact_ttl=False) if ttl is None else calls
        self._key = key
        self._value = value
        self._asked = lifetime(ttl)
        self._is_writing = False
        self._is_ending = False
        # The version of the last successful write.
        self._version = ""
        # Whether a failed write may have taken effect.
        self._may_be_stored = False
        self._period = 0.0
        self._loop = asyncio.get_running_loop() if isinstance(calls.open.io, Asyncio) else None

    async def begin(self, kind: Callable[[Keeper], _P], limits: Limits) -> _P:
        """Writes the value within `limits`, and starts renewing it. After any exception, call `abandon`."""
        with unconfirmed_if(lambda: self._may_be_stored, self._key):
            await self._write_first(limits)
        presence = kind(self)
        self.start(presence, now() + self._period)
        self._calls.open.check()
        return presence

    async def _write_first(self, limits: Limits) -> None:
        """Unless the call has its own timeout, this outlasts an outage that starts with a stall, as a wait does."""
        nodes = self._calls.nodes
        began = now()
        has_stalled = False
        while True:
            body = await self._body()
            try:
                await until_contact(nodes, limits, partial(self._write, body, limits))
            except ClientError as error:
                has_stalled = has_stalled or nodes.is_stall(error)
                if not (has_stalled and may_pass_soon(error)) or now() + PAUSE >= limits.timeout_end:
                    raise
                if now() >= began + nodes.timeout:
                    self._report(error)
                await limits.pause(PAUSE)
            else:
                self.error = None
                return

    def renew(self) -> float:
        began = now()
        try:
            body = self._next_body()
            self._is_writing = True
            # `end` sets and reads the two flags in the opposite order, so it can't miss a write.
            if not self._is_ending:
                run_blocking(self._write(body, Limits(self.over), self._period))
        except Exception as error:
            if not (self._is_ending or self.over.is_set()):
                self._report(Unconfirmed("no node responded in time") if isinstance(error, Ended) else error)
            return began + self._period / ATTEMPTS
        finally:
            self._is_writing = False
        self.error = None
        return began + self._period

    def stop(self) -> None:
        self.over.set()
        # The write reports its own end only later, and the caller may delete the key right now.
        if self._is_writing:
            self._calls.nodes.unconfirmed.add(self._key, self.ttl)

    async def end(self) -> bool:
        """Lets the write in flight finish first, because only its answer has its version."""
        if self.is_inherited:
            return False
        self._is_ending = True
        # Our own version is never a lock, so the delete needn't wait for a block.
        calls = self._calls.using(hold=False)
        until = now() + calls.nodes.timeout
        try:
            while self._is_writing and now() < until:
                await calls.open.pause(POLL)
        finally:
            self.stop()
        return await calls.limited(calls.delete, self._key, self._version)

    async def end_in_order(self) -> bool:
        """Like `end`, but the client's later writes to the key wait for it."""
        try:
            return await self._calls.in_order("delete", self._key, lambda _: self.end())
        finally:
            self.stop()

    def join(self) -> None:
        """Doesn't wait: there is no cleanup, and the user's function may be slow or may wait for our caller."""

    def _report(self, error: Exception) -> None:
        previous = self.error
        self.error = error
        if type(error) is not type(previous):
            logging.getLogger("repram").warning(
                "repram: cannot renew %r, so it will expire unless a retry succeeds: %r",
                self._key,
                error,
                exc_info=not isinstance(error, ClientError),
            )

    async def _body(self) -> bytes:
        value = self._value
        limits = self._calls.open
        return body_of(await limits.io.result_of(value(), limits) if callable(value) else value)

    def _next_body(self) -> bytes:
        """With asyncio, a function runs in the event loop. A plain value is renewed even if the loop is blocked."""
        if self._loop is None or not callable(self._value):
            return run_blocking(self._body())
        if self._loop.is_closed():
            self.over.set()
            raise Ended
        body = asyncio.run_coroutine_threadsafe(self._body(), self._loop)
        end = now() + self.ttl
        try:
            while not body.done():
                if self.over.is_set() or now() >= end:
                    raise TimeoutError("the function did not return within the TTL")
                with suppress(FutureTimeout):
                    body.exception(TICK)
            return body.result()
        finally:
            body.cancel()

    async def _write(self, body: bytes, limits: Limits, timeout: float) -> None:
        calls = self._calls.under(limits.before(now() + timeout))
        try:
            written = await calls.put(self._key, body, self._asked or _DEFAULT_TTL, warns=self._asked is not None)
        except (Unconfirmed, Ended):
            self._may_be_stored = True
            raise
        self._version = written.version
        self.ttl = written.ttl
        self._period = written.ttl / RENEWALS


class _Presence(Handle):
    """What `Presence` and `AsyncPresence` share."""

    def __init__(self, keeper: Keeper):
        super().__init__(keeper)
        self._keeper = keeper

    @property
    def ttl(self) -> int:
        """The TTL that the node applied to the last write, in seconds."""
        return self._keeper.ttl

    @property
    def error(self) -> Optional[Exception]:
        """Why the last renewal failed, or `None` if it succeeded."""
        return self._keeper.error

    def stop(self) -> None:
        """
        Stops renewing the value, so that it expires. A renewal that was already sent may still be applied.

            presence = repram.keep("workers/a", "ready", ttl="30s")
            presence.stop()
        """
        self._keeper.stop()

    def __exit__(self, *_: object) -> None:
        self.stop()


class Presence(_Presence):
    """A value that `keep` renews. Leaving a `with` block stops it."""

    def end(self) -> bool:
        """
        Stops renewing the value and deletes it. Returns `False` if it is gone, or a later write has replaced it.

            presence = repram.keep("workers/a", "ready", ttl="30s")
            print(presence.end())  # True
        """
        return run_blocking(self._keeper.end())


class AsyncPresence(_Presence):
    """A `Presence` for asyncio."""

    async def end(self) -> bool:
        """
        Stops renewing the value and deletes it. Returns `False` if it is gone, or a later write has replaced it.

            presence = await repram.keep("workers/a", "ready", ttl="30s")
            print(await presence.end())  # True
        """
        return await self._keeper.end_in_order()
