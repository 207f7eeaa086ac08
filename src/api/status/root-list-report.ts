import { formatHostPort, parseHostPort } from '../../basics/address.js';
import type { RootListReport } from '../../operations/node-facts.js';
import { passesRootLists } from '../../wire/protocol.js';
import type { DataPlane } from '../parts/core.js';

/** Limits each array in the report. */
const MAX_ITEMS = 32;

/** Describes this node's root list to the other nodes. Returns `undefined` if the node uses no root list. */
export function rootListReport(core: DataPlane): RootListReport | undefined {
  const { self, tree, rootWatch } = core;
  if (self.rootList === undefined) return undefined;
  const arrays = {
    dropped: rootWatch?.dropped ?? [],
    missing: rootWatch?.missing.map(formatHostPort) ?? [],
    unlisted_voters: unlistedVoters(core),
    children_behind: tree.substrate.rootLists.behind,
    unreached: unreachedBy(core),
  };
  const filled = Object.entries(arrays).filter(([, items]) => items.length > 0);
  const limited = filled.map(([name, items]) => [name, items.slice(0, MAX_ITEMS)]);
  return { expires: self.rootList.expiresS, hash: self.rootList.hash, ...Object.fromEntries(limited) };
}

/** Ids of the members and own children that take no lists from other nodes. */
export function unreachedBy({ cluster, tree }: DataPlane): readonly string[] {
  const members = cluster.members.live().filter(({ protocol }) => !passesRootLists(protocol));
  return [...members.map(({ id }) => id), ...tree.substrate.rootLists.unreached].sort();
}

/** Volunteers keep their votes in an enclave with fewer than three roots. */
function unlistedVoters({ self, cluster }: DataPlane): readonly string[] {
  const { roots } = cluster.members;
  if (!roots.run(self.enclave)) return [];
  const unlisted = cluster.voterTable.list?.voters.filter((voter) => {
    const address = parseHostPort(voter.address);
    return address === undefined || !roots.has(address);
  });
  return unlisted?.map(({ id }) => id) ?? [];
}
