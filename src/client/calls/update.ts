import { IF_ABSENT } from '../../contract/session-format.js';
import { fullJitterMs } from '../../ports/backoff.js';
import { KEEP_TTL } from '../../wire/conditional-change.js';
import { dataPath } from '../arguments.js';
import { BadUsage } from '../errors.js';
import { pause, platformRng, unlessAborted, within } from '../time.js';
import { type AskedTtl, askedTtl, askedTtlOrKeep } from '../ttls.js';
import type { Entry, Updated, UpdateOptions, Updater } from '../types.js';
import { type ChangeMarks, type Changes, marksOf } from './conditional.js';
import type { Values } from './values.js';
import type { SharedRead, WriteOrder, WriteTurn } from './write-order.js';

/**
 * After a lost race, a call waits a random time of up to twice as long as its attempt took. The range doubles with each
 * loss, up to these limits. Measuring in attempts suits both fast and slow networks.
 */
const MAX_BACKOFF_ATTEMPTS = 32;
const MAX_BACKOFF_MS = 1000;

interface UpdateCall<T> {
  readonly key: string;
  readonly fn: Updater<T>;
  readonly ttl: AskedTtl;
  readonly initialTtl: AskedTtl;
  readonly marks: ChangeMarks;
  readonly signal: AbortSignal | undefined;
}

/**
 * Runs the `update` calls of one client. If an update writes nothing, the updates that were already waiting reuse its
 * read. So a rate limiter that is over its limit needs one round trip for its whole line.
 *
 * An update that follows a write reads again. That read is the only gap in which another client can win the key.
 */
export class Updates {
  readonly #values: Values;
  readonly #changes: Changes;
  readonly #order: WriteOrder;
  #lastCall = 0;

  constructor(values: Values, changes: Changes, order: WriteOrder) {
    this.#values = values;
    this.#changes = changes;
    this.#order = order;
  }

  run<T>(key: string, fn: Updater<T>, options: UpdateOptions): Promise<Updated<T> | undefined> {
    const call = checked(key, fn, options);
    const number = ++this.#lastCall;
    return this.#order.run('update', key, call.signal, (turn) =>
      this.#retry(call, turn, number <= (turn.handed?.lastCall ?? 0) ? turn.handed : undefined),
    );
  }

  async #read({ key, signal }: UpdateCall<unknown>, timeoutMs: number): Promise<SharedRead> {
    const lastCall = this.#lastCall;
    const answer = await this.#values.askOne('GET', key, { quorum: true, signal, timeoutMs });
    return { lastCall, entry: () => this.#values.decode(key, { ...answer, bytes: new Uint8Array(answer.bytes) }) };
  }

  async #retry<T>(
    call: UpdateCall<T>,
    turn: WriteTurn,
    shared: SharedRead | undefined,
  ): Promise<Updated<T> | undefined> {
    const { key, signal } = call;
    const { endMs } = turn;
    for (let losses = 1; losses === 1 || performance.now() < endMs; losses++) {
      const startMs = performance.now();
      const read = (losses === 1 && shared) || (await this.#read(call, endMs - startMs));
      const entry = await read.entry();
      const readMs = performance.now() - startMs;
      const value = await this.#order.yielding(key, turn, () => this.#apply(call, entry, endMs));
      if (value === undefined) return void turn.handOn(read);
      const writeStartMs = performance.now();
      const body = await this.#values.encode(key, entry !== undefined && value === entry ? entry.bytes() : value);
      const [ttl, condition] = entry === undefined ? [call.initialTtl, IF_ABSENT] : [call.ttl, entry.version];
      // The deadline doesn't interrupt a write, because its outcome would then be unknown.
      const written = await this.#changes.write({ key, body, ttl, condition, signal, ...call.marks });
      if (written !== undefined) return { ...written, value };
      const attemptMs = readMs + performance.now() - writeStartMs;
      const capMs = Math.min(attemptMs * MAX_BACKOFF_ATTEMPTS, MAX_BACKOFF_MS);
      const backoffMs = fullJitterMs(platformRng, losses, { baseMs: attemptMs, capMs });
      // Stop if another attempt wouldn't fit. A read that is cut short would blame the node.
      if (performance.now() + backoffMs + 2 * attemptMs >= endMs) break;
      await pause(backoffMs, signal);
    }
    throw this.#order.timedOut('update', key, 'other clients kept changing it');
  }

  /** Stops waiting for the caller's function at the deadline, so that it can't block the key's queue forever. */
  #apply<T>({ key, fn, signal }: UpdateCall<T>, entry: Entry | undefined, endMs: number): Promise<T | undefined> {
    return within(endMs - performance.now(), signal, (limited) =>
      unlessAborted(Promise.resolve(fn(entry)), limited).catch((error: unknown) => {
        throw limited.aborted && !signal?.aborted
          ? this.#order.timedOut('update', key, 'its function did not finish')
          : error;
      }),
    );
  }
}

function checked<T>(
  key: string,
  fn: Updater<T>,
  { ttl = KEEP_TTL, initialTtl, exactTtl = true, hold = false, force, signal }: UpdateOptions,
): UpdateCall<T> {
  dataPath(key);
  if (typeof fn !== 'function')
    throw new BadUsage(
      'the second argument of update must be a function that takes the entry and returns the new value',
    );
  const asked = askedTtlOrKeep(ttl, exactTtl);
  const fallback = asked === KEEP_TTL ? undefined : asked;
  return {
    key,
    fn,
    ttl: asked,
    marks: marksOf({ hold, force }),
    initialTtl: initialTtl === undefined ? fallback : askedTtl('initialTtl', initialTtl, exactTtl),
    signal,
  };
}
