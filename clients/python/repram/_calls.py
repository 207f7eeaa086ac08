"""The reads and writes that all other calls are built from."""

from __future__ import annotations

import copy
import os
import re
import threading
import weakref
from contextlib import ExitStack
from dataclasses import replace
from functools import partial
from math import inf
from typing import (
    Any,
    Awaitable,
    Callable,
    Dict,
    Hashable,
    Iterable,
    Literal,
    Mapping,
    MutableMapping,
    Optional,
    Set,
    Tuple,
    TypeVar,
)

from ._arguments import KEEP, AskedTtl, Duration, path_of, seconds_of, utf8
from ._cipher import Cipher
from ._clock import now
from ._doubt import unconfirmed_if
from ._errors import (
    BadUsage,
    Busy,
    ClientError,
    NotReadable,
    OutcomeUnknown,
    Refused,
    Unconfirmed,
    timed_out,
    with_code,
)
from ._io import Limits
from ._lines import Line, Turn, wait_for_turn
from ._nodes import Nodes
from ._own_name import NameOption, checked_name, name_of
from ._pool import MAX_CALLS
from ._renewal import Renewal
from ._request import CURRENT, QUORUM, Answer, Call, EarlierAttempt, with_parameter
from ._results import Decided, Entry, KeyInfo, UnreadableEntry, Written
from ._retry_policy import AGAIN
from ._ttls import TtlWarnings, adjustment
from ._unconfirmed import assumed_ttl

_T = TypeVar("_T")

# The longest pause before an unconfirmed write is repeated, in seconds.
_MAX_PAUSE = 1

# What a write to a lock is for. A waiter is a `claim` call that repeats the write itself.
Role = Literal["", "claim", "waiter", "renewal"]


def _unconfirmed(key: str) -> Unconfirmed:
    return Unconfirmed(f"no majority has confirmed the write of {key!r}; it may still take effect")


def check_cache(cache: object) -> None:
    if not isinstance(cache, bool):
        raise BadUsage("option 'cache' must be True or False")


