import { describe, expect, test, vi } from 'vitest';
import { network, OPEN } from './world/open-site.js';
import { isReady, Site } from './world/site.js';

/** 38 MiB, which take three seconds at the default limit. */
const COUNT = 100;
const VALUE = new Uint8Array(400_000);
const SET = { isRepairBandwidthSet: true };

function fill({ core: { store, clock } }, bytes = VALUE): void {
  const createdMs = clock.nowMs();
  const version = clock.version('n1');
  for (let at = 0; at < COUNT; at++)
    store.put({ key: `k${at}`, bytes, createdMs, ttlSeconds: 600, expiresAtMs: createdMs + 600_000, version });
}

/** Returns the seconds between the arrival of the first value and the last. */
async function copySeconds({ world }: Site, { core: { store } }): Promise<number> {
  await world.runUntil(() => store.held.values > 0, 60_000);
  const startMs = world.elapsedMs;
  expect(await world.runUntil(() => store.held.values === COUNT, 60_000)).toBe(true);
  return (world.elapsedMs - startMs) / 1000;
}

describe.each(['true', 'false'])('with --inbound %s', (inbound) => {
  test.each([
    ['at full speed by default', {}, {}, 0, 1],
    ['within an explicit limit that equals the default', {}, SET, 2.5, 4],
    ["within the other node's explicit limit", SET, {}, 2.5, 4],
  ])('a new node copies %s', async (_, theirs, own, least, most) => {
    const site = new Site();
    const [first] = await site.startAll('n', [1], () => ({ config: theirs }));
    fill(first);
    const seconds = await copySeconds(site, site.start('n2', 2, { seeds: [1], config: { ...own, inbound } }));
    expect(seconds).toBeGreaterThan(least);
    expect(seconds).toBeLessThan(most);
  });

  async function limitedCopySeconds(otherAgeSeconds: number): Promise<number> {
    const site = new Site();
    const [first] = await site.startAll('n', [1], () => ({}));
    if (otherAgeSeconds > 0) await site.run(otherAgeSeconds);
    fill(first);
    return copySeconds(site, site.start('n2', 2, { seeds: [1], config: { repairBandwidth: 2 ** 22, inbound } }));
  }

  test.each([0, 60])('a new node copies within its own explicit limit from a node that is %i s old', async (age) => {
    expect(await limitedCopySeconds(age)).toBeGreaterThan(9);
  });

  test('a new node makes full use of its own explicit limit', async () => {
    expect(await limitedCopySeconds(60)).toBeLessThan(11);
  });

  test('the same holds if the other node has just started', async () => {
    expect(await limitedCopySeconds(0)).toBeLessThan(11);
  });

  test("the other node's explicit limit also holds for large values", async () => {
    const site = new Site();
    const [first] = await site.startAll('n', [1], () => ({ config: { repairBandwidth: 2 ** 22 } }));
    fill(first, new Uint8Array(2 ** 19));
    expect(await copySeconds(site, site.start('n2', 2, { seeds: [1], config: { inbound } }))).toBeGreaterThan(11);
  });

  test('a stranger on an open network copies within the default limit', async () => {
    const site = await network([1, 2, 3], []);
    fill(site.node(1));
    await site.run(30);
    expect(await copySeconds(site, site.start('n4', 4, { config: { ...OPEN, inbound } }))).toBeGreaterThan(2.5);
  });

  test('later repair keeps to the default limit', async () => {
    const site = new Site();
    const [first] = await site.startAll('n', [1], () => ({}));
    const [second] = await site.startAll('n', [2], () => ({ seeds: [1], config: { inbound } }));
    expect(isReady(second)).toBe(true);
    fill(first);
    expect(await copySeconds(site, second)).toBeGreaterThan(2.5);
  });
});

test('a member that returns as a new process receives each value once', async () => {
  const site = new Site();
  const options = { seeds: [1, 2, 3], config: SET };
  const nodes = await site.startAll('n', [1, 2, 3], () => options);
  fill(nodes[0]);
  await site.run(20);
  site.world.kill(nodes[2]);
  await site.run(20);
  const returned = site.start('n3', 3, options);
  const merges = vi.spyOn(returned.core.cluster.applier, 'merge');
  await site.run(10);
  expect([returned.core.store.held.values, merges.mock.calls.length]).toEqual([COUNT, COUNT]);
});
