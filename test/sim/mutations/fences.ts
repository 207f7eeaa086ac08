import { RegisterTable } from '../../../src/consensus/memory/register-table.js';
import { Registers } from '../../../src/consensus/memory/registers.js';
import { Retention } from '../../../src/consensus/memory/retention.js';
import type { VoteStep } from '../../../src/wire/votes.js';
import { LOCKS_AND_PUTS } from '../scenarios/programs/lock-races.js';
import { both, type Mutation, method } from './patch.js';

const RACES = { caughtBy: LOCKS_AND_PUTS, scenario: 'lock-races' } as const;

function withoutFence(step: VoteStep): VoteStep {
  return { ...step, fenceMs: undefined };
}

/** Those that the model of fences has too have the same names there. */
export const FENCES: readonly Mutation[] = [
  {
    ...RACES,
    name: 'voters-fence-nothing',
    seed: 4,
    plant: method(RegisterTable, 'fence', () => undefined),
  },
  {
    ...RACES,
    name: 'only-votes-fence-a-key',
    seed: 7,
    plant: both(
      method(Registers, 'take', (_, take, step, mayTakeOffer) =>
        take(step.kind === 'prepare' ? withoutFence(step) : step, mayTakeOffer),
      ),
      method(Registers, 'vouch', ({ table }, vouch, step) => {
        const { fenceMs = 0, lockBallot } = table.get(step.key) ?? {};
        const hasVouched = vouch(step);
        Object.assign(table.get(step.key) ?? {}, { fenceMs, lockBallot });
        return hasVouched;
      }),
    ),
  },
  {
    ...RACES,
    name: 'fenced-keys-are-forgotten',
    seed: 21,
    plant: method(Retention, 'isOver', (_, isOver, register) => isOver({ ...register, fenceMs: 0 })),
  },
  {
    ...RACES,
    name: 'reads-ignore-fences',
    seed: 36,
    plant: method(Registers, 'take', (_, take, step, mayTakeOffer) => {
      const result = take(step, mayTakeOffer);
      return step.kind === 'look' && result.kind === 'told' ? { ...result, mayBeLocked: undefined } : result;
    }),
  },
];
