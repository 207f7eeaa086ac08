// Sopholeth's default role is a transient, such as an agent's laptop. Unlike our attached nodes, it joins as a peer
// and sends its writes to each member over HTTP. It may also attach to a parent, or it may be a server in a cluster
// that has no parents at all. So it is a member like any other while it answers, but nobody misses it once it is gone.

import { isUpstream, type Member } from './member.js';

export function isUpstreamTransient(member: Member): boolean {
  return isUpstream(member) && member.inbound === false;
}

/** Whether the member is a transient that is behind NAT, asleep or gone. That is no fault of the cluster. */
export function isAbsentTransient(member: Member): boolean {
  return isUpstreamTransient(member) && !(member.state === 'alive' && member.verified);
}
