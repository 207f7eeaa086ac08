"""The errors that the client raises, and which of them are worth a retry."""

from __future__ import annotations

from math import inf
from typing import Any, Tuple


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
    A change may or may not have been applied, because the node or a majority of its peers did not respond. After a
    conditional write or a delete, read the key with `quorum=True` to find out.
    """


class ClaimLost(ClientError):
    """A claim or a task's lease was lost, and another client may hold it."""


class NoSuchTask(ClientError, LookupError):
    """The task to wait for doesn't exist, or its outcome isn't kept."""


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


class Outdated(Refused):
    """The node's release doesn't have this call, or exact TTLs."""


class TimeUp(OSError):
    """A request timed out."""


class Ended(ClientError):
    """The caller cancelled the call, or the caller's deadline passed."""


def is_passing(error: BaseException) -> bool:
    """Whether the call is worth retrying, on another node or later."""
    if isinstance(error, Refused):
        return not error.is_from_node or error.status >= 500 or error.status in (405, 408, 429)
    return isinstance(error, (NotReachable, OutcomeUnknown))


def is_late(error: BaseException) -> bool:
    """Whether a node refused an attempt because of its deadline."""
    return isinstance(error, Refused) and error.is_from_node and error.status == 408


def is_block(error: BaseException) -> bool:
    """Whether the voters wait for old claims to expire. Only the text tells this from other answers with 503."""
    return isinstance(error, Busy) and error.is_from_node and " blocked for " in error.words


def blocks_for(error: BaseException, seconds: float) -> bool:
    """Whether the error is a block that lasts at least this long."""
    return isinstance(error, Busy) and is_block(error) and error.retry_after >= seconds


def can_wait_out(error: BaseException, seconds: float) -> bool:
    """Whether the error is a block that ends within this time."""
    return is_block(error) and not blocks_for(error, seconds)


def may_have_happened(error: ClientError) -> bool:
    """Whether the node may have applied the request despite this error."""
    if isinstance(error, Refused):
        return error.status >= 500 and not (error.is_from_node and error.status in (501, 503, 507))
    return isinstance(error, NotReachable) and error._may_have_happened


def timed_out(verb: str, key: str, timeout: float, why: str) -> Busy:
    return Busy(f"did not {verb} {key!r} within the {timeout:g} s timeout: {why}", 409)
