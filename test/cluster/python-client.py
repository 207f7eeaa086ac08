"""
Tests of clients/python/repram against real nodes. `NODES` lists their URLs and process ids as JSON. The
argument is the test class to run.
"""

import asyncio
import enum
import gc
import http.client
import itertools
import json
import os
import pickle
import posixpath
import re
import select
import signal
import socket
import ssl
import subprocess
import sys
import tempfile
import threading
import time
import traceback
import unittest
import urllib.parse
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, contextmanager, suppress
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from pathlib import Path
from unittest import mock

FOLDER = Path(__file__).parents[2] / "clients" / "python"
sys.path.insert(0, str(FOLDER))
import repram  # noqa: E402
from repram import connect, connect_async  # noqa: E402

NODES = json.loads(os.environ["NODES"])
URLS = [node["url"] for node in NODES]

VECTORS = json.loads((Path(__file__).parents[1] / "compat" / "encrypted-values-v1.json").read_bytes())
SECRET, OTHER_SECRET = (vector["secret"] for vector in VECTORS["secrets"])

# All kinds of line endings, characters that URLs and JSON escape, and one that needs a surrogate pair in UTF-16.
ODD = "a/b ?#%&+=;:@'\"\\<>\r\n\t\x85\u2028é😀"


class Silent(BaseHTTPRequestHandler):
    def log_message(self, *_):
        pass


@contextmanager
def served(handler, tls=None):
    """Runs a server on loopback for the duration of the block. `tls` is its `SSLContext`, if any."""
    server = ThreadingHTTPServer(("127.0.0.1", 0), handler)
    if tls is not None:
        server.socket = tls.wrap_socket(server.socket, server_side=True)
    threading.Thread(target=server.serve_forever, args=(0.01,), daemon=True).start()
    try:
        yield f"{'https' if tls else 'http'}://127.0.0.1:{server.server_port}"
    finally:
        server.shutdown()
        server.server_close()


@contextmanager
def through(proxy, variable):
    """Sets a proxy variable. Every name resolves to the proxy, so no other host is contacted."""
    found = [(socket.AF_INET, socket.SOCK_STREAM, 0, "", ("127.0.0.1", int(proxy.split(":")[2])))]
    environment = {variable: proxy.replace("//", "//me:secret@"), "no_proxy": ""}
    with mock.patch.dict(os.environ, environment), mock.patch("socket.getaddrinfo", return_value=found):
        yield


def get_blocking(url, **options):
    with connect(url, **options) as client:
        return client.get("proxied")


def get_async(url, **options):
    async def get():
        async with connect_async(url, **options) as client:
            return await client.get("proxied")

    return asyncio.run(get())


def raw_proxy(reply, received):
    """Returns a handler that records a connection's first bytes, sends `reply` and hangs up. `None` keeps it silent."""

    class Raw(Silent):
        def handle(self):
            with suppress(OSError):
                received.append(self.connection.recv(65536))
                if reply is None:
                    self.rfile.read()
                else:
                    self.connection.sendall(reply)

    return Raw


def way_to_node(loses=lambda method: False, path=lambda path: path, etag=lambda etag: etag):
    """
    Returns a handler that forwards to the first node, and drops the response if `loses(method)` is true. `path` and
    `etag` rewrite what passes through.
    """

    class Way(Silent):
        protocol_version = "HTTP/1.1"

        def forward(self):
            body = self.rfile.read(int(self.headers.get("Content-Length", 0)))
            node = http.client.HTTPConnection(URLS[0][len("http://") :])
            node.request(self.command, path(self.path), body, dict(self.headers))
            answer = node.getresponse()
            content = answer.read()
            node.close()
            if loses(self.command):
                self.close_connection = True
                return
            self.send_response_only(answer.status)
            for name, value in answer.getheaders():
                self.send_header(name, etag(value) if name.lower() == "etag" else value)
            self.end_headers()
            self.wfile.write(content)

        do_GET = do_HEAD = do_PUT = do_POST = do_DELETE = forward

    return Way


def stand_in(respond):
    """Returns a handler that looks like a node. `respond(method, path)` returns the status, headers and body."""

    class StandIn(Silent):
        def answer(self):
            self.rfile.read(int(self.headers.get("Content-Length", 0)))
            status, headers, body = respond(self.command, self.path)
            with suppress(OSError):
                self.send_response(status)
                for name, value in {"X-REPRAM-Node": "1", "Content-Length": len(body), **headers}.items():
                    self.send_header(name, value)
                self.end_headers()
                self.wfile.write(body.encode())

        do_GET = do_HEAD = do_PUT = do_POST = do_DELETE = answer

    return StandIn


class CutOff(unittest.TestCase):
    """The first node says that it is cut off, and shares no values with the second."""

    def test_every_call_moves_to_the_majority(self):
        majority = connect(URLS[1])
        majority.put("py/there", "x")
        self.assertEqual(connect(URLS).get("py/there"), "x")
        self.assertEqual(list(connect(URLS).keys("py/")), ["py/there"])
        self.assertEqual(connect(URLS).wait("py/there", 10).text(), "x")
        self.assertEqual(next(connect(URLS).watch("py/", existing=True, timeout=10)).key, "py/there")
        connect(URLS).create("py-created", "x")
        self.assertEqual([connect(url).get("py-created") for url in URLS], [None, "x"])

    def test_stays_and_rests_if_no_node_is_better(self):
        asked = []
        with served(stand_in(lambda _, path: asked.append(path) or (200, {"X-REPRAM-Cut-Off": "true"}, ""))) as other:
            client = connect([URLS[0], other])
            self.assertEqual([client.get("py-nothing") for _ in range(5)], [None] * 5)
        self.assertEqual(asked, ["/readyz"])

    def test_renews_a_claim_on_another_node_if_its_node_gets_no_majority(self):
        majority, over = connect(URLS[1]), threading.Event()

        def respond(method, path):
            if path == "/v1/health":
                return 200, {}, ""
            over.wait()
            return 503, {}, ""

        with served(stand_in(respond)) as stuck:
            self.addCleanup(over.set)
            client = connect([URLS[1], stuck])
            with client.claim("py-claim", 3) as claim:
                client._calls.nodes.avoid(client._calls.nodes.urls[0])
                self.assertIsNotNone(majority.wait("py-claim", 3, after=majority.get_entry("py-claim")))
                self.assertTrue(claim.held)
            over.set()

    def test_watch_reports_a_key_that_was_deleted_during_a_failover(self):
        listed = {"key": "py-gone/k", "size": 1, "original_ttl": 600, "remaining_ttl": 500, "etag": '"1"'}
        page, hello = json.dumps({"keys": [listed]}), 'data: {"id": 1, "kind": "hello"}\n\n'
        with served(stand_in(lambda _, path: (200, {}, page if path.startswith("/v1/keys") else hello))) as first:
            change = next(connect([first, URLS[1]]).watch("py-gone/", timeout=10))
        self.assertEqual((change.kind, change.key), ("deleted", "py-gone/k"))

    def test_watch_fails_if_it_cannot_listen_when_its_time_runs_out(self):
        streams = [(200, {}, 'data: {"id": 1, "kind": "hello"}\n\n')]

        def respond(_, path):
            if path.startswith("/v1/keys"):
                return 200, {}, json.dumps({"keys": []})
            return streams.pop() if streams else (503, {}, "Too many subscribers")

        with served(stand_in(respond)) as first, served(stand_in(respond)) as second:
            self.assertRaisesRegex(repram.Busy, "Too many", list, connect([first, second]).watch(timeout=4))
        self.assertEqual(streams, [])

    def test_watch_gets_its_first_listing_from_another_node(self):
        listed = {"key": "k", "size": 1, "original_ttl": 600, "remaining_ttl": 500, "etag": '"1"'}
        pages, hello = [[listed]], (200, {}, 'data: {"id": 1, "kind": "hello"}\n\n')

        def failing(_, path):
            return hello if path.startswith("/v1/watch") else (500, {}, "")

        def working(_, path):
            if path.startswith("/v1/keys"):
                return 200, {}, json.dumps({"keys": pages.pop() if pages else []})
            return hello if path.startswith("/v1/watch") else (404, {}, "")

        with served(stand_in(failing)) as first, served(stand_in(working)) as second:
            change = next(connect([first, second]).watch("", timeout=10))
        self.assertEqual((change.kind, change.key), ("deleted", "k"))


