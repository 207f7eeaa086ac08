"""The part of a WebSocket client (RFC 6455) that sessions need."""

from __future__ import annotations

import base64
import hashlib
import os
import struct
from contextlib import suppress
from typing import List, Optional, Tuple

from ._http import Connection
from ._request import Attempt, Call

_GUID = "258EAFA5-E914-47DA-95CA-C5AB0DC85B11"

# The opcodes of frames.
_CONTINUATION = 0
_BINARY = 2
_CLOSE = 8
_PING = 9
_PONG = 10

_FINAL = _MASKED = 0x80

# The status codes of a Close frame.
_NORMAL = struct.pack("!H", 1000)
_PROTOCOL_ERROR = struct.pack("!H", 1002)

# Maximum size of a message from a node, in bytes. It has room for the largest answer to every poll of a session.
_MAX_MESSAGE = 64 * 1024 * 1024


class WebSocket:
    """Sends and receives binary messages. Every fault raises `OSError`."""

    def __init__(self, connection: Connection):
        self.is_closed = False
        self._has_sent_close = False
        self._connection = connection
        self._unread = bytearray()
        self._message = bytearray()

    async def shake_hands(self, path: str, attempt: Attempt) -> None:
        key = base64.b64encode(os.urandom(16)).decode()
        headers = {"Connection": "Upgrade", "Upgrade": "websocket", "Sec-WebSocket-Version": "13"}
        call = Call("GET", path, attempt.call.limits, {**headers, "Sec-WebSocket-Key": key})
        answer = await self._connection.request(call, attempt)
        proof = base64.b64encode(hashlib.sha1((key + _GUID).encode(), usedforsecurity=False).digest()).decode()
        if answer.status != 101 or answer.headers.get("sec-websocket-accept") != proof:
            raise OSError(f"the request for a WebSocket returned {answer.status}")

    async def send(self, data: bytes, attempt: Attempt, kind: int = _BINARY) -> None:
        """`data` must be shorter than 64 KiB."""
        size = len(data)
        mask = os.urandom(4)
        length = bytes([_MASKED | size]) if size < 126 else struct.pack("!BH", _MASKED | 126, size)
        masked = int.from_bytes(data, "big") ^ int.from_bytes((mask * (size // 4 + 1))[:size], "big")
        await self._connection.wire.send(bytes([_FINAL | kind]) + length + mask + masked.to_bytes(size, "big"), attempt)

    async def close(self, attempt: Attempt) -> None:
        """Sends a Close frame and waits for the answer. Closing a socket with unread data could discard the frame."""
        await self._send_close(_NORMAL, attempt)
        with suppress(OSError):
            while not self.is_closed:
                await self.feed(await self._connection.read(attempt), attempt)

    async def _send_close(self, code: bytes, attempt: Attempt) -> None:
        if not self._has_sent_close:
            self._has_sent_close = True
            with suppress(OSError):
                await self.send(code, attempt, _CLOSE)

    async def feed(self, data: bytes, attempt: Attempt) -> List[bytes]:
        """Returns the messages that `data` completes, and answers Ping and Close frames."""
        self._unread += data
        if len(self._unread) + len(self._message) > _MAX_MESSAGE:
            raise OSError("a WebSocket message is too large")
        messages = []
        while frame := self._next_frame():
            first, payload = frame
            kind = first & ~_FINAL
            if kind in (_BINARY, _CONTINUATION):
                self._message += payload
                if first & _FINAL:
                    messages.append(bytes(self._message))
                    self._message.clear()
            elif kind == _PING:
                await self.send(payload[:125], attempt, _PONG)
            elif kind != _PONG:
                self.is_closed = True
                await self._send_close(payload[:2] if kind == _CLOSE else _PROTOCOL_ERROR, attempt)
                break
        self.is_closed |= not data
        return messages

    def _next_frame(self) -> Optional[Tuple[int, bytes]]:
        unread = self._unread
        if len(unread) < 2:
            return None
        start = {126: 4, 127: 10}.get(unread[1], 2)
        end = start + (unread[1] if start == 2 else int.from_bytes(unread[2:start], "big"))
        if len(unread) < end:
            return None
        frame = unread[0], bytes(unread[start:end])
        del unread[:end]
        return frame
