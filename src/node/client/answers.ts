import { z } from 'zod';
import type { EventParent } from '../events/node-event.js';
import type { ClusterMigration } from '../migration.js';

/** What a node holds; `max_bytes` is `null` where it has no limit. */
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

/** `GET /v1/topology`, as on the wire. Nodes may add fields. */
export interface Topology {
  readonly node_id: string;
  readonly enclave: string;
  readonly peers: readonly TopologyPeer[];
  /** Nodes that died and still count for a quorum. This field and the next three are absent on older nodes. */
  readonly dead?: readonly TopologyPeer[] | undefined;
  readonly role?: string | undefined;
  /** The node that this one is attached to, if it cannot be dialled. */
  readonly parent?: TopologyPeer | null | undefined;
  /** The nodes that are attached to this one. */
  readonly children?: readonly { readonly id: string; readonly enclave?: string | undefined }[] | undefined;
  /** Absent on older nodes. */
  readonly storage?: Storage | undefined;
  /** Why the node is not ready yet, for people. */
  readonly waiting?: string | undefined;
  /** The voters of conditional writes, as this node knows them. Absent on attached and older nodes. */
  readonly voters?:
    | { readonly list: string; readonly seats: number; readonly running: readonly string[]; readonly can_vote: boolean }
    | undefined;
  readonly [extra: string]: unknown;
}

/** The root list in the status of a node, as on the wire. Nodes may add fields, states and codes. */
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

/** `GET /v1/status`, as on the wire. Nodes may add fields. */
export interface NodeStatus {
  readonly status: string;
  readonly node_id: string;
  readonly network: string;
  readonly enclave: string;
  readonly uptime?: string | undefined;
  readonly memory?: Readonly<Record<string, unknown>> | undefined;
  /** Other nodes that the node knows. This field and the next two are absent on older nodes. */
  readonly members?: { readonly up: number; readonly down: number } | undefined;
  /** Copies that a write needs to be answered 201, and nodes that live and may hold one. Absent on transients too. */
  readonly quorum?: { readonly needed: number; readonly live: number } | undefined;
  readonly storage?: Storage | undefined;
  /**
   * Why the node has no other to share its data with. Absent if it has one, and on older nodes. Nodes may add causes.
   */
  readonly alone?: { readonly cause: string; readonly detail: string } | undefined;
  /** The identity of its cluster; `null` until it has one. This field and the next two are absent on earlier releases. */
  readonly cluster_id?: string | null | undefined;
  /** `seeking`, `returning`, `provisional`, `member`, `minority`, `unattached` or `transient`. */
  readonly belonging?: string | undefined;
  /** Why the node is not ready. Absent if it is. */
  readonly waiting?: string | undefined;
  /** Absent if no signed root list is configured, and on older nodes. */
  readonly omega?: RootListStatus | undefined;
  /** `substrate` or `transient`. What follows is that of one or the other. */
  readonly role?: string | undefined;
  /** How many nodes are attached to this substrate, and how many more it takes. */
  readonly children?: number | undefined;
  readonly room?: number | undefined;
  /** Whether this transient is attached, and to whom. */
  readonly attachment?: string | undefined;
  readonly parent?: EventParent | null | undefined;
  /** How often it found another parent, by cause, and how that was the `last` time. */
  readonly reattachments?: Readonly<Record<string, unknown>> | undefined;
  /** Its writes that no quorum is known to hold yet. */
  readonly writes_waiting?: number | undefined;
  readonly [extra: string]: unknown;
}

/** `GET /v1/cluster/next`, as on the wire: whether one more node may be stopped for a change, and why. */
export interface Next {
  readonly ok: boolean;
  readonly detail: string;
  /** Absent while the node has no cluster, and on earlier releases. */
  readonly cluster_id?: string | undefined;
}

/** `POST /v1/cluster/merge`, as on the wire: `merged` or `same_cluster`, and the identity of the resulting cluster. */
export interface Merged {
  readonly status: string;
  readonly cluster_id: string;
}

/** `POST /v1/cluster/begin`, as on the wire: `begun`, or `in_a_cluster` where there is nothing to begin. */
export interface Begun {
  readonly status: string;
}

/** A node of the cluster as another one sees it, as on the wire. Nodes may add fields and states. */
export interface ClusterNode {
  readonly id: string;
  readonly address: string;
  readonly http_port: number;
  readonly enclave: string;
  /** `alive`, `suspect`, `dead`, `left` or `removed`. */
  readonly state: string;
  /** Absent for older implementations. */
  readonly incarnation?: number | undefined;
  /** Time since its last sign of life, in milliseconds; absent if there was none. */
  readonly last_heard_ms?: number | undefined;
  readonly failed_probes: number;
  /** `substrate` or `transient`. This field and the next two are absent if it does not answer. */
  readonly role?: string | undefined;
  /** Ids of the nodes that are attached to it. */
  readonly children?: readonly string[] | undefined;
  readonly version?: string | undefined;
  /** Whether it is the node that was asked. */
  readonly self: boolean;
  readonly [extra: string]: unknown;
}

/** One step of a task. */
export interface ClusterTaskStep {
  readonly name: string;
  /** `running`, `done`, `failed` or `skipped`. */
  readonly state: string;
  readonly detail: string;
}

