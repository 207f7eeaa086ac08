import { z } from 'zod';
import * as answers from '../api-client/answers.js';
import { eventSchema } from '../api-client/event-answers.js';
import type { Overview, OverviewNode } from '../status/overview-json.js';
import type { EntryFacts } from '../store/entry-facts.js';
import type { KeyChange } from '../store/key-changes.js';
import { type Json, refTo } from './elements.js';

const { whole, time, texts } = answers;

const health = z.object({
  status: z.enum(['healthy', 'removed']).describe('`removed` if an operator has removed the node from its cluster.'),
  ...texts('node_id', 'network', 'enclave'),
});

const facts = {
  key: z.string(),
  size: whole.describe('Size of the value in bytes.'),
  original_ttl: whole.describe('The TTL that the node applied, in seconds.'),
  remaining_ttl: whole.describe('Seconds until the value expires.'),
  etag: z.string().describe('The ETag, including its quotes.'),
};
const keyDetails: z.ZodType<EntryFacts> = z.object(facts);

const change = { id: whole, at: time };
const keyChange: z.ZodType<KeyChange> = z.union([
  z.object({ ...change, kind: z.literal('written'), ...facts }),
  z.object({ ...change, kind: z.enum(['expired', 'deleted']), key: z.string() }),
]);
const keyEvent = z.union([
  z.object({ ...change, kind: z.literal('hello'), node_id: z.string() }),
  z.object({ ...change, kind: z.literal('gap'), after: whole }),
  z.object({ ...change, kind: z.literal('cut-off') }),
  keyChange,
]);

const overviewNode: z.ZodType<OverviewNode> = z.object({
  ...texts('id', 'address', 'enclave'),
  http_port: whole,
  state: z.enum(['alive', 'suspect', 'dead', 'left', 'removed']),
  since_ms: whole.exactOptional(),
  last_heard_ms: whole.exactOptional(),
  failed_probes: whole,
  self: z.boolean(),
  children: z.array(z.string()).exactOptional(),
  keys: whole.exactOptional(),
  version: z.string().exactOptional(),
});

const overview: z.ZodType<Overview> = z.object({
  ...texts('node_id', 'version', 'network', 'enclave'),
  cluster: z.string().nullable(),
  cluster_id: z.string().nullable(),
  other_clusters: z
    .array(z.object(texts('id', 'address')))
    .describe('Other clusters that this node has seen recently.'),
  role: z.enum(['substrate', 'transient']),
  parent: z.string().nullable().describe('The node that this one is attached to.'),
  parent_cut_off: z
    .literal(true)
    .exactOptional()
    .describe('Present while the parent cannot reach a majority of the enclave.'),
  uptime_ms: whole,
  memory_bytes: whole,
  storage: answers.storage,
  writes: z.object({ quorum: whole, pending: whole, refused: whole, received: whole, waiting: whole }),
  alone: z.string().nullable().describe('Why the node has no peers to replicate to.'),
  unready: z.array(z.string()).describe('Reasons why the node is not ready.'),
  assessment: z
    .object({
      state: z.enum(['healthy', 'degraded', 'no quorum', 'stalled', 'not ready', 'removed']),
      detail: z.string(),
      advice: z.string().exactOptional(),
    })
    .describe('How well the cluster works.'),
  enclaves: z.array(z.object({ name: z.string(), replicas: whole, live: whole, quorum: whole })),
  nodes: z.array(overviewNode),
});

const nodeId = z.string().min(1).describe('Node id.');
const migrationWish = z.strictObject({
  source: nodeId,
  target: nodeId,
  dry_run: z.boolean().optional().describe('Only check whether the migration could start.'),
});

export type SchemaName =
  | 'AlreadyRemoved'
  | 'Begun'
  | 'Group'
  | 'GroupPlan'
  | 'Groups'
  | 'Health'
  | 'JoinToken'
  | 'Joined'
  | 'KeyDetails'
  | 'KeyDetailsPage'
  | 'KeyEvent'
  | 'KeyPage'
  | 'Merged'
  | 'Migration'
  | 'MigrationPossible'
  | 'MigrationWish'
  | 'Migrations'
  | 'Next'
  | 'Node'
  | 'NodeEvent'
  | 'Nodes'
  | 'Overview'
  | 'Peer'
  | 'Status'
  | 'Storage'
  | 'Task'
  | 'Tasks'
  | 'Topology';

const SCHEMAS: Readonly<Record<SchemaName, z.ZodType>> = {
  AlreadyRemoved: answers.alreadyRemoved,
  Begun: answers.begun,
  Merged: answers.merged,
  Group: answers.clusterGroup,
  GroupPlan: answers.clusterGroupPlan,
  Groups: answers.clusterGroups,
  Health: health,
  JoinToken: answers.joinToken,
  Joined: answers.joined,
  KeyDetails: keyDetails,
  KeyDetailsPage: z.object({ keys: z.array(keyDetails), next_cursor: z.string().optional() }),
  KeyEvent: keyEvent,
  KeyPage: answers.keysAnswer,
  Migration: answers.clusterMigration,
  MigrationPossible: answers.possible,
  MigrationWish: migrationWish,
  Migrations: answers.clusterMigrations,
  Next: answers.next,
  Node: answers.clusterNode,
  NodeEvent: eventSchema(),
  Nodes: answers.clusterNodes,
  Overview: overview,
  Peer: answers.topologyPeer,
  Status: answers.nodeStatus,
  Storage: answers.storage,
  Task: answers.clusterTask,
  Tasks: answers.clusterTasks,
  Topology: answers.topology,
};

/** Returns all request and response bodies as JSON Schema, keyed by name. */
export function schemas(): Readonly<Record<string, Json>> {
  const named = z.registry<{ id: string }>();
  for (const [id, schema] of Object.entries(SCHEMAS)) named.add(schema, { id });
  const { schemas: all } = z.toJSONSchema(named, {
    io: 'input',
    uri: (id) => String(refTo('schemas', id)['$ref']),
    override: ({ jsonSchema }) => {
      // Clients must accept unknown fields, which is the default if `additionalProperties` is absent.
      if (jsonSchema.properties !== undefined && jsonSchema.additionalProperties !== false) {
        delete jsonSchema.additionalProperties;
      }
      if (jsonSchema.maximum === Number.MAX_SAFE_INTEGER) delete jsonSchema.maximum;
    },
  });
  return Object.fromEntries(Object.entries(all).map(([id, { $schema, $id, ...schema }]) => [id, schema]));
}
