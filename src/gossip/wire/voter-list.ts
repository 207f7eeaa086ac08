import { formatHostPort, type HostPort } from '../basics/address.js';
import { majorityOf, overlapOf } from '../basics/majority.js';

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
  { instance, incarnation }: Pick<Voter, 'instance' | 'incarnation'>,
): Voter {
  return { id, instance, incarnation, address: formatHostPort(address) };
}

export type ListName = Pick<VoterList, 'era' | 'number'>;

/** A process and the latest list that it knew when it answered. An answer never counts for an earlier list. */
export interface Witness {
  readonly instance: string;
  readonly list: ListName | undefined;
}

/**
 * Returns a positive number if `a` supersedes `b`. The era with more losses wins. Otherwise, as when two clusters
 * merge, the earlier era wins.
 */
export function compareEras(a: Era, b: Era): number {
  return a.losses - b.losses || b.sinceMs - a.sinceMs || (a.by === b.by ? 0 : a.by < b.by ? 1 : -1);
}

/** Like `compareEras`. Within an era, the higher number wins. */
export function compareLists(a: ListName, b: ListName): number {
  return compareEras(a.era, b.era) || a.number - b.number;
}

export function isIn(voters: readonly Voter[], { instance }: Pick<Voter, 'instance'>): boolean {
  return voters.some((voter) => voter.instance === instance);
}

/** Whether a node that knows the list `a` knows more than a node that knows `b`. */
export function isLater(a: ListName | undefined, b: ListName | undefined): boolean {
  return a !== undefined && (b === undefined || compareLists(a, b) > 0);
}

/** Whether a voter of `own` has the id or address of a current or previous voter of `other`. */
export function haveNodeInCommon(other: VoterList, own: VoterList): boolean {
  return [...other.voters, ...other.former].some((voter) =>
    own.voters.some(({ id, address }) => id === voter.id || address === voter.address),
  );
}

/** Whether `next` directly succeeds `before`, in the same era or as the first list of the next era. */
export function follows(before: VoterList, next: VoterList): boolean {
  const isInLine = compareEras(before.era, next.era) === 0 || next.era.losses === before.era.losses + 1;
  return isInLine && next.number === before.number + 1 && next.former.every((voter) => isIn(before.voters, voter));
}

/**
 * What a voter that is on both lists can still do without learning from the others. From three voters to four, any two
 * of them still know everything. From three to two, both together do, but one alone doesn't.
 *
 * - `all`: it can vote, and teach new voters.
 * - `votes`: it can vote, but must learn before it teaches.
 * - `nothing`: it must learn first.
 */
export function keptUnder(before: VoterList, next: VoterList): 'all' | 'votes' | 'nothing' {
  const staying = next.voters.filter((voter) => isIn(before.voters, voter)).length;
  const isSafe = (group: number): boolean => staying < group || group >= overlapOf(before.voters.length);
  if (isSafe(overlapOf(next.voters.length))) return 'all';
  return isSafe(majorityOf(next.voters.length)) ? 'votes' : 'nothing';
}

/** In an enclave of up to this many nodes, every node is a voter. */
export const MAX_VOTERS = 7;

/**
 * Returns how many of the `available` nodes become voters. Earlier releases change any list that doesn't have one,
 * three or five voters, so a mixed enclave keeps to these sizes.
 */
export function votersFor(available: number, isMixed: boolean): number {
  if (!isMixed) return Math.min(available, MAX_VOTERS);
  return [5, 3, 1].find((size) => size <= available) ?? 0;
}

/**
 * The possible values for a list's maximum TTL, in seconds. If new voters can't learn the past decisions, conditional
 * writes are unavailable for at most that TTL.
 */
const STEPS_S: readonly number[] = [60, 600, 3600, 86_400];
export const FIRST_LONGEST_S = 60;

/** Returns the smallest limit that allows this TTL. */
export function longestFor(seconds: number): number {
  return STEPS_S.find((step) => step >= seconds) ?? seconds;
}
