// What `GET /v1/overview` answers. The page reads it too, so this file imports nothing.

/** A node as the one that is asked sees it. The fields are those of `GET /v1/cluster/nodes`. */
export interface OverviewNode {
  readonly id: string;
  readonly address: string;
  readonly http_port: number;
  readonly enclave: string;
  readonly state: 'alive' | 'suspect' | 'dead' | 'left' | 'removed';
  /** How long it has been in this state; absent where nobody has counted. */
  readonly since_ms?: number;
  /** Time since its last sign of life; absent where there was none. */
  readonly last_heard_ms?: number;
  readonly failed_probes: number;
  readonly self: boolean;
  /** Ids of the nodes that are attached to it. What follows is its own word, and absent until it has given it. */
  readonly children?: readonly string[];
  readonly keys?: number;
  readonly version?: string;
}

export interface OverviewEnclave {
  readonly name: string;
  /** The replicas that a quorum is taken over, the dead included. */
  readonly replicas: number;
  /** Those that answer. */
  readonly live: number;
  /** Copies that a write needs for a 201. */
  readonly quorum: number;
}

export interface Overview {
  readonly node_id: string;
  readonly version: string;
  readonly network: string;
  readonly cluster: string | null;
  /** `null` until the node has found or started a cluster. */
  readonly cluster_id: string | null;
  /** Clusters with another identity that this node has met lately, each with the `host:port` of one node. */
  readonly other_clusters: readonly { readonly id: string; readonly address: string }[];
  readonly enclave: string;
  readonly role: 'substrate' | 'transient';
  /** The node that this one is attached to. */
  readonly parent: string | null;
  readonly uptime_ms: number;
  readonly memory_bytes: number;
  readonly storage: { readonly keys: number; readonly bytes: number; readonly max_bytes: number | null };
  /** Since the start of the node. */
  readonly writes: {
    /** Answered 201. */
    readonly quorum: number;
    /** Answered 202. */
    readonly pending: number;
    /** Answered 503 or 507. */
    readonly refused: number;
    /** Of other nodes, and stored here. */
    readonly received: number;
    /** Writes of a transient that no quorum is known to hold yet. */
    readonly waiting: number;
  };
  /** Why the node has nobody to share its data with; `null` where it has. */
  readonly alone: string | null;
  /** What keeps the node from being ready; empty where it is. */
  readonly unready: readonly string[];
  /** The own enclave first. Empty where the node is a transient: it does not know who counts. */
  readonly enclaves: readonly OverviewEnclave[];
  /** This node first. */
  readonly nodes: readonly OverviewNode[];
}
