import { formatHostPort } from '../../basics/address.js';
import type { NodeConfig } from '../../config/node-config.js';
import type { Scope } from '../../config/scope.js';
import { isLive, lastSignMs, type Member } from '../../gossip/peers/member.js';
import type { Roots } from '../../gossip/peers/roots.js';
import type { Self } from '../../gossip/peers/self.js';
import type { AskNode, NodeAnswer } from '../../operations/node-answer.js';
import { enclavesOf, type NodeFacts } from '../../operations/node-facts.js';
import { zoneReport } from '../../operations/zones.js';
import type { PrometheusMetrics } from '../../runtime/metrics.js';
import { VERSION } from '../../runtime/version.js';
import type { Candidate } from '../../tree/frame.js';
import type { CallCounts } from '../calls/call-counts.js';
import { statsJson } from '../calls/job-answers.js';
import { placeOf } from '../events/member-events.js';
import type { Core } from '../parts/core.js';
import { askOthers, viewFor } from './cluster-view.js';
import { valuesOf } from './field.js';
import { noticesOf, WARNINGS } from './notices.js';
import type { Overview, OverviewNode } from './overview-json.js';
import { answerOf, type Report } from './own-report.js';
import { MAX_QUEUES } from './queue-gauges.js';
import { readinessOf } from './readiness.js';
import { storageOf, votersOf } from './status-fields.js';
import { Survey } from './survey.js';
import { contentsFor, usageOf } from './usage.js';
import { vitalsOf } from './vitals.js';

/** No request waits for a whole poll, so a stalling node gets enough time to say that it stalls. */
const POLL_TIMEOUT_MS = 4000;

export interface OverviewParts {
  readonly metrics: PrometheusMetrics;
  readonly counts: Pick<CallCounts, 'totals'>;
  readonly config: NodeConfig;
  readonly self: Self;
  readonly core: Core;
  readonly askNode: AskNode;
}

/**
 * Builds the data for the status page. It combines this node's view of the cluster with what the other nodes report
 * about themselves, such as their children.
 */
export class ClusterOverview {
  readonly #parts: OverviewParts;
  readonly #startedMs: number;
  readonly #survey: Survey;

  constructor(parts: OverviewParts) {
    this.#parts = parts;
    this.#startedMs = parts.core.clock.monotonicMs();
    this.#survey = new Survey(parts.core.clock, parts.askNode, POLL_TIMEOUT_MS);
  }

