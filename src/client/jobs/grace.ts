import { OutcomeUnknown } from '../errors.js';
import { later, noAnswerWithin, onAbort } from '../time.js';

/** Ends the requests of a stopping worker, one timeout after the stop or after its latest report started. */
export class Grace {
  readonly #stop: AbortSignal;
  readonly #timeoutMs: number;
  #over = new AbortController();
  #cancel = (): void => {};

  constructor(stop: AbortSignal, timeoutMs: number) {
    this.#stop = stop;
    this.#timeoutMs = timeoutMs;
    onAbort(stop, () => this.restart());
  }

  get signal(): AbortSignal {
    return this.#over.signal;
  }

  /** Call this when a report starts. */
  restart(): void {
    if (!this.#stop.aborted) return;
    if (this.signal.aborted) this.#over = new AbortController();
    this.#cancel();
    this.#cancel = later(this.#timeoutMs, () => {
      const why = noAnswerWithin(this.#timeoutMs).message;
      this.#over.abort(
        new OutcomeUnknown(`the worker is stopping, and its report may or may not have arrived: ${why}`),
      );
    });
  }
}
