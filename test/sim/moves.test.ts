import { beforeEach, describe, expect, test } from 'vitest';
import { SimManagers } from './world/managers.js';
import { SimDisk } from './world/node.js';
import { World } from './world/world.js';

const SECOND_MS = 1000;
const MINUTE_MS = 60 * SECOND_MS;

let world = new World(7);
let seats = new Map();

/** Starts a node with its own disk, or restarts it with the same disk. */
const start = (id, seeds = []) => {
  const heldSlot = seats.get(id) ?? { disk: new SimDisk(), seeds };
  const address = heldSlot.node?.address;
  heldSlot.node = world.startNode({
    id,
    address,
    seeds: heldSlot.seeds,
    disk: heldSlot.disk,
    reached: (point) => heldSlot.reached?.(point),
    config: { migrationAbortAfterMs: 10 * MINUTE_MS },
  });
  seats.set(id, heldSlot);
  return heldSlot.node;
};

const nodeOf = (id) => seats.get(id).node;
const operationAt = (id) => nodeOf(id).core.migrations.all()[0];

beforeEach(async () => {
  world = new World(7);
  seats = new Map();
  const first = start('a');
  for (const id of ['b', 'c', 'd']) start(id, [first.address]);
  await world.run(5 * SECOND_MS);
});

const begin = async (source, target, at = 'a') => {
  const answer = nodeOf(at).core.migrations.begin({ source, target });
  await world.run(SECOND_MS);
  // The node may have exited before it could answer.
  return Promise.race([answer, { kind: 'no answer' }]);
};

const isOver = () => operationAt('a')?.state !== 'running';

describe('replacing a node', () => {
  test('migrates all its values and stops it', async () => {
    const writes = Array.from({ length: 200 }, (_, i) =>
      world.clients.put(nodeOf('abc'[i % 3]), `default/k${i}`, 3600, 100),
    );
    await world.run(2 * SECOND_MS);
    expect(writes.every(({ status }) => status === 201)).toBe(true);
    expect(await begin('c', 'd')).toMatchObject({ kind: 'accepted' });
    expect(await world.runUntil(isOver, MINUTE_MS)).toBe(true);
    await world.run(5 * SECOND_MS);
    expect(operationAt('a')).toMatchObject({ state: 'done', target: 'c', by: 'd' });
    expect(nodeOf('c').process.hasEnded).toBe(true);
    for (const id of ['a', 'b', 'd']) {
      expect(nodeOf(id).core.cluster.members.replicaCount()).toBe(3);
      expect(nodeOf(id).core.store.held.values).toBe(200);
    }
  });
});

const PHASES = ['AddLearner', 'CatchUp', 'PromoteLearner', 'LeadershipTransfer', 'Cutover', 'Complete'];
const pointsOf = (phases, prefix = '') =>
  phases
    .flatMap((phase) => [`before checkpoint ${phase}`, `after checkpoint ${phase}`, `after effect ${phase}`])
    .map((point) => prefix + point);

/**
 * Each case kills a node when it reaches a given point in the migration. `npm run drill -- move-crashes` also tests
 * killing the other nodes.
 */
const CASES = [
  ...pointsOf(PHASES).map((point) => ['d', 'd', point]),
  ...pointsOf(['LeadershipTransfer', 'Cutover'], 'source ').map((point) => ['c', 'c', point]),
];

/** Lists migration state that should be gone once a migration has finished, whatever the outcome. */
const leftOver = () =>
  world.nodes.flatMap(({ id, self, core }) => [
    ...(self.learner ? [`${id} is a learner`] : []),
    ...(core.state.now.successor ? [`${id} redirects clients`] : []),
  ]);

/**
 * The nodes that should be running after the migration. If the migration finished without the source, the restarted
 * source remains as an extra node.
 */
const expected = (victim) =>
  victim === 'c' && operationAt('b').steps.some(({ name, state }) => name === 'cutover' && state === 'skipped')
    ? 'a,b,c,d'
    : 'a,b,d';
const live = () =>
  world.nodes
    .map(({ id }) => id)
    .sort()
    .join();

