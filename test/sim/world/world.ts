import type { HostPort } from '../../../src/basics/address.js';
import { defaultConfig } from '../../../src/config/resolve.js';
import type { Assertions } from '../../../src/ports/assertions.js';
import type { Rng } from '../../../src/ports/ports.js';
import { SeededRng } from '../../support/ports.js';
import { VIRTUAL_START_MS, VirtualClock } from '../../support/virtual-clock.js';
import { Contenders } from './contenders.js';
import { Discovery } from './discovery.js';
import { SimClients, type SimHost } from './host.js';
import { Network } from './network.js';
import type { SimConfig } from './node.js';
import { type NodeOptions, SimNode } from './node.js';
import { Broadcast, EventLog, type LoggedEvent, logTo, type WorldObserver, watchNode } from './observer.js';
import type { SimProcess } from './process.js';
import { ProcessTable } from './process-table.js';
import { SimLinks } from './sim-link.js';
import { Stepper } from './stepper.js';

/** Derives a seed for one purpose from the run's seed, using 32-bit FNV-1a (RFC 9923). */
export function forkSeed(seed: number, purpose: string): number {
  let hash = 0x811c9dc5;
  for (const byte of Buffer.from(`${seed} ${purpose}`)) hash = Math.imul(hash ^ byte, 0x01000193) >>> 0;
  return hash;
}

export interface WorldOptions {
  /** The cluster secret for all nodes. */
  readonly secret?: string;
  /** Turns on the event log, which takes a tenth of the time of a large run. */
  readonly onEvent?: (event: LoggedEvent) => void;
  /** Turns off the other kind of check, to show what this kind finds alone. */
  readonly only?: 'oracle' | 'assertions';
}

/** With `only: 'assertions'`, a run goes on this long after the oracle's verdict. Some broken runs would never end. */
const GRACE_MS = 30_000;

/** The violation that a failed assertion of a node causes. */
export const ASSERTIONS_HOLD = 'no assertion fails';

/**
 * A deterministic simulation of machines, processes, a network and clients, driven by one virtual clock and one seed.
 * Tests use it to start nodes, inject faults and advance time, while observers such as the oracle watch the result. It
 * never waits for real time or performs real I/O.
 */
export class World {
  readonly seed: number;
  readonly clock: VirtualClock = new VirtualClock();
  readonly network: Network;
  /** WebSockets between machines. */
  readonly links: SimLinks;
  readonly clients: SimClients;
  /** Clients that make conditional writes. */
  readonly contenders: Contenders = new Contenders(this);
  readonly log: EventLog;
  /** Serves root lists to the nodes that are configured to use them. */
  readonly discovery: Discovery = new Discovery(() => this.fork('discovery'));
  /** Totals that a series of runs adds up and prints, by name. */
  readonly counts = new Map<string, number>();
  readonly #options: WorldOptions;
  readonly #broadcast = new Broadcast();
  readonly #observer = this.#broadcast.observer;
  readonly #processes: ProcessTable;
  readonly #stepper: Stepper;
  readonly #deferred = new Map<string, (detail: string) => void>();

