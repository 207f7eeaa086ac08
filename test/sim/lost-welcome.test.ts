import { describe, expect, test } from 'vitest';
import { mergeWith } from '../../src/operations/merge.js';
import type { SimNode } from './world/node.js';
import { at, isReady, Site } from './world/site.js';

/** Resets the connection of the first join request that admits a node. Returns a check for whether that has happened. */
function loseWelcome({ world: { network } }: Site, joiner: SimNode): () => boolean {
  const carry = network.carry.bind(network);
  let isLost = false;
  // A ping that arrives during the attempt would replace the welcome, so the joiner gets no requests until then.
  const nowhere = at(30);
  network.carry = (from, asker, to, request, done, connection) => {
    const filtered: typeof done = (result) => {
      if (isLost || request.path !== '/v1/bootstrap' || !('answer' in result)) return done(result);
      // Only an answer that admits the node has the cluster time.
      isLost = Buffer.from(result.answer.body).includes('"at":');
      done(isLost ? { failure: { kind: 'reset' } } : result);
    };
    if (!isLost && to.host === joiner.address.host) return carry(from, asker, nowhere, request, done);
    return carry(from, asker, to, request, from === joiner.machine ? filtered : done, connection);
  };
  return () => isLost;
}

async function expectJoin(site: Site, joiner: SimNode): Promise<void> {
  expect(await site.world.runUntil(loseWelcome(site, joiner), 60_000)).toBe(true);
  const hasJoined = (): boolean => site.world.nodes.every((node) => node.peers.length === 2 && isReady(node));
  expect(await site.world.runUntil(hasJoined, 10_000)).toBe(true);
  expect(site.clusters).toEqual(['a1 a2 b3']);
  expect(await site.put(joiner, 'key')).toBe(201);
}

describe('if the answer that admits a node is lost', () => {
  test('a new node still joins', async () => {
    const site = new Site();
    await site.startAll('a', [1, 2], () => ({ seeds: [1, 2] }));
    await expectJoin(site, site.start('b3', 3, { seeds: [1] }));
  });

  test('one merge command is still enough', async () => {
    const site = new Site();
    await site.startAll('a', [1, 2], () => ({ seeds: [1, 2] }));
    const [joiner] = await site.startAll('b', [3, 4], () => ({ seeds: [3, 4] }));
    const isLost = loseWelcome(site, joiner);
    expect(await site.result(mergeWith(joiner.core, at(1)))).toMatchObject({ kind: 'merged' });
    await site.run(25);
    expect([isLost(), site.clusters]).toEqual([true, ['a1 a2 b3 b4']]);
  });

  test('a node that has started a provisional cluster still joins', async () => {
    const site = new Site();
    const joiner = site.start('b3', 3, { seeds: [1], config: { startAlone: true } });
    expect(await site.world.runUntil(() => joiner.core.state.now.cluster === 'provisional', 60_000)).toBe(true);
    // Refuse connections, so that no earlier attempt is still open.
    const { network } = site.world;
    network.partition([[joiner.machine], [network.machineAt(at(1)), network.machineAt(at(2))]], 'refused');
    await site.startAll('a', [1, 2], () => ({ seeds: [1, 2] }));
    expect(site.clusters).toEqual(['a1 a2', 'b3']);
    site.heal();
    await expectJoin(site, joiner);
  });
});
