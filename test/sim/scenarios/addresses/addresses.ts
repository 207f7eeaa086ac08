import { checkReconciled } from '../../oracle/reconciled.js';
import type { World } from '../../world/world.js';
import { between, chance, pick, wholeBetween } from '../random.js';
import type { Scenario } from '../scenario.js';
import { Estate } from './estate.js';
import { possibleEvents } from './events.js';
import { beginIfSeedsAreGone } from './operator.js';
import { Roles } from './roles.js';
import { Users } from './users.js';
import { Verdict } from './verdict.js';

const START_MS = 3000;

async function play(world: World): Promise<void> {
  const estate = new Estate(world);
  const users = new Users(estate);
  const roles = new Roles(estate);
  const rng = world.fork('plan');
  const verdict = new Verdict(estate, roles);
  const settle = async (): Promise<void> => {
    await beginIfSeedsAreGone(estate);
    await verdict.oneCluster();
    users.clusterIsWhole();
  };
  for (const line of estate.summary) world.note('fault', line);
  estate.updateNames(0);
  for (const computer of estate.computers) {
    computer.connect(computer === estate.laptop && chance(rng, 0.3) ? 'hidden' : 'dialable');
    world.after(between(rng, 1, START_MS), () => computer.start());
  }
  roles.watch();
  await world.run(START_MS);
  await settle();
  users.start();
  for (let left = wholeBetween(rng, 2, 5); left > 0; left--) {
    await world.run(between(rng, 0, 12_000));
    await pick(rng, possibleEvents(estate))?.({ world, estate, users, rng });
    // Otherwise the next event hits nodes that are still recovering.
    if (left === 1 || chance(rng, 0.6)) await settle();
  }
  await verdict.allCallsWork();
  users.stop();
  await verdict.allNodesHold(users.notes);
  await verdict.oneCluster();
  await checkReconciled(world);
}

export const addresses: Scenario = {
  name: 'addresses',
  summary: 'addresses change, swap, float and vanish under running nodes, which must end as one cluster with one list',
  isUnrestricted: true,
  play,
};
