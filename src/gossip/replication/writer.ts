import type { Belonging } from '../belonging/belonging.js';
import type { ClusterClock } from '../cluster-clock.js';
import { faultOf } from '../error.js';
import {
  countsForQuorum,
  isAnotherProcess,
  isGone,
  type Member,
  type MemberEvent,
  spreads,
} from '../membership/member.js';
import type { Peers } from '../peers.js';
import type { GossipPorts } from '../ports/gossip-ports.js';
import type { Counter, Log, Uplink } from '../ports/ports.js';
import type { Entry } from '../ports/store.js';
import { Deadlines, within } from '../timers.js';
import type { ConditionalWriter } from '../voting/conditional-writer.js';
import { VOTE_TIMEOUT_MS } from '../voting/polls.js';
import type { AckMessage, PutMessage } from '../wire/message.js';
import { forwards, quorumSize } from './quorum.js';
import type { Applier } from './receiver.js';
import { bothRemarks, fateOf, type Remark } from './remarks.js';
import type { Repair } from './repair.js';
import type { Spreader } from './spreader.js';
import type { Waiter } from './write-batcher.js';

/**
 * A write that waits for its quorum: counts the distinct members that have acknowledged it. Lists, as sets would cost more
 * than all else here: a write is acknowledged by a few members.
 */
export class PendingWrite implements Waiter {
  /** What the members have remarked so far. */
  remark: Remark | undefined;
  /** ACKs wanted besides the writer's own copy. */
  #needed: number;
  #onSettled: ((reached: boolean) => void) | undefined;
  /** Bounded by the enclave, as the others. */
  readonly #acked: string[] = [];
  /** Members that might acknowledge at first. `undefined` where members forward the write, so that any may. */
  readonly #asked: readonly string[] | undefined;
  /** Those that cannot any more. */
  readonly #lost: string[] = [];

  /** @param onSettled called once */
  constructor(needed: number, asked: readonly string[] | undefined, onSettled: (reached: boolean) => void) {
    this.#needed = needed;
    this.#asked = asked;
    this.#onSettled = onSettled;
  }

  get isWaiting(): boolean {
    return this.#onSettled !== undefined;
  }

  /** Only the copies of verified members count, and not those of learners. */
  settled(member: Member, isTaken: boolean, remark?: Remark): void {
    this.remark = bothRemarks(this.remark, remark);
    if (!isTaken) this.lose(member.id);
    else if (countsForQuorum(member)) this.ack(member.id);
  }

