// Without `--max-ttl`, the limit follows the members, and an attached node follows its parent.
import { expect, test } from 'vitest';
import { PREVIOUS_PROTOCOL } from '../../src/wire/protocol.js';
import { at, Site } from './world/site.js';
import { startUpstream } from './world/upstream-host.js';

const DAY_S = 86_400;

async function setUp(config = {}) {
  const site = new Site();
  const nodes = await site.startAll('n', [1, 2, 3], () => ({ seeds: [1, 2, 3], config }));
  const child = site.start('child', 20, { seeds: [1], config: { inbound: 'false' } });
  await site.run(15);
  const days = () => [...nodes, child].map(({ core }) => core.cluster.ttl.maxSeconds / DAY_S);
  return { site, nodes, child, days };
}

test('a member of the previous release leaves the limit at 400 days', async () => {
  const { site, nodes, days } = await setUp();
  site.start('previous', 4, { seeds: [1], config: { protocol: PREVIOUS_PROTOCOL } });
  await site.run(5);
  expect(nodes[0].peers).toContain('previous');
  expect(days()).toEqual([400, 400, 400, 400]);
});

test('the limit is a day while an upstream node is a member or may return', async () => {
  const { site, days } = await setUp();
  expect(days()).toEqual([400, 400, 400, 400]);
  const old = startUpstream(site.world, { id: 'old', address: at(4), flavour: 'go', seeds: [at(1)] });
  await site.run(5);
  expect(days()).toEqual([1, 1, 1, 1]);
  site.world.kill(old);
  await site.run(120);
  expect(days()).toEqual([1, 1, 1, 1]);
  site.start('old', 4, { seeds: [1] });
  await site.run(30);
  expect(days()).toEqual([400, 400, 400, 400]);
});

test('every copy of a value for 400 days lasts that long', async () => {
  const { site, nodes, child } = await setUp();
  await site.result(child.put('long', Buffer.from('x'), 400 * DAY_S));
  await site.run(5);
  for (const { core } of [...nodes, child]) {
    const { ttlSeconds, expiresAtMs } = core.store.get('long');
    expect([ttlSeconds, Math.round((expiresAtMs - core.clock.nowMs()) / DAY_S / 1000)]).toEqual([400 * DAY_S, 400]);
  }
});

test.each([
  [{}, undefined],
  [{ replication: 2 }, 'replication'],
  [{ writeTimeoutMs: 0 }, 'write-timeout'],
])('the child of a member with %j has the weakness %s', async (config, weakness) => {
  const { child } = await setUp(config);
  expect(child.core.cluster.calls.weakness).toBe(weakness);
});
