import { formatHostPort } from '../../gossip/address.js';
import { sightingText } from '../../gossip/belonging/sightings.js';
import type { CatchUpState, RepairStatus } from '../../gossip/replication/anti-entropy.js';
import { BRANCHES } from '../../gossip/replication/key-space.js';
import type { Core } from '../core.js';

/** One condition for readiness. */
export interface ReadinessCheck {
  readonly name: string;
  readonly ok: boolean;
  readonly detail: string;
}

export interface ReadinessReport {
  readonly ready: boolean;
  /** `ready` or `not ready`. */
  readonly summary: string;
  /** One line for each check: `[+]` passed, `[-]` failed. */
  readonly text: string;
  /** What keeps the node from being ready. */
  readonly failed: readonly string[];
}

/**
 * Whether the node should receive requests. One failed check makes it not ready. Checks that always pass are there
 * for information.
 */
export function readinessOf(core: Core): ReadinessReport {
  return reportOf([
    servingCheck(core),
    memberCheck(core),
    clusterCheck(core),
    peersCheck(core),
    treeCheck(core),
    dataCheck(core),
  ]);
}

/** For who asks a node about itself: why it is not ready, and nothing where it is. */
export function waitingOf(core: Core): { readonly waiting?: string } {
  const { failed } = readinessOf(core);
  return failed.length === 0 ? {} : { waiting: failed.join('; ') };
}

export function reportOf(checks: readonly ReadinessCheck[]): ReadinessReport {
  const ready = checks.every((check) => check.ok);
  const summary = ready ? 'ready' : 'not ready';
  const lines = checks.map(({ ok, name, detail }) => `[${ok ? '+' : '-'}] ${name}: ${detail}`);
  const failed = checks.filter((check) => !check.ok).map(({ detail }) => detail);
  return { ready, summary, text: `${[...lines, summary].join('\n')}\n`, failed };
}

function servingCheck({ serving: { successor, isDraining } }: Core): ReadinessCheck {
  if (successor !== undefined) {
    const detail = `clients are sent to ${formatHostPort(successor)}, which has taken the place of this node`;
    return { name: 'serving', ok: false, detail };
  }
  return { name: 'serving', ok: !isDraining, detail: isDraining ? 'draining' : 'accepting requests' };
}

/** A node that an operator has removed turns clients away. It is to be restarted once others hold what it held. */
function memberCheck({ serving: { removal }, gossip: { repair } }: Core): ReadinessCheck {
  if (removal === undefined) return { name: 'member', ok: true, detail: 'not removed' };
  const { isDone = false, left = 0 } = repair.lastDuty ?? {};
  const rest = isDone
    ? 'others hold what it held: restart the node to join again'
    : `giving others what only it holds, ${left} ${left === 1 ? 'value' : 'values'} left; do not restart it yet`;
  return { name: 'member', ok: false, detail: `removed by ${removal.by}; ${rest}` };
}

/** For information only: a stranger at a seed's address must not take a healthy cluster out of service. */
function clusterCheck({ self, belonging }: Core): ReadinessCheck {
  const others = belonging.otherClusters.map((sighting) => `${sightingText(sighting)}, and is kept separate`);
  return { name: 'cluster', ok: true, detail: [self.identity.id || 'none yet', ...others].join('; ') };
}

/**
 * A node that does not know where it belongs, or that the others do not reach, would be followed by the next one with
 * the same fault: a rollout has to stop here.
 */
function peersCheck({ gossip, belonging, tree, self }: Core): ReadinessCheck {
  const live = `${gossip.members.live().length} live`;
  const report = belonging.alone;
  const why = report === undefined ? '' : `; this node is alone: ${report.detail}`;
  if (tree.role === 'transient') return { name: 'peers', ok: belonging.isSettled, detail: live + why };
  const { doubt } = belonging;
  if (doubt !== undefined) return { name: 'peers', ok: false, detail: `${live}; ${doubt}` };
  if (belonging.reachability.isUnreached) {
    const detail = `${live}; none of them has reached this node at ${formatHostPort(self.address)}: see --address`;
    return { name: 'peers', ok: false, detail };
  }
  return { name: 'peers', ok: true, detail: live + why };
}

/**
 * A node without a parent serves what it holds, and keeps new writes until it has a parent. One that was to be dialled,
 * and cannot be, holds no copy that counts: if all of a cluster became so, nobody would hold one.
 */
function treeCheck({ self, hasOwnAddress, tree: { role, substrate, transient } }: Core): ReadinessCheck {
  if (role === 'substrate')
    return { name: 'tree', ok: true, detail: `substrate, ${substrate.children.length} attached` };
  const { parent, state } = transient.status;
  if (hasOwnAddress) {
    const address = formatHostPort(self.address);
    const detail = `no other node reached it at ${address}: start it again with the right --address, or --inbound false`;
    return { name: 'tree', ok: false, detail };
  }
  return { name: 'tree', ok: true, detail: parent === undefined ? `transient, ${state}` : `attached to ${parent.id}` };
}

/** A new node is not ready until it holds what its enclave holds. After that it stays ready, whichever members join. */
function dataCheck({ gossip: { repair }, tree: { role, transient } }: Core): ReadinessCheck {
  const { catchUp } = repair;
  const isAttached = role === 'transient';
  const ok = catchUp.kind === 'over' || (isAttached && transient.hasCaughtUp);
  const line = repairLine(isAttached ? transient.status.repair : repair.status);
  if (ok && !isAttached && repair.unheld > 0) {
    const [values, verb] = repair.unheld === 1 ? ['value', 'does'] : ['values', 'do'];
    const detail = `${repair.unheld} ${values} ${verb} not fit into its storage: give it more memory, or --max-storage-mb`;
    return { name: 'data', ok: false, detail };
  }
  if (ok || (isAttached && transient.status.parent !== undefined)) return { name: 'data', ok, detail: line };
  if (catchUp.kind === 'comparing') return { name: 'data', ok, detail: `${line}; ${leftLine(catchUp)}` };
  const detail = isAttached ? 'looking for a node to attach to' : 'looking for the cluster that this node belongs to';
  return { name: 'data', ok, detail };
}

function leftLine({ members, givesUpMs }: CatchUpState & { readonly kind: 'comparing' }): string {
  const left = `${members} ${members === 1 ? 'member' : 'members'} left`;
  return givesUpMs === undefined ? left : `${left}, given up after ${Math.ceil(givesUpMs / 1000)} s of silence`;
}

function repairLine(status: RepairStatus): string {
  switch (status.kind) {
    case 'alone':
      return 'no other replica to compare with';
    case 'catching-up':
      return `catching up with ${status.branchesLeft} of ${BRANCHES} ranges left`;
    case 'comparing':
      return 'comparing with other replicas';
    case 'equal':
      return `equal to ${status.memberId} ${Math.floor(status.ageMs / 1000)} s ago`;
  }
}
