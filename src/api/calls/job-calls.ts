import { randomUUID } from 'node:crypto';
import { NO_BYTES } from '../../basics/entry.js';
import { MAX_WIRE_TTL_S } from '../../basics/limits.js';
import type { Scope } from '../../config/scope.js';
import { OPERATIONS } from '../../contract/session-format.js';
import {
  type CallOf,
  type Increment,
  isCursor,
  isQueueName,
  isTasksCursor,
  type JobCall,
  type JobOutcome,
  MAX_ERROR_BYTES,
  MAX_TASK_BYTES,
  type OutcomeOf,
  PAGE,
  REFUSALS,
  UNKNOWN,
} from '../../jobs/calls.js';
import type { TaskName } from '../../jobs/tasks/task.js';
import type { Taken } from '../../jobs/waiting/takes.js';
import type { Permission } from '../../network/http/client-tokens.js';
import { REUSED_TEXT } from '../../network/http/conditions.js';
import type { TtlRange } from '../../replication/ttl-limits.js';
import { type RequestId, requestIdText } from '../../wire/request-id.js';
import {
  asideJson,
  FAILURE_TEXTS,
  failure,
  type JobAnswer,
  leaseSecondsOf,
  listedJson,
  refusal,
  returnAnswer,
  statsJson,
  statusJson,
  success,
  taskJson,
} from './job-answers.js';
import { type Arguments, CURSOR_FORM, DEFAULT_ATTEMPTS, type ParameterName, type Signature } from './job-parameters.js';
import { INCREMENT_PATH, QUEUE_PREFIX, QUEUES_PATH, TURN_PATH } from './paths.js';
import { idOfCancel, idsOfAdd, queueIdOf } from './queue-ids.js';
import type { Repeat } from './repeats.js';
import { type Invalid, readTtl, TTL_RULES, type TtlRule } from './ttls.js';

/** What a call can use. */
export interface JobContext {
  /** The body, or `undefined` if it is larger than a task may be. */
  readonly data: Uint8Array | undefined;
  readonly scope: Scope;
  readonly ttlRange: TtlRange;
  /** What the node grants under the call's `ttl` rule, or 0 if it has none. */
  readonly ttlSeconds: number;
  /** The end of the request's deadline. */
  readonly untilMs: number | undefined;
  readonly requestId: RequestId | undefined;
  /** The adds, takes and dones that one request starts at once share a segment. */
  run(call: JobCall): Promise<JobOutcome>;
  take(call: CallOf<'take'>, waitMs: number): Promise<Taken>;
  /** Returns whether the caller has its turn, or why it can't wait here. */
  waitForTurn(key: string, requestId: string, waitMs: number, waitedMs: number): Promise<boolean | string>;
  waitForEnd(name: TaskName, waitMs: number): Promise<JobOutcome>;
}

interface Route extends Signature {
  readonly kind: 'job';
  readonly method: 'GET' | 'POST';
  /** With `{queue}` for the queue's name. */
  readonly path: string;
  /** The session code, from `OPERATIONS`. */
  readonly code: number;
  readonly permission: Permission;
  /** What the token's scope is checked against: the call's subject, or else its `prefix`. */
  readonly names: 'key' | 'queue' | 'queue-prefix';
  /** Whether the call changes data, and so obeys a deadline. The default is true for POST. */
  readonly isChange?: boolean;
  readonly repeat: Repeat;
  readonly takesData?: true;
  readonly ttl?: TtlRule;
}

export interface SingleRoute extends Route {
  readonly each?: undefined;
  run(args: Partial<Arguments>, context: JobContext): Promise<JobAnswer>;
}

/** Runs `each` for every task in its body. See `many-tasks.ts`. */
interface ListRoute extends Route {
  readonly each: SingleRoute;
}

export type JobRoute = SingleRoute | ListRoute;

