import { formatHostPort, type HostPort } from '../../gossip/address.js';
import { countsForQuorum, isLive, lastSignMs, type Member } from '../../gossip/membership/member.js';
import type { Clock } from '../../gossip/ports/ports.js';
import { quorumSize } from '../../gossip/replication/quorum.js';
import type { Self } from '../../gossip/self.js';
import type { NodeAnswer } from '../../operations/operations.js';
import type { AskNode } from '../../operations/removal.js';
import type { Candidate } from '../../tree/frame.js';
import type { NodeConfig } from '../config/node-config.js';
import type { Core } from '../core.js';
import type { PrometheusMetrics } from '../runtime/metrics.js';
import { VERSION } from '../version.js';
import { storageOf } from './control-routes.js';
import type { Overview, OverviewEnclave, OverviewNode } from './overview-json.js';
import { readinessOf } from './readiness.js';

export interface OverviewParts {
  readonly metrics: PrometheusMetrics;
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

  constructor(parts: OverviewParts, startedMs: number) {
    this.#parts = parts;
    this.#startedMs = startedMs;
    this.#survey = new Survey(parts.core.clock, parts.askNode);
  }

  current(): Overview {
    const { config, self, core } = this.#parts;
    const { role, transient } = core.tree;
    const others = role === 'substrate' ? this.#members() : this.#candidates();
    return {
      node_id: self.id,
      version: VERSION,
      network: config.network,
      cluster: self.cluster ?? null,
      cluster_id: self.identity.id || null,
      other_clusters: core.belonging.otherClusters.map(({ id, address }) => ({ id, address: formatHostPort(address) })),
      enclave: self.enclave,
      role,
      parent: role === 'transient' ? (transient.status.parent?.id ?? null) : null,
      ...(role === 'transient' && transient.status.isParentCutOff && { parent_cut_off: true }),
      uptime_ms: Math.round(core.clock.monotonicMs() - this.#startedMs),
      memory_bytes: process.memoryUsage.rss(),
      storage: storageOf(core.store),
      writes: this.#writes(),
      alone: core.belonging.alone?.detail ?? null,
      unready: readinessOf(core).failed,
      enclaves: role === 'substrate' ? this.#enclaves() : [],
      nodes: [this.#own(), ...others],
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
      waiting: core.tree.role === 'transient' ? core.tree.transient.status.outbox.writes : 0,
    };
  }

  #own(): OverviewNode {
    const { self, core } = this.#parts;
    return {
      id: self.id,
      address: self.address.host,
      http_port: self.address.port,
      enclave: self.enclave,
      state: core.serving.removal === undefined ? 'alive' : 'removed',
      last_heard_ms: 0,
      failed_probes: 0,
      self: true,
      children: core.tree.role === 'substrate' ? core.tree.substrate.children.map(({ id }) => id) : [],
      keys: core.store.held.values,
      version: VERSION,
    };
  }

  #members(): readonly OverviewNode[] {
    const members = [...this.#parts.core.gossip.members.all()].sort(byId);
    this.#survey.ask(members.filter(isLive));
    return members.map((member) => this.#memberNode(member));
  }

  #memberNode(member: Member): OverviewNode {
    const { id, address, enclave, state, failedProbes, sinceMs } = member;
    const nowMs = this.#parts.core.clock.monotonicMs();
    const lastMs = lastSignMs(member);
    return {
      id,
      address: address.host,
      http_port: address.port,
      enclave,
      state,
      since_ms: Math.round(nowMs - sinceMs),
      ...(lastMs > Number.NEGATIVE_INFINITY && { last_heard_ms: Math.round(nowMs - lastMs) }),
      failed_probes: failedProbes,
      self: false,
      ...ownWord(this.#survey.answerOf(id)),
    };
  }

  /**
   * Lists a transient's possible parents. A transient sends no probes, so each candidate is shown as alive unless it
   * fails to answer our status polls (see `Survey`).
   */
  #candidates(): readonly OverviewNode[] {
    const candidates = [...this.#parts.core.tree.transient.members].sort(byId);
    this.#survey.ask(
      candidates.map(({ id, address, httpPort }) => ({ id, address: { host: address, port: httpPort } })),
    );
    return candidates.map((candidate) => this.#candidateNode(candidate));
  }

  #candidateNode({ id, address, httpPort, enclave }: Candidate): OverviewNode {
    const state = this.#survey.isSilent(id) ? 'suspect' : 'alive';
    const word = ownWord(this.#survey.answerOf(id));
    return { id, address, http_port: httpPort, enclave, state, failed_probes: 0, self: false, ...word };
  }

  #enclaves(): readonly OverviewEnclave[] {
    const { self, core, config } = this.#parts;
    const { members } = core.gossip;
    const live = new Map([[self.enclave, members.ownCopies as number]]);
    for (const member of members.all()) {
      const before = live.get(member.enclave) ?? 0;
      live.set(member.enclave, before + Number(member.state === 'alive' && countsForQuorum(member)));
    }
    return [...live]
      .map(([name, count]) => ({ name, live: count, replicas: members.replicaCount(name) }))
      .filter(({ replicas }) => replicas > 0)
      .map((enclave) => ({ ...enclave, quorum: quorumSize(enclave.replicas, config.replication) }));
  }
}

function byId(a: { readonly id: string }, b: { readonly id: string }): number {
  return a.id < b.id ? -1 : 1;
}

function ownWord(answer: NodeAnswer | undefined): Partial<OverviewNode> {
  if (answer === undefined) return {};
  const { children, storage, version } = answer;
  return { children, ...(storage && { keys: storage.values }), ...(version !== undefined && { version }) };
}

/** Minimum time between the starts of two polling rounds, in milliseconds. */
const ROUND_MS = 2000;
/** A polling round lasts at least this many milliseconds per node, which limits polling to 20 requests per second. */
const ROUND_PER_NODE_MS = 50;
/** A node's last response is kept for two polling rounds plus this many milliseconds. */
const KEPT_MS = 20_000;
const ANSWER_MS = 1000;
const AT_A_TIME = 16;

interface Asked {
  readonly id: string;
  readonly address: HostPort;
}

/**
 * Polls other nodes for their status. It only polls while the overview is being requested, and the rate doesn't depend
 * on the number of viewers.
 */
class Survey {
  readonly #clock: Clock;
  readonly #askNode: AskNode;
  /** The latest response from each node, keyed by node id. It only contains nodes that were polled recently. */
  readonly #answers = new Map<string, { readonly answer: NodeAnswer; readonly atMs: number }>();
  /** Ids of the nodes that didn't respond to the last poll. */
  readonly #silent = new Set<string>();
  #isAsking = false;
  #nextMs = Number.NEGATIVE_INFINITY;

