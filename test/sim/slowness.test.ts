import { expect, test } from 'vitest';
import { plainWrite } from '../support/plain-write.js';
import { allOf, INVARIANTS } from './oracle/invariant.js';
import { runScenario } from './scenarios/scenario.js';
import { staged } from './scenarios/slow/stage.js';
import { cluster } from './world/job-cluster.js';
import { SimDisk, type SimNode } from './world/node.js';
import { chargeForCopying, runInBursts, setDistance } from './world/slowness.js';
import { startMany, World } from './world/world.js';

async function roundTripMs(world: World, from: SimNode, to: SimNode, bytes = 0): Promise<number> {
  const startMs = world.elapsedMs;
  let isBack = false;
  const request = { path: '/v1/replica', headers: {}, body: new Uint8Array(bytes) };
  world.network.carry(from.machine, from.process, to.address, request, () => {
    isBack = true;
  });
  await world.runUntil(() => isBack, 5000);
  return world.elapsedMs - startMs;
}

test('a distance delays and limits only its own link', async () => {
  const world = new World(7);
  const [one, far, near] = await startMany(world, 3);
  setDistance(world, [one.machine, far.machine], 300, 1_000_000);
  expect(await roundTripMs(world, one, far)).toBeCloseTo(302, -1);
  expect(await roundTripMs(world, far, one, 100_000)).toBeCloseTo(402, -1);
  expect(await roundTripMs(world, one, near)).toBeLessThan(5);
});

test('a node in bursts runs only between its pauses, until the bursts end', async () => {
  const world = new World(7);
  const node = world.startNode();
  const stop = runInBursts(world, node, 100, () => 400);
  const times: number[] = [];
  for (const ms of [10, 450, 510, 1100, 1600]) node.clock.setTimer(ms, () => times.push(world.elapsedMs));
  world.after(1200, stop);
  await world.run(2000);
  expect(times).toEqual([400, 450, 900, 1200, 1600]);
});

test("CPU time shows on the node's clock at once, and delays its messages", async () => {
  const world = new World(7);
  const [busy, other] = await startMany(world, 2);
  busy.process.spend(60);
  busy.process.spend(40);
  expect(busy.clock.monotonicMs() - other.clock.monotonicMs()).toBe(100);
  expect(busy.clock.nowMs() - other.clock.nowMs()).toBe(100);
  expect(await roundTripMs(world, busy, other)).toBeGreaterThan(100);
  expect(busy.clock.monotonicMs()).toBe(world.elapsedMs);
});

test('work that yields lets waiting input run after the current slice', async () => {
  const world = new World(7);
  const { process, clock } = world.startNode();
  const work = (): void => {
    process.spend(10);
    clock.setTimer(0, work);
  };
  process.input(work);
  const times: number[] = [];
  world.after(25, () => process.input(() => times.push(world.elapsedMs)));
  await world.run(100);
  expect(times).toEqual([30]);
});

test('copying costs time only on the chosen node, and for the chosen keys', async () => {
  const world = new World(7);
  const [slow, other] = await startMany(world, 2);
  chargeForCopying(world, slow, 'copied/', 50);
  for (const [key, ms] of Object.entries({ free: 0, 'copied/1': 50 })) {
    world.clients.put(other, key, 600);
    await world.runUntil(() => slow.get(key) !== undefined, 1000);
    expect([slow, other].map(({ process }) => Math.round(process.busyMs))).toEqual([ms, 0]);
  }
});

test('a hung disk finishes its writes only when it recovers', async () => {
  const world = new World(7);
  const disk = new SimDisk();
  disk.isHung = true;
  world.startNode({ disk });
  await world.run(30_000);
  expect(disk.clusterText).toBe('');
  disk.isHung = false;
  await world.run(5000);
  expect(disk.clusterText).not.toBe('');
});

test.each([
  ['are reported together', false, allOf(INVARIANTS.latency, INVARIANTS.fairLock)],
  ['do not hide a later safety failure', true, INVARIANTS.authenticity],
])('broken promises %s', async (_, isUnsafe, expected) => {
  const scenario = staged('test', '', async (stage) => {
    stage.broke(INVARIANTS.latency, '');
    await stage.world.run(1000);
    stage.broke(INVARIANTS.fairLock, '');
    if (isUnsafe) stage.world.after(1000, () => void stage.slowNode.put('forged', Buffer.from('x'), 600));
  });
  expect((await runScenario(scenario, 1)).violation?.invariant).toBe(expected);
});

test.each([{}, { replication: 2, isReplicationSet: true }])(
  'a steady flow of plain writes does not wait for a distant one of five voters: %j',
  async (config) => {
    const { site, nodes } = await cluster(5, () => config);
    const [far, ...near] = nodes;
    for (const { machine } of near) setDistance(site.world, [far.machine, machine], 300);
    await site.run(30);
    const timeOf = async (node) => {
      const startMs = node.clock.monotonicMs();
      for (let at = 0; at < 100; at++) await plainWrite(node.core.cluster.calls, `${node.id}/${at}`, Buffer.of(1), 60);
      return node.clock.monotonicMs() - startMs;
    };
    expect(Math.max(...(await site.result(Promise.all(near.map(timeOf)))))).toBeLessThan(1000);
  },
);
