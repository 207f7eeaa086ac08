"""Tests of claims and their renewal."""

import gc
import itertools
import os
import signal
import socket
import subprocess
import sys
import time
import unittest
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack
from unittest import mock

import repram
from repram import connect
from support import FOLDER, URLS, expired_receipts, served, way_to_node


class Claims(unittest.TestCase):
    def setUp(self):
        self.repram = connect(URLS)
        self.addCleanup(self.repram.close)

    def test_try_claim_runs_its_block_even_if_the_claim_is_taken(self):
        with self.repram.try_claim("tried") as held, self.repram.try_claim("tried") as second:
            self.assertEqual((held.held, held.ttl, second), (True, 15, None))
            self.assertIsNone(self.repram.claim("tried", wait=0))
        self.assertIsNone(self.repram.get("tried", quorum=True))

    def test_lists_locks_with_their_holders(self):
        self.repram.put("listed/plain", "x")
        with connect(URLS, name="ada") as ada, connect(URLS, name=False) as nameless:
            ada.claim("listed/a", value={"step": 1})
            nameless.claim("listed/b")
            with self.repram.claim("listed/c"):
                locks = list(self.repram.locks("listed/"))
        self.assertEqual([lock.holder for lock in locks], ["ada", None, f"{socket.gethostname()}:{os.getpid()}"])
        self.assertEqual((locks[0].value, locks[0].waiting, locks[0].readable), ({"step": 1}, False, True))
        self.assertAlmostEqual(locks[0].held_since.timestamp(), time.time(), delta=60)
        self.assertEqual(list(self.repram.locks("listed/")), [])

    def test_refuses_a_bad_name(self):
        for name in ("", "é" * 33, "a\nb", 7, True):
            with self.assertRaises(repram.BadUsage):
                connect(URLS, name=name)

    def test_notices_a_broken_lock_long_before_its_renewal(self):
        with mock.patch("repram._lease._CHECK", 0.2), self.repram.claim("unbroken", "1h") as kept:
            broken = self.repram.claim("broken", "1h")
            self.repram.delete("broken", force=True)
            self.assertTrue(broken.lost.wait(20))
            self.assertTrue(kept.held)

    def test_grants_a_claim_to_one_thread_at_a_time(self):
        holders = []
        fences = []

        def take(client):
            for _ in range(5):
                with client.claim("contended") as held:
                    holders.append(held)
                    self.assertEqual(holders, [held])
                    fences.append(held.fence)
                    self.assertTrue(held.held)
                    holders.remove(held)

        with ThreadPoolExecutor() as threads:
            list(threads.map(take, [self.repram, self.repram, connect(URLS[1])]))
        self.assertEqual(fences, sorted(set(fences)))
        self.assertEqual(len(fences), 15)

    def test_reports_a_lost_claim(self):
        with self.assertRaisesRegex(repram.ClaimLost, "lost the lock on 'lost'"):
            with self.repram.claim("lost", ttl=1) as held:
                self.repram.put("lost", "by somebody", force=True)
                self.assertTrue(held.lost.wait(10))
                self.assertFalse(held.held)
        self.assertEqual(self.repram.get("lost", quorum=True), "by somebody")

    def test_treats_a_claim_as_lost_after_a_long_pause(self):
        program = """if True:
            import sys, repram
            held = repram.connect().claim("still", ttl=1)
            print("taken", flush=True)
            sys.stdin.readline()
            print(held.held, held.lost.is_set(), held.expires_in)
        """
        environment = {**os.environ, "REPRAM_URL": URLS[0], "PYTHONPATH": str(FOLDER)}
        pipes = {"stdin": subprocess.PIPE, "stdout": subprocess.PIPE, "text": True}
        with subprocess.Popen([sys.executable, "-c", program], env=environment, **pipes) as holder:
            self.assertEqual(holder.stdout.readline(), "taken\n")
            holder.send_signal(signal.SIGSTOP)
            with self.repram.claim("still"):
                holder.stdin.write("\n")
                holder.stdin.flush()
                holder.send_signal(signal.SIGCONT)
                self.assertEqual(holder.stdout.read(), "False True 0.0\n")


class Renewals(unittest.TestCase):
    def test_keeps_a_claim_beyond_its_ttl(self):
        client = connect(URLS)
        with client.claim("kept", ttl=4, value="me") as held:
            self.assertIsNone(connect(URLS[1]).claim("kept", wait=4.5))
            self.assertEqual(client.get_json("kept")["value"], "me")
            self.assertTrue(held.held)
        self.assertIsNone(client.get("kept", quorum=True))

    @expired_receipts()
    def test_recovers_claims_and_reports_writes_whose_response_was_lost(self):
        losses = []
        with served(way_to_node(lambda method: method in losses and not losses.remove(method))) as url:
            with connect(url) as client:
                losses.append("PUT")
                with client.claim("found", ttl=6, wait=0) as held:
                    losses.append("PUT")
                    # Wait long enough for the renewal whose response is lost, and for the next one.
                    self.assertFalse(held.lost.wait(4))
                    self.assertEqual(losses, [])
                self.assertIsNone(client.get("found", quorum=True))
                losses.append("PUT")
                with self.assertRaisesRegex(repram.OutcomeUnknown, "'unknown' may or may not have been written"):
                    client.create("unknown", "x")
                self.assertEqual(client.get("unknown", quorum=True), "x")


class TimeLimit(Exception):
    pass


class Interruptions(unittest.TestCase):
    def is_interrupted(self, task, step):
        """Raises at the given function call after a renewal starts. Python runs signal handlers at such calls."""
        calls = []

        def trace(frame, *_):
            module = frame.f_globals["__name__"]
            if module.startswith(("repram", "contextlib")) and (
                calls or frame.f_code.co_name in ("start", "start_soon")
            ):
                calls.append(module)
                if len(calls) == step:
                    raise TimeLimit

        sys.settrace(trace)
        try:
            task(f"interrupted/{task.__name__}/{step}")
        except TimeLimit:
            return True
        finally:
            sys.settrace(None)
        return False

    def test_an_exception_at_any_step_leaves_no_renewal(self):
        def claim(key):
            with client.claim(key):
                pass

        def try_claim(key):
            with client.try_claim(key):
                pass

        def keep(key):
            with client.keep(key, 1):
                pass

        def take(key):
            jobs = client.queue(key.replace("/", "."))
            jobs.add("x")
            with jobs.take():
                pass

        with connect(URLS[0]) as client:
            # Later steps are inside the request for `done`, when the renewals have stopped.
            self.assertTrue(all(self.is_interrupted(take, step) for step in range(1, 21)))
            for task in (claim, try_claim, keep):
                self.assertGreater(next(step for step in itertools.count(1) if not self.is_interrupted(task, step)), 4)
            gc.collect()
            for renewal in list(client._calls.renewals):
                self.assertTrue(renewal._finished.wait(10))
            self.assertEqual(client._calls.renewals, set())

    def test_a_claim_without_a_block_needs_no_reference(self):
        with connect(URLS[0]) as client:
            client.claim("discarded", 3)
            gc.collect()
            self.assertIsNotNone(client.wait("discarded", 10, after=client.get_info("discarded", quorum=True)))

    def test_a_claim_works_with_an_exit_stack_and_a_second_block(self):
        with connect(URLS[0]) as client, ExitStack() as stack:
            held = stack.enter_context(client.claim("stacked"))
            with held as again:
                self.assertIs(again, held)
            self.assertFalse(client.exists("stacked", quorum=True))
