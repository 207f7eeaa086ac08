import { formatHostPort } from '../../basics/address.js';
import { holdsForMajority } from '../../basics/majority.js';
import type { Version } from '../../basics/version.js';
import type { Peers } from '../../gossip/peers/peers.js';
import { isSettled } from '../../gossip/state/formation-states.js';
import { mayVote, whyNoFirstCopy } from '../../gossip/state/node-state.js';
import { assertionsOf } from '../../ports/assertions.js';
import type { QuestionOf, ReplicaAnswer, ReplicaReply, ReplicaRequest } from '../../wire/requests.js';
import {
  type Cover,
  compareEras,
  compareLists,
  isIn,
  isNamed,
  MAX_VOTERS,
  type Testimony,
  type Voter,
  type VoterList,
} from '../../wire/voter-list.js';
import { VOTE_TIMEOUT_MS } from '../../wire/votes.js';
import { Acceptor } from '../deciding/acceptor.js';
import { TtlLimit } from '../deciding/ttl-limit.js';
import type { VotersView } from '../deciding/voter-links.js';
import { pageOfBlocks } from '../learning/decision-copier.js';
import type { Known } from '../learning/progress.js';
import { RightToVote } from '../learning/right-to-vote.js';
import { TWO_LISTS_WARNING } from '../learning/rivals.js';
import type { VoterParts } from '../learning/voter-parts.js';
import type { Blocked } from '../memory/blocks.js';
import type { ClaimsMemory } from '../memory/claims-memory.js';
import type { FormerVoter } from '../memory/claims-record.js';
import { type Verdict, verdictOn } from './adoption.js';
import { CountingPeriod } from './counting-period.js';
import { HandOvers } from './hand-overs.js';
import { type ElectorView, Succession } from './succession.js';
import { VoterNews } from './voter-news.js';

/**
 * A node that has lost its vote waits this long before it takes another node's. In a partial partition, the voters
 * disagree on who is dead, and would otherwise swap the same votes without a pause.
 */
const DROPPED_MS = 10_000;

/**
 * Adopts the voter lists that this node hears of, and says whether it may vote. `Acceptor` casts the votes.
 *
 * 1. A majority of all replicas decides the first list, and a majority of each list decides the next (`Succession`).
 * 2. A voter that has accepted a successor stops voting and answering quorum reads under the old list.
 * 3. A voter is a process. A new voter learns past decisions and values before it votes (`RightToVote`).
 * 4. If two lists meet, the voters of the winning list learn from the other list's voters.
 *
 * `adoption.ts` says which list wins. `ListChanger` initiates the changes, and `VoterTable` holds the current list.
 */
export class ListAdopter implements VotersView, ElectorView {
  /** Set when this node is about to stop, so that it doesn't become a voter. */
  isLeaving = false;
  isStopped = false;
  /** Whether the members that this node knows have answered its request for a list. */
  hasAsked = false;
  /** Number of changes of the list that this node is preparing or proposing. */
  changes = 0;
  readonly acceptor: Acceptor;
  readonly ttlLimit: TtlLimit;
  readonly succession: Succession;
  readonly rightToVote: RightToVote;
  readonly memory: ClaimsMemory;
  readonly news: VoterNews;
  readonly handOvers: HandOvers;
  readonly #parts: VoterParts;
  readonly #peers: Peers;
  readonly #counting: CountingPeriod;
  /** Monotonic time at which this process last gave up a list that it was on. */
  #listedMs = Number.NEGATIVE_INFINITY;
  /** See `Testimony.hasMerged`. */
  #hasMerged = false;

