import { dataPath, jsonOf, lifetime, waitingMs } from '../arguments.js';
import type { Nodes } from '../connection/nodes.js';
import { ClaimLost, OutcomeUnknown } from '../errors.js';
import { randomHex } from '../secrets.js';
import { later, laterOn, onAbort, pause, within } from '../time.js';
import type { CallOptions, Claim, ClaimOptions, Decided, DeleteOptions, Entry, ReplaceOptions } from '../types.js';
import { AGAIN_MS } from './conditional.js';
import { ATTEMPTS, RENEWALS } from './keep.js';
import { Lease } from './lease.js';
import { knownOf, type Turn, type Turns } from './turns.js';

/**
 * The default TTL is a trade-off. It lets two renewals fail, each with enough time to try another node. It is also how
 * long waiters are blocked if the holder dies.
 */
const CLAIM_TTL = '15s';

/**
 * If there are other nodes to try, a request may use only this share of the time that the claim has left. A node that
 * has just been cut off from its cluster still answers health checks, and takes seconds to reject a write.
 */
const REQUEST_SHARE = 1 / 3;

/** How many times to try releasing a claim before leaving it to expire. */
const RELEASES = 3;

/** Maximum time an aborted `claim()` call waits to release a claim it has just acquired, in milliseconds. */
const LEAVING_MS = 1000;

/** The calls that claims are built from. */
export interface ClaimCalls {
  create(key: string, value: string, options: { readonly ttl: number } & CallOptions): Promise<Decided | undefined>;
  replace(key: string, value: string, options: { readonly ttl: number } & ReplaceOptions): Promise<Decided | undefined>;
  delete(key: string, options: DeleteOptions): Promise<boolean>;
  /** A quorum read. Unlike `getEntry`, it doesn't fail if it can't decrypt the value, which is then someone else's. */
  readHolder(key: string, signal?: AbortSignal): Promise<Entry | undefined>;
}

/** A caller that is trying to acquire a claim. */
interface Claimant {
  readonly repram: ClaimCalls;
  readonly nodes: Nodes;
  readonly key: string;
  /** The TTL in seconds. */
  readonly ttl: number;
  /** The value to write. It contains a random holder id, so we can recognize our own write if the response is lost. */
  readonly text: string;
}

export async function claim(
  repram: ClaimCalls,
  nodes: Nodes,
  turns: Turns,
  key: string,
  { ttl = CLAIM_TTL, wait, value, signal }: ClaimOptions,
): Promise<Claim | undefined> {
  dataPath(key);
  const claimant = { repram, nodes, key, ttl: lifetime(ttl), text: textOf(value) };
  const endMs = performance.now() + waitingMs('wait', wait);
  signal?.throwIfAborted();
  return unlessAborted(
    turns.take(key, () => take(claimant), { endMs, signal }),
    signal,
  );
}

function textOf(value: unknown): string {
  const told =
    value === undefined
      ? ''
      : `,"value":${jsonOf(value, 'the value of a claim must be a string or JSON-serializable')}`;
  return `{"holder":"${randomHex(16)}"${told}}`;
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
    const there = await claimant.repram.readHolder(claimant.key);
    own = isOf(claimant, there) ? there : undefined;
    if (own === undefined && (there !== undefined || outcome === undefined)) return { holder: there && knownOf(there) };
    if (outcome !== undefined) await pause(AGAIN_MS, undefined);
  }
}

/** Makes one attempt to write the claim. Returns `OutcomeUnknown` instead of throwing it. */
async function write(claimant: Claimant, own: Entry | undefined): Promise<HeldName | OutcomeUnknown | undefined> {
  const { repram, key, ttl, text } = claimant;
  const lease = new Lease();
  try {
    const written = await (own === undefined
      ? repram.create(key, text, { ttl })
      : repram.replace(key, text, { ttl, etag: own }));
    const isInTime = written !== undefined && lease.age() < written.ttl * 1000;
    return isInTime ? new HeldName(claimant, written, lease) : undefined;
  } catch (error) {
    if (error instanceof OutcomeUnknown) return error;
    throw error;
  }
}

function isOf({ text }: Claimant, entry: Entry | undefined): entry is Entry {
  return entry !== undefined && new TextDecoder().decode(entry.bytes()) === text;
}

