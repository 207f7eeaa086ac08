"""Tests of queues."""

import asyncio
import itertools
import json
import signal
import threading
import unittest
from unittest import mock

import repram
from repram import connect, connect_async
from support import EMPTY, URLS, refusing, served, stand_in, way_to_node


class Queues(unittest.TestCase):
    def setUp(self):
        self.repram = connect(URLS)
        self.addCleanup(self.repram.close)
        self.jobs = self.repram.queue(self._testMethodName)

    def test_a_block_finishes_or_retries_its_task(self):
        self.assertIsNone(self.jobs.take(wait=0.01))
        added = [self.jobs.add({"n": n}, id="a b/+é", max_attempts=2).added for n in (1, 2)]
        self.assertEqual(added, [True, False])
        with self.jobs.take() as first:
            self.assertTrue(first.retry())
        with self.assertRaises(KeyError), self.jobs.take() as second:
            raise KeyError
        self.assertGreater(second.fence, first.fence)
        (aside,) = self.jobs.list_set_aside()
        self.assertEqual((aside.attempts, aside.json()), (2, {"n": 1}))
        self.assertEqual([self.jobs.restore(aside.id) for _ in range(2)], [True, False])
        with self.jobs.take() as task:
            self.assertEqual((task.attempts, task.held, first.done()), (1, True, False))
        self.assertEqual((self.jobs.stats(), task.held, task.lost.is_set()), (EMPTY, False, False))

    def test_finds_a_running_task_and_puts_it_back(self):
        with connect(URLS, name="ada") as client:
            self.jobs.add("x", id="a")
            self.jobs.add("y", id="b", delay=600)
            first = client.queue(self.jobs.name).take()
            listed = [(task.id, task.state, task.worker, task.text()) for task in self.jobs.list_tasks()]
            self.assertEqual(listed, [("a", "running", "ada", "x"), ("b", "delayed", None, "y")])
            status = self.jobs.get("a")
            self.assertEqual(status.task.text(), "x")
            self.assertEqual([self.jobs.requeue("a") for _ in range(2)], [True, False])
            with self.jobs.take() as second:
                self.assertFalse(self.jobs.requeue("a", attempt_id=status.attempt_id))
                self.assertEqual((second.attempts, first.done()), (1, False))
                second.set_aside()
            self.assertTrue(self.jobs.restore("a", ttl=600))
            self.assertEqual([task.id for task in self.jobs.list_tasks(state="waiting")], ["a"])

    def test_settles_lost_responses(self):
        losses = itertools.cycle([True, False])
        with served(way_to_node(lambda method: method == "POST" and next(losses))) as url, connect(url) as client:
            jobs = client.queue(self.jobs.name)
            self.assertTrue(jobs.add(b"\xff", id="one").added)
            self.assertTrue(jobs.take().retry())
            task = jobs.take()
            self.assertEqual((task.value, task.attempts, task.done()), (b"\xff", 2, True))
        self.assertEqual(self.jobs.stats(), EMPTY)

    def test_reports_an_add_that_it_cannot_settle(self):
        with served(refusing(504)) as url:
            self.assertRaises(repram.OutcomeUnknown, connect(url, timeout=1).queue("q").add, "x")

    def test_skips_a_lease_that_ran_out_and_notices_a_lost_one(self):
        leases = [3, 0]
        verbs = []

        def respond(_, path):
            verbs.append(path.split("?")[0].split("/")[-1])
            if verbs[-1] == "take":
                task = {"id": "a", "attempts": 1, "max_attempts": 5, "fence": 1, "waited_ms": 0, "value": ""}
                return 200, {}, json.dumps({"task": {**task, "lease": leases.pop()}})
            return (200, {}, '{"lease": 3}') if verbs.count("renew") < 2 else (409, {}, "Ended")

        with served(stand_in(respond)) as url, connect(url) as client:
            with (
                self.assertRaisesRegex(repram.ClaimLost, "nodes have ended"),
                client.queue("q").take(lease="1h") as task,
            ):
                self.assertTrue(task.lost.wait(20))
            self.assertFalse(task.done())
        self.assertEqual((verbs.count("take"), verbs.count("done")), (2, 0))

    def test_an_interrupted_take_uses_no_attempt(self):
        self.jobs.add("x")
        with mock.patch("json.loads", side_effect=KeyboardInterrupt):
            self.assertRaises(KeyboardInterrupt, self.jobs.take)
        self.assertEqual(self.jobs.take(wait=20).attempts, 1)

    def test_closing_the_client_or_dropping_the_task_gives_it_back(self):
        self.jobs.add("x")
        with connect(URLS) as client:
            task = client.queue(self.jobs.name).take()
        self.assertEqual((task.lost.is_set(), task.done()), (True, False))
        self.assertEqual([self.jobs.take(wait=20).attempts for _ in range(2)], [1, 2])

    def test_work_ends_if_its_function_needs_asyncio(self):
        with connect(URLS) as client:
            jobs = client.queue("needs-asyncio")
            jobs.add("one")
            self.assertRaisesRegex(repram.BadUsage, "connect_async", jobs.work, lambda _: asyncio.sleep(0))
            self.assertEqual(jobs.stats().set_aside, 0)

    def test_work_retries_and_finishes_its_tasks_after_ctrl_c(self):
        both = threading.Barrier(2, timeout=20)
        interrupted = threading.Event()

        def interrupt(*_):
            interrupted.set()
            raise KeyboardInterrupt

        def run(task):
            if task.attempts == 1:
                raise KeyError
            if both.wait() == 0:
                signal.raise_signal(signal.SIGINT)
            interrupted.wait(20)

        self.addCleanup(signal.signal, signal.SIGINT, signal.signal(signal.SIGINT, interrupt))
        self.jobs.add(1)
        self.jobs.add(2)
        with self.assertLogs("repram") as logs, self.assertRaises(KeyboardInterrupt):
            self.jobs.work(run, concurrency=2, retry_delay=0)
        self.assertEqual((len(logs.output), self.jobs.stats()), (2, EMPTY))

    def test_work_takes_no_task_if_ctrl_c_comes_while_it_starts(self):
        workers = []

        def start(work):
            workers.append(repram._io.in_thread(work))
            raise KeyboardInterrupt

        with mock.patch("repram._worker_threads.in_thread", start), mock.patch("repram._work.Work._worker") as worker:
            self.assertRaises(KeyboardInterrupt, self.jobs.work, print)
            workers[0].result()
        worker.assert_not_called()

    def test_skips_an_upstream_node_or_says_that_it_has_no_queues(self):
        with served(refusing(404)) as old:
            jobs = connect(old).queue("q")
            for call in (jobs.stats, jobs.take, lambda: jobs.add("x"), lambda: jobs.work(print, concurrency=2)):
                self.assertRaisesRegex(repram.Refused, "does not support queues", call)
            self.assertTrue(connect([old, URLS[0]]).queue(self.jobs.name).add("x").added)

    def test_rejects_bad_arguments(self):
        self.assertRaisesRegex(repram.BadUsage, "name", self.repram.queue, "a/b")
        self.assertRaisesRegex(repram.TooLarge, "61440", self.jobs.add, bytes(61441))
        self.assertRaisesRegex(repram.BadUsage, "max_attempts", self.jobs.add, "x", max_attempts=0)
        self.assertRaisesRegex(repram.BadUsage, "concurrency", self.jobs.work, print, concurrency=0)
        self.assertRaisesRegex(repram.BadUsage, "connect_async", self.jobs.work, asyncio.sleep)


