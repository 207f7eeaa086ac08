import { randomInt } from 'node:crypto';
import { setTimeout as delay } from 'node:timers/promises';
import { concurrently } from '../../../../scripts/lib/concurrently.js';
import { type Figure, figureOf, NONE } from '../../figures.js';
import { isInside, NamespaceNetwork } from '../../network.js';
import { areReady, type DrillNode, loopbackPlaces, msUntil, untilComplete, withCluster } from '../../nodes.js';
import type { Drill, Progress } from '../../options.js';
import { Beliefs, markOf, Worker } from '../../workers.js';

const WORKERS = 10;
const DISTURBED_EVERY_MS = 2000;
const KILLED_MS = 500;
const STOPPED_MS = 1500;
/**
 * Disturbances repeat in cycles of `ROUND` steps. The last node is cut off at step `CUT_AT` and reconnected at step
 * `BACK_AT`. No other fault is injected at `BACK_AT`, because the previous step killed a node. With two nodes down, the
 * voters could lose their majority.
 */
const ROUND = 6;
const CUT_AT = 3;
const BACK_AT = 5;
/** The number of disturbances between worker kills. Each killed worker is replaced. */
const WORKER_KILLED_EVERY = 5;
/** The workers give up after this many disturbances in a row without a finished task. */
const MOST_IN_VAIN = 20;
/**
 * The cluster promises progress while it has a majority of the voters. The disturbances take that away for at most one
 * pause. A worker may also wait out a request's timeout, a killed worker's claim, and its own stall: 7.5 s in all.
 * The total time has no target, because it mostly measures how much CPU the workers and the restarts get.
 */
const MOST_WITHOUT_PROGRESS_MS = 10_000;
const COMPLETE_MS = 60_000;
const READERS = 16;
const NAMED_FAULTS = 10;

export const tasks: Drill = {
  name: 'tasks',
  title: 'Workers share a task list using conditional writes, while nodes and workers fail',
  isolated: 'where-possible',
  async run({ nodes, keys, environment }, progress, print) {
    const network = isInside() ? new NamespaceNetwork(nodes) : undefined;
    const places = network?.places ?? (await loopbackPlaces(nodes));
    return withCluster(places, environment, async (cluster) => {
      const votersMs = await msUntil({ timeoutMs: COMPLETE_MS }, () => areReady(cluster.nodes));
      const beliefs = new Beliefs();
      const faults = new NodeFaults(cluster.nodes);
      const startedMs = performance.now();
      const tookMs = await work(faults, network, keys, beliefs, progress);
      const timesMs = [startedMs, ...beliefs.markedMs, tookMs === undefined ? performance.now() : startedMs + tookMs];
      const gapsMs = timesMs.slice(1).map((ms, at) => ms - (timesMs[at] ?? ms));
      await faults.restartCrashed();
      for (const crash of faults.crashes.slice(0, NAMED_FAULTS)) print(crash);
      if (tookMs === undefined) for (const node of cluster.nodes) print(`${node.id}: ${node.lastLines(1)}`);
      await untilComplete(cluster.nodes, COMPLETE_MS);
      const figures = await verdict(cluster.nodes, keys, beliefs, print);
      return [
        figureOf('cluster formed until all voters are chosen', 'ms', [votersMs]),
        figureOf('time to finish all tasks', 'ms', [tookMs]),
        figureOf('time without a finished task', 'ms', gapsMs, { of: 'max', most: MOST_WITHOUT_PROGRESS_MS }),
        figureOf('nodes killed', '', [faults.kills]),
        figureOf('nodes that crashed', '', [faults.crashes.length], NONE),
        ...figures,
      ];
    });
  },
};

/** Resolves with the milliseconds until the workers run out of tasks, or `undefined` if they stop making progress. */
async function work(
  faults: NodeFaults,
  network: NamespaceNetwork | undefined,
  count: number,
  beliefs: Beliefs,
  progress: Progress,
): Promise<number | undefined> {
  const startedMs = performance.now();
  const workers: Worker[] = [];
  const hire = () => workers.push(new Worker(workers.length, faults.nodes, count, beliefs));
  while (workers.length < WORKERS) hire();
  const over = new AbortController();
  let before = 0;
  let inVain = 0;
  const disturbances = disturb(faults, network, over.signal, (number) => {
    const { size } = beliefs.done;
    progress(`${size} of ${count} tasks done after ${number} disturbances`);
    inVain = size === before ? inVain + 1 : 0;
    before = size;
    if (inVain === MOST_IN_VAIN) for (const worker of workers) worker.kill();
    if (inVain >= MOST_IN_VAIN || number % WORKER_KILLED_EVERY !== 0) return;
    // Kill the oldest worker.
    workers[number / WORKER_KILLED_EVERY - 1]?.kill();
    hire();
  });
  // New workers are appended to the array, so this loop waits for them too.
  for (const { ended } of workers) await ended;
  const tookMs = performance.now() - startedMs;
  over.abort();
  await disturbances;
  return inVain < MOST_IN_VAIN ? tookMs : undefined;
}

