"""Reuses connections, and replaces dead ones."""

from __future__ import annotations

import ssl
import weakref
from typing import Dict, Hashable, List, Mapping, Optional, Tuple

from ._clock import now
from ._dial import dial
from ._errors import BadUsage, TimeUp
from ._failures import unreachable
from ._http import Connection
from ._io import Io
from ._request import Answer, Attempt, Call

# Maximum number of reads and writes that a client runs at once in one event loop, and of idle connections per node.
# Calls that wait for other programs don't count, so they can never block the write that they are waiting for.
MAX_CALLS = 64


class Connections:
    """A pool of keep-alive connections to the nodes."""

    def __init__(self, ca_file: Optional[str], token: Optional[str]):
        self._lines = f"Authorization: Bearer {token}\r\n" if token else ""
        self._ca_file = ca_file
        self._context = None if ca_file is None else self._load_cas()
        # Keyed by owner and URL. Each list has at most `MAX_CALLS` entries.
        self._idle: Dict[Tuple[Hashable, str], List[Connection]] = {}
        self.end = weakref.finalize(self, _end_all, self._idle)

    def _load_cas(self) -> ssl.SSLContext:
        try:
            return ssl.create_default_context(cafile=self._ca_file)
        except OSError as error:
            raise BadUsage(f"cannot read CA file {self._ca_file!r}: {error}") from error

    def _tls(self) -> ssl.SSLContext:
        self._context = self._context or self._load_cas()
        return self._context

    async def send(self, url: str, call: Call, attempt: Attempt) -> Tuple[Connection, Answer]:
        """Returns the response as soon as its headers arrive. Raises `NotReachable` if there is no response."""
        while True:
            idle = self._take(call.limits.io, url)
            try:
                connection = idle or await dial(url, self._tls, self._lines, attempt)
            except OSError as error:
                raise unreachable(url, error, False) from error
            try:
                return connection, await connection.request(call, attempt)
            except OSError as error:
                connection.wire.close()
                # The node may have just closed this idle connection, so retry on another if that is safe.
                if idle is None or call.changes or isinstance(error, TimeUp):
                    raise unreachable(url, error, True) from error
            except BaseException:
                connection.wire.close()
                raise

    def _take(self, io: Io, url: str) -> Optional[Connection]:
        idle = self._idle.get((io.owner(), url))
        if idle is None:
            self._drop_old()
        while idle:
            try:
                connection = idle.pop()
            except IndexError:  # Another thread took the last one.
                return None
            if now() < connection.idle_until and connection.is_quiet():
                return connection
            connection.wire.close()
        return None

    def _drop_old(self) -> None:
        """Closes the connections of event loops that have ended."""
        for place in list(self._idle):
            owner = place[0]
            if isinstance(owner, tuple) and ((loop := owner[1]()) is None or loop.is_closed()):
                _end_all({place: self._idle.pop(place, [])})

    def keep(self, io: Io, connection: Connection) -> None:
        """Returns a connection to the pool after its response has been read."""
        idle = self._idle.setdefault((io.owner(), connection.url), [])
        if connection.idle_until == 0 or len(idle) >= MAX_CALLS or not self.end.alive:
            connection.wire.close()
        else:
            idle.append(connection)


def _end_all(idle: Mapping[Tuple[Hashable, str], List[Connection]]) -> None:
    for connections in list(idle.values()):
        while connections:
            connections.pop().wire.close()
