import type { IncomingMessage, ServerResponse } from 'node:http';
import { READY_PATH } from '../../client/http-api.js';
import type { Gossip } from '../../gossip/gossip.js';
import { isLive } from '../../gossip/membership/member.js';
import type { Clock } from '../../gossip/ports/ports.js';
import { quorumSize } from '../../gossip/replication/quorum.js';
import type { Self } from '../../gossip/self.js';
import type { OmegaStatus } from '../../omega/refresher.js';
import { enclavesOf, type Problems } from '../../operations/assessment.js';
import type { AskNode } from '../../operations/removal.js';
import type { ReattachmentStatus, TransientStatus } from '../../tree/transient/transient.js';
import type { TreeManager } from '../../tree/tree-manager.js';
import type { NodeConfig } from '../config/node-config.js';
import type { Core, DataPlane } from '../core.js';
import { MUX_PATH, TOPOLOGY_PATH, TREE_PATH } from '../envelope/paths.js';
import {
  isRead,
  type RawHeaders,
  READ_METHODS,
  reply,
  replyMethodNotAllowed,
  replyText,
  TO_WEBSOCKET,
} from '../http/replies.js';
import { rateLimitFor } from '../http/request-admission.js';
import type { RequestTarget } from '../http/request-target.js';
import type { PrometheusMetrics } from '../runtime/metrics.js';
import { type ClusterView, viewOf } from '../status/cluster-view.js';
import type { Overview } from '../status/overview-json.js';
import { readinessOf, waitingOf } from '../status/readiness.js';
import { Survey } from '../status/survey.js';

export const LIVE_PATH = '/livez';
export const METRICS_PATH = '/v1/metrics';
export const HEALTH_PATH = '/v1/health';
export const STATUS_PATH = '/v1/status';
export const OPENAPI_PATH = '/v1/openapi.json';

const JSON_TYPE: RawHeaders = ['Content-Type', 'application/json'];

export type Handler = (req: IncomingMessage, res: ServerResponse, target: RequestTarget) => void | Promise<void>;

export interface ControlRoutes {
  /** The paths available to clients and supervisors. */
  readonly paths: readonly string[];
  readonly handle: Handler;
}

/** Builds the health, status, topology, metrics and OpenAPI routes. Unknown paths also end up here and get a 404. */
export function controlRoutes(
  {
    clock,
    metrics,
    askNode,
  }: { readonly clock: Clock; readonly metrics: PrometheusMetrics; readonly askNode: AskNode },
  config: Pick<NodeConfig, 'network' | 'replication' | 'rateLimit' | 'trustProxy'>,
  { id: nodeId, enclave }: Self,
  core: Core,
  description: Handler,
  omega?: { status(): OmegaStatus },
): ControlRoutes {
  const { network, replication } = config;
  const { gossip, tree, belonging } = core;
  const startedMs = clock.monotonicMs();
  const health = (): object => {
    const word = core.serving.removal === undefined ? 'healthy' : 'removed';
    return { status: word, node_id: nodeId, network, enclave };
  };

  const status = (): object => {
    const { rss, heapUsed, heapTotal, external } = process.memoryUsage();
    const memory = { rss, heap_used: heapUsed, heap_total: heapTotal, external };
    const uptime = `${Math.floor((clock.monotonicMs() - startedMs) / 1000)}s`;
    const report = belonging.alone;
    const why = report && { alone: { cause: report.cause, detail: report.detail } };
    const list = omega && { omega: omega.status() };
    const cluster = tree.role === 'substrate' ? clusterStatus(gossip, replication) : {};
    const storage = storageOf(core.store);
    const place = { cluster_id: core.self.identity.id || null, belonging: belonging.state, ...waitingOf(core) };
    return {
      ...health(),
      uptime,
      memory,
      storage,
      ...place,
      ...cluster,
      ...why,
      ...stalledOf(core),
      ...treeStatus(tree),
      ...list,
    };
  };
  const survey = new Survey(clock, askNode);
  // The assessment waits for the other nodes, so it is only made on request. Health checks need a prompt answer.
  const assessedStatus = async (): Promise<object> => {
    survey.ask(gossip.members.live());
    await survey.answered();
    const view = viewOf(core, problemsOf(core), survey);
    return { ...status(), ...(tree.role === 'substrate' && countsOf(view, replication)), assessment: view.assessment };
  };
  const topologyOf = ({ query }: RequestTarget): object => {
    const known =
      tree.role === 'substrate'
        ? { peers: topology(gossip, isVerbose(query)), dead: deadOf(gossip), voters: votersOf(gossip) }
        : { peers: parentCandidates(tree) };
    const own = { storage: storageOf(core.store), ...problemsOf(core) };
    return { node_id: nodeId, enclave, ...known, ...treeTopology(tree), ...own };
  };
  const json =
    (body: (target: RequestTarget) => object): Handler =>
    (req, res, target) =>
      reply(req, res, 200, Buffer.from(JSON.stringify(body(target))), JSON_TYPE);
  // A proxy that doesn't forward upgrades turns a WebSocket handshake into a plain GET request.
  const upgradeRequired: Handler = (req, res) => replyText(req, res, 426, 'Upgrade required: WebSocket', TO_WEBSOCKET);

  const routes = new Map<string, Handler>([
    [LIVE_PATH, (req, res) => replyText(req, res, 200, 'ok')],
    [
      READY_PATH,
      (req, res, { query }) => {
        const report = readinessOf(core);
        replyText(req, res, report.ready ? 200 : 503, isVerbose(query) ? report.text : report.summary);
      },
    ],
    [HEALTH_PATH, json(health)],
    [
      STATUS_PATH,
      async (req, res, target) => {
        const body = isVerbose(target.query) ? await assessedStatus() : status();
        return json(() => ({ ...body, rate_limit: rateLimitFor(req, config) }))(req, res, target);
      },
    ],
    [TOPOLOGY_PATH, json(topologyOf)],
    [
      METRICS_PATH,
      async (req, res) => {
        const text = await metrics.text();
        reply(req, res, 200, Buffer.from(text), ['Content-Type', metrics.contentType]);
      },
    ],
    [OPENAPI_PATH, description],
  ]);
  const paths = [...routes.keys()];
  for (const path of [TREE_PATH, MUX_PATH]) routes.set(path, upgradeRequired);
  const handle: Handler = (req, res, target) => {
    // RFC 3986 section 3.3 doesn't allow backslashes in a path, and some clients treat them as slashes.
    if (target.path.includes('\\')) return replyText(req, res, 400, 'Bad request');
    const handler = routes.get(decodedPath(target.path));
    if (handler === undefined) return replyText(req, res, 404, 'Not found');
    return isRead(req) ? handler(req, res, target) : replyMethodNotAllowed(req, res, READ_METHODS);
  };
  return { paths, handle };
}

