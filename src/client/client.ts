import { HEALTH_PATH } from '../contract/http-api.js';
import { IF_ABSENT } from '../contract/session-format.js';
import { checkPrefix, dataPath, flag, queueName, type RequestBody, tagOf, waitingMs } from './arguments.js';
import { takesAnyCopy } from './calls/any-copy.js';
import { type Acquired, type Caller, Claimant, type ClaimContext } from './calls/claims.js';
import { type ChangeCall, Changes, marksOf } from './calls/conditional.js';
import { inheritedIn } from './calls/inherited-keys.js';
import { type Kept, keep } from './calls/keep.js';
import { askInfo, headInfo, type KeyPage, keyPage, type ListQuery, listing, listKeys } from './calls/keys.js';
import { listLocks } from './calls/locks.js';
import { changeMany, keysIn, valuesIn } from './calls/many.js';
import { type PlainPut, Puts } from './calls/puts.js';
import { withTimeLeft } from './calls/time-left.js';
import { Turns } from './calls/turns.js';
import { Updates } from './calls/update.js';
import { Values } from './calls/values.js';
import { waitFor } from './calls/wait.js';
import { watch } from './calls/watch.js';
import { WriteOrder } from './calls/write-order.js';
import type { Cipher } from './cipher.js';
import { ASYNC_DISPOSE, Closers } from './closing.js';
import type { Nodes } from './connection/nodes.js';
import { assumedTtl } from './connection/unconfirmed-writes.js';
import type { ClientAnswer } from './entry.js';
import { BadUsage } from './errors.js';
import { MAX_ADDS } from './jobs/adds.js';
import { Batches } from './jobs/batches.js';
import { increment, MIN_INCREMENTS } from './jobs/increment.js';
import { TaskQueue } from './jobs/queue.js';
import type { QueueContext } from './jobs/requests.js';
import { listQueues, listQueuesJson, type StatsJson } from './jobs/stats.js';
import { MAX_POLLS } from './jobs/take.js';
import { PrefixMirror } from './mirror/mirror.js';
import { Reader } from './reader.js';
import { Slots } from './slots.js';
import { askedTtl, askedTtlOrKeep, optionalLifetime, TtlWarnings, wantsExact } from './ttls.js';
import type {
  Change,
  ChangeWithValue,
  Claim,
  ClaimOptions,
  Count,
  CreateOptions,
  Decided,
  DeleteManyOptions,
  DeleteOptions,
  Entry,
  IncrementOptions,
  KeepOptions,
  KeyInfo,
  KeysOptions,
  KeyValues,
  Listing,
  ListOptions,
  LockInfo,
  MirrorOptions,
  PlainPutOptions,
  Presence,
  PutManyOptions,
  QueueInfo,
  QueueOptions,
  QueuesOptions,
  QuorumOptions,
  ReadOptions,
  ReplaceOptions,
  Repram,
  TtlOptions,
  Updated,
  UpdateOptions,
  Updater,
  WaitOptions,
  WatchOptions,
  Written,
} from './types.js';

/** Default TTL for `keep`. It matches the default minimum TTL of a node. */
const PRESENCE_TTL_S = 300;

/**
 * Implements the public `Repram` interface. It validates arguments and turns each method into calls to `Nodes`, which
 * handles transport and failover. Claims, conditional writes, `update`, `keep`, `wait` and `watch` have their own
 * modules.
 */
