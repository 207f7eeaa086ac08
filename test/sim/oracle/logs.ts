import { isReservedKey } from '../../../src/basics/reserved-keys.js';
import { splitLogKey } from '../../../src/jobs/log/log-keys.js';
import { decodeHeader } from '../../../src/jobs/log/segment-codec.js';
import type { SimNode } from '../world/node.js';
import type { World } from '../world/world.js';
import { INVARIANTS, type Invariant, type OfferedEntry } from './invariant.js';

/** Checks that a majority of the voters had stored a head's predecessor under its own key when that head was decided. */
export class HeadsWaitForSegments implements Invariant {
  readonly #world: World;
  /** The processes that have ever stored each segment, by key. Bounded by the number of segments in the run. */
  readonly #holders = new Map<string, Set<SimNode>>();

  constructor(world: World) {
    this.#world = world;
  }

  offered({ node, entry: { key, bytes }, outcome }: OfferedEntry): void {
    const { name } = (outcome === 'stored' && isReservedKey(key) && splitLogKey(key)) || {};
    if (!name) return;
    const holders = this.#holders.get(key);
    if (holders === undefined) this.#check(node, key.slice(0, -name.length), name, bytes);
    this.#holders.set(key, (holders ?? new Set<SimNode>()).add(node));
  }

  #check(node: SimNode, headKey: string, name: string, bytes: Uint8Array): void {
    const header = decodeHeader(bytes);
    const { cluster, jobs } = node.core;
    // After a reported loss, perhaps nobody has the ancestors.
    if (!header?.first || header.previousUntilMs <= header.timeMs + 2000 || jobs.logs.recentLossMs > 0) return;
    const holders = [...(this.#holders.get(headKey + header.previous) ?? [])].filter((each) => !each.isTransient);
    if (2 * holders.length > (cluster.polls.list?.voters.length ?? 0)) return;
    const detail = `${node.id} stored ${name}, but only ${holders.map(({ id }) => id)} had stored its predecessor`;
    this.#world.violated(INVARIANTS.segments, detail);
  }
}
