import type { Entry } from '../basics/entry.js';
import { MAX_WIRE_TTL_S } from '../basics/limits.js';
import { isName } from '../basics/text.js';
import { isClientKey, isCount, isJsonObject } from '../wire/fields.js';
import { MAX_REQUEST_ID_CHARS } from '../wire/request-id.js';

// The calls on counters and queues, and their outcomes. Nodes send them to each other as they are, so each type is
// derived from the checks of its fields.

/** Maximum size of a task. It must fit into one segment of its queue's log. */
export const MAX_TASK_BYTES: number = 60 * 1024;
export const MAX_ERROR_BYTES = 1024;
export const MAX_WORKER_BYTES = 64;
export const MAX_ATTEMPTS = 1000;
/** Maximum number of tasks or queues on a page. The tasks' data and errors may also take at most `MAX_TASK_BYTES`. */
export const PAGE = 100;
/** Maximum number of calls that a node runs at once. */
export const MAX_CALLS = 10_000;
/** Maximum number of calls in a list. */
export const MAX_LISTED = 256;

type Check<T> = (value: unknown) => value is T;
type Shape = Readonly<Record<string, Check<unknown>>>;
type Checked<S> = { readonly [Name in keyof S]: S[Name] extends Check<infer T> ? T : never };
type Fields<S, All = Checked<S>> = Partial<All> & {
  readonly [Name in keyof All as undefined extends All[Name] ? never : Name]: All[Name];
};
type OneOf<Shapes> = { [Kind in keyof Shapes]: { readonly kind: Kind } & Fields<Shapes[Kind]> }[keyof Shapes];

function fits(shape: Shape | undefined, value: unknown): boolean {
  if (shape === undefined || !isJsonObject(value)) return false;
  for (const name in shape) if (!shape[name]?.(value[name])) return false;
  return true;
}

function matching(pattern: RegExp): Check<string> {
  return (value): value is string => typeof value === 'string' && pattern.test(value);
}

function between(min: number, max: number): Check<number> {
  return (value): value is number => isCount(value, max) && value >= min;
}

function oneOf<const Words extends readonly string[]>(...words: Words): Check<Words[number]> {
  return (value): value is Words[number] => words.includes(value as string);
}

function optional<T>(check: Check<T>): Check<T | undefined> {
  return (value): value is T | undefined => value === undefined || check(value);
}

function listOf<S extends Shape>(shape: S): Check<readonly Fields<S>[]> {
  return (value): value is readonly Fields<S>[] =>
    Array.isArray(value) && value.length <= MAX_CALLS && value.every((item) => fits(shape, item));
}

/** A queue's name needs no encoding in a URL path. */
export const isQueueName: Check<string> = matching(/^\w[\w.:-]{0,127}$/);
/** Checks the random id with which a client can repeat an `add` or a `take`. */
export const isRandomId: Check<string> = matching(/^[\w-]{16,64}$/);
export const isCursor: Check<string> = matching(/^\d{1,15}\.\d{1,10}$/);
export const isTasksCursor: Check<string> = matching(/^\d{1,16}\.\d{1,10}\.[0-3]\.\d{1,16}\.[\w-]{1,400}$/);
export const isAttemptId: Check<string> = matching(/^[\w-]{1,64}$/);
export const isWorkerName = (value: unknown): value is string => isName(value, MAX_WORKER_BYTES);
export const isTaskId = (value: unknown): value is string => isName(value);

const isInteger = (value: unknown): value is number => Number.isSafeInteger(value);
const isFlag = (value: unknown): value is boolean => typeof value === 'boolean';
const isText = (value: unknown): value is string => typeof value === 'string';
const isData = (value: unknown): value is Uint8Array => value instanceof Uint8Array && value.length <= MAX_TASK_BYTES;
const isSeconds = between(1, MAX_WIRE_TTL_S);
const isNatural = between(0, Number.MAX_SAFE_INTEGER);