  async current(scope: Scope): Promise<Overview> {
    const { config, self, core } = this.#parts;
    askOthers(core, this.#survey);
    await this.#survey.newcomersAnswered();
    const { role, transient } = core.tree;
    const view = viewFor(scope, core, this.#survey);
    const { members, candidates, facts, assessment } = view;
    const { loss, rejected, expiring } = valuesOf(WARNINGS, { core, view });
    const others = [
      ...members.map((member) => this.#memberNode(member)),
      ...candidates.map((candidate) => this.#candidateNode(candidate)),
      ...(role === 'transient' ? transient.dead.map(deadNode) : []),
    ];
    return {
      node_id: self.id,
      version: VERSION,
      network: config.network,
      cluster: self.cluster ?? null,
      cluster_id: self.identity.id || null,
      other_clusters: core.formation.otherClusters.map(({ id, address }) => ({ id, address: formatHostPort(address) })),
      enclave: self.enclave,
      role,
      parent: transient.status.parent?.id ?? null,
      ...(transient.status.isParentCutOff && { parent_cut_off: true }),
      uptime_ms: Math.round(core.clock.monotonicMs() - this.#startedMs),
      memory_bytes: process.memoryUsage.rss(),
      storage: storageOf(core.store),
      contents: contentsFor(scope, usageOf(core).detail),
      writes: this.#writes(),
      calls: this.#parts.counts.totals(),
      alone: core.formation.alone?.detail ?? null,
      unready: readinessOf(core).failed,
      assessment,
      notices: noticesOf(core, view),
      loss,
      rejected,
      expiring: expiring && { detail: expiring.detail },
      enclaves: role === 'substrate' ? enclavesOf(facts, config.replication) : [],
      voters: votersOf(facts),
      zones: zoneReport(facts),
      ...this.#queues(scope),
      nodes: withRoles([this.#own(), ...others], facts, core.cluster.members.roots),
    };
  }

  #writes(): Overview['writes'] {
    const { metrics, core } = this.#parts;
    const outcome = (name: string) => metrics.valueOf('repram_writes_total', { outcome: name });
    return {
      quorum: outcome('quorum'),
      pending: outcome('pending'),
      refused: outcome('full') + outcome('overloaded'),
      received: metrics.valueOf('repram_writes_received_total'),
      waiting: core.tree.transient.status.outbox.writes,
    };
  }

  /** Reads this node's own copies, so it works without a majority. Sorts only the listed queues, to stay cheap. */
  #queues(scope: Scope): Pick<Overview, 'queues' | 'queues_total'> {
    const { copies } = this.#parts.core.jobs;
    const names = [...new Set([...copies.names, ...copies.namesWithExpired])].filter((name) =>
      scope.allows('queue', name),
    );
    const listed = names.slice(0, MAX_QUEUES).sort();
    return { queues: listed.map((name) => statsJson(name, copies.stats(name))), queues_total: names.length };
  }

  #own(): OverviewNode {
    const { self, core } = this.#parts;
    const answer = answerOf(core);
    return {
      ...placeOf(self),
      state: core.state.now.removal === undefined ? 'alive' : 'removed',
      last_heard_ms: 0,
      failed_probes: 0,
      self: true,
      ...ownWord(answer),
      ...vitalsOf(answer),
    };
  }

  #memberNode(member: Member): OverviewNode {
    const { id, state, strikes, sinceMs } = member;
    const { clock, cluster } = this.#parts.core;
    const answer = this.#survey.answerOf(id);
    const nowMs = clock.monotonicMs();
    const lastMs = lastSignMs(member);
    return {
      ...placeOf(member),
      state,
      ...(sinceMs > Number.NEGATIVE_INFINITY && { since_ms: Math.round(nowMs - sinceMs) }),
      ...(lastMs > Number.NEGATIVE_INFINITY && { last_heard_ms: Math.round(nowMs - lastMs) }),
      failed_probes: strikes,
      self: false,
      ...ownWord(answer),
      ...(isLive(member) && vitalsOf(answer, this.#survey.isSilent(id), cluster.latency.roundTripMs(member))),
    };
  }

  /** A transient sends no probes, so it shows a possible parent as alive unless that fails to answer its `Survey`. */
  #candidateNode({ id, address, httpPort, enclave }: Candidate): OverviewNode {
    const state = this.#survey.isSilent(id) ? 'suspect' : 'alive';
    const answer = this.#survey.answerOf(id);
    const word = { ...ownWord(answer), ...vitalsOf(answer, this.#survey.isSilent(id)) };
    return { id, address, http_port: httpPort, enclave, state, failed_probes: 0, self: false, ...word };
  }
}

function deadNode({ id, address, httpPort, enclave }: Candidate): OverviewNode {
  return { id, address, http_port: httpPort, enclave, state: 'dead', failed_probes: 0, self: false };
}

function withRoles(nodes: readonly OverviewNode[], facts: readonly NodeFacts[], roots: Roots): readonly OverviewNode[] {
  const known = new Map(facts.map((node) => [node.id, node]));
  return nodes.map((node) => {
    const { zone, isVoter } = known.get(node.id) ?? {};
    const isRoot = roots.has({ host: node.address, port: node.http_port });
    return { ...node, ...(zone && { zone }), ...(isVoter && { voter: true }), ...(isRoot && { root: true }) };
  });
}

function ownWord(answer: (NodeAnswer & Pick<Report, 'reach'>) | undefined): Partial<OverviewNode> {
  if (answer === undefined) return {};
  const { children, storage, version, reach } = answer;
  return {
    children,
    ...(reach && { reach }),
    ...(storage && { keys: storage.values }),
    ...(version !== undefined && { version }),
  };
}
