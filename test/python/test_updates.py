"""Tests of updates."""

import asyncio
import time
import unittest
from concurrent.futures import ThreadPoolExecutor
from unittest import mock

import repram
from repram import connect, connect_async
from repram._nodes import Nodes
from support import URLS, expired_receipts, increment, served, stand_in, way_to_node


def expiry_of(entry):
    return entry.created_at.timestamp() + entry.ttl


class Updates(unittest.IsolatedAsyncioTestCase):
    def client(self, url=URLS[0], **options):
        client = connect(url, **options)
        self.addCleanup(client.close)
        return client

    def test_replace_keeps_the_expiry(self):
        client = self.client()
        client.create("same-expiry", 1, ttl=500)
        first = client.get_entry("same-expiry", quorum=True)
        with mock.patch("logging.Logger.warning") as warning:
            self.assertIsNone(client.replace("same-expiry", 2, etag=first, ttl="keep").adjusted)
        warning.assert_not_called()
        self.assertAlmostEqual(expiry_of(client.get_entry("same-expiry", quorum=True)), expiry_of(first), delta=0.5)
        for write in (client.put, client.create):
            with self.assertRaisesRegex(repram.BadUsage, "replace and update"):
                write("same-expiry", 3, ttl="keep")

    def test_creates_changes_extends_or_writes_nothing(self):
        client = self.client()
        self.assertIsNone(client.update("updated", lambda entry: entry, ttl=900))
        self.assertEqual(client.update("updated", increment, initial_ttl=500).ttl, 500)
        second = client.update("updated", increment, initial_ttl=900)
        self.assertEqual((second.value, second.expires_in < 500), (2, True))
        self.assertEqual(client.update("updated", lambda entry: entry, ttl=900).ttl, 900)
        self.assertEqual(client.get("updated", quorum=True), "2")
        self.assertEqual(client.update("updated", lambda _: 0).value, 0)

    def test_threads_of_several_clients_lose_no_update(self):
        clients = [self.client(url) for url in URLS]
        with ThreadPoolExecutor(9) as pool:
            counts = pool.map(lambda i: clients[i % 3].update("threads", increment).value, range(30))
            self.assertEqual(sorted(counts), list(range(1, 31)))

    def test_threads_of_one_client_take_turns(self):
        client = self.client()
        fn = mock.Mock(side_effect=increment)
        with ThreadPoolExecutor(10) as pool:
            list(pool.map(lambda _: client.update("turns", fn), range(20)))
        self.assertEqual(fn.call_count, 20)

    @expired_receipts()
    def test_does_not_retry_an_unknown_outcome_without_a_receipt(self):
        self.client().create("uncertain", 1)
        losses = ["PUT"]
        with served(way_to_node(lambda method: method in losses and losses.pop())) as url:
            with self.assertRaises(repram.OutcomeUnknown):
                self.client(url).update("uncertain", increment)
        self.assertEqual(self.client().get("uncertain", quorum=True), "2")

    def test_writes_nothing_if_the_function_outlasts_the_timeout(self):
        with served(stand_in(lambda method, _: (404 if method == "GET" else 500, {}, ""))) as url:
            skipped = []
            clock = mock.patch("repram._io.now", lambda: repram._clock.now() + sum(skipped))
            with clock, self.assertRaisesRegex(repram.Busy, "its function did not finish"):
                self.client(url, timeout=60).update("slow", lambda _: skipped.append(60) or 1)

    def test_times_out_behind_a_call_that_does_not_finish(self):
        with served(stand_in(lambda *_: (404, {}, ""))) as url:
            client = self.client(url, timeout=2)
            with self.assertRaisesRegex(repram.Busy, "did not finish"):
                client.update("k", lambda _: client.update("k", increment))

    async def test_waiting_updates_share_a_read_until_one_writes(self):
        methods = []
        seen = []
        with served(way_to_node(methods.append)) as url:
            async with connect_async(url) as client:
                looks = [client.update("flood", seen.append) for _ in range(100)]
                await asyncio.gather(*looks[:50], client.put("flood", 1), *looks[50:])
        self.assertEqual([entry and entry.json() for entry in seen], [None] * 50 + [1] * 50)
        self.assertLess(len(methods), 10)

    async def test_an_update_never_uses_a_read_from_before_its_call(self):
        later = []
        seen = []

        async def change(_):
            self.client().create("fresh", 1)
            later.append(asyncio.ensure_future(client.update("fresh", seen.append)))
            await asyncio.sleep(0)

        async with connect_async(URLS[0]) as client:
            await client.update("fresh", change)
            await later[0]
        self.assertEqual(seen[0].json(), 1)

    async def test_rejects_writes_while_the_line_is_a_timeout_behind(self):
        async with connect_async(URLS[0]) as client:
            ahead = asyncio.gather(client.put("behind", 1), client.put("behind", 2))
            await asyncio.sleep(0)
            with mock.patch("time.clock_gettime", lambda clock, read=time.clock_gettime: read(clock) + 31):
                with self.assertRaisesRegex(repram.Busy, "already waited"):
                    await client.put("behind", 3)
            await ahead

    async def test_tasks_take_turns_and_may_be_cancelled(self):
        client = connect_async(URLS[0])
        calls = []
        started = asyncio.Event()
        self.addAsyncCleanup(client.close)

        async def hang(_):
            started.set()
            await asyncio.Event().wait()

        async def count(entry):
            calls.append(entry)
            return increment(entry)

        first = asyncio.ensure_future(client.update("tasks", hang))
        rest = asyncio.gather(*(client.update("tasks", count) for _ in range(40)))
        await started.wait()
        first.cancel()
        self.assertEqual([updated.value for updated in await rest], list(range(1, 41)))
        self.assertEqual(len(calls), 40)
        self.assertEqual((await client.update("tasks", increment)).value, 41)