export const STATES = ['waiting', 'delayed', 'running', 'aside', 'expired', 'done', 'cancelled'] as const;
/** In the order of a listing. Running tasks come first, so that a backlog doesn't hide them. */
export const LISTED_STATES = ['running', 'waiting', 'delayed', 'aside'] as const;
export type ListedState = (typeof LISTED_STATES)[number];
/** Why an attempt failed. Only `error` comes with a message. Tasks store the position, so only append. */
export const FAILURES = [
  'error',
  'no_message',
  'worker_lost',
  'time_limit',
  'result_too_large',
  'storage_full',
  'postponed',
] as const;
export type Failure = (typeof FAILURES)[number];

const isRequestId = (value: unknown): value is string => isText(value) && value.length <= MAX_REQUEST_ID_CHARS;

/** `id` is the text of a `RequestId`. */
const INCREMENT = { by: isInteger, limit: optional(isInteger), ttlSeconds: isSeconds, id: optional(isRequestId) };
const LEASED = { queue: isQueueName, id: isTaskId, leaseId: isRandomId };
/**
 * A deadline in cluster time, for the calls that would do harm after their client has moved on. The others only read,
 * or need a lease.
 */
const TIMED = { untilMs: optional(isNatural) };

const CALLS = {
  increment: { ...TIMED, key: isClientKey, steps: listOf(INCREMENT) },
  add: {
    ...TIMED,
    queue: isQueueName,
    id: isTaskId,
    requestId: isRandomId,
    data: isData,
    ttlSeconds: isSeconds,
    delayMs: isNatural,
    maxAttempts: between(1, MAX_ATTEMPTS),
    resultSeconds: optional(isSeconds),
    limitSeconds: optional(isSeconds),
    /** Set if even a finished task keeps its id, for as long as it has a receipt. */
    isOnce: optional(isFlag),
  },
  take: { ...TIMED, queue: isQueueName, leaseId: isRandomId, leaseSeconds: isSeconds, worker: optional(isWorkerName) },
  /** `isFinished` lifts the attempt's time limit, while its result waits for room. */
  renew: { ...LEASED, leaseSeconds: isSeconds, isFinished: optional(isFlag) },
  /** `data` is the result. `failure` says why the result can't be kept. */
  done: { ...LEASED, data: optional(isData), failure: optional(oneOf(...FAILURES)) },
  /** `data` is the error's message. */
  retry: { ...LEASED, delayMs: isNatural, data: optional(isData) },
  /** With `fence`, the call does nothing if the task has been taken again, even under the same lease id. */
  postpone: { ...LEASED, delayMs: isNatural, fence: optional(isNatural) },
  get: { queue: isQueueName, id: isTaskId, isAwaited: optional(isFlag) },
  cancel: { ...TIMED, queue: isQueueName, id: isTaskId, requestId: isRandomId },
  clear: { ...TIMED, queue: isQueueName, cursor: optional(isCursor) },
  queues: { prefix: isText, cursor: optional(isQueueName) },
  release: { queue: isQueueName, leaseId: isRandomId },
  /** After this call and after `requeue`, the task has at least `ttlSeconds` left. */
  restore: { ...TIMED, queue: isQueueName, id: isTaskId, ttlSeconds: isSeconds },
  requeue: { ...TIMED, queue: isQueueName, id: isTaskId, attemptId: isAttemptId, ttlSeconds: isSeconds },
  stats: { queue: isQueueName },
  /** The part of `tasks` that serves `/set-aside`. 0.10.0 sends it too, and takes only its short cursors there. */
  aside: { queue: isQueueName, cursor: optional(isCursor) },
  tasks: {
    queue: isQueueName,
    state: optional(oneOf(...LISTED_STATES)),
    cursor: optional(isTasksCursor),
    size: optional(between(1, PAGE)),
  },
};

/** The calls that can be part of a list. */
const LISTED_KINDS = ['add', 'take', 'done'] as const;

/**
 * What became of one increment. `value` is the counter after it. `isReused` means that a different request has used its
 * id. It comes with `unsure`.
 */
const COUNT = { value: isInteger, refusal: optional(between(1, 4)), isReused: optional(isFlag) };
/** `unsure` answers a repeat whose receipt may be lost. */
export const REFUSALS = { limit: 1, range: 2, notANumber: 3, unsure: 4 } as const;

