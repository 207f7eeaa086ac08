import { z } from 'zod';
import { storage, texts } from '../../runtime/schema-parts.js';
import { entryFacts } from '../../store/key-json.js';
import { JOB_SCHEMAS } from '../calls/job-schemas.js';
import * as answers from '../client/answers.js';
import { eventSchema } from '../client/event-answers.js';
import { overview } from '../status/overview-json.js';
import { type Json, refTo } from './json.js';
import { VALUE_SCHEMAS } from './value-schemas.js';

const health = z.object({
  status: z.enum(['healthy', 'removed']).describe('`removed` if an operator has removed the node from its cluster.'),
  ...texts('node_id', 'network', 'enclave'),
});

const nodeId = z.string().min(1).describe('Node id.');
const migrationWish = z.strictObject({
  source: nodeId,
  target: nodeId,
  dry_run: z.boolean().optional().describe('Only check whether the migration could start.'),
});

const SCHEMAS = {
  ...JOB_SCHEMAS,
  AlreadyRemoved: answers.alreadyRemoved,
  Begun: answers.begun,
  RefreshedRoots: answers.refreshedRoots,
  Merged: answers.merged,
  Group: answers.clusterGroup,
  GroupPlan: answers.clusterGroupPlan,
  Groups: answers.clusterGroups,
  Health: health,
  JoinToken: answers.joinToken,
  Joined: answers.joined,
  KeyDetails: entryFacts,
  KeyDetailsPage: z.object({ keys: z.array(entryFacts), next_cursor: z.string().optional() }),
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
  Storage: storage,
  Task: answers.clusterOperation,
  Tasks: answers.clusterOperations,
  Topology: answers.topology,
  ...VALUE_SCHEMAS,
};

export type SchemaName = keyof typeof SCHEMAS;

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
