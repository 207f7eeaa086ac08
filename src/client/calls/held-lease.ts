import type { ErrorCode } from '../../contract/error-codes.js';
import { ASYNC_DISPOSE, type Closers } from '../closing.js';
import type { Nodes } from '../connection/nodes.js';
import { AGAIN_MS } from '../connection/retry-policy.js';
import { ClaimLost, mayPassSoon, withCode } from '../errors.js';
import { later, laterOn, pause, within } from '../time.js';
import type { Claim, Decided } from '../types.js';
import { keepAliveWhileAwaited } from './awaited-signal.js';
import { ATTEMPTS, RENEWALS } from './keep.js';
import { Lease } from './lease.js';

/**
 * If there are other nodes to try, a request may use only this share of the time that the claim has left. A node that
 * has just been cut off from its cluster still answers health checks, and takes seconds to reject a write.
 */
const REQUEST_SHARE = 1 / 3;

/** How many times to try releasing a claim at once. Only an outage gets further attempts. */
const RELEASES = 3;

/** A shared abort reason. The default one would capture a stack for each task of a queue. */
const OVER = new Error('the lease is over');

type Grant = Pick<Decided, 'version' | 'ttl' | 'fence'>;

/** What a lease is held on, and the requests that maintain it. */
export interface Leased {
  readonly key: string;
  /** For `ClaimLost`: what was lost, and the reason if the nodes say so. */
  readonly texts: { readonly subject: string; readonly gone: string };
  readonly nodes: Nodes;
  readonly closers: Closers;
  /** If renewals are further apart than this, reads in between check that the lease is still ours. */
  readonly checkMs?: number;
  /** Returns `undefined` if the version has changed. */
  renew(version: string, signal: AbortSignal): Promise<Grant | undefined>;
  /** Returns false if the version has changed. */
  release(version: string, signal: AbortSignal): Promise<boolean>;
  /** Asks a quorum for the current version. Returns `undefined` if the lease is no longer ours. */
  ownVersion(signal: AbortSignal): Promise<string | undefined>;
  /** Called after the signal has aborted. Unlike a listener, it doesn't need the costly signal to exist. */
  onLost?(): void;
}

/** Renews a lease until it is released or lost, or its client closes. */
export class HeldLease implements Claim {
  readonly key: string;
  readonly fence: number;
  readonly #leased: Leased;
  /** Both are created on demand. They are costly, and most tasks end before anything needs them. */
  #lost: AbortController | undefined;
  #over: AbortController | undefined;
  #loss: ClaimLost | undefined;
  #isOver = false;
  readonly #unregister: () => void;
  #version = '';
  /** The lease of the last successful write. */
  #lease: Lease;
  #ttlMs = 0;
  #cancelEnd = () => {};
  #cancelRenewal = () => {};
  #cancelCheck = () => {};
  #renewal: Promise<void> = Promise.resolve();
  #release: Promise<void> | undefined;

