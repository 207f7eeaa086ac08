import { formatHostPort, type HostPort } from '../basics/address.js';
import type { Self } from '../gossip/peers/self.js';
import { whyNotServing } from '../gossip/state/node-state.js';
import type { Clock } from '../ports/ports.js';
import { within } from '../ports/timers.js';
import { isVolunteer } from './authority.js';
import type { ClusterForOperations } from './cluster-for-operations.js';

const MERGE_TIMEOUT_MS = 8000;

export type MergeAnswer =
  | { readonly kind: 'needs-root' }
  | { readonly kind: 'merged' | 'same-cluster'; readonly hasOneList: boolean }
  | { readonly kind: 'cannot-merge' | 'refused' | 'no-answer'; readonly detail: string };

interface MergeParts {
  readonly clock: Clock;
  readonly self: Self;
  readonly cluster: Pick<ClusterForOperations, 'joiner' | 'formation' | 'state' | 'members' | 'listChanger'>;
}

/**
 * Makes this node join the cluster of the node at `address`, regardless of its identity. This node's members follow.
 * Cluster names, secrets and join tokens still apply. Never rejects.
 */
export async function mergeWith({ clock, self, cluster }: MergeParts, address: HostPort): Promise<MergeAnswer> {
  const { joiner, formation, state, members } = cluster;
  if (whyNotServing(state.now) !== undefined || state.now.role === 'attached') {
    return { kind: 'cannot-merge', detail: 'This node is not a cluster member; send the request to another node' };
  }
  if (isVolunteer(members)) return { kind: 'needs-root' };
  const identity = self.identity.id;
  const peers = members.live().length;
  const endMs = clock.monotonicMs() + MERGE_TIMEOUT_MS;
  const inTime = async (run: (signal: AbortSignal) => Promise<boolean>): Promise<boolean> => {
    const timeout = new AbortController();
    const isDone = await within(clock, run(timeout.signal), Math.max(0, endMs - clock.monotonicMs()));
    timeout.abort();
    return isDone === true;
  };
  if (await inTime((signal) => joiner.join([address], { isOrdered: true, signal }))) {
    // Upstream nodes have no identity, so only the member count shows the merge.
    const kind = self.identity.id !== identity || members.live().length > peers ? 'merged' : 'same-cluster';
    return { kind, hasOneList: await inTime((signal) => cluster.listChanger.unite(signal)) };
  }
  const name = formatHostPort(address);
  const finding = formation.book.findingOf(address);
  switch (finding?.state) {
    case 'itself':
      return { kind: 'cannot-merge', detail: `${name} is this node; specify a node in the other cluster` };
    case 'closed':
      return { kind: 'refused', detail: `${name} rejected this node: ${finding.refusal.detail}` };
    case 'met':
      return {
        kind: 'refused',
        detail: `${name} and this node could not admit each other; check --address and --join-policy`,
      };
    default: {
      const odd = formation.book.oddAnswerOf(address);
      return { kind: 'no-answer', detail: odd ? `${name} ${odd}` : `No cluster member answered at ${name}` };
    }
  }
}
