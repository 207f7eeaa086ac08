// A model of one queue's log. It checks that a majority stores every segment that the decided head needs, and that no
// node stores a segment which wasn't decided.
//
// Each ballot either finishes the head that it finds, or appends a segment, which may drop its ancestors. Any vote,
// commit or copy may be lost or late, and one voter may restart. A full voter is one that gets no more messages.

import { exploreAll, type Finding, groupsOf, type Step } from './breadth-first.js';

export type LogDefect =
  | 'voters-accept-heads-without-their-ancestors'
  | 'voters-store-any-replaced-vote'
  | 'proposers-build-on-an-open-head'
  | 'finished-votes-need-no-ancestors'
  | 'voters-trim-before-the-decision'
  | 'segments-are-named-by-their-position'
  | 'new-voters-copy-only-the-head';

export interface LogSearch {
  readonly title: string;
  readonly voters: number;
  readonly ballots: number;
  readonly defects: readonly LogDefect[];
}

/** A segment is named after the ballot that has proposed it. */
interface Segment {
  readonly name: number;
  /** The names of all its ancestors, oldest first. */
  readonly ancestors: readonly number[];
  /** It needs the ancestors from this name on. */
  readonly first: number;
}

interface Voter {
  readonly promised: number;
  readonly accepted: number;
  readonly vote: Segment | undefined;
  /** The segments under their own keys. */
  readonly stored: readonly number[];
  /** It refuses the segments below this name. */
  readonly floor: number;
}

interface Proposal {
  readonly segment: Segment;
  readonly votes: number;
}

interface State {
  readonly voters: readonly Voter[];
  /** By ballot, from 1. */
  readonly proposals: readonly Proposal[];
  readonly hasRestarted: boolean;
}

const EMPTY: Voter = { promised: 0, accepted: 0, vote: undefined, stored: [], floor: 0 };

function neededBy({ ancestors, first }: Segment): readonly number[] {
  return ancestors.filter((name) => name >= first);
}

function storing(voter: Voter, names: readonly number[], first = 0): Voter {
  const floor = Math.max(voter.floor, first);
  const stored = [...new Set([...voter.stored, ...names])].filter((name) => name >= floor).sort();
  return { ...voter, stored, floor };
}

function highestOf(voters: readonly Voter[]): Voter {
  return voters.reduce((highest, voter) => (voter.accepted > highest.accepted ? voter : highest));
}

class Rules {
  readonly #ballots: number;
  readonly #majority: number;
  readonly #defect: LogDefect | undefined;

  constructor({ voters, ballots }: LogSearch, defect: LogDefect | undefined) {
    this.#ballots = ballots;
    this.#majority = Math.floor(voters / 2) + 1;
    this.#defect = defect;
  }