class Values(unittest.TestCase):
    def setUp(self):
        self.repram = connect(URLS)
        self.addCleanup(self.repram.close)

    def test_round_trips_text_bytes_and_json(self):
        for value in (ODD, "", "\ufeffmarked"):
            self.assertTrue(self.repram.put("value", value).quorum)
            self.assertEqual(self.repram.get("value"), value)
        self.repram.put("value", b"\xff\x00")
        self.assertEqual(self.repram.get_bytes("value"), b"\xff\x00")
        with self.assertRaisesRegex(repram.NotReadable, "'value' is not valid UTF-8"):
            self.repram.get("value")
        self.repram.put("value", {"any": ["json", None]})
        self.assertEqual(self.repram.get_json("value"), {"any": ["json", None]})
        self.assertIsNone(self.repram.get("nothing"))

    def test_reports_the_effective_ttl(self):
        with self.assertLogs("repram") as logs:
            self.repram.put("short", "x", ttl="2s")
            self.repram.put("short", "x", ttl="1s")
            written = self.repram.put("short", "x", ttl="1s")
        self.assertEqual(len(logs.output), 1)
        self.assertIn("raised the TTL of 'short' from 1 s to 2 s", logs.output[0])
        self.assertEqual((written.ttl, written.adjusted), (2, "raised"))
        entry = self.repram.get_entry("short", quorum=True)
        self.assertEqual((entry.ttl, entry.version), (2, written.version))
        self.assertLess(abs(entry.created_at.timestamp() - time.time()), 60)

    def test_accepts_any_characters_in_keys(self):
        keys = sorted(["odd/" + ODD, "odd/..", "odd/", "odd/%2F", "odd/\ue000"], key=str.encode)
        for key in [*keys, ".", ".."]:
            self.repram.put(key, key)
            self.assertEqual(self.repram.get(key), key)
        with mock.patch.object(repram._listing, "_KEYS_A_PAGE", 2):
            self.assertEqual(list(self.repram.keys("odd/")), keys)
            self.assertEqual(list(self.repram.keys("odd/" + ODD)), ["odd/" + ODD])

    def test_has_every_method_of_the_javascript_client(self):
        types = (FOLDER.parents[1] / "src" / "client" / "types.ts").read_text("utf-8")
        extras = {repram.Repram: {"close", "try_claim"}, repram.Queue: set(), repram.AsyncQueue: set()}
        for kind, extra in extras.items():
            interface = types.split(f"export interface {kind.__name__.removeprefix('Async')} {{")[1].split("\n}")[0]
            names = re.findall(r"^  (\w+)[(<]", interface, re.M)
            expected = {re.sub("[A-Z]", r"_\g<0>", name).lower() for name in names} | extra
            self.assertEqual({name for name in vars(kind) if name[0] != "_"}, expected)

    def test_reads_and_lists_metadata(self):
        self.repram.put("info/a", "")
        written = self.repram.put("info/b", "123", ttl=500)
        (listed,) = self.repram.list("info/", after="info/a")
        for info in (listed, self.repram.get_info("info/b", quorum=True)):
            self.assertEqual((info.key, info.size, info.ttl, info.version), ("info/b", 3, 500, written.version))
        self.assertEqual([self.repram.exists(key) for key in ("info/a", "info/c")], [True, False])
        with served(way_to_node(path=lambda path: path.replace("&details=true", ""))) as url, connect(url) as older:
            self.assertEqual([info.size for info in older.list("info/")], [0, 3])

    def test_writes_conditionally(self):
        first = self.repram.create("one", "1", ttl=60)
        self.assertIsNone(self.repram.create("one", "2"))
        second = self.repram.replace("one", "2", etag=first)
        self.assertGreater(second.fence, first.fence)
        self.assertIsNone(self.repram.replace("one", "3", etag=first.version))
        self.assertFalse(self.repram.delete("one", etag=first))
        self.assertEqual(self.repram.get("one", quorum=True), "2")
        self.assertTrue(self.repram.delete("one"))
        self.assertFalse(self.repram.delete("one"))

    def test_waits_for_a_value_and_for_the_next_one(self):
        with ThreadPoolExecutor() as threads:
            coming = threads.submit(self.repram.wait, "news")
            first = self.repram.put("news", "1")
            self.assertEqual(coming.result().text(), "1")
            coming = threads.submit(self.repram.wait, "news", after=first)
            self.repram.put("news", "2")
            self.assertEqual(coming.result().text(), "2")
        began = time.monotonic()
        self.assertIsNone(self.repram.wait("no news", 0.3))
        self.assertLess(time.monotonic() - began, 8)

    def test_watches_writes_deletions_and_expiry(self):
        self.repram.put("watched/old", "x")
        changes = self.repram.watch("watched/", existing=True, timeout="1m")
        self.assertEqual(next(changes).key, "watched/old")
        self.repram.put("watched/" + ODD, "12", ttl=2)
        written = next(changes)
        self.assertEqual((written.kind, written.key, written.size), ("written", "watched/" + ODD, 2))
        self.repram.delete("watched/old")
        gone = {repram.Change("deleted", "watched/old"), repram.Change("expired", "watched/" + ODD)}
        self.assertEqual({next(changes), next(changes)}, gone)
        changes.close()
        self.assertEqual(list(self.repram.watch("nothing/", timeout=0.3)), [])

    def test_reads_once_if_the_timeout_is_zero(self):
        written = self.repram.put("zero/a", "x")
        self.assertEqual(self.repram.wait("zero/a", 0).text(), "x")
        self.assertIsNone(self.repram.wait("zero/a", "0s", after=written))
        self.assertIsNone(self.repram.wait("zero/b", 1e-5))
        self.assertEqual([change.key for change in self.repram.watch("zero/", existing=True, timeout=0)], ["zero/a"])
        self.assertEqual(list(self.repram.watch("zero/", timeout=0)), [])

    def test_works_from_many_threads(self):
        def use(number):
            for _ in range(5):
                self.repram.put(f"thread/{number}", str(number))
                self.assertEqual(self.repram.get(f"thread/{number}", quorum=True), str(number))

        with ThreadPoolExecutor(8) as threads:
            list(threads.map(use, range(8)))

    def test_close_aborts_waits_and_releases_claims(self):
        client = connect(URLS)
        with ThreadPoolExecutor() as threads:
            claim = client.claim("closed")
            waiting = [threads.submit(client.wait, "never"), threads.submit(client.claim, "closed/never", wait=60)]
            waiting[1].result()
            client.close()
            with self.assertRaisesRegex(repram.ClientError, "closed"):
                waiting[0].result()
        self.assertFalse(claim.held or claim.lost.is_set())
        self.assertIsNone(self.repram.get("closed", quorum=True))

    def test_explains_invalid_arguments(self):
        put, delete, nested = self.repram.put, self.repram.delete, []
        for _ in range(200_000):
            nested = [nested]
        for words, call in {
            "key must be a string; got 1": lambda: put(1, "x"),
            "key must be 1 to 1024 bytes": lambda: put("é" * 600, "x"),
            "unpaired surrogate": lambda: put("\ud800", "x"),
            "'ttl' must be a duration .*; got 'soon'": lambda: put("a", "x", ttl="soon"),
            "'exact_ttl' must be True or False": lambda: put("a", "x", exact_ttl="5s"),
            "value must be a string, bytes or JSON": lambda: put("a", object()),
            "JSON-serializable: .*(recursion|overflow)": lambda: put("a", nested),
            "'etag' must be an entry.*; got None": lambda: delete("a", etag=None),
            "invalid node URL .*: expected a URL": lambda: connect("ftp://localhost"),
            "invalid token: expected only letters": lambda: connect(token="two\r\nlines"),
            "cannot read CA file 'none.pem'": lambda: connect(ca_file="none.pem"),
        }.items():
            with self.subTest(words), self.assertRaisesRegex(repram.BadUsage, words):
                call()
        with self.assertRaises(repram.TooLarge):
            put("a", bytes(11 * 1024 * 1024))

    def test_accepts_a_value_url_as_the_node_url(self):
        with connect(URLS[0] + "/v1/data/some/key") as pasted:
            pasted.put("pasted", "x")
        self.assertEqual(connect(URLS[0]).get("pasted"), "x")

    def test_reports_the_timeout_if_a_node_stays_busy(self):
        class Overloaded(Silent):
            calls = 0

            def do_GET(self):
                Overloaded.calls += 1
                if Overloaded.calls > 1:
                    time.sleep(1)
                self.send_response(503)
                self.send_header("X-REPRAM-Node", "1.0.0")
                self.send_header("Retry-After", "0")
                self.end_headers()
                self.wfile.write(b"Too many uploads")

        with (
            served(Overloaded) as url,
            self.assertRaisesRegex(
                repram.Busy, "returned 503: Too many uploads; cannot retry within the 0.5 s timeout"
            ),
        ):
            connect(url, timeout=0.5).get("a")

    def test_does_not_retry_a_rejected_conditional_write_when_too_little_time_is_left(self):
        methods = []

        def respond(method, _path):
            methods.append(method)
            return (503, {"Retry-After": "1"}, "this key is blocked") if method == "PUT" else (200, {}, "{}")

        with served(stand_in(respond)) as url, self.assertRaisesRegex(repram.Busy, "this key is blocked"):
            connect(url, timeout=1.45).create("a", "x")
        self.assertEqual(methods.count("PUT"), 1)

    def test_fails_at_once_if_a_block_outlasts_the_call(self):
        paths = []

        def respond(method, path):
            if method == "GET" or "/release" in path:
                return 200, {}, "{}"
            paths.append(path)
            return 503, {"Retry-After": "3600"}, "this key is blocked for 60 min"

        with served(stand_in(respond)) as url:
            client = connect(url)
            for call in (
                lambda: client.create("a", "x"),
                lambda: client.claim("a", wait="10m"),
                lambda: client.increment("a"),
                lambda: client.queue("q").add("x"),
                lambda: client.queue("q").take(wait="10m"),
            ):
                with self.assertRaises(repram.Busy) as caught:
                    call()
                self.assertEqual(caught.exception.retry_after, 3600)
        self.assertEqual(len(paths), 5)

    def test_looks_for_a_node_with_exact_ttls(self):
        stored, rejected = (201, {"X-Original-TTL": 6}, ""), (400, {}, 'Invalid ttl "exact:6"')
        with served(stand_in(lambda _, path: rejected if "exact" in path else stored)) as old:
            with served(stand_in(lambda *_: stored)) as new:
                self.assertEqual(connect([old, new]).put("k", 1, 6, exact_ttl=True).ttl, 6)
            with self.assertRaisesRegex(repram.Refused, "has no exact TTLs") as caught:
                connect(old).put("k", 1, 6, exact_ttl=True)
            self.assertEqual(caught.exception.status, 400)
            with served(stand_in(lambda *_: (500, {}, ""))) as broken, connect([old, broken]) as client:
                self.assertEqual(client.keep("k", 1, ttl=6).ttl, 6)

    def test_work_reports_a_block_once_even_after_another_error(self):
        down, block = repram.NotReachable("down"), repram.Busy("", 503, "this key is blocked for 60 min", True, 3600)
        errors = []
        faults = [down] * 3 + [block] * 6 + [repram.BadUsage("ends the work")] * 3
        takes = mock.patch("repram._work.TaskLease.take", side_effect=faults)
        with takes, mock.patch("repram._work.PAUSE", 0.001), self.assertRaises(repram.BadUsage):
            connect(URLS[0]).queue("q").work(print, concurrency=3, on_error=lambda error, _: errors.append(error))
        self.assertEqual(errors.count(block), 1)

    def test_asks_again_soon_if_it_can_wait_out_a_block(self):
        answers = [(400, {}, "asked again"), (503, {"Retry-After": "3600"}, "this key is blocked for 60 min")] * 3

        def respond(method, path):
            if "/health" in path or "/release" in path:
                return 200, {}, "{}"
            if "/turn" in path:
                return 200, {}, '{"turn": true}'
            return (404, {}, "") if method == "GET" else answers.pop()

        with served(stand_in(respond)) as url:
            for call in (
                lambda: connect(url, timeout="2h").create("a", "x"),
                lambda: connect(url).claim("a"),
                lambda: connect(url).queue("q").take(wait="2h"),
            ):
                self.assertRaisesRegex(repram.Refused, "asked again", call)

    def test_reports_a_server_that_is_not_a_node(self):
        class Page(Silent):
            def do_GET(self):
                self.send_response(200)
                self.end_headers()
                self.wfile.write(b"<html>Log in")

        with served(Page) as url:
            with self.assertRaisesRegex(repram.NotReachable, f"{url} is not a REPRAM node: it returned 200$"):
                connect(url).get("a")
            self.assertIsNone(connect([url, URLS[0]]).get("nothing"))
        with self.assertRaisesRegex(repram.NotReachable, "connection refused"):
            connect(url).get("a")

    def test_works_with_an_older_node(self):
        class Older(Silent):
            def do_PUT(self):
                self.rfile.read(int(self.headers["Content-Length"]))
                self.answer(201)

            def do_GET(self):
                self.answer(404 if self.path.startswith("/v1/watch") else 200)

            def do_HEAD(self):
                self.answer(200, {"X-Original-TTL": "300", "X-Created-At": "2026-11-20T22:55:40Z"})

            def answer(self, status, headers={}):  # noqa: B006
                self.send_response(status)
                for name, value in {"X-REPRAM-Node": "1", **headers}.items():
                    self.send_header(name, value)
                self.end_headers()

        with served(Older) as url:
            written = connect(url).put("old", "x", ttl=60)
            self.assertEqual((written.ttl, written.adjusted, written.version), (300, "raised", "2026-11-20T22:55:40Z"))
            with self.assertRaisesRegex(repram.Refused, "returned 404"):
                next(connect(url).watch())
            self.repram.put("older/1", "x")
            self.assertEqual(next(connect([url, URLS[0]]).watch("older/", existing=True)).key, "older/1")

    def test_follows_a_redirect_from_a_replaced_node(self):
        class Former(Silent):
            def do_PUT(self):
                self.rfile.read(int(self.headers["Content-Length"]))
                self.send_response(307)
                self.send_header("Location", URLS[1] + self.path)
                self.end_headers()

            def do_GET(self):
                self.send_response(200)
                self.send_header("X-REPRAM-Node", "1")
                self.end_headers()

        with served(Former) as url:
            self.assertTrue(connect(url).put("moved", ODD).quorum)
            self.assertTrue(connect(url).replace("moved", "1", etag="*"))
        self.assertEqual(self.repram.get("moved", quorum=True), "1")

    def test_uses_a_proxy_except_for_localhost(self):
        seen = []

        class Proxy(Silent):
            def do_GET(self):
                seen.append((self.path, self.headers["Host"], self.headers["Proxy-Authorization"]))
                self.send_response(200)
                self.send_header("X-REPRAM-Node", "1")
                self.send_header("X-Created-At", "2026-01-01T00:00:00.000Z")
                self.end_headers()
                self.wfile.write(b"by proxy")

        with served(Proxy) as url:
            with through(url, "http_proxy"):
                self.assertEqual(connect("http://node.invalid:81/at").get("a"), "by proxy")
            with mock.patch.dict(os.environ, {"http_proxy": url, "no_proxy": ""}):
                self.assertIsNone(connect(URLS).get("nothing"))
        self.assertEqual(seen, [("http://node.invalid:81/at/v1/data/a", "node.invalid:81", "Basic bWU6c2VjcmV0")])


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

    @mock.patch.object(repram._wait, "PAUSE", 0)
    def test_a_wait_of_zero_waits_out_a_rate_limit(self):
        with self.limited("x") as url:
            self.assertEqual(connect(url).wait("a", 0).text(), "x")


