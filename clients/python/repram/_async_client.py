"""The client for asyncio."""

from __future__ import annotations

import asyncio
from contextlib import asynccontextmanager
from dataclasses import replace
from functools import partial
from typing import (
    Any,
    AsyncGenerator,
    AsyncIterator,
    Awaitable,
    Callable,
    Dict,
    Iterable,
    List,
    Literal,
    Mapping,
    Optional,
    TypeVar,
    Union,
    overload,
)

from ._arguments import Duration, body_of, lifetime, lifetime_or_keep, tag_of
from ._calls import Calls
from ._claims import AsyncClaim, acquire, lease_for
from ._client import Repram, connect
from ._counters import increment
from ._io import Asyncio, in_thread
from ._keep import AsyncPresence, Keeper
from ._listing import key_entries, key_infos, key_names
from ._locks import list_locks
from ._many import ManyDeletes, ManyPuts
from ._own_name import NameOption
from ._queue_calls import QueueCalls, list_queues
from ._queues import AsyncQueue
from ._results import Change, Count, Decided, Entry, KeyInfo, LockInfo, QueueInfo, Tag, Updated, Written
from ._secrets import Default, SecretOption
from ._update import Update, Updater
from ._values import read_many
from ._wait import wait
from ._watch import watch

_T = TypeVar("_T")


def _write(calls: Calls, verb: str, call: Callable[..., Awaitable[_T]], key: str, *arguments: object) -> Awaitable[_T]:
    return calls.in_order(verb, key, lambda _: calls.limited(call, key, *arguments))


