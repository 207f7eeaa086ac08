import { listed } from '../basics/text.js';
import type { NodesWarning } from './assessment.js';
import { byEnclave, type NodeFacts } from './node-facts.js';

type Parent = Pick<NodeFacts, 'id' | 'enclave' | 'state' | 'answer'>;

/** Finds the enclaves whose slots for attached nodes are all taken. An enclave without any slots is meant to be so. */
export function slotShortage(nodes: readonly Parent[]): NodesWarning | undefined {
  const alive = nodes.filter(({ state }) => state === 'alive');
  const ids = [...byEnclave(alive).values()]
    .filter((members) => freeSlots(members) === 0 && members.some(({ answer }) => answer?.slots?.used))
    .flatMap((members) => members.map(({ id }) => id));
  if (ids.length === 0) return undefined;
  const detail = `all slots for attached nodes are taken on ${listed(ids)}; raise --max-children, or add a member`;
  return { detail, nodes: ids };
}

/** Finds the first of `parents` whose children would find no other parent, although its enclave has other members. */
export function slotObjection(parents: readonly Parent[], nodes: readonly Parent[]): string | undefined {
  const enclaves = byEnclave(nodes.filter(({ state }) => state === 'alive'));
  const totals = new Map(
    [...enclaves].map(([name, own]) => [name, own.length > 1 ? freeSlots(own) : Number.POSITIVE_INFINITY]),
  );
  for (const { id, enclave, answer } of parents) {
    if (!answer?.slots?.used) continue;
    const { used } = answer.slots;
    const free = (totals.get(enclave) ?? Number.POSITIVE_INFINITY) - answer.slots.free;
    if (used <= free) continue;
    return (
      `${id} has ${used} attached ${used === 1 ? 'node' : 'nodes'}, but the other members have room for ${free || 'none'}; ` +
      'add a member, stop some attached nodes, or first restart a member with a higher --max-children'
    );
  }
  return undefined;
}

/** A node that doesn't report its slots is assumed to have enough. */
function freeSlots(members: readonly Parent[]): number {
  return members.reduce((sum, { answer }) => sum + (answer?.slots?.free ?? Number.POSITIVE_INFINITY), 0);
}
