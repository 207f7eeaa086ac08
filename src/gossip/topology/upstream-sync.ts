import { isUpstream, type Member, memberInfo } from '../peers/member.js';
import type { Peers } from '../peers/peers.js';

/**
 * Answers a SYNC as wire v1 does: with one SYNC for each live node, ending with this node. Stops if the peer is
 * unreachable.
 */
export async function syncOneByOne({ members, composer, sender }: Peers, member: Member): Promise<void> {
  const others = members.live().filter((other) => other.id !== member.id);
  for (const info of others.map(memberInfo)) {
    const outcome = await sender.send(member, composer.sync(info));
    // Sopholeth answers 500 if it knows that node at another address.
    const isDisputed = outcome.kind === 'rejected' && outcome.status === 500;
    if (outcome.kind !== 'ok' && !isDisputed) return;
  }
  await sender.send(member, composer.sync());
}

/**
 * Introduces this node to an upstream node, and asks for its members. No message says which dialect that node speaks.
 * REPRAM answers the SYNC and ignores the SYNC_REQUEST, and Sopholeth answers only the SYNC_REQUEST.
 */
export async function askUpstreamNode({ composer, sender }: Peers, member: Member): Promise<void> {
  const outcome = await sender.send(member, composer.sync());
  if (outcome.kind === 'ok' && isUpstream(member)) await sender.send(member, { ...composer.sync(), isRequest: true });
}
