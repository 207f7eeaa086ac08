import { reasonIn } from '../doubt.js';
import { BadUsage, ClientError, isPassing, KeysNotChanged, OutcomeUnknown, withCode } from '../errors.js';
import type { KeyValues } from '../types.js';
import type { WriteOrder } from './write-order.js';

/** Keeps a long call from flooding the nodes, also if its keys have to go alone. */
const KEYS_AT_ONCE = 256;

const DONE = { write: 'written', delete: 'deleted' } as const;

/** One key of `putMany` or `deleteMany`. */
export interface KeyChange<Result> {
  readonly key: string;
  /** Settles when the value is encoded. */
  readonly prepared?: Promise<unknown>;
  run(): Promise<Result>;
}

/** Checks the argument of `putMany`. If a key comes twice, its last value counts. */
export function valuesIn(values: KeyValues): Map<string, unknown> {
  const form = "putMany takes an object, a Map or a list of pairs, as in putMany({ a: 'text' })";
  if (typeof values !== 'object' || values === null) throw new BadUsage(form);
  const pairs = Symbol.iterator in values ? [...values] : Object.entries(values);
  if (!pairs.every((pair) => Array.isArray(pair) && pair.length === 2 && typeof pair[0] === 'string'))
    throw new BadUsage(form);
  return new Map(pairs);
}

/** Checks the argument of `deleteMany`, and drops repeated keys. */
export function keysIn(keys: readonly string[]): string[] {
  if (!Array.isArray(keys) || !keys.every((key) => typeof key === 'string'))
    throw new BadUsage("deleteMany takes an array of keys, as in deleteMany(['a', 'b'])");
  return [...new Set(keys)];
}

/**
 * Runs changes in groups. The changes of a group start in one tick, so that they share requests. Every key takes its
 * place in the order of writes at once, so later calls can't overtake it.
 */
export async function changeMany<Result>(
  order: WriteOrder,
  verb: keyof typeof DONE,
  changes: readonly KeyChange<Result>[],
  signal: AbortSignal | undefined,
): Promise<Map<string, Result>> {
  const groups: Promise<PromiseSettledResult<Result>[]>[] = [];
  for (let at = 0; at < changes.length; at += KEYS_AT_ONCE) {
    const group = changes.slice(at, at + KEYS_AT_ONCE);
    const encoded = Promise.allSettled(group.map(({ prepared }) => prepared));
    const ready = Promise.all([groups.at(-1), encoded]).then(([before]) => before && outageIn(before));
    const start = async (change: KeyChange<Result>): Promise<Result> => {
      const outage = await ready;
      if (outage !== undefined) throw outage;
      return change.run();
    };
    groups.push(Promise.allSettled(group.map((change) => order.run(verb, change.key, signal, () => start(change)))));
  }
  const outcomes = (await Promise.all(groups)).flat();
  const results = new Map<string, Result>();
  const errors = new Map<string, Error>();
  for (const [at, outcome] of outcomes.entries()) {
    const { key } = changes[at] as KeyChange<Result>;
    if (outcome.status === 'fulfilled') results.set(key, outcome.value);
    else errors.set(key, outcome.reason);
  }
  const [first] = errors;
  if (first === undefined) return results;
  signal?.throwIfAborted();
  const [key, cause] = first;
  const were = [...errors.values()].some((error) => error instanceof OutcomeUnknown) ? 'may not have been' : 'were not';
  const message = `${errors.size} of ${changes.length} keys ${were} ${DONE[verb]}, such as '${key}': ${reasonIn(cause)}`;
  throw new KeysNotChanged(message, results, errors, { cause });
}

class NotSent extends ClientError {}

/** If a whole group has failed for a reason that isn't the keys' own, the next one would only take as long to fail. */
function outageIn(outcomes: readonly PromiseSettledResult<unknown>[]): ClientError | undefined {
  const errors: unknown[] = outcomes.map((outcome) => outcome.status === 'rejected' && outcome.reason);
  const [cause] = errors;
  if (!(cause instanceof ClientError) || !errors.every(isPassing)) return undefined;
  if (cause instanceof NotSent) return cause;
  const error = new NotSent(`not sent, because the keys before it failed: ${cause.message}`, { cause });
  return withCode(error, 'unavailable');
}
