import { ceilingMs } from '../../ports/backoff.js';

/** The pause before each check of an attached node. It starts anew when the interfaces change. */
const PAUSE = { baseMs: 4000, capMs: 10 * 60 * 1000 } as const;
/** The pause while the node has no parent with a majority. All other nodes may have attached too. */
export const CUT_OFF_PAUSE_MS = 6000;
/** How long a node stays attached after it has lost its membership. Each loss makes that four times as long. */
export const HOLD = { baseMs: 60_000, capMs: 60 * 60 * 1000 } as const;
/** Earlier losses are forgotten after this long without another. */
const FORGET_MS = 24 * 60 * 60 * 1000;

/**
 * Says when a node that attached only because of its address should check again whether it can be a member. Each change
 * of role changes the voter list, so a laptop that roams between networks soon stays attached. All times are monotonic.
 */
export class Comeback {
  #checks = 0;
  #losses = 0;
  #lossMs = Number.NEGATIVE_INFINITY;
  /** Time of the last check, change of role or change of interfaces. */
  #sinceMs = 0;
  /** When the node last had a parent with a majority. */
  #servedMs = 0;

  /** @param wasMember false if the node attached at its start */
  attached(nowMs: number, wasMember: boolean): void {
    this.interfacesChanged(nowMs);
    if (!wasMember) return;
    this.#losses = nowMs - this.#lossMs < FORGET_MS ? this.#losses + 1 : 0;
    this.#lossMs = nowMs;
  }

  interfacesChanged(nowMs: number): void {
    this.#checks = 0;
    this.#sinceMs = nowMs;
  }

  /** Call this regularly. If it returns true, the caller must check. */
  isDue(nowMs: number, isCutOff: boolean): boolean {
    if (!isCutOff) this.#servedMs = nowMs;
    if (nowMs < this.#dueMs(isCutOff)) return false;
    if (!isCutOff) this.#checks++;
    this.#sinceMs = nowMs;
    return true;
  }

  #dueMs(isCutOff: boolean): number {
    if (isCutOff) return Math.max(this.#sinceMs, this.#servedMs) + CUT_OFF_PAUSE_MS;
    const pauseEndMs = this.#sinceMs + ceilingMs(this.#checks, PAUSE);
    const holdEndMs = this.#lossMs + ceilingMs(2 * this.#losses, HOLD);
    return Math.max(pauseEndMs, holdEndMs);
  }
}
