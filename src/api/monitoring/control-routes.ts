import type { IncomingMessage, ServerResponse } from 'node:http';
import { orElse } from '../../basics/error.js';
import type { NodeConfig } from '../../config/node-config.js';
import type { Scope } from '../../config/scope.js';
import { HEALTH_PATH, READY_PATH } from '../../contract/http-api.js';
import type { Self } from '../../gossip/peers/self.js';
import { MUX_PATH, TOPOLOGY_PATH, TREE_PATH } from '../../network/envelope/paths.js';
import { timeHeaders } from '../../network/http/deadlines.js';
import {
  isRead,
  READ_METHODS,
  reply,
  replyJson,
  replyMethodNotAllowed,
  replyText,
  TO_WEBSOCKET,
} from '../../network/http/replies.js';
import { rateLimitFor } from '../../network/http/request-admission.js';
import type { RequestTarget } from '../../network/http/request-target.js';
import type { OmegaStatus } from '../../omega/refresher.js';
import type { AskNode } from '../../operations/node-answer.js';
import type { Clock } from '../../ports/ports.js';
import type { PrometheusMetrics } from '../../runtime/metrics.js';
import type { TreeManager } from '../../tree/tree-manager.js';
import { LIVE_PATH, METRICS_PATH, OPENAPI_PATH, STATUS_PATH } from '../calls/paths.js';
import type { Topology, TopologyPeer } from '../client/answers.js';
import { placeOf } from '../events/member-events.js';
import type { ClusterForApi } from '../parts/cluster-for-api.js';
import type { Core } from '../parts/core.js';
import { askOthers, type ClusterView, viewFor } from '../status/cluster-view.js';
import { valuesOf } from '../status/field.js';
import { reportOf } from '../status/own-report.js';
import { metricsFor } from '../status/queue-gauges.js';
import { readinessOf } from '../status/readiness.js';
import { parentJson, STATUS_FIELDS, storageOf } from '../status/status-fields.js';
import { Survey } from '../status/survey.js';
import { reportFor } from '../status/usage.js';

export type Handler = (
  req: IncomingMessage,
  res: ServerResponse,
  target: RequestTarget,
  scope: Scope,
) => void | Promise<void>;

export interface ControlRoutes {
  /** The paths available to clients and supervisors. */
  readonly paths: readonly string[];
  readonly handle: Handler;
}

interface ControlPorts {
  readonly clock: Clock;
  readonly metrics: PrometheusMetrics;
  readonly askNode: AskNode;
  readonly compareTokens: (req: IncomingMessage) => boolean | undefined;
}

