import { statusOf } from '../advice/operator.js';
import type { Computer } from './computer.js';
import type { Estate } from './estate.js';

/** Long enough for the nodes to find each other. */
const PATIENCE_MS = 20_000;

/**
 * The only case that needs an operator. Nodes without data directories must start a new cluster after a power cut. If
 * half or more of the seeds' addresses lead nowhere by then, they rightly wait for `begin`.
 */
export async function beginIfSeedsAreGone({ world, way, haveDisks, computers }: Estate): Promise<void> {
  const { node, seeds } = computers[0] as Computer;
  const gone = seeds.filter(({ host }) => !computers.some(({ ip, reach }) => ip === host && reach === 'dialable'));
  const areMostGone = way === 'seed' && gone.length > 0 && 2 * gone.length >= seeds.length;
  if (!areMostGone || haveDisks || node.core.formation.isSettled) return;
  await world.run(PATIENCE_MS);
  if ((await statusOf(world, node)).command !== 'begin') return;
  world.note('fault', 'an operator runs "begin"', node.id);
  world.count('advice followed: begin');
  node.process.input(() => node.begin());
}
