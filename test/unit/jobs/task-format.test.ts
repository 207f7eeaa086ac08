import { expect, test } from 'vitest';
import { RESERVED_PREFIX } from '../../../src/basics/reserved-keys.js';
import { markOf } from '../../../src/jobs/queues/receipts.js';
import { nameOfTask } from '../../../src/jobs/queues/task.js';

function fnv1a(text: string): bigint {
  let hash = 0xcbf29ce484222325n;
  for (const byte of Buffer.from(text)) hash = BigInt.asUintN(64, (hash ^ BigInt(byte)) * 0x100000001b3n);
  return hash;
}

test('a mark is the 64-bit FNV-1a hash that 0.9.0 computes', () => {
  const ids = Array.from({ length: 1000 }, (_, at) => `${at} é𝄞`.repeat(at % 20));
  expect(ids.map((id) => Buffer.from(markOf(id), 'base64url').readBigUInt64BE())).toEqual(ids.map(fnv1a));
});

test("a task's id may contain slashes", () => {
  expect(nameOfTask(`${RESERVED_PREFIX}jobs/a/b`)).toEqual({ queue: 'jobs', id: 'a/b' });
});

test.each(['jobs', 'jobs/', '/a', 'jobs!mark', '!line/a', 'jobs/a\n'])('the reserved key %j names no task', (rest) => {
  expect(nameOfTask(RESERVED_PREFIX + rest)).toBeUndefined();
});
