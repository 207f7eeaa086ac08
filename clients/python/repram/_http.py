"""Writes HTTP requests and parses the responses."""

from __future__ import annotations

import re
import select
import socket
import sys
from functools import lru_cache
from math import inf
from typing import Dict, Mapping, Optional

from ._clock import now
from ._deadlines import Deadline
from ._request import Answer, Attempt, Call
from ._wires import Wire

# Stop reusing an idle connection this many seconds before the node would close it.
_KEPT_LESS = 2

# Maximum size of a response's headers, in bytes.
_MAX_HEAD = 64 * 1024

_STATUS_LINE = re.compile(r"HTTP/1\.([01]) ([1-9]\d\d)(?: |$)", re.ASCII)
_CHUNK_SIZE = re.compile(rb"([0-9a-fA-F]{1,15})[ \t]*(?:;.*)?")
# A header line that starts with white space continues the previous line.
_FOLD = re.compile(r"\r\n[ \t]+")
# A length may be repeated, but only with the same value.
_LENGTH = re.compile(r"([0-9]{1,15})(?:[ \t]*,[ \t]*\1)*")
# If these headers are repeated, every copy counts.
_FRAMING = ("content-length", "transfer-encoding", "connection")
_NOT_HTTP = "the server does not speak HTTP"


class Connection:
    """
    An HTTP/1.1 connection (RFC 9112). `http.client` can't wait in an event loop, sends a body in its own packet, and
    takes longer to parse a response than the node takes to answer.
    """

    def __init__(self, url: str, sock: socket.socket, wire: Wire):
        self.url = url
        self.wire = wire
        # Prepended to the path of each request.
        self.start = ""
        # The header lines that every request has.
        self.lines = ""
        self.token_line = ""
        # When the connection is too old to be reused. 0 if it can't be reused at all.
        self.idle_until = 0.0
        self.idle_since = 0.0
        self._sock = sock
        self._unread = b""
        # The bytes left in the response's body or current chunk. `inf` if the body ends with the connection.
        self._left: float = 0
        self._is_chunked = False
        self._has_chunk = False

    async def request(self, call: Call, attempt: Attempt, deadline: Optional[Deadline] = None) -> Answer:
        """Returns the response as soon as its headers arrive."""
        head = f"{call.method} {self.start}{call.path_with(attempt.request_id)} HTTP/1.1\r\n{self.lines}"
        if not attempt.is_anonymous:
            head += self.token_line
        if attempt.members_tag:
            head += f"X-REPRAM-Members: {attempt.members_tag}\r\n"
        for name, value in call.headers.items():
            head += f"{name}: {value}\r\n"
        if deadline is not None:
            head += f"X-REPRAM-Deadline: {deadline.from_ms}-{deadline.until_ms}\r\n"
        if call.body is not None:
            head += f"Content-Length: {len(call.body)}\r\n"
        try:
            await self.wire.send(f"{head}\r\n".encode("latin-1") + (call.body or b""), attempt)
        except ConnectionError:
            # The node may have rejected the request before reading all of it. Its response will say why.
            pass
        attempt.held = call.waits
        try:
            while True:
                answer = self._begin(call.method, await self._until(b"\r\n\r\n", attempt))
                if answer.status == 101 and "Upgrade" in call.headers:
                    self._left = inf
                    return answer
                if answer.status >= 200:
                    return answer
        finally:
            attempt.held = 0

    def _begin(self, method: str, head: bytes) -> Answer:
        first, *lines = _FOLD.sub(" ", head.decode("latin-1")).split("\r\n")
        found = _STATUS_LINE.match(first)
        if found is None:
            raise OSError(_NOT_HTTP)
        headers: Dict[str, str] = {}
        for line in lines:
            name, _, value = line.partition(":")
            name = name.rstrip().lower()
            value = value.strip()
            headers[name] = f"{headers[name]},{value}" if name in headers and name in _FRAMING else value
        answer = Answer(int(found[2]), headers)
        has_body = method not in ("HEAD", "CONNECT") and answer.status >= 200 and answer.status not in (204, 304)
        self._is_chunked = has_body and _is_chunked(headers)
        self._has_chunk = False
        length = _length_in(headers) if has_body and not self._is_chunked else 0
        self._left = inf if length < 0 else length
        options = headers.get("connection", "").lower()
        is_kept = "close" not in options and (found[1] == "1" or "keep-alive" in options) and length >= 0
        self.idle_until = now() + _kept_seconds(headers.get("keep-alive", "")) if is_kept else 0
        return answer

    async def read(self, attempt: Attempt) -> bytes:
        """Returns the next part of the body, or nothing at its end."""
        if self._left == 0 and not (self._is_chunked and await self._has_next_chunk(attempt)):
            return b""
        data = self._unread or await (self.wire.receive if self._left == inf else self._more)(attempt)
        size = int(min(len(data), self._left))
        self._unread = data[size:]
        self._left -= size
        return data[:size]

    async def read_all(self, attempt: Attempt) -> bytes:
        parts = []
        while (self._left or self._is_chunked) and (part := await self.read(attempt)):
            parts.append(part)
        return b"".join(parts)

    async def _has_next_chunk(self, attempt: Attempt) -> bool:
        # A chunk ends with a line break, and the last one with any trailers and an empty line.
        if self._has_chunk and await self._until(b"\r\n", attempt):
            raise OSError("a chunk of the response is longer than its stated size")
        found = _CHUNK_SIZE.fullmatch(await self._until(b"\r\n", attempt))
        if found is None:
            raise OSError(_NOT_HTTP)
        self._left = int(found[1], 16)
        self._is_chunked = self._has_chunk = self._left > 0
        while not self._is_chunked and await self._until(b"\r\n", attempt):
            pass
        return self._is_chunked

    async def _until(self, end: bytes, attempt: Attempt) -> bytes:
        while (at := self._unread.find(end)) < 0:
            is_other = end == b"\r\n\r\n" and not b"HTTP/".startswith(self._unread[:5])
            if is_other or len(self._unread) > _MAX_HEAD:
                raise OSError(_NOT_HTTP)
            self._unread += await self._more(attempt)
        text = self._unread[:at]
        self._unread = self._unread[at + len(end) :]
        return text

    async def _more(self, attempt: Attempt) -> bytes:
        if data := await self.wire.receive(attempt):
            return data
        raise OSError("connection closed before the response was complete")

    def is_quiet(self) -> bool:
        """Whether an idle connection is still open. It becomes readable when the node closes it."""
        if self._unread:
            return False
        if sys.platform != "win32" and hasattr(select, "poll"):
            poll = select.poll()
            poll.register(self._sock, select.POLLIN)
            return not poll.poll(0)
        # Windows and eventlet have no `poll`, and `select` fails for a socket with a number above 1023.
        self._sock.settimeout(0)
        try:
            self._sock.recv(1, socket.MSG_PEEK)
        except OSError as error:
            return isinstance(error, BlockingIOError)
        return False


def _is_chunked(headers: Mapping[str, str]) -> bool:
    coding = headers.get("transfer-encoding")
    if coding is not None and coding.lower() != "chunked":
        raise OSError(f"the response has an unsupported Transfer-Encoding: {coding!r:.100}")
    return coding is not None


def _length_in(headers: Mapping[str, str]) -> int:
    """Returns -1 if the body ends with the connection. Rejects an invalid length (RFC 9112 section 6.3)."""
    text = headers.get("content-length")
    if text is None:
        return -1
    if found := _LENGTH.fullmatch(text):
        return int(found[1])
    raise OSError(f"the response has an invalid Content-Length: {text!r:.100}")


@lru_cache(maxsize=16)
def _kept_seconds(keep_alive: str) -> int:
    found = re.search("timeout=([0-9]{1,9})", keep_alive)
    return (int(found[1]) if found else 5) - _KEPT_LESS
