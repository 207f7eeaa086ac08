// Finds a request's entry in `ROUTES`.

import { orElse } from '../../basics/error.js';
import type { NodeConfig } from '../../config/node-config.js';
import { DATA_PREFIX } from '../../contract/http-api.js';
import { CLUSTER_PREFIX } from '../../network/envelope/paths.js';
import { NOT_FOUND, textReply } from '../../network/http/replies.js';
import { JOB_BY_PATH } from '../calls/job-calls.js';
import { QUEUE_PREFIX, VALUE_PATH } from '../calls/paths.js';
import type { ListedRoute } from '../openapi/description.js';
import { entryOf, needsClientToken, type Route } from './route.js';
import { ROUTES } from './routes.js';

export interface RouteMatch {
  readonly route: Route;
  /** The parameter of the path, still percent-encoded. */
  readonly parameter?: string | undefined;
}

const DECLARED = Object.entries(ROUTES);

/** The path that each alias stands for. */
export const ALIASES: ReadonlyMap<string, string> = new Map(
  DECLARED.flatMap(([path, { aliases = [] }]) => aliases.map((alias) => [alias, path])),
);

const VALUE_ROUTE = ROUTES[VALUE_PATH] as Route;

const FIXED_PATHS: ReadonlyMap<string, Route> = new Map(DECLARED.filter(([path]) => !path.includes('{')));

const PATTERNS = DECLARED.filter(([path]) => path.includes('{')).map(([path, route]) => ({
  pattern: patternOf(path),
  route,
}));

/** A queue's name ends at the next slash. Keys and ids may contain slashes, percent-encoded or not. */
function patternOf(path: string): RegExp {
  return new RegExp(`^${path.replace('{queue}', '([^/]*)').replace(/\{\w+\}/, '(.*)')}$`);
}

const UNKNOWN: Route = { kind: 'node', methods: {}, otherMethods: NOT_FOUND };
const UNKNOWN_ADMIN: Route = { ...UNKNOWN, kind: 'admin' };
const UNKNOWN_JOB: Route = {
  kind: 'data',
  names: 'none',
  countedAs: 'none',
  methods: {},
  otherMethods: textReply(404, `Not found. The calls are ${[...JOB_BY_PATH.keys()].join(', ')}`),
};
/** RFC 3986 section 3.3 doesn't allow backslashes in a path, and some clients treat them as slashes. */
const WITH_BACKSLASH: Route = { ...UNKNOWN, otherMethods: textReply(400, 'Bad request') };

/** Doesn't resolve aliases. An unknown path gets a route too, so that it passes the checks before its 404. */
export function routeAt(path: string): RouteMatch {
  // Most requests are for values, so they skip the search.
  if (path.startsWith(DATA_PREFIX)) return { route: VALUE_ROUTE, parameter: path.slice(DATA_PREFIX.length) };
  const fixed = FIXED_PATHS.get(path);
  if (fixed !== undefined) return { route: fixed };
  for (const { pattern, route } of PATTERNS) {
    const found = pattern.exec(path);
    if (found !== null) return { route, parameter: found[1] };
  }
  return { route: undeclaredRoute(path) };
}

function undeclaredRoute(path: string): Route {
  if (path.startsWith(CLUSTER_PREFIX)) return UNKNOWN_ADMIN;
  if (path.startsWith(QUEUE_PREFIX)) return UNKNOWN_JOB;
  if (path.includes('\\')) return WITH_BACKSLASH;
  return percentEncodedRoute(path) ?? UNKNOWN;
}

/**
 * Probes and reports also answer if their path is percent-encoded. Such a request gets the checks of an unknown path,
 * so this only works for routes that need no stricter ones.
 */
function percentEncodedRoute(path: string): Route | undefined {
  // `decodeURI` leaves encoded slashes encoded (RFC 3986 section 2.2). Otherwise `%2F` could bypass a proxy's path rules.
  const route = FIXED_PATHS.get(orElse(() => decodeURI(path), path));
  const isReport = route?.kind === 'node' && !route.isSameOrigin;
  if (route?.kind !== 'probe' && !isReport) return undefined;
  return { ...route, kind: 'node', entry: 'data', allowance: 'clients' };
}

/** The routes that this node serves to clients and operators, for the OpenAPI description. */
export function listedRoutes(config: NodeConfig): readonly ListedRoute[] {
  const served = DECLARED.filter(([, route]) => entryOf(route) !== 'peers' && !route.isOff?.(config));
  const aliases = [...ALIASES].map(([alias, path]) => [alias, routeAt(path).route] as const);
  return [...new Map([...served, ...aliases])].map(([path, route]) => ({
    path,
    kind: route.kind,
    // A generated client must also work with nodes that protect their metrics.
    needsClientToken: needsClientToken(route, { protectMetrics: true }),
  }));
}