test.each(CASES)('recovers if %s is killed when %s reaches "%s"', async (victim, at, point) => {
  const writes = Array.from({ length: 50 }, (_, i) =>
    world.clients.put(nodeOf('abc'[i % 3]), `default/k${i}`, 3600, 100),
  );
  await world.run(2 * SECOND_MS);
  expect(writes.every(({ status }) => status === 201)).toBe(true);
  let killed = 0;
  seats.get(at).reached = () => undefined;
  seats.get(at).reached = (reached) => {
    if (reached !== point || killed > 0) return undefined;
    killed = world.elapsedMs;
    world.after(0, () => world.kill(nodeOf(victim)));
    // A killed process must not continue past this point.
    return victim === at ? new Promise(() => undefined) : undefined;
  };
  const { kind } = await begin('c', 'd', 'a');
  await world.runUntil(() => killed > 0, MINUTE_MS);
  expect(killed).toBeGreaterThan(0);
  await world.run(5 * SECOND_MS);
  start(victim);
  const hasSettled = () =>
    operationAt('b')?.state !== 'running' &&
    leftOver().length === 0 &&
    (operationAt('b')?.state !== 'done' || live() === expected(victim));
  const isSettled = await world.runUntil(hasSettled, 30 * SECOND_MS);
  await world.run(20 * SECOND_MS);
  // If the target dies before it has saved anything, it doesn't remember the migration.
  if (operationAt('b') === undefined) return expect(kind).toBe('no-answer');
  const outcome = operationAt('b');
  expect(leftOver()).toEqual([]);
  expect(isSettled).toBe(true);
  for (const { key } of writes) {
    expect(world.nodes.filter((node) => node.get(key) !== undefined).length).toBeGreaterThan(1);
  }
  if (outcome.state === 'done') expect(live()).toBe(expected(victim));
});

test('a manager hands its slot to a spare, and no replacement is started', async () => {
  const managers = new SimManagers(world, { size: 3, seeds: [nodeOf('a').address] });
  const config = { group: managers.name, groupSize: 3 };
  for (const slot of [1, 2, 3]) managers.startOne(slot, [], undefined, new SimDisk());
  const spare = world.startNode({ id: 'spare', seeds: [nodeOf('a').address], disk: new SimDisk(), config });
  await world.run(10 * SECOND_MS);
  const second = managers.live.find(({ config }) => config.logicalId === 2);
  void nodeOf('a').core.migrations.begin({ source: second.id, target: 'd' });
  await world.run(SECOND_MS);
  expect(operationAt('a')).toBeUndefined();
  expect(
    await Promise.race([nodeOf('a').core.migrations.begin({ source: second.id, target: 'd' }), undefined]),
  ).toMatchObject({
    reason: expect.stringContaining('without --logical-id'),
  });
  void nodeOf('a').core.migrations.begin({ source: second.id, target: 'spare' });
  await world.run(SECOND_MS);
  expect(await world.runUntil(isOver, MINUTE_MS)).toBe(true);
  await world.run(MINUTE_MS);
  expect(operationAt('a').state).toBe('done');
  expect(
    nodeOf('a')
      .core.groups.all()[0]
      .members.map(({ nodeId }) => nodeId),
  ).toContain('spare');
  expect(spare.self.heldSlot).toMatchObject({ slot: 2 });
  expect(managers.starts).toEqual([]);
});

test('a manager that is killed after the cutover gets its new slot back on restart', async () => {
  const seeds = [nodeOf('a').address];
  const managers = new SimManagers(world, { size: 3, seeds });
  for (const slot of [1, 2, 3]) managers.startOne(slot, [], undefined, new SimDisk());
  const spare = { id: 'spare', seeds, disk: new SimDisk(), config: { group: managers.name, groupSize: 3 } };
  const points = [];
  const killed = world.startNode({ ...spare, reached: async (point) => points.push(point) });
  await world.run(10 * SECOND_MS);
  void nodeOf('a').core.migrations.begin({ source: managers.live[1].id, target: 'spare' });
  expect(await world.runUntil(() => points.includes('after checkpoint Cutover'), MINUTE_MS)).toBe(true);
  world.kill(killed);
  await world.run(5 * SECOND_MS);
  const again = world.startNode({ ...spare, address: killed.address });
  expect(await world.runUntil(() => again.self.heldSlot?.slot === 2 && isOver(), 30 * SECOND_MS)).toBe(true);
  expect(operationAt('a').state).toBe('done');
  expect(managers.starts).toEqual([]);
});

test('a replaced node that has stood in for its dead target stays when the target returns', async () => {
  seats.get('d').reached = (point) => {
    if (point === 'after effect AddLearner') world.after(0, () => world.kill(nodeOf('c')));
  };
  await begin('c', 'd');
  await world.run(MINUTE_MS);
  expect(operationAt('a').state).toBe('done');
  world.kill(nodeOf('d'));
  for (const id of ['c', 'd']) {
    await world.run(MINUTE_MS);
    start(id);
  }
  await world.run(MINUTE_MS);
  expect(live()).toBe('a,b,c,d');
});

