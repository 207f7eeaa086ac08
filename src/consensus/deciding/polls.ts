import { NO_BYTES } from '../../basics/entry.js';
import { majorityOf, overlapOf } from '../../basics/majority.js';
import { isReservedKey } from '../../basics/reserved-keys.js';
import { compareVersions } from '../../basics/version.js';
import { isAvailable } from '../../gossip/peers/member.js';
import type { Peers } from '../../gossip/peers/peers.js';
import type { ClusterClock } from '../../ports/cluster-clock.js';
import { type Deadline, Deadlines } from '../../ports/timers.js';
import { LARGE_VALUE_BYTES } from '../../replication/repair/arrivals.js';
import { type Cover, electorsOf, haveAllValues, isIn, type Voter, type VoterList } from '../../wire/voter-list.js';
import type { Ballot, Decided, StepResult, Told, VoteStep } from '../../wire/votes.js';
import { lookAt, withBytes } from '../../wire/votes.js';
import { standingOfLock } from './counted-locks.js';
import { hasReplacedLock, judgedByHalf, lacksBytes, stateOf } from './key-state.js';
import { OwnLink } from './own-link.js';
import { type Asking, RemoteLink, type VoterLink, type VotersView } from './voter-links.js';

/** If a poll has no majority after this long, it asks all remaining voters too. */
const LATE_MS = 50;
/** Asking more voters is cheap, so a poll doesn't wait longer than this, however much the round trips vary. */
const MAX_LATE_ROUND_TRIPS = 3;
/** A voter reads its wait for one key and its wait for all keys at slightly different times. */
const SAME_WAIT_MS = 1000;

/**
 * - `majority`: a majority performed the step. `told` holds their replies, and `holders` have the step's value.
 * - `refused`: a voter has promised a higher ballot, or wants a later attempt. `isBusy` is set if the poll failed only
 *   because voters have used up their budget for registers. `fullVoters` is set if another voter had no room.
 * - `full`: too many voters have no room for the value.
 * - `unsaved`: so many voters can't write to their data directories that the others aren't a majority.
 * - `waiting`: too few voters answered, and one of them is waiting `waitMs` longer for old claims to expire.
 *   `isOneKey` is set if they vote on other keys. `isMinority` is set if the other voters could decide without them.
 * - `lacking`: a majority answered, but those voters are full and may lack the key's value.
 * - `silent`: too few voters answered.
 * - `none`: there is no usable voter list yet.
 */
export type PollOutcome =
  | { readonly kind: 'majority'; readonly told: readonly Told[]; readonly holders?: readonly VoterLink[] }
  | { readonly kind: 'refused'; readonly promised: Ballot; readonly isBusy?: true; readonly fullVoters?: FullVoters }
  | { readonly kind: 'waiting'; readonly waitMs: number; readonly isOneKey?: true; readonly isMinority?: true }
  | { readonly kind: 'full'; readonly fullVoters: FullVoters }
  | { readonly kind: 'unsaved' | 'lacking' | 'silent' | 'none' };

/**
 * The voters that lack a value for which some had no room. Any refusal counts, because a full voter that lacks a part of
 * a queue only asks for a later attempt.
 */
export interface FullVoters {
  /** Those that have refused it, and then those that haven't answered. */
  readonly withoutValue: readonly VoterLink[];
  /** Those that have refused it, if they are half of the list, and one of them knows the decisions of earlier lists. */
  readonly half: readonly VoterLink[] | undefined;
}

/** `void` means that the offer can never be decided. After any other failure, it still may be. */
export type OfferOutcome = PollOutcome | { readonly kind: 'void' };

interface PollRules {
  /** The number of votes that the step needs. */
  readonly needed: number;
  /** How many of the first voters have accepted the step's value already. */
  readonly accepted?: number;
  /** See `Polls.ask`. */
  readonly isData?: boolean;
  /** If this returns true for the replies of a majority, the poll asks the other voters too. */
  readonly wantsMore?: ((told: readonly Told[]) => boolean) | undefined;
  /** Like `wantsMore`, but the poll doesn't wait for silent voters. Both only see replies that include every value. */
  readonly prefersMore?: ((told: readonly Told[]) => boolean) | undefined;
  /** If all these voters answer, the outcome hides the values that they lack. See `judgedByHalf`. */
  readonly half?: FullVoters['half'];
}

