// One call, as a pure state machine. `Call` runs it. All times are on the `performance.now()` clock.
//
// | state             | event     | next state                                                     |
// | ----------------- | --------- | -------------------------------------------------------------- |
// | waiting           | due       | checking or sending; the next turn if the node is skipped      |
// | checked           | due       | sending; the next turn if the node is skipped                  |
// | checking          | passed    | checked                                                        |
// | sending           | answered  | answered                                                       |
// | checking, sending | paused    | waiting, for the same node                                     |
// | checking, sending | failed    | recovering; failed if the error outweighs a doubt              |
// | recovering        | recovered | the next turn; failed or exhausted if the policy ends the call |
//
// A turn is one node's place in the call's route. `retry-policy.ts` says whether to check or skip that node, and when to
// return to it after a fault. A call is in doubt once an attempt may have taken effect. `outweighsDoubt` picks the
// errors that end it even then.
//
// The next turn is `waiting` while nodes and time are left. Otherwise it is `exhausted`, or `failed` for a call in
// doubt. A retry that is due after the timeout ends in the same way. An abort ends the call in any state.

import type { ClientAnswer } from '../entry.js';
import { Busy, type OutcomeUnknown } from '../errors.js';
import type { Stopwatch } from '../time.js';
import type { Attempt } from './attempt.js';
import type { Deadline } from './deadlines.js';
import { type Failure, outcomeUnknown, outweighsDoubt } from './faults.js';
import {
  earlierAttemptOf,
  hasGeneratedId,
  isGuarded,
  isList,
  kindOf,
  lastTryOf,
  type NodeRequest,
} from './node-request.js';
import { canBeInDoubt, firstStep, type Kind, nextStep, type Step } from './retry-policy.js';
import { type Route, requeued, startingWith, type Turn, widened } from './route.js';

export interface CallTerms {
  readonly urls: readonly string[];
  /** What `urls` stands for. Only a call for `any` node goes on to a learned address. A local call is for `given`. */
  readonly reach?: 'any' | 'given' | undefined;
  /** The client's timeout. */
  readonly timeoutMs: number;
  /** False if the caller has an answer to fall back on, and so doesn't wait for a busy node. */
  readonly comesBack: boolean;
}

/**
 * What the failed attempts may have done.
 *
 * - `none`: nothing.
 * - `unconfirmed`: a plain write may be stored without a quorum.
 * - `unknown`: any other change may have taken effect. The fields describe the first such attempt.
 */
type Outcome =
  | { readonly kind: 'none' | 'unconfirmed' }
  | {
      readonly kind: 'unknown';
      readonly error: OutcomeUnknown;
      readonly deadline: Deadline | undefined;
      readonly addAge: Stopwatch | undefined;
    };

/** What a call carries from state to state. */
export interface Progress {
  readonly terms: CallTerms;
  readonly kind: Kind;
  /** What the next attempt sends. */
  readonly request: NodeRequest;
  readonly endMs: number;
  readonly outcome: Outcome;
  /** The worst that has happened to an attempt. `denial` means that a node rejected the token. */
  readonly setback: 'none' | 'fault' | 'denial';
  readonly rereads: number;
}

type OnNode = { readonly turn: Turn; readonly others: Route };

export type CallState = { readonly call: Progress } & (
  | (OnNode & { readonly phase: 'waiting' | 'checked' })
  /** Without `needsHealth`, the check only shows that the node is in the client's cluster. */
  | (OnNode & { readonly phase: 'checking'; readonly needsHealth: boolean })
  | (OnNode & { readonly phase: 'sending'; readonly hasId: boolean })
  /** The effects of a failure are running. */
  | (OnNode & { readonly phase: 'recovering'; readonly failure: Failure; readonly next: Step })
  | { readonly phase: 'answered'; readonly url: string; readonly answer: ClientAnswer }
  | { readonly phase: 'failed'; readonly error: Error }
  /** No node is left, and nothing is in doubt. The `silent` nodes have failed their health checks with `cause`. */
  | { readonly phase: 'exhausted'; readonly silent?: readonly Turn[]; readonly cause?: unknown }
);

export type In<Phase extends CallState['phase']> = CallState & { readonly phase: Phase };
type Running = In<keyof EventIn>;

/** The turn's time has come. See `BeforeAttempt` for the fields. */
export type Due = {
  readonly kind: 'due';
  readonly isKnown: boolean;
  readonly isInProcess: boolean;
  readonly addAgeMs: number;
  /** Whether the call needs the node's release or the cluster time first. */
  readonly isRisky: boolean;
  /** Asked only before a send, because the answer can settle which cluster is the client's. */
  isAccepted(): boolean;
};
type Failing = {
  readonly kind: 'failed';
  readonly failure: Failure;
  readonly attempt: Pick<Attempt, 'startMs' | 'ms' | 'deadline' | 'addAge'>;
  readonly wasHeard: boolean;
  readonly isCutOff: boolean;
};
type Recovered = {
  readonly kind: 'recovered';
  /** A new deadline can start after this time. */
  readonly readyMs: number;
  /** The client's order of nodes. */
  readonly order: readonly string[];
  /** A learned address to try next. */
  readonly spare?: string | undefined;
};
/** `paused`: this process slept or stalled during a read, so the result may be outdated. */
type Setback = Failing | { readonly kind: 'paused' };

