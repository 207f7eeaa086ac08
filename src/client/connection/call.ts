import type { ClientAnswer } from '../entry.js';
import { Busy, NotReachable, type OutcomeUnknown, unreachable } from '../errors.js';
import { OPERATIONS } from '../session-format.js';
import { pause, type Stopwatch } from '../time.js';
import { Attempt } from './attempt.js';
import type { Deadline, Deadlines } from './deadlines.js';
import {
  Failure,
  finalDenial,
  moreTelling,
  mostTelling,
  outcomeUnknown,
  outweighsDoubt,
  refusedFailure,
  unansweredFailure,
  unconfirmedAfter,
} from './faults.js';
import type { Link } from './link.js';
import { type EarlierAttempt, kindOf, type NodeRequest, waitMsOf } from './node-request.js';
import type { OwnCluster } from './own-cluster.js';
import type { RequestId, RequestIds } from './request-ids.js';
import { canBeInDoubt, type Fault, type FirstStep, firstStep, type Kind, nextStep, type Step } from './retry-policy.js';
import { assumedTtl, type UnconfirmedWrites } from './unconfirmed-writes.js';

/** What the calls of one client share. See `Nodes`. */
interface Nodes {
  readonly timeoutMs: number;
  readonly urls: readonly string[];
  readonly deadlines: Deadlines;
  readonly ids: RequestIds;
  readonly unconfirmed: UnconfirmedWrites;
  readonly cluster: OwnCluster;
  readonly servedBy: string | undefined;
  linkTo(url: string): Link;
  deniedBy(url: string, signal: AbortSignal | undefined): Promise<void>;
  avoid(url: string): void;
  moveToMajority(url: string, signal: AbortSignal | undefined): Promise<boolean>;
  betterThan(url: string, signal: AbortSignal | undefined): Promise<string | undefined>;
}

/** How often a read is repeated after a pause. A process that keeps stalling must still get an answer. */
const MAX_REREADS = 2;

/** A node that a call may try. */
interface Turn {
  readonly url: string;
  /** The earliest start, on the `performance.now()` clock. */
  atMs: number;
  /** How often each fault has occurred on this node. */
  times: Partial<Record<Fault, number>> | undefined;
  /** Whether the last step was a health check that the node passed. */
  isChecked: boolean;
}

function turnOf(url: string, atMs: number): Turn {
  return { url, atMs, times: undefined, isChecked: false };
}

/** Runs one call under the retry policy. The transports never resend a request. */
export class Call {
  /** The node that answered. */
  url = '';
  /** When the timeout ends, on the `performance.now()` clock. */
  endMs: number;
  /** False if the caller has an answer to fall back on, and so doesn't wait for a busy node. */
  comesBack = true;
  readonly #nodes: Nodes;
  readonly #kind: Kind;
  readonly #queue: Turn[];
  readonly #urls: readonly string[];
  /** The client's order of nodes when the queue was last sorted. */
  #order: readonly string[] | undefined;
  #request: NodeRequest;
  /** The most useful error from each node that has failed. */
  #errors: Map<string, Error> | undefined;
  #id: RequestId | undefined;
  #wasDenied = false;
  #rereads = 0;
  /** Whether an attempt of this plain write may be stored without a quorum. */
  #isUnconfirmed = false;
  /** The first attempt that failed but may have taken effect. */
  #first: { readonly deadline: Deadline | undefined; readonly error: OutcomeUnknown } | undefined;
  /** That attempt's `addAge`. */
  #addAge: Stopwatch | undefined;

  constructor(nodes: Nodes, request: NodeRequest, urls: readonly string[]) {
    this.#nodes = nodes;
    this.#request = request;
    this.#kind = kindOf(request);
    this.#queue = urls.map((url) => turnOf(url, 0));
    this.#urls = urls;
    this.endMs = performance.now() + (request.timeoutMs ?? nodes.timeoutMs);
  }

