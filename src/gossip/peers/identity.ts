import { sameHostPort } from '../../basics/address.js';
import { EventQueue } from '../../ports/event-queue.js';
import type { Log } from '../../ports/ports.js';
import type { ClusterIdentity, NodeInfo } from '../../wire/message.js';
import { isGone, type Member } from './member.js';
import type { Self } from './self.js';
import { addressOf, isSameProcess } from './transitions.js';

/** The identity that a node announces until it has found or started a cluster. */
export const NO_IDENTITY: ClusterIdentity = { id: '', epoch: 0 };

/** A total order on identities, so that connected nodes converge on the same one. */
export function outranks(a: ClusterIdentity, b: ClusterIdentity): boolean {
  if (a.id === '' || b.id === '') return a.id !== '';
  return a.epoch === b.epoch ? a.id < b.id : a.epoch > b.epoch;
}

/**
 * Holds this node's cluster identity and decides which nodes belong to the same cluster.
 *
 * An unknown node with a different identity is never admitted. An existing member stays a member when its identity
 * changes, and both nodes adopt the higher-ranking identity. This is how a merge spreads, and how nodes that start a
 * cluster together agree on one identity.
 */
export class Identity {
  /** Emits the previous identity after every change, including a change of the epoch alone. */
  readonly changes: EventQueue<ClusterIdentity>;
  readonly #self: Self;
  /** The cluster that this node is trying to join, and the number of join requests in flight. */
  #joining: { readonly identity: ClusterIdentity; requests: number } | undefined;

  constructor(log: Log, self: Self) {
    this.changes = new EventQueue(log, 'cluster identity');
    this.#self = self;
  }

  /** Empty until this node has found or started a cluster. */
  get id(): string {
    return this.#self.identity.id;
  }

  /** The identity to send in a join request. */
  get offered(): ClusterIdentity {
    return this.#joining?.identity ?? this.#self.identity;
  }

  /**
   * Whether the node must be rejected because of its cluster identity.
   *
   * @param known the member with the same node id, if there is one
   */
  excludes(info: NodeInfo, known: Member | undefined): boolean {
    const theirs = info.extension?.identity?.id;
    if (theirs === undefined || theirs === this.id || theirs === this.#joining?.identity.id) return false;
    if (known === undefined || isGone(known)) return true;
    // A member first reported by an upstream node has no known instance, so match it by address.
    const isSameNode = known.extension === undefined && sameHostPort(addressOf(info), known.address);
    return !isSameNode && !isSameProcess(info, known);
  }

  /**
   * Processes the identity that a member announced.
   *
   * @param mayLead false if that member can't make this node change its cluster
   */
  seen(theirs: ClusterIdentity | undefined, mayLead = true): void {
    if (theirs === undefined) return;
    if (theirs.id === this.#joining?.identity.id) this.take(this.#joining.identity);
    if (mayLead) this.take(theirs);
  }

  /** Adopts `identity` if it outranks the current one. */
  take(identity: ClusterIdentity): void {
    if (!outranks(identity, this.#self.identity)) return;
    const previous = this.#self.identity;
    this.#self.identity = identity;
    this.changes.add(previous);
  }

  /**
   * Admits the nodes of another cluster until the returned function is called. This node adopts their identity only
   * when the first of them becomes a member, so a failed join changes nothing.
   *
   * @returns `undefined` while this node is joining a different cluster
   */
  open(theirs: ClusterIdentity): (() => void) | undefined {
    const ours = this.#self.identity;
    // A late answer from a second seed can name the cluster that this node has just joined. That isn't a merge.
    const isMerge = ours.id !== '' && ours.id !== theirs.id;
    // Raise the epoch, so that this node's current members adopt the new identity too. The higher epoch also tells the
    // other cluster about the merge.
    const identity = isMerge
      ? { id: theirs.id, epoch: Math.min(Math.max(ours.epoch, theirs.epoch) + 1, Number.MAX_SAFE_INTEGER) }
      : theirs;
    this.#joining ??= { identity, requests: 0 };
    const joining = this.#joining;
    if (joining.identity.id !== theirs.id) return undefined;
    joining.requests++;
    return () => {
      joining.requests--;
      if (joining.requests === 0) this.#joining = undefined;
    };
  }
}
