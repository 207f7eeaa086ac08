"""Holds many long polls on a few WebSockets. Only waits for values and outcomes use them, once sockets run short."""

from __future__ import annotations

import itertools
import os
import threading
import time
from collections import deque
from contextlib import suppress
from functools import partial
from math import inf
from typing import Callable, Deque, Dict, List, Optional, Set, Tuple

from ._clock import now
from ._errors import NotReachable, TimeUp
from ._failures import unreachable
from ._http import Connection
from ._io import POLL, TICK, Limits, in_background, run_blocking
from ._liveness import FAIL, Liveness, Unresponsive
from ._pool import Connections
from ._request import Answer, Attempt, Call
from ._session_format import NO_ID, abandon_call, answers_in, poll_call, token_call
from ._websocket import WebSocket

# Together, these stay below a node's limit of waits for one address.
_MAX_SESSIONS = 4
_MAX_HELD = 512

# A session counts as dropped if a response is this many seconds overdue although the node responds.
_DROPPED = 2

# A session closes after this many seconds without a caller.
_IDLE = 1

# How long to wait for the answer to a Close frame, in seconds.
_CLOSING = 0.25

# Seconds before the next session opens, after one was lost and after a node or proxy refused one.
_REST_LOST = 1
_REST_REFUSED = 10

# A message stays below twice this many bytes. A longer call is invalid anyway.
_BATCH = 16 * 1024

_WAKES_PER_MS = 4


class NoSession(Exception):
    """The call has to use HTTP."""


class Sessions:
    """The sessions with one node."""

    def __init__(self, url: str, connections: Connections, liveness: Liveness):
        self._new = partial(_Session, url, connections, liveness)
        # By process id, because a forked child has none of its parent's threads.
        self._open: Dict[int, Tuple[threading.Lock, List[_Session]]] = {}
        self._ids = itertools.count()

    async def ask(self, call: Call, attempt: Attempt) -> Answer:
        if len(call.path) + sum(map(len, call.headers.values())) > _BATCH:
            raise NoSession
        id = next(self._ids) % NO_ID
        answer = await self._reserve(id).ask(id, poll_call(id, call), attempt)
        # HTTP handles large values, redirects and refusals.
        if answer.status not in ((200,) if call.feature else (200, 304, 404)):
            raise NoSession
        return answer

    def join(self) -> None:
        """Gives the sessions of a closed client time to send their Close frames, since the program may exit next."""
        _, sessions = self._open.get(os.getpid(), (None, []))
        end = now() + _CLOSING
        while now() < end and any(one.is_open for one in list(sessions)):
            time.sleep(POLL / 10)

    def _reserve(self, id: int) -> _Session:
        lock, sessions = self._open.setdefault(os.getpid(), (threading.Lock(), []))
        with lock:
            sessions[:] = (one for one in sessions if now() < one.rests_until)
            session = next((one for one in sessions if not one.is_over and len(one.held) < _MAX_HELD), None)
            if session is None:
                if len(sessions) >= _MAX_SESSIONS or any(one.is_over for one in sessions):
                    raise NoSession
                session = self._new()
                if not in_background(session.run):
                    raise NoSession
                sessions.append(session)
            session.held.add(id)
            return session


