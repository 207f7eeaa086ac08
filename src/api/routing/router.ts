import type { IncomingMessage, ServerResponse } from 'node:http';
import type { Repram } from '../../client/index.js';
import type { NodeConfig } from '../../config/node-config.js';
import { type Names, Scope } from '../../config/scope.js';
import { CHANGE_PATH, DATA_PREFIX, READY_PATH } from '../../contract/http-api.js';
import { SESSION_PATH } from '../../contract/session-format.js';
import type { Self } from '../../gossip/peers/self.js';
import { whyNotServing } from '../../gossip/state/node-state.js';
import type { Omega } from '../../host/omega-io/create-omega.js';
import type { Contact } from '../../mcp/contact.js';
import {
  BOOTSTRAP_PATH,
  CLUSTER_PREFIX,
  MESSAGE_PATH,
  REPLICA_PATH,
  TOPOLOGY_PATH,
} from '../../network/envelope/paths.js';
import { AnswerWriter, UnreadAnswers } from '../../network/http/answers.js';
import { BodyReader } from '../../network/http/bodies.js';
import { InFlight } from '../../network/http/connections.js';
import type { RequestHandler } from '../../network/http/http-server.js';
import { MEMBERS_FIELD } from '../../network/http/plain-requests.js';
import {
  BASE_HEADERS,
  logFailure,
  markCutOff,
  preflightHeaders,
  type RawHeaders,
  redirect,
  replyDraining,
  replyRefusal,
  replyRemoved,
  replyText,
  withDefaultCode,
} from '../../network/http/replies.js';
import { type Allowance, RequestAdmission } from '../../network/http/request-admission.js';
import { countMalformed, parseTarget, type RequestTarget, requestFault } from '../../network/http/request-target.js';
import type { DialTls } from '../../network/transport/dialing.js';
import { ABORT_AFTER_MS } from '../../operations/migration/parts.js';
import type { AskNode } from '../../operations/node-answer.js';
import type { Log } from '../../ports/ports.js';
import type { PrometheusMetrics } from '../../runtime/metrics.js';
import { awakeMs } from '../../runtime/real-time.js';
import { ClusterRoutes } from '../admin/cluster-routes.js';
import { RootRelay } from '../admin/root-relay.js';
import { CallCounts } from '../calls/call-counts.js';
import { ClientAccess } from '../calls/client-access.js';
import { JOB_BY_PATH } from '../calls/job-calls.js';
import { MemberList } from '../calls/member-list.js';
import {
  EVENTS_PATH,
  isJobPath,
  isSharedPath,
  KEYS_PATH,
  LOCKS_PATH,
  MCP_PATH,
  MEANT,
  METRICS_PATH,
  OVERVIEW_PATH,
  PAGE_PATH,
  PROBES,
  READ_PATH,
  STATUS_PATH,
  WATCH_PATH,
} from '../calls/paths.js';
import { RefusedRequest } from '../calls/refusals.js';
import { CALL_BY_METHOD } from '../calls/value-calls.js';
import { ValueChanges } from '../calls/value-changes.js';
import { ChangeListRoutes } from '../data/change-list-routes.js';
import { DataRoutes, PlainRoutes } from '../data/data-routes.js';
import { JobRoutes } from '../data/job-routes.js';
import { KeyRoutes } from '../data/key-routes.js';
import { McpRoutes } from '../data/mcp-routes.js';
import { ReadRoutes } from '../data/read-routes.js';
import type { RouteParts } from '../data/route-parts.js';
import { Waits } from '../data/waits.js';
import { WatchRoutes } from '../data/watch-routes.js';
import type { EventLog } from '../events/event-log.js';
import { type ControlRoutes, controlRoutes, type Handler } from '../monitoring/control-routes.js';
import { descriptionRoute } from '../monitoring/description-route.js';
import { EventRoutes } from '../monitoring/event-routes.js';
import { PageRoutes, wantsHtml } from '../monitoring/page-routes.js';
import type { Core } from '../parts/core.js';
import { MuxServer } from '../peers/mux-server.js';
import { PeerHandler, PeerRoutes } from '../peers/peer-handler.js';
import { SessionServer } from '../session/session-server.js';
import { registerQueueGauges } from '../status/queue-gauges.js';
import { readinessOf } from '../status/readiness.js';
import { hasSameTokens } from '../status/token-comparison.js';
import { type GuardPorts, PortGuard } from './port-guard.js';

