/// <reference lib="esnext.disposable" preserve="true" />

/** A duration such as `'300s'`, `'10m'`, `'1h'` or `'7d'`, or a number of seconds. */
export type Duration = string | number;

/** `Uint8Array<ArrayBuffer>`, written so that TypeScript before 5.7 accepts it too. */
export type Bytes = ReturnType<Uint8Array['slice']>;

export interface TtlOptions {
  /**
   * By default, the node grants the TTL or lease that you pass, or the call throws `Refused`. Pass false to let the node
   * apply its `--min-ttl` and `--max-ttl` instead. A call's setting overrides its queue's and its client's.
   */
  readonly exactTtl?: boolean | undefined;
}

export interface QuorumOptions {
  /**
   * By default, a read sees every confirmed change, and a write throws `Unconfirmed` unless a majority confirms it. Pass
   * false to use one node's own copy, which also works offline. A cluster with `--replication` 1 or 2, or
   * `--write-timeout 0`, does that by default. There, true makes writes and reads of one key insist on a quorum. An
   * upstream node always reads its own copy.
   */
  readonly quorum?: boolean | undefined;
}

export interface ConnectOptions extends TtlOptions, QuorumOptions {
  /**
   * Timeout for a call, including retries on other nodes. Defaults to 30 s. Time spent waiting for a value doesn't
   * count.
   */
  readonly timeout?: Duration | undefined;
  /** The client token, if the nodes require one. Defaults to the `REPRAM_CLIENT_TOKEN` environment variable. */
  readonly token?: string | undefined;
  /**
   * Encrypts values, so that nodes can't read them. Create a secret with `npx repram-node secret`. With a list, the
   * first secret writes and all of them read. Defaults to `REPRAM_VALUE_SECRET` or the file in
   * `REPRAM_VALUE_SECRET_FILE`, and `false` turns that off. An explicit `undefined` throws `BadUsage`, so that an unset
   * variable can't turn encryption off.
   */
  readonly secret?: string | readonly string[] | false | undefined;
  /**
   * Shown as the holder of this client's locks and the worker of its tasks. At most 64 bytes. Defaults to `host:pid` if
   * the platform has them. Pass `false` for no name.
   */
  readonly name?: string | false | undefined;
  /**
   * By default, a client on Node.js learns the cluster's members, and uses them if none of its URLs works. If it has a
   * token, it does that only over https. Pass true to allow http too, or false to use only the given URLs. Defaults to
   * the `REPRAM_DISCOVER` environment variable.
   */
  readonly discover?: boolean | undefined;
  /** A custom `fetch`, for example to trust a private CA. */
  readonly fetch?: typeof fetch | undefined;
  /**
   * The WebSocket class used to multiplex calls. Defaults to the built-in class, or to `ws` on Node.js 20, unless
   * you pass a custom `fetch`. Pass `false` to send every call with `fetch`.
   */
  readonly WebSocket?: WebSocketClass | false | undefined;
  /**
   * Called if a node grants a different TTL than a call asked for, if `keep` can't renew its value, if a read
   * comes from a node that is cut off, if the client skips a URL, if none of its URLs is a member any more, and if the
   * platform denies access to `REPRAM_VALUE_SECRET`. Defaults to `console.warn`.
   */
  readonly onWarning?: ((message: string) => void) | undefined;
}

/** The part of the `WebSocket` interface that the client uses. */
export interface WebSocketLike {
  binaryType: string;
  onopen: unknown;
  onmessage: unknown;
  onclose: unknown;
  onerror: unknown;
  send(data: Bytes): void;
  close(): void;
  /** Set whether the connection keeps the process alive, as on a Node.js socket. */
  ref?(): void;
  unref?(): void;
}

export type WebSocketClass = new (url: string) => WebSocketLike;

export interface CallOptions {
  /** Aborts the call, which then rejects with the signal's reason. */
  readonly signal?: AbortSignal | undefined;
}

export interface ReadOptions extends CallOptions, QuorumOptions {}

export interface ForceOptions {
  /** Changes the key even if it is a lock. Its holder finds out within about 5 s. */
  readonly force?: boolean | undefined;
}

export interface PutOptions extends CallOptions, TtlOptions {
  /** How long until the value expires. */
  readonly ttl?: Duration | undefined;
}

export interface KeepOptions extends PutOptions, QuorumOptions {}

export interface PlainPutOptions extends KeepOptions, ForceOptions {
  /** Fails with `Full` above 80% of the node's storage cap, so that a cache leaves room for other data. */
  readonly cache?: boolean | undefined;
}

export type PutManyOptions = Omit<PlainPutOptions, 'force'>;

/** Keys and their values: an object, a `Map` or a list of pairs. */
export type KeyValues = Readonly<Record<string, unknown>> | Iterable<readonly [string, unknown]>;

