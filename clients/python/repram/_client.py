"""The blocking client."""

from __future__ import annotations

import copy
from contextlib import contextmanager
from functools import partial
from typing import Any, Dict, Generator, Iterable, Iterator, List, Literal, Mapping, Optional, Union, overload

from ._arguments import TOKEN, Duration, body_of, lifetime, lifetime_or_keep, seconds_of, switch, tag_of, variable
from ._calls import Calls
from ._cipher import Cipher
from ._claims import Claim, acquire, lease_for
from ._counters import increment
from ._errors import BadUsage
from ._io import iterate_blocking, run_blocking
from ._keep import Keeper, Presence
from ._listing import key_entries, key_infos, key_names
from ._locks import list_locks
from ._many import ManyDeletes, ManyPuts
from ._nodes import Nodes
from ._own_name import NameOption
from ._queue_calls import QueueCalls, list_queues
from ._queues import Queue
from ._results import Change, Count, Decided, Entry, KeyInfo, LockInfo, QueueInfo, Tag, Updated, Written
from ._secrets import Default, SecretOption, secrets_in
from ._update import Update, Updater
from ._values import read_many
from ._wait import wait
from ._watch import watch


class Repram:
    """
    A client for a REPRAM cluster. Each call goes to one node and fails over to the others.

    Closing the client is optional. Calling `close` or leaving a `with` block releases its locks and tasks, stops
    `keep` and cancels calls that are waiting in other threads.
    """

    def __init__(
        self, nodes: Nodes, cipher: Optional[Cipher] = None, name: NameOption = None, **options: Optional[bool]
    ):
        self._calls = Calls(nodes, cipher, name).using(**options)

    def __enter__(self) -> Repram:
        return self

    def __exit__(self, *_: object) -> None:
        self.close()

    def close(self) -> None:
        """
        Releases the client's locks and tasks, stops `keep` and ends its calls. Closing is optional.

            repram.put("greeting", "hello")
            repram.close()
        """
        self._calls.close()

    def put(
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
        Writes a value, replacing any existing one. Strings and bytes are stored unchanged, and everything else as JSON.
        Raises `Unconfirmed` if no majority confirms the write, unless you pass `quorum=False`.

        Like `replace`, `update` and `delete`, it refuses to change a lock unless you pass `force=True`.
        With `cache=True`, raises `Full` above 80% of the storage cap, which leaves room for other data.

            repram.put("greeting", "hello", ttl="10m")
            repram.put("users/ada", {"role": "admin"}, ttl="1h")
        """
        return run_blocking(
            self._calls.using(exact_ttl=exact_ttl, quorum=quorum, force=force)
            .within(timeout)
            .put(key, body_of(value), lifetime(ttl), cache=cache)
        )

    def put_many(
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
        Like `put` for each key, in few requests. It isn't atomic: unless every key succeeds, it raises
        `KeysNotChanged`, which says what became of each key.

            repram.put_many({"users/ada": "online", "users/bob": "away"}, ttl="10m")
        """
        calls = self._calls.using(exact_ttl=exact_ttl, quorum=quorum).within(timeout)
        return run_blocking(ManyPuts(calls, values, lifetime(ttl), cache).run())

    def create(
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
        Writes a value only if the key doesn't exist, and returns `None` if it does. If several clients try at once,
        only one succeeds. Like `replace` and `delete`, raises `OutcomeUnknown` if the client cannot tell whether the
        change was applied.

        A loss of most voters blocks the key for up to 15 s after this write. With `hold=True`, the block lasts until
        the value expires, for at most a day. With `hold=False`, the call causes no block and waits for none.

            if repram.create("welcomed/ada", "yes", ttl="24h"):
                print("send the mail")  # send the mail
        """
        return run_blocking(
            self._calls.using(exact_ttl=exact_ttl, hold=hold)
            .within(timeout)
            .write(key, body_of(value), lifetime(ttl), {"If-None-Match": "*"})
        )

    def replace(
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
        Writes a value only if the current version matches `etag`, and returns `None` if it doesn't. '*' matches any
        existing value. With `ttl="keep"`, the new value expires when the old one would have.

            written = repram.put("orders/7", "paid")
            if repram.replace("orders/7", "shipped", etag=written, ttl="keep"):
                print("nobody wrote in between")  # nobody wrote in between
        """
        return run_blocking(
            self._calls.using(exact_ttl=exact_ttl, hold=hold, force=force)
            .within(timeout)
            .write(key, body_of(value), lifetime_or_keep(ttl), {"If-Match": tag_of(etag)})
        )

    def update(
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
        Reads the key, passes its entry (or `None`) to `fn`, and writes the result unless another client wrote first. In
        that case it starts over, so `fn` may run several times. If `fn` returns the entry itself, the same value is
        written again. If it returns `None`, the call writes nothing and returns `None`.

        The value keeps its expiry unless you pass `ttl`. `initial_ttl` applies if the call creates the key. It defaults
        to `ttl`, or else to one hour. With `hold=True`, a loss of most voters blocks the key, so that no call goes on
        from an older value.

        A call takes effect at most once. It raises `Busy` if it wrote nothing within the client's timeout, and
        `OutcomeUnknown` like `replace`.

            repram.update("cart", lambda entry: [*entry.json(), "tea"] if entry else ["tea"])
            print(repram.get_json("cart"))  # ['tea']
        """
        calls = self._calls.using(exact_ttl=exact_ttl, hold=hold, force=force).within(timeout)
        update = Update(key, fn, ttl, initial_ttl, calls.timeout)
        run = partial(
            update.run,
            calls,
            lambda call, *arguments: call(*arguments),
        )
        return run_blocking(calls.in_order("update", key, run))

    def increment(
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
        Adds to a whole number, unless that would pass `limit`. A missing key counts as 0 and gets `initial_ttl`, which
        defaults to one hour. A call counts at most once, and raises `OutcomeUnknown` if it may have counted.

            count = repram.increment("logins/ada", limit=5, initial_ttl="1m")
            print(count.counted, count.value)  # True 1
        """
        return run_blocking(
            increment(self._calls.using(exact_ttl=exact_ttl).within(timeout), key, by, limit, initial_ttl)
        )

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
    ) -> Queue:
        """
        Returns a queue, without sending anything. The options are defaults for its calls.

            queue = repram.queue("thumbnails", max_attempts=3)
            queue.add("cat.png")
        """
        return Queue(
            QueueCalls(self._calls.using(exact_ttl=exact_ttl), name, ttl, max_attempts, lease, result_ttl, time_limit)
        )

    def queues(self, prefix: str = "", *, timeout: Optional[Duration] = None) -> List[QueueInfo]:
        """
        Returns the queues that have tasks.

            repram.queue("thumbnails").add("cat.png")
            for info in repram.queues():
                print(info.name, info.waiting)  # thumbnails 1
        """
        return run_blocking(list_queues(self._calls.within(timeout), prefix))

    def delete(
        self,
        key: str,
        *,
        etag: Tag = "*",
        hold: Optional[bool] = None,
        force: bool = False,
        timeout: Optional[Duration] = None,
    ) -> bool:
        """
        Deletes a value, optionally only if its version matches `etag`. Returns `True` if this call deleted it. If
        several clients delete the same value, only one gets `True`.

            repram.put("greeting", "hello")
            print(repram.delete("greeting"))  # True
        """
        return run_blocking(self._calls.using(hold=hold, force=force).within(timeout).delete(key, tag_of(etag)))

    def delete_many(
        self, keys: Iterable[str], *, hold: Optional[bool] = None, timeout: Optional[Duration] = None
    ) -> Dict[str, bool]:
        """
        Like `delete` for each key, in few requests. Returns whether each key was deleted. Raises like `put_many`.

            repram.put("users/ada", "online")
            print(repram.delete_many(["users/ada", "users/bob"]))  # {'users/ada': True, 'users/bob': False}
        """
        return run_blocking(ManyDeletes(self._calls.using(hold=hold).within(timeout), keys).run())

    def get(self, key: str, *, quorum: Optional[bool] = None, timeout: Optional[Duration] = None) -> Optional[str]:
        """
        Returns the value as a string, or `None` if the key doesn't exist. Like the other reads, it sees every change
        that was confirmed before the call. With `quorum=False`, it returns one node's copy, which may be old.

            repram.put("greeting", "hello")
            print(repram.get("greeting"))  # hello
        """
        entry = run_blocking(self._calls.using(quorum=quorum).within(timeout).read(key))
        return None if entry is None else entry.text()

    def get_json(self, key: str, *, quorum: Optional[bool] = None, timeout: Optional[Duration] = None) -> Any:
        """
        Like `get`, but parses the value as JSON.

            repram.put("users/ada", {"role": "admin"})
            print(repram.get_json("users/ada"))  # {'role': 'admin'}
        """
        entry = run_blocking(self._calls.using(quorum=quorum).within(timeout).read(key))
        return None if entry is None else entry.json()

    def get_bytes(
        self, key: str, *, quorum: Optional[bool] = None, timeout: Optional[Duration] = None
    ) -> Optional[bytes]:
        """
        Like `get`, but returns the value as bytes.

            repram.put("logo", b"GIF89a")
            print(repram.get_bytes("logo"))  # b'GIF89a'
        """
        entry = run_blocking(self._calls.using(quorum=quorum).within(timeout).read(key))
        return None if entry is None else entry.value

    def get_entry(
        self, key: str, *, quorum: Optional[bool] = None, timeout: Optional[Duration] = None
    ) -> Optional[Entry]:
        """
        Returns the value with its TTL and version.

            repram.put("greeting", "hello", ttl="10m")
            if entry := repram.get_entry("greeting"):
                print(entry.text(), entry.ttl)  # hello 600
        """
        return run_blocking(self._calls.using(quorum=quorum).within(timeout).read(key))

    def get_many(
        self, keys: Iterable[str], *, quorum: Optional[bool] = None, timeout: Optional[Duration] = None
    ) -> Dict[str, Entry]:
        """
        Reads many keys in few requests. The result follows the order of `keys`, and leaves out missing keys.

            repram.put("users/ada", "online")
            entries = repram.get_many(["users/ada", "users/bob"])
            for key, entry in entries.items():
                print(key, entry.text())  # users/ada online
        """
        return run_blocking(read_many(self._calls.using(quorum=quorum).within(timeout), keys))

    def get_info(
        self, key: str, *, quorum: Optional[bool] = None, timeout: Optional[Duration] = None
    ) -> Optional[KeyInfo]:
        """
        Returns the size, TTL and version without transferring the value.

            repram.put("greeting", "hello", ttl="10m")
            if info := repram.get_info("greeting"):
                print(info.size, info.ttl)  # 5 600
        """
        return run_blocking(self._calls.using(quorum=quorum).within(timeout).info(key))

    def exists(self, key: str, *, quorum: Optional[bool] = None, timeout: Optional[Duration] = None) -> bool:
        """
        Returns whether the key has a value.

            repram.put("greeting", "hello")
            print(repram.exists("greeting"))  # True
        """
        return self.get_info(key, quorum=quorum, timeout=timeout) is not None

    @overload
    def wait(
        self, key: str, timeout: None = None, *, after: Optional[Tag] = None, quorum: Optional[bool] = None
    ) -> Entry: ...
    @overload
    def wait(
        self, key: str, timeout: Duration, *, after: Optional[Tag] = None, quorum: Optional[bool] = None
    ) -> Optional[Entry]: ...
    def wait(
        self,
        key: str,
        timeout: Optional[Duration] = None,
        *,
        after: Optional[Tag] = None,
        quorum: Optional[bool] = None,
    ) -> Optional[Entry]:
        """
        Returns as soon as the key has a value. With `after`, waits for a different version. Returns `None` if `timeout`
        passes first. With a `timeout` of 0, it reads once, like `get_entry`.

            repram.put("result", "42")
            if entry := repram.wait("result", timeout="30s"):
                print(entry.text())  # 42
        """
        return run_blocking(wait(self._calls.using(quorum=quorum), key, timeout, after))

    def keep(
        self,
        key: str,
        value: object,
        ttl: Optional[Duration] = None,
        *,
        exact_ttl: Optional[bool] = None,
        quorum: Optional[bool] = None,
        timeout: Optional[Duration] = None,
    ) -> Presence:
        """
        Writes a value and renews it in a thread until you call `stop`. If `value` is a function, it is called for each
        write. `ttl` defaults to five minutes. Failed and unconfirmed renewals are logged and retried. `timeout` limits
        only the first write.

            with repram.keep("workers/a", "ready", ttl="30s"):
                print(repram.get("workers/a"))  # ready
        """
        keeper = Keeper(self._calls.using(exact_ttl=exact_ttl, quorum=quorum), key, value, ttl)
        try:
            return run_blocking(keeper.begin(Presence, self._calls.within(timeout).open))
        except BaseException:
            keeper.abandon()
            raise

    def keys(
        self,
        prefix: str = "",
        *,
        after: Optional[str] = None,
        quorum: Optional[bool] = None,
        timeout: Optional[Duration] = None,
    ) -> Iterator[str]:
        """
        Lists the keys that start with `prefix`, in byte order. With `after`, starts after that key.

            repram.put("users/ada", "online")
            for key in repram.keys("users/"):
                print(key)  # users/ada
        """
        return iterate_blocking(
            key_names(self._calls.using(quorum=quorum).within(timeout, per_request=True), prefix, after)
        )

    @overload
    def list(
        self,
        prefix: str = "",
        *,
        after: Optional[str] = None,
        quorum: Optional[bool] = None,
        values: Literal[False] = False,
        timeout: Optional[Duration] = None,
    ) -> Iterator[KeyInfo]: ...
    @overload
    def list(
        self,
        prefix: str = "",
        *,
        after: Optional[str] = None,
        quorum: Optional[bool] = None,
        values: Literal[True],
        timeout: Optional[Duration] = None,
    ) -> Iterator[Entry]: ...
    @overload
    def list(
        self,
        prefix: str = "",
        *,
        after: Optional[str] = None,
        quorum: Optional[bool] = None,
        values: bool,
        timeout: Optional[Duration] = None,
    ) -> Iterator[Union[KeyInfo, Entry]]: ...
    def list(
        self,
        prefix: str = "",
        *,
        after: Optional[str] = None,
        quorum: Optional[bool] = None,
        values: bool = False,
        timeout: Optional[Duration] = None,
    ) -> Iterator[Union[KeyInfo, Entry]]:
        """
        Like `keys`, with the metadata of each key. With `values`, it yields entries.

            repram.put("users/ada", "online")
            for entry in repram.list("users/", values=True):
                print(entry.key, entry.text())  # users/ada online
        """
        calls = self._calls.using(quorum=quorum).within(timeout, per_request=True)
        if values:
            return iterate_blocking(key_entries(calls, prefix, after))
        return iterate_blocking(key_infos(calls, prefix, after))

    def watch(
        self, prefix: str = "", *, existing: bool = False, values: bool = False, timeout: Optional[Duration] = None
    ) -> Generator[Change, None, None]:
        """
        Reports every write, expiry and delete under `prefix` at least once, starting when it has connected. With
        `existing`, reports the existing values first. Continues on another node if one fails, and stops after
        `timeout`. With `existing` and a `timeout` of 0, it reports the existing values and stops. With `values`, each
        write has an `entry`, and a write is skipped if its key is gone before the value can be read.

            repram.put("users/ada", "online")
            for change in repram.watch("users/", existing=True):
                print(change.kind, change.key)  # written users/ada
                break
        """
        return iterate_blocking(watch(self._calls, prefix, existing, values, timeout))

    @overload
    def claim(
        self,
        key: str,
        ttl: Optional[Duration] = None,
        *,
        wait: None = None,
        value: object = None,
        exact_ttl: Optional[bool] = None,
        timeout: Optional[Duration] = None,
    ) -> Claim: ...
    @overload
    def claim(
        self,
        key: str,
        ttl: Optional[Duration] = None,
        *,
        wait: Duration,
        value: object = None,
        exact_ttl: Optional[bool] = None,
        timeout: Optional[Duration] = None,
    ) -> Optional[Claim]: ...
    def claim(
        self,
        key: str,
        ttl: Optional[Duration] = None,
        *,
        wait: Optional[Duration] = None,
        value: object = None,
        exact_ttl: Optional[bool] = None,
        timeout: Optional[Duration] = None,
    ) -> Optional[Claim]:
        """
        Acquires an exclusive lock on a key and renews it until it is released or lost. Returns `None` if another
        client still holds the lock after `wait`. With `wait=0`, it doesn't wait. To combine `wait` and `with`, use
        `try_claim`.

        `ttl` (15 s, at most a day) is how long the lock stays held if its holder dies. `locks` shows `value`.
        `timeout` limits each request, and the wait. If it ends the wait, the call raises `Busy`.

            with repram.claim("report") as held:
                print("working on", held.key)  # working on report
        """
        return self._claim(key, ttl, wait, value, exact_ttl, timeout)

    def locks(
        self,
        prefix: str = "",
        *,
        after: Optional[str] = None,
        quorum: Optional[bool] = None,
        timeout: Optional[Duration] = None,
    ) -> Iterator[LockInfo]:
        """
        Lists the locks whose keys start with `prefix`, sorted by key.

            with repram.claim("reports/daily", value="page 1"):
                for lock in repram.locks("reports/"):
                    print(lock.key, lock.value)  # reports/daily page 1
        """
        return iterate_blocking(
            list_locks(self._calls.using(quorum=quorum).within(timeout, per_request=True), prefix, after)
        )

    def _claim(
        self,
        key: str,
        ttl: Optional[Duration],
        wait: Optional[Duration],
        value: object,
        exact_ttl: Optional[bool],
        timeout: Optional[Duration],
    ) -> Optional[Claim]:
        lease = lease_for(self._calls, key, value)
        try:
            calls = self._calls.using(exact_ttl=exact_ttl).within(timeout, per_request=True)
            return run_blocking(acquire(calls, lease, ttl, wait))
        except BaseException:
            lease.abandon()
            raise

    @contextmanager
    def try_claim(
        self,
        key: str,
        ttl: Optional[Duration] = None,
        *,
        wait: Optional[Duration] = 0,
        value: object = None,
        exact_ttl: Optional[bool] = None,
        timeout: Optional[Duration] = None,
    ) -> Iterator[Optional[Claim]]:
        """
        Like `claim`, for a `with` block that also runs if the lock stays taken. By default it doesn't wait.

            with repram.try_claim("report", wait="5s") as held:
                if held:
                    print("working on", held.key)  # working on report
        """
        claim = self._claim(key, ttl, wait, value, exact_ttl, timeout)
        if claim is None:
            yield None
        else:
            with claim:
                yield claim


def for_caches(client: Repram) -> Repram:
    """Returns a view of the client whose `create` and `replace` leave room for other data, like `put` with `cache`."""
    view = copy.copy(client)
    view._calls = client._calls.using(cache=True)
    return view


def connect(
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
) -> Repram:
    """
    Creates a client for one or more nodes of a cluster. The client sends nothing until the first call.

    - nodes: URLs as a list or a comma-separated string. Defaults to `REPRAM_URL`, then `http://localhost:8080`.
    - timeout: timeout for a call, including retries on other nodes. Time spent waiting for a value doesn't count.
    - token: the client token, if the nodes require one. Defaults to `REPRAM_CLIENT_TOKEN`.
    - ca_file: PEM file with the CAs to trust for `https://`. Defaults to `REPRAM_CA_FILE`, then the system's CAs.
    - secret: encrypts values, so that nodes can't read them. With several (a list or a comma-separated string), the
      client writes with the first and reads with all. `False` turns encryption off, and `None` is an error. Defaults to
      `REPRAM_VALUE_SECRET`, or to the contents of the file in `REPRAM_VALUE_SECRET_FILE`.
    - exact_ttl: by default, a call gets the TTL or lease that it passes, or raises `Refused`. `False` lets the node
      apply its `--min-ttl` and `--max-ttl`. `True` also raises if an upstream node changes the TTL.
    - quorum: by default, reads are current and writes are confirmed, if the cluster can promise that. `False` reads
      one node's copy and accepts unconfirmed writes. `True` makes `get` and `put` need a quorum on any cluster.
    - name: shown as the holder of this client's locks and the worker of its tasks. At most 64 bytes. Defaults to
      `host:pid`. `False` gives no name.
    - discover: by default, the client learns the other members from its node, and uses them if none of its URLs works.
      Over `http://`, a client with a token does so only with `True`. `False` keeps it to its URLs. Defaults to
      `REPRAM_DISCOVER`.

    Each call can override `exact_ttl` and `quorum`. Most calls can also override `timeout`.

        with connect("http://127.0.0.1:8080,http://127.0.0.1:8081") as repram:
            repram.put("greeting", "hello", ttl="10m")
    """
    urls = nodes or variable("REPRAM_URL") or "http://localhost:8080"
    shown = (variable("REPRAM_CLIENT_TOKEN") if token is None else token).strip()
    if shown and not TOKEN.fullmatch(shown):
        raise BadUsage("invalid token: expected only letters, digits and - . _ ~ + /, with = allowed at the end")
    cas = ca_file or variable("REPRAM_CA_FILE") or None
    given = urls.split(",") if isinstance(urls, str) else urls
    cluster = Nodes(given, seconds_of("timeout", timeout), shown, cas, switch("discover", discover, "REPRAM_DISCOVER"))
    found = secrets_in(secret)
    return Repram(cluster, Cipher(found) if found else None, name, exact_ttl=exact_ttl, quorum=quorum)
