import { formatHostPort, formatSeed, type Seed, sameHostPort } from '../../basics/address.js';
import { hashOfText } from '../../basics/hash.js';
import { holdsForMajority } from '../../basics/majority.js';
import { listed } from '../../basics/text.js';
import { electorsOf, isNamed } from '../../wire/voter-list.js';
import { isOurs, type Member } from '../peers/member.js';
import type { MemberTable } from '../peers/member-table.js';
import type { Self } from '../peers/self.js';
import { isAlive, type VoterTable } from '../peers/voter-table.js';
import type { ClusterRecord } from './memory.js';
import type { RosterEntry } from './roster.js';
import type { ConfiguredSeeds, SeedBook, SeedRefusal } from './seed-book.js';

/** The inputs for deciding whether a starting node has found its cluster. */
export interface StartFacts {
  readonly self: Self;
  readonly members: Pick<MemberTable, 'live'>;
  readonly voterTable: Pick<VoterTable, 'list' | 'nodesOf' | 'isWrittenOff'>;
  readonly seeds: ConfiguredSeeds;
  readonly book: Pick<
    SeedBook,
    'objectorToId' | 'findingOf' | 'stateOf' | 'whyRejectedBy' | 'oddAnswerOf' | 'onePerMachine'
  >;
  readonly remembered: ClusterRecord | undefined;
  /** The number of copies that make a quorum in a full enclave. */
  readonly quorum: number;
  /** Whether this node has waited long enough for an existing cluster to contact it. */
  readonly hasListened: boolean;
  /** Whether this node was just contacted by a cluster that it may join. */
  readonly isCalled: boolean;
  /**
   * Whether this node started before the cluster formed: at some point, all its peers were still looking for a cluster
   * too.
   */
  readonly cameFirst: boolean;
  /** Whether this node is a volunteer in an enclave that the roots run. */
  readonly isNonVoting?: boolean;
  /** Whether this node is on its own root list. */
  readonly isRoot?: boolean;
  /** Whether a running cluster has admitted this node, as a member or an attached node. */
  readonly hasMetCluster?: boolean;
  /** Whether a peer has reached this node at the address that it advertises. */
  readonly wasReached?: boolean;
  /**
   * Returns an object if this node listens only on loopback while its seeds may be other machines. The seeds' silence
   * then proves nothing. `reason` is missing while their names are being resolved.
   */
  readonly loopbackTrap?: (() => { readonly reason?: string } | undefined) | undefined;
  /** Whether the operator lets this node start a cluster without most of the seeds. */
  readonly startsAlone?: boolean;
}

type Book = StartFacts['book'];
type Members = StartFacts['members'];
type Started = 'a cluster' | 'an enclave';

/**
 * A `wait` verdict omits `reason` if a decision is expected shortly. It has `isForSeeds` if nothing suggests that a cluster
 * exists, and only more seeds have to start.
 */
export type StartVerdict =
  | { readonly kind: 'arrived' }
  | { readonly kind: 'start'; readonly what: Started }
  | { readonly kind: 'wait'; readonly reason?: string; readonly command?: string; readonly isForSeeds?: boolean };

const WAIT: StartVerdict = { kind: 'wait' };
const START_CLUSTER: StartVerdict = { kind: 'start', what: 'a cluster' };
const MAX_NAMED = 3;
/** Maximum number of nodes in `NodeExtension.awaits`. */
const MAX_AWAITED = 8;

/**
 * Decides whether a node has found its cluster, may start a new one, or must wait. It never guesses. A rollout stops
 * the next node as soon as this one is ready, so starting a new cluster by mistake would lose the data.
 */
export function judgeStart(facts: StartFacts): StartVerdict {
  const { self, members } = facts;
  const objector = facts.book.objectorToId;
  if (objector !== undefined) return refused(facts, objector);
  const live = members.live();
  const lacking = whoLacksSeeds(facts);
  // An upstream node doesn't say whether it has found a cluster, so it can't make up for missing seeds.
  const settled = lacking.length === 0 ? live.filter(isSettledMember) : [];
  if (settled.some(({ enclave }) => enclave === self.enclave)) {
    // Wait if the cluster identity is still unknown and some member has yet to answer. That member may know the
    // identity, which upstream nodes don't pass on.
    const isOpen = self.identity.id === '' && live.some(({ reachable, strikes }) => !reachable && strikes === 0);
    return isOpen ? WAIT : { kind: 'arrived' };
  }
  if (facts.isNonVoting) return awaitRoots(facts);
  const verdict = settled.length > 0 ? judgeEnclave(facts, settled) : judgeCluster(facts);
  return verdict.kind === 'start' ? (objectionToStart(facts, lacking) ?? verdict) : verdict;
}