/** A version, or an object that has one, such as an entry or the result of a write. */
export type Tag = string | { readonly version: string };

export interface HoldOptions {
  /**
   * How long a write holds its key if most voters crash. The key is blocked during the hold, and then goes on from the
   * newest surviving copy. By default, the hold lasts up to 15 s. With true, it lasts until the value expires, for at
   * most a day. With false, the call holds nothing and waits for no block. That is the default for `update`.
   */
  readonly hold?: boolean | undefined;
}

export interface CreateOptions extends PutOptions, HoldOptions {}

export interface ReplaceOptions extends CreateOptions, ForceOptions {
  /** The version to replace. `'*'` matches any existing value. */
  readonly etag: Tag;
  /** How long until the value expires. `'keep'` keeps the expiry of the value that is replaced. */
  readonly ttl?: Duration | undefined;
}

export interface UpdateOptions extends CallOptions, TtlOptions, HoldOptions, ForceOptions {
  /** A new TTL, which starts with this write. By default the value keeps its expiry. */
  readonly ttl?: Duration | undefined;
  /** The TTL if the call creates the key. Defaults to `ttl`, or else to one hour. */
  readonly initialTtl?: Duration | undefined;
}

/**
 * Gets the current entry, or `undefined` if the key doesn't exist. Returns the new value, the entry itself to write the
 * same value again, or `undefined` to write nothing.
 */
export type Updater<T> = (entry: Entry | undefined) => T | undefined | PromiseLike<T | undefined>;

export interface DeleteOptions extends CallOptions, HoldOptions, ForceOptions {
  /** Deletes the value only if it has this version. */
  readonly etag?: Tag;
}

export interface DeleteManyOptions extends CallOptions, HoldOptions {}

export interface ClaimOptions extends CallOptions, TtlOptions {
  /** How long the lock stays held if its holder dies. Defaults to 15 s, and may be up to a day. */
  readonly ttl?: Duration | undefined;
  /** How long to wait if another client holds the lock. 0 means don't wait. By default there is no limit. */
  readonly wait?: Duration | undefined;
  /** A string or JSON value to store with the lock. `locks` shows it. */
  readonly value?: unknown;
}

/** A lock that someone holds. */
export interface LockInfo extends Omit<KeyInfo, 'size'> {
  /** The `name` of the holder's client, if it has one. */
  readonly holder: string | undefined;
  /** The `value` that the holder passed to `claim`. */
  readonly value: unknown;
  /** When the lock was taken, by the holder's clock. */
  readonly heldSince: Date | undefined;
  /** Whether a client waits for the lock. */
  readonly waiting: boolean;
  /** False if this client's secret doesn't match the holder's. `holder`, `value` and `heldSince` are then unknown. */
  readonly readable: boolean;
}

export interface WaitOptions extends ReadOptions {
  /** How long to wait before returning `undefined`. 0 reads once. By default there is no limit. */
  readonly for?: Duration | undefined;
  /** Waits for a version other than this one. Pass the result of `put`, `getEntry` or `wait`, or its `version`. */
  readonly after?: string | { readonly version: string } | undefined;
}

export interface KeysOptions extends ReadOptions {
  /** Starts after this key, for example to resume an earlier listing. */
  readonly after?: string | undefined;
}

export interface ListOptions extends KeysOptions {
  /** Returns entries, which include the values. */
  readonly values?: boolean | undefined;
}

export interface WatchOptions {
  /** Adds `entry` to each write. A write may be skipped if its value has already been replaced or removed. */
  readonly values?: boolean | undefined;
  /** Reports the existing values first. */
  readonly existing?: boolean | undefined;
  /** Stops the watch and exits the loop. */
  readonly signal?: AbortSignal | undefined;
}

/** The result of a write. */
export interface Written {
  readonly key: string;
  /** The TTL that the node applied, in seconds. */
  readonly ttl: number;
  /** Set if the node made the TTL longer or shorter than requested. */
  readonly adjusted?: 'raised' | 'cut';
  /** False only if the call accepted a write that no majority has confirmed. See the option `quorum`. */
  readonly quorum: boolean;
  /** Changes with every write. */
  readonly version: string;
}

/** The result of a successful conditional write. */
export interface Decided {
  readonly key: string;
  /** The TTL that the node applied, in seconds. If the write kept the expiry, this is the time that was left. */
  readonly ttl: number;
  /** Set if the node made the TTL shorter than requested. */
  readonly adjusted?: 'cut';
  /** The remaining TTL in seconds, rounded down. */
  readonly expiresIn: number;
  /** Changes with every write. */
  readonly version: string;
  /** Fencing number. Increases with every conditional write to the key. */
  readonly fence: number;
}

/** The result of an `update` that wrote a value. */
export interface Updated<T> extends Decided {
  /** What the function returned for the write that succeeded. */
  readonly value: T;
}

