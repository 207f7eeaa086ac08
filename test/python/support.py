"""
Helpers for the tests of clients/python/repram. test/interop/python-client.test.ts starts real nodes and runs each
test class. `NODES` lists the URLs and process ids of the nodes as JSON.
"""

import asyncio
import http.client
import inspect
import json
import os
import select
import socket
import subprocess
import sys
import threading
import time
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, contextmanager, suppress
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from pathlib import Path
from unittest import mock

import repram
from repram import connect, connect_async

FOLDER = Path(__file__).parents[2] / "clients" / "python"

NODES = json.loads(os.environ["NODES"])
URLS = [node["url"] for node in NODES]

HEALTH = "/v1/health"

VECTORS = json.loads((Path(__file__).parents[1] / "compat" / "encrypted-values-v1.json").read_bytes())
SECRET, OTHER_SECRET = (vector["secret"] for vector in VECTORS["secrets"])

# All kinds of line endings, characters that URLs and JSON escape, and one that needs a surrogate pair in UTF-16.
ODD = "a/b ?#%&+=;:@'\"\\<>\r\n\t\x85\u2028é😀"


@contextmanager
def dials_of(client, **how):
    """Yields a mock that sees only the connections that this client opens for its calls, and no health check."""
    connections = client._calls.nodes.connections
    spy = mock.AsyncMock(**{"side_effect": connections.dial, **how})
    with mock.patch.object(client._calls.nodes, "responds", return_value=False):
        with mock.patch.object(connections, "dial", spy):
            yield spy


@contextmanager
def patience():
    """Keeps new clients from finding a node or a connection slow, however busy the machine is."""
    with mock.patch.multiple("repram._liveness", CHECK=60, LEAVE=120, _PING=60, _PING_ALONE=60):
        with mock.patch("repram._pool._OVERDUE", 60), mock.patch.multiple("repram._survey", LEAVE=60, _PREFERRED=60):
            yield


@contextmanager
def timeouts_stopped_until(has_happened):
    """No time passes for this thread's calls until `has_happened()`, so even a short timeout can't come too early."""
    thread = threading.get_ident()

    def now(clock):
        moment = repram._clock.now()
        if threading.get_ident() == thread and not has_happened():
            clock.stalled = moment - vars(clock).setdefault("stopped_at", moment)
        return moment - clock.stalled

    with mock.patch("repram._clock.CallClock.now", now):
        yield


def clock_ahead(seconds):
    return mock.patch("time.clock_gettime", lambda clock, read=time.clock_gettime: read(clock) + seconds)


@contextmanager
def dead_node():
    """Yields a URL that refuses connections. Its port stays reserved."""
    with socket.socket() as closed:
        closed.bind(("127.0.0.1", 0))
        yield f"http://127.0.0.1:{closed.getsockname()[1]}"


def failing_over(test, make):
    """
    Returns a client with the URLs of a dead node and all real nodes, so its first call fails over. It then stays on
    the first real node, because a local read on another node could miss the test's last write.
    """
    stack = ExitStack()
    test.addCleanup(stack.close)
    stack.enter_context(mock.patch("repram._liveness.LEAVE", 60))
    stack.enter_context(mock.patch.multiple("repram._survey", LEAVE=60, _PREFERRED=60))
    return make([stack.enter_context(dead_node()), *URLS], timeout=120)


class Silent(BaseHTTPRequestHandler):
    def log_message(self, *_):
        pass


@contextmanager
def served(handler, tls=None):
    """Runs a server on loopback for the duration of the block. `tls` is its `SSLContext`, if any."""
    server = ThreadingHTTPServer(("127.0.0.1", 0), handler)
    if tls is not None:
        server.socket = tls.wrap_socket(server.socket, server_side=True)
    threading.Thread(target=server.serve_forever, args=(0.01,), daemon=True).start()
    try:
        yield f"{'https' if tls else 'http'}://127.0.0.1:{server.server_port}"
    finally:
        server.shutdown()
        server.server_close()


@contextmanager
def through(proxy, variable):
    """Sets a proxy variable. Every name resolves to the proxy, so no other host is contacted."""
    found = [(socket.AF_INET, socket.SOCK_STREAM, 0, "", ("127.0.0.1", int(proxy.split(":")[2])))]
    environment = {variable: proxy.replace("//", "//me:secret@"), "no_proxy": ""}
    with mock.patch.dict(os.environ, environment), mock.patch("socket.getaddrinfo", return_value=found):
        with patience():
            yield


def get_blocking(url, **options):
    with connect(url, **options) as client:
        return client.get("proxied")


def get_async(url, **options):
    async def get():
        async with connect_async(url, **options) as client:
            return await client.get("proxied")

    return asyncio.run(get())


