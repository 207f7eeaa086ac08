import { dataPath, jsonOf, lifetime, waitingMs } from './arguments.js';
import { AGAIN_MS } from './conditional.js';
import { ClaimLost, OutcomeUnknown } from './errors.js';
import { ATTEMPTS, RENEWALS } from './lasting-calls.js';
import { later, onAbort, pause, within } from './time.js';
import { knownOf, type Turn, type Turns } from './turns.js';
import type { Claim, ClaimOptions, Decided, Entry, Repram } from './types.js';

/**
 * The default TTL is a trade-off. It lets two renewals fail, each with enough time to try another node. It is also how
 * long waiters are blocked if the holder dies.
 */
const CLAIM_TTL = '15s';

/** How many times to try releasing a claim before leaving it to expire. */
const RELEASES = 3;

/** Maximum time an aborted `claim()` call waits to release a claim it has just acquired, in milliseconds. */
const LEAVING_MS = 1000;

/** A caller that is trying to acquire a claim. */
interface Claimant {
  readonly repram: Repram;
  readonly key: string;
  /** The TTL in seconds. */
  readonly ttl: number;
  /** The value to write. It contains a random holder id, so we can recognize our own write if the response is lost. */
  readonly text: string;
}

export async function claim(
  repram: Repram,
  turns: Turns,
  key: string,
  { ttl = CLAIM_TTL, wait, value, signal }: ClaimOptions,
): Promise<Claim | undefined> {
  dataPath(key);
  const claimant = { repram, key, ttl: lifetime(ttl), text: textOf(value) };
  const endMs = performance.now() + waitingMs(wait);
  signal?.throwIfAborted();
  return unlessAborted(
    turns.take(key, () => take(claimant), { endMs, signal }),
    signal,
  );
}

function textOf(value: unknown): string {
  const holder = Array.from(crypto.getRandomValues(new Uint8Array(16)), (byte) => byte.toString(16).padStart(2, '0'));
  const told =
    value === undefined
      ? ''
      : `,"value":${jsonOf(value, 'the value of a claim must be a string or JSON-serializable')}`;
  return `{"holder":"${holder.join('')}"${told}}`;
}

/** Rejects when `signal` aborts. If the attempt in flight then acquires the claim anyway, releases the claim. */
function unlessAborted(
  taking: Promise<Claim | undefined>,
  signal: AbortSignal | undefined,
): Promise<Claim | undefined> {
  return new Promise((resolve, reject) => {
    let isGivenUp = false;
    const forget = onAbort(signal, () => {
      isGivenUp = true;
      const giveUp = () => reject(signal?.reason);
      // Release before rejecting, because the program may exit as soon as the call rejects.
      later(LEAVING_MS, giveUp);
      taking.then((taken) => taken?.release()).then(giveUp, giveUp);
    });
    taking.finally(forget).then(
      (taken) => isGivenUp || resolve(taken),
      (error) => isGivenUp || reject(error),
    );
  });
}

/** Acquires the claim. If another client holds it, returns that holder instead. */
async function take(claimant: Claimant): Promise<Turn<Claim>> {
  const endMs = performance.now() + claimant.ttl * 1000;
  let own: Entry | undefined;
  for (;;) {
    const outcome = await write(claimant, own);
    if (outcome instanceof HeldName) return { taken: outcome };
    if (outcome !== undefined && performance.now() >= endMs) throw outcome;
    // The write may have succeeded after all. Its response may have been lost, or a browser or proxy may have sent the
    // request twice and shown us the rejection of the duplicate.
    const there = await claimant.repram.getEntry(claimant.key, { quorum: true });
    own = isOf(claimant, there) ? there : undefined;
    if (own === undefined && (there !== undefined || outcome === undefined)) return { holder: there && knownOf(there) };
    if (outcome !== undefined) await pause(AGAIN_MS, undefined);
  }
}

/** Makes one attempt to write the claim. Returns `OutcomeUnknown` instead of throwing it. */
async function write(claimant: Claimant, own: Entry | undefined): Promise<HeldName | OutcomeUnknown | undefined> {
  const { repram, key, ttl, text } = claimant;
  const startMs = performance.now();
  try {
    const written = await (own === undefined
      ? repram.create(key, text, { ttl })
      : repram.replace(key, text, { ttl, etag: own }));
    const isInTime = written !== undefined && performance.now() < endOf(written, startMs);
    return isInTime ? new HeldName(claimant, written, startMs) : undefined;
  } catch (error) {
    if (error instanceof OutcomeUnknown) return error;
    throw error;
  }
}