  constructor(leased: Leased, written: Grant, lease: Lease) {
    this.key = leased.key;
    this.fence = written.fence;
    this.#leased = leased;
    this.#lease = lease;
    this.#unregister = leased.closers.add(() => {
      this.#lose('its client was closed');
      return this.release();
    });
    this.#hold(written, lease);
  }

  get signal(): AbortSignal {
    if (this.#lost === undefined) {
      this.#lost = new AbortController();
      keepAliveWhileAwaited(this.#lost.signal, this.#overSignal);
    }
    if (this.isLost) this.#lost.abort(this.#loss);
    return this.#lost.signal;
  }

  get isLost(): boolean {
    // Check the clock too: the expiry timer is late if the event loop was blocked or the machine slept.
    if (this.leftMs <= 0) this.#expire();
    return this.#loss !== undefined;
  }

  get #overSignal(): AbortSignal {
    this.#over ??= new AbortController();
    if (this.#isOver) this.#over.abort(OVER);
    return this.#over.signal;
  }

  get ttl(): number {
    return this.#ttlMs / 1000;
  }

  get leftMs(): number {
    return this.#lease.leftMs(this.#ttlMs);
  }

  /** Whether the wall clock has jumped past the end of the claim. One renewal then decides whether we still hold it. */
  get hasRunOut(): boolean {
    return this.#lease.age() >= this.#ttlMs;
  }

  /** Interval between renewals. */
  get #periodMs(): number {
    return this.#ttlMs / RENEWALS;
  }

  /** Reschedules expiry and renewal after every write, since each node may grant a different TTL. */
  #hold(written: Grant, lease: Lease): void {
    this.#version = written.version;
    this.#lease = lease;
    this.#ttlMs = written.ttl * 1000;
    this.#cancelEnd();
    this.#renewAt(this.#periodMs);
    this.#checkLater();
  }

  #checkLater(): void {
    const { checkMs = Number.POSITIVE_INFINITY } = this.#leased;
    this.#cancelCheck();
    if (this.#isOver || this.#periodMs <= checkMs) return;
    this.#cancelCheck = later(checkMs, () => {
      this.#checkLater();
      within(checkMs, this.#overSignal, (signal) => this.#leased.ownVersion(signal)).then(
        (version) => version ?? this.#lose(this.#leased.texts.gone),
        // An outage doesn't end the lease before its time.
        () => undefined,
      );
    });
  }

  /** A renewal is always due before the expiry, so this timer starts only then. */
  #watchExpiry(): void {
    this.#cancelEnd();
    this.#cancelEnd = laterOn(
      () => this.#ttlMs - this.leftMs,
      this.#ttlMs,
      () => this.#expire(),
    );
  }

  #expire(): void {
    this.#lose('it was not renewed in time');
  }

  #lose(why: string): void {
    if (!this.#isOver) this.abort(why);
  }

  /** For a holder that learns of the loss itself, even after `stopRenewing`. */
  abort(why: string, code: ErrorCode = 'lease_lost'): void {
    this.stopRenewing();
    this.#loss ??= withCode(new ClaimLost(`lost ${this.#leased.texts.subject}: ${why}`), code);
    this.#lost?.abort(this.#loss);
    this.#leased.onLost?.();
  }

  /** For a holder that ends the lease with a request of its own. */
  stopRenewing(): void {
    this.#end();
    this.#unregister();
  }

  #end(): void {
    this.#cancelEnd();
    this.#cancelRenewal();
    this.#cancelCheck();
    this.#isOver = true;
    this.#over?.abort(OVER);
  }

  /** @param ageMs counted from the last successful write */
  #renewAt(ageMs: number): void {
    if (this.#isOver) return;
    const renew = (): void => {
      if (this.leftMs <= 0) return this.#expire();
      this.#watchExpiry();
      this.#renewal = this.#renew().catch(() => this.#renewAt(this.#lease.age() + this.#periodMs / ATTEMPTS));
    };
    // In a busy program, even a timer without a delay can take seconds.
    if (this.#lease.age() >= ageMs) renew();
    else this.#cancelRenewal = laterOn(this.#lease.age, ageMs, renew);
  }

  /** Runs a request with a timeout that leaves time for other nodes. If it fails, the next starts on another node. */
  async #ask<T>(signal: AbortSignal | undefined, request: (signal: AbortSignal) => Promise<T>): Promise<T> {
    const { nodes } = this.#leased;
    const [url = ''] = nodes.urls;
    const ms = nodes.hasSeveralUrls ? Math.max(this.leftMs * REQUEST_SHARE, this.#periodMs / ATTEMPTS) : this.#periodMs;
    try {
      return await within(this.hasRunOut ? this.leftMs : ms, signal, request);
    } catch (error) {
      if (!signal?.aborted) nodes.avoid(url);
      throw error;
    }
  }

  /** Rejects if the renewal should be retried. */
  async #renew(): Promise<void> {
    const lease = new Lease();
    const written = await this.#ask(this.#overSignal, (signal) => this.#leased.renew(this.#version, signal)).catch(
      () => undefined,
    );
    if (written === undefined) {
      if (this.hasRunOut) return this.#expire();
      // An earlier attempt may have changed the version even though its response was lost.
      if (!(await this.#isThere())) return this.#lose(this.#leased.texts.gone);
      throw new Error('not renewed yet');
    }
    this.#hold(written, lease);
  }

  /** Checks with a quorum read that we still hold the claim, and updates the stored version. */
  async #isThere(): Promise<boolean> {
    const version = await this.#ask(undefined, (signal) => this.#leased.ownVersion(signal));
    if (version === undefined) return false;
    this.#version = version;
    return true;
  }

  release(): Promise<void> {
    return this.releaseUnless(undefined);
  }

  releaseUnless(signal: AbortSignal | undefined): Promise<void> {
    this.#release ??= this.#leave(signal).finally(this.#unregister);
    return this.#release;
  }

  [ASYNC_DISPOSE](): Promise<void> {
    return this.release();
  }

  async #leave(stop: AbortSignal | undefined): Promise<void> {
    const { nodes, closers } = this.#leased;
    const endMs = performance.now() + nodes.timeoutMs;
    this.#end();
    // An aborted renewal may still have written a new version.
    await this.#renewal;
    for (let attempts = 1; !stop?.aborted; attempts++) {
      const result = await this.#tryToRelease(stop);
      if (result === true) return;
      if (attempts < RELEASES || stop?.aborted) continue;
      // A program that closes its client shouldn't wait for a node that may never return.
      if (!mayPassSoon(result) || closers.isClosed) return;
      if (performance.now() + AGAIN_MS >= endMs) break;
      await pause(AGAIN_MS, undefined);
    }
    // The caller has waited long enough, but the lease may last much longer.
    const release = async (): Promise<unknown> => (await this.#tryToRelease()) || this.#tryToRelease();
    closers.cleanUpLater(this.leftMs, release);
  }

  /** Returns true if the lease is released, lost or expired, false if its version has changed, or else the error. */
  async #tryToRelease(stop?: AbortSignal): Promise<unknown> {
    if (this.leftMs <= 0) return true;
    const result = await this.#ask(stop, (signal) => this.#leased.release(this.#version, signal)).catch(
      (error: unknown) => error,
    );
    return result === true || !(await this.#isThere().catch(() => true)) || result;
  }
}
