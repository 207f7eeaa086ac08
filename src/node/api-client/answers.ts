import { z } from 'zod';
import type { EventParent } from '../events/node-event.js';
import type { ClusterMigration } from './migration.js';

/** A node's storage usage. `max_bytes` is `null` if there is no limit. */
export interface Storage {
  readonly keys: number;
  readonly bytes: number;
  readonly max_bytes: number | null;
}

export interface TopologyPeer {
  readonly id: string;
  readonly address: string;
  readonly http_port: number;
  readonly enclave?: string | undefined;
  readonly x?: { readonly incarnation?: number | undefined; readonly instance?: string | undefined } | undefined;
  readonly [extra: string]: unknown;
}

/** Response of `GET /v1/topology`. Nodes may add fields. */
export interface Topology {
  readonly node_id: string;
  readonly enclave: string;
  readonly peers: readonly TopologyPeer[];
  /** Dead nodes that still count toward the quorum. Older nodes omit this field and the next three. */
  readonly dead?: readonly TopologyPeer[] | undefined;
  readonly role?: string | undefined;
  /** The node's parent. Only nodes that accept no inbound connections have a parent. */
  readonly parent?: TopologyPeer | null | undefined;
  /** The nodes attached to this one. */
  readonly children?: readonly { readonly id: string; readonly enclave?: string | undefined }[] | undefined;
  /** Older nodes omit this field. */
  readonly storage?: Storage | undefined;
  /** Human-readable reason why the node is not ready. */
  readonly waiting?: string | undefined;
  /** Present while transfers to or from a peer keep timing out. Human-readable. */
  readonly stalled?: string | undefined;
  /** True while the node rejects writes because its storage is full. */
  readonly full?: boolean | undefined;
  /** True while the node can't save its votes in its data directory. */
  readonly unwritable?: boolean | undefined;
  /** This node's view of the voters for conditional writes. Attached nodes and older nodes omit this field. */
  readonly voters?:
    | { readonly list: string; readonly seats: number; readonly running: readonly string[]; readonly can_vote: boolean }
    | undefined;
  readonly [extra: string]: unknown;
}

/** The root list section of a node's status. Nodes may add fields, states and codes. */
export interface RootListStatus {
  readonly state: string;
  readonly root: boolean;
  readonly trusted_keys: readonly string[];
  readonly list?:
    | { readonly expires_unix_seconds: number; readonly nodes: readonly string[]; readonly key: string }
    | undefined;
  readonly last_refresh_unix_seconds: number;
  readonly last_failure?: { readonly source: string; readonly code: string } | undefined;
  readonly [extra: string]: unknown;
}

/** How well the cluster works. Later releases may add states. */
export interface ClusterAssessment {
  /** `healthy`, `degraded`, `no quorum`, `stalled`, `not ready` or `removed`. */
  readonly state: string;
  /** What is wrong and what still works. Human-readable. */
  readonly detail: string;
  /** What to do about dead nodes. Human-readable. */
  readonly advice?: string | undefined;
}

/** Response of `GET /v1/status`. Nodes may add fields. */
export interface NodeStatus {
  /** Describes only this node: it is `healthy` until it is removed, even if other nodes are down. */
  readonly status: string;
  /** Sent only on request. Earlier releases never send this field. */
  readonly assessment?: ClusterAssessment | undefined;
  readonly node_id: string;
  readonly network: string;
  readonly enclave: string;
  readonly uptime?: string | undefined;
  readonly memory?: Readonly<Record<string, unknown>> | undefined;
  /** Number of other nodes that this node knows. Older nodes omit this field and the next two. */
  readonly members?: { readonly up: number; readonly down: number } | undefined;
  /**
   * `needed` is the number of copies that a write needs for a 201, and `live` is the number of live replicas.
   * Transients omit this field.
   */
  readonly quorum?: { readonly needed: number; readonly live: number } | undefined;
  readonly storage?: Storage | undefined;
  /**
   * Why the node has no peer to replicate to. Omitted if it has a peer. Older nodes never send this field, and later
   * releases may add causes.
   */
  readonly alone?: { readonly cause: string; readonly detail: string } | undefined;
  /** The cluster's identity, or `null` until the node has one. Earlier releases omit this field and the next two. */
  readonly cluster_id?: string | null | undefined;
  /**
   * The node's relation to its cluster: `seeking`, `returning`, `provisional`, `member`, `minority`, `unattached` or
   * `transient`.
   */
  readonly belonging?: string | undefined;
  /** Why the node is not ready. Omitted once it is ready. */
  readonly waiting?: string | undefined;
  /** Present while transfers to or from a peer keep timing out. Human-readable. */
  readonly stalled?: string | undefined;
  /** Requests per second that the asking client may send, or `null` for no limit. Earlier releases omit this field. */
  readonly rate_limit?: number | null | undefined;
  /** The state of the signed root list. Omitted if no list is configured. Older nodes never send this field. */
  readonly omega?: RootListStatus | undefined;
  /** `substrate` or `transient`. Each field below is sent for only one of these roles. */
  readonly role?: string | undefined;
  /** The number of nodes attached to this substrate, and how many more it accepts. */
  readonly children?: number | undefined;
  readonly room?: number | undefined;
  /** Whether this transient is attached, and to which parent. */
  readonly attachment?: string | undefined;
  readonly parent?: EventParent | null | undefined;
  /** How often this transient has changed parents, by cause. `last` describes the most recent change. */
  readonly reattachments?: Readonly<Record<string, unknown>> | undefined;
  /** Number of this transient's writes that are not yet known to have reached a quorum. */
  readonly writes_waiting?: number | undefined;
  readonly [extra: string]: unknown;
}

