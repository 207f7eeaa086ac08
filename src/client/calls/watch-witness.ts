import type { WatchEvent } from '../connection/stream.js';
import { later, pause } from '../time.js';

/** A listing that ends sooner needs no witness. Most do, so most watches open only one stream. */
const DELAY_MS = 50;

/** How long the witness listens after the listing, because nodes send their events in batches. */
const LAG_MS = 50;

/**
 * Follows a second node while a watch lists the keys that predate it. A key that is deleted before the listing reaches it
 * shows up only in an event. If the watch's node fails meanwhile, that event is lost, and the other nodes keep no events
 * unless someone is watching.
 */
export class Witness {
  /** The keys that went away, and how. It grows only during one listing. */
  readonly gone: Map<string, 'deleted' | 'expired'> = new Map();
  readonly #ended = new AbortController();
  readonly #cancelStart: () => void;
  #hasStarted = false;

  constructor(open: (signal: AbortSignal) => AsyncIterable<WatchEvent>) {
    // The watch doesn't need this node unless its own fails too, so errors don't matter.
    this.#cancelStart = later(DELAY_MS, () => void this.#listen(open).catch(() => undefined));
  }

  async #listen(open: (signal: AbortSignal) => AsyncIterable<WatchEvent>): Promise<void> {
    this.#hasStarted = true;
    for await (const { kind, key } of open(this.#ended.signal)) {
      if (kind === 'deleted' || kind === 'expired') this.gone.set(key, kind);
    }
  }

  /** Waits for the last events, and closes the stream. It rejects only if `signal` aborts. */
  async end(signal: AbortSignal): Promise<void> {
    this.#cancelStart();
    try {
      if (this.#hasStarted) await pause(LAG_MS, signal);
    } finally {
      this.#ended.abort();
    }
  }
}
