import type { Oracle } from '../oracle/oracle.js';
import type { WriteOperation } from '../world/host.js';
import type { SimNode } from '../world/node.js';
import type { World } from '../world/world.js';
import { running, type Seat, SimCluster } from './cluster.js';
import type { Scenario } from './scenario.js';
import { allAttachedWithin, childrenOf, EQUAL_AND_CARRIED_MS, TREE_CHECKS } from './tree.js';
import { ANSWERED_MS, expectRead, Workload, writeAt } from './workload.js';

const SUBSTRATES = 3;
const ROAMING = 4;

/** A child finds a new parent within this time after a goodbye or a closed socket. */
const MOVED_MS = 1000;

/** Time allowed to find a parent at startup. A child that finds none retries a second later. */
const FOUND_MS = 3000;

/**
 * Time allowed to replace an unresponsive parent. A child gives up on it after 10 s, and then needs a moment to find
 * another.
 */
const SILENT_MS = 12_000;

/** After 30 s without a parent, the backoff between search rounds can be a full minute. */
const BACK_MS = 65_000;

/** One-way latency of a healthy network. */
const LATENCY_MS = 2;

const ALL_TOGETHER_MS = 35_000;
const NOBODY_THERE_MS = 30_000;
const WRITE_EVERY_MS = 3000;

/** Takes down each substrate in turn, in several different ways. */
class Losses {
  readonly #world: World;
  readonly #oracle: Oracle;
  readonly #cluster: SimCluster;
  /** For each substrate, a transient that knows no other seed. */
  readonly #loyal: readonly Seat[];
  /** Writes to verify at the end of the scenario. Bounded by the number of failures and transients. */
  readonly #probes: WriteOperation[] = [];

  constructor(cluster: SimCluster, oracle: Oracle, loyal: readonly Seat[]) {
    this.#world = cluster.world;
    this.#oracle = oracle;
    this.#cluster = cluster;
    this.#loyal = loyal;
  }

  get substrates(): readonly Seat[] {
    return this.#cluster.seats.slice(0, SUBSTRATES);
  }

