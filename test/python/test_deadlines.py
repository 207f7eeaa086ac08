"""Tests that no attempt of a call takes effect after the call has returned."""

import asyncio
import itertools
import json
import re
import secrets
import select
import socket
import threading
import time
import unittest
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, contextmanager, suppress
from types import SimpleNamespace
from unittest import mock

import repram
import support
from repram import _deadlines, connect, connect_async
from support import URLS, Silent, result, served, stand_in

NODE = ("127.0.0.1", int(URLS[0].split(":")[2]))
PROXY_TIMEOUT = b"HTTP/1.1 504 Gateway Timeout\r\nContent-Length: 0\r\n\r\n"


class Relay:
    """Forwards to the first node. After `hold`, it keeps the next change until `deliver`."""

    def __init__(self):
        self.spans = []
        self.has_held = threading.Event()
        self.delay = 0
        self._holds = False

    def hold(self, reply=b""):
        """The client gets `reply`, and then the connection closes. `None` keeps it open and silent."""
        self._holds = True
        self._reply = reply

    def deliver(self):
        """Returns the node's status."""
        with socket.create_connection(NODE) as node:
            node.sendall(self._held)
            return int(node.recv(65536).split()[1])

    def carry(self, client, node):
        while data := (source := select.select([client, node], [], [])[0][0]).recv(65536):
            if span := re.search(rb"X-REPRAM-Deadline: (\d+)-(\d+)", data):
                self.spans.append((int(span[1]), int(span[2])))
                time.sleep(self.delay)
            if self._holds and data.startswith((b"PUT", b"POST", b"DELETE")):
                self._holds = False
                self._held = data
                self.has_held.set()
                return client.recv(1) if self._reply is None else client.sendall(self._reply)
            (node if source is client else client).sendall(data)


@contextmanager
def relayed():
    relay = Relay()

    class Handler(Silent):
        def handle(self):
            with suppress(OSError), socket.create_connection(NODE) as node:
                relay.carry(self.connection, node)

    with served(Handler) as url:
        yield url, relay


def clock_off_by(seconds):
    return mock.patch("repram._deadlines.time", SimpleNamespace(time=lambda: time.time() + seconds))


