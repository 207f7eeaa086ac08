"""Tests that a client keeps to the cluster and the enclave of most of its URLs, and which of their nodes it uses."""

import asyncio
import json
import logging
import queue
import socket
import sys
import threading
import unittest
from contextlib import ExitStack, contextmanager, suppress
from unittest import mock
from urllib.parse import quote

import repram
from repram import connect, connect_async
from repram._identities import Identities
from repram._request import Answer
from repram._survey import Survey
from support import URLS, Silent, dead_node, patience, relay, result, run_program, served, stand_in


class Node:
    """A stand-in whose cluster can change. It answers a read with its own URL."""

    def __init__(self, stack, cluster, enclave="", is_old=False):
        self.enclave = enclave
        self.is_old = is_old
        self.cluster = cluster
        self.status = 200
        self.peers = []
        self.calls = []
        self.is_up = True
        self.url = stack.enter_context(served(stand_in(self.respond, self.health)))

    def health(self):
        return (
            (200 if self.is_up else 503),
            (self.headers() if self.is_up else {}),
            json.dumps({"enclave": self.enclave}),
        )

    def headers(self):
        names = {"X-REPRAM-Cluster-Id": self.cluster, "X-REPRAM-Enclave": "" if self.is_old else quote(self.enclave)}
        return {header: name for header, name in names.items() if name}

    def respond(self, method, path):
        if path == "/v1/topology":
            peers = [{"address": "127.0.0.1", "http_port": int(peer.url.split(":")[2])} for peer in self.peers]
            return 200, {}, json.dumps({"peers": peers})
        self.calls.append(method)
        if method == "PUT" and self.status == 200:
            return 201, {**self.headers(), "X-REPRAM-Time": 1, "X-Original-TTL": 300}, ""
        return self.status, {}, self.url


@contextmanager
def down(*nodes):
    """The nodes fail their health checks, so they don't count when a client chooses its cluster."""
    for node in nodes:
        node.is_up = False
    yield
    for node in nodes:
        node.is_up = True