/** Response of `GET /v1/cluster/next`: whether it is safe to stop another node, and why. */
export interface Next {
  readonly ok: boolean;
  readonly detail: string;
  /** Omitted until the node is in a cluster. Earlier releases never send this field. */
  readonly cluster_id?: string | undefined;
  /** What would be lost if the queried node stopped now. Omitted if nothing would, and by earlier releases. */
  readonly stop_warning?: string | undefined;
}

/** Response of `POST /v1/cluster/merge`: `merged` or `same_cluster`, and the identity of the resulting cluster. */
export interface Merged {
  readonly status: string;
  readonly cluster_id: string;
}

/** Response of `POST /v1/cluster/begin`: `begun`, or `in_a_cluster` if the node already belongs to one. */
export interface Begun {
  readonly status: string;
}

/** A cluster member as seen by the queried node. Nodes may add fields and states. */
export interface ClusterNode {
  readonly id: string;
  readonly address: string;
  readonly http_port: number;
  readonly enclave: string;
  /** `alive`, `suspect`, `dead`, `left` or `removed`. */
  readonly state: string;
  /** Omitted for older nodes. */
  readonly incarnation?: number | undefined;
  /** Milliseconds since the node was last heard from. Omitted if it never was. */
  readonly last_heard_ms?: number | undefined;
  readonly failed_probes: number;
  /** `substrate` or `transient`. This field and the next two are omitted if the node doesn't respond. */
  readonly role?: string | undefined;
  /** Ids of the nodes attached to this node. */
  readonly children?: readonly string[] | undefined;
  readonly version?: string | undefined;
  /** Whether this is the queried node. */
  readonly self: boolean;
  readonly [extra: string]: unknown;
}

export interface ClusterTaskStep {
  readonly name: string;
  /** `running`, `done`, `failed` or `skipped`. */
  readonly state: string;
  readonly detail: string;
}

/** An operation that an operator asked the cluster to perform. Nodes may add fields and kinds. */
export interface ClusterTask {
  readonly id: string;
  readonly kind: string;
  /** What the task acts on: a node id, a manager group, or a slot in a group. */
  readonly target: string;
  /** `running`, `done` or `failed`. */
  readonly state: string;
  readonly steps: readonly ClusterTaskStep[];
  /** Id of the node that runs the task. */
  readonly by: string;
  /** Both timestamps are in ISO 8601 format. */
  readonly began_at: string;
  readonly changed_at: string;
  readonly [extra: string]: unknown;
}

/** A slot in a manager group. */
export interface ClusterGroupMember {
  /** The slot's name: `L1`, `L2` and so on. */
  readonly logical_id: string;
  /** The node that fills the slot, or last filled it. `null` if unknown. */
  readonly node_id: string | null;
  /** The state of the node in this slot, or `starting` or `missing`. */
  readonly state: string;
}

/** A group of managers that restart each other. Nodes may add fields and states. */
export interface ClusterGroup {
  readonly name: string;
  readonly size: number;
  /** Number of live managers needed for a majority. */
  readonly quorum: number;
  /** The leader's logical id, or `null` if there is no majority. */
  readonly leader: string | null;
  /** If true, missing managers are not restarted. */
  readonly paused: boolean;
  readonly members: readonly ClusterGroupMember[];
  readonly [extra: string]: unknown;
}

/** A manager that will be started next if nothing changes. */
export interface PlannedStart {
  readonly logical_id: string;
  /** Node id of the manager that will start the new manager. `by_logical_id` is its logical id. */
  readonly by: string;
  readonly by_logical_id: string;
  /** Whether a majority of the group must agree before the manager is started. */
  readonly needs_consent: boolean;
  /** Milliseconds until the new manager is started. */
  readonly in_ms: number;
}

/** What a manager group will do next. Nodes may add fields. */
export interface ClusterGroupPlan {
  readonly name: string;
  /** Describes the group's state. If no manager is going to be started, it also says why. */
  readonly detail: string;
  readonly starts: readonly PlannedStart[];
  readonly [extra: string]: unknown;
}