def normalized(target):
    """Rewrites a path like nginx does if `proxy_pass` has a path."""
    path, mark, query = target.partition("?")
    path = urllib.parse.unquote(path)
    return urllib.parse.quote(posixpath.normpath(path) + "/" * path.endswith("/")) + mark + query


def without_query_keys(target):
    """Makes the node reject a key in the query, like an earlier release."""
    return "/v1/unknown" if "?key=" in target else target


class Proxies(unittest.TestCase):
    def test_keeps_keys_apart_if_a_proxy_rewrites_paths(self):
        keys = ["way/a/b", "way/a//b", "way/a/./b", "way/a/b/", "way/x/../a/b", "way/a%2Fb", "way/" + ODD]

        def rewrite(target):
            # Apache rejects an escaped slash in a path.
            return "/v1/unknown" if "%2F" in target.split("?")[0] else normalized(target)

        with served(way_to_node(path=rewrite)) as url:
            with connect(url) as client:
                for key in keys:
                    self.assertIsNone(client.get(key))
                    client.create(key, key)
                self.assertEqual([client.get(key, quorum=True) for key in keys], keys)
        self.assertEqual(set(connect(URLS[0]).keys("way/")), set(keys))

    def test_sends_a_fragile_key_in_the_path_only_if_it_arrives_intact(self):
        seen = []
        with served(way_to_node(path=lambda path: seen.append(path) or without_query_keys(path))) as url:
            with connect(url) as client:
                client.put("early//a", "x")
                self.assertEqual(client.get("early//a"), "x")
        self.assertEqual(seen, ["/v1/data/?key=early%2F%2Fa", "/v1/data/.%2F", *["/v1/data/early%2F%2Fa"] * 2])
        with served(way_to_node(path=lambda path: normalized(without_query_keys(path)))) as url:
            with connect(url) as client, self.assertRaisesRegex(repram.Refused, "cannot take this key"):
                client.get("early//a")

    def test_restores_a_version_that_a_proxy_altered(self):
        for alter in (lambda tag: "W/" + tag, lambda tag: tag[:-1] + '-gzip"'):
            with served(way_to_node(etag=alter)) as url, connect(url) as client:
                client.put("altered", "1")
                self.assertTrue(client.replace("altered", "2", etag=client.get_entry("altered")))

    def test_honours_no_proxy(self):
        for node, direct, proxied in (
            ("10.1.2.3:80", ["10.0.0.0/8", "a, 10.1.2.3/16", "10.*", "10.1.2.3:80", "*"], ["11.0.0.0/8", "::/0", ""]),
            ("[fd00::1]:80", ["fd00::/8", "fd00:0::1", "[fd00::1]:80"], ["[fd00::1]:81", "10.0.0.0/8"]),
            ("a.corp:80", ["*.corp", ".corp", "x CORP", "a*.corp", "*.corp:80"], ["orp", "*.corp:81", "1/x", "."]),
        ):
            for entry in direct + proxied:
                environment = {"http_proxy": "proxy.invalid:1", "no_proxy": entry}
                with self.subTest(node=node, no_proxy=entry), mock.patch.dict(os.environ, environment):
                    proxy = repram._proxies.proxy_for(urllib.parse.urlsplit(f"http://{node}"))
                    self.assertEqual(proxy is None, entry in direct)

    def assert_blames(self, proxy, pattern, **options):
        """Checks the error of both clients, for a node with TLS and one without."""
        for scheme in ("http", "https"):
            for get in (get_blocking, get_async):
                with self.subTest(pattern, scheme=scheme, get=get.__name__), through(proxy, f"{scheme}_proxy"):
                    with self.assertRaisesRegex(repram.ClientError, pattern) as caught:
                        get(f"{scheme}://node.invalid", token="client-token", **options)
                    self.assertIn(f"through the proxy {proxy.partition('//')[2]} ", str(caught.exception))
                    self.assertNotRegex(str(caught.exception), "secret|TOKEN|not a REPRAM node")

    def test_names_the_proxy_in_errors(self):
        refusals = {403: "returned 403", 407: "returned 407.*user:password@", 502: "returned 502"}
        replies = {b"HTTP/1.1 %d No\r\n\r\n" % status: pattern for status, pattern in refusals.items()}
        for reply, pattern in {**replies, b"": "connection closed"}.items():
            received = []
            with served(raw_proxy(reply, received)) as url:
                self.assert_blames(url, pattern)
            self.assertEqual(len(received), 4)
        self.assert_blames(url, "is the proxy running")
        with served(raw_proxy(None, [])) as url:
            self.assert_blames(url, "no response within|timed out", timeout=0.2)

    def test_sends_no_plaintext_to_an_https_proxy(self):
        received = []
        with served(raw_proxy(b"HTTP/1.1 400 No\r\n\r\n", received)) as url:
            self.assert_blames(url.replace("http:", "https:"), "the TLS handshake with the proxy failed")
        # 0x16 starts a TLS handshake.
        self.assertEqual([data[0] for data in received], [0x16] * 4)

    def test_explains_an_invalid_proxy(self):
        for proxy in ("socks5://proxy.invalid:1", "http://proxy.invalid:port", "http://[", "http://"):
            with mock.patch.dict(os.environ, {"http_proxy": proxy, "no_proxy": ""}):
                with self.subTest(proxy), self.assertRaisesRegex(repram.NotReachable, "http_proxy must be a URL"):
                    connect("http://node.invalid").get("a")


def run_program(program):
    """Runs a program in its own process and returns its output."""
    environment = {**os.environ, "REPRAM_URL": URLS[0], "PYTHONPATH": str(FOLDER)}
    return subprocess.check_output([sys.executable, "-c", program], env=environment, text=True, timeout=20)


@unittest.skipUnless(hasattr(os, "fork"), "this system has no fork")
class Forks(unittest.TestCase):
    def test_child_neither_holds_nor_releases_the_claim(self):
        program = """if True:
            import os, repram
            client = repram.connect()
            with client.claim("forked") as held:
                is_child = os.fork() == 0
                if is_child:
                    print(held.held, held.lost.wait(), flush=True)
                    held.release()
                    client.close()
                else:
                    os.wait()
                    print(held.held, client.claim("forked", wait=0))
        """
        self.assertEqual(run_program(program), "False True\nTrue None\n")

    def test_child_does_not_queue_behind_a_thread_of_its_parent(self):
        program = """if True:
            import os, threading, repram
            client, queued = repram.connect(), threading.Event()
            held = client.claim("fork queue")
            repram._claims._POLLERS = 1
            repram._claims._Waiter.wait = lambda *_: queued.set() or threading.Event().wait()
            threading.Thread(target=client.claim, args=("fork queue",), daemon=True).start()
            queued.wait()
            async def my_turn(*_):
                return "my turn"
            repram._claims._Waiter.wait = my_turn
            if os.fork() == 0:
                print(client.claim("fork queue", wait=5))
            else:
                os.wait()
        """
        self.assertEqual(run_program(program), "my turn\n")

    def test_child_and_parent_both_see_the_changes_of_a_watch(self):
        program = """if True:
            import os, repram
            repram._watch._ROUND = 0
            client = repram.connect()
            client.put("fork/a", "x")
            changes = client.watch("fork/", existing=True, timeout=5)
            next(changes)
            if os.fork() == 0:
                client.put("fork/b", "x")
            else:
                os.wait()
            print(next(changes).key)
        """
        self.assertEqual(run_program(program), "fork/b\n" * 2)


