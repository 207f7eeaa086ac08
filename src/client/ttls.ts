import { MAX_WIRE_TTL_S } from '../basics/limits.js';
import { EXACT_PREFIX, parseLifetime } from '../contract/http-api.js';
import { KEEP_TTL } from '../wire/conditional-change.js';
import { notADuration } from './arguments.js';
import { BadUsage, Refused } from './errors.js';
import type { TtlOptions } from './types.js';

// How every call asks for a TTL, and reports that the node granted a different one.

type ExactTtl = `${typeof EXACT_PREFIX}${number}`;

/** A TTL as it is sent: seconds, exact seconds, `keep`, or `undefined` for the node's default. */
export type AskedTtl = number | ExactTtl | typeof KEEP_TTL | undefined;

/** Rounds a TTL up to whole seconds, the only form upstream nodes accept. Throws `BadUsage` if it is invalid. */
export function lifetime(ttl: unknown, name = 'ttl'): number {
  if (ttl === KEEP_TTL)
    throw new BadUsage(`option '${name}' must be a duration here; only the 'ttl' of replace and update can be 'keep'`);
  if (typeof ttl === 'string') return Math.min(parseLifetime(ttl) ?? notADuration(name, ttl), MAX_WIRE_TTL_S);
  if (typeof ttl !== 'number' || !Number.isFinite(ttl) || ttl <= 0) return notADuration(name, ttl);
  // Round to milliseconds first, so that a floating-point error doesn't add a second.
  return Math.min(Math.ceil(Math.round(ttl * 1000) / 1000) || 1, MAX_WIRE_TTL_S);
}

export function optionalLifetime(name: string, duration: unknown): number | undefined {
  return duration === undefined ? undefined : lifetime(duration, name);
}

/** Returns the option `exactTtl`, or else the setting of the client or queue. */
export function wantsExact<T extends boolean | undefined>({ exactTtl }: TtlOptions, byDefault: T): boolean | T {
  if (exactTtl === undefined || typeof exactTtl === 'boolean') return exactTtl ?? byDefault;
  throw new BadUsage("option 'exactTtl' must be true or false; pass the duration as usual");
}

export function askedTtl(name: string, duration: unknown, exactly: boolean): AskedTtl {
  const seconds = optionalLifetime(name, duration);
  return exactly && seconds !== undefined ? `${EXACT_PREFIX}${seconds}` : seconds;
}

/** Like `askedTtl`, for a write that replaces a value and can therefore keep its expiry. */
export function askedTtlOrKeep(ttl: unknown, exactly: boolean): AskedTtl {
  return ttl === KEEP_TTL ? ttl : askedTtl('ttl', ttl, exactly);
}

export function isExact(ttl: AskedTtl): ttl is ExactTtl {
  return typeof ttl === 'string' && ttl !== KEEP_TTL;
}

export function secondsIn(ttl: AskedTtl): number | undefined {
  if (isExact(ttl)) return Number(ttl.slice(EXACT_PREFIX.length));
  return ttl === KEEP_TTL ? undefined : ttl;
}

/** Upstream nodes adjust a TTL to their limits instead of refusing it. */
export function checkExact(key: string, asked: AskedTtl, given: number): void {
  if (!isExact(asked) || secondsIn(asked) === given) return;
  const message = `the node stored ${JSON.stringify(key)} for ${given} s instead of exactly ${secondsIn(asked)} s`;
  throw new Refused(`${message} (upstream nodes have no exact TTLs)`, 400, 'option_ignored');
}

/** The subject of each kind of warning. */
const SUBJECTS = {
  value: 'stored',
  counter: 'keeps the counter',
  task: 'keeps the task',
  result: 'keeps the outcome of the task',
  attempt: 'lets a worker run the task',
  lease: 'leased the task',
} as const;

/** Warns if a node has adjusted a TTL, because few programs look at the result of a call. */
export class TtlWarnings {
  readonly #warn: (message: string) => void;
  /** Each kind of call warns once about each of the two limits. */
  readonly #reported = new Set<string>();

  constructor(warn: (message: string) => void) {
    this.#warn = warn;
  }

  check(kind: keyof typeof SUBJECTS, name: string, ttl: AskedTtl, given: number): void {
    const asked = secondsIn(ttl);
    if (asked === undefined || asked === given) return;
    const limit = given > asked ? '--min-ttl' : '--max-ttl';
    if (this.#reported.has(kind + limit)) return;
    this.#reported.add(kind + limit);
    const subject = `${SUBJECTS[kind]} ${JSON.stringify(name)}`;
    this.#warn(`the node ${subject} for ${given} s instead of ${asked} s because of its ${limit}`);
  }
}
