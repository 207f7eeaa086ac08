"""Tests of the retry policy and of request ids."""

import asyncio
import json
import os
import secrets
import sys
import time
import unittest
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager
from math import inf
from pathlib import Path
from typing import get_args
from unittest import mock

import repram
from repram import _request_ids, connect, connect_async
from repram import _retry_policy as policy
from support import HEALTH, URLS, increment, patience, result, run_program, served, stand_in, way_to_node

TABLE = json.loads((Path(__file__).parents[1] / "support" / "retry-cases.json").read_bytes())

NAMES = {"doubtMs": "doubt_age"}

COUNTED = (200, {}, '{"counted": true, "value": 1, "expires_in": 1, "ttl": 1}')


def cases_of(section):
    """Yields each case with the names and the units of the Python client."""
    for case in TABLE[section]["cases"]:
        state = {}
        for name, value in {**TABLE[section]["defaults"], **case}.items():
            if name.endswith("Ms"):
                value = inf if value is None else value / 1000
            words = "".join(f"_{letter.lower()}" if letter.isupper() else letter for letter in name)
            state[NAMES.get(name, words.removesuffix("_ms"))] = value
        yield state.pop("name"), state.pop("step"), state


class Policy(unittest.TestCase):
    def test_before_an_attempt(self):
        for name, step, state in cases_of("before"):
            with self.subTest(name, **state):
                self.assertEqual(policy.first_step(policy.BeforeAttempt(**state)), step)

    def test_after_a_fault(self):
        for name, step, state in cases_of("after"):
            with self.subTest(name, **state):
                pause = state.pop("pause", 0)
                self.assertEqual(policy.next_step(policy.AfterFault(**state)), (step, pause))

    def test_knows_the_kinds_and_faults_of_the_table(self):
        self.assertCountEqual(get_args(policy.Kind), TABLE["kinds"])
        self.assertCountEqual(get_args(policy.Fault), TABLE["faults"])


class OldAdds(unittest.TestCase):
    def repeats_after(self, seconds, id=None):
        """The node loses an answer while the client is paused. Only the node's clock counts that pause."""
        pauses = []
        added = []

        class Node(stand_in(None)):
            def do_POST(self):
                now_ms = int(1000 * (time.time() + sum(pauses)))
                headers = {"X-REPRAM-Time": now_ms}
                answer = 201, headers, '{"id": "t", "added": true, "ttl": 3600}'
                if now_ms > int(self.headers["X-REPRAM-Deadline"].split("-")[1]):
                    answer = 408, {**headers, "X-REPRAM-Error": "deadline_passed"}, "Late"
                elif added and not pauses:
                    pauses.append(seconds)
                    answer = 504, {"X-REPRAM-Error": "outcome_unknown"}, "Outcome unknown"
                else:
                    added.append(self.path)
                stand_in(lambda *_: answer).answer(self)

        with patience(), served(Node) as url, connect(url) as client:
            client.queue("q").add("tells the time")
            try:
                client.queue("q").add("x", id=id)
            except repram.OutcomeUnknown:
                return "unknown", len(added) - 1
        return "added", len(added) - 1

    def test_only_an_old_add_with_a_generated_id_is_not_repeated(self):
        with mock.patch("repram._retries.Retries._wait_out", mock.AsyncMock()):
            outcomes = [self.repeats_after(30), self.repeats_after(60), self.repeats_after(60, "mine")]
        self.assertEqual(outcomes, [("added", 1), ("unknown", 0), ("added", 1)])


def numbers(text):
    return [int(part) for part in text.split(".")[1:]]


class Serials(unittest.TestCase):
    def test_oldest_is_the_lowest_open_serial_on_the_key(self):
        ids = _request_ids.RequestIds()
        first = ids.open("a")
        other = ids.open("b")
        second = ids.open("a")
        self.assertRegex(second.text(7), r"^[\w-]{16}\.2\.1\.7$")
        self.assertEqual(numbers(other.text(None)), [2, 2])
        first.close()
        self.assertEqual(numbers(second.text(None)), [2, 2])
        second.close()
        del first, second
        self.assertEqual(numbers(ids.open("a").text(None)), [4, 4])

    def test_threads_never_share_a_serial_or_pass_an_open_call(self):
        ids = _request_ids.RequestIds()
        oldest = set()

        def call(_):
            id = ids.open("a")
            serial, lowest = numbers(id.text(None))
            oldest.add(lowest)
            self.assertGreaterEqual(serial, max(oldest))
            id.close()
            return serial

        self.addCleanup(sys.setswitchinterval, sys.getswitchinterval())
        sys.setswitchinterval(1e-6)
        with ThreadPoolExecutor(8) as threads:
            self.assertEqual(len(set(threads.map(call, range(3000)))), 3000)

    @unittest.skipUnless(hasattr(os, "fork"), "this system has no fork")
    def test_a_forked_child_does_not_get_the_results_of_its_parent(self):
        program = """if True:
            import os, repram
            client = repram.connect()
            client.increment("forked ids")
            if os.fork() != 0:
                os.wait()
            print(client.increment("forked ids").value)
        """
        self.assertEqual(run_program(program), "2\n3\n")


