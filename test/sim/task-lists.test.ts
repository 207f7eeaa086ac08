import { describe, expect, onTestFinished, test, vi } from 'vitest';
import type { NewTask } from '../../src/client/types.js';
import { type JobOutcome, OVERLOADED, UNKNOWN } from '../../src/jobs/calls.js';
import { Draft } from '../../src/jobs/log/draft.js';
import { Queues } from '../../src/jobs/queues/queues.js';
import { running, SimCluster } from './scenarios/cluster.js';
import { recovered } from './scenarios/jobs/jobs.js';
import { Program } from './scenarios/programs/program.js';
import { finish } from './scenarios/programs/programs.js';
import { times } from './world/job-cluster.js';
import { World } from './world/world.js';

const VALUES = times(8, String);
const GENERATED: NewTask[] = VALUES.map((value) => ({ value }));
const NAMED: NewTask[] = VALUES.map((value) => ({ value, id: `a/à ${value}` }));
/** Needs several segments. */
const LARGE: NewTask[] = VALUES.map((value) => ({ value: value.padEnd(20_000) }));

/** The producer uses the second of three voters. The worker uses the third. */
async function setUp() {
  const world = new World(1);
  const cluster = await running(new SimCluster(world), 3);
  await recovered(cluster);
  const { voters } = cluster.members[0].core.cluster.listChanger.list;
  const seats = voters.map(({ id }) => cluster.seats.find((seat) => seat.id === id));
  const program = new Program(cluster, 'program');
  program.onWarning = () => undefined;
  const producer = program.connect([seats[1], seats[2], seats[0]]).queue('jobs');
  const worker = program.connect([seats[2]]).queue('jobs');
  async function result<Result>(promise: Promise<Result>): Promise<Result> {
    await finish(world, promise);
    return promise;
  }
  async function work(count: number): Promise<string[]> {
    const started: string[] = [];
    while (started.length < count) {
      const task = await worker.take({ wait: 20 });
      started.push(task.text().trimEnd());
      await task.done();
    }
    return started;
  }
  async function list(): Promise<string[]> {
    const listed: string[] = [];
    for await (const task of worker.listTasks()) listed.push(task.text().trimEnd());
    return listed;
  }
  return { world, cluster, seats, producer, worker, result, work, list };
}

/** Lets `fail` replace the outcome of each attempt that adds the task, and so of the tasks that share its segment. */
function failAdds(fail: (value: string) => JobOutcome | false | undefined): void {
  const { run } = Queues.prototype;
  const spy = vi.spyOn(Queues.prototype, 'run').mockImplementation(function (this: Queues, call) {
    const adds = (call.kind === 'list' ? call.calls : [call]).filter(({ kind }) => kind === 'add');
    const failure = adds.map(({ data }) => fail(String(Buffer.from(data)).trimEnd())).find(Boolean);
    return failure ? Promise.resolve(failure) : run.call(this, call);
  });
  onTestFinished(() => spy.mockRestore());
}

describe.each([
  ['generated ids', GENERATED],
  ['own ids', NAMED],
  ['large tasks', LARGE],
])('a list with %s', (_, tasks) => {
  test.each([
    ['the client', OVERLOADED],
    ['the node', UNKNOWN],
  ])('keeps its order if %s repeats some tasks', async (_, outcome) => {
    const { producer, result, work, list } = await setUp();
    const failing = new Set(['0', '3', '4']);
    failAdds((value) => failing.delete(value) && outcome);
    const [started] = await result(Promise.all([work(8), producer.addMany(tasks)]));
    expect(started).toEqual(VALUES);

    failing.add('1').add('5');
    await result(producer.addMany(tasks).then(() => producer.add('later')));
    expect(await result(list())).toEqual([...VALUES, 'later']);
    expect(await result(work(9))).toEqual([...VALUES, 'later']);
  });

  test.each([
    ['coordinator freezes', 0, ({ world }, { node }) => world.stall(node, 6000)],
    ['coordinator crashes', 0, ({ world }, { node }) => world.kill(node)],
    ['node freezes', 1, ({ world }, { node }) => world.stall(node, 6000)],
    ['node is cut off', 1, (all, seat) => all.world.network.setMachine(all.machine(seat), { path: 'silent' })],
  ])('keeps its order if its %s before a task is repeated', async (_, victim, strike) => {
    const { world, cluster, seats, producer, result, work } = await setUp();
    const failing = new Set(['2']);
    failAdds((value) => {
      if (!failing.delete(value)) return undefined;
      world.after(20, () => strike(cluster, seats[victim]));
      return UNKNOWN;
    });
    await result(producer.addMany(tasks));
    expect(await result(work(8))).toEqual(VALUES);
  });
});

test("a task that is refused for good doesn't hold up its queue", async () => {
  const { world, producer, worker, result, work } = await setUp();
  const { admits } = Draft.prototype;
  const spy = vi.spyOn(Draft.prototype, 'admits').mockImplementation(function (this: Draft, bytes, purpose) {
    return bytes < 20_000 && admits.call(this, bytes, purpose);
  });
  onTestFinished(() => spy.mockRestore());
  const startMs = world.elapsedMs;
  await result(expect(producer.addMany(GENERATED.with(0, LARGE[0]))).rejects.toThrow('1 of 8 tasks were not added'));
  await result(producer.add('later'));
  expect((await result(worker.take()))?.text()).toBe('1');
  expect(await result(work(7))).toEqual([...VALUES.slice(2), 'later']);
  expect(world.elapsedMs - startMs).toBeLessThan(2000);
});

test('a list with one delay starts in order', async () => {
  const { producer, result, work, list } = await setUp();
  await result(producer.addMany(LARGE.map((task) => ({ ...task, delay: 2 }))));
  expect([await result(list()), await result(work(8))]).toEqual([VALUES, VALUES]);
});

test('no task waits for one that is invalid, delayed, a duplicate or done', async () => {
  const { producer, worker, result } = await setUp();
  const odd = [{ ttl: 300, delay: 600 }, { delay: 60 }, { id: 'old' }];
  const tasks = odd.flatMap((options, at) => [{ value: 'odd', ...options }, { value: `${at}` }]);
  await result(producer.add('old', { id: 'old' }));
  await result(expect(producer.addMany(tasks)).rejects.toThrow('1 of 6 tasks were not added'));
  for (const value of ['old', '0', '1', '2']) {
    const task = await result(worker.take());
    expect(task?.text()).toBe(value);
    await result(task.done());
  }
});

test('a new task with an id from a list does not move the rest of that list', async () => {
  const { producer, result, list } = await setUp();
  await result(producer.addMany(NAMED));
  await result(producer.cancel(NAMED[0].id));
  await result(producer.add('again', { id: NAMED[0].id }));
  expect(await result(list())).toEqual([...VALUES.slice(1), 'again']);
});