/** What Prometheus, `status` and the status page read. Like the admin routes, these use the operators' rate limit. */
const MONITORING: ReadonlySet<string> = new Set([METRICS_PATH, STATUS_PATH, TOPOLOGY_PATH, OVERVIEW_PATH, PAGE_PATH]);

/** The methods that cross-origin pages may use. */
const CORS_METHODS: string = [...new Set(['GET', 'HEAD', 'PUT', 'POST', ...CALL_BY_METHOD.keys(), 'OPTIONS'])].join(
  ', ',
);

function allowanceOf(path: string): Allowance {
  return MONITORING.has(path) ? 'operators' : 'clients';
}

/** Resolves an alias. Browsers that request `/` get the status page instead. */
function meantBy(req: IncomingMessage, target: RequestTarget): RequestTarget {
  const path = MEANT.get(target.path);
  return path === undefined || (target.path === PAGE_PATH && wantsHtml(req)) ? target : { ...target, path };
}

interface ClientRoute {
  /** What `handle` checks against the token's scope. */
  readonly names: Names | 'none';
  readonly handle: Handler;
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
 * The entry point of a node's HTTP API. It creates the route handlers, applies rate limits and access checks, and
 * dispatches each request from `HttpServer`. An unexpected error in a handler is logged and becomes a 500 response.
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
  readonly #malformed;
  readonly #counts: CallCounts;
  readonly #bodies: BodyReader;
  readonly #unread: UnreadAnswers;
  readonly #peers: PeerRoutes;
  /** Client routes other than `/v1/data`, by path. */
  readonly #routes: ReadonlyMap<string, ClientRoute>;
  readonly #core: Core;
  readonly #values: DataRoutes;
  readonly #access: ClientAccess;
  readonly #cluster: ClusterRoutes;
  readonly #page: PageRoutes;
  readonly #watch: WatchRoutes;
  readonly #jobs: JobRoutes;
  readonly #control: ControlRoutes;

