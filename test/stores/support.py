"""Helpers for the tests of the Python stores. `.ci/python-stores` runs them, against nodes from `dist`."""

import atexit
import functools
import json
import socket
import subprocess
import time
import unittest
import urllib.request
import uuid
from contextlib import ExitStack, suppress
from pathlib import Path
from shutil import which

import django
from django.conf import settings
from django.test import override_settings
from repram import connect

ROOT = Path(__file__).parents[2]
BACKEND = "repram.django_cache.RepramCache"
MAX_TTL = 86400

settings.configure(SECRET_KEY="test")
django.setup()


def free_ports(count):
    with ExitStack() as stack:
        return [stack.enter_context(socket.create_server(("127.0.0.1", 0))).getsockname()[1] for _ in range(count)]


def eventually(holds):
    end = time.monotonic() + 60
    while not holds():
        assert time.monotonic() < end, "timed out"
        time.sleep(0.05)


def live_voters(url, token):
    request = urllib.request.Request(f"{url}/v1/status", headers={"Authorization": f"Bearer {token}"} if token else {})
    with suppress(OSError), urllib.request.urlopen(request, timeout=10) as response:
        return (json.load(response).get("voters") or {}).get("live")


class Nodes:
    """A cluster of real nodes. They stop when the tests end."""

    def __init__(self, count, *flags, token=None):
        ports = free_ports(count)
        self.urls = [f"http://127.0.0.1:{port}" for port in ports]
        self.hosts = ",".join(f"127.0.0.1:{port}" for port in ports)
        command = [which("node"), ROOT / "dist/node/cli/main.js", "--network", "private", "--host", "127.0.0.1"]
        command += ["--no-data-dir", "--log-level", "error", "--max-ttl", str(MAX_TTL), "--peers", self.hosts, *flags]
        env = {"REPRAM_CLIENT_TOKEN": token, "REPRAM_CLUSTER_SECRET": uuid.uuid4().hex} if token else {}
        self.processes = [subprocess.Popen([*command, "--http-port", str(port)], env=env) for port in ports]
        atexit.register(self.stop)
        eventually(lambda: all(live_voters(url, token) == count for url in self.urls))

    def kill(self, index):
        self.processes[index].kill()
        self.processes[index].wait()

    def stop(self):
        for index in range(len(self.processes)):
            self.kill(index)


@functools.cache
def shared_nodes():
    return Nodes(3)


def cache_settings(nodes, key_prefix="", **options):
    return {"BACKEND": BACKEND, "LOCATION": nodes.urls, "KEY_PREFIX": key_prefix, "OPTIONS": options}


class StoreTest(unittest.TestCase):
    """Gives each test its own prefix on the shared cluster, and a plain client to look at the keys."""

    def setUp(self):
        self.nodes = shared_nodes()
        self.prefix = f"{uuid.uuid4()}/"
        self.client = self.enterContext(connect(self.nodes.urls))
        caches = {"default": cache_settings(self.nodes, prefix=f"{self.prefix}cache/")}
        self.enterContext(override_settings(CACHES=caches, REPRAM_SESSION_PREFIX=f"{self.prefix}session/"))
