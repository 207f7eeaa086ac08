import type { AccessRefusal } from '../../network/http/admin-access.js';
import type { TokenHolder } from '../../network/http/client-tokens.js';
import type { Deadline } from '../../network/http/deadlines.js';
import { awakeMs } from '../../runtime/real-time.js';
import { CLOSE } from '../../tree/ports.js';
import type { RequestId } from '../../wire/request-id.js';
import { type CallAnswer, CallReader, type DecodedCall, type EncodingClock, encodeAnswers } from './frames.js';
import { type SessionLine, SocketLine } from './session-line.js';

/** Maximum number of calls in progress per session. Further calls are read as earlier ones finish. */
export const MAX_CALLS = 1024;

/**
 * A session stops reading calls once this many response bytes are unsent. The last response may overshoot the limit.
 */
export const MAX_UNREAD_BYTES: number = 128 * 1024;

/** A session also stops once its reads in progress will return this many bytes. They may all finish at once. */
const MAX_EXPECTED_BYTES = 1024 * 1024;

/** Cached access checks, valid for one revision of the node's tokens. `undefined` means that access is allowed. */
export interface Rights {
  readonly revision: number;
  readonly holder: TokenHolder;
  readonly read: AccessRefusal | undefined;
  readonly write: AccessRefusal | undefined;
}

/** The parts of the session server that a session uses. */
export interface SessionOwner {
  /** Executes a call. It is either answered immediately, or registered with `Session.begin` and answered later. */
  make(session: Session, call: DecodedCall): void;
  /** Schedules the session to be flushed at the end of this event loop turn. */
  answered(session: Session): void;
  /** Flushes the session at the end of this tick instead, unless other sessions are waiting too. */
  hurry(): void;
  /** Counts a call by its outcome, and times it. */
  count(operation: number, answer: CallAnswer, startedMs: number): void;
  /** Counts a protocol violation. */
  refused(): void;
}

/**
 * A connection over which a client makes many concurrent calls. Calls start in order and are answered as they finish.
 * Responses from the same event loop turn are batched into one message. If too many calls are in progress or too much
 * is unread, the session stops reading to apply backpressure.
 */
export class Session {
  /** The client's address, used for rate limiting. */
  readonly address: string;
  /** The latest token that the client sent. */
  token: string | undefined;
  /** The latest deadline that the client sent. */
  deadline: Deadline | undefined;
  /** The id of the call that is being started, or of the next one. */
  requestId: RequestId | undefined;
  /** What the token allows. Looked up lazily. */
  rights: Rights | undefined;
  /** Whether the client has sent `MODES.FAILOVER`. Its long polls then end early while this node is cut off. */
  wantsCutOff = false;
  /** Whether the client has sent that mode or `MODES.MARKS`. Other clients may not understand `CUT_OFF_BIT`. */
  wantsMarks = false;
  /** Whether the client has said that it has other nodes, on which it may repeat its writes. */
  mayFailOver = false;
  /** Set once the client has asked for the members: the id of that call, and the tag of the list that it has. */
  members: { readonly id: number; readonly tag: string } | undefined;
  /** When the last message arrived, in monotonic milliseconds. */
  usedMs: number = awakeMs();
  /** By call id: ends a long poll if the client abandons it, disconnects or loses access. Bounded by `MAX_CALLS`. */
  readonly onGone: Map<number, () => void> = new Map();
  readonly #line: SessionLine;
  readonly #owner: SessionOwner;
  /**
   * Messages that still contain unread calls. Bounded by one socket read, because the socket is paused until they are
   * processed. For the node's own client, it is bounded by the program's calls.
   */
  readonly #messages: CallReader[] = [];
  /** Responses waiting to be sent. Bounded by `MAX_CALLS` and `MAX_UNREAD_BYTES`. */
  #answers: CallAnswer[] = [];
  #answerBytes = 0;
  #underWay = 0;
  #expectedBytes = 0;
  #isRefused = false;

  constructor(line: SessionLine, address: string, owner: SessionOwner) {
    this.#line = line;
    this.address = address;
    this.#owner = owner;
  }

  receive(message: Buffer): void {
    if (this.#isRefused) return;
    this.usedMs = awakeMs();
    this.#messages.push(new CallReader(message));
    this.read();
  }

  /** True while calls are in progress. A client that is waiting for a response sends nothing, but it isn't idle. */
  get isUsed(): boolean {
    return this.#underWay > 0;
  }

  /** Registers a call that `end` will answer later. Returns the call's start time. */
  begin(expectedBytes = 0): number {
    this.#expectedBytes += expectedBytes;
    this.#underWay++;
    return this.usedMs;
  }

  /** Registers a long poll, and returns a function that unregisters it. A poll with the same id ends. */
  hold(id: number, end: () => void): () => void {
    this.onGone.get(id)?.();
    this.onGone.set(id, end);
    return () => this.onGone.get(id) === end && this.onGone.delete(id);
  }

  end(operation: number, answer: CallAnswer, startedMs: number, expectedBytes = 0): void {
    this.#expectedBytes -= expectedBytes;
    this.#underWay--;
    this.answer(operation, answer, startedMs);
  }

  answer(operation: number, answer: CallAnswer, startedMs: number = this.usedMs): void {
    this.#owner.count(operation, answer, startedMs);
    if (this.#answers.length === 0) this.#owner.answered(this);
    this.#answers.push(answer);
    this.#answerBytes += answer.body?.byteLength ?? 0;
  }

  /**
   * Sends the responses promptly if no other call could share their message. A client in this process must wait for the
   * end of the turn, or its calls would starve the event loop.
   */
  hurry(): void {
    if (this.#underWay === 0 && this.#line instanceof SocketLine) this.#owner.hurry();
  }

  /** Sends the queued responses. */
  flush(clock: EncodingClock, isCutOff: boolean): void {
    const answers = this.#answers;
    this.#answers = [];
    this.#answerBytes = 0;
    this.#line.send(encodeAnswers(answers, clock, isCutOff && this.wantsMarks));
    this.read();
  }

  /** Closes the session if no calls or responses are pending. */
  leave(): void {
    if (this.#underWay === 0 && this.#answers.length === 0) this.#line.close(CLOSE.goingAway);
  }

  /** Closes the session after a protocol violation, and discards any calls that haven't been read. */
  refuse(reason: string): void {
    if (this.#isRefused) return;
    this.#isRefused = true;
    this.#owner.refused();
    this.#messages.length = 0;
    this.#line.close(CLOSE.policy, reason);
  }

  /** Response bytes that the kernel hasn't accepted yet. */
  get unreadBytes(): number {
    return this.#line.unreadBytes;
  }

  cut(): void {
    this.#line.cut();
  }

  get #hasCapacity(): boolean {
    const mayStart = this.#underWay < MAX_CALLS && this.#expectedBytes < MAX_EXPECTED_BYTES;
    return mayStart && this.#answerBytes + this.unreadBytes < MAX_UNREAD_BYTES;
  }

  /** Starts queued calls while there is capacity. */
  read(): void {
    if (this.#messages.length === 0) return;
    for (let [message] = this.#messages; message !== undefined && this.#hasCapacity; [message] = this.#messages) {
      const call = message.next();
      if (call === undefined) this.refuse('malformed message');
      else this.#owner.make(this, call);
      if (message.isAtEnd) this.#messages.shift();
    }
    this.#line.setPaused(this.#messages.length > 0);
  }
}