export class Client extends Reader implements Repram {
  /** Shown as the holder of this client's locks and the worker of its tasks. */
  readonly name: string | undefined;
  /** Called when `keep` renews a value again after it has warned about a failure. Only for the commands. */
  onRenewingAgain: ((key: string) => void) | undefined;
  readonly #nodes: Nodes;
  readonly #values: Values;
  readonly #puts: Puts;
  readonly #changes: Changes;
  readonly #claimContext: ClaimContext;
  readonly #queueContext: QueueContext;
  readonly #order: WriteOrder;
  readonly #updates: Updates;
  /** Set if the client has a secret. */
  readonly #cipher: Cipher | undefined;
  readonly #warn: (message: string) => void;
  readonly #ttlWarnings: TtlWarnings;
  readonly #defaults: TtlOptions & QuorumOptions;
  /** Writes, calls that may wait forever, and the calls on counters and queues. */
  readonly #waits = new Closers();
  /** Claims, tasks and kept values. */
  readonly #renewals = new Closers();
  readonly #increments = new Slots(MIN_INCREMENTS);
  /** One for each open mirror. */
  readonly #listeners = new Set<(change?: Change) => void>();
  #closed: Promise<void> | undefined;

  constructor(
    nodes: Nodes,
    warn: (message: string) => void,
    cipher?: Cipher,
    defaults: TtlOptions & QuorumOptions & { readonly name?: string | undefined } = {},
  ) {
    super();
    this.name = defaults.name;
    this.#defaults = defaults;
    this.#ttlWarnings = new TtlWarnings(warn);
    this.#cipher = cipher;
    this.#warn = warn;
    this.#nodes = nodes;
    this.#values = new Values(nodes, cipher);
    this.#puts = new Puts(nodes);
    this.#changes = new Changes(nodes, this.#ttlWarnings);
    this.#order = new WriteOrder(nodes.timeoutMs, this.#waits);
    this.#updates = new Updates(this.#values, this.#changes, this.#order);
    const turns = new Turns(nodes);
    this.#claimContext = { nodes, values: this.#values, changes: this.#changes, turns, closers: this.#renewals };
    this.#queueContext = {
      nodes,
      cipher,
      warn,
      polls: new Slots(MAX_POLLS),
      adds: new Slots(MAX_ADDS),
      batches: new Batches(nodes),
      ttlWarnings: this.#ttlWarnings,
      worker: defaults.name,
      calls: this.#waits,
      leases: this.#renewals,
    };
  }

  /** The node that answered last. Like `keyPage` and `queuesJson`, this is only for the commands. */
  get url(): string {
    return this.#nodes.urls[0] ?? '';
  }

  /** Gets the warning about a node that is cut off, in place of `onWarning`. Only for the commands. */
  set onCutOff(warn: (message: string) => void) {
    this.#nodes.cutOffWarning.warn = warn;
  }

  keyPage(prefix: string, after: string | undefined, limit: number): Promise<KeyPage> {
    return keyPage(this.#nodes, { prefix, after, ...this.#readingOf({}) }, limit);
  }

  queuesJson(prefix: string): AsyncIterable<StatsJson> {
    return listQueuesJson(this.#nodes, { prefix });
  }

  close(): Promise<void> {
    this.#closed ??= this.#close();
    return this.#closed;
  }

  [ASYNC_DISPOSE](): Promise<void> {
    return this.close();
  }

  /** Not public: a command waits for this before it exits, so that it leaves no lock or task taken. */
  async untilCleanedUp(): Promise<void> {
    await Promise.all([this.#waits.untilCleanedUp(), this.#renewals.untilCleanedUp()]);
  }

  async #close(): Promise<void> {
    // Writes finish first, because a claim may protect them.
    await this.#waits.closeAll();
    await this.#renewals.closeAll();
    this.#nodes.close();
  }

  #wantsExact(options: TtlOptions): boolean {
    return wantsExact(options, this.#defaults.exactTtl ?? true);
  }

  #quorumOf({ quorum }: QuorumOptions): boolean | undefined {
    return flag('quorum', quorum) ?? this.#defaults.quorum;
  }

  /** For waits and for reads of many keys. They have no stricter form than the default. */
  #readingOf(options: ReadOptions): { readonly isCurrent?: boolean; readonly signal: AbortSignal | undefined } {
    const { signal } = options;
    return takesAnyCopy(options) ? { signal } : { isCurrent: this.#quorumOf(options) !== false, signal };
  }

  #listQuery(method: string, prefix: string, options: KeysOptions, ...more: readonly string[]): ListQuery {
    checkPrefix(method, prefix);
    this.#waits.checkCall(method, options, ['after', ...more, 'quorum', 'signal']);
    return { prefix, after: options.after, ...this.#readingOf(options) };
  }

  /** Encodes the value at once, because the caller may change it, and writes it when earlier writes have ended. */
  #inOrder<T>(
    key: string,
    value: unknown,
    signal: AbortSignal | undefined,
    write: (body: RequestBody) => Promise<T>,
  ): Promise<T> {
    const body = this.#values.encode(key, value);
    // The caller gets the error when it is this call's turn.
    body.catch(ignore);
    return this.#order.run('write', key, signal, () => body.then(write));
  }

  async put(key: string, value: unknown, options: PlainPutOptions = {}): Promise<Written> {
    this.#waits.checkCall('put', options, ['ttl', 'exactTtl', 'quorum', 'cache', 'force', 'signal']);
    const marks = { isCache: flag('cache', options.cache), isForced: flag('force', options.force) };
    const put = { ...this.#putOf(key, options), ...marks, signal: options.signal };
    const written = await this.#inOrder(key, value, put.signal, (body) => this.#puts.write(put, body));
    this.#ttlWarnings.check('value', key, put.ttl, written.ttl);
    return written;
  }

  async putMany(values: KeyValues, options: PutManyOptions = {}): Promise<Map<string, Written>> {
    this.#waits.checkCall('putMany', options, ['ttl', 'exactTtl', 'quorum', 'cache', 'signal']);
    const { signal } = options;
    const shared = { ...this.#putOf('', options), isCache: flag('cache', options.cache), isListed: true, signal };
    const changes = [...valuesIn(values)].map(([key, value]) => {
      const prepared = this.#values.encode(key, value);
      const run = async (): Promise<Written> => {
        const written = await this.#puts.write({ ...shared, key }, await prepared);
        this.#ttlWarnings.check('value', key, shared.ttl, written.ttl);
        return written;
      };
      return { key, prepared, run };
    });
    return changeMany(this.#order, 'write', changes, signal);
  }

  async keep(key: string, value: unknown, options: KeepOptions = {}): Promise<Presence> {
    this.#waits.checkCall('keep', options, ['ttl', 'exactTtl', 'quorum', 'signal']);
    const asked = this.#putOf(key, options);
    const put = asked.ttl === undefined ? { ...asked, ttl: PRESENCE_TTL_S, exactTtl: false } : asked;
    const kept: Kept = {
      key,
      body: () => this.#values.encode(key, typeof value === 'function' ? value() : value),
      put: (body, limits) => this.#puts.write({ ...put, ...limits }, body),
      delete: (lastVersion, ending) => {
        this.#waits.checkCall('end', ending, ['signal']);
        // Our own version is never a lock, so the delete needn't wait for a block.
        const call = { key, signal: ending.signal, isData: true };
        const remove = async () => this.#changes.delete({ ...call, condition: await lastVersion() });
        return this.#order.run('delete', key, call.signal, remove);
      },
      abandoned: (given) => this.#nodes.unconfirmed.add(key, given || assumedTtl(put.ttl)),
      granted: (given) => this.#ttlWarnings.check('value', key, asked.ttl, given),
      failed: (error) => this.#warn(`cannot renew ${JSON.stringify(key)}, still trying: ${String(error)}`),
      recovered: () => this.onRenewingAgain?.(key),
      isClosing: () => this.#waits.isClosed,
    };
    return this.#order.run('write', key, options.signal, () => keep(kept, this.#nodes, this.#renewals, options.signal));
  }

  #putOf(key: string, options: KeepOptions): PlainPut {
    const exactTtl = wantsExact(options, this.#defaults.exactTtl);
    return { key, ttl: optionalLifetime('ttl', options.ttl), exactTtl, quorum: this.#quorumOf(options) };
  }

  create(key: string, value: unknown, options: CreateOptions = {}): Promise<Decided | undefined> {
    return this.#create(key, value, options);
  }

  /** Like `create`, but the calls of one tick share requests. For `import`. */
  createInList(key: string, value: unknown, options: CreateOptions): Promise<Decided | undefined> {
    return this.#create(key, value, options, { isListed: true });
  }

  /** Like `create`, but marks the value as a lock. For `import`. */
  createLock(key: string, value: unknown, options: CreateOptions): Promise<Decided | undefined> {
    return this.#create(key, value, options, { isLock: true });
  }

  async #create(
    key: string,
    value: unknown,
    options: CreateOptions,
    marks: Pick<ChangeCall, 'isListed' | 'isLock'> = {},
  ): Promise<Decided | undefined> {
    this.#waits.checkCall('create', options, ['ttl', 'exactTtl', 'hold', 'signal']);
    const ttl = askedTtl('ttl', options.ttl, this.#wantsExact(options));
    return this.#change(value, {
      key,
      ttl,
      condition: IF_ABSENT,
      signal: options.signal,
      ...marks,
      ...marksOf(options),
    });
  }

  async replace(key: string, value: unknown, options: ReplaceOptions): Promise<Decided | undefined> {
    this.#waits.checkCall('replace', options, ['ttl', 'exactTtl', 'etag', 'hold', 'force', 'signal']);
    return this.#change(value, { ...this.#replacementOf(key, options), ...marksOf(options) });
  }

  #replacementOf(key: string, options: ReplaceOptions): ChangeCall {
    const condition = tagOf(options?.etag);
    return { key, condition, ttl: askedTtlOrKeep(options.ttl, this.#wantsExact(options)), signal: options.signal };
  }

  #change(value: unknown, call: ChangeCall): Promise<Decided | undefined> {
    return this.#inOrder(call.key, value, call.signal, (body) => this.#changes.write({ ...call, body }));
  }

  async update<T>(key: string, fn: Updater<T>, options: UpdateOptions = {}): Promise<Updated<T> | undefined> {
    this.#waits.checkCall('update', options, ['ttl', 'exactTtl', 'initialTtl', 'hold', 'force', 'signal']);
    return this.#updates.run(key, fn, { ...options, exactTtl: this.#wantsExact(options) });
  }

  delete(key: string, options: DeleteOptions = {}): Promise<boolean> {
    return this.#deleteInOrder(key, options, false);
  }

  async deleteMany(keys: readonly string[], options: DeleteManyOptions = {}): Promise<Map<string, boolean>> {
    this.#waits.checkCall('deleteMany', options, ['hold', 'signal']);
    const shared = { condition: '', signal: options.signal, isListed: true, ...marksOf(options) };
    const changes = keysIn(keys).map((key) => ({ key, run: () => this.#changes.delete({ ...shared, key }) }));
    return changeMany(this.#order, 'delete', changes, options.signal);
  }

  /** Like `delete`, but the calls of one tick share requests if they share their signal. For `rm` and the stores. */
  deleteInList(key: string, options: DeleteOptions): Promise<boolean> {
    return this.#deleteInOrder(key, options, true);
  }

  async #deleteInOrder(key: string, options: DeleteOptions, isListed: boolean): Promise<boolean> {
    this.#waits.checkCall('delete', options, ['etag', 'hold', 'force', 'signal']);
    // `{ etag: undefined }` is an error, so that a missing version can't turn into an unconditional delete.
    const condition = 'etag' in options ? tagOf(options.etag) : '';
    const call = { key, condition, signal: options.signal, isListed, ...marksOf(options) };
    return this.#order.run('delete', key, call.signal, () => this.#changes.delete(call));
  }

  claim(key: string, options?: ClaimOptions & { readonly wait?: undefined }): Promise<Claim>;
  claim(key: string, options: ClaimOptions): Promise<Claim | undefined>;
  claim(key: string, options: ClaimOptions = {}): Promise<Claim | undefined> {
    return this.#claim(key, options, { name: this.name }, ({ hold }) => hold());
  }

  locks(prefix = '', options: KeysOptions = {}): Listing<LockInfo> {
    const query = this.#listQuery('locks', prefix, options);
    return listing(() => listLocks(this.#nodes, this.#values, query));
  }

  /** Like `claim`, but nothing renews or releases the claim. This is for the stateless MCP tools. */
  claimUnrenewed(key: string, options: ClaimOptions = {}, caller: Caller = {}): Promise<Decided | undefined> {
    return this.#claim(key, options, caller, ({ written }) => written);
  }

  /** Like `replace`, but the new value is a lock too. This renews a claim from `claimUnrenewed`. */
  async replaceLock(key: string, value: unknown, options: ReplaceOptions): Promise<Decided | undefined> {
    this.#waits.checkCall('replace', options, ['ttl', 'exactTtl', 'etag', 'signal']);
    return this.#change(value, { ...this.#replacementOf(key, options), isLock: true });
  }

  /** Requests `/v1/status`. Not public: the MCP server reads its token's scope from it. */
  askStatus(signal: AbortSignal): ReturnType<Nodes['ask']> {
    return this.#nodes.ask({ type: 'plain', method: 'GET', path: '/v1/status', signal });
  }

  /** Not public: the MCP server learns from it whether a node responds, and whether that node is cut off. */
  askHealth(): ReturnType<Nodes['ask']> {
    return this.#nodes.ask({ type: 'plain', method: 'GET', path: HEALTH_PATH, signal: undefined });
  }

  async #claim<T>(
    key: string,
    options: ClaimOptions,
    caller: Caller,
    use: (acquired: Acquired) => T,
  ): Promise<T | undefined> {
    this.#waits.checkCall('claim', options, ['ttl', 'exactTtl', 'wait', 'value', 'signal']);
    const claimed = await this.#waits.run(options.signal, async (signal) => {
      const terms = { ...options, ...caller, exactTtl: this.#wantsExact(options), signal };
      const acquired = await new Claimant(this.#claimContext, key, terms).acquire();
      return acquired && use(acquired);
    });
    this.#tellMirrors();
    return claimed;
  }

  async increment(key: string, options: IncrementOptions = {}): Promise<Count> {
    this.#waits.checkCall('increment', options, ['by', 'limit', 'initialTtl', 'exactTtl', 'signal']);
    if (this.#cipher !== undefined)
      throw new BadUsage("a counter can't be encrypted, because the nodes must read it; use a client without a secret");
    const exactTtl = this.#wantsExact(options);
    const count = () => increment(this.#nodes, this.#increments, this.#ttlWarnings, key, options, exactTtl);
    return this.#waits.finish(withTimeLeft(this.#nodes, { key, signal: options.signal }, count));
  }

  queue(name: string, options: QueueOptions = {}): TaskQueue {
    this.#waits.checkCall('queue', options, ['ttl', 'exactTtl', 'maxAttempts', 'lease', 'resultTtl', 'timeLimit']);
    return new TaskQueue(this.#queueContext, name, { ...options, exactTtl: this.#wantsExact(options) });
  }

  queues(options: QueuesOptions = {}): Listing<QueueInfo> {
    return this.queuesFrom(undefined, options);
  }

  /** Like `queues`, but starts at this name. */
  queuesFrom(first: string | undefined, options: QueuesOptions): Listing<QueueInfo> {
    this.#waits.checkCall('queues', options, ['prefix', 'signal']);
    if (options.prefix !== undefined && options.prefix !== '') queueName(options.prefix);
    return listing(() => listQueues(this.#nodes, options, first));
  }

  readEach(keys: readonly string[], options: ReadOptions): AsyncIterable<Entry | undefined> {
    this.#waits.checkCall('getMany', options, ['quorum', 'signal']);
    if (!Array.isArray(keys)) throw new BadUsage("getMany takes an array of keys, as in getMany(['a', 'b'])");
    return this.#values.read(keys, this.#readingOf(options));
  }

  async getInfo(key: string, options?: ReadOptions): Promise<KeyInfo | undefined> {
    return headInfo(key, await this.#read('HEAD', 'getInfo', key, options));
  }

  async exists(key: string, options?: ReadOptions): Promise<boolean> {
    return (await this.#read('HEAD', 'exists', key, options)).status !== 404;
  }

  protected async readEntry(name: string, key: string, options?: ReadOptions): Promise<Entry | undefined> {
    return this.#values.decode(key, await this.#read('GET', name, key, options));
  }

  #read(method: 'GET' | 'HEAD', name: string, key: string, options: ReadOptions = {}): Promise<ClientAnswer> {
    this.#waits.checkCall(name, options, ['quorum', 'signal']);
    const read = { quorum: this.#quorumOf(options), isAnyCopy: takesAnyCopy(options), signal: options.signal };
    return this.#values.askOne(method, key, read);
  }

  wait(key: string, options?: WaitOptions & { readonly for?: undefined }): Promise<Entry>;
  wait(key: string, options: WaitOptions): Promise<Entry | undefined>;
  async wait(key: string, options: WaitOptions = {}): Promise<Entry | undefined> {
    this.#waits.checkCall('wait', options, ['for', 'after', 'quorum', 'signal']);
    const { after } = options;
    dataPath(key);
    const wait = { key, after: typeof after === 'object' ? after.version : after, ...this.#readingOf(options) };
    const forMs = waitingMs('for', options.for);
    const answer = await this.#waits.run(options.signal, (signal) => waitFor(this.#nodes, { ...wait, signal }, forMs));
    this.#tellMirrors();
    return this.#values.decode(key, answer);
  }

  keys(prefix = '', options: KeysOptions = {}): Listing<string> {
    const query = this.#listQuery('keys', prefix, options);
    const nodes = this.#nodes;
    return listing(async function* () {
      for await (const item of listKeys(nodes, query, false)) yield typeof item === 'string' ? item : item.key;
    });
  }

  list(prefix: string, options: ListOptions & { readonly values: true }): Listing<Entry>;
  list(prefix?: string, options?: ListOptions): Listing<KeyInfo>;
  list(prefix = '', options: ListOptions = {}): Listing<KeyInfo> {
    const query = this.#listQuery('list', prefix, options, 'values');
    if (options.values) return listing(() => this.#values.list(query));
    const nodes = this.#nodes;
    return listing(async function* () {
      for await (const item of listKeys(nodes, query, true)) {
        const info = await askInfo(nodes, item, query);
        if (info !== undefined) yield info;
      }
    });
  }

  watch(
    prefix: string,
    options: WatchOptions & { readonly values: true },
  ): AsyncGenerator<ChangeWithValue, void, undefined>;
  watch(prefix?: string, options?: WatchOptions): AsyncGenerator<Change, void, undefined>;
  watch(prefix = '', options: WatchOptions = {}): AsyncGenerator<Change, void, undefined> {
    checkPrefix('watch', prefix);
    this.#waits.checkCall('watch', options, ['existing', 'values', 'signal']);
    const scope = { prefix, existing: options.existing === true, values: options.values ? this.#values : undefined };
    const inherited = inheritedIn(options);
    return watch(this.#nodes, this.#waits, { ...scope, inherited, onChange: this.#tellMirrors }, options.signal);
  }

  /** Another client may have written values before it made the change that we waited for. */
  readonly #tellMirrors = (change?: Change): void => {
    for (const listener of this.#listeners) listener(change);
  };

  mirror(prefix = '', options: MirrorOptions = {}): PrefixMirror {
    checkPrefix('mirror', prefix);
    this.#waits.checkCall('mirror', options, ['maxBytes']);
    return new PrefixMirror(
      { client: this, nodes: this.#nodes, cipher: this.#cipher, closers: this.#waits, listeners: this.#listeners },
      prefix,
      options,
    );
  }
}

function ignore(): void {}
