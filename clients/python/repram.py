"""Client for a REPRAM cluster. This single file needs only Python 3.9 or later and its standard library.

    from repram import connect

    repram = connect("http://127.0.0.1:8080,http://127.0.0.1:8081")
    repram.put("note", "for ten minutes", ttl="10m")
    print(repram.get("note"))
    with repram.claim("report") as held:
        print("this client holds the claim, with fencing number", held.fence)

A client is thread-safe. For asyncio, use `connect_async`. A duration can be a string such as '300s', '10m' or '1h', a
number of seconds, or a `timedelta`. Encrypting values (the `secret` option) also needs the `cryptography` package.
"""

# A program that copies this file must pass mypy without `cryptography` too.
# mypy: disable-error-code="import-not-found"

from __future__ import annotations

import asyncio
import base64
import copy
import errno
import heapq
import inspect
import ipaddress
import json
import logging
import os
import random
import re
import secrets
import select
import socket
import ssl
import sys
import threading
import time
import urllib.parse
import urllib.request
import weakref
from collections import deque
from concurrent.futures import Future
from concurrent.futures import TimeoutError as FutureTimeout
from contextlib import asynccontextmanager, contextmanager, suppress
from dataclasses import dataclass, field, replace
from datetime import datetime, timedelta
from enum import Enum, auto
from fnmatch import fnmatchcase
from functools import lru_cache, partial
from math import ceil, inf
from typing import (
    Any,
    AsyncGenerator,
    AsyncIterator,
    Awaitable,
    Callable,
    Deque,
    Dict,
    Generator,
    Hashable,
    Iterable,
    Iterator,
    List,
    Literal,
    Mapping,
    MutableMapping,
    Optional,
    Protocol,
    Sequence,
    Set,
    Tuple,
    TypeVar,
    Union,
    overload,
)

__all__ = [
    "AsyncClaim", "AsyncRepram", "BadUsage", "Busy", "Change", "Claim", "ClaimLost", "ClientError", "Damaged",
    "Decided", "Duration", "Entry", "Full", "NotEncrypted", "NotReachable", "NotReadable", "OutcomeUnknown", "Refused",
    "Repram", "SecretNeeded", "Tag", "TooLarge", "Updated", "Written", "WrongSecret", "connect", "connect_async",
]  # fmt: skip

Duration = Union[str, int, float, timedelta]
_T = TypeVar("_T")

MAX_KEY_BYTES = 1024
MAX_VALUE_BYTES = 10 * 1024 * 1024
MAX_TTL = 2**31 - 1

# As a TTL, keeps the expiry of the value that is replaced.
_KEEP: Literal["keep"] = "keep"
# The TTL of a write: seconds, `_KEEP`, or `None` for the node's default.
_AskedTtl = Union[int, Literal["keep"], None]


# --- Errors


class ClientError(Exception):
    """Base class of all errors that this client raises."""


class BadUsage(ClientError, ValueError):
    """An argument is invalid. No request was sent."""


class NotReadable(ClientError, ValueError):
    """The value cannot be decrypted, or decoded as text or JSON."""


class SecretNeeded(NotReadable):
    """The value is encrypted, and this client has no secret."""


class WrongSecret(NotReadable):
    """The value was encrypted with a secret that this client doesn't have."""


class NotEncrypted(NotReadable):
    """This client has a secret, but the value is not encrypted. Anyone could have written it."""


class Damaged(NotReadable):
    """The encrypted value was changed, or copied from another key."""


class NotReachable(ClientError):
    """No REPRAM node responded in time. The message gives the reason for each URL."""

    _may_have_happened = False


class OutcomeUnknown(ClientError):
    """
    A conditional write or a delete may or may not have been applied, because the node or a majority of its peers did
    not respond. Read the key with `quorum=True` to find out.
    """


class ClaimLost(ClientError):
    """The claim was lost, and another client may hold it."""


class Refused(ClientError):
    """A node, or a proxy in front of it, rejected the request."""

    def __init__(self, message: str, status: int, words: str = "", is_from_node: bool = True, retry_after: float = inf):
        super().__init__(message)
        self.status = status
        """HTTP status code."""
        self.words = words
        """The response text. Empty if the response was HTML."""
        self.is_from_node = is_from_node
        """False if the response came from a proxy or another server."""
        self.retry_after = retry_after
        """How long to wait before retrying, in seconds. `inf` if the node did not say."""

    def __reduce__(self) -> Tuple[Any, ...]:
        """Lets a worker process send the error to its parent."""
        return type(self), (str(self), self.status), vars(self)


class TooLarge(Refused):
    """The value exceeds the size limit."""


class Full(Refused):
    """Every node that the client tried is out of storage."""


class Busy(Refused):
    """The nodes are overloaded, this client is being rate limited, or `update` ran out of time."""


class _TimeUp(OSError):
    """A request timed out."""


class _Ended(ClientError):
    """The caller cancelled the call, or the caller's deadline passed."""


_LOGIN_HELP = " (put a valid user:password@ in the proxy's URL)"


def _route_to(url: str) -> str:
    """Names a node in an error message, along with the proxy if there is one. Leaves out the proxy's password."""
    proxy = _proxy_for(urllib.parse.urlsplit(url))
    if proxy is None:
        return url
    return f"{url} through the proxy {proxy.netloc.rpartition('@')[2]} (to bypass it, add the node to no_proxy)"


def _reason_of(error: BaseException) -> str:
    if isinstance(error, ssl.SSLCertVerificationError):
        return f"{error.verify_message} (set REPRAM_CA_FILE to the CA that signed the certificate)"
    return getattr(error, "strerror", None) or str(error) or type(error).__name__


def _unreachable(url: str, error: BaseException, is_sent: bool) -> NotReachable:
    route, reason = _route_to(url), _reason_of(error)
    if isinstance(error, ConnectionRefusedError):
        reason = f"connection refused; is {'a node' if route == url else 'the proxy'} running there?"
    fault = NotReachable(f"cannot reach {route}: {reason}")
    fault._may_have_happened = is_sent
    return fault


def _refusal(url: str, answer: _Answer) -> ClientError:
    """Converts an unexpected response to an error."""
    status, is_from_node = answer.status, answer.is_from_node
    route = url if is_from_node else _route_to(url)
    if route != url:
        who = f"the request to {route}"
    else:
        who = url if is_from_node else f"{url} is not a REPRAM node: it"
    words = answer.body[:600].decode(errors="replace").strip()
    if words.startswith("<") or (status < 400 and not is_from_node):
        words = ""
    message = f"{who} returned {status}" + (f": {words}" if words else "")
    if status < 400 and not is_from_node:
        return NotReachable(message)
    if status in (401, 403) and is_from_node:
        message += " (set REPRAM_CLIENT_TOKEN to a valid token)"
    elif status == 407 and route != url:
        message += _LOGIN_HELP
    elif status < 500 and not is_from_node:
        message += " (the response may come from a proxy)"
    kinds = {413: TooLarge, 429: Busy, 503: Busy, 507: Full}
    # Rate limits pass quickly, so default to 1 s. Older nodes don't send `Retry-After`.
    retry_after = float(answer.whole("retry-after", 1 if status == 429 else -1))
    return kinds.get(status, Refused)(message, status, words, is_from_node, inf if retry_after < 0 else retry_after)


def _is_passing(error: BaseException) -> bool:
    """Whether the call is worth retrying, on another node or later."""
    if isinstance(error, Refused):
        return not error.is_from_node or error.status >= 500 or error.status in (405, 408, 429)
    return isinstance(error, (NotReachable, OutcomeUnknown))


def _may_have_happened(error: ClientError) -> bool:
    """Whether the node may have applied the request despite this error."""
    if isinstance(error, Refused):
        return error.status >= 500 and not (error.is_from_node and error.status in (501, 503, 507))
    return isinstance(error, NotReachable) and error._may_have_happened


# --- Arguments


def _now() -> float:
    """Returns seconds on a monotonic clock that keeps running while the machine is suspended."""
    return time.monotonic() if sys.platform == "win32" else time.clock_gettime(_CLOCK)


# `time.monotonic()` stops during suspend on Linux and macOS.
_CLOCK: int = getattr(time, "CLOCK_BOOTTIME", getattr(time, "CLOCK_MONOTONIC", 0))

_DURATION = re.compile(r"(\d+(?:\.\d+)?)(ms|s|m|h)?", re.ASCII)
_UNITS = {"ms": 0.001, "s": 1, "m": 60, "h": 3600}
_TAGS = re.compile(r'\*|"[!#-~]*"(, *"[!#-~]*")*')
# Compressing proxies turn the ETag "a-b" into W/"a-b" or "a-b-gzip".
_ALTERED_TAG = re.compile(r'(?:W/)?"([0-9a-z]+-[0-9a-z]+)(?:[-;][^"]*)?"')
# A key is fragile if it matches either of these: proxies would rewrite or reject it in a URL path.
_ODD_SEGMENT = re.compile(r"(^|/)\.{0,2}(/|\Z)")
_ODD_CHARACTER = re.compile(r"[%?#;\\\x00-\x1f\x7f]")
_DATA = "/v1/data/"
_PORTS = {"http": 80, "https": 443}
_TOKEN = re.compile(r"[\w.~+/-]+=*", re.ASCII)
_NODE = re.compile(r"(?:(https?)://)?(\[[\da-f:.]+\]|[^\s/:@?#\[\]%]+)(?::(\d{1,5}))?(/[!\"$->@-~]*)?", re.ASCII | re.I)
# Matches an API path at the end of a pasted URL, which must be stripped from the node URL.
_OWN_PATH = re.compile(r"/v1/(?:cluster|data|events|health|keys|metrics|status|topology|watch)(?:/.*)?$", re.S)


def _seconds(name: str, duration: object, least: float = 0.001) -> float:
    given = duration.total_seconds() if isinstance(duration, timedelta) else duration
    # `str` would write a tiny float, such as the rest of a deadline, with an exponent.
    found = _DURATION.fullmatch(f"{given:f}" if isinstance(given, float) else str(given).strip())
    seconds = float(found[1]) * _UNITS[found[2] or "s"] if found else -1
    if seconds >= least:
        return seconds
    raise BadUsage(
        f"option '{name}' must be a duration such as '30s', '10m' or '1h', or a number of seconds; got {duration!r}"
    )


def _lifetime(ttl: Optional[Duration], name: str = "ttl") -> Optional[int]:
    """Converts a TTL to whole seconds."""
    if ttl == _KEEP:
        raise BadUsage(f"option '{name}' must be a duration here; only the 'ttl' of replace and update can be 'keep'")
    seconds = None if ttl is None else round(_seconds(name, ttl), 3)
    if seconds is None or seconds == int(seconds):
        return None if seconds is None else min(int(seconds), MAX_TTL)
    raise BadUsage(f"option '{name}' must be a whole number of seconds; got {ttl!r}")


def _lifetime_or_keep(ttl: Optional[Duration]) -> _AskedTtl:
    """Like `_lifetime`, for a write that replaces a value and can therefore keep its expiry."""
    return _KEEP if ttl == _KEEP else _lifetime(ttl)


def _end_after(name: str, duration: Optional[Duration]) -> float:
    return inf if duration is None else _now() + _seconds(name, duration, 0)


def _is_zero(timeout: Optional[Duration]) -> bool:
    return timeout is not None and _seconds("timeout", timeout, 0) == 0


def _tag_of(etag: object) -> str:
    """Returns the `If-Match` value for the `etag` option."""
    tag = getattr(etag, "version", etag)
    if isinstance(tag, str) and _TAGS.fullmatch(tag):
        return tag
    raise BadUsage(
        f"option 'etag' must be an entry, the result of a write, or a version including its double quotes; got {tag!r}"
    )


def _utf8(name: str, text: object) -> bytes:
    if not isinstance(text, str):
        raise BadUsage(f"{name} must be a string; got {text!r:.100}")
    try:
        return text.encode()
    except UnicodeEncodeError:
        raise BadUsage(f"{name} must be valid Unicode, but contains an unpaired surrogate") from None


def _path_of(key: str) -> str:
    """Returns the fully escaped path. `_Nodes` converts it to a form that survives proxies."""
    encoded = _utf8("key", key)
    if not 0 < len(encoded) <= MAX_KEY_BYTES:
        raise BadUsage(f"key must be 1 to {MAX_KEY_BYTES} bytes of UTF-8; got {len(encoded)}")
    return _DATA + (key.replace(".", "%2E") if key in (".", "..") else urllib.parse.quote(encoded, safe=""))


def _body_of(value: object) -> bytes:
    """Strings and bytes are sent unchanged. Everything else is encoded as JSON."""
    if isinstance(value, str):
        body = _utf8("value", value)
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


def _base_url(node: object) -> str:
    """Returns a node's base URL, always with an explicit port."""
    text = node.strip() if isinstance(node, str) else ""
    # An IPv6 address without a port may omit the brackets.
    found = _NODE.fullmatch(f"[{text}]" if re.fullmatch(r"[\da-fA-F.]*:[\da-fA-F.]*:[\da-fA-F:.]*", text) else text)
    if found is None or int(found[3] or 1) not in range(1, 65536):
        raise BadUsage(f"invalid node URL {node!r}: expected a URL such as 'http://localhost:8080'")
    scheme = (found[1] or "http").lower()
    port = found[3] or (8080 if found[1] is None else _PORTS[scheme])
    prefix = _OWN_PATH.sub("", found[4] or "").rstrip("/")
    return f"{scheme}://{found[2].lower()}:{port}{prefix}"


# --- Encryption

_SECRET_VARIABLE = "REPRAM_VALUE_SECRET"
_SECRET_FILE_VARIABLE = "REPRAM_VALUE_SECRET_FILE"
_SECRET_PREFIX = "repram-secret-"
_SECRET = re.compile(_SECRET_PREFIX + "[0-9a-f]{64}")
_HOW_TO_CREATE = "create one with: npx repram-node secret"

# JavaScript's white space, so that both clients accept the same files. It includes the byte order mark.
_SPACE = "\t\n\v\f\r \xa0\u1680\u2028\u2029\u202f\u205f\u3000\ufeff" + "".join(map(chr, range(0x2000, 0x200B)))

