"""The objects that calls return."""

from __future__ import annotations

import json
from dataclasses import dataclass, field
from datetime import datetime
from typing import Any, Optional, Union

from ._cipher import MARKER
from ._errors import ClientError, NotReadable, SecretNeeded
from ._secrets import SECRET_VARIABLE


@dataclass(frozen=True)
class Written:
    """The result of a write."""

    key: str
    ttl: int
    """The TTL that the node applied, in seconds."""
    adjusted: Optional[str]
    """'raised' or 'cut' if the node made the TTL longer or shorter than requested."""
    quorum: bool
    """Whether a majority has the value. False only with `quorum=False`, or if the cluster can't promise that."""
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
class KeyInfo:
    """The metadata of a value."""

    key: str
    size: int
    """The stored size in bytes, which includes the overhead of encryption."""
    ttl: int
    """The original TTL, in seconds."""
    expires_in: int
    """The remaining TTL, in seconds."""
    version: str
    """Changes with every write."""


@dataclass(frozen=True)
class LockInfo:
    """A lock that someone holds."""

    key: str
    holder: Optional[str]
    """The `name` of the holder's client, if it has one."""
    value: Any
    """The `value` that the holder passed to `claim`."""
    held_since: Optional[datetime]
    """When the lock was taken, by the holder's clock."""
    ttl: int
    expires_in: int
    version: str
    waiting: bool
    """Whether a client waits for the lock."""
    readable: bool
    """False if the holder uses another secret. `holder`, `value` and `held_since` are then unknown."""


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
        """
        Returns the value as a string. Raises `NotReadable` if it isn't UTF-8.

            repram.put("greeting", "hello")
            if entry := repram.get_entry("greeting"):
                print(entry.text())  # hello
        """
        return text_of(f"the value of {self.key!r}", self.value)

    def json(self) -> Any:
        """
        Parses the value as JSON. Raises `NotReadable` if that fails.

            repram.put("users/ada", {"role": "admin"})
            if entry := repram.get_entry("users/ada"):
                print(entry.json()["role"])  # admin
        """
        return json_of(f"the value of {self.key!r}", self.value)


class UnreadableEntry(Entry):
    """An entry that can't be decrypted. It has its metadata, but everything that needs `value` raises the error."""

    _error: NotReadable

    def __init__(self, stored: Entry, error: NotReadable):
        vars(self).update(vars(stored), _error=error)

    @property
    def value(self) -> bytes:
        raise self._error.with_traceback(None)


def text_of(subject: str, value: bytes) -> str:
    try:
        return value.decode()
    except UnicodeDecodeError:
        if value.startswith(MARKER):
            raise SecretNeeded(f"{subject} is encrypted; to read it, set {SECRET_VARIABLE} to its secret") from None
        raise NotReadable(f"{subject} is not valid UTF-8; read it as bytes") from None


def json_of(subject: str, value: bytes) -> Any:
    try:
        return json.loads(text_of(subject, value).removeprefix("\ufeff"))
    except (json.JSONDecodeError, RecursionError) as error:
        raise NotReadable(f"{subject} is not valid JSON: {error}") from error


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
    entry: Optional[Entry] = None
    """The value, if the watch has `values=True`. It may come from a later write to the key."""


@dataclass(frozen=True)
class Count:
    """The result of `increment`."""

    counted: bool
    """False if the call would have passed the limit. Nothing has changed then."""
    value: int
    expires_in: int
    """Seconds until the counter expires, rounded up."""
    adjusted_ttl: Optional[int] = None
    """Set if `exact_ttl=False` let the node cut `initial_ttl`: the TTL of a new counter, in seconds."""


@dataclass(frozen=True)
class Added:
    """The result of adding a task."""

    id: str
    added: bool
    """False if the queue still has a task with this id."""
    ttl: int
    """The TTL that the node applies to a new task, in seconds."""
    result_ttl: Optional[int] = None
    time_limit: Optional[int] = None
    """What the node granted for these two options, in seconds."""

    @property
    def error(self) -> None:
        """Tells this result from a `FailedAdd`."""
        return None


@dataclass(frozen=True)
class FailedAdd:
    """A task of `add_many` for which `add` would have raised."""

    id: Optional[str]
    """`None` if the task had no id of its own, and wasn't sent."""
    added: Optional[bool]
    """False, or `None` if the task may have been added."""
    error: ClientError


@dataclass(frozen=True)
class QueueStats:
    """The number of tasks in each state."""

    waiting: int
    running: int
    delayed: int
    set_aside: int
    oldest_age: Optional[int]
    """The age of the oldest waiting task in seconds, if there is one."""
    expired: int
    """The tasks that have lately expired unfinished."""


@dataclass(frozen=True)
class QueueInfo(QueueStats):
    """A queue in a listing."""

    name: str


# A version, or an object that has one, such as an entry or the result of a write.
Tag = Union[str, Written, Decided, KeyInfo, Entry, Change]
