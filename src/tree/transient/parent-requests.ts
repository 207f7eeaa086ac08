import { NO_BYTES } from '../../basics/entry.js';
import type { Version } from '../../basics/version.js';
import { type Clock, counters, type Ports, type Timer } from '../../ports/ports.js';
import { type Question, Questions } from '../../ports/questions.js';
import type { Bandwidth } from '../../replication/repair/bandwidth.js';
import {
  type AnswerFrame,
  type AskFrame,
  type AskKind,
  type Frame,
  framesIn,
  type KeyRead,
  MAX_QUESTIONS,
  type ReadResult,
  type ResultsFrame,
} from '../frame.js';
import type { ParentLink } from './parent-link.js';

/** Maximum number of requests that wait on this node to be sent. The limits on pending changes bound their bytes. */
export const MAX_UNSENT_QUESTIONS = 1024;
/** A request that is still unsent after this long is refused, which bounds the delay in the queue. */
const MAX_WAIT_MS = 1000;
/** The retry delay if the rate limit is reached, in milliseconds. */
const RETRY_MS = 5;

export interface ParentAnswer extends Pick<AnswerFrame, 'status' | 'body'> {
  /** Set instead of `body` if the response came in a `results` frame. */
  readonly batched?: { readonly result: ReadResult; readonly frame: ResultsFrame };
}

type Request = AskFrame | KeyRead;

/**
 * What a request's timeout does. A client waits for a `read`, so it fails at once. A `replica` request doesn't time out
 * while it or its response may be under way, which takes two round trips to rule out:
 *
 * - `confirm-request`: the first proves that the parent has the request. The parent then gets the whole timeout again.
 * - `confirm-no-response`: the second proves that no response is on its way.
 */
interface TimeoutStep {
  next: 'fail' | 'confirm-request' | 'confirm-no-response';
}

const UNREACHED: ParentAnswer = { status: 'unreached', body: NO_BYTES };
const OVERLOADED: ParentAnswer = { status: 'overloaded', body: NO_BYTES };

/** Sends requests to the parent in order, as fast as its limits allow, and matches its responses. */
export class ParentRequests {
  readonly #clock: Clock;
  readonly #link: ParentLink;
  readonly #frameRate: Bandwidth;
  readonly #questions: Questions<ParentAnswer, TimeoutStep>;
  /** The open questions that haven't been sent yet, by id, oldest first. */
  readonly #unsent = new Map<number, { readonly request: Request; readonly timeoutMs: number }>();
  /** The ids of the questions that were opened since the last `#sendNew`. */
  readonly #new: number[] = [];
  readonly #counters;
  #timer: Timer | undefined;
  #isOver = false;

  /** @param frameRate shared with all other frames to the parent */
  constructor({ clock, metrics }: Pick<Ports, 'clock' | 'metrics'>, link: ParentLink, frameRate: Bandwidth) {
    this.#clock = clock;
    this.#link = link;
    this.#frameRate = frameRate;
    this.#questions = new Questions(clock, {
      maxCount: MAX_QUESTIONS + MAX_UNSENT_QUESTIONS,
      onTimeout: (overdue) => {
        for (const question of overdue) this.#timedOut(question);
        this.#send();
      },
    });
    this.#counters = counters(metrics, {
      repram_tree_questions_refused_total: 'Requests not sent to the parent because too many were in flight.',
    });
  }

  get isIdle(): boolean {
    return this.#questions.size === 0;
  }

  /** Resolves with `unreached` if no response came, and with `overloaded` if the request was never sent. Never rejects. */
  ask(kind: AskKind, body: Uint8Array, timeoutMs: number): Promise<ParentAnswer> {
    const next = kind === 'replica' ? 'confirm-request' : 'fail';
    const answer = this.#open(timeoutMs, next, (id) => ({ type: 'ask', id, kind, body }));
    this.#sendNew();
    return answer;
  }

  /** Like `ask`, but the reads from one turn of the event loop share a frame. */
  read(key: string, held: Version | undefined, timeoutMs: number): Promise<ParentAnswer> {
    if (this.#new.length === 0) this.#clock.setTimer(0, this.#sendNew);
    return this.#open(timeoutMs, 'fail', (id) => ({ id, key, held }));
  }

  settle(frame: AnswerFrame | ResultsFrame): void {
    if (frame.type === 'answer') this.#settle(frame.id, frame);
    else
      for (const result of frame.results)
        this.#settle(result.id, { status: result.status, body: NO_BYTES, batched: { result, frame } });
    this.#send();
  }

  /** Fails the unsent requests, and all later ones. Requests in flight can still get their responses. */
  stopSending(): void {
    this.#isOver = true;
    this.#timer?.cancel();
    for (const id of this.#unsent.keys()) this.#questions.settle(id, OVERLOADED);
    this.#unsent.clear();
  }

  /** Fails all open requests, and all later ones. */
  end(): void {
    this.stopSending();
    this.#questions.settleAll(UNREACHED);
  }

  #open(timeoutMs: number, next: TimeoutStep['next'], requestOf: (id: number) => Request): Promise<ParentAnswer> {
    if (this.#isOver) return Promise.resolve(UNREACHED);
    if (!this.#questions.hasRoomFor()) return Promise.resolve(this.#refusal());
    const { id, answer } = this.#questions.open(timeoutMs, { next });
    this.#unsent.set(id, { request: requestOf(id), timeoutMs });
    this.#new.push(id);
    return answer;
  }

  #settle(id: number, answer: ParentAnswer): void {
    if (!this.#unsent.has(id)) this.#questions.settle(id, answer);
  }

  readonly #sendNew = (): void => {
    this.#send();
    for (const id of this.#new.splice(0)) {
      const unsent = this.#unsent.get(id);
      if (unsent !== undefined) this.#questions.extend(id, Math.min(unsent.timeoutMs, MAX_WAIT_MS));
    }
  };

  #send(): void {
    const reads: KeyRead[] = [];
    for (const { request, timeoutMs } of this.#unsent.values()) {
      if (this.#questions.size - this.#unsent.size >= MAX_QUESTIONS) break;
      if (!this.#frameRate.isOpen) {
        this.#sendLater();
        break;
      }
      this.#unsent.delete(request.id);
      this.#questions.extend(request.id, timeoutMs);
      if ('key' in request) reads.push(request);
      else this.#transmit(request);
    }
    if (reads.length > 0) this.#transmit({ type: 'reads', reads });
  }

  #transmit(frame: Frame): void {
    this.#frameRate.spend(framesIn(frame));
    this.#link.send(frame);
  }

  #sendLater(): void {
    this.#timer ??= this.#clock.setTimer(RETRY_MS, () => {
      this.#timer = undefined;
      this.#send();
    });
  }

  #refusal(): ParentAnswer {
    this.#counters.repram_tree_questions_refused_total.inc();
    return OVERLOADED;
  }

  #timedOut({ id, note, timeoutMs }: Question<ParentAnswer, TimeoutStep>): void {
    if (this.#unsent.delete(id)) return this.#questions.settle(id, this.#refusal());
    if (note.next === 'fail') return this.#questions.settle(id, UNREACHED);
    if (note.next === 'confirm-no-response')
      return this.#link.afterRoundTrip(() => this.settle({ type: 'answer', id, ...UNREACHED }));
    note.next = 'confirm-no-response';
    this.#link.afterRoundTrip(() => this.#questions.extend(id, timeoutMs));
  }
}