async def calls_ended():
    for thread in threading.enumerate():
        if thread.name == "repram call":
            await asyncio.to_thread(thread.join)


class Async(unittest.IsolatedAsyncioTestCase):
    async def asyncSetUp(self):
        self.repram = connect_async(URLS)
        self.addAsyncCleanup(self.repram.close)

    async def test_has_every_call(self):
        public = [{name for name in vars(kind) if name[0] != "_"} for kind in (repram.Repram, repram.AsyncRepram)]
        self.assertEqual(*public)
        client = connect_async(URLS[0])
        first = await client.create("async/a", {"n": 1})
        self.assertEqual(await client.get_json("async/a", quorum=True), {"n": 1})
        self.assertEqual((await client.replace("async/a", "2", etag=first, ttl=60)).ttl, 60)
        self.assertEqual(await client.get_bytes("async/a", quorum=True), b"2")
        self.assertEqual([key async for key in client.keys("async/")], ["async/a"])
        self.assertEqual([info.size async for info in client.list("async/")], [1])
        self.assertTrue(await client.exists("async/a"))
        changes = client.watch("async/", existing=True)
        self.assertEqual((await changes.__anext__()).version, (await client.get_entry("async/a")).version)
        self.assertFalse(await client.delete("async/a", etag=first))
        self.assertTrue(await client.delete("async/a"))
        while (await changes.__anext__()).kind != "deleted":
            pass
        await changes.aclose()
        with self.assertRaises(repram.BadUsage):
            await client.get("")

    async def test_writes_to_a_key_take_effect_in_order(self):
        writes = [self.repram.put("async order", step) for step in range(30)]
        await asyncio.gather(*writes, self.repram.update("async order", increment), self.repram.put("async other", 1))
        self.assertEqual(await self.repram.get_json("async order", quorum=True), 30)

    async def test_the_function_of_an_update_may_write_too(self):
        await self.repram.put("async zero", 0)

        async def delete(entry):
            await self.repram.delete("async zero")

        async def count(entry):
            return (await self.repram.update("async nested", increment)).value

        self.assertIsNone(await self.repram.update("async zero", delete))
        self.assertIsNone(await self.repram.get("async zero", quorum=True))
        updated = await asyncio.gather(*(self.repram.update(f"async outer/{n}", count) for n in range(70)))
        self.assertEqual(sorted(result.value for result in updated), list(range(1, 71)))

    async def test_the_timeout_of_a_watch_starts_with_its_loop(self):
        client = connect_async(URLS[0])
        self.addAsyncCleanup(client.close)
        await client.put("async late/a", 1)
        changes = client.watch("async late/", existing=True, timeout=5)
        with mock.patch("time.clock_gettime", lambda clock, read=time.clock_gettime: read(clock) + 6):
            self.assertEqual((await changes.__anext__()).key, "async late/a")
            await changes.aclose()

    def test_a_blocking_listing_outlives_an_event_loop(self):
        client = connect(URLS[0])
        for name in "abc":
            client.put(f"async listed/{name}", 1)
        keys = client.keys("async listed/")

        async def first():
            return next(keys)

        thread = threading.Thread(target=asyncio.run, args=(first(),))
        thread.start()
        thread.join()
        self.assertEqual(list(keys), ["async listed/b", "async listed/c"])

    def test_every_error_can_be_pickled(self):
        kinds = [kind for kind in vars(repram).values() if isinstance(kind, type) and issubclass(kind, Exception)]
        for kind in (kind for kind in kinds if kind.__module__ == "repram"):
            error = kind("why", 403, "words", False, 2) if issubclass(kind, repram.Refused) else kind("why")
            copy = pickle.loads(pickle.dumps(error))
            self.assertEqual((type(copy), str(copy), vars(copy)), (kind, "why", vars(error)))

    async def test_many_calls_share_a_few_sockets_and_need_no_thread(self):
        client = connect_async(URLS[0])
        self.addAsyncCleanup(client.close)
        await client.put("async many", "x")
        with mock.patch("socket.socket", wraps=socket.socket) as sockets, mock.patch("threading.Thread") as threads:
            values = await asyncio.gather(*(client.get("async many") for _ in range(300)))
        self.assertEqual(values, ["x"] * 300)
        self.assertLessEqual(sockets.call_count, repram._pool.MAX_CALLS)
        threads.assert_not_called()

    async def test_reads_and_writes_a_large_value(self):
        value = os.urandom(3_000_000)
        await self.repram.put("async large", value)
        self.assertEqual(await self.repram.get_bytes("async large"), value)

    async def test_waits_never_block_writes(self):
        keys = [f"answers/{number}" for number in range(repram._pool.MAX_CALLS + 8)]
        calls = [*map(self.repram.wait, keys), *(self.repram.put(key, key) for key in keys)]
        self.assertEqual([result.key for result in await asyncio.gather(*calls)], keys * 2)

    async def test_cancelling_or_closing_ends_the_threads(self):
        async def watch():
            return [change async for change in self.repram.watch("never")]

        async def claim():
            async with self.repram.claim("async taken"):
                pass

        with connect(URLS).claim("async taken"):
            cancelled = [asyncio.create_task(call) for call in (self.repram.wait("never"), watch(), claim())]
            await self.repram.get("never")
            for task in cancelled:
                task.cancel()
            await asyncio.wait(cancelled)
            await calls_ended()
        waiting = asyncio.gather(self.repram.wait("never"), watch(), return_exceptions=True)
        await self.repram.get("never")
        await self.repram.close()
        self.assertEqual(list(map(str, await waiting)), ["the client was closed", "[]"])
        with self.assertRaisesRegex(repram.ClientError, "closed"):
            await self.repram.get("never")

    async def test_releases_a_claim_that_is_granted_after_cancellation(self):
        granted, cancelled = threading.Event(), threading.Event()

        def delay(method):
            if method == "PUT":
                granted.set()
                cancelled.wait()
                # Outlast the interval at which a call checks for cancellation.
                time.sleep(0.05)

        with served(way_to_node(delay)) as url, mock.patch.object(repram._wires, "TICK", 0.01):
            async with connect_async(url) as client:
                task = asyncio.create_task(client.claim("async late").__aenter__())
                await asyncio.to_thread(granted.wait)
                task.cancel()
                await asyncio.wait([task])
                cancelled.set()
                await calls_ended()
                self.assertIsNone(await client.get("async late", quorum=True))

    async def test_releases_a_cancelled_claim_whose_response_is_lost(self):
        granted, cancelled = threading.Event(), threading.Event()
        with served(way_to_node(lambda method: method == "PUT" and (granted.set() or cancelled.wait()))) as url:
            async with connect_async(url) as client:
                task = asyncio.create_task(client.claim("async unanswered").__aenter__())
                await asyncio.to_thread(granted.wait)
                task.cancel()
                await asyncio.wait([task])
                cancelled.set()
                await calls_ended()
                self.assertIsNone(await client.get("async unanswered", quorum=True))

    def test_program_releases_the_claims_of_cancelled_tasks_before_it_ends(self):
        program = """if True:
            import asyncio, threading, repram
            granted, write, delete = threading.Event(), repram._calls.Calls.write, repram._calls.Calls.delete
            # Both requests are still running when the main thread ends.
            async def late_write(client, key, *rest):
                written = await write(client, key, *rest)
                if key == "exit taking":
                    granted.set()
                    threading.main_thread().join()
                return written
            repram._calls.Calls.write = late_write
            repram._calls.Calls.delete = lambda *given: threading.main_thread().join() or delete(*given)
            async def hold(key, holding):
                async with repram.connect_async().claim(key):
                    holding.set()
                    await asyncio.Event().wait()
            async def main():
                holding = asyncio.Event()
                tasks = [asyncio.create_task(hold(key, holding)) for key in ("exit holding", "exit taking")]
                await holding.wait()
                await asyncio.to_thread(granted.wait)
                tasks[0].cancel()
            asyncio.run(main())
        """
        run_program(program)
        with connect(URLS) as client:
            self.assertEqual([key for key in ("exit holding", "exit taking") if client.get(key, quorum=True)], [])

    async def test_claims(self):
        with self.assertRaises(KeyError):
            async with self.repram.claim("async claim") as held, self.repram.try_claim("async claim") as second:
                self.assertEqual((held.held, second), (True, None))
                raise KeyError
        self.assertFalse(await held.wait_lost())
        with self.assertRaises(repram.ClaimLost):
            async with self.repram.try_claim("async claim", ttl=1) as held:
                await self.repram.put("async claim", "by somebody")
                self.assertTrue(await held.wait_lost())

    def test_program_ends_while_calls_wait(self):
        program = """if True:
            import asyncio, repram
            async def main():
                client = repram.connect_async()
                waiting = asyncio.create_task(client.wait("never"))
                print(await client.get("never"), waiting.done())
            asyncio.run(main())
        """
        self.assertEqual(run_program(program), "None False\n")


def increment(entry):
    return entry.json() + 1 if entry else 1


def expiry_of(entry):
    return entry.created_at.timestamp() + entry.ttl


