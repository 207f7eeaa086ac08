// What idle counters cost: their memory, and the pauses when voters forget their registers and when a node returns.

import { randomUUID } from 'node:crypto';
import { setTimeout as delay } from 'node:timers/promises';
import { concurrently } from '../../scripts/lib/concurrently.js';
import { withFolder } from '../../scripts/lib/folder.js';
import { eventually } from '../../scripts/lib/node-process.js';
import { type KindNode, kindOf, type MixedCluster, OWN_WORD } from '../../scripts/live-wire-compat/cluster/nodes.js';
import { msOf } from '../jobs/own-loads.js';
import { connectRepram } from '../jobs/systems.js';
import type { Figure, Sample } from '../measurement.js';
import { withNodes } from '../nodes.js';
import { SERVERS } from '../rivals/system.js';
import type { TargetMeasurement } from '../rivals/targets.js';

const TIMEOUT_MS = 600_000;
const POLL_MS = 500;
const EVERY_MS = 10;
const LASTING = { initialTtl: 86_400 };

const FIGURES: readonly Figure[] = [
  { id: 'bytes', title: 'storage per counter', unit: 'B', better: 'lower', target: '≤ 300' },
  { id: 'sweep', title: 'slowest increment while voters forget them', unit: 'ms', better: 'lower' },
  { id: 'pause', title: 'slowest increment while a node returns', unit: 'ms', better: 'lower', target: '≤ 150' },
  { id: 'lock', title: '  slowest lock', unit: 'ms', better: 'lower', target: '≤ 150' },
  { id: 'read', title: '  slowest quorum read', unit: 'ms', better: 'lower', target: '≤ 150' },
  { id: 'ready', title: '  until that node is ready', unit: 'ms', better: 'lower' },
];

async function slowestDuring(work: Promise<unknown>, call: () => Promise<unknown>): Promise<number> {
  let slowestMs = 0;
  const ended = work.then(() => true);
  while (!(await Promise.race([ended, delay(EVERY_MS)]))) slowestMs = Math.max(slowestMs, await msOf(call));
  return slowestMs;
}

async function measure(cluster: MixedCluster, count: number): Promise<Sample> {
  // The first node is the first voter, which coordinates and proposes lists. Its return is the worst case.
  const [other, , own] = cluster.nodes as [KindNode, KindNode, KindNode];
  const untilReady = (node: KindNode): Promise<number> =>
    eventually(() => node.isReady(), `${node.id} to be ready`, TIMEOUT_MS, POLL_MS);
  await Promise.all(cluster.nodes.map(untilReady));
  const client = await connectRepram([own.port], 0);
  try {
    await concurrently(count, 500, async (index) => void (await client.increment(`counter/${index}`, LASTING)));
    const isSwept = async (): Promise<boolean> => (await own.metric('repram_registers')) <= 1;
    const swept = eventually(isSwept, 'the registers to be forgotten', TIMEOUT_MS, POLL_MS);
    const sweep = await slowestDuring(swept, () => client.increment('busy'));
    const bytes = (await own.metric('repram_store_bytes')) / count;
    const claim = (): Promise<unknown> => client.create(randomUUID(), '', { ttl: 30, hold: true });
    const readBusy = (): Promise<unknown> => client.get('busy', { quorum: true });
    await Promise.all([claim(), readBusy()]);
    await other.stop();
    const ready = msOf(() => other.restart(cluster.seedsFor(other)).then(() => untilReady(other)));
    let calls = 0;
    const raiseIdle = async (): Promise<void> => {
      const key = `counter/${calls % count}`;
      const expected = 2 + Math.floor(calls++ / count);
      if ((await client.increment(key)).value !== expected) throw new Error(`${key} has lost its count`);
    };
    const settled = ready.then(() => delay(3000));
    const [pause, lock, read] = await Promise.all(
      [raiseIdle, claim, readBusy].map((call) => slowestDuring(settled, call)),
    );
    return { bytes, sweep, pause, lock, read, ready: await ready };
  } finally {
    await client.close();
  }
}

const SETUPS = [
  { label: 'data directories', template: OWN_WORD, hasDisks: true },
  { label: 'memory only', template: OWN_WORD, hasDisks: false },
] as const;

/** Each run needs new nodes, so this does a third of `--runs`. */
export const idleData: TargetMeasurement = {
  id: 'return',
  title: 'Idle counters',
  rivals: [],
  run(_, { runs, keys }, takeTurns) {
    const count = Math.ceil(keys / 5);
    const runIn = (folder?: string): Promise<Sample> =>
      withNodes(kindOf(OWN_WORD), SERVERS, (_, cluster) => measure(cluster, count), {}, folder);
    const run = ({ hasDisks }: (typeof SETUPS)[number]): Promise<Sample> => (hasDisks ? withFolder(runIn) : runIn());
    const title = `${count.toLocaleString('en')} idle counters on three nodes`;
    return takeTurns({ id: 'return', title, figures: FIGURES, run }, SETUPS, Math.ceil(runs / 3));
  },
};
