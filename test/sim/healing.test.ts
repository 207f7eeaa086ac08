import { beforeEach, describe, expect, test } from 'vitest';
import { observe } from '../../src/api/status/assessment-log.js';
import { newGroupNotice } from '../../src/api/status/new-group.js';
import { PREVIOUS_PROTOCOL } from '../../src/wire/protocol.js';
import { SimManagers, slotOf } from './world/managers.js';
import { SimDisk } from './world/node.js';
import { startUpstream } from './world/upstream-host.js';
import { World } from './world/world.js';

const SECOND_MS = 1000;
const MINUTE_MS = 60 * SECOND_MS;
const HOUR_MS = 60 * MINUTE_MS;

let world = new World(11);
beforeEach(() => {
  world = new World(11);
});

/** Starts a complete group of managers. */
const started = async (size, config = {}) => {
  const managers = new SimManagers(world, { size, config });
  const nodes = await managers.start();
  expect(managers.isComplete).toBe(true);
  return { managers, nodes };
};

const killAllBut = (nodes, slots) => {
  for (const node of nodes) if (!slots.includes(slotOf(node))) world.kill(node);
};

const completeWithin = (managers, ms) => world.runUntil(() => managers.isComplete, ms);
const startedPlaces = ({ starts }) => starts.map(({ slot }) => slot).sort();

/** Every non-empty proper subset of the slots. */
const survivorsOf = (size) =>
  Array.from({ length: 2 ** size - 2 }, (_, i) =>
    Array.from({ length: size }, (_, at) => at + 1).filter((slot) => (i + 1) & (1 << (slot - 1))),
  );

const FIVE = [1, 2, 3, 4, 5];
const SURVIVORS = [
  ...[2, 3].flatMap((size) => survivorsOf(size).map((slots) => [size, slots])),
  ...[1, 2, 3, 4].flatMap((count) => [FIVE.slice(0, count), FIVE.slice(-count)].map((slots) => [5, slots])),
];

