import type { Overview, OverviewNode } from '../api/status/overview-json.js';
import { groupBy } from '../basics/group-by.js';
import { inOrder, type Transient } from './format.js';

/** Fraction of the storage limit at which the page shows a warning. */
export const NEARLY_FULL = 0.9;

/** How long a node stays in the diagram after it leaves or is removed. */
const FAREWELL_MS = 60_000;

/** The cluster as shown in the diagram and the table. */
export interface DisplayedCluster {
  readonly substrates: readonly OverviewNode[];
  readonly transients: readonly Transient[];
}

export function isLive({ state }: OverviewNode): boolean {
  return state === 'alive' || state === 'suspect';
}

/** Selects a node's colour and shape. A `troubled` node is alive, but reports a problem. */
export function conditionOf({ state, problems }: OverviewNode): OverviewNode['state'] | 'troubled' {
  return state === 'alive' && problems?.length ? 'troubled' : state;
}

/** This node and failing nodes stay visible, however large the cluster is. */
export function isNotable(node: OverviewNode | undefined): boolean {
  return node !== undefined && (node.self || ['troubled', 'suspect', 'dead'].includes(conditionOf(node)));
}

export function transientCondition({ isAdrift, node }: Transient): string {
  if (isAdrift) return 'adrift';
  return node ? conditionOf(node) : 'alive';
}

/** The running nodes that report this problem. */
export function nodesWith(problem: string, nodes: readonly OverviewNode[]): readonly OverviewNode[] {
  return nodes.filter(({ state, problems }) => state === 'alive' && problems?.includes(problem));
}

export function clusterOf(overview: Overview): DisplayedCluster {
  const { nodes, role, node_id: self, parent } = overview;
  const others = nodes.filter((node) => !node.self).sort(inOrder);
  const substrates = role === 'transient' ? others : [...nodes.filter((node) => node.self), ...others];
  const transients = new Map<string, Transient>();
  if (role === 'transient') {
    const node = nodes.find(({ id }) => id === self);
    transients.set(self, { id: self, isSelf: true, node, parent: parent ?? undefined, isAdrift: parent === null });
  }
  // If a live node and a dead node both list the same child, believe the live one.
  const tellers = [...substrates.filter(isLive), ...substrates.filter((node) => !isLive(node))];
  const known = new Set(substrates.filter(isLive).map(({ id }) => id));
  for (const teller of tellers) {
    for (const id of teller.children ?? []) {
      if (transients.has(id) || known.has(id)) continue;
      transients.set(id, { id, isSelf: false, parent: teller.id, isAdrift: !isLive(teller) });
    }
  }
  // A member that has come back as an attached node is only news while the voters still miss it.
  const hasAttached = ({ id, state, voter }: OverviewNode) =>
    ['left', 'removed'].includes(state) && !voter && transients.get(id)?.isAdrift === false;
  return {
    substrates: substrates.filter((node) => !hasAttached(node)),
    transients: [...transients.values()].sort(inOrder),
  };
}

/** Groups the substrates to draw by enclave, starting with this node's enclave. */
export function groupsOf({ substrates }: DisplayedCluster, enclave: string): readonly (readonly OverviewNode[])[] {
  const isShown = (node: OverviewNode) => isLive(node) || node.state === 'dead' || (node.since_ms ?? 0) < FAREWELL_MS;
  const groups = [...groupBy(substrates.filter(isShown), (node) => node.enclave)];
  return groups.sort(([a], [b]) => Number(b === enclave) - Number(a === enclave)).map(([, group]) => group);
}
