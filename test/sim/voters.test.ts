import { beforeEach, describe, expect, test } from 'vitest';
import { entityTag } from '../../src/store/entry-facts.js';
import type { ChangeOutcome } from '../../src/wire/conditional-change.js';
import { HELD_IF_ABSENT } from '../support/holds.js';
import type { SimNode } from './world/node.js';
import { World } from './world/world.js';

const SECOND_MS = 1000;

let world: World;
let nodes: SimNode[];

async function answerOf(node: SimNode, ask: () => Promise<ChangeOutcome>): Promise<ChangeOutcome> {
  let answer: ChangeOutcome | undefined;
  node.process.input(() => {
    void ask().then((given) => {
      answer = given;
    });
  });
  await world.runUntil(() => answer !== undefined, 30 * SECOND_MS);
  if (answer === undefined) throw new Error('no answer');
  return answer;
}

function create(node: SimNode, key: string, ttlSeconds = 10): Promise<ChangeOutcome> {
  return answerOf(node, () => node.core.cluster.calls.writeIf(key, Buffer.from(node.id), ttlSeconds, HELD_IF_ABSENT));
}

function start(count: number): SimNode[] {
  const seeds = [{ host: '10.0.0.1', port: 8080 }];
  return Array.from({ length: count }, () => world.startNode({ seeds }));
}

/** Lets ten rivals on each node of a new world create one key. Returns the time until the last answer. */
async function raceMs(count: number, seed: number): Promise<number> {
  world = new World(seed);
  nodes = start(count);
  await world.run(10 * SECOND_MS);
  const startMs = world.elapsedMs;
  const answers: { kind: string; ms: number }[] = [];
  for (const node of nodes) {
    node.process.input(() => {
      for (let rival = 0; rival < 10; rival++) {
        const answer = node.core.cluster.calls.writeIf('task', Buffer.from(node.id), 10, HELD_IF_ABSENT);
        void answer.then(({ kind }) => answers.push({ kind, ms: world.elapsedMs - startMs }));
      }
    });
  }
  await world.run(SECOND_MS);
  expect(answers.map(({ kind }) => kind).sort()).toEqual([...Array(10 * count - 1).fill('unmet'), 'written']);
  return Math.max(...answers.map(({ ms }) => ms));
}

beforeEach(() => {
  world = new World(7);
});

describe.each([1, 2, 3, 5, 8])('an enclave of %i nodes', (count) => {
  test('lets only one node create a key', async () => {
    nodes = start(count);
    await world.run(10 * SECOND_MS);
    const answers = [];
    for (const node of nodes) answers.push(await create(node, 'lock'));
    expect(answers.map(({ kind }) => kind)).toEqual(['written', ...Array(count - 1).fill('unmet')]);
    await world.run(11 * SECOND_MS);
    expect((await create(nodes[0] as SimNode, 'lock')).kind).toBe('written');
  });

  test('answers ten rivals on each node within a few round trips', async () => {
    const times: number[] = [];
    for (const seed of [3, 4, 5, 6, 7]) times.push(await raceMs(count, seed));
    const [, , median, , worst] = times.sort((a, b) => a - b);
    // A simulated round trip takes up to 4 ms. The colliding offers cost one, and some races need one more attempt.
    expect(median).toBeLessThan(29);
    expect(worst).toBeLessThan(37);
  });
});

test("a value's ETag matches regardless of when the value was written", async () => {
  const [node] = start(1) as [SimNode];
  await world.run(10 * SECOND_MS);
  let last = await create(node, 'counter');
  // Write once in each millisecond of a second.
  for (let i = 0; i < SECOND_MS && last.kind === 'written'; i++) {
    const condition = { ifMatch: entityTag(last.entry), isLongHeld: true };
    await world.run(1);
    last = await answerOf(node, () => node.core.cluster.calls.writeIf('counter', Buffer.from(`${i}`), 10, condition));
  }
  expect(last.kind).toBe('written');
});

test('a node that replaces a voter learns the earlier decisions', async () => {
  nodes = start(3);
  await world.run(10 * SECOND_MS);
  const [first, , last] = nodes as [SimNode, SimNode, SimNode];
  expect((await create(first, 'lock', 50)).kind).toBe('written');
  world.kill(last);
  const next = world.startNode({ seeds: [first.address], address: last.address, id: last.id });
  await world.run(10 * SECOND_MS);
  expect(next.metrics.value('repram_voters')).toBe(3);
  expect(next.metrics.value('repram_registers')).toBe(1);
});

describe('voters that stop gracefully one after another', () => {
  test.each([2, 3, 5])('keep every claim in force in an enclave of %i', async (count) => {
    nodes = start(count);
    await world.run(10 * SECOND_MS);
    expect((await create(nodes[0] as SimNode, 'lock', 50)).kind).toBe('written');
    for (const node of nodes) {
      const stopped = world.leave(node);
      let isStopped = false;
      void stopped.then(() => {
        isStopped = true;
      });
      await world.runUntil(() => isStopped, 20 * SECOND_MS);
      const next = world.startNode({ seeds: nodes.map(({ address }) => address), address: node.address, id: node.id });
      nodes = nodes.map((each) => (each === node ? next : each));
      await world.run(5 * SECOND_MS);
      expect((await create(next, 'lock')).kind).toBe('unmet');
    }
    await world.run(60 * SECOND_MS);
    expect((await create(nodes[0] as SimNode, 'lock')).kind).toBe('written');
  });
});

test('a large enclave gets its first list although a node that started late has died', async () => {
  nodes = start(9);
  world.stall(nodes[0] as SimNode, SECOND_MS);
  await world.run(SECOND_MS / 2);
  const late = world.startNode({ seeds: nodes.map(({ address }) => address) });
  const hasMet = (node: SimNode) => node.core.cluster.members.get(late.id)?.verified === true;
  expect(await world.runUntil(() => nodes.every(hasMet), 10 * SECOND_MS)).toBe(true);
  const voterCounts = () => new Set(nodes.map((node) => node.metrics.value('repram_voters')));
  expect(voterCounts()).toEqual(new Set([0]));
  world.kill(late);
  await world.run(20 * SECOND_MS);
  expect(voterCounts()).toEqual(new Set([7]));
});
