// The responses that `ApiClient` parses. They must also accept what upstream nodes and other releases send, so states
// are plain strings and newer fields are optional.
import { z } from 'zod';
import {
  type Infer,
  object,
  openObject,
  parts,
  storage,
  texts,
  time,
  vitals,
  whole,
} from '../../runtime/schema-parts.js';
import type { Fields } from '../status/field.js';
import { REPORT_FIELDS } from '../status/own-report.js';
import { STATUS_FIELDS } from '../status/status-fields.js';

// The Go implementation sends null for an empty list.
function listOf<T>(item: z.ZodType<T>): z.ZodType<T[]> {
  return z.preprocess((items) => items ?? [], z.array(item));
}

type Shape<Table extends Fields> = { [Name in keyof Table]: z.ZodOptional<ReturnType<Table[Name]['schema']>> };

function shapeOf<Table extends Fields>(table: Table): Shape<Table> {
  return Object.fromEntries(
    Object.entries(table).map(([name, { schema, description }]) => {
      const optional = schema(parts).optional();
      return [name, description === undefined ? optional : optional.describe(description)];
    }),
  ) as Shape<Table>;
}

const identity = {
  /** Describes only this node: it is `healthy` until it is removed, even if other nodes are down. */
  status: z.string(),
  node_id: z.string(),
  network: z.string(),
  enclave: z.string(),
};

// The explicit type keeps the fields' comments in the published types.
export const nodeStatus: z.ZodObject<typeof identity & Shape<typeof STATUS_FIELDS>, z.core.$loose> = openObject({
  ...identity,
  ...shapeOf(STATUS_FIELDS),
});
/** Response of `GET /v1/status`. Upstream nodes omit most fields, and later releases may add some. */
export interface NodeStatus extends Infer<typeof nodeStatus> {}
/** The root list section of a node's status. Nodes may add fields, states and codes. */
export interface RootListStatus extends NonNullable<NodeStatus['omega']> {}

const children = listOf(object({ id: z.string(), enclave: z.string().optional() }));

export const topologyPeer = openObject({
  id: z.string(),
  address: z.string(),
  http_port: whole,
  enclave: z.string().optional(),
  x: object({
    incarnation: whole.optional(),
    instance: z.string().optional(),
    state: z.string().optional(),
    strikes: whole.optional(),
    learner: z.boolean().optional(),
  }).optional(),
  children: children.optional().describe('The nodes attached to this peer. Sent only on request, if the peer answers.'),
});
export interface TopologyPeer extends Infer<typeof topologyPeer> {}

const position = {
  node_id: z.string(),
  enclave: z.string(),
  peers: listOf(topologyPeer),
  dead: z.array(topologyPeer).optional().describe('Dead nodes that still count toward the quorum.'),
  role: z.string().optional(),
  /** Only nodes that accept no inbound connections have a parent. */
  parent: topologyPeer.nullish().describe('The node that this one is attached to.'),
  /** The nodes attached to this one. */
  children: children.optional(),
  storage: storage.optional(),
  lag_ms: vitals.shape.lag_ms,
  /** Attached nodes omit this field. */
  voters: object({ list: z.string(), seats: whole, running: z.array(z.string()), can_vote: z.boolean() })
    .optional()
    .describe("This node's view of the voters for conditional writes."),
};

export const topology: z.ZodObject<typeof position & Shape<typeof REPORT_FIELDS>, z.core.$loose> = openObject({
  ...position,
  ...shapeOf(REPORT_FIELDS),
});
/** Response of `GET /v1/topology`. Upstream nodes omit the optional fields, and later releases may add some. */
export interface Topology extends Infer<typeof topology> {}

export const next = object({
  ok: z.boolean(),
  detail: z.string(),
  /** Omitted until the node is in a cluster. */
  cluster_id: z.string().optional(),
  /** Omitted if stopping the queried node loses nothing. */
  stop_warning: z.string().optional().describe('What would be lost if this node stopped now.'),
  command: z.string().optional().describe('A command that `detail` advises for this node, without `--url`.'),
});
/** Response of `GET /v1/cluster/next`: whether it is safe to stop another node, and why. */
export interface Next extends Infer<typeof next> {}

export const merged = object({ ...texts('status', 'cluster_id'), complete: z.boolean().optional() });
/**
 * Response of `POST /v1/cluster/merge`: `merged` or `same_cluster`, and the identity of the resulting cluster.
 * `complete` is false if some nodes may still grant claims on their own.
 */
export interface Merged extends Infer<typeof merged> {}

export const begun = object(texts('status'));
/** Response of `POST /v1/cluster/begin`: `begun`, or `in_a_cluster` if the node already belongs to one. */
export interface Begun extends Infer<typeof begun> {}

export const refreshedRoots = object({
  status: z.string().describe('`updated`, or `unchanged` if the sources have no newer list.'),
  expires_unix_seconds: z.number(),
  nodes: z.array(z.string()).describe('The addresses of the roots.'),
  unreached: z.array(z.string()).describe('Ids of the upstream and 0.10.0 nodes, which only fetch lists.'),
});
/** Response of `POST /v1/cluster/refresh-roots`: the root list that the node has now. */
export interface RefreshedRoots extends Infer<typeof refreshedRoots> {}

export const keysAnswer = z.object({ keys: listOf(z.string()), next_cursor: z.string().optional() });

