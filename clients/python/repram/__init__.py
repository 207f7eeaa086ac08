"""Client for a REPRAM cluster. It needs only Python 3.9 or later and its standard library.

    from repram import connect

    repram = connect("http://127.0.0.1:8080,http://127.0.0.1:8081")
    repram.put("note", "for ten minutes", ttl="10m")
    print(repram.get("note"))
    with repram.claim("report") as held:
        print("this client holds the lock, with fencing number", held.fence)

A client is thread-safe. For asyncio, use `connect_async`. A duration can be a string such as '300s', '10m' or '1h', a
number of seconds, or a `timedelta`. Encrypting values (the `secret` option) also needs the `cryptography` package.
"""

from ._adds import NewTask
from ._arguments import MAX_KEY_BYTES as MAX_KEY_BYTES
from ._arguments import MAX_TTL as MAX_TTL
from ._arguments import MAX_VALUE_BYTES as MAX_VALUE_BYTES
from ._arguments import Duration
from ._async_client import AsyncRepram, connect_async
from ._claims import AsyncClaim, Claim
from ._client import Repram, connect
from ._error_codes import ERROR_CODES as ERROR_CODES
from ._errors import (
    BadUsage,
    Busy,
    ClaimLost,
    ClientError,
    Damaged,
    Full,
    NoSuchTask,
    NotEncrypted,
    NotReachable,
    NotReadable,
    OutcomeUnknown,
    Refused,
    SecretNeeded,
    TooLarge,
    Unconfirmed,
    WrongSecret,
)
from ._keep import AsyncPresence, Presence
from ._many import KeysNotChanged
from ._outcomes import TaskResult, TaskStatus
from ._queues import AsyncQueue, Queue
from ._results import (
    Added,
    Change,
    Count,
    Decided,
    Entry,
    FailedAdd,
    KeyInfo,
    LockInfo,
    QueueInfo,
    QueueStats,
    Tag,
    Updated,
    Written,
)
from ._task_lists import TasksNotAdded
from ._tasks import AsyncTask, ListedTask, SetAsideTask, Task

__all__ = [
    "Added", "AsyncClaim", "AsyncPresence", "AsyncQueue", "AsyncRepram", "AsyncTask", "BadUsage", "Busy", "Change",
    "Claim", "ClaimLost", "ClientError", "Count", "Damaged", "Decided", "Duration", "Entry", "FailedAdd", "Full",
    "KeyInfo", "KeysNotChanged", "ListedTask", "LockInfo", "NewTask", "NoSuchTask", "NotEncrypted", "NotReachable",
    "NotReadable", "OutcomeUnknown", "Presence", "Queue", "QueueInfo", "QueueStats", "Refused", "Repram",
    "SecretNeeded", "SetAsideTask", "Tag", "Task", "TaskResult", "TaskStatus", "TasksNotAdded", "TooLarge",
    "Unconfirmed", "Updated", "Written", "WrongSecret", "connect", "connect_async",
]  # fmt: skip

# Tracebacks and pickles name an error by its public path.
for _export in map(globals().get, __all__):
    if isinstance(_export, type) and issubclass(_export, ClientError):
        _export.__module__ = __name__
