import { countsForQuorum, incarnationOf, isCapable, type Member, speaksExtension } from '../membership/member.js';
import type { MemberTable } from '../membership/member-table.js';
import { type Peers, SEND_TIMEOUT_MS } from '../peers.js';
import type { GossipPorts } from '../ports/gossip-ports.js';
import type { Ports } from '../ports/ports.js';
import type { Entry } from '../ports/store.js';
import { isLive } from '../voting/register.js';
import { AntiEntropySession, SETTLING_MS } from './anti-entropy-session.js';
import type { HintedHandoff } from './hinted-handoff.js';
import { LEAVES } from './key-space.js';
import { batches, costOf, type LocalReplica } from './local-replica.js';
import { quorumSize } from './quorum.js';
import type { ReplicaClient } from './replica-client.js';

/** Members that are given to at a time: some may not answer, or lack everything. */
const AT_A_TIME = 3;
/** A member that has taken nothing for so long is given to in addition to others, in milliseconds. */
const STALLED_MS = 2000;
/** Pause before a member is asked again, and between two looks at the members, in milliseconds. */
const AGAIN_MS = 100;
/** The longest that the first of these grows to where a member goes on taking nothing. */
const MAX_AGAIN_MS = 500;
/** Asks a member whether it stays, which has this long to answer, in milliseconds. */
const OFFER = { op: 'give', entries: [] } as const;
const STAYS_MS = 1000;

/** How often a member refuses to be asked before it is brought writes instead. It may only have to get to know this node. */
const REFUSALS = 3;
/** Bytes of values that are written at a time, about. */
const WRITTEN_BYTES = 16 * 1024;

/** Pause before others are offered again what none of them could take, in milliseconds. */
const OFFERED_AGAIN_MS = 1000;

/** How far the values of this node are on others. */
export interface Copies {
  readonly values: number;
  /** Members that stay and hold everything. */
  readonly holders: number;
  /** How many of them a quorum takes once this node is gone. */
  readonly wanted: number;
}

/** What is known of a member that is to take values. */
interface Taker {
  /** It stops too, and takes nothing. */
  isLeaving: boolean;
  /** It has taken what it has capacity for. */
  isFull: boolean;
  /** How often it was given nothing though it lacks something. */
  failures: number;
  /** How many values it may lack, by the sessions with it that have ended; all, before the first. */
  lacked: number;
  /** Ends when it is not being given to any more. */
  giving?: Promise<void> | undefined;
  /** When that began. */
  sinceMs: number;
  /** Set while it is compared with. */
  session?: AntiEntropySession | undefined;
}

/**
 * Makes sure that a node that stops leaves its values on a quorum of those that stay. A write that was acknowledged
 * then survives the loss of another node right after.
 */
export class HandOver {
  readonly #ports: GossipPorts;
  readonly #local: LocalReplica;
  readonly #peers: Peers;
  readonly #members: MemberTable;
  readonly #client: ReplicaClient;
  readonly #hints: HintedHandoff;
  readonly #replication: number;
  /** By id. Bounded by the enclave. */
  readonly #takers = new Map<string, Taker>();
  /** Whether it is settled what this node holds. */
  #isSettled = false;
  /** Whether dead members have been asked, too: they may be back. */
  #hasAskedDead = false;
  /** Entries, deletions and markers included: those are given as well. */
  #held: number;
  #values: number;
  /** What the most complete of the older nodes lacks. */
  #missed = Number.POSITIVE_INFINITY;

  /** @param replication copies that the operator wants of each value */
  constructor(
    ports: GossipPorts,
    local: LocalReplica,
    peers: Peers,
    client: ReplicaClient,
    hints: HintedHandoff,
    replication: number,
  ) {
    this.#ports = ports;
    this.#local = local;
    this.#peers = peers;
    this.#members = peers.members;
    this.#client = client;
    this.#hints = hints;
    this.#replication = replication;
    this.#held = this.#countHeld(() => true);
    this.#values = this.#countValues();
  }

