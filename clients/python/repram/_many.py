"""Puts and deletes many keys. Each key that its list doesn't settle goes on alone, with its own retries and error."""

from __future__ import annotations

import base64
import json
from abc import ABC, abstractmethod
from dataclasses import replace
from functools import partial
from typing import Any, Dict, Generic, Iterable, List, Mapping, Optional, TypeVar

from ._arguments import body_of, path_of, utf8
from ._calls import Calls, check_cache
from ._change_lists import MAX_LIST_BYTES, ChangeList, lists_of
from ._clock import now
from ._doubt import reason_in
from ._errors import BadUsage, Busy, ClientError, Ended, OutcomeUnknown, Unconfirmed, with_code
from ._results import Written
from ._unconfirmed import assumed_ttl

_T = TypeVar("_T")

# A larger value goes alone, because encoding it would cost more than a request.
_MAX_LISTED_BYTES = MAX_LIST_BYTES // 4


class KeysNotChanged(ClientError):
    """Some keys of `put_many` or `delete_many` failed, or may have. The others have succeeded."""

    code = "keys_not_changed"

    def __init__(
        self,
        message: str,
        results: Optional[Mapping[str, Any]] = None,
        errors: Optional[Mapping[str, ClientError]] = None,
    ):
        super().__init__(message)
        self.results = dict(results or {})
        """What `put` or `delete` would have returned, for each key that has succeeded."""
        self.errors = dict(errors or {})
        """The error of each other key. If it is an `OutcomeUnknown`, the key may have changed."""


class _Many(ABC, Generic[_T]):
    """One call. It sends one request at a time. The client's timeout restarts whenever a key succeeds."""

    _VERB: str
    _DONE: str

    def __init__(self, calls: Calls, keys: Iterable[str]):
        self._calls = calls
        self._keys: List[str] = []
        for key in keys:
            utf8("key", key)
            self._keys.append(key)
        self._keys = list(dict.fromkeys(self._keys))
        self._results: Dict[str, _T] = {}
        self._errors: Dict[str, ClientError] = {}
        self._moved = now()
        # The latest failure since a key has succeeded.
        self._failure: Optional[ClientError] = None
        for key in self._keys:
            try:
                path_of(key)
            except BadUsage as error:
                self._errors[key] = error

    @abstractmethod
    def _item_of(self, key: str) -> Optional[str]:
        """Returns the key's change as JSON, or `None` if it must go alone."""

    @abstractmethod
    async def _send(self, calls: Calls, items: Mapping[str, str]) -> ChangeList:
        """Sends a list, and adds the keys that it settles to the results."""

    @abstractmethod
    async def _alone(self, calls: Calls, key: str, doubtful: Optional[ChangeList]) -> _T:
        """`doubtful` is the list that may have changed the key."""

    @abstractmethod
    def _doubt(self, key: str, cause: ClientError) -> OutcomeUnknown: ...

    def _is_in_doubt(self, key: str, sent: ChangeList) -> bool:
        return sent.is_in_doubt(key)

    async def run(self) -> Dict[str, _T]:
        await self._send_all()
        return self._outcome()

    async def run_in_order(self) -> Dict[str, _T]:
        """For an event loop: waits for this client's earlier writes to the keys, and for a socket."""
        try:
            await self._calls.all_in_order(self._VERB, self._keys, partial(self._calls.limited, self._send_all))
        except Busy as error:
            self._errors = {key: self._errors.get(key, error) for key in self._keys}
        return self._outcome()

    async def _send_all(self) -> None:
        self._moved = now()
        items = {key: self._item_of(key) for key in self._keys if key not in self._errors}
        for part in lists_of({key: item for key, item in items.items() if item is not None}):
            sent = None
            if len(part) > 1 and now() < self._end:
                sent = await self._send(self._timed(), part)
                self._note_list(sent, [key for key in part if key not in self._results], len(part))
            for key in part:
                if key not in self._results:
                    await self._settle(key, sent)
        for key, item in items.items():
            if item is None:
                await self._settle(key, None)

    def _note_list(self, sent: ChangeList, unsettled: List[str], count: int) -> None:
        if len(unsettled) < count:
            self._moved = now()
        self._failure = sent.error_of(unsettled[0]) if unsettled else None

    @property
    def _end(self) -> float:
        return min(self._moved + self._calls.timeout, self._calls.open.timeout_end)

    def _timed(self) -> Calls:
        return self._calls.under(replace(self._calls.open, timeout=self._calls.timeout, timeout_end=self._end))

    async def _settle(self, key: str, sent: Optional[ChangeList]) -> None:
        doubtful = sent if sent is not None and self._is_in_doubt(key, sent) else None
        if now() >= self._end:
            self._errors[key] = self._out_of_time() if doubtful is None else self._doubt(key, doubtful.error_of(key))
            return
        try:
            self._results[key] = await self._alone(self._timed(), key, doubtful)
        except Ended:
            raise
        except ClientError as error:
            self._errors[key] = self._failure = error
        else:
            self._moved = now()
            self._failure = None

    def _out_of_time(self) -> ClientError:
        """The error for a key that certainly hasn't changed."""
        why = "" if self._failure is None else f": {reason_in(self._failure)}"
        error = Busy(f"the {self._calls.timeout:g} s timeout passed before this key's turn{why}", 409)
        error.__cause__ = self._failure
        return with_code(error, "timed_out")

    def _outcome(self) -> Dict[str, _T]:
        results = {key: self._results[key] for key in self._keys if key in self._results}
        if not self._errors:
            return results
        errors = {key: self._errors[key] for key in self._keys if key in self._errors}
        key, first = next(iter(errors.items()))
        verb = "may not have been" if any(isinstance(e, OutcomeUnknown) for e in errors.values()) else "were not"
        message = f"{len(errors)} of {len(self._keys)} keys {verb} {self._DONE}, such as {key!r:.100}"
        raise KeysNotChanged(f"{message}: {reason_in(first)}", results, errors) from first


