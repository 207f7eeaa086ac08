import type { Oracle } from '../oracle/oracle.js';
import { EQUAL_WITHIN_MS } from '../oracle/rest.js';
import type { SimNode } from '../world/node.js';
import type { World } from '../world/world.js';
import { AFTER_FAULTS_MS, Buggify, type BuggifyOptions, EQUAL_AFTER_FAULTS_MS } from './buggify.js';
import { reached, running, type Seat, SimCluster } from './cluster.js';
import { drawWorld } from './drawn.js';
import { between, chance, wholeBetween } from './random.js';
import type { Scenario } from './scenario.js';
import { CHECKS } from './traps/support.js';
import { expectStatus, Workload } from './workload.js';

/** Names of the extra checks that the tree scenarios make. A violation reports the name in its `invariant` field. */
export const TREE_CHECKS = {
  attached: 'all transients attach in time',
  moves: 'after a goodbye, a child switches parents before its socket closes',
  resent: 'a write survives the loss of the parent it was sent to',
  alone: 'a transient without a parent returns 202',
  flaps: 'no transient flaps between parents',
  shares: 'children spread evenly over the surviving parents',
  majority: 'a transient leaves a parent that is cut off from the majority',
  admits: 'a transient reports whether it is cut off',
  home: 'a transient attaches to its own enclave if it can',
} as const;

/** A transient compares its data with its parent every 8 to 12 s, so it can lag behind by this much. */
export const CARRIED_MS = 12_000;

/** `EQUAL_WITHIN_MS` plus the time that transients need to catch up. */
export const EQUAL_AND_CARRIED_MS: number = EQUAL_WITHIN_MS + CARRIED_MS;

/** Waits until every transient is attached and returns the time it took. Reports a violation on timeout. */
export function allAttachedWithin(
  cluster: SimCluster,
  oracle: Oracle,
  when: string,
  withinMs: number,
): Promise<number> {
  const detached = (): readonly string[] =>
    cluster.transients.flatMap((node) => (oracle.tree.parentOf(node) === undefined ? [node.id] : []));
  const why = (): string => `${when}, still without a parent: ${detached().join(' ')}`;
  return reached(cluster.world, TREE_CHECKS.attached, () => detached().length === 0, withinMs, why);
}

/** Returns the transients currently attached to `parent`. */
export function childrenOf({ transients }: SimCluster, oracle: Oracle, parent: SimNode): readonly SimNode[] {
  return transients.filter((node) => oracle.tree.parentOf(node) === parent);
}

const FOREIGN = 2;
const HOME = 'second';

/**
 * Time allowed for a transient to move to a parent in its own enclave. It learns of such a parent from its current one,
 * either in the welcome message or in a later update.
 */
const HOMEWARD_MS = 2000;

/** A child abandons an unresponsive parent after 10 s. */
const SILENT_MS = 12_000;

const ALL_TOGETHER_MS = 35_000;

/**
 * A parent in another enclave is a fallback. It tells the transient about members of the transient's own enclave, and
 * relays writes until one of them is reachable.
 */
export const treeAbroad: Scenario = {
  name: 'tree-abroad',
  summary:
    'transients seeded only with another enclave find their own, use the other while their own is cut off, and return',
  play: async (world, oracle) => {
    const cluster = await running(new SimCluster(world, { seeds: FOREIGN }), FOREIGN);
    const abroad = cluster.seats.slice();
    const travellers = cluster.addTransients(2, HOME);
    for (const seat of travellers) cluster.start(seat);
    await attachedTo(cluster, oracle, 'default', HOMEWARD_MS);
    await expectStatus(world, travellers, 202, 'while the enclave has no members');
    const home = cluster.add(3, HOME);
    for (const seat of home) cluster.start(seat);
    await attachedTo(cluster, oracle, HOME, ALL_TOGETHER_MS);
    await cluster.allKnowAllWithin(ALL_TOGETHER_MS);
    await expectStatus(world, travellers, 201, 'in the home enclave');

    const groups = [home, travellers].map((seats) => seats.map((seat) => cluster.machine(seat)));
    world.network.partition(groups);
    await attachedTo(cluster, oracle, 'default', SILENT_MS);
    await expectStatus(world, [...travellers, ...home, ...abroad], 201, 'through another enclave');
    world.network.heal();
    await attachedTo(cluster, oracle, HOME, ALL_TOGETHER_MS);
    await oracle.atRest({ replicas: 'complete', equalWithinMs: EQUAL_AND_CARRIED_MS });
  },
};

/** Waits until every transient is attached to a node in `enclave`. */
async function attachedTo(cluster: SimCluster, oracle: Oracle, enclave: string, withinMs: number): Promise<void> {
  const elsewhere = (): readonly SimNode[] =>
    cluster.transients.filter((node) => oracle.tree.parentOf(node)?.enclave !== enclave);
  const why = (): string =>
    `not in ${enclave}: ${elsewhere()
      .map(({ id }) => id)
      .join(' ')}`;
  const what = enclave === HOME ? TREE_CHECKS.home : TREE_CHECKS.attached;
  await reached(cluster.world, what, () => elsewhere().length === 0, withinMs, why);
}

