import type { Belonging } from '../belonging/belonging.js';
import {
  incarnationOf,
  isCapable,
  isGone,
  type Member,
  type MemberEvent,
  type MemberEventKind,
  speaksExtension,
} from '../membership/member.js';
import type { MemberTable } from '../membership/member-table.js';
import type { Peers } from '../peers.js';
import type { GossipPorts } from '../ports/gossip-ports.js';
import { type Clock, type Ports, type Rng, randomInt } from '../ports/ports.js';
import {
  AntiEntropy,
  type CatchUpState,
  LEFT_ALONE_MS,
  type Partner,
  type Partners,
  type Phase,
  type RepairStatus,
} from './anti-entropy.js';
import type { SessionOutcome } from './anti-entropy-session.js';
import { HandOver, LastDuty } from './hand-over.js';
import { HintedHandoff } from './hinted-handoff.js';
import type { LocalReplica } from './local-replica.js';
import { FULL_FAN_OUT } from './quorum.js';
import type { ReplicaClient } from './replica-client.js';

/** Changes after which a member may have missed writes. */
const ALARMING: ReadonlySet<MemberEventKind> = new Set(['suspected', 'cleared', 'evicted', 'returned', 'restarted']);
/**
 * How long the first session with a new or returned member waits, in milliseconds: of many that come at once, one
 * is chosen.
 */
const SOON_MS = 300;
/** In a large enclave that time is longer, by up to this much for each member. */
const SPREAD_MS = 5;
/**
 * For so long after its own start, a node takes no member for a newcomer, in milliseconds: they all start together.
 */
const YOUNG_MS = 15_000;
/** How long the two sides of a merge are given to exchange their values, before a rollout may go on. */
const MERGING_MS = 30_000;

/** Makes the members of an enclave equal again, by comparing. Older nodes, which do not compare, are sent again what they missed. */
export class Repair {
  /** What older nodes missed. */
  readonly hints: HintedHandoff;
  readonly #ports: GossipPorts;
  readonly #peers: Peers;
  readonly #local: LocalReplica;
  readonly #client: ReplicaClient;
  readonly #partners: MemberPartners;
  readonly #antiEntropy: AntiEntropy;
  readonly #replication: number;
  #lastDuty: LastDuty | undefined;
  #isStopping = false;
  #mergedMs = Number.NEGATIVE_INFINITY;

