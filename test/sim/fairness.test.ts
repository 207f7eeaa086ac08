import { describe, expect, test } from 'vitest';
import { VALUE_CALLS } from '../../src/api/calls/value-calls.js';
import { PLACE_PREFIX } from '../../src/basics/reserved-keys.js';
import { IF_ABSENT } from '../../src/wire/conditional-change.js';
import { adding, cluster, counting, newId, queue, taking, taskIn, times } from './world/job-cluster.js';

const claim = ({ core }, ttl = 30) => core.cluster.calls.writeIf('lock', Buffer.from('x'), ttl, IF_ABSENT);
const release = async ({ core }) => core.jobs.turns.released((await core.cluster.calls.delete('lock')).entry);
const turnOn = ({ core }, waitedMs = 0) => core.jobs.turns.begin('lock', newId(), waitedMs).result;

async function withChild(size) {
  const parts = await cluster(size);
  const child = parts.site.start('child', size + 1, { seeds: [1], config: { inbound: 'false' } });
  await parts.site.run(3);
  return { ...parts, all: [...parts.nodes, child] };
}

describe.each([1, 3, 5, 12])('%i nodes and an attached one', (size) => {
  test('wake one waiter per release, in order of arrival, even if some are slow', async () => {
    const { site, all } = await withChild(size);
    await site.result(claim(all[0]));
    await site.run(0.3);
    const served = [];
    for (let index = 0; index < 40; index++) {
      const node = all[(index * index + (index >> 1)) % all.length];
      void turnOn(node).then(async () => {
        await node.clock.sleep(index % 7 === 0 ? 200 : 1);
        served.push(`${index} ${(await claim(node)).kind}`);
        await release(node);
      });
      await site.run(0.02);
    }
    await site.run(0.3);
    expect(all.every(({ core }) => core.jobs.turns.mustWait('lock', Buffer.from('new')))).toBe(true);
    await site.result(release(all[0]));
    await site.run(8);
    expect(served).toEqual(times(40, (index) => `${index} written`));
    expect(all.map(({ core }) => core.store.countValues(PLACE_PREFIX))).toEqual(all.map(() => 0));
  });

  test('share a steady flow of tasks equally', async () => {
    const { site, all, run } = await withChild(size);
    const counts = all.map(() => 0);
    all.forEach(async ({ core }, at) => {
      while ((await core.jobs.takes.begin(taking(50)).result).outcome.kind === 'leased') counts[at]++;
    });
    for (let index = 0; index < 3 * all.length; index++) {
      await site.run(0.2);
      await run(adding(`t${index}`));
    }
    await site.run(1);
    expect(counts).toEqual(all.map(() => 3));
  });
});

test.each([
  ['a client that has gone', 600, () => undefined],
  ['a frozen node', 100, (world, node) => world.stall(node, 5000)],
])('%s holds up the line for under %i ms', async (_, mostMs, fault) => {
  const { site, world, voters } = await cluster(3);
  await site.result(claim(voters[0]));
  await site.run(0.1);
  const second = turnOn(voters[1]);
  turnOn(voters[2], 1000);
  await site.run(0.1);
  fault(world, voters[2]);
  const sinceMs = world.elapsedMs;
  await site.result(Promise.all([release(voters[0]), second]));
  expect(world.elapsedMs - sinceMs).toBeGreaterThan(40);
  expect(world.elapsedMs - sinceMs).toBeLessThan(mostMs);
});