test('a single node keeps its values if its target dies for good at the cutover', async () => {
  world = new World(7);
  seats = new Map();
  const source = start('a');
  await world.run(5 * SECOND_MS);
  start('b', [source.address]);
  await world.run(5 * SECOND_MS);
  world.clients.put(source, 'default/k', 3600, 100);
  seats.get('a').reached = (point) => {
    if (point === 'source after checkpoint Cutover') world.after(0, () => world.kill(nodeOf('b')));
  };
  await begin('a', 'b');
  await world.run(11 * MINUTE_MS);

  expect(source.core.state.now.successor).toBeDefined();
  expect(source.process.hasEnded).toBe(false);
  expect(source.core.store.get('default/k')).toBeDefined();

  start('b');
  expect(await world.runUntil(() => source.process.hasEnded, MINUTE_MS)).toBe(true);
  expect(nodeOf('b').core.store.get('default/k')).toBeDefined();
});

test('the source takes its role back if the target never returns', async () => {
  const point = 'after effect LeadershipTransfer';
  seats.get('d').reached = (reached) => {
    if (reached !== point) return undefined;
    world.after(0, () => world.kill(nodeOf('d')));
    return new Promise(() => undefined);
  };
  await begin('c', 'd');
  await world.run(MINUTE_MS);
  expect(seats.get('c').disk.text).toContain('LeadershipTransfer');
  await world.run(11 * MINUTE_MS);
  expect(seats.get('c').disk.text).toBe('');
  expect(nodeOf('c').process.hasEnded).toBe(false);
  expect(leftOver()).toEqual([]);
});

test('a migration can be cancelled while its target is down, and the target aborts it on restart', async () => {
  seats.get('d').reached = (point) => {
    if (point !== 'after effect CatchUp') return undefined;
    world.after(0, () => world.kill(nodeOf('d')));
    return new Promise(() => undefined);
  };
  await begin('c', 'd');
  await world.run(MINUTE_MS);
  void nodeOf('b').core.migrations.cancel(operationAt('b').id);
  await world.run(SECOND_MS);
  expect(operationAt('a').state).toBe('failed');
  seats.get('d').reached = undefined;
  start('d');
  await world.run(MINUTE_MS);
  expect(operationAt('a').state).toBe('failed');
  expect(nodeOf('c').process.hasEnded).toBe(false);
  expect([leftOver(), seats.get('d').disk.text]).toEqual([[], '']);
});

describe('a migration whose new node stays down', () => {
  /** Kills the node when it reaches `point`. */
  const endsAt = (id, point) => {
    seats.get(id).reached = (reached) => {
      if (reached !== point) return undefined;
      world.after(0, () => world.kill(nodeOf(id)));
      return new Promise(() => undefined);
    };
  };
  const operationsAt = (ids) => [...ids].map((id) => operationAt(id));
  const lastDetails = (ids) => operationsAt(ids).map(({ steps }) => steps.at(-1).detail);

  test.each(['before checkpoint PromoteLearner', 'after effect LeadershipTransfer'])(
    'fails on all nodes if the new node is killed at "%s", and the source can be migrated again',
    async (point) => {
      start('e', [nodeOf('a').address]);
      endsAt('d', point);
      await begin('c', 'd');
      await world.run(MINUTE_MS);
      expect(operationsAt('abc')).toMatchObject(Array(3).fill({ state: 'running', by: 'd' }));
      expect(lastDetails('abc')).toEqual(Array(3).fill(expect.stringMatching(/^the new node is down/)));
      expect(await begin('c', 'e')).toMatchObject({ kind: 'refused' });
      await world.run(11 * MINUTE_MS);
      expect(operationsAt('abc')).toMatchObject(Array(3).fill({ state: 'failed', by: 'd' }));
      expect(lastDetails('abc')).toEqual(Array(3).fill('the new node did not come back'));
      expect(await begin('c', 'e')).toMatchObject({ kind: 'accepted' });
      expect(await world.runUntil(isOver, MINUTE_MS)).toBe(true);
      expect(operationAt('a')).toMatchObject({ state: 'done', by: 'e' });
    },
  );

  test('fails even if the source and the node that received the request are also gone', async () => {
    endsAt('d', 'before checkpoint PromoteLearner');
    await begin('c', 'd');
    await world.run(MINUTE_MS);
    for (const id of 'ac') world.kill(nodeOf(id));
    await world.run(11 * MINUTE_MS);
    expect(operationAt('b')).toMatchObject({ state: 'failed' });
  });

  test('also fails after the cutover, when the source has already left', async () => {
    endsAt('d', 'before checkpoint Complete');
    await begin('c', 'd');
    await world.run(MINUTE_MS);
    expect(nodeOf('c').process.hasEnded).toBe(true);
    await world.run(11 * MINUTE_MS);
    expect(operationsAt('ab')).toMatchObject(Array(2).fill({ state: 'failed' }));
  });

  test('keeps the source if the new node died just before cutting over and returns much later', async () => {
    endsAt('d', 'after checkpoint Cutover');
    await begin('c', 'd');
    await world.run(12 * MINUTE_MS);
    expect(operationAt('a')).toMatchObject({ state: 'failed' });
    seats.get('d').reached = undefined;
    start('d');
    await world.run(2 * MINUTE_MS);
    expect(operationsAt('abcd')).toMatchObject(Array(4).fill({ state: 'failed' }));
    expect(world.nodes.map(({ id }) => id).sort()).toEqual(['a', 'b', 'c', 'd']);
    expect([leftOver(), seats.get('c').disk.text, seats.get('d').disk.text]).toEqual([[], '', '']);
  });
});

