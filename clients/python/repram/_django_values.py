"""The stored form of a value in Django's cache. Unpickling can run code, so only signed pickles are accepted."""

from __future__ import annotations

import hashlib
import hmac
import pickle
import re
from typing import Any, Optional

from django.conf import settings
from django.utils.crypto import salted_hmac

from ._errors import NotReadable
from ._results import Entry

_MARKER = b"P1"
_HEADER_BYTES = len(_MARKER) + hashlib.sha256().digest_size
# Fixed, so that workers on different versions of Python can read each other's values.
_PROTOCOL = 5

# Python refuses to convert very long numbers, so they are pickled.
_MAX_DIGITS = 20
_INTEGER = re.compile(rb"-?[0-9]{1,%d}" % _MAX_DIGITS)


def _header(key: str, pickled: bytes, secret: str) -> bytes:
    message = hashlib.sha256(key.encode()).digest() + pickled
    signature: bytes = salted_hmac("repram.django_cache", message, secret, algorithm="sha256").digest()
    return _MARKER + signature


def encode(key: str, value: object) -> bytes:
    # Subclasses such as `bool` must keep their type.
    if type(value) is int and abs(value) < 10**_MAX_DIGITS:
        return b"%d" % value
    pickled = pickle.dumps(value, _PROTOCOL)
    return _header(key, pickled, settings.SECRET_KEY) + pickled


def is_genuine(entry: Optional[Entry]) -> bool:
    """Whether the entry exists, and is an integer or has been signed for its key by this site."""
    if entry is None:
        return False
    try:
        stored = entry.value
    except NotReadable:
        return False
    if _INTEGER.fullmatch(stored):
        return True
    header = stored[:_HEADER_BYTES]
    pickled = stored[_HEADER_BYTES:]
    secrets = [settings.SECRET_KEY, *settings.SECRET_KEY_FALLBACKS]
    return any(hmac.compare_digest(header, _header(entry.key, pickled, secret)) for secret in secrets)


def decode(entry: Optional[Entry], default: object) -> Any:
    """Returns `default` unless the entry is genuine."""
    if entry is None or not is_genuine(entry):
        return default
    return pickle.loads(entry.value[_HEADER_BYTES:]) if entry.value.startswith(_MARKER) else int(entry.value)
