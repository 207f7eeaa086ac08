import { OPERATIONS } from '../../contract/session-format.js';
import { unconfirmedAfter } from '../doubt.js';
import type { ClientAnswer } from '../entry.js';
import { isPassing, NotReachable, Refused, unreachable } from '../errors.js';
import { orNothing, pause } from '../time.js';
import { Attempt } from './attempt.js';
import { type CallStep, type CallTerms, type Due, type In, nextCall, type Progress, startCall } from './call-state.js';
import type { Deadline, Deadlines } from './deadlines.js';
import { type Failure, finalError, isOutage, moreTelling, refusedFailure, unansweredFailure } from './faults.js';
import type { Link } from './link.js';
import type { MemberChecks } from './member-checks.js';
import {
  earlierAttemptOf,
  isGuarded,
  isList,
  lastTryOf,
  type NodeRequest,
  subjectOf,
  waitMsOf,
} from './node-request.js';
import type { OwnCluster } from './own-cluster.js';
import type { RequestId, RequestIds } from './request-ids.js';
import { routeOf, sorted } from './route.js';
import { assumedTtl, type UnconfirmedWrites } from './unconfirmed-writes.js';

/** What the calls of one client share. See `Nodes`. */
interface Nodes {
  readonly timeoutMs: number;
  readonly urls: readonly string[];
  readonly deadlines: Deadlines;
  readonly ids: RequestIds;
  readonly unconfirmed: UnconfirmedWrites;
  readonly cluster: OwnCluster;
  readonly checks: MemberChecks | undefined;
  readonly spares: readonly string[];
  readonly servedBy: string | undefined;
  linkTo(url: string): Link;
  deniedBy(url: string, signal: AbortSignal | undefined): Promise<void>;
  avoid(url: string): void;
  moveToMajority(url: string, signal: AbortSignal | undefined): Promise<boolean>;
  betterThan(url: string, signal: AbortSignal | undefined, isLocal?: boolean): Promise<string | undefined>;
  findSpare(failed: ReadonlySet<string>, signal: AbortSignal | undefined): Promise<string | undefined>;
}

/** How often a read is repeated after a pause. A process that keeps stalling must still get an answer. */
const MAX_REREADS = 2;

/** Runs the state machine of one call. The transports never resend a request. */
export class Call {
  readonly #nodes: Nodes;
  /** The most useful error from each node that has failed. */
  #errors: Map<string, Error> | undefined;
  #id: RequestId | undefined;
  /** Whether an attempt has missed a deadline that wasn't a guess. A node may have stored a plain write by then. */
  #hasOverrun = false;
  /** When the call started, or had its last event. The clock is too slow to read more often. */
  #nowMs = performance.now();

  constructor(nodes: Nodes) {
    this.#nodes = nodes;
  }

  run(request: NodeRequest, terms: CallTerms): Promise<In<'answered'>> {
    const endMs = this.#nowMs + (request.timeoutMs ?? terms.timeoutMs);
    if (!this.#nodes.cluster.isChosen || earlierAttemptOf(request) !== undefined)
      return this.#runLater(request, terms, endMs);
    return this.#loop({ state: startCall(terms, request, routeOf(terms.urls), endMs) });
  }

  /** First chooses the client's cluster, and waits out an attempt that was part of another request. */
  async #runLater(request: NodeRequest, terms: CallTerms, endMs: number): Promise<In<'answered'>> {
    const nodes = this.#nodes;
    const { signal } = request;
    const earlier = earlierAttemptOf(request);
    let route = routeOf(terms.urls);
    if (!nodes.cluster.isChosen) {
      await nodes.cluster.choose(endMs - performance.now(), signal ?? lastTryOf(request));
      const first = nodes.linkTo(nodes.urls[0] as string);
      if (first.liveness.isCutOff) await nodes.moveToMajority(first.url, signal);
      route = sorted(route, nodes.urls);
    }
    if (earlier !== undefined && !isGuarded(request)) await earlier.waitOut?.(signal);
    const nowMs = this.#tick();
    return this.#loop({ state: startCall(terms, request, route, earlier ? nowMs + terms.timeoutMs : endMs) });
  }

