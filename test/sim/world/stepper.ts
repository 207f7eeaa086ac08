import { setFlagsFromString } from 'node:v8';
import { settle, type VirtualClock } from '../../support/virtual-clock.js';
import { InvariantViolated, type Violation, type WorldObserver } from './observer.js';
import type { SimProcess } from './process.js';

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
