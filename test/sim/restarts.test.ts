import { describe, expect, test } from 'vitest';
import { assess } from '../../src/operations/assessment.js';
import { BRIEF_HOLD_S, IF_ABSENT } from '../../src/wire/conditional-change.js';
import { PREVIOUS_PROTOCOL, PROTOCOL } from '../../src/wire/protocol.js';
import { HELD_IF_ABSENT } from '../support/holds.js';
import { SimDisk } from './world/node.js';
import { isReady, Site } from './world/site.js';

const HOUR_S = 3600;

async function cluster(size, hasDisks = true) {
  const site = new Site();
  const machines = Array.from({ length: size }, (_, index) => index + 1);
  const disks = machines.map(() => new SimDisk());
  const nodes = [];
  const start = (machine) => {
    nodes[machine - 1] = site.start(`n${machine}`, machine, {
      seeds: machines,
      ...(hasDisks && { disk: disks[machine - 1] }),
    });
  };
  for (const machine of machines) start(machine);
  await site.run(6);
  const change = (key, condition, ttlSeconds, node = nodes.at(-1)) =>
    site.result(node.change({ key, condition, value: ttlSeconds && { bytes: Buffer.from(key), ttlSeconds } }));
  const create = async (key, ttlSeconds = 15) => (await change(key, HELD_IF_ABSENT, ttlSeconds))?.kind;
  /** Returns the seconds until a key that was never used can be created. */
  const secondsUntilFree = async () => {
    const startMs = site.world.elapsedMs;
    for (let count = 0; count < 100 && (await create(`fresh ${startMs} ${count}`)) !== 'written'; count++)
      await site.run(1);
    return (site.world.elapsedMs - startMs) / 1000;
  };
  return { site, machines, nodes, start, change, create, secondsUntilFree };
}

/** Leaves a marker and a lock behind. Another marker has been deleted. */
async function used(size, hasDisks) {
  const parts = await cluster(size, hasDisks);
  const { create, change, site } = parts;
  const kinds = [await create('marker', HOUR_S), await create('deleted', HOUR_S), await create('lock', 60)];
  expect([...kinds, (await change('deleted', {})).kind]).toEqual(['written', 'written', 'written', 'deleted']);
  await site.run(1);
  return parts;
}

describe.each([1, 2, 3, 5])('a cluster of %i with data directories', (size) => {
  test.each([0, 0.05, 5])('blocks only live values after graceful stops %s s apart', async (seconds) => {
    const { site, nodes, machines, start, create, secondsUntilFree } = await used(size);
    const stops = [];
    for (const node of nodes) {
      stops.push(site.world.leave(node));
      await site.run(seconds);
    }
    await site.result(Promise.all(stops));
    for (const machine of machines) start(machine);
    expect(await secondsUntilFree()).toBeLessThan(10);
    expect([await create('deleted'), await create('marker'), await create('lock')]).toEqual([
      'written',
      'undecided',
      'undecided',
    ]);
    await site.run(60);
    expect([await create('marker'), await create('lock')]).toEqual(['undecided', 'written']);
  });

  test('blocks only the keys with long TTLs from 90 s after a crash, also after more restarts', async () => {
    const { site, nodes, machines, start, create, secondsUntilFree } = await used(size);
    for (let crashes = 0; crashes < 2; crashes++) {
      for (const node of nodes) site.world.kill(node);
      for (const machine of machines) start(machine);
      expect(await secondsUntilFree()).toSatisfy((seconds) => seconds < 90 && seconds > (crashes === 0 ? 58 : 14));
      expect(await create('marker')).toBe('undecided');
    }
    for (const machine of size > 1 ? machines : []) {
      await site.stop(nodes[machine - 1]);
      start(machine);
      await site.run(6);
    }
    expect([await create('deleted'), await create('marker')]).toEqual(['written', 'undecided']);
    await site.run(HOUR_S);
    expect(await create('marker')).toBe('written');
  });
});

test('a second crash while the voters are learning still blocks only the keys with long TTLs', async () => {
  const { site, nodes, machines, start, create, secondsUntilFree } = await used(3);
  for (let crashes = 0; crashes < 2; crashes++) {
    for (const node of nodes) site.world.kill(node);
    for (const machine of machines) start(machine);
    // Slow replies keep the nodes learning until they have saved the new list.
    site.world.network.setBase({ delay: { kind: 'uniform', minMs: 50, maxMs: 60 } });
    const isListed = ({ core, self }) =>
      core.cluster.listChanger.list?.voters.some(({ instance }) => instance === self.instance);
    expect(await site.world.runUntil(() => nodes.every(isListed), 20_000)).toBe(true);
    await site.run(0.05);
  }
  expect(await secondsUntilFree()).toBeLessThan(90);
  expect(await create('marker')).toBe('undecided');
});

