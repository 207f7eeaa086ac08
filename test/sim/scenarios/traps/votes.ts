import type { SimNode } from '../../world/node.js';
import type { World } from '../../world/world.js';
import { running, SimCluster } from '../cluster.js';
import type { Scenario } from '../scenario.js';

/** Links this slow let a fault fall between the steps of a conditional write. */
const FAR = { delay: { kind: 'uniform', minMs: 100, maxMs: 100 } } as const;
/** A race is repeated with each of these offsets. Together they span a whole conditional write. */
const OFFSETS_MS = [30, 80, 130, 180, 230, 280, 330, 380, 430];
const TTL_SECONDS = 30;

async function distantVoters(world: World): Promise<readonly SimNode[]> {
  const cluster = await running(new SimCluster(world), 3);
  await world.run(10_000);
  world.network.setBase(FAR);
  await world.run(3000);
  return cluster.nodes;
}

const crossedBallots: Scenario = {
  name: 'crossed-ballots',
  summary: 'three distant voters propose the same key in quick succession; at most one wins',
  play: async (world, oracle) => {
    const nodes = await distantVoters(world);
    for (const offsetMs of OFFSETS_MS) {
      for (const node of nodes) {
        world.contenders.create(node, `default/crossed-${offsetMs}`, TTL_SECONDS);
        await world.run(offsetMs);
      }
      await world.run(2000);
    }
    await oracle.atRest();
  },
};

const cutOffProposer: Scenario = {
  name: 'cut-off-proposer',
  summary: 'a proposer can no longer send, and another voter proposes the same key; at most one wins',
  play: async (world, oracle) => {
    const [proposer, ...others] = await distantVoters(world);
    const [rival] = others;
    if (proposer === undefined || rival === undefined) return;
    for (const offsetMs of OFFSETS_MS) {
      const key = `default/cut-off-${offsetMs}`;
      world.contenders.create(proposer, key, TTL_SECONDS);
      await world.run(offsetMs);
      for (const { machine } of others) world.network.setLink(proposer.machine, machine, { path: 'silent' });
      await world.run(300);
      world.contenders.create(rival, key, TTL_SECONDS);
      await world.run(1500);
      for (const { machine } of others) world.network.setLink(proposer.machine, machine, undefined);
      await world.run(5000);
    }
    await oracle.atRest();
  },
};

/** Longer than a new voter waits for the claims of unreachable voters to expire. */
const APART_MS = 90_000;

const shrinkingMinority: Scenario = {
  name: 'shrinking-minority',
  summary: 'two of five voters are cut off, and one of them stops; the other does not become the only voter',
  play: async (world, oracle) => {
    const cluster = await running(new SimCluster(world), 5);
    await world.run(10_000);
    const [leaving, ...staying] = cluster.nodes;
    if (leaving === undefined) return;
    const machines = cluster.nodes.map(({ machine }) => machine);
    world.network.partition([machines.slice(0, 2), machines.slice(2)]);
    await world.run(10_000);
    void world.leave(leaving);
    await world.run(APART_MS);
    for (const node of staying) {
      world.contenders.create(node, 'default/apart', TTL_SECONDS);
      await world.run(1000);
    }
    world.network.heal();
    await oracle.atRest();
  },
};

export const VOTES: readonly Scenario[] = [crossedBallots, cutOffProposer, shrinkingMinority];
