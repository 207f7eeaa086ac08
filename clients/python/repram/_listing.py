"""Lists keys."""

from __future__ import annotations

import json
import urllib.parse
from typing import Any, AsyncGenerator, Dict, Iterable, Optional

from ._arguments import utf8
from ._errors import Refused
from ._io import Limits
from ._nodes import Nodes
from ._request import Call

_KEYS_A_PAGE = 1000


def with_query(path: str, **parameters: object) -> str:
    encoded = {name: utf8(name, str(value)) for name, value in parameters.items()}
    return f"{path}?{urllib.parse.urlencode(encoded)}"


async def list_keys(
    nodes: Nodes,
    prefix: str,
    limits: Limits,
    urls: Optional[Iterable[str]] = None,
    **details: str,
) -> AsyncGenerator[Any, None]:
    """Lists keys page by page."""
    cursor: Dict[str, str] = {}
    while True:
        path = with_query("/v1/keys", prefix=prefix, limit=_KEYS_A_PAGE, **details, **cursor)
        page = json.loads((await nodes.ask(Call("GET", path, limits), urls)).body)
        for item in page["keys"] or []:
            yield item
        if not page.get("next_cursor"):
            return
        if page["next_cursor"] == cursor.get("cursor"):
            raise Refused("the node returned the same page of keys twice", 200)
        cursor = {"cursor": page["next_cursor"]}
