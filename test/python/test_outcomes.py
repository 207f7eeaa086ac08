"""Tests of a task's way from start to finish in the Python client."""

import asyncio
import builtins
import subprocess
import sys
import threading
import unittest
from unittest import mock

import repram
from support import FOLDER, OTHER_SECRET, SECRET, URLS


class Case(unittest.TestCase):
    def setUp(self):
        self.jobs = self.queue()

    def stored(self, error):
        id = self.jobs.add("").id
        with self.assertRaises(type(error)), self.jobs.take(wait=20):
            raise error
        return self.jobs.wait(id).error

    def queue(self, urls=URLS, **options):
        self.client = repram.connect(urls, **options)
        self.addCleanup(self.client.close)
        return self.client.queue(self._testMethodName, result_ttl="1m", max_attempts=1)


class Outcomes(Case):
    def program(self, text):
        start = f"import multiprocessing, os, repram, signal, sys, threading\nclient = repram.connect({URLS})\n"
        start += f"jobs, stop = client.queue({self.jobs.name!r}), threading.Event()\n"
        return subprocess.run([sys.executable, "-Bc", start + text], cwd=FOLDER, timeout=20, check=False)

    def test_an_error_names_its_causes(self):
        outer = RuntimeError("a")
        middle = ValueError("b")
        inner = OSError("c")
        outer.__cause__ = middle
        middle.__context__ = inner
        inner.__cause__ = outer
        self.assertEqual(self.stored(outer), "RuntimeError: a; caused by: ValueError: b; while handling: OSError: c")
        middle.__suppress_context__ = True
        self.assertEqual(self.stored(middle), "ValueError: b")
        if sys.version_info >= (3, 11):
            group = builtins.ExceptionGroup("all", [KeyError(n) for n in range(5)])
            self.assertRegex(self.stored(group), "; 1 of 5: KeyError: 0; .*; 3 of 5: KeyError: 2$")

    def test_an_error_keeps_only_the_message_or_the_name_and_code_of_a_dict(self):
        for fields, text in [({"message": "a"}, "a"), ({"name": "Http", "code": 7}, "Http (code 7)")]:
            id = self.jobs.add("").id
            self.jobs.take(wait=20).set_aside({**fields, "token": "secret"})
            self.assertEqual(self.jobs.wait(id).error, text)

    def test_work_reports_whatever_its_function_does(self):
        stop = threading.Event()
        errors = []
        functions = {
            "KeyError: 1": lambda: {}[1],
            "SystemExit": sys.exit,
            "StopIteration": lambda: next(iter([])),
            "too large": lambda: bytes(70000),
            "can't be saved": object,
            "time limit": stop.wait,
        }
        for id in functions:
            self.jobs.add("", id=id, time_limit=1 if id == "time limit" else None)
        self.jobs.add("", id="last")

        def run(task):
            return functions.get(task.id, lambda: [stop.set()])()

        self.jobs.work(run, stop=stop, on_error=lambda _, task: errors.append(task.id))
        self.assertEqual((errors, self.jobs.wait("last").result.json()), (list(functions), [None]))
        for id in functions:
            self.assertIn(id, self.jobs.get(id).error)

    def test_async_work_reports_too(self):
        async def run(task):
            if task.id == "hangs":
                await asyncio.Event().wait()
            return sys.exit() if task.id == "exits" else asyncio.sleep(0, "result")

        async def main():
            async with repram.connect_async(URLS) as client:
                jobs = client.queue(self.jobs.name, result_ttl=60, max_attempts=1)
                await jobs.add("", id="hangs", time_limit=1)
                for id in ("exits", "works"):
                    await jobs.add("", id=id)
                work = asyncio.create_task(jobs.work(run, on_error=lambda *_: None))
                self.assertEqual((await jobs.wait("works")).result.text(), "result")
                self.assertIn("passed its time limit", (await jobs.get("hangs")).error)
                self.assertIn("SystemExit", (await jobs.get("exits")).error)
                self.assertEqual(len(await client.queues(jobs.name)), 1)
                self.assertEqual((await jobs.cancel("hangs"), await jobs.clear()), (True, 1))
            await work

        asyncio.run(main())

    def test_postpones_sets_aside_and_cancels(self):
        jobs = self.jobs
        self.assertRaisesRegex(repram.NoSuchTask, "result_ttl", jobs.wait, "a")
        jobs.add("", id="a", max_attempts=5)
        self.assertEqual((jobs.take().postpone(), jobs.wait("a", timeout=0.01), jobs.get("b")), (True, None, None))
        jobs.take().set_aside("€" * 999)
        self.assertEqual([task.error for task in jobs.list_set_aside()], ["€" * 341])
        jobs.restore("a")
        with self.assertRaisesRegex(repram.ClaimLost, "cancelled"), jobs.take():
            self.assertTrue(jobs.cancel("a"))
        self.assertEqual(jobs.wait("a").state, "cancelled")
        jobs.add("", delay="2h")
        self.assertEqual((self.client.queues(jobs.name)[0].delayed, jobs.clear()), (1, 1))

    def test_ignores_a_result_that_nobody_wants(self):
        self.client.queue(self.jobs.name).add("")
        self.assertTrue(self.jobs.take().done(object()))

    def test_a_generator_finishes_no_task(self):
        def run(_):
            yield

        self.jobs.add("", id="a")
        for fn in (run, lambda _: run(None)):
            self.assertRaisesRegex(repram.BadUsage, "generator", self.jobs.work, fn)
        self.assertIn("generator", self.jobs.get("a").error)

    def test_a_deploy_uses_no_attempt(self):
        self.jobs.add("", id="a")
        self.program("""
signal.signal(signal.SIGTERM, lambda *_: sys.exit())
with jobs.take():
    signal.raise_signal(signal.SIGTERM)""")
        self.assertEqual(self.jobs.get("a").state, "waiting")
        self.queue().work(lambda _: self.client.close(), on_error=lambda *_: None)
        self.assertEqual(self.jobs.take().attempts, 1)

    def test_a_pool_ends_despite_the_sigterm_handler(self):
        self.jobs.add("", id="a")
        self.program("""
def run(_):
    with multiprocessing.get_context("fork").Pool(2) as pool:
        stop.set()
        return pool.apply(signal.getsignal, [signal.SIGTERM]) == signal.SIG_DFL
signal.signal(signal.SIGTERM, lambda *_: stop.set())
jobs.work(run, stop=stop)""")
        self.assertIs(self.jobs.get("a").result.json(), True)


