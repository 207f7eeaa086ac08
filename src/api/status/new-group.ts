import { shellWord } from '../../basics/notice.js';
import { listed } from '../../basics/text.js';
import type { GroupReport } from '../../operations/healing/cluster-groups.js';

/** Says that a new group doesn't heal yet. If there are several, it names the first. */
export function newGroupNotice(
  groups: readonly GroupReport[],
): { readonly detail: string; readonly command: string } | undefined {
  const group = groups.find(({ isNew }) => isNew);
  if (group === undefined) return undefined;
  const empty = group.members.filter(({ state }) => state !== 'alive' && state !== 'suspect');
  const awaited = listed(empty.map(({ logicalId }) => logicalId)) || 'its managers to agree on its size';
  const command = `repram-node group resume ${shellWord(group.name)}`;
  const advice = `Start the other managers, or run "${command}" to let the group start them`;
  return { detail: `healing is not on yet: the new group ${group.name} waits for ${awaited}. ${advice}`, command };
}
