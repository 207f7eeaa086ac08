import { orElse } from '../../basics/error.js';
import { CHANGE_PATH } from '../../contract/http-api.js';
import { sizeOf } from '../arguments.js';
import {
  type ConditionalRequest,
  type EarlierAttempt,
  isLocal,
  type ListCall,
  type PutRequest,
} from '../connection/node-request.js';
import type { Nodes } from '../connection/nodes.js';
import { canShareWork } from '../connection/platform.js';
import type { ValueMetadata } from '../connection/stream.js';
import { assumedTtl } from '../connection/unconfirmed-writes.js';
import { mayHaveChanged } from '../doubt.js';
import type { ClientAnswer } from '../entry.js';
import { isInterruption, OutcomeUnknown } from '../errors.js';
import { inlineJson, jsonIn } from '../json-answers.js';
import { randomHex } from '../secrets.js';
import { infoOf } from './keys.js';

/** A larger body gets a longer deadline. A repeat waits for its end, and must still find the receipts. */
const MAX_BYTES = 64 * 1024;
const MAX_CHANGES = 512;

/** The statuses that are final for a key. */
const ANSWERED: readonly number[] = [200, 201, 202, 404, 412];

interface Result extends ValueMetadata {
  readonly status: number;
  readonly code?: string;
  readonly error?: string;
  readonly fence?: number;
  readonly weak?: string;
}

type Change = PutRequest | ConditionalRequest;

interface Waiting {
  readonly request: Change;
  readonly json: string;
  readonly settle: (answer: ClientAnswer | Promise<ClientAnswer>) => void;
}

/** Continues the call at a position in a list. */
type Continuation = (request: Change, at: number) => ClientAnswer | Promise<ClientAnswer>;

/**
 * Sends the changes of one tick in lists. A key that its list doesn't settle goes on alone, so it gets its own retries
 * and error. A create or delete keeps the list's request id, so it takes effect once and gets its first result.
 */
export class ChangeLists {
  readonly #nodes: Nodes;
  /** The list that is being filled for each signal. Emptied at the end of the tick. */
  readonly #open = new Map<AbortSignal | undefined, { readonly calls: Waiting[]; bytes: number }>();

  constructor(nodes: Nodes) {
    this.#nodes = nodes;
  }

