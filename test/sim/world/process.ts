import type { Clock, Timer } from '../../../src/ports/ports.js';
import { sleepOn, type VirtualClock } from '../../support/virtual-clock.js';

/** A callback deferred by a stall. */
interface DeferredCallback {
  readonly run: () => void;
}

/**
 * The event loop of a simulated process. All of the process's code runs through `timer` or `input`. Callbacks are
 * deferred while the process is stalled or busy, and dropped after it has exited.
 */
export class SimProcess {
  /** Callbacks to run on exit, one per open link. */
  readonly onEnd = new Set<() => void>();
  readonly #clock: VirtualClock;
  readonly #onRun: (process: SimProcess) => void;
  #state: 'running' | 'stalled' | 'ended' = 'running';
  #stalledUntilMs = 0;
  #resumedMs = Number.NEGATIVE_INFINITY;
  /** Callbacks that became due during the current stall. */
  #dueTimers: DeferredCallback[] = [];
  #dueInputs: DeferredCallback[] = [];
  #busyUntilMs = 0;
  /** Callbacks that wait for the CPU, oldest first. */
  readonly #backlog: (() => void)[] = [];

  constructor(clock: VirtualClock, onRun: (process: SimProcess) => void) {
    this.#clock = clock;
    this.#onRun = onRun;
  }

  get isStalled(): boolean {
    return this.#state === 'stalled';
  }

  /** World time at which the process last resumed from a stall, or -Infinity if it never has. */
  get resumedMs(): number {
    return this.#resumedMs;
  }

  get hasEnded(): boolean {
    return this.#state === 'ended';
  }

  /** CPU time that the process has spent, but that hasn't passed in the world yet. */
  get busyMs(): number {
    return Math.max(0, this.#busyUntilMs - this.#clock.monotonicMs());
  }

  /**
   * Charges CPU time to the running callback. The process's clock advances at once, so its code can keep a time budget.
   * Its other callbacks and its messages to peers wait until the time has passed.
   */
  spend(ms: number): void {
    this.#busyUntilMs = this.#clock.monotonicMs() + this.busyMs + ms;
  }

  /** Runs a timer callback. */
  timer(run: () => void): void {
    this.#whenFree(() => this.#enter(run, this.#dueTimers));
  }

  /** Runs an I/O callback, such as for a request, a response or a closed connection. */
  input(run: () => void): void {
    this.#whenFree(() => this.#enter(run, this.#dueInputs));
  }

  /**
   * Pauses the event loop for `ms`, or until `resume` is called. The kernel keeps accepting connections and data.
   * Overlapping stalls last until the latest of them ends.
   */
  stall(ms: number): void {
    if (this.#state === 'ended') return;
    this.#state = 'stalled';
    this.#stalledUntilMs = Math.max(this.#stalledUntilMs, this.#clock.monotonicMs() + ms);
    this.#clock.setTimer(ms, () => {
      if (this.#clock.monotonicMs() >= this.#stalledUntilMs) this.resume();
    });
  }

  /**
   * Resumes the event loop. As in Node.js, overdue timers run before pending I/O, so a request may time out even though
   * its response has already arrived.
   */
  resume(): void {
    if (this.#state !== 'stalled') return;
    this.#state = 'running';
    this.#stalledUntilMs = 0;
    this.#resumedMs = this.#clock.monotonicMs();
    const timers = this.#dueTimers;
    const inputs = this.#dueInputs;
    this.#dueTimers = [];
    this.#dueInputs = [];
    for (const { run } of timers) this.#clock.setTimer(0, () => this.timer(run));
    for (const { run } of inputs) this.#clock.setTimer(0, () => this.input(run));
  }

  end(): void {
    this.#state = 'ended';
    this.#dueTimers = [];
    this.#dueInputs = [];
    for (const tell of this.onEnd) tell();
    this.onEnd.clear();
  }

  #whenFree(run: () => void): void {
    if (this.#backlog.length === 0 && this.busyMs === 0) run();
    else if (this.#backlog.push(run) === 1) this.#drainBacklog();
  }

  /** Runs one callback per step, because its promise continuations may spend time too. */
  #drainBacklog(): void {
    this.#clock.setTimer(this.busyMs, () => {
      const run = this.busyMs === 0 ? this.#backlog.shift() : undefined;
      if (this.#backlog.length > 0) this.#drainBacklog();
      run?.();
    });
  }

  #enter(run: () => void, waiting: DeferredCallback[]): void {
    if (this.#state === 'ended') return;
    if (this.#state === 'stalled') {
      waiting.push({ run });
      return;
    }
    this.#onRun(this);
    run();
  }
}

/** A machine's wall clock, as an offset from true time. It survives process restarts. */
export interface WallClock {
  offsetMs: number;
}

/** A process's view of time: its machine's wall clock, and timers that are deferred during stalls. */
export class ProcessClock implements Clock {
  readonly #world: VirtualClock;
  readonly #wall: WallClock;
  readonly #process: SimProcess;

  constructor(world: VirtualClock, wall: WallClock, process: SimProcess) {
    this.#world = world;
    this.#wall = wall;
    this.#process = process;
  }

  /** Returns whole milliseconds, like a real wall clock. */
  nowMs(): number {
    return Math.floor(this.#world.nowMs() + this.#wall.offsetMs + this.#process.busyMs);
  }

  monotonicMs(): number {
    return this.#world.monotonicMs() + this.#process.busyMs;
  }

  setTimer(ms: number, fn: () => void): Timer {
    let cancelled = false;
    const fire = (): void => {
      if (!cancelled) fn();
    };
    const timer = this.#world.setTimer(ms + this.#process.busyMs, () => this.#process.timer(fire));
    return {
      cancel: () => {
        cancelled = true;
        timer.cancel();
      },
    };
  }

  sleep(ms: number, signal?: AbortSignal): Promise<void> {
    return sleepOn(this, ms, signal);
  }
}
