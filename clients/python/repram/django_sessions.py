"""
A session engine for Django. It uses the cluster of the cache that `SESSION_CACHE_ALIAS` names.

    SESSION_ENGINE = "repram.django_sessions"
"""

from __future__ import annotations

import logging
from contextlib import suppress
from typing import Any, Dict, NamedTuple, Optional

from django.conf import settings
from django.contrib.sessions.backends.base import CreateError, SessionBase, UpdateError
from django.core import signing
from django.core.cache import caches
from django.core.exceptions import ImproperlyConfigured

from ._errors import NotReadable
from ._stores import Cluster, checked_prefix, hashed_key
from .django_cache import RepramCache

__all__ = ["SessionStore"]


class _Stored(NamedTuple):
    """A session as this request last read or wrote it."""

    key: str
    content: bytes
    version: str


def _cluster_of_cache() -> Cluster:
    alias = settings.SESSION_CACHE_ALIAS
    cache = caches[alias]
    if not isinstance(cache, RepramCache):
        raise ImproperlyConfigured(
            f"repram.django_sessions takes its nodes from CACHES[{alias!r}], so that cache's BACKEND must be "
            "'repram.django_cache.RepramCache'; to use another cache, set SESSION_CACHE_ALIAS"
        )
    return cache._cluster


class SessionStore(SessionBase):
    """
    Reads use a quorum and writes are conditional, so a slow request can't undo a logout. In an outage every call
    raises, and the visitor keeps the cookie.
    """

    _session_key: Optional[str]

    def __init__(self, session_key: Optional[str] = None):
        super().__init__(session_key)
        prefix = getattr(settings, "REPRAM_SESSION_PREFIX", "django-session/")
        self._prefix = checked_prefix("REPRAM_SESSION_PREFIX", prefix)
        self._stored: Optional[_Stored] = None

    @property
    def _cluster(self) -> Cluster:
        return _cluster_of_cache()

    def _key(self, session_key: str) -> str:
        """The session key is the whole cookie, so it must not appear in listings, logs or errors."""
        return hashed_key(self._prefix, session_key)

    def load(self) -> Dict[str, Any]:
        entry = None
        if self.session_key is not None:
            with suppress(NotReadable):
                entry = self._cluster.read(self._key(self.session_key))
        if entry is not None:
            try:
                data: Dict[str, Any] = signing.loads(entry.text(), salt=entry.key, serializer=self.serializer)
            except Exception:
                # A serializer can raise anything for the data of an earlier one. The visitor needs a new session.
                logging.getLogger("django.security.SuspiciousSession").warning("Session data corrupted")
            else:
                self._stored = _Stored(entry.key, self.serializer().dumps(data), entry.version)
                return data
        self._session_key = None
        return {}

    def exists(self, session_key: Optional[str]) -> bool:
        if not session_key:
            return False
        return self._cluster.run(self._cluster.client.exists, self._key(session_key), quorum=True)

    def create(self) -> None:
        while True:
            self._session_key = self._get_new_session_key()
            with suppress(CreateError):
                self.save(must_create=True)
                self.modified = True
                return

    def save(self, must_create: bool = False) -> None:
        # Loading comes first, because it drops the key of a session that has expired.
        data = self._get_session(no_load=must_create)
        if self.session_key is None:
            return self.create()
        ttl = self.get_expiry_age()
        if ttl > 0:
            self._write(self._key(self.session_key), data, ttl, must_create)
        elif not must_create:
            self.delete()

    def _write(self, key: str, data: Dict[str, Any], ttl: float, must_create: bool) -> None:
        cluster = self._cluster
        content = self.serializer().dumps(data)
        body = signing.dumps(data, salt=key, serializer=self.serializer, compress=True)
        if must_create:
            written = cluster.write(cluster.client.create, key, body, ttl=ttl, hold=False)
        else:
            etag = self._version_to_replace(key, content)
            written = cluster.write(cluster.client.replace, key, body, ttl=ttl, etag=etag, hold=False)
            if written is None and etag != "*" and self.exists(self.session_key):
                # Another request has saved the session, and so extended it.
                return
        if written is None:
            raise CreateError if must_create else UpdateError
        self._stored = _Stored(key, content, written.version)

    def _version_to_replace(self, key: str, content: bytes) -> str:
        """`SESSION_SAVE_EVERY_REQUEST` saves unchanged sessions, which must not undo another request's change."""
        stored = self._stored
        return stored.version if stored and stored.key == key and stored.content == content else "*"

    def delete(self, session_key: Optional[str] = None) -> None:
        if session_key is None:
            session_key = self.session_key
        if session_key is not None:
            self._cluster.delete(self._key(session_key))

    @classmethod
    def clear_expired(cls) -> None:
        """Sessions expire by themselves."""