const STATS = {
  waiting: isNatural,
  running: isNatural,
  delayed: isNatural,
  aside: isNatural,
  oldestMs: isNatural,
  /** See `Tally`. */
  expired: isNatural,
};
const ATTEMPTS = { attempts: isNatural, failure: optional(oneOf(...FAILURES)), message: optional(isData) };
/** `leaseMs` and `delayMs` are the time that is left of a lease or a delay. */
const PROGRESS = {
  worker: optional(isText),
  attemptId: optional(isAttemptId),
  leaseMs: optional(isNatural),
  delayMs: optional(isNatural),
};
const ASIDE = { id: isTaskId, ...ATTEMPTS, ageMs: isNatural, leftMs: isNatural, data: isData };
const LISTED = { ...ASIDE, ...PROGRESS, state: oneOf(...LISTED_STATES) };

const OUTCOMES = {
  counted: { counts: listOf(COUNT), leftMs: isNatural },
  'not-a-number': {},
  added: { isNew: isFlag },
  /**
   * `isNew` is set if this very call started the lease, and `hasMore` if further tasks are waiting. A renewal doesn't get
   * the task's `data`.
   */
  leased: {
    id: isTaskId,
    attempts: isNatural,
    maxAttempts: isNatural,
    leaseMs: isNatural,
    fence: isNatural,
    resultSeconds: isNatural,
    limitSeconds: isNatural,
    data: optional(isData),
    isNew: optional(isFlag),
    hasMore: optional(isFlag),
  },
  empty: {},
  ok: { isSetAside: isFlag, state: optional(oneOf(...STATES)) },
  /**
   * `mark` tells tasks with the same id apart, and `data` is the result. Unless it changes, a task expires in `leftMs`.
   * `own` has the task's data, but a wait doesn't get it.
   */
  task: {
    ...ATTEMPTS,
    state: oneOf(...STATES),
    mark: isText,
    data: optional(isData),
    leftMs: optional(isNatural),
    ageMs: optional(isNatural),
    own: optional((value): value is { readonly data: Uint8Array } => fits({ data: isData }, value)),
    ...PROGRESS,
  },
  cleared: { count: isNatural, cursor: optional(isCursor) },
  queues: {
    /** `bytes` is what the queue counts towards the storage cap. Voters of 0.10.0 leave it out. */
    queues: listOf({ name: isQueueName, ...STATS, dataBytes: isNatural, bytes: optional(isNatural) }),
    cursor: optional(isQueueName),
  },
  /** The task isn't in the state that the call needs. For a worker or a `requeue`, `why` says how the lease ended. */
  unmet: { why: optional(oneOf('cancelled', 'time_limit', 'requeued', 'ended')) },
  stats: STATS,
  aside: { tasks: listOf(ASIDE), cursor: optional(isCursor) },
  tasks: { tasks: listOf(LISTED), cursor: optional(isTasksCursor) },
  /** The node can't coordinate now. Nothing has changed, and another node may be asked. */
  declined: { why: isText },
  /** The node lacks a part of the queue that another node may have. */
  unsure: { why: isText },
  // The rest mean the same as in `ChangeOutcome`.
  undecided: { why: isText, blockedMs: optional(isNatural) },
  unknown: {},
  full: { isOverShare: optional(isFlag) },
  overloaded: {},
  late: {},
};

export type Increment = Fields<typeof INCREMENT>;
export type Count = Fields<typeof COUNT>;
export type QueueStats = Fields<typeof STATS>;
export type AsideTask = Fields<typeof ASIDE>;
export type ListedTask = Fields<typeof LISTED>;

type SingleCall = OneOf<typeof CALLS>;
export type ListedCall = Extract<SingleCall, { readonly kind: (typeof LISTED_KINDS)[number] }>;

/** Calls on one queue that take effect together and in order. They fit into one segment. */
export type CallList = {
  readonly kind: 'list';
  readonly queue: string;
  readonly calls: readonly ListedCall[];
  readonly untilMs?: number | undefined;
  /** Set once no voter has had room for all of its tasks. */
  readonly mayFitInPart?: boolean;
};

