import { PLACE_PREFIX } from '../../basics/reserved-keys.js';
import {
  countsForQuorum,
  incarnationOf,
  isAvailable,
  isOurs,
  isUpstream,
  type Member,
} from '../../gossip/peers/member.js';
import type { Peers } from '../../gossip/peers/peers.js';
import { quorumSize } from '../../gossip/peers/quorum.js';
import { ceilingMs } from '../../ports/backoff.js';
import type { ClusterPorts } from '../../ports/cluster-ports.js';
import type { Ports } from '../../ports/ports.js';
import { LEAVES } from '../../wire/key-space.js';
import type { ReplicaClient } from '../replica-client.js';
import { AntiEntropySession, SETTLING_MS } from './anti-entropy-session.js';
import type { HintedHandoff } from './hinted-handoff.js';
import type { LocalReplica } from './local-replica.js';

/** Number of members to send to in parallel, since some may not answer or may be missing everything. */
const AT_A_TIME = 3;
/** A member that has accepted nothing for this long stops counting towards `AT_A_TIME`. */
const STALLED_MS = 2000;
/** Initial backoff before retrying a member. Also the interval between progress checks. */
const AGAIN_MS = 100;
/** The backoff for a member that keeps accepting nothing. */
const BACKOFF = { baseMs: AGAIN_MS, capMs: 500 } as const;
/** An empty transfer that checks whether a member is shutting down too. The member has `STAYS_MS` to answer. */
const OFFER = { op: 'give', entries: [] } as const;
const STAYS_MS = 1000;

/** Delay before retrying when no other node could accept the remaining values. */
const OFFERED_AGAIN_MS = 1000;

/** How well this node's values are replicated on other nodes. */
export interface Copies {
  readonly values: number;
  /** Number of remaining members that have all the values. */
  readonly holders: number;
  /** Number of `holders` needed for a quorum once this node is gone. */
  readonly wanted: number;
}

/** The state of the handover to one member. */
interface Recipient {
  /** The member is stopping too, and accepts nothing. */
  isLeaving: boolean;
  /** The member has no room for more values. */
  isFull: boolean;
  /** Number of attempts that transferred nothing although the member is missing values. */
  failures: number;
  /** The maximum number of values that the member may be missing. Infinity until a session has finished. */
  lacked: number;
  /** Resolves when the current attempt finishes. */
  giving?: Promise<void> | undefined;
  /** When the current attempt started. */
  sinceMs: number;
  /** Set while a session with the member is running. */
  session?: AntiEntropySession | undefined;
}

export interface RepairParts {
  readonly peers: Peers;
  readonly local: LocalReplica;
  readonly client: ReplicaClient;
  readonly hints: HintedHandoff;
  /** The value of `--replication`. */
  readonly replication: number;
}

/**
 * Copies a stopping node's values to a quorum of the remaining nodes, so that an acknowledged write survives even if
 * another node fails right afterwards. It runs send-only anti-entropy sessions with several members in parallel, and
 * flushes the hints for upstream nodes.
 */
export class HandOver {
  readonly #ports: ClusterPorts;
  readonly #parts: RepairParts;
  /** Keyed by member id. Bounded by the size of the enclave. */
  readonly #recipients = new Map<string, Recipient>();
  /** Whether all writes have finished, so that this node's data is final. */
  #isSettled = false;
  /** Whether dead members have been tried too, in case they are back. */
  #hasAskedDead = false;
  /** Number of entries to hand over, including deletions and markers. */
  #held: number;
  #values: number;
  /** Number of writes missed by whichever upstream node has missed the fewest. */
  #missed = Number.POSITIVE_INFINITY;

  constructor(ports: ClusterPorts, parts: RepairParts) {
    this.#ports = ports;
    this.#parts = parts;
    this.#held = this.#count('entries');
    this.#values = this.#count('values');
  }

