import { isLive, type Member } from '../../peers/member.js';
import type { Peers } from '../../peers/peers.js';
import type { GossipPorts } from '../../ports/gossip-ports.js';
import { GIVE_UP_MS } from '../../replication/repair/anti-entropy.js';
import { compareEras, follows, isIn, isLater, keptUnder, type Voter, type VoterList } from '../../wire/voter-list.js';
import { BEGIN_ADVICE, type Blocked, Blocks, blockedText, type KeyHash, LOSS_TEXT } from '../memory/blocks.js';
import type { ClaimsMemory } from '../memory/claims-memory.js';
import type { DecisionCopier } from './decision-copier.js';
import { GapFiller, type GapFillerParts, type Known, type Term } from './gap-filler.js';
import { Gaps } from './gaps.js';

/** Delay before asking a rival's voter again. */
const AGAIN_MS = 100;
/** Number of rival voters that this node remembers having learned from. */
const MAX_MERGED = 64;

export const TWO_LISTS_WARNING = 'two groups of nodes had separate voter lists; both may have granted the same lock';

/**
 * Tracks what this node knows about the time before the current list, and so whether it may vote, answer quorum reads
 * or teach a new voter. `GapFiller` fills the gaps after each change of the list. After a merge, this node also learns
 * from the voters of the list that lost.
 */
export class RightToVote {
  /** Called with the longest TTL of the claims that came from a rival list. */
  onRivalClaims: ((seconds: number) => void) | undefined;
  /** Local time at which this voter last went on without the memory of most previous voters. */
  lostAtMs: number | undefined;
  readonly #ports: GossipPorts;
  readonly #peers: Peers;
  readonly #copier: DecisionCopier;
  readonly #memory: ClaimsMemory;
  readonly #parts: GapFillerParts;
  readonly #hashOf: KeyHash;
  /**
   * This node's last two terms, the latest first. They may belong to a previous process with the same data directory.
   */
  #terms: readonly Term[] = [];
  /** The term under the current list. */
  #term: Term | undefined;
  /** Equals `#term` if the list names this process. Undefined if it names only a previous process of this node. */
  #current: Term | undefined;
  #gapFiller = new AbortController();
  #running = new AbortController();
  /** Cluster time at which this node last had to start learning. */
  #votingSinceMs = Number.NEGATIVE_INFINITY;
  /** Number of rival voters that this node has yet to learn from. They are asked one after another. */
  #merges = 0;
  #merging: Promise<void> = Promise.resolve();
  /** The rival voters that this node has learned from, oldest first. Bounded by `MAX_MERGED`. */
  readonly #merged = new Set<string>();
  /** The blocks inherited from rival lists. */
  #rivalBlocks = Blocks.NONE;
  /** The end of the wait that was last logged, in monotonic time. */
  #loggedMs = Number.NEGATIVE_INFINITY;
  /** Caches `#blocks`, which every vote needs. */
  #both = { own: Blocks.NONE, rival: Blocks.NONE, blocks: Blocks.NONE };

