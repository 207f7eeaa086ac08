"""Reads, changes and writes a value atomically."""

from __future__ import annotations

import random
from dataclasses import replace
from math import inf
from typing import Any, Awaitable, Callable, Optional

from ._arguments import KEEP, Duration, body_of, lifetime, lifetime_or_keep, path_of
from ._calls import Calls
from ._clock import now
from ._errors import BadUsage, Busy, Ended, timed_out
from ._lines import SharedRead, Turn
from ._results import Entry, Updated

# After a lost race, a call waits a random time of up to twice as long as its attempt took. The range doubles with each
# loss, up to this many attempts or seconds. Measuring in attempts suits both fast and slow networks.
_MAX_BACKOFF_ATTEMPTS = 32
_MAX_BACKOFF = 1

Updater = Callable[[Optional[Entry]], object]


class Update:
    """One `update` call."""

    def __init__(self, key: str, fn: Updater, ttl: Optional[Duration], initial_ttl: Optional[Duration], timeout: float):
        path_of(key)
        if not callable(fn):
            raise BadUsage(
                "the second argument of update must be a function that takes the entry and returns the new value"
            )
        self._key = key
        self._fn = fn
        self._ttl = lifetime_or_keep(ttl) or KEEP
        self._initial_ttl = lifetime(initial_ttl, "initial_ttl") or (None if self._ttl == KEEP else self._ttl)
        self._timeout = timeout
        self._called = now()
        self._spread = 1
        # The seconds that the requests of the last attempt took.
        self._took = 0.0
        self._end = inf

    async def run(self, calls: Calls, limited: Callable[..., Awaitable[Any]], turn: Turn) -> Optional[Updated]:
        """`limited` makes each request. It doesn't cover the function, which may make calls of its own."""
        self._end = turn.deadline
        handed = turn.handed if turn.handed and turn.handed.began > self._called else None
        while True:
            read = handed or await limited(self._read, calls)
            handed = None
            entry = read.entry
            self._took = read.took
            limits = calls.open.before(self._end)
            try:
                with turn.yielding():
                    value = await limits.io.result_of(self._fn(entry), limits)
                if value is None:
                    turn.hand_on(read)
                    return None
                limits.check()
            except Ended:
                calls.open.check()
                raise self._timed_out("its function did not finish") from None
            updated: Optional[Updated] = await limited(self._write, calls, entry, value)
            if updated is not None:
                return updated
            await calls.open.pause(self._backoff())

    async def _read(self, calls: Calls) -> SharedRead:
        began = now()
        # Unlike a deadline, a timeout lets the read raise the nodes' own error, such as a missing majority.
        limits = replace(calls.open, timeout=self._timeout, timeout_end=self._end)
        stored = await calls.using(quorum=True).read_stored(self._key, limits)
        if now() >= self._end:
            raise self._timed_out("the nodes answered too slowly")
        return SharedRead(began, now() - began, None if stored is None else calls.decrypted(stored))

    async def _write(self, calls: Calls, entry: Optional[Entry], value: object) -> Optional[Updated]:
        """Returns `None` if another client wrote first. Ignores the deadline, which would leave the outcome unknown."""
        began = now()
        if entry is None:
            written = await calls.write(self._key, body_of(value), self._initial_ttl, {"If-None-Match": "*"})
        else:
            body = entry.value if value is entry else body_of(value)
            written = await calls.write(self._key, body, self._ttl, {"If-Match": entry.version})
        self._took += now() - began
        return None if written is None else Updated(**vars(written), value=value)

    def _backoff(self) -> float:
        """Returns how many seconds to wait after a lost race. Raises if another attempt wouldn't fit."""
        self._spread = min(2 * self._spread, _MAX_BACKOFF_ATTEMPTS)
        seconds = random.random() * min(self._spread * self._took, _MAX_BACKOFF)
        if now() + seconds + 2 * self._took >= self._end:
            raise self._timed_out("other clients kept changing it")
        return seconds

    def _timed_out(self, why: str) -> Busy:
        return timed_out("update", self._key, self._timeout, why)
