import type { Change, Variables } from './changes.js';
import type { RolledCluster } from './rolled-cluster.js';
import { type Tally, type Terms, Trial } from './trial.js';

/** What became of a change or a scenario. */
export interface Outcome extends Tally {
  readonly change: Pick<Change, 'name' | 'says'>;
  readonly terms: Terms;
  /** The node that was not ready in time, as `round.node`, what it said, and what it said with its former options. */
  readonly stopped?: { readonly at: string; readonly said: string; readonly saidAgain: string | undefined };
  /** The first expectation of a scenario that failed, and the last log lines of its nodes. */
  readonly fault?: { readonly text: string; readonly logs: string };
}

/** Rolls a change out, stops where a node is not ready in time, and takes the change back there. */
export async function rollOut(change: Change, terms: Terms, common: Variables): Promise<Outcome> {
  const trial = await Trial.open(terms, common);
  try {
    await trial.cluster.start(change.before);
    await trial.load();
    const stopped = await goThrough(change, trial.cluster, terms);
    return { change, terms, ...(await trial.tally(trial.cluster.nodes)), ...(stopped && { stopped }) };
  } finally {
    await trial.close();
  }
}

async function goThrough(change: Change, cluster: RolledCluster, terms: Terms): Promise<Outcome['stopped']> {
  let former = change.before ?? (() => ({}));
  for (const [round, variablesOf] of change.rounds.entries()) {
    for (let number = 0; number < terms.nodes; number++) {
      const enough = terms.isBrief ? change.says : undefined;
      const { asksNext } = change;
      const said = await cluster.restart(number, variablesOf, { timeoutMs: terms.patienceMs, enough, asksNext });
      if (said === undefined) continue;
      return { at: `${round + 1}.${number + 1}`, said, saidAgain: await cluster.restart(number, former) };
    }
    former = variablesOf;
  }
  return undefined;
}

/**
 * Whether a change went as it has to: no value is lost, writes go on but for a second, a right one reaches all nodes, and a wrong
 * one stops at the first node that it separates, which says why, and can be taken back there. It separates nobody where the others
 * make up for it.
 */
export function isAsItShouldBe({ change, terms, lost, failed, stopped, fault }: Outcome): boolean {
  if (fault !== undefined || lost > 0 || failed > terms.rate) return false;
  if (stopped === undefined) return true;
  return change.says?.test(stopped.said) === true && stopped.saidAgain === undefined;
}
