import { expect, test, vi } from 'vitest';
import { assessmentLogOf } from '../../src/api/status/assessment-log.js';
import { viewOf } from '../../src/api/status/cluster-view.js';
import { assess } from '../../src/operations/assessment.js';
import { expiryReport } from '../../src/operations/expiries.js';
import { nextNode } from '../../src/operations/rollout.js';
import { RecordingLog } from '../support/ports.js';
import { cluster } from './world/job-cluster.js';
import type { SimNode } from './world/node.js';
import { startMany, World } from './world/world.js';

const SETTLED_MS = 15_000;

test('after two machines are replaced, old and new nodes agree on the state until the dead ones are removed', async () => {
  const world = new World(3);
  const [a, b, c] = (await startMany(world, 3)) as [SimNode, SimNode, SimNode];
  const result = <T>(pending: Promise<T>) => world.run(SETTLED_MS).then(() => pending);
  const replace = async (node: SimNode) => {
    world.kill(node);
    await world.run(SETTLED_MS);
    return result(Promise.resolve(world.startNode({ seeds: [a.address] })));
  };
  /** Returns what `status` and the page show, and what `next` says. */
  const said = async ({ core }: SimNode) => {
    const nodes = await result(core.operations.nodes());
    const answerOf = (id: string) => nodes.find((node) => node.id === id)?.answer;
    const { state, detail } = viewOf(core, {}, { answerOf }).assessment;
    return [`${state}: ${detail}`, nextNode(nodes, [], core.cluster.quorums.replication).detail];
  };
  await replace(b);
  const newest = await replace(c);

  const degraded = 'degraded: n2 and n3 are down; writes still work';
  for (const node of [a, newest]) {
    expect(await said(node)).toEqual([degraded, expect.stringContaining(degraded)]);
    expect(await result(node.core.cluster.calls.read('k'))).toMatchObject({ kind: 'absent' });
  }

  for (const { id } of [b, c]) await result(newest.core.operations.remove(id, { force: false }));
  for (const node of [a, newest]) {
    expect(await said(node)).toEqual(['healthy: all 3 nodes are up', 'all 3 nodes are ready']);
    expect(await result(node.core.cluster.calls.read('k'))).toMatchObject({ kind: 'absent' });
  }
});

test('the small side of a partition neither advises nor allows removing the other side', async () => {
  const world = new World(3);
  const nodes = await startMany(world, 5);
  const small = nodes.slice(0, 2);
  const large = nodes.slice(2);
  world.network.partition([small, large].map((side) => side.map(({ address }) => world.network.machineAt(address))));
  await world.run(4 * SETTLED_MS);
  const { core } = small[0] as SimNode;
  expect(viewOf(core, {}, { answerOf: () => undefined }).assessment.advice).toContain('may be cut off');
  for (const { id } of large) {
    const answer = core.operations.remove(id, { force: false });
    await world.run(SETTLED_MS);
    expect(await answer).toMatchObject({ kind: 'below-quorum' });
  }
});

test('the status names a node that has announced a stall, if its own report is overdue', async () => {
  const world = new World(3);
  const [asked, slow] = (await startMany(world, 3)) as [SimNode, SimNode, SimNode];
  vi.spyOn(slow.core.cluster.lag, 'isStalling', 'get').mockReturnValue(true);
  await world.run(SETTLED_MS);
  const detail = (isOverdue: boolean) =>
    viewOf(asked.core, {}, { answerOf: () => undefined, isOverdue: () => isOverdue }).assessment.detail;
  expect([true, false].map(detail)).toEqual(['n2 is stalling repeatedly; writes still work', 'all 3 nodes are up']);
});

test('an attached node is degraded while its own parent stalls', () => {
  const node = { enclave: 'default', state: 'alive' } as const;
  const members = [{ ...node, id: 'slow', isSelf: false, answer: { lagging: true } }];
  const stateUnder = (parent: string) =>
    assess([{ ...node, id: 'child', isSelf: true }], 3, { parent, isCutOff: false, members }).state;
  expect(['slow', 'other'].map(stateUnder)).toEqual(['degraded', 'healthy']);
});

test('an attached node on an open network believes only the notices of roots and its parent', async () => {
  const { site, nodes } = await cluster(3);
  const { core } = site.start('child', 4, { seeds: [1], config: { inbound: 'false' } });
  await site.run(3);
  const answerOf = () => ({ expiring: [{ what: 'certificate', seconds: 60 }] });
  const believed = () => expiryReport(viewOf(core, {}, { answerOf }).believed).items[0].nodes.toSorted();
  expect(believed()).toHaveLength(3);
  const { parent } = core.tree.transient.status;
  const root = nodes.map((node) => node.core.self).find(({ id }) => id !== parent.id);
  core.cluster.members.roots.setList({ roots: [root.address], expiresS: 2 ** 32 });
  expect(believed()).toEqual([parent.id, root.id].sort());
});

test('a calm node logs a lost quorum within seconds', async () => {
  const world = new World(3);
  const log = new RecordingLog();
  const [{ core }, ...others] = (await startMany(world, 3)) as [SimNode, SimNode, SimNode];
  await world.run(SETTLED_MS);
  assessmentLogOf({ clock: core.clock, log }, core).start();
  await world.run(3000);
  for (const node of others) world.kill(node);
  await world.run(10_000);
  expect(log.lines.at(-1)).toMatchObject({ level: 'warn', fields: { state: 'no quorum' } });
});