# An encrypted value is a header (the marker, the version and the secret's id), a nonce, the ciphertext and a tag. The
# format is stored on nodes, so every later release must read it. It is described in docs/encryption.md.
# UTF-8 never uses 0xff, so no text is mistaken for an encrypted value.
_MARKER = b"\xffREPRAM"
_FORMAT_VERSION = 1
_ID_BYTES = 8
_AES_KEY_BYTES = 32
_NONCE_BYTES = 12
_TAG_BYTES = 16
_HEADER_BYTES = len(_MARKER) + 1 + _ID_BYTES
_CIPHERTEXT_START = _HEADER_BYTES + _NONCE_BYTES
_OVERHEAD_BYTES = _CIPHERTEXT_START + _TAG_BYTES


class _Default(Enum):
    """Marks an omitted `secret`. `None` can't do that, because an unset variable must not turn encryption off."""

    FROM_ENVIRONMENT = auto()


_SecretOption = Union[str, Sequence[str], Literal[False], _Default]


def _secrets_in(option: object) -> List[str]:
    """Returns the secrets that the `secret` option stands for. No error message includes a secret."""
    if option is False:
        return []
    if option is _Default.FROM_ENVIRONMENT:
        return _secrets_from_environment()
    texts = [option] if isinstance(option, str) else option
    if isinstance(texts, Sequence) and all(isinstance(text, str) for text in texts):
        return _parse_secrets("option 'secret'", "\n".join(texts))
    raise BadUsage(
        "option 'secret' must be a secret, a list of secrets, or False for no encryption; if it comes from an "
        "environment variable, check that the variable is set"
    )


def _secrets_from_environment() -> List[str]:
    text, path = os.environ.get(_SECRET_VARIABLE), os.environ.get(_SECRET_FILE_VARIABLE)
    if text is not None and path is not None:
        raise BadUsage(f"set either {_SECRET_VARIABLE} or {_SECRET_FILE_VARIABLE}, not both")
    if text is not None:
        return _parse_secrets(_SECRET_VARIABLE, text)
    return [] if path is None else _parse_secrets(f"the file in {_SECRET_FILE_VARIABLE}", _read_secret_file(path))


def _parse_secrets(source: str, text: str) -> List[str]:
    """Splits at commas and white space. Ignores comments, and the quotes that env files leave around a value."""
    found: List[str] = re.findall(f"[^{_SPACE},\"']+", re.sub("#[^\n\r\u2028\u2029]*", "", text))
    if not found:
        raise BadUsage(f"{source} contains no secret; {_HOW_TO_CREATE}")
    for number, secret in enumerate(found, 1):
        if not _SECRET.fullmatch(secret):
            place = source if number == 1 else f"secret {number} of {source}"
            expected = f"{_SECRET_PREFIX} and 64 lowercase hex digits"
            raise BadUsage(f"{place} is not a valid secret: expected {expected}; {_HOW_TO_CREATE}")
    return found


def _read_secret_file(path: str) -> str:
    try:
        with open(re.sub(r"""^(["'])(.*)\1$""", r"\2", path.strip(_SPACE)), "rb") as file:
            content = file.read()
    except OSError as error:
        code = errno.errorcode.get(error.errno or 0, "unknown error")
    else:
        # Windows PowerShell saves the output of a command as UTF-16.
        return content.decode("utf-16-le" if content.startswith(b"\xff\xfe") else "utf-8", errors="replace")
    # Leaves out the path, and the `OSError` that has it, in case someone put the secret itself in this variable.
    raise BadUsage(f"cannot read the file in {_SECRET_FILE_VARIABLE}: {'no such file' if code == 'ENOENT' else code}")


class _Cipher:
    """
    Encrypts values with AES-256-GCM under the first of its secrets, and decrypts with any of them. It never changes,
    and nonces come from the operating system, so threads and forked children can share it.
    """

    def __init__(self, valid_secrets: Sequence[str]):
        try:
            from cryptography.exceptions import InvalidTag
            from cryptography.hazmat.primitives.ciphers.aead import AESGCM
            from cryptography.hazmat.primitives.hashes import SHA256
            from cryptography.hazmat.primitives.kdf.hkdf import HKDF
        except ImportError as error:
            raise BadUsage(
                "encryption needs the 'cryptography' package; install it with: pip install cryptography"
            ) from error
        self._invalid_tag = InvalidTag
        # Keyed by the header that starts every value encrypted with that secret.
        self._aes: Dict[bytes, AESGCM] = {}
        for secret in valid_secrets:
            material = bytes.fromhex(secret.removeprefix(_SECRET_PREFIX))
            # The secret is uniformly random, so HKDF needs no salt (RFC 5869 section 3.1).
            secret_id = HKDF(SHA256(), _ID_BYTES, salt=None, info=b"repram-node v1 secret id").derive(material)
            aes_key = HKDF(SHA256(), _AES_KEY_BYTES, salt=None, info=b"repram-node v1 value key").derive(material)
            self._aes[_MARKER + bytes([_FORMAT_VERSION]) + secret_id] = AESGCM(aes_key)
        self._header = next(iter(self._aes))

    def encrypt(self, key: str, plain: bytes) -> bytes:
        """Returns the bytes to store under `key`. The tag also covers the header and the key's name."""
        max_bytes = MAX_VALUE_BYTES - _OVERHEAD_BYTES
        if len(plain) > max_bytes:
            raise TooLarge(f"an encrypted value must be at most {max_bytes} bytes; got {len(plain)}", 413)
        header, nonce = self._header, secrets.token_bytes(_NONCE_BYTES)
        return header + nonce + self._aes[header].encrypt(nonce, plain, header + key.encode())

    def decrypt(self, key: str, stored: bytes) -> bytes:
        """Returns the value that was encrypted for `key`. Raises a `NotReadable` error that says why it can't."""
        subject = f"the value of {key!r}"
        if not stored.startswith(_MARKER):
            raise NotEncrypted(f"{subject} is not encrypted, so anyone could have written it; read it without a secret")
        version = stored[len(_MARKER)] if len(stored) > len(_MARKER) else _FORMAT_VERSION
        if version != _FORMAT_VERSION:
            raise NotReadable(f"{subject} uses encryption format {version}; upgrade this client to read it")
        if len(stored) < _OVERHEAD_BYTES:
            raise Damaged(f"{subject} is damaged: it is too short")
        header, nonce = stored[:_HEADER_BYTES], stored[_HEADER_BYTES:_CIPHERTEXT_START]
        if header not in self._aes:
            raise WrongSecret(f"{subject} was encrypted with a different secret")
        try:
            return self._aes[header].decrypt(nonce, stored[_CIPHERTEXT_START:], header + key.encode())
        except self._invalid_tag as error:
            raise Damaged(f"{subject} is damaged: it was changed, or copied from another key") from error


# --- Results


@dataclass(frozen=True)
class Written:
    """The result of a write."""

    key: str
    ttl: int
    """The TTL that the node applied, in seconds."""
    adjusted: Optional[str]
    """'raised' or 'cut' if the node made the TTL longer or shorter than requested."""
    quorum: bool
    """True if a majority of the nodes stored the value. If false, at least one has it and replication continues."""
    version: str
    """Changes with every write."""


@dataclass(frozen=True)
class Decided:
    """The result of a successful conditional write."""

    key: str
    ttl: int
    """The TTL that the node applied, in seconds. If the write kept the expiry, see `expires_in`."""
    adjusted: Optional[str]
    """'cut' if the node made the TTL shorter than requested."""
    version: str
    """Changes with every write."""
    fence: int
    """Fencing number. Increases with every conditional write to the key."""
    expires_in: int = 0
    """The remaining TTL in seconds, rounded down."""


@dataclass(frozen=True)
class Updated(Decided):
    """The result of an `update` that wrote a value."""

    value: Any = field(default=None, repr=False)
    """What the function returned for the write that succeeded."""


@dataclass(frozen=True)
class Entry:
    """A value and its metadata."""

    key: str
    value: bytes = field(repr=False)
    ttl: int
    """The original TTL, in seconds."""
    expires_in: int
    """The remaining TTL, in seconds."""
    version: str
    """Changes with every write."""
    _created: str = field(repr=False)
    encrypted: bool = False
    """Whether the stored value is encrypted. `value` is decrypted if the client has a secret."""

    @property
    def size(self) -> int:
        """The length of `value`, in bytes."""
        return len(self.value)

    @property
    def created_at(self) -> datetime:
        return datetime.fromisoformat(self._created.replace("Z", "+00:00"))

    def text(self) -> str:
        try:
            return self.value.decode()
        except UnicodeDecodeError:
            if self.value.startswith(_MARKER):
                raise SecretNeeded(
                    f"the value of {self.key!r} is encrypted; to read it, set {_SECRET_VARIABLE} to its secret"
                ) from None
            raise NotReadable(f"the value of {self.key!r} is not valid UTF-8; read it as bytes") from None

    def json(self) -> Any:
        try:
            return json.loads(self.text().removeprefix("\ufeff"))
        except (json.JSONDecodeError, RecursionError) as error:
            raise NotReadable(f"the value of {self.key!r} is not valid JSON: {error}") from error


@dataclass(frozen=True)
class Change:
    """A change reported by `watch`."""

    kind: str
    """'written', 'expired' or 'deleted'. The fields after `key` are set only for 'written'."""
    key: str
    size: int = 0
    """The stored size in bytes, which includes the overhead of encryption."""
    ttl: int = 0
    expires_in: int = 0
    version: str = ""


@dataclass
class _Answer:
    """A node's response. Header names are in lower case."""

    status: int
    headers: Mapping[str, str]
    body: bytes = b""

    def whole(self, name: str, default: int = 0) -> int:
        text = self.headers.get(name, "")
        return int(text) if text.isdigit() and text.isascii() else default

    @property
    def version(self) -> str:
        """Older nodes send no ETag, so the write time serves as the version."""
        tag = self.headers.get("etag") or self.headers.get("x-created-at") or ""
        found = _ALTERED_TAG.fullmatch(tag)
        return f'"{found[1]}"' if found else tag

    @property
    def is_from_node(self) -> bool:
        return "x-repram-node" in self.headers

    @property
    def is_cut_off(self) -> bool:
        """Whether the node said that it can't reach a majority of its cluster. It may be missing writes."""
        return "x-repram-cut-off" in self.headers

    def entry(self, key: str) -> Entry:
        created = self.headers.get("x-created-at", "")
        ttl, expires_in = self.whole("x-original-ttl"), self.whole("x-remaining-ttl")
        return Entry(key, self.body, ttl, expires_in, self.version, created, self.body.startswith(_MARKER))


# A version, or an object that has one, such as an entry or the result of a write.
Tag = Union[str, Written, Decided, Entry, Change]


# --- Blocking and asyncio
#
# All protocol logic is written once, as coroutines that wait only through an `_Io`. The blocking `_Io` never suspends,
# so `_run` can drive a coroutine to its end without an event loop.

# Maximum interval between checks for cancellation, in seconds.
_TICK = 0.5

# How often asyncio checks for something that a thread may change, in seconds.
_POLL = 0.05

# Maximum number of bytes to read from a socket at once.
_CHUNK = 64 * 1024


def _run(call: Awaitable[_T]) -> _T:
    try:
        call.__await__().send(None)
    except StopIteration as end:
        result: _T = end.value
        return result
    raise RuntimeError("a blocking call tried to wait for an event loop")


def _each(items: AsyncGenerator[_T, None]) -> Generator[_T, None, None]:
    """Like `_run`, for a generator."""
    try:
        while True:
            # A running event loop would adopt the generators that start now, and close them when it ends.
            hooks = sys.get_asyncgen_hooks()
            sys.set_asyncgen_hooks(None, None)
            try:
                item = _run(items.__anext__())
            finally:
                sys.set_asyncgen_hooks(*hooks)
            yield item
    except StopAsyncIteration:
        pass
    finally:
        _run(items.aclose())


def _start(call: Callable[[], _T], daemon: bool = True) -> Future[_T]:
    """Runs `call` in a new thread. An executor would run out of threads, and would keep the program alive."""
    future: Future[_T] = Future()
    future.set_running_or_notify_cancel()

    def run() -> None:
        try:
            future.set_result(call())
        except BaseException as error:
            future.set_exception(error)

    threading.Thread(target=run, name="repram call", daemon=daemon).start()
    return future


class _Wire(Protocol):
    """A stream of bytes. Each method checks the attempt's timeouts while it waits."""

    async def send(self, data: bytes, attempt: _Attempt) -> None: ...
    async def receive(self, attempt: _Attempt) -> bytes: ...
    def close(self) -> None: ...


class _BlockingWire:
    def __init__(self, sock: socket.socket):
        self._sock = sock

    async def connect(self, address: Any, seconds: float, _attempt: _Attempt) -> None:
        self._sock.settimeout(seconds)
        self._sock.connect(address)

    async def send(self, data: bytes, attempt: _Attempt) -> None:
        sent = await self._in_time(self._sock.send, data, attempt)
        while sent < len(data):
            sent += await self._in_time(self._sock.send, memoryview(data)[sent:], attempt)

    async def receive(self, attempt: _Attempt) -> bytes:
        return await self._in_time(self._sock.recv, _CHUNK, attempt)

    async def _in_time(self, transfer: Callable[[Any], _T], argument: object, attempt: _Attempt) -> _T:
        silent_since = _now()
        while True:
            seconds = min(attempt.left(), _TICK)
            # Setting the timeout costs a system call.
            if seconds != self._sock.gettimeout():
                self._sock.settimeout(seconds)
            try:
                return transfer(argument)
            except socket.timeout:
                pass
            silent_since = await attempt.silent(silent_since)

    def close(self) -> None:
        self._sock.close()


class _AsyncWire:
    """Uses the loop's socket calls rather than a transport, which would warn if the loop ended before the client."""

    def __init__(self, sock: socket.socket):
        sock.setblocking(False)
        self._sock = sock
        self._transfer: Optional[asyncio.Future[Any]] = None

    async def connect(self, address: Any, seconds: float, attempt: _Attempt) -> None:
        connecting = asyncio.get_running_loop().sock_connect(self._sock, address)
        await self._in_time(connecting, _Attempt(attempt.call, _now() + seconds))

    async def send(self, data: bytes, attempt: _Attempt) -> None:
        try:
            sent = self._sock.send(data)
        except BlockingIOError:
            sent = 0
        # Send the rest in pieces, because the node counts as silent until a transfer ends.
        for start in range(sent, len(data), _CHUNK):
            piece = data[start : start + _CHUNK]
            await self._in_time(asyncio.get_running_loop().sock_sendall(self._sock, piece), attempt)

    async def receive(self, attempt: _Attempt) -> bytes:
        return await self._in_time(asyncio.get_running_loop().sock_recv(self._sock, _CHUNK), attempt)

    async def _in_time(self, transfer: Awaitable[_T], attempt: _Attempt) -> _T:
        task: asyncio.Future[_T] = asyncio.ensure_future(transfer)
        self._transfer = task
        silent_since = _now()
        while not await _is_done_within(task, min(attempt.left(), _TICK)):
            silent_since = await attempt.silent(silent_since)
        self._transfer = None
        return task.result()

    def close(self) -> None:
        task = self._transfer
        if task is None or task.get_loop().is_closed():
            return self._sock.close()
        # The loop must stop watching the socket first, or it would confuse it with the next one that gets its number.
        task.add_done_callback(self._close_after)
        task.cancel()

    def _close_after(self, task: asyncio.Future[Any]) -> None:
        self._sock.close()
        # asyncio logs an error that nobody has looked at.
        if not task.cancelled():
            task.exception()


