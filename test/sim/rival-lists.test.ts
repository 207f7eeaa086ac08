import { describe, expect, onTestFinished, test, vi } from 'vitest';
import { TtlLimit } from '../../src/consensus/deciding/ttl-limit.js';
import { DecisionCopier } from '../../src/consensus/learning/decision-copier.js';
import { ListAdopter } from '../../src/consensus/list/list-adopter.js';
import { ReplicaClient } from '../../src/replication/replica-client.js';
import { FIRST_LONGEST_S, leaseLimitOf, voterOf } from '../../src/wire/voter-list.js';
import { HELD_IF_ABSENT } from '../support/holds.js';
import { SimDisk } from './world/node.js';
import { Site } from './world/site.js';

let ids = 0;
const newId = () => String(++ids).padStart(16, '0');

/** Nodes are named by their machines. `lose` sets which requests get lost. */
async function cluster(size, hasDisks = false) {
  const site = new Site();
  const machines = Array.from({ length: size }, (_, index) => index + 1);
  const nodes = {};
  const disks = {};
  const adopters = {};
  let isLost = (_question, _to) => false;
  const lose = (rule) => {
    isLost = rule;
  };
  const { ask } = ReplicaClient.prototype;
  vi.spyOn(ReplicaClient.prototype, 'ask').mockImplementation(function (member, question, ...rest) {
    return isLost(question, member.id)
      ? Promise.resolve({ kind: 'timeout' })
      : ask.call(this, member, question, ...rest);
  });
  const started = vi.spyOn(ListAdopter.prototype, 'start');
  onTestFinished(() => void vi.restoreAllMocks());
  const start = (machine) => {
    if (hasDisks) disks[machine] ??= new SimDisk();
    nodes[machine] = site.start(`n${machine}`, machine, { seeds: machines, disk: disks[machine] });
    adopters[machine] = started.mock.contexts.at(-1);
  };
  const crash = (...list) => {
    for (const machine of list) if (site.world.nodes.includes(nodes[machine])) site.world.kill(nodes[machine]);
    for (const machine of list) start(machine);
    return site.run(5);
  };
  const run = async (at, call) => (await site.result(nodes[at].core.jobs.run({ queue: 'jobs', ...call }))).kind;
  const task = { kind: 'add', id: 'job', ttlSeconds: 3600, delayMs: 0, maxAttempts: 5, data: Buffer.alloc(1) };
  const add = (at) => run(at, { ...task, requestId: newId() });
  const take = (at, leaseSeconds) => run(at, { kind: 'take', leaseId: newId(), leaseSeconds });
  const claim = async (at, key, ttlSeconds = 3600) => {
    const value = { bytes: Buffer.from(key), ttlSeconds };
    return (await site.result(nodes[at].change({ key, condition: HELD_IF_ABSENT, value }))).kind;
  };
  for (const machine of machines) start(machine);
  await site.run(6);
  return { site, nodes, adopters, machines, lose, start, crash, add, take, claim };
}

describe('a sole voter and the other nodes have swapped their lists', () => {
  /** The sole voter grants a lock and adopts the others' list. After `fault`, the others get its delayed announcement. */
  async function swapped(size, hasDisks, fault) {
    const parts = await cluster(size, hasDisks);
    const { site, nodes, adopters, machines, lose, start, claim } = parts;
    const sole = size + 1;
    const later = adopters[1].list;
    lose(({ op }) => op === 'voters' || op === 'succeed');
    start(sole);
    await site.run(3);
    const { self } = nodes[sole];
    const era = { losses: 0, sinceMs: later.era.sinceMs + 1, by: self.instance };
    const list = { era, number: 1, voters: [voterOf(self, self)], former: [], longestSeconds: FIRST_LONGEST_S };
    adopters[sole].heard(list);
    await site.run(1);
    expect(await claim(sole, 'lock', 60)).toBe('written');
    adopters[sole].heard(later);
    await fault(parts);
    const others = machines.filter((at) => site.world.nodes.includes(nodes[at]));
    const announce = () => {
      for (const at of others) adopters[at].heardFrom({ list, gone: [], instance: self.instance });
    };
    announce();
    expect([sole, ...others].map((at) => adopters[at].list)).toEqual([later, ...others.map(() => list)]);
    lose(() => false);
    return { ...parts, sole, announce };
  }

  test.each([
    [3, true, [2, 3]],
    [3, false, [2, 3]],
    [5, true, [3, 4, 5]],
  ])('%i voters return to their list and keep the lock (data directories: %s)', async (size, hasDisks, lost) => {
    const { site, nodes, sole, announce, claim } = await swapped(size, hasDisks, ({ crash }) => crash(...lost));
    await site.put(nodes[1], 'first');
    await site.run(15);
    announce();
    expect([await site.put(nodes[1], 'a'), await site.put(nodes[sole], 'b')]).toEqual([201, 201]);
    expect(await claim(1, 'lock')).toBe(hasDisks ? 'unmet' : 'undecided');
    await site.run(60);
    expect([await claim(1, 'other'), await claim(sole, 'other')]).toEqual(['written', 'unmet']);
  });

  test('if most voters are dead, begin works on the surviving voter', async () => {
    const { site, nodes } = await swapped(3, true, (parts) => {
      for (const at of [2, 3]) parts.site.world.kill(parts.nodes[at]);
      return parts.site.run(40);
    });
    await site.run(30);
    nodes[1].core.cluster.listChanger.beginNow();
    await site.run(5);
    expect(await site.put(nodes[1], 'a')).toBe(201);
  });
});

