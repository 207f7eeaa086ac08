import { majorityOf } from '../basics/majority.js';
import { countsForQuorum, isLive, isOurs, isUpstream, type Member } from '../gossip/peers/member.js';
import type { Peers } from '../gossip/peers/peers.js';
import { quorumSize } from '../gossip/peers/quorum.js';
import type { Counted } from '../gossip/peers/voter-table.js';
import { areMostVoters, MAX_VOTERS, MIN_TOLERANT_VOTERS, type Witness } from '../wire/voter-list.js';

export interface ReplicationOptions {
  /** A write waits for at least a majority of this many nodes. */
  readonly replication: number;
  /** True if the operator set `replication`. A value of 1 or 2 may then ask for less than a majority of the voters. */
  readonly isReplicationSet?: boolean | undefined;
}

/**
 * Decides what a plain write and a quorum read need. A write always needs the copies that `--replication` asks for.
 * Normally both also need a majority of the voter list. An upstream node can supply a copy, but no vote.
 *
 * If the operator set `--replication` to 1 or 2, and its majority is smaller than the list's, a write needs only its
 * copies. A read must then reach nearly all replicas. The same holds while `VoterTable.isMixed`.
 */
export class Quorums {
  readonly #peers: Peers;
  readonly #options: ReplicationOptions;

  constructor(peers: Peers, options: ReplicationOptions) {
    this.#peers = peers;
    this.#options = options;
  }

  get replication(): number {
    return this.#options.replication;
  }

  /** The number of verified replicas. By default, a sole voter leaves out dead replicas. */
  get replicas(): number {
    const { members } = this.#peers;
    if (!this.#isSoleVoter) return members.replicaCount();
    return Number(!members.isNonVoting) + members.votingPeers().filter(({ verified }) => verified).length;
  }

  /** Returns the upstream nodes that count in the size of an enclave. `undefined` stands for this node's enclave. */
  upstreamIn(enclave: string | undefined): readonly Member[] {
    const { members, voterTable } = this.#peers;
    const isCounted = (member: Member): boolean =>
      member.enclave === enclave && countsForQuorum(member) && isUpstream(member);
    if (enclave !== undefined) return [...members.all()].filter(isCounted);
    return voterTable.upstreamReplicas.filter((member) => isLive(member) || !this.#isSoleVoter);
  }

  get #isSoleVoter(): boolean {
    const { voterTable } = this.#peers;
    return voterTable.list?.voters.length === 1 && !this.#options.isReplicationSet && !voterTable.isMixed;
  }

  /** The number of copies that a write needs in any case, including the writer's own. */
  get copies(): number {
    return this.copiesFor(0);
  }

  /**
   * Like `copies`, for a child that may have a higher `--replication` than this node.
   *
   * @param unable how many of the replicas are upstream nodes that can't take the write
   */
  copiesFor(replication: number, unable = 0): number {
    return quorumSize(
      this.replicas - unable + this.#peers.voterTable.unverified.length,
      Math.max(replication, this.replication),
    );
  }

  /** Whether a write needs a majority of the voters. Until there is a list, it needs a majority of our replicas. */
  get writesNeedVoters(): boolean {
    const { voterTable } = this.#peers;
    return !voterTable.isMixed && this.#covers(voterTable.list?.voters.length ?? voterTable.electorate);
  }

  /** Whether a majority of the voters is enough for a quorum read. */
  get readsAskVoters(): boolean {
    return this.#peers.voterTable.list !== undefined && this.writesNeedVoters;
  }

  /**
   * Whether these ACKs are a quorum of another enclave. This node doesn't know its list, so the voters name it.
   *
   * @param unable see `copiesFor`
   */
  isReachedIn(enclave: string, acks: readonly (Witness | undefined)[], replication: number, unable: number): boolean {
    const replicas = this.#peers.members.replicaCount(enclave) - unable;
    if (acks.length < quorumSize(replicas, Math.max(replication, this.replication))) return false;
    const deciding = this.#peers.voterTable.replicasIn(enclave);
    if (!this.#countsByList(deciding)) return true;
    const witnesses = acks.filter((witness) => witness !== undefined);
    return witnesses.some(({ list }) => list !== undefined)
      ? areMostVoters(witnesses)
      : witnesses.length >= majorityOf(deciding.length);
  }

  /**
   * Whether every replica of another enclave is one of its voters, as far as this node can tell. A write there then
   * needs a majority of them.
   */
  needsMostOf(replicas: readonly Counted[]): boolean {
    return this.#countsByList(replicas) && replicas.length <= MAX_VOTERS;
  }

  /** False if upstream nodes decide there, or `--replication` asks for less than a majority of its voters. */
  #countsByList(replicas: readonly Counted[]): boolean {
    return replicas.every((node) => typeof node !== 'object' || isOurs(node)) && this.#covers(replicas.length);
  }

  /** Whether `--replication` allows a quorum that is a majority of this many voters. */
  #covers(voters: number): boolean {
    return this.replication >= MIN_TOLERANT_VOTERS || !this.#asksForLess(voters);
  }

  #asksForLess(voters: number): boolean {
    const { replication, isReplicationSet = false } = this.#options;
    return isReplicationSet && majorityOf(replication) < majorityOf(Math.min(voters, MAX_VOTERS));
  }
}
