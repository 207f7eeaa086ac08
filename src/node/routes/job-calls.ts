import { randomUUID } from 'node:crypto';
import { OPERATIONS } from '../../client/session-format.js';
import { type CallOf, type JobCall, type JobOutcome, REFUSALS } from '../../jobs/calls.js';
import type { Taken } from '../../jobs/takes.js';
import type { Permission } from '../http/client-tokens.js';
import { percentDecode } from '../http/request-target.js';
import { asideJson, failure, type JobAnswer, leaseJson, refusal, statsJson, success, taskJson } from './job-answers.js';
import { type Arguments, DEFAULT_ATTEMPTS, type ParameterName, type Signature } from './job-parameters.js';
import { INCREMENT_PATH, QUEUE_PREFIX } from './paths.js';
import { TTL_RULES, type TtlRule } from './ttls.js';

/** What a call can use. */
export interface JobContext {
  readonly data: Uint8Array;
  /** What the node grants under the call's `ttl` rule, or 0 if it has none. */
  readonly ttlSeconds: number;
  run(call: JobCall): Promise<JobOutcome>;
  take(call: CallOf<'take'>, waitMs: number): Promise<Taken>;
}

export interface JobRoute extends Signature {
  readonly kind: 'job';
  readonly method: 'GET' | 'POST';
  /** With `{queue}` for the queue's name. */
  readonly path: string;
  /** The session code, from `OPERATIONS`. */
  readonly code: number;
  readonly permission: Permission;
  readonly takesData?: true;
  readonly ttl?: TtlRule;
  run(args: Partial<Arguments>, context: JobContext): Promise<JobAnswer>;
}

function route<const Needs extends Signature['needs'], Takes extends Exclude<ParameterName, TtlRule['name']> = never>(
  method: JobRoute['method'],
  path: string,
  call: Pick<JobRoute, 'code' | 'takesData' | 'ttl'> & {
    readonly needs: Needs;
    readonly takes?: readonly Takes[];
    run(
      args: Pick<Arguments, Needs[number]> & Partial<Pick<Arguments, Takes>>,
      context: JobContext,
    ): Promise<JobAnswer>;
  },
): JobRoute {
  const permission = method === 'GET' ? 'read' : 'write';
  const takes = [...(call.takes ?? []), ...(call.ttl ? [call.ttl.name] : [])];
  return { kind: 'job', method, path, permission, ...call, takes, run: call.run as JobRoute['run'] };
}

const QUEUE = `${QUEUE_PREFIX}{queue}`;

const NOT_A_NUMBER = 'Nothing was changed: the value is not a whole number in decimal, or is beyond 2^53';
const BEYOND_RANGE = `Nothing was changed: a counter must stay within ±${Number.MAX_SAFE_INTEGER}`;
const UNKNOWN_COUNT = 'Outcome unknown: the call may have counted. If you repeat it, it may count twice';
const NOT_ASIDE = 'Nothing was changed: no task with this id is set aside';

