"""A request, its response, and the timeouts of one attempt."""

from __future__ import annotations

import re
from dataclasses import dataclass, field
from math import inf
from typing import Awaitable, Callable, Mapping, Optional

from ._cipher import MARKER
from ._clock import CallClock
from ._deadlines import Deadline
from ._earlier_nodes import code_of_refusal
from ._errors import TimeUp
from ._io import Limits
from ._results import Entry

# Compressing proxies turn the ETag "a-b" into W/"a-b" or "a-b-gzip".
_ALTERED_TAG = re.compile(r'(?:W/)?"([0-9a-z]+-[0-9a-z]+)(?:[-;][^"]*)?"')

# The query string of a quorum read.
QUORUM = "?consistency=quorum"


@dataclass
class Answer:
    """A node's response. Header names are in lower case."""

    status: int
    headers: Mapping[str, str]
    body: bytes = b""

    def whole(self, name: str, default: int = 0) -> int:
        text = self.headers.get(name, "")
        return int(text) if text.isdigit() and text.isascii() else default

    @property
    def version(self) -> str:
        """Older nodes send no ETag, so the write time serves as the version."""
        tag = self.headers.get("etag") or self.headers.get("x-created-at") or ""
        found = _ALTERED_TAG.fullmatch(tag)
        return f'"{found[1]}"' if found else tag

    @property
    def is_from_node(self) -> bool:
        return "x-repram-node" in self.headers

    @property
    def is_cut_off(self) -> bool:
        """Whether the node said that it can't reach a majority of its cluster. It may be missing writes."""
        return "x-repram-cut-off" in self.headers

    @property
    def words(self) -> str:
        return self.body[:600].decode(errors="replace").strip()

    @property
    def code(self) -> str:
        """The error code, if this is a node's refusal."""
        if self.status < 400 or not self.is_from_node:
            return ""
        return code_of_refusal(self.status, self.headers.get("x-repram-error"), self.words)

    def entry(self, key: str) -> Entry:
        created = self.headers.get("x-created-at", "")
        ttl, expires_in = self.whole("x-original-ttl"), self.whole("x-remaining-ttl")
        return Entry(key, self.body, ttl, expires_in, self.version, created, self.body.startswith(MARKER))


@dataclass
class Call:
    method: str
    path: str
    """Includes the query string."""
    limits: Limits
    headers: Mapping[str, str] = field(default_factory=dict)
    body: Optional[bytes] = None
    waits: float = 0
    """How long the node may hold a long poll, in seconds. This time doesn't count toward the timeout."""
    changes: str = ""
    """
    The key, if this is a conditional write, a delete or an increment. These calls must not be applied twice, so they
    fail over to another node only if the first attempt certainly had no effect.
    """
    clock: CallClock = field(default_factory=CallClock)
    feature: str = ""
    """'counters' or 'queues'. The voters decide these calls, and earlier releases don't have them."""
    has_fallback: bool = False
    """The caller can do without an exact TTL, so the call spends no time on finding an upgraded node."""
    needs_outcomes: bool = False
    """The call uses a part of queues that release 0.3 doesn't have."""
    met_outdated: bool = False
    """Whether a node has rejected the call for that reason."""
    sent_to: str = ""
    sent_at: float = 0
    """Where and when the request was last sent."""
    is_in_doubt: bool = False
    """Whether an attempt that failed may still have been applied."""
    is_guarded: bool = False
    """The call needs a version or a lease that ends with it, so it can be repeated before its deadline has passed."""

    @property
    def has_deadline(self) -> bool:
        return self.method in ("PUT", "DELETE") or (self.method == "POST" and self.feature != "")

    def health_check(self) -> Call:
        return Call("GET", "/v1/health", self.limits, clock=self.clock)

    def is_worth_repeating(self, answer: Answer) -> bool:
        """
        Whether another node may give a better answer than one that is cut off. An answer that a quorum gave is final. A
        long poll isn't repeated here, because only its caller knows how much longer to wait.
        """
        return answer.status != 201 and not (self.changes or self.feature or self.waits or self.path.endswith(QUORUM))

    def is_expected(self, answer: Answer) -> bool:
        """Whether the response is returned to the caller instead of being treated as an error."""
        if self.method == "PUT":
            return answer.status in ((200, 201, 412) if self.changes else (201, 202))
        if self.method == "POST":
            if self.feature and answer.code in ("result_too_large", "result_not_stored"):
                return True
            return answer.status in ((200, 201, 409) if self.feature else (200,))
        if self.method == "DELETE":
            return answer.status in (200, 404, 412)
        # A 404 with a body means an unknown path rather than a missing key.
        has_words = answer.whole("content-length") > 0 if self.method == "HEAD" else answer.body != b""
        return answer.status in (200, 304) or (answer.status == 404 and not has_words)


class Attempt:
    """
    Timeouts for one attempt on one node. It fails at `end`, or if the node is unresponsive for `patience`. All times
    are on the call's clock.
    """

    def __init__(
        self,
        call: Call,
        end: float,
        patience: float = inf,
        is_well: Optional[Callable[[Attempt, float], Awaitable[bool]]] = None,
    ):
        self.end = end
        self.patience = patience
        self.call = call
        # When to give up on the connection, but not on the node.
        self.connection_end = inf
        self.needs_new_connection = False
        # The deadline of a request that was sent, and may still take effect.
        self.open: Optional[Deadline] = None
        self._start = call.clock.now()
        self._seconds = end - self._start
        self._is_well = is_well

    def timeout(self) -> float:
        """Returns how much longer the client will wait for a response. Unlike `left`, it never raises."""
        clock, limits = self.call.clock, self.call.limits
        until = max(limits.until - clock.stalled, self._start + limits.grace)
        return min(self.end, self.connection_end, until) - clock.now()

    async def pause(self, seconds: float) -> None:
        """Returns early if the caller cancels the call."""
        clock, limits = self.call.clock, self.call.limits
        if seconds > 0:
            began = clock.now()
            await limits.io.wait(limits.stop, seconds)
            clock.waited(began, seconds)

    def left(self) -> float:
        moment, limits = self.call.clock.now(), self.call.limits
        until = limits.until - self.call.clock.stalled
        if (moment >= until or limits.stop.is_set()) and moment >= self._start + limits.grace:
            limits.check()
        if moment >= self.end:
            raise TimeUp(f"no response within {self._seconds:.1f} s")
        if moment >= self.connection_end:
            raise OSError("the connection stopped responding")
        return max(0.001, min(self.end, self.connection_end, until) - moment)

    async def silent(self, since: float) -> float:
        """Checks whether a quiet node has hung, and raises if so. Returns when the node was last known to be alive."""
        if self._is_well is None or self.call.clock.now() - since < self.patience / 2:
            return since
        if await self._is_well(self, since):
            return self.call.clock.now()
        raise TimeUp(f"the node has been unresponsive for {self.patience:g} s")
