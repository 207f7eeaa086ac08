// Compares two builds on a standard set of work. Both run side by side and take turns, so they meet the same noise.
import { readdirSync, readFileSync } from 'node:fs';
import { setTimeout as delay } from 'node:timers/promises';
import { eventually, residentMiB } from '../../scripts/lib/node-process.js';
import { RawConnection } from '../../scripts/lib/raw-connection.js';
import type { Kind, KindNode } from '../../scripts/live-wire-compat/cluster/nodes.js';
import { untilRested, withNodes } from '../nodes.js';
import { withBuild } from './builds.js';
import { hasAnyGrown, type Pair, renderCosts } from './verdict.js';
import { takeAndRelease, WORKLOADS, type Workload } from './workloads.js';

/** Each load runs on this many fresh pairs of clusters, because one process can be faster than the next. */
const STARTS = 2;
const TURNS = { warmUp: 4, counted: 6 } as const;
/** V8 compacts an idle heap once, at some point in the first minutes. Short windows keep that out of the median. */
const IDLE = { nodes: 10, afterMs: 25_000, windows: 18, windowMs: 4000 } as const;
const COLD = { starts: 24, pollMs: 5, withinMs: 15_000 } as const;
/** Values keep spreading after their 201, and that work belongs to the turn. */
const SPREAD_MS = 300;
/** The share of a turn's calls that may fail. Nobody can fix an old release, and so few failures hardly change a cost. */
const MAY_FAIL = { 'this build': 0, 'the baseline': 0.01 } as const;

type Nodes = readonly KindNode[];
type Both<T> = readonly [measured: T, baseline: T];
type Recorder = (title: string, pair: Pair) => void;

/**
 * Prints the table, and resolves with whether no cost has grown.
 *
 * @param measured a commit, or `undefined` for the working tree
 */
export async function compareBuilds(measured: string | undefined, baseline: string): Promise<boolean> {
  const costs = new Map<string, readonly Pair[]>();
  const record: Recorder = (title, pair) => costs.set(title, [...(costs.get(title) ?? []), pair]);
  await withBuild(measured, (ours) => withBuild(baseline, (theirs) => measureAll([ours, theirs], record)));
  process.stdout.write(`\n${renderCosts(costs, measured ?? 'this tree', baseline)}\n`);
  return !hasAnyGrown(costs);
}

async function measureAll(kinds: Both<Kind>, record: Recorder): Promise<void> {
  await withClusters(kinds, 1, (clusters) => measureColdStart(clusters, record));
  await withClusters(kinds, IDLE.nodes, (clusters) => measureIdle(clusters, record));
  for (let start = 0; start < STARTS; start++) {
    for (const [size, workloads] of WORKLOADS) {
      await withClusters(kinds, size, async (clusters) => {
        for (const nodes of clusters) await untilServing(nodes);
        for (const workload of workloads) await measureLoad(clusters, workload, record);
      });
    }
  }
}

/** The nodes of both clusters start in turns, so that they are equally old. */
function withClusters(
  [ours, theirs]: Both<Kind>,
  size: number,
  use: (clusters: Both<Nodes>) => Promise<void>,
): Promise<void> {
  process.stderr.write(`measuring clusters of ${size}\n`);
  return withNodes(ours, 1, (_, first) =>
    withNodes(theirs, 1, async (_, second) => {
      while (first.nodes.length < size) await Promise.all([first.add(ours), second.add(theirs)]);
      for (const cluster of [first, second]) await cluster.untilComplete(60_000);
      await use([first.nodes, second.nodes]);
    }),
  );
}

async function untilServing(nodes: Nodes): Promise<void> {
  const client = new RawConnection(nodes[0]?.port ?? 0);
  await eventually(() => takeAndRelease(client, -1), 'a first lock', 60_000).finally(() => client.close());
  await untilRested(nodes);
}

async function measureColdStart([ours, theirs]: Both<Nodes>, record: Recorder): Promise<void> {
  for (const node of [...ours, ...theirs]) await node.kill();
  for (let turn = 0; turn < COLD.starts; turn++) {
    const early = turn % 2 === 0 ? await startMsOf(theirs) : undefined;
    const measured = await startMsOf(ours);
    record('1 node, cold start until /v1/health answers: ms', [measured, early ?? (await startMsOf(theirs))]);
  }
}