interface EventIn {
  waiting: Due;
  checked: Due;
  checking: Setback | { readonly kind: 'passed' };
  sending: Setback | { readonly kind: 'answered'; readonly answer: ClientAnswer };
  recovering: Recovered;
}

/**
 * - `remember-write`: later deletes of the key must outrank the attempt.
 * - `avoid`: other calls try the node last, so that they don't meet the same fault.
 * - `wait-out`: wait until the attempt can no longer take effect.
 * - `note-denial`, `note-miss`: the node has rejected the token, or the attempt has missed its deadline.
 */
export type CallEffect =
  | { readonly kind: 'remember-write' | 'wait-out'; readonly deadline: Deadline }
  | { readonly kind: 'avoid' | 'note-denial' }
  | { readonly kind: 'note-miss'; readonly tookMs: number };

export interface CallStep {
  readonly state: CallState;
  readonly effects?: readonly CallEffect[];
}

export function startCall(terms: CallTerms, request: NodeRequest, route: Route, endMs: number): CallState {
  const kind = kindOf(request);
  const outcome = earlierOutcome(kind, request);
  return nextTurn({ terms, kind, request, endMs, outcome, setback: 'none', rereads: 0 }, route);
}

function earlierOutcome(kind: Kind, request: NodeRequest): Outcome {
  const earlier = earlierAttemptOf(request);
  if (earlier === undefined) return { kind: 'none' };
  if (kind === 'put') return { kind: 'unconfirmed' };
  return unknownAfter(request, earlier.cause, earlier.deadline, hasGeneratedId(request) ? earlier.age : undefined);
}

export function nextCall<State extends Running>(state: State, event: EventIn[State['phase']], nowMs: number): CallStep;
export function nextCall(state: Running, event: EventIn[Running['phase']], nowMs: number): CallStep {
  const { call, turn, others } = state;
  switch (event.kind) {
    case 'due':
      return { state: due(state, event, nowMs) };
    case 'passed':
      return { state: { phase: 'checked', call, turn, others } };
    case 'answered': {
      // Without a request id, the answer may not be about the attempt in doubt.
      const isSettled = call.outcome.kind !== 'unknown' || (state as In<'sending'>).hasId;
      const answer = isSettled ? event.answer : { ...event.answer, doubt: call.outcome.error };
      return { state: { phase: 'answered', call, url: turn.url, answer } };
    }
    case 'paused': {
      const request = { ...call.request, untilMs: undefined };
      const endMs = nowMs + (request.timeoutMs ?? call.terms.timeoutMs);
      return {
        state: { phase: 'waiting', call: { ...call, request, endMs, rereads: call.rereads + 1 }, turn, others },
      };
    }
    case 'failed':
      return failed(state, event, nowMs);
    case 'recovered':
      return { state: recovered(state as In<'recovering'>, event, nowMs) };
  }
}

function nextTurn(call: Progress, { turns, order }: Route): CallState {
  const turn = turns[0];
  if (turn === undefined || turn.atMs >= call.endMs) return ended(call);
  return { phase: 'waiting', call, turn, others: { turns: turns.slice(1), order } };
}

/** A doubt outranks any other reason. */
function ended(call: Progress, end: CallState = { phase: 'exhausted', call }): CallState {
  return call.outcome.kind === 'unknown' ? { phase: 'failed', call, error: call.outcome.error } : end;
}

function due({ phase, call, turn, others }: Running, node: Due, nowMs: number): CallState {
  // The wait can overrun the timeout if this process is busy.
  if (call.setback !== 'none' && (nowMs >= call.endMs || lastTryOf(call.request)?.aborted)) return ended(call);
  const isRenewal = call.request.type === 'conditional' && call.request.isRenewal;
  const mayCheck = phase === 'waiting' && !node.isInProcess && !isRenewal;
  const step = mayCheck && node.isRisky ? 'check' : firstStepOf(call, turn, node, mayCheck, nowMs);
  if (step === 'skip') return nextTurn(call, others);
  if (step === 'check' || (phase === 'waiting' && !node.isAccepted()))
    return { phase: 'checking', call, turn, others, needsHealth: step === 'check' };
  return { phase: 'sending', call, turn, others, hasId: step === 'send-with-id' };
}

function firstStepOf(call: Progress, { times }: Turn, { isKnown, addAgeMs }: Due, mayCheck: boolean, nowMs: number) {
  if (!canBeInDoubt(call.kind)) return 'send';
  const wasBusy = (times?.busy ?? times?.blocked) !== undefined;
  return firstStep(Object.assign(standingOf(call, nowMs), { isKnown, mayCheck, wasBusy, addAgeMs }));
}

function standingOf({ kind, outcome, endMs, setback }: Progress, nowMs: number) {
  const isInDoubt = outcome.kind === 'unknown';
  const doubtMs = isInDoubt && outcome.deadline ? nowMs - outcome.deadline.startMs : 0;
  return { kind, isInDoubt, doubtMs, leftMs: endMs - nowMs, wasDenied: setback === 'denial' };
}

