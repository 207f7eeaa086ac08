"""Lists keys."""

from __future__ import annotations

import json
import urllib.parse
from typing import Any, AsyncGenerator, Iterable, Mapping, Optional

from ._arguments import text_of, utf8
from ._calls import Calls
from ._clock import STALE_ANSWER, now
from ._errors import Refused
from ._io import Limits, closing
from ._pages import Pages
from ._request import Call
from ._results import Entry, KeyInfo
from ._values import entry_in

_KEYS_A_PAGE = 1000


def with_query(path: str, **parameters: object) -> str:
    given = ((name, utf8(name, text_of(value))) for name, value in parameters.items() if value is not None)
    # `urlencode` takes three times as long.
    return f"{path}?" + "&".join([f"{name}={urllib.parse.quote_from_bytes(text, '')}" for name, text in given])


async def list_keys(
    calls: Calls,
    prefix: str,
    limits: Limits,
    details: dict[str, str],
    urls: Optional[Iterable[str]] = None,
    after: str = "",
    is_optional: bool = False,
) -> AsyncGenerator[Any, None]:
    """
    Lists keys page by page. A page ages while its consumer is busy or asleep. If a key may have expired by then, the
    listing asks again from there.
    """

    async def fetch(cursor: Optional[str]) -> Any:
        path = calls.current(with_query("/v1/keys", prefix=prefix, limit=_KEYS_A_PAGE, **details, cursor=cursor))
        call = Call("GET", path, limits, is_optional=is_optional, is_local=calls.is_local)
        page = json.loads((await calls.nodes.ask(call, urls)).body)
        if not isinstance(page["keys"] or [], list):
            raise Refused("the server is not a REPRAM node: it did not return a list of keys", 200)
        if cursor and page.get("next_cursor") == cursor:
            raise Refused("the node returned the same page of keys twice", 200)
        return page

    pages = Pages(fetch, after or None)
    async for page in pages:
        items = page["keys"] or []
        arrived = now()
        for place, item in enumerate(items):
            current = item if place == 0 or isinstance(item, str) else aged(item, now() - arrived)
            if current is None:
                pages.continue_after(items[place - 1]["key"])
                break
            yield current


def aged(item: Mapping[str, Any], age: float) -> Optional[Mapping[str, Any]]:
    """Takes `age` off the time that a value has left. Returns `None` if the value may have expired."""
    if age < STALE_ANSWER:
        return item
    left = item["remaining_ttl"] - int(age)
    return {**item, "remaining_ttl": left} if left > 0 else None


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
    """Upstream nodes list only names, so each of their keys costs a request."""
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
