import { groupBy } from '../basics/group-by.js';
import { holdsForMajority, majorityOf } from '../basics/majority.js';
import { commandLine, type Notice } from '../basics/notice.js';
import { listed, naming } from '../basics/text.js';
import type { VotersReport } from '../consensus/list/voter-status.js';
import { BEGIN_ADVICE, type Blocked, beginAdvice, blockedText } from '../consensus/memory/blocks.js';
import { STALLING_ADVICE } from '../gossip/peers/loop-lag.js';
import { isUpstream, type Member, type MemberState } from '../gossip/peers/member.js';
import { quorumSize, readQuorumSize } from '../gossip/peers/quorum.js';
import type { Counted } from '../gossip/peers/voter-table.js';
import { PREVIOUS_PROTOCOL } from '../wire/protocol.js';
import type { ClusterForOperations } from './cluster-for-operations.js';
import type { Outlook } from './expiries.js';

import type { RejectedFile } from './rejected-files.js';

export const ASSESSMENT_STATES = ['healthy', 'degraded', 'no quorum', 'stalled', 'not ready', 'removed'] as const;
export const PROBLEM_KINDS = [
  'no parent',
  'majority lost',
  'blocked',
  'roots',
  'healing',
  'down',
  'full',
  'stalling',
] as const;
export type ProblemKind = (typeof PROBLEM_KINDS)[number];

const BEGIN = 'repram-node begin';
const PLAN = 'repram-node group plan';
/** Another node chooses the command that it advises, so it must have nothing that a shell would interpret. */
const PLAIN_COMMAND = /^repram-node [\w :-]{1,100}$/;

/** The calls that need a majority of the voters. */
export const VOTED_CALLS = ['locks', 'counters', 'queues', 'deletes', 'conditional writes'] as const;
const QUORUM_READS = 'quorum reads';

const STALLING = 'stalling repeatedly';
const UNABLE = 'on the voter list, but unable to vote';

/** How well the cluster works, as seen from one node. `status`, `next` and the status page all show it. */
export interface Assessment {
  /** `stalled`, `not ready` and `removed` describe the assessing node. The other states describe its cluster. */
  readonly state: (typeof ASSESSMENT_STATES)[number];
  /** What is wrong and what still works, in one line. */
  readonly detail: string;
  /** What to do about it. */
  readonly advice?: string;
  /** The most urgent problem. Absent if no kind fits, or if `state` describes the assessing node. */
  readonly problem?: ProblemKind;
  /** The worst wait for old claims that a node reports. */
  readonly blocked?: Blocked;
}

/** An assessment, and the parts of its advice. */
export interface AdvisedAssessment extends Assessment {
  readonly tips?: readonly Notice[];
}

/** A warning about some nodes. It is separate from `Assessment`, because calls still work. */
export interface NodesWarning {
  readonly detail: string;
  readonly nodes: readonly string[];
}

type Tip = Omit<Notice, 'level'> & Pick<Assessment, 'problem'>;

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

