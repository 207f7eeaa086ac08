/**
 * The session protocol uses binary messages on a WebSocket at `SESSION_PATH`. A client message is a sequence of calls,
 * and a node message is a sequence of answers. Numbers are little-endian. Each answer carries the id of its call and is
 * sent as soon as it is ready.
 */
export const SESSION_PATH = '/v1/session';

/** Byte offsets of the fields in a call's header. The key and the body follow the header. */
export const CALL = {
  /** The call id, chosen by the client (u32). */
  id: 0,
  /** One of `OPERATIONS` (u8). */
  operation: 4,
  /** One of `MODES` (u8). */
  mode: 5,
  /** Length of the key in bytes (u16). */
  keyBytes: 6,
  /**
   * Seconds (u32). For PUT and CHANGE, this is the TTL, and 0 selects the node's default. For WAIT and WATCH, it is the
   * maximum wait. For DELETE, it is `UNCONFIRMED_PARAMETER` or 0. For GET and HEAD, it is `CURRENT_READ` or 0.
   */
  ttl: 8,
  /** Length of the body in bytes (u32). */
  bodyBytes: 12,
  headBytes: 16,
} as const;

/**
 * The body of `TOKEN` is the token. It gets no answer and applies to all later calls. The body of a read is the ETag
 * that the client already has, if any. The body of `PUT` is the value.
 *
 * `WAIT` and `WATCH` are long polls that wait for at most `ttl` seconds. `WAIT` is a `GET` that waits until the key
 * exists and has a different ETag. `WATCH` returns changes in the event format of `/v1/watch`. Its body is the last
 * event id (or nothing), a line feed, and the prefix.
 *
 * `CHANGE` is a conditional PUT. Its body is the condition, a line feed, and the value. The body of `DELETE` is an
 * optional condition. A condition is `IF_ABSENT` or an `If-Match` value. The answer's body is the fencing number in
 * decimal for `CHANGE`, and empty for `DELETE`. A 412 answer describes the current value, with size 0.
 *
 * `CHANGE_KEEPING_EXPIRY` is a `CHANGE` with `ttl=keep`. It needs an `If-Match` value and ignores `ttl`.
 *
 * `EXACT_PUT` and `EXACT_CHANGE` are a `PUT` and a `CHANGE` with an exact TTL.
 *
 * The body of `DEADLINE` has the same format as `DEADLINE_HEADER`. It applies to all later changes, and is answered
 * with `TIME_STATUS`.
 *
 * The body of `REQUEST_ID` has the same format as `REQUEST_ID_HEADER`. It gets no answer, and applies only to the next
 * call.
 *
 * `ABANDON` ends the long poll whose id is in `ttl`. Only that poll gets an answer.
 *
 * The body of `MEMBERS` is a tag, as in `MEMBERS_HEADER`. The node answers with `MEMBERS_STATUS` each time that its list
 * differs from the client's, so the call gets any number of answers. Only a session's first such call counts.
 *
 * The other operations are the calls on counters and queues. The key is the counter's key or the queue's name. The body
 * is the query string of the HTTP call, followed by a line feed and the HTTP body if there is one. The answer has the
 * same status and body as over HTTP.
 */
export const OPERATIONS = {
  TOKEN: 0,
  GET: 1,
  HEAD: 2,
  PUT: 3,
  WAIT: 4,
  WATCH: 5,
  CHANGE: 6,
  DELETE: 7,
  CHANGE_KEEPING_EXPIRY: 8,
  INCREMENT: 9,
  ADD: 10,
  TAKE: 11,
  RENEW: 12,
  DONE: 13,
  RETRY: 14,
  RELEASE: 15,
  RESTORE: 16,
  STATS: 17,
  ASIDE: 18,
  EXACT_PUT: 19,
  EXACT_CHANGE: 20,
  POSTPONE: 21,
  TASK: 22,
  CANCEL: 23,
  CLEAR: 24,
  QUEUES: 25,
  TURN: 26,
  DEADLINE: 27,
  REQUEST_ID: 28,
  ADD_MANY: 29,
  DONE_MANY: 30,
  ABANDON: 31,
  TASKS: 34,
  REQUEUE: 35,
  MEMBERS: 36,
} as const;

