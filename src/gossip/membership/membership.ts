import type { ClusterClock } from '../../ports/cluster-clock.js';
import type { ClusterPorts } from '../../ports/cluster-ports.js';
import type { Log } from '../../ports/ports.js';
import type {
  LeaveMessage,
  MembershipUpdate,
  NewsMessage,
  NodeExtension,
  NodeInfo,
  OperationUpdate,
  PingAckMessage,
  PingMessage,
  PingReqMessage,
  PongMessage,
  Receipt,
  Tombstone,
} from '../../wire/message.js';
import { incarnationOf, isGone, isLive, isOurs, lastSignMs, type Member, memberInfo } from '../peers/member.js';
import type { MemberTable } from '../peers/member-table.js';
import type { Peers } from '../peers/peers.js';
import { DUPLICATE_ID_WARNING, raiseAbove, refute, type Self, selfInfo } from '../peers/self.js';
import { MAX_CLOCK_SKEW_MS } from '../peers/tombstones.js';
import { compareIncarnations } from '../peers/transitions.js';
import type { OwnState } from '../state/own-state.js';
import { FailureDetector } from './failure-detector.js';
import { IndirectProbes } from './indirect-probes.js';
import { OperationBook } from './operation-book.js';
import { PresenceCheck } from './presence.js';
import { ProbeRound } from './probe.js';
import { Reunion } from './reunion.js';
import { RoomTable } from './room.js';
import { RootListGossip } from './root-list-gossip.js';
import { SuspicionWatch } from './suspicion.js';
import { type DetectorTiming, LocalHealth } from './timing.js';
import { silenceSince, UpdateSender } from './update-sender.js';
import { barredProcess, wordToRemoved } from './word-to-removed.js';

export interface MembershipOptions {
  readonly timing: DetectorTiming;
  /**
   * Enables Lifeguard's local health awareness. If false, a member is evicted after three failed probes in a row. That
   * mode exists only as a baseline for comparison.
   */
  readonly localHealth: boolean;
}

export type MembershipMessage =
  | PingMessage
  | PongMessage
  | LeaveMessage
  | NewsMessage
  | PingReqMessage
  | PingAckMessage;

const OK: Receipt = { kind: 'ok' };

/**
 * Keeps the member table up to date, using SWIM (Das, Gupta and Motivala, DSN 2002) with the suspicion and local health
 * mechanisms of Lifeguard (Dadgar, Phillips and Currey, DSN-W 2018).
 *
 * This class wires up the parts and dispatches membership messages. Calls flow in one direction: from `UpdateReceiver`
 * through `FailureDetector` and `SuspicionWatch` to `UpdateSender`.
 */
export class Membership {
  /** How many more nodes can attach to this node and to each member. */
  readonly rooms: RoomTable;
  readonly rootLists: RootListGossip;
  readonly updateSender: UpdateSender;
  readonly detector: FailureDetector;
  readonly updateReceiver: UpdateReceiver;
  readonly operations: OperationBook;
  readonly presence: PresenceCheck;
  readonly reunion: Reunion;
  readonly #log: Log;
  readonly #peers: Peers;
  readonly #watch: SuspicionWatch;
  readonly #indirect: IndirectProbes;