/** Exclusive ownership of a key, which lasts until it is released or lost. */
export interface Claim {
  readonly key: string;
  /**
   * Fencing number, higher than any previous holder's. The resource you protect should reject numbers below the highest
   * it has seen.
   */
  readonly fence: number;
  /** The TTL that the node applied, in seconds. */
  readonly ttl: number;
  /**
   * Aborts with `ClaimLost` if the lock is lost or its client is closed. From then on, another client may hold it.
   * While the lock is held, a listener on this signal keeps the process alive.
   */
  readonly signal: AbortSignal;

  /**
   * Releases the lock. If no node responds, the lock becomes free when its TTL runs out.
   *
   * @example
   * const claim = await repram.claim('report');
   * try {
   *   await repram.put('report/status', 'running');
   * } finally {
   *   await claim.release();
   * }
   */
  release(): Promise<void>;
  /** Supports `await using`. */
  [Symbol.asyncDispose](): Promise<void>;
}

/** Metadata of a value. */
export interface KeyInfo {
  readonly key: string;
  /** In bytes. Except in a decrypted `Entry`, this includes the 44 bytes that encryption adds. */
  readonly size: number;
  /** The original TTL, in seconds. */
  readonly ttl: number;
  /** The remaining TTL, in seconds. */
  readonly expiresIn: number;
  /** Changes with every write. */
  readonly version: string;
}

/**
 * A value and its metadata. `getMany`, `list` and `watch` also return values that they can't decrypt. The methods of
 * such an entry throw `NotReadable`.
 */
export interface Entry extends KeyInfo {
  readonly createdAt: Date;
  /** Whether the nodes store the value encrypted. */
  readonly encrypted: boolean;
  /** Without a secret, an encrypted value is returned as it is stored. */
  bytes(): Bytes;
  /** Throws `NotReadable` if the value is not valid UTF-8, or `SecretNeeded` if it is still encrypted. */
  text(): string;
  /** Throws `NotReadable` if the value is not valid JSON. */
  json<T = unknown>(): T;
  /** Same as `text()`. */
  toString(): string;
}

/** A change reported by `watch`. */
export type Change =
  | ({ readonly kind: 'written' } & KeyInfo)
  | { readonly kind: 'expired' | 'deleted'; readonly key: string };

/** A change reported by `watch` with `values`. */
export type ChangeWithValue =
  | ({ readonly kind: 'written'; readonly entry: Entry } & KeyInfo)
  | Exclude<Change, { readonly kind: 'written' }>;

/** A value that `keep` renews in the background. */
export interface Presence {
  /** The TTL that the node applied to the last write, in seconds. */
  readonly ttl: number;

  /**
   * Stops renewing the value, so that it expires.
   *
   * @example
   * const presence = await repram.keep('online/ada', 'idle');
   * presence.stop();
   */
  stop(): void;

  /**
   * Stops renewing the value and deletes it. Returns false if it is gone, or if a later write has replaced it.
   *
   * @example
   * const presence = await repram.keep('online/ada', 'idle');
   * await presence.end();
   */
  end(options?: CallOptions): Promise<boolean>;
  /** Supports `using`. */
  [Symbol.dispose](): void;
}

/** A list of results. Iterate over it with `for await`, or await it to get an array. */
export interface Listing<T> extends AsyncIterable<T>, Promise<T[]> {}

export interface IncrementOptions extends CallOptions, TtlOptions {
  /** What to add. Defaults to 1, and may be negative. */
  readonly by?: number | undefined;
  /** The maximum. If `by` is negative, a limit of 0 or less is the minimum, and a higher limit doesn't apply. */
  readonly limit?: number | undefined;
  /** The TTL of a new counter. Defaults to one hour. An existing counter keeps its expiry. */
  readonly initialTtl?: Duration | undefined;
}

/** The result of `increment`. */
export interface Count {
  /** False if the call would have passed the limit. Nothing has changed then. */
  readonly counted: boolean;
  /** The counter after this call. */
  readonly value: number;
  /** Seconds until the counter expires, rounded up. */
  readonly expiresIn: number;
  /** Set if the node cut `initialTtl`: the TTL that it gives a new counter, in seconds. */
  readonly adjustedTtl?: number;
}

/** Defaults for the calls on a `Queue`. */
export interface QueueOptions extends TtlOptions {
  /** How long a task can be taken. Defaults to its delay plus one day, within the node's limit. */
  readonly ttl?: Duration | undefined;
  /** How long a task's outcome and result are kept for `wait` and `get`. By default, no result is kept. */
  readonly resultTtl?: Duration | undefined;
  /** An attempt fails after this long. By default, there is no limit. */
  readonly timeLimit?: Duration | undefined;
  /** A task is set aside after this many takes. Defaults to 5. */
  readonly maxAttempts?: number | undefined;
  /** How long a dead worker keeps its task. Defaults to 30 s. */
  readonly lease?: Duration | undefined;
}

