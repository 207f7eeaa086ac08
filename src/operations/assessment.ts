import { holdsForMajority, majorityOf } from '../gossip/basics/majority.js';
import { listed } from '../gossip/basics/text.js';
import type { Gossip } from '../gossip/gossip.js';
import type { Member, MemberState } from '../gossip/peers/member.js';
import { quorumSize, readQuorumSize } from '../gossip/peers/quorum.js';
import { BEGIN_ADVICE, type Blocked, blockedText } from '../gossip/voting/blocks.js';
import { MAX_VOTERS } from '../gossip/wire/voter-list.js';

export const ASSESSMENT_STATES = ['healthy', 'degraded', 'no quorum', 'stalled', 'not ready', 'removed'] as const;

/** How well the cluster works, as seen from one node. `status`, `next` and the status page all show it. */
export interface Assessment {
  /** `stalled`, `not ready` and `removed` describe the assessing node. The other states describe its cluster. */
  readonly state: (typeof ASSESSMENT_STATES)[number];
  /** What is wrong and what still works, in one line. */
  readonly detail: string;
  /** What to do about dead nodes and blocked claims. */
  readonly advice?: string;
  /** The worst wait for old claims that a node reports. */
  readonly blocked?: Blocked;
}

/** The problems that a node reports about itself. */
export interface Problems {
  /** Human-readable reason why the node isn't ready yet. */
  readonly waiting?: string;
  /** Set while the node's transfers to or from a peer keep timing out. Human-readable. */
  readonly stalled?: string;
  /** Set while the node rejects writes because its storage is full. */
  readonly full?: boolean;
  /** Set while the node can't save its votes in its data directory. */
  readonly unwritable?: boolean;
  /** Set while the node waits for old claims to expire before it votes. */
  readonly blocked?: Blocked | undefined;
}

/** What the assessment needs to know about one node. */
export interface NodeFacts {
  readonly id: string;
  readonly isSelf: boolean;
  readonly enclave: string;
  readonly state: MemberState;
  /** Set if the node's copies don't count towards a quorum. A learner still counts towards the enclave's size. */
  readonly standing?: 'unverified' | 'learner';
  /** Set if writes need a majority of the enclave's voters, and the node is one of them. */
  readonly isVoter?: true;
  /** What the node reported about itself. */
  readonly answer?: Problems | undefined;
}

