"""Tests of TTL limits and of values that the client keeps alive."""

import asyncio
import itertools
import threading
import unittest
from unittest import mock

import repram
from repram import connect, connect_async
from repram._calls import Calls
from support import URLS, served, stand_in


class Ttls(unittest.IsolatedAsyncioTestCase):
    @staticmethod
    def calls(client, key):
        queue = client.queue(key)
        return [
            lambda ttl, **more: client.create(key, 1, ttl, **more),
            lambda ttl, **more: client.replace(key, 1, etag="*", ttl=ttl, **more),
            lambda ttl, **more: client.update(key, lambda _: 1, ttl=ttl, **more),
            lambda ttl, **more: client.increment(key, initial_ttl=ttl, **more),
            lambda ttl, **more: client.put(key, 1, ttl, **more),
            lambda ttl, **more: client.keep(key, 1, ttl, **more),
            lambda ttl, **more: client.queue(key, ttl=ttl, **more).add(1),
            lambda ttl, **more: queue.add(1, ttl=ttl, **more),
        ]

    def test_every_call_fails_or_warns_above_the_maximum(self):
        with connect(URLS[0]) as client:
            self.assertEqual([client.put("exact", 1, ttl).ttl for ttl in (1e-9, "200ms", 2.1)], [1, 1, 3])
            for days, call in enumerate(self.calls(client, "ttls"), 401):
                self.assertRaisesRegex(repram.Refused, "at most", call, f"{days}d")
                client._calls.ttl_warnings._reported.clear()
                with self.assertLogs("repram") as logs:
                    call(f"{days}d", exact_ttl=False)
                self.assertIn("--max-ttl", logs.output[0])

    def test_a_lock_or_lease_above_a_day_is_always_refused(self):
        for exact_ttl in (None, False):
            with connect(URLS[0], exact_ttl=exact_ttl) as client:
                self.assertRaisesRegex(repram.Refused, "at most a day", client.claim, "long", "2d")
                self.assertRaisesRegex(repram.Refused, "at most a day", client.queue("long").take, lease="2d")

    async def test_every_asyncio_call_fails_above_the_maximum(self):
        async with repram.connect_async(URLS[0]) as client:
            others = [
                lambda ttl, **more: client.claim("async-ttls", ttl, **more).__aenter__(),
                lambda ttl, **more: client.queue("async-ttls").work(print, lease=ttl, **more),
                lambda ttl, **more: client.queue("async-ttls").take(lease=ttl, **more),
            ]
            for call in self.calls(client, "async-ttls") + others:
                with self.assertRaisesRegex(repram.Refused, "at most"):
                    await call("401d")


class Presences(unittest.IsolatedAsyncioTestCase):
    def test_renews_below_the_minimum_ttl_and_reports_a_failing_function(self):
        value = mock.Mock(side_effect=itertools.chain([1, KeyError("why"), KeyError("why")], itertools.repeat(2)))
        with connect(URLS[0]) as client, self.assertLogs("repram") as logs:
            self.assertRaises(ZeroDivisionError, client.keep, "present", lambda: 1 / 0)
            with client.keep("present", value, ttl=1):
                entry = client.wait("present")
                while (entry.json(), entry.ttl) != (2, 1):
                    entry = client.wait("present", after=entry)
        self.assertEqual(sum("cannot renew 'present'" in line and "why" in line for line in logs.output), 1)

    def test_end_deletes_only_its_own_version(self):
        with connect(URLS[0]) as client:
            presence = client.keep("ended", "same")
            self.assertEqual([presence.end(), client.get("ended"), presence.end()], [True, None, False])
            presence = client.keep("ended", "same")
            client.put("ended", "same")
            self.assertEqual([presence.end(), client.get("ended")], [False, "same"])

    async def test_end_waits_for_the_renewal_in_flight_and_precedes_later_writes(self):
        stored = threading.Event()
        put = Calls.put

        async def answered_late(calls, *arguments, **options):
            written = await put(calls, *arguments, **options)
            stored.set()
            while not keeper._is_ending:
                await calls.open.pause(0.01)
            return written

        async with connect_async(URLS[0]) as client:
            presence = await client.keep("async ended", 1, ttl=3)
            keeper = presence._keeper
            with mock.patch.object(Calls, "put", answered_late):
                self.assertTrue(await asyncio.to_thread(stored.wait, 30))
            ended, _ = await asyncio.gather(presence.end(), client.put("async ended", "later"))
            self.assertTrue(await asyncio.to_thread(keeper._finished.wait, 10))
            self.assertEqual([ended, await client.get("async ended")], [True, "later"])

    def test_falls_back_to_the_minimum_ttl_of_an_upstream_node(self):
        upstream = stand_in(lambda method, _: (201 if method == "PUT" else 200, {"X-Original-TTL": 300}, ""))
        with served(upstream) as url, connect(url) as client, self.assertLogs("repram"):
            self.assertEqual(client.keep("k", 1, ttl=3).ttl, 300)

    async def test_runs_the_function_in_the_event_loop_until_the_client_closes(self):
        loops = asyncio.Queue()

        async def value():
            await loops.put(asyncio.get_running_loop())

        async with connect_async(URLS[0]) as client:
            await client.keep("async present", value, ttl=2)
            self.assertEqual([await loops.get(), await loops.get()], [asyncio.get_running_loop()] * 2)
            (keeper,) = client._calls.renewals
        self.assertTrue(await asyncio.to_thread(keeper._finished.wait, 10))