  constructor(clock: Clock, askNode: AskNode) {
    this.#clock = clock;
    this.#askNode = askNode;
  }

  /**
   * Returns a node's last response. The response is kept for a while after the node is gone, because it may list the
   * node's children.
   */
  answerOf(id: string): NodeAnswer | undefined {
    return this.#answers.get(id)?.answer;
  }

  isSilent(id: string): boolean {
    return this.#silent.has(id);
  }

  /** Starts polling `nodes` in the background, unless the last poll is still running or was too recent. */
  ask(nodes: readonly Asked[]): void {
    const nowMs = this.#clock.monotonicMs();
    if (this.#isAsking || nowMs < this.#nextMs) return;
    const roundMs = Math.max(ROUND_MS, nodes.length * ROUND_PER_NODE_MS);
    this.#nextMs = nowMs + roundMs;
    for (const [id, { atMs }] of this.#answers) if (nowMs - atMs > 2 * roundMs + KEPT_MS) this.#answers.delete(id);
    const ids = new Set(nodes.map(({ id }) => id));
    for (const id of this.#silent) if (!ids.has(id)) this.#silent.delete(id);
    this.#isAsking = true;
    void this.#askAll(nodes).finally(() => {
      this.#isAsking = false;
    });
  }

  async #askAll(nodes: readonly Asked[]): Promise<void> {
    const left = [...nodes];
    const askOneByOne = async (): Promise<void> => {
      for (let node = left.pop(); node !== undefined; node = left.pop()) {
        const answer = await this.#askNode(node.address, ANSWER_MS);
        if (answer === undefined) {
          this.#silent.add(node.id);
          continue;
        }
        this.#silent.delete(node.id);
        this.#answers.set(node.id, { answer, atMs: this.#clock.monotonicMs() });
      }
    };
    await Promise.all(Array.from({ length: AT_A_TIME }, askOneByOne));
  }
}
