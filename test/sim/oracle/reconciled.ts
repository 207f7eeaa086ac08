import type { SimNode } from '../world/node.js';
import type { World } from '../world/world.js';
import { INVARIANTS } from './invariant.js';

/** Enough for the first voter to review the list, and to have the next one elected. */
const EFFECT_MS = 1000;
/** While a TTL limit could fall, the first voter reviews the list every 7.5 s. */
const QUIET_WITHIN_MS = 10_000;

/**
 * Wakes the reconcilers of all nodes, and checks that nothing changes. If something does, a change has woken nobody.
 * Call this once the faults and the clients have stopped.
 */
export async function checkReconciled(world: World): Promise<void> {
  // A node that has just joined gets the past operations from a regular sync, whether or not anything wakes it.
  await world.runUntil(() => haveSameOperations(world.nodes), QUIET_WITHIN_MS);
  // A review that is due anyway may rightly change the list.
  const isResting = ({ core, clock }: SimNode): boolean =>
    core.state.now.role === 'attached' || core.cluster.listChanger.reviewDueMs > clock.monotonicMs() + EFFECT_MS;
  if (!(await world.runUntil(() => world.nodes.every(isResting), QUIET_WITHIN_MS)))
    return world.count('runs whose voters kept reviewing the list');
  world.count('runs whose reconcilers were woken at rest');
  const before = new Map(world.nodes.map((node) => [node, factsOf(node)]));
  for (const { process, core } of world.nodes) process.input(() => core.state.reconcilers.wake());
  await world.run(EFFECT_MS);
  for (const [node, facts] of before) {
    const changes = Object.entries(factsOf(node)).filter(([name, value]) => value !== facts[name]);
    const details = changes.map(([name, value]) => `${name} from ${facts[name]} to ${value}`);
    if (changes.length > 0) world.violated(INVARIANTS.reconciled, `${node.id} changed ${details.join(', ')}`);
  }
  await world.run(0);
}

function haveSameOperations(nodes: readonly SimNode[]): boolean {
  const members = nodes.filter(({ core }) => core.state.now.role === 'member');
  return new Set(members.map(({ core }) => core.cluster.operations.hash())).size <= 1;
}

/** Leaves out what the regular repair sessions change, and the list's TTL limits, which fall with time. */
function factsOf({ self, core: { state, cluster } }: SimNode): Readonly<Record<string, unknown>> {
  const { hasMissedWrites: _missed, lacksRoom: _room, isCache: _cache, ...rest } = state.now;
  return {
    ...rest,
    voters: cluster.voterTable.list?.voters.map(({ id, instance, address }) => `${id}/${instance}@${address}`).join(),
    operations: cluster.operations.hash(),
    slot: self.heldSlot?.slot,
  };
}
