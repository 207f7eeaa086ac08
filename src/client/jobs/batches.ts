import { sizeOf } from '../arguments.js';
import type { NodeRequest } from '../connection/node-request.js';
import type { Nodes } from '../connection/nodes.js';
import { canShareWork } from '../connection/platform.js';
import { mayHaveChanged } from '../doubt.js';
import type { ClientAnswer } from '../entry.js';
import { isInterruption, OutcomeUnknown, Refused } from '../errors.js';
import { MAX_TASKS_PER_REQUEST } from '../http-api.js';
import { inlineJson, jsonIn } from '../json-answers.js';
import { type Stopwatch, unlessAborted } from '../time.js';
import { MAX_TASK_BYTES } from './content.js';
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

interface Waiting extends ListedCall {
  readonly settle: (answer: Promise<ClientAnswer>) => void;
}

/** Continues the call at a position in a list. */
type Continuation = (request: NodeRequest, at: number) => ClientAnswer | Promise<ClientAnswer>;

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
    if (!canShareWork()) return this.#askAlone(call);
    const name = `${operation} ${queue}`;
    const waiting = this.#waiting.get(name) ?? [];
    if (waiting.length === 0) {
      this.#waiting.set(name, waiting);
      void Promise.resolve().then(() => {
        this.#waiting.delete(name);
        for (let at = 0; at < waiting.length; ) {
          const some = waiting.slice(at, at + MAX_TASKS_PER_REQUEST);
          for (const answer of this.askSome(operation, queue, some, false)) waiting[at++]?.settle(answer);
        }
      });
    }
    const { request, first, parameters } = call;
    return new Promise((settle) => waiting.push({ request, first, parameters, settle }));
  }

  askSome(
    operation: ListOperation,
    queue: string,
    calls: readonly ListedCall[],
    isOrdered = true,
  ): readonly Promise<ClientAnswer>[] {
    if (calls.length === 1) return calls.map((call) => this.#askAlone(call));
    const tasks: string[] = [];
    let bytes = 0;
    for (const { request, parameters } of calls) {
      const value = inlineJson(request.body ?? '');
      bytes += sizeOf(value, 0);
      if (bytes > MAX_LIST_BYTES || request.signal?.aborted) break;
      const others = JSON.stringify(parameters(this.#nodes.urls[0] as string));
      bytes += sizeOf(others, 0) + 2;
      tasks.push(`{${value},${others.slice(1)}`);
    }
    if (tasks.length === 0) return calls.slice(0, 1).map((call) => this.#askAlone(call));
    const sent = this.#send(operation, queue, tasks);
    let before: Promise<unknown> = sent;
    return calls.slice(0, tasks.length).map(({ request }, at) => {
      const start = (): Promise<ClientAnswer> => sent.then((goOn) => goOn(request, at));
      const answer = isOrdered ? before.then(start, start) : start();
      // After a failure the rest start together, or each would wait for a timeout of its own.
      if (isOrdered && at + 1 < tasks.length) before = before.then(() => answer);
      return request.signal === undefined ? answer : unlessAborted(answer, request.signal);
    });
  }

  #askAlone({ request, first }: ListedCall): Promise<ClientAnswer> {
    return this.#nodes.ask(first?.() ?? request);
  }

  /** Never rejects. */
  async #send(operation: ListOperation, queue: string, tasks: readonly string[]): Promise<Continuation> {
    const nodes = this.#nodes;
    const [age, endMs] = [nodes.deadlines.stopwatch(), performance.now() + nodes.timeoutMs];
    const list = (query: string): NodeRequest =>
      Object.assign(queueRequest(operation, queue, query, undefined), { body, isOnce: true });
    const body = `{"tasks":[${tasks.join()}]}`;
    let answer: ClientAnswer | undefined;
    try {
      answer = await nodes.ask(operation === 'ADD_MANY' ? { ...list('first=true'), retry: list('') } : list(''));
      const { results } = jsonIn<{ readonly results: readonly Result[] }>(answer, 'results');
      return this.#afterResults(answer, results, age, endMs);
    } catch (error) {
      // A success without results doesn't say what became of the tasks.
      if (answer !== undefined) return this.#afterResults(answer, [], age, endMs);
      if (error instanceof OutcomeUnknown)
        return (request) => nodes.ask({ ...request, earlier: { cause: error.cause as Error, age } });
      if (isProxyRefusal(error)) return () => Promise.reject(withPath(error, list('').path));
      const timeoutMs = endMs - performance.now();
      if (timeoutMs <= 0 || isInterruption(error)) return () => Promise.reject(error);
      return (request) => nodes.ask({ ...request, timeoutMs });
    }
  }

  #afterResults(answer: ClientAnswer, results: readonly Result[], age: Stopwatch, endMs: number): Continuation {
    const [{ isCutOff, facts, bytes, waitOut }, timeoutMs] = [answer, Math.max(1, endMs - performance.now())];
    return (request, at) => {
      const json = results[at];
      const { status = 504, code, error = 'the node gave no result for it' } = json ?? {};
      if (ANSWERED.includes(status)) return { status, code, isCutOff, facts, bytes, json };
      if (mayHaveChanged({ status, code }))
        return this.#nodes.ask({ ...request, earlier: { cause: new Error(error), age, waitOut } });
      return this.#nodes.ask({ ...request, timeoutMs });
    };
  }
}

function isProxyRefusal(error: unknown): error is Refused {
  return error instanceof Refused && !error.isFromNode && PROXY_REFUSALS.includes(error.status);
}

function withPath({ message, status, code }: Refused, path: string): Refused {
  return Object.assign(new Refused(`${message}; a proxy must pass on POST ${path}`, status, code), {
    isFromNode: false,
  });
}
