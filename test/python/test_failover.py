"""Tests of failover from nodes that are cut off, killed or hung."""

import asyncio
import itertools
import json
import os
import secrets
import signal
import threading
import time
import unittest
from collections import Counter
from concurrent.futures import FIRST_EXCEPTION, ThreadPoolExecutor, wait
from contextlib import closing, suppress
from unittest import mock

import repram
import support
from repram import connect, connect_async
from support import (
    NODES,
    URLS,
    expired_receipts,
    raw_proxy,
    result,
    run_program,
    served,
    stand_in,
    timeouts_stopped_until,
)


def mark_as_known(client, url):
    """The node then gets a change without a health check."""
    client._calls.nodes.liveness[url].heard()
    client._calls.nodes.identities.heard(url, repram._request.Answer(200, {}))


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
        self.assertEqual([connect(url, discover=False).get("py-created") for url in URLS], [None, "x"])

    @mock.patch("repram._liveness.LEAVE", 20)
    def test_stays_and_rests_if_no_node_is_better(self):
        asked = []
        with served(stand_in(lambda _, path: asked.append(path) or (200, {"X-REPRAM-Cut-Off": "true"}, ""))) as other:
            client = connect([URLS[0], other])
            self.assertEqual([client.get("py-nothing") for _ in range(5)], [None] * 5)
        self.assertEqual(asked, ["/readyz"])

    def test_moves_a_call_that_the_node_holds(self):
        connect(URLS[1]).put("py-held", "x")
        over = threading.Event()

        def respond(*_):
            over.wait()
            return 503, {}, ""

        headers = {"X-REPRAM-Cut-Off": "true"}
        with served(stand_in(respond, lambda: (200, headers, ""))) as stuck:
            self.addCleanup(over.set)
            # The test would time out before the call does.
            self.assertEqual(connect([stuck, URLS[1]], timeout=600).get("py-held", quorum=True), "x")
            over.set()

    def test_renews_a_claim_on_another_node_if_its_node_gets_no_majority(self):
        majority = connect(URLS[1])
        over = threading.Event()

        def respond(*_):
            over.wait()
            return 503, {}, ""

        with served(stand_in(respond)) as stuck:
            self.addCleanup(over.set)
            # Only the claim's own limit may end the stuck renewal.
            client = connect([URLS[1], stuck], timeout=600)
            with client.claim("py-claim", 9) as claim:
                client._calls.nodes.avoid(client._calls.nodes.urls[0])
                self.assertIsNotNone(majority.wait("py-claim", 9, after=majority.get_entry("py-claim")))
                self.assertTrue(claim.held)
            over.set()

    def test_watch_reports_a_key_that_was_deleted_during_a_failover(self):
        listed = {"key": "py-gone/k", "size": 1, "original_ttl": 600, "remaining_ttl": 500, "etag": '"1"'}
        page = json.dumps({"keys": [listed]})
        hello = 'data: {"id": 1, "kind": "hello"}\n\n'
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

    def test_watch_starts_on_an_offline_node_that_cannot_list(self):
        facts = {"key": "k", "size": 1, "original_ttl": 600, "remaining_ttl": 600, "etag": '"1"'}
        stream = f"data: {json.dumps({'id': 1, 'kind': 'written', **facts})}\n\n"
        headers = {"X-REPRAM-Cut-Off": "true", "Retry-After": "1"}

        def respond(_, path):
            return (200, {}, stream) if path.startswith("/v1/watch") else (503, headers, "Cannot tell")

        with served(stand_in(respond)) as offline:
            self.assertEqual(next(connect(offline, timeout=600).watch("", timeout=10)).key, "k")

    def test_watch_reports_a_missed_delete_among_many_keys(self):
        def node(count):
            def respond(_, path):
                if not path.startswith("/v1/keys"):
                    return (200, {}, 'data: {"id": 1, "kind": "hello"}\n\n') if "/watch" in path else (404, {}, "")
                start = int(path.partition("cursor=")[2] or 0)
                end = min(start + 1000, count)
                facts = {"size": 1, "original_ttl": 600, "remaining_ttl": 500, "etag": '"1"'}
                keys = [{"key": f"k{i}", **facts} for i in range(start, end)]
                return 200, {}, json.dumps({"keys": keys, "next_cursor": str(end) if end < count else ""})

            return served(stand_in(respond))

        async def first_change(urls):
            async with connect_async(urls) as client, repram._io.closing(client.watch("", timeout=60)) as changes:
                return await changes.__anext__()

        with node(10_500) as first, node(10_499) as second:
            changes = [next(connect([first, second]).watch("", timeout=60)), asyncio.run(first_change([first, second]))]
        self.assertEqual([(change.kind, change.key) for change in changes], [("deleted", "k10499")] * 2)

    def test_watch_without_a_first_listing_raises_at_a_gap_unless_it_has_listed_since(self):
        facts = {"key": "gone", "size": 1, "original_ttl": 600, "remaining_ttl": 500, "etag": '"1"'}
        events = [{"kind": "hello"}, {"kind": "expired", "key": "other"}, {"kind": "gap"}]
        stream = "".join(f"data: {json.dumps({'id': i, **event})}\n\n" for i, event in enumerate(events))

        def second_change():
            pages = [(503, {}, "Cannot list"), *((200, {}, json.dumps({"keys": keys})) for keys in ([facts], []))]

            def respond(_, path):
                if path.startswith("/v1/keys"):
                    return pages.pop(0)
                return (200, {}, stream) if path.startswith("/v1/watch") else (404, {}, "")

            with served(stand_in(respond)) as url, closing(connect(url).watch("", timeout=60)) as changes:
                next(changes)
                change = next(changes)
                return change.kind, change.key

        with mock.patch("repram._watch._RELIST", 600):
            self.assertRaisesRegex(repram.NotReachable, "may have missed deletes.*Cannot list", second_change)
        with mock.patch("repram._watch._RELIST", 0):
            self.assertEqual(second_change(), ("deleted", "gone"))

    def test_watch_gets_its_first_listing_from_another_node(self):
        listed = {"key": "k", "size": 1, "original_ttl": 600, "remaining_ttl": 500, "etag": '"1"'}
        pages = [[listed]]
        hello = (200, {}, 'data: {"id": 1, "kind": "hello"}\n\n')

        def failing(_, path):
            return hello if path.startswith("/v1/watch") else (500, {}, "")

        def working(_, path):
            if path.startswith("/v1/keys"):
                return 200, {}, json.dumps({"keys": pages.pop() if pages else []})
            return hello if path.startswith("/v1/watch") else (404, {}, "")

        with served(stand_in(failing)) as first, served(stand_in(working)) as second:
            change = next(connect([first, second]).watch("", timeout=10))
        self.assertEqual((change.kind, change.key), ("deleted", "k"))

    def test_watch_reports_the_delete_of_a_key_that_its_failed_node_never_listed(self):
        hello = 'data: {"id": 1, "kind": "hello"}\n\n'
        deleted = 'data: {"id": 2, "kind": "deleted", "key": "unlisted"}\n\n'

        def check(first_change):
            # Only a stream that is open during the first listing sees the delete.
            is_watched = threading.Event()
            has_failed = threading.Event()

            def failing(_, path):
                if path.startswith("/v1/watch") and not has_failed.is_set():
                    return 200, {}, hello
                is_watched.wait(5)
                has_failed.set()
                return 500, {}, ""

            def working(_, path):
                if not path.startswith("/v1/watch"):
                    return (200, {}, '{"keys": []}') if path.startswith("/v1/keys") else (404, {}, "")
                events = hello if has_failed.is_set() else hello + deleted
                is_watched.set()
                return 200, {}, events

            with served(stand_in(failing)) as first, served(stand_in(working)) as second:
                change = first_change([first, second])
            self.assertEqual((change.kind, change.key), ("deleted", "unlisted"))

        async def first_async_change(urls):
            async with connect_async(urls) as client, repram._io.closing(client.watch("", timeout=15)) as changes:
                return await changes.__anext__()

        with mock.patch("repram._watch._WITNESS_LAG", 0.5):
            check(lambda urls: next(connect(urls).watch("", timeout=15)))
            check(lambda urls: asyncio.run(first_async_change(urls)))


