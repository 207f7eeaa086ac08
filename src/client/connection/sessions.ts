import { type Question, Questions } from '../../gossip/ports/questions.js';
import { KEEP_TTL } from '../../gossip/wire/conditional-change.js';
import { isArrayBuffer, type RequestBody } from '../arguments.js';
import { type ClientAnswer, whole } from '../entry.js';
import { LATE_STATUS } from '../http-api.js';
import { BY_HTTP, MAX_BATCH_BYTES, MAX_BODY_BYTES, OPERATIONS, SESSION_PATH, TIME_STATUS } from '../session-format.js';
import { every, noAnswerWithin, onAbort, pause, platformClock } from '../time.js';
import { type AskedTtl, isExact, secondsIn } from '../ttls.js';
import type { WebSocketClass, WebSocketLike } from '../types.js';
import { isOnQueue, isSentOnce, type JobCall, type NodeRequest } from './node-request.js';
import { CallBatch, readAnswers, type SessionAnswer, type SessionCall } from './session-frames.js';

/** Interval between checks for an idle or dead session. Counting checks leaves out the time that the process stalls. */
const LOOK_MS = 100;

/** Calls that time out within this time of each other fail together. */
const SLACK_MS = 50;

/** An idle session is closed after this time. Keep it short, because an open session prevents Node.js from exiting. */
const IDLE_MS = 300;

/** Timeout for opening a session. Ordinary calls use HTTP in the meantime. */
const OPENING_MS = 5000;

/** If calls are waiting and nothing arrives, the session is pinged after the first time and closed after the second. */
const PING_MS = 500;
const DEAD_MS = 2000;

/** After this long without input, the connection may have been dropped. Calls use HTTP until it answers a ping. */
const STALE_MS = 5000;

/** Browsers can't send WebSocket pings. Every release answers this call at once, and any answer will do. */
const PING: SessionCall = { operation: OPERATIONS.HEAD, key: 'ping' };
/** Only pings and deadlines have this id. */
const PING_ID = 0;

