import { sameHostPort } from '../address.js';
import { EventQueue } from '../event-queue.js';
import { isGone, type Member } from '../membership/member.js';
import { addressOf, isSameProcess } from '../membership/transitions.js';
import type { Log } from '../ports/ports.js';
import type { Self } from '../self.js';
import type { ClusterIdentity, NodeInfo } from '../wire/message.js';

/** What a node announces until it has found or started a cluster. Earlier releases announce nothing. */
export const NO_IDENTITY: ClusterIdentity = { id: '', epoch: 0 };

/** A total order, so that connected nodes end up with the same identity. */
export function outranks(a: ClusterIdentity, b: ClusterIdentity): boolean {
  if (a.id === '' || b.id === '') return a.id !== '';
  return a.epoch === b.epoch ? a.id < b.id : a.epoch > b.epoch;
}

/**
 * The identity of this node's cluster, and the rule for who shares it.
 *
 * A stranger with another identity is never a member. A process that is already a member stays one when its identity
 * changes, and both nodes take the higher identity. That is how a merge spreads, and how nodes that start a cluster
 * together agree on one identity.
 */
export class Identity {
  /** Fires with the previous identity when it changes, even if only its epoch does. */
  readonly changes: EventQueue<ClusterIdentity>;
  readonly #self: Self;
  /** The cluster that this node is asking to join, and the number of requests under way. */
  #joining: { readonly identity: ClusterIdentity; requests: number } | undefined;

  constructor(log: Log, self: Self) {
    this.changes = new EventQueue(log, 'cluster identity');
    this.#self = self;
  }

  /** Empty until this node has found or started a cluster. */
  get id(): string {
    return this.#self.identity.id;
  }

  /** The identity to put into a request to join. */
  get offered(): ClusterIdentity {
    return this.#joining?.identity ?? this.#self.identity;
  }

  /** @param known the member with the same node id, if there is one */
  excludes(info: NodeInfo, known: Member | undefined): boolean {
    const theirs = info.extension?.identity?.id;
    if (theirs === undefined || theirs === this.id || theirs === this.#joining?.identity.id) return false;
    if (known === undefined || isGone(known)) return true;
    // Older nodes report their peers without an instance.
    const isSameNode = known.extension === undefined && sameHostPort(addressOf(info), known.address);
    return !isSameNode && !isSameProcess(info, known);
  }

  /** Reports the identity of a member. */
  seen(theirs: ClusterIdentity | undefined): void {
    if (theirs === undefined) return;
    if (theirs.id === this.#joining?.identity.id) this.take(this.#joining.identity);
    this.take(theirs);
  }

  /** Ignored unless `identity` outranks the present one. */
  take(identity: ClusterIdentity): void {
    if (!outranks(identity, this.#self.identity)) return;
    const previous = this.#self.identity;
    this.#self.identity = identity;
    this.changes.add(previous);
  }

  /**
   * Admits the nodes of another cluster until the returned function is called. The first one that becomes a member
   * makes this node take their identity, so a join that fails changes nothing.
   *
   * @returns `undefined` while this node is joining a different cluster
   */
  open(theirs: ClusterIdentity): (() => void) | undefined {
    const ours = this.#self.identity;
    // A new epoch makes this node's own members follow, and tells the other cluster that it has merged.
    const identity =
      ours.id === ''
        ? theirs
        : { id: theirs.id, epoch: Math.min(Math.max(ours.epoch, theirs.epoch) + 1, Number.MAX_SAFE_INTEGER) };
    this.#joining ??= { identity, requests: 0 };
    const joining = this.#joining;
    if (joining.identity.id !== theirs.id) return undefined;
    joining.requests++;
    return () => {
      if (--joining.requests === 0) this.#joining = undefined;
    };
  }
}
