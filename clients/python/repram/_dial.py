"""Opens a connection to a node, directly or through a proxy."""

from __future__ import annotations

import base64
import socket
import ssl
import urllib.parse
from typing import Callable

from ._arguments import PORTS
from ._failures import LOGIN_HELP, reason_of
from ._http import Connection
from ._io import Asyncio
from ._liveness import FAIL, LEAVE
from ._proxies import proxy_for
from ._request import Attempt, Call
from ._wires import AsyncWire, BlockingWire, TlsWire


def _step(attempt: Attempt, seconds: float) -> Attempt:
    step = Attempt(attempt.call, min(attempt.end, attempt.call.clock.now() + seconds), attempt.liveness, attempt.stays)
    step.began = attempt.began
    return step


async def _connect(url: str, host: str, port: int, attempt: Attempt) -> Connection:
    """Tries each address of the host in turn, and splits the time between them."""
    io = attempt.call.limits.io
    addresses = await io.resolve(host, port, attempt.call.clock)
    stays = attempt.stays or (attempt.liveness is not None and not attempt.liveness.has_others)
    seconds = min(attempt.left(), FAIL if stays else LEAVE) / len(addresses)
    while True:
        family, kind, protocol, _, address = addresses[0]
        addresses = addresses[1:]
        wire = None
        try:
            sock = socket.socket(family, kind, protocol)
            wire = AsyncWire(sock) if isinstance(io, Asyncio) else BlockingWire(sock)
            await wire.connect(address, _step(attempt, seconds if addresses else FAIL))
            sock.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
            return Connection(url, sock, wire)
        except BaseException as error:
            if wire is not None:
                wire.close()
            if not (addresses and isinstance(error, OSError)):
                raise


async def dial(url: str, tls: Callable[[], ssl.SSLContext], token_line: str, attempt: Attempt) -> Connection:
    """Raises `ValueError` if a host name is malformed."""
    place = urllib.parse.urlsplit(url)
    name, _, port = place.netloc.rpartition(":")
    address = f"{name.encode('idna').decode()}:{port}"
    proxy = proxy_for(place)
    first = proxy or place
    connection = await _connect(url, first.hostname or "", first.port or PORTS[first.scheme], attempt)
    opening = _step(attempt, FAIL)
    for_proxy = ""
    if proxy is not None and proxy.username is not None:
        pair = f"{urllib.parse.unquote(proxy.username)}:{urllib.parse.unquote(proxy.password or '')}"
        for_proxy = f"Proxy-Authorization: Basic {base64.b64encode(pair.encode()).decode()}\r\n"
    try:
        if first.scheme == "https":
            try:
                connection.wire = await TlsWire(connection.wire, tls(), first.hostname or "").shake_hands(opening)
            except ssl.SSLError as error:
                if proxy is None:
                    raise
                raise OSError(f"the TLS handshake with the proxy failed: {reason_of(error)}") from error
        if proxy is not None and place.scheme == "https":
            connection.lines = f"Host: {address}\r\n{for_proxy}"
            for_proxy = ""
            answer = await connection.request(Call("CONNECT", address, attempt.call.limits), opening)
            if answer.status != 200:
                raise OSError(f"the proxy returned {answer.status}{LOGIN_HELP if answer.status == 407 else ''}")
            connection.wire = await TlsWire(connection.wire, tls(), place.hostname or "").shake_hands(opening)
    except BaseException:
        connection.wire.close()
        raise
    connection.start = url if proxy is not None and place.scheme == "http" else place.path
    host = address.removesuffix(f":{PORTS[place.scheme]}")
    connection.lines = f"Host: {host}\r\nAccept-Encoding: identity\r\n{for_proxy}"
    connection.token_line = token_line
    return connection
