import type { IncomingMessage, ServerResponse } from 'node:http';
import type { Repram } from '../../client/index.js';
import type { NodeConfig } from '../../config/node-config.js';
import { READY_PATH } from '../../contract/http-api.js';
import type { Self } from '../../gossip/peers/self.js';
import { whyNotServing } from '../../gossip/state/node-state.js';
import type { Omega } from '../../host/omega-io/create-omega.js';
import type { Contact } from '../../mcp/contact.js';
import { AdminAccess } from '../../network/http/admin-access.js';
import { AnswerWriter, UnreadAnswers } from '../../network/http/answers.js';
import { BodyReader } from '../../network/http/bodies.js';
import type { Permission } from '../../network/http/client-tokens.js';
import { InFlight } from '../../network/http/connections.js';
import type { RequestHandler } from '../../network/http/http-server.js';
import { MEMBERS_FIELD } from '../../network/http/plain-requests.js';
import {
  BASE_HEADERS,
  DRAINING_REPLY,
  isRead,
  logFailure,
  markCutOff,
  methodNotAllowed,
  NOT_FOUND,
  preflightHeaders,
  type RawHeaders,
  REMOVED_REPLY,
  redirectReply,
  refusalReply,
  replyText,
  sendReply,
  withDefaultCode,
  withoutCors,
} from '../../network/http/replies.js';
import { RequestAdmission } from '../../network/http/request-admission.js';
import { countMalformed, parseTarget, type RequestTarget, requestFault } from '../../network/http/request-target.js';
import type { DialTls } from '../../network/transport/dialing.js';
import { ABORT_AFTER_MS } from '../../operations/migration/parts.js';
import type { AskNode } from '../../operations/node-answer.js';
import type { Log } from '../../ports/ports.js';
import type { PrometheusMetrics } from '../../runtime/metrics.js';
import { awakeMs } from '../../runtime/real-time.js';
import { parseId } from '../admin/cluster-routes.js';
import { RootRelay } from '../admin/root-relay.js';
import { CallCounts, type HttpCall } from '../calls/call-counts.js';
import { ClientAccess } from '../calls/client-access.js';
import { MemberList } from '../calls/member-list.js';
import { MCP_PATH, PAGE_PATH } from '../calls/paths.js';
import { RefusedRequest, valid } from '../calls/refusals.js';
import type { LaterReply } from '../calls/route-request.js';
import { ValueChanges } from '../calls/value-changes.js';
import { DataRoutes, PlainRoutes } from '../data/data-routes.js';
import { JobRoutes } from '../data/job-routes.js';
import { McpRoutes } from '../data/mcp-routes.js';
import type { RouteParts } from '../data/route-parts.js';
import { Waits } from '../data/waits.js';
import { WatchRoutes } from '../data/watch-routes.js';
import type { EventLog } from '../events/event-log.js';
import { ControlRoutes } from '../monitoring/control-routes.js';
import { descriptionRoute } from '../monitoring/description-route.js';
import { EventRoutes } from '../monitoring/event-routes.js';
import { PageRoutes, wantsHtml } from '../monitoring/page-routes.js';
import type { Core } from '../parts/core.js';
import { MuxServer } from '../peers/mux-server.js';
import { PeerHandler } from '../peers/peer-handler.js';
import { PeerRoutes } from '../peers/peer-routes.js';
import { SessionServer } from '../session/session-server.js';
import { registerQueueGauges } from '../status/queue-gauges.js';
import { readinessOf } from '../status/readiness.js';
import { hasSameTokens } from '../status/token-comparison.js';
import { type GuardPorts, PortGuard } from './port-guard.js';
import { allowanceOf, type DataRoute, type HandlerParts, handlerOf, methodsOf, needsClientToken } from './route.js';
import { ALIASES, listedRoutes, routeAt } from './route-lookup.js';
import { RejectedBody, RoutedRequest } from './routed-request.js';
import { ROUTES } from './routes.js';

const DATA_ROUTES: readonly DataRoute[] = Object.values(ROUTES).filter((route) => route.kind === 'data');

/** The methods that cross-origin pages may use. */
const CORS_METHODS: string = [
  ...new Set(['GET', 'HEAD', 'PUT', 'POST', ...DATA_ROUTES.flatMap(methodsOf), 'OPTIONS']),
].join(', ');

const HTTP_CALLS: readonly HttpCall[] = DATA_ROUTES.flatMap(({ countedAs }) =>
  typeof countedAs === 'object' && 'name' in countedAs ? [countedAs] : [],
);

