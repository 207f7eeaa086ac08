import type { Entry } from '../../basics/entry.js';
import type { Formation } from '../../formation/formation.js';
import { countsForQuorum, type Member, type MemberEvent, supports } from '../../peers/member.js';
import type { Peers } from '../../peers/peers.js';
import { forwards } from '../../peers/quorum.js';
import { isUp } from '../../peers/voter-table.js';
import type { ClusterClock, Restamp } from '../../ports/cluster-clock.js';
import type { GossipPorts } from '../../ports/gossip-ports.js';
import { Deadlines, within } from '../../ports/timers.js';
import type { PutMessage } from '../../wire/message.js';
import type { Remark } from '../../wire/remarks.js';
import { VOTE_TIMEOUT_MS } from '../../wire/votes.js';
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

/** Receives the result of one write attempt. */
export type OnAttempt = (outcome: WriteOutcome, entry: Entry | undefined, remark?: Remark) => void;

/** A client's write. */
export interface PlainValue {
  readonly key: string;
  readonly bytes: Uint8Array;
  readonly ttlSeconds: number;
  readonly untilMs: number | undefined;
}

/**
 * Replicates a member's writes. It stores the value locally, passes it to `Spreader`, and counts ACKs from distinct
 * members until there is a quorum.
 */
export class Writer {
  readonly #clock: ClusterClock;
  readonly #peers: Peers;
  readonly #context: WriteContext;
  readonly #applier: Applier;
  readonly #repair: Repair;
  readonly #spreader: Spreader;
  readonly #formation: Pick<Formation, 'mayBeAlone'>;
  /** The writes that are waiting for a quorum. Bounded by `MAX_PENDING_WRITES`. */
  readonly #pending: Deadlines<SentWrite>;
  #known: WritePeers | undefined;
  #verdict: AckTally | undefined;

  /** @param formation decides whether this node's own copy may count as a quorum */
  constructor(
    ports: Pick<GossipPorts, 'clock' | 'metrics'>,
    options: WriterOptions,
    context: WriteContext,
    applier: Applier,
    repair: Repair,
    spreader: Spreader,
    formation: Pick<Formation, 'mayBeAlone'>,
  ) {
    const { peers } = context;
    this.#context = context;
    this.#clock = ports.clock;
    this.#peers = peers;
    this.#applier = applier;
    this.#repair = repair;
    this.#spreader = spreader;
    this.#formation = formation;
    this.#pending = new Deadlines(ports.clock, options.writeTimeoutMs, ({ waiter }) => waiter.settle(false));
    ports.metrics.gauge('repram_writes_pending', 'Writes waiting for a quorum.', () => this.#pending.size);
    peers.members.subscribe((event) => this.#memberChanged(event));
    peers.voters.changes.subscribe(() => this.#listChanged());
  }

  /** Reports how removing this member affected the pending writes. Only the most recent removal is recorded. */
  verdictAfter(memberId: string): AckTally | undefined {
    return this.#verdict?.memberId === memberId ? this.#verdict : undefined;
  }

  /** The number of writes that are waiting for a quorum. */
  get pending(): number {
    return this.#pending.size;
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

  /** See `Backend.write`. */
  write(value: PlainValue, done: OnAttempt): void {
    if (this.#peers.members.isNonVoting && this.#writeToRoots(value, done)) return;
    const stored = this.store(value);
    if (typeof stored === 'string') return done(stored, undefined);
    const { entry, message } = stored;
    this.#replicate(message, (reached, remark) => done(reached ? 'quorum' : 'pending', entry, remark));
  }

  /** Stores a client's write under a new version, and returns it as a message too. */
  store({ key, bytes, ttlSeconds, untilMs }: PlainValue): { entry: Entry; message: PutMessage } | 'late' | 'full' {
    const { self, composer } = this.#peers;
    const entry = this.#applier.create(self.id, key, bytes, ttlSeconds, untilMs);
    if (entry === undefined || entry === 'late') return entry ?? 'full';
    const message = composer.put(key, bytes, entry.ttlSeconds, entry.version);
    this.#applier.writes.add(message);
    return { entry, message };
  }

  /**
   * Sends a non-voting volunteer's write to the roots first, and stores it unless they are full. Returns false if the
   * write must take the normal path, because the roots can't give it a quorum or this node is nearly full.
   */
  #writeToRoots({ key, bytes, ttlSeconds, untilMs }: PlainValue, done: OnAttempt): boolean {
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
      const kept = reached ? entry : restamped(this.#clock, entry, restamp);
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

/**
 * Corrects the entry's version if the clock was set back while its write was waiting.
 *
 * @param before the clock's `restamp` when the entry was created
 */
export function restamped({ restamp }: ClusterClock, entry: Entry, before: Restamp | undefined): Entry {
  return restamp === undefined || restamp === before ? entry : { ...entry, version: restamp(entry.version) };
}
