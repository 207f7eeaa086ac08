"""Validates and converts the arguments of calls."""

from __future__ import annotations

import json
import os
import re
import urllib.parse
from datetime import timedelta
from enum import Enum
from math import ceil, inf
from sys import float_info
from typing import Literal, Optional, Union

from ._clock import now
from ._errors import BadUsage, TooLarge

Duration = Union[str, int, float, timedelta]

MAX_KEY_BYTES = 1024
MAX_VALUE_BYTES = 10 * 1024 * 1024
MAX_TTL = 2**31 - 1
_MAX_SAFE = 2**53 - 1

# As a TTL, keeps the expiry of the value that is replaced.
KEEP: Literal["keep"] = "keep"
# The TTL of a write: seconds, `KEEP`, or `None` for the node's default.
AskedTtl = Union[int, Literal["keep"], None]

_DURATION = re.compile(r"(\d+(?:\.\d+)?)(ms|s|m|h|d)?", re.ASCII)
_UNITS = {"ms": 0.001, "s": 1, "m": 60, "h": 3600, "d": 86400}
_SWITCHES = {**dict.fromkeys(("true", "1", "yes", "on"), True), **dict.fromkeys(("false", "0", "no", "off"), False)}
_TAGS = re.compile(r'\*|"[!#-~]*"(, *"[!#-~]*")*')

DATA = "/v1/data/"
PORTS = {"http": 80, "https": 443}
TOKEN = re.compile(r"[\w.~+/-]+=*", re.ASCII)
_NODE = re.compile(r"(?:(https?)://)?(\[[\da-f:.]+\]|[^\s/:@?#\[\]%]+)(?::(\d{1,5}))?(/[!\"$->@-~]*)?", re.ASCII | re.I)
# Matches an API path at the end of a pasted URL, which must be stripped from the node URL.
_OWN_PATH = re.compile(r"/v1/(?:cluster|data|events|health|keys|metrics|status|topology|watch)(?:/.*)?$", re.S)


def text_of(value: object) -> str:
    """Use this for a caller's value. `str` and f-strings give the name of an enum's member, and not its value."""
    return str.__str__(value) if isinstance(value, str) else str(value.value if isinstance(value, Enum) else value)


def seconds_of(name: str, duration: object, least: float = 0.001) -> float:
    given = duration.total_seconds() if isinstance(duration, timedelta) else duration
    # `str` would write a tiny float, such as the rest of a deadline, with an exponent.
    found = _DURATION.fullmatch(f"{float(given):.20f}" if isinstance(given, float) else text_of(given).strip())
    seconds = float(found[1]) * _UNITS[found[2] or "s"] if found else -1
    if seconds >= least:
        return seconds
    raise BadUsage(
        f"option '{name}' must be a duration such as '30s', '10m' or '1h', or a number of seconds; got {duration!r}"
    )


def lifetime(ttl: Optional[Duration], name: str = "ttl") -> Optional[int]:
    """Rounds a TTL up to whole seconds."""
    if ttl == KEEP:
        raise BadUsage(f"option '{name}' must be a duration here; only the 'ttl' of replace and update can be 'keep'")
    if ttl is None:
        return None
    # Round to milliseconds first, so that a floating-point error doesn't add a second.
    return ceil(round(min(seconds_of(name, ttl, float_info.min), MAX_TTL), 3)) or 1


def lifetime_or_keep(ttl: Optional[Duration]) -> AskedTtl:
    """Like `lifetime`, for a write that replaces a value and can therefore keep its expiry."""
    return KEEP if ttl == KEEP else lifetime(ttl)


def milliseconds(seconds: float) -> str:
    return f"{round(seconds * 1000)}ms"


def whole_number(name: str, number: object, least: int = -_MAX_SAFE, most: int = _MAX_SAFE) -> int:
    if isinstance(number, int) and not isinstance(number, bool) and least <= number <= most:
        return int(number)
    raise BadUsage(f"option '{name}' must be a whole number from {least} to {most}; got {number!r:.100}")


