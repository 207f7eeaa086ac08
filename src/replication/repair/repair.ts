import type { Version } from '../../basics/version.js';
import {
  incarnationOf,
  isAnotherProcess,
  isAvailable,
  isGone,
  isLive,
  isOurs,
  type Member,
  type MemberEvent,
  type MemberEventKind,
} from '../../gossip/peers/member.js';
import type { MemberTable } from '../../gossip/peers/member-table.js';
import { FULL_FAN_OUT } from '../../gossip/peers/quorum.js';
import type { Stalls } from '../../gossip/peers/stalls.js';
import type { ClusterPorts } from '../../ports/cluster-ports.js';
import { randomInt } from '../../ports/ports.js';
import type { Purges } from '../purge/purges.js';
import type { MissedWrites } from '../receiving/missed-writes.js';
import {
  AntiEntropy,
  type Comparison,
  LEFT_ALONE_MS,
  type Partner,
  type Partners,
  type RepairPhase,
  type RepairStatus,
} from './anti-entropy.js';
import {
  AntiEntropySession,
  type AskReplica,
  SETTLING_MS,
  type SessionOptions,
  type SessionOutcome,
} from './anti-entropy-session.js';
import type { Arrivals } from './arrivals.js';
import { CatchUp, type CatchUpWait } from './catch-up.js';
import { HandOver, RemovalHandOver, type RepairParts } from './hand-over.js';

/** Member events after which a member may have missed writes. */
const ALARMING: ReadonlySet<MemberEventKind> = new Set(['suspected', 'cleared', 'evicted', 'returned', 'restarted']);
/**
 * Delay before the first session with a new or returned member, so that many members arriving at once trigger only one
 * session.
 */
const SOON_MS = 300;
/** Maximum random delay added per enclave member, to spread out sessions in a large enclave. */
const SPREAD_MS = 5;
/**
 * For this long after it starts, a node doesn't delay syncing with new members, because the whole cluster may be
 * starting together.
 */
const YOUNG_MS = 15_000;
/** Time for the two sides of a merge to exchange their values before a rollout may continue. */
const MERGING_MS = 30_000;

/** `partial` means that some values didn't fit. */
export type CopyOutcome = 'copied' | 'partial' | 'failed';

/**
 * Brings the replicas of an enclave back in sync after missed writes, by running `AntiEntropy` against the members. It
 * also creates the `HandOver` when this node stops or is removed.
 */
export class Repair {
  readonly arrivals: Arrivals;
  readonly missedWrites: MissedWrites;
  readonly purges: Purges;
  readonly stalls: Stalls;
  readonly #ports: ClusterPorts;
  readonly #parts: RepairParts;
  readonly #partners: MemberPartners;
  readonly #antiEntropy: AntiEntropy;
  readonly #catchUp: CatchUp;
  #removalHandOver: RemovalHandOver | undefined;
  #isStopping = false;
  #mergedMs = Number.NEGATIVE_INFINITY;

