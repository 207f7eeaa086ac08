import { resolvable } from '../../basics/promises.js';
import { LATE_STATUS } from '../../contract/http-api.js';
import {
  IN_PROCESS,
  MAX_BATCH_BYTES,
  MEMBERS_STATUS,
  OPERATIONS,
  SESSION_PATH,
  TIME_STATUS,
} from '../../contract/session-format.js';
import { type Question, Questions } from '../../ports/questions.js';
import { isArrayBuffer } from '../arguments.js';
import { every, noAnswerWithin, onAbort, platformClock, startTimeout, unlessAborted } from '../time.js';
import type { WebSocketClass, WebSocketLike } from '../types.js';
import { DROPPED_MS, type Liveness, STALE_MS, TICK_MS, type Unresponsive } from './liveness.js';
import type { MemberNews } from './member-list.js';
import type { Report } from './report.js';
import { CallBatch, readAnswers, type SessionAnswer, type SessionCall } from './session-frames.js';

/** An idle session is closed after this time. Keep it short, because an open session prevents Node.js from exiting. */
const IDLE_MS = 300;
/** The same after `keepOpen`. A node that needs room may close a session that has been idle for 10 s. */
const KEPT_IDLE_MS = 4000;

/** Maximum number of concurrent long polls. This leaves half of a session's capacity for other calls. */
const MAX_HELD = 512;

/** Only pings, deadlines and the request for members have this id. */
const PING_ID = 0;
/** The id of calls that get no answer. */
const NO_ID = -1;

/** A burst of calls waits this many ticks for a session to open. A proxy may stall the handshake forever. */
const OPENING_TICKS = 10;

interface SessionOwner {
  /** Whether HTTP calls are in flight. If so, the session stays open, since more calls may follow when they finish. */
  isCalling(): boolean;
  readonly liveness: Liveness;
  readonly report: Report;
  readonly canFailOver: boolean;
  readonly members: MemberNews | undefined;
  toldTime(clusterMs: number): void;
  /** Called when the session opens, at most once. */
  opened(): void;
  /** Called exactly once, when the session closes or fails to open. */
  ended(end: SessionEnd): void;
}

/**
 * - `unused`: we closed the session because it was idle.
 * - `lost`: the node or the network closed or dropped it.
 * - `refused`: it never opened.
 * - `silent`: it opened, but never answered. A proxy may be dropping all messages.
 */
export type SessionEnd = 'unused' | 'lost' | 'refused' | 'silent';

/**
 * Multiplexes calls to one node over a WebSocket. Calls made at about the same time are sent as one message.
 */
