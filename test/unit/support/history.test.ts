import { expect, test } from 'vitest';
import { checkHistory, type HistoryOptions } from '../../support/history/checker.js';
import type { Operation, ReadOperation, WriteOperation } from '../../support/history/operation.js';
import type { ViolationCode } from '../../support/history/violation.js';

type Span = readonly [invokedMs: number, completedMs?: number];

/** A write of `value` to key `k` on node a's first process, with a quorum and a ten-second TTL. */
function write(value: string, [invokedMs, completedMs]: Span, more: Partial<WriteOperation> = {}): WriteOperation {
  const defaults = { kind: 'write', node: 'a', instance: '1', key: 'k', ttlSeconds: 10, outcome: 'quorum' } as const;
  return { ...defaults, value, invokedMs, completedMs, ...more };
}

/** A read of key `k` on node a's first process. */
function read(
  value: string | undefined,
  [invokedMs, completedMs = invokedMs]: Span,
  more: Partial<ReadOperation> = {},
): ReadOperation {
  return { kind: 'read', node: 'a', instance: '1', key: 'k', value, invokedMs, completedMs, ...more };
}

function codes(operations: readonly Operation[], options: HistoryOptions = {}): ViolationCode[] {
  return checkHistory(operations, options).map((violation) => violation.code);
}

const b = { node: 'b', instance: '1' };
const oldAndNew = [write('old', [0, 1], b), write('new', [2, 3], b)];
const exact = write('v', [0, 5], { expiresAtMs: 10_002 });
const refused = write('v', [0, 10], { outcome: 'refused' });
const short = write('v', [0, 500], { ...b, ttlSeconds: 1 });

/** Each row pairs a history that breaks the rule with a nearly identical legal one. */
test.each<[ViolationCode, readonly Operation[], readonly Operation[]]>([
  ['unwritten', [write('v', [0, 1]), read('w', [2, 3])], [write('v', [0, 1]), read('v', [2, 3])]],
  ['refused', [refused, read('v', [11, 12])], [refused, read(undefined, [11, 12])]],
  ['premature', [write('v', [10, 20]), read('v', [5, 9])], [write('v', [10, 20]), read('v', [5, 10])]],
  ['expired', [exact, read('v', [10_002, 10_100])], [exact, read('v', [10_001, 10_100])]],
  [
    'went-back',
    [...oldAndNew, read('new', [4, 5]), read('old', [6, 7])],
    [...oldAndNew, read('new', [4, 6]), read('old', [6, 7])],
  ],
  [
    'resurrected',
    [short, read('v', [600, 601]), read(undefined, [1100, 1101]), read('v', [1200, 1201])],
    [short, read('v', [600, 601]), read(undefined, [1100, 1101])],
  ],
  ['lost', [write('v', [3, 5]), read(undefined, [6, 7])], [write('v', [3, 5]), read(undefined, [6, 10_003])]],
  [
    'own-write-missed',
    [write('old', [0, 1], b), write('own', [2, 3]), read('old', [4, 5])],
    [write('own', [2, 3]), write('new', [5, 6], b), read('new', [7, 8])],
  ],
])('detects %s, and accepts a similar legal history', (code, broken, legal) => {
  expect(codes(broken)).toEqual([code]);
  expect(codes(legal)).toEqual([]);
});

test('in a quiet cluster, requires all nodes to agree on the newest value and to have every quorum write', () => {
  const c = { node: 'c', instance: '1' };
  const atRest = (writes: readonly Operation[], atA: string | undefined, atB: string | undefined) =>
    codes([...writes, read(atA, [100, 101]), read(atB, [100, 101], b)], {
      complete: { nodes: ['a', 'b'], sinceMs: 100 },
    });
  const concurrent = [write('x', [0, 10], c), write('y', [5, 15], { ...c, node: 'd' })];
  expect([atRest(concurrent, 'y', 'y'), atRest(concurrent, 'y', 'x')]).toEqual([[], ['diverged']]);
  const following = [write('old', [0, 1], c), write('new', [2, 3], c)];
  expect([atRest(following, 'new', 'new'), atRest(following, 'old', 'old')[0]]).toEqual([[], 'stale-at-rest']);
  expect(atRest(following.slice(0, 1), 'old', undefined)).toEqual(['missing-at-rest']);
});
