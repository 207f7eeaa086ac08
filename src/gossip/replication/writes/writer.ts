import type { Belonging } from '../../belonging/belonging.js';
import type { ClusterClock } from '../../cluster-clock.js';
import { faultOf } from '../../error.js';
import { countsForQuorum, isAnotherProcess, type Member, type MemberEvent } from '../../membership/member.js';
import type { Peers } from '../../peers.js';
import { type Budgets, budgetsOf } from '../../ports/budgets.js';
import type { GossipPorts } from '../../ports/gossip-ports.js';
import { counters, countersBy, type Log, type Uplink } from '../../ports/ports.js';
import type { Entry } from '../../ports/store.js';
import { Deadlines, within } from '../../timers.js';
import { compareVersions, type Version } from '../../version.js';
import type { ConditionalWriter } from '../../voting/conditional-writer.js';
import { VOTE_TIMEOUT_MS } from '../../voting/polls.js';
import { MAX_FORMER } from '../../voting/register.js';
import type { PutMessage } from '../../wire/message.js';
import { forwards, quorumSize } from '../quorum.js';
import { LARGE_VALUE_BYTES } from '../repair/arrivals.js';
import type { Repair } from '../repair/repair.js';
import { type Applier, bothRemarks, type Remark } from './receiver.js';
import type { AckWaiter, Spreader } from './spreader.js';

/**
 * A write waiting for its quorum. Counts the distinct members that have acknowledged it. It uses arrays because only a
 * few members acknowledge a write, and allocating sets would dominate the cost.
 */
export class PendingWrite implements AckWaiter {
  /** The members' remarks so far, combined. */
  remark: Remark | undefined;
  onEnd: (() => void) | undefined;
  /** Number of ACKs needed in addition to the writer's own copy. */
  #needed: number;
  #onSettled: ((reached: boolean) => void) | undefined;
  /** Ids of the members that have acknowledged. Bounded by the size of the enclave. */
  readonly #acked: string[] = [];
  /**
   * The members that can acknowledge the write. `undefined` if the write is forwarded, since any member may then
   * acknowledge it.
   */
  readonly #asked: readonly string[] | undefined;
  /** Members that can no longer acknowledge the write. */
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

  /** Records a member's reply. An ACK counts only if the member is verified and isn't a learner. */
  settled(member: Member, isTaken: boolean, remark?: Remark): void {
    this.remark = bothRemarks(this.remark, remark);
    if (!isTaken) this.lose(member.id);
    else if (countsForQuorum(member)) this.ack(member.id);
  }

