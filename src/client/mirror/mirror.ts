import { compareKeys } from '../../basics/text.js';
import { checkOptions, checkPrefix, dataPath, wholeNumber } from '../arguments.js';
import { fromAnyCopy } from '../calls/any-copy.js';
import { listing } from '../calls/keys.js';
import { endableWatch } from '../calls/watch.js';
import type { Cipher } from '../cipher.js';
import { Closers, clientClosed, DISPOSE } from '../closing.js';
import type { Nodes } from '../connection/nodes.js';
import { ReadEntry } from '../entry.js';
import { BadUsage, withCode } from '../errors.js';
import { Reader } from '../reader.js';
import { onAbort } from '../time.js';
import type {
  CallOptions,
  Change,
  ChangeWithValue,
  Entry,
  KeyInfo,
  KeysOptions,
  Listing,
  ListOptions,
  Mirror,
  MirrorOptions,
  ReadOptions,
  Repram,
  WatchOptions,
} from '../types.js';
import { CopyChanges, type Watched } from './changes.js';
import { Copy, type Held, infoNow } from './copy.js';
import { Follower } from './follower.js';
import { sightingOf } from './sightings.js';

const DEFAULT_MAX_BYTES = 64 * 1024 * 1024;

const PAGE_KEYS = 1000;

interface Context {
  readonly client: Reader & Pick<Repram, 'getInfo' | 'keys' | 'list' | 'watch'>;
  readonly nodes: Nodes;
  readonly cipher: Cipher | undefined;
  readonly closers: Closers;
  /** The client calls these after a watch, a wait or a claim has had a result. One for each open mirror. */
  readonly listeners: Set<(change?: Change) => void>;
}

/** What the copy knows about a key. */
type Found = Held | 'absent' | 'unknown';

/** Answers reads from a `Copy`, and passes the others to the client. A `Follower` keeps the copy current. */
export class PrefixMirror extends Reader implements Mirror {
  readonly prefix: string;
  readonly #client: Context['client'];
  readonly #cipher: Cipher | undefined;
  readonly #copy: Copy;
  readonly #follower: Follower;
  readonly #closed = new AbortController();
  readonly #watches = new Closers();

  constructor({ client, nodes, cipher, closers, listeners }: Context, prefix: string, { maxBytes }: MirrorOptions) {
    super();
    this.prefix = prefix;
    this.#client = client;
    this.#cipher = cipher;
    this.#copy = new Copy(wholeNumber('maxBytes', maxBytes, 1) ?? DEFAULT_MAX_BYTES);
    this.#follower = new Follower(nodes, prefix, this.#copy, this.#closed.signal);
    const listener = (change?: Change) => this.#follower.saw(change ? [sightingOf(change)] : []);
    listeners.add(listener);
    const unregister = closers.add(() => this.#closed.abort(clientClosed()));
    onAbort(this.#closed.signal, () => {
      listeners.delete(listener);
      unregister();
      void this.#watches.closeAll();
    });
  }

  get isCurrent(): boolean {
    return this.#follower.isCurrent;
  }

  get outdatedSince(): Date | undefined {
    return this.#follower.outdatedSince;
  }

  async ready(options: CallOptions = {}): Promise<void> {
    this.#checkCall('ready', options, ['signal']);
    await this.#follower.ready(options.signal);
  }