test('`begin` frees the old keys, but a lock that was granted since still survives a crash', async () => {
  const { site, nodes, start, create, secondsUntilFree } = await used(1);
  await site.stop(nodes[0]);
  start(1);
  await secondsUntilFree();
  expect([await create('since', HOUR_S), nodes[0].core.cluster.listChanger.beginNow()]).toEqual(['written', true]);
  await site.run(1);
  site.world.kill(nodes[0]);
  start(1);
  await secondsUntilFree();
  expect([await create('marker'), await create('since')]).toEqual(['written', 'undecided']);
});

test('a conditional value that a plain write has replaced blocks nothing after a graceful stop', async () => {
  const { site, nodes, start, create, secondsUntilFree } = await used(1);
  await site.put(nodes[0], 'marker');
  await site.stop(nodes[0]);
  start(1);
  await secondsUntilFree();
  expect(await create('marker')).toBe('written');
});

test('one voter that crashes blocks nothing', async () => {
  const { site, nodes, start, create } = await used(3);
  site.world.kill(nodes[0]);
  start(1);
  await site.run(5);
  expect([await create('marker'), await create('deleted')]).toEqual(['unmet', 'written']);
  expect(nodes.map(({ core }) => core.cluster.listChanger.blocked)).toEqual([undefined, undefined, undefined]);
});

test('more blocked keys than fit in one message all reach a new voter', async () => {
  const { site, nodes, start, create, secondsUntilFree } = await cluster(1);
  const value = { bytes: Buffer.from('x'), ttlSeconds: HOUR_S };
  for (let from = 0; from < 17_000; from += 1000) {
    const keys = Array.from({ length: 1000 }, (_, at) => `marker ${from + at}`);
    await site.result(Promise.all(keys.map((key) => nodes[0].change({ key, condition: HELD_IF_ABSENT, value }))));
  }
  await site.stop(nodes[0]);
  start(1);
  await secondsUntilFree();
  const joiner = site.start('n2', 2, { seeds: [1] });
  await site.run(10);
  expect([joiner.core.cluster.listChanger.blocked.keys, await create('marker 16999')]).toEqual([17_000, 'undecided']);
});

describe('a value that is no lock', () => {
  const MONTH_S = 30 * 24 * HOUR_S;

  test('can be deleted and created 15 s after a graceful restart, unless it has asked for a hold', async () => {
    const { site, nodes, start, change, create } = await cluster(1);
    await change('user', IF_ABSENT, MONTH_S);
    await change('welcomed', IF_ABSENT, MONTH_S);
    await create('held', HOUR_S);
    await site.stop(nodes[0]);
    start(1);
    await site.run(16);
    // As `import` does.
    for (const key of ['user', 'welcomed', 'held']) await change(key, { ...IF_ABSENT, isData: true }, MONTH_S);
    expect([(await change('user', {})).kind, await create('welcomed')]).toEqual(['deleted', 'unmet']);
    await site.run(HOUR_S - 60);
    expect((await change('held', {})).kind).toBe('undecided');
    await site.run(60);
    expect((await change('held', {})).kind).toBe('deleted');
  });

  test.each([
    ['this release', PROTOCOL, IF_ABSENT, 'written'],
    ['this release, with a hold', PROTOCOL, HELD_IF_ABSENT, 'undecided'],
    ['0.10.0, which passes on no hold', PREVIOUS_PROTOCOL, IF_ABSENT, 'undecided'],
  ])('keeps the hold of an attached node of %s', async (_, protocol, condition, kind) => {
    const { site, nodes, start, change } = await cluster(1);
    const child = site.start('child', 2, { seeds: [1], config: { inbound: 'false', protocol } });
    await site.run(6);
    expect((await change('key', condition, HOUR_S, child)).kind).toBe('written');
    await site.stop(child);
    await site.stop(nodes[0]);
    start(1);
    await site.run(20);
    expect((await change('key', IF_ABSENT, HOUR_S)).kind).toBe(kind);
  });

  test('blocks other keys only briefly after a forced removal, and then goes on from its copy', async () => {
    const { site, nodes, change, create, secondsUntilFree } = await cluster(3);
    expect((await change('session', IF_ABSENT, MONTH_S)).kind).toBe('written');
    for (const node of nodes.slice(0, 2)) site.world.kill(node);
    await site.run(15);
    for (const id of ['n1', 'n2']) await site.result(nodes[2].core.operations.remove(id, { force: true }));
    expect(await secondsUntilFree()).toBeLessThan(90);
    expect(await create('session')).toBe('unmet');
  });

  test.each([
    ['with', true],
    ['without', false],
  ])('has one winner among cron jobs, although two voters crash %s data directories', async (_, hasDisks) => {
    const { site, nodes, start, change } = await cluster(3, hasDisks);
    const run = async (node) => (await change('cron', IF_ABSENT, 50 * 60, node))?.kind;
    // The surviving node must not have the value, or its copy alone would stop the second job.
    site.cut([3]);
    expect(await run(nodes[0])).toBe('written');
    const endMs = site.world.elapsedMs + BRIEF_HOLD_S * 1000;
    for (const machine of [1, 2]) site.world.kill(nodes[machine - 1]);
    site.heal();
    for (const machine of [1, 2]) start(machine);
    expect(site.holders('cron')).toBe('');
    while ((await run(nodes[2])) !== 'written') {
      expect(site.world.elapsedMs).toBeLessThan(endMs + 90_000);
      await site.run(0.5);
    }
    expect(site.world.elapsedMs).toBeGreaterThan(endMs);
  });
});

