"""Reads values that arrive inside JSON, and many keys at once."""

from __future__ import annotations

import base64
import json
from typing import Any, Dict, Iterable, Iterator, List, Mapping, Optional

from ._arguments import path_of
from ._calls import Calls
from ._cipher import MARKER
from ._errors import BadUsage, Refused
from ._request import Call
from ._results import Entry

# The limits of one request. A node accepts a body of 1 MiB, which leaves room for the JSON around the keys.
_MAX_KEYS = 1000
_MAX_KEYS_BYTES = 1_000_000

# How upstream nodes, and proxies that allow no POST, reject `/v1/read`.
_UNSUPPORTED = (403, 404, 405)


def bytes_in(item: Mapping[str, Any], name: str = "value") -> bytes:
    return str(item[name]).encode() if name in item else base64.b64decode(item.get(f"{name}_base64", ""))


def entry_in(item: Mapping[str, Any]) -> Optional[Entry]:
    """Returns the entry as it is stored, or `None` if the node didn't include the value."""
    if "value" not in item and "value_base64" not in item:
        return None
    value = bytes_in(item)
    ttl = item["original_ttl"]
    expires_in = item["remaining_ttl"]
    return Entry(item["key"], value, ttl, expires_in, item["etag"], item["created_at"], value.startswith(MARKER))


async def read_many(calls: Calls, keys: Iterable[str]) -> Dict[str, Entry]:
    if isinstance(keys, (str, bytes)) or not isinstance(keys, Iterable):
        raise BadUsage(f"keys must be a list or another iterable of strings; got {keys!r:.100}")
    found: Dict[str, Optional[Entry]] = {}
    for key in keys:
        path_of(key)
        found[key] = None
    for batch in _batches(list(found)):
        size = len(batch)
        while batch:
            asked = batch[:size]
            later = []
            for place, item in enumerate(await _items(calls, asked)):
                # The first key is never put off, so every round makes progress.
                if place > 0 and item.get("value_omitted") == "response_full":
                    later.append(item["key"])
                else:
                    found[item["key"]] = entry_in(item) or await calls.read_stored(item["key"])
            # The node reads every key that we name, so we name only about as many as fit into a response.
            batch = later + batch[size:]
            size = len(asked) - len(later) + 1 if later else 2 * size
    return {key: calls.decrypted_or_unreadable(stored) for key, stored in found.items() if stored is not None}


def _batches(keys: List[str]) -> Iterator[List[str]]:
    start = total = 0
    for place, key in enumerate(keys):
        size = len(json.dumps(key))
        if place - start == _MAX_KEYS or total + size > _MAX_KEYS_BYTES:
            yield keys[start:place]
            start = place
            total = 0
        total += size
    yield keys[start:]


async def _items(calls: Calls, keys: List[str]) -> List[Any]:
    """Returns an item for each key that may exist."""
    body = json.dumps({"keys": keys}).encode()
    call = Call("POST", calls.current("/v1/read"), calls.open, {"Content-Type": "application/json"}, body)
    call.is_local = calls.is_local
    try:
        answer = await calls.nodes.ask(call)
    except Refused as error:
        if error.status not in _UNSUPPORTED:
            raise
        return [{"key": key} for key in keys]
    return list(json.loads(answer.body)["keys"])
