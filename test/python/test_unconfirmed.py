"""Tests that a delete outranks the client's own unconfirmed writes."""

import asyncio
import threading
import unittest
from contextlib import contextmanager
from math import inf
from unittest import mock

from repram import ClientError, Unconfirmed, _unconfirmed, connect, connect_async
from support import patience, served, stand_in

CONFIRMED = (201, {"X-Original-TTL": "600"}, "")
PENDING = (202, {"X-Original-TTL": "600"}, "")
UNKNOWN = (504, {"X-REPRAM-Error": "outcome_unknown"}, "Outcome unknown")
FULL = (507, {}, "Full")


@contextmanager
def node(put):
    """Yields the URL of a node that answers writes with `put()`, and the seconds and `If-Match` of its deletes."""
    deletes = []

    class Node(stand_in(lambda method, _: put() if method == "PUT" else (404, {}, ""))):
        def do_DELETE(self):
            deletes.append((int(self.path.partition("unconfirmed=")[2].split("&")[0] or 0), self.headers["If-Match"]))
            self.answer()

    with patience(), served(Node) as url:
        yield url, deletes


class Repeats(unittest.TestCase):
    def test_one_url_marks_only_the_repeat_of_a_write_without_an_answer(self):
        paths = []

        class Node(stand_in(lambda *_: CONFIRMED)):
            def do_PUT(self):
                paths.append(self.path)
                if len(paths) == 2:
                    self.close_connection = True
                else:
                    self.answer()

        with patience(), served(Node) as url, connect(url) as client:
            for key in ("first", "second", "third"):
                client.put(key, "v")
        self.assertEqual(["failover=true" in path for path in paths], [False, False, True, False])

    def test_an_unconfirmed_write_waits_for_a_majority_and_is_repeated_only_then(self):
        methods = []
        answers = iter([PENDING, (503, {"Retry-After": 1}, ""), (404, {}, ""), CONFIRMED])
        handler = stand_in(lambda method, _: methods.append(method) or next(answers))
        with patience(), served(handler) as url, connect(url) as client:
            self.assertTrue(client.put("k", "v").quorum)
        self.assertEqual(methods, ["PUT", "HEAD", "HEAD", "PUT"])

    def test_it_raises_unconfirmed_if_no_majority_comes_within_the_timeout(self):
        handler = stand_in(lambda method, _: PENDING if method == "PUT" else (503, {"Retry-After": 60}, ""))
        with patience(), served(handler) as url, connect(url) as client, self.assertRaises(Unconfirmed) as raised:
            client.put("k", "v")
        self.assertEqual(raised.exception.__cause__.status, 503)


class Deletes(unittest.TestCase):
    def test_a_forced_delete_has_no_condition_because_a_blocked_key_may_have_no_value(self):
        with node(lambda: CONFIRMED) as (url, deletes), connect(url) as client:
            client.delete("k")
            client.delete("k", force=True)
        self.assertEqual(deletes, [(0, "*"), (0, None)])

    def test_is_ordinary_after_a_confirmed_or_refused_write(self):
        with node(iter([CONFIRMED, FULL]).__next__) as (url, deletes), connect(url) as client:
            client.put("k", "v")
            self.assertRaises(ClientError, client.put, "k", "v")
            client.delete("k")
        self.assertEqual(deletes, [(0, "*")])

    def test_names_the_ttl_even_after_later_writes_and_deletes(self):
        with node(iter([PENDING, CONFIRMED]).__next__) as (url, deletes), connect(url) as client:
            with mock.patch("repram._calls.AGAIN", inf):
                self.assertRaises(Unconfirmed, client.put, "k", "v", ttl=600)
            self.assertFalse(client.delete("k"))
            client.put("k", "v", ttl=600)
            client.delete("k", etag='"a-b"')
            client.delete("other")
        self.assertEqual([condition for _, condition in deletes], [None, '"a-b"', "*"])
        for (seconds, _), expected in zip(deletes, [600, 600, 0]):
            self.assertAlmostEqual(seconds, expected, delta=60)

    def test_counts_an_unknown_attempt_even_if_a_repeat_is_confirmed(self):
        with node(lambda: UNKNOWN) as (first, _), node(lambda: CONFIRMED) as (second, deletes):
            with connect([first, second]) as client:
                self.assertTrue(client.put("k", "v").quorum)
                client.delete("k")
        self.assertAlmostEqual(deletes[0][0], 3600, delta=60)

    def test_counts_a_cancelled_write(self):
        arrived = threading.Event()
        released = threading.Event()

        def hold():
            arrived.set()
            released.wait()
            return PENDING

        async def cancel_and_delete(url):
            async with connect_async(url) as client:
                put = asyncio.ensure_future(client.put("k", "v", ttl=900))
                await asyncio.to_thread(arrived.wait)
                put.cancel()
                await client.delete("k")

        with node(hold) as (url, deletes):
            self.addCleanup(released.set)
            asyncio.run(cancel_and_delete(url))
            released.set()
        self.assertAlmostEqual(deletes[0][0], 900, delta=60)

    def test_counts_a_renewal_that_stop_interrupts(self):
        writes = []
        arrived = threading.Event()
        released = threading.Event()

        def hold_renewals():
            writes.append(None)
            if len(writes) > 1:
                arrived.set()
                released.wait()
            return 201, {"X-Original-TTL": "1"}, ""

        with node(hold_renewals) as (url, deletes), connect(url) as client:
            self.addCleanup(released.set)
            with client.keep("k", "v", ttl=1):
                arrived.wait()
            client.delete("k")
            released.set()
        self.assertGreater(deletes[0][0], 0)


class Failover(unittest.TestCase):
    def test_only_a_client_with_several_urls_marks_its_plain_writes(self):
        paths = []
        handler = stand_in(lambda _, path: paths.append(path.partition("?")[2]) or CONFIRMED)
        with patience(), served(handler) as first, served(handler) as second:
            for urls in ([first], [first, second]):
                with connect(urls) as client:
                    client.put("k", "v")
                    client.put("k", "v", ttl=600, cache=True)
        self.assertEqual(
            paths, ["", "ttl=exact:600&cache=true", "failover=true", "ttl=exact:600&cache=true&failover=true"]
        )


class Table(unittest.TestCase):
    def setUp(self):
        patch = mock.patch.object(_unconfirmed, "now", return_value=1000.0)
        self.now = patch.start()
        self.addCleanup(patch.stop)
        self.writes = _unconfirmed.UnconfirmedWrites()

    def test_keeps_a_key_until_its_longest_write_expires(self):
        self.writes.add("k", 60)
        self.writes.add("k", 5)
        for moment, left in [(1000, 60), (1059.5, 1), (1060, 0), (2000, 0)]:
            self.now.return_value = moment
            self.assertEqual(self.writes.seconds_left("k"), left)

    def test_drops_expired_keys_first_and_then_the_oldest(self):
        self.writes.add("oldest", 600)
        for number in range(_unconfirmed.MAX_KEYS - 1):
            self.writes.add(f"short{number}", 1)
        self.now.return_value = 1001
        for number in range(_unconfirmed.MAX_KEYS - 1):
            self.writes.add(f"long{number}", 600)
        self.assertEqual(self.writes.seconds_left("oldest"), 599)
        self.writes.add("newest", 600)
        self.assertEqual([self.writes.seconds_left(key) for key in ("oldest", "newest")], [0, 600])
