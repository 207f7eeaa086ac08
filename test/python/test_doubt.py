"""Tests that no refusal hides an earlier attempt that may have taken effect."""

import asyncio
import inspect
import json
import time
import unittest
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, contextmanager

from repram import ERROR_CODES, ClientError, TasksNotAdded, connect, connect_async
from support import patience, served, stand_in

# One code for each way in which the client goes on after a refusal.
REFUSALS = "forbidden", "deadline_passed", "key_is_lock", "rate_limited", "blocked", "storage_full"
UNKNOWN = 504, {}, "Outcome unknown"
TASK = {"id": "t", "value": "", "attempts": 1, "max_attempts": 3, "fence": 1, "lease": 3600, "waited_ms": 0}


async def result_of(call):
    """Lets one table serve both clients."""
    if hasattr(call, "__aenter__"):
        return await call.__aenter__()
    return await call if inspect.isawaitable(call) else call


def on_task(verb):
    async def end(client):
        task = await result_of(client.queue("held").take())
        await result_of(getattr(task, verb)())

    return end


def try_claim(wait):
    def take(client):
        block = client.try_claim("k", wait=wait)
        return block if hasattr(block, "__aenter__") else block.__enter__()

    return take


PLAIN = {"put": lambda client: client.put("k", "v"), "keep": lambda client: client.keep("k", "v")}
CHANGES = {
    **PLAIN,
    "create": lambda client: client.create("k", "v"),
    "replace": lambda client: client.replace("k", "v", etag='"1"'),
    "update": lambda client: client.update("k", lambda _: "v"),
    "delete": lambda client: client.delete("k"),
    "increment": lambda client: client.increment("k"),
    "claim": try_claim(0),
    "waiting claim": try_claim(2),
    "add": lambda client: client.queue("q").add("v"),
    "add_many": lambda client: client.queue("q").add_many(["a", "b"]),
    "take": lambda client: client.queue("q").take(),
    "waiting take": lambda client: client.queue("q").take(wait=2),
    "cancel": lambda client: client.queue("q").cancel("t"),
    "clear": lambda client: client.queue("q").clear(),
    "requeue": lambda client: client.queue("q").requeue("t", attempt_id="a"),
    "restore": lambda client: client.queue("q").restore("t"),
    **{verb: on_task(verb) for verb in ("done", "retry", "postpone", "set_aside")},
}


def refusal(code):
    return ERROR_CODES[code].status, {"X-REPRAM-Error": code}, "Nothing was changed: no"


@contextmanager
def nodes(first, code):
    """Yields the URLs of two nodes that answer reads. The first change gets `first`, and later ones are refused."""
    answers = iter([first])

    def respond(method, path):
        if method in ("GET", "HEAD"):
            return 404, {}, ""
        if path.startswith("/v1/queues/held/take"):
            return 200, {}, json.dumps({"task": TASK})
        return next(answers, refusal(code))

    handler = stand_in(respond, lambda: (200, {"X-REPRAM-Time": int(time.time() * 1000)}, "{}"))
    with ExitStack() as stack:
        yield [stack.enter_context(served(handler)) for _ in range(2)]


def error_of(name, first, code, connecting=connect):
    async def run(urls):
        client = connecting(urls, timeout=3)
        try:
            await result_of(CHANGES[name](client))
        except ClientError as error:
            return error
        finally:
            await result_of(client.close())

    with nodes(first, code) as urls:
        return asyncio.run(run(urls), debug=False)


class Refusals(unittest.TestCase):
    def test_no_refusal_hides_an_earlier_attempt(self):
        # `keep` waits out the errors that may pass.
        pairs = [(name, code) for name in CHANGES for code in REFUSALS]
        pairs = [(name, code) for name, code in pairs if name != "keep" or ERROR_CODES[code].repeat == "no"]
        cases = [(name, UNKNOWN, code, connect) for name, code in pairs]
        cases += [(name, UNKNOWN, "forbidden", connect_async) for name in CHANGES]
        with patience(), ThreadPoolExecutor(16) as pool:
            errors = list(pool.map(lambda case: error_of(*case), cases))
        for (name, _, code, connecting), error in zip(cases, errors):
            with self.subTest(name, code=code, client=connecting.__name__):
                self.assertNotIn("Nothing was changed", str(error))
                causes = [result.error for result in error.results] if isinstance(error, TasksNotAdded) else [error]
                self.assertEqual(
                    {cause.code for cause in causes}, {"unconfirmed" if name in PLAIN else "outcome_unknown"}
                )

    def test_without_such_an_attempt_each_call_raises_the_refusal(self):
        for name in CHANGES:
            with self.subTest(name), patience():
                error = error_of(name, refusal("forbidden"), "forbidden")
                self.assertEqual((error.__cause__ if isinstance(error, TasksNotAdded) else error).code, "forbidden")

    def test_a_refusal_of_the_second_page_does_not_hide_that_clear_has_cancelled_tasks(self):
        with patience():
            error = error_of("clear", (200, {}, '{"cleared": 5, "next_cursor": "c"}'), "forbidden")
        self.assertRegex(f"{error.code} {error}", "^outcome_unknown .*partly cleared")

    def test_a_late_put_may_have_been_stored(self):
        with patience():
            error = error_of("put", refusal("deadline_passed"), "key_is_lock")
        self.assertEqual((error.code, error.__cause__.code), ("unconfirmed", "key_is_lock"))
