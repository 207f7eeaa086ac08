"""Reports that a node granted a different TTL than a call asked for."""

from __future__ import annotations

import logging
from typing import Dict, Literal, Optional, Tuple

Kind = Literal["value", "counter", "task", "lease", "result", "limit"]

_SUBJECTS = {
    "value": "TTL of",
    "counter": "TTL of counter",
    "task": "TTL of task",
    "lease": "lease on task",
    "result": "result TTL of task",
    "limit": "time limit of task",
}
_LIMITS = {"raised": "--min-ttl", "cut": "--max-ttl"}


def adjustment(asked: Optional[int], given: int) -> Optional[str]:
    if asked is None or asked == given:
        return None
    return "raised" if given > asked else "cut"


class TtlWarnings:
    """Logs changed TTLs, because few programs look at the result of a call."""

    def __init__(self) -> None:
        # Each kind of call warns once about each of the two limits.
        self._reported: Dict[Tuple[Kind, str], object] = {}

    def check(self, kind: Kind, name: str, asked: Optional[int], given: int) -> None:
        how = adjustment(asked, given)
        if how is None:
            return
        # `setdefault` is atomic, so only one thread warns. A lock could stay taken after a fork.
        if self._reported.setdefault((kind, how), ours := object()) is ours:
            # Not `warnings.warn`, which can be set to raise, although the call has succeeded.
            message = "repram: the node %s the %s %r from %d s to %d s (see its %s)"
            logging.getLogger("repram").warning(message, how, _SUBJECTS[kind], name, asked, given, _LIMITS[how])