class AsyncQueues(unittest.IsolatedAsyncioTestCase):
    async def asyncSetUp(self):
        client = connect_async(URLS)
        self.addAsyncCleanup(client.close)
        self.jobs = client.queue(self._testMethodName)

    async def test_idle_workers_block_no_other_call(self):
        stop = asyncio.Event()
        errors = []

        async def run(task):
            if task.attempts == 1:
                raise asyncio.CancelledError
            stop.set()

        async def add():
            await self.jobs.stats()
            await self.jobs.add("x")

        with mock.patch.object(repram._calls, "MAX_CALLS", 1):
            work = self.jobs.work(run, concurrency=3, stop=stop, retry_delay=0, on_error=lambda *it: errors.append(it))
            await asyncio.wait_for(asyncio.gather(work, add()), 15)
        self.assertEqual((len(errors), await self.jobs.stats()), (1, EMPTY))

    async def test_cancelled_work_gives_its_task_back(self):
        async def run(_):
            work.cancel()
            await asyncio.Event().wait()

        await self.jobs.add("x")
        work = asyncio.create_task(self.jobs.work(run))
        with self.assertRaises(asyncio.CancelledError):
            await work
        async with await self.jobs.take(wait=20) as task:
            self.assertEqual(task.attempts, 1)
        self.assertEqual((await task.wait_lost(), await self.jobs.stats()), (False, EMPTY))

    async def test_a_cancelled_take_uses_no_attempt(self):
        loop = asyncio.get_running_loop()
        await self.jobs.add("x")
        with served(way_to_node(lambda method: method == "POST" and loop.call_soon_threadsafe(take.cancel))) as url:
            take = asyncio.create_task(connect_async(url).queue(self.jobs.name).take())
            with self.assertRaises(asyncio.CancelledError):
                await take
            async with await self.jobs.take(wait=20) as task:
                self.assertEqual(task.attempts, 1)
