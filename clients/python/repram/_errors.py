"""The errors that the client raises, and which of them are worth a retry."""

from __future__ import annotations

from math import inf
from typing import Any, Mapping, Optional, Tuple, TypeVar

from ._error_codes import ERROR_CODES, code_of_status

NO_MAJORITY = "the wait is over, and no majority of the voters is answering"


class ClientError(Exception):
    """Base class of all errors that this client raises."""

    code: str = "internal_error"
    """Names the cause. Unlike the message, it is stable. See `ERROR_CODES`."""


class BadUsage(ClientError, ValueError):
    """An argument is invalid. No request was sent."""

    code = "bad_usage"


class NotReadable(ClientError, ValueError):
    """The value cannot be decrypted, or decoded as text or JSON."""

    code = "not_readable"


class SecretNeeded(NotReadable):
    """The value is encrypted, and this client has no secret."""

    code = "secret_needed"


class WrongSecret(NotReadable):
    """The value was encrypted with a secret that this client doesn't have."""

    code = "wrong_secret"


class NotEncrypted(NotReadable):
    """This client has a secret, but the value is not encrypted. Anyone could have written it."""

    code = "not_encrypted"


class Damaged(NotReadable):
    """The encrypted value was changed, or copied from another key."""

    code = "damaged"


class NotReachable(ClientError):
    """No REPRAM node responded in time. The message gives the reason for each URL."""

    code = "not_reachable"

    _may_have_happened = False
    _is_silence = False


class OutcomeUnknown(ClientError):
    """
    A change may or may not have been applied, and repeating it didn't tell. No majority responded in time. After a
    conditional write or a delete, read the key to find out.
    """

    code = "outcome_unknown"


class Unconfirmed(OutcomeUnknown):
    """The write may have reached a node, but no majority has confirmed it. It may still take effect."""

    code = "unconfirmed"


class ClaimLost(ClientError):
    """A lock or a task's lease was lost, and another client may hold it."""

    code = "lease_lost"


class NoSuchTask(ClientError, LookupError):
    """The task to wait for doesn't exist, or its outcome isn't kept."""

    code = "task_not_found"


class Refused(ClientError):
    """A node, or a proxy in front of it, rejected the request."""

    def __init__(self, message: str, status: int, words: str = "", is_from_node: bool = True, retry_after: float = inf):
        super().__init__(message)
        if is_from_node:
            self.code = code_of_status(status)
        else:
            self.code = "not_a_node" if status < 500 else "proxy_failed"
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
    """The nodes are overloaded or lack a majority, this client is being rate limited, or `update` ran out of time."""


class TimeUp(OSError):
    """A request timed out."""


class Ended(ClientError):
    """The caller cancelled the call, or the caller's deadline passed."""

    code = "client_closed"


_E = TypeVar("_E", bound=ClientError)


def with_code(error: _E, code: str) -> _E:
    """Gives an error a more specific code than its class has."""
    error.code = code
    return error


def is_passing(error: BaseException) -> bool:
    """Whether the call is worth retrying, on another node or later. Only `Retries` looks for a suitable node."""
    return isinstance(error, ClientError) and ERROR_CODES[error.code].repeat != "no" and not is_unsuitable(error)


def may_pass_soon(error: ClientError) -> bool:
    """An upgrade takes too long to wait for."""
    return is_passing(error) and error.code != "cluster_outdated"


def is_unsuitable(error: ClientError) -> bool:
    """Whether the node can't serve the call at all. Waiting won't help, but another node may."""
    return error.code in ("node_too_old", "unknown_call")


def is_denial(error: ClientError) -> bool:
    """Whether a node rejected the token. Each node has its own tokens, so another node may accept it."""
    return error.code in ("token_required", "forbidden", "not_allowed", "out_of_scope")


def is_outage(error: ClientError) -> bool:
    """Whether the node doesn't serve this client now, whatever the call."""
    return isinstance(error, NotReachable) or error.code in ("unavailable", "token_required", "forbidden", "not_a_node")


def final_denial(errors: Mapping[str, ClientError], served_by: Optional[str]) -> Optional[ClientError]:
    """
    Returns a node's rejection of the token, unless another node probably accepts the token and may recover. `errors`
    has each node's error, and `served_by` is the node that last accepted the token.
    """
    for url, error in errors.items():
        has_accepted = url == served_by or (isinstance(error, Refused) and error.is_from_node and error.status >= 500)
        if has_accepted and is_passing(error):
            return None
    return next(filter(is_denial, errors.values()), None)


def is_block(error: BaseException) -> bool:
    """Whether the voters wait for old locks to expire."""
    return isinstance(error, Busy) and error.code == "blocked"


def blocks_for(error: BaseException, seconds: float) -> bool:
    """Whether the error is a block that lasts at least this long."""
    return isinstance(error, Busy) and is_block(error) and error.retry_after >= seconds


def may_have_happened(error: ClientError) -> bool:
    """Whether the node may have applied the request despite this error."""
    if isinstance(error, Refused):
        # A node that is too old may have run the call, but repeating it there can never give a result.
        return ERROR_CODES[error.code].happened == "maybe" and not is_unsuitable(error)
    return isinstance(error, NotReachable) and error._may_have_happened


def timed_out(verb: str, key: str, timeout: float, why: str) -> Busy:
    return with_code(Busy(f"did not {verb} {key!r} within the {timeout:g} s timeout: {why}", 409), "timed_out")


def no_majority() -> Busy:
    """The error of a wait that has overrun its deadline, and has changed nothing."""
    return with_code(Busy(NO_MAJORITY, 503, retry_after=1), "unavailable")
