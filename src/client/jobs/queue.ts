import { checkOptions, delayText, queueName, taskId, waitingMs, wholeNumber } from '../arguments.js';
import { listing } from '../calls/keys.js';
import { clientClosed } from '../closing.js';
import type { NodeRequest } from '../connection/node-request.js';
import { isDelayBeyondDefault } from '../earlier-nodes.js';
import type { ClientAnswer } from '../entry.js';
import { Busy } from '../errors.js';
import { jsonIn } from '../json-answers.js';
import { type AskedTtl, askedTtl, optionalLifetime, secondsIn, wantsExact } from '../ttls.js';
import type {
  Added,
  AddOptions,
  CallOptions,
  EndedTask,
  Listing,
  Queue,
  QueueOptions,
  QueueStats,
  SetAsideTask,
  TakeOptions,
  Task,
  TaskStatus,
  TaskWaitOptions,
  WorkOptions,
} from '../types.js';
import { checkSize, contentOf, type ErrorJson, encode, errorOf, type TaskJson } from './content.js';
import { type Ending, type Finish, finishIn, type Loss, type Renewal, renewalIn, sendEnding } from './endings.js';
import { statusOf, waitForEnd } from './outcomes.js';
import { type QueueContext, queryOf, queueRequest, randomId } from './requests.js';
import { type StatsJson, statsOf } from './stats.js';
import { Take, type Taken, type TakeTerms } from './take.js';
import { HeldTask } from './task.js';
import { Work } from './work.js';

/** The nodes' limit. */
const MAX_ATTEMPTS = 1000;

const DEFAULT_TTL_S = 3600;

/** How many adds a client sends to a queue at once. A larger burst can time out on slow nodes, and repeats add load. */
export const MAX_ADDS = 64;

interface AddedJson extends Pick<Added, 'id' | 'added' | 'ttl'> {
  readonly result_ttl?: number;
  readonly time_limit?: number;
}

interface SetAsidePage {
  readonly tasks: readonly (TaskJson & ErrorJson & { readonly age: number; readonly expires_in: number })[];
  readonly next_cursor?: string;
}

/** Implements the public `Queue` interface. It holds only a name and defaults, so it is cheap to create. */
export class TaskQueue implements Queue {
  readonly name: string;
  readonly #context: QueueContext;
  readonly #ttl: number | undefined;
  readonly #resultTtl: number | undefined;
  readonly #timeLimit: number | undefined;
  readonly #exactTtl: boolean;
  readonly #maxAttempts: number | undefined;
  readonly #lease: number | undefined;

  constructor(context: QueueContext, name: string, options: QueueOptions) {
    const { ttl, resultTtl, timeLimit, exactTtl = false, maxAttempts, lease } = options;
    this.name = queueName(name);
    this.#context = context;
    this.#ttl = optionalLifetime('ttl', ttl);
    this.#resultTtl = optionalLifetime('resultTtl', resultTtl);
    this.#timeLimit = optionalLifetime('timeLimit', timeLimit);
    this.#exactTtl = exactTtl;
    this.#maxAttempts = wholeNumber('maxAttempts', maxAttempts, 1, MAX_ATTEMPTS);
    this.#lease = optionalLifetime('lease', lease);
  }

  #checkCall(method: string, options: unknown, allowed: readonly string[]): void {
    if (this.#context.calls.isClosed) throw clientClosed();
    checkOptions(method, options, allowed);
  }

