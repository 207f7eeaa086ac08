import type { OnWritten } from '../../cluster/calls/plain-writes.js';
import type { Names } from '../../config/scope.js';
import { OPERATIONS } from '../../contract/session-format.js';
import type { Attempt } from '../../network/http/attempts.js';
import type { Permission } from '../../network/http/client-tokens.js';
import { answerToChange, type ChangeAnswer, OVER_SHARE_TEXT, refusedChange } from '../../network/http/conditions.js';
import { LARGE_VALUE_BYTES } from '../../replication/repair/arrivals.js';
import { type ChangeOutcome, type Condition, KEEP_TTL, type NewValue } from '../../wire/conditional-change.js';
import { isRepeat } from '../../wire/request-id.js';
import type { Core } from '../parts/core.js';
import type { Repeat } from './repeats.js';

/** Seconds, or `KEEP_TTL`. */
export type Ttl = NewValue['ttlSeconds'];

export type CallCore = Pick<Core, 'clock' | 'store' | 'cluster' | 'jobs' | 'thaw'>;

const OTHERS_WAIT: ChangeAnswer = refusedChange(
  'condition_failed',
  'Precondition failed: other clients are waiting for the lock',
);

/** The voters keep no larger value in their registers, so they couldn't restore such a lock. */
const LARGE_LOCK: ChangeAnswer = refusedChange('too_large', "Nothing was changed: a lock's value exceeds 64 KiB");

const NO_ROOM = { full: answerToChange('full'), share: refusedChange('storage_full', OVER_SHARE_TEXT) } as const;

/** Clients get the usual code. The metrics differ, because a full cache is normal and must not raise an alert. */
const CACHE_FULL: ChangeAnswer = {
  ...refusedChange('storage_full', 'Node storage capacity for cache values exceeded'),
  outcome: 'cache_full',
};

interface Call {
  /** The HTTP method on `/v1/data/{key}`. */
  readonly method: string | undefined;
  /** The session codes, from `OPERATIONS`. */
  readonly codes: readonly number[];
  readonly permission: Permission;
  /** What the token's scope is checked against. */
  readonly names: Names;
  /** The call's own HTTP statuses. Any call can also get 307, 401, 403, 429, 500 and 503. */
  readonly statuses: readonly number[];
}

/** Returns a value or its metadata. Every read supports ETags, waiting and quorums. */
export interface ReadCall extends Call {
  readonly kind: 'read';
  readonly names: 'key';
  readonly method: 'GET' | 'HEAD';
  readonly permission: 'read';
  readonly sendsValue: boolean;
}

/** Returns the changes under a prefix. Over HTTP, it has its own route. */
interface WatchCall extends Call {
  readonly kind: 'watch';
  readonly names: 'key-prefix';
  readonly method: undefined;
}

/** Changes a value. Every change accepts a condition. */
export interface ChangeCall extends Call {
  readonly kind: 'change';
  readonly names: 'key';
  readonly permission: 'write';
  readonly repeat: { readonly plain: Repeat; readonly conditional: Repeat };
  readonly takesValue: boolean;
  readonly takesTtl: boolean;
  /**
   * Makes the change, with arguments that have passed their checks. It either returns the outcome or passes it to
   * `onWritten`, which saves plain writes a promise. It takes ownership of `value`, and reads `attempt` at once.
   */
  run(core: CallCore, request: ChangeRequest, onWritten: OnWritten): Promise<ChangeOutcome | ChangeAnswer> | undefined;
}

export interface ChangeRequest {
  readonly call: ChangeCall;
  readonly key: string;
  readonly value: Uint8Array;
  readonly ttl: Ttl;
  readonly condition: Condition | undefined;
  /** The change may break a lock. */
  readonly isForced?: boolean;
  readonly attempt: Attempt;
  /** The client's address, as the rate limiter sees it. */
  readonly address: string;
}

export type ValueCall = ReadCall | WatchCall | ChangeCall;

/**
 * Every call on a value. The fast lane, the router and sessions all take permissions and dispatch from this table.
 * CONTRIBUTING.md shows how to add a call.
 */
