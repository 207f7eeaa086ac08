import type { HostPort } from './address.js';
import type { BootstrapRequest, ClusterIdentity, NodeExtension, NodeInfo, Seat } from './wire/message.js';

/** What this node says about itself. */
export interface Self {
  readonly id: string;
  /** The advertised address: where others dial this node. */
  readonly address: HostPort;
  readonly gossipPort: number;
  readonly enclave: string;
  /** The name of the cluster this node is meant for; absent where it has none, and takes part in whatever it meets. */
  readonly cluster?: string;
  /** Only `Identity` and `Belonging` change it. */
  identity: ClusterIdentity;
  /** Rises, and only here: see `raiseAbove` and `refute`. */
  incarnation: number;
  /** It has said, or is about to say, that it leaves, and does not refute what others say of that. */
  leaving?: true;
  readonly instance: string;
  /** Its place in a group of managers, once it has taken one. */
  seat?: Seat | undefined;
  /** It counts for no quorum, nor does its copy. */
  learner?: true | undefined;
  /** It can take part in a move. */
  readonly moves?: true;
  /** The state of `Belonging`, as far as peers need it. Code in this node asks `Belonging`. */
  seeking?: true | undefined;
  returning?: true | undefined;
  /**
   * Incarnation conflicts: how often this node has raised its incarnation above that of another instance of its id.
   * Bounded by `MAX_CONFLICTS`: further instances are ignored while they live, and one that is gone takes the place
   * of the oldest.
   */
  readonly conflicts: Map<string, number>;
}

/** Hardly more than one former process of a node is remembered anywhere. */
const MAX_CONFLICTS = 8;

/**
 * By how much the incarnation is raised above that of another instance, the first time and the next ones. A former
 * process that refuted shortly before it ended is known by several incarnations, so there may be several conflicts
 * with it. The steps grow, so that a few are enough for however many refutations.
 */
const RAISES: readonly number[] = [1, 16, 256, 4096];

/**
 * - `raised`: the incarnation was raised above that of the other instance.
 * - `duplicate-id`: the other instance is ahead again after every raise. So it is no former process but a living node
 *   with the same id. Returned once; from then on this node leaves the conflict alone, and the instance that is ahead
 *   is the member.
 * - `none`: there is no conflict, or it is left alone.
 */
export type IncarnationConflict = 'raised' | 'duplicate-id' | 'none';

/**
 * Resolves an incarnation conflict: others know this node's id in an incarnation that is not below its own. That is
 * one of a former process, whose clock was ahead of this one's.
 *
 * The conflict may name this node's own instance: a goodbye does not say whose it was, and a late one is put down to
 * the process that is known. Above the largest incarnation there is none; there the instances tell the two apart. A
 * node that leaves raises nothing, and stays away.
 *
 * @param isGone the other instance is dead or has left: its place is free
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
 * Whether the instance is remembered, or can be. Another node with this id may be started again any number of times:
 * once it is gone, those before it must not keep this one from its place.
 */
function mayRemember(conflicts: Self['conflicts'], instance: string, isGone: boolean): boolean {
  if (conflicts.has(instance) || conflicts.size < MAX_CONFLICTS) return true;
  const [oldest] = conflicts.keys();
  return isGone && oldest !== undefined && conflicts.delete(oldest);
}

/**
 * Raises the incarnation above the one in which this node is suspected, if that is the present one. A suspicion of an
 * earlier one was refuted before, and there can be none of a later one.
 */
export function refute(self: Self, incarnation: number): boolean {
  if (incarnation !== self.incarnation) return false;
  self.incarnation = Math.min(incarnation + 1, Number.MAX_SAFE_INTEGER);
  return true;
}

/** What an operator does where two nodes have one id. */
export const UNIQUE_IDS =
  'ids must be unique: delete the file node-id in a --data-dir that was copied, or give another --node-id';

/** Tells an operator that two nodes have one id. */
export const DUPLICATE_ID_WARNING: string = `another node bears the id of this one; ${UNIQUE_IDS}`;

/** Whether something comes from a cluster of another name. A node without a name belongs to any cluster. */
export function isForeign(self: Self, { cluster }: { readonly cluster?: string } = {}): boolean {
  return cluster !== undefined && self.cluster !== undefined && cluster !== self.cluster;
}

/** This node as others list it. */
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

/** This node asking to join. */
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
