"""Waits for a value."""

from __future__ import annotations

from math import ceil
from typing import Optional

from ._arguments import Duration, end_after, is_zero, path_of, tag_of, text_of
from ._calls import Calls
from ._clock import now
from ._errors import ClientError, Ended, NotReachable, is_passing
from ._request import Call
from ._results import Entry, Tag

# Long-poll duration in seconds. Proxies may close connections that stay idle for longer.
WAIT = 20

# Minimum interval between polls that find no change, in seconds.
PAUSE = 1


async def wait(calls: Calls, key: str, timeout: Optional[Duration], after: Optional[Tag]) -> Optional[Entry]:
    path, end = path_of(key), end_after("timeout", timeout)
    known = None if after is None else text_of(getattr(after, "version", after))
    headers = {"If-None-Match": tag_of(known)} if known and known.endswith('"') else {}
    # The first request doesn't wait, so the call fails fast if no node is reachable. Later failures are retried.
    limits = calls.open if is_zero(timeout) else calls.open.before(max(end, now() + PAUSE))
    try:
        answer = await calls.nodes.ask(Call("GET", path, limits, headers))
    except Ended:
        calls.open.check()
        raise NotReachable("no node responded in time") from None
    fault: Optional[ClientError] = None
    while answer.status != 200 or answer.version == known:
        began = now()
        if began >= end:
            if fault is None:
                return None
            raise fault
        # Drop the ETag once the value is deleted, or the node would return 404 immediately instead of waiting.
        told = {} if answer.status == 404 else headers
        seconds = ceil(min(WAIT, end - began))
        query = f"?wait={seconds}s{calls.nodes.failover_query}"
        call = Call("GET", path + query, calls.open.before(end), told, waits=seconds)
        try:
            fault = None
            answer = await calls.nodes.ask(call)
        except Ended:
            calls.open.check()
        except ClientError as error:
            if not is_passing(error):
                raise
            fault = error
        if fault is not None or answer.status != 200 or answer.version == known:
            await calls.open.pause(min(began + PAUSE, end) - now())
    return calls.decrypted(answer.entry(key))
