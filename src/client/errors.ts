import { durationText } from '../basics/duration.js';
import { codeOfRefusal, codeOfStatus, ERROR_CODES, type ErrorCode } from '../contract/error-codes.js';
import {
  ERROR_HEADER,
  FAILURES,
  isFromNode,
  PROXY_HINT,
  refusalText,
  retryAfterMs,
  SECRET_VARIABLE,
} from '../contract/http-api.js';
import { type Unsendable, unsendableKeyText } from './key-paths.js';
import { TimeUp } from './time.js';
import type { Added, FailedAdd } from './types.js';
import { STORED, unidentifiedText } from './upstream.js';

/** Base class of all errors that this client throws. */
export class ClientError extends Error {
  override readonly name: string = 'ClientError';
  /** Names the cause. Unlike the message, it is stable. See `ERROR_CODES`. */
  readonly code: ErrorCode = 'internal_error';
}

/** An argument is invalid, so no request was sent, or the client is closed. */
export class BadUsage extends ClientError {
  override readonly name = 'BadUsage';
  override readonly code: ErrorCode = 'bad_usage';
}

/** The value cannot be decrypted, or decoded as text or JSON. */
export class NotReadable extends ClientError {
  override readonly name: string = 'NotReadable';
  override readonly code: ErrorCode = 'not_readable';
}

/** The value is encrypted, and this client has no secret. */
export class SecretNeeded extends NotReadable {
  override readonly name = 'SecretNeeded';
  override readonly code: ErrorCode = 'secret_needed';
}

/** The value was encrypted with a secret that this client doesn't have. */
export class WrongSecret extends NotReadable {
  override readonly name = 'WrongSecret';
  override readonly code: ErrorCode = 'wrong_secret';
}

/** This client has a secret, but the value isn't encrypted. */
export class NotEncrypted extends NotReadable {
  override readonly name = 'NotEncrypted';
  override readonly code: ErrorCode = 'not_encrypted';
}

/** The encrypted value was changed, or was written under another key. */
export class Damaged extends NotReadable {
  override readonly name = 'Damaged';
  override readonly code: ErrorCode = 'damaged';
}

export function secretNeeded(key: string): SecretNeeded {
  return new SecretNeeded(`the value of '${key}' is encrypted; to read it, set ${SECRET_VARIABLE} to its secret`);
}

/** No REPRAM node responded in time. The message gives the reason for each URL. */
export class NotReachable extends ClientError {
  override readonly name = 'NotReachable';
  override readonly code: ErrorCode = 'not_reachable';
}

/**
 * A conditional write, a delete, an increment or a call on a queue may or may not have been applied, because no
 * majority answered in time. Read the key to find out.
 */
export class OutcomeUnknown extends ClientError {
  override readonly name: string = 'OutcomeUnknown';
  override readonly code: ErrorCode = 'outcome_unknown';
}

/** A plain write may have reached a node, but no majority has confirmed it. It may still take effect, or be lost. */
export class Unconfirmed extends OutcomeUnknown {
  override readonly name = 'Unconfirmed';
  override readonly code: ErrorCode = 'unconfirmed';
}

/** Some tasks of `addMany` weren't queued, or may not have been. The others are in the queue. */
export class TasksNotAdded extends ClientError {
  override readonly name = 'TasksNotAdded';
  override readonly code: ErrorCode = 'tasks_not_added';
  /** One for each task, in order. */
  readonly results: readonly (Added | FailedAdd)[];

  constructor(message: string, results: readonly (Added | FailedAdd)[], options?: { readonly cause?: unknown }) {
    super(message, options);
    this.results = results;
  }
}

/** Some keys of `putMany` or `deleteMany` failed, or may have. The others have succeeded. */
export class KeysNotChanged extends ClientError {
  override readonly name = 'KeysNotChanged';
  override readonly code: ErrorCode = 'keys_not_changed';
  /** What `put` or `delete` would have returned, for each key that has succeeded. */
  readonly results: ReadonlyMap<string, unknown>;
  /** The error of each other key. If it is an `OutcomeUnknown`, the key may have changed. */
  readonly errors: ReadonlyMap<string, Error>;

