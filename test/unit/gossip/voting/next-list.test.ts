import { expect, test } from 'vitest';
import { keepsMajorities, nextSeating } from '../../../../src/gossip/voting/next-list.js';
import { voterNamed } from '../../../support/voter-bench.js';

const named = (ids = '') => [...ids].map(voterNamed);

/** `ab+c` is a list of `a` and `b` with the tie-breaker `c`. */
function seatingOf(text) {
  const [voters, tieBreaker] = text.split('+');
  return { voters: named(voters), tieBreaker: named(tieBreaker)[0] };
}

function next(text, { out = '', away = '', joining = '', removed = '' }) {
  const list = seatingOf(text);
  const staying = list.voters.filter(({ id }) => !(out + away + removed).includes(id));
  const roll = { staying, away: named(away), joining: named(joining), writtenOff: named(removed), isMixed: false };
  const { voters, tieBreaker } = nextSeating(list, roll) ?? list;
  return voters.map(({ id }) => id).join('') + (tieBreaker ? `+${tieBreaker.id}` : '');
}

test.each([
  ['abc', { out: 'c' }, 'ab+c'],
  ['abc', { removed: 'c' }, 'ab'],
  ['ab+c', { out: 'b' }, 'a'],
  ['ab+c', { joining: 'c' }, 'abc'],
  ['ab+c', { away: 'b' }, 'ab+c'],
  ['ab+c', { away: 'b', joining: 'c' }, 'ac+b'],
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
