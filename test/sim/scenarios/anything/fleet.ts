import type { HostPort } from '../../../../src/basics/address.js';
import type { NodeConfig } from '../../../../src/config/node-config.js';
import type { Rng } from '../../../../src/ports/ports.js';
import type { Machine, Override } from '../../world/links.js';
import { SimDisk, type SimNode } from '../../world/node.js';
import type { World } from '../../world/world.js';
import { between, chance, wholeBetween } from '../random.js';
import type { Plan } from './plan.js';

const SITES = 2;
/** Longer than any run. */
const FOREVER_MS = 86_400_000;

/** A machine and its node's configuration, which outlast any one process. */
export interface Server {
  readonly id: string;
  address: HostPort;
  machine: Machine;
  /** The index of the cluster that the node was set up for. */
  readonly home: number;
  /** Machines at one site share their power supply and uplink. */
  readonly site: number;
  readonly disk: SimDisk | undefined;
  readonly isTransient: boolean;
  /** The running process, if any. */
  node: SimNode | undefined;
  /** Set once the operator has scaled the node down or removed it. */
  isRetired: boolean;
  /** Set once the machine was replaced and switched off. */
  isScrapped?: boolean;
}

export const ENDINGS = ['crash', 'stop', 'power cut'] as const;
export type Ending = (typeof ENDINGS)[number];

/** A network fault. Faults overlap, and each ends separately. */
export interface LinkFault {
  readonly affects: (from: Server, to: Server) => boolean;
  readonly conditions: Override;
}

/** The machines of a run and the links between them. Also keeps the short journal that a failure prints. */
export class Fleet {
  readonly world: World;
  readonly servers: Server[] = [];
  /** Faults and list changes, in order. */
  readonly journal: string[] = [];
  /** Links between these machines work, whatever faults are active. */
  readonly healthy = new Set<Server>();
  /** Called after every change to a process or link. */
  onChange: () => void = () => undefined;
  longestPauseMs = 0;
  readonly #pausedMs = new Map<SimNode, number>();
  #addresses = 0;
  readonly #plan: Plan;
  readonly #rng: Rng;
  readonly #linkFaults = new Set<LinkFault>();

  constructor(world: World, plan: Plan) {
    this.world = world;
    this.#plan = plan;
    this.#rng = world.fork('fleet');
    world.observe({
      ended: ({ id }, how) => {
        this.server(id).node = undefined;
        if (how === 'left') this.log(`${id} has stopped`);
      },
    });
  }

  /** All servers except the attached node's. */
  get members(): readonly Server[] {
    return this.servers.filter(({ isTransient }) => !isTransient);
  }

  /** The members that the operator wants to run. */
  get wanted(): readonly Server[] {
    return this.members.filter(({ isRetired }) => !isRetired);
  }

  server(id: string): Server {
    const server = this.servers.find((each) => each.id === id);
    if (server === undefined) throw new Error(`unknown node ${id}`);
    return server;
  }

  log(text: string): void {
    this.journal.push(`${(this.world.elapsedMs / 1000).toFixed(3).padStart(9)}  ${text}`);
    this.world.note('fault', text);
  }

  add(home: number, isTransient = false): Server {
    const number = this.servers.length + 1;
    const address = this.#freshAddress();
    const disk = this.#plan.hasDisks ? new SimDisk() : undefined;
    if (disk !== undefined) disk.syncMs = between(this.#rng, 1, 15);
    const id = `${isTransient ? 't' : 'nm'[home]}${number}`;
    const machine = this.world.network.machineAt(address);
    const site = wholeBetween(this.#rng, 1, SITES);
    const server = { id, address, machine, home, site, disk, isTransient, node: undefined, isRetired: false };
    this.servers.push(server);
    this.applyLinks();
    return server;
  }

  /** Moves a stopped node and its data directory to another machine. */
  relocate(server: Server): void {
    if (server.node !== undefined) return;
    server.address = this.#freshAddress();
    server.machine = this.world.network.machineAt(server.address);
    this.log(`new address: ${server.id}`);
    this.applyLinks();
  }

  /** Gives each of two stopped nodes the other's address. Both keep their ids and data directories. */
  swapAddresses(a: Server, b: Server): void {
    if (a === b || a.node !== undefined || b.node !== undefined) return;
    [a.address, a.machine, b.address, b.machine] = [b.address, b.machine, a.address, a.machine];
    this.log(`${a.id} and ${b.id} swap addresses`);
    this.applyLinks();
  }

  /** The zone belongs to the machine, so a node may change zones when it moves. Faults don't follow the zones. */
  #zoneOf({ address }: Server): string | undefined {
    const { zones } = this.#plan;
    const rng = this.world.fork(`zone of ${address.host}`);
    return zones && chance(rng, zones.share) ? `z${wholeBetween(rng, 1, zones.count)}` : undefined;
  }

  #freshAddress(): HostPort {
    return { host: `10.1.0.${++this.#addresses}`, port: 8080 };
  }

