"""Measures time."""

from __future__ import annotations

import sys
import time

# `time.monotonic()` stops during suspend on Linux and macOS.
_CLOCK: int = getattr(time, "CLOCK_BOOTTIME", getattr(time, "CLOCK_MONOTONIC", 0))


def now() -> float:
    """Returns seconds on a monotonic clock that keeps running while the machine is suspended."""
    return time.monotonic() if sys.platform == "win32" else time.clock_gettime(_CLOCK)


# What a node has said about a value is checked again once it is this many seconds old. TTLs are whole seconds.
STALE_ANSWER = 2

# A wait that ends this many seconds late shows that the program stalled.
_LATE = 0.25

# Such a wait counts as this many seconds, so that a call still times out in a program that keeps stalling.
_STALLED_WAIT = 0.1


class CallClock:
    """
    Measures the timeouts of one call. It leaves out the time in which this program couldn't listen, because its event
    loop was blocked or its process was paused. That time says nothing about the node.
    """

    stalled = 0.0

    def now(self) -> float:
        return now() - self.stalled

    def waited(self, began: float, seconds: float) -> None:
        """Reports the end of a wait that started at `began` on this clock, and should have taken at most `seconds`."""
        took = self.now() - began
        if took > seconds + _LATE:
            self.stalled += took - _STALLED_WAIT