class Calls:
    """What `Repram` and `AsyncRepram` do. `open` says how the calls wait, and ends them when the client closes."""

    def __init__(self, nodes: Nodes, cipher: Optional[Cipher], name: NameOption = None):
        self.nodes = nodes
        self._name = checked_name(name)
        self.open = Limits()
        # The locks, tasks and kept values. Each is removed when its thread ends.
        self.renewals: Set[Renewal] = set()
        self.cipher = cipher
        # The lines that have calls in them, by owner, purpose and key.
        self._lines: MutableMapping[Tuple[Hashable, str, str], Line] = weakref.WeakValueDictionary()
        self._shared: MutableMapping[Hashable, Any] = weakref.WeakValueDictionary()
        # Guards both tables. Each process has its own lock, because a fork could inherit one that is taken.
        self._locks: Dict[int, threading.RLock] = {}
        self.ttl_warnings = TtlWarnings()
        # For these two, `None` means "if the node can promise it", and `True` means "always".
        self.exact_ttl: Optional[bool] = None
        self.quorum: Optional[bool] = None
        # `None` leaves the hold to the node.
        self.hold: Optional[bool] = None
        self.force = False
        # Whether conditional writes stop at the limit for caches, like a put with `cache`.
        self.cache = False

    @property
    def name(self) -> Optional[str]:
        """Shown as the holder of this client's locks and the worker of its tasks."""
        return name_of(self._name)

    @property
    def is_local(self) -> bool:
        return self.quorum is False

    @property
    def timeout(self) -> float:
        return self.nodes.timeout_of(self.open)

    def within(self, timeout: Optional[Duration], per_request: bool = False) -> Calls:
        """Returns calls with their own timeout, which starts now. Listings and waits need one `per_request`."""
        if timeout is None:
            return self
        seconds = seconds_of("timeout", timeout)
        return self.under(replace(self.open, timeout=seconds, timeout_end=inf if per_request else now() + seconds))

    def using(self, **options: Optional[bool]) -> Calls:
        """Like `under`, for the options `exact_ttl`, `quorum`, `hold`, `force` and `cache`. `None` keeps ours."""
        calls = self
        for name, value in options.items():
            if value is None or value is getattr(self, name):
                continue
            if not isinstance(value, bool):
                raise BadUsage(f"option '{name}' must be True or False; got {value!r:.100}")
            calls = copy.copy(calls)
            setattr(calls, name, value)
        return calls

    def ttl_text(self, ttl: AskedTtl) -> Optional[str]:
        """Returns a TTL as every call sends it."""
        if ttl is None:
            return None
        return str(ttl) if self.exact_ttl is False or ttl == KEEP else f"exact:{ttl}"

    def read_path(self, key: str) -> str:
        return path_of(key) + QUORUM if self.quorum else self.current(path_of(key))

    def current(self, path: str) -> str:
        """Asks a read, a listing or a long poll to see every confirmed change."""
        return path if self.quorum is False else with_parameter(path, CURRENT)

    def under(self, limits: Limits) -> Calls:
        """Returns calls that share our connections and renewals."""
        calls = copy.copy(self)
        calls.open = limits
        return calls

    def close(self) -> None:
        self.open.stop.set()
        renewals = list(self.renewals)
        for renewal in renewals:
            renewal.over.set()
        for renewal in renewals:
            renewal.join()
        self.nodes.close()

    def line(self, purpose: str, key: str = "", size: int = 1) -> Line:
        name = (self.open.io.owner(), purpose, key)
        return self._lines.get(name) or self._add(self._lines, name, Line(size))

    def shared(self, kind: Callable[[], _T], *names: str) -> _T:
        """Returns the object that concurrent calls with these names share. It lasts while one of them holds it."""
        name = (self.open.io.owner(), kind, names)
        found: _T = self._shared.get(name) or self._add(self._shared, name, kind())
        return found

    def _add(self, table: MutableMapping[Any, _T], name: Hashable, new: _T) -> _T:
        """A weak dictionary's `setdefault` isn't atomic, so two threads could get different lines."""
        with self._locks.setdefault(os.getpid(), threading.RLock()):
            return table.setdefault(name, new)

    async def limited(self, call: Callable[..., Awaitable[_T]], *arguments: object) -> _T:
        """Limits the number of sockets in an event loop. The client's timeout starts when a call gets one."""
        line = self.line("sockets", size=MAX_CALLS)

        def check() -> None:
            if now() >= self.open.timeout_end:
                why = "this client's earlier calls use all its connections"
                raise with_code(Busy(f"sent nothing within the {self.timeout:g} s timeout: {why}", 409), "timed_out")

        await line.enter(self.open, check)
        try:
            return await call(*arguments)
        finally:
            line.leave()

    async def in_order(self, verb: str, key: str, write: Callable[[Turn], Awaitable[_T]]) -> _T:
        """
        Runs this client's writes to a key one after another. Concurrent requests could overtake each other, and n
        concurrent updates would need n * n requests. The timeout restarts whenever a call ahead succeeds, so a burst of
        calls doesn't fail just because it is long. To bound the line under a lasting flood, new calls are rejected
        while it is more than one timeout behind.
        """
        line = self._write_line(verb, key)
        start = now()
        check = partial(self._check_wait, verb, key, line, start)
        await line.enter(self.open, check)
        turn = Turn(line, self._turn_end(line, start))
        try:
            check()
            result = await write(turn)
            line.moved = now()
            return result
        finally:
            turn.end()

    async def all_in_order(self, verb: str, keys: Iterable[str], write: Callable[[], Awaitable[_T]]) -> _T:
        """
        Like `in_order`, for many keys in an event loop. It joins all lines before it waits in any, so later writes
        can't overtake it, and two such calls can't wait for each other.
        """
        lines = {key: self._write_line(verb, key) for key in keys}
        start = now()
        with ExitStack() as places:
            turns = {key: line.join(self.open) for key, line in lines.items()}
            for key, line in lines.items():
                places.callback(line.withdraw, turns[key])
            for key, line in lines.items():
                await wait_for_turn(turns[key], self.open, partial(self._check_wait, verb, key, line, start))
                line.handed = None
            result = await write()
            for line in lines.values():
                line.moved = now()
            return result

    def _write_line(self, verb: str, key: str) -> Line:
        """Returns the line that a new write must join, or raises if that line is too far behind."""
        utf8("key", key)
        line = self.line("write", key)
        if verb != "update" and line.yielding is not None:
            line.yielding.end()
        if line.longest_wait() > self.timeout:
            why = "this client's earlier writes to the key have already waited longer"
            raise timed_out(verb, key, self.timeout, why)
        return line

    def _turn_end(self, line: Line, start: float) -> float:
        return min(max(start, line.moved) + self.timeout, self.open.timeout_end)

    def _check_wait(self, verb: str, key: str, line: Line, start: float) -> None:
        if now() >= self._turn_end(line, start):
            raise timed_out(verb, key, self.timeout, "this client's earlier writes to the key did not finish")

    async def put(
        self,
        key: str,
        body: bytes,
        asked: Optional[int],
        warns: bool = True,
        cache: bool = False,
        earlier: Optional[EarlierAttempt] = None,
    ) -> Written:
        """`earlier` is set if a list may have stored the value."""
        check_cache(cache)
        began = now()
        answer, has_right_ttl = await self._put(key, body, asked, cache, earlier=earlier)
        if not has_right_ttl:
            with unconfirmed_if(lambda: True, key):
                answer, _ = await self._put(key, body, asked, cache)
        if self.quorum is not False and answer.is_unconfirmed:
            answer = await self._repeat(key, body, asked, cache, began)
        if answer.status == 202 and self.quorum:
            raise _unconfirmed(key)
        told = answer
        if answer.is_upstream_write:
            with unconfirmed_if(lambda: True, key):
                told = await self.nodes.ask(Call("HEAD", path_of(key), self.open))
        given = told.whole("x-original-ttl", asked or 0)
        return Written(key, given, self.adjusted(key, asked, given, warns), answer.status == 201, told.version)

    async def _repeat(self, key: str, body: bytes, asked: Optional[int], cache: bool, began: float) -> Answer:
        """
        Repeats a write until a majority confirms it. Each repeat follows a current read, which waits for a majority.
        Otherwise the repeats would fill an offline node's outbox. Upstream nodes have no repair, so only a repeat
        brings the value to a peer that has missed it.
        """
        pause = AGAIN
        try:
            while now() + pause < min(began + self.timeout, self.open.timeout_end):
                await self.open.pause(pause)
                await self.nodes.ask(Call("HEAD", self.read_path(key), self.open, spent=now() - began))
                answer, has_right_ttl = await self._put(key, body, asked, cache, now() - began)
                if has_right_ttl and not answer.is_unconfirmed:
                    return answer
                pause = min(2 * pause, _MAX_PAUSE)
        except ClientError as error:
            if self.open.stop.is_set():
                raise
            raise _unconfirmed(key) from error
        raise _unconfirmed(key)

    async def _put(
        self,
        key: str,
        body: bytes,
        asked: Optional[int],
        cache: bool,
        spent: float = 0,
        earlier: Optional[EarlierAttempt] = None,
    ) -> Tuple[Answer, bool]:
        """
        Also returns whether the value got the right TTL. An upstream node takes its default instead of an exact TTL,
        and only an answer shows the kind of node.
        """
        wants_exact = self.exact_ttl is not False
        for_upstream = self.nodes.is_upstream
        is_exact = wants_exact and not for_upstream
        path = path_of(key) + ("" if asked is None else f"?ttl={self.ttl_text(asked) if is_exact else asked}")
        if cache:
            path = with_parameter(path, "cache=true")
        if self.force:
            path = with_parameter(path, "force=true")
        if len(self.nodes.urls_for(self.is_local)) > 1:
            # A cut-off node must know that this write may be repeated, and then deleted, elsewhere. Learned members
            # don't count until one answers, so that a client with one URL can create keys offline.
            path = with_parameter(path, "failover=true")
        call = Call("PUT", path, self.open, body=self.encrypted(key, body), spent=spent, is_local=self.is_local)
        call.earlier = earlier
        call.stores = key
        call.assumed_ttl = assumed_ttl(asked, is_exact)
        answer = await self.nodes.ask(call)
        self.nodes.is_upstream = answer.is_upstream_write
        return answer, asked is None or not wants_exact or for_upstream == answer.is_upstream_write

    def is_own_claim(self, stored: Entry, start: bytes) -> bool:
        """A value that can't be decrypted belongs to a holder with a different secret, or with none."""
        try:
            return self.decrypted(stored).value.startswith(start)
        except NotReadable:
            return False

    def encrypted(self, key: str, body: bytes) -> bytes:
        return body if self.cipher is None else self.cipher.encrypt(key, body)

    def decrypted(self, stored: Entry) -> Entry:
        return stored if self.cipher is None else replace(stored, value=self.cipher.decrypt(stored.key, stored.value))

    def decrypted_or_unreadable(self, stored: Entry) -> Entry:
        """For calls that return many values, so that one bad value doesn't hide the others."""
        try:
            return self.decrypted(stored)
        except NotReadable as error:
            return UnreadableEntry(stored, error)

    async def read(self, key: str) -> Optional[Entry]:
        stored = await self.read_stored(key)
        return None if stored is None else self.decrypted(stored)

    async def info(self, key: str) -> Optional[KeyInfo]:
        answer = await self.nodes.ask(Call("HEAD", self.read_path(key), self.open, is_local=self.is_local))
        if answer.status == 404:
            return None
        size, ttl, expires_in = map(answer.whole, ("content-length", "x-original-ttl", "x-remaining-ttl"))
        return KeyInfo(key, size, ttl, expires_in, answer.version)

    async def read_stored(self, key: str, limits: Optional[Limits] = None) -> Optional[Entry]:
        answer = await self.nodes.ask(Call("GET", self.read_path(key), limits or self.open, is_local=self.is_local))
        return None if answer.status == 404 else answer.entry(key)

    async def write(
        self,
        key: str,
        body: bytes,
        ttl: AskedTtl,
        condition: Mapping[str, str],
        limits: Optional[Limits] = None,
        in_line: bool = False,
        role: Role = "",
        on_doubt: Callable[[], None] = lambda: None,
    ) -> Optional[Decided]:
        """Returns `None` if the condition fails. If a lock's earlier attempt may be the reason, calls `on_doubt`."""
        path = path_of(key) + ("" if ttl is None else f"?ttl={self.ttl_text(ttl)}")
        if role:
            path = with_parameter(path, "lock=true")
        call = Call("PUT", path, limits or self.open, condition, self.encrypted(key, body), changes=key)
        call.is_claim = role in ("claim", "waiter")
        call.may_check = role != "renewal"
        call.is_optional = role == "waiter"
        if in_line:
            # If other clients are waiting, the node refuses without a vote. That wouldn't settle an earlier attempt.
            call.path = with_parameter(path, "in_line=true")
            call.repeat_path = path
        answer = await self._change(call, "written")
        if answer.status == 412:
            if call.is_in_doubt:
                on_doubt()
            return None
        if "x-fencing-number" not in answer.headers:
            raise with_code(
                Refused(
                    f"the node does not support conditional writes and wrote {key!r} unconditionally", answer.status
                ),
                "option_ignored",
            )
        asked = ttl if isinstance(ttl, int) else None
        given = answer.whole("x-original-ttl", asked or 0)
        fence = answer.whole("x-fencing-number")
        adjusted = self.adjusted(key, asked, given)
        return Decided(key, given, adjusted, answer.version, fence, answer.aged(answer.whole("x-remaining-ttl")))

    async def delete(self, key: str, version: str, limits: Optional[Limits] = None) -> bool:
        return (await self._change(self._deletion(key, version, limits), "deleted")).status == 200

    async def repeat_delete(self, key: str, list_id: str, earlier: EarlierAttempt) -> bool:
        """Gets the result for a key that a list may have deleted."""
        call = replace(self._deletion(key, "*", None), list_id=list_id, earlier=earlier, is_in_doubt=True)
        return (await self._change(call, "deleted")).status == 200

    def _deletion(self, key: str, version: str, limits: Optional[Limits]) -> Call:
        path = path_of(key)
        unconfirmed = self.nodes.unconfirmed.seconds_left(key)
        if unconfirmed:
            path += f"?unconfirmed={unconfirmed}"
        # `*` would fail if only a cut-off node has the value, or if the key is blocked without a value.
        condition = {"If-Match": version} if version != "*" or not (unconfirmed or self.force) else {}
        return Call("DELETE", path, limits or self.open, condition, changes=key)

    async def _change(self, call: Call, what: str) -> Answer:
        """Performs a conditional write or a delete at most once."""
        if self.hold is not None:
            call.path = with_parameter(call.path, "hold=true" if self.hold else "hold=false")
        if self.force:
            call.path = with_parameter(call.path, "force=true")
        if self.cache:
            call.path = with_parameter(call.path, "cache=true")
        call.is_guarded = re.fullmatch('"[^"]*"', call.headers.get("If-Match", "")) is not None
        call.doubt_text = f"{call.changes!r} may or may not have been {what}"
        answer = await self.nodes.ask(call)
        # Without a request id, the repeat may have failed because our first attempt changed the version. Comparing
        # values wouldn't tell, since another client may have written the same value.
        if call.is_in_doubt and answer.status >= 400 and not call.is_claim:
            raise OutcomeUnknown(f"{call.doubt_text}: a response was lost, and the key has changed since")
        return answer

    def adjusted(self, key: str, asked: Optional[int], given: int, warns: bool = True) -> Optional[str]:
        """Reports and returns how the node changed the TTL of a value."""
        how = adjustment(asked, given)
        if how and self.exact_ttl:
            # Upstream nodes adjust a TTL to their limits instead of refusing it.
            message = f"the node stored {key!r} for {given} s instead of exactly {asked} s"
            raise with_code(Refused(f"{message} (upstream nodes have no exact TTLs)", 400), "option_ignored")
        if warns:
            self.ttl_warnings.check("value", key, asked, given)
        return how