const SUBSTRATES = 3;
const CROWD = 300;

const ATTACHED_MS = 3000;
const WATCHED_MS = 30_000;

/** After a parent is lost, each remaining parent may have at most this many times the average number of children. */
const UNEVEN = 1.2;

export const treeCrowd: Scenario = {
  name: 'tree-crowd',
  summary:
    '300 transients on 3 substrates; one substrate is killed; its children reattach evenly within 3 s and switch only once',
  play: async (world, oracle) => {
    const cluster = await running(new SimCluster(world, { config: { maxChildren: 400 } }), SUBSTRATES);
    const crowd = cluster.addTransients(CROWD);
    await cluster.startAll();
    await allAttachedWithin(cluster, oracle, 'after the start', ATTACHED_MS);
    await expectStatus(world, crowd.slice(0, 10), 201, 'with many transients');
    const [victim, ...survivors] = cluster.seats.slice(0, SUBSTRATES);
    if (victim?.node === undefined) return;
    const before = new Map(cluster.transients.map((node) => [node, oracle.tree.welcomes(node)]));
    const orphans = new Set(childrenOf(cluster, oracle, victim.node));
    world.kill(victim.node);
    await allAttachedWithin(cluster, oracle, 'after the kill', ATTACHED_MS);
    expectShares(cluster, oracle, survivors);
    await expectStatus(world, crowd.slice(0, 10), 201, 'after the kill');
    await world.run(WATCHED_MS);
    for (const [node, welcomes] of before) {
      const moves = oracle.tree.welcomes(node) - welcomes;
      if (moves === (orphans.has(node) ? 1 : 0)) continue;
      world.violated(TREE_CHECKS.flaps, `${node.id} switched parents ${moves} times`);
    }
    await oracle.atRest({ replicas: 'complete', equalWithinMs: EQUAL_AND_CARRIED_MS });
  },
};

function expectShares(cluster: SimCluster, oracle: Oracle, survivors: readonly Seat[]): void {
  const most = (CROWD / survivors.length) * UNEVEN;
  const nodes = survivors.flatMap(({ node }): readonly SimNode[] => (node === undefined ? [] : [node]));
  for (const node of nodes) {
    const { length } = childrenOf(cluster, oracle, node);
    cluster.world.note('reached', `${node.id} has ${length} children`);
    if (length > most) cluster.world.violated(TREE_CHECKS.shares, `${node.id} has ${length} of ${CROWD} children`);
  }
}

function drawn(name: string, summary: string, options: BuggifyOptions): Scenario {
  return {
    name,
    summary,
    world: drawWorld,
    play: async (world, oracle) => {
      const rng = world.fork('plan');
      const cluster = drawTree(world);
      const workload = new Workload(world, { perSecond: between(rng, 1, 6), hosts: () => cluster.nodes });
      const faults = new Buggify(world, cluster, options);
      await cluster.startAll();
      workload.start();
      if (chance(rng, 0.5)) await world.run(between(rng, 0, 10_000));
      faults.start();
      await world.run(between(rng, 30_000, 60_000));
      workload.stop();
      await faults.stop();
      await oracle.atRest({ withinMs: AFTER_FAULTS_MS, equalWithinMs: EQUAL_AFTER_FAULTS_MS + CARRIED_MS });
    },
  };
}

/** Like `mixed`, but in a smaller cluster with attached nodes. */
export const treeFaults: Scenario = drawn(
  'tree-faults',
  '3 to 6 substrates and 2 to 8 transients in 1 or 2 enclaves; 30 to 60 s of writes with random faults, then rest',
  { perSecond: 0.8 },
);

/** As in `rough`, recoveries are interrupted by new faults. */
export const treeRough: Scenario = drawn(
  'tree-rough',
  'like tree-faults, but with every kind of fault, up to 2 per second and 60 s long',
  { perSecond: 2, kindShare: 1, longLinkShare: 0.2 },
);

/**
 * Builds a random cluster with transients. With one enclave, the substrates may have barely enough slots. With two
 * enclaves there are always plenty, because a transient that attaches outside its enclave runs no anti-entropy.
 */
function drawTree(world: World): SimCluster {
  const rng = world.fork('tree');
  const substrates = wholeBetween(rng, 3, 6);
  const transients = wholeBetween(rng, 2, 8);
  const hasTwoEnclaves = chance(rng, 0.3);
  const isTight = !hasTwoEnclaves && chance(rng, 0.5);
  const maxChildren = isTight ? Math.ceil(transients / substrates) + wholeBetween(rng, 0, 1) : 100;
  const config = { maxChildren, replication: wholeBetween(rng, 2, 5) };
  const cluster = new SimCluster(world, { seeds: wholeBetween(rng, 1, 3), config });
  const ofSecond = hasTwoEnclaves ? wholeBetween(rng, 1, substrates - 1) : 0;
  const attachedOfSecond = hasTwoEnclaves ? wholeBetween(rng, 1, transients - 1) : 0;
  cluster.add(ofSecond, 'second');
  cluster.add(substrates - ofSecond);
  cluster.addTransients(attachedOfSecond, 'second');
  cluster.addTransients(transients - attachedOfSecond);
  return cluster;
}

