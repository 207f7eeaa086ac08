"""Tests of dropped connections and rate limits."""

import asyncio
import socket
import time
import unittest
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager
from unittest import mock

import repram
from repram import connect, connect_async
from support import URLS, Silent, dials_of, get_async, get_blocking, raw_proxy, relay, run_program, served, stand_in


class RateLimits(unittest.TestCase):
    def limited(self, body):
        """Runs a stand-in that rejects the first request."""
        answers = [(200, {}, body), (429, {"Retry-After": "0"}, "")]
        return served(stand_in(lambda *_: answers.pop() if answers else (200, {}, '{"keys": []}')))

    @mock.patch.object(repram._watch, "_ROUND", 0.01)
    def test_watch_waits_out_a_rate_limit(self):
        with self.limited('data: {"id": 1, "kind": "deleted", "key": "a"}\n\n') as url:
            self.assertEqual(next(connect(url).watch(timeout=10)).key, "a")

    def test_watch_fails_if_the_rate_limit_outlasts_a_timeout(self):
        with served(stand_in(lambda *_: (429, {"Retry-After": "20"}, ""))) as url:
            for changes in (connect(url, timeout=10).watch(), connect(url).watch(timeout=10)):
                self.assertRaises(repram.Busy, next, changes)

    def test_a_wait_of_zero_waits_out_a_rate_limit(self):
        with self.limited("x") as url:
            self.assertEqual(connect(url).wait("a", 0).text(), "x")


@contextmanager
def forgetful_proxy():
    """Yields a URL for the first node, and a function that drops all open connections without telling either end."""
    known = set()

    class Nat(Silent):
        def handle(self):
            known.add(self)
            with socket.create_connection(("127.0.0.1", int(URLS[0].split(":")[2]))) as node:
                relay(self.connection, node, lambda: self in known)

    with served(Nat) as url:
        yield url, known.clear