class StandIns(unittest.TestCase):
    def test_many_dead_urls_are_ranked_once(self):
        with dead_node() as dead, connect([f"{dead}/{at}" for at in range(50)]) as client:
            ranks = mock.patch("repram._retries.enumerate", create=True, side_effect=enumerate)
            with ranks as ranked, self.assertRaises(repram.NotReachable):
                client.get("k")
        self.assertEqual(ranked.call_count, 1)

    def setUp(self):
        self.stack = ExitStack()
        self.addCleanup(self.stack.close)
        self.stack.enter_context(patience())
        self.stack.enter_context(mock.patch("repram._nodes._SURVEY", 600))
        self.stack.enter_context(mock.patch("repram._identities._RECHECK", 0))
        self.warning = self.stack.enter_context(mock.patch.object(logging.getLogger("repram"), "warning"))

    def leaving_first(self, *clusters):
        """Returns a client that has used the first node, which now refuses calls, and the nodes."""
        nodes = [Node(self.stack, cluster) for cluster in clusters]
        client = self.stack.enter_context(connect([node.url for node in nodes]))
        with down(*nodes[1:]):
            client.put("a", 1)
        nodes[0].status = 503
        return client, *nodes

    def test_one_url_warns_once_about_plain_reads_from_a_cut_off_node(self):
        with served(stand_in(lambda *_: (404, {"X-REPRAM-Cut-Off": "true"}, ""))) as url, connect(url) as client:
            client.get("k", quorum=True)
            self.warning.assert_not_called()
            client.get("k")
            client.exists("k")
        self.warning.assert_called_once_with(mock.ANY, url)

    def test_skips_a_node_of_another_cluster_and_warns_once(self):
        client, _, foreign, ours = self.leaving_first("a", "b", "a")
        self.assertEqual(client.get("a"), ours.url)
        ours.status = 503
        self.assertRaises(repram.Busy, client.put, "a", 1)
        self.assertRaises(repram.ClientError, next, client.watch())
        self.assertEqual((foreign.calls, self.warning.call_count), ([], 1))

    def test_uses_a_node_that_names_no_cluster(self):
        client, _, other = self.leaving_first("a", "")
        self.assertEqual(client.get("a"), other.url)

    def test_follows_a_url_that_names_a_new_cluster(self):
        client, first, other = self.leaving_first("a", "b")
        self.assertRaises(repram.Busy, client.get, "a")
        first.cluster = "b"
        first.status = 200
        client.put("a", 1)
        first.status = 503
        self.assertEqual(client.get("a"), other.url)

    def test_accepts_a_node_whose_peer_is_ours(self):
        client, first, other = self.leaving_first("a", "b")
        other.peers = [first]
        self.assertEqual(client.get("a"), other.url)

    def test_recognizes_a_dead_peer_on_a_default_port(self):
        for first, port in (("http://a", 80), ("https://a", 443)):
            identities = Identities([first, "http://b"])
            for url in identities.of:
                identities.heard(url, Answer(200, {"x-repram-cluster-id": url}))
            identities.use(first)
            self.assertTrue(identities.is_foreign("http://b"))
            topology = {"peers": [], "dead": [{"address": "a", "http_port": port}]}
            identities.compare_peers("http://b", json.dumps(topology).encode())
            self.assertFalse(identities.is_foreign("http://b"))

    def test_does_not_repeat_a_first_call_on_another_cluster(self):
        first, foreign, ours = (Node(self.stack, cluster) for cluster in "aba")
        first.status = ours.status = 504
        client = connect([first.url, foreign.url, ours.url], timeout=3)
        self.assertRaises(repram.OutcomeUnknown, client.increment, "a")
        self.assertEqual(foreign.calls, [])

    def test_learns_the_clusters_in_the_background(self):
        first, foreign, ours = (Node(self.stack, cluster) for cluster in "aba")
        client = self.stack.enter_context(connect([first.url, foreign.url, ours.url]))
        checked = queue.SimpleQueue()
        nodes = client._calls.nodes
        nodes.responds = lambda *given, ask=nodes.responds, **named: checked.put(ask(*given, **named))
        with down(foreign, ours), mock.patch("repram._nodes.in_background") as start_later:
            client.get("a")
        with mock.patch("repram._nodes._SURVEY", 0):
            start_later.call_args[0][0]()
        for _ in range(2):
            checked.get(timeout=60)
        # The cluster restarts without its first node.
        first.status = 503
        ours.cluster = "c"
        self.assertEqual((client.get("a"), foreign.calls), (ours.url, []))

    def test_repeats_a_write_that_a_node_leaves_unconfirmed_before_it_knows_that_it_is_cut_off(self):
        puts = []

        def node(status):
            def respond(method, _):
                if method == "PUT":
                    puts.append(status)
                return status if method == "PUT" else 200, {"X-Original-TTL": 60}, ""

            return served(stand_in(respond))

        with node(202) as unaware, node(201) as well, connect([unaware, well]) as client:
            self.assertEqual([client.put("k", "v").quorum, puts], [True, [202, 201]])

    def test_keeps_the_answer_of_a_cut_off_node_if_the_better_node_is_busy(self):
        answers = [(200, {}, "second"), (429, {"Retry-After": 1}, "")]
        with served(stand_in(lambda *_: (200, {"X-REPRAM-Cut-Off": "true"}, "first"))) as cut_off:
            with served(stand_in(lambda *_: answers.pop())) as busy, connect([cut_off, busy]) as client:
                client._calls.nodes.better_than = mock.AsyncMock(return_value=busy)
                self.assertEqual((client.get("a"), len(answers)), ("first", 1))

    def test_a_short_program_exits_at_once(self):
        program = f"import repram; repram._nodes._SURVEY = 600; print(repram.connect({URLS}).get('nothing'))"
        self.assertEqual(run_program(program), "None\n")


