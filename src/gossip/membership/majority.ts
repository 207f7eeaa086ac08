import { countsForQuorum, isGone, isLive, type Member } from './member.js';

/**
 * Whether a node reaches more than half of an enclave's replicas.
 *
 * - `held`: it does, or it knows no replicas in that enclave.
 * - `doubtful`: it does only if recent suspects turn out to be alive.
 * - `lost`: it doesn't. The other replicas may be running behind a partition.
 */
export type Majority = 'held' | 'doubtful' | 'lost';

/** The other replicas of one enclave. Learners are left out, so that a migration doesn't shift the majority. */
export interface Headcount {
  /** Includes dead replicas. */
  known: number;
  /** Replicas that are alive, or suspect but not yet overdue. */
  expected: number;
  alive: number;
}

const NOBODY: Readonly<Headcount> = { known: 0, expected: 0, alive: 0 };

export function headcounts(members: Iterable<Member>, overdue: ReadonlySet<string>): ReadonlyMap<string, Headcount> {
  const counts = new Map<string, Headcount>();
  for (const member of members) {
    if (!countsForQuorum(member) || isGone(member)) continue;
    const count = counts.get(member.enclave) ?? { ...NOBODY };
    counts.set(member.enclave, count);
    count.known++;
    if (isLive(member) && !overdue.has(member.id)) count.expected++;
    if (member.state === 'alive') count.alive++;
  }
  return counts;
}

/** @param own 1 if this node is one of the enclave's replicas */
export function majorityOf(own: 0 | 1, { known, expected, alive }: Headcount = NOBODY): Majority {
  if (known === 0 || 2 * (alive + own) > known + own) return 'held';
  return 2 * (expected + own) > known + own ? 'doubtful' : 'lost';
}