class Holds(unittest.IsolatedAsyncioTestCase):
    async def test_every_change_can_skip_the_hold(self):
        def calls(client):
            yield client.create("no-hold", 1, hold=False)
            yield client.replace("no-hold", 2, etag="*", ttl=60, hold=False)
            yield client.update("no-hold", lambda _: 3)
            yield client.delete("no-hold", hold=False)

        with mock.patch.object(Nodes, "ask", autospec=True, side_effect=Nodes.ask) as ask:
            with repram.connect(URLS[0]) as client:
                self.assertTrue(all(calls(client)))
                self.assertFalse(client.delete("no-hold", hold=False))
            async with repram.connect_async(URLS[0]) as client:
                self.assertTrue(all([await call for call in calls(client)]))
        changes = [call.args[1] for call in ask.call_args_list if call.args[1].changes]
        self.assertEqual(["hold=false" in call.path for call in changes], [True] * 9)

    async def test_a_write_asks_for_a_long_hold_only_if_told_to(self):
        def calls(client, key):
            yield client.create(key, 1, hold=True)
            yield client.replace(key, 2, etag="*", hold=True)
            yield client.update(key, increment, hold=True)
            yield client.replace(key, 4, etag="*")
            yield client.delete(key)
            yield client.create(key, 5)

        with mock.patch.object(Nodes, "ask", autospec=True, side_effect=Nodes.ask) as ask:
            with repram.connect(URLS[0]) as client:
                self.assertTrue(all(calls(client, "held")))
            async with repram.connect_async(URLS[0]) as client:
                self.assertTrue(all([await call for call in calls(client, "held async")]))
        paths = [call.args[1].path for call in ask.call_args_list if call.args[1].changes]
        self.assertEqual([path.partition("hold=")[2] for path in paths], (["true"] * 3 + [""] * 3) * 2)


class CacheValues(unittest.IsolatedAsyncioTestCase):
    async def test_put_marks_a_cache_value(self):
        with mock.patch.object(Nodes, "ask", autospec=True, side_effect=Nodes.ask) as ask:
            with repram.connect(URLS[0]) as client:
                client.put("cached", 1)
                client.put("cached", 2, cache=True)
                self.assertRaises(repram.BadUsage, client.put, "cached", 3, cache="no")
            async with repram.connect_async(URLS[0]) as client:
                self.assertEqual((await client.put("cached", 4, 600, cache=True)).ttl, 600)
        queries = [call.args[1].path.partition("?")[2] for call in ask.call_args_list]
        self.assertEqual(queries, ["", "cache=true", "ttl=exact:600&cache=true"])
