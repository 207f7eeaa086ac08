import { expect, test } from 'vitest';
import { SimDisk } from './world/node.js';
import { Site } from './world/site.js';

const SMALL = { maxStorageBytes: 20_000 };

/** Most voters have no room for a value of 50,000 bytes. */
async function startUnequal(size: number) {
  const site = new Site();
  const machines = Array.from({ length: size }, (_, at) => at + 1);
  const optionsOf = (at) => ({ seeds: [1], disk: new SimDisk(), config: at > size / 2 ? {} : SMALL });
  const nodes = await site.startAll('n', machines, (at) => optionsOf(at - 1));
  await site.run(3);
  return { site, nodes, large: nodes.at(-1) };
}

test.each([3, 5])('a change that most of %i voters have no room for is refused, and its key goes on', async (size) => {
  const { site, nodes, large } = await startUnequal(size);
  const change = (node, bytes: Buffer) =>
    site.result(node.core.cluster.calls.writeIf('k', bytes, 60, { isData: true, sparesLock: true }));
  expect(await change(large, Buffer.from('old'))).toMatchObject({ kind: 'written' });

  expect(await change(large, Buffer.alloc(50_000))).toEqual({ kind: 'full' });

  for (const node of nodes) {
    const { entry } = await site.result(node.readOnQuorum('k'));
    expect(Buffer.from(entry.bytes).toString()).toBe('old');
  }
  expect(await change(large, Buffer.from('new'))).toMatchObject({ kind: 'written' });
});

test.each([3, 5])('a write that most of %i voters have no room for can be read', async (size) => {
  const { site, nodes, large } = await startUnequal(size);
  await site.result(large.put('k', Buffer.alloc(50_000), 60));
  for (const node of nodes.toReversed())
    expect(await site.result(node.readOnQuorum('k'))).toMatchObject({ kind: 'found' });
});
