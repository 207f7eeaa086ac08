import { beforeEach, describe, expect, test } from 'vitest';
import type { Cluster } from '../../src/cluster/cluster.js';
import { assess } from '../../src/operations/assessment.js';
import { HELD_IF_ABSENT } from '../support/holds.js';
import { SimDisk, type SimNode } from './world/node.js';
import { World } from './world/world.js';

const SECOND_MS = 1000;
const FULL = 'the disk is full';
const SEEDS = [{ host: '10.0.0.1', port: 8080 }];

let world: World;
let disks: Map<string, SimDisk>;

beforeEach(() => {
  world = new World(7);
  disks = new Map();
});

function startOne(former?: SimNode): SimNode {
  const disk = (former && disks.get(former.id)) ?? new SimDisk();
  const node = world.startNode({ seeds: SEEDS, disk, ...(former && { id: former.id, address: former.address }) });
  disks.set(node.id, disk);
  return node;
}

async function start(count: number): Promise<[SimNode, ...SimNode[]]> {
  const nodes = Array.from({ length: count }, () => startOne());
  await world.run(10 * SECOND_MS);
  // The list's order decides which voter gets an offer.
  const seatOf = ({ id }: SimNode) =>
    nodes[0].core.cluster.listChanger.list.voters.findIndex((voter) => voter.id === id);
  return nodes.sort((a, b) => seatOf(a) - seatOf(b)) as [SimNode, ...SimNode[]];
}

function setFault(nodes: readonly SimNode[], fault: string | undefined): void {
  for (const { id } of nodes) (disks.get(id) as SimDisk).fault = fault;
}

async function ask<T>(node: SimNode, call: (cluster: Cluster) => Promise<T>): Promise<T | undefined> {
  const answers: T[] = [];
  node.process.input(() => void call(node.core.cluster).then((answer) => answers.push(answer)));
  await world.runUntil(() => answers.length > 0, 30 * SECOND_MS);
  return answers[0];
}

const claim = (node: SimNode, key = 'lock', ttlSeconds = 50) =>
  ask(node, ({ calls }) => calls.writeIf(key, Buffer.from(node.id), ttlSeconds, HELD_IF_ABSENT));

const renewLost = (node: SimNode) =>
  ask(node, ({ calls }) => calls.writeIf('lock', Buffer.from(node.id), 3600, { ifMatch: '*', isLongHeld: true }));

describe.each([
  [1, 1],
  [3, 3],
  [3, 2],
  [5, 3],
])('%i voters, %i of them with a full disk,', (count, full) => {
  test('reject a claim at once, and grant it when there is room again', async () => {
    const nodes = await start(count);
    setFault(nodes.slice(0, full), FULL);
    const beganMs = world.elapsedMs;
    for (const node of nodes) {
      expect(await claim(node)).toEqual({ kind: 'undecided', why: expect.stringContaining('data directories') });
    }
    expect(world.elapsedMs - beganMs).toBeLessThan(SECOND_MS);
    setFault(nodes, undefined);
    await world.run(2 * SECOND_MS);
    expect(await claim(nodes[0])).toMatchObject({ kind: 'written' });
  });
});

test('3 voters reject a claim at once, even if the voter with room gets the offer', async () => {
  const [first, , third] = await start(3);
  setFault([first, third], FULL);
  expect(await claim(first)).toMatchObject({ kind: 'undecided' });
});

test('a node that cannot save votes is degraded until it can', async () => {
  const [node] = await start(1);
  const state = async () => assess(await node.core.operations.nodes(), 3).state;
  setFault([node], FULL);
  await claim(node);
  expect(await state()).toBe('degraded');
  setFault([node], undefined);
  await world.run(2 * SECOND_MS);
  expect(await state()).toBe('healthy');
});

test('a claim that was granted despite one full disk survives a power cut', async () => {
  const nodes = await start(3);
  setFault([nodes[0]], FULL);
  for (const node of nodes) expect(await claim(node, node.id)).toMatchObject({ kind: 'written' });
  for (const node of nodes) world.cutPower(node);
  const restarted = nodes.map(startOne);
  await world.run(15 * SECOND_MS);
  for (const node of restarted) expect(await claim(node, node.id)).toMatchObject({ kind: 'undecided' });
});