describe('a group that has lost managers', () => {
  test.each(SURVIVORS.map(([size, slots]) => [slots.join(' and '), size, slots]))(
    'recovers with survivors L%s out of %i, starting each missing manager once',
    async (_, size, slots) => {
      const { managers, nodes } = await started(size);
      killAllBut(nodes, slots);
      expect(await completeWithin(managers, 2 * MINUTE_MS)).toBe(true);
      const missing = nodes.map(slotOf).filter((slot) => !slots.includes(slot));
      expect(startedPlaces(managers)).toEqual(missing);
      await world.run(MINUTE_MS);
      expect(startedPlaces(managers)).toEqual(missing);
    },
  );

  test('advises a forced removal only while healing is paused or stuck', async () => {
    const { managers, nodes } = await started(3);
    const { core } = nodes[0];
    const adviceAfter = (ms) => world.run(ms).then(() => observe(core).assessment.advice);
    managers.provisioning = () => Promise.resolve({ kind: 'failed', detail: 'no machine is free' });
    killAllBut(nodes, [1]);
    expect(await adviceAfter(15 * SECOND_MS)).toMatch(/^wait while healing replaces \S+ and \S+; .* next step$/);
    expect(await adviceAfter(30 * SECOND_MS)).toMatch(/^healing is stuck .* --force/);
    void core.groups.pause(core.groups.all()[0].name);
    expect(await adviceAfter(SECOND_MS)).toMatch(/^healing is paused .* --force/);
  });

  test('does not replace a manager that returns quickly', async () => {
    const { managers, nodes } = await started(3);
    world.kill(nodes[2]);
    await world.run(15 * SECOND_MS);
    managers.startOne(3, [nodes[0].address]);
    await world.run(MINUTE_MS);
    expect(managers.isComplete).toBe(true);
    expect(managers.starts).toEqual([]);
  });

  test("is restored by the next manager if the leader's provisioner is broken", async () => {
    const { managers, nodes } = await started(3);
    managers.provisioning = (ask, _, by) =>
      by === nodes[0] ? Promise.resolve({ kind: 'failed', detail: 'no machine is free' }) : ask();
    world.kill(nodes[2]);
    expect(await completeWithin(managers, 2 * MINUTE_MS)).toBe(true);
    expect(managers.starts.map(({ by }) => by)).toEqual([nodes[1]]);
  });

  test('backs off from a failing provisioner and reports its error', async () => {
    const { managers, nodes } = await started(3);
    const asked = [];
    managers.provisioning = (_, verb) => {
      if (verb === 'start') asked.push(world.elapsedMs);
      return Promise.resolve({ kind: 'failed', detail: 'no machine is free' });
    };
    world.kill(nodes[2]);
    await world.run(20 * MINUTE_MS);
    const pauses = asked.slice(1).map((ms, i) => ms - asked[i]);
    expect(asked.length).toBeGreaterThan(4);
    expect(pauses).toEqual([...pauses].sort((a, b) => a - b));
    expect(asked.length).toBeLessThan(10);
    expect(nodes[1].core.groups.plan('managers').detail).toContain('no machine is free');
  });

  test('limits starts per hour if new managers die right away', async () => {
    const { managers, nodes } = await started(3);
    world.observe({ started: (host) => world.after(5 * SECOND_MS, () => world.kill(host)) });
    world.kill(nodes[2]);
    await world.run(20 * MINUTE_MS);
    expect(managers.starts).toHaveLength(12);
    expect(nodes[0].core.groups.plan('managers').detail).toContain('hourly limit reached with 12 starts');
  });

  test('does not let new managers that find no peers start more managers', async () => {
    const { managers, nodes } = await started(3);
    managers.passesSeeds = false;
    killAllBut(nodes, [2]);
    await world.run(20 * MINUTE_MS);
    expect(managers.starts.length).toBeLessThan(10);
    expect(managers.starts.every(({ by }) => by === nodes[1])).toBe(true);
  });

  test('grows from a single manager only after healing is resumed', async () => {
    const managers = new SimManagers(world, { size: 3 });
    const first = managers.startOne(1);
    await world.run(5 * MINUTE_MS);
    expect(managers.starts).toEqual([]);
    expect(first.core.groups.plan('managers').detail).toContain('until healing is resumed');
    void first.core.groups.resume('managers');
    expect(await completeWithin(managers, 2 * MINUTE_MS)).toBe(true);
  });

  test('does nothing while healing is paused, and recovers when it is resumed', async () => {
    const { managers, nodes } = await started(3);
    expect(await Promise.race([nodes[1].core.groups.pause('managers'), world.run(5000)])).toBe(true);
    world.kill(nodes[2]);
    await world.run(5 * MINUTE_MS);
    expect(managers.starts).toEqual([]);
    expect(nodes[0].core.groups.plan('managers')).toMatchObject({
      starts: [],
      detail: expect.stringContaining('paused'),
    });
    void nodes[0].core.groups.resume('managers');
    expect(await completeWithin(managers, 10 * SECOND_MS)).toBe(true);
  });

  test("starts each missing manager once even if one member's clock is days ahead", async () => {
    const address = world.freeAddress();
    world.network.machineAt(address).wall.offsetMs = 48 * HOUR_MS;
    const root = world.startNode({ address });
    const managers = new SimManagers(world, { size: 3, seeds: [root.address] });
    const nodes = await managers.start();
    managers.startMs = 10 * SECOND_MS;
    killAllBut(nodes, [1]);
    expect(await completeWithin(managers, 2 * MINUTE_MS)).toBe(true);
    expect(startedPlaces(managers)).toEqual([2, 3]);
  });

  test("recovers if an unrelated server has taken a dead manager's address", async () => {
    const { managers, nodes } = await started(3);
    world.kill(nodes[2]);
    const server = world.startNode({ address: nodes[2].address });
    server.answer = () => ({ status: 404, headers: {}, body: Buffer.from('Not found') });
    expect(await completeWithin(managers, 2 * MINUTE_MS)).toBe(true);
  });

  test("recovers if an upstream node was started with a dead manager's id and address", async () => {
    const { managers, nodes } = await started(3);
    const { id, address } = nodes[2];
    world.kill(nodes[2]);
    startUpstream(world, { id, address, enclave: 'default', seeds: [nodes[0].address], flavour: 'go' });
    await world.run(10 * SECOND_MS);
    expect(nodes[0].peers).toContain(id);
    expect(await completeWithin(managers, 2 * MINUTE_MS)).toBe(true);
  });

  test('destroys a new manager whose slot was taken while it was starting', async () => {
    const { managers, nodes } = await started(3);
    managers.startMs = 20 * SECOND_MS;
    world.kill(nodes[2]);
    await world.run(30 * SECOND_MS);
    managers.startOne(3, [nodes[0].address]);
    await world.run(2 * MINUTE_MS);
    expect(managers.starts).toHaveLength(1);
    expect(managers.destroyed).toEqual(managers.starts.map(({ id }) => id));
  });

  test('starts no managers while they disagree about the group size', async () => {
    const { managers, nodes } = await started(3);
    managers.size = 5;
    world.kill(nodes[2]);
    await world.run(SECOND_MS);
    managers.startOne(3, [nodes[0].address]);
    await world.run(5 * MINUTE_MS);
    expect(managers.starts).toEqual([]);
    expect(nodes[1].core.groups.plan('managers').detail).toContain('disagree about the group size');
  });
});