interface SessionOwner {
  /** Whether HTTP calls are in flight. If so, the session stays open, since more calls may follow when they finish. */
  isCalling(): boolean;
  /** Calls `onHung` if the node hangs. Returns a function that stops watching. */
  watch(onHung: () => void): () => void;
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
type SessionEnd = 'unused' | 'lost' | 'refused' | 'silent';

/**
 * Multiplexes calls to one node over a WebSocket. Calls made at about the same time are sent as one message.
 */
class Session {
  readonly #socket: WebSocketLike;
  readonly #owner: SessionOwner;
  /** Pending calls. Needs no limit, since each has a caller waiting for it. */
  readonly #asked = new Questions<SessionAnswer | undefined, undefined>(platformClock, {
    slackMs: SLACK_MS,
    onTimeout: (overdue) => this.#timedOut(overdue),
  });
  /**
   * The long polls that the node hasn't answered. This includes aborted polls, which the node can't know about. Bounded
   * by `MAX_HELD`.
   */
  readonly #held = new Set<number>();
  readonly #batch = new CallBatch();
  readonly #stopLooking: () => void;
  #isOpen = false;
  #isOver = false;
  /** Stops hang detection. Set only while calls are pending. */
  #endWatch: (() => void) | undefined;
  #unusedMs = 0;
  /** How long an answer has been due without any input. */
  #quietMs = 0;
  #isPinging = false;
  #hasAnswered = false;
  /** The deadline that applies to the next change, or false if the node's release has none. */
  #deadline: string | false = '';
  /** When the session opened or last received a message. */
  #heardMs = 0;

  /** Starts connecting to the node at `url`. */
  constructor(Socket: WebSocketClass, url: string, token: string | undefined, owner: SessionOwner) {
    this.#socket = new Socket(url.replace(/^http/, 'ws') + SESSION_PATH);
    this.#socket.binaryType = 'arraybuffer';
    this.#owner = owner;
    this.#socket.onopen = () => {
      if (token !== undefined) this.#send(-1, { operation: OPERATIONS.TOKEN, key: '', body: token });
      this.#isOpen = !this.#isOver;
      this.#unusedMs = 0;
      this.#heardMs = performance.now();
      this.#socket.unref?.();
      owner.opened();
    };
    this.#socket.onmessage = ({ data }: { readonly data: unknown }) => this.#receive(data);
    this.#socket.onclose = () => this.#end();
    this.#socket.onerror = () => this.#end();
    this.#stopLooking = every(LOOK_MS, () => this.#look());
  }

  get isOpen(): boolean {
    return this.#isOpen;
  }

  /** Whether a call can rely on the connection. If it can't, this starts a ping. */
  checkFresh(): boolean {
    if (performance.now() - this.#heardMs < STALE_MS) return true;
    this.#ping();
    return false;
  }

  close(): void {
    this.#end('unused');
  }

  setDeadline(text: string | undefined): void {
    if (text === undefined || this.#deadline === false || text === this.#deadline) return;
    this.#deadline = text;
    this.#send(PING_ID, { operation: OPERATIONS.DEADLINE, key: '', body: text });
  }

  get canHoldMore(): boolean {
    return this.#held.size < MAX_HELD;
  }

  /**
   * Resolves with the answer, or with `undefined` if the session closes first. Rejects with `TimeUp` after `ms`, or
   * with the abort reason if `signal` aborts.
   */
  ask(call: SessionCall, ms: number, signal: AbortSignal | undefined): Promise<SessionAnswer | undefined> {
    if (signal?.aborted) return Promise.reject(signal.reason);
    const { id, answer } = this.#asked.open(ms, undefined);
    this.#unusedMs = 0;
    if (this.#asked.size === 1) this.#socket.ref?.();
    if (signal !== undefined) {
      const forget = onAbort(signal, () => {
        this.#asked.fail(id, signal.reason);
        this.#unrefIfIdle();
      });
      answer.then(forget, forget);
    }
    if (call.isHeld || call.operation === OPERATIONS.WAIT || call.operation === OPERATIONS.WATCH) this.#held.add(id);
    try {
      this.#send(id, call);
    } catch (error) {
      this.#asked.fail(id, error);
    }
    return answer;
  }

  /** Under fake timers an idle session may never close, so it must not keep the process alive. */
  #unrefIfIdle(): void {
    if (this.#asked.size === 0) this.#socket.unref?.();
  }

  #ping(): void {
    if (!this.#isPinging) this.#send(PING_ID, PING);
    this.#isPinging = true;
  }

  #send(id: number, call: SessionCall): void {
    const isFirst = this.#batch.size === 0;
    this.#batch.add(id, call);
    if (this.#batch.size >= MAX_BATCH_BYTES) return this.#flush();
    if (!isFirst) return;
    // Under fake timers the turn may never end. So wait for it only if an answer is due, which flushes the batch too.
    if (this.#asked.size - this.#held.size > 1) atEndOfTurn(() => this.#flush());
    else void Promise.resolve().then(() => this.#flush());
  }

  #flush(): void {
    if (this.#batch.size === 0) return;
    const message = this.#batch.take();
    if (!this.#isOver) this.#socket.send(message);
  }

  #receive(data: unknown): void {
    this.#heardMs = performance.now();
    this.#quietMs = 0;
    this.#isPinging = false;
    this.#hasAnswered = true;
    const take = (id: number, answer: SessionAnswer) => {
      if (answer.status === TIME_STATUS || answer.status === LATE_STATUS) this.#owner.toldTime(answer.createdMs);
      if (id === PING_ID && answer.status === UNKNOWN) this.#deadline = false;
      this.#held.delete(id);
      this.#asked.settle(id, answer);
    };
    if (!isArrayBuffer(data) || !readAnswers(data, take)) return this.#end();
    this.#flush();
    this.#unrefIfIdle();
  }

  #timedOut(overdue: readonly Question<unknown, unknown>[]): void {
    for (const { id, timeoutMs } of overdue) this.#asked.fail(id, noAnswerWithin(timeoutMs));
    if (overdue.some(({ sinceMs }) => this.#heardMs <= sinceMs)) this.#endAsDead();
  }

  #endAsDead(): void {
    this.#end(this.#hasAnswered ? 'lost' : 'silent');
  }

  /** Whether any call other than a long poll is pending. */
  get #isExpecting(): boolean {
    for (const { id } of this.#asked.all()) if (!this.#held.has(id)) return true;
    return false;
  }

  #look(): void {
    const isExpecting = this.#isExpecting;
    if (!isExpecting) this.#forgetWatch();
    else this.#endWatch ??= this.#owner.watch(() => this.#end());
    this.#quietMs = isExpecting || this.#isPinging ? this.#quietMs + LOOK_MS : 0;
    if (this.#quietMs >= DEAD_MS) return this.#endAsDead();
    if (this.#quietMs >= PING_MS) this.#ping();
    this.#endIfUnused();
  }

  #endIfUnused(): void {
    const isNeeded = this.#isOpen && (this.#asked.size > 0 || this.#owner.isCalling());
    this.#unusedMs = isNeeded ? 0 : this.#unusedMs + LOOK_MS;
    if (!this.#isOpen && this.#unusedMs > OPENING_MS) this.#end();
    else if (this.#isOpen && this.#unusedMs > IDLE_MS) this.#end('unused');
  }

  #forgetWatch(): void {
    this.#endWatch?.();
    this.#endWatch = undefined;
  }

  #end(end: SessionEnd = this.#isOpen ? 'lost' : 'refused'): void {
    if (this.#isOver) return;
    this.#isOver = true;
    this.#isOpen = false;
    this.#stopLooking();
    this.#forgetWatch();
    this.#socket.close();
    this.#asked.settleAll(undefined);
    this.#owner.ended(end);
  }
}

/** Runs `task` at the end of this turn of the event loop, so that all calls made during the turn share a batch. */
const atEndOfTurn: (task: () => void) => void =
  (globalThis as { setImmediate?: (task: () => void) => void }).setImmediate ?? ((task) => setTimeout(task, 0));

/** A session is opened after this many calls within a second. Opening one costs about as much as two HTTP requests. */
const BUSY_CALLS = 10;
const BUSY_MS = 1000;

/** Backoff before reopening a session, depending on how the previous one closed. */
const REST_MS: Readonly<Record<SessionEnd, number>> = { unused: 0, lost: 1000, refused: 30_000, silent: 300_000 };

/** The status that earlier releases return for an unknown operation. */
const UNKNOWN = 400;

/** Maximum number of concurrent long polls. This leaves half of a session's capacity for other calls. */
const MAX_HELD = 512;

/** Extra time allowed for an answer after a long poll's wait is over. */
const ANSWER_MS = 10_000;

/** Calls `onHung` if the node at `url` hangs. Returns a function that stops watching. */
type WatchPulse = (url: string, onHung: () => void) => () => void;

/** Starts the deadline of a change that is about to be sent, and returns its text. */
type Stamp = () => string | undefined;

/**
 * Manages a client's WebSocket sessions, at most one per node. `Nodes` offers each call here first and falls back to
 * HTTP if no session is open. A session opens when the client makes many calls or starts a long poll, and closes when
 * it is idle.
 */
export class Sessions {
  readonly #Socket: WebSocketClass;
  readonly #token: string | undefined;
  readonly #watch: WatchPulse;
  readonly #toldTime: SessionOwner['toldTime'];
  /** Number of HTTP calls that the client has in flight. */
  requests = 0;
  /** Keyed by URL, with at most one entry per configured node. */
  readonly #lines = new Map<string, SessionSlot>();
  #isClosed = false;

  constructor(
    Socket: WebSocketClass,
    token: string | undefined,
    watch: WatchPulse,
    toldTime: SessionOwner['toldTime'],
  ) {
    this.#toldTime = toldTime;
    this.#Socket = Socket;
    this.#token = token;
    this.#watch = watch;
  }

  close(): void {
    this.#isClosed = true;
    for (const { session } of this.#lines.values()) session?.close();
  }

  isOpenTo(url: string): boolean {
    return this.#lines.get(url)?.session?.isOpen === true;
  }

  /**
   * Sends a call over a session. Returns `undefined` or `BY_HTTP` if the call should use HTTP. Rejects like `Session.ask`.
   * Also rejects if the session closes after a conditional write was sent, since the write may have been applied.
   */
  ask(
    url: string,
    call: NodeRequest,
    ms: number,
    canFailOver: boolean,
    stamp: Stamp,
  ): Promise<SessionAnswer | undefined> {
    if (call.job !== undefined) return this.#askJob(url, call, call.job, ms, canFailOver, stamp);
    return this.#askValue(url, call, ms, canFailOver, stamp);
  }

  async #askValue(
    url: string,
    call: NodeRequest,
    ms: number,
    canFailOver: boolean,
    stamp: Stamp,
  ): Promise<SessionAnswer | undefined> {
    const told = toldOf(call, canFailOver);
    if (told === undefined) return undefined;
    if (told.operation === OPERATIONS.WAIT) return this.hold(url, told, call.signal);
    const session = this.#sessionWith(url);
    session?.setDeadline(stamp());
    const answer = await session?.ask(told, ms, call.signal);
    if (call.value?.condition === undefined && !isExact(call.value?.ttl)) return answer;
    return session && unlessForHttp(call, answer);
  }

  async #askJob(
    url: string,
    call: NodeRequest,
    job: JobCall,
    ms: number,
    canFailOver: boolean,
    stamp: Stamp,
  ): Promise<SessionAnswer | undefined> {
    const { waitsMs, signal, body } = call;
    const isHeld = waitsMs !== undefined;
    const line = this.#lineOf(url);
    // After a lost session the node may be down, and HTTP finds that out without waiting for the backoff.
    if (isHeld && !this.isOpenTo(url) && line.restsUntilMs <= performance.now())
      await this.#openedWith(url, line, signal);
    const session = isOnQueue(call) && this.isOpenTo(url) ? line.session : this.#sessionWith(url);
    if (session === undefined || (isHeld && !session.canHoldMore)) return undefined;
    const head = { operation: job.operation, key: job.subject, canFailOver, isHeld, body: job.query(url) };
    const told = body === undefined ? head : changeOf(head, head.body, body);
    if (told === undefined) return undefined;
    session.setDeadline(stamp());
    return unlessForHttp(call, await session.ask(told, isHeld ? waitsMs + ANSWER_MS : ms, signal));
  }

  /**
   * Sends a long poll, opening a session if needed and reopening it once if it closes. Long polls avoid HTTP because
   * browsers allow only six connections per node across all tabs, and each poll would occupy one. Returns `undefined`
   * if no session is available or the node doesn't support long polls over sessions.
   */
  async hold(url: string, told: SessionCall, signal: AbortSignal | undefined): Promise<SessionAnswer | undefined> {
    const line = this.#lineOf(url);
    const ms = 1000 * (told.ttl ?? 0) + ANSWER_MS;
    for (let attempts = 0; attempts < 2 && line.holds; attempts++) {
      const session = await this.#openedWith(url, line, signal);
      if (!session?.canHoldMore) return undefined;
      const answer = await session.ask(told, ms, signal);
      if (answer === undefined) continue;
      line.holds = answer.status !== UNKNOWN;
      return line.holds && answer.status !== BY_HTTP ? answer : undefined;
    }
    return undefined;
  }

  async #openedWith(url: string, line: SessionSlot, signal: AbortSignal | undefined): Promise<Session | undefined> {
    const restMs = line.restsUntilMs - performance.now();
    if (restMs > REST_MS.lost) return undefined;
    await pause(restMs, signal);
    if (line.session === undefined) this.#open(url, line);
    await new Promise<void>((resolve) => {
      const forget = onAbort(signal, resolve);
      void line.opening.then(forget).then(resolve);
    });
    signal?.throwIfAborted();
    return line.session?.isOpen ? line.session : undefined;
  }

  #lineOf(url: string): SessionSlot {
    const known = this.#lines.get(url);
    if (known !== undefined) return known;
    const line = { ...NEW_LINE };
    this.#lines.set(url, line);
    return line;
  }

  #sessionWith(url: string): Session | undefined {
    const line = this.#lineOf(url);
    if (line.session !== undefined) return line.session.isOpen && line.session.checkFresh() ? line.session : undefined;
    const nowMs = performance.now();
    if (nowMs - line.sinceMs > BUSY_MS) Object.assign(line, { sinceMs: nowMs, calls: 0 });
    line.calls++;
    if (line.calls >= BUSY_CALLS && nowMs >= line.restsUntilMs) this.#open(url, line);
    return undefined;
  }

  #open(url: string, line: SessionSlot): void {
    if (this.#isClosed) return;
    let opened = (): void => undefined;
    line.opening = new Promise((resolve) => {
      opened = resolve;
    });
    const ended = (end: SessionEnd): void => {
      line.session = undefined;
      // If sessions worked before, the node is probably restarting, so use the short backoff.
      const restMs = REST_MS[end === 'refused' && line.hasOpened ? 'lost' : end];
      // Fake timers may set the clock back, which would turn the current time into a backoff.
      line.restsUntilMs = restMs === 0 ? 0 : performance.now() + restMs;
      opened();
    };
    try {
      line.session = new Session(this.#Socket, url, this.#token, {
        isCalling: () => this.requests > 0,
        watch: (onHung) => this.#watch(url, onHung),
        opened: () => {
          line.hasOpened = true;
          opened();
        },
        ended,
        toldTime: this.#toldTime,
      });
    } catch {
      // Browsers throw if an HTTPS page opens an unencrypted WebSocket.
      ended('refused');
    }
  }
}