/** A transient's link to its parent. A transient doesn't track the other nodes. */
export interface ParentFacts {
  readonly parent: string | undefined;
  readonly isCutOff: boolean;
  /** Why the last candidate rejected it. */
  readonly objection?: string | undefined;
  /** What the members of its enclave have reported. */
  readonly members?: readonly NodeFacts[];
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
 * Assesses the cluster. The node's own problems come first, because its view of the others may then be wrong.
 *
 * @param known all known nodes, including the assessing node
 * @param attachment pass this if the assessing node is a transient
 */
export function assess(known: readonly NodeFacts[], replication: number, attachment?: ParentFacts): AdvisedAssessment {
  const nodes = relevantNodes(known, replication);
  const self = nodes.find(({ isSelf }) => isSelf);
  const own = self && ownProblem(self);
  if (own !== undefined) return own;
  const link = attachment && assessAttachment(attachment, self);
  const problems = problemsOf(nodes);
  if (link !== undefined && (link.state !== 'healthy' || problems.length === 0)) return link;
  const enclaves = enclavesOf(nodes, replication);
  const home = enclaves.find(({ name }) => name === self?.enclave);
  const blocked = mostBlocked(nodes)?.answer?.blocked;
  const rest = { ...adviceOn(nodes, home, replication), ...(blocked && { blocked }) };
  const failing = home === undefined ? '' : failingCalls(nodes, home, replication);
  if (home !== undefined && home.live < home.quorum) {
    const result = `writes return 202${failing && `, and ${failing} fail`}${onDefaultCalls(self)}`;
    return { state: 'no quorum', detail: [...problems, result].join('; '), ...rest };
  }
  if (problems.length === 0 && failing === '') return { state: 'healthy', detail: allUp(known) };
  const others = enclaves.filter((enclave) => enclave !== home);
  return { state: 'degraded', detail: [...problems, whatWorks(nodes, failing, others)].join('; '), ...rest };
}

/** Raw HTTP goes on without a majority, but the clients only do so on a weak node. */
function onDefaultCalls(self: NodeFacts | undefined): string {
  return self?.answer?.weak ? '' : "; the clients' default reads and writes fail";
}

function adviceOn(
  nodes: readonly NodeFacts[],
  home: EnclaveCount | undefined,
  replication: number,
): Pick<AdvisedAssessment, 'advice' | 'tips' | 'problem'> {
  const self = nodes.find(({ isSelf }) => isSelf);
  const roots = adviceOnRoots(nodes, self);
  const main = roots ? [roots] : (adviceOnHealing(nodes) ?? [adviceOnMissing(nodes)]);
  const urgent = main.at(-1)?.problem;
  const begin = adviceOnBlocked(nodes, self);
  const problem = begin && urgent !== 'majority lost' ? 'blocked' : (urgent ?? symptomOf(nodes, self));
  const upstream = home && adviceOnUpstream(nodes, home, replication);
  const tips = [...main, upstream, adviceOnWaiting(nodes), adviceOnStorage(nodes), ...adviceOnMachines(nodes), begin];
  return { ...advising(tips), ...(problem && { problem }) };
}

function advising(found: readonly (Tip | undefined)[]): Pick<AdvisedAssessment, 'advice' | 'tips'> {
  const tips = found.filter((tip) => tip !== undefined).map(({ problem: _, ...tip }) => ({ ...tip, level: 'advice' }));
  return tips.length === 0 ? {} : { advice: tips.map(({ message }) => message).join('; '), tips };
}

/** Advises a command on a node. `words` gets the quoted command, with the node's URL unless it is the assessing node. */
function tipFor(node: NodeFacts | undefined, code: string, command: string, words: (quoted: string) => string): Tip {
  const url = node?.answer?.url;
  return { code, message: words(`"${commandLine(command, url)}"`), command, ...(url && { url }) };
}

/** Returns the nodes that the cluster's health depends on. Without a root list, those are all nodes. */
export function relevantNodes<Facts extends NodeFacts>(nodes: readonly Facts[], replication: number): readonly Facts[] {
  return withoutDeparted(withoutBystanders(nodes), replication);
}

/**
 * Leaves out the volunteers that the assessing node doesn't depend on, because they may report anything. Those are the
 * non-voting ones and, on a root, those of other enclaves.
 */
export function withoutBystanders<Facts extends NodeFacts>(nodes: readonly Facts[]): readonly Facts[] {
  const self = nodes.find(({ isSelf }) => isSelf);
  const isBystander = ({ uncounted, enclave }: NodeFacts): boolean =>
    uncounted === 'non-voting' || (self?.isRoot === true && enclave !== self.enclave);
  return nodes.filter((node) => node.isSelf || node.isRoot || !isBystander(node));
}

/**
 * Leaves out the volunteers that have departed, because that is normal on a public network. They stay if a running node
 * of their enclave needs them.
 */
function withoutDeparted<Facts extends NodeFacts>(nodes: readonly Facts[], replication: number): readonly Facts[] {
  if (!nodes.some((node) => node.isRoot)) return nodes;
  const home = nodes.find(({ isSelf }) => isSelf)?.enclave;
  const enclaves = enclavesOf(nodes, replication);
  const own = enclaves.find(({ name }) => name === home);
  const others = enclaves.filter((enclave) => enclave !== own);
  const needy = new Set(lostEnclaves(nodes, others));
  if (own && (own.live < own.quorum || failingCalls(nodes, own, replication) !== '')) needy.add(own.name);
  const running = new Set(nodes.filter(isUp).map(({ enclave }) => enclave));
  const isNeeded = ({ enclave, isVoter }: NodeFacts): boolean =>
    running.has(enclave) && (isVoter || needy.has(enclave));
  return nodes.filter((node) => node.isSelf || node.isRoot || node.state === 'alive' || isNeeded(node));
}

/** Says what would be lost if the assessing node stopped gracefully now. Returns `undefined` if stopping is harmless. */
export function stopWarning(nodes: readonly NodeFacts[], replication: number): string | undefined {
  const self = nodes.find(({ isSelf }) => isSelf);
  if (self === undefined || self.state !== 'alive' || self.uncounted !== undefined) return undefined;
  const peers = nodes.filter(({ isSelf, enclave }) => !isSelf && enclave === self.enclave);
  const others = peers.filter(({ uncounted }) => uncounted !== 'non-voting');
  if (!others.some(isUp) && peers.some(({ state, uncounted }) => state === 'alive' && uncounted === 'non-voting'))
    return 'no other root in its enclave is up, so only volunteers will have its values';
  const after = afterStop(self, others);
  const [left] = enclavesOf(after, replication);
  if (left === undefined) return 'it is the only node in its enclave, so its values will be lost';
  const because = (result: string): string => [...problemsOf(others), result].join('; ');
  if (!others.some(isUp)) return because('no other node in its enclave is up, so its values may be lost');
  if (others.filter(isUp).every(({ isUpstream }) => isUpstream))
    return because('only upstream nodes will be left, so its locks, tasks and keys with a slash will be lost');
  if (left.live < left.quorum && self.rules?.isMixed === false && votersIn(after)?.total === 1) {
    return because('one node will be left, so writes will have a single copy, or return 202 if you set --replication');
  }
  if (left.live < left.quorum) return because('no quorum will be left, so writes will return 202');
  const failing = failingCalls(after, left, replication);
  return failing === '' ? undefined : because(`too few nodes will be left for ${failing}`);
}

/** A majority of the voters takes a stopping voter off the list, and keeps the running nodes in the majority. */
function afterStop(self: NodeFacts, others: readonly NodeFacts[]): readonly NodeFacts[] {
  const { isVoter, rules, ...stopped } = { ...self, state: 'left' as const };
  if (rules === undefined) return others;
  if (!isVoter || lacksVoters([self, ...others])) return [{ ...stopped, rules }, ...others];
  const votes = (node: NodeFacts): boolean => isUp(node) && !node.isUpstream;
  const next = others.map(({ isVoter: _, ...node }): NodeFacts => (votes(node) ? { ...node, isVoter: true } : node));
  return [{ ...stopped, rules: { ...rules, copies: undefined, seats: others.filter(votes).length } }, ...next];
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

function rulesIn(enclave: readonly NodeFacts[]): ListRules | undefined {
  return enclave.find(({ isSelf }) => isSelf)?.rules;
}

function votersForWrites(enclave: readonly NodeFacts[]): VoterCount | undefined {
  return rulesIn(enclave)?.writesNeedVoters === false ? undefined : votersIn(enclave);
}

/** Returns the names of the enclaves that lack a quorum or most of their voters. */
function lostEnclaves(nodes: readonly NodeFacts[], enclaves: readonly EnclaveCount[]): readonly string[] {
  const groups = byEnclave(nodes);
  return enclaves
    .filter(({ name, live, quorum }) => live < quorum || lacksVoters(groups.get(name) ?? []))
    .map(({ name }) => name);
}

/** If this node doesn't know an enclave's voters, it relies on the reports of that enclave's nodes. */
function lacksVoters(enclave: readonly NodeFacts[]): boolean {
  const voters = votersIn(enclave);
  if (voters !== undefined) return voters.live < voters.needed;
  const reports = reportsIn(enclave);
  return reports.length > 0 && reports.every(({ seats, running }) => seats > 0 && running.length < majorityOf(seats));
}

function reportsIn(enclave: readonly NodeFacts[]): readonly Omit<VotersReport, 'list'>[] {
  return enclave.flatMap((node) => (isUp(node) && node.answer?.voters) || []);
}

/** Whether the node runs and is on the list, but can't vote. A wait for old claims is reported separately. */
function isUnable({ id, state, answer }: NodeFacts): boolean {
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

function ownProblem({ id, state, answer }: NodeFacts): Assessment | undefined {
  const { stalled, waiting } = answer ?? {};
  if (state === 'removed') return { state, detail: `${id} serves no clients: ${waiting ?? 'it was removed'}` };
  if (stalled !== undefined) return { state: 'stalled', detail: `${id} cannot replicate: ${naming(id, stalled)}` };
  if (waiting !== undefined) return { state: 'not ready', detail: `${id} reports: ${naming(id, waiting)}` };
  return undefined;
}

function assessAttachment(
  { parent, isCutOff, objection, members = [] }: ParentFacts,
  self: NodeFacts | undefined,
): AdvisedAssessment {
  const id = nameOf(self);
  const failing = `${callsText([...VOTED_CALLS, QUORUM_READS])} fail${onDefaultCalls(self)}`;
  if (parent === undefined) {
    const usual = `check the network; if its seeds are gone for good, restart ${id} with other seeds`;
    const message = objection === undefined ? usual : naming(id, objection);
    return {
      state: 'no quorum',
      detail: `${id} has no parent, and queues writes until it finds one; ${failing}`,
      ...advising([{ code: 'no_parent', message }]),
      problem: 'no parent',
    };
  }
  if (!isCutOff)
    return assessVoting(parent, members) ?? { state: 'healthy', detail: `writes to ${id} go through ${parent}` };
  const detail = `${id}'s parent, ${parent}, is cut off from the majority, so values may be out of date; ${failing}`;
  return { state: 'degraded', detail, problem: 'no parent' };
}

function nameOf(self: NodeFacts | undefined): string {
  return self?.id ?? 'this node';
}

/** Returns what delays or blocks a transient's calls, if anything. Only a member can act on it. */
function assessVoting(parent: string, members: readonly NodeFacts[]): AdvisedAssessment | undefined {
  const stalling = reporting(members, 'lagging').filter(({ id }) => id === parent);
  const waiting = reporting(members, 'waiting').filter(({ id }) => id === parent);
  const problems = [
    ...blockedClause(members),
    ...clause(waiting, 'not ready', waiting[0]?.answer?.waiting),
    ...clause(stalling, STALLING),
    ...clause(members.filter(isUnable), UNABLE),
  ];
  if (problems.length === 0) return undefined;
  const blocked = mostBlocked(members)?.answer?.blocked;
  const member = members.find(({ id }) => id === parent);
  const tip = statusTip(member, 'ask_member', `the status of a member, such as ${parent}, says what to do`);
  return { state: 'degraded', detail: problems.join('; '), ...advising([tip]), ...(blocked && { blocked }) };
}

/**
 * A block comes first, because users feel it. Stalls come before missing nodes, because a path that drops large packets
 * also makes nodes look as if they weren't answering.
 */
function problemsOf(nodes: readonly NodeFacts[]): readonly string[] {
  const inState = (...states: readonly MemberState[]) => nodes.filter(({ state }) => states.includes(state));
  const stalled = inState('alive', 'suspect').filter(({ answer }) => answer?.stalled !== undefined);
  const waiting = reporting(nodes, 'waiting');
  return [
    ...blockedClause(nodes),
    ...clause(stalled, 'unable to replicate', stalled[0]?.answer?.stalled),
    ...clause(inState('dead'), 'down'),
    ...clause(
      inState('left').filter(({ isVoter }) => isVoter),
      'stopped, but still on the voter list',
    ),
    ...clause(inState('suspect'), 'not answering'),
    ...clause(reporting(nodes, 'lagging'), STALLING),
    ...clause(waiting, 'not ready', waiting[0]?.answer?.waiting),
    ...clause(
      nodes.filter((node) => isUnable(node) && !node.answer?.waiting),
      UNABLE,
    ),
    ...clause(reporting(nodes, 'full'), 'out of storage'),
    ...clause(reporting(nodes, 'unwritable'), 'unable to save votes to disk'),
  ];
}

function symptomOf(nodes: readonly NodeFacts[], self: NodeFacts | undefined): ProblemKind | undefined {
  const suspects = nodes.filter(({ state }) => state === 'suspect');
  if (suspects.length > 0) return suspects.some((node) => isUpToRoots(node, self)) ? 'roots' : 'down';
  if (reporting(nodes, 'full').length > 0) return 'full';
  return reporting(nodes, 'lagging').length > 0 ? 'stalling' : undefined;
}

/** Returns the node that waits longest for old claims. A wait for all keys is worse than one for a few. */
function mostBlocked(nodes: readonly NodeFacts[]): NodeFacts | undefined {
  const isForAll = ({ answer }: NodeFacts): number => Number(answer?.blocked?.keys === undefined);
  const secondsOf = ({ answer }: NodeFacts): number => answer?.blocked?.seconds ?? 0;
  const knowsWhy = ({ answer }: NodeFacts): number =>
    Number(!!(answer?.blocked?.missing?.length || answer?.blocked?.lost));
  return reporting(nodes, 'blocked').toSorted(
    (a, b) => isForAll(b) - isForAll(a) || knowsWhy(b) - knowsWhy(a) || secondsOf(b) - secondsOf(a),
  )[0];
}

function blockedClause(nodes: readonly NodeFacts[]): readonly string[] {
  const { enclave, answer } = mostBlocked(nodes) ?? {};
  const where = nodes.some((node) => node.enclave !== enclave) ? `in enclave ${enclave}, ` : '';
  return answer?.blocked === undefined ? [] : [where + blockedText(answer.blocked)];
}

function reporting(nodes: readonly NodeFacts[], problem: keyof Problems): readonly NodeFacts[] {
  return nodes.filter(({ state, answer }) => state === 'alive' && answer?.[problem]);
}

/** @param reason the first node's reason */
function clause(nodes: readonly NodeFacts[], condition: string, reason?: string): readonly string[] {
  const [first] = nodes;
  if (first === undefined) return [];
  const why = reason === undefined ? undefined : naming(first.id, reason);
  if (nodes.length === 1) return [`${first.id} is ${condition}${why === undefined ? '' : ` (${why})`}`];
  const ids = nodes.map(({ id }) => id);
  return [`${listed(ids)} are ${condition}${why === undefined ? '' : ` (${first.id}: ${why})`}`];
}

function whatWorks(nodes: readonly NodeFacts[], failing: string, otherEnclaves: readonly EnclaveCount[]): string {
  const lost = lostEnclaves(nodes, otherEnclaves);
  const except = lost.length === 0 ? '' : ` outside ${lost.length === 1 ? 'enclave' : 'enclaves'} ${listed(lost)}`;
  if (reporting(nodes, 'full').length > 0) return `writes may return 507${failing && `, and ${failing} fail`}`;
  if (failing !== '') return `plain writes still work${except}, but ${failing} fail`;
  if (reporting(nodes, 'blocked').length > 0) return `plain writes and reads still work${except}`;
  const canVote = reporting(nodes, 'unwritable').length === 0;
  return canVote ? `writes still work${except}` : `plain writes still work${except}, but locks may fail`;
}

/** Names the calls that fail. Returns an empty text if all calls work. */
function failingCalls(
  nodes: readonly NodeFacts[],
  { name, live, replicas }: EnclaveCount,
  replication: number,
): string {
  const own = nodes.filter(({ enclave }) => enclave === name);
  const able = own.map((node): NodeFacts => (isUnable(node) ? { ...node, uncounted: 'learner' } : node));
  const canLock = !lacksVoters(able);
  const canRead = votersForWrites(own)
    ? canLock
    : live - upstreamIn(nodes, name).length >= readQuorumSize(replicas, replication);
  return callsText([...(canLock ? [] : VOTED_CALLS), ...(canRead ? [] : [QUORUM_READS])]);
}

export function callsText(calls: readonly string[]): string {
  return listed(calls, calls.length);
}

function adviceOnUnable(nodes: readonly NodeFacts[]): Tip | undefined {
  const unable = nodes.find((node) => isUnable(node) && node.answer?.waiting === undefined);
  if (unable === undefined) return undefined;
  const check = `if this takes too long, check the status of ${unable.id}`;
  return statusTip(unable, 'new_voter', `a new voter must first copy the previous voters' data; ${check}`);
}

function statusTip(node: NodeFacts | undefined, code: string, message: string): Tip {
  if (node?.answer?.url === undefined) return { code, message };
  return tipFor(node, code, 'repram-node status', (command) => `${message} (${command})`);
}

/** The assessment quotes why another node isn't ready. A command in that quote must not go to the assessing node. */
function adviceOnWaiting(nodes: readonly NodeFacts[]): Tip | undefined {
  const [node] = reporting(nodes, 'waiting');
  const { url, waiting_command: command = '' } = node?.answer ?? {};
  if (node === undefined || url === undefined || !PLAIN_COMMAND.test(command)) return undefined;
  return tipFor(
    node,
    'waiting',
    command,
    (quoted) => `if you follow the advice of ${node.id}, run it there: ${quoted}`,
  );
}

function upstreamIn(nodes: readonly NodeFacts[], name: string): readonly string[] {
  return nodes.filter((node) => node.isUpstream && node.enclave === name && isUp(node)).map(({ id }) => id);
}

function adviceOnUpstream(nodes: readonly NodeFacts[], home: EnclaveCount, replication: number): Tip | undefined {
  if (votersForWrites(nodes.filter(({ enclave }) => enclave === home.name)) !== undefined) return undefined;
  const upstream = upstreamIn(nodes, home.name);
  const areTooMany = home.replicas - upstream.length < readQuorumSize(home.replicas, replication);
  const message = `if you need quorum reads, replace the upstream nodes: ${listed(upstream)}`;
  return areTooMany ? { code: 'older_nodes', message } : undefined;
}

function adviceOnMachines(nodes: readonly NodeFacts[]): readonly (Tip | undefined)[] {
  const [lagging] = reporting(nodes, 'lagging');
  const [unwritable] = reporting(nodes, 'unwritable');
  const check = 'its log says whether the disk is full, broken or hung';
  return [
    lagging && { code: 'stalling', message: `${lagging.id} is short of CPU time: ${STALLING_ADVICE}` },
    unwritable && { code: 'disk', message: `check the disk of ${unwritable.id}; ${check}` },
  ];
}

function adviceOnStorage(nodes: readonly NodeFacts[]): Tip | undefined {
  const [full] = reporting(nodes, 'contents');
  if (full === undefined) return undefined;
  const rest = `or add memory and raise --max-storage-mb; ${full.id} uses ${full.answer?.contents}`;
  return tipFor(full, 'full', 'repram-node du', (du) => `store less (${du} shows the largest prefixes), ${rest}`);
}

/** Whether the assessing node is a volunteer, and only a root can do something about `node`. */
function isUpToRoots(node: NodeFacts, self: NodeFacts | undefined): boolean {
  if (self === undefined || self.isRoot) return false;
  return node.isRoot === true || (self.uncounted === 'non-voting' && node.enclave === self.enclave);
}

/** A volunteer that is offline sees the roots as dead, so it must never advise removing them. */
function adviceOnRoots(nodes: readonly NodeFacts[], self: NodeFacts | undefined): Tip | undefined {
  const theirs = nodes.filter((node) => isUpToRoots(node, self));
  if (theirs.length === 0) return undefined;
  if (!theirs.some(({ isRoot, state }) => isRoot && state === 'alive')) {
    const rest = 'if its network works, it needs no action and will catch up when they answer';
    return { code: 'roots', problem: 'roots', message: `${nameOf(self)} can't reach the roots; ${rest}` };
  }
  const isAmiss = theirs.some(isMissing) || (self?.uncounted === 'non-voting' && adviceOnStrayVoters(nodes));
  if (!isAmiss) return undefined;
  const own = nodes.filter((node) => isMissing(node) && !isUpToRoots(node, self)).map(({ id }) => id);
  const rest = own.length === 0 ? `${nameOf(self)} needs no action` : `only restart or remove ${listed(own)}`;
  return { code: 'roots', problem: 'roots', message: `the network's owner looks after the roots, so ${rest}` };
}

function adviceOnBlocked(nodes: readonly NodeFacts[], self: NodeFacts | undefined): Tip | undefined {
  const blocked = mostBlocked(nodes);
  if (blocked === undefined || isUpToRoots(blocked, self)) return undefined;
  const isBlockedHere = blocked.enclave === self?.enclave && self.answer?.blocked !== undefined;
  return tipFor(isBlockedHere ? undefined : blocked, 'blocked', BEGIN, beginAdvice);
}

/** A removal by hand would race with healing, so it is only advised if healing is stuck. */
function adviceOnHealing(nodes: readonly NodeFacts[]): readonly (Tip | undefined)[] | undefined {
  const missing = nodes.filter(isMissing);
  if (!missing.some(({ healing }) => healing)) return undefined;
  const replaced = missing.filter(({ healing }) => healing === 'under way').map(({ id }) => id);
  if (replaced.length === 0) {
    const state = missing.some(({ healing }) => healing === 'stuck') ? 'stuck' : 'paused';
    return [{ code: 'healing', message: `healing is ${state} (see "${PLAN}")`, command: PLAN }, adviceOnMissing(nodes)];
  }
  const others = missing.filter(({ healing }) => healing !== 'under way').map(({ id }) => id);
  const rest = others.length === 0 ? '' : `; restart ${listed(others)} yourself`;
  const message = `wait while healing replaces ${listed(replaced)}; "${PLAN}" shows the next step${rest}`;
  return [{ code: 'healing', problem: 'healing', message, command: PLAN }];
}

function adviceOnMissing(nodes: readonly NodeFacts[]): Tip | undefined {
  const missing = nodes.filter(isMissing);
  if (missing.length === 0) return adviceOnStrayVoters(nodes) ?? adviceOnUnable(nodes);
  const [subject, them, they] = missing.length === 1 ? ['node', 'it', 'it is'] : ['nodes', 'them', 'they are'];
  const command = 'repram-node nodes rm --dead';
  const restart = `restart the dead ${subject}, or remove ${them} with "${command}"`;
  if (!needsForce(nodes))
    return adviceOnNeededDisks(nodes) ?? { code: 'down', problem: 'down', message: restart, command };
  const self = nodes.find(({ isSelf }) => isSelf);
  const message =
    `restart the missing ${subject}, or check the network: ${nameOf(self)} may be cut off from ${them}. ` +
    `If ${they} gone for good, run "${command} --force". That may lose recent data, ` +
    `and if ${they} still running, a lock can be granted twice`;
  return { code: 'majority_lost', problem: 'majority lost', message, command: `${command} --force` };
}

/** Removing these nodes wouldn't end the block, because only their data directories know the old locks. */
function adviceOnNeededDisks(nodes: readonly NodeFacts[]): Tip | undefined {
  const needed = mostBlocked(nodes)?.answer?.blocked?.missing ?? [];
  const down = nodes.filter((node) => isMissing(node) && needed.includes(node.id)).map(({ id }) => id);
  if (down.length === 0) return undefined;
  const directories = down.length === 1 ? 'its data directory' : 'their data directories';
  return { code: 'down', problem: 'down', message: `start ${listed(down)} with ${directories}` };
}

/** Whether a missing node's enclave lacks the majority that an ordinary removal needs. */
function needsForce(nodes: readonly NodeFacts[]): boolean {
  const counted = nodes.filter((node) => isMissing(node) && (isReplica(node) || node.isVoter));
  const affected = new Set(counted.map(({ enclave }) => enclave));
  return [...byEnclave(nodes.filter(({ enclave }) => affected.has(enclave)))].some(([, own]) => {
    const replicas = own.filter((node) => isReplica(node) && node.uncounted === undefined);
    return lacksVoters(own) || !(rulesIn(own)?.isMixed === false || holdsForMajority(replicas, isUp));
  });
}

/** Voters that have restarted in another enclave are alive, so there is no dead node to remove. */
function adviceOnStrayVoters(nodes: readonly NodeFacts[]): Tip | undefined {
  const self = nodes.find(({ isSelf }) => isSelf);
  const known = nodes.filter(({ enclave, isVoter }) => isVoter && enclave === self?.enclave);
  if (self?.rules === undefined || known.length >= majorityOf(self.rules.seats)) return undefined;
  const message = `too many voters have left this enclave; ${BEGIN_ADVICE}`;
  return { code: 'voters_left', problem: 'blocked', message, command: BEGIN };
}

/** In a healthy cluster, only volunteers can be down. */
function allUp(nodes: readonly NodeFacts[]): string {
  const up = nodes.filter(({ state }) => state === 'alive').length;
  const absent = nodes.filter(({ state }) => state === 'dead' || state === 'suspect').length;
  if (absent > 0) {
    const volunteers = absent === 1 ? '1 missing volunteer is' : `${absent} missing volunteers are`;
    return `${up} ${up === 1 ? 'node is' : 'nodes are'} up; ${volunteers} not needed`;
  }
  if (up === 1) return 'the only node is up';
  return up === 2 ? 'both nodes are up' : `all ${up} nodes are up`;
}
