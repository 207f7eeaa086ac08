import type { Bytes, Entry, ReadOptions } from './types.js';

/** The reads of values that a client and a mirror have in common. */
export abstract class Reader {
  /** Like `getMany`, but yields one result for each key. The MCP tools use it to hold few large values at once. */
  abstract readEach(keys: readonly string[], options: ReadOptions): AsyncIterable<Entry | undefined>;

  /** @param name the public method, for error messages */
  protected abstract readEntry(name: string, key: string, options?: ReadOptions): Promise<Entry | undefined>;

  async get(key: string, options?: ReadOptions): Promise<string | undefined> {
    return (await this.readEntry('get', key, options))?.text();
  }

  async getJson<T = unknown>(key: string, options?: ReadOptions): Promise<T | undefined> {
    return (await this.readEntry('getJson', key, options))?.json<T>();
  }

  async getBytes(key: string, options?: ReadOptions): Promise<Bytes | undefined> {
    return (await this.readEntry('getBytes', key, options))?.bytes();
  }

  getEntry(key: string, options?: ReadOptions): Promise<Entry | undefined> {
    return this.readEntry('getEntry', key, options);
  }

  async getMany(keys: readonly string[], options: ReadOptions = {}): Promise<Map<string, Entry>> {
    const entries = new Map<string, Entry>();
    for await (const entry of this.readEach(keys, options)) if (entry !== undefined) entries.set(entry.key, entry);
    return entries;
  }
}
