import { expect, test } from 'vitest';
import {
  areEnough,
  compareLists,
  isIn,
  keepsMemory,
  longestFor,
  majorityOf,
  votersFor,
} from '../../../../src/gossip/voting/voter-list.js';

const ERA = { losses: 0, sinceMs: 1000, by: 'b' };

/** Builds a list with one voter for each letter of `names`. */
const list = (number, names = '', era = {}) => ({
  era: { ...ERA, ...era },
  number,
  voters: [...names].map((name) => ({ id: name, instance: name })),
});

test('a majority is more than half', () => {
  expect([1, 2, 3, 4, 5].map(majorityOf)).toEqual([1, 2, 2, 3, 3]);
});

test('an enclave has one, three or five voters', () => {
  expect([0, 1, 2, 3, 4, 5, 6, 300].map(votersFor)).toEqual([1, 1, 1, 3, 3, 5, 5, 5]);
});

test('the TTL limit rounds up to the next step, and equals the TTL above a day', () => {
  expect([1, 60, 61, 601, 3601, 86_401].map(longestFor)).toEqual([60, 60, 600, 3600, 86_400, 86_401]);
});

test('a restarted node is a different voter', () => {
  expect(isIn(list(1, 'a').voters, { id: 'a', instance: 'a' })).toBe(true);
  expect(isIn(list(1, 'a').voters, { id: 'a', instance: 'restarted' })).toBe(false);
});

test.each([
  ['the higher number within an era', list(2), list(1)],
  ['the era with more losses, even if it started later', list(1, '', { losses: 1, sinceMs: 2000 }), list(9)],
  ['the earlier era if the losses are equal', list(1, '', { sinceMs: 999 }), list(9)],
  ['the lower instance if two eras started together', list(1, '', { by: 'a' }), list(9)],
])('of two lists, the winner is %s', (_, winner, loser) => {
  expect(compareLists(winner, loser)).toBeGreaterThan(0);
  expect(compareLists(loser, winner)).toBeLessThan(0);
  expect(compareLists(winner, winner)).toBe(0);
});

test.each([
  ['one of three voters is replaced', list(1, 'abc'), list(2, 'abd'), true],
  ['one voter becomes three', list(1, 'a'), list(2, 'abc'), true],
  ['every new majority includes a new voter', list(1, 'abcde'), list(2, 'axy'), true],
  ['three voters shrink to one', list(1, 'abc'), list(2, 'a'), false],
  ['five voters shrink to three', list(1, 'abcde'), list(2, 'abc'), false],
  ['it missed a list', list(1, 'abc'), list(3, 'abd'), false],
  ['the era changed', list(1, 'abc'), list(2, 'abc', { losses: 1 }), false],
  ['it is new', list(1, 'bcd'), list(2, 'abc'), false],
])('whether a voter may skip reading past decisions if %s', (_, before, next, maySkip) => {
  expect(keepsMemory(before, next, { instance: 'a' })).toBe(maySkip);
});

test('areEnough ignores a stalled answer once the result is certain', async () => {
  const [yes, no, stalled] = [Promise.resolve(true), Promise.resolve(false), new Promise(() => undefined)];
  expect(await areEnough([stalled, yes, yes], 2)).toBe(true);
  expect(await areEnough([stalled, no, no], 2)).toBe(false);
  expect(await areEnough([no, yes, yes], 2)).toBe(true);
  expect(await areEnough([stalled], 2)).toBe(false);
});