export const clusterNode = openObject({
  id: z.string(),
  address: z.string(),
  enclave: z.string(),
  state: z.string().describe('`alive`, `suspect`, `dead`, `left` or `removed`.'),
  http_port: whole,
  /** Omitted for upstream nodes. */
  incarnation: whole.optional(),
  /** Omitted if the node was never heard from. */
  last_heard_ms: z.number().optional().describe('Milliseconds since the node was last heard from.'),
  zone: z.string().optional().describe('Absent if the node has no zone.'),
  voter: z.boolean().optional().describe('True if the responding node counts this node as a voter.'),
  root: z.boolean().optional().describe("True if the node is on the responding node's root list."),
  failed_probes: whole,
  /** `substrate` or `transient`. This field, `children` and `version` are omitted if the node doesn't respond. */
  role: z.string().optional(),
  children: z.array(z.string()).optional().describe('Ids of the nodes attached to this node.'),
  version: z.string().optional(),
  storage: vitals.shape.storage,
  round_trip_ms: vitals.shape.round_trip_ms,
  lag_ms: vitals.shape.lag_ms,
  problems: vitals.shape.problems,
  self: z.boolean().describe('Whether this is the queried node.'),
});
/**
 * A cluster member as seen by the queried node. Its `state` is `alive`, `suspect`, `dead`, `left` or `removed`. Nodes
 * may add fields and states.
 */
export interface ClusterNode extends Infer<typeof clusterNode> {}
export const clusterNodes = z.object({ nodes: z.array(clusterNode) });
export const alreadyRemoved = z.object({ status: z.literal('already_removed') });

const operationState = z.string().describe('`running`, `done` or `failed`.');
const operationStep = object(texts('name', 'state', 'detail'));
/** A step of an operation. Its `state` is `running`, `done`, `failed` or `skipped`. */
export interface ClusterOperationStep extends Infer<typeof operationStep> {}

export const clusterOperation = openObject({
  id: z.string(),
  kind: z.string(),
  target: z.string().describe('What the operation acts on: a node id or a manager group.'),
  state: operationState,
  by: z.string().describe('Id of the node that runs the operation.'),
  /** ISO 8601 timestamp, like `changed_at`. */
  began_at: time,
  changed_at: time,
  steps: z.array(operationStep),
});
/**
 * An operation that an operator asked the cluster to perform. The node `by` runs it on `target`: a node id, a manager
 * group, or a slot in a group. Its `state` is `running`, `done` or `failed`. Nodes may add fields and kinds.
 */
export interface ClusterOperation extends Infer<typeof clusterOperation> {}

export const clusterOperations = z.object({ tasks: z.array(clusterOperation) });

export const clusterMigration = openObject({
  /** Id of the migration, which is also its operation id. */
  id: z.string(),
  /** Id of the node being replaced. */
  source: z.string(),
  /** Id of the replacement node. */
  target: z.string(),
  /** The current phase: `AddLearner`, `CatchUp`, `PromoteLearner`, `LeadershipTransfer`, `Cutover` or `Complete`. */
  phase: z.string(),
  state: operationState,
  /** ISO 8601 timestamp, like `changed_at`. */
  began_at: time,
  changed_at: time,
  /** Keys, bytes, rate and time left, or `null` if nothing is being copied. */
  progress: z.string().nullable().describe('Human-readable progress.'),
  steps: z.array(operationStep),
});
/**
 * A migration, in which one node replaces another. Its `state` is `running`, `done` or `failed`. Later releases may add
 * fields and phases.
 */
export interface ClusterMigration extends Infer<typeof clusterMigration> {}
export const clusterMigrations = z.object({ migrations: z.array(clusterMigration) });
export const possible = object({
  status: z.literal('possible'),
  source: z.string().optional(),
  target: z.string().optional(),
});

const groupMember = object({
  /** The slot's name: `L1`, `L2` and so on. */
  logical_id: z.string(),
  /** The state of the node in this slot, or `starting` or `missing`. */
  state: z.string(),
  /** The node that fills the slot, or last filled it. `null` if unknown. */
  node_id: z.string().nullable(),
});
/** A slot in a manager group. */
export interface ClusterGroupMember extends Infer<typeof groupMember> {}

export const clusterGroup = openObject({
  name: z.string(),
  size: whole,
  quorum: whole.describe('Number of live managers needed for a majority.'),
  /** The leader's logical id. */
  leader: z.string().nullable().describe('`null` if there is no majority.'),
  paused: z.boolean().describe('If true, missing managers are not restarted.'),
  waiting: z.boolean().optional().describe('Present while a new group waits until it is complete or resumed.'),
  members: z.array(groupMember),
});
/** A group of managers that restart each other. Nodes may add fields and states. */
export interface ClusterGroup extends Infer<typeof clusterGroup> {}
export const clusterGroups = z.array(clusterGroup);

const plannedStart = object({
  logical_id: z.string(),
  /** Node id of the manager that will start the new manager. `by_logical_id` is its logical id. */
  by: z.string(),
  by_logical_id: z.string(),
  /** Whether a majority of the group must agree before the manager is started. */
  needs_consent: z.boolean(),
  /** Milliseconds until the new manager is started. */
  in_ms: z.number(),
});
/** A manager that will be started next if nothing changes. */
export interface PlannedStart extends Infer<typeof plannedStart> {}

export const clusterGroupPlan = openObject({
  name: z.string(),
  /** Describes the group's state. If no manager is going to be started, it also says why. */
  detail: z.string(),
  starts: z.array(plannedStart),
});
/** What a manager group will do next. Nodes may add fields. */
export interface ClusterGroupPlan extends Infer<typeof clusterGroupPlan> {}

export const joinToken = object({
  /** A single line of text. Any node that presents it can join. */
  token: z.string(),
  enclave: z.string(),
  expires_at: time,
  once: z.boolean(),
});
/** Response of `GET /v1/cluster/join-token`. */
export interface JoinToken extends Infer<typeof joinToken> {}

export const joined = object({ status: z.string(), members: whole.optional() });
/** Response of `POST /v1/cluster/join`: `joined`, or `attached` if the node doesn't accept inbound connections. */
export interface Joined extends Infer<typeof joined> {}
