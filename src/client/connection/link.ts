import type { ClientAnswer } from '../entry.js';
import { isInterruption, isLate, mayHaveHappened, sessionRefusal, unreachable } from '../errors.js';
import { Slots } from '../slots.js';
import { noAnswerWithin, pause, TimeUp, within } from '../time.js';
import type { Attempt } from './attempt.js';
import type { Deadlines } from './deadlines.js';
import { HttpChannel, type HttpParts, MAX_REQUESTS } from './http-channel.js';
import { CHECK_MS, type Failover, Liveness, Unresponsive } from './liveness.js';
import { isChange, isExpected, isSentOnce } from './node-request.js';
import { canShareWork } from './platform.js';
import { answerOf } from './session-calls.js';
import type { SessionAnswer } from './session-frames.js';
import { type SessionParts, Sessions } from './sessions.js';

/** A change moves on to the next node after missing this many deadlines. */
const MAX_MISSES = 8;

type Outcome = ClientAnswer | Error;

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
  readonly liveness: Liveness;
  readonly #owner: LinkOwner;
  readonly #deadlines: Deadlines;
  readonly #http: HttpChannel;
  readonly #sessions: Sessions;
  readonly #sockets = new Slots(MAX_REQUESTS);
  readonly #pollSockets = new Slots(MAX_REQUESTS);
  /** For long polls that found no connection. They leave half of the sockets to other calls. */
  readonly #shortPolls = new Slots(MAX_REQUESTS / 2);

  constructor(url: string, parts: HttpParts & SessionParts, owner: LinkOwner) {
    this.url = url;
    this.#owner = owner;
    this.#deadlines = parts.deadlines;
    this.liveness = new Liveness(
      (reach, signal) => this.#http.checkHealth(reach, signal),
      parts.canFailOver ? owner : undefined,
    );
    this.#http = new HttpChannel(url, parts, this.liveness);
    this.#sessions = new Sessions(url, parts, this.liveness, () => this.#http.isCalling);
  }

  /** Closes the sessions for good. Reads that are still running finish over HTTP. */
  close(): void {
    this.#sessions.close();
    this.liveness.close();
  }

  get isInProcess(): boolean {
    return this.#sessions.isInProcess;
  }

  isWithMajority(): Promise<boolean> {
    return this.#http.isWithMajority();
  }

  /** Returns an error if the node refused the call, or if nothing was sent. Rejects if a request got no response. */
  send(attempt: Attempt): Promise<Outcome> {
    const sending = isChange(attempt.call) ? this.#sendChange(attempt) : this.#transmit(attempt);
    return this.#suspecting(sending, attempt.call.untilMs !== undefined);
  }

  askChanges(body: string, signal: AbortSignal | undefined): Promise<SessionAnswer | undefined> {
    return this.#suspecting(this.#sessions.askChanges(body, signal), true);
  }

  async *stream<T>(
    path: string,
    headers: Record<string, string>,
    signal: AbortSignal | undefined,
  ): AsyncGenerator<T, void, undefined> {
    const { responses } = this.liveness;
    try {
      yield* this.#http.stream<T>(path, headers, signal);
    } catch (error) {
      this.#unanswered(error, responses, false);
      throw error;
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
    const isKnown =
      error instanceof Unresponsive ||
      responses !== liveness.responses ||
      (error instanceof TypeError && !mayHaveHappened(error));
    if (isKnown || liveness.failover === undefined) return;
    if (canShareWork()) liveness.suspect();
    // A check can't outlive its request on this platform, so a missed deadline has to be proof enough.
    else if (!isLongPoll && isTimeout(error)) this.#owner.avoid();
  }

  /** Sends a change again if it misses its deadline. If its outcome is unknown, this ends only after the deadline. */
  async #sendChange(attempt: Attempt): Promise<Outcome> {
    for (let misses = 1; ; misses++) {
      const sentMs = performance.now();
      const outcome = await this.#transmit(attempt).catch(async (error: unknown) => {
        await this.#abandon(attempt, error);
        throw error;
      });
      if (!(outcome instanceof Error)) {
        this.#met(attempt, performance.now() - sentMs);
        return outcome;
      }
      await this.#abandon(attempt, outcome);
      if (!isLate(outcome) || misses === MAX_MISSES) return outcome;
      const tookMs = performance.now() - sentMs;
      const pauseMs = this.#deadlines.missed(tookMs);
      await pause(Math.min(pauseMs, attempt.leftMs), attempt.call.signal);
      // A timeout would turn this clear refusal into an unknown outcome.
      if (attempt.leftMs <= 1 + Math.min(tookMs, CHECK_MS)) return outcome;
    }
  }

  #met({ call }: Attempt, tookMs: number): void {
    if (this.isInProcess && call.untilMs === undefined) this.#deadlines.metInProcess(tookMs);
    else this.#deadlines.met(tookMs);
  }

  async #abandon(attempt: Attempt, fault: unknown): Promise<void> {
    attempt.failed(fault);
    // Other calls shouldn't meet the same fault while this one waits.
    if (attempt.mayStillApply) this.#owner.avoid();
    await attempt.waitOut(attempt.call.signal);
  }

  async #transmit(attempt: Attempt): Promise<Outcome> {
    const [{ call }, hadSession] = [attempt, this.#sessions.isOpen];
    const answer = await this.#sessions.ask(attempt);
    if (answer !== undefined)
      return isExpected(call, answer.status) ? answerOf(call, answer) : sessionRefusal(this.url, answer);
    if (attempt.mayStillApply) await attempt.waitOut(call.signal);
    if (call.untilMs !== undefined) return this.#poll(attempt);
    // A session may open while the call waits for a socket.
    const ask = () => (hadSession || !this.#sessions.isOpen ? this.#askByHttp(attempt) : undefined);
    return (await this.#inSlot(this.#sockets, attempt, ask)) ?? this.#transmit(attempt);
  }

  /** If all sockets for long polls are taken, this asks without waiting. In a queue, it could miss its result. */
  #poll(attempt: Attempt): Promise<Outcome> {
    if (this.#pollSockets.take(this.url))
      return this.#askByHttp(attempt).finally(() => this.#pollSockets.release(this.url));
    attempt.call = { ...attempt.call, untilMs: undefined };
    return this.#inSlot(this.#shortPolls, attempt, () => this.#transmit(attempt));
  }

  /** Retries once, because a keep-alive connection goes stale when its node restarts and we only find out by using it. */
  async #askByHttp(attempt: Attempt): Promise<Outcome> {
    try {
      return await this.#http.ask(attempt);
    } catch (error) {
      const mayRepeat = !isSentOnce(attempt.call) && !(error instanceof TimeUp) && !isInterruption(error);
      if (!mayRepeat || this.liveness.responses === 0) throw error;
      attempt.failed(error);
      await attempt.waitOut(attempt.call.signal);
      return this.#http.ask(attempt);
    }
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
      const isShort = !isFree && isSentOnce(call) && attempt.leftMs < Math.min(ms / 2, CHECK_MS);
      return isShort ? unreachable(this.url, noAnswerWithin(ms)) : await task();
    } finally {
      slots.release(this.url);
    }
  }
}

function isTimeout(error: unknown): boolean {
  return error instanceof TimeUp || (error as Error | undefined)?.name === 'TimeoutError';
}
