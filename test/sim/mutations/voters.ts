// Deliberate bugs in the voters, which decide conditional writes.
import { compareVersions } from '../../../src/basics/version.js';
import { Calls } from '../../../src/cluster/calls/calls.js';
import { Polls } from '../../../src/consensus/deciding/polls.js';
import { ListChanger } from '../../../src/consensus/list/list-changer.js';
import { Succession } from '../../../src/consensus/list/succession.js';
import { Blocks } from '../../../src/consensus/memory/blocks.js';
import { ClaimsMemory } from '../../../src/consensus/memory/claims-memory.js';
import { Registers } from '../../../src/consensus/memory/registers.js';
import { MemberTable } from '../../../src/gossip/peers/member-table.js';
import { VoterTable } from '../../../src/gossip/peers/voter-table.js';
import { OwnState } from '../../../src/gossip/state/own-state.js';
import { Reconcilers } from '../../../src/gossip/state/reconcilers.js';
import { MIGRATION } from '../../../src/operations/migration/record.js';
import { EventQueue } from '../../../src/ports/event-queue.js';
import { ExpiredVersions } from '../../../src/store/expiry.js';
import { Slots } from '../../../src/store/slots.js';
import type { Operation } from '../../../src/wire/message.js';
import { INVARIANTS } from '../oracle/invariant.js';
import { NEXT_IS_SAFE } from '../scenarios/careful-operator.js';
import { both, getter, type Mutation, method } from './patch.js';

const caughtBy = INVARIANTS.registers;

function withoutWaking<Result>(act: () => Result): Result {
  const remedy = method(Reconcilers, 'wake', () => undefined)();
  const result = act();
  remedy();
  return result;
}

export const VOTERS: readonly Mutation[] = [
  {
    name: 'voters-that-have-forgotten-vote',
    caughtBy,
    scenario: 'uncommitted-lock-3',
    plant: method(Registers, 'take', (_, take, step, mayTakeOffer) => {
      const result = take(step, mayTakeOffer);
      return result.kind === 'told' ? { kind: 'told' as const } : result;
    }),
  },
  {
    name: 'a-promise-is-broken',
    caughtBy,
    scenario: 'crossed-ballots',
    seed: 3,
    plant: method(Registers, 'take', (_, take, step, mayTakeOffer) => {
      const { ballot } = step;
      return take(
        step.kind === 'accept' ? { ...step, ballot: { ...ballot, ms: ballot.ms + 1000 } } : step,
        mayTakeOffer,
      );
    }),
  },
  {
    name: 'a-write-counts-before-it-is-accepted',
    caughtBy,
    scenario: 'cut-off-proposer',
    plant: both(
      method(Polls, 'ask', (_, ask, step, options) => {
        const outcome = ask(step, options);
        return step.kind === 'accept' ? Promise.resolve({ kind: 'majority', told: [] }) : outcome;
      }),
      method(Polls, 'offer', (_, offer, step) => offer(step) && Promise.resolve({ kind: 'majority', told: [] })),
    ),
  },
  {
    name: 'offers-replace-newer-values',
    caughtBy,
    scenario: 'uncommitted-lock-3',
    plant: method(Registers, 'take', (_, take, step, mayTakeOffer) => {
      const result = take(step, mayTakeOffer);
      return result.kind === 'declined' && mayTakeOffer ? take({ ...step, kind: 'accept' }) : result;
    }),
  },
  {
    name: 'an-aborted-vote-hides-a-plain-write',
    caughtBy,
    scenario: 'claims-busy',
    seed: 18,
    plant: method(Registers, 'take', (_, take, ...args) => {
      const result = take(...args);
      if (result.kind !== 'told') return result;
      const { held, ...rest } = result;
      return held && rest.decided && compareVersions(held.version, rest.decided.version) < 0 ? rest : result;
    }),
  },
  {
    name: 'one-node-alone-changes-the-voters',
    caughtBy,
    scenario: 'shrinking-minority',
    plant: method(Succession, 'decide', (_, decide, before, next) =>
      before === undefined ? decide(before, next) : Promise.resolve({ kind: 'decided', list: { ...next, former: [] } }),
    ),
  },
  {
    name: 'new-voters-vote-without-having-learnt',
    caughtBy,
    scenario: 'inherited-lock',
    plant: method(Registers, 'learn', () => undefined),
  },
  {
    name: 'claims-end-early',
    caughtBy,
    scenario: 'claims-quiet',
    plant: method(Calls, 'change', (_, make, change) => {
      const { value } = change;
      return make({ ...change, value: value && { ...value, ttlSeconds: Math.ceil(Number(value.ttlSeconds) / 2) } });
    }),
  },
  {
    name: 'wiped-voters-prove-that-no-lock-is-held',
    caughtBy,
    scenario: 'lock-on-a-lost-disk',
    plant: method(VoterTable, 'haveDirectories', () => false),
  },
  {
    name: 'a-restart-of-all-ends-every-claim',
    caughtBy,
    scenario: 'lock-across-restart',
    plant: both(
      getter(ClaimsMemory, 'leftMs', () => 0),
      getter(ClaimsMemory, 'formerBlocks', () => Blocks.NONE),
    ),
  },
  {
    name: 'unknown-voters-are-taken-for-none',
    caughtBy,
    scenario: 'careful-operator',
    plant: method(ListChanger, 'search', ({ areThere }) => Promise.resolve(areThere ? 'found' : 'none')),
  },
  {
    name: 'voters-let-conditions-overtake-plain-writes',
    caughtBy,
    scenario: 'overtaken-write',
    plant: method(Registers, 'mayOvertake', () => false),
  },
  {
    name: 'expired-versions-are-forgotten',
    caughtBy,
    scenario: 'careful-operator',
    seed: 5,
    plant: both(
      method(Slots, 'extend', () => undefined),
      method(ExpiredVersions, 'add', () => undefined),
    ),
  },
  {
    name: 'a-changed-description-wakes-nobody',
    caughtBy: INVARIANTS.reconciled,
    scenario: 'dead-migration-source',
    plant: both(
      method(MemberTable, 'learn', (members, learn, info, evidence) =>
        members.get(info.id) ? withoutWaking(() => learn(info, evidence)) : learn(info, evidence),
      ),
      method(EventQueue, 'add', (_, add, event) =>
        (event as Operation | undefined)?.kind === MIGRATION ? undefined : add(event),
      ),
    ),
  },
  {
    name: 'next-ignores-the-voters',
    caughtBy: NEXT_IS_SAFE,
    scenario: 'stop-after-next',
    plant: both(
      getter(ListChanger, 'report', () => ({ list: '', seats: 0, running: [], canVote: false })),
      getter(OwnState, 'now', (_, now) => ({ ...now, isVoteDue: false })),
    ),
  },
];