describe('a new group', () => {
  const noticeOf = ({ core }) => newGroupNotice(core.groups.all());

  /** Starts L1 and L2 of three. */
  const incomplete = async (disks = []) => {
    const managers = new SimManagers(world, { size: 3 });
    const first = managers.startOne(1, [], undefined, disks[0]);
    const second = managers.startOne(2, [first.address], undefined, disks[1]);
    await world.run(2 * MINUTE_MS);
    return { managers, first, second };
  };

  test('starts nothing during a slow rolling restart, and heals afterwards', async () => {
    const seed = world.startNode({ id: 'A' });
    const managers = new SimManagers(world, { size: 3, seeds: [seed.address] });
    for (const slot of [1, 2]) {
      managers.startOne(slot);
      await world.run(2 * MINUTE_MS);
    }
    expect(managers.starts).toEqual([]);
    expect(noticeOf(seed)).toEqual({
      detail: expect.stringContaining('the new group managers waits for L3.'),
      command: 'repram-node group resume managers',
    });
    managers.startOne(3);
    await world.run(5 * SECOND_MS);
    expect(noticeOf(seed)).toBeUndefined();
    killAllBut(managers.live, [1]);
    expect(await completeWithin(managers, 2 * MINUTE_MS)).toBe(true);
  });

  test('does not promise to replace a dead manager', async () => {
    const { managers, first, second } = await incomplete();
    world.kill(second);
    await world.run(15 * SECOND_MS);
    expect(observe(first.core).assessment.advice).toMatch(/^restart the /);
    await world.run(2 * MINUTE_MS);
    expect(managers.starts).toEqual([]);
  });

  test('fills its slots once it is resumed', async () => {
    const { managers, second } = await incomplete();
    void second.core.groups.resume('managers');
    expect(await completeWithin(managers, MINUTE_MS)).toBe(true);
    expect(startedPlaces(managers)).toEqual([3]);
  });

  test('ignores that an earlier group with its name was resumed', async () => {
    const seed = world.startNode({ id: 'A' });
    const managers = new SimManagers(world, { size: 3, seeds: [seed.address] });
    const earlier = await managers.start();
    void seed.core.groups.resume('managers');
    await world.run(SECOND_MS);
    for (const node of earlier) world.kill(node);
    await world.run(MINUTE_MS);
    for (const { id } of earlier) void seed.core.operations.remove(id, { force: true });
    await world.run(MINUTE_MS);
    managers.startOne(1);
    await world.run(2 * MINUTE_MS);
    expect(managers.starts).toEqual([]);
  });

  test('counts as complete if it has a manager of 0.10.0', async () => {
    const { first, second } = await incomplete();
    second.self.protocol = PREVIOUS_PROTOCOL;
    second.core.cluster.roster.become({});
    await world.run(5 * SECOND_MS);
    expect(first.self.heldSlot.wasComplete).toBe(true);
  });

  test('is not new any more when it grows', async () => {
    const { managers, nodes } = await started(2);
    managers.size = 3;
    for (const slot of [1, 2]) {
      world.kill(nodes[slot - 1]);
      managers.startOne(slot, [managers.live[0].address]);
      await world.run(10 * SECOND_MS);
    }
    expect(await completeWithin(managers, 2 * MINUTE_MS)).toBe(true);
    expect(startedPlaces(managers)).toEqual([3]);
  });

  test('remembers that it was complete when all managers restart, and one stays away', async () => {
    const disks = [new SimDisk(), new SimDisk()];
    const { managers, first } = await incomplete(disks);
    managers.startOne(3, [first.address]);
    await world.run(10 * SECOND_MS);
    const before = managers.live;
    for (const node of before) world.kill(node);
    const again = disks.map((disk, at) => {
      const { id, address, config } = before[at];
      return world.startNode({ id, address, config, disk });
    });
    await world.run(10 * SECOND_MS);
    expect(again.map(({ core }) => core.groups.plan('managers').starts)).toMatchObject([
      [{ logicalId: 'L3' }],
      [{ logicalId: 'L3' }],
    ]);
  });
});

