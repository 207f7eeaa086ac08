import { shuffled } from '../../../../src/gossip/ports/ports.js';
import { INVARIANTS } from '../../oracle/invariant.js';
import type { SimNode } from '../../world/node.js';
import type { World } from '../../world/world.js';
import { failingCalls } from '../advice/calls.js';
import { describeNodes } from '../advice/check-up.js';
import { statusOf } from '../advice/operator.js';
import { idsOf } from '../anything/fleet.js';
import { between, chance, pick, wholeBetween } from '../random.js';
import type { Scenario } from '../scenario.js';
import { OpenNetwork } from './network.js';
import { LONGEST_LOCK_S, Users } from './users.js';

const SECOND_MS = 1000;
const MINUTE_MS = 60 * SECOND_MS;
const HOUR_MS = 60 * MINUTE_MS;
/** The time that nodes get to write again, once they can reach most roots of the newest list. */
const RETURN_MS = 3 * MINUTE_MS;
/** The time from the end of an incident until all nodes must be healthy. */
const HEALTHY_MS = 4 * MINUTE_MS;

type Incident = (network: OpenNetwork) => Promise<void>;

function pass({ world, rng }: OpenNetwork, minMs: number, maxMs: number): Promise<void> {
  return world.run(between(rng, minMs, maxMs));
}

function without(nodes: readonly SimNode[], left: readonly SimNode[]): readonly SimNode[] {
  return nodes.filter((node) => !left.includes(node));
}

const volunteersVanish: Incident = async (network) => {
  await network.vanish();
  await pass(network, 0, MINUTE_MS);
};

/** A minority of the roots is away, sometimes for so long that it loses its seats. */
const rootsRestart: Incident = async (network) => {
  const away = network.some(network.roots, 1, network.minority);
  await network.end(away);
  await pass(network, 0, chance(network.rng, 0.3) ? 7 * MINUTE_MS : MINUTE_MS);
  if (chance(network.rng, 0.7)) await volunteersVanish(network);
  for (const root of away) network.restartRoot(root);
};

/** DNS serves earlier lists, which may lack the roots that are down. */
const listsAreReplayed: Incident = async (network) => {
  network.log('DNS replays old lists');
  network.world.discovery.weather = 'old';
  await rootsRestart(network);
  await pass(network, 0, MINUTE_MS);
  network.log('DNS serves the newest list');
  network.world.discovery.weather = 'truth';
};

/** A minority of the roots is cut off with some volunteers. Its side may have more nodes than the other. */
const networkSplits: Incident = async (network) => {
  const { world, roots, minority, volunteers } = network;
  const away = [...network.some(roots, 1, minority), ...network.some(volunteers, 0)];
  network.log(`cut off: ${idsOf(away)}`);
  network.excused = away;
  world.network.partition([away, without(world.nodes, away)].map((side) => side.map(({ machine }) => machine)));
  await pass(network, 10 * SECOND_MS, 6 * MINUTE_MS);
  network.log('the partition ends');
  world.network.heal();
};

/** The owner follows the guide: start the new roots, publish, and keep the old roots until the old list expires. */
const rootsChange: Incident = async (network) => {
  const old = network.some(network.roots, 1);
  const kept = without(network.roots, old);
  const added = network.startRoots(Math.max(0, wholeBetween(network.rng, 3, 5) - kept.length));
  await pass(network, 10 * SECOND_MS, MINUTE_MS);
  network.publish([...kept, ...added]);
  await network.world.run(network.listLifetimeMs);
  await network.end(old);
};

/** Roots die for good, and the owner publishes a list with new machines in their places. */
async function replaceDead(network: OpenNetwork, min: number, max: number): Promise<void> {
  const dead = network.some(network.roots, min, max);
  if (dead.length > network.minority) network.excused = 'all';
  await network.end(dead, chance(network.rng, 0.5) ? 'kill' : 'cutPower');
  // Roots that are all new can't know of old locks until a survivor finds them.
  await pass(network, dead.length === network.roots.length ? LONGEST_LOCK_S * SECOND_MS : 0, 2 * MINUTE_MS);
  network.publish([...without(network.roots, dead), ...network.startRoots(dead.length)]);
}

const INCIDENTS: readonly Incident[] = [
  volunteersVanish,
  rootsRestart,
  listsAreReplayed,
  networkSplits,
  rootsChange,
  (network) => replaceDead(network, 1, network.minority),
  (network) => replaceDead(network, network.minority + 1, network.roots.length - 1),
  (network) => replaceDead(network, network.roots.length, network.roots.length),
];

/** Describes the first node that isn't back to normal. */
async function firstTrouble({ world }: OpenNetwork): Promise<string | undefined> {
  for (const node of world.nodes) {
    if ((await statusOf(world, node)).state !== 'healthy') return `${node.id} isn't healthy`;
    const others = without(world.members, [node]).map(({ id }) => id);
    if (!node.isTransient && node.peers.join() !== others.sort().join()) return `${node.id} lists ${node.peers}`;
  }
  for (const node of world.nodes) {
    const failed = await failingCalls(world, node);
    if (failed.length > 0) return `${node.id} fails: ${failed.join(', ')}`;
  }
  return undefined;
}

async function settle(network: OpenNetwork, users: Users): Promise<void> {
  const { world } = network;
  const sinceMs = world.elapsedMs;
  for (;;) {
    await world.run(10 * SECOND_MS);
    const trouble = await firstTrouble(network);
    const waitedMs = world.elapsedMs - sinceMs;
    if (trouble === undefined || waitedMs > RETURN_MS) network.excused = [];
    if (trouble === undefined) return;
    if (waitedMs > HEALTHY_MS) users.fail(INVARIANTS.selfHealing, `${trouble}\n${await describeNodes(world)}`);
  }
}

/** Plays every incident once in random order, and repeats that until `lastsMs` have passed. */
async function play(world: World, lastsMs: number, listLifetimeMs: number, pauseMs: number): Promise<void> {
  const rng = world.fork('plan');
  const network = new OpenNetwork(world, lastsMs === 0 && chance(rng, 0.3) ? 'lan' : 'wan', listLifetimeMs);
  const users = new Users(network);
  network.publish(network.startRoots(pick(rng, [3, 3, 3, 4, 5]) ?? 3));
  network.keepSigning();
  users.start();
  await settle(network, users);
  do {
    for (const incident of shuffled(rng, INCIDENTS)) {
      network.welcome();
      await pass(network, 10 * SECOND_MS, pauseMs);
      await incident(network);
      await settle(network, users);
    }
  } while (world.elapsedMs < lastsMs);
  users.isRunning = false;
}

export const openNetwork: Scenario = {
  name: 'open-network',
  summary: 'a public network without an operator: volunteers vanish, and roots restart, change and die; writes get 201',
  isUnrestricted: true,
  play: (world) => play(world, 0, 10 * MINUTE_MS, 40 * SECOND_MS),
};

export const openNetworkDay: Scenario = {
  name: 'open-network-day',
  summary: 'like open-network, but for a whole day, and with root lists that last an hour',
  isUnrestricted: true,
  play: (world) => play(world, 24 * HOUR_MS, HOUR_MS, 15 * MINUTE_MS),
};
