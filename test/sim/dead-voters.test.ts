import { describe, expect, onTestFinished, test, vi } from 'vitest';
import { DecisionCopier } from '../../src/consensus/learning/decision-copier.js';
import { DROP_AFTER_MS } from '../../src/consensus/list/candidate-picker.js';
import { HELD_IF_ABSENT } from '../support/holds.js';
import { SimDisk, type SimNode } from './world/node.js';
import { NodeLog } from './world/node-log.js';
import { ALL_WORK, NONE_WORK, OperatedSite } from './world/operated-site.js';
import { isReady } from './world/site.js';

const DROP_AFTER_S = DROP_AFTER_MS / 1000;
const AUTOMATIC = { removeDeadAfterMs: 60_000 };

async function cluster(size: number, config = {}) {
  const site = new OperatedSite();
  await site.startCluster(size, config);
  const [first, ...others] = site.world.nodes as [SimNode, ...SimNode[]];
  return { site, first, others };
}

const seatsOf = ({ core }: SimNode) => core.cluster.listChanger.report.seats;
const removedBy = ({ core }: SimNode) => core.cluster.members.tombstones.all().map(({ id }) => id);

describe('while a majority runs', () => {
  test.each([
    { size: 5, dead: 2, seats: 3 },
    { size: 7, dead: 3, seats: 4 },
    { size: 5, dead: 1, seats: 4 },
  ])('a list of $size drops $dead dead voters, and survives another failure', async ({ size, dead, seats }) => {
    const { site, first, others } = await cluster(size);
    await site.kill(others.slice(0, dead));
    expect(seatsOf(first)).toBe(size);
    await site.run(DROP_AFTER_S);
    expect(seatsOf(first)).toBe(seats);
    await site.kill(others.slice(dead, dead + 1));
    expect(await site.calls(first)).toEqual(ALL_WORK);
    for (const node of others.slice(0, dead + 1)) site.restart(node);
    await site.expectHealthy(20);
    expect(seatsOf(first)).toBe(size);
  });

  test('a list of three keeps its dead voter, even with --remove-dead-after', async () => {
    const { site, first, others } = await cluster(3, AUTOMATIC);
    await site.kill(others.slice(1));
    await site.run(2 * DROP_AFTER_S);
    expect([seatsOf(first), removedBy(first)]).toEqual([3, []]);
  });

  test('the minority of a long partition drops nobody, and gets its seats back', async () => {
    const { site, first } = await cluster(5);
    site.cut([1, 2]);
    await site.run(2 * DROP_AFTER_S);
    expect(site.world.nodes.map(seatsOf)).toEqual([5, 5, 3, 3, 3]);
    expect(await site.calls(first)).toEqual(NONE_WORK);
    site.heal();
    await site.expectHealthy();
    expect(seatsOf(first)).toBe(5);
  });
});

describe('after most voters are lost', () => {
  test('new nodes are not ready until the advised removal, which works although no node has met the dead', async () => {
    const { site, first, others } = await cluster(3);
    await site.kill(others);
    const added = await site.startAll('n', [4, 5], () => ({ seeds: [1] }));
    await site.run(60);
    expect([first, ...added].map(isReady)).toEqual([true, false, false]);
    expect((await site.status(added[0] as SimNode)).text).toMatch(/^no quorum: .*--force/);
    await site.stop(first);
    const restarted = site.restart(first);
    await site.run(10);
    await site.follow(restarted);
    expect(site.world.nodes.map(isReady)).toEqual([true, true, true]);
    await site.expectHealthy();
  });

  test.each([2, 3, 5])('--remove-dead-after restores a cluster of %i, but not while a node is alone', async (size) => {
    const { site, first, others } = await cluster(size, AUTOMATIC);
    await site.put(first, 'kept');
    await site.kill(others);
    await site.run(300);
    expect(removedBy(first)).toEqual([]);
    site.start('new', 9, { seeds: [1], config: AUTOMATIC });
    await site.expectHealthy(110);
    expect(site.holders('kept')).toBe('n1 new');
  });

  test('--remove-dead-after waits for its time', async () => {
    const { site, first, others } = await cluster(5, AUTOMATIC);
    await site.kill(others.slice(1));
    await site.run(20);
    expect(removedBy(first)).toEqual([]);
    await site.run(15);
    expect(removedBy(first).sort()).toEqual(['n3', 'n4', 'n5']);
  });

  test('--remove-dead-after ends the wait of a node that remembers the dead', async () => {
    const { site, first, others } = await cluster(2, AUTOMATIC);
    await site.kill([first, ...others]);
    site.restart(first);
    site.start('new', 9, { seeds: [1], config: AUTOMATIC, disk: new SimDisk() });
    await site.expectHealthy(150);
  });

  test.each([
    [4, 100],
    [5, 100],
    [5, 400],
    [7, 100],
  ])('--remove-dead-after loses none of %i nodes in a partition of %i s', async (size, seconds) => {
    const { site, first, others } = await cluster(size, AUTOMATIC);
    site.cut([1, 2]);
    await site.run(seconds);
    expect([await site.put(first, 'left'), await site.put(others.at(-1) as SimNode, 'right')]).toEqual([201, 201]);
    site.heal();
    await site.expectHealthy(120);
    expect(site.clusters).toEqual([site.holders('left')]);
    expect(site.clusters).toEqual([site.holders('right')]);
    expect(seatsOf(first)).toBe(size);
  });
});