describe('two eras meet', () => {
  /** n1 has started an era behind a partition. */
  async function split() {
    const parts = await cluster(5);
    const { site, nodes, machines, lose, start, crash } = parts;
    const partition = (...groups) =>
      site.world.network.partition(groups.map((group) => group.map((at) => nodes[at].machine)));
    /** Only a new node survives. It knows the latest list, but has no data yet. */
    const crashAll = async () => {
      lose(({ op }) => op !== 'voters');
      start(6);
      await site.run(1);
      expect(nodes[6].core.cluster.listChanger.list).toEqual(nodes[1].core.cluster.listChanger.list);
      lose(() => false);
      await crash(...machines);
      await site.run(80);
    };
    site.cut([1]);
    await site.run(40);
    expect(nodes[1].core.cluster.listChanger.beginNow()).toBe(true);
    return { ...parts, partition, crashAll };
  }

  /** n5 misses the list that raises the lease limit. `reporter` is the first node to hear of n1's era. */
  async function secondTake(reporter) {
    const { site, adopters, lose, partition, crashAll, add, take, claim } = await split();
    expect(await claim(2, 'lock')).toBe('written');
    await site.run(1);
    partition([1], [2, 3, 4], [5]);
    expect([await add(2), await take(2, 500)]).toEqual(['added', 'leased']);
    await site.run(5);
    lose(({ op, rival }) => ['voters', 'vote', 'learn', 'succeed'].includes(op) && rival === undefined);
    site.heal();
    await site.run(30);
    adopters[reporter].heard(adopters[1].list);
    await site.run(0.05);
    lose(() => false);
    await site.run(20);
    await crashAll();
    expect(await add(1)).toBe('added');
    return take(1, 10);
  }

  test('a task gets no second lease', async () => {
    expect(await secondTake(2)).toBe('undecided');
  });

  test('a task gets no second lease if the first report of the rival was outdated', async () => {
    expect(await secondTake(5)).toBe('undecided');
  });

  test("a lock gets no second holder if the rival's voters were unreachable at the first report", async () => {
    const { site, nodes, adopters, lose, partition, crashAll, claim } = await split();
    lose(({ op }) => op === 'voters');
    site.heal();
    await site.run(30);
    // The network splits again when only n5 has heard of the new era.
    partition([1, 5], [2, 3, 4]);
    lose(() => false);
    adopters[5].heard(adopters[1].list);
    await site.run(1);
    site.world.kill(nodes[5]);
    await site.run(60);
    expect(await claim(2, 'lock')).toBe('written');
    site.heal();
    await site.run(60);
    await crashAll();
    expect(await claim(1, 'lock')).toBe('undecided');
  });
});

test("the limits cover a rival's blocks if its report was outdated", async () => {
  const { site, nodes, adopters, lose, start, crash, claim } = await cluster(3, true);
  expect(await claim(1, 'lock')).toBe('written');
  // Only a block remains of the lock.
  await crash(1, 2, 3);
  lose(({ op }) => op === 'voters' || op === 'succeed');
  start(4);
  await site.run(3);
  const { self } = nodes[4];
  const rival = { ...adopters[1].list, former: [], longestSeconds: FIRST_LONGEST_S };
  const era = { losses: 0, sinceMs: rival.era.sinceMs - 1, by: self.instance };
  adopters[4].heard({ ...rival, era, number: 1, voters: [voterOf(self, self)] });
  adopters[4].receiveList({ op: 'voters', gone: [], rival });
  expect(await site.world.runUntil(() => !adopters[4].isLearning, 20_000)).toBe(true);
  lose(() => false);
  expect(await site.world.runUntil(() => adopters[4].list.voters.length === 4, 20_000)).toBe(true);
  expect([adopters[4].list.longestSeconds, leaseLimitOf(adopters[4].list)]).toEqual([3600, 3600]);
});