/**
 * Latency between substrates. It is high so that a child reaches a restarted parent before the seeds can answer that
 * parent.
 */
const FAR_MS = 200;

const PARENT_FOUND_MS = 5000;
const EARLY_ANSWERED_MS = 10_000;

/** A client writes to a transient the moment it attaches to a newly started node. */
export const treeEarly: Scenario = {
  name: 'tree-early',
  summary: 'a child writes through a parent that has just restarted; the parent does not assume it is alone',
  play: async (world, oracle) => {
    const cluster = await running(new SimCluster(world), 3);
    const substrates = cluster.seats.slice();
    const [seat] = substrates.slice(-1);
    if (seat?.node === undefined) return;
    const delay = { kind: 'uniform', minMs: FAR_MS, maxMs: FAR_MS } as const;
    const machines = substrates.map((each) => cluster.machine(each));
    for (const from of machines) for (const to of machines) world.network.setLink(from, to, { delay });
    world.kill(seat.node);
    const [child] = cluster.addTransients(1, 'default', {}, [seat.address]);
    if (child === undefined) return;
    cluster.start(seat);
    cluster.start(child);
    const { node } = child;
    if (node === undefined) return;
    await world.runUntil(() => oracle.tree.parentOf(node) !== undefined, PARENT_FOUND_MS);
    const write = world.clients.put(node, 'default/early', 60);
    await world.runUntil(() => write.status !== undefined, EARLY_ANSWERED_MS);
    const holders = cluster.members.filter((member) => member.get(write.key) !== undefined);
    if (write.status === 201 && holders.length < 2) {
      world.violated(CHECKS.early, `${seat.id} is the only substrate that has write ${write.id}`);
    }
    world.network.heal();
    await oracle.atRest({ replicas: 'complete', equalWithinMs: EQUAL_AND_CARRIED_MS });
  },
};

const WITHOUT_ONE_MS = 20_000;

/** A transient that finds no parent with a free slot keeps retrying. After 20 s, its backoff can be 30 s. */
const ROOM_FOUND_MS = 35_000;

/** There is only one spare slot, so while a substrate is down, two transients have no parent. */
export const treeFull: Scenario = {
  name: 'tree-full',
  summary: '8 transients share 3 substrates with 3 slots each; they wait while no slot is free and then reattach',
  play: async (world, oracle) => {
    const cluster = await running(new SimCluster(world, { config: { maxChildren: 3 } }), SUBSTRATES);
    for (const seat of cluster.addTransients(8)) cluster.start(seat);
    await allAttachedWithin(cluster, oracle, 'at the start', ATTACHED_MS);
    const [away] = cluster.seats;
    if (away?.node === undefined) return;
    world.kill(away.node);
    await world.run(WITHOUT_ONE_MS);
    cluster.start(away);
    await allAttachedWithin(cluster, oracle, 'once there is room again', ROOM_FOUND_MS);
    await oracle.atRest({ replicas: 'complete', equalWithinMs: EQUAL_AND_CARRIED_MS });
  },
};

/**
 * The parent has just started, so it rejects children for up to 1 s. The child's next pause can take another second,
 * and the handshake a few milliseconds.
 */
const CHILD_ATTACHED_MS = 2100;
const COUNTED_MS = 3000;

/** A second substrate joins a lone parent and counts toward the quorum, but is cut off before it has any data. */
export const treeLateCount: Scenario = {
  name: 'tree-late-count',
  summary:
    'a child writes just after its parent starts counting a second member, which is cut off; the write returns 202',
  play: async (world, oracle) => {
    const cluster = await running(new SimCluster(world), 1);
    const children = cluster.addTransients(1);
    for (const child of children) cluster.start(child);
    await allAttachedWithin(cluster, oracle, 'after the start', CHILD_ATTACHED_MS);
    const [first, second] = [...cluster.seats.slice(0, 1), ...cluster.add(1)];
    const parent = first?.node;
    if (first === undefined || second === undefined || parent === undefined) return;
    const here = cluster.machine(first);
    const there = cluster.machine(second);
    const delay = { kind: 'uniform', minMs: FAR_MS, maxMs: FAR_MS } as const;
    world.network.setLink(here, there, { delay });
    world.network.setLink(there, here, { delay });
    cluster.start(second);
    await reached(
      world,
      'the second substrate is counted',
      () => parent.core.cluster.members.replicaCount() === 2,
      COUNTED_MS,
    );
    world.network.partition([[there], [here, ...children.map((seat) => cluster.machine(seat))]]);
    await expectStatus(world, children, 202, 'without the second substrate');
    world.network.heal();
    await oracle.atRest({ replicas: 'complete', equalWithinMs: EQUAL_AND_CARRIED_MS });
  },
};
