import { MAX_TASKS_PER_REQUEST } from '../../contract/http-api.js';
import { checkOptions, delayText, taskId, wholeNumber } from '../arguments.js';
import { reasonIn } from '../doubt.js';
import type { ClientAnswer } from '../entry.js';
import {
  BadUsage,
  ClientError,
  hasCode,
  isDenial,
  isPassing,
  OutcomeUnknown,
  outOfTime,
  TasksNotAdded,
} from '../errors.js';
import { jsonIn } from '../json-answers.js';
import { type Parameters, queryOf, randomId } from '../query.js';
import { type AskedTtl, askedTtl, optionalLifetime, wantsExact } from '../ttls.js';
import type { Added, AddManyOptions, AddOptions, FailedAdd, NewTask } from '../types.js';
import { checkSize, encode } from './content.js';
import { notSentAfter } from './ordered-repeats.js';
import { type ListedCall, type QueueContext, queueRequest } from './requests.js';

/** The nodes' limit. */
export const MAX_ATTEMPTS = 1000;

/** How many adds a client sends to a queue at once. A larger burst can time out on slow nodes, and repeats add load. */
export const MAX_ADDS = 64;

/** The options that the tasks of a list can share. */
export const TASK_OPTIONS: readonly string[] = ['ttl', 'exactTtl', 'delay', 'maxAttempts', 'resultTtl', 'timeLimit'];
const TASK_FIELDS = ['value', 'id', ...TASK_OPTIONS];

/** A queue's checked options. The times are in seconds. */
export interface TaskDefaults {
  readonly ttl: number | undefined;
  readonly resultTtl: number | undefined;
  readonly timeLimit: number | undefined;
  readonly exactTtl: boolean;
  readonly maxAttempts: number | undefined;
}

interface AddedJson extends Pick<Added, 'id' | 'added' | 'ttl'> {
  readonly result_ttl?: number;
  readonly time_limit?: number;
}

/** An `add` that is checked and encoded. */
interface Prepared extends ListedCall {
  readonly id: string;
  readonly asked: Parameters & Readonly<Record<'ttl' | 'result_ttl' | 'time_limit', AskedTtl>>;
}

/** Adds tasks to one queue. */
export class Adds {
  readonly #context: QueueContext;
  readonly #queue: string;
  readonly #defaults: TaskDefaults;

  constructor(context: QueueContext, queue: string, defaults: TaskDefaults) {
    this.#context = context;
    this.#queue = queue;
    this.#defaults = defaults;
  }

  async one(value: unknown, options: AddOptions): Promise<Added> {
    const task = await this.#prepare(value, options);
    const send = (): Promise<ClientAnswer> => this.#context.batches.ask('ADD_MANY', this.#queue, task);
    return this.#resultOf(task, await this.#inTurn(options.signal, send));
  }