describe('an automatic removal is undone', () => {
  test.each([1, 3])('if %i of the removed nodes restarted during the partition', async (count) => {
    const { site, others } = await cluster(5, AUTOMATIC);
    site.cut([1, 2]);
    for (const node of others.slice(-count)) {
      site.world.kill(node);
      site.restart(node);
      await site.run(15);
    }
    await site.run(100);
    site.heal();
    await site.expectHealthy(120);
    expect(site.clusters).toEqual(['n1 n2 n3 n4 n5']);
  });

  test('if another node took it over', async () => {
    const { site, first, others } = await cluster(7, AUTOMATIC);
    site.cut([1, 2, 3]);
    expect(await site.world.runUntil(() => others[0].core.operations.all().length > 0, 120_000)).toBe(true);
    await site.kill([first]);
    expect(others[0].core.cluster.members.tombstones.all().filter(({ isAutomatic }) => !isAutomatic)).toEqual([]);
    site.heal();
    site.restart(first);
    await site.expectHealthy(120);
    expect(site.clusters).toEqual(['n1 n2 n3 n4 n5 n6 n7']);
  });
});

test('a forced removal makes an automatic one final', async () => {
  const { site, first } = await cluster(5, AUTOMATIC);
  site.cut([1, 2]);
  await site.run(100);
  const answers = [false, true].map((force) => first.core.operations.remove('n5', { force }));
  await site.run(10);
  expect(await Promise.all(answers)).toMatchObject([{ kind: 'already-removed' }, { kind: 'accepted' }]);
  site.heal();
  await site.run(120);
  expect(
    first.core.cluster.members
      .live()
      .map(({ id }) => id)
      .sort(),
  ).toEqual(['n2', 'n3', 'n4']);
  expect(await site.calls(first)).toEqual(ALL_WORK);
});

test('the log reports a changed voter list only if other nodes vote', async () => {
  const { site, first, others } = await cluster(3);
  const info = vi.spyOn(NodeLog.prototype, 'info');
  onTestFinished(() => info.mockRestore());
  const count = (text) => info.mock.calls.filter(([message]) => message === text).length;
  const { number } = first.core.cluster.voterTable.list;
  const value = { bytes: new Uint8Array(1), ttlSeconds: 80_000 };
  void first.core.cluster.calls.change({ key: 'raises the TTL limit', condition: HELD_IF_ABSENT, value });
  await site.run(5);
  expect(first.core.cluster.voterTable.list.number).toBeGreaterThan(number);
  expect(count('voter list changed')).toBe(0);
  site.world.kill(others[0]);
  site.restart(others[0]);
  await site.run(20);
  expect(count('restarted voters have rejoined')).toBeGreaterThanOrEqual(2);
  info.mockClear();
  await site.stop(others[1]);
  expect(count('voter list changed')).toBeGreaterThanOrEqual(2);
});

test("an old tombstone doesn't force a removal that another node takes over", async () => {
  const { site, first, others } = await cluster(5);
  await site.kill([others[3]]);
  void others[2].core.operations.remove('n5', { force: false });
  await site.run(10);
  site.restart(others[3]);
  await site.expectHealthy();
  await site.kill([others[2]]);
  const { operations } = first.core.cluster;
  const [done] = operations.all();
  operations.set({ ...done, state: 'running', steps: [], revision: done.revision + 1, beganMs: done.beganMs + 1 });
  await site.run(30);
  expect(operations.get(done.id).state).toBe('failed');
  expect(first.core.cluster.members.get('n5').state).toBe('alive');
});

test('a new voter logs which voters it waits for', async () => {
  const { site } = await cluster(3);
  const warn = vi.spyOn(NodeLog.prototype, 'warn');
  vi.spyOn(DecisionCopier.prototype, 'decisions').mockResolvedValue(undefined);
  onTestFinished(() => void vi.restoreAllMocks());
  site.start('n4', 4, { seeds: [1] });
  await site.run(120);
  const fields = { voters: expect.stringContaining('n1') };
  expect(warn).toHaveBeenCalledWith(expect.stringMatching(/^waiting for unreachable voters/), fields);
});
