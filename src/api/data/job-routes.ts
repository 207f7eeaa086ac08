import type { ServerResponse } from 'node:http';
import { RESERVED_PREFIX } from '../../basics/reserved-keys.js';
import type { Scope } from '../../config/scope.js';
import type { RefusalCode } from '../../contract/error-codes.js';
import { whyNotServing } from '../../gossip/state/node-state.js';
import { inLists } from '../../jobs/call-lists.js';
import { type CallOf, type JobOutcome, LATE, MAX_TASK_BYTES } from '../../jobs/calls.js';
import type { TaskName } from '../../jobs/tasks/task.js';
import type { Waiting } from '../../jobs/waiting/outcomes.js';
import type { Taken } from '../../jobs/waiting/takes.js';
import { type Attempt, parseAttempt } from '../../network/http/attempts.js';
import { LOCK_TEXT } from '../../network/http/conditions.js';
import { onceGone } from '../../network/http/connections.js';
import { DEADLINE_FIELD, isMissed, timeHeaders } from '../../network/http/deadlines.js';
import { TTL_FIELD } from '../../network/http/plain-requests.js';
import { codeHeader, JSON_TYPE, markCutOff, type Reply, textReply } from '../../network/http/replies.js';
import { countMalformed } from '../../network/http/request-target.js';
import type { Metrics } from '../../ports/ports.js';
import { awakeMs } from '../../runtime/real-time.js';
import { accept } from '../../runtime/text.js';
import { type RequestId, readRequestId } from '../../wire/request-id.js';
import { countAsWait } from '../calls/call-counts.js';
import { failure, type JobAnswer, refusal } from '../calls/job-answers.js';
import type { JobContext, JobRoute, SingleRoute } from '../calls/job-calls.js';
import { type Arguments, parseArguments } from '../calls/job-parameters.js';
import { runMany } from '../calls/many-tasks.js';
import { QUEUE_PREFIX } from '../calls/paths.js';
import { idInList } from '../calls/queue-ids.js';
import { valid } from '../calls/refusals.js';
import { requestIdOf } from '../calls/repeats.js';
import type { RouteRequest } from '../calls/route-request.js';
import { type Checked, readTtl } from '../calls/ttls.js';
import type { Core } from '../parts/core.js';
import type { RouteParts } from './route-parts.js';

/** A call on a counter or a queue, from HTTP or a session. */
export interface JobRequest extends Partial<Attempt> {
  /** The counter's key or the queue's name, unless it is in the query. */
  readonly subject: string | undefined;
  readonly scope: Scope;
  readonly query: string;
  readonly ttlHeader?: string;

  /** `undefined` if the body was too large to read. */
  readonly data: Uint8Array | undefined;
  /** The client's address. */
  readonly address: string;
  /** Registers a callback to run when the client disconnects. */
  onGone(end: () => void): void;
  /** Set by `answer` if the call has waited for a task, a result or a turn. */
  hasWaited?: boolean;
}

/** What a request, or one task in its list, gives to a call. */
interface CallInput {
  readonly args: Partial<Arguments>;
  readonly data: Uint8Array | undefined;
  readonly requestId: RequestId | undefined;
  readonly run: JobContext['run'];
}

const NO_BODY = 'This call takes no body: pass its parameters in the query string';

/** Serves `JOB_CALLS`. `handle` reads an HTTP request, and sessions use `answer` directly. */
export class JobRoutes {
  readonly #parts: RouteParts;
  readonly #core: Core;
  readonly #malformed;

  constructor(metrics: Metrics, parts: RouteParts) {
    this.#parts = parts;
    this.#core = parts.core;
    this.#malformed = countMalformed(metrics);
  }

  async handle(call: JobRoute, incoming: RouteRequest): Promise<Reply> {
    const { req, res, query, scope } = incoming;
    const data = await incoming.bodyIfItFits();
    const attempt = valid(parseAttempt(req.headers[DEADLINE_FIELD], requestIdOf(req.headers, query)));
    const request: JobRequest = {
      subject: call.path.startsWith(QUEUE_PREFIX) ? incoming.subject : undefined,
      scope,
      query,
      ttlHeader: String(req.headers[TTL_FIELD] ?? ''),
      ...attempt,
      data,
      address: this.#parts.admission.addressOf(req),
      onGone: (end) => onceGone(res, end),
    };
    const answer = await this.answer(call, request);
    if (request.hasWaited) {
      countAsWait(res);
      this.#parts.memberList.tell(req, res);
    }
    return this.#replyWith(res, request, answer);
  }