  close(): void {
    this.#closed.abort(
      withCode(new BadUsage('the mirror is closed; call mirror() to create a new one'), 'client_closed'),
    );
  }

  [DISPOSE](): void {
    this.close();
  }

  getInfo(key: string, options?: ReadOptions): Promise<KeyInfo | undefined> {
    return this.#readInfo('getInfo', key, options);
  }

  async exists(key: string, options?: ReadOptions): Promise<boolean> {
    return (await this.#readInfo('exists', key, options)) !== undefined;
  }

  async *readEach(keys: readonly string[], options: ReadOptions): AsyncGenerator<Entry | undefined, void, undefined> {
    this.#checkCall('getMany', options, ['quorum', 'signal']);
    // The client rejects anything but an array.
    if (!Array.isArray(keys) || options.quorum) return yield* this.#client.readEach(keys, options);
    for (const key of keys) dataPath(key);
    await this.#follower.settle(keys, options.signal);
    const found = keys.map((key) => this.#find(key));
    const others = keys.filter((_, at) => lacksValue(found[at] as Found));
    const fetched = this.#client.readEach(others, fromAnyCopy(options))[Symbol.asyncIterator]();
    for (const held of found)
      yield lacksValue(held) ? (await fetched.next()).value : await this.#entryOf(held, 'tryDecrypt');
  }

  keys(prefix: string = this.prefix, options: KeysOptions = {}): Listing<string> {
    checkPrefix('keys', prefix);
    this.#checkCall('keys', options, ['after', 'quorum', 'signal']);
    const rest = (after: string | undefined) => this.#client.keys(prefix, fromAnyCopy({ ...options, after }));
    return listing(() => this.#pages(prefix, options, (infos) => infos.map(({ key }) => key), rest));
  }

  list(prefix: string, options: ListOptions & { readonly values: true }): Listing<Entry>;
  list(prefix?: string, options?: ListOptions): Listing<KeyInfo>;
  list(prefix: string = this.prefix, options: ListOptions = {}): Listing<KeyInfo> {
    checkPrefix('list', prefix);
    this.#checkCall('list', options, ['after', 'values', 'quorum', 'signal']);
    const rest = (after: string | undefined) => this.#client.list(prefix, fromAnyCopy({ ...options, after }));
    const itemsOf = (infos: KeyInfo[]) => (options.values ? this.#withValues(infos, options) : infos);
    return listing(() => this.#pages(prefix, options, itemsOf, rest));
  }

  async *#withValues(infos: readonly KeyInfo[], { signal }: CallOptions): AsyncGenerator<KeyInfo, void, undefined> {
    const keys = infos.map(({ key }) => key);
    for await (const entry of this.readEach(keys, { signal })) if (entry !== undefined) yield entry;
  }

  watch(
    prefix: string,
    options: WatchOptions & { readonly values: true },
  ): AsyncGenerator<ChangeWithValue, void, undefined>;
  watch(prefix?: string, options?: WatchOptions): AsyncGenerator<Change, void, undefined>;
  watch(prefix: string = this.prefix, options: WatchOptions = {}): AsyncGenerator<Change, void, undefined> {
    checkPrefix('watch', prefix);
    this.#checkCall('watch', options, ['existing', 'values', 'signal']);
    const watched = { copy: this.#copy, follower: this.#follower, client: this.#client, entryOf: this.#loadEntry };
    const changes = (ended: AbortSignal) => new CopyChanges(watched, prefix, options, ended).all();
    return endableWatch(this.#watches, options.signal, changes);
  }

  readonly #loadEntry: Watched['entryOf'] = async (held, signal) => {
    if (held.value !== undefined) return this.#entryOf(held, 'tryDecrypt');
    for await (const entry of this.#client.readEach([held.info.key], fromAnyCopy({ signal }))) return entry;
    return undefined;
  };

  /** Lists a page at a time, because the caller may stop early. If the copy can't answer, `rest` asks the cluster. */
  async *#pages<Item>(
    prefix: string,
    { after, quorum, signal }: KeysOptions,
    itemsOf: (infos: KeyInfo[]) => Iterable<Item> | AsyncIterable<Item>,
    rest: (after: string | undefined) => AsyncIterable<Item>,
  ): AsyncGenerator<Item, void, undefined> {
    while (!quorum) {
      const known = this.#copy.keys(prefix, after, PAGE_KEYS);
      await this.#follower.settle([...this.#follower.unconfirmedUnder(prefix), ...known], signal, prefix);
      if (!this.#canList(prefix)) break;
      // The wait may have added or removed keys.
      const last = known[PAGE_KEYS - 1];
      const now = this.#copy.keys(prefix, after, PAGE_KEYS);
      const keys = last === undefined ? now : now.filter((key) => compareKeys(key, last) <= 0);
      const found = keys.map((key) => this.#find(key));
      yield* itemsOf(found.filter((held) => typeof held === 'object').map(infoNow));
      after = keys[PAGE_KEYS - 1] ?? last;
      if (after === undefined) return;
    }
    yield* rest(after);
  }

  #canList(prefix: string): boolean {
    if (!this.#canAnswer || !this.#follower.followsAllUnder(prefix)) return false;
    return !this.#follower.unconfirmedUnder(prefix).some((key) => this.#follower.lacksOwnChange(key));
  }

  /** If the copy can't answer, a node's own copy does, so that a mirror works without a majority. */
  protected async readEntry(name: string, key: string, options: ReadOptions = {}): Promise<Entry | undefined> {
    const found = await this.#read(name, key, options);
    return lacksValue(found) ? this.#client.getEntry(key, fromAnyCopy(options)) : this.#entryOf(found, 'decrypt');
  }

  async #readInfo(name: string, key: string, options: ReadOptions = {}): Promise<KeyInfo | undefined> {
    const found = await this.#read(name, key, options);
    if (found === 'unknown') return this.#client.getInfo(key, fromAnyCopy(options));
    return found === 'absent' ? undefined : infoNow(found);
  }

  async #read(name: string, key: string, options: ReadOptions): Promise<Found> {
    this.#checkCall(name, options, ['quorum', 'signal']);
    dataPath(key);
    if (options.quorum) return 'unknown';
    await this.#follower.settle([key], options.signal);
    return this.#find(key);
  }

  get #canAnswer(): boolean {
    return this.#copy.state === 'complete' && !this.#follower.lacksNews;
  }

  /** Call it after `Follower.settle`. */
  #find(key: string): Found {
    if (!this.#canAnswer || !this.#follower.follows(key) || this.#follower.lacksOwnChange(key)) return 'unknown';
    return this.#follower.alive(key) ?? 'absent';
  }

  /** Copies the bytes, because the caller may change them. */
  async #entryOf(held: Found, decrypt: 'decrypt' | 'tryDecrypt'): Promise<Entry | undefined> {
    if (typeof held === 'string' || held.value === undefined) return undefined;
    const { key } = held.info;
    const bytes = held.value.bytes.slice();
    const facts = { ...infoNow(held), createdMs: held.value.createdMs };
    return new ReadEntry(key, { facts, bytes }, await this.#cipher?.[decrypt](key, bytes));
  }

  #checkCall(method: string, options: unknown, allowed: readonly string[]): void {
    this.#closed.signal.throwIfAborted();
    checkOptions(method, options, allowed);
  }
}

function lacksValue(found: Found): boolean {
  return found === 'unknown' || (found !== 'absent' && found.value === undefined);
}
