import { beforeEach, describe, expect, test } from 'vitest';
import { SimManagers } from './world/managers.js';
import { SimDisk } from './world/node.js';
import { World } from './world/world.js';

const SECOND_MS = 1000;
const MINUTE_MS = 60 * SECOND_MS;

let world = new World(7);
let seats = new Map();

/** Starts a node with a disk of its own, or starts it again with the same. */
const start = (id, seeds = []) => {
  const seat = seats.get(id) ?? { disk: new SimDisk(), seeds };
  const address = seat.node?.address;
  seat.node = world.startNode({
    id,
    address,
    seeds: seat.seeds,
    disk: seat.disk,
    reached: (point) => seat.reached?.(point),
    config: { migrationAbortAfterMs: 10 * MINUTE_MS },
  });
  seats.set(id, seat);
  return seat.node;
};

const nodeOf = (id) => seats.get(id).node;
const taskAt = (id) => nodeOf(id).core.moves.all()[0];

beforeEach(async () => {
  world = new World(7);
  seats = new Map();
  const first = start('a');
  for (const id of ['b', 'c', 'd']) start(id, [first.address]);
  await world.run(5 * SECOND_MS);
});

const begin = async (source, target, at = 'a') => {
  const answer = nodeOf(at).core.moves.begin({ source, target });
  await world.run(SECOND_MS);
  // Whoever is asked may have ended before it answers.
  return Promise.race([answer, { kind: 'no answer' }]);
};

const isOver = () => taskAt('a')?.state !== 'running';

describe('taking the place of a node', () => {
  test('moves all it holds, and ends it', async () => {
    const writes = Array.from({ length: 200 }, (_, i) =>
      world.clients.put(nodeOf('abc'[i % 3]), `default/k${i}`, 3600, 100),
    );
    await world.run(2 * SECOND_MS);
    expect(writes.every(({ status }) => status === 201)).toBe(true);
    expect(await begin('c', 'd')).toMatchObject({ kind: 'accepted' });
    expect(await world.runUntil(isOver, MINUTE_MS)).toBe(true);
    await world.run(5 * SECOND_MS);
    expect(taskAt('a')).toMatchObject({ state: 'done', target: 'c', by: 'd' });
    expect(nodeOf('c').process.hasEnded).toBe(true);
    for (const id of ['a', 'b', 'd']) {
      expect(nodeOf(id).core.gossip.members.replicaCount()).toBe(3);
      expect(nodeOf(id).core.store.held.values).toBe(200);
    }
  });
});

const PHASES = ['AddLearner', 'CatchUp', 'PromoteLearner', 'LeadershipTransfer', 'Cutover', 'Complete'];
const pointsOf = (phases, prefix = '') =>
  phases
    .flatMap((phase) => [`before checkpoint ${phase}`, `after checkpoint ${phase}`, `after effect ${phase}`])
    .map((point) => prefix + point);

/** Whoever comes to a point ends there. `npm run drill -- move-crashes` has the others end, too. */
const CASES = [
  ...pointsOf(PHASES).map((point) => ['d', 'd', point]),
  ...pointsOf(['LeadershipTransfer', 'Cutover'], 'source ').map((point) => ['c', 'c', point]),
];

/** What is left over once a move has ended, however. */
const leftOver = () =>
  world.nodes.flatMap(({ id, self, core }) => [
    ...(self.learner ? [`${id} is a learner`] : []),
    ...(core.serving.successor ? [`${id} sends clients elsewhere`] : []),
  ]);

/** Who should be there once the move is done. A source that is started again after it was done without it is one more node. */
const expected = (victim) =>
  victim === 'c' && taskAt('b').steps.some(({ name, state }) => name === 'cutover' && state === 'skipped')
    ? 'a,b,c,d'
    : 'a,b,d';
const live = () =>
  world.nodes
    .map(({ id }) => id)
    .sort()
    .join();

test.each(CASES)('%s is killed when %s comes to "%s"', async (victim, at, point) => {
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
    // Nothing goes on where the process ends.
    return victim === at ? new Promise(() => undefined) : undefined;
  };
  const { kind } = await begin('c', 'd', 'a');
  await world.runUntil(() => killed > 0, MINUTE_MS);
  expect(killed).toBeGreaterThan(0);
  await world.run(5 * SECOND_MS);
  start(victim);
  const hasSettled = () =>
    taskAt('b')?.state !== 'running' &&
    leftOver().length === 0 &&
    (taskAt('b')?.state !== 'done' || live() === expected(victim));
  const isSettled = await world.runUntil(hasSettled, 30 * SECOND_MS);
  await world.run(20 * SECOND_MS);
  // A target that ends before it has written anything down knows of no move.
  if (taskAt('b') === undefined) return expect(kind).toBe('no-answer');
  const outcome = taskAt('b');
  expect(leftOver()).toEqual([]);
  expect(isSettled).toBe(true);
  for (const { key } of writes) {
    expect(world.nodes.filter((node) => node.get(key) !== undefined).length).toBeGreaterThan(1);
  }
  if (outcome.state === 'done') expect(live()).toBe(expected(victim));
});

