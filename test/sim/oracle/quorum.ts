import { isReplicationSet } from '../../../src/node/core.js';
import type { Tombstone } from '../../../src/wire/message.js';
import type { WriteOperation } from '../world/host.js';
import type { HostAnswer, Machine } from '../world/links.js';
import type { Post, PostResult, RequestInTransit } from '../world/network.js';
import { isTransient, type SimNode } from '../world/node.js';
import type { WorldObserver } from '../world/observer.js';
import type { SimLink } from '../world/sim-link.js';
import type { World } from '../world/world.js';
import { INVARIANTS, type Invariant, type OfferedEntry, writeText } from './invariant.js';
import { type Cast, isOurs, PerNode } from './ledger.js';
import type { TreeWatch } from './tree.js';
import { readFrame, readMessage, readReply } from './wire.js';

/** Nodes remember a dead member for a day, so they must still know any member they met in the last 23 hours. */
const REMEMBERED_MS = 23 * 60 * 60 * 1000;

interface Acquaintance {
  metMs: number;
  /** The highest incarnation for which a goodbye was received, or -Infinity if there was none. */
  goodbye: number;
}

/**
 * Tracks which members each process has definitely met, using only network traffic. A member counts as met once it
 * answers a probe and identifies itself. It stops counting when the process learns of its goodbye, or when another node
 * takes over its address. The result is a lower bound on the members that the process must count for its quorum.
 */
export class Acquaintances implements WorldObserver {
  readonly #world: World;
  readonly #cast: Cast;
  /** Keyed by process, then by member id. Bounded by the number of ids in the run. */
  readonly #known = new PerNode<string, Acquaintance>();

  constructor(world: World, cast: Cast) {
    this.#world = world;
    this.#cast = cast;
  }

  settled({ type, process, to }: Post, result: PostResult): void {
    if (type !== 'PING' || !('answer' in result)) return;
    const node = this.#cast.of(process);
    const answerer = this.#cast.at(this.#world.network.machineAt(to));
    if (!isOurs(node)) return;
    const reply = readReply(result.answer);
    for (const { id, incarnation } of reply?.gone ?? []) this.#saidGoodbye(node, id, incarnation);
    if (answerer === undefined) return;
    if (reply?.type !== 'PONG' || answerer.id !== reply.from || !this.#cast.isLatestOfItsId(answerer)) return;
    const acquaintance = this.#with(node, reply.from);
    if ((reply.node?.incarnation ?? 0) > acquaintance.goodbye) acquaintance.metMs = this.#world.elapsedMs;
  }

  taken(exchange: RequestInTransit, by: Machine, _answer: HostAnswer): void {
    const node = this.#cast.at(by);
    const message = readMessage(exchange.request.body);
    if (!isOurs(node) || message === undefined) return;
    for (const { id, incarnation } of message.gone) this.#saidGoodbye(node, id, incarnation);
    if (exchange.type !== 'LEAVE') return;
    this.#saidGoodbye(node, message.from, message.incarnation ?? Number.POSITIVE_INFINITY);
  }

  /** Records a goodbye, whether it was received directly or through gossip. */
  #saidGoodbye(node: SimNode, id: string, incarnation: number): void {
    const acquaintance = this.#with(node, id);
    if (incarnation < acquaintance.goodbye) return;
    acquaintance.metMs = Number.NEGATIVE_INFINITY;
    acquaintance.goodbye = incarnation;
  }

  /** Returns the ids of the nodes in `enclave` that the process has met. */
  met(node: SimNode, enclave: string = node.enclave): readonly string[] {
    const sinceMs = this.#world.elapsedMs - REMEMBERED_MS;
    return [...this.#known.of(node)]
      .filter(([, { metMs }]) => metMs >= sinceMs)
      .map(([id]) => id)
      .filter((id) => this.#cast.isOnlyEverIn(id, enclave) && !this.#cast.isSucceeded(id));
  }

  #with(node: SimNode, id: string): Acquaintance {
    return this.#known.get(node, id, () => ({
      metMs: Number.NEGATIVE_INFINITY,
      goodbye: Number.NEGATIVE_INFINITY,
    }));
  }
}

/** A write that is still waiting for its response. */
interface UnansweredWrite {
  /** Ids of the nodes that stored the write or already had a newer version. */
  readonly holders: Set<string>;
  /** The nodes that the origin had met when the write started. */
  readonly met: readonly string[];
}

