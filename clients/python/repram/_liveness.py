"""Decides whether a node responds."""

from __future__ import annotations

import os
import threading
import weakref
from contextlib import suppress
from functools import partial
from math import inf
from typing import Callable, Collection, Dict, List, Optional, Protocol, Tuple

from ._clock import CallClock, now
from ._errors import Ended, TimeUp
from ._io import POLL, TICK, Limits, in_background, run_blocking

# While only long polls are open, a quiet node is pinged after this many seconds. With one node, there is no hurry.
_PING = 0.5
_PING_ALONE = 5

# Seconds after a response was due until we send a health check, fail over, and fail the calls.
CHECK = 0.5
LEAVE = 1
FAIL = 10

# The interval between health checks doubles up to this many seconds.
_RECHECK = 2

# An inquiry continues for this many seconds after a call last needed it, so that a slow node has time to respond.
_LINGER = 3


class Unresponsive(TimeUp):
    """The reason that calls end on a silent node."""

    def __init__(self, has_other: bool, message: str = ""):
        super().__init__(message or f"the node has been unresponsive for {LEAVE if has_other else FAIL} s")
        self.has_other = has_other


class Cluster(Protocol):
    urls: Tuple[str, ...]
    can_fail_over: bool
    is_closed: bool

    def responds(self, url: str, limits: Limits, needs_new_connection: bool) -> bool: ...
    async def find_spare(self, failed: Collection[str], limits: Limits) -> Optional[str]: ...
    def move(self, silent: str, responding: str) -> None: ...
    def move_to_majority(self, cut_off: str) -> bool: ...


class Liveness:
    """
    Knows whether one node responds. A slow call alone proves nothing, since a write may be waiting for its quorum. So
    any response counts for all open calls, and a quiet node gets a health check.

    Waiting calls `consult` this object, which starts one inquiry for all of them. The inquiry has its own thread, so it
    outlives a cancelled call. There is no lock and no list of calls that a fork or a signal handler could corrupt.
    """

    def __init__(self, url: str, cluster: Callable[[], Optional[Cluster]]):
        self._url = url
        self._cluster = cluster
        self.heard_at = -inf
        self._left_at = self._failed_at = self._left_for_majority_at = -inf
        self.is_cut_off = False
        # The running inquiry by process id, because a forked child has none of its parent's threads.
        self._inquiries: Dict[int, object] = {}
        self._started_at = self._needed_at = -inf

    def heard(self, is_cut_off: bool = False) -> None:
        self.is_cut_off = is_cut_off
        self.heard_at = now()

    @property
    def has_others(self) -> bool:
        cluster = self._cluster()
        return cluster is not None and cluster.can_fail_over

    @property
    def was_left(self) -> bool:
        """Whether the client has moved to another node, and this node hasn't responded since."""
        return self._left_at > self.heard_at

    @property
    def is_silent(self) -> bool:
        """Whether even a health check is late."""
        return os.getpid() in self._inquiries and now() - self.heard_at > (CHECK + LEAVE) / 2

    def consult(self, began: float, waited: float, held: float, stays: bool) -> float:
        """
        Raises `Unresponsive` if a call that `began` at that time must end. Otherwise returns the seconds until it
        should ask again. The call has `waited` for data, and the node may take `held` seconds before any is due.
        """
        if self._left_at > max(began, self.heard_at) and not stays:
            raise Unresponsive(has_other=True)
        if self._left_for_majority_at > began and waited > held and not stays:
            raise Unresponsive(has_other=True, message="the node is cut off from its cluster")
        if self._failed_at > max(began + FAIL, self.heard_at):
            raise Unresponsive(has_other=False)
        if waited < POLL and not self._inquiries:
            return TICK
        quiet = now() - self.heard_at
        has_others = self.has_others
        to_check = CHECK - min(waited - held, quiet)
        to_ping = (_PING if has_others else _PING_ALONE) - min(waited, quiet)
        if min(to_check, to_ping) < POLL:
            self.suspect(CHECK if to_check < POLL else 0)
        elif not self.is_silent:
            return min(to_check, to_ping, TICK)
        return POLL if self.is_silent and has_others and not stays else TICK

    def suspect(self, overdue: float = CHECK) -> None:
        """Starts an inquiry, or keeps it going. Also serves calls that end too soon to tell that their node hangs."""
        self._needed_at = now()
        cluster = self._cluster()
        if cluster is not None and os.getpid() not in self._inquiries and now() >= self._started_at + POLL:
            self._started_at = now()
            in_background(partial(self._run, cluster, overdue, self.heard_at))

    def _run(self, cluster: Cluster, overdue: float, heard_at: float) -> None:
        pid = os.getpid()
        limits = Limits()
        if self._inquiries.setdefault(pid, limits) is limits:
            try:
                self._inquire(cluster, overdue, heard_at, limits)
            finally:
                limits.stop.set()
                del self._inquiries[pid]

    def _inquire(self, cluster: Cluster, overdue: float, heard_at: float, limits: Limits) -> None:
        """Sends health checks until the node responds, or no call needs to know."""
        clock = CallClock()
        news = threading.Event()
        due = clock.now() - overdue
        next_check = overdue
        responding: List[str] = []

        def check(url: str, is_overdue: bool) -> None:
            # If a call's connection was dropped, the idle ones may have been dropped with it.
            if cluster.responds(url, limits, needs_new_connection=is_overdue):
                if url != self._url:
                    responding.append(url)
                news.set()
                # A node that is cut off responds, but holds every call that needs a quorum until it times out.
                if url == self._url and self.is_cut_off and cluster.move_to_majority(url):
                    self._left_for_majority_at = now()

        def check_spares() -> None:
            # The given URLs get a head start.
            since = now()
            with suppress(Ended):
                run_blocking(limits.pause(CHECK if len(cluster.urls) > 1 else 0))
                is_needed = not responding and self._left_at < since
                if is_needed and (url := run_blocking(cluster.find_spare([self._url], limits))):
                    responding.append(url)
                    news.set()

        needed_at = self._needed_at
        end = clock.now() + _LINGER
        while self.heard_at == heard_at and clock.now() < end and not cluster.is_closed:
            if responding:
                cluster.move(self._url, responding[0])
                responding.clear()
                self._left_at = now()
            began = clock.now()
            if began >= due + FAIL:
                self._failed_at = now()
            if began >= due + next_check:
                for url in dict.fromkeys((self._url, *(cluster.urls if next_check >= LEAVE else ()))):
                    in_background(partial(check, url, next_check > 0))
                if next_check >= LEAVE:
                    in_background(check_spares)
                next_check += min(max(next_check, CHECK), _RECHECK)
            news.wait(min(POLL, max(0, due + next_check - began)))
            news.clear()
            clock.waited(began, POLL)
            if self._needed_at != needed_at:
                needed_at = self._needed_at
                end = clock.now() + _LINGER


class Livenesses(Dict[str, Liveness]):
    """Each node's `Liveness`, created on first use."""

    def __init__(self, cluster: Cluster):
        # A cycle would keep the sockets of a dropped client open until the next garbage collection.
        self._cluster = weakref.ref(cluster)

    def __missing__(self, url: str) -> Liveness:
        return self.setdefault(url, Liveness(url, self._cluster))