export class Session {
  readonly #socket: WebSocketLike;
  readonly #owner: SessionOwner;
  readonly #isInProcess: boolean;
  /** Pending calls. Needs no limit, since each has a caller waiting for it. */
  readonly #asked = new Questions<SessionAnswer | undefined, undefined>(platformClock, {
    slackMs: TICK_MS / 2,
    onTimeout: (overdue) => this.#timedOut(overdue),
  });
  /** The long polls that the node hasn't answered, even if they were aborted. Bounded by `MAX_HELD`. */
  readonly #held = new Set<number>();
  readonly #batch = new CallBatch();
  #stopLooking: () => void;
  #idleMs = IDLE_MS;
  #phase: 'opening' | 'open' | 'over' = 'opening';
  /** Set while calls are open and no message has come. */
  #endWatch: (() => void) | undefined;
  #unusedMs = 0;
  #isPinging = false;
  #hasAnswered = false;
  #hasAskedForMarks = false;
  /** The deadline that applies to the next change. */
  #deadline = '0-0';
  /** Whether the node has been quiet for so long that the connection may be gone. */
  #isStale = false;
  /** Whether the current watch expects a message soon. */
  #isDue = false;
  #ticks = 0;

  /** The number of calls that wait for the session to open. */
  #awaiting = 0;
  /** Resolves when the session opens or ends, with the reason if the node was silent. */
  readonly #opening = resolvable<Unresponsive | undefined>();

  /** Resolves when the session has taken too long to open. */
  readonly #patience = resolvable<undefined>();

  /** Starts connecting to the node at `url`. */
  constructor(Socket: WebSocketClass, url: string, token: string | undefined, owner: SessionOwner) {
    this.#socket = new Socket(url.replace(/^http/, 'ws') + SESSION_PATH);
    this.#socket.binaryType = 'arraybuffer';
    this.#owner = owner;
    this.#isInProcess = IN_PROCESS in Socket;
    const opened = (): void => {
      if (token !== undefined) this.#send(NO_ID, { operation: OPERATIONS.TOKEN, key: '', body: token });
      if (owner.members) this.#send(PING_ID, { operation: OPERATIONS.MEMBERS, key: '', body: owner.members.tag() });
      if (this.#phase === 'opening') this.#phase = 'open';
      this.#unusedMs = 0;
      this.#socket.unref?.();
      this.#forgetWatch();
      owner.opened();
      this.#opening.resolve(undefined);
    };
    if (this.#isInProcess) opened();
    else this.#socket.onopen = opened;
    this.#socket.onmessage = ({ data }: { readonly data: unknown }) => this.#receive(data);
    this.#socket.onclose = () => this.#end();
    this.#socket.onerror = () => this.#end();
    this.#stopLooking = every(TICK_MS, () => this.#look());
  }

  get isOpen(): boolean {
    return this.#phase === 'open';
  }

  get hasAnswered(): boolean {
    return this.#hasAnswered;
  }

  /** Whether the session is about to open. Ticks measure that, because a burst of calls can stall the process. */
  get opensSoon(): boolean {
    return !this.isOpen && this.#ticks < OPENING_TICKS;
  }

  /**
   * Waits up to `ms` for the session to open or end. Rejects if the node is silent, or if `signal` aborts.
   *
   * @param isBrief wait only while `opensSoon`
   */
  async opened(ms: number, signal: AbortSignal | undefined, isBrief = false): Promise<void> {
    this.#awaiting++;
    const timeout = resolvable<undefined>();
    const cancel = startTimeout(ms, () => timeout.resolve(undefined));
    try {
      const ends = isBrief ? [this.#opening, timeout, this.#patience] : [this.#opening, timeout];
      const silence = await unlessAborted(Promise.race(ends.map(({ promise }) => promise)), signal);
      if (silence !== undefined) throw silence;
    } finally {
      cancel();
      this.#awaiting--;
    }
  }

  /** Whether a call can rely on the connection. If it can't, this starts a ping. */
  checkFresh(): boolean {
    if (this.#isInProcess) return true;
    this.#isStale ||= this.#hasAnswered && !this.#owner.liveness.wasHeardWithin(STALE_MS);
    if (this.#isStale) this.#ping();
    return !this.#isStale;
  }

  /** Tests override this to keep a session open. Stopping the ticks would also stop the connection checks. */
  get isIdle(): boolean {
    return this.isOpen && this.#unusedMs > this.#idleMs;
  }

  /** Keeps the session open between bursts of calls, if it can do so without keeping the process alive. */
  keepOpen(): void {
    if (this.#idleMs === KEPT_IDLE_MS || this.#isInProcess || this.#socket.unref === undefined) return;
    this.#idleMs = KEPT_IDLE_MS;
    this.#stopLooking();
    this.#stopLooking = every(TICK_MS, () => this.#look(), false);
  }

  close(): void {
    this.#end('unused');
  }

  setDeadline(text: string | undefined): void {
    if (text === undefined || text === this.#deadline) return;
    this.#deadline = text;
    this.#sendDeadline();
  }

  /** Also carries the session's modes, because a change may need its own mode for another option. */
  #sendDeadline(): void {
    const modes = { canFailOver: this.#owner.canFailOver, wantsMarks: true };
    this.#send(PING_ID, { operation: OPERATIONS.DEADLINE, key: '', body: this.#deadline, ...modes });
  }

  get canHoldMore(): boolean {
    return this.#held.size < MAX_HELD;
  }

  /**
   * Resolves with the answer, or with `undefined` if the session closes first. Rejects with `TimeUp` after `ms` or
   * if the node is silent, and with the abort reason if `signal` aborts.
   */
  ask(
    call: SessionCall,
    ms: number,
    signal: AbortSignal | undefined,
    requestId?: string,
  ): Promise<SessionAnswer | undefined> {
    if (signal?.aborted) return Promise.reject(signal.reason);
    const { id, answer } = this.#asked.open(ms, undefined);
    this.#unusedMs = 0;
    if (this.#asked.size === 1) this.#socket.ref?.();
    if (signal !== undefined) {
      const forget = onAbort(signal, () => {
        this.#asked.fail(id, signal.reason);
        if (this.#held.has(id)) this.#send(NO_ID, { operation: OPERATIONS.ABANDON, key: '', ttl: id, body: '' });
        this.#unrefIfIdle();
      });
      answer.then(forget, forget);
    }
    if (call.isHeld) this.#held.add(id);
    try {
      if (call.isQuorum) this.#askForMarks();
      if (requestId !== undefined) this.#send(NO_ID, { operation: OPERATIONS.REQUEST_ID, key: '', body: requestId });
      this.#send(id, call);
    } catch (error) {
      this.#asked.fail(id, error);
    }
    return answer;
  }

  /** A quorum read needs its mode for that, so a repeat of the deadline asks the node to say when it is cut off. */
  #askForMarks(): void {
    if (this.#hasAskedForMarks) return;
    this.#hasAskedForMarks = true;
    this.#sendDeadline();
  }

  /** Under fake timers an idle session may never close, so it must not keep the process alive. */
  #unrefIfIdle(): void {
    if (this.#asked.size === 0) this.#socket.unref?.();
  }

  /** Browsers can't send WebSocket pings. Repeating the deadline changes nothing, and doesn't count as a call. */
  #ping(): void {
    if (this.#isPinging || !this.isOpen) return;
    this.#isPinging = true;
    this.#sendDeadline();
  }

  #send(id: number, call: SessionCall): void {
    const isFirst = this.#batch.size === 0;
    this.#batch.add(id, call);
    if (this.#batch.size >= MAX_BATCH_BYTES) return this.#flush();
    if (!isFirst) return;
    // Under fake timers the turn may never end. So wait for it only if an answer is due, which flushes the batch too.
    if (!this.#isInProcess && this.#asked.size - this.#held.size > 1) atEndOfTurn(() => this.#flush());
    else void Promise.resolve().then(() => this.#flush());
  }

  #flush(): void {
    if (this.#batch.size === 0) return;
    const message = this.#batch.take();
    if (this.#phase !== 'over') this.#socket.send(message);
  }

  #receive(data: unknown): void {
    this.#isPinging = this.#isStale = false;
    this.#hasAnswered = true;
    this.#owner.liveness.heard();
    this.#forgetWatch();
    const take = (id: number, answer: SessionAnswer) => {
      if (answer.isCutOff) this.#owner.liveness.heard(true);
      if (answer.status === TIME_STATUS || answer.status === LATE_STATUS) this.#owner.toldTime(answer.createdMs);
      if (answer.status === TIME_STATUS) {
        this.#owner.report.heard(answer.tag);
        this.#owner.report.enclave = new TextDecoder().decode(answer.body);
      }
      if (answer.status === MEMBERS_STATUS) this.#owner.members?.heard(new TextDecoder().decode(answer.body));
      this.#held.delete(id);
      this.#asked.settle(id, answer);
    };
    if (!isArrayBuffer(data) || !readAnswers(data, take)) return this.#end();
    this.#flush();
    this.#unrefIfIdle();
  }

  #timedOut(overdue: readonly Question<unknown, unknown>[]): void {
    for (const { id, timeoutMs } of overdue) this.#asked.fail(id, noAnswerWithin(timeoutMs));
    this.#ping();
  }

  /** Whether any call other than a long poll is pending. */
  get #isExpecting(): boolean {
    for (const { id } of this.#asked.all()) if (!this.#held.has(id)) return true;
    return false;
  }

  /** Tells `Liveness` whether a message is due. */
  #checkConnection(): void {
    const isDue = this.#isExpecting || this.#isPinging || this.#awaiting > 0;
    if (isDue !== this.#isDue || (!isDue && this.#asked.size === 0)) this.#forgetWatch();
    this.#isDue = isDue;
    if (isDue || this.#asked.size > 0) this.#endWatch ??= this.#watch();
  }

  /** Checks the connection, and closes the session if it is idle. */
  #look(): void {
    this.#owner.liveness.countPauses();
    if (++this.#ticks === OPENING_TICKS) this.#patience.resolve(undefined);
    if (!this.#isInProcess) this.#checkConnection();
    const isNeeded = this.#asked.size + this.#awaiting > 0 || (this.isOpen && this.#owner.isCalling());
    this.#unusedMs = isNeeded ? 0 : this.#unusedMs + TICK_MS;
    if (this.isIdle) this.#end('unused');
    else if (!this.isOpen && this.#unusedMs > STALE_MS) this.#end();
  }

  #watch(): () => void {
    const { liveness } = this.#owner;
    return liveness.watch({
      waitsMs: this.#isDue ? 0 : liveness.pingMs,
      ping: () => this.#ping(),
      droppedMs: this.isOpen ? DROPPED_MS : STALE_MS,
      onDropped: () => this.#end(this.isOpen && !this.#hasAnswered ? 'silent' : undefined),
      onSilence: (reason) => {
        for (const { id } of this.#asked.all()) this.#asked.fail(id, reason);
        this.#opening.resolve(reason);
        this.#end('lost');
      },
    });
  }

  #forgetWatch(): void {
    this.#endWatch?.();
    this.#endWatch = undefined;
  }

  #end(end: SessionEnd = this.isOpen ? 'lost' : 'refused'): void {
    if (this.#phase === 'over') return;
    this.#phase = 'over';
    this.#stopLooking();
    this.#forgetWatch();
    this.#socket.close();
    this.#asked.settleAll(undefined);
    this.#owner.ended(end);
    this.#opening.resolve(undefined);
  }
}

/** Runs `task` at the end of this turn of the event loop, so that all calls made during the turn share a batch. */
const atEndOfTurn: (task: () => void) => void =
  (globalThis as { setImmediate?: (task: () => void) => void }).setImmediate ?? ((task) => setTimeout(task, 0));
