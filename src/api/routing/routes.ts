import {
  MAX_BOOTSTRAP_REQUEST_BYTES,
  MAX_MESSAGE_BYTES,
  MAX_REPLICA_BYTES,
  MAX_TOKEN_TEXT_BYTES,
  MAX_VALUE_BYTES,
} from '../../basics/limits.js';
import { CHANGE_PATH, HEALTH_PATH, LOCKS_PATH, READY_PATH } from '../../contract/http-api.js';
import { SESSION_PATH } from '../../contract/session-format.js';
import { MAX_TASK_BYTES } from '../../jobs/calls.js';
import {
  BEGIN_PATH,
  BOOTSTRAP_PATH,
  DRAIN_PATH,
  GROUPS_PATH,
  JOIN_PATH,
  JOIN_TOKEN_PATH,
  MERGE_PATH,
  MESSAGE_PATH,
  MIGRATIONS_PATH,
  MUX_PATH,
  NEXT_PATH,
  NODES_PATH,
  OPERATIONS_PATH,
  REFRESH_PATH,
  REPLICA_PATH,
  TOPOLOGY_PATH,
  TREE_PATH,
} from '../../network/envelope/paths.js';
import { MAX_MESSAGE_BYTES as MAX_MCP_BYTES } from '../../network/http/mcp-message.js';
import { NOT_FOUND, TO_WEBSOCKET, textReply } from '../../network/http/replies.js';
import { percentDecode } from '../../network/http/request-target.js';
import { accept } from '../../runtime/text.js';
import { drain, listNodes, listOperations, removeNode, showNode, showOperation } from '../admin/cluster-routes.js';
import { listGroups, pauseGroup, resumeGroup, showGroup, showPlan } from '../admin/group-routes.js';
import { createJoinToken, join } from '../admin/invitation-routes.js';
import {
  beginMigration,
  cancelMigration,
  listMigrations,
  MAX_WISH_BYTES,
  showMigration,
} from '../admin/migration-routes.js';
import { beginCluster, mergeClusters, nextToRestart } from '../admin/rollout-routes.js';
import { refreshRoots } from '../admin/root-list-routes.js';
import { MCP_CALL } from '../calls/call-counts.js';
import { JOB_CALLS, type JobRoute } from '../calls/job-calls.js';
import {
  EVENTS_PATH,
  KEYS_PATH,
  LIVE_PATH,
  MCP_PATH,
  METRICS_PATH,
  OPENAPI_PATH,
  OVERVIEW_PATH,
  PAGE_PATH,
  READ_PATH,
  STATUS_PATH,
  VALUE_PATH,
  WATCH_PATH,
} from '../calls/paths.js';
import { CALL_BY_METHOD, type ChangeCall, type ReadCall, VALUE_CALLS } from '../calls/value-calls.js';
import { MAX_LIST_BYTES } from '../calls/value-lists.js';
import { changeMany } from '../data/change-list-routes.js';
import { parseKey } from '../data/data-routes.js';
import { listKeys, listLocks } from '../data/key-routes.js';
import { ONLY_POST } from '../data/mcp-routes.js';
import { MAX_READ_BYTES, readMany } from '../data/read-routes.js';
import type { Handler, Route } from './route.js';

/** A proxy that doesn't forward upgrades turns a WebSocket handshake into a plain GET request. */
const upgradeRequired: Handler = () => textReply(426, 'Upgrade required: WebSocket', TO_WEBSOCKET);

/**
 * Every HTTP route, by path. The router, the entry rule, the metrics and the OpenAPI description all use this table.
 * `route.ts` explains the fields, and CONTRIBUTING.md shows how to add a route.
 *
 * A path may have one parameter in braces. If a request matches several such paths, the first one wins.
 */
