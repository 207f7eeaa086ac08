"""Waits for a value."""

from __future__ import annotations

from typing import Optional, Union

from ._arguments import Duration, end_after, path_of, tag_of, text_of
from ._calls import Calls
from ._clock import now
from ._errors import ClientError
from ._request import QUORUM, Answer, Call
from ._results import Entry, Tag
from ._session_format import whole_seconds
from ._waiting import Next, Wait


def key_probe(calls: Calls, key: str) -> Call:
    """Returns a read that needs a majority, for `while_majority`."""
    return Call("HEAD", path_of(key) + QUORUM, calls.open)


def value_poll(calls: Calls, key: str, known: Optional[str]) -> Call:
    """Nodes wait only for whole seconds, so the caller has to cut the poll short at its deadline."""
    path = path_of(key)
    read_path = calls.read_path(key)
    # This asks the node to answer early if it is cut off.
    failover = "&failover=true" if calls.nodes.can_fail_over else ""
    headers = {"If-None-Match": tag_of(known)} if known and known.endswith('"') else {}
    call = Call("GET", read_path, calls.open, headers, subject=text_of(key))
    call.path_for = lambda seconds: (
        calls.current(f"{path}?wait={whole_seconds(seconds)}s{failover}") if seconds else read_path
    )
    return call


async def wait(calls: Calls, key: str, timeout: Optional[Duration], after: Optional[Tag]) -> Optional[Entry]:
    waiting = Wait(calls, end_after("timeout", timeout), lambda: key_probe(calls, key))
    known = None if after is None else text_of(getattr(after, "version", after))
    status: Optional[int] = None

    async def read(call: Call) -> Answer:
        nodes = calls.nodes
        began = now()
        try:
            return await waiting.ask(call, 0)
        except ClientError as error:
            # If a node is up but has no majority, the URLs are right and the outage may end.
            is_up = nodes.has_answered and any(node.heard_at >= began for node in nodes.liveness.copy().values())
            waiting.is_accepted |= is_up and error.code in ("unavailable", "not_reachable")
            raise

    async def poll(seconds: float) -> Union[Entry, Next, None]:
        nonlocal status
        # Drop the ETag once the value is deleted, or the node would return 404 immediately instead of waiting.
        call = value_poll(calls, key, None if status == 404 else known)
        call.is_local = calls.is_local
        # The value is often there already, and a plain read notices a dropped connection sooner.
        is_first = status is None
        held = None if is_first else await waiting.hold(call, seconds, waiting.end)
        # Silence doesn't prove that the key is missing, so a read also follows a poll that we ended.
        answer = await read(call) if held is None else held
        status = answer.status
        if status == 200 and answer.version != known:
            return calls.decrypted(answer.entry(key))
        return Next.NOW if is_first and now() < waiting.end else None

    return await waiting.run(poll)
