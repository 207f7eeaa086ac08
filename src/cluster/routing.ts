import { instanceIn } from '../gossip/peers/composer.js';
import { mayBeProcessOf } from '../gossip/peers/member.js';
import type { MemberTable } from '../gossip/peers/member-table.js';
import { isForeign, type Self } from '../gossip/peers/self.js';
import { speakerOf } from '../gossip/peers/volunteer-filter.js';
import type { Message, NodeInfo } from '../wire/message.js';

/**
 * - `deliver`: the part that handles this type of message gets it.
 * - `misdirected`: see `isMisdirected`.
 * - `stranger`: only members may send it, and its sender is unknown.
 * - `other-name`: the sender's cluster has another name.
 * - `other-identity`: the sender's cluster has the same name, but formed on its own.
 */
type Route =
  | { readonly kind: 'deliver' | 'misdirected' | 'stranger' }
  | { readonly kind: 'other-name' | 'other-identity'; readonly speaker: NodeInfo };

type Members = Pick<MemberTable, 'get' | 'hasOtherIdentity'>;

const DELIVER: Route = { kind: 'deliver' };

const FROM_MEMBERS_ONLY: ReadonlySet<Message['type']> = new Set(['PUTS', 'NEWS', 'LEAVE', 'CONSENT', 'MOVE']);

/** Decides what to do with an incoming message. Changes nothing. */
export function routeOf(message: Message, self: Self, members: Members): Route {
  if (isMisdirected(message, self)) return { kind: 'misdirected' };
  const speaker = speakerOf(message);
  if (speaker !== undefined) {
    if (isForeign(self, speaker.extension)) return { kind: 'other-name', speaker };
    if (members.hasOtherIdentity(speaker)) return { kind: 'other-identity', speaker };
  }
  return isFromStranger(message, members) ? { kind: 'stranger' } : DELIVER;
}

/** Detects a PING for another node. The sender is probing a previous owner of this address, so the probe must fail. */
export function isMisdirected(message: Message, self: Pick<Self, 'id'>): boolean {
  return message.type === 'PING' && message.to !== '' && message.to !== self.id;
}

/**
 * Messages that change values or membership must come from a known process. Most carry no cluster identity, so they
 * could be meant for the previous owner of this address.
 */
function isFromStranger({ type, from, messageId }: Message, members: Members): boolean {
  const instance = FROM_MEMBERS_ONLY.has(type) ? instanceIn(messageId) : undefined;
  if (instance === undefined) return false;
  const sender = members.get(from);
  return sender === undefined || !mayBeProcessOf(sender, instance);
}
