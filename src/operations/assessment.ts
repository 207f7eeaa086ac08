// Says what is wrong with the cluster, and which calls still work. `advice` adds what to do.

import type { Notice } from '../basics/notice.js';
import { listed, naming } from '../basics/text.js';
import { type Blocked, blockedText } from '../consensus/memory/blocks.js';
import type { MemberState } from '../gossip/peers/member.js';
import { readQuorumSize } from '../gossip/peers/quorum.js';
import { adviceOn, advising, type ProblemKind, statusTip } from './advice.js';
import {
  byEnclave,
  type EnclaveCount,
  enclavesOf,
  isUnable,
  isUp,
  lacksVoters,
  mostBlocked,
  type NodeFacts,
  nameOf,
  reporting,
  upstreamIn,
  votersForWrites,
  votersIn,
} from './node-facts.js';

export const ASSESSMENT_STATES = ['healthy', 'degraded', 'no quorum', 'stalled', 'not ready', 'removed'] as const;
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

/** A transient's link to its parent. A transient doesn't track the other nodes. */
export interface ParentFacts {
  readonly parent: string | undefined;
  readonly isCutOff: boolean;
  /** Why the last candidate rejected it. */
  readonly objection?: string | undefined;
  /** What the members of its enclave have reported. */
  readonly members?: readonly NodeFacts[];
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

/** Returns the names of the enclaves that lack a quorum or most of their voters. */
function lostEnclaves(nodes: readonly NodeFacts[], enclaves: readonly EnclaveCount[]): readonly string[] {
  const groups = byEnclave(nodes);
  return enclaves
    .filter(({ name, live, quorum }) => live < quorum || lacksVoters(groups.get(name) ?? []))
    .map(({ name }) => name);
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

function blockedClause(nodes: readonly NodeFacts[]): readonly string[] {
  const { enclave, answer } = mostBlocked(nodes) ?? {};
  const where = nodes.some((node) => node.enclave !== enclave) ? `in enclave ${enclave}, ` : '';
  return answer?.blocked === undefined ? [] : [where + blockedText(answer.blocked)];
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
