"""Increments counters."""

from __future__ import annotations

import json
from typing import Optional

from ._arguments import Duration, lifetime, path_of, whole_number
from ._calls import Calls
from ._errors import BadUsage
from ._listing import with_query
from ._request import Call
from ._results import Count


async def increment(calls: Calls, key: str, by: int, limit: Optional[int], initial_ttl: Optional[Duration]) -> Count:
    if calls.cipher is not None:
        raise BadUsage(
            "a client that encrypts cannot increment, because the nodes must read the number; "
            "use update, or a client from connect(secret=False)"
        )
    path_of(key)
    asked = lifetime(initial_ttl, "initial_ttl")
    path = with_query(
        "/v1/increment",
        key=key,
        by=whole_number("by", by),
        limit=None if limit is None else whole_number("limit", limit),
        initial_ttl=calls.ttl_text(asked),
    )
    doubt = f"{key!r} may or may not have been incremented"
    call = Call("POST", path, calls.open, body=b"", changes=key, feature="counters", doubt_text=doubt)
    answer = await calls.nodes.ask(call)
    count = json.loads(answer.body)
    given = count["ttl"]
    expires_in = answer.aged(count["expires_in"])
    calls.ttl_warnings.check("counter", key, asked, given)
    return Count(count["counted"], count["value"], expires_in, None if asked in (None, given) else given)