export interface KeysAnswer {
  readonly keys: readonly string[];
  readonly next_cursor?: string | undefined;
}

/** Response of `GET /v1/cluster/join-token`. */
export interface JoinToken {
  /** A single line of text. Any node that presents it can join. */
  readonly token: string;
  readonly enclave: string;
  readonly expires_at: string;
  readonly once: boolean;
}

/** Response of `POST /v1/cluster/join`: `joined`, or `attached` if the node doesn't accept inbound connections. */
export interface Joined {
  readonly status: string;
  readonly members?: number | undefined;
}

/** Builds a schema shape with a string field for each name. */
export function texts<Name extends string>(...names: readonly Name[]): Record<Name, z.ZodString> {
  return Object.fromEntries(names.map((name) => [name, z.string()])) as Record<Name, z.ZodString>;
}

export const whole: z.ZodInt = z.int().min(0);
/** ISO 8601. */
export const time: z.ZodString = z.string().meta({ format: 'date-time' });

export const storage: z.ZodType<Storage> = z.looseObject({ keys: whole, bytes: whole, max_bytes: whole.nullable() });

// The Go implementation sends null for an empty list.
function listOf<T>(item: z.ZodType<T>): z.ZodType<T[]> {
  return z.preprocess((items) => items ?? [], z.array(item));
}

export const topologyPeer: z.ZodType<TopologyPeer> = z.looseObject({
  ...texts('id', 'address'),
  http_port: whole,
  enclave: z.string().optional(),
  x: z
    .looseObject({
      incarnation: whole.optional(),
      instance: z.string().optional(),
      state: z.string().optional(),
      strikes: whole.optional(),
      learner: z.boolean().optional(),
    })
    .optional(),
});

export const topology: z.ZodType<Topology> = z.looseObject({
  ...texts('node_id', 'enclave'),
  peers: listOf(topologyPeer),
  dead: z.array(topologyPeer).optional().describe('Dead nodes that still count toward the quorum.'),
  role: z.string().optional(),
  parent: topologyPeer.nullish().describe('The node that this one is attached to.'),
  children: z.array(z.looseObject({ id: z.string(), enclave: z.string().optional() })).optional(),
  storage: storage.optional(),
  waiting: z.string().optional().describe('Why the node is not ready yet.'),
  stalled: z.string().optional().describe('Present while transfers to or from a peer keep timing out.'),
  full: z.boolean().optional().describe('True while the node rejects writes because its storage is full.'),
  unwritable: z.boolean().optional().describe('True while the node cannot save its votes in its data directory.'),
  voters: z
    .looseObject({ list: z.string(), seats: whole, running: z.array(z.string()), can_vote: z.boolean() })
    .optional()
    .describe("This node's view of the voters for conditional writes."),
});

const rootListStatus: z.ZodType<RootListStatus> = z.looseObject({
  state: z.string(),
  root: z.boolean(),
  trusted_keys: z.array(z.string()),
  list: z
    .looseObject({
      version: z.string().optional(),
      expires_unix_seconds: whole,
      nodes: z.array(z.string()),
      key: z.string(),
    })
    .optional(),
  last_refresh_unix_seconds: whole,
  last_failure: z.looseObject(texts('source', 'code')).optional(),
});

export const eventParent: z.ZodType<EventParent> = z.looseObject({ ...texts('id', 'address'), http_port: whole });

export const nodeStatus: z.ZodType<NodeStatus> = z.looseObject({
  ...texts('status', 'node_id', 'network', 'enclave'),
  assessment: z
    .looseObject({
      state: z.string().describe('`healthy`, `degraded`, `no quorum`, `stalled`, `not ready` or `removed`.'),
      detail: z.string(),
      advice: z.string().optional(),
    })
    .optional()
    .describe('How well the cluster works. Sent only with `verbose`.'),
  uptime: z.string().optional(),
  memory: z.record(z.string(), z.unknown()).optional(),
  members: z.looseObject({ up: whole, down: whole }).optional().describe('Number of other nodes that this node knows.'),
  quorum: z
    .looseObject({ needed: whole, live: whole })
    .optional()
    .describe('The number of copies a write needs, and the number of live replicas.'),
  storage: storage.optional(),
  alone: z.looseObject(texts('cause', 'detail')).optional().describe('Why the node has no peer to replicate to.'),
  cluster_id: z.string().nullish().describe('The identity of the cluster that the node belongs to.'),
  belonging: z.string().optional().describe('Whether the node has found its cluster and can reach a majority of it.'),
  waiting: z.string().optional().describe('Why the node is not ready.'),
  stalled: z.string().optional().describe('Present while transfers to or from a peer keep timing out.'),
  rate_limit: z
    .number()
    .nullish()
    .describe('Requests per second that the asking client may send. Null means no limit.'),
  omega: rootListStatus.optional().describe('The signed root list that the node uses.'),
  role: z.string().optional().describe('`substrate` or `transient`.'),
  children: whole.optional().describe('Number of nodes attached to this node.'),
  room: whole.optional().describe('Number of additional nodes that can attach.'),
  attachment: z.string().optional(),
  parent: eventParent.nullish().describe('The node that this one is attached to.'),
  parent_cut_off: z.boolean().optional().describe('True while the parent cannot reach a majority of the enclave.'),
  reattachments: z.record(z.string(), z.unknown()).optional(),
  writes_waiting: whole
    .optional()
    .describe('Number of writes on this node that are not yet known to have reached a quorum.'),
});