describe('replaced managers', () => {
  const replicasOf = ({ live }) => live.map(({ core }) => core.cluster.members.replicaCount());
  const readOnQuorum = async (node, key) => {
    const read = node.core.cluster.calls.read(key);
    await world.run(SECOND_MS);
    return (await read).kind;
  };

  test('stop counting toward the quorum, and their removal is recorded as an operation', async () => {
    const { managers, nodes } = await started(3);
    const [first, ...others] = nodes;
    const write = world.clients.put(first, 'default/key', 3600);
    await world.run(SECOND_MS);
    killAllBut(nodes, [1]);
    expect(await completeWithin(managers, 2 * MINUTE_MS)).toBe(true);
    await world.run(30 * SECOND_MS);
    expect([write.status, replicasOf(managers)]).toEqual([201, [3, 3, 3]]);
    for (const node of managers.live) expect(await readOnQuorum(node, 'default/key')).toBe('found');
    const operations = first.core.operations.all().filter(({ kind }) => kind === 'remove');
    expect(operations.map(({ target, state }) => [target, state]).sort()).toEqual(others.map(({ id }) => [id, 'done']));
  });

  test('count toward the quorum until their replacements have the data', async () => {
    const { managers, nodes } = await started(3, { repairBandwidth: 2 ** 16 });
    const writes = Array.from({ length: 100 }, (_, i) => world.clients.put(nodes[0], `default/${i}`, 3600, 50_000));
    await world.runUntil(() => writes.every(({ status }) => status === 201), MINUTE_MS);
    world.kill(nodes[2]);
    const removed = [];
    nodes[0].core.cluster.members.subscribe(({ kind }) => {
      if (kind === 'removed') removed.push(managers.live.map(({ core }) => core.store.held.values));
    });
    expect(await completeWithin(managers, MINUTE_MS)).toBe(true);
    expect(removed).toEqual([]);
    expect(await world.runUntil(() => removed.length > 0, 10 * MINUTE_MS)).toBe(true);
    expect(removed).toEqual([[100, 100, 100]]);
  });

  test('stop counting toward the quorum if they vanished one at a time', async () => {
    const { managers } = await started(3);
    for (let i = 0; i < 4; i++) {
      world.cutPower(managers.live[0]);
      expect(await completeWithin(managers, 2 * MINUTE_MS)).toBe(true);
      await world.run(30 * SECOND_MS);
    }
    expect(replicasOf(managers)).toEqual([3, 3, 3]);
  });

  test('count until an operator removes them if a majority vanished at once, since they may only be cut off', async () => {
    const { managers, nodes } = await started(3);
    for (const node of nodes.slice(1)) world.cutPower(node);
    expect(await completeWithin(managers, 2 * MINUTE_MS)).toBe(true);
    await world.run(5 * MINUTE_MS);
    const { core } = nodes[0];
    expect(core.cluster.members.replicaCount()).toBe(5);
    expect(core.groups.plan('managers').detail).toContain(`${nodes[1].id}, ${nodes[2].id}`);
    for (const { id } of nodes.slice(1)) void core.operations.remove(id, { force: false });
    await world.run(30 * SECOND_MS);
    expect([core.cluster.members.replicaCount(), core.groups.plan('managers').detail]).toEqual([
      3,
      'the group is complete',
    ]);
  });
});

