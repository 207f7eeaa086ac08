import type { Weakness } from '../../ports/uplink.js';
import type { DataPlane } from '../parts/core.js';

const ON_WRITES = ', and their default writes accept a 202, which may be lost';

/** Says why this node can't promise current reads and confirmed writes, if it can't. */
export function weaknessOf({
  self: { id },
  cluster,
  state,
}: DataPlane): { reason: Weakness; detail: string } | undefined {
  const reason = cluster.calls.weakness;
  if (reason === undefined) return undefined;
  const who = state.now.role === 'attached' ? `${id} or its parent` : id;
  const causes: Record<Weakness, string> = {
    upstream: `${id}'s parent is an upstream node, or its enclave has both upstream nodes and nodes of 0.10.0`,
    enclave: `${id}'s parent is in another enclave`,
    replication: `${who} has --replication 1 or 2`,
    'write-timeout': `${who} has --write-timeout 0`,
  };
  const onReads = `So the clients' default reads use ${id}'s own copy, which may be outdated`;
  const result = cluster.calls.weaknessOfWrites === undefined ? onReads : onReads + ON_WRITES;
  return { reason, detail: `${causes[reason]}. ${result}` };
}
