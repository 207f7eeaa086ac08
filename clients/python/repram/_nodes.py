"""Chooses the node for a call, and fails over."""

from __future__ import annotations

import re
import threading
import urllib.parse
from dataclasses import replace
from math import inf
from typing import Callable, Dict, Iterable, List, Optional, Set, Tuple

from ._arguments import DATA, base_url
from ._clock import now
from ._deadlines import Deadlines
from ._errors import (
    BadUsage,
    Busy,
    ClientError,
    Ended,
    NotReachable,
    OutcomeUnknown,
    Outdated,
    Refused,
    TimeUp,
    can_wait_out,
    is_passing,
    may_have_happened,
    with_code,
)
from ._failures import lacks_outcomes, refusal, unreachable
from ._http import Connection
from ._io import POLL, TICK, Limits, run_blocking
from ._liveness import CHECK, FAIL, LEAVE, Liveness, Unresponsive
from ._pool import SURE, Connections
from ._request import Answer, Attempt, Call
from ._sessions import Sessions

# A key is fragile if it matches either of these: proxies would rewrite or reject it in a URL path.
_ODD_SEGMENT = re.compile(r"(^|/)\.{0,2}(/|\Z)")
_ODD_CHARACTER = re.compile(r"[%?#;\\\x00-\x1f\x7f]")

# Seconds between attempts during a block, which can end early.
_BLOCK_POLL = 1

# A change moves on to the next node after missing this many deadlines.
_MAX_MISSES = 8

# Maximum number of redirects to follow. A node's replacement may itself have been replaced.
_MAX_MOVES = 3
_MOVED = (301, 302, 307, 308)

# Timeout in seconds for asking whether a node is ready. It allows time to set up a new connection.
_READY = 2

# After a search that found no node, the next one starts no sooner than `_REST` seconds later. For `_DOUBT` seconds,
# calls don't wait for it. If the other nodes are unreachable, waiting would slow down a busy client for as long as the
# partition lasts.
_REST = 2
_DOUBT = 10

# The statuses that a node returns for a path that it doesn't understand.
_NOT_UNDERSTOOD = (400, 404, 405)


class _Search:
    """One search for a node that passes `check`. It asks all nodes at once, each in its own thread."""

    def __init__(self, urls: List[str], check: Callable[[str], bool], on_end: Callable[[Optional[str]], None]):
        self.found: Optional[str] = None
        self.ended = threading.Event()
        # A check can be stuck in a DNS lookup, and a forked child has none of the threads.
        self.until = now() + _READY + TICK
        self._left = len(urls)
        self._lock = threading.Lock()
        self._on_end = on_end
        for url in urls:
            threading.Thread(target=self._ask, args=(url, check), name=f"check {url}", daemon=True).start()

    @property
    def is_running(self) -> bool:
        return not self.ended.is_set() and now() < self.until

    def _ask(self, url: str, check: Callable[[str], bool]) -> None:
        is_good = check(url)
        with self._lock:
            self._left -= 1
            if not self.ended.is_set() and (is_good or self._left == 0):
                self.found = url if is_good else None
                self._on_end(self.found)
                self.ended.set()