class Deadlines(unittest.TestCase):
    def setUp(self):
        # On a busy machine, a client could otherwise leave the relay before it has sent the change.
        patient = mock.patch("repram._liveness.LEAVE", 10)
        patient.start()
        self.addCleanup(patient.stop)

    def with_both_clients(self, case, replies=(b"", PROXY_TIMEOUT), others=URLS[:1]):
        async def run(make, reply):
            with relayed() as (url, relay):
                client = make([url, *others])
                try:
                    await case(client, secrets.token_hex(8), relay, reply)
                finally:
                    await result(client.close())

        with ThreadPoolExecutor() as threads:
            list(
                threads.map(lambda pair: asyncio.run(run(*pair)), itertools.product((connect, connect_async), replies))
            )

    async def late_put(self, client, key, relay, reply):
        relay.hold(reply)
        for value in ("old", "newer", "newest"):
            await result(client.put(key, value))
        self.assertEqual((relay.deliver(), await result(client.get(key, quorum=True))), (408, "newest"))

    def test_a_late_put_loses_after_a_failover_whatever_the_clock(self):
        for seconds in (0, -3600, 0.7, 3, 3600):
            with self.subTest(seconds), clock_off_by(seconds):
                self.with_both_clients(self.late_put)

    def test_a_late_put_loses_after_a_retry_on_a_new_connection(self):
        async def case(client, key, relay, reply):
            await result(client.get(key))
            await self.late_put(client, key, relay, reply)

        self.with_both_clients(case, (b"", None), others=[])

    def test_a_late_create_does_not_take_a_released_lock(self):
        async def case(client, key, relay, reply):
            relay.hold(reply)
            await result(client.delete(key, etag=await result(client.create(key, "first"))))
            self.assertEqual((relay.deliver(), await result(client.get(key, quorum=True))), (408, None))

        self.with_both_clients(case)

    def test_a_late_cancel_spares_a_new_task(self):
        async def case(client, name, relay, reply):
            jobs = client.queue(name)
            relay.hold(reply)
            await result(jobs.cancel("a"))
            await result(jobs.add("new", id="a"))
            self.assertEqual((relay.deliver(), (await result(jobs.get("a"))).state), (408, "waiting"))

        self.with_both_clients(case)

    def test_a_slow_line_gets_longer_deadlines(self):
        with relayed() as (url, relay), connect(url) as client:
            relay.delay = 1.2
            self.assertEqual(client.increment(secrets.token_hex(8)).value, 1)
            self.assertTrue(client.put("deadlines/slow", 1))
            self.assertTrue(client.queue("slow-line").add("x").added)
        self.assertGreater(len(relay.spans), 1)

    @mock.patch("repram._liveness.LEAVE", 1)
    def test_a_first_put_works_if_all_nodes_are_distant(self):
        class Distant(Silent):
            def handle(self):
                with suppress(OSError), socket.create_connection(NODE) as node:
                    support.relay(self.connection, node, lambda: not time.sleep(1.3))

        with ExitStack() as stack, connect([stack.enter_context(served(Distant)) for _ in range(3)]) as client:
            self.assertTrue(client.put("deadlines/distant", 1))

    @mock.patch("repram._deadlines._WINDOW", 600)
    def test_closing_ends_the_wait_and_other_threads_do_not_share_it(self):
        with relayed() as (url, relay), ThreadPoolExecutor() as threads, connect(url, timeout=600) as client:
            relay.hold()
            waiting = threads.submit(client.put, "deadlines/waits", 1)
            relay.has_held.wait()
            client.put("deadlines/passes", 1)
            self.assertFalse(waiting.done())
        self.assertIsInstance(waiting.exception(), repram.ClientError)
        self.assertEqual(len(relay.spans), 2)

    def test_a_call_that_names_a_version_does_not_wait(self):
        with relayed() as (url, relay), connect(url) as client:
            first = client.create(secrets.token_hex(8), 1)
            relay.hold()
            with mock.patch("repram._deadlines.Deadlines.waited_out", side_effect=AssertionError):
                second = client.replace(first.key, 2, etag=first)
            # The late attempt may get the result of its repeat.
            self.assertIn(relay.deliver(), (200, 408, 412))
            self.assertEqual(client.get_entry(first.key, quorum=True).version, second.version)

    @mock.patch("repram._claims._MIN_REWRITING", 600)
    def test_a_short_claim_outlasts_the_wait_for_a_deadline(self):
        with relayed() as (url, relay), mock.patch("repram._deadlines._WINDOW", 2.1), connect(url) as client:
            relay.hold()
            self.assertIsNotNone(client.claim(secrets.token_hex(8), 2, wait=0))

    def test_leaves_a_node_that_refuses_every_deadline(self):
        asked = []
        late = (408, {"X-REPRAM-Error": "deadline_passed"}, "")
        with served(stand_in(lambda *_: asked.append(1) or late)) as url, connect([url, URLS[0]]) as client:
            client.put("deadlines/refused", 1)
        self.assertEqual(len(asked), 8)

    def test_behind_one_url_changes_outlast_nodes_whose_time_lags(self):
        """Each request goes to the next of 12 nodes, and each node's time lags more than the one before."""
        lags = itertools.cycle(range(0, 600, 50))
        refused = []

        class Balancer(stand_in(lambda *_: reply[0], lambda: reply[0])):
            def answer(self):
                now_ms = int(1000 * time.time()) - next(lags)
                headers = {"X-REPRAM-Time": now_ms, "X-Original-TTL": 60, "ETag": '"1"'}
                reply[:] = [(201 if self.command == "PUT" else 200, {**headers, "X-Fencing-Number": 1}, "{}")]
                if now_ms < int(self.headers.get("X-REPRAM-Deadline", "0").split("-")[0]):
                    refused.append(self.path)
                    reply[:] = [(408, {**headers, "X-REPRAM-Error": "deadline_passed"}, "")]
                super().answer()

            do_GET = do_PUT = answer

        reply = []
        with support.patience(), served(Balancer) as url:
            with connect(url) as client:
                for value in range(12):
                    client.put("plain", value)
            self.assertEqual(refused, [])
            with connect(url) as client:
                self.assertIsNotNone(client.create("conditional", 1))

    @mock.patch("repram._waiting.PAUSE", 600)
    def test_take_asks_again_if_a_task_came_after_its_deadline(self):
        answers = [{"task": None}, {"task": None, "more": True}]
        with served(stand_in(lambda *_: (200, {}, json.dumps(answers.pop())))) as url, connect(url) as client:
            self.assertEqual((client.queue("late").take(wait=0), answers), (None, []))

    def test_a_quick_call_shortens_the_window_only_after_twice_its_length(self):
        deadlines = _deadlines.Deadlines(True)
        windows = []
        for at, record, took in [(100, deadlines.missed, 1), (103, deadlines.met, 0.01), (105, deadlines.met, 0.01)]:
            with mock.patch("repram._deadlines.now", return_value=at):
                record(took)
                windows.append(round(deadlines.next(0, 60).end - at, 1))
        self.assertEqual(windows, [2, 2, 0.9])

    def test_no_span_with_a_request_id_starts_before_the_earliest_reported_time(self):
        deadlines = _deadlines.Deadlines(True)
        with mock.patch("repram._deadlines.now", return_value=0):
            for heard, start in ((50_000, 50_000), (50_500, 50_000), (52_000, 51_000), (20_000, 20_000)):
                deadlines.heard(heard)
                self.assertEqual(deadlines.next(0, 60, has_request_id=True).from_ms, start)

    def test_a_slow_success_widens_the_window_up_to_a_limit(self):
        deadlines = _deadlines.Deadlines(True)
        with mock.patch("repram._deadlines.now", return_value=0):
            for took, window in ((0.8, 1.6), (3, 3.5)):
                deadlines.met(took)
                self.assertEqual(deadlines.next(0, 60).end, window)
