"""Keeps an abandoned attempt from undoing later calls. See "Repeated calls" in src/consensus/README.md."""

from __future__ import annotations

import time
from math import inf
from typing import Callable, NamedTuple, Optional, Set

from ._clock import now

# An attempt's usual deadline, in seconds. It is below `LEAVE`, so it has passed before a failover.
_WINDOW = 0.9

# The maximum window after a slow success.
_BUSY_WINDOW = 3.5

# How far our estimate of the cluster time may be ahead before a node refuses the attempt.
_TOLERANCE_MS = 1000

# An unanswered attempt that lies further in the future had a wrong clock, and isn't waited for.
_MAX_AHEAD_MS = 10_000

# The assumed speeds of large uploads, in bytes per second. A long deadline delays a failover, but a short one repeats
# the upload.
_SPEED_WITH_FAILOVER = 250_000
_SPEED_ALONE = 25_000
_SMALL_BYTES = 16 * 1024


class Deadline(NamedTuple):
    """The span of cluster time in which one attempt may take effect."""

    from_ms: int
    until_ms: int
    end: float
    """When the span ends, on the clock of `now`."""

    @property
    def start(self) -> float:
        return self.end - (self.until_ms - self.from_ms) / 1000


class Deadlines:
    """
    Gives each attempt of a change its deadline. After an unanswered attempt, later spans start after its span, so it
    can't overtake them. A wrong estimate of the time only costs a refusal.

    Threads share this without a lock, because a fork or a signal handler could leave a lock taken forever.
    """

    def __init__(self, can_fail_over: bool):
        self.can_fail_over = can_fail_over
        # The cluster time minus `now()`, in seconds. The wall clock stands in until a node has reported its time.
        self._offset: Optional[float] = None
        # The earliest time that a node has reported, or 0. A span with a request id never starts before it, because a
        # new cluster can't settle a repeat whose first attempt may be older than the cluster. Other spans ignore it,
        # because a node whose time lags would refuse them.
        self._earliest_ms = 0
        # The cluster times just after unanswered attempts. Each new attempt drops all but the latest. With a single
        # number, one thread could overwrite another thread's later time.
        self._floors: Set[int] = set()
        self._window = _WINDOW
        self._needed_at = 0.0

    @property
    def is_guessing(self) -> bool:
        """True until a node has reported its time."""
        return self._offset is None

    def heard(self, cluster_ms: int) -> None:
        self._offset = cluster_ms / 1000 - now()
        self._earliest_ms = min(self._earliest_ms or cluster_ms, cluster_ms)

    def stopwatch(self) -> Callable[[], float]:
        """Returns a function that gives the seconds since this call, even if only the nodes have noticed a pause."""
        start = now()
        wall = time.time()
        offset = self._offset

        def elapsed() -> float:
            unnoticed = 0 if offset is None or self._offset is None else max(0, self._offset - offset)
            return max(now() - start + unnoticed, time.time() - wall)

        return elapsed

    def next(self, size: int, timeout: float, limit: float = inf, has_request_id: bool = False) -> Deadline:
        """The span ends within `limit` seconds. If that is negative, it has already ended."""
        now_ms = self._estimate()
        speed = _SPEED_WITH_FAILOVER if self.can_fail_over else _SPEED_ALONE
        seconds = min(self._window + max(0, size - _SMALL_BYTES) / speed, max(0, timeout), limit)
        from_ms = max(self._floor(now_ms), self._earliest_ms if has_request_id else 0, now_ms - _TOLERANCE_MS)
        return Deadline(from_ms, now_ms + int(seconds * 1000), now() + seconds)

    def waited_out(self, deadline: Deadline) -> None:
        self._floors.add(deadline.until_ms + 1)

    def met(self, took: float) -> None:
        """A call that only just made it gives the next attempts more time, since a refusal would repeat their work."""
        self._allow(min(max(self._window, _BUSY_WINDOW), max(_WINDOW, 2 * took)))

    def missed(self, took: float) -> float:
        """Gives the next attempts enough time for a slow line or a busy node. Returns the pause before the next."""
        self._allow(max(_WINDOW, 2 * took))
        now_ms = self._estimate()
        return max(0, self._floor(now_ms) - now_ms) / 1000

    def _allow(self, window: float) -> None:
        """Quick and slow calls come mixed, so the window shrinks only if no call has needed it for twice its length."""
        if window >= self._window or now() - self._needed_at >= 2 * self._window:
            self._window = window
            self._needed_at = now()

    def _estimate(self) -> int:
        return max(0, int(1000 * (time.time() if self._offset is None else now() + self._offset)))

    def _floor(self, now_ms: int) -> int:
        floors = self._floors.copy()
        latest = max((floor for floor in floors if floor <= now_ms + _MAX_AHEAD_MS), default=0)
        self._floors.difference_update(floors - {latest})
        return latest