  /** A member acknowledged. Acknowledging twice counts once. */
  ack(memberId: string): void {
    if (!this.#acked.includes(memberId)) this.#acked.push(memberId);
    if (this.#acked.length >= this.#needed) this.settle(true);
  }

  /** The enclave has become smaller, and so has its quorum. */
  needOnly(needed: number): void {
    this.#needed = Math.min(needed, this.#needed);
    if (this.#acked.length >= this.#needed) this.settle(true);
  }

  /** A member lost the copy that it had acknowledged. */
  revoke(memberId: string): void {
    const at = this.#acked.indexOf(memberId);
    if (at < 0) return;
    this.#acked.splice(at, 1);
    this.lose(memberId);
  }

  /** A member cannot acknowledge any more. The write is settled where the others cannot make the quorum. */
  lose(memberId: string): void {
    if (!this.#lost.includes(memberId)) this.#lost.push(memberId);
    const hopeful = this.#asked?.filter((id) => !this.#acked.includes(id) && !this.#lost.includes(id));
    if (hopeful !== undefined && this.#acked.length + hopeful.length < this.#needed) this.settle(false);
  }

  /** It is over, with a quorum or without. Only the first call counts. */
  settle(reached: boolean): void {
    const onSettled = this.#onSettled;
    // The write is on its way to further members for a while, and is not to keep alive whoever waited.
    this.#onSettled = undefined;
    onSettled?.(reached);
  }
}

/** How many writes waited for their quorum when a member was removed, and how many were answered at once. */
export interface Verdict {
  readonly memberId: string;
  readonly waited: number;
  readonly answered: number;
}

/** Most writes that wait for their quorum at a time. */
export const MAX_PENDING_WRITES = 10_000;

export interface WriterOptions {
  /** Copies wanted of every value. */
  readonly replication: number;
  /** How long a write waits for its quorum, in milliseconds; 0 = not at all. It is sent to the members all the same. */
  readonly writeTimeoutMs: number;
}

/**
 * - `quorum`: a majority of the replicas hold the value.
 * - `pending`: this node holds it. The quorum was not reached in time, or cannot be.
 * - `full`: the store has no capacity for it; nothing was written.
 * - `overloaded`: too many writes are waiting; nothing was written.
 */
export type WriteOutcome = 'quorum' | 'pending' | 'full' | 'overloaded';

/** @param entry what was written; `undefined` where nothing was */
export type OnWritten = (outcome: WriteOutcome, entry: Entry | undefined) => void;

/** How one attempt to write ended. */
type OnAttempt = (outcome: WriteOutcome, entry: Entry | undefined, remark?: Remark) => void;

/** A client's write. */
interface Value {
  readonly key: string;
  readonly bytes: Uint8Array;
  readonly ttlSeconds: number;
}

/**
 * Writes in this node's own name: stores, sends to the enclave, and counts the ACKs of distinct members. If an ACK has a
 * `Remark`, the write is confirmed before the client is answered.
 */
export class Writer {
  readonly #clock: ClusterClock;
  readonly #log: Log;
  readonly #options: WriterOptions;
  readonly #peers: Peers;
  readonly #applier: Applier;
  readonly #repair: Repair;
  readonly #spreader: Spreader;
  readonly #belonging: Pick<Belonging, 'arrival' | 'mayBeAlone'>;
  readonly #decisions: Pick<ConditionalWriter, 'lineage'>;
  /** Bounded by `MAX_PENDING_WRITES`. */
  readonly #pending: Deadlines<PendingWrite>;
  /** Those of them that older members are sent too, who acknowledge by the id of the write. */
  readonly #byId = new Map<string, PendingWrite>();
  #known: Known | undefined;
  /** Writes that wait until this node has met others, or for their confirmation. Bounded by `MAX_PENDING_WRITES`. */
  #held = 0;
  #verdict: Verdict | undefined;
  #uplink: Uplink | undefined;
  readonly #outcomes: Readonly<Record<WriteOutcome, Counter>>;
  readonly #repeated: Counter;

  /** @param belonging knows whether others are there: without them this node's own copy is no quorum */
  constructor(
    ports: Pick<GossipPorts, 'clock' | 'log' | 'metrics'>,
    options: WriterOptions,
    peers: Peers,
    applier: Applier,
    repair: Repair,
    spreader: Spreader,
    belonging: Pick<Belonging, 'arrival' | 'mayBeAlone'>,
    decisions: Pick<ConditionalWriter, 'lineage'>,
  ) {
    this.#decisions = decisions;
    this.#clock = ports.clock;
    this.#log = ports.log;
    this.#options = options;
    this.#peers = peers;
    this.#applier = applier;
    this.#repair = repair;
    this.#spreader = spreader;
    this.#belonging = belonging;
    this.#pending = new Deadlines(ports.clock, options.writeTimeoutMs, (write) => write.settle(false));
    const outcome = (name: WriteOutcome) =>
      ports.metrics.counter('repram_writes_total', 'Writes of clients, by outcome.', { outcome: name });
    this.#outcomes = {
      quorum: outcome('quorum'),
      pending: outcome('pending'),
      full: outcome('full'),
      overloaded: outcome('overloaded'),
    };
    this.#repeated = ports.metrics.counter(
      'repram_writes_rewritten_total',
      'Writes repeated under a new version, because a conditional write or a clock that was behind would have lost them.',
    );
    ports.metrics.gauge('repram_writes_pending', 'Writes waiting for their quorum.', () => this.#pending.size);
    peers.members.subscribe((event) => this.#memberChanged(event));
  }

  /** What became of the writes that waited when a member was removed; `undefined` unless it was the last one. */
  verdictAfter(memberId: string): Verdict | undefined {
    return this.#verdict?.memberId === memberId ? this.#verdict : undefined;
  }

  /** This node is no member any more. From now on its writes reach the members through the uplink. */
  goThrough(uplink: Uplink): void {
    this.#uplink = uplink;
  }

  /**
   * Sends what voters have decided to all replicas.
   *
   * @param isOnlyCopy the decision would end with the only voter. The promise then resolves once a quorum holds it, or doesn't answer
   */
  spread(entry: Entry, isOnlyCopy: boolean): Promise<unknown> | undefined {
    const { key, bytes, ttlSeconds, version } = entry;
    const put = this.#peers.composer.put(key, bytes, ttlSeconds, version);
    const message = { ...put, ageMs: Math.max(0, this.#clock.nowMs() - entry.createdMs) };
    if (this.#applier.apply(entry) === 'stored') this.#applier.writes.add(message);
    if (isOnlyCopy && this.#enclave.voters.length > 0) {
      return within(this.#clock, new Promise((resolve) => this.#replicate(message, resolve)), VOTE_TIMEOUT_MS);
    }
    this.#spreader.announce(message);
    return undefined;
  }

  /** As `begin`, for those who write now and then. Never rejects. */
  write(key: string, bytes: Uint8Array, ttlSeconds: number): Promise<WriteOutcome> {
    return new Promise((resolve) => this.begin(key, bytes, ttlSeconds, resolve));
  }

  /**
   * Writes one value. Nobody may write over `bytes` from now on, which may be part of something longer. `ttlSeconds` is
   * clamped.
   *
   * @param onDone called once, which may be before this returns
   */
  begin(key: string, bytes: Uint8Array, ttlSeconds: number, onDone: OnWritten): void {
    const done: OnWritten = (outcome, entry) => {
      this.#outcomes[outcome].inc();
      try {
        onDone(outcome, entry);
      } catch (error) {
        // Other writes are being settled at the same time.
        this.#log.error('what follows a write failed', faultOf(error));
      }
    };
    if (this.#pending.size + this.#held >= MAX_PENDING_WRITES) return done('overloaded', undefined);
    if (this.#uplink?.hasCapacity === false) return done('overloaded', undefined);
    const value = { key, bytes, ttlSeconds };
    const onAttempt: OnAttempt = (outcome, entry, remark) => {
      if (outcome === 'quorum' && entry !== undefined && remark !== undefined)
        void this.#confirm(value, entry, remark, done);
      else done(outcome, entry);
    };
    const arrival = this.#belonging.arrival(this.#options.writeTimeoutMs);
    if (arrival === undefined) return this.#write(value, onAttempt);
    this.#held++;
    void arrival.then(() => {
      this.#held--;
      this.#write(value, onAttempt);
    });
  }

  /**
   * Counts an acknowledgement of a verified member of the enclave. Unverified members are not among the replicas of the
   * quorum, so their copies do not count.
   */
  receiveAck(message: AckMessage): void {
    const { self, members } = this.#peers;
    const member = members.get(message.from);
    if (member === undefined || isGone(member) || member.enclave !== self.enclave) return;
    members.heard(member.id);
    if (!countsForQuorum(member)) return;
    this.#byId.get(message.messageId)?.ack(member.id);
  }

  /**
   * A member that restarted lost its copies, and one that is gone acknowledges nothing: pending writes are judged
   * anew. They need less only where an operator has removed the member: one that leaves hands over what it holds, and
   * may not have had the write.
   */
  #memberChanged(event: MemberEvent): void {
    const { kind, member } = event;
    const isBack = kind === 'restarted' || kind === 'moved' || kind === 'returned';
    const isRestarted = isBack && isAnotherProcess(event);
    const isLost = kind === 'evicted' || kind === 'left' || kind === 'removed';
    const { members } = this.#peers;
    const needed = quorumSize(members.replicaCount(), this.#options.replication) - members.ownCopies;
    const waited = this.#pending.size;
    for (const write of this.#pending.items()) {
      if (kind === 'removed') write.needOnly(needed);
      if (isRestarted) write.revoke(member.id);
      if (isLost) write.lose(member.id);
    }
    if (kind === 'removed') this.#verdict = { memberId: member.id, waited, answered: waited - this.#pending.size };
  }

  /** The client gets `pending` if the write isn't confirmed within the write timeout. */
  async #confirm(value: Value, entry: Entry, remark: Remark, done: OnWritten): Promise<void> {
    const deadlineMs = entry.createdMs + this.#options.writeTimeoutMs;
    const standing = this.#repeatIfLost(value, entry, remark, deadlineMs);
    this.#held++;
    const confirmed = await within(this.#clock, standing, deadlineMs - this.#clock.nowMs());
    done(confirmed === undefined ? 'pending' : 'quorum', confirmed ?? entry);
    await standing;
    this.#held--;
  }

  /** Returns the entry of the attempt that stands, or `undefined` if none is known to. */
  async #repeatIfLost(value: Value, entry: Entry, remark: Remark, deadlineMs: number): Promise<Entry | undefined> {
    const fate = await fateOf(this.#clock, entry, remark, (key) => this.#decisions.lineage(key));
    if (fate === 'stands') return entry;
    if (fate === 'unknown' || this.#clock.nowMs() >= deadlineMs || this.#uplink?.hasCapacity === false)
      return undefined;
    this.#repeated.inc();
    return new Promise((resolve) => {
      this.#write(value, (outcome, next, nextRemark) => {
        if (outcome !== 'quorum' || next === undefined) resolve(undefined);
        else resolve(nextRemark === undefined ? next : this.#repeatIfLost(value, next, nextRemark, deadlineMs));
      });
    });
  }

  #write({ key, bytes, ttlSeconds }: Value, done: OnAttempt): void {
    const { self, composer } = this.#peers;
    const entry = this.#applier.create(self.id, key, bytes, ttlSeconds);
    if (entry === undefined) return done('full', undefined);
    // What goes through the uplink is kept until a quorum is known to hold it.
    const data = this.#uplink === undefined ? bytes : new Uint8Array(bytes);
    const message = composer.put(key, data, entry.ttlSeconds, entry.version);
    this.#applier.writes.add(message);
    if (this.#uplink === undefined)
      return this.#replicate(message, (reached, remark) => done(reached ? 'quorum' : 'pending', entry, remark));
    let remarks: Remark | undefined;
    const onRemark = (remark: Remark): void => {
      remarks = bothRemarks(remarks, remark);
    };
    void this.#uplink.write(message, entry, onRemark).then((outcome) => done(outcome, entry, remarks));
  }

  /** Sends the write to the enclave and waits for the quorum. Unverified members are neither counted nor waited for. */
  #replicate(message: PutMessage, onSettled: (reached: boolean, remark?: Remark) => void): void {
    const { members } = this.#peers;
    const { voters, newcomers, hasOlder } = this.#enclave;
    const needed = quorumSize(members.replicaCount(), this.#options.replication) - members.ownCopies;
    for (const member of newcomers) this.#repair.missed(member, message.key);
    if (needed === 0 || voters.length < needed) {
      this.#spreader.begin({ message }, needed);
      return onSettled(needed === 0 && this.#belonging.mayBeAlone);
    }
    const write: PendingWrite = new PendingWrite(needed, forwards(voters.length) ? undefined : voters, (reached) => {
      this.#pending.delete(deadline);
      if (hasOlder) this.#byId.delete(message.messageId);
      onSettled(reached, write.remark);
    });
    const deadline = this.#pending.add(write);
    if (hasOlder) this.#byId.set(message.messageId, write);
    this.#spreader.begin({ message, waiter: write }, needed);
  }

  /** What a write needs to know of the members, until they change. */
  get #enclave(): Known {
    const peers = this.#peers.members.enclavePeers();
    if (this.#known?.peers !== peers) {
      this.#known = {
        peers,
        voters: peers.filter(countsForQuorum).map(({ id }) => id),
        newcomers: forwards(peers.length) ? [] : peers.filter((member) => !member.verified && member.failedProbes > 0),
        hasOlder: peers.some((member) => !spreads(member)),
      };
    }
    return this.#known;
  }
}

interface Known {
  readonly peers: readonly Member[];
  /** Ids of those whose copies count. */
  readonly voters: readonly string[];
  /** Those that have just joined and have not answered yet: they get the write once they answer. */
  readonly newcomers: readonly Member[];
  readonly hasOlder: boolean;
}
