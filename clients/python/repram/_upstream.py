"""Recognizes upstream nodes. Sopholeth never sends `X-REPRAM-Node`, and the Go node omits it from some refusals."""

from __future__ import annotations

import json

from ._arguments import DATA
from ._request import Answer

_HEALTH_FIELDS = ("status", "node_id", "network", "enclave")

# The statuses of a write that was stored.
STORED = (201, 202)

# The statuses with which upstream nodes refuse a client, except 503.
_REFUSALS = (400, 404, 413, 429, 500, 507)


def is_ours(answer: Answer) -> bool:
    """Either sign is enough, because a proxy may drop the other header. Upstream's versions start at 1.0.0."""
    return "x-repram-time" in answer.headers or answer.headers.get("x-repram-node", "").startswith("0.")


def is_upstream_health(health: Answer) -> bool:
    """Whether a response to a health check comes from an upstream node."""
    if health.status != 200 or is_ours(health):
        return False
    try:
        fields = json.loads(health.body)
        return all(isinstance(fields[name], str) for name in _HEALTH_FIELDS)
    except (ValueError, LookupError, TypeError):
        return False


def looks_upstream(path: str, answer: Answer) -> bool:
    """Whether an upstream node could have sent this response. A proxy in front of that node has its own pages."""
    content_type = answer.headers.get("content-type", "")
    if "html" in content_type:
        return False
    if answer.status in STORED:
        return True
    if answer.status == 200:
        return "x-original-ttl" in answer.headers if path.startswith(DATA) else "json" in content_type
    # A node that is stopping names a delay. A proxy's 503 may come after the node has stored a write.
    is_refusal = "retry-after" in answer.headers if answer.status == 503 else answer.status in _REFUSALS
    # This header tells a missing key from a proxy's empty 404.
    return is_refusal and "x-content-type-options" in answer.headers
