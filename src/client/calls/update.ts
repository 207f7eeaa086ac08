import { KEEP_TTL } from '../../gossip/voting/outcomes.js';
import { type AskedTtl, dataPath, lifetime, lifetimeOrKeep } from '../arguments.js';
import { canShareWork } from '../connection/platform.js';
import { BadUsage, Busy } from '../errors.js';
import { IF_ABSENT } from '../session-format.js';
import { onAbort, pause, secondsText, within } from '../time.js';
import type { Decided, Entry, Updated, UpdateOptions, Updater } from '../types.js';

/**
 * After a lost race, a call waits a random time of up to twice as long as its attempt took. The range doubles with each
 * loss, up to these limits. Measuring in attempts suits both fast and slow networks.
 */
const MAX_BACKOFF_ATTEMPTS = 32;
const MAX_BACKOFF_MS = 1000;

/** The status of the `Busy` error for a call that ran out of time. */
const CONFLICT = 409;

/** The calls that updates are built from. */
export interface UpdateCalls {
  /** A quorum read. */
  read(key: string, signal: AbortSignal | undefined, timeoutMs: number): Promise<Entry | undefined>;
  /** A conditional write. Returns `undefined` only if the write certainly had no effect. */
  write(
    key: string,
    value: unknown,
    ttl: AskedTtl,
    condition: string,
    signal: AbortSignal | undefined,
  ): Promise<Decided | undefined>;
}

/** The running updates of one key. */
interface Queue {
  /** Resolves when all calls so far have ended. */
  last: Promise<unknown>;
  /** When a call last succeeded, on the monotonic clock. */
  movedMs: number;
}

interface UpdateCall<T> {
  readonly key: string;
  readonly fn: Updater<T>;
  readonly ttl: AskedTtl;
  readonly initialTtl: AskedTtl;
  readonly signal: AbortSignal | undefined;
}

/**
 * Runs the `update` calls of one client. Calls for the same key take turns. If they raced, only one could win each
 * round, and n calls would need n² requests.
 */
export class Updates {
  readonly #calls: UpdateCalls;
  readonly #timeoutMs: number;
  /** Has an entry for each key with a running call. */
  readonly #queues = new Map<string, Queue>();

  constructor(calls: UpdateCalls, timeoutMs: number) {
    this.#calls = calls;
    this.#timeoutMs = timeoutMs;
  }

  async run<T>(key: string, fn: Updater<T>, options: UpdateOptions): Promise<Updated<T> | undefined> {
    const call = checked(key, fn, options);
    const startMs = performance.now();
    const queue = this.#queues.get(key) ?? { last: Promise.resolve(), movedMs: startMs };
    const before = queue.last;
    // A waiting call needs no timer, because the calls ahead of it time out first.
    const result = unlessAborted(before, call.signal).then(async () => {
      // The timeout restarts whenever the queue moves, so a burst of calls doesn't fail just because it is long.
      const updated = await this.#retry(call, Math.max(startMs, queue.movedMs) + this.#timeoutMs);
      queue.movedMs = performance.now();
      return updated;
    });
    const last: Promise<unknown> = Promise.allSettled([before, result]).then(() => {
      if (this.#queues.get(key)?.last === last) this.#queues.delete(key);
    });
    queue.last = last;
    if (canShareWork()) this.#queues.set(key, queue);
    return result;
  }

  async #retry<T>(call: UpdateCall<T>, endMs: number): Promise<Updated<T> | undefined> {
    const { key, signal } = call;
    let why = "this client's earlier updates of the key did not finish";
    for (let losses = 1; performance.now() < endMs; losses++) {
      const startMs = performance.now();
      const entry = await this.#calls.read(key, signal, endMs - startMs);
      const readMs = performance.now() - startMs;
      const value = await this.#apply(call, entry, endMs);
      if (value === undefined) return undefined;
      const writeStartMs = performance.now();
      // The deadline doesn't interrupt a write, because its outcome would then be unknown.
      const written = await (entry === undefined
        ? this.#calls.write(key, value, call.initialTtl, IF_ABSENT, signal)
        : this.#calls.write(key, value === entry ? entry.bytes() : value, call.ttl, entry.version, signal));
      if (written !== undefined) return { ...written, value };
      why = 'other clients kept changing it';
      const attemptMs = readMs + performance.now() - writeStartMs;
      const backoffMs =
        Math.random() * Math.min(attemptMs * Math.min(2 ** losses, MAX_BACKOFF_ATTEMPTS), MAX_BACKOFF_MS);
      // Stop if another attempt wouldn't fit. A read that is cut short would blame the node.
      if (performance.now() + backoffMs + 2 * attemptMs >= endMs) break;
      await pause(backoffMs, signal);
    }
    throw this.#timedOut(key, why);
  }

  /** Stops waiting for the caller's function at the deadline, so that it can't block the key's queue forever. */
  #apply<T>({ key, fn, signal }: UpdateCall<T>, entry: Entry | undefined, endMs: number): Promise<T | undefined> {
    return within(endMs - performance.now(), signal, (limited) =>
      unlessAborted(Promise.resolve(fn(entry)), limited).catch((error: unknown) => {
        throw limited.aborted && !signal?.aborted ? this.#timedOut(key, 'its function did not finish') : error;
      }),
    );
  }

  #timedOut(key: string, why: string): Busy {
    const message = `did not update '${key}' within the ${secondsText(this.#timeoutMs)} timeout: ${why}`;
    return new Busy(message, CONFLICT, Number.POSITIVE_INFINITY);
  }
}

function checked<T>(key: string, fn: Updater<T>, { ttl = KEEP_TTL, initialTtl, signal }: UpdateOptions): UpdateCall<T> {
  dataPath(key);
  if (typeof fn !== 'function')
    throw new BadUsage(
      'the second argument of update must be a function that takes the entry and returns the new value',
    );
  const asked = lifetimeOrKeep(ttl);
  const fallback = asked === KEEP_TTL ? undefined : asked;
  return {
    key,
    fn,
    ttl: asked,
    initialTtl: initialTtl === undefined ? fallback : lifetime(initialTtl, 'initialTtl'),
    signal,
  };
}

/** Settles like `promise`, but rejects with the abort reason as soon as `signal` aborts. */
function unlessAborted<T>(promise: Promise<T>, signal: AbortSignal | undefined): Promise<T> {
  return new Promise((resolve, reject) => {
    if (signal?.aborted) reject(signal.reason);
    const forget = onAbort(signal, () => reject(signal?.reason));
    promise.finally(forget).then(resolve, reject);
  });
}
