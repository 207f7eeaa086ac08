import { parseHostPort } from '../../basics/address.js';
import { BEGIN_PATH, MERGE_PATH, NEXT_PATH } from '../../network/envelope/paths.js';
import { replyJson, replyText } from '../../network/http/replies.js';
import { stopWarning, withHealing } from '../../operations/assessment.js';
import { type MergeAnswer, mergeWith } from '../../operations/merge.js';
import { type NextAnswer, nextNode } from '../../operations/rollout.js';
import { quoted } from '../../runtime/text.js';
import type { AdminParts, AdminRequest, AdminRoutes } from './admin-routes.js';

const STOPPING: NextAnswer = { ok: false, detail: 'the node you asked is shutting down' };
const MERGING: NextAnswer = {
  ok: false,
  detail: 'two clusters, or two sides of a partition, have just merged and are still syncing their values',
};

const WITH_FORM = 'the host:port of a node in the other cluster';

const MERGE_STATUS: Readonly<Record<Exclude<MergeAnswer['kind'], 'merged' | 'same-cluster' | 'needs-root'>, number>> = {
  'cannot-merge': 409,
  refused: 409,
  'no-answer': 504,
};

/** Admin routes for rolling restarts, and for starting or merging clusters. */
export function rolloutRoutes({ core, relay }: AdminParts): AdminRoutes {
  const next = async ({ res }: AdminRequest): Promise<void> => {
    const { self, cluster, operations, groups } = core;
    const nodes = withHealing(await operations.nodes(), groups);
    const ofNodes = nextNode(nodes, operations.all(), cluster.quorums.replication);
    const answer = cluster.state.now.isDraining ? STOPPING : ofNodes.ok && cluster.repair.isMerging ? MERGING : ofNodes;
    // A transient's copies don't count towards a quorum, so stopping it can't break one.
    const warning =
      nodes[0]?.answer?.role === 'transient' ? undefined : stopWarning(nodes, cluster.quorums.replication);
    replyJson(res, 200, { ...answer, cluster_id: self.identity.id || undefined, stop_warning: warning });
  };
  const begin = async ({ req, res }: AdminRequest): Promise<void> => {
    const { formation, listChanger, state } = core.cluster;
    if (state.now.isNonVoting && state.now.role === 'member') return relay.pass(req, res);
    const hasBegun = [formation.begin(), listChanger.beginNow()].includes(true);
    replyJson(res, 200, { status: hasBegun ? 'begun' : 'in_a_cluster' });
  };
  const merge = async ({ req, res, query }: AdminRequest): Promise<void> => {
    const text = new URLSearchParams(query).getAll('with').join();
    const address = parseHostPort(text);
    if (address === undefined)
      return replyText(res, 400, `Invalid "with" parameter ${quoted(text)}: expected ${WITH_FORM}`);
    const answer = await mergeWith(core, address);
    if (answer.kind === 'needs-root') return relay.pass(req, res);
    if ('detail' in answer) return replyText(res, MERGE_STATUS[answer.kind], answer.detail);
    const status = answer.kind === 'merged' ? 'merged' : 'same_cluster';
    replyJson(res, 200, { status, cluster_id: core.self.identity.id, complete: answer.hasOneList });
  };
  return { [NEXT_PATH]: { READ: next }, [BEGIN_PATH]: { POST: begin }, [MERGE_PATH]: { POST: merge } };
}