/** Resolves an alias. Browsers that request `/` get the status page instead. */
function meantBy(req: IncomingMessage, target: RequestTarget): RequestTarget {
  const path = ALIASES.get(target.path);
  return path === undefined || (target.path === PAGE_PATH && wantsHtml(req)) ? target : { ...target, path };
}

export interface RouterPorts extends GuardPorts {
  readonly metrics: PrometheusMetrics;
  readonly askNode: AskNode;
  /** Returns a client that reads and writes through this node, with a caller's token. */
  readonly notes: (token: string | undefined) => Repram;
  readonly contact: Contact;
  readonly dialTls?: DialTls | undefined;
  /** Returns the URL at which commands on this machine are admins without a token. */
  readonly loopbackUrl?: () => string | undefined;
}

/**
 * The entry point of a node's HTTP API. For each request from `HttpServer`, it finds the entry in `ROUTES`, runs the
 * checks for that kind of route, calls the handler and sends its reply. An unexpected error in a handler is logged and
 * becomes a 500 response.
 *
 * The order of the checks decides what a stranger can learn. `check-order.test.ts` pins it.
 */
export class Router {
  readonly admission: RequestAdmission;
  readonly guard: PortGuard;
  readonly data: RouteParts;
  readonly plain: PlainRoutes;
  /** Closes the long-lived connections: event streams and sessions. */
  readonly events: { close(): void };
  /** Serves the WebSockets over which peers multiplex messages. */
  readonly muxes: MuxServer;
  /** Serves the WebSockets over which clients multiplex calls. */
  readonly sessions: SessionServer;
  readonly #log: Log;
  readonly #config: NodeConfig;
  readonly #malformed;
  readonly #unread: UnreadAnswers;
  readonly #clientAccess: ClientAccess;
  readonly #adminAccess: AdminAccess;
  readonly #parts: HandlerParts;

