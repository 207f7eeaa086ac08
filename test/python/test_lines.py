"""Tests of how the Python client waits for claims and tasks."""

import asyncio
import itertools
import threading
import time
import unittest
from concurrent.futures import ThreadPoolExecutor
from unittest import mock

import repram
from support import EMPTY, URLS, served, stand_in, way_to_node


class Lines(unittest.TestCase):
    def setUp(self):
        self.name = self._testMethodName
        self.client = repram.connect(URLS[0])
        self.addCleanup(self.client.close)
        self.jobs = self.client.queue(self.name)
        self.stop = threading.Event()

    def work(self, count, fn=lambda _: None, concurrency=1, rewrite=lambda path: path, loses=lambda _: False):
        """Runs `count` tasks through a proxy, each in its first attempt. Returns the paths of the requests."""
        paths = []
        attempts = []

        def run(task):
            fn(task)
            attempts.append(task.attempts)
            if len(attempts) == count:
                self.stop.set()

        self.stop.clear()
        for _ in range(count):
            self.jobs.add("")
        way = way_to_node(lambda _: loses(paths), lambda path: paths.append(path) or rewrite(path))
        with served(way) as url, repram.connect(url) as client:
            client.queue(self.name).work(run, concurrency=concurrency, stop=self.stop, on_error=lambda *_: None)
        self.assertEqual(set(attempts), {1})
        return paths

    def test_serves_claims_in_order(self):
        order = []
        arrived = [threading.Event() for _ in range(4)]
        own = threading.local()
        wait = repram._claims._Waiter.wait
        follow = repram._claims._Waiter._follow

        def claim(number, event):
            own.event = event
            with self.client.claim(self.name, wait=60):
                order.append(number)

        held = self.client.claim(self.name)
        spies = mock.patch.multiple(
            repram._claims._Waiter,
            wait=lambda *given: own.event.set() or wait(*given),
            _follow=lambda *given: own.event.set() or follow(*given),
        )
        with spies, ThreadPoolExecutor(4) as threads:
            for number, event in enumerate(arrived):
                threads.submit(claim, number, event)
                self.assertTrue(event.wait(60))
            held.release()
            claim(4, threading.Event())
        self.assertEqual(order, [0, 1, 2, 3, 4])

    def test_delayed_requests_and_cancelled_calls_keep_the_order(self):
        order = []
        requests = itertools.count()

        def delay(path):
            if ("in_line" in path or path.startswith("/v1/turn")) and next(requests) % 2 == 0:
                time.sleep(0.05)
            return path

        async def claim(client, number):
            async with client.claim(self.name):
                order.append(number)

        async def main(url):
            async with repram.connect_async(url) as client:
                # The traceback of this error keeps the client's line for the key alive.
                refused = client.claim(self.name, "365d", exact_ttl=True).__aenter__()
                errors = await asyncio.gather(refused, return_exceptions=True)
                self.assertIsInstance(errors[0], repram.Refused)
                calls = [asyncio.create_task(claim(client, number)) for number in range(8)]
                await asyncio.sleep(0)
                calls.pop(3).cancel()
                await asyncio.gather(*calls)

        with served(way_to_node(path=delay)) as url:
            asyncio.run(main(url))
        self.assertEqual(order, [0, 1, 2, 4, 5, 6, 7])

    def test_a_later_caller_keeps_its_own_deadline(self):
        polled = threading.Event()
        way = way_to_node(path=lambda path: (path.startswith("/v1/turn") and polled.set()) or path)
        with served(way) as url, repram.connect(url) as client, ThreadPoolExecutor() as threads:
            with self.client.claim(self.name):
                first = threads.submit(client.claim, self.name)
                self.assertTrue(polled.wait(60))
                self.assertIsNone(client.claim(self.name, wait=0.1))
            self.assertTrue(first.result().held)

    def test_refused_callers_do_not_wait_for_each_other(self):
        attempts = itertools.count()
        together = threading.Barrier(3, timeout=60)

        def respond(*_):
            if next(attempts) > 0:
                together.wait()
            return 403, {}, "No"

        async def claim(client):
            with self.assertRaises(repram.Refused):
                async with client.claim(self.name):
                    pass

        async def main(url):
            async with repram.connect_async(url) as client:
                await asyncio.gather(*(claim(client) for _ in range(4)))

        with served(stand_in(respond)) as url:
            asyncio.run(main(url))

    def test_claims_without_a_line(self):
        held = self.client.claim(self.name)
        paths = []

        def rewrite(path):
            paths.append(path)
            if path.startswith("/v1/turn"):
                held.release()
            return path.replace("/v1/turn", "/v1/unknown").replace("wait=20s", "wait=0")

        with served(way_to_node(path=rewrite)) as url, repram.connect(url) as client:
            self.assertIsNone(client.claim(self.name, wait=0))
            self.assertTrue(client.claim(self.name, wait=20).held)
        self.assertEqual(["in_line" in path for path in paths if "ttl=" in path], [False, True, False])

    @mock.patch("repram._pool._OVERDUE", 60)
    def test_done_takes_the_next_task(self):
        verbs = [path.split("?")[0].split("/")[-1] for path in self.work(3)]
        self.assertEqual(verbs, ["take", "done", "done", "done"])

    def test_no_task_is_stranded_if_done_fails(self):
        self.work(3, loses=lambda paths: len(paths) == 2)
        self.work(3, rewrite=lambda path: path.replace("&next=", "&unknown="))
        self.work(3, lambda task: self.jobs.cancel(task.id))
        self.assertEqual(self.jobs.stats(), EMPTY)

    def test_a_stop_during_done_gives_the_next_task_back(self):
        self.work(2, loses=lambda paths: "&next=" in paths[-1] and self.stop.set())
        with self.jobs.take() as task:
            self.assertEqual(task.attempts, 1)

    def test_one_take_waits_and_all_slots_fill(self):
        waiting = set()
        counts = []
        take = repram._task_lease.TaskLease.take

        async def spy(lease, make, wait, limits):
            if wait:
                waiting.add(lease)
                counts.append(len(waiting))
            try:
                return await take(lease, make, wait, limits)
            finally:
                waiting.discard(lease)

        async def main():
            full = asyncio.Event()
            running = []

            async def run(task):
                running.append(task)
                if len(running) == 8:
                    full.set()
                await full.wait()

            async with repram.connect_async(URLS) as client:
                jobs = client.queue(self.name)
                await asyncio.gather(jobs.work(run, concurrency=12, stop=full), *map(jobs.add, range(8)))

        with mock.patch.object(repram._task_lease.TaskLease, "take", spy):
            asyncio.run(main())
            together = threading.Barrier(4, self.stop.set, 20)
            self.work(4, lambda _: together.wait(), 4)
        self.assertEqual((max(counts), self.jobs.stats()), (1, EMPTY))