class Updates(unittest.IsolatedAsyncioTestCase):
    def client(self, url=URLS[0], **options):
        client = connect(url, **options)
        self.addCleanup(client.close)
        return client

    def test_replace_keeps_the_expiry(self):
        client = self.client()
        client.create("same-expiry", 1, ttl=500)
        first = client.get_entry("same-expiry", quorum=True)
        with mock.patch("logging.Logger.warning") as warning:
            self.assertIsNone(client.replace("same-expiry", 2, etag=first, ttl="keep").adjusted)
        warning.assert_not_called()
        self.assertAlmostEqual(expiry_of(client.get_entry("same-expiry", quorum=True)), expiry_of(first), delta=0.5)
        for write in (client.put, client.create):
            with self.assertRaisesRegex(repram.BadUsage, "replace and update"):
                write("same-expiry", 3, ttl="keep")

    def test_says_that_an_earlier_release_cannot_keep_the_expiry(self):
        earlier = stand_in(lambda method, _: (400, {}, "Invalid ttl") if method == "PUT" else (200, {}, ""))
        with served(earlier) as url, self.assertRaisesRegex(repram.Refused, "upgrade the node"):
            self.client(url).replace("k", 1, etag="*", ttl="keep")

    def test_creates_changes_extends_or_writes_nothing(self):
        client = self.client()
        self.assertIsNone(client.update("updated", lambda entry: entry, ttl=900))
        self.assertEqual(client.update("updated", increment, initial_ttl=500).ttl, 500)
        second = client.update("updated", increment, initial_ttl=900)
        self.assertEqual((second.value, second.expires_in < 500), (2, True))
        self.assertEqual(client.update("updated", lambda entry: entry, ttl=900).ttl, 900)
        self.assertEqual(client.get("updated", quorum=True), "2")
        self.assertEqual(client.update("updated", lambda _: 0).value, 0)

    def test_threads_of_several_clients_lose_no_update(self):
        clients = [self.client(url) for url in URLS]
        with ThreadPoolExecutor(9) as pool:
            counts = pool.map(lambda i: clients[i % 3].update("threads", increment).value, range(30))
            self.assertEqual(sorted(counts), list(range(1, 31)))

    def test_threads_of_one_client_take_turns(self):
        client, fn = self.client(), mock.Mock(side_effect=increment)
        with ThreadPoolExecutor(10) as pool:
            list(pool.map(lambda _: client.update("turns", fn), range(20)))
        self.assertEqual(fn.call_count, 20)

    def test_does_not_retry_an_unknown_outcome(self):
        self.client().create("uncertain", 1)
        with served(way_to_node(loses=lambda method: method == "PUT")) as url:
            with self.assertRaises(repram.OutcomeUnknown):
                self.client(url).update("uncertain", increment)
        self.assertEqual(self.client().get("uncertain", quorum=True), "2")

    def test_writes_nothing_if_the_function_outlasts_the_timeout(self):
        with served(stand_in(lambda method, _: (404 if method == "GET" else 500, {}, ""))) as url:
            with self.assertRaisesRegex(repram.Busy, "its function did not finish"):
                self.client(url, timeout=1).update("slow", lambda _: time.sleep(1) or 1)

    def test_times_out_behind_a_call_that_does_not_finish(self):
        with served(stand_in(lambda *_: (404, {}, ""))) as url:
            client = self.client(url, timeout=2)
            with self.assertRaisesRegex(repram.Busy, "did not finish"):
                client.update("k", lambda _: client.update("k", increment))

    async def test_waiting_updates_share_a_read_until_one_writes(self):
        methods, seen = [], []
        with served(way_to_node(methods.append)) as url:
            async with connect_async(url) as client:
                looks = [client.update("flood", seen.append) for _ in range(100)]
                await asyncio.gather(*looks[:50], client.put("flood", 1), *looks[50:])
        self.assertEqual([entry and entry.json() for entry in seen], [None] * 50 + [1] * 50)
        self.assertLess(len(methods), 10)

    async def test_an_update_never_uses_a_read_from_before_its_call(self):
        later, seen = [], []

        async def change(_):
            self.client().create("fresh", 1)
            later.append(asyncio.ensure_future(client.update("fresh", seen.append)))
            await asyncio.sleep(0)

        async with connect_async(URLS[0]) as client:
            await client.update("fresh", change)
            await later[0]
        self.assertEqual(seen[0].json(), 1)

    async def test_rejects_writes_while_the_line_is_a_timeout_behind(self):
        async with connect_async(URLS[0]) as client:
            ahead = asyncio.gather(client.put("behind", 1), client.put("behind", 2))
            await asyncio.sleep(0)
            with mock.patch("time.clock_gettime", lambda clock, read=time.clock_gettime: read(clock) + 31):
                with self.assertRaisesRegex(repram.Busy, "already waited"):
                    await client.put("behind", 3)
            await ahead

    async def test_tasks_take_turns_and_may_be_cancelled(self):
        client, calls, started = connect_async(URLS[0]), [], asyncio.Event()
        self.addAsyncCleanup(client.close)

        async def hang(_):
            started.set()
            await asyncio.Event().wait()

        async def count(entry):
            calls.append(entry)
            return increment(entry)

        first = asyncio.ensure_future(client.update("tasks", hang))
        rest = asyncio.gather(*(client.update("tasks", count) for _ in range(40)))
        await started.wait()
        first.cancel()
        self.assertEqual([updated.value for updated in await rest], list(range(1, 41)))
        self.assertEqual(len(calls), 40)
        self.assertEqual((await client.update("tasks", increment)).value, 41)


class Claims(unittest.TestCase):
    def setUp(self):
        self.repram = connect(URLS)
        self.addCleanup(self.repram.close)

    def test_try_claim_runs_its_block_even_if_the_claim_is_taken(self):
        with self.repram.try_claim("tried") as held, self.repram.try_claim("tried") as second:
            self.assertEqual((held.held, held.ttl, second), (True, 15, None))
            self.assertIsNone(self.repram.claim("tried", wait=0))
        self.assertIsNone(self.repram.get("tried", quorum=True))

    def test_grants_a_claim_to_one_thread_at_a_time(self):
        holders, fences = [], []

        def take(client):
            for _ in range(5):
                with client.claim("contended") as held:
                    holders.append(held)
                    self.assertEqual(holders, [held])
                    fences.append(held.fence)
                    self.assertTrue(held.held)
                    holders.remove(held)

        with ThreadPoolExecutor() as threads:
            list(threads.map(take, [self.repram, self.repram, connect(URLS[1])]))
        self.assertEqual(fences, sorted(set(fences)))
        self.assertEqual(len(fences), 15)

    def test_reports_a_lost_claim(self):
        with self.assertRaisesRegex(repram.ClaimLost, "lost the claim on 'lost'"):
            with self.repram.claim("lost", ttl=1) as held:
                self.repram.put("lost", "by somebody")
                self.assertTrue(held.lost.wait(10))
                self.assertFalse(held.held)
        self.assertEqual(self.repram.get("lost", quorum=True), "by somebody")

    def test_treats_a_claim_as_lost_after_a_long_pause(self):
        program = """if True:
            import sys, repram
            held = repram.connect().claim("still", ttl=1)
            print("taken", flush=True)
            sys.stdin.readline()
            print(held.held, held.lost.is_set(), held.expires_in)
        """
        environment = {**os.environ, "REPRAM_URL": URLS[0], "PYTHONPATH": str(FOLDER)}
        pipes = {"stdin": subprocess.PIPE, "stdout": subprocess.PIPE, "text": True}
        with subprocess.Popen([sys.executable, "-c", program], env=environment, **pipes) as holder:
            self.assertEqual(holder.stdout.readline(), "taken\n")
            holder.send_signal(signal.SIGSTOP)
            with self.repram.claim("still"):
                holder.stdin.write("\n")
                holder.stdin.flush()
                holder.send_signal(signal.SIGCONT)
                self.assertEqual(holder.stdout.read(), "False True 0.0\n")


class Renewals(unittest.TestCase):
    def test_keeps_a_claim_beyond_its_ttl(self):
        client = connect(URLS)
        with client.claim("kept", ttl=2, value="me") as held:
            self.assertIsNone(connect(URLS[1]).claim("kept", wait=2.5))
            self.assertEqual(client.get_json("kept")["value"], "me")
            self.assertTrue(held.held)
        self.assertIsNone(client.get("kept", quorum=True))

    def test_recovers_claims_and_reports_writes_whose_response_was_lost(self):
        losses = []
        with served(way_to_node(lambda method: method in losses and not losses.remove(method))) as url:
            with connect(url) as client:
                losses.append("PUT")
                with client.claim("found", ttl=3, wait=0) as held:
                    losses.append("PUT")
                    # Wait long enough for the renewal whose response is lost, and for the next one.
                    self.assertFalse(held.lost.wait(2))
                    self.assertEqual(losses, [])
                self.assertIsNone(client.get("found", quorum=True))
                losses.append("PUT")
                with self.assertRaisesRegex(repram.OutcomeUnknown, "'unknown' may or may not have been written"):
                    client.create("unknown", "x")
                self.assertEqual(client.get("unknown", quorum=True), "x")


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
            with mock.patch.object(repram._pool, "SURE", 0):
                first = client.create("thawed", 1)
            drop()
            with mock.patch.object(repram._pool, "_connection_end", side_effect=[0, *[float("inf")] * 9]):
                self.assertTrue(client.replace("thawed", 2, etag=first))

    def test_reuses_connections_without_poll(self):
        with mock.patch.object(repram._http, "select", object()), connect(URLS[0]) as client:
            with mock.patch("socket.socket", wraps=socket.socket) as sockets:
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
            stalled, read = 0, time.clock_gettime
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


class TimeLimit(Exception):
    pass


class Interruptions(unittest.TestCase):
    def is_interrupted(self, task, step):
        """Raises at the given function call after a renewal starts. Python runs signal handlers at such calls."""
        calls = []

        def trace(frame, *_):
            module = frame.f_globals["__name__"]
            if module.startswith(("repram", "contextlib")) and (calls or frame.f_code.co_name == "start"):
                calls.append(module)
                if len(calls) == step:
                    raise TimeLimit

        sys.settrace(trace)
        try:
            task(f"interrupted/{task.__name__}/{step}")
        except TimeLimit:
            return True
        finally:
            sys.settrace(None)
        return False

    def test_an_exception_at_any_step_leaves_no_renewal(self):
        def claim(key):
            with client.claim(key):
                pass

        def try_claim(key):
            with client.try_claim(key):
                pass

        def keep(key):
            with client.keep(key, 1):
                pass

        def take(key):
            jobs = client.queue(key.replace("/", "."))
            jobs.add("x")
            with jobs.take():
                pass

        with connect(URLS[0]) as client:
            # Later steps are inside the request for `done`, when the renewals have stopped.
            self.assertTrue(all(self.is_interrupted(take, step) for step in range(1, 16)))
            for task in (claim, try_claim, keep):
                self.assertGreater(next(step for step in itertools.count(1) if not self.is_interrupted(task, step)), 4)
            gc.collect()
            for renewal in list(client._calls.renewals):
                self.assertTrue(renewal._finished.wait(10))
            self.assertEqual(client._calls.renewals, set())

    def test_a_claim_without_a_block_needs_no_reference(self):
        with connect(URLS[0]) as client:
            client.claim("discarded", 3)
            gc.collect()
            self.assertIsNotNone(client.wait("discarded", 10, after=client.get_info("discarded", quorum=True)))

    def test_a_claim_works_with_an_exit_stack_and_a_second_block(self):
        with connect(URLS[0]) as client, ExitStack() as stack:
            held = stack.enter_context(client.claim("stacked"))
            with held as again:
                self.assertIs(again, held)
            self.assertFalse(client.exists("stacked", quorum=True))