  /** How many values no other node that stays is known to hold. */
  get unshared(): number {
    if (!this.#isSettled) return this.#countValues();
    const underWay = [...this.#takers.values()].map(({ session }) => session?.unshared ?? this.#held);
    return Math.min(this.#values, this.#leastLacked(), ...underWay);
  }

  get copies(): Copies {
    const members = this.#staying().filter(countsForQuorum);
    const older = this.#members.enclavePeers().filter((member) => member.verified && !speaksExtension(member));
    const quorum = quorumSize(members.length + older.length, this.#replication);
    const holders = members.filter((member) => this.#lackedBy(member) === 0).length;
    return { values: this.#values, holders, wanted: Math.min(quorum, members.length) };
  }

  /**
   * Gives others what they lack, until a quorum of those that stay holds everything, the others can take no more, or
   * `signal` aborts. A last copy is offered as long as there is anybody. Once it is `settled` what this node holds,
   * all are compared with again, for what came meanwhile. Call it once only.
   *
   * Older nodes cannot be asked what they hold. They have everything but what they are known to have missed.
   */
  async run(settled: Promise<unknown>, signal: AbortSignal): Promise<void> {
    void this.#askDead();
    const settling = new AbortController();
    void settled.then(() => settling.abort());
    const early = AbortSignal.any([signal, settling.signal]);
    // Mostly there is nothing to wait for, and one session is enough.
    await this.#ports.clock.sleep(AGAIN_MS, early);
    await this.#share(early);
    await settled;
    this.#isSettled = true;
    for (const taker of this.#takers.values()) {
      Object.assign(taker, { isFull: false, lacked: Number.POSITIVE_INFINITY, session: undefined });
    }
    this.#held = this.#countHeld(() => true);
    this.#values = this.#countValues();
    const flushed = this.#hints.flush().then((missed) => {
      this.#missed = missed;
    });
    await this.#share(signal);
    await flushed;
  }

  /** One that answers counts as alive again, and is given to as others are. */
  async #askDead(): Promise<void> {
    const { enclave } = this.#peers.self;
    const dead = this.#members.dead().filter((member) => member.enclave === enclave && speaksExtension(member));
    await Promise.all(dead.map((member) => this.#client.ask(member, OFFER, STAYS_MS)));
    this.#hasAskedDead = true;
  }

  async #share(signal: AbortSignal): Promise<void> {
    const done = new AbortController();
    const isOver = AbortSignal.any([signal, done.signal]);
    while (!isOver.aborted && !this.#isShared()) {
      for (const member of this.#next()) this.#begin(member, isOver);
      const givings = [...this.#takers.values()].flatMap(({ giving }) => giving ?? []);
      await Promise.race([...givings, this.#ports.clock.sleep(AGAIN_MS, isOver)]);
    }
    done.abort();
  }

  #isShared(): boolean {
    const staying = this.#staying();
    if (this.#leastLacked() > 0) return staying.length === 0 && this.#hasAskedDead;
    const { holders, wanted } = this.copies;
    const mayTake = (member: Member): boolean =>
      countsForQuorum(member) && this.#lackedBy(member) > 0 && !this.#takerOf(member).isFull;
    return holders >= wanted || !staying.some(mayTake);
  }

  /** Live members that do not stop. */
  #staying(): readonly Member[] {
    const isStaying = (member: Member): boolean => speaksExtension(member) && !this.#takerOf(member).isLeaving;
    return this.#members.enclavePeers().filter(isStaying);
  }

  /**
   * Members to begin with now. Those that have run for longest come first: they lack least. One that is full is only
   * asked again for the sake of last copies.
   */
  #next(): readonly Member[] {
    const stalledMs = this.#ports.clock.monotonicMs() - STALLED_MS;
    const isBusy = ({ giving, sinceMs, session }: Taker): boolean =>
      giving !== undefined && Math.max(sinceMs, session?.movedMs ?? sinceMs) > stalledMs;
    const busy = [...this.#takers.values()].filter(isBusy).length;
    const { holders, wanted } = this.copies;
    const places = Math.max(AT_A_TIME, wanted - holders) - busy;
    const isLastCopy = this.#leastLacked() > 0;
    const failures = (member: Member): number => this.#takerOf(member).failures;
    return this.#staying()
      .filter((member) => isCapable(member) && this.#lackedBy(member) > 0)
      .filter((member) => this.#takerOf(member).giving === undefined && (isLastCopy || !this.#takerOf(member).isFull))
      .sort((a, b) => failures(a) - failures(b) || incarnationOf(a) - incarnationOf(b))
      .slice(0, Math.max(0, places));
  }

  #begin(member: Member, signal: AbortSignal): void {
    const taker = this.#takerOf(member);
    taker.sinceMs = this.#ports.clock.monotonicMs();
    taker.giving = this.#give(member, taker, signal).then(() => {
      taker.giving = undefined;
      taker.session = undefined;
    });
  }

  async #give(member: Member, taker: Taker, signal: AbortSignal): Promise<void> {
    // A member that stops is busy and takes nothing. So it is asked first, even where it is equal.
    const offer = await this.#client.ask(member, OFFER, STAYS_MS);
    if (offer.kind === 'busy') taker.isLeaving = true;
    if (offer.kind === 'busy' || signal.aborted) return;
    if (offer.kind === 'ok' && (await this.#compare(member, taker, signal))) return;
    const isDeaf = offer.kind === 'rejected' && taker.failures >= REFUSALS;
    if (isDeaf && (await this.#write(member, signal))) taker.lacked = 0;
    else await this.#ports.clock.sleep(Math.min(AGAIN_MS * 2 ** taker.failures++, MAX_AGAIN_MS), signal);
  }

  /**
   * Brings a member all values as writes. Former versions answer no questions of a removed node, and take its writes.
   * Returns whether the member has taken them.
   */
  async #write(member: Member, signal: AbortSignal): Promise<boolean> {
    const { clock } = this.#ports;
    const { composer, sender } = this.#peers;
    for (const batch of batches(this.#entries(), (entry) => costOf([entry]), WRITTEN_BYTES)) {
      const unexpired = batch.filter(({ expiresAtMs }) => expiresAtMs > clock.nowMs());
      const writes = unexpired.map(({ key, bytes, ttlSeconds, version, createdMs }) => {
        const ageMs = Math.max(0, Math.round(clock.nowMs() - createdMs));
        const put = { ...composer.put(key, bytes, ttlSeconds, version), ageMs, wantsReply: true } as const;
        return sender.once(member, put, SEND_TIMEOUT_MS);
      });
      const outcomes = await Promise.all(writes);
      if (signal.aborted || outcomes.some(({ kind }) => kind !== 'ok')) return false;
      await this.#local.gave(batch, batch.length, signal);
    }
    return true;
  }

  /** Returns whether that was of use. */
  async #compare(member: Member, taker: Taker, signal: AbortSignal): Promise<boolean> {
    const session = new AntiEntropySession(
      this.#ports,
      this.#local,
      (question, bytes) => this.#client.askForRepair(member, question, bytes),
      // Writes that are still on their way are left alone until no more can come.
      { signal, settlingMs: this.#isSettled ? 0 : SETTLING_MS, only: 'give' },
    );
    taker.session = session;
    const outcome = await session.run();
    // It may have begun before it was settled what this node holds.
    if (taker.session === undefined) return true;
    const { unshared, moved } = session;
    taker.lacked = Math.min(unshared, taker.lacked);
    if (unshared > 0 && moved === 0 && outcome !== 'failed') taker.isFull = true;
    return unshared === 0 || moved > 0;
  }

  #takerOf({ id }: Member): Taker {
    const known = this.#takers.get(id);
    if (known !== undefined) return known;
    const taker = { isLeaving: false, isFull: false, failures: 0, lacked: Number.POSITIVE_INFINITY, sinceMs: 0 };
    this.#takers.set(id, taker);
    return taker;
  }

  #lackedBy(member: Member): number {
    return Math.min(this.#held, this.#takerOf(member).lacked);
  }

  #leastLacked(): number {
    return Math.min(this.#held, this.#missed, ...this.#staying().map((member) => this.#lackedBy(member)));
  }

  #countValues(): number {
    const nowMs = this.#ports.clock.nowMs();
    return this.#countHeld((entry) => isLive(entry, nowMs));
  }

  #countHeld(isCounted: (entry: Entry) => boolean): number {
    let held = 0;
    for (const entry of this.#entries()) if (isCounted(entry)) held++;
    return held;
  }

  *#entries(): Generator<Entry, void, undefined> {
    const { inventory } = this.#local.store;
    for (let leaf = 0; leaf < LEAVES; leaf++) yield* inventory.entries(leaf);
  }
}

/**
 * What a node has still to do that an operator removed: to give others what only it holds. It may have been cut off when it
 * was removed, and have acknowledged writes since. However long it takes, it goes on until others hold everything.
 */
export class LastDuty {
  readonly #ports: Pick<Ports, 'clock' | 'log'>;
  readonly #begin: () => HandOver;
  readonly #stopping = new AbortController();
  #handOver: HandOver;
  #isDone = false;

  /** @param begin makes what compares with others, anew for each attempt */
  constructor(ports: Pick<Ports, 'clock' | 'log'>, begin: () => HandOver) {
    this.#ports = ports;
    this.#begin = begin;
    this.#handOver = begin();
  }

  get isDone(): boolean {
    return this.#isDone;
  }

  /** How many values nobody else is known to hold. */
  get left(): number {
    return this.#isDone ? 0 : this.#handOver.unshared;
  }

  /** Resolves with whether it is done, once it is or has been stopped. */
  async run(): Promise<boolean> {
    const { clock, log } = this.#ports;
    const { signal } = this.#stopping;
    for (let isFirst = true; ; isFirst = false) {
      // Clients have been turned away since the removal: nothing comes any more.
      await this.#handOver.run(Promise.resolve(), signal);
      if (signal.aborted) return false;
      this.#isDone = this.#handOver.unshared === 0;
      if (this.#isDone) return true;
      const { left: values } = this;
      if (isFirst) log.warn('no other node takes what only this one holds: it goes on trying', { values });
      await clock.sleep(OFFERED_AGAIN_MS, signal);
      this.#handOver = this.#begin();
    }
  }

  stop(): void {
    this.#stopping.abort();
  }
}
