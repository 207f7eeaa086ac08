"""The name that a client gives as the holder of a lock or the worker of a task."""

from __future__ import annotations

import os
import re
import socket
from functools import lru_cache
from typing import Literal, Optional, Union

from ._errors import BadUsage

NameOption = Union[str, Literal[False], None]

_MAX_BYTES = 64
_UNPRINTABLE = re.compile("[\x00-\x1f\x7f-\x9f\ud800-\udfff]")


def fitted(text: str, max_bytes: int = _MAX_BYTES) -> str:
    return _UNPRINTABLE.sub("", text).encode()[:max_bytes].decode(errors="ignore")


def checked_name(option: NameOption) -> NameOption:
    if option is None or option is False or (isinstance(option, str) and option and fitted(option) == option):
        return option
    raise BadUsage(f"option 'name' must be False, or 1 to {_MAX_BYTES} bytes of text without control characters")


def name_of(option: NameOption) -> Optional[str]:
    """Call this for each use, because a forked child has its own pid."""
    if option is not None:
        return option or None
    return _default_name(os.getpid())


@lru_cache(maxsize=1)
def _default_name(pid: int) -> str:
    suffix = f":{pid}"
    return fitted(socket.gethostname(), _MAX_BYTES - len(suffix)) + suffix
