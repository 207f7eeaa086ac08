import { sameHostPort } from '../address.js';
import { Identity } from '../belonging/identity.js';
import { EventQueue } from '../event-queue.js';
import type { Clock, Ports } from '../ports/ports.js';
import { isForeign, type Self } from '../self.js';
import type { NodeInfo, Tombstone } from '../wire/message.js';
import { isDialable } from '../wire/node-info.js';
import { FlapDamping, type JoinGate, OtherClusters } from './kept-out.js';
import {
  countsForQuorum,
  isGone,
  isLive,
  longestGone,
  type Member,
  type MemberEvent,
  type MemberEventKind,
  memberInfo,
  spreads,
  verifiedByEnclave,
} from './member.js';
import { MemberMetrics } from './member-metrics.js';
import { Tombstones } from './tombstones.js';
import {
  accused,
  addressOf,
  answered,
  arrives,
  compareIncarnations,
  departed,
  type Evidence,
  introduced,
  isFromBeforeGoodbye,
  isSameProcess,
  markedDead,
  mentioned,
  newMember,
  probeFailed,
  protested,
  refuted,
  removed,
  renewed,
  replaced,
  restored,
  spokeUp,
  type Verdict,
  verification,
  vouched,
} from './transitions.js';

/** Most nodes known at a time, dead and left ones included. */
export const MAX_MEMBERS = 10_000;

/** How long a dead or departed member is remembered, in milliseconds. */
export const DEAD_MEMORY_MS: number = 24 * 60 * 60 * 1000;

type MutableMember = { -readonly [Field in keyof Member]: Member[Field] };

/**
 * Every node that this one knows. Bounded by `MAX_MEMBERS`. When the table is full, the member that has been gone for
 * longest is dropped; a node that speaks for itself may also take the place of one known by hearsay alone. Live
 * members that have spoken are never dropped, nor are dead ones that count towards the quorum: a flood of hearsay
 * must not shrink it.
 */
export class MemberTable {
  readonly tombstones: Tombstones;
  readonly otherClusters: OtherClusters;
  /** `undefined`: whoever is of this cluster may be a member. */
  readonly gate: JoinGate | undefined;
  readonly #clock: Clock;
  readonly #self: Self;
  readonly #identity: Identity;
  readonly #members = new Map<string, MutableMember>();
  readonly #events: EventQueue<MemberEvent>;
  readonly #metrics: MemberMetrics;
  readonly #damping: FlapDamping;
  #live: readonly Member[] | undefined;
  #dead: readonly Member[] | undefined;
  #enclavePeers: readonly Member[] | undefined;
  #verified: ReadonlyMap<string, number> | undefined;
  /** Set when no place was found for hearsay. Until the next change, the whole table need not be searched again. */
  #isCrowded = false;
  #arrivals = 0;

  constructor(
    ports: Pick<Ports, 'clock' | 'log' | 'metrics'>,
    self: Self,
    gate?: JoinGate,
    identity: Identity = new Identity(ports.log, self),
  ) {
    this.#identity = identity;
    this.#clock = ports.clock;
    this.#events = new EventQueue(ports.log, 'members');
    this.#self = self;
    this.gate = gate;
    this.otherClusters = new OtherClusters(ports.log, self);
    this.tombstones = new Tombstones(ports);
    this.#damping = new FlapDamping(ports.clock);
    this.#metrics = new MemberMetrics(ports.metrics, this);
  }

  /** `listener` is called for every change, after the call that made it has returned. */
  subscribe(listener: (event: MemberEvent) => void): void {
    this.#events.subscribe(listener);
  }

  get(id: string): Member | undefined {
    return this.#members.get(id);
  }

  /** All that are remembered, dead and left ones included. */
  all(): Iterable<Member> {
    return this.#members.values();
  }

  /** Alive and suspect members. The array is shared: do not change it. */
  live(): readonly Member[] {
    this.#live ??= [...this.#members.values()].filter(isLive);
    return this.#live;
  }

  /** Evicted members that are remembered. */
  dead(): readonly Member[] {
    this.#dead ??= [...this.#members.values()].filter((member) => member.state === 'dead');
    return this.#dead;
  }

