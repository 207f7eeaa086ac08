"""Tests that a client learns its cluster's members, and when it uses them."""

import asyncio
import logging
import os
import queue
import signal
import time
import unittest
import zlib
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, suppress
from typing import Any, Callable, Dict, List, NamedTuple, Optional, Tuple
from unittest import mock

import repram
from repram import connect, connect_async
from repram._member_list import list_in
from support import HEALTH, NODES, URLS, Silent, clock_ahead, patience, served, through


class Request(NamedTuple):
    method: str
    path: str
    has_token: bool
    tag: Optional[str]


class Member:
    """A stand-in that tells clients its `members`. It answers a read with its own URL."""

    def __init__(self, stack: ExitStack):
        self.cluster = "ours"
        self.enclave = "default"
        self.members: List[Member] = [self]
        self.requests: List[Request] = []
        self.is_dead = self.is_draining = self.is_cut_off = False
        self.is_node = True
        self.successor: Optional[Member] = None
        member = self

        class Handler(Silent):
            def answer(self) -> None:
                body = self.rfile.read(int(self.headers.get("Content-Length", 0)))
                if member.is_dead:
                    return
                tag = self.headers.get("X-REPRAM-Members")
                status, headers = member.respond(Request(self.command, self.path, "Authorization" in self.headers, tag))
                content = b"" if body or self.command == "HEAD" else member.url.encode()
                with suppress(OSError):
                    self.send_response(status)
                    node_headers = {"X-REPRAM-Node": "1", **headers} if member.is_node else {}
                    for name, value in {"Content-Length": len(content), **node_headers}.items():
                        self.send_header(name, str(value))
                    self.end_headers()
                    self.wfile.write(content)

            do_GET = do_HEAD = do_PUT = answer

        self.url = stack.enter_context(served(Handler))
        self.address = self.url.removeprefix("http://")

    @property
    def calls(self) -> List[Request]:
        return [request for request in self.requests if request.path.startswith("/v1/data/")]

    def respond(self, request: Request) -> Tuple[int, Dict[str, object]]:
        self.requests.append(request)
        if not self.is_node:
            return 404, {}
        headers: Dict[str, object] = {"X-REPRAM-Cut-Off": "true"} if self.is_cut_off else {}
        place = f"{self.cluster} {self.enclave}"
        addresses = [member.address for member in self.members]
        tag = str(zlib.crc32(repr((place, addresses)).encode()))
        if request.tag not in (None, tag):
            headers["X-REPRAM-Members"] = " ".join([tag, place, self.address, *addresses])
        if self.successor is not None:
            return 307, {**headers, "Location": self.successor.url + request.path}
        if self.is_draining:
            return 503, {**headers, "Retry-After": 1}
        if request.path == HEALTH or request.method == "PUT":
            headers["X-REPRAM-Cluster-Id"] = self.cluster
            headers["X-REPRAM-Enclave"] = self.enclave
            headers["X-REPRAM-Time"] = int(1000 * time.time())
        if request.method == "PUT":
            return (202 if self.is_cut_off else 201), {**headers, "X-Original-TTL": 300}
        return 200, headers


def inline(call: Callable[[], object]) -> bool:
    call()
    return True


class StandIns(unittest.TestCase):
    """Starts three members. Lookups run at once, so that a test needn't wait for them."""

    def setUp(self) -> None:
        self.stack = ExitStack()
        self.addCleanup(self.stack.close)
        self.stack.enter_context(patience())
        self.stack.enter_context(mock.patch.multiple("repram._nodes", _SURVEY=600, _READY=60, CHECK=60))
        self.stack.enter_context(mock.patch("repram._members.in_background", inline))
        self.warning = self.stack.enter_context(mock.patch.object(logging.getLogger("repram"), "warning"))
        self.a, self.b, self.c = members = [Member(self.stack) for _ in range(3)]
        for member in members:
            member.members = members

    def client(self, *urls: str, **options: Any) -> repram.Repram:
        """Returns a client that has made one call, by default with only the first member's URL."""
        client = self.stack.enter_context(connect(urls or self.a.url, **options))
        client.get("k")
        return client


