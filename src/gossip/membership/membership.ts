import type { Peers } from '../peers.js';
import type { GossipPorts } from '../ports/gossip-ports.js';
import type { Clock, Log, Ports } from '../ports/ports.js';
import { DUPLICATE_ID_WARNING, raiseAbove, refute, type Self, selfInfo } from '../self.js';
import type { Serving } from '../serving.js';
import type {
  LeaveMessage,
  MembershipUpdate,
  NodeExtension,
  NodeInfo,
  PingAckMessage,
  PingMessage,
  PingReqMessage,
  PongMessage,
  Receipt,
  Tombstone,
  UpdatesMessage,
} from '../wire/message.js';
import { Capacities } from './capacity.js';
import { FailureDetector } from './failure-detector.js';
import { incarnationOf, isGone, lastSignMs, type Member, memberInfo, speaksExtension } from './member.js';
import type { MemberTable } from './member-table.js';
import { IndirectProbes, PresenceCheck, ProbeRound } from './probe.js';
import { Reunion } from './reunion.js';
import { SuspicionWatch } from './suspicion.js';
import { TaskBook } from './task-book.js';
import { type DetectorTiming, LocalHealth } from './timing.js';
import { MAX_CLOCK_SKEW_MS, wordToRemoved } from './tombstones.js';
import { compareIncarnations } from './transitions.js';
import { silenceSince, UpdateSender } from './update-sender.js';

export interface MembershipOptions {
  readonly timing: DetectorTiming;
  /** Whether this node doubts itself (Lifeguard). Off = three failed probes in a row evict, for comparison. */
  readonly localHealth: boolean;
}

export type MembershipMessage =
  | PingMessage
  | PongMessage
  | LeaveMessage
  | UpdatesMessage
  | PingReqMessage
  | PingAckMessage;

const OK: Receipt = { kind: 'ok' };

/**
 * How the member table is kept true: SWIM (Das, Gupta and Motivala, DSN 2002) with the suspicion and the local health
 * of Lifeguard (Dadgar, Phillips and Currey, DSN-W 2018). Calls go from the updates through the detector and the
 * suspicions to the sender.
 */
export class Membership {
  /** How many more nodes may attach to this node, and to each member. */
  readonly capacities: Capacities;
  /** Tells others. */
  readonly updateSender: UpdateSender;
  readonly detector: FailureDetector;
  /** Takes in what others tell. */
  readonly updateReceiver: UpdateReceiver;
  readonly tasks: TaskBook;
  readonly presence: PresenceCheck;
  readonly reunion: Reunion;
  readonly #log: Log;
  readonly #peers: Peers;
  readonly #watch: SuspicionWatch;
  readonly #indirect: IndirectProbes;

