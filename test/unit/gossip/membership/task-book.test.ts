import { beforeEach, describe, expect, it } from 'vitest';
import {
  CREATE_TOKENS,
  MAX_TASKS,
  MAX_TOKEN_TTL_MS,
  TASK_MEMORY_MS,
  TaskBook,
} from '../../../../src/gossip/membership/task-book.js';
import { ClusterClock } from '../../../../src/gossip/ports/cluster-clock.js';
import { ReadableMetrics, RecordingLog } from '../../../support/ports.js';
import { VirtualClock } from '../../../support/virtual-clock.js';

let clock: VirtualClock;
let clusterClock: ClusterClock;
let book: TaskBook;

const createBook = () => new TaskBook({ clock: clusterClock, log: new RecordingLog(), metrics: new ReadableMetrics() });

const taskOf = (fields = {}) => ({
  id: 't',
  kind: 'remove',
  target: 'x',
  by: 'b',
  state: 'running',
  steps: [],
  revision: 1,
  beganMs: clock.nowMs(),
  changedMs: clock.nowMs(),
  ...fields,
});

beforeEach(() => {
  clock = new VirtualClock();
  clusterClock = new ClusterClock(clock);
  book = createBook();
});

describe('TaskBook', () => {
  it.each([
    ['accepts a later revision', { revision: 2 }, true],
    ['ignores the same revision', {}, false],
    ['ignores an earlier revision', { revision: 0 }, false],
    ['accepts the same revision from a node with a lower id', { by: 'a' }, true],
    ['ignores the same revision from a node with a higher id', { by: 'c' }, false],
  ])('%s: %j', (_, fields, isTaken) => {
    book.set(taskOf());
    expect(book.set(taskOf(fields))).toBe(isTaken);
    expect(book.get('t')).toEqual(taskOf(isTaken ? fields : {}));
  });

  it('notifies listeners once per change', async () => {
    const heard: number[] = [];
    book.changes.subscribe(({ revision }) => heard.push(revision));
    for (const revision of [1, 2, 2, 1, 3]) book.set(taskOf({ revision }));
    await clock.run(0);
    expect(heard).toEqual([1, 2, 3]);
  });

  it('forgets a task a day after its last change, and rejects a task dated far in the future', async () => {
    book.set(taskOf());
    expect(book.set(taskOf({ id: 'ahead', changedMs: clock.nowMs() + TASK_MEMORY_MS }))).toBe(false);
    await clock.run(TASK_MEMORY_MS - 1);
    expect(book.all()).toHaveLength(1);
    await clock.run(1);
    expect([book.all(), book.get('t')]).toEqual([[], undefined]);
  });

  it('drops finished tasks before running ones when full', () => {
    book.set(taskOf({ id: 'running' }));
    const endedMs = clock.nowMs();
    for (let n = 0; n < MAX_TASKS; n++) book.set(taskOf({ id: `${n}`, state: 'done', changedMs: endedMs + n }));
    expect(book.all()).toHaveLength(MAX_TASKS);
    expect([book.get('running') === undefined, book.get('0'), book.all()[0].id]).toEqual([
      false,
      undefined,
      `${MAX_TASKS - 1}`,
    ]);
  });

  it('keeps the same tasks regardless of arrival order', () => {
    const nowMs = clock.nowMs();
    const tasks = Array.from({ length: 2 * MAX_TASKS }, (_, n) =>
      taskOf({ id: `${n}`, state: n % 100 === 0 ? 'running' : 'done', changedMs: nowMs + Math.floor(n / 3) }),
    );
    const other = createBook();
    for (const task of tasks) book.set(task);
    for (const task of tasks.toReversed()) other.set(task);
    expect(other.all()).toEqual(book.all());
    expect(other.hash()).toBe(book.hash());
    expect(book.all().filter((task) => other.set(task))).toEqual([]);
  });

  it.each([
    ['pause-healing', TASK_MEMORY_MS],
    [CREATE_TOKENS, MAX_TOKEN_TTL_MS],
  ])('forgets a %s task by its age, whatever its times and cluster time say', async (kind, memoryMs) => {
    const task = taskOf({ kind, beganMs: 1000, changedMs: 3000 });
    book.set(task, 5000);
    clusterClock.follow({ ms: clock.nowMs() + 100 * TASK_MEMORY_MS, logical: 0 });
    expect(clusterClock.sinceMs(book.get('t').beganMs)).toBe(7000);
    await clock.run(memoryMs - 5001);
    expect(book.updatesOf([task])).toEqual([{ kind: 'task', task, ageMs: memoryMs - 1 }]);
    await clock.run(1);
    expect([book.all(), book.updatesOf([task]), book.set(task, memoryMs)]).toEqual([[], [], false]);
  });

  it("uses cluster time if this node's clock is days behind", () => {
    const changedMs = clock.nowMs() + 2 * TASK_MEMORY_MS;
    clusterClock.follow({ ms: changedMs, logical: 0 });
    expect(book.set(taskOf({ changedMs }))).toBe(true);
    expect(book.get('t')).toBeDefined();
  });
});
