"""Tests `put_many`, `delete_many` and the `timeout` of single calls, with both clients."""

import asyncio
import json
import pickle
import time
from concurrent.futures import ThreadPoolExecutor
from functools import partial

import repram
from repram import connect, connect_async
from support import NODES, ODD, SECRET, URLS, dead_node, patience, result, served, stand_in, way_to_node
from test_defaults import Case, frozen, with_both

CHANGE = "/v1/change"


def values_under(key, count):
    return {f"{key}/{number}": str(number) for number in range(count)}


def changes_in(seen):
    return [(method, path.partition("?")[0]) for method, path, _ in seen if method not in ("GET", "HEAD")]


def codes_in(error):
    return {key: each.code for key, each in error.errors.items()}


class Many(Case):
    def setUp(self):
        waiting = patience()
        waiting.__enter__()
        self.addCleanup(waiting.__exit__, None, None, None)

    async def stored(self, own, keys):
        return {key: entry.text() for key, entry in (await result(own.get_many(keys))).items()}

    @with_both
    async def test_many_keys_take_few_requests(self, client, key):
        seen = []
        values = {**values_under(key, 300), key + ODD: ODD, f"{key}/empty": "", f"{key}/large": "x" * 100_000}
        with served(way_to_node(seen=seen)) as url:
            own = client(url, discover=False)
            written = await result(own.put_many(values, ttl="10m"))
            self.assertEqual(changes_in(seen), [("POST", CHANGE)] * 2 + [("PUT", f"/v1/data/{key}/large")])
            self.assertEqual(list(written), list(values))
            self.assertEqual(await self.stored(own, values), values)
            entry = await result(own.get_entry(key + ODD))
            self.assertEqual(written[key + ODD], repram.Written(key + ODD, 600, None, True, entry.version))
            seen.clear()
            deleted = await result(own.delete_many([*values, f"{key}/none", key + ODD]))
            self.assertEqual(changes_in(seen), [("POST", CHANGE)] * 2)
            self.assertEqual(deleted, {**dict.fromkeys(values, True), f"{key}/none": False})
            self.assertEqual(await self.stored(own, values), {})
            self.assertEqual([await result(own.put_many({})), await result(own.delete_many([]))], [{}, {}])

    @with_both
    async def test_the_error_says_what_became_of_each_key(self, client, key):
        own = client(URLS)
        with connect(URLS) as holder, holder.claim(f"{key}/lock", 600) as held:
            values = {"": 1, key: 2, held.key: 3, f"{key}/set": {4}}
            error = await self.error_of("keys_not_changed", own.put_many, values)
            self.assertEqual(codes_in(error), {"": "bad_usage", held.key: "key_is_lock", f"{key}/set": "bad_usage"})
            self.assertEqual(list(error.results), [key])
            self.assertIn("3 of 4 keys were not written", str(error))
            self.assertEqual(codes_in(pickle.loads(pickle.dumps(error))), codes_in(error))
            error = await self.error_of("keys_not_changed", own.delete_many, [held.key, key])
            self.assertEqual((codes_in(error), error.results), ({held.key: "key_is_lock"}, {key: True}))

    @with_both
    async def test_wrong_arguments_send_nothing(self, client, key):
        with dead_node() as url:
            own = client(url)
            for wrong in ([(key, 1)], {1: 1}, None):
                await self.error_of("bad_usage", own.put_many, wrong)
            for wrong in (key, [1], None):
                await self.error_of("bad_usage", own.delete_many, wrong)
            for options in ({"cache": 1}, {"ttl": "soon"}, {"timeout": 0}, {"timeout": "soon"}):
                await self.error_of("bad_usage", own.put_many, {key: 1}, **options)

    @with_both
    async def test_ttls_are_exact_or_reported(self, client, key):
        own = client(URLS)
        values = values_under(key, 2)
        error = await self.error_of("keys_not_changed", own.put_many, values, "999d")
        self.assertEqual(codes_in(error), dict.fromkeys(values, "ttl_too_long"))
        with self.assertLogs("repram") as logs:
            written = await result(own.put_many(values, "999d", exact_ttl=False, cache=True))
        self.assertEqual(([each.adjusted for each in written.values()], len(logs.output)), (["cut", "cut"], 1))

    @with_both
    async def test_keys_go_alone_if_a_proxy_refuses_the_path(self, client, key):
        values = values_under(key, 3)
        with served(way_to_node(path=lambda path: path.replace(CHANGE, "/refused"))) as url:
            own = client(url, discover=False)
            await result(own.put_many(values))
            self.assertEqual(await self.stored(own, values), values)
            self.assertEqual(await result(own.delete_many(values)), dict.fromkeys(values, True))

    @with_both
    async def test_a_lost_answer_gives_each_delete_its_first_result(self, client, key):
        values = values_under(key, 3)
        await result(client(URLS).put_many(values))
        with served(way_to_node(loses=lambda method: method == "POST")) as url:
            deleted = await result(client(url, discover=False).delete_many([*values, key]))
        self.assertEqual(deleted, {**dict.fromkeys(values, True), key: False})

    @with_both
    async def test_after_a_lost_answer_deletes_outrank_the_puts(self, client, key):
        seen = []
        values = values_under(key, 2)
        with served(way_to_node(loses=lambda method: method == "POST", seen=seen)) as url:
            own = client(url, discover=False)
            await result(own.put_many(values))
            self.assertEqual(await result(own.delete_many(values)), dict.fromkeys(values, True))
        self.assertEqual(["failover=true" in path for method, path, _ in seen if method == "PUT"], [True, True])
        self.assertEqual(["unconfirmed=" in path for method, path, _ in seen if method == "DELETE"], [True, True])

    @with_both
    async def test_a_refusal_after_an_unreadable_answer_leaves_the_doubt(self, client, key):
        values = values_under(key, 2)
        with served(stand_in(lambda method, _: (200, {}, "{}") if method == "POST" else (403, {}, "No"))) as url:
            for call, code in ((client(url).put_many, "unconfirmed"), (client(url).delete_many, "outcome_unknown")):
                error = await self.error_of("keys_not_changed", call, values)
                self.assertEqual(codes_in(error), dict.fromkeys(values, code))
                self.assertIn("2 of 2 keys may not have been", str(error))

    async def test_writes_take_effect_in_the_order_of_the_calls(self):
        async with connect_async(URLS) as own:
            *_, deleted, _, _ = await asyncio.gather(
                own.put("order/a", "1"),
                own.put_many({"order/a": "2", "order/b": "2", "order/c": "2"}),
                own.delete_many(["order/c", "order/b", "order/a"]),
                own.put("order/b", "3"),
                own.put_many({"order/c": "4", "order/d": "4"}),
            )
            self.assertEqual(list(deleted.values()), [True] * 3)
            self.assertEqual(await self.stored(own, deleted), {"order/b": "3", "order/c": "4"})

    async def test_a_cancelled_call_frees_its_keys(self):
        async with connect_async(URLS) as own:
            first = asyncio.ensure_future(own.put("freed/a", "1"))
            cancelled = asyncio.ensure_future(own.put_many({"freed/a": "2", "freed/b": "2"}))
            await asyncio.sleep(0)
            cancelled.cancel()
            await first
            self.assertEqual(await own.delete_many(["freed/a", "freed/b"]), {"freed/a": True, "freed/b": False})