  constructor(ports: RouterPorts, config: NodeConfig, self: Self, core: Core, events: EventLog, omega?: Omega) {
    const { log, metrics } = ports;
    this.#log = log;
    this.#core = core;
    this.#malformed = countMalformed(metrics);
    this.#counts = new CallCounts(metrics);
    this.#bodies = new BodyReader(ports, config);
    this.#unread = new UnreadAnswers(ports, config);
    this.admission = new RequestAdmission(ports, config, core.state, ports.peerCertificates);
    this.guard = new PortGuard(ports, config, core);
    const counts = this.#counts;
    const bodies = this.#bodies;
    const unread = this.#unread;
    const admission = this.admission;
    core.store.onRelease((entry) => unread.releasedByStore(entry));

    const handler = new PeerHandler(metrics, core, omega && (() => omega.admitsJoiners()));
    this.muxes = new MuxServer(ports, handler, admission, config);
    this.#peers = new PeerRoutes({ clock: ports.clock, log, handler, admission, bodies, unread });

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
    const parts = { core, bodies, answers, admission, counts, changes, writes, waits, memberList };
    this.data = parts;
    const access = new ClientAccess(ports.clientTokens, config, () => {
      this.sessions.endRevokedWaits();
      mcp.forgetRevoked();
    });
    this.#access = access;
    const mayNameQueues = (): boolean =>
      config.protectMetrics || access.whyNotPermitted(undefined, 'read') === undefined;
    registerQueueGauges(metrics, core, mayNameQueues);
    this.#values = new DataRoutes(parts);
    this.plain = new PlainRoutes({ ...parts, log, guard: this.guard, access, data: this.#values, unread });

    const streaming = { trustProxy: config.trustProxy, proxyRanges: config.proxyRanges, unread };
    const stream = new EventRoutes(ports, self.id, core.cluster.members, events, streaming);
    this.#watch = new WatchRoutes(ports, self.id, core, streaming);
    const mcp = new McpRoutes({ ...ports, counts, access, bodies });
    const keys = new KeyRoutes(parts);
    this.#routes = new Map<string, ClientRoute>([
      ...(config.noMcp ? [] : [[MCP_PATH, mcp] as const]),
      [KEYS_PATH, keys],
      [LOCKS_PATH, keys],
      [READ_PATH, new ReadRoutes(parts)],
      [CHANGE_PATH, new ChangeListRoutes({ ...parts, data: this.#values })],
      [WATCH_PATH, this.#watch],
      [EVENTS_PATH, { names: 'none', handle: (req, res, { query }) => stream.handle(req, res, query) }],
    ]);
    this.#jobs = new JobRoutes(metrics, parts);
    const sessionParts = { ...parts, access, jobs: this.#jobs, watch: this.#watch };
    this.sessions = new SessionServer({ ...ports, clock: core.clock }, sessionParts, config);
    this.events = {
      close: () => {
        stream.close();
        this.#watch.close();
        this.#page.close();
        this.sessions.leave();
        void mcp.close();
      },
    };

    const relay = new RootRelay(metrics, core.cluster.members, ports.dialTls);
    const abortAfterMs = config.migrationAbortAfterMs ?? ABORT_AFTER_MS;
    this.#cluster = new ClusterRoutes({ core, bodies, relay, abortAfterMs }, config.adminToken, ports.loopbackUrl);
    this.#page = new PageRoutes({ metrics, askNode: ports.askNode, config, self, core });
    const description = descriptionRoute(config, () => this.#paths);
    const compareTokens = (req: IncomingMessage): boolean | undefined =>
      hasSameTokens(req, ports.clientTokens.hash, (guess) =>
        admission.countGuessOf(admission.addressOf(req), guess, allowanceOf(TOPOLOGY_PATH)),
      );
    this.#control = controlRoutes({ ...ports, compareTokens }, config, self, core, description, omega);
  }

  /** Keeps requests that wait from using up the node's connections. */
  limitConnections(connections: number): void {
    this.data.waits.limitConnections(connections);
    this.#watch.limitConnections(connections);
  }

  /** All client and admin routes, with path parameters in braces. */
  get #paths(): readonly string[] {
    const ofValues = [`${DATA_PREFIX}{key}`, ...this.#routes.keys(), ...JOB_BY_PATH.keys(), SESSION_PATH];
    return [...ofValues, ...this.#control.paths, ...MEANT.keys(), ...this.#page.paths, ...this.#cluster.paths];
  }

  readonly handle: RequestHandler = (req, res) => {
    res.on('error', () => res.destroy());
    const fault = requestFault(req);
    if (fault !== undefined) return this.#refuse(res, fault, ['Connection', 'close']);
    const target = parseTarget(req.url ?? '');
    const meant = target && meantBy(req, target);
    if (req.method === 'OPTIONS' && (target !== undefined || req.url === '*')) return this.#options(req, res, target);
    if (meant === undefined) return this.#refuse(res, 'Bad request target');
    const startedMs = awakeMs();
    const count = (): void => this.#counts.countRequest(req.method ?? '', meant.path, res, startedMs);
    this.#dispatch(req, res, meant).then(count, (error: unknown) => {
      this.#failed(res, error);
      count();
    });
  };

  /**
   * Sends 100 Continue just before the body is read. If the client gets a final response instead, it may or may not
   * still send the body, so node:http closes the connection.
   */
  readonly handleExpectation: RequestHandler = (req, res) => {
    this.#bodies.beforeReading(req, () => res.writeContinue());
    this.handle(req, res);
  };

  readonly handleUnknownExpectation: RequestHandler = (_req, res) => {
    replyText(res, 417, 'Expectation failed', ['Connection', 'close']);
  };

  async #dispatch(req: IncomingMessage, res: ServerResponse, target: RequestTarget): Promise<void> {
    const { path } = target;
    const isLetIn = this.guard.admit(req, res, path);
    if (isLetIn !== true && !(await isLetIn)) return;
    if (path === MESSAGE_PATH || path === BOOTSTRAP_PATH || path === REPLICA_PATH) {
      return this.#peers.handle(req, res, path);
    }
    if (path.startsWith(CLUSTER_PREFIX)) {
      // The operator has to be able to follow a drain.
      if (!this.admission.admitEvenIfDraining(req, res, 'operators')) return;
      await this.#cluster.handle(req, res, target);
      this.admission.countGuess(req, res, 'operators');
      return this.#unread.count(res, 'clients');
    }
    markCutOff(res, this.#core.tree.sendsClientsAway);
    return PROBES.has(path) ? this.#toControl(req, res, target, Scope.ALL) : this.#toClient(req, res, target);
  }

  async #toClient(req: IncomingMessage, res: ServerResponse, target: RequestTarget): Promise<void> {
    const { path } = target;
    const successor = isSharedPath(path) ? this.#core.state.now.successor : undefined;
    const asksForMembers = MEMBERS_FIELD in req.headers && isSharedPath(path);
    // Even a draining node tells clients where else to go.
    const isAdmitted =
      successor || asksForMembers
        ? this.admission.admitEvenIfDraining(req, res, 'clients')
        : this.admission.admitClient(req, res, allowanceOf(path));
    if (!isAdmitted) return;
    const scope = this.#access.admit(req, res, path);
    if (scope === undefined) return this.admission.countGuess(req, res, allowanceOf(path));
    if (asksForMembers) this.data.memberList.tell(req, res);
    if (successor !== undefined) return redirect(res, successor, target);
    if (this.#core.state.now.isDraining) return replyDraining(res);
    if (this.#core.state.now.removal !== undefined && isSharedPath(path) && path !== EVENTS_PATH)
      return replyRemoved(res);
    if (path.startsWith(DATA_PREFIX)) return this.#values.handle(req, res, target, scope);
    if (isJobPath(path)) return this.#jobs.handle(req, res, target, scope);
    const route = this.#routes.get(path);
    return route === undefined ? this.#toControl(req, res, target, scope) : route.handle(req, res, target, scope);
  }

  async #toControl(req: IncomingMessage, res: ServerResponse, target: RequestTarget, scope: Scope): Promise<void> {
    if (this.#page.serves(req, target.path)) await this.#page.handle(req, res, target, scope);
    else await this.#control.handle(req, res, target, scope);
    this.#unread.count(res, 'clients');
  }

  #failed(res: ServerResponse, error: unknown): void {
    if (error instanceof RefusedRequest) {
      if (error.code !== 'out_of_scope') this.#malformed.inc();
      return replyRefusal(res, error.code, error.message);
    }
    logFailure(this.#log, res.req, error);
    replyText(res, 500, 'Internal error');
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
    const isPreflight = req.headers['access-control-request-method'] !== undefined;
    const path = target === undefined ? READY_PATH : (MEANT.get(target.path) ?? target.path);
    if (isPreflight || PROBES.has(path)) {
      const isFailing = !isPreflight && path === READY_PATH && !readinessOf(this.#core).ready;
      return this.#replyOptions(req, res, isFailing ? 503 : 200, target);
    }
    if (this.admission.admitClient(req, res, allowanceOf(path))) this.#replyOptions(req, res, 200, target);
  }

  /** Any origin may call the client routes, none the admin routes, and only an allowed page the MCP server. */
  #replyOptions(req: IncomingMessage, res: ServerResponse, status: number, target: RequestTarget | undefined): void {
    const { origin, 'access-control-request-headers': asked } = req.headers;
    const path = target === undefined ? '' : meantBy(req, target).path;
    const isClosed = path.startsWith(CLUSTER_PREFIX) || (path === MCP_PATH && !this.guard.admitsPage(req));
    const headers = isClosed ? [] : preflightHeaders(origin, CORS_METHODS, asked);
    res.writeHead(status, [...BASE_HEADERS, ...withDefaultCode(status, headers), 'Content-Length', '0']);
    res.end();
  }
}
