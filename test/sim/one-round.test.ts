import { describe, expect, test } from 'vitest';
import { HELD_IF_ABSENT } from '../support/holds.js';
import { SimDisk } from './world/node.js';
import { Site } from './world/site.js';

const ROUND_MS = 40;
const IF_PRESENT = { ifMatch: '*', isLongHeld: true };
const VALUE = { bytes: Buffer.from('value'), ttlSeconds: 30 };

async function cluster(size, roundMs = ROUND_MS) {
  const site = new Site();
  const { world } = site;
  const machines = Array.from({ length: size }, (_, index) => index + 1);
  const nodes = await site.startAll('n', machines, () => ({ seeds: [1], disk: new SimDisk() }));
  /** Returns the outcome, and the number of round trips that it took. */
  const change = async (node, key, condition, value) => {
    const startMs = world.elapsedMs;
    const outcome = node.change({ key, condition, value });
    return site.result(outcome.then(({ kind }) => `${kind} in ${Math.floor((world.elapsedMs - startMs) / roundMs)}`));
  };
  // This opens the connections.
  for (const node of nodes) await change(node, node.id, HELD_IF_ABSENT, VALUE);
  await site.run(1);
  world.network.setBase({ delay: { kind: 'uniform', minMs: roundMs / 2, maxMs: roundMs / 2 + 1 } });
  const voters = nodes[0].core.cluster.listChanger.list.voters.map(({ id }) => nodes.find((node) => node.id === id));
  return { site, world, nodes, voters, change };
}

describe.each([2, 3, 4, 5, 9])('a quiet cluster of %i', (size) => {
  const rounds = size <= 4 ? 1 : 2;

  test.each([ROUND_MS, 160])(`decides in ${rounds} round trips of %i ms, on every node`, async (roundMs) => {
    const { nodes, change } = await cluster(size, roundMs);
    for (const node of nodes) {
      const key = `lock of ${node.id}`;
      expect([
        await change(node, key, HELD_IF_ABSENT, VALUE),
        await change(node, key, IF_PRESENT, VALUE),
        await change(node, key, IF_PRESENT),
        await change(node, key, HELD_IF_ABSENT, VALUE),
      ]).toEqual(['written', 'written', 'deleted', 'written'].map((kind) => `${kind} in ${rounds}`));
    }
  });

  test('is as fast if the voters take turns on a key, and sends them no writes', async () => {
    const { site, nodes, voters, change } = await cluster(size);
    for (const voter of [...voters, ...voters]) {
      expect(await change(voter, 'shared', {}, VALUE)).toBe(`written in ${rounds}`);
      await site.run(0.1);
    }
    expect(site.holders('shared').split(' ')).toHaveLength(nodes.length);
    const writesOf = ({ metrics }) =>
      metrics.value('repram_writes_received_total') + metrics.value('repram_writes_repeated_total');
    expect(voters.map(writesOf)).toEqual(voters.map(() => 0));
  });
});

describe.each([3, 5, 9])('a cluster of %i', (size) => {
  test.each(['kill', 'cutPower'])("goes on at once after the first voter's %s", async (fault) => {
    const { world, voters, change } = await cluster(size);
    world[fault](voters[0]);
    expect(await change(voters[1], 'lock', HELD_IF_ABSENT, VALUE)).toMatch(/^written in [1-6]$/);
    expect(await change(voters[1], 'lock', IF_PRESENT)).toMatch(/^deleted in [12]$/);
  });

  test.each([0, 5])('keeps a lock for %i s whose proposer was cut off before it could commit', async (seconds) => {
    const { site, world, nodes, voters, change } = await cluster(size);
    const proposer = voters[0];
    const rival = voters.at(-1);
    const granted = proposer.change({ key: 'lock', condition: HELD_IF_ABSENT, value: VALUE });
    await world.run(ROUND_MS * (size <= 4 ? 0.75 : 1.75));
    for (const { machine } of nodes) world.network.setLink(proposer.machine, machine, { path: 'silent' });
    expect((await site.result(granted)).kind).toBe('written');
    world.kill(proposer);
    await site.run(seconds);
    expect(await change(rival, 'lock', HELD_IF_ABSENT, VALUE)).toMatch(/^unmet/);
  });

  test("doesn't create a key over a plain write that the proposer has missed", async () => {
    const { site, world, voters, change } = await cluster(size);
    const writer = voters[0];
    const proposer = voters.at(-1);
    world.network.setLink(writer.machine, proposer.machine, { path: 'silent' });
    expect([await site.put(writer, 'plain'), proposer.get('plain')]).toEqual([201, undefined]);
    expect(await change(proposer, 'plain', HELD_IF_ABSENT, VALUE)).toMatch(/^unmet/);
  });
});

