"""Byte streams over blocking sockets, asyncio sockets and TLS."""

from __future__ import annotations

import asyncio
import os
import select
import selectors
import socket
import ssl
from typing import Any, Awaitable, Callable, Optional, Protocol, TypeVar

from ._io import is_done_within
from ._request import Attempt

_T = TypeVar("_T")

# Maximum number of bytes to read from a socket at once.
_CHUNK = 64 * 1024


class Wire(Protocol):
    """A stream of bytes. Each method checks the attempt's timeouts while it waits."""

    async def send(self, data: bytes, attempt: Attempt) -> None: ...
    async def receive(self, attempt: Attempt) -> bytes: ...
    def close(self) -> None: ...


class BlockingWire:
    def __init__(self, sock: socket.socket):
        self._sock = sock
        self._has_dialed = False

    async def connect(self, address: Any, attempt: Attempt) -> None:
        await self._in_time(self._connect, address, attempt)

    def _connect(self, address: Any) -> None:
        """The system keeps connecting after a timeout, so later calls only wait for the result."""
        if not self._has_dialed:
            self._has_dialed = True
            return self._sock.connect(address)
        # The default selector would need another file descriptor.
        with selectors.PollSelector() if hasattr(select, "poll") else selectors.SelectSelector() as selector:
            selector.register(self._sock, selectors.EVENT_WRITE)
            if not selector.select(self._sock.gettimeout()):
                raise socket.timeout
        if code := self._sock.getsockopt(socket.SOL_SOCKET, socket.SO_ERROR):
            raise OSError(code, os.strerror(code))

    async def send(self, data: bytes, attempt: Attempt) -> None:
        sent = await self._in_time(self._sock.send, data, attempt)
        while sent < len(data):
            sent += await self._in_time(self._sock.send, memoryview(data)[sent:], attempt)

    async def receive(self, attempt: Attempt) -> bytes:
        return await self._in_time(self._sock.recv, _CHUNK, attempt)

    async def _in_time(self, transfer: Callable[[Any], _T], argument: object, attempt: Attempt) -> _T:
        clock = attempt.call.clock
        began = since = clock.now()
        while True:
            seconds = attempt.next_wait(began - since)
            # Setting the timeout costs a system call.
            if seconds != self._sock.gettimeout():
                self._sock.settimeout(seconds)
            try:
                return transfer(argument)
            except socket.timeout:
                pass
            finally:
                clock.waited(began, seconds)
            began = clock.now()

    def close(self) -> None:
        self._sock.close()


class AsyncWire:
    """Uses the loop's socket calls rather than a transport, which would warn if the loop ended before the client."""

    def __init__(self, sock: socket.socket):
        sock.setblocking(False)
        self._sock = sock
        self._transfer: Optional[asyncio.Future[Any]] = None

    async def connect(self, address: Any, attempt: Attempt) -> None:
        await self._in_time(asyncio.get_running_loop().sock_connect(self._sock, address), attempt)

    async def send(self, data: bytes, attempt: Attempt) -> None:
        try:
            sent = self._sock.send(data)
        except BlockingIOError:
            sent = 0
        # Send the rest in pieces, because the node counts as silent until a transfer ends.
        for start in range(sent, len(data), _CHUNK):
            piece = data[start : start + _CHUNK]
            await self._in_time(asyncio.get_running_loop().sock_sendall(self._sock, piece), attempt)

    async def receive(self, attempt: Attempt) -> bytes:
        return await self._in_time(asyncio.get_running_loop().sock_recv(self._sock, _CHUNK), attempt)

    async def _in_time(self, transfer: Awaitable[_T], attempt: Attempt) -> _T:
        task: asyncio.Future[_T] = asyncio.ensure_future(transfer)
        self._transfer = task
        clock = attempt.call.clock
        since = clock.now()
        while not task.done():
            began = clock.now()
            seconds = attempt.next_wait(began - since)
            await is_done_within(task, seconds)
            clock.waited(began, seconds)
        self._transfer = None
        return task.result()

    def close(self) -> None:
        task = self._transfer
        if task is None or task.get_loop().is_closed():
            return self._sock.close()
        # The loop must stop watching the socket first, or it would confuse it with the next one that gets its number.
        task.add_done_callback(self._close_after)
        task.cancel()

    def _close_after(self, task: asyncio.Future[Any]) -> None:
        self._sock.close()
        # asyncio logs an error that nobody has looked at.
        if not task.cancelled():
            task.exception()


class TlsWire:
    """Speaks TLS over another wire."""

    def __init__(self, wire: Wire, context: ssl.SSLContext, host: str):
        self._wire = wire
        self._incoming = ssl.MemoryBIO()
        self._outgoing = ssl.MemoryBIO()
        # Certificates and SNI name a host without its trailing dot.
        self._tls = context.wrap_bio(self._incoming, self._outgoing, server_hostname=host.removesuffix("."))

    async def shake_hands(self, attempt: Attempt) -> TlsWire:
        while True:
            try:
                self._tls.do_handshake()
                return self
            except ssl.SSLWantReadError:
                await self._read_more(attempt)

    async def send(self, data: bytes, attempt: Attempt) -> None:
        self._tls.write(data)
        await self._wire.send(self._outgoing.read(), attempt)

    async def receive(self, attempt: Attempt) -> bytes:
        while True:
            if self._incoming.pending or self._tls.pending():
                try:
                    return self._tls.read(_CHUNK)
                except ssl.SSLWantReadError:
                    pass
                except ssl.SSLZeroReturnError:
                    return b""
            await self._read_more(attempt)

    async def _read_more(self, attempt: Attempt) -> None:
        if self._outgoing.pending:
            await self._wire.send(self._outgoing.read(), attempt)
        if data := await self._wire.receive(attempt):
            self._incoming.write(data)
        else:
            # Only a closure alert proves that nothing was cut off (RFC 9112 section 9.8). We don't leave this to
            # OpenSSL, because some Python versions tell it to ignore a missing alert.
            raise OSError("connection closed before the response was complete")

    def close(self) -> None:
        self._wire.close()
