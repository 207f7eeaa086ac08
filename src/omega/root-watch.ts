import type { HostPort } from '../basics/address.js';
import { holdsForMajority } from '../basics/majority.js';
import type { Self } from '../gossip/peers/self.js';
import type { ClusterForDiscovery } from './cluster-for-discovery.js';
import type { RootSource } from './seeds.js';

/** Keeps this node's root list and the members' view of the roots in step. */
export class RootWatch {
  readonly #self: Self;
  readonly #cluster: ClusterForDiscovery;
  readonly #roots: RootSource;

  constructor(self: Self, cluster: ClusterForDiscovery, roots: RootSource) {
    this.#self = self;
    this.#cluster = cluster;
    this.#roots = roots;
  }

  /** Passes a new list to the `Cluster`. A root tells the members that the list exists. */
  announce(): void {
    const [self, cluster, list] = [this.#self, this.#cluster, this.#roots.current()];
    if (list === undefined || !this.#roots.isPublic) return;
    if (list !== cluster.members.roots.list) cluster.members.setRootList(list);
    const rootListS = cluster.members.roots.includesSelf ? list.expiresS : undefined;
    const maxTtlSeconds = rootListS === undefined ? undefined : cluster.ttl.ownSeconds;
    if (rootListS !== self.rootListS) cluster.roster.become({ rootListS, maxTtlSeconds });
  }

  /**
   * Looks for a newer list if a root has announced one, or if roots are down. While most roots
   * run, only they look, and the other nodes hear of the list from them.
   */
  refreshIfDoubtful(): void {
    const list = this.#roots.current();
    const runs = (root: HostPort): boolean => isRunningAt(this.#cluster, root);
    const isTrusted =
      list !== undefined &&
      (this.#cluster.members.roots.includesSelf ? list.roots.every(runs) : holdsForMajority(list.roots, runs)) &&
      this.#cluster.members.live().every(({ extension }) => (extension?.rootListS ?? 0) <= list.expiresS);
    if (!isTrusted) this.#roots.refresh();
  }
}

/** Whether this node or one of its live members runs at a root's address. */
function isRunningAt({ formation }: Pick<ClusterForDiscovery, 'formation'>, root: HostPort): boolean {
  const state = formation.book.stateOf(root);
  return state === 'itself' || state === 'met';
}
