"""Tests of what `work` does if its function outlasts the lease."""

import asyncio
import json
import threading
import unittest
from contextlib import contextmanager

from repram import ClaimLost, connect, connect_async
from support import patience, served, stand_in

# The answer to the renewals of the first task, and the code that the program then sees.
LOSSES = {
    "ended": (409, "lease_lost", "lease_lost"),
    "requeued": (409, "task_requeued", "lease_lost"),
    "cancelled": (409, "task_cancelled", "task_cancelled"),
    "run out": (503, "unavailable", "lease_lost"),
}


@contextmanager
def node(status, code):
    """Yields the URL of a node that refuses all calls on its first task, and the ids of the tasks that it finishes."""
    tasks = iter([("first", 1), ("second", 3600)])
    finished = []

    def respond(_method, path):
        if "/take" in path:
            id, lease = next(tasks)
            task = {"id": id, "value": "", "attempts": 1, "max_attempts": 3, "fence": 1, "lease": lease, "waited_ms": 0}
            return 200, {}, json.dumps({"task": task})
        if "id=first" in path:
            return status, {"X-REPRAM-Error": code}, "no"
        if "/done" in path:
            finished.append("second")
        return 200, {}, "{}"

    with patience(), served(stand_in(respond)) as url:
        yield url, finished


class Workers(unittest.TestCase):
    def setUp(self):
        self.stop = threading.Event()
        self.errors = []
        self.options = {"stop": self.stop, "on_error": lambda error, task: self.errors.append((error, task.id))}

    def assert_reported(self, code):
        ((error, id),) = self.errors
        self.assertEqual((type(error), error.code, id), (ClaimLost, code, "first"))

    def work_in_threads(self, url):
        """The first task hangs until `work` has returned."""
        ended = threading.Event()
        threads = []

        def run(task):
            threads.append(threading.current_thread())
            if task.id == "first":
                ended.wait()
                raise KeyError
            self.stop.set()

        with connect(url) as client:
            client.queue("q").work(run, **self.options)
        ended.set()
        for thread in threads:
            thread.join()

    async def work_in_tasks(self, url):
        """Returns once the first task's function has been cancelled."""
        cancelled = asyncio.Event()

        async def run(task):
            if task.id == "first":
                try:
                    await asyncio.Event().wait()
                finally:
                    cancelled.set()
            self.stop.set()

        async with connect_async(url) as client:
            await client.queue("q").work(run, **self.options)
        await cancelled.wait()

    def test_a_worker_leaves_a_function_that_hangs(self):
        kinds = {"threads": self.work_in_threads, "asyncio": lambda url: asyncio.run(self.work_in_tasks(url))}
        for name, (status, sent, code) in LOSSES.items():
            for kind, work in kinds.items():
                self.setUp()
                with self.subTest(name, kind=kind), node(status, sent) as (url, finished):
                    work(url)
                    self.assert_reported(code)
                    self.assertEqual(finished, ["second"])

    def test_a_stopping_worker_leaves_it_too(self):
        ended = threading.Event()
        self.addCleanup(ended.set)
        with node(409, "lease_lost") as (url, _), connect(url) as client:
            client.queue("q").work(lambda _: self.stop.set() or ended.wait(), **self.options)
        self.assert_reported("lease_lost")

    def test_a_cancelled_worker_leaves_a_function_that_ignores_the_cancellation(self):
        async def main(url):
            async def run(_):
                work.cancel()
                try:
                    await asyncio.Event().wait()
                except asyncio.CancelledError:
                    await asyncio.Event().wait()

            async with connect_async(url) as client:
                work = asyncio.create_task(client.queue("q").work(run))
                with self.assertLogs("repram"), self.assertRaises(asyncio.CancelledError):
                    await work

        with node(409, "lease_lost") as (url, _):
            asyncio.run(main(url))

    def test_a_worker_keeps_its_thread_from_task_to_task(self):
        threads = []

        def run(task):
            threads.append(threading.current_thread())
            task.done()
            if task.id == "second":
                self.stop.set()

        with node(409, "task_cancelled") as (url, _), connect(url) as client:
            client.queue("q").work(run, **self.options)
        self.assertEqual((threads, self.errors), ([threads[0]] * 2, []))
