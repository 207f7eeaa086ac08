import { setTimeout as delay } from 'node:timers/promises';
import { median } from '../scripts/lib/figures.js';
import { residentMiB } from '../scripts/lib/node-process.js';
import { answeredWith, PROBE_TIMEOUT_MS, RawConnection } from '../scripts/lib/raw-connection.js';
import type { KindNode } from '../scripts/live-wire-compat/cluster/nodes.js';
import { clusterOfNodes, fill, loadFigures, loadSample, runWarmLoad, SETTLE_MS } from './load.js';
import type { Conditions, Measurement, Sample } from './measurement.js';
import { cpuSecondsOf, withNode, withNodes } from './nodes.js';

const WRITE_LOADS = [
  { workload: 'put', connections: 16 },
  { workload: 'put', connections: 64 },
  { workload: 'overwrite', connections: 16 },
  { workload: 'overwrite', connections: 64 },
] as const;

/** Two loads of new keys, each with a warm-up. */
const NEW_KEY_LOADS = 4;

/** One of three nodes receives the writes and replicates each to both others. The quorum is two. */
export const put: Measurement = {
  id: 'put',
  title: 'PUT 1 KiB, quorum 2 of 3',
  figures: () =>
    WRITE_LOADS.flatMap(({ workload, connections }) =>
      loadFigures(`${workload}.${connections}`, workload, `${connections} connections`),
    ),
  run: (conditions: Conditions): Promise<Sample> =>
    withNodes(conditions.kind, 3, async (nodes) => {
      const cluster = clusterOfNodes(nodes, NEW_KEY_LOADS);
      await fill(cluster.url);
      const samples: Sample[] = [];
      // Last row first, so that the overwrites run before the new keys fill the store.
      for (const load of WRITE_LOADS.toReversed()) {
        const result = await runWarmLoad(conditions, { ...load, cluster });
        samples.push(loadSample(`${load.workload}.${load.connections}`, result));
      }
      return Object.assign({}, ...samples);
    }),
};

const READERS = 64;

export const get: Measurement = {
  id: 'get',
  title: 'GET 1 KiB, one node',
  figures: () => loadFigures('get', 'get', `${READERS} connections`),
  run: (conditions: Conditions): Promise<Sample> =>
    withNode(conditions.kind, async (node) => {
      await fill(node.base);
      const load = { cluster: clusterOfNodes([node], 0), workload: 'get', connections: READERS } as const;
      return loadSample('get', await runWarmLoad(conditions, load));
    }),
};

export const memory: Measurement = {
  id: 'memory',
  title: 'Resident memory with many keys of 1 KiB',
  figures: ({ keys }) => [
    { id: 'memory.one', title: `one node, ${keys} keys`, unit: 'MiB', better: 'lower' },
    { id: 'memory.three', title: `three nodes, ${keys} keys each: median`, unit: 'MiB', better: 'lower' },
    { id: 'memory.three.max', title: '  largest', unit: 'MiB', better: 'lower' },
    { id: 'memory.failed', title: 'writes not answered with 201', unit: '', better: 'lower' },
  ],
  run: async ({ kind, keys }: Conditions): Promise<Sample> => {
    const one = await withNodes(kind, 1, (nodes) => filled(nodes, keys));
    const three = await withNodes(kind, 3, (nodes) => filled(nodes, keys));
    return {
      'memory.one': median(one.residentMiB),
      'memory.three': median(three.residentMiB),
      'memory.three.max': Math.max(...three.residentMiB),
      'memory.failed': one.failed + three.failed,
    };
  },
};

async function filled(
  nodes: readonly KindNode[],
  keys: number,
): Promise<{ readonly residentMiB: readonly number[]; readonly failed: number }> {
  const failed = await fill(nodes[0]?.base ?? new URL('http://unknown'), keys);
  await delay(SETTLE_MS);
  return { residentMiB: nodes.map(({ pid }) => residentMiB(pid)), failed };
}

/** Right after starting, nodes run anti-entropy more often and V8 is still compiling. */
const IDLE_SETTLE_MS = 60_000;

/**
 * Measures two idle nodes. Upstream nodes keep syncing in a cluster this small, because they have too few peers for the
 * replication factor.
 */
