import type { Rng } from '../../../src/gossip/ports/ports.js';
import type { Oracle } from '../oracle/oracle.js';
import type { SimNode } from '../world/node.js';
import type { World } from '../world/world.js';
import { Buggify } from './buggify.js';
import { isUp, reached, type Seat, SimCluster } from './cluster.js';
import { Contention } from './contention.js';
import { drawWorld } from './drawn.js';
import { Movers } from './moves.js';
import { arrivalMs, between, chance, pick, wholeBetween } from './random.js';
import type { Scenario } from './scenario.js';

const SECOND_MS = 1000;
const MINUTE_MS = 60 * SECOND_MS;
const HOUR_MS = 60 * MINUTE_MS;

const SIZES = [1, 2, 3, 4, 5, 8] as const;

/**
 * The initial limit on claim lifetimes. No claim in these scenarios lasts longer. After a majority of the voters is
 * lost, conditional writes are blocked for this long.
 */
const LONGEST_CLAIM_MS = MINUTE_MS;

/** Extra time for members to detect failures and for new voters to catch up. */
const SOON_MS = 60 * SECOND_MS;

/**
 * These scenarios cut links by dropping traffic, never by refusing connections. A restarted node that is refused by all
 * its peers assumes that they have exited. It would then start a new cluster that knows none of their decisions.
 */
const CUTS = ['silent'] as const;

/** Injects machine-level faults in addition to those from `Buggify`. */
class Mishaps {
  readonly #world: World;
  readonly #cluster: SimCluster;
  readonly #rng: Rng;
  #runs = true;

  constructor(world: World, cluster: SimCluster) {
    this.#world = world;
    this.#cluster = cluster;
    this.#rng = world.fork('mishaps');
    this.#schedule();
  }

  stop(): void {
    this.#runs = false;
  }

  #schedule(): void {
    this.#world.after(arrivalMs(this.#rng, 1 / 12), () => {
      if (!this.#runs) return;
      this.#draw();
      this.#schedule();
    });
  }

  #draw(): void {
    const seat = pick(this.#rng, this.#cluster.up);
    if (seat?.node === undefined) return;
    const drawn = this.#rng.next();
    if (drawn < 0.4) this.#world.jumpClock(seat.node, Math.round(between(this.#rng, -48 * HOUR_MS, 48 * HOUR_MS)));
    else if (drawn < 0.7) this.#remove(seat);
    else if (drawn < 0.8) this.#restartAll();
    else this.#swap(seat);
  }

  /** An operator removes a crashed node and later restarts it. */
  #remove(seat: Seat): void {
    const other = pick(
      this.#rng,
      this.#cluster.members.filter((node) => node !== seat.node),
    );
    if (other === undefined) return;
    if (seat.node !== undefined) this.#world.kill(seat.node);
    this.#world.after(between(this.#rng, 0, 5 * SECOND_MS), () => {
      other.process.input(() => void other.core.operations.remove(seat.id, { force: false }));
    });
    this.#world.after(between(this.#rng, 5 * SECOND_MS, 15 * SECOND_MS), () => this.#cluster.start(seat));
  }

  /** Simulates a power cut on all machines. */
  #restartAll(): void {
    const seats = this.#cluster.up;
    for (const { node } of seats) if (node !== undefined) this.#world.kill(node);
    this.#world.after(between(this.#rng, 0, 3 * SECOND_MS), () => {
      for (const seat of seats) this.#cluster.start(seat);
    });
  }

  /** One node stops gracefully while another crashes and restarts immediately. */
  #swap(seat: Seat): void {
    const other = pick(
      this.#rng,
      this.#cluster.up.filter((each) => each !== seat),
    );
    if (seat.node === undefined || other?.node === undefined) return;
    void this.#world.leave(seat.node).then(() => this.#world.after(0, () => this.#cluster.start(seat)));
    this.#world.kill(other.node);
    this.#cluster.start(other);
  }
}

/** Tries conditional writes on every node until one succeeds, then checks the whole history. */
async function recovers(
  world: World,
  oracle: Oracle,
  nodes: () => readonly SimNode[],
  withinMs: number,
): Promise<void> {
  let isWritten = false;
  const attempt = (): void => {
    if (isWritten) return;
    for (const node of nodes()) {
      world.contenders.create(node, `default/after-${world.elapsedMs}-${node.id}`, 1, ({ outcome }) => {
        isWritten ||= outcome === 'done';
      });
    }
    world.after(SECOND_MS, attempt);
  };
  attempt();
  await reached(world, 'conditional writes work again', () => isWritten, withinMs);
  oracle.registers.rest();
  await world.run(0);
}

