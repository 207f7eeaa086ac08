import { majorityOf } from '../basics/majority.js';
import { supports } from '../peers/member.js';
import type { Peers } from '../peers/peers.js';
import { quorumSize } from '../peers/quorum.js';
import type { Clock } from '../ports/ports.js';
import { MAX_VOTERS } from '../wire/voter-list.js';

/** How long most voters of a large enclave must be down before plain writes do without them. */
export const WITHOUT_VOTERS_MS = 30_000;
/** After a large enclave was split, repair gets this long to bring the voters the writes that they missed. */
const REJOINED_MS = 30_000;

export interface ReplicationOptions {
  /** The configured number of copies of each value. */
  readonly replication: number;
  /** True if the operator set `replication`. It may then ask for less than a majority of the voters. */
  readonly isReplicationSet?: boolean | undefined;
}

/**
 * Decides what a plain write and a quorum read need. A write always needs the copies that `--replication` asks for.
 * Normally both also need a majority of the voter list. There are three exceptions, in which a write needs only its
 * copies, and a read must reach nearly all replicas:
 *
 * - The operator set `--replication` so low that its majority is smaller than the list's.
 * - The enclave has older nodes or earlier releases.
 * - A large enclave has lost most of its voters, but not most of its nodes.
 */
export class Quorums {
  readonly #clock: Clock;
  readonly #peers: Peers;
  readonly #options: ReplicationOptions;
  /** Monotonic time since which this large enclave has had most of its nodes, but not most of its voters. */
  #voterlessMs: number | undefined;
  /** The last monotonic time at which this large enclave lacked most of its nodes or most of its voters. */
  #splitMs = Number.NEGATIVE_INFINITY;
  #isSplit = false;

  constructor(clock: Clock, peers: Peers, options: ReplicationOptions) {
    this.#clock = clock;
    this.#peers = peers;
    this.#options = options;
    peers.members.subscribe(() => this.#review());
    peers.voters.changes.subscribe(() => this.#review());
  }

  get replication(): number {
    return this.#options.replication;
  }

  /** The number of copies that a write needs in any case, including the writer's own. */
  get copies(): number {
    return quorumSize(this.#peers.members.replicaCount(), this.#options.replication);
  }

  /** Whether a write needs a majority of the voters. Until there is a list, it needs a majority of the replicas. */
  get writesNeedVoters(): boolean {
    const { members, voters } = this.#peers;
    if (voters.isMixed || !this.#covers(voters.list?.voters.length ?? members.replicaCount())) return false;
    return this.#voterlessMs === undefined || this.#clock.monotonicMs() - this.#voterlessMs < WITHOUT_VOTERS_MS;
  }

  /**
   * Whether a majority of the voters is enough for a quorum read. It isn't if some node may be writing without them.
   */
  get readsAskVoters(): boolean {
    const wasSplit = this.#isSplit || this.#clock.monotonicMs() - this.#splitMs < REJOINED_MS;
    return this.#peers.voters.list !== undefined && this.writesNeedVoters && !wasSplit;
  }

  /**
   * Whether every replica of another enclave is one of its voters, as far as this node can tell. A write there then
   * needs a majority of them.
   */
  needsMostOf(enclave: string): boolean {
    const replicas = this.#peers.voters.replicasIn(enclave);
    const isAlike = replicas.every((node) => typeof node !== 'object' || supports(node, 'lists'));
    return isAlike && replicas.length <= MAX_VOTERS && this.#covers(replicas.length);
  }

  /** Whether `--replication` allows a quorum that is a majority of this many voters. */
  #covers(voters: number): boolean {
    const { replication, isReplicationSet } = this.#options;
    return !isReplicationSet || majorityOf(replication) >= majorityOf(Math.min(voters, MAX_VOTERS));
  }

  #review(): void {
    const { voters } = this.#peers;
    const nowMs = this.#clock.monotonicMs();
    const hasNodes = !voters.isLarge || voters.majorityOf(voters.everybody) !== 'lost';
    const hasVoters = !voters.isLarge || voters.hasVoters;
    this.#voterlessMs = hasNodes && !hasVoters ? (this.#voterlessMs ?? nowMs) : undefined;
    if (this.#isSplit) this.#splitMs = nowMs;
    this.#isSplit = !hasNodes || !hasVoters;
  }
}
