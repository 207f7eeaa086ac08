"""Tests of what all waits share: failover, retries and sockets."""

import asyncio
import base64
import hashlib
import json
import os
import queue
import secrets
import socket
import threading
import unittest
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager
from dataclasses import replace
from unittest import mock

import repram
from repram import connect, connect_async
from support import (
    ODD,
    URLS,
    Silent,
    dials_of,
    raw_proxy,
    relay,
    run_program,
    served,
    sessions_only,
    stand_in,
    wait_in_session,
    way_to_node,
)


@contextmanager
def freezing_at(*markers):
    """Yields a URL for the first node, and an event. A request with a marker sets it, and then no data passes."""
    frozen = threading.Event()

    class Tap(socket.socket):
        def sendall(self, data):
            if any(marker in data for marker in markers):
                return frozen.set()
            super().sendall(data)

    class Freezing(Silent):
        def handle(self):
            with Tap() as node:
                node.connect(("127.0.0.1", int(URLS[0].split(":")[2])))
                relay(self.connection, node, lambda: not frozen.is_set())

    with served(Freezing) as url:
        yield url, frozen


@contextmanager
def session_server(greeting=b""):
    """Yields a URL whose sessions send `greeting` and answer no call, and a queue of the Close codes that it gets."""
    codes = queue.SimpleQueue()

    class Server(stand_in(lambda *_: (404, {}, ""))):
        def do_GET(self):
            if self.path != "/v1/session":
                return self.answer()
            proof = hashlib.sha1((self.headers["Sec-WebSocket-Key"] + repram._websocket._GUID).encode()).digest()
            self.wfile.write(
                b"HTTP/1.1 101 OK\r\nSec-WebSocket-Accept: %b\r\n\r\n" % base64.b64encode(proof) + greeting
            )
            while head := self.rfile.read(6):
                payload = bytes(byte ^ head[2 + at % 4] for at, byte in enumerate(self.rfile.read(head[1] & 127)))
                if head[0] == 0x88:
                    return codes.put(int.from_bytes(payload, "big"))
            codes.put(1006)

    with served(Server) as url:
        yield url, codes


def waits_of(other):
    """Returns each kind of wait, with the call that ends it."""
    name = secrets.token_hex(8)
    held = other.claim(f"{name}/claim", 60)
    jobs = other.queue(f"{name}-ends", result_ttl=600)
    jobs.add("", id="a")
    return [
        (lambda client: client.wait(name, 50), lambda: other.put(name, 1)),
        (lambda client: client.queue(f"{name}-ends").wait("a", timeout=50), lambda: jobs.cancel("a")),
        (lambda client: client.claim(held.key, wait=50), held.release),
        (lambda client: client.queue(name).take(wait=50), lambda: other.queue(name).add("")),
    ]