export interface AddOptions extends CallOptions, Omit<QueueOptions, 'lease'> {
  /** Nobody gets the task for this long. Must be shorter than `ttl`. */
  readonly delay?: Duration | undefined;
  /** If the queue still has a task with this id, nothing is added. Random by default. */
  readonly id?: string | undefined;
}

export interface Added {
  readonly id: string;
  /** False if the queue still has a task with this id. */
  readonly added: boolean;
  /** The TTL that the node applies to a new task, in seconds. */
  readonly ttl: number;
  /** The seconds that the node granted, if you asked for them. */
  readonly resultTtl?: number;
  readonly timeLimit?: number;
  readonly error?: undefined;
}

/** The options of `addMany` are defaults for its tasks. */
export type AddManyOptions = Omit<AddOptions, 'id'>;

/** A task for `addMany`. */
export interface NewTask extends Omit<AddOptions, 'signal'> {
  readonly value: unknown;
}

/** A task of `addMany` for which `add` would have thrown. */
export interface FailedAdd {
  /** Missing if the task had no id of its own, and wasn't sent. */
  readonly id: string | undefined;
  /** `undefined` if the task may have been added. */
  readonly added: false | undefined;
  readonly error: Error;
}

export interface TakeOptions extends CallOptions, TtlOptions, Pick<QueueOptions, 'lease'> {
  /** How long to wait for a task. Defaults to 0. */
  readonly wait?: Duration | undefined;
}

export interface PostponeOptions extends CallOptions {
  /** Nobody gets the task for this long. Defaults to 0. */
  readonly delay?: Duration | undefined;
}

export interface RetryOptions extends PostponeOptions {
  /** Why the attempt failed: a text, or an `Error` with its causes. Cut to 1,024 bytes, including encryption. */
  readonly error?: unknown;
}

export interface TaskWaitOptions extends CallOptions {
  /** How long to wait. By default, until the task ends. */
  readonly for?: Duration | undefined;
}

export interface QueuesOptions extends CallOptions {
  /** Only queues whose names start with this. */
  readonly prefix?: string | undefined;
}

export interface WorkOptions extends TtlOptions, Pick<QueueOptions, 'lease'> {
  /** How many tasks run at once. Defaults to 1. */
  readonly concurrency?: number | undefined;
  /** Stops taking tasks. `work` resolves when the running ones have finished. */
  readonly signal?: AbortSignal | undefined;
  /** The delay after the function throws. Defaults to 1 s, doubling with each attempt, up to a minute. */
  readonly retryDelay?: Duration | undefined;
  /** Called with each error that the loop survives. Defaults to a warning. If it throws, `work` stops and rejects. */
  readonly onError?: ((error: unknown, task?: Task) => void) | undefined;
}

/** If a task can't be decrypted, `bytes`, `text` and `json` throw `NotReadable`. */
export interface TaskContent extends Pick<Entry, 'bytes' | 'text' | 'json'> {
  readonly id: string;
  /** How often the task has been taken. 1 the first time. */
  readonly attempts: number;
}

/** A task that belongs to this worker. Its lease renews itself until you end the attempt. */
export interface Task extends TaskContent {
  /** If this attempt fails and `attempts` has reached this number, the task is set aside. */
  readonly maxAttempts: number;
  /** Fencing number, higher for each new worker of this task. */
  readonly fence: number;
  /** The lease that the node granted, in seconds. */
  readonly lease: number;
  /** Whether the task was added with `resultTtl`. If not, a result is ignored. */
  readonly wantsResult: boolean;
  /** How long this attempt may take, in seconds. */
  readonly timeLimit: number | undefined;
  /** Aborts with `ClaimLost` if the lease is lost, the task is cancelled or out of time, or the client is closed. */
  readonly signal: AbortSignal;

  /**
   * Finishes the task. Returns false if the lease was lost. The result is encoded like a task. If it can't be saved, the
   * task is set aside and the call throws.
   *
   * @example
   * const task = await queue.take();
   * await task?.done({ sent: true });
   */
  done(result?: unknown, options?: CallOptions): Promise<boolean>;

  /**
   * Puts the task back, or sets it aside after its last attempt. Returns false if it was lost or has expired.
   *
   * @example
   * await task.retry({ delay: '30s', error: 'the mail server is down' });
   */
  retry(options?: RetryOptions): Promise<boolean>;

  /**
   * Like `retry`, but uses no attempt.
   *
   * @example
   * await task.postpone({ delay: '5m' });
   */
  postpone(options?: PostponeOptions): Promise<boolean>;

  /**
   * Like `retry`, but sets the task aside at once.
   *
   * @example
   * await task.setAside('the address is invalid');
   */
  setAside(error?: unknown, options?: CallOptions): Promise<boolean>;
}

