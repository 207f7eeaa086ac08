import type { VirtualClock } from '../../support/virtual-clock.js';
import type { SimHost } from './host.js';
import type { Network } from './network.js';
import type { ProcessExit, WorldObserver } from './observer.js';

interface Leaving {
  readonly ended: Promise<void>;
  readonly resolve: () => void;
}

interface ProcessTableParts {
  readonly clock: VirtualClock;
  readonly network: Network;
  readonly observer: WorldObserver;
}

/** Starts and stops a world's processes, and tracks which are running. */
export class ProcessTable {
  /** All processes ever started, in order. Bounded by the length of the run. */
  readonly ever: SimHost[] = [];
  readonly #parts: ProcessTableParts;
  /** Processes that are shutting down. */
  readonly #leaving = new Map<SimHost, Leaving>();
  #running: readonly SimHost[] = [];

  constructor(parts: ProcessTableParts) {
    this.#parts = parts;
  }

  /** Running and stalled processes, in start order. */
  get running(): readonly SimHost[] {
    return this.#running;
  }

  /**
   * Adds a process and starts it after `delayMs`. It already answers peers during the delay.
   *
   * @throws if another process is running on its machine
   */
  adopt(host: SimHost, delayMs: number): void {
    const { machine, process } = host;
    if (machine.listener !== undefined) throw new Error(`${machine.name} is in use: stop its process first`);
    this.ever.push(host);
    this.#running = [...this.#running, host];
    machine.listener = host;
    machine.hasPower = true;
    machine.servingUntilMs = 0;
    this.#parts.observer.started?.(host);
    if (delayMs === 0) process.input(() => host.start());
    else this.#parts.clock.setTimer(delayMs, () => process.input(() => host.start()));
  }

  /** See `World.kill`. */
  kill(host: SimHost): void {
    this.#end(host, 'killed');
  }

  /** See `World.cutPower`. */
  cutPower(host: SimHost): void {
    if (host.process.hasEnded) return;
    host.machine.hasPower = false;
    this.#end(host, 'power lost');
  }

  /** See `World.leave`. */
  leave(host: SimHost): Promise<void> {
    if (host.process.hasEnded) return Promise.resolve();
    const leaving = this.#leaving.get(host) ?? this.#leave(host);
    return leaving.ended;
  }

  #leave(host: SimHost): Leaving {
    let resolve = (): void => undefined;
    const ended = new Promise<void>((resolved) => {
      resolve = resolved;
    });
    const leaving = { ended, resolve };
    this.#leaving.set(host, leaving);
    host.process.input(() => void host.shutDown().then(() => this.#end(host, 'left')));
    return leaving;
  }

  /** Does nothing if the process has already exited, for example if it was killed during shutdown. */
  #end(host: SimHost, how: ProcessExit): void {
    if (host.process.hasEnded) return;
    host.process.end();
    host.machine.listener = undefined;
    this.#leaving.get(host)?.resolve();
    this.#leaving.delete(host);
    this.#running = this.#running.filter((other) => other !== host);
    this.#parts.observer.ended?.(host, how);
    if (host.machine.hasPower) this.#breakConnections(host);
  }

  /** The kernel resets the connections of a process that has exited. */
  #breakConnections(host: SimHost): void {
    const { clock, network } = this.#parts;
    const { name } = host.machine;
    for (const other of this.#running) {
      const delayMs = network.breakDelayMs(host.machine, other.machine);
      if (delayMs === undefined) continue;
      const pools = network.addresses.canChange(host.machine)
        ? other.connections.values()
        : [other.connections.get(name)];
      for (const pool of pools) if (pool) clock.setTimer(delayMs, () => other.process.input(() => pool.broken(host)));
    }
  }
}
