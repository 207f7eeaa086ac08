import { describe, expect, test, vi } from 'vitest';
import { maySayAbsent, whyNotReady } from '../../../../src/gossip/state/node-state.js';
import { OwnState } from '../../../../src/gossip/state/own-state.js';
import { RecordingLog } from '../../../support/ports.js';
import { settle } from '../../../support/virtual-clock.js';

const formation = (event) => ({ kind: 'formation', event });
const voters = (fields = {}) => ({ kind: 'voters', majority: 'held', list: 'known', isVoteDue: false, ...fields });
const CAUGHT_UP = { kind: 'caught-up' };
const COPIED = [formation('arrived'), CAUGHT_UP];
const READY = [...COPIED, voters()];
const ATTACH = formation('undialable');

function stateAfter(...events) {
  const state = new OwnState(new RecordingLog());
  for (const event of events) state.apply(event);
  return state;
}

// biome-ignore format: one row per case
test.each([
  // history, events, why the node isn't ready, whether it may say 404
  ['it cannot catch up before it has a cluster', [CAUGHT_UP, formation('arrived')], 'catching-up', false],
  ['nor can it join', [voters(), ...COPIED, voters({ majority: 'lost' })], 'no-majority', false],
  ['it does not join without a list', [...COPIED, voters({ list: 'none' }), voters({ isVoteDue: true })], 'becoming-voter', false],
  ['nor while its vote is due', [...COPIED, voters({ isVoteDue: true }), voters({ majority: 'lost' })], 'no-majority', false],
  ['it stays ready without a majority', [...READY, voters({ majority: 'lost' })], '', true],
  ['and when the last upstream node goes', [...COPIED, voters({ list: 'mixed' }), voters({ isVoteDue: true })], '', true],
  ['it catches up again when it finds its enclave', [...READY, formation('found-enclave')], 'catching-up', false],
  ['a member that attaches keeps its data', [...READY, ATTACH], '', true],
  ['and its gaps', [...COPIED, voters({ isVoteDue: true }), ATTACH], '', false],
  ['it starts over as a member', [...READY, ATTACH, formation('dialable')], 'no-cluster catching-up', false],
])('%s', (_, events, reasons, isSure) => {
  const { now } = stateAfter(...events);
  expect([whyNotReady(now).join(' '), maySayAbsent(now)]).toEqual([reasons, isSure]);
});

test('only the part for the current role reports the majority', () => {
  expect(stateAfter(...READY, { kind: 'parent', majority: 'lost' }).now.majority).toBe('held');
  expect(stateAfter(...READY, ATTACH, voters()).now.majority).toBe('lost');
});

test('a removal is reported once, and remembered during shutdown', async () => {
  const state = stateAfter(
    { kind: 'removed', removal: { by: 'a' } },
    { kind: 'removed', removal: { by: 'b' } },
    { kind: 'draining' },
  );
  const reported = [];
  state.removals.subscribe((tombstone) => reported.push(tombstone));
  await settle();
  expect([reported, state.now.removal]).toEqual([[{ by: 'a' }], { by: 'a' }]);
});

describe('reconcilers', () => {
  test('run once after a burst of changes, and not after a report that changes nothing', async () => {
    const state = stateAfter(...READY);
    const reconcile = vi.fn();
    state.reconcilers.add(reconcile);
    await settle();
    state.apply(voters());
    await settle();
    expect(reconcile).toHaveBeenCalledTimes(1);
  });

  test('run although an earlier one throws', async () => {
    const state = stateAfter(...READY);
    const reconcile = vi.fn();
    state.reconcilers.add(() => JSON.parse('?'));
    state.reconcilers.add(reconcile);
    await settle();
    expect(reconcile).toHaveBeenCalled();
  });

  test('finish before a waiter sees the state', async () => {
    const state = stateAfter(formation('arrived'));
    const onReady = vi.fn();
    let hasVote = false;
    state.reconcilers.add(() => state.now.hasCaughtUp && state.apply(voters({ isVoteDue: !hasVote })));
    state.reconcilers.add(() => state.apply(CAUGHT_UP));
    void state.until((now) => whyNotReady(now).length === 0).then(onReady);
    await settle();
    expect(onReady).not.toHaveBeenCalled();
    hasVote = true;
    state.reconcilers.wake();
    await settle();
    expect(onReady).toHaveBeenCalled();
  });
});
