import { JOB_CALLS } from '../../src/api/calls/job-calls.js';
import { METRICS_PATH, WATCH_PATH } from '../../src/api/calls/paths.js';
import { VALUE_CALLS } from '../../src/api/calls/value-calls.js';
import { ALIASES } from '../../src/api/routing/route-lookup.js';
import { DATA_PREFIX } from '../../src/contract/http-api.js';
import {
  BOOTSTRAP_PATH,
  CLUSTER_PREFIX,
  MESSAGE_PATH,
  MUX_PATH,
  REPLICA_PATH,
  TREE_PATH,
} from '../../src/network/envelope/paths.js';

export interface ProxyRoute {
  readonly method: string;
  /** With `x` for each parameter. */
  readonly path: string;
  /** Whether a proxy must pass it on. If not, the proxy must reject it. */
  readonly isOpen: boolean;
}

const PEER_PATHS: readonly string[] = [BOOTSTRAP_PATH, MESSAGE_PATH, MUX_PATH, REPLICA_PATH, TREE_PATH];

function isForClients(path: string): boolean {
  return !path.startsWith(CLUSTER_PREFIX) && !PEER_PATHS.includes(path) && (ALIASES.get(path) ?? path) !== METRICS_PATH;
}

/** Lists the calls in the tables, the operations in a node's OpenAPI description, and the peer routes. */
export async function routesOf(nodeUrl: string): Promise<readonly ProxyRoute[]> {
  const { paths } = (await (await fetch(`${nodeUrl}/v1/openapi.json`)).json()) as { paths: Record<string, object> };
  const routes = new Map<string, ProxyRoute>();
  const add = (method: string, template: string): void => {
    const path = template.replace(/\{\w+\}/g, 'x');
    routes.set(`${method} ${path}`, { method, path, isOpen: isForClients(path) });
  };
  for (const { method } of Object.values(VALUE_CALLS))
    add(method ?? 'GET', method ? `${DATA_PREFIX}{key}` : WATCH_PATH);
  for (const { method, path } of Object.values(JOB_CALLS)) add(method, path);
  for (const path of [...Object.keys(paths), ...PEER_PATHS]) {
    const methods = Object.entries(paths[path] ?? {}).flatMap(([name, part]) => (part.responses ? [name] : []));
    // MCP, sessions and peer routes have no described operations.
    for (const method of methods.length > 0 ? methods : ['get', 'post']) add(method.toUpperCase(), path);
  }
  return [...routes.values()];
}