function isOf({ text }: Claimant, entry: Entry | undefined): entry is Entry {
  return entry !== undefined && new TextDecoder().decode(entry.bytes()) === text;
}

/**
 * Returns the earliest time the claim can expire. The node's TTL cannot start before `startMs`, when we sent the
 * request.
 */
function endOf({ ttl }: Decided, startMs: number): number {
  return startMs + ttl * 1000;
}

class HeldName implements Claim {
  readonly key: string;
  readonly fence: number;
  readonly #claimant: Claimant;
  readonly #lost = new AbortController();
  readonly #over = new AbortController();
  #version = '';
  #endMs = 0;
  /** Interval between renewals. */
  #periodMs = 0;
  #cancelEnd = () => {};
  #cancelRenewal = () => {};
  #renewal: Promise<void> = Promise.resolve();
  #release: Promise<void> | undefined;

  constructor(claimant: Claimant, written: Decided, startMs: number) {
    this.key = claimant.key;
    this.fence = written.fence;
    this.#claimant = claimant;
    this.#hold(written, startMs);
  }

  get signal(): AbortSignal {
    // Check the clock too: the expiry timer is late if the event loop was blocked.
    if (performance.now() >= this.#endMs) this.#lose('it was not renewed in time');
    return this.#lost.signal;
  }

  /** Reschedules expiry and renewal after every write, since each node may grant a different TTL. */
  #hold(written: Decided, startMs: number): void {
    this.#version = written.version;
    this.#periodMs = (written.ttl * 1000) / RENEWALS;
    this.#holdUntil(endOf(written, startMs));
    this.#renewIn(startMs + this.#periodMs - performance.now());
  }

  #holdUntil(endMs: number): void {
    this.#endMs = endMs;
    this.#cancelEnd();
    if (this.#over.signal.aborted) return;
    // Timers can fire slightly early.
    this.#cancelEnd = later(endMs - performance.now(), () => {
      if (!this.signal.aborted) this.#holdUntil(this.#endMs);
    });
  }

  #lose(why: string): void {
    if (this.#over.signal.aborted) return;
    this.#end();
    this.#lost.abort(new ClaimLost(`lost the claim on '${this.key}': ${why}`));
  }

  #end(): void {
    this.#cancelEnd();
    this.#cancelRenewal();
    this.#over.abort();
  }

  #renewIn(ms: number): void {
    if (this.#over.signal.aborted) return;
    this.#cancelRenewal = later(Math.max(0, ms), () => {
      this.#renewal = this.#renew().catch(() => this.#renewIn(this.#periodMs / ATTEMPTS));
    });
  }

  /** Rejects if the renewal should be retried. */
  async #renew(): Promise<void> {
    const { repram, key, text, ttl } = this.#claimant;
    const startMs = performance.now();
    const written = await within(this.#periodMs, this.#over.signal, (signal) =>
      repram.replace(key, text, { ttl, etag: this.#version, signal }),
    ).catch(() => undefined);
    if (written === undefined) {
      // An earlier attempt may have changed the version even though its response was lost.
      if (!(await this.#isThere())) return this.#lose('it was overwritten or deleted');
      throw new Error('not renewed yet');
    }
    this.#hold(written, startMs);
  }

  /** Checks with a quorum read that we still hold the claim, and updates the stored version. */
  async #isThere(): Promise<boolean> {
    const there = await within(this.#periodMs, undefined, (signal) =>
      this.#claimant.repram.getEntry(this.key, { quorum: true, signal }),
    );
    if (!isOf(this.#claimant, there)) return false;
    this.#version = there.version;
    return true;
  }

  release(): Promise<void> {
    this.#release ??= this.#leave();
    return this.#release;
  }

  [Symbol.asyncDispose](): Promise<void> {
    return this.release();
  }

  async #leave(): Promise<void> {
    this.#end();
    // An aborted renewal may still have written a new version.
    await this.#renewal;
    // Stop trying once the claim has expired.
    for (let attempts = 0; attempts < RELEASES && performance.now() < this.#endMs; attempts++) {
      const isDeleted = await within(this.#endMs - performance.now(), undefined, (signal) =>
        this.#claimant.repram.delete(this.key, { etag: this.#version, signal }),
      ).catch(() => false);
      if (isDeleted || !(await this.#isThere().catch(() => true))) return;
    }
  }
}
