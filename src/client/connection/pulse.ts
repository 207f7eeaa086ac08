import { Silence } from '../../gossip/ports/questions.js';
import { platformClock, within } from '../time.js';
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
    const silence = new Silence(platformClock, {
      ticks: 2,
      nextTickMs: () => ms / 2,
      received: () => this.#heardMs.get(url) ?? -1,
      onTick: (isQuiet) => {
        if (isQuiet) this.#check(url, ms / 2);
      },
      onSilence: onHung,
    });
    silence.start();
    return () => silence.stop();
  }

  #check(url: string, ms: number): void {
    if (this.#asked.has(url) && canShareWork()) return;
    this.#asked.add(url);
    const answer = within(ms, undefined, (signal) => this.#ask(url, signal));
    const ended = () => this.#asked.delete(url);
    answer.then(() => this.heard(url)).then(ended, ended);
  }
}