  /** Graceful stop: every child must switch before its parent exits, and must never be without a parent. */
  async leave(seat: Seat): Promise<void> {
    const { node, children } = await this.#parent(seat);
    let lonely: SimNode | undefined;
    let isOver = false;
    const look = (): void => {
      if (!isOver) lonely ??= children.find((child) => this.#oracle.tree.parentOf(child) === undefined);
    };
    this.#world.observe({ stepped: look });
    const probes = this.#probe(`${seat.id} leaves`);
    await this.#cluster.leave(seat);
    isOver = true;
    if (lonely !== undefined) {
      this.#world.violated(TREE_CHECKS.moves, `${lonely.id}, a child of ${node.id}, was left without a parent`);
    }
    await this.#recovered(seat, 'after a goodbye', MOVED_MS);
    await this.#expect201(probes, 'while a parent leaves');
  }

  async kill(seat: Seat): Promise<void> {
    const { node } = await this.#parent(seat);
    const probes = this.#probe(`${seat.id} is killed`);
    // Let the parent forward some of the writes first, so that their acknowledgements are lost.
    await this.#world.run(LATENCY_MS);
    this.#world.kill(node);
    await this.#recovered(seat, 'after a kill', MOVED_MS);
    await this.#expect201(probes, 'while a parent is killed');
  }

  async cutPower(seat: Seat): Promise<void> {
    const { node } = await this.#parent(seat);
    this.#probe(`${seat.id} goes dark`);
    this.#world.cutPower(node);
    await this.#recovered(seat, 'after a power loss', SILENT_MS);
  }

  /** Cuts the substrate off from the transients only. */
  async cutOff(seat: Seat): Promise<void> {
    await this.#parent(seat);
    const machines = this.#cluster.transients.map(({ machine }) => machine);
    this.#probe(`${seat.id} is cut off`);
    this.#world.network.partition([[this.#cluster.machine(seat)], machines]);
    await this.#recovered(seat, 'after a partition', SILENT_MS);
    this.#world.network.heal();
  }

  /** Kills every substrate. Transients keep writing and must get 202. */
  async loseAll(): Promise<void> {
    for (const { node } of this.substrates) if (node !== undefined) this.#world.kill(node);
    await this.#world.run(100);
    for (let passedMs = 0; passedMs < NOBODY_THERE_MS; passedMs += WRITE_EVERY_MS) {
      const probes = this.#probe(`alone ${passedMs}`);
      await this.#world.run(WRITE_EVERY_MS);
      const wrong = probes.find(({ status }) => status !== undefined && status !== 202);
      if (wrong !== undefined) this.#world.violated(TREE_CHECKS.alone, `${wrong.host.id} returned ${wrong.status}`);
    }
    for (const seat of this.substrates) this.#cluster.start(seat);
    await allAttachedWithin(this.#cluster, this.#oracle, 'after all substrates are back', BACK_MS);
    await this.#cluster.allKnowAllWithin(ALL_TOGETHER_MS);
  }

  /** Checks that every node has every value that the transients wrote during the failures. */
  expectAll(): void {
    for (const write of this.#probes) expectRead(this.#world, this.#cluster.seats, write, 'after all losses');
  }

  /** Makes sure that the seat's node has at least one child, and returns the node and its children. */
  async #parent(seat: Seat): Promise<{ readonly node: SimNode; readonly children: readonly SimNode[] }> {
    const loyal = this.#loyal[this.substrates.indexOf(seat)];
    if (loyal !== undefined) {
      await this.#cluster.leave(loyal);
      this.#cluster.start(loyal);
    }
    await allAttachedWithin(this.#cluster, this.#oracle, `before ${seat.id} is lost`, MOVED_MS);
    const { node } = seat;
    const children = node === undefined ? [] : childrenOf(this.#cluster, this.#oracle, node);
    if (node === undefined || children.length === 0) throw new Error(`${seat.id} has no children to lose`);
    return { node, children };
  }

  async #recovered(seat: Seat, what: string, withinMs: number): Promise<void> {
    await allAttachedWithin(this.#cluster, this.#oracle, what, withinMs);
    this.#cluster.start(seat);
    await this.#cluster.allKnowAllWithin(ALL_TOGETHER_MS);
  }

  #probe(label: string): readonly WriteOperation[] {
    const seats = this.#cluster.seats.filter(({ node }) => node?.isTransient);
    const probes = writeAt(this.#world, seats, label);
    this.#probes.push(...probes);
    return probes;
  }

  async #expect201(probes: readonly WriteOperation[], when: string): Promise<void> {
    await this.#world.run(ANSWERED_MS);
    for (const { status, host, id } of probes) {
      if (status !== 201) this.#world.violated(TREE_CHECKS.resent, `${when}: write ${id} at ${host.id}: ${status}`);
    }
  }
}

/** Substrates repeatedly lose their data, and their attached nodes must restore it. */
export const treeLosses: Scenario = {
  name: 'tree-losses',
  summary:
    'each of 3 substrates leaves, crashes, loses power and is cut off, then all crash; 7 transients reattach in time and nothing is lost',
  play: async (world, oracle) => {
    const cluster = await running(new SimCluster(world), SUBSTRATES);
    const loyal = cluster.seats.flatMap(({ address }) => cluster.addTransients(1, 'default', {}, [address]));
    for (const seat of [...loyal, ...cluster.addTransients(ROAMING)]) cluster.start(seat);
    await allAttachedWithin(cluster, oracle, 'after the start', FOUND_MS);
    let hosts = (): readonly SimNode[] => cluster.nodes;
    const workload = new Workload(world, { perSecond: 8, hosts: () => hosts() });
    workload.start();
    const losses = new Losses(cluster, oracle, loyal);
    for (const seat of losses.substrates) {
      await losses.leave(seat);
      await losses.kill(seat);
      await losses.cutPower(seat);
      await losses.cutOff(seat);
    }
    // Write only through transients from here on, so that every acknowledged value survives the loss of all substrates.
    hosts = () => cluster.transients;
    await world.run(ANSWERED_MS);
    await losses.loseAll();
    workload.stop();
    await oracle.atRest({ replicas: 'complete', equalWithinMs: EQUAL_AND_CARRIED_MS });
    losses.expectAll();
  },
};
