import { formatHostPort, type HostPort, sameHostPort } from '../address.js';
import type { Clock, Counter, Log, Ports } from '../ports/ports.js';
import type { Self } from '../self.js';
import type { NodeInfo } from '../wire/message.js';
import { addressOf } from './transitions.js';

/** Maximum number of rejected nodes to remember as already logged. The oldest entry is dropped first. */
const MAX_REPORTED = 64;

/**
 * Rejects unknown nodes until a member has admitted them with a join token (`--join-policy token`). Nodes at this
 * node's configured seed addresses need no token, so that the whole cluster can restart.
 */
export class JoinGate {
  readonly #log: Log;
  readonly #exempt: readonly HostPort[];
  readonly #refused: Counter;
  /** Ids that were already logged. Bounded by `MAX_REPORTED`. */
  readonly #reported = new Set<string>();

  constructor(ports: Pick<Ports, 'log' | 'metrics'>, exempt: readonly HostPort[]) {
    this.#log = ports.log;
    this.#exempt = exempt;
    this.#refused = ports.metrics.counter(
      'repram_strangers_refused_total',
      'Introductions from unknown or removed nodes that were rejected for lack of a join token.',
    );
  }

  isExempt(address: HostPort): boolean {
    return this.#exempt.some((seed) => sameHostPort(seed, address));
  }

  /**
   * Counts a rejected introduction from an unknown node. It isn't logged, because another member may have just admitted
   * that node.
   */
  refused(): void {
    this.#refused.inc();
  }

  /** Counts a rejected join request. Logged only once per node, because the node retries forever. */
  turnedAway(info: NodeInfo, why: string): void {
    this.#refused.inc();
    if (this.#reported.has(info.id)) return;
    const [first] = this.#reported;
    if (this.#reported.size >= MAX_REPORTED && first !== undefined) this.#reported.delete(first);
    this.#reported.add(info.id);
    const node = { peer: info.id, address: formatHostPort(addressOf(info)) };
    this.#log.warn(`rejected an unknown node: ${why}`, node);
  }
}

/** Maximum number of cluster names to remember. Further clusters aren't logged. */
const MAX_NAMES = 64;

/** Warns about each other cluster that this node meets. Only once per cluster, because joining nodes retry forever. */
export class OtherClusters {
  readonly #log: Log;
  readonly #self: Self;
  /**
   * The cluster names seen so far: those of other clusters, or those of the members if this node has no cluster name.
   * Bounded by `MAX_NAMES`.
   */
  readonly #names = new Set<string>();

  constructor(log: Log, self: Self) {
    this.#log = log;
    this.#self = self;
  }

  /** Logs that a node from another cluster was rejected. */
  keptOut({ id, address, httpPort, extension }: Pick<NodeInfo, 'id' | 'address' | 'httpPort' | 'extension'>): void {
    const theirs = extension?.cluster;
    if (theirs === undefined || !this.#isNew(theirs)) return;
    const node = { peer: id, address: formatHostPort({ host: address, port: httpPort }) };
    this.#log.warn('rejected a node from another cluster', { ...node, theirs, ours: this.#self.cluster });
  }

  /**
   * Warns if this node bridges clusters. A node without a cluster name joins every cluster it meets and replicates
   * values between them.
   */
  joined(cluster: string | undefined): void {
    if (cluster === undefined || this.#self.cluster !== undefined || !this.#isNew(cluster)) return;
    if (this.#names.size < 2) return;
    const clusters = [...this.#names].join(', ');
    this.#log.warn('this node has no cluster name and is bridging several clusters; set --cluster', { clusters });
  }

  #isNew(name: string): boolean {
    if (this.#names.has(name) || this.#names.size >= MAX_NAMES) return false;
    this.#names.add(name);
    return true;
  }
}

/** A member is readmitted without delay for up to this many false evictions. */
const FORGIVEN_FLAPS = 5;

/** How long a false eviction is remembered when deciding whether a member is flapping. */
const FLAP_MEMORY_MS = 300_000;

const FIRST_HOLD_MS = 5000;
const MAX_HOLD_MS = 30_000;

interface Flaps {
  readonly count: number;
  readonly lastMs: number;
  readonly heldUntilMs: number;
}

/**
 * Delays the readmission of members that keep getting evicted while they are still running. From the sixth false
 * eviction in five minutes, a member must first stay responsive for 5 s (doubling up to 30 s). Otherwise each stall of
 * its machine would make every node evict it, announce its return and resend its data.
 */
export class FlapDamping {
  readonly #clock: Clock;
  /** Falsely evicted members. `prune` deletes old entries. */
  readonly #flaps = new Map<string, Flaps>();

  constructor(clock: Clock) {
    this.#clock = clock;
  }

  /** Called when an evicted member's process turns out to be alive. Returns whether it may be readmitted now. */
  admits(id: string, evictedMs: number): boolean {
    const nowMs = this.#clock.monotonicMs();
    const known = this.#flaps.get(id);
    if (known !== undefined && known.lastMs >= evictedMs) return nowMs >= known.heldUntilMs;
    const count = known !== undefined && nowMs - known.lastMs < FLAP_MEMORY_MS ? known.count + 1 : 1;
    const heldUntilMs = nowMs + holdMs(count);
    this.#flaps.set(id, { count, lastMs: nowMs, heldUntilMs });
    return nowMs >= heldUntilMs;
  }

  /** Forgets members that haven't flapped for `FLAP_MEMORY_MS`. */
  prune(): void {
    const nowMs = this.#clock.monotonicMs();
    for (const [id, { lastMs }] of this.#flaps) if (nowMs - lastMs >= FLAP_MEMORY_MS) this.#flaps.delete(id);
  }
}

/** Returns how long a member must stay responsive before it is readmitted, after `count` false evictions. */
function holdMs(count: number): number {
  if (count <= FORGIVEN_FLAPS) return 0;
  return Math.min(MAX_HOLD_MS, FIRST_HOLD_MS * 2 ** (count - FORGIVEN_FLAPS - 1));
}
