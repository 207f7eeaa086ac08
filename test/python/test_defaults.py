"""Tests that a call with default options is right, or raises. Most tests run with both clients."""

import asyncio
import functools
import os
import pickle
import signal
import time
import unittest
from contextlib import contextmanager
from unittest import mock

import repram
from repram import connect, connect_async
from support import NODES, URLS, patience, result, served, sessions_only, stand_in

DAY = 86_400


def with_both(test):
    """Passes the test a function that connects, and a key of its own."""

    @functools.wraps(test)
    async def run(self):
        for make in (connect, connect_async):

            def client(urls, make=make, **options):
                made = make(urls, **options)
                self.addCleanup(made._calls.close)
                return made

            with self.subTest(make.__name__):
                await test(self, client, f"{test.__name__}.{make.__name__}")

    return run


async def listed(items):
    return [item async for item in items] if hasattr(items, "__aiter__") else list(items)


def reads_of(client, key):
    """Returns every kind of read. Each gives a true value if it finds the key."""
    single = (client.get, client.get_json, client.get_bytes, client.get_entry, client.get_info, client.exists)
    return [
        *(functools.partial(read, key) for read in single),
        lambda **options: client.get_many([key], **options),
        lambda **options: listed(client.keys(key, **options)),
        lambda **options: listed(client.list(key, **options)),
        lambda **options: listed(client.list(key, values=True, **options)),
        lambda **options: client.wait(key, 0, **options),
    ]


@contextmanager
def frozen(*nodes):
    for node in nodes:
        os.kill(node["pid"], signal.SIGSTOP)
    try:
        yield
    finally:
        for node in nodes:
            os.kill(node["pid"], signal.SIGCONT)


class Case(unittest.IsolatedAsyncioTestCase):
    async def error_of(self, code, call, *arguments, **options):
        with self.assertRaises(repram.ClientError) as raised:
            await result(call(*arguments, **options))
        self.assertEqual(raised.exception.code, code, raised.exception)
        return raised.exception