  async #loop(step: CallStep): Promise<In<'answered'>> {
    const { request } = step.state.call;
    const { signal } = request;
    try {
      for (;;) {
        const { state } = step;
        switch (state.phase) {
          case 'waiting':
          case 'checked':
            await pause(state.turn.atMs - this.#nowMs, signal);
            step = nextCall(state, this.#due(state), this.#tick());
            break;
          case 'checking':
          case 'sending':
            step = await this.#try(state);
            break;
          case 'recovering':
            step = await this.#recover(state, step);
            break;
          case 'answered':
            return state;
          default:
            throw state.phase === 'failed' ? state.error : this.#summary(state);
        }
      }
    } catch (error) {
      const { kind, outcome } = step.state.call;
      const mayBeStored = outcome.kind === 'unconfirmed' || (kind === 'put' && this.#hasOverrun);
      throw mayBeStored && !signal?.aborted ? unconfirmedAfter(subjectOf(request), error) : error;
    } finally {
      if (this.#id !== undefined) this.#nodes.ids.close(this.#id);
    }
  }

  #tick(): number {
    this.#nowMs = performance.now();
    return this.#nowMs;
  }

  #due({ call, turn }: In<'waiting' | 'checked'>): Due {
    const link = this.#nodes.linkTo(turn.url);
    return {
      kind: 'due',
      isKnown: link.report.isKnown,
      isInProcess: link.isInProcess,
      addAgeMs: call.outcome.kind === 'unknown' ? (call.outcome.addAge?.() ?? 0) : 0,
      isRisky: this.#isRisky(call, link),
      isAccepted: () => this.#nodes.cluster.accepts(link),
    };
  }

  #isRisky({ kind, request }: Progress, { report, liveness, canFailOver }: Link): boolean {
    // On a node that is too old, the take would cost a task an attempt.
    if (request.type === 'job' && request.job.operation === OPERATIONS.TAKE) return liveness.responses === 0;
    const lacksTime = this.#nodes.deadlines.isGuessing && !report.isKnown && canFailOver;
    // Waiting out a deadline from a fast wall clock can take 10 s, and a caller with a signal may not have that long.
    return lacksTime && kind === 'put' && request.signal !== undefined;
  }

  /**
   * Splits the remaining time so that one slow node can't use all of it. A long poll gets all of it, because the next
   * poll can try another node. It never stays with a silent node, because the others may recover while it waits.
   */
  #attemptFor({ call, turn: { times }, others }: In<'checking' | 'sending'>, link: Link): Attempt {
    const { request, endMs, setback, outcome } = call;
    const leftMs = endMs - this.#nowMs;
    const nodesLeft = others.turns.length + 1;
    // A node that reports a missed deadline is slow but working, and the others are probably no closer.
    const shares = times?.late === undefined ? nodesLeft : Math.min(nodesLeft, 2);
    const stays = nodesLeft === 1 && setback === 'fault' && !this.#hasSpareLeft(call);
    const attempt =
      request.untilMs === undefined
        ? new Attempt(request, leftMs / shares, stays, this.#nowMs)
        : new Attempt(request, leftMs + waitMsOf(request), false, this.#nowMs);
    if (outcome.kind === 'unknown') attempt.addAge = outcome.addAge;
    // A client with several URLs marks all its writes. A session can't mark only one.
    attempt.isRepeatedWrite = outcome.kind === 'unconfirmed' && !link.canFailOver;
    attempt.mustUseHttp = attempt.isRepeatedWrite || times?.['needs-http'] !== undefined || (times?.closed ?? 0) > 1;
    attempt.mayDrop = times?.broken === undefined;
    return attempt;
  }

  #hasSpareLeft({ terms }: Progress): boolean {
    return terms.reach === 'any' && this.#nodes.spares.some((url) => !terms.urls.includes(url));
  }

