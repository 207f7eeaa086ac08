"""Tests of reading, writing and watching values."""

import enum
import os
import re
import threading
import time
import unittest
from concurrent.futures import ThreadPoolExecutor
from unittest import mock

import repram
from repram import connect, connect_async
from support import (
    FOLDER,
    ODD,
    URLS,
    Silent,
    failing_over,
    served,
    stand_in,
    through,
    timeouts_stopped_until,
    way_to_node,
)

BLOCKED = 503, {"Retry-After": "3600", "X-REPRAM-Error": "blocked"}, "this key is blocked for 60 min"


class Values(unittest.TestCase):
    def setUp(self):
        self.repram = failing_over(self, connect)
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
            self.repram.put("short", "x", ttl="2s", exact_ttl=False)
            self.repram.put("short", "x", ttl="1s", exact_ttl=False)
            written = self.repram.put("short", "x", ttl="1s", exact_ttl=False)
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
            names = set(re.findall(r"^  (\w+)[(<]", interface, re.M)) - {"mirror"}  # Only JavaScript has mirrors.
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
        put = self.repram.put
        delete = self.repram.delete
        nested = []
        for _ in range(200_000):
            nested = [nested]
        for words, call in {
            "key must be a string; got 1": lambda: put(1, "x"),
            "key must be 1 to 1024 bytes": lambda: put("é" * 600, "x"),
            "unpaired surrogate": lambda: put("\ud800", "x"),
            "'ttl' must be a duration .*; got 'soon'": lambda: put("a", "x", ttl="soon"),
            "'exact_ttl' must be True or False": lambda: put("a", "x", exact_ttl="5s"),
            "value must be a string, bytes or JSON": lambda: put("a", object()),
            "JSON-serializable: Out of range float": lambda: put("a", {"ratio": float("nan")}),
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
        over = threading.Event()
        self.addCleanup(over.set)

        class Overloaded(Silent):
            calls = 0

            def do_GET(self):
                Overloaded.calls += 1
                if Overloaded.calls > 1:
                    return over.wait()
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
            timeouts_stopped_until(lambda: Overloaded.calls > 1),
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
            return BLOCKED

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

    def test_work_reports_a_block_once_even_after_another_error(self):
        down = repram.NotReachable("down")
        block = repram.Busy("", 503, "this key is blocked for 60 min", True, 3600)
        block.code = "blocked"
        errors = []
        faults = [down] * 3 + [block] * 6 + [repram.BadUsage("ends the work")] * 3
        takes = mock.patch("repram._work.TaskLease.take", side_effect=faults)
        with takes, mock.patch("repram._work.PAUSE", 0.001), self.assertRaises(repram.BadUsage):
            connect(URLS[0]).queue("q").work(print, concurrency=3, on_error=lambda error, _: errors.append(error))
        self.assertEqual(errors.count(block), 1)

    def test_asks_again_soon_if_it_can_wait_out_a_block(self):
        answers = [(400, {}, "asked again"), BLOCKED] * 3

        def respond(method, path):
            if "/release" in path:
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

    def test_rejects_keys_that_are_not_a_list(self):
        with served(stand_in(lambda *_: (200, {}, '{"keys": "abc"}'))) as url, connect(url) as client:
            self.assertRaisesRegex(repram.Refused, "did not return a list of keys", lambda: list(client.keys()))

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

    def test_works_with_an_upstream_node(self):
        class Upstream(Silent):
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

        with served(Upstream) as url:
            written = connect(url).put("old", "x", ttl=60)
            self.assertEqual((written.ttl, written.adjusted, written.version), (300, "raised", "2026-11-20T22:55:40Z"))
            with self.assertRaisesRegex(repram.Refused, "does not support watch"):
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
        url = "http://node.invalid:81/at/v1/data/a?current=true"
        self.assertEqual(seen, [(url, "node.invalid:81", "Basic bWU6c2VjcmV0")])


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

    def test_names_each_key_of_large_values_only_about_twice(self):
        keys = [f"twice/{n}" for n in range(200)]
        with connect(URLS[0]) as client, mock.patch("repram._values._items", wraps=repram._values._items) as spy:
            for key in keys:
                client.put(key, "x" * 32768)
            self.assertEqual(list(client.get_many(keys)), keys)
        self.assertLess(sum(len(call.args[1]) for call in spy.call_args_list), 2 * len(keys))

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