function failed(state: Running, event: Failing, nowMs: number): CallStep {
  const { failure, attempt, wasHeard, isCutOff } = event;
  const { fault, error } = failure;
  // An attempt that failed in its health check has no deadline.
  const open = failure.mayHaveHappened ? attempt.deadline : undefined;
  const before = afterFault(state.call, event, nowMs);
  const call = open ? afterDoubt(before, open, event, nowMs) : before;
  if (call.outcome.kind === 'unknown' && outweighsDoubt(error)) return { state: { phase: 'failed', call, error } };

  const { url, atMs, times } = state.turn;
  const turn = { url, atMs, times: { ...times, [fault]: (times?.[fault] ?? 0) + 1 } };
  // A node that failed earlier may be back, and may now be the only one that can give the result.
  const isNewDoubt = call.outcome.kind === 'unknown' && before.outcome.kind !== 'unknown';
  const others = isNewDoubt ? widened(state.others, url, call.terms.urls, nowMs) : state.others;
  const tookMs = nowMs - (attempt.deadline?.sentMs ?? attempt.startMs);
  const mayWait = error instanceof Busy && !(call.request.isOptional && isCutOff);
  const next = nextStep({
    ...standingOf(call, nowMs),
    fault,
    times: times?.[fault] ?? 0,
    wasHeard,
    hasOthers: hasOthers(call.terms, failure),
    tookMs,
    retryAfterMs: mayWait ? error.retryAfterMs : Number.POSITIVE_INFINITY,
  });
  const effects = open ? effectsOfDoubt(before, open, next) : [];
  if (fault === 'denied') effects.push({ kind: 'note-denial' });
  if (fault === 'late') effects.push({ kind: 'note-miss', tookMs });
  return { state: { phase: 'recovering', call, turn, others, failure, next }, effects };
}

/** If the client has left a silent node for a learned address, a local call can't follow. It returns to its node. */
function hasOthers({ urls, reach }: CallTerms, { fault }: Failure): boolean {
  return urls.length > 1 || (reach === 'given' && fault === 'silent');
}

function afterFault(call: Progress, { failure: { fault }, attempt }: Failing, nowMs: number): Progress {
  // A long poll's wait doesn't count toward the timeout. A node that refuses at once gains no time.
  const { startMs, ms } = attempt;
  const endMs = call.request.untilMs === undefined ? call.endMs : Math.min(startMs + ms, call.endMs + nowMs - startMs);
  return { ...call, endMs, setback: fault === 'denied' || call.setback === 'denial' ? 'denial' : 'fault' };
}

/** Notes an attempt that may take effect until `deadline`. */
function afterDoubt(call: Progress, deadline: Deadline, { failure, attempt }: Failing, nowMs: number): Progress {
  const { kind, request, terms } = call;
  if (kind === 'put') return { ...call, outcome: { kind: 'unconfirmed' } };
  if (call.outcome.kind === 'unknown') return call;
  const conditional = request.type === 'conditional' ? request : undefined;
  const settleMs = kind === 'queue' ? terms.timeoutMs : conditional?.settleMs;
  return {
    ...call,
    request: conditional?.repeat?.() ?? request,
    endMs: settleMs === undefined ? call.endMs : Math.max(nowMs, deadline.endMs) + settleMs,
    outcome: unknownAfter(request, failure.error, deadline, attempt.addAge),
  };
}

function unknownAfter(request: NodeRequest, cause: Error, deadline?: Deadline, addAge?: Stopwatch): Outcome {
  return { kind: 'unknown', error: outcomeUnknown(request, cause), deadline, addAge };
}

function effectsOfDoubt({ kind, request }: Progress, deadline: Deadline, next: Step): CallEffect[] {
  const effects: CallEffect[] = kind === 'put' ? [{ kind: 'remember-write', deadline }] : [];
  if (next.step !== 'again') effects.push({ kind: 'avoid' });
  if (!isGuarded(request)) effects.push({ kind: 'wait-out', deadline });
  return effects;
}

function recovered(
  { call, turn, others, failure, next }: In<'recovering'>,
  event: Recovered,
  nowMs: number,
): CallState {
  const { fault, error } = failure;
  if (fault === 'refused') return ended(call, { phase: 'failed', call, error });
  if (next.step === 'fail') return ended(call, { phase: 'exhausted', call, silent: others.turns, cause: error.cause });
  if (isList(call.request) && call.outcome.kind === 'unknown') return ended(call);
  const atMs = nowMs + (next.step === 'later' ? next.pauseMs : event.readyMs);
  const step: Step = next.step === 'later' && !call.terms.comesBack ? { step: 'next' } : next;
  const route = requeued(others, { ...turn, atMs }, step, event.order);
  if (event.spare === undefined) return nextTurn(call, route);
  const terms = { ...call.terms, urls: [...call.terms.urls, event.spare] };
  return nextTurn({ ...call, terms }, startingWith(route, event.spare));
}
