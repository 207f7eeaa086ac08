import { Lease } from '../calls/lease.js';
import { inDoubt } from '../doubt.js';
import type { ClientAnswer } from '../entry.js';
import { Busy, OutcomeUnknown, outOfTime } from '../errors.js';
import { jsonIn } from '../json-answers.js';
import { whileMajority } from '../overrun.js';
import { type Parameters, queryOf, randomId } from '../query.js';
import { randomHex } from '../secrets.js';
import { TimeUp, unlessAborted, within } from '../time.js';
import { type AskedTtl, secondsIn } from '../ttls.js';
import type { TaskContent } from '../types.js';
import { AGAIN, Wait } from '../waiting.js';
import { contentOf, type TaskJson } from './content.js';
import { type QueueContext, queueProbe, queueRequest } from './requests.js';

/** How many of a client's takes wait on the node, for each queue. The others wait in the client, which costs nothing. */
export const MAX_POLLS = 32;

/** How long each try to release a task may take. */
const RELEASE_MS = 3000;

/** The lease that nodes grant by default. */
const DEFAULT_LEASE_S = 30;

/** A take fails once this many tasks have arrived after the end of their lease. Each may cost an attempt. */
const MAX_LATE = 2;

interface TakenJson extends TaskJson {
  readonly fence: number;
  readonly lease: number;
  readonly max_attempts: number;
  readonly waited_ms: number;
  readonly result_ttl?: number;
  readonly time_limit?: number;
}

interface TakeJson {
  readonly task: TakenJson | null;
  /** Without a task, this means that a task is waiting all the same. The take must ask again at once. */
  readonly more?: boolean;
}

/** A task with a lease that nothing renews yet. */
export interface Taken {
  readonly content: TaskContent;
  readonly fence: number;
  readonly maxAttempts: number;
  readonly leaseId: string;
  /** The length of the lease that the node granted. */
  readonly seconds: number;
  readonly lease: Lease;
  /** In seconds. Set only if the producer wants a result. */
  readonly resultTtl: number | undefined;
  /** In seconds. */
  readonly timeLimit: number | undefined;
  /** Whether further tasks were waiting. */
  readonly hasMore: boolean;
}

export interface TakeTerms {
  readonly queue: string;
  /** May be `Infinity`. */
  readonly waitMs: number;
  readonly lease: AskedTtl;
  readonly signal: AbortSignal;
  /** `work` names its process in the lease id. It also reports errors instead of waiting them out. */
  readonly isForWork?: boolean;
  /** The name of the agent that the task is for. Empty if the agent has none. */
  readonly agent?: string | undefined;
}

/** Created lazily, because Workers allow no random numbers while a module loads. */
let workerId: string | undefined;

/** Tells the nodes which tasks would die together, so that they can separate them after a crash. */
function workerLeaseId(): string {
  workerId ??= randomHex(8);
  return `${workerId}--${randomId()}`;
}

function doubtAbout(queue: string): string {
  return `'take' on the queue '${queue}' may or may not have been applied`;
}

/** Whether `whileMajority` has ended the take. */
function lacksMajority(signal: AbortSignal): boolean {
  return signal.reason instanceof OutcomeUnknown;
}

export function takeTask(context: QueueContext, terms: TakeTerms): Promise<Taken | undefined> {
  const probe = queueProbe(terms.queue);
  const overrun = { ...terms, probe, doubt: doubtAbout(terms.queue) };
  return whileMajority(context.nodes, overrun, (signal) => new Take(context, { ...terms, signal }).run());
}

/** One call of `take`. All its requests have the same lease id, so repeating one never takes a second task. */
export class Take {
  readonly #context: QueueContext;
  readonly #terms: TakeTerms;
  readonly #endMs: number;
  readonly #leaseId: string;
  /** The node that got the latest request. */
  #url: string | undefined;
  /** Starts with the latest request. */
  #lease: Lease | undefined;
  #late = 0;
  /** Whether a request may have leased a task without telling us. */
  #isInDoubt = false;
  #hasMore = false;
  /** Whether a `done` has asked for this take's task, and what it got if that is known. */
  #isInDone = false;
  #isReleased = false;
  #brought: TakenJson | null | undefined;

  constructor(context: QueueContext, terms: TakeTerms) {
    this.#context = context;
    this.#terms = terms;
    this.#leaseId = terms.isForWork ? workerLeaseId() : randomId();
    this.#endMs = performance.now() + terms.waitMs;
  }