  async run(): Promise<ClientAnswer> {
    const { signal, timeoutMs = this.#nodes.timeoutMs, earlier } = this.#request;
    try {
      if (!this.#nodes.cluster.isChosen) await this.#chooseCluster();
      if (earlier !== undefined) await this.#takeOver(earlier);
      for (let turn = this.#queue.shift(); turn !== undefined && turn.atMs < this.endMs; turn = this.#queue.shift()) {
        await pause(turn.atMs - performance.now(), signal);
        // The pause can overrun the timeout if this process is busy.
        if (this.#errors !== undefined && performance.now() >= this.endMs) break;
        const attempt = this.#attemptFor(turn);
        const pauses = this.#pausesOn(turn);
        const outcome = this.#unlessPaused(turn, pauses, await this.#try(turn, attempt));
        if (outcome instanceof Failure) await this.#goOnAfter(turn, attempt, outcome);
        else if (outcome !== undefined) return this.#answered(turn, attempt, outcome);
      }
      throw this.#first?.error ?? this.#summary(timeoutMs);
    } catch (error) {
      throw this.#forCaller(error);
    } finally {
      if (this.#id !== undefined) this.#nodes.ids.close(this.#id);
    }
  }

  #forCaller(error: unknown): unknown {
    const { signal, value } = this.#request;
    return this.#isUnconfirmed && !signal?.aborted ? unconfirmedAfter(value?.key ?? '', error) : error;
  }

  async #chooseCluster(): Promise<void> {
    const [nodes, { signal }] = [this.#nodes, this.#request];
    await nodes.cluster.choose(this.endMs - performance.now(), signal);
    const first = nodes.linkTo(nodes.urls[0] as string);
    if (first.liveness.isCutOff) await nodes.moveToMajority(first.url, signal);
    this.#sortQueue();
  }

  /** Continues a call whose first attempt was part of another request. */
  async #takeOver({ cause, age, deadline, waitOut }: EarlierAttempt): Promise<void> {
    const { hasGeneratedId, isGuarded, signal } = this.#request;
    this.#first = { deadline, error: outcomeUnknown(this.#request, cause) };
    if (hasGeneratedId) this.#addAge = age;
    if (!isGuarded) await waitOut?.(signal);
    this.endMs = performance.now() + this.#nodes.timeoutMs;
  }

  #summary(timeoutMs: number): Error {
    const errors = this.#errors ?? new Map<string, Error>();
    return finalDenial(errors, this.#nodes.servedBy) ?? mostTelling([...errors.values()], timeoutMs);
  }

  /**
   * Splits the remaining time so that one slow node can't use all of it. A long poll gets all of it, because the next
   * poll can try another node. It never stays with a silent node, because the others may recover while it waits.
   */
  #attemptFor({ times }: Turn): Attempt {
    const [request, leftMs, others] = [this.#request, this.endMs - performance.now(), this.#queue.length];
    // A node that reports a missed deadline is slow but working, and the others are probably no closer.
    const shares = times?.late === undefined ? others + 1 : Math.min(others + 1, 2);
    const attempt =
      request.untilMs === undefined
        ? new Attempt(request, leftMs / shares, others === 0 && this.#errors !== undefined && !this.#wasDenied)
        : new Attempt(request, leftMs + waitMsOf(request), false);
    attempt.addAge = this.#addAge;
    if (times === undefined) return attempt;
    // A client with several URLs marks all its writes. A session can't mark only one.
    attempt.isRepeatedWrite = this.#isUnconfirmed && this.#nodes.urls.length === 1;
    attempt.mustUseHttp = attempt.isRepeatedWrite || times['needs-http'] !== undefined || (times.closed ?? 0) > 1;
    attempt.mayDrop = times.broken === undefined;
    return attempt;
  }

  /**
   * Sends the call, or the health check before it. Returns `undefined` if the node is skipped or has passed its check.
   * Throws only if the caller or its framework stopped the call.
   */
  async #try(turn: Turn, attempt: Attempt): Promise<ClientAnswer | Failure | undefined> {
    const [link, { isChecked }] = [this.#nodes.linkTo(turn.url), turn];
    turn.isChecked = false;
    try {
      const step = this.#firstStep(turn, link, !isChecked && !link.isInProcess && !this.#request.isRenewal);
      if (step === 'skip') return undefined;
      if (step === 'check' || !(isChecked || this.#nodes.cluster.accepts(link))) {
        const error = await this.#check(link, attempt, step === 'check');
        if (error !== undefined) return refusedFailure(error);
        return void this.#queue.unshift({ ...turn, isChecked: true });
      }
      if (step === 'send-with-id') attempt.requestId = this.#idText();
      // Even if the call gets no answer, it must not be repeated in another enclave.
      this.#nodes.cluster.enclave.use(link);
      const outcome = await link.send(attempt);
      return outcome instanceof Error ? refusedFailure(outcome) : outcome;
    } catch (error) {
      if (attempt.deadline !== undefined && this.#request.signal?.aborted) this.#noteUnconfirmed(attempt.deadline);
      this.#request.signal?.throwIfAborted();
      return unansweredFailure(turn.url, error);
    }
  }

  /** Returns 0 if a pause doesn't matter. A task's outcome stays true, and leases keep their own time. */
  #pausesOn({ url }: Turn): number {
    const mayReread = this.#kind === 'read' && this.#request.job === undefined && this.#rereads < MAX_REREADS;
    return mayReread ? this.#nodes.linkTo(url).liveness.countPauses() : 0;
  }

  /**
   * Drops a result that may have waited during a pause. Its values may have expired or changed since, and a failure may
   * only mean that the connection didn't outlast the pause.
   */
  #unlessPaused<T>(turn: Turn, pauses: number, outcome: T | undefined): T | undefined {
    if (outcome === undefined || pauses === this.#pausesOn(turn)) return outcome;
    this.#rereads++;
    this.#request = { ...this.#request, untilMs: undefined };
    this.endMs = performance.now() + (this.#request.timeoutMs ?? this.#nodes.timeoutMs);
    return void this.#queue.unshift(turn);
  }

  #firstStep({ times }: Turn, link: Link, mayCheck: boolean): FirstStep {
    if (mayCheck && this.#isRiskyOn(link)) return 'check';
    if (!canBeInDoubt(this.#kind)) return 'send';
    return firstStep({
      kind: this.#kind,
      isInDoubt: this.#first !== undefined,
      doubtMs: this.#doubtMs,
      leftMs: this.endMs - performance.now(),
      isKnown: link.report.isKnown,
      mayCheck,
      wasDenied: this.#wasDenied,
      wasBusy: (times?.busy ?? times?.blocked) !== undefined,
      addAgeMs: this.#addAge?.() ?? 0,
    });
  }

  /** Whether the call needs a health check first, which shows the node's release and brings the cluster time. */
  #isRiskyOn({ report, liveness }: Link): boolean {
    const { job, signal } = this.#request;
    // On a node that is too old, the take would cost a task an attempt.
    if (job?.operation === OPERATIONS.TAKE) return liveness.responses === 0;
    if (liveness.failover === undefined) return false;
    // Waiting out a deadline from a fast wall clock can take 10 s, and a caller with a signal may not have that long.
    return this.#kind === 'put' && signal !== undefined && this.#nodes.deadlines.isGuessing && !report.isKnown;
  }

  get #doubtMs(): number {
    return this.#first?.deadline === undefined ? 0 : performance.now() - this.#first.deadline.startMs;
  }

  /** Returns an error if the node is unhealthy or belongs to another cluster, or if it is cut off and another isn't. */
  async #check(link: Link, attempt: Attempt, needsHealth: boolean): Promise<Error | undefined> {
    const [nodes, { signal }] = [this.#nodes, this.#request];
    const health = needsHealth || nodes.cluster.needsReport(link) ? await link.check(attempt) : undefined;
    if (health instanceof Error) return health;
    const refusal = await nodes.cluster.refusalOf(link, signal);
    if (refusal !== undefined || !needsHealth || !health?.isCutOff) return refusal;
    const hasBetter = (await nodes.betterThan(link.url, signal)) !== undefined;
    return hasBetter ? new NotReachable(`${link.url} is cut off from its cluster`) : undefined;
  }

  #idText(): string {
    const [{ ids }, { value, job, requestId }] = [this.#nodes, this.#request];
    const sinceMs = this.#first?.deadline?.fromMs;
    if (requestId !== undefined) return sinceMs === undefined ? requestId : `${requestId}.0.0.${sinceMs}`;
    this.#id ??= ids.open(value?.key ?? job?.subject ?? '', this.endMs);
    return ids.textOf(this.#id, sinceMs);
  }

  #answered({ url }: Turn, attempt: Attempt, answer: ClientAnswer): ClientAnswer {
    const { deadlines } = this.#nodes;
    this.url = url;
    // A repeat's answer also shows which TTL the earlier attempt probably got.
    if (answer.status === 202 || this.#isUnconfirmed) this.#noteUnconfirmed(undefined, answer.facts.ttl);
    this.#extendBy(attempt);
    if (attempt.deadline !== undefined && this.#request.untilMs === undefined) {
      const tookMs = performance.now() - attempt.deadline.sentMs;
      if (this.#nodes.linkTo(url).isInProcess) deadlines.metInProcess(tookMs);
      else deadlines.met(tookMs);
    }
    const { deadline } = attempt;
    if (deadline && this.#request.isOnce)
      return { ...answer, waitOut: (signal) => deadlines.waitOut(deadline, signal) };
    const isSettled = this.#first === undefined || attempt.requestId !== undefined;
    return isSettled ? answer : { ...answer, doubt: this.#first?.error };
  }

  /** A long poll's wait doesn't count toward the timeout. A node that refuses at once gains no time. */
  #extendBy({ ms, startMs }: Attempt): void {
    if (this.#request.untilMs !== undefined)
      this.endMs = Math.min(startMs + ms, this.endMs + performance.now() - startMs);
  }

  async #goOnAfter(turn: Turn, attempt: Attempt, failure: Failure): Promise<void> {
    // After any other refusal, a proxy may have sent a second copy.
    if (failure.fault !== 'unsent' && failure.fault !== 'needs-http')
      this.#request = this.#request.retry ?? this.#request;
    await this.#failed(turn, attempt, failure);
    if (this.#request.isOnce && this.#first !== undefined) this.#queue.length = 0;
  }

  /** Throws if the call is over. An attempt that may still take effect is waited out first. */
  async #failed(turn: Turn, attempt: Attempt, failure: Failure): Promise<void> {
    const [nodes, request, { fault, error }] = [this.#nodes, this.#request, failure];
    // An attempt that failed in its health check has no deadline.
    const open = failure.mayHaveHappened ? attempt.deadline : undefined;
    const tookMs = performance.now() - (attempt.deadline?.sentMs ?? attempt.startMs);
    this.#extendBy(attempt);
    if (open !== undefined) this.#noteDoubt(turn, attempt, open, error);
    if (this.#first !== undefined && outweighsDoubt(error)) throw error;
    const next = this.#nextStep(turn, failure, tookMs);
    // Other calls shouldn't meet the same fault while this one waits.
    if (open !== undefined && next.step !== 'again') nodes.avoid(turn.url);
    if (open !== undefined && !request.isGuarded) await nodes.deadlines.waitOut(open, request.signal);
    if (fault === 'refused') throw this.#first?.error ?? error;
    if (fault === 'denied') await nodes.deniedBy(turn.url, request.signal);
    const readyMs = fault === 'late' ? nodes.deadlines.missed(tookMs) : 0;
    if (next.step === 'fail') this.#dropOthers(error);
    else this.#requeue(turn, next, readyMs);
  }

  /** @param unanswered the deadline of an attempt that a node may still store */
  #noteUnconfirmed(unanswered: Deadline | undefined, grantedTtl?: number): void {
    const { value } = this.#request;
    if (this.#kind !== 'put' || value === undefined) return;
    this.#isUnconfirmed = true;
    this.#nodes.unconfirmed.add(value.key, grantedTtl ?? assumedTtl(value.ttl), unanswered?.endMs);
  }

  #noteDoubt(turn: Turn, { addAge }: Attempt, deadline: Deadline, cause: Error): void {
    if (!canBeInDoubt(this.#kind)) return this.#noteUnconfirmed(deadline);
    if (this.#first !== undefined) return;
    const request = this.#request;
    this.#first = { deadline, error: outcomeUnknown(request, cause) };
    this.#addAge = addAge;
    const settleMs = this.#kind === 'queue' ? this.#nodes.timeoutMs : request.settleMs;
    if (settleMs !== undefined) this.endMs = Math.max(performance.now(), deadline.endMs) + settleMs;
    this.#request = request.repeat?.() ?? request;
    // A node that failed earlier may be back, and may now be the only one that can give the result.
    const kept = new Set([turn, ...this.#queue].map(({ url }) => url));
    for (const url of this.#urls) if (!kept.has(url)) this.#queue.push(turnOf(url, performance.now()));
    this.#order = undefined;
  }

  #nextStep(turn: Turn, { fault, error }: Failure, tookMs: number): Step {
    const times = turn.times?.[fault] ?? 0;
    turn.times = { ...turn.times, [fault]: times + 1 };
    this.#wasDenied ||= fault === 'denied';
    this.#errors ??= new Map();
    this.#errors.set(turn.url, moreTelling(this.#errors.get(turn.url), error));
    const { liveness } = this.#nodes.linkTo(turn.url);
    const mayWait = !(this.#request.isOptional && liveness.isCutOff);
    return nextStep({
      kind: this.#kind,
      isInDoubt: this.#first !== undefined,
      doubtMs: this.#doubtMs,
      leftMs: this.endMs - performance.now(),
      fault,
      times,
      wasHeard: liveness.responses > 0,
      hasOthers: this.#urls.length > 1,
      wasDenied: this.#wasDenied,
      tookMs,
      retryAfterMs: error instanceof Busy && mayWait ? error.retryAfterMs : Number.POSITIVE_INFINITY,
    });
  }

  /** Skips the remaining nodes. If the call isn't in doubt, they failed their health checks, so each gets an error. */
  #dropOthers({ cause }: Error): void {
    const others = this.#queue.splice(0).filter(({ url }) => !this.#errors?.has(url));
    if (this.#first !== undefined) return;
    for (const { url } of others)
      this.#errors?.set(url, this.#nodes.cluster.knownRefusalOf(this.#nodes.linkTo(url)) ?? unreachable(url, cause));
  }

  /** @param readyMs how long it takes until a new deadline can start */
  #requeue(turn: Turn, next: Step, readyMs: number): void {
    turn.atMs = performance.now() + (next.step === 'later' ? next.pauseMs : readyMs);
    if (next.step === 'again') return void this.#queue.unshift(turn);
    if (next.step === 'later' && this.comesBack)
      this.#queue.splice(this.#queue.findLastIndex(({ atMs }) => atMs <= turn.atMs) + 1, 0, turn);
    // While this node failed, the client may have found one that responds.
    this.#sortQueue();
  }

  #sortQueue(): void {
    const { urls } = this.#nodes;
    if (urls === this.#order) return;
    this.#order = urls;
    const ranks = new Map(urls.map((url, rank) => [url, rank]));
    this.#queue.sort((a, b) => a.atMs - b.atMs || (ranks.get(a.url) ?? 0) - (ranks.get(b.url) ?? 0));
  }
}