test('begin keeps the lease limit', async () => {
  const { site, nodes, crash, add, take, claim } = await cluster(3);
  expect(await claim(1, 'lock')).toBe('written');
  await crash(2, 3);
  expect(nodes[1].core.cluster.listChanger.beginNow()).toBe(true);
  await site.run(120);
  await crash(2, 3);
  await site.run(70);
  expect([await add(1), await take(1, 10)]).toEqual(['added', 'leased']);
});

test('a refused lowering of the TTL limit keeps the lease limit', async () => {
  const { site, adopters, crash, add, take, claim } = await cluster(3);
  expect(await claim(1, 'lock')).toBe('written');
  const { number } = adopters[1].list;
  // The proposer acts as if the lock had arrived just after its review.
  vi.spyOn(TtlLimit.prototype, 'wanted').mockImplementation(() =>
    adopters[1].list.number === number ? FIRST_LONGEST_S : 3600,
  );
  expect(await site.world.runUntil(() => adopters[1].list.number > number, 60_000)).toBe(true);
  expect(adopters[1].list.longestSeconds).toBe(3600);
  await crash(2, 3);
  await site.run(70);
  expect([await add(1), await take(1, 10)]).toEqual(['added', 'leased']);
});

test('a node that has handed over its list does not grant its lock again', async () => {
  const { site, nodes, adopters, claim } = await cluster(3);
  site.cut([1]);
  await site.run(40);
  expect(nodes[1].core.cluster.listChanger.beginNow()).toBe(true);
  expect(await claim(2, 'lock')).toBe('written');
  // With this timing, the report of the rival arrives while n1 still lists its voters as dead.
  await site.run(7);
  site.heal();
  await site.world.runUntil(() => adopters[2].list.era.losses > 0 && adopters[2].mayUseList, 60_000);
  expect(await claim(2, 'lock')).toBe('unmet');
});

test("the winner learns from the one voter that it reaches, and doesn't wait for the dead voters", async () => {
  const { site, nodes, adopters, claim } = await cluster(5);
  site.cut([1]);
  await site.run(40);
  expect(nodes[1].core.cluster.listChanger.beginNow()).toBe(true);
  expect(await claim(5, 'lock')).toBe('written');
  site.heal();
  site.cut([1, 5]);
  // As a second voter, n5 would take the majority with it when it is killed.
  adopters[5].isLeaving = true;
  const { list } = adopters[5];
  nodes[1].core.cluster.members.heard('n5');
  adopters[1].receiveList({ op: 'voters', gone: [], rival: list, instance: nodes[5].self.instance });
  expect(await site.world.runUntil(() => !adopters[1].isLearning, 20_000)).toBe(true);
  site.world.kill(nodes[5]);
  expect(await claim(1, 'lock')).toBe('unmet');
});

test("a voter that lacks a rival's values stays lacking until every member has answered", async () => {
  const { site, adopters, start } = await cluster(3);
  const { values } = DecisionCopier.prototype;
  const copies = vi.spyOn(DecisionCopier.prototype, 'values').mockImplementation(function (member, ...rest) {
    return member.id === 'n3' ? Promise.resolve('failed') : values.call(this, member, ...rest);
  });
  adopters[1].rightToVote.lackValues();
  await site.run(10);
  expect(adopters[1].cover).toBe('lacking');
  start(4);
  await site.run(10);
  expect([adopters[1].list.voters.length, adopters[1].cover]).toEqual([4, 'lacking']);
  copies.mockRestore();
  await site.run(10);
  expect(adopters[1].cover).toBe('whole');
});

test("a rival's silent voters don't delay learning from the voter that answers", async () => {
  const { site, nodes, adopters, claim, lose } = await cluster(5);
  site.cut([1]);
  await site.run(40);
  nodes[1].core.cluster.listChanger.beginNow();
  await claim(2, 'first');
  const last = Number(adopters[5].list.voters.findLast(({ id }) => id !== 'n1').id.slice(1));
  lose(({ op }) => op === 'voters');
  site.heal();
  await site.run(30);
  site.cut([1]);
  expect(await claim(2, 'lock')).toBe('written');
  await site.run(0.2);
  site.heal();
  site.cut([1, last]);
  lose(() => false);
  adopters[last].heard(adopters[1].list);
  await site.run(2);
  site.world.kill(nodes[last]);
  await site.run(45);
  expect(await claim(1, 'lock')).toBe('unmet');
});