  /** Live members of this node's enclave. The array is shared: do not change it. */
  enclavePeers(): readonly Member[] {
    this.#enclavePeers ??= this.live().filter((member) => member.enclave === this.#self.enclave);
    return this.#enclavePeers;
  }

  /**
   * How many nodes the quorum of an enclave is taken over: its verified members, dead ones too, and this node if it
   * belongs there. An eviction does not lower the count, so that a node that lost its peers cannot take itself for
   * the whole enclave. Leaving and removal do lower it.
   */
  replicaCount(enclave: string = this.#self.enclave): number {
    this.#verified ??= verifiedByEnclave(this.#members.values());
    return (this.#verified.get(enclave) ?? 0) + Number(enclave === this.#self.enclave);
  }

  /** How many copies this node's own counts for: none while it is a learner. */
  get ownCopies(): 0 | 1 {
    return this.#self.learner ? 0 : 1;
  }

  /**
   * Whether a node has to be let in by a join token before it can be a member here. Members that are known need none,
   * dead ones and those that have left included; removed ones do, wherever they are.
   */
  needsToken(info: NodeInfo): boolean {
    if (this.gate === undefined) return false;
    return this.isShutOut(info.id) || (!this.#members.has(info.id) && !this.gate.isExempt(addressOf(info)));
  }

  /** Whether an operator removed the node, and nothing but a join token brings it back. */
  isShutOut(id: string): boolean {
    if (this.gate === undefined) return false;
    const state = this.#members.get(id)?.state;
    return state === undefined ? this.tombstones.get(id) !== undefined : state === 'removed';
  }

  /** Whether to believe what a node says of others: with a gate, only members vouch for nodes. */
  believes(id: string): boolean {
    if (this.gate === undefined) return true;
    const teller = this.#members.get(id);
    return teller !== undefined && !isGone(teller);
  }

  /** Whether the node is kept out because it has another cluster identity, or none yet. */
  hasOtherIdentity(info: NodeInfo): boolean {
    return this.#identity.excludes(info, this.#members.get(info.id));
  }

  /** Takes in a node that speaks for itself and has been let in: by its join token, or because this node asked it. */
  admit(info: NodeInfo): boolean {
    return this.#take(info, 'direct', true);
  }

  /**
   * Takes in a description of a node. The incarnation of a member never goes down.
   *
   * @returns whether the node is a member, or may be one: it can be dialled, belongs to this cluster, is not this
   * node nor at its address, and there is capacity
   */
  learn(info: NodeInfo, evidence: Evidence): boolean {
    return this.#take(info, evidence, evidence === 'hearsay');
  }

  #take(info: NodeInfo, evidence: Evidence, isLetIn: boolean): boolean {
    if (!isDialable(info)) return false;
    if (isForeign(this.#self, info.extension)) return this.#keepOut(info);
    if (info.id === this.#self.id || sameHostPort(addressOf(info), this.#self.address)) return false;
    if (this.hasOtherIdentity(info)) return false;
    if (this.tombstones.bars(info)) {
      this.#metrics.barred.inc();
      return false;
    }
    if (!isLetIn && this.needsToken(info)) {
      this.gate?.refused();
      return false;
    }
    this.#identity.seen(info.extension?.identity);
    const known = this.#members.get(info.id);
    if (known === undefined) return this.#add(info, evidence);
    const age = compareIncarnations(info, known);
    if (age === 'earlier' || isFromBeforeGoodbye(info, known)) return true;
    if (age === 'later') this.#renew(known, info, evidence);
    else if (evidence === 'direct') this.#introduce(known, info);
    else this.#mention(known, info);
    return true;
  }

  /** The member spoke to this node. */
  heard(id: string): void {
    const member = this.#members.get(id);
    if (member === undefined || isGone(member)) return;
    member.heardMs = this.#clock.monotonicMs();
    if (member.state === 'alive' && member.introduced) return;
    if (member.state === 'dead') this.#apply(member, { fields: { introduced: true }, kind: 'spoke' });
    else if (!member.introduced) this.#apply(member, { fields: { introduced: true } });
    else return void this.#apply(member, spokeUp(member));
    this.#verify(member);
  }

  /** A request to the present address of the member was answered. This ends the row of failed probes. */
  answered(id: string): void {
    const member = this.#members.get(id);
    if (member === undefined || isGone(member)) return;
    member.signOfLifeMs = this.#clock.monotonicMs();
    if (member.state === 'alive' && member.reachable && member.verified && member.failedProbes === 0) return;
    this.#apply(member, answered(member));
    this.#verify(member);
  }

  /** The member answered another member that probed it for this node: it lives. */
  vouched(id: string): void {
    const member = this.#members.get(id);
    if (member === undefined || !isLive(member)) return;
    member.signOfLifeMs = this.#clock.monotonicMs();
    this.#apply(member, vouched(member));
  }

  /**
   * A probe of the member failed; `certain` where it was refused or reset. The third certain failure in a row evicts.
   * Returns the member's change.
   */
  probeFailed(id: string, certain: boolean): MemberEventKind | undefined {
    const member = this.#members.get(id);
    return member && this.#apply(member, probeFailed(member, certain, this.#clock.monotonicMs()));
  }

  /**
   * Another member says that this one does not answer. That alone makes it a suspect, no more. Returns the member's
   * change.
   */
  accuse(id: string): MemberEventKind | undefined {
    const member = this.#members.get(id);
    return member && this.#apply(member, accused(member));
  }

  /** Marks a suspect dead. The evidence must include a failed probe of this node. */
  markDead(id: string): void {
    const member = this.#members.get(id);
    if (member !== undefined) this.#apply(member, markedDead(member));
  }

  /**
   * Takes in the removal of a node. Until the tombstone expires, it bars the process that it names, and every
   * incarnation up to its own. Returns whether the tombstone is new here.
   */
  remove(tombstone: Tombstone): boolean {
    const isNew = this.tombstones.set(tombstone) === 'new';
    const member = this.#members.get(tombstone.id);
    if (member === undefined || member.state === 'removed') return isNew;
    if (isNew && this.tombstones.bars(memberInfo(member))) this.#apply(member, removed());
    return isNew;
  }

  /** Undoes a removal. The member counts as dead until it answers. Returns false if the removal was undone already. */
  restore(tombstone: Tombstone): boolean {
    if (!this.tombstones.lift(tombstone)) return false;
    const member = this.#members.get(tombstone.id);
    if (member?.state === 'removed' && !this.tombstones.bars(memberInfo(member))) this.#apply(member, restored());
    return true;
  }

  /**
   * The member said in `incarnation`, or in the known one, that it leaves for good. Only a later incarnation comes
   * back, or an older node in its place.
   */
  leave(id: string, incarnation = 0): void {
    const member = this.#members.get(id);
    if (member !== undefined && !isGone(member)) this.#apply(member, departed(member, incarnation));
  }

  /**
   * Another node has taken the address of the member. If that is a mistake, the member comes back by introducing
   * itself.
   */
  replaced(id: string): void {
    const member = this.#members.get(id);
    if (member !== undefined && !isGone(member)) this.#apply(member, replaced());
  }

  /** The member answers requests, and says nothing itself. */
  mute(id: string): void {
    const member = this.#members.get(id);
    if (member !== undefined) this.#emit({ kind: 'mute', member });
  }

  /** Forgets dead and departed members, and tombstones, whose time is over. */
  forgetDead(): void {
    this.tombstones.expire();
    this.#damping.prune();
    const horizonMs = this.#clock.monotonicMs() - DEAD_MEMORY_MS;
    for (const member of this.#members.values()) {
      if (isLive(member) || member.sinceMs > horizonMs) continue;
      this.#members.delete(member.id);
      this.#invalidate();
    }
  }

  /**
   * Refuses a node of another cluster. A member that has been given the name of another cluster since has gone there.
   */
  #keepOut(info: NodeInfo): false {
    const known = this.#members.get(info.id);
    const isMember = known !== undefined && sameHostPort(addressOf(info), known.address);
    if (isMember && compareIncarnations(info, known) !== 'earlier') this.replaced(info.id);
    this.otherClusters.keptOut(info);
    return false;
  }

  #add(info: NodeInfo, evidence: Evidence): boolean {
    if (this.#members.size >= MAX_MEMBERS && !this.#makeRoom(evidence)) {
      this.#metrics.refusedFull.inc();
      return false;
    }
    const member: MutableMember = newMember(info, evidence, this.#clock.monotonicMs(), ++this.#arrivals);
    this.#members.set(member.id, member);
    this.#invalidate();
    this.#emit({ kind: 'joined', member });
    return true;
  }

  #introduce(known: MutableMember, info: NodeInfo): void {
    this.#apply(known, introduced(known, info, this.#clock.monotonicMs()));
    this.#verify(known);
  }

  #mention(known: MutableMember, info: NodeInfo): void {
    this.#apply(known, mentioned(known, info));
    if (known.state === 'dead') this.#emit({ kind: 'mentioned', member: known });
  }

  /** There is a later incarnation: of the same process, which refutes, or of a new one that took its place. */
  #renew(known: MutableMember, info: NodeInfo, evidence: Evidence): void {
    const isSame = isSameProcess(info, known);
    const verdictOf = isSame ? (known.state === 'dead' ? protested : refuted) : renewed;
    this.#apply(known, verdictOf(known, info, evidence, this.#clock.monotonicMs()));
    this.#verify(known);
  }

