import { expect, test } from 'vitest';
import { DELETED, LOCKED } from '../../../../src/basics/version.js';
import { standingOfLock } from '../../../../src/consensus/deciding/counted-locks.js';

const at = (origin) => ({ ms: 1, logical: 0, origin });
const vote = (mark, origin = LOCKED) => ({ kind: 'told', accepted: at(`a${mark}`), decided: { version: at(origin) } });
const REPLIES = {
  lock: vote(''),
  'old-lock': vote('+b'),
  'copied-lock': vote('++b'),
  release: vote('', DELETED),
  nothing: { kind: 'told' },
  blocked: { kind: 'told', waitMs: 1000 },
};

test.each([
  ['lock lock', 'in force'],
  ['lock nothing lock', 'in force'],
  ['old-lock old-lock', 'in force'],
  ['lock nothing nothing', 'void'],
  ['copied-lock release nothing', 'void'],
  ['lock nothing', 'in doubt'],
  ['lock copied-lock nothing', 'in doubt'],
  ['lock blocked nothing', 'in doubt'],
])('if three voters reply "%s", a replaced lock is %s', (replies, standing) => {
  const told = replies.split(' ').map((name) => REPLIES[name]);
  expect(standingOfLock(told, 2)).toBe(standing);
});