  constructor(ports: RouterPorts, config: NodeConfig, self: Self, core: Core, eventLog: EventLog, omega?: Omega) {
    const { clock, log, metrics } = ports;
    this.#log = log;
    this.#config = config;
    this.#malformed = countMalformed(metrics);
    const counts = new CallCounts(metrics, HTTP_CALLS);
    const bodies = new BodyReader(ports, config);
    const unread = new UnreadAnswers(ports, config);
    const admission = new RequestAdmission(ports, config, core.state, ports.peerCertificates);
    this.#unread = unread;
    this.admission = admission;
    this.guard = new PortGuard(ports, config, core);
    core.store.onRelease((entry) => unread.releasedByStore(entry));

    const handler = new PeerHandler(metrics, core, omega && (() => omega.admitsJoiners()));
    this.muxes = new MuxServer(ports, handler, admission, config);

    const waits = new Waits({ clock: core.clock, metrics }, core.store, {
      lookups: core.cluster.calls.lookups,
      missedWrites: core.cluster.repair.missedWrites,
      isLeaving: () => whyNotServing(core.state.now) !== undefined,
      isCutOff: () => core.state.now.isCutOff,
      watchParent: () => core.tree.transient.watchParent(),
    });
    const answers = new AnswerWriter(ports, unread);
    const writes = new InFlight();
    const changes = new ValueChanges(core, writes);
    const memberList = new MemberList(core);
    const data = { core, bodies, answers, admission, counts, changes, writes, waits, memberList };
    this.data = data;
    const access = new ClientAccess(ports.clientTokens, () => {
      this.sessions.endRevokedWaits();
      mcp.forgetRevoked();
    });
    this.#clientAccess = access;
    this.#adminAccess = new AdminAccess(config.adminToken, ports.loopbackUrl);
    const mayNameQueues = (): boolean =>
      config.protectMetrics || access.whyNotPermitted(undefined, 'read') === undefined;
    registerQueueGauges(metrics, core, mayNameQueues);
    const values = new DataRoutes(data);
    this.plain = new PlainRoutes({ ...data, log, guard: this.guard, access, data: values, unread });

    const streaming = { trustProxy: config.trustProxy, proxyRanges: config.proxyRanges, unread };
    const events = new EventRoutes(ports, self.id, core.cluster.members, eventLog, streaming);
    const watch = new WatchRoutes(ports, self.id, core, streaming);
    const mcp = new McpRoutes({ ...ports, counts, access });
    const jobs = new JobRoutes(metrics, data);
    this.sessions = new SessionServer({ ...ports, clock: core.clock }, { ...data, access, jobs, watch }, config);

    const relay = new RootRelay(metrics, core.cluster.members, ports.dialTls);
    const page = new PageRoutes({ metrics, askNode: ports.askNode, config, self, core, counts });
    const compareTokens = (req: IncomingMessage): boolean | undefined =>
      hasSameTokens(req, ports.clientTokens.hash, (guess) =>
        admission.countGuessOf(admission.addressOf(req), guess, 'operators'),
      );
    this.#parts = {
      ...data,
      relay,
      abortAfterMs: config.migrationAbortAfterMs ?? ABORT_AFTER_MS,
      values,
      jobs,
      watch,
      events,
      mcp,
      page,
      control: new ControlRoutes({ ...ports, config, self, core, admission, omega, compareTokens }),
      description: descriptionRoute(config, () => listedRoutes(config)),
      peers: new PeerRoutes({ clock, log, handler, admission }),
    };
    this.events = {
      close: () => {
        events.close();
        watch.close();
        page.close();
        this.sessions.leave();
        void mcp.close();
      },
    };
  }

  /** Keeps requests that wait from using up the node's connections. */
  limitConnections(connections: number): void {
    this.#parts.waits.limitConnections(connections);
    this.#parts.watch.limitConnections(connections);
  }

  readonly handle: RequestHandler = (req, res) => {
    res.on('error', () => res.destroy());
    const fault = requestFault(req);
    if (fault !== undefined) return this.#refuse(res, fault, ['Connection', 'close']);
    const target = parseTarget(req.url ?? '');
    if (req.method === 'OPTIONS' && (target !== undefined || req.url === '*')) return this.#options(req, res, target);
    if (target === undefined) return this.#refuse(res, 'Bad request target');
    const request = new RoutedRequest(this.#parts, req, res, meantBy(req, target));
    const startedMs = awakeMs();
    const count = (): void => this.#count(request, startedMs);
    this.#dispatch(request).then(count, (error: unknown) => {
      this.#failed(res, error);
      count();
    });
  };

  /**
   * Sends 100 Continue just before the body is read. If the client gets a final response instead, it may or may not
   * still send the body, so node:http closes the connection.
   */
  readonly handleExpectation: RequestHandler = (req, res) => {
    this.#parts.bodies.beforeReading(req, () => res.writeContinue());
    this.handle(req, res);
  };

  readonly handleUnknownExpectation: RequestHandler = (_req, res) => {
    replyText(res, 417, 'Expectation failed', ['Connection', 'close']);
  };

  /** Applies the entry rule, and then the checks for the kind of route. A check that fails sends its own response. */
  async #dispatch(request: RoutedRequest): Promise<void> {
    const { req, res, route } = request;
    const checking = this.guard.admit(req, res, request.path, route);
    const verdict = checking === 'admitted' ? checking : await checking;
    if (verdict === 'refused') return;
    request.isOutsider = verdict === 'outsider';
    if (route.kind === 'peer') return this.#serve(request);
    if (route.kind === 'admin') return this.#serveAdmin(request);
    markCutOff(res, this.#parts.core.tree.sendsClientsAway);
    if (route.kind === 'data') return this.#serveData(request, route);
    return route.kind === 'node' ? this.#serveNode(request) : this.#serve(request);
  }

  async #serveAdmin(request: RoutedRequest): Promise<void> {
    const { req, res } = request;
    // The operator has to be able to follow a drain.
    if (!this.admission.admitEvenIfDraining(req, res, 'operators')) return;
    const refusal = this.#adminAccess.whyNotAdmin(req);
    withoutCors(req);
    if (refusal === undefined) await this.#serve(request);
    else replyText(res, refusal.status, refusal.text, refusal.headers);
    this.admission.countGuess(req, res, 'operators');
  }

  #serveData(request: RoutedRequest, route: DataRoute): void | Promise<void> {
    const { req, res } = request;
    const { successor, isDraining, removal } = this.#parts.core.state.now;
    const asksForMembers = MEMBERS_FIELD in req.headers;
    // Even a draining node tells clients where else to go.
    const isAdmitted =
      successor || asksForMembers
        ? this.admission.admitEvenIfDraining(req, res, 'clients')
        : this.admission.admitClient(req, res, 'clients');
    if (!isAdmitted || !this.#admitToken(request, route.permission)) return;
    if (asksForMembers) this.#parts.memberList.tell(req, res);
    if (successor !== undefined) return sendReply(res, redirectReply(req, successor, request));
    if (isDraining) return sendReply(res, DRAINING_REPLY);
    if (removal !== undefined && !route.servesAfterRemoval) return sendReply(res, REMOVED_REPLY);
    return this.#serve(request);
  }

  #serveNode(request: RoutedRequest): void | Promise<void> {
    const { req, res, route } = request;
    if (!this.admission.admitClient(req, res, allowanceOf(route))) return;
    if (needsClientToken(route, this.#config) && !this.#admitToken(request)) return;
    return this.#serve(request);
  }

  /** Returns true and sets the request's scope if its token has the permission. Otherwise sends the error response. */
  #admitToken(request: RoutedRequest, permission: Permission = isRead(request.req) ? 'read' : 'write'): boolean {
    const { req, res, route } = request;
    const scope = this.#clientAccess.admit(req, res, request.path, permission);
    if (scope === undefined) this.admission.countGuess(req, res, allowanceOf(route));
    else request.scope = scope;
    return scope !== undefined;
  }

  /** Sends the handler's reply. A reply that is ready at once leaves in the same tick, before the store can change. */
  async #serve(request: RoutedRequest): Promise<void> {
    const { res, route } = request;
    const later = this.#replyTo(request);
    const reply = later instanceof Promise ? await later : later;
    if (reply === undefined) return;
    const sending = sendReply(res, reply);
    if (sending !== undefined) await sending;
    // Data routes write their large bodies through `AnswerWriter`, which counts them.
    if (route.kind !== 'data') this.#unread.count(res, route.kind === 'peer' ? 'peers' : 'clients');
  }

  #replyTo(request: RoutedRequest): LaterReply {
    const { req, route, parameter } = request;
    if (route.isOff?.(this.#config)) return NOT_FOUND;
    const { parseSubject = parseId } = route;
    if (parameter !== undefined) request.subject = valid(parseSubject(parameter, request));
    const handler = handlerOf(route, req.method ?? '');
    if (handler === undefined && route.otherMethods !== undefined) return route.otherMethods;
    if (route.kind === 'node' && route.isSameOrigin) withoutCors(req);
    if (handler === undefined) return methodNotAllowed([...methodsOf(route), 'OPTIONS']);
    return handler(this.#parts, request);
  }

  #count({ req: { method = '' }, res, route }: RoutedRequest, startedMs: number): void {
    if (route.kind !== 'data' || route.countedAs === 'none') return;
    const call = typeof route.countedAs === 'function' ? route.countedAs(method) : route.countedAs;
    this.#parts.counts.countRequest(call, method, res, startedMs);
  }

  #failed(res: ServerResponse, error: unknown): void {
    if (error instanceof RejectedBody) {
      if (error.reply !== undefined) void sendReply(res, error.reply);
    } else if (error instanceof RefusedRequest) {
      if (error.code !== 'out_of_scope') this.#malformed.inc();
      void sendReply(res, refusalReply(error.code, error.message));
    } else {
      logFailure(this.#log, res.req, error);
      replyText(res, 500, 'Internal error');
    }
  }

  #refuse(res: ServerResponse, fault: string, headers: RawHeaders = []): void {
    this.#malformed.inc();
    replyText(res, 400, fault, headers);
  }

  /**
   * Answers OPTIONS. Browsers send it as a CORS preflight, and HAProxy as its default health check, so a probe's path
   * gets the same status as with GET. `OPTIONS *` asks about the whole server, and counts as a readiness probe.
   *
   * Preflights always succeed, even over the rate limit. Browsers hide a failed preflight and its Retry-After from the
   * page, and a success is cheaper to send than a rejection.
   */
  #options(req: IncomingMessage, res: ServerResponse, target: RequestTarget | undefined): void {
    const { origin, 'access-control-request-method': method, 'access-control-request-headers': asked } = req.headers;
    const isPreflight = method !== undefined;
    const path = target === undefined ? READY_PATH : (ALIASES.get(target.path) ?? target.path);
    const { route } = routeAt(path);
    if (!isPreflight && route.kind !== 'probe' && !this.admission.admitClient(req, res, allowanceOf(route))) return;
    const isFailing = !isPreflight && path === READY_PATH && !readinessOf(this.#parts.core).ready;
    const status = isFailing ? 503 : 200;
    // Any origin may call the client routes, none the admin routes, and only an allowed page the MCP server.
    const isClosed = route.kind === 'admin' || (path === MCP_PATH && !this.guard.admitsPage(req));
    const headers = isClosed ? [] : preflightHeaders(origin, CORS_METHODS, asked);
    res.writeHead(status, [...BASE_HEADERS, ...withDefaultCode(status, headers), 'Content-Length', '0']);
    res.end();
  }
}