  /** Number of values with no known copy on a remaining node. */
  get unshared(): number {
    if (!this.#isSettled) return this.#count('values');
    const underWay = [...this.#recipients.values()].map(({ session }) => session?.unshared ?? this.#held);
    return Math.min(this.#values, this.#leastLacked(), ...underWay);
  }

  get copies(): Copies {
    const members = this.#staying().filter(countsForQuorum);
    const upstream = this.#parts.peers.members.enclavePeers().filter((member) => member.verified && isUpstream(member));
    const quorum = quorumSize(members.length + upstream.length, this.#parts.replication);
    const holders = members.filter((member) => this.#lackedBy(member) === 0).length;
    return { values: this.#values, holders, wanted: Math.min(quorum, members.length) };
  }

  /**
   * Sends other nodes the values they are missing. Stops when a quorum of the remaining nodes has everything, the
   * others are full, or `signal` aborts. If this node has the only copy of a value, it keeps trying as long as any
   * member remains. After `settled` resolves, it syncs with the members again to cover writes that arrived in the
   * meantime. Call only once.
   *
   * Upstream nodes can't be queried. They are assumed to have everything that they take, except the writes they are
   * known to have missed.
   */
  async run(settled: Promise<unknown>, signal: AbortSignal): Promise<void> {
    void this.#askDead();
    const settling = new AbortController();
    void settled.then(() => settling.abort());
    const early = AbortSignal.any([signal, settling.signal]);
    // `settled` usually resolves right away. Waiting briefly for it saves a second session.
    await this.#ports.clock.sleep(AGAIN_MS, early);
    await this.#share(early);
    await settled;
    this.#isSettled = true;
    for (const recipient of this.#recipients.values()) {
      Object.assign(recipient, { isFull: false, lacked: Number.POSITIVE_INFINITY, session: undefined });
    }
    this.#held = this.#count('entries');
    this.#values = this.#count('values');
    const flushed = this.#parts.hints.flush().then((missed) => {
      this.#missed = missed;
    });
    await this.#share(signal);
    await flushed;
  }

  /** Tries the dead members. Any that answers is marked alive and receives values like the others. */
  async #askDead(): Promise<void> {
    const { enclave } = this.#parts.peers.self;
    const dead = this.#parts.peers.members.dead().filter((member) => member.enclave === enclave && isOurs(member));
    await Promise.all(dead.map((member) => this.#parts.client.ask(member, OFFER, STAYS_MS)));
    this.#hasAskedDead = true;
  }

  async #share(signal: AbortSignal): Promise<void> {
    const done = new AbortController();
    const isOver = AbortSignal.any([signal, done.signal]);
    while (!isOver.aborted && !this.#isShared()) {
      for (const member of this.#next()) this.#begin(member, isOver);
      const givings = [...this.#recipients.values()].flatMap(({ giving }) => giving ?? []);
      await Promise.race([...givings, this.#ports.clock.sleep(AGAIN_MS, isOver)]);
    }
    done.abort();
  }

  #isShared(): boolean {
    const staying = this.#staying();
    if (this.#leastLacked() > 0) return staying.length === 0 && this.#hasAskedDead;
    const { holders, wanted } = this.copies;
    const mayTake = (member: Member): boolean =>
      countsForQuorum(member) && this.#lackedBy(member) > 0 && !this.#recipientOf(member).isFull;
    return holders >= wanted || !staying.some(mayTake);
  }

  /** Live members that are not stopping. */
  #staying(): readonly Member[] {
    const isStaying = (member: Member): boolean => isOurs(member) && !this.#recipientOf(member).isLeaving;
    return this.#parts.peers.members.enclavePeers().filter(isStaying);
  }

  /**
   * Picks the members to send to next. The longest-running come first, because they are missing the least. A full
   * member is retried only if this node has the last copy of a value.
   */
  #next(): readonly Member[] {
    const stalledMs = this.#ports.clock.monotonicMs() - STALLED_MS;
    const isBusy = ({ giving, sinceMs, session }: Recipient): boolean =>
      giving !== undefined && Math.max(sinceMs, session?.movedMs ?? sinceMs) > stalledMs;
    const busy = [...this.#recipients.values()].filter(isBusy).length;
    const { holders, wanted } = this.copies;
    const places = Math.max(AT_A_TIME, wanted - holders) - busy;
    const isLastCopy = this.#leastLacked() > 0;
    const failures = (member: Member): number => this.#recipientOf(member).failures;
    return this.#staying()
      .filter((member) => isAvailable(member) && this.#lackedBy(member) > 0)
      .filter(
        (member) => this.#recipientOf(member).giving === undefined && (isLastCopy || !this.#recipientOf(member).isFull),
      )
      .sort((a, b) => failures(a) - failures(b) || incarnationOf(a) - incarnationOf(b))
      .slice(0, Math.max(0, places));
  }

  #begin(member: Member, signal: AbortSignal): void {
    const recipient = this.#recipientOf(member);
    recipient.sinceMs = this.#ports.clock.monotonicMs();
    recipient.giving = this.#give(member, recipient, signal).then(() => {
      recipient.giving = undefined;
      recipient.session = undefined;
    });
  }

  async #give(member: Member, recipient: Recipient, signal: AbortSignal): Promise<void> {
    // First check whether the member is stopping too, in which case it answers `busy`. A stopping member must not count
    // as a copy, even if it is already in sync.
    const offer = await this.#parts.client.ask(member, OFFER, STAYS_MS);
    if (offer.kind === 'busy') recipient.isLeaving = true;
    if (offer.kind === 'busy' || signal.aborted) return;
    if (offer.kind === 'ok' && (await this.#compare(member, recipient, signal))) return;
    await this.#ports.clock.sleep(ceilingMs(recipient.failures++, BACKOFF), signal);
  }

  /** Returns whether the session made progress. */
  async #compare(member: Member, recipient: Recipient, signal: AbortSignal): Promise<boolean> {
    const session = new AntiEntropySession(
      this.#ports,
      this.#parts.local,
      (question, bytes) => this.#parts.client.askForRepair(member, question, bytes),
      // Skip writes that may still be in flight. Once this node's data is final, send everything.
      { signal, settlingMs: this.#isSettled ? 0 : SETTLING_MS, only: 'give', ignoresPurges: member.isNonVoting },
    );
    recipient.session = session;
    const outcome = await session.run();
    // Ignore the result of a session that started before this node's data was final.
    if (recipient.session === undefined) return true;
    const { unshared, moved } = session;
    recipient.lacked = Math.min(unshared, recipient.lacked);
    if (unshared > 0 && moved === 0 && outcome !== 'failed') recipient.isFull = true;
    return unshared === 0 || moved > 0;
  }

  #recipientOf({ id }: Member): Recipient {
    const known = this.#recipients.get(id);
    if (known !== undefined) return known;
    const recipient = { isLeaving: false, isFull: false, failures: 0, lacked: Number.POSITIVE_INFINITY, sinceMs: 0 };
    this.#recipients.set(id, recipient);
    return recipient;
  }

  #lackedBy(member: Member): number {
    return Math.min(this.#held, this.#recipientOf(member).lacked);
  }

  #leastLacked(): number {
    return Math.min(this.#held, this.#missed, ...this.#staying().map((member) => this.#lackedBy(member)));
  }

  #count(what: 'entries' | 'values'): number {
    const { inventory } = this.#parts.local.store;
    let count = 0;
    for (let leaf = 0; leaf < LEAVES; leaf++) count += inventory.count(leaf, what);
    // Nothing is lost with a place in a waiting line.
    return what === 'values' ? Math.max(0, count - this.#parts.local.store.countValues(PLACE_PREFIX)) : count;
  }
}

/**
 * Hands over the values that exist only on this node after an operator has removed it. The node may have been
 * partitioned at the time and may have acknowledged writes since. Retries indefinitely, until other nodes have
 * everything.
 */
export class RemovalHandOver {
  readonly #ports: Pick<Ports, 'clock' | 'log'>;
  readonly #begin: () => HandOver;
  readonly #stopping = new AbortController();
  #handOver: HandOver;
  #isDone = false;

  /** @param begin creates a fresh `HandOver` for each attempt */
  constructor(ports: Pick<Ports, 'clock' | 'log'>, begin: () => HandOver) {
    this.#ports = ports;
    this.#begin = begin;
    this.#handOver = begin();
  }

  get isDone(): boolean {
    return this.#isDone;
  }

  /** Number of values with no known copy on another node. */
  get left(): number {
    return this.#isDone ? 0 : this.#handOver.unshared;
  }

  /** Resolves with true when the handover is complete, or with false if it was stopped. */
  async run(): Promise<boolean> {
    const { clock, log } = this.#ports;
    const { signal } = this.#stopping;
    for (let isFirst = true; ; isFirst = false) {
      // The node has rejected clients since its removal, so there are no writes to wait for.
      await this.#handOver.run(Promise.resolve(), signal);
      if (signal.aborted) return false;
      this.#isDone = this.#handOver.unshared === 0;
      if (this.#isDone) return true;
      const { left: values } = this;
      if (isFirst) log.warn('no other node has accepted the values that exist only on this node; retrying', { values });
      await clock.sleep(OFFERED_AGAIN_MS, signal);
      this.#handOver = this.#begin();
    }
  }

  stop(): void {
    this.#stopping.abort();
  }
}
