import { finalDenial } from '../connection/faults.js';
import type { Nodes } from '../connection/nodes.js';
import { Busy, isDenial } from '../errors.js';
import { pause, TimeUp } from '../time.js';

/** Minimum interval between connection attempts to the same node. */
const ROUND_MS = 2000;

/** Chooses the node that a watch or a mirror connects to next, and spaces out the attempts. */
export class WatchNodes {
  readonly #nodes: Nodes;
  /** The earliest time to retry each node. Has at most one entry per configured node. */
  readonly #readyMs = new Map<string, number>();
  /** Each node's latest error since a connection last worked. */
  readonly #errors = new Map<string, Error>();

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
    const inOrder = previous === undefined ? urls : [previous, ...urls];
    const startMs = (url: string) => Math.max(nowMs, this.#readyMs.get(url) ?? 0);
    return inOrder.reduce((best, url) => (startMs(url) < startMs(best) ? url : best));
  }

  /** Waits until the node may be tried, and counts the attempt. */
  async takeTurn(url: string, signal: AbortSignal): Promise<void> {
    await pause(this.waitMs(url), signal);
    this.#readyMs.set(url, performance.now() + ROUND_MS);
  }

  /** Delays the next attempt on the node. */
  async failed(url: string, error: unknown, signal: AbortSignal): Promise<void> {
    this.#readyMs.set(url, performance.now() + Math.max(this.waitMs(url), restMs(error)));
    this.#errors.set(url, error as Error);
    if (isDenial(error)) await this.#nodes.deniedBy(url, signal);
  }

  worked(): void {
    this.#errors.clear();
  }

  /** Returns the `finalDenial` once every node has failed. */
  denial(servedBy?: string): Error | undefined {
    return this.#errors.size < this.#nodes.urls.length ? undefined : finalDenial(this.#errors, servedBy);
  }

  /** Returns the node to move to from one that is cut off, or `undefined` to stay for now. */
  async leave(url: string, signal: AbortSignal): Promise<string | undefined> {
    const better = await this.#nodes.betterThan(url, signal);
    if (better === undefined || this.waitMs(better) > 0) return undefined;
    // The node didn't fail, so we may return to it at once if the better node does.
    this.#readyMs.delete(url);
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
