import type { IncomingMessage, ServerResponse } from 'node:http';
import { parseHostPort } from '../../basics/address.js';
import { isRead, READ_METHODS, replyJson, replyMethodNotAllowed, replyText } from '../../network/http/replies.js';
import { stopWarning, withHealing } from '../../operations/assessment.js';
import { type MergeAnswer, mergeWith } from '../../operations/merge.js';
import { type NextAnswer, nextNode } from '../../operations/rollout.js';
import { quoted } from '../../runtime/text.js';
import type { Core } from '../parts/core.js';
import type { RootRelay } from './root-relay.js';

const STOPPING: NextAnswer = { ok: false, detail: 'the node you asked is shutting down' };
const MERGING: NextAnswer = {
  ok: false,
  detail: 'two clusters, or two sides of a partition, have just merged and are still syncing their values',
};

const MERGE_STATUS: Readonly<Record<Exclude<MergeAnswer['kind'], 'merged' | 'same-cluster' | 'needs-root'>, number>> = {
  'cannot-merge': 409,
  refused: 409,
  'no-answer': 504,
};

type RolloutCore = Pick<Core, 'clock' | 'self' | 'cluster' | 'operations' | 'groups'>;

/** Admin routes for rolling restarts, and for starting or merging clusters. */
export class RolloutRoutes {
  readonly #core: RolloutCore;
  readonly #relay: RootRelay;

  constructor(core: RolloutCore, relay: RootRelay) {
    this.#core = core;
    this.#relay = relay;
  }

  async next(req: IncomingMessage, res: ServerResponse): Promise<void> {
    if (!isRead(req)) return replyMethodNotAllowed(res, READ_METHODS);
    const { self, cluster, operations, groups } = this.#core;
    const nodes = withHealing(await operations.nodes(), groups);
    const ofNodes = nextNode(nodes, operations.all(), cluster.replication);
    const answer = cluster.state.now.isDraining ? STOPPING : ofNodes.ok && cluster.repair.isMerging ? MERGING : ofNodes;
    // A transient's copies don't count towards a quorum, so stopping it can't break one.
    const warning = nodes[0]?.answer?.role === 'transient' ? undefined : stopWarning(nodes, cluster.replication);
    replyJson(res, 200, { ...answer, cluster_id: self.identity.id || undefined, stop_warning: warning });
  }

  async begin(req: IncomingMessage, res: ServerResponse): Promise<void> {
    if (req.method !== 'POST') return replyMethodNotAllowed(res, 'POST, OPTIONS');
    const { formation, listChanger, state } = this.#core.cluster;
    if (state.now.isNonVoting && state.now.role === 'member') return this.#relay.pass(req, res);
    const hasBegun = [formation.begin(), listChanger.beginNow()].includes(true);
    replyJson(res, 200, { status: hasBegun ? 'begun' : 'in_a_cluster' });
  }

  async merge(req: IncomingMessage, res: ServerResponse, query: string): Promise<void> {
    if (req.method !== 'POST') return replyMethodNotAllowed(res, 'POST, OPTIONS');
    const text = new URLSearchParams(query).getAll('with').join();
    const address = parseHostPort(text);
    if (address === undefined) {
      return replyText(
        res,
        400,
        `Invalid "with" parameter ${quoted(text)}: expected the host:port of a node in the other cluster`,
      );
    }
    const answer = await mergeWith(this.#core, address);
    if (answer.kind === 'needs-root') return this.#relay.pass(req, res);
    if ('detail' in answer) return replyText(res, MERGE_STATUS[answer.kind], answer.detail);
    const status = answer.kind === 'merged' ? 'merged' : 'same_cluster';
    replyJson(res, 200, { status, cluster_id: this.#core.self.identity.id, complete: answer.hasOneList });
  }
}
