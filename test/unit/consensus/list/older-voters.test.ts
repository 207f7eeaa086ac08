import { expect, test } from 'vitest';
import { withNewVotersFirst } from '../../../../src/consensus/list/older-voters.js';
import type { Member } from '../../../../src/gossip/peers/member.js';
import { PREVIOUS_PROTOCOL, PROTOCOL } from '../../../../src/wire/protocol.js';
import { listOf } from '../../../support/voter-bench.js';

const LIST = listOf('a b self');

/** @param instance of the process that `b` runs now */
function orderWith(protocol: number, instance = LIST.voters[1]?.instance): string | undefined {
  const members = new Map([
    ['a', { protocol: PREVIOUS_PROTOCOL, extension: { instance: LIST.voters[0]?.instance } } as Member],
    ['b', { protocol, extension: { instance } } as Member],
  ]);
  return withNewVotersFirst(LIST, members)
    ?.voters.map(({ id }) => id)
    .join(' ');
}

test('the new voters come first once they are a majority', () => {
  expect(orderWith(PREVIOUS_PROTOCOL)).toBeUndefined();
  expect(orderWith(PROTOCOL)).toBe('b self a');
});

test('a voter that restarts on 0.10.0 does not count as new', () => {
  expect(orderWith(PREVIOUS_PROTOCOL, 'its next process')).toBeUndefined();
});
