"""Lists locks."""

from __future__ import annotations

import json
import re
from contextlib import suppress
from datetime import datetime, timezone
from typing import Any, AsyncGenerator, Dict, Optional

from ._arguments import utf8
from ._calls import Calls
from ._cipher import MARKER
from ._errors import NotReadable
from ._listing import with_query
from ._own_name import fitted
from ._pages import Pages
from ._request import Call
from ._results import Entry, LockInfo
from ._values import entry_in

_CLAIM_START = re.compile(rb'\{"holder": ?"[0-9a-f]{32}"')

# The MCP tools store hashes of the agent's lock id and session as the value. They mean nothing to a reader.
_AGENT_MARK = re.compile("agent [0-9a-f]{32}")


def list_locks(calls: Calls, prefix: str, after: Optional[str]) -> AsyncGenerator[LockInfo, None]:
    utf8("prefix", prefix)
    if after is not None:
        utf8("option 'after'", after)
    return _locks(calls, prefix, after)


async def _locks(calls: Calls, prefix: str, after: Optional[str]) -> AsyncGenerator[LockInfo, None]:
    async def fetch(cursor: Optional[str]) -> Any:
        path = calls.current(with_query("/v1/locks", prefix=prefix, cursor=cursor))
        return json.loads((await calls.nodes.ask(Call("GET", path, calls.open, is_local=calls.is_local))).body)

    async for page in Pages(fetch, after):
        for item in page["locks"]:
            if stored := entry_in(item) or await calls.read_stored(item["key"]):
                yield _lock_in(calls, stored, item["waiting"])


def _lock_in(calls: Calls, stored: Entry, waiting: bool) -> LockInfo:
    """Any client may have written the value, so its fields may have any type."""
    claim: Dict[str, Any] = {}
    readable = False
    since = None
    with suppress(NotReadable, ValueError, RecursionError):
        text = calls.decrypted(stored).value
        readable = not text.startswith(MARKER)
        if _CLAIM_START.match(text):
            claim = json.loads(text)
    with suppress(KeyError, TypeError, ValueError, OverflowError, OSError):
        since = datetime.fromtimestamp(claim["since"] / 1000, timezone.utc)
    name = claim.get("name")
    value = claim.get("value")
    return LockInfo(
        key=stored.key,
        holder=(fitted(name) or None) if isinstance(name, str) else None,
        value=None if _is_of_agent(value) else value,
        held_since=since,
        ttl=stored.ttl,
        expires_in=stored.expires_in,
        version=stored.version,
        waiting=waiting,
        readable=readable,
    )


def _is_of_agent(value: object) -> bool:
    mark = value[0].get("value") if isinstance(value, list) and value and isinstance(value[0], dict) else value
    return isinstance(mark, str) and _AGENT_MARK.fullmatch(mark) is not None
