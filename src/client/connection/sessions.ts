import { BY_HTTP, IN_PROCESS, MAX_BODY_BYTES, OPERATIONS } from '../session-format.js';
import { isExact } from '../ttls.js';
import type { WebSocketClass } from '../types.js';
import type { Attempt } from './attempt.js';
import type { Deadlines } from './deadlines.js';
import { FAIL_MS, type Liveness } from './liveness.js';
import { isOnQueue, isSentOnce, type NodeRequest, POLL_MS, waitMsOf } from './node-request.js';
import { mustUseFetch } from './platform.js';
import { Session, type SessionEnd, UNKNOWN } from './session.js';
import { sessionCallOf } from './session-calls.js';
import type { SessionAnswer } from './session-frames.js';

/** A session is opened after this many calls within a second. Opening one costs about as much as two HTTP requests. */
const BUSY_CALLS = 10;
const BUSY_MS = 1000;

/** Backoff before reopening a session, depending on how the previous one closed. */
const REST_MS: Readonly<Record<SessionEnd, number>> = { unused: 0, lost: 1000, refused: 30_000, silent: 300_000 };

/** Long polls that don't fit into a session open another. Together they stay below a node's limit for one address. */
const MAX_SESSIONS = 4;

export interface SessionParts {
  readonly Socket: WebSocketClass | undefined;
  readonly token: string | undefined;
  readonly deadlines: Deadlines;
  readonly canFailOver: boolean;
}

/**
 * The WebSocket sessions with one node. One opens when the client makes many calls or starts a long poll, and closes
 * when it is idle. Long polls avoid HTTP because each would occupy a socket, and browsers allow only six.
 */
export class Sessions {
  /** Whether the node runs in this process. A session then costs less than one request, so every call uses one. */
  readonly isInProcess: boolean;
  readonly #url: string;
  readonly #parts: SessionParts;
  readonly #liveness: Liveness;
  readonly #isCalling: () => boolean;
  /** Calls that don't wait use the first. */
  #sessions: readonly Session[] = [];
  /** Start of the window in which `#calls` is counted. */
  #sinceMs = 0;
  #calls = 0;
  #restsUntilMs = 0;
  #hasOpened = false;
  /** Whether the node supports waits for values over sessions. Assumed true until it rejects one. */
  #holds = true;
  #isClosed = false;

  /** @param isCalling whether HTTP calls to the node are in flight */
  constructor(url: string, parts: SessionParts, liveness: Liveness, isCalling: () => boolean) {
    this.isInProcess = parts.Socket !== undefined && IN_PROCESS in parts.Socket && !mustUseFetch();
    this.#url = url;
    this.#parts = parts;
    this.#liveness = liveness;
    this.#isCalling = isCalling;
  }

  close(): void {
    this.#isClosed = true;
    for (const session of this.#sessions) session.close();
  }

  get isOpen(): boolean {
    return this.#sessions[0]?.isOpen === true && this.#isAllowed;
  }

  /** Checked for each call, because a client may be created before its framework replaces `fetch`. */
  get #isAllowed(): boolean {
    return this.#parts.Socket !== undefined && !this.#isClosed && !mustUseFetch();
  }