async def _is_done_within(future: asyncio.Future[Any], seconds: float) -> bool:
    """Like `asyncio.wait` for one future, at half the cost."""
    loop = future.get_loop()
    woken = loop.create_future()

    def wake(_: object = None) -> None:
        if not woken.done():
            woken.set_result(None)

    timer = None if seconds == inf else loop.call_later(seconds, wake)
    future.add_done_callback(wake)
    try:
        await woken
    finally:
        future.remove_done_callback(wake)
        if timer is not None:
            timer.cancel()
    return future.done()


class _Blocking:
    """Waits by blocking the thread."""

    wire = _BlockingWire

    def owner(self) -> Hashable:
        """Connections and queues belong to one process. A forked child must not share them with its parent."""
        return os.getpid()

    async def wait(self, event: threading.Event, seconds: float) -> None:
        event.wait(max(0, seconds))

    def turn(self) -> Future[None]:
        return Future()

    async def wait_for(self, turn: Any, seconds: float) -> None:
        with suppress(FutureTimeout):
            turn.result(max(0, min(seconds, _TICK)))

    async def resolve(self, host: str, port: int) -> List[Any]:
        return socket.getaddrinfo(host, port, type=socket.SOCK_STREAM)

    async def result_of(self, returned: object, _limits: _Limits) -> object:
        return returned


class _Asyncio:
    """Waits in the running event loop."""

    wire = _AsyncWire

    def owner(self) -> Hashable:
        return os.getpid(), weakref.ref(asyncio.get_running_loop())

    async def wait(self, event: threading.Event, seconds: float) -> None:
        end = _now() + seconds
        while not event.is_set() and _now() < end:  # noqa: ASYNC110
            await asyncio.sleep(min(end - _now(), _POLL))

    def turn(self) -> asyncio.Future[None]:
        return asyncio.get_running_loop().create_future()

    async def wait_for(self, turn: Any, seconds: float) -> None:
        await _is_done_within(turn, seconds)

    async def resolve(self, host: str, port: int) -> List[Any]:
        look_up = partial(socket.getaddrinfo, host, port, type=socket.SOCK_STREAM)
        try:
            ipaddress.ip_address(host)
        except ValueError:
            return await asyncio.wrap_future(_start(look_up))
        return look_up()

    async def result_of(self, returned: object, limits: _Limits) -> object:
        """Awaits what the caller's function returned, within the limits."""
        if not inspect.isawaitable(returned):
            return returned
        task = asyncio.ensure_future(returned)
        try:
            while not await _is_done_within(task, min(limits.until - _now(), _TICK)):
                limits.check()
        finally:
            task.cancel()
        return task.result()


_Io = Union[_Blocking, _Asyncio]


class _Line:
    """Lets `size` calls run at once. The others wait, and start in the order in which they came."""

    def __init__(self, size: int = 1):
        # When a call in this line last succeeded.
        self.moved = -inf
        # The turn that ends if another write is called. See `_Turn.yielding`.
        self.yielding: Optional[_Turn] = None
        self._free = size
        self._waiting: Deque[Any] = deque()
        self._lock = threading.Lock()

    async def enter(self, limits: _Limits, check: Callable[[], None] = lambda: None) -> None:
        """Raises if the limits or `check` do. Otherwise the caller must call `leave`."""
        with self._lock:
            if self._free > 0:
                self._free -= 1
                return
            turn = limits.io.turn()
            self._waiting.append(turn)
        try:
            while not turn.done():
                limits.check()
                check()
                await limits.io.wait_for(turn, limits.until - _now())
        except BaseException:
            with self._lock:
                is_ours = not turn.cancel()
            if is_ours:
                self.leave()
            raise

    def leave(self) -> None:
        with self._lock:
            while self._waiting:
                turn = self._waiting.popleft()
                if not turn.cancelled():
                    turn.set_result(None)
                    return
            self._free += 1


class _Turn:
    """A write's turn at its key."""

    def __init__(self, line: _Line, deadline: float):
        self.deadline = deadline
        self._line: Optional[_Line] = line

    def end(self) -> None:
        """Lets the next write start. Later calls do nothing."""
        line, self._line = self._line, None
        if line is not None:
            line.yielding = None
            line.leave()

    @contextmanager
    def yielding(self) -> Iterator[None]:
        """
        Surrounds an update's function, which may itself wait for a write to the key, such as a delete. So any write
        that is called meanwhile ends this turn. The update stays safe, because its own write is conditional.
        """
        if self._line is not None:
            self._line.yielding = self
        try:
            yield
        finally:
            if self._line is not None:
                self._line.yielding = None


# --- Connections

# Stop reusing an idle connection this many seconds before the node would close it.
_KEPT_LESS = 2

# Maximum number of reads and writes that a client runs at once in one event loop, and of idle connections per node.
# Calls that wait for other programs don't count, so they can never block the write that they are waiting for.
_MAX_CALLS = 64

# Maximum size of a response's headers, in bytes.
_MAX_HEAD = 64 * 1024

# The query string of a quorum read.
_QUORUM = "?consistency=quorum"


@dataclass(frozen=True)
class _Limits:
    """The caller's cancellation event and deadline, and how it waits."""

    stop: threading.Event = field(default_factory=threading.Event)
    until: float = inf
    grace: float = 0
    """A request that has started may run for this many seconds before these limits apply to it."""
    io: _Io = _Blocking()

    def before(self, end: float) -> _Limits:
        return replace(self, until=min(self.until, end))

    def check(self) -> None:
        if self.stop.is_set() or _now() >= self.until:
            raise _Ended("the client was closed")

    async def pause(self, seconds: float) -> None:
        self.check()
        if seconds > 0:
            await self.io.wait(self.stop, min(seconds, self.until - _now()))
            self.check()


@dataclass
class _Call:
    method: str
    path: str
    """Includes the query string."""
    limits: _Limits
    headers: Mapping[str, str] = field(default_factory=dict)
    body: Optional[bytes] = None
    waits: float = 0
    """How long the node may hold a long poll, in seconds. This time doesn't count toward the timeout."""
    changes: str = ""
    """
    The key, if this is a conditional write or a delete. These calls must not be applied twice, so they fail over to
    another node only if the first attempt certainly had no effect.
    """

    def is_worth_repeating(self, answer: _Answer) -> bool:
        """
        Whether another node may give a better answer than one that is cut off. An answer that a quorum gave is final. A
        long poll isn't repeated here, because only its caller knows how much longer to wait.
        """
        return answer.status != 201 and not (self.changes or self.waits or self.path.endswith(_QUORUM))

    def is_expected(self, answer: _Answer) -> bool:
        """Whether the response is returned to the caller instead of being treated as an error."""
        if self.method == "PUT":
            return answer.status in ((200, 201, 412) if self.changes else (201, 202))
        if self.method == "DELETE":
            return answer.status in (200, 404, 412)
        # A 404 with a body means an unknown path rather than a missing key.
        has_words = answer.whole("content-length") > 0 if self.method == "HEAD" else answer.body != b""
        return answer.status in (200, 304) or (answer.status == 404 and not has_words)


class _Attempt:
    """Timeouts for one attempt on one node. It fails at `end`, or if the node is unresponsive for `patience`."""

    def __init__(
        self,
        call: _Call,
        end: float,
        patience: float = inf,
        is_well: Optional[Callable[[_Attempt, float], Awaitable[bool]]] = None,
    ):
        self.end = end
        self.patience = patience
        self.call = call
        self._start = _now()
        self._seconds = end - self._start
        self._is_well = is_well

    def left(self) -> float:
        now, limits = _now(), self.call.limits
        if (now >= limits.until or limits.stop.is_set()) and now >= self._start + limits.grace:
            limits.check()
        if now >= self.end:
            raise _TimeUp(f"no response within {self._seconds:.1f} s")
        return max(0.001, min(self.end, limits.until) - now)

    async def silent(self, since: float) -> float:
        """Checks whether a quiet node has hung, and raises if so. Returns when the node was last known to be alive."""
        if self._is_well is None or _now() - since < self.patience / 2:
            return since
        if await self._is_well(self, since):
            return _now()
        raise _TimeUp(f"the node has been unresponsive for {self.patience:g} s")


class _TlsWire:
    """Speaks TLS over another wire."""

    def __init__(self, wire: _Wire, context: ssl.SSLContext, host: str):
        self._wire = wire
        self._incoming, self._outgoing = ssl.MemoryBIO(), ssl.MemoryBIO()
        self._tls = context.wrap_bio(self._incoming, self._outgoing, server_hostname=host)

    async def shake_hands(self, attempt: _Attempt) -> _TlsWire:
        while True:
            try:
                self._tls.do_handshake()
                return self
            except ssl.SSLWantReadError:
                await self._read_more(attempt)

    async def send(self, data: bytes, attempt: _Attempt) -> None:
        self._tls.write(data)
        await self._wire.send(self._outgoing.read(), attempt)

    async def receive(self, attempt: _Attempt) -> bytes:
        while True:
            if self._incoming.pending or self._incoming.eof or self._tls.pending():
                try:
                    return self._tls.read(_CHUNK)
                except ssl.SSLWantReadError:
                    pass
                except (ssl.SSLEOFError, ssl.SSLZeroReturnError):
                    return b""
            await self._read_more(attempt)

    async def _read_more(self, attempt: _Attempt) -> None:
        if self._outgoing.pending:
            await self._wire.send(self._outgoing.read(), attempt)
        if data := await self._wire.receive(attempt):
            self._incoming.write(data)
        else:
            self._incoming.write_eof()

    def close(self) -> None:
        self._wire.close()


_STATUS_LINE = re.compile(r"HTTP/1\.([01]) ([1-9]\d\d)(?: |$)", re.ASCII)
_CHUNK_SIZE = re.compile(rb"([0-9a-fA-F]{1,15})[ \t]*(?:;.*)?")
_NOT_HTTP = "the server does not speak HTTP"


class _Connection:
    """
    An HTTP/1.1 connection (RFC 9112). `http.client` can't wait in an event loop, sends a body in its own packet, and
    takes longer to parse a response than the node takes to answer.
    """

    def __init__(self, url: str, sock: socket.socket, wire: _Wire):
        self.url = url
        self.wire = wire
        # Prepended to the path of each request.
        self.start = ""
        # The header lines that every request has.
        self.lines = ""
        # When the connection is too old to be reused. 0 if it can't be reused at all.
        self.idle_until = 0.0
        self._sock = sock
        self._unread = b""
        # The bytes left in the response's body or current chunk. `inf` if the body ends with the connection.
        self._left: float = 0
        self._is_chunked = False
        self._has_chunk = False

    async def request(self, call: _Call, attempt: _Attempt) -> _Answer:
        """Returns the response as soon as its headers arrive."""
        head = f"{call.method} {self.start}{call.path} HTTP/1.1\r\n{self.lines}"
        for name, value in call.headers.items():
            head += f"{name}: {value}\r\n"
        if call.body is not None:
            head += f"Content-Length: {len(call.body)}\r\n"
        try:
            await self.wire.send(f"{head}\r\n".encode("latin-1") + (call.body or b""), attempt)
        except ConnectionError:
            # The node may have rejected the request before reading all of it. Its response will say why.
            pass
        while True:
            answer = self._begin(call.method, await self._until(b"\r\n\r\n", attempt))
            if answer.status >= 200:
                return answer

    def _begin(self, method: str, head: bytes) -> _Answer:
        first, *lines = head.decode("latin-1").split("\r\n")
        found = _STATUS_LINE.match(first)
        if found is None:
            raise OSError(_NOT_HTTP)
        headers = {}
        for line in lines:
            name, _, value = line.partition(":")
            headers[name.lower()] = value.strip()
        answer = _Answer(int(found[2]), headers)
        has_body = method not in ("HEAD", "CONNECT") and answer.status >= 200 and answer.status not in (204, 304)
        self._is_chunked = has_body and "chunked" in headers.get("transfer-encoding", "").lower()
        self._has_chunk = False
        length = answer.whole("content-length", -1) if has_body and not self._is_chunked else 0
        self._left = inf if length < 0 else length
        options = headers.get("connection", "").lower()
        is_kept = "close" not in options and (found[1] == "1" or "keep-alive" in options) and length >= 0
        self.idle_until = _now() + _kept_seconds(headers.get("keep-alive", "")) if is_kept else 0
        return answer

    async def read(self, attempt: _Attempt) -> bytes:
        """Returns the next part of the body, or nothing at its end."""
        if self._left == 0 and not (self._is_chunked and await self._has_next_chunk(attempt)):
            return b""
        data = self._unread or await (self.wire.receive if self._left == inf else self._more)(attempt)
        size = int(min(len(data), self._left))
        self._unread = data[size:]
        self._left -= size
        return data[:size]

    async def read_all(self, attempt: _Attempt) -> bytes:
        parts = []
        while (self._left or self._is_chunked) and (part := await self.read(attempt)):
            parts.append(part)
        return b"".join(parts)

    async def _has_next_chunk(self, attempt: _Attempt) -> bool:
        # A chunk ends with a line break, and the last one with any trailers and an empty line.
        if self._has_chunk:
            await self._until(b"\r\n", attempt)
        found = _CHUNK_SIZE.fullmatch(await self._until(b"\r\n", attempt))
        if found is None:
            raise OSError(_NOT_HTTP)
        self._left = int(found[1], 16)
        self._is_chunked = self._has_chunk = self._left > 0
        while not self._is_chunked and await self._until(b"\r\n", attempt):
            pass
        return self._is_chunked

    async def _until(self, end: bytes, attempt: _Attempt) -> bytes:
        while (at := self._unread.find(end)) < 0:
            is_other = end == b"\r\n\r\n" and not b"HTTP/".startswith(self._unread[:5])
            if is_other or len(self._unread) > _MAX_HEAD:
                raise OSError(_NOT_HTTP)
            self._unread += await self._more(attempt)
        text, self._unread = self._unread[:at], self._unread[at + len(end) :]
        return text

    async def _more(self, attempt: _Attempt) -> bytes:
        if data := await self.wire.receive(attempt):
            return data
        raise OSError("connection closed before the response was complete")

    def is_quiet(self) -> bool:
        """Whether an idle connection is still open. It becomes readable when the node closes it."""
        if self._unread:
            return False
        # Outside Windows, `select` fails for a socket with a number above 1023.
        if sys.platform == "win32":
            return not select.select([self._sock], [], [], 0)[0]
        poll = select.poll()
        poll.register(self._sock, select.POLLIN)
        return not poll.poll(0)