export const next: z.ZodType<Next> = z.looseObject({
  ok: z.boolean(),
  detail: z.string(),
  cluster_id: z.string().optional(),
  stop_warning: z.string().optional().describe('What would be lost if this node stopped now.'),
});
export const merged: z.ZodType<Merged> = z.looseObject(texts('status', 'cluster_id'));
export const begun: z.ZodType<Begun> = z.looseObject(texts('status'));
export const keysAnswer: z.ZodType<KeysAnswer> = z.object({
  keys: listOf(z.string()),
  next_cursor: z.string().optional(),
});

export const clusterNode: z.ZodType<ClusterNode> = z.looseObject({
  ...texts('id', 'address', 'enclave'),
  state: z.string().describe('`alive`, `suspect`, `dead`, `left` or `removed`.'),
  http_port: whole,
  incarnation: whole.optional(),
  last_heard_ms: z.number().optional().describe('Milliseconds since the node was last heard from.'),
  failed_probes: whole,
  role: z.string().optional(),
  children: z.array(z.string()).optional().describe('Ids of the nodes attached to this node.'),
  version: z.string().optional(),
  self: z.boolean().describe('Whether this is the queried node.'),
});
export const clusterNodes: z.ZodType<{ readonly nodes: readonly ClusterNode[] }> = z.object({
  nodes: z.array(clusterNode),
});
export const alreadyRemoved: z.ZodType<{ readonly status: string }> = z.object({
  status: z.literal('already_removed'),
});

const steps: z.ZodType<readonly ClusterTaskStep[]> = z.array(z.looseObject(texts('name', 'state', 'detail')));
export const clusterTask: z.ZodType<ClusterTask> = z.looseObject({
  ...texts('id', 'kind'),
  target: z.string().describe('What the task acts on: a node id or a manager group.'),
  state: z.string().describe('`running`, `done` or `failed`.'),
  by: z.string().describe('Id of the node that runs the task.'),
  began_at: time,
  changed_at: time,
  steps,
});
export const clusterTasks: z.ZodType<{ readonly tasks: readonly ClusterTask[] }> = z.object({
  tasks: z.array(clusterTask),
});

export const clusterMigration: z.ZodType<ClusterMigration> = z.looseObject({
  ...texts('id', 'source', 'target', 'phase'),
  state: z.string().describe('`running`, `done` or `failed`.'),
  began_at: time,
  changed_at: time,
  progress: z.string().nullable().describe('Human-readable progress.'),
  steps,
});
export const clusterMigrations: z.ZodType<{ readonly migrations: readonly ClusterMigration[] }> = z.object({
  migrations: z.array(clusterMigration),
});
export const possible: z.ZodType<{ readonly status: string }> = z.looseObject({
  status: z.literal('possible'),
  source: z.string().optional(),
  target: z.string().optional(),
});

export const clusterGroup: z.ZodType<ClusterGroup> = z.looseObject({
  name: z.string(),
  size: whole,
  quorum: whole.describe('Number of live managers needed for a majority.'),
  leader: z.string().nullable().describe('`null` if there is no majority.'),
  paused: z.boolean().describe('If true, missing managers are not restarted.'),
  members: z.array(z.looseObject({ ...texts('logical_id', 'state'), node_id: z.string().nullable() })),
});
export const clusterGroups: z.ZodType<readonly ClusterGroup[]> = z.array(clusterGroup);
export const clusterGroupPlan: z.ZodType<ClusterGroupPlan> = z.looseObject({
  ...texts('name', 'detail'),
  starts: z.array(
    z.looseObject({ ...texts('logical_id', 'by', 'by_logical_id'), needs_consent: z.boolean(), in_ms: z.number() }),
  ),
});

export const joinToken: z.ZodType<JoinToken> = z.looseObject({
  ...texts('token', 'enclave'),
  expires_at: time,
  once: z.boolean(),
});
export const joined: z.ZodType<Joined> = z.looseObject({ status: z.string(), members: whole.optional() });
