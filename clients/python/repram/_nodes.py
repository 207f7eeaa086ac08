"""Chooses the node for a call, and sends one attempt to it."""

from __future__ import annotations

import logging
import os
import re
import threading
import time
import urllib.parse
import weakref
from contextlib import suppress
from dataclasses import replace
from functools import partial
from math import inf
from typing import Callable, Collection, Dict, Iterable, List, Optional, Sequence, Set, Tuple

from ._arguments import DATA, base_url
from ._clock import now
from ._deadlines import Deadlines
from ._errors import BadUsage, ClientError, Ended, NotReachable, Refused, TimeUp, is_passing, with_code
from ._failures import refusal, too_old, unknown_call, unreachable
from ._http import Connection
from ._identities import Identities
from ._io import TICK, Limits, in_background, run_blocking
from ._liveness import CHECK, FAIL, LEAVE, Livenesses, Unresponsive
from ._members import Members
from ._pool import Connections
from ._request import QUORUM, Answer, Attempt, Call, with_parameter
from ._request_ids import RequestIds
from ._retries import Retries
from ._sessions import Sessions
from ._survey import Survey
from ._unconfirmed import UnconfirmedWrites
from ._upstream import is_ours, is_upstream_health, looks_upstream

# The least time between two warnings about a node that is cut off, in seconds.
_WARNING_REST = 60

_HEALTH = "/v1/health"
_TOPOLOGY = "/v1/topology"
_PROBES = (_HEALTH, _TOPOLOGY, "/readyz")

# A stream brings the members only when it starts. So a cheap read asks for them after this many seconds without a call.
_REFRESH = 2
_REFRESH_PATH = f"{DATA}repram-members"

# A key is fragile if it matches either of these: proxies would rewrite or reject it in a URL path.
_ODD_SEGMENT = re.compile(r"(^|/)\.{0,2}(/|\Z)")
_ODD_CHARACTER = re.compile(r"[%?#;\\\x00-\x1f\x7f]")

# Seconds after the first response until the client asks the nodes that missed the first survey.
_SURVEY = 1

# Maximum number of redirects to follow. A node's replacement may itself have been replaced.
_MAX_MOVES = 3
_MOVED = (301, 302, 307, 308)

# Timeout in seconds for asking whether a node is ready. It allows time to set up a new connection.
_READY = 2

# No machine is retired and restarted within this many seconds of its last response.
_IN_TOUCH = 1

# How often an event loop checks whether a search has found a member, in seconds.
_SEARCH_STEP = 0.005

# After a search that found no node, the next one starts no sooner than `_REST` seconds later. For `_DOUBT` seconds,
# calls don't wait for it. If the other nodes are unreachable, waiting would slow down a busy client for as long as the
# partition lasts.
_REST = 2
_DOUBT = 10

# The statuses that a node returns for a path that it doesn't understand.
_NOT_UNDERSTOOD = (400, 404, 405)

# The seconds that a call gets after its list has failed. With less, it could turn a refusal into an unknown outcome.
_LEAST_LEFT = 1

# Upstream nodes rate limit their health checks too. We ask this often, once a second.
_RATE_LIMITED_TRIES = 5

_NO_CONTACT = ("not_reachable", "unconfirmed")


