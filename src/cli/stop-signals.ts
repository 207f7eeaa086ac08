import type { StopSignal } from './io.js';

/** GNU `timeout` and npm send a signal twice, and agent apps send SIGTERM right after SIGINT. */
const COPY_MS = 500;

/** Passes a process's stop signals to their handlers. Signals within half a second count as one. */
export class StopSignals {
  readonly #process: Pick<NodeJS.EventEmitter, 'on'>;
  readonly #handlers = new Map<StopSignal, readonly (() => void)[]>();
  #state: 'none' | 'recent' | 'past' = 'none';

  constructor(process: Pick<NodeJS.EventEmitter, 'on'>) {
    this.#process = process;
  }

  get hasArrived(): boolean {
    return this.#state !== 'none';
  }

  on(signal: StopSignal, handler: () => void): void {
    if (!this.#handlers.has(signal)) this.#process.on(signal, () => this.#pass(signal));
    this.#handlers.set(signal, [...(this.#handlers.get(signal) ?? []), handler]);
  }

  #pass(signal: StopSignal): void {
    if (this.#state === 'recent') return;
    this.#state = 'recent';
    // A busy process may not have read the copy yet. It polls for signals between timers and immediates.
    setTimeout(() => setImmediate(() => (this.#state = 'past')), COPY_MS).unref();
    for (const handler of this.#handlers.get(signal) ?? []) handler();
  }
}
