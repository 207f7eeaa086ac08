import { formatHostPort } from '../address.js';
import type { Belonging } from '../belonging/belonging.js';
import { isGone, isLive } from '../membership/member.js';
import type { Peers } from '../peers.js';
import type { GossipPorts } from '../ports/gossip-ports.js';
import type { Repair } from '../replication/repair/repair.js';
import type { ReplicaClient } from '../replication/replica-client.js';
import type { QuestionOf, ReplicaAnswer, ReplicaReply, ReplicaRequest } from '../replication/requests.js';
import { isDeletion } from '../version.js';
import type { ClaimsMemory, FormerVoter } from './claims-memory.js';
import { VOTE_TIMEOUT_MS, type VotersView } from './polls.js';
import type { Decided, StepResult, VoteStep } from './register.js';
import type { Registers } from './registers.js';
import { type ElectorView, Succession } from './succession.js';
import {
  areEnough,
  compareEras,
  compareLists,
  isIn,
  keepsMemory,
  majorityOf,
  type Voter,
  type VoterList,
} from './voter-list.js';

/** Delay before retrying to learn from a previous voter. */
const AGAIN_MS = 100;
/** How long a node counts as ready to become a voter after it has learned the past decisions. */
const PREPARED_MS = 5000;

/**
 * Holds this node's current voter list, and casts its votes if it is on that list.
 *
 * 1. A majority of all replicas decides the first list. Only replicas that know no list take part.
 * 2. A majority of the current voters decides each later list. Once a voter accepts it, it stops voting under the old
 *    list.
 * 3. A voter is a process. A new voter reads past decisions from a majority of the previous voters before it votes.
 * 4. If a majority is permanently gone, nothing is decided until every conditional write has expired. Then a new era
 *    starts.
 *
 * `VoterKeeper` initiates these changes.
 */
export class Voters implements VotersView, ElectorView {
  /** Set when this node is about to stop, so that it doesn't become a voter. */
  isLeaving = false;
  /** Whether this node has asked other members for a list since it started. */
  hasAsked = false;
  /** Set by `VoterKeeper`. Called to request a review of the list within `withinMs`. */
  onDoubt: ((withinMs: number) => void) | undefined;
  readonly succession: Succession;
  readonly #ports: GossipPorts;
  readonly #peers: Peers;
  readonly #client: ReplicaClient;
  readonly #registers: Registers;
  readonly #memory: ClaimsMemory;
  readonly #belonging: Pick<Belonging, 'isSettled'>;
  readonly #repair: Pick<Repair, 'hasCaughtUp'>;
  /** This node's address, in the format of `Voter.address`. */
  readonly #address: string;
  #list: VoterList | undefined;
  #knowsAll = false;
  #isStopped = false;
  /** How far this node has read in each voter's records, keyed by instance. Holds only current and previous voters. */
  readonly #learnt = new Map<string, number>();
  /** Instances that other nodes report as permanently gone. Bounded like `#learnt`. */
  readonly #gone = new Set<string>();
  #isPreparing = false;
  /** Monotonic time at which this node last learned the past decisions. */
  #preparedMs = Number.NEGATIVE_INFINITY;
  /** Whether an operator has declared that no claims are still held. */
  #isTold = false;
  /** The last list under which this node could vote. The node knows all decisions up to that list. */
  #lastVoted: VoterList | undefined;

  constructor(
    ports: GossipPorts,
    peers: Peers,
    client: ReplicaClient,
    registers: Registers,
    memory: ClaimsMemory,
    belonging: Pick<Belonging, 'isSettled'>,
    repair: Pick<Repair, 'hasCaughtUp'>,
  ) {
    this.#repair = repair;
    this.#belonging = belonging;
    this.#ports = ports;
    this.#peers = peers;
    this.#client = client;
    this.#registers = registers;
    this.#memory = memory;
    this.#address = formatHostPort(peers.self.address);
    this.succession = new Succession(ports, peers, this);
    ports.metrics.gauge(
      'repram_voters',
      'Number of nodes that decide conditional writes, or 0 if none is known.',
      () => this.#list?.voters.length ?? 0,
    );
  }

  get list(): VoterList | undefined {
    return this.#list;
  }

