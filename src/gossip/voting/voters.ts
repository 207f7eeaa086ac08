import { formatHostPort } from '../address.js';
import type { Belonging } from '../belonging/belonging.js';
import { isGone, isLive } from '../membership/member.js';
import type { Peers } from '../peers.js';
import type { GossipPorts } from '../ports/gossip-ports.js';
import type { Repair } from '../replication/repair.js';
import type { ReplicaClient } from '../replication/replica-client.js';
import type { QuestionOf, ReplicaAnswer, ReplicaReply, ReplicaRequest } from '../replication/requests.js';
import type { ClaimsMemory, FormerVoter } from './claims-memory.js';
import { VOTE_TIMEOUT_MS, type VotersView } from './polls.js';
import type { Step, StepResult } from './register.js';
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

/** Pause before the voters of a former list are asked again what was decided, in milliseconds. */
const AGAIN_MS = 100;
/** How long after it has learnt a node is ready to become a voter, in milliseconds. */
const PREPARED_MS = 5000;

/**
 * This node's part in the voting: the list of voters that counts here, and its own vote where it is on it.
 *
 * 1. The first list is decided by a majority of all replicas that know of none.
 * 2. Each next one is decided by a majority of the voters before. They vote no more under the old list once they have agreed.
 * 3. A voter is a process. One that is new learns from a majority of those before what was decided, and votes then.
 * 4. Where a majority has gone for good, nothing can be decided for as long as a conditional write may live. Then a new era begins.
 *
 * `VoterKeeper` sees to it that there are voters.
 */