export const idle: Measurement = {
  id: 'idle',
  title: 'Two idle nodes',
  figures: ({ idleSeconds }) => [
    { id: 'idle.rss', title: 'resident memory, larger node', unit: 'MiB', better: 'lower' },
    { id: 'idle.cpu', title: `CPU over ${idleSeconds} s, busier node, share of one core`, unit: '%', better: 'lower' },
  ],
  run: ({ kind, idleSeconds }: Conditions): Promise<Sample> =>
    withNodes(kind, 2, async (nodes) => {
      await delay(IDLE_SETTLE_MS);
      const startedMs = performance.now();
      const before = nodes.map((node) => cpuSecondsOf([node]));
      await delay(idleSeconds * 1000);
      const elapsedSeconds = (performance.now() - startedMs) / 1000;
      const used = nodes.map((node, index) => cpuSecondsOf([node]) - (before[index] ?? 0));
      return {
        'idle.rss': Math.max(...nodes.map(({ pid }) => residentMiB(pid))),
        'idle.cpu': (100 * Math.max(...used)) / elapsedSeconds,
      };
    }),
};

const STARTS = 5;

const HEALTH = Buffer.from('GET /v1/health HTTP/1.1\r\nHost: localhost\r\n\r\n');

/** Uses a raw socket to keep the check cheap, so that it doesn't take CPU from the starting node. */
async function isHealthy(port: number): Promise<boolean> {
  const connection = new RawConnection(port, PROBE_TIMEOUT_MS);
  try {
    return await connection.ask(HEALTH, answeredWith('200'));
  } catch {
    return false;
  } finally {
    connection.close();
  }
}

/** Restarts the same node repeatedly, so that its files are in the page cache. */
export const startup: Measurement = {
  id: 'startup',
  title: `Startup of one node, ${STARTS} times`,
  figures: () => [
    { id: 'startup.median', title: 'process start to health 200: median', unit: 'ms', better: 'lower' },
    { id: 'startup.worst', title: '  slowest', unit: 'ms', better: 'lower' },
  ],
  run: ({ kind }: Conditions): Promise<Sample> =>
    withNode(kind, async (node) => {
      const elapsedMs: number[] = [];
      for (let start = 0; start < STARTS; start += 1) {
        await node.kill();
        const startedMs = performance.now();
        await node.launch([]);
        while (!(await isHealthy(node.port))) await delay(1);
        elapsedMs.push(performance.now() - startedMs);
      }
      return { 'startup.median': median(elapsedMs), 'startup.worst': Math.max(...elapsedMs) };
    }),
};

const POLL_MS = 10;

/** Long enough for every member to be probed once, as in a cluster that has been running for a while. */
const EVICTION_SETTLE_MS = 3000;

export const eviction: Measurement = {
  id: 'eviction',
  title: 'One of three nodes killed (SIGKILL) and restarted',
  figures: ({ evictionTimeoutMs }) => {
    const bound = `(none = not within ${evictionTimeoutMs / 1000} s)`;
    return [
      { id: 'eviction.gone', title: `evicted by both survivors ${bound}`, unit: 'ms', better: 'lower' },
      { id: 'eviction.back', title: 'process start to listed by all nodes', unit: 'ms', better: 'lower' },
    ];
  },
  run: ({ kind, evictionTimeoutMs }: Conditions): Promise<Sample> =>
    withNodes(kind, 3, async (nodes, cluster) => {
      const victim = nodes[2];
      if (victim === undefined) throw new TypeError('the cluster has no third node');
      const survivors = nodes.filter((node) => node !== victim);
      await delay(EVICTION_SETTLE_MS);

      const killedMs = performance.now();
      await victim.kill();
      const gone = await msUntil(killedMs, evictionTimeoutMs, () => every(survivors, (node) => lacks(node, [victim])));

      const startedMs = performance.now();
      await victim.restart(cluster.seedsFor(victim));
      const back = await msUntil(startedMs, evictionTimeoutMs, () =>
        every(nodes, (node) => lists(node, without(nodes, node))),
      );
      return { 'eviction.gone': gone, 'eviction.back': back };
    }),
};

/** Returns the milliseconds from `sinceMs` until `holds` is true, or `undefined` on timeout. */
async function msUntil(sinceMs: number, timeoutMs: number, holds: () => Promise<boolean>): Promise<number | undefined> {
  while (performance.now() - sinceMs < timeoutMs) {
    if (await holds()) return performance.now() - sinceMs;
    await delay(POLL_MS);
  }
  return undefined;
}

async function every(nodes: readonly KindNode[], holds: (node: KindNode) => Promise<boolean>): Promise<boolean> {
  return (await Promise.all(nodes.map(holds))).every((held) => held);
}

async function lists(node: KindNode, others: readonly KindNode[]): Promise<boolean> {
  const peers = await node.enclaves();
  return others.every((other) => peers.has(other.id));
}

async function lacks(node: KindNode, others: readonly KindNode[]): Promise<boolean> {
  const peers = await node.enclaves();
  return others.every((other) => !peers.has(other.id));
}

function without(nodes: readonly KindNode[], left: KindNode): readonly KindNode[] {
  return nodes.filter((node) => node !== left);
}
