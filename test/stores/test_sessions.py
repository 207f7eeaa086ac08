"""The session engine for Django."""

import asyncio
import hashlib
import pickle
from datetime import timedelta

from django.contrib.sessions.backends.base import CreateError, UpdateError
from django.core import signing
from django.core.cache import cache
from django.core.exceptions import ImproperlyConfigured
from django.test import override_settings
from repram.django_sessions import SessionStore
from support import MAX_TTL, StoreTest


def saved(**data):
    session = SessionStore()
    session.update(data)
    session.save()
    return session


def loaded(session):
    """Returns the session as another request sees it."""
    other = SessionStore(session.session_key)
    other.keys()
    return other


class Sessions(StoreTest):
    def stored_key(self, session):
        prefix = f"{self.prefix}session/"
        return f"{prefix}sha256:{hashlib.sha256((prefix + session.session_key).encode()).hexdigest()}"

    def test_stored_format(self):
        key = self.stored_key(saved(user="ada"))
        self.assertEqual(list(self.client.keys(self.prefix)), [key])
        self.assertEqual(signing.loads(self.client.get(key), salt=key), {"user": "ada"})

    def test_clearing_the_cache_keeps_sessions(self):
        session = saved(user="ada")
        cache.clear()
        self.assertEqual(asyncio.run(SessionStore(session.session_key).aget("user")), "ada")

    def test_a_slow_request_cannot_undo_a_logout(self):
        session = saved(user="ada")
        changed = loaded(session)
        changed["cart"] = 1
        unchanged = loaded(session)
        session.flush()
        self.assertRaises(UpdateError, changed.save)
        self.assertRaises(UpdateError, unchanged.save)
        self.assertEqual(list(self.client.keys(self.prefix)), [])

    def test_saving_an_unchanged_session_extends_it_and_undoes_no_change(self):
        session = saved(user="ada")
        with override_settings(SESSION_COOKIE_AGE=500):
            loaded(session).save()
        self.assertEqual(self.client.get_info(self.stored_key(session)).ttl, 500)
        unchanged = loaded(session)
        session["cart"] = 1
        session.save()
        unchanged.save()
        self.assertEqual(loaded(session)["cart"], 1)

    def test_expiry(self):
        session = saved(user="ada")
        self.assertEqual(self.client.get_info(self.stored_key(session)).ttl, MAX_TTL)
        session.set_expiry(90)
        session.save()
        self.assertEqual(self.client.get_info(self.stored_key(session)).ttl, 90)
        session.set_expiry(timedelta(seconds=-1))
        session.save()
        self.assertFalse(session.exists(session.session_key))

    def test_a_visitor_cannot_choose_the_key(self):
        for cookie in ("chosen-by-visitor", "x" * 5000, "\udc80" * 8):
            session = SessionStore(cookie)
            session.save()
            self.assertNotEqual(session.session_key, cookie)
            self.assertFalse(session.exists(cookie))

    def test_a_key_is_created_once(self):
        self.assertRaises(CreateError, SessionStore(saved().session_key).save, must_create=True)

    def test_a_copied_or_damaged_session_is_missing(self):
        copied = self.client.get(self.stored_key(saved(user="admin")))
        for forged in (copied, b"\xff"):
            session = saved(user="ada")
            self.client.put(self.stored_key(session), forged)
            with self.assertLogs("django.security.SuspiciousSession"):
                self.assertTrue(loaded(session).is_empty())

    def test_a_session_of_another_serializer_is_missing(self):
        session = saved(user="ada")
        key = self.stored_key(session)
        self.client.put(key, signing.dumps({"user": "ada"}, salt=key, serializer=lambda: pickle))
        with self.assertLogs("django.security.SuspiciousSession"):
            self.assertTrue(loaded(session).is_empty())

    def test_the_cache_must_be_ours(self):
        with override_settings(CACHES={"default": {"BACKEND": "django.core.cache.backends.locmem.LocMemCache"}}):
            self.assertRaisesRegex(ImproperlyConfigured, "SESSION_CACHE_ALIAS", saved)
