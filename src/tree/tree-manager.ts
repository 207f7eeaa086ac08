import type { Gossip } from '../gossip/gossip.js';
import type { Self } from '../gossip/self.js';
import { type ChildLink, CLOSE, type SeedList, type TreePorts } from './ports.js';
import { Substrate, type SubstrateOptions } from './substrate/substrate.js';
import { Transient, type TransientOptions } from './transient/transient.js';

/** A substrate can be dialled, and accepts children. A transient cannot, and is the child of a substrate. */
export type Role = 'substrate' | 'transient';

export type TreeOptions = SubstrateOptions & TransientOptions;

/** How long the children have to move when this node becomes a transient or is removed, in milliseconds. */
const MOVE_MS = 10_000;

/** This node's place in the tree. It starts as a substrate. Once it has become a transient, it stays one. */
export class TreeManager {
  readonly substrate: Substrate;
  readonly transient: Transient;
  readonly #gossip: Gossip;

  constructor(ports: TreePorts, self: Self, options: TreeOptions, gossip: Gossip, seeds: SeedList) {
    this.#gossip = gossip;
    this.substrate = new Substrate(ports, self, options, gossip);
    this.transient = new Transient(ports, self, options, gossip, seeds);
    gossip.writes.subscribe((put) => this.substrate.sendDown(put));
    gossip.members.subscribe((event) => this.substrate.memberChanged(event));
    gossip.belonging.attachment = () => {
      if (this.role === 'substrate') return undefined;
      const { parent, objection } = this.transient.status;
      return { isAttached: parent !== undefined, objection };
    };
    this.substrate.subscribe(() => this.#announceCapacity());
    this.#announceCapacity();
  }

  get role(): Role {
    return this.transient.isUsed ? 'transient' : 'substrate';
  }

  /**
   * This node cannot be dialled, so it attaches to one that can be. The children and members that it has found meanwhile
   * are told to do without it. Only the first call counts.
   */
  becomeTransient(): void {
    if (this.role === 'transient') return;
    this.transient.start();
    this.#gossip.belonging.undialable();
    void this.#releaseChildren(MOVE_MS);
    void this.#gossip.resign(this.transient);
  }

  /** This node was removed from the cluster. It gets no more writes, so its children have to leave. */
  removed(): void {
    void this.#releaseChildren(MOVE_MS);
  }

  seedsChanged(): void {
    if (this.role === 'transient') this.transient.seedsChanged();
  }

  /** Resolves when this node is attached for the first time. */
  get attached(): Promise<void> {
    return new Promise((resolve) => this.transient.subscribe(({ kind }) => kind === 'attached' && resolve()));
  }

  /**
   * Whether another link can be accepted. None is until this node has searched for other members: before that, its own copy
   * alone would make a quorum for its children.
   */
  get mayAccept(): boolean {
    return this.role === 'substrate' && !this.#gossip.belonging.isHolding && this.substrate.mayAccept;
  }

  /** Takes over a link that somebody has opened. */
  accept(link: ChildLink): void {
    if (this.role === 'substrate') this.substrate.accept(link);
    else link.close(CLOSE.tryAgainLater, 'this node carries nobody');
  }

  /**
   * Prepares for shutdown. A substrate waits until its children have left. A transient waits for `written`, and until other
   * nodes hold its writes; then it leaves its parent. Resolves after `timeoutMs` at the latest, `written` apart.
   */
  async leave(timeoutMs: number, written: Promise<unknown>): Promise<void> {
    if (this.role === 'substrate') return this.#releaseChildren(timeoutMs);
    await written;
    await this.transient.settled(timeoutMs);
    await this.transient.stop();
  }

  /** Closes every link. */
  stop(): void {
    this.substrate.stop();
    void this.transient.stop();
  }

  #releaseChildren(timeoutMs: number): Promise<void> {
    const released = this.substrate.releaseChildren(timeoutMs);
    this.#announceCapacity();
    return released;
  }

  #announceCapacity(): void {
    this.#gossip.capacities.announce(this.substrate.capacity);
  }
}
