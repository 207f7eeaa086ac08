import { beforeEach, describe, expect, test, vi } from 'vitest';
import type { SimNode } from './world/node.js';
import { startUpstream } from './world/upstream-host.js';
import { startMany, World } from './world/world.js';

const SECOND_MS = 1000;

let world: World;
let nodes: SimNode[];
let a: SimNode;
let b: SimNode;
let c: SimNode;
let d: SimNode;
let e: SimNode;

beforeEach(async () => {
  world = new World(7);
  nodes = (await startMany(world, 5)) as SimNode[];
  [a, b, c, d, e] = nodes;
});

const remove = (at: SimNode, target: SimNode, force = false) => {
  const answer = at.core.operations.remove(target.id, { force });
  return world.run(1500).then(() => answer);
};

const operationsOf = (node: SimNode) =>
  node.core.operations.all().map(({ kind, target, state }) => [kind, target, state]);

test('the last node removes a stopped seed, although it keeps dialling that address', async () => {
  world = new World(7);
  const [seed, last] = (await startMany(world, 2)) as SimNode[];
  await world.run(5 * SECOND_MS);
  void world.leave(seed);
  await world.run(2 * SECOND_MS);
  // A real transport has an entry for every address that it has just dialled.
  vi.spyOn(last.core.cluster.roster, 'disconnect').mockReturnValue(true);
  expect(await remove(last, seed)).toMatchObject({ kind: 'accepted' });
  await world.run(5 * SECOND_MS);
  expect(operationsOf(last)).toContainEqual(['remove', seed.id, 'done']);
});

describe('removing a permanently dead node', () => {
  test.each([0, 1, 2, 20])(
    'takes at most 5 s if requested %i s after the node died, and every survivor sees the result',
    async (s) => {
      world.kill(e);
      await world.run(s * SECOND_MS);
      expect(await remove(a, e)).toMatchObject({ kind: 'accepted' });
      await world.run(3.5 * SECOND_MS);
      for (const node of [a, b, c, d]) {
        expect(node.core.operations.all()).toMatchObject([{ state: 'done', target: e.id, by: a.id }]);
        expect(node.core.cluster.members.replicaCount()).toBe(4);
      }
      const [operation] = b.core.operations.all();
      expect(operation.steps.map(({ name, state }) => `${name} ${state}`)).toEqual([
        'confirm done',
        'tell done',
        'disconnect done',
        'judge-writes skipped',
        'drop-kept done',
        'orphans done',
        'verify done',
      ]);
      expect(await remove(c, e)).toEqual({ kind: 'already-removed' });
    },
  );

  test('creates one operation for concurrent requests on any nodes', async () => {
    world.kill(e);
    const answers = [a, b, c, a].map((node) => node.core.operations.remove(e.id, { force: false }));
    await world.run(8 * SECOND_MS);
    const ids = (await Promise.all(answers)).map((answer) =>
      answer.kind === 'accepted' ? answer.operation.id : answer.kind,
    );
    expect(new Set(ids).size).toBe(1);
    for (const node of [a, b, c, d]) expect(operationsOf(node)).toEqual([['remove', e.id, 'done']]);
  });

  test.each([5, 50, 300, 600, 1000, 1500])(
    'is finished by another node if the initiating node dies after %i ms',
    async (ms) => {
      world.cutPower(e);
      const answer = b.core.operations.remove(e.id, { force: false });
      await world.run(1200);
      expect(await answer).toMatchObject({ kind: 'accepted' });
      await world.run(ms);
      world.kill(b);
      await world.run(20 * SECOND_MS);
      for (const node of [a, c, d]) {
        expect(operationsOf(node)).toEqual([['remove', e.id, 'done']]);
        expect(node.peers).toEqual([a, c, d].filter((other) => other !== node).map(({ id }) => id));
      }
    },
  );

  test('is finished by another node if the initiating node dies right after answering', async () => {
    world.kill(e);
    const answered = b.core.operations.remove(e.id, { force: false }).then(() => world.kill(b));
    await world.run(20 * SECOND_MS);
    await answered;
    for (const node of [a, c, d]) expect(operationsOf(node)).toEqual([['remove', e.id, 'done']]);
  });

  test('is not undone by an upstream node that still lists it, and the operation reports that upstream node', async () => {
    const old = startUpstream(world, { id: 'old', enclave: 'default', seeds: [a.address], flavour: 'go' });
    await world.run(40 * SECOND_MS);
    world.kill(e);
    await remove(a, e);
    await world.run(5 * SECOND_MS);
    const [operation] = c.core.operations.all();
    expect(operation.state).toBe('done');
    expect(operation.steps.at(-1)?.detail).toContain(old.peers.includes(e.id) ? 'old' : 'none of the 4 members');
    await world.run(60 * SECOND_MS);
    for (const node of [a, b, c, d]) expect(node.peers).not.toContain(e.id);
  });
});