/** Builds the health, status, topology, metrics and OpenAPI routes. Unknown paths also end up here and get a 404. */
export function controlRoutes(
  { clock, metrics, askNode, compareTokens }: ControlPorts,
  config: Pick<NodeConfig, 'network' | 'rateLimit' | 'trustProxy' | 'proxyRanges'>,
  { id: nodeId, enclave }: Self,
  core: Core,
  description: Handler,
  omega?: { status(): OmegaStatus },
): ControlRoutes {
  const { network } = config;
  const { cluster, tree } = core;
  const startedMs = clock.monotonicMs();
  const health = (): object => {
    const word = core.state.now.removal === undefined ? 'healthy' : 'removed';
    return { status: word, node_id: nodeId, network, enclave };
  };

  const survey = new Survey(clock, askNode);
  // The view waits for the other nodes, so it is only made on request. Health checks need a prompt answer.
  const surveyed = async (scope: Scope): Promise<ClusterView> => {
    askOthers(core, survey);
    await survey.answered();
    return viewFor(scope, core, survey);
  };
  const topologyOf = ({ query }: RequestTarget, scope: Scope): Topology => {
    const known =
      tree.role === 'substrate'
        ? { peers: topology(cluster, isVerbose(query)), dead: deadOf(cluster), voters: votersOf(cluster) }
        : { peers: parentCandidates(tree) };
    const own = { storage: storageOf(core.store), ...reportFor(scope, reportOf(core)) };
    return { node_id: nodeId, enclave, ...known, ...treeTopology(tree), ...own, lag_ms: Math.round(cluster.lag.ms) };
  };
  // A proxy that doesn't forward upgrades turns a WebSocket handshake into a plain GET request.
  const upgradeRequired: Handler = (_req, res) => replyText(res, 426, 'Upgrade required: WebSocket', TO_WEBSOCKET);

  const ready: Handler = (_req, res, { query }) => {
    const report = readinessOf(core);
    replyText(res, report.ready ? 200 : 503, isVerbose(query) ? report.text : report.summary);
  };
  const status: Handler = async (req, res, { query }, scope) => {
    const view = isVerbose(query) ? await surveyed(scope) : undefined;
    const uptimeMs = clock.monotonicMs() - startedMs;
    const rateLimit = rateLimitFor(req, config);
    replyJson(res, 200, { ...health(), ...valuesOf(STATUS_FIELDS, { core, scope, uptimeMs, rateLimit, omega, view }) });
  };
  const peers: Handler = async (req, res, target, scope) => {
    if (!new URLSearchParams(target.query).has('children')) {
      const tokens = { ...core.askedTokens, same: compareTokens(req) };
      return replyJson(res, 200, { ...topologyOf(target, scope), tokens });
    }
    askOthers(core, survey);
    await survey.answered();
    replyJson(res, 200, withChildren(topologyOf(target, scope), survey));
  };
  const scrape: Handler = async (_req, res, _target, scope) =>
    reply(res, 200, Buffer.from(metricsFor(scope, await metrics.text())), ['Content-Type', metrics.contentType]);
  const routes = new Map<string, Handler>([
    [LIVE_PATH, (_req, res) => replyText(res, 200, 'ok')],
    [READY_PATH, ready],
    [HEALTH_PATH, (_req, res) => replyJson(res, 200, health(), timeHeaders(core))],
    [STATUS_PATH, status],
    [TOPOLOGY_PATH, peers],
    [METRICS_PATH, scrape],
    [OPENAPI_PATH, description],
  ]);
  const paths = [...routes.keys()];
  for (const path of [TREE_PATH, MUX_PATH]) routes.set(path, upgradeRequired);
  const handle: Handler = (req, res, target, scope) => {
    // RFC 3986 section 3.3 doesn't allow backslashes in a path, and some clients treat them as slashes.
    if (target.path.includes('\\')) return replyText(res, 400, 'Bad request');
    const handler = routes.get(decodedPath(target.path));
    if (handler === undefined) return replyText(res, 404, 'Not found');
    return isRead(req) ? handler(req, res, target, scope) : replyMethodNotAllowed(res, READ_METHODS);
  };
  return { paths, handle };
}

/** Leaves encoded slashes encoded (RFC 3986 section 2.2). Otherwise `%2F` could bypass a proxy's path rules. */
function decodedPath(path: string): string {
  return orElse(() => decodeURI(path), path);
}

function isVerbose(query: string): boolean {
  return new URLSearchParams(query).has('verbose');
}

/** Adds the nodes that are attached to each peer. A silent peer's children have probably moved, so they are left out. */
function withChildren(known: Topology, survey: Survey): Topology {
  const peers = known.peers.map((peer) => {
    const attached = survey.isSilent(peer.id) ? undefined : survey.answerOf(peer.id)?.attached;
    return attached === undefined ? peer : { ...peer, children: [...attached] };
  });
  return { ...known, peers };
}

function topology(cluster: ClusterForApi, verbose: boolean): TopologyPeer[] {
  return cluster.members.live().map((member) => ({
    ...placeOf(member),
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
function deadOf({ members }: ClusterForApi): TopologyPeer[] {
  const counted = members.dead().filter(({ verified }) => verified);
  return counted.map((member) => {
    const { extension } = member;
    const process = extension && { x: { incarnation: extension.incarnation, instance: extension.instance } };
    return { ...placeOf(member), ...process };
  });
}

/** An attached node lists the members it could attach to as its peers. */
function parentCandidates({ transient }: TreeManager): TopologyPeer[] {
  return transient.members.map(({ id, address, httpPort, enclave }) => ({ id, address, http_port: httpPort, enclave }));
}

/** This node's position in the tree, for `/v1/topology`. */
export function treeTopology({
  role,
  substrate,
  transient,
}: TreeManager): Pick<Topology, 'role' | 'parent' | 'children'> {
  if (role === 'transient') return { role, parent: parentJson(transient.status), children: [] };
  return { role, children: substrate.children.map(({ id, enclave }) => ({ id, enclave })) };
}

function votersOf({ listChanger }: Core['cluster']): Topology['voters'] {
  const { list, seats, running, canVote } = listChanger.report;
  return { list, seats, running, can_vote: canVote };
}
