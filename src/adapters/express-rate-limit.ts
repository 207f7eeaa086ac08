import { OutcomeUnknown, type Repram } from '../client/index.js';
import { type Patience, patienceOf } from './patience.js';
import { checkArguments, deleteAll, deleteKey, keyFor } from './shared.js';

export interface RepramStoreOptions {
  /** Each limiter needs its own prefix. Defaults to `rate-limit/`. */
  readonly prefix?: string | undefined;
}

export interface Hits {
  totalHits: number;
  resetTime: Date;
}

function hitsOf(totalHits: number, expiresIn: number): Hits {
  return { totalHits, resetTime: new Date(Date.now() + expiresIn * 1000) };
}

/** A store for express-rate-limit. Each key has a counter, whose TTL is the window. */
export class RepramStore {
  readonly localKeys: boolean = false;
  readonly prefix: string;
  readonly #client: Repram;
  readonly #patience: Patience;
  #windowMs = 60_000;

  constructor(client: Repram, options: RepramStoreOptions = {}) {
    checkArguments(client, options, ['prefix']);
    this.#client = client;
    this.#patience = patienceOf(client);
    this.prefix = options.prefix ?? 'rate-limit/';
  }

  init({ windowMs }: { readonly windowMs: number }): void {
    this.#windowMs = windowMs;
  }

  async get(key: string): Promise<Hits | undefined> {
    const entry = await this.#patience.read((signal) =>
      this.#client.getEntry(keyFor(this.prefix, key), { quorum: true, signal }),
    );
    // A read rounds the remaining time down, but the window must be over at `resetTime`.
    return entry && hitsOf(entry.json<number>(), Math.min(entry.expiresIn + 1, entry.ttl));
  }

  async increment(key: string): Promise<Hits> {
    const name = keyFor(this.prefix, key);
    const initialTtl = this.#windowMs / 1000;
    const { value, expiresIn } = await this.#patience.change((signal) =>
      this.#client.increment(name, { initialTtl, signal }),
    );
    return hitsOf(value, expiresIn);
  }

  async decrement(key: string): Promise<void> {
    try {
      await this.#patience.change((signal) =>
        this.#client.increment(keyFor(this.prefix, key), { by: -1, limit: 0, signal }),
      );
    } catch (error) {
      // Don't retry: a double refund would allow more requests than the limit.
      if (!(error instanceof OutcomeUnknown)) throw error;
    }
  }

  async resetKey(key: string): Promise<void> {
    await deleteKey(this.#client, keyFor(this.prefix, key));
  }

  resetAll(): Promise<void> {
    return deleteAll(this.#client, this.prefix);
  }
}

/** @alias */
export default RepramStore;