/** Something that the cluster does for an operator, as on the wire. Nodes may add fields and kinds. */
export interface ClusterTask {
  readonly id: string;
  readonly kind: string;
  /** Id of the node that it is done to, or what else it is about: a group of managers, or a place in one. */
  readonly target: string;
  /** `running`, `done` or `failed`. */
  readonly state: string;
  readonly steps: readonly ClusterTaskStep[];
  /** Id of the node that carries it out. */
  readonly by: string;
  /** ISO 8601, as the next one. */
  readonly began_at: string;
  readonly changed_at: string;
  readonly [extra: string]: unknown;
}

/** A place in a group of managers. */
export interface ClusterGroupMember {
  /** `L1`, `L2` and so on. */
  readonly logical_id: string;
  /** Who holds the place, or held it last; `null` where nobody is known. */
  readonly node_id: string | null;
  /** The state of that node, or `starting`, or `missing`. */
  readonly state: string;
}

/** A group of managers, which start each other anew, as on the wire. Nodes may add fields and states. */
export interface ClusterGroup {
  readonly name: string;
  readonly size: number;
  /** How many live managers are a majority. */
  readonly quorum: number;
  /** Logical id of the leader; `null` where there is no majority. */
  readonly leader: string | null;
  /** Whether nobody starts missing managers. */
  readonly paused: boolean;
  readonly members: readonly ClusterGroupMember[];
  readonly [extra: string]: unknown;
}

/** A manager that is started next, if nothing changes. */
export interface PlannedStart {
  readonly logical_id: string;
  /** Node id and logical id of the manager that starts it. */
  readonly by: string;
  readonly by_logical_id: string;
  /** Whether a majority has to agree first. */
  readonly needs_consent: boolean;
  /** How long from now, in milliseconds. */
  readonly in_ms: number;
}

/** What a group of managers does next, as on the wire. Nodes may add fields. */
export interface ClusterGroupPlan {
  readonly name: string;
  /** How the group stands, and why nothing is started where that is so. */
  readonly detail: string;
  readonly starts: readonly PlannedStart[];
  readonly [extra: string]: unknown;
}

export interface KeysAnswer {
  readonly keys: readonly string[];
  readonly next_cursor?: string | undefined;
}

/** `GET /v1/cluster/join-token`, as on the wire. */
export interface JoinToken {
  /** One line. Who has it may join. */
  readonly token: string;
  readonly enclave: string;
  readonly expires_at: string;
  readonly once: boolean;
}

/** `POST /v1/cluster/join`, as on the wire: `joined`, or `attached` for a node that nobody can dial. */
export interface Joined {
  readonly status: string;
  readonly members?: number | undefined;
}

/** Fields that are texts. */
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
  dead: z.array(topologyPeer).optional().describe('Nodes that died and still count for a quorum.'),
  role: z.string().optional(),
  parent: topologyPeer.nullish().describe('The node that this one is attached to.'),
  children: z.array(z.looseObject({ id: z.string(), enclave: z.string().optional() })).optional(),
  storage: storage.optional(),
  waiting: z.string().optional().describe('Why the node is not ready yet.'),
  voters: z
    .looseObject({ list: z.string(), seats: whole, running: z.array(z.string()), can_vote: z.boolean() })
    .optional()
    .describe('The voters of conditional writes, as this node knows them.'),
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
  uptime: z.string().optional(),
  memory: z.record(z.string(), z.unknown()).optional(),
  members: z.looseObject({ up: whole, down: whole }).optional().describe('The other nodes that it knows.'),
  quorum: z
    .looseObject({ needed: whole, live: whole })
    .optional()
    .describe('The copies that a write takes, and the nodes that live to hold them.'),
  storage: storage.optional(),
  alone: z.looseObject(texts('cause', 'detail')).optional().describe('Why it has nobody to share its data with.'),
  cluster_id: z.string().nullish().describe('The identity of its cluster.'),
  belonging: z.string().optional().describe('Whether it has found its cluster, and reaches a majority of it.'),
  waiting: z.string().optional().describe('Why it is not ready.'),
  omega: rootListStatus.optional().describe('The signed root list that it knows.'),
  role: z.string().optional().describe('`substrate` or `transient`.'),
  children: whole.optional().describe('How many nodes are attached to it.'),
  room: whole.optional().describe('How many more may attach.'),
  attachment: z.string().optional(),
  parent: eventParent.nullish().describe('The node that this one is attached to.'),
  reattachments: z.record(z.string(), z.unknown()).optional(),
  writes_waiting: whole.optional().describe('Its writes that no quorum is known to hold yet.'),
});

export const next: z.ZodType<Next> = z.looseObject({
  ok: z.boolean(),
  detail: z.string(),
  cluster_id: z.string().optional(),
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
  last_heard_ms: z.number().optional().describe('Time since its last sign of life.'),
  failed_probes: whole,
  role: z.string().optional(),
  children: z.array(z.string()).optional().describe('Ids of the nodes that are attached to it.'),
  version: z.string().optional(),
  self: z.boolean().describe('Whether it is the node that was asked.'),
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
  target: z.string().describe('What it is about: the id of a node, or a group of managers.'),
  state: z.string().describe('`running`, `done` or `failed`.'),
  by: z.string().describe('Id of the node that carries it out.'),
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
  progress: z.string().nullable().describe('For people.'),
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
  quorum: whole.describe('How many live managers are a majority.'),
  leader: z.string().nullable().describe('`null` where there is no majority.'),
  paused: z.boolean().describe('Whether nobody starts missing managers.'),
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