class Healthy(Case):
    @with_both
    async def test_every_read_sees_a_change_through_another_node(self, client, key):
        writer = client(URLS[0])
        for read in reads_of(client(URLS[2]), key):
            await result(writer.put(key, 1))
            self.assertTrue(await result(read()))
            await result(writer.delete(key))
            self.assertFalse(await result(read()))

    @with_both
    async def test_a_lock_protects_a_read_and_a_write(self, client, key):
        workers = [client(url) for url in URLS]
        for worker in workers * 3:
            with connect(URLS[0]) as holder, holder.claim(f"locks/{key}"):
                await result(worker.put(key, (await result(worker.get_json(key)) or 0) + 1))
        self.assertEqual(await result(workers[0].get_json(key)), 9)

    @with_both
    async def test_a_ttl_is_the_one_that_was_asked_for(self, client, key):
        own = client(URLS)
        self.assertEqual((await result(own.put(key, 1, "1s"))).ttl, 1)
        self.assertEqual((await result(own.put(key, 1, "30d"))).ttl, 30 * DAY)
        self.assertEqual((await result(own.create(f"{key}/once", 1, "30d"))).ttl, 30 * DAY)
        self.assertGreater((await result(own.increment(f"{key}/quota", initial_ttl="30d"))).expires_in, 29 * DAY)
        self.assertEqual((await result(own.queue(key).add(1, ttl="30d"))).ttl, 30 * DAY)
        self.assertEqual((await result(own.queue(key).add(1))).ttl, DAY)
        self.assertIn(str(400 * DAY), str(await self.error_of("ttl_too_long", own.put, key, 1, "401d")))

    @with_both
    async def test_a_lock_above_a_day_is_refused(self, client, key):
        own = client(URLS)
        claim = own.claim if isinstance(own, repram.Repram) else lambda *given: own.claim(*given).__aenter__()
        await self.error_of("ttl_too_long", claim, key, DAY + 1)

    @with_both
    async def test_add_many_raises_unless_every_task_is_queued(self, client, key):
        queue = client(URLS).queue(key)
        error = await self.error_of("tasks_not_added", queue.add_many, ["a", "x" * 70_000, "b"])
        self.assertRegex(str(error), "1 of 3 tasks.*at most")
        self.assertEqual([each.added for each in pickle.loads(pickle.dumps(error)).results], [True, False, True])
        self.assertEqual((await result(queue.stats())).waiting, 2)

    def test_counts_tasks_that_expire_without_having_run(self):
        with connect(URLS) as client:
            queue = client.queue("expiring")
            queue.add("stays")
            queue.add_many(range(3), ttl=1)
            while queue.stats().expired < 3:
                time.sleep(0.1)
            self.assertEqual([(each.waiting, each.expired) for each in client.queues("expiring")], [(1, 3)])

    @with_both
    async def test_only_force_changes_a_lock(self, client, key):
        own = client(URLS[0])
        changes = [
            lambda key, **options: own.put(key, "x", **options),
            lambda key, **options: own.replace(key, "x", etag="*", **options),
            lambda key, **options: own.update(key, lambda _: "x", **options),
            lambda key, **options: own.delete(key, **options),
        ]
        with connect(URLS[0]) as holder:
            for number, change in enumerate(changes):
                held = holder.claim(f"{key}/{number}", 600)
                await self.error_of("key_is_lock", change, held.key)
                self.assertIsNone(await result(own.create(held.key, "x")))
                self.assertTrue(await result(change(held.key, force=True)))

    def test_an_increment_of_a_lock_is_refused(self):
        with connect(URLS[0]) as client, client.claim("no-counter", 60):
            self.assertRaisesRegex(repram.Refused, "the key is a lock", client.increment, "no-counter")

    def test_a_renewed_lock_stays_marked(self):
        with connect(URLS[0]) as client:
            with client.claim("renewed", 6):
                client.wait("renewed", after=client.get_entry("renewed"))
                with self.assertRaises(repram.Refused) as raised:
                    client.put("renewed", "x")
            self.assertEqual(raised.exception.code, "key_is_lock")
            client.put("renewed", "x")


class SmallNode(Case):
    @with_both
    async def test_add_many_raises_if_the_node_is_full(self, client, key):
        queue = client(URLS).queue(key)
        error = await self.error_of("tasks_not_added", queue.add_many, ["x" * 20_000] * 60)
        self.assertEqual((await result(queue.stats())).waiting, sum(each.added for each in error.results))
        await result(queue.clear())


class NoMajority(Case):
    """Two of three nodes are frozen during a part of each test. The nodes' write timeout is short."""

    @with_both
    async def test_only_calls_that_accept_the_own_copy_return(self, client, key):
        own = client(URLS[0], timeout=3)
        offline = client(URLS[0], quorum=False)
        await result(client(URLS[0]).create(key, 1))
        with frozen(*NODES[1:]):
            for read in reads_of(own, key):
                self.assertTrue(await result(read(quorum=False)))
            for read in reads_of(offline, key):
                self.assertTrue(await result(read()))

            def failure(read):
                self.assertRaises((repram.Busy, repram.NotReachable), lambda: asyncio.run(result(read())))

            await asyncio.gather(*(asyncio.to_thread(failure, read) for read in reads_of(own, key)))
            self.assertFalse((await result(offline.put(key, 2))).quorum)
            patient = client(URLS[0])
            self.assertFalse((await result(patient.put(key, 3, quorum=False))).quorum)
            error = await self.error_of("unconfirmed", client(URLS[0], timeout=7).put, key, 4)
            self.assertIsInstance(error, repram.OutcomeUnknown)
            self.assertIn("may still take effect", str(error))
        self.assertIsNotNone(await result(patient.wait(key, 60)))
        await result(patient.delete(key))
        self.assertIsNone(connect(URLS[1]).get(key))

    async def test_waits_and_keep_outlast_the_outage(self):
        blocking = connect(URLS[0], timeout=1)
        other = connect_async(URLS[0], timeout=1)
        failures = asyncio.Queue()
        can_survive = repram._waiting.Wait.can_survive
        loop = asyncio.get_running_loop()

        def spy(wait, error):
            loop.call_soon_threadsafe(failures.put_nowait, error)
            return can_survive(wait, error)

        with blocking, connect(URLS[0]) as keeper, mock.patch("repram._waiting.Wait.can_survive", spy):
            keeper.create("formed", 1)
            presence = keeper.keep("kept", 1, ttl=9)
            with frozen(*NODES[1:]), self.assertLogs("repram") as logs:
                waits = asyncio.gather(asyncio.to_thread(blocking.wait, "later"), other.wait("later"))
                for _ in range(4):
                    await asyncio.wait_for(failures.get(), 30)
                while not any("Unconfirmed" in line for line in logs.output):  # noqa: ASYNC110
                    await asyncio.sleep(0.05)
            while presence.error:  # noqa: ASYNC110
                await asyncio.sleep(0.05)
            keeper.create("later", "x")
            self.assertEqual([entry.text() for entry in await waits], ["x", "x"])
            await other.close()


