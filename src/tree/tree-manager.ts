import type { Cluster } from '../cluster/cluster.js';
import type { Self } from '../gossip/peers/self.js';
import { type ChildLink, CLOSE, type SeedList, type TreePorts } from './ports.js';
import type { ClusterForParent } from './substrate/cluster-for-parent.js';
import { Substrate, type SubstrateOptions } from './substrate/substrate.js';
import type { ClusterForChild } from './transient/cluster-for-child.js';
import { Transient, type TransientOptions } from './transient/transient.js';

/**
 * A substrate accepts inbound connections and can have children. A transient is not reachable, and attaches to a
 * substrate.
 */
export type Role = 'substrate' | 'transient';

export type ClusterForTree = ClusterForParent & ClusterForChild & Pick<Cluster, 'lag' | 'life' | 'sender'>;

export type TreeOptions = SubstrateOptions & TransientOptions;

/** How long children have to find another parent when this node is removed, in milliseconds. */
const MOVE_MS = 10_000;

/**
 * Manages this node's role in the tree, and connects `Substrate` and `Transient` to gossip. Every node starts as a
 * substrate. It becomes a transient if it can't be dialled, and a substrate again once it can.
 */
export class TreeManager {
  readonly substrate: Substrate;
  readonly transient: Transient;
  readonly #cluster: ClusterForTree;

  constructor(ports: TreePorts, self: Self, options: TreeOptions, cluster: ClusterForTree, seeds: SeedList) {
    this.#cluster = cluster;
    this.substrate = new Substrate(ports, self, options, cluster);
    this.transient = new Transient(ports, self, options, cluster, seeds);
    cluster.applier.writes.subscribe((put) => this.substrate.sendDown(put));
    cluster.members.subscribe((event) => this.substrate.memberChanged(event));
    cluster.sender.sendToChild = (id, message) => this.substrate.sendReply(id, message);
    this.#checkMajorityOnceSettled();
    cluster.voterTable.changes.subscribe(() => this.substrate.checkMajority());
    cluster.silent.changes.subscribe(() => this.substrate.checkMajority());
    cluster.formation.attachment = () => {
      if (this.role === 'substrate') return undefined;
      const { parent, objection } = this.transient.status;
      const listed = parent?.ours ? this.transient.members.find(({ id }) => id === parent.id) : undefined;
      const parentAt = listed && { host: listed.address, port: listed.httpPort };
      return {
        isAttached: parent !== undefined,
        objection,
        parentAt,
        checkers: this.transient.checkers,
      };
    };
    this.substrate.subscribe(() => this.#announceRoom());
    this.#announceRoom();
  }

  get role(): Role {
    return this.#cluster.state.now.role === 'attached' ? 'transient' : 'substrate';
  }

  /** Whether responses should ask clients to prefer another node. Clients know only one such signal. */
  get sendsClientsAway(): boolean {
    return this.#cluster.state.now.isCutOff || this.#cluster.lag.isStalling;
  }

  /**
   * Switches to the transient role because this node is unreachable. Announces its departure to the members it has met.
   * Drops its children at once, because they must not get the parent's data through it.
   */
  becomeTransient(): void {
    if (this.transient.isUsed) return;
    this.transient.start();
    this.#cluster.formation.undialable();
    void this.#releaseChildren(0);
    this.#cluster.life.attach(this.transient);
  }

  /** Leaves the parent and becomes a member again. Repair spreads the writes that were still waiting in the outbox. */
  becomeSubstrate(): void {
    if (!this.transient.isUsed) return;
    this.transient.pause();
    this.substrate.acceptChildren();
    this.#announceRoom();
    this.#checkMajorityOnceSettled();
    this.#cluster.life.rejoin();
  }

  /**
   * Called when this node is removed from the cluster. It will receive no more writes, so its children have to leave.
   */
  removed(): void {
    void this.#releaseChildren(MOVE_MS);
  }

  /** Resolves when this node first attaches to a parent. */
  get attached(): Promise<void> {
    return new Promise((resolve) => this.transient.subscribe(({ kind }) => kind === 'attached' && resolve()));
  }

  /**
   * True if another link can be accepted. Stays false until this node has searched for other members. Before that, it
   * would wrongly treat its own copy of a child's write as a quorum.
   */
  get mayAccept(): boolean {
    const { formation, volunteers } = this.#cluster;
    const isSettled = !formation.isHolding && !volunteers.isCatchingUp;
    return this.role === 'substrate' && isSettled && this.substrate.mayAccept;
  }

  /** Takes ownership of an inbound link. */
  accept(link: ChildLink): void {
    if (this.role === 'substrate') this.substrate.accept(link);
    else link.close(CLOSE.tryAgainLater, 'this node accepts no attached nodes');
  }

  /**
   * Prepares for shutdown. A substrate waits for its children to leave. A transient waits for `written`, then for other
   * nodes to acknowledge its writes, and then leaves its parent. `timeoutMs` limits all waiting except the wait for
   * `written`.
   */
  async leave(timeoutMs: number, written: Promise<unknown>): Promise<void> {
    if (this.role === 'substrate') return this.#releaseChildren(timeoutMs);
    await written;
    await this.transient.settled(timeoutMs);
    await this.transient.stop();
  }

  /** Closes all links. */
  stop(): void {
    this.substrate.stop();
    void this.transient.stop();
  }

  #releaseChildren(timeoutMs: number): Promise<void> {
    const released = this.substrate.releaseChildren(timeoutMs);
    this.#announceRoom();
    return released;
  }

  #checkMajorityOnceSettled(): void {
    void this.#cluster.formation.settled.then(() => this.substrate.checkMajority());
  }

  #announceRoom(): void {
    this.#cluster.rooms.announce(this.substrate.room);
  }
}
