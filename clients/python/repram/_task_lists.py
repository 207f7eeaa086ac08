"""Adds many tasks. A list is only a first attempt: each task that it doesn't settle goes on alone."""

from __future__ import annotations

from dataclasses import replace
from typing import Dict, Iterable, List, Mapping, Optional, Union, cast

from ._adds import Add, NewTask
from ._batches import Outcome, TaskList, item_of
from ._clock import now
from ._doubt import reason_in
from ._errors import (
    BadUsage,
    ClientError,
    Ended,
    OutcomeUnknown,
    Refused,
    is_denial,
    is_passing,
    is_unsuitable,
    timed_out,
    with_code,
)
from ._queue_calls import QueueCalls
from ._request import Answer, EarlierAttempt
from ._results import Added, FailedAdd

Result = Union[Added, FailedAdd]

# What a proxy may answer if it doesn't know the path of a list.
_PROXY_REFUSALS = (400, 403, 404, 405)


class TasksNotAdded(ClientError):
    """Some tasks of `add_many` weren't queued, or may not have been. The others are queued."""

    code = "tasks_not_added"

    def __init__(self, message: str, results: Iterable[Result] = ()):
        super().__init__(message)
        self.results = list(results)
        """The result of each task, in order. A failed task has an `error`."""


async def add_many(queue: QueueCalls, tasks: Iterable[object], shared: NewTask) -> List[Added]:
    """Sends one request at a time, so that the tasks keep their order. `shared` has the list's options."""
    if isinstance(tasks, (str, bytes, bytearray, memoryview, Mapping)) or not isinstance(tasks, Iterable):
        raise BadUsage(f"add_many needs a list of values or of NewTask, such as ['cat.png']; got {tasks!r:.100}")
    # If the caller's generator raises, nothing has been added yet.
    given = list(tasks)
    batch = _Batch(queue)
    for place, item in enumerate(given):
        await batch.add(place, _merged(shared, item))
    await batch.flush()
    results = [batch.results[place] for place in range(len(given))]
    if errors := [result.error for result in results if result.error]:
        verb = "may not have been" if any(result.added is None for result in results) else "were not"
        message = f"{len(errors)} of {len(results)} tasks {verb} added to {queue.name!r}: {reason_in(errors[0])}"
        raise TasksNotAdded(message, results) from errors[0]
    return cast(List[Added], results)


def _merged(shared: NewTask, item: object) -> NewTask:
    if not isinstance(item, NewTask):
        return replace(shared, value=item)
    own = {name: option for name, option in vars(item).items() if option is not None}
    return replace(shared, **{**own, "value": item.value})


def _failed(id: object, error: ClientError) -> FailedAdd:
    return FailedAdd(id if isinstance(id, str) else None, None if isinstance(error, OutcomeUnknown) else False, error)


def _is_outage(result: Result) -> bool:
    """Whether a task failed for a reason that isn't its own."""
    error = result.error
    return error is not None and (is_passing(error) or is_denial(error) or is_unsuitable(error))


def _not_sent(cause: ClientError) -> ClientError:
    error = ClientError(f"not sent, because the tasks before it failed: {cause}")
    error.__cause__ = cause
    return with_code(error, "unavailable" if isinstance(cause, OutcomeUnknown) else cause.code)


class _Batch:
    """Collects tasks, and sends them whenever a request is full."""

    def __init__(self, queue: QueueCalls):
        self._queue = queue
        self._nodes = queue.calls.nodes
        # Both by the task's place in the caller's list.
        self.results: Dict[int, Result] = {}
        self._adds: Dict[int, Add] = {}
        self._items: List[str] = []
        self._list = self._new_list()
        # Set once a whole request has failed. The next one would only take as long to fail.
        self._outage: Optional[ClientError] = None

    def _new_list(self) -> TaskList:
        return TaskList(self._queue, "add", self._queue.calls.open)

    async def add(self, place: int, task: NewTask) -> None:
        if self._outage is not None:
            self.results[place] = _failed(task.id, self._outage)
            return
        try:
            add = Add(self._queue, task)
        except ClientError as error:
            self.results[place] = _failed(task.id, error)
            return
        item = item_of(add.parameters, add.body)
        while not self._list.reserve(item):
            await self.flush()
        self._adds[place] = add
        self._items.append(item)

    async def flush(self) -> None:
        places = list(self._adds)
        adds = list(self._adds.values())
        results: List[Result]
        if self._outage is not None:
            results = [_failed(add.parameters.get("id"), self._outage) for add in adds]
        elif len(adds) > 1:
            results = await self._send(adds)
        else:
            results = await self._settle(adds, [None] * len(adds), is_new=True)
        self.results.update(zip(places, results))
        self._adds = {}
        self._items = []
        self._list = self._new_list()
        if self._outage is None and results and results[0].error and all(map(_is_outage, results)):
            self._outage = _not_sent(results[0].error)
        calls = self._queue.calls
        if self._outage is None and now() >= calls.open.timeout_end:
            self._outage = timed_out("add to", self._queue.name, calls.timeout, "the tasks before it took that long")

    async def _send(self, adds: List[Add]) -> List[Result]:
        outcomes = await self._list.send(self._items)
        error = self._list.error
        if isinstance(error, Refused) and not error.is_from_node and error.status in _PROXY_REFUSALS:
            error.args = (f"{error}; a proxy must pass on POST {self._list.call.path.partition('?')[0]}",)
            return [_failed(add.id, error) for add in adds]
        return await self._settle(adds, outcomes, is_new=False)

    async def _settle(self, adds: List[Add], outcomes: List[Outcome], is_new: bool) -> List[Result]:
        """Sends the open tasks singly. They share one timeout, which restarts whenever the cluster takes a task."""
        results: List[Result] = []
        moved_at = now()
        given_up: Optional[ClientError] = None
        overtaken = self._list.overtaken()
        for at, (add, outcome) in enumerate(zip(adds, outcomes)):
            if isinstance(outcome, Answer):
                results.append(add.result_in(outcome))
            elif at in overtaken:
                results.append(_failed(add.id, overtaken[at]))
            elif given_up is None:
                results.append(result := await _alone(add, outcome, is_new))
                if not _is_outage(result):
                    moved_at = now()
                elif now() >= self._nodes.timeout_end(self._queue.calls.open, moved_at):
                    given_up = result.error
            elif outcome is None:
                results.append(_failed(add.parameters.get("id"), _not_sent(given_up)))
            else:
                results.append(_failed(add.id, OutcomeUnknown(f"{add.doubt_text}: {outcome.error}")))
        return results


async def _alone(add: Add, earlier: Optional[EarlierAttempt], is_new: bool) -> Result:
    try:
        return await (add.send() if is_new else add.repeat(earlier))
    except Ended:
        raise
    except ClientError as error:
        return _failed(add.id, error)
