import type { IncomingMessage } from 'node:http';
import type { NodeConfig } from '../../config/node-config.js';
import type { Scope } from '../../config/scope.js';
import type { Self } from '../../gossip/peers/self.js';
import { timeHeaders } from '../../network/http/deadlines.js';
import { jsonReply, type Reply, textReply } from '../../network/http/replies.js';
import type { RequestAdmission } from '../../network/http/request-admission.js';
import type { OmegaStatus } from '../../omega/refresher.js';
import type { AskNode } from '../../operations/node-answer.js';
import type { Clock } from '../../ports/ports.js';
import type { PrometheusMetrics } from '../../runtime/metrics.js';
import type { TreeManager } from '../../tree/tree-manager.js';
import type { RouteRequest } from '../calls/route-request.js';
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

interface ControlParts {
  readonly clock: Clock;
  readonly metrics: PrometheusMetrics;
  readonly askNode: AskNode;
  readonly config: Pick<NodeConfig, 'network'>;
  readonly self: Self;
  readonly core: Core;
  readonly admission: Pick<RequestAdmission, 'rateLimitFor'>;
  readonly omega: { status(): OmegaStatus } | undefined;
  readonly compareTokens: (req: IncomingMessage) => boolean | undefined;
}

/** Handles the routes for readiness, health, status, topology and metrics. */
export class ControlRoutes {
  readonly #parts: ControlParts;
  readonly #startedMs: number;
  readonly #survey: Survey;

  constructor(parts: ControlParts) {
    this.#parts = parts;
    this.#startedMs = parts.clock.monotonicMs();
    this.#survey = new Survey(parts.clock, parts.askNode);
  }

  readiness({ query }: RouteRequest): Reply {
    const report = readinessOf(this.#parts.core);
    return textReply(report.ready ? 200 : 503, isVerbose(query) ? report.text : report.summary);
  }

  health(): Reply {
    return jsonReply(200, this.#healthJson(), timeHeaders(this.#parts.core));
  }

  async status({ req, query, scope }: RouteRequest): Promise<Reply> {
    const { clock, core, admission, omega } = this.#parts;
    // The view waits for the other nodes, so it is only made on request. Health checks need a prompt answer.
    const view = isVerbose(query) ? await this.#surveyedView(scope) : undefined;
    const uptimeMs = clock.monotonicMs() - this.#startedMs;
    const rateLimit = admission.rateLimitFor(req);
    const fields = valuesOf(STATUS_FIELDS, { core, scope, uptimeMs, rateLimit, omega, view });
    return jsonReply(200, { ...this.#healthJson(), ...fields });
  }

  async topology(request: RouteRequest): Promise<Reply> {
    const { core, compareTokens } = this.#parts;
    if (!new URLSearchParams(request.query).has('children')) {
      const tokens = { ...core.askedTokens, same: compareTokens(request.req) };
      return jsonReply(200, { ...this.#topologyJson(request), tokens });
    }
    askOthers(core, this.#survey);
    await this.#survey.answered();
    return jsonReply(200, withChildren(this.#topologyJson(request), this.#survey));
  }

  async metrics({ scope }: RouteRequest): Promise<Reply> {
    const { metrics } = this.#parts;
    const body = Buffer.from(metricsFor(scope, await metrics.text()));
    return { status: 200, headers: ['Content-Type', metrics.contentType], body };
  }

  #healthJson(): object {
    const { config, self, core } = this.#parts;
    const status = core.state.now.removal === undefined ? 'healthy' : 'removed';
    return { status, node_id: self.id, network: config.network, enclave: self.enclave };
  }

  async #surveyedView(scope: Scope): Promise<ClusterView> {
    const { core } = this.#parts;
    askOthers(core, this.#survey);
    await this.#survey.answered();
    return viewFor(scope, core, this.#survey);
  }

  #topologyJson({ query, scope }: RouteRequest): Topology {
    const { self, core } = this.#parts;
    const { cluster, tree } = core;
    const known =
      tree.role === 'substrate'
        ? { peers: livePeers(cluster, isVerbose(query)), dead: deadOf(cluster), voters: votersOf(cluster) }
        : { peers: parentCandidates(tree) };
    return {
      node_id: self.id,
      enclave: self.enclave,
      ...known,
      ...treeTopology(tree),
      storage: storageOf(core.store),
      ...reportFor(scope, reportOf(core)),
      lag_ms: Math.round(cluster.lag.ms),
    };
  }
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

function livePeers(cluster: ClusterForApi, verbose: boolean): TopologyPeer[] {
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
