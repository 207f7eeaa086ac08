import type { Oracle } from '../oracle/oracle.js';
import type { SimNode } from '../world/node.js';
import type { World } from '../world/world.js';
import { reached, running, SimCluster } from './cluster.js';
import { Contention } from './contention.js';
import { Movers } from './moves.js';
import { between, chance, pick, wholeBetween } from './random.js';
import { Rushes } from './rushes.js';
import type { Scenario } from './scenario.js';

const SECOND_MS = 1000;
const MINUTE_MS = 60 * SECOND_MS;

/** A rush of large values fills this store. */
const SMALL_STORE = { maxStorageBytes: 250_000 } as const;

const SIZES = [1, 2, 3, 4, 5, 8] as const;

/**
 * The initial limit on claim lifetimes. No claim in these scenarios lasts longer. After a majority of the voters is
 * lost, conditional writes are blocked for this long.
 */
const LONGEST_CLAIM_MS = MINUTE_MS;

/** Extra time for members to detect failures and for new voters to catch up. */
const SOON_MS = 60 * SECOND_MS;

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
    const movingMs = between(rng, 20 * SECOND_MS, 90 * SECOND_MS);
    new Rushes(world, () => movers.nodes, 0, 3).spreadOver(movingMs);
    await world.run(movingMs);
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
    new Rushes(world, () => cluster.nodes, 0, 4).spreadOver(20 * SECOND_MS);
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
    const stores = world.fork('stores');
    const smallShare = pick(stores, [0, 0, 0.3, 1]) ?? 0;
    for (let count = wholeBetween(rng, 3, 8); count > 0; count--)
      cluster.add(1, 'default', chance(stores, smallShare) ? SMALL_STORE : {});
    await cluster.startAll();
    await cluster.allKnowAllWithin(15 * SECOND_MS);
    await world.run(5 * SECOND_MS);
    const contention = new Contention(world, { nodes: () => cluster.nodes, clients: 5, keys: 2 });
    contention.start();
    const rushes = new Rushes(world, () => cluster.nodes, 1, 4);
    rushes.spreadOver(MINUTE_MS);
    for (let parts = 0; parts < 3; parts++) {
      const machines = cluster.nodes.map(({ machine }) => machine);
      const away = machines.filter(() => chance(rng, 0.4));
      world.network.partition([machines.filter((machine) => !away.includes(machine)), away]);
      rushes.tempt();
      await world.run(between(rng, SECOND_MS, 60 * SECOND_MS));
    }
    contention.stop();
    rushes.stop();
    world.network.heal();
    await recovers(world, oracle, () => cluster.nodes, 15 * SECOND_MS);
  },
};

/** On uneven links, some voters hear of a write long before others do. */
const claimsBusy: Scenario = {
  name: 'claims-busy',
  summary: '3 to 7 healthy nodes on uneven links, where fast plain and conditional writes race; no write is lost',
  play: async (world, oracle) => {
    const rng = world.fork('claims');
    const { nodes } = await running(new SimCluster(world), pick(rng, [3, 4, 5, 5, 5, 7]) ?? 5);
    await world.run(5 * SECOND_MS);
    new Rushes(world, () => nodes, 5, 5).spreadOver(5 * SECOND_MS);
    for (let second = 0; second < 6; second++) {
      for (const from of nodes) {
        for (const to of nodes) {
          const delay = { kind: 'uniform', minMs: 0.1, maxMs: pick(rng, [0.5, 2, 2, 10]) ?? 2 } as const;
          world.network.setLink(from.machine, to.machine, { delay });
        }
      }
      await world.run(SECOND_MS);
    }
    oracle.registers.rest();
    await world.run(0);
  },
};

export const CLAIMS: readonly Scenario[] = [claimsMoves, claimsQuiet, claimsHalves, claimsBusy];
