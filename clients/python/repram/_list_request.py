"""What the lists of changes and the lists of tasks share."""

from __future__ import annotations

import json
from typing import Any, List, Optional

from ._errors import ClientError, Ended
from ._nodes import Nodes
from ._request import Answer, Call, EarlierAttempt


class ListRequest:
    """One request that carries many calls. It is sent at most once."""

    def __init__(self, nodes: Nodes, call: Call):
        self.call = call
        self.call.is_once = True
        # Why the whole request failed.
        self.error: Optional[ClientError] = None
        self._nodes = nodes
        self._age = nodes.deadlines.stopwatch()

    async def _ask(self) -> Optional[Answer]:
        """Returns `None` and sets `error` if the request fails. Raises only if the caller has cancelled it."""
        try:
            return await self._nodes.ask(self.call)
        except Ended:
            raise
        except ClientError as error:
            self.error = error
            return None

    def doubt(self, error: ClientError) -> EarlierAttempt:
        """Describes this request to a call that it may have applied, and that now goes on alone."""
        return EarlierAttempt(error, self._age, self.call.deadline)


def results_in(body: bytes, count: int) -> List[Any]:
    """If the answer is unreadable, every outcome is unknown."""
    try:
        results = list(json.loads(body)["results"])
        if len(results) == count and all(isinstance(result["status"], int) for result in results):
            return results
    except (ValueError, LookupError, TypeError):
        pass
    return [{"status": 504, "error": "the node gave no result for it"}] * count
