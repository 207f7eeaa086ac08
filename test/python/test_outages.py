"""Tests of a node that is missing at the start, restarts or hangs."""

import asyncio
import json
import os
import secrets
import threading
import time
import unittest
from concurrent.futures import ThreadPoolExecutor
from unittest import mock

import repram
from repram import connect, connect_async
from support import URLS, dials_of, served, sessions_only, stand_in, timeouts_stopped_until


def refusing_at_first(client, count):
    """Refuses the client's next `count` connections."""
    dial = client._calls.nodes.connections.dial
    refusals = iter(range(count))

    async def refusing(*given):
        if next(refusals, None) is not None:
            raise repram._failures.unreachable(URLS[0], ConnectionRefusedError(), False)
        return await dial(*given)

    return dials_of(client, side_effect=refusing)


def stalling(client, is_over):
    """Applies the client's requests, but reports them as unknown until `is_over()`."""
    ask = client._calls.nodes.ask

    async def stalled(call, *more):
        answer = await ask(call, *more)
        if not is_over():
            raise repram.OutcomeUnknown("stalled")
        return answer

    return mock.patch.object(client._calls.nodes, "ask", stalled)


class Outages(unittest.TestCase):
    def test_calls_without_a_deadline_outlast_a_stall_at_their_start(self):
        name = secrets.token_hex(8)
        calls = {
            "keep": lambda client: client.keep(name, 1).error is None,
            "claim": lambda client: client.claim(f"claims/{name}", 600).held,
            "wait": lambda client: client.wait(name),
        }
        for kind, call in calls.items():
            began = time.monotonic()
            answers = iter([False, False, False])
            with self.subTest(kind), connect(URLS[0], timeout=1) as client:
                with stalling(client, lambda answers=answers: next(answers, True)):
                    self.assertTrue(call(client))
                # A claim that waited in line behind itself would take a whole poll.
                self.assertLess(time.monotonic() - began, 15)

    def test_a_cancelled_claim_frees_the_lock_that_it_took_during_a_stall(self):
        async def main(key):
            paused = asyncio.Event()

            async def pause(*_):
                paused.set()
                await asyncio.Event().wait()

            async with connect_async(URLS[0]) as client:
                with stalling(client, paused.is_set), mock.patch("repram._waiting.Wait.pause_until", pause):
                    claiming = asyncio.ensure_future(client.claim(key, 600).__aenter__())
                    await paused.wait()
                    self.assertEqual([lock.key async for lock in client.locks(key)], [key])
                    claiming.cancel()
                    async with client.try_claim(key, wait=15) as held:
                        self.assertTrue(held)

        asyncio.run(main(secrets.token_hex(8)))

    def test_a_claim_that_ends_during_a_stall_frees_its_lock_afterwards(self):
        key = secrets.token_hex(8)
        is_over = threading.Event()
        refusals = threading.Semaphore(0)
        with connect(URLS[0]) as client, connect(URLS[0]) as other:
            ask = client._calls.nodes.ask

            async def stalled(call, *more):
                if is_over.is_set():
                    return await ask(call, *more)
                if call.method == "PUT":
                    await ask(call, *more)
                    raise repram.OutcomeUnknown("stalled")
                refusals.release()
                raise repram.NotReachable("stalled")

            with mock.patch.object(client._calls.nodes, "ask", stalled):
                self.assertRaises(repram.OutcomeUnknown, client.try_claim(key, 600).__enter__)
                self.assertTrue(refusals.acquire(timeout=15) and other.exists(key))
                is_over.set()
                with other.try_claim(key, wait=15) as held:
                    self.assertTrue(held)

    def test_waits_end_at_their_deadline_without_a_majority(self):
        calls = {
            "wait": lambda client: client.wait("k", 0.2),
            "claim": lambda client: client.try_claim("k", wait=0.2).__enter__(),
            "take": lambda client: client.queue("q").take(wait=0.2),
            "outcome": lambda client: client.queue("q").wait("k", timeout=0.2),
        }
        with served(stand_in(lambda *_: (503, {"Retry-After": 1, "X-REPRAM-Cut-Off": "true"}, "No"))) as url:
            for kind, call in calls.items():
                with self.subTest(kind), connect(url) as client:
                    began = time.monotonic()
                    self.assertRaises(repram.ClientError, call, client)
                    self.assertLess(time.monotonic() - began, 15)

    def test_waits_take_an_answer_that_comes_long_after_their_deadline(self):
        def respond(_, path):
            time.sleep(4)
            if "/data/" in path:
                return 200, {"ETag": '"1"'}, "late"
            task = {"id": "k", "state": "done", "attempts": 1}
            return 200, {}, json.dumps({"task": None if "/take" in path else task})

        with served(stand_in(respond)) as url, connect(url) as client, ThreadPoolExecutor() as threads:
            # A client's first request doesn't wait.
            client._calls.nodes.has_answered = True
            value = threads.submit(client.wait, "k", 0.5)
            task = threads.submit(client.queue("q").take, wait=0.5)
            outcome = threads.submit(client.queue("q").wait, "k", timeout=0.5)
            self.assertEqual([value.result().text(), task.result(), outcome.result().state], ["late", None, "done"])

    def test_many_overrun_waits_share_their_check_for_a_majority(self):
        mark = {"X-REPRAM-Cut-Off": "true"}
        probes = []
        over = threading.Event()

        def respond(method, path):
            probes.append(path) if method == "HEAD" else over.wait()
            return 503, mark, ""

        async def wait_for_many(url):
            async with connect_async(url, timeout=600) as client:
                waits = asyncio.gather(*(client.wait(f"k{i}", 1) for i in range(200)), return_exceptions=True)
                return await asyncio.wait_for(waits, 60)

        with served(stand_in(respond, lambda: (200, mark, "{}"))) as url:
            try:
                errors = asyncio.run(wait_for_many(url))
            finally:
                over.set()
        self.assertEqual(["no majority" in str(error) for error in errors], [True] * 200)
        self.assertEqual({type(error) for error in errors}, {repram.Busy})
        self.assertLess(len(probes), 20)

    def test_an_update_reports_the_refusal_of_its_read_if_its_time_ends_during_a_repeat(self):
        over = threading.Event()
        reads = []

        def respond(_, path):
            reads.append(path)
            if len(reads) > 1:
                over.wait()
            return 503, {"Retry-After": 0}, "Quorum not reached"

        with served(stand_in(respond)) as url, connect(url, timeout=1) as client:
            try:
                with timeouts_stopped_until(lambda: len(reads) > 1), self.assertRaisesRegex(repram.Busy, "Quorum"):
                    client.update("k", lambda _: 1)
            finally:
                over.set()

    def test_waits_give_up_while_a_node_that_is_cut_off_holds_every_call(self):
        mark = {"X-REPRAM-Cut-Off": "true"}
        over = threading.Event()

        def respond(*_):
            over.wait()
            return 503, mark, ""

        async def claim_in_a_task(url):
            async with connect_async(url, timeout=600) as client, client.try_claim("k", wait=0.01):
                pass

        calls = [
            lambda url: connect(url, timeout=600).wait("k", 0.01),
            lambda url: connect(url, timeout=600).queue("q").wait("k", timeout=0.01),
            lambda url: connect(url, timeout=600).queue("q").take(wait=0.01),
            lambda url: connect(url, timeout=600).claim("k", wait=0.01),
            lambda url: asyncio.run(claim_in_a_task(url)),
        ]
        with served(stand_in(respond, lambda: (200, mark, "{}"))) as url, ThreadPoolExecutor(len(calls)) as threads:
            try:
                errors = [call.exception(60) for call in [threads.submit(call, url) for call in calls]]
            finally:
                over.set()
        self.assertEqual([type(error) for error in errors], [repram.Busy] * 2 + [repram.OutcomeUnknown] * 3)
        self.assertEqual([error.code for error in errors[:2]], ["unavailable"] * 2)
        self.assertEqual(["no majority" in str(error) for error in errors], [True] * 5)

    def test_a_claim_that_overruns_its_wait_gives_up_only_without_a_majority(self):
        mark = {"X-REPRAM-Cut-Off": "true"}
        written = {"X-Fencing-Number": 1, "X-Original-TTL": 600, "ETag": '"1"'}

        def run(read_status):
            reads = threading.Semaphore(0)
            freed = threading.Event()
            over = threading.Event()

            def respond(method, _):
                if method == "PUT":
                    # A stalling node answers once the client has checked it twice.
                    if read_status == 404 and reads.acquire(timeout=60) and reads.acquire(timeout=60):
                        return 201, {**mark, **written}, ""
                    over.wait()
                (freed.set if method == "DELETE" else reads.release)()
                return read_status, mark, ""

            with served(stand_in(respond, lambda: (200, mark, "{}"))) as url, connect(url, timeout=600) as client:
                try:
                    return client.claim("k", 600, wait=0.01).held
                except repram.OutcomeUnknown as error:
                    return "no majority" in str(error) and freed.wait(60) and "freed"
                finally:
                    over.set()

        self.assertEqual([run(503), run(404)], ["freed", True])

    def test_a_take_gives_up_without_a_majority_and_releases_its_task_afterwards(self):
        mark = {"X-REPRAM-Cut-Off": "true"}
        is_back = threading.Event()
        released = threading.Event()

        def respond(_, path):
            if is_back.is_set() and "/release" in path:
                released.set()
                return 200, {}, "{}"
            return 504 if "/take" in path else 503, mark, ""

        with served(stand_in(respond, lambda: (200, mark, "{}"))) as url, connect(url, timeout=600) as client:
            with self.assertRaisesRegex(repram.OutcomeUnknown, "no majority"):
                client.queue("q").take(wait=0.01)
            is_back.set()
            self.assertTrue(released.wait(60))

    @mock.patch("repram._deadlines._WINDOW", 600)
    def test_a_take_that_gives_up_does_not_wait_for_its_deadline(self):
        mark = {"X-REPRAM-Cut-Off": "true"}
        over = threading.Event()

        def respond(*_):
            over.wait()
            return 503, mark, ""

        cut_off = stand_in(respond, lambda: (200, mark, "{}"))
        with ThreadPoolExecutor() as threads, served(cut_off) as url, connect(url, timeout=600) as client:
            try:
                error = threads.submit(client.queue("q").take, wait=0.01).exception(30)
            finally:
                over.set()
        self.assertIsInstance(error, repram.OutcomeUnknown)

    def test_the_repeats_of_a_take_in_doubt_share_one_timeout(self):
        ends = []
        run = repram._retries.Retries.run

        async def stalled(retries):
            if not retries._call.is_take:
                return await run(retries)
            ends.append(retries.end)
            if len(ends) == 2:
                raise repram.Refused("the test is over", 400)
            await asyncio.sleep(2)
            retries._call.is_in_doubt = True
            raise repram.NotReachable("stalled")

        async def take():
            async with connect_async(URLS[0]) as client:
                await client.queue("q").take()

        with mock.patch("repram._retries.Retries.run", stalled), self.assertRaises(repram.OutcomeUnknown):
            asyncio.run(take())
        self.assertAlmostEqual(*ends, delta=1.5)

    def test_a_poll_is_repeated_if_its_new_connection_is_dropped(self):
        polls = iter(range(100))
        over = threading.Event()

        def respond(*_):
            if next(polls) == 0:
                over.wait()
            return 200, {}, json.dumps({"task": {"id": "k", "state": "done", "attempts": 1}})

        # The stand-in closes each connection after its response.
        with served(stand_in(respond)) as url, connect(url, timeout=600) as client, ThreadPoolExecutor() as threads:
            client._calls.nodes.has_answered = True
            try:
                self.assertEqual(threads.submit(client.queue("q").wait, "k", timeout=1).result(60).state, "done")
            finally:
                over.set()

    def test_an_asyncio_take_gives_up_without_a_majority(self):
        mark = {"X-REPRAM-Cut-Off": "true"}

        async def take(url):
            async with connect_async(url, timeout=600) as client:
                await asyncio.wait_for(client.queue("q").take(wait=0.01), 60)

        node = stand_in(lambda _, path: (504 if "/take" in path else 503, mark, ""), lambda: (200, mark, "{}"))
        with served(node) as url, self.assertRaisesRegex(repram.OutcomeUnknown, "no majority"):
            asyncio.run(take(url))

    def test_calls_keep_trying_before_the_first_contact_and_warn_once(self):
        name = secrets.token_hex(8)
        with connect(URLS[0]) as other:
            other.put(name, 1)
            other.queue(name).add("")
        calls = {
            "keep": lambda client: client.keep(f"kept/{name}", 1),
            "watch": lambda client: next(client.watch(name, existing=True)),
            "take": lambda client: client.queue(name).take(),
            "claim": lambda client: client.claim(f"claims/{name}"),
            "wait": lambda client: client.wait(name),
        }
        for kind, call in calls.items():
            with self.subTest(kind), connect(URLS[0]) as client, refusing_at_first(client, 2):
                with self.assertLogs("repram") as logs:
                    self.assertTrue(call(client))
                self.assertEqual(["still trying" in line for line in logs.output], [True])
            with self.subTest(kind), connect(URLS[0], timeout=1) as client, refusing_at_first(client, 1000):
                self.assertRaises(repram.NotReachable, call, client)

    def test_a_claim_is_released_when_its_node_is_back(self):
        with connect(URLS[0]) as client:
            claim = client.claim(secrets.token_hex(8), 60)
            ask = client._calls.nodes.ask
            refusals = iter(range(10))

            async def restarting(*given):
                if next(refusals, None) is not None:
                    raise repram.NotReachable("refused")
                return await ask(*given)

            with mock.patch.object(client._calls.nodes, "ask", restarting):
                claim.release()
            self.assertIsNone(client.get(claim.key, quorum=True))

    def test_a_stopped_worker_gives_its_reports_one_timeout(self):
        stop = threading.Event()
        over = threading.Event()
        errors = []
        reports = []
        task = {"id": "a", "value": "", "attempts": 1, "max_attempts": 3, "fence": 1, "lease": 600, "waited_ms": 0}

        def respond(_, path):
            if "/take" not in path:
                reports.append(time.monotonic())
                stop.set()
                over.wait()
            return 200, {}, json.dumps({"task": task, "more": True})

        with served(stand_in(respond)) as url, connect(url, timeout=4) as client:
            client.queue("q").work(lambda _: None, stop=stop, on_error=lambda error, _: errors.append(type(error)))
            seconds = time.monotonic() - reports[0]
            over.set()
        self.assertEqual(errors, [repram.OutcomeUnknown])
        self.assertLess(seconds, 5.5)

    def test_a_cancelled_wait_ends_on_the_node(self):
        async def main(polled):
            async with connect_async(URLS[0], discover=False) as client:
                # The second wait keeps the session open.
                waits = [asyncio.ensure_future(client.wait(secrets.token_hex(8))) for _ in range(2)]
                for _ in waits:
                    await asyncio.to_thread(polled.acquire)
                [session] = client._calls.nodes._sessions[URLS[0]]._open[os.getpid()][1]
                waits[0].cancel()
                # Shorter than a poll, which would end by itself.
                end = time.monotonic() + 15
                while len(session.held) > 1 and time.monotonic() < end:  # noqa: ASYNC110
                    await asyncio.sleep(0.01)
                self.assertEqual(len(session.held), 1)
                waits[1].cancel()

        with sessions_only() as polled:
            asyncio.run(main(polled))
