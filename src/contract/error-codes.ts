/** What an error code tells a program. docs/reference/errors.md explains each code. */
interface ErrorRule {
  /** The usual HTTP status. Codes that only clients raise have none. */
  readonly status?: number;
  /** Whether the call took effect. `partly` means that it changed something, but not as asked. */
  readonly happened: 'no' | 'maybe' | 'partly';
  /** Whether the same call may succeed later, or only on another node. */
  readonly repeat: 'no' | 'yes' | 'elsewhere';
}

/**
 * Programs rely on these names. The first code of each status is its default. `npm run docs` copies each row's one-line
 * comment to the manual.
 */
const TABLE = {
  /** A key, parameter, header or body is invalid. */
  invalid_request: { status: 400, happened: 'no', repeat: 'no' },
  /** The TTL, lock or lease is longer than the limit. */
  ttl_too_long: { status: 400, happened: 'no', repeat: 'no' },
  /** The node needs a token. */
  token_required: { status: 401, happened: 'no', repeat: 'no' },
  /** The token is invalid or read-only. */
  forbidden: { status: 403, happened: 'no', repeat: 'no' },
  /** The node doesn't serve this address or page without a token. See `--allow-from` and `--allow-origin`. */
  not_allowed: { status: 403, happened: 'no', repeat: 'no' },
  /** The token may not use this key or queue. */
  out_of_scope: { status: 403, happened: 'no', repeat: 'no' },
  /** The path, node, group or operation doesn't exist. */
  not_found: { status: 404, happened: 'no', repeat: 'no' },
  /** The key has no value. */
  no_value: { status: 404, happened: 'no', repeat: 'no' },
  /** The path doesn't take this method on this node. */
  method_not_allowed: { status: 405, happened: 'no', repeat: 'elsewhere' },
  /** The request arrived too slowly. */
  request_too_slow: { status: 408, happened: 'no', repeat: 'yes' },
  /** The attempt missed its deadline. Send a new deadline. Only a plain write may have been stored anyway. */
  deadline_passed: { status: 408, happened: 'no', repeat: 'yes' },
  /** The cluster's state doesn't allow this admin call. */
  conflict: { status: 409, happened: 'no', repeat: 'no' },
  /** The lease on a task or lock has ended. */
  lease_lost: { status: 409, happened: 'no', repeat: 'no' },
  /** The task was cancelled. */
  task_cancelled: { status: 409, happened: 'no', repeat: 'no' },
  /** A requeue has ended this lease, so no earlier attempt of the call worked. Clients report it as `lease_lost`. */
  task_requeued: { status: 409, happened: 'no', repeat: 'no' },
  /** The attempt at the task has passed its time limit. */
  time_limit_passed: { status: 409, happened: 'no', repeat: 'no' },
  /** No task with this id is set aside. */
  not_set_aside: { status: 409, happened: 'no', repeat: 'no' },
  /** The counter would pass the call's limit. */
  limit_reached: { status: 409, happened: 'no', repeat: 'no' },
  /** The key is a lock, which this change would break. */
  key_is_lock: { status: 409, happened: 'no', repeat: 'no' },
  /** The condition doesn't hold, or other clients are waiting for the lock. */
  condition_failed: { status: 412, happened: 'no', repeat: 'no' },
  /** The value, task or message is too large. */
  too_large: { status: 413, happened: 'no', repeat: 'no' },
  /** The result is too large, so the task was set aside. */
  result_too_large: { status: 413, happened: 'partly', repeat: 'no' },
  /** The request has a `Content-Encoding`. Nodes take a body only as it is. */
  unsupported_encoding: { status: 415, happened: 'no', repeat: 'no' },
  /** The key's value isn't a counter. */
  not_a_number: { status: 422, happened: 'no', repeat: 'no' },
  /** The counter would overflow. */
  out_of_range: { status: 422, happened: 'no', repeat: 'no' },
  /** A different request has used this request id. */
  request_id_reused: { status: 422, happened: 'no', repeat: 'no' },
  /** The port needs HTTPS, or the path needs a WebSocket. */
  wrong_protocol: { status: 426, happened: 'no', repeat: 'no' },
  /** This address has sent too many requests. */
  rate_limited: { status: 429, happened: 'no', repeat: 'yes' },
  /** The node failed. See its log. */
  internal_error: { status: 500, happened: 'maybe', repeat: 'yes' },
  /** Another node that the call needs is too old. */
  cluster_outdated: { status: 501, happened: 'no', repeat: 'elsewhere' },
  /** Nodes don't support `If-Unmodified-Since`. */
  unsupported_header: { status: 501, happened: 'no', repeat: 'no' },
  /** The node is busy, not ready, stopping, removed or without a majority, or it can't tell whether a key exists. */
  unavailable: { status: 503, happened: 'no', repeat: 'yes' },
  /** The voters are waiting for old locks to expire. */
  blocked: { status: 503, happened: 'no', repeat: 'yes' },
  /** The node or its peers didn't answer in time. */
  outcome_unknown: { status: 504, happened: 'maybe', repeat: 'yes' },
  /** The node has no room, or your address has used its share. */
  storage_full: { status: 507, happened: 'no', repeat: 'elsewhere' },
  /** The result doesn't fit yet. The task's lease was renewed. */
  no_room_for_result: { status: 507, happened: 'no', repeat: 'yes' },

  /** An argument is invalid. */
  bad_usage: { happened: 'no', repeat: 'no' },
  /** The client was closed before or during the call. */
  client_closed: { happened: 'maybe', repeat: 'no' },
  /** No node answered. Only an admin call may have happened. */
  not_reachable: { happened: 'maybe', repeat: 'yes' },
  /** No majority has confirmed the write. It may still take effect. */
  unconfirmed: { happened: 'maybe', repeat: 'yes' },
  /** Some tasks of a list weren't queued. The error has the result of each. */
  tasks_not_added: { happened: 'partly', repeat: 'no' },
  /** Some keys of a call on many keys failed. The error says what became of each. */
  keys_not_changed: { happened: 'partly', repeat: 'no' },
  /** The client's URLs lead to different clusters, and none has most of them. */
  different_clusters: { happened: 'no', repeat: 'yes' },
  /** The call ran out of time behind other calls, or a command's wait timed out. */
  timed_out: { happened: 'no', repeat: 'yes' },
  /** The queue has neither the task nor its outcome. */
  task_not_found: { happened: 'no', repeat: 'no' },
  /** A proxy or another server rejected the request. */
  not_a_node: { happened: 'no', repeat: 'elsewhere' },
  /** A proxy or another server returned 5xx, or an unidentified server accepted a write. */
  proxy_failed: { happened: 'maybe', repeat: 'yes' },
  /** The client can't use the response. */
  bad_response: { happened: 'maybe', repeat: 'no' },
  /** The key can't reach this node intact. */
  unsendable_key: { happened: 'no', repeat: 'elsewhere' },
  /** The node's release is too old for this client. If the node was new to the client, it may have run the call. */
  node_too_old: { happened: 'maybe', repeat: 'elsewhere' },
  /** An upstream node doesn't have this call. */
  unknown_call: { happened: 'no', repeat: 'elsewhere' },
  /** An upstream node wrote the value, but changed the exact TTL. Behind a proxy, it may also have ignored a condition. */
  option_ignored: { happened: 'partly', repeat: 'no' },
  /** The value isn't text or JSON, or has a newer encryption format. */
  not_readable: { happened: 'no', repeat: 'no' },
  /** The value is encrypted, and the client has no secret. */
  secret_needed: { happened: 'no', repeat: 'no' },
  /** The value was encrypted with another secret. */
  wrong_secret: { happened: 'no', repeat: 'no' },
  /** The client has a secret, but the value isn't encrypted. */
  not_encrypted: { happened: 'no', repeat: 'no' },
  /** The encrypted value was changed or moved. */
  damaged: { happened: 'no', repeat: 'no' },
} as const;