class Ttls(unittest.IsolatedAsyncioTestCase):
    @staticmethod
    def calls(client, key):
        queue = client.queue(key)
        return [
            lambda ttl, **more: client.create(key, 1, ttl, **more),
            lambda ttl, **more: client.replace(key, 1, etag="*", ttl=ttl, **more),
            lambda ttl, **more: client.update(key, lambda _: 1, ttl=ttl, **more),
            lambda ttl, **more: client.increment(key, initial_ttl=ttl, **more),
            lambda ttl, **more: client.put(key, 1, ttl, **more),
            lambda ttl, **more: client.keep(key, 1, ttl, **more),
            lambda ttl, **more: client.queue(key, ttl=ttl, **more).add(1),
            lambda ttl, **more: queue.add(1, ttl=ttl, **more),
            lambda ttl, **more: queue.take(lease=ttl, wait=30, **more),
        ]

    def test_every_call_fails_or_warns_above_the_maximum(self):
        with connect(URLS[0], exact_ttl=True) as client:
            self.assertEqual([client.put("exact", 1, ttl).ttl for ttl in (1e-9, "200ms", 2.1)], [1, 1, 3])
            claim = [lambda ttl, **more: client.claim("ttls/claim", ttl, **more)]
            for days, call in enumerate(self.calls(client, "ttls") + claim, 2):
                self.assertRaisesRegex(repram.Refused, "raise its --max-ttl", call, f"{days}d")
                with self.assertLogs("repram") as logs:
                    call(f"{days}d", exact_ttl=False)
                self.assertIn("--max-ttl", logs.output[0])

    async def test_every_asyncio_call_takes_exact_ttl(self):
        async with repram.connect_async(URLS[0]) as client:
            others = [
                lambda ttl, **more: client.claim("async-ttls", ttl, **more).__aenter__(),
                lambda ttl, **more: client.queue("async-ttls").work(print, lease=ttl, **more),
            ]
            for call in self.calls(client, "async-ttls") + others:
                with self.assertRaisesRegex(repram.Refused, "raise its --max-ttl"):
                    await call("7d", exact_ttl=True)


class Presences(unittest.IsolatedAsyncioTestCase):
    def test_renews_below_the_minimum_ttl_and_reports_a_failing_function(self):
        value = mock.Mock(side_effect=itertools.chain([1, KeyError("why"), KeyError("why")], itertools.repeat(2)))
        with connect(URLS[0]) as client, self.assertLogs("repram") as logs:
            self.assertRaises(ZeroDivisionError, client.keep, "present", lambda: 1 / 0)
            with client.keep("present", value, ttl=1):
                entry = client.wait("present")
                while (entry.json(), entry.ttl) != (2, 1):
                    entry = client.wait("present", after=entry)
        self.assertEqual(sum("cannot renew 'present'" in line and "why" in line for line in logs.output), 1)

    def test_repeats_a_conditional_write_whose_outcome_is_unknown(self):
        fenced = {"X-Original-TTL": 60, "X-Fencing-Number": 7, "ETag": '"a-b"'}
        rejected = (400, {}, 'Invalid ttl "exact:60"')
        writes = iter([rejected, (201, {"X-Original-TTL": 300}, ""), (504, {}, "no answer"), (200, fenced, "")])
        node = stand_in(lambda method, _: next(writes) if method == "PUT" else (200, {}, ""))
        with served(node) as url, connect(url) as client, mock.patch.object(repram._keep, "_MAX_CONDITIONAL", 100):
            self.assertEqual(client.keep("k", 1, ttl=60).ttl, 60)

    def test_falls_back_to_the_minimum_ttl_of_an_older_node(self):
        older = stand_in(lambda method, _: (201 if method == "PUT" else 200, {"X-Original-TTL": 300}, ""))
        with served(older) as url, connect(url) as client, self.assertLogs("repram"):
            self.assertEqual(client.keep("k", 1, ttl=3).ttl, 300)

    async def test_runs_the_function_in_the_event_loop_until_the_client_closes(self):
        loops = asyncio.Queue()

        async def value():
            await loops.put(asyncio.get_running_loop())

        async with connect_async(URLS[0]) as client:
            await client.keep("async present", value, ttl=2)
            self.assertEqual([await loops.get(), await loops.get()], [asyncio.get_running_loop()] * 2)
            (keeper,) = client._calls.renewals
        self.assertTrue(await asyncio.to_thread(keeper._finished.wait, 10))


class Secrets(unittest.TestCase):
    """These tests don't need `cryptography`."""

    def found_in(self, **environment):
        with mock.patch.dict(os.environ, environment):
            return repram._secrets.secrets_in(repram._secrets.Default.FROM_ENVIRONMENT)

    def test_finds_secrets_in_the_option_the_variable_and_the_file(self):
        both = [SECRET, OTHER_SECRET]
        for option in (both, tuple(both), f"{SECRET}, {OTHER_SECRET}", [f"{SECRET} # new", OTHER_SECRET]):
            self.assertEqual(repram._secrets.secrets_in(option), both)
        self.assertEqual(self.found_in(), [])
        self.assertEqual(self.found_in(REPRAM_VALUE_SECRET=f'"{SECRET},{OTHER_SECRET}"'), both)
        with tempfile.TemporaryDirectory() as folder:
            file = Path(folder, "secrets")
            for encoding in ("utf-8", "utf-16-le"):
                file.write_bytes(f"\ufeff{SECRET}\r\n# old\r'{OTHER_SECRET}'\n".encode(encoding))
                self.assertEqual(self.found_in(REPRAM_VALUE_SECRET_FILE=f' "{file}" '), both)

    def test_explains_an_invalid_secret_without_showing_it(self):
        text, file = "REPRAM_VALUE_SECRET", "REPRAM_VALUE_SECRET_FILE"
        for words, options, environment in (
            ("check that the variable is set", {"secret": None}, {text: SECRET}),
            ("check that the variable is set", {"secret": [SECRET, None]}, {}),
            ("must be a secret, a list of secrets", {"secret": SECRET.encode()}, {}),
            ("must be a secret, a list of secrets", {"secret": 0}, {}),
            ("^option 'secret' contains no secret", {"secret": ""}, {}),
            ("^option 'secret' contains no secret", {"secret": []}, {}),
            ("^option 'secret' is not a valid secret", {"secret": SECRET + "0"}, {}),
            (f"^secret 2 of {text} is not a valid secret", {}, {text: f"{SECRET},{SECRET.upper()}"}),
            (f"^{text} contains no secret", {}, {text: ""}),
            ("not both", {}, {text: SECRET, file: ""}),
            ("no such file$", {}, {file: ""}),
            ("no such file$", {}, {file: SECRET}),
            (f"^the file in {file} contains no secret", {}, {file: os.devnull}),
        ):
            for create in (connect, connect_async):
                with self.subTest(words), mock.patch.dict(os.environ, environment):
                    with self.assertRaisesRegex(repram.BadUsage, words) as caught:
                        create(URLS, **options)
                    shown = "".join(traceback.format_exception(repram.BadUsage, caught.exception, None))
                    self.assertNotIn(SECRET[-64:], shown.lower())

    def test_needs_cryptography_only_with_a_secret(self):
        missing = dict.fromkeys(["cryptography", "cryptography.exceptions"])
        with mock.patch.dict(sys.modules, missing), mock.patch.dict(os.environ, REPRAM_VALUE_SECRET=SECRET):
            with self.assertRaisesRegex(repram.BadUsage, "pip install cryptography"):
                connect(URLS)
            stored = bytes.fromhex(VECTORS["valid"][0]["stored"])
            with connect(URLS[0], secret=False) as plain:
                plain.put("sealed", stored)
                entry = plain.get_entry("sealed")
                self.assertEqual((entry.encrypted, entry.size, plain.get_bytes("sealed")), (True, len(stored), stored))
                for read in (plain.get, plain.get_json):
                    with self.assertRaisesRegex(repram.SecretNeeded, "'sealed' is encrypted.*REPRAM_VALUE_SECRET"):
                        read("sealed")