class Encryption(Case):
    def test_a_long_error_keeps_its_cause(self):
        self.jobs = self.queue(secret=SECRET)
        error = RuntimeError("€" * 2000)
        error.__cause__ = OSError("refused")
        self.assertRegex(self.stored(error), "^RuntimeError: €{250,}; caused by: OSError: refused$")

    def test_encrypts_the_tasks_of_a_list(self):
        jobs = self.queue(secret=SECRET)
        jobs.add_many(["one", repram.NewTask("two", id="b"), "three"])
        with jobs.take() as first, jobs.take() as second, self.jobs.take() as third:
            self.assertEqual((first.text(), second.text()), ("one", "two"))
            self.assertRaises(repram.NotReadable, third.text)

    def test_encrypts_results_and_errors(self):
        jobs = self.queue(secret=SECRET)
        jobs.add("", id="a")
        jobs.take().done("private")
        jobs.add("", id="b")
        jobs.take().retry(error="é" * 999)
        self.assertEqual((jobs.get("a").result.text(), jobs.get("b").error), ("private", "é" * 490))
        for other in (self.jobs, self.queue(secret=OTHER_SECRET)):
            self.assertRaises(repram.NotReadable, other.get("a").result.text)
            self.assertIn("encrypted", other.get("b").error)


class FullNode(Case):
    RESULT = "r" * 60_000

    def setUp(self):
        super().setUp()
        self.ids = [self.jobs.add("").id for _ in range(2)]
        self.client.put("filler", "x" * 975_000)

    def test_work_waits_for_room(self):
        stop = threading.Event()
        errors = []

        def run(task):
            if task.id == self.ids[-1]:
                stop.set()
                return "small"
            return self.RESULT

        with mock.patch("logging.Logger.warning", side_effect=lambda *_: self.client.delete("filler")) as warning:
            self.jobs.work(run, stop=stop, on_error=lambda error, _: errors.append(error))
        self.assertEqual((errors, warning.call_count), ([], 1))
        self.assertEqual([self.jobs.get(id).result.text() for id in self.ids], [self.RESULT, "small"])

    def test_closing_ends_the_wait(self):
        task = self.jobs.take(wait=20)
        with mock.patch("logging.Logger.warning", side_effect=lambda *_: self.client.close()):
            self.assertRaisesRegex(repram.ClientError, "closed", task.done, self.RESULT)
