"""
A storage for the `limits` package, which Flask-Limiter and SlowAPI use. Importing this module registers its schemes.

    import repram.limits

    limiter = Limiter(get_remote_address, app=app, storage_uri="repram://127.0.0.1:8080,127.0.0.1:8081")
"""

from __future__ import annotations

import time
from math import floor
from typing import Any, Optional, Tuple, Type

from limits.storage import SlidingWindowCounterSupport, Storage
from limits.storage.base import TimestampedSlidingWindow

from ._errors import ClientError
from ._patience import SHORT_TIMEOUT
from ._results import Entry
from ._secrets import Default, secrets_in
from ._stores import checked_prefix, key_for, shared_cluster

__all__ = ["RepramStorage"]


def _count_in(entry: Optional[Entry]) -> int:
    return 0 if entry is None else int(entry.value)


def _rest_of_window(expiry: int, at: float) -> float:
    """Sliding windows start at multiples of their length, so that all processes agree on them."""
    return expiry - at % expiry


class RepramStorage(Storage, SlidingWindowCounterSupport, TimestampedSlidingWindow):
    """Supports the fixed window and the sliding window counter. `repram://` without nodes uses `REPRAM_URL`."""

    STORAGE_SCHEME = ["repram", "repram+https"]

    def __init__(self, uri: str = "repram://", wrap_exceptions: bool = False, prefix: str = "limits/", **options: Any):
        super().__init__(uri, wrap_exceptions=wrap_exceptions)
        self._prefix = checked_prefix("option 'prefix'", prefix)
        scheme, _, hosts = uri.partition("://")
        start = "https://" if scheme.lower() == "repram+https" else ""
        # The nodes must be able to read a counter. Without a secret, we share the client of the other stores.
        if secrets_in(Default.FROM_ENVIRONMENT):
            options.setdefault("secret", False)
        self._cluster = shared_cluster([start + host.strip() for host in hosts.split(",") if host], options)
        self._client = self._cluster.client

    @property
    def base_exceptions(self) -> Type[Exception]:
        return ClientError

    def _key(self, key: str) -> str:
        return key_for(self._prefix, key)

    def incr(self, key: str, expiry: int, amount: int = 1) -> int:
        return self._cluster.run(self._client.increment, self._key(key), amount, initial_ttl=expiry).value

    def get(self, key: str) -> int:
        return _count_in(self._cluster.read(self._key(key)))

    def get_expiry(self, key: str) -> float:
        entry = self._cluster.read(self._key(key))
        # A read rounds the remaining time down, but the window must be over at the time that we return.
        return time.time() + (0 if entry is None else min(entry.expires_in + 1, entry.ttl))

    def check(self) -> bool:
        try:
            self._cluster.read(self._key("check"), SHORT_TIMEOUT)
        except ClientError:
            return False
        return True

    def reset(self) -> int:
        return self._cluster.delete_all(self._prefix)

    def clear(self, key: str) -> None:
        self._cluster.delete(self._key(key))

    def _window_keys(self, key: str, expiry: int, at: float) -> Tuple[str, str]:
        previous, current = self.sliding_window_keys(key, expiry, at)
        return self._key(previous), self._key(current)

    def acquire_sliding_window_entry(self, key: str, limit: int, expiry: int, amount: int = 1) -> bool:
        """The nodes check the limit as they count, so concurrent hits cannot pass it."""
        at = time.time()
        previous, current = self._window_keys(key, expiry, at)
        allowed = limit - floor(_count_in(self._cluster.read(previous)) * _rest_of_window(expiry, at) / expiry)
        if amount > allowed:
            return False
        return self._cluster.run(self._client.increment, current, amount, limit=allowed, initial_ttl=2 * expiry).counted

    def get_sliding_window(self, key: str, expiry: int) -> Tuple[int, float, int, float]:
        at = time.time()
        previous, current = self._window_keys(key, expiry, at)
        entries = self._cluster.read_many([previous, current])
        before = _count_in(entries.get(previous))
        # The limiter adds this to the current time, so it must not include the time of the read.
        rest = max(0.0, _rest_of_window(expiry, at) - (time.time() - at))
        return before, rest if before else 0.0, _count_in(entries.get(current)), rest + expiry

    def clear_sliding_window(self, key: str, expiry: int) -> None:
        self._cluster.delete_many(self._window_keys(key, expiry, time.time()))
