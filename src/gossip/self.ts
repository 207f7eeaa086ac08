import type { HostPort } from './address.js';
import type { BootstrapRequest, ClusterIdentity, NodeExtension, NodeInfo, Seat } from './wire/message.js';

/** The state that this node advertises about itself. */
export interface Self {
  readonly id: string;
  /** The advertised address, which other nodes connect to. */
  readonly address: HostPort;
  readonly gossipPort: number;
  readonly enclave: string;
  /** The configured cluster name. A node without one accepts any cluster name. */
  readonly cluster?: string;
  /** Only `Identity` and `Belonging` change it. */
  identity: ClusterIdentity;
  /** Only increases, and only through `raiseAbove` and `refute`. */
  incarnation: number;
  /** This node has announced its departure or is about to, so it doesn't refute reports that it has left. */
  leaving?: true;
  readonly instance: string;
  /** This node's slot in a manager group, if it has one. */
  seat?: Seat | undefined;
  /** Neither this node nor its copy of a value counts towards a quorum. */
  learner?: true | undefined;
  /** This node supports migration. */
  readonly moves?: true;
  /** The part of `Belonging`'s state that peers need. Local code should query `Belonging` instead. */
  seeking?: true | undefined;
  returning?: true | undefined;
  /**
   * Counts, for each other instance with this node's id, how often this node has raised its incarnation to outrank it.
   * Holds at most `MAX_CONFLICTS` entries. If the map is full, a live instance is ignored, and an instance that is gone
   * evicts the oldest entry.
   */
  readonly conflicts: Map<string, number>;
}

/** The cluster rarely remembers more than one previous process of a node. */
const MAX_CONFLICTS = 8;

/**
 * How far to raise the incarnation above the other instance's, for the first conflict, the second, and so on. A
 * previous process that refuted suspicions just before it exited is known under several incarnations, so it can cause
 * several conflicts. The steps grow so that a few raises cover any number of refutations.
 */
const RAISES: readonly number[] = [1, 16, 256, 4096];

/**
 * - `raised`: this node raised its incarnation above the other instance's.
 * - `duplicate-id`: the other instance got ahead again after every raise, so it must be a live node with the same id.
 *   This is returned once. Afterwards this node ignores the conflict, and the instance that is ahead is the member.
 * - `none`: there is no conflict, or it is being ignored.
 */
export type IncarnationConflict = 'raised' | 'duplicate-id' | 'none';

/**
 * Resolves an incarnation conflict, in which other nodes know this node's id with an equal or higher incarnation. That
 * incarnation usually belongs to a previous process whose clock was ahead.
 *
 * The conflict can also involve this node's own instance. A LEAVE doesn't identify its instance, so a late one is
 * attributed to the current process. At the maximum incarnation, only the instance names distinguish the two processes.
 * A node that is leaving never raises its incarnation.
 *
 * @param isGone the other instance is dead or has left, so the id is free
 */
export function raiseAbove(self: Self, known: NodeExtension, isGone = false): IncarnationConflict {
  const { incarnation, instance } = known;
  const { conflicts } = self;
  const isOwn = instance === self.instance && incarnation <= self.incarnation;
  if (self.leaving || isOwn || incarnation < self.incarnation) return 'none';
  const before = conflicts.get(instance) ?? 0;
  const times = isGone && before > RAISES.length ? 0 : before;
  if (times > RAISES.length || !mayRemember(conflicts, instance, isGone)) return 'none';
  conflicts.set(instance, times + 1);
  const raise = RAISES[times];
  if (raise === undefined) return 'duplicate-id';
  self.incarnation = Math.min(incarnation + raise, Number.MAX_SAFE_INTEGER);
  return 'raised';
}

/**
 * Returns true if the instance is tracked or can be added. An instance that is gone can always be added: a node with a
 * duplicate id may have filled the map by restarting, and that must not stop this node from reclaiming the id.
 */
function mayRemember(conflicts: Self['conflicts'], instance: string, isGone: boolean): boolean {
  if (conflicts.has(instance) || conflicts.size < MAX_CONFLICTS) return true;
  const [oldest] = conflicts.keys();
  return isGone && oldest !== undefined && conflicts.delete(oldest);
}

/**
 * Refutes a suspicion of the current incarnation by incrementing it. Suspicions of earlier incarnations are already
 * refuted, and later incarnations don't exist yet.
 */
export function refute(self: Self, incarnation: number): boolean {
  if (incarnation !== self.incarnation) return false;
  self.incarnation = Math.min(incarnation + 1, Number.MAX_SAFE_INTEGER);
  return true;
}

/** Advice for the operator when two nodes have the same id. */
export const UNIQUE_IDS =
  'ids must be unique, so delete the node-id file if --data-dir was copied, or set a different --node-id';

export const DUPLICATE_ID_WARNING: string = `another node has the same id as this one; ${UNIQUE_IDS}`;

/** Returns true if the cluster names differ. A node without a cluster name matches any cluster. */
export function isForeign(self: Self, { cluster }: { readonly cluster?: string } = {}): boolean {
  return cluster !== undefined && self.cluster !== undefined && cluster !== self.cluster;
}

/** Describes this node as it appears in node lists. */
export function selfInfo(self: Self): NodeInfo {
  return {
    id: self.id,
    address: self.address.host,
    port: self.gossipPort,
    httpPort: self.address.port,
    enclave: self.enclave,
    extension: selfExtension(self),
  };
}

function selfExtension(self: Self): NodeExtension {
  const { incarnation, instance, cluster, identity, seat, learner, moves, seeking, returning } = self;
  return {
    incarnation,
    instance,
    ...(cluster !== undefined && { cluster }),
    identity,
    spreads: true,
    remarks: true,
    ...(seat && { seat }),
    ...(learner && { learner }),
    ...(moves && { moves }),
    ...(seeking && { seeking }),
    ...(returning && { returning }),
  };
}

/** Builds this node's join request. */
export function selfBootstrapRequest(self: Self): BootstrapRequest {
  return {
    nodeId: self.id,
    address: self.address.host,
    gossipPort: self.gossipPort,
    httpPort: self.address.port,
    enclave: self.enclave,
    extension: selfExtension(self),
  };
}
