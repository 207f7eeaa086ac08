"""Sends the puts or deletes of many keys in one request. A list is only a first attempt, and is sent at most once."""

from __future__ import annotations

import secrets
from typing import Any, Dict, Iterator, Mapping

from ._calls import Calls
from ._error_codes import code_of_refusal
from ._errors import ClientError, Refused, may_have_happened, with_code
from ._list_request import ListRequest, results_in
from ._request import Call, EarlierAttempt

# After a lost answer, the keys go on one by one, and must still find their receipts. A larger body would also get a
# longer deadline, which a repeat has to wait for.
_MAX_CHANGES = 256
MAX_LIST_BYTES = 64 * 1024


def lists_of(items: Mapping[str, str]) -> Iterator[Dict[str, str]]:
    """Splits changes into requests. `items` has the JSON of each key's change."""
    part: Dict[str, str] = {}
    size = 0
    for key, item in items.items():
        if part and (len(part) == _MAX_CHANGES or size + len(item) > MAX_LIST_BYTES):
            yield part
            part = {}
            size = 0
        part[key] = item
        size += len(item) + 1
    if part:
        yield part


class ChangeList(ListRequest):
    """One request to `/v1/change`."""

    def __init__(self, calls: Calls, items: Mapping[str, str], query: str = ""):
        self._keys = list(items)
        body = f'{{"changes":[{",".join(items.values())}]}}'.encode()
        super().__init__(calls.nodes, Call("POST", f"/v1/change{query}", calls.open, body=body, changes=self._keys[0]))
        self.call.list_id = secrets.token_urlsafe(12)
        # The node's result for each key, if it has answered.
        self.results: Dict[str, Any] = {}
        self.is_cut_off = False

    async def send(self) -> None:
        answer = await self._ask()
        if answer is not None:
            self.results = dict(zip(self._keys, results_in(answer.body, len(self._keys))))
            self.is_cut_off = answer.is_cut_off

    def error_of(self, key: str) -> ClientError:
        """Returns why the list didn't settle the key."""
        if self.error is not None:
            return self.error
        result = self.results[key]
        status = result["status"]
        refusal = Refused(result.get("error", "no majority has confirmed it"), status)
        return with_code(refusal, code_of_refusal(status, result.get("code")))

    def is_in_doubt(self, key: str) -> bool:
        """For a key that the list didn't settle: whether it may still have changed."""
        return self.call.is_in_doubt if self.error is not None else may_have_happened(self.error_of(key))

    def attempt_at(self, key: str) -> EarlierAttempt:
        return self.doubt(self.error_of(key))
