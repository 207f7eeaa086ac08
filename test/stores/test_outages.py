"""Runs examples/django under gunicorn while nodes fail."""

import http.client
import json
import os
import signal
import socket
import subprocess
import sys
import tempfile
import time
import unittest
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing
from typing import NamedTuple

from limits.storage import storage_from_string
from repram import ClientError
from repram.django_cache import RepramCache
from repram.limits import RepramStorage
from support import ROOT, Nodes, cache_settings, eventually

# One timeout of 7 s and a miss, with room for a busy machine. Two such timeouts would exceed it.
PAGE_SECONDS = 13


class Page(NamedTuple):
    status: int
    cookie: str
    body: bytes


def visit(port, path="/", cookie=""):
    with closing(http.client.HTTPConnection("127.0.0.1", port, timeout=60)) as connection:
        connection.request("GET", path, headers={"Cookie": cookie})
        response = connection.getresponse()
        return Page(response.status, response.getheader("Set-Cookie", "").split(";")[0], response.read())


def visit_at_once(count, *request):
    with ThreadPoolExecutor(3) as threads:
        return list(threads.map(lambda _: visit(*request), range(count)))


def timed(call):
    began = time.monotonic()
    return call(), time.monotonic() - began


class Outages(unittest.TestCase):
    def setUp(self):
        self.logs = []

    def logged(self):
        return "".join(os.pread(log.fileno(), 100_000, 0).decode(errors="replace") for log in self.logs)

    def serve(self, nodes, app):
        """Returns the port. `--preload` forks the workers after the app has been loaded."""
        with socket.create_server(("127.0.0.1", 0)) as listener:
            command = [sys.executable, "-m", "gunicorn", "--preload", "--workers", "3", "--no-control-socket"]
            command += ["--log-level", "error", "--bind", f"fd://{listener.fileno()}", app]
            env = {"PYTHONPATH": str(ROOT / "clients/python"), "PYTHONDONTWRITEBYTECODE": "1"}
            env |= {"SECRET_KEY": "test", "REPRAM_URL": nodes.hosts}
            # The expected errors of an outage would bury the results.
            log = self.enterContext(tempfile.TemporaryFile())
            self.logs.append(log)
            folder = ROOT / "examples/django"
            server = subprocess.Popen(command, cwd=folder, env=env, pass_fds=[listener.fileno()], stderr=log)
            self.addCleanup(server.wait)
            self.addCleanup(server.terminate)
            return listener.getsockname()[1]

    def test_sites_survive_one_node_and_fail_fast_without_a_majority(self):
        nodes = Nodes(3)
        self.addCleanup(nodes.stop)
        django = self.serve(nodes, "django_site")
        flask = self.serve(nodes, "flask_app:app")
        cookie = visit(django, "/login/ada").cookie
        pages = visit_at_once(30, django, "/", cookie)
        hits = visit_at_once(9, flask)

        # The clients use their first node.
        nodes.kill(0)
        pages += visit_at_once(30, django, "/", cookie)
        hits += visit_at_once(15, flask)
        self.assertEqual({page.status for page in pages}, {200}, self.logged())
        shown = [json.loads(page.body) for page in pages]
        self.assertEqual({each["user"] for each in shown}, {"ada"})
        self.assertEqual(len({each["report"] for each in shown}), 1)
        self.assertEqual(sorted(each["views"] for each in shown), list(range(1, 61)))
        self.assertEqual(sorted(hit.status for hit in hits), [200] * 20 + [429] * 4, self.logged())

        os.kill(nodes.processes[1].pid, signal.SIGSTOP)
        with ThreadPoolExecutor() as threads:
            requests = ((django, "/", cookie), (django, "/"), (flask,))
            failing = [threads.submit(timed, lambda request=request: visit(*request)) for request in requests]
            self.check_calls_without_a_majority(nodes)
            for future in failing:
                page, seconds = future.result()
                self.assertEqual((page.status, page.cookie), (500, ""))
                self.assertLess(seconds, PAGE_SECONDS)

        os.kill(nodes.processes[1].pid, signal.SIGCONT)
        eventually(lambda: b'"ada"' in visit(django, "/", cookie).body)

    def check_calls_without_a_majority(self, nodes):
        """The timeouts of a page's calls must not add up."""
        cache = RepramCache(nodes.urls, cache_settings(nodes))
        storage = storage_from_string(f"repram://{nodes.hosts}")
        self.assertIsInstance(storage, RepramStorage)
        found, seconds = timed(lambda: [cache.get("report") or cache.get_many(["report"]) for _ in range(50)])
        self.assertEqual(found, [{}] * 50)
        self.assertLess(seconds, 5)
        self.assertFalse(storage.check())

        began = time.monotonic()
        self.assertRaises(ClientError, cache.set, "key", 1)
        self.assertRaises(ClientError, cache.add, "key", 1)
        self.assertRaises(ClientError, cache.incr, "views")
        self.assertRaises(ClientError, cache.touch, "views")
        self.assertRaises(ClientError, cache.clear)
        self.assertLess(time.monotonic() - began, PAGE_SECONDS)
