"""Tests of how the Python client waits for claims and tasks."""

import asyncio
import threading
import unittest
from concurrent.futures import ThreadPoolExecutor
from unittest import mock

import repram
from support import EMPTY, URLS, served, way_to_node


class Lines(unittest.TestCase):
    def setUp(self):
        self.name = self._testMethodName
        self.client = repram.connect(URLS[0])
        self.addCleanup(self.client.close)
        self.jobs = self.client.queue(self.name)
        self.stop = threading.Event()

    def work(self, count, fn=lambda _: None, concurrency=1, rewrite=lambda path: path, loses=lambda _: False):
        """Runs `count` tasks through a proxy, each in its first attempt. Returns the paths of the requests."""
        paths, attempts = [], []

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
        order, entered, enter = [], threading.Semaphore(0), repram._lines.Line.enter

        def claim(number):
            with self.client.claim(self.name, wait=20):
                order.append(number)

        held = self.client.claim(self.name)
        line = self.client._calls.line("claim", self.name, repram._claims._POLLERS)
        spy = mock.patch.object(line, "enter", lambda *it: entered.release() or enter(line, *it))
        with spy, ThreadPoolExecutor(4) as threads:
            for number in range(4):
                threads.submit(claim, number)
                self.assertTrue(entered.acquire(timeout=20))
            held.release()
            claim(4)
        self.assertEqual(order, [0, 1, 2, 3, 4])

    def test_claims_without_a_line(self):
        held, paths = self.client.claim(self.name), []

        def rewrite(path):
            paths.append(path)
            if path.startswith("/v1/turn"):
                held.release()
            return path.replace("/v1/turn", "/v1/unknown").replace("wait=20s", "wait=0")

        with served(way_to_node(path=rewrite)) as url, repram.connect(url) as client:
            self.assertIsNone(client.claim(self.name, wait=0))
            self.assertTrue(client.claim(self.name, wait=20).held)
        self.assertEqual(["in_line" in path for path in paths if "ttl=" in path], [False, True, False])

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
        waiting, counts, take = set(), [], repram._task_lease.TaskLease.take

        async def spy(lease, make, wait, limits):
            if wait:
                waiting.add(lease)
                counts.append(len(waiting))
            try:
                return await take(lease, make, wait, limits)
            finally:
                waiting.discard(lease)

        async def main():
            full, running = asyncio.Event(), []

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
