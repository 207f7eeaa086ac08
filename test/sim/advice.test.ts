import { describe, expect, test } from 'vitest';
import { viewOf } from '../../src/api/status/cluster-view.js';
import { reportOf } from '../../src/api/status/own-report.js';
import { STALLED_AFTER_MS } from '../../src/gossip/peers/stalls.js';
import { stopWarning } from '../../src/operations/assessment.js';
import { SimManagers } from './world/managers.js';
import { type NodeOptions, SimDisk, type SimNode } from './world/node.js';
import { ALL_WORK, NONE_WORK, NOTICED_S, OperatedSite } from './world/operated-site.js';

async function cluster(size: number, config?: NodeOptions['config']) {
  const site = new OperatedSite();
  return { site, ...(await site.startCluster(size, config)) };
}

describe.each([3, 5, 9])('with %i nodes, the advice restores health', (size) => {
  const total = Math.min(size, 7);
  const needed = (total + 1) / 2;

  test('after as many voters have failed as the status allows', async () => {
    const { site, most, asked } = await cluster(size);
    const voters = { total, live: total, needed, may_fail: most.length - 1 };
    expect(await site.status(asked)).toMatchObject({ state: 'healthy', voters });
    await site.kill(most.slice(1));
    expect((await site.status(asked)).text).toMatch(/^degraded: .*; writes still work.*--dead"$/);
    expect(await site.calls(asked)).toEqual(ALL_WORK);
    await site.follow(asked);
    await site.expectHealthy(0);
  });

  test.each(['a restart', 'the command', 'the command and "begin"'])('without most voters, by %s', async (way) => {
    const { site, most, asked } = await cluster(size);
    await site.kill(most);
    const { text, voters } = await site.status(asked);
    expect(text).toMatch(
      /^no quorum: .*202, and locks, counters, queues, deletes, conditional writes and quorum reads fail; the clients' default reads and writes fail\. restart the missing.*granted twice$/,
    );
    expect(voters).toEqual({ total, live: needed - 1, needed, may_fail: 0 });
    expect(await site.calls(asked)).toEqual(NONE_WORK);
    const refusal = await site.result(asked.core.operations.remove(most[0].id, { force: false }));
    expect(refusal).toMatchObject({ unit: 'voter', live: needed - 1, needed });
    if (way === 'a restart') for (const node of most) site.restart(node);
    else await site.follow(asked);
    if (!way.includes('begin')) return site.expectHealthy();
    await site.follow(asked);
    await site.expectHealthy(0);
  });

  test('if a low --replication keeps plain writes working', async () => {
    const { site, most, asked } = await cluster(size, { replication: 1 });
    await site.kill(most);
    expect((await site.status(asked)).text).toMatch(
      /^degraded: .*still work, but locks, counters, queues, deletes, conditional writes and quorum reads fail/,
    );
    expect(await site.calls(asked)).toEqual({ ...NONE_WORK, write: 201 });
    await site.follow(asked);
    await site.expectHealthy();
  });

  test.each(['old', 'new'])('if other nodes have the addresses of most voters, on the %s node', async (which) => {
    const { site, most, asked } = await cluster(size);
    await site.kill(most);
    const [heir] = most.map(({ id, address }) =>
      site.world.startNode({ id: `new-${id}`, address, seeds: [asked.address], disk: new SimDisk() }),
    );
    await site.run(NOTICED_S);
    await site.follow(which === 'old' ? asked : (heir as SimNode));
    await site.expectHealthy();
  });

  test('on a node that never met the missing voters', async () => {
    const { site, most, asked } = await cluster(size);
    await site.kill(most);
    const late = site.start('late', 20, { seeds: [asked.address] });
    await site.run(NOTICED_S);
    await site.follow(late);
    await site.expectHealthy();
  });

  test('on a node of another enclave', async () => {
    const { site, most, asked } = await cluster(size);
    const [other] = await site.startAll('lab', [20, 21, 22], () => ({ seeds: [asked.address], enclave: 'lab' }));
    await site.run(15);
    await site.kill(most);
    expect((await site.status(other as SimNode)).text).toContain('outside enclave default');
    await site.follow(other as SimNode);
    await site.expectHealthy();
  });

  test('if most voters have restarted in another enclave', async () => {
    const { site, most, asked } = await cluster(size);
    await site.kill(most);
    for (const { id, address } of most) site.world.startNode({ id, address, seeds: [asked.address], enclave: 'lab' });
    await site.run(NOTICED_S);
    await site.follow(asked);
    await site.expectHealthy();
  });

  test('on a node that is not ready because it alone returned from a power cut', async () => {
    const { site, asked } = await cluster(size);
    await site.kill(site.world.nodes);
    const back = site.restart(asked);
    await site.run(NOTICED_S);
    expect((await site.status(back)).state).toBe('not ready');
    await site.follow(back);
    await site.expectHealthy();
  });

  test('on a removed node', async () => {
    const { site, most, asked } = await cluster(size);
    await site.result(most[0].core.operations.remove(asked.id, { force: true }));
    await site.run(15);
    expect((await site.status(asked)).text).toMatch(/^removed: .*restart it to rejoin/);
    await site.stop(asked);
    site.restart(asked);
    await site.expectHealthy();
  });

  // The simulated network has no MTU, so the test reports the timeouts itself.
  test('on a stalled node, once transfers pass again', async () => {
    const { site, most, asked } = await cluster(size);
    const { stalls } = asked.core.cluster.repair;
    const isStalled = () => {
      stalls.failed(most[0].id);
      return stalls.report !== undefined;
    };
    await site.world.runUntil(isStalled, 20 * STALLED_AFTER_MS);
    expect(viewOf(asked.core, reportOf(asked.core), { answerOf: () => undefined }).assessment).toEqual({
      state: 'stalled',
      detail: expect.stringContaining('check the MTU'),
    });
    await site.expectHealthy(125);
  });
});

test.each([9, 12])('healing restores %i managers that have lost most voters', async (size) => {
  const site = new OperatedSite();
  const managers = new SimManagers(site.world, { size });
  await managers.start();
  await site.run(15);
  const { most } = site.sides();
  expect(most).toHaveLength(4);
  await site.kill(most);
  expect(await site.world.runUntil(() => managers.isComplete, 300_000)).toBe(true);
  await site.expectHealthy();
});

test.each([
  [3, 1, {}, 201, /a single copy/],
  [3, 1, { replication: 5 }, 202, /202 if you set --replication/],
  [5, 2, {}, 201, /^$/],
  [5, 3, {}, 202, /no quorum/],
  [9, 3, {}, 201, /^$/],
  [9, 4, {}, 202, /no quorum/],
])('`drain` predicts writes with %i nodes, %i dead and options %j', async (size, dead, config, code, warning) => {
  const { site, most, asked } = await cluster(size, config);
  await site.kill(most.slice(0, dead));
  const leaver = site.world.nodes[0] as SimNode;
  const { operations } = leaver.core;
  expect(stopWarning(await site.result(operations.nodes()), leaver.core.cluster.quorums.replication) ?? '').toMatch(
    warning,
  );
  await site.stop(leaver);
  await site.run(15);
  expect(await site.put(asked, 'key')).toBe(code);
  expect((await site.status(asked)).state).toBe(code === 201 ? 'degraded' : 'no quorum');
});

test.each(['a restart', 'the command'])('%s restores health if a node dies before the first list', async (way) => {
  const site = new OperatedSite();
  const start = (machine: number) => site.start(`n${machine}`, machine, { seeds: [1, 2, 3] });
  const [first, ...others] = [1, 2, 3].map(start);
  const hasMet = ({ core }: SimNode) => {
    const member = core.cluster.members.get(first.id);
    return member?.verified && !member.extension.seeking;
  };
  expect(await site.world.runUntil(() => others.every(hasMet), 5000)).toBe(true);
  await site.kill([first]);
  expect((await site.status(others[0])).text).toMatch(/^not ready: .*n1 is down.*restart it, or remove it with/);
  if (way === 'a restart') start(1);
  else await site.follow(others[0]);
  await site.expectHealthy(15);
});
