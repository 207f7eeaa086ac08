/**
 * The maximum difference between node clocks and the history's clock, including jumps, in milliseconds. Either one
 * limit for all nodes or one per node id. Unlisted nodes have exact clocks.
 */
export type SkewMs = number | Readonly<Record<string, number>>;

/** Bounds what a node's clock may have shown at a given time in the history. */
export class Skew {
  readonly #skewMs: SkewMs;
  /** The largest skew of any node. */
  readonly mostMs: number;

  constructor(skewMs: SkewMs) {
    this.#skewMs = skewMs;
    this.mostMs = typeof skewMs === 'number' ? skewMs : Math.max(0, ...Object.values(skewMs));
  }

  of(node: string): number {
    return typeof this.#skewMs === 'number' ? this.#skewMs : (this.#skewMs[node] ?? 0);
  }

  earliest(node: string, atMs: number): number {
    return atMs - this.of(node);
  }

  latest(node: string, atMs: number): number {
    return atMs + this.of(node);
  }
}