/** If the worker gave no result, it is empty, and `json` returns `undefined`. */
export type TaskResult = Pick<Entry, 'bytes' | 'text' | 'json'>;

export interface TaskProgress {
  /** The name of the worker that has the task, or whose attempt failed last. */
  readonly worker?: string | undefined;
  /** Names a running task's attempt, for `requeue`. */
  readonly attemptId?: string | undefined;
  /** Seconds until a running task's lease ends. */
  readonly leaseEndsIn?: number | undefined;
  /** Seconds until a delayed task can be taken. */
  readonly dueIn?: number | undefined;
}

interface TaskInState<State> extends Pick<TaskContent, 'id' | 'attempts'>, TaskProgress {
  readonly state: State;
  /** Why the last failed attempt failed. */
  readonly error: string | undefined;
  readonly result?: TaskResult;
  /** The task itself. Only `get` returns it, and not for a task that is done or cancelled. */
  readonly value?: Pick<Entry, 'bytes' | 'text' | 'json'>;
  /** Seconds since the task was added. Comes with `value`. */
  readonly age?: number;
}

export type EndedTask =
  | (TaskInState<'done'> & { readonly result: TaskResult })
  | TaskInState<'setAside' | 'cancelled' | 'expired'>;

export type TaskStatus = EndedTask | TaskInState<'waiting' | 'delayed' | 'running'>;

export interface SetAsideTask extends TaskContent {
  /** Why the last attempt failed. */
  readonly error: string | undefined;
  /** Seconds since the task was added. */
  readonly age: number;
  /** Seconds until the task expires. */
  readonly expiresIn: number;
}

export interface ListedTask extends SetAsideTask, TaskProgress {
  readonly state: 'running' | 'waiting' | 'delayed' | 'setAside';
}

export interface ListTasksOptions extends CallOptions {
  /** Only tasks in this state. */
  readonly state?: ListedTask['state'] | undefined;
}

export interface RequeueOptions extends CallOptions {
  /** The attempt to end, from `get` or `listTasks`. Defaults to the attempt that is running now. */
  readonly attemptId?: string | undefined;
}

export interface RestoreOptions extends CallOptions, TtlOptions {
  /** The task can be taken for at least this long. Defaults to a day, within the node's limit. */
  readonly ttl?: Duration | undefined;
}

export interface QueueStats {
  readonly waiting: number;
  readonly running: number;
  readonly delayed: number;
  readonly setAside: number;
  /** How many tasks have lately expired unfinished. */
  readonly expired: number;
  /** Seconds since the oldest waiting task was added. `undefined` if none is waiting. */
  readonly oldestAge: number | undefined;
}

export interface QueueInfo extends QueueStats {
  readonly name: string;
}

/** Hands each task to one worker at a time, and at least once unless the task expires. */
export interface Queue {
  readonly name: string;

  /**
   * Adds a task of up to 60 KiB. Strings and bytes are stored unchanged, and everything else as JSON.
   *
   * @example
   * const { id } = await queue.add({ to: 'ada@example.com' }, { delay: '10s' });
   */
  add(value: unknown, options?: AddOptions): Promise<Added>;

  /**
   * Adds any number of tasks. It isn't atomic: if some fail, it throws `TasksNotAdded` with each task's result.
   *
   * @example
   * await queue.addMany([{ value: 'a.png' }, { value: 'b.png', id: 'b' }]);
   */
  addMany(tasks: Iterable<NewTask>, options?: AddManyOptions): Promise<Added[]>;

  /**
   * Returns a task's state at once, or `undefined` if there is no such task and no outcome is kept.
   *
   * @example
   * const status = await queue.get('invoice-7');
   * console.log(status?.state);
   */
  get(id: string, options?: CallOptions): Promise<TaskStatus | undefined>;

  /**
   * Waits for a task's outcome. Returns `undefined` if the task hasn't ended in time. Throws `Refused` with status 404
   * if there is no such task and no outcome is kept, so add the task with `resultTtl`.
   *
   * @example
   * const { id } = await queue.add('a.png', { resultTtl: '10m' });
   * const ended = await queue.wait(id);
   * if (ended.state === 'done') console.log(ended.result.text());
   */
  wait(id: string, options?: TaskWaitOptions & { readonly for?: undefined }): Promise<EndedTask>;

  /**
   * Waits for a task's outcome, and returns `undefined` if the task hasn't ended within `for`.
   *
   * @example
   * const ended = await queue.wait('invoice-7', { for: '30s' });
   * console.log(ended?.state ?? 'not ended yet');
   */
  wait(id: string, options: TaskWaitOptions): Promise<EndedTask | undefined>;

  /**
   * Removes a task in any state, and frees its id. Returns false if the queue has no such task.
   *
   * @example
   * await queue.cancel('invoice-7');
   */
  cancel(id: string, options?: CallOptions): Promise<boolean>;

