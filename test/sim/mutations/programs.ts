// Deliberate bugs that let a call act after it has returned, or miss what an earlier call did.

import { ValueChanges } from '../../../src/api/calls/value-changes.js';
import { Lookups } from '../../../src/cluster/calls/lookups.js';
import { ConditionalWriter, type UpdateOutcome } from '../../../src/consensus/conditional-writer.js';
import { Receipts } from '../../../src/consensus/deciding/receipts.js';
import { LoopLag } from '../../../src/gossip/peers/loop-lag.js';
import { SilentPeers } from '../../../src/gossip/peers/silent-peers.js';
import { Coordinator } from '../../../src/jobs/forwarding/coordinator.js';
import { splitLogKey } from '../../../src/jobs/log/log-keys.js';
import { NO_FALSE_END } from '../scenarios/programs/sleep.js';
import { MODELS } from '../scenarios/programs/subject.js';
import { both, getter, type Mutation, method, type Plant } from './patch.js';

/** Receipts would hide a bug in the rules that protect calls without request ids. */
export const withoutReceipts: Plant = method(Receipts, 'textAt', () => '');

const ignoreDeadlines = method(ValueChanges, 'start', (_, start, change, ...rest) =>
  start({ ...change, attempt: { deadline: undefined, requestId: change.attempt.requestId } }, ...rest),
);

/** Spares the reads, which have no deadline. They would hide the task too, as if the `clear` had worked. */
const trustMissingHead = method(ConditionalWriter, 'update', async (_, update, key, sound) => {
  const isChange = sound.untilMs !== undefined && splitLogKey(key) !== undefined;
  const isKept = isChange && sound.isLikelyKept && sound.plan(undefined) === 'keep';
  return isKept ? ({ kind: 'kept', present: undefined } as UpdateOutcome) : update(key, sound);
});

export const PROGRAMS: readonly Mutation[] = [
  {
    name: 'a-cut-off-node-keeps-its-clients',
    caughtBy: "a minority's failure makes no call throw",
    scenario: 'minority',
    seed: 7,
    plant: method(SilentPeers, 'record', () => undefined),
  },
  {
    name: 'a-decision-loses-the-receipts',
    caughtBy: MODELS.counters,
    scenario: 'lost-answer',
    plant: withoutReceipts,
  },
  {
    name: 'a-thawed-node-undoes-a-logout',
    caughtBy: MODELS.sessions,
    scenario: 'thaw-after-logout',
    plant: both(ignoreDeadlines, withoutReceipts),
  },
  {
    name: 'a-thawed-node-takes-a-released-lock',
    caughtBy: MODELS.claims,
    scenario: 'thaw-after-release',
    plant: both(ignoreDeadlines, withoutReceipts),
  },
  {
    name: 'a-late-request-undoes-a-later-write',
    caughtBy: MODELS.values,
    scenario: 'late-put',
    plant: ignoreDeadlines,
  },
  {
    name: 'a-stalled-coordinator-runs-abandoned-calls',
    caughtBy: MODELS.tasks,
    scenario: 'reused-task-id',
    plant: method(Coordinator, 'run', (_, run, call) =>
      run(call.kind === 'add' || call.kind === 'cancel' ? { ...call, untilMs: undefined } : call),
    ),
  },
  {
    name: 'clear-misses-a-confirmed-task',
    caughtBy: MODELS.tasks,
    scenario: 'clear-after-missed-add',
    plant: trustMissingHead,
  },
  {
    name: 'a-woken-node-trusts-its-copies',
    caughtBy: NO_FALSE_END,
    scenario: 'node-sleeps',
    plant: both(
      getter(LoopLag, 'hasJustStalled', () => false),
      getter(Lookups, 'asksAlways', () => false),
    ),
  },
];
