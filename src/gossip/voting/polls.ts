import { majorityOf, overlapOf } from '../basics/majority.js';
import { compareVersions } from '../basics/version.js';
import { isAvailableFor } from '../peers/member.js';
import type { Peers } from '../peers/peers.js';
import type { ClusterClock } from '../ports/cluster-clock.js';
import { type Deadline, Deadlines } from '../ports/timers.js';
import { LARGE_VALUE_BYTES } from '../replication/repair/arrivals.js';
import type { VoterList } from '../wire/voter-list.js';
import type { Ballot, Decided, StepResult, Told, VoteStep } from '../wire/votes.js';
import { withBytes } from '../wire/votes.js';
import { OfferPoll } from './offer-poll.js';
import { type Asking, OwnLink, RemoteLink, type VoterLink, type VotersView } from './voter-links.js';

/** If a poll has no majority after this long, it asks all remaining voters too. */
const LATE_MS = 50;
/** After a voter answers an offer late, this node skips offers that need all voters for this long. */
const TWO_ROUNDS_MS = 5000;

/**
 * - `majority`: a majority performed the step. `told` holds their replies, and `holders` have the step's value.
 * - `refused`: a voter has promised a higher ballot, or has reserved the key for another proposer.
 * - `full`: the voters have no room for the value.
 * - `unsaved`: so many voters can't write to their data directories that the others aren't a majority.
 * - `waiting`: too few voters answered, and one of them is waiting `waitMs` longer for old claims to expire.
 *   `isOneKey` is set if they vote on other keys. `isMinority` is set if the other voters could decide without them.
 * - `silent`: too few voters answered.
 * - `none`: there is no usable voter list yet.
 */
export type PollOutcome =
  | { readonly kind: 'majority'; readonly told: readonly Told[]; readonly holders?: readonly VoterLink[] }
  | { readonly kind: 'refused'; readonly promised: Ballot }
  | { readonly kind: 'waiting'; readonly waitMs: number; readonly isOneKey?: true; readonly isMinority?: true }
  | { readonly kind: 'full' | 'unsaved' | 'silent' | 'none' };

/**
 * - `void`: the offer can never be decided.
 * - `contested`: another proposal got in its way, but it may still be decided.
 */
export type OfferOutcome = PollOutcome | { readonly kind: 'void' | 'contested' };

/**
 * Counts the votes for one step. For each voter that fails or refuses, it asks another.
 *
 * All nodes ask the same voter first, called the lead. If proposers race for a key, the lead promises to one of them
 * and refuses the others. They stop at once, without voting themselves, so enough voters stay free for the winner. This
 * only saves time: any majority can decide, with or without the lead.
 */
class Poll implements Asking {
  readonly step: VoteStep;
  /** All voters, in the order in which they are asked. The first is the lead. */
  readonly #links: readonly VoterLink[];
  #asked = 0;
  /** The voters that were asked and haven't answered. */
  readonly #pending: VoterLink[] = [];
  readonly #needed: number;
  readonly #told: Told[] = [];
  #taken = 0;
  #holders: readonly VoterLink[] | undefined;
  #promised: Ballot | undefined;
  #isFull = false;
  /** Number of voters that haven't answered `unsaved`. */
  #able: number;
  /** Set during a `prepare`, until the lead answers or `LATE_MS` has passed. */
  #waitsForLead: boolean;
  #waitMs = 0;
  #keyWaitMs = 0;
  /** Number of voters that are waiting. */
  #waiting = 0;
  readonly #countsWaiting: boolean;
  #isLate = false;
  #settle: ((outcome: PollOutcome) => void) | undefined;

  constructor(
    step: VoteStep,
    links: readonly VoterLink[],
    countsWaiting: boolean,
    settle: (outcome: PollOutcome) => void,
  ) {
    this.#countsWaiting = countsWaiting;
    this.step = step;
    this.#links = links;
    this.#needed = majorityOf(links.length);
    this.#able = links.length;
    this.#waitsForLead = step.kind === 'prepare';
    this.#settle = settle;
  }

  /** Counts the first voters as having accepted the step's value already. */
  skip(count: number): void {
    this.#holders = this.#links.slice(0, count);
    this.#asked = count;
    this.#taken = count;
  }

  get isOver(): boolean {
    return this.#settle === undefined;
  }

