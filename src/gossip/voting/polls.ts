import type { ClusterClock } from '../cluster-clock.js';
import type { Peers } from '../peers.js';
import type { QuestionOf, ReplicaAnswer } from '../replication/requests.js';
import { type Deadline, Deadlines } from '../timers.js';
import { compareVersions } from '../version.js';
import type { Ballot, Step, StepResult } from './register.js';
import { majorityOf, type Voter, type VoterList } from './voter-list.js';

/** How long a voter has to answer, in milliseconds. */
export const VOTE_TIMEOUT_MS = 1000;
/** After this time without a majority, in milliseconds, all others are asked as well. */
const LATE_MS = 50;
/** How long a voter that has not answered comes last, in milliseconds. */
const SILENT_MS = 5000;
/** Most steps in one question, and most bytes of values, but for the last one: longer messages need a connection of their own. */
const BATCH = { steps: 1024, bytes: 48 * 1024 } as const;

type Told = Extract<StepResult, { readonly kind: 'told' }>;

/**
 * - `majority`: so many have taken the step; `told` is what they said.
 * - `refused`: a higher ballot was promised.
 * - `full`: voters have no capacity for the value.
 * - `silent`: too few have answered.
 * - `none`: there is no list of voters yet.
 */
export type PollOutcome =
  | { readonly kind: 'majority'; readonly told: readonly Told[] }
  | { readonly kind: 'refused'; readonly promised: Ballot }
  | { readonly kind: 'full' | 'silent' | 'none' };

/** What polls need of the list of voters. */
export interface VotersView {
  readonly list: VoterList | undefined;
  /** Whether this node may still lack plain writes that its previous process acknowledged. */
  readonly isCatchingUp: boolean;
  /** This node's own vote; `undefined` where it may not vote now. */
  vote(step: Step): StepResult | undefined;
  /** Asks a process. `undefined` where that has ended, or does not answer. */
  ask(voter: Voter, question: QuestionOf<'vote'>): Promise<ReplicaAnswer<'vote'> | undefined>;
  /** A voter knows another list. */
  heard(list: VoterList): void;
  /** A voter is another process by now, or says nothing. */
  doubted(): void;
}

/** Counts the votes for one step, and asks another voter for each that has not taken it. */
class Poll {
  /** The other voters, in the order in which they are asked. */
  readonly #others: readonly VoteSender[];
  #asked = 0;
  readonly #step: Step;
  readonly #needed: number;
  readonly #told: Told[] = [];
  #taken = 0;
  #open: number;
  #promised: Ballot | undefined;
  #isFull = false;
  /** A voter that is catching up may lack a plain write, so the others are heard too, until the poll is late. */
  #hearsAll = false;
  #isLate = false;
  #settle: ((outcome: PollOutcome) => void) | undefined;

  constructor(step: Step, voters: number, others: readonly VoteSender[], settle: (outcome: PollOutcome) => void) {
    this.#step = step;
    this.#needed = majorityOf(voters);
    this.#others = others;
    this.#open = voters;
    this.#settle = settle;
  }

  get isOver(): boolean {
    return this.#settle === undefined;
  }

