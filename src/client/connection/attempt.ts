import { isInterruption, mayHaveHappened } from '../errors.js';
import type { Deadline, Deadlines } from './deadlines.js';
import { isChange, type NodeRequest } from './node-request.js';

/** One try of a call on one node. It may take several requests. */
export class Attempt {
  /** A long poll that finds no connection replaces this with a call that doesn't wait. */
  call: NodeRequest;
  readonly startMs: number = performance.now();
  /** The timeout, including a long poll's wait. */
  readonly ms: number;
  /** See `OpenCall`. */
  readonly stays: boolean;
  readonly #deadlines: Deadlines;
  /** The deadline of a request that was sent, and may still take effect. */
  #open: Deadline | undefined;

  constructor(call: NodeRequest, ms: number, stays: boolean, deadlines: Deadlines) {
    this.call = call;
    this.ms = ms;
    this.stays = stays;
    this.#deadlines = deadlines;
  }

  get leftMs(): number {
    return Math.max(1, this.startMs + this.ms - performance.now());
  }

  get mayStillApply(): boolean {
    return this.#open !== undefined;
  }

  /** Starts the deadline of a change that is about to be sent, and returns its text. */
  stamp(): string | undefined {
    const { call } = this;
    if (!isChange(call)) return undefined;
    const deadline = this.#deadlines.next(call.body?.length ?? 0, this.leftMs);
    if (!call.isGuarded) this.#open = deadline;
    return deadline.text;
  }

  wasRefused(): void {
    this.#open = undefined;
  }

  failed(fault: unknown): void {
    if (this.call.signal?.aborted || isInterruption(fault) || !mayHaveHappened(fault)) this.#open = undefined;
  }

  /** Waits until the last request can no longer take effect. */
  async waitOut(signal: AbortSignal | undefined): Promise<void> {
    if (this.#open !== undefined) await this.#deadlines.waitOut(this.#open, signal);
    this.#open = undefined;
  }
}
