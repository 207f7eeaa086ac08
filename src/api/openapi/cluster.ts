import { MAX_ID_BYTES, MAX_TOKEN_TEXT_BYTES } from '../../basics/limits.js';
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
  OPERATIONS_PATH,
  REFRESH_PATH,
} from '../../network/envelope/paths.js';
import {
  type ApiOperation,
  type ApiResponse,
  BAD_BODY,
  FLAG,
  inPath,
  json,
  jsonBody,
  type Paths,
  query,
  readOnly,
  text,
} from './elements.js';
import { refTo } from './json.js';
import type { SchemaName } from './schemas.js';

const NODE = inPath('id', 'Node id.', MAX_ID_BYTES, 'node-2');
const OPERATION = inPath('id', 'Operation id.', MAX_ID_BYTES, 'remove-5f2a9c01b7de');
const GROUP = inPath('name', 'Name of the manager group.', MAX_ID_BYTES, 'managers');
const MIGRATION = inPath('id', 'Migration id.', MAX_ID_BYTES, 'move-5f2a9c01b7de');

const BAD_NAME = text('Invalid name or id.');
const BUSY = text('Too many concurrent uploads.', 'Retry-After');
/** The responses of a volunteer that passes a command on to a root. */
const RELAYED = {
  503: text('This node is a volunteer, and cannot reach a root. Nothing was changed.', 'Retry-After'),
  504: text('This node is a volunteer, and the root did not answer. Check whether the command ran.'),
};

/** A response whose Location header points to the operation's progress. */
function begun(description: string, schema: SchemaName): ApiResponse {
  return { ...json(description, schema), headers: { Location: refTo('headers', 'Location') } };
}

/** An operation on a single resource, identified by a path parameter. */
function one(operationId: string, summary: string, name: typeof NODE, schema: SchemaName): ApiOperation {
  const responses = { 200: json('The requested resource.', schema), 400: BAD_NAME, 404: text('Not found.') };
  return { operationId, summary, parameters: [name], responses };
}

function onGroup(operationId: string, summary: string, schema: SchemaName): ApiOperation {
  const operation = one(operationId, summary, GROUP, schema);
  return { ...operation, responses: { ...operation.responses, ...RELAYED } };
}

