import { expect, test } from 'vitest';
import { checkRegisters } from '../../support/history/register/checker.js';
import type { RegisterChange, RegisterOperation, RegisterRead } from '../../support/history/register/operation.js';

type Span = readonly [invokedMs: number, completedMs: number];

/** Of key `k`, for ten seconds, and over nothing. */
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

/** What is found, beside a history that is all but the same, and legal. */
test.each<[string, readonly RegisterOperation[], readonly RegisterOperation[]]>([
  ['two claims', [first, write('b', [5, 20])], [first, write('b', [5, 10_000])]],
  ['two that replace the same', [first, second, write('c', [20, 30], { needs: { value: 'a' } })], [first, second]],
  ['a read of what is gone', [first, second, read('a', [31, 32])], [first, second, read('a', [30, 32])]],
  ['a value that ends early', [first, read(undefined, [11, 9999])], [first, read(undefined, [11, 10_000])]],
  ['a value that ends late', [first, read('a', [10_111, 10_112])], [first, read('a', [10_110, 10_112])]],
  ['a value of a refused write', [{ ...first, outcome: 'undone' }, read('a', [11, 12])], [first, read('a', [11, 12])]],
  [
    'a lost write that happens twice',
    [write('a', [0, 1], lost), read('a', [2, 3]), read(undefined, [10_001, 10_002]), read('a', [10_003, 10_004])],
    [write('a', [0, 1], lost), read(undefined, [2, 3]), read('a', [10_003, 10_004])],
  ],
  [
    'a refusal whose condition holds',
    [first, write('b', [20, 30], { needs: { value: 'a' }, outcome: 'unmet', found: 'a' })],
    [first, write('b', [20, 30], { outcome: 'unmet', found: 'a' })],
  ],
  [
    'a fence that does not rise',
    [write('a', [0, 10], { fence: 7 }), { ...second, fence: 7 }],
    [write('a', [0, 10], { fence: 7 }), { ...second, fence: 8 }],
  ],
  [
    'a plain write that is lost to an overlapping condition',
    [first, second, write('p', [20, 30], plain), read('b', [40, 41])],
    [first, second, write('p', [20, 30], plain), read('p', [40, 41])],
  ],
  [
    'a read that goes back after a plain write was acknowledged',
    [first, write('p', [20, 30], plain), read('p', [40, 41]), read('a', [42, 43])],
    [first, write('p', [20, 50], plain), read('p', [40, 41]), read('a', [42, 43])],
  ],
  [
    'a value that returns after a shorter one has expired',
    [first, write('p', [20, 30], { ...plain, lifetimeMs: 100 }), read('a', [5000, 5001])],
    [first, write('p', [20, 30], { ...plain, lifetimeMs: 100 }), read(undefined, [5000, 5001])],
  ],
])('%s is found, and what may be is not', (_, broken, legal) => {
  expect(checkRegisters(broken, { lateMs: 100 })).toHaveLength(1);
  expect(checkRegisters(legal, { lateMs: 100 })).toEqual([]);
});

test('says so where it gives up', () => {
  expect(checkRegisters([first, second], { mostWays: 1 })).toMatchObject([{ kind: 'given up', key: 'k' }]);
});
