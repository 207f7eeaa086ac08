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
        """
        Releases the client's locks and tasks, stops `keep` and ends its calls. Closing is optional.

            await repram.put("greeting", "hello")
            await repram.close()
        """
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
        """
        Writes a value, replacing any existing one. See `Repram.put`.

            await repram.put("greeting", "hello", ttl="10m")
            await repram.put("users/ada", {"role": "admin"}, ttl="1h")
        """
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
        """
        Like `put` for each key, in few requests. See `Repram.put_many`.

            await repram.put_many({"users/ada": "online", "users/bob": "away"}, ttl="10m")
        """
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
        """
        Writes a value only if the key doesn't exist, and returns `None` if it does. See `Repram.create`.

            if await repram.create("welcomed/ada", "yes", ttl="24h"):
                print("send the mail")  # send the mail
        """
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
        """
        Writes a value only if the current version matches `etag`, and returns `None` if it doesn't. See
        `Repram.replace`.

            written = await repram.put("orders/7", "paid")
            if await repram.replace("orders/7", "shipped", etag=written, ttl="keep"):
                print("nobody wrote in between")  # nobody wrote in between
        """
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
        """
        Changes a value with `fn`, which may run several times. See `Repram.update`. `fn` runs in the event loop, and
        may be a coroutine function.

            await repram.update("cart", lambda entry: [*entry.json(), "tea"] if entry else ["tea"])
            print(await repram.get_json("cart"))  # ['tea']
        """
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
        """
        Adds to a whole number, unless that would pass `limit`. See `Repram.increment`. Doesn't wait for this client's
        other writes to the key, so that the nodes can decide many calls at once.

            count = await repram.increment("logins/ada", limit=5, initial_ttl="1m")
            print(count.counted, count.value)  # True 1
        """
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
        """
        Returns a queue, like `Repram.queue`. It sends nothing, so it needs no `await`.

            queue = repram.queue("thumbnails", max_attempts=3)
            await queue.add("cat.png")
        """
        return AsyncQueue(
            QueueCalls(self._calls.using(exact_ttl=exact_ttl), name, ttl, max_attempts, lease, result_ttl, time_limit)
        )

    async def queues(self, prefix: str = "", *, timeout: Optional[Duration] = None) -> List[QueueInfo]:
        """
        Returns the queues that have tasks.

            await repram.queue("thumbnails").add("cat.png")
            for info in await repram.queues():
                print(info.name, info.waiting)  # thumbnails 1
        """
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
        """
        Deletes a value, optionally only if its version matches `etag`. See `Repram.delete`.

            await repram.put("greeting", "hello")
            print(await repram.delete("greeting"))  # True
        """
        calls = self._calls.using(hold=hold, force=force).within(timeout)
        return await _write(calls, "delete", calls.delete, key, tag_of(etag))

    async def delete_many(
        self, keys: Iterable[str], *, hold: Optional[bool] = None, timeout: Optional[Duration] = None
    ) -> Dict[str, bool]:
        """
        Like `delete` for each key, in few requests. See `Repram.delete_many`.

            await repram.put("users/ada", "online")
            print(await repram.delete_many(["users/ada", "users/bob"]))  # {'users/ada': True, 'users/bob': False}
        """
        return await ManyDeletes(self._calls.using(hold=hold).within(timeout), keys).run_in_order()

    async def get(
        self, key: str, *, quorum: Optional[bool] = None, timeout: Optional[Duration] = None
    ) -> Optional[str]:
        """
        Returns the value as a string, or `None` if the key doesn't exist. See `Repram.get`.

            await repram.put("greeting", "hello")
            print(await repram.get("greeting"))  # hello
        """
        calls = self._calls.using(quorum=quorum).within(timeout)
        entry = await calls.limited(calls.read, key)
        return None if entry is None else entry.text()

    async def get_json(self, key: str, *, quorum: Optional[bool] = None, timeout: Optional[Duration] = None) -> Any:
        """
        Like `get`, but parses the value as JSON.

            await repram.put("users/ada", {"role": "admin"})
            print(await repram.get_json("users/ada"))  # {'role': 'admin'}
        """
        calls = self._calls.using(quorum=quorum).within(timeout)
        entry = await calls.limited(calls.read, key)
        return None if entry is None else entry.json()

    async def get_bytes(
        self, key: str, *, quorum: Optional[bool] = None, timeout: Optional[Duration] = None
    ) -> Optional[bytes]:
        """
        Like `get`, but returns the value as bytes.

            await repram.put("logo", b"GIF89a")
            print(await repram.get_bytes("logo"))  # b'GIF89a'
        """
        calls = self._calls.using(quorum=quorum).within(timeout)
        entry = await calls.limited(calls.read, key)
        return None if entry is None else entry.value

    async def get_entry(
        self, key: str, *, quorum: Optional[bool] = None, timeout: Optional[Duration] = None
    ) -> Optional[Entry]:
        """
        Returns the value with its TTL and version.

            await repram.put("greeting", "hello", ttl="10m")
            if entry := await repram.get_entry("greeting"):
                print(entry.text(), entry.ttl)  # hello 600
        """
        calls = self._calls.using(quorum=quorum).within(timeout)
        return await calls.limited(calls.read, key)

    async def get_many(
        self, keys: Iterable[str], *, quorum: Optional[bool] = None, timeout: Optional[Duration] = None
    ) -> Dict[str, Entry]:
        """
        Reads many keys in few requests. See `Repram.get_many`.

            await repram.put("users/ada", "online")
            entries = await repram.get_many(["users/ada", "users/bob"])
            for key, entry in entries.items():
                print(key, entry.text())  # users/ada online
        """
        calls = self._calls.using(quorum=quorum).within(timeout)
        return await calls.limited(read_many, calls, keys)

    async def get_info(
        self, key: str, *, quorum: Optional[bool] = None, timeout: Optional[Duration] = None
    ) -> Optional[KeyInfo]:
        """
        Returns the size, TTL and version without transferring the value.

            await repram.put("greeting", "hello", ttl="10m")
            if info := await repram.get_info("greeting"):
                print(info.size, info.ttl)  # 5 600
        """
        calls = self._calls.using(quorum=quorum).within(timeout)
        return await calls.limited(calls.info, key)

    async def exists(self, key: str, *, quorum: Optional[bool] = None, timeout: Optional[Duration] = None) -> bool:
        """
        Returns whether the key has a value.

            await repram.put("greeting", "hello")
            print(await repram.exists("greeting"))  # True
        """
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
        """
        Returns as soon as the key has a value. See `Repram.wait`.

            await repram.put("result", "42")
            if entry := await repram.wait("result", timeout="30s"):
                print(entry.text())  # 42
        """
        return await wait(self._calls.using(quorum=quorum), key, timeout, after)

    async def keep(
        self,
        key: str,
        value: object,
        ttl: Optional[Duration] = None,
        *,
        exact_ttl: Optional[bool] = None,
        quorum: Optional[bool] = None,
        timeout: Optional[Duration] = None,
    ) -> AsyncPresence:
        """
        Writes a value and renews it until you call `stop`, like `Repram.keep`. If `value` is a function, it runs in the
        event loop, and may be a coroutine function.

            with await repram.keep("workers/a", "ready", ttl="30s"):
                print(await repram.get("workers/a"))  # ready
        """
        keeper = Keeper(self._calls.using(exact_ttl=exact_ttl, quorum=quorum), key, value, ttl)
        try:
            calls = self._calls.within(timeout)
            return await calls.in_order("write", key, lambda _: keeper.begin(AsyncPresence, calls.open))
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
        """
        Lists the locks whose keys start with `prefix`, sorted by key.

            async with repram.claim("reports/daily", value="page 1"):
                async for lock in repram.locks("reports/"):
                    print(lock.key, lock.value)  # reports/daily page 1
        """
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
        """
        Lists the keys that start with `prefix`, in byte order. See `Repram.keys`.

            await repram.put("users/ada", "online")
            async for key in repram.keys("users/"):
                print(key)  # users/ada
        """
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
        """
        Like `keys`, with the metadata of each key. See `Repram.list`.

            await repram.put("users/ada", "online")
            async for entry in repram.list("users/", values=True):
                print(entry.key, entry.text())  # users/ada online
        """
        calls = self._calls.using(quorum=quorum).within(timeout, per_request=True)
        async for item in key_entries(calls, prefix, after) if values else key_infos(calls, prefix, after):
            yield item

    async def watch(
        self, prefix: str = "", *, existing: bool = False, values: bool = False, timeout: Optional[Duration] = None
    ) -> AsyncGenerator[Change, None]:
        """
        Reports every write, expiry and delete under `prefix` at least once. See `Repram.watch`.

            await repram.put("users/ada", "online")
            async for change in repram.watch("users/", existing=True):
                print(change.kind, change.key)  # written users/ada
                break
        """
        changes = watch(self._calls, prefix, existing, values, timeout)
        try:
            async for change in changes:
                yield change
        finally:
            await changes.aclose()

    @asynccontextmanager
    async def claim(
        self,
        key: str,
        ttl: Optional[Duration] = None,
        *,
        value: object = None,
        exact_ttl: Optional[bool] = None,
        timeout: Optional[Duration] = None,
    ) -> AsyncIterator[AsyncClaim]:
        """
        Waits for the lock and holds it during an `async with` block. To limit the wait, pass `timeout`, which
        raises an error, or use `try_claim`.

            async with repram.claim("report") as held:
                print("working on", held.key)  # working on report
        """
        async with self.try_claim(key, ttl, wait=None, value=value, exact_ttl=exact_ttl, timeout=timeout) as held:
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
        timeout: Optional[Duration] = None,
    ) -> AsyncIterator[Optional[AsyncClaim]]:
        """
        Like `claim`, but the block gets `None` if the lock is still taken after `wait`.

            async with repram.try_claim("report", wait="5s") as held:
                if held:
                    print("working on", held.key)  # working on report
        """
        lease = lease_for(self._calls, key, value)
        try:
            calls = self._calls.using(exact_ttl=exact_ttl).within(timeout, per_request=True)
            claim = await acquire(calls, lease, ttl, wait)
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
    """
    Like `connect`, for asyncio. It sends nothing, so it needs no `await`.

        async with connect_async("http://127.0.0.1:8080,http://127.0.0.1:8081") as repram:
            await repram.put("greeting", "hello", ttl="10m")
    """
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
