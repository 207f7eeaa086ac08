// Deliberate bugs in counters and queues.
import { ConditionalWriter } from '../../../src/consensus/conditional-writer.js';
import { Tickets } from '../../../src/jobs/forwarding/tickets.js';
import { Draft } from '../../../src/jobs/log/draft.js';
import { HeadGuard } from '../../../src/jobs/log/head-guard.js';
import { LogRoom } from '../../../src/jobs/log/log-room.js';
import { QueueLog } from '../../../src/jobs/log/queue-log.js';
import { Conversion } from '../../../src/jobs/older/conversion.js';
import { Queues } from '../../../src/jobs/queues/queues.js';
import { INVARIANTS } from '../oracle/invariant.js';
import { ONE_OUTCOME } from '../scenarios/jobs/endings.js';
import { ALL_DONE } from '../scenarios/jobs/jobs.js';
import { UPGRADED } from '../scenarios/jobs/upgrade.js';
import { ONE_LEASE } from '../scenarios/jobs/working.js';
import { MODELS } from '../scenarios/programs/subject.js';
import { both, getter, type Mutation, method } from './patch.js';
import { withoutReceipts } from './programs.js';

export const JOBS: readonly Mutation[] = [
  {
    name: 'a-repeated-request-counts-again',
    caughtBy: MODELS.counters,
    scenario: 'duplicated-increments',
    plant: both(
      method(Tickets, 'once', (_self, _once, _from, _ticket, run) => run()),
      withoutReceipts,
    ),
  },
  {
    name: 'a-lease-ends-early',
    caughtBy: ONE_LEASE,
    scenario: 'jobs',
    plant: method(Queues, 'run', (_, run, call) =>
      run(call.kind === 'take' ? { ...call, leaseSeconds: call.leaseSeconds - 1 } : call),
    ),
  },
  {
    name: 'a-finished-task-is-cancelled',
    caughtBy: ONE_OUTCOME,
    scenario: 'jobs',
    plant: method(Queues, 'run', async (_, run, call) => {
      const outcome = await run(call);
      return call.kind === 'cancel' && outcome.kind === 'unmet'
        ? ({ kind: 'ok', isSetAside: false } as const)
        : outcome;
    }),
  },
  {
    name: 'a-restart-ends-every-lease',
    caughtBy: ONE_LEASE,
    scenario: 'lease-across-restart',
    plant: method(ConditionalWriter, 'update', (_, update, key, sound) =>
      update(key, {
        ...sound,
        plan: (...args) => {
          const value = sound.plan(...args);
          return typeof value === 'string' ? value : { ...value, holdSeconds: 0 };
        },
      }),
    ),
  },
  {
    name: 'voters-accept-heads-without-their-ancestors',
    caughtBy: INVARIANTS.segments,
    scenario: 'missed-segments',
    plant: method(HeadGuard, 'verdictOn', (_, verdictOn, step, own) => verdictOn(step, own) && 'fits'),
  },
  {
    name: 'a-lost-segment-stays-folded',
    caughtBy: ALL_DONE,
    scenario: 'crowded-jobs',
    seed: 11,
    plant: method(Draft, 'undo', () => undefined),
  },
  {
    name: 'cleaning-drops-live-rows',
    caughtBy: ALL_DONE,
    scenario: 'crowded-jobs',
    seed: 2,
    plant: method(QueueLog, 'segments', (_, segments) => [...segments()].slice(-50)),
  },
  {
    name: 'a-full-voter-never-cleans',
    caughtBy: ALL_DONE,
    scenario: 'crowded-jobs',
    plant: both(
      getter(LogRoom, 'needsCleaning', () => false),
      method(Draft, 'write', (_, write, row, purpose) => (purpose === 'upkeep' ? undefined : write(row, purpose))),
    ),
  },
  {
    name: 'a-conversion-trusts-its-own-keys',
    caughtBy: UPGRADED,
    scenario: 'queue-upgrade',
    seed: 3,
    plant: both(
      method(Conversion, 'survey', () => Promise.resolve(true)),
      method(Conversion, 'hasUnconverted', (self, _, queue, head) => self.hasKeysOf(queue) && !head?.convertedMs),
    ),
  },
  {
    name: 'a-conversion-ends-the-leases',
    caughtBy: UPGRADED,
    scenario: 'queue-upgrade',
    plant: method(Draft, 'write', (_, write, row, purpose) =>
      write(purpose === 'upkeep' ? { ...row, standing: { ...row.standing, dueMs: 0 } } : row, purpose),
    ),
  },
];