export const ROUTES: Readonly<Record<string, Route>> = {
  // The cluster's data
  [VALUE_PATH]: {
    kind: 'data',
    names: 'key',
    countedAs: (method) => CALL_BY_METHOD.get(method),
    parseSubject: parseKey,
    maxBodyBytes: MAX_VALUE_BYTES,
    methods: Object.fromEntries([...CALL_BY_METHOD].map(([method, call]) => [method, valueHandler(call)])),
  },
  [KEYS_PATH]: {
    kind: 'data',
    names: 'key-prefix',
    countedAs: { name: 'keys', kind: 'read' },
    methods: { READ: listKeys },
  },
  [LOCKS_PATH]: {
    kind: 'data',
    names: 'key-prefix',
    countedAs: { name: 'locks', kind: 'read' },
    methods: { READ: listLocks },
  },
  [READ_PATH]: {
    kind: 'data',
    names: 'key',
    countedAs: { name: 'read', kind: 'read' },
    permission: 'read',
    maxBodyBytes: MAX_READ_BYTES,
    methods: { POST: readMany },
  },
  [CHANGE_PATH]: {
    kind: 'data',
    names: 'key',
    countedAs: { name: 'change', kind: 'change', each: true },
    maxBodyBytes: MAX_LIST_BYTES,
    methods: { POST: changeMany },
  },
  [WATCH_PATH]: {
    kind: 'data',
    names: 'key-prefix',
    countedAs: VALUE_CALLS.watch,
    methods: { READ: ({ watch }, request) => watch.stream(request) },
  },
  [EVENTS_PATH]: {
    kind: 'data',
    names: 'none',
    countedAs: 'none',
    servesAfterRemoval: true,
    methods: { READ: ({ events }, request) => events.stream(request) },
  },
  // The tools call the other routes with the caller's token. Those check names and write access.
  [MCP_PATH]: {
    kind: 'data',
    names: 'none',
    countedAs: MCP_CALL,
    permission: 'read',
    aliases: [`${MCP_PATH}/`],
    isOff: (config) => config.noMcp === true,
    maxBodyBytes: MAX_MCP_BYTES,
    methods: { POST: ({ mcp }, request) => mcp.answer(request) },
    otherMethods: ONLY_POST,
  },
  ...Object.fromEntries(Object.values(JOB_CALLS).map((call) => [call.path, jobRoute(call)])),

  // This node
  [LIVE_PATH]: { kind: 'probe', methods: { READ: () => textReply(200, 'ok') } },
  [READY_PATH]: {
    kind: 'probe',
    aliases: [PAGE_PATH],
    methods: { READ: ({ control }, request) => control.readiness(request) },
  },
  [HEALTH_PATH]: { kind: 'node', entry: 'health', methods: { READ: ({ control }) => control.health() } },
  [STATUS_PATH]: {
    kind: 'node',
    allowance: 'operators',
    methods: { READ: ({ control }, request) => control.status(request) },
  },
  [TOPOLOGY_PATH]: {
    kind: 'node',
    allowance: 'operators',
    methods: { READ: ({ control }, request) => control.topology(request) },
  },
  [METRICS_PATH]: {
    kind: 'node',
    entry: 'metrics',
    allowance: 'operators',
    aliases: ['/metrics'],
    methods: { READ: ({ control }, request) => control.metrics(request) },
  },
  [OPENAPI_PATH]: { kind: 'node', methods: { READ: ({ description }) => description() } },
  // Only browsers get the status page. For other clients, its path is an alias of the readiness probe.
  [PAGE_PATH]: {
    kind: 'node',
    entry: 'health',
    allowance: 'operators',
    isSameOrigin: true,
    isOff: (config) => config.noPage === true,
    methods: { READ: ({ page }) => page.html() },
    otherMethods: NOT_FOUND,
  },
  [OVERVIEW_PATH]: {
    kind: 'node',
    allowance: 'operators',
    isSameOrigin: true,
    isOff: (config) => config.noPage === true,
    methods: { READ: ({ page }, request) => page.overview(request) },
  },

  // WebSockets. A handshake gets the route's entry rule, and then goes to its endpoint instead of a handler.
  [SESSION_PATH]: { kind: 'node', methods: {}, otherMethods: NOT_FOUND },
  [TREE_PATH]: { kind: 'node', entry: 'peers', methods: { READ: upgradeRequired } },
  [MUX_PATH]: { kind: 'node', entry: 'peers', methods: { READ: upgradeRequired } },

  // Operators
  [NODES_PATH]: { kind: 'admin', methods: { READ: listNodes } },
  [`${NODES_PATH}/{id}`]: { kind: 'admin', methods: { READ: showNode, DELETE: removeNode } },
  [DRAIN_PATH]: { kind: 'admin', methods: { POST: drain } },
  [NEXT_PATH]: { kind: 'admin', methods: { READ: nextToRestart } },
  [BEGIN_PATH]: { kind: 'admin', methods: { POST: beginCluster } },
  [MERGE_PATH]: { kind: 'admin', methods: { POST: mergeClusters } },
  [REFRESH_PATH]: { kind: 'admin', methods: { POST: refreshRoots } },
  [JOIN_TOKEN_PATH]: { kind: 'admin', methods: { GET: createJoinToken } },
  [JOIN_PATH]: { kind: 'admin', maxBodyBytes: MAX_TOKEN_TEXT_BYTES, methods: { POST: join } },
  [GROUPS_PATH]: { kind: 'admin', methods: { READ: listGroups } },
  [`${GROUPS_PATH}/{name}/plan`]: { kind: 'admin', methods: { READ: showPlan } },
  [`${GROUPS_PATH}/{name}/pause`]: { kind: 'admin', methods: { POST: pauseGroup } },
  [`${GROUPS_PATH}/{name}/resume`]: { kind: 'admin', methods: { POST: resumeGroup } },
  [`${GROUPS_PATH}/{name}`]: { kind: 'admin', methods: { READ: showGroup } },
  [MIGRATIONS_PATH]: {
    kind: 'admin',
    maxBodyBytes: MAX_WISH_BYTES,
    methods: { READ: listMigrations, POST: beginMigration },
  },
  [`${MIGRATIONS_PATH}/{id}/cancel`]: { kind: 'admin', methods: { POST: cancelMigration } },
  [`${MIGRATIONS_PATH}/{id}`]: { kind: 'admin', methods: { READ: showMigration } },
  [OPERATIONS_PATH]: { kind: 'admin', methods: { READ: listOperations } },
  [`${OPERATIONS_PATH}/{id}`]: { kind: 'admin', methods: { READ: showOperation } },

  // Other nodes
  [MESSAGE_PATH]: {
    kind: 'peer',
    maxBodyBytes: MAX_MESSAGE_BYTES,
    methods: { POST: ({ peers }, request) => peers.handle(MESSAGE_PATH, request) },
  },
  [BOOTSTRAP_PATH]: {
    kind: 'peer',
    maxBodyBytes: MAX_BOOTSTRAP_REQUEST_BYTES,
    methods: { POST: ({ peers }, request) => peers.handle(BOOTSTRAP_PATH, request) },
  },
  [REPLICA_PATH]: {
    kind: 'peer',
    maxBodyBytes: MAX_REPLICA_BYTES,
    methods: { POST: ({ peers }, request) => peers.handle(REPLICA_PATH, request) },
  },
};

function valueHandler(call: ReadCall | ChangeCall): Handler {
  return ({ values }, request) => values.handle(call, request);
}

function jobRoute(call: JobRoute): Route {
  const handler: Handler = ({ jobs }, request) => jobs.handle(call, request);
  return {
    kind: 'data',
    names: call.names,
    countedAs: call,
    // The call validates the queue's name, as it does in a session.
    parseSubject: (encoded) => accept(percentDecode(encoded) ?? encoded),
    maxBodyBytes: MAX_TASK_BYTES,
    methods: call.method === 'GET' ? { READ: handler } : { POST: handler },
  };
}