/** The admin API. */
export const CLUSTER_PATHS: Paths = {
  [NODES_PATH]: readOnly(
    'listNodes',
    'List the nodes in the cluster',
    json('All nodes, starting with the one that handled the request.', 'Nodes'),
  ),
  [`${NODES_PATH}/{id}`]: {
    get: one('getNode', 'Get a node', NODE, 'Node'),
    delete: {
      operationId: 'removeNode',
      summary: 'Remove a dead node from the cluster',
      description: 'To take a running node out of the cluster, drain it instead.',
      parameters: [NODE, query('force', 'Skip the safety checks that return 409.', FLAG)],
      responses: {
        200: json('The node was already removed.', 'AlreadyRemoved'),
        202: begun('Removal has started.', 'Task'),
        400: text('The id is invalid or is this node’s own, or `force` is not `true` or `false`.'),
        404: text('Node not found.'),
        409: text('The node may be alive, or its enclave would have too few live nodes for a quorum.'),
        ...RELAYED,
        503: text('This node has itself been removed, or is a volunteer that cannot reach a root.', 'Retry-After'),
      },
    },
  },
  [DRAIN_PATH]: {
    post: {
      operationId: 'drainNode',
      summary: 'Stop this node gracefully',
      parameters: [query('wait', 'Delay the response until just before the node shuts down.', FLAG)],
      responses: {
        200: json('The result of the drain.', 'Task'),
        202: begun('The node has started draining.', 'Task'),
        400: text('`wait` is not `true` or `false`.'),
      },
    },
  },
  [NEXT_PATH]: readOnly(
    'getNext',
    'Check whether it is safe to stop the next node',
    json('The verdict and its reason.', 'Next', { ok: true, detail: 'all nodes are up' }),
  ),
  [BEGIN_PATH]: {
    post: {
      operationId: 'beginCluster',
      summary: 'Start a new cluster or enclave, or end the wait for old locks',
      responses: { 200: json('`begun`, or `in_a_cluster` if there was nothing to start.', 'Begun'), ...RELAYED },
    },
  },
  [REFRESH_PATH]: {
    post: {
      operationId: 'refreshRoots',
      summary: 'Fetch the root list now, and pass a newer list on to the other nodes',
      responses: {
        200: json('The root list that the node has now.', 'RefreshedRoots'),
        409: text('This node uses no root list.'),
        502: text('No source has a usable list. The text names the source and the reason.'),
        503: text('This node is shutting down, or was removed.'),
        504: text('No source has answered within 8 s.'),
      },
    },
  },
  [MERGE_PATH]: {
    post: {
      operationId: 'mergeClusters',
      summary: 'Merge this cluster into another one',
      parameters: [{ ...query('with', 'The `host:port` of a node in the other cluster.'), required: true }],
      responses: {
        200: json(
          '`merged`, or `same_cluster` if both nodes were already in the same cluster. If `complete` is false, some nodes may still grant locks on their own, so repeat the request.',
          'Merged',
        ),
        400: text('`with` is not a valid `host:port`.'),
        409: text('Names, secrets, join policies or node ids conflict, or this node is not a member.'),
        ...RELAYED,
        504: text('No node responded at that address, or the root did not answer this volunteer.'),
      },
    },
  },
  [JOIN_TOKEN_PATH]: {
    get: {
      operationId: 'createJoinToken',
      summary: 'Create a join token',
      parameters: [
        query('ttl', `How long the token is valid: ${LIFETIME_FORM}.`),
        query('once', 'Allow only one process to join with the token.', FLAG),
      ],
      responses: {
        200: json('The token. Anyone who has it can join the cluster.', 'JoinToken'),
        400: text('Invalid parameter.'),
        409: text('The cluster has no secret to sign the token with.'),
      },
    },
  },
  [JOIN_PATH]: {
    post: {
      operationId: 'joinCluster',
      summary: 'Make a standalone node join a cluster',
      requestBody: {
        description: `A join token of up to ${MAX_TOKEN_TEXT_BYTES} bytes.`,
        required: true,
        content: { 'text/plain': { schema: { type: 'string' } } },
      },
      responses: {
        200: json('`joined`, or `attached` if the node does not accept inbound connections.', 'Joined'),
        400: text('Invalid token.'),
        409: text('The node already has peers, or the cluster rejected it.'),
        503: BUSY,
        504: text('No node in the cluster responded.'),
        ...BAD_BODY,
      },
    },
  },
  [GROUPS_PATH]: readOnly('listGroups', 'List manager groups', json('All manager groups.', 'Groups')),
  [`${GROUPS_PATH}/{name}`]: { get: one('getGroup', 'Get a manager group', GROUP, 'Group') },
  [`${GROUPS_PATH}/{name}/plan`]: {
    get: onGroup('getGroupPlan', 'Show which managers would be started next, and by whom', 'GroupPlan'),
  },
  [`${GROUPS_PATH}/{name}/pause`]: {
    post: onGroup('pauseGroup', 'Stop managers from starting replacements, for up to a day', 'Group'),
  },
  [`${GROUPS_PATH}/{name}/resume`]: {
    post: onGroup('resumeGroup', 'Allow managers to start replacements again', 'Group'),
  },
  [MIGRATIONS_PATH]: {
    ...readOnly('listMigrations', 'List migrations', json('All migrations, newest first.', 'Migrations')),
    post: {
      operationId: 'beginMigration',
      summary: 'Start a migration that replaces one node with another',
      requestBody: jsonBody('MigrationWish', { source: 'node-2', target: 'node-3', dry_run: true }),
      responses: {
        200: json('The dry run succeeded: the migration can start.', 'MigrationPossible'),
        202: begun('The migration has started.', 'Migration'),
        400: text('Invalid request body.'),
        404: text('The source or target node was not found.'),
        409: text('The migration is not possible. The response body explains why.'),
        503: text('Too many concurrent uploads, or this node is a volunteer that cannot reach a root.', 'Retry-After'),
        504: text('The target or the root did not respond. Check whether the migration has started.'),
        ...BAD_BODY,
      },
    },
  },
  [`${MIGRATIONS_PATH}/{id}`]: { get: one('getMigration', 'Get the progress of a migration', MIGRATION, 'Migration') },
  [`${MIGRATIONS_PATH}/{id}/cancel`]: {
    post: {
      operationId: 'cancelMigration',
      summary: 'Cancel a migration',
      parameters: [MIGRATION],
      responses: {
        202: json('The migration is being cancelled.', 'Migration'),
        400: BAD_NAME,
        404: text('Migration not found.'),
        409: text('The migration has reached its cutover or has already finished.'),
        ...RELAYED,
        504: text('The target or the root is not responding.'),
      },
    },
  },
  [OPERATIONS_PATH]: readOnly('listOperations', 'List operations', json('All operations, newest first.', 'Tasks')),
  [`${OPERATIONS_PATH}/{id}`]: { get: one('getTask', 'Get the progress of an operation', OPERATION, 'Task') },
};
