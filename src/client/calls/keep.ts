import type { RequestBody } from '../arguments.js';
import { type Closers, DISPOSE } from '../closing.js';
import type { NodeRequest } from '../connection/node-request.js';
import type { Nodes } from '../connection/nodes.js';
import { unconfirmedAfter } from '../doubt.js';
import { isPassing, mayPassSoon, Unconfirmed } from '../errors.js';
import { laterOn, onAbort, pause, stopwatch } from '../time.js';
import type { Presence } from '../types.js';
import { ROUND_MS, untilContact } from '../waiting.js';

/**
 * How many times a value is renewed per TTL, and how many attempts each renewal gets. This lets several attempts fail
 * before the value expires.
 */
export const RENEWALS = 3;
export const ATTEMPTS = 4;

type Limits = Pick<NodeRequest, 'signal' | 'timeoutMs'>;

/** A value to keep, and the way to write it. */
export interface Kept {
  readonly key: string;
  body(): Promise<RequestBody>;
  /** Returns the TTL that the node granted, in seconds. */
  put(body: RequestBody, limits: Limits): Promise<number>;
  /** Reports that `stop` has interrupted a write. `ttl` is the previous write's TTL, or 0. */
  abandoned(ttl: number): void;
  /** Reports the TTL that the value has after each renewal. */
  granted(ttl: number): void;
  /** Reports that renewals fail, once until one succeeds again. */
  failed(error: unknown): void;
  /** `close()` waits for the first write, so that write must then stop trying. */
  isClosing(): boolean;
}

/** Renews a value in the background, with plain writes. */
class Keeper {
  /** The TTL of the last write, in seconds. */
  ttl = 0;
  /** Whether a failed write may have taken effect. */
  mayBeStored = false;
  readonly #kept: Kept;
  readonly #stopped = new AbortController();
  #periodMs = 0;
  #sinceWritten = stopwatch();
  #hasReported = false;
  #isWriting = false;
  #cancel = () => {};

  constructor(kept: Kept) {
    this.#kept = kept;
  }

  stop(reason: unknown): void {
    this.#cancel();
    // The write reports its own end only later, and the caller may delete the key right now.
    if (this.#isWriting) this.#kept.abandoned(this.ttl);
    this.#stopped.abort(reason);
  }

  /** Writes the first value. Like a wait without a deadline, it outlasts an outage that starts with a stall. */
  async start(nodes: Nodes): Promise<void> {
    const { signal } = this.#stopped;
    for (let hasStalled = false; ; await pause(ROUND_MS, signal)) {
      try {
        return await untilContact(nodes, signal, (timeoutMs) => this.#write(timeoutMs));
      } catch (error) {
        hasStalled ||= nodes.isStall(error);
        if (signal.aborted || this.#kept.isClosing() || !(hasStalled && mayPassSoon(error))) throw error;
        if (this.#sinceWritten() >= nodes.timeoutMs) this.#report(error);
      }
    }
  }

  /** Writes the value and schedules the next renewal. */
  async #write(timeoutMs: number | undefined): Promise<void> {
    const body = await this.#kept.body();
    this.#isWriting = true;
    try {
      this.#written(await this.#kept.put(body, { signal: this.#stopped.signal, timeoutMs }));
    } catch (error) {
      this.mayBeStored ||= error instanceof Unconfirmed;
      throw error;
    } finally {
      this.#isWriting = false;
    }
  }

  #written(ttl: number): void {
    this.ttl = ttl;
    this.#sinceWritten = stopwatch();
    this.#hasReported = false;
    this.#periodMs = (ttl * 1000) / RENEWALS;
    this.#renewIn(this.#periodMs);
    this.#kept.granted(ttl);
  }

  #renewIn(ms: number): void {
    this.#cancel();
    if (this.#stopped.signal.aborted) return;
    this.#cancel = laterOn(stopwatch(), ms, () => {
      this.#write(this.#periodMs).catch((error: unknown) => this.#failed(error));
    });
  }

  #failed(error: unknown): void {
    this.#renewIn(this.#periodMs / ATTEMPTS);
    // A short outage does no harm, so it is reported only once the value has expired.
    const isHarmless = isPassing(error) && this.#sinceWritten() < this.ttl * 1000;
    if (!isHarmless) this.#report(error);
  }

  #report(error: unknown): void {
    if (this.#hasReported || this.#stopped.signal.aborted) return;
    this.#hasReported = true;
    this.#kept.failed(error);
  }
}

/** Writes a value and keeps renewing it until `signal` aborts, `stop()` is called or the client closes. */
export async function keep(
  kept: Kept,
  nodes: Nodes,
  closers: Closers,
  signal: AbortSignal | undefined,
): Promise<Presence> {
  signal?.throwIfAborted();
  const keeper = new Keeper(kept);
  const stop = () => {
    keeper.stop(signal?.reason);
    forget();
    unregister();
  };
  const forget = onAbort(signal, stop);
  const unregister = closers.add(stop);
  try {
    await keeper.start(nodes);
  } catch (error) {
    stop();
    throw keeper.mayBeStored && !signal?.aborted ? unconfirmedAfter(kept.key, error) : error;
  }
  return {
    get ttl() {
      return keeper.ttl;
    },
    stop,
    [DISPOSE]: stop,
  };
}
