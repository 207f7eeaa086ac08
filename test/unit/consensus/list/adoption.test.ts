import { expect, test } from 'vitest';
import { verdictOn } from '../../../../src/consensus/list/adoption.js';
import { ERA, listOf } from '../../../support/voter-bench.js';

const OWN = listOf('self a b', { number: 5 });
/** The earlier of two eras with equal losses wins. */
const WINNING = { era: { ...ERA, sinceMs: 1 } };
const LOSING = { era: { ...ERA, sinceMs: 9000 } };
const AFTER_LOSS = { era: { ...ERA, losses: 1 } };

/** Each part lists voters' ids. The `restarted` ones are up, but as new processes. */
function sightOf({ running = '', restarted = '', left = '', roots = '', isNonVoting = false }) {
  const has = (ids) => (voter) => ids.split(' ').includes(voter.id);
  const isRunning = has(`self ${running}`);
  const isUp = has(`self ${running} ${restarted}`);
  const hasLeft = (voter, list) => list === OWN && has(left)(voter);
  const isRootless = (list) => roots !== '' && !list.voters.some(has(roots));
  return { isNonVoting, isRootless, isRunning, isUp, isSelf: has('self'), hasLeft };
}

test.each([
  ['a later list of the era', listOf('x', { number: 6 }), {}, 'next'],
  ['the same list', OWN, {}, 'outdated'],
  ['an earlier list of the era', listOf('self a b', { number: 4 }), { running: 'a b' }, 'outdated'],
  ['an era after a loss', listOf('self a', { ...AFTER_LOSS, former: OWN.voters }), {}, 'replacement'],
  ["an operator's era", listOf('self a', AFTER_LOSS), {}, 'begun'],
  ['a winning era with a shared node', listOf('a x y', WINNING), {}, 'rival'],
  ['a losing era with a shared node', listOf('a x y', LOSING), { running: 'x y' }, 'outdated'],
  ['the same, on a volunteer', listOf('a x y', LOSING), { running: 'x y', isNonVoting: true }, 'rival'],
  ['winning strangers that run', listOf('x y z', WINNING), { running: 'a x y' }, 'rival'],
  ['strangers after a loss', listOf('x y z', AFTER_LOSS), { running: 'a x y' }, 'rival'],
  ['winning strangers out of reach', listOf('x y z', WINNING), { running: 'a x' }, 'unmet'],
  ['the same, if the own voters are out of reach too', listOf('x y z', WINNING), {}, 'unmet'],
  ['the same, if most own voters have left', listOf('x y z', WINNING), { running: 'a b', left: 'a b' }, 'rival'],
  ['winning strangers that have restarted', listOf('x y z', WINNING), { running: 'a', restarted: 'x y' }, 'unmet'],
  ['losing strangers that run', listOf('x y z', LOSING), { running: 'a x y' }, 'outdated'],
  ['the same, if the own voters have restarted', listOf('x y z', LOSING), { running: 'x y', restarted: 'a' }, 'rival'],
  ['losing roots, if the own list has none', listOf('x y z', LOSING), { running: 'a x y', roots: 'x y z' }, 'rival'],
  ['the same, if those roots are down', listOf('x y z', LOSING), { running: 'a x', roots: 'x y z' }, 'outdated'],
  [
    'winning volunteers, if the own list has a root',
    listOf('x y z', WINNING),
    { running: 'a x y', roots: 'a' },
    'unmet',
  ],
])('%s', (_, list, sight, verdict) => {
  expect(verdictOn(list, OWN, sightOf(sight))).toBe(verdict);
});

test('a node without a list takes any', () => {
  expect(verdictOn(listOf('x', LOSING), undefined, sightOf({}))).toBe('next');
});