  constructor(
    message: string,
    results: ReadonlyMap<string, unknown>,
    errors: ReadonlyMap<string, Error>,
    options?: { readonly cause?: unknown },
  ) {
    super(message, options);
    this.results = results;
    this.errors = errors;
  }
}

/** The abort reason of `Claim.signal` and `Task.signal`. The lock was lost, and another client may hold it. */
export class ClaimLost extends ClientError {
  override readonly name = 'ClaimLost';
  override readonly code: ErrorCode = 'lease_lost';
}

/** A node, or a proxy in front of it, rejected the request. The message includes the response text. */
export class Refused extends ClientError {
  override readonly name: string = 'Refused';
  override readonly code: ErrorCode;
  /** HTTP status code. */
  readonly status: number;
  /** False if the response came from a proxy or another server. In that case a different URL may still work. */
  readonly isFromNode: boolean = true;

  constructor(message: string, status: number, code: ErrorCode = codeOfStatus(status)) {
    super(message);
    this.code = code;
    this.status = status;
  }
}

/** The value exceeds the size limit. */
export class TooLarge extends Refused {
  override readonly name = 'TooLarge';
}

/** Every node that the client tried is out of storage. */
export class Full extends Refused {
  override readonly name = 'Full';
}

/** The nodes are overloaded, this client is being rate limited, or `update` ran out of time. */
export class Busy extends Refused {
  override readonly name = 'Busy';
  /** How long to wait before retrying, in milliseconds. `Infinity` if the node did not say. */
  readonly retryAfterMs: number;

  constructor(message: string, status: number, retryAfterMs: number, code?: ErrorCode) {
    super(message, status, code);
    this.retryAfterMs = retryAfterMs;
  }
}

// A program that embeds a node has two copies of these classes: its own, and the node's. Let `instanceof` accept both.
for (const [name, Class] of Object.entries({
  ...{ ClientError, BadUsage, NotReachable, OutcomeUnknown, ClaimLost, Refused, TooLarge, Full, Busy },
  ...{ NotReadable, SecretNeeded, WrongSecret, NotEncrypted, Damaged, Unconfirmed, TasksNotAdded, KeysNotChanged },
})) {
  const mark = Symbol.for(`repram.${name}`);
  Object.defineProperty(Class.prototype, mark, { value: true });
  Object.defineProperty(Class, Symbol.hasInstance, {
    value(this: unknown, value: unknown): boolean {
      // A program's own subclasses inherit this method.
      return this === Class ? mark in Object(value) : Function.prototype[Symbol.hasInstance].call(this, value);
    },
  });
}

/** Gives an error a more specific code than its class has. */
export function withCode<Kind extends ClientError>(error: Kind, code: ErrorCode): Kind {
  return Object.assign(error, { code });
}

/** Builds the error for a call that ran out of time in this client, without any effect. */
export function outOfTime(message: string, status = 408): Busy {
  return new Busy(message, status, Number.POSITIVE_INFINITY, 'timed_out');
}

/** Builds the error for a call whose nodes stay busy for longer than its timeout. */
export function stillBusy({ message, status, retryAfterMs, isFromNode, code }: Busy, timeoutMs: number): Busy {
  const words = Number.isFinite(retryAfterMs)
    ? `${message}; cannot retry within the ${durationText(timeoutMs)} timeout`
    : message;
  return Object.assign(new Busy(words, status, retryAfterMs, code), { isFromNode });
}

/** Converts an unexpected response to an error. */
export function errorOfResponse(
  url: string,
  response: Pick<Response, 'status' | 'redirected' | 'url'> & { readonly headers: Pick<Headers, 'get' | 'has'> },
  body: Uint8Array,
): ClientError {
  const { status, headers, redirected } = response;
  const againMs = retryAfterMs(status, headers.get('retry-after'));
  if (isFromNode(response)) return errorOfNodeAnswer(url, status, headers.get(ERROR_HEADER), body, againMs);
  const place = redirected ? `${url} (redirected to ${response.url.replace(/[?#].*/s, '')})` : url;
  if (STORED.includes(status))
    return Object.assign(new Refused(unidentifiedText(place, status), status, 'proxy_failed'), { isFromNode: false });
  const who = `${place} is not a REPRAM node: it`;
  if (status < 400) return new NotReachable(refusalText(who, status, NOTHING));
  const message = refusalText(who, status, body) + (pathHelp(url, status) || PROXY_HINT);
  const code = status < 500 ? 'not_a_node' : 'proxy_failed';
  return Object.assign(refusedWith(message, status, code, againMs), { isFromNode: false });
}

