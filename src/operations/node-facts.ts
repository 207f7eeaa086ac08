// What a node knows about the others, and the counts that `assessment` and `advice` derive from that.

import { groupBy } from '../basics/group-by.js';
import { majorityOf } from '../basics/majority.js';
import type { VotersReport } from '../consensus/list/voter-status.js';
import type { Blocked } from '../consensus/memory/blocks.js';
import { isUpstream, type Member, type MemberState } from '../gossip/peers/member.js';
import { quorumSize } from '../gossip/peers/quorum.js';
import type { Counted } from '../gossip/peers/voter-table.js';
import { PREVIOUS_PROTOCOL } from '../wire/protocol.js';
import type { ClusterForOperations } from './cluster-for-operations.js';
import type { Outlook } from './expiries.js';
import type { RejectedFile } from './rejected-files.js';

/** The part of a node's report that the core reads. `REPORT_FIELDS` in `api/status/own-report` declares the report. */
export interface Problems extends Outlook {
  /** Where the node was asked. Absent in the assessing node's own report. */
  readonly url?: string;
  readonly waiting?: string;
  readonly waiting_command?: string;
  readonly stalled?: string;
  readonly full?: boolean;
  readonly contents?: string;
  readonly unwritable?: boolean;
  readonly lagging?: boolean;
  readonly weak?: boolean;
  readonly blocked?: Blocked | undefined;
  readonly rejected?: readonly RejectedFile[];
  readonly slots?: { readonly used: number; readonly free: number };
  readonly root_list?: RootListReport;
}

/** See `root_list` in `REPORT_FIELDS`. */
export interface RootListReport {
  readonly expires: number;
  readonly hash: number;
  readonly dropped?: readonly string[] | undefined;
  readonly missing?: readonly string[] | undefined;
  readonly unlisted_voters?: readonly string[] | undefined;
  readonly children_behind?: readonly string[] | undefined;
  readonly unreached?: readonly string[] | undefined;
}

export type Healing = 'under way' | 'paused' | 'stuck';

/** What the assessment needs to know about one node. */
export interface NodeFacts {
  readonly id: string;
  readonly isSelf: boolean;
  readonly enclave: string;
  readonly zone?: string | undefined;
  readonly state: MemberState;
  /** Set if the node's copies don't count towards a quorum. A learner still counts towards the enclave's size. */
  readonly uncounted?: 'unverified' | 'learner' | 'non-voting';
  readonly isVoter?: true;
  /** Set on a root of a public network. The other nodes of such a network are volunteers. */
  readonly isRoot?: true;
  /**
   * A node of 0.10.0 reports its root list only while that list names it. This is that list's expiry, or 0 for a root
   * that doesn't know yet that it is one.
   */
  readonly release010ListS?: number;
  /** Upstream nodes hold copies, but don't vote or answer quorum reads. */
  readonly isUpstream?: boolean;
  /** Set on a missing manager that its group should replace. */
  readonly healing?: Healing;
  /** Set for the assessing node, if it hasn't joined. Its own copy is then no quorum. */
  readonly needsPeer?: true;
  /** Set for the assessing node, if it knows a voter list. */
  readonly rules?: ListRules;
  /** What the node reported about itself. */
  readonly answer?: (Problems & { readonly voters?: Omit<VotersReport, 'list'> }) | undefined;
}

/** What needs a majority of the voter list. Locks always do. */
export interface ListRules {
  /** The length of the list. It may name voters that are no longer members of the enclave. */
  readonly seats: number;
  /** False with a low `--replication`, or if `isMixed`. Applies to quorum reads too. */
  readonly writesNeedVoters: boolean;
  /** See `VoterTable.isMixed`. A removal then needs a majority of the replicas instead. */
  readonly isMixed: boolean;
  /** The copies that a write needs in any case. If unknown, they follow from the number of replicas. */
  readonly copies: number | undefined;
}

export interface VoterCount {
  readonly total: number;
  readonly live: number;
  readonly needed: number;
}

export interface EnclaveCount {
  readonly name: string;
  /** Includes dead replicas. */
  readonly replicas: number;
  /** The live replicas, or the live voters if they are too few. */
  readonly live: number;
  /** The number of copies that a write needs. */
  readonly quorum: number;
}