  constructor(ports: ClusterPorts, peers: Peers, { timing, localHealth }: MembershipOptions) {
    const { members } = peers;
    const health = new LocalHealth(ports, { enabled: localHealth });
    this.#log = ports.log;
    this.#peers = peers;
    this.rooms = new RoomTable(members);
    this.rootLists = new RootListGossip(ports, peers, 2 * timing.timeoutMs);
    this.updateSender = new UpdateSender(ports, timing, peers, this.rooms);
    this.#indirect = new IndirectProbes(ports, timing, peers);
    const parts = { ...ports, timing, peers, members, health, indirect: this.#indirect, updates: this.updateSender };
    this.#watch = new SuspicionWatch(parts);
    const round = new ProbeRound(parts);
    this.detector = new FailureDetector(ports, timing, peers, { round, watch: this.#watch, health });
    // Subscribe after the detector, which probes a member as soon as it changes. That probe then goes out before the
    // update about the member is queued, and doesn't carry it.
    members.subscribe((event) => this.updateSender.memberChanged(event));
    peers.silent.doubts.subscribe((id) => this.detector.hint(id));
    peers.filter.rumours.subscribe((id) => this.detector.hint(id));
    this.operations = new OperationBook(ports);
    this.presence = new PresenceCheck(parts);
    this.reunion = new Reunion(ports, peers, this.updateSender);
    this.updateReceiver = new UpdateReceiver(ports.clock, timing, peers, this.#watch, this);
  }

  start(): void {
    this.#watch.start();
    this.updateSender.start();
    this.detector.start();
  }

  stop(): void {
    this.detector.stop();
    this.#watch.stop();
    this.updateSender.stop();
  }

  /** Handles a membership message and replies if needed. */
  receive(message: MembershipMessage): Receipt {
    switch (message.type) {
      case 'PING':
        return this.#receivePing(message);
      case 'PONG':
        this.#learnSpeaker(message);
        this.rooms.said(message.from, message.room);
        this.#receiveUpdates(message);
        this.rootLists.compare(message.from, message.rootList);
        return OK;
      case 'LEAVE':
        if (message.updates !== undefined) this.#receiveUpdates(message);
        this.updateReceiver.goodbye(message.from, message.incarnation);
        return OK;
      case 'NEWS':
        if (message.signedRootList !== undefined) this.rootLists.receive(message.from, message.signedRootList);
        this.#receiveUpdates(message);
        return OK;
      case 'PINGREQ':
        this.#receiveUpdates(message);
        this.#indirect.receiveRequest(message);
        return OK;
      case 'PINGACK':
        this.#peers.members.heard(message.from);
        this.#indirect.receiveAck(message);
        return OK;
    }
  }

  /**
   * Handles a PONG that reports a different incarnation for this node's id. Only call this for the reply to a PING.
   * Otherwise any node could keep forcing the incarnation up.
   */
  receiveAnswer({ from, to, known, knownIsGone }: PongMessage): void {
    const { self } = this.#peers;
    if (known === undefined || to !== self.id) return;
    const conflict = raiseAbove(self, known, knownIsGone);
    // Probe the member so that it learns the new incarnation immediately.
    if (conflict === 'raised') this.detector.hint(from);
    if (conflict === 'duplicate-id') this.#log.warn(DUPLICATE_ID_WARNING, { peer: from });
  }

  #learnSpeaker({ from, nodeInfo, updates = [] }: PingMessage | PongMessage): void {
    if (nodeInfo?.id !== from) return;
    this.reunion.check(nodeInfo, updates);
    this.#peers.members.learn(nodeInfo, 'direct');
  }

  #receivePing(message: PingMessage): Receipt {
    const { members, composer, sender } = this.#peers;
    this.#learnSpeaker(message);
    const pinger = members.get(message.from);
    if (pinger === undefined || pinger.state === 'removed') return this.#receivePingOfTheRemoved(message);
    this.#receiveUpdates(message);
    if (message.accused !== undefined) this.updateReceiver.accused(message.accused);
    const known = conflictingProcess(pinger, message);
    this.rooms.said(message.from, message.room);
    this.rootLists.compare(message.from, message.rootList);
    const isFree = known !== undefined && (pinger.state === 'dead' || isGone(pinger));
    const pong = composer.pong(pinger.id, {
      ...(known && { known }),
      ...(isFree && { knownIsGone: true as const }),
      ...this.updateSender.along(pinger),
    });
    if (message.wantsReply) return { kind: 'ok', reply: pong };
    void sender.send(pinger, { ...pong, inReplyTo: message.messageId });
    return OK;
  }

  /**
   * Replies to a process that doesn't know it was removed, or to a new process with the same id. The new process's
   * clock may be behind, so the reply contains the incarnation that it must exceed.
   */
  #receivePingOfTheRemoved({ from, nodeInfo, wantsReply }: PingMessage): Receipt {
    const { members, composer } = this.#peers;
    const tombstone = members.tombstones.get(from);
    const own = nodeInfo?.extension;
    if (tombstone === undefined || own === undefined || !wantsReply) return OK;
    const { incarnation, instance } = barredProcess(members, tombstone);
    const isNew = instance !== undefined && instance !== own.instance;
    const known = { incarnation, instance: instance ?? '', protocol: own.protocol };
    const along = isNew ? { known } : { updates: wordToRemoved(members, tombstone) };
    return { kind: 'ok', reply: composer.pong(from, along) };
  }

  /** Ignores updates from unknown nodes, and from members that left or were removed. */
  #receiveUpdates({ from, updates }: { readonly from: string; readonly updates?: readonly MembershipUpdate[] }): void {
    const teller = this.#peers.members.get(from);
    if (teller === undefined || isGone(teller)) return;
    this.#peers.members.heard(from);
    if (updates !== undefined) this.updateReceiver.receive(updates);
  }
}