/** Builds the error for a key that can't reach this node intact. Another URL may still work. */
export function unsendableKey(url: string, why: Unsendable): Refused {
  return Object.assign(new Refused(unsendableKeyText(url, why), 400, 'unsendable_key'), { isFromNode: why === 'dots' });
}

/** Builds the error for a call that upstream nodes don't have. */
export function unknownCall(url: string, feature: string): Refused {
  const help = pathHelp(url, 404) || ' (upstream nodes serve only plain values)';
  return new Refused(`${url} does not support ${feature}${help}`, 501, 'unknown_call');
}

/** The versions of our releases before 0.10.0. Upstream nodes send 1.0.0 or more. */
const TOO_OLD = /^0\.\d\./;

/** Returns an error if `version`, the value of `NODE_HEADER`, names a release that this client can't use. */
export function tooOld(url: string, version: string | null): Refused | undefined {
  if (version === null || !TOO_OLD.test(version)) return undefined;
  const advice = 'upgrade the nodes first, to 0.10.0 and then to this release';
  return new Refused(
    `${url} runs repram-node ${version}, which is too old for this client; ${advice}`,
    501,
    'node_too_old',
  );
}

export function hasCode(error: unknown, ...codes: readonly ErrorCode[]): boolean {
  return error instanceof ClientError && codes.includes(error.code);
}

/** Whether a node rejected the token. Each node has its own tokens, so another node may accept it. */
export function isDenial(error: unknown): boolean {
  return hasCode(error, 'token_required', 'forbidden', 'not_allowed', 'out_of_scope');
}

/** Whether the node can't serve the call at all. Waiting won't help, but another node may. */
export function isUnsuitable(error: unknown): boolean {
  return hasCode(error, 'node_too_old', 'unknown_call');
}

/** Whether a node set the task aside because it couldn't keep the result. That answer is final. */
export function wasSetAside(error: unknown): boolean {
  return hasCode(error, 'result_too_large');
}

/** Whether no voter has room for a task's result yet. The worker still has the task, with a renewed lease. */
export function lacksRoomForResult(error: unknown): boolean {
  return hasCode(error, 'no_room_for_result');
}

/** Whether a node refused an attempt because of its deadline. */
export function isLate(outcome: unknown): boolean {
  return hasCode(outcome, 'deadline_passed');
}

const NOTHING = new Uint8Array(0);

/**
 * Converts a node's status, code and text to an error.
 *
 * @param againMs delay before a retry, in milliseconds; `Infinity` if the node did not send one
 */
export function errorOfNodeAnswer(
  who: string,
  status: number,
  sentCode: string | null | undefined,
  body: Uint8Array,
  againMs: number,
): Refused {
  const code = codeOfRefusal(status, sentCode);
  const help = tokenHelp(status, code, body) || pathHelp(who, status) || keyHelp(status, sentCode, body);
  return refusedWith(refusalText(who, status, body) + help, status, code, againMs);
}

function refusedWith(message: string, status: number, code: ErrorCode, againMs: number): Refused {
  if (status === 413) return new TooLarge(message, status, code);
  if (status === 507) return new Full(message, status, code);
  if (status !== 429 && status !== 503) return new Refused(message, status, code);
  return new Busy(message, status, againMs, code);
}

function tokenHelp(status: number, code: ErrorCode, body: Uint8Array): string {
  if (code === 'not_allowed') return body.byteLength === 0 ? ' (see --allow-from and --allow-origin on the node)' : '';
  if (status === 403 && body.byteLength === 0)
    return ' (set REPRAM_CLIENT_TOKEN to a valid token that may use this key)';
  return code === 'token_required' || code === 'forbidden' ? ' (set REPRAM_CLIENT_TOKEN to a valid token)' : '';
}

