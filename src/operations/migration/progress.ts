import type { Clock } from '../../ports/ports.js';

/** The amount of data that a node stores. */
export interface Holdings {
  readonly values: number;
  readonly bytes: number;
}

const UNITS = [
  ['GiB', 1024 ** 3],
  ['MiB', 1024 ** 2],
  ['KiB', 1024],
] as const;

export function sizeText(bytes: number): string {
  const [unit, size] = UNITS.find((known) => bytes >= known[1]) ?? [];
  if (unit !== undefined) return `${(bytes / size).toFixed(1)} ${unit}`;
  return Math.round(bytes) === 1 ? '1 byte' : `${Math.round(bytes)} bytes`;
}

/** After this long without progress, no time estimate is shown. */
const STALLED_MS = 5000;

/** Formats a node's catch-up progress: keys, bytes, rate and time left. */
export class CatchUpProgress {
  readonly #clock: Clock;
  readonly #sinceMs: number;
  readonly #former: Holdings;
  readonly #wanted: Holdings | undefined;
  /** The highest byte count so far, and when it was reached. */
  #last: { readonly bytes: number; readonly sinceMs: number };

  /**
   * @param former what this node stored at the start
   * @param wanted what the source stores, if known
   */
  constructor(clock: Clock, former: Holdings, wanted: Holdings | undefined) {
    this.#clock = clock;
    this.#sinceMs = clock.monotonicMs();
    this.#former = former;
    this.#wanted = wanted;
    this.#last = { bytes: former.bytes, sinceMs: this.#sinceMs };
  }

  textOf({ values, bytes }: Holdings): string {
    const wanted = this.#wanted;
    const nowMs = this.#clock.monotonicMs();
    if (bytes > this.#last.bytes) this.#last = { bytes, sinceMs: nowMs };
    const seconds = (nowMs - this.#sinceMs) / 1000;
    const rate = seconds > 0 ? Math.max(0, bytes - this.#former.bytes) / seconds : 0;
    const speed = `${sizeText(rate)}/s`;
    if (wanted === undefined) return `${values} keys, ${sizeText(bytes)}, ${speed}`;
    // Writes and expiries continue on both sides, so the byte count can't tell when the nodes are in sync. Only an
    // anti-entropy session can.
    if (bytes >= wanted.bytes) return `${values} keys, ${sizeText(bytes)}, comparing`;
    const isMoving = rate > 0 && nowMs - this.#last.sinceMs < STALLED_MS;
    const left = isMoving ? `, ${Math.ceil((wanted.bytes - bytes) / rate)} s left` : '';
    return `${values} of ${wanted.values} keys, ${sizeText(bytes)} of ${sizeText(wanted.bytes)}, ${speed}${left}`;
  }
}
