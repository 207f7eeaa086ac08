"""
A cache backend for Django.

    CACHES = {"default": {"BACKEND": "repram.django_cache.RepramCache", "LOCATION": "http://127.0.0.1:8080"}}
"""

from __future__ import annotations

import logging
from contextlib import suppress
from typing import Any, Dict, Iterable, List, Mapping, Optional, Sequence, Union
from urllib.parse import quote

from asgiref.sync import sync_to_async
from django.core.cache.backends.base import DEFAULT_TIMEOUT, BaseCache

from ._django_values import decode, encode, is_genuine
from ._errors import Busy, ClientError, Full, NotReadable, TooLarge
from ._patience import SHORT_TIMEOUT, TIMEOUT, is_unanswered
from ._results import Entry
from ._stores import checked_prefix, key_for, shared_cluster

__all__ = ["RepramCache"]

_MISSING = object()
# Busy nodes can need longer than the short timeout for more keys than this.
_FEW_KEYS = 100


def _warn_about(name: str) -> None:
    logging.getLogger("repram").warning("repram: did not cache %r: it is too large, or the nodes are full", name)


def _has_ended(ttl: Optional[float]) -> bool:
    return ttl is not None and ttl <= 0


def _is_miss(error: ClientError) -> bool:
    """A wrong token or URL is no miss, because it would silently turn the cache off."""
    return is_unanswered(error) or isinstance(error, (Busy, NotReadable))


