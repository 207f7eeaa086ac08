"""The loop behind the waits for values, locks, tasks and outcomes, and the sockets that they may use."""

from __future__ import annotations

import enum
import random
from math import inf
from typing import Awaitable, Callable, Optional, TypeVar, Union

from ._arguments import Duration, seconds_of
from ._calls import Calls
from ._clock import now
from ._error_codes import ERROR_CODES
from ._errors import (
    ClientError,
    Ended,
    NotReachable,
    Refused,
    blocks_for,
    is_block,
    is_passing,
    may_have_happened,
    no_majority,
)
from ._io import TICK, Limits
from ._nodes import Nodes
from ._overrun import Probe, while_majority
from ._pool import MAX_CALLS
from ._request import Answer, Call
from ._retry_policy import AGAIN
from ._sessions import NoSession

_T = TypeVar("_T")

# Long-poll duration in seconds. Proxies may close connections that stay idle for longer.
WAIT = 20

# The shortest wait that a node tells apart from no wait, in seconds.
LEAST_WAIT = 0.001

# Minimum interval between polls, in seconds. A poll ends at once if it finds no connection or reaches an upstream node.
PAUSE = 1

# Maximum number of long polls over HTTP, for all nodes together.
_MAX_POLLS = 64

# This many of them are reserved for `claim` and `take`, which use no sessions.
_RESERVED = 16

# A proxy denies access with these statuses. Another URL may work, but waiting won't help.
_DENIED = (401, 403, 407)


class Next(enum.Enum):
    NOW = enum.auto()
    """A poll returns this if it has learned something, and the next should follow at once."""


async def until_contact(nodes: Nodes, limits: Limits, call: Callable[[float], Awaitable[_T]]) -> _T:
    """Repeats a call until its timeout, while no node has ever responded. Repeats get the seconds left."""
    end = nodes.timeout_end(limits, now())
    left = inf
    while True:
        try:
            return await call(left)
        except ClientError as error:
            if isinstance(error, Ended) and left < inf:
                limits.check()
                raise NotReachable("no node responded in time") from None
            if now() + 2 * PAUSE >= end or not nodes.awaits_contact(error):
                raise
        await limits.pause(PAUSE)
        left = end - now()


async def until_timeout(
    limits: Limits,
    wait: Optional[Duration],
    run: Callable[[Optional[Duration]], Awaitable[Optional[_T]]],
    error: Callable[[float], ClientError],
) -> Optional[_T]:
    """Runs a call that waits. If its own timeout cuts the wait short, raises `error` instead of returning `None`."""
    if limits.timeout is None or (wait is not None and seconds_of("wait", wait, 0) <= limits.timeout):
        return await run(wait)
    result = await run(limits.timeout)
    if result is None:
        raise error(limits.timeout)
    return result