test('claims can be read and released while all disks are full', async () => {
  const nodes = await start(3);
  const [node] = nodes;
  await claim(node, 'short', 1);
  await claim(node, 'long', 30);
  setFault(nodes, FULL);
  expect(await claim(node, 'other')).toMatchObject({ kind: 'undecided' });
  expect(await claim(node, 'long')).toMatchObject({ kind: 'unmet' });
  expect(await ask(node, ({ conditional }) => conditional.recall('long'))).toMatchObject({ entry: { key: 'long' } });
  expect(await ask(node, ({ calls }) => calls.delete('long'))).toMatchObject({ kind: 'deleted' });
  // The voters still remember the expired claim, so reading it takes a vote.
  await world.run(5 * SECOND_MS);
  expect(await ask(node, ({ conditional }) => conditional.recall('short'))).toEqual({ version: expect.anything() });
});

test('a new voter saves the expiry of the claims that it learns', async () => {
  const [first] = await start(1);
  expect(await claim(first)).toMatchObject({ kind: 'written' });
  const later = await start(2);
  for (const node of [first, ...later]) world.cutPower(node);
  const restarted = later.map(startOne);
  await world.run(15 * SECOND_MS);
  for (const node of restarted) {
    expect(await claim(node)).toEqual({
      kind: 'undecided',
      blockedMs: expect.toSatisfy((ms) => ms > 30_000),
      why: expect.stringContaining('most voters have restarted'),
    });
  }
});

test('a renewal of a lost claim gets 412 even if all disks are full', async () => {
  const nodes = await start(3);
  setFault(nodes, FULL);
  expect(await renewLost(nodes[0])).toMatchObject({ kind: 'unmet' });
});

test("a write whose condition failed doesn't delay claims after a restart", async () => {
  const [node] = await start(1);
  expect(await renewLost(node)).toMatchObject({ kind: 'unmet' });
  world.cutPower(node);
  const restarted = startOne(node);
  await world.run(15 * SECOND_MS);
  expect(await claim(restarted)).toMatchObject({ kind: 'written' });
});

test.each([FULL, undefined])('a sole voter and its successors never both grant a claim (fault: %s)', async (fault) => {
  const [first] = await start(1);
  setFault([first], fault);
  const later = await start(2);
  const before = await claim(later[0]);
  world.cutPower(first);
  for (const node of later) world.stall(node, 40 * SECOND_MS);
  setFault([first], undefined);
  const restarted = startOne(first);
  await world.run(20 * SECOND_MS);
  const after = await claim(restarted);
  expect([before?.kind, after?.kind]).not.toEqual(['written', 'written']);
});

test('a sole voter adds voters once its disk has room again', async () => {
  const [first] = await start(1);
  setFault([first], FULL);
  await start(2);
  setFault([first], undefined);
  await world.run(5 * SECOND_MS);
  expect(first.core.cluster.listChanger.report.seats).toBe(3);
});

test('a voter of two with a full disk stops without waiting for a handover', async () => {
  const [first, second] = await start(2);
  setFault([first], FULL);
  const beganMs = world.elapsedMs;
  await ask(first, () => first.core.cluster.listChanger.leave(new AbortController().signal));
  expect(world.elapsedMs - beganMs).toBeLessThan(SECOND_MS);
  expect(first.core.cluster.listChanger.report.running).toEqual([first.id, second?.id]);
});

test('an idle node reports a disk that needs too long for every write, until it is quick again', async () => {
  const [node] = await start(3);
  const { listChanger } = node.core.cluster;
  disks.get(node.id).syncMs = 2500;
  expect(await world.runUntil(() => listChanger.cannotSave, 13 * SECOND_MS)).toBe(true);
  expect(await world.runUntil(() => !listChanger.cannotSave, 30 * SECOND_MS)).toBe(false);
  disks.get(node.id).syncMs = 0;
  expect(await world.runUntil(() => !listChanger.cannotSave, 5 * SECOND_MS)).toBe(true);
});

test('a claim is rejected if most disks hang', async () => {
  const nodes = await start(3);
  for (const { id } of nodes.slice(1)) disks.get(id).isHung = true;
  await world.run(13 * SECOND_MS);
  for (const node of nodes) expect(await claim(node)).toMatchObject({ kind: 'undecided' });
});
