import { describe, expect, it } from 'vitest';
import type { Repram } from '../../src/client/types.js';
import { running, type Seat, SimCluster } from './scenarios/cluster.js';
import { recovered } from './scenarios/jobs/jobs.js';
import { Program } from './scenarios/programs/program.js';
import { finish } from './scenarios/programs/programs.js';
import type { SimNode } from './world/node.js';
import { World } from './world/world.js';

const GOES_ON_MS = 2000;
const FROZEN_MS = 6000;
/** These calls fail once if the old parent had them. */
const NEVER_REPEATED = ['create: OutcomeUnknown', 'increment: OutcomeUnknown'];

/**
 * Attaches a transient to a voter, by default the coordinator. `client` knows only the transient, and `other` only the
 * last member.
 */
async function attached(seed: number, size: number, parent = 0) {
  const world = new World(seed);
  const cluster = await running(new SimCluster(world), size);
  await recovered(cluster);
  const { voters = [] } = cluster.members[0]?.core.cluster.listChanger.list ?? {};
  const seats = voters.map(({ id }) => cluster.seats.find((seat) => seat.id === id)) as [Seat, ...Seat[]];
  const [seat] = cluster.addTransients(1, 'default', {}, [(seats[parent] as Seat).address]) as [Seat];
  cluster.start(seat);
  await world.run(20_000 + world.fork('phase').next() * 1000);
  const program = new Program(cluster, 'program');
  program.wall.offsetMs = 0;
  const client = program.connect([seat]);
  const other = program.connect(seats.slice(-1));
  const child = seat.node as SimNode;
  const members = seats.map(({ node }) => node) as [SimNode, ...SimNode[]];
  const moves = () => Object.values(child.core.tree.transient.status.reattachments.counts).reduce((a, b) => a + b);
  return { world, child, members, client, other, moves };
}

type Stage = Awaited<ReturnType<typeof attached>>;

const CALLS: Record<string, (client: Repram, serial: number) => Promise<unknown>> = {
  put: (client) => client.put('plain', 'x'),
  localPut: (client) => client.put('local', 'x', { quorum: false }),
  read: (client) => client.get('plain', { quorum: true }),
  create: (client, serial) => client.create(`new${serial}`, 'x'),
  claim: async (client) => (await client.claim('lock')).release(),
  increment: (client) => client.increment('count'),
  task: async (client) => {
    await client.queue('work').add('x');
    await (await client.queue('work').take({ wait: 5 }))?.done();
  },
};

/** Makes every kind of call around a fault. Returns the calls that threw, and those that paused for too long. */
async function callThrough({ world, client }: Stage, fault: () => void) {
  const failed: string[] = [];
  const slow: string[] = [];
  const endMs = world.elapsedMs + FROZEN_MS + 3000;
  world.after(1000, fault);
  const loops = Object.entries(CALLS).map(async ([name, call]) => {
    let lastMs = world.elapsedMs;
    for (let serial = 0; lastMs < endMs; serial++) {
      await world.clock.sleep(100);
      try {
        await call(client, serial);
        if (world.elapsedMs - lastMs > GOES_ON_MS) slow.push(`${name}: ${world.elapsedMs - lastMs} ms`);
        lastMs = world.elapsedMs;
      } catch (error) {
        failed.push(`${name}: ${(error as Error).name}`);
      }
    }
  });
  await finish(world, Promise.all(loops));
  return { failed, slow };
}

/** Each starts a wait on the transient, and returns it with a function that ends it from another node. */
const WAITS: Record<string, (stage: Stage) => Promise<[Promise<unknown>, () => Promise<unknown>]>> = {
  value: async ({ client, other }) => [client.wait('k'), () => other.put('k', 'x')],
  task: async ({ client, other }) => [client.queue('q').take({ wait: 30 }), () => other.queue('q').add('x')],
  claim: async ({ client, other }) => {
    const held = await other.claim('k');
    return [client.claim('k'), () => held.release()];
  },
  result: async ({ client, other }) => {
    const { id } = await other.queue('q').add('x', { resultTtl: 60 });
    const task = await other.queue('q').take();
    return [client.queue('q').wait(id), async () => task?.done()];
  },
};

function freeze({ world, members }: Stage, count: number): void {
  for (const node of members.slice(0, count)) world.stall(node, FROZEN_MS);
}

