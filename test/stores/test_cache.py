"""The cache backend for Django."""

import asyncio
import hashlib
import hmac
import pickle
import warnings
from concurrent.futures import ThreadPoolExecutor

from django.core.cache import CacheKeyWarning, cache, caches
from django.test import override_settings
from repram import MAX_VALUE_BYTES, BadUsage, Refused
from repram.django_cache import RepramCache
from support import MAX_TTL, Nodes, StoreTest, cache_settings

SECRET = "repram-secret-" + "1" * 64


class Trap:
    """Fails the test if it is unpickled."""

    def __reduce__(self):
        return divmod, (1, 0)


def cache_on(nodes, key_prefix="", **options):
    return RepramCache(nodes.urls, cache_settings(nodes, key_prefix, **options))


class Cache(StoreTest):
    def stored_key(self, key):
        return f"{self.prefix}cache//:1:{key}"

    def ttl_of(self, key):
        return self.client.get_info(self.stored_key(key)).ttl

    def test_values_keep_their_type(self):
        for value in (None, True, 0, -7, 10**20, -(10**5000), 1.5, "12", b"12", {"a": [1]}):
            cache.set("key", value)
            found = cache.get("key", "missing")
            self.assertTrue(found == value and type(found) is type(value), type(value))

    def test_stored_format(self):
        """Two releases share their keys during a deployment."""
        cache.set_many({"number": -42, "text": "hello"})
        self.assertEqual(self.client.get(self.stored_key("number")), "-42")
        pickled = pickle.dumps("hello", 5)
        message = hashlib.sha256(self.stored_key("text").encode()).digest() + pickled
        signature = hmac.digest(hashlib.sha256(b"repram.django_cachetest").digest(), message, "sha256")
        self.assertEqual(self.client.get_bytes(self.stored_key("text")), b"P1" + signature + pickled)

    def test_a_value_that_the_site_did_not_sign_for_its_key_is_missing(self):
        cache.set("other", "copied")
        copied = self.client.get_bytes(self.stored_key("other"))
        for forged in (pickle.dumps(Trap()), b"P1" + bytes(32) + pickle.dumps(Trap()), copied, b"", b"9" * 5000):
            self.client.put(self.stored_key("key"), forged)
            self.assert_missing_until_added(cache)

    def test_a_value_that_cannot_be_decrypted_is_missing(self):
        cache.set("key", 1)
        self.assert_missing_until_added(cache_on(self.nodes, prefix=f"{self.prefix}cache/", secret=SECRET))

    def assert_missing_until_added(self, tested):
        self.assertIsNone(tested.get("key"))
        self.assertEqual(tested.get_many(["key"]), {})
        self.assertFalse(tested.has_key("key"))
        self.assertFalse(tested.touch("key"))
        self.assertRaisesRegex(ValueError, "not found", tested.incr, "key")
        self.assertTrue(tested.add("key", 1))
        self.assertFalse(tested.add("key", 5))
        self.assertEqual(tested.incr("key"), 2)

    def test_a_new_secret_key_reads_old_values_through_its_fallbacks(self):
        cache.set("key", "old")
        with override_settings(SECRET_KEY="new"):
            self.assertIsNone(cache.get("key"))
        with override_settings(SECRET_KEY="new", SECRET_KEY_FALLBACKS=["test"]):
            self.assertEqual(cache.get("key"), "old")

    def test_timeouts(self):
        writes = (
            lambda *timeout: cache.set("key", 1, *timeout),
            lambda *timeout: cache.set_many({"key": 1}, *timeout),
            lambda *timeout: (cache.delete("key"), cache.add("key", 1, *timeout)),
            lambda *timeout: cache.touch("key", *timeout),
        )
        for write in writes:
            cache.set("key", 1, 50)
            for timeout, ttl in (((), 300), ((9.5,), 10), ((None,), MAX_TTL), ((2 * MAX_TTL,), MAX_TTL)):
                write(*timeout)
                self.assertEqual(self.ttl_of("key"), ttl)
            write(0)
            self.assertNotIn("key", cache)

    def test_incr_keeps_the_expiry_and_creates_no_key(self):
        self.assertRaises(ValueError, cache.incr, "key")
        self.assertRaises(ValueError, cache.decr, "key")
        self.assertEqual(list(self.client.keys(self.prefix)), [])
        cache.set("key", 1, 50)
        self.assertEqual(asyncio.run(cache.adecr("key", 3)), -2)
        self.assertLessEqual(self.client.get_info(self.stored_key("key")).expires_in, 50)

    def test_one_of_many_adds_replaces_a_forged_value(self):
        self.client.put(self.stored_key("key"), "forged")
        with ThreadPoolExecutor(8) as threads:
            added = list(threads.map(lambda value: cache.add("key", value), range(8)))
        self.assertEqual(added.count(True), 1)
        self.assertEqual(cache.get("key"), added.index(True))

    def test_many_keys(self):
        data = {f"key{number}": str(number) for number in range(1100)}
        self.assertEqual(asyncio.run(cache.aset_many(data, version=2)), [])
        self.assertEqual(cache.get_many(data), {})
        self.assertEqual(asyncio.run(cache.aget_many(data, version=2)), data)
        asyncio.run(cache.adelete_many([*data, "missing"], version=2))
        self.assertEqual(list(self.client.keys(self.prefix)), [])

    def test_odd_keys(self):
        data = {"x" * 5000: 1, "x" * 5001: 2, "\udc80": 3, "a/../b ?#%": 4, 5: 5}
        with warnings.catch_warnings(action="ignore", category=CacheKeyWarning):
            cache.set_many(data)
            self.assertEqual(cache.get_many(data), data)
        cache.clear()
        self.assertEqual(list(self.client.keys(self.prefix)), [])

    def test_clear_removes_only_its_own_keys(self):
        all_caches = [cache_on(self.nodes, key_prefix, prefix=self.prefix) for key_prefix in ("", "a", "a/b", "ab")]
        for each in all_caches:
            each.set("key", 1)
        self.client.put(f"{self.prefix}other", "stays")
        for place, each in enumerate(all_caches):
            each.clear()
            self.assertEqual([other.get("key") for other in all_caches], [None] * (place + 1) + [1] * (3 - place))
        self.assertEqual(self.client.get(f"{self.prefix}other"), "stays")

    def test_all_threads_share_one_client(self):
        with ThreadPoolExecutor(1) as thread:
            other = thread.submit(lambda: caches["default"]).result()
        self.assertIsNot(other, caches["default"])
        self.assertIs(other._client, caches["default"]._client)

    def test_bad_options(self):
        self.assertRaisesRegex(BadUsage, "non-empty", cache_on, self.nodes, prefix="")
        self.assertRaisesRegex(BadUsage, "no option 'quorum'", cache_on, self.nodes, quorum=False)

    def test_a_value_that_is_too_large_removes_the_old_one(self):
        large = bytes(MAX_VALUE_BYTES)
        cache.set("key", "old")
        with self.assertLogs("repram", "WARNING"):
            self.assertEqual(cache.set_many({"key": large, "small": 1}), ["key"])
            self.assertFalse(cache.add("key", large))
        self.assertEqual(cache.get_many(["key", "small"]), {"small": 1})

    def test_a_small_node_with_a_token(self):
        token = "token-of-the-python-stores"
        nodes = Nodes(1, "--max-storage-mb", "1", token=token)
        self.addCleanup(nodes.stop)
        with self.assertRaises(Refused, msg="a missing token must not look like a miss"):
            cache_on(nodes).get("key")

        small = cache_on(nodes, token=token)
        large = bytes(900_000)
        with self.assertLogs("repram", "WARNING"):
            small.set("key", "old")
            small.set("key", large)
            self.assertIsNone(small.get("key"))
            small.set("key", "old")
            self.assertEqual(small.set_many({"key": large, "small": 1}), ["key"])
            self.assertFalse(small.add("key", large))
            self.assertEqual(small.get_or_set("key", large), large)
        self.assertEqual(small.get_many(["key", "small"]), {"small": 1})
        # The value fits into the share that cache values leave to others.
        small._client.put("session", large)
