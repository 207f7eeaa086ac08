import { formatHostPort, type HostPort } from '../address.js';

/** One process that votes. A node that has restarted has forgotten what it promised, and is another process. */
export interface Voter {
  readonly id: string;
  /** The name of the process start. */
  readonly instance: string;
  /** That of the process when it became a voter. A later one of another instance shows that the process has ended. */
  readonly incarnation: number;
  /** As `host:port`. Another process there shows the same, whatever id it has. */
  readonly address: string;
}

/** Who decides conditional writes. All with the same era and number are the same list. */
export interface VoterList {
  readonly era: Era;
  /** Rises by one with each change, which a majority of the voters before decides. */
  readonly number: number;
  readonly voters: readonly Voter[];
  /** The voters before. Those that are new learn from a majority of them what was decided. */
  readonly former: readonly Voter[];
  /** The longest lifetime that a conditional write has under this list, in seconds. */
  readonly longestSeconds: number;
}

/** What begins with a first list. */
export interface Era {
  /** How often a majority of the voters was lost for good. */
  readonly losses: number;
  /** When it began, by the time of the cluster, in milliseconds. */
  readonly sinceMs: number;
  /** The instance that began it. */
  readonly by: string;
}

/** The process that bears this id now, as a voter. */
export function voterOf(
  { id, address }: { readonly id: string; readonly address: HostPort },
  { instance, incarnation }: Pick<Voter, 'instance' | 'incarnation'>,
): Voter {
  return { id, instance, incarnation, address: formatHostPort(address) };
}

/** How many of so many make a majority. */
export function majorityOf(count: number): number {
  return Math.floor(count / 2) + 1;
}

/** Whether so many of them say yes. Resolves as soon as that is certain: one that stands still holds up nobody. */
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
 * Positive where `a` counts and `b` does not any more. Of two clusters that meet, the one keeps its list that began it earlier.
 */
export function compareEras(a: Era, b: Era): number {
  return a.losses - b.losses || b.sinceMs - a.sinceMs || (a.by === b.by ? 0 : a.by < b.by ? 1 : -1);
}

/** As `compareEras`; within one era the higher number counts. */
export function compareLists(a: VoterList, b: VoterList): number {
  return compareEras(a.era, b.era) || a.number - b.number;
}

export function isIn(voters: readonly Voter[], { instance }: Pick<Voter, 'instance'>): boolean {
  return voters.some((voter) => voter.instance === instance);
}

/**
 * Whether this voter may vote in `next` with what it knows from `before`, in which it has voted. A majority of `next` without one
 * that is new has to share a voter with each majority of `before`. If it does not, all have to learn.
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

/** How many voters an enclave of so many replicas has: enough to lose one, or two, and few enough to be asked at once. */
export function votersFor(replicas: number): number {
  if (replicas >= MAX_SEATS) return MAX_SEATS;
  return replicas >= 3 ? 3 : 1;
}

/** The lifetimes up to which lists go, in seconds: after the loss of a majority, conditional writes have to wait for so long. */
const STEPS_S: readonly number[] = [60, 600, 3600, 86_400];
export const FIRST_LONGEST_S = 60;

/** The least of these steps that allows such a lifetime. */
export function longestFor(seconds: number): number {
  return STEPS_S.find((step) => step >= seconds) ?? seconds;
}
