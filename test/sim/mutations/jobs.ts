// Deliberate bugs in counters and queues.
import { ConditionalWriter } from '../../../src/consensus/conditional-writer.js';
import { Tickets } from '../../../src/jobs/forwarding/tickets.js';
import { Queues } from '../../../src/jobs/queues/queues.js';
import { ONE_OUTCOME } from '../scenarios/jobs/endings.js';
import { ONE_LEASE } from '../scenarios/jobs/working.js';
import { MODELS } from '../scenarios/programs/subject.js';
import { both, type Mutation, method } from './patch.js';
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
];
