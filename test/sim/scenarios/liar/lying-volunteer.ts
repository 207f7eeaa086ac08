import { readinessOf } from '../../../../src/api/status/readiness.js';
import { isLive } from '../../../../src/gossip/peers/member.js';
import { PREVIOUS_PROTOCOL } from '../../../../src/wire/protocol.js';
import { isIn } from '../../../../src/wire/voter-list.js';
import { BoundsHold } from '../../oracle/bounds.js';
import { INVARIANTS } from '../../oracle/invariant.js';
import type { Oracle } from '../../oracle/oracle.js';
import type { SimNode } from '../../world/node.js';
import { startUpstream } from '../../world/upstream-host.js';
import type { World } from '../../world/world.js';
import { idsOf } from '../anything/fleet.js';
import { OpenNetwork } from '../open-network/network.js';
import { between, chance, pick, wholeBetween } from '../random.js';
import type { Scenario } from '../scenario.js';
import { Clients } from './clients.js';
import { DAY_MS, ENCLAVE, TRICKS, type Trick } from './inventions.js';
import { Liar } from './liar.js';
import { RootChecks } from './root-checks.js';

const SECOND_MS = 1000;
/** The time that the roots get to notice a dead root, or to take a restarted root back. */
const RECOVERY_MS = 60 * SECOND_MS;
const OUTAGES = 2;
/** A crowded run costs four times as much, so the first few seeds have none. */
const CROWDED_EVERY = 6;

function isReady({ core }: SimNode): boolean {
  return readinessOf(core).ready;
}

function startVolunteer(network: OpenNetwork, isTransient = false): void {
  const { world, rng } = network;
  const offsetMs = pick(rng, [0, 0, 0, 0, DAY_MS, -DAY_MS]) ?? 0;
  const config = {
    ...(chance(rng, 0.3) && { maxTtlSeconds: 600 }),
    ...(chance(rng, 0.2) && { protocol: PREVIOUS_PROTOCOL }),
    ...(isTransient && { inbound: 'false' as const }),
  };
  world.network.machineAt(world.freeAddress()).wall.offsetMs = offsetMs;
  const { id } = network.start(isTransient ? 't' : 'v', chance(rng, 0.3), config);
  network.log(`${id} has ${JSON.stringify({ ...config, offsetMs })}`);
}

async function startNodes(network: OpenNetwork): Promise<void> {
  const { world, rng } = network;
  network.publish(network.startRoots(chance(rng, 0.25) ? 5 : 3));
  await awaitRoots(network);
  // Above 11 nodes, writes travel through relays.
  const volunteers = world.seed % CROWDED_EVERY === 0 ? 10 : wholeBetween(rng, 1, 4);
  for (let count = 0; count < volunteers; count++) startVolunteer(network);
  if (chance(rng, 0.5)) startVolunteer(network, true);
  if (chance(rng, 0.3)) {
    const seeds = network.roots.map(({ address }) => address);
    network.log('an upstream node starts');
    startUpstream(world, { id: 'old', enclave: ENCLAVE, seeds, flavour: 'go' });
  }
  await world.run(3 * SECOND_MS);
  const late = (): readonly SimNode[] => world.members.filter((node) => !isReady(node));
  if (!(await world.runUntil(() => late().length === 0, RECOVERY_MS)))
    network.fail(INVARIANTS.volunteersServe, `not ready: ${idsOf(late())}`);
}

/** Waits until every root is ready, lists the other roots, and has all of them as voters. */
async function awaitRoots(network: OpenNetwork): Promise<void> {
  const { world, roots } = network;
  const lacks = ({ id, core: { cluster } }: SimNode, other: SimNode): boolean =>
    !isIn(cluster.listChanger.list?.voters ?? [], other.self) ||
    (id !== other.id && cluster.members.get(other.id)?.state !== 'alive');
  const late = (): readonly SimNode[] =>
    roots.filter((root) => roots.some((node) => lacks(node, root)) || !isReady(root));
  for (const untilMs = world.elapsedMs + RECOVERY_MS; late().length > 0; await world.run(SECOND_MS / 2)) {
    if (world.elapsedMs < untilMs) continue;
    const reasons = late().flatMap(({ core }) => readinessOf(core).failed);
    network.fail(INVARIANTS.rootsAreReady, `not back as voters: ${idsOf(late())}; ${reasons.join('; ')}`);
  }
}

async function loseMinority(network: OpenNetwork, liar: Liar): Promise<void> {
  const { world, rng } = network;
  const away = network.some(network.roots, 1, network.minority);
  await network.end(away);
  const isListed = ({ id }: SimNode): boolean =>
    network.roots.some((root) => {
      const member = away.includes(root) ? undefined : root.core.cluster.members.get(id);
      return member !== undefined && isLive(member);
    });
  if (chance(rng, 0.7) && !(await world.runUntil(() => !away.some(isListed), RECOVERY_MS)))
    network.fail(INVARIANTS.rootsAreListed, `still listed as alive: ${idsOf(away.filter(isListed))}`);
  await world.run(between(rng, 0, 5 * SECOND_MS));
  // The liar may reach a new process before any root does.
  if (chance(rng, 0.5)) {
    network.log(`${idsOf(away)} will not reach the other roots at first`);
    const others = network.roots.filter((root) => !away.includes(root));
    world.network.partition(
      [away, others].map((side) => side.map(({ machine }) => machine)),
      'refused',
    );
    world.after(between(rng, 0, 3 * SECOND_MS), () => world.network.heal());
  }
  for (const root of away) liar.rush(network.restartRoot(root));
  await awaitRoots(network);
}

/** Returns the liar, so that a test can see what it has sent. */
export async function playWith(world: World, oracle: Oracle, tricks: readonly Trick[]): Promise<Liar> {
  // The other invariants assume that every value comes from a simulated client.
  oracle.unrestrict([BoundsHold]);
  const network = new OpenNetwork(world, 'lan', 7 * DAY_MS);
  await startNodes(network);
  const clients = new Clients(network, new RootChecks(network));
  await world.run(3 * SECOND_MS);
  network.log(`the liar starts, and uses: ${tricks.join(', ')}`);
  const liar = world.adopt(new Liar(network, tricks));
  for (let outage = 0; outage < OUTAGES; outage++) {
    await world.run(between(network.rng, 4 * SECOND_MS, 10 * SECOND_MS));
    await loseMinority(network, liar);
  }
  await clients.finish();
  return liar;
}

export const lyingVolunteer: Scenario = {
  name: 'lying-volunteer',
  summary:
    'a volunteer lies in every kind of message while roots restart; the roots keep their voters, time and values',
  isUnrestricted: true,
  async play(world, oracle) {
    const rng = world.fork('tricks');
    await playWith(
      world,
      oracle,
      TRICKS.filter(() => chance(rng, 0.6)),
    );
  },
};
