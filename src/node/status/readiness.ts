import { formatHostPort } from '../../gossip/basics/address.js';
import { listed } from '../../gossip/basics/text.js';
import { sightingText } from '../../gossip/formation/sightings.js';
import type { CatchUpState, RepairStatus } from '../../gossip/replication/repair/anti-entropy.js';
import type { ListChanger } from '../../gossip/voting/list/list-changer.js';
import { BRANCHES } from '../../gossip/wire/key-space.js';
import type { Problems } from '../../operations/assessment.js';
import type { DataPlane } from '../data-plane.js';
import { attachedSeedsOf } from './attached-seeds.js';
import { ownLoss } from './loss.js';
import { usageOf } from './usage.js';

/** One condition for readiness. */
export interface ReadinessCheck {
  readonly name: string;
  readonly ok: boolean;
  readonly detail: string;
}

export interface ReadinessReport {
  readonly ready: boolean;
  readonly summary: string;
  /** One line per check, marked `[+]` if it passed and `[-]` if it failed. */
  readonly text: string;
  /** Details of the failed checks. */
  readonly failed: readonly string[];
}

/**
 * Reports whether the node should receive requests. A single failed check makes it not ready. Checks that always pass
 * are informational.
 */
export function readinessOf(core: DataPlane): ReadinessReport {
  const own = ownChecks(core);
  const awaitsMajority =
    core.tree.role === 'substrate' && core.formation.isSettled && core.gossip.voters.awaitsMajority;
  return reportOf(awaitsMajority ? [...own, NO_MAJORITY] : own);
}

const NO_MAJORITY: ReadinessCheck = {
  name: 'quorum',
  ok: false,
  detail: 'waiting for a majority of the voters; "repram-node status" says which are missing, and what to do',
};

function ownChecks(core: DataPlane): readonly ReadinessCheck[] {
  return [servingCheck, memberCheck, clusterCheck, peersCheck, treeCheck, dataCheck].map((check) => check(core));
}

/**
 * Says why the node itself is not ready, if it isn't. A missing majority is left out: the assessment reports it for
 * the whole cluster, and healing must not wait for it.
 */
export function waitingOf(core: DataPlane): { readonly waiting?: string } {
  const { failed } = reportOf(ownChecks(core));
  return failed.length === 0 ? {} : { waiting: failed.join('; ') };
}

export function reportOf(checks: readonly ReadinessCheck[]): ReadinessReport {
  const ready = checks.every((check) => check.ok);
  const summary = ready ? 'ready' : 'not ready';
  const lines = checks.map(({ ok, name, detail }) => `[${ok ? '+' : '-'}] ${name}: ${detail}`);
  const failed = checks.filter((check) => !check.ok).map(({ detail }) => detail);
  return { ready, summary, text: `${[...lines, summary].join('\n')}\n`, failed };
}

function servingCheck({ serving: { successor, isDraining } }: DataPlane): ReadinessCheck {
  if (successor !== undefined) {
    const detail = `replaced by ${formatHostPort(successor)}; clients are redirected there`;
    return { name: 'serving', ok: false, detail };
  }
  return { name: 'serving', ok: !isDraining, detail: isDraining ? 'draining' : 'accepting requests' };
}

/**
 * Fails if the node was removed from its cluster, because it then rejects clients. The detail says whether the node has
 * handed over its data and can be restarted.
 */
function memberCheck({ serving: { removal }, gossip: { repair } }: DataPlane): ReadinessCheck {
  if (removal === undefined) return { name: 'member', ok: true, detail: 'not removed' };
  const { isDone = false, left = 0 } = repair.removalHandOver ?? {};
  const rest = isDone
    ? 'its data has been handed over, so you can restart it to rejoin'
    : `handing over its data, ${left} ${left === 1 ? 'value' : 'values'} left; do not restart it yet`;
  return { name: 'member', ok: false, detail: `removed by ${removal.by}; ${rest}` };
}

/**
 * This check never fails. Finding another cluster at a seed's address must not take a healthy cluster out of service.
 */
function clusterCheck({ self, formation }: DataPlane): ReadinessCheck {
  const others = formation.otherClusters.map((sighting) => `${sightingText(sighting)}; the clusters are kept separate`);
  return { name: 'cluster', ok: true, detail: [self.identity.id || 'none yet', ...others].join('; ') };
}

/**
 * Fails if the node is unsure which cluster it belongs to, or if its peers can't reach it. This stops a rollout before
 * the next node restarts with the same problem.
 */
function peersCheck(core: DataPlane): ReadinessCheck {
  const { gossip, formation, tree } = core;
  const live = `${gossip.members.live().length} live`;
  const report = formation.alone;
  const why = report === undefined ? '' : `; this node is alone: ${report.detail}`;
  if (tree.role === 'transient') return { name: 'peers', ok: formation.isSettled, detail: live + why };
  const { doubt } = formation;
  if (doubt !== undefined) {
    const reasons = [live, attachedSeedsOf(core)?.detail, doubt].filter((reason) => reason !== undefined);
    return { name: 'peers', ok: false, detail: reasons.join('; ') };
  }
  const { problem } = gossip.addressWatch;
  if (problem !== undefined) return { name: 'peers', ok: false, detail: `${live}; ${problem}` };
  return { name: 'peers', ok: true, detail: live + why };
}

