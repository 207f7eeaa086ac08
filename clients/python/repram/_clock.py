"""Measures time."""

from __future__ import annotations

import sys
import time

# `time.monotonic()` stops during suspend on Linux and macOS.
_CLOCK: int = getattr(time, "CLOCK_BOOTTIME", getattr(time, "CLOCK_MONOTONIC", 0))


def now() -> float:
    """Returns seconds on a monotonic clock that keeps running while the machine is suspended."""
    return time.monotonic() if sys.platform == "win32" else time.clock_gettime(_CLOCK)
