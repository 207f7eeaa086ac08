import { describe, expect, test, vi } from 'vitest';
import { FULL_BUDGETS } from '../../src/ports/budgets.js';
import { MAX_VOTE_PAUSE_MS } from '../../src/wire/votes.js';
import { adding, cluster, counting, times } from './world/job-cluster.js';
import { runInBursts } from './world/slowness.js';

function useUpBudget({ core }) {
  vi.spyOn(core.cluster.voteBudget, 'hasRoom').mockReturnValue(false);
  vi.spyOn(core.cluster.voteBudget, 'pauseMs', 'get').mockReturnValue(MAX_VOTE_PAUSE_MS);
}

test.each([
  ['all voters have', [1, 2, 3]],
  ["the proposer's peers have", [2, 3]],
])('if %s a small budget, a burst of deletes slows down, and no call fails', async (_, small) => {
  const budgets = { ...FULL_BUDGETS, votes: 300_000 };
  const { site, nodes, run } = await cluster(3, (at) => ({
    maxStorageBytes: 200_000,
    ...(small.includes(at) && { budgets }),
  }));
  const [node] = nodes;
  const increment = async (at) => (await run({ ...counting({ ttlSeconds: 600 }), key: `counter${at}` })).kind;
  const counted = [];
  for (let at = 0; at < 20; at++) counted.push(await increment(at));
  await site.run(16);
  const keys = [];
  while ((await site.put(node, `k${keys.length}`)) === 201) keys.push(`k${keys.length}`);

  const outcomes = new Set();
  const deleting = times(16, async () => {
    while (keys.length > 0) outcomes.add((await node.core.cluster.calls.delete(keys.pop())).kind);
  });
  for (const [at, kind] of counted.entries()) {
    await site.run(1);
    expect(await increment(at)).toBe(kind);
    expect(nodes[1].core.cluster.voteBudget.ownBytes).toBeLessThan(budgets.votes);
  }
  await site.result(Promise.all(deleting));
  expect([...outcomes]).toEqual(['deleted']);
});

test('a call that fails for an exhausted budget says so, unless the majority is gone too', async () => {
  const { site, nodes, run } = await cluster(3);
  const child = site.start('child', 4, { seeds: [1], config: { inbound: 'false' } });
  await site.run(5);
  for (const node of nodes) useUpBudget(node);
  const claim = ({ core }, untilMs) =>
    site.result(core.cluster.calls.writeIf('k', Buffer.from('x'), 60, { ifNoneMatch: '*' }, untilMs));
  const busy = { kind: 'undecided', why: expect.stringContaining('budget for vote records') };
  for (const node of [...nodes, child])
    expect([await claim(node), await run(counting(), node), await run(adding('a'), node)]).toMatchObject([
      busy,
      busy,
      busy,
    ]);
  const startMs = site.world.elapsedMs;
  expect(await claim(nodes[0], nodes[0].core.clock.clusterMs() + 1000)).toEqual(busy);
  expect(site.world.elapsedMs - startMs).toBeLessThan(1500);
  site.cut([1]);
  expect(await claim(nodes[0])).toEqual({ kind: 'undecided', why: expect.stringContaining('no majority') });
});

describe('if one voter has no budget left', () => {
  async function setUp() {
    const { site, nodes } = await cluster(3);
    const claim = async ({ core }, key) =>
      (await core.cluster.calls.writeIf(key, Buffer.from('x'), 60, { ifNoneMatch: '*' })).kind;
    expect(await site.result(claim(nodes[0], 'first'))).toBe('written');
    useUpBudget(nodes[2]);
    return { site, others: nodes.slice(0, 2), claim };
  }

  test('calls go on after another voter has answered late', async () => {
    const { site, others, claim } = await setUp();
    for (const [proposer, late] of [others, others.toReversed()]) {
      const startMs = site.world.elapsedMs;
      site.world.stall(late, 300);
      for (const key of times(5, (at) => `${proposer.id}/${at}`))
        expect(await site.result(claim(proposer, key))).toBe('written');
      expect(site.world.elapsedMs - startMs).toBeLessThan(1000);
    }
  });

  test('no call fails while the other voters are overloaded', async () => {
    const { site, others, claim } = await setUp();
    const rng = site.world.fork('pauses');
    for (const node of others) runInBursts(site.world, node, 30, () => 1 + rng.next() * 300);
    const calls = [];
    for (let at = 0; at < 1000; at++) {
      calls.push(claim(others[at % 2], `k${at}`));
      await site.run(0.01);
    }
    expect(new Set(await site.result(Promise.all(calls)))).toEqual(new Set(['written']));
  });
});
