import { formatHostPort, type HostPort } from '../../../src/basics/address.js';
import type { Rng } from '../../../src/ports/ports.js';
import type { UpstreamPost } from '../upstream/parts.js';
import { UpstreamNode, type UpstreamNodeOptions } from '../upstream/upstream-node.js';
import { SimConnections } from './connections.js';
import type { HeldValue, PutStatus, SimHost } from './host.js';
import type { HostAnswer, HostRequest, Machine } from './links.js';
import { ProcessClock, SimProcess } from './process.js';
import type { World } from './world.js';

type SimUpstreamOptions = Omit<UpstreamNodeOptions, 'address'> & {
  /** The machine to run on. Defaults to a new machine. */
  readonly address?: HostPort;
};

/** Runs the model of an upstream node on a simulated machine. */
export class SimUpstream implements SimHost {
  readonly kind = 'upstream';
  readonly id: string;
  readonly enclave: string;
  readonly machine: Machine;
  readonly process: SimProcess;
  readonly node: UpstreamNode;
  /** Outgoing connections, by address. Bounded by the number of peers in the run. */
  readonly connections = new Map<string, SimConnections>();

  constructor(world: World, rng: Rng, machine: Machine, options: UpstreamNodeOptions) {
    this.id = options.id;
    this.enclave = options.enclave;
    this.machine = machine;
    this.process = new SimProcess(world.clock, (process) => world.entered(process));
    const clock = new ProcessClock(world.clock, machine.wall, this.process);
    const parts = { clock, network: world.network, machine, process: this.process };
    const connectionsTo = (to: HostPort): SimConnections => {
      const name = formatHostPort(to);
      const known = this.connections.get(name) ?? new SimConnections(parts, to, () => undefined);
      this.connections.set(name, known);
      return known;
    };
    const post: UpstreamPost = async (to, path, body, headers, timeoutMs) => {
      const request = { path, body, headers, timeoutMs, lane: 'bulk' } as const;
      const result = await connectionsTo(to).post(request, Number.POSITIVE_INFINITY);
      return 'answer' in result ? result.answer : undefined;
    };
    this.node = new UpstreamNode({ clock, rng, post }, options);
  }

  get address(): HostPort {
    return this.machine.address;
  }

  get peers(): readonly string[] {
    return [...this.node.peers].sort();
  }

  start(): void {
    this.node.start();
  }

  answer({ path, headers, body }: HostRequest): HostAnswer {
    return { headers: {}, ...this.node.answer(path, headers, body) };
  }

  put(key: string, bytes: Uint8Array, ttlSeconds: number): Promise<PutStatus> {
    return this.node.put(key, bytes, ttlSeconds);
  }

  get(key: string): HeldValue | undefined {
    return this.node.get(key);
  }

  /** Upstream nodes exit without notifying their peers. */
  shutDown(): Promise<void> {
    this.node.stop();
    return Promise.resolve();
  }
}

/** Starts an upstream node. */
export function startUpstream(world: World, options: SimUpstreamOptions): SimUpstream {
  const machine = world.network.machineAt(options.address ?? world.freeAddress());
  machine.label = options.id;
  const rng = world.fork(`upstream ${options.id} ${world.everyHost.length}`);
  return world.adopt(new SimUpstream(world, rng, machine, { ...options, address: machine.address }));
}