describe("a node's waiters", () => {
  /** The first node holds the lock. The second member and the last child are there to fail. */
  async function waitingOn(at) {
    const parts = await withChild(3);
    const { site, all } = parts;
    all.push(site.start('other', 5, { seeds: [3], config: { inbound: 'false' } }));
    await site.run(3);
    await site.result(claim(all[0], 200));
    await site.run(1);
    void turnOn(all[at]);
    await site.run(1);
    const listedBy = (nodes) => nodes.map(({ core }) => core.jobs.turns.hasWaiters('lock'));
    expect(listedBy(all)).not.toContain(false);
    return { ...parts, listedBy, others: all.toSpliced(at, 1) };
  }

  test.each([
    ['member', 1],
    ['attached node', 4],
  ])('are gone once the %s is known to be dead', async (_, at) => {
    const { site, world, all, others, listedBy } = await waitingOn(at);
    world.cutPower(all[at]);
    await site.run(20);
    expect(listedBy(others)).not.toContain(true);
  });

  test('are gone after its restart', async () => {
    const { site, world, all, others, listedBy, restart } = await waitingOn(1);
    world.kill(all[1]);
    others.push(restart(all[1]));
    await site.run(5);
    expect(listedBy(others)).not.toContain(true);
  });

  test.each([1, 4])('are back after a partition has cut off node %i', async (at) => {
    const { site, all, listedBy } = await waitingOn(at);
    site.cut([at + 1]);
    await site.run(20);
    site.heal();
    await site.run(20);
    expect(listedBy(all)).not.toContain(false);
  });

  test('stay when its parent dies', async () => {
    const { site, world, all, listedBy } = await waitingOn(4);
    const parent = all.find(({ id }) => id === all[4].core.tree.transient.status.parent.id);
    world.kill(parent);
    await site.run(20);
    expect(listedBy(all.filter((node) => node !== parent))).not.toContain(false);
  });
});

test('a waiter gets its turn when a claim expires', async () => {
  const { site, world, nodes } = await cluster(3);
  await site.result(claim(nodes[0], 2));
  const sinceMs = world.elapsedMs;
  await site.result(turnOn(nodes[0]));
  expect(world.elapsedMs - sinceMs).toBeCloseTo(2000, -2);
});

describe.each([3, 5])('on %i nodes', (size) => {
  test('queues and increments pause for under 250 ms when the coordinator freezes', async () => {
    const { site, world, voters, run, take } = await cluster(size);
    await run(adding('a'));
    await run(counting(), voters[0]);
    await site.run(0.05);
    world.stall(voters[0], 5000);
    const sinceMs = world.elapsedMs;
    const { jobs } = voters[2].core;
    const inFlight = jobs.run(counting());
    await site.run(0.001);
    const counted = Promise.all([inFlight, jobs.run(counting())]);
    expect(await take(voters[2])).toMatchObject({ id: 'a' });
    expect(await site.result(counted)).toMatchObject([{ counts: [{ value: 2 }] }, { counts: [{ value: 3 }] }]);
    expect(world.elapsedMs - sinceMs).toBeLessThan(250);
    await site.run(6);
    expect(await run(counting(), voters[0])).toMatchObject({ counts: [{ value: 4 }] });
  });

  test('a coordinator that was only slow keeps no task from its workers', async () => {
    const { site, world, voters, run, take } = await cluster(size);
    for (const id of ['a', 'b']) await run(adding(id));
    await site.run(0.1);
    world.stall(voters[0], 600);
    const { id, leaseId } = await take(voters[2]);
    await run({ kind: 'done', queue, id, leaseId }, voters[2]);
    await site.run(2);
    expect(await take(voters[2])).toMatchObject({ id: 'b', attempts: 1 });
  });

  test('short freezes leave no task leased to nobody', async () => {
    const { site, world, voters, run } = await cluster(size);
    const ran = [];
    const rng = world.fork('freezes');
    for (const { core, clock } of [...voters, ...voters]) {
      const settle = (call) =>
        core.jobs.run(call).then((outcome) => (outcome.kind === 'unknown' ? settle(call) : outcome));
      void (async () => {
        for (;;) {
          const call = taking(55);
          const task = taskIn(await settle(call), call);
          await clock.sleep(40);
          if (task) ran.push(task.id);
          if (task) await settle({ kind: 'done', queue, id: task.id, leaseId: task.leaseId });
        }
      })();
    }
    for (let round = 0; round < 20; round++) {
      for (let at = 0; at < 10; at++) void voters[at % size].core.jobs.run(adding(`t${round}.${at}`));
      await site.run(0.04 * rng.next());
      world.stall(voters[round % 3 === 2 ? 1 : 0], 100 + 500 * rng.next());
      await site.run(0.2 + 0.5 * rng.next());
    }
    await site.run(4);
    expect(await run({ kind: 'stats', queue })).toMatchObject({ waiting: 0, running: 0 });
    expect(ran.length).toBe(200);
  });

  test('a busy counter has no unknown outcome when its window starts again', async () => {
    const { site, world, nodes } = await cluster(size);
    const kinds = new Set();
    const endMs = world.elapsedMs + 2200;
    const count = async ({ core, clock }) => {
      while (world.elapsedMs < endMs) {
        kinds.add((await core.jobs.run(counting({ ttlSeconds: 1 }))).kind);
        await clock.sleep(3);
      }
    };
    await site.result(Promise.all(nodes.map(count)));
    expect([...kinds]).toEqual(['counted']);
  });
});