function route<const Needs extends Signature['needs'], Takes extends ParameterName = never>(
  method: JobRoute['method'],
  path: string,
  call: Pick<JobRoute, 'code' | 'isChange' | 'repeat' | 'takesData' | 'ttl'> & {
    readonly needs: Needs;
    readonly takes?: readonly Takes[];
    run(
      args: Pick<Arguments, Needs[number]> & Partial<Pick<Arguments, Takes>>,
      context: JobContext,
    ): Promise<JobAnswer>;
  },
): SingleRoute {
  const permission = method === 'GET' ? 'read' : 'write';
  const takes: ParameterName[] = [...(call.takes ?? [])];
  if (call.repeat === 'first result') takes.push('request');
  if (call.ttl) takes.push(call.ttl.name);
  const [names = 'queue-prefix'] = call.needs;
  const run = call.run as SingleRoute['run'];
  return { kind: 'job', method, path, permission, names, isChange: method === 'POST', ...call, takes, run };
}

/** @param takes the parameters that the tasks can share */
function listOf(each: SingleRoute, code: number, takes: readonly ParameterName[]): ListRoute {
  const { run: _, ...call } = each;
  return { ...call, path: `${each.path}-many`, code, needs: ['queue'], takes, each };
}

const QUEUE = `${QUEUE_PREFIX}{queue}`;

/** A worker may keep a task beyond its TTL. A requeue leaves the next worker at least this long to take it. */
const REQUEUED_TTL_S = 60;

const NOT_A_NUMBER = 'Nothing was changed: the value is not a whole number in decimal, or is beyond 2^53';
const BEYOND_RANGE = `Nothing was changed: a counter must stay within ±${Number.MAX_SAFE_INTEGER}`;
const UNKNOWN_COUNT =
  'Outcome unknown: the call may have counted. A repeat is safe only with the same request id, within 10 s, if the cluster supports request ids';
const NOT_ASIDE = 'Nothing was changed: no task with this id is set aside';
const TOO_LARGE = `Task too large: the limit is ${MAX_TASK_BYTES} bytes. Store the data under a key, and queue that key`;
const REUSED = refusal('request_id_reused', REUSED_TEXT);
const BAD_CURSOR = refusal('invalid_request', `Invalid cursor: expected ${CURSOR_FORM}`);
const LONG_ERROR = Buffer.from(`the error message was longer than ${MAX_TASK_BYTES} bytes`);

function invalid({ code, detail = 'Invalid request' }: Invalid): JobAnswer {
  return refusal(code ?? 'invalid_request', detail);
}

function unknownText(parameter: string, given: RequestId | undefined): string {
  return `Outcome unknown: repeat the call with ${given === undefined ? parameter : 'the same request id'}`;
}

/** Cuts an error message, but not within a character. */
function messageIn(data: Uint8Array): Uint8Array | undefined {
  let end = Math.min(data.byteLength, MAX_ERROR_BYTES);
  while (end > 0 && ((data[end] ?? 0) & 0xc0) === 0x80) end--;
  return end === 0 ? undefined : Buffer.from(data.subarray(0, end));
}

/** Returns the failure, if any. A task whose result is too large is set aside, so that the work doesn't run again. */
async function finish(call: CallOf<'done'>, context: JobContext): Promise<JobAnswer | undefined> {
  const { run, data } = context;
  const hasResult = data !== undefined && data.byteLength > 0;
  const withoutResult: CallOf<'done'> = data ? call : { ...call, failure: 'result_too_large' };
  const outcome = await run(hasResult ? { ...call, data } : withoutResult);
  if (outcome.kind === 'full' && hasResult) return keepLease(call, outcome, context);
  if (outcome.kind !== 'ok') return failure(outcome);
  if (data !== undefined || outcome.state === 'done') return undefined;
  return refusal('result_too_large', `The task was set aside: ${FAILURE_TEXTS.result_too_large}`);
}

