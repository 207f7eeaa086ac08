import { type HostPort, sameHostPort } from '../basics/address.js';
import type { Membership } from '../gossip/membership/membership.js';
import type { Notices } from '../gossip/membership/notices.js';
import { evictionCause, isQuiet, type Member, type MemberEvent } from '../gossip/peers/member.js';
import type { Peers } from '../gossip/peers/peers.js';
import { refute, type Self, selfInfo } from '../gossip/peers/self.js';
import { finalTombstone, tombstoneFor } from '../gossip/peers/tombstones.js';
import type { ClusterPorts } from '../ports/cluster-ports.js';
import type { Tombstone } from '../wire/message.js';

/** Announces this node's own changes to the member list, and keeps the connections in step with that list. */
export class Roster {
  readonly #ports: ClusterPorts;
  readonly #peers: Peers;
  readonly #membership: Membership;
  readonly #notices: Notices;

  constructor(ports: ClusterPorts, peers: Peers, membership: Membership, notices: Notices) {
    this.#ports = ports;
    this.#peers = peers;
    this.#membership = membership;
    this.#notices = notices;
    peers.members.subscribe((event) => this.#memberChanged(event));
    this.start();
  }

  start(): void {
    this.#ports.transport.onConnectionLost = (address) => this.#connectionLost(address);
  }

  stop(): void {
    this.#ports.transport.onConnectionLost = undefined;
  }

  /** Changes this node's description, and announces the change with a higher incarnation. */
  become(change: Pick<Self, 'heldSlot' | 'learner' | 'rootListS' | 'maxTtlSeconds' | 'majorityMs' | 'stalls'>): void {
    const { self, members, state } = this.#peers;
    Object.assign(self, change);
    members.reportRole();
    state.reconcilers.wake();
    refute(self, self.incarnation);
    this.#membership.updateSender.alive(selfInfo(self));
  }

  /**
   * Removes a member from the whole cluster. The member stays out until it rejoins as a new
   * process, and its tombstone expires after a day. Returns `undefined` if the member is unknown.
   *
   * @param member the member as reported by other nodes, if this node doesn't know it
   * @param isAutomatic see `Tombstone.isAutomatic`
   */
  remove(
    memberId: string,
    member: Member | undefined = this.#peers.members.get(memberId),
    isAutomatic = false,
  ): Tombstone | undefined {
    if (member === undefined) return undefined;
    const { clock } = this.#ports;
    const tombstone = this.#peers.members.tombstones.aboveLifted({
      ...tombstoneFor(member, clock.nowMs(), this.#peers.self.id),
      ...(isAutomatic && { isAutomatic }),
    });
    this.#applyRemoval(tombstone);
    return tombstone;
  }

  /** Turns an automatic removal into an operator's removal. Only a reunion of two halves undoes that. */
  makeRemovalFinal(memberId: string): void {
    const automatic = this.#peers.members.tombstones.get(memberId);
    if (!automatic?.isAutomatic) return;
    this.#applyRemoval(finalTombstone(automatic, this.#ports.clock.nowMs(), this.#peers.self.id));
  }

  /**
   * Closes the connections to an address unless a live member uses it. This is needed because a late message can reopen
   * a connection. Returns true if any were closed.
   */
  disconnect(address: HostPort): boolean {
    if (this.#peers.members.live().some((member) => sameHostPort(member.address, address))) return false;
    return this.#ports.transport.forget(address);
  }

  #applyRemoval(tombstone: Tombstone): void {
    this.#peers.members.remove(tombstone);
    this.#membership.updateSender.removed(tombstone);
  }

  #memberChanged({ member, previous, kind }: MemberEvent): void {
    const why = kind === 'evicted' ? { why: evictionCause(member) } : {};
    this.#ports.log[isQuiet(kind) ? 'debug' : 'info'](`member ${kind}`, { peer: member.id, ...why });
    if (kind === 'evicted' || kind === 'left' || kind === 'removed') this.disconnect(member.address);
    // Send the removal notice after the disconnect above, which would otherwise abort it.
    if (kind === 'removed')
      void this.#notices.tellRemoved(member).then((isTold) => isTold && this.disconnect(member.address));
    if (kind === 'moved' && previous !== undefined) this.disconnect(previous.address);
  }

  #connectionLost(address: HostPort): void {
    for (const member of this.#peers.members.live()) {
      if (member.state === 'alive' && sameHostPort(member.address, address)) this.#membership.detector.hint(member.id);
    }
  }
}