def end_after(name: str, duration: Optional[Duration]) -> float:
    return inf if duration is None else now() + seconds_of(name, duration, 0)


def is_zero(timeout: Optional[Duration]) -> bool:
    return timeout is not None and seconds_of("timeout", timeout, 0) == 0


def tag_of(etag: object) -> str:
    """Returns the `If-Match` value for the `etag` option."""
    tag = getattr(etag, "version", etag)
    if isinstance(tag, str) and _TAGS.fullmatch(tag):
        return text_of(tag)
    # On an upstream node, the version is the time of the write.
    if isinstance(tag, str) and re.match(r"\d{4}-\d\d-\d\dT", tag):
        raise BadUsage(f"the version {tag!r} is from an upstream node, which does not support conditional writes")
    raise BadUsage(
        f"option 'etag' must be an entry, the result of a write, or a version including its double quotes; got {tag!r}"
    )


def utf8(name: str, text: object) -> bytes:
    if not isinstance(text, str):
        raise BadUsage(f"{name} must be a string; got {text!r:.100}")
    try:
        return text.encode()
    except UnicodeEncodeError:
        raise BadUsage(f"{name} must be valid Unicode, but contains an unpaired surrogate") from None


def path_of(key: str) -> str:
    """Returns the fully escaped path. `Nodes` converts it to a form that survives proxies."""
    encoded = utf8("key", key)
    if not 0 < len(encoded) <= MAX_KEY_BYTES:
        raise BadUsage(f"key must be 1 to {MAX_KEY_BYTES} bytes of UTF-8; got {len(encoded)}")
    return DATA + (key.replace(".", "%2E") if key in (".", "..") else urllib.parse.quote(encoded, safe=""))


def body_of(value: object) -> bytes:
    """Strings and bytes are sent unchanged. Everything else is encoded as JSON."""
    if isinstance(value, str):
        body = utf8("value", value)
    elif isinstance(value, (bytes, bytearray, memoryview)):
        body = bytes(value)
    else:
        try:
            body = json.dumps(value, allow_nan=False).encode()
        except (TypeError, ValueError, RecursionError) as error:
            raise BadUsage(f"value must be a string, bytes or JSON-serializable: {error}") from None
    if len(body) > MAX_VALUE_BYTES:
        raise TooLarge(f"value must be at most {MAX_VALUE_BYTES} bytes; got {len(body)}", 413)
    return body


def variable(name: str) -> str:
    """Returns an environment variable, without the white space and quotes that env files leave around it."""
    return re.sub(r"""(?s)^(["'])(.*)\1$""", r"\2", os.environ.get(name, "").strip()).strip()


def switch(name: str, given: object, variable_name: str) -> Optional[bool]:
    """Returns an option that is true, false or unset. It defaults to the environment variable."""
    if isinstance(given, bool):
        return given
    if given is not None:
        raise BadUsage(f"option '{name}' must be True or False; got {given!r:.100}")
    text = variable(variable_name)
    if text and text.lower() not in _SWITCHES:
        raise BadUsage(f"{variable_name} must be true or false; got {text!r:.100}")
    return _SWITCHES.get(text.lower())


def base_url(node: object) -> str:
    """Returns a node's base URL, always with an explicit port."""
    text = node.strip() if isinstance(node, str) else ""
    # An IPv6 address without a port may omit the brackets.
    found = _NODE.fullmatch(f"[{text}]" if re.fullmatch(r"[\da-fA-F.]*:[\da-fA-F.]*:[\da-fA-F:.]*", text) else text)
    if found is None or int(found[3] or 1) not in range(1, 65536):
        raise BadUsage(f"invalid node URL {node!r}: expected a URL such as 'http://localhost:8080'")
    scheme = (found[1] or "http").lower()
    port = found[3] or (8080 if found[1] is None else PORTS[scheme])
    prefix = _OWN_PATH.sub("", found[4] or "").rstrip("/")
    return f"{scheme}://{found[2].lower()}:{port}{prefix}"
