"""
Decides whether, when and where a call is sent again. The JavaScript client has the same two functions. Both are tested
against test/support/retry-cases.json, which also explains the kinds and the faults. Times are in seconds.
"""

from __future__ import annotations

from math import inf
from typing import Literal, NamedTuple, Union

Kind = Literal["read", "put", "change", "exclusive", "queue"]

Fault = Literal[
    "needs-http",
    "unsent",
    "late",
    "busy",
    "blocked",
    "elsewhere",
    "denied",
    "refused",
    "closed",
    "broken",
    "timeout",
    "silent",
    "all-silent",
    "unknown",
]

FirstStep = Literal["send", "send-with-id", "check", "skip"]

# The pause between the repeats of a call in doubt.
AGAIN = 0.2

# How often to ask again during a block, because it can end early.
_BLOCK_POLL = 1

# How long nodes remember a result, counted from the start of the first attempt's deadline.
_RECEIPT = 10

# How long after its first attempt in doubt an `add` with a generated id may still take effect. Nodes remember a
# finished task for at least 60 s. After that, a repeat would add it again.
REPEAT_ADD = 55

# With less time than this, an attempt could turn a clear refusal into an unknown outcome.
_SHORT = 0.5

# After missing this many deadlines on a node, a change tries the other nodes, and pauses before it comes back.
_MAX_MISSES = 8


class BeforeAttempt(NamedTuple):
    kind: Kind
    is_in_doubt: bool
    """Whether an attempt may have taken effect."""
    doubt_age: float
    """The age of the first attempt in doubt, counted from the start of its deadline."""
    left: float
    is_known: bool
    """Whether the node has answered a health check or a deadline."""
    may_check: bool
    was_busy: bool
    """Whether this node has answered this call with 'busy' or 'blocked'."""
    was_denied: bool
    """Whether any node has rejected this call's token."""
    add_age: float
    """For an `add` with a generated id: the time since its first attempt in doubt, including sleep. Otherwise 0."""


class AfterFault(NamedTuple):
    kind: Kind
    is_in_doubt: bool
    """Includes the attempt that has just failed."""
    doubt_age: float
    left: float
    fault: Fault
    times: int
    """How often this call had the same fault on this node before."""
    was_heard: bool
    has_others: bool
    took: float
    retry_after: float
    was_denied: bool


class Step(NamedTuple):
    """
    'again' sends to the same node at once. 'later' tries the other nodes, and this node again after the pause. 'next'
    tries only the other nodes.
    """

    step: Literal["again", "later", "next", "fail"]
    pause: float = 0


_AGAIN = Step("again")
_NEXT = Step("next")
_FAIL = Step("fail")


def can_be_in_doubt(kind: Kind) -> bool:
    return kind not in ("read", "put")


def _has_receipt(state: Union[BeforeAttempt, AfterFault]) -> bool:
    """Whether a node can still recognize a repeat of the call."""
    return state.is_in_doubt and state.doubt_age < _RECEIPT


def first_step(state: BeforeAttempt) -> FirstStep:
    """Decides how to send a call to a node. After 'check', ask for the node's health and call this again."""
    if not can_be_in_doubt(state.kind):
        return "send"
    if state.add_age >= REPEAT_ADD:
        return "skip"
    if not state.is_in_doubt and state.was_busy and state.left < _SHORT:
        return "skip"
    # A silent node must not turn a wrong token into an unknown outcome.
    if not state.is_in_doubt and state.was_denied and state.may_check:
        return "check"
    if state.kind == "queue":
        return "send"
    if state.is_in_doubt and not _has_receipt(state):
        return "send" if state.kind == "exclusive" else "skip"
    # The check brings the cluster time, and keeps the change from a node that is too old.
    return "check" if state.may_check and not state.is_known else "send-with-id"


def next_step(state: AfterFault) -> Step:
    """Decides what follows a failed attempt."""
    fault = state.fault
    is_in_doubt = state.is_in_doubt
    if fault == "refused":
        return _FAIL
    if state.kind == "change" and is_in_doubt and not _has_receipt(state):
        return _FAIL
    if fault == "denied":
        return _NEXT
    if fault == "needs-http":
        return _AGAIN
    if fault == "late" and state.times + 1 < _MAX_MISSES and state.left > min(state.took, _SHORT):
        return _AGAIN
    # Behind one URL, each attempt may reach a node with another time. Their times soon agree again.
    if fault == "late" and state.left > AGAIN + _SHORT:
        return Step("later", AGAIN)
    if fault in ("busy", "blocked"):
        return _when_busy(state)
    return _in_doubt(state) if is_in_doubt else _without_doubt(state)


def _when_busy(state: AfterFault) -> Step:
    # A node that names no delay may be stopping or electing a coordinator. That is worth waiting for only in doubt.
    if state.retry_after == inf:
        return Step("later", AGAIN) if state.is_in_doubt else _NEXT
    if state.retry_after >= state.left:
        return _NEXT
    return Step("later", _BLOCK_POLL if state.fault == "blocked" else state.retry_after)


def _without_doubt(state: AfterFault) -> Step:
    fault = state.fault
    times = state.times
    if fault == "all-silent":
        return _FAIL
    if fault == "closed" and times < 2:
        return _AGAIN
    # A connection goes stale when its node restarts, and we only find out by using it.
    if fault == "broken" and times == 0 and state.was_heard:
        return _AGAIN
    # The token is probably wrong, and the caller should learn that soon.
    if state.was_denied:
        return _NEXT
    # The node may be fine. It also reports an unknown outcome when another change has overtaken a slow put.
    if state.kind == "put" and fault == "unknown" and times == 0:
        return Step("later")
    # The node may have stalled only briefly, and the others may fail.
    return Step("later") if fault in ("timeout", "silent") and times == 0 and state.has_others else _NEXT


def _in_doubt(state: AfterFault) -> Step:
    # The node may be restarting, and the other voters still have the result.
    if state.fault == "unsent" and _has_receipt(state):
        return Step("later", AGAIN)
    had_no_effect = state.fault in ("unsent", "elsewhere", "late")
    # A call on a queue waits for a node to come back, because its task would be lost or run twice.
    if state.kind == "queue" and had_no_effect:
        return Step("later", AGAIN)
    if state.kind != "queue" and (had_no_effect or state.fault == "all-silent"):
        return _NEXT
    return Step("later", 0 if state.times == 0 else AGAIN)
