import { dataPath } from '../arguments.js';
import { askInfo, headInfo, keyPage } from '../calls/keys.js';
import { Values } from '../calls/values.js';
import { pagesOf } from '../pages.js';
import { type Stopwatch, stopwatch } from '../time.js';
import type { Entry, KeyInfo } from '../types.js';
import { type Copy, type Held, keyBytes, leftMs } from './copy.js';
import type { Watching } from './feed.js';

/** Up to this many keys are read singly over the session. More plain reads than that share an HTTP request. */
const READS_AT_A_TIME = 16;

/** These answers are small, so more of them can be on their way. */
const HEADS_AT_A_TIME = 128;

const KEYS_A_REQUEST = 1000;

/** What a key is expected to hold, or `undefined` for nothing. A read has the last word. */
export type Hint = Pick<KeyInfo, 'version' | 'size'> | undefined;

type Hints = ReadonlyMap<string, Hint>;

interface Read {
  readonly key: string;
  readonly method: 'GET' | 'HEAD';
}

interface Source extends Watching {
  /** Whether the copy holds a write of this client that the current reads may have missed. */
  isNewer(key: string): boolean;
}

/** Reads keys from one node into the copy. */
export class Refresh {
  readonly #copy: Copy;
  readonly #source: Source;

  constructor(copy: Copy, source: Source) {
    this.#copy = copy;
    this.#source = source;
  }

  /**
   * Lists the keys under `prefix`. An incomplete copy takes them as they are. A complete copy takes the removals, and
   * this returns the keys whose values are still to be read.
   */
  async compare(prefix: string): Promise<Hints> {
    const copy = this.#copy;
    const listed = await this.#list(prefix);
    this.#source.signal.throwIfAborted();
    if (listed === undefined) {
      copy.clear('overflowed');
      return new Map();
    }
    if (copy.state === 'overflowed') copy.clear();
    const trustsNode = copy.state === 'incomplete';
    const differences = new Map<string, Hint>();
    for (const held of copy.under(prefix).filter(({ info }) => !listed.has(info.key))) {
      if (trustsNode || leftMs(held) <= 0) this.#store(held.info.key, undefined);
      else differences.set(held.info.key, undefined);
    }
    for (const [key, held] of listed) {
      if (trustsNode || copy.holds(key, held.info)) this.#store(key, held);
      else differences.set(key, held.info);
    }
    await this.#confirmRecent(differences);
    for (const { key } of this.#plan(differences).filter(({ method }) => method === 'HEAD')) {
      this.#store(key, listed.get(key));
      differences.delete(key);
    }
    return differences;
  }