class Nodes:
    """
    Sends calls to the nodes of a cluster. Each call goes to the node that last responded and fails over to the others.
    Each node's `Liveness` ends the calls on it if it is silent. If a node says that it is cut off from its cluster,
    calls move to a node that isn't.
    """

    def __init__(self, urls: Iterable[str], timeout: float, token: Optional[str], ca_file: Optional[str]):
        self.urls = tuple(dict.fromkeys(map(base_url, urls)))
        if not self.urls:
            raise BadUsage("connect needs at least one node URL, such as 'http://localhost:8080'")
        self.timeout = timeout
        self.can_fail_over = len(self.urls) > 1
        self._deadlines = Deadlines(self.can_fail_over)
        self.connections = Connections(ca_file, token, self._deadlines)
        self.liveness = {url: Liveness(url, self) for url in self.urls}
        self._sessions = {
            url: Sessions(url, self.connections, self.liveness[url], self.can_fail_over) for url in self.urls
        }
        # Whether a node has ever responded, which shows that the URLs are right.
        self.has_answered = False
        # `connections.end` can't tell us this: it also runs at exit, when `atexit` handlers may still make calls.
        self.is_closed = False
        # The URLs that take fragile keys only in the path, each with the probe that passed. At most two per node.
        self._path_only: Set[Tuple[str, str]] = set()
        # Ends the query string of a wait or a watch. It asks the node to tell us early if it is cut off.
        self.failover_query = "&failover=true" if self.can_fail_over else ""
        # The latest search for a node that isn't cut off, and when a search last found none.
        self._search: Optional[_Search] = None
        self._search_failed = -inf

    async def better_than(self, url: str, limits: Limits) -> Optional[str]:
        """Returns a node to use instead of `url`, which is cut off, or `None` if none is better for now."""
        ago = now() - self._search_failed
        if not self.can_fail_over or ago < _REST:
            return None
        search = self._search
        if search is None or not search.is_running:
            others = [other for other in self.urls if other != url]
            search = self._search = _Search(others, self._is_with_majority, self._searched)
        if ago < _DOUBT:
            return None
        await limits.io.wait(search.ended, min(search.until, limits.until) - now())
        if search.found is None:
            self.was_no_better()
        # A shared search may have been started because of another node.
        return None if search.found == url else search.found

    def was_no_better(self) -> None:
        """Reports that the node from `better_than` failed, so that callers stay with their node for a while."""
        self._search_failed = now()

    def _searched(self, found: Optional[str]) -> None:
        self._search_failed = now() if found is None else -inf

    def _is_with_majority(self, url: str) -> bool:
        """Asks for readiness rather than health: a node that has just restarted isn't cut off, but has no data yet."""
        call = Call("GET", "/readyz", Limits())
        try:
            answer = run_blocking(self._request(url, call, Attempt(call, now() + min(self.timeout, _READY))))
        except ClientError:
            return False
        return answer.status == 200 and not answer.is_cut_off

    def avoid(self, url: str) -> None:
        """Makes later calls try this node last."""
        self.urls = (*(other for other in self.urls if other != url), url)

    def _prefer(self, url: str) -> None:
        self.urls = (url, *(other for other in self.urls if other != url))

    def move(self, silent: str, responding: str) -> None:
        first = next(url for url in self.urls if url != silent)
        # Other calls may already have moved to a node that works.
        if self.liveness[first].heard_at < now() - LEAVE:
            self._prefer(responding)
        self.avoid(silent)

    def close(self) -> None:
        self.is_closed = True
        self.connections.end()

    def responds(self, url: str, limits: Limits, needs_new_connection: bool) -> bool:
        """Sends a health check, and blocks until it ends."""
        call = Call("GET", "/v1/health", limits)
        attempt = Attempt(call, now() + FAIL / 2, stays=not self.can_fail_over)
        attempt.needs_new_connection = needs_new_connection
        try:
            return run_blocking(self._exchange(url, call, attempt)).is_from_node
        except ClientError:
            return False

    def attempt(self, url: str, call: Call, end: float, stays: bool = False) -> Attempt:
        return Attempt(call, end, self.liveness[url], stays or not self.can_fail_over)

    def _unanswered(self, attempt: Attempt, error: BaseException) -> None:
        """Checks the node after a call has stopped waiting. Otherwise calls with short deadlines would never move."""
        node = attempt.liveness
        has_timed_out = isinstance(error.__cause__, TimeUp) and not isinstance(error.__cause__, Unresponsive)
        is_unclear = has_timed_out or not isinstance(error, NotReachable)
        if is_unclear and self.can_fail_over and not self.is_closed and node and node.heard_at < attempt.began:
            node.suspect()

    async def ask(self, call: Call, urls: Optional[Iterable[str]] = None) -> Answer:
        """
        Tries each node in turn. A node that sends `Retry-After` is retried after that delay if the timeout allows.
        A plain PUT or a call on a queue is repeated once the deadline of its last attempt has passed.
        """
        preferred = self.urls[0]
        faults: Dict[str, ClientError] = {}
        queue = [(0.0, url) for url in (self.urls if urls is None else urls)]
        end = call.clock.now() + self.timeout
        while queue and queue[0][0] < end:
            at, url = queue.pop(0)
            await call.limits.pause(at - call.clock.now())
            asked = call.clock.now()
            # The pause can overrun the deadline if this process is busy.
            if asked >= end and faults:
                break
            call.update_wait()
            # Split the remaining time so that one slow node can't use all of it.
            share = (end - asked) / (len(queue) + 1) + call.waits
            # If the retry of a conditional call timed out, a clear rejection would turn into an unknown outcome.
            if call.changes and isinstance(faults.get(url), Busy) and share < CHECK:
                continue
            # A long poll lasts long enough for the nodes that have failed to return.
            stays = bool(faults) and not queue and not call.waits
            try:
                answer = await self._ask_one(url, call, asked + share, stays)
                # A late answer from the node that we preferred at the start must not undo a move that happened since.
                if url != preferred:
                    self._prefer(url)
                return await self._leave(url, call, answer, end) if answer.is_cut_off and urls is None else answer
            except ClientError as error:
                call.is_in_doubt |= may_have_happened(error)
                needs_upgrade = isinstance(error, Outdated) and not call.has_fallback
                if isinstance(error, OutcomeUnknown) or not (is_passing(error) or needs_upgrade):
                    raise
                call.limits.check()
                self._note_fault(queue, faults, url, error, call.clock.now(), end)
            # Extend the deadline only by the time actually waited. Otherwise a node that keeps refusing immediately
            # would be retried forever.
            end += min(call.waits, call.clock.now() - asked)
        # An upgrade is needed only if no other node may take the call later.
        outdated = [fault for fault in faults.values() if isinstance(fault, Outdated)]
        if outdated and len(outdated) == len(faults):
            raise with_code(
                Refused("; ".join(map(str, outdated)), outdated[0].status, outdated[0].words), outdated[0].code
            )
        # Prefer a node's response to a connection error.
        said = [fault for fault in faults.values() if not isinstance(fault, (NotReachable, Outdated))]
        if not said:
            raise NotReachable("; ".join(map(str, faults.values())))
        if isinstance(said[0], Busy) and said[0].retry_after < inf:
            said[0].args = (f"{said[0]}; cannot retry within the {self.timeout:g} s timeout",)
        raise said[0]

    def _note_fault(
        self,
        queue: List[Tuple[float, str]],
        faults: Dict[str, ClientError],
        url: str,
        error: ClientError,
        moment: float,
        end: float,
    ) -> None:
        """Records why a node failed, and requeues it if a later attempt may succeed."""
        former, cause, order = faults.get(url), error.__cause__, self.urls
        # A node's `Busy` response explains more than a later timeout.
        if not (isinstance(former, Busy) and isinstance(cause, TimeUp)):
            faults[url] = error
        if isinstance(error, Busy):
            queue.append((moment + (_BLOCK_POLL if can_wait_out(error, end - moment) else error.retry_after), url))
        elif isinstance(cause, Unresponsive) and not cause.has_other:
            # The other nodes have failed their health checks all this time.
            for _, other in queue:
                faults.setdefault(other, unreachable(other, cause, False))
            queue.clear()
        elif isinstance(cause, TimeUp) and former is None and len(queue) + len(faults) > 1:
            # Retry once: the node may have stalled only briefly, and the others may fail.
            queue.append((moment, url))
        # While this node failed, the client may have found one that responds.
        queue.sort(key=lambda place: (place[0], order.index(place[1])))

    async def _leave(self, url: str, call: Call, answer: Answer, end: float) -> Answer:
        """
        Moves to a node that can reach a majority, and repeats the call there if `answer` may be stale or unconfirmed.
        Returns `answer` if no node does better.
        """
        better = await self.better_than(url, call.limits)
        if better is None:
            return answer
        try:
            if call.is_worth_repeating(answer) and call.clock.now() < end:
                answer = await self._ask_one(better, call, end, False)
            self._prefer(better)
        except ClientError:
            self.was_no_better()
        return answer

    async def _ask_one(self, url: str, call: Call, end: float, stays: bool) -> Answer:
        if call.uses_session:
            return await self._sessions[url].ask(call, self.attempt(url, call, end, stays))
        if not call.changes:
            send = self._send_change if call.has_deadline else self._request
            return await send(url, call, self.attempt(url, call, end, stays))
        if self.liveness[url].heard_at < now() - SURE:
            health = call.health_check()
            answer = await self._request(url, health, self.attempt(url, health, end, stays))
            if answer.is_cut_off and await self.better_than(url, call.limits) is not None:
                raise NotReachable(f"{url} is cut off from its cluster")
        try:
            return await self._send_change(url, call, self.attempt(url, call, end, stays))
        except ClientError as error:
            if not may_have_happened(error):
                raise
            what = {"PUT": "written", "POST": "incremented", "DELETE": "deleted"}[call.method]
            raise OutcomeUnknown(f"{call.changes!r} may or may not have been {what}: {error}") from error

    async def _send_change(self, url: str, call: Call, attempt: Attempt) -> Answer:
        """Sends a change again if it misses its deadline. If its outcome is unknown, this raises after the deadline."""
        misses = 0
        while True:
            sent = now()
            try:
                answer = await self._request(url, call, attempt)
            except ClientError as error:
                # `Ended` counts too, because `take` and `keep` set their own limits and then try again.
                if may_have_happened(error) or isinstance(error, Ended):
                    await self._abandon(url, attempt)
                attempt.open = None
                misses += 1
                if error.code != "deadline_passed" or misses == _MAX_MISSES:
                    raise
                took = now() - sent
                await attempt.pause(min(self._deadlines.missed(took), attempt.timeout()))
                # A timeout would turn this clear refusal into an unknown outcome.
                if attempt.timeout() <= min(took, CHECK) or (call.limits.stop.is_set() and not call.limits.grace):
                    raise
            else:
                self._deadlines.met(now() - sent)
                return answer

    async def _abandon(self, url: str, attempt: Attempt) -> None:
        # Other calls shouldn't meet the same fault while this one waits.
        if attempt.open is not None and now() + POLL < attempt.open.end and not attempt.call.limits.stop.is_set():
            self.avoid(url)
        await self.connections.wait_out(attempt)

    async def _request(self, url: str, call: Call, attempt: Attempt) -> Answer:
        send = self._exchange_key if call.path.startswith(DATA) else self._exchange
        answer = await send(url, call, attempt)
        if answer.is_from_node and call.is_expected(answer):
            return answer
        if call.needs_outcomes and lacks_outcomes(answer):
            call.met_outdated = True
            why = f" ({refusal(url, answer)})" if answer.status != 404 else ""
            message = f"{url} does not support this call or option: upgrade all nodes{why}"
            raise with_code(Outdated(message, answer.status), "unknown_call" if answer.status == 404 else answer.code)
        if call.feature and answer.is_from_node and answer.status == 404:
            message = f"{url} does not support {call.feature}: upgrade it to repram-node 0.3.0 or later"
            raise with_code(Outdated(message, 404), "unknown_call")
        raise refusal(url, answer)

    async def _exchange_key(self, url: str, call: Call, attempt: Attempt) -> Answer:
        """
        Sends an ordinary key in the path with literal slashes, because Apache rejects `%2F`. Sends a fragile key in the
        query. Earlier releases reject that form, so they get it in the path if a probe shows that it arrives intact.
        """
        escaped, _, query = call.path[len(DATA) :].partition("?")
        key = urllib.parse.unquote(escaped.replace("%2F", "/"))
        has_odd_segment = _ODD_SEGMENT.search(key) is not None
        # A proxy that rewrites paths turns these into invalid keys.
        probe_path = DATA + (".%2F" if has_odd_segment else "%25")
        if (has_odd_segment or _ODD_CHARACTER.search(key)) and (url, probe_path) not in self._path_only:
            in_query = f"{DATA}?key={escaped}" + (f"&{query}" if query else "")
            answer = await self._exchange(url, replace(call, path=in_query), attempt)
            if answer.status not in _NOT_UNDERSTOOD or "x-repram-key" in answer.headers:
                return answer
            await self._probe(url, Call("GET", probe_path, call.limits), attempt, answer)
            self._path_only.add((url, probe_path))
        path = call.path if has_odd_segment else call.path.replace("%2F", "/")
        in_path = Call(call.method, path, call.limits, call.headers, call.body, call.waits, call.changes, call.clock)
        return await self._exchange(url, in_path, attempt)

    async def _probe(self, url: str, probe: Call, attempt: Attempt, rejection: Answer) -> None:
        """Raises unless the probe reaches a node as a valid key. `rejection` is the response to the query form."""
        try:
            answer = await self._exchange(url, probe, attempt)
        except NotReachable as error:
            # Only the probe was lost. The call itself has not been applied.
            error._may_have_happened = False
            raise
        if answer.status >= 400 and answer.status not in _NOT_UNDERSTOOD:
            raise refusal(url, answer)
        if not (answer.is_from_node or rejection.is_from_node):
            raise refusal(url, rejection)
        if not (answer.is_from_node and probe.is_expected(answer)):
            message = (
                f"{url} cannot take this key: a proxy or the node would rewrite it in the URL path. Upgrade the node, "
                "or make the proxy pass paths and queries unchanged"
            )
            raise with_code(Refused(message, 400, is_from_node=False), "unsendable_key")

    async def _exchange(self, url: str, call: Call, attempt: Attempt) -> Answer:
        connection, answer = await self.open(url, call, attempt)
        try:
            answer.body = await connection.read_all(attempt)
        except BaseException as error:
            connection.wire.close()
            if isinstance(error, OSError):
                raise unreachable(url, error, True) from error
            raise
        self.connections.keep(call.limits.io, connection)
        return answer

    async def open(self, url: str, call: Call, attempt: Attempt) -> Tuple[Connection, Answer]:
        """Returns the response as soon as its headers arrive. Follows redirects from nodes that have been replaced."""
        node, moves = self.liveness[url], 0
        while True:
            try:
                connection, response = await self.connections.send(url, call, attempt)
            except BaseException as error:
                self._unanswered(attempt, error)
                raise
            place = None if moves == _MAX_MOVES or response.status not in _MOVED else _place_after(url, call, response)
            if place is None:
                self.has_answered = self.has_answered or response.is_from_node
                # A proxy may reject health checks. Only its 5xx suggests that the node is gone.
                if response.is_from_node or response.status < 500:
                    node.heard()
                return connection, response
            connection.wire.close()
            url = place
            moves += 1


def _place_after(url: str, call: Call, response: Answer) -> Optional[str]:
    """
    Returns the base URL of the redirect target, if it is the same path on another node. Sending the token there leaks
    nothing, because the server that chose the target has already seen the token.
    """
    place = response.headers.get("location", "")
    # Never downgrade from HTTPS to HTTP.
    scheme = "https://" if url.startswith("https:") else ("http://", "https://")
    if not place.endswith(call.path) or not place.startswith(scheme):
        return None
    try:
        return base_url(place[: -len(call.path)])
    except BadUsage:
        return None
