"""A request, its response, and the timeouts of one attempt."""

from __future__ import annotations

import re
from dataclasses import dataclass, field
from math import inf
from typing import Callable, Mapping, NamedTuple, Optional

from ._cipher import MARKER
from ._clock import STALE_ANSWER, CallClock, now
from ._deadlines import Deadline, Deadlines
from ._error_codes import code_of_refusal
from ._errors import NO_MAJORITY, ClientError, TimeUp
from ._io import POLL, TICK, Limits
from ._liveness import CHECK, Liveness
from ._results import Entry
from ._retry_policy import REPEAT_ADD, Kind

# Compressing proxies turn the ETag "a-b" into W/"a-b" or "a-b-gzip".
_ALTERED_TAG = re.compile(r'(?:W/)?"([0-9a-z]+-[0-9a-z]+)(?:[-;][^"]*)?"')

# The query string of a quorum read.
QUORUM = "?consistency=quorum"

# Asks a read to see every confirmed change. A node that can't promise that uses its own copy.
CURRENT = "current=true"


def with_parameter(path: str, parameter: str) -> str:
    return f"{path}{'&' if '?' in path else '?'}{parameter}"


@dataclass
class Answer:
    """A node's response. Header names are in lower case."""

    status: int
    headers: Mapping[str, str]
    body: bytes = b""
    age: float = 0
    """How long the response may have waited while this program slept or stalled, in seconds."""

    def aged(self, expires_in: int) -> int:
        return expires_in if self.age < STALE_ANSWER else max(0, expires_in - int(self.age))

    def whole(self, name: str, default: int = 0) -> int:
        text = self.headers.get(name, "")
        return int(text) if text.isdigit() and text.isascii() else default

    @property
    def version(self) -> str:
        """Upstream nodes send no ETag, so the write time serves as the version."""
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
    def is_upstream_write(self) -> bool:
        """Whether an upstream node has answered this write. Those report the TTL only on reads."""
        return "x-original-ttl" not in self.headers

    @property
    def is_unconfirmed(self) -> bool:
        """Whether this write lacks its quorum, and the node hasn't said that it can't promise confirmed writes."""
        return self.status == 202 and "x-repram-weak" not in self.headers

    @property
    def words(self) -> str:
        return self.body[:600].decode(errors="replace").strip()

    @property
    def code(self) -> str:
        """The error code, if this is a node's refusal."""
        if self.status < 400 or not self.is_from_node:
            return ""
        return code_of_refusal(self.status, self.headers.get("x-repram-error"))

    def entry(self, key: str) -> Entry:
        created = self.headers.get("x-created-at", "")
        ttl = self.whole("x-original-ttl")
        expires_in = self.whole("x-remaining-ttl")
        return Entry(key, self.body, ttl, expires_in, self.version, created, self.body.startswith(MARKER))


class EarlierAttempt(NamedTuple):
    """Another request that has carried a call, and may have taken effect."""

    error: ClientError
    age: Callable[[], float]
    """Runs from before the request was sent."""
    deadline: Optional[Deadline]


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
    """The key, if this is a conditional write, a delete or an increment. These calls must not be applied twice."""
    clock: CallClock = field(default_factory=CallClock)
    feature: str = ""
    """'counters' or 'queues'. The voters decide these calls, and upstream nodes don't have them."""
    is_optional: bool = False
    """The caller can do without the answer, so the call doesn't wait for a busy node that is cut off."""
    is_local: bool = False
    """The caller has asked for one node's copy, so the call goes only to the given URLs."""
    sent_to: str = ""
    sent_at: float = 0
    """Where and when the request was last sent."""
    is_in_doubt: bool = False
    """Whether an attempt that failed may still have been applied."""
    doubt_text: str = ""
    """Starts the message of `OutcomeUnknown`. Without it, a call in doubt raises the error of its attempts."""
    is_claim: bool = False
    """The caller can recognize its own value, so the write can be repeated without a request id."""
    repeat_path: str = ""
    """Replaces `path` once the call is in doubt."""
    is_once: bool = False
    """The call ends once it has been sent, because the caller has its own way to go on."""
    earlier: Optional[EarlierAttempt] = None
    list_id: str = ""
    """Replaces the client's own request ids, so that a list of changes and the repeats of its keys share one id."""
    spent: float = 0
    """The seconds of the timeout that earlier requests have used for this call."""
    deadline: Optional[Deadline] = None
    """The deadline of the last request that was sent."""
    may_check: bool = True
    """Whether there is time for a health check before the call."""
    is_take: bool = False
    is_guarded: bool = False
    """The call needs a version or a lease that ends with it, so it can be repeated before its deadline has passed."""
    has_generated_id: bool = False
    """Set for an `add` that names no id. See `REPEAT_ADD`."""
    path_for: Optional[Callable[[float], str]] = None
    """Returns the path of a poll that waits for this many seconds."""
    held_until: float = 0
    """When a long poll ends."""
    subject: str = ""
    """The key or the queue, if a session can hold this poll."""
    uses_session: bool = False
    stores: str = ""
    """The key, if this is a plain write."""
    assumed_ttl: int = 0
    """The TTL of a plain write, unless a node reports another."""

    def update_wait(self) -> None:
        """After a failover, the next node waits only for the time that is left."""
        if self.path_for is not None:
            self.waits = max(0, self.held_until - now())
            self.path = self.path_for(self.waits)

    def path_with(self, request_id: Optional[str]) -> str:
        """Returns the path to send. The id isn't a header, because a proxy may drop those without a trace."""
        if not (request_id and self.has_deadline):
            return self.path
        return with_parameter(self.path, f"request={request_id}")

    @property
    def has_deadline(self) -> bool:
        return self.method in ("PUT", "DELETE") or (self.method == "POST" and bool(self.feature or self.changes))

    @property
    def kind(self) -> Kind:
        if self.changes:
            return "exclusive" if self.is_guarded or self.is_claim else "change"
        if self.method == "PUT":
            return "put"
        return "queue" if self.has_deadline else "read"

    @property
    def needs(self) -> str:
        """Names what the call needs from a node, if upstream nodes don't have it."""
        if self.feature:
            return self.feature
        if self.is_claim or self.path.startswith("/v1/locks"):
            return "locks"
        if self.path.startswith("/v1/watch"):
            return "watch"
        if self.method == "DELETE":
            return "deletes"
        return "conditional writes" if self.changes else ""

    def aside(self, path: str) -> Call:
        """Returns a GET with this call's limits and clock, such as a health check."""
        return Call("GET", path, self.limits, clock=self.clock)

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
            if self.feature and answer.code in ("result_too_large", "no_room_for_result"):
                return True
            return answer.status in ((200, 201, 409) if self.feature and answer.code != "key_is_lock" else (200,))
        if self.method == "DELETE":
            return answer.status in (200, 404, 412)
        # A 404 with a body means an unknown path rather than a missing key.
        has_words = answer.whole("content-length") > 0 if self.method == "HEAD" else answer.body != b""
        return answer.status in (200, 304) or (answer.status == 404 and not has_words)


