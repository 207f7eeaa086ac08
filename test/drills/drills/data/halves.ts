import { setTimeout as delay } from 'node:timers/promises';
import { concurrently } from '../../../../scripts/lib/concurrently.js';
import { type Figure, fieldsOf, figureOf, longest, NONE, showMs } from '../../figures.js';
import { TwoHistories } from '../../load.js';
import { NamespaceNetwork } from '../../network.js';
import {
  countEvictions,
  type DrillCluster,
  type DrillNode,
  excessEvictions,
  msUntil,
  untilComplete,
  untilEach,
  withCluster,
} from '../../nodes.js';
import type { Drill, DrillOptions, Progress } from '../../options.js';

const MERGED_WITHIN_MS = 15_000;
const EQUAL_WITHIN_MS = 10_000;
const TIMEOUT_MS = 120_000;
const SPLIT_TIMEOUT_MS = 60_000;
const CHECK_EVERY_MS = 100;
const READ_WIDTH = 16;

interface HalvesRun {
  readonly splitMs: number | undefined;
  readonly mergedMs: number | undefined;
  readonly equalMs: number | undefined;
  readonly answered201: number;
  readonly answered202: number;
  readonly unanswered: number;
  readonly wrong: number;
  readonly falseEvictions: number;
}

export const halves: Drill = {
  name: 'halves',
  title: 'The cluster splits in half, both halves accept writes, and the partition heals',
  isolated: true,
  async run(options, progress) {
    const network = new NamespaceNetwork(options.nodes);
    return withCluster(network.places, options.environment, async (cluster) => {
      const runs: HalvesRun[] = [];
      for (let run = 0; run < options.runs; run += 1) runs.push(await splitOnce(cluster, network, options, progress));
      return figuresOf(runs);
    });
  },
};

async function splitOnce(
  cluster: DrillCluster,
  network: NamespaceNetwork,
  { cutMs, rate }: DrillOptions,
  progress: Progress,
): Promise<HalvesRun> {
  const middle = cluster.nodes.length / 2;
  const left = cluster.nodes.slice(0, middle);
  const right = cluster.nodes.slice(middle);
  const histories = new TwoHistories(left, right);
  const rounds = Math.max(1, Math.round((cutMs / 1000) * rate));
  await concurrently(rounds, READ_WIDTH, (round) => histories.prepare(round));
  const prepared = new Map(histories.answers);
  const before = await countEvictions(cluster.nodes);

  const cutAtMs = performance.now();
  network.cut(placesOf(left), placesOf(right));
  const splitting = msUntilSplit(left, right, cutAtMs);
  await playRounds(histories, rounds, cutMs, cutAtMs);
  const splitMs = await splitting;
  progress(`${histories.expected.size} keys written in ${Math.round(performance.now() - cutAtMs)} ms`);

  network.heal();
  const healedMs = performance.now();
  const mergedMs = await untilComplete(cluster.nodes, TIMEOUT_MS).catch(() => undefined);
  const equalMs = await msUntilEqual(cluster.nodes, histories);
  progress(
    `merged after ${showMs(mergedMs)}, converged ${showMs(equalMs)} later (${Math.round(performance.now() - healedMs)})`,
  );
  const answered = (status: number) => (histories.answers.get(status) ?? 0) - (prepared.get(status) ?? 0);
  const excess = excessEvictions(before, await countEvictions(cluster.nodes), () => middle);
  return {
    splitMs,
    mergedMs,
    equalMs,
    answered201: answered(201),
    answered202: answered(202),
    unanswered: [...histories.answers.keys()]
      .filter((status) => status !== 201 && status !== 202)
      .reduce((sum, status) => sum + answered(status), 0),
    wrong: await countWrong(cluster.nodes, histories),
    falseEvictions: excess,
  };
}

async function playRounds(histories: TwoHistories, rounds: number, cutMs: number, sinceMs: number): Promise<void> {
  const playing: Promise<void>[] = [];
  for (let round = 0; round < rounds; round += 1) {
    await delay(Math.max(0, sinceMs + (round * cutMs) / rounds - performance.now()));
    playing.push(histories.play(round));
  }
  await Promise.all(playing);
  await delay(Math.max(0, sinceMs + cutMs - performance.now()));
}

async function msUntilSplit(
  left: readonly DrillNode[],
  right: readonly DrillNode[],
  sinceMs: number,
): Promise<number | undefined> {
  const watch = { timeoutMs: SPLIT_TIMEOUT_MS, sinceMs };
  const lacks = (others: readonly DrillNode[]) =>
    untilEach(others === left ? right : left, watch, (_, listed) => others.every((other) => !listed.has(other.id)));
  const times = (await Promise.all([lacks(left), lacks(right)])).flat();
  return longest(times);
}

/** Waits until every node has every key, and the newest value of each key that was written more than once. */
async function msUntilEqual(nodes: readonly DrillNode[], histories: TwoHistories): Promise<number | undefined> {
  const sinceMs = performance.now();
  const times = await Promise.all(nodes.map((node) => msUntilCaughtUp(node, histories, sinceMs)));
  return longest(times);
}

async function msUntilCaughtUp(
  node: DrillNode,
  { expected, contested }: TwoHistories,
  sinceMs: number,
): Promise<number | undefined> {
  const watch = { timeoutMs: TIMEOUT_MS, sinceMs, everyMs: CHECK_EVERY_MS };
  const left = [...contested].filter((key) => expected.has(key));
  await msUntil(watch, async () => (await node.countKeys('')) >= expected.size);
  return msUntil(watch, async () => {
    for (let key = left.at(-1); key !== undefined; key = left.at(-1)) {
      if ((await node.text(key)) !== expected.get(key)) return false;
      left.pop();
    }
    return true;
  });
}

/** Reads every key on every node, and counts the missing or stale copies. */
async function countWrong(nodes: readonly DrillNode[], { expected }: TwoHistories): Promise<number> {
  const entries = [...expected];
  let wrong = 0;
  for (const node of nodes) {
    await concurrently(entries.length, READ_WIDTH, async (index) => {
      const [key = '', value] = entries[index] ?? [];
      if ((await node.text(key).catch(() => undefined)) !== value) wrong += 1;
    });
  }
  return wrong;
}

function placesOf(nodes: readonly DrillNode[]): readonly DrillNode['place'][] {
  return nodes.map(({ place }) => place);
}

function figuresOf(runs: readonly HalvesRun[]): readonly Figure[] {
  const of = fieldsOf(runs);
  return [
    figureOf('cut until each half lists only itself', 'ms', of('splitMs')),
    figureOf('writes during the cut: 201', '', of('answered201')),
    figureOf('writes during the cut: 202', '', of('answered202')),
    figureOf('writes during the cut: other, or no answer', '', of('unanswered'), NONE),
    figureOf('healed until all nodes list each other', 'ms', of('mergedMs'), {
      of: 'max',
      most: MERGED_WITHIN_MS,
    }),
    figureOf('from then until all keys converge', 'ms', of('equalMs'), { of: 'max', most: EQUAL_WITHIN_MS }),
    figureOf('missing or stale copies', '', of('wrong'), NONE),
    figureOf('evictions of reachable members', '', of('falseEvictions'), NONE),
  ];
}
