/** Peer routes: gossip messages and join requests (both wire v1), and replica requests. */
export const MESSAGE_PATH = '/v1/gossip/message';
export const BOOTSTRAP_PATH = '/v1/bootstrap';
export const REPLICA_PATH = '/v1/replica';

/** The WebSocket path where transients attach (wire v1). */
export const TREE_PATH = '/v1/ws';

/** The path of the multiplexed WebSocket, and the response header that offers it. */
export const MUX_PATH = '/v1/gossip/mux';
export const MUX_HEADER = 'x-repram-mux';

/** The join request header that carries the joiner's `--tls-mode`, if set. */
export const TLS_HEADER = 'x-repram-tls';

/** Returns a node's view of the cluster to clients and other nodes. */
export const TOPOLOGY_PATH = '/v1/topology';

/**
 * Operator routes for inspecting and changing the cluster. `nodes`, `tasks`, `groups` and `migrations` may be followed
 * by an id.
 */
export const CLUSTER_PREFIX = '/v1/cluster/';
export const NODES_PATH: string = `${CLUSTER_PREFIX}nodes`;
export const OPERATIONS_PATH: string = `${CLUSTER_PREFIX}tasks`;
export const GROUPS_PATH: string = `${CLUSTER_PREFIX}groups`;
export const MIGRATIONS_PATH: string = `${CLUSTER_PREFIX}migrations`;
export const DRAIN_PATH: string = `${CLUSTER_PREFIX}drain`;
export const JOIN_TOKEN_PATH: string = `${CLUSTER_PREFIX}join-token`;
export const JOIN_PATH: string = `${CLUSTER_PREFIX}join`;
export const BEGIN_PATH: string = `${CLUSTER_PREFIX}begin`;
export const MERGE_PATH: string = `${CLUSTER_PREFIX}merge`;
export const REFRESH_PATH: string = `${CLUSTER_PREFIX}refresh-roots`;
export const NEXT_PATH: string = `${CLUSTER_PREFIX}next`;

/** Encodes any well-formed string as a single path segment. */
export function pathSegment(text: string): string {
  // A proxy would read a segment of dots as a relative path.
  return /^\.+$/.test(text) ? text.replaceAll('.', '%2E') : encodeURIComponent(text);
}
