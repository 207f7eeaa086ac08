"""Reuses connections, and replaces dead ones."""

from __future__ import annotations

import ssl
import weakref
from contextlib import suppress
from math import inf
from typing import Dict, Hashable, List, Mapping, Optional, Set, Tuple

from ._arguments import text_of
from ._clock import now
from ._deadlines import Deadlines
from ._dial import dial
from ._errors import BadUsage, Ended
from ._failures import unreachable
from ._http import Connection
from ._io import Io
from ._request import Answer, Attempt, Call

# Maximum number of reads and writes that a client runs at once in one event loop, and of its idle connections.
# Long polls don't count, so they can never block the write that they are waiting for.
MAX_CALLS = 64

# A NAT or load balancer may drop a connection without telling either end. A connection that is reused or has a long
# poll counts as dead if a response is this many seconds overdue. A change waits longer, since a slow node may still
# give a clear refusal. With a request id, it leaves time for a repeat while the nodes remember its result.
_OVERDUE = 1
_CHANGE_OVERDUE = 10
_CHANGE_WITH_ID_OVERDUE = 6

# A change uses a connection only if it has been idle for less than this many seconds.
_FRESH = 5

# An upload gets extra time at this rate, in bytes per second.
_SLOW_UPLOAD = 50_000

# Nodes reject a deadline with more than 15 digits.
_LATEST_MS = 10**15


def _connection_end(call: Call, attempt: Attempt) -> float:
    """Returns when the connection counts as dead. A repeatable call keeps half of its time for a new connection."""
    due = attempt.call.clock.now() + call.waits + len(call.body or b"") / _SLOW_UPLOAD
    end = min(attempt.end, call.limits.until - attempt.call.clock.stalled)
    if call.changes:
        return due + (_CHANGE_WITH_ID_OVERDUE if attempt.request_id else _CHANGE_OVERDUE)
    return due + min(_OVERDUE, (end - due) / 2)


class Connections:
    """A pool of keep-alive connections to the nodes."""

    def __init__(self, ca_file: Optional[str], token: Optional[str], deadlines: Deadlines):
        self._deadlines = deadlines
        self.token = text_of(token) if token else ""
        self._token_line = f"Authorization: Bearer {self.token}\r\n" if token else ""
        self._ca_file = ca_file
        self._context = None if ca_file is None else self._load_cas()
        # Keyed by owner and URL. Together, the lists have at most `MAX_CALLS` entries.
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
        """Sends a request once. Returns the response as soon as its headers arrive, or raises `NotReachable`."""
        idle = None if attempt.needs_new_connection else self._take(call, url)
        connection = idle or await self.dial(url, attempt)
        began = now()
        attempt.needs_new_connection = False
        attempt.connection_end = _connection_end(call, attempt) if idle is not None or call.waits else inf
        try:
            return connection, await self._request(connection, call, attempt)
        except OSError as error:
            if idle is not None:
                self._drop_idle(call.limits.io, url, began)
            raise unreachable(url, error, True) from error
        except Ended:
            # It is normal for a long poll to reach the caller's deadline.
            if idle is not None and not call.waits and now() >= call.limits.until:
                self._drop_idle(call.limits.io, url, began)
            raise
        finally:
            attempt.connection_end = inf

    async def dial(self, url: str, attempt: Attempt) -> Connection:
        try:
            return await dial(url, self._tls, self._token_line, attempt)
        except OSError as error:
            raise unreachable(url, error, False) from error
        except ValueError as error:
            raise unreachable(url, OSError(f"invalid host name ({error})"), False) from error

    async def _request(self, connection: Connection, call: Call, attempt: Attempt) -> Answer:
        try:
            deadline = None
            if call.has_deadline:
                deadline = attempt.stamp(self._deadlines, len(call.body or b""))
                # On a slow line, the response takes as long as the deadline allows.
                attempt.connection_end = max(attempt.connection_end, deadline.end - attempt.call.clock.stalled)
            call.sent_to = connection.url
            call.sent_at = now()
            answer = await connection.request(call, attempt, deadline)
        except BaseException:
            connection.wire.close()
            raise
        if 0 < (cluster_ms := answer.whole("x-repram-time")) < _LATEST_MS:
            self._deadlines.heard(cluster_ms)
        return answer

    def _drop_idle(self, io: Io, url: str, since: float) -> None:
        """Closes the connections that haven't responded since another one failed. They probably failed with it."""
        idle = self._idle.get((io.owner(), url), [])
        for connection in list(idle):
            if connection.idle_since <= since:
                with suppress(ValueError):  # Another thread took it.
                    idle.remove(connection)
                    connection.wire.close()

    def _take(self, call: Call, url: str) -> Optional[Connection]:
        idle = self._idle.get((call.limits.io.owner(), url))
        if idle is None:
            self._drop_old()
        while idle:
            try:
                connection = idle.pop()
            except IndexError:  # Another thread took the last one.
                return None
            # A dropped connection would stall a change for seconds, or leave its outcome unknown.
            end = min(connection.idle_until, connection.idle_since + _FRESH) if call.changes else connection.idle_until
            if now() < end and connection.is_quiet():
                return connection
            connection.wire.close()
        return None

    def _drop_old(self) -> None:
        """Closes the connections of event loops that have ended."""
        for place in list(self._idle):
            owner = place[0]
            if isinstance(owner, tuple) and ((loop := owner[1]()) is None or loop.is_closed()):
                _end_all({place: self._idle.pop(place, [])})

    def keep_only(self, urls: Set[str]) -> None:
        """Closes the idle connections to all other nodes."""
        for place in list(self._idle):
            if place[1] not in urls:
                _end_all({place: self._idle.pop(place, [])})

    def keep(self, io: Io, connection: Connection) -> None:
        """Returns a connection to the pool after its response has been read."""
        idle = self._idle.setdefault((io.owner(), connection.url), [])
        if connection.idle_until == 0 or not self.end.alive:
            return connection.wire.close()
        connection.idle_since = now()
        idle.append(connection)
        lists = list(self._idle.values())
        if sum(map(len, lists)) > MAX_CALLS:
            with suppress(IndexError, ValueError):  # Other threads took them.
                min(filter(None, lists), key=lambda one: one[0].idle_since).pop(0).wire.close()


def _end_all(idle: Mapping[Tuple[Hashable, str], List[Connection]]) -> None:
    for connections in list(idle.values()):
        with suppress(IndexError):  # Another thread took the last one.
            while connections:
                connections.pop().wire.close()
