"""The error codes, which docs/reference/errors.md explains. A test compares them with src/contract/error-codes.ts."""

from __future__ import annotations

from typing import Literal, Mapping, NamedTuple, Optional


class ErrorRule(NamedTuple):
    """What an error code tells a program."""

    status: Optional[int]
    """The usual HTTP status. Codes that only clients raise have none."""
    happened: Literal["no", "maybe", "partly"]
    """Whether the call took effect. 'partly' means that it changed something, but not as asked."""
    repeat: Literal["no", "yes", "elsewhere"]
    """Whether the same call may succeed later, or only on another node."""


# The first code of each status is its default.
ERROR_CODES: Mapping[str, ErrorRule] = {
    "invalid_request": ErrorRule(400, happened="no", repeat="no"),
    "ttl_too_long": ErrorRule(400, happened="no", repeat="no"),
    "token_required": ErrorRule(401, happened="no", repeat="no"),
    "forbidden": ErrorRule(403, happened="no", repeat="no"),
    "not_allowed": ErrorRule(403, happened="no", repeat="no"),
    "out_of_scope": ErrorRule(403, happened="no", repeat="no"),
    "not_found": ErrorRule(404, happened="no", repeat="no"),
    "no_value": ErrorRule(404, happened="no", repeat="no"),
    "method_not_allowed": ErrorRule(405, happened="no", repeat="elsewhere"),
    "request_too_slow": ErrorRule(408, happened="no", repeat="yes"),
    "deadline_passed": ErrorRule(408, happened="no", repeat="yes"),
    "conflict": ErrorRule(409, happened="no", repeat="no"),
    "lease_lost": ErrorRule(409, happened="no", repeat="no"),
    "task_cancelled": ErrorRule(409, happened="no", repeat="no"),
    "task_requeued": ErrorRule(409, happened="no", repeat="no"),
    "time_limit_passed": ErrorRule(409, happened="no", repeat="no"),
    "not_set_aside": ErrorRule(409, happened="no", repeat="no"),
    "limit_reached": ErrorRule(409, happened="no", repeat="no"),
    "key_is_lock": ErrorRule(409, happened="no", repeat="no"),
    "condition_failed": ErrorRule(412, happened="no", repeat="no"),
    "too_large": ErrorRule(413, happened="no", repeat="no"),
    "result_too_large": ErrorRule(413, happened="partly", repeat="no"),
    "unsupported_encoding": ErrorRule(415, happened="no", repeat="no"),
    "not_a_number": ErrorRule(422, happened="no", repeat="no"),
    "out_of_range": ErrorRule(422, happened="no", repeat="no"),
    "request_id_reused": ErrorRule(422, happened="no", repeat="no"),
    "wrong_protocol": ErrorRule(426, happened="no", repeat="no"),
    "rate_limited": ErrorRule(429, happened="no", repeat="yes"),
    "internal_error": ErrorRule(500, happened="maybe", repeat="yes"),
    "cluster_outdated": ErrorRule(501, happened="no", repeat="elsewhere"),
    "unsupported_header": ErrorRule(501, happened="no", repeat="no"),
    "unavailable": ErrorRule(503, happened="no", repeat="yes"),
    "blocked": ErrorRule(503, happened="no", repeat="yes"),
    "outcome_unknown": ErrorRule(504, happened="maybe", repeat="yes"),
    "storage_full": ErrorRule(507, happened="no", repeat="elsewhere"),
    "no_room_for_result": ErrorRule(507, happened="no", repeat="yes"),
    "bad_usage": ErrorRule(None, happened="no", repeat="no"),
    "client_closed": ErrorRule(None, happened="maybe", repeat="no"),
    "not_reachable": ErrorRule(None, happened="maybe", repeat="yes"),
    "unconfirmed": ErrorRule(None, happened="maybe", repeat="yes"),
    "tasks_not_added": ErrorRule(None, happened="partly", repeat="no"),
    "keys_not_changed": ErrorRule(None, happened="partly", repeat="no"),
    "different_clusters": ErrorRule(None, happened="no", repeat="yes"),
    "timed_out": ErrorRule(None, happened="no", repeat="yes"),
    "task_not_found": ErrorRule(None, happened="no", repeat="no"),
    "not_a_node": ErrorRule(None, happened="no", repeat="elsewhere"),
    "proxy_failed": ErrorRule(None, happened="maybe", repeat="yes"),
    "bad_response": ErrorRule(None, happened="maybe", repeat="no"),
    "unsendable_key": ErrorRule(None, happened="no", repeat="elsewhere"),
    "node_too_old": ErrorRule(None, happened="maybe", repeat="elsewhere"),
    "unknown_call": ErrorRule(None, happened="no", repeat="elsewhere"),
    "option_ignored": ErrorRule(None, happened="partly", repeat="no"),
    "not_readable": ErrorRule(None, happened="no", repeat="no"),
    "secret_needed": ErrorRule(None, happened="no", repeat="no"),
    "wrong_secret": ErrorRule(None, happened="no", repeat="no"),
    "not_encrypted": ErrorRule(None, happened="no", repeat="no"),
    "damaged": ErrorRule(None, happened="no", repeat="no"),
}


def code_of_status(status: int) -> str:
    """Returns the code of a refusal that has no more specific code."""
    if status < 400:
        return "bad_response"
    fallback = "invalid_request" if status < 500 else "internal_error"
    return next((code for code, rule in ERROR_CODES.items() if rule.status == status), fallback)


def code_of_refusal(status: int, sent: Optional[str]) -> str:
    """`sent` is the code that the node sent. Upstream nodes send none, and a later release may send an unknown one."""
    return sent if sent and sent in ERROR_CODES else code_of_status(status)