interface SessionSlot {
  /** Start of the window in which `calls` is counted. */
  sinceMs: number;
  calls: number;
  restsUntilMs: number;
  session: Session | undefined;
  /** Resolves when the session opens or closes. */
  opening: Promise<void>;
  hasOpened: boolean;
  /** Whether the node supports long polls. Assumed true until it rejects one. */
  holds: boolean;
}

const NEW_LINE: SessionSlot = {
  ...{ sinceMs: 0, calls: 0, restsUntilMs: 0, session: undefined, opening: Promise.resolve() },
  ...{ hasOpened: false, holds: true },
};

/** Handles the answer to an operation that earlier releases may not know. */
function unlessForHttp(call: NodeRequest, answer: SessionAnswer | undefined): SessionAnswer | undefined {
  if (answer === undefined && isSentOnce(call)) throw new Error('session closed before the response arrived');
  return answer?.status === UNKNOWN ? { ...answer, status: BY_HTTP } : answer;
}

/** Converts a call to session format. Returns `undefined` if the call needs HTTP. */
function toldOf({ method, value, body = '' }: NodeRequest, canFailOver: boolean): SessionCall | undefined {
  if (value === undefined || method === 'POST') return undefined;
  const ttl = secondsIn(value.ttl) ?? 0;
  const { key, isQuorum = false, known = '', waitS, condition, isInLine } = value;
  if (method === 'DELETE') return { operation: OPERATIONS.DELETE, key, canFailOver, body: condition ?? '' };
  if (value.ttl === KEEP_TTL)
    return changeOf({ operation: OPERATIONS.CHANGE_KEEPING_EXPIRY, key, canFailOver }, condition ?? '', body);
  const operation = operationOf(method, value.ttl, condition);
  if (condition !== undefined) return changeOf({ operation, key, ttl, canFailOver, isInLine }, condition, body);
  if (waitS !== undefined) return { operation: OPERATIONS.WAIT, key, canFailOver, ttl: waitS, body: known };
  const told = method === 'PUT' ? shortBody(body) : known;
  return told === undefined ? undefined : { operation, key, ttl, isQuorum, canFailOver, body: told };
}