  async add(value: unknown, options: AddOptions = {}): Promise<Added> {
    this.#checkCall('add', options, [
      'ttl',
      'exactTtl',
      'delay',
      'id',
      'maxAttempts',
      'resultTtl',
      'timeLimit',
      'signal',
    ]);
    return this.#context.calls.finish(this.#add(value, options));
  }

  async #add(value: unknown, options: AddOptions): Promise<Added> {
    const asked = (name: 'ttl' | 'resultTtl' | 'timeLimit', byDefault: number | undefined): AskedTtl =>
      askedTtl(name, optionalLifetime(name, options[name]) ?? byDefault, wantsExact(options, this.#exactTtl));
    const parameters = {
      request_id: randomId(),
      id: options.id === undefined ? undefined : taskId(options.id),
      ttl: asked('ttl', this.#ttl),
      result_ttl: asked('resultTtl', this.#resultTtl),
      time_limit: asked('timeLimit', this.#timeLimit),
      delay: delayText('delay', options.delay),
      max_attempts: wholeNumber('maxAttempts', options.maxAttempts, 1, MAX_ATTEMPTS) ?? this.#maxAttempts,
    };
    const request = queueRequest('ADD', this.name, queryOf(parameters), options.signal);
    const { cipher, ttlWarnings } = this.#context;
    const body = checkSize(
      'task',
      await encode(cipher, this.name, parameters.id ?? parameters.request_id, 'task', value),
    );
    const hasGeneratedId = parameters.id === undefined;
    const answer = await this.#sendInTurn({ body, hasGeneratedId, ...request }).catch((error: unknown) => {
      if (parameters.ttl !== undefined || !isDelayBeyondDefault(error)) throw error;
      const ttl = Math.ceil(waitingMs('delay', options.delay) / 1000) + DEFAULT_TTL_S;
      return this.#sendInTurn({
        ...queueRequest('ADD', this.name, queryOf({ ...parameters, ttl }), options.signal),
        body,
        hasGeneratedId,
      });
    });
    const { id, added, ttl, result_ttl: resultTtl, time_limit: timeLimit } = jsonIn<AddedJson>(answer, 'added');
    const name = `${this.name}/${id}`;
    if (added) ttlWarnings.check('task', name, parameters.ttl, ttl);
    if (added && resultTtl) ttlWarnings.check('result', name, parameters.result_ttl, resultTtl);
    if (added && timeLimit) ttlWarnings.check('attempt', name, parameters.time_limit, timeLimit);
    return { id, added, ttl, ...(resultTtl && { resultTtl }), ...(timeLimit && { timeLimit }) };
  }

  /** The timeout restarts whenever an add succeeds, so a burst doesn't fail just because it is long. */
  async #sendInTurn(request: NodeRequest): Promise<ClientAnswer> {
    const [{ nodes, adds }, startMs] = [this.#context, performance.now()];
    const line = adds.take(this.name) ?? (await adds.wait(this.name, request.signal));
    try {
      if (performance.now() - Math.max(startMs, line.movedMs) >= nodes.timeoutMs) {
        const message = `did not add a task to '${this.name}': this client's earlier adds did not succeed in time`;
        throw new Busy(message, 408, Number.POSITIVE_INFINITY, 'timed_out');
      }
      const answer = await nodes.ask(request);
      line.movedMs = performance.now();
      return answer;
    } finally {
      adds.release(this.name);
    }
  }

  async get(id: string, options: CallOptions = {}): Promise<TaskStatus | undefined> {
    this.#checkCall('get', options, ['signal']);
    return statusOf(this.#context, { queue: this.name, id: taskId(id), signal: options.signal });
  }

  wait(id: string, options?: TaskWaitOptions & { readonly for?: undefined }): Promise<EndedTask>;
  wait(id: string, options: TaskWaitOptions): Promise<EndedTask | undefined>;
  async wait(id: string, options: TaskWaitOptions = {}): Promise<EndedTask | undefined> {
    this.#checkCall('wait', options, ['for', 'signal']);
    const [name, waitMs] = [{ queue: this.name, id: taskId(id) }, waitingMs('for', options.for)];
    return this.#context.calls.run(options.signal, (signal) => waitForEnd(this.#context, { ...name, signal }, waitMs));
  }

  async cancel(id: string, options: CallOptions = {}): Promise<boolean> {
    this.#checkCall('cancel', options, ['signal']);
    const query = queryOf({ id: taskId(id), request_id: randomId() });
    const answer = await this.#change(queueRequest('CANCEL', this.name, query, options.signal));
    return jsonIn<{ readonly cancelled: boolean }>(answer, 'cancelled').cancelled;
  }

  async clear(options: CallOptions = {}): Promise<number> {
    this.#checkCall('clear', options, ['signal']);
    return this.#context.calls.finish(this.#clear(options.signal));
  }

  async #clear(signal: AbortSignal | undefined): Promise<number> {
    let cleared = 0;
    let cursor: string | undefined;
    do {
      const answer = await this.#change(queueRequest('CLEAR', this.name, queryOf({ cursor }), signal));
      const page = jsonIn<{ readonly cleared: number; readonly next_cursor?: string }>(answer, 'cleared');
      cleared += page.cleared;
      cursor = page.next_cursor;
    } while (cursor);
    return cleared;
  }

  #change(request: NodeRequest): Promise<ClientAnswer> {
    return this.#context.calls.finish(this.#context.nodes.ask(request));
  }

  async take(options: TakeOptions = {}): Promise<Task | undefined> {
    const terms = this.#termsOf(options);
    return this.#context.calls.run(options.signal, (signal) => this.#hold({ signal, ...terms }));
  }

  /** Like `take`, but nothing renews the lease. This, `renew` and `finish` are for the stateless MCP tools. */
  async takeUnrenewed(options: TakeOptions): Promise<Taken | undefined> {
    const terms = this.#termsOf(options);
    return this.#context.calls.run(options.signal, (signal) => new Take(this.#context, { signal, ...terms }).run());
  }

  /** Returns the seconds that the node granted. */
  async renew({ id, leaseId, lease, signal }: Renewal): Promise<number | Loss> {
    const query = queryOf({ id: taskId(id), lease_id: leaseId, lease: this.#termsOf({ lease }).lease });
    return renewalIn(await this.#change(queueRequest('RENEW', this.name, query, signal)));
  }

  async finish(ending: Ending): Promise<Finish> {
    taskId(ending.id);
    return finishIn(ending, await this.#context.calls.finish(sendEnding(this.#context, this.name, ending)));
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
    const { lease } = this.#termsOf({ lease: options.lease, exactTtl: options.exactTtl });
    return new Work(this.#context, this.name, lease, fn, options).run(options.signal);
  }

  async stats(options: CallOptions = {}): Promise<QueueStats> {
    this.#checkCall('stats', options, ['signal']);
    const answer = await this.#context.nodes.ask(queueRequest('STATS', this.name, '', options.signal));
    return statsOf(jsonIn<StatsJson>(answer, 'waiting'));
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
      for (const task of page.tasks) {
        const [content, error] = [await contentOf(cipher, this.name, task), await errorOf(cipher, this.name, task)];
        yield { ...content, error, age: task.age, expiresIn: task.expires_in };
      }
      cursor = page.next_cursor;
    } while (cursor);
  }

  async restore(id: string, options: CallOptions = {}): Promise<boolean> {
    this.#checkCall('restore', options, ['signal']);
    const request = queueRequest('RESTORE', this.name, queryOf({ id: taskId(id) }), options.signal);
    const answer = await this.#change(request);
    if (answer.status !== 200 && answer.doubt !== undefined) throw answer.doubt;
    return answer.status === 200;
  }
}
