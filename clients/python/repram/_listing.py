"""Lists keys."""

from __future__ import annotations

import json
import urllib.parse
from typing import Any, AsyncGenerator, Iterable, Optional

from ._arguments import text_of, utf8
from ._calls import Calls
from ._errors import Refused
from ._io import Limits, closing
from ._request import Call
from ._results import Entry, KeyInfo
from ._values import entry_in

_KEYS_A_PAGE = 1000


def with_query(path: str, **parameters: object) -> str:
    encoded = {name: utf8(name, text_of(value)) for name, value in parameters.items() if value is not None}
    return f"{path}?{urllib.parse.urlencode(encoded)}"


async def list_keys(
    calls: Calls,
    prefix: str,
    limits: Limits,
    details: dict[str, str],
    urls: Optional[Iterable[str]] = None,
    after: str = "",
    is_optional: bool = False,
) -> AsyncGenerator[Any, None]:
    """Lists keys page by page."""
    cursor = {"cursor": after} if after else {}
    while True:
        path = calls.current(with_query("/v1/keys", prefix=prefix, limit=_KEYS_A_PAGE, **details, **cursor))
        page = json.loads((await calls.nodes.ask(Call("GET", path, limits, is_optional=is_optional), urls)).body)
        for item in page["keys"] or []:
            yield item
        if not page.get("next_cursor"):
            return
        if page["next_cursor"] == cursor.get("cursor"):
            raise Refused("the node returned the same page of keys twice", 200)
        cursor = {"cursor": page["next_cursor"]}


def key_names(calls: Calls, prefix: str, after: Optional[str]) -> AsyncGenerator[str, None]:
    return _checked(calls, prefix, after)


def key_infos(calls: Calls, prefix: str, after: Optional[str]) -> AsyncGenerator[KeyInfo, None]:
    return _infos_of(calls, _checked(calls, prefix, after, details="true"))


def key_entries(calls: Calls, prefix: str, after: Optional[str]) -> AsyncGenerator[Entry, None]:
    return _entries_of(calls, _checked(calls, prefix, after, values="true"))


def _checked(calls: Calls, prefix: str, after: Optional[str], **details: str) -> AsyncGenerator[Any, None]:
    utf8("prefix", prefix)
    if after is not None:
        utf8("option 'after'", after)
    return list_keys(calls, prefix, calls.open, details, after=after or "")


async def _infos_of(calls: Calls, items: AsyncGenerator[Any, None]) -> AsyncGenerator[KeyInfo, None]:
    """Older nodes list only names, so each of their keys costs a request."""
    async with closing(items):
        async for item in items:
            if not isinstance(item, str):
                yield KeyInfo(item["key"], item["size"], item["original_ttl"], item["remaining_ttl"], item["etag"])
            elif info := await calls.info(item):
                yield info


async def _entries_of(calls: Calls, items: AsyncGenerator[Any, None]) -> AsyncGenerator[Entry, None]:
    """A large value costs a request, and so does each value on a node that lists only names."""
    async with closing(items):
        async for listed in items:
            item = {"key": listed} if isinstance(listed, str) else listed
            if stored := entry_in(item) or await calls.read_stored(item["key"]):
                yield calls.decrypted_or_unreadable(stored)
