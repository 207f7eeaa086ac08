import type { Member, MemberState } from '../gossip/membership/member.js';
import { quorumSize, readQuorumSize } from '../gossip/replication/quorum.js';

/** How well the cluster works, as seen from one node. `status`, `next` and the status page all show it. */
export interface Assessment {
  /** `stalled`, `not ready` and `removed` describe the assessing node. The other states describe its cluster. */
  readonly state: 'healthy' | 'degraded' | 'no quorum' | 'stalled' | 'not ready' | 'removed';
  /** What is wrong and what still works, in one line. */
  readonly detail: string;
  /** What to do about dead nodes. */
  readonly advice?: string;
}

/** What the assessment needs to know about one node. */
export interface NodeFacts {
  readonly id: string;
  readonly isSelf: boolean;
  readonly enclave: string;
  readonly state: MemberState;
  /** Set if the node's copies don't count towards a quorum. A learner still counts towards the enclave's size. */
  readonly standing?: 'unverified' | 'learner';
  /** What the node reported about itself. */
  readonly answer?: { readonly waiting?: string; readonly stalled?: string } | undefined;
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
  readonly live: number;
  /** The number of copies that a write needs. */
  readonly quorum: number;
}

const MAX_NAMED = 3;

export function standingOf({ verified, extension }: Member): Pick<NodeFacts, 'standing'> {
  if (!verified) return { standing: 'unverified' };
  return extension?.learner === undefined ? {} : { standing: 'learner' };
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
  if (attachment !== undefined) return assessAttachment(attachment);
  const problems = problemsOf(nodes);
  const enclaves = enclavesOf(nodes, replication);
  const home = enclaves.find(({ name }) => name === self?.enclave);
  const advice = adviceFor(nodes);
  if (home !== undefined && home.live < home.quorum) {
    return { state: 'no quorum', detail: [...problems, 'writes return 202'].join('; '), ...advice };
  }
  if (problems.length === 0) return { state: 'healthy', detail: allUp(nodes) };
  return { state: 'degraded', detail: [...problems, whatWorks(home, enclaves, replication)].join('; '), ...advice };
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
  return canRead(left, replication) ? undefined : because('too few nodes will be left for quorum reads');
}

/** Counts the replicas of each enclave, in the order of `nodes`. Enclaves without replicas are left out. */
export function enclavesOf(nodes: readonly NodeFacts[], replication: number): readonly EnclaveCount[] {
  const counts = new Map<string, { replicas: number; live: number }>();
  for (const { enclave, state, standing, isSelf } of nodes) {
    if (standing === 'unverified' || state === 'left' || (state === 'removed' && !isSelf)) continue;
    const count = counts.get(enclave) ?? { replicas: 0, live: 0 };
    counts.set(enclave, count);
    count.replicas++;
    if (state === 'alive' && standing === undefined) count.live++;
  }
  return [...counts].map(([name, count]) => ({ name, ...count, quorum: quorumSize(count.replicas, replication) }));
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
  const waiting = inState('alive').filter(({ answer }) => answer?.waiting !== undefined);
  return [
    ...clause(stalled, 'unable to replicate', stalled[0]?.answer?.stalled),
    ...clause(inState('dead'), 'down'),
    ...clause(inState('suspect'), 'not answering'),
    ...clause(waiting, 'not ready', waiting[0]?.answer?.waiting),
  ];
}

/** @param reason the first node's reason */
function clause(nodes: readonly NodeFacts[], condition: string, reason?: string): readonly string[] {
  const [first] = nodes;
  if (first === undefined) return [];
  if (nodes.length === 1) return [`${first.id} is ${condition}${reason === undefined ? '' : ` (${reason})`}`];
  const ids = nodes.map(({ id }) => id);
  return [`${listed(ids)} are ${condition}${reason === undefined ? '' : ` (${first.id}: ${reason})`}`];
}

function whatWorks(home: EnclaveCount | undefined, enclaves: readonly EnclaveCount[], replication: number): string {
  const lost = enclaves.filter(({ live, quorum }) => live < quorum).map(({ name }) => name);
  const except = lost.length === 0 ? '' : ` outside ${lost.length === 1 ? 'enclave' : 'enclaves'} ${listed(lost)}`;
  // Conditional writes have their own voters, which may be among the missing nodes.
  if (home !== undefined && !canRead(home, replication))
    return `plain writes still work${except}, but quorum reads fail`;
  return `writes still work${except}`;
}

function canRead({ live, replicas }: EnclaveCount, replication: number): boolean {
  return live >= readQuorumSize(replicas, replication);
}

function adviceFor(nodes: readonly NodeFacts[]): Pick<Assessment, 'advice'> {
  const dead = nodes.filter(({ state }) => state === 'dead').length;
  if (dead === 0) return {};
  const [subject, them] = dead === 1 ? ['the dead node', 'it'] : ['the dead nodes', 'them'];
  return { advice: `restart ${subject}, or remove ${them} with "repram-node nodes rm --dead"` };
}

function allUp(nodes: readonly NodeFacts[]): string {
  const up = nodes.filter(({ state }) => state === 'alive').length;
  if (up === 1) return 'the only node is up';
  return up === 2 ? 'both nodes are up' : `all ${up} nodes are up`;
}

/** `a`, `a and b`, `a, b and c`, `a, b, c and 4 more`. */
function listed(names: readonly string[]): string {
  const shown = names.length > MAX_NAMED ? [...names.slice(0, MAX_NAMED), `${names.length - MAX_NAMED} more`] : names;
  return shown.length < 2 ? shown.join() : `${shown.slice(0, -1).join(', ')} and ${shown.at(-1)}`;
}