function objectionToStart(facts: StartFacts, lacking: readonly string[]): StartVerdict | undefined {
  const live = facts.members.live();
  const trap = live.length === 0 ? facts.loopbackTrap?.() : undefined;
  if (trap !== undefined) return trap.reason === undefined ? WAIT : orBegin('a cluster', trap.reason);
  if (lacking.length > 0) return awaitSeeds(facts, lacking);
  return leavesItToSeeds(facts) || live.some(({ verified }) => !verified) ? WAIT : undefined;
}

function isSettledMember({ verified, extension }: Member): boolean {
  return verified && extension?.seeking !== true;
}

/**
 * Returns the ids of the nodes that keep a new cluster from starting here. Each founding node must have met most of its own
 * seeds, counting itself, because a seed that refuses connections may run a cluster behind a firewall or a dead tunnel.
 *
 * Say C's seed is B, B's seed is A, and A's seed is down. A names itself in `awaits`, and B names A. So C waits too, even
 * before it has heard of A. Once it knows A, only A's own word counts. Otherwise a ring of seeds would wait forever.
 */
export function whoLacksSeeds({ self, members, voterTable, seeds, book, startsAlone }: StartFacts): readonly string[] {
  const live = members.live();
  const hasCluster = voterTable.list !== undefined || live.some((member) => isOurs(member) && isSettledMember(member));
  if (startsAlone || hasCluster) return [];
  const { here, unmet } = countSeeds(seeds.current(), book, members);
  if (!seeds.areComplete || here + 1 <= unmet.length) return [self.id];
  const known = new Set([self, ...live].map(({ id }) => tagOf(id)));
  const isWaiting = ({ id, extension }: Member): boolean =>
    extension?.awaits?.split(' ').some((tag) => tag === tagOf(id) || !known.has(tag)) === true;
  return live.filter(isWaiting).map(({ id }) => id);
}

/** Returns the value of `NodeExtension.awaits` that names these nodes. */
export function awaitsText(ids: readonly string[]): string | undefined {
  return ids.length === 0 ? undefined : ids.slice(0, MAX_AWAITED).map(tagOf).join(' ');
}

function tagOf(id: string): string {
  return hashOfText(id).toString(16);
}

function awaitSeeds({ self, members, seeds, book, hasListened }: StartFacts, lacking: readonly string[]): StartVerdict {
  const { unmet } = countSeeds(seeds.current(), book, members);
  const are = (names: readonly string[]): string => `${listed(names)} ${names.length === 1 ? 'is' : 'are'}`;
  const why = lacking.includes(self.id)
    ? `a new cluster needs most of its seeds, but ${are(unmet.map(formatSeed))} missing. Start the missing seeds, or check the firewall`
    : `a new cluster needs most of each node's seeds, but ${are(lacking)} still waiting. Ask there for the status`;
  const command = 'repram-node begin';
  const reason = `${why}. Run "${command}" only if no cluster runs there, or a lock can be granted twice`;
  const isForSeeds = hasListened && unmet.every((seed) => book.stateOf(seed) === 'vacant');
  return { kind: 'wait', reason, command, isForSeeds };
}

/** If its seeds can't dial this node, they could never join a cluster that it starts. So one of them must start it. */
function leavesItToSeeds({ wasReached, members, seeds, book }: StartFacts): boolean {
  const hasSeed = seeds.current().some((seed) => book.stateOf(seed) === 'met');
  return wasReached === false && hasSeed && members.live().some(({ extension }) => extension?.seeking);
}

function awaitRoots(facts: StartFacts): StartVerdict {
  const { seeds, book, members, hasListened } = facts;
  const closed = seeds.current().find((seed) => book.stateOf(seed) === 'closed');
  if (closed !== undefined) return refused(facts, closed);
  if (!hasListened || members.live().length > 0) return WAIT;
  return { kind: 'wait', reason: 'no root is answering; this volunteer joins as soon as one does' };
}

/**
 * Decides whether to start a new enclave in a running cluster. A rollout restarts one node at a time, so a typo in the
 * enclave name affects only one node. If a quorum of nodes uses the name, it is intentional.
 */
function judgeEnclave(facts: StartFacts, settled: readonly Member[]): StartVerdict {
  const { self, members, remembered, quorum, hasListened, cameFirst } = facts;
  if (remembered?.enclave === self.enclave) return judgeReturn(facts, remembered, 'an enclave');
  const seekers = members.live().filter(({ enclave }) => enclave === self.enclave).length + 1;
  const mayStart = cameFirst || (hasListened && seekers >= Math.max(2, quorum));
  return mayStart ? { kind: 'start', what: 'an enclave' } : orBegin('an enclave', strangersText(self.enclave, settled));
}