  /** Counts a member's ACK. Duplicates are ignored. */
  ack(memberId: string): void {
    if (!this.#acked.includes(memberId)) this.#acked.push(memberId);
    if (this.#acked.length >= this.#needed) this.settle(true);
  }

  /** Lowers the quorum after the enclave has shrunk. */
  needOnly(needed: number): void {
    this.#needed = Math.min(needed, this.#needed);
    if (this.#acked.length >= this.#needed) this.settle(true);
  }

  /** Withdraws the ACK of a member that has lost its copy. */
  revoke(memberId: string): void {
    const at = this.#acked.indexOf(memberId);
    if (at < 0) return;
    this.#acked.splice(at, 1);
    this.lose(memberId);
  }

  /** Records that a member can no longer acknowledge. Fails the write if the remaining members can't make a quorum. */
  lose(memberId: string): void {
    if (!this.#lost.includes(memberId)) this.#lost.push(memberId);
    const hopeful = this.#asked?.filter((id) => !this.#acked.includes(id) && !this.#lost.includes(id));
    if (hopeful !== undefined && this.#acked.length + hopeful.length < this.#needed) this.settle(false);
  }

  /** Finishes the write, with or without a quorum. Only the first call has an effect. */
  settle(reached: boolean): void {
    const onSettled = this.#onSettled;
    // The write stays queued for other members for a while. Drop the callback so that the client's request can be
    // garbage collected.
    this.#onSettled = undefined;
    if (onSettled === undefined) return;
    this.onEnd?.();
    onSettled(reached);
  }
}

/**
 * The effect of removing a member: `waited` writes were waiting for a quorum, and `answered` of them finished as a
 * result.
 */
export interface AckTally {
  readonly memberId: string;
  readonly waited: number;
  readonly answered: number;
}

/** Maximum number of writes that can be waiting for a quorum. */
export const MAX_PENDING_WRITES = 10_000;

export interface WriterOptions {
  /** The configured number of copies of each value. */
  readonly replication: number;
  /** How long a write waits for its quorum. With 0 it doesn't wait, but is still sent to the members. */
  readonly writeTimeoutMs: number;
}

/**
 * - `quorum`: a majority of the replicas has the value.
 * - `pending`: this node has the value, but a quorum wasn't reached in time or is impossible.
 * - `full`: the store has no room. Nothing was written.
 * - `overloaded`: too many writes, or too many bytes, are pending. Nothing was written.
 */
export type WriteOutcome = 'quorum' | 'pending' | 'full' | 'overloaded';

/** @param entry the stored entry, or `undefined` if nothing was written */
export type OnWritten = (outcome: WriteOutcome, entry: Entry | undefined) => void;

/** Receives the result of one write attempt. */
type OnAttempt = (outcome: WriteOutcome, entry: Entry | undefined, remark?: Remark) => void;

/** A client's write. */
interface Value {
  readonly key: string;
  readonly bytes: Uint8Array;
  readonly ttlSeconds: number;
}

/**
 * Coordinates clients' writes. It stores the value locally, passes it to `Spreader` (or the uplink, on a transient),
 * and counts ACKs from distinct members until there is a quorum. If an ACK has a `Remark`, it confirms that the write
 * wasn't lost before answering the client.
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
  /** The writes that are waiting for a quorum. Bounded by `MAX_PENDING_WRITES`. */
  readonly #pending: Deadlines<PendingWrite>;
  readonly #values: PendingValues;
  #known: WritePeers | undefined;
  /**
   * Number of writes that are waiting for this node to find its peers, or are being checked for loss. Bounded by
   * `MAX_PENDING_WRITES`.
   */
  #held = 0;
  #verdict: AckTally | undefined;
  #uplink: Uplink | undefined;
  readonly #outcomes;
  readonly #counters;

  /** @param belonging decides whether this node's own copy may count as a quorum */
  constructor(
    ports: Pick<GossipPorts, 'clock' | 'log' | 'metrics' | 'budgets'>,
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
    this.#values = new PendingValues(ports);
    this.#pending = new Deadlines(ports.clock, options.writeTimeoutMs, (write) => write.settle(false));
    this.#outcomes = countersBy(ports.metrics, {
      name: 'repram_writes_total',
      help: 'Client writes, by outcome.',
      label: 'outcome',
      values: ['quorum', 'pending', 'full', 'overloaded'],
    });
    this.#counters = counters(ports.metrics, {
      repram_writes_rewritten_total:
        'Writes repeated under a new version because a conditional write or a lagging clock would have discarded them.',
    });
    ports.metrics.gauge('repram_writes_pending', 'Writes waiting for a quorum.', () => this.#pending.size);
    peers.members.subscribe((event) => this.#memberChanged(event));
  }

  /** Reports how removing this member affected the pending writes. Only the most recent removal is recorded. */
  verdictAfter(memberId: string): AckTally | undefined {
    return this.#verdict?.memberId === memberId ? this.#verdict : undefined;
  }

  /** Routes all further writes through the uplink. Called when this node stops being a member. */
  goThrough(uplink: Uplink): void {
    this.#uplink = uplink;
  }

  /**
   * Sends a decision of the voters to all replicas.
   *
   * @param isOnlyCopy true if there is only one voter, so the decision would be lost with it. The returned promise then
   * resolves when a quorum has the entry, or on failure or timeout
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

  /** Promise version of `begin`, for callers off the hot path. Never rejects. */
  write(key: string, bytes: Uint8Array, ttlSeconds: number): Promise<WriteOutcome> {
    return new Promise((resolve) => this.begin(key, bytes, ttlSeconds, resolve));
  }

  /**
   * Writes one value. The caller must not modify `bytes` afterwards. `bytes` may be a view of a larger buffer.
   * `ttlSeconds` is clamped to the allowed range.
   *
   * @param onDone called once, possibly synchronously
   */
  begin(key: string, bytes: Uint8Array, ttlSeconds: number, onDone: OnWritten): void {
    const hasRoom = this.#values.take(bytes.byteLength);
    let takenBytes = hasRoom ? bytes.byteLength : 0;
    const done: OnWritten = (outcome, entry) => {
      this.#values.release(takenBytes);
      takenBytes = 0;
      this.#outcomes[outcome].inc();
      try {
        onDone(outcome, entry);
      } catch (error) {
        // Don't let one callback stop the other writes that are completing in the same loop.
        this.#log.error('a write callback threw an error', faultOf(error));
      }
    };
    if (!hasRoom) return done('overloaded', undefined);
    try {
      this.#begin({ key, bytes, ttlSeconds }, done);
    } catch (error) {
      // A failed allocation must not use up the budget for good.
      this.#values.release(takenBytes);
      takenBytes = 0;
      throw error;
    }
  }

  #begin(value: Value, done: OnWritten): void {
    if (this.#pending.size + this.#held >= MAX_PENDING_WRITES) return done('overloaded', undefined);
    if (this.#uplink?.hasCapacity === false) return done('overloaded', undefined);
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
   * Updates the pending writes after a membership change. A restarted member has lost its copies, and a member that is
   * gone sends no ACKs. The quorum shrinks only if an operator removed the member. It doesn't shrink when a member
   * leaves, because that member's handover may not include the write.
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

  /**
   * Confirms that a write with a remark wasn't lost. The client gets `pending` if that takes longer than the write
   * timeout.
   */
  async #confirm(value: Value, entry: Entry, remark: Remark, done: OnWritten): Promise<void> {
    const deadlineMs = entry.createdMs + this.#options.writeTimeoutMs;
    const standing = this.#repeatIfLost(value, entry, remark, deadlineMs);
    this.#held++;
    const confirmed = await within(this.#clock, standing, deadlineMs - this.#clock.nowMs());
    done(confirmed === undefined ? 'pending' : 'quorum', confirmed ?? entry);
    await standing;
    this.#held--;
  }

  /** Repeats the write if it was lost. Returns the entry that took effect, or `undefined` if the outcome is unknown. */
  async #repeatIfLost(value: Value, entry: Entry, remark: Remark, deadlineMs: number): Promise<Entry | undefined> {
    const fate = await fateOf(this.#clock, entry, remark, (key) => this.#decisions.lineage(key));
    if (fate === 'stands') return entry;
    if (fate === 'unknown' || this.#clock.nowMs() >= deadlineMs || this.#uplink?.hasCapacity === false)
      return undefined;
    this.#counters.repram_writes_rewritten_total.inc();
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
    // Copy the bytes, because the uplink keeps the write until a quorum is known to have it.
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
    const { voters, newcomers } = this.#enclave;
    const needed = quorumSize(members.replicaCount(), this.#options.replication) - members.ownCopies;
    for (const member of newcomers) this.#repair.missed(member, message.key);
    if (needed === 0 || voters.length < needed) {
      this.#spreader.begin({ message }, needed);
      return onSettled(needed === 0 && this.#belonging.mayBeAlone);
    }
    const write: PendingWrite = new PendingWrite(needed, forwards(voters.length) ? undefined : voters, (reached) => {
      this.#pending.delete(deadline);
      onSettled(reached, write.remark);
    });
    const deadline = this.#pending.add(write);
    this.#spreader.begin({ message, waiter: write }, needed);
  }

  /** Member data needed for each write, cached until the membership changes. */
  get #enclave(): WritePeers {
    const peers = this.#peers.members.enclavePeers();
    if (this.#known?.peers !== peers) {
      this.#known = {
        peers,
        voters: peers.filter(countsForQuorum).map(({ id }) => id),
        newcomers: forwards(peers.length) ? [] : peers.filter((member) => !member.verified && member.strikes > 0),
      };
    }
    return this.#known;
  }
}

interface WritePeers {
  readonly peers: readonly Member[];
  /** Ids of the members whose copies count towards a quorum. */
  readonly voters: readonly string[];
  /** Members that have just joined and haven't answered yet. Repair sends them the write once they do. */
  readonly newcomers: readonly Member[];
}

/** Large values are admitted only up to this share of the budget, so that they can't block small writes. */
const LARGE_SHARE = 3 / 4;

/**
 * Limits the bytes of the client writes that haven't been answered yet. Such a write keeps its value and an encoded
 * copy in memory, even if the key has been overwritten since.
 */
export class PendingValues {
  readonly #maxBytes: number;
  #bytes = 0;

  constructor(ports: { readonly budgets?: Budgets | undefined }) {
    this.#maxBytes = budgetsOf(ports).writes;
  }

  /** Returns true if a value of this size fits. The caller must then call `release` once the write is answered. */
  take(bytes: number): boolean {
    const fits = this.#bytes + bytes <= this.#maxBytes * (bytes > LARGE_VALUE_BYTES ? LARGE_SHARE : 1);
    if (fits) this.#bytes += bytes;
    return fits;
  }

  release(bytes: number): void {
    this.#bytes -= bytes;
  }
}

/** Clock differences up to this size are ignored, because they may come from rounding to milliseconds. */
const ROUNDING_MS = 2;

/**
 * Returns the versions that the voters have decided for a key, newest first, or `undefined` if they can't be
 * determined.
 */
export type Lineage = (key: string) => Promise<readonly Version[] | undefined>;

/**
 * - `stands`: the write is correctly ordered.
 * - `lost`: the write must be repeated.
 * - `unknown`: the voters didn't answer, or their history no longer reaches back to the write.
 */
type Fate = 'stands' | 'lost' | 'unknown';

/**
 * Determines whether a write that was acknowledged with a remark was lost. Advances the clock past any version that
 * beat the write.
 */
async function fateOf(clock: ClusterClock, entry: Entry, remark: Remark, lineageOf: Lineage): Promise<Fate> {
  const { key, version, createdMs } = entry;
  const wasBehind = remark.clusterMs > version.ms + (clock.nowMs() - createdMs) + ROUNDING_MS;
  clock.follow({ ms: remark.clusterMs, logical: 0 });
  const lineage = remark.isOvertaken ? await lineageOf(key) : [];
  if (lineage === undefined) return 'unknown';
  // A conditional write saw this write and replaced it. Repeating the write would bring the old value back.
  if (lineage.some((each) => compareVersions(each, version) === 0)) return 'stands';
  const later = lineage.filter((each) => compareVersions(each, version) > 0);
  if (later[0] === undefined) return wasBehind ? 'lost' : 'stands';
  clock.follow(later[0]);
  return later.length > MAX_FORMER ? 'unknown' : 'lost';
}