export const VALUE_CALLS = {
  get: {
    kind: 'read',
    names: 'key',
    method: 'GET',
    codes: [OPERATIONS.GET, OPERATIONS.WAIT],
    permission: 'read',
    statuses: [200, 304, 400, 404, 412],
    sendsValue: true,
  },
  head: {
    kind: 'read',
    names: 'key',
    method: 'HEAD',
    codes: [OPERATIONS.HEAD],
    permission: 'read',
    statuses: [200, 304, 400, 404, 412],
    sendsValue: false,
  },
  watch: {
    kind: 'watch',
    names: 'key-prefix',
    method: undefined,
    codes: [OPERATIONS.WATCH],
    permission: 'read',
    statuses: [200, 400],
  },
  put: {
    kind: 'change',
    names: 'key',
    method: 'PUT',
    codes: [
      OPERATIONS.PUT,
      OPERATIONS.CHANGE,
      OPERATIONS.CHANGE_KEEPING_EXPIRY,
      OPERATIONS.EXACT_PUT,
      OPERATIONS.EXACT_CHANGE,
    ],
    permission: 'write',
    statuses: [200, 201, 202, 400, 408, 409, 412, 413, 422, 501, 504, 507],
    repeat: { plain: 'runs again', conditional: 'first result' },
    takesValue: true,
    takesTtl: true,
    run: ({ cluster, jobs, store }, { key, value, ttl, condition, isForced, attempt, address }, onWritten) => {
      const { deadline, requestId, mayFailOver } = attempt;
      if (condition?.isLock && value.byteLength > LARGE_VALUE_BYTES) return Promise.resolve(LARGE_LOCK);
      // An earlier attempt may have had its turn, and won.
      if (condition?.isInLine && !isRepeat(requestId) && jobs.turns.mustWait(key, value))
        return Promise.resolve(OTHERS_WAIT);
      const refusal = store.hasFairShare ? store.lackOfRoomFor(address, key, value.byteLength) : undefined;
      if (refusal !== undefined) return Promise.resolve(NO_ROOM[refusal]);
      if (condition !== undefined || ttl === KEEP_TTL) {
        const outcome = cluster.calls.writeIf(key, value, ttl, condition ?? {}, deadline?.untilMs, requestId);
        jobs.turns.tried(key, outcome);
        return outcome;
      }
      const untilMs = deadline?.untilMs;
      cluster.calls.begin({ key, bytes: value, ttlSeconds: ttl, untilMs, mayFailOver, isForced }, onWritten);
      return undefined;
    },
  },
  delete: {
    kind: 'change',
    names: 'key',
    method: 'DELETE',
    codes: [OPERATIONS.DELETE],
    permission: 'write',
    statuses: [200, 400, 404, 408, 409, 412, 422, 501, 504, 507],
    repeat: { plain: 'first result', conditional: 'first result' },
    takesValue: false,
    takesTtl: false,
    run: async ({ cluster, jobs, store }, { key, condition, attempt: { deadline, requestId }, address }) => {
      let refusal: keyof typeof NO_ROOM | undefined;
      const admitsDeletion = (): boolean => {
        refusal = store.hasFairShare ? store.lackOfRoomFor(address, key, 0) : undefined;
        return refusal === undefined;
      };
      const outcome = await cluster.calls.delete(key, condition, deadline?.untilMs, requestId, admitsDeletion);
      if (outcome.kind === 'deleted') jobs.turns.released(outcome.entry);
      return outcome.kind === 'full' && refusal !== undefined ? NO_ROOM[refusal] : outcome;
    },
  },
} as const satisfies Record<string, ValueCall>;

/** A put with `cache=true`. Only the receiving node checks the cache limit, so replicas don't diverge. */
export const CACHE_PUT: ChangeCall = {
  ...VALUE_CALLS.put,
  run: (core, request, onWritten) =>
    core.store.hasRoomForCache(request.key, request.value.byteLength, core.cluster.calls.backend.parent?.parentShare)
      ? VALUE_CALLS.put.run(core, request, onWritten)
      : Promise.resolve(CACHE_FULL),
};

const CALLS: readonly ValueCall[] = Object.values(VALUE_CALLS);

export const CALL_BY_METHOD: ReadonlyMap<string, ReadCall | ChangeCall> = new Map(
  CALLS.flatMap((call) => (call.method === undefined ? [] : [[call.method, call]])),
);

export const CALL_BY_CODE: ReadonlyMap<number, ValueCall> = new Map(
  CALLS.flatMap((call) => call.codes.map((code) => [code, call])),
);
