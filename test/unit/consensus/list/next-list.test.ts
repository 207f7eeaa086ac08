import fc from 'fast-check';
import { expect, test } from 'vitest';
import { keepsMajorities, nextElectors } from '../../../../src/consensus/list/next-list.js';
import { PROPERTY_EFFORT } from '../../../support/effort.js';
import { voterNamed } from '../../../support/voter-bench.js';

const named = (ids = '') => [...ids].map(voterNamed);

/** `ab+c` is a list of `a` and `b` with the tie-breaker `c`. */
function seatingOf(text) {
  const [voters, tieBreaker] = text.split('+');
  return { voters: named(voters), tieBreaker: named(tieBreaker)[0] };
}

function next(text, { out = '', away = '', joining = '', removed = '', departed = '' }) {
  const list = seatingOf(text);
  const staying = list.voters.filter(({ id }) => !(out + away + removed).includes(id));
  const roll = {
    staying,
    away: named(away),
    joining: named(joining),
    writtenOff: named(removed),
    overdue: [],
    isMixed: false,
    isEligible: () => true,
  };
  const { voters, tieBreaker } =
    nextElectors(list, { ...roll, departed: named(departed), steady: [], zoneOf: () => undefined }) ?? list;
  return voters.map(({ id }) => id).join('') + (tieBreaker ? `+${tieBreaker.id}` : '');
}

test.each([
  ['abc', { out: 'c' }, 'ab+c'],
  ['abc', { removed: 'c' }, 'ab'],
  ['ab+c', { out: 'b' }, 'a'],
  ['ab+c', { joining: 'c' }, 'abc'],
  ['ab+c', { away: 'b' }, 'ab+c'],
  ['ab+c', { away: 'b', joining: 'c' }, 'ac+b'],
  ['a', { joining: 'c', departed: 'b' }, 'ac+b'],
  ['abcde', { out: 'e' }, 'abcd+e'],
  ['abcd+e', { out: 'd' }, 'abc'],
  ['abcde', { away: 'de' }, 'abcde'],
  ['abcdef', { away: 'a' }, 'bcdef'],
  ['abcdef', { away: 'abc' }, 'abcdef'],
])('%s with %j becomes %s', (list, roll, wanted) => {
  expect(next(list, roll)).toBe(wanted);
});

test.each([2, 3, 4, 5, 6, 7])('one stop or crash among %i voters keeps every majority', (size) => {
  const list = 'abcdefg'.slice(0, size);
  for (const roll of [{ out: 'a' }, { away: 'a' }])
    expect(keepsMajorities(seatingOf(list), seatingOf(next(list, roll)))).toBe(true);
});

test.each([
  ['ab+c', 'a'],
  ['abcd+e', 'abc'],
  ['abcdefg', 'abcdefh'],
])('some majority of %s is none of %s', (before, after) => {
  expect(keepsMajorities(seatingOf(before), seatingOf(after))).toBe(false);
});

/** A node's zone is the first letter of its id. */
const zoneOf = ({ id }) => id[0];
const inZones = (zones) => [...zones].map((zone, at) => voterNamed(zone + at));
const seatsIn = (voters, zone) => voters.filter((voter) => zoneOf(voter) === zone).length;
const QUIET = { away: [], departed: [], writtenOff: [], overdue: [], isMixed: false, isEligible: () => true, zoneOf };

test('a free seat goes to the emptiest zone, but a running voter gives way only to a steady node', () => {
  const nodes = inZones('aaaabbbabc');
  const voters = nodes.slice(0, 7);
  const joining = nodes.slice(7);
  const zonesAfter = (roll) =>
    nextElectors({ voters }, { ...QUIET, joining, steady: [], ...roll })
      ?.voters.map(zoneOf)
      .join('');
  expect(zonesAfter({ staying: voters.slice(0, 6), away: voters.slice(6) })).toBe('aaaabbc');
  expect(zonesAfter({ staying: voters })).toBeUndefined();
  expect(zonesAfter({ staying: voters, steady: joining })).toBe('aaabbbc');
});

test('single swaps reach the best spread, end there, and never give another zone a majority', () => {
  const zones = fc.integer({ min: 1, max: 10 }).map((count) => fc.constantFrom(...'abcdefghij'.slice(0, count)));
  const clusters = zones.chain((zone) => fc.array(zone, { minLength: 7, maxLength: 30 }));
  const check = (names) => {
    const nodes = inZones(names);
    let voters = nodes.slice(0, 7);
    const free = () => nodes.filter((node) => !voters.includes(node));
    const step = () => nextElectors({ voters }, { ...QUIET, staying: voters, joining: free(), steady: free() });
    for (let swaps = 0; swaps < 6 && step() !== undefined; swaps++) {
      const after = step().voters;
      expect([after.length, after.filter((voter) => voters.includes(voter)).length]).toEqual([7, 6]);
      expect(names.filter((zone) => seatsIn(after, zone) > Math.max(3, seatsIn(voters, zone)))).toEqual([]);
      voters = after;
    }
    expect(step()).toBeUndefined();
    const most = Math.max(...names.map((zone) => seatsIn(voters, zone)));
    expect(free().filter((node) => seatsIn(voters, zoneOf(node)) < most - 1)).toEqual([]);
  };
  fc.assert(fc.property(clusters, check), { numRuns: 100 * PROPERTY_EFFORT });
});