interface AskOptions extends Pick<PollRules, 'prefersMore'> {
  /** Whether the answers of blocked voters count. They know every value, but may lack a claim. */
  readonly isData?: boolean;
  /** These voters are asked first, so that the answers needn't show the value that they lack. */
  readonly fullVoters?: FullVoters | undefined;
}

/** Counts the votes for one step. For each voter that fails, it asks another. */
class Poll implements Asking {
  readonly step: VoteStep;
  deadline: Deadline<Poll> | undefined;
  waitedMs = 0;
  /** The voters that have accepted the step's value. */
  readonly holders: VoterLink[];
  /** The voters, in the order in which they are asked. */
  readonly #links: readonly VoterLink[];
  #asked: number;
  /** The voters that were asked and haven't answered. */
  readonly #pending: VoterLink[] = [];
  readonly #rules: PollRules;
  readonly #told: Told[] = [];
  /** The cover of each voter in `#told`. */
  readonly #covers: (Cover | undefined)[] = [];
  /** The replies in `#told` that come from the rules' `half`. */
  readonly #toldByHalf: Told[] = [];
  /** How many voters in `#told` have missed no write. */
  #complete = 0;
  #declined = 0;
  #promised: Ballot | undefined;
  readonly #full: VoterLink[] = [];
  #hasFullVoterLearned = false;
  readonly #refusing: VoterLink[] = [];
  /** Number of voters that have refused because they have no memory for the key's register. */
  #busy = 0;
  /** Number of voters that haven't answered `unsaved`. */
  #able: number;
  #waitMs = 0;
  #keyWaitMs = 0;
  /** Number of voters that are waiting. */
  #waiting = 0;
  #isLate = false;
  #settle: ((outcome: PollOutcome) => void) | undefined;

  constructor(step: VoteStep, links: readonly VoterLink[], rules: PollRules, settle: (outcome: PollOutcome) => void) {
    this.step = step;
    this.#links = links;
    this.#rules = rules;
    this.#asked = rules.accepted ?? 0;
    this.holders = links.slice(0, this.#asked);
    this.#able = links.length;
    this.#settle = settle;
  }

  get isOver(): boolean {
    return this.#settle === undefined;
  }

  get haveAllDeclined(): boolean {
    return this.#declined === this.#asked;
  }

  get #isMinorityWaiting(): boolean {
    return this.#waiting > 0 && this.#links.length - this.#waiting >= this.#rules.needed;
  }

  /**
   * After a refusal, a new ballot is faster than waiting for a voter that may be frozen. But a busy voter would refuse
   * that ballot too.
   */
  get #isStuck(): boolean {
    if (this.#refusing.length === this.#busy || this.#asked < this.#links.length) return false;
    return this.#votes + this.#pending.filter((link) => !link.isSilent).length < this.#rules.needed;
  }