class RepramCache(BaseCache):
    """`LOCATION` lists the nodes. `OPTIONS` takes `prefix`, and `token`, `ca_file`, `secret` and `discover`."""

    def __init__(self, location: Union[str, Sequence[str]], params: Mapping[str, Any]):
        super().__init__(params)
        options = dict(params.get("OPTIONS", {}))
        prefix = checked_prefix("option 'prefix'", options.pop("prefix", "django-cache/"))
        # `KEY_FUNCTION` may put `KEY_PREFIX` anywhere, but `clear` must find the keys that have it.
        self._scope = f"{prefix}{quote(str(self.key_prefix), safe='')}/"
        self._cluster = shared_cluster(location, options)
        self._client = self._cluster.client

    def _key(self, key: Any, version: Optional[int]) -> str:
        return key_for(self._scope, self.make_and_validate_key(key, version=version))

    def _ttl(self, timeout: Any) -> Optional[float]:
        ttl: Optional[float] = self.default_timeout if timeout is DEFAULT_TIMEOUT else timeout
        return ttl

    def _read_or_miss(self, name: str) -> Optional[Entry]:
        try:
            return self._cluster.read(name, SHORT_TIMEOUT)
        except ClientError as error:
            if not _is_miss(error):
                raise
            return None

    def _read_any(self, name: str) -> Optional[Entry]:
        """Also returns the version of a value that can't be decrypted."""
        return self._cluster.read_many([name]).get(name)

    def get(self, key: Any, default: Any = None, version: Optional[int] = None) -> Any:
        return decode(self._read_or_miss(self._key(key, version)), default)

    def has_key(self, key: Any, version: Optional[int] = None) -> bool:
        return is_genuine(self._read_or_miss(self._key(key, version)))

    def get_many(self, keys: Iterable[Any], version: Optional[int] = None) -> Dict[Any, Any]:
        keys_by_name = {self._key(key, version): key for key in keys}
        timeout = SHORT_TIMEOUT if len(keys_by_name) <= _FEW_KEYS else TIMEOUT
        try:
            entries = self._cluster.read_many(keys_by_name, timeout)
        except ClientError as error:
            if not _is_miss(error):
                raise
            return {}
        values = {keys_by_name[name]: decode(entry, _MISSING) for name, entry in entries.items()}
        return {key: value for key, value in values.items() if value is not _MISSING}

    def set(self, key: Any, value: Any, timeout: Any = DEFAULT_TIMEOUT, version: Optional[int] = None) -> None:
        self._set_many({key: value}, timeout, version)

    def set_many(
        self, data: Mapping[Any, Any], timeout: Any = DEFAULT_TIMEOUT, version: Optional[int] = None
    ) -> List[Any]:
        """Returns the keys whose values didn't fit."""
        return self._set_many(data, timeout, version)

    def _set_many(self, data: Mapping[Any, Any], timeout: Any, version: Optional[int]) -> List[Any]:
        """A full cache must not fail the page, or keep an outdated value."""
        ttl = self._ttl(timeout)
        if _has_ended(ttl):
            self.delete_many(data, version)
            return []
        keys_by_name = {self._key(key, version): key for key in data}
        bodies = {name: encode(name, data[key]) for name, key in keys_by_name.items()}
        refused = self._cluster.cache_many(bodies, ttl)
        if refused:
            _warn_about(refused[0])
            self._cluster.delete_many(refused)
        return [keys_by_name[name] for name in refused]

    def add(self, key: Any, value: Any, timeout: Any = DEFAULT_TIMEOUT, version: Optional[int] = None) -> bool:
        name = self._key(key, version)
        ttl = self._ttl(timeout)
        if _has_ended(ttl):
            return not is_genuine(self._read_any(name))
        try:
            return self._add(name, encode(name, value), ttl)
        except (Full, TooLarge):
            _warn_about(name)
            return False

    def _add(self, name: str, body: bytes, ttl: Optional[float]) -> bool:
        while not self._cluster.cache_new(name, body, ttl):
            entry = self._read_any(name)
            if is_genuine(entry):
                return False
            if entry and self._cluster.cache_instead_of(entry, body, ttl):
                break
        return True

    def touch(self, key: Any, timeout: Any = DEFAULT_TIMEOUT, version: Optional[int] = None) -> bool:
        name = self._key(key, version)
        ttl = self._ttl(timeout)
        if _has_ended(ttl):
            return self._cluster.delete(name)

        def same(entry: Optional[Entry]) -> Optional[Entry]:
            return entry if is_genuine(entry) else None

        try:
            return self._cluster.write(self._client.update, name, same, ttl=ttl) is not None
        except NotReadable:
            return False

    def incr(self, key: Any, delta: int = 1, version: Optional[int] = None) -> Any:
        """Uses `update`, because the client's `increment` would create a missing key."""
        name = self._key(key, version)
        total = None

        def added(entry: Optional[Entry]) -> Optional[bytes]:
            nonlocal total
            value = decode(entry, _MISSING)
            if value is _MISSING:
                return None
            total = value + delta
            return encode(name, total)

        with suppress(NotReadable):
            if self._cluster.run(self._client.update, name, added):
                return total
        raise ValueError(f"Key '{key}' not found")

    def delete(self, key: Any, version: Optional[int] = None) -> bool:
        return self._cluster.delete(self._key(key, version))

    def delete_many(self, keys: Iterable[Any], version: Optional[int] = None) -> None:
        self._cluster.delete_many([self._key(key, version) for key in keys])

    def clear(self) -> None:
        self._cluster.delete_all(self._scope)

    # Django's own versions of these methods handle one key at a time, and its `aincr` isn't atomic.

    async def aincr(self, key: Any, delta: int = 1, version: Optional[int] = None) -> Any:
        return await sync_to_async(self.incr)(key, delta, version)

    async def aget_many(self, keys: Iterable[Any], version: Optional[int] = None) -> Any:
        return await sync_to_async(self.get_many)(keys, version)

    async def aset_many(
        self, data: Mapping[Any, Any], timeout: Any = DEFAULT_TIMEOUT, version: Optional[int] = None
    ) -> Any:
        return await sync_to_async(self.set_many)(data, timeout, version)

    async def adelete_many(self, keys: Iterable[Any], version: Optional[int] = None) -> None:
        await sync_to_async(self.delete_many)(keys, version)
