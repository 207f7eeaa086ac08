/** Paths for peers: gossip messages, requests to join (both wire v1), and requests between replicas. */
export const MESSAGE_PATH = '/v1/gossip/message';
export const BOOTSTRAP_PATH = '/v1/bootstrap';
export const REPLICA_PATH = '/v1/replica';

/** The WebSocket path at which a node that cannot be dialled attaches (wire v1). */
export const TREE_PATH = '/v1/ws';

/** The WebSocket path for many small messages at a time, and the header of an answer that offers it. */
export const MUX_PATH = '/v1/gossip/mux';
export const MUX_HEADER = 'x-repram-mux';

/** What this header says in the answer to the handshake where the node also reads writes as CBOR. */
export const MUX_WITH_CBOR = '2';

/** The header of a request to join that says the `--tls-mode` of the joiner, where it is given. */
export const TLS_HEADER = 'x-repram-tls';

/** Where clients and nodes ask a node for its place in the cluster. */
export const TOPOLOGY_PATH = '/v1/topology';

/** The paths below which operators see and change the cluster. `nodes`, `tasks`, `groups` and `migrations` may be followed by an id. */
export const CLUSTER_PREFIX = '/v1/cluster/';
export const NODES_PATH: string = `${CLUSTER_PREFIX}nodes`;
export const TASKS_PATH: string = `${CLUSTER_PREFIX}tasks`;
export const GROUPS_PATH: string = `${CLUSTER_PREFIX}groups`;
export const MIGRATIONS_PATH: string = `${CLUSTER_PREFIX}migrations`;
export const DRAIN_PATH: string = `${CLUSTER_PREFIX}drain`;
export const JOIN_TOKEN_PATH: string = `${CLUSTER_PREFIX}join-token`;
export const JOIN_PATH: string = `${CLUSTER_PREFIX}join`;
export const BEGIN_PATH: string = `${CLUSTER_PREFIX}begin`;
export const MERGE_PATH: string = `${CLUSTER_PREFIX}merge`;
export const NEXT_PATH: string = `${CLUSTER_PREFIX}next`;

/** `text` as one segment of a path, whatever well-formed text it is. */
export function pathSegment(text: string): string {
  // A proxy would read a segment of dots as a relative path.
  return /^\.+$/.test(text) ? text.replaceAll('.', '%2E') : encodeURIComponent(text);
}
