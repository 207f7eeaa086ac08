import type { Entry } from '../../../src/basics/entry.js';
import type { SimNode } from '../world/node.js';
import type { World } from '../world/world.js';

/**
 * Maximum difference between the expiry times of a value's copies. It equals the longest transit time, which limits how
 * well two nodes that have just met can align their clocks.
 */
export const APART_MS = 10_100;

/** Clocks count whole milliseconds, and a value may pass several nodes. */
const ROUNDING_MS = 5;

type Value = Pick<Entry, 'key' | 'version'>;

/**
 * Records how far the cluster times of a value's nodes differed when each node received it. If A's time is 2 s behind
 * B's, then A's write looks 2 s old to B, and expires 2 s early there. Between equal clocks, no copy may expire early.
 */
export class ClockGaps {
  readonly #world: World;
  /** The range of cluster time minus world time, for each version of a key. Bounded by the writes in the run. */
  readonly #leads = new Map<string, { lowMs: number; highMs: number }>();

  constructor(world: World) {
    this.#world = world;
  }

  received(node: SimNode, value: Value): void {
    const name = nameOf(value);
    const ms = node.core.clock.clusterMs() - this.#world.elapsedMs;
    const { lowMs = ms, highMs = ms } = this.#leads.get(name) ?? {};
    this.#leads.set(name, { lowMs: Math.min(lowMs, ms), highMs: Math.max(highMs, ms) });
  }

  /** Returns how much earlier than another copy a copy of this value may expire. */
  excusedMs(value: Value): number {
    const { lowMs = 0, highMs = 0 } = this.#leads.get(nameOf(value)) ?? {};
    return Math.min(APART_MS, highMs - lowMs + ROUNDING_MS);
  }
}

function nameOf({ key, version }: Value): string {
  return `${version.ms} ${version.logical} ${version.origin} ${key}`;
}
