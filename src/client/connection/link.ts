import { HEALTH_PATH } from '../../contract/http-api.js';
import { BY_HTTP } from '../../contract/session-format.js';
import type { ClientAnswer } from '../entry.js';
import { isInterruption, mayHaveHappened, Refused, unreachable } from '../errors.js';
import { Slots } from '../slots.js';
import { noAnswerWithin, TimeUp, unlessAborted, within } from '../time.js';
import { Attempt } from './attempt.js';
import { NeedsHttp } from './faults.js';
import { HttpChannel, type HttpParts, MAX_REQUESTS } from './http-channel.js';
import { CHECK_MS, type Failover, Liveness, Unresponsive } from './liveness.js';
import { isExpected, risksDoubt } from './node-request.js';
import { canShareWork } from './platform.js';
import { hidesHealth, Report } from './report.js';
import { answerOf, sessionRefusal } from './session-calls.js';
import type { SessionAnswer } from './session-frames.js';
import { type PollTerms, type SessionParts, Sessions } from './sessions.js';

type Outcome = ClientAnswer | Error;

/** Ends a shared health check for a reason that concerns only the call that started it. */
const CUT_SHORT = Symbol('cut short');

interface LinkOwner extends Failover {
  /** Makes later calls try this node last. */
  avoid(): void;
}

/**
 * Everything that connects the client to one node. A call uses a session if one is open, and otherwise one of a limited
 * number of sockets. Either way, `liveness` ends it if the node is silent.
 */
export class Link {
  readonly url: string;
  /** See `HttpParts` for these two. */
  readonly canFailOver: boolean;
  readonly isLearned: boolean;
  readonly liveness: Liveness;
  readonly report: Report = new Report();
  readonly http: HttpChannel;
  readonly #owner: LinkOwner;
  readonly #sessions: Sessions;
  readonly #sockets = new Slots(MAX_REQUESTS);
  readonly #pollSockets = new Slots(MAX_REQUESTS);
  /** For long polls that found no connection. They leave half of the sockets to other calls. */
  readonly #shortPolls = new Slots(MAX_REQUESTS / 2);
  /** The health check that concurrent calls share. */
  #check: Promise<Outcome> | undefined;

  constructor(url: string, parts: HttpParts & SessionParts, owner: LinkOwner) {
    this.url = url;
    this.canFailOver = parts.canFailOver;
    this.isLearned = parts.isLearned;
    this.#owner = owner;
    this.liveness = new Liveness((reach, signal) => this.http.checkHealth(reach, signal), owner);
    this.http = new HttpChannel(url, parts, this);
    this.#sessions = new Sessions(url, parts, this);
  }

  /** Closes the sessions for good. Reads that are still running finish over HTTP. */
  close(): void {
    this.#sessions.close();
    this.liveness.close();
  }

  get isInProcess(): boolean {
    return this.#sessions.isInProcess;
  }

  /** Sends one request. Returns an error if the node refused it, or if nothing was sent. Rejects without a response. */
  send(attempt: Attempt): Promise<Outcome> {
    return this.#suspecting(this.#transmit(attempt), attempt.call.untilMs !== undefined);
  }

  /**
   * Asks for the node's health within the limits of an attempt, which also updates `report`. Fails like `send`.
   * Returns `undefined` if a proxy rejects health checks.
   */
  async check(attempt: Attempt): Promise<Outcome | undefined> {
    const health = await this.#askHealth(attempt);
    return health instanceof Refused && hidesHealth(health.status, health.isFromNode) ? undefined : health;
  }

