// A node whose clock is ahead stores writes before it first joins an open network.
import { describe, expect, test } from 'vitest';
import { ABSORBED_MS } from '../../src/ports/cluster-clock.js';
import type { SimNode } from './world/node.js';
import { network, OPEN, type OpenSite } from './world/open-site.js';
import { at, isReady } from './world/site.js';

const HOUR_MS = 3_600_000;
const ROOTS = [1, 2, 3];
const ATTACHED = { ...OPEN, inbound: 'false' };

async function startOffline(site: OpenSite, config: object, aheadMs: number): Promise<SimNode> {
  site.world.network.machineAt(at(4)).wall.offsetMs = aheadMs;
  site.cut([4]);
  await site.join([4], { config });
  return site.node(4);
}

function textAt({ core }: SimNode, key: string): string | undefined {
  const entry = core.store.get(key);
  return entry && Buffer.from(entry.bytes).toString();
}

function secondsLeft({ core }: SimNode, key: string): number {
  return ((core.store.get(key)?.expiresAtMs ?? 0) - core.clock.nowMs()) / 1000;
}

describe.each([
  ['a volunteer', OPEN, false],
  ['a restarted volunteer', OPEN, true],
  ['an attached node', ATTACHED, false],
])('%s', (_, config, isRestart) => {
  test.each([HOUR_MS, 20_000])('that is %i ms ahead delivers its early writes in order', async (aheadMs) => {
    const site = await network(ROOTS, isRestart ? [4] : []);
    if (isRestart) await site.vanish(4);
    const node = await startOffline(site, { ...config, minTtlSeconds: 1 }, aheadMs);
    const put = (key: string, text: string, ttlSeconds = 600, through = node) =>
      site.result(through.put(key, Buffer.from(text), ttlSeconds));
    await put('kept', 'before', 600, site.node(1));
    await site.run(1);
    for (const key of ['kept', 'marker', 'beaten']) expect(await put(key, 'first')).toBe(202);
    for (const key of ['marker', 'expired']) await put(key, 'brief', 1);
    const endMs = site.world.trueMs + 600_000;
    await put('kept', 'second');
    await site.run(3);
    await put('beaten', 'after', 600, site.node(1));
    site.heal();
    await site.world.runUntil(() => isReady(node), 60_000);
    await site.run(40);

    const keys = ['kept', 'beaten', 'marker', 'expired'];
    for (const each of site.world.nodes) {
      expect(keys.map((key) => textAt(each, key))).toEqual(['second', 'after', undefined, undefined]);
      expect(secondsLeft(each, 'kept')).toBeCloseTo((endMs - site.world.trueMs) / 1000, 0);
    }
    for (const key of [...keys, 'later']) {
      expect(await put(key, 'new')).toBe(201);
      await site.run(1);
      expect(textAt(site.node(1), key)).toBe('new');
    }
    for (const { core } of site.world.nodes)
      expect(core.clock.clusterMs() - site.world.trueMs).toBeLessThan(ABSORBED_MS);
  });
});

test('a client that is still waiting when the node attaches gets the version that the roots store', async () => {
  const site = await network(ROOTS, []);
  site.world.network.machineAt(at(4)).wall.offsetMs = HOUR_MS;
  // The line is slow rather than cut, because no client waits on an offline node.
  const { network: links } = site.world;
  links.setMachine(links.machineAt(at(4)), { delay: { kind: 'uniform', minMs: 400, maxMs: 400 } });
  const { core } = site.start('n4', 4, { config: { ...ATTACHED, writeTimeoutMs: 60_000 } });
  await site.world.runUntil(() => core.tree.transient.isUsed, 10_000);
  const written = new Promise((resolve) =>
    core.cluster.calls.begin({ key: 'key', bytes: Buffer.from('x'), ttlSeconds: 600 }, (outcome, entry) =>
      resolve([outcome, entry?.version]),
    ),
  );
  await site.run(1.1);
  expect(core.store.lastVersion('key').ms).toBeGreaterThan(site.world.trueMs + HOUR_MS / 2);
  await site.run(60);
  expect(await site.result(written)).toEqual(['quorum', site.node(1).core.store.lastVersion('key')]);
  expect(core.tree.transient.status.outbox).toEqual({ writes: 0, bytes: 0 });
});

test('a node that has attached keeps its versions when its clock is set back', async () => {
  const site = await network(ROOTS, []);
  await site.join([4], { seeds: [1] });
  await site.join([5], { config: { inbound: 'false' }, seeds: [4] });
  const { core, self } = site.node(5);
  expect(core.tree.transient.status.parent?.id).toBe('n4');
  expect(core.clock.setBack(core.clock.clusterMs() - 150, self)).toBeUndefined();
});
