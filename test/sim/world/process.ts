import { setFlagsFromString } from 'node:v8';
import type { Clock, Timer } from '../../../src/gossip/ports/ports.js';
import { settle, sleepOn, type VirtualClock } from '../../support/virtual-clock.js';
import { InvariantViolated, type Violation, type WorldObserver } from './observer.js';

/**
 * Drains the microtask queue synchronously. Does nothing if called from a microtask. Node.js has no API for this. A
 * turn of the event loop would work too, but takes twenty times as long, which adds up to a fifth of a run's time.
 */
const runMicrotasks: () => void = compileCheckpoint();

/** Leaves the V8 flag on, because the flag is process-wide and another thread may be running this function too. */
function compileCheckpoint(): () => void {
  setFlagsFromString('--allow-natives-syntax');
  return new Function('%PerformMicrotaskCheckpoint()') as () => void;
}

/** A callback deferred by a stall. */
interface DeferredCallback {
  readonly run: () => void;
}

/**
 * The event loop of a simulated process. All of the process's code runs through `timer` or `input`. Callbacks are
 * deferred while the process is stalled, and dropped after it has exited.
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

  /** Runs a timer callback. */
  timer(run: () => void): void {
    this.#enter(run, this.#dueTimers);
  }

  /** Runs an I/O callback, such as for a request, a response or a closed connection. */
  input(run: () => void): void {
    this.#enter(run, this.#dueInputs);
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
    const [timers, inputs] = [this.#dueTimers, this.#dueInputs];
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
    return Math.floor(this.#world.nowMs() + this.#wall.offsetMs);
  }

  monotonicMs(): number {
    return this.#world.monotonicMs();
  }

  setTimer(ms: number, fn: () => void): Timer {
    let cancelled = false;
    const fire = (): void => {
      if (!cancelled) fn();
    };
    const timer = this.#world.setTimer(ms, () => this.#process.timer(fire));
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

/** Detects livelocks: correct code never needs this many steps without time advancing. */
const MAX_STEPS_PER_MOMENT = 1_000_000;

/** Yield to the real event loop after this many steps, so that signals and messages from other threads are handled. */
const STEPS_PER_TURN = 1000;

/**
 * Advances virtual time in steps. A step runs one timer and all the promise continuations it triggers. Stops after the
 * first step that violates an invariant.
 */
export class Stepper {
  readonly #clock: VirtualClock;
  readonly #observer: WorldObserver;
  readonly #seed: number;
  /** Processes that ran in the current step. */
  readonly #ran = new Set<SimProcess>();
  #violation: Violation | undefined;
  #stepsNow = 0;
  #momentMs = -1;

  /** The seed is only used to report violations. */
  constructor(ports: { readonly clock: VirtualClock; readonly observer: WorldObserver }, seed: number) {
    this.#clock = ports.clock;
    this.#observer = ports.observer;
    this.#seed = seed;
  }

  /** Records that the process ran in the current step. */
  entered(process: SimProcess): void {
    this.#ran.add(process);
  }

  /** Records a violation. The first violation ends the run after the current step. */
  violated(invariant: string, detail: string): void {
    this.#violation ??= { invariant, atMs: this.#clock.monotonicMs(), detail };
  }

  /** See `World.runUntil`. */
  async runUntil(isReached: () => boolean, withinMs: number): Promise<boolean> {
    const untilMs = this.#clock.monotonicMs() + withinMs;
    await settle();
    this.#stepped();
    for (;;) {
      const isOver = await this.#turn(isReached, untilMs);
      if (isOver !== undefined) return isOver;
    }
  }

  /**
   * Runs a batch of steps in one turn of the event loop. This must happen outside a microtask, so that `runMicrotasks`
   * works between steps. Resolves to true if `isReached`, false on timeout, and `undefined` if more steps are needed.
   */
  #turn(isReached: () => boolean, untilMs: number): Promise<boolean | undefined> {
    return new Promise((resolve, reject) => {
      setImmediate(() => {
        try {
          resolve(this.#steps(isReached, untilMs));
        } catch (error) {
          reject(error);
        }
      });
    });
  }

  #steps(isReached: () => boolean, untilMs: number): boolean | undefined {
    for (let step = 0; step < STEPS_PER_TURN; step++) {
      if (isReached()) return true;
      if (!this.#step(untilMs)) return false;
      runMicrotasks();
      this.#stepped();
    }
    return undefined;
  }

  #step(untilMs: number): boolean {
    try {
      return this.#clock.step(untilMs);
    } catch (error) {
      const detail = error instanceof Error ? (error.stack ?? error.message) : String(error);
      this.violated('no process throws an uncaught error', detail);
      return true;
    }
  }

  /** Called once a step and all its continuations have finished. */
  #stepped(): void {
    const nowMs = this.#clock.monotonicMs();
    if (this.#momentMs !== nowMs) this.#stepsNow = 0;
    this.#momentMs = nowMs;
    if (++this.#stepsNow > MAX_STEPS_PER_MOMENT)
      this.violated('simulated time advances', 'livelock: too many steps without time advancing');
    this.#observer.stepped?.(this.#ran);
    this.#ran.clear();
    if (this.#violation !== undefined) throw new InvariantViolated(this.#violation, this.#seed);
  }
}