class KilledNode(unittest.IsolatedAsyncioTestCase):
    async def test_both_clients_fail_over_to_the_next_node(self):
        urls = [URLS[2], *URLS[:2]]
        client = connect(urls)
        async_client = connect_async(urls)
        self.addCleanup(client.close)
        self.addAsyncCleanup(async_client.close)
        client.put("before", "x")
        # The write's quorum may lack the node that gets the plain reads.
        for url in URLS[:2]:
            with connect(url) as survivor:
                self.assertIsNotNone(survivor.wait("before", 60))
        changes = client.watch("killed/", existing=True, timeout=60)
        async_changes = async_client.watch("killed/", existing=True, timeout=60)
        self.addCleanup(changes.close)
        self.addAsyncCleanup(async_changes.aclose)
        client.put("killed/0", "x")
        self.assertEqual([next(changes).key, (await async_changes.__anext__()).key], ["killed/0"] * 2)
        async with async_client.claim("async killer", ttl=5) as async_held:
            with client.claim("killer", ttl=5) as held:
                coming = asyncio.gather(
                    asyncio.to_thread(client.wait, "killed/1", 60), async_client.wait("killed/1", 60)
                )
                self.assertEqual(await async_client.get("before", quorum=True), "x")
                os.kill(NODES[2]["pid"], signal.SIGKILL)
                for quorum in (False, True):
                    self.assertEqual(client.get("before", quorum=quorum), "x")
                    self.assertEqual(await async_client.get("before", quorum=quorum), "x")
                client.put("killed/1", "y")
                self.assertEqual([entry.text() for entry in await coming], ["y"] * 2)
                self.assertEqual([next(changes).key, (await async_changes.__anext__()).key], ["killed/1"] * 2)
                self.assertFalse(await asyncio.to_thread(held.lost.wait, 5.2))
                self.assertTrue(async_held.held)


