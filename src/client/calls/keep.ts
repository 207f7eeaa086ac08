import type { RequestBody } from '../arguments.js';
import { type Closers, DISPOSE } from '../closing.js';
import type { NodeRequest } from '../connection/node-request.js';
import type { Nodes } from '../connection/nodes.js';
import { unconfirmedAfter } from '../doubt.js';
import { isPassing, mayPassSoon, Unconfirmed } from '../errors.js';
import { laterOn, onAbort, orNothing, pause, stopwatch, unlessAborted } from '../time.js';
import type { CallOptions, Presence, Written } from '../types.js';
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
  put(body: RequestBody, limits: Limits): Promise<Written>;
  /** Deletes the version that `lastVersion` returns. The client's later writes to the key wait for both steps. */
  delete(lastVersion: () => Promise<string>, options: CallOptions): Promise<boolean>;
  /** Reports that `stop` has interrupted a write. `ttl` is the previous write's TTL, or 0. */
  abandoned(ttl: number): void;
  /** Reports the TTL that the value has after each renewal. */
  granted(ttl: number): void;
  /** Reports that renewals fail, once until one succeeds again. */
  failed(error: unknown): void;
  /** Reports the first renewal that succeeds after `failed`. */
  recovered(): void;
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
  #version = '';
  /** The write in flight. */
  #writing: Promise<void> | undefined;
  #isEnding = false;
  #cancel = () => {};

  constructor(kept: Kept) {
    this.#kept = kept;
  }

  stop(reason: unknown): void {
    this.#cancel();
    // The write reports its own end only later, and the caller may delete the key right now.
    if (this.#writing !== undefined) this.#kept.abandoned(this.ttl);
    this.#stopped.abort(reason);
  }

  /** Starts no more writes. Unlike `stop`, it lets the write in flight finish, because only its answer has its version. */
  end(): void {
    this.#isEnding = true;
    this.#cancel();
  }

  /** Returns the version of the last successful write, after waiting up to `waitMs` for the write in flight. */
  async lastVersion(waitMs: number, signal: AbortSignal | undefined): Promise<string> {
    await orNothing(waitMs, signal, (limited) => unlessAborted(Promise.allSettled([this.#writing]), limited));
    return this.#version;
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
    if (this.#isEnding) return;
    const limits = { signal: this.#stopped.signal, timeoutMs };
    try {
      this.#writing = this.#kept.put(body, limits).then((written) => this.#written(written));
      await this.#writing;
    } catch (error) {
      this.mayBeStored ||= error instanceof Unconfirmed;
      throw error;
    } finally {
      this.#writing = undefined;
    }
  }

  #written({ ttl, version }: Written): void {
    // The first write isn't a renewal. Its caller learns of it when `keep` returns.
    if (this.#hasReported && this.ttl > 0) this.#kept.recovered();
    this.ttl = ttl;
    this.#version = version;
    this.#sinceWritten = stopwatch();
    this.#hasReported = false;
    this.#periodMs = (ttl * 1000) / RENEWALS;
    this.#renewIn(this.#periodMs);
    this.#kept.granted(ttl);
  }

  #renewIn(ms: number): void {
    this.#cancel();
    if (this.#isEnding || this.#stopped.signal.aborted) return;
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
    if (this.#hasReported || this.#isEnding || this.#stopped.signal.aborted) return;
    this.#hasReported = true;
    this.#kept.failed(error);
  }
}

/** Writes a value and keeps renewing it until `signal` aborts, the presence is stopped or ended, or the client closes. */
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
  const end = async (options: CallOptions = {}): Promise<boolean> => {
    keeper.end();
    const lastVersion = () => keeper.lastVersion(nodes.timeoutMs, options.signal).finally(stop);
    try {
      return await kept.delete(lastVersion, options);
    } finally {
      stop();
    }
  };
  return {
    get ttl() {
      return keeper.ttl;
    },
    stop,
    end,
    [DISPOSE]: stop,
  };
}
