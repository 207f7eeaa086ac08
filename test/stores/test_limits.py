"""The storage for `limits`."""

import os
import time
from concurrent.futures import ThreadPoolExecutor
from unittest import mock

import repram.limits
from django.core.cache import cache
from limits import parse
from limits.errors import StorageError
from limits.storage import storage_from_string
from limits.strategies import FixedWindowRateLimiter, SlidingWindowCounterRateLimiter
from support import StoreTest

LIMIT = parse("10/minute")


def at(seconds):
    """Sets the storage's clock. Windows of a minute start at multiples of 60."""
    return mock.patch.object(repram.limits, "time", mock.Mock(time=lambda: seconds))


class Limits(StoreTest):
    def storage(self, **options):
        return storage_from_string(f"repram://{self.nodes.hosts}", **{"prefix": self.prefix, **options})

    def test_concurrent_hits_reach_the_limit_exactly(self):
        for strategy in (FixedWindowRateLimiter, SlidingWindowCounterRateLimiter):
            limiter = strategy(self.storage())
            with at(6000), ThreadPoolExecutor(8) as threads:
                self.assertEqual(sum(threads.map(limiter.hit, [LIMIT] * 30, ["x" * 5000] * 30)), 10)
                self.assertTrue(limiter.test(LIMIT, "another visitor"))
                limiter.clear(LIMIT, "x" * 5000)
                self.assertTrue(limiter.hit(LIMIT, "x" * 5000, cost=10))

    def test_fixed_window(self):
        limiter = FixedWindowRateLimiter(self.storage())
        before = time.time()
        limiter.hit(LIMIT, "ada", cost=3)
        reset_time, remaining = limiter.get_window_stats(LIMIT, "ada")
        self.assertEqual(remaining, 7)
        self.assertTrue(before + 59 <= reset_time <= time.time() + 60)
        self.assertEqual(self.client.get(f"{self.prefix}LIMITER/ada/10/1/minute"), "3")

    def test_the_previous_window_counts_by_its_share(self):
        storage = self.storage()
        limiter = SlidingWindowCounterRateLimiter(storage)
        with at(6000):
            self.assertFalse(limiter.hit(LIMIT, cost=11))
            self.assertTrue(limiter.hit(LIMIT, cost=8))
        with at(6075):
            self.assertFalse(limiter.hit(LIMIT, cost=5))
            self.assertTrue(limiter.hit(LIMIT, cost=4))
            self.assertFalse(limiter.hit(LIMIT))
            self.assertEqual(storage.get_sliding_window(LIMIT.key_for(), 60), (8, 45, 4, 105))
        self.assertEqual([info.ttl for info in self.client.list(self.prefix)], [120, 120])

    def test_reset_removes_only_its_own_keys(self):
        storage = self.storage(prefix=f"{self.prefix}limits/")
        storage.incr("a", 60)
        storage.incr("b", 60)
        cache.set("key", 1)
        self.assertEqual(storage.reset(), 2)
        self.assertEqual((storage.get("a"), cache.get("key")), (0, 1))

    def test_a_window_above_the_ttl_limit_raises(self):
        self.assertRaises(repram.Refused, self.storage().incr, "key", 10**6)
        self.assertRaises(StorageError, self.storage(wrap_exceptions=True).incr, "key", 10**6)

    def test_counters_work_beside_encrypted_values(self):
        with mock.patch.dict(os.environ, REPRAM_VALUE_SECRET="repram-secret-" + "1" * 64):
            self.assertEqual(self.storage().incr("key", 60), 1)

    def test_it_shares_the_client_of_the_cache(self):
        self.assertIs(self.storage()._client, cache._client)

    def test_https(self):
        storage = storage_from_string("repram+https://127.0.0.1:1,127.0.0.1:2")
        self.assertEqual(
            list(storage._client._calls.nodes.members.given), ["https://127.0.0.1:1", "https://127.0.0.1:2"]
        )