describe('a node that died before the queried node started', () => {
  let again: SimNode;
  beforeEach(async () => {
    world.kill(e);
    await world.run(10 * SECOND_MS);
    world.kill(b);
    again = world.startNode({ id: b.id, address: b.address, seeds: [a.address] });
    await world.run(10 * SECOND_MS);
    expect([again.core.cluster.members.get(e.id), a.core.cluster.members.replicaCount()]).toEqual([undefined, 5]);
  });

  test('is listed, and can be removed everywhere', async () => {
    const nodes = again.core.operations.nodes();
    const node = again.core.operations.node(e.id);
    expect((await nodes).map(({ id, state }) => `${id} ${state}`)).toEqual([
      ...['n2 alive', 'n1 alive', 'n3 alive', 'n4 alive', 'n5 dead'],
    ]);
    expect(await node).toMatchObject({ id: e.id, state: 'dead', address: e.address });
    expect(await remove(again, e)).toMatchObject({ kind: 'accepted' });
    await world.run(5 * SECOND_MS);
    for (const other of [a, c, d, again]) {
      expect([operationsOf(other), other.core.cluster.members.replicaCount()]).toEqual([[['remove', e.id, 'done']], 4]);
    }
    expect(await remove(again, e)).toEqual({ kind: 'already-removed' });
  });
});

test('a recently started node also refuses a removal that would break the quorum', async () => {
  world = new World(8);
  const config = { replication: 5 };
  const first = world.startNode({ config });
  const others = [1, 2, 3, 4].map(() => world.startNode({ config, seeds: [first.address] }));
  await world.run(5 * SECOND_MS);
  for (const node of others) world.kill(node);
  await world.run(10 * SECOND_MS);
  const again = world.startNode({ id: 'n2', address: others[0]?.address, config, seeds: [first.address] });
  await world.run(10 * SECOND_MS);
  for (const node of [first, again]) {
    expect(await remove(node, others[3] as SimNode)).toMatchObject({ kind: 'below-quorum', live: 2, needed: 3 });
  }
});

describe('an unresponsive node', () => {
  const stepsOf = (node: SimNode) => node.core.operations.all().flatMap(({ steps }) => steps.map((s) => s.detail));

  test('is not removed without force if it was only paused', async () => {
    for (const pauseMs of [1500, 3000, 6000]) {
      world.stall(e, pauseMs);
      expect(await remove(a, e)).toMatchObject({ kind: 'accepted' });
      await world.run(10 * SECOND_MS);
      expect([operationsOf(a), e.core.state.now.removal]).toEqual([[['remove', e.id, 'failed']], undefined]);
      expect(stepsOf(a)).toEqual([
        expect.stringMatching(/^(available|slow): .* use --force \(force=true in the API\) to remove it anyway$/),
      ]);
      for (const node of [a, b, c, d]) expect(node.peers).toContain(e.id);
    }
  });

  test('is removed once it is declared dead, and the operation reports that it is waiting until then', async () => {
    world.cutPower(e);
    expect(await remove(a, e)).toMatchObject({ kind: 'accepted' });
    await world.run(3 * SECOND_MS);
    expect(stepsOf(b)).toEqual([
      expect.stringContaining('waiting for the node to answer or be marked dead: it is not answering'),
    ]);
    await world.run(12 * SECOND_MS);
    expect(operationsOf(d)).toEqual([['remove', e.id, 'done']]);
  });
});

describe('a removal is refused', () => {
  test('for a node that answers, unless forced; after a forced removal, the node reports who removed it', async () => {
    expect(await remove(a, e)).toMatchObject({ kind: 'alive', detail: expect.stringContaining('available') });
    expect(e.core.state.now.removal).toBeUndefined();
    expect(await remove(a, e, true)).toMatchObject({ kind: 'accepted' });
    await world.run(5 * SECOND_MS);
    expect(e.core.state.now.removal?.by).toBe(a.id);
    for (const node of [a, b, c, d]) expect(node.peers).not.toContain(e.id);
    expect(operationsOf(d)).toEqual([['remove', e.id, 'done']]);
    expect(await remove(e, a, true)).toEqual({ kind: 'outside' });
  });

  test('for a node that the quorum needs, with the live and required counts', async () => {
    for (const node of [b, c, d, e]) world.kill(node);
    await world.run(30 * SECOND_MS);
    expect(await remove(a, e)).toEqual({ kind: 'below-quorum', enclave: 'default', unit: 'voter', live: 1, needed: 3 });
  });

  test('for the node itself and for an unknown node', async () => {
    expect(await remove(a, a)).toEqual({ kind: 'self' });
    expect(await a.core.operations.remove('nobody', { force: true })).toEqual({ kind: 'unknown' });
  });
});
