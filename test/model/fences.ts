// A model of one lock and one plain write. It checks the rule "if the highest vote is a live lock, the lock wins".
//
// Three proposers make one attempt each: the claim, its release, and a vote on the write. That vote is either the check
// after a warning, or takes the plain write's place. Any message may be lost or late, and one voter may restart.

import { exploreAll, type Finding, groupsOf } from './breadth-first.js';

export type FenceDefect =
  | 'only-votes-fence-a-key'
  | 'fenced-keys-are-forgotten'
  | 'proposers-drop-the-fence'
  | 'offers-may-drop-the-fence'
  | 'new-voters-copy-only-fences-with-votes'
  | 'new-voters-do-not-warn'
  | 'any-vote-ends-the-warnings'
  | 'four-voters-take-lock-offers';

export interface FenceSearch {
  readonly title: string;
  readonly voters: number;
  readonly defects: readonly FenceDefect[];
}

type Vote = 'none' | 'lock' | 'data';
type Role = 'claim' | 'release' | 'check';

interface Voter {
  readonly promised: number;
  readonly accepted: number;
  readonly vote: Vote;
  readonly isFenced: boolean;
  /** The highest ballot that a lock may have, or 0 if the voter knows that a decision has outranked it. */
  readonly lockBallot: number;
  readonly storesWrite: boolean;
  readonly isLearning: boolean;
}

interface Proposer {
  readonly phase: 'idle' | 'preparing' | 'offering' | 'accepting' | 'decided' | 'failed';
  readonly ballot: number;
  /** The answers in this phase. */
  readonly count: number;
  /** The highest vote among the promises, and then the vote that it asks for. */
  readonly accepted: number;
  readonly vote: Vote;
  readonly hasFence: boolean;
}

interface State extends Readonly<Record<Role, Proposer>> {
  readonly voters: readonly Voter[];
  readonly acks: number;
  readonly isWarned: boolean;
  /** The highest ballot before the restart, or -1. Later ballots are higher. */
  readonly restartedAt: number;
}

type Step = readonly [label: string, next: State];

const ROLES: readonly Role[] = ['claim', 'release', 'check'];
const BALLOTS: Readonly<Record<Role, readonly number[]>> = { claim: [2], release: [4], check: [1, 3, 5] };
const EMPTY: Voter = {
  promised: 0,
  accepted: 0,
  vote: 'none',
  isFenced: false,
  lockBallot: 0,
  storesWrite: false,
  isLearning: false,
};
const IDLE: Proposer = { phase: 'idle', ballot: 0, count: 0, accepted: 0, vote: 'none', hasFence: false };
const FAILED: Proposer = { ...IDLE, phase: 'failed' };

class Rules {
  readonly #size: number;
  readonly #majority: number;
  readonly #defect: FenceDefect | undefined;

  constructor(size: number, defect: FenceDefect | undefined) {
    this.#size = size;
    this.#majority = Math.floor(size / 2) + 1;
    this.#defect = defect;
  }

