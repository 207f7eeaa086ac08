import {
  bodyOf,
  checkOptions,
  delayText,
  queueName,
  type RequestBody,
  sizeOf,
  taskId,
  waitingMs,
  wholeNumber,
} from '../arguments.js';
import { listing } from '../calls/keys.js';
import { clientClosed } from '../closing.js';
import type { NodeRequest } from '../connection/node-request.js';
import { Busy, TooLarge } from '../errors.js';
import { jsonIn } from '../json-answers.js';
import { askedTtl, optionalLifetime, secondsIn, wantsExact } from '../ttls.js';
import type {
  Added,
  AddOptions,
  CallOptions,
  Listing,
  Queue,
  QueueOptions,
  QueueStats,
  SetAsideTask,
  TakeOptions,
  Task,
  WorkOptions,
} from '../types.js';
import { cipherKey, contentOf, type TaskJson } from './content.js';
import { type QueueContext, queryOf, queueRequest, randomId, type Settled, settle } from './requests.js';
import { Take, type Taken, type TakeTerms } from './take.js';
import { type Ending, HeldTask, sendEnding } from './task.js';
import { Work } from './work.js';

/** The nodes' limits. */
const MAX_TASK_BYTES = 60 * 1024;
const MAX_ATTEMPTS = 1000;

/** How many adds a client sends to a queue at once. A larger burst can time out on slow nodes, and repeats add load. */
export const MAX_ADDS = 64;

interface StatsJson extends Pick<QueueStats, 'waiting' | 'running' | 'delayed'> {
  readonly set_aside: number;
  readonly oldest_age: number | null;
}

interface SetAsidePage {
  readonly tasks: readonly (TaskJson & { readonly age: number; readonly expires_in: number })[];
  readonly next_cursor?: string;
}

/** Implements the public `Queue` interface. It holds only a name and defaults, so it is cheap to create. */
export class TaskQueue implements Queue {
  readonly name: string;
  readonly #context: QueueContext;
  readonly #ttl: number | undefined;
  readonly #exactTtl: boolean;
  readonly #maxAttempts: number | undefined;
  readonly #lease: number | undefined;

  constructor(context: QueueContext, name: string, { ttl, exactTtl = false, maxAttempts, lease }: QueueOptions) {
    this.name = queueName(name);
    this.#context = context;
    this.#ttl = optionalLifetime('ttl', ttl);
    this.#exactTtl = exactTtl;
    this.#maxAttempts = wholeNumber('maxAttempts', maxAttempts, 1, MAX_ATTEMPTS);
    this.#lease = optionalLifetime('lease', lease);
  }

  #checkCall(method: string, options: unknown, allowed: readonly string[]): void {
    if (this.#context.calls.isClosed) throw clientClosed();
    checkOptions(method, options, allowed);
  }

  async add(value: unknown, options: AddOptions = {}): Promise<Added> {
    this.#checkCall('add', options, ['ttl', 'exactTtl', 'delay', 'id', 'maxAttempts', 'signal']);
    return this.#context.calls.finish(this.#add(value, options));
  }

  async #add(value: unknown, options: AddOptions): Promise<Added> {
    const parameters = {
      request_id: randomId(),
      id: options.id === undefined ? undefined : taskId(options.id),
      ttl: askedTtl('ttl', optionalLifetime('ttl', options.ttl) ?? this.#ttl, wantsExact(options, this.#exactTtl)),
      delay: delayText('delay', options.delay),
      max_attempts: wholeNumber('maxAttempts', options.maxAttempts, 1, MAX_ATTEMPTS) ?? this.#maxAttempts,
    };
    const request = queueRequest('ADD', this.name, queryOf(parameters), options.signal);
    const body = await this.#bodyOf(parameters.id ?? parameters.request_id, value);
    const { answer } = await this.#sendInTurn({ ...request, body });
    const { id, added, ttl } = jsonIn<Added>(answer, 'added');
    if (added) this.#context.ttlWarnings.check('task', `${this.name}/${id}`, parameters.ttl, ttl);
    return { id, added, ttl };
  }

  /** The timeout restarts whenever an add succeeds, so a burst doesn't fail just because it is long. */
  async #sendInTurn(request: NodeRequest): Promise<Settled> {
    const [{ nodes, adds }, startMs] = [this.#context, performance.now()];
    const line = adds.take(this.name) ?? (await adds.wait(this.name, request.signal));
    try {
      if (performance.now() - Math.max(startMs, line.movedMs) >= nodes.timeoutMs) {
        const message = `did not add a task to '${this.name}': this client's earlier adds did not succeed in time`;
        throw new Busy(message, 408, Number.POSITIVE_INFINITY);
      }
      const settled = await settle(nodes, request);
      line.movedMs = performance.now();
      return settled;
    } finally {
      adds.release(this.name);
    }
  }