/**
 * Returns the process on record for the sender's id, if it conflicts with the sender. The reply reports the conflict,
 * and the sender raises its incarnation. There are three causes:
 *
 * - The sender's clock is behind its predecessor's, so it looks like the earlier process.
 * - A late goodbye from the predecessor was attributed to the sender.
 * - Two processes chose the same incarnation.
 */
function conflictingProcess({ id, extension: known }: Member, { nodeInfo }: PingMessage): NodeExtension | undefined {
  const own = nodeInfo?.id === id ? nodeInfo.extension : undefined;
  if (own === undefined || known === undefined) return undefined;
  const isLater = own.incarnation > known.incarnation;
  const isKnown = own.incarnation === known.incarnation && own.instance === known.instance;
  return isLater || isKnown ? undefined : known;
}

/** Minimum interval between responses to suspicions that were already refuted. */
const REASSERT_MS = 1000;

type ReceiverParts = Pick<Membership, 'detector' | 'updateSender' | 'operations' | 'reunion'>;

type Claim = Extract<MembershipUpdate, { readonly kind: 'suspect' | 'dead' }>;

/**
 * Applies membership updates from other members. Only new information is forwarded, so an update stops spreading once
 * every node has it.
 *
 * A report alone never marks a member dead. The member becomes a suspect, and this node probes it and notifies it of
 * the suspicion, which it can refute with a later incarnation. A report that a member has left usually applies at once,
 * but can be refuted the same way.
 */
export class UpdateReceiver {
  readonly #clock: ClusterClock;
  readonly #self: Self;
  readonly #state: OwnState;
  /**
   * A reported sign of life is only forwarded if it is at least this much newer than the known one. Reports contain an
   * age that excludes transit time, so each hop makes them look slightly newer. Without this margin, two members could
   * bounce a report back and forth.
   */
  readonly #laterByMs: number;
  readonly #members: MemberTable;
  readonly #watch: SuspicionWatch;
  readonly #parts: ReceiverParts;
  #reassertedMs = Number.NEGATIVE_INFINITY;

  constructor(clock: ClusterClock, timing: DetectorTiming, peers: Peers, watch: SuspicionWatch, parts: ReceiverParts) {
    this.#clock = clock;
    this.#self = peers.self;
    this.#state = peers.state;
    this.#members = peers.members;
    this.#laterByMs = timing.timeoutMs;
    this.#watch = watch;
    this.#parts = parts;
  }

  /** Applies a list of membership updates. Never throws. */
  receive(updates: readonly MembershipUpdate[]): void {
    for (const update of updates) this.#take(update);
  }