class Encryption(unittest.TestCase):
    def client(self, secret, url=URLS[0]):
        client = connect(url, secret=secret)
        self.addCleanup(client.close)
        return client

    def test_matches_the_vectors(self):
        for vector in VECTORS["valid"]:
            nonce, plain, stored = (bytes.fromhex(vector[name]) for name in ("nonce", "plaintext", "stored"))
            with self.subTest(vector["name"]), mock.patch("secrets.token_bytes", return_value=nonce):
                cipher = repram._cipher.Cipher([vector["secret"]])
                self.assertEqual(cipher.encrypt(vector["key"], plain), stored)
                self.assertEqual(cipher.decrypt(vector["key"], stored), plain)
        for vector in VECTORS["invalid"]:
            with self.subTest(vector["name"]):
                with self.assertRaises(repram.NotReadable) as caught:
                    repram._cipher.Cipher([vector["secret"]]).decrypt(vector["key"], bytes.fromhex(vector["stored"]))
                self.assertIs(type(caught.exception), getattr(repram, vector["error"]))

    def test_update_decrypts_and_encrypts(self):
        client = self.client(SECRET)
        for fn in (increment, increment, lambda entry: entry):
            client.update("secret-counter", fn)
        entry = client.get_entry("secret-counter", quorum=True)
        self.assertEqual((entry.json(), entry.encrypted), (2, True))

    def test_encrypts_every_write_with_a_fresh_nonce(self):
        client, plain, key, nonces = self.client(SECRET), self.client(False), "secret/" + ODD, set()
        for write in (client.create, client.put, client.put, lambda *given: client.replace(*given, etag="*")):
            write(key, ["hidden"])
            stored = plain.get_bytes(key, quorum=True)
            self.assertNotIn(b"hidden", stored)
            nonces.add(stored[16:28])
            self.assertEqual(client.get_json(key, quorum=True), ["hidden"])
        self.assertEqual(len(nonces), 4)
        for entry in (client.get_entry(key), client.wait(key)):
            self.assertEqual((entry.value, entry.size, entry.encrypted), (b'["hidden"]', 10, True))
        self.assertEqual([change.size for change in client.watch("secret/", existing=True, timeout=0)], [54])

    def test_every_read_decrypts_or_raises(self):
        client, plain = self.client(SECRET), self.client(False)
        plain.put("read/plain", "1")
        self.assertFalse(plain.get_entry("read/plain").encrypted)
        self.client(OTHER_SECRET).put("read/other", "1")
        client.put("read/own", "1")
        plain.put("read/copy", plain.get_bytes("read/own"))
        for read in (client.get, client.get_json, client.get_bytes, client.get_entry, client.wait):
            self.assertRaises(repram.NotEncrypted, read, "read/plain")
            self.assertRaises(repram.WrongSecret, read, "read/other")
            self.assertRaises(repram.Damaged, read, "read/copy")
        self.assertIsNone(client.get("read/nothing"))

    def test_writes_with_the_first_secret_and_reads_with_all(self):
        async def rotate():
            with mock.patch.dict(os.environ, REPRAM_VALUE_SECRET=f"{SECRET},{OTHER_SECRET}"):
                async with connect_async(URLS[0]) as both:
                    await both.put("rotated", await both.get("rotated"))

        self.client(OTHER_SECRET).put("rotated", "x")
        asyncio.run(rotate())
        self.assertEqual(self.client(SECRET).get("rotated"), "x")

    def test_lowers_the_size_limit(self):
        with mock.patch.object(repram._cipher, "MAX_VALUE_BYTES", 100):
            client = self.client(SECRET)
            client.put("largest", bytes(56))
            for write in (client.put, client.create):
                with self.assertRaisesRegex(repram.TooLarge, "an encrypted value must be at most 56 bytes; got 57"):
                    write("too large", bytes(57))

    def test_claims_exclude_clients_with_other_secrets(self):
        clients = [self.client(secret) for secret in (SECRET, OTHER_SECRET, False)]
        for holder in clients:
            with holder.claim("mixed", value="me"):
                self.assertEqual(holder.get_json("mixed", quorum=True)["value"], "me")
                self.assertEqual([client.claim("mixed", wait=0.01) for client in clients], [None] * 3)
            self.assertIsNone(holder.get("mixed", quorum=True))

    def test_loses_a_claim_to_a_value_that_it_cannot_decrypt(self):
        with self.assertRaisesRegex(repram.ClaimLost, "overwritten"):
            with self.client(SECRET).claim("taken over", ttl=60) as held:
                self.client(OTHER_SECRET).put("taken over", "x")
                self.assertFalse(held._lease._is_renewed(repram._clock.now()))
        self.assertEqual(self.client(OTHER_SECRET).get("taken over", quorum=True), "x")

    def test_recognizes_its_claim_after_lost_responses(self):
        losses = ["PUT"]
        with served(way_to_node(lambda method: method in losses and not losses.remove(method))) as url:
            with connect(url, secret=SECRET) as client:
                with client.claim("found encrypted", ttl=60, wait=0) as held:
                    losses.append("PUT")
                    self.assertFalse(held._lease._is_renewed(repram._clock.now()))
                    self.assertTrue(held._lease._is_renewed(repram._clock.now()))
                    # As if a cancelled renewal had written a new version.
                    client.replace(held.key, held._lease.text, etag="*")
                self.assertEqual(losses, [])
                self.assertIsNone(client.get("found encrypted", quorum=True))

    def test_encrypts_tasks_and_sets_unreadable_ones_aside(self):
        stop, seen, errors = threading.Event(), [], []
        with connect(URLS, secret=SECRET) as client, connect(URLS) as plain:
            self.assertRaisesRegex(repram.BadUsage, "encrypts cannot increment", client.increment, "n")
            jobs = client.queue("secret")
            id = jobs.add("one").id
            with plain.queue("secret").take() as task:
                self.assertRaises(repram.SecretNeeded, task.text)
                self.assertEqual(client._calls.cipher.decrypt(f"\U0010ffffqueue/secret/{id}", task.value), b"one")
            plain.queue("secret").add("forged", id="forged", max_attempts=1)
            jobs.add("two", id="named")
            jobs.work(
                lambda task: (seen.append(task.text()), stop.set()),
                stop=stop,
                on_error=lambda error, _: errors.append(type(error)),
            )
            self.assertEqual((seen, errors), (["two"], [repram.NotEncrypted]))
            self.assertRaisesRegex(repram.NotEncrypted, "task 'forged'", jobs.list_set_aside()[0].text)

    def test_decrypts_many_values(self):
        values = {"secret many/a": "a", "secret many/b": "b" * 40_000}
        with connect(URLS[0], secret=SECRET) as client:
            for key, value in values.items():
                client.put(key, value)
            connect(URLS[0]).put("secret many/0", "forged")
            many = client.get_many(["secret many/0", *values]).values()
            watched = (change.entry for change in client.watch("secret many/", existing=True, values=True, timeout=0))
            for forged, *entries in (many, client.list("secret many/", values=True), watched):
                self.assertRaisesRegex(repram.NotEncrypted, forged.key, forged.text)
                self.assertEqual({entry.key: entry.text() for entry in entries}, values)


def refusing(status, words="No"):
    """Returns a handler for a healthy node that rejects every call."""
    return stand_in(lambda _, path: (200, {}, "") if path == "/v1/health" else (status, {}, words))


class Counters(unittest.IsolatedAsyncioTestCase):
    async def test_gives_each_caller_its_own_number_up_to_the_limit(self):
        async with connect_async(URLS) as client:
            counts = await asyncio.gather(*(client.increment(ODD, limit=15, initial_ttl=500) for _ in range(20)))
            self.assertEqual(sorted(count.value for count in counts if count.counted), list(range(1, 16)))
            self.assertTrue(all(400 < count.expires_in <= 501 for count in counts))
            self.assertFalse((await client.increment(ODD, -16, limit=0)).counted)

    async def test_sends_increments_of_one_key_at_the_same_time(self):
        both = threading.Barrier(2, timeout=20)
        with served(way_to_node(lambda method: method == "POST" and both.wait() < 0)) as url:
            async with connect_async(url) as client:
                counts = await asyncio.gather(client.increment("both"), client.increment("both"))
        self.assertEqual({count.value for count in counts}, {1, 2})

    def test_fails_over_only_if_the_call_had_no_effect(self):
        for handler in (way_to_node(lambda method: method == "POST"), refusing(504)):
            with served(handler) as url, connect([url, URLS[0]]) as client:
                self.assertRaisesRegex(repram.OutcomeUnknown, "incremented", client.increment, "once")
        with served(refusing(503)) as busy, served(refusing(404)) as old, socket.socket() as closed:
            closed.bind(("127.0.0.1", 0))
            dead = f"127.0.0.1:{closed.getsockname()[1]}"
            self.assertEqual(connect([busy, dead, old, URLS[0]]).increment("once").value, 2)
            self.assertRaisesRegex(repram.Refused, "upgrade", connect(old).increment, "once")
            self.assertRaises(repram.NotReachable, connect([old, dead]).increment, "once")

    def test_rejects_anything_but_whole_numbers(self):
        with connect(URLS) as client:
            for by in (1.5, True, "1", 2**53):
                self.assertRaisesRegex(repram.BadUsage, "whole number", client.increment, "word", by)
            client.create("word", "x")
            self.assertRaisesRegex(repram.Refused, "not a whole number", client.increment, "word")


EMPTY = repram.QueueStats(0, 0, 0, 0, None)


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
        leases, verbs = [3, 0], []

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
        both, interrupted = threading.Barrier(2, timeout=20), threading.Event()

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

    def test_skips_an_earlier_release_or_asks_for_an_upgrade(self):
        with served(refusing(404)) as old:
            jobs = connect(old).queue("q")
            for call in (jobs.stats, jobs.take, lambda: jobs.add("x"), lambda: jobs.work(print, concurrency=2)):
                self.assertRaisesRegex(repram.Refused, "upgrade", call)
            self.assertTrue(connect([old, URLS[0]]).queue(self.jobs.name).add("x").added)

    def test_rejects_bad_arguments(self):
        self.assertRaisesRegex(repram.BadUsage, "name", self.repram.queue, "a/b")
        self.assertRaisesRegex(repram.TooLarge, "61440", self.jobs.add, bytes(61441))
        self.assertRaisesRegex(repram.BadUsage, "max_attempts", self.jobs.add, "x", max_attempts=0)
        self.assertRaisesRegex(repram.BadUsage, "concurrency", self.jobs.work, print, concurrency=0)
        self.assertRaisesRegex(repram.BadUsage, "connect_async", self.jobs.work, asyncio.sleep)


class Enums(unittest.TestCase):
    def test_every_call_sends_the_value_of_a_member(self):
        name = enum.Enum("Name", {"KEY": "enum-hits", "LOCK": "lock-of-enum", "TTL": "90s", "ANY": "*"}, type=str)
        number = enum.Enum("Number", {"TWO": 2, "TTL": 80}, type=int)
        with connect(URLS[0]) as client:
            self.assertEqual(client.put(name.KEY, "4", ttl=name.TTL).ttl, 90)
            self.assertEqual(client.replace(name.KEY, "5", etag=name.ANY, ttl=number.TTL).ttl, 80)
            self.assertEqual(client.increment(name.KEY, by=number.TWO).value, 7)
            self.assertEqual(list(client.keys(name.KEY)), ["enum-hits"])
            with client.claim(name.LOCK):
                self.assertTrue(client.exists("lock-of-enum"))
            client.queue(name.KEY).add("x", id=name.LOCK)
            task = client.queue("enum-hits").take()
            self.assertEqual((task.id, task.done()), ("lock-of-enum", True))