/** Starts the stopped nodes, and kills each when it has answered. */
async function startMsOf(nodes: Nodes): Promise<number> {
  let totalMs = 0;
  for (const node of nodes) {
    await node.launch([]);
    totalMs += await eventually(() => node.isUp(), `an answer from ${node.name}`, COLD.withinMs, COLD.pollMs);
    await node.kill();
  }
  return totalMs;
}

async function measureIdle([ours, theirs]: Both<Nodes>, record: Recorder): Promise<void> {
  const percentOf = async (nodes: Nodes): Promise<number> => {
    const beforeMs = cpuMsOf(nodes);
    await delay(IDLE.windowMs);
    return (100 * (cpuMsOf(nodes) - beforeMs)) / IDLE.windowMs / nodes.length;
  };
  await delay(IDLE.afterMs);
  for (let window = 0; window < IDLE.windows; window++)
    record(`${IDLE.nodes} nodes, idle: % of a core each`, await Promise.all([percentOf(ours), percentOf(theirs)]));
  for (const [at, { pid }] of ours.entries())
    record(`${IDLE.nodes} nodes, idle: MiB each`, [residentMiB(pid), residentMiB(theirs[at]?.pid ?? Number.NaN)]);
}

async function measureLoad([ours, theirs]: Both<Nodes>, workload: Workload, record: Recorder): Promise<void> {
  const title = `${ours.length} nodes, ${workload.title}`;
  for (let turn = 0; turn < TURNS.warmUp + TURNS.counted; turn++) {
    const early = turn % 2 === 0 ? await runTurn('the baseline', theirs, workload, turn) : undefined;
    const measured = await runTurn('this build', ours, workload, turn);
    const baseline = early ?? (await runTurn('the baseline', theirs, workload, turn));
    if (turn < TURNS.warmUp) continue;
    record(`${title}: µs`, [measured?.time, baseline?.time]);
    record(`${title}: µs of CPU`, [measured?.cpu, baseline?.cpu]);
  }
}

/**
 * Returns the elapsed time and the CPU time of all nodes, in microseconds per call. Returns `undefined` if the build
 * lacks the calls.
 */
async function runTurn(
  build: keyof typeof MAY_FAIL,
  nodes: Nodes,
  { title, callers, calls, isSpread, isSupported, call }: Workload,
  turn: number,
): Promise<{ readonly time: number; readonly cpu: number } | undefined> {
  if (isSupported !== undefined) {
    const client = new RawConnection(nodes[0]?.port ?? 0);
    if (!(await isSupported(client).finally(() => client.close()))) return undefined;
  }
  const targets = isSpread ? nodes : nodes.slice(0, 1);
  const clients = Array.from({ length: callers }, () => targets.map(({ port }) => new RawConnection(port)));
  let next = turn * calls;
  let failed = 0;
  const work = async (own: readonly RawConnection[]): Promise<void> => {
    while (next < (turn + 1) * calls) {
      const client = own[next % own.length] as RawConnection;
      if (await call(client, next++)) continue;
      if (++failed > MAY_FAIL[build] * calls)
        throw new Error(`${build} failed a call (${title}):\n${client.unexpected}`);
    }
  };
  try {
    const beforeMs = cpuMsOf(nodes);
    const startMs = performance.now();
    await Promise.all(clients.map(work));
    const elapsedMs = performance.now() - startMs;
    if (failed > 0) process.stderr.write(`${build} failed ${failed} of ${calls} calls (${title})\n`);
    await delay(SPREAD_MS);
    return { time: (1000 * elapsedMs) / calls, cpu: (1000 * (cpuMsOf(nodes) - beforeMs)) / calls };
  } finally {
    for (const client of clients.flat()) client.close();
  }
}

/** Sums the nanoseconds of every thread. The ticks that `cpuSecondsOf` counts are too coarse for an idle node. */
function cpuMsOf(nodes: Nodes): number {
  const threads = nodes.flatMap(({ pid }) => readdirSync(`/proc/${pid}/task`).map((id) => `/proc/${pid}/task/${id}`));
  return (
    threads.reduce((sum, thread) => sum + Number.parseInt(readFileSync(`${thread}/schedstat`, 'utf8'), 10), 0) / 1e6
  );
}
