import { Refused } from '../errors.js';

/** How long takes go without a name after a node has rejected it. */
const PAUSE_MS = 60_000;

/** The name that takes send. A node of 0.9.0 rejects the parameter, so they leave it out for a while after that. */
export class WorkerName {
  readonly #name: string | undefined;
  #pausedUntilMs = 0;

  constructor(name: string | undefined) {
    this.#name = name;
  }

  /** @param agent replaces the client's name. If it is empty, the take has no name */
  current(agent?: string): string | undefined {
    return performance.now() < this.#pausedUntilMs ? undefined : (agent ?? this.#name) || undefined;
  }

  /** Returns whether the take should be repeated. */
  pauseIfRejected(error: unknown): boolean {
    const isRejected =
      error instanceof Refused && error.status === 400 && /Unknown parameter .worker/.test(error.message);
    if (isRejected) this.#pausedUntilMs = performance.now() + PAUSE_MS;
    return isRejected;
  }
}