  /** @param replication copies that the operator wants of each value */
  constructor(
    ports: GossipPorts,
    peers: Peers,
    local: LocalReplica,
    client: ReplicaClient,
    replication: number,
    belonging: Pick<Belonging, 'isSettled' | 'settled'>,
  ) {
    this.#ports = ports;
    this.#peers = peers;
    this.#local = local;
    this.#client = client;
    this.#replication = replication;
    this.#partners = new MemberPartners(ports, peers.members, client);
    this.#antiEntropy = new AntiEntropy(ports, local, this.#partners, belonging);
    this.hints = new HintedHandoff(ports, peers);
    ports.metrics.gauge(
      'repram_repair_ranges_left',
      'Ranges of keys that the comparison under way has not gone through.',
      () => this.#antiEntropy.branchesLeft,
    );
    ports.metrics.gauge(
      'repram_repair_equal_age_seconds',
      'Time since this replica was equal to another; -1 before.',
      () => (this.status.kind === 'equal' ? this.status.ageMs / 1000 : -1),
    );
    peers.members.subscribe((event) => this.#memberChanged(event));
  }

  get status(): RepairStatus {
    return this.#antiEntropy.status;
  }

  /** How far this node has caught up since its start. */
  get catchUp(): CatchUpState {
    return this.#antiEntropy.catchUp;
  }

  /** False while this node may still lack writes that its previous process acknowledged. */
  get hasCaughtUp(): boolean {
    return this.catchUp.kind === 'over';
  }

  /** How many values of its enclave this node has had no room for since its start. 0 for good once it has held all. */
  get unheld(): number {
    return this.#partners.unheld;
  }

  /** Resolves when this node holds what its enclave holds, as far as it can find out. */
  get caughtUp(): Promise<void> {
    return this.#antiEntropy.caughtUp;
  }

  /** This node was alone and has found its enclave. It isn't ready until it holds that enclave's values. */
  catchUpAgain(): void {
    this.#antiEntropy.catchUpAgain();
  }

  /** Whether two clusters, or two halves of one, have just merged and may not hold each other's values yet. */
  get isMerging(): boolean {
    return this.#ports.clock.monotonicMs() - this.#mergedMs < MERGING_MS;
  }

  /** The members that join after a merge aren't catching up, so they aren't left alone as newcomers are. */
  merged(): void {
    this.#mergedMs = this.#ports.clock.monotonicMs();
    this.#partners.forgetNewcomers();
    this.#antiEntropy.hurry();
  }

  /** For a while, sessions follow each other faster. */
  hurry(): void {
    this.#antiEntropy.hurry();
  }

  /** The member did not take a write of its enclave. */
  missed(member: Member, key: string): void {
    if (speaksExtension(member)) this.#antiEntropy.missed(member.id);
    else this.hints.add(member, key);
  }

  /** This node stops, and has to give others what they lack. */
  handOver(): HandOver {
    this.#isStopping = true;
    this.#lastDuty?.stop();
    return this.#handOver();
  }

  /** Set once an operator has removed this node. */
  get lastDuty(): LastDuty | undefined {
    return this.#lastDuty;
  }

  /** This node was removed. Resolves with whether others hold all that it holds, once they do or this node stops. */
  giveAll(): Promise<boolean> {
    if (this.#isStopping) return Promise.resolve(false);
    this.#lastDuty = new LastDuty(this.#ports, () => this.#handOver());
    return this.#lastDuty.run();
  }

  #handOver(): HandOver {
    void this.#antiEntropy.stop();
    return new HandOver(this.#ports, this.#local, this.#peers, this.#client, this.hints, this.#replication);
  }

  start(): void {
    this.hints.start();
    this.#antiEntropy.start();
  }

  stop(): void {
    this.#lastDuty?.stop();
    this.hints.stop();
    void this.#antiEntropy.stop();
  }

  #memberChanged(event: MemberEvent): void {
    const { kind, member } = event;
    if (member.enclave !== this.#peers.self.enclave) return;
    const ageMs = Math.min(this.#antiEntropy.ageMs, this.#ports.clock.monotonicMs() - this.#mergedMs);
    this.#partners.memberChanged(event, ageMs < YOUNG_MS);
    if (kind === 'evicted' || isGone(member)) this.#antiEntropy.forget(member.id);
    if (isGone(member)) this.hints.forget(member.id);
    if (ALARMING.has(kind)) this.#antiEntropy.hurry();
    const isNew = this.#antiEntropy.phase !== 'settled';
    if (kind === 'returned') this.#antiEntropy.compareWithin(this.#soonMs(isNew), member.id);
    else if (kind === 'joined' && isNew) this.#antiEntropy.compareWithin(this.#soonMs(isNew));
  }

  #soonMs(isNew: boolean): number {
    const spreadMs = isNew ? 0 : SPREAD_MS * this.#peers.members.enclavePeers().length;
    return SOON_MS + this.#ports.rng.next() * spreadMs;
  }
}

/**
 * How long a member that has run for longer than `LEFT_ALONE_MS` is left alone after it joined, in milliseconds. It
 * has nothing to catch up with, and may hold what others lack.
 */
export const MET_MS = 15_000;
/** While this node catches up, it compares with each member once, and only takes. */
const CATCH_UP = { periodMs: 50, only: 'take' } as const;

/** The members of the enclave as partners for anti-entropy. */
class MemberPartners implements Partners {
  readonly #clock: Clock;
  readonly #rng: Rng;
  readonly #members: MemberTable;
  readonly #client: ReplicaClient;
  /** Until when a newcomer is left alone, by id. Bounded by the enclave. */
  readonly #newcomers = new Map<string, number>();
  /** Processes that this node has compared with since its start. Bounded by `FULL_FAN_OUT`. */
  readonly #through = new Set<string>();
  /** How many values of a member this node had no room for, by id. Bounded by the enclave. */
  readonly #unheld = new Map<string, number>();
  #hasHeldAll = false;

  constructor(ports: Pick<Ports, 'clock' | 'rng'>, members: MemberTable, client: ReplicaClient) {
    this.#clock = ports.clock;
    this.#rng = ports.rng;
    this.#members = members;
    this.#client = client;
  }

  get exist(): boolean {
    return this.#members.enclavePeers().some(speaksExtension);
  }

  get mustTell(): boolean {
    return this.#members.enclavePeers().some((member) => speaksExtension(member) && this.#awaits(member));
  }

  get unheld(): number {
    return this.#hasHeldAll ? 0 : Math.max(0, ...this.#unheld.values());
  }

  /** Where there are more than ten members, ten are enough, as each write is forwarded to all. */
  awaited(): readonly string[] {
    return this.#members
      .enclavePeers()
      .filter((member) => this.#awaits(member))
      .slice(0, FULL_FAN_OUT - this.#through.size)
      .map(({ id }) => id);
  }

  /** Any of the verified live members. */
  choose(phase: Phase, again: string | undefined): Partner | undefined {
    const nowMs = this.#clock.monotonicMs();
    for (const [id, untilMs] of this.#newcomers) if (untilMs <= nowMs) this.#newcomers.delete(id);
    const able = this.#members
      .enclavePeers()
      .filter((member) => isCapable(member) && (phase !== 'catching-up' || this.#awaits(member)))
      .filter(({ id }) => phase !== 'settled' || !this.#newcomers.has(id));
    const member = able.find(({ id }) => id === again) ?? able[randomInt(this.#rng, able.length)];
    if (member?.extension === undefined) return undefined;
    return {
      id: member.id,
      instance: member.extension.instance,
      ask: (question, bytes, tellWhy) => this.#client.askForRepair(member, question, bytes, tellWhy),
      ...(phase === 'catching-up' && { rush: CATCH_UP }),
    };
  }

  compared({ id, instance }: Partner, outcome: SessionOutcome, unheld: number): void {
    if (outcome === 'failed') return;
    if (this.#through.size < FULL_FAN_OUT) this.#through.add(instance);
    this.#unheld.set(id, unheld);
    this.#hasHeldAll ||= this.unheld === 0 && this.awaited().length === 0;
  }

  /** @param isYoung whether this node has started or merged lately: then all members join, and none is a newcomer */
  memberChanged({ kind, member }: MemberEvent, isYoung: boolean): void {
    if (!isYoung && (kind === 'joined' || kind === 'restarted')) {
      this.#newcomers.set(member.id, this.#clock.monotonicMs() + this.#leftAloneMs(member));
    }
    if (kind !== 'evicted' && !isGone(member)) return;
    this.#newcomers.delete(member.id);
    this.#unheld.delete(member.id);
  }

  forgetNewcomers(): void {
    this.#newcomers.clear();
  }

  /** Whether this node still has to compare with the member. */
  #awaits(member: Member): boolean {
    if (speaksExtension(member)) return !this.#through.has(member.extension.instance);
    // An older node cannot be compared with. What others say of one of ours looks the same, until it has answered.
    return member.state === 'alive' && !member.reachable && member.failedProbes === 0;
  }

  /** An incarnation starts as the time of the process start, by the member's own clock. */
  #leftAloneMs(member: Member): number {
    const sinceStartMs = Math.max(0, this.#clock.nowMs() - incarnationOf(member));
    return Math.max(MET_MS, LEFT_ALONE_MS - sinceStartMs);
  }
}
