import { bodyOf, dataPath, type RequestBody, sizeOf } from '../arguments.js';
import type { Cipher } from '../cipher.js';
import type { NodeRequest } from '../connection/node-request.js';
import type { Nodes } from '../connection/nodes.js';
import type { ValueMetadata } from '../connection/stream.js';
import { type ClientAnswer, ReadEntry } from '../entry.js';
import { Refused } from '../errors.js';
import { inlineBytes, jsonIn } from '../json-answers.js';
import type { Entry, ReadOptions } from '../types.js';
import { infoOf, type ListQuery, listKeys } from './keys.js';

/** The limits of a request to `/v1/read`. */
const MAX_KEYS = 1000;
const MAX_REQUEST_BYTES = 1024 * 1024;

/** Each single read in progress may hold a value of 10 MiB. */
const READS_AT_A_TIME = 4;

/** How upstream nodes, and proxies that allow no POST, reject `/v1/read`. */
const UNSUPPORTED: readonly number[] = [403, 404, 405];

/** A key with whatever the node sent about it. `undefined` stands for a key that has no value. */
type Item = string | ValueMetadata | undefined;

/** For `isAnyCopy`, see `fromAnyCopy`. */
type OneRead = ReadOptions & Pick<NodeRequest, 'timeoutMs'> & { readonly isAnyCopy?: boolean };

type Limits = Pick<ListQuery, 'signal' | 'urls' | 'isCurrent'>;

/**
 * Encodes values, and turns reads and the items of listings, watches and `/v1/read` into entries. If the node left a
 * value out of an item, or is an upstream node, it reads that key by itself.
 */
export class Values {
  readonly #nodes: Nodes;
  readonly #cipher: Cipher | undefined;

  constructor(nodes: Nodes, cipher: Cipher | undefined) {
    this.#nodes = nodes;
    this.#cipher = cipher;
  }

  async encode(key: string, value: unknown): Promise<RequestBody> {
    const body = await bodyOf(value);
    if (this.#cipher === undefined) return body;
    // Reject an invalid key before it is encoded for the cipher.
    dataPath(key);
    return this.#cipher.encrypt(key, body);
  }

  /** Rejects if the value can't be decrypted. */
  async decode(key: string, answer: ClientAnswer | undefined): Promise<Entry | undefined> {
    if (answer === undefined || answer.status === 404) return undefined;
    return new ReadEntry(key, answer, this.#cipher && (await this.#cipher.decrypt(key, answer.bytes)));
  }

  askOne(
    method: 'GET' | 'HEAD',
    key: string,
    { quorum, isAnyCopy, signal, timeoutMs }: OneRead,
  ): Promise<ClientAnswer> {
    const isQuorum = quorum === true;
    const isCurrent = isAnyCopy ? undefined : quorum === undefined;
    const path = dataPath(key) + (isQuorum ? '?consistency=quorum' : '');
    return this.#nodes.ask({ type: 'read', method, path, value: { key, isQuorum }, isCurrent, signal, timeoutMs });
  }

  /** Returns `undefined` if the key has no value by now. */
  async entryOf(item: Item, limits: Limits): Promise<Entry | undefined> {
    if (item === undefined) return undefined;
    const key = typeof item === 'string' ? item : item.key;
    const answer = included(item) ?? (await this.#readAlone(key, item, limits));
    if (answer.status === 404) return undefined;
    return new ReadEntry(key, answer, await this.#cipher?.tryDecrypt(key, answer.bytes));
  }

  /** A single read doesn't show the mark of a lock, so the mark comes from the item, or from a newer item. */
  async #readAlone(key: string, item: Item, limits: Limits): Promise<ClientAnswer> {
    const { signal, urls, isCurrent } = limits;
    const request = { type: 'read', method: 'GET', path: dataPath(key), value: { key }, isCurrent, signal } as const;
    const answer = await this.#nodes.ask(request, urls);
    if (typeof item !== 'object' || answer.status === 404) return answer;
    const [latest] = item.etag === answer.facts.version ? [item] : await this.#ask([key], limits);
    return typeof latest === 'object' && latest.lock ? { ...answer, facts: { ...answer.facts, lock: true } } : answer;
  }

  /** Yields one result for each item, in order. */
  async *#entriesOf(items: AsyncIterable<Item>, limits: Limits): AsyncGenerator<Entry | undefined, void, undefined> {
    const batch: Item[] = [];
    const read = () => Promise.all(batch.splice(0).map((item) => this.entryOf(item, limits)));
    for await (const item of items) if (batch.push(item) === READS_AT_A_TIME) yield* await read();
    yield* await read();
  }

  async *list(query: ListQuery): AsyncGenerator<Entry, void, undefined> {
    const items = listKeys(this.#nodes, { ...query, withValues: true }, true);
    for await (const entry of this.#entriesOf(items, query)) if (entry !== undefined) yield entry;
  }

  /** Yields one result for each key, in order. */
  read(keys: readonly string[], limits: Limits): AsyncGenerator<Entry | undefined, void, undefined> {
    for (const key of keys) dataPath(key);
    return this.#entriesOf(this.#itemsOf([...keys], limits), limits);
  }

  async *#itemsOf(keys: readonly string[], limits: Limits): AsyncGenerator<Item, void, undefined> {
    for (let from = 0, count = MAX_KEYS; from < keys.length; ) {
      const items = await this.#ask(keys.slice(from, from + count), limits);
      from += items.length;
      // The node reads every key that we name, even if its value won't fit into the response.
      count = Math.min(2 * items.length, MAX_KEYS);
      yield* items;
    }
  }

  /** Returns the items for as many of the first keys as fit into one response, and at least one. */
  async #ask(keys: readonly string[], limits: Limits): Promise<readonly Item[]> {
    const { isCurrent, signal, urls } = limits;
    const body = JSON.stringify({ keys });
    if (sizeOf(body, MAX_REQUEST_BYTES) > MAX_REQUEST_BYTES) return this.#ask(keys.slice(0, keys.length / 2), limits);
    try {
      const answer = await this.#nodes.ask(
        { type: 'plain', method: 'POST', path: '/v1/read', body, isCurrent, signal },
        urls,
      );
      const page = jsonIn<{ readonly keys: readonly ValueMetadata[] }>(answer, 'keys');
      const found = new Map(page.keys.map((item) => [item.key, item]));
      const items = keys.map((key) => found.get(key));
      const end = items.findIndex((item) => item?.value_omitted === 'response_full');
      return end > 0 ? items.slice(0, end) : items;
    } catch (error) {
      if (error instanceof Refused && UNSUPPORTED.includes(error.status)) return keys;
      throw error;
    }
  }
}

function included(item: string | ValueMetadata): Omit<ClientAnswer, 'isCutOff'> | undefined {
  if (typeof item === 'string') return undefined;
  const bytes = inlineBytes(item);
  const facts = { ...infoOf(item), createdMs: Date.parse(item.created_at ?? ''), lock: item.lock };
  return bytes && { status: 200, bytes, facts };
}