@lru_cache(maxsize=16)
def _kept_seconds(keep_alive: str) -> int:
    found = re.search("timeout=([0-9]{1,9})", keep_alive)
    return (int(found[1]) if found else 5) - _KEPT_LESS


def _is_exempt(url: urllib.parse.SplitResult, entry: str) -> bool:
    """Whether an entry of `no_proxy` matches: an address, range, domain or wildcard pattern, with an optional port."""
    found = re.fullmatch(r"(\[.*\]|[^:]*):([0-9]+)", entry)
    if found and int(found[2]) != url.port:
        return False
    pattern, host = re.sub(r"[][]", "", found[1] if found else entry).strip("."), (url.hostname or "").rstrip(".")
    try:
        return ipaddress.ip_address(host) in ipaddress.ip_network(pattern, strict=False)
    except ValueError:
        return fnmatchcase(host, pattern) or fnmatchcase(host, f"*.{pattern}")


def _proxy_for(url: urllib.parse.SplitResult) -> Optional[urllib.parse.SplitResult]:
    """Returns the proxy configured in the environment. Loopback hosts never use a proxy."""
    host = url.hostname or ""
    try:
        is_local = ipaddress.ip_address(host).is_loopback
    except ValueError:
        is_local = host == "localhost" or host.endswith(".localhost")
    proxies = {} if is_local else urllib.request.getproxies()
    proxy, entries = proxies.get(url.scheme), proxies.get("no", "").lower().replace(",", " ").split()
    # `proxy_bypass` knows no ranges or wildcards, but it also reads the system settings of macOS and Windows.
    if not proxy or any(_is_exempt(url, entry) for entry in entries) or urllib.request.proxy_bypass(url.netloc):
        return None
    with suppress(ValueError):
        found = urllib.parse.urlsplit(proxy if "://" in proxy else f"http://{proxy}")
        if found.scheme in ("http", "https") and found.hostname and found.port != 0:
            return found
    # The message leaves out the value, which may contain a password.
    raise NotReachable(f"cannot reach {url.geturl()}: {url.scheme}_proxy must be a URL such as 'http://proxy:3128'")


async def _connect(url: str, host: str, port: int, attempt: _Attempt) -> _Connection:
    """Tries each address of the host in turn, and splits the time between them."""
    io = attempt.call.limits.io
    addresses = await io.resolve(host, port)
    seconds = min(attempt.left(), attempt.patience - attempt.call.waits) / len(addresses)
    while True:
        family, kind, protocol, _, address = addresses[0]
        addresses, wire = addresses[1:], None
        try:
            sock = socket.socket(family, kind, protocol)
            wire = io.wire(sock)
            await wire.connect(address, seconds, attempt)
            sock.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
            return _Connection(url, sock, wire)
        except BaseException as error:
            if wire is not None:
                wire.close()
            if not (addresses and isinstance(error, OSError)):
                raise


async def _dial(url: str, tls: Callable[[], ssl.SSLContext], lines: str, attempt: _Attempt) -> _Connection:
    """`lines` are the client's own headers."""
    place = urllib.parse.urlsplit(url)
    proxy = _proxy_for(place)
    first = proxy or place
    connection = await _connect(url, first.hostname or "", first.port or _PORTS[first.scheme], attempt)
    # A server that accepts the connection and then hangs must not use up the time for the other nodes.
    opening = _Attempt(attempt.call, min(attempt.end, _now() + attempt.patience - attempt.call.waits))
    address, for_proxy = place.netloc.encode("idna").decode() if not place.netloc.isascii() else place.netloc, ""
    if proxy is not None and proxy.username is not None:
        pair = f"{urllib.parse.unquote(proxy.username)}:{urllib.parse.unquote(proxy.password or '')}"
        for_proxy = f"Proxy-Authorization: Basic {base64.b64encode(pair.encode()).decode()}\r\n"
    try:
        if first.scheme == "https":
            try:
                connection.wire = await _TlsWire(connection.wire, tls(), first.hostname or "").shake_hands(opening)
            except ssl.SSLError as error:
                if proxy is None:
                    raise
                raise OSError(f"the TLS handshake with the proxy failed: {_reason_of(error)}") from error
        if proxy is not None and place.scheme == "https":
            connection.lines, for_proxy = f"Host: {address}\r\n{for_proxy}", ""
            answer = await connection.request(_Call("CONNECT", address, attempt.call.limits), opening)
            if answer.status != 200:
                raise OSError(f"the proxy returned {answer.status}{_LOGIN_HELP if answer.status == 407 else ''}")
            connection.wire = await _TlsWire(connection.wire, tls(), place.hostname or "").shake_hands(opening)
    except BaseException:
        connection.wire.close()
        raise
    connection.start = url if proxy is not None and place.scheme == "http" else place.path
    host = address.removesuffix(f":{_PORTS[place.scheme]}")
    connection.lines = f"Host: {host}\r\nAccept-Encoding: identity\r\n{for_proxy}{lines}"
    return connection


class _Connections:
    """A pool of keep-alive connections to the nodes."""

    def __init__(self, ca_file: Optional[str], token: Optional[str]):
        self._lines = f"Authorization: Bearer {token}\r\n" if token else ""
        self._ca_file = ca_file
        self._context = None if ca_file is None else self._load_cas()
        # Keyed by owner and URL. Each list has at most `_MAX_CALLS` entries.
        self._idle: Dict[Tuple[Hashable, str], List[_Connection]] = {}
        self.end = weakref.finalize(self, _end_all, self._idle)

    def _load_cas(self) -> ssl.SSLContext:
        try:
            return ssl.create_default_context(cafile=self._ca_file)
        except OSError as error:
            raise BadUsage(f"cannot read CA file {self._ca_file!r}: {error}") from error

    def _tls(self) -> ssl.SSLContext:
        self._context = self._context or self._load_cas()
        return self._context

    async def send(self, url: str, call: _Call, attempt: _Attempt) -> Tuple[_Connection, _Answer]:
        """Returns the response as soon as its headers arrive. Raises `NotReachable` if there is no response."""
        while True:
            idle = self._take(call.limits.io, url)
            try:
                connection = idle or await _dial(url, self._tls, self._lines, attempt)
            except OSError as error:
                raise _unreachable(url, error, False) from error
            try:
                return connection, await connection.request(call, attempt)
            except OSError as error:
                connection.wire.close()
                # The node may have just closed this idle connection, so retry on another if that is safe.
                if idle is None or call.changes or isinstance(error, _TimeUp):
                    raise _unreachable(url, error, True) from error
            except BaseException:
                connection.wire.close()
                raise

    def _take(self, io: _Io, url: str) -> Optional[_Connection]:
        idle = self._idle.get((io.owner(), url))
        if idle is None:
            self._drop_old()
        while idle:
            try:
                connection = idle.pop()
            except IndexError:  # Another thread took the last one.
                return None
            if _now() < connection.idle_until and connection.is_quiet():
                return connection
            connection.wire.close()
        return None

    def _drop_old(self) -> None:
        """Closes the connections of event loops that have ended."""
        for place in list(self._idle):
            owner = place[0]
            if isinstance(owner, tuple) and ((loop := owner[1]()) is None or loop.is_closed()):
                _end_all({place: self._idle.pop(place, [])})

    def keep(self, io: _Io, connection: _Connection) -> None:
        """Returns a connection to the pool after its response has been read."""
        idle = self._idle.setdefault((io.owner(), connection.url), [])
        if connection.idle_until == 0 or len(idle) >= _MAX_CALLS or not self.end.alive:
            connection.wire.close()
        else:
            idle.append(connection)


def _end_all(idle: Mapping[Tuple[Hashable, str], List[_Connection]]) -> None:
    for connections in list(idle.values()):
        while connections:
            connections.pop().wire.close()


# --- Nodes

# A node counts as hung after this many seconds without any response. The last node left to try gets longer, since it
# may just be busy.
_HANGS = 1
_LAST_HANGS = 10

# A call that must not be applied twice is preceded by a health check, unless the node has responded within this many
# seconds. Sending the call to a dead node would leave its outcome unknown.
_SURE = 5

# Maximum number of redirects to follow. A node's replacement may itself have been replaced.
_MAX_MOVES = 3
_MOVED = (301, 302, 307, 308)

# Timeout in seconds for opening a stream if there are other nodes to try, and for asking whether a node is ready. It
# allows time to set up a new connection.
_OPENING = 2

# After a search that found no node, the next one starts no sooner than `_REST` seconds later. For `_DOUBT` seconds,
# calls don't wait for it. If the other nodes are unreachable, waiting would slow down a busy client for as long as the
# partition lasts.
_REST = 2
_DOUBT = 10

# The statuses that a node returns for a path that it doesn't understand.
_NOT_UNDERSTOOD = (400, 404, 405)


class _Search:
    """One search for a node that passes `check`. It asks all nodes at once, each in its own thread."""

    def __init__(self, urls: List[str], check: Callable[[str], bool], on_end: Callable[[Optional[str]], None]):
        self.found: Optional[str] = None
        self.ended = threading.Event()
        # A check can be stuck in a DNS lookup, and a forked child has none of the threads.
        self.until = _now() + _OPENING + _TICK
        self._left = len(urls)
        self._lock = threading.Lock()
        self._on_end = on_end
        for url in urls:
            threading.Thread(target=self._ask, args=(url, check), name=f"check {url}", daemon=True).start()

    @property
    def is_running(self) -> bool:
        return not self.ended.is_set() and _now() < self.until

    def _ask(self, url: str, check: Callable[[str], bool]) -> None:
        is_good = check(url)
        with self._lock:
            self._left -= 1
            if not self.ended.is_set() and (is_good or self._left == 0):
                self.found = url if is_good else None
                self._on_end(self.found)
                self.ended.set()