class Learning(StandIns):
    def test_healthy_calls_send_nothing_else_and_get_the_list_once(self) -> None:
        client = self.client()
        client.get("k")
        client.get("k")
        first, second, third = (request.tag for request in self.a.requests)
        self.assertEqual((first, second), ("0", third))
        self.assertNotEqual(second, "0")
        self.assertEqual(self.b.requests + self.c.requests, [])

    def test_moves_to_a_member_and_stays_there(self) -> None:
        client = self.client()
        self.a.is_dead = self.c.is_dead = True
        self.assertEqual(client.get("k"), self.b.url)
        self.a.is_dead = False
        self.assertEqual(client.get("k"), self.b.url)
        self.b.is_dead = True
        self.c.is_dead = False
        self.assertEqual(client.get("k"), self.a.url)

    def test_a_write_outlasts_a_pause_of_the_last_member(self) -> None:
        """The last of two voters holds writes for a moment when the other one stops."""
        respond = self.b.respond

        def hold_writes(request: Request) -> Tuple[int, Dict[str, object]]:
            # Longer than the write's deadline, after which a reused connection counts as dead.
            time.sleep(1.3 if request.method == "PUT" else 0)
            return respond(request)

        self.stack.enter_context(mock.patch.object(self.b, "respond", hold_writes))
        self.stack.enter_context(mock.patch.object(Silent, "protocol_version", "HTTP/1.1"))
        client = self.client()
        self.a.is_draining = self.c.is_draining = True
        with mock.patch("repram._pool._OVERDUE", 0.5):
            self.assertTrue(client.put("k", "v").quorum)

    def test_asyncio_moves_too(self) -> None:
        async def get_twice() -> Optional[str]:
            async with connect_async(self.a.url) as client:
                await client.get("k")
                self.a.is_dead = self.c.is_dead = True
                return await client.get("k")

        self.assertEqual(asyncio.run(get_twice()), self.b.url)

    def test_local_calls_use_only_the_given_urls(self) -> None:
        client = self.client()
        self.a.is_dead = self.c.is_dead = True
        for _ in ("before the move", "after it"):
            for call in (client.get, client.exists, lambda key, **options: client.put(key, 1, **options)):
                self.assertRaises(repram.ClientError, call, "local", quorum=False)
            self.assertEqual(client.get("k"), self.b.url)
        self.a.is_dead = False
        self.a.is_cut_off = True
        self.assertEqual(client.get("local", quorum=False), self.a.url)
        self.assertEqual(client.get("k"), self.b.url)
        self.assertFalse(any("local" in request.path for request in self.b.requests))

    def test_prefers_a_given_url(self) -> None:
        client = self.client(self.a.url, self.c.url)
        self.a.is_cut_off = True
        self.assertEqual(client.get("k"), self.c.url)
        self.a.is_cut_off = False
        self.c.is_dead = True
        self.assertEqual(client.get("k"), self.a.url)
        self.assertEqual(self.b.requests, [])

    def test_learns_from_a_node_that_drains(self) -> None:
        self.a.is_draining = True
        self.a.members = [self.b]
        self.assertEqual(self.client().get("k"), self.b.url)

    def test_learns_from_a_redirect(self) -> None:
        self.a.successor = self.b
        self.a.members = [self.b]
        client = self.client()
        self.a.is_dead = True
        self.assertEqual(client.get("k"), self.b.url)

    def test_learns_through_a_name_of_the_announced_address(self) -> None:
        client = self.client(self.a.url.replace("127.0.0.1", "localhost"))
        self.assertEqual(client._calls.nodes.members.learned, (self.b.url, self.c.url))
        self.warning.assert_not_called()

    def test_no_call_waits_for_the_lookup(self) -> None:
        with mock.patch("repram._members.in_background") as start:
            self.client(self.a.url.replace("127.0.0.1", "localhost")).get("k")
        start.assert_called_once()

    def assert_stays(self, client: repram.Repram) -> str:
        self.a.is_dead = True
        with self.assertRaises(repram.NotReachable) as raised:
            client.get("k")
        self.assertEqual(self.b.calls + self.c.calls, [])
        return str(raised.exception)

    def test_learns_nothing_through_another_port_or_address(self) -> None:
        for address in ("127.0.0.1:1", self.a.address.replace("127.0.0.1", "127.0.0.2")):
            self.a.address = address
            self.a.is_dead = False
            self.assert_stays(self.client())
        self.assertEqual(self.b.requests + self.c.requests, [])

    def test_learns_nothing_through_a_path(self) -> None:
        self.assert_stays(self.client(f"{self.a.url}/repram"))

    def test_learns_nothing_through_a_proxy(self) -> None:
        self.a.address = "node.invalid:8080"
        with through(self.a.url, "http_proxy"):
            client = self.client("http://node.invalid:8080")
        self.assertEqual(client._calls.nodes.members.learned, ())

    def test_the_option_and_the_variable_turn_learning_off(self) -> None:
        with mock.patch.dict(os.environ, REPRAM_DISCOVER="false"):
            clients = [self.client(), self.client(discover=False)]
        for client in clients:
            self.assertNotIn("discover", self.assert_stays(client))
        self.assertEqual({request.tag for request in self.a.requests}, {None})

    def test_rejects_other_values_of_the_option(self) -> None:
        self.assertRaisesRegex(repram.BadUsage, "'discover'", connect, discover="false")
        with mock.patch.dict(os.environ, REPRAM_DISCOVER="maybe"):
            self.assertRaisesRegex(repram.BadUsage, "REPRAM_DISCOVER", connect)

    def test_a_token_over_http_needs_the_option(self) -> None:
        self.assertIn("'discover'", self.assert_stays(self.client(token="secret")))
        self.assertEqual(self.b.requests + self.c.requests, [])

    def test_checks_a_member_without_the_token(self) -> None:
        client = self.client(token="secret", discover=True)
        self.a.is_dead = True
        self.c.cluster = "other"
        self.assertEqual(client.get("k"), self.b.url)
        self.assertEqual(
            {(one.path == HEALTH, one.has_token) for one in self.b.requests}, {(True, False), (False, True)}
        )
        self.assertFalse(any(request.has_token for request in self.c.requests))

    def test_needs_our_cluster_and_enclave(self) -> None:
        client = self.client()
        self.b.cluster = "other"
        self.c.enclave = "other"
        self.assert_stays(client)

    def test_warns_once_if_no_url_is_a_member_and_forgets_old_members(self) -> None:
        client = self.client()
        self.a.is_dead = self.c.is_dead = True
        client.get("k")
        self.warning.assert_not_called()
        for members in ([self.b, self.c], [self.b]):
            self.b.members = members
            client.get("k")
        self.warning.assert_called_once_with(mock.ANY, f"{self.b.url},{self.c.url}")
        self.assertEqual(set(client._calls.nodes.liveness), {self.a.url, self.b.url})

    def test_keeps_its_list_if_the_new_one_is_empty(self) -> None:
        client = self.client()
        self.a.is_draining = True
        self.a.members = []
        self.c.is_dead = True
        self.assertEqual(client.get("k"), self.b.url)

    def test_an_offline_write_counts_as_a_first_try_with_one_url(self) -> None:
        client = self.client()
        self.a.is_cut_off = True
        client.put("k", "offline", quorum=False)
        self.assertEqual([one.path for one in self.a.calls if one.method == "PUT"], ["/v1/data/k"])

    def test_a_cut_off_node_hears_that_its_write_is_repeated_elsewhere(self) -> None:
        client = self.client()
        self.a.is_cut_off = self.c.is_dead = True
        client.put("k", "repeated")
        self.assertEqual([one.path for one in self.a.calls[1:]], ["/v1/data/k", "/v1/data/k?failover=true"])
        self.assertEqual([one.path for one in self.b.calls], ["/v1/data/k?failover=true"])

    def test_parses_lists(self) -> None:
        found = list_in("t-1 id a%20b [::1]:1 Node:2 [::1]:1 +", "https")
        self.assertEqual(found, ("t-1", "id", "a b", "https://[::1]:1", ("https://node:2", "https://[::1]:1"), False))
        for line in ("", "t id e", "t id e a:1 b", "t id e a:1 b:99999", "t id e a:1 u@b:1", "t id e" + " a:1" * 2000):
            self.assertIsNone(list_in(line, "http"), line)


