import { expect, test } from 'vitest';
import { adding, cluster, newId, queue, taking, taskIn, times } from './world/job-cluster.js';

const SLOTS = 4;

async function queueOf(ids, maxAttempts) {
  const { site, nodes, run, take } = await cluster(1);
  for (const id of ids) await run(adding(id, { maxAttempts }));
  /** Starts a new worker, which dies if `dies` says so. Returns the ids of the tasks that it got at once. */
  const work = async (dies) => {
    const worker = newId();
    const calls = times(SLOTS, () => taking(2, `${worker}--${newId()}`));
    const takes = calls.map(async (call) => taskIn(await nodes[0].core.jobs.run(call), call));
    const tasks = (await site.result(Promise.all(takes))).filter(Boolean);
    if (!tasks.some(dies)) for (const { id, leaseId } of tasks) await run({ kind: 'done', queue, id, leaseId });
    await site.run(3);
    return tasks.map(({ id }) => id);
  };
  /** Works until the queue is empty. Returns the ids of the tasks that were set aside. */
  const drain = async () => {
    while ((await run({ kind: 'stats', queue })).waiting > 0) await work(({ id }) => id.startsWith('deadly'));
    return (await run({ kind: 'aside', queue })).tasks.map(({ id }) => id);
  };
  return { run, take, work, drain };
}

test.each([2, 3, 4, 5, 9])('a task that kills its worker %i times is the only one to be set aside', async (most) => {
  const { drain } = await queueOf(['a', 'deadly', 'b', 'c', 'd', 'e'], most);
  expect(await drain()).toEqual(['deadly']);
});

test.each([1, 2, 3])('a neighbour that has already failed %i times is not set aside', async (failures) => {
  const { run, take, drain } = await queueOf(['a', 'deadly', 'b'], 5);
  for (let failed = 0; failed < failures; failed++)
    await run({ kind: 'retry', queue, id: 'a', leaseId: (await take()).leaseId, delayMs: 0 });
  expect(await drain()).toEqual(['deadly']);
});

test("a second deadly task doesn't set the neighbours of the first aside", async () => {
  const { drain } = await queueOf(['a', 'deadly', 'b', 'c', 'deadly2', 'd'], 5);
  expect(await drain()).toEqual(['deadly', 'deadly2']);
});

test.each([
  [1, 1, 'e'],
  [2, 1, 'ae'],
  [3, 1, 'abcd'],
  [3, 2, 'ae'],
  [5, 2, 'abcd'],
  [5, 3, 'ae'],
])('with %i attempts and %i kills, the next worker gets the tasks %s', async (maxAttempts, kills, ids) => {
  const { work } = await queueOf([...'abcde'], maxAttempts);
  for (let killed = 0; killed < kills; killed++) await work(() => true);
  expect(await work(() => false)).toEqual([...ids]);
});