class Encrypted(Case):
    @with_both
    async def test_each_value_is_encrypted_for_its_key(self, client, key):
        own = client(URLS, secret=SECRET)
        values = values_under(key, 2)
        await result(own.put_many(values))
        for name, value in values.items():
            self.assertEqual(await result(own.get(name)), value)
            await self.error_of("secret_needed", client(URLS).get, name)


class TimeoutsOfLeases(Case):
    """The cluster is healthy."""

    async def test_a_timeout_ends_a_longer_wait_with_an_error(self):
        with connect(URLS) as own, own.claim("timeouts/held"):
            queue = own.queue("timeouts.empty")
            await self.error_of("timed_out", own.claim, "timeouts/held", timeout=2)
            await self.error_of("timed_out", queue.take, wait="1h", timeout=2)
            self.assertIsNone(own.claim("timeouts/held", wait=0.1, timeout=30))
            self.assertIsNone(queue.take(wait=0.1, timeout=30))
            async with connect_async(URLS) as other:
                await self.error_of("timed_out", other.claim("timeouts/held", timeout=2).__aenter__)
                await self.error_of("timed_out", other.queue(queue.name).take, wait=None, timeout=2)

    def test_what_a_call_returns_has_no_timeout(self):
        with connect(URLS) as own:
            queue = own.queue("timeouts.tasks")
            queue.add("task", timeout=30)
            leases = [
                queue.take(wait=None, timeout=30)._lease,
                own.claim("timeouts/lock", timeout=30)._lease,
                own.keep("timeouts/kept", 1, timeout=30)._keeper,
            ]
            self.assertEqual([lease._calls.open.timeout for lease in leases], [None, None, None])

    def test_add_many_stops_at_its_timeout(self):
        def add_slowly(verb, path):
            if verb == "POST":
                time.sleep(0.3)
            return 200, {}, json.dumps({"results": [{"status": 201, "added": True, "ttl": 60}] * 100})

        with patience(), served(stand_in(add_slowly)) as url, connect(url) as own:
            with self.assertRaises(repram.TasksNotAdded) as raised:
                own.queue("q").add_many(range(5000), timeout=4)
        results = raised.exception.results
        self.assertEqual((results[0].added, results[-1].added, results[-1].error.code), (True, False, "timed_out"))