class Waits(unittest.TestCase):
    def setUp(self):
        self.other = connect(URLS[1])
        self.addCleanup(self.other.close)

    def leave(self, case):
        wait, end = case
        with (
            freezing_at(b"wait=") as (url, frozen),
            served(raw_proxy(None, [])) as silent,
            ThreadPoolExecutor() as threads,
            connect([url, silent, URLS[1]], timeout=600) as client,
        ):
            nodes = client._calls.nodes
            # A busy machine must not make the client move before the freeze.
            nodes.responds = lambda *given, ask=nodes.responds, **named: frozen.is_set() and ask(*given, **named)
            client.get("nothing")
            waiting = threads.submit(wait, client)
            end(frozen)
            self.assertTrue(waiting.result(40))
            self.assertTrue(nodes.liveness[url].was_left)
            self.assertEqual(nodes.urls[0], URLS[1])

    @mock.patch("repram._waiting.WAIT", 50)
    def test_every_wait_leaves_a_silent_node(self):
        cases = [(wait, lambda frozen, end=end: frozen.wait(40) and end()) for wait, end in waits_of(self.other)]
        with ThreadPoolExecutor(len(cases)) as threads:
            list(threads.map(self.leave, cases))

    def test_a_watch_leaves_a_silent_node(self):
        name = secrets.token_hex(8)
        listening = threading.Event()
        self.other.put(f"{name}/first", 1)

        def watch(client):
            for change in client.watch(name, existing=True):
                listening.set()
                if change.key.endswith("second"):
                    return True

        self.leave((watch, lambda frozen: (listening.wait(40), frozen.set(), self.other.put(f"{name}/second", 1))))

    @mock.patch("repram._waiting.WAIT", 50)
    def test_a_session_leaves_a_silent_node(self):
        wait, end = waits_of(self.other)[1]
        sent = threading.Event()
        send = repram._websocket.WebSocket.send
        with sessions_only(), mock.patch("repram._websocket.WebSocket.send", lambda *it: sent.set() or send(*it)):
            self.leave((wait, lambda frozen: (sent.wait(40), frozen.set(), end())))

    @mock.patch("repram._liveness.FAIL", 1.5)
    def test_a_call_fails_if_no_node_responds(self):
        with served(raw_proxy(None, [])) as first, served(raw_proxy(None, [])) as second:
            with self.assertRaisesRegex(repram.NotReachable, f"{first}.*unresponsive.*{second}"):
                connect([first, second], timeout=600).get("a")

    def test_a_slow_connect_goes_on_after_a_timeout(self):
        class Slow(socket.socket):
            def connect(self, address):
                super().connect(address)
                raise socket.timeout

        with mock.patch("socket.socket", Slow):
            self.assertIsNone(self.other.get("nothing"))

    def test_a_wait_survives_passing_errors(self):
        done = json.dumps({"task": {"id": "a", "state": "done", "attempts": 1}})
        for wait in (lambda client: client.wait("a"), lambda client: client.queue("q").wait("a", timeout=None)):
            statuses = [200, 503, 504]
            with served(stand_in(lambda *_, statuses=statuses: (statuses.pop(), {}, done))) as url:
                self.assertTrue(wait(connect(url)))

    def test_a_wait_fails_if_a_proxy_starts_to_deny_access(self):
        for status in (401, 403, 407):

            class Gateway(way_to_node()):
                denial = status

                def do_POST(self):
                    if self.path.endswith("&wait=0ms") or "wait=" not in self.path:
                        return self.forward()
                    self.send_error(self.denial)

            with served(Gateway) as url, connect(url) as client:
                with mock.patch("repram._waiting.Wait.pause_until", side_effect=AssertionError("retried")):
                    self.assertRaisesRegex(repram.Refused, f"returned {status}", client.queue("denied").take, wait=50)

    @mock.patch("repram._waiting.MAX_CALLS", 2)
    def test_slow_takes_do_not_hold_up_a_wait_for_a_value(self):
        taking = threading.Event()
        over = threading.Event()

        def respond(method, _):
            if method == "POST":
                taking.set()
                over.wait(60)
            return 200, {}, '{"task": null}'

        with served(stand_in(respond)) as url, connect(url, timeout=600) as client, ThreadPoolExecutor() as threads:
            threads.submit(client.queue("slow").take, wait=0)
            try:
                self.assertTrue(taking.wait(60))
                self.assertIsNotNone(client.wait("a", 10))
            finally:
                over.set()

    def test_an_inquiry_outlasts_a_stall_and_waits_for_a_slow_node(self):
        # This runs in its own process because it replaces the clock.
        program = f"""if True:
            import threading, repram
            from repram import _clock, _liveness
            time, stalls, checks = 0, [60], []

            def wait(_, seconds):
                global time
                time += stalls.pop() if stalls else max(seconds, 0.001)
                while checks and time >= checks[0][0]:
                    checks.pop(0)[1]()

            threading.Event.wait = wait
            _clock.now = _liveness.now = lambda: time
            _liveness.in_background = lambda run: checks.append((time + 1.5, run))
            nodes = repram.connect({URLS[:2]})._calls.nodes
            nodes.responds = lambda url, *_, **__: url == "{URLS[1]}"
            nodes.liveness["{URLS[0]}"].suspect()
            checks.pop()[1]()
            print(nodes.urls[0])
        """
        self.assertEqual(run_program(program).strip(), URLS[1])

    def test_a_wait_survives_a_refused_connection(self):
        with (
            connect(URLS[0]) as known,
            mock.patch.object(known._calls.nodes.connections, "keep", lambda _, one: one.wire.close()),
        ):
            known.get("nothing")
            for wait, _ in waits_of(self.other):
                refused = repram._pool.unreachable(URLS[0], ConnectionRefusedError(), False)
                errors = [refused, *[repram.Refused("retried", 400)] * 9]
                with connect(URLS[0]) as new, dials_of(new, side_effect=errors):
                    self.assertRaisesRegex(repram.Refused, "retried", wait, new)
                with dials_of(known, side_effect=errors):
                    self.assertRaisesRegex(repram.Refused, "retried", wait, known)

    def test_a_closed_client_sends_no_health_checks(self):
        with connect(URLS[0]) as client:
            nodes = client._calls.nodes
        with (
            mock.patch.object(nodes, "responds", return_value=False) as responds,
            mock.patch("repram._liveness.in_background", lambda run: run()),
        ):
            nodes.liveness[URLS[0]].suspect()
        responds.assert_not_called()

    def test_the_last_error_is_raised_at_the_deadline(self):
        with served(stand_in(lambda *_: (504, {}, "no quorum"))) as url:
            self.assertRaisesRegex(repram.Refused, "no quorum", connect(url).queue("q").wait, "a", timeout=0.3)
        # Unlike a 504, this is no stall, so a wait without a deadline ends too.
        with served(stand_in(lambda *_: (500, {}, "broken"))) as url:
            self.assertRaisesRegex(repram.Refused, "broken", connect(url, timeout=3).wait, "never accepted")


