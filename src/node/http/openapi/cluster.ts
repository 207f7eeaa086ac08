import { MAX_ID_BYTES, MAX_TOKEN_TEXT_BYTES } from '../../../gossip/wire/limits.js';
import { LIFETIME_FORM } from '../../config/value-types.js';
import {
  BEGIN_PATH,
  DRAIN_PATH,
  GROUPS_PATH,
  JOIN_PATH,
  JOIN_TOKEN_PATH,
  MERGE_PATH,
  MIGRATIONS_PATH,
  NEXT_PATH,
  NODES_PATH,
  TASKS_PATH,
} from '../../wire/paths.js';
import { type Answer, FLAG, inPath, json, type Operation, optional, type Paths, refTo, text } from './elements.js';
import type { SchemaName } from './schemas.js';

const NODE = inPath('id', 'The id of a node.', MAX_ID_BYTES, 'node-2');
const TASK = inPath('id', 'The id of a task.', MAX_ID_BYTES, 'remove-5f2a9c01b7de');
const GROUP = inPath('name', 'The name of a group of managers.', MAX_ID_BYTES, 'managers');
const MIGRATION = inPath('id', 'The id of a migration.', MAX_ID_BYTES, 'move-5f2a9c01b7de');

const BAD_NAME = text('The name is none.');
const BAD_BODY = { 408: text('The body came too slowly.'), 413: text('The body is too large.') };
const BUSY = text('Too many bodies are being read.', 'Retry-After');

/** An answer whose header says where to see how it goes on. */
function begun(description: string, schema: SchemaName): Answer {
  return { ...json(description, schema), headers: { Location: refTo('headers', 'Location') } };
}

/** Reads one of several things by its name. */
function one(operationId: string, summary: string, name: typeof NODE, schema: SchemaName): Operation {
  const responses = { 200: json('It is known here.', schema), 400: BAD_NAME, 404: text('It is not known here.') };
  return { operationId, summary, parameters: [name], responses };
}

