"""Tests of `add_many`, of calls that share a request, and of the mark on an add's first attempt."""

import asyncio
import json
import threading
import time
import unittest
from contextlib import contextmanager
from unittest import mock
from urllib.parse import parse_qsl

import repram
from repram import NewTask, connect, connect_async
from support import EMPTY, ODD, URLS, dead_node, patience, served, stand_in, way_to_node


def drained(queue):
    values = []
    while task := queue.take():
        with task:
            values.append(task.value)
    return values


def failed_results(queue, tasks, **options):
    try:
        queue.add_many(tasks, **options)
    except repram.TasksNotAdded as error:
        return error.results
    raise AssertionError("add_many returned")


class Lists(unittest.TestCase):
    def setUp(self):
        self.repram = connect(URLS)
        self.addCleanup(self.repram.close)
        self.jobs = self.repram.queue(self._testMethodName)

    def test_each_task_has_its_own_options_and_result(self):
        own = [NewTask("x", id="é/1", ttl=900), NewTask("later", delay=60), NewTask("never", delay=999)]
        results = failed_results(self.jobs, [ODD, b"\xff", None, *own, "x" * 70_000, object()], ttl=600, result_ttl=300)
        codes = [result.error and result.error.code for result in results]
        self.assertEqual(codes, [None] * 5 + ["invalid_request", "too_large", "bad_usage"])
        self.assertEqual([result.added for result in results], [True] * 5 + [False] * 3)
        self.assertEqual((results[0].ttl, results[3]), (600, repram.Added("é/1", True, 900, 300)))
        self.assertEqual([result.added for result in self.jobs.add_many([own[0], own[0]])], [False, False])
        self.assertCountEqual(drained(self.jobs), [ODD.encode(), b"\xff", b"null", b"x"])
        self.assertEqual((self.jobs.get(results[0].id).state, self.jobs.stats().delayed), ("done", 1))

    def test_needs_a_list(self):
        self.assertEqual(self.jobs.add_many(iter([])), [])
        for tasks in ("text", b"bytes", {"value": 1}, NewTask(1), None):
            self.assertRaises(repram.BadUsage, self.jobs.add_many, tasks)

    def test_splits_by_size_and_keeps_the_order(self):
        values = [bytes([n]) * size for n, size in enumerate([1, 20_000, 20_000, 20_000, 61_440, 1, 1])]

        async def add(url):
            async with connect_async(url) as client:
                return await client.queue(self.jobs.name).add_many(values)

        with patience(), served(way_to_node(seen=(seen := []))) as url:
            self.assertTrue(all(result.added for result in asyncio.run(add(url))))
        verbs = [path.partition("?")[0].rpartition("/")[2] for method, path, _ in seen if method == "POST"]
        self.assertEqual((verbs, drained(self.jobs)), (["add-many", "add", "add", "add-many"], values))

    def test_a_lost_answer_adds_no_task_twice(self):
        losses = iter([True])
        with served(way_to_node(lambda _: next(losses, False))) as url, connect(url) as client:
            results = client.queue(self.jobs.name).add_many(["a", NewTask("b", id="b")])
        self.assertEqual(([result.added for result in results], drained(self.jobs)), ([True, True], [b"a", b"b"]))

    def work_together(self, count, loses=lambda path: False, **options):
        """Adds and runs tasks with asyncio. Returns each run's value and attempt, the errors, and the calls' verbs."""
        runs = []
        errors = []
        seen = []

        async def main(url):
            stop = asyncio.Event()
            full = asyncio.Event()

            async def run(task):
                runs.append((task.json(), task.attempts))
                if len(runs) == 8:
                    full.set()
                if len(runs) == count:
                    stop.set()
                await full.wait()
                return -task.json()

            async with connect_async(url) as client:
                jobs = client.queue(self.jobs.name, **options)
                await asyncio.gather(*(jobs.add(n, id=str(n)) for n in range(count)))
                await jobs.work(run, concurrency=8, stop=stop, on_error=lambda error, _: errors.append(error))

        own = threading.local()
        way = way_to_node(lambda _: loses(own.path), lambda path: setattr(own, "path", path) or path, seen=seen)
        with patience(), served(way) as url:
            asyncio.run(main(url))
        self.assertEqual((sorted(runs), errors, self.jobs.stats()), ([(n, 1) for n in range(count)], [], EMPTY))
        return [path.partition("?")[0].rpartition("/")[2] for _, path, _ in seen]

    def test_concurrent_calls_share_requests(self):
        verbs = self.work_together(24, result_ttl=60)
        self.assertEqual((verbs.count("add"), verbs.count("add-many")), (1, 1))
        self.assertIn("done-many", verbs)
        self.assertEqual([self.jobs.get(str(n)).result.json() for n in range(24)], [-n for n in range(24)])

    def test_lost_answers_to_shared_requests_cost_no_attempt(self):
        losses = {"add-many": iter([True]), "done-many": iter([True])}
        self.work_together(24, lambda path: any(verb in path and next(left, False) for verb, left in losses.items()))
        self.assertEqual([list(left) for left in losses.values()], [[], []])

    def test_each_done_in_a_list_has_its_own_outcome(self):
        async def main():
            async with connect_async(URLS) as client:
                jobs = client.queue(self.jobs.name)
                tasks = [await jobs.take() for _ in await jobs.add_many(range(4))]
                await jobs.cancel(tasks[2].id)
                self.assertEqual(await asyncio.gather(*(task.done() for task in tasks)), [True, True, False, True])
                self.assertRaisesRegex(repram.ClaimLost, "cancelled", tasks[2].check)

        asyncio.run(main())

    def test_a_short_task_gets_no_thread(self):
        self.jobs.add_many(range(3))
        spy = mock.Mock(wraps=repram._io.start_thread)
        with patience(), mock.patch("repram._renewal.POLL", 4), connect(URLS[0]) as client:
            with mock.patch("repram._renewal.Renewal.start", spy), mock.patch("repram._renewal.in_background", spy):
                self.assertEqual(len(drained(client.queue(self.jobs.name, lease=600))), 3)
                client.close()
        spy.assert_not_called()

    def test_a_task_goes_back_even_if_no_thread_can_start(self):
        self.jobs.add("x")
        with mock.patch("repram._renewal.in_background", return_value=False), connect(URLS) as client:
            task = client.queue(self.jobs.name).take()
        self.assertEqual((task.lost.is_set(), self.jobs.take().attempts), (True, 1))


