"""Tests of error codes. `ERROR_CODES` has the JavaScript client's table as JSON."""

import json
import os
import pickle
import unittest
from urllib.request import urlopen

import repram
from repram import ERROR_CODES, connect
from support import URLS, raw_proxy, refusing, served, stand_in


class Codes(unittest.TestCase):
    def code_of(self, call, *arguments):
        with self.assertRaises(repram.ClientError) as raised:
            call(*arguments)
        return pickle.loads(pickle.dumps(raised.exception)).code

    def code_from(self, handler):
        with served(handler) as url, connect(url) as client:
            return self.code_of(client.get, "a")

    def test_the_table_equals_the_javascript_table_in_order(self):
        theirs = [(code, {"status": None, **rule}) for code, rule in json.loads(os.environ["ERROR_CODES"]).items()]
        self.assertEqual([(code, rule._asdict()) for code, rule in ERROR_CODES.items()], theirs)

    def test_every_class_has_a_known_code(self):
        for kind in vars(repram._errors).values():
            if isinstance(kind, type) and issubclass(kind, repram.ClientError):
                self.assertIn(kind.code, ERROR_CODES)

    def test_calls_raise_with_codes(self):
        with connect(URLS) as client:
            jobs = client.queue("codes")
            client.put("codes", "text")
            self.assertEqual(self.code_of(client.increment, "codes"), "not_a_number")
            self.assertEqual(self.code_of(client.get_json, "codes"), "not_readable")
            self.assertEqual(self.code_of(client.get, ""), "bad_usage")
            self.assertEqual(self.code_of(jobs.wait, "a"), "task_not_found")
            jobs.add("", id="a")
            task = jobs.take(wait=None)
            jobs.cancel("a")
            self.assertEqual((task.done(), self.code_of(task.check)), (False, "task_cancelled"))
        self.assertEqual(self.code_of(client.get, "codes"), "client_closed")

    def test_a_missing_or_unknown_code_counts_as_its_status(self):
        def sending(code):
            return stand_in(lambda *_: (503, {"X-REPRAM-Error": code} if code else {}, "Locks are blocked for 9 s"))

        codes = [self.code_from(sending(code)) for code in (None, "blocked", "from_a_later_release")]
        self.assertEqual(codes, ["unavailable", "blocked", "unavailable"])

    def test_proxies_and_old_nodes_have_their_own_codes(self):
        for status, code in ((b"403", "not_a_node"), (b"503", "proxy_failed")):
            self.assertEqual(self.code_from(raw_proxy(b"HTTP/1.1 %b No\r\n\r\n" % status, [])), code)
        with served(refusing(404)) as url, connect(url) as client:
            self.assertEqual(self.code_of(client.increment, "a"), "unknown_call")


class TooOld(unittest.TestCase):
    """The first node runs 0.9.0, and the others are a cluster of this release."""

    def test_every_call_names_the_node_and_its_release(self):
        for call in (
            lambda client: client.get("a"),
            lambda client: client.put("a", "x"),
            lambda client: client.increment("n"),
            lambda client: client.claim("a"),
            lambda client: client.wait("a"),
            lambda client: client.keep("a", "x"),
            lambda client: list(client.watch("a")),
            lambda client: client.queue("q").add("x", id="mine"),
            lambda client: client.queue("q").take(wait=60),
            lambda client: client.queue("q").work(print),
        ):
            with connect(URLS[0]) as client, self.assertRaises(repram.Refused) as raised:
                call(client)
            self.assertEqual(raised.exception.code, "node_too_old")
            self.assertRegex(str(raised.exception), f"{URLS[0]} runs repram-node 0.9.0, .*to 0.10.0")
        with urlopen(f"{URLS[0]}/v1/queues/q") as stats:
            self.assertEqual(json.load(stats)["running"], 0)

    def test_another_node_gets_the_calls_after_one_warning(self):
        with self.assertLogs("repram") as logs, connect(URLS[:2]) as client:
            self.assertEqual([client.increment("too old").value for _ in range(2)], [1, 2])
            self.assertEqual(next(client.watch("too old", existing=True)).key, "too old")
        self.assertEqual(len(logs.output), 1)