/** The answer to HEAD has no text. Our nodes would send a code. */
function keyHelp(status: number, sentCode: string | null | undefined, body: Uint8Array): string {
  return status === 400 && !sentCode && body.byteLength === 0 ? ' (upstream nodes refuse keys with a slash)' : '';
}

function pathHelp(who: string, status: number): string {
  return status === 404 && /\/v1\b/.test(who) ? ' (leave /v1 out of the node URL)' : '';
}

/**
 * Whether a framework threw this from its own `fetch` to interrupt a render, and expects to catch it again. Next.js
 * marks such errors with `digest`, and React with `$$typeof`. We can't recognize network failures instead: Bun,
 * Workers, Electron and many libraries report them as plain errors.
 */
export function isInterruption(error: unknown): boolean {
  return typeof error === 'object' && error !== null && ('digest' in error || '$$typeof' in error);
}

/** Wraps an error from `fetch` or a session. Rethrows an interruption, which says nothing about the node. */
export function unreachable(url: string, error: unknown): NotReachable {
  if (isInterruption(error)) throw error;
  return new NotReachable(`cannot reach ${url}: ${reasonOf(error)}`, { cause: error });
}

/** `fetch` errors only say that the fetch failed. Node.js puts the real reason in `cause`. */
function reasonOf(error: unknown): string {
  if (error instanceof TimeUp) return error.message;
  const { cause, message = String(error) } = error as Error;
  const { code = '', message: detail } = (cause ?? {}) as { code?: string; message?: string };
  return FAILURES[code] ?? (detail || code || message);
}

/** Whether the call is worth retrying, either on another node or later. */
export function isPassing(error: unknown): boolean {
  return error instanceof ClientError && ERROR_CODES[error.code].repeat !== 'no';
}

/** Whether the error is an outage, such as a restart. An upgrade or a full node takes too long to wait for. */
export function mayPassSoon(error: unknown): boolean {
  const isLasting = isUnsuitable(error) || lacksRoomForResult(error) || hasCode(error, 'cluster_outdated');
  return error instanceof TimeUp || (isPassing(error) && !isLasting);
}

/** Whether the voters wait for old locks to expire. */
export function isBlock(error: unknown): error is Busy {
  return error instanceof Busy && error.code === 'blocked';
}

/** Whether the error is a block that lasts until `endMs`, on the `performance.now()` clock. */
export function blocksUntil(error: unknown, endMs: number): boolean {
  return isBlock(error) && performance.now() + error.retryAfterMs >= endMs;
}

/** Error codes that mean the request was never sent. */
const UNSENT = /^(ECONNREFUSED|ENOTFOUND|EAI_AGAIN|UND_ERR_CONNECT_TIMEOUT|ERR_PROXY_TUNNEL|ConnectionRefused)$/;

/** Error codes of a failed TLS handshake, which also comes before the request. */
const NO_HANDSHAKE = /CERT|^UNABLE_TO_VERIFY_LEAF_SIGNATURE$|^ERR_SSL_(WRONG_VERSION_NUMBER|PACKET_LENGTH_TOO_LONG)$/;

/** Deno's errors have no code. This text means that it couldn't connect. */
const UNSENT_IN_DENO = 'client error (Connect)';

type SystemFault = { readonly code?: string; readonly syscall?: string; readonly cause?: SystemFault };

/** Whether the node may have applied the request despite this error. Accepts errors from a node or from `fetch`. */
export function mayHaveHappened(error: unknown): boolean {
  if (error instanceof Refused) return ERROR_CODES[error.code].happened === 'maybe';
  // A single attempt ends with any other `ClientError` only if no node received it.
  if (error instanceof ClientError) return false;
  const fault = error as SystemFault;
  const { code = '', syscall } = fault.cause?.code === undefined ? fault : fault.cause;
  if (syscall === 'connect' || UNSENT.test(code) || NO_HANDSHAKE.test(code)) return false;
  return !reasonOf(error).includes(UNSENT_IN_DENO);
}
