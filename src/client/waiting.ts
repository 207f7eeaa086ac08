import { ERROR_CODES } from '../contract/error-codes.js';
import { POLL_MS } from './connection/node-request.js';
import type { Nodes } from './connection/nodes.js';
import { blocksUntil, type ClientError, hasCode, isBlock, isPassing, isUnsuitable, Refused } from './errors.js';
import { pause } from './time.js';

/**
 * Minimum interval between polls. A poll ends at once if it fails, finds no connection, or reaches an upstream node.
 */
export const ROUND_MS = 1000;

/** A proxy that rejects our credentials will keep rejecting them. */
const DENIALS: readonly number[] = [401, 403, 407];

/** A poll returns this if it has learned something, and the next should follow at once. */
export const AGAIN: unique symbol = Symbol('again');

export interface WaitLimit {
  /** Deadline on the monotonic clock. May be `Infinity`. */
  readonly endMs: number;
  readonly signal: AbortSignal | undefined;
  /** The caller reports each error, and starts a new wait. */
  readonly throwsAll?: boolean | undefined;
}

/**
 * Asks once, and lets the node wait until `untilMs` if that is set. Returns `undefined` if nothing has come. Set
 * `isOptional` in its requests, or they would retry a node without a majority beyond the wait's deadline.
 */
type Poll<T> = (untilMs: number | undefined) => Promise<T | typeof AGAIN | undefined>;

/** One call that waits for a value, a claim, a task or an outcome. */
export class Wait {
  readonly #nodes: Nodes;
  readonly #limit: WaitLimit;
  readonly #startMs = performance.now();
  /** Whether a node has answered this wait, or has stalled during it. */
  #isAccepted = false;

  constructor(nodes: Nodes, limit: WaitLimit) {
    this.#nodes = nodes;
    this.#limit = limit;
  }

  get isOver(): boolean {
    return performance.now() >= this.#limit.endMs;
  }

  /** If true, the next poll doesn't wait, so a wrong URL or an unsuitable node shows quickly. */
  get #isUnproven(): boolean {
    const { endMs, throwsAll } = this.#limit;
    return !this.#nodes.hasAnswered || !(this.#isAccepted || throwsAll || Number.isFinite(endMs));
  }

  accepted(): void {
    this.#isAccepted = true;
  }

  /**
   * Polls at least once, and returns `undefined` at the deadline. If the last poll fails, it throws that error instead,
   * because only a node knows that nothing came.
   */
  async run<T>(poll: Poll<T>): Promise<T | undefined> {
    const { endMs, signal } = this.#limit;
    for (;;) {
      const startMs = performance.now();
      const isNew = this.#isUnproven;
      const untilMs = isNew || this.isOver ? undefined : Math.min(startMs + POLL_MS, endMs);
      let roundMs = isNew ? 0 : ROUND_MS;
      try {
        const result = await poll(untilMs);
        this.accepted();
        if (result === AGAIN) continue;
        if (result !== undefined || this.isOver) return result;
      } catch (error) {
        roundMs = this.#roundAfter(error);
      }
      await pause(Math.ceil(Math.min(startMs + roundMs, endMs) - performance.now()), signal);
    }
  }

  /** Throws an error that ends the wait. Waits that failed together shouldn't all return together. */
  #roundAfter(error: unknown): number {
    if (!this.survives(error)) throw error;
    return ROUND_MS * (0.5 + Math.random() / 2);
  }

  /** Whether the error may pass before the deadline. */
  survives(error: unknown): boolean {
    const { endMs, signal, throwsAll } = this.#limit;
    const mayGoOn = !(throwsAll || signal?.aborted || this.isOver);
    if (!mayGoOn || !isPassing(error)) return false;
    if (isUnsuitable(error) || hasCode(error, 'cluster_outdated')) return false;
    if (error instanceof Refused && DENIALS.includes(error.status)) return false;
    if (isBlock(error)) return !blocksUntil(error, endMs);
    this.#isAccepted ||= this.#nodes.isStall(error);
    return this.#isAccepted || this.#mayStartAfter(error as ClientError);
  }

  /** Without a deadline, a wait must start within the timeout. */
  #mayStartAfter(error: ClientError): boolean {
    const nodes = this.#nodes;
    const hasTime =
      Number.isFinite(this.#limit.endMs) || performance.now() + 2 * ROUND_MS < this.#startMs + nodes.timeoutMs;
    if (!hasTime || ERROR_CODES[error.code].repeat !== 'yes') return false;
    return nodes.awaitsContact(error) || nodes.hasAnswered || error instanceof Refused;
  }
}

/** Repeats a call for up to the client's timeout, while no node has ever answered. Repeats get the time that is left. */
export async function untilContact<T>(
  nodes: Nodes,
  signal: AbortSignal | undefined,
  call: (timeoutMs: number | undefined) => Promise<T>,
): Promise<T> {
  const endMs = performance.now() + nodes.timeoutMs;
  for (let leftMs: number | undefined; ; leftMs = endMs - performance.now()) {
    try {
      return await call(leftMs);
    } catch (error) {
      if (signal?.aborted || performance.now() + 2 * ROUND_MS >= endMs || !nodes.awaitsContact(error)) throw error;
    }
    await pause(ROUND_MS, signal);
  }
}
