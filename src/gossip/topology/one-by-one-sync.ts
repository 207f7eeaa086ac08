import { type Member, memberInfo } from '../peers/member.js';
import type { Peers } from '../peers/peers.js';

/**
 * Answers a SYNC as wire v1 does: with one SYNC for each live node, ending with this node. Stops if the peer is
 * unreachable.
 */
export async function syncOneByOne({ members, composer, sender }: Peers, member: Member): Promise<void> {
  const others = members.live().filter((other) => other.id !== member.id);
  for (const info of others.map(memberInfo)) {
    const outcome = await sender.send(member, composer.sync(info));
    if (outcome.kind !== 'ok') return;
  }
  await sender.send(member, composer.sync());
}
