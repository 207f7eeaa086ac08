// A restarted node takes writes before it has heard from all voters.
import { expect, test } from 'vitest';
import { SimDisk } from './world/node.js';
import { Site } from './world/site.js';

/** Starts a cluster with `--replication 5`, kills n3, and returns a function that restarts it. */
async function killOneOf(size: number) {
  const site = new Site();
  site.world.network.setBase({ delay: { kind: 'uniform', minMs: 1, maxMs: 80 } });
  const machines = Array.from({ length: size }, (_, index) => index + 1);
  const options = [0, ...machines].map(() => ({ seeds: [1, 2], disk: new SimDisk(), config: { replication: 5 } }));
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
