"""Describes an exception and its causes, in the same form as the JavaScript client."""

from __future__ import annotations

import traceback
from itertools import islice
from typing import Iterator, Mapping

# The most errors that one text names, and the most members of one exception group.
_MAX_ERRORS = 16
_MAX_MEMBERS = 3


def with_causes(error: BaseException, max_bytes: int) -> str:
    """Cuts the longest messages first, so that a long wrapper doesn't push out its cause."""
    parts = list(islice(_parts("", error, set()), _MAX_ERRORS))
    room = max_bytes - sum(len(link) for link, _ in parts)
    share = _fair_share([len(cut(message, room).encode()) for _, message in parts], room)
    return "".join(link + cut(message, share) for link, message in parts)


def message_of(error: object) -> str:
    """Describes a value that isn't an exception. Fields other than message, name and code may contain secrets."""
    if isinstance(error, (str, bytes, int, float)):
        return str(error)
    name, code, message = (
        error.get(field) if isinstance(error, Mapping) else getattr(error, field, None)
        for field in ("name", "code", "message")
    )
    if isinstance(message, str) and message:
        return message
    label = name if isinstance(name, str) and name else "an object without a message"
    return f"{label} (code {code})" if isinstance(code, (str, int)) else label


def cut(text: str, max_bytes: int) -> str:
    return text.encode(errors="replace")[:max_bytes].decode(errors="ignore")


def _parts(link: str, error: BaseException, seen: set[int]) -> Iterator[tuple[str, str]]:
    if id(error) in seen:
        return
    seen.add(id(error))
    # Unlike `str`, this names the class, and survives a broken `__str__`.
    yield link, "".join(traceback.format_exception_only(type(error), error)).strip()
    if error.__cause__ is not None:
        yield from _parts("; caused by: ", error.__cause__, seen)
    elif error.__context__ is not None and not error.__suppress_context__:
        yield from _parts("; while handling: ", error.__context__, seen)
    # Before Python 3.11, exception groups come from a library.
    is_group = any(base.__name__ == "BaseExceptionGroup" for base in type(error).__mro__)
    members = getattr(error, "exceptions", ()) if is_group else ()
    for number, member in enumerate(members[:_MAX_MEMBERS], 1):
        yield from _parts(f"; {number} of {len(members)}: ", member, seen)


def _fair_share(sizes: list[int], room: int) -> int:
    """Returns the largest size limit at which all messages fit into `room`."""
    left = room
    for at, size in enumerate(sorted(sizes)):
        share = left // (len(sizes) - at)
        if size > share:
            return share
        left -= size
    return room
