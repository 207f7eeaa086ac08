"""Tests of counters."""

import asyncio
import threading
import unittest
from unittest import mock

import repram
from repram import connect, connect_async
from support import ODD, URLS, dead_node, expired_receipts, refusing, served, way_to_node


class Counters(unittest.IsolatedAsyncioTestCase):
    async def test_gives_each_caller_its_own_number_up_to_the_limit(self):
        async with connect_async(URLS) as client:
            counts = await asyncio.gather(*(client.increment(ODD, limit=15, initial_ttl=500) for _ in range(20)))
            self.assertEqual(sorted(count.value for count in counts if count.counted), list(range(1, 16)))
            self.assertTrue(all(400 < count.expires_in <= 501 for count in counts))
            self.assertFalse((await client.increment(ODD, -16, limit=0)).counted)

    async def test_sends_increments_of_one_key_at_the_same_time(self):
        both = threading.Barrier(2, timeout=20)
        with served(way_to_node(lambda method: method == "POST" and both.wait() < 0)) as url:
            async with connect_async(url) as client:
                counts = await asyncio.gather(client.increment("both"), client.increment("both"))
        self.assertEqual({count.value for count in counts}, {1, 2})

    @mock.patch("repram._liveness.LEAVE", 20)
    @expired_receipts()
    def test_without_a_receipt_fails_over_only_if_the_call_had_no_effect(self):
        for handler in (way_to_node(lambda method: method == "POST"), refusing(504)):
            with served(handler) as url, connect([url, URLS[0]]) as client:
                self.assertRaisesRegex(repram.OutcomeUnknown, "incremented", client.increment, "once")
        with served(refusing(503)) as busy, served(refusing(404)) as old, dead_node() as dead:
            self.assertEqual(connect([busy, dead, old, URLS[0]]).increment("once").value, 2)
            self.assertRaisesRegex(repram.Refused, "does not support counters", connect(old).increment, "once")
            self.assertRaises(repram.NotReachable, connect([old, dead]).increment, "once")

    def test_rejects_anything_but_whole_numbers(self):
        with connect(URLS) as client:
            for by in (1.5, True, "1", 2**53):
                self.assertRaisesRegex(repram.BadUsage, "whole number", client.increment, "word", by)
            client.create("word", "x")
            self.assertRaisesRegex(repram.Refused, "not a whole number", client.increment, "word")
