import { CHANGE_PATH, DATA_PREFIX, READY_PATH } from '../../contract/http-api.js';

export const LIVE_PATH = '/livez';
export const METRICS_PATH = '/v1/metrics';
export const STATUS_PATH = '/v1/status';
export const OPENAPI_PATH = '/v1/openapi.json';
export const MCP_PATH = '/mcp';
export const EVENTS_PATH = '/v1/events';
export const KEYS_PATH = '/v1/keys';
export const LOCKS_PATH = '/v1/locks';
export const READ_PATH = '/v1/read';
export const WATCH_PATH = '/v1/watch';
export const INCREMENT_PATH = '/v1/increment';
export const TURN_PATH = '/v1/turn';
export const QUEUES_PATH = '/v1/queues';
export const QUEUE_PREFIX = '/v1/queues/';
export const PAGE_PATH = '/';
export const OVERVIEW_PATH = '/v1/overview';

/** Liveness and readiness probes. They bypass the rate limit and are still served during a drain. */
export const PROBES: ReadonlySet<string> = new Set([LIVE_PATH, READY_PATH]);

/**
 * Aliases for the paths that load balancers, Prometheus and some MCP clients request by default. Each alias has the
 * same access rules as the path it maps to.
 */
export const MEANT: ReadonlyMap<string, string> = new Map([
  ['/metrics', METRICS_PATH],
  [PAGE_PATH, READY_PATH],
  [`${MCP_PATH}/`, MCP_PATH],
]);

/** Returns true for the paths of counters, queues and turns. */
export function isJobPath(path: string): boolean {
  return path === INCREMENT_PATH || path === TURN_PATH || path === QUEUES_PATH || path.startsWith(QUEUE_PREFIX);
}

/** Returns true if any node in the cluster can serve this path. The other paths report on this specific node. */
export function isSharedPath(path: string): boolean {
  return (
    path.startsWith(DATA_PREFIX) ||
    isJobPath(path) ||
    [KEYS_PATH, LOCKS_PATH, READ_PATH, CHANGE_PATH, EVENTS_PATH, WATCH_PATH, MCP_PATH].includes(path)
  );
}