@contextmanager
def lossy(**options):
    """Yields a URL for the first node, a list of methods whose next response is lost, and the requests."""
    losses = []
    seen = []
    way = way_to_node(lambda method: method in losses and not losses.remove(method), seen=seen, **options)
    with served(way) as url:
        yield url, losses, seen


class Case(unittest.TestCase):
    def setUp(self):
        self.key = secrets.token_hex(8)
        patient = patience()
        patient.__enter__()
        self.addCleanup(patient.__exit__, None, None, None)

    def with_both_clients(self, case, others=()):
        async def run(make):
            with lossy() as (url, losses, seen):
                client = make([url, *others])
                try:
                    await case(client, secrets.token_hex(8), losses, seen)
                finally:
                    await result(client.close())

        with ThreadPoolExecutor() as threads:
            list(threads.map(lambda make: asyncio.run(run(make)), (connect, connect_async)))


class RequestIds(Case):
    def test_a_repeat_gets_the_first_result(self):
        async def case(client, key, losses, _):
            async def lose(method, call):
                losses.append(method)
                returned = await result(call())
                self.assertEqual(losses, [])
                return returned

            created = await lose("PUT", lambda: client.create(key, 1))
            self.assertEqual(created.version, (await result(client.get_entry(key, quorum=True))).version)
            self.assertGreater((await lose("PUT", lambda: client.replace(key, 2, etag=created))).fence, created.fence)
            self.assertEqual((await lose("PUT", lambda: client.update(key, increment))).value, 3)
            self.assertEqual((await lose("POST", lambda: client.increment(key))).value, 4)
            self.assertEqual(await result(client.get(key, quorum=True)), "4")
            self.assertTrue(await lose("DELETE", lambda: client.delete(key)))

        self.with_both_clients(case)

    def test_another_node_gives_the_first_result(self):
        async def case(client, key, losses, seen):
            losses.append("POST")
            self.assertEqual([(await result(client.increment(key))).value for _ in range(2)], [1, 2])
            self.assertEqual([method for method, *_ in seen].count("POST"), 1)

        self.with_both_clients(case, URLS[1:])

    def test_a_claim_and_its_release_need_no_read_after_a_lost_response(self):
        with lossy() as (url, losses, seen), connect(url) as client:
            losses += ["PUT", "DELETE"]
            client.claim(self.key, 60, wait=0).release()
            self.assertEqual([method for method, path, _ in seen if path != HEALTH], ["PUT"] * 2 + ["DELETE"] * 2)
            self.assertIsNone(client.get(self.key, quorum=True))

    def test_the_repeat_of_a_claim_does_not_wait_in_line(self):
        with lossy() as (url, losses, seen), connect(url) as client:
            losses.append("PUT")
            client.claim(self.key, 60, wait=60).release()
        self.assertEqual(["in_line" in path for method, path, _ in seen if method == "PUT"], [True, False])

    def test_a_renewal_is_repeated(self):
        with lossy() as (url, losses, _), connect(url) as client, client.claim(self.key, 60) as held:
            losses.append("PUT")
            self.assertTrue(held._lease._is_renewed(repram._clock.now()))
            self.assertEqual(held._lease._version, client.get_entry(self.key, quorum=True).version)

    def test_only_a_repeat_says_since_when(self):
        with lossy() as (url, losses, seen), connect(url) as client:
            losses += ["POST"] * 2
            client.increment(self.key)
            client.increment(self.key)
        first, second, third, later = (numbers(id) for *_, id in seen if id)
        self.assertEqual((first, second[:2], len(second), third, later), ([1, 1], [1, 1], 3, second, [2, 2]))

    def test_a_healthy_call_needs_only_the_first_health_check(self):
        with lossy() as (url, _, seen), connect(url) as client:
            for _ in range(3):
                client.increment(self.key)
        self.assertEqual([method for method, *_ in seen], ["GET", "POST", "POST", "POST"])

    def test_a_refusal_of_the_repeat_leaves_the_outcome_unknown(self):
        for status in (400, 401, 429, 507):
            answers = [(status, {"Retry-After": "60"}, "refused"), (504, {}, "first")]
            with served(stand_in(lambda *_, answers=answers: answers.pop())) as url:
                self.assertRaisesRegex(repram.OutcomeUnknown, "first.*refused", connect(url).increment, "a")

    @mock.patch.object(policy, "_RECEIPT", 3)
    def test_repeats_end_with_the_receipt(self):
        with served(stand_in(lambda *_: (504, {}, ""))) as url:
            self.assertRaises(repram.OutcomeUnknown, connect(url, timeout=600).increment, "a")

    def test_a_call_in_doubt_returns_to_a_node_that_failed_before(self):
        answers = [COUNTED, (503, {}, "")]
        with served(stand_in(lambda *_: answers.pop())) as first:
            with served(stand_in(lambda *_: (504, {}, ""))) as second:
                self.assertEqual(connect([first, second]).increment("a").value, 1)

    def test_a_proxy_may_reject_health_checks(self):
        class Strict(way_to_node()):
            def do_GET(self):
                self.send_error(403)

        with served(Strict) as url, connect(url) as client:
            self.assertEqual(client.increment(self.key).value, 1)