  /** @param request a put, create or delete that isn't forced, and whose key has no other change in progress */
  ask(request: Change): Promise<ClientAnswer> {
    const json = canShareWork() ? jsonOf(request) : undefined;
    if (json === undefined) return this.#nodes.ask(request);
    const { signal } = request;
    const bytes = sizeOf(json, 0) + 1;
    let list = this.#open.get(signal);
    if (list === undefined || list.bytes + bytes > MAX_BYTES || list.calls.length === MAX_CHANGES) {
      const calls: Waiting[] = [];
      list = { calls, bytes: 0 };
      this.#open.set(signal, list);
      void Promise.resolve().then(() => this.#flush(calls, signal));
    }
    list.bytes += bytes;
    return new Promise((settle) => list.calls.push({ request, json, settle }));
  }

  async #flush(calls: readonly Waiting[], signal: AbortSignal | undefined): Promise<void> {
    if (this.#open.get(signal)?.calls === calls) this.#open.delete(signal);
    const goOn: Continuation = calls.length > 1 ? await this.#send(calls, signal) : (only) => this.#nodes.ask(only);
    for (const [at, { request, settle }] of calls.entries()) settle(goOn(request, at));
  }

  /** Never rejects. */
  async #send(calls: readonly Waiting[], signal: AbortSignal | undefined): Promise<Continuation> {
    const nodes = this.#nodes;
    const requestId = randomHex(8);
    const age = nodes.deadlines.stopwatch();
    const endMs = performance.now() + nodes.timeoutMs;
    const list: ListCall = { hasPuts: calls.some(({ request }) => isPut(request)) };
    const body = `{"changes":[${calls.map(({ json }) => json).join()}]}`;
    const alone: Continuation = (request) =>
      nodes.ask({ ...request, requestId, timeoutMs: Math.max(1, endMs - performance.now()) });
    const inDoubt = (request: Change, cause: Error, waitOut?: EarlierAttempt['waitOut']) => {
      this.#rememberPut(request, list);
      return nodes.ask({ ...request, requestId, earlier: { cause, age, waitOut, deadline: list.deadline } });
    };
    let answer: ClientAnswer;
    try {
      const sent = { body, list, requestId, signal, isLocal: calls.some(({ request }) => isLocal(request)) };
      answer = await nodes.ask({ type: 'list', method: 'POST', path: CHANGE_PATH, ...sent });
    } catch (error) {
      if (error instanceof OutcomeUnknown) return (request) => inDoubt(request, error.cause as Error);
      // Upstream nodes and some proxies refuse the path.
      if (performance.now() < endMs && !signal?.aborted && !isInterruption(error)) return alone;
      return (request) => {
        if (signal?.aborted || isInterruption(error)) this.#rememberPut(request, list);
        this.#tellMirrors(request, undefined);
        return Promise.reject(error);
      };
    }
    const results = resultsIn(answer);
    return (request, at) => {
      const result = results[at];
      // A put may be stored although it has missed its deadline.
      if (!result || mayHaveChanged(result) || (result.status === 408 && isPut(request)))
        return inDoubt(request, new Error(result?.error ?? 'the node gave no result for it'), answer.waitOut);
      if (!ANSWERED.includes(result.status)) return alone(request, at);
      const own = answerOf(result, answer);
      if (own.status === 202) {
        this.#rememberPut(request, list, own.facts.ttl);
        if (this.#mayDoBetter(request, own)) return inDoubt(request, new Error('no majority has confirmed it'));
      }
      this.#tellMirrors(request, own);
      return own;
    };
  }

  /** Later deletes must outrank a put that may be stored without a quorum. */
  #rememberPut(request: Change, { deadline }: ListCall, grantedTtl?: number): void {
    const { value } = request;
    if (deadline !== undefined && isPut(request))
      this.#nodes.unconfirmed.add(value.key, grantedTtl ?? assumedTtl(value.ttl), deadline.endMs);
  }

  /** Whether a single put would look for another node after this 202. */
  #mayDoBetter(request: Change, { isCutOff, isWeak }: ClientAnswer): boolean {
    const { hasSeveralUrls, spares } = this.#nodes;
    return (isCutOff || !isWeak) && (hasSeveralUrls || (spares.length > 0 && !isLocal(request)));
  }

  #tellMirrors(request: Change, answer: ClientAnswer | undefined): void {
    for (const observe of this.#nodes.observers) observe(request, answer);
  }
}

function isPut(request: Change): boolean {
  return request.type === 'put';
}

/** Returns `undefined` if the change must go alone. */
function jsonOf({ value: call, body }: Change): string | undefined {
  if (call.unconfirmedSeconds !== undefined) return undefined;
  const { key, condition, ttl, isData, isLongHeld, isCache } = call;
  const hold = isData ? false : isLongHeld || undefined;
  if (body === undefined) return JSON.stringify({ delete: key, if_match: condition || undefined, hold });
  if (body.length > MAX_BYTES / 8) return undefined;
  const fields = condition === undefined ? { put: key, ttl, cache: isCache } : { create: key, ttl, hold };
  return `{${inlineJson(body)},${JSON.stringify(fields).slice(1)}`;
}

/** A success without results doesn't say what became of the keys. */
function resultsIn(answer: ClientAnswer): readonly (Result | undefined)[] {
  return orElse(() => [...jsonIn<{ readonly results: readonly Result[] }>(answer, 'results').results], []);
}

function answerOf(result: Result, { isCutOff, facts, bytes }: ClientAnswer): ClientAnswer {
  const { status, code, fence, weak, created_at: createdAt } = result;
  const own = createdAt === undefined ? facts : { ...infoOf(result), createdMs: Date.parse(createdAt), fence };
  return { status, code, isCutOff, isWeak: weak !== undefined, facts: own, bytes };
}
