"""Tests on a node that answers like Sopholeth at 299d36e, which sends no identifying header."""

from __future__ import annotations

import json
import unittest
from contextlib import ExitStack
from typing import Callable, Dict, List, Optional, Tuple
from urllib.parse import parse_qs, unquote, urlsplit

import repram
from support import HEALTH, Silent, served

Answer = Tuple[int, Dict[str, str], str]

NOSNIFF = {"X-Content-Type-Options": "nosniff"}
JSON = {**NOSNIFF, "Content-Type": "application/json"}
IDENTITY = json.dumps({"status": "healthy", "node_id": "up", "network": "private", "enclave": "default"})


class Sopholeth(unittest.TestCase):
    def setUp(self) -> None:
        self.values: Dict[str, Tuple[str, int]] = {}
        self.paths: List[str] = []
        # Answers in place of the node, like a proxy or a successor.
        self.intercept: Callable[[str], Optional[Answer]] = lambda _: None
        test = self

        class Node(Silent):
            def answer(self) -> None:
                sent = self.rfile.read(int(self.headers.get("Content-Length", 0))).decode()
                test.paths.append(self.path)
                status, headers, body = test.intercept(self.path) or test.answer_to(self.command, self.path, sent)
                self.send_response(status)
                for name, value in {"Content-Length": str(len(body)), **headers}.items():
                    self.send_header(name, value)
                self.end_headers()
                if self.command != "HEAD":
                    self.wfile.write(body.encode())

            do_GET = do_HEAD = do_PUT = do_POST = do_DELETE = answer

        stack = ExitStack()
        self.addCleanup(stack.close)
        self.client = stack.enter_context(repram.connect(stack.enter_context(served(Node))))

    def answer_to(self, method: str, target: str, body: str) -> Answer:
        parts = urlsplit(target)
        if parts.path == HEALTH:
            return 200, JSON, IDENTITY
        if parts.path == "/v1/keys":
            return 200, JSON, json.dumps({"keys": list(self.values)})
        if not parts.path.startswith("/v1/data/"):
            return 404, NOSNIFF, "404 page not found"
        key = unquote(parts.path[len("/v1/data/") :])
        if not key or "/" in key:
            return 400, NOSNIFF, 'a key must not contain "/"' if key else "a key must not be empty"
        if method == "PUT":
            ttl = parse_qs(parts.query).get("ttl", [""])[0]
            self.values[key] = body, int(ttl) if ttl.isdigit() else 1800
            return 201, NOSNIFF, "OK"
        if key not in self.values:
            return 404, NOSNIFF, ""
        value, seconds = self.values[key]
        return 200, {**NOSNIFF, "X-Original-TTL": str(seconds)}, value

    def test_plain_calls_work_after_one_health_check(self) -> None:
        client = self.client
        self.assertEqual(client.put("5%", "x", 600, exact_ttl=True).ttl, 600)
        self.assertEqual((client.get("5%"), client.get("b"), list(client.keys())), ("x", None, ["5%"]))
        self.assertEqual(list(client.get_many(["b", "5%"])), ["5%"])
        self.assertEqual(self.paths.count(HEALTH), 1)

    def test_many_keys_are_written_one_by_one_and_not_deleted(self) -> None:
        written = self.client.put_many({"a": "x", "b": "y"}, 600)
        self.assertEqual([each.ttl for each in written.values()], [600, 600])
        with self.assertRaises(repram.KeysNotChanged) as raised:
            self.client.delete_many(["a", "b"])
        self.assertEqual([error.code for error in raised.exception.errors.values()], ["unknown_call"] * 2)
        self.assertEqual((self.client.get("a"), self.client.get("b")), ("x", "y"))

    def test_other_calls_say_why_they_fail_and_store_nothing(self) -> None:
        client = self.client
        for code, words, call in (
            ("invalid_request", 'must not contain "/"', lambda: client.put("a/b", "x")),
            ("invalid_request", 'must not contain "/"', lambda: client.get("a//b")),
            ("invalid_request", "keys with a slash", lambda: client.exists("a/b")),
            ("unsendable_key", "must not be", lambda: client.put("..", "x")),
            ("unknown_call", "conditional writes", lambda: client.create("a", "x")),
            ("unknown_call", "deletes", lambda: client.delete("a")),
            ("unknown_call", "locks", lambda: client.claim("a")),
            ("unknown_call", "locks", lambda: list(client.locks())),
            ("unknown_call", "counters", lambda: client.increment("a")),
            ("unknown_call", "watch", lambda: next(client.watch())),
        ):
            with self.subTest(words), self.assertRaisesRegex(repram.Refused, words) as raised:
                call()
            self.assertEqual(raised.exception.code, code)
        self.assertEqual(self.values, {})

    def test_a_page_of_a_proxy_is_not_taken_for_the_answer_of_a_known_node(self) -> None:
        self.client.put("a", "x")
        for page in ((200, NOSNIFF, "down"), (200, JSON, "{}"), (404, {}, ""), (502, NOSNIFF, ""), (503, NOSNIFF, "")):
            self.intercept = lambda _, page=page: page
            self.assertRaisesRegex(repram.ClientError, "is not a REPRAM node", self.client.get, "a")

    def test_a_stored_write_is_unconfirmed_if_a_proxy_hides_the_health_check(self) -> None:
        self.intercept = lambda path: (403, {}, "") if path == HEALTH else None
        self.assertRaises(repram.Unconfirmed, self.client.put, "a", "x")
        self.assertIn("a", self.values)

    def test_conditional_writes_work_once_our_node_has_replaced_the_upstream_node(self) -> None:
        self.assertRaisesRegex(repram.Refused, "does not support", self.client.create, "a", "x")
        headers = {"X-REPRAM-Node": "0.10.0", "X-Fencing-Number": "7"}
        self.intercept = lambda path: (200 if path == HEALTH else 201, headers, IDENTITY)
        self.assertEqual(self.client.create("a", "x").fence, 7)