  /** Refutes a report that this node is suspect or dead in `incarnation`, by moving to a later incarnation. */
  accused(incarnation: number): void {
    if (incarnation > this.#self.incarnation || this.#self.leaving) return;
    if (refute(this.#self, incarnation)) this.#watch.selfAccused();
    else if (!this.#mayReassert()) return;
    this.#parts.updateSender.alive(selfInfo(this.#self));
  }

  /**
   * Handles a member's departure, announced directly or in an update. A goodbye from an earlier incarnation is ignored,
   * so that it can't remove a node that has rejoined. A later incarnation is valid: the member may have refuted a
   * suspicion just before leaving.
   */
  goodbye(id: string, incarnation: number): void {
    const member = this.#members.get(id);
    if (member === undefined || !isOurs(member) || incarnation < member.extension.incarnation) return;
    this.#members.leave(id, incarnation);
  }

  /** Rate limits this node's responses to outdated suspicions about it. Usually its refutation is already spreading. */
  #mayReassert(): boolean {
    const nowMs = this.#clock.monotonicMs();
    if (nowMs - this.#reassertedMs < REASSERT_MS) return false;
    this.#reassertedMs = nowMs;
    return true;
  }

  /**
   * For a guarded id, only the node's own goodbye counts, because a root that has just started may have believed a liar.
   * A volunteer that votes is the exception: if it were only marked dead, it would still count for the quorum.
   */
  #takeLeft(id: string, incarnation: number): void {
    const members = this.#members;
    const guarded = members.get(id)?.isNonVoting ? members.guardedAddressOf(id) : members.rootAddressOf(id);
    if (id === this.#self.id) this.accused(incarnation);
    else if (guarded !== undefined) this.#parts.detector.hint(id);
    else this.goodbye(id, incarnation);
  }

  #take(update: MembershipUpdate): void {
    switch (update.kind) {
      case 'alive':
        return this.#takeAlive(update.info);
      case 'suspect':
      case 'dead':
        return update.id === this.#self.id ? this.accused(update.incarnation) : this.#takeClaim(update);
      case 'heard':
        return this.#takeHeard(update.id, update.incarnation, update.silentMs);
      case 'left':
        return this.#takeLeft(update.id, update.incarnation);
      case 'removed':
        return this.#takeRemoved(update.tombstone);
      case 'restored':
        this.#parts.reunion.lift(update.tombstone);
        return;
      case 'task':
        return this.#takeOperation(update);
    }
  }

  #takeOperation({ operation, ageMs }: OperationUpdate): void {
    if (!this.#parts.operations.set(operation, ageMs)) return;
    for (const update of this.#parts.operations.updatesOf([operation])) this.#parts.updateSender.tell(update);
  }

  #takeAlive(info: NodeInfo): void {
    const known = this.#members.get(info.id);
    const isNew = known === undefined || compareIncarnations(info, known) === 'later';
    if (this.#members.learn(info, 'hearsay') && isNew) this.#parts.updateSender.alive(info);
  }

  #takeClaim(claim: Claim): void {
    const member = this.#members.get(claim.id);
    // Ignore this node's own suspicions. They can be gossiped back to it after the member has already answered.
    if (member === undefined || claim.by === this.#self.id) return;
    if (!this.#concerns(claim, member)) return this.#correct(claim, member);
    this.#watch.accuse(member);
    if (member.state !== 'suspect') return;
    this.#takeHeard(claim.id, claim.incarnation, claim.silentMs);
    if (!this.#isConfirmation(claim) || !this.#watch.suspicions.confirm(member.id, claim.by, claim.kind)) return;
    // Forward the report with the incarnation that this node knows. A higher incarnation would override updates about
    // the member's current process.
    this.#parts.updateSender.tell({ ...claim, incarnation: incarnationOf(member) });
    if (claim.kind === 'dead') this.#parts.detector.hint(member.id);
    this.#watch.judge(member);
  }

  /**
   * Responds to an outdated suspicion by gossiping the member's current incarnation. The reporting node missed the
   * refutation and would otherwise evict the member. A `dead` report also triggers a probe, in case the member has died
   * since.
   */
  #correct({ kind, incarnation }: Claim, member: Member): void {
    if (member.state !== 'alive' || incarnation >= incarnationOf(member)) return;
    this.#parts.updateSender.alive(memberInfo(member));
    if (kind === 'dead') this.#parts.detector.hint(member.id);
  }

  /**
   * Whether the report is about a live member's current incarnation. Reports about earlier ones were already refuted.
   */
  #concerns(claim: Claim, member: Member): boolean {
    return claim.incarnation >= incarnationOf(member) && isLive(member);
  }

  /** Whether the report confirms a suspicion. The reporting member must be alive and must not be the suspect itself. */
  #isConfirmation({ id, by }: Claim): boolean {
    return by !== id && this.#members.get(by)?.state === 'alive';
  }

  /** Forwards a suspect's latest sign of life: either the reported one, or a newer one that this node has seen. */
  #takeHeard(id: string, incarnation: number, silentMs: number): void {
    const member = this.#members.get(id);
    if (member?.state !== 'suspect' || incarnation < incarnationOf(member)) return;
    const nowMs = this.#clock.monotonicMs();
    const told = { kind: 'heard', id, incarnation: incarnationOf(member) } as const;
    const ownMs = lastSignMs(member);
    const toldMs = nowMs - silentMs;
    const isNew = this.#watch.suspicions.heard(id, Math.max(toldMs, ownMs), this.#laterByMs);
    if (ownMs >= toldMs + this.#laterByMs)
      this.#parts.updateSender.tell({ ...told, silentMs: silenceSince(ownMs, nowMs) });
    else if (isNew) this.#parts.updateSender.tell({ ...told, silentMs });
  }

  #takeRemoved(told: Tombstone): void {
    // The sender doesn't know yet that this removal was undone.
    if (this.#members.tombstones.isLifted(told))
      return this.#parts.updateSender.tell({ kind: 'restored', tombstone: told });
    if (this.#parts.reunion.refutes(told)) return;
    if (told.id === this.#self.id) return this.#takeOwnRemoval(told);
    const tombstone = told.instance === undefined ? this.#bounded(told) : this.#raised(told);
    if (this.#members.remove(tombstone))
      this.#parts.updateSender.removed(this.#members.tombstones.get(told.id) ?? tombstone);
  }

  #takeOwnRemoval(told: Tombstone): void {
    if (!this.#members.tombstones.hasExpired(told) && this.#isMeant(told))
      this.#state.apply({ kind: 'removed', removal: told });
  }

  /**
   * Whether the tombstone is for this process rather than a previous one with the same id. The instance decides if
   * present, because a previous process may have had a higher incarnation.
   */
  #isMeant({ incarnation, instance }: Tombstone): boolean {
    return instance === undefined ? incarnation >= this.#self.incarnation : instance === this.#self.instance;
  }

  /**
   * If a tombstone names no instance, it blocks by incarnation alone. This caps that incarnation at about the current
   * cluster time, so that the tombstone can't block future processes.
   */
  #bounded(told: Tombstone): Tombstone {
    const mostMs = Math.max(incarnationOf(this.#members.get(told.id)), this.#clock.clusterMs() + MAX_CLOCK_SKEW_MS);
    return { ...told, incarnation: Math.min(told.incarnation, mostMs) };
  }

  /**
   * Raises the tombstone's incarnation to the member's known incarnation. Otherwise a refutation that is still in
   * flight could override the removal.
   */
  #raised(told: Tombstone): Tombstone {
    const isKnown = this.#members.get(told.id)?.extension?.instance === told.instance;
    return isKnown
      ? { ...told, incarnation: Math.max(told.incarnation, incarnationOf(this.#members.get(told.id))) }
      : told;
  }
}