  /** Sends one request at a time, so that the tasks keep their order. */
  async many(tasks: Iterable<NewTask>, options: AddManyOptions): Promise<Added[]> {
    const list = listOf(tasks);
    const results = new Array<Added | FailedAdd>(list.length);
    /** The next tasks, and their positions in the list. */
    const ready: (readonly [Prepared, number])[] = [];
    let outage: ClientError | undefined;
    for (let at = 0; at < list.length || ready.length > 0; ) {
      options.signal?.throwIfAborted();
      for (; at < list.length && ready.length < MAX_TASKS_PER_REQUEST; at++) {
        const task = list[at] as NewTask;
        try {
          if (outage !== undefined) throw outage;
          ready.push([await this.#prepare(task.value, merged(options, task)), at]);
        } catch (error) {
          results[at] = failed(task.id, error);
        }
      }
      const sent = await this.#sendSome(
        ready.map(([task]) => task),
        options.signal,
        outage,
      );
      for (const [index, [, place]] of ready.splice(0, sent.length).entries()) results[place] = sent[index] as Added;
      outage ??= outageIn(sent);
    }
    options.signal?.throwIfAborted();
    return allAdded(this.#queue, results);
  }

  /** Returns the results of the first tasks, and at least of one if there is any. */
  async #sendSome(
    tasks: readonly Prepared[],
    signal: AbortSignal | undefined,
    outage: ClientError | undefined,
  ): Promise<readonly (Added | FailedAdd)[]> {
    if (outage !== undefined || tasks.length === 0) return tasks.map(({ asked }) => failed(asked['id'], outage));
    const send = (): Promise<PromiseSettledResult<ClientAnswer>[]> =>
      Promise.allSettled(this.#context.batches.askSome('ADD_MANY', this.#queue, tasks));
    const answers = await this.#inTurn(signal, send).catch((reason) => [{ status: 'rejected', reason } as const]);
    return answers.map((answer, at) => {
      const task = tasks[at] as Prepared;
      try {
        return answer.status === 'fulfilled' ? this.#resultOf(task, answer.value) : failed(task.id, answer.reason);
      } catch (error) {
        return failed(task.id, error);
      }
    });
  }

  async #prepare(value: unknown, options: AddOptions): Promise<Prepared> {
    const defaults = this.#defaults;
    const { delay, signal } = options;
    const ttlOf = (name: 'ttl' | 'resultTtl' | 'timeLimit'): AskedTtl =>
      askedTtl(name, optionalLifetime(name, options[name]) ?? defaults[name], wantsExact(options, defaults.exactTtl));
    const asked = {
      request_id: randomId(),
      id: options.id === undefined ? undefined : taskId(options.id),
      ttl: ttlOf('ttl'),
      result_ttl: ttlOf('resultTtl'),
      time_limit: ttlOf('timeLimit'),
      delay: delayText('delay', delay),
      max_attempts: wholeNumber('maxAttempts', options.maxAttempts, 1, MAX_ATTEMPTS) ?? defaults.maxAttempts,
    };
    const id = asked.id ?? asked.request_id;
    const body = checkSize(
      'task',
      await encode({ cipher: this.#context.cipher, queue: this.#queue, id }, 'task', value),
    );
    const head = queueRequest('ADD', this.#queue, () => queryOf(asked), signal);
    const request = Object.assign(head, { body, hasGeneratedId: asked.id === undefined });
    return { id, asked, request, parameters: () => asked };
  }

  #resultOf({ asked }: Prepared, answer: ClientAnswer): Added {
    const { ttlWarnings } = this.#context;
    const { id, added, ttl, result_ttl: resultTtl, time_limit: timeLimit } = jsonIn<AddedJson>(answer, 'added');
    const name = `${this.#queue}/${id}`;
    if (added) ttlWarnings.check('task', name, asked.ttl, ttl);
    if (added && resultTtl) ttlWarnings.check('result', name, asked.result_ttl, resultTtl);
    if (added && timeLimit) ttlWarnings.check('attempt', name, asked.time_limit, timeLimit);
    return { id, added, ttl, ...(resultTtl && { resultTtl }), ...(timeLimit && { timeLimit }) };
  }

  #inTurn<T>(signal: AbortSignal | undefined, send: () => Promise<T>): Promise<T> {
    const { nodes, adds } = this.#context;
    const queue = this.#queue;
    const timedOut = (): Error =>
      outOfTime(`did not add a task to '${queue}': this client's earlier adds did not succeed in time`);
    return adds.run(queue, { signal, timeoutMs: nodes.timeoutMs, timedOut }, send);
  }
}

/** Checks the form of every task before any is sent. */
function listOf(tasks: Iterable<NewTask>): readonly NewTask[] {
  const form = "addMany needs a list of tasks, such as [{ value: 'cat.png' }]";
  if (typeof tasks !== 'object' || tasks === null || !(Symbol.iterator in tasks)) throw new BadUsage(form);
  const list = [...tasks];
  for (const task of list) {
    if (typeof task !== 'object' || task === null || !('value' in task)) throw new BadUsage(form);
    checkOptions('a task of addMany', task, TASK_FIELDS);
  }
  return list;
}

/** An option that is `undefined` in the task keeps the list's value. */
function merged(options: AddManyOptions, task: NewTask): AddOptions {
  const all: Record<string, unknown> = { ...options };
  for (const [name, value] of Object.entries(task)) if (value !== undefined) all[name] = value;
  return all;
}

function allAdded(queue: string, results: (Added | FailedAdd)[]): Added[] {
  const failures = results.filter(({ error }) => error !== undefined);
  const cause = failures[0]?.error;
  if (cause === undefined) return results as Added[];
  const verb = failures.some(({ added }) => added === undefined) ? 'may not have been' : 'were not';
  const message = `${failures.length} of ${results.length} tasks ${verb} added to '${queue}': ${reasonIn(cause)}`;
  throw new TasksNotAdded(message, results, { cause });
}

function failed(id: unknown, error: unknown): FailedAdd {
  const added = error instanceof OutcomeUnknown || hasCode(error, 'bad_response') ? undefined : false;
  return { id: typeof id === 'string' ? id : undefined, added, error: error as Error };
}

/** If a whole request has failed for a reason that isn't the tasks' own, the next one would only take as long to fail. */
function outageIn(results: readonly (Added | FailedAdd)[]): ClientError | undefined {
  const errors = results.map(({ error }) => error);
  const [first] = errors;
  if (!(first instanceof ClientError) || !errors.every((error) => isPassing(error) || isDenial(error)))
    return undefined;
  return notSentAfter(first);
}