class _Session:
    """One WebSocket. Its thread does all reading and writing, and consults the node's `Liveness` for all its calls."""

    def __init__(self, url: str, connections: Connections, liveness: Liveness):
        # The ids of the unanswered polls, even if they were cancelled.
        self.held: Set[int] = set()
        # Set when the session ends.
        self.rests_until = inf
        self.is_open = False
        self._url = url
        self._connections = connections
        self._liveness = liveness
        self._call = Call("GET", "/v1/session", Limits())
        self._pid = os.getpid()
        self._callers: Dict[int, Callable[[Optional[Answer]], None]] = {}
        self._unsent: Deque[bytes] = deque([token_call(connections.token or "", liveness.has_others)])
        # If this is set, the calls fail over. Otherwise they use HTTP on this node.
        self._fault: Optional[NotReachable] = None
        self._is_dropped = False

    @property
    def is_over(self) -> bool:
        return self.rests_until < inf

    async def ask(self, id: int, encoded: bytes, attempt: Attempt) -> Answer:
        call = attempt.call
        io = attempt.call.limits.io
        turn = io.turn()
        # The session wakes its callers when the client closes. On Windows, Ctrl-C doesn't interrupt a wait.
        step = TICK if threading.get_ident() == threading.main_thread().ident else inf
        attempt.connection_end = call.clock.now() + call.waits + _DROPPED
        stalled = self._call.clock.stalled
        try:
            self._callers[id] = lambda answer: io.resolve_turn(turn, answer)
            self._unsent.append(encoded)
            while not (turn.done() or self.is_over):
                began = call.clock.now()
                seconds = attempt.left()
                await io.wait_for(turn, seconds, step)
                call.clock.waited(began, seconds)
        except OSError:
            self._is_dropped = True
            raise NoSession from None
        finally:
            if self._callers.pop(id, None):
                self._unsent.append(abandon_call(id))
        answer: Optional[Answer] = turn.result() if turn.done() else None
        if answer is not None:
            attempt.paused = self._call.clock.stalled - stalled
            return answer
        call.limits.check()
        if self._fault is None:
            raise NoSession
        raise NotReachable(str(self._fault)) from self._fault.__cause__

    def run(self) -> None:
        rest = _REST_LOST
        try:
            rest = run_blocking(self._connect_and_serve())
        except NotReachable as error:
            self._fault = error
        finally:
            self.is_open = False
            self._end(rest)

    def _end(self, rest: float) -> None:
        self.rests_until = now() + rest
        for id in list(self._callers):
            self._answer(id, None)

    def _attempt(self, seconds: float) -> Attempt:
        return Attempt(self._call, self._call.clock.now() + seconds, self._liveness)

    async def _connect_and_serve(self) -> int:
        """Returns the seconds before another session may open."""
        opening = self._attempt(FAIL)
        connection = await self._connections.dial(self._url, opening)
        try:
            socket = WebSocket(connection)
            opening.connection_end = self._call.clock.now() + _DROPPED
            try:
                await socket.shake_hands(self._call.path, opening)
            except Unresponsive:
                raise
            except OSError:
                return _REST_REFUSED
            self._liveness.heard()
            self.is_open = True
            await self._serve(connection, socket)
            self._end(0)
            if os.getpid() == self._pid:
                await socket.close(Attempt(self._call, self._call.clock.now() + _CLOSING))
            return 0
        except OSError as error:
            raise unreachable(self._url, error, False) from error
        finally:
            connection.wire.close()

    async def _serve(self, connection: Connection, socket: WebSocket) -> None:
        opened = used = now()
        # Green threads survive a fork.
        while self._connections.end.alive and os.getpid() == self._pid and not self._is_dropped:
            if self._callers:
                used = now()
                self._liveness.consult(opened, used - opened, inf, stays=False)
            elif now() >= used + _IDLE:
                return
            while self._unsent:
                await socket.send(self._batch(), self._attempt(FAIL))
            data = None
            # Short reads let us send new polls without a second thread, which couldn't share a TLS connection.
            with suppress(TimeUp):
                data = await connection.read(Attempt(self._call, self._call.clock.now() + POLL))
            for message in [] if data is None else await socket.feed(data, self._attempt(FAIL)):
                self._liveness.heard()
                for id, answer in answers_in(message):
                    self._answer(id, answer)
            if socket.is_closed:
                raise OSError("the session was closed")

    def _batch(self) -> bytes:
        batch = bytearray()
        while self._unsent and len(batch) < _BATCH:
            batch += self._unsent.popleft()
        return bytes(batch)

    def _answer(self, id: int, answer: Optional[Answer]) -> None:
        self.held.discard(id)
        if caller := self._callers.pop(id, None):
            caller(answer)
            # Hundreds of threads that wake at once spend seconds competing for the interpreter's lock.
            if id % _WAKES_PER_MS == 0:
                time.sleep(0.001)
