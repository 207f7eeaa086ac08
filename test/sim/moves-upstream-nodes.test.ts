import { expect, test } from 'vitest';
import { SimDisk } from './world/node.js';
import { startUpstream } from './world/upstream-host.js';
import { World } from './world/world.js';

const SECOND_MS = 1000;
const MINUTE_MS = 60 * SECOND_MS;

test('a migration succeeds with an upstream node in the enclave, but is refused if the upstream node is its source or target', async () => {
  const world = new World(7);
  const a = world.startNode({ id: 'a', seeds: [], disk: new SimDisk() });
  const [b, c] = ['b', 'c'].map((id) => world.startNode({ id, seeds: [a.address], disk: new SimDisk() }));
  const old = startUpstream(world, { id: 'old', enclave: 'default', seeds: [a.address], flavour: 'go' });
  await world.run(5 * SECOND_MS);
  const writes = Array.from({ length: 60 }, (_, i) =>
    world.clients.put([a, b, c, old][i % 4], `default/k${i}`, 3600, 100),
  );
  await world.run(5 * SECOND_MS);
  expect(writes.map(({ status }) => status)).toEqual(writes.map(() => 201));

  const d = world.startNode({ id: 'd', seeds: [a.address], disk: new SimDisk() });
  await world.run(SECOND_MS);
  for (const wish of [
    { source: 'old', target: 'd' },
    { source: 'c', target: 'old' },
  ]) {
    const reason = 'old does not support migrations: it has no --data-dir or is an upstream node';
    expect(await a.core.migrations.begin(wish)).toEqual({ kind: 'refused', reason });
  }

  void a.core.migrations.begin({ source: 'c', target: 'd' });
  expect(await world.runUntil(() => c.process.hasEnded, MINUTE_MS)).toBe(true);
  await world.run(10 * SECOND_MS);
  expect(a.core.migrations.all()).toMatchObject([{ target: 'c', by: 'd', state: 'done' }]);
  for (const node of [a, b, d]) expect(writes.filter(({ key }) => node.get(key) === undefined)).toEqual([]);
  const later = world.clients.put(old, 'default/later', 3600, 100);
  await world.run(5 * SECOND_MS);
  expect(later.status).toBe(201);
  expect(d.get('default/later')).toBeDefined();
});