  /**
   * A node that can't promise current reads lists only its own copy, so a difference may mean that it is behind. A quorum
   * read for each would take far longer than a new load, and such a node lacks the latest changes. So a quorum settles
   * the keys that changed last in the copy, until a whole batch shows no lag. Removes the settled keys from `differences`.
   */
  async #confirmRecent(differences: Map<string, Hint>): Promise<void> {
    const copy = this.#copy;
    const removals = new Map(Array.from(copy.removed, (key, at) => [key, at + 1]));
    const recency = (key: string) => copy.get(key)?.value?.createdMs ?? removals.get(key) ?? 0;
    // The kinds are checked separately, so that many real changes of one kind can't hide a lag in another.
    const kinds: Record<'removed' | 'added' | 'replaced', string[]> = { removed: [], added: [], replaced: [] };
    for (const [key, hint] of differences) {
      if (!hint) kinds.removed.push(key);
      else if (copy.get(key)) kinds.replaced.push(key);
      else kinds.added.push(key);
    }
    const confirmWhileBehind = async (keys: string[]): Promise<void> => {
      keys.sort((a, b) => recency(b) - recency(a));
      for (let isBehind = true; isBehind; ) {
        const batch = keys.splice(0, READS_AT_A_TIME).map((key) => [key, copy.get(key)?.info] as const);
        await this.confirm(new Map(batch.map(([key]) => [key, differences.get(key)])));
        for (const [key] of batch) differences.delete(key);
        isBehind = batch.some(([key, before]) => copy.holds(key, before));
      }
    };
    await Promise.all(Object.values(kinds).map(confirmWhileBehind));
  }

  /** Returns `undefined` if the keys don't fit. */
  async #list(prefix: string): Promise<Map<string, Held> | undefined> {
    const { nodes, url, signal } = this.#source;
    // The node may be behind the copy.
    const isCurrent = this.#copy.state === 'complete';
    const listed = new Map<string, Held>();
    let bytes = 0;
    const query = { prefix, signal, isCurrent, urls: [url] };
    const load = async (after: string | undefined) => {
      const age = stopwatch();
      return { ...(await keyPage(nodes, { ...query, after }, KEYS_A_REQUEST, true)), age };
    };
    for await (const { keys, age } of pagesOf(load)) {
      for (const item of keys) {
        const info = await askInfo(nodes, item, query);
        if (info === undefined) continue;
        listed.set(info.key, { info, age, value: undefined });
        bytes += keyBytes(info.key);
      }
      if (bytes > this.#copy.maxBytes) return undefined;
    }
    return listed;
  }

  /** Reads from a quorum. That also repairs the node, so its later answers can't be older. */
  confirm(hints: Hints): Promise<void> {
    return this.#readSingly(this.#plan(hints), true);
  }

  /** Reads the node's own values. */
  async read(hints: Hints): Promise<void> {
    const reads = this.#plan(hints);
    const isShared = ({ key, method }: Read) => method === 'GET' || hints.get(key) === undefined;
    await this.#readTogether(reads.filter(isShared).map(({ key }) => key));
    await this.#readSingly(reads.filter((read) => !isShared(read)));
  }

  /** Loads the missing values that fit. */
  fill(): Promise<void> {
    return this.#readTogether(this.#copy.loadable());
  }

  /** Downloads only values that are new and fit. Removals come first, because they make room. */
  #plan(hints: Hints): Read[] {
    let { room } = this.#copy;
    const inOrder = [...hints].sort(([, a], [, b]) => Number(a !== undefined) - Number(b !== undefined));
    return inOrder.map(([key, hint]) => {
      const growth = (hint?.size ?? 0) - (this.#copy.get(key)?.value?.bytes.length ?? 0);
      if (hint === undefined || this.#copy.holds(key, hint) || growth > room) return { key, method: 'HEAD' };
      room -= growth;
      return { key, method: 'GET' };
    });
  }

  async #readTogether(keys: readonly string[]): Promise<void> {
    if (keys.length <= READS_AT_A_TIME) return this.#readSingly(keys.map((key) => ({ key, method: 'GET' })));
    const { nodes, url, signal } = this.#source;
    const values = new Values(nodes, undefined);
    for (let at = 0; at < keys.length; ) {
      const age = stopwatch();
      for await (const entry of values.read(keys.slice(at, at + KEYS_A_REQUEST), { signal, urls: [url] }))
        this.#storeUnlessOlder(keys[at++] as string, entry && heldOf(entry, age));
    }
  }

  async #readSingly(reads: readonly Read[], isQuorum = false): Promise<void> {
    const readAll = async (method: Read['method'], step: number): Promise<void> => {
      const left = reads.filter((read) => read.method === method);
      while (left.length > 0) await Promise.all(left.splice(0, step).map((read) => this.#readOne(read, isQuorum)));
    };
    await Promise.all([readAll('GET', READS_AT_A_TIME), readAll('HEAD', HEADS_AT_A_TIME)]);
  }

  async #readOne({ key, method }: Read, isQuorum: boolean): Promise<void> {
    const { nodes, url, signal } = this.#source;
    const age = stopwatch();
    const path = dataPath(key) + (isQuorum ? '?consistency=quorum' : '');
    const answer = await nodes.ask({ type: 'read', method, path, value: { key, isQuorum }, signal }, [url]);
    const info = headInfo(key, answer);
    // The bytes may be a view of a larger buffer.
    const value =
      method === 'GET' ? { bytes: new Uint8Array(answer.bytes), createdMs: answer.facts.createdMs } : undefined;
    const held = info && { info: { ...info, size: value?.bytes.length ?? info.size }, value, age };
    if (isQuorum) this.#store(key, held);
    else this.#storeUnlessOlder(key, held);
  }

  /** Only a quorum may replace a value with one that was written earlier. */
  #storeUnlessOlder(key: string, held: Held | undefined): void {
    const before = this.#copy.get(key);
    const isOlder = held?.value && before?.value && held.value.createdMs < before.value.createdMs;
    if (!isOlder || before.info.version === held.info.version) this.#store(key, held);
  }

  #store(key: string, held: Held | undefined): void {
    this.#source.signal.throwIfAborted();
    if (this.#source.isNewer(key)) return;
    if (held === undefined) this.#copy.delete(key);
    else this.#copy.set(held);
  }
}

function heldOf(entry: Entry, age: Stopwatch): Held {
  const { key, size, ttl, expiresIn, version, createdAt } = entry;
  return {
    info: { key, size, ttl, expiresIn, version },
    value: { bytes: new Uint8Array(entry.bytes()), createdMs: createdAt.getTime() },
    age,
  };
}
