import { describe, expect, test } from 'vitest';
import { whyNotServing } from '../../src/gossip/state/node-state.js';
import { HELD_IF_ABSENT } from '../support/holds.js';
import { Site } from './world/site.js';

async function cluster(size, { seeds = [1], secret, config, seed } = {}) {
  const site = new Site(secret, seed);
  const machines = Array.from({ length: size }, (_, index) => index + 1);
  const nodes = await site.startAll('n', machines, () => ({ seeds, config }));
  const remove = (node, target, force = false) => site.result(node.core.operations.remove(target.id, { force }));
  return { site, nodes, remove };
}

describe('removing nodes without force during a partition', () => {
  test.each([
    [5, 0],
    [5, 30],
    [4, 30],
  ])('is refused on a side with 2 of %i nodes, %i s into the partition', async (size, seconds) => {
    const { site, nodes, remove } = await cluster(size);
    site.cut([1, 2]);
    await site.run(seconds);
    expect(await remove(nodes[0], nodes[2])).toEqual({
      kind: 'below-quorum',
      enclave: 'default',
      unit: 'voter',
      live: 2,
      needed: 3,
    });
  });

  test('is accepted on the majority side', async () => {
    const { site, nodes, remove } = await cluster(5);
    site.cut([1, 2]);
    await site.run(30);
    for (const target of nodes.slice(0, 2)) expect(await remove(nodes[2], target)).toMatchObject({ kind: 'accepted' });
    await site.put(nodes[0], 'k');
    await site.run(10);
    site.heal();
    await site.run(30);
    expect(nodes.map((node) => whyNotServing(node.core.state.now))).toEqual([
      'removed',
      'removed',
      undefined,
      undefined,
      undefined,
    ]);
    expect([nodes[2].peers, site.holders('k')]).toEqual([['n4', 'n5'], 'n1 n2 n3 n4 n5']);
  });
});

describe('two halves that have removed each other', () => {
  async function split(size, leftSize, options) {
    const { site, nodes, remove } = await cluster(size, options);
    const halves = [nodes.slice(0, leftSize), nodes.slice(leftSize)];
    site.cut(halves[0].map((_, index) => index + 1));
    await site.run(40);
    for (const [side, half] of halves.entries()) {
      for (const [index, target] of halves[1 - side].entries()) await remove(half[index % half.length], target, true);
    }
    await site.run(90);
    expect([await site.put(nodes[0], 'left'), await site.put(nodes.at(-1), 'right')]).toEqual([201, 201]);
    return { site, nodes, remove };
  }

  test.each([
    [2, 1, {}],
    [3, 1, { seeds: [1, 2, 3] }],
    [4, 2, {}],
    [5, 2, { seeds: [1, 2, 3, 4, 5] }],
    [5, 2, { seeds: [1, 2, 3, 4, 5], secret: 'shared', config: { joinPolicy: 'token' } }],
    [12, 5, {}],
  ])('reunite and keep all values: %i nodes, %i on the left, %j', async (size, leftSize, options) => {
    const { site, nodes } = await split(size, leftSize, options);
    site.heal();
    await site.run(20);
    const all = nodes
      .map(({ id }) => id)
      .sort()
      .join(' ');
    expect([site.clusters, site.holders('left'), site.holders('right')]).toEqual([[all], all, all]);
    for (const { core, metrics } of nodes) {
      expect([
        whyNotServing(core.state.now),
        core.cluster.repair.isMerging,
        metrics.value('repram_cluster_splits_total'),
      ]).toEqual([undefined, true, 1]);
    }
    await site.run(120);
    expect([site.clusters, nodes[0].core.cluster.repair.isMerging]).toEqual([[all], false]);
  });

  // The seed decides whether a probe or a join request crosses first.
  test.each([1, 2, 3, 4])('reunite if one side has restarted with a clock that is behind (seed %i)', async (seed) => {
    const seeds = [1, 2, 3];
    const { site, nodes } = await split(3, 1, { seeds, seed });
    for (const machine of [2, 3]) {
      site.world.jumpClock(nodes[machine - 1], -3_600_000);
      site.world.kill(nodes[machine - 1]);
      site.start(`n${machine}`, machine, { seeds });
      await site.run(20);
    }
    site.heal();
    await site.run(30);
    expect(site.clusters).toEqual(['n1 n2 n3']);
  });

  test('reunite even if their seed is gone', async () => {
    const site = new Site();
    const [seed] = await site.startAll('seed', [9], () => ({}));
    const [left, right] = await site.startAll('n', [1, 2], () => ({ seeds: [9] }));
    await site.stop(seed);
    site.cut([1]);
    await site.run(70);
    site.world.remove(left, right.id);
    site.world.remove(right, left.id);
    await site.run(600);
    site.heal();
    await site.run(20);
    expect(site.clusters).toEqual(['n1 n2']);
  });

  test('grant a lock only once after reuniting', async () => {
    const { site, nodes } = await split(5, 2);
    site.heal();
    await site.run(20);
    const change = {
      key: 'lock',
      condition: HELD_IF_ABSENT,
      value: { bytes: Buffer.from('mine'), ttlSeconds: 60 },
    };
    const outcomes = [];
    for (const node of nodes) outcomes.push((await site.result(node.change(change))).kind);
    expect(outcomes).toEqual(['written', 'unmet', 'unmet', 'unmet', 'unmet']);
  });

  test('accept a new removal after reuniting', async () => {
    const { site, nodes, remove } = await split(5, 2);
    site.heal();
    await site.run(20);
    site.world.kill(nodes[4]);
    await site.run(5);
    expect(await remove(nodes[0], nodes[4])).toMatchObject({ kind: 'accepted' });
    await site.run(10);
    expect(nodes.slice(0, 4).map((node) => node.core.cluster.members.replicaCount())).toEqual([4, 4, 4, 4]);
  });
});