function operationOf(method: 'GET' | 'HEAD' | 'PUT', ttl: AskedTtl, condition: string | undefined): number {
  if (condition !== undefined) return isExact(ttl) ? OPERATIONS.EXACT_CHANGE : OPERATIONS.CHANGE;
  return isExact(ttl) ? OPERATIONS.EXACT_PUT : OPERATIONS[method];
}

function changeOf(call: SessionCall, condition: string, value: RequestBody): SessionCall | undefined {
  const head = `${condition}\n`;
  const short = shortBody(value);
  if (short === undefined || head.length + short.length > MAX_BODY_BYTES) return undefined;
  if (typeof short === 'string') return { ...call, body: head + short };
  const body = new Uint8Array(head.length + short.length);
  new TextEncoder().encodeInto(head, body);
  body.set(short, head.length);
  return { ...call, body };
}

function shortBody(body: RequestBody): SessionCall['body'] | undefined {
  if (body.length > MAX_BODY_BYTES) return undefined;
  // A UTF-16 code unit needs at most three bytes in UTF-8.
  if (typeof body !== 'string' || 3 * body.length <= MAX_BODY_BYTES) return body;
  const bytes = new TextEncoder().encode(body);
  return bytes.length > MAX_BODY_BYTES ? undefined : bytes;
}

/** Converts a session answer to the form that HTTP calls return. */
export function answerOf(
  { value }: NodeRequest,
  { status, code, isCutOff, size, ttl, remaining, createdMs, tag, body }: SessionAnswer,
): ClientAnswer {
  const fence = value?.condition === undefined ? undefined : whole(new TextDecoder().decode(body));
  return {
    status,
    code,
    isCutOff,
    facts: { size, ttl, expiresIn: remaining, createdMs, version: tag, fence },
    bytes: body,
  };
}