describe('a failed offer', () => {
  test.each([5, 20])('stays unmet if its only taker returns after %i s', async (seconds) => {
    const { site, world, voters, change } = await cluster(3);
    const [proposer, taker, writer] = voters;
    const links = [proposer, writer].flatMap(({ machine }) => [
      [machine, taker.machine],
      [taker.machine, machine],
    ]);
    const [toTaker, ...others] = links;
    for (const link of others) world.network.setLink(...link, { path: 'silent' });
    const written = writer.put('key', Buffer.from('plain'), 600);
    await world.run(2);
    world.after(ROUND_MS * 0.75, () => world.network.setLink(...toTaker, { path: 'silent' }));
    expect(await change(proposer, 'key', HELD_IF_ABSENT, { ...VALUE, ttlSeconds: 60 })).toMatch(/^unmet/);
    expect(await site.result(written)).toBe(201);
    await site.run(seconds);
    for (const link of links) world.network.setLink(...link, undefined);
    await site.run(10);
    const { entry } = await site.result(writer.readOnQuorum('key'));
    expect(Buffer.from(entry.bytes).toString()).toBe('plain');
  });

  test('has a known outcome while a nearer voter takes and releases the lock in a loop', async () => {
    const { site, world, voters } = await cluster(3, 0.4);
    const [near, , far] = voters;
    world.network.setMachine(far.machine, { delay: { kind: 'uniform', minMs: 10, maxMs: 10 } });
    const endMs = world.elapsedMs + 1000;
    const kinds = new Set();
    const contend = async (node) => {
      while (world.elapsedMs < endMs) {
        const { kind } = await node.change({ key: 'lock', condition: HELD_IF_ABSENT, value: VALUE });
        kinds.add(kind);
        if (kind === 'written') await node.change({ key: 'lock', condition: IF_PRESENT });
      }
    };
    await site.result(Promise.all([near, far].map(contend)));
    expect([...kinds]).not.toContain('unknown');
  });
});

test.each([3, 5])('%i voters forget the keys that they raced to delete', async (size) => {
  const { site, world, nodes } = await cluster(size);
  world.network.setBase({});
  for (let index = 0; index < 20; index++) {
    const key = `task ${index}`;
    await site.put(nodes[0], key);
    await site.run(0.1);
    const outcomes = await site.result(Promise.all(nodes.map((node) => node.change({ key, condition: IF_PRESENT }))));
    expect(outcomes.filter(({ kind }) => kind !== 'unmet').map(({ kind }) => kind)).toEqual(['deleted']);
  }
  await site.run(46);
  expect(nodes.map(({ metrics }) => metrics.value('repram_registers'))).toEqual(nodes.map(() => 0));
});

test('a late renewal does not turn an expiry into a delete', async () => {
  const { site, world, nodes, change } = await cluster(3);
  world.network.setBase({});
  const events = [];
  nodes[0].core.store.observe({ stored: () => undefined, removed: (_, why) => events.push(why) });
  await change(nodes[0], 'lock', HELD_IF_ABSENT, { ...VALUE, ttlSeconds: 1 });
  await site.run(3);
  expect(await change(nodes[0], 'lock', IF_PRESENT, VALUE)).toMatch('unmet');
  await site.run(5);
  expect(events).toEqual(['expired']);
});
