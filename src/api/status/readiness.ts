import { formatHostPort } from '../../basics/address.js';
import { listed } from '../../basics/text.js';
import type { ListChanger } from '../../consensus/list/list-changer.js';
import { sightingText } from '../../gossip/formation/sightings.js';
import { passesReadyProbe, type UnreadyReason, whyNotReady } from '../../gossip/state/node-state.js';
import type { RepairStatus } from '../../replication/repair/anti-entropy.js';
import type { CatchUpWait } from '../../replication/repair/catch-up.js';
import { BRANCHES } from '../../wire/key-space.js';
import type { DataPlane } from '../parts/core.js';
import { attachedSeedsOf } from './attached-seeds.js';

/** One condition for readiness. */
export interface ReadinessCheck {
  readonly name: string;
  readonly ok: boolean;
  readonly detail: string;
  /** The command that `detail` advises. */
  readonly command?: string | undefined;
}

export interface ReadinessReport {
  /** See `passesReadyProbe`. */
  readonly ready: boolean;
  readonly summary: string;
  /** One line per check, marked `[+]` if it passed and `[-]` if it failed. */
  readonly text: string;
  /** Details of the failed checks. */
  readonly failed: readonly string[];
}

/** Puts the reasons of `whyNotReady` into words. Checks that always pass are informational. */
export function readinessOf(core: DataPlane): ReadinessReport {
  const reasons = whyNotReady(core.state.now);
  const own = ownChecks(core, reasons);
  const checks = reasons.includes('no-majority') ? [...own, NO_MAJORITY] : own;
  const ready = passesReadyProbe(core.state.now);
  const summary = ready ? 'ready' : 'not ready';
  const lines = checks.map(({ ok, name, detail }) => `[${ok ? '+' : '-'}] ${name}: ${detail}`);
  const verdict = ready && reasons.length > 0 ? 'ready for a rollout to start the missing seeds' : summary;
  return { ready, summary, text: `${[...lines, verdict].join('\n')}\n`, failed: failuresIn(checks) };
}

type Reasons = readonly UnreadyReason[];

const NO_MAJORITY: ReadinessCheck = {
  name: 'quorum',
  ok: false,
  detail: 'waiting for a majority of the voters; "repram-node status" says which are missing, and what to do',
};

function ownChecks(core: DataPlane, reasons: Reasons): readonly ReadinessCheck[] {
  const checks = [servingCheck, memberCheck, clusterCheck, ...CHECKS_BY_ROLE[core.state.now.role]];
  return checks.map((check) => check(core, reasons));
}

const CHECKS_BY_ROLE = {
  member: [peersCheck, childrenCheck, dataCheck],
  attached: [attachedPeersCheck, parentCheck, attachedDataCheck],
} as const;

/**
 * Says why the node itself is not ready, if it isn't. A missing majority is left out: the assessment reports it for
 * the whole cluster, and healing must not wait for it.
 */
export function waitingOf(core: DataPlane): { readonly waiting?: string } {
  const failed = failuresIn(ownChecks(core, whyNotReady(core.state.now)));
  return failed.length === 0 ? {} : { waiting: failed.join('; ') };
}

/** Returns the command that `waitingOf` advises, if any. */
export function waitingCommandOf(core: DataPlane): string | undefined {
  return ownChecks(core, whyNotReady(core.state.now)).find(({ command }) => command)?.command;
}

function failuresIn(checks: readonly ReadinessCheck[]): readonly string[] {
  return checks.filter((check) => !check.ok).map(({ detail }) => detail);
}

function servingCheck({ state }: DataPlane): ReadinessCheck {
  const { successor, isDraining } = state.now;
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
function memberCheck({ state, cluster: { repair } }: DataPlane): ReadinessCheck {
  const { removal } = state.now;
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
function peersCheck(core: DataPlane, reasons: Reasons): ReadinessCheck {
  const { cluster, formation } = core;
  const doubt = reasons.includes('no-cluster') ? formation.doubt : undefined;
  if (doubt !== undefined) {
    const detail = peersLine(core, attachedSeedsOf(core)?.detail, doubt);
    return { name: 'peers', ok: false, detail, command: formation.doubtCommand };
  }
  const ok = !reasons.includes('bad-address');
  return { name: 'peers', ok, detail: peersLine(core, ok ? aloneLine(core) : cluster.addressWatch.problem) };
}

function attachedPeersCheck(core: DataPlane, reasons: Reasons): ReadinessCheck {
  return { name: 'peers', ok: !reasons.includes('no-cluster'), detail: peersLine(core, aloneLine(core)) };
}

function peersLine({ cluster }: DataPlane, ...details: readonly (string | undefined)[]): string {
  return [`${cluster.members.live().length} live`, ...details].filter((detail) => detail !== undefined).join('; ');
}

function aloneLine({ formation: { alone } }: DataPlane): string | undefined {
  return alone && `this node is alone: ${alone.detail}`;
}

function childrenCheck({ tree }: DataPlane): ReadinessCheck {
  return { name: 'tree', ok: true, detail: `member, ${tree.substrate.children.length} attached` };
}

/** Passes even if the parent is missing or cut off, because the node serves its own data and queues its writes. */
function parentCheck({ self, formation, tree }: DataPlane, reasons: Reasons): ReadinessCheck {
  const { parent, state, isParentCutOff } = tree.transient.status;
  if (reasons.includes('bad-address')) {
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

function dataCheck({ cluster: { repair, listChanger } }: DataPlane, reasons: Reasons): ReadinessCheck {
  const failed = (detail: string): ReadinessCheck => ({ name: 'data', ok: false, detail });
  const { catchUpWait: wait, unheld } = repair;
  const line = repairLine(repair.status);
  if (reasons.includes('catching-up'))
    return failed(wait ? `${line}; ${leftLine(wait)}` : 'looking for the cluster that this node belongs to');
  if (reasons.includes('no-room')) {
    const values = unheld === 1 ? '1 value does' : `${unheld} values do`;
    return failed(`${values} not fit in storage: give the node more memory or raise --max-storage-mb`);
  }
  return reasons.includes('becoming-voter')
    ? { name: 'data', ok: false, ...joiningWords(line, listChanger) }
    : { name: 'data', ok: true, detail: line };
}

function attachedDataCheck({ tree }: DataPlane, reasons: Reasons): ReadinessCheck {
  const { parent, repair } = tree.transient.status;
  const ok = !reasons.includes('catching-up');
  return { name: 'data', ok, detail: ok || parent ? repairLine(repair) : 'looking for a node to attach to' };
}

function joiningWords(
  repair: string,
  { awaited, list }: Pick<ListChanger, 'awaited' | 'list'>,
): Pick<ReadinessCheck, 'detail' | 'command'> {
  if (awaited.length === 0) return { detail: `${repair}; becoming a voter` };
  const [are, them] = awaited.length === 1 ? ['is', 'it'] : ['are', 'them'];
  const command = list === undefined ? 'repram-node nodes rm --dead' : 'repram-node begin';
  const rest =
    list === undefined
      ? `may know a voter list that this node lacks: restart ${them}, or remove ${them} with "${command}"`
      : `may have values that no running node has: start ${them}, or run "${command}" to go on without ${them}. ` +
        'If somebody holds a lock from before, that may grant it twice';
  return { detail: `${listed(awaited)} ${are} down, and ${rest}`, command };
}

function leftLine({ members, givesUpMs }: CatchUpWait): string {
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
