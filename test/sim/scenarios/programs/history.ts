import type { World } from '../../world/world.js';
import { type Call, firstImpossible, type State, type Step } from './model.js';
import type { Program } from './program.js';

/** No part of a client or node repeats a call that ends sooner. */
const QUICK_MS = 100;
/** The stores make up to five attempts. */
const MAX_REPEATS = 4;
/** A node that is down refuses calls at once, and each failed call weakens the check. */
const BACKOFF_MS = 700;
const SHOWN_CALLS = 14;

export const NO_THROW = "a minority's failure makes no call throw";

/** The Keyv store doesn't throw. It misses rather than wait for a failover. */
export const CACHE_MISS = 'the read failed, so the store missed';

/** What a call does in the sequential model. */
export interface Rule<Result> {
  /** The state after the call. Reads have none. */
  readonly effect?: Step;
  /** Whether the call may return this result in this state. */
  readonly fits?: (state: State, result: Result, ended: Ended<Result>) => boolean;
  /** Set if several attempts may take effect before the call returns. */
  readonly repeats?: boolean;
  /** Whether the result promises nothing, like an error. */
  readonly isUnsure?: (result: Result) => boolean;
}

export interface Ended<Result> extends Pick<Call, 'text' | 'startMs' | 'endMs'> {
  readonly result: Result | undefined;
  readonly hasFailed: boolean;
  /** Set if the call threw `OutcomeUnknown`. */
  readonly isUnknown?: boolean;
  readonly mayBeRepeated: boolean;
}

/** Makes a public call, and records its times and result. */
export async function timed<Result>(
  program: Program,
  name: string,
  call: () => Promise<Result>,
): Promise<Ended<Result>> {
  const { world, code } = program;
  // The pause orders this call after the program's previous call.
  await world.clock.sleep(0.01);
  const startMs = world.elapsedMs;
  const end = (said: string, hasFailed: boolean, result?: Result): Ended<Result> => {
    const text = `${program.name} ${name}: ${said}`;
    const endMs = world.elapsedMs;
    world.count(hasFailed ? 'calls that threw' : 'calls that returned');
    world.note('call', `${text} after ${(endMs - startMs).toFixed(0)} ms`);
    return { text, startMs, endMs, result, hasFailed, mayBeRepeated: endMs - startMs >= QUICK_MS };
  };
  try {
    const result = await call();
    return end(JSON.stringify(result), false, result);
  } catch (error) {
    if (!code.errors.isPassing(error)) throw error;
    const ended = end(String(error), true);
    if (program.expectsSuccess && (error as Error).message !== CACHE_MISS) world.violated(NO_THROW, ended.text);
    await world.clock.sleep(BACKOFF_MS);
    return { ...ended, isUnknown: error instanceof code.errors.OutcomeUnknown };
  }
}

/** The calls on one key or task. */
export class History {
  readonly key: string;
  readonly #calls: Call[] = [];

  constructor(key: string) {
    this.key = key;
  }

  async call<Result>(
    program: Program,
    name: string,
    call: () => Promise<Result>,
    rule: Rule<Result>,
  ): Promise<Ended<Result>> {
    const ended = await timed(program, `${this.key} ${name}`, call);
    this.add(ended, rule);
    return ended;
  }

  /** A call that has returned a result is over. A call that threw may take effect at any later time, or never. */
  add<Result>(ended: Ended<Result>, { effect, fits, repeats, isUnsure }: Rule<Result>): void {
    const result = ended.result as Result;
    if (effect && repeats && ended.mayBeRepeated) this.allow(ended, effect, MAX_REPEATS);
    if (ended.hasFailed || isUnsure?.(result)) {
      if (effect) this.allow({ ...ended, endMs: Number.POSITIVE_INFINITY }, effect);
      return;
    }
    const step: Step = (state) => {
      if (fits?.(state, result, ended) === false) return undefined;
      return effect ? effect(state) : state;
    };
    this.#calls.push({ ...ended, step });
  }

  /** Allows a step to happen during the call, up to so many times. */
  allow(during: Omit<Call, 'step'>, step: Step, times = 1): void {
    for (let count = 0; count < times; count++) this.#calls.push({ ...during, step, isOptional: true });
  }

  check(world: World, invariant: string): void {
    const found = firstImpossible(this.#calls);
    if (found === undefined) return;
    const { call, states } = found;
    const lines = new Set(this.#calls.filter(({ startMs }) => startMs <= call.endMs).map(lineOf));
    const verdict = `${lineOf(call)} fits none of the states ${JSON.stringify(states)}. The last calls:`;
    world.violated(invariant, [verdict, ...[...lines].slice(-SHOWN_CALLS)].join('\n    '));
  }
}

function lineOf({ text, startMs, endMs }: Call): string {
  return `${(startMs / 1000).toFixed(3)}-${(endMs / 1000).toFixed(3)} ${text}`;
}
