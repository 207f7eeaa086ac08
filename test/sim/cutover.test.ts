import { expect, test } from 'vitest';
import { running, type Seat, SimCluster } from './scenarios/cluster.js';
import { recovered } from './scenarios/jobs/jobs.js';
import { Program } from './scenarios/programs/program.js';
import { finish } from './scenarios/programs/programs.js';
import { World } from './world/world.js';

/** The grace period is 6 s, so a call that waits for the source to leave takes longer than this. */
const PROMPT_MS = 3000;

/** Migrates the first node to the last, where redirected clients call. Returns the longest call in milliseconds. */
async function migrateUnderLoad(cluster: SimCluster): Promise<number> {
  const { world, seats } = cluster;
  const source = seats[0];
  const target = seats.at(-1);
  const program = new Program(cluster, 'program');
  const client = program.connect([target], true);
  let longestMs = 0;
  async function timed<T>(call: () => Promise<T>): Promise<T> {
    const startMs = world.elapsedMs;
    const result = await call();
    longestMs = Math.max(longestMs, world.elapsedMs - startMs);
    return result;
  }
  async function work(): Promise<void> {
    const wish = { source: source.id, target: target.id };
    while ((await target.node.core.migrations.begin(wish)).kind !== 'accepted') await world.clock.sleep(1);
    let count = 0;
    while (!source.node.process.hasEnded) {
      await timed(() => client.put(`key-${count}`, 'value'));
      expect(await timed(() => client.get(`key-${count}`))).toBe('value');
      expect((await timed(() => client.increment('counter'))).value).toBe(++count);
      await world.clock.sleep(200);
    }
    const keys = Array.from({ length: count }, (_, at) => `key-${at}`);
    expect((await client.getMany(keys)).size).toBe(count);
    expect((await client.increment('counter')).value).toBe(count + 1);
  }
  const working = work();
  await finish(world, working);
  await working;
  return longestMs;
}

/** Starts a migration, and stops in the middle of its cutover. */
async function untilRedirecting(source: Seat, target: Seat, world: World): Promise<void> {
  void target.node.core.migrations.begin({ source: source.id, target: target.id });
  expect(await world.runUntil(() => source.node.core.state.now.successor !== undefined, 60_000)).toBe(true);
  await world.run(2000);
}

const started = (size: number) => running(new SimCluster(new World(1), { haveDisks: true, seeds: 1 }), size);

test('calls go on while a lone node is migrated', async () => {
  const cluster = await started(2);
  await recovered(cluster);
  expect(await migrateUnderLoad(cluster)).toBeLessThan(PROMPT_MS);
});

test('calls go on while a node is migrated beside a dead member', async () => {
  const cluster = await started(3);
  await recovered(cluster);
  cluster.world.kill(cluster.seats[1].node);
  await cluster.world.run(60_000);
  expect(await migrateUnderLoad(cluster)).toBeLessThan(PROMPT_MS);
});

test.each([1, 2])('calls go on if a lone node is migrated in its first moment, with %i seeds', async (seeds) => {
  const cluster = new SimCluster(new World(1), { haveDisks: true, seeds });
  for (const seat of cluster.add(2)) cluster.start(seat);
  expect(await migrateUnderLoad(cluster)).toBeLessThan(PROMPT_MS);
});

test.each([
  ['a lone source', 2, [0]],
  ['the source and another voter', 4, [0, 1]],
])('the others keep a majority without %s, dead since the cutover', async (_, size, victims) => {
  const cluster = await started(size);
  const { world, seats } = cluster;
  await recovered(cluster);
  await world.run(10_000);
  const source = seats[0];
  const target = seats.at(-1);
  const client = new Program(cluster, 'program').connect([target], true);
  await finish(world, client.increment('counter'));
  await untilRedirecting(source, target, world);
  for (const at of victims) world.kill(seats[at].node);
  await world.run(60_000);
  const counting = client.increment('counter');
  await finish(world, counting);
  expect((await counting).value).toBe(2);
});

test('a lone source keeps the values until its crashed target is back', async () => {
  const cluster = await started(2);
  const { world, seats } = cluster;
  await recovered(cluster);
  const [source, target] = seats;
  const client = new Program(cluster, 'program').connect([target], true);
  await finish(world, client.put('key', 'value', { ttl: 3600 }));
  await untilRedirecting(source, target, world);
  world.kill(target.node);
  await world.run(120_000);
  expect(source.node.process.hasEnded).toBe(false);
  cluster.start(target);
  expect(await world.runUntil(() => source.node.process.hasEnded, 120_000)).toBe(true);
  const reading = client.get('key');
  await finish(world, reading);
  expect(await reading).toBe('value');
});