class HungNode(unittest.TestCase):
    def setUp(self):
        os.kill(NODES[2]["pid"], signal.SIGSTOP)
        self.addCleanup(os.kill, NODES[2]["pid"], signal.SIGCONT)

    def with_both_clients(self, *cases):
        """Runs all cases at once. Each gets a new client that starts on the hung node, and an unused key."""

        async def run(make, case):
            client = make([URLS[2], *URLS[:2]])
            try:
                began = time.monotonic()
                await case(client, secrets.token_hex(8))
                self.assertLess(time.monotonic() - began, 8)
            finally:
                await result(client.close())

        with ThreadPoolExecutor(2 * len(cases)) as threads:
            list(threads.map(lambda pair: asyncio.run(run(*pair)), itertools.product((connect, connect_async), cases)))

    def test_fails_over_to_the_next_node_after_a_second(self):
        async def put(client, key):
            self.assertTrue(await result(client.put(key, "x")))

        async def create(client, key):
            self.assertTrue(await result(client.create(key, "x")))

        async def first_key(client, _):
            keys = client.keys()
            self.assertTrue(next(keys) if isinstance(client, repram.Repram) else await keys.__anext__())

        self.with_both_clients(put, create, first_key)

    @mock.patch("repram._liveness._LINGER", 30)
    @expired_receipts()
    def test_one_call_with_a_short_deadline_moves_the_client(self):
        def cancelled(call):
            return connect_async, lambda client: asyncio.run(asyncio.wait_for(call(client), 0.05))

        def timed_out(client):
            nodes = client._calls.nodes
            mark_as_known(client, URLS[2])
            with mock.patch.object(nodes.connections, "_request", wraps=nodes.connections._request) as request:
                with timeouts_stopped_until(lambda: request.called):
                    with self.assertRaisesRegex(repram.OutcomeUnknown, f"{URLS[2]}: no response within"):
                        client.increment("deadline")

        def watched(client):
            nodes = client._calls.nodes
            # A watch doesn't count if its time runs out before it contacts a node.
            with mock.patch.object(nodes, "open", wraps=nodes.open) as contact:
                while not contact.called:
                    self.assertEqual(list(client.watch("deadline", timeout=0.05)), [])

        def use(make, call):
            client = make([URLS[2], silent, URLS[0]])
            moved = threading.Event()
            nodes = client._calls.nodes
            # This is about later calls. A first call asks all nodes for their cluster.
            nodes.identities.is_chosen = True
            with closing(client._calls), mock.patch.object(nodes, "avoid", lambda _: moved.set()):
                with suppress(asyncio.TimeoutError):
                    call(client)
                self.assertTrue(moved.wait(30))
            self.assertEqual(nodes.urls[0], URLS[0])

        cases = (
            cancelled(lambda client: client.get("deadline")),
            cancelled(lambda client: client.increment("deadline")),
            cancelled(lambda client: client.queue("deadline").add("x")),
            cancelled(lambda client: client.watch("deadline").__anext__()),
            (lambda urls: connect(urls, timeout=0.3), timed_out),
            (connect, watched),
        )
        with served(raw_proxy(None, [])) as silent, ThreadPoolExecutor(len(cases)) as threads:
            list(threads.map(lambda case: use(*case), cases))
        self.assertIsNone(connect(URLS[0]).get("deadline", quorum=True))

    def test_fails_over_in_an_exit_handler(self):
        program = f"""if True:
            import atexit

            @atexit.register
            def read():
                # Some versions of Python start no threads at exit, so they can't send health checks.
                print(client.get("nothing") if repram._io.in_background(int) else None)

            import repram
            client = repram.connect({[URLS[2], URLS[0]]}, timeout=600)
        """
        self.assertEqual(run_program(program), "None\n")

    def test_first_take_does_not_wait_on_it(self):
        connect(URLS[0]).queue("first-take").add("x")
        began = time.monotonic()
        connect([URLS[2], URLS[0]]).queue("first-take").take(wait=60).done()
        self.assertLess(time.monotonic() - began, 15)

    def test_stays_with_a_suspect_that_responds(self):
        nodes = connect(URLS)._calls.nodes
        node = nodes.liveness[URLS[0]]
        with mock.patch("repram._liveness.LEAVE", 20), mock.patch("repram._liveness.in_background", lambda run: run()):
            node.suspect()
        self.assertTrue(nodes.has_answered)
        self.assertEqual(list(nodes.urls), URLS)

    def test_call_fails_at_its_timeout(self):
        began = time.monotonic()
        with self.assertRaisesRegex(repram.NotReachable, "no response within 0.5 s"):
            connect(URLS[2], timeout=0.5).get("a")
        self.assertLess(time.monotonic() - began, 8)

    def test_claim_is_lost_if_it_cannot_be_renewed(self):
        os.kill(NODES[2]["pid"], signal.SIGCONT)
        client = connect(URLS[2], discover=False)
        began = time.monotonic()
        held = client.claim("hanging", ttl=1)
        os.kill(NODES[2]["pid"], signal.SIGSTOP)
        self.assertTrue(held.lost.wait(30))
        self.assertLess(time.monotonic() - began, 8)
        with self.assertRaisesRegex(repram.ClaimLost, "not renewed in time"):
            held.check()