  /** Ends the poll if its outcome is certain. Otherwise asks as many more voters as it needs. */
  advance(): void {
    const open = this.#links.length - this.#asked + this.#pending.length;
    if (this.#taken >= this.#needed)
      this.#end({ kind: 'majority', told: this.#told, ...(this.#holders && { holders: this.#holders }) });
    else if (this.#taken + open < this.#needed) this.#end(this.#failure);
    while (!this.isOver && this.#wantsNextVoter()) {
      const link = this.#links[this.#asked++] as VoterLink;
      this.#pending.push(link);
      link.ask(this);
    }
  }

  #wantsNextVoter(): boolean {
    const next = this.#links[this.#asked];
    if (next === undefined) return false;
    // This node's own vote needs no round trip, so it can wait for the lead at no cost.
    if (this.#waitsForLead) return this.#asked === 0 || (this.#asked < this.#needed && !next.isSelf);
    return this.#isLate || this.#taken + this.#pending.length < this.#needed;
  }

  /** Called when `LATE_MS` has passed without a result. */
  late(): void {
    for (const link of this.#pending) link.markSilent();
    this.#isLate = true;
    this.#waitsForLead = false;
    this.advance();
  }

  /** @param result `undefined` if the voter didn't vote */
  add(link: VoterLink, result: StepResult | undefined): void {
    if (this.isOver) return;
    this.#pending.splice(this.#pending.indexOf(link), 1);
    if (result?.kind === 'waiting' || (result === undefined && link.waitMs > 0)) this.#addWaiting(link, result?.waitMs);
    if (result !== undefined) this.#count(link, result);
    if (this.#waitsForLead && link === this.#links[0]) {
      this.#waitsForLead = false;
      if (result?.kind === 'refused') this.#end(this.#failure);
    }
    this.advance();
  }

  #count(link: VoterLink, result: StepResult): void {
    if (result.kind === 'told' || result.kind === 'accepted') this.#taken++;
    if (result.kind === 'told') this.#told.push(result);
    if (result.kind === 'accepted') this.#holders = [...(this.#holders ?? []), link];
    if (result.kind === 'full') this.#isFull = true;
    if (result.kind === 'unsaved') this.#able--;
    if (result.kind === 'refused') this.#promised = higher(this.#promised, result.promised);
  }

  /** @param keyWaitMs set if the voter waits only for this key */
  #addWaiting(link: VoterLink, keyWaitMs: number | undefined): void {
    this.#waiting++;
    if (keyWaitMs === undefined) this.#waitMs = Math.max(this.#waitMs, link.waitMs);
    else this.#keyWaitMs = Math.max(this.#keyWaitMs, keyWaitMs);
    if (!this.#countsWaiting) return;
    this.#taken++;
    this.#told.push({ kind: 'told' });
  }

  get #failure(): PollOutcome {
    if (this.#able < this.#needed) return { kind: 'unsaved' };
    if (this.#promised !== undefined) return { kind: 'refused', promised: this.#promised };
    if (this.#waiting === 0) return { kind: this.#isFull ? 'full' : 'silent' };
    return {
      kind: 'waiting',
      waitMs: Math.max(this.#waitMs, this.#keyWaitMs),
      ...(this.#keyWaitMs > this.#waitMs && { isOneKey: true }),
      ...(this.#links.length - this.#waiting >= this.#needed && { isMinority: true }),
    };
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

/**
 * Sends the steps of a vote to the voters and collects a majority of replies. Steps for different keys are batched per
 * voter.
 */
export class Polls {
  readonly #clock: ClusterClock;
  readonly #peers: Peers;
  readonly #voters: VotersView;
  /** Running polls, which ask more voters after `LATE_MS`. Bounded by the number of decisions in progress. */
  readonly #late: Deadlines<Poll | OfferPoll>;
  /** Monotonic time until which offers that need all voters are skipped. */
  #twoRoundsMs = Number.NEGATIVE_INFINITY;
  /** One link for each voter in `#list`. */
  #links: readonly VoterLink[] = [];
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

  /**
   * Asks only a majority of the voters, unless one of them is slow to answer. Never rejects.
   *
   * @param countsWaiting whether a blocked voter counts as an empty answer. It has accepted nothing under this list, so
   * that is safe for reads, but not for decisions
   */
  ask(step: VoteStep, countsWaiting = false): Promise<PollOutcome> {
    const { list, mayUseList } = this.#voters;
    if (list === undefined || !mayUseList) return Promise.resolve({ kind: 'none' });
    return this.#poll(step, askingOrder(this.#linksOf(list)), countsWaiting);
  }

  /** Whether this node is on the list. */
  get isVoter(): boolean {
    return this.list !== undefined && this.#linksOf(this.list).some(({ isSelf }) => isSelf);
  }

  /**
   * Tries to decide an `offer` step in one round. Returns `undefined`, and sends nothing, if that isn't possible now.
   *
   * An offer counts once half of the list has taken it. If this voter and one other are enough for that, the others
   * accept it at once, and this voter's accept completes the majority. Otherwise it is decided if all voters take it.
   */
  offer(offer: VoteStep): Promise<OfferOutcome> | undefined {
    const { list, mayUseList, acceptor } = this.#voters;
    const { isVoter } = this;
    if (list === undefined || !mayUseList || !takesOffers(list, isVoter) || !this.#peers.voters.knowsOffers)
      return undefined;
    const links = askingOrder(this.#linksOf(list));
    const others = links.filter((link) => this.#isAvailable(link));
    if (isVoter && !acceptor.mayTake(offer)) return undefined;
    const half = overlapOf(links.length);
    if (isVoter && half <= 2) {
      const count = majorityOf(links.length) - 1;
      if (others.length < count || !acceptor.vouch(offer)) return undefined;
      return this.#offer({ ...offer, needed: 1 }, links, others.slice(0, count), others.slice(count));
    }
    const areAllThere =
      others.length + Number(isVoter) === links.length && this.#clock.monotonicMs() >= this.#twoRoundsMs;
    return areAllThere ? this.#offer({ ...offer, needed: half }, links, links, []) : undefined;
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
    const short: VoteStep = { kind: 'commit', key, ballot, decided: { ...withBytes(decided, undefined), former: [] } };
    const add = ({ voter }: VoterLink, result: StepResult | undefined): void => {
      if (result?.kind !== 'accepted') onMissed(voter.id);
    };
    this.#voters.acceptor.commit(whole);
    const isSmall = bytes.byteLength <= LARGE_VALUE_BYTES;
    const told = this.#links.filter(
      (link) => this.#isAvailable(link) && (holders.includes(link) || (isSmall && !link.isSilent)),
    );
    for (const link of told) link.ask({ step: holders.includes(link) ? short : whole, isOver: false, add });
    return told.map(({ voter }) => voter.id);
  }

  #isAvailable({ voter }: VoterLink): boolean {
    const member = this.#peers.members.get(voter.id);
    return member?.extension?.instance === voter.instance && isAvailableFor(member, 'offers');
  }

  #offer(
    step: VoteStep,
    links: readonly VoterLink[],
    first: readonly VoterLink[],
    spare: readonly VoterLink[],
  ): Promise<OfferOutcome> {
    return new Promise((resolve) => {
      const poll: OfferPoll = new OfferPoll(step, spare, () => {
        this.#late.delete(deadline);
        if (poll.isOver) resolve(this.#afterOffer(poll, links));
        else deadline = this.#late.add(poll);
      });
      let deadline = this.#late.add(poll);
      poll.ask(first);
    });
  }

  #afterOffer(poll: OfferPoll, links: readonly VoterLink[]): OfferOutcome | Promise<PollOutcome> {
    const { step, takers } = poll;
    if (takers.length === links.length) return { kind: 'majority', told: [], holders: takers };
    if (poll.pending.length > 0 && !poll.isContested) this.#twoRoundsMs = this.#clock.monotonicMs() + TWO_ROUNDS_MS;
    if (!poll.counts) return { kind: poll.isVoid ? 'void' : 'contested' };
    const order = new Set([...takers, ...links.filter(({ isSelf }) => isSelf), ...askingOrder(links)]);
    return this.#poll({ ...step, kind: 'accept' }, [...order], false, step.needed === 1 ? takers.length : 0);
  }

  /** @param accepted how many of the first `links` have accepted the step's value already */
  #poll(step: VoteStep, links: readonly VoterLink[], countsWaiting: boolean, accepted = 0): Promise<PollOutcome> {
    return new Promise((resolve) => {
      const poll = new Poll(step, links, countsWaiting, (outcome) => {
        if (deadline !== undefined) this.#late.delete(deadline);
        resolve(outcome);
      });
      let deadline: Deadline<Poll | OfferPoll> | undefined;
      if (accepted > 0) poll.skip(accepted);
      poll.advance();
      if (!poll.isOver) deadline = this.#late.add(poll);
    });
  }

  #linksOf(list: VoterList): readonly VoterLink[] {
    if (list !== this.#list) {
      this.#list = list;
      this.#links = list.voters.map((voter) =>
        voter.instance === this.#peers.self.instance
          ? new OwnLink(this.#voters, list, voter)
          : new RemoteLink(this.#clock, this.#voters, list, voter),
      );
    }
    return this.#links;
  }
}

const NO_BYTES = new Uint8Array(0);

/**
 * Whether offers can be used under this list. A sole voter sends no messages, so it has no round to save.
 *
 * A tie-breaker makes offers unsafe: with it, half of the voters can elect the next list without seeing an offer that
 * the other half has taken. The exception is an offer between the only two voters, because both see it.
 */
function takesOffers({ voters, tieBreaker }: VoterList, isVoter: boolean): boolean {
  return voters.length > 1 && (tieBreaker === undefined || (voters.length === 2 && isVoter));
}

/**
 * Returns the voters in list order, with two exceptions. Silent voters go last. And unless this node is the lead, it
 * takes the last place of the first majority, because its own vote needs no round trip.
 */
function askingOrder(links: readonly VoterLink[]): readonly VoterLink[] {
  const order = links.toSorted((a, b) => Number(a.isSilent) - Number(b.isSilent));
  const own = order.findIndex(({ isSelf }) => isSelf);
  if (own > 0) order.splice(majorityOf(order.length) - 1, 0, ...order.splice(own, 1));
  return order;
}
