// Response types of `GET /v1/overview`. The status page uses them too, so this file must not import anything.

/** A node as seen by the responding node. Field names match `GET /v1/cluster/nodes`. */
export interface OverviewNode {
  readonly id: string;
  readonly address: string;
  readonly http_port: number;
  readonly enclave: string;
  readonly state: 'alive' | 'suspect' | 'dead' | 'left' | 'removed';
  /** How long the node has been in this state. Absent if that isn't tracked. */
  readonly since_ms?: number;
  /** Time since the node was last heard from. Absent if it never was. */
  readonly last_heard_ms?: number;
  readonly failed_probes: number;
  readonly self: boolean;
  /**
   * Ids of the node's children. The node reports this and the following fields itself, so they are absent until it
   * responds.
   */
  readonly children?: readonly string[];
  readonly keys?: number;
  readonly version?: string;
}

export interface OverviewEnclave {
  readonly name: string;
  /** Number of replicas that the quorum is based on, including dead ones. */
  readonly replicas: number;
  /** Number of replicas that are responding. */
  readonly live: number;
  /** Number of copies that a write needs to return 201. */
  readonly quorum: number;
}

/** How well the cluster works. `GET /v1/status?verbose` returns the same. */
export interface OverviewAssessment {
  readonly state: 'healthy' | 'degraded' | 'no quorum' | 'stalled' | 'not ready' | 'removed';
  readonly detail: string;
  readonly advice?: string;
}

export interface Overview {
  readonly node_id: string;
  readonly version: string;
  readonly network: string;
  readonly cluster: string | null;
  /** `null` until the node has found or started a cluster. */
  readonly cluster_id: string | null;
  /** Other clusters that this node has seen recently, each with the `host:port` of one of its nodes. */
  readonly other_clusters: readonly { readonly id: string; readonly address: string }[];
  readonly enclave: string;
  readonly role: 'substrate' | 'transient';
  /** The node that this one is attached to. */
  readonly parent: string | null;
  /** Present while the parent can't reach a majority of the enclave. */
  readonly parent_cut_off?: true;
  readonly uptime_ms: number;
  readonly memory_bytes: number;
  readonly storage: { readonly keys: number; readonly bytes: number; readonly max_bytes: number | null };
  /** Write counts since the node started. */
  readonly writes: {
    /** Writes that returned 201. */
    readonly quorum: number;
    /** Writes that returned 202. */
    readonly pending: number;
    /** Writes that returned 503 or 507. */
    readonly refused: number;
    /** Writes received from other nodes and stored here. */
    readonly received: number;
    /** On a transient, writes that a quorum hasn't confirmed yet. */
    readonly waiting: number;
  };
  /** Why the node has no peers to replicate to, or `null` if it has peers. */
  readonly alone: string | null;
  /** Reasons why the node is not ready. Empty if it is ready. */
  readonly unready: readonly string[];
  readonly assessment: OverviewAssessment;
  /** All enclaves, starting with the responding node's own. Empty on a transient, which doesn't track quorums. */
  readonly enclaves: readonly OverviewEnclave[];
  /** All known nodes, starting with the responding node. */
  readonly nodes: readonly OverviewNode[];
}
