import type { Entry } from '../../basics/entry.js';
import { faultOf } from '../../basics/error.js';
import { textBytes } from '../../basics/text.js';
import { compareVersions } from '../../basics/version.js';
import type { Formation } from '../../formation/formation.js';
import { countsForQuorum, type Member, type MemberEvent, supports } from '../../peers/member.js';
import type { Peers } from '../../peers/peers.js';
import { forwards } from '../../peers/quorum.js';
import { isUp } from '../../peers/voter-table.js';
import { type Budgets, budgetsOf } from '../../ports/budgets.js';
import type { ClusterClock, Restamp } from '../../ports/cluster-clock.js';
import type { GossipPorts } from '../../ports/gossip-ports.js';
import { counters, countersBy, type Log } from '../../ports/ports.js';
import { Deadlines, within } from '../../ports/timers.js';
import type { Lineage, Uplink } from '../../ports/uplink.js';
import type { PutMessage } from '../../wire/message.js';
import { bothRemarks, type Remark } from '../../wire/remarks.js';
import { MIN_FORMER, VOTE_TIMEOUT_MS } from '../../wire/votes.js';
import { LARGE_VALUE_BYTES } from '../repair/arrivals.js';
import type { Repair } from '../repair/repair.js';
import type { OutgoingWrite } from './outgoing-write.js';
import { PendingWrite, type WriteContext } from './pending-write.js';
import type { Applier } from './receiver.js';
import { RootAnswers } from './root-answers.js';
import type { Spreader } from './spreader.js';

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
  /** How long a write waits for its quorum. With 0 it doesn't wait, but is still sent to the members. */
  readonly writeTimeoutMs: number;
}

/**
 * - `quorum`: the value has its quorum (see `Quorums`).
 * - `pending`: this node has the value, but a quorum wasn't reached in time or is impossible.
 * - `full`: the store has no room. Nothing was written.
 * - `overloaded`: too many writes, or too many bytes, are pending. Nothing was written.
 * - `late`: the deadline passed before the write took effect. The client should send it again.
 */
export type WriteOutcome = 'quorum' | 'pending' | 'full' | 'overloaded' | 'late';

/** @param entry the stored entry, or `undefined` if nothing was written */
export type OnWritten = (outcome: WriteOutcome, entry: Entry | undefined) => void;

/** Receives the result of one write attempt. */
type OnAttempt = (outcome: WriteOutcome, entry: Entry | undefined, remark?: Remark) => void;

/** A client's write. */
interface Value {
  readonly key: string;
  readonly bytes: Uint8Array;
  readonly ttlSeconds: number;
  readonly untilMs: number | undefined;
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
  readonly #context: WriteContext;
  readonly #applier: Applier;
  readonly #repair: Repair;
  readonly #spreader: Spreader;
  readonly #formation: Pick<Formation, 'arrival' | 'mayBeAlone'>;
  readonly #decisions: { readonly lineage: Lineage };
  /** The writes that are waiting for a quorum. Bounded by `MAX_PENDING_WRITES`. */
  readonly #pending: Deadlines<SentWrite>;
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

