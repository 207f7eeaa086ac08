// What an entry of `ROUTES` can declare.

import type { NodeConfig } from '../../config/node-config.js';
import type { Names } from '../../config/scope.js';
import type { Reply } from '../../network/http/replies.js';
import type { Allowance } from '../../network/http/request-admission.js';
import type { Parsed } from '../../runtime/text.js';
import type { AdminParts } from '../admin/admin-parts.js';
import type { CountedCall } from '../calls/call-counts.js';
import type { LaterReply, RouteRequest } from '../calls/route-request.js';
import type { DataRoutes } from '../data/data-routes.js';
import type { JobRoutes } from '../data/job-routes.js';
import type { McpRoutes } from '../data/mcp-routes.js';
import type { RouteParts } from '../data/route-parts.js';
import type { WatchRoutes } from '../data/watch-routes.js';
import type { ControlRoutes } from '../monitoring/control-routes.js';
import type { EventRoutes } from '../monitoring/event-routes.js';
import type { PageRoutes } from '../monitoring/page-routes.js';
import type { PeerRoutes } from '../peers/peer-routes.js';
import type { EntryKind } from './entry-rule.js';

/** What handlers can use. A handler that keeps state between requests is a method of one of these parts. */
export interface HandlerParts extends RouteParts, AdminParts {
  readonly values: DataRoutes;
  readonly jobs: JobRoutes;
  readonly watch: WatchRoutes;
  readonly events: EventRoutes;
  readonly mcp: McpRoutes;
  readonly control: ControlRoutes;
  readonly page: PageRoutes;
  readonly description: () => Promise<Reply>;
  readonly peers: PeerRoutes;
}

export type Handler = (parts: HandlerParts, request: RouteRequest) => LaterReply;

interface AnyRoute {
  /** The handlers by method. `READ` stands for GET and HEAD. */
  readonly methods: Readonly<Partial<Record<'READ' | 'GET' | 'PUT' | 'POST' | 'PATCH' | 'DELETE', Handler>>>;
  /** Replaces the usual 405. */
  readonly otherMethods?: Reply;
  /** The limit for `request.body()`. The default is 0. */
  readonly maxBodyBytes?: number;
  /** Decodes the path's parameter into `request.subject`. By default, it must be a valid id. */
  readonly parseSubject?: (encoded: string, request: RouteRequest) => Parsed<string>;
  /** Other paths that load balancers, Prometheus or MCP clients request by default. They get the same checks. */
  readonly aliases?: readonly string[];
  /** A route that is turned off answers 404, after its usual checks. */
  readonly isOff?: (config: NodeConfig) => boolean;
}

/** The cluster's data, which any node can serve. A replaced node redirects, and a removed node answers 503. */
export interface DataRoute extends AnyRoute {
  readonly kind: 'data';
  /** What the handler checks against the token's scope. */
  readonly names: Names | 'none';
  /** The call that the metrics count a request as. A function gets the request's method. */
  readonly countedAs: CountedCall | ((method: string) => CountedCall | undefined) | 'none';
  /** Lets read-only tokens use every method. By default, they can only use GET and HEAD. */
  readonly permission?: 'read';
  /** By default, a removed node rejects a request when it arrives, and again after its body. */
  readonly servesAfterRemoval?: true;
}

/** A route for clients that is about this node, such as its status. It keeps working after a removal. */
export interface NodeRoute extends AnyRoute {
  readonly kind: 'node';
  /** The entry rule, which also decides whether the route needs a token. The default is `data`. */
  readonly entry?: Exclude<EntryKind, 'admin'>;
  /** The rate limit. The default is `clients`. */
  readonly allowance?: Allowance;
  /** The handler's replies get no CORS headers, so other sites' pages can't read them. */
  readonly isSameOrigin?: true;
}

/**
 * - `probe`: open to anyone, without a rate limit, and also during a drain.
 * - `admin`: needs the admin token. A node without one accepts only local requests.
 * - `peer`: for other nodes. `PeerRoutes` checks their certificates and signatures.
 */
interface OtherRoute extends AnyRoute {
  readonly kind: 'probe' | 'admin' | 'peer';
}

/** The `kind` selects the checks that `Router` runs before the handler. */
export type Route = DataRoute | NodeRoute | OtherRoute;

const ENTRY_BY_KIND = { data: 'data', node: 'data', probe: 'health', admin: 'admin', peer: 'peers' } as const;

export function entryOf(route: Route): EntryKind {
  return (route.kind === 'node' && route.entry) || ENTRY_BY_KIND[route.kind];
}

export function allowanceOf(route: Route): Allowance {
  return (route.kind === 'node' && route.allowance) || 'clients';
}

/** Whether the route needs a client token, if the node has any. The other routes reveal none of the cluster's data. */
export function needsClientToken(route: Route, { protectMetrics }: Pick<NodeConfig, 'protectMetrics'>): boolean {
  const entry = entryOf(route);
  return entry === 'data' || (entry === 'metrics' && protectMetrics === true);
}

export function handlerOf({ methods }: Route, method: string): Handler | undefined {
  const isRead = method === 'GET' || method === 'HEAD';
  return (isRead && methods.READ) || methods[method as keyof typeof methods];
}

/** The methods that have a handler. */
export function methodsOf({ methods }: Route): readonly string[] {
  return Object.keys(methods).flatMap((method) => (method === 'READ' ? ['GET', 'HEAD'] : [method]));
}