  #verify(member: MutableMember): void {
    const verdict = verification(member);
    if (verdict?.kind === 'returned' && !this.#damping.admits(member.id, member.sinceMs)) return;
    this.#apply(member, verdict);
  }

  /**
   * Drops the unverified member that has been gone for longest. For a node that speaks for itself, a node known by
   * hearsay alone may be dropped instead.
   */
  #makeRoom(evidence: Evidence): boolean {
    if (this.#isCrowded && evidence === 'hearsay') return false;
    const unverified = [...this.#members.values()].filter((member) => !member.verified);
    const gone = longestGone(unverified);
    this.#isCrowded = gone === undefined;
    const unheard = evidence === 'direct' ? unverified.find((member) => !member.introduced) : undefined;
    const displaced = gone ?? unheard;
    return displaced !== undefined && this.#members.delete(displaced.id);
  }

  /** Changes the member. Returns the kind of the change where it is an event. */
  #apply(member: MutableMember, verdict: Verdict | undefined): MemberEventKind | undefined {
    if (verdict === undefined) return undefined;
    const { fields, kind } = verdict;
    const previous = kind && { ...member };
    const entersState = fields.state !== undefined && fields.state !== member.state;
    const { verified, enclave } = member;
    const wasGone = isGone(member);
    const [wasVoter, hasSpread] = [countsForQuorum(member), spreads(member)];
    Object.assign(member, fields);
    if (entersState) member.sinceMs = this.#clock.monotonicMs();
    if (wasGone && !isGone(member)) member.memberSinceMs = member.sinceMs;
    // Every message changes a member, so the lists are rebuilt only when one of their criteria has changed.
    const isOfOtherKind = countsForQuorum(member) !== wasVoter || spreads(member) !== hasSpread;
    if (entersState || isOfOtherKind || member.verified !== verified || member.enclave !== enclave) this.#invalidate();
    if (kind === undefined || previous === undefined) return undefined;
    if (arrives(kind, previous, member)) member.arrival = ++this.#arrivals;
    this.#emit({ kind, member, previous });
    return kind;
  }

  #invalidate(): void {
    this.#live = undefined;
    this.#dead = undefined;
    this.#enclavePeers = undefined;
    this.#verified = undefined;
    this.#isCrowded = false;
  }

  #emit(event: MemberEvent): void {
    if (event.kind === 'joined' || event.kind === 'returned') {
      this.#metrics.joins.inc();
      this.otherClusters.joined(event.member.extension?.cluster);
    }
    if (event.kind === 'evicted') this.#metrics.evictions.inc();
    this.#events.add({ ...event, member: { ...event.member } });
  }
}