class _Nodes:
    """
    Sends calls to the nodes of a cluster. Each call goes to the node that last responded and fails over to the others.
    A node that goes quiet gets a health check, so that failover doesn't have to wait for the timeout. If a node says
    that it is cut off from its cluster, calls move to a node that isn't.
    """

    def __init__(self, urls: Iterable[str], timeout: float, token: Optional[str], ca_file: Optional[str]):
        self.urls = tuple(dict.fromkeys(map(_base_url, urls)))
        if not self.urls:
            raise BadUsage("connect needs at least one node URL, such as 'http://localhost:8080'")
        self.timeout = timeout
        self.connections = _Connections(ca_file, token)
        # When each node last responded. Has at most one entry per configured node.
        self._heard: Dict[str, float] = {}
        # When the running health check of each node times out.
        self._checked_until: Dict[str, float] = {}
        # The URLs that take fragile keys only in the path, each with the probe that passed. At most two per node.
        self._path_only: Set[Tuple[str, str]] = set()
        self.can_fail_over = len(self.urls) > 1
        # Ends the query string of a wait or a watch. It asks the node to tell us early if it is cut off.
        self.failover_query = "&failover=true" if self.can_fail_over else ""
        # The latest search for a node that isn't cut off, and when a search last found none.
        self._search: Optional[_Search] = None
        self._search_failed = -inf

    async def better_than(self, url: str, limits: _Limits) -> Optional[str]:
        """Returns a node to use instead of `url`, which is cut off, or `None` if none is better for now."""
        ago = _now() - self._search_failed
        if not self.can_fail_over or ago < _REST:
            return None
        search = self._search
        if search is None or not search.is_running:
            others = [other for other in self.urls if other != url]
            search = self._search = _Search(others, self._is_with_majority, self._searched)
        if ago < _DOUBT:
            return None
        await limits.io.wait(search.ended, min(search.until, limits.until) - _now())
        if search.found is None:
            self.was_no_better()
        # A shared search may have been started because of another node.
        return None if search.found == url else search.found

    def was_no_better(self) -> None:
        """Reports that the node from `better_than` failed, so that callers stay with their node for a while."""
        self._search_failed = _now()

    def _searched(self, found: Optional[str]) -> None:
        self._search_failed = _now() if found is None else -inf

    def _is_with_majority(self, url: str) -> bool:
        """Asks for readiness rather than health: a node that has just restarted isn't cut off, but has no data yet."""
        call = _Call("GET", "/readyz", _Limits())
        try:
            answer = _run(self._request(url, call, _Attempt(call, _now() + min(self.timeout, _OPENING))))
        except ClientError:
            return False
        return answer.status == 200 and not answer.is_cut_off

    def avoid(self, url: str) -> None:
        """Makes later calls try this node last."""
        self.urls = (*(other for other in self.urls if other != url), url)

    def _prefer(self, url: str) -> None:
        self.urls = (url, *(other for other in self.urls if other != url))

    async def ask(self, call: _Call, urls: Optional[Iterable[str]] = None) -> _Answer:
        """
        Tries each node in turn. A node that sends `Retry-After` is retried after that delay if the timeout allows.
        Repeating a plain PUT is harmless, since it writes the same value again.
        """
        preferred = self.urls[0]
        faults: Dict[str, ClientError] = {}
        queue = [(0.0, place, url) for place, url in enumerate(self.urls if urls is None else urls)]
        end = _now() + self.timeout
        while queue and queue[0][0] < end:
            at, place, url = heapq.heappop(queue)
            await call.limits.pause(at - _now())
            asked = _now()
            # The pause can overrun the deadline if this process is busy.
            if asked >= end and faults:
                break
            # Split the remaining time so that one slow node can't use all of it.
            share = (end - asked) / (len(queue) + 1) + call.waits
            # If the retry of a conditional call timed out, a clear rejection would turn into an unknown outcome.
            if call.changes and isinstance(faults.get(url), Busy) and share < _HANGS / 2:
                continue
            patience = (_HANGS if queue else _LAST_HANGS) + call.waits
            try:
                answer = await self._ask_one(url, call, asked + share, patience)
                # A late answer from the node that we preferred at the start must not undo a move that happened since.
                if url != preferred:
                    self._prefer(url)
                return await self._leave(url, call, answer, end) if answer.is_cut_off and urls is None else answer
            except ClientError as error:
                if isinstance(error, OutcomeUnknown) or not _is_passing(error):
                    raise
                call.limits.check()
                # A node's `Busy` response explains more than a later timeout.
                if not (isinstance(faults.get(url), Busy) and isinstance(error.__cause__, _TimeUp)):
                    faults[url] = error
                if isinstance(error, Busy):
                    heapq.heappush(queue, (_now() + error.retry_after, place, url))
            # Extend the deadline only by the time actually waited. Otherwise a node that keeps refusing immediately
            # would be retried forever.
            end += min(call.waits, _now() - asked)
        # Prefer a node's response to a connection error.
        said = [fault for fault in faults.values() if not isinstance(fault, NotReachable)]
        if not said:
            raise NotReachable("; ".join(map(str, faults.values())))
        if isinstance(said[0], Busy) and said[0].retry_after < inf:
            said[0].args = (f"{said[0]}; cannot retry within the {self.timeout:g} s timeout",)
        raise said[0]

    async def _leave(self, url: str, call: _Call, answer: _Answer, end: float) -> _Answer:
        """
        Moves to a node that can reach a majority, and repeats the call there if `answer` may be stale or unconfirmed.
        Returns `answer` if no node does better.
        """
        better = await self.better_than(url, call.limits)
        if better is None:
            return answer
        try:
            if call.is_worth_repeating(answer) and _now() < end:
                answer = await self._ask_one(better, call, end, _HANGS)
            self._prefer(better)
        except ClientError:
            self.was_no_better()
        return answer

    async def _ask_one(self, url: str, call: _Call, end: float, patience: float) -> _Answer:
        is_well = partial(self._is_well, url)
        if not call.changes:
            return await self._request(url, call, _Attempt(call, end, patience, is_well))
        if self._heard.get(url, -inf) < _now() - _SURE:
            health = _Call("GET", "/v1/health", call.limits)
            answer = await self._request(url, health, _Attempt(health, min(end, _now() + patience)))
            if answer.is_cut_off and await self.better_than(url, call.limits) is not None:
                raise NotReachable(f"{url} is cut off from its cluster")
        try:
            return await self._request(url, call, _Attempt(call, end, patience, is_well))
        except ClientError as error:
            if not _may_have_happened(error):
                raise
            what = "written" if call.method == "PUT" else "deleted"
            raise OutcomeUnknown(f"{call.changes!r} may or may not have been {what}: {error}") from error

    async def _is_well(self, url: str, attempt: _Attempt, since: float) -> bool:
        """
        A slow call alone proves nothing, since a write may be waiting for its quorum. A working node answers a health
        check immediately. Calls that stall together share one check, so that they don't each open another socket.
        """
        limits, end = attempt.call.limits, min(attempt.end, _now() + attempt.patience / 2)
        while self._heard.get(url, -inf) < since and _now() < min(end, self._checked_until.get(url, -inf)):
            await limits.io.wait(threading.Event(), min(_POLL, attempt.left()))
        if self._heard.get(url, -inf) < since and _now() < end:
            health = _Call("GET", "/v1/health", limits)
            self._checked_until[url] = end
            try:
                with suppress(ClientError):
                    await self._request(url, health, _Attempt(health, end))
            finally:
                self._checked_until.pop(url, None)
        return self._heard.get(url, -inf) >= since

    async def _request(self, url: str, call: _Call, attempt: _Attempt) -> _Answer:
        send = self._exchange_key if call.path.startswith(_DATA) else self._exchange
        answer = await send(url, call, attempt)
        if answer.is_from_node and call.is_expected(answer):
            return answer
        raise _refusal(url, answer)

    async def _exchange_key(self, url: str, call: _Call, attempt: _Attempt) -> _Answer:
        """
        Sends an ordinary key in the path with literal slashes, because Apache rejects `%2F`. Sends a fragile key in the
        query. Earlier releases reject that form, so they get it in the path if a probe shows that it arrives intact.
        """
        escaped, _, query = call.path[len(_DATA) :].partition("?")
        key = urllib.parse.unquote(escaped.replace("%2F", "/"))
        has_odd_segment = _ODD_SEGMENT.search(key) is not None
        # A proxy that rewrites paths turns these into invalid keys.
        probe_path = _DATA + (".%2F" if has_odd_segment else "%25")
        if (has_odd_segment or _ODD_CHARACTER.search(key)) and (url, probe_path) not in self._path_only:
            in_query = f"{_DATA}?key={escaped}" + (f"&{query}" if query else "")
            answer = await self._exchange(url, replace(call, path=in_query), attempt)
            if answer.status not in _NOT_UNDERSTOOD or "x-repram-key" in answer.headers:
                return answer
            await self._probe(url, _Call("GET", probe_path, call.limits), attempt, answer)
            self._path_only.add((url, probe_path))
        path = call.path if has_odd_segment else call.path.replace("%2F", "/")
        in_path = _Call(call.method, path, call.limits, call.headers, call.body, call.waits, call.changes)
        return await self._exchange(url, in_path, attempt)

    async def _probe(self, url: str, probe: _Call, attempt: _Attempt, rejection: _Answer) -> None:
        """Raises unless the probe reaches a node as a valid key. `rejection` is the response to the query form."""
        try:
            answer = await self._exchange(url, probe, attempt)
        except NotReachable as error:
            # Only the probe was lost. The call itself has not been applied.
            error._may_have_happened = False
            raise
        if answer.status >= 400 and answer.status not in _NOT_UNDERSTOOD:
            raise _refusal(url, answer)
        if not (answer.is_from_node or rejection.is_from_node):
            raise _refusal(url, rejection)
        if not (answer.is_from_node and probe.is_expected(answer)):
            raise Refused(
                f"{url} cannot take this key: a proxy or the node would rewrite it in the URL path. Upgrade the node, "
                "or make the proxy pass paths and queries unchanged",
                400,
                is_from_node=False,
            )

    async def _exchange(self, url: str, call: _Call, attempt: _Attempt) -> _Answer:
        connection, answer = await self.open(url, call, attempt)
        try:
            answer.body = await connection.read_all(attempt)
        except BaseException as error:
            connection.wire.close()
            if isinstance(error, OSError):
                raise _unreachable(url, error, True) from error
            raise
        self._heard[url] = _now()
        self.connections.keep(call.limits.io, connection)
        return answer

    async def open(self, url: str, call: _Call, attempt: _Attempt) -> Tuple[_Connection, _Answer]:
        """Returns the response as soon as its headers arrive. Follows redirects from nodes that have been replaced."""
        moves = 0
        while True:
            connection, response = await self.connections.send(url, call, attempt)
            place = None if moves == _MAX_MOVES or response.status not in _MOVED else _place_after(url, call, response)
            if place is None:
                return connection, response
            connection.wire.close()
            url = place
            moves += 1


def _place_after(url: str, call: _Call, response: _Answer) -> Optional[str]:
    """
    Returns the base URL of the redirect target, if it is the same path on another node. Sending the token there leaks
    nothing, because the server that chose the target has already seen the token.
    """
    place = response.headers.get("location", "")
    # Never downgrade from HTTPS to HTTP.
    scheme = "https://" if url.startswith("https:") else ("http://", "https://")
    if not place.endswith(call.path) or not place.startswith(scheme):
        return None
    try:
        return _base_url(place[: -len(call.path)])
    except BadUsage:
        return None


# --- Watching

# Minimum interval between connection attempts to the same node, in seconds.
_ROUND = 2

# Tolerance for estimating when a value was written. TTLs are whole seconds, and node clocks differ slightly.
_ROUNDING = 2

# Nodes send a heartbeat every 15 s. A stream that is idle for this many seconds is considered dead.
_MAX_SILENCE = 45

# Maximum event size in bytes.
_MAX_EVENT = 16 * 1024 * 1024

_KEYS_A_PAGE = 1000

# Maximum number of existing keys that a watch without `existing` lists at the start. Changes have to wait for this
# listing.
_MAX_FIRST_KEYS = 10_000

# Timeout in seconds for the quorum read that confirms a deletion.
_CONFIRM = 5


@asynccontextmanager
async def _closing(items: AsyncGenerator[_T, None]) -> AsyncIterator[AsyncGenerator[_T, None]]:
    """`async for` doesn't close a generator, and `contextlib.aclosing` needs Python 3.10."""
    try:
        yield items
    finally:
        await items.aclose()


def _query(path: str, **parameters: object) -> str:
    encoded = {name: _utf8(name, str(value)) for name, value in parameters.items()}
    return f"{path}?{urllib.parse.urlencode(encoded)}"


async def _list_keys(
    nodes: _Nodes,
    prefix: str,
    limits: _Limits,
    urls: Optional[Iterable[str]] = None,
    **details: str,
) -> AsyncGenerator[Any, None]:
    """Lists keys page by page."""
    cursor: Dict[str, str] = {}
    while True:
        path = _query("/v1/keys", prefix=prefix, limit=_KEYS_A_PAGE, **details, **cursor)
        page = json.loads((await nodes.ask(_Call("GET", path, limits), urls)).body)
        for item in page["keys"] or []:
            yield item
        if not page.get("next_cursor"):
            return
        if page["next_cursor"] == cursor.get("cursor"):
            raise Refused("the node returned the same page of keys twice", 200)
        cursor = {"cursor": page["next_cursor"]}


class _Watch:
    """
    Reports each change under a prefix at least once, across reconnects. On the same node it resumes from the last event
    id. After a gap or a switch to another node, it lists the keys and compares them with the versions it has seen. It
    leaves a node that is cut off from its cluster if there is a better one.
    """

    def __init__(self, nodes: _Nodes, prefix: str, existing: bool, limits: _Limits):
        self._nodes = nodes
        self._prefix = prefix
        self._limits = limits
        # Values written before this time are not reported.
        self._since = -inf if existing else _now()
        # The version and expiry time of each key seen so far. Limited by the number of keys under the prefix.
        self._known: Dict[str, Tuple[Optional[str], float]] = {}
        # The node that sent the last reported event, and that event's id.
        self._last: Optional[Tuple[str, int]] = None
        # Whether we may have missed changes that a new connection won't replay.
        self._is_behind = existing
        self._has_answer = False
        # Why the last connection failed, unless another one has worked since.
        self._failure: Optional[ClientError] = None
        # The node to move to, because the previous node is cut off.
        self._better: Optional[str] = None

    async def changes(self) -> AsyncGenerator[Change, None]:
        """
        Raises if no node responds at the start, or on an error that is not retryable. Also raises if the time runs out
        while it can't listen, because a quiet end would mean "no change".
        """
        try:
            async with _closing(self._reconnecting()) as changes:
                async for change in changes:
                    yield change
        except _Ended:
            if self._failure is None or _now() < self._limits.until:
                raise
            raise self._failure from None

    async def _reconnecting(self) -> AsyncGenerator[Change, None]:
        # The earliest time to retry each node.
        ready: Dict[str, float] = {}
        # The nodes that are busy and want a retry before the call's timeout.
        busy: Set[str] = set()
        end = min(_now() + self._nodes.timeout, self._limits.until)
        while True:
            # Pick the node that can be retried soonest. On a tie, prefer the previous node, which can replay missed
            # events.
            urls = ([self._last[0]] if self._last else []) + list(self._nodes.urls)
            better, self._better = self._better, None
            url = better or min(urls, key=lambda one: max(0, ready.get(one, 0) - _now()))
            await self._limits.pause(ready.get(url, 0) - _now())
            ready[url] = _now() + _ROUND
            try:
                async with _closing(self._follow(url, ready)) as changes:
                    async for change in changes:
                        yield change
                if self._better is not None:
                    # The node didn't fail, so we may return to it at once if the better node does.
                    del ready[url]
            except ClientError as error:
                if url == better and not (self._last and self._last[0] == url):
                    self._nodes.was_no_better()
                # Older nodes have no `/v1/watch` and return 404, so try the next node.
                may_go_on = _is_passing(error) or (isinstance(error, Refused) and error.status == 404)
                self._failure = error
                busy.discard(url)
                if isinstance(error, Busy) and error.retry_after < inf:
                    ready[url] = max(ready[url], _now() + error.retry_after)
                    if ready[url] < end:
                        busy.add(url)
                if not may_go_on or not (self._has_answer or busy or any(one not in ready for one in urls)):
                    raise

    async def snapshot(self) -> AsyncGenerator[Change, None]:
        """Reports the existing values from one listing, without opening a stream."""
        async for item in _list_keys(self._nodes, self._prefix, self._limits, details="true"):
            if isinstance(item, str):
                raise Refused("the node is an older node, which does not support watch", 200)
            if change := self._written(item):
                yield change

    async def _follow(self, url: str, ready: Mapping[str, float]) -> AsyncGenerator[Change, None]:
        """Reports the changes from one connection. If the node is cut off, sets `_better` and ends."""
        last = self._last[1] if self._last and self._last[0] == url else None
        is_behind, self._is_behind = self._is_behind and last is None, True
        async with _closing(self._events(url, last)) as events:
            async for event in events:
                kind = event["kind"]
                if kind == "cut-off":
                    better = await self._nodes.better_than(url, self._limits)
                    if better is not None and ready.get(better, 0) <= _now():
                        self._better = better
                        return
                    continue
                if not self._has_answer and not is_behind:
                    await self._note_existing(url)
                self._has_answer, self._failure = True, None
                if kind == "gap" or (kind == "hello" and is_behind):
                    async for missed in self._catch_up(url):
                        yield missed
                elif kind == "written" and (change := self._written(event)):
                    yield change
                elif kind in ("expired", "deleted"):
                    self._known.pop(event["key"], None)
                    yield Change(kind, event["key"])
                self._last = (url, event["id"])

    async def _note_existing(self, url: str) -> None:
        """
        Notes the keys that predate the watch, so that `_catch_up` can tell if one is gone. It notes no versions,
        because the listing may include writes that the stream has yet to report.
        """
        # If the node stalls now, the failover that follows needs this listing, so any node may provide it.
        urls = list(dict.fromkeys((url, *self._nodes.urls)))
        try:
            async for item in _list_keys(self._nodes, self._prefix, self._limits, urls, details="true"):
                # Older nodes list only names.
                if isinstance(item, str):
                    return
                self._known[item["key"]] = (None, _now() + item["remaining_ttl"])
                if len(self._known) >= _MAX_FIRST_KEYS:
                    return
        except ClientError:
            # The stream works without the listing.
            self._limits.check()

    async def _events(self, url: str, last: Optional[int]) -> AsyncGenerator[Any, None]:
        """Yields the events from one connection until the node closes it."""
        headers = {} if last is None else {"Last-Event-ID": str(int(last))}
        path = _query("/v1/watch", prefix=self._prefix) + self._nodes.failover_query
        call = _Call("GET", path, self._limits, headers)
        opening = min(self._nodes.timeout, _OPENING if self._nodes.can_fail_over else _LAST_HANGS)
        attempt = _Attempt(call, _now() + opening)
        connection, response = await self._nodes.open(url, call, attempt)
        try:
            if response.status != 200 or not response.is_from_node:
                raise _refusal(url, replace(response, body=await connection.read_all(attempt)))
            text = b""
            # A forked child reconnects, because reading from this connection would take events from its parent.
            pid = os.getpid()
            while os.getpid() == pid:
                attempt.end = _now() + _MAX_SILENCE
                added = await connection.read(attempt)
                if added == b"":
                    return
                # Split only after a newline arrives, to avoid rescanning a large event for every chunk. Split only on
                # line feeds, because keys may contain other line separators.
                *events, text = (text + added).split(b"\n\n") if b"\n" in added else (text + added,)
                for event in events:
                    for line in event.split(b"\n"):
                        if line.startswith(b"data:"):
                            yield json.loads(line[5:])
                if len(text) > _MAX_EVENT:
                    raise NotReachable(f"received an event longer than {_MAX_EVENT} bytes from {url}")
        except OSError as error:
            raise _unreachable(url, error, False) from error
        finally:
            # Also closes the connection if the consumer breaks out of its loop.
            connection.wire.close()

    async def _catch_up(self, url: str) -> AsyncGenerator[Change, None]:
        """Lists the node's keys and reports how they differ from `_known`."""
        listed = set()
        async for item in _list_keys(self._nodes, self._prefix, self._limits, [url], details="true"):
            listed.add(item["key"])
            if change := self._written(item):
                yield change
        # Sorted by expiry, because expired keys need no quorum.
        for end, key in sorted((end, key) for key, (_, end) in self._known.items() if key not in listed):
            if end <= _now() or await self._is_gone(url, key):
                del self._known[key]
                yield Change("expired" if end - _ROUNDING <= _now() else "deleted", key)

    async def _is_gone(self, url: str, key: str) -> bool:
        """
        Asks a quorum, because a node that lacks a key may only be behind. Raises if there is no quorum, and the watch
        then reconnects and compares again.
        """
        call = _Call("HEAD", _path_of(key) + _QUORUM, self._limits.before(_now() + _CONFIRM))
        try:
            return (await self._nodes.ask(call, [url])).status == 404
        except _Ended:
            self._limits.check()
            raise NotReachable(f"{url} found no quorum in time") from None

    def _written(self, event: Mapping[str, Any]) -> Optional[Change]:
        key, ttl, expires_in, version = (event[name] for name in ("key", "original_ttl", "remaining_ttl", "etag"))
        known, _ = self._known.get(key, (None, 0))
        self._known[key] = (version, _now() + expires_in)
        is_recent = _now() - (ttl - expires_in) > self._since - _ROUNDING
        is_news = is_recent if known is None else known != version
        return Change("written", key, event["size"], ttl, expires_in, version) if is_news else None


