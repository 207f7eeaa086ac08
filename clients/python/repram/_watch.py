"""Follows the changes under a prefix."""

from __future__ import annotations

import json
import os
import threading
from contextlib import suppress
from datetime import datetime
from math import inf
from typing import Any, AsyncGenerator, Callable, Dict, List, Mapping, Optional, Set, Tuple

from ._arguments import Duration, end_after, is_zero, path_of, utf8
from ._calls import Calls
from ._clock import now
from ._errors import (
    Busy,
    ClientError,
    Ended,
    NotReachable,
    final_denial,
    is_denial,
    is_outage,
    is_passing,
    is_unsuitable,
)
from ._failures import unknown_call, unreachable
from ._io import Limits, closing, in_background, run_blocking
from ._listing import aged, list_keys, with_query
from ._liveness import FAIL
from ._request import QUORUM, Call
from ._results import Change, Entry
from ._values import entry_in

# Minimum interval between connection attempts to the same node, in seconds.
_ROUND = 2

# Tolerance for estimating when a value was written. TTLs are whole seconds, and node clocks differ slightly.
_ROUNDING = 2

# Nodes send a heartbeat every 15 s. A stream that is idle for this many seconds is considered dead.
_MAX_SILENCE = 45

# Maximum event size in bytes.
_MAX_EVENT = 16 * 1024 * 1024

# If the first listing fails, an event repeats it at most this often, in seconds. Changes have to wait for the listing.
_RELIST = 10

_UNLISTED = "the watch was interrupted and may have missed deletes, because it could not list the existing keys"

# Timeout in seconds for the quorum read that confirms a deletion.
_CONFIRM = 5

# A first listing that ends within this many seconds needs no `_Witness`. Most do, so most watches open only one stream.
_WITNESS_DELAY = 0.05

# How many seconds a `_Witness` listens after the listing, because nodes send their events in batches.
_WITNESS_LAG = 0.05


class _Turns:
    """Chooses the node that a watch connects to next, and spaces out the attempts."""

    def __init__(self) -> None:
        # The earliest time to retry each node.
        self.ready: Dict[str, float] = {}
        # `_urls` in the order in which they are ready, last one first. Holds until a tried node is ready again.
        self._plan: List[str] = []
        self._plan_end = inf
        self._urls: Tuple[str, ...] = ()

    def next(self, urls: Tuple[str, ...], previous: Optional[str] = None) -> str:
        """Picks the node that can be retried soonest. On a tie, prefers `previous`, which can replay missed events."""
        moment = now()

        def start(url: str) -> float:
            return max(moment, self.ready.get(url, 0))

        if not self._plan or urls is not self._urls or start(self._plan[-1]) >= self._plan_end:
            for url in self.ready.keys() - urls:
                if self.ready[url] <= moment:
                    del self.ready[url]
            self._plan = sorted(urls, key=start)[::-1]
            self._plan_end = inf
            self._urls = urls
        return previous if previous and start(previous) <= start(self._plan[-1]) else self._plan[-1]

    async def take(self, url: str, limits: Limits) -> None:
        """Waits until the node may be tried, and counts the attempt."""
        await limits.pause(self.ready.get(url, 0) - now())
        self.ready[url] = now() + _ROUND
        self._plan_end = min(self._plan_end, self.ready[url])
        if self._plan and self._plan.pop() != url:
            self._plan.clear()

    def give_back(self, url: str) -> None:
        self.ready.pop(url, None)
        self._plan.clear()