export class Voters implements VotersView, ElectorView {
  /** This node is about to stop, and becomes no voter. */
  isLeaving = false;
  /** This node has asked others for a list since its start. */
  hasAsked = false;
  /** Set by the keeper: called when the list may need a look, and how soon, in milliseconds. */
  onDoubt: ((withinMs: number) => void) | undefined;
  readonly succession: Succession;
  readonly #ports: GossipPorts;
  readonly #peers: Peers;
  readonly #client: ReplicaClient;
  readonly #registers: Registers;
  readonly #memory: ClaimsMemory;
  readonly #belonging: Pick<Belonging, 'isSettled'>;
  readonly #repair: Pick<Repair, 'hasCaughtUp'>;
  /** This node's own, as voters have it. */
  readonly #address: string;
  #list: VoterList | undefined;
  #knowsAll = false;
  #isStopped = false;
  /** How far this node has learnt from others, by instance. Bounded by the voters of a list and of the one before. */
  readonly #learnt = new Map<string, number>();
  /** Instances that others say have gone for good. Bounded as well. */
  readonly #gone = new Set<string>();
  #isPreparing = false;
  /** Monotonic time. */
  #preparedMs = Number.NEGATIVE_INFINITY;
  /** Whether an operator has said that nothing is held any more. */
  #isTold = false;
  /** The last list under which this node could vote. It remembers all that was decided until then. */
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
      'Nodes that decide conditional writes; 0 where none is known.',
      () => this.#list?.voters.length ?? 0,
    );
  }

  get list(): VoterList | undefined {
    return this.#list;
  }

  /** A node that doesn't know its cluster yet neither votes nor starts a list. */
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

  /** Whether the process has ended, or has left. */
  isGoneForGood({ id, instance, incarnation, address }: Voter): boolean {
    const { self, members } = this.#peers;
    if (instance === self.instance) return false;
    // The clock of this machine may have been ahead when that process started, so that its incarnation is later.
    if (address === this.#address) return true;
    const member = members.get(id);
    const known = id === self.id ? self : member?.extension;
    const isReplaced = known !== undefined && known.instance !== instance;
    if (isReplaced) return known.incarnation > incarnation || this.#gone.has(instance);
    return member !== undefined && (isLive(member) || isGone(member)) ? isGone(member) : this.#gone.has(instance);
  }

  /** The voters, and those before, that have gone for good. Whoever starts later has never known them, and is told so. */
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

  /** For how long this node may not begin a list, as what its former process voted for may last, in milliseconds. */
  get waitsMs(): number {
    return this.#memory.leftMs;
  }

  /** Whether it is certain that no process of this node has voted before. */
  get isNew(): boolean {
    return this.#memory.isNew;
  }

  /** Whether so many of the voters that the former process knew are here that the others cannot go on without them. */
  get hasFormerVoters(): boolean {
    const { self, members } = this.#peers;
    const former = this.#memory.formerVoters;
    const here = [self, ...members.live().filter(({ verified }) => verified)];
    const isHere = (voter: FormerVoter): boolean =>
      here.some(({ id, address }) => id === voter.id || formatHostPort(address) === voter.address);
    return former.length === 0 || former.filter(isHere).length >= majorityOf(former.length);
  }

  /** Whether this node waits for others, who may be gone, before it begins a list, or votes. */
  get isWaiting(): boolean {
    if (this.#list === undefined) return this.waitsMs > 0 || !this.hasFormerVoters;
    return isIn(this.#list.voters, this.#peers.self) && !this.#knowsAll;
  }

  /** An operator says that nothing is held any more, and that no other voters go on. */
  forgetFormer(): void {
    this.#memory.forget();
    this.#isTold = true;
  }

  vote(step: Step): StepResult | undefined {
    return this.mayVote && this.#isCovered([step]) ? this.#registers.take(step) : undefined;
  }

  /** Takes a list over that counts, if it is later than the one known. */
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
    this.#ports.log.info('conditional writes have new voters', { number: list.number, voters: ids.join(', ') });
    this.onDoubt?.(0);
  }

  doubted(): void {
    this.onDoubt?.(0);
  }

  /** Starts again after `stop` as well. */
  start(): void {
    this.#isStopped = false;
  }

  stop(): void {
    this.#isStopped = true;
    this.#registers.stop();
  }

  /**
   * Answers a question for votes. One that has waited for longer than its asker does would have lifetimes count from too late. Whoever is only
   * behind the time of the cluster hears it with the answer, and asks again.
   */
  receiveVote({ era, number, steps, clusterMs }: ReplicaRequest<'vote'>): ReplicaReply<'vote'> {
    const list = this.#list;
    if (clusterMs !== undefined && this.#ports.clock.sinceMs(clusterMs) > VOTE_TIMEOUT_MS) return { op: 'vote' };
    const isSame = list !== undefined && compareEras(list.era, era) === 0 && list.number === number;
    if (isSame && this.mayVote && this.#isCovered(steps))
      return {
        op: 'vote',
        results: steps.map((step) => this.#registers.take(step)),
        ...(this.isCatchingUp && { isCatchingUp: true }),
      };
    return { op: 'vote', ...(list && !isSame && { list }) };
  }

  /** Another node tells the list that it knows, or asks for it. */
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
    // Whoever began the change may be gone before it is done.
    if (question.next !== undefined) this.onDoubt?.(VOTE_TIMEOUT_MS);
    return reply;
  }

  /** A new voter learns. It is told everything once this node votes no more under the list before. */
  receiveLearner({ list, position }: QuestionOf<'learn'>): ReplicaReply<'learn'> {
    this.heard(list);
    const voted = this.#lastVoted;
    const hasVoted = voted !== undefined && compareEras(voted.era, list.era) === 0 && voted.number >= list.number - 1;
    return hasVoted ? { op: 'learn', page: this.#registers.page(position) } : { op: 'learn' };
  }

  /**
   * Whether this node could become a voter at once: it has learnt most of what was decided before. If it hasn't, it starts
   * to. It may still lack values: a seat that stays empty until it has caught up could cost the majority.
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

  /** Asks a process. `undefined` where that has ended, or does not answer. */
  async ask<Op extends 'learn' | 'succeed' | 'vote'>(
    { id, instance }: Voter,
    question: QuestionOf<Op>,
  ): Promise<ReplicaAnswer<Op> | undefined> {
    const member = this.#peers.members.get(id);
    if (member?.extension?.instance !== instance) return undefined;
    const outcome = await this.#client.ask<Op>(member, question, VOTE_TIMEOUT_MS);
    return outcome.kind === 'ok' && outcome.answer.instance === instance ? outcome.answer : undefined;
  }

  #isCovered(steps: readonly Step[]): boolean {
    const lastMs = steps.reduce((latest, { decided }) => Math.max(latest, decided?.expiresAtMs ?? 0), 0);
    return lastMs === 0 || this.#memory.covers(lastMs - this.#ports.clock.nowMs());
  }

  get mayVote(): boolean {
    return this.#knowsAll && !this.succession.isClosed;
  }

  /**
   * Learns from a majority of the voters before what was decided under them. Where most of those have gone for good, nobody can tell it. Then it
   * votes once all of that has ended.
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
      // This node may have been a voter before, and have heard of that only now.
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
      this.#learnt.set(voter.instance, next);
      if (isLast) return true;
    }
    return false;
  }
}
