"""Tests of the asyncio client."""

import asyncio
import json
import os
import pickle
import threading
import unittest
from unittest import mock

import repram
from repram import connect, connect_async
from support import URLS, calls_ended, clock_ahead, failing_over, increment, run_program, served, way_to_node


class Async(unittest.IsolatedAsyncioTestCase):
    async def asyncSetUp(self):
        self.repram = failing_over(self, connect_async)
        self.addAsyncCleanup(self.repram.close)

    async def test_has_every_call(self):
        public = [{name for name in vars(kind) if name[0] != "_"} for kind in (repram.Repram, repram.AsyncRepram)]
        self.assertEqual(*public)
        client = self.repram
        first = await client.create("async/a", {"n": 1})
        self.assertEqual(await client.get_json("async/a", quorum=True), {"n": 1})
        self.assertEqual((await client.replace("async/a", "2", etag=first, ttl=60)).ttl, 60)
        self.assertEqual(await client.get_bytes("async/a", quorum=True), b"2")
        self.assertEqual([key async for key in client.keys("async/")], ["async/a"])
        self.assertEqual([info.size async for info in client.list("async/")], [1])
        self.assertTrue(await client.exists("async/a"))
        changes = client.watch("async/", existing=True)
        self.assertEqual((await changes.__anext__()).version, (await client.get_entry("async/a")).version)
        self.assertFalse(await client.delete("async/a", etag=first))
        self.assertTrue(await client.delete("async/a"))
        while (await changes.__anext__()).kind != "deleted":
            pass
        await changes.aclose()
        with self.assertRaises(repram.BadUsage):
            await client.get("")

    async def test_writes_to_a_key_take_effect_in_order(self):
        writes = [self.repram.put("async order", step) for step in range(30)]
        await asyncio.gather(*writes, self.repram.update("async order", increment), self.repram.put("async other", 1))
        self.assertEqual(await self.repram.get_json("async order", quorum=True), 30)

    async def test_the_function_of_an_update_may_write_too(self):
        await self.repram.put("async zero", 0)

        async def delete(entry):
            await self.repram.delete("async zero")

        async def count(entry):
            return (await self.repram.update("async nested", increment)).value

        self.assertIsNone(await self.repram.update("async zero", delete))
        self.assertIsNone(await self.repram.get("async zero", quorum=True))
        updated = await asyncio.gather(*(self.repram.update(f"async outer/{n}", count) for n in range(70)))
        self.assertEqual(sorted(result.value for result in updated), list(range(1, 71)))

    async def test_the_timeout_of_a_watch_starts_with_its_loop(self):
        client = connect_async(URLS[0])
        self.addAsyncCleanup(client.close)
        await client.put("async late/a", 1)
        changes = client.watch("async late/", existing=True, timeout=5)
        with clock_ahead(6):
            self.assertEqual((await changes.__anext__()).key, "async late/a")
            await changes.aclose()

    def test_a_blocking_listing_outlives_an_event_loop(self):
        client = connect(URLS[0])
        for name in "abc":
            client.put(f"async listed/{name}", 1)
        keys = client.keys("async listed/")

        async def first():
            return next(keys)

        thread = threading.Thread(target=asyncio.run, args=(first(),))
        thread.start()
        thread.join()
        self.assertEqual(list(keys), ["async listed/b", "async listed/c"])

    def test_every_error_can_be_pickled(self):
        kinds = [kind for kind in vars(repram).values() if isinstance(kind, type) and issubclass(kind, Exception)]
        for kind in (kind for kind in kinds if kind.__module__ == "repram"):
            error = kind("why", 403, "words", False, 2) if issubclass(kind, repram.Refused) else kind("why")
            copy = pickle.loads(pickle.dumps(error))
            self.assertEqual((type(copy), str(copy), vars(copy)), (kind, "why", vars(error)))

    def test_many_calls_share_a_few_sockets_and_need_no_thread(self):
        # A slow node, a host name and `close` do need threads. The profiler sees every call into C, so it also finds
        # threads that end at once or bypass `threading`.
        program = """if True:
            import asyncio, collections, json, sys, repram, support
            called = collections.Counter()
            def count(frame, event, function):
                if event == "c_call":
                    called[function.__name__] += 1
            def threads():
                return called["start_new_thread"] + called["start_joinable_thread"]
            async def main():
                client = repram.connect_async(support.URLS[0])
                await client.put("async many", "x")
                return await asyncio.gather(*(client.get("async many") for _ in range(300)))
            with support.patience():
                sys.setprofile(count)
                values = asyncio.run(main())
            for_calls = threads()
            repram._io.in_thread(int).result()
            repram._io.in_background(int)
            print(json.dumps([values, called["connect"], for_calls, threads() - for_calls]))
        """
        values, sockets, threads, deliberate_threads = json.loads(run_program(program))
        self.assertEqual(values, ["x"] * 300)
        self.assertIn(sockets, range(1, repram._pool.MAX_CALLS + 1))
        self.assertEqual((threads, deliberate_threads), (0, 2))

    async def test_reads_and_writes_a_large_value(self):
        value = os.urandom(3_000_000)
        await self.repram.put("async large", value)
        self.assertEqual(await self.repram.get_bytes("async large"), value)

    async def test_waits_never_block_writes(self):
        keys = [f"answers/{number}" for number in range(repram._pool.MAX_CALLS + 8)]
        calls = [*map(self.repram.wait, keys), *(self.repram.put(key, key) for key in keys)]
        self.assertEqual([result.key for result in await asyncio.gather(*calls)], keys * 2)

    async def test_cancelling_or_closing_ends_the_threads(self):
        async def watch():
            return [change async for change in self.repram.watch("never")]

        async def claim():
            async with self.repram.claim("async taken"):
                pass

        with connect(URLS).claim("async taken"):
            cancelled = [asyncio.create_task(call) for call in (self.repram.wait("never"), watch(), claim())]
            await self.repram.get("never")
            for task in cancelled:
                task.cancel()
            await asyncio.wait(cancelled)
            await calls_ended()
        waiting = asyncio.gather(self.repram.wait("never"), watch(), return_exceptions=True)
        await self.repram.get("never")
        await self.repram.close()
        self.assertEqual(list(map(str, await waiting)), ["the client was closed", "[]"])
        with self.assertRaisesRegex(repram.ClientError, "closed"):
            await self.repram.get("never")

    async def test_releases_a_claim_that_is_granted_after_cancellation(self):
        granted = threading.Event()
        cancelled = threading.Event()
        noticed = threading.Event()
        next_wait = repram._request.Attempt.next_wait

        def delay(method):
            if method == "PUT":
                granted.set()
                cancelled.wait()
                noticed.wait()

        def spy(attempt, waited):
            if attempt.call.method == "PUT" and attempt.call.limits.stop.is_set():
                noticed.set()
            return next_wait(attempt, waited)

        with served(way_to_node(delay)) as url, mock.patch.object(repram._request.Attempt, "next_wait", spy):
            async with connect_async(url) as client:
                task = asyncio.create_task(client.claim("async late").__aenter__())
                await asyncio.to_thread(granted.wait)
                task.cancel()
                await asyncio.wait([task])
                cancelled.set()
                await calls_ended()
                self.assertIsNone(await client.get("async late", quorum=True))

    async def test_releases_a_cancelled_claim_whose_response_is_lost(self):
        granted = threading.Event()
        cancelled = threading.Event()
        with served(way_to_node(lambda method: method == "PUT" and (granted.set() or cancelled.wait()))) as url:
            async with connect_async(url) as client:
                task = asyncio.create_task(client.claim("async unanswered").__aenter__())
                await asyncio.to_thread(granted.wait)
                task.cancel()
                await asyncio.wait([task])
                cancelled.set()
                await calls_ended()
                self.assertIsNone(await client.get("async unanswered", quorum=True))

    def test_program_releases_the_claims_of_cancelled_tasks_before_it_ends(self):
        program = """if True:
            import asyncio, threading, repram
            granted, write, delete = threading.Event(), repram._calls.Calls.write, repram._calls.Calls.delete
            # Both requests are still running when the main thread ends.
            async def late_write(client, key, *rest):
                written = await write(client, key, *rest)
                if key == "exit taking":
                    granted.set()
                    threading.main_thread().join()
                return written
            repram._calls.Calls.write = late_write
            repram._calls.Calls.delete = lambda *given: threading.main_thread().join() or delete(*given)
            async def hold(key, holding):
                async with repram.connect_async().claim(key):
                    holding.set()
                    await asyncio.Event().wait()
            async def main():
                holding = asyncio.Event()
                tasks = [asyncio.create_task(hold(key, holding)) for key in ("exit holding", "exit taking")]
                await holding.wait()
                await asyncio.to_thread(granted.wait)
                tasks[0].cancel()
            asyncio.run(main())
        """
        run_program(program)
        with connect(URLS) as client:
            self.assertEqual([key for key in ("exit holding", "exit taking") if client.get(key, quorum=True)], [])

    async def test_claims(self):
        with self.assertRaises(KeyError):
            async with self.repram.claim("async claim") as held, self.repram.try_claim("async claim") as second:
                self.assertEqual((held.held, second), (True, None))
                raise KeyError
        self.assertFalse(await held.wait_lost())
        with self.assertRaises(repram.ClaimLost):
            async with self.repram.try_claim("async claim", ttl=1) as held:
                await self.repram.put("async claim", "by somebody", force=True)
                self.assertTrue(await held.wait_lost())

    def test_program_ends_while_calls_wait(self):
        program = """if True:
            import asyncio, repram
            async def main():
                client = repram.connect_async()
                waiting = asyncio.create_task(client.wait("never"))
                print(await client.get("never"), waiting.done())
            asyncio.run(main())
        """
        self.assertEqual(run_program(program), "None False\n")
