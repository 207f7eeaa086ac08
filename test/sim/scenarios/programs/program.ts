import type { Repram } from '../../../../src/client/types.js';
import type { Rng } from '../../../../src/ports/ports.js';
import { type ClientCode, loadClient } from '../../world/client-code.js';
import { ClientLinks } from '../../world/client-links.js';
import { ProcessClock, SimProcess } from '../../world/process.js';
import type { World } from '../../world/world.js';
import type { Seat, SimCluster } from '../cluster.js';
import { between, chance, pick, wholeBetween } from '../random.js';

const HOUR_MS = 3_600_000;

/** A user's program on its own machine. */
export class Program {
  readonly name: string;
  readonly world: World;
  readonly rng: Rng;
  readonly links: ClientLinks;
  readonly code: ClientCode;
  client: Repram;
  readonly #cluster: SimCluster;
  readonly wall = { offsetMs: 0 };
  /** While set, new clients know at least three nodes, and no call may throw. */
  expectsSuccess = false;
  /** If set, new clients know only this node, like a program with its own attached node. */
  onlySeat: Seat | undefined;
  /** By default, clients print their warnings. */
  onWarning: ((message: string) => void) | undefined;
  readonly #process: SimProcess;
  /** How much sleep the monotonic clock has left out. */
  #uncountedMs = 0;
  #values = 0;

  constructor(cluster: SimCluster, name: string) {
    const { world } = cluster;
    this.name = name;
    this.world = world;
    this.rng = world.fork(name);
    this.#process = new SimProcess(world.clock, () => undefined);
    this.links = new ClientLinks(world, name, this.#process);
    this.#cluster = cluster;
    const offsetsMs = [
      0,
      0,
      between(this.rng, -3000, 0),
      between(this.rng, 0, 6000),
      pick(this.rng, [-HOUR_MS, HOUR_MS]),
    ];
    this.wall.offsetMs = Math.round(pick(this.rng, offsetsMs) ?? 0);
    const clock = new ProcessClock(world.clock, this.wall, this.#process);
    const sinceBootMs = clock.monotonicMs.bind(clock);
    clock.monotonicMs = () => sinceBootMs() - this.#uncountedMs;
    this.code = loadClient(clock, world.fork(`client of ${name}`));
    this.client = this.connect();
  }

  /** Returns a new client, which knows neither the cluster's time nor which nodes work. */
  connect(chosen: readonly Seat[] = this.#anySeats(), hasSessions: boolean = chance(this.rng, 0.7)): Repram {
    const { links } = this;
    const WebSocket = hasSessions && links.WebSocket;
    this.world.note(
      'call',
      `${this.name} connects to ${chosen.map(({ id }) => id)}, clock ${this.wall.offsetMs} ms ahead`,
    );
    const fetch = (): Promise<never> => Promise.reject(new Error('streams are not simulated'));
    const urls = chosen.map((seat) => `http://${this.#cluster.machine(seat).name}`);
    const client = this.code.createClient(urls, { fetch, WebSocket, onWarning: this.onWarning }, links.exchange);
    // This warning is normal here, and must not excuse the client's later listings.
    return Object.assign(client, { onCutOff: () => undefined });
  }

  /** Stops the program's timers and input. Its connections stay open, and collect what the nodes send. */
  sleep(ms: number, stopsClock: boolean): void {
    this.#process.stall(ms);
    if (stopsClock) this.#uncountedMs += ms;
  }

  #anySeats(): readonly Seat[] {
    if (this.onlySeat) return [this.onlySeat];
    const { seats } = this.#cluster;
    const first = wholeBetween(this.rng, 0, seats.length - 1);
    return [...seats.slice(first), ...seats.slice(0, first)].slice(
      0,
      pick(this.rng, [...(this.expectsSuccess ? [] : [1, 2]), 3, seats.length]),
    );
  }

  /** Returns a value that no other call writes. */
  newValue(): string {
    return `${this.name}.${++this.#values}`;
  }

  pause(maxMs: number): Promise<void> {
    return this.world.clock.sleep(between(this.rng, 0, maxMs));
  }
}