class _Witness:
    """
    Follows a second node while a watch lists the keys that predate it. A key that is deleted before the listing reaches
    it shows up only in an event. If the watch's node fails meanwhile, that event is lost, and the other nodes keep no
    events unless someone is watching.
    """

    def __init__(self, open_stream: Callable[[Limits], AsyncGenerator[Any, None]]) -> None:
        # The keys that went away, and the kind of each event. It grows only during one listing.
        self.gone: Dict[str, str] = {}
        self._ended = threading.Event()
        self._has_started = False
        in_background(lambda: run_blocking(self._listen(open_stream)))

    async def _listen(self, open_stream: Callable[[Limits], AsyncGenerator[Any, None]]) -> None:
        limits = Limits(stop=self._ended)
        # The watch doesn't need this node unless its own fails too, so errors don't matter.
        with suppress(ClientError, ValueError):
            await limits.pause(_WITNESS_DELAY)
            self._has_started = True
            async with closing(open_stream(limits)) as events:
                async for event in events:
                    if event["kind"] in ("deleted", "expired"):
                        self.gone[event["key"]] = event["kind"]

    async def last_look(self, limits: Limits) -> Dict[str, str]:
        """Waits for the last events, and returns a copy of `gone`."""
        if self._has_started:
            await limits.pause(_WITNESS_LAG)
        return self.gone.copy()

    def close(self) -> None:
        self._ended.set()


