import { Busy, type Duration, Full, NotReachable, Refused, type Repram, TooLarge } from '../client/index.js';
import { type Patience, patienceOf } from './patience.js';
import {
  batchesOf,
  checkArguments,
  DEFAULT_TTL,
  deleteAll,
  deleteKey,
  deleteKeys,
  HASH_PREFIX,
  keyFor,
  withinTtlLimit,
} from './shared.js';

export interface RepramStoreOptions {
  /** Defaults to `keyv/`. */
  readonly prefix?: string | undefined;
  /** The TTL of a value that Keyv would keep forever. Defaults to one day. */
  readonly ttl?: Duration | undefined;
}

// biome-ignore lint/suspicious/noExplicitAny: the types of Keyv 5 and 6 demand different results.
type ForMany<Item> = (items: readonly Item[]) => Promise<any>;

const MISS_AFTER_MS = 800;
const SETS_AT_ONCE = 64;
/** Keyv 6 puts this between the namespace and the key. */
const SEPARATOR = '::';

/**
 * A store for Keyv 5 and 6. The methods must be declared `async`, or Keyv 6 doesn't recognize the store. There is no
 * `has`, so Keyv reads the value and checks its expiry to the millisecond.
 */
export class RepramStore {
  /** Keyv 5 offers `iterator()` only for the dialects on its own list. */
  readonly opts: Record<string, unknown> = { dialect: 'etcd', url: '' };
  #namespace: string | undefined;
  /** Keyv 5 first sets the namespace, and Keyv 6 first looks for the methods for many keys. */
  #version: 5 | 6 | undefined;
  readonly #client: Repram;
  readonly #patience: Patience;
  readonly #prefix: string;
  readonly #ttl: Duration;

  constructor(client: Repram, options: RepramStoreOptions = {}) {
    checkArguments(client, options, ['prefix', 'ttl']);
    this.#client = client;
    this.#patience = patienceOf(client);
    this.#prefix = options.prefix ?? 'keyv/';
    this.#ttl = options.ttl ?? DEFAULT_TTL;
  }

  /** Set by Keyv 5. Keyv 6 puts the namespace into the key. */
  get namespace(): string | undefined {
    return this.#namespace;
  }

  set namespace(namespace: string | undefined) {
    this.#version ??= 5;
    this.#namespace = namespace;
  }

  get #scope(): string {
    return `${this.#prefix}${encodeURIComponent(this.namespace || 'keyv')}/`;
  }

  /** Keyv's types require this method. The store has no events, because a failed call rejects. */
  on(_event: string, _listener: unknown): this {
    return this;
  }

  async get<Value>(key: string): Promise<Value | undefined> {
    const name = keyFor(this.#scope, key);
    try {
      const pair = await this.#patience.read(
        (signal) => this.#client.getJson<[string, Value]>(name, { quorum: true, signal }),
        MISS_AFTER_MS,
      );
      return pair?.[1];
    } catch (error) {
      if (error instanceof NotReachable || error instanceof Busy) return undefined;
      if (error instanceof Refused && error.code === 'proxy_failed') return undefined;
      throw error;
    }
  }

  async set(key: string, value: unknown, ttlMs?: number): Promise<boolean> {
    // The iterator needs the original key, and the name may be a hash.
    const name = keyFor(this.#scope, key);
    const pair = [key, value ?? null];
    const ttl = ttlMs && Number.isFinite(ttlMs) ? Math.max(1, ttlMs / 1000) : this.#ttl;
    try {
      await this.#patience.put((signal) =>
        withinTtlLimit((exact) => this.#client.put(name, pair, { ttl, ...exact, cache: true, signal })),
      );
    } catch (error) {
      if (error instanceof Full || error instanceof TooLarge) await this.#deleteOutdated(name);
      throw error;
    }
    return true;
  }

  /** Reads first, because most refused keys are new, and a delete costs a vote. */
  async #deleteOutdated(name: string): Promise<void> {
    if (await this.#patience.read((signal) => this.#client.exists(name, { quorum: true, signal })))
      await deleteKey(this.#client, name);
  }

  async delete(key: string): Promise<boolean> {
    return deleteKey(this.#client, keyFor(this.#scope, key));
  }

  get getMany(): ForMany<string> {
    return this.#forKeyv6((keys) => Promise.all(keys.map((key) => this.get(key))));
  }

  get setMany(): ForMany<{ readonly key: string; readonly value: unknown; readonly ttl?: number | undefined }> {
    return this.#forKeyv6(async (entries) => {
      const lastOfEachKey = new Map(entries.map((entry) => [entry.key, entry]));
      for (const batch of batchesOf([...lastOfEachKey.values()], SETS_AT_ONCE))
        await Promise.all(batch.map(({ key, value, ttl }) => this.set(key, value, ttl)));
      return entries.map(() => true);
    });
  }

  get deleteMany(): ForMany<string> {
    return this.#forKeyv6((keys) =>
      deleteKeys(
        this.#client,
        keys.map((key) => keyFor(this.#scope, key)),
      ),
    );
  }

  /**
   * Without these methods, Keyv 6 handles one key after another, but Keyv 5 handles all at once. With them, Keyv 5 would
   * expect other results, and some of its releases would pass `setMany` keys without their namespace.
   */
  #forKeyv6<Item>(method: (items: readonly Item[]) => Promise<unknown[]>): ForMany<Item> {
    this.#version ??= 6;
    return (this.#version === 6 ? method : undefined) as ForMany<Item>;
  }

  async clear(): Promise<void> {
    if (this.namespace) return deleteAll(this.#client, this.#scope);
    const scope = this.#scope;
    const hashed = scope + HASH_PREFIX;
    const all = await this.#client.keys(scope);
    const names = all.filter((name) => !name.startsWith(hashed) && !name.includes(SEPARATOR, scope.length));
    // A hash hides the namespace, so we need the original key, which is stored with the value.
    for await (const entry of this.#client.list(hashed, { values: true })) {
      if (!entry.json<[string, unknown]>()[0].includes(SEPARATOR)) names.push(entry.key);
    }
    await deleteKeys(this.#client, names);
  }

  /** Keyv 6 filters the keys if it has a namespace. If it has none, we must leave out the other namespaces. */
  async *iterator<Value>(
    namespace: string | undefined = this.namespace,
  ): AsyncGenerator<[string, Awaited<Value>], void> {
    for await (const entry of this.#client.list(this.#scope, { values: true })) {
      const pair = entry.json<[string, Awaited<Value>]>();
      if (namespace || !pair[0].includes(SEPARATOR)) yield pair;
    }
  }
}

/** @alias */
export default RepramStore;
