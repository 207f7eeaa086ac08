"""Finds the encryption secrets in an option, a variable or a file."""

from __future__ import annotations

import errno
import os
import re
from enum import Enum, auto
from typing import List, Literal, Sequence, Union

from ._errors import BadUsage

SECRET_VARIABLE = "REPRAM_VALUE_SECRET"
_SECRET_FILE_VARIABLE = "REPRAM_VALUE_SECRET_FILE"
SECRET_PREFIX = "repram-secret-"
_SECRET = re.compile(SECRET_PREFIX + "[0-9a-f]{64}")
_MAX_FILE_BYTES = 4 * 1024 * 1024
_HOW_TO_CREATE = "create one with: npx repram-node secret"

# JavaScript's white space, so that both clients accept the same files. It includes the byte order mark.
_SPACE = "\t\n\v\f\r \xa0\u1680\u2028\u2029\u202f\u205f\u3000\ufeff" + "".join(map(chr, range(0x2000, 0x200B)))


class Default(Enum):
    """Marks an omitted `secret`. `None` can't do that, because an unset variable must not turn encryption off."""

    FROM_ENVIRONMENT = auto()


SecretOption = Union[str, Sequence[str], Literal[False], Default]


def secrets_in(option: object) -> List[str]:
    """Returns the secrets that the `secret` option stands for. No error message includes a secret."""
    if option is False:
        return []
    if option is Default.FROM_ENVIRONMENT:
        return _secrets_from_environment()
    texts = [option] if isinstance(option, str) else option
    if isinstance(texts, Sequence) and all(isinstance(text, str) for text in texts):
        return _parse_secrets("option 'secret'", "\n".join(texts))
    raise BadUsage(
        "option 'secret' must be a secret, a list of secrets, or False for no encryption; if it comes from an "
        "environment variable, check that the variable is set"
    )


def _secrets_from_environment() -> List[str]:
    text = os.environ.get(SECRET_VARIABLE)
    path = os.environ.get(_SECRET_FILE_VARIABLE)
    if text is not None and path is not None:
        raise BadUsage(f"set either {SECRET_VARIABLE} or {_SECRET_FILE_VARIABLE}, not both")
    if text is not None:
        return _parse_secrets(SECRET_VARIABLE, text)
    return [] if path is None else _parse_secrets(f"the file in {_SECRET_FILE_VARIABLE}", _read_secret_file(path))


def _parse_secrets(source: str, text: str) -> List[str]:
    """Splits at commas and white space. Ignores comments, and the quotes that env files leave around a value."""
    found: List[str] = re.findall(f"[^{_SPACE},\"']+", re.sub("#[^\n\r\u2028\u2029]*", "", text))
    if not found:
        raise BadUsage(f"{source} contains no secret; {_HOW_TO_CREATE}")
    for number, secret in enumerate(found, 1):
        if not _SECRET.fullmatch(secret):
            place = source if number == 1 else f"secret {number} of {source}"
            expected = f"{SECRET_PREFIX} and 64 lowercase hex digits"
            raise BadUsage(f"{place} is not a valid secret: expected {expected}; {_HOW_TO_CREATE}")
    return found


def _read_secret_file(path: str) -> str:
    try:
        with open(re.sub(r"""^(["'])(.*)\1$""", r"\2", path.strip(_SPACE)), "rb") as file:
            content = file.read(_MAX_FILE_BYTES + 1)
    except OSError as error:
        code = errno.errorcode.get(error.errno or 0, "unknown error")
    else:
        if len(content) > _MAX_FILE_BYTES:
            raise BadUsage(f"cannot read the file in {_SECRET_FILE_VARIABLE}: the file is larger than 4 MiB")
        # Windows PowerShell saves the output of a command as UTF-16.
        return content.decode("utf-16-le" if content.startswith(b"\xff\xfe") else "utf-8", errors="replace")
    # Leaves out the path, and the `OSError` that has it, in case someone put the secret itself in this variable.
    raise BadUsage(f"cannot read the file in {_SECRET_FILE_VARIABLE}: {'no such file' if code == 'ENOENT' else code}")