ADDED = {"added": True, "ttl": 3600}
OK = 201, {}, json.dumps(ADDED)


def listing(*statuses):
    return 200, {}, json.dumps({"results": [{"status": status, **ADDED} for status in statuses]})


@contextmanager
def scripted(*answers, before=(), timeout=10):
    """Yields a queue, and the requests that its node gets. The last answer repeats."""
    requests = []

    class Node(stand_in(None)):
        def do_POST(self):
            path, _, query = self.path.partition("?")
            body = self.rfile.read(int(self.headers["Content-Length"]))
            del self.headers["Content-Length"]
            span = [int(ms) for ms in self.headers["X-REPRAM-Deadline"].split("-")]
            tasks = json.loads(body)["tasks"] if path.endswith("many") else None
            requests.append({**dict(parse_qsl(query)), "tasks": tasks, "span": span, "at": time.time()})
            answer = answers[min(len(requests), len(answers)) - 1]
            stand_in(lambda *_: answer(self) if callable(answer) else answer).answer(self)

    with patience(), mock.patch("repram._deadlines._WINDOW", 0.05), served(Node) as url:
        with connect([*before, url], timeout=timeout) as client:
            yield client.queue("q"), requests


def forms(requests):
    return ["list" if each["tasks"] else "add" for each in requests]


def add_together(queue, count, meanwhile=None):
    """Makes concurrent adds with asyncio, on the queue's nodes. All but the first share a list."""

    async def main():
        async with connect_async(queue._queue.calls.nodes.urls) as client:
            adds = [asyncio.ensure_future(client.queue("q").add(n)) for n in range(count)]
            if meanwhile:
                await meanwhile(adds)
            return await asyncio.gather(*adds, return_exceptions=True)

    return asyncio.run(main())


def for_lists(answer):
    return lambda handler: (answer() if callable(answer) else answer) if "-many" in handler.path else OK


def redirect(handler):
    return 307, {"Location": f"http://{handler.headers['Host']}{handler.path}"}, ""