  /** Checks the node or sends the call. Throws only if the caller or its framework stopped the call. */
  async #try(state: In<'checking' | 'sending'>): Promise<CallStep> {
    const { call, turn } = state;
    const link = this.#nodes.linkTo(turn.url);
    const attempt = this.#attemptFor(state, link);
    const pauses = pausesOf(call, link);
    const { isGuessing } = this.#nodes.deadlines;
    let result: ClientAnswer | Failure;
    try {
      const reply = await (state.phase === 'sending' ? this.#send(state, link, attempt) : this.#check(state, attempt));
      if (reply === undefined) return nextCall(state as In<'checking'>, { kind: 'passed' }, this.#tick());
      // The answer itself may show that the node has restarted as another cluster.
      const isAnswer = !(reply instanceof Error) || reply instanceof Refused;
      const isSuspect = isAnswer && this.#nodes.checks?.isOurs(link) === false;
      const checked = isSuspect
        ? ((await this.#nodes.checks?.errorIfNotOurs(link, call.request.signal)) ?? reply)
        : reply;
      result = checked instanceof Error ? refusedFailure(checked) : checked;
    } catch (error) {
      if (attempt.deadline !== undefined && call.request.signal?.aborted) this.#rememberWrite(call, attempt.deadline);
      attempt.call.signal?.throwIfAborted();
      result = unansweredFailure(turn.url, error);
      this.#nodes.checks?.doubt();
    }
    const nowMs = this.#tick();
    // Values may have expired or changed since, and a failure may only mean that the connection didn't outlast the pause.
    if (pauses !== pausesOf(call, link)) return nextCall(state, { kind: 'paused' }, nowMs);
    if (!('fault' in result)) {
      const answer = this.#answered(call, link, attempt, result);
      return nextCall(state as In<'sending'>, { kind: 'answered', answer }, nowMs);
    }
    this.#hasOverrun ||= result.fault === 'late' && !isGuessing;
    this.#errors ??= new Map();
    this.#errors.set(turn.url, moreTelling(this.#errors.get(turn.url), result.error));
    const { responses, isCutOff } = link.liveness;
    const event = { kind: 'failed', failure: result, attempt, wasHeard: responses > 0, isCutOff } as const;
    return nextCall(state, event, nowMs);
  }

  /** Returns an error if the node is unhealthy or belongs to another cluster, or if it is cut off and another isn't. */
  async #check({ call, turn: { url }, needsHealth }: In<'checking'>, attempt: Attempt): Promise<Error | undefined> {
    const lastTry = lastTryOf(call.request);
    // Until a change is sent, there is no attempt in flight to wait for.
    if (lastTry !== undefined && call.outcome.kind === 'none') attempt.call = { ...call.request, signal: lastTry };
    const nodes = this.#nodes;
    const link = this.#nodes.linkTo(url);
    const { signal } = attempt.call;
    const health = needsHealth || nodes.cluster.needsReport(link) ? await link.check(attempt) : undefined;
    if (health instanceof Error) return health;
    const refusal = await nodes.cluster.errorIfUnusable(link, signal);
    if (refusal !== undefined || !needsHealth || !health?.isCutOff) return refusal;
    const hasBetter = (await nodes.betterThan(url, signal, call.terms.reach === 'given')) !== undefined;
    return hasBetter ? new NotReachable(`${url} is cut off from its cluster`) : undefined;
  }

  #send({ call, hasId }: In<'sending'>, link: Link, attempt: Attempt): Promise<ClientAnswer | Error> {
    if (hasId) attempt.requestId = this.#idText(call);
    // Even if the call gets no answer, it must not be repeated in another enclave.
    this.#nodes.cluster.enclave.use(link);
    return link.send(attempt);
  }

  #idText({ request, outcome, endMs }: Progress): string {
    const requestId = 'requestId' in request ? request.requestId : undefined;
    const sinceMs = outcome.kind === 'unknown' ? outcome.deadline?.fromMs : undefined;
    if (requestId !== undefined) return sinceMs === undefined ? requestId : `${requestId}.0.0.${sinceMs}`;
    this.#id ??= this.#nodes.ids.open(subjectOf(request), endMs);
    return this.#nodes.ids.textOf(this.#id, sinceMs);
  }

