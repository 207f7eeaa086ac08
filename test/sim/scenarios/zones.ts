import { compareLists, type VoterList } from '../../../src/wire/voter-list.js';
import type { ContenderAnswer, OnAnswer } from '../world/contenders.js';
import type { SimNode } from '../world/node.js';
import type { World } from '../world/world.js';
import { reached, type Seat, SimCluster } from './cluster.js';
import { Contention } from './contention.js';
import { between, chance, pick } from './random.js';
import type { Scenario } from './scenario.js';

const HOUR_S = 3600;
/** After the loss of a zone, every kind of call must succeed on every other node within this time. */
const SERVE_MS = 5000;
const RETRY_MS = 250;
/** Time for nodes to rejoin, prove steady, and take their seats one by one. */
const SPREAD_MS = 60_000;

export const ZONE_FAULTS = ['crash', 'power cut', 'partition'] as const;
type ZoneFault = (typeof ZONE_FAULTS)[number];

type Attempt = (node: SimNode, onAnswer: OnAnswer) => void;

/** A cluster whose nodes have zones and data directories. At most one zone is lost at a time. */
export class ZonedCluster extends SimCluster {
  #lost: readonly Seat[] = [];
  #keys = 0;

  constructor(world: World) {
    super(world, { haveDisks: true, seeds: 7 });
  }

  /** Starts one node for each letter, which names its zone. A `-` starts a node without a zone. */
  async grow(zones: string): Promise<void> {
    for (const zone of zones) this.add(1, 'default', zone === '-' ? {} : { zone });
    await this.startAll();
    await this.allKnowAllWithin(15_000);
  }

  /** The running nodes outside the lost zone. */
  get survivors(): readonly SimNode[] {
    return this.nodes.filter(({ id }) => !this.#lost.some((seat) => seat.id === id));
  }

  /** The list that all survivors have, if they agree. */
  get list(): VoterList | undefined {
    const [list, ...others] = this.survivors.map((node) => node.core.cluster.listChanger.list);
    return others.every((other) => list && other && compareLists(list, other) === 0) ? list : undefined;
  }

  /** The number of working voters in each zone that has any, largest first, such as `3,2,2`. */
  get spread(): string {
    const voters = this.survivors.filter((node) => node.hasLearned && node.core.cluster.listChanger.report.canVote);
    const zones = voters.map(({ config }) => config.zone);
    const seats = [...new Set(zones)].map((zone) => zones.filter((other) => other === zone).length);
    return seats.sort((a, b) => b - a).join();
  }

  async spreads(wanted: string): Promise<void> {
    const isSpread = (): boolean => this.list !== undefined && this.spread === wanted;
    await reached(this.world, `the voters spread as ${wanted}`, isSpread, SPREAD_MS, () => this.spread);
  }

  lose(zone: string, how: ZoneFault): void {
    const { world } = this;
    const lost = this.nodes.filter(({ config }) => config.zone === zone);
    this.#lost = this.seats.filter(({ config }) => config.zone === zone);
    world.note('fault', `${how} of zone ${zone}`);
    if (how === 'partition') world.network.partition([lost, this.survivors].map(machinesOf));
    else for (const node of lost) world[how === 'crash' ? 'kill' : 'cutPower'](node);
  }

  async repair(): Promise<void> {
    this.#lost = [];
    this.world.network.heal();
    await this.startAll();
  }

  /** Stores a value and takes a lock through the node. Returns a function that checks that another node has both. */
  async deposit(node: SimNode): Promise<(other: SimNode) => Promise<void>> {
    const { contenders } = this.world;
    const value = this.#freshKey();
    const lock = this.#freshKey();
    const take: Attempt = (via, onAnswer) => contenders.create(via, lock, HOUR_S, onAnswer);
    const put: Attempt = (via, onAnswer) => contenders.put(via, value, HOUR_S, onAnswer);
    const read: Attempt = (via, onAnswer) => contenders.readOnQuorum(via, value, onAnswer);
    await this.#retry('a healthy cluster serves', [node], { take, put }, isDone);
    return (other) =>
      this.#retry(
        'confirmed values and held locks survive',
        [other],
        { take, read },
        ({ outcome, present }) => outcome !== 'done' && present !== undefined,
      );
  }

  /** Checks that every survivor serves a write, a lock and a quorum read in time. */
  serves(): Promise<void> {
    const { contenders } = this.world;
    const attempts: Record<string, Attempt> = {
      write: (node, onAnswer) => contenders.put(node, this.#freshKey(), HOUR_S, onAnswer),
      lock: (node, onAnswer) => contenders.create(node, this.#freshKey(), 5, onAnswer),
      read: (node, onAnswer) => contenders.readOnQuorum(node, this.#freshKey(), onAnswer),
    };
    return this.#retry('the remaining zones serve', this.survivors, attempts, isDone);
  }

  async #retry(
    what: string,
    nodes: readonly SimNode[],
    attempts: Readonly<Record<string, Attempt>>,
    isGood: (answer: ContenderAnswer) => boolean,
  ): Promise<void> {
    const open = new Set<string>();
    const call = (name: string, node: SimNode, attempt: Attempt): void => {
      open.add(name);
      attempt(node, (answer) => {
        if (isGood(answer)) open.delete(name);
        else this.world.after(RETRY_MS, () => call(name, node, attempt));
      });
    };
    for (const node of nodes)
      for (const [kind, attempt] of Object.entries(attempts)) call(`${kind} on ${node.id}`, node, attempt);
    const missing = (): string => [...open].join(', ');
    await reached(this.world, what, () => open.size === 0, SERVE_MS, missing);
  }

  #freshKey(): string {
    return `default/zoned${this.#keys++}`;
  }
}

function isDone({ outcome }: ContenderAnswer): boolean {
  return outcome === 'done' || outcome === 'read';
}

function machinesOf(nodes: readonly SimNode[]): SimNode['machine'][] {
  return nodes.map(({ machine }) => machine);
}

export const lostZones = (size: number): Scenario => ({
  name: `lost-zones-${size}`,
  summary: `${size} nodes lose each of three zones by a crash and a partition; calls work in 5 s; nothing is lost`,
  play: async (world, oracle) => {
    const rng = world.fork('zones');
    const cluster = new ZonedCluster(world);
    const anyOf = (nodes: readonly SimNode[]): SimNode => pick(rng, nodes) as SimNode;
    // The zones start one after another, so the first zone has too many seats at first.
    for (const zone of 'abc') await cluster.grow(zone.repeat(size / 3));
    await cluster.spreads('3,2,2');
    const contention = new Contention(world, { nodes: () => cluster.nodes, clients: 1, keys: 2 });
    contention.start();
    const checks = [];
    const faults = (): ZoneFault[] => [chance(rng, 0.5) ? 'crash' : 'power cut', 'partition'];
    for (const { zone, how } of [...'abc'].flatMap((zone) => faults().map((how) => ({ zone, how })))) {
      checks.push(await cluster.deposit(anyOf(cluster.nodes.filter(({ config }) => config.zone === zone))));
      cluster.lose(zone, how);
      await cluster.serves();
      for (const check of checks) await check(anyOf(cluster.survivors));
      await cluster.spreads('4,3');
      await cluster.serves();
      await world.run(between(rng, 0, 3000));
      await cluster.repair();
      await cluster.spreads('3,2,2');
    }
    contention.stop();
    for (const check of checks) await check(anyOf(cluster.nodes));
    oracle.registers.rest();
    await world.run(0);
  },
});