  /** Whether this node has found its cluster. Until then, it neither votes nor creates a voter list. */
  get isSettled(): boolean {
    return this.#belonging.isSettled;
  }

  get isCatchingUp(): boolean {
    return !this.#repair.hasCaughtUp;
  }

  get knowsAll(): boolean {
    return this.#knowsAll;
  }

  get isLost(): boolean {
    if (this.#list === undefined) return false;
    const { voters } = this.#list;
    const gone = voters.filter((voter) => this.isGoneForGood(voter));
    return voters.length - gone.length < majorityOf(voters.length);
  }

  /** Whether the voter's process has exited or left the cluster. */
  isGoneForGood({ id, instance, incarnation, address }: Voter): boolean {
    const { self, members } = this.#peers;
    if (instance === self.instance) return false;
    // This node now has the voter's address, so the voter must have exited. Don't compare incarnations, because the old
    // one may be higher if the clock was ahead.
    if (address === this.#address) return true;
    const member = members.get(id);
    const known = id === self.id ? self : member?.extension;
    const isReplaced = known !== undefined && known.instance !== instance;
    if (isReplaced) return known.incarnation > incarnation || this.#gone.has(instance);
    return member !== undefined && (isLive(member) || isGone(member)) ? isGone(member) : this.#gone.has(instance);
  }

  /**
   * Current and previous voters that are permanently gone. This is sent to other nodes, because nodes that started
   * later never knew them.
   */
  get gone(): readonly string[] {
    const { voters = [], former = [] } = this.#list ?? {};
    return [...voters, ...former].filter((voter) => this.isGoneForGood(voter)).map(({ instance }) => instance);
  }

  heardGone(instances: readonly string[]): void {
    const { voters = [], former = [] } = this.#list ?? {};
    const news = instances.filter(
      (instance) => !this.#gone.has(instance) && isIn([...voters, ...former], { instance }),
    );
    for (const instance of news) this.#gone.add(instance);
    if (news.length > 0) this.onDoubt?.(0);
  }

  /**
   * Time until this node may create a voter list. It must first wait for the writes it voted for before its restart to
   * expire.
   */
  get waitsMs(): number {
    return this.#memory.leftMs;
  }

  /** True only if this node has certainly never voted before. */
  get isNew(): boolean {
    return this.#memory.isNew;
  }

  get cannotSave(): boolean {
    return this.#memory.isFailing;
  }

  /**
   * Whether this node can see a majority of the voters that it knew before it restarted. If so, the missing voters are
   * too few to decide anything on their own.
   */
  get hasFormerVoters(): boolean {
    const { self, members } = this.#peers;
    const former = this.#memory.formerVoters;
    const here = [self, ...members.live().filter(({ verified }) => verified)];
    const isHere = (voter: FormerVoter): boolean =>
      here.some(({ id, address }) => id === voter.id || formatHostPort(address) === voter.address);
    return former.length === 0 || former.filter(isHere).length >= majorityOf(former.length);
  }

  /** Whether this node is blocked from voting or creating a list, because it is waiting for voters that may be gone. */
  get isWaiting(): boolean {
    if (this.#list === undefined) return this.waitsMs > 0 || !this.hasFormerVoters;
    return isIn(this.#list.voters, this.#peers.self) && !this.#knowsAll;
  }

  /**
   * Whether this node may propose other voters. A sole voter must be able to save them. Otherwise it would decide alone
   * again after a restart, while the new voters decide too.
   */
  async mayHandOver({ voters }: VoterList): Promise<boolean> {
    return voters.length > 1 || this.#memory.canSave();
  }

  /** Called when an operator declares that no claims are still held and no other voters are running. */
  forgetFormer(): void {
    this.#memory.forget();
    this.#isTold = true;
  }

  vote(step: VoteStep): StepResult | undefined {
    return this.#vote([step])?.[0];
  }

  /** Adopts a decided list, if it is later than the current one. */
  heard(list: VoterList): void {
    const before = this.#list;
    if (before !== undefined && compareLists(list, before) <= 0) return;
    const { self } = this.#peers;
    const isVoter = isIn(list.voters, self);
    this.#list = list;
    for (const instances of [this.#learnt, this.#gone]) {
      for (const instance of instances.keys()) {
        if (!isIn([...list.voters, ...list.former], { instance })) instances.delete(instance);
      }
    }
    const knew = this.#knowsAll && before !== undefined && keepsMemory(before, list, self);
    this.#knowsAll = isVoter && (knew || list.former.length === 0);
    if (this.#knowsAll) this.#lastVoted = list;
    else if (isVoter) void this.#learn(list);
    const ids = list.voters.map(({ id }) => id);
    this.#memory.knows(list.voters.map(({ id, address }) => ({ id, address })));
    this.#ports.log.info('voter list changed', { number: list.number, voters: ids.join(', ') });
    this.onDoubt?.(0);
  }

  doubted(): void {
    this.onDoubt?.(0);
  }

  /** May be called again after `stop`. */
  start(): void {
    this.#isStopped = false;
    this.#memory.start();
  }

  stop(): void {
    this.#isStopped = true;
    this.#registers.stop();
    this.#memory.stop();
  }

  /**
   * Handles a vote request. A request older than the vote timeout is ignored, because its values would expire too late.
   * If the request only looks old because the sender's clock is behind, the reply corrects that clock and the sender
   * retries.
   */
  receiveVote({ era, number, steps, clusterMs }: ReplicaRequest<'vote'>): ReplicaReply<'vote'> {
    const list = this.#list;
    if (clusterMs !== undefined && this.#ports.clock.sinceMs(clusterMs) > VOTE_TIMEOUT_MS) return { op: 'vote' };
    const isSame = list !== undefined && compareEras(list.era, era) === 0 && list.number === number;
    const results = isSame ? this.#vote(steps) : undefined;
    if (results !== undefined) return { op: 'vote', results, ...(this.isCatchingUp && { isCatchingUp: true }) };
    return { op: 'vote', ...(list && !isSame && { list }) };
  }

  /** Handles another node's announcement of, or request for, the voter list. */
  receiveList({ list, gone }: QuestionOf<'voters'>): ReplicaReply<'voters'> {
    if (list !== undefined) this.heard(list);
    this.heardGone(gone);
    const known = this.#list;
    return {
      op: 'voters',
      isReady: this.isPrepared(),
      gone: this.gone,
      ...(known && known !== list && { list: known }),
    };
  }

  receiveSuccession(question: QuestionOf<'succeed'>): ReplicaReply<'succeed'> {
    const reply = this.succession.receive(question);
    // Review the list later, in case the proposer dies before finishing the change.
    if (question.next !== undefined) this.onDoubt?.(VOTE_TIMEOUT_MS);
    return reply;
  }

  /**
   * Returns past decisions to a new voter. This node adopts `list` first, which stops it from voting under the previous
   * list. The returned records are therefore complete.
   */
  receiveLearner({ list, position }: QuestionOf<'learn'>): ReplicaReply<'learn'> {
    this.heard(list);
    const voted = this.#lastVoted;
    const hasVoted = voted !== undefined && compareEras(voted.era, list.era) === 0 && voted.number >= list.number - 1;
    return hasVoted ? { op: 'learn', page: this.#registers.page(position) } : { op: 'learn' };
  }

  /**
   * Whether this node has learned most past decisions and could become a voter immediately. If not, it starts learning.
   * It needn't wait for anti-entropy to catch up, because being a voter short for that long would risk the majority.
   */
  isPrepared(): boolean {
    const list = this.#list;
    if (this.isLeaving || !this.isSettled || list === undefined || this.isLost) return false;
    if (isIn(list.voters, this.#peers.self)) return this.#knowsAll;
    const isRecent = this.#ports.clock.monotonicMs() - this.#preparedMs < PREPARED_MS;
    if (!isRecent && !this.#isPreparing) void this.#prepare(list);
    return isRecent;
  }

  async #prepare(list: VoterList): Promise<void> {
    this.#isPreparing = true;
    const others = list.voters.filter((voter) => !this.isGoneForGood(voter));
    const isPrepared = await areEnough(
      others.map((voter) => this.#learnFrom(voter, list)),
      majorityOf(list.voters.length),
    );
    this.#isPreparing = false;
    if (isPrepared) this.#preparedMs = this.#ports.clock.monotonicMs();
  }

  /** Sends a request to a voter. Returns `undefined` if that process has exited or doesn't answer. */
  async ask<Op extends 'learn' | 'succeed' | 'vote'>(
    { id, instance }: Voter,
    question: QuestionOf<Op>,
  ): Promise<ReplicaAnswer<Op> | undefined> {
    const member = this.#peers.members.get(id);
    if (member?.extension?.instance !== instance) return undefined;
    const outcome = await this.#client.ask<Op>(member, question, VOTE_TIMEOUT_MS);
    return outcome.kind === 'ok' && outcome.answer.instance === instance ? outcome.answer : undefined;
  }

  /** Returns `undefined` if this node can't vote yet, for example while it saves a record that covers the steps. */
  #vote(steps: readonly VoteStep[]): readonly StepResult[] | undefined {
    if (!this.mayVote) return undefined;
    const { isFailing } = this.#memory;
    const isUnsaved = ({ kind, decided }: VoteStep): boolean =>
      isFailing && kind === 'prepare' && decided !== undefined;
    if (!this.#cover(isFailing ? steps.filter((step) => !isUnsaved(step)) : steps)) return undefined;
    return steps.map((step) => (isUnsaved(step) ? { kind: 'unsaved' } : this.#registers.take(step)));
  }

  /**
   * Whether the saved record outlasts the values. If not, starts saving a new record. Deletions and expired values need
   * no record, because nobody holds them.
   */
  #cover(rows: readonly { readonly decided?: Decided | undefined }[]): boolean {
    let lastMs = 0;
    for (const { decided } of rows) {
      if (decided !== undefined && !isDeletion(decided.version)) lastMs = Math.max(lastMs, decided.expiresAtMs);
    }
    const leftMs = lastMs - this.#ports.clock.nowMs();
    return leftMs <= 0 || this.#memory.covers(leftMs);
  }

  get mayVote(): boolean {
    return this.#knowsAll && !this.succession.isClosed;
  }

  /**
   * Reads past decisions from a majority of the previous voters. If a majority of them is permanently gone, it waits
   * for those decisions to expire before voting.
   */
  async #learn(list: VoterList): Promise<void> {
    const { self } = this.#peers;
    const { clock } = this.#ports;
    const voted = this.#lastVoted;
    const remembers = voted && compareEras(voted.era, list.era) === 0 && voted.number === list.number - 1;
    const known = new Set<string>(remembers ? [self.instance] : []);
    const sinceMs = clock.monotonicMs();
    const isOver = (): boolean => this.#list !== list || this.#isStopped || this.#knowsAll;
    const judge = (): void => {
      const needed = majorityOf(list.former.length);
      // Exclude this node as a source of past decisions. It may be on the previous list without ever having voted under
      // it.
      const mayTell = (voter: Voter): boolean => voter.instance !== self.instance && !this.isGoneForGood(voter);
      const canTell = list.former.filter((voter) => known.has(voter.instance) || mayTell(voter)).length;
      const hasEnded = clock.monotonicMs() - sinceMs >= list.longestSeconds * 1000 || this.#isTold;
      if (isOver() || (known.size < needed && (canTell >= needed || !hasEnded))) return;
      this.#knowsAll = true;
      this.#lastVoted = list;
      this.#isTold = false;
    };
    judge();
    const others = list.former.filter(({ instance }) => instance !== self.instance);
    const learnFrom = async (voter: Voter): Promise<void> => {
      while (!isOver() && !known.has(voter.instance)) {
        if (await this.#learnFrom(voter, list)) known.add(voter.instance);
        else await clock.sleep(AGAIN_MS);
        judge();
      }
    };
    await Promise.all(others.map(learnFrom));
  }

  async #learnFrom(voter: Voter, list: VoterList): Promise<boolean> {
    while (this.#list === list) {
      const position = this.#learnt.get(voter.instance);
      const answer = await this.ask(voter, { op: 'learn', list, ...(position !== undefined && { position }) });
      if (answer?.page === undefined) return false;
      const { records, floor, next, isLast } = answer.page;
      this.#registers.learn(records, floor);
      // The voters that saved these values may all be replaced before the values expire.
      this.#cover(records);
      this.#learnt.set(voter.instance, next);
      if (isLast) return true;
    }
    return false;
  }
}