/** The table of calls on counters and queues. HTTP, sessions and the OpenAPI description all use it. */
export const JOB_CALLS = {
  increment: route('POST', INCREMENT_PATH, {
    code: OPERATIONS.INCREMENT,
    needs: ['key'],
    takes: ['by', 'limit'],
    ttl: TTL_RULES.counter,
    async run({ key, by = 1, limit }, { run, ttlSeconds }) {
      const outcome = await run({ kind: 'increment', key, steps: [{ by, limit, ttlSeconds }] });
      if (outcome.kind === 'not-a-number') return refusal(422, NOT_A_NUMBER);
      if (outcome.kind !== 'counted' || outcome.counts[0] === undefined) return failure(outcome, UNKNOWN_COUNT);
      const { value, refusal: why } = outcome.counts[0];
      if (why === REFUSALS.range) return refusal(422, BEYOND_RANGE);
      const json = {
        value,
        counted: why === undefined,
        expires_in: Math.max(1, Math.ceil(outcome.leftMs / 1000)),
        ttl: ttlSeconds,
      };
      return json.counted ? success(json) : { ...success(json, 409), retryAfter: json.expires_in };
    },
  }),
  add: route('POST', `${QUEUE}/add`, {
    code: OPERATIONS.ADD,
    needs: ['queue'],
    takes: ['delay', 'id', 'max_attempts', 'request_id'],
    ttl: TTL_RULES.task,
    takesData: true,
    async run(args, { run, data, ttlSeconds }) {
      const { queue, delay: delayMs = 0, max_attempts: maxAttempts = DEFAULT_ATTEMPTS } = args;
      const { request_id: requestId = randomUUID(), id = requestId } = args;
      if (delayMs >= ttlSeconds * 1000)
        return refusal(400, `Invalid delay: must be shorter than the task's TTL of ${ttlSeconds} seconds`);
      const outcome = await run({ kind: 'add', queue, id, requestId, data, ttlSeconds, delayMs, maxAttempts });
      if (outcome.kind !== 'added')
        return failure(outcome, `Outcome unknown: repeat the call with request_id=${requestId}`);
      return success({ id, added: outcome.isNew, ttl: ttlSeconds }, outcome.isNew ? 201 : 200);
    },
  }),
  take: route('POST', `${QUEUE}/take`, {
    code: OPERATIONS.TAKE,
    needs: ['queue'],
    takes: ['wait', 'lease_id'],
    ttl: TTL_RULES.lease,
    async run({ queue, wait = 0, lease_id: leaseId = randomUUID() }, { take, ttlSeconds }) {
      const { outcome, waitedMs } = await take({ kind: 'take', queue, leaseId, leaseSeconds: ttlSeconds }, wait);
      const task = outcome.kind === 'empty' ? null : taskJson(outcome.entry, waitedMs);
      if (task === undefined) return failure(outcome, `Outcome unknown: repeat the call with lease_id=${leaseId}`);
      return success({ task });
    },
  }),
  renew: route('POST', `${QUEUE}/renew`, {
    code: OPERATIONS.RENEW,
    needs: ['queue', 'id', 'lease_id'],
    ttl: TTL_RULES.lease,
    async run({ queue, id, lease_id: leaseId }, { run, ttlSeconds }) {
      const outcome = await run({ kind: 'renew', queue, id, leaseId, leaseSeconds: ttlSeconds });
      const lease = leaseJson(outcome.entry);
      return lease === undefined ? failure(outcome) : success(lease);
    },
  }),
  done: route('POST', `${QUEUE}/done`, {
    code: OPERATIONS.DONE,
    needs: ['queue', 'id', 'lease_id'],
    async run({ queue, id, lease_id: leaseId }, { run }) {
      const outcome = await run({ kind: 'done', queue, id, leaseId });
      return outcome.kind === 'ok' ? success({ done: true }) : failure(outcome);
    },
  }),
  retry: route('POST', `${QUEUE}/retry`, {
    code: OPERATIONS.RETRY,
    needs: ['queue', 'id', 'lease_id'],
    takes: ['delay'],
    async run({ queue, id, lease_id: leaseId, delay: delayMs = 0 }, { run }) {
      const outcome = await run({ kind: 'retry', queue, id, leaseId, delayMs });
      return outcome.kind === 'ok' ? success({ set_aside: outcome.isSetAside }) : failure(outcome);
    },
  }),
  release: route('POST', `${QUEUE}/release`, {
    code: OPERATIONS.RELEASE,
    needs: ['queue', 'lease_id'],
    async run({ queue, lease_id: leaseId }, { run }) {
      const outcome = await run({ kind: 'release', queue, leaseId });
      const released = outcome.kind === 'ok';
      return released || outcome.kind === 'unmet' ? success({ released }) : failure(outcome);
    },
  }),
  restore: route('POST', `${QUEUE}/restore`, {
    code: OPERATIONS.RESTORE,
    needs: ['queue', 'id'],
    async run({ queue, id }, { run }) {
      const outcome = await run({ kind: 'restore', queue, id });
      if (outcome.kind === 'unmet') return refusal(409, NOT_ASIDE);
      return outcome.kind === 'ok' ? success({ restored: true }) : failure(outcome);
    },
  }),
  stats: route('GET', QUEUE, {
    code: OPERATIONS.STATS,
    needs: ['queue'],
    async run({ queue }, { run }) {
      const outcome = await run({ kind: 'stats', queue });
      return outcome.kind === 'stats' ? success(statsJson(queue, outcome)) : failure(outcome);
    },
  }),
  aside: route('GET', `${QUEUE}/set-aside`, {
    code: OPERATIONS.ASIDE,
    needs: ['queue'],
    takes: ['cursor'],
    async run({ queue, cursor }, { run }) {
      const outcome = await run({ kind: 'aside', queue, cursor });
      if (outcome.kind !== 'aside') return failure(outcome);
      return success({ tasks: outcome.tasks.map(asideJson), next_cursor: outcome.cursor });
    },
  }),
};

export const JOB_BY_CODE: ReadonlyMap<number, JobRoute> = new Map(
  Object.values(JOB_CALLS).map((call) => [call.code, call]),
);

export const JOB_BY_PATH: ReadonlyMap<string, JobRoute> = new Map(
  Object.values(JOB_CALLS).map((call) => [call.path, call]),
);

/** Finds the call for a request's path, and the queue that the path names. */
export function jobAt(path: string): { readonly call: JobRoute | undefined; readonly subject?: string } {
  if (!path.startsWith(QUEUE_PREFIX)) return { call: JOB_BY_PATH.get(path) };
  const [name = '', ...rest] = path.slice(QUEUE_PREFIX.length).split('/');
  return { call: JOB_BY_PATH.get([`${QUEUE_PREFIX}{queue}`, ...rest].join('/')), subject: percentDecode(name) ?? name };
}