  #replyWith(res: ServerResponse, { deadline }: JobRequest, answer: JobAnswer): Reply {
    const { status, code, body, isJson, retryAfter } = answer;
    const headers = retryAfter === undefined ? [] : ['Retry-After', String(retryAfter)];
    if (code !== undefined) headers.push(...codeHeader(code));
    if (deadline !== undefined) headers.push(...timeHeaders(this.#core));
    markCutOff(res, this.#core.tree.sendsClientsAway);
    if (isJson) return { status, headers: [...JSON_TYPE, ...headers], body: Buffer.from(body) };
    return textReply(status, body, headers);
  }

  async answer(call: JobRoute, request: JobRequest): Promise<JobAnswer> {
    const { subject, scope, query, ttlHeader = '' } = request;
    const data = request.data && request.data.byteLength <= MAX_TASK_BYTES ? request.data : undefined;
    const args = parseArguments(call, subject, query);
    if (!args.ok) return this.#invalid(args.detail);
    if (data?.byteLength !== 0 && !call.takesData) return this.#invalid(NO_BODY);
    const outside = scope.whyOutside(call, nameIn(call, args.value));
    if (outside !== undefined) return refusal('out_of_scope', outside);
    const ttl = this.#ttlOf(call, args.value, ttlHeader);
    if (!ttl.ok) return this.#invalid(ttl.detail, ttl.code);
    if (call.isChange && isMissed(request.deadline, this.#core.clock)) return failure(LATE);
    this.#parts.writes.begin();
    try {
      return await this.#start(call, args.value, data, ttl.value, request);
    } finally {
      this.#parts.writes.end();
    }
  }

  async #start(
    call: JobRoute,
    args: Partial<Arguments>,
    data: Uint8Array | undefined,
    ttlSeconds: number,
    request: JobRequest,
  ): Promise<JobAnswer> {
    const requestId = request.requestId ?? readRequestId(args.request);
    const input = { args, data, requestId, run: this.#runnerOf(request, call.each !== undefined || 'next' in args) };
    if (call.each !== undefined) return this.#runMany(call.each, input, request);
    const answer = await this.#run(call, input, ttlSeconds, request);
    const isLock = answer.code === 'not_a_number' && this.#core.cluster.calls.storesLock(args.key ?? '');
    return isLock ? refusal('key_is_lock', LOCK_TEXT) : answer;
  }

  #invalid(detail = 'Invalid request', code: RefusalCode = 'invalid_request'): JobAnswer {
    this.#malformed.inc();
    return refusal(code, detail);
  }

  /** Each task also counts as a call of its own, so that the metrics don't depend on how clients group their calls. */
  #runMany(each: SingleRoute, { args, data, requestId, run }: CallInput, request: JobRequest): Promise<JobAnswer> {
    const startedMs = awakeMs();
    const runTask = (task: CallInput): JobAnswer | Promise<JobAnswer> => {
      const ttl = this.#ttlOf(each, task.args, request.ttlHeader ?? '');
      return ttl.ok ? this.#run(each, task, ttl.value, request) : this.#invalid(ttl.detail, ttl.code);
    };
    return runMany(each, args, data, async (task, at) => {
      const answer = task.ok
        ? await runTask({ args: task.value.args, data: task.value.data, requestId: idInList(requestId, at), run })
        : this.#invalid(task.detail);
      this.#parts.counts.count(each, answer.status, startedMs);
      return answer;
    });
  }

  #run(call: SingleRoute, input: CallInput, ttlSeconds: number, request: JobRequest): Promise<JobAnswer> {
    return call.run(input.args, {
      data: input.data,
      scope: request.scope,
      ttlSeconds,
      ttlRange: this.#core.ttl,
      untilMs: request.deadline?.untilMs,
      requestId: input.requestId,
      run: input.run,
      take: (taking, waitMs) => this.#take(taking, waitMs, request),
      waitForEnd: (name, waitMs) => this.#waitForEnd(name, waitMs, request),
      waitForTurn: (...turn) => this.#waitForTurn(request, ...turn),
    });
  }

  #runnerOf({ address, deadline }: JobRequest, hasList: boolean): JobContext['run'] {
    const { jobs, store } = this.#core;
    const run: JobContext['run'] = (job) => jobs.run(job, store.hasFairShare ? address : undefined);
    return hasList ? inLists(run, deadline?.untilMs) : run;
  }

