import { type Duration, Refused, type Repram } from '../client/index.js';
import { checkArguments, DEFAULT_TTL, deleteAll, deleteKey, keyFor } from './shared.js';

export interface RepramStoreOptions {
  /** Defaults to `keyv/`. */
  readonly prefix?: string | undefined;
  /** The TTL of a value that Keyv would keep forever. Defaults to one day. */
  readonly ttl?: Duration | undefined;
}

/**
 * A store for Keyv 5 and 6. The methods must be declared `async`, or Keyv 6 doesn't recognize the store. There is no
 * `has`, so Keyv reads the value and checks its expiry to the millisecond.
 */
export class RepramStore {
  /** Keyv 5 offers `iterator()` only for the dialects on its own list. */
  readonly opts: Record<string, unknown> = { dialect: 'etcd', url: '' };
  /** Set by Keyv 5. Keyv 6 puts the namespace into the key. */
  namespace: string | undefined;
  readonly #client: Repram;
  readonly #prefix: string;
  readonly #ttl: Duration;

  constructor(client: Repram, options: RepramStoreOptions = {}) {
    checkArguments(client, options, ['prefix', 'ttl']);
    this.#client = client;
    this.#prefix = options.prefix ?? 'keyv/';
    this.#ttl = options.ttl ?? DEFAULT_TTL;
  }

  get #scope(): string {
    return `${this.#prefix}${encodeURIComponent(this.namespace || 'keyv')}/`;
  }

  /** Keyv's types require this method. The store has no events, because a failed call rejects. */
  on(_event: string, _listener: unknown): this {
    return this;
  }

  async get<Value>(key: string): Promise<Value | undefined> {
    return (await this.#client.getJson<[string, Value]>(keyFor(this.#scope, key), { quorum: true }))?.[1];
  }

  async set(key: string, value: unknown, ttlMs?: number): Promise<boolean> {
    // The iterator needs the original key, and the name may be a hash.
    const [name, json] = [keyFor(this.#scope, key), JSON.stringify([key, value])];
    const ttl = ttlMs && Number.isFinite(ttlMs) ? Math.max(1, ttlMs / 1000) : this.#ttl;
    try {
      await this.#client.put(name, json, { ttl, exactTtl: true });
    } catch (error) {
      if (!(error instanceof Refused) || error.status !== 400) throw error;
      // Keyv 5 hides errors by default. So accept the node's limit, which makes the client warn.
      await this.#client.put(name, json, { ttl });
    }
    return true;
  }

  async delete(key: string): Promise<boolean> {
    return deleteKey(this.#client, keyFor(this.#scope, key));
  }

  async clear(): Promise<void> {
    await deleteAll(this.#client, this.#scope);
  }

  async *iterator<Value>(): AsyncGenerator<[string, Awaited<Value>], void> {
    for await (const entry of this.#client.list(this.#scope, { values: true }))
      yield entry.json<[string, Awaited<Value>]>();
  }
}

/** @alias */
export default RepramStore;