/** The stable name of an error's cause. Later releases may add codes. */
export type ErrorCode = keyof typeof TABLE;

/** The codes that nodes send. */
export type RefusalCode = {
  [Code in ErrorCode]: 'status' extends keyof (typeof TABLE)[Code] ? Code : never;
}[ErrorCode];

/** Says for each code whether the call may have happened, and whether to repeat it. */
export const ERROR_CODES: Readonly<Record<ErrorCode, ErrorRule>> = TABLE;

const CODES = Object.keys(TABLE) as readonly ErrorCode[];

export function statusOfCode(code: RefusalCode): number {
  return TABLE[code].status;
}

/** Returns the code of a refusal that has no more specific code. */
export function codeOfStatus(status: number): ErrorCode {
  if (status < 400) return 'bad_response';
  const fallback = status < 500 ? 'invalid_request' : 'internal_error';
  return CODES.find((code) => ERROR_CODES[code].status === status) ?? fallback;
}

/** @param sent the code that the node sent. Upstream nodes send none, and a later release may send an unknown one. */
export function codeOfRefusal(status: number, sent: string | null | undefined): ErrorCode {
  return isErrorCode(sent) ? sent : codeOfStatus(status);
}

export function isErrorCode(text: unknown): text is ErrorCode {
  return typeof text === 'string' && Object.hasOwn(TABLE, text);
}
