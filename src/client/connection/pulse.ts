import { within } from '../time.js';
import { canShareWork } from './platform.js';

/**
 * Detects hung nodes, which accept connections but never respond. A slow call alone proves nothing, since a write may
 * be waiting for its quorum. So when a node goes quiet, `Pulse` sends it a health check, which a working node answers
 * immediately.
 */
export class Pulse {
  readonly #ask: (url: string, signal: AbortSignal) => Promise<unknown>;
  /** When each node last responded. This map and `#asked` have at most one entry per configured node. */
  readonly #heardMs = new Map<string, number>();
  /** Nodes with a health check in flight, so that concurrent calls share one check. */
  readonly #asked = new Set<string>();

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
    let sinceMs = performance.now();
    let isAsked = false;
    const look = () => {
      if (isAsked && !this.hasHeard(url, sinceMs)) return onHung();
      isAsked = !this.hasHeard(url, sinceMs);
      if (isAsked) this.#check(url, ms / 2);
      else sinceMs = performance.now();
      timer = setTimeout(look, ms / 2);
    };
    let timer = setTimeout(look, ms / 2);
    return () => clearTimeout(timer);
  }

  #check(url: string, ms: number): void {
    if (this.#asked.has(url) && canShareWork()) return;
    this.#asked.add(url);
    const answer = within(ms, undefined, (signal) => this.#ask(url, signal));
    const ended = () => this.#asked.delete(url);
    answer.then(() => this.heard(url)).then(ended, ended);
  }
}
