import { beforeEach, describe, expect, it } from 'vitest';
import {
  CREATE_TOKENS,
  MAX_OPERATIONS,
  MAX_TOKEN_TTL_MS,
  OPERATION_MEMORY_MS,
  OperationBook,
} from '../../../../src/gossip/membership/operation-book.js';
import { ClusterClock } from '../../../../src/ports/cluster-clock.js';
import { ReadableMetrics, RecordingLog } from '../../../support/ports.js';
import { VirtualClock } from '../../../support/virtual-clock.js';

let clock: VirtualClock;
let clusterClock: ClusterClock;
let book: OperationBook;

const createBook = () =>
  new OperationBook({ clock: clusterClock, log: new RecordingLog(), metrics: new ReadableMetrics() });

const operationOf = (fields = {}) => ({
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

describe('OperationBook', () => {
  it.each([
    ['accepts a later revision', { revision: 2 }, true],
    ['ignores the same revision', {}, false],
    ['ignores an earlier revision', { revision: 0 }, false],
    ['accepts the same revision from a node with a lower id', { by: 'a' }, true],
    ['ignores the same revision from a node with a higher id', { by: 'c' }, false],
  ])('%s: %j', (_, fields, isTaken) => {
    book.set(operationOf());
    expect(book.set(operationOf(fields))).toBe(isTaken);
    expect(book.get('t')).toEqual(operationOf(isTaken ? fields : {}));
  });

  it('notifies listeners once per change', async () => {
    const heard: number[] = [];
    book.changes.subscribe(({ revision }) => heard.push(revision));
    for (const revision of [1, 2, 2, 1, 3]) book.set(operationOf({ revision }));
    await clock.run(0);
    expect(heard).toEqual([1, 2, 3]);
  });

  it('forgets an operation a day after its last change', async () => {
    book.set(operationOf());
    await clock.run(OPERATION_MEMORY_MS - 1);
    expect(book.all()).toHaveLength(1);
    await clock.run(1);
    expect([book.all(), book.get('t')]).toEqual([[], undefined]);
  });

  it('drops finished operations before running ones when full', () => {
    book.set(operationOf({ id: 'running' }));
    const endedMs = clock.nowMs();
    for (let n = 0; n < MAX_OPERATIONS; n++)
      book.set(operationOf({ id: `${n}`, state: 'done', changedMs: endedMs + n }));
    expect(book.all()).toHaveLength(MAX_OPERATIONS);
    expect([book.get('running') === undefined, book.get('0'), book.all()[0].id]).toEqual([
      false,
      undefined,
      `${MAX_OPERATIONS - 1}`,
    ]);
  });

  it('keeps the same operations regardless of arrival order', () => {
    const nowMs = clock.nowMs();
    const operations = Array.from({ length: 2 * MAX_OPERATIONS }, (_, n) =>
      operationOf({ id: `${n}`, state: n % 100 === 0 ? 'running' : 'done', changedMs: nowMs + Math.floor(n / 3) }),
    );
    const other = createBook();
    for (const operation of operations) book.set(operation);
    for (const operation of operations.toReversed()) other.set(operation);
    expect(other.all()).toEqual(book.all());
    expect(other.hash()).toBe(book.hash());
    expect(book.all().filter((operation) => other.set(operation))).toEqual([]);
  });

  it.each([
    ['pause-healing', OPERATION_MEMORY_MS],
    [CREATE_TOKENS, MAX_TOKEN_TTL_MS],
  ])('forgets a %s operation by its age, whatever its times and cluster time say', async (kind, memoryMs) => {
    const operation = operationOf({ kind, beganMs: 1000, changedMs: 3000 });
    book.set(operation, 5000);
    clusterClock.follow({ ms: clock.nowMs() + 100 * OPERATION_MEMORY_MS, logical: 0 });
    expect(clusterClock.sinceMs(book.get('t').beganMs)).toBe(7000);
    await clock.run(memoryMs - 5001);
    expect(book.updatesOf([operation])).toEqual([{ kind: 'task', operation, ageMs: memoryMs - 1 }]);
    await clock.run(1);
    expect([book.all(), book.updatesOf([operation]), book.set(operation, memoryMs)]).toEqual([[], [], false]);
  });

  it("uses cluster time if this node's clock is days behind", () => {
    const changedMs = clock.nowMs() + 2 * OPERATION_MEMORY_MS;
    clusterClock.follow({ ms: changedMs, logical: 0 });
    expect(book.set(operationOf({ changedMs }))).toBe(true);
    expect(book.get('t')).toBeDefined();
  });
});