  /** Asks so many as a majority takes, besides those who have taken it. */
  begin(): void {
    for (let left = this.#needed - this.#taken; left > 0; left--) this.#askNext();
  }

  /** Somebody takes long. */
  late(): void {
    this.#isLate = true;
    if (this.#taken >= this.#needed) this.#end({ kind: 'majority', told: this.#told });
    this.#askAll();
  }

  #askAll(): void {
    while (!this.isOver && this.#asked < this.#others.length) this.#askNext();
  }

  /** @param result `undefined` where the voter has not voted */
  add(result: StepResult | undefined, isCatchingUp: boolean): void {
    if (this.isOver) return;
    this.#open--;
    this.#hearsAll ||= isCatchingUp && result?.kind === 'told';
    if (this.#hearsAll) this.#askAll();
    const isTaken = result?.kind === 'told' || result?.kind === 'accepted';
    if (isTaken) this.#taken++;
    if (result?.kind === 'told') this.#told.push(result);
    if (result?.kind === 'full') this.#isFull = true;
    if (result?.kind === 'refused') this.#promised = higher(this.#promised, result.promised);
    this.#judge(isTaken);
  }

  #judge(isTaken: boolean): void {
    const hasHeardEnough = !this.#hearsAll || this.#open === 0 || this.#isLate;
    if (this.#taken >= this.#needed && hasHeardEnough) this.#end({ kind: 'majority', told: this.#told });
    else if (this.#taken + this.#open < this.#needed) this.#end(this.#failure);
    else if (!isTaken) this.#askNext();
  }

  get #failure(): PollOutcome {
    if (this.#promised !== undefined) return { kind: 'refused', promised: this.#promised };
    return { kind: this.#isFull ? 'full' : 'silent' };
  }

  #askNext(): void {
    this.#others[this.#asked++]?.add({ step: this.#step, poll: this });
  }

  #end(outcome: PollOutcome): void {
    const settle = this.#settle;
    this.#settle = undefined;
    settle?.(outcome);
  }
}

function higher(known: Ballot | undefined, ballot: Ballot): Ballot {
  return known !== undefined && compareVersions(known, ballot) > 0 ? known : ballot;
}

/** Asks the voters, each for many keys at a time. */
export class Polls {
  readonly #clock: ClusterClock;
  readonly #peers: Peers;
  readonly #voters: VotersView;
  /** Polls that ask further voters when their time is over. Bounded by the decisions under way. */
  readonly #late: Deadlines<Poll>;
  /** Of the present list. */
  #senders: readonly VoteSender[] = [];
  #list: VoterList | undefined;

  constructor(clock: ClusterClock, peers: Peers, voters: VotersView) {
    this.#clock = clock;
    this.#peers = peers;
    this.#voters = voters;
    this.#late = new Deadlines(clock, LATE_MS, (poll) => poll.late());
  }

  get list(): VoterList | undefined {
    return this.#voters.list;
  }

  /** Asks no more voters than a majority takes, unless one of them does not answer soon. Never rejects. */
  ask(step: Step): Promise<PollOutcome> {
    const { list } = this.#voters;
    if (list === undefined) return Promise.resolve({ kind: 'none' });
    return new Promise((resolve) => {
      const others = this.#sendersOf(list);
      const poll = new Poll(step, list.voters.length, others, (outcome) => {
        if (deadline !== undefined) this.#late.delete(deadline);
        resolve(outcome);
      });
      let deadline: Deadline<Poll> | undefined;
      if (others.length < list.voters.length) poll.add(this.#voters.vote(step), this.#voters.isCatchingUp);
      poll.begin();
      if (!poll.isOver) deadline = this.#late.add(poll);
    });
  }

  /** Whoever has been silent lately comes last. Else the ones after this node come first, so that all are asked equally often. */
  #sendersOf(list: VoterList): readonly VoteSender[] {
    if (list !== this.#list) {
      const { self } = this.#peers;
      const others = list.voters
        .filter(({ instance }) => instance !== self.instance)
        .sort((a, b) => (a.id < b.id ? -1 : 1));
      const after = others.findIndex(({ id }) => id > self.id);
      const inTurn = [...others.slice(Math.max(0, after)), ...others.slice(0, Math.max(0, after))];
      this.#list = list;
      this.#senders = inTurn.map((voter) => new VoteSender(this.#clock, this.#voters, list, voter));
    }
    if (!this.#senders.some(({ isSilent }) => isSilent)) return this.#senders;
    return [...this.#senders].sort((a, b) => Number(a.isSilent) - Number(b.isSilent));
  }
}

interface Item {
  readonly step: Step;
  readonly poll: Poll;
}

/** Brings steps to one voter. */
class VoteSender {
  readonly #clock: ClusterClock;
  readonly #voters: VotersView;
  readonly #list: VoterList;
  readonly #voter: Voter;
  /** Bounded by the decisions under way. */
  #queue: Item[] = [];
  #isBusy = false;
  /** As of the voter's last answer. */
  #isCatchingUp = false;
  /** Monotonic time of the last question that was not answered. */
  #silentMs = Number.NEGATIVE_INFINITY;

  constructor(clock: ClusterClock, voters: VotersView, list: VoterList, voter: Voter) {
    this.#clock = clock;
    this.#voters = voters;
    this.#list = list;
    this.#voter = voter;
  }

  get isSilent(): boolean {
    return this.#clock.monotonicMs() - this.#silentMs < SILENT_MS;
  }

  add(item: Item): void {
    this.#queue.push(item);
    this.#arm();
  }

  /** One question at a time, with all that has come until then: also what follows from the answer to the last one. */
  #arm(): void {
    if (this.#isBusy || this.#queue.length === 0) return;
    this.#isBusy = true;
    this.#clock.setTimer(0, () => void this.#send());
  }

  async #send(): Promise<void> {
    const batches: Promise<void>[] = [];
    while (this.#queue.length > 0) batches.push(this.#sendBatch(this.#next()));
    await Promise.all(batches);
    this.#isBusy = false;
    this.#arm();
  }

  async #sendBatch(items: readonly Item[]): Promise<void> {
    const results = items.length === 0 ? [] : await this.#ask(items.map(({ step }) => step));
    for (const [at, { poll }] of items.entries()) poll.add(results[at], this.#isCatchingUp);
  }

  /** The others have decided some by now without this voter: those are left out. */
  #next(): readonly Item[] {
    const items: Item[] = [];
    let [taken, bytes] = [0, 0];
    for (const item of this.#queue) {
      if (items.length >= BATCH.steps || bytes >= BATCH.bytes) break;
      taken++;
      if (item.poll.isOver && item.step.kind !== 'accept') continue;
      items.push(item);
      bytes += item.step.decided?.bytes?.byteLength ?? 0;
    }
    this.#queue = this.#queue.slice(taken);
    return items;
  }

  async #ask(steps: readonly Step[]): Promise<readonly StepResult[]> {
    const { era, number } = this.#list;
    const answer = await this.#voters.ask(this.#voter, { op: 'vote', era, number, steps });
    if (answer === undefined) {
      this.#silentMs = this.#clock.monotonicMs();
      this.#voters.doubted();
      return [];
    }
    const { results = [], list, clusterMs, isCatchingUp = false } = answer;
    this.#isCatchingUp = isCatchingUp;
    if (list !== undefined) this.#voters.heard(list);
    // What it tells of lifetimes was so when it answered: this process may have stood still since.
    const isLate = clusterMs !== undefined && this.#clock.sinceMs(clusterMs) > VOTE_TIMEOUT_MS;
    return results.length === steps.length && !isLate ? results : [];
  }
}
