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
import http.client
import inspect
import io
import ipaddress
import json
import logging
import os
import random
import re
import secrets
import selectors
import socket
import ssl
import sys
import threading
import time
import urllib.parse
import urllib.request
import weakref
from concurrent.futures import Future
from contextlib import asynccontextmanager, contextmanager, suppress
from dataclasses import dataclass, field, replace
from datetime import datetime, timedelta
from enum import Enum, auto
from fnmatch import fnmatchcase
from functools import partial
from itertools import islice
from math import ceil, inf
from typing import (
    Any,
    AsyncGenerator,
    AsyncIterator,
    Callable,
    Dict,
    Generator,
    Generic,
    Iterable,
    Iterator,
    List,
    Literal,
    Mapping,
    MutableMapping,
    Optional,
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


class TooLarge(Refused):
    """The value exceeds the size limit."""


class Full(Refused):
    """Every node that the client tried is out of storage."""


class Busy(Refused):
    """The nodes are overloaded, this client is being rate limited, or `update` ran out of time."""


class _TimeUp(Exception):
    """A request timed out."""


class _Ended(ClientError):
    """The caller cancelled the call, or the caller's deadline passed."""


def _route_to(url: str) -> str:
    """Names a node in an error message, along with the proxy if there is one. Leaves out the proxy's password."""
    proxy = _proxy_for(urllib.parse.urlsplit(url))
    if proxy is None:
        return url
    return f"{url} through the proxy {proxy.netloc.rpartition('@')[2]} (to bypass it, add the node to no_proxy)"


def _unreachable(url: str, error: BaseException, is_sent: bool) -> NotReachable:
    route = _route_to(url)
    reason = getattr(error, "strerror", None) or str(error) or type(error).__name__
    if isinstance(error, ConnectionRefusedError):
        reason = f"connection refused; is {'a node' if route == url else 'the proxy'} running there?"
    elif isinstance(error, (http.client.RemoteDisconnected, http.client.IncompleteRead)):
        reason = "connection closed before the response was complete"
    elif isinstance(error, ssl.SSLCertVerificationError):
        reason = f"{error.verify_message} (set REPRAM_CA_FILE to the CA that signed the certificate)"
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
    elif status < 500 and not is_from_node:
        message += " (the response may come from a proxy)"
    kinds = {413: TooLarge, 429: Busy, 503: Busy, 507: Full}
    # Rate limits pass quickly, so default to 1 s. Older nodes don't send `Retry-After`.
    retry_after = float(answer.whole("Retry-After", 1 if status == 429 else -1))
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
    port = found[3] or (
        8080 if found[1] is None else http.client.HTTPS_PORT if scheme == "https" else http.client.HTTP_PORT
    )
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


@dataclass(frozen=True)
class _Answer:
    """A node's response."""

    status: int
    headers: http.client.HTTPMessage
    body: bytes

    def whole(self, name: str, default: int = 0) -> int:
        text = self.headers.get(name, "")
        return int(text) if re.fullmatch("[0-9]+", text) else default

    @property
    def version(self) -> str:
        """Older nodes send no ETag, so the write time serves as the version."""
        tag = self.headers.get("ETag") or self.headers.get("X-Created-At") or ""
        found = _ALTERED_TAG.fullmatch(tag)
        return f'"{found[1]}"' if found else tag

    @property
    def is_from_node(self) -> bool:
        return "X-REPRAM-Node" in self.headers

    @property
    def is_cut_off(self) -> bool:
        """Whether the node said that it can't reach a majority of its cluster. It may be missing writes."""
        return "X-REPRAM-Cut-Off" in self.headers

    def entry(self, key: str) -> Entry:
        created = self.headers.get("X-Created-At", "")
        ttl, expires_in = self.whole("X-Original-TTL"), self.whole("X-Remaining-TTL")
        return Entry(key, self.body, ttl, expires_in, self.version, created, self.body.startswith(_MARKER))


# A version, or an object that has one, such as an entry or the result of a write.
Tag = Union[str, Written, Decided, Entry, Change]


# --- Connections

# Maximum interval between checks for cancellation, in seconds.
_TICK = 0.5

# Stop reusing an idle connection this many seconds before the node would close it.
_KEPT_LESS = 2

# Maximum number of idle connections per node.
_MAX_IDLE = 16

# The query string of a quorum read.
_QUORUM = "?consistency=quorum"


@dataclass(frozen=True)
class _Limits:
    """The caller's cancellation event and deadline."""

    stop: threading.Event = field(default_factory=threading.Event)
    until: float = inf
    grace: float = 0
    """A request that has started may run for this many seconds before these limits apply to it."""

    def before(self, end: float) -> _Limits:
        return replace(self, until=min(self.until, end))

    def check(self) -> None:
        if self.stop.is_set() or _now() >= self.until:
            raise _Ended("the client was closed")

    def pause(self, seconds: float) -> None:
        self.check()
        if seconds > 0:
            self.stop.wait(min(seconds, self.until - _now()))
            self.check()


@dataclass(frozen=True)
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
        has_words = answer.whole("Content-Length") > 0 if self.method == "HEAD" else answer.body != b""
        return answer.status in (200, 304) or (answer.status == 404 and not has_words)


class _Attempt:
    """Timeouts for one attempt on one node. It fails at `end`, or if the node is unresponsive for `patience`."""

    def __init__(
        self, call: _Call, end: float, patience: float = inf, is_well: Callable[[float], bool] = lambda since: True
    ):
        self.end = end
        self.patience = patience
        self.call = call
        self._seconds = end - _now()
        self._grace_end = _now() + call.limits.grace
        self._is_well = is_well

    def left(self) -> float:
        if _now() >= self._grace_end:
            self.call.limits.check()
        left = self.end - _now()
        if left <= 0:
            raise _TimeUp(f"no response within {self._seconds:.1f} s")
        return max(0.001, min(left, self.call.limits.until - _now()))

    def silent(self, since: float) -> float:
        """Checks whether a quiet node has hung, and raises if so. Returns when the node was last known to be alive."""
        if _now() - since < self.patience / 2:
            return since
        if self._is_well(since):
            return _now()
        raise _TimeUp(f"the node has been unresponsive for {self.patience:g} s")


class _Wire(io.RawIOBase):
    """Wraps a socket for `http.client` and enforces the timeouts of the current attempt."""

    def __init__(self, sock: socket.socket, attempt: _Attempt):
        self.attempt = attempt
        self._sock = sock

    def _in_time(self, transfer: Callable[[Any], int], data: Any) -> int:
        silent_since = _now()
        while True:
            self._sock.settimeout(min(self.attempt.left(), _TICK))
            try:
                return transfer(data)
            except socket.timeout:
                silent_since = self.attempt.silent(silent_since)

    def sendall(self, data: Any) -> None:
        rest = memoryview(data)
        try:
            while rest:
                rest = rest[self._in_time(self._sock.send, rest) :]
        except ConnectionError:
            # The node may have rejected the request before reading all of it. Its response will say why.
            pass

    def readable(self) -> bool:
        return True

    def readinto(self, buffer: Any) -> int:
        return self._in_time(self._sock.recv_into, buffer)

    def makefile(self, _mode: str) -> io.BufferedReader:
        return io.BufferedReader(self)

    def close(self) -> None:
        """Does nothing, because `http.client` calls it repeatedly, even before the response has been read."""

    def end(self) -> None:
        self._sock.close()

    def is_quiet(self) -> bool:
        """Whether an idle connection is still open. It becomes readable when the node closes it."""
        with selectors.DefaultSelector() as selector:
            selector.register(self._sock, selectors.EVENT_READ)
            return not selector.select(0)


@dataclass
class _Connection:
    url: str
    wire: _Wire
    client: http.client.HTTPConnection
    start: str
    """Prepended to the path of each request."""
    headers: Mapping[str, str]
    idle_until: float = 0

    def send(self, call: _Call, headers: Mapping[str, str]) -> http.client.HTTPResponse:
        self.client.request(call.method, self.start + call.path, call.body, {**self.headers, **headers, **call.headers})
        return self.client.getresponse()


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


def _dial(url: str, tls: Callable[[], ssl.SSLContext], attempt: _Attempt) -> _Connection:
    place = urllib.parse.urlsplit(url)
    proxy = _proxy_for(place)
    host, port = (proxy or place).hostname or "", (proxy or place).port or 80
    # `connect` tries each address in turn, so split the time between them.
    addresses = len(socket.getaddrinfo(host, port, type=socket.SOCK_STREAM))
    timeout = min(attempt.left(), attempt.patience - attempt.call.waits) / addresses
    start, headers = place.path, {}
    if proxy is not None and proxy.username is not None:
        pair = f"{urllib.parse.unquote(proxy.username)}:{urllib.parse.unquote(proxy.password or '')}"
        headers = {"Proxy-Authorization": "Basic " + base64.b64encode(pair.encode()).decode()}
    if place.scheme == "https":
        client: http.client.HTTPConnection = http.client.HTTPSConnection(host, port, timeout=timeout, context=tls())
        if proxy is not None:
            client.set_tunnel(place.hostname or "", place.port, headers)
            headers = {}
    else:
        client = http.client.HTTPConnection(host, port, timeout)
        if proxy is not None:
            start = url
    client.connect()
    wire = _Wire(client.sock, attempt)
    client.sock = wire
    return _Connection(url, wire, client, start, headers)


class _Connections:
    """A pool of keep-alive connections to the nodes."""

    def __init__(self, ca_file: Optional[str]):
        self._ca_file = ca_file
        self._context = None if ca_file is None else self._load_cas()
        # Keyed by process id and URL, because a forked child must not share its parent's connections. Each list has at
        # most `_MAX_IDLE` entries.
        self._idle: Dict[Tuple[int, str], List[_Connection]] = {}
        self.end = weakref.finalize(self, _end_all, self._idle)

    def _load_cas(self) -> ssl.SSLContext:
        try:
            return ssl.create_default_context(cafile=self._ca_file)
        except OSError as error:
            raise BadUsage(f"cannot read CA file {self._ca_file!r}: {error}") from error

    def _tls(self) -> ssl.SSLContext:
        self._context = self._context or self._load_cas()
        return self._context

    def send(
        self, url: str, call: _Call, headers: Mapping[str, str], attempt: _Attempt
    ) -> Tuple[_Connection, http.client.HTTPResponse]:
        """Returns the response as soon as its headers arrive. Raises `NotReachable` if there is no response."""
        while True:
            idle = self._take(url, attempt)
            try:
                connection = idle or _dial(url, self._tls, attempt)
            except (OSError, http.client.HTTPException, _TimeUp) as error:
                raise _unreachable(url, error, False) from error
            try:
                return connection, connection.send(call, headers)
            except (OSError, http.client.HTTPException, _TimeUp) as error:
                connection.wire.end()
                # The node may have just closed this idle connection, so retry on another if that is safe.
                if idle is None or call.changes or isinstance(error, _TimeUp):
                    raise _unreachable(url, error, True) from error
            except BaseException:
                connection.wire.end()
                raise

    def _take(self, url: str, attempt: _Attempt) -> Optional[_Connection]:
        idle = self._idle.get((os.getpid(), url), [])
        while idle:
            try:
                connection = idle.pop()
            except IndexError:  # Another thread took the last one.
                return None
            if _now() < connection.idle_until and connection.wire.is_quiet():
                connection.wire.attempt = attempt
                return connection
            connection.wire.end()
        return None

    def keep(self, connection: _Connection, response: http.client.HTTPResponse) -> None:
        """Returns a connection to the pool after its response has been read."""
        found = re.search("timeout=([0-9]+)", response.headers.get("Keep-Alive", ""))
        connection.idle_until = _now() + (int(found[1]) if found else 5) - _KEPT_LESS
        idle = self._idle.setdefault((os.getpid(), connection.url), [])
        if connection.client.sock is None or len(idle) >= _MAX_IDLE or not self.end.alive:
            connection.wire.end()
        else:
            # The attempt would keep the request body in memory.
            del connection.wire.attempt
            idle.append(connection)


def _end_all(idle: Mapping[Tuple[int, str], List[_Connection]]) -> None:
    for connections in list(idle.values()):
        while connections:
            connections.pop().wire.end()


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
        self.connections = _Connections(ca_file)
        self._headers = {"Authorization": f"Bearer {token}"} if token else {}
        # When each node last responded. Has at most one entry per configured node.
        self._heard: Dict[str, float] = {}
        # The URLs that take fragile keys only in the path, each with the probe that passed. At most two per node.
        self._path_only: Set[Tuple[str, str]] = set()
        self.can_fail_over = len(self.urls) > 1
        # Ends the query string of a wait or a watch. It asks the node to tell us early if it is cut off.
        self.failover_query = "&failover=true" if self.can_fail_over else ""
        # The latest search for a node that isn't cut off, and when a search last found none.
        self._search: Optional[_Search] = None
        self._search_failed = -inf

    def better_than(self, url: str, limits: _Limits) -> Optional[str]:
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
        search.ended.wait(max(0, min(search.until, limits.until) - _now()))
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
            answer = self._request(url, call, _Attempt(call, _now() + min(self.timeout, _OPENING)))
        except ClientError:
            return False
        return answer.status == 200 and not answer.is_cut_off

    def avoid(self, url: str) -> None:
        """Makes later calls try this node last."""
        self.urls = (*(other for other in self.urls if other != url), url)

    def _prefer(self, url: str) -> None:
        self.urls = (url, *(other for other in self.urls if other != url))

    def ask(self, call: _Call, urls: Optional[Iterable[str]] = None) -> _Answer:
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
            call.limits.pause(at - _now())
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
                answer = self._ask_one(url, call, asked + share, patience)
                # A late answer from the node that we preferred at the start must not undo a move that happened since.
                if url != preferred:
                    self._prefer(url)
                return self._leave(url, call, answer, end) if answer.is_cut_off and urls is None else answer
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

    def _leave(self, url: str, call: _Call, answer: _Answer, end: float) -> _Answer:
        """
        Moves to a node that can reach a majority, and repeats the call there if `answer` may be stale or unconfirmed.
        Returns `answer` if no node does better.
        """
        better = self.better_than(url, call.limits)
        if better is None:
            return answer
        try:
            if call.is_worth_repeating(answer) and _now() < end:
                answer = self._ask_one(better, call, end, _HANGS)
            self._prefer(better)
        except ClientError:
            self.was_no_better()
        return answer

    def _ask_one(self, url: str, call: _Call, end: float, patience: float) -> _Answer:
        def is_well(since: float) -> bool:
            """
            A slow call alone proves nothing, since a write may be waiting for its quorum. A working node answers a
            health check immediately.
            """
            if self._heard.get(url, -inf) < since:
                try:
                    self._request(url, health, _Attempt(health, min(end, _now() + patience / 2)))
                except ClientError:
                    pass
            return self._heard.get(url, -inf) >= since

        health = _Call("GET", "/v1/health", call.limits)
        if not call.changes:
            return self._request(url, call, _Attempt(call, end, patience, is_well))
        if self._heard.get(url, -inf) < _now() - _SURE:
            answer = self._request(url, health, _Attempt(health, min(end, _now() + patience)))
            if answer.is_cut_off and self.better_than(url, call.limits) is not None:
                raise NotReachable(f"{url} is cut off from its cluster")
        try:
            return self._request(url, call, _Attempt(call, end, patience, is_well))
        except ClientError as error:
            if not _may_have_happened(error):
                raise
            what = "written" if call.method == "PUT" else "deleted"
            raise OutcomeUnknown(f"{call.changes!r} may or may not have been {what}: {error}") from error

    def _request(self, url: str, call: _Call, attempt: _Attempt) -> _Answer:
        send = self._exchange_key if call.path.startswith(_DATA) else self._exchange
        answer = send(url, call, attempt)
        if answer.is_from_node and call.is_expected(answer):
            return answer
        raise _refusal(url, answer)

    def _exchange_key(self, url: str, call: _Call, attempt: _Attempt) -> _Answer:
        """
        Sends an ordinary key in the path with literal slashes, because Apache rejects `%2F`. Sends a fragile key in the
        query. Earlier releases reject that form, so they get it in the path if a probe shows that it arrives intact.
        """
        escaped, _, query = call.path[len(_DATA) :].partition("?")
        key = urllib.parse.unquote(escaped)
        has_odd_segment = _ODD_SEGMENT.search(key) is not None
        # A proxy that rewrites paths turns these into invalid keys.
        probe_path = _DATA + (".%2F" if has_odd_segment else "%25")
        if (has_odd_segment or _ODD_CHARACTER.search(key)) and (url, probe_path) not in self._path_only:
            in_query = f"{_DATA}?key={escaped}" + (f"&{query}" if query else "")
            answer = self._exchange(url, replace(call, path=in_query), attempt)
            if answer.status not in _NOT_UNDERSTOOD or "X-REPRAM-Key" in answer.headers:
                return answer
            self._probe(url, _Call("GET", probe_path, call.limits), attempt, answer)
            self._path_only.add((url, probe_path))
        path = call.path if has_odd_segment else call.path.replace("%2F", "/")
        return self._exchange(url, replace(call, path=path), attempt)

    def _probe(self, url: str, probe: _Call, attempt: _Attempt, rejection: _Answer) -> None:
        """Raises unless the probe reaches a node as a valid key. `rejection` is the response to the query form."""
        try:
            answer = self._exchange(url, probe, attempt)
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

    def _exchange(self, url: str, call: _Call, attempt: _Attempt) -> _Answer:
        connection, response = self.open(url, call, attempt)
        try:
            answer = _Answer(response.status, response.headers, response.read())
        except (OSError, http.client.HTTPException, _TimeUp) as error:
            connection.wire.end()
            raise _unreachable(url, error, True) from error
        except BaseException:
            connection.wire.end()
            raise
        self._heard[url] = _now()
        self.connections.keep(connection, response)
        return answer

    def open(self, url: str, call: _Call, attempt: _Attempt) -> Tuple[_Connection, http.client.HTTPResponse]:
        """Returns the response as soon as its headers arrive. Follows redirects from nodes that have been replaced."""
        moves = 0
        while True:
            connection, response = self.connections.send(url, call, self._headers, attempt)
            place = None if moves == _MAX_MOVES else _place_after(url, call, response)
            if place is None:
                return connection, response
            connection.wire.end()
            url = place
            moves += 1


def _place_after(url: str, call: _Call, response: http.client.HTTPResponse) -> Optional[str]:
    """
    Returns the base URL of the redirect target, if it is the same path on another node. Sending the token there leaks
    nothing, because the server that chose the target has already seen the token.
    """
    place = response.headers.get("Location", "")
    # Never downgrade from HTTPS to HTTP.
    scheme = "https://" if url.startswith("https:") else ("http://", "https://")
    if response.status not in (301, 302, 307, 308) or not place.endswith(call.path) or not place.startswith(scheme):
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


def _query(path: str, **parameters: object) -> str:
    encoded = {name: _utf8(name, str(value)) for name, value in parameters.items()}
    return f"{path}?{urllib.parse.urlencode(encoded)}"


def _list_keys(
    nodes: _Nodes,
    prefix: str,
    limits: _Limits,
    urls: Optional[Iterable[str]] = None,
    **details: str,
) -> Iterator[Any]:
    """Lists keys page by page."""
    cursor: Dict[str, str] = {}
    while True:
        path = _query("/v1/keys", prefix=prefix, limit=_KEYS_A_PAGE, **details, **cursor)
        page = json.loads(nodes.ask(_Call("GET", path, limits), urls).body)
        yield from page["keys"]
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

    def changes(self) -> Iterator[Change]:
        """Raises if no node responds at the start, or on an error that is not retryable."""
        # The earliest time to retry each node.
        ready: Dict[str, float] = {}
        # The node to move to, because the previous node is cut off.
        better: Optional[str] = None
        # The nodes that are busy and want a retry before the call's timeout.
        busy: Set[str] = set()
        end = min(_now() + self._nodes.timeout, self._limits.until)
        while True:
            # Pick the node that can be retried soonest. On a tie, prefer the previous node, which can replay missed
            # events.
            urls = ([self._last[0]] if self._last else []) + list(self._nodes.urls)
            url = better or min(urls, key=lambda one: max(0, ready.get(one, 0) - _now()))
            self._limits.pause(ready.get(url, 0) - _now())
            ready[url] = _now() + _ROUND
            try:
                better = yield from self._follow(url, ready)
                if better is not None:
                    # The node didn't fail, so we may return to it at once if the better node does.
                    del ready[url]
            except ClientError as error:
                if url == better and not (self._last and self._last[0] == url):
                    self._nodes.was_no_better()
                better = None
                # Older nodes have no `/v1/watch` and return 404, so try the next node.
                may_go_on = _is_passing(error) or (isinstance(error, Refused) and error.status == 404)
                busy.discard(url)
                if isinstance(error, Busy) and error.retry_after < inf:
                    ready[url] = max(ready[url], _now() + error.retry_after)
                    if ready[url] < end:
                        busy.add(url)
                if not may_go_on or not (self._has_answer or busy or any(one not in ready for one in urls)):
                    raise

    def snapshot(self) -> Iterator[Change]:
        """Reports the existing values from one listing, without opening a stream."""
        for item in _list_keys(self._nodes, self._prefix, self._limits, details="true"):
            if isinstance(item, str):
                raise Refused("the node is an older node, which does not support watch", 200)
            yield from self._written(item)

    def _follow(self, url: str, ready: Mapping[str, float]) -> Generator[Change, None, Optional[str]]:
        """Reports the changes from one connection. If the node is cut off, returns a better node."""
        last = self._last[1] if self._last and self._last[0] == url else None
        is_behind, self._is_behind = self._is_behind and last is None, True
        for event in self._events(url, last):
            kind = event["kind"]
            if kind == "cut-off":
                better = self._nodes.better_than(url, self._limits)
                if better is not None and ready.get(better, 0) <= _now():
                    return better
                continue
            if not self._has_answer and not is_behind:
                self._note_existing(url)
            self._has_answer = True
            if kind == "gap" or (kind == "hello" and is_behind):
                yield from self._catch_up(url)
            elif kind == "written":
                yield from self._written(event)
            elif kind in ("expired", "deleted"):
                self._known.pop(event["key"], None)
                yield Change(kind, event["key"])
            self._last = (url, event["id"])
        return None

    def _note_existing(self, url: str) -> None:
        """
        Notes the keys that predate the watch, so that `_catch_up` can tell if one is gone. It notes no versions,
        because the listing may include writes that the stream has yet to report.
        """
        # If the node stalls now, the failover that follows needs this listing, so any node may provide it.
        urls = list(dict.fromkeys((url, *self._nodes.urls)))
        items = _list_keys(self._nodes, self._prefix, self._limits, urls, details="true")
        try:
            for item in islice(items, _MAX_FIRST_KEYS):
                # Older nodes list only names.
                if isinstance(item, str):
                    return
                self._known[item["key"]] = (None, _now() + item["remaining_ttl"])
        except ClientError:
            # The stream works without the listing.
            self._limits.check()

    def _events(self, url: str, last: Optional[int]) -> Iterator[Any]:
        """Yields the events from one connection until the node closes it."""
        headers = {} if last is None else {"Last-Event-ID": str(last)}
        path = _query("/v1/watch", prefix=self._prefix) + self._nodes.failover_query
        call = _Call("GET", path, self._limits, headers)
        opening = min(self._nodes.timeout, _OPENING if self._nodes.can_fail_over else _LAST_HANGS)
        attempt = _Attempt(call, _now() + opening)
        connection, response = self._nodes.open(url, call, attempt)
        try:
            if response.status != 200 or "X-REPRAM-Node" not in response.headers:
                raise _refusal(url, _Answer(response.status, response.headers, response.read()))
            text = b""
            # A forked child reconnects, because reading from this connection would take events from its parent.
            pid = os.getpid()
            while os.getpid() == pid:
                attempt.end = _now() + _MAX_SILENCE
                added = response.read1(65536)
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
        except (OSError, http.client.HTTPException, _TimeUp) as error:
            raise _unreachable(url, error, False) from error
        finally:
            # Also closes the connection if the consumer breaks out of its loop.
            connection.wire.end()

    def _catch_up(self, url: str) -> Iterator[Change]:
        """Lists the node's keys and reports how they differ from `_known`."""
        listed = set()
        for item in _list_keys(self._nodes, self._prefix, self._limits, [url], details="true"):
            listed.add(item["key"])
            yield from self._written(item)
        # Sorted by expiry, because expired keys need no quorum.
        for end, key in sorted((end, key) for key, (_, end) in self._known.items() if key not in listed):
            if end <= _now() or self._is_gone(url, key):
                del self._known[key]
                yield Change("expired" if end - _ROUNDING <= _now() else "deleted", key)

    def _is_gone(self, url: str, key: str) -> bool:
        """
        Asks a quorum, because a node that lacks a key may only be behind. Raises if there is no quorum, and the watch
        then reconnects and compares again.
        """
        call = _Call("HEAD", _path_of(key) + _QUORUM, self._limits.before(_now() + _CONFIRM))
        try:
            return self._nodes.ask(call, [url]).status == 404
        except _Ended:
            self._limits.check()
            raise NotReachable(f"{url} found no quorum in time") from None

    def _written(self, event: Mapping[str, Any]) -> Iterator[Change]:
        key, ttl, expires_in, version = (event[name] for name in ("key", "original_ttl", "remaining_ttl", "etag"))
        known, _ = self._known.get(key, (None, 0))
        self._known[key] = (version, _now() + expires_in)
        is_recent = _now() - (ttl - expires_in) > self._since - _ROUNDING
        if is_recent if known is None else known != version:
            yield Change("written", key, event["size"], ttl, expires_in, version)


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


class _Queue:
    """Queues the threads of one client that want the same claim. Only the thread holding the lock polls the nodes."""

    def __init__(self) -> None:
        self.lock = threading.Lock()


class Claim:
    """
    Exclusive ownership of a key, which lasts until it is released or lost. A background thread renews the claim.
    Leaving a `with` block releases it. A forked child doesn't hold its parent's claims, and can't release them.
    """

    def __init__(self, client: Repram, key: str, text: bytes, written: Decided, start: float):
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
        nodes = self._client._nodes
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
                written = self._client._write(self.key, self._text, self.ttl, {"If-Match": self._version}, limits)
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
                return self._client._delete(self.key, self._version, shorter)
        except ClientError:
            return False

    def _may_be_there(self, limits: _Limits) -> bool:
        """Checks with a quorum read that we still hold the claim, and updates the version. True if the read fails."""
        try:
            with self._request(limits) as shorter:
                there = self._client._read_stored(self.key, True, shorter)
        except ClientError:
            return True
        if there is None or not self._client._is_own_claim(there, self._text):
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
        self._client._claims.discard(self)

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


class _UpdateQueue(Generic[_T]):
    """
    Makes one client's updates of a key take turns. If they raced, only one could win each round, and n calls would need
    n * n requests.
    """

    def __init__(self, lock: _T):
        self.lock = lock
        # When a call last succeeded.
        self.moved = -inf


class _Update:
    """The steps of one `update` call. The blocking client and the asyncio client each run them in a loop."""

    def __init__(
        self, key: str, fn: _Updater, ttl: Optional[Duration], initial_ttl: Optional[Duration], timeout: float
    ):
        _path_of(key)
        if not callable(fn):
            raise BadUsage(
                "the second argument of update must be a function that takes the entry and returns the new value"
            )
        self._key = key
        self._ttl = _lifetime_or_keep(ttl) or _KEEP
        self._initial_ttl = _lifetime(initial_ttl, "initial_ttl") or (None if self._ttl == _KEEP else self._ttl)
        self._timeout = timeout
        self._spread = 1
        # The seconds that the requests of the last attempt took.
        self._took = 0.0
        self.end = _now() + timeout

    def check_wait(self, moved: float) -> None:
        """The timeout restarts whenever the queue moves, so a burst of calls doesn't fail just because it is long."""
        self.end = max(self.end, moved + self._timeout)
        if _now() >= self.end:
            raise self.timed_out("this client's earlier updates of the key did not finish")

    def read(self, client: Repram) -> Optional[Entry]:
        began = _now()
        try:
            stored = client._read_stored(self._key, True, client._open.before(self.end))
        except _Ended:
            client._open.check()
            raise NotReachable("no node responded in time") from None
        self._took = _now() - began
        return None if stored is None else client._decrypted(stored)

    def write(self, client: Repram, entry: Optional[Entry], value: object) -> Optional[Updated]:
        """Returns `None` if another client wrote first. Ignores the deadline, which would leave the outcome unknown."""
        began = _now()
        if entry is None:
            written = client._write(self._key, _body_of(value), self._initial_ttl, {"If-None-Match": "*"})
        else:
            body = entry.value if value is entry else _body_of(value)
            written = client._write(self._key, body, self._ttl, {"If-Match": entry.version})
        self._took += _now() - began
        return None if written is None else Updated(**vars(written), value=value)

    def backoff(self) -> float:
        """Returns how many seconds to wait after a lost race. Raises if another attempt wouldn't fit."""
        self._spread = min(2 * self._spread, _MAX_BACKOFF_ATTEMPTS)
        seconds = random.random() * min(self._spread * self._took, _MAX_BACKOFF)
        if _now() + seconds + 2 * self._took >= self.end:
            raise self.timed_out("other clients kept changing it")
        return seconds

    def timed_out(self, why: str) -> Busy:
        return Busy(f"did not update {self._key!r} within the {self._timeout:g} s timeout: {why}", 409)


# --- The client


class Repram:
    """
    A client for a REPRAM cluster. Each call goes to one node and fails over to the others.

    Closing the client is optional. Calling `close` or leaving a `with` block releases its claims and cancels calls that
    are waiting in other threads.
    """

    def __init__(self, nodes: _Nodes, cipher: Optional[_Cipher] = None):
        self._nodes = nodes
        self._cipher = cipher
        self._open = _Limits()
        # The claims this client holds. Each is removed when it is released.
        self._claims: Set[Claim] = set()
        # One queue for each key that threads are waiting to claim. Also keyed by process id, because a forked child
        # would wait forever behind its parent's threads.
        self._queues: MutableMapping[Tuple[int, str], _Queue] = weakref.WeakValueDictionary()
        # The same for the keys that threads are updating.
        self._updates: MutableMapping[Tuple[int, str], _UpdateQueue[threading.Lock]] = weakref.WeakValueDictionary()
        # Taken by the first warning about a TTL, and never released.
        self._ttl_warning = threading.Lock()

    def __enter__(self) -> Repram:
        return self

    def __exit__(self, *_: object) -> None:
        self.close()

    def close(self) -> None:
        self._open.stop.set()
        for claim in list(self._claims):
            claim.release()
        self._nodes.connections.end()

    def put(self, key: str, value: object, ttl: Optional[Duration] = None) -> Written:
        """
        Writes a value, replacing any existing one. Strings and bytes are stored unchanged, and everything else as JSON.
        """
        asked = _lifetime(ttl)
        path = _path_of(key) + ("" if asked is None else f"?ttl={asked}")
        answer = told = self._nodes.ask(_Call("PUT", path, self._open, body=self._encrypted(key, _body_of(value))))
        if "X-Original-TTL" not in answer.headers:
            # Older nodes report the TTL only on reads.
            told = self._nodes.ask(_Call("HEAD", _path_of(key), self._open))
        given = told.whole("X-Original-TTL", asked or 0)
        return Written(key, given, self._adjusted(key, asked, given), answer.status == 201, told.version)

    def create(self, key: str, value: object, ttl: Optional[Duration] = None) -> Optional[Decided]:
        """
        Writes a value only if the key doesn't exist, and returns `None` if it does. If several clients try at once,
        only one succeeds. Like `replace` and `delete`, raises `OutcomeUnknown` if the client cannot tell whether the
        change was applied.
        """
        return self._write(key, _body_of(value), _lifetime(ttl), {"If-None-Match": "*"})

    def replace(self, key: str, value: object, *, etag: Tag, ttl: Optional[Duration] = None) -> Optional[Decided]:
        """
        Writes a value only if the current version matches `etag`, and returns `None` if it doesn't. '*' matches any
        existing value. With `ttl="keep"`, the new value expires when the old one would have.
        """
        return self._write(key, _body_of(value), _lifetime_or_keep(ttl), {"If-Match": _tag_of(etag)})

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
        update = _Update(key, fn, ttl, initial_ttl, self._nodes.timeout)
        queue = self._updates.setdefault((os.getpid(), key), _UpdateQueue(threading.Lock()))
        while not queue.lock.acquire(timeout=_TICK):
            self._open.check()
            update.check_wait(queue.moved)
        try:
            update.check_wait(queue.moved)
            while True:
                entry = update.read(self)
                value = fn(entry)
                if value is not None and _now() >= update.end:
                    raise update.timed_out("its function did not finish")
                updated = None if value is None else update.write(self, entry, value)
                if value is None or updated is not None:
                    queue.moved = _now()
                    return updated
                self._open.pause(update.backoff())
        finally:
            queue.lock.release()

    def delete(self, key: str, *, etag: Tag = "*") -> bool:
        """
        Deletes a value, optionally only if its version matches `etag`. Returns `True` if this call deleted it. If
        several clients delete the same value, only one gets `True`.
        """
        return self._delete(key, _tag_of(etag))

    def get(self, key: str, *, quorum: bool = False) -> Optional[str]:
        """
        Returns the value as a string, or `None` if the key doesn't exist. By default it returns one node's copy. With
        `quorum`, it reads from enough nodes to see every write that reached a quorum.
        """
        entry = self._read(key, quorum)
        return None if entry is None else entry.text()

    def get_json(self, key: str, *, quorum: bool = False) -> Any:
        entry = self._read(key, quorum)
        return None if entry is None else entry.json()

    def get_bytes(self, key: str, *, quorum: bool = False) -> Optional[bytes]:
        entry = self._read(key, quorum)
        return None if entry is None else entry.value

    def get_entry(self, key: str, *, quorum: bool = False) -> Optional[Entry]:
        """Returns the value with its TTL and version."""
        return self._read(key, quorum)

    @overload
    def wait(self, key: str, timeout: None = None, *, after: Optional[Tag] = None) -> Entry: ...
    @overload
    def wait(self, key: str, timeout: Duration, *, after: Optional[Tag] = None) -> Optional[Entry]: ...
    def wait(self, key: str, timeout: Optional[Duration] = None, *, after: Optional[Tag] = None) -> Optional[Entry]:
        """
        Returns as soon as the key has a value. With `after`, waits for a different version. Returns `None` if `timeout`
        passes first. With a `timeout` of 0, it reads once, like `get_entry`.
        """
        path, end = _path_of(key), _end_after("timeout", timeout)
        known = None if after is None else str(getattr(after, "version", after))
        headers = {"If-None-Match": _tag_of(known)} if known and known.endswith('"') else {}
        # The first request doesn't wait, so the call fails fast if no node is reachable. Later failures are retried.
        limits = self._open if _is_zero(timeout) else self._open.before(max(end, _now() + _PAUSE))
        try:
            answer = self._nodes.ask(_Call("GET", path, limits, headers))
        except _Ended:
            self._open.check()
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
            query = f"?wait={seconds}s{self._nodes.failover_query}"
            call = _Call("GET", path + query, self._open.before(end), told, waits=seconds)
            try:
                fault = None
                answer = self._nodes.ask(call)
            except _Ended:
                self._open.check()
            except ClientError as error:
                if not _is_passing(error):
                    raise
                fault = error
            if fault is not None or answer.status != 200 or answer.version == known:
                self._open.pause(min(began + _PAUSE, end) - _now())
        return self._decrypted(answer.entry(key))

    def keys(self, prefix: str = "") -> Iterator[str]:
        """Lists the keys that start with `prefix`, in byte order."""
        _utf8("prefix", prefix)
        return _list_keys(self._nodes, prefix, self._open)

    def watch(
        self, prefix: str = "", *, existing: bool = False, timeout: Optional[Duration] = None
    ) -> Generator[Change, None, None]:
        """
        Reports every write, expiry and delete under `prefix` at least once, starting when the loop starts. With
        `existing`, reports the existing values first. Continues on another node if one fails, and stops after
        `timeout`. With `existing` and a `timeout` of 0, it reports the existing values and stops.
        """
        _utf8("prefix", prefix)
        if existing and _is_zero(timeout):
            return self._until_end(_Watch(self._nodes, prefix, existing, self._open).snapshot())
        watch = _Watch(self._nodes, prefix, existing, self._open.before(_end_after("timeout", timeout)))
        return self._until_end(watch.changes())

    def _until_end(self, changes: Iterator[Change]) -> Generator[Change, None, None]:
        try:
            yield from changes
        except _Ended:
            pass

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
        end, seconds = _end_after("wait", wait), _lifetime(ttl) or 0
        # The random holder id lets us recognize our own write if the response is lost.
        text = _body_of({"holder": secrets.token_hex(16), **({} if value is None else {"value": value})})
        # Try right away, so the call fails fast if no node is reachable. Later failures are retried.
        turn = self._take(key, text, seconds)
        if isinstance(turn, Claim):
            return turn
        queue = self._queues.setdefault((os.getpid(), key), _Queue())
        while not queue.lock.acquire(timeout=max(0, min(end - _now(), _TICK))):
            self._open.check()
            if _now() >= end:
                return None
        try:
            return self._await_turn(key, text, seconds, turn, end)
        finally:
            queue.lock.release()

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

    def _await_turn(self, key: str, text: bytes, ttl: int, holder: Optional[Entry], end: float) -> Optional[Claim]:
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
                is_news, holder = self._listen(key, turn, min(end, _now() + patience))
                if is_news:
                    turn = holder
                elif _now() < end:
                    spread = min(2 * spread, _MAX_SPREAD)
                    turn = self._take(key, text, ttl)
            except ClientError as error:
                if not _is_passing(error) or _now() >= end:
                    raise
                self._open.pause(min(2 * random.random() * _PAUSE, end - _now()))
        return turn

    def _take(self, key: str, text: bytes, ttl: int) -> Union[Claim, Entry, None]:
        """Acquires the claim. If that fails, returns the current holder's entry, or `None` if there is no holder."""
        self._open.check()
        try:
            return self._write_claim(key, text, ttl)
        except _Ended:
            # The call was cancelled, but its write may have been applied.
            limits = _Limits(until=_now() + _GRACE)
            with suppress(ClientError):
                there = self._read_stored(key, True, limits)
                if there is not None and self._is_own_claim(there, text):
                    self._delete(key, there.version, limits)
            raise

    def _write_claim(self, key: str, text: bytes, ttl: int) -> Union[Claim, Entry, None]:
        end = _now() + ttl
        condition = {"If-None-Match": "*"}
        while True:
            fault: Optional[OutcomeUnknown] = None
            began = _now()
            try:
                written = self._write(key, text, ttl, condition, replace(self._open, grace=_GRACE))
                # The program may be exiting, and then Python 3.12 can't start the renewal thread.
                self._open.check()
                if written is not None and _now() < began + written.ttl:
                    claim = Claim(self, key, text, written, began)
                    self._claims.add(claim)
                    if self._open.stop.is_set():
                        claim.release()
                        self._open.check()
                    return claim
            except OutcomeUnknown as error:
                if _now() >= end:
                    raise
                fault = error
            # The write may have succeeded after all. Its response may have been lost, or a proxy may have sent the
            # request twice and shown us the rejection of the duplicate.
            there = self._read_stored(key, True)
            is_own = there is not None and self._is_own_claim(there, text)
            if not is_own and (there is not None or fault is None):
                return there
            condition = {"If-Match": there.version} if there is not None else {"If-None-Match": "*"}
            if fault is not None:
                self._open.pause(_AGAIN)

    def _listen(self, key: str, known: Optional[Entry], until: float) -> Tuple[bool, Optional[Entry]]:
        """Waits for the claim to be renewed, taken or released. Returns whether it changed, and the current holder."""
        headers = {} if known is None else {"If-None-Match": known.version}
        limits = self._open.before(until)
        call = _Call("GET", f"{_path_of(key)}?wait={_WAIT}s{self._nodes.failover_query}", limits, headers, waits=_WAIT)
        try:
            while True:
                began = _now()
                answer = self._nodes.ask(call)
                if answer.status == 200:
                    return True, answer.entry(key)
                if answer.status == 404 and known is not None:
                    return True, None
                limits.pause(began + _PAUSE - _now())
        except _Ended:
            self._open.check()
            return False, known

    def _is_own_claim(self, stored: Entry, text: bytes) -> bool:
        """A value that can't be decrypted belongs to a holder with a different secret, or with none."""
        try:
            return self._decrypted(stored).value == text
        except NotReadable:
            return False

    def _encrypted(self, key: str, body: bytes) -> bytes:
        return body if self._cipher is None else self._cipher.encrypt(key, body)

    def _decrypted(self, stored: Entry) -> Entry:
        return stored if self._cipher is None else replace(stored, value=self._cipher.decrypt(stored.key, stored.value))

    def _read(self, key: str, quorum: bool) -> Optional[Entry]:
        stored = self._read_stored(key, quorum)
        return None if stored is None else self._decrypted(stored)

    def _read_stored(self, key: str, quorum: bool, limits: Optional[_Limits] = None) -> Optional[Entry]:
        path = _path_of(key) + (_QUORUM if quorum else "")
        answer = self._nodes.ask(_Call("GET", path, limits or self._open))
        return None if answer.status == 404 else answer.entry(key)

    def _write(
        self, key: str, body: bytes, ttl: _AskedTtl, condition: Mapping[str, str], limits: Optional[_Limits] = None
    ) -> Optional[Decided]:
        path = _path_of(key) + ("" if ttl is None else f"?ttl={ttl}")
        stored = self._encrypted(key, body)
        try:
            answer = self._change(_Call("PUT", path, limits or self._open, condition, stored, changes=key))
        except Refused as error:
            if ttl == _KEEP and error.status == 400 and error.words.startswith("Invalid ttl"):
                hint = "this node's release can't keep an expiry; upgrade the node, or pass a duration as 'ttl'"
                error.args = (f"{error} ({hint})",)
            raise
        if answer.status == 412:
            return None
        if "X-Fencing-Number" not in answer.headers:
            raise Refused(
                f"the node does not support conditional writes and wrote {key!r} unconditionally", answer.status
            )
        asked = ttl if isinstance(ttl, int) else None
        given, fence = answer.whole("X-Original-TTL", asked or 0), answer.whole("X-Fencing-Number")
        adjusted = self._adjusted(key, asked, given)
        return Decided(key, given, adjusted, answer.version, fence, answer.whole("X-Remaining-TTL"))

    def _delete(self, key: str, version: str, limits: Optional[_Limits] = None) -> bool:
        call = _Call("DELETE", _path_of(key), limits or self._open, {"If-Match": version}, changes=key)
        return self._change(call).status == 200

    def _change(self, call: _Call) -> _Answer:
        """
        Performs a conditional write or a delete at most once.

        If the outcome is unknown, it retries only when the call expects a specific version and the key still has that
        version. That is safe because at most one of two calls that expect the same version can succeed. Otherwise it
        raises `OutcomeUnknown`. Comparing values would not be enough, since another client may have written the same
        value.
        """
        end = _now() + self._nodes.timeout
        try:
            return self._nodes.ask(call)
        except OutcomeUnknown:
            version = call.headers.get("If-Match", "")
            if re.fullmatch('"[^"]*"', version) is None:
                raise
            try:
                answer = self._again(replace(call, limits=call.limits.before(end)), version)
            except ClientError:
                answer = None
            call.limits.check()
            # If the version has changed, our first attempt may have changed it, so the outcome is still unknown.
            if answer is None or answer.status >= 400:
                raise
            return answer

    def _again(self, call: _Call, version: str) -> Optional[_Answer]:
        """Retries while the key still has `version`. Returns `None` if it changes."""
        there = _Call("HEAD", call.path.split("?")[0] + _QUORUM, call.limits)
        while self._nodes.ask(there).version == version:
            try:
                return self._nodes.ask(call)
            except OutcomeUnknown:
                call.limits.pause(_AGAIN)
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

# Maximum number of reads and writes that a client runs at once in one event loop. The rest queue up. Calls that wait
# for other programs don't count, so they can never block the write that they are waiting for.
_MAX_CALLS = 32

# How often `wait_lost` checks the claim, in seconds.
_LOST_POLL = 0.05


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


async def _in_thread(call: Callable[[], _T], on_cancel: Callable[[Future[_T]], object] = lambda _: None) -> _T:
    """`call` keeps running if the task is cancelled, so `on_cancel` gets its future to clean up after it."""
    future = _start(call)
    try:
        return await asyncio.wrap_future(future)
    except asyncio.CancelledError:
        on_cancel(future)
        raise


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
            await asyncio.sleep(min(self.expires_in, _LOST_POLL))
        return self._claim.lost.is_set()


class AsyncRepram:
    """
    A client for asyncio. Its methods are those of `Repram`, which does the work in one thread per running call.

    Cancelling a task ends its call at once, and closes the connection soon after. A cancelled write may still be
    applied.
    """

    def __init__(self, client: Repram):
        self._client = client
        # The cancellation events of the running calls.
        self._stops: Set[threading.Event] = set()
        # One entry for each event loop that has reads or writes running.
        self._slots: MutableMapping[asyncio.AbstractEventLoop, asyncio.Semaphore] = weakref.WeakValueDictionary()
        # One queue for each key that an event loop is updating.
        self._updates: MutableMapping[Tuple[asyncio.AbstractEventLoop, str], _UpdateQueue[asyncio.Lock]] = (
            weakref.WeakValueDictionary()
        )

    async def __aenter__(self) -> AsyncRepram:
        return self

    async def __aexit__(self, *_: object) -> None:
        await self.close()

    async def close(self) -> None:
        """Releases the client's claims and ends its calls. Closing is optional."""
        self._client._open.stop.set()
        for stop in list(self._stops):
            stop.set()
        await _in_thread(self._client.close)

    @contextmanager
    def _cancellable(self) -> Iterator[Repram]:
        """Yields a client that shares our connections and claims, but whose calls end with the block."""
        client = copy.copy(self._client)
        client._open = _Limits()
        stop = client._open.stop
        self._stops.add(stop)
        if self._client._open.stop.is_set():
            stop.set()
        try:
            yield client
        finally:
            stop.set()
            self._stops.discard(stop)

    async def _call(self, call: Callable[[Repram], _T]) -> _T:
        async with self._slots.setdefault(asyncio.get_running_loop(), asyncio.Semaphore(_MAX_CALLS)):
            with self._cancellable() as client:
                return await _in_thread(lambda: call(client))

    async def put(self, key: str, value: object, ttl: Optional[Duration] = None) -> Written:
        return await self._call(lambda client: client.put(key, value, ttl))

    async def create(self, key: str, value: object, ttl: Optional[Duration] = None) -> Optional[Decided]:
        return await self._call(lambda client: client.create(key, value, ttl))

    async def replace(self, key: str, value: object, *, etag: Tag, ttl: Optional[Duration] = None) -> Optional[Decided]:
        return await self._call(lambda client: client.replace(key, value, etag=etag, ttl=ttl))

    async def update(
        self, key: str, fn: _Updater, *, ttl: Optional[Duration] = None, initial_ttl: Optional[Duration] = None
    ) -> Optional[Updated]:
        """`fn` runs in the event loop, and may be a coroutine function."""
        update = _Update(key, fn, ttl, initial_ttl, self._client._nodes.timeout)
        queue = self._updates.setdefault((asyncio.get_running_loop(), key), _UpdateQueue(asyncio.Lock()))
        # A waiting call needs no timer, because the calls ahead of it time out first.
        async with queue.lock:
            update.check_wait(queue.moved)
            while True:
                entry = await self._call(update.read)
                value = await _result_of(fn(entry), update)
                updated = None if value is None else await self._call(partial(update.write, entry=entry, value=value))
                if value is None or updated is not None:
                    queue.moved = _now()
                    return updated
                await asyncio.sleep(update.backoff())

    async def delete(self, key: str, *, etag: Tag = "*") -> bool:
        return await self._call(lambda client: client.delete(key, etag=etag))

    async def get(self, key: str, *, quorum: bool = False) -> Optional[str]:
        return await self._call(lambda client: client.get(key, quorum=quorum))

    async def get_json(self, key: str, *, quorum: bool = False) -> Any:
        return await self._call(lambda client: client.get_json(key, quorum=quorum))

    async def get_bytes(self, key: str, *, quorum: bool = False) -> Optional[bytes]:
        return await self._call(lambda client: client.get_bytes(key, quorum=quorum))

    async def get_entry(self, key: str, *, quorum: bool = False) -> Optional[Entry]:
        return await self._call(lambda client: client.get_entry(key, quorum=quorum))

    @overload
    async def wait(self, key: str, timeout: None = None, *, after: Optional[Tag] = None) -> Entry: ...
    @overload
    async def wait(self, key: str, timeout: Duration, *, after: Optional[Tag] = None) -> Optional[Entry]: ...
    async def wait(
        self, key: str, timeout: Optional[Duration] = None, *, after: Optional[Tag] = None
    ) -> Optional[Entry]:
        with self._cancellable() as client:
            return await _in_thread(lambda: client.wait(key, timeout, after=after))

    async def keys(self, prefix: str = "") -> AsyncGenerator[str, None]:
        """Use it with `async for`."""
        with self._cancellable() as client:
            keys = client.keys(prefix)
            while page := await _in_thread(lambda: list(islice(keys, _KEYS_A_PAGE))):
                for key in page:
                    yield key

    async def watch(
        self, prefix: str = "", *, existing: bool = False, timeout: Optional[Duration] = None
    ) -> AsyncGenerator[Change, None]:
        """Use it with `async for`."""
        with self._cancellable() as client:
            changes = client.watch(prefix, existing=existing, timeout=timeout)

            def close_later(reading: Future[Optional[Change]]) -> None:
                reading.add_done_callback(lambda _: changes.close())

            try:
                while change := await _in_thread(lambda: next(changes, None), close_later):
                    yield change
            finally:
                # This fails if the thread is still running. The thread then closes the connection when it ends.
                with suppress(ValueError):
                    changes.close()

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
        with self._cancellable() as client:
            claim = await _in_thread(lambda: client.claim(key, ttl, wait=wait, value=value), _release_later)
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


async def _result_of(returned: object, update: _Update) -> object:
    """Awaits what an update's function returned. Stops at the deadline, so that it can't block the queue forever."""
    if not inspect.isawaitable(returned):
        return returned
    task = asyncio.ensure_future(returned)
    try:
        done, _ = await asyncio.wait([task], timeout=max(0, update.end - _now()))
    finally:
        task.cancel()
    if not done:
        raise update.timed_out("its function did not finish")
    return task.result()


def _release_later(taking: Future[Optional[Claim]]) -> None:
    """Releases the claim if a cancelled call still gets it. The program doesn't exit before that call has ended."""

    def release() -> None:
        if claim := taking.result():
            claim.release()

    _start(release, daemon=False)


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