/** Renews the lease of a worker whose result has no room, so that the worker only has to repeat its call. */
async function keepLease(
  call: CallOf<'done'>,
  { isOverShare }: OutcomeOf<'full'>,
  context: JobContext,
): Promise<JobAnswer | undefined> {
  const leastSeconds = Math.min(TTL_RULES.lease.defaultSeconds, context.ttlRange.maxSeconds);
  const leaseSeconds = Math.max(leastSeconds, context.ttlSeconds);
  const outcome = await context.run({ ...call, kind: 'renew', leaseSeconds, isFinished: true });
  if (outcome.kind !== 'leased') return failure(outcome);
  // Nobody has asked for the result.
  if (outcome.resultSeconds === 0) return finish(call, { ...context, data: NO_BYTES });
  const why = isOverShare ? 'your address has used its share of the storage' : 'the nodes are full';
  const advice = `You keep the task for ${leaseSecondsOf(outcome)} more seconds. Repeat this call until it succeeds`;
  return { ...refusal('no_room_for_result', `No room for the result yet: ${why}. ${advice}`), retryAfter: 1 };
}

function longDelay(ttlSeconds: number, { maxSeconds }: TtlRange): JobAnswer {
  const fault = `Invalid delay: must be shorter than the task's TTL of ${ttlSeconds} seconds`;
  return refusal('invalid_request', ttlSeconds === maxSeconds ? `${fault}, which is the node's --max-ttl` : fault);
}

/** Fills one page from each prefix in turn. */
async function queuesUnder(
  prefixes: readonly string[],
  cursor: string | undefined,
  run: JobContext['run'],
): Promise<JobOutcome> {
  const queues: OutcomeOf<'queues'>['queues'][number][] = [];
  for (const prefix of prefixes) {
    const outcome = await run({ kind: 'queues', prefix, cursor });
    if (outcome.kind !== 'queues') return outcome;
    queues.push(...outcome.queues);
    const next = queues[PAGE]?.name ?? outcome.cursor;
    if (next !== undefined) return { kind: 'queues', queues: queues.slice(0, PAGE), cursor: next };
  }
  return { kind: 'queues', queues };
}

