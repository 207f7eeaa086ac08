import type { Reach } from '../../basics/reach.js';
import type { Formation } from '../../gossip/formation/formation.js';
import type { Self } from '../../gossip/peers/self.js';
import type { OwnState } from '../../gossip/state/own-state.js';
import type { JoinTokens } from '../../gossip/topology/join-tokens.js';
import type { Jobs } from '../../jobs/jobs.js';
import type { AgeBound, ClusterKeys } from '../../network/envelope/authentication.js';
import type { HttpTransport } from '../../network/transport/http-transport.js';
import type { RootWatch } from '../../omega/root-watch.js';
import type { SeedSearch } from '../../omega/seed-search.js';
import type { Seeds } from '../../omega/seeds.js';
import type { ControlPlane } from '../../operations/build.js';
import type { Outlook } from '../../operations/expiries.js';
import type { RejectedFile } from '../../operations/rejected-files.js';
import type { ClusterClock } from '../../ports/cluster-clock.js';
import type { TtlRange } from '../../replication/ttl-limits.js';
import type { MemoryStore } from '../../store/memory-store.js';
import type { TreeManager } from '../../tree/tree-manager.js';
import type { ClusterForApi } from './cluster-for-api.js';
import type { RefusedNode } from './refused-node.js';

/** The parts that store values and keep the node in its cluster. They don't depend on the control plane. */
export interface DataPlane {
  readonly self: Self;
  readonly keys: ClusterKeys;
  readonly tokens: JoinTokens;
  readonly ageBound: AgeBound;
  readonly clock: ClusterClock;
  readonly store: MemoryStore;
  readonly ttl: TtlRange;
  readonly transport: HttpTransport;
  readonly cluster: ClusterForApi;
  readonly jobs: Jobs;
  readonly state: OwnState;
  readonly search: SeedSearch;
  readonly tree: TreeManager;
  readonly seeds: Seeds;
  readonly rootWatch: Pick<RootWatch, 'dropped' | 'missing'> | undefined;
  readonly formation: Formation;
  readonly askedTokens: { readonly client: boolean; readonly admin: boolean };
  readonly reach: () => Reach;
  readonly refusedNode: RefusedNode;
  readonly outlook: () => Outlook;
  readonly rejectedFiles: () => readonly RejectedFile[];
}

/** The parts that make a node a member of a cluster, without its HTTP server. */
export interface Core extends DataPlane, ControlPlane {
  /** Active while a request that is read now may have waited so long that its client has moved on. */
  readonly thaw: { readonly isActive: boolean } | undefined;
}