class AsyncQueues(unittest.IsolatedAsyncioTestCase):
    async def asyncSetUp(self):
        client = connect_async(URLS)
        self.addAsyncCleanup(client.close)
        self.jobs = client.queue(self._testMethodName)

    async def test_idle_workers_block_no_other_call(self):
        stop, errors = asyncio.Event(), []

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


class ManyValues(unittest.IsolatedAsyncioTestCase):
    async def test_lists_watches_and_reads_values_of_any_size(self):
        values = {"many/a": b"", "many/b": b"\xff", "many/c": bytes(40_000), "many/" + ODD: "é".encode()}

        def older(path):
            return path.replace("&values=true", "").replace("/v1/read", "/v1/unknown")

        async with connect_async(URLS[0]) as client:
            changes = client.watch("many/", existing=True, values=True, timeout=30)
            for key, value in values.items():
                await client.put(key, value)
                self.assertEqual((await changes.__anext__()).entry.value, value)
            await changes.aclose()
            self.assertEqual({entry.key: entry.value async for entry in client.list("many/", values=True)}, values)
            self.assertEqual(list(await client.get_many([*values, "many/none", "many/a"])), list(values))
        with served(way_to_node(path=older)) as url, connect(url) as client:
            for entries in (client.get_many([*values, "many/none"]).values(), client.list("many/", values=True)):
                self.assertEqual({entry.key: entry.value for entry in entries}, values)

    def test_splits_large_requests_and_responses(self):
        keys = [f"full/{n}" for n in range(34)]
        missing = [*map("none/{}".format, range(1000)), *(f"{n}{'é' * 500}" for n in range(400))]
        with connect(URLS[0]) as client:
            for key in keys:
                client.put(key, "x" * 32768)
            with mock.patch.object(repram._calls.Calls, "read_stored", side_effect=AssertionError):
                self.assertEqual(list(client.get_many(keys + missing)), keys)
            self.assertEqual(client.get_many([]), {})
            self.assertRaisesRegex(repram.BadUsage, "list", client.get_many, "key")


class KilledNode(unittest.TestCase):
    def test_fails_over_to_the_next_node(self):
        client = connect([URLS[2], *URLS[:2]])
        self.addCleanup(client.close)
        client.put("before", "x")
        changes = client.watch("killed/", existing=True, timeout=60)
        self.addCleanup(changes.close)
        client.put("killed/0", "x")
        self.assertEqual(next(changes).key, "killed/0")
        with client.claim("killer", ttl=2) as held, ThreadPoolExecutor() as threads:
            coming = threads.submit(client.wait, "killed/1")
            os.kill(NODES[2]["pid"], signal.SIGKILL)
            self.assertEqual(client.get("before"), "x")
            client.put("killed/1", "y")
            self.assertEqual(coming.result().text(), "y")
            self.assertEqual(next(changes).key, "killed/1")
            self.assertFalse(held.lost.wait(2.2))


class HungNode(unittest.TestCase):
    def setUp(self):
        os.kill(NODES[2]["pid"], signal.SIGSTOP)
        self.addCleanup(os.kill, NODES[2]["pid"], signal.SIGCONT)

    def test_fails_over_to_the_next_node_after_a_second(self):
        def use(call):
            with connect([URLS[2], *URLS[:2]]) as client:
                began = time.monotonic()
                self.assertTrue(call(client))
                self.assertLess(time.monotonic() - began, 8)

        calls = (lambda one: one.put("a", "x"), lambda one: one.create("hung", "x"), lambda one: next(one.keys()))
        with ThreadPoolExecutor() as threads:
            list(threads.map(use, calls))

    def test_one_call_with_a_short_deadline_moves_the_client(self):
        def cancelled(call):
            return connect_async, lambda client: asyncio.run(asyncio.wait_for(call(client), 0.05))

        def timed_out(client):
            client._calls.nodes._heard[URLS[2]] = repram._clock.now()
            client.increment("deadline")

        def use(make, call):
            client, moved = make([URLS[2], silent, URLS[0]]), threading.Event()
            nodes = client._calls.nodes
            with mock.patch.object(nodes, "avoid", lambda _: moved.set()):
                with suppress(asyncio.TimeoutError, repram.OutcomeUnknown, repram.NotReachable):
                    call(client)
                self.assertTrue(moved.wait(10))
            self.assertEqual(nodes.urls[0], URLS[0])

        cases = (
            cancelled(lambda client: client.get("deadline")),
            cancelled(lambda client: client.increment("deadline")),
            cancelled(lambda client: client.queue("deadline").add("x")),
            cancelled(lambda client: client.watch("deadline").__anext__()),
            (lambda urls: connect(urls, timeout=0.3), timed_out),
            (connect, lambda client: list(client.watch("deadline", timeout=0.05))),
        )
        with served(raw_proxy(None, [])) as silent, ThreadPoolExecutor(len(cases)) as threads:
            list(threads.map(lambda case: use(*case), cases))
        self.assertIsNone(connect(URLS[0]).get("deadline"))

    def test_first_take_does_not_wait_on_it(self):
        connect(URLS[0]).queue("first-take").add("x")
        began = time.monotonic()
        connect([URLS[2], URLS[0]]).queue("first-take").take(wait=60).done()
        self.assertLess(time.monotonic() - began, 15)

    def test_stays_with_a_suspect_that_responds(self):
        nodes = connect(URLS)._calls.nodes
        with mock.patch("repram._nodes._HANGS", 20):
            nodes._leave_if_hung(URLS[0], repram._clock.now())
        self.assertEqual(list(nodes.urls), URLS)

    def test_call_fails_at_its_timeout(self):
        began = time.monotonic()
        with self.assertRaisesRegex(repram.NotReachable, "no response within 0.5 s"):
            connect(URLS[2], timeout=0.5).get("a")
        self.assertLess(time.monotonic() - began, 8)

    def test_claim_is_lost_if_it_cannot_be_renewed(self):
        os.kill(NODES[2]["pid"], signal.SIGCONT)
        client = connect(URLS[2])
        began = time.monotonic()
        held = client.claim("hanging", ttl=1)
        os.kill(NODES[2]["pid"], signal.SIGSTOP)
        self.assertTrue(held.lost.wait(30))
        self.assertLess(time.monotonic() - began, 8)
        with self.assertRaisesRegex(repram.ClaimLost, "not renewed in time"):
            held.check()


class Token(unittest.TestCase):
    def test_reports_a_bad_token_and_sends_the_configured_one(self):
        for status, token in ((401, ""), (403, "another-token-than-that")):
            for size in (1, 5_000_000):
                with self.subTest(token=token, size=size), self.assertRaises(repram.Refused) as caught:
                    connect(URLS, token=token).put("a", bytes(size))
                self.assertEqual(caught.exception.status, status)
                self.assertIn(caught.exception.words, str(caught.exception))
                self.assertIn("REPRAM_CLIENT_TOKEN", str(caught.exception))
        with mock.patch.dict(os.environ, {"REPRAM_URL": URLS[0], "REPRAM_CLIENT_TOKEN": os.environ["TOKEN"]}):
            client = connect()
        client.put("a", "x")
        self.assertEqual([change.key for change in client.watch(existing=True, timeout=1)], ["a"])


class Https(unittest.TestCase):
    def test_requires_a_certificate_from_the_ca(self):
        with self.assertRaisesRegex(repram.NotReachable, "certificate.*REPRAM_CA_FILE"):
            connect(URLS).get("a")
        with connect(URLS, ca_file=os.environ["CA_FILE"]) as client:
            client.put("a", bytes(5_000_000))
            self.assertEqual(len(client.get_bytes("a")), 5_000_000)
            self.assertEqual(next(client.watch(existing=True)).key, "a")

    def test_accepts_a_host_name_with_a_trailing_dot(self):
        found = socket.getaddrinfo("127.0.0.1", URLS[0].split(":")[2], type=socket.SOCK_STREAM)
        with mock.patch("socket.getaddrinfo", return_value=found):
            self.assertIsNone(connect("https://node.invalid.", ca_file=os.environ["CA_FILE"]).get("nothing"))

    def test_needs_a_closure_alert_after_a_value_without_a_length(self):
        class Cut(raw_proxy(b"HTTP/1.1 200 OK\r\nX-Repram-Node: 1\r\n\r\nhello", [])):
            pass

        class Whole(Cut):
            def handle(self):
                super().handle()
                with suppress(OSError):
                    self.connection.unwrap()

        tls = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
        tls.load_cert_chain(os.environ["CERT_FILE"], os.environ["KEY_FILE"])
        with served(Cut, tls) as cut, served(Whole, tls) as whole:
            for get in (get_blocking, get_async):
                self.assertRaisesRegex(repram.NotReachable, "complete", get, cut, ca_file=os.environ["CA_FILE"])
                self.assertEqual(get(whole, ca_file=os.environ["CA_FILE"]), "hello")

    def test_goes_through_a_proxy(self):
        seen = []

        class Proxy(Silent):
            def do_CONNECT(self):
                seen.append((self.path, self.headers["Proxy-Authorization"]))
                self.send_response(200)
                self.end_headers()
                self.wfile.flush()
                with socket.socket() as node:
                    node.connect(("127.0.0.1", int(URLS[0].split(":")[2])))
                    relay(self.connection, node)
                self.close_connection = True

        with connect(URLS, ca_file=os.environ["CA_FILE"]) as client:
            client.put("proxied", ODD)
        tls = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
        tls.load_cert_chain(os.environ["CERT_FILE"], os.environ["KEY_FILE"])
        for proxy_tls in (None, tls):
            with served(Proxy, proxy_tls) as url, through(url, "https_proxy"):
                for get in (get_blocking, get_async):
                    self.assertEqual(get("https://node.invalid", ca_file=os.environ["CA_FILE"]), ODD)
                    if proxy_tls is not None:
                        with self.assertRaisesRegex(repram.NotReachable, "with the proxy failed.*REPRAM_CA_FILE"):
                            get("https://node.invalid")
        self.assertEqual(seen, [("node.invalid:443", "Basic bWU6c2VjcmV0")] * 4)


def relay(client, node, passes=lambda: True):
    """Copies data both ways until one side closes. It uses one thread, because a TLS socket isn't thread-safe."""
    with suppress(OSError):
        while True:
            source = select.select([client, node], [], [])[0][0]
            if not (data := source.recv(65536)):
                return
            if passes():
                (node if source is client else client).sendall(data)


if __name__ == "__main__":
    unittest.main()
