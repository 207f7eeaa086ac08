import { expect, test } from 'vitest';
import { SimDisk } from './world/node.js';
import { Site } from './world/site.js';

test("a restarted node's first writes wait for the voters that it has not reached yet", async () => {
  const site = new Site();
  site.world.network.setBase({ delay: { kind: 'uniform', minMs: 1, maxMs: 80 } });
  const options = Array.from({ length: 6 }, () => ({ seeds: [1, 2], disk: new SimDisk(), config: { replication: 5 } }));
  const nodes = await site.startAll('n', [1, 2, 3, 4, 5], (at) => options[at]);
  await site.run(5);
  site.world.kill(nodes[2]);
  const node = site.start('n3', 3, options[3]);
  const writes = [];
  for (let count = 0; count < 20; count++) {
    writes.push(node.put(`key${count}`, Buffer.from('x'), 600));
    await site.run(0.04);
  }
  expect(await site.result(Promise.all(writes))).toEqual(writes.map(() => 201));
});