  /**
   * Returns `undefined` if the call should use HTTP. Rejects like `Session.ask`, and also if the session closes after
   * a call was sent that must not be applied twice.
   */
  async ask(attempt: Attempt): Promise<SessionAnswer | undefined> {
    const { call } = attempt;
    if (!this.#isAllowed || !fitsSession(call)) return undefined;
    const answer = await (call.untilMs === undefined
      ? this.#send(this.#sessionFor(call), attempt)
      : this.#hold(waitMsOf(call), call.signal, (session) => this.#send(session, attempt)));
    if (answer === undefined || !needsHttp(call, answer.status)) return answer;
    if (answer.status === UNKNOWN && call.job === undefined && call.untilMs !== undefined) this.#holds = false;
    attempt.wasRefused();
    return undefined;
  }

  /** Long-polls for changes (see `OPERATIONS.WATCH`). Returns `undefined` if no session is available for that. */
  async askChanges(body: string, signal: AbortSignal | undefined): Promise<SessionAnswer | undefined> {
    const { canFailOver } = this.#parts;
    const call = { operation: OPERATIONS.WATCH, key: '', body, isHeld: true, ttl: POLL_MS / 1000, canFailOver };
    const answer = await this.#hold(POLL_MS, signal, (session) => session.ask(call, POLL_MS + FAIL_MS, signal));
    if (answer?.status === UNKNOWN) this.#holds = false;
    return this.#holds && answer?.status !== BY_HTTP ? answer : undefined;
  }

  #send(session: Session | undefined, attempt: Attempt): Promise<SessionAnswer | undefined> | undefined {
    const { call } = attempt;
    const sent = session && sessionCallOf(call, this.#url, this.#parts.canFailOver);
    if (session === undefined || sent === undefined) return undefined;
    session.setDeadline(attempt.stamp(), this.#parts.canFailOver);
    const answer = session.ask(sent, attempt.leftMs, call.signal);
    return isSentOnce(call) ? answer.then(unlessClosed) : answer;
  }

  /** Sends a long poll over a session that has room for it, and once more if that session closes. */
  async #hold(
    waitMs: number,
    signal: AbortSignal | undefined,
    send: (session: Session) => Promise<SessionAnswer | undefined> | undefined,
  ): Promise<SessionAnswer | undefined> {
    for (let closings = 0; closings < 2 && this.#holds && this.#isAllowed; ) {
      // A wait spaces out its own polls, so only a long backoff applies.
      const session = this.#sessions.find(({ canHoldMore }) => canHoldMore) ?? this.#open(REST_MS.lost);
      if (session?.isOpen === false) await session.opened(waitMs, signal);
      if (!session?.isOpen) return undefined;
      if (!session.canHoldMore) continue;
      const answer = await send(session);
      if (answer !== undefined) return answer;
      closings++;
    }
    return undefined;
  }

  #sessionFor(call: NodeRequest): Session | undefined {
    const session = this.#sessions[0];
    if (session !== undefined) return session.isOpen && (isOnQueue(call) || session.checkFresh()) ? session : undefined;
    if (this.isInProcess) return this.#open(0);
    const nowMs = performance.now();
    if (nowMs - this.#sinceMs > BUSY_MS) [this.#sinceMs, this.#calls] = [nowMs, 0];
    if (++this.#calls >= BUSY_CALLS) this.#open(0);
    return undefined;
  }

  /** @param ignoredMs how much of a backoff may be left */
  #open(ignoredMs: number): Session | undefined {
    const { Socket, token, deadlines } = this.#parts;
    if (this.#sessions.length >= MAX_SESSIONS || performance.now() + ignoredMs < this.#restsUntilMs) return undefined;
    try {
      const session: Session = new Session(Socket as WebSocketClass, this.#url, token, {
        liveness: this.#liveness,
        isCalling: () => session === this.#sessions[0] && this.#isCalling(),
        toldTime: (clusterMs) => deadlines.heard(clusterMs),
        opened: () => {
          this.#hasOpened = true;
        },
        ended: (end) => this.#ended(session, end),
      });
      this.#sessions = [...this.#sessions, session];
      return session;
    } catch {
      // Browsers throw if an HTTPS page opens an unencrypted WebSocket.
      this.#ended(undefined, 'refused');
      return undefined;
    }
  }

  #ended(session: Session | undefined, end: SessionEnd): void {
    this.#sessions = this.#sessions.filter((other) => other !== session);
    // If sessions worked before, the node is probably restarting, so use the short backoff.
    const restMs = REST_MS[end === 'refused' && this.#hasOpened ? 'lost' : end];
    // Fake timers may set the clock back, which would turn the current time into a backoff.
    this.#restsUntilMs = restMs === 0 ? 0 : performance.now() + restMs;
  }
}

function fitsSession({ method, value, job, body = '' }: NodeRequest): boolean {
  return (job !== undefined || (value !== undefined && method !== 'POST')) && body.length <= MAX_BODY_BYTES;
}

function unlessClosed(answer: SessionAnswer | undefined): SessionAnswer {
  if (answer === undefined) throw new Error('session closed before the response arrived');
  return answer;
}

/** Every release knows plain reads and writes, so there `UNKNOWN` means that the call is invalid. */
function needsHttp({ value, untilMs }: NodeRequest, status: number): boolean {
  if (status !== UNKNOWN) return status === BY_HTTP;
  return value === undefined || untilMs !== undefined || value.condition !== undefined || isExact(value.ttl);
}