/** Leaves encoded slashes encoded (RFC 3986 section 2.2). Otherwise `%2F` could bypass a proxy's path rules. */
function decodedPath(path: string): string {
  try {
    return decodeURI(path);
  } catch {
    return path;
  }
}

function isVerbose(query: string): boolean {
  return new URLSearchParams(query).has('verbose');
}

/** Returns what this node reports about itself for the assessment. */
export function problemsOf(core: DataPlane): Problems {
  return {
    ...waitingOf(core),
    ...stalledOf(core),
    ...(core.store.isFull && { full: true }),
    ...(core.gossip.voters.cannotSave && { unwritable: true }),
  };
}

/** Returns the `stalled` field, which is present while transfers to or from a peer keep timing out. */
function stalledOf({ gossip }: Pick<Core, 'gossip'>): { readonly stalled?: string } {
  const { report } = gossip.repair.stalls;
  return report === undefined ? {} : { stalled: report };
}

/** Returns the node's storage usage and limit as JSON. */
export function storageOf({ held, maxBytes }: Core['store']): Overview['storage'] {
  return { keys: held.values, bytes: held.bytes, max_bytes: Number.isFinite(maxBytes) ? maxBytes : null };
}

/** Reports member counts, and whether enough replicas are live for a write to return 201. */
function clusterStatus({ members }: Gossip, replication: number): object {
  const quorum = {
    needed: quorumSize(members.replicaCount(), replication),
    live: members.liveReplicas,
  };
  return {
    members: { up: members.live().length, down: members.dead().length },
    quorum,
  };
}

/** Like `clusterStatus`, but counts as the assessment does: with dead nodes that only others know, without suspects. */
function countsOf({ members, facts }: ClusterView, replication: number): object {
  const [own] = enclavesOf(facts, replication);
  return {
    members: { up: members.filter(isLive).length, down: members.filter(({ state }) => state === 'dead').length },
    ...(own && { quorum: { needed: own.quorum, live: own.live } }),
  };
}

function topology(gossip: Gossip, verbose: boolean): object[] {
  return gossip.members.live().map((member) => ({
    id: member.id,
    address: member.address.host,
    http_port: member.address.port,
    enclave: member.enclave,
    ...(verbose && {
      x: {
        state: member.state,
        strikes: member.strikes,
        incarnation: member.extension?.incarnation,
        learner: member.extension?.learner,
      },
    }),
  }));
}

/**
 * Lists dead members that still count towards the quorum. A restarted node needs this list to learn about members that
 * died before its restart.
 */
function deadOf({ members }: Gossip): object[] {
  const counted = members.dead().filter(({ verified }) => verified);
  return counted.map(({ id, address, enclave, extension }) => {
    const process = extension && { x: { incarnation: extension.incarnation, instance: extension.instance } };
    return { id, address: address.host, http_port: address.port, enclave, ...process };
  });
}

/** An attached node lists the members it could attach to as its peers. */
function parentCandidates({ transient }: TreeManager): object[] {
  return transient.members.map(({ id, address, httpPort, enclave }) => ({ id, address, http_port: httpPort, enclave }));
}

/** This node's position in the tree, for `/v1/status`. */
export function treeStatus({ role, substrate, transient }: TreeManager): Readonly<Record<string, unknown>> {
  if (role === 'substrate') return { role, children: substrate.children.length, room: substrate.room };
  const { state, parent, isParentCutOff, reattachments, outbox } = transient.status;
  const { counts, last } = reattachments;
  return {
    role,
    attachment: state,
    parent: parentJson(parent),
    ...(isParentCutOff && { parent_cut_off: true }),
    reattachments: { ...counts, ...(last && { last: lastOf(last) }) },
    writes_waiting: outbox.writes,
  };
}

/** This node's position in the tree, for `/v1/topology`. */
export function treeTopology({ role, substrate, transient }: TreeManager): Readonly<Record<string, unknown>> {
  if (role === 'transient') return { role, parent: parentJson(transient.status.parent), children: [] };
  return { role, children: substrate.children.map(({ id, enclave }) => ({ id, enclave })) };
}

function lastOf({ cause, durationMs, atMs }: NonNullable<ReattachmentStatus['last']>): object {
  return { cause, duration_ms: Math.round(durationMs), at: new Date(atMs).toISOString() };
}

function parentJson(parent: TransientStatus['parent']): object | null {
  return parent === undefined ? null : { id: parent.id, address: parent.address, http_port: parent.httpPort };
}

function votersOf({ voters }: Core['gossip']): object {
  const { list, seats, running, canVote } = voters.report;
  return { list, seats, running, can_vote: canVote };
}
