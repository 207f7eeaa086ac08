import { MAX_TASKS_PER_REQUEST } from '../../contract/http-api.js';
import { sizeOf } from '../arguments.js';
import type { JobRequest } from '../connection/node-request.js';
import type { Nodes } from '../connection/nodes.js';
import { canShareWork } from '../connection/platform.js';
import { mayHaveChanged } from '../doubt.js';
import type { ClientAnswer } from '../entry.js';
import { errorOfNodeAnswer, isInterruption, OutcomeUnknown, Refused } from '../errors.js';
import { inlineJson, jsonIn } from '../json-answers.js';
import { onAbort, type Stopwatch } from '../time.js';
import { MAX_TASK_BYTES } from './content.js';
import { OrderedRepeats } from './ordered-repeats.js';
import { type ListedCall, type ListOperation, type Lists, queueRequest } from './requests.js';

/** Leaves room for the last task's parameters. */
const MAX_LIST_BYTES = MAX_TASK_BYTES - 2048;
/** The statuses that are final for a task. */
const ANSWERED: readonly number[] = [200, 201, 409];
/** What a proxy may answer if it doesn't know the path of a list. */
const PROXY_REFUSALS: readonly number[] = [400, 403, 404, 405];

interface Result {
  readonly status: number;
  readonly code?: string;
  readonly error?: string;
}

interface Waiting {
  readonly call: ListedCall;
  readonly resolve: (answer: ClientAnswer | Promise<ClientAnswer>) => void;
  readonly reject: (reason: unknown) => void;
}

interface SentList {
  readonly age: Stopwatch;
  /** When its timeout ends, on the monotonic clock. */
  readonly endMs: number;
  readonly repeats: Nodes | OrderedRepeats;
}

/** Continues the call at a position in a list. */
type Continuation = (request: JobRequest, at: number) => ClientAnswer | Promise<ClientAnswer>;

/**
 * Sends many adds, or many finished tasks, in one request. That request never takes effect twice. Each call that it
 * doesn't settle goes on alone, so it keeps its own retries, error and signal.
 */
export class Batches implements Lists {
  readonly #nodes: Nodes;
  /** By operation and queue. Emptied at the end of the tick. */
  readonly #waiting = new Map<string, Waiting[]>();

  constructor(nodes: Nodes) {
    this.#nodes = nodes;
  }

  ask(operation: ListOperation, queue: string, call: ListedCall): Promise<ClientAnswer> {
    if (!canShareWork()) return this.#nodes.ask(call.request);
    const name = `${operation} ${queue}`;
    const waiting = this.#waiting.get(name) ?? [];
    if (waiting.length === 0) {
      this.#waiting.set(name, waiting);
      void Promise.resolve().then(() => {
        this.#waiting.delete(name);
        for (let at = 0; at < waiting.length; ) {
          const some = waiting.slice(at, at + MAX_TASKS_PER_REQUEST);
          const tasks = this.#tasksOf(some.map((each) => each.call));
          if (tasks.length === 0) some[0]?.resolve(this.#nodes.ask(some[0].call.request));
          else void this.#settle(some.slice(0, tasks.length), this.#send(operation, queue, tasks, this.#nodes));
          at += Math.max(1, tasks.length);
        }
      });
    }
    return join(waiting, call);
  }

  askSome(operation: ListOperation, queue: string, calls: readonly ListedCall[]): readonly Promise<ClientAnswer>[] {
    const tasks = this.#tasksOf(calls);
    if (tasks.length === 0) return calls.slice(0, 1).map(({ request }) => this.#nodes.ask(request));
    const waiting: Waiting[] = [];
    const answers = calls.slice(0, tasks.length).map((call) => join(waiting, call));
    void this.#settle(waiting, this.#send(operation, queue, tasks, new OrderedRepeats(this.#nodes)));
    return answers;
  }

  /** Encodes the first calls that fit into one request. Returns none if the first call must go alone. */
  #tasksOf(calls: readonly ListedCall[]): readonly string[] {
    if (calls.length === 1) return [];
    const url = this.#nodes.urls[0] as string;
    const tasks: string[] = [];
    let bytes = 0;
    for (const { request, parameters } of calls) {
      const value = inlineJson(request.body ?? '');
      bytes += sizeOf(value, 0);
      if (bytes > MAX_LIST_BYTES || request.signal?.aborted) break;
      const others = JSON.stringify(parameters(url));
      bytes += sizeOf(others, 0) + 2;
      tasks.push(`{${value},${others.slice(1)}`);
    }
    return tasks;
  }

  /** Never rejects. The calls share this wait, because promises for each of them would cost more than the request. */
  async #settle(waiting: readonly Waiting[], sent: Promise<Continuation>): Promise<void> {
    const forgets = waiting.map(({ call: { request }, reject }) =>
      onAbort(request.signal, () => reject(request.signal?.reason)),
    );
    const goOn = await sent;
    for (const forget of forgets) forget();
    for (const [at, { call, resolve, reject }] of waiting.entries()) {
      const { signal } = call.request;
      if (signal?.aborted) reject(signal.reason);
      else resolve(goOn(call.request, at));
    }
  }