/**
 * Kills or pauses a node every two seconds, and periodically cuts off the last node, until `over` aborts. All nodes are
 * back when it returns.
 */
async function disturb(
  faults: NodeFaults,
  network: NamespaceNetwork | undefined,
  over: AbortSignal,
  onDisturbed: (number: number) => void,
): Promise<void> {
  const { nodes } = faults;
  const others = network === undefined ? nodes : nodes.slice(0, -1);
  const places = nodes.map(({ place }) => place);
  for (let number = 1; !over.aborted; number += 1) {
    const pause = delay(DISTURBED_EVERY_MS);
    await faults.restartCrashed();
    if (number % ROUND === CUT_AT) network?.cut(places.slice(-1), places.slice(0, -1));
    const victim = others[randomInt(others.length)];
    if (network !== undefined && number % ROUND === BACK_AT) network.heal();
    else await (number % 2 === 0 ? faults.killOrStop(victim) : stop(victim));
    onDisturbed(number);
    await pause;
  }
  network?.heal();
}

/** Kills nodes, and notices the nodes that exit by themselves. */
class NodeFaults {
  readonly nodes: readonly DrillNode[];
  readonly crashes: string[] = [];
  kills = 0;
  #lastKilled: DrillNode | undefined;

  constructor(nodes: readonly DrillNode[]) {
    this.nodes = nodes;
  }

  /**
   * Only pauses the victim if the last killed node doesn't vote yet. Further kills could wipe out a majority of the
   * voters, and the cluster would then rightly grant no claims for an hour.
   */
  async killOrStop(victim: DrillNode | undefined): Promise<void> {
    if ((await this.#lastKilled?.isReady().catch(() => false)) === false) return stop(victim);
    this.#lastKilled = victim;
    this.kills += 1;
    await victim?.kill();
    await delay(KILLED_MS);
    await victim?.start();
  }

  async restartCrashed(): Promise<void> {
    for (const node of this.nodes.filter(({ hasExited }) => hasExited)) {
      this.crashes.push(`${node.id} exited with ${await node.exited()}: ${node.lastLines(3)}`);
      await node.start();
    }
  }
}

async function stop(victim: DrillNode | undefined): Promise<void> {
  victim?.signal('SIGSTOP');
  await delay(STOPPED_MS);
  victim?.signal('SIGCONT');
}

/** Compares the workers' records with each other, and with the "done" marks stored in the cluster. */
async function verdict(
  nodes: readonly DrillNode[],
  count: number,
  { done, tooLate, faults, missed }: Beliefs,
  print: Progress,
): Promise<readonly Figure[]> {
  const twice = [...done].filter(([, attempts]) => attempts.length > 1);
  const left: number[] = [];
  const foreign: number[] = [];
  await concurrently(count, READERS, async (task) => {
    const mark = await markOf(nodes[task % nodes.length] as DrillNode, task);
    if (mark === undefined) left.push(task);
    // It is fine if no worker recorded this task as done: a worker may have been killed before it saw the response.
    else if (tooLate.has(mark) || (done.has(task) && !done.get(task)?.includes(mark))) foreign.push(task);
  });
  const wrong = [
    ...twice.map(([task, attempts]) => `task ${task} was marked as done by ${attempts.join(' and ')}`),
    ...left.map((task) => `task ${task} has no mark`),
    ...foreign.map((task) => `the mark of task ${task} names a worker that did not win it`),
    ...missed.map((task) => `a quorum read missed the mark of task ${task}`),
    ...faults,
  ];
  for (const fault of wrong.slice(0, NAMED_FAULTS)) print(fault);
  return [
    figureOf('tasks marked as done twice', '', [twice.length + foreign.length], NONE),
    // Claims don't promise exactly-once work, so this has no target.
    figureOf('work repeated after a claim expired', '', [tooLate.size]),
    figureOf('quorum reads that missed a mark', '', [missed.length], NONE),
    figureOf('tasks left', '', [left.length], NONE),
    figureOf('claims that overlap, or whose number did not increase', '', [faults.length], NONE),
  ];
}