describe('a node that was replaced', () => {
  test.each([
    ['the same data directory', () => undefined],
    ['a different data directory', () => (seats.get('c').disk = new SimDisk())],
  ])('becomes an ordinary member when restarted with %s', async (_, prepare) => {
    await begin('c', 'd');
    expect(await world.runUntil(() => isOver() && nodeOf('c').process.hasEnded, MINUTE_MS)).toBe(true);
    prepare();
    const again = start('c');
    await world.run(5 * MINUTE_MS);
    expect(again.process.hasEnded).toBe(false);
    expect([again.peers, leftOver()]).toEqual([['a', 'b', 'd'], []]);
    expect(await begin('d', 'c')).toMatchObject({ kind: 'accepted' });
    expect(await world.runUntil(isOver, MINUTE_MS)).toBe(true);
  });

  test('leaves on its first restart if it died mid-migration, and stays on the second', async () => {
    seats.get('c').reached = (point) => {
      if (point !== 'source after checkpoint LeadershipTransfer') return undefined;
      world.after(0, () => world.kill(nodeOf('c')));
      return new Promise(() => undefined);
    };
    await begin('c', 'd');
    expect(await world.runUntil(isOver, MINUTE_MS)).toBe(true);
    await world.run(MINUTE_MS);
    const second = start('c');
    await world.run(MINUTE_MS);
    expect(second.process.hasEnded).toBe(true);
    const third = start('c');
    await world.run(5 * MINUTE_MS);
    expect([third.process.hasEnded, third.peers]).toEqual([false, ['a', 'b', 'd']]);
  });
});

describe('with a full disk', () => {
  const FULL = 'the disk is full';
  const fillsAt = (id, point, at = id) => {
    seats.get(at).reached = (reached) => {
      if (reached === point) seats.get(id).disk.fault = FULL;
      return undefined;
    };
  };

  test.each(PHASES.slice(0, -1))('on the new node, a migration fails before %s and reports why', async (phase) => {
    fillsAt('d', `before checkpoint ${phase}`);
    await begin('c', 'd');
    expect(await world.runUntil(isOver, MINUTE_MS)).toBe(true);
    await world.run(20 * SECOND_MS);
    expect(operationAt('a')).toMatchObject({ state: 'failed' });
    expect(operationAt('a').steps.at(-1).detail).toBe(FULL);
    expect(world.nodes.map(({ id }) => id).sort()).toEqual(['a', 'b', 'c', 'd']);
    expect([leftOver(), seats.get('c').disk.text, seats.get('d').disk.text]).toEqual([[], '', '']);
  });

  test('on the new node, a migration that has reached its last step still completes and leaves no record to resume', async () => {
    fillsAt('d', 'before checkpoint Complete');
    await begin('c', 'd');
    expect(await world.runUntil(isOver, MINUTE_MS)).toBe(true);
    await world.run(20 * SECOND_MS);
    expect([operationAt('a').state, seats.get('d').disk.text]).toEqual(['done', '']);
  });

  test('on the old node, the migration fails and the old node keeps running', async () => {
    seats.get('c').disk.fault = FULL;
    await begin('c', 'd');
    expect(await world.runUntil(isOver, MINUTE_MS)).toBe(true);
    await world.run(20 * SECOND_MS);
    expect(operationAt('a').steps.at(-1).detail).toContain('cannot write its record');
    expect([nodeOf('c').process.hasEnded, leftOver()]).toEqual([false, []]);
  });

  test('on the old node, the cutover waits until there is free space', async () => {
    fillsAt('c', 'before checkpoint Cutover', 'd');
    await begin('c', 'd');
    await world.run(2 * MINUTE_MS);
    expect([operationAt('a').state, nodeOf('c').process.hasEnded]).toEqual(['running', false]);
    expect(operationAt('a').steps.at(-1).detail).toBe('the source is still declining; see its log');
    seats.get('c').disk.fault = undefined;
    expect(await world.runUntil(isOver, MINUTE_MS)).toBe(true);
    expect(operationAt('a').state).toBe('done');
  });
});