describe.each([
  ['freezes', 3, (stage: Stage) => freeze(stage, 1)],
  ['is killed', 3, ({ world, members }: Stage) => world.kill(members[0])],
  ['freezes with another of five members', 5, (stage: Stage) => freeze(stage, 2)],
])("if a transient's parent %s", (_, size, fault) => {
  it.each([1, 2])('every call goes on (seed %i)', async (seed) => {
    const stage = await attached(seed, size);
    const { failed, slow } = await callThrough(stage, () => fault(stage));
    expect([slow, stage.moves()]).toEqual([[], 1]);
    expect(failed.sort()).toEqual(NEVER_REPEATED.filter((failure) => failed.includes(failure)));
  });

  it.each(Object.entries(WAITS))('a wait for a %s sees what happened in the gap', async (_, start) => {
    const stage = await attached(4, size);
    const { world } = stage;
    const started = start(stage);
    await world.run(3000);
    const [waiting, end] = await started;
    fault(stage);
    const result = Promise.race([end().then(() => waiting), world.clock.sleep(GOES_ON_MS)]);
    await world.run(GOES_ON_MS);
    expect(await result).toBeDefined();
  });
});

// Only the one call can show the parent that it is cut off. Its neighbour, the coordinator, still answers it.
it.each([
  ['write', (client: Repram) => client.put('k', 'x')],
  ['call on a queue', (client: Repram) => client.queue('q').get('a')],
])('a single %s goes on if the parent is cut off together with the coordinator', async (_, call) => {
  const { world, members, client, moves } = await attached(1, 5, 1);
  for (const { machine: one } of members.slice(0, 2))
    for (const { machine: other } of members.slice(2)) {
      world.network.setLink(one, other, { path: 'silent' });
      world.network.setLink(other, one, { path: 'silent' });
    }
  await finish(world, call(client));
  expect(moves()).toBe(1);
});

describe('a transient keeps its parent', () => {
  it('if the only member stalls, and no call throws', async () => {
    const stage = await attached(1, 1);
    const { failed } = await callThrough(stage, () => stage.world.stall(stage.members[0], 3000));
    // After 2 s the node is offline, and answers writes with 202.
    expect([failed, stage.moves()]).toEqual([[], 0]);
  });

  it('if the transient itself stalls', async () => {
    const stage = await attached(1, 3);
    await callThrough(stage, () => stage.world.stall(stage.child, 3000));
    expect(stage.moves()).toBe(0);
  });

  it('if its last wait ended before the parent stalled', async () => {
    const stage = await attached(1, 3);
    void stage.client.wait('k', { for: 1 });
    await stage.world.run(2000);
    freeze(stage, 1);
    await stage.world.run(3000);
    expect(stage.moves()).toBe(0);
  });

  describe.each([
    [32_000, 300],
    [8000, 5],
    [32_000, 900],
  ])('on a line of %i bytes/s with %i ms of delay', (bytesPerSecond, ms) => {
    it.each([
      ['uploads', 1, 500_000],
      ['uploads', 10, 30_000],
      ['uploads', 200, 1000],
      ['downloads', 1, 500_000],
    ])('while it %s %i × %i bytes', async (direction, count, bytes) => {
      const { world, child, members, client, other, moves } = await attached(1, 3);
      world.network.setMachine(child.machine, { bytesPerSecond, delay: { kind: 'uniform', minMs: ms, maxMs: ms } });
      child.core.tree.transient.watchParent();
      const [writer, reader] = direction === 'uploads' ? [client, members[0]] : [other, child];
      const keys = Array.from({ length: count }, (_, index) => `k${index}`);
      void Promise.allSettled(keys.map((key) => writer.put(key, 'x'.repeat(bytes), { ttl: 600 })));
      const hasArrived = await world.runUntil(() => keys.every((key) => reader.core.store.get(key)), 120_000);
      expect([hasArrived, moves()]).toEqual([true, 0]);
    });
  });
});

it('a parent that thaws drops a conditional write whose client set no deadline', async () => {
  const stage = await attached(1, 3);
  const { world, child, members } = stage;
  freeze(stage, 1);
  const outcome = child.core.cluster.calls.writeIf('lock', Buffer.from('x'), 60, { ifNoneMatch: '*' });
  await finish(world, outcome);
  await world.run(2 * FROZEN_MS);
  expect([(await outcome).kind, members[0].core.store.get('lock')]).toEqual(['unknown', undefined]);
});