function judgeCluster(facts: StartFacts): StartVerdict {
  const { members, seeds, book, remembered } = facts;
  const closed = seeds.current().find((seed) => book.stateOf(seed) === 'closed');
  // No cluster can work without most roots, so one badly configured root must not hold up the others.
  if (closed !== undefined && !(facts.isRoot && areMostSeedsHere(facts))) return refused(facts, closed);
  const isReturning =
    remembered !== undefined && (remembered.members.length > 0 || facts.voterTable.list !== undefined);
  if (isReturning) return judgeReturn(facts, remembered, 'a cluster');
  if (facts.hasMetCluster)
    return orBegin('a cluster', 'a cluster has admitted this node, but no member answers at its advertised address');
  // If most seeds are running and have no saved cluster, they needn't wait for a node that has one.
  const returning = members.live().filter(({ extension }) => extension?.returning);
  if (returning[0] !== undefined && !areMostSeedsHere(facts, returning.length))
    return orBegin('a cluster', `${returning[0].id} is waiting for its former members`);
  return judgeSeeds(facts);
}

/** Whether most seeds are this node or have admitted it, even without `except` of them. */
export function areMostSeedsHere({ seeds, book }: Pick<StartFacts, 'seeds' | 'book'>, except = 0): boolean {
  const all = book.onePerMachine(seeds.current());
  const here = all.filter((seed) => book.stateOf(seed) === 'met' || book.stateOf(seed) === 'itself');
  return 2 * (here.length - except) > all.length;
}

/** A node that a returning node waits for. */
interface Awaited {
  readonly id: string;
  readonly address: string;
  readonly isBack: boolean;
}

/**
 * Decides whether to resume the cluster or enclave saved in the data directory. Resuming is safe once a majority of the
 * latest voter list is restarting, since the enclave can't also be running elsewhere.
 */
function judgeReturn(facts: StartFacts, remembered: ClusterRecord, what: Started): StartVerdict {
  // A member that is too old is running, and may have the only copy of the values.
  const tooOld = remembered.members.find(({ address }) => facts.book.whyRejectedBy(address)?.cause === 'too-old');
  if (tooOld !== undefined) return refused(facts, tooOld.address);
  const awaited = awaitedVoters(facts, remembered) ?? awaitedMembers(facts, remembered);
  const missing = awaited.filter(({ isBack }) => !isBack);
  if (missing.length === 0) return { kind: 'start', what };
  if (holdsForMajority(awaited, ({ isBack }) => isBack)) return facts.hasListened ? { kind: 'start', what } : WAIT;
  const named = missing.slice(0, MAX_NAMED).map(({ id, address }) => `${id} at ${address}`);
  const more = missing.length > MAX_NAMED ? ` and ${missing.length - MAX_NAMED} more` : '';
  const reason =
    `waiting for members of cluster ${remembered.identity.id} saved in the data directory: ${named.join(', ')}${more}. ` +
    'If they are gone for good, run "repram-node begin" on this node';
  return { kind: 'wait', reason, command: 'repram-node begin' };
}

/**
 * Returns `undefined` if the list doesn't decide: the data directory may have none, and a node that has met no other node
 * waits for the other enclaves too.
 */
function awaitedVoters(
  { self, members, voterTable }: StartFacts,
  remembered: ClusterRecord,
): readonly Awaited[] | undefined {
  const { list } = voterTable;
  const own = remembered.members.filter(({ enclave }) => enclave === self.enclave);
  const awaitsOthers = own.length < remembered.members.length && !members.live().some(({ verified }) => verified);
  if (list === undefined || awaitsOthers) return undefined;
  const electors = electorsOf(list);
  const nodes = voterTable.nodesOf(electors);
  return electors.flatMap((voter, at) => {
    const isBack = isAlive(nodes[at]);
    // The tie-breaker counts if it is back, but it may have stopped for good.
    const isTieBreaker = at >= list.voters.length;
    const counts = isBack || (!isTieBreaker && !voterTable.isWrittenOff(voter));
    return counts ? [{ id: voter.id, address: voter.address, isBack }] : [];
  });
}