class Choice(unittest.IsolatedAsyncioTestCase):
    setUp = StandIns.setUp

    async def test_uses_the_cluster_of_most_nodes_that_answer(self):
        for make in (connect, connect_async):
            foreign, *ours = (Node(self.stack, cluster) for cluster in "baa")
            client = make([self.stack.enter_context(dead_node()), foreign.url, *(node.url for node in ours)])
            self.assertEqual((await result(client.get("a")), foreign.calls), (ours[0].url, []))
            await result(client.close())
        self.assertEqual(self.warning.call_count, 2)

    def test_uses_the_enclave_of_most_upstream_nodes(self):
        nodes = [Node(self.stack, "", enclave, is_old=True) for enclave in ("west", "east", "east")]
        client = self.stack.enter_context(connect([node.url for node in nodes]))
        self.assertEqual((client.get("a"), nodes[0].calls), (nodes[1].url, []))

    def test_every_first_call_raises_on_a_tie_until_a_node_breaks_it(self):
        nodes = [Node(self.stack, cluster) for cluster in "baa"]
        client = self.stack.enter_context(connect([node.url for node in nodes]))
        calls = (client.get, client.increment, client.claim, client.wait, lambda key: next(client.watch(key)))
        with down(nodes[2]):
            for call in calls:
                with self.assertRaises(repram.NotReachable) as raised:
                    call("a")
                self.assertEqual(raised.exception.code, "different_clusters")
        self.assertEqual((client.get("a"), nodes[0].calls), (nodes[1].url, []))

    def frozen(self):
        thawed = threading.Event()
        frozen = self.stack.enter_context(served(stand_in(None, lambda: (thawed.wait(), (200, {}, ""))[1])))
        self.addCleanup(thawed.set)
        return frozen

    async def test_calls_with_short_deadlines_get_past_a_frozen_node(self):
        node = Node(self.stack, "a")
        with mock.patch("repram._survey.LEAVE", 0.5):
            async with connect_async([self.frozen(), node.url]) as client:
                while not node.calls:
                    with suppress(asyncio.TimeoutError):
                        await asyncio.wait_for(client.get("a"), 0.1)
                    await asyncio.sleep(0.6)

    def test_does_not_wait_for_a_frozen_node_if_most_agree(self):
        frozen = self.frozen()
        for cluster in ("a", ""):
            urls = [Node(self.stack, cluster).url for _ in range(2)]
            with mock.patch("repram._survey._PREFERRED", 0), connect([frozen, *urls], timeout=600) as client:
                self.assertEqual(client.get("a"), urls[0])


