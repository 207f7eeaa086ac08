"""Tests that no refusal hides an earlier attempt that may have taken effect."""

import asyncio
import inspect
import json
import time
import unittest
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, contextmanager
from unittest import mock

from repram import ERROR_CODES, ClaimLost, ClientError, OutcomeUnknown, TasksNotAdded, connect, connect_async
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

    def test_a_claim_whose_wait_ends_just_after_an_error_does_not_report_a_taken_lock(self):
        verdicts = iter([True])

        def survives_and_ends(waiting, _):
            waiting.end = 0
            return next(verdicts, False)

        with patience(), mock.patch("repram._waiting.Wait.can_survive", survives_and_ends):
            error = error_of("waiting claim", UNKNOWN, "forbidden")
        self.assertIsInstance(error, OutcomeUnknown)

    def test_a_refusal_of_the_second_page_does_not_hide_that_clear_has_cancelled_tasks(self):
        with patience():
            error = error_of("clear", (200, {}, '{"cleared": 5, "next_cursor": "c"}'), "forbidden")
        self.assertRegex(f"{error.code} {error}", "^outcome_unknown .*partly cleared")

    def test_a_late_put_may_have_been_stored(self):
        with patience():
            error = error_of("put", refusal("deadline_passed"), "key_is_lock")
        self.assertEqual((error.code, error.__cause__.code), ("unconfirmed", "key_is_lock"))


def outcome_of(call):
    """Returns the call's result, or the code of its error."""
    try:
        return call()
    except ClientError as error:
        return error.code


class EndedLeases(unittest.TestCase):
    def setUp(self):
        # Takes get a task. Other calls get these answers in turn, and the last one repeats.
        self.answers = []
        stack = ExitStack()
        self.addCleanup(stack.close)
        stack.enter_context(patience())
        self.url = stack.enter_context(served(stand_in(self.respond)))
        self.jobs = stack.enter_context(connect(self.url)).queue("q")

    def respond(self, _method, path):
        if "/take" in path:
            return 200, {}, json.dumps({"task": TASK})
        return self.answers.pop(0) if len(self.answers) > 1 else self.answers[0]

    def test_a_repeat_has_worked_only_if_no_other_cause_is_named(self):
        cases = {"lease_lost": True, "task_requeued": False, "task_cancelled": False, "later": "outcome_unknown"}
        for code, expected in cases.items():
            for verb in ("done", "retry", "postpone", "set_aside"):
                with self.subTest(verb, code=code):
                    self.answers = [UNKNOWN, (409, {"X-REPRAM-Error": code}, "no")]
                    self.assertEqual(outcome_of(getattr(self.jobs.take(), verb)), expected)

    def test_a_requeued_task_has_lost_its_lease(self):
        self.answers = [UNKNOWN, refusal("task_requeued")]
        with self.assertRaises(ClaimLost) as caught, self.jobs.take():
            pass
        self.assertEqual(caught.exception.code, "lease_lost")

    def test_a_list_of_dones_reports_a_requeued_task(self):
        async def finish():
            async with connect_async(self.url) as client:
                tasks = [await client.queue("q").take() for _ in range(3)]
                return await asyncio.gather(*(task.done() for task in tasks))

        def respond(method, path):
            if "/done-many" in path:
                lists.append(path)
                return 200, {}, json.dumps({"results": [{"status": 409, "code": "task_requeued"}, {"status": 504}]})
            return self.respond(method, path)

        # The first call goes alone.
        lists = []
        self.answers = [refusal("task_requeued")]
        with served(stand_in(respond)) as self.url:
            self.assertEqual((asyncio.run(finish()), len(lists)), ([False] * 3, 1))

    def test_an_earlier_call_counts_only_if_it_may_have_worked(self):
        in_doubt = [UNKNOWN, refusal("forbidden")]
        refused = [refusal("forbidden")]
        lost = [refusal("lease_lost")]
        for verb, first, second, expected in [
            ("done", refused, lost, False),
            ("done", in_doubt, lost, True),
            ("retry", refused, [UNKNOWN, *lost], True),
            ("retry", in_doubt, lost, False),
            ("retry", in_doubt, [UNKNOWN, *lost], "outcome_unknown"),
        ]:
            with self.subTest(verb, first=first, second=second):
                task = self.jobs.take()
                self.answers = list(first)
                self.assertRaises(ClientError, getattr(task, verb))
                self.answers = list(second)
                self.assertEqual(outcome_of(task.done), expected)

    def test_a_repeated_requeue_reports_what_has_ended_the_attempt(self):
        for response, first, repeated in [
            ({"requeued": True, "was_requeued": True}, True, True),
            ({"requeued": False, "was_requeued": True}, False, True),
            ({"requeued": False, "was_requeued": False}, False, False),
            ({"requeued": True}, True, True),
            ({"requeued": False}, False, "outcome_unknown"),
        ]:
            for before, expected in [([], first), ([UNKNOWN], repeated)]:
                with self.subTest(response, before=before):
                    self.answers = [*before, (200, {}, json.dumps(response))]
                    self.assertEqual(outcome_of(lambda: self.jobs.requeue("t", attempt_id="a")), expected)
