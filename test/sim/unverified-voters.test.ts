// A restarted node takes writes before it has heard from all voters.
import { expect, test } from 'vitest';
import { SimDisk } from './world/node.js';
import { Site } from './world/site.js';

/** Starts a cluster, by default with `--replication 5`. Kills n3, and returns a function that restarts it. */
async function killOneOf(size: number, config: object = { replication: 5 }, seed = 1) {
  const site = new Site(undefined, seed);
  site.world.network.setBase({ delay: { kind: 'uniform', minMs: 1, maxMs: 80 } });
  const machines = Array.from({ length: size }, (_, index) => index + 1);
  const options = [0, ...machines].map(() => ({ seeds: [1, 2], disk: new SimDisk(), config }));
  const nodes = await site.startAll('n', machines, (machine) => options[machine]);
  await site.run(20);
  site.world.kill(nodes[2]);
  return { site, restart: () => site.start('n3', 3, options[3]) };
}

test.each([5, 7, 12])('among %i nodes, the first writes of a restarted node get three copies', async (size) => {
  const { site, restart } = await killOneOf(size);
  const node = restart();
  const write = async (key: string) => [
    await node.put(key, Buffer.from('x'), 600),
    site.holders(key).split(' ').length >= 3,
  ];
  const writes = [];
  for (let count = 0; count < 20; count++) {
    writes.push(write(`key${count}`));
    await site.run(0.04);
  }
  expect(await site.result(Promise.all(writes))).toEqual(writes.map(() => [201, true]));
});

test.each([0, 2, 60])('a node that has reached one of six peers confirms no write after %i s', async (seconds) => {
  const { site, restart } = await killOneOf(7);
  site.cut([1, 3]);
  const node = restart();
  await site.run(seconds);
  expect(await site.put(node, 'key')).toBe(202);
  await site.run(1);
  expect(site.holders('key')).toBe('n1 n3');
  site.heal();
  await site.run(30);
  expect(await site.put(node, 'later')).toBe(201);
});

test.each([
  ['voters ignore its first writes', 3, 0],
  ['it verifies other members before the voters', 2, 2],
])('a restarted node confirms all writes if %s', async (_, seed, downSeconds) => {
  const { site, restart } = await killOneOf(12, {}, seed);
  if (downSeconds > 0) await site.run(downSeconds);
  const node = restart();
  const writes = [];
  for (let count = 0; count < 30; count++) {
    writes.push(node.put(`key${count}`, Buffer.from('x'), 600));
    await site.run(0.04);
  }
  expect(await site.result(Promise.all(writes))).toEqual(writes.map(() => 201));
});

test.each([
  ['with', () => ({ disk: new SimDisk() })],
  ['without', () => ({})],
])('a parent that restarts in a partition %s a data directory confirms no write of its child', async (_, storage) => {
  const site = new Site();
  const options = [0, 1, 2, 3].map(() => ({ seeds: [1, 2], ...storage() }));
  const nodes = await site.startAll('n', [1, 2, 3], (machine) => options[machine]);
  await site.run(20);
  const child = site.start('child', 20, { seeds: [3], config: { inbound: 'false' } });
  await site.run(5);
  site.world.kill(nodes[2]);
  site.cut([3, 20]);
  site.start('n3', 3, options[3]);
  await site.run(20);
  expect(await site.put(child, 'key')).toBe(202);
  expect(site.holders('key')).toBe('child n3');
  site.heal();
  await site.run(60);
  expect(await site.put(child, 'later')).toBe(201);
  expect(site.holders('key')).toBe('child n1 n2 n3');
});

test.each([0.2, 1.9, 30])(
  "a parent that starts a cluster alone confirms a child's write after %d s",
  async (seconds) => {
    const site = new Site();
    site.start('n1', 1, { seeds: [1, 2], config: { startAlone: true } });
    const child = site.start('child', 20, { seeds: [1], config: { inbound: 'false' } });
    await site.run(seconds);
    expect(await site.put(child, 'key')).toBe(201);
  },
);
