"""Gives each change an id, so that a repeat gets the first result. See "Request ids" in docs/use/http.md."""

from __future__ import annotations

import itertools
import os
import secrets
import threading
import weakref
from typing import Dict, MutableMapping, Optional, Set, Tuple

from ._process import worker_id


class _Key:
    """The open calls on one key. Their serials are consecutive, because nodes store those most compactly."""

    def __init__(self, first: int):
        self.serials = itertools.count(first)
        self.open: Set[int] = set()


class RequestId:
    def __init__(self, client: str, key: _Key):
        self._client = client
        self._key = key
        self._serial = next(key.serials)
        key.open.add(self._serial)

    def text(self, since_ms: Optional[int]) -> str:
        """`since_ms` is the start of the deadline of the first attempt in doubt."""
        text = f"{self._client}.{self._serial}.{min(self._key.open)}"
        return text if since_ms is None else f"{text}.{since_ms}"

    def close(self) -> None:
        """Lets the nodes forget the call's result."""
        self._key.open.discard(self._serial)


def list_id(name: str) -> RequestId:
    """A list counts as the only call of a new client. Nodes keep results per key, so all its keys can share the id."""
    return RequestId(name, _Key(0))


class _Client:
    def __init__(self) -> None:
        self._id = secrets.token_urlsafe(12)
        # Counts the calls on all keys. It stays ahead of each key's serials, so an idle key can be forgotten.
        self._calls = itertools.count(1)
        self._keys: MutableMapping[str, _Key] = weakref.WeakValueDictionary()
        # A serial must be open before the next is taken. The lock is reentrant, since a signal handler may make calls.
        self._lock = threading.RLock()

    def open(self, key: str) -> RequestId:
        with self._lock:
            return RequestId(self._id, self._keys.setdefault(key, _Key(next(self._calls))))


class RequestIds:
    """The ids of one client. A forked child counts as a new client."""

    def __init__(self) -> None:
        # A process id alone can be reused, and `worker_id` misses the forks of C extensions.
        self._clients: Dict[Tuple[int, str], _Client] = {}

    def open(self, key: str) -> RequestId:
        """The caller must close the id when its call ends."""
        process = os.getpid(), worker_id()
        return (self._clients.get(process) or self._clients.setdefault(process, _Client())).open(key)
