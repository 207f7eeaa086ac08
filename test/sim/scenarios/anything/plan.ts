import type { Rng } from '../../../../src/gossip/ports/ports.js';
import { between, chance, pick, wholeBetween } from '../random.js';

export const MAX_NODES = 7;

export const FAULT_KINDS = [
  'crash',
  'stop',
  'power cut',
  'new address',
  'pause',
  'partition',
  'one-way cut',
  'partial cut',
  'flapping',
  'bad network',
  'full disk',
  'clock jump',
  'grow',
  'shrink',
  'remove',
  'force',
  'merge',
] as const;
export type FaultKind = (typeof FAULT_KINDS)[number];

/** How often some kinds are on. Most hard cases need a restart, and a second cluster leaves few nodes for the first. */
const SHARES: Partial<Record<FaultKind, number>> = { crash: 0.5, stop: 0.6, merge: 0.12 };

/** The choices that a seed makes before its run starts. */
export interface Plan {
  /** The number of nodes that each cluster starts with. There is a second cluster only if `merge` is on. */
  readonly sizes: readonly number[];
  readonly hasDisks: boolean;
  readonly hasTransient: boolean;
  /** The kinds of fault that are on. Leaving kinds out lets the others go deeper (Groce et al., "Swarm Testing"). */
  readonly kinds: readonly FaultKind[];
  /** The share of outages after which the machines return before their uplink does. */
  readonly lateUplinkShare: number;
  readonly faultsPerSecond: number;
  /** The maximum duration of a fault. */
  readonly longestFaultMs: number;
  /** The duration of the first phase, in which faults start and end. */
  readonly stormMs: number;
  /** The maximum TTL of a conditional write. */
  readonly longestClaimSeconds: number;
  /** The size of the values that are stored first. New nodes take seconds to copy large values. */
  readonly oldValueBytes: number;
}

export function drawPlan(rng: Rng): Plan {
  const hasDisks = chance(rng, 0.8);
  const share = pick(rng, [0.1, 0.2, 0.35, 0.6]) ?? 1;
  const possible = FAULT_KINDS.filter((kind) => hasDisks || kind !== 'full disk');
  const certain = pick(rng, possible);
  const shareOf = (kind: FaultKind): number => SHARES[kind] ?? share;
  const kinds = possible.filter((kind) => chance(rng, shareOf(kind)) || kind === certain);
  const drawnSize = pick(rng, [1, 2, 3, 3, 3, 4, 4, 5, 5, 6, 7]) ?? 3;
  // Leave room for the nodes that join later.
  const size = kinds.includes('grow') ? wholeBetween(rng, 1, drawnSize) : drawnSize;
  const first = kinds.includes('merge') ? wholeBetween(rng, 1, Math.min(size, MAX_NODES - 1)) : size;
  return {
    sizes: kinds.includes('merge') ? [first, wholeBetween(rng, 1, Math.min(3, MAX_NODES - first))] : [first],
    hasDisks,
    hasTransient: chance(rng, 0.15),
    kinds,
    lateUplinkShare: pick(rng, [0, 0.5, 0.9]) ?? 0,
    faultsPerSecond: 0.03 * 20 ** rng.next(),
    longestFaultMs: pick(rng, [3000, 15_000, 45_000, 45_000]) ?? 0,
    stormMs: between(rng, 15_000, 50_000),
    // A data directory saves such long claims key by key. Without one, they make a run much longer.
    longestClaimSeconds: chance(rng, hasDisks ? 0.25 : 0.02) ? 600 : (pick(rng, [5, 5, 15, 60, 60]) ?? 60),
    oldValueBytes: kinds.includes('grow') || kinds.includes('merge') ? (pick(rng, [0, 20_000]) ?? 0) : 0,
  };
}

export function describePlan({ sizes, hasDisks, hasTransient, kinds }: Plan): string {
  const nodes = `${sizes.join(' + ')} nodes ${hasDisks ? 'with' : 'without'} data directories`;
  return `${nodes}${hasTransient ? ' and an attached node' : ''}; faults: ${kinds.join(', ')}`;
}