/**
 * Checks that a member returns 201 only if a quorum of distinct members has stored the value. The quorum size is based
 * on all nodes that the origin has met, alive or not, except nodes that an operator removed. A node that died after
 * storing the value still counts, because the origin has only its acknowledgement to go by.
 */
export class QuorumIsHeld implements Invariant {
  readonly #world: World;
  readonly #cast: Cast;
  readonly #acquaintances: Acquaintances;
  /** Writes without a response yet. Bounded by the number of writes in the run. */
  readonly #open = new Map<WriteOperation, UnansweredWrite>();
  /** Ids of the nodes that operators have removed. Bounded by the number of removals in the run. */
  readonly #removed = new Set<string>();

  constructor(world: World, cast: Cast, acquaintances: Acquaintances) {
    this.#world = world;
    this.#cast = cast;
    this.#acquaintances = acquaintances;
  }

  offered({ node, outcome, write }: OfferedEntry): void {
    if (write === undefined || (outcome !== 'stored' && outcome !== 'stale')) return;
    if (node.isTransient) return;
    if (write.host === node && !this.#open.has(write) && write.status === undefined) {
      this.#open.set(write, { holders: new Set(), met: this.#acquaintances.met(node) });
    }
    if (node.enclave === write.host.enclave) this.#open.get(write)?.holders.add(node.id);
  }

  /** An upstream node's store can't be observed, so this reads the value back. */
  taken(exchange: RequestInTransit, by: Machine, answer: HostAnswer): void {
    if (exchange.type !== 'PUT' || answer.status !== 200) return;
    const host = this.#cast.at(by);
    if (host === undefined || isOurs(host)) return;
    const held = host.get(readMessage(exchange.request.body)?.key ?? '');
    const write = held && this.#world.clients.writeOf(held);
    if (write !== undefined) this.#open.get(write)?.holders.add(host.id);
  }

  removed(_: SimNode, { id }: Tombstone): void {
    this.#removed.add(id);
  }

  wrote(write: WriteOperation): void {
    const { host } = write;
    const open = this.#open.get(write);
    this.#open.delete(write);
    if (write.status !== 201 || !isOurs(host) || isTransient(host)) return;
    const held = open?.holders.size ?? 0;
    const isRemoved = (id: string): boolean =>
      this.#removed.has(id) && host.core.cluster.members.get(id)?.state === 'removed';
    const met = (open?.met ?? []).filter((id) => !isRemoved(id) && (!isSoleVoter(host) || host.peers.includes(id)));
    const needed = quorum(1 + met.length, host.config.replication);
    if (held >= needed) return;
    const holders = [...(open?.holders ?? [])].join(' ');
    const detail =
      `${writeText(write)} returned 201, but only [${holders}] had the value and the quorum is ${needed}: ` +
      `${host.id} had met [${open?.met.join(' ')}], replication ${host.config.replication}`;
    this.#world.violated(INVARIANTS.quorum, detail);
  }
}

/** Unless `--replication` is set, the only voter doesn't wait for dead replicas (docs/concepts/cluster.md). */
function isSoleVoter({ config, core }: SimNode): boolean {
  const { list, isMixed } = core.cluster.voterTable;
  return list?.voters.length === 1 && !isReplicationSet(config) && !isMixed;
}

/** A majority of the replicas, counting at most `replication` of them. */
function quorum(replicas: number, replication: number): number {
  return Math.floor(Math.min(replicas, replication) / 2) + 1;
}

/**
 * The minimum number of substrates that a transient must count for its quorum, and when it learned that number (in
 * world time).
 */
interface Word {
  /**
   * If several frames arrive together, this is the lowest count among them, because any of them may have completed the
   * quorum.
   */
  readonly replicas: number;
  readonly atMs: number;
}

/**
 * Checks that a transient returns 201 only if a quorum of substrates in its enclave has the value. Copies on
 * transients, including its own, don't count. The quorum is computed from the nodes that the parent had met when it
 * sent its last view or acknowledgement. Frames arrive in order, so a child that has the acknowledgement also has the
 * parent's count. As in `QuorumIsHeld`, a holder that died after storing the value still counts.
 */
export class CarriedQuorumIsHeld implements Invariant {
  readonly #world: World;
  readonly #tree: TreeWatch;
  readonly #acquaintances: Acquaintances;
  /**
   * For each write on a transient, the substrates that stored it or had a newer version. Bounded by the number of
   * writes in the run.
   */
  readonly #holders = new Map<WriteOperation, Set<string>>();
  /** For each frame, the number of substrates that its sender knew. Entries are garbage-collected with the frame. */
  readonly #known = new WeakMap<Uint8Array, number>();
  /**
   * For each transient, the substrate count from its parent's last frame. Bounded by the number of processes in the
   * run.
   */
  readonly #words = new WeakMap<SimNode, Word>();