# --- Claims

# How many times a claim is renewed per TTL, and how many attempts each renewal gets. A claim survives two failed
# renewals.
_RENEWALS = 3
_ATTEMPTS = 4

# Delay before retrying a write whose outcome is unknown, in seconds.
_AGAIN = 0.2

# If there are other nodes to try, a request may use only this share of the time that the claim has left. A node that
# has just been cut off from its cluster still answers health checks, and takes seconds to reject a write.
_REQUEST_SHARE = 1 / 3

# A cancelled call waits this many seconds for the response to its claim, and as long again to release the claim.
# Otherwise the key would stay taken for a whole TTL.
_GRACE = 2

# How many times to try releasing a claim before leaving it to expire.
_RELEASES = 3

# All waiters learn at the same moment that a claim is free. To avoid a stampede, each waits a random time of up to
# `_SPREAD` seconds and tries only if no new holder has appeared. The range doubles with each attempt, up to
# `_MAX_SPREAD`.
_SPREAD = 0.004
_MAX_SPREAD = 0.08

# If a holder dies, waiters spread their attempts randomly over this many seconds after its claim expires.
_GONE = 0.7

# Long-poll duration in seconds. Proxies may close connections that stay idle for longer.
_WAIT = 20

# Minimum interval between polls that find no change, in seconds.
_PAUSE = 1


class _Lost(threading.Event):
    """An event that is set when a claim is lost. It also checks the clock, in case the renewal thread is late."""

    def __init__(self, claim: Claim):
        super().__init__()
        self._claim = claim

    def is_set(self) -> bool:
        return self._claim._is_inherited or (not self._claim.held and super().is_set())

    def wait(self, timeout: Optional[float] = None) -> bool:
        """Returns `False` on timeout, or if the claim was released."""
        end = inf if timeout is None else _now() + timeout
        while self._claim.held and _now() < end:
            # Wait in short steps, because the clock behind `Event.wait` may stop while the machine is suspended.
            super().wait(max(0, min(end - _now(), self._claim.expires_in, _TICK)))
        return self.is_set()


class Claim:
    """
    Exclusive ownership of a key, which lasts until it is released or lost. A background thread renews the claim.
    Leaving a `with` block releases it. A forked child doesn't hold its parent's claims, and can't release them.
    """

    def __init__(self, client: _Calls, key: str, text: bytes, written: Decided, start: float):
        self.key = key
        self.fence = written.fence
        """
        Fencing number, higher than any previous holder's. The resource you protect should reject numbers below the
        highest it has seen.
        """
        self.ttl = written.ttl
        """The TTL that the node applied, in seconds."""
        self.lost: threading.Event = _Lost(self)
        """Set if the claim is lost. From then on, another client may hold it."""
        self._client = client
        self._text = text
        self._pid = os.getpid()
        self._period = written.ttl / _RENEWALS
        self._version = written.version
        # Counted from before the request was sent, so the claim cannot expire earlier on the nodes.
        self._end = start + written.ttl
        self._over = threading.Event()
        self._lock = threading.Lock()
        self._why = ""
        self._thread = threading.Thread(target=self._renew, args=(start,), name=f"claim {key!r}", daemon=True)
        self._thread.start()

    @property
    def _is_inherited(self) -> bool:
        """Check this before taking a lock: after a fork, the thread that held the lock no longer exists."""
        return os.getpid() != self._pid

    @property
    def held(self) -> bool:
        """Whether this client still holds the claim. Checks the local clock and sends no request."""
        if self._is_inherited:
            return False
        if _now() >= self._end:
            self._lose("it was not renewed in time")
        return not self._over.is_set()

    @property
    def expires_in(self) -> float:
        """Seconds until the claim expires unless it is renewed."""
        return max(0.0, self._end - _now()) if self.held else 0.0

    def check(self) -> None:
        """Raises `ClaimLost` if the claim was lost."""
        if self._is_inherited:
            raise ClaimLost(f"the claim on {self.key!r} belongs to process {self._pid}; a forked child doesn't hold it")
        if self.lost.is_set():
            raise ClaimLost(f"lost the claim on {self.key!r}: {self._why}")

    def _lose(self, why: str) -> None:
        with self._lock:
            if not self._over.is_set():
                self._why = why
                # In this order, nobody can mistake the loss for a release.
                self.lost.set()
                self._over.set()

    def _renew(self, start: float) -> None:
        at = start + self._period
        while not self._over.wait(max(0, min(at - _now(), _TICK))):
            if self.held and _now() >= at:
                began = _now()
                at = began + self._period if self._is_renewed(began) else _now() + self._period / _ATTEMPTS

    @contextmanager
    def _request(self, limits: _Limits) -> Iterator[_Limits]:
        """Gives a request a timeout that leaves time for other nodes. If it fails, the next starts on another node."""
        nodes = self._client.nodes
        url = nodes.urls[0]
        share = max((self._end - _now()) * _REQUEST_SHARE, self._period / _ATTEMPTS)
        try:
            yield limits.before(_now() + (share if nodes.can_fail_over else self._period))
        except ClientError:
            if not limits.stop.is_set():
                nodes.avoid(url)
            raise

    def _is_renewed(self, began: float) -> bool:
        try:
            with self._request(_Limits(self._over)) as limits:
                written = _run(self._client.write(self.key, self._text, self.ttl, {"If-Match": self._version}, limits))
        except ClientError:
            written = None
        if written is not None:
            self._version = written.version
            self._end = began + written.ttl
            return True
        # An earlier attempt may have changed the version even though its response was lost.
        if not self._may_be_there(_Limits(self._over)):
            self._lose("it was overwritten or deleted")
        return False

    def _is_deleted(self, limits: _Limits) -> bool:
        try:
            with self._request(limits) as shorter:
                return _run(self._client.delete(self.key, self._version, shorter))
        except ClientError:
            return False

    def _may_be_there(self, limits: _Limits) -> bool:
        """Checks with a quorum read that we still hold the claim, and updates the version. True if the read fails."""
        try:
            with self._request(limits) as shorter:
                there = _run(self._client.read_stored(self.key, True, shorter))
        except ClientError:
            return True
        if there is None or not self._client.is_own_claim(there, self._text):
            return False
        self._version = there.version
        return True

    def release(self) -> None:
        """Releases the claim. If no node responds, the claim becomes free when its TTL runs out."""
        if self._is_inherited:
            return
        with self._lock:
            self._over.set()
        # A cancelled renewal may still have written a new version.
        self._thread.join()
        limits = _Limits(until=self._end)
        for _ in range(_RELEASES):
            # Stop trying once the claim has expired.
            if _now() >= self._end or self._is_deleted(limits) or not self._may_be_there(limits):
                break
        self._end = 0
        self._client.claims.discard(self)

    def __enter__(self) -> Claim:
        return self

    def __exit__(self, kind: object, *_: object) -> None:
        """Releases the claim. Raises `ClaimLost` if it was lost, unless the block raised another exception."""
        is_lost = self.lost.is_set() and not self._is_inherited
        self.release()
        if is_lost and kind is None:
            self.check()


# --- Updates

# After a lost race, a call waits a random time of up to twice as long as its attempt took. The range doubles with each
# loss, up to this many attempts or seconds. Measuring in attempts suits both fast and slow networks.
_MAX_BACKOFF_ATTEMPTS = 32
_MAX_BACKOFF = 1

_Updater = Callable[[Optional[Entry]], object]


class _Update:
    """One `update` call."""

    def __init__(
        self, key: str, fn: _Updater, ttl: Optional[Duration], initial_ttl: Optional[Duration], timeout: float
    ):
        _path_of(key)
        if not callable(fn):
            raise BadUsage(
                "the second argument of update must be a function that takes the entry and returns the new value"
            )
        self._key = key
        self._fn = fn
        self._ttl = _lifetime_or_keep(ttl) or _KEEP
        self._initial_ttl = _lifetime(initial_ttl, "initial_ttl") or (None if self._ttl == _KEEP else self._ttl)
        self._timeout = timeout
        self._spread = 1
        # The seconds that the requests of the last attempt took.
        self._took = 0.0
        self._end = inf

    async def run(self, calls: _Calls, limited: Callable[..., Awaitable[Any]], turn: _Turn) -> Optional[Updated]:
        """`limited` makes each request. It doesn't cover the function, which may make calls of its own."""
        self._end = turn.deadline
        while True:
            entry = await limited(self._read, calls)
            limits = calls.open.before(self._end)
            try:
                with turn.yielding():
                    value = await limits.io.result_of(self._fn(entry), limits)
                if value is None:
                    return None
                limits.check()
            except _Ended:
                calls.open.check()
                raise self._timed_out("its function did not finish") from None
            updated: Optional[Updated] = await limited(self._write, calls, entry, value)
            if updated is not None:
                return updated
            await calls.open.pause(self._backoff())

    async def _read(self, calls: _Calls) -> Optional[Entry]:
        began = _now()
        try:
            stored = await calls.read_stored(self._key, True, calls.open.before(self._end))
        except _Ended:
            calls.open.check()
            raise NotReachable("no node responded in time") from None
        self._took = _now() - began
        return None if stored is None else calls.decrypted(stored)

    async def _write(self, calls: _Calls, entry: Optional[Entry], value: object) -> Optional[Updated]:
        """Returns `None` if another client wrote first. Ignores the deadline, which would leave the outcome unknown."""
        began = _now()
        if entry is None:
            written = await calls.write(self._key, _body_of(value), self._initial_ttl, {"If-None-Match": "*"})
        else:
            body = entry.value if value is entry else _body_of(value)
            written = await calls.write(self._key, body, self._ttl, {"If-Match": entry.version})
        self._took += _now() - began
        return None if written is None else Updated(**vars(written), value=value)

    def _backoff(self) -> float:
        """Returns how many seconds to wait after a lost race. Raises if another attempt wouldn't fit."""
        self._spread = min(2 * self._spread, _MAX_BACKOFF_ATTEMPTS)
        seconds = random.random() * min(self._spread * self._took, _MAX_BACKOFF)
        if _now() + seconds + 2 * self._took >= self._end:
            raise self._timed_out("other clients kept changing it")
        return seconds

    def _timed_out(self, why: str) -> Busy:
        return _timed_out("update", self._key, self._timeout, why)


def _timed_out(verb: str, key: str, timeout: float, why: str) -> Busy:
    return Busy(f"did not {verb} {key!r} within the {timeout:g} s timeout: {why}", 409)


# --- The client


