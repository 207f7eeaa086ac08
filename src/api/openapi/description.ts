import type { NodeConfig } from '../../config/node-config.js';
import { ERROR_HEADER, NODE_HEADER } from '../../contract/http-api.js';
import { VERSION } from '../../runtime/version.js';
import { CLUSTER_PATHS } from './cluster.js';
import {
  type Answers,
  type ApiResponse,
  HEADERS,
  type PathItem,
  REFUSALS,
  type RefusalName,
  withHeaders,
} from './elements.js';
import { JOB_PATHS } from './jobs.js';
import { type Json, refTo } from './json.js';
import { schemas } from './schemas.js';
import { STATE_PATHS } from './state.js';
import { valuePaths } from './values.js';

const INFO = {
  title: 'repram-node',
  version: VERSION,
  summary: 'A peer-to-peer, in-memory key-value store whose values expire.',
  description:
    `Every response has an \`${NODE_HEADER}\` header. Read-only \`GET\` routes also accept \`HEAD\`. ` +
    'Malformed requests return 400, unsupported methods return 405 with `Allow`, and unknown paths return 404. ' +
    'A body with a `Content-Encoding` returns 415.',
  license: { name: 'MIT', identifier: 'MIT' },
};

const TAGS = {
  Values: 'Read, write, list and watch values.',
  Jobs: 'Counters and queues.',
  State: 'Health, status, metrics and events of a node and its cluster.',
  Cluster: 'Admin API to inspect and manage the cluster.',
};

const SECURITY = {
  clientToken: {
    type: 'http',
    scheme: 'bearer',
    description: 'A client token, if the node requires one.',
  },
  adminToken: {
    type: 'http',
    scheme: 'bearer',
    description: 'The admin token. A node without one only accepts admin requests from its own machine.',
  },
};

/** What the description needs to know about an entry of `ROUTES`. */
export interface ListedRoute {
  readonly path: string;
  readonly kind: 'data' | 'node' | 'probe' | 'admin' | 'peer';
  readonly needsClientToken: boolean;
}

/** The checks that `Router` applies before a request reaches its route, and the errors they can produce. */
interface Way {
  readonly security: readonly Json[];
  readonly refusals: Readonly<Record<string, RefusalName>>;
}

const TOKEN_REFUSALS = { 401: 'Unauthorized', 403: 'Forbidden' } as const;

function wayTo({ kind, needsClientToken }: ListedRoute): Way {
  if (kind === 'probe') return { security: [], refusals: {} };
  if (kind === 'admin') {
    return { security: [{ adminToken: [] }, {}], refusals: { ...TOKEN_REFUSALS, 429: 'TooManyRequests' } };
  }
  const refusals = { 429: 'TooManyRequests', 503: 'Unavailable' } as const;
  if (!needsClientToken) return { security: [], refusals };
  const moved = kind === 'data' ? ({ 307: 'Moved' } as const) : {};
  return { security: [{ clientToken: [] }, {}], refusals: { ...moved, ...TOKEN_REFUSALS, ...refusals } };
}

function withCodes(answers: Answers): Answers {
  const { headers } = withHeaders([ERROR_HEADER]);
  const described = Object.entries(answers).map(([status, answer]) => {
    if (Number(status) < 400 || '$ref' in answer) return [status, answer];
    return [status, { ...answer, headers: { ...(answer as ApiResponse).headers, ...headers } }];
  });
  return Object.fromEntries(described);
}

function withWay(item: PathItem, tag: keyof typeof TAGS, { security, refusals }: Way): Json {
  const common: Answers = Object.fromEntries(
    Object.entries({ ...refusals, 500: 'Failed' }).map(([status, name]) => [status, refTo('responses', name)]),
  );
  const described = Object.entries(item).map(([name, part]) => {
    if (typeof part === 'string') return [name, part];
    return [name, { tags: [tag], ...part, security, responses: { ...common, ...withCodes(part.responses) } }];
  });
  return Object.fromEntries(described);
}

/**
 * Builds the OpenAPI 3.1 description.
 *
 * @param routes the routes that this node serves. An undocumented route is listed without operations.
 */
export function describeApi(config: NodeConfig, routes: readonly ListedRoute[]): Json {
  const parts = { Values: valuePaths(config), Jobs: JOB_PATHS, State: STATE_PATHS, Cluster: CLUSTER_PATHS };
  const paths: Record<string, Json> = Object.fromEntries(routes.map(({ path }) => [path, {}]));
  for (const tag of ['Values', 'Jobs', 'State', 'Cluster'] as const) {
    for (const [path, item] of Object.entries(parts[tag])) {
      const route = routes.find((each) => each.path === path);
      if (route !== undefined) paths[path] = withWay(item, tag, wayTo(route));
    }
  }
  return {
    openapi: '3.1.0',
    info: INFO,
    servers: [{ url: '/' }],
    tags: Object.entries(TAGS).map(([name, description]) => ({ name, description })),
    paths,
    components: { schemas: schemas(), headers: HEADERS, responses: REFUSALS, securitySchemes: SECURITY },
  };
}