const SINGLE_CALLS = {
  increment: route('POST', INCREMENT_PATH, {
    code: OPERATIONS.INCREMENT,
    repeat: 'first result',
    needs: ['key'],
    takes: ['by', 'limit'],
    ttl: TTL_RULES.counter,
    async run({ key, by = 1, limit }, { run, ttlSeconds, untilMs, requestId }) {
      const step: Increment = { by, limit, ttlSeconds, id: requestId && requestIdText(requestId) };
      const outcome = await run({ kind: 'increment', key, steps: [step], untilMs });
      if (outcome.kind === 'not-a-number') return refusal('not_a_number', NOT_A_NUMBER);
      if (outcome.kind !== 'counted' || outcome.counts[0] === undefined) return failure(outcome, UNKNOWN_COUNT);
      const { value, refusal: why, isReused } = outcome.counts[0];
      if (isReused) return REUSED;
      if (why === REFUSALS.unsure) return failure(UNKNOWN, UNKNOWN_COUNT);
      if (why === REFUSALS.range) return refusal('out_of_range', BEYOND_RANGE);
      const json = {
        value,
        counted: why === undefined,
        expires_in: Math.max(1, Math.ceil(outcome.leftMs / 1000)),
        ttl: ttlSeconds,
      };
      return json.counted
        ? success(json)
        : { ...success(json, 409), code: 'limit_reached', retryAfter: json.expires_in };
    },
  }),
  turn: route('POST', TURN_PATH, {
    code: OPERATIONS.TURN,
    repeat: 'no change',
    isChange: false,
    needs: ['key'],
    takes: ['wait', 'waited', 'request_id'],
    async run({ key, wait = 0, waited = 0, request_id: requestId = randomUUID() }, { waitForTurn }) {
      const turn = await waitForTurn(key, requestId, wait, waited);
      return typeof turn === 'string' ? failure({ kind: 'undecided', why: turn }) : success({ turn });
    },
  }),
  add: route('POST', `${QUEUE}/add`, {
    code: OPERATIONS.ADD,
    repeat: 'first result',
    needs: ['queue'],
    takes: ['delay', 'id', 'max_attempts', 'request_id', 'first', 'result_ttl', 'time_limit'],
    ttl: TTL_RULES.task,
    takesData: true,
    async run(args, context) {
      const { run, data, ttlSeconds, ttlRange, untilMs, requestId: given } = context;
      if (data === undefined) return refusal('too_large', TOO_LARGE);
      const { queue, delay: delayMs = 0, max_attempts: maxAttempts = DEFAULT_ATTEMPTS } = args;
      const { id, requestId, isOnce } = idsOfAdd(args, data, given);
      if (delayMs >= ttlSeconds * 1000) return longDelay(ttlSeconds, ttlRange);
      const result = readTtl(TTL_RULES.result, ttlRange, args.result_ttl ?? '', '');
      if (!result.ok) return invalid(result);
      const limit = readTtl(TTL_RULES.attempt, ttlRange, args.time_limit ?? '', '');
      if (!limit.ok) return invalid(limit);
      const resultSeconds = result.value || undefined;
      const limitSeconds = limit.value || undefined;
      const outcome = await run({
        kind: 'add',
        queue,
        id,
        requestId,
        isOnce,
        data,
        ttlSeconds,
        delayMs,
        maxAttempts,
        resultSeconds,
        limitSeconds,
        untilMs,
      });
      if (outcome.kind !== 'added') return failure(outcome, unknownText(`request_id=${requestId}`, given));
      if (isOnce && !outcome.isNew) return REUSED;
      const json = { id, added: outcome.isNew, ttl: ttlSeconds, result_ttl: resultSeconds, time_limit: limitSeconds };
      return success(json, outcome.isNew ? 201 : 200);
    },
  }),
  take: route('POST', `${QUEUE}/take`, {
    code: OPERATIONS.TAKE,
    repeat: 'first result',
    needs: ['queue'],
    takes: ['wait', 'lease_id', 'worker'],
    ttl: TTL_RULES.lease,
    async run({ queue, wait = 0, lease_id: ownId, worker }, { take, ttlSeconds, untilMs, requestId }) {
      const leaseId = ownId ?? queueIdOf(requestId);
      const call = { kind: 'take', queue, leaseId, leaseSeconds: ttlSeconds, untilMs, worker } as const;
      const { outcome, waitedMs, mustAskAgain } = await take(call, wait);
      if (outcome.kind === 'empty') return success({ task: null, more: mustAskAgain });
      if (outcome.kind !== 'leased') return failure(outcome, unknownText(`lease_id=${leaseId}`, requestId));
      return success({ task: taskJson(outcome, leaseId, waitedMs), more: outcome.hasMore });
    },
  }),
  renew: route('POST', `${QUEUE}/renew`, {
    code: OPERATIONS.RENEW,
    repeat: 'runs again',
    needs: ['queue', 'id', 'lease_id'],
    ttl: TTL_RULES.lease,
    async run({ queue, id, lease_id: leaseId }, { run, ttlSeconds }) {
      const outcome = await run({ kind: 'renew', queue, id, leaseId, leaseSeconds: ttlSeconds });
      return outcome.kind === 'leased' ? success({ lease: leaseSecondsOf(outcome) }) : failure(outcome);
    },
  }),
  done: route('POST', `${QUEUE}/done`, {
    code: OPERATIONS.DONE,
    repeat: 'no change',
    needs: ['queue', 'id', 'lease_id'],
    takesData: true,
    takes: ['next', 'worker'],
    ttl: TTL_RULES.lease,
    async run({ queue, id, lease_id: leaseId, next, worker }, context) {
      if (next === leaseId) return refusal('invalid_request', 'Invalid next: must be a new lease id');
      const finishing = finish({ kind: 'done', queue, id, leaseId }, context);
      if (next === undefined) return (await finishing) ?? success({ done: true });
      const { run, ttlSeconds: leaseSeconds, untilMs } = context;
      const outcome = await run({ kind: 'take', queue, leaseId: next, leaseSeconds, untilMs, worker });
      const refused = await finishing;
      if (refused !== undefined) return refused;
      if (outcome.kind !== 'leased') return success({ done: true, task: outcome.kind === 'empty' ? null : undefined });
      return success({ done: true, task: taskJson(outcome, next, 0), more: outcome.hasMore });
    },
  }),
  retry: route('POST', `${QUEUE}/retry`, {
    code: OPERATIONS.RETRY,
    repeat: 'no change',
    needs: ['queue', 'id', 'lease_id'],
    takes: ['delay', 'set_aside'],
    takesData: true,
    async run({ queue, id, lease_id: leaseId, delay = 0, set_aside: setAside }, { run, data = LONG_ERROR }) {
      const delayMs = setAside === 'true' ? MAX_WIRE_TTL_S * 1000 : delay;
      return returnAnswer(await run({ kind: 'retry', queue, id, leaseId, delayMs, data: messageIn(data) }));
    },
  }),
  postpone: route('POST', `${QUEUE}/postpone`, {
    code: OPERATIONS.POSTPONE,
    repeat: 'no change',
    needs: ['queue', 'id', 'lease_id'],
    takes: ['delay'],
    async run({ queue, id, lease_id: leaseId, delay: delayMs = 0 }, { run }) {
      return returnAnswer(await run({ kind: 'postpone', queue, id, leaseId, delayMs }));
    },
  }),
  release: route('POST', `${QUEUE}/release`, {
    code: OPERATIONS.RELEASE,
    repeat: 'no change',
    needs: ['queue', 'lease_id'],
    async run({ queue, lease_id: leaseId }, { run }) {
      const outcome = await run({ kind: 'release', queue, leaseId });
      const released = outcome.kind === 'ok';
      return released || outcome.kind === 'unmet' ? success({ released }) : failure(outcome);
    },
  }),
  restore: route('POST', `${QUEUE}/restore`, {
    code: OPERATIONS.RESTORE,
    repeat: 'no change',
    needs: ['queue', 'id'],
    ttl: TTL_RULES.task,
    async run({ queue, id }, { run, untilMs, ttlSeconds }) {
      const outcome = await run({ kind: 'restore', queue, id, ttlSeconds, untilMs });
      if (outcome.kind === 'unmet') return refusal('not_set_aside', NOT_ASIDE);
      return outcome.kind === 'ok' ? success({ restored: true, ttl: ttlSeconds }) : failure(outcome);
    },
  }),
  requeue: route('POST', `${QUEUE}/requeue`, {
    code: OPERATIONS.REQUEUE,
    repeat: 'no change',
    needs: ['queue', 'id', 'attempt_id'],
    async run({ queue, id, attempt_id: attemptId }, { run, untilMs, ttlRange }) {
      const ttlSeconds = Math.min(REQUEUED_TTL_S, ttlRange.maxSeconds);
      const outcome = await run({ kind: 'requeue', queue, id, attemptId, ttlSeconds, untilMs });
      if (outcome.kind === 'ok') return success({ requeued: true, was_requeued: true });
      if (outcome.kind !== 'unmet') return failure(outcome);
      return success({ requeued: false, was_requeued: outcome.why && outcome.why === 'requeued' });
    },
  }),
  task: route('GET', `${QUEUE}/task`, {
    code: OPERATIONS.TASK,
    repeat: 'no change',
    needs: ['queue', 'id'],
    takes: ['wait'],
    async run({ queue, id, wait = 0 }, { run, waitForEnd }) {
      const outcome = await (wait > 0 ? waitForEnd({ queue, id }, wait) : run({ kind: 'get', queue, id }));
      if (outcome.kind === 'unmet') return success({ task: null });
      return outcome.kind === 'task' ? success({ task: statusJson(id, outcome) }) : failure(outcome);
    },
  }),
  cancel: route('POST', `${QUEUE}/cancel`, {
    code: OPERATIONS.CANCEL,
    repeat: 'first result',
    needs: ['queue', 'id'],
    takes: ['request_id'],
    async run({ queue, id, request_id: ownId }, { run, untilMs, requestId: given }) {
      const requestId = ownId ?? idOfCancel(given);
      const outcome = await run({ kind: 'cancel', queue, id, requestId, untilMs });
      if (outcome.kind === 'ok' || outcome.kind === 'unmet') return success({ cancelled: outcome.kind === 'ok' });
      return failure(outcome, unknownText(`request_id=${requestId}`, given));
    },
  }),
  clear: route('POST', `${QUEUE}/clear`, {
    code: OPERATIONS.CLEAR,
    repeat: 'runs again',
    needs: ['queue'],
    takes: ['cursor'],
    async run({ queue, cursor }, { run, untilMs }) {
      if (cursor !== undefined && !isCursor(cursor)) return BAD_CURSOR;
      const outcome = await run({ kind: 'clear', queue, cursor, untilMs });
      if (outcome.kind !== 'cleared') return failure(outcome);
      return success({ cleared: outcome.count, next_cursor: outcome.cursor });
    },
  }),
  queues: route('GET', QUEUES_PATH, {
    code: OPERATIONS.QUEUES,
    repeat: 'no change',
    needs: [],
    takes: ['prefix', 'cursor'],
    async run({ prefix = '', cursor }, { run, scope }) {
      if (cursor !== undefined && !isQueueName(cursor)) return BAD_CURSOR;
      const outcome = await queuesUnder(scope.within('queue-prefix', prefix), cursor, run);
      if (outcome.kind !== 'queues') return failure(outcome);
      const queues = outcome.queues.map((each) => ({
        ...statsJson(each.name, each),
        data_bytes: each.dataBytes,
        bytes: each.bytes,
      }));
      return success({ queues, next_cursor: outcome.cursor });
    },
  }),
  stats: route('GET', QUEUE, {
    code: OPERATIONS.STATS,
    repeat: 'no change',
    needs: ['queue'],
    async run({ queue }, { run }) {
      const outcome = await run({ kind: 'stats', queue });
      return outcome.kind === 'stats' ? success(statsJson(queue, outcome)) : failure(outcome);
    },
  }),
  tasks: route('GET', `${QUEUE}/tasks`, {
    code: OPERATIONS.TASKS,
    repeat: 'no change',
    needs: ['queue'],
    takes: ['state', 'cursor', 'page_size'],
    async run({ queue, state, cursor, page_size: size }, { run }) {
      if (cursor !== undefined && !isTasksCursor(cursor)) return BAD_CURSOR;
      const outcome = await run({ kind: 'tasks', queue, state, cursor, size });
      if (outcome.kind !== 'tasks') return failure(outcome);
      return success({ tasks: outcome.tasks.map(listedJson), next_cursor: outcome.cursor });
    },
  }),
  aside: route('GET', `${QUEUE}/set-aside`, {
    code: OPERATIONS.ASIDE,
    repeat: 'no change',
    needs: ['queue'],
    takes: ['cursor'],
    async run({ queue, cursor }, { run }) {
      if (cursor !== undefined && !isCursor(cursor)) return BAD_CURSOR;
      const outcome = await run({ kind: 'aside', queue, cursor });
      if (outcome.kind !== 'aside') return failure(outcome);
      return success({ tasks: outcome.tasks.map(asideJson), next_cursor: outcome.cursor });
    },
  }),
};

/** The table of calls on counters and queues. HTTP, sessions and the OpenAPI description all use it. */
export const JOB_CALLS = {
  ...SINGLE_CALLS,
  add_many: listOf(
    SINGLE_CALLS.add,
    OPERATIONS.ADD_MANY,
    SINGLE_CALLS.add.takes.filter((name) => name !== 'id' && name !== 'request_id'),
  ),
  done_many: listOf(SINGLE_CALLS.done, OPERATIONS.DONE_MANY, ['lease']),
};

export const JOB_BY_CODE: ReadonlyMap<number, JobRoute> = new Map(
  Object.values(JOB_CALLS).map((call) => [call.code, call]),
);

export const JOB_BY_PATH: ReadonlyMap<string, JobRoute> = new Map(
  Object.values(JOB_CALLS).map((call) => [call.path, call]),
);