class _Calls:
    """What `Repram` and `AsyncRepram` do. `open` says how the calls wait, and ends them when the client closes."""

    def __init__(self, nodes: _Nodes, cipher: Optional[_Cipher]):
        self.nodes = nodes
        self.open = _Limits()
        # The claims this client holds. Each is removed when it is released.
        self.claims: Set[Claim] = set()
        self._cipher = cipher
        # The lines that have calls in them, by owner, purpose and key.
        self._lines: MutableMapping[Tuple[Hashable, str, str], _Line] = weakref.WeakValueDictionary()
        # Taken by the first warning about a TTL, and never released.
        self._ttl_warning = threading.Lock()

    def under(self, limits: _Limits) -> _Calls:
        """Returns calls that share our connections and claims."""
        calls = copy.copy(self)
        calls.open = limits
        return calls

    def close(self) -> None:
        self.open.stop.set()
        for claim in list(self.claims):
            claim.release()
        self.nodes.connections.end()

    def line(self, purpose: str, key: str = "", size: int = 1) -> _Line:
        name = (self.open.io.owner(), purpose, key)
        return self._lines.get(name) or self._lines.setdefault(name, _Line(size))

    async def in_order(self, verb: str, key: str, write: Callable[[_Turn], Awaitable[_T]]) -> _T:
        """
        Runs this client's writes to a key one after another. Concurrent requests could overtake each other, and n
        concurrent updates would need n * n requests. The timeout restarts whenever a call ahead succeeds, so a burst of
        calls doesn't fail just because it is long.
        """
        _utf8("key", key)
        line, start, timeout = self.line("write", key), _now(), self.nodes.timeout

        def check() -> None:
            if _now() >= max(start, line.moved) + timeout:
                raise _timed_out(verb, key, timeout, "this client's earlier writes to the key did not finish")

        if verb != "update" and line.yielding is not None:
            line.yielding.end()
        await line.enter(self.open, check)
        turn = _Turn(line, max(start, line.moved) + timeout)
        try:
            check()
            result = await write(turn)
            line.moved = _now()
            return result
        finally:
            turn.end()

    async def put(self, key: str, body: bytes, asked: Optional[int]) -> Written:
        path = _path_of(key) + ("" if asked is None else f"?ttl={asked}")
        answer = told = await self.nodes.ask(_Call("PUT", path, self.open, body=self._encrypted(key, body)))
        if "x-original-ttl" not in answer.headers:
            # Older nodes report the TTL only on reads.
            told = await self.nodes.ask(_Call("HEAD", _path_of(key), self.open))
        given = told.whole("x-original-ttl", asked or 0)
        return Written(key, given, self._adjusted(key, asked, given), answer.status == 201, told.version)

    async def wait(self, key: str, timeout: Optional[Duration], after: Optional[Tag]) -> Optional[Entry]:
        path, end = _path_of(key), _end_after("timeout", timeout)
        known = None if after is None else str(getattr(after, "version", after))
        headers = {"If-None-Match": _tag_of(known)} if known and known.endswith('"') else {}
        # The first request doesn't wait, so the call fails fast if no node is reachable. Later failures are retried.
        limits = self.open if _is_zero(timeout) else self.open.before(max(end, _now() + _PAUSE))
        try:
            answer = await self.nodes.ask(_Call("GET", path, limits, headers))
        except _Ended:
            self.open.check()
            raise NotReachable("no node responded in time") from None
        fault: Optional[ClientError] = None
        while answer.status != 200 or answer.version == known:
            began = _now()
            if began >= end:
                if fault is None:
                    return None
                raise fault
            # Drop the ETag once the value is deleted, or the node would return 404 immediately instead of waiting.
            told = {} if answer.status == 404 else headers
            seconds = ceil(min(_WAIT, end - began))
            query = f"?wait={seconds}s{self.nodes.failover_query}"
            call = _Call("GET", path + query, self.open.before(end), told, waits=seconds)
            try:
                fault = None
                answer = await self.nodes.ask(call)
            except _Ended:
                self.open.check()
            except ClientError as error:
                if not _is_passing(error):
                    raise
                fault = error
            if fault is not None or answer.status != 200 or answer.version == known:
                await self.open.pause(min(began + _PAUSE, end) - _now())
        return self.decrypted(answer.entry(key))

    def keys(self, prefix: str) -> AsyncGenerator[str, None]:
        _utf8("prefix", prefix)
        return _list_keys(self.nodes, prefix, self.open)

    def watch(self, prefix: str, existing: bool, timeout: Optional[Duration]) -> AsyncGenerator[Change, None]:
        _utf8("prefix", prefix)
        if existing and _is_zero(timeout):
            return self._until_end(_Watch(self.nodes, prefix, existing, self.open).snapshot())
        watch = _Watch(self.nodes, prefix, existing, self.open.before(_end_after("timeout", timeout)))
        return self._until_end(watch.changes())

    async def _until_end(self, changes: AsyncGenerator[Change, None]) -> AsyncGenerator[Change, None]:
        with suppress(_Ended):
            async with _closing(changes):
                async for change in changes:
                    yield change

    async def claim(self, key: str, ttl: Duration, wait: Optional[Duration], value: object) -> Optional[Claim]:
        end, seconds = _end_after("wait", wait), _lifetime(ttl) or 0
        # The random holder id lets us recognize our own write if the response is lost.
        text = _body_of({"holder": secrets.token_hex(16), **({} if value is None else {"value": value})})
        # Try right away, so the call fails fast if no node is reachable. Later failures are retried.
        turn = await self._take(key, text, seconds)
        if isinstance(turn, Claim):
            return turn
        # Of this client's callers that want the claim, only the first asks the nodes.
        line = self.line("claim", key)
        try:
            await line.enter(self.open.before(end))
        except _Ended:
            self.open.check()
            return None
        try:
            return await self._await_turn(key, text, seconds, turn, end)
        finally:
            line.leave()

    async def _await_turn(
        self, key: str, text: bytes, ttl: int, holder: Optional[Entry], end: float
    ) -> Optional[Claim]:
        """
        Tries to acquire the claim whenever it appears to be free. Retries after errors, but raises an error that occurs
        once the deadline has passed.
        """
        turn: Union[Claim, Entry, None] = holder
        spread = _SPREAD
        while not isinstance(turn, Claim):
            if _now() >= end:
                return None
            try:
                patience = random.random() * (spread if turn is None else _GONE) + (turn.expires_in if turn else 0)
                is_news, holder = await self._listen(key, turn, min(end, _now() + patience))
                if is_news:
                    turn = holder
                elif _now() < end:
                    spread = min(2 * spread, _MAX_SPREAD)
                    turn = await self._take(key, text, ttl)
            except ClientError as error:
                if not _is_passing(error) or _now() >= end:
                    raise
                await self.open.pause(min(2 * random.random() * _PAUSE, end - _now()))
        return turn

    async def _take(self, key: str, text: bytes, ttl: int) -> Union[Claim, Entry, None]:
        """Acquires the claim. If that fails, returns the current holder's entry, or `None` if there is no holder."""
        self.open.check()
        if isinstance(self.open.io, _Asyncio):
            return await self._take_in_thread(key, text, ttl)
        try:
            return await self._write_claim(key, text, ttl)
        except _Ended:
            # The call was cancelled, but its write may have been applied.
            limits = _Limits(until=_now() + _GRACE)
            with suppress(ClientError):
                there = await self.read_stored(key, True, limits)
                if there is not None and self.is_own_claim(there, text):
                    await self.delete(key, there.version, limits)
            raise

    async def _take_in_thread(self, key: str, text: bytes, ttl: int) -> Union[Claim, Entry, None]:
        """If the task is cancelled, the thread still learns the outcome, even if the event loop has ended by then."""
        calls = self.under(_Limits())
        taking = _start(lambda: _run(calls._take(key, text, ttl)))
        try:
            await self.open.io.result_of(asyncio.wrap_future(taking), self.open)
            self.open.check()
            return taking.result()
        except BaseException:
            calls.open.stop.set()
            # The program doesn't exit before this thread has ended.
            _start(lambda: turn.release() if isinstance(turn := taking.result(), Claim) else None, daemon=False)
            raise

    async def _write_claim(self, key: str, text: bytes, ttl: int) -> Union[Claim, Entry, None]:
        end = _now() + ttl
        condition = {"If-None-Match": "*"}
        while True:
            fault: Optional[OutcomeUnknown] = None
            began = _now()
            try:
                written = await self.write(key, text, ttl, condition, replace(self.open, grace=_GRACE))
                # The program may be exiting, and then Python 3.12 can't start the renewal thread.
                self.open.check()
                if written is not None and _now() < began + written.ttl:
                    claim = Claim(self, key, text, written, began)
                    self.claims.add(claim)
                    if self.open.stop.is_set():
                        claim.release()
                        self.open.check()
                    return claim
            except OutcomeUnknown as error:
                if _now() >= end:
                    raise
                fault = error
            # The write may have succeeded after all. Its response may have been lost, or a proxy may have sent the
            # request twice and shown us the rejection of the duplicate.
            there = await self.read_stored(key, True)
            is_own = there is not None and self.is_own_claim(there, text)
            if not is_own and (there is not None or fault is None):
                return there
            condition = {"If-Match": there.version} if there is not None else {"If-None-Match": "*"}
            if fault is not None:
                await self.open.pause(_AGAIN)

    async def _listen(self, key: str, known: Optional[Entry], until: float) -> Tuple[bool, Optional[Entry]]:
        """Waits for the claim to be renewed, taken or released. Returns whether it changed, and the current holder."""
        headers = {} if known is None else {"If-None-Match": known.version}
        limits = self.open.before(until)
        call = _Call("GET", f"{_path_of(key)}?wait={_WAIT}s{self.nodes.failover_query}", limits, headers, waits=_WAIT)
        try:
            while True:
                began = _now()
                answer = await self.nodes.ask(call)
                if answer.status == 200:
                    return True, answer.entry(key)
                if answer.status == 404 and known is not None:
                    return True, None
                await limits.pause(began + _PAUSE - _now())
        except _Ended:
            self.open.check()
            return False, known

    def is_own_claim(self, stored: Entry, text: bytes) -> bool:
        """A value that can't be decrypted belongs to a holder with a different secret, or with none."""
        try:
            return self.decrypted(stored).value == text
        except NotReadable:
            return False

    def _encrypted(self, key: str, body: bytes) -> bytes:
        return body if self._cipher is None else self._cipher.encrypt(key, body)

    def decrypted(self, stored: Entry) -> Entry:
        return stored if self._cipher is None else replace(stored, value=self._cipher.decrypt(stored.key, stored.value))

    async def read(self, key: str, quorum: bool) -> Optional[Entry]:
        stored = await self.read_stored(key, quorum)
        return None if stored is None else self.decrypted(stored)

    async def read_stored(self, key: str, quorum: bool, limits: Optional[_Limits] = None) -> Optional[Entry]:
        path = _path_of(key) + (_QUORUM if quorum else "")
        answer = await self.nodes.ask(_Call("GET", path, limits or self.open))
        return None if answer.status == 404 else answer.entry(key)

    async def write(
        self, key: str, body: bytes, ttl: _AskedTtl, condition: Mapping[str, str], limits: Optional[_Limits] = None
    ) -> Optional[Decided]:
        path = _path_of(key) + ("" if ttl is None else f"?ttl={ttl}")
        stored = self._encrypted(key, body)
        try:
            answer = await self._change(_Call("PUT", path, limits or self.open, condition, stored, changes=key))
        except Refused as error:
            if ttl == _KEEP and error.status == 400 and error.words.startswith("Invalid ttl"):
                hint = "this node's release can't keep an expiry; upgrade the node, or pass a duration as 'ttl'"
                error.args = (f"{error} ({hint})",)
            raise
        if answer.status == 412:
            return None
        if "x-fencing-number" not in answer.headers:
            raise Refused(
                f"the node does not support conditional writes and wrote {key!r} unconditionally", answer.status
            )
        asked = ttl if isinstance(ttl, int) else None
        given, fence = answer.whole("x-original-ttl", asked or 0), answer.whole("x-fencing-number")
        adjusted = self._adjusted(key, asked, given)
        return Decided(key, given, adjusted, answer.version, fence, answer.whole("x-remaining-ttl"))

    async def delete(self, key: str, version: str, limits: Optional[_Limits] = None) -> bool:
        call = _Call("DELETE", _path_of(key), limits or self.open, {"If-Match": version}, changes=key)
        return (await self._change(call)).status == 200

    async def _change(self, call: _Call) -> _Answer:
        """
        Performs a conditional write or a delete at most once.

        If the outcome is unknown, it retries only when the call expects a specific version and the key still has that
        version. That is safe because at most one of two calls that expect the same version can succeed. Otherwise it
        raises `OutcomeUnknown`. Comparing values would not be enough, since another client may have written the same
        value.
        """
        end = _now() + self.nodes.timeout
        try:
            return await self.nodes.ask(call)
        except OutcomeUnknown:
            version = call.headers.get("If-Match", "")
            if re.fullmatch('"[^"]*"', version) is None:
                raise
            try:
                answer = await self._again(replace(call, limits=call.limits.before(end)), version)
            except ClientError:
                answer = None
            call.limits.check()
            # If the version has changed, our first attempt may have changed it, so the outcome is still unknown.
            if answer is None or answer.status >= 400:
                raise
            return answer

    async def _again(self, call: _Call, version: str) -> Optional[_Answer]:
        """Retries while the key still has `version`. Returns `None` if it changes."""
        there = _Call("HEAD", call.path.split("?")[0] + _QUORUM, call.limits)
        while (await self.nodes.ask(there)).version == version:
            try:
                return await self.nodes.ask(call)
            except OutcomeUnknown:
                await call.limits.pause(_AGAIN)
        return None

    def _adjusted(self, key: str, asked: Optional[int], given: int) -> Optional[str]:
        """Returns how the node changed the TTL, and logs the first such change."""
        if asked is None or asked == given:
            return None
        how = "raised" if given > asked else "cut"
        if self._ttl_warning.acquire(blocking=False):
            advice = "its --min-ttl; create, replace and claim allow shorter TTLs" if given > asked else "its --max-ttl"
            # Not `warnings.warn`, which can be set to raise, although the write has succeeded.
            logging.getLogger("repram").warning(
                "repram: the node %s the TTL of %r from %d s to %d s (see %s)", how, key, asked, given, advice
            )
        return how