describe('blocked claims are reported', () => {
  async function reports({ site, nodes, change }) {
    const [node] = nodes;
    const { detail, advice } = assess(await site.result(node.core.operations.nodes()), 3);
    const metrics = ['seconds', 'keys'].map((unit) => node.metrics.value(`repram_claims_blocked_${unit}`));
    return {
      detail,
      advice,
      metrics,
      why: (await change('marker', HELD_IF_ABSENT, 15)).why,
      next: await site.next(node),
    };
  }

  test('for all keys, until `begin` ends the wait', async () => {
    const parts = await used(3, false);
    const { site, nodes, start, create } = parts;
    for (const machine of [1, 2]) site.world.kill(nodes[machine - 1]);
    for (const machine of [1, 2]) start(machine);
    await site.run(15);
    const blocked = expect.stringContaining('locks are blocked for 60 min: most voters');
    expect(await reports(parts)).toEqual({
      detail: blocked,
      advice: expect.stringContaining('"repram-node begin" ends the wait'),
      metrics: [expect.closeTo(3590, -2), 0],
      why: expect.stringMatching(/are blocked for 60 min.*repram-node begin/),
      next: { ok: false, command: 'repram-node begin', detail: blocked },
    });
    expect(nodes[0].core.cluster.listChanger.beginNow()).toBe(true);
    await site.run(2);
    expect([await create('other'), (await site.next(nodes[0])).ok]).toEqual(['written', true]);
  });

  test('for single keys, which keep no rolling update waiting', async () => {
    const parts = await used(3);
    const { site, nodes, machines, start, create } = parts;
    for (const node of nodes) site.world.kill(node);
    for (const machine of machines) start(machine);
    await site.run(90);
    expect(await reports(parts)).toMatchObject({
      detail: expect.stringContaining('deletes of 1 key are blocked for up to 59 min'),
      metrics: [0, 1],
      why: expect.stringMatching(/^this key is blocked for 59 min.*hold=false.*repram-node begin/),
      next: { ok: true },
    });
    expect(nodes[0].core.cluster.listChanger.beginNow()).toBe(true);
    await site.run(2);
    expect(await create('marker')).toBe('written');
  });
});

test('updates that keep the expiry add no transit time, also to a plain value that outlasts the list', async () => {
  const { site, nodes, change } = await cluster(5);
  site.world.network.setBase({ delay: { kind: 'uniform', minMs: 5, maxMs: 15 } });
  const endMs = site.world.elapsedMs + HOUR_S * 1000;
  expect(await site.put(nodes[0], 'counter')).toBe(201);
  for (let count = 0; count < 300; count++)
    expect((await change('counter', { ifMatch: '*' }, 'keep', nodes[count % 5])).kind).toBe('written');
  await site.run(100);
  const { entry } = await change('counter', { ifMatch: '*' }, 'keep');
  // Watchers take a value's age from its TTL.
  expect(entry.ttlSeconds).toBeCloseTo((endMs - site.world.elapsedMs) / 1000, -0.5);
  await site.world.run(endMs - 20 - site.world.elapsedMs);
  expect(site.holders('counter')).toBe('n1 n2 n3 n4 n5');
  await site.world.run(150);
  expect([site.holders('counter'), (await change('counter', { ifMatch: '*' }, 'keep')).kind]).toEqual(['', 'unmet']);
});

describe.each([3, 5])('in a cluster of %i, a killed node that restarts with a wrong address', (size) => {
  test.each([
    ['checks whether it is reachable', { inbound: 'auto' }],
    ['skips that check', { inbound: 'true' }],
  ])('is never ready if it %s, although its peers probe its old address', async (_, config) => {
    const { site, nodes, machines } = await cluster(size, false);
    site.world.kill(nodes[0]);
    const wrong = site.start('n1', 1, { seeds: machines, config: { ...config, address: '10.0.0.29' } });
    expect(await site.world.runUntil(() => isReady(wrong), 60_000)).toBe(false);
  });
});
