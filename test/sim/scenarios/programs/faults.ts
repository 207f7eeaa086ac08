import { type Rng, sample } from '../../../../src/ports/ports.js';
import type { LinkFault } from '../../world/client-links.js';
import type { Seat, SimCluster } from '../cluster.js';
import { recovered } from '../jobs/jobs.js';
import { between, chance, pick } from '../random.js';
import type { Program } from './program.js';

export interface Stage {
  readonly cluster: SimCluster;
  readonly programs: readonly Program[];
  readonly victim: Seat;
  readonly rng: Rng;
}

/** Returns when the next fault may start. */
type Fault = (stage: Stage) => Promise<void>;

async function pause({ world }: SimCluster, seat: Seat | undefined, ms: number): Promise<void> {
  if (seat?.node) world.stall(seat.node, ms);
  await world.run(ms);
}

/** Long enough for clients to fail over. */
const freeze: Fault = ({ cluster, victim, rng }) => pause(cluster, victim, between(rng, 1500, 4500));

/** Long enough for nodes to use the next coordinator, but too short for clients to notice. */
const stallCoordinator: Fault = ({ cluster, rng }) => {
  const first = cluster.members[0]?.core.cluster.listChanger.list?.voters[0];
  return pause(
    cluster,
    cluster.seats.find(({ id }) => id === first?.id),
    between(rng, 300, 800),
  );
};

/** The fault outlasts this call, so it overlaps with the next. */
async function disturb({ cluster, programs, victim, rng }: Stage, what: string, fault: LinkFault): Promise<void> {
  const { world } = cluster;
  const machine = cluster.machine(victim);
  const ms = between(rng, 300, 3000);
  world.note('fault', `clients' ${fault.direction} are ${what} for ${ms.toFixed(0)} ms`, victim.id);
  for (const { links } of programs) {
    links.faults.set(machine, fault);
    world.after(ms, () => links.faults.get(machine) === fault && links.faults.delete(machine));
  }
  await world.run(ms / 2);
}

const anyDirection = ({ rng }: Stage): LinkFault['direction'] => (chance(rng, 0.5) ? 'requests' : 'answers');

const deliverLate: Fault = (stage) =>
  disturb(stage, 'late', { direction: 'requests', delayMs: () => between(stage.rng, 1000, 6000) });

const delay: Fault = (stage) =>
  disturb(stage, 'slow', { direction: anyDirection(stage), delayMs: () => between(stage.rng, 0, 1200) });

const drop: Fault = (stage) =>
  disturb(stage, 'dropped', { direction: anyDirection(stage), delayMs: () => Number.POSITIVE_INFINITY });

const reset: Fault = (stage) =>
  disturb(stage, 'reset', { direction: anyDirection(stage), delayMs: () => between(stage.rng, 5, 2000), resets: true });

/** If the node returns with its clock ahead, the cluster time jumps. */
const crash: Fault = async ({ cluster, victim, rng }) => {
  const { world } = cluster;
  await recovered(cluster);
  if (victim.node === undefined) return;
  world[chance(rng, 0.5) ? 'kill' : 'cutPower'](victim.node);
  if (chance(rng, 0.3)) world.jumpClock(victim.node, between(rng, -5000, 5000));
  await world.run(between(rng, 100, 2500));
  cluster.machine(victim).hasPower = true;
  cluster.start(victim);
};

/** The node's messages to its peers are late or lost, while clients still reach it. */
const cutOff: Fault = async ({ cluster, victim, rng }) => {
  const { world, seats } = cluster;
  const conditions = pick(rng, [{ path: 'silent' }, { delay: { kind: 'uniform', minMs: 100, maxMs: 2500 } }] as const);
  const links = seats.map((seat) => [cluster.machine(victim), cluster.machine(seat)] as const);
  world.note('fault', `links to peers: ${JSON.stringify(conditions)}`, victim.id);
  for (const link of links) world.network.setLink(...link, conditions);
  await world.run(between(rng, 300, 2500));
  for (const link of links) world.network.setLink(...link, undefined);
};

const restart: Fault = async ({ cluster, victim, rng }) => {
  await recovered(cluster);
  await cluster.leave(victim);
  await cluster.world.run(between(rng, 0, 1000));
  cluster.start(victim);
};

/** Waits for the end of a fault on the clients' links. */
function alone(fault: Fault): Fault {
  return async (stage) => {
    await fault(stage);
    await stage.cluster.world.runUntil(() => stage.programs.every(({ links }) => links.faults.size === 0), 3000);
  };
}

/** A firewall drops the packets of as many members as may fail. Clients and attached nodes may still reach them. */
export const dropMinority: Fault = async ({ cluster, programs, victim, rng }) => {
  const { world, seats } = cluster;
  const members = seats.filter(({ node }) => !node?.isTransient);
  const others = members.filter((seat) => seat !== victim);
  const minority = [victim, ...sample(rng, others, Math.ceil(members.length / 2) - 2)];
  const machines = minority.map((seat) => cluster.machine(seat));
  const rest = (chance(rng, 0.5) ? seats : members)
    .map((seat) => cluster.machine(seat))
    .filter((machine) => !machines.includes(machine));
  const ms = between(rng, 500, 15_000);
  const cutOffPrograms = chance(rng, 0.5) ? programs : [];
  const ids = minority.map(({ id }) => id);
  world.note('fault', `${ids} are cut off from peers and ${cutOffPrograms.length} programs for ${ms.toFixed(0)} ms`);
  const paths = machines.flatMap((one) => rest.flatMap((other) => [[one, other] as const, [other, one] as const]));
  for (const path of paths) world.network.setLink(...path, { path: 'silent' });
  for (const { links } of cutOffPrograms)
    for (const machine of machines)
      links.faults.set(machine, { direction: 'requests', delayMs: () => Number.POSITIVE_INFINITY });
  await world.run(ms);
  for (const path of paths) world.network.setLink(...path, undefined);
  for (const { links } of programs) links.faults.clear();
};

/** Each of these affects one node, and is over when it returns. */
export const SINGLE_FAULTS: readonly Fault[] = [
  freeze,
  stallCoordinator,
  crash,
  restart,
  cutOff,
  ...[deliverLate, reset, drop].map(alone),
];

export const FAULTS: readonly Fault[] = [freeze, stallCoordinator, deliverLate, delay, drop, reset, crash, cutOff];