class _Watch:
    """
    Reports each change under a prefix at least once, across reconnects. On the same node it resumes from the last event
    id. After a gap or a switch to another node, it lists the keys and compares them with the versions it has seen. It
    leaves a node that is cut off from its cluster if there is a better one.
    """

    def __init__(self, calls: Calls, prefix: str, existing: bool, values: bool, limits: Limits):
        self._calls = calls
        self._nodes = calls.nodes
        # The query parameter that asks for values, if the caller wants them.
        self._values = {"values": "true"} if values else {}
        self._prefix = prefix
        self._limits = limits
        # Values written before this time are not reported.
        self._since = -inf if existing else now()
        # The version and expiry time of each key seen so far. Limited by the number of keys under the prefix.
        self._known: Dict[str, Tuple[Optional[str], float]] = {}
        # The node that sent the last reported event, and that event's id.
        self._last: Optional[Tuple[str, int]] = None
        # Whether we may have missed changes that a new connection won't replay.
        self._is_behind = existing
        self._has_answer = False
        # Whether the latest connection has brought an event.
        self._was_listening = False
        # Why the last connection failed, unless another one has worked since.
        self._failure: Optional[ClientError] = None
        # Set while `_known` lacks keys that predate the watch. A comparison would miss their deletes, and raises this.
        self._unlisted: Optional[ClientError] = None
        self._relist_at = inf
        # Each node's latest error since a connection last worked.
        self._errors: Dict[str, ClientError] = {}
        self._was_denied = False
        # The node to move to, because the previous node is cut off or all others have failed.
        self._better: Optional[str] = None
        # The node's wall clock minus `now()`, which gives each event's age. In doubt, it is too high.
        self._lead = -inf

    async def changes(self) -> AsyncGenerator[Change, None]:
        """
        Raises if no node responds at the start, or on an error that is not retryable. Also raises if the time runs out
        while it can't listen, because a quiet end would mean "no change".
        """
        try:
            async with closing(self._reconnecting()) as changes:
                async for change in changes:
                    yield change
        except Ended:
            if self._failure is None or now() < self._limits.until:
                raise
            raise self._failure from None

    async def _reconnecting(self) -> AsyncGenerator[Change, None]:
        turns = _Turns()
        ready = turns.ready
        # The nodes that are busy and want a retry before the call's timeout.
        busy: Set[str] = set()
        end = min(now() + self._nodes.timeout, self._limits.until)
        contact_end = end if self._limits.until == inf else self._limits.until
        if not self._nodes.identities.is_chosen:
            await self._nodes.choose_cluster(self._limits)
        while True:
            urls = self._nodes.urls
            previous = self._last[0] if self._last and not self._nodes.liveness[self._last[0]].was_left else None
            better = self._better
            self._better = None
            url = better or turns.next(urls, previous)
            await turns.take(url, self._limits)
            try:
                async with closing(self._follow(url, ready)) as changes:
                    async for change in changes:
                        yield change
                if self._better is not None:
                    # The node didn't fail, so we may return to it at once if the better node does.
                    turns.give_back(url)
            except ClientError as error:
                if url == better and not (self._last and self._last[0] == url):
                    self._nodes.was_no_better()
                await self._note_failure(url, error, ready)
                busy.discard(url)
                if isinstance(error, Busy) and error.retry_after < inf:
                    ready[url] = max(ready[url], now() + error.retry_after)
                    if ready[url] < end:
                        busy.add(url)
                if self._has_answer or busy or self._better or not _has_all(ready, self._nodes.urls):
                    continue
                if ready[turns.next(urls)] >= contact_end or not self._nodes.awaits_contact(error):
                    raise

    async def _note_failure(self, url: str, error: ClientError, ready: Mapping[str, float]) -> None:
        """Raises if no other attempt can help."""
        if error is self._unlisted:
            raise error
        nodes = self._nodes
        nodes.members.doubt()
        nodes.members.explain(error)
        self._failure = self._errors[url] = error
        if is_denial(error):
            self._was_denied = True
            await nodes.denied_by(url, self._limits)
        elif not (is_passing(error) or is_unsuitable(error)):
            raise error
        if not _has_all(self._errors, nodes.urls):
            return
        # A stream that breaks says little about its node, so that node gets another try first.
        if is_outage(error) and not self._was_listening:
            resting = [other for other, at in ready.items() if at > now()]
            denying = [other for other, failure in self._errors.items() if is_denial(failure)]
            self._better = await nodes.find_spare(resting + denying, self._limits)
        may_be_final = self._was_denied and self._better is None
        if may_be_final and (denial := final_denial(self._errors, self._last[0] if self._last else None)):
            raise denial

    async def snapshot(self) -> AsyncGenerator[Change, None]:
        """Reports the existing values from one listing, without opening a stream."""
        async for item in list_keys(self._calls, self._prefix, self._limits, {"details": "true", **self._values}):
            if isinstance(item, str):
                raise unknown_call(self._nodes.urls[0], "watch")
            if change := await self._written(item, None):
                yield change

    async def _follow(self, url: str, ready: Mapping[str, float]) -> AsyncGenerator[Change, None]:
        """Reports the changes from one connection. If the node is cut off, sets `_better` and ends."""
        last = self._last[1] if self._last and self._last[0] == url else None
        is_behind = self._is_behind and last is None
        self._is_behind = True
        asked = now()
        self._was_listening = False
        async with closing(self._events(url, last, self._values, self._limits)) as events:
            async for event in events:
                kind = event["kind"]
                self._was_listening = True
                if kind == "cut-off":
                    better = await self._nodes.better_than(url, self._limits)
                    if better is not None and ready.get(better, 0) <= now():
                        self._better = better
                        return
                    continue
                if kind == "hello":
                    self._lead = _time_of(event) - asked
                has_gap = kind == "gap" or (kind == "hello" and is_behind)
                if has_gap and self._unlisted is not None:
                    raise self._unlisted
                # A resumed stream sends its gap after the `hello`, and a listing from after the gap would hide deletes.
                may_relist = kind != "hello" and now() >= self._relist_at
                if (not self._has_answer and not is_behind) or may_relist:
                    await self._note_existing(url)
                self._has_answer = True
                self._failure = None
                if has_gap:
                    async for missed in self._catch_up(url):
                        yield missed
                elif kind == "written":
                    current = await self._current(url, event)
                    if current and (change := await self._written(current, [url])):
                        yield change
                elif kind in ("expired", "deleted"):
                    self._known.pop(event["key"], None)
                    yield Change(kind, event["key"])
                self._last = (url, event["id"])
                self._errors.clear()
                self._was_denied = False

    async def _current(self, url: str, event: Mapping[str, Any]) -> Optional[Mapping[str, Any]]:
        """
        Returns a write with the time that it has left now, because it may have waited in the socket or been replayed.
        Returns `None` if the value is gone. A later event then says why.
        """
        at = _time_of(event)
        self._lead = max(self._lead, at - now())
        if item := aged(event, now() + self._lead - at):
            return item
        # A clock may have jumped or drifted, so only the node can tell.
        answer = await self._nodes.ask(Call("HEAD", path_of(event["key"]), self._limits), [url])
        if answer.status == 404 or answer.version != event["etag"]:
            return None
        left = answer.whole("x-remaining-ttl")
        self._lead = at + event["remaining_ttl"] - left - now()
        return {**event, "remaining_ttl": left}

    async def _note_existing(self, url: str) -> None:
        """
        Notes the keys that predate the watch, so that `_catch_up` can tell if one is gone. It notes no versions,
        because the listing may include writes that the stream has yet to report.
        """
        # If the node stalls now, the failover that follows needs this listing, so any node may provide it.
        urls = list(dict.fromkeys((url, *self._nodes.urls)))
        if len(urls) == 1:
            await self._list_existing(urls)
            return
        witness = _Witness(lambda limits: self._events(urls[1], None, {}, limits))
        try:
            await self._list_existing(urls)
            for key, kind in (await witness.last_look(self._limits)).items():
                self._known.setdefault(key, (None, -inf if kind == "expired" else inf))
        finally:
            witness.close()

    async def _list_existing(self, urls: List[str]) -> None:
        try:
            items = list_keys(self._calls, self._prefix, self._limits, {"details": "true"}, urls, is_optional=True)
            async for item in items:
                # Upstream nodes list only names.
                if isinstance(item, str):
                    raise NotReachable("only an upstream node has answered")
                self._known.setdefault(item["key"], (None, now() + item["remaining_ttl"]))
            self._unlisted = None
            self._relist_at = inf
        except ClientError as error:
            # The stream works without the listing.
            self._limits.check()
            self._unlisted = NotReachable(f"{_UNLISTED}: {error}")
            self._relist_at = now() + _RELIST

    async def _events(
        self, url: str, last: Optional[int], values: Mapping[str, str], limits: Limits
    ) -> AsyncGenerator[Any, None]:
        """Yields the events from one connection until the node closes it."""
        headers = {} if last is None else {"Last-Event-ID": str(int(last))}
        path = with_query("/v1/watch", prefix=self._prefix, **values)
        # This asks the node to tell us if it is cut off. The client may learn of other nodes during the stream.
        if self._nodes.can_fail_over or self._nodes.members.is_on:
            path += "&failover=true"
        call = Call("GET", path, limits, headers)
        attempt = self._nodes.attempt(url, call, now() + min(self._nodes.timeout / len(self._nodes.urls), FAIL))
        # An idle connection may have been dropped, and a stream never returns its connection to the pool anyway.
        attempt.needs_new_connection = True
        await self._nodes.vet(url, attempt)
        connection, response = await self._nodes.open(url, call, attempt)
        try:
            if response.status != 200 or not response.is_from_node:
                response.body = await connection.read_all(attempt)
                raise await self._nodes.stream_rejection(url, call, attempt, response)
            text = b""
            attempt.held = inf
            # A forked child reconnects, because reading from this connection would take events from its parent.
            pid = os.getpid()
            while os.getpid() == pid:
                attempt.allow(_MAX_SILENCE)
                added = await connection.read(attempt)
                if added == b"":
                    return
                self._nodes.liveness[url].heard()
                self._nodes.refresh_members(url)
                # Split only after a newline arrives, to avoid rescanning a large event for every chunk. Split only on
                # line feeds, because keys may contain other line separators.
                *events, text = (text + added).split(b"\n\n") if b"\n" in added else (text + added,)
                for event in events:
                    for line in event.split(b"\n"):
                        if line.startswith(b"data:"):
                            yield json.loads(line[5:])
                if len(text) > _MAX_EVENT:
                    raise NotReachable(f"received an event longer than {_MAX_EVENT} bytes from {url}")
        except OSError as error:
            raise unreachable(url, error, False) from error
        finally:
            # Also closes the connection if the consumer breaks out of its loop.
            connection.wire.close()

    async def _catch_up(self, url: str) -> AsyncGenerator[Change, None]:
        """Lists the node's keys and reports how they differ from `_known`."""
        listed = set()
        details = {"details": "true", **self._values}
        async for item in list_keys(self._calls, self._prefix, self._limits, details, [url]):
            listed.add(item["key"])
            if change := await self._written(item, [url]):
                yield change
        # Sorted by expiry, because expired keys need no quorum.
        for end, key in sorted((end, key) for key, (_, end) in self._known.items() if key not in listed):
            if end <= now() or await self._is_gone(url, key):
                del self._known[key]
                yield Change("expired" if end - _ROUNDING <= now() else "deleted", key)

    async def _is_gone(self, url: str, key: str) -> bool:
        """
        Asks a quorum, because a node that lacks a key may only be behind. Raises if there is no quorum, and the watch
        then reconnects and compares again.
        """
        call = Call("HEAD", path_of(key) + QUORUM, self._limits.before(now() + _CONFIRM))
        try:
            return (await self._nodes.ask(call, [url])).status == 404
        except Ended:
            self._limits.check()
            raise NotReachable(f"{url} found no quorum in time") from None

    async def _written(self, event: Mapping[str, Any], urls: Optional[List[str]]) -> Optional[Change]:
        key, ttl, expires_in, version = (event[name] for name in ("key", "original_ttl", "remaining_ttl", "etag"))
        known, _ = self._known.get(key, (None, 0))
        is_recent = now() - (ttl - expires_in) > self._since - _ROUNDING
        is_news = is_recent if known is None else known != version
        noted = (version, now() + expires_in)
        # If the read fails, the write must still count as new after the reconnect.
        entry = await self._entry(event, urls) if is_news and self._values else None
        self._known[key] = noted
        if not is_news or (self._values and entry is None):
            return None
        return Change("written", key, event["size"], ttl, expires_in, version, entry)

    async def _entry(self, event: Mapping[str, Any], urls: Optional[List[str]]) -> Optional[Entry]:
        """Reads an omitted value from the node that reported it, because another node may not have it yet."""
        stored = entry_in(event)
        if stored is None:
            answer = await self._nodes.ask(Call("GET", self._calls.read_path(event["key"]), self._limits), urls)
            if answer.status == 404:
                return None
            stored = answer.entry(event["key"])
        return self._calls.decrypted_or_unreadable(stored)


def _has_all(table: Mapping[str, object], urls: Tuple[str, ...]) -> bool:
    return len(table) >= len(urls) and all(url in table for url in urls)


def _time_of(event: Mapping[str, Any]) -> float:
    # Before Python 3.11, `fromisoformat` rejects the Z.
    return datetime.fromisoformat(event["at"].replace("Z", "+00:00")).timestamp() if "at" in event else now()


def watch(
    calls: Calls, prefix: str, existing: bool, values: bool, timeout: Optional[Duration]
) -> AsyncGenerator[Change, None]:
    utf8("prefix", prefix)
    if existing and is_zero(timeout):
        return _until_end(_Watch(calls, prefix, existing, values, calls.open).snapshot())
    limits = calls.open.before(end_after("timeout", timeout))
    # A stream follows one node's copy, so its listings and reads must come from that copy too.
    return _until_end(_Watch(calls.using(quorum=False), prefix, existing, values, limits).changes())


async def _until_end(changes: AsyncGenerator[Change, None]) -> AsyncGenerator[Change, None]:
    with suppress(Ended):
        async with closing(changes):
            async for change in changes:
                yield change
