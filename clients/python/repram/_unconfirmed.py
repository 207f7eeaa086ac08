"""Remembers the plain writes that got 202 or no answer, so that a later delete can outrank them."""

from __future__ import annotations

import math
import os
import threading
from collections import OrderedDict
from typing import Dict, Optional

from ._clock import now

# With the longest keys, a full table takes about 40 MiB.
MAX_KEYS = 10_000

# A node's default TTL, and its default `--min-ttl`.
_DEFAULT_TTL = 3600
_USUAL_MIN_TTL = 300


def assumed_ttl(asked: Optional[int], is_exact: bool) -> int:
    """Estimates the TTL that a node has granted to a plain write, if the node didn't say."""
    if asked is None:
        return _DEFAULT_TTL
    return asked if is_exact else max(asked, _USUAL_MIN_TTL)


class UnconfirmedWrites:
    """
    Such a write may be on a node that the voters can't reach. Its key stays here until the write expires. A later write
    doesn't settle it, because a delete of that later write would leave a deletion that may be purged or expire too
    early.
    """

    def __init__(self) -> None:
        # When each key's writes have expired. The latest write comes last.
        self._until: OrderedDict[str, float] = OrderedDict()
        # Each process has its own lock, because a fork could inherit one that is taken.
        self._locks: Dict[int, threading.RLock] = {}

    def add(self, key: str, ttl: int, stored_by: float = 0) -> None:
        """`stored_by` is the latest time at which a node may store the write, if that is in the future."""
        with self._locks.setdefault(os.getpid(), threading.RLock()):
            if key not in self._until and len(self._until) >= MAX_KEYS:
                self._make_room()
            self._until[key] = max(max(now(), stored_by) + ttl, self._until.get(key, 0))
            self._until.move_to_end(key)

    def seconds_left(self, key: str) -> int:
        """Returns how much longer an unconfirmed write to the key may live, or 0 if there is none."""
        until = self._until.get(key)
        return 0 if until is None else max(0, math.ceil(until - now()))

    def _make_room(self) -> None:
        """Drops the expired keys, and then the oldest. Freeing a tenth at once keeps the scans rare."""
        moment = now()
        for key, until in list(self._until.items()):
            if until <= moment:
                self._until.pop(key, None)
        while len(self._until) > 0.9 * MAX_KEYS:
            self._until.popitem(last=False)