class Attempt:
    """
    Timeouts for one attempt on one node. It fails at `end` on the call's clock, or if `liveness` finds the node
    unresponsive. An attempt that `stays` doesn't move to another node.
    """

    def __init__(self, call: Call, end: float, liveness: Optional[Liveness] = None, stays: bool = False):
        self.end = end
        self.liveness = liveness
        self.stays = stays
        # How many seconds the node may take before the next data is due.
        self.held = 0.0
        self.call = call
        # When to give up on the connection, but not on the node.
        self.connection_end = inf
        self.needs_new_connection = False
        # For how many seconds a session saw this program pause. The call's own clock may not have noticed.
        self.paused = 0.0
        self.request_id = ""
        # Asks the node for its list of members, unless the list still has this tag.
        self.members_tag = ""
        # Whether the request leaves out the token.
        self.is_anonymous = False
        # When the call itself went to the transport, after any health check.
        self.sent_at = 0.0
        # Set when a change is sent.
        self.deadline: Optional[Deadline] = None
        # For an `add` with a generated id: runs from the first attempt in doubt, or else from when this one was sent.
        self.add_age: Optional[Callable[[], float]] = None
        self._start = call.clock.now()
        self._seconds = end - self._start
        self.began = self._start + call.clock.stalled

    def stamp(self, deadlines: Deadlines, size: int) -> Deadline:
        """Starts the deadline of a change that is about to be sent."""
        if self.call.has_generated_id and self.add_age is None:
            self.add_age = deadlines.stopwatch()
        limit = REPEAT_ADD - self.add_age() if self.add_age else inf
        self.deadline = deadlines.next(size, self.timeout(), limit, bool(self.request_id))
        self.call.deadline = self.deadline
        return self.deadline

    def allow(self, seconds: float) -> None:
        """Leaves the attempt at least this long from now."""
        if (end := self.call.clock.now() + seconds) > self.end:
            self.end = end
            self._seconds = seconds

    def timeout(self, end: Optional[float] = None) -> float:
        """Returns how much longer the client will wait for a response. Unlike `left`, it never raises."""
        clock = self.call.clock
        limits = self.call.limits
        until = max(limits.until - clock.stalled, self._start + limits.grace)
        return min(self.end if end is None else end, until) - clock.now()

    async def pause(self, seconds: float) -> None:
        """Returns early if the caller cancels the call."""
        clock = self.call.clock
        limits = self.call.limits
        if seconds > 0:
            began = clock.now()
            await limits.io.wait(limits.stop, seconds)
            clock.waited(began, seconds)

    def left(self) -> float:
        moment = self.call.clock.now()
        limits = self.call.limits
        until = limits.until - self.call.clock.stalled
        if (moment >= until or limits.stop.is_set()) and moment >= self._start + limits.grace:
            limits.check()
        if moment >= self.end:
            raise TimeUp(f"no response within {self._seconds:.1f} s")
        if moment >= self.connection_end:
            if self.liveness is None or not self.liveness.is_silent:
                raise OSError("the connection stopped responding")
            # A new connection to a silent node would be no better.
            self.connection_end = moment + CHECK
        return max(0.001, min(self.end, self.connection_end, until) - moment)

    def next_wait(self, waited: float) -> float:
        """Returns how long to wait for data before asking again, or raises if the attempt is over."""
        if waited >= POLL and self.call.limits.has_given_up():
            raise TimeUp(NO_MAJORITY)
        left = min(self.left(), TICK)
        if self.liveness is None:
            return left
        return min(left, self.liveness.consult(self.began, waited, self.held, self.stays))