class Weak(Case):
    """The nodes run with `--write-timeout 0`, and two of the three are frozen."""

    @with_both
    async def test_default_calls_use_the_own_copy(self, client, key):
        own = client(URLS[0])
        with frozen(*NODES[1:]):
            self.assertFalse((await result(own.put(key, 1))).quorum)
            for read in reads_of(own, key):
                self.assertTrue(await result(read()))
            await self.error_of("unconfirmed", own.put, key, 1, quorum=True)


class Restart(Case):
    """A lone node with default settings restarts between the two tests."""

    @with_both
    async def test_before(self, client, _):
        await result(client(URLS).update("plan", lambda _: "first", ttl="1d"))
        with mock.patch("repram._lease.ClaimLease.finish"), connect(URLS) as holder:
            holder.claim("report", "10m", wait=0)

    @with_both
    async def test_after(self, client, _):
        own = client(URLS, timeout=10)
        self.assertTrue(await result(own.update("plan", lambda _: "second")))
        self.assertTrue(await result(own.delete("plan")))
        with connect(URLS, timeout=1) as other:
            try:
                self.assertIsNone(other.claim("report", wait=0))
            except repram.Busy as error:
                self.assertEqual(error.code, "blocked")


class Requests(Case):
    @with_both
    async def test_an_upstream_node_gets_ordinary_ttls_and_its_202_is_unconfirmed(self, client, key):
        ttls = []
        statuses = [202, 202, 201, 201, 201]

        def respond(method, path):
            if method == "PUT":
                ttls.append(path.partition("ttl=")[2])
                return statuses.pop(0) if statuses else 202, {}, ""
            return 200, {"X-Original-TTL": max(300, int(ttls[-1]))}, ""

        with patience(), served(stand_in(respond)) as url:
            own = client(url)
            self.assertEqual([(await result(own.put(key, 1, 600))).ttl for _ in range(2)], [600, 600])
            self.assertEqual(ttls, ["exact:600", "600", "600", "600"])
            await self.error_of("option_ignored", own.put, key, 1, 5, exact_ttl=True)
            self.assertFalse((await result(own.put(key, 1, 600, quorum=False))).quorum)
            await self.error_of("unconfirmed", client(url, timeout=1).put, key, 1)

    def test_a_wait_in_a_session_is_current_unless_it_accepts_the_own_copy(self):
        modes = []
        encode = repram._sessions.poll_call
        spy = mock.patch("repram._sessions.poll_call", lambda *given: modes.append(encode(*given)[5]) or encode(*given))
        with spy, sessions_only(), connect(URLS) as client:
            for quorum, expected in ((None, 1), (False, 0)):
                modes.clear()
                self.assertIsNone(client.wait("never", 3, quorum=quorum))
                self.assertEqual(set(modes), {expected})
