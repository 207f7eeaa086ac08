import { type Rng, shuffled } from '../../../../src/ports/ports.js';
import { BoundsHold } from '../../oracle/bounds.js';
import type { World } from '../../world/world.js';
import type { Seat } from '../cluster.js';
import { TTL_S } from '../programs/subject.js';
import { between, chance, pick, wholeBetween } from '../random.js';
import type { Scenario } from '../scenario.js';
import { UnequalNodes, without } from './nodes.js';
import { Users } from './users.js';

/** No incident starts later, so that the run ends before the programs' values expire. */
const LAST_INCIDENT_MS = (1000 * TTL_S) / 3;
const INCIDENTS = 3;
/** The time in which a restarted node copies the few values of a run. */
const CATCH_UP_MS = 10_000;

interface Stage {
  readonly world: World;
  readonly nodes: UnequalNodes;
  readonly users: Users;
  readonly rng: Rng;
}

/** Every node runs again when an incident returns. */
type Incident = (stage: Stage) => Promise<void>;

/**
 * Picks up to `count` members that the cluster can spare, so that no promise has an excuse. An ordinary member stays,
 * and so does a majority that can be dialled.
 */
function spareMembers({ nodes, rng }: Stage, count = wholeBetween(rng, 1, 3)): readonly Seat[] {
  const away: Seat[] = [];
  const candidates = shuffled(rng, without(nodes.members, [pick(rng, nodes.ordinary) as Seat]));
  // Often the members that have all the data go first, so that the others make up the quorum.
  const mayLackData = (seat: Seat): number => Number(nodes.has(seat, 'memory') || nodes.has(seat, 'TTL'));
  if (chance(rng, 0.6)) candidates.sort((a, b) => mayLackData(a) - mayLackData(b));
  for (const seat of candidates) {
    if (away.length < count && nodes.hasMajorityWithout([...away, seat], 'address')) away.push(seat);
  }
  return away;
}

/** Lets the users call while some nodes are away. */
async function goOnWithout({ world, users, rng }: Stage, away: readonly Seat[]): Promise<void> {
  await world.run(between(rng, 0, 10_000));
  await users.visit();
  await users.expectService(away);
}

/** Starts stopped nodes. Sometimes the users call at once, while those nodes catch up. */
async function restart({ world, nodes, users, rng }: Stage, seats: readonly Seat[]): Promise<void> {
  for (const seat of seats) nodes.cluster.start(seat);
  if (chance(rng, 0.2)) await users.visit();
  await world.run(CATCH_UP_MS);
}

const crash: Incident = async (stage) => {
  const away = spareMembers(stage, 1);
  for (const { node } of away) if (node) stage.world[chance(stage.rng, 0.5) ? 'kill' : 'cutPower'](node);
  await goOnWithout(stage, away);
  await restart(stage, away);
};

const stopSome: Incident = async (stage) => {
  const away = spareMembers(stage);
  for (const seat of away) {
    await stage.nodes.cluster.leave(seat);
    await stage.world.run(between(stage.rng, 1000, 5000));
  }
  await goOnWithout(stage, away);
  await restart(stage, away);
};

const partition: Incident = async (stage) => {
  const { world, nodes } = stage;
  const { cluster } = nodes;
  const away = spareMembers(stage);
  world.note('fault', `cut off: ${away.map(({ id }) => id).join(' ')}`);
  world.network.partition(
    [away, without(cluster.seats, away)].map((side) => side.map((seat) => cluster.machine(seat))),
  );
  await goOnWithout(stage, away);
  world.note('fault', 'the partition ends');
  world.network.heal();
  await world.run(CATCH_UP_MS);
};

/** The roots must go on, however many volunteers there were. */
const volunteersVanish: Incident = async (stage) => {
  const { world, nodes } = stage;
  const volunteers = without(nodes.members, nodes.roots);
  if (!nodes.hasMajorityWithout(volunteers, 'address')) return;
  for (const { node } of volunteers) if (node) world.cutPower(node);
  await goOnWithout(stage, volunteers);
  await restart(stage, volunteers);
};

async function play(world: World): Promise<void> {
  const nodes = new UnequalNodes(world);
  const stage = { world, nodes, users: new Users(nodes), rng: world.fork('plan') };
  const { users, rng } = stage;
  for (const line of nodes.summary) world.note('fault', line);
  const incidents = [crash, stopSome, stopSome, partition, ...(nodes.roots.length > 0 ? [volunteersVanish] : [])];
  const fillsFirst = chance(rng, 0.6);
  await nodes.cluster.startAll();
  await world.run(CATCH_UP_MS);
  await users.expectService();
  await users.writeNotes([10, 10, 10]);
  if (fillsFirst) await users.fillSmallNodes();
  await users.createAll();
  if (!fillsFirst) await users.fillSmallNodes();
  for (let round = 0; round < INCIDENTS && world.elapsedMs < LAST_INCIDENT_MS; round++) {
    await users.visit();
    // Often long enough for voters to forget idle keys, or for a lower TTL limit to pass.
    await world.run(between(rng, 0, 40_000));
    await pick(rng, incidents)?.(stage);
    await users.expectService();
  }
  await users.conclude();
}

export const unequal: Scenario = {
  name: 'unequal',
  summary: 'nodes with less memory, a lower TTL limit, the previous protocol, another root list or a wrong address',
  isUnrestricted: true,
  play: (world, oracle) => {
    // The other invariants know only the writes of the oracle's own clients.
    oracle.unrestrict([BoundsHold]);
    return play(world);
  },
};
