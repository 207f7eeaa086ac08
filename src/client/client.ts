import {
  bodyOf,
  checkOptions,
  checkPrefix,
  dataPath,
  flag,
  queueName,
  type RequestBody,
  tagOf,
  waitingMs,
} from './arguments.js';
import { ChangeLists } from './calls/change-lists.js';
import {
  type Caller,
  type ClaimCalls,
  claim,
  claimUnrenewed,
  OTHERS_WAIT,
  type UnrenewedClaim,
} from './calls/claims.js';
import { type ChangeCall, type ChangeMarks, change, decided, marksOf } from './calls/conditional.js';
import { type Kept, keep } from './calls/keep.js';
import { askInfo, headInfo, type KeyListPage, keyPage, listing, listKeys } from './calls/keys.js';
import { listLocks } from './calls/locks.js';
import { type PlainPut, Puts } from './calls/puts.js';
import { Turns } from './calls/turns.js';
import { type UpdateCalls, Updates } from './calls/update.js';
import { Values } from './calls/values.js';
import { waitFor } from './calls/wait.js';
import { watch } from './calls/watch.js';
import { WriteOrder } from './calls/write-order.js';
import type { Cipher } from './cipher.js';
import { ASYNC_DISPOSE, Closers, clientClosed } from './closing.js';
import type { Nodes } from './connection/nodes.js';
import { assumedTtl } from './connection/unconfirmed-writes.js';
import { type ClientAnswer, ReadEntry } from './entry.js';
import { BadUsage } from './errors.js';
import { HEALTH_PATH } from './http-api.js';
import { MAX_ADDS } from './jobs/adds.js';
import { Batches } from './jobs/batches.js';
import { increment, MIN_INCREMENTS } from './jobs/increment.js';
import { TaskQueue } from './jobs/queue.js';
import { listQueues, listQueuesJson, type StatsJson } from './jobs/stats.js';
import { MAX_POLLS } from './jobs/take.js';
import { WorkerName } from './jobs/worker-name.js';
import { PrefixMirror } from './mirror/mirror.js';
import { IF_ABSENT } from './session-format.js';
import { Slots } from './slots.js';
import { type AskedTtl, askedTtl, askedTtlOrKeep, optionalLifetime, TtlWarnings, wantsExact } from './ttls.js';
import type {
  Change,
  ChangeWithValue,
  Claim,
  ClaimOptions,
  Count,
  CreateOptions,
  Decided,
  DeleteOptions,
  Entry,
  IncrementOptions,
  KeepOptions,
  KeyInfo,
  KeysOptions,
  Listing,
  ListOptions,
  LockInfo,
  MirrorOptions,
  PlainPutOptions,
  Presence,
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
export class Client implements Repram {
  /** Shown as the holder of this client's locks and the worker of its tasks. */
  readonly name: string | undefined;
  readonly #nodes: Nodes;
  readonly #values: Values;
  readonly #puts: Puts;
  readonly #lists: ChangeLists;
  readonly #turns: Turns;
  readonly #order: WriteOrder;
  readonly #updates: Updates;
  /** Set if the client has a secret. */
  readonly #cipher: Cipher | undefined;
  readonly #warn: (message: string) => void;
  readonly #ttlWarnings: TtlWarnings;
  readonly #worker: WorkerName;
  readonly #defaults: TtlOptions & QuorumOptions;
  /** Calls that may wait forever, and the calls on counters and queues. */
  readonly #waits = new Closers();
  /** Claims, tasks and kept values. */
  readonly #renewals = new Closers();
  readonly #polls = new Slots(MAX_POLLS);
  readonly #adds = new Slots(MAX_ADDS);
  readonly #batches: Batches;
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
    this.name = defaults.name;
    this.#defaults = defaults;
    this.#batches = new Batches(nodes);
    this.#worker = new WorkerName(defaults.name);
    this.#ttlWarnings = new TtlWarnings(warn);
    this.#cipher = cipher;
    this.#warn = warn;
    this.#nodes = nodes;
    this.#values = new Values(nodes, cipher);
    this.#puts = new Puts(nodes);
    this.#lists = new ChangeLists(nodes);
    this.#turns = new Turns(nodes);
    this.#order = new WriteOrder(nodes.timeoutMs);
    this.#updates = new Updates(this.#updateCalls, this.#order);
  }

  /** The node that answered last. Like `keyPage` and `queuesJson`, this is only for the commands. */
  get url(): string {
    return this.#nodes.urls[0] ?? '';
  }

  /** Gets the warning about a node that is cut off, in place of `onWarning`. Only for the commands. */
  set onCutOff(warn: (message: string) => void) {
    this.#nodes.cutOffWarning.warn = warn;
  }

  keyPage(prefix: string, after: string | undefined, limit: number): Promise<KeyListPage> {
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

  async #close(): Promise<void> {
    // Writes finish first, because a claim may protect them.
    await Promise.all([this.#waits.closeAll(), this.#order.drained()]);
    await this.#renewals.closeAll();
    this.#nodes.close();
  }

  #checkCall(method: string, options: unknown, allowed: readonly string[]): void {
    if (this.#closed !== undefined) throw clientClosed();
    checkOptions(method, options, allowed);
  }

  #wantsExact(options: TtlOptions): boolean {
    return wantsExact(options, this.#defaults.exactTtl ?? true);
  }

  #quorumOf({ quorum }: QuorumOptions): boolean | undefined {
    return flag('quorum', quorum) ?? this.#defaults.quorum;
  }

  /** For waits and for reads of many keys. They have no stricter form than the default. */
  #readingOf(options: ReadOptions): { readonly isCurrent: boolean; readonly signal: AbortSignal | undefined } {
    return { isCurrent: this.#quorumOf(options) !== false, signal: options.signal };
  }

  async #bodyOf(key: string, value: unknown): Promise<RequestBody> {
    const body = await bodyOf(value);
    if (this.#cipher === undefined) return body;
    // Reject an invalid key before it is encoded for the cipher.
    dataPath(key);
    return this.#cipher.encrypt(key, body);
  }

  /** Encodes the value at once, because the caller may change it, and writes it when earlier writes have ended. */
  #inOrder<T>(
    key: string,
    value: unknown,
    signal: AbortSignal | undefined,
    write: (body: RequestBody) => Promise<T>,
  ): Promise<T> {
    const body = this.#bodyOf(key, value);
    // The caller gets the error when it is this call's turn.
    body.catch(ignore);
    return this.#order.run('write', key, signal, () => body.then(write));
  }

  async #entryOf(key: string, answer: ClientAnswer | undefined): Promise<Entry | undefined> {
    if (answer === undefined || answer.status === 404) return undefined;
    return new ReadEntry(key, answer, this.#cipher && (await this.#cipher.decrypt(key, answer.bytes)));
  }

  async put(key: string, value: unknown, options: PlainPutOptions = {}): Promise<Written> {
    this.#checkCall('put', options, ['ttl', 'exactTtl', 'quorum', 'cache', 'force', 'signal']);
    const marks = { isCache: flag('cache', options.cache), isForced: flag('force', options.force) };
    const put = { ...this.#putOf(key, options), ...marks, signal: options.signal };
    const written = await this.#inOrder(key, value, put.signal, (body) => this.#puts.write(put, body));
    this.#ttlWarnings.check('value', key, put.ttl, written.ttl);
    return written;
  }

  async keep(key: string, value: unknown, options: KeepOptions = {}): Promise<Presence> {
    this.#checkCall('keep', options, ['ttl', 'exactTtl', 'quorum', 'signal']);
    const asked = this.#putOf(key, options);
    const put = asked.ttl === undefined ? { ...asked, ttl: PRESENCE_TTL_S, exactTtl: false } : asked;
    const kept: Kept = {
      body: () => this.#bodyOf(key, typeof value === 'function' ? value() : value),
      put: async (body, limits) => (await this.#puts.write({ ...put, ...limits }, body)).ttl,
      abandoned: (given) => this.#nodes.unconfirmed.add(key, given || assumedTtl(put.ttl)),
      granted: (given) => this.#ttlWarnings.check('value', key, asked.ttl, given),
      failed: (error) => this.#warn(`cannot renew ${JSON.stringify(key)}, still trying: ${String(error)}`),
    };
    return this.#order.run('write', key, options.signal, () => keep(kept, this.#nodes, this.#renewals, options.signal));
  }

  #putOf(key: string, options: KeepOptions): PlainPut {
    const exactTtl = wantsExact(options, this.#defaults.exactTtl);
    return { key, ttl: optionalLifetime('ttl', options.ttl), exactTtl, quorum: this.#quorumOf(options) };
  }

  create(key: string, value: unknown, options: CreateOptions = {}): Promise<Decided | undefined> {
    return this.#create(key, value, options, false);
  }

  /** Like `create`, but the calls of one tick share requests. For `import`. */
  createInList(key: string, value: unknown, options: CreateOptions): Promise<Decided | undefined> {
    return this.#create(key, value, options, true);
  }

  async #create(key: string, value: unknown, options: CreateOptions, isListed: boolean): Promise<Decided | undefined> {
    this.#checkCall('create', options, ['ttl', 'exactTtl', 'hold', 'signal']);
    const asked = askedTtl('ttl', options.ttl, this.#wantsExact(options));
    const { signal } = options;
    return this.#inOrder(key, value, signal, (body) =>
      this.#change(key, body, asked, IF_ABSENT, signal, { ...marksOf(options), isListed }),
    );
  }

  async replace(key: string, value: unknown, options: ReplaceOptions): Promise<Decided | undefined> {
    this.#checkCall('replace', options, ['ttl', 'exactTtl', 'etag', 'hold', 'force', 'signal']);
    return this.#replace(key, value, options, marksOf(options ?? {}));
  }

  #replace(key: string, value: unknown, options: ReplaceOptions, marks: ChangeMarks): Promise<Decided | undefined> {
    const [condition, { signal }] = [tagOf(options?.etag), options];
    const asked = askedTtlOrKeep(options.ttl, this.#wantsExact(options));
    return this.#inOrder(key, value, signal, (body) => this.#change(key, body, asked, condition, signal, marks));
  }

  async update<T>(key: string, fn: Updater<T>, options: UpdateOptions = {}): Promise<Updated<T> | undefined> {
    this.#checkCall('update', options, ['ttl', 'exactTtl', 'initialTtl', 'hold', 'force', 'signal']);
    return this.#updates.run(key, fn, { ...options, exactTtl: this.#wantsExact(options) });
  }

  readonly #updateCalls: UpdateCalls = {
    read: async (key, signal, timeoutMs) => {
      const answer = await this.#askValue('GET', key, { quorum: true, signal }, timeoutMs);
      return () => this.#entryOf(key, { ...answer, bytes: new Uint8Array(answer.bytes) });
    },
    write: (...write) => this.#changeAtOnce(...write),
  };

  /** Encodes the value and writes it conditionally, without waiting for a turn in `#order`. */
  async #changeAtOnce(...[key, value, ...terms]: Parameters<UpdateCalls['write']>): Promise<Decided | undefined> {
    return this.#change(key, await this.#bodyOf(key, value), ...terms);
  }

  async #change(
    key: string,
    body: RequestBody,
    asked: AskedTtl,
    condition: string,
    signal: AbortSignal | undefined,
    marks?: ChangeMarks,
  ): Promise<Decided | undefined> {
    return this.#granted(key, asked, await this.#propose(key, body, asked, condition, signal, marks));
  }

  #propose(
    key: string,
    body: RequestBody,
    ttl: AskedTtl,
    condition: string,
    signal: AbortSignal | undefined,
    marks?: ChangeMarks,
  ): Promise<ClientAnswer> {
    return this.#send({ method: 'PUT', key, path: dataPath(key), condition, ttl, body, signal, ...marks });
  }

  #send(call: ChangeCall): Promise<ClientAnswer> {
    return change(call.isListed && !call.isForced ? this.#lists : this.#nodes, call);
  }

  /** Reads the answer to a conditional write, and warns if the node has adjusted its TTL. */
  #granted(key: string, asked: AskedTtl, answer: ClientAnswer): Decided | undefined {
    const written = decided(key, asked, answer);
    if (written !== undefined) this.#ttlWarnings.check('value', key, asked, written.ttl);
    return written;
  }

  delete(key: string, options: DeleteOptions = {}): Promise<boolean> {
    return this.#deleteInOrder(key, options, false);
  }

  /** Like `delete`, but the calls of one tick share requests if they share their signal. For `rm` and the stores. */
  deleteInList(key: string, options: DeleteOptions): Promise<boolean> {
    return this.#deleteInOrder(key, options, true);
  }

  async #deleteInOrder(key: string, options: DeleteOptions, isListed: boolean): Promise<boolean> {
    this.#checkCall('delete', options, ['etag', 'hold', 'force', 'signal']);
    // `{ etag: undefined }` is an error, so that a missing version can't turn into an unconditional delete.
    const condition = 'etag' in options ? tagOf(options.etag) : '';
    const { signal } = options;
    return this.#order.run('delete', key, signal, () =>
      this.#delete(key, condition, signal, { ...marksOf(options), isListed }),
    );
  }

  async #delete(
    key: string,
    condition: string,
    signal: AbortSignal | undefined,
    marks?: ChangeMarks,
  ): Promise<boolean> {
    const unconfirmedSeconds = this.#nodes.unconfirmed.secondsLeft(key);
    const { status } = await this.#send({
      method: 'DELETE',
      key,
      path: dataPath(key),
      // `*` would fail if only a cut-off node has the value.
      condition: condition === '*' && unconfirmedSeconds !== undefined ? '' : condition,
      unconfirmedSeconds,
      signal,
      ...marks,
    });
    return status === 200;
  }

  claim(key: string, options?: ClaimOptions & { readonly wait?: undefined }): Promise<Claim>;
  claim(key: string, options: ClaimOptions): Promise<Claim | undefined>;
  claim(key: string, options: ClaimOptions = {}): Promise<Claim | undefined> {
    return this.#claim(claim, key, options, { name: this.name });
  }

  locks(prefix = '', options: KeysOptions = {}): Listing<LockInfo> {
    checkPrefix('locks', prefix);
    this.#checkCall('locks', options, ['after', 'quorum', 'signal']);
    const query = { prefix, after: options.after, ...this.#readingOf(options) };
    return listing(() => listLocks(this.#nodes, this.#values, query));
  }

  /** Like `claim`, but nothing renews or releases the claim. This is for the stateless MCP tools. */
  claimUnrenewed(key: string, options: ClaimOptions = {}, caller: Caller = {}): Promise<UnrenewedClaim | undefined> {
    return this.#claim(claimUnrenewed, key, options, caller);
  }

  /** Like `replace`, but the new value is a lock too. This renews a claim from `claimUnrenewed`. */
  async replaceLock(key: string, value: unknown, options: ReplaceOptions): Promise<Decided | undefined> {
    this.#checkCall('replace', options, ['ttl', 'exactTtl', 'etag', 'signal']);
    return this.#replace(key, value, options, { isLock: true });
  }

  /** Requests `/v1/status`. Not public: the MCP server reads its token's scope from it. */
  askStatus(signal: AbortSignal): ReturnType<Nodes['ask']> {
    return this.#nodes.ask({ method: 'GET', path: '/v1/status', signal });
  }

  /** Not public: the MCP server learns from it whether a node responds, and whether that node is cut off. */
  askHealth(): ReturnType<Nodes['ask']> {
    return this.#nodes.ask({ method: 'GET', path: HEALTH_PATH, signal: undefined });
  }

  async #claim<T>(
    acquire: (...call: Parameters<typeof claim>) => Promise<T>,
    key: string,
    options: ClaimOptions,
    caller: Caller,
  ): Promise<T> {
    this.#checkCall('claim', options, ['ttl', 'exactTtl', 'wait', 'value', 'signal']);
    const claimed = await this.#waits.run(options.signal, (signal) =>
      acquire(this.#claimCalls, this.#nodes, this.#turns, key, {
        ...options,
        ...caller,
        exactTtl: this.#wantsExact(options),
        signal,
      }),
    );
    this.#tellMirrors();
    return claimed;
  }

  /** These calls skip `#order`, so that a renewal never waits behind the callers that want the same claim. */
  readonly #claimCalls: ClaimCalls = {
    closers: this.#renewals,
    create: async (key, value, { ttl, ...marks }) => {
      const answer = await this.#propose(key, await this.#bodyOf(key, value), ttl, IF_ABSENT, undefined, {
        ...marks,
        isLock: true,
      });
      // Any other 412 describes the value that is in the way.
      const doOthersWait = marks.isInLine && answer.status === 412 && !answer.facts.version;
      return doOthersWait ? OTHERS_WAIT : this.#granted(key, ttl, answer);
    },
    replace: async (key, value, { ttl, etag, signal, settleMs }) =>
      this.#change(key, await this.#bodyOf(key, value), ttl, tagOf(etag), signal, {
        isRenewal: true,
        isLock: true,
        settleMs,
      }),
    delete: (key, { etag, signal }) => this.#delete(key, tagOf(etag), signal),
    readHolder: async (key, signal) => {
      const answer = await this.#askValue('GET', key, { quorum: true, signal });
      return this.#entryOf(key, answer).catch(() => new ReadEntry(key, answer));
    },
  };

  async increment(key: string, options: IncrementOptions = {}): Promise<Count> {
    this.#checkCall('increment', options, ['by', 'limit', 'initialTtl', 'exactTtl', 'signal']);
    if (this.#cipher !== undefined)
      throw new BadUsage("a counter can't be encrypted, because the nodes must read it; use a client without a secret");
    const exactTtl = this.#wantsExact(options);
    return this.#waits.finish(increment(this.#nodes, this.#increments, this.#ttlWarnings, key, options, exactTtl));
  }

  queue(name: string, options: QueueOptions = {}): TaskQueue {
    this.#checkCall('queue', options, ['ttl', 'exactTtl', 'maxAttempts', 'lease', 'resultTtl', 'timeLimit']);
    const shared = { nodes: this.#nodes, cipher: this.#cipher, polls: this.#polls, adds: this.#adds, warn: this.#warn };
    const context = {
      ...shared,
      batches: this.#batches,
      ttlWarnings: this.#ttlWarnings,
      worker: this.#worker,
      calls: this.#waits,
      leases: this.#renewals,
    };
    return new TaskQueue(context, name, { ...options, exactTtl: this.#wantsExact(options) });
  }

  queues(options: QueuesOptions = {}): Listing<QueueInfo> {
    return this.queuesFrom(undefined, options);
  }

  /** Like `queues`, but starts at this name. */
  queuesFrom(first: string | undefined, options: QueuesOptions): Listing<QueueInfo> {
    this.#checkCall('queues', options, ['prefix', 'signal']);
    if (options.prefix !== undefined && options.prefix !== '') queueName(options.prefix);
    return listing(() => listQueues(this.#nodes, options, first));
  }

  async get(key: string, options?: ReadOptions): Promise<string | undefined> {
    return (await this.#readEntry('get', key, options))?.text();
  }

  async getJson<T = unknown>(key: string, options?: ReadOptions): Promise<T | undefined> {
    return (await this.#readEntry('getJson', key, options))?.json<T>();
  }

  async getBytes(key: string, options?: ReadOptions): Promise<Uint8Array<ArrayBuffer> | undefined> {
    return (await this.#readEntry('getBytes', key, options))?.bytes();
  }

  getEntry(key: string, options?: ReadOptions): Promise<Entry | undefined> {
    return this.#readEntry('getEntry', key, options);
  }

  async getMany(keys: readonly string[], options: ReadOptions = {}): Promise<Map<string, Entry>> {
    const entries = new Map<string, Entry>();
    for await (const entry of this.readEach(keys, options)) if (entry !== undefined) entries.set(entry.key, entry);
    return entries;
  }

  /** Like `getMany`, but yields one result for each key. The MCP tools use it to hold few large values at once. */
  readEach(keys: readonly string[], options: ReadOptions): AsyncIterable<Entry | undefined> {
    this.#checkCall('getMany', options, ['quorum', 'signal']);
    if (!Array.isArray(keys)) throw new BadUsage("getMany takes an array of keys, as in getMany(['a', 'b'])");
    return this.#values.read(keys, this.#readingOf(options));
  }

  async getInfo(key: string, options?: ReadOptions): Promise<KeyInfo | undefined> {
    return headInfo(key, await this.#read('HEAD', 'getInfo', key, options));
  }

  async exists(key: string, options?: ReadOptions): Promise<boolean> {
    return (await this.#read('HEAD', 'exists', key, options)).status !== 404;
  }

  async #readEntry(name: string, key: string, options?: ReadOptions): Promise<Entry | undefined> {
    return this.#entryOf(key, await this.#read('GET', name, key, options));
  }

  #read(method: 'GET' | 'HEAD', name: string, key: string, options: ReadOptions = {}): Promise<ClientAnswer> {
    this.#checkCall(name, options, ['quorum', 'signal']);
    return this.#askValue(method, key, options);
  }

  #askValue(method: 'GET' | 'HEAD', key: string, options: ReadOptions, timeoutMs?: number): Promise<ClientAnswer> {
    const quorum = this.#quorumOf(options);
    const [isQuorum, isCurrent] = [quorum === true, quorum === undefined];
    const path = dataPath(key) + (isQuorum ? '?consistency=quorum' : '');
    return this.#nodes.ask({ method, path, value: { key, isQuorum }, isCurrent, signal: options.signal, timeoutMs });
  }

  wait(key: string, options?: WaitOptions & { readonly for?: undefined }): Promise<Entry>;
  wait(key: string, options: WaitOptions): Promise<Entry | undefined>;
  async wait(key: string, options: WaitOptions = {}): Promise<Entry | undefined> {
    this.#checkCall('wait', options, ['for', 'after', 'quorum', 'signal']);
    const { after } = options;
    dataPath(key);
    const wait = { key, after: typeof after === 'object' ? after.version : after, ...this.#readingOf(options) };
    const forMs = waitingMs('for', options.for);
    const answer = await this.#waits.run(options.signal, (signal) => waitFor(this.#nodes, { ...wait, signal }, forMs));
    this.#tellMirrors();
    return this.#entryOf(key, answer);
  }

  keys(prefix = '', options: KeysOptions = {}): Listing<string> {
    checkPrefix('keys', prefix);
    this.#checkCall('keys', options, ['after', 'quorum', 'signal']);
    const query = { prefix, after: options.after, ...this.#readingOf(options) };
    const nodes = this.#nodes;
    return listing(async function* () {
      for await (const item of listKeys(nodes, query, false)) yield typeof item === 'string' ? item : item.key;
    });
  }

  list(prefix: string, options: ListOptions & { readonly values: true }): Listing<Entry>;
  list(prefix?: string, options?: ListOptions): Listing<KeyInfo>;
  list(prefix = '', options: ListOptions = {}): Listing<KeyInfo> {
    checkPrefix('list', prefix);
    this.#checkCall('list', options, ['after', 'values', 'quorum', 'signal']);
    const query = { prefix, after: options.after, ...this.#readingOf(options) };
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
    this.#checkCall('watch', options, ['existing', 'values', 'signal']);
    const scope = { prefix, existing: options.existing === true, values: options.values ? this.#values : undefined };
    return watch(this.#nodes, this.#waits, { ...scope, onChange: this.#tellMirrors }, options.signal);
  }

  /** Another client may have written values before it made the change that we waited for. */
  readonly #tellMirrors = (change?: Change): void => {
    for (const listener of this.#listeners) listener(change);
  };

  mirror(prefix = '', options: MirrorOptions = {}): PrefixMirror {
    checkPrefix('mirror', prefix);
    this.#checkCall('mirror', options, ['maxBytes']);
    return new PrefixMirror(
      { client: this, nodes: this.#nodes, cipher: this.#cipher, closers: this.#waits, listeners: this.#listeners },
      prefix,
      options,
    );
  }
}

function ignore(): void {}