test('a manager gives its place to a spare one, and nobody is started for it', async () => {
  const managers = new SimManagers(world, { size: 3, seeds: [nodeOf('a').address] });
  const config = { group: managers.name, groupSize: 3 };
  for (const place of [1, 2, 3]) managers.startOne(place, [], undefined, new SimDisk());
  const spare = world.startNode({ id: 'spare', seeds: [nodeOf('a').address], disk: new SimDisk(), config });
  await world.run(10 * SECOND_MS);
  const second = managers.live.find(({ config }) => config.logicalId === 2);
  void nodeOf('a').core.moves.begin({ source: second.id, target: 'd' });
  await world.run(SECOND_MS);
  expect(taskAt('a')).toBeUndefined();
  expect(
    await Promise.race([nodeOf('a').core.moves.begin({ source: second.id, target: 'd' }), undefined]),
  ).toMatchObject({
    reason: expect.stringContaining('without --logical-id'),
  });
  void nodeOf('a').core.moves.begin({ source: second.id, target: 'spare' });
  await world.run(SECOND_MS);
  expect(await world.runUntil(isOver, MINUTE_MS)).toBe(true);
  await world.run(MINUTE_MS);
  expect(taskAt('a').state).toBe('done');
  expect(
    nodeOf('a')
      .core.groups.all()[0]
      .members.map(({ nodeId }) => nodeId),
  ).toContain('spare');
  expect(spare.self.seat).toMatchObject({ place: 2 });
  expect(managers.starts).toEqual([]);
});

test('a manager that is killed after the cutover holds its new place again', async () => {
  const seeds = [nodeOf('a').address];
  const managers = new SimManagers(world, { size: 3, seeds });
  for (const place of [1, 2, 3]) managers.startOne(place, [], undefined, new SimDisk());
  const spare = { id: 'spare', seeds, disk: new SimDisk(), config: { group: managers.name, groupSize: 3 } };
  const points = [];
  const killed = world.startNode({ ...spare, reached: async (point) => points.push(point) });
  await world.run(10 * SECOND_MS);
  void nodeOf('a').core.moves.begin({ source: managers.live[1].id, target: 'spare' });
  expect(await world.runUntil(() => points.includes('after checkpoint Cutover'), MINUTE_MS)).toBe(true);
  world.kill(killed);
  await world.run(5 * SECOND_MS);
  const again = world.startNode({ ...spare, address: killed.address });
  expect(await world.runUntil(() => again.self.seat?.place === 2 && isOver(), 30 * SECOND_MS)).toBe(true);
  expect(taskAt('a').state).toBe('done');
  expect(managers.starts).toEqual([]);
});