describe('two sides of a partition that have each restored the group', () => {
  const machines = (nodes) => nodes.map(({ machine }) => machine);

  test.each([1, 2, 3, 4])(
    'reunite, keep the first manager in each slot and destroy the duplicates (seed %i)',
    async (seed) => {
      world = new World(seed);
      const { managers, nodes } = await started(4);
      world.network.partition([machines(nodes.slice(0, 2)), machines(nodes.slice(2))]);
      // Long enough for each side to start the two managers that it lacks.
      await world.run(2 * MINUTE_MS);
      expect(managers.live).toHaveLength(8);
      world.network.heal();
      expect(await completeWithin(managers, 2 * MINUTE_MS)).toBe(true);
      expect(new Set(managers.live)).toEqual(new Set(nodes));
      await world.run(MINUTE_MS);
      // Compare as sets: both the manager that started a duplicate and the slot's holder may ask to destroy it.
      expect(new Set(managers.destroyed)).toEqual(new Set(managers.starts.map(({ id }) => id)));
    },
  );

  const idsOf = (nodes) => nodes.map(({ id }) => id).sort();
  const written = async (node, key) => {
    const write = world.clients.put(node, key, 3600);
    await world.runUntil(() => write.status !== undefined, 10 * SECOND_MS);
    return write.status;
  };

  test('reunite without the isolated manager if the majority has replaced it', async () => {
    const { managers, nodes } = await started(3);
    world.network.partition([machines(nodes.slice(0, 2)), machines(nodes.slice(2))]);
    await world.run(5 * MINUTE_MS);
    expect([await written(nodes[0], 'default/many'), await written(nodes[2], 'default/few')]).toEqual([201, 201]);
    world.network.heal();
    expect(await completeWithin(managers, 2 * MINUTE_MS)).toBe(true);
    const replacement = managers.starts.find(({ by }) => by === nodes[0]);
    expect(idsOf(managers.live)).toEqual(idsOf([nodes[0], nodes[1], replacement.node]));
    await world.run(MINUTE_MS);
    for (const node of managers.live) {
      expect([node.get('default/many'), node.get('default/few')]).not.toContain(undefined);
    }
  });

  test('keep values that existed only on an isolated, replaced manager', async () => {
    const { managers, nodes } = await started(3);
    const [first, , alone] = nodes;
    managers.provisioning = (ask, _, by) =>
      by === alone ? Promise.resolve({ kind: 'failed', detail: 'no machine is free' }) : ask();
    world.network.partition([machines(nodes.slice(0, 2)), machines([alone])]);
    await world.run(MINUTE_MS);
    expect(await written(alone, 'default/alone')).toBe(202);
    await world.run(4 * MINUTE_MS);
    expect(first.core.cluster.members.get(alone.id).state).toBe('removed');
    world.network.heal();
    expect(await world.runUntil(() => alone.process.hasEnded, 2 * MINUTE_MS)).toBe(true);
    expect(managers.isComplete).toBe(true);
    // The manager stops once a quorum has the value. Repair takes it to the others.
    const holders = () => managers.live.filter((node) => node.get('default/alone') !== undefined);
    expect(holders().length).toBeGreaterThanOrEqual(2);
    expect(await world.runUntil(() => holders().length === managers.live.length, MINUTE_MS)).toBe(true);
  });

  test('reunite if each side concluded that the other had exited and replaced it', async () => {
    const { managers, nodes } = await started(3);
    world.network.partition([machines(nodes.slice(0, 2)), machines(nodes.slice(2))], 'refused');
    await world.run(5 * MINUTE_MS);
    expect([await written(nodes[0], 'default/many'), await written(nodes[2], 'default/few')]).toEqual([201, 201]);
    world.network.heal();
    expect(await completeWithin(managers, 2 * MINUTE_MS)).toBe(true);
    await world.run(MINUTE_MS);
    const ids = managers.live.map(({ id }) => id).sort();
    for (const node of managers.live) {
      expect(node.core.cluster.listChanger.list?.voters.map(({ id }) => id).sort()).toEqual(ids);
      expect([node.get('default/many'), node.get('default/few')]).not.toContain(undefined);
    }
  });

  test('destroy a duplicate even if the manager that started it has since died', async () => {
    const root = world.startNode({ id: 'A' });
    const managers = new SimManagers(world, { size: 3, seeds: [root.address] });
    const nodes = await managers.start();
    world.network.partition([[root.machine, ...machines(nodes.slice(0, 2))], machines(nodes.slice(2))]);
    expect(await world.runUntil(() => managers.starts.some(({ by }) => by === nodes[0]), MINUTE_MS)).toBe(true);
    const surplus = managers.starts.find(({ by }) => by === nodes[0]);
    world.kill(nodes[0]);
    await world.run(10 * SECOND_MS);
    world.network.heal();
    await world.run(2 * MINUTE_MS);
    expect(managers.destroyed).toContain(surplus?.id);
  });

  test('find each other even if the node that knew both sides has died', async () => {
    const { managers, nodes } = await started(2);
    world.network.partition([machines(nodes.slice(0, 1)), machines(nodes.slice(1))]);
    await world.run(2 * MINUTE_MS);
    expect(managers.starts.length).toBeGreaterThan(0);
    world.kill(nodes[0]);
    world.network.heal();
    expect(await completeWithin(managers, 5 * MINUTE_MS)).toBe(true);
    expect(managers.live).toContain(nodes[1]);
  });
});
