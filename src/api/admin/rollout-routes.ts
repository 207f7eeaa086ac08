// Admin routes for rolling restarts, and for starting or merging clusters.

import { parseHostPort } from '../../basics/address.js';
import { jsonReply, type Reply, textReply } from '../../network/http/replies.js';
import { stopWarning } from '../../operations/assessment.js';
import { type MergeAnswer, mergeWith } from '../../operations/merge.js';
import { withHealing } from '../../operations/node-facts.js';
import { type NextAnswer, nextNode } from '../../operations/rollout.js';
import { quoted } from '../../runtime/text.js';
import type { RouteRequest } from '../calls/route-request.js';
import type { AdminParts } from './admin-parts.js';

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

export async function nextToRestart({ core }: AdminParts): Promise<Reply> {
  const { self, cluster, operations, groups } = core;
  const nodes = withHealing(await operations.nodes(), groups);
  const ofNodes = nextNode(nodes, operations.all(), cluster.quorums.replication);
  const ofCluster = ofNodes.ok && cluster.repair.isMerging ? MERGING : ofNodes;
  const answer = cluster.state.now.isDraining ? STOPPING : ofCluster;
  // A transient's copies don't count towards a quorum, so stopping it can't break one.
  const warning = nodes[0]?.answer?.role === 'transient' ? undefined : stopWarning(nodes, cluster.quorums.replication);
  return jsonReply(200, { ...answer, cluster_id: self.identity.id || undefined, stop_warning: warning });
}

export async function beginCluster({ core, relay }: AdminParts, request: RouteRequest): Promise<Reply | undefined> {
  const { formation, listChanger, state } = core.cluster;
  if (state.now.isNonVoting && state.now.role === 'member') return relay.pass(request);
  const hasBegun = [formation.begin(), listChanger.beginNow()].includes(true);
  return jsonReply(200, { status: hasBegun ? 'begun' : 'in_a_cluster' });
}

export async function mergeClusters({ core, relay }: AdminParts, request: RouteRequest): Promise<Reply | undefined> {
  const text = new URLSearchParams(request.query).getAll('with').join();
  const address = parseHostPort(text);
  if (address === undefined) return textReply(400, `Invalid "with" parameter ${quoted(text)}: expected ${WITH_FORM}`);
  const answer = await mergeWith(core, address);
  if (answer.kind === 'needs-root') return relay.pass(request);
  if ('detail' in answer) return textReply(MERGE_STATUS[answer.kind], answer.detail);
  const status = answer.kind === 'merged' ? 'merged' : 'same_cluster';
  return jsonReply(200, { status, cluster_id: core.self.identity.id, complete: answer.hasOneList });
}