test('the source has its place again where the target never comes back', async () => {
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

test('a move can be cancelled while its target is away, which gives it up when it is back', async () => {
  seats.get('d').reached = (point) => {
    if (point !== 'after effect CatchUp') return undefined;
    world.after(0, () => world.kill(nodeOf('d')));
    return new Promise(() => undefined);
  };
  await begin('c', 'd');
  await world.run(MINUTE_MS);
  void nodeOf('b').core.moves.cancel(taskAt('b').id);
  await world.run(SECOND_MS);
  expect(taskAt('a').state).toBe('failed');
  seats.get('d').reached = undefined;
  start('d');
  await world.run(MINUTE_MS);
  expect(taskAt('a').state).toBe('failed');
  expect(nodeOf('c').process.hasEnded).toBe(false);
  expect([leftOver(), seats.get('d').disk.text]).toEqual([[], '']);
});

describe('a move whose new node never comes back', () => {
  /** Ends the node for good when it comes to a point. */
  const endsAt = (id, point) => {
    seats.get(id).reached = (reached) => {
      if (reached !== point) return undefined;
      world.after(0, () => world.kill(nodeOf(id)));
      return new Promise(() => undefined);
    };
  };
  const tasksAt = (ids) => [...ids].map((id) => taskAt(id));
  const lastDetails = (ids) => tasksAt(ids).map(({ steps }) => steps.at(-1).detail);

  test.each(['before checkpoint PromoteLearner', 'after effect LeadershipTransfer'])(
    'ends on all nodes, killed at "%s", and its source can be moved again',
    async (point) => {
      start('e', [nodeOf('a').address]);
      endsAt('d', point);
      await begin('c', 'd');
      await world.run(MINUTE_MS);
      expect(tasksAt('abc')).toMatchObject(Array(3).fill({ state: 'running', by: 'd' }));
      expect(lastDetails('abc')).toEqual(Array(3).fill(expect.stringMatching(/^the new node is away/)));
      expect(await begin('c', 'e')).toMatchObject({ kind: 'refused' });
      await world.run(11 * MINUTE_MS);
      expect(tasksAt('abc')).toMatchObject(Array(3).fill({ state: 'failed', by: 'd' }));
      expect(lastDetails('abc')).toEqual(Array(3).fill('the new node did not come back'));
      expect(await begin('c', 'e')).toMatchObject({ kind: 'accepted' });
      expect(await world.runUntil(isOver, MINUTE_MS)).toBe(true);
      expect(taskAt('a')).toMatchObject({ state: 'done', by: 'e' });
    },
  );

  test('ends where the source and the node that was asked are gone, too', async () => {
    endsAt('d', 'before checkpoint PromoteLearner');
    await begin('c', 'd');
    await world.run(MINUTE_MS);
    for (const id of 'ac') world.kill(nodeOf(id));
    await world.run(11 * MINUTE_MS);
    expect(taskAt('b')).toMatchObject({ state: 'failed' });
  });

  test('ends after its cutover as well, when the source has left', async () => {
    endsAt('d', 'before checkpoint Complete');
    await begin('c', 'd');
    await world.run(MINUTE_MS);
    expect(nodeOf('c').process.hasEnded).toBe(true);
    await world.run(11 * MINUTE_MS);
    expect(tasksAt('ab')).toMatchObject(Array(2).fill({ state: 'failed' }));
  });

  test('leaves its source alone where the new node comes back much later, and was about to cut over', async () => {
    endsAt('d', 'after checkpoint Cutover');
    await begin('c', 'd');
    await world.run(12 * MINUTE_MS);
    expect(taskAt('a')).toMatchObject({ state: 'failed' });
    seats.get('d').reached = undefined;
    start('d');
    await world.run(2 * MINUTE_MS);
    expect(tasksAt('abcd')).toMatchObject(Array(4).fill({ state: 'failed' }));
    expect(world.nodes.map(({ id }) => id).sort()).toEqual(['a', 'b', 'c', 'd']);
    expect([leftOver(), seats.get('c').disk.text, seats.get('d').disk.text]).toEqual([[], '', '']);
  });
});

describe('a node whose place was taken', () => {
  test.each([
    ['its data directory', () => undefined],
    ['another data directory', () => (seats.get('c').disk = new SimDisk())],
  ])('is a member like any other when it is started again, with %s', async (_, prepare) => {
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

  test('leaves once where it was gone in the middle of the move, and is a member the next time', async () => {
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

describe('on a disk that is full', () => {
  const FULL = 'the disk is full';
  const fillsAt = (id, point, at = id) => {
    seats.get(at).reached = (reached) => {
      if (reached === point) seats.get(id).disk.fault = FULL;
      return undefined;
    };
  };

  test.each(PHASES.slice(0, -1))('of the new node, a move fails before %s, and says why', async (phase) => {
    fillsAt('d', `before checkpoint ${phase}`);
    await begin('c', 'd');
    expect(await world.runUntil(isOver, MINUTE_MS)).toBe(true);
    await world.run(20 * SECOND_MS);
    expect(taskAt('a')).toMatchObject({ state: 'failed' });
    expect(taskAt('a').steps.at(-1).detail).toBe(FULL);
    expect(world.nodes.map(({ id }) => id).sort()).toEqual(['a', 'b', 'c', 'd']);
    expect([leftOver(), seats.get('c').disk.text, seats.get('d').disk.text]).toEqual([[], '', '']);
  });

  test('of the new node, a move that is done is done, and leaves nothing to go on with', async () => {
    fillsAt('d', 'before checkpoint Complete');
    await begin('c', 'd');
    expect(await world.runUntil(isOver, MINUTE_MS)).toBe(true);
    await world.run(20 * SECOND_MS);
    expect([taskAt('a').state, seats.get('d').disk.text]).toEqual(['done', '']);
  });

  test('of the old node, that one keeps its place', async () => {
    seats.get('c').disk.fault = FULL;
    await begin('c', 'd');
    expect(await world.runUntil(isOver, MINUTE_MS)).toBe(true);
    await world.run(20 * SECOND_MS);
    expect(taskAt('a').steps.at(-1).detail).toContain('cannot write its record');
    expect([nodeOf('c').process.hasEnded, leftOver()]).toEqual([false, []]);
  });

  test('of the old node, the cutover waits until there is room', async () => {
    fillsAt('c', 'before checkpoint Cutover', 'd');
    await begin('c', 'd');
    await world.run(2 * MINUTE_MS);
    expect([taskAt('a').state, nodeOf('c').process.hasEnded]).toEqual(['running', false]);
    expect(taskAt('a').steps.at(-1).detail).toBe('the source declines yet: its log says why');
    seats.get('c').disk.fault = undefined;
    expect(await world.runUntil(isOver, MINUTE_MS)).toBe(true);
    expect(taskAt('a').state).toBe('done');
  });
});
