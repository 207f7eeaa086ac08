import { Silence } from '../../gossip/ports/questions.js';
import { platformClock, within } from '../time.js';
import { canShareWork } from './platform.js';

/** The most idle connections that one check tests. */
const MAX_IDLE = 64;

/**
 * Detects hung nodes, which accept connections but never respond. A slow call alone proves nothing, since a write may
 * be waiting for its quorum. So when a node goes quiet, `Pulse` sends it a health check, which a working node answers
 * immediately.
 */
export class Pulse {
  readonly #ask: (url: string, signal: AbortSignal) => Promise<unknown>;
  /** When each node last responded. All three maps have at most one entry per configured node. */
  readonly #heardMs = new Map<string, number>();
  /** Nodes with a health check in flight, so that concurrent calls share one check. */
  readonly #asked = new Map<string, Promise<boolean>>();
  /** The estimated number of idle connections to each node. */
  readonly #idle = new Map<string, number>();

  /** @param ask sends a health check, and rejects if there is no response */
  constructor(ask: (url: string, signal: AbortSignal) => Promise<unknown>) {
    this.#ask = ask;
  }

  heard(url: string): void {
    this.#heardMs.set(url, performance.now());
  }

  hasHeard(url: string, sinceMs = 0): boolean {
    return (this.#heardMs.get(url) ?? Number.NEGATIVE_INFINITY) >= sinceMs;
  }

  /** Calls `onHung` if the node sends no response at all for `ms`. Returns a function that stops watching. */
  watch(url: string, ms: number, onHung: () => void): () => void {
    const silence = new Silence(platformClock, {
      ticks: 2,
      nextTickMs: () => ms / 2,
      received: () => this.#heardMs.get(url) ?? -1,
      onTick: (isQuiet) => {
        if (isQuiet) void this.check(url, ms / 2);
      },
      onSilence: onHung,
    });
    silence.start();
    return () => silence.stop();
  }

  /** Counts an HTTP request while it runs, to estimate how many idle connections `fetch` has. */
  async counting<T>(url: string, request: Promise<T>): Promise<T> {
    const idle = () => this.#idle.get(url) ?? 0;
    this.#idle.set(url, Math.max(0, idle() - 1));
    const response = await request;
    this.#idle.set(url, Math.min(MAX_IDLE, idle() + 1));
    return response;
  }

  /**
   * Resolves with whether the node responds within `ms`. `fetch` can't be told to use a new connection, and its idle
   * ones may all be dead. So this sends a health check for each, and one more. A check that times out closes its
   * connection.
   *
   * @param isThorough assumes `MAX_IDLE` connections instead of the estimate
   */
  check(url: string, ms: number, isThorough = false): Promise<boolean> {
    const running = this.#asked.get(url);
    if (running !== undefined && canShareWork()) return running;
    const idle = isThorough ? MAX_IDLE : (this.#idle.get(url) ?? 0);
    const checks = Array.from({ length: 1 + idle }, () =>
      within(ms, undefined, (signal) => this.#ask(url, signal)).then(() => this.heard(url)),
    );
    // Start counting anew, or a node with slow writes would get a burst of checks for each of them.
    this.#idle.delete(url);
    const result = Promise.any(checks)
      .then(
        () => true,
        () => false,
      )
      .finally(() => this.#asked.delete(url));
    this.#asked.set(url, result);
    return result;
  }
}
