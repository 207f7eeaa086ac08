import type { HostPort } from '../../basics/address.js';
import type { BootstrapRequest, ClusterIdentity, HeldSlot, NodeExtension, NodeInfo } from '../../wire/message.js';
import type { RootListStamp } from '../../wire/root-list-stamp.js';

/** The state that this node advertises about itself. */
export interface Self {
  readonly id: string;
  /** The advertised address, which other nodes connect to. Only `AddressCheck` may change it, and never its port. */
  address: HostPort;
  readonly gossipPort: number;
  readonly enclave: string;
  /** The configured cluster name. A node without one accepts any cluster name. */
  readonly cluster?: string;
  /** The identity of this node's cluster. Only `Identity` and `Formation` may change it. */
  identity: ClusterIdentity;
  /** Never decreases. Only `raiseAbove` and `refute` may change it. */
  incarnation: number;
  /** This node has announced its departure or is about to, so it doesn't refute reports that it has left. */
  leaving?: true | undefined;
  readonly instance: string;
  /** The protocol version that this node speaks. It uses no feature of a later version. Only tests lower it. */
  readonly protocol: number;
  /** This node's slot in a manager group, if it has one. */
  heldSlot?: HeldSlot | undefined;
  /** Neither this node nor its copy of a value counts towards a quorum. */
  learner?: true | undefined;
  /** This node has a data directory, and so supports migration. */
  readonly canMigrate?: true;
  /** The operator chose this node's id. */
  readonly isNamed?: true;
  /** Who may use this node's client API. `private` means its own machine. Only its parent and children are told. */
  readonly access?: 'open' | 'tokens' | 'private';
  readonly zone?: string;
  /** See `NodeExtension.rootListS`. */
  rootListS?: number | undefined;
  /** Set if this node can verify root lists. Only `RootListGossip` may change it. */
  rootList?: RootListStamp;
  /** See `NodeExtension.maxTtlSeconds`. */
  maxTtlSeconds?: number | undefined;
  /** See `NodeExtension`. Only `LatencyAnnouncer` may change these two. */
  majorityMs?: number | undefined;
  stalls?: true | undefined;
  /** A copy of `Formation`'s state, for sending to peers. Local code should query `Formation` instead. */
  seeking?: true | undefined;
  returning?: true | undefined;
  awaits?: string | undefined;
  /** This node is still starting, and a seed has said that a running node has its id. Only `Formation` may set it. */
  isIdTaken?: boolean;
  /**
   * How often this node has raised its incarnation in a conflict, keyed by the other instance. Holds at most
   * `MAX_CONFLICTS` entries. When the map is full, a new instance is only added if it is dead or has left, and replaces
   * the oldest entry.
   */
  readonly conflicts: Map<string, number>;
}

/**
 * Maximum number of conflicting instances to track. The cluster rarely remembers more than one previous process of a
 * node.
 */
const MAX_CONFLICTS = 8;

/**
 * How far to raise the incarnation above the other instance's, for the first conflict, the second, and so on. One
 * previous process can cause several conflicts, because each suspicion it refuted gave it a new incarnation. The steps
 * grow so that a few raises are always enough.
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
 * Raises this node's incarnation if other nodes know its id with an equal or higher one. That usually happens because a
 * previous process had a clock that was ahead. A node never does so while it is leaving, or its id is taken.
 *
 * The conflict can also be with this node's own instance. A LEAVE doesn't name its instance, so a delayed LEAVE is
 * attributed to the current process. At the maximum incarnation, only the instance names distinguish two processes.
 *
 * @param isGone true if the other instance is dead or has left, so the id is free
 */
export function raiseAbove(self: Self, known: NodeExtension, isGone = false): IncarnationConflict {
  const { incarnation, instance } = known;
  const { conflicts } = self;
  const isConflict = instance === self.instance ? incarnation > self.incarnation : incarnation >= self.incarnation;
  if (!isConflict || self.leaving || self.isIdTaken) return 'none';
  const before = conflicts.get(instance) ?? 0;
  const times = isGone && before > RAISES.length ? 0 : before;
  if (times > RAISES.length || !mayRemember(conflicts, instance, isGone)) return 'none';
  conflicts.set(instance, times + 1);
  const raise = RAISES[times];
  if (raise === undefined) return 'duplicate-id';
  self.incarnation = Math.min(incarnation + raise, Number.MAX_SAFE_INTEGER);
  return 'raised';
}

/** Whether this node has given up the fight for its id with another live process. */
export function hasYieldedTo({ conflicts }: Self, instance: string): boolean {
  return (conflicts.get(instance) ?? 0) > RAISES.length;
}

/**
 * Returns true if the instance is already in `conflicts` or can be added. If the map is full, an instance that is dead
 * or has left replaces the oldest entry. Otherwise a node with a duplicate id could fill the map by restarting, and
 * this node could never reclaim the id.
 */
function mayRemember(conflicts: Self['conflicts'], instance: string, isGone: boolean): boolean {
  if (conflicts.has(instance) || conflicts.size < MAX_CONFLICTS) return true;
  const [oldest] = conflicts.keys();
  return isGone && oldest !== undefined && conflicts.delete(oldest);
}

/**
 * Refutes a suspicion by incrementing this node's incarnation. Returns false if the suspicion is about any other
 * incarnation than the current one.
 */
export function refute(self: Self, incarnation: number): boolean {
  if (incarnation !== self.incarnation) return false;
  self.incarnation = Math.min(incarnation + 1, Number.MAX_SAFE_INTEGER);
  return true;
}

/** Advice for the operator when two nodes have the same id. */
export const UNIQUE_IDS =
  'ids must be unique, so delete the node-id file if the data directory was copied, or set a different --node-id';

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
  const { incarnation, instance, cluster, identity, heldSlot, learner, canMigrate, seeking, returning } = self;
  return {
    incarnation,
    instance,
    ...(cluster !== undefined && { cluster }),
    identity,
    protocol: self.protocol,
    ...(heldSlot && { heldSlot }),
    ...(learner && { learner }),
    ...(canMigrate && { canMigrate }),
    ...(self.isNamed && { isNamed: true }),
    ...(self.rootListS !== undefined && { rootListS: self.rootListS }),
    ...(self.maxTtlSeconds !== undefined && { maxTtlSeconds: self.maxTtlSeconds }),
    ...(self.majorityMs !== undefined && { majorityMs: self.majorityMs }),
    ...(self.stalls && { stalls: true }),
    ...(self.zone && { zone: self.zone }),
    ...(seeking && { seeking }),
    ...(returning && { returning }),
    ...(self.awaits !== undefined && { awaits: self.awaits }),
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
