"""The one loop over a cursor."""

from __future__ import annotations

from typing import Any, Awaitable, Callable, Optional


class Pages:
    """
    Gives `async for` one page after another, until a page has no `next_cursor`. `fetch` gets the cursor, and returns
    the page's JSON. This isn't a generator, so a loop that ends early has nothing to close.
    """

    def __init__(self, fetch: Callable[[Optional[str]], Awaitable[Any]], after: Optional[str] = None):
        self._fetch = fetch
        self._cursor = after
        self._has_more = True

    def __aiter__(self) -> Pages:
        return self

    async def __anext__(self) -> Any:
        if not self._has_more:
            raise StopAsyncIteration
        page = await self._fetch(self._cursor)
        self.continue_after(page.get("next_cursor"))
        return page

    def continue_after(self, cursor: Optional[str]) -> None:
        """Sets where the next page starts. Without a cursor, the loop ends."""
        self._cursor = cursor
        self._has_more = bool(cursor)