class _Search:
    """
    One search for a node that passes `check`. It asks all nodes at once, each in its own thread. It asks the `spares`
    only if none of `urls` passes soon.
    """

    def __init__(
        self,
        urls: Sequence[str],
        check: Callable[[str], bool],
        on_end: Callable[[Optional[str]], None] = lambda _: None,
        spares: Sequence[str] = (),
    ):
        self.urls = urls
        self.found: Optional[str] = None
        self.ended = threading.Event()
        # A check can be stuck in a DNS lookup.
        self.until = now() + _READY + TICK
        # A forked child has none of the threads.
        self._pid = os.getpid()
        self._left = len(urls) + len(spares)
        self._lock = threading.Lock()
        self._on_end = on_end

        def check_later(url: str) -> bool:
            return not self.ended.wait(CHECK if urls else 0) and check(url)

        for url in (*urls, *spares):
            if not in_background(partial(self._ask, url, check if url in urls else check_later)):
                self._ask(url, lambda _: False)

    @property
    def is_running(self) -> bool:
        return not self.ended.is_set() and now() < self.until and self._pid == os.getpid()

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

    If no given URL works, a search picks one of the learned `Members`. It then leads `urls` until another node serves a
    call. The other learned addresses stay out of `urls`, so they take no share of a call's timeout.
    """

    def __init__(
        self,
        urls: Iterable[str],
        timeout: float,
        token: Optional[str],
        ca_file: Optional[str],
        discover: Optional[bool] = None,
    ):
        self.urls = tuple(dict.fromkeys(map(base_url, urls)))
        if not self.urls:
            raise BadUsage("connect needs at least one node URL, such as 'http://localhost:8080'")
        self.timeout = timeout
        self.members = Members(self.urls, discover, bool(token), self._update_members)
        # Whether there is a second node, given or learned.
        self.can_fail_over = len(self.urls) > 1
        self.deadlines = Deadlines(self.can_fail_over)
        self.request_ids = RequestIds()
        self.unconfirmed = UnconfirmedWrites()
        # This knows only the given URLs.
        self.identities = Identities(self.urls)
        # The latest survey that chooses the cluster. Concurrent calls share it.
        self._choice: Optional[Survey] = None
        # The process that has started the later survey. A forked child doesn't have its thread.
        self._surveyed_by = 0
        self.connections = Connections(ca_file, token, self.deadlines)
        self.liveness = Livenesses(self)
        self._sessions: Dict[str, Sessions] = {}
        # Whether a node has ever responded, which shows that the URLs are right.
        self.has_answered = False
        self._no_contact_warning = threading.Lock()
        # The node that last accepted the token, unless it has rejected it since.
        self.served_by: Optional[str] = None
        # `connections.end` can't tell us this: it also runs at exit, when `atexit` handlers may still make calls.
        self.is_closed = False
        # The URLs that take fragile keys only in the path, each with the probe that passed. At most two per node.
        self._path_only: Set[Tuple[str, str]] = set()
        # Whether an upstream node answered the last plain write.
        self.is_upstream = False
        # The URLs whose latest health check showed an upstream node.
        self._upstream_urls: Set[str] = set()
        # The latest search for a node that isn't cut off, and when a search last found none.
        self._search: Optional[_Search] = None
        self._search_failed = -inf
        self._warned_at = -inf
        # The latest search for a member that names our cluster, and when a request last asked for the members.
        self._member_search: Optional[_Search] = None
        self._members_asked_at = -inf

    def _update_members(self) -> None:
        """Forgets the addresses that are gone. Calls that still use one keep what they need."""
        members = self.members
        kept = {*self.urls, *members.learned}
        self.can_fail_over = self.deadlines.can_fail_over = len(kept) > 1
        members.prune(kept)
        self.connections.keep_only(kept)
        for table in (self.liveness, self._sessions):
            for url in set(table.copy()) - kept:
                table.pop(url, None)
        self._path_only = {entry for entry in self._path_only.copy() if entry[0] in kept}

    def urls_for(self, is_local: bool) -> Tuple[str, ...]:
        """A local call uses only the given URLs."""
        urls = self.urls
        given = self.members.given
        return tuple(url for url in urls if url in given) if is_local and len(urls) > len(given) else urls

    def _spares(self, but: Collection[str]) -> List[str]:
        return [url for url in self.members.learned if url not in but and url not in self.urls]

    async def find_spare(self, failed: Collection[str], limits: Limits) -> Optional[str]:
        """Returns a learned member that responds. The caller has tried all of `urls`."""
        try:
            return await self._find_member(self._spares(failed), limits.before_timeout())
        except Ended:
            limits.check()
            return None

    async def _find_member(self, urls: List[str], limits: Limits) -> Optional[str]:
        """Returns one of these nodes that names our cluster and enclave. Concurrent calls share a search."""
        if not urls:
            return None
        search = self._member_search
        if search is None or not search.is_running or search.urls != urls:
            search = self._member_search = _Search(urls, self._is_member)
        while search.is_running:
            limits.check()
            await limits.io.wait(search.ended, min(TICK, limits.until - now()), _SEARCH_STEP)
        return search.found

    def _is_member(self, url: str) -> bool:
        call = Call("GET", _HEALTH, Limits())
        attempt = Attempt(call, now() + min(self.timeout, _READY))
        attempt.needs_new_connection = True
        with suppress(ClientError):
            return run_blocking(self._exchange(url, call, attempt)).status == 200 and self.members.is_ours(url)
        return False

    async def _reject_if_stray(self, url: str, limits: Limits) -> None:
        """Raises if the node isn't in the members' cluster, unless that whole cluster has changed its id."""
        members = self.members
        is_returning = self.urls[0] not in members.given
        if members.is_ours(url) or not (members.is_stray(url) or is_returning or url not in members.given):
            return
        if url in members.given or url == self.urls[0]:
            if await self._find_member(members.witnesses(url), limits) is not None:
                members.reject(url)
            elif members.has_replaced_ours(url, is_returning):
                return members.follow(url)
        # Another call may have followed the new id meanwhile.
        if not members.is_ours(url):
            raise members.rejection(url)

    def refresh_members(self, url: str) -> None:
        """Asks for the members in the background, unless a call has done so recently."""
        if now() >= self._members_asked_at + _REFRESH and self.members.may_learn_from(url):
            self._members_asked_at = now()
            in_background(partial(self._ask_for_members, url))

    def _ask_for_members(self, url: str) -> None:
        call = Call("HEAD", _REFRESH_PATH, Limits(), is_once=True)
        attempt = Attempt(call, now() + _READY)
        with suppress(ClientError):
            run_blocking(self.vet(url, attempt))
            run_blocking(self._exchange(url, call, attempt))

    def is_stall(self, error: ClientError) -> bool:
        """Whether the URLs have proved right, and the error only means that nodes are stalled or lack a majority."""
        if error.code == "unconfirmed" or (isinstance(error, NotReachable) and error._is_silence):
            return self.has_answered
        return error.code in ("outcome_unknown", "unavailable")

    def awaits_contact(self, error: ClientError) -> bool:
        """Whether the error may only mean that the program started before its network or its nodes. Warns once."""
        is_from_proxy = isinstance(error, Refused) and not error.is_from_node and error.status >= 500
        if self.has_answered or not (is_passing(error) if is_from_proxy else error.code in _NO_CONTACT):
            return False
        if self._no_contact_warning.acquire(blocking=False):
            logging.getLogger("repram").warning("repram: no node has answered yet, still trying: %s", error)
        return True

    async def choose_cluster(self, limits: Limits) -> None:
        """
        Raises if no cluster has a majority. If no node answers soon, this returns without a choice. The call then
        checks the nodes in turn, and `vet` chooses.
        """
        await self._choose(limits, now() + min(self.timeout_of(limits) / 2, _READY))
        first = self.urls[0]
        if self.liveness[first].is_cut_off and (better := await self.better_than(first, limits)):
            self._prefer(better)

    async def _choose(self, limits: Limits, until: float, known: str = "") -> None:
        """`known` is a node that has just answered."""
        survey = self._choice
        if survey is not None:
            # Its callers may have been cancelled. After a tie, we ask again.
            with suppress(NotReachable):
                self._choose_from(survey)
        if self.identities.is_chosen:
            return
        if survey is None or not survey.is_running:
            survey = self._choice = Survey(self.urls, partial(self._place_of, known=known), self.timeout)
        await survey.wait(limits, until)
        self._choose_from(survey)

    def _choose_from(self, survey: Survey) -> None:
        identities = self.identities
        if not survey.has_ended or not (answered := survey.answered) or identities.is_chosen:
            return
        identities.choose(answered)
        ours = {url for url in answered if not (identities.is_foreign(url) or identities.enclave.is_outside(url))}
        self.urls = tuple(sorted(self.urls, key=lambda url: url not in ours))

    def _place_of(self, url: str, known: str) -> Optional[Tuple[str, Optional[str]]]:
        """Returns the node's cluster and enclave, or `None` if it doesn't pass a health check. Blocks."""
        call = Call("GET", _HEALTH, Limits())
        with suppress(ClientError):
            attempt = Attempt(call, now() + min(self.timeout, FAIL / 2))
            if url == known or _passes_check(run_blocking(self._exchange(url, call, attempt))):
                return self.identities.of[url].cluster, self.identities.enclave.of[url]
        return None

    async def better_than(self, url: str, limits: Limits, is_local: bool = False) -> Optional[str]:
        """Returns a node to use instead of `url`, which is cut off, or `None` if none is better for now."""
        ago = now() - self._search_failed
        others = [other for other in self.urls_for(is_local) if other != url]
        spares = [] if is_local else self._spares([url])
        if not (others or spares) or ago < _REST:
            return None
        search = self._search
        if search is None or not search.is_running:
            search = self._search = _Search(others, self._is_with_majority, self._searched, spares)
        if ago < _DOUBT:
            return None
        await limits.io.wait(search.ended, min(search.until, limits.before_timeout().until) - now())
        if search.found is None:
            self.was_no_better()
        # A shared search may have been started because of another node, or for a call that isn't local.
        return search.found if search.found in others or search.found in spares else None

    def cut_off_node(self) -> Optional[str]:
        """Returns a node that has just said that it is cut off. Sends no request."""
        since = now() - _READY
        nodes = ((url, self.liveness[url]) for url in self.urls)
        return next((url for url, node in nodes if node.is_cut_off and node.heard_at > since), None)

    def was_no_better(self) -> None:
        """Reports that the node from `better_than` failed, so that callers stay with their node for a while."""
        self._search_failed = now()

    def _searched(self, found: Optional[str]) -> None:
        self._search_failed = now() if found is None else -inf

    def _is_with_majority(self, url: str) -> bool:
        """Asks for readiness rather than health: a node that has just restarted isn't cut off, but has no data yet."""
        call = Call("GET", "/readyz", Limits())
        attempt = Attempt(call, now() + min(self.timeout, _READY))
        attempt.needs_new_connection = True
        try:
            run_blocking(self.vet(url, attempt))
            answer = run_blocking(self._request(url, call, attempt))
        except ClientError:
            return False
        return answer.status == 200 and not answer.is_cut_off

    def avoid(self, url: str) -> None:
        """Makes later calls try this given URL last. A learned member stays first, because the others have failed."""
        if url in self.members.given:
            self.urls = (*(other for other in self.urls if other != url), url)

    def _prefer(self, url: str) -> None:
        given = self.members.given
        before = self.urls
        self.urls = (url, *(other for other in before if other != url and other in given))
        if before[0] != url and not (url in given and before[0] in given):
            self._update_members()

    def _prefer_for(self, call: Call, url: str) -> None:
        """A local call must not take the other calls away from a learned member."""
        first = self.urls[0]
        given = self.members.given
        self._prefer(url)
        if call.is_local and url in given and first not in given:
            self._prefer(first)

    def move(self, silent: str, responding: str) -> None:
        first = next((url for url in self.urls if url != silent), None)
        # Other calls may already have moved to a node that works.
        is_stale = first is None or self.liveness[first].heard_at < now() - LEAVE or self.members.is_stray(first)
        if is_stale or (silent == self.urls[0] and silent not in self.members.given):
            self._prefer(responding)
        self.avoid(silent)

    def move_to_majority(self, cut_off: str) -> bool:
        """Moves new calls to a node that reaches a majority. Blocks, and returns false if there is none."""
        better = run_blocking(self.better_than(cut_off, Limits()))
        if better is not None:
            self.avoid(cut_off)
            self._prefer(better)
        return better is not None

    def close(self) -> None:
        self.is_closed = True
        self.connections.end()
        for sessions in self._sessions.copy().values():
            sessions.join()

    def responds(self, url: str, limits: Limits, needs_new_connection: bool) -> bool:
        """Sends a health check, and blocks until it ends. A node of another cluster or enclave doesn't count."""
        call = Call("GET", _HEALTH, limits)
        attempt = Attempt(call, now() + FAIL / 2, stays=not self.can_fail_over)
        attempt.needs_new_connection = needs_new_connection
        try:
            answer = run_blocking(self._exchange(url, call, attempt))
            run_blocking(self._reject_if_foreign(url, attempt, True))
        except ClientError:
            return False
        if url == self.urls[0]:
            self.refresh_members(url)
        return answer.is_from_node

    def attempt(self, url: str, call: Call, end: float, stays: bool = False) -> Attempt:
        return Attempt(call, end, self.liveness[url], stays)

    def _unanswered(self, attempt: Attempt, error: BaseException) -> None:
        """Checks the node after a call has stopped waiting. Otherwise calls with short deadlines would never move."""
        node = attempt.liveness
        has_timed_out = isinstance(error.__cause__, TimeUp) and not isinstance(error.__cause__, Unresponsive)
        is_unclear = has_timed_out or not isinstance(error, NotReachable)
        if is_unclear and self.can_fail_over and not self.is_closed and node and node.heard_at < attempt.began:
            node.suspect()

    def timeout_of(self, limits: Limits) -> float:
        """Returns the call's own timeout, or else the client's."""
        return limits.timeout or self.timeout

    def timeout_end(self, limits: Limits, start: float) -> float:
        """Returns when a timeout that begins at `start` ends. A call's own timeout may have begun earlier."""
        return min(start + self.timeout_of(limits), limits.timeout_end)

    def seconds_left(self, limits: Limits, spent: float = 0) -> float:
        """Returns the seconds that a request may take from now, including its retries."""
        if limits.timeout is None:
            return max(self.timeout - spent, min(self.timeout, _LEAST_LEFT))
        return max(min(limits.timeout - spent, limits.timeout_left()), min(limits.timeout / 4, _LEAST_LEFT))

    async def ask(self, call: Call, urls: Optional[Iterable[str]] = None) -> Answer:
        """Runs a call on the first node that can answer it. `Retries` decides which nodes get it, and how often."""
        end = call.clock.now() + self.seconds_left(call.limits, call.spent)
        if not self.identities.is_chosen:
            await self.choose_cluster(call.limits)
        preferred = self.urls_for(call.is_local)[0]
        retries = Retries(self, call, urls, end)
        try:
            url, answer = await retries.run()
        except ClientError as error:
            if not call.is_local:
                self.members.explain(error)
            raise
        self.served_by = url
        # A late answer from the node that we preferred at the start must not undo a move that happened since.
        if url != preferred or url in retries.errors:
            self._prefer_for(call, url)
        is_cut_off = answer.is_cut_off
        # A node whose peers refuse connections answers 202 before it knows that it is cut off.
        if (is_cut_off or answer.is_unconfirmed) and urls is None:
            answer = await self._leave(url, call, answer, retries.end)
            if is_cut_off and self.urls_for(call.is_local)[0] == url:
                self._warn_of_cut_off(url, call)
        return answer

    def _warn_of_cut_off(self, url: str, call: Call) -> None:
        """The result of a read can't show that its node is cut off: a missing key is `None`."""
        reads_one_copy = call.kind == "read" and not (call.feature or call.path.endswith(QUORUM))
        if reads_one_copy and now() - self._warned_at >= _WARNING_REST:
            self._warned_at = now()
            logging.getLogger("repram").warning(
                "repram: %s is cut off from its cluster or stalling, so it may return old values and miss keys", url
            )

    async def _leave(self, url: str, call: Call, answer: Answer, end: float) -> Answer:
        """
        Moves to a node that can reach a majority, and repeats the call there if `answer` may be stale or unconfirmed.
        Returns `answer` if no node does better.
        """
        better = await self.better_than(url, call.limits, call.is_local)
        if better is None:
            return answer
        try:
            if call.is_worth_repeating(answer) and call.clock.now() < end:
                await self._announce_repeat(url, call)
                _, answer = await Retries(self, call, [better], end, comes_back=False).run()
            self._prefer_for(call, better)
        except ClientError:
            self.was_no_better()
        return answer

    async def _announce_repeat(self, url: str, call: Call) -> None:
        """
        A client with one URL lets its node keep the keys that it creates offline. Before such a write is repeated
        elsewhere, the node gets it again with `failover=true`. Otherwise its copy could undo a later delete.
        """
        if call.stores and not call.path.endswith("failover=true"):
            call.path = with_parameter(call.path, "failover=true")
            # A node that still has peers holds the write, but it already knows that the write may be elsewhere.
            with suppress(ClientError):
                await Retries(self, call, [url], call.clock.now() + CHECK, comes_back=False).run()

    async def denied_by(self, url: str, limits: Limits) -> None:
        """Notes that a node rejected the token. It counts as reached, so the call can't move on to another cluster."""
        if url == self.served_by:
            self.served_by = None
        if len(self.members.given) > 1 and not self.served_by and self.identities.enclave.of.get(url, "") is None:
            health = Call("GET", _HEALTH, limits)
            with suppress(ClientError):
                await self._exchange(url, health, self.attempt(url, health, now() + min(self.timeout, _READY)))

    async def vet(self, url: str, attempt: Attempt, must_check: bool = False) -> bool:
        """Raises if the node shouldn't get the attempt's call. Returns whether that took a health check."""
        is_checked = must_check or self.members.needs_check(url, self.urls[0]) or self._may_have_changed_hands(url)
        is_checked = is_checked or (url in self.identities.of and self.identities.needs_check(url))
        if is_checked:
            health = attempt.call.aside(_HEALTH)
            answer = await self._exchange(url, health, attempt)
            if not _passes_check(answer):
                raise refusal(url, answer)
            if must_check and answer.is_cut_off and await self.better_than(url, health.limits) is not None:
                raise NotReachable(f"{url} is cut off from its cluster")
        await self._reject_if_foreign(url, attempt, is_checked)
        return is_checked

    def _may_have_changed_hands(self, url: str) -> bool:
        """Whether a learned address has been quiet for so long that a stranger may have it now."""
        return url not in self.members.given and now() - self.liveness[url].heard_at > _IN_TOUCH

    async def _reject_if_foreign(self, url: str, attempt: Attempt, may_ask: bool) -> None:
        await self._reject_if_stray(url, attempt.call.limits)
        if url not in self.identities.of:
            return
        while not self.identities.is_chosen and self.identities.of[url].is_known:
            await self._choose(attempt.call.limits, inf, url)
        if self.identities.enclave.is_outside(url):
            raise self.identities.enclave.rejection(url)
        if may_ask and self.identities.is_foreign(url):
            answer = await self._exchange(url, attempt.call.aside(_TOPOLOGY), attempt)
            self.identities.compare_peers(url, answer.body)
        if self.identities.is_foreign(url):
            raise self.identities.rejection(url)

    async def send(self, url: str, call: Call, attempt: Attempt) -> Answer:
        """Sends a call once."""
        if url in self.identities.of and (self.identities.of[url].cluster or self.identities.enclave.of[url]):
            # Even if the call gets no answer, it must not be repeated in another cluster or enclave.
            self.identities.use(url)
        # An upstream node would ignore a condition and write.
        if url in self._upstream_urls and call.needs and await self._is_still_upstream(url, attempt):
            raise unknown_call(url, call.needs)
        if call.uses_session:
            if (sessions := self._sessions.get(url)) is None:
                sessions = self._sessions.setdefault(url, Sessions(url, self.connections, self.liveness[url]))
            return await sessions.ask(call, attempt)
        return await self._request(url, call, attempt)

    async def _is_still_upstream(self, url: str, attempt: Attempt) -> bool:
        """One of our nodes may have replaced the upstream node."""
        await self._ask_aside(url, attempt.call.aside(_HEALTH), attempt)
        return url in self._upstream_urls

    async def _ask_aside(self, url: str, aside: Call, attempt: Attempt) -> Answer:
        """Sends a request that precedes the attempt's call. If it is lost, that call has still not been applied."""
        try:
            return await self._exchange(url, aside, attempt)
        except NotReachable as error:
            error._may_have_happened = False
            raise

    async def _request(self, url: str, call: Call, attempt: Attempt) -> Answer:
        send = self._exchange_key if call.path.startswith(DATA) else self._exchange
        answer = await send(url, call, attempt)
        if answer.is_from_node and call.is_expected(answer):
            return answer
        raise _rejection(url, call, answer)

    async def stream_rejection(self, url: str, call: Call, attempt: Attempt, answer: Answer) -> ClientError:
        """Returns the error for an unexpected response from `open`."""
        await self._identify(url, call, attempt, answer)
        return _rejection(url, call, answer)

    async def _exchange_key(self, url: str, call: Call, attempt: Attempt) -> Answer:
        """
        Sends an ordinary key in the path with literal slashes, because Apache rejects `%2F`. Sends a fragile key in the
        query. Upstream nodes reject that form, so they get it in the path if a probe shows that it arrives intact.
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
            await self._probe(url, key, Call("GET", probe_path, call.limits), attempt, answer)
            self._path_only.add((url, probe_path))
        path = call.path if has_odd_segment else call.path.replace("%2F", "/")
        in_path = Call(call.method, path, call.limits, call.headers, call.body, call.waits, call.changes, call.clock)
        return await self._exchange(url, in_path, attempt)

    async def _probe(self, url: str, key: str, probe: Call, attempt: Attempt, rejection: Answer) -> None:
        """Raises unless the probe reaches a node as a valid key. `rejection` is the response to the query form."""
        answer = await self._ask_aside(url, probe, attempt)
        if answer.status >= 400 and answer.status not in _NOT_UNDERSTOOD:
            raise refusal(url, answer)
        if not (answer.is_from_node or rejection.is_from_node):
            raise refusal(url, rejection)
        # Upstream nodes refuse every key with a slash, and send no code. That probe has a slash too.
        is_upstream_refusal = answer.is_from_node and answer.status == 400 and "x-repram-error" not in answer.headers
        if is_upstream_refusal and _ODD_SEGMENT.search(key):
            if "/" in key:
                raise refusal(url, answer)
            message = f'{url} is an upstream node, so a key must not be "." or ".."'
            raise with_code(Refused(message, 400), "unsendable_key")
        if not (answer.is_from_node and probe.is_expected(answer)):
            message = (
                f"{url} cannot take this key: a proxy or the node would rewrite it in the URL path. "
                "Make the proxy pass paths and queries unchanged"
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
        await self._identify(url, call, attempt, answer)
        if call.path == _HEALTH and _passes_check(answer) and url in self.identities.of:
            self.identities.enclave.heard_health(url, answer.body)
        return answer

    async def _identify(self, url: str, call: Call, attempt: Attempt, answer: Answer) -> None:
        """
        Adds the node's header if the answer comes from an upstream node that omits it. The first such answer costs a
        health check. Our own nodes always send that header, so they get no extra request.
        """
        is_health = call.path == _HEALTH and answer.status == 200
        if is_health and is_upstream_health(answer):
            self._upstream_urls.add(url)
        elif url in self._upstream_urls and (is_health or is_ours(answer)):
            self._upstream_urls.discard(url)
        if answer.is_from_node or not looks_upstream(call.path, answer):
            return
        if call.path != _HEALTH:
            await self._ask_if_upstream(url, call.aside(_HEALTH), attempt)
        if url in self._upstream_urls:
            answer.headers = {**answer.headers, "x-repram-node": ""}
            self._heard(url, call, answer)

    async def _ask_if_upstream(self, url: str, health: Call, attempt: Attempt) -> None:
        # The call has had its response. A refused connection must not make it look unsent.
        with suppress(NotReachable):
            for _ in range(_RATE_LIMITED_TRIES):
                if url in self._upstream_urls or (await self._exchange(url, health, attempt)).status != 429:
                    return
                await attempt.pause(min(1, attempt.timeout()))

    async def open(self, url: str, call: Call, attempt: Attempt) -> Tuple[Connection, Answer]:
        """Returns the response as soon as its headers arrive. Follows redirects from nodes that have been replaced."""
        target = url
        moves = 0
        members = self.members
        is_probe = call.path in _PROBES
        # Another machine may have a learned address by now, so it gets no token before it has named our cluster.
        is_anonymous = call.path == _HEALTH and url not in members.given
        while True:
            attempt.is_anonymous = is_anonymous
            attempt.members_tag = "" if is_probe or moves else members.tag_for(url)
            try:
                connection, response = await self.connections.send(target, call, attempt)
            except BaseException as error:
                self._unanswered(attempt, error)
                raise
            if (old := too_old(url, response)) is not None:
                connection.wire.close()
                self.liveness[url].heard()
                self.identities.heard_too_old(url, old)
                raise old
            if attempt.members_tag:
                self._members_asked_at = now()
                if line := response.headers.get("x-repram-members"):
                    members.heard_list(url, line)
            is_moved = moves < _MAX_MOVES and response.status in _MOVED and not (call.is_once or is_anonymous)
            place = _place_after(target, call.path_with(attempt.request_id), response) if is_moved else None
            if place is None:
                self._heard(url, call, response)
                if not is_probe and members.is_stray(url):
                    await self._discard_if_stray(url, call, connection)
                return connection, response
            connection.wire.close()
            target = place
            moves += 1

    async def _discard_if_stray(self, url: str, call: Call, connection: Connection) -> None:
        """A node can restart between two calls. Then only its answer shows that it is in another cluster."""
        try:
            await self._reject_if_stray(url, call.limits)
        except BaseException:
            connection.wire.close()
            raise

    def _heard(self, url: str, call: Call, response: Answer) -> None:
        is_given = url in self.identities.of
        # A proxy may reject health checks. Only its 5xx suggests that the node is gone.
        if not response.is_from_node:
            if response.status < 500:
                self.liveness[url].heard()
                if call.path == _HEALTH and is_given and not self.identities.of[url].is_known:
                    self.identities.heard(url, Answer(response.status, {}))
                if call.path == _HEALTH and not is_given:
                    self.members.forget_name(url)
            return
        self.has_answered = True
        self.identities.too_old.discard(url)
        self.liveness[url].heard(response.is_cut_off)
        if "x-repram-time" in response.headers or (call.path == _HEALTH and response.status == 200):
            self.members.heard_name(url, response)
            if is_given:
                self.identities.heard(url, response)
        if is_given and call.path not in _PROBES:
            self.identities.use(url)
        if len(self.members.given) > 1 and self.identities.is_chosen and self._surveyed_by != os.getpid():
            self._surveyed_by = os.getpid()
            in_background(partial(_survey, weakref.ref(self)))


def _rejection(url: str, call: Call, answer: Answer) -> ClientError:
    if call.needs and answer.is_from_node and answer.status == 404:
        return unknown_call(url, call.needs)
    return refusal(url, answer)


def _passes_check(health: Answer) -> bool:
    """A proxy may reject health checks, and pass other calls."""
    return health.status == 200 if health.is_from_node else health.status in range(400, 500)


def _survey(reference: Callable[[], Optional[Nodes]]) -> None:
    """Asks each node for its cluster and enclave while our node is still there to compare with."""
    time.sleep(_SURVEY)
    if (nodes := reference()) is not None and not nodes.is_closed:
        for url, enclave in nodes.identities.enclave.of.items():
            if enclave is None:
                in_background(partial(nodes.responds, url, Limits(), needs_new_connection=False))


def _place_after(url: str, path: str, response: Answer) -> Optional[str]:
    """
    Returns the base URL of the redirect target, if it is the same path on another node. Sending the token there leaks
    nothing, because the server that chose the target has already seen the token.
    """
    place = response.headers.get("location", "")
    # Never downgrade from HTTPS to HTTP.
    scheme = "https://" if url.startswith("https:") else ("http://", "https://")
    if not place.endswith(path) or not place.startswith(scheme):
        return None
    try:
        return base_url(place[: -len(path)])
    except BadUsage:
        return None