  /**
   * Cancels all tasks, and returns their number. The number may be too low if a node fails meanwhile.
   *
   * @example
   * const cancelled = await queue.clear();
   */
  clear(options?: CallOptions): Promise<number>;

  /**
   * Takes the oldest waiting task. Returns `undefined` if none came within `wait`.
   *
   * @example
   * const task = await queue.take({ wait: '20s' });
   * if (task !== undefined) {
   *   console.log(task.text());
   *   await task.done();
   * }
   */
  take(options?: TakeOptions): Promise<Task | undefined>;

  /**
   * Calls `fn` with each task until `signal` aborts or the client is closed. If `fn` returns, the task is done with
   * that result. If it throws, the task is retried. If the lease is lost, the worker moves on without `fn`.
   *
   * @example
   * await queue.work((task) => task.text().toUpperCase(), { concurrency: 4 });
   */
  work(fn: (task: Task) => unknown, options?: WorkOptions): Promise<void>;

  /**
   * Counts the tasks in each state.
   *
   * @example
   * const { waiting, running } = await queue.stats();
   */
  stats(options?: CallOptions): Promise<QueueStats>;

  /**
   * Lists running, waiting, delayed and then set-aside tasks, each in the order in which they are due.
   *
   * @example
   * for await (const task of queue.listTasks({ state: 'running' })) console.log(task.id, task.worker);
   */
  listTasks(options?: ListTasksOptions): Listing<ListedTask>;

  /**
   * Puts a running task back, and gives it the attempt back. Returns false if that attempt isn't running.
   *
   * @example
   * await queue.requeue('invoice-7');
   */
  requeue(id: string, options?: RequeueOptions): Promise<boolean>;

  /**
   * Lists the tasks that have used all their attempts, oldest first.
   *
   * @example
   * for await (const task of queue.listSetAside()) console.log(task.id, task.error);
   */
  listSetAside(options?: CallOptions): Listing<SetAsideTask>;

  /**
   * Puts a task back with fresh attempts and a new TTL. Returns false if it wasn't set aside.
   *
   * @example
   * for (const { id } of await queue.listSetAside()) await queue.restore(id);
   */
  restore(id: string, options?: RestoreOptions): Promise<boolean>;
}

export interface MirrorOptions {
  /** Limits the copy, counting keys, values and 512 bytes per key. Defaults to 64 MiB. The cluster serves the rest. */
  readonly maxBytes?: number | undefined;
}

/**
 * A local copy of the keys under a prefix, which keeps answering while the client is offline. A read that the copy
 * can't answer goes to one node. With `quorum: true` it goes to a majority.
 * `keys`, `list` and `watch` default to the mirror's prefix.
 */
export interface Mirror
  extends Pick<
    Repram,
    'get' | 'getJson' | 'getBytes' | 'getEntry' | 'getMany' | 'getInfo' | 'exists' | 'keys' | 'list'
  > {
  readonly prefix: string;
  /** Whether there is a copy, and a node that reaches a majority has recently confirmed it. */
  readonly isCurrent: boolean;
  /** When the copy was last confirmed, by this machine's clock. `undefined` if it is current, or if there is no copy. */
  readonly outdatedSince: Date | undefined;

  /**
   * Waits for the first copy, or until it is clear that the keys don't fit. Throws if the node refuses the token, or
   * after the client's timeout. The mirror keeps trying in both cases.
   *
   * @example
   * const mirror = repram.mirror('flags/');
   * await mirror.ready();
   */
  ready(options?: CallOptions): Promise<void>;

  /**
   * Like the client's `watch`, but reports the changes of the copy, so it also runs offline. A slow loop gets only the
   * last change of each key.
   *
   * @example
   * for await (const change of mirror.watch()) console.log(change.kind, change.key);
   */
  watch: Repram['watch'];

  /**
   * Drops the copy, ends its watches, and lets the process exit. Later reads throw `BadUsage`.
   *
   * @example
   * mirror.close();
   */
  close(): void;
  /** Supports `using`. */
  [Symbol.dispose](): void;
}

/** A client for a REPRAM cluster. Each call goes to one node and fails over to the others. */
export interface Repram {
  /**
   * Writes a value, replacing any existing one. Strings and bytes are stored unchanged, and everything else as JSON.
   * Throws `Unconfirmed` if no majority confirms the write.
   *
   * @example
   * await repram.put('user/ada', { name: 'Ada' }, { ttl: '10m' });
   */
  put(key: string, value: unknown, options?: PlainPutOptions): Promise<Written>;

  /**
   * Like `put` for each key, in few requests. It isn't atomic: if some keys fail, it throws `KeysNotChanged`.
   *
   * @example
   * await repram.putMany({ 'color/sky': 'blue', 'color/grass': 'green' }, { ttl: '1h' });
   */
  putMany(values: KeyValues, options?: PutManyOptions): Promise<Map<string, Written>>;

