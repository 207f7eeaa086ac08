"""
The one rule for a call that fails after an earlier attempt may have taken effect: the doubt outranks the refusal. A
refusal is only about the attempt that got it. That holds for a wrong token or a size limit too, because nodes differ.
"""

from __future__ import annotations

import re
from contextlib import contextmanager
from typing import Callable, ContextManager, Iterator, Type

from ._errors import ClientError, Ended, OutcomeUnknown, Unconfirmed


@contextmanager
def unknown_if(
    is_in_doubt: Callable[[], bool], doubt: str, kind: Type[OutcomeUnknown] = OutcomeUnknown
) -> Iterator[None]:
    """Raises `kind` if the block fails while its call is in doubt. `doubt` says what may have happened."""
    try:
        yield
    except ClientError as error:
        if isinstance(error, (OutcomeUnknown, Ended)) or not is_in_doubt():
            raise
        raise kind(f"{doubt}: {reason_in(error)}") from error


def unconfirmed_if(may_be_stored: Callable[[], bool], key: str) -> ContextManager[None]:
    """Like `unknown_if`, for a plain write that a node may have stored."""
    return unknown_if(may_be_stored, f"the write of {key!r} is unconfirmed, but may still take effect", Unconfirmed)


def reason_in(error: ClientError) -> str:
    """Returns a refusal's message without the node's promise that nothing was changed."""
    return re.sub(r"Nothing was changed: |\. Nothing was changed", "", str(error))
