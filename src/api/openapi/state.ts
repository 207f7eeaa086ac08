import { HEALTH_PATH, READY_PATH } from '../../contract/http-api.js';
import { SESSION_PATH } from '../../contract/session-format.js';
import { TOPOLOGY_PATH } from '../../network/envelope/paths.js';
import {
  EVENTS_PATH,
  LIVE_PATH,
  MCP_PATH,
  METRICS_PATH,
  OPENAPI_PATH,
  OVERVIEW_PATH,
  PAGE_PATH,
  STATUS_PATH,
} from '../calls/paths.js';
import { NODE_EVENT_KINDS } from '../events/node-event.js';
import { json, type Paths, query, readOnly, stream, text } from './elements.js';
import type { Json } from './json.js';
import { POSITION } from './values.js';

/** Only the presence of such a parameter matters, not its value. */
const PRESENT = { type: 'boolean', const: true };
const verbose = (description: string): Json => query('verbose', description, PRESENT);

const READY_ANSWERS = {
  200: text('The node is ready.'),
  503: text('The node is not ready. Do not send it requests yet.'),
};

const METRICS = text('Metrics in the Prometheus text format.');

const JOINED = `id: 12
event: joined
data: {"id":12,"at":"2026-01-01T12:00:00.000Z","kind":"joined","member":{"id":"node-2","address":"10.0.0.2","http_port":8080,"enclave":"default","incarnation":1,"state":"alive"}}

`;

/** Routes that report the state of a node and its cluster. */
export const STATE_PATHS: Paths = {
  [LIVE_PATH]: readOnly('getLiveness', 'Check whether the node is alive', text('The node is alive.')),
  [READY_PATH]: {
    get: {
      operationId: 'getReadiness',
      summary: 'Check whether the node is ready for requests',
      parameters: [verbose('List each check and its result.')],
      responses: READY_ANSWERS,
    },
  },
  [PAGE_PATH]: {
    get: {
      operationId: 'getRoot',
      summary: 'Check readiness at the path that load balancers use by default',
      description: 'Browsers get the cluster status page instead.',
      parameters: [verbose('List each check and its result.')],
      responses: {
        ...READY_ANSWERS,
        200: {
          description: 'The node is ready. For browsers, the status page.',
          content: { 'text/plain': { schema: { type: 'string' } }, 'text/html': { schema: { type: 'string' } } },
        },
      },
    },
  },
  [HEALTH_PATH]: readOnly(
    'getHealth',
    'Get the node’s identity and health',
    json('The node’s id, network, enclave and health.', 'Health', {
      status: 'healthy',
      node_id: 'node-1',
      network: 'private',
      enclave: 'default',
    }),
  ),
  [STATUS_PATH]: {
    get: {
      operationId: 'getStatus',
      summary: 'Get the node’s status',
      parameters: [verbose('Ask the other nodes and include the `assessment` of the cluster. Takes up to a second.')],
      responses: {
        200: json('The node’s status, including storage usage and whether writes can reach a quorum.', 'Status'),
      },
    },
  },
  [TOPOLOGY_PATH]: {
    get: {
      operationId: 'getTopology',
      summary: 'List the peers that this node knows',
      parameters: [
        verbose('Include each peer’s state in `x`.'),
        query('children', 'Ask each peer for its attached nodes. Waits up to a second.', PRESENT),
      ],
      responses: { 200: json('The node’s peers and its position in the cluster.', 'Topology') },
    },
  },
  [OVERVIEW_PATH]: {
    get: {
      operationId: 'getOverview',
      summary: 'Get the data shown on the status page',
      description:
        'Data reported by other nodes may be a few seconds old. Cross-origin pages cannot read this response.',
      parameters: [query('queue', 'Adds the backlog and the tasks of this queue.')],
      responses: { 200: json('The cluster as this node sees it.', 'Overview') },
    },
  },
  [METRICS_PATH]: readOnly('getMetrics', 'Get the node’s metrics', METRICS),
  '/metrics': readOnly('scrapeMetrics', 'Get the node’s metrics at the default Prometheus path', METRICS),
  [EVENTS_PATH]: {
    get: {
      operationId: 'watchEvents',
      summary: 'Stream cluster membership events',
      parameters: [
        {
          ...query('kinds', 'Only send events of these kinds. `hello` and `gap` are always sent.', {
            type: 'array',
            items: { type: 'string', enum: NODE_EVENT_KINDS },
          }),
          explode: false,
        },
        ...POSITION,
      ],
      responses: {
        200: stream('An open-ended stream of events.', 'NodeEvent', JOINED),
        400: text('Invalid parameter.'),
      },
    },
  },
  [SESSION_PATH]: {
    summary: 'Make many calls over one WebSocket',
    description: 'Uses binary messages, which OpenAPI cannot describe. The JavaScript client implements the protocol.',
  },
  [MCP_PATH]: {
    summary: 'Tools for agents',
    description: 'A Model Context Protocol (MCP) server. Connect to it with an MCP client.',
  },
  [`${MCP_PATH}/`]: { summary: 'Tools for agents', description: `The same as \`${MCP_PATH}\`.` },
  [OPENAPI_PATH]: readOnly('getDescription', 'Get the OpenAPI description', {
    description: 'OpenAPI 3.1.',
    content: { 'application/json': { schema: { type: 'object' } } },
  }),
};
