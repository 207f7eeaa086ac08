"""Converts long polls and their answers between HTTP and the format in src/contract/session-format.ts."""

from __future__ import annotations

import struct
import time
from typing import Iterator, Tuple

from ._request import CURRENT, Answer, Call

_CALL = struct.Struct("<IBBHII")
_ANSWER = struct.Struct("<IHHIIIId")

# The operations.
_TOKEN = 0
_WAIT = 4
_TASK = 22
_ABANDON = 31

# The flags of a call.
_PLAIN = 0
_QUORUM = 1
_FAILOVER = 2

_CUT_OFF = 0x8000

# No poll has this id.
NO_ID = 2**32 - 1


def token_call(token: str, can_fail_over: bool) -> bytes:
    """Starts a session. `_FAILOVER` applies to all later calls, which leaves their modes free."""
    body = token.encode()
    return _CALL.pack(0, _TOKEN, _FAILOVER if can_fail_over else _PLAIN, 0, 0, len(body)) + body


def poll_call(id: int, call: Call) -> bytes:
    if call.feature:
        operation = _TASK
        seconds = 0
        text = call.path.partition("?")[2]
    else:
        operation = _WAIT
        seconds = whole_seconds(call.waits)
        text = call.headers.get("If-None-Match", "")
    key = call.subject.encode()
    body = text.encode()
    mode = _QUORUM if call.path.endswith(f"&{CURRENT}") else _PLAIN
    return _CALL.pack(id, operation, mode, len(key), seconds, len(body)) + key + body


def abandon_call(id: int) -> bytes:
    """Makes the node answer a poll now."""
    return _CALL.pack(NO_ID, _ABANDON, _PLAIN, 0, id, 0)


def whole_seconds(seconds: float) -> int:
    """Nodes wait for a value only for whole seconds."""
    return max(1, round(seconds))


def answers_in(message: bytes) -> Iterator[Tuple[int, Answer]]:
    """Yields each answer with the id of its call."""
    end = 0
    while end < len(message):
        try:
            id, status, tag_size, body_size, ttl, remaining, _, created_ms = _ANSWER.unpack_from(message, end)
            seconds, ms = divmod(int(created_ms), 1000)
            created = time.strftime("%Y-%m-%dT%H:%M:%S", time.gmtime(seconds))
        except (struct.error, ValueError, OverflowError) as error:
            raise OSError("the session sent a malformed answer") from error
        tag_at = end + _ANSWER.size
        body_at = tag_at + tag_size
        end = body_at + body_size
        if end > len(message):
            raise OSError("the session sent an incomplete answer")
        headers = {
            "etag": message[tag_at:body_at].decode("latin-1"),
            "x-original-ttl": str(ttl),
            "x-remaining-ttl": str(remaining),
            "x-created-at": f"{created}.{ms:03}Z",
        }
        if status & _CUT_OFF:
            headers["x-repram-cut-off"] = "true"
        yield id, Answer(status & ~_CUT_OFF, headers, message[body_at:end])