/** A transient's link to its parent. A transient doesn't track the other nodes. */
export interface ParentFacts {
  readonly parent: string | undefined;
  readonly isCutOff: boolean;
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

export function standingOf({ verified, extension }: Member): Pick<NodeFacts, 'standing'> {
  if (!verified) return { standing: 'unverified' };
  return extension?.learner === undefined ? {} : { standing: 'learner' };
}

/**
 * Marks the nodes whose majority a write needs. This node doesn't know the lists of other enclaves, but in a small
 * enclave every replica is a voter.
 */
export function withVoters<Facts extends NodeFacts>(
  nodes: readonly Facts[],
  { voterTable, quorums }: Pick<Gossip, 'voterTable' | 'quorums'>,
): readonly Facts[] {
  const self = nodes.find(({ isSelf }) => isSelf);
  const ids = new Set<string | undefined>();
  for (const enclave of new Set(nodes.map((node) => node.enclave))) {
    const counted = voterTable.nodesIn(enclave);
    const { voters = [] } = (voterTable.decidesFor(enclave) && voterTable.list) || {};
    if (!(enclave === self?.enclave ? quorums.writesNeedVoters : quorums.needsMostOf(enclave))) continue;
    for (const [at, node] of counted.entries()) ids.add(node === 'self' ? self?.id : (node ?? voters[at])?.id);
  }
  return nodes.map((node) => (ids.has(node.id) ? { ...node, isVoter: true } : node));
}

/**
 * Assesses the cluster. The node's own problems come first, because its view of the others may then be wrong.
 *
 * @param nodes all known nodes, including the assessing node
 * @param attachment pass this if the assessing node is a transient
 */
export function assess(nodes: readonly NodeFacts[], replication: number, attachment?: ParentFacts): Assessment {
  const self = nodes.find(({ isSelf }) => isSelf);
  const own = self && ownProblem(self);
  if (own !== undefined) return own;
  const link = attachment && assessAttachment(attachment);
  const problems = problemsOf(nodes);
  if (link !== undefined && (link.state !== 'healthy' || problems.length === 0)) return link;
  const enclaves = enclavesOf(nodes, replication);
  const home = enclaves.find(({ name }) => name === self?.enclave);
  const blocked = mostBlocked(nodes)?.answer?.blocked;
  const tips = [adviceOnDead(nodes, self?.enclave), blocked && BEGIN_ADVICE].filter((tip) => tip !== undefined);
  const advice = { ...(tips.length > 0 && { advice: tips.join('; ') }), ...(blocked && { blocked }) };
  if (home !== undefined && home.live < home.quorum) {
    return { state: 'no quorum', detail: [...problems, 'writes return 202'].join('; '), ...advice };
  }
  if (problems.length === 0) return { state: 'healthy', detail: allUp(nodes) };
  return {
    state: 'degraded',
    detail: [...problems, whatWorks(nodes, home, enclaves, replication)].join('; '),
    ...advice,
  };
}

/** Says what would be lost if the assessing node stopped gracefully now. Returns `undefined` if stopping is harmless. */
export function stopWarning(nodes: readonly NodeFacts[], replication: number): string | undefined {
  const self = nodes.find(({ isSelf }) => isSelf);
  if (self === undefined || self.state !== 'alive' || self.standing !== undefined) return undefined;
  const others = nodes.filter(({ isSelf, enclave }) => !isSelf && enclave === self.enclave);
  const [left] = enclavesOf(others, replication);
  if (left === undefined) return 'it is the only node in its enclave, so its values will be lost';
  const because = (result: string): string => [...problemsOf(others), result].join('; ');
  if (left.live === 0) return because('no other node in its enclave is up, so its values may be lost');
  if (left.live < left.quorum) return because('no quorum will be left, so writes will return 202');
  return canRead(others, left, replication) ? undefined : because('too few nodes will be left for quorum reads');
}

/** Counts the replicas of each enclave, in the order of `nodes`. Enclaves without replicas are left out. */
export function enclavesOf(nodes: readonly NodeFacts[], replication: number): readonly EnclaveCount[] {
  const names = new Set(nodes.filter(isReplica).map(({ enclave }) => enclave));
  return [...names].map((name) => {
    const replicas = nodes.filter((node) => node.enclave === name && isReplica(node));
    const voters = nodes.filter((node) => node.enclave === name && node.isVoter);
    const [live, votes] = [replicas.filter(isUp).length, voters.filter(isUp).length];
    const needed = voters.length === 0 ? 0 : majorityOf(voters.length);
    const quorum = Math.max(needed, quorumSize(replicas.length, replication));
    return { name, replicas: replicas.length, live: votes < needed ? votes : live, quorum };
  });
}

function isReplica({ state, standing, isSelf, isVoter }: NodeFacts): boolean {
  return isVoter === true || !(standing === 'unverified' || state === 'left' || (state === 'removed' && !isSelf));
}

function isUp({ state, standing }: NodeFacts): boolean {
  return state === 'alive' && standing === undefined;
}

function ownProblem({ id, state, answer }: NodeFacts): Assessment | undefined {
  if (state === 'removed') return { state, detail: `${id} serves no clients: ${answer?.waiting ?? 'it was removed'}` };
  if (answer?.stalled !== undefined) return { state: 'stalled', detail: `${id} cannot replicate: ${answer.stalled}` };
  if (answer?.waiting !== undefined) return { state: 'not ready', detail: `${id} reports: ${answer.waiting}` };
  return undefined;
}

function assessAttachment({ parent, isCutOff }: ParentFacts): Assessment {
  if (parent === undefined) {
    return { state: 'no quorum', detail: 'this node has no parent, and queues writes until it finds one' };
  }
  if (!isCutOff) return { state: 'healthy', detail: `writes to this node go through ${parent}` };
  const detail = `this node's parent, ${parent}, is cut off from the majority, so values may be out of date`;
  return { state: 'degraded', detail };
}

/** Stalls come first, because a path that drops large packets also makes nodes look as if they weren't answering. */
function problemsOf(nodes: readonly NodeFacts[]): readonly string[] {
  const inState = (...states: readonly MemberState[]) => nodes.filter(({ state }) => states.includes(state));
  const stalled = inState('alive', 'suspect').filter(({ answer }) => answer?.stalled !== undefined);
  const waiting = reporting(nodes, 'waiting');
  return [
    ...clause(stalled, 'unable to replicate', stalled[0]?.answer?.stalled),
    ...clause(inState('dead'), 'down'),
    ...clause(
      inState('left').filter(({ isVoter }) => isVoter),
      'stopped, but still on the voter list',
    ),
    ...clause(inState('suspect'), 'not answering'),
    ...clause(waiting, 'not ready', waiting[0]?.answer?.waiting),
    ...clause(reporting(nodes, 'full'), 'out of storage'),
    ...clause(reporting(nodes, 'unwritable'), 'unable to save votes to disk'),
    ...blockedClause(nodes),
  ];
}

/** Returns the node that waits longest for old claims. A wait for all keys is worse than one for a few. */
function mostBlocked(nodes: readonly NodeFacts[]): NodeFacts | undefined {
  const isForAll = ({ answer }: NodeFacts): number => Number(answer?.blocked?.keys === undefined);
  const secondsOf = ({ answer }: NodeFacts): number => answer?.blocked?.seconds ?? 0;
  return reporting(nodes, 'blocked').toSorted((a, b) => isForAll(b) - isForAll(a) || secondsOf(b) - secondsOf(a))[0];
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
  if (nodes.length === 1) return [`${first.id} is ${condition}${reason === undefined ? '' : ` (${reason})`}`];
  const ids = nodes.map(({ id }) => id);
  return [`${listed(ids)} are ${condition}${reason === undefined ? '' : ` (${first.id}: ${reason})`}`];
}

function whatWorks(
  nodes: readonly NodeFacts[],
  home: EnclaveCount | undefined,
  enclaves: readonly EnclaveCount[],
  replication: number,
): string {
  const lost = enclaves.filter(({ live, quorum }) => live < quorum).map(({ name }) => name);
  const except = lost.length === 0 ? '' : ` outside ${lost.length === 1 ? 'enclave' : 'enclaves'} ${listed(lost)}`;
  const canReadHome = home === undefined || canRead(nodes, home, replication);
  if (reporting(nodes, 'full').length > 0)
    return `writes may return 507${canReadHome ? '' : ', and quorum reads fail'}`;
  // Conditional writes have their own voters, which may be among the missing nodes.
  if (!canReadHome) return `plain writes still work${except}, but quorum reads fail`;
  if (reporting(nodes, 'blocked').length > 0) return `plain writes and reads still work${except}`;
  const canVote = reporting(nodes, 'unwritable').length === 0;
  return canVote ? `writes still work${except}` : `plain writes still work${except}, but claims may fail`;
}

function canRead(
  nodes: readonly NodeFacts[],
  { name, live, replicas, quorum }: EnclaveCount,
  replication: number,
): boolean {
  const hasVoters = nodes.some(({ enclave, isVoter }) => enclave === name && isVoter);
  const isSplit = replicas > MAX_VOTERS && live < majorityOf(replicas);
  return live >= (hasVoters && !isSplit ? quorum : readQuorumSize(replicas, replication));
}

function adviceOnDead(nodes: readonly NodeFacts[], home: string | undefined): string | undefined {
  const dead = nodes.filter(({ state }) => state === 'dead').length;
  if (dead === 0) return undefined;
  const [subject, them] = dead === 1 ? ['the dead node', 'it'] : ['the dead nodes', 'them'];
  // Without a majority, a removal is rejected, and forcing it could split the cluster.
  const replicas = nodes.filter((node) => node.enclave === home && isReplica(node));
  const voters = replicas.filter(({ isVoter }) => isVoter);
  const groups = voters.length === 0 || replicas.length > MAX_VOTERS ? [replicas] : [];
  if (voters.length > 0) groups.push(voters);
  if (home !== undefined && !groups.every((group) => holdsForMajority(group, isUp))) {
    return `restart ${subject}, or check the network: this node may be cut off from ${them}`;
  }
  return `restart ${subject}, or remove ${them} with "repram-node nodes rm --dead"`;
}

function allUp(nodes: readonly NodeFacts[]): string {
  const up = nodes.filter(({ state }) => state === 'alive').length;
  if (up === 1) return 'the only node is up';
  return up === 2 ? 'both nodes are up' : `all ${up} nodes are up`;
}