  /** Returns what a `done` adds to its parameters to take the task. Its repeats add nothing, and `run` asks instead. */
  parametersForDone(url: string): Parameters {
    if (this.#isInDone || this.#terms.signal.aborted) return {};
    this.#isInDone = true;
    this.#sendingTo(url);
    return { next: this.#leaseId, lease: this.#terms.lease, worker: this.#context.worker };
  }

  readDone(answer: ClientAnswer): void {
    if (answer.status !== 200) return;
    const { task, more = false } = jsonIn<Partial<TakeJson> & { readonly done: true }>(answer, 'done');
    this.#brought = task;
    this.#hasMore = more;
  }

  #sendingTo(url: string): void {
    this.#url = url;
    this.#lease = new Lease();
  }

  async run(): Promise<Taken | undefined> {
    const { nodes, polls } = this.#context;
    const { queue, waitMs, signal, isForWork } = this.#terms;
    // If the wait ends without a slot, the take asks once, because only a node knows that nothing came.
    const hasSlot = waitMs > 0 && (polls.take(queue) ?? (await polls.waitAtMost(queue, waitMs, signal))) !== undefined;
    try {
      const wait = new Wait(nodes, { endMs: this.#endMs, signal, throwsAll: isForWork });
      const taken = await wait.run<Taken | Busy>((untilMs) => this.#poll(untilMs));
      if (taken instanceof Busy) throw taken;
      return taken;
    } catch (error) {
      await this.#cleanUp();
      const isCancelled = signal.aborted && !lacksMajority(signal);
      throw this.#isInDoubt && !isCancelled ? inDoubt(doubtAbout(queue), error) : error;
    } finally {
      if (hasSlot) polls.release(queue);
    }
  }

  /** Gives back any task that a failed take got. */
  async #cleanUp(): Promise<void> {
    const { nodes, calls } = this.#context;
    const { signal, lease, isForWork } = this.#terms;
    const mayHaveTask = lacksMajority(signal) || this.#isInDoubt || this.#late > 0 || this.#isInDone;
    if (!mayHaveTask && !signal.aborted) return;
    const leaseMs = 1000 * (secondsIn(lease) ?? DEFAULT_LEASE_S);
    const releasing = isForWork
      ? calls.cleanUp(signal.aborted ? leaseMs : 0, () => this.#releaseAfterStop())
      : calls.cleanUp(mayHaveTask ? nodes.timeoutMs + leaseMs : 0, () => this.release());
    // Release before rejecting, because the program may exit as soon as the call rejects. That needs a majority.
    await unlessAborted(releasing, signal).catch(() => (lacksMajority(signal) ? undefined : releasing));
  }

  /** Only a stall is worth waiting out. An idle worker that stops together with its node must not wait for that node. */
  async #releaseAfterStop(): Promise<unknown> {
    const { nodes, grace } = this.#context;
    const result = await this.#sendRelease(grace?.signal.aborted ? undefined : grace?.signal);
    const isStall = result instanceof TimeUp || result instanceof OutcomeUnknown;
    return isStall && nodes.hasAnswered ? result : undefined;
  }

  /** Returns `Busy` instead of throwing it, so that `Wait` doesn't retry. */
  async #poll(untilMs: number | undefined): Promise<Taken | Busy | typeof AGAIN | undefined> {
    const task = this.#brought === undefined ? await this.#ask(untilMs) : this.#brought;
    this.#brought = undefined;
    if (task !== null) return this.#accept(task, this.#lease as Lease);
    return this.#hasMore ? AGAIN : undefined;
  }

  async #ask(untilMs: number | undefined): Promise<TakenJson | null> {
    const { nodes, worker } = this.#context;
    const { queue, lease, signal, agent, isForWork } = this.#terms;
    const name = (agent ?? worker) || undefined;
    const query = (url: string, waitMs: number): string => {
      this.#sendingTo(url);
      return queryOf({ wait: `${waitMs}ms`, lease, lease_id: this.#leaseId, worker: name });
    };
    const isOptional = this.#terms.waitMs > 0 && !isForWork;
    const request = { ...queueRequest('TAKE', queue, query, signal), untilMs, isOptional };
    const answer = await nodes.ask(request).catch((error: unknown) => {
      this.#isInDoubt ||= error instanceof OutcomeUnknown;
      throw error;
    });
    const { task, more = false } = jsonIn<TakeJson>(answer, 'task');
    this.#isInDoubt = false;
    this.#hasMore = more;
    return task;
  }

  /** If the lease has already run out, asking again renews it, or gets another task. */
  async #accept(task: TakenJson, lease: Lease): Promise<Taken | Busy | typeof AGAIN> {
    const { queue, signal } = this.#terms;
    const { fence, lease: seconds } = task;
    const hasMore = this.#hasMore;
    const content = await contentOf(this.#context.cipher, queue, task);
    signal.throwIfAborted();
    const { max_attempts: maxAttempts, result_ttl: resultTtl, time_limit: timeLimit } = task;
    // A time limit shortens the lease, which is no cause for a warning.
    if (timeLimit === undefined || seconds < timeLimit)
      this.#context.ttlWarnings.check('lease', `${queue}/${task.id}`, this.#terms.lease, seconds);
    lease.startLater(task.waited_ms);
    if (lease.age() < seconds * 1000)
      return { content, fence, maxAttempts, resultTtl, timeLimit, leaseId: this.#leaseId, seconds, lease, hasMore };
    if (++this.#late < MAX_LATE) return AGAIN;
    const message = `the ${seconds} s lease on a task of '${queue}' ran out before the task arrived; use a longer lease`;
    return outOfTime(message);
  }

  /** A released take must not run again, because a late copy of the release would end its new lease. */
  get isReleased(): boolean {
    return this.#isReleased;
  }

  /** Puts back any task that this take got. If that fails, resolves with the error, and the lease runs out instead. */
  release(): Promise<unknown> {
    return this.#sendRelease(this.#context.grace?.signal);
  }

  async #sendRelease(stop: AbortSignal | undefined): Promise<unknown> {
    this.#isReleased = true;
    if (this.#url === undefined) return undefined;
    const { nodes } = this.#context;
    // Any node can return the task, but only the node that has the take can end its wait.
    const urls = [...new Set([this.#url, ...nodes.urls])];
    const query = queryOf({ lease_id: this.#leaseId });
    return within(RELEASE_MS, stop, (signal) =>
      nodes.ask(queueRequest('RELEASE', this.#terms.queue, query, signal), urls),
    ).catch((error: unknown) => error);
  }
}
