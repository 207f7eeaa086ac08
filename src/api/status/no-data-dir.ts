import { listed } from '../../basics/text.js';
import { isLoopback } from '../../config/checks.js';
import { withoutBystanders } from '../../operations/assessment.js';
import type { NodeFacts } from '../../operations/node-facts.js';

/** Voters that would forget their locks in a restart. */
export interface NoDataDir {
  readonly detail: string;
  readonly voters: readonly string[];
}

export interface DiskFacts {
  readonly id: string;
  readonly host: string;
  /** `undefined` for an upstream node, which doesn't say. */
  readonly hasDataDir: boolean | undefined;
}

/** A cluster on one machine is usually a trial, so it gets no warning. */
export function noDataDirOf(facts: readonly NodeFacts[], disks: readonly DiskFacts[]): NoDataDir | undefined {
  const states = new Map(
    withoutBystanders(facts)
      .filter(({ isVoter }) => isVoter)
      .map(({ id, state }) => [id, state]),
  );
  const all = disks.filter(({ id }) => states.has(id));
  const machines = new Set(all.map(({ host }) => host).filter((host) => !isLoopback(host)));
  const voters = all
    .filter(({ id, hasDataDir }) => hasDataDir === false && states.get(id) === 'alive')
    .map(({ id }) => id)
    .sort();
  if (machines.size < 2 || voters.length === 0) return undefined;
  const [has, them] = voters.length === 1 ? ['has', 'it'] : ['have', 'them one at a time'];
  const detail =
    `${listed(voters)} ${has} no data directory, so a lock may be granted twice after a restart. ` +
    `Restart ${them} with --data-dir`;
  return { detail, voters };
}