class HeldName implements Claim {
  readonly key: string;
  readonly fence: number;
  readonly #claimant: Claimant;
  readonly #lost = new AbortController();
  readonly #over = new AbortController();
  #version = '';
  /** The lease of the last successful write. */
  #lease: Lease;
  #ttlMs = 0;
  #cancelEnd = () => {};
  #cancelRenewal = () => {};
  #renewal: Promise<void> = Promise.resolve();
  #release: Promise<void> | undefined;

  constructor(claimant: Claimant, written: Decided, lease: Lease) {
    this.key = claimant.key;
    this.fence = written.fence;
    this.#claimant = claimant;
    this.#lease = lease;
    this.#hold(written, lease);
  }

  get signal(): AbortSignal {
    // Check the clock too: the expiry timer is late if the event loop was blocked or the machine slept.
    if (this.#leftMs <= 0) this.#expire();
    return this.#lost.signal;
  }

  get ttl(): number {
    return this.#ttlMs / 1000;
  }

  get #leftMs(): number {
    return this.#lease.leftMs(this.#ttlMs);
  }

  /** Whether the wall clock has jumped past the end of the claim. One renewal then decides whether we still hold it. */
  get #isInDoubt(): boolean {
    return this.#lease.age() >= this.#ttlMs;
  }

  /** Interval between renewals. */
  get #periodMs(): number {
    return this.#ttlMs / RENEWALS;
  }

  /** Reschedules expiry and renewal after every write, since each node may grant a different TTL. */
  #hold(written: Decided, lease: Lease): void {
    this.#version = written.version;
    this.#lease = lease;
    this.#ttlMs = written.ttl * 1000;
    this.#cancelEnd();
    if (this.#over.signal.aborted) return;
    this.#cancelEnd = laterOn(
      () => this.#ttlMs - this.#leftMs,
      this.#ttlMs,
      () => this.#expire(),
    );
    this.#renewAt(this.#periodMs);
  }

  #expire(): void {
    this.#lose('it was not renewed in time');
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

  /** @param ageMs counted from the last successful write */
  #renewAt(ageMs: number): void {
    if (this.#over.signal.aborted) return;
    this.#cancelRenewal = laterOn(this.#lease.age, ageMs, () => {
      if (this.#leftMs <= 0) return this.#expire();
      this.#renewal = this.#renew().catch(() => this.#renewAt(this.#lease.age() + this.#periodMs / ATTEMPTS));
    });
  }

  /** Runs a request with a timeout that leaves time for other nodes. If it fails, the next starts on another node. */
  async #ask<T>(signal: AbortSignal | undefined, request: (signal: AbortSignal) => Promise<T>): Promise<T> {
    const { nodes } = this.#claimant;
    const [url = ''] = nodes.urls;
    const ms = nodes.canFailOver ? Math.max(this.#leftMs * REQUEST_SHARE, this.#periodMs / ATTEMPTS) : this.#periodMs;
    try {
      return await within(this.#isInDoubt ? this.#leftMs : ms, signal, request);
    } catch (error) {
      if (!signal?.aborted) nodes.avoid(url);
      throw error;
    }
  }

  /** Rejects if the renewal should be retried. */
  async #renew(): Promise<void> {
    const { repram, key, text, ttl } = this.#claimant;
    const lease = new Lease();
    const written = await this.#ask(this.#over.signal, (signal) =>
      repram.replace(key, text, { ttl, etag: this.#version, signal }),
    ).catch(() => undefined);
    if (written === undefined) {
      if (this.#isInDoubt) return this.#expire();
      // An earlier attempt may have changed the version even though its response was lost.
      if (!(await this.#isThere())) return this.#lose('it was overwritten or deleted');
      throw new Error('not renewed yet');
    }
    this.#hold(written, lease);
  }

  /** Checks with a quorum read that we still hold the claim, and updates the stored version. */
  async #isThere(): Promise<boolean> {
    const there = await this.#ask(undefined, (signal) => this.#claimant.repram.readHolder(this.key, signal));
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
    for (let attempts = 0; attempts < RELEASES && this.#leftMs > 0; attempts++) {
      const isDeleted = await this.#ask(undefined, (signal) =>
        this.#claimant.repram.delete(this.key, { etag: this.#version, signal }),
      ).catch(() => false);
      if (isDeleted || !(await this.#isThere().catch(() => true))) return;
    }
  }
}
