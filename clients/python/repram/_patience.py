"""How long a web page waits for a cluster that has no majority."""

from __future__ import annotations

from math import inf
from typing import Callable, TypeVar

from ._clock import now
from ._errors import ClientError, NotReachable, OutcomeUnknown

_T = TypeVar("_T")

# In seconds. A cut-off node may hold a write for 5 s, and a failover takes 2 s.
TIMEOUT = 7.0
# For reads whose caller can go on without an answer.
SHORT_TIMEOUT = 0.8
# How long calls fail at once after a timeout.
_PAUSE = 1.0


def is_unanswered(error: ClientError) -> bool:
    """Whether no majority has answered. Other errors concern the key or the settings."""
    return isinstance(error, (NotReachable, OutcomeUnknown)) or error.code in ("unavailable", "proxy_failed")


class Patience:
    """
    A page makes one call after another, so its timeouts would add up until the server kills the worker. After a call
    has gone unanswered, calls that would wait no longer therefore fail at once, for a moment.
    """

    def __init__(self) -> None:
        self._answered_at = -inf
        # The time at which the last unanswered call failed, by its timeout.
        self._failed_at = {SHORT_TIMEOUT: -inf, TIMEOUT: -inf}

    def run(self, call: Callable[[], _T], timeout: float) -> _T:
        began = now()
        failed_at = max(self._failed_at[timeout], self._failed_at[TIMEOUT])
        if failed_at > max(began - _PAUSE, self._answered_at):
            raise NotReachable("the cluster has just failed to answer another call; run 'repram-node status'")
        try:
            result = call()
        except ClientError as error:
            # If another thread got an answer meanwhile, the cluster is only slow.
            if is_unanswered(error) and self._answered_at < began:
                self._failed_at[timeout] = now()
            raise
        self._answered_at = now()
        return result