class Strays(StandIns):
    def restart_alone(self, member: Member) -> None:
        member.is_dead = False
        member.cluster = "new"
        member.members = [member]

    def test_a_retired_machine_does_not_win_the_client_back(self) -> None:
        client = self.client()
        self.a.is_dead = True
        client.get("k")
        self.restart_alone(self.a)
        self.b.is_dead = self.c.is_dead = True
        self.assertRaises(repram.NotReachable, client.get, "k")
        self.assertEqual(len(self.a.calls), 1)

    def test_leaves_a_machine_that_restarted_between_two_calls(self) -> None:
        client = self.client()
        self.restart_alone(self.a)
        self.assertIn(client.get("k"), (self.b.url, self.c.url))
        self.b.is_dead = self.c.is_dead = True
        self.assertRaises(repram.NotReachable, client.get, "k")

    def test_leaves_a_learned_member_that_restarted_alone(self) -> None:
        client = self.client()
        self.a.is_dead = self.c.is_dead = True
        client.get("k")
        self.restart_alone(self.b)
        self.c.is_dead = False
        self.assertEqual(client.get("k"), self.c.url)

    def assert_only_checked_after(self, change: Callable[[], None]) -> None:
        """`change` gives the learned address of `b` to a stranger while the client is idle."""
        client = self.client(token="secret", discover=True)
        self.a.is_dead = self.c.is_dead = True
        client.get("k")
        change()
        self.c.is_dead = False
        self.b.requests.clear()
        with clock_ahead(2):
            client.put("k", "value")
        self.assertEqual({(one.path, one.has_token) for one in self.b.requests}, {(HEALTH, False)})

    def test_another_cluster_at_a_learned_address_gets_no_value_and_no_token(self) -> None:
        self.assert_only_checked_after(lambda: self.restart_alone(self.b))

    def test_another_server_at_a_learned_address_gets_no_value_and_no_token(self) -> None:
        self.assert_only_checked_after(lambda: setattr(self.b, "is_node", False))

    def test_checks_a_learned_member_once_after_a_pause(self) -> None:
        client = self.client()
        self.a.is_dead = self.c.is_dead = True
        client.get("k")
        self.b.requests.clear()
        with mock.patch("repram._nodes._IN_TOUCH", 60), clock_ahead(61):
            client.get("k")
            client.get("k")
        self.assertEqual([one.path == HEALTH for one in self.b.requests], [True, False, False])

    def test_follows_a_lone_node_that_restarts(self) -> None:
        self.a.members = [self.a]
        client = self.client()
        self.restart_alone(self.a)
        self.assertEqual(client.get("k"), self.a.url)

    def test_follows_a_whole_cluster_that_restarts(self) -> None:
        client = self.client()
        self.a.cluster = self.b.cluster = self.c.cluster = "second"
        self.assertEqual(client.get("k"), self.a.url)
        self.a.is_dead = self.c.is_dead = True
        self.assertEqual(client.get("k"), self.b.url)
        self.a.cluster = self.b.cluster = self.c.cluster = "third"
        self.c.is_dead = False
        self.assertEqual(client.get("k"), self.b.url)

    def test_a_machine_that_has_left_is_not_followed_during_an_outage(self) -> None:
        self.a.members = [self.b, self.c]
        client = self.client()
        self.restart_alone(self.a)
        self.b.is_dead = self.c.is_dead = True
        self.assertRaises(repram.NotReachable, client.get, "k")

    def test_follows_a_merge_that_reaches_its_own_node_first(self) -> None:
        client = self.client()
        self.a.cluster = "merged"
        self.c.is_dead = True
        self.assertEqual(client.get("k"), self.b.url)
        self.b.cluster = "merged"
        self.assertEqual(client.get("k"), self.b.url)
        self.b.is_dead = True
        self.assertEqual(client.get("k"), self.a.url)


class Departures(unittest.TestCase):
    def test_programs_with_one_url_outlive_their_node(self) -> None:
        """Each program has its own client, so each kind of call has to learn the members by itself."""
        with ExitStack() as stack:
            threads = stack.enter_context(ThreadPoolExecutor())
            counter, holder, watcher = (stack.enter_context(connect(URLS[0], timeout=120)) for _ in range(3))
            self.assertEqual(counter.increment("pages").value, 1)
            claim = holder.claim("leader", ttl="5m")
            keys: queue.Queue[str] = queue.Queue()
            counter.put("news/old", 1)
            threads.submit(lambda: [keys.put(change.key) for change in watcher.watch("news/", existing=True)])
            self.assertEqual(keys.get(timeout=60), "news/old")

            os.kill(NODES[0]["pid"], signal.SIGSTOP)
            stack.callback(os.kill, NODES[0]["pid"], signal.SIGCONT)
            self.assertEqual(counter.increment("pages").value, 2)
            counter.put("news/new", 1)
            self.assertEqual(keys.get(timeout=60), "news/new")
            self.assertTrue(claim.held)
            claim.release()
            self.assertIsNone(counter.get("leader"))