class Connections(unittest.TestCase):
    def test_exit_waits_until_new_threads_have_started(self):
        program = """if True:
            import _thread, atexit, os, time

            @atexit.register
            def after_ours():
                # Some versions of Python start no threads at exit.
                if not repram._io.in_background(int):
                    os.write(1, b"+")

            import repram
            start = _thread.start_new_thread
            _thread.start_new_thread = lambda run, _: start(lambda: (time.sleep(0.1), os.write(1, b"+"), run()), ())
            repram._io.in_background(int)
        """
        self.assertEqual(run_program(program), "++")

    def test_no_thread_starts_after_the_last_exit_handler(self):
        program = """if True:
            import atexit
            atexit.register(lambda: print(repram._io.in_background(int)))
            import repram
            atexit._run_exitfuncs()
            print(repram._io.in_background(int), repram._nodes._Search(["a", "b"], bool, print).is_running)
        """
        self.assertEqual(run_program(program).split(), ["True", "None", "False", "False"])

    def test_exit_waits_for_new_threads_after_a_first_import_in_an_exit_handler(self):
        program = """if True:
            import _thread, atexit, os, time

            @atexit.register
            def imports():
                import repram
                start = _thread.start_new_thread
                _thread.start_new_thread = lambda run, _: start(lambda: (time.sleep(0.1), os.write(1, b"+"), run()), ())
                if not repram._io.in_background(int):
                    os.write(1, b"+")
        """
        self.assertEqual(run_program(program), "+")

    def test_an_async_client_needs_no_thread_after_the_last_exit_handler(self):
        program = """if True:
            import asyncio, atexit, contextlib, os, repram, threading
            async def main():
                async with repram.connect_async(os.environ["REPRAM_URL"].replace("127.0.0.1", "localhost")) as client:
                    print(await client.exists("missing at exit"))
            atexit._run_exitfuncs()
            with contextlib.suppress(RuntimeError):
                print(repram._io.in_thread(threading.get_ident).result())
            asyncio.run(main())
        """
        self.assertEqual(run_program(program), "False\n")

    def test_threads_start_if_the_exit_handlers_were_only_dropped(self):
        program = "import atexit, repram; atexit._clear(); print(repram._io.in_background(int))"
        self.assertEqual(run_program(program), "True\n")

    def test_threads_start_in_a_child_that_an_exit_handler_has_forked(self):
        program = """if True:
            import os, repram
            handler = repram._threads._AfterExitHandlers()
            handler()
            if os.fork() == 0:
                del handler
                print(repram._io.in_background(int))
            else:
                os.wait()
        """
        self.assertEqual(run_program(program), "True\n")

    def test_calls_survive_silently_dropped_connections(self):
        def blocking(url, drop):
            with connect(url) as client:
                client.put("dropped/a", 1)
                drop()
                self.assertEqual(client.get("dropped/a"), "1")
                drop()
                self.assertEqual(next(client.watch("dropped/a", existing=True)).key, "dropped/a")

        def busy(url, drop):
            async def use():
                async with connect_async(url) as client:
                    await asyncio.gather(*(client.get("nothing") for _ in range(5)))
                    drop()
                    self.assertTrue((await client.put("dropped/b", 1)).quorum)
                    self.assertTrue(all(await asyncio.gather(*(client.create(f"dropped/{n}", 1) for n in range(3)))))

            asyncio.run(use())

        def claiming(url, drop):
            with connect(url) as client, connect(URLS[0]) as direct, client.claim("dropped/claim", 4) as held:
                first = client.get_entry(held.key, quorum=True)
                drop()
                self.assertIsNotNone(direct.wait(held.key, 10, after=first))

        def run(case):
            with forgetful_proxy() as (url, drop):
                case(url, drop)

        with ThreadPoolExecutor() as threads:
            list(threads.map(run, (blocking, busy, claiming)))

    def test_conditional_writes_survive_silently_dropped_connections(self):
        with forgetful_proxy() as (url, drop), connect(url) as client:
            client.get("thawed")
            drop()
            with mock.patch.object(repram._pool, "_FRESH", 0):
                first = client.create("thawed", 1)
            drop()
            with mock.patch.object(repram._pool, "_connection_end", side_effect=[0, *[float("inf")] * 9]):
                self.assertTrue(client.replace("thawed", 2, etag=first))

    def test_reuses_connections_without_poll(self):
        with mock.patch.object(repram._http, "select", object()), connect(URLS[0]) as client:
            with dials_of(client) as sockets:
                self.assertEqual([client.get("nothing") for _ in range(3)], [None] * 3)
        self.assertEqual(sockets.call_count, 1)

    def test_resolves_names_with_the_signature_that_eventlet_has(self):
        real = socket.getaddrinfo

        def look_up(host, port, family=0, socktype=0):
            return real(host, port, family, socktype)

        with mock.patch("socket.getaddrinfo", look_up):
            for url in (URLS[0], URLS[0].replace("127.0.0.1", "localhost")):
                self.assertEqual([get_blocking(url), get_async(url)], [None, None])

    def test_does_not_blame_the_node_for_a_blocked_event_loop(self):
        async def create():
            stalled = 0
            read = time.clock_gettime
            with mock.patch("time.clock_gettime", lambda clock: read(clock) + stalled):
                async with connect_async(URLS[0]) as client:
                    task = asyncio.ensure_future(client.create("stalled", 1))
                    while not task.done():
                        await asyncio.sleep(0)
                        stalled += 60
                    return task.result()

        self.assertTrue(asyncio.run(create()))

    def test_rejects_a_response_whose_length_is_unclear(self):
        def get(rest):
            with served(raw_proxy(b"HTTP/1.1 200 OK\r\nX-Repram-Node: 1\r\n" + rest, [])) as url:
                return get_blocking(url)

        for rest in (
            b"Content-Length: 3\r\nContent-Length: 2\r\n\r\nabc",
            b"Content-Length: 2, 22\r\n\r\nabc",
            b"Content-Length: +4\r\n\r\nabc",
            b"Content-Length : 4\r\n\r\nabc",
            b"Transfer-Encoding: gzip\r\n\r\nabc",
            b"Transfer-Encoding: chunked\r\n\r\n2\r\nabc\r\n0\r\n\r\n",
            b"Transfer-Encoding: chunked\r\n\r\n3\r\nabc\r\n",
        ):
            with self.subTest(rest):
                self.assertRaises(repram.NotReachable, get, rest)
        self.assertEqual(get(b"Content-Length: 3\r\nContent-Length:\r\n 3\r\n\r\nabc"), "abc")

    def test_fails_over_from_a_malformed_host_name(self):
        for host in ("a..invalid", "a" * 64 + ".invalid", "a\u2100.invalid"):
            for get in (get_blocking, get_async):
                self.assertRaisesRegex(repram.NotReachable, "invalid host name", get, host)
                self.assertIsNone(get([host, URLS[0]]))