  constructor(world: World, tree: TreeWatch, acquaintances: Acquaintances) {
    this.#world = world;
    this.#tree = tree;
    this.#acquaintances = acquaintances;
  }

  writing(write: WriteOperation): void {
    if (isOurs(write.host) && write.host.isTransient) this.#holders.set(write, new Set());
  }

  offered({ node, outcome, write }: OfferedEntry): void {
    if (write === undefined || node.isTransient || node.enclave !== write.host.enclave) return;
    if (outcome === 'stored' || outcome === 'stale') this.#holders.get(write)?.add(node.id);
  }

  linkSaid(link: SimLink, data: string | Uint8Array): void {
    if (typeof data === 'string' || !isWord(data) || this.#known.has(data)) return;
    const parent = this.#tree.hostOf(link);
    const child = link.far && this.#tree.hostOf(link.far);
    if (!isOurs(parent) || !isOurs(child)) return;
    const others = this.#acquaintances.met(parent, child.enclave).length;
    this.#known.set(data, others + (parent.enclave === child.enclave ? 1 : 0));
  }

  linkHeard(link: SimLink, data: string | Uint8Array): void {
    const replicas = typeof data === 'string' ? undefined : this.#known.get(data);
    const child = this.#tree.hostOf(link);
    if (replicas === undefined || !isOurs(child) || this.#tree.welcomed(child).at(-1) !== link) return;
    const nowMs = this.#world.elapsedMs;
    const last = this.#words.get(child);
    this.#words.set(child, {
      replicas: last?.atMs === nowMs ? Math.min(last.replicas, replicas) : replicas,
      atMs: nowMs,
    });
  }

  wrote(write: WriteOperation): void {
    const holders = this.#holders.get(write);
    this.#holders.delete(write);
    if (holders === undefined || write.status !== 201 || !isOurs(write.host)) return;
    const { host } = write;
    const replicas = this.#words.get(host)?.replicas ?? 1;
    const needed = quorum(replicas, host.config.replication);
    if (holders.size >= needed) return;
    const detail =
      `${writeText(write)} returned 201, but only substrates [${[...holders].join(' ')}] had the value and the quorum is ${needed}: ` +
      `the parent counted ${replicas} replicas, replication ${host.config.replication}`;
    this.#world.violated(INVARIANTS.carriedQuorum, detail);
  }
}

/** Returns true for the frame types that can complete a child's quorum: views, acknowledgements and outcomes. */
function isWord(data: Uint8Array): boolean {
  const type = readFrame(data)?.type;
  return type === 'view' || type === 'ack' || type === 'outcome';
}

/** Added to the write timeout, because writes wait up to a second for the seeds and a stalled process answers late. */
const GRACE_MS = 2000;

/** Extra time before a write counts as unanswered, in case its process was stalled. */
const STALLED_MS = 60_000;

/** Checks that every client write is answered within the write timeout, with an allowance for stalls. */
export class WritesAreAnswered implements Invariant {
  readonly #world: World;
  /** Holds about a minute of writes, plus any that are waiting for a stalled process. */
  readonly #open = new Set<WriteOperation>();

  constructor(world: World) {
    this.#world = world;
  }

  writing(write: WriteOperation): void {
    if (isOurs(write.host)) this.#open.add(write);
  }

  wrote(write: WriteOperation): void {
    this.#open.delete(write);
  }

  scan(): void {
    for (const write of this.#open) {
      const { host, invokedMs } = write;
      if (!isOurs(host) || host.process.hasEnded) {
        this.#open.delete(write);
        continue;
      }
      const waitedMs = this.#world.trueMs - invokedMs;
      if (waitedMs < host.config.writeTimeoutMs + GRACE_MS) return;
      if (host.process.isStalled || waitedMs < STALLED_MS + host.config.writeTimeoutMs) continue;
      this.#world.violated(
        INVARIANTS.answers,
        `${writeText(write)} is still unanswered after ${waitedMs.toFixed(0)} ms`,
      );
    }
  }

  /** At rest, no process has stalled recently, so all writes must have been answered. */
  rest(): void {
    for (const write of this.#open) {
      if (write.host.process.hasEnded) continue;
      this.#world.violated(INVARIANTS.answers, `${writeText(write)} is still unanswered at rest`);
    }
  }
}
