// Nodes that are alive but slow. The controls make the same checks without slowness, so they must always pass.
import type { SimDisk } from '../../world/node.js';
import { runInBursts, setDistance } from '../../world/slowness.js';
import { between } from '../random.js';
import type { Scenario } from '../scenario.js';
import { checkCopy } from './copies.js';
import { checkLatency } from './latency.js';
import { acrossRegions } from './regions.js';
import { withSafetyChecks } from './safety.js';
import { type Stage, staged } from './stage.js';
import { expectHealthy, expectSafeNext, expectVictimNamed } from './status.js';

const MAX_ROUND_TRIP_MS = 300;
/** After this long, `status` and `next` must know of a stall. */
const NOTICED_MS = 20_000;

const LARGE_VALUES = { values: 400, valueBytes: 16 * 1024, roundTripMs: 0, cpuMsPerValue: 0 };
const SMALL_VALUES = { ...LARGE_VALUES, values: 2000, valueBytes: 32 };

async function noSlowNode(stage: Stage): Promise<void> {
  await checkLatency(stage, () => undefined);
  await expectHealthy(stage);
}

async function farNode(stage: Stage): Promise<void> {
  const { world, rng, slowNode } = stage;
  await checkLatency(stage, () => {
    for (const { machine } of stage.otherNodes)
      setDistance(world, [slowNode.machine, machine], between(rng, 100, MAX_ROUND_TRIP_MS));
  });
  await expectHealthy(stage);
  world.network.heal();
}

async function throttledNode(stage: Stage): Promise<void> {
  const { world, rng, slowNode } = stage;
  const { stop, sinceMs } = await checkLatency(stage, () => ({
    stop: runInBursts(world, slowNode, between(rng, 50, 150), () => between(rng, 350, 900)),
    sinceMs: world.elapsedMs,
  }));
  await untilNoticed(stage, sinceMs);
  await expectVictimNamed(stage);
  stop();
}

/** Returns the current time. */
function breakDisk({ world, victim }: Stage, how: 'hung' | 'full'): number {
  world.note('fault', `the disk is ${how}`, victim.id);
  const disk = victim.disk as SimDisk;
  if (how === 'hung') disk.isHung = true;
  else disk.fault = 'the disk is full';
  return world.elapsedMs;
}

async function findAndRepairDisk(stage: Stage, sinceMs: number): Promise<void> {
  await untilNoticed(stage, sinceMs);
  await expectVictimNamed(stage);
  await expectSafeNext(stage);
  const disk = stage.victim.disk as SimDisk;
  disk.isHung = false;
  disk.fault = undefined;
}

async function brokenDisk(stage: Stage, how: 'hung' | 'full'): Promise<void> {
  const sinceMs = await checkLatency(stage, () => breakDisk(stage, how));
  await findAndRepairDisk(stage, sinceMs);
}

function untilNoticed({ world }: Stage, sinceMs: number): Promise<void> {
  return world.run(Math.max(0, sinceMs + NOTICED_MS - world.elapsedMs));
}

function underLoad(name: string, summary: string, act: (stage: Stage) => Promise<void>): Scenario {
  return staged(name, summary, (stage) => withSafetyChecks(stage, () => act(stage)));
}

export const SLOW_NODES: readonly Scenario[] = [
  underLoad('slow-link', 'one voter is up to 300 ms away from the others', farNode),
  underLoad('slow-process', 'one voter runs only in short bursts', throttledNode),
  underLoad('slow-control', 'the checks of slow-link without a slow node', noSlowNode),
  underLoad('slow-disk', "one voter's disk hangs", (stage) => brokenDisk(stage, 'hung')),
  staged('slow-disk-idle', "one voter's disk hangs while no client calls", (stage) =>
    findAndRepairDisk(stage, breakDisk(stage, 'hung')),
  ),
  underLoad('slow-disk-control', 'the checks of slow-disk with a full disk, which fails at once', (stage) =>
    brokenDisk(stage, 'full'),
  ),
  underLoad('slow-regions', 'nodes that are up to 300 ms apart share a counter and a lock', (stage) =>
    acrossRegions(stage, MAX_ROUND_TRIP_MS),
  ),
  underLoad('slow-regions-control', 'the checks of slow-regions on a local network', (stage) =>
    acrossRegions(stage, 0),
  ),
  underLoad('slow-copy-link', 'a distant voter restarts and copies large values', (stage) =>
    checkCopy(stage, { ...LARGE_VALUES, roundTripMs: between(stage.rng, 200, MAX_ROUND_TRIP_MS) }),
  ),
  underLoad('slow-copy-cpu', 'a voter that is short of CPU restarts and copies small values', (stage) =>
    checkCopy(stage, { ...SMALL_VALUES, cpuMsPerValue: between(stage.rng, 3, 4) }),
  ),
  underLoad('slow-copy-control', 'the checks of slow-copy-link on a local network', (stage) =>
    checkCopy(stage, LARGE_VALUES),
  ),
];