  /** @param formation decides whether this node's own copy may count as a quorum */
  constructor(
    ports: Pick<GossipPorts, 'clock' | 'log' | 'metrics' | 'budgets'>,
    options: WriterOptions,
    context: WriteContext,
    applier: Applier,
    repair: Repair,
    spreader: Spreader,
    formation: Pick<Formation, 'arrival' | 'mayBeAlone'>,
    decisions: { readonly lineage: Lineage },
  ) {
    const { peers } = context;
    this.#context = context;
    this.#decisions = decisions;
    this.#clock = ports.clock;
    this.#log = ports.log;
    this.#options = options;
    this.#peers = peers;
    this.#applier = applier;
    this.#repair = repair;
    this.#spreader = spreader;
    this.#formation = formation;
    this.#values = new PendingValues(ports);
    this.#pending = new Deadlines(ports.clock, options.writeTimeoutMs, ({ waiter }) => waiter.settle(false));
    this.#outcomes = countersBy(ports.metrics, {
      name: 'repram_writes_total',
      help: 'Client writes, by outcome.',
      label: 'outcome',
      values: ['quorum', 'pending', 'full', 'overloaded', 'late'],
    });
    this.#counters = counters(ports.metrics, {
      repram_writes_rewritten_total:
        'Writes repeated under a new version because a conditional write or a lagging clock would have discarded them.',
    });
    ports.metrics.gauge('repram_writes_pending', 'Writes waiting for a quorum.', () => this.#pending.size);
    peers.members.subscribe((event) => this.#memberChanged(event));
    peers.voters.changes.subscribe(() => this.#listChanged());
  }

  /** Reports how removing this member affected the pending writes. Only the most recent removal is recorded. */
  verdictAfter(memberId: string): AckTally | undefined {
    return this.#verdict?.memberId === memberId ? this.#verdict : undefined;
  }

  /** Routes all further writes through the uplink. Called when this node changes its role. */
  goThrough(uplink: Uplink | undefined): void {
    this.#uplink = uplink;
  }

  /** Stores a decision of the voters, and returns it as a write. */
  keep(entry: Entry): PutMessage {
    const { key, bytes, ttlSeconds, version } = entry;
    const put = this.#peers.composer.put(key, bytes, ttlSeconds, version);
    const message = Object.assign(put, { ageMs: Math.max(0, this.#clock.nowMs() - entry.createdMs) });
    if (this.#applier.holds(message) || this.#applier.apply(entry) === 'stored') this.#applier.writes.add(message);
    return message;
  }

  /** Sends a decision to the replicas that lack it. */
  announce(message: PutMessage, lacks: (id: string) => boolean): void {
    this.#spreader.announce(message, lacks);
  }

  /** Stores an entry that other members are waiting for, and sends it at once. Nobody waits for a quorum. */
  rush(entry: Entry, waits: (id: string) => boolean, isNew: boolean): void {
    this.#spreader.rush(this.keep(entry), waits, isNew);
  }

  /** Sends a decision to all replicas. If there are any, the promise resolves when a quorum has it, or on failure. */
  spread(message: PutMessage): Promise<unknown> | undefined {
    if (this.#enclave.copies.length === 0) return void this.announce(message, () => true);
    return within(this.#clock, new Promise((resolve) => this.#replicate(message, resolve)), VOTE_TIMEOUT_MS);
  }

  /** Promise version of `begin`, for callers off the hot path. Never rejects. */
  write(key: string, bytes: Uint8Array, ttlSeconds: number): Promise<WriteOutcome> {
    return new Promise((resolve) => this.begin(key, bytes, ttlSeconds, resolve));
  }

  /**
   * Writes one value. The caller must not modify `bytes` afterwards. `bytes` may be a view of a larger buffer.
   * `ttlSeconds` is cut to this node's maximum. The caller applies any minimum.
   *
   * @param onDone called once, possibly synchronously
   * @param untilMs the write gets no version after this cluster time
   */
  begin(key: string, bytes: Uint8Array, ttlSeconds: number, onDone: OnWritten, untilMs?: number): void {
    const totalBytes = textBytes(key) + bytes.byteLength;
    const hasRoom = this.#values.take(totalBytes, bytes.byteLength);
    let takenBytes = hasRoom ? totalBytes : 0;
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
      this.#begin({ key, bytes, ttlSeconds, untilMs }, done);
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
    const arrival = this.#formation.arrival(this.#options.writeTimeoutMs);
    if (arrival === undefined) return this.#write(value, onAttempt);
    this.#held++;
    void arrival.then(() => {
      this.#held--;
      this.#write(value, onAttempt);
    });
  }

  #memberChanged(event: MemberEvent): void {
    const waited = this.#pending.size;
    for (const write of this.#pending.items()) {
      write.waiter.memberChanged(event);
      if (event.kind === 'verified') this.#spreader.askAgain(write, event.member);
    }
    if (event.kind !== 'removed') return;
    this.#verdict = { memberId: event.member.id, waited, answered: waited - this.#pending.size };
  }

  /** The ACKs so far may be a majority of the new list. If they aren't, its other voters are asked. */
  #listChanged(): void {
    for (const write of this.#pending.items()) {
      if (write.waiter.isReached) write.waiter.settle(true);
      else this.#spreader.askVoters(write);
    }
  }

  /**
   * Confirms that a write with a remark wasn't lost. The client gets `pending` if that takes longer than the write
   * timeout.
   */
  async #confirm(value: Value, entry: Entry, remark: Remark, done: OnWritten): Promise<void> {
    const deadlineMs = entry.createdMs + this.#options.writeTimeoutMs;
    const repeating = this.#repeatIfLost(value, entry, remark, deadlineMs);
    this.#held++;
    const confirmed = await within(this.#clock, repeating, deadlineMs - this.#clock.nowMs());
    if (confirmed === 'late') done('late', undefined);
    else done(confirmed === undefined ? 'pending' : 'quorum', confirmed ?? entry);
    await repeating;
    this.#held--;
  }

  /** Repeats the write if it was lost. Returns the entry that took effect, or `undefined` if the outcome is unknown. */
  async #repeatIfLost(
    value: Value,
    entry: Entry,
    remark: Remark,
    deadlineMs: number,
  ): Promise<Entry | 'late' | undefined> {
    const fate = await fateOf(this.#clock, entry, remark, (key) => this.#decisions.lineage(key));
    if (fate === 'stands') return entry;
    if (fate === 'unknown' || this.#clock.nowMs() >= deadlineMs || this.#uplink?.hasCapacity === false)
      return undefined;
    this.#counters.repram_writes_rewritten_total.inc();
    return new Promise((resolve) => {
      this.#write(value, (outcome, next, nextRemark) => {
        if (outcome === 'late') resolve(outcome);
        else if (outcome !== 'quorum' || next === undefined) resolve(undefined);
        else resolve(nextRemark === undefined ? next : this.#repeatIfLost(value, next, nextRemark, deadlineMs));
      });
    });
  }

  #write(value: Value, done: OnAttempt): void {
    const { key, bytes, ttlSeconds, untilMs } = value;
    const { self, composer, members } = this.#peers;
    if (members.isNonVoting && this.#uplink === undefined && this.#writeToRoots(value, done)) return;
    const entry = this.#applier.create(self.id, key, bytes, ttlSeconds, untilMs);
    if (entry === 'late') return done(entry, undefined);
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
    const { restamp } = this.#clock;
    void this.#uplink
      .write(message, entry, onRemark)
      .then((outcome) => done(outcome, this.#corrected(entry, restamp), remarks));
  }

  /**
   * Restamps the entry if the clock was set back while its write was waiting.
   *
   * @param before the clock's `restamp` when the entry was created
   */
  #corrected(entry: Entry, before: Restamp | undefined): Entry {
    const { restamp } = this.#clock;
    return restamp === undefined || restamp === before ? entry : { ...entry, version: restamp(entry.version) };
  }

  /**
   * Sends a non-voting volunteer's write to the roots first, and stores it unless they are full. Returns false if the
   * write must take the normal path, because the roots can't give it a quorum or this node is nearly full.
   */
  #writeToRoots({ key, bytes, ttlSeconds, untilMs }: Value, done: OnAttempt): boolean {
    const { self, composer, members, voters } = this.#peers;
    const roots = members.votingPeers().filter((member) => countsForQuorum(member) && supports(member, 'lists'));
    if (voters.isMixed || !voters.hasVoters || roots.length < this.#context.quorums.copies) return false;
    const entry = this.#applier.draft(self.id, key, bytes, ttlSeconds, untilMs);
    if (entry === undefined || entry === 'late') return false;
    const message = composer.put(key, bytes, entry.ttlSeconds, entry.version);
    const ids = roots.map(({ id }) => id);
    const { restamp } = this.#clock;
    const onSettled = (reached: boolean): void => {
      this.#pending.delete(deadline);
      if (answers.isRefused) return done('full', undefined);
      // With a quorum, the roots have accepted the original version.
      const kept = reached ? entry : this.#corrected(entry, restamp);
      this.#spreader.announce(this.keep(kept), (id) => !ids.includes(id));
      done(reached ? 'quorum' : 'pending', kept, waiter.remark);
    };
    const waiter: PendingWrite = new PendingWrite(this.#context, ids, onSettled, false);
    const answers: RootAnswers = new RootAnswers(this.#clock, this.#spreader, message, waiter, roots);
    const deadline = this.#pending.add({ message, waiter, asked: [...ids] });
    answers.send();
    return true;
  }

  /** Sends the write to the enclave and waits for the quorum. Unverified members count only if they are voters. */
  #replicate(message: PutMessage, onSettled: (reached: boolean, remark?: Remark) => void): void {
    const { copies, newcomers } = this.#enclave;
    for (const member of newcomers) this.#repair.missed(member, message.key);
    const waiter: PendingWrite = new PendingWrite(
      this.#context,
      forwards(copies.length) || this.#peers.voters.unverified.some(isUp) ? undefined : copies,
      (reached) => {
        this.#pending.delete(deadline);
        onSettled(reached, waiter.remark);
      },
    );
    const { isReached } = waiter;
    if (isReached || !waiter.isPossible) {
      this.#spreader.begin({ message });
      return onSettled(isReached && this.#formation.mayBeAlone);
    }
    const write = { message, waiter };
    const deadline = this.#pending.add(write);
    this.#spreader.begin(write);
  }

  /** Member data needed for each write, cached until the membership changes. */
  get #enclave(): WritePeers {
    const peers = this.#peers.members.enclavePeers();
    if (this.#known?.peers !== peers) {
      this.#known = {
        peers,
        copies: peers.filter(countsForQuorum).map(({ id }) => id),
        newcomers: forwards(peers.length) ? [] : peers.filter((member) => !member.verified && member.strikes > 0),
      };
    }
    return this.#known;
  }
}

type SentWrite = OutgoingWrite & { readonly waiter: PendingWrite };

interface WritePeers {
  readonly peers: readonly Member[];
  /** Ids of the members whose copies count towards a quorum. */
  readonly copies: readonly string[];
  /** Members that have just joined and haven't answered yet. Repair sends them the write once they do. */
  readonly newcomers: readonly Member[];
}

/** Large values are admitted only up to this share of the budget, so that they can't block small writes. */
const LARGE_SHARE = 3 / 4;

/**
 * Limits the bytes of the client writes that haven't been answered yet. Such a write keeps its key, its value and an
 * encoded copy in memory, even if the key has been overwritten since.
 */
export class PendingValues {
  readonly #maxBytes: number;
  #bytes = 0;

  constructor(ports: { readonly budgets?: Budgets | undefined }) {
    this.#maxBytes = budgetsOf(ports).writes;
  }

  /**
   * Returns true if a write of this size fits. The caller must then call `release` once the write is answered.
   *
   * @param valueBytes the part of `bytes` that is the value
   */
  take(bytes: number, valueBytes: number = bytes): boolean {
    const fits = this.#bytes + bytes <= this.#maxBytes * (valueBytes > LARGE_VALUE_BYTES ? LARGE_SHARE : 1);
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
  const lineage = remark.isOvertaken || wasBehind ? await lineageOf(key) : [];
  if (lineage === undefined) return 'unknown';
  // A conditional write saw this write and replaced it. Repeating the write would bring the old value back.
  if (lineage.some((each) => compareVersions(each, version) === 0)) return 'stands';
  const later = lineage.filter((each) => compareVersions(each, version) > 0);
  if (later[0] === undefined) return wasBehind ? 'lost' : 'stands';
  clock.follow(later[0]);
  return later.length === lineage.length && later.length > MIN_FORMER ? 'unknown' : 'lost';
}