  /** Starts a process unless one is running. Its seeds are the wanted members of its home cluster. */
  start(server: Server, options: Partial<NodeConfig> = {}): void {
    if (server.node !== undefined) return;
    const { id, address, disk, home, isTransient } = server;
    const seeds = this.wanted.filter((each) => each.home === home).map((each) => each.address);
    const zone = this.#zoneOf(server);
    const config = {
      minTtlSeconds: 1,
      ...(zone && { zone }),
      ...options,
      ...(isTransient && { inbound: 'false' as const }),
    };
    this.log(`${id} starts${zone ? ` in zone ${zone}` : ''}`);
    server.node = this.world.makeNode({ id, address, seeds, config, ...(disk && { disk }) });
    this.world.adopt(server.node);
    this.onChange();
  }

  end({ id, node }: Server, how: Ending | undefined): void {
    if (node === undefined) return;
    this.log(`${how === 'stop' ? 'SIGTERM' : how}: ${id}`);
    if (how === 'stop') void this.world.leave(node);
    else if (how === 'crash') this.world.kill(node);
    else this.world.cutPower(node);
  }

  /** Switches a machine off for good. Nobody removes its node from the cluster. */
  scrap(server: Server): void {
    server.isRetired = true;
    server.isScrapped = true;
    this.log(`switched off for good: ${server.id}`);
    this.end(server, 'power cut');
  }

  pause(node: SimNode): void {
    this.log(`pause: ${node.id}`);
    this.#pausedMs.set(node, this.world.elapsedMs);
    node.process.stall(FOREVER_MS);
  }

  resume(node: SimNode): void {
    if (!node.process.isStalled) return;
    this.log(`${node.id} resumes`);
    this.longestPauseMs = Math.max(this.longestPauseMs, this.world.elapsedMs - (this.#pausedMs.get(node) ?? 0));
    node.process.resume();
  }

  endLinkFaults(): void {
    this.#linkFaults.clear();
    this.applyLinks();
  }

  /** Returns a function that ends the fault. */
  breakLinks(fault: LinkFault): () => void {
    this.#linkFaults.add(fault);
    this.applyLinks();
    return () => {
      this.#linkFaults.delete(fault);
      this.applyLinks();
    };
  }

  applyLinks(): void {
    for (const from of this.servers) {
      for (const to of this.servers) {
        const isSpared = from === to || (this.healthy.has(from) && this.healthy.has(to));
        const faults = isSpared ? [] : [...this.#linkFaults].filter(({ affects }) => affects(from, to));
        const conditions = Object.assign({}, ...faults.map((fault) => fault.conditions));
        this.world.network.setLink(from.machine, to.machine, faults.length === 0 ? undefined : conditions);
      }
    }
    this.onChange();
  }

  /** Whether both processes are running, aren't paused, and have a reliable link in both directions. */
  areConnected(a: SimNode, b: SimNode): boolean {
    const works = (from: SimNode, to: SimNode): boolean => {
      const { path, loss } = this.world.network.conditions(from.machine, to.machine);
      return isAwake(from) && path === 'open' && loss === 0;
    };
    return works(a, b) && works(b, a);
  }

  /** Returns the size of the largest group of these processes that are all connected to each other. */
  largestGroup([first, ...others]: readonly SimNode[]): number {
    if (first === undefined) return 0;
    const connected = others.filter((other) => this.areConnected(first, other));
    const withFirst = Number(isAwake(first)) + this.largestGroup(connected);
    return connected.length === others.length ? withFirst : Math.max(withFirst, this.largestGroup(others));
  }
}

export function isAwake({ process }: SimNode): boolean {
  return !process.hasEnded && !process.isStalled;
}

export function nodesOf(servers: readonly Server[]): readonly SimNode[] {
  return servers.flatMap(({ node }) => node ?? []);
}

export function idsOf(items: Iterable<{ readonly id: string }>): string {
  return [...items].map(({ id }) => id).join(' ');
}
