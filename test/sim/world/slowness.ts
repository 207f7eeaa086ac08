// Ways to make a node slow while it stays alive. For a disk, see `SimDisk.isHung`.
import type { Machine } from './links.js';
import type { SimNode } from './node.js';
import type { World } from './world.js';

const JITTER_MS = 2;

/** Sets the round trip between two machines, and the bandwidth of each direction. `Network.heal` undoes it. */
export function setDistance(
  world: World,
  [one, other]: readonly [Machine, Machine],
  roundTripMs: number,
  bytesPerSecond: number = Number.POSITIVE_INFINITY,
): void {
  world.note('fault', `the round trip to ${other.label} takes ${roundTripMs.toFixed(0)} ms`, one.label);
  const delay = { kind: 'uniform', minMs: roundTripMs / 2, maxMs: roundTripMs / 2 + JITTER_MS } as const;
  world.network.setLink(one, other, { delay, bytesPerSecond });
  world.network.setLink(other, one, { delay, bytesPerSecond });
}

/** Lets the node run for only `runMs` between pauses, like a throttled container. Returns a function that ends this. */
export function runInBursts(world: World, node: SimNode, runMs: number, nextPauseMs: () => number): () => void {
  let isOver = false;
  const pause = (): void => {
    if (isOver) return;
    const pauseMs = nextPauseMs();
    world.stall(node, pauseMs);
    world.after(pauseMs + runMs, pause);
  };
  pause();
  return () => {
    isOver = true;
    node.process.resume();
  };
}

/** Charges the node CPU time for each value under `prefix` that it stores. */
export function chargeForCopying(world: World, node: SimNode, prefix: string, msPerValue: number): void {
  world.note('fault', `needs ${msPerValue.toFixed(1)} ms to copy a value`, node.id);
  world.observe({
    stored: (by, { key }, outcome) => {
      if (by === node && outcome === 'stored' && key.startsWith(prefix)) node.process.spend(msPerValue);
    },
  });
}
