import { expect, test } from 'vitest';
import { RESERVED_PREFIX } from '../../../src/basics/reserved-keys.js';
import { haveAllValues, holdLimitOf, readCover } from '../../../src/wire/voter-list.js';
import { listOf } from '../../support/voter-bench.js';

test.each([
  // covers, quorum, seats, result. `none` stands for a missing cover
  ['', 1, 1, false],
  ['lacking', 1, 1, true],
  ['whole', 2, 3, false],
  ['share share', 2, 3, true],
  ['none none', 2, 3, true],
  ['share lacking', 2, 3, false],
  ['none lacking', 2, 3, false],
  ['lacking lacking', 2, 3, false],
  ['whole lacking', 2, 3, true],
  ['lacking lacking lacking', 2, 3, true],
  ['share lacking lacking', 2, 3, false],
  ['whole whole', 3, 5, false],
  ['share share lacking lacking', 3, 5, false],
  ['share share share lacking', 3, 5, true],
  ['lacking lacking whole', 3, 5, true],
])('haveAllValues([%s], %i of %i) is %s', (covers, needed, seats, expected) => {
  expect(haveAllValues((covers.match(/\w+/g) ?? []).map(readCover), needed, seats)).toBe(expected);
});

test.each([
  // TTL limit, lease limit, the limit for a task
  [600, undefined, 600],
  [600, 60, 60],
  [60, 600, 60],
])('with the limits %i and %s, a task may be held for %i s', (longestSeconds, leaseSeconds, ofTask) => {
  const list = listOf('a', { longestSeconds, leaseSeconds });
  expect(holdLimitOf(list, `${RESERVED_PREFIX}mail/1`)).toBe(ofTask);
  expect(holdLimitOf(list, 'queue/mail/1')).toBe(longestSeconds);
});
