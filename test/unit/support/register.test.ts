import { expect, test } from 'vitest';
import { checkRegisters } from '../../support/history/register/checker.js';
import type { RegisterChange, RegisterOperation, RegisterRead } from '../../support/history/register/operation.js';

type Span = readonly [invokedMs: number, completedMs: number];

/** A successful create-if-absent of key `k` with a ten-second TTL. */
function write(value: string, [invokedMs, completedMs]: Span, more: Partial<RegisterChange> = {}): RegisterChange {
  const call = { kind: 'change', key: 'k', node: 'a', invokedMs, completedMs, lifetimeMs: 10_000 } as const;
  return { ...call, value, needs: 'nothing', outcome: 'done', ...more };
}

function read(found: string | undefined, [invokedMs, completedMs]: Span): RegisterRead {
  return { kind: 'read', key: 'k', node: 'a', invokedMs, completedMs, found };
}

const plain = { needs: 'whatever', isPlain: true } as const;
const lost = { outcome: 'unknown', completedMs: undefined } as const;
const first = write('a', [0, 10]);
const second = write('b', [20, 30], { needs: { value: 'a' } });

/** Each row pairs an illegal history with a nearly identical legal one. */
test.each<[string, readonly RegisterOperation[], readonly RegisterOperation[]]>([
  ['two claims', [first, write('b', [5, 20])], [first, write('b', [5, 10_000])]],
  [
    'two replacements of the same value',
    [first, second, write('c', [20, 30], { needs: { value: 'a' } })],
    [first, second],
  ],
  ['a read of a replaced value', [first, second, read('a', [31, 32])], [first, second, read('a', [30, 32])]],
  ['a value that expires early', [first, read(undefined, [11, 9999])], [first, read(undefined, [11, 10_000])]],
  ['a value that expires late', [first, read('a', [10_111, 10_112])], [first, read('a', [10_110, 10_112])]],
  ['a read of a rejected write', [{ ...first, outcome: 'undone' }, read('a', [11, 12])], [first, read('a', [11, 12])]],
  [
    'a lost write that is applied twice',
    [write('a', [0, 1], lost), read('a', [2, 3]), read(undefined, [10_001, 10_002]), read('a', [10_003, 10_004])],
    [write('a', [0, 1], lost), read(undefined, [2, 3]), read('a', [10_003, 10_004])],
  ],
  [
    'a rejection although the condition holds',
    [first, write('b', [20, 30], { needs: { value: 'a' }, outcome: 'unmet', found: 'a' })],
    [first, write('b', [20, 30], { outcome: 'unmet', found: 'a' })],
  ],
  [
    'a fence that does not increase',
    [write('a', [0, 10], { fence: 7 }), { ...second, fence: 7 }],
    [write('a', [0, 10], { fence: 7 }), { ...second, fence: 8 }],
  ],
  [
    'a plain write that is lost to an overlapping conditional write',
    [first, second, write('p', [20, 30], plain), read('b', [40, 41])],
    [first, second, write('p', [20, 30], plain), read('p', [40, 41])],
  ],
  [
    'a stale read after a plain write was acknowledged',
    [first, write('p', [20, 30], plain), read('p', [40, 41]), read('a', [42, 43])],
    [first, write('p', [20, 50], plain), read('p', [40, 41]), read('a', [42, 43])],
  ],
  [
    'a value that reappears after a shorter-lived one has expired',
    [first, write('p', [20, 30], { ...plain, lifetimeMs: 100 }), read('a', [5000, 5001])],
    [first, write('p', [20, 30], { ...plain, lifetimeMs: 100 }), read(undefined, [5000, 5001])],
  ],
])('detects %s, and accepts a similar legal history', (_, broken, legal) => {
  expect(checkRegisters(broken, { lateMs: 100 })).toHaveLength(1);
  expect(checkRegisters(legal, { lateMs: 100 })).toEqual([]);
});

test('reports when it gives up', () => {
  expect(checkRegisters([first, second], { mostWays: 1 })).toMatchObject([{ kind: 'given up', key: 'k' }]);
});
