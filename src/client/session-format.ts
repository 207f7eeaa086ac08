/**
 * The session protocol uses binary messages on a WebSocket at `SESSION_PATH`. A client message is a sequence of calls,
 * and a node message is a sequence of answers. Numbers are little-endian. Each answer carries the id of its call and is
 * sent as soon as it is ready.
 */
export const SESSION_PATH = '/v1/session';

/** Byte offsets of the fields in a call's header. The key and the body follow the header. */
export const CALL = {
  /** u32, chosen by the client. */
  id: 0,
  /** u8, one of `OPERATIONS`. */
  operation: 4,
  /** u8, 1 for a quorum read, otherwise 0. */
  quorum: 5,
  /** u16 */
  keyBytes: 6,
  /** u32, in seconds. For PUT and CHANGE, the TTL (0 = the node's default). For WAIT and WATCH, the maximum wait. */
  ttl: 8,
  /** u32 */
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
 * decimal for `CHANGE`, and empty for `DELETE`. A 412 answer describes the current value, with size 0. Earlier releases
 * return 400 for both operations.
 */
export const OPERATIONS = { TOKEN: 0, GET: 1, HEAD: 2, PUT: 3, WAIT: 4, WATCH: 5, CHANGE: 6, DELETE: 7 } as const;

/** The condition that the key must not exist. */
export const IF_ABSENT = '-';

/** Maximum duration of a long poll, in seconds. */
export const MAX_HELD_S = 60;

/**
 * Byte offsets of the fields in an answer's header. The ETag follows the header, then the value or the error text.
 * Statuses have their HTTP meaning, except `BY_HTTP`. The metadata fields are 0 if no value was read or written.
 */
export const ANSWER = {
  /** u32 */
  id: 0,
  /** u16 */
  status: 4,
  /** u16 */
  tagBytes: 6,
  /** u32 */
  bodyBytes: 8,
  /** u32, the value's TTL in seconds. In an error, the retry delay in seconds, or 0. */
  ttl: 12,
  /** u32, the remaining TTL in seconds. */
  remaining: 16,
  /** u32, the size of the value, in bytes. */
  size: 20,
  /** f64, when the value was written, as Unix time in milliseconds. */
  created: 24,
  headBytes: 32,
} as const;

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
