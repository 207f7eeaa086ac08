import { finalDenial, isOutage } from '../connection/faults.js';
import type { Nodes } from '../connection/nodes.js';
import { Busy, isDenial } from '../errors.js';
import { pause, TimeUp } from '../time.js';

/** Minimum interval between connection attempts to the same node. */
const ROUND_MS = 2000;

/** Chooses the node that a watch or a mirror connects to next, and spaces out the attempts. */
export class WatchNodes {
  readonly #nodes: Nodes;
  /** The earliest time to retry each node. Learned addresses are dropped once the client has left them. */
  readonly #readyMs = new Map<string, number>();
  /** Each node's latest error since a connection last worked. */
  readonly #errors = new Map<string, Error>();

  #wasDenied = false;
  /** The nodes in the order in which they are ready, last one first. Holds until a node that was tried is ready again. */
  #plan: { readonly urls: readonly string[]; readonly turns: string[]; endMs: number } | undefined;

  constructor(nodes: Nodes) {
    this.#nodes = nodes;
  }

  get hasTriedAll(): boolean {
    return this.#nodes.urls.every((url) => this.#readyMs.has(url));
  }

  waitMs(url: string): number {
    return Math.max(0, (this.#readyMs.get(url) ?? 0) - performance.now());
  }

  /** Picks the node that can be retried soonest. On a tie, prefers `previous`, which can replay missed events. */
  next(previous?: string): string {
    const nowMs = performance.now();
    const { urls } = this.#nodes;
    const startMs = (url: string) => Math.max(nowMs, this.#readyMs.get(url) ?? 0);
    let best = this.#plan?.turns.at(-1);
    if (best === undefined || this.#plan?.urls !== urls || startMs(best) >= this.#plan.endMs) {
      const turns = [...urls].sort((a, b) => startMs(a) - startMs(b)).reverse();
      this.#plan = { urls, turns, endMs: Number.POSITIVE_INFINITY };
      best = turns.at(-1) as string;
    }
    return previous !== undefined && startMs(previous) <= startMs(best) ? previous : best;
  }

  /** Waits until the node may be tried, and counts the attempt. */
  async takeTurn(url: string, signal: AbortSignal): Promise<void> {
    await pause(this.waitMs(url), signal);
    // A connection has ended since the last turn.
    if (this.#readyMs.size > 0) this.#nodes.checks?.doubt();
    const readyMs = performance.now() + ROUND_MS;
    this.#readyMs.set(url, readyMs);
    if (this.#plan?.turns.pop() === url) this.#plan.endMs = Math.min(this.#plan.endMs, readyMs);
    else this.#plan = undefined;
  }

  /** Delays the next attempt on the node. */
  async failed(url: string, error: unknown, signal: AbortSignal): Promise<void> {
    this.#readyMs.set(url, performance.now() + Math.max(this.waitMs(url), restMs(error)));
    this.#errors.set(url, error as Error);
    this.#wasDenied ||= isDenial(error);
    if (isDenial(error)) await this.#nodes.deniedBy(url, signal);
    this.#nodes.members?.explain(error);
    if (this.#nodes.members !== undefined && isOutage(error) && !isDenial(error)) await this.#moveToSpare(signal);
  }

  async #moveToSpare(signal: AbortSignal): Promise<void> {
    const nodes = this.#nodes;
    for (const url of this.#readyMs.keys()) {
      if (nodes.urls.includes(url) || this.waitMs(url) > 0) continue;
      this.#readyMs.delete(url);
      this.#errors.delete(url);
    }
    // This rejects only if the signal aborts, which the next turn notices.
    const spare = await nodes.findSpare(new Set(this.#errors.keys()), signal).catch(() => undefined);
    if (spare !== undefined) nodes.prefer(spare);
  }

  worked(): void {
    this.#errors.clear();
    this.#wasDenied = false;
  }

  /** Returns the `finalDenial` once every node has failed. */
  denial(servedBy?: string): Error | undefined {
    const haveAllFailed = this.#nodes.urls.every((url) => this.#errors.has(url));
    return this.#wasDenied && haveAllFailed ? finalDenial(this.#errors, servedBy) : undefined;
  }

  /** Returns the node to move to from one that is cut off, or `undefined` to stay for now. */
  async leave(url: string, signal: AbortSignal): Promise<string | undefined> {
    const better = await this.#nodes.betterThan(url, signal);
    if (better === undefined || this.waitMs(better) > 0) return undefined;
    // The node didn't fail, so we may return to it at once if the better node does.
    this.#readyMs.delete(url);
    this.#plan = undefined;
    return better;
  }
}

/**
 * Returns the extra backoff after a failure, in milliseconds. It is 0 for a dropped connection, since the node may be
 * back right away.
 */
function restMs(error: unknown): number {
  if (error instanceof Busy && Number.isFinite(error.retryAfterMs)) return error.retryAfterMs;
  return (error as Error).cause instanceof TimeUp ? ROUND_MS : 0;
}
