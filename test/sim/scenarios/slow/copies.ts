// The victim crashes, restarts at once, and copies the cluster's values.
import { INVARIANTS } from '../../oracle/invariant.js';
import { ClientLinks } from '../../world/client-links.js';
import type { SimNode } from '../../world/node.js';
import { chargeForCopying, setDistance } from '../../world/slowness.js';
import { finish } from '../programs/programs.js';
import { TTL_S } from '../programs/subject.js';
import { checkLatency } from './latency.js';
import type { Stage } from './stage.js';

const PREFIX = 'default/copied/';
const WRITES_AT_ONCE = 100;
const LINE_BYTES_PER_SECOND = 5 * 1024 * 1024;
/** A copy may need these round trips to reach its full rate. */
const RAMP_TRIPS = 4;
const PROBE_PAUSE_MS = 100;
const PROBE_LIMIT_MS = 500;

interface Copy {
  readonly values: number;
  readonly valueBytes: number;
  readonly roundTripMs: number;
  readonly cpuMsPerValue: number;
}

export async function checkCopy(stage: Stage, copy: Copy): Promise<void> {
  const { world, cluster } = stage;
  await fill(stage, copy);
  const { probes } = await checkLatency(stage, () => {
    world.kill(stage.slowNode);
    cluster.start(stage.victim);
    for (const { machine } of stage.otherNodes)
      setDistance(world, [stage.slowNode.machine, machine], copy.roundTripMs, LINE_BYTES_PER_SECOND);
    chargeForCopying(world, stage.slowNode, PREFIX, copy.cpuMsPerValue);
    watchRate(stage, copy);
    return { probes: probeUntilReady(stage) };
  });
  await finish(world, probes);
  world.network.heal();
}

async function fill({ world, otherNodes }: Stage, { values, valueBytes }: Copy): Promise<void> {
  for (let count = 1; count <= values; count++) {
    world.clients.put(otherNodes[0] as SimNode, PREFIX + count, TTL_S, valueBytes);
    if (count % WRITES_AT_ONCE === 0) await world.run(50);
  }
}

/** From its first value to its last, the copy may take twice as long as one line and the CPU need. */
function watchRate(stage: Stage, { values, valueBytes, roundTripMs, cpuMsPerValue }: Copy): void {
  const { world, slowNode } = stage;
  const msPerValue = (1000 * valueBytes) / LINE_BYTES_PER_SECOND + cpuMsPerValue;
  const limitMs = 2 * values * msPerValue + RAMP_TRIPS * roundTripMs;
  let startMs: number | undefined;
  let copied = 0;
  world.observe({
    stored: (node, { key }, outcome) => {
      if (node !== slowNode || outcome !== 'stored' || !key.startsWith(PREFIX)) return;
      startMs ??= world.elapsedMs;
      const tookMs = world.elapsedMs - startMs;
      if (++copied === values && tookMs > limitMs)
        stage.broke(INVARIANTS.copyRate, `the copy took ${tookMs.toFixed(0)} ms, above ${limitMs.toFixed(0)}`);
    },
  });
}

async function probeUntilReady(stage: Stage): Promise<void> {
  const { world, slowNode } = stage;
  const { exchange } = new ClientLinks(world, 'probe');
  const { signal } = new AbortController();
  while (!slowNode.isReady) {
    await world.clock.sleep(PROBE_PAUSE_MS);
    const startMs = world.elapsedMs;
    const { status } = await exchange(`http://${slowNode.machine.name}`, '/livez', { method: 'GET', signal });
    const tookMs = world.elapsedMs - startMs;
    if (status !== 200 || tookMs > PROBE_LIMIT_MS)
      stage.broke(INVARIANTS.responsiveCopy, `/livez returned ${status} after ${tookMs.toFixed(0)} ms`);
  }
}