  /** @param hasExited whether a voter's process is known to have exited or left the cluster */
  constructor(
    ports: GossipPorts,
    peers: Peers,
    copier: DecisionCopier,
    memory: ClaimsMemory,
    hasExited: (voter: Voter) => boolean,
    hashOf: KeyHash,
  ) {
    this.#hashOf = hashOf;
    this.#ports = ports;
    this.#peers = peers;
    this.#copier = copier;
    this.#memory = memory;
    this.#parts = {
      clock: ports.clock,
      peers,
      copier,
      hasExited,
      onProgress: () => this.#progressed(),
      onLoss: () => this.#lost(),
    };
  }

  get isLearning(): boolean {
    return this.#term?.isLearning === true || this.#merges > 0;
  }

  /** Whether this node is a voter and has the values that were written under earlier lists. */
  get hasValues(): boolean {
    const term = this.#current;
    return term !== undefined && (term.hasValues || term.keepsVoting) && this.#merges === 0;
  }

  /** Whether this node has the earlier values and decisions. Individual keys may still be blocked. */
  get isComplete(): boolean {
    return this.hasValues && this.#blocks.allMs <= this.#ports.clock.monotonicMs();
  }

  /** Whether this voter itself has learned the decisions and values of all earlier lists. */
  get knowsAll(): boolean {
    return this.#current?.scope === 'all' && this.#current.hasValues;
  }

  /** See `Term.awaited`. */
  get awaited(): readonly string[] {
    return this.#current?.awaited ?? [];
  }

  /** Whether this voter has filled a gap that other voters have inherited. They learn from it under the next list. */
  get hasLateVotes(): boolean {
    const gaps = this.#current?.gaps;
    return gaps?.isPassedOn === true && gaps.isFilled && !this.isLearning;
  }

  /** Time until the block on all keys ends. It is 0 while this voter is still copying the values. */
  get waitMs(): number {
    return this.hasValues ? this.#leftUntil(this.#blocks.allMs) : 0;
  }

  /** Like `waitMs`, but includes the wait for single keys. */
  get longestWaitMs(): number {
    return this.hasValues ? this.#leftUntil(this.#blocks.endMs) : 0;
  }

  /** How long this voter must still wait before it votes on the key. */
  waitMsOf(key: string): number {
    const blocks = this.#blocks;
    return this.#leftUntil(blocks.endMs) === 0 ? 0 : this.#leftUntil(blocks.untilOf(this.#hashOf(key)));
  }

  get blocked(): Blocked | undefined {
    const { waitMs, longestWaitMs } = this;
    if (waitMs > 0) return { seconds: Math.ceil(waitMs / 1000) };
    if (longestWaitMs === 0) return undefined;
    return { seconds: Math.ceil(longestWaitMs / 1000), keys: this.#blocks.countAfter(this.#ports.clock.monotonicMs()) };
  }

  /** What this node must not vote on. */
  get #blocks(): Blocks {
    const term = this.#current;
    const own = (term?.keepsVoting || term?.scope === 'all' ? term.blocks : term?.guess) ?? Blocks.NONE;
    const rival = this.#rivalBlocks;
    if (this.#both.own !== own || this.#both.rival !== rival) this.#both = { own, rival, blocks: own.or(rival) };
    return this.#both.blocks;
  }

  /** Conditional writes up to this cluster time may have been decided without this node. */
  get votingSinceMs(): number {
    return this.#votingSinceMs;
  }

  start(): void {
    if (!this.#running.signal.aborted) return;
    this.#running = new AbortController();
    if (this.#term?.isLearning) this.#learn(this.#term);
    else if (this.#current !== undefined) this.#learn(this.#current);
  }

  stop(): void {
    this.#running.abort();
    this.#gapFiller.abort();
  }

  /**
   * Takes over the terms of the previous process. Its values are gone, and its record says when its decisions expire.
   */
  restore(list: VoterList): void {
    const { formerBlocks: blocks, formerScopes } = this.#memory;
    const { current = 'share', previous } = formerScopes;
    const saved = { blocks, guess: this.#allKeysUnder(list), hasValues: false, isLearning: false, keepsVoting: false };
    if (previous !== undefined)
      this.#terms = [{ ...saved, list: { ...list, number: list.number - 1, voters: list.former }, scope: previous }];
    if (this.#isAmong(list.voters)) this.#begin({ ...saved, list, scope: current, isLearning: current === 'votes' });
  }

  /**
   * Called when this node has adopted a list.
   *
   * @param isRival true if the list doesn't descend from this node's last one. A wait for old claims then carries over
   */
  follow(list: VoterList, isRival: boolean): void {
    const { clock } = this.#ports;
    const isVoter = isIn(list.voters, this.#peers.self);
    this.#gapFiller.abort();
    if (list.former.length === 0 && list.era.losses > 0) this.#rivalBlocks = Blocks.NONE;
    const last = this.#terms.find(({ isLearning }) => !isLearning);
    if (isRival && last !== undefined) this.#rivalBlocks = this.#rivalBlocks.or(last.blocks);
    const term = this.#isAmong(list.voters) ? this.#termUnder(list, isVoter) : undefined;
    this.#current = isVoter ? term : undefined;
    if (this.#current?.keepsVoting === false) this.#votingSinceMs = clock.clusterMs();
    this.#begin(term);
    this.#save();
  }

  #begin(term: Term | undefined): void {
    this.#term = term;
    if (term !== undefined) this.#terms = [term, ...this.#terms.slice(0, 1)];
    if (term?.isLearning) this.#learn(term);
  }

  #isAmong(voters: readonly Voter[]): boolean {
    return voters.some((voter) => this.#memory.isOwn(voter));
  }

  /** @param isVoter false if the list names a previous process of this node */
  #termUnder(list: VoterList, isVoter: boolean): Term {
    const [before] = this.#terms;
    const isNext = before !== undefined && list.former.length > 0 && follows(before.list, list);
    const knowsPast = isNext && before.scope !== 'votes';
    const hasShare = knowsPast && keptUnder(byNode(before.list), byNode(list)) === 'all';
    const stays = knowsPast && isVoter && before === this.#current && before.hasValues;
    const kept = stays ? keptUnder(before.list, list) : 'nothing';
    return {
      list,
      blocks: isNext ? before.blocks : this.#memory.formerBlocks,
      scope: hasShare ? 'share' : 'votes',
      guess: this.#allKeysUnder(list),
      hasValues: kept === 'all',
      isLearning: isVoter || !hasShare,
      keepsVoting: kept !== 'nothing',
      gaps: isNext && isVoter && before === this.#current ? this.#gapsAfter(before) : undefined,
    };
  }

  #gapsAfter({ list, gaps, scope, blocks, isLearning }: Term): Gaps | undefined {
    const isKept = gaps?.isAwaited(this.#parts.hasExited) && (scope !== 'all' || this.#leftUntil(blocks.endMs) > 0);
    if (gaps && isKept) gaps.isPassedOn ||= !isLearning;
    const next = isKept ? gaps : scope === 'all' ? new Gaps(blocks) : undefined;
    next?.add(list.voters);
    next?.heard(this.#peers.self.instance);
    return next;
  }

  /**
   * Returns what this node can teach a voter of `list`, or `undefined` if it must finish a merge first. The decisions
   * themselves are in the registers.
   *
   * @param knowsScopes false if the learner runs an earlier release, which treats every answer as a `share`
   */
  lessonFor(list: VoterList, knowsScopes: boolean): Known | undefined {
    if (this.#merges > 0) return undefined;
    const known = this.#knownBefore(list);
    if (known === undefined || (known.scope === 'votes' && !knowsScopes))
      return { blocks: this.#allKeysUnder(list), hasValues: known?.hasValues === true };
    return { ...known, blocks: known.blocks.or(this.#rivalBlocks) };
  }

  /** The blocks inherited from rival lists. Claims granted under those lists may still be held. */
  get rivalBlocks(): Blocks {
    return this.#rivalBlocks;
  }

  /** Learns from the voters of a list that lost to the current one. This node doesn't vote until it has. */
  merge(rival: VoterList): void {
    if (this.#current === undefined) return;
    for (const voter of rival.voters) {
      const name = `${voter.instance} ${rival.era.by} ${rival.era.losses}`;
      if (voter.instance === this.#peers.self.instance || this.#merged.has(name)) continue;
      this.#merged.add(name);
      const [oldest = name] = this.#merged;
      if (this.#merged.size > MAX_MERGED) this.#merged.delete(oldest);
      const sinceMs = this.#ports.clock.monotonicMs();
      this.#merges++;
      this.#merging = this.#merging.then(async () => {
        await this.#mergeFrom(voter, rival, sinceMs);
        this.#merges--;
        this.#votingSinceMs = this.#ports.clock.clusterMs();
        this.#progressed();
      });
    }
  }

  /** Gives up if the voter is dead, or if attempts have failed for too long. */
  async #mergeFrom({ id, instance }: Voter, rival: VoterList, sinceMs: number): Promise<void> {
    const { clock } = this.#ports;
    const { signal } = this.#running;
    let endMs: number | undefined = sinceMs + GIVE_UP_MS;
    do {
      const member = this.#peers.members.get(id);
      if (member !== undefined) {
        if (!isLive(member) || member.extension?.instance !== instance) return;
        endMs = this.#copier.attempted(member, await this.#copyFrom(member, rival, signal), sinceMs);
      }
      if (endMs === undefined) return;
      await clock.sleep(AGAIN_MS, signal);
    } while (!signal.aborted && clock.monotonicMs() < endMs);
  }

  /** Returns whether this node now has all of a rival voter's decisions and values. */
  async #copyFrom(member: Member, rival: VoterList, signal: AbortSignal): Promise<boolean> {
    const { clock, log } = this.#ports;
    const { list } = this.#peers.voters;
    const lesson = list && (await this.#copier.decisions(member, list, true));
    if (list === undefined || lesson?.blocks === undefined) return false;
    const { instance, records, blocks } = lesson;
    this.#rivalBlocks = this.#rivalBlocks.or(blocks);
    if (blocks.endMs > clock.monotonicMs() || records > 0) this.onRivalClaims?.(rival.longestSeconds);
    if (records > 0 && !isIn([...list.voters, ...list.former], lesson))
      log.warn(TWO_LISTS_WARNING, { peer: member.id });
    return this.#copier.values(member, instance, signal);
  }

  #learn(term: Term): void {
    this.#gapFiller = new AbortController();
    if (this.#running.signal.aborted) return;
    void new GapFiller(this.#parts, term, this.#knownBefore(term.list), this.#gapFiller.signal).run();
  }

  /** Combines this node's terms under the list before `list` and under later lists. */
  #knownBefore(list: VoterList): Known | undefined {
    const isRecent = ({ list: other, scope }: Term): boolean =>
      follows(other, list) ||
      (compareEras(other.era, list.era) === 0 && other.number >= list.number && scope !== 'votes');
    const terms = this.#terms.filter(isRecent);
    const [newest, oldest] = [terms[0], terms.at(-1)];
    if (newest !== undefined && oldest !== undefined) {
      const blocks = newest.scope === 'all' ? oldest.blocks.and(newest.blocks) : oldest.blocks;
      return { blocks, scope: oldest.scope, hasValues: oldest.hasValues || newest.hasValues };
    }
    // This node has missed the previous list, but it still knows what it has voted for.
    const knowsVotes = this.#isAmong(list.former) && !isLater(this.#peers.voters.list, list);
    return knowsVotes ? { blocks: this.#memory.formerBlocks, scope: 'votes', hasValues: false } : undefined;
  }

  /** The worst case: blocks all keys for the list's TTL limit. */
  #allKeysUnder({ longestSeconds }: VoterList): Blocks {
    return Blocks.of(this.#ports.clock.monotonicMs() + longestSeconds * 1000);
  }

  #leftUntil(monotonicMs: number): number {
    return Math.max(0, Math.ceil(monotonicMs - this.#ports.clock.monotonicMs()));
  }

  #lost(): void {
    this.lostAtMs = this.#ports.clock.nowMs();
    this.#ports.log.warn(`most voters restarted or were unreachable at once; ${LOSS_TEXT}`);
  }

  #progressed(): void {
    this.#save();
    if (this.isLearning) return;
    this.#peers.voters.doubts.add(undefined);
    const { blocked } = this;
    const { endMs } = this.#blocks;
    if (blocked === undefined || Math.abs(endMs - this.#loggedMs) < 1000) return;
    this.#loggedMs = endMs;
    const keys = this.#blocks.countAfter(this.#ports.clock.monotonicMs());
    this.#ports.log.warn(`${blockedText(blocked)}; ${BEGIN_ADVICE}`, { seconds: blocked.seconds, keys });
  }

  #save(): void {
    const { list } = this.#peers.voters;
    if (list === undefined) return;
    const term = this.#term;
    const hasLearned = term?.scope === 'all';
    // If all nodes crash before the voters have learned, this node must be able to teach them after its restart.
    const previous =
      hasLearned || list.former.length === 0 ? undefined : this.#terms.find((each) => follows(each.list, list));
    const blocks = [term?.blocks, previous?.blocks, this.#rivalBlocks].filter((each) => each !== undefined);
    const isWhole = hasLearned && term === this.#current && !this.isLearning;
    this.#memory.knows(list, blocks, isWhole, { current: term?.scope, previous: previous?.scope });
  }
}

/** Names the voters by their nodes, so that a restarted process counts as the same voter. */
function byNode(list: VoterList): VoterList {
  return { ...list, voters: list.voters.map((voter) => ({ ...voter, instance: voter.id })) };
}