class Attempts(unittest.TestCase):
    def test_a_repeated_add_keeps_its_request_id(self):
        for failure in ((504, {}, "Unknown"), (429, {"Retry-After": 0}, "Busy"), redirect):
            with self.subTest(failure), scripted(failure, OK) as (queue, requests):
                queue.add("x")
                queue.add("x", id="mine")
                self.assertEqual(forms(requests), ["add", "add", "add"])
                self.assertEqual(requests[0]["request_id"], requests[1]["request_id"])

    def test_a_list_is_sent_once(self):
        late = 408, {"X-REPRAM-Error": "deadline_passed"}, "Late"
        for failure in ((504, {}, "Unknown"), (429, {"Retry-After": 0}, "Busy"), late, redirect, (200, {}, "{")):
            with self.subTest(failure), scripted(failure, OK) as (queue, requests):
                results = queue.add_many([1, 2])
                self.assertEqual(forms(requests), ["list", "add", "add"])
                for sent in (requests[0]["tasks"], requests[1:]):
                    self.assertEqual([each["request_id"] for each in sent], [result.id for result in results])

    def test_concurrent_adds_go_on_alone_after_their_list(self):
        failures = [(504, {}, "Unknown"), (429, {"Retry-After": 0}, "Busy"), (404, {}, "No"), listing(504, 507)]
        for failure in failures:
            with self.subTest(failure), scripted(for_lists(failure)) as (queue, requests):
                results = add_together(queue, 3)
                self.assertCountEqual(forms(requests), ["add", "list", "add", "add"])
                singles = [each["request_id"] for each in requests if not each["tasks"]]
                self.assertCountEqual(singles, [result.id for result in results])

    def test_cancelling_one_add_leaves_the_others_of_its_list(self):
        arrived = threading.Event()
        cancelled = threading.Event()

        async def cancel(adds):
            await asyncio.to_thread(arrived.wait, 20)
            adds[1].cancel()
            await asyncio.wait([adds[1]])
            cancelled.set()

        held = for_lists(lambda: arrived.set() or cancelled.wait(20) and listing(201, 201))
        with scripted(held) as (queue, requests):
            results = add_together(queue, 3, cancel)
        self.assertIsInstance(results[1], asyncio.CancelledError)
        self.assertEqual((results[2].added, sorted(forms(requests))), (True, ["add", "list"]))

    def test_an_add_that_is_cancelled_before_its_list_leaves_is_never_sent(self):
        for turns in (1, 3):

            async def cancel(adds, turns=turns):
                for _ in range(turns):
                    await asyncio.sleep(0)
                adds[1].cancel()

            with self.subTest(turns), scripted(OK) as (queue, requests):
                self.assertTrue(add_together(queue, 3, cancel)[2].added)
                self.assertEqual(forms(requests), ["add", "add"])

    def test_concurrent_adds_fail_if_no_node_is_reachable(self):
        with dead_node() as dead, connect(dead) as client:
            errors = add_together(client.queue("q"), 3)
        self.assertEqual([type(error) for error in errors], [repram.NotReachable] * 3)

    def test_splits_by_count_and_passes_a_dead_node(self):
        with dead_node() as dead, scripted(listing(*[201] * 100), OK, before=[dead]) as (queue, requests):
            self.assertTrue(all(result.added for result in queue.add_many(range(101))))
        self.assertEqual(forms(requests), ["list", "add"])

    def test_a_task_in_doubt_waits_for_the_deadline_and_stays_in_doubt(self):
        for answer, added in ((listing(201, 504, 507), [True, None, False]), ((504, {}, "Unknown"), [None] * 3)):
            with self.subTest(answer), scripted(answer, (400, {}, "No")) as (queue, requests):
                results = failed_results(queue, [1, 2, 3])
                self.assertEqual([result.added for result in results], added)
                self.assertIsInstance(results[1].error, repram.OutcomeUnknown)
                until_ms = requests[0]["span"][1]
                self.assertGreater(requests[1]["span"][0], until_ms)
                self.assertGreaterEqual(1000 * requests[1]["at"], until_ms - 1)

    def test_a_task_without_room_is_not_repeated_behind_a_later_task(self):
        with scripted(listing(507, 201, 507), OK) as (queue, requests):
            results = failed_results(queue, [1, 2, 3])
        self.assertEqual([result.added for result in results], [False, True, True])
        self.assertIsInstance(results[0].error, repram.Full)
        self.assertEqual([each["request_id"] for each in requests[1:]], [results[2].id])

    def test_the_age_of_a_task_in_doubt_includes_the_list(self):
        def slowly(_):
            ahead.start()
            return listing(504, 504)

        ahead = mock.patch("time.time", lambda read=time.time: read() + 56)
        self.addCleanup(ahead.stop)
        with scripted(slowly, OK) as (queue, requests):
            results = failed_results(queue, [1, NewTask(2, id="mine")])
        self.assertEqual(([result.added for result in results], forms(requests)), ([None, True], ["list", "add"]))

    def test_names_the_path_if_a_proxy_rejects_a_list(self):
        class Strict(way_to_node()):
            def do_POST(self):
                self.rfile.read(int(self.headers["Content-Length"]))
                self.send_error(404)

        with served(Strict) as url, connect(url) as client:
            results = failed_results(client.queue("q"), [1, 2])
        self.assertEqual([(result.added, result.error.code) for result in results], [(False, "not_a_node")] * 2)
        self.assertIn("must pass on POST /v1/queues/q/add-many", str(results[0].error))

    def test_an_outage_takes_no_timeout_for_each_task(self):
        with scripted((504, {}, "Unknown"), timeout=0.3) as (queue, requests):
            results = failed_results(queue, range(250))
        self.assertEqual([result.added for result in results], [None] * 100 + [False] * 150)
        self.assertEqual((results[-1].id, results[-1].error.code), (None, "unavailable"))
        self.assertLess(len({each.get("request_id") for each in requests}), 10)
