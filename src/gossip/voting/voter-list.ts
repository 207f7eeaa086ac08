import { formatHostPort, type HostPort } from '../address.js';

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

/** The processes that decide conditional writes. A list is identified by its era and number. */
export interface VoterList {
  readonly era: Era;
  /** Increases by one with each change. A majority of the previous voters decides each change. */
  readonly number: number;
  readonly voters: readonly Voter[];
  /** The previous voters. New voters read past decisions from a majority of them. */
  readonly former: readonly Voter[];
  /** The maximum TTL of a conditional write under this list. */
  readonly longestSeconds: number;
}

/** A sequence of voter lists that descend from the same first list. */
export interface Era {
  /** Number of times that a majority of the voters was permanently lost. */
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

export function majorityOf(count: number): number {
  return Math.floor(count / 2) + 1;
}

/**
 * Whether at least `needed` answers are true. Resolves as soon as the result is certain, so a stalled node doesn't
 * delay it.
 */
export function areEnough(answers: readonly Promise<boolean>[], needed: number): Promise<boolean> {
  return new Promise((resolve) => {
    let [yes, open] = [0, answers.length];
    const count = (isYes: boolean): void => {
      open--;
      if (isYes) yes++;
      if (yes >= needed || yes + open < needed) resolve(yes >= needed);
    };
    for (const answer of answers) void answer.then(count);
    if (answers.length < needed) resolve(false);
  });
}

/**
 * Returns a positive number if `a` supersedes `b`. The era with more losses wins. Otherwise, as when two clusters
 * merge, the earlier era wins.
 */
export function compareEras(a: Era, b: Era): number {
  return a.losses - b.losses || b.sinceMs - a.sinceMs || (a.by === b.by ? 0 : a.by < b.by ? 1 : -1);
}

/** Like `compareEras`. Within an era, the higher number wins. */
export function compareLists(a: VoterList, b: VoterList): number {
  return compareEras(a.era, b.era) || a.number - b.number;
}

export function isIn(voters: readonly Voter[], { instance }: Pick<Voter, 'instance'>): boolean {
  return voters.some((voter) => voter.instance === instance);
}

/**
 * Whether a voter on both lists may vote under `next` without first learning past decisions from the others. This is
 * safe in either of two cases:
 *
 * - Every majority of `next` includes a new voter, which has learned those decisions.
 * - Every majority of `next` overlaps every majority of `before`.
 *
 * Otherwise all voters must learn.
 */
export function keepsMemory(before: VoterList, next: VoterList, voter: Pick<Voter, 'instance'>): boolean {
  const follows = compareEras(before.era, next.era) === 0 && next.number === before.number + 1;
  if (!follows || !isIn(before.voters, voter)) return false;
  const [was, is] = [before.voters.length, next.voters.length];
  return (
    next.voters.filter((each) => isIn(before.voters, each)).length < majorityOf(is) ||
    majorityOf(was) + majorityOf(is) > was
  );
}

export const MAX_SEATS = 5;

/**
 * Returns the number of voters for an enclave: enough to tolerate one or two failures, and few enough to keep votes
 * fast.
 */
export function votersFor(replicas: number): number {
  if (replicas >= MAX_SEATS) return MAX_SEATS;
  return replicas >= 3 ? 3 : 1;
}

/**
 * The possible values for a list's maximum TTL, in seconds. If a majority of the voters is lost, conditional writes are
 * unavailable for that TTL.
 */
const STEPS_S: readonly number[] = [60, 600, 3600, 86_400];
export const FIRST_LONGEST_S = 60;

/** Returns the smallest limit that allows this TTL. */
export function longestFor(seconds: number): number {
  return STEPS_S.find((step) => step >= seconds) ?? seconds;
}