export function quorumFactsOf(
  member: Member,
): Pick<NodeFacts, 'uncounted' | 'isRoot' | 'isUpstream' | 'release010ListS'> {
  const { verified, extension, isNonVoting } = member;
  const asReplica = verified ? extension?.learner && 'learner' : 'unverified';
  const uncounted = isNonVoting ? 'non-voting' : asReplica;
  const listS = extension?.rootListS ?? (member.isRoot ? 0 : undefined);
  return {
    ...(uncounted && { uncounted }),
    ...(member.isRoot && { isRoot: true }),
    ...(isUpstream(member) && { isUpstream: true }),
    ...(member.protocol === PREVIOUS_PROTOCOL && listS !== undefined && { release010ListS: listS }),
  };
}

/**
 * Marks the voters. This node doesn't know the lists of other enclaves. In a small enclave every replica votes, unless its
 * nodes report a shorter list.
 *
 * @param nodes must include this node
 */
export function withVoters<Facts extends NodeFacts>(
  nodes: readonly Facts[],
  { voterTable, quorums }: Pick<ClusterForOperations, 'voterTable' | 'quorums'>,
): readonly Facts[] {
  const self = nodes.find(({ isSelf }) => isSelf);
  const listed = voterTable.list?.voters;
  const idOf = (node: Counted) => (node === 'self' ? self : node)?.id;
  const replicasByEnclave = voterTable.replicasByEnclave();
  const idsIn = (enclave: string, own: readonly NodeFacts[]): readonly (string | undefined)[] => {
    if (enclave === self?.enclave) {
      if (listed) return voterTable.nodesOf(listed).map((node, at) => idOf(node) ?? listed[at]?.id);
      return quorums.writesNeedVoters ? voterTable.replicasIn(enclave).map(idOf) : [];
    }
    const replicas = replicasByEnclave.get(enclave) ?? [];
    const isShorter = reportsIn(own).some(({ seats }) => seats > 0 && seats < replicas.length);
    return quorums.needsMostOf(replicas) && !isShorter ? replicas.map(idOf) : [];
  };
  const ids = new Map([...byEnclave(nodes)].map(([name, own]) => [name, new Set(idsIn(name, own))]));
  const rules: ListRules | undefined = listed && {
    seats: listed.length,
    writesNeedVoters: quorums.writesNeedVoters,
    isMixed: voterTable.isMixed,
    copies: quorums.copies,
  };
  const { rootsByList } = voterTable;
  return nodes.map((node) => ({
    ...node,
    ...(rootsByList.includes(node.id) && { isRoot: true }),
    ...(ids.get(node.enclave)?.has(node.id) && { isVoter: true }),
    ...(node.isSelf && rules && { rules }),
  }));
}

/** Anyone can add enclaves to a public network, so a search of all nodes for each enclave could stall this node. */
export function byEnclave<Facts extends Pick<NodeFacts, 'enclave'>>(
  nodes: readonly Facts[],
): ReadonlyMap<string, readonly Facts[]> {
  return groupBy(nodes, ({ enclave }) => enclave);
}

/** Marks the missing managers that their groups should replace. */
export function withHealing<Facts extends NodeFacts>(
  nodes: readonly Facts[],
  groups: { healingOf(nodeId: string): Healing | undefined },
): readonly Facts[] {
  return nodes.map((node) => {
    const healing = isMissing(node) && groups.healingOf(node.id);
    return healing ? { ...node, healing } : node;
  });
}

/**
 * Counts the replicas of each enclave, in the order of `nodes`. Enclaves without replicas are left out, except for a
 * non-voting node's own.
 */
export function enclavesOf(nodes: readonly NodeFacts[], replication: number): readonly EnclaveCount[] {
  const isListed = (node: NodeFacts) =>
    isReplica(node) || node.isVoter || (node.isSelf && node.uncounted === 'non-voting');
  const names = new Set(nodes.filter(isListed).map(({ enclave }) => enclave));
  const groups = byEnclave(nodes);
  return [...names].map((name) => {
    const own = groups.get(name) ?? [];
    const voters = votersForWrites(own);
    const replicas = own.filter((node) => isReplica(node) || (voters && node.isVoter));
    const live = replicas.filter(isUp).length;
    const copies = rulesIn(own)?.copies ?? quorumSize(replicas.length, replication);
    const least = replicas.some(({ needsPeer }) => needsPeer) ? 2 : 1;
    const quorum = Math.max(voters?.needed ?? 0, copies, least);
    return {
      name,
      replicas: replicas.length,
      live: voters && voters.live < voters.needed ? voters.live : live,
      quorum,
    };
  });
}

