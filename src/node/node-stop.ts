import type { TaskStep } from '../gossip/wire/message.js';
import type { StepListener } from './stop-steps.js';

/** The data that is lost when a node stops. */
export interface LeftBehind {
  /** Number of values that no other node is known to have. */
  readonly values: number;
  /**
   * Whether there were other nodes that could have stored these values. Dead nodes count, because they may come back.
   */
  readonly hadOthers: boolean;
}

/** Runs a node's shutdown exactly once, however many callers request it, and reports each step to their listeners. */
export class NodeStop {
  /** Resolves when the shutdown has finished or failed. */
  readonly stopped: Promise<void>;
  readonly #run: (onStep: StepListener) => Promise<LeftBehind>;
  /** Finished steps, replayed to late listeners. Each step appears at most once. */
  readonly #ended: (readonly [step: TaskStep, isLast: boolean])[] = [];
  /** This list stays small: only a drain task adds a listener, and there is only one such task. */
  readonly #listeners: StepListener[] = [];
  #resolveStopped: () => void = () => undefined;
  #stopping: Promise<void> | undefined;
  #leftBehind: LeftBehind = { values: 0, hadOthers: false };

  /** @param run stops the node */
  constructor(run: (onStep: StepListener) => Promise<LeftBehind>) {
    this.#run = run;
    this.stopped = new Promise((resolve) => {
      this.#resolveStopped = resolve;
    });
  }

  /**
   * The number of values lost in the shutdown. A standalone node is expected to lose its data, so it reports 0 unless
   * it was drained.
   */
  get leftBehind(): number {
    const { values, hadOthers } = this.#leftBehind;
    return hadOthers || this.#listeners.length > 0 ? values : 0;
  }

  /**
   * Stops the node. Every call returns the same promise. `onStep` receives every step, including those that have
   * already finished.
   */
  begin(onStep?: StepListener): Promise<void> {
    if (onStep !== undefined) {
      for (const ended of this.#ended) onStep(...ended);
      this.#listeners.push(onStep);
    }
    if (this.#stopping === undefined) {
      this.#stopping = this.#stop();
      // A caller may ignore the promise, so handle the rejection here. Callers that await it still see the error.
      this.#stopping.then(this.#resolveStopped, this.#resolveStopped);
    }
    return this.#stopping;
  }

  async #stop(): Promise<void> {
    this.#leftBehind = await this.#run((...ended) => {
      this.#ended.push(ended);
      for (const listener of this.#listeners) listener(...ended);
    });
  }
}
