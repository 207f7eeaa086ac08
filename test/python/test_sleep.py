"""Tests of answers and events that waited while the machine slept."""

import json
import unittest
from contextlib import ExitStack
from unittest import mock

import repram
from repram import connect
from support import URLS, clock_ahead, served, sessions_only, stand_in


def facts(key, seconds):
    return {"key": key, "size": 1, "original_ttl": seconds, "remaining_ttl": seconds, "etag": f'"{key}"'}


def stream_of(*events):
    lines = (json.dumps({"id": id, "at": "2030-01-01T00:00:00.000Z", **event}) for id, event in enumerate(events))
    return 200, {}, "".join(f"data: {line}\n\n" for line in lines)


class Sleep(unittest.TestCase):
    def setUp(self):
        self.stack = ExitStack()
        self.addCleanup(self.stack.close)

    def sleep(self, seconds):
        self.stack.enter_context(clock_ahead(seconds))

    def client_of(self, respond):
        return self.stack.enter_context(connect(self.stack.enter_context(served(stand_in(respond)))))

    def sleep_in_next_wait(self, is_due):
        """The sleep starts and ends inside a wait for a socket, as a real sleep almost always does."""
        waited = repram._clock.CallClock.waited
        is_over = []

        def late(clock, began, seconds):
            if is_due() and not is_over:
                is_over.append(self.sleep(5))
            waited(clock, began, seconds)

        self.stack.enter_context(mock.patch("repram._clock.CallClock.waited", late))

    def test_a_read_asks_again(self):
        answers = [(404, {}, ""), (200, {"X-Original-TTL": 3, "X-Remaining-TTL": 3}, "x")]
        client = self.client_of(lambda *_: answers.pop())
        self.sleep_in_next_wait(lambda: len(answers) == 1)
        self.assertIsNone(client.get("command"))

    def test_the_time_left_after_a_write_counts_the_sleep(self):
        headers = {"X-Original-TTL": 60, "X-Remaining-TTL": 60, "X-Fencing-Number": 1}
        body = json.dumps({"counted": True, "value": 1, "expires_in": 60, "ttl": 60})
        for write in (lambda client: client.create("k", 1), lambda client: client.increment("k")):
            with self.subTest(), ExitStack() as self.stack:
                asked = []
                client = self.client_of(lambda *_, asked=asked: asked.append(1) or (200, headers, body))
                self.sleep_in_next_wait(asked.__len__)
                self.assertIn(write(client).expires_in, range(45, 57))

    def test_a_wait_in_a_session_asks_again(self):
        other = self.stack.enter_context(connect(URLS[0]))
        answer = repram._sessions._Session._answer
        batch = repram._sessions._Session._batch

        def write_then_send(session):
            if not other.exists("sleep/command"):
                other.put("sleep/command", "old")
            return batch(session)

        def sleep_then_answer(session, id, given):
            if given and given.body == b"old":
                other.put("sleep/command", "new")
                session._call.clock.stalled += 5
            answer(session, id, given)

        self.stack.enter_context(sessions_only())
        with mock.patch.multiple("repram._sessions._Session", _answer=sleep_then_answer, _batch=write_then_send):
            self.assertEqual(self.stack.enter_context(connect(URLS[0])).wait("sleep/command", 60).value, b"new")

    def test_a_listing_asks_again_from_a_key_that_may_have_expired(self):
        def respond(_, path):
            keys = [facts("d", 3)] if "cursor=b" in path else [facts("a", 60), facts("b", 60), facts("c", 3)]
            return 200, {}, json.dumps({"keys": keys})

        listing = iter(self.client_of(respond).list(""))
        next(listing)
        self.sleep(20)
        self.assertEqual([(info.key, info.expires_in) for info in listing], [("b", 40), ("d", 3)])

    def test_a_watch_skips_what_has_expired_and_counts_the_sleep(self):
        def respond(method, path):
            if method == "HEAD":
                return 404, {}, ""
            writes = ({"kind": "written", **facts(*item)} for item in (("a", 60), ("short", 3), ("long", 60)))
            return stream_of({"kind": "hello"}, *writes) if "watch" in path else (200, {}, '{"keys": []}')

        changes = self.client_of(respond).watch("", existing=True)
        self.assertEqual(next(changes).key, "a")
        self.sleep(20)
        change = next(changes)
        self.assertEqual(change.key, "long")
        self.assertIn(change.expires_in, range(30, 41))
