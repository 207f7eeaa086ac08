import { readinessOf } from '../../../src/api/status/readiness.js';
import type { HostPort } from '../../../src/basics/address.js';
import { type NextAnswer, nextNode } from '../../../src/operations/rollout.js';
import type { NodeOptions, SimNode } from './node.js';
import { World } from './world.js';

interface SiteOptions extends Omit<NodeOptions, 'id' | 'address' | 'seeds'> {
  readonly port?: number;
  /** The node's seeds, given as machine numbers or addresses. */
  readonly seeds?: readonly (number | HostPort)[];
}

export function at(machine: number, port = 8080): HostPort {
  return { host: `10.0.0.${machine}`, port };
}

export function isReady(node: SimNode): boolean {
  return readinessOf(node.core).ready;
}

/** A world with numbered machines, for testing which cluster each node ends up in. Set SIM_SEED to use another seed. */
export class Site {
  readonly world: World;

  constructor(secret?: string, seed = 1) {
    this.world = new World(Number(process.env['SIM_SEED'] ?? seed), secret === undefined ? {} : { secret });
  }

  start(id: string, machine: number, { port, seeds = [], ...options }: SiteOptions = {}): SimNode {
    const address = at(machine, port);
    this.world.network.machineAt(address).hasPower = true;
    return this.world.startNode({
      ...options,
      id,
      address,
      seeds: seeds.map((seed) => (typeof seed === 'number' ? at(seed) : seed)),
    });
  }

  /**
   * Starts a node on each machine and waits for them to settle. Each id is `prefix` followed by the machine's number.
   */
  async startAll(
    prefix: string,
    machines: readonly number[],
    optionsOf: (machine: number) => SiteOptions,
  ): Promise<SimNode[]> {
    const nodes = machines.map((machine) => this.start(`${prefix}${machine}`, machine, optionsOf(machine)));
    await this.run(6);
    return nodes;
  }

  run(seconds: number): Promise<void> {
    return this.world.run(seconds * 1000);
  }

  /** Runs the world until the promise resolves. */
  async result<T>(promise: Promise<T>): Promise<T> {
    let isDone = false;
    void promise.finally(() => {
      isDone = true;
    });
    if (!(await this.world.runUntil(() => isDone, 60_000)))
      throw new Error('the promise did not resolve within a simulated minute');
    return promise;
  }

  stop(node: SimNode): Promise<void> {
    return this.result(this.world.leave(node));
  }

  /** Isolates these machines from all others, including machines that aren't in use yet. */
  cut(machines: readonly number[]): void {
    const { network } = this.world;
    const all = Array.from({ length: 30 }, (_, index) => index + 1);
    const groups = [machines, all.filter((machine) => !machines.includes(machine))];
    network.partition(groups.map((group) => group.map((machine) => network.machineAt(at(machine)))));
  }

  heal(): void {
    this.world.network.heal();
  }

  /** Writes a key with its own name as the value, and returns the status. */
  put(node: SimNode, key: string): Promise<number> {
    return this.result(node.put(key, Buffer.from(key), 3600));
  }

  async next(node: SimNode): Promise<NextAnswer> {
    const { operations, cluster } = node.core;
    return nextNode(await this.result(operations.nodes()), operations.all(), cluster.quorums.replication);
  }

  /**
   * The running members grouped by cluster identity, such as `['a1 a2', 'b1']`. Throws if the member lists disagree
   * with the grouping.
   */
  get clusters(): readonly string[] {
    const groups = new Map<string, SimNode[]>();
    for (const node of this.world.members) {
      const key = node.self.identity.id || node.self.instance;
      groups.set(key, [...(groups.get(key) ?? []), node]);
    }
    return [...groups.values()].map(idsOf).sort();
  }

  /** Returns the ids of the running nodes that have the key. */
  holders(key: string): string {
    const ids = this.world.nodes.filter((node) => node.get(key) !== undefined).map(({ id }) => id);
    return ids.sort().join(' ');
  }
}

function idsOf(group: readonly SimNode[]): string {
  const ids = group.map(({ id }) => id).sort();
  for (const node of group) {
    const listed = [node.id, ...node.peers].sort();
    if (listed.join() !== ids.join())
      throw new Error(`${node.id} lists ${listed}, but the nodes with its cluster identity are ${ids}`);
  }
  return ids.join(' ');
}