class Growth(unittest.TestCase):
    def assert_linear(self, work):
        """Counts the lines of Python that run, because time would depend on the machine's load."""

        def cost(count):
            lines = 0

            def trace(*_):
                nonlocal lines
                lines += 1
                return trace

            sys.settrace(trace)
            try:
                work([f"http://n{at}" for at in range(count)])
            finally:
                sys.settrace(None)
            return lines

        cost(2)
        self.assertLess(cost(200), 5 * cost(50))

    def test_hears_and_uses_each_node(self):
        def work(urls):
            identities = Identities(urls)
            for at, url in enumerate(urls):
                identities.heard(url, Answer(200, {"x-repram-cluster-id": "ab"[at % 2], "x-repram-enclave": "e"}))
                identities.use(url)
                self.assertEqual(identities.is_foreign(url), at % 2 == 1)

        self.assert_linear(work)

    def test_surveys_the_nodes(self):
        class Place(str):
            def __hash__(self):
                """Makes the work of a `Counter` count."""
                return 0

        def work(urls):
            with mock.patch("repram._survey.in_background", lambda run: run() or True):
                dead = set(urls[: len(urls) // 2])
                self.assertTrue(Survey(urls, lambda url: None if url in dead else Place(), 30).has_ended)

        self.assert_linear(work)

    def test_a_watch_tries_each_dead_node_in_order(self):
        def work(urls):
            tried = []

            async def refuse(url, *_):
                tried.append(url)
                raise repram.NotReachable("refused")

            with connect(urls) as client, mock.patch("repram._watch._ROUND", 600):
                nodes = client._calls.nodes
                nodes.identities.is_chosen = True
                nodes.vet = refuse
                self.assertRaises(repram.NotReachable, next, client.watch())
                self.assertEqual(tried, list(nodes.urls))

        self.assert_linear(work)


class Enclaves(unittest.TestCase):
    setUp = StandIns.setUp

    def start(self, *enclaves, is_old=False):
        nodes = [Node(self.stack, "one", enclave, is_old) for enclave in enclaves]
        return self.stack.enter_context(connect([node.url for node in nodes], timeout=3)), *nodes

    def test_skips_a_peer_in_another_enclave_and_warns_once(self):
        client, first, foreign, ours = self.start("öst", "west", "öst")
        client.put("a", 1)
        first.status = 503
        foreign.peers = [first]
        ours.is_old = True
        self.assertEqual(client.get("a"), ours.url)
        ours.status = 503
        self.assertRaises(repram.ClientError, next, client.watch())
        self.assertEqual((foreign.calls, self.warning.call_count), ([], 1))

    def test_does_not_repeat_a_first_call_in_another_enclave(self):
        client, first, foreign, ours = self.start("east", "west", "east", is_old=True)
        first.status = ours.status = 503
        self.assertRaises(repram.Busy, client.increment, "a")
        self.assertEqual(foreign.calls, [])

    def test_changes_its_enclave_only_after_all_urls(self):
        client, first, second = self.start("east", "east")
        client.put("a", 1)
        for node in (first, second):
            node.enclave = "west"
            client.put("a", 1)
            self.assertEqual(client.get("a"), second.url)
        self.assertIn("now leads to the enclave 'west'", self.warning.call_args[0][1])


class Tokens(unittest.TestCase):
    setUp = StandIns.setUp
    start = Enclaves.start

    def test_tries_the_other_nodes_of_its_enclave(self):
        for status in (401, 403):
            client, first, foreign, ours = self.start("east", "west", "east")
            first.status = status
            self.assertEqual((client.get("a"), foreign.calls), (ours.url, []))

    def test_a_wrong_token_fails_after_one_try_on_each_node(self):
        _, first, second = self.start("east", "east")
        first.status = second.status = 403
        with dead_node() as dead, connect([first.url, second.url, dead]) as client:
            self.assertRaisesRegex(repram.Refused, "valid token", client.get, "a")
            self.assertRaisesRegex(repram.Refused, "valid token", next, client.watch())
        self.assertEqual(first.calls + second.calls, ["GET"] * 4)

    def test_a_denial_is_not_final_while_the_last_good_node_fails(self):
        client, first, second = self.start("east", "east")
        client.get("a")
        first.status = 429
        second.status = 403
        client._calls.nodes.timeout = 1
        self.assertRaises(repram.Busy, client.get, "a")


class TwoClusters(unittest.IsolatedAsyncioTestCase):
    """The last node forms its own cluster."""

    async def test_does_not_take_a_held_lock_from_the_other_cluster(self):
        node = ("127.0.0.1", int(URLS[0].split(":")[2]))

        class Way(Silent):
            def handle(self):
                if is_up:
                    with socket.create_connection(node) as onward:
                        relay(self.connection, onward, lambda: is_up or self.connection.shutdown(socket.SHUT_RDWR))

        with connect(URLS[0]) as holder, connect(URLS[-1]) as foreign, served(Way) as url, dead_node() as dead:
            holder.create("two clusters", 1)
            foreign.create("first decision", 1)
            for make in (connect, connect_async):
                is_up = True
                client = make([URLS[-1], url, dead, url.replace("127.0.0.1", "localhost")], timeout=3)
                with self.assertLogs("repram"):
                    self.assertIsNone(await result(client.create("two clusters", 2)))
                is_up = False
                with self.assertRaisesRegex(repram.NotReachable, "another cluster"):
                    await result(client.get("two clusters"))
                with self.assertRaises(repram.ClientError):
                    await result(client.create("two clusters", 2))
                await result(client.close())
            self.assertIsNone(await asyncio.to_thread(foreign.get, "two clusters"))