/**
 * An answer with this status or `LATE_STATUS` has the cluster time in `created`. This status also has the cluster's id in
 * place of the ETag, a `size` of 1, and the node's enclave as its body.
 */
export const TIME_STATUS = 204;

/** The body of an answer with this status is a list of members, as in `MEMBERS_HEADER`. */
export const MEMBERS_STATUS = 205;

/**
 * `FAILOVER` says that the client has other nodes to go to. From that call on, a node that is cut off from its cluster
 * sets `CUT_OFF_BIT` in the session's answers and ends its long polls early. On any call but `WATCH`, the mode also
 * stands for `failover=true` on the session's plain writes from then on.
 *
 * `IN_LINE` makes a change with `IF_ABSENT` fail while other claims wait for the key. `NO_HOLD` is `hold=false`, and
 * `CACHE` is `cache=true`. `MARKS` asks only for `CUT_OFF_BIT`. `LOCK` is `lock=true`, and `LOCK_IN_LINE` is that and
 * `IN_LINE`. On a `WAIT`, `QUORUM` is `current=true`. The modes can't be combined.
 *
 * `HOLD` is `hold=true`. A node of 0.10.0 reads it as `PLAIN`, which holds just as long there.
 */
export const MODES = {
  PLAIN: 0,
  QUORUM: 1,
  FAILOVER: 2,
  IN_LINE: 3,
  NO_HOLD: 4,
  CACHE: 5,
  MARKS: 6,
  LOCK: 7,
  LOCK_IN_LINE: 8,
  HOLD: 9,
} as const;

/** In the `ttl` of a GET or HEAD with the mode `QUORUM`, stands for `current=true`. */
export const CURRENT_READ = 1;

/** Added to an answer's status. See `MODES`. */
export const CUT_OFF_BIT = 0x8000;

/** The condition that the key must not exist. */
export const IF_ABSENT = '-';

/** Maximum duration of a long poll, in seconds. */
export const MAX_HELD_S = 60;

/**
 * Byte offsets of the fields in an answer's header. The ETag follows the header, then the value or the error text.
 * Statuses have their HTTP meaning, except `BY_HTTP`. The metadata fields are 0 if no value was read or written.
 */
export const ANSWER = {
  /** The id of the call being answered (u32). */
  id: 0,
  /** The status code (u16). */
  status: 4,
  /** Length of the ETag in bytes (u16). */
  tagBytes: 6,
  /** Length of the body in bytes (u32). */
  bodyBytes: 8,
  /** The value's TTL in seconds (u32). In an error response, this is the retry delay in seconds, or 0. */
  ttl: 12,
  /** The remaining TTL in seconds (u32). */
  remaining: 16,
  /** The size of the value in bytes (u32). */
  size: 20,
  /** When the value was written, as Unix time in milliseconds (f64). */
  created: 24,
  headBytes: 32,
} as const;

/**
 * Whether an answer's ETag field holds its error code. Released clients read that field after a 404 or 412, so these
 * carry no code. They always mean `no_value` and `condition_failed`.
 */
export function hasCodeInTag(status: number): boolean {
  return status >= 400 && status !== 404 && status !== 412;
}

/**
 * Tells the client to use HTTP for this call, because the value is too large for a session or this node has been
 * replaced.
 */
export const BY_HTTP = 307;

/** Maximum body size of a call or an answer. A larger body would delay the other calls on the session. */
export const MAX_BODY_BYTES: number = 64 * 1024;

/** A batch is sent as soon as it reaches this size, so its last call may take it over the limit. */
export const MAX_BATCH_BYTES: number = 64 * 1024;

/** Maximum message size that a node accepts: a full batch plus one call with the largest key and body. */
export const MAX_MESSAGE_BYTES: number = MAX_BATCH_BYTES + CALL.headBytes + 1024 + MAX_BODY_BYTES;

/** Marks a WebSocket class that reaches a node in the same process. Its sockets open at once and lose nothing. */
export const IN_PROCESS: unique symbol = Symbol.for('repram.inProcess');