  /** Whether a majority would probably vote if the busy voters had memory. */
  get #isBusy(): boolean {
    return this.#busy > 0 && this.#votes + this.#busy + this.#prompt >= this.#rules.needed;
  }

  /** Number of voters that haven't answered, and probably would soon. */
  get #prompt(): number {
    return this.#unanswered.filter((link) => !link.isSilent).length;
  }

  /** The voters that weren't asked, and then those whose answer is pending. */
  get #unanswered(): readonly VoterLink[] {
    return [...this.#links.slice(this.#asked), ...this.#pending];
  }

  /** Whether a majority has answered, but the caller has a use for further answers. */
  get #wantsMore(): boolean {
    const { needed, wantsMore, prefersMore } = this.#rules;
    if (this.#votes < needed) return false;
    if (wantsMore?.(this.#told)) return true;
    // A full voter may lack a value that an earlier read has returned. `prefersMore` would take its reply as proof.
    const isDoubtfulLook = this.step.kind === 'look' && this.#complete < needed;
    return (isDoubtfulLook || prefersMore?.(this.#told) === true) && this.#prompt > 0;
  }

  get #votes(): number {
    return this.#told.length + this.holders.length;
  }

  /** Whether a majority has answered, but a voter outside it may have a value that they all lack. */
  get #mayMissValue(): boolean {
    const { needed } = this.#rules;
    return this.#told.length >= needed && !haveAllValues(this.#covers, needed, this.#links.length);
  }

  /** Ends the poll if its outcome is certain. Otherwise asks as many more voters as it needs. */
  advance(): void {
    const { needed } = this.#rules;
    const open = this.#links.length - this.#asked + this.#pending.length;
    const isShort = this.#mayMissValue || this.#wantsMore;
    this.#isLate ||= isShort;
    if (this.#votes >= needed && !(isShort && open > 0)) this.#end(this.#outcome);
    // Even a lost poll finds out whether most voters are waiting, so that the caller can say how long that will last.
    else if (this.#votes + open < needed && !(this.#isMinorityWaiting && open > 0)) this.#end(this.#failure);
    while (!this.isOver && (this.#isLate || this.#votes + this.#pending.length < needed)) {
      const link = this.#links[this.#asked];
      if (link === undefined) break;
      this.#asked++;
      this.#pending.push(link);
      link.ask(this);
    }
    if (this.#isStuck) this.#end(this.#failure);
  }

  /** Called when the result is overdue. */
  late(): void {
    for (const link of this.#pending) link.markSilent();
    this.#isLate = true;
    this.advance();
  }

  /** @param result `undefined` if the voter didn't vote */
  add(link: VoterLink, answer: StepResult | undefined): void {
    if (this.isOver) return;
    const waitMs = answer?.kind === 'told' && !this.#rules.isData ? answer.waitMs : undefined;
    const result = waitMs ? ({ kind: 'waiting', waitMs } as const) : answer;
    this.#pending.splice(this.#pending.indexOf(link), 1);
    if (result?.kind === 'waiting') this.#addWaiting(link, result.waitMs);
    if (result !== undefined) this.#count(link, result);
    if (result !== undefined && this.#hasLost(result)) this.#end(this.#failure);
    else this.advance();
  }

  /** Whether another proposal is ahead. Asking more voters would only delay it, and leave this one's outcome open. */
  #hasLost(result: StepResult): boolean {
    const { kind, ballot } = this.step;
    if (kind === 'offer') return result.kind !== 'accepted';
    return kind === 'prepare' && result.kind === 'refused' && compareVersions(result.promised, ballot) > 0;
  }

  #count(link: VoterLink, result: StepResult): void {
    if (result.kind === 'told') this.#addTold(link, result);
    if (result.kind === 'accepted') this.holders.push(link);
    if (result.kind === 'declined') this.#declined++;
    if (result.kind === 'full') this.#addFull(link);
    if (result.kind === 'unsaved') this.#able--;
    if (result.kind === 'refused') this.#addRefusal(link, result.promised);
  }

  /** A busy voter names the step's own ballot. So does a voter that waits for a TTL limit, but it asks for no pause. */
  #addRefusal(link: VoterLink, promised: Ballot): void {
    this.#promised = higher(this.#promised, promised);
    this.#refusing.push(link);
    if (link.pauseMs > 0 && compareVersions(promised, this.step.ballot) === 0) this.#busy++;
  }

  #addFull(link: VoterLink): void {
    this.#full.push(link);
    this.#hasFullVoterLearned ||= link.hasLearned;
  }

  #addTold(link: VoterLink, told: Told): void {
    if (!link.hasMissedWrites) this.#complete++;
    if (this.#rules.half?.includes(link)) this.#toldByHalf.push(told);
    this.#told.push(told);
    this.#covers.push(link.cover);
  }

  #addWaiting(link: VoterLink, keyWaitMs: number): void {
    this.#waiting++;
    const isOneKey = link.waitMs === 0 || keyWaitMs > link.waitMs + SAME_WAIT_MS;
    if (isOneKey) this.#keyWaitMs = Math.max(this.#keyWaitMs, keyWaitMs);
    else this.#waitMs = Math.max(this.#waitMs, keyWaitMs);
  }

  get #outcome(): PollOutcome {
    if (this.#mayMissValue) return this.#failure;
    const hasHalf = this.#toldByHalf.length === this.#rules.half?.length;
    const told = hasHalf ? judgedByHalf(this.#told, this.#toldByHalf) : this.#told;
    return { kind: 'majority', told, holders: this.holders };
  }

  get #fullVoters(): FullVoters | undefined {
    if (this.#full.length === 0) return undefined;
    const refusing = [...this.#full, ...this.#refusing];
    const isHalf = this.#hasFullVoterLearned && refusing.length >= overlapOf(this.#links.length);
    return { withoutValue: [...refusing, ...this.#unanswered], half: isHalf ? refusing : undefined };
  }

  get #failure(): PollOutcome {
    if (this.#able < this.#rules.needed) return { kind: 'unsaved' };
    const fullVoters = this.#fullVoters;
    if (this.#promised !== undefined) {
      const details = { ...(this.#isBusy && ({ isBusy: true } as const)), ...(fullVoters && { fullVoters }) };
      return { kind: 'refused', promised: this.#promised, ...details };
    }
    if (this.#waiting === 0 && fullVoters !== undefined) return { kind: 'full', fullVoters };
    if (this.#waiting === 0) return { kind: this.#mayMissValue ? 'lacking' : 'silent' };
    return {
      kind: 'waiting',
      waitMs: Math.max(this.#waitMs, this.#keyWaitMs),
      ...(this.#keyWaitMs > this.#waitMs && { isOneKey: true }),
      ...(this.#isMinorityWaiting && { isMinority: true }),
    };
  }

  #end(outcome: PollOutcome): void {
    const settle = this.#settle;
    this.#settle = undefined;
    settle?.(outcome);
  }
}

function higher(known: Ballot | undefined, ballot: Ballot): Ballot {
  return known !== undefined && compareVersions(known, ballot) >= 0 ? known : ballot;
}

/**
 * Sends the steps of a vote to the voters and collects a majority of replies. Steps for different keys are batched per
 * voter.
 */
export class Polls {
  readonly #clock: ClusterClock;
  readonly #peers: Peers;
  readonly #adopter: VotersView;
  /** Running polls, checked every `LATE_MS`. Bounded by the number of decisions in progress. */
  readonly #late: Deadlines<Poll>;
  /** One link for each voter in `#list`, in the order of `orderFor`. */
  #links: readonly VoterLink[] = [];
  #list: VoterList | undefined;
  #lapses = 0;

  constructor(clock: ClusterClock, peers: Peers, adopter: VotersView) {
    this.#clock = clock;
    this.#peers = peers;
    this.#adopter = adopter;
    this.#late = new Deadlines(clock, LATE_MS, (poll) => this.#checkLate(poll));
  }

  /** The usual round trip to the nearest majority. */
  get roundTripMs(): number {
    return this.#peers.latency.majorityMs;
  }

  /** The shortest pause that satisfies a majority of the voters. */
  get pauseMs(): number {
    if (this.#links.every(({ pauseMs }) => pauseMs === 0)) return 0;
    const pauses = this.#links.map(({ pauseMs }) => pauseMs).sort((a, b) => a - b);
    return pauses[majorityOf(pauses.length) - 1] ?? 0;
  }

  get list(): VoterList | undefined {
    return this.#adopter.list;
  }

  /** Asks only a majority of the voters, unless one of them is slow to answer. Never rejects. */
  ask(step: VoteStep, { isData = false, prefersMore, fullVoters }: AskOptions = {}): Promise<PollOutcome> {
    const { list, mayUseList } = this.#adopter;
    if (list === undefined || !mayUseList) return Promise.resolve({ kind: 'none' });
    const needed = majorityOf(list.voters.length);
    const wantsMore = (told: readonly Told[]): boolean => this.#wantsMore(step, told, needed);
    // Only for 0.10.0: `counted-locks` would take a hidden vote for a voter without a lock. A queue is no lock.
    const half = fullVoters && (isReservedKey(step.key) || !this.countsLocks) ? fullVoters.half : undefined;
    const rules = { needed, isData, wantsMore, prefersMore, half };
    const usual = this.#askingOrder(list);
    const first = fullVoters?.withoutValue;
    const order = first ? [...new Set([...first.filter((link) => usual.includes(link)), ...usual])] : usual;
    return new Promise((resolve) => this.#poll(step, order, rules, resolve));
  }

  /** Returns what a majority knows about the key, or `undefined` if voters are blocked or there is no usable list. */
  async look(
    key: string,
    prefersMore?: PollRules['prefersMore'],
  ): Promise<readonly Told[] | 'silent' | 'lacking' | undefined> {
    const outcome = await this.ask(lookAt(key), { prefersMore });
    if (outcome.kind === 'majority') return outcome.told;
    return outcome.kind === 'silent' || outcome.kind === 'lacking' ? outcome.kind : undefined;
  }

  /** Another voter may have the value's bytes, or settle a count of the votes for a replaced lock. */
  #wantsMore({ kind, withValue }: VoteStep, told: readonly Told[], needed: number): boolean {
    if (withValue && lacksBytes(stateOf(told), this.#clock.nowMs())) return true;
    if (kind !== 'prepare' || standingOfLock(told, needed) !== 'in doubt') return false;
    return hasReplacedLock(stateOf(told), this.#clock.nowMs()) && this.countsLocks;
  }

  /** See `CountingPeriod`. */
  get countsLocks(): boolean {
    return this.#adopter.countsLocks;
  }

  /** See `VoterTable.listedMs`. */
  get listedMs(): number {
    return this.#peers.voterTable.listedMs;
  }

  /**
   * Whether this voter and one other are half of the list. Two of four voters could elect the next list with a
   * tie-breaker, without seeing an offer between the other two.
   */
  get takesOffers(): boolean {
    const { list, mayUseList } = this.#adopter;
    if (list === undefined || !mayUseList) return false;
    return electorsOf(list).length <= 4 && isIn(list.voters, this.#peers.self);
  }

  /**
   * Tries to decide an `offer` step in one round: the others accept it first, and this voter completes the majority.
   * Returns `undefined`, and sends nothing, if that isn't possible now.
   */
  offer(step: VoteStep): Promise<OfferOutcome> | undefined {
    const { list, acceptor } = this.#adopter;
    if (list === undefined || !this.takesOffers) return undefined;
    // A sole voter's own promise is the whole first round. A `prepare` would also find out if its disk has failed.
    if (list.voters.length === 1)
      return acceptor.isSaved(step) && acceptor.vouch(step) ? this.ask(acceptOf(step)) : undefined;
    const links = this.#askingOrder(list);
    const others = links.filter((link) => this.#isAvailable(link));
    const needed = majorityOf(links.length);
    if (others.length < needed - 1 || !acceptor.vouch(step)) return undefined;
    const send = (): Promise<OfferOutcome> =>
      new Promise((resolve) => {
        this.#poll(step, others, { needed: needed - 1 }, (outcome, { holders, haveAllDeclined }) => {
          if (holders.length === 0) return resolve(haveAllDeclined ? { kind: 'void' } : outcome);
          const order = holders.concat(links.filter((link) => !holders.includes(link)));
          this.#poll(acceptOf(step), order, { needed, accepted: holders.length }, resolve);
        });
      });
    return acceptor.testDisk(step, LATE_MS)?.then((works) => (works ? send() : { kind: 'void' })) ?? send();
  }

  /**
   * Tells the voters that a step's value is decided. Returns the ids of the voters that it told, so that the caller
   * doesn't also send them the value as a write.
   *
   * @param onMissed called with the id of a voter that needs the write after all
   */
  commit(
    step: VoteStep & { readonly decided: Decided },
    holders: readonly VoterLink[],
    onMissed: (id: string) => void,
  ): readonly string[] {
    const { key, ballot, decided, keepsExpiry } = step;
    const { bytes = NO_BYTES } = decided;
    const whole: VoteStep = { kind: 'commit', key, ballot, decided: withBytes(decided, bytes), keepsExpiry };
    const short: VoteStep = {
      kind: 'commit',
      key,
      ballot,
      decided: { ...withBytes(decided, undefined), former: [], receipts: undefined },
    };
    const add = ({ voter }: VoterLink, result: StepResult | undefined): void => {
      if (result?.kind !== 'accepted') onMissed(voter.id);
    };
    this.#adopter.acceptor.commit(whole);
    const isSmall = bytes.byteLength <= LARGE_VALUE_BYTES;
    const isCheapToTell = (link: VoterLink): boolean => holders.includes(link) || (isSmall && !link.isStillSilent);
    const told = this.#links.filter((link) => this.#isAvailable(link) && isCheapToTell(link));
    for (const link of told) link.ask({ step: holders.includes(link) ? short : whole, isOver: false, add });
    return told.map(({ voter }) => voter.id);
  }

  hurryCommits(): void {
    for (const link of this.#links) link.hurry?.();
  }

  #isAvailable({ voter }: VoterLink): boolean {
    const member = this.#peers.members.get(voter.id);
    return member?.extension?.instance === voter.instance && isAvailable(member);
  }

  #poll(
    step: VoteStep,
    links: readonly VoterLink[],
    rules: PollRules,
    settle: (outcome: PollOutcome, poll: Poll) => void,
  ): void {
    const poll: Poll = new Poll(step, links, rules, (outcome) => {
      if (poll.deadline !== undefined) this.#late.delete(poll.deadline);
      settle(outcome, poll);
    });
    poll.advance();
    if (!poll.isOver) poll.deadline = this.#late.add(poll);
  }

  #checkLate(poll: Poll): void {
    poll.waitedMs += LATE_MS;
    // If all voters are slow, more requests only add load. So a poll also waits for the batch ahead, and for its own.
    const patienceMs = Math.min(this.#peers.latency.patienceMs('self', 2), MAX_LATE_ROUND_TRIPS * this.roundTripMs);
    const isLate = poll.waitedMs >= patienceMs;
    if (isLate) poll.late();
    // A late look has just asked more voters, and must not wait long for one of those either.
    if (!isLate || (poll.step.kind === 'look' && !poll.isOver)) poll.deadline = this.#late.add(poll);
  }

  /** Returns the voters with the nearest first, and the silent ones last. */
  #askingOrder(list: VoterList): readonly VoterLink[] {
    const links = this.#linksOf(list);
    return links.some(this.#rankOf) ? links.toSorted((a, b) => this.#rankOf(a) - this.#rankOf(b)) : links;
  }

  readonly #rankOf = ({ isSilent, voter }: VoterLink): number =>
    isSilent ? Number.MAX_VALUE : this.#peers.latency.rankOf(this.#peers.members.get(voter.id));

  #linksOf(list: VoterList): readonly VoterLink[] {
    if (list !== this.#list || this.#lapses !== this.#adopter.lapses) {
      const { members, roundTrips } = this.#peers;
      this.#lapses = this.#adopter.lapses;
      this.#list = list;
      this.#links = orderFor(this.#peers.self.instance, list.voters).map((voter) =>
        voter.instance === this.#peers.self.instance
          ? new OwnLink(this.#adopter, list, voter)
          : new RemoteLink(this.#clock, this.#adopter, list, voter, () => roundTrips.to(members.get(voter.id)).meanMs),
      );
    }
    return this.#links;
  }
}

function acceptOf({ key, ballot, decided, keepsExpiry, fenceMs }: VoteStep): VoteStep {
  return { kind: 'accept', key, ballot, decided, keepsExpiry, fenceMs };
}

/**
 * This node goes first, because it needs no round trip. The others follow in list order. With three voters, each asks
 * the next one, which spreads the load evenly.
 */
function orderFor(own: string, voters: readonly Voter[]): readonly Voter[] {
  const at = Math.max(
    0,
    voters.findIndex(({ instance }) => instance === own),
  );
  const end = voters.length === 3 ? voters.length : at + 1;
  return [...voters.slice(at, end), ...voters.slice(0, at), ...voters.slice(end)];
}