/** What operators see and change. */
export const CLUSTER_PATHS: Paths = {
  [NODES_PATH]: {
    get: {
      operationId: 'listNodes',
      summary: 'List the nodes of the cluster',
      responses: { 200: json('The one that is asked comes first.', 'Nodes') },
    },
  },
  [`${NODES_PATH}/{id}`]: {
    get: one('getNode', 'Read how one node is', NODE, 'Node'),
    delete: {
      operationId: 'removeNode',
      summary: 'Remove a node that is gone for good',
      description: 'Drain a node that runs instead.',
      parameters: [NODE, optional('query', 'force', 'Removes it also where that seems wrong.', FLAG)],
      responses: {
        200: json('It was removed before.', 'AlreadyRemoved'),
        202: begun('It is being removed.', 'Task'),
        400: text('The id is none, or that of the node that is asked; or `force` is neither `true` nor `false`.'),
        404: text('It is not known here.'),
        409: text('It answers, or its enclave would have fewer live nodes than a quorum takes.'),
        503: text('The node that is asked was removed itself.', 'Retry-After'),
      },
    },
  },
  [DRAIN_PATH]: {
    post: {
      operationId: 'drainNode',
      summary: 'Stop the node that is asked, in order',
      parameters: [optional('query', 'wait', 'Answers just before the node closes.', FLAG)],
      responses: {
        200: json('How it went.', 'Task'),
        202: begun('It stops.', 'Task'),
        400: text('`wait` is neither `true` nor `false`.'),
      },
    },
  },
  [NEXT_PATH]: {
    get: {
      operationId: 'getNext',
      summary: 'Ask whether the next node may be stopped',
      responses: { 200: json('Whether it may, and why.', 'Next', { ok: true, detail: 'all nodes are there' }) },
    },
  },
  [BEGIN_PATH]: {
    post: {
      operationId: 'beginCluster',
      summary: 'Have a node that waits for others begin a cluster or an enclave',
      responses: { 200: json('`begun`, or `in_a_cluster` where there was nothing to begin.', 'Begun') },
    },
  },
  [MERGE_PATH]: {
    post: {
      operationId: 'mergeClusters',
      summary: 'Make this cluster join another one',
      parameters: [{ ...optional('query', 'with', 'The `host:port` of a node in the other cluster.'), required: true }],
      responses: {
        200: json('`merged`, or `same_cluster` if the two nodes were in one cluster already.', 'Merged'),
        400: text('`with` is not a `host:port`.'),
        409: text('The other node rejects this one, or this node is not a member.'),
        504: text('No node answers there.'),
      },
    },
  },
  [JOIN_TOKEN_PATH]: {
    get: {
      operationId: 'createJoinToken',
      summary: 'Invite nodes',
      parameters: [
        optional('query', 'ttl', `How long the token counts: ${LIFETIME_FORM}.`),
        optional('query', 'once', 'It lets in one process only.', FLAG),
      ],
      responses: {
        200: json('Who has the token may join.', 'JoinToken'),
        400: text('A parameter is not understood.'),
        409: text('The cluster has no secret to sign it with.'),
      },
    },
  },
  [JOIN_PATH]: {
    post: {
      operationId: 'joinCluster',
      summary: 'Have a node that is alone join a cluster',
      requestBody: {
        description: `A join token: up to ${MAX_TOKEN_TEXT_BYTES} bytes.`,
        required: true,
        content: { 'text/plain': { schema: { type: 'string' } } },
      },
      responses: {
        200: json('`joined`; or `attached`, where nobody can dial the node.', 'Joined'),
        400: text('The token does not count.'),
        409: text('The node has members already, or is turned away.'),
        503: BUSY,
        504: text('Nobody answers.'),
        ...BAD_BODY,
      },
    },
  },
  [GROUPS_PATH]: {
    get: {
      operationId: 'listGroups',
      summary: 'List the groups of managers',
      responses: { 200: json('The groups.', 'Groups') },
    },
  },
  [`${GROUPS_PATH}/{name}`]: { get: one('getGroup', 'Read how a group stands', GROUP, 'Group') },
  [`${GROUPS_PATH}/{name}/plan`]: { get: one('getGroupPlan', 'Ask who would start whom next', GROUP, 'GroupPlan') },
  [`${GROUPS_PATH}/{name}/pause`]: {
    post: one('pauseGroup', 'Keep managers from starting others, for up to a day', GROUP, 'Group'),
  },
  [`${GROUPS_PATH}/{name}/resume`]: { post: one('resumeGroup', 'Let managers start others again', GROUP, 'Group') },
  [MIGRATIONS_PATH]: {
    get: {
      operationId: 'listMigrations',
      summary: 'List migrations',
      responses: { 200: json('The latest comes first.', 'Migrations') },
    },
    post: {
      operationId: 'beginMigration',
      summary: 'Have one node take the place of another',
      requestBody: {
        required: true,
        content: {
          'application/json': {
            schema: refTo('schemas', 'MigrationWish'),
            example: { source: 'node-2', target: 'node-3', dry_run: true },
          },
        },
      },
      responses: {
        200: json('Nothing keeps it from beginning: the answer to a dry run.', 'MigrationPossible'),
        202: begun('It has begun.', 'Migration'),
        400: text('The body is not understood.'),
        404: text('One of the nodes is not known.'),
        409: text('It cannot be, for the reason in the text.'),
        503: BUSY,
        504: text('The target did not answer: look whether it has begun.'),
        ...BAD_BODY,
      },
    },
  },
  [`${MIGRATIONS_PATH}/{id}`]: { get: one('getMigration', 'Read how far a migration is', MIGRATION, 'Migration') },
  [`${MIGRATIONS_PATH}/{id}/cancel`]: {
    post: {
      operationId: 'cancelMigration',
      summary: 'Give a migration up',
      parameters: [MIGRATION],
      responses: {
        202: json('It is given up.', 'Migration'),
        400: BAD_NAME,
        404: text('It is not known here.'),
        409: text('It is past its cutover, or over.'),
        504: text('The target does not answer.'),
      },
    },
  },
  [TASKS_PATH]: {
    get: {
      operationId: 'listTasks',
      summary: 'List tasks',
      responses: { 200: json('The latest comes first.', 'Tasks') },
    },
  },
  [`${TASKS_PATH}/{id}`]: { get: one('getTask', 'Read how far a task is', TASK, 'Task') },
};