  /** The default TTL starts after any delay. */
  #ttlOf({ ttl }: JobRoute, args: Partial<Arguments>, header: string): Checked<number> {
    if (ttl === undefined) return accept(0);
    const rule = args.delay ? { ...ttl, defaultSeconds: ttl.defaultSeconds + Math.ceil(args.delay / 1000) } : ttl;
    return readTtl(rule, this.#core.ttl, args[ttl.name] ?? '', header);
  }

  /** A call that waits counts as a waiting read, so the same limits apply, and the same events end it. */
  async #hold<Result>(
    { result, stopWaiting }: Waiting<Result>,
    waitMs: number,
    request: JobRequest,
    onGone?: JobRequest['onGone'],
  ): Promise<Result> {
    request.hasWaited = true;
    const onEnd = (end: () => void): void => {
      onGone?.(end);
      void result.then(end);
    };
    const waiter = { key: RESERVED_PREFIX, address: request.address, isNews: () => false, wantsCutOff: true };
    await this.#parts.waits.hold(waiter, waitMs, onEnd);
    stopWaiting();
    return result;
  }

  /** The call counts as a wait only if the task hasn't ended, and time is left after the coordinator's first answer. */
  async #waitForEnd(name: TaskName, waitMs: number, request: JobRequest): Promise<JobOutcome> {
    const { clock, jobs } = this.#core;
    const endMs = clock.monotonicMs() + waitMs;
    let why: string | undefined;
    const wait: Waiting<JobOutcome> = jobs.outcomes.begin(name, () => {
      const leftMs = endMs - clock.monotonicMs();
      if (Math.round(leftMs) <= 1) return false;
      why = this.#parts.waits.whyCannotWait(request.address);
      if (why === undefined) void this.#hold(wait, leftMs, request);
      return why === undefined;
    });
    request.onGone(wait.stopWaiting);
    const outcome = await wait.result;
    return why === undefined ? outcome : { kind: 'undecided', why };
  }

  async #waitForTurn(
    request: JobRequest,
    ...[key, requestId, waitMs, waitedMs]: Parameters<JobContext['waitForTurn']>
  ): Promise<boolean | string> {
    const { turns } = this.#core.jobs;
    const early = waitMs === 0 ? false : this.#parts.waits.whyCannotWait(request.address);
    if (early !== undefined) {
      turns.leave(key, requestId);
      return early;
    }
    const hasTurn = await this.#hold(turns.begin(key, requestId, waitedMs), waitMs, request, request.onGone);
    return hasTurn || (this.#whyUnsure ?? false);
  }

  /** A take counts as a wait only once it has found the queue empty. */
  async #take(call: CallOf<'take'>, waitMs: number, request: JobRequest): Promise<Taken> {
    let why: string | undefined;
    const take: Waiting<Taken> = this.#core.jobs.takes.begin(call, () => {
      if (waitMs === 0) return false;
      why = this.#parts.waits.whyCannotWait(request.address);
      if (why === undefined) void this.#hold(take, waitMs, request);
      return why === undefined;
    });
    if (waitMs > 0) request.onGone(take.stopWaiting);
    const taken = await take.result;
    const unsure = taken.outcome.kind === 'empty' ? (why ?? this.#whyUnsure) : undefined;
    return unsure === undefined ? taken : { outcome: { kind: 'undecided', why: unsure }, waitedMs: 0 };
  }

  /** Why this node may not have seen a new task or a release. */
  get #whyUnsure(): string | undefined {
    if (whyNotServing(this.#core.state.now) !== undefined) return 'the node is leaving the cluster';
    return this.#core.state.now.isCutOff ? 'the node is cut off from its cluster' : undefined;
  }
}

function nameIn({ names }: JobRoute, args: Partial<Arguments>): string {
  return args[names === 'queue-prefix' ? 'prefix' : names] ?? '';
}