class Wait:
    """
    One call that waits until `end`. With `fails_fast`, it raises if no node takes its first request. For `probe`, see
    `while_majority`.
    """

    def __init__(
        self, calls: Calls, end: float, probe: Probe, limits: Optional[Limits] = None, fails_fast: bool = False
    ):
        self.end = end
        # Whether a node has answered this wait, or has stalled during it.
        self.is_accepted = False
        self._calls = calls
        self._fails_fast = fails_fast
        self._began = now()
        # Whether this wait repeats failed requests. Otherwise they would retry a node without a majority beyond `end`.
        self._owns_retries = end > self._began and not fails_fast
        self.limits = while_majority(calls, limits or calls.open, probe, end if self._owns_retries else inf)

    async def run(self, poll: Callable[[float], Awaitable[Union[_T, Next, None]]]) -> Optional[_T]:
        """
        Calls `poll` at least once, with the seconds that the node may wait. Returns its result, or `None` at the
        deadline. If the last poll failed, raises that error instead, because only a node knows that nothing came.
        """
        backoff = AGAIN
        while True:
            # If the wait may be unable to start, its first poll doesn't wait. After an answer, errors are retried.
            is_proven = self.is_accepted or self._fails_fast or self.end < inf
            began = now()
            is_new = not (is_proven and self._calls.nodes.has_answered)
            try:
                result = await poll(0 if is_new else max(0, min(WAIT, self.end - began)))
            except ClientError as error:
                if not self.can_survive(error):
                    raise
                # Waits that failed together shouldn't all return together.
                await self.pause_until(began + backoff * random.uniform(0.5, 1))
                backoff = min(2 * backoff, PAUSE)
                continue
            self.is_accepted = True
            backoff = AGAIN
            if isinstance(result, Next):
                continue
            if result is not None or now() >= self.end:
                return result
            if not is_new:
                await self.pause_until(began + PAUSE)

    def can_survive(self, error: ClientError) -> bool:
        """Whether the error may pass in time. Without a deadline, a wait must start within the timeout."""
        left = self.end - now()
        if left <= 0 or not is_passing(error) or error.code == "cluster_outdated" or blocks_for(error, left):
            return False
        if isinstance(error, Refused) and error.status in _DENIED:
            return False
        if self.is_accepted or is_block(error):
            return True
        if error.code == "different_clusters":
            return False
        if self._fails_fast:
            # A node that restarts ends a poll with 503, and then refuses connections for a while.
            self.is_accepted = self._calls.nodes.has_answered and now() >= self._began + PAUSE
            return self.is_accepted or may_have_happened(error)
        if self._calls.nodes.is_stall(error):
            self.is_accepted = True
            return True
        # Without a deadline, a mistake would hang the program.
        if left == inf and now() + PAUSE >= self._began + self._calls.nodes.timeout:
            return False
        nodes = self._calls.nodes
        may_pass = ERROR_CODES[error.code].repeat == "yes"
        return may_pass and (nodes.awaits_contact(error) or nodes.has_answered or isinstance(error, Refused))

    async def pause_until(self, moment: float) -> None:
        await self.limits.pause(min(moment, self.end) - now(), TICK)

    async def ask(self, call: Call, seconds: float) -> Answer:
        """Sends a long poll. If no connection is free, sends a short poll, since a queued call could miss news."""
        call.is_optional = self._owns_retries
        call.limits = self.limits
        answer = await self.hold(call, seconds, inf)
        # A take can be slow because it needs a vote, so it must not hold up reads.
        kind = "attempts" if call.has_deadline else "short polls"
        return await self.briefly(lambda: self._calls.nodes.ask(call), kind) if answer is None else answer

    async def hold(self, call: Call, seconds: float, cut_at: float) -> Optional[Answer]:
        """Lets a node hold the call. Returns `None` if no connection is free, or if there is no answer at `cut_at`."""
        if seconds <= 0:
            return None
        polls = self._calls.line("polls", size=_MAX_POLLS)
        has_socket = polls.try_enter(_RESERVED if call.subject else 0)
        if not (has_socket or call.subject):
            return None
        try:
            call.uses_session = not has_socket
            call.held_until = now() + seconds
            call.limits = self.limits.before(cut_at)
            return await self._calls.nodes.ask(call)
        except (Ended, NoSession):
            self.limits.check()
            return None
        finally:
            if has_socket:
                polls.leave()
            call.held_until = 0
            call.limits = self.limits
            call.uses_session = False

    async def briefly(self, request: Callable[[], Awaitable[_T]], kind: str = "short polls") -> _T:
        """Makes a request that doesn't wait. Each kind of request uses at most half of the ordinary sockets."""
        line = self._calls.line(kind, size=MAX_CALLS // 2)
        arrived = now()

        def check() -> None:
            if self.limits.has_given_up():
                raise no_majority()
            if now() >= max(self.end, arrived, line.moved) + self._calls.nodes.timeout_of(self.limits):
                raise NotReachable("no node responded in time")

        is_free = line.try_enter()
        if not is_free:
            await line.enter(self.limits, check)
        try:
            if not is_free:
                check()
            result = await self._calls.limited(request)
            line.moved = now()
            return result
        finally:
            line.leave()