test('nodes that race for a new counter soon leave it to the coordinator', async () => {
  const { site, nodes, voters } = await cluster(3);
  const origins = [];
  const count = async (first) => {
    for (let at = first; at < first + 60; at++)
      origins.push((await nodes[at % 3].core.jobs.run(counting())).entry.version.origin);
  };
  await site.result(Promise.all(times(12, count)));
  expect([...new Set(origins.slice(120))]).toEqual([voters[0].id]);
});

test('two competing voters do not wait for a frozen third', async () => {
  const { site, world, voters } = await cluster(3);
  world.stall(voters[0], 5000);
  const sinceMs = world.elapsedMs;
  const write = async ({ core }) => {
    for (let count = 0; count < 20; count++) await core.cluster.calls.writeIf('hot', Buffer.from('x'), 30, {});
  };
  await site.result(Promise.all(voters.slice(1).map(write)));
  expect(world.elapsedMs - sinceMs).toBeLessThan(500);
});

test('a flood is refused or done, and a renewal passes it', async () => {
  const { site, nodes, run, take } = await cluster(3);
  await run(adding('a'));
  const { id, leaseId } = await take();
  const { jobs } = nodes[2].core;
  const kinds = [];
  const flood = times(10_100, (at) => jobs.run({ ...counting(), key: `k${at}` }).then(({ kind }) => kinds.push(kind)));
  expect(await run({ kind: 'renew', queue, id, leaseId, leaseSeconds: 10 })).toMatchObject({ kind: 'leased' });
  expect(kinds.length).toBeLessThan(5000);
  await site.result(Promise.all(flood));
  expect([...new Set(kinds)]).toEqual(['overloaded', 'counted']);
});

test('large tasks that are taken together all arrive', async () => {
  const { site, voters, run } = await cluster(3);
  for (let at = 0; at < 8; at++) await run(adding(`t${at}`, { data: Buffer.alloc(60_000) }));
  const tasks = await site.result(Promise.all(times(8, () => voters[2].core.jobs.run(taking()))));
  expect(tasks.map((outcome) => taskIn(outcome).id)).toEqual(times(8, (at) => `t${at}`));
});

test('a waiter that loses its turn to a rival is still first when it asks again', async () => {
  const { site, nodes } = await cluster(3);
  const [loser, rival, later] = nodes;
  const { turns } = loser.core.jobs;
  const requestId = newId();
  const served = [];
  expect(await site.result(turns.begin('lock', requestId, 0).result)).toBe(true);
  const put = (core) =>
    VALUE_CALLS.put.run(core, {
      key: 'lock',
      value: Buffer.from('x'),
      ttl: 30,
      condition: IF_ABSENT,
      attempt: {},
      address: '',
    });
  const writeIf = () => loser.clock.sleep(100).then(() => ({ kind: 'unmet' }));
  void put({ ...loser.core, cluster: { calls: { writeIf } } });
  await site.result(claim(rival));
  void turnOn(later).then(() => served.push('later'));
  await site.result(release(rival));
  await site.run(0.2);
  void turns.begin('lock', requestId, 1000).result.then(() => served.push('loser'));
  await site.run(0.05);
  expect(served).toEqual(['loser']);
  void put(loser.core);
  await site.result(release(loser));
  await site.run(0.05);
  expect(served).toEqual(['loser', 'later']);
});