/**
 * Checks the node's place in the tree. A transient passes even if its parent is missing or cut off, because it serves
 * its own data and queues writes until they reach a quorum.
 *
 * The check fails if the node became a transient only because its configured address is unreachable. Copies on a
 * transient don't count towards a quorum, so a cluster of such nodes would have no replicas.
 */
function treeCheck({
  self,
  hasOwnAddress,
  formation,
  tree: { role, substrate, transient },
}: DataPlane): ReadinessCheck {
  if (role === 'substrate') return { name: 'tree', ok: true, detail: `member, ${substrate.children.length} attached` };
  const { parent, state, isParentCutOff } = transient.status;
  if (hasOwnAddress) {
    const address = formatHostPort(self.address);
    const detail =
      formation.reachability.obstacle === 'outbound'
        ? 'this node cannot dial the addresses that the members advertise: correct their --address, or restart it with --inbound false'
        : `no other node can reach this node at ${address}: restart it with the correct --address, or with --inbound false`;
    return { name: 'tree', ok: false, detail };
  }
  if (parent === undefined) return { name: 'tree', ok: true, detail: `no parent, ${state}` };
  const trouble = isParentCutOff ? ', which is cut off from the majority; looking for another parent' : '';
  return { name: 'tree', ok: true, detail: `attached to ${parent.id}${trouble}` };
}

/**
 * A new node is not ready until it has caught up with its enclave, and counts as a voter if it is to be one. Members
 * that join later don't make it unready again.
 */
function dataCheck({ gossip: { repair, voters }, tree: { role, transient } }: DataPlane): ReadinessCheck {
  const { catchUp } = repair;
  const isAttached = role === 'transient';
  const ok = catchUp.kind === 'over' || (isAttached && transient.hasCaughtUp);
  const line = repairLine(isAttached ? transient.status.repair : repair.status);
  if (ok && !isAttached && repair.unheld > 0) {
    const [values, verb] = repair.unheld === 1 ? ['value', 'does'] : ['values', 'do'];
    const detail = `${repair.unheld} ${values} ${verb} not fit in storage: give the node more memory or raise --max-storage-mb`;
    return { name: 'data', ok: false, detail };
  }
  if (ok && !isAttached && voters.isJoining) return { name: 'data', ok: false, detail: joiningLine(line, voters) };
  if (ok || (isAttached && transient.status.parent !== undefined)) return { name: 'data', ok, detail: line };
  if (catchUp.kind === 'comparing') return { name: 'data', ok, detail: `${line}; ${leftLine(catchUp)}` };
  const detail = isAttached ? 'looking for a node to attach to' : 'looking for the cluster that this node belongs to';
  return { name: 'data', ok, detail };
}

function joiningLine(repair: string, { awaited, list }: Pick<ListChanger, 'awaited' | 'list'>): string {
  if (awaited.length === 0) return `${repair}; becoming a voter`;
  const [are, them] = awaited.length === 1 ? ['is', 'it'] : ['are', 'them'];
  if (list !== undefined) {
    return (
      `${listed(awaited)} ${are} down, and may have values that no running node has: start ${them}, or run ` +
      `"repram-node begin" to go on without ${them}. If somebody holds a claim from before, that may grant it twice`
    );
  }
  return (
    `${listed(awaited)} ${are} down, and may know a voter list that this node lacks: ` +
    `restart ${them}, or remove ${them} with "repram-node nodes rm --dead"`
  );
}

function leftLine({ members, givesUpMs }: CatchUpState & { readonly kind: 'comparing' }): string {
  const left = `${members} ${members === 1 ? 'member' : 'members'} left`;
  return givesUpMs === undefined
    ? left
    : `${left}, giving up after ${Math.ceil(givesUpMs / 1000)} s without a response`;
}

function repairLine(status: RepairStatus): string {
  switch (status.kind) {
    case 'alone':
      return 'no other replica to compare with';
    case 'catching-up':
      return `catching up, ${status.branchesLeft} of ${BRANCHES} ranges left`;
    case 'comparing':
      return 'comparing with other replicas';
    case 'equal':
      return `in sync with ${status.memberId} as of ${Math.floor(status.ageMs / 1000)} s ago`;
  }
}

/** Returns what this node reports about itself for the assessment. */
export function problemsOf(core: DataPlane): Problems {
  const stalled = core.gossip.repair.stalls.report;
  const { blocked } = core.gossip.voters;
  const rejected = core.rejectedFiles();
  return {
    ...waitingOf(core),
    ...(stalled !== undefined && { stalled }),
    ...(core.store.isFull && { full: true, contents: usageOf(core).detail }),
    ...(core.gossip.voters.cannotSave && { unwritable: true }),
    ...(blocked && { blocked }),
    ...ownLoss(core),
    ...(rejected.length > 0 && { rejected }),
    tokens: core.askedTokens,
  };
}