  async #askHealth({ call: { signal }, ms, startMs, stays, mayDrop }: Attempt): Promise<Outcome> {
    for (let shared = this.#check; shared !== undefined; shared = this.#check) {
      const outcome = await within(ms, signal, (limited) => unlessAborted(shared, limited), startMs).catch((error) => {
        // If the check only ran out of its own caller's time, this call needs another.
        if (error !== CUT_SHORT && !(stays && error instanceof Unresponsive)) throw error;
      });
      if (outcome !== undefined) return outcome;
    }
    this.#sessions.checkFresh();
    const attempt = new Attempt(
      { type: 'plain', method: 'GET', path: HEALTH_PATH, signal },
      startMs + ms - performance.now(),
      stays,
    );
    const check = this.send(Object.assign(attempt, { mayDrop }));
    if (canShareWork()) this.#share(check, signal);
    return check;
  }

  #share(check: Promise<Outcome>, signal: AbortSignal | undefined): void {
    this.#check = check
      .finally(() => {
        this.#check = undefined;
      })
      .catch((error: unknown) => {
        const isOwnTimeout = error instanceof TimeUp && !(error instanceof Unresponsive);
        throw signal?.aborted || isOwnTimeout || isInterruption(error) ? CUT_SHORT : error;
      });
    this.#check.catch(() => undefined);
  }

  askChanges(body: string, signal: AbortSignal | undefined, terms?: PollTerms): Promise<SessionAnswer | undefined> {
    return this.#suspecting(this.#sessions.askChanges(body, signal, terms), true);
  }

  async *stream<T>(
    path: string,
    headers: Record<string, string>,
    signal: AbortSignal | undefined,
  ): AsyncGenerator<T, void, undefined> {
    const { responses } = this.liveness;
    const stopFollowing = this.http.followMembers();
    try {
      yield* this.http.stream<T>(path, headers, signal);
    } catch (error) {
      this.#unanswered(error, responses, false);
      throw error;
    } finally {
      stopFollowing();
    }
  }

  #suspecting<T>(request: Promise<T>, isLongPoll: boolean): Promise<T> {
    const { responses, failover } = this.liveness;
    if (failover !== undefined) request.catch((error: unknown) => this.#unanswered(error, responses, isLongPoll));
    return request;
  }

  /** @param responses the node's count when the request started */
  #unanswered(error: unknown, responses: number, isLongPoll: boolean): void {
    const { liveness } = this;
    const hasVerdict = error instanceof Unresponsive || responses !== liveness.responses;
    const wasRefused = error instanceof TypeError && !mayHaveHappened(error);
    if (hasVerdict || wasRefused || liveness.failover === undefined) return;
    if (canShareWork()) liveness.suspect();
    // A check can't outlive its request on this platform, so a missed deadline has to be proof enough.
    else if (!isLongPoll && isTimeout(error)) this.#owner.avoid();
  }

  async #transmit(attempt: Attempt): Promise<Outcome> {
    const { call } = attempt;
    const hadSession = this.#sessions.isOpen;
    const asking = this.#sessions.ask(attempt);
    // Don't await before an HTTP request: the next call of a burst must see this request in `http.calls`.
    const answer = asking && (await asking);
    if (answer !== undefined) {
      if (isExpected(call, answer.status, answer.code)) return answerOf(call, answer);
      return answer.status === BY_HTTP
        ? new NeedsHttp(`${this.url} takes this call only over HTTP`)
        : sessionRefusal(this.url, answer);
    }
    if (call.untilMs !== undefined) return this.#poll(attempt);
    // A session may open while the call waits for a socket.
    const ask = () => (hadSession || !this.#sessions.isOpen ? this.http.ask(attempt) : undefined);
    return (await this.#inSlot(this.#sockets, attempt, ask)) ?? this.#transmit(attempt);
  }

  /** If all sockets for long polls are taken, this asks without waiting. In a queue, it could miss its result. */
  #poll(attempt: Attempt): Promise<Outcome> {
    if (this.#pollSockets.take(this.url))
      return this.http.ask(attempt).finally(() => this.#pollSockets.release(this.url));
    attempt.call = { ...attempt.call, untilMs: undefined };
    return this.#inSlot(this.#shortPolls, attempt, () => this.#transmit(attempt));
  }

  /** Returns an error if the call got no slot. Nothing was sent then, so even a conditional write may move on. */
  async #inSlot<T>(slots: Slots, attempt: Attempt, task: () => T): Promise<Awaited<T> | Error> {
    const { call, ms, startMs, stays } = attempt;
    const isFree = slots.take(this.url) !== undefined;
    const wait = (signal: AbortSignal, onSilence: (reason: Error) => void) =>
      slots.wait(this.url, signal).finally(this.liveness.watch({ stays, isUnsent: true, onSilence }));
    try {
      if (!isFree) await within(ms, call.signal, wait, startMs);
    } catch (error) {
      call.signal?.throwIfAborted();
      return unreachable(this.url, error);
    }
    try {
      // With so little time left, the outcome would be unknown.
      const isShort = !isFree && risksDoubt(call) && attempt.leftMs < Math.min(ms / 2, CHECK_MS);
      return isShort ? unreachable(this.url, noAnswerWithin(ms)) : await task();
    } finally {
      slots.release(this.url);
    }
  }
}

function isTimeout(error: unknown): boolean {
  return error instanceof TimeUp || (error as Error | undefined)?.name === 'TimeoutError';
}