  /**
   * Writes a value only if the key doesn't exist, and returns `undefined` if it does. If several clients try at once,
   * only one succeeds. Like `replace` and `delete`, it is repeated safely if a node fails. It throws `OutcomeUnknown`
   * if the change may have been applied and no majority answers in time.
   *
   * @example
   * const created = await repram.create('seat/12', 'ada', { ttl: '10m' });
   * if (created === undefined) console.log('the seat is taken');
   */
  create(key: string, value: unknown, options?: CreateOptions): Promise<Decided | undefined>;

  /**
   * Writes a value only if the current version matches `etag`. Returns `undefined` if it doesn't.
   *
   * @example
   * const entry = await repram.getEntry('seat/12');
   * if (entry?.text() === 'ada') await repram.replace('seat/12', 'grace', { etag: entry, ttl: '10m' });
   */
  replace(key: string, value: unknown, options: ReplaceOptions): Promise<Decided | undefined>;

  /**
   * Reads the key, passes its entry to `fn`, and writes the result unless another client wrote first. In that case it
   * starts over, so `fn` may run several times. The value keeps its expiry unless you pass `ttl`. Returns `undefined`
   * if `fn` does.
   *
   * A call takes effect at most once. It throws `Busy` if it wrote nothing within the client's timeout, and
   * `OutcomeUnknown` like `replace`.
   *
   * @example
   * await repram.update('cart/ada', (entry) => [...(entry?.json<string[]>() ?? []), 'tea']);
   */
  update<T>(key: string, fn: Updater<T>, options?: UpdateOptions): Promise<Updated<T> | undefined>;

  /**
   * Deletes a value, optionally only if its version matches `etag`. Returns true if this call deleted it. If several
   * clients delete the same value, only one gets true.
   *
   * @example
   * const wasDeleted = await repram.delete('user/ada');
   */
  delete(key: string, options?: DeleteOptions): Promise<boolean>;

  /**
   * Like `delete` for each key, in few requests. The map says which keys this call deleted. Throws like `putMany`.
   *
   * @example
   * await repram.deleteMany(['color/sky', 'color/grass']);
   */
  deleteMany(keys: readonly string[], options?: DeleteManyOptions): Promise<Map<string, boolean>>;

  /**
   * Acquires an exclusive lock on a key and renews it until it is released or lost. Returns `undefined` if another
   * client still holds the lock after `wait`.
   *
   * @example
   * const claim = await repram.claim('report');
   * try {
   *   await repram.put('report/status', 'running', { signal: claim.signal });
   * } finally {
   *   await claim.release();
   * }
   */
  claim(key: string, options?: ClaimOptions & { readonly wait?: undefined }): Promise<Claim>;

  /**
   * Acquires an exclusive lock on a key, and returns `undefined` if another client still holds it after `wait`.
   *
   * @example
   * const claim = await repram.claim('report', { wait: 0 });
   * if (claim === undefined) console.log('another client has the lock');
   * else await claim.release();
   */
  claim(key: string, options: ClaimOptions): Promise<Claim | undefined>;

  /**
   * Lists the locks whose keys start with `prefix`, sorted by key.
   *
   * @example
   * for await (const lock of repram.locks('jobs/')) console.log(lock.key, lock.holder);
   */
  locks(prefix?: string, options?: KeysOptions): Listing<LockInfo>;

  /**
   * Adds to a whole number. A missing key counts as 0. A call counts at most once, even if a node fails, and throws
   * `OutcomeUnknown` like `create`. A client that encrypts can't count.
   *
   * @example
   * const { counted } = await repram.increment('logins/ada', { limit: 5, initialTtl: '1m' });
   * if (!counted) console.log('too many logins');
   */
  increment(key: string, options?: IncrementOptions): Promise<Count>;

  /**
   * Returns the queue with this name: up to 128 letters, digits and `_ . : -`. It sends no request.
   *
   * @example
   * const emails = repram.queue('emails', { maxAttempts: 3 });
   * await emails.add({ to: 'ada@example.com' });
   */
  queue(name: string, options?: QueueOptions): Queue;

  /**
   * Lists the queues that have tasks, sorted by name.
   *
   * @example
   * for await (const { name, waiting } of repram.queues()) console.log(name, waiting);
   */
  queues(options?: QueuesOptions): Listing<QueueInfo>;

  /**
   * Returns the value as a string, or `undefined` if the key doesn't exist.
   *
   * @example
   * const color = (await repram.get('color/sky')) ?? 'unknown';
   */
  get(key: string, options?: ReadOptions): Promise<string | undefined>;

  /**
   * Returns the value parsed as JSON, or `undefined` if the key doesn't exist.
   *
   * @example
   * const user = await repram.getJson<{ name: string }>('user/ada');
   */
  getJson<T = unknown>(key: string, options?: ReadOptions): Promise<T | undefined>;