function awaitedMembers({ self, members, book }: StartFacts, remembered: ClusterRecord): readonly Awaited[] {
  const met = members.live().filter(({ verified }) => verified);
  // A member that answers with a different --cluster name has left for good.
  const former = remembered.members.filter(({ address }) => book.whyRejectedBy(address)?.cause !== 'cluster');
  const counted = met.length === 0 ? former : former.filter(({ enclave }) => enclave === self.enclave);
  const isBack = ({ id, address }: RosterEntry): boolean =>
    met.some((member) => member.id === id || (!isNamed(member.extension) && sameHostPort(member.address, address)));
  const others = counted.map((entry) => ({
    id: entry.id,
    address: formatHostPort(entry.address),
    isBack: isBack(entry),
  }));
  return [{ id: self.id, address: formatHostPort(self.address), isBack: true }, ...others];
}

function countSeeds(seeds: readonly Seed[], book: Book, members: Members): { here: number; unmet: readonly Seed[] } {
  const others = book.onePerMachine(seeds).filter((seed) => book.stateOf(seed) !== 'itself');
  const live = members.live().length;
  // A seed may admit this node, and then not answer at the address that it advertises.
  const unmet = others.filter((seed) => live === 0 || book.stateOf(seed) !== 'met');
  // Two seeds may be different names for the same machine.
  return { here: Math.min(others.length - unmet.length, live), unmet };
}

/**
 * Decides from the seeds' answers whether to start a cluster. There is no sign of another in two cases:
 *
 * - Most seeds are running and looking for a cluster.
 * - Every seed either refuses connections or is also looking for a cluster.
 *
 * `judgeStart` then checks `whoLacksSeeds`, so the second case alone is enough only with `--start-alone`.
 */
function judgeSeeds({ members, seeds, book, remembered, hasListened, isCalled }: StartFacts): StartVerdict {
  const { here, unmet } = countSeeds(seeds.current(), book, members);
  const rivals = remembered === undefined ? rivalsText(book, unmet) : undefined;
  if (rivals !== undefined) return { kind: 'wait', reason: rivals, command: 'repram-node merge HOST:PORT' };
  const states = unmet.map((seed) => book.stateOf(seed));
  const isAnswered = seeds.areComplete && !states.includes(undefined);
  const isMost = here > 0 && here + 1 > unmet.length;
  const isEmpty = seeds.unnamed === undefined && !states.includes('silent');
  if (isAnswered && here > 0 && unmet.length === 0) return START_CLUSTER;
  // Don't start a cluster if this node is about to join one. A node with no saved cluster joins the one it found at a
  // seed.
  const isJoining = isCalled || (remembered === undefined && states.includes('other'));
  const mayDecide = isAnswered && hasListened && !isJoining;
  if (mayDecide && (isMost || isEmpty)) return START_CLUSTER;
  const silence = silenceText(book, unmet);
  if (silence !== undefined) return orBegin('a cluster', silence);
  return seeds.unnamed === undefined ? WAIT : orBegin('a cluster', `${seeds.unnamed} lists no other node`);
}

function silenceText(book: Book, seeds: readonly Seed[]): string | undefined {
  // An odd answer says more about what to fix than silence does.
  const silent = seeds.find((seed) => book.oddAnswerOf(seed)) ?? seeds.find((seed) => book.stateOf(seed) === 'silent');
  if (silent === undefined) return undefined;
  const answer = book.oddAnswerOf(silent) ?? 'does not answer';
  return `there may be a cluster at ${formatSeed(silent)}, but that seed ${answer}`;
}

function rivalsText(book: Book, seeds: readonly Seed[]): string | undefined {
  const clusters = new Map<string, string>();
  for (const seed of seeds) {
    const finding = book.findingOf(seed);
    if (finding?.state === 'other') clusters.set(finding.cluster.identity.id, formatSeed(seed));
  }
  if (clusters.size < 2) return undefined;
  const named = [...clusters].slice(0, MAX_NAMED).map(([id, seed]) => `${id} at ${seed}`);
  return `its seeds belong to different clusters: ${named.join(', ')}. Fix the seeds, or choose a cluster with "repram-node merge"`;
}

function refused({ book }: StartFacts, seed: Seed): StartVerdict {
  const refusal = book.whyRejectedBy(seed);
  return refusal === undefined ? WAIT : { kind: 'wait', reason: refusalText(seed, refusal) };
}

function orBegin(what: string, reason: string): StartVerdict {
  const command = 'repram-node begin';
  return { kind: 'wait', reason: `${reason}. To start ${what} here, run "${command}" on this node`, command };
}

export function refusalText(seed: Seed, { detail }: SeedRefusal): string {
  return `rejected by ${formatSeed(seed)}: ${detail}`;
}

export function strangersText(own: string, others: readonly Pick<Member, 'enclave'>[]): string {
  const enclaves = [...new Set(others.map(({ enclave }) => enclave))].slice(0, MAX_NAMED).join(', ');
  return `no other node is in enclave ${own}; the known nodes are in ${enclaves}`;
}
