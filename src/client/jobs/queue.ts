import { queueName, taskId, waitingMs, wholeNumber } from '../arguments.js';
import { listing } from '../calls/keys.js';
import type { JobRequest } from '../connection/node-request.js';
import { inDoubt } from '../doubt.js';
import type { ClientAnswer } from '../entry.js';
import { jsonIn } from '../json-answers.js';
import { pagesOf } from '../pages.js';
import { queryOf, randomId } from '../query.js';
import { askedTtl, optionalLifetime, secondsIn, wantsExact } from '../ttls.js';
import type {
  Added,
  AddManyOptions,
  AddOptions,
  CallOptions,
  EndedTask,
  ListedTask,
  Listing,
  ListTasksOptions,
  NewTask,
  Queue,
  QueueOptions,
  QueueStats,
  RequeueOptions,
  RestoreOptions,
  SetAsideTask,
  TakeOptions,
  Task,
  TaskStatus,
  TaskWaitOptions,
  WorkOptions,
} from '../types.js';
import { untilContact } from '../waiting.js';
import { Adds, MAX_ATTEMPTS, TASK_OPTIONS } from './adds.js';
import { type Ending, type Finish, finishIn, type Loss, type Renewal, renewalIn, sendEnding } from './endings.js';
import { type PageOptions, pageOfTasks, type TaskPage } from './listing.js';
import { statusOf, waitForEnd } from './outcomes.js';
import { type QueueContext, queueRequest } from './requests.js';
import { type StatsJson, statsOf } from './stats.js';
import { type Taken, type TakeTerms, takeTask } from './take.js';
import { HeldTask } from './task.js';
import { Work } from './work.js';

const ADD_OPTIONS = [...TASK_OPTIONS, 'id', 'signal'];

/** Implements the public `Queue` interface. It holds only a name and defaults, so it is cheap to create. */
export class TaskQueue implements Queue {
  readonly name: string;
  readonly #context: QueueContext;
  readonly #adds: Adds;
  readonly #exactTtl: boolean;
  readonly #lease: number | undefined;