/** Counts the voters among the nodes of one enclave. Returns `undefined` if they are unknown. */
export function votersIn(enclave: readonly NodeFacts[]): VoterCount | undefined {
  const voters = enclave.filter(({ isVoter }) => isVoter);
  const total = rulesIn(enclave)?.seats ?? voters.length;
  return total === 0 ? undefined : { total, live: voters.filter(isUp).length, needed: majorityOf(total) };
}

/** Whether `nodes rm --dead` removes the node. A voter that has left still counts while it is on the list. */
export function isMissing({
  state,
  isVoter,
}: {
  readonly state: string;
  readonly isVoter?: boolean | undefined;
}): boolean {
  return state === 'dead' || (state === 'left' && isVoter === true);
}

export function rulesIn(enclave: readonly NodeFacts[]): ListRules | undefined {
  return enclave.find(({ isSelf }) => isSelf)?.rules;
}

export function votersForWrites(enclave: readonly NodeFacts[]): VoterCount | undefined {
  return rulesIn(enclave)?.writesNeedVoters === false ? undefined : votersIn(enclave);
}

/** If this node doesn't know an enclave's voters, it relies on the reports of that enclave's nodes. */
export function lacksVoters(enclave: readonly NodeFacts[]): boolean {
  const voters = votersIn(enclave);
  if (voters !== undefined) return voters.live < voters.needed;
  const reports = reportsIn(enclave);
  return reports.length > 0 && reports.every(({ seats, running }) => seats > 0 && running.length < majorityOf(seats));
}

function reportsIn(enclave: readonly NodeFacts[]): readonly Omit<VotersReport, 'list'>[] {
  return enclave.flatMap((node) => (isUp(node) && node.answer?.voters) || []);
}

/** Whether the node runs and is on the list, but can't vote. A wait for old claims is reported separately. */
export function isUnable({ id, state, answer }: NodeFacts): boolean {
  const { voters, blocked } = answer ?? {};
  return state === 'alive' && voters?.canVote === false && voters.running.includes(id) && blocked === undefined;
}

export function isReplica({ state, uncounted, isSelf }: NodeFacts): boolean {
  if (uncounted === 'unverified' || uncounted === 'non-voting') return false;
  return !(state === 'left' || (state === 'removed' && !isSelf));
}

export function isUp({ state, uncounted }: NodeFacts): boolean {
  return state === 'alive' && uncounted === undefined;
}

export function nameOf(self: NodeFacts | undefined): string {
  return self?.id ?? 'this node';
}

/** Returns the node that waits longest for old claims. A wait for all keys is worse than one for a few. */
export function mostBlocked(nodes: readonly NodeFacts[]): NodeFacts | undefined {
  const isForAll = ({ answer }: NodeFacts): number => Number(answer?.blocked?.keys === undefined);
  const secondsOf = ({ answer }: NodeFacts): number => answer?.blocked?.seconds ?? 0;
  const knowsWhy = ({ answer }: NodeFacts): number =>
    Number(!!(answer?.blocked?.missing?.length || answer?.blocked?.lost));
  return reporting(nodes, 'blocked').toSorted(
    (a, b) => isForAll(b) - isForAll(a) || knowsWhy(b) - knowsWhy(a) || secondsOf(b) - secondsOf(a),
  )[0];
}

export function reporting(nodes: readonly NodeFacts[], problem: keyof Problems): readonly NodeFacts[] {
  return nodes.filter(({ state, answer }) => state === 'alive' && answer?.[problem]);
}

export function upstreamIn(nodes: readonly NodeFacts[], name: string): readonly string[] {
  return nodes.filter((node) => node.isUpstream && node.enclave === name && isUp(node)).map(({ id }) => id);
}