  #answered(call: Progress, link: Link, { deadline }: Attempt, answer: ClientAnswer): ClientAnswer {
    const { deadlines } = this.#nodes;
    // A repeat's answer also shows which TTL the earlier attempt probably got.
    if (answer.status === 202 || call.outcome.kind === 'unconfirmed')
      this.#rememberWrite(call, undefined, answer.facts.ttl);
    if (deadline === undefined) return answer;
    if (call.request.untilMs === undefined) {
      const tookMs = this.#nowMs - deadline.sentMs;
      if (link.isInProcess) deadlines.metInProcess(tookMs);
      else deadlines.met(tookMs);
    }
    return isList(call.request) ? { ...answer, waitOut: (signal) => deadlines.waitOut(deadline, signal) } : answer;
  }

  async #recover(state: In<'recovering'>, { effects = [] }: CallStep): Promise<CallStep> {
    const nodes = this.#nodes;
    const { call, turn } = state;
    let readyMs = 0;
    for (const effect of effects) {
      if (effect.kind === 'remember-write') this.#rememberWrite(call, effect.deadline);
      if (effect.kind === 'avoid') nodes.avoid(turn.url);
      if (effect.kind === 'wait-out') await nodes.deadlines.waitOut(effect.deadline, call.request.signal);
      if (effect.kind === 'note-denial') await nodes.deniedBy(turn.url, call.request.signal);
      if (effect.kind === 'note-miss') readyMs = nodes.deadlines.missed(effect.tookMs);
    }
    const spare = nodes.checks && call.terms.reach === 'any' ? await this.#spareAfter(state) : undefined;
    return nextCall(state, { kind: 'recovered', readyMs, order: nodes.urls, spare }, this.#tick());
  }

  /** Returns a learned address to try next, if the client has moved there or the call's own nodes don't work. */
  async #spareAfter({ call, turn, failure: { error }, next }: In<'recovering'>): Promise<string | undefined> {
    const nodes = this.#nodes;
    const leftMs = call.endMs - performance.now();
    if (next.step === 'fail' || next.step === 'again' || leftMs <= 0) return undefined;
    const isCutOff = nodes.linkTo(turn.url).liveness.isCutOff && isPassing(error);
    if (!isCutOff && !isOutage(error)) return undefined;
    const failed = new Set(this.#errors?.keys());
    const find = async (signal: AbortSignal): Promise<string | undefined> => {
      const current = nodes.urls[0] as string;
      if (!call.terms.urls.includes(current)) return current;
      return isCutOff ? nodes.betterThan(turn.url, signal) : nodes.findSpare(failed, signal);
    };
    const found = await orNothing(leftMs, call.request.signal, find);
    return found === undefined || call.terms.urls.includes(found) ? undefined : found;
  }

  /** @param unanswered the deadline of an attempt that a node may still store */
  #rememberWrite({ request }: Progress, unanswered: Deadline | undefined, grantedTtl?: number): void {
    if (request.type !== 'put') return;
    const { key, ttl } = request.value;
    this.#nodes.unconfirmed.add(key, grantedTtl ?? assumedTtl(ttl), unanswered?.endMs);
  }

  #summary({ call: { request, terms }, silent = [], cause }: In<'exhausted'>): Error {
    const nodes = this.#nodes;
    const errors = this.#errors ?? new Map<string, Error>();
    for (const { url } of silent)
      if (!errors.has(url))
        errors.set(url, nodes.cluster.errorIfKnownUnusable(nodes.linkTo(url)) ?? unreachable(url, cause));
    return finalError(errors, nodes.servedBy, request.timeoutMs ?? terms.timeoutMs);
  }
}

/** Returns 0 if a pause doesn't matter. A task's outcome stays true, and leases keep their own time. */
function pausesOf({ kind, request, rereads }: Progress, { liveness }: Link): number {
  return kind === 'read' && request.type !== 'job' && rereads < MAX_REREADS ? liveness.countPauses() : 0;
}