class ManyPuts(_Many[Written]):
    _VERB = "write"
    _DONE = "written"

    def __init__(self, calls: Calls, values: Mapping[str, object], ttl: Optional[int], cache: bool):
        if not isinstance(values, Mapping):
            raise BadUsage(f"put_many needs a dict or another mapping of keys to values; got {values!r:.100}")
        check_cache(cache)
        super().__init__(calls, values)
        self._ttl = ttl
        self._cache = cache
        # The JSON fields that all changes share, and the closing brace.
        self._tail = ("" if ttl is None else f',"ttl":"{calls.ttl_text(ttl)}"') + (',"cache":true}' if cache else "}")
        # Encoded at once, because the caller may change the values.
        self._bodies: Dict[str, bytes] = {}
        for key, value in values.items():
            try:
                self._bodies[key] = body_of(value)
            except ClientError as error:
                self._errors[key] = error

    def _item_of(self, key: str) -> Optional[str]:
        body = self._bodies[key]
        if len(body) > _MAX_LISTED_BYTES or self._calls.nodes.is_upstream:
            return None
        encoded = base64.b64encode(self._calls.encrypted(key, body)).decode()
        return f'{{"put":{json.dumps(key)},"value_base64":"{encoded}"{self._tail}'

    async def _send(self, calls: Calls, items: Mapping[str, str]) -> ChangeList:
        nodes = calls.nodes
        # A cut-off node must know that these writes may be repeated, and then deleted, elsewhere.
        may_move = len(nodes.urls_for(True)) > 1 if calls.is_local else nodes.can_fail_over
        sent = ChangeList(calls, items, "?failover=true" if may_move else "")
        sent.call.is_local = calls.is_local
        try:
            await sent.send()
        except BaseException:
            self._note_unconfirmed(items, sent)
            raise
        for key, result in sent.results.items():
            if result["status"] == 202:
                nodes.unconfirmed.add(key, result["original_ttl"])
            if self._is_final(result, may_move, sent.is_cut_off):
                given = result["original_ttl"]
                adjusted = calls.adjusted(key, self._ttl, given)
                self._results[key] = Written(key, given, adjusted, result["status"] == 201, result["etag"])
        self._note_unconfirmed(
            [key for key in items if key not in self._results and self._is_in_doubt(key, sent)], sent
        )
        return sent

    def _is_final(self, result: Mapping[str, Any], may_move: bool, is_cut_off: bool) -> bool:
        """Whether `put` would return after this result, without a repeat or a look for a better node."""
        if result["status"] != 202:
            return bool(result["status"] == 201)
        if "weak" in result:
            return not self._calls.quorum and not (may_move and is_cut_off)
        return self._calls.is_local and not may_move

    def _is_in_doubt(self, key: str, sent: ChangeList) -> bool:
        """A plain write may also be stored if it has no quorum yet, or has missed its deadline."""
        return sent.is_in_doubt(key) or (key in sent.results and sent.results[key]["status"] in (202, 408))

    def _note_unconfirmed(self, keys: Iterable[str], sent: ChangeList) -> None:
        if (deadline := sent.call.deadline) is not None:
            ttl = assumed_ttl(self._ttl, self._calls.exact_ttl is not False)
            for key in keys:
                self._calls.nodes.unconfirmed.add(key, ttl, deadline.end)

    async def _alone(self, calls: Calls, key: str, doubtful: Optional[ChangeList]) -> Written:
        earlier = None if doubtful is None else doubtful.attempt_at(key)
        return await calls.put(key, self._bodies[key], self._ttl, cache=self._cache, earlier=earlier)

    def _doubt(self, key: str, cause: ClientError) -> OutcomeUnknown:
        return Unconfirmed(f"the write of {key!r} is unconfirmed, but may still take effect: {reason_in(cause)}")


class ManyDeletes(_Many[bool]):
    _VERB = "delete"
    _DONE = "deleted"

    def __init__(self, calls: Calls, keys: Iterable[str]):
        if isinstance(keys, (str, bytes)) or not isinstance(keys, Iterable):
            raise BadUsage(f"keys must be a list or another iterable of strings; got {keys!r:.100}")
        super().__init__(calls, keys)
        self._tail = "}" if calls.hold is None else f',"hold":{json.dumps(calls.hold)}}}'

    def _item_of(self, key: str) -> Optional[str]:
        """Only a single delete can outrank an unconfirmed write."""
        if self._calls.nodes.unconfirmed.seconds_left(key):
            return None
        return f'{{"delete":{json.dumps(key)},"if_match":"*"{self._tail}'

    async def _send(self, calls: Calls, items: Mapping[str, str]) -> ChangeList:
        sent = ChangeList(calls, items)
        await sent.send()
        for key, result in sent.results.items():
            if result["status"] in (200, 404, 412):
                self._results[key] = result["status"] == 200
        return sent

    async def _alone(self, calls: Calls, key: str, doubtful: Optional[ChangeList]) -> bool:
        if doubtful is None:
            return await calls.delete(key, "*")
        return await calls.repeat_delete(key, doubtful.call.list_id, doubtful.attempt_at(key))

    def _doubt(self, key: str, cause: ClientError) -> OutcomeUnknown:
        return OutcomeUnknown(f"{key!r} may or may not have been deleted: {reason_in(cause)}")