  constructor(seed: number, options: WorldOptions = {}) {
    this.seed = seed;
    this.#options = options;
    this.log = new EventLog(options.onEvent);
    this.network = new Network({ clock: this.clock, rng: this.fork('network') }, this.#observer);
    const linkPorts = { clock: this.clock, network: this.network, rng: this.fork('links') };
    this.links = new SimLinks(linkPorts, this.#observer);
    this.clients = new SimClients(this.clock, this.#observer);
    const parts = { clock: this.clock, network: this.network, observer: this.#observer };
    this.#processes = new ProcessTable(parts);
    this.#stepper = new Stepper(parts, seed);
    this.resetObservers();
  }

  /** Drops all observers except the world's own. */
  resetObservers(): void {
    this.#broadcast.clear();
    // These come first, so that a write's version is recorded before other observers see its entry.
    this.observe(this.clients);
    this.observe(this.contenders);
    const note = (node: string, kind: string, text: string): void => this.note(kind, text, node);
    if (this.isLogged) this.observe(logTo(note, (entry) => this.clients.writeOf(entry)));
  }

  get isLogged(): boolean {
    return this.#options.onEvent !== undefined;
  }

  /** Running and stalled processes, in start order. */
  get hosts(): readonly SimHost[] {
    return this.#processes.running;
  }

  /** All processes ever started, in order. */
  get everyHost(): readonly SimHost[] {
    return this.#processes.ever;
  }

  /** The running repram-node processes, without the upstream nodes. */
  get nodes(): readonly SimNode[] {
    return this.hosts.filter((host) => host instanceof SimNode);
  }

  /** The running repram-node processes that aren't transients. */
  get members(): readonly SimNode[] {
    return this.nodes.filter((node) => !node.isTransient);
  }

  get transients(): readonly SimNode[] {
    return this.nodes.filter((node) => node.isTransient);
  }

  /** Milliseconds since the simulation started. */
  get elapsedMs(): number {
    return this.clock.monotonicMs();
  }

  /** The true wall-clock time, without any machine's offset. */
  get trueMs(): number {
    return VIRTUAL_START_MS + this.clock.monotonicMs();
  }

  observe(observer: WorldObserver): void {
    this.#broadcast.add(observer);
  }

  /** Returns an independent random generator, so that one component's use of randomness doesn't affect another's. */
  fork(purpose: string): Rng {
    return new SeededRng(forkSeed(this.seed, purpose));
  }

  /** Returns the address of a new machine for the next process. */
  freeAddress(): HostPort {
    const count = this.everyHost.length + 1;
    return { host: `10.0.${count >> 8}.${count & 255}`, port: 8080 };
  }

  /** Records that the process ran in the current step. */
  entered(process: SimProcess): void {
    this.#stepper.entered(process);
  }

  /** Adds a line to the event log. */
  note(kind: string, text: string, node = ''): void {
    if (!this.isLogged) return;
    this.log.add({ atMs: this.elapsedMs, node, kind, text });
  }

  /** Adds to one of the `counts`. */
  count(name: string, amount = 1): void {
    this.counts.set(name, (this.counts.get(name) ?? 0) + amount);
  }

  /** Reports a violation. The first violation ends the run after the current step. */
  violated(invariant: string, detail: string): void {
    const record = this.#deferred.get(invariant);
    const end = (): void => this.#stepper.violated(invariant, detail);
    if (record) record(detail);
    else if (this.#options.only === 'assertions') this.clock.setTimer(GRACE_MS, end);
    else end();
  }

  /** A failed assertion throws at the end of its step. The node's own code could swallow an earlier error. */
  assertionsOf(id: string): Assertions {
    return {
      holds: (isTrue, rule) => {
        if (isTrue || this.#options.only === 'oracle') return true;
        this.#stepper.violated(ASSERTIONS_HOLD, `${id}: ${rule}`);
        return false;
      },
    };
  }

  /** Lets the run go on if this invariant is violated. The scenario must report what `record` gets. */
  defer(invariant: string, record: (detail: string) => void): void {
    this.#deferred.set(invariant, record);
  }

  /** Starts a repram-node process, on a new machine unless an address is given. */
  startNode(options: NodeOptions = {}): SimNode {
    return this.adopt(this.makeNode(options));
  }

  /** Creates a repram-node process without starting it. Pass it to `adopt` to start it. */
  makeNode(options: NodeOptions = {}): SimNode {
    const node = createNode(this, this.#options.secret, options);
    watchNode(node, this.#observer);
    return node;
  }

  /**
   * Adds a process and starts it after `delayMs`. It already answers peers during the delay. Use delays to stagger the
   * timers of a cluster's initial nodes.
   */
  adopt<Host extends SimHost>(host: Host, delayMs = 0): Host {
    this.#processes.adopt(host, delayMs);
    return host;
  }

  /** Simulates SIGKILL. The machine stays up, resets open connections and refuses new ones. */
  kill(host: SimHost): void {
    this.#processes.kill(host);
  }

  /** Simulates a power failure. The machine silently drops all traffic. */
  cutPower(host: SimHost): void {
    this.#processes.cutPower(host);
  }

  /**
   * Simulates SIGTERM and a graceful shutdown. Resolves when the process exits, even if it is killed in the meantime.
   */
  leave(host: SimHost): Promise<void> {
    return this.#processes.leave(host);
  }

  /** Removes a member through `node`, as an operator would. Gossip must not bring the member back. */
  remove(node: SimNode, memberId: string): void {
    node.process.input(() => {
      const tombstone = node.remove(memberId);
      if (tombstone !== undefined) this.#observer.removed?.(node, tombstone);
    });
  }

  /** Pauses the process's event loop for `ms`. */
  stall(host: SimHost, ms: number): void {
    this.note('fault', `stalls for ${ms.toFixed(0)} ms`, host.id);
    host.process.stall(ms);
  }

  /** Moves the machine's wall clock forward, or back if `ms` is negative. */
  jumpClock(host: SimHost, ms: number): void {
    this.note('fault', `clock jumps by ${ms.toFixed(0)} ms`, host.id);
    host.machine.wall.offsetMs += ms;
  }

  /** Calls `fn` after `ms`, outside any process. */
  after(ms: number, fn: () => void): void {
    this.clock.setTimer(ms, fn);
  }

  /**
   * Advances time by `ms`.
   *
   * @throws InvariantViolated at the end of the step that violated an invariant
   */
  async run(ms: number): Promise<void> {
    await this.runUntil(() => false, ms);
  }

  /**
   * Advances time until `isReached` returns true, for at most `withinMs`. The condition is checked after every step.
   * Returns false on timeout.
   *
   * @throws InvariantViolated at the end of the step that violated an invariant
   */
  runUntil(isReached: () => boolean, withinMs: number): Promise<boolean> {
    return this.#stepper.runUntil(isReached, withinMs);
  }
}

const MEET_MS = 5000;

/** Starts `count` nodes named `n1`, `n2` and so on, with `n1` as the seed, and waits for them to form a cluster. */
export async function startMany(world: World, count: number): Promise<SimNode[]> {
  const first = world.startNode({ id: 'n1' });
  const seeds = [first.address];
  const others = Array.from({ length: count - 1 }, (_, i) => world.startNode({ id: `n${i + 2}`, seeds }));
  await world.run(MEET_MS);
  return [first, ...others];
}

/**
 * Creates a repram-node process. The default id and address are derived from the number of processes started so far.
 */
function createNode(world: World, secret: string | undefined, options: NodeOptions): SimNode {
  const count = world.everyHost.length + 1;
  const id = options.id ?? `n${count}`;
  const address = options.address ?? world.freeAddress();
  const config: SimConfig = {
    ...defaultConfig(),
    // The default depends on the real machine, which would make runs irreproducible.
    maxStorageBytes: 0,
    network: 'private',
    inbound: 'true',
    nodeId: id,
    address: address.host,
    httpPort: address.port,
    enclave: options.enclave ?? 'default',
    peers: options.seeds ?? [],
    clusterSecrets: secret === undefined ? [] : [secret],
    ...(options.disk && { dataDir: '/data' }),
    ...options.config,
  };
  const machine = world.network.machineAt(address);
  machine.label = id;
  const node: SimNode = new SimNode(
    {
      clock: world.clock,
      network: world.network,
      simLinks: world.links,
      discovery: world.discovery,
      machine,
      rng: world.fork(`node ${id} ${count}`),
      assertions: world.assertionsOf(id),
      onRun: (process) => world.entered(process),
      onStop: () => void world.leave(node),
      provisioner: options.provisioner,
      disk: options.disk,
      reached: options.reached,
      log: world.isLogged ? (kind, text) => world.note(kind, text, id) : undefined,
    },
    config,
  );
  return node;
}