class Sockets(unittest.TestCase):
    def setUp(self):
        self.name = secrets.token_hex(8)
        self.client = connect(URLS[0])
        self.addCleanup(self.client.close)

    def test_a_session_returns_the_same_entry_as_http(self):
        entry = wait_in_session(self.client, self.name + ODD)
        self.assertEqual(entry, replace(self.client.get_entry(entry.key), expires_in=entry.expires_in))

    def test_a_value_that_is_too_large_for_a_session_arrives(self):
        with sessions_only() as polled, ThreadPoolExecutor() as threads:
            waiting = threads.submit(self.client.wait, self.name, 60)
            self.assertTrue(polled.acquire(timeout=60))
            self.client.put(self.name, bytes(100_000))
            self.assertEqual(waiting.result().value, bytes(100_000))

    def test_a_session_answers_a_close_frame(self):
        for greeting, code in ((b"\x88\x05\x03\xe9bye", 1001), (b"\x88\x00", 0), (b"\x81\x04text", 1002)):
            with sessions_only(), session_server(greeting) as (url, codes), ThreadPoolExecutor() as threads:
                with connect(url) as client:
                    threads.submit(client.wait, "a")
                    self.assertEqual(codes.get(timeout=60), code)

    def test_a_session_sends_a_close_frame_before_its_program_exits(self):
        with session_server() as (url, codes):
            run_program(f"""if True:
                import threading, repram
                repram._waiting._MAX_POLLS, repram._sessions._CLOSING = 0, 15
                client, sent, batch = repram.connect("{url}"), threading.Event(), repram._sessions._Session._batch
                repram._sessions._Session._batch = lambda session: sent.set() or batch(session)
                repram._io.in_thread(lambda: client.wait("a"))
                sent.wait()
                client.close()
            """)
            self.assertEqual(codes.get(timeout=60), 1000)

    def test_a_wait_without_a_connection_keeps_asking(self):
        refused = mock.patch("repram._websocket.WebSocket.shake_hands", side_effect=OSError)
        with sessions_only(), refused as handshakes, ThreadPoolExecutor() as threads:
            for wait, end in waits_of(self.client):
                paused = threading.Event()
                ended = threading.Event()
                with mock.patch("repram._waiting.Wait.pause_until") as pause:
                    pause.side_effect = lambda _, paused=paused, ended=ended: paused.set() or ended.wait(60)
                    waiting = threads.submit(wait, self.client)
                    self.assertTrue(paused.wait(60))
                    end()
                    ended.set()
                    self.assertTrue(waiting.result())
        handshakes.assert_called()

    @mock.patch("repram._sessions._MAX_HELD", 100)
    def test_many_waits_share_few_sockets(self):
        held = set()
        hold = repram._waiting.Wait.hold

        async def main():
            all_held = asyncio.Event()

            def spy(wait, *given):
                held.add(wait)
                if len(held) == 300:
                    all_held.set()
                return hold(wait, *given)

            async with connect_async(URLS[0]) as client:
                with mock.patch("repram._waiting.Wait.hold", spy):
                    cancelled, *waits = (asyncio.create_task(client.wait(self.name)) for _ in range(299))
                    closed = asyncio.create_task(client.wait("never"))
                    await all_held.wait()
                cancelled.cancel()
                waits.pop().cancel()
                await client.put(self.name, "x")
                self.assertEqual({entry.text() for entry in await asyncio.gather(*waits)}, {"x"})
            with self.assertRaisesRegex(repram.ClientError, "closed"):
                await closed

        sockets = []
        counts = []

        class Counted(socket.socket):
            def __init__(self, *given, **named):
                super().__init__(*given, **named)
                sockets.append(self)
                counts.append(sum(one.fileno() >= 0 for one in sockets))

        with mock.patch("socket.socket", Counted):
            asyncio.run(main(), debug=False)
        self.assertLess(max(counts), 200)

    @unittest.skipUnless(hasattr(os, "fork"), "this system has no fork")
    def test_a_forked_child_opens_its_own_session_and_both_exit(self):
        program = f"""if True:
            import os, threading, repram
            repram._waiting._MAX_POLLS = 0
            client, sent, batch = repram.connect(), threading.Event(), repram._sessions._Session._batch
            repram._sessions._Session._batch = lambda session: sent.set() or batch(session)
            repram._sessions._DROPPED = 60
            threading.Thread(target=client.wait, args=("never",), daemon=True).start()
            sent.wait()
            if os.fork() == 0:
                sent = threading.Event()
                threading.Thread(target=lambda: sent.wait() and client.put("{self.name}", "x")).start()
                print(client.wait("{self.name}").text())
            else:
                os.wait()
        """
        self.assertEqual(run_program(program), "x\n")