export type JobCall = SingleCall | CallList;
export type CallOf<Kind extends JobCall['kind']> = Extract<JobCall, { readonly kind: Kind }>;
export type QueueCall = Exclude<JobCall, { readonly kind: 'increment' | 'queues' }>;
type TimedCall = CallOf<
  | 'list'
  | { [Kind in SingleCall['kind']]: 'untilMs' extends keyof (typeof CALLS)[Kind] ? Kind : never }[SingleCall['kind']]
>;

/** `entry` is the value that the call wrote, if the caller's node needs it. */
export type JobOutcome = (
  | OneOf<typeof OUTCOMES>
  | { readonly kind: 'list'; readonly outcomes: readonly JobOutcome[] }
) & {
  readonly entry?: Entry | undefined;
};

export type OutcomeOf<Kind extends JobOutcome['kind']> = Extract<JobOutcome, { readonly kind: Kind }>;

export const OK: JobOutcome = { kind: 'ok', isSetAside: false };
export const UNMET: JobOutcome = { kind: 'unmet' };
export const UNKNOWN: JobOutcome = { kind: 'unknown' };
export const OVERLOADED: JobOutcome = { kind: 'overloaded' };
export const FULL: JobOutcome = { kind: 'full' };
export const LATE: JobOutcome = { kind: 'late' };

/** The kind of a request for the queues that a voter knows, from the name `first` on. */
export const QUEUE_NAMES = 'queue-names';

/** The kind of a notice that another node is using the counter `key` too. */
export const SHARED_COUNTER = 'shared';

const CALL_SHAPES = new Map<unknown, Shape>(Object.entries(CALLS));
const OUTCOME_SHAPES = new Map<unknown, Shape>(Object.entries(OUTCOMES));

/** What a node publishes about its first waiter. `by` is its instance. Without `sinceMs`, it has no waiter left. */
const PLACE = {
  line: (value: unknown): value is string => isText(value) && isClientKey(value.slice(1)),
  by: isTaskId,
  sinceMs: optional(isNatural),
};
export type Place = Fields<typeof PLACE>;

export function isPlace(value: unknown): value is Place {
  return fits(PLACE, value);
}

export function isTimed(call: JobCall): call is TimedCall {
  return call.kind === 'list' || 'untilMs' in CALLS[call.kind];
}

export function isListed(call: JobCall): call is ListedCall {
  return LISTED_KINDS.includes(call.kind as ListedCall['kind']);
}

export function bytesOf(call: JobCall | JobOutcome): number {
  if (call.kind !== 'list') return 'data' in call ? (call.data?.byteLength ?? 0) : 0;
  let bytes = 0;
  for (const each of 'calls' in call ? call.calls : call.outcomes) bytes += bytesOf(each);
  return bytes;
}

export function isJobCall(call: unknown): call is JobCall {
  if (!isJsonObject(call)) return false;
  if (call['kind'] !== 'list') return fits(CALL_SHAPES.get(call['kind']), call);
  const { queue, calls } = call;
  const isPart = (each: unknown): boolean => isJobCall(each) && isListed(each) && each.queue === queue;
  return (
    fits(TIMED, call) && Array.isArray(calls) && calls.length > 0 && calls.length <= MAX_LISTED && calls.every(isPart)
  );
}

export function isJobOutcome(outcome: unknown): outcome is JobOutcome {
  if (!isJsonObject(outcome)) return false;
  if (outcome['kind'] !== 'list') return fits(OUTCOME_SHAPES.get(outcome['kind']), outcome);
  return Array.isArray(outcome['outcomes']) && outcome['outcomes'].every(isJobOutcome);
}

/** Identifies a take. Clients choose lease ids, so one must never affect a take on another queue. */
export function leaseOf({ queue, leaseId }: CallOf<'take' | 'release'>): string {
  return `${queue} ${leaseId}`;
}

/** A call that changes nothing, but that only a working coordinator can answer. */
export function probeOf(instance: string): CallOf<'renew'> {
  return { kind: 'renew', queue: '_', id: instance, leaseId: '_'.repeat(16), leaseSeconds: 1 };
}
