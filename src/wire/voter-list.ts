import { formatHostPort, type HostPort } from '../basics/address.js';
import { majorityOf, overlapOf } from '../basics/majority.js';
import { isReservedKey } from '../basics/reserved-keys.js';

/** A voting process. A restarted node has forgotten its promises, so it counts as a different voter. */
export interface Voter {
  readonly id: string;
  /** Random name that identifies the process. */
  readonly instance: string;
  /**
   * The incarnation when the process became a voter. A different instance with a higher incarnation proves that this
   * process has exited.
   */
  readonly incarnation: number;
  /** Formatted as `host:port`. If any other process appears at this address, this voter has exited. */
  readonly address: string;
  /** Set if the node keeps its id when it restarts. Another node at its address then doesn't prove that it has exited. */
  readonly isNamed?: true;
  /** Set for a root: the expiry of the root list that the proposer of this voter list had, in Unix seconds. */
  readonly rootListS?: number | undefined;
}

/**
 * The processes that decide for an enclave. A write, a quorum read, a conditional write and the next list each need a
 * majority of them. A list is identified by its era and number.
 */
export interface VoterList {
  readonly era: Era;
  /** Increases by one with each change. A majority of the previous voters decides each change. */
  readonly number: number;
  readonly voters: readonly Voter[];
  /** The previous voters. New voters learn past decisions and values from them. */
  readonly former: readonly Voter[];
  /** The maximum TTL of a conditional write under this list. */
  readonly longestSeconds: number;
  /** The maximum length of a task's lease, if that is shorter. */
  readonly leaseSeconds?: number | undefined;
  /**
   * A former voter that still votes on the next list, but on nothing else. Only a list of even size has one, so a
   * majority is as large with it as without it.
   */
  readonly tieBreaker?: Voter | undefined;
  /** Set while the voters can't rule out an unknown list after this origin. They grant no lock meanwhile. */
  readonly unproven?: Origin | undefined;
}

/** The list that an era has replaced. */
export interface Origin extends ListName {
  /** Whether other nodes went on in place of voters that may still have been running. */
  readonly hasReplaced: boolean;
}

/** What a node knew when it joined its current era. */
export interface Testimony {
  /** Its last list before that era. */
  readonly last?: VoterList | undefined;
  /** The successor of `last` that it had accepted. */
  readonly accepted?: VoterList | undefined;
  /** The processes whose promises it remembers. */
  readonly instances: readonly string[];
  /** Set if the voters learn its claims and blocks in a merge. It isn't saved, because a restart may interrupt that. */
  readonly hasMerged?: boolean;
}

/** Returns the nodes that vote on the next list. */
export function electorsOf({ voters, tieBreaker }: Pick<VoterList, 'voters' | 'tieBreaker'>): readonly Voter[] {
  return tieBreaker === undefined ? voters : [...voters, tieBreaker];
}

interface Naming {
  readonly isNamed?: true;
  readonly canMigrate?: true;
}

/** Whether a node keeps its id when it restarts. `canMigrate` means that it has a data directory. */
export function isNamed(node: Naming | undefined): boolean {
  return node?.isNamed === true || node?.canMigrate === true;
}

/** A sequence of voter lists that descend from the same first list. */
export interface Era {
  /** Number of times that a list was replaced by force. */
  readonly losses: number;
  /** When the era started, in cluster time. */
  readonly sinceMs: number;
  /** The instance that started the era. */
  readonly by: string;
}

/** Describes a node's current process as a voter. */
export function voterOf(
  { id, address }: { readonly id: string; readonly address: HostPort },
  process: Pick<Voter, 'instance' | 'incarnation'> & Naming,
): Voter {
  const { instance, incarnation } = process;
  return {
    id,
    instance,
    incarnation,
    address: formatHostPort(address),
    ...(isNamed(process) && { isNamed: true }),
  };
}

export type ListName = Pick<VoterList, 'era' | 'number'>;

/** A process and the latest list that it knew when it answered. An answer never counts for an earlier list. */
export interface Witness {
  readonly instance: string;
  readonly list: ListName | undefined;
  /** The size of that list, if the process is on it. Only nodes of other enclaves get this. */
  readonly listSize?: number;
}

/** Whether the witnesses include a majority of one list. */
export function areMostVoters(witnesses: readonly Witness[]): boolean {
  const voters = witnesses.flatMap(({ list, listSize }) => (list && listSize ? [{ list, listSize }] : []));
  return voters.some(
    ({ list, listSize }) =>
      voters.filter((other) => compareLists(other.list, list) === 0).length >= majorityOf(listSize),
  );
}

/**
 * Returns a positive number if `a` supersedes `b`. The era with more losses wins. Otherwise, as when two clusters
 * merge, the earlier era wins.
 */
export function compareEras(a: Era, b: Era): number {
  const order = a.losses - b.losses || b.sinceMs - a.sinceMs;
  if (order !== 0 || a.by === b.by) return order;
  return a.by < b.by ? 1 : -1;
}