  *steps(state: State): Generator<Step<State>> {
    if (state.proposals.length < this.#ballots) yield* this.#propose(state);
    for (const [at, voter] of state.voters.entries()) {
      yield* this.#accept(state, voter, at);
      yield* this.#store(state, voter, at);
      if (!state.hasRestarted) yield* this.#restart(state, at);
    }
  }

  faultOf(state: State): string | undefined {
    const decided = this.#decided(state);
    const head = decided.at(-1);
    const chain = head === undefined ? [] : [...head.ancestors, head.name];
    const stray = [...state.voters.flatMap(({ stored }) => stored), ...decided.map(({ name }) => name)].find(
      (name) => !chain.includes(name),
    );
    if (stray !== undefined) return `S${stray} counts as decided, but isn't in the log`;
    const isRare = (name: number): boolean =>
      state.voters.filter(({ stored }) => stored.includes(name)).length < this.#majority;
    const rare = head && neededBy(head).find(isRare);
    return rare === undefined ? undefined : `the head needs S${rare}, which no majority stores`;
  }

  #decided({ proposals }: State): readonly Segment[] {
    return proposals.filter(({ votes }) => votes >= this.#majority).map(({ segment }) => segment);
  }

  /** A majority promises the next ballot. */
  *#propose(state: State): Generator<Step<State>> {
    const name = state.proposals.length + 1;
    for (const group of groupsOf([...state.voters.keys()], this.#majority)) {
      const asked = state.voters.filter((_, at) => group.includes(at));
      const voters = state.voters.map((voter, at) => (group.includes(at) ? { ...voter, promised: name } : voter));
      for (const segment of this.#choices(asked, name)) {
        const label = `${group.join(' and ')} promise ballot ${name}, for S${segment.name} from S${segment.first}`;
        yield [label, { ...state, voters, proposals: [...state.proposals, { segment, votes: 0 }] }];
      }
    }
  }

  #choices(asked: readonly Voter[], name: number): readonly Segment[] {
    const { accepted, vote: head } = highestOf(asked);
    if (head === undefined) return [{ name, ancestors: [], first: name }];
    const isAgreed = asked.every((voter) => voter.accepted === accepted);
    const isDecided = isAgreed || asked.some(({ stored }) => stored.includes(head.name));
    if (!isDecided && this.#defect !== 'proposers-build-on-an-open-head') return [head];
    const ancestors = [...head.ancestors, head.name];
    return [head, ...[...neededBy(head), head.name, name].map((first) => ({ name, ancestors, first }))];
  }

  *#accept(state: State, voter: Voter, at: number): Generator<Step<State>> {
    for (const [index, { segment, votes }] of state.proposals.entries()) {
      const ballot = index + 1;
      if (ballot < voter.promised || ballot <= voter.accepted) continue;
      const own = voter.vote && this.#proves(segment, voter.vote) ? [voter.vote.name] : [];
      const kept = storing(voter, own, this.#defect === 'voters-trim-before-the-decision' ? segment.first : 0);
      if (!this.#mayAccept(kept, segment, ballot)) continue;
      const voters = state.voters.with(at, { ...kept, promised: ballot, accepted: ballot, vote: segment });
      const proposals = state.proposals.with(index, { segment, votes: votes + 1 });
      yield [`${at} accepts ballot ${ballot}`, { ...state, voters, proposals }];
    }
  }

  /** Whether the next head shows that a voter's last vote was decided. */
  #proves({ name, ancestors }: Segment, own: Segment): boolean {
    if (this.#defect === 'voters-store-any-replaced-vote') return name !== own.name;
    if (this.#defect === 'segments-are-named-by-their-position') return ancestors.length === own.ancestors.length + 1;
    return ancestors.at(-1) === own.name;
  }

  #mayAccept({ stored, floor }: Voter, segment: Segment, ballot: number): boolean {
    if (this.#defect === 'voters-accept-heads-without-their-ancestors') return true;
    if (this.#defect === 'finished-votes-need-no-ancestors' && segment.name !== ballot) return true;
    return neededBy(segment).every((name) => name < floor || stored.includes(name));
  }

  /** A commit brings a decided head. Repair and fetching bring what another voter stores. */
  *#store(state: State, voter: Voter, at: number): Generator<Step<State>> {
    const having = (next: Voter): State => ({ ...state, voters: state.voters.with(at, next) });
    for (const { name, first } of this.#decided(state))
      yield [`${at} gets the head S${name}`, having(storing(voter, [name], first))];
    for (const name of new Set(state.voters.flatMap(({ stored }) => stored)))
      yield [`${at} copies S${name}`, having(storing(voter, [name]))];
  }

  /** The new process learns from a majority of the old list. The next list ends all open ballots. */
  *#restart(state: State, at: number): Generator<Step<State>> {
    const promised = state.proposals.length + 1;
    for (const teachers of groupsOf(state.voters.toSpliced(at, 1), this.#majority)) {
      const { accepted, vote } = highestOf(teachers);
      const names = this.#defect === 'new-voters-copy-only-the-head' ? [] : teachers.flatMap(({ stored }) => stored);
      const learner = storing({ ...EMPTY, accepted, vote }, names, Math.max(...teachers.map(({ floor }) => floor)));
      // A copied vote has been counted already, so it gets a ballot that no other voter can agree with.
      const copied = { ...learner, accepted: accepted && accepted - 0.5 };
      const voters = state.voters.with(at, copied).map((voter) => ({ ...voter, promised }));
      yield [`${at} restarts`, { ...state, voters, hasRestarted: true }];
    }
  }
}

/** The voters are interchangeable, so states that differ only in their order get the same name. */
function nameOf({ voters, proposals, hasRestarted }: State): string {
  const ofVoter = ({ promised, accepted, stored, floor }: Voter): string => `${promised}${accepted}${floor}:${stored}`;
  const ofProposal = ({ segment, votes }: Proposal): string =>
    `${segment.name}${segment.first}${votes}:${segment.ancestors}`;
  return [...voters.map(ofVoter).sort(), ...proposals.map(ofProposal), +hasRestarted].join(' ');
}

export function exploreLogs(search: LogSearch, defect?: LogDefect): Finding {
  const first = { voters: Array(search.voters).fill(EMPTY), proposals: [], hasRestarted: false };
  return exploreAll(['the queue is empty', first], new Rules(search, defect), nameOf);
}