const claims: Scenario = {
  name: 'claims',
  summary: '1 to 8 nodes with random faults, removals and clocks off by days; at most one client gets each key',
  world: drawWorld,
  play: async (world, oracle) => {
    const rng = world.fork('claims');
    const size = pick(rng, SIZES) ?? 3;
    const cluster = new SimCluster(world, { haveDisks: true });
    cluster.add(size);
    if (chance(rng, 0.2)) cluster.addTransients(1);
    await cluster.startAll();
    await cluster.allKnowAllWithin(15 * SECOND_MS);
    await world.run(5 * SECOND_MS);
    const contention = new Contention(world, {
      nodes: () => cluster.nodes,
      clients: wholeBetween(rng, 2, 6),
      keys: wholeBetween(rng, 1, 3),
    });
    contention.start();
    const faults = new Buggify(world, cluster, { perSecond: between(rng, 0.1, 1), longLinkShare: 0.2, cuts: CUTS });
    const mishaps = chance(rng, 0.5) ? new Mishaps(world, cluster) : undefined;
    faults.start();
    await world.run(between(rng, 20 * SECOND_MS, 60 * SECOND_MS));
    contention.stop();
    await faults.stop();
    mishaps?.stop();
    for (const seat of cluster.seats) if (!isUp(seat)) cluster.start(seat);
    await recovers(world, oracle, () => cluster.nodes, LONGEST_CLAIM_MS + SOON_MS);
  },
};

const claimsMoves: Scenario = {
  name: 'claims-moves',
  summary: 'nodes replace each other during crashes, stalls and partitions; at most one client gets each key',
  play: async (world, oracle) => {
    const rng = world.fork('claims');
    const movers = new Movers(world);
    for (let count = wholeBetween(rng, 3, 6); count > 0; count--) movers.add();
    await world.run(10 * SECOND_MS);
    const contention = new Contention(world, { nodes: () => movers.nodes, clients: 4, keys: 2 });
    contention.start();
    movers.go();
    await world.run(between(rng, 20 * SECOND_MS, 90 * SECOND_MS));
    contention.stop();
    movers.stop();
    await recovers(world, oracle, () => movers.nodes, LONGEST_CLAIM_MS + SOON_MS);
  },
};

/** Without faults, every conditional write must get a prompt and definite answer. */
const claimsQuiet: Scenario = {
  name: 'claims-quiet',
  summary: '1 to 8 healthy nodes whose clients compete for the same keys; every answer is definite',
  play: async (world, oracle) => {
    const rng = world.fork('claims');
    const cluster = new SimCluster(world);
    cluster.add(pick(rng, SIZES) ?? 3);
    await cluster.startAll();
    await cluster.allKnowAllWithin(15 * SECOND_MS);
    await world.run(10 * SECOND_MS);
    const contention = new Contention(world, { nodes: () => cluster.nodes, clients: 6, keys: 1 });
    contention.start();
    await world.run(20 * SECOND_MS);
    contention.stop();
    await world.run(10 * SECOND_MS);
    const open = world.contenders.operations.filter(
      (each) => each.kind === 'change' && (each.outcome === 'unknown' || each.outcome === 'undone'),
    );
    if (open.length > 0) world.violated('healthy nodes decide promptly', `${open.length} writes were not decided`);
    await oracle.atRest();
  },
};

/** Cuts off a random subset of the nodes, three times in a row. */
const claimsHalves: Scenario = {
  name: 'claims-halves',
  summary: '3 to 8 nodes with changing partitions; at most one client gets each key, and writes work again soon after',
  play: async (world, oracle) => {
    const rng = world.fork('claims');
    const cluster = new SimCluster(world, { haveDisks: true });
    cluster.add(wholeBetween(rng, 3, 8));
    await cluster.startAll();
    await cluster.allKnowAllWithin(15 * SECOND_MS);
    await world.run(5 * SECOND_MS);
    const contention = new Contention(world, { nodes: () => cluster.nodes, clients: 5, keys: 2 });
    contention.start();
    for (let parts = 0; parts < 3; parts++) {
      const machines = cluster.nodes.map(({ machine }) => machine);
      const away = machines.filter(() => chance(rng, 0.4));
      world.network.partition([machines.filter((machine) => !away.includes(machine)), away]);
      await world.run(between(rng, SECOND_MS, 60 * SECOND_MS));
    }
    contention.stop();
    world.network.heal();
    await recovers(world, oracle, () => cluster.nodes, 15 * SECOND_MS);
  },
};

/** Replaces voters as fast as possible on a slow, lossy network, so that few nodes remember each decision. */
const claimsRestarts: Scenario = {
  name: 'claims-restarts',
  summary:
    '3 to 5 nodes on a bad network, with a crash and restart every few seconds; at most one client gets each key',
  play: async (world, oracle) => {
    const rng = world.fork('claims');
    const cluster = new SimCluster(world, { haveDisks: true });
    cluster.add(wholeBetween(rng, 3, 5));
    await cluster.startAll();
    await cluster.allKnowAllWithin(15 * SECOND_MS);
    await world.run(5 * SECOND_MS);
    const contention = new Contention(world, { nodes: () => cluster.nodes, clients: 6, keys: 2 });
    contention.start();
    const delay = { kind: 'uniform', minMs: 1, maxMs: between(rng, 20, 200) } as const;
    world.network.setBase({ delay, loss: between(rng, 0, 0.1) });
    for (let crashes = 0; crashes < 15; crashes++) {
      const seat = pick(rng, cluster.up);
      if (seat?.node !== undefined) world.kill(seat.node);
      if (seat !== undefined) cluster.start(seat);
      await world.run(between(rng, SECOND_MS, 5 * SECOND_MS));
    }
    contention.stop();
    world.network.heal();
    await recovers(world, oracle, () => cluster.nodes, LONGEST_CLAIM_MS + SOON_MS);
  },
};

export const CLAIMS: readonly Scenario[] = [claims, claimsMoves, claimsQuiet, claimsHalves, claimsRestarts];
