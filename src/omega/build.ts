import type { Self } from '../gossip/peers/self.js';
import type { Ports } from '../ports/ports.js';
import { passesRootLists } from '../wire/protocol.js';
import { NO_ROOT_LIST } from '../wire/root-list-stamp.js';
import type { ClusterForDiscovery } from './cluster-for-discovery.js';
import { PassedLists } from './passed-lists.js';
import { stampOf } from './root-list.js';
import { RootWatch } from './root-watch.js';
import { SeedSearch } from './seed-search.js';
import { type Seeds, throttled } from './seeds.js';

interface Discovery {
  /** Contacts the seeds for as long as this node is a member. */
  readonly search: SeedSearch;
  /** Set if this node uses a root list. */
  readonly rootWatch: RootWatch | undefined;
  /** The seeds for a transient, which looks for a parent instead of running the search. */
  readonly parentSeeds: Pick<Seeds, 'current' | 'subscribe'> & { refresh(): void };
}

/** Builds seed discovery, and runs the search only while this node is a member. */
export function buildDiscovery(
  ports: Ports,
  self: Self,
  intervalMs: number,
  cluster: ClusterForDiscovery,
  seeds: Seeds,
): Discovery {
  const watch = seeds.roots && new RootWatch(self, cluster, seeds.roots);
  cluster.formation.addressCheck.moves.subscribe(() => watch?.announce());
  // Subscribe before the search does, so that this node's first join request says whether it is a root.
  seeds.subscribe(() => watch?.announce());
  if (passesRootLists(self.protocol)) passListsOn(ports, cluster, seeds);
  const { book } = cluster.formation;
  if (seeds.roots?.isPublic) {
    book.subscribe(() => {
      if (book.isReferredToRoots(seeds.current())) seeds.roots?.useAsSeeds();
    });
  }
  const search = new SeedSearch(ports, intervalMs, cluster, seeds, watch && (() => watch.refreshIfDoubtful()));
  cluster.formation.actions.subscribe((action) => {
    if (action === 'attach') search.stop();
    // Deferred, so that the tree has changed the role before the first join request.
    if (action === 'rejoin') queueMicrotask(() => search.resume());
  });
  cluster.state.removals.subscribe(() => {
    search.stop();
    seeds.stop();
  });
  return {
    search,
    rootWatch: watch,
    parentSeeds: {
      current: () => seeds.current(),
      subscribe: (listener) => seeds.subscribe(listener),
      // Limit seed refreshes to one per recovery interval, as for any other isolated node. The first refresh already
      // happened at startup.
      refresh: throttled(ports.clock, intervalMs, () => seeds.refresh()),
    },
  };
}

/** Lets this node take root lists from other nodes, and pass on each new list. */
function passListsOn(ports: Ports, { rootLists, members }: ClusterForDiscovery, seeds: Seeds): void {
  const { roots } = seeds;
  if (roots === undefined) return;
  rootLists.keeper = new PassedLists(ports, roots, members);
  let known = roots.current();
  rootLists.spread(known ? stampOf(known) : NO_ROOT_LIST);
  seeds.subscribe(() => {
    const list = roots.current();
    if (list === undefined || list === known) return;
    known = list;
    rootLists.spread(stampOf(list));
  });
}