class Timeouts(Case):
    """Two of three nodes are frozen. The clients keep their timeout of 30 s."""

    async def test_each_call_ends_with_its_own_timeout(self):
        async def seconds_to_fail(call):
            began = time.monotonic()
            with self.assertRaises(repram.ClientError):
                await result(await asyncio.to_thread(call, timeout="1s"))
            return time.monotonic() - began

        def first_of(listing, **options):
            items = listing(**options)
            return items.__anext__() if hasattr(items, "__anext__") else next(items)

        def try_claim(own, key, **options):
            block = own.try_claim(key, **options)
            return block.__aenter__() if hasattr(block, "__aenter__") else block.__enter__()

        def calls_of(own, key):
            queue = own.queue(key.replace("/", "."))
            reads = (own.get, own.get_json, own.get_bytes, own.get_entry, own.get_info, own.exists)
            return [
                *(partial(read, key) for read in reads),
                *(partial(first_of, listing) for listing in (own.keys, own.list, own.locks)),
                own.queues,
                partial(own.get_many, [key]),
                partial(own.put, key, 1),
                partial(own.create, key, 1),
                partial(own.replace, key, 1, etag="*"),
                partial(own.update, key, lambda _: 1),
                partial(own.increment, key),
                partial(own.delete, key),
                partial(own.put_many, {key: 1, **values_under(key, 600)}),
                partial(own.delete_many, [key, *values_under(key, 600)]),
                partial(own.keep, f"{key}/kept", 1),
                *(partial(try_claim, own, f"{key}/lock/{wait}", wait=wait) for wait in (0, None)),
                *(partial(queue.take, wait=wait) for wait in (0, None)),
                *(partial(call, "id") for call in (queue.add, queue.get, queue.cancel, queue.requeue, queue.restore)),
                partial(queue.add_many, range(600)),
                partial(first_of, queue.list_tasks),
                queue.clear,
                queue.stats,
                queue.list_set_aside,
            ]

        asyncio.get_running_loop().set_default_executor(ThreadPoolExecutor(64))
        clients = [make(urls) for make in (connect, connect_async) for urls in (URLS[0], URLS)]
        for own in clients:
            self.addCleanup(own._calls.close)
            await result(own.create("ready", 1))
        with frozen(*NODES[1:]):
            for number, own in enumerate(clients):
                seconds = await asyncio.gather(*map(seconds_to_fail, calls_of(own, f"timeouts/{number}")))
                self.assertLess(max(seconds), 10, seconds)
            offline = connect(URLS[0], quorum=False)
            self.addCleanup(offline.close)
            written = offline.put_many(values_under("offline", 2))
            self.assertEqual([each.quorum for each in written.values()], [False, False])
            error = await self.error_of("keys_not_changed", clients[0].put_many, values_under("own", 2), timeout=1)
            self.assertEqual(set(codes_in(error).values()), {"unconfirmed"})