  constructor(parts: VoterParts) {
    const { clock, metrics, peers, registers, memory } = parts;
    this.#parts = parts;
    this.#peers = peers;
    this.memory = memory;
    this.#counting = new CountingPeriod(clock, peers);
    this.news = new VoterNews(clock, peers);
    this.handOvers = new HandOvers(clock, peers, this);
    this.succession = new Succession(parts, this);
    this.rightToVote = new RightToVote(parts, (voter) => this.news.isGoneForGood(voter));
    this.ttlLimit = new TtlLimit(clock, peers.voterTable, registers.table, this.rightToVote);
    this.rightToVote.rivals.onClaims = (blockedSeconds) => this.ttlLimit.coverRival(blockedSeconds);
    this.acceptor = new Acceptor(clock, peers, registers, memory, this);
    metrics.gauge(
      'repram_voters',
      'Number of nodes on the voter list, or 0 if none is known.',
      () => this.list?.voters.length ?? 0,
    );
    metrics.gauge(
      'repram_claims_blocked_seconds',
      'Time until old locks have expired and this node grants locks again.',
      () => (this.blocked?.keys === undefined ? (this.blocked?.seconds ?? 0) : 0),
    );
    metrics.gauge(
      'repram_claims_blocked_keys',
      'Single keys that are blocked until their old locks expire.',
      () => this.blocked?.keys ?? 0,
    );
    this.#restore();
    peers.identity.changes.subscribe(() => this.#restore());
  }

  get list(): VoterList | undefined {
    return this.#peers.voterTable.list;
  }

  /**
   * False after this node gives up a rival list, until it has told the current voters. Until then, they could miss that
   * list's decisions.
   */
  get mayUseList(): boolean {
    return this.handOvers.areDone;
  }

  /** `undefined` until this node has saved its era, and has reported its previous list. */
  get testimony(): Testimony | undefined {
    const { testimony } = this.memory;
    return testimony && this.mayUseList ? { ...testimony, hasMerged: this.#hasMerged } : undefined;
  }

  /**
   * Whether this node has a list that can decide. If most voters of a mixed enclave have exited, its quorum reads
   * don't wait for the next list, because they ask the replicas.
   */
  get areThere(): boolean {
    return this.list !== undefined && !(this.#peers.voterTable.isMixed && this.news.isLost);
  }

  /** Whether this node has found its cluster. Until then, it proposes no list. */
  get isSettled(): boolean {
    return isSettled(this.#peers.state.now.cluster);
  }

  get isLearning(): boolean {
    return this.rightToVote.isLearning;
  }

  get waitMs(): number {
    return this.rightToVote.waitMs;
  }

  /** Set while this node waits for old claims to expire. */
  get blocked(): Blocked | undefined {
    const { list } = this;
    const { leftMs } = this.memory;
    if (list === undefined) return leftMs > 0 ? { seconds: Math.ceil(leftMs / 1000) } : undefined;
    return this.rightToVote.blocked;
  }

  /** Whether this node votes, and whether its answer counts for a quorum read. */
  get mayRead(): boolean {
    return mayVote(this.#peers.state.now, this.succession.isClosed);
  }

  /** Set if `mayRead` is true. */
  get cover(): Cover | undefined {
    return this.mayRead ? this.rightToVote.cover : undefined;
  }

  get lapses(): number {
    return this.#parts.repair.purges.lapses;
  }

  /** Like `mayRead`, but false while all keys are blocked. */
  get mayGrant(): boolean {
    return this.rightToVote.isComplete && !this.succession.isClosed;
  }

  get mayBegin(): boolean {
    return this.#peers.voterTable.isUnlisted && this.memory.leftMs === 0 && this.hasFormerVoters;
  }

  /**
   * Whether this node can see a majority of the voters that it knew before it restarted. If so, the missing voters are
   * too few to decide anything on their own.
   */
  get hasFormerVoters(): boolean {
    const { self, members } = this.#peers;
    const former = this.memory.formerVoters;
    const met = members.live().filter(({ verified }) => verified);
    const isHere = (voter: FormerVoter): boolean =>
      voter.id === self.id ||
      met.some(
        ({ id, address, extension }) =>
          id === voter.id || (!isNamed(extension) && formatHostPort(address) === voter.address),
      );
    return former.length === 0 || holdsForMajority(former, isHere);
  }

  /** Saves exactly which keys may still be held, so that the others are free at once after a restart. Never rejects. */
  saveForRestart(): Promise<void> {
    return this.memory.keepOnly(this.#parts.registers.table.current(), [...this.news.gone, ...this.news.stopping]);
  }

  /** Whether a conditional write could get a higher version than this plain write without having seen it. */
  mayOvertake(key: string, version: Version): boolean {
    const { votingSinceMs, lacksFences } = this.rightToVote;
    return lacksFences || version.ms <= votingSinceMs || this.#parts.registers.mayOvertake(key, version);
  }

  /** See `RegisterTable.mayBeLocked`. */
  mayBeLocked(key: string): boolean {
    return this.#parts.registers.table.mayBeLocked(key);
  }

  /** See `CountingPeriod`. */
  get countsLocks(): boolean {
    return this.#counting.leftMs > 0;
  }

  /** Adopts a decided list, if it supersedes the current one. */
  heard(list: VoterList): void {
    // The saved list may be later. It applies as soon as this node knows that it is in the same cluster as before.
    if (this.memory.hasFormerList && this.#peers.identity.id === '') return;
    this.#restore();
    const before = this.list;
    const verdict = verdictOn(list, before, this.news);
    if (verdict === 'unmet') this.doubted();
    if (verdict === 'outdated' || verdict === 'unmet' || !this.#goesForward(list)) return;
    this.#adopt(list, verdict);
    if (verdict === 'begun') this.memory.forget();
    this.rightToVote.follow(list, verdict === 'rival');
    if (before === undefined || verdict === 'next') return;
    if (verdict !== 'begun') this.#warnIfActive(before);
    this.handOvers.run(before, list);
  }

  #goesForward({ era, number }: VoterList): boolean {
    const own = this.list;
    const isLater = own === undefined || compareEras(own.era, era) !== 0 || number > own.number;
    return assertionsOf(this.#parts).holds(isLater, 'the voter list never goes back within an era');
  }

  #warnIfActive({ voters }: VoterList): void {
    if (this.#parts.registers.table.size > 0 && holdsForMajority(voters, (voter) => this.news.isRunning(voter)))
      this.#parts.log.warn(TWO_LISTS_WARNING);
  }

  #adopt(list: VoterList, verdict: Verdict): void {
    const before = this.list?.voters ?? [];
    if (isIn(before, this.#peers.self)) this.#listedMs = this.#parts.clock.monotonicMs();
    this.#peers.voterTable.set(list);
    this.#peers.voterTable.listedMs = this.#parts.clock.version('').ms;
    // The message that brought the list also advanced the clock to the old list's last ballots. Advance it once more,
    // so that the new list's ballots are higher.
    this.#parts.clock.version('', { ms: this.#parts.clock.clusterMs() + 1, logical: 0 });
    this.handOvers.adopted(list);
    this.#parts.registers.listChanged(list.longestSeconds);
    this.ttlLimit.listChanged();
    this.news.listChanged();
    if (verdict !== 'next') this.#hasMerged = verdict === 'rival' && !this.isLearning;
    logList(this.#parts.log, before, list);
  }

  /** What this node tells another node about the list. */
  get announcement(): QuestionOf<'voters'> {
    const { list } = this;
    const { gone } = this.news;
    return { op: 'voters', gone, ...(list && { list }), ...this.#ownState };
  }

  /** Processes another node's announcement, or its reply to one. */
  heardFrom(news: Omit<QuestionOf<'voters'>, 'op'> & { readonly instance?: string; readonly isLeaving?: true }): void {
    const { list, gone, waitMs = 0, countingMs = 0, instance = '', isLeaving, cover } = news;
    if (list !== undefined) {
      this.news.heardEra(instance, list.era);
      this.heard(list);
    }
    this.news.heardGone(gone);
    if (!isIn(this.list?.voters ?? [], { instance })) return;
    this.#counting.extend(countingMs);
    this.news.heardReport(instance, waitMs, isLeaving === true);
    if (cover === 'lacking') this.rightToVote.standBy();
  }

  doubted(): void {
    this.#peers.voterTable.doubts.add(undefined);
  }

  /** May be called again after `stop`. */
  start(): void {
    this.isStopped = false;
    this.isLeaving = false;
    this.memory.start();
    this.rightToVote.start();
  }

  stop(): void {
    this.isStopped = true;
    this.#parts.registers.table.stop();
    this.memory.stop();
    this.rightToVote.stop();
  }

  /** Handles another node's announcement of, or request for, the voter list. */
  receiveList(question: QuestionOf<'voters'> & { readonly instance?: string }): ReplicaReply<'voters'> {
    const { list, rival } = question;
    this.heardFrom(question);
    if (rival !== undefined) this.rightToVote.merge(rival, question.instance);
    const known = this.list;
    const isKnown = known === undefined || (list !== undefined && compareLists(known, list) === 0);
    const testimony = isKnown && known?.unproven ? this.testimony : undefined;
    return {
      op: 'voters',
      ...(testimony && { testimony }),
      isReady: known === undefined ? this.hasAsked : (list === undefined || isKnown) && this.#isReady(known),
      gone: this.news.gone,
      ...(!isKnown && { list: known }),
      ...(this.isLeaving && { isLeaving: true }),
      ...((this.changes > 0 || this.succession.isClosed) && { isChanging: true }),
      ...(this.handOvers.hasRival && { hasRival: true }),
      ...this.#ownState,
    };
  }

  receiveSuccession(question: QuestionOf<'succeed'>): Promise<ReplicaReply<'succeed'>> {
    // Review the list later, in case the proposer dies before finishing the change.
    if (question.next || question.longestSeconds) this.#parts.clock.setTimer(VOTE_TIMEOUT_MS, () => this.doubted());
    return this.succession.receive(question);
  }

  /**
   * Returns past decisions to a new voter. This node adopts `list` first, which stops it from voting under the previous
   * list. The returned records are therefore complete, apart from those that expire within `waitMs`.
   */
  receiveLearner({ list, position, isMerge, fromHash }: ReplicaRequest<'learn'>): ReplicaReply<'learn'> {
    this.heard(list);
    // This node may have votes for values that have been deleted since.
    if (this.#peers.state.now.isBehind) return { op: 'learn' };
    const { rightToVote } = this;
    const history: Known | undefined = isMerge
      ? { blocks: rightToVote.rivalBlocks, cover: 'share' }
      : rightToVote.historyFor(list);
    if (history === undefined || this.list === undefined || compareLists(this.list, list) < 0) return { op: 'learn' };
    const { blocks, scope, cover } = history;
    const reply = { op: 'learn', ...(scope && { scope }) } as const;
    const nowMs = this.#parts.clock.monotonicMs();
    if (fromHash !== undefined) return { ...reply, ...pageOfBlocks(blocks, fromHash, nowMs) };
    const waitMs = Math.ceil(blocks.endMs - nowMs);
    return {
      ...reply,
      page: this.#parts.registers.table.page(position),
      ...(rightToVote.rivalBlocks.endMs <= nowMs && { isIntact: true }),
      ...(waitMs > 0 && { waitMs }),
      ...(cover && { cover }),
    };
  }

  /** Sends a request to a voter. Returns `undefined` if that process has exited or doesn't answer. */
  async ask<Op extends 'vote' | 'voters'>(
    voter: Voter,
    question: QuestionOf<Op>,
    timeoutMs: number = VOTE_TIMEOUT_MS,
  ): Promise<ReplicaAnswer<Op> | undefined> {
    const member = this.#peers.members.get(voter.id);
    if (member === undefined || !this.news.isRunning(voter)) return undefined;
    const outcome = await this.#parts.client.ask<Op>(member, question, timeoutMs);
    return outcome.kind === 'ok' && outcome.answer.instance === voter.instance ? outcome.answer : undefined;
  }

  get #ownState(): Pick<QuestionOf<'voters'>, 'waitMs' | 'cover' | 'countingMs'> {
    const { longestWaitMs: waitMs, cover } = this.rightToVote;
    const countingMs = this.#counting.leftMs;
    return { ...(waitMs > 0 && { waitMs }), ...(cover && { cover }), ...(countingMs > 0 && { countingMs }) };
  }

  /**
   * A voter is ready once it has finished learning. A node that restarted in a voter's place can replace that voter at
   * once, because its ACKs don't count until then. Any other node first copies the enclave's values, so that it has
   * little left to learn.
   */
  #isReady({ voters }: VoterList): boolean {
    if (isIn(voters, this.#peers.self)) return !this.isLearning;
    if (this.isLeaving) return false;
    const hasValues = whyNoFirstCopy(this.#peers.state.now) === undefined;
    const own = voters[this.#peers.voterTable.nodesOf(voters).indexOf('self')];
    if (own === undefined && this.#missesMost(voters)) return false;
    if (own === undefined && voters.length === MAX_VOTERS) {
      const hasRested = this.#parts.clock.monotonicMs() - this.#listedMs >= DROPPED_MS;
      return hasValues && hasRested && this.memory.checkDisk();
    }
    // At another address, a node that is still starting may turn out to be a second node with the voter's id.
    const isInPlace = this.isSettled || own?.address === formatHostPort(this.#peers.self.address);
    return hasValues || (own !== undefined && isInPlace);
  }

  /** Whether this node can't reach most of the voters that still count. It then couldn't use a vote. */
  #missesMost(voters: readonly Voter[]): boolean {
    const table = this.#peers.voterTable;
    const nodes = table.nodesOf(voters.filter((voter) => !table.isWrittenOff(voter)));
    return holdsForMajority(nodes, (node) => typeof node === 'object' && !node.verified && !node.saidGoodbye);
  }

  /** Resumes with the saved list, once it is clear that this node is in the same cluster and enclave as before. */
  #restore(): void {
    if (this.list !== undefined || !this.#parts.formation.mayResume(this.memory.formerVoters)) return;
    const { list, promised, instances = [], gone = [] } = this.memory.restore();
    this.#peers.voterTable.descendFrom(instances);
    this.succession.restore(promised);
    if (list === undefined) return;
    this.#peers.voterTable.set(list);
    this.#peers.voterTable.listedMs = this.#parts.clock.version('').ms;
    this.news.heardGone(gone);
    this.rightToVote.restore(list);
  }
}

/** A new list often has the same voters, for example because it only changes the TTL limit. */
function logList(log: VoterParts['log'], before: readonly Voter[], { number, voters }: VoterList): void {
  const idsOf = (some: readonly Voter[]): string => some.map(({ id }) => id).join(', ');
  const fields = { number, voters: idsOf(voters) };
  const added = voters.filter((voter) => !isIn(before, voter));
  const isSame = voters.length === before.length && added.every(({ id }) => before.some((voter) => voter.id === id));
  if (!isSame) log.info('voter list changed', fields);
  else if (added.length > 0) log.info('restarted voters have rejoined', { ...fields, restarted: idsOf(added) });
  else log.debug('voter list renewed with the same voters', fields);
}
