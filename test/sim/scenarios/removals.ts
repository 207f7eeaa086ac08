import type { NodeConfig } from '../../../src/config/node-config.js';
import { selfInfo } from '../../../src/gossip/peers/self.js';
import type { NodeInfo } from '../../../src/wire/message.js';
import type { Oracle } from '../oracle/oracle.js';
import type { SimNode } from '../world/node.js';
import { type SimUpstream, startUpstream } from '../world/upstream-host.js';
import type { World } from '../world/world.js';
import { reached, running, type Seat, SimCluster } from './cluster.js';
import type { Scenario } from './scenario.js';
import { Impostor } from './traps/support.js';

const SECOND_MS = 1000;
const MINUTE_MS = 60 * SECOND_MS;
const HOUR_MS = 60 * MINUTE_MS;

/** Probes as rarely as upstream nodes do, so that a simulated day takes about a minute. */
const CONFIG: Partial<NodeConfig> = { pingIntervalMs: 30_000, pingTimeoutMs: 5000 };

const TOLD_EVERY_MS = MINUTE_MS;

/** The scenario ends just before the tombstone expires, which happens a day after the removal. */
const PLAYED_MS = 24 * HOUR_MS - 10 * MINUTE_MS;

const EVICTED_MS = 15 * MINUTE_MS;
const RETURNED_MS = 10 * MINUTE_MS;

/** Keeps announcing a removed node in every way that upstream nodes or delayed messages could. */
class Rumours {
  readonly #world: World;
  readonly #impostor: Impostor;
  readonly #old: SimUpstream;
  readonly #ghost: NodeInfo;
  #runs = true;

  constructor(world: World, old: SimUpstream, ghost: NodeInfo) {
    this.#world = world;
    this.#impostor = new Impostor(world);
    this.#old = old;
    this.#ghost = ghost;
    this.#tell();
  }

  stop(): void {
    this.#runs = false;
  }

  #tell(): void {
    if (!this.#runs) return;
    const { id, address, port, httpPort, enclave } = this.#ghost;
    const withoutIncarnation = { id, address, port, httpPort, enclave };
    // Tell the upstream node about the removed node. It will keep announcing that node until its own pings fail.
    this.#impostor.tellOf(this.#old, withoutIncarnation, id);
    for (const node of this.#world.nodes) {
      this.#impostor.tellOf(node, withoutIncarnation, this.#old.id);
      this.#impostor.tellOf(node, withoutIncarnation, id);
      this.#impostor.tellOf(node, this.#ghost, id);
    }
    this.#world.after(TOLD_EVERY_MS, () => this.#tell());
  }
}

/**
 * The oracle checks that no node lists the removed node again. To make that harder, one node is cut off during the
 * removal and another restarts. Two more nodes join later, one of them through the upstream node.
 */
export const removedForADay: Scenario = {
  name: 'removed-for-a-day',
  summary: 'an upstream node and forged messages announce a removed node for 24 hours; no node lists it again',
  play: async (world, oracle) => {
    const cluster = await running(new SimCluster(world, { config: CONFIG }), 6);
    const [first, , restarting, away, victim] = cluster.seats;
    if (first?.node === undefined || restarting?.node === undefined) throw new Error('expected six nodes');
    if (away?.node === undefined || victim?.node === undefined) throw new Error('expected six nodes');
    const old = startUpstream(world, { id: 'old1', enclave: 'default', seeds: [first.address], flavour: 'go' });
    await world.run(2 * MINUTE_MS);
    const ghost = selfInfo(victim.node.self);
    await cutOff(cluster, oracle, away.node);
    world.kill(victim.node);
    const others = cluster.nodes.filter((node) => node !== away.node);
    const isEvicted = (): boolean => others.every(({ peers }) => !peers.includes(victim.id));
    await reached(world, 'the victim is evicted', isEvicted, EVICTED_MS);
    world.remove(first.node, victim.id);
    const rumours = new Rumours(world, old, ghost);
    const endMs = world.elapsedMs + PLAYED_MS;
    await world.run(HOUR_MS);
    world.network.heal();
    oracle.removals.reached(away.node);
    await world.run(HOUR_MS);
    await restart(cluster, restarting);
    await world.run(HOUR_MS);
    join(world, 'late-through-ours', first);
    world.startNode({ id: 'late-through-old', seeds: [old.address, first.address], config: CONFIG });
    await world.run(endMs - world.elapsedMs);
    rumours.stop();
    await comesBackOnPurpose(cluster, victim);
  },
};

async function cutOff({ world, nodes }: SimCluster, oracle: Oracle, node: SimNode): Promise<void> {
  const others = nodes.filter((other) => other !== node).map(({ machine }) => machine);
  world.network.partition([[node.machine], others]);
  oracle.removals.cutOff(node);
  await world.run(MINUTE_MS);
}

async function restart(cluster: SimCluster, seat: Seat): Promise<void> {
  if (seat.node !== undefined) cluster.world.kill(seat.node);
  await cluster.world.run(MINUTE_MS);
  cluster.start(seat);
}

function join(world: World, id: string, seed: Seat): SimNode {
  return world.startNode({ id, seeds: [seed.address], config: CONFIG });
}

/** A restarted node has a later incarnation, so the tombstone doesn't block it. */
async function comesBackOnPurpose(cluster: SimCluster, seat: Seat): Promise<void> {
  const { world } = cluster;
  cluster.start(seat);
  const isListed = (): boolean => world.nodes.every(({ id, peers }) => id === seat.id || peers.includes(seat.id));
  await reached(world, 'the removed node rejoins after a deliberate restart', isListed, RETURNED_MS);
}