def raw_proxy(reply, received):
    """Returns a handler that records a connection's first bytes, sends `reply` and hangs up. `None` keeps it silent."""

    class Raw(Silent):
        def handle(self):
            with suppress(OSError):
                received.append(self.connection.recv(65536))
                if reply is None:
                    self.rfile.read()
                else:
                    self.connection.sendall(reply)

    return Raw


def expired_receipts():
    """Makes the client act as if the nodes had forgotten each result by the time of a repeat."""
    return mock.patch("repram._retry_policy._RECEIPT", 0)


def way_to_node(loses=lambda method: False, path=lambda path: path, etag=lambda etag: etag, seen=None):
    """
    Returns a handler that forwards to the first node, and drops the response if `loses(method)` is true. `path` and
    `etag` rewrite what passes through. The list `seen` gets the method, path and request id of each request.

    A busy machine must not change what a test sees. So health checks skip `loses` and `path`, and changes lose their
    deadline, because a missed deadline would repeat them.
    """

    class Way(Silent):
        protocol_version = "HTTP/1.1"

        def handle(self):
            with suppress(OSError):
                super().handle()

        def forward(self):
            is_call = self.path != HEALTH
            del self.headers["X-REPRAM-Deadline"]
            if seen is not None:
                seen.append((self.command, self.path, self.path.partition("request=")[2] or None))
            body = self.rfile.read(int(self.headers.get("Content-Length", 0)))
            node = http.client.HTTPConnection(URLS[0][len("http://") :])
            node.request(self.command, path(self.path) if is_call else HEALTH, body, dict(self.headers))
            answer = node.getresponse()
            content = answer.read()
            node.close()
            if is_call and loses(self.command):
                self.close_connection = True
                return
            self.send_response_only(answer.status)
            for name, value in answer.getheaders():
                self.send_header(name, etag(value) if name.lower() == "etag" else value)
            self.end_headers()
            self.wfile.write(content)

        do_GET = do_HEAD = do_PUT = do_POST = do_DELETE = forward

    return Way


def stand_in(respond, health=lambda: (200, {}, "")):
    """
    Returns a handler that looks like a healthy node. `respond(method, path)` returns the status, headers and body.
    Health checks go to `health` instead, because any slow response causes one.
    """

    class StandIn(Silent):
        def answer(self):
            self.rfile.read(int(self.headers.get("Content-Length", 0)))
            status, headers, body = health() if self.path == HEALTH else respond(self.command, self.path)
            with suppress(OSError):
                self.send_response(status)
                for name, value in {"X-REPRAM-Node": "1", "Content-Length": len(body), **headers}.items():
                    self.send_header(name, value)
                self.end_headers()
                self.wfile.write(body.encode())

        do_GET = do_HEAD = do_PUT = do_POST = do_DELETE = answer

    return StandIn


def run_program(program):
    """Runs a program in its own process and returns its output."""
    environment = {**os.environ, "REPRAM_URL": URLS[0], "PYTHONPATH": f"{FOLDER}{os.pathsep}{Path(__file__).parent}"}
    return subprocess.check_output([sys.executable, "-c", program], env=environment, text=True, timeout=20)


async def calls_ended():
    for thread in threading.enumerate():
        if thread.name == "repram call":
            await asyncio.to_thread(thread.join)


async def result(returned):
    """Lets one test use both the blocking and the asyncio client."""
    return await returned if inspect.isawaitable(returned) else returned


def increment(entry):
    return entry.json() + 1 if entry else 1


def refusing(status, words="No"):
    """Returns a handler for a healthy node that rejects every call."""
    return stand_in(lambda *_: (status, {}, words))


EMPTY = repram.QueueStats(0, 0, 0, 0, None, 0)


def relay(client, node, passes=lambda: True):
    """Copies data both ways until one side closes. It uses one thread, because a TLS socket isn't thread-safe."""
    with suppress(OSError):
        while True:
            source = select.select([client, node], [], [])[0][0]
            if not (data := source.recv(65536)):
                return
            if passes():
                (node if source is client else client).sendall(data)


@contextmanager
def sessions_only():
    """Sends every long poll that can use a session over one. Yields a semaphore that counts the polls."""
    polled = threading.Semaphore(0)
    encode = repram._sessions.poll_call
    spy = mock.patch("repram._sessions.poll_call", lambda *given: polled.release() or encode(*given))
    with spy, mock.patch("repram._waiting._MAX_POLLS", 0), mock.patch("repram._sessions._DROPPED", 60):
        yield polled


def wait_in_session(client, key):
    """Writes a value during a wait that can only get it from a session, and returns the wait's entry."""
    with sessions_only() as polled, ThreadPoolExecutor() as threads:
        waiting = threads.submit(client.wait, key, 60)
        polled.acquire(timeout=60)
        with mock.patch("repram._waiting.Wait.briefly", side_effect=AssertionError):
            client.put(key, "x" * 65536)
            return waiting.result()