  /**
   * Returns the value as bytes, or `undefined` if the key doesn't exist.
   *
   * @example
   * const image = await repram.getBytes('avatar/ada');
   */
  getBytes(key: string, options?: ReadOptions): Promise<Bytes | undefined>;

  /**
   * Returns the value with its TTL and version.
   *
   * @example
   * const entry = await repram.getEntry('user/ada');
   * console.log(entry?.text(), entry?.expiresIn);
   */
  getEntry(key: string, options?: ReadOptions): Promise<Entry | undefined>;

  /**
   * Reads many keys with few requests. The map follows the order of `keys`, and lacks the keys that don't exist.
   *
   * @example
   * const entries = await repram.getMany(['color/sky', 'color/grass']);
   * console.log(entries.get('color/sky')?.text());
   */
  getMany(keys: readonly string[], options?: ReadOptions): Promise<Map<string, Entry>>;

  /**
   * Returns the size, TTL and version without downloading the value.
   *
   * @example
   * const info = await repram.getInfo('avatar/ada');
   * console.log(info?.size);
   */
  getInfo(key: string, options?: ReadOptions): Promise<KeyInfo | undefined>;

  /**
   * Returns whether the key has a value.
   *
   * @example
   * if (await repram.exists('online/ada')) console.log('Ada is online');
   */
  exists(key: string, options?: ReadOptions): Promise<boolean>;

  /**
   * Resolves as soon as the key has a value. With `after`, waits for a different version.
   *
   * @example
   * const reply = await repram.wait('reply/7');
   * console.log(reply.text());
   */
  wait(key: string, options?: WaitOptions & { readonly for?: undefined }): Promise<Entry>;

  /**
   * Waits for a value, and returns `undefined` if none arrives within `for`.
   *
   * @example
   * const reply = await repram.wait('reply/7', { for: '30s' });
   * console.log(reply?.text() ?? 'no reply yet');
   */
  wait(key: string, options: WaitOptions): Promise<Entry | undefined>;

  /**
   * Writes a value and keeps renewing it until you call `stop()` or the program exits. Renewals don't keep the process
   * alive. If `value` is a function, it is called for each write. The TTL defaults to 5 minutes.
   *
   * @example
   * const presence = await repram.keep('online/ada', 'idle', { ttl: '15s' });
   * // When Ada leaves:
   * await presence.end();
   */
  keep(key: string, value: unknown, options?: KeepOptions): Promise<Presence>;

  /**
   * Lists the keys that start with `prefix`, in sorted order.
   *
   * @example
   * const keys = await repram.keys('user/');
   */
  keys(prefix?: string, options?: KeysOptions): Listing<string>;

  /**
   * Like `keys`, but returns each value with its size, TTL and version.
   *
   * @example
   * for await (const entry of repram.list('user/', { values: true })) console.log(entry.key, entry.json());
   */
  list(prefix: string, options: ListOptions & { readonly values: true }): Listing<Entry>;

  /**
   * Like `keys`, but includes the size, TTL and version of each value.
   *
   * @example
   * for await (const { key, expiresIn } of repram.list('user/')) console.log(key, expiresIn);
   */
  list(prefix?: string, options?: ListOptions): Listing<KeyInfo>;

  /**
   * Reports every write, expiry and delete under `prefix` at least once, starting when it has connected. Continues on
   * another node if one fails. `return()` ends it at once, even while it waits for a change.
   *
   * @example
   * for await (const change of repram.watch('user/', { values: true })) {
   *   if (change.kind === 'written') console.log(change.key, change.entry.text());
   * }
   */
  watch(
    prefix: string,
    options: WatchOptions & { readonly values: true },
  ): AsyncGenerator<ChangeWithValue, void, undefined>;

  /**
   * Reports every write, expiry and delete under `prefix` at least once, and continues on another node if one fails.
   *
   * @example
   * for await (const change of repram.watch('user/')) console.log(change.kind, change.key);
   */
  watch(prefix?: string, options?: WatchOptions): AsyncGenerator<Change, void, undefined>;

  /**
   * Starts keeping a local copy of the keys under `prefix`. Its reads see what this client has written or seen.
   *
   * @example
   * const flags = repram.mirror('flags/');
   * await flags.ready();
   * const theme = await flags.get('flags/theme');
   */
  mirror(prefix?: string, options?: MirrorOptions): Mirror;

  /**
   * Ends watches, mirrors, `work` and `keep`, waits for pending writes, releases locks and tasks, and closes the sessions.
   * Pending `wait`, `claim` and `take` calls, and all later calls, throw `BadUsage`. Calling it again is harmless.
   *
   * @example
   * await repram.close();
   */
  close(): Promise<void>;
  /** Supports `await using`. */
  [Symbol.asyncDispose](): Promise<void>;
}