class FailingNode(unittest.TestCase):
    """Programs use the first node while it fails. Each test needs its own cluster."""

    def run_programs(self, fail):
        returned = Counter()
        is_over = threading.Event()

        async def increment(client, key):
            await result(client.increment(key, initial_ttl=600))

        async def update(client, key):
            await result(client.update(key, support.increment, initial_ttl=600))

        async def create_replace_delete(client, key):
            created = await result(client.create(key, 1))
            self.assertTrue(created)
            self.assertTrue(await result(client.replace(key, 2, etag=created)))
            self.assertTrue(await result(client.delete(key)))

        async def claim(client, key):
            if isinstance(client, repram.Repram):
                client.claim(key, wait=0).release()
            else:
                async with client.try_claim(key) as held:
                    self.assertTrue(held)

        async def repeat(client, call, key, caller):
            while not is_over.is_set():
                await call(client, key)
                returned[key, caller] += 1

        def callers(client, name):
            calls = [increment, increment, increment, update, update, create_replace_delete, claim]
            return [(client, call, f"{name}/{call.__name__}", caller) for caller, call in enumerate(calls)]

        async def tasks():
            async with connect_async(URLS) as client:
                await asyncio.gather(*(repeat(*one) for one in callers(client, "async")))

        def each_returns(times):
            before = dict(returned)
            while len(returned) < 14 or any(count < before.get(at, 0) + times for at, count in dict(returned).items()):
                done, _ = wait(programs, 0.05, FIRST_EXCEPTION)
                for program in done:
                    program.result()

        with connect(URLS) as client, ThreadPoolExecutor(8) as threads:
            programs = [threads.submit(asyncio.run, repeat(*one)) for one in callers(client, "sync")]
            programs.append(threads.submit(asyncio.run, tasks()))
            try:
                each_returns(5)
                fail(each_returns)
            finally:
                is_over.set()
            for program in programs:
                program.result()
            for key in {key for key, _ in returned if key.endswith(("increment", "update"))}:
                count = sum(count for (other, _), count in returned.items() if other == key)
                self.assertEqual(client.get_json(key, quorum=True), count, key)

    def test_killed(self):
        def kill(each_returns):
            os.kill(NODES[0]["pid"], signal.SIGKILL)
            each_returns(5)

        self.run_programs(kill)

    def test_frozen(self):
        def freeze(each_returns):
            os.kill(NODES[0]["pid"], signal.SIGSTOP)
            each_returns(5)
            os.kill(NODES[0]["pid"], signal.SIGCONT)
            each_returns(20)

        self.run_programs(freeze)