  constructor(context: QueueContext, name: string, options: QueueOptions) {
    const { ttl, resultTtl, timeLimit, exactTtl = true, maxAttempts, lease } = options;
    this.name = queueName(name);
    this.#context = context;
    this.#adds = new Adds(context, name, {
      ttl: optionalLifetime('ttl', ttl),
      resultTtl: optionalLifetime('resultTtl', resultTtl),
      timeLimit: optionalLifetime('timeLimit', timeLimit),
      exactTtl,
      maxAttempts: wholeNumber('maxAttempts', maxAttempts, 1, MAX_ATTEMPTS),
    });
    this.#exactTtl = exactTtl;
    this.#lease = optionalLifetime('lease', lease);
  }

  async add(value: unknown, options: AddOptions = {}): Promise<Added> {
    this.#context.calls.checkCall('add', options, ADD_OPTIONS);
    return this.#context.calls.finish(this.#adds.one(value, options));
  }

  async addMany(tasks: Iterable<NewTask>, options: AddManyOptions = {}): Promise<Added[]> {
    this.#context.calls.checkCall('addMany', options, [...TASK_OPTIONS, 'signal']);
    return this.#context.calls.finish(this.#adds.many(tasks, options));
  }

  async get(id: string, options: CallOptions = {}): Promise<TaskStatus | undefined> {
    this.#context.calls.checkCall('get', options, ['signal']);
    return statusOf(this.#context, { queue: this.name, id: taskId(id), signal: options.signal });
  }

  wait(id: string, options?: TaskWaitOptions & { readonly for?: undefined }): Promise<EndedTask>;
  wait(id: string, options: TaskWaitOptions): Promise<EndedTask | undefined>;
  async wait(id: string, options: TaskWaitOptions = {}): Promise<EndedTask | undefined> {
    this.#context.calls.checkCall('wait', options, ['for', 'signal']);
    const name = { queue: this.name, id: taskId(id) };
    const waitMs = waitingMs('for', options.for);
    return this.#context.calls.run(options.signal, (signal) => waitForEnd(this.#context, { ...name, signal }, waitMs));
  }

  async cancel(id: string, options: CallOptions = {}): Promise<boolean> {
    this.#context.calls.checkCall('cancel', options, ['signal']);
    const query = queryOf({ id: taskId(id), request_id: randomId() });
    const answer = await this.#change(queueRequest('CANCEL', this.name, query, options.signal));
    return jsonIn<{ readonly cancelled: boolean }>(answer, 'cancelled').cancelled;
  }

  async clear(options: CallOptions = {}): Promise<number> {
    this.#context.calls.checkCall('clear', options, ['signal']);
    return this.#context.calls.finish(this.#clear(options.signal));
  }

  async #clear(signal: AbortSignal | undefined): Promise<number> {
    let cleared = 0;
    const clearPage = async (cursor: string | undefined) => {
      const request = queueRequest('CLEAR', this.name, queryOf({ cursor }), signal);
      const answer = await this.#change(request).catch((error: unknown) => {
        throw cleared > 0 && !signal?.aborted
          ? inDoubt(`the queue '${this.name}' was only partly cleared`, error)
          : error;
      });
      const page = jsonIn<{ readonly cleared: number; readonly next_cursor?: string }>(answer, 'cleared');
      return { cleared: page.cleared, next: page.next_cursor };
    };
    for await (const page of pagesOf(clearPage)) cleared += page.cleared;
    return cleared;
  }

  #change(request: JobRequest): Promise<ClientAnswer> {
    return this.#context.calls.finish(this.#context.nodes.ask(request));
  }

  async take(options: TakeOptions = {}): Promise<Task | undefined> {
    const terms = this.#termsOf(options);
    return this.#context.calls.run(options.signal, (signal) => this.#hold({ signal, ...terms }));
  }

  /** Like `take`, but nothing renews the lease. This, `renew` and `finish` are for the stateless MCP tools. */
  async takeUnrenewed({ agent, ...options }: TakeOptions & Pick<TakeTerms, 'agent'>): Promise<Taken | undefined> {
    const terms = this.#termsOf(options);
    return this.#context.calls.run(options.signal, (signal) => takeTask(this.#context, { signal, agent, ...terms }));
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
    this.#context.calls.checkCall('take', options, ['wait', 'lease', 'exactTtl', 'signal']);
    const leaseSeconds = optionalLifetime('lease', options.lease) ?? this.#lease;
    const lease = askedTtl('lease', leaseSeconds, wantsExact(options, this.#exactTtl));
    return { queue: this.name, waitMs: waitingMs('wait', options.wait ?? 0), lease };
  }

  async #hold(terms: TakeTerms): Promise<HeldTask | undefined> {
    const take = () => takeTask(this.#context, terms);
    const taken = await (terms.waitMs > 0 ? take() : untilContact(this.#context.nodes, terms.signal, take));
    return taken && new HeldTask(this.#context, this.name, taken, secondsIn(terms.lease));
  }

  async work(fn: (task: Task) => unknown, options: WorkOptions = {}): Promise<void> {
    this.#context.calls.checkCall('work', options, [
      'concurrency',
      'signal',
      'lease',
      'exactTtl',
      'retryDelay',
      'onError',
    ]);
    const { lease } = this.#termsOf({ lease: options.lease, exactTtl: options.exactTtl });
    return new Work(this.#context, this.name, lease, fn, options).run(options.signal);
  }

  async stats(options: CallOptions = {}): Promise<QueueStats> {
    this.#context.calls.checkCall('stats', options, ['signal']);
    const answer = await this.#context.nodes.ask(queueRequest('STATS', this.name, '', options.signal));
    return statsOf(jsonIn<StatsJson>(answer, 'waiting'));
  }

  listSetAside(options: CallOptions = {}): Listing<SetAsideTask> {
    this.#context.calls.checkCall('listSetAside', options, ['signal']);
    return listing(() => this.#list({ ...options, state: 'setAside' }));
  }

  listTasks(options: ListTasksOptions = {}): Listing<ListedTask> {
    this.#context.calls.checkCall('listTasks', options, ['state', 'signal']);
    return listing(() => this.#list(options));
  }

  /** For the commands and the MCP tools, whose callers keep the cursor. */
  pageOfTasks(options: PageOptions): Promise<TaskPage> {
    return pageOfTasks(this.#context, this.name, options);
  }

  async *#list(options: ListTasksOptions): AsyncGenerator<ListedTask, void, undefined> {
    for await (const page of pagesOf((cursor) => this.pageOfTasks({ ...options, cursor }))) yield* page.tasks;
  }

  async requeue(id: string, options: RequeueOptions = {}): Promise<boolean> {
    this.#context.calls.checkCall('requeue', options, ['attemptId', 'signal']);
    const attemptId = options.attemptId ?? (await this.get(id, { signal: options.signal }))?.attemptId;
    if (attemptId === undefined) return false;
    const query = queryOf({ id: taskId(id), attempt_id: attemptId });
    const answer = await this.#change(queueRequest('REQUEUE', this.name, query, options.signal));
    const json = jsonIn<{ readonly requeued: boolean; readonly was_requeued?: boolean }>(answer, 'requeued');
    if (json.requeued || answer.doubt === undefined) return json.requeued;
    // Nodes of 0.10.0 don't say what has ended the attempt.
    if (json.was_requeued === undefined) throw answer.doubt;
    return json.was_requeued;
  }

  async restore(id: string, options: RestoreOptions = {}): Promise<boolean> {
    this.#context.calls.checkCall('restore', options, ['ttl', 'exactTtl', 'signal']);
    const ttl = askedTtl('ttl', optionalLifetime('ttl', options.ttl), wantsExact(options, this.#exactTtl));
    const request = queueRequest('RESTORE', this.name, queryOf({ id: taskId(id), ttl }), options.signal);
    const answer = await this.#change(request);
    if (answer.status !== 200 && answer.doubt !== undefined) throw answer.doubt;
    return answer.status === 200;
  }
}