class AsyncRepram:
    """
    A client for asyncio, with the methods of `Repram`. Its writes to a key take effect in the order in which they
    start. Cancelling a task ends its call at once. A cancelled write may still be applied.
    """

    def __init__(self, client: Repram):
        self._calls = client._calls.under(replace(client._calls.open, io=Asyncio()))

    async def __aenter__(self) -> AsyncRepram:
        return self

    async def __aexit__(self, *_: object) -> None:
        await self.close()

    async def close(self) -> None:
        """Releases the client's locks and tasks, stops `keep` and ends its calls. Closing is optional."""
        self._calls.open.stop.set()
        await asyncio.wrap_future(in_thread(self._calls.close, or_here=True))

    async def put(
        self,
        key: str,
        value: object,
        ttl: Optional[Duration] = None,
        *,
        exact_ttl: Optional[bool] = None,
        cache: bool = False,
        quorum: Optional[bool] = None,
        force: bool = False,
        timeout: Optional[Duration] = None,
    ) -> Written:
        calls = self._calls.using(exact_ttl=exact_ttl, quorum=quorum, force=force).within(timeout)
        put = partial(calls.put, cache=cache)
        return await _write(calls, "write", put, key, body_of(value), lifetime(ttl))

    async def put_many(
        self,
        values: Mapping[str, object],
        ttl: Optional[Duration] = None,
        *,
        exact_ttl: Optional[bool] = None,
        cache: bool = False,
        quorum: Optional[bool] = None,
        timeout: Optional[Duration] = None,
    ) -> Dict[str, Written]:
        calls = self._calls.using(exact_ttl=exact_ttl, quorum=quorum).within(timeout)
        return await ManyPuts(calls, values, lifetime(ttl), cache).run_in_order()

    async def create(
        self,
        key: str,
        value: object,
        ttl: Optional[Duration] = None,
        *,
        exact_ttl: Optional[bool] = None,
        hold: Optional[bool] = None,
        timeout: Optional[Duration] = None,
    ) -> Optional[Decided]:
        calls = self._calls.using(exact_ttl=exact_ttl, hold=hold).within(timeout)
        condition = {"If-None-Match": "*"}
        return await _write(calls, "write", calls.write, key, body_of(value), lifetime(ttl), condition)

    async def replace(
        self,
        key: str,
        value: object,
        *,
        etag: Tag,
        ttl: Optional[Duration] = None,
        exact_ttl: Optional[bool] = None,
        hold: Optional[bool] = None,
        force: bool = False,
        timeout: Optional[Duration] = None,
    ) -> Optional[Decided]:
        calls = self._calls.using(exact_ttl=exact_ttl, hold=hold, force=force).within(timeout)
        condition = {"If-Match": tag_of(etag)}
        return await _write(calls, "write", calls.write, key, body_of(value), lifetime_or_keep(ttl), condition)

    async def update(
        self,
        key: str,
        fn: Updater,
        *,
        ttl: Optional[Duration] = None,
        initial_ttl: Optional[Duration] = None,
        exact_ttl: Optional[bool] = None,
        hold: bool = False,
        force: bool = False,
        timeout: Optional[Duration] = None,
    ) -> Optional[Updated]:
        """`fn` runs in the event loop, and may be a coroutine function."""
        calls = self._calls.using(exact_ttl=exact_ttl, hold=hold, force=force).within(timeout)
        update = Update(key, fn, ttl, initial_ttl, calls.timeout)
        return await calls.in_order("update", key, partial(update.run, calls, calls.limited))

    async def increment(
        self,
        key: str,
        by: int = 1,
        *,
        limit: Optional[int] = None,
        initial_ttl: Optional[Duration] = None,
        exact_ttl: Optional[bool] = None,
        timeout: Optional[Duration] = None,
    ) -> Count:
        """Doesn't wait for this client's other writes to the key, so that the nodes can decide many calls at once."""
        calls = self._calls.using(exact_ttl=exact_ttl).within(timeout)
        return await calls.limited(increment, calls, key, by, limit, initial_ttl)

    def queue(
        self,
        name: str,
        *,
        ttl: Optional[Duration] = None,
        max_attempts: Optional[int] = None,
        lease: Optional[Duration] = None,
        result_ttl: Optional[Duration] = None,
        time_limit: Optional[Duration] = None,
        exact_ttl: Optional[bool] = None,
    ) -> AsyncQueue:
        """Sends nothing, so it needs no `await`."""
        return AsyncQueue(
            QueueCalls(self._calls.using(exact_ttl=exact_ttl), name, ttl, max_attempts, lease, result_ttl, time_limit)
        )

    async def queues(self, prefix: str = "", *, timeout: Optional[Duration] = None) -> List[QueueInfo]:
        calls = self._calls.within(timeout)
        return await calls.limited(list_queues, calls, prefix)

    async def delete(
        self,
        key: str,
        *,
        etag: Tag = "*",
        hold: Optional[bool] = None,
        force: bool = False,
        timeout: Optional[Duration] = None,
    ) -> bool:
        calls = self._calls.using(hold=hold, force=force).within(timeout)
        return await _write(calls, "delete", calls.delete, key, tag_of(etag))

    async def delete_many(
        self, keys: Iterable[str], *, hold: Optional[bool] = None, timeout: Optional[Duration] = None
    ) -> Dict[str, bool]:
        return await ManyDeletes(self._calls.using(hold=hold).within(timeout), keys).run_in_order()

    async def get(
        self, key: str, *, quorum: Optional[bool] = None, timeout: Optional[Duration] = None
    ) -> Optional[str]:
        calls = self._calls.using(quorum=quorum).within(timeout)
        entry = await calls.limited(calls.read, key)
        return None if entry is None else entry.text()

    async def get_json(self, key: str, *, quorum: Optional[bool] = None, timeout: Optional[Duration] = None) -> Any:
        calls = self._calls.using(quorum=quorum).within(timeout)
        entry = await calls.limited(calls.read, key)
        return None if entry is None else entry.json()

    async def get_bytes(
        self, key: str, *, quorum: Optional[bool] = None, timeout: Optional[Duration] = None
    ) -> Optional[bytes]:
        calls = self._calls.using(quorum=quorum).within(timeout)
        entry = await calls.limited(calls.read, key)
        return None if entry is None else entry.value

    async def get_entry(
        self, key: str, *, quorum: Optional[bool] = None, timeout: Optional[Duration] = None
    ) -> Optional[Entry]:
        calls = self._calls.using(quorum=quorum).within(timeout)
        return await calls.limited(calls.read, key)

    async def get_many(
        self, keys: Iterable[str], *, quorum: Optional[bool] = None, timeout: Optional[Duration] = None
    ) -> Dict[str, Entry]:
        calls = self._calls.using(quorum=quorum).within(timeout)
        return await calls.limited(read_many, calls, keys)

    async def get_info(
        self, key: str, *, quorum: Optional[bool] = None, timeout: Optional[Duration] = None
    ) -> Optional[KeyInfo]:
        calls = self._calls.using(quorum=quorum).within(timeout)
        return await calls.limited(calls.info, key)

    async def exists(self, key: str, *, quorum: Optional[bool] = None, timeout: Optional[Duration] = None) -> bool:
        return await self.get_info(key, quorum=quorum, timeout=timeout) is not None

    @overload
    async def wait(
        self, key: str, timeout: None = None, *, after: Optional[Tag] = None, quorum: Optional[bool] = None
    ) -> Entry: ...
    @overload
    async def wait(
        self, key: str, timeout: Duration, *, after: Optional[Tag] = None, quorum: Optional[bool] = None
    ) -> Optional[Entry]: ...
    async def wait(
        self,
        key: str,
        timeout: Optional[Duration] = None,
        *,
        after: Optional[Tag] = None,
        quorum: Optional[bool] = None,
    ) -> Optional[Entry]:
        return await wait(self._calls.using(quorum=quorum), key, timeout, after)

    async def keep(
        self,
        key: str,
        value: object,
        ttl: Optional[Duration] = None,
        *,
        exact_ttl: Optional[bool] = None,
        quorum: Optional[bool] = None,
    ) -> AsyncPresence:
        """If `value` is a function, it runs in the event loop, and may be a coroutine function."""
        keeper = Keeper(self._calls.using(exact_ttl=exact_ttl, quorum=quorum), key, value, ttl)
        try:
            return await self._calls.in_order("write", key, lambda _: keeper.begin(AsyncPresence))
        except BaseException:
            keeper.abandon()
            raise

    async def locks(
        self,
        prefix: str = "",
        *,
        after: Optional[str] = None,
        quorum: Optional[bool] = None,
        timeout: Optional[Duration] = None,
    ) -> AsyncGenerator[LockInfo, None]:
        """Use it with `async for`."""
        async for lock in list_locks(self._calls.using(quorum=quorum).within(timeout, per_request=True), prefix, after):
            yield lock

    async def keys(
        self,
        prefix: str = "",
        *,
        after: Optional[str] = None,
        quorum: Optional[bool] = None,
        timeout: Optional[Duration] = None,
    ) -> AsyncGenerator[str, None]:
        """Use it with `async for`."""
        async for key in key_names(self._calls.using(quorum=quorum).within(timeout, per_request=True), prefix, after):
            yield key

    @overload
    def list(
        self,
        prefix: str = "",
        *,
        after: Optional[str] = None,
        quorum: Optional[bool] = None,
        values: Literal[False] = False,
        timeout: Optional[Duration] = None,
    ) -> AsyncGenerator[KeyInfo, None]: ...
    @overload
    def list(
        self,
        prefix: str = "",
        *,
        after: Optional[str] = None,
        quorum: Optional[bool] = None,
        values: Literal[True],
        timeout: Optional[Duration] = None,
    ) -> AsyncGenerator[Entry, None]: ...
    @overload
    def list(
        self,
        prefix: str = "",
        *,
        after: Optional[str] = None,
        quorum: Optional[bool] = None,
        values: bool,
        timeout: Optional[Duration] = None,
    ) -> AsyncGenerator[Union[KeyInfo, Entry], None]: ...
    async def list(
        self,
        prefix: str = "",
        *,
        after: Optional[str] = None,
        quorum: Optional[bool] = None,
        values: bool = False,
        timeout: Optional[Duration] = None,
    ) -> AsyncGenerator[Union[KeyInfo, Entry], None]:
        """Use it with `async for`."""
        calls = self._calls.using(quorum=quorum).within(timeout, per_request=True)
        async for item in key_entries(calls, prefix, after) if values else key_infos(calls, prefix, after):
            yield item

    async def watch(
        self, prefix: str = "", *, existing: bool = False, values: bool = False, timeout: Optional[Duration] = None
    ) -> AsyncGenerator[Change, None]:
        """Use it with `async for`."""
        changes = watch(self._calls, prefix, existing, values, timeout)
        try:
            async for change in changes:
                yield change
        finally:
            await changes.aclose()

    @asynccontextmanager
    async def claim(
        self, key: str, ttl: Optional[Duration] = None, *, value: object = None, exact_ttl: Optional[bool] = None
    ) -> AsyncIterator[AsyncClaim]:
        """Waits for the lock and holds it during an `async with` block. To limit the wait, use `try_claim`."""
        async with self.try_claim(key, ttl, wait=None, value=value, exact_ttl=exact_ttl) as held:
            assert held is not None
            yield held

    @asynccontextmanager
    async def try_claim(
        self,
        key: str,
        ttl: Optional[Duration] = None,
        *,
        wait: Optional[Duration] = 0,
        value: object = None,
        exact_ttl: Optional[bool] = None,
    ) -> AsyncIterator[Optional[AsyncClaim]]:
        """Like `claim`, but the block gets `None` if the lock is still taken after `wait`."""
        lease = lease_for(self._calls, key, value)
        try:
            claim = await acquire(self._calls.using(exact_ttl=exact_ttl), lease, ttl, wait)
            lease.pinned.clear()
        except BaseException:
            lease.abandon()
            raise
        if claim is None:
            yield None
            return
        # Releases don't use daemon threads, so they finish even if the task is cancelled and the program exits.
        try:
            yield AsyncClaim(claim)
        except BaseException:
            await asyncio.wrap_future(in_thread(claim.release, daemon=False, or_here=True))
            raise
        await asyncio.wrap_future(in_thread(lambda: claim.__exit__(None), daemon=False, or_here=True))


def connect_async(
    nodes: Union[str, Iterable[str], None] = None,
    *,
    timeout: Duration = 30,
    token: Optional[str] = None,
    ca_file: Optional[str] = None,
    secret: SecretOption = Default.FROM_ENVIRONMENT,
    exact_ttl: Optional[bool] = None,
    quorum: Optional[bool] = None,
    name: NameOption = None,
    discover: Optional[bool] = None,
) -> AsyncRepram:
    """Like `connect`, for asyncio. It sends nothing, so it needs no `await`."""
    return AsyncRepram(
        connect(
            nodes,
            timeout=timeout,
            token=token,
            ca_file=ca_file,
            secret=secret,
            exact_ttl=exact_ttl,
            quorum=quorum,
            name=name,
            discover=discover,
        )
    )