  constructor(ports: ClusterPorts, parts: RepairParts) {
    this.#ports = ports;
    this.#parts = parts;
    const { peers, local } = parts;
    this.arrivals = local.arrivals;
    this.missedWrites = local.missedWrites;
    this.purges = local.purges;
    this.stalls = peers.stalls;
    this.#partners = new MemberPartners(ports, parts);
    this.#catchUp = new CatchUp(ports, peers.state, this.#partners);
    this.#antiEntropy = new AntiEntropy(ports, local, this.#partners, this.#catchUp);
    ports.metrics.gauge(
      'repram_repair_ranges_left',
      'Key ranges that the current anti-entropy session has yet to compare.',
      () => this.#antiEntropy.branchesLeft,
    );
    ports.metrics.gauge(
      'repram_repair_equal_age_seconds',
      'Time since this replica was last found equal to another, or -1 if it never was.',
      () => (this.status.kind === 'equal' ? this.status.ageMs / 1000 : -1),
    );
    peers.members.subscribe((event) => this.#memberChanged(event));
    peers.state.reconcilers.add(() => {
      this.#antiEntropy.compareIfUnsettled(SOON_MS);
      if (peers.state.now.isBehind) this.#antiEntropy.compareWithin(SOON_MS);
    });
  }

  get status(): RepairStatus {
    return this.#antiEntropy.status;
  }

  /** See `CatchUp.wait`. */
  get catchUpWait(): CatchUpWait | undefined {
    return this.#catchUp.wait;
  }

  /** True once the shutdown has ended anti-entropy, and with it any catch-up. */
  get isStopping(): boolean {
    return this.#isStopping;
  }

  /** Number of the enclave's values that this node had no room for. Stays 0 once the node has had a complete copy. */
  get unheld(): number {
    return this.#partners.unheld;
  }

  /** Called when an attached node becomes a member again. Its earlier sessions with the members no longer count. */
  rejoined(): void {
    this.#partners.forgetSessions();
  }

  /** Whether two clusters, or two halves of one, have just merged and may still be exchanging values. */
  get isMerging(): boolean {
    return this.#ports.clock.monotonicMs() - this.#mergedMs < MERGING_MS;
  }

  /**
   * Called after a merge. Cancels the usual delay before syncing with new members, because these members won't catch up
   * by themselves.
   */
  merged(): void {
    this.#mergedMs = this.#ports.clock.monotonicMs();
    this.#partners.forgetNewcomers();
    this.#antiEntropy.hurry();
  }

  /** The version of the value that this node stores for a key. */
  versionOf(key: string): Version | undefined {
    return this.#parts.local.store.entry(key)?.version;
  }

  /**
   * Copies every value that a member's process has and this node lacks, even the most recent. Never rejects.
   */
  async takeFrom(
    member: Member,
    instance: string,
    signal: AbortSignal,
    onUnheld?: SessionOptions['onUnheld'],
  ): Promise<CopyOutcome> {
    const session = this.#sessionWith(member, instance, { signal, settlingMs: 0, only: 'take', onUnheld });
    if ((await session.run()) === 'failed') return 'failed';
    return session.unheld > 0 ? 'partial' : 'copied';
  }

  /** Returns true if this node and a member's process both have all the older values that either had. Never rejects. */
  async shareWith(member: Member, instance: string, signal: AbortSignal): Promise<boolean> {
    const session = this.#sessionWith(member, instance, { signal });
    if ((await session.run()) === 'failed') return false;
    return session.unshared === 0 && session.unheld === 0 && !session.partnerMayLack;
  }

  #sessionWith(member: Member, instance: string, options: SessionOptions): AntiEntropySession {
    const ask: AskReplica = async (question, bytes) => {
      const answer = await this.#parts.client.askForRepair(member, question, bytes);
      return answer?.instance === instance ? answer : undefined;
    };
    return new AntiEntropySession(this.#ports, this.#parts.local, ask, {
      ...options,
      ignoresPurges: member.isNonVoting,
    });
  }

  /**
   * Whether this node has compared its data with every running root since this version was written. If not, it does so
   * soon.
   */
  hasAskedRootsFor({ ms }: Version): boolean {
    const hasAsked = this.#parts.peers.state.now.majority !== 'lost' && ms < this.#partners.comparedWithRootsMs;
    if (hasAsked) return true;
    this.#partners.awaitRoots(ms);
    this.#antiEntropy.hurry();
    return false;
  }

  /** Runs sessions more often for a while. */
  hurry(): void {
    this.#antiEntropy.hurry();
  }

  /** Called when an enclave member missed a write. A member without anti-entropy gets a hint instead. */
  missed(member: Member, key: string): void {
    if (isOurs(member)) this.#antiEntropy.missed(member.id);
    else this.#parts.hints.add(member, key);
  }

  /** Stops anti-entropy and returns the handover for a node that is shutting down. */
  handOver(): HandOver {
    this.#isStopping = true;
    this.#removalHandOver?.stop();
    return this.#handOver();
  }

  /** Set once an operator has removed this node. */
  get removalHandOver(): RemovalHandOver | undefined {
    return this.#removalHandOver;
  }

  /**
   * Hands over all values after this node was removed. Resolves with true once other nodes have them, or with false if
   * this node stops first.
   */
  giveAll(): Promise<boolean> {
    if (this.#isStopping) return Promise.resolve(false);
    this.#removalHandOver = new RemovalHandOver(this.#ports, () => this.#handOver());
    return this.#removalHandOver.run();
  }

  #handOver(): HandOver {
    this.#catchUp.stop();
    void this.#antiEntropy.stop();
    return new HandOver(this.#ports, this.#parts);
  }

  start(): void {
    this.#catchUp.start();
    this.#antiEntropy.start();
  }

  stop(): void {
    this.#catchUp.stop();
    this.#removalHandOver?.stop();
    void this.#antiEntropy.stop();
  }

  /** These events only speed up the regular sessions, which find every difference anyway. */
  #memberChanged(event: MemberEvent): void {
    const { kind, member } = event;
    if (!isLive(member)) this.stalls.forget(member.id);
    if (member.enclave !== this.#parts.peers.self.enclave) return;
    const ageMs = Math.min(this.#antiEntropy.ageMs, this.#ports.clock.monotonicMs() - this.#mergedMs);
    this.#partners.memberChanged(event, ageMs < YOUNG_MS);
    if (kind === 'evicted' || isGone(member)) this.#antiEntropy.forget(member.id);
    if (ALARMING.has(kind)) this.#antiEntropy.hurry();
    if (kind !== 'returned') return;
    const spreadMs = SPREAD_MS * this.#parts.peers.members.enclavePeers().length;
    this.#antiEntropy.compareWithin(SOON_MS + this.#ports.rng.next() * spreadMs, member.id);
  }
}

/**
 * Minimum delay before syncing with a member that has just joined. Only this delay applies if the member has been
 * running for longer than `LEFT_ALONE_MS`. Such a member isn't catching up, and may have values that others are
 * missing.
 */
export const MET_MS = 15_000;
/** While catching up, this node syncs with each member once and only receives entries. */
const CATCH_UP = { periodMs: 50, only: 'take' } as const;
/** A newcomer copies its data by itself, so a session that can't wait only receives entries. */
const WITH_NEWCOMER = { periodMs: 1000, only: 'take' } as const;

/** Picks anti-entropy partners from the members of the enclave. */
class MemberPartners implements Partners {
  readonly #ports: ClusterPorts;
  readonly #parts: RepairParts;
  readonly #members: MemberTable;
  /** When each new member may first be picked as a partner, keyed by member id. Bounded by the size of the enclave. */
  readonly #newcomers = new Map<string, number>();
  /** The instance ids of the members that this node has synced with since it started. Holds at most `FULL_FAN_OUT`. */
  readonly #through = new Set<string>();
  /**
   * Number of each member's values that this node had no room for, by member id. Bounded by the size of the enclave.
   */
  readonly #unheld = new Map<string, number>();
  #hasHeldAll = false;
  /** By member id: `copiedUpToMs` of the last finished session. Bounded by the size of the enclave. */
  readonly #copiedMs = new Map<string, number>();
  /** By root id: the cluster time before which the last complete session has covered all writes. */
  readonly #comparedMs = new Map<string, number>();
  /** Cluster time at which the latest partner was picked. */
  #chosenMs = 0;
  /** Cluster time of the newest write that waits for a comparison with every root. */
  #awaitedMs = Number.NEGATIVE_INFINITY;

  constructor(ports: ClusterPorts, parts: RepairParts) {
    this.#ports = ports;
    this.#parts = parts;
    this.#members = parts.peers.members;
  }

  /** The cluster time up to which this node has compared its data with every running root of its enclave. */
  get comparedWithRootsMs(): number {
    const roots = this.#members.enclavePeers().filter((member) => member.isRoot && isOurs(member));
    return Math.min(...roots.map(({ id }) => this.#comparedMs.get(id) ?? 0));
  }

  /** Allows sessions with new roots too, until they cover the writes of this cluster time. */
  awaitRoots(ms: number): void {
    this.#awaitedMs = Math.max(this.#awaitedMs, ms);
  }

  get exist(): boolean {
    return this.#members.enclavePeers().some(isOurs);
  }

  get mustTell(): boolean {
    return this.#members.enclavePeers().some((member) => isOurs(member) && this.#awaits(member));
  }

  get unheld(): number {
    return this.#hasHeldAll ? 0 : Math.max(0, ...this.#unheld.values());
  }

  /**
   * Returns the members that this node must still sync with. Ten are enough in a larger enclave, because every write is
   * forwarded to all members.
   */
  awaited(): readonly string[] {
    return this.#members
      .enclavePeers()
      .filter((member) => this.#awaits(member))
      .slice(0, FULL_FAN_OUT - this.#through.size)
      .map(({ id }) => id);
  }

  /** Picks the member with id `again` if possible, and otherwise a random verified, live member. */
  choose(phase: RepairPhase, again: string | undefined): Partner | undefined {
    const nowMs = this.#ports.clock.monotonicMs();
    for (const [id, untilMs] of this.#newcomers) if (untilMs <= nowMs) this.#newcomers.delete(id);
    this.#chosenMs = this.#ports.clock.clusterMs();
    // A root starts sessions only with nodes that vote. A volunteer sends it what it lacks (see `VolunteerRequests`).
    const peers = this.#members.roots.includesSelf ? this.#members.votingPeers() : this.#members.enclavePeers();
    const isNewcomer = ({ id }: Member): boolean => phase === 'settled' && this.#newcomers.has(id);
    const isAwaited = ({ id, isRoot }: Member): boolean =>
      !!isRoot && (this.#comparedMs.get(id) ?? 0) <= this.#awaitedMs;
    const able = peers
      .filter((member) => isAvailable(member) && (phase !== 'catching-up' || this.#awaits(member)))
      .filter((member) => !isNewcomer(member) || isAwaited(member));
    const member = able.find(({ id }) => id === again) ?? able[randomInt(this.#ports.rng, able.length)];
    if (member?.extension === undefined) return undefined;
    return {
      id: member.id,
      instance: member.extension.instance,
      ask: (question, bytes, tellWhy) => this.#parts.client.askForRepair(member, question, bytes, tellWhy),
      ignoresPurges: member.isNonVoting,
      ...(phase === 'catching-up' && { rush: CATCH_UP }),
      ...(isNewcomer(member) && { rush: WITH_NEWCOMER }),
    };
  }

  compared(
    { id, instance }: Partner,
    outcome: SessionOutcome,
    { unheld, partnerMayLack, copiedUpToMs }: Comparison,
  ): void {
    if (outcome === 'failed') return;
    this.#copiedMs.set(id, copiedUpToMs);
    this.#parts.local.missedWrites.hasAllUpTo(
      partnerMayLack || this.#members.get(id)?.isNonVoting ? this.#copiedFromAllMs : copiedUpToMs,
    );
    this.#parts.peers.stalls.succeeded(id);
    if (this.#members.get(id)?.isRoot) this.#comparedMs.set(id, this.#chosenMs - SETTLING_MS);
    if (this.#through.size < FULL_FAN_OUT) this.#through.add(instance);
    this.#unheld.set(id, unheld);
    this.#hasHeldAll ||= this.unheld === 0 && this.awaited().length === 0;
    this.#reportRoom();
  }

  #reportRoom(): void {
    this.#parts.peers.state.apply({ kind: 'room', lacksRoom: this.unheld > 0 });
  }

  /** If every member may lack values, only all of them together have everything. */
  get #copiedFromAllMs(): number {
    const peers = this.#members.votingPeers().filter(isOurs);
    const times = peers.map(({ id }) => this.#copiedMs.get(id) ?? Number.NEGATIVE_INFINITY);
    return this.#members.hasDeadReplica || peers.length === 0 ? Number.NEGATIVE_INFINITY : Math.min(...times);
  }

  /** @param isYoung true if this node recently started or merged. Syncing with a joining member is then not delayed */
  memberChanged(event: MemberEvent, isYoung: boolean): void {
    const { kind, member } = event;
    // A member that returns as a new process copies its data by itself. But if that process has run for a while behind
    // a partition, it may have accepted writes, so its first session isn't delayed.
    const hasJustStarted = isAnotherProcess(event) && this.#uptimeMs(member) < YOUNG_MS;
    const isNewcomer = kind === 'joined' || kind === 'restarted' || hasJustStarted;
    const { clock } = this.#ports;
    if (!isYoung && isNewcomer) this.#newcomers.set(member.id, clock.monotonicMs() + this.#leftAloneMs(member));
    if (kind !== 'evicted' && !isGone(member)) return;
    this.#newcomers.delete(member.id);
    this.#unheld.delete(member.id);
    this.#reportRoom();
    this.#copiedMs.delete(member.id);
    this.#comparedMs.delete(member.id);
  }

  forgetSessions(): void {
    this.#through.clear();
  }

  forgetNewcomers(): void {
    this.#newcomers.clear();
  }

  /** Whether this node must still sync with the member. */
  #awaits(member: Member): boolean {
    // A volunteer may have shortened the TTLs of its copies.
    if (member.isNonVoting) return false;
    if (isOurs(member)) return !this.#through.has(member.extension.instance);
    // Upstream nodes can't sync, so they aren't awaited. But wait for a member that hasn't answered yet, because it may
    // turn out to run repram-node.
    return member.state === 'alive' && !member.reachable && member.strikes === 0;
  }

  /** Returns how long to delay the first sync with a new member. */
  #leftAloneMs(member: Member): number {
    return Math.max(MET_MS, LEFT_ALONE_MS - this.#uptimeMs(member));
  }

  /** Estimates a member's uptime from its incarnation number, which is initially its start time. */
  #uptimeMs(member: Member): number {
    return Math.max(0, this.#ports.clock.nowMs() - incarnationOf(member));
  }
}
