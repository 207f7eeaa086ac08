"""Ends a wait that has overrun its deadline, if no node reaches a majority."""

from __future__ import annotations

from concurrent import futures
from dataclasses import replace
from math import inf
from typing import Callable

from ._calls import Calls
from ._clock import now
from ._errors import ClientError
from ._io import Limits, in_background, in_thread, run_blocking
from ._request import Call

# Seconds from a wait's deadline to the first majority check, and between checks.
_INTERVAL = 1

# A node takes its whole write timeout to refuse a read, which is too long for a short wait. So a read counts as failed
# once the node has answered this many health checks instead, each after a pause, and each with the cut-off mark.
_HEALTH_CHECKS = 3
_PAUSE = 0.5

Probe = Callable[[], Call]


class _MajorityCheck:
    """Concurrent waits share one check, because thousands may overrun together."""

    def __init__(self) -> None:
        self._next_at = self._failed_at = -inf

    def has_failed_since(self, due: float, calls: Calls, probe: Probe) -> bool:
        if self._failed_at < due and now() >= max(due, self._next_at) and (url := calls.nodes.cut_off_node()):
            # The limit matters only if the thread fails to start.
            self._next_at = now() + calls.nodes.timeout
            in_background(lambda: self._check(url, calls, probe))
        return self._failed_at >= due

    def _check(self, url: str, calls: Calls, probe: Probe) -> None:
        nodes = calls.nodes
        try:
            # The search and the read both wait for frozen nodes, so they run together.
            moving = in_thread(lambda: nodes.move_to_majority(url), or_here=True)
            # If an earlier search has failed, the first call only starts a new one.
            if _cannot_read(url, calls, probe) and not (moving.result() or nodes.move_to_majority(url)):
                self._failed_at = now()
        finally:
            self._next_at = now() + _INTERVAL


def _cannot_read(url: str, calls: Calls, probe: Probe) -> bool:
    """
    A node that is merely stalling also says that it is cut off, but it can still read from a majority. Counting its
    answers instead of time leaves room for a slow line, and for a node that pauses.
    """
    nodes = calls.nodes
    # These threads have no event loop, even if the caller has one.
    limits = Limits()
    read = replace(probe(), limits=limits, is_optional=True)
    reading = in_thread(lambda: run_blocking(nodes.ask(read, [url])), or_here=True)
    try:
        for _ in range(_HEALTH_CHECKS):
            if futures.wait([reading], _PAUSE).done:
                break
            if calls.open.stop.is_set() or not (nodes.responds(url, limits, False) and nodes.liveness[url].is_cut_off):
                return False
        if not reading.done():
            return True
        error = reading.exception()
        return isinstance(error, ClientError) and error.code == "unavailable"
    finally:
        limits.stop.set()


def while_majority(calls: Calls, limits: Limits, probe: Probe, end: float) -> Limits:
    """
    Returns limits that stop a wait once it has overrun its `end`, and no node reaches a majority. Time alone would be
    no proof: a slow cluster or a failover can delay a request for seconds.

    `probe` returns a read that needs a majority.
    """
    if end == inf:
        return limits
    check = calls.shared(_MajorityCheck)
    return replace(limits, gives_up=lambda: check.has_failed_since(end + _INTERVAL, calls, probe))
