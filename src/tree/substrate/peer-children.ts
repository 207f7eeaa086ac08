// Sopholeth's transients are members and children at once. They write and probe over HTTP, and use the socket only to
// receive. See `gossip/peers/upstream-transients`.

import { type HostPort, sameHostPort } from '../../basics/address.js';
import { isUpstreamTransient } from '../../gossip/peers/upstream-transients.js';
import type { Message, PutMessage } from '../../wire/message.js';
import { isSopholethKey, MAX_VALUE_BYTES_IN_FRAME } from '../../wire/sopholeth.js';
import type { Frame } from '../frame.js';
import type { ClusterForParent } from './cluster-for-parent.js';

interface Child {
  readonly id: string;
  readonly isOurs: boolean;
  /** The address in its hello. */
  readonly address: HostPort;
}

/** Whether the child is the member that has its id. An upstream node names no process, so its address decides. */
export function isPeerChild({ members }: ClusterForParent, { id, isOurs, address }: Child): boolean {
  const member = isOurs ? undefined : members.get(id);
  return member !== undefined && isUpstreamTransient(member) && sameHostPort(member.address, address);
}

/** Whether Sopholeth takes the write. A larger value would make it close the socket. */
export function fitsPeerChild({ key, data }: PutMessage): boolean {
  return isSopholethKey(key) && data.byteLength <= MAX_VALUE_BYTES_IN_FRAME;
}

/**
 * Returns the frame for a message that a child behind NAT would otherwise miss. Without PONGs it evicts all its peers,
 * and then confirms writes that it sends to nobody.
 *
 * A PING has no frame, because only HTTP shows whether the other members can reach the child. A PUT has none, because
 * children get every write anyway.
 */
export function replyFrameOf(message: Message): Frame | undefined {
  switch (message.type) {
    case 'PONG':
      return { type: 'pong', message };
    case 'ACK':
      return { type: 'ack', message };
    case 'SYNC':
      return { type: 'topology_sync', message };
    default:
      return undefined;
  }
}