/** Like `compareEras`. Within an era, the higher number wins. */
export function compareLists(a: ListName, b: ListName): number {
  return compareEras(a.era, b.era) || a.number - b.number;
}

export function haveSameVoters({ voters }: VoterList, other: VoterList | undefined): boolean {
  return voters.length === other?.voters.length && voters.every((voter) => isIn(other.voters, voter));
}

export function isIn(voters: readonly Voter[], { instance }: Pick<Voter, 'instance'>): boolean {
  return voters.some((voter) => voter.instance === instance);
}

/** Whether a node that knows the list `a` knows more than a node that knows `b`. */
export function isLater(a: ListName | undefined, b: ListName | undefined): boolean {
  return a !== undefined && (b === undefined || compareLists(a, b) > 0);
}

/** Whether two voters are processes of one node. The address counts only for nodes that don't keep their ids. */
export function isSameNode(a: Voter, b: Voter): boolean {
  return a.id === b.id || (a.address === b.address && !a.isNamed && !b.isNamed);
}

/** Whether a voter of `own` is the same node as a current or previous voter of `other`. */
export function haveNodeInCommon(other: VoterList, own: VoterList): boolean {
  return [...other.voters, ...other.former].some((voter) => own.voters.some((each) => isSameNode(each, voter)));
}

/** Whether `next` directly succeeds `before`, in the same era or as the first list of the next era. */
export function follows(before: VoterList, next: VoterList): boolean {
  const isInLine = compareEras(before.era, next.era) === 0 || next.era.losses === before.era.losses + 1;
  return isInLine && next.number === before.number + 1 && next.former.every((voter) => isIn(before.voters, voter));
}

/**
 * What a voter that is on both lists can do before it has learned from the others. From three voters to four, any two
 * of them still know everything. From three to two, both together do, but one alone doesn't.
 *
 * - `all`: it can vote, and pass its history to new voters.
 * - `votes`: it can vote, but must learn before it passes on its history.
 * - `nothing`: it must learn first.
 */
export function keptUnder(before: VoterList, next: VoterList): 'all' | 'votes' | 'nothing' {
  const staying = next.voters.filter((voter) => isIn(before.voters, voter)).length;
  const isSafe = (group: number): boolean => staying < group || group >= overlapOf(before.voters.length);
  if (isSafe(overlapOf(next.voters.length))) return 'all';
  return isSafe(majorityOf(next.voters.length)) ? 'votes' : 'nothing';
}

/**
 * How many of the values from earlier lists a voter has.
 *
 * - `whole`: all of them.
 * - `share`: so many that half of the list has all of them, unless one of those voters is `lacking`.
 * - `lacking`: fewer, because they didn't fit or only an unreachable voter may have them. Its answer doesn't prove that
 *   a key is absent or current.
 */
export type Cover = (typeof COVERS)[number];
const COVERS = ['whole', 'share', 'lacking'] as const;

export function readCover(value: unknown): Cover | undefined {
  return COVERS.find((cover) => cover === value);
}

/**
 * Whether a group of voters has every confirmed value. A missing cover counts as a `share`.
 *
 * @param needed the size of a quorum
 */
export function haveAllValues(covers: readonly (Cover | undefined)[], needed: number, listSize: number): boolean {
  if (covers.length < needed) return false;
  const lacking = covers.filter((each) => each === 'lacking').length;
  // If no voter has room for everything, the whole list has what is left.
  return covers.includes('whole') || covers.length - lacking >= needed || lacking === listSize;
}

/** In an enclave of up to this many nodes, every node is a voter. */
export const MAX_VOTERS = 7;
/** The smallest list that survives a failure. */
export const MIN_TOLERANT_VOTERS = 3;

/**
 * Returns how many of the `available` nodes become voters. Beside upstream nodes, 0.10.0 would change any list that
 * doesn't have one, three or five voters.
 */
export function votersFor(available: number, isMixed: boolean): number {
  if (!isMixed) return Math.min(available, MAX_VOTERS);
  return [5, 3, 1].find((size) => size <= available) ?? 0;
}

/**
 * The possible values for a list's maximum TTL, in seconds. If new voters can't learn the past decisions, conditional
 * writes are unavailable for at most that TTL. Each step is at most twice the one before.
 */
const STEPS_S: readonly number[] = [60, 120, 180, 300, 600, 1200, 1800, 3600, 7200, 14_400, 28_800, 43_200, 86_400];
export const FIRST_LONGEST_S = 60;

export function leaseLimitOf({ longestSeconds, leaseSeconds = longestSeconds }: VoterList): number {
  return Math.min(longestSeconds, leaseSeconds);
}

/** Returns how long the list lets somebody hold this key. */
export function holdLimitOf(list: VoterList, key: string): number {
  return isReservedKey(key) ? leaseLimitOf(list) : list.longestSeconds;
}

/** Returns the smallest limit that allows this TTL. */
export function longestFor(seconds: number): number {
  return STEPS_S.find((step) => step >= seconds) ?? seconds;
}