  /** Never rejects. */
  async #send(
    operation: ListOperation,
    queue: string,
    tasks: readonly string[],
    repeats: Nodes | OrderedRepeats,
  ): Promise<Continuation> {
    const nodes = this.#nodes;
    const age = nodes.deadlines.stopwatch();
    const endMs = performance.now() + nodes.timeoutMs;
    const body = `{"tasks":[${tasks.join()}]}`;
    const list = Object.assign(queueRequest(operation, queue, '', undefined), { body, isList: true });
    let answer: ClientAnswer | undefined;
    try {
      answer = await nodes.ask(list);
      const { results } = jsonIn<{ readonly results: readonly Result[] }>(answer, 'results');
      return this.#afterResults(answer, results, { age, endMs, repeats });
    } catch (error) {
      // A success without results doesn't say what became of the tasks.
      if (answer !== undefined) return this.#afterResults(answer, [], { age, endMs, repeats });
      if (error instanceof OutcomeUnknown)
        return (request) => repeats.ask({ ...request, earlier: { cause: error.cause as Error, age } });
      if (isProxyRefusal(error)) return () => Promise.reject(withPath(error, list.path));
      const timeoutMs = endMs - performance.now();
      if (timeoutMs <= 0 || isInterruption(error)) return () => Promise.reject(error);
      return (request) => repeats.ask({ ...request, timeoutMs });
    }
  }

  #afterResults(answer: ClientAnswer, results: readonly Result[], { age, endMs, repeats }: SentList): Continuation {
    const { isCutOff, facts, bytes, waitOut } = answer;
    const timeoutMs = Math.max(1, endMs - performance.now());
    const lastAdded = results.findLastIndex((result) => result?.status === 201);
    return (request, at) => {
      const json = results[at];
      const { status = 504, code, error = 'the node gave no result for it' } = json ?? {};
      if (ANSWERED.includes(status)) return { status, code, isCutOff, facts, bytes, json };
      if (mayHaveChanged({ status, code }))
        return repeats.ask({ ...request, earlier: { cause: new Error(error), age, waitOut } });
      // A full node may have had room for a later task. A repeat would add this task behind it.
      if (status === 507 && at < lastAdded && repeats instanceof OrderedRepeats)
        return Promise.reject(errorOfNodeAnswer('the node', status, code, new TextEncoder().encode(error), 0));
      return repeats.ask({ ...request, timeoutMs });
    };
  }
}

function join(waiting: Waiting[], call: ListedCall): Promise<ClientAnswer> {
  return new Promise((resolve, reject) => waiting.push({ call, resolve, reject }));
}

function isProxyRefusal(error: unknown): error is Refused {
  return error instanceof Refused && !error.isFromNode && PROXY_REFUSALS.includes(error.status);
}

function withPath({ message, status, code }: Refused, path: string): Refused {
  return Object.assign(new Refused(`${message}; a proxy must pass on POST ${path}`, status, code), {
    isFromNode: false,
  });
}