  constructor(ports: GossipPorts, peers: Peers, { timing, localHealth }: MembershipOptions) {
    const { members } = peers;
    const health = new LocalHealth(ports, { enabled: localHealth });
    this.#log = ports.log;
    this.#peers = peers;
    this.capacities = new Capacities(members);
    this.updateSender = new UpdateSender(ports, timing, peers, this.capacities);
    this.#watch = new SuspicionWatch(ports, timing, members, health, this.updateSender);
    this.#indirect = new IndirectProbes(ports, timing, peers);
    const round = new ProbeRound(ports.clock, timing, peers, health, this.#indirect, this.updateSender);
    this.detector = new FailureDetector(ports, peers.self.id, timing, members, round, this.#watch, health);
    // After the detector: a probe of the changed member does not carry the update about its change.
    members.subscribe((event) => this.updateSender.memberChanged(event));
    this.tasks = new TaskBook(ports);
    this.presence = new PresenceCheck(ports.clock, timing, peers, this.#indirect);
    this.reunion = new Reunion(ports, peers, this.updateSender);
    const { updateSender: sender, tasks, reunion } = this;
    this.updateReceiver = new UpdateReceiver(ports, timing, peers, this.#watch, this.detector, sender, tasks, reunion);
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

  /** Handles a message about members, and answers it where it wants an answer. */
  receive(message: MembershipMessage): Receipt {
    switch (message.type) {
      case 'PING':
        return this.#receivePing(message);
      case 'PONG':
        this.#learnSpeaker(message);
        this.capacities.said(message.from, message.capacity);
        this.#receiveUpdates(message);
        return OK;
      case 'LEAVE':
        if (message.updates !== undefined) this.#receiveUpdates(message);
        this.updateReceiver.goodbye(message.from, message.incarnation);
        return OK;
      case 'NEWS':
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
   * Takes in what a PONG says of this node itself: its author may know it in another incarnation. Only a PONG in the
   * answer to a PING counts, or a stranger could raise the incarnation without end.
   */
  receiveAnswer({ from, to, known, knownIsGone }: PongMessage): void {
    const { self } = this.#peers;
    if (known === undefined || to !== self.id) return;
    const conflict = raiseAbove(self, known, knownIsGone);
    // A probe tells the member at once of the incarnation that this node has just taken.
    if (conflict === 'raised') this.detector.hint(from);
    if (conflict === 'duplicate-id') this.#log.warn(DUPLICATE_ID_WARNING, { peer: from });
  }

  #learnSpeaker({ from, nodeInfo, updates }: PingMessage | PongMessage): void {
    if (nodeInfo?.id !== from) return;
    if (updates !== undefined) this.reunion.check(nodeInfo, updates);
    this.#peers.members.learn(nodeInfo, 'direct');
  }

  #receivePing(message: PingMessage): Receipt {
    const { members, composer, sender } = this.#peers;
    this.#learnSpeaker(message);
    const pinger = members.get(message.from);
    if (pinger === undefined || pinger.state === 'removed') return this.#receivePingOfTheRemoved(message, pinger);
    this.#receiveUpdates(message);
    if (message.accused !== undefined) this.updateReceiver.accused(message.accused);
    const known = conflictingProcess(pinger, message);
    this.capacities.said(message.from, message.capacity);
    const isFree = known !== undefined && (pinger.state === 'dead' || isGone(pinger));
    const pong = composer.pong(pinger.id, {
      ...(known && { known }),
      ...(isFree && { knownIsGone: true as const }),
      ...this.updateSender.along(pinger),
    });
    if (message.wantsReply) return { kind: 'ok', reply: pong };
    void sender.send(pinger, pong);
    return OK;
  }

  /**
   * Answers a process that was removed and does not know it, or a new one in its place. The new process may have a
   * clock that is behind; it is told of the tombstone, so that it can take an incarnation above that.
   */
  #receivePingOfTheRemoved({ from, nodeInfo, wantsReply }: PingMessage, former: Member | undefined): Receipt {
    const { members, composer } = this.#peers;
    const tombstone = members.tombstones.get(from);
    const own = nodeInfo?.extension;
    if (tombstone === undefined || own === undefined || !wantsReply) return OK;
    const instance = tombstone.instance ?? former?.extension?.instance;
    const isNew = instance !== undefined && instance !== own.instance;
    // The removed process may be known in an incarnation beyond any clock. Only a later one than that is accepted here.
    const incarnation = Math.max(tombstone.incarnation, former === undefined ? 0 : incarnationOf(former));
    const known = { incarnation, instance: instance ?? '' };
    const along = isNew ? { known } : { updates: wordToRemoved(members, tombstone) };
    return { kind: 'ok', reply: composer.pong(from, along) };
  }

  /** Updates count only from members that have not gone. */
  #receiveUpdates({ from, updates }: { readonly from: string; readonly updates?: readonly MembershipUpdate[] }): void {
    const teller = this.#peers.members.get(from);
    if (teller === undefined || isGone(teller)) return;
    this.#peers.members.heard(from);
    if (updates !== undefined) this.updateReceiver.receive(updates);
  }
}

/**
 * The process that is known instead of the pinger, which is told of it and takes a later incarnation. Its clock may
 * be behind that of its former process, so that others take it for an earlier one. Or a late goodbye of the former
 * process was put down to the pinger, or two processes have taken the same incarnation.
 */
function conflictingProcess({ id, extension: known }: Member, { nodeInfo }: PingMessage): NodeExtension | undefined {
  const own = nodeInfo?.id === id ? nodeInfo.extension : undefined;
  if (own === undefined || known === undefined) return undefined;
  const isLater = own.incarnation > known.incarnation;
  const isKnown = own.incarnation === known.incarnation && own.instance === known.instance;
  return isLater || isKnown ? undefined : known;
}

/** Least time between two answers to suspicions that were refuted before, in milliseconds. */
const REASSERT_MS = 1000;

type Claim = Extract<MembershipUpdate, { readonly kind: 'suspect' | 'dead' }>;

/**
 * Takes in what members tell of members. An update is passed on only where it is new, so it ends with the last node
 * that did not know it.
 *
 * No member is marked dead because another one says so. It becomes a suspect, is probed from here, and told of the
 * suspicion; it refutes by a later incarnation. A member that is said to have left counts as left, and refutes that
 * too if it is wrong.
 */
export class UpdateReceiver {
  readonly #clock: Clock;
  readonly #self: Self;
  readonly #serving: Serving;
  /**
   * A sign of life is worth telling when it is later than the known one by this, in milliseconds. This is more than
   * an update takes to a member: a sign of life does not age on its way, and two members must not tell each other
   * ever later ones.
   */
  readonly #laterByMs: number;
  readonly #members: MemberTable;
  readonly #watch: SuspicionWatch;
  readonly #detector: FailureDetector;
  readonly #sender: UpdateSender;
  readonly #tasks: TaskBook;
  readonly #reunion: Reunion;
  #reassertedMs = Number.NEGATIVE_INFINITY;

  constructor(
    ports: Ports,
    timing: DetectorTiming,
    { self, serving, members }: Peers,
    watch: SuspicionWatch,
    detector: FailureDetector,
    sender: UpdateSender,
    tasks: TaskBook,
    reunion: Reunion,
  ) {
    this.#reunion = reunion;
    this.#tasks = tasks;
    this.#serving = serving;
    this.#clock = ports.clock;
    this.#self = self;
    this.#laterByMs = timing.timeoutMs;
    this.#members = members;
    this.#watch = watch;
    this.#detector = detector;
    this.#sender = sender;
  }

  /** Takes in the updates of a member. Never throws. */
  receive(updates: readonly MembershipUpdate[]): void {
    for (const update of updates) this.#take(update);
  }

  /** A member has this node as suspect or dead in `incarnation`. This node refutes by a later one. */
  accused(incarnation: number): void {
    if (incarnation > this.#self.incarnation || this.#self.leaving) return;
    if (refute(this.#self, incarnation)) this.#watch.selfAccused();
    else if (!this.#mayReassert()) return;
    this.#sender.alive(selfInfo(this.#self));
  }

  /**
   * A member has left, by its own message or by an update. Ignored for an earlier incarnation than the known one, so
   * that a late goodbye does not end a node that has come back. A later one is possible: the member refuted just
   * before it left.
   */
  goodbye(id: string, incarnation: number): void {
    const member = this.#members.get(id);
    if (member === undefined || !speaksExtension(member) || incarnation < member.extension.incarnation) return;
    this.#members.leave(id, incarnation);
  }

  /** Members that still speak of an earlier incarnation are mostly late: the refutation is on its way. */
  #mayReassert(): boolean {
    const nowMs = this.#clock.monotonicMs();
    if (nowMs - this.#reassertedMs < REASSERT_MS) return false;
    this.#reassertedMs = nowMs;
    return true;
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
        return update.id === this.#self.id
          ? this.accused(update.incarnation)
          : this.goodbye(update.id, update.incarnation);
      case 'removed':
        return this.#takeRemoved(update.tombstone);
      case 'restored':
        return void this.#reunion.lift(update.tombstone);
      case 'task':
        if (this.#tasks.set(update.task)) this.#sender.tell(update);
    }
  }

  #takeAlive(info: NodeInfo): void {
    const known = this.#members.get(info.id);
    const isNew = known === undefined || compareIncarnations(info, known) === 'later';
    if (this.#members.learn(info, 'hearsay') && isNew) this.#sender.alive(info);
  }

  #takeClaim(claim: Claim): void {
    const member = this.#members.get(claim.id);
    // This node's own claim may come back after the member has answered.
    if (member === undefined || claim.by === this.#self.id) return;
    if (!this.#concerns(claim, member)) return this.#correct(claim, member);
    this.#watch.accuse(member);
    if (member.state !== 'suspect') return;
    this.#takeHeard(claim.id, claim.incarnation, claim.silentMs);
    if (!this.#isConfirmation(claim) || !this.#watch.suspicions.confirm(member.id, claim.by, claim.kind)) return;
    // With an incarnation above the known one, the claim would overrule updates about the present process.
    this.#sender.tell({ ...claim, incarnation: incarnationOf(member) });
    if (claim.kind === 'dead') this.#detector.hint(member.id);
    this.#watch.judge(member);
  }

  /**
   * Others that speak of an earlier incarnation have missed its refutation, and would evict the member in the end. It
   * may also have died since: then nobody here would hear of it.
   */
  #correct({ kind, incarnation }: Claim, member: Member): void {
    if (member.state !== 'alive' || incarnation >= incarnationOf(member)) return;
    this.#sender.alive(memberInfo(member));
    if (kind === 'dead') this.#detector.hint(member.id);
  }

  /** Whether the claim is about the present incarnation. One about an earlier incarnation was refuted already. */
  #concerns(claim: Claim, member: Member): boolean {
    return claim.incarnation >= incarnationOf(member) && !isGone(member) && member.state !== 'dead';
  }

  /** Only claims of live members count, and not about themselves. */
  #isConfirmation({ id, by }: Claim): boolean {
    return by !== id && this.#members.get(by)?.state === 'alive';
  }

  /** Passes on the latest sign of life of a suspect: this node may know a later one than it was told. */
  #takeHeard(id: string, incarnation: number, silentMs: number): void {
    const member = this.#members.get(id);
    if (member?.state !== 'suspect' || incarnation < incarnationOf(member)) return;
    const nowMs = this.#clock.monotonicMs();
    const told = { kind: 'heard', id, incarnation: incarnationOf(member) } as const;
    const ownMs = lastSignMs(member);
    const toldMs = nowMs - silentMs;
    const isNew = this.#watch.suspicions.heard(id, Math.max(toldMs, ownMs), this.#laterByMs);
    if (ownMs >= toldMs + this.#laterByMs) this.#sender.tell({ ...told, silentMs: silenceSince(ownMs, nowMs) });
    else if (isNew) this.#sender.tell({ ...told, silentMs });
  }

  #takeRemoved(told: Tombstone): void {
    // The teller has missed that this removal was undone.
    if (this.#members.tombstones.isLifted(told)) return this.#sender.tell({ kind: 'restored', tombstone: told });
    if (told.id === this.#self.id) return this.#takeOwnRemoval(told);
    const tombstone = told.instance === undefined ? this.#bounded(told) : this.#raised(told);
    if (this.#members.remove(tombstone)) this.#sender.removed(this.#members.tombstones.get(told.id) ?? tombstone);
  }

  #takeOwnRemoval(told: Tombstone): void {
    if (this.#clock.nowMs() < told.expiresAtMs && this.#isMeant(told)) this.#serving.removed(told);
  }

  /** Whether this process was removed, and not a former one, whose clock may have been ahead. */
  #isMeant({ incarnation, instance }: Tombstone): boolean {
    return instance === undefined ? incarnation >= this.#self.incarnation : instance === this.#self.instance;
  }

  /**
   * A tombstone that names no process must not bar incarnations that are still to come: later processes could not be
   * told apart from it. Each node bounds the incarnation by its own clock.
   */
  #bounded(told: Tombstone): Tombstone {
    const mostMs = Math.max(this.#incarnationOf(told.id), this.#clock.nowMs() + MAX_CLOCK_SKEW_MS);
    return { ...told, incarnation: Math.min(told.incarnation, mostMs) };
  }

  /** The removed process may have refuted since. An update about that must not overtake the removal. */
  #raised(told: Tombstone): Tombstone {
    const isKnown = this.#members.get(told.id)?.extension?.instance === told.instance;
    return isKnown ? { ...told, incarnation: Math.max(told.incarnation, this.#incarnationOf(told.id)) } : told;
  }

  #incarnationOf(id: string): number {
    const known = this.#members.get(id);
    return known === undefined ? 0 : incarnationOf(known);
  }
}