  async #bodyOf(id: string, value: unknown): Promise<RequestBody> {
    const [{ cipher }, plain] = [this.#context, await bodyOf(value)];
    const body = cipher === undefined ? plain : await cipher.encrypt(cipherKey(this.name, id), plain);
    const size = sizeOf(body, MAX_TASK_BYTES);
    if (size <= MAX_TASK_BYTES) return body;
    const advice = 'Store the data under a key, and queue that key';
    throw new TooLarge(`a task must be at most ${MAX_TASK_BYTES} bytes; got ${size}. ${advice}`, 413);
  }

  async take(options: TakeOptions = {}): Promise<Task | undefined> {
    const terms = this.#termsOf(options);
    return this.#context.calls.run(options.signal, (signal) => this.#hold({ ...terms, signal }));
  }

  /** Like `take`, but nothing renews the lease. This and `finish` are for the MCP tools, which keep no state. */
  async takeUnrenewed(options: TakeOptions): Promise<Taken | undefined> {
    const terms = this.#termsOf(options);
    return this.#context.calls.run(options.signal, (signal) => new Take(this.#context, { ...terms, signal }).run());
  }

  /** `unsure` means that the lease has ended, perhaps through an attempt of this call whose response was lost. */
  async finish(ending: Ending): Promise<'done' | 'queued' | 'set_aside' | 'lost' | 'unsure'> {
    taskId(ending.id);
    const { answer, doubt } = await sendEnding(this.#context, this.name, ending);
    if (answer.status !== 200) return doubt === undefined ? 'lost' : 'unsure';
    if (ending.as === 'DONE') return 'done';
    return jsonIn<{ readonly set_aside: boolean }>(answer, 'set_aside').set_aside ? 'set_aside' : 'queued';
  }

  #termsOf(options: TakeOptions): Omit<TakeTerms, 'signal'> {
    this.#checkCall('take', options, ['wait', 'lease', 'exactTtl', 'signal']);
    const leaseSeconds = optionalLifetime('lease', options.lease) ?? this.#lease;
    const lease = askedTtl('lease', leaseSeconds, wantsExact(options, this.#exactTtl));
    return { queue: this.name, waitMs: waitingMs('wait', options.wait ?? 0), lease };
  }

  async #hold(terms: TakeTerms): Promise<HeldTask | undefined> {
    const taken = await new Take(this.#context, terms).run();
    return taken && new HeldTask(this.#context, this.name, taken, secondsIn(terms.lease));
  }

  async work(fn: (task: Task) => unknown, options: WorkOptions = {}): Promise<void> {
    this.#checkCall('work', options, ['concurrency', 'signal', 'lease', 'exactTtl', 'retryDelay', 'onError']);
    const terms = {
      ...this.#termsOf({ lease: options.lease, exactTtl: options.exactTtl }),
      waitMs: Number.POSITIVE_INFINITY,
      failsIfBlocked: true,
    };
    const next = (signal: AbortSignal) => this.#context.calls.finish(this.#hold({ ...terms, signal }));
    return new Work(this.#context, this.name, next, fn, options).run(options.signal);
  }

  async stats(options: CallOptions = {}): Promise<QueueStats> {
    this.#checkCall('stats', options, ['signal']);
    const answer = await this.#context.nodes.ask(queueRequest('STATS', this.name, '', options.signal));
    const { waiting, running, delayed, set_aside: setAside, oldest_age: age } = jsonIn<StatsJson>(answer, 'waiting');
    return { waiting, running, delayed, setAside, oldestAge: age ?? undefined };
  }

  listSetAside(options: CallOptions = {}): Listing<SetAsideTask> {
    this.#checkCall('listSetAside', options, ['signal']);
    return listing(() => this.#setAside(options.signal));
  }

  async *#setAside(signal: AbortSignal | undefined): AsyncGenerator<SetAsideTask, void, undefined> {
    const { nodes, cipher } = this.#context;
    let cursor: string | undefined;
    do {
      const answer = await nodes.ask(queueRequest('ASIDE', this.name, queryOf({ cursor }), signal));
      const page = jsonIn<SetAsidePage>(answer, 'tasks');
      for (const task of page.tasks)
        yield { ...(await contentOf(cipher, this.name, task)), age: task.age, expiresIn: task.expires_in };
      cursor = page.next_cursor;
    } while (cursor);
  }

  async restore(id: string, options: CallOptions = {}): Promise<boolean> {
    this.#checkCall('restore', options, ['signal']);
    const request = queueRequest('RESTORE', this.name, queryOf({ id: taskId(id) }), options.signal);
    const { answer, doubt } = await this.#context.calls.finish(settle(this.#context.nodes, request));
    if (answer.status !== 200 && doubt !== undefined) throw doubt;
    return answer.status === 200;
  }
}