class Repram:
    """
    A client for a REPRAM cluster. Each call goes to one node and fails over to the others.

    Closing the client is optional. Calling `close` or leaving a `with` block releases its claims and cancels calls that
    are waiting in other threads.
    """

    def __init__(self, nodes: _Nodes, cipher: Optional[_Cipher] = None):
        self._calls = _Calls(nodes, cipher)

    def __enter__(self) -> Repram:
        return self

    def __exit__(self, *_: object) -> None:
        self.close()

    def close(self) -> None:
        self._calls.close()

    def put(self, key: str, value: object, ttl: Optional[Duration] = None) -> Written:
        """
        Writes a value, replacing any existing one. Strings and bytes are stored unchanged, and everything else as JSON.
        """
        return _run(self._calls.put(key, _body_of(value), _lifetime(ttl)))

    def create(self, key: str, value: object, ttl: Optional[Duration] = None) -> Optional[Decided]:
        """
        Writes a value only if the key doesn't exist, and returns `None` if it does. If several clients try at once,
        only one succeeds. Like `replace` and `delete`, raises `OutcomeUnknown` if the client cannot tell whether the
        change was applied.
        """
        return _run(self._calls.write(key, _body_of(value), _lifetime(ttl), {"If-None-Match": "*"}))

    def replace(self, key: str, value: object, *, etag: Tag, ttl: Optional[Duration] = None) -> Optional[Decided]:
        """
        Writes a value only if the current version matches `etag`, and returns `None` if it doesn't. '*' matches any
        existing value. With `ttl="keep"`, the new value expires when the old one would have.
        """
        return _run(self._calls.write(key, _body_of(value), _lifetime_or_keep(ttl), {"If-Match": _tag_of(etag)}))

    def update(
        self, key: str, fn: _Updater, *, ttl: Optional[Duration] = None, initial_ttl: Optional[Duration] = None
    ) -> Optional[Updated]:
        """
        Reads the key, passes its entry (or `None`) to `fn`, and writes the result unless another client wrote first. In
        that case it starts over, so `fn` may run several times. If `fn` returns the entry itself, the same value is
        written again. If it returns `None`, the call writes nothing and returns `None`.

        The value keeps its expiry unless you pass `ttl`. `initial_ttl` applies if the call creates the key. It defaults
        to `ttl`, or else to one hour.

        A call takes effect at most once. It raises `Busy` if it wrote nothing within the client's timeout, and
        `OutcomeUnknown` like `replace`.
        """
        update = _Update(key, fn, ttl, initial_ttl, self._calls.nodes.timeout)
        run = partial(update.run, self._calls, lambda call, *arguments: call(*arguments))
        return _run(self._calls.in_order("update", key, run))

    def delete(self, key: str, *, etag: Tag = "*") -> bool:
        """
        Deletes a value, optionally only if its version matches `etag`. Returns `True` if this call deleted it. If
        several clients delete the same value, only one gets `True`.
        """
        return _run(self._calls.delete(key, _tag_of(etag)))

    def get(self, key: str, *, quorum: bool = False) -> Optional[str]:
        """
        Returns the value as a string, or `None` if the key doesn't exist. By default it returns one node's copy. With
        `quorum`, it reads from enough nodes to see every write that reached a quorum.
        """
        entry = _run(self._calls.read(key, quorum))
        return None if entry is None else entry.text()

    def get_json(self, key: str, *, quorum: bool = False) -> Any:
        entry = _run(self._calls.read(key, quorum))
        return None if entry is None else entry.json()

    def get_bytes(self, key: str, *, quorum: bool = False) -> Optional[bytes]:
        entry = _run(self._calls.read(key, quorum))
        return None if entry is None else entry.value

    def get_entry(self, key: str, *, quorum: bool = False) -> Optional[Entry]:
        """Returns the value with its TTL and version."""
        return _run(self._calls.read(key, quorum))

    @overload
    def wait(self, key: str, timeout: None = None, *, after: Optional[Tag] = None) -> Entry: ...
    @overload
    def wait(self, key: str, timeout: Duration, *, after: Optional[Tag] = None) -> Optional[Entry]: ...
    def wait(self, key: str, timeout: Optional[Duration] = None, *, after: Optional[Tag] = None) -> Optional[Entry]:
        """
        Returns as soon as the key has a value. With `after`, waits for a different version. Returns `None` if `timeout`
        passes first. With a `timeout` of 0, it reads once, like `get_entry`.
        """
        return _run(self._calls.wait(key, timeout, after))

    def keys(self, prefix: str = "") -> Iterator[str]:
        """Lists the keys that start with `prefix`, in byte order."""
        return _each(self._calls.keys(prefix))

    def watch(
        self, prefix: str = "", *, existing: bool = False, timeout: Optional[Duration] = None
    ) -> Generator[Change, None, None]:
        """
        Reports every write, expiry and delete under `prefix` at least once, starting when the loop starts. With
        `existing`, reports the existing values first. Continues on another node if one fails, and stops after
        `timeout`. With `existing` and a `timeout` of 0, it reports the existing values and stops.
        """
        return _each(self._calls.watch(prefix, existing, timeout))

    @overload
    def claim(self, key: str, ttl: Duration = 15, *, wait: None = None, value: object = None) -> Claim: ...
    @overload
    def claim(self, key: str, ttl: Duration = 15, *, wait: Duration, value: object = None) -> Optional[Claim]: ...
    def claim(
        self, key: str, ttl: Duration = 15, *, wait: Optional[Duration] = None, value: object = None
    ) -> Optional[Claim]:
        """
        Acquires an exclusive claim on a key and renews it until it is released or lost. Returns `None` if another
        client still holds the claim after `wait`. With `wait=0`, it doesn't wait. To combine `wait` and `with`, use
        `try_claim`.

        `ttl` is how long the claim stays held if its holder dies. Readers of the key get a JSON object with `holder`
        and `value`.
        """
        return _run(self._calls.claim(key, ttl, wait, value))

    @contextmanager
    def try_claim(
        self, key: str, ttl: Duration = 15, *, wait: Optional[Duration] = 0, value: object = None
    ) -> Iterator[Optional[Claim]]:
        """
        Like `claim`, for a `with` block that also runs if the claim stays taken. By default it doesn't wait.

            with repram.try_claim("report") as held:
                if held:
                    write_report()
        """
        claim = self.claim(key, ttl, wait=wait, value=value)
        if claim is None:
            yield None
        else:
            with claim:
                yield claim


def connect(
    nodes: Union[str, Iterable[str], None] = None,
    *,
    timeout: Duration = 30,
    token: Optional[str] = None,
    ca_file: Optional[str] = None,
    secret: _SecretOption = _Default.FROM_ENVIRONMENT,
) -> Repram:
    """
    Creates a client for one or more nodes of a cluster. The client sends nothing until the first call.

    - nodes: URLs as a list or a comma-separated string. Defaults to `REPRAM_URL`, then `http://localhost:8080`.
    - timeout: timeout for a call, including retries on other nodes. Time spent waiting for a value doesn't count.
    - token: the client token, if the nodes require one. Defaults to `REPRAM_CLIENT_TOKEN`.
    - ca_file: PEM file with the CAs to trust for `https://`. Defaults to `REPRAM_CA_FILE`, then the system's CAs.
    - secret: encrypts values, so that nodes can't read them. With several (a list or a comma-separated string), the
      client writes with the first and reads with all. `False` turns encryption off, and `None` is an error. Defaults to
      `REPRAM_VALUE_SECRET`, or to the contents of the file in `REPRAM_VALUE_SECRET_FILE`.
    """
    urls = nodes or os.environ.get("REPRAM_URL", "").strip() or "http://localhost:8080"
    shown = (os.environ.get("REPRAM_CLIENT_TOKEN", "") if token is None else token).strip()
    if shown and not _TOKEN.fullmatch(shown):
        raise BadUsage("invalid token: expected only letters, digits and - . _ ~ + /, with = allowed at the end")
    cas = ca_file or os.environ.get("REPRAM_CA_FILE", "").strip() or None
    cluster = _Nodes(urls.split(",") if isinstance(urls, str) else urls, _seconds("timeout", timeout), shown, cas)
    found = _secrets_in(secret)
    return Repram(cluster, _Cipher(found) if found else None)


# --- asyncio


class AsyncClaim:
    """A `Claim` for asyncio. A thread renews it, so it survives a blocked event loop."""

    def __init__(self, claim: Claim):
        self._claim = claim
        self.key = claim.key
        self.fence = claim.fence
        """Fencing number, higher than any previous holder's."""
        self.ttl = claim.ttl
        """The TTL that the node applied, in seconds."""

    @property
    def held(self) -> bool:
        """Whether this client still holds the claim. Checks the local clock and sends no request."""
        return self._claim.held

    @property
    def expires_in(self) -> float:
        """Seconds until the claim expires unless it is renewed."""
        return self._claim.expires_in

    def check(self) -> None:
        """Raises `ClaimLost` if the claim was lost."""
        self._claim.check()

    async def wait_lost(self) -> bool:
        """Waits until the claim ends. Returns `True` if it was lost, and `False` if it was released."""
        # Polls, because a claim also ends when the clock passes its deadline.
        while self.held:  # noqa: ASYNC110
            await asyncio.sleep(min(self.expires_in, _POLL))
        return self._claim.lost.is_set()


class AsyncRepram:
    """
    A client for asyncio, with the methods of `Repram`. Its writes to a key take effect in the order in which they
    start. Cancelling a task ends its call at once. A cancelled write may still be applied.
    """

    def __init__(self, client: Repram):
        self._calls = client._calls.under(replace(client._calls.open, io=_Asyncio()))

    async def __aenter__(self) -> AsyncRepram:
        return self

    async def __aexit__(self, *_: object) -> None:
        await self.close()

    async def close(self) -> None:
        """Releases the client's claims and ends its calls. Closing is optional."""
        self._calls.open.stop.set()
        await asyncio.wrap_future(_start(self._calls.close))

    async def _limited(self, call: Callable[..., Awaitable[_T]], *arguments: object) -> _T:
        """Limits the number of sockets. A call's timeout starts when it gets one."""
        line = self._calls.line("sockets", size=_MAX_CALLS)
        await line.enter(self._calls.open)
        try:
            return await call(*arguments)
        finally:
            line.leave()

    def _write(self, verb: str, call: Callable[..., Awaitable[_T]], key: str, *arguments: object) -> Awaitable[_T]:
        return self._calls.in_order(verb, key, lambda _: self._limited(call, key, *arguments))

    async def put(self, key: str, value: object, ttl: Optional[Duration] = None) -> Written:
        return await self._write("write", self._calls.put, key, _body_of(value), _lifetime(ttl))

    async def create(self, key: str, value: object, ttl: Optional[Duration] = None) -> Optional[Decided]:
        condition = {"If-None-Match": "*"}
        return await self._write("write", self._calls.write, key, _body_of(value), _lifetime(ttl), condition)

    async def replace(self, key: str, value: object, *, etag: Tag, ttl: Optional[Duration] = None) -> Optional[Decided]:
        condition = {"If-Match": _tag_of(etag)}
        return await self._write("write", self._calls.write, key, _body_of(value), _lifetime_or_keep(ttl), condition)

    async def update(
        self, key: str, fn: _Updater, *, ttl: Optional[Duration] = None, initial_ttl: Optional[Duration] = None
    ) -> Optional[Updated]:
        """`fn` runs in the event loop, and may be a coroutine function."""
        update = _Update(key, fn, ttl, initial_ttl, self._calls.nodes.timeout)
        return await self._calls.in_order("update", key, partial(update.run, self._calls, self._limited))

    async def delete(self, key: str, *, etag: Tag = "*") -> bool:
        return await self._write("delete", self._calls.delete, key, _tag_of(etag))

    async def get(self, key: str, *, quorum: bool = False) -> Optional[str]:
        entry = await self._limited(self._calls.read, key, quorum)
        return None if entry is None else entry.text()

    async def get_json(self, key: str, *, quorum: bool = False) -> Any:
        entry = await self._limited(self._calls.read, key, quorum)
        return None if entry is None else entry.json()

    async def get_bytes(self, key: str, *, quorum: bool = False) -> Optional[bytes]:
        entry = await self._limited(self._calls.read, key, quorum)
        return None if entry is None else entry.value

    async def get_entry(self, key: str, *, quorum: bool = False) -> Optional[Entry]:
        return await self._limited(self._calls.read, key, quorum)

    @overload
    async def wait(self, key: str, timeout: None = None, *, after: Optional[Tag] = None) -> Entry: ...
    @overload
    async def wait(self, key: str, timeout: Duration, *, after: Optional[Tag] = None) -> Optional[Entry]: ...
    async def wait(
        self, key: str, timeout: Optional[Duration] = None, *, after: Optional[Tag] = None
    ) -> Optional[Entry]:
        return await self._calls.wait(key, timeout, after)

    async def keys(self, prefix: str = "") -> AsyncGenerator[str, None]:
        """Use it with `async for`."""
        async for key in self._calls.keys(prefix):
            yield key

    async def watch(
        self, prefix: str = "", *, existing: bool = False, timeout: Optional[Duration] = None
    ) -> AsyncGenerator[Change, None]:
        """Use it with `async for`."""
        changes = self._calls.watch(prefix, existing, timeout)
        try:
            async for change in changes:
                yield change
        finally:
            await changes.aclose()

    @asynccontextmanager
    async def claim(self, key: str, ttl: Duration = 15, *, value: object = None) -> AsyncIterator[AsyncClaim]:
        """Waits for the claim and holds it during an `async with` block. To limit the wait, use `try_claim`."""
        async with self.try_claim(key, ttl, wait=None, value=value) as held:
            assert held is not None
            yield held

    @asynccontextmanager
    async def try_claim(
        self, key: str, ttl: Duration = 15, *, wait: Optional[Duration] = 0, value: object = None
    ) -> AsyncIterator[Optional[AsyncClaim]]:
        """Like `claim`, but the block gets `None` if the claim is still taken after `wait`."""
        claim = await self._calls.claim(key, ttl, wait, value)
        if claim is None:
            yield None
            return
        # Releases don't use daemon threads, so they finish even if the task is cancelled and the program exits.
        try:
            yield AsyncClaim(claim)
        except BaseException:
            await asyncio.wrap_future(_start(claim.release, daemon=False))
            raise
        await asyncio.wrap_future(_start(lambda: claim.__exit__(None), daemon=False))


def connect_async(
    nodes: Union[str, Iterable[str], None] = None,
    *,
    timeout: Duration = 30,
    token: Optional[str] = None,
    ca_file: Optional[str] = None,
    secret: _SecretOption = _Default.FROM_ENVIRONMENT,
) -> AsyncRepram:
    """Like `connect`, for asyncio. It sends nothing, so it needs no `await`."""
    return AsyncRepram(connect(nodes, timeout=timeout, token=token, ca_file=ca_file, secret=secret))
