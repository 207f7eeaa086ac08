import { formatHostPort, type HostPort } from '../basics/address.js';
import { holdsForMajority } from '../basics/majority.js';
import type { RootList } from '../gossip/peers/roots.js';
import type { Self } from '../gossip/peers/self.js';
import { PREVIOUS_PROTOCOL } from '../wire/protocol.js';
import type { ClusterForDiscovery } from './cluster-for-discovery.js';
import type { RootSource } from './seeds.js';

const MAX_DROPPED = 32;

/** Keeps this node's root list and the members' view of the roots in step. */
export class RootWatch {
  readonly #self: Self;
  readonly #cluster: ClusterForDiscovery;
  readonly #roots: RootSource;
  /** The addresses that earlier lists named and the current list doesn't, latest first. */
  #dropped: readonly string[] = [];

  constructor(self: Self, cluster: ClusterForDiscovery, roots: RootSource) {
    this.#self = self;
    this.#cluster = cluster;
    this.#roots = roots;
  }

  get dropped(): readonly string[] {
    return this.#dropped;
  }

  /** The listed roots at which no live member runs. Empty on an attached node, which doesn't track the members. */
  get missing(): readonly HostPort[] {
    const { members, state } = this.#cluster;
    if (state.now.role === 'attached') return [];
    const running = new Set([this.#self, ...members.live()].map(({ address }) => formatHostPort(address)));
    return members.roots.list?.roots.filter((root) => !running.has(formatHostPort(root))) ?? [];
  }

  /** Passes a new list to the `Cluster`. A root tells the members which list makes it a root. */
  announce(): void {
    const self = this.#self;
    const cluster = this.#cluster;
    const list = this.#roots.current();
    if (list === undefined || !this.#roots.isPublic) return;
    if (list !== cluster.members.roots.list) this.#adopt(list);
    const rootListS = cluster.members.roots.includesSelf ? list.expiresS : undefined;
    const maxTtlSeconds = rootListS === undefined ? undefined : cluster.ttl.ownSeconds;
    if (rootListS !== self.rootListS) cluster.roster.become({ rootListS, maxTtlSeconds });
  }

  #adopt(list: RootList): void {
    const { members } = this.#cluster;
    const earlier = [...(members.roots.list?.roots.map(formatHostPort) ?? []), ...this.#dropped];
    const listed = new Set(list.roots.map(formatHostPort));
    this.#dropped = earlier.filter((address) => !listed.has(address)).slice(0, MAX_DROPPED);
    members.setRootList(list);
  }

  /**
   * Looks for a newer list if roots are down. While most roots run, only they look, and pass the list on. Roots of
   * 0.10.0 pass nothing on, so their volunteers look too.
   */
  refreshIfDoubtful(): void {
    const list = this.#roots.current();
    const runs = (root: HostPort): boolean => isRunningAt(this.#cluster, root);
    const { members } = this.#cluster;
    const needsAll =
      members.roots.includesSelf ||
      members.live().some(({ isRoot, protocol }) => isRoot && protocol === PREVIOUS_PROTOCOL);
    const isTrusted = list !== undefined && (needsAll ? list.roots.every(runs) : holdsForMajority(list.roots, runs));
    if (!isTrusted) this.#roots.refresh();
  }
}

/** Whether this node or one of its live members runs at a root's address. */
function isRunningAt({ formation }: Pick<ClusterForDiscovery, 'formation'>, root: HostPort): boolean {
  const state = formation.book.stateOf(root);
  return state === 'itself' || state === 'met';
}
