"""Ends a wait that has overrun its deadline, if no node reaches a majority."""

from __future__ import annotations

from dataclasses import replace
from math import inf
from typing import Callable

from ._calls import Calls
from ._clock import now
from ._errors import ClientError
from ._io import Limits, in_background, run_blocking
from ._request import Call

# Seconds from a wait's deadline to the first majority check, and between checks.
_INTERVAL = 1

Probe = Callable[[], Call]


class _MajorityCheck:
    """Concurrent waits share one check, because thousands may overrun together."""

    def __init__(self) -> None:
        self._next_at = self._failed_at = -inf

    def has_failed_since(self, due: float, calls: Calls, probe: Probe) -> bool:
        if self._failed_at < due and now() >= max(due, self._next_at) and (url := calls.nodes.cut_off_node()):
            # The limit matters only if the thread fails to start.
            self._next_at = now() + calls.nodes.timeout
            in_background(lambda: self._read(url, calls, probe))
        return self._failed_at >= due

    def _read(self, url: str, calls: Calls, probe: Probe) -> None:
        """A node that is merely stalling also says that it is cut off, but it can still read from a majority."""
        # This thread has no event loop, even if the caller has one.
        nodes, blocking = calls.nodes, Limits().io
        try:
            if run_blocking(nodes.better_than(url, replace(calls.open, io=blocking))) is None:
                read = probe()
                limits = replace(read.limits, io=blocking)
                run_blocking(nodes.ask(replace(read, limits=limits, is_optional=True), [url]))
        except ClientError as error:
            if error.code == "unavailable":
                self._failed_at = now()
        finally:
            self._next_at = now() + _INTERVAL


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