  *steps(state: State): Generator<Step> {
    for (const [at, voter] of state.voters.entries()) {
      if (voter.isLearning) yield* this.#learn(state, at);
      else for (const role of ROLES) yield* this.#answer(state, role, at);
      yield* this.#acknowledge(state, at);
      yield* this.#commit(state, at);
      yield* this.#forget(state, at);
      if (state.restartedAt < 0) yield [`${at} restarts`, this.#restarted(state, at)];
    }
  }

  faultOf(state: State): string | undefined {
    const { claim, release, check, acks, isWarned } = state;
    const isConfirmed = (acks >= this.#majority && !isWarned) || (check.phase === 'decided' && check.vote === 'data');
    if (!isConfirmed) return undefined;
    if (claim.phase === 'decided' && release.phase === 'idle') return 'the write is confirmed while the lock is held';
    const voters = state.voters.filter(({ isLearning }) => !isLearning);
    const wins = ({ vote, accepted }: Voter): boolean =>
      vote === 'lock' && voters.filter((other) => other.accepted <= accepted).length >= this.#majority;
    return voters.some(wins) ? 'a majority would restore the lock over the confirmed write' : undefined;
  }

  *#answer(state: State, role: Role, at: number): Generator<Step> {
    const proposer = state[role];
    const voter = state.voters[at] as Voter;
    const step = (what: string, [next, answered]: readonly [Proposer, Voter]): Step => [
      `${at} ${what} the ${role} with ballot ${next.ballot}`,
      { ...state, [role]: next, voters: state.voters.with(at, answered) },
    ];
    const { phase, ballot } = proposer;
    for (const fresh of phase === 'idle' ? this.#ballotsFor(state, role) : []) {
      if (fresh <= voter.promised) continue;
      yield step('promises', this.#prepared(role, { ...IDLE, phase: 'preparing', ballot: fresh }, voter));
      if (this.#mayOffer(role, voter)) yield step('vouches for', this.#vouched(role, fresh, voter));
    }
    if (phase === 'preparing' && voter.promised < ballot) yield step('promises', this.#prepared(role, proposer, voter));
    if (phase === 'offering' && voter.promised < ballot && this.#takesOffer(role, proposer, voter))
      yield step('takes the offer of', this.#accepted(proposer, voter));
    if (phase === 'accepting' && voter.promised <= ballot && voter.accepted < ballot)
      yield step('accepts', this.#accepted(proposer, voter));
  }

  /** A plain write is checked only after its quorum. */
  #ballotsFor({ claim, acks, restartedAt }: State, role: Role): readonly number[] {
    if (role === 'release' && claim.phase !== 'decided') return [];
    if (role === 'check' && acks > 0 && acks < this.#majority) return [];
    return BALLOTS[role].filter((ballot) => ballot > restartedAt);
  }

  #promised(role: Role, ballot: number, voter: Voter): Voter {
    const fences = role === 'claim' && this.#defect !== 'only-votes-fence-a-key';
    return { ...voter, promised: ballot, ...(fences && { isFenced: true, lockBallot: ballot }) };
  }

  #prepared(role: Role, proposer: Proposer, voter: Voter): readonly [Proposer, Voter] {
    const promised = this.#promised(role, proposer.ballot, voter);
    if (role === 'claim' && !isFree(voter)) return [FAILED, promised];
    const { accepted, vote } = voter.accepted > proposer.accepted ? voter : proposer;
    const hasFence = proposer.hasFence || voter.isFenced;
    const count = proposer.count + 1;
    if (count < this.#majority) return [{ ...proposer, count, accepted, vote, hasFence }, promised];
    const isLock = role === 'claim' || (role === 'check' && vote === 'lock');
    return [
      { ...IDLE, phase: 'accepting', ballot: proposer.ballot, vote: isLock ? 'lock' : 'data', hasFence },
      promised,
    ];
  }

  #mayOffer(role: Role, voter: Voter): boolean {
    if (role === 'claim')
      return isFree(voter) && this.#size <= (this.#defect === 'four-voters-take-lock-offers' ? 4 : 3);
    return this.#size <= 4 && (voter.vote === 'lock') === (role === 'release');
  }

  #vouched(role: Role, ballot: number, voter: Voter): readonly [Proposer, Voter] {
    const vote = role === 'claim' ? 'lock' : 'data';
    return [
      { ...IDLE, phase: 'offering', ballot, vote, hasFence: voter.isFenced },
      this.#promised(role, ballot, voter),
    ];
  }

  #takesOffer(role: Role, { hasFence }: Proposer, voter: Voter): boolean {
    if (role === 'claim') return isFree(voter);
    if (voter.isFenced && !hasFence && this.#defect !== 'offers-may-drop-the-fence') return false;
    return role === 'release' || voter.vote !== 'lock';
  }

  #accepted(proposer: Proposer, voter: Voter): readonly [Proposer, Voter] {
    const { ballot, vote, hasFence } = proposer;
    const count = proposer.count + 1;
    const isFenced = voter.isFenced || vote === 'lock' || (hasFence && this.#defect !== 'proposers-drop-the-fence');
    return [
      count < this.#majority ? { ...proposer, phase: 'accepting', count } : { ...IDLE, phase: 'decided', ballot, vote },
      {
        ...voter,
        promised: ballot,
        accepted: ballot,
        vote,
        isFenced,
        lockBallot: vote === 'lock' ? ballot : voter.lockBallot,
      },
    ];
  }

  /** A new voter's ACK counts at once. */
  *#acknowledge(state: State, at: number): Generator<Step> {
    const voter = state.voters[at] as Voter;
    if (voter.storesWrite || state.acks >= this.#majority || state.check.phase !== 'idle') return;
    const warns = voter.lockBallot > 0 || (voter.isLearning && this.#defect !== 'new-voters-do-not-warn');
    const voters = state.voters.with(at, { ...voter, storesWrite: true });
    yield [`${at} stores the write`, { ...state, voters, acks: state.acks + 1, isWarned: state.isWarned || warns }];
  }

  /** A voter stops warning once it hears that data was decided under a ballot above every lock's. */
  *#commit(state: State, at: number): Generator<Step> {
    const voter = state.voters[at] as Voter;
    const isFinal = ({ phase }: Proposer): boolean =>
      phase === 'decided' || (phase === 'accepting' && this.#defect === 'any-vote-ends-the-warnings');
    const outranks = (each: Proposer): boolean =>
      isFinal(each) && each.vote === 'data' && each.ballot > voter.lockBallot;
    if (voter.lockBallot > 0 && [state.release, state.check].some(outranks))
      yield [`${at} hears of a decision`, { ...state, voters: state.voters.with(at, { ...voter, lockBallot: 0 }) }];
  }

  /** A voter forgets a vote for data once its store has that data or the write. Its proposer has given up by then. */
  *#forget(state: State, at: number): Generator<Step> {
    const voter = state.voters[at] as Voter;
    if (voter.vote !== 'data' || (voter.isFenced && this.#defect !== 'fenced-keys-are-forgotten')) return;
    const voters = state.voters.with(at, { ...EMPTY, promised: voter.promised, storesWrite: true });
    const role = BALLOTS.release.includes(voter.accepted) ? 'release' : 'check';
    yield [`${at} forgets its vote`, { ...state, voters, [role]: ended(state[role]) }];
  }

  /** The next list ends all open attempts, and the origin checks a write whose ACKs are from both lists. */
  #restarted(state: State, at: number): State {
    return {
      voters: state.voters.with(at, { ...EMPTY, isLearning: true }),
      claim: ended(state.claim),
      release: ended(state.release),
      check: ended(state.check),
      acks: state.acks,
      isWarned: state.isWarned || (state.acks > 0 && state.acks < this.#majority),
      restartedAt: Math.max(...state.voters.map(({ promised }) => promised)),
    };
  }

  /** The new voter copies from any half of the previous list. */
  *#learn(state: State, at: number): Generator<Step> {
    for (const teachers of groupsOf(state.voters.toSpliced(at, 1), Math.ceil(this.#size / 2))) {
      const learned = teachers.reduce(this.#copied, { ...(state.voters[at] as Voter), isLearning: false });
      const lockBallot = learned.lockBallot > 0 ? Math.max(...state.voters.map(({ promised }) => promised)) : 0;
      yield [`${at} learns`, { ...state, voters: state.voters.with(at, { ...learned, lockBallot }) }];
    }
  }

  readonly #copied = (own: Voter, teacher: Voter): Voter => {
    const { accepted, vote } = teacher.accepted > own.accepted ? teacher : own;
    const isCopied = teacher.vote !== 'none' || this.#defect !== 'new-voters-copy-only-fences-with-votes';
    const isFenced = own.isFenced || (teacher.isFenced && isCopied);
    const lockBallot = Math.max(own.lockBallot, isCopied ? teacher.lockBallot : 0);
    return {
      ...own,
      promised: accepted,
      accepted,
      vote,
      isFenced,
      lockBallot,
      storesWrite: own.storesWrite || teacher.storesWrite,
    };
  };
}

function ended(proposer: Proposer): Proposer {
  return proposer.phase === 'idle' || proposer.phase === 'decided' ? proposer : FAILED;
}

function isFree({ vote, storesWrite }: Voter): boolean {
  return vote === 'none' && !storesWrite;
}

/** The voters are interchangeable, so states that differ only in their order get the same name. */
function nameOf({ voters, claim, release, check, acks, isWarned, restartedAt }: State): string {
  const ofVoter = (voter: Voter): string =>
    `${voter.promised}${voter.accepted}${voter.vote[0]}${+voter.isFenced}${voter.lockBallot}${+voter.storesWrite}${+voter.isLearning}`;
  const ofProposer = ({ phase, ballot, count, accepted, vote, hasFence }: Proposer): string =>
    `${phase[0]}${ballot}${count}${accepted}${vote[0]}${+hasFence}`;
  const names = [...voters.map(ofVoter).sort(), ...[claim, release, check].map(ofProposer)];
  return [...names, acks, +isWarned, restartedAt].join('');
}

export function exploreFences({ voters }: FenceSearch, defect?: FenceDefect): Finding {
  const rules = new Rules(voters, defect);
  const proposers = { claim: IDLE, release: IDLE, check: IDLE };
  const first = { voters: Array(voters).fill(EMPTY), ...proposers, acks: 0, isWarned: false, restartedAt: -1 };
  return exploreAll(['the key is free', first], rules, nameOf);
}
