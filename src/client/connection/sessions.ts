import { BY_HTTP, IN_PROCESS, MAX_BODY_BYTES, OPERATIONS } from '../../contract/session-format.js';
import type { WebSocketClass } from '../types.js';
import type { Attempt } from './attempt.js';
import type { Deadlines } from './deadlines.js';
import { SessionClosed } from './faults.js';
import { FAIL_MS, type Liveness } from './liveness.js';
import type { MemberNews } from './member-list.js';
import { isOnQueue, type NodeRequest, POLL_MS, waitMsOf } from './node-request.js';
import { mustUseFetch } from './platform.js';
import type { Report } from './report.js';
import { Session, type SessionEnd } from './session.js';
import { sessionCallOf } from './session-calls.js';
import type { SessionAnswer } from './session-frames.js';

/** A session is opened after this many calls within a second. Opening one costs about as much as two HTTP requests. */
const BUSY_CALLS = 10;
const BUSY_MS = 1000;

/** While a session opens, calls wait for it once this many HTTP requests are in flight. */
const BURST_CALLS = 8;

/** Backoff before reopening a session, depending on how the previous one closed. */
const REST_MS: Readonly<Record<SessionEnd, number>> = { unused: 0, lost: 1000, refused: 30_000, silent: 5000 };

/** One silent session may only have been slow in a burst. If more follow, a proxy drops messages, so the rest grows. */
const SILENT_BACKOFF = { factor: 4, maxMs: 300_000 } as const;

/** Long polls that don't fit into a session open another. Together they stay below a node's limit for one address. */
const MAX_SESSIONS = 4;

/** The parts of the node's `Link` that sessions use. */
interface SessionsOwner {
  readonly liveness: Liveness;
  readonly report: Report;
  readonly http: { readonly calls: number };
}

export interface PollTerms {
  readonly waitMs?: number;
  /** Asks the node to say if it is cut off, even if the client has no other node. */
  readonly wantsCutOff?: boolean;
}

export interface SessionParts {
  readonly Socket: WebSocketClass | undefined;
  readonly token: string | undefined;
  readonly deadlines: Deadlines;
  readonly canFailOver: boolean;
  readonly members: MemberNews | undefined;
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
  readonly #owner: SessionsOwner;
  /** Calls that don't wait use the first. */
  #sessions: readonly Session[] = [];
  /** Start of the window in which `#calls` is counted. */
  #sinceMs = 0;
  #calls = 0;
  #restsUntilMs = 0;
  #silentRestMs = REST_MS.silent;
  #hasOpened = false;
  /** The last session that met a burst. Calls keep waiting for it to open, even after the HTTP requests have ended. */
  #inBurst: Session | undefined;
  #isClosed = false;

  constructor(url: string, parts: SessionParts, owner: SessionsOwner) {
    this.isInProcess = parts.Socket !== undefined && IN_PROCESS in parts.Socket && !mustUseFetch();
    this.#url = url;
    this.#parts = parts;
    this.#owner = owner;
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

  /** See `Session.checkFresh`. Call it before a health check, whose answer would hide a long silence. */
  checkFresh(): void {
    if (this.isOpen) this.#sessions[0]?.checkFresh();
  }

  /** Returns `undefined`, having sent nothing, if the call should use HTTP. Rejects if the call gets no answer. */
  ask(attempt: Attempt): Promise<SessionAnswer | undefined> | undefined {
    const { call } = attempt;
    if (attempt.mustUseHttp || !this.#isAllowed || !fitsSession(call)) return undefined;
    if (call.untilMs !== undefined)
      return this.#hold(waitMsOf(call), call.signal, (session) => this.#send(session, attempt));
    const session = this.#sessions[0] ?? this.#openIfBusy(call);
    // In a burst, each call would otherwise open a connection of its own.
    if (this.#owner.http.calls >= BURST_CALLS) this.#inBurst = session;
    if (!session?.opensSoon || session !== this.#inBurst) return this.#sendIfFresh(session, attempt);
    return session.opened(attempt.leftMs / 2, call.signal, true).then(() => this.#sendIfFresh(session, attempt));
  }

  #sendIfFresh(session: Session | undefined, attempt: Attempt): Promise<SessionAnswer | undefined> | undefined {
    if (!session?.isOpen || !(isOnQueue(attempt.call) || session.checkFresh())) return undefined;
    // While the call waited for the session, an HTTP response may have shown that the node is too old.
    return this.#owner.report.tooOld === undefined ? this.#send(session, attempt) : undefined;
  }

  #send(session: Session, attempt: Attempt): Promise<SessionAnswer> | undefined {
    const { call } = attempt;
    const { canFailOver, deadlines } = this.#parts;
    const sent = sessionCallOf(call, this.#url, canFailOver);
    if (sent === undefined) return undefined;
    if (isOnQueue(call)) session.keepOpen();
    session.setDeadline(attempt.stamp(deadlines));
    return session.ask(sent, attempt.leftMs, call.signal, attempt.requestId).then(unlessClosed);
  }

  /** Long-polls for changes (see `OPERATIONS.WATCH`). Returns `undefined` if no session is available for that. */
  async askChanges(
    body: string,
    signal: AbortSignal | undefined,
    { waitMs = POLL_MS, wantsCutOff = false }: PollTerms = {},
  ): Promise<SessionAnswer | undefined> {
    const canFailOver = this.#parts.canFailOver || wantsCutOff;
    const call = { operation: OPERATIONS.WATCH, key: '', body, isHeld: true, ttl: waitMs / 1000, canFailOver };
    const answer = await this.#hold(POLL_MS, signal, (session) => session.ask(call, waitMs + FAIL_MS, signal));
    return answer?.status === BY_HTTP ? undefined : answer;
  }

  /** Sends a long poll over a session that has room for it. */
  async #hold(
    waitMs: number,
    signal: AbortSignal | undefined,
    send: (session: Session) => Promise<SessionAnswer | undefined> | undefined,
  ): Promise<SessionAnswer | undefined> {
    while (this.#isAllowed) {
      // A wait spaces out its own polls, so only a long backoff applies.
      const session = this.#sessions.find(({ canHoldMore }) => canHoldMore) ?? this.#open(REST_MS.lost);
      if (session?.isOpen === false) await session.opened(waitMs, signal);
      if (!session?.isOpen) return undefined;
      if (session.canHoldMore) return send(session);
    }
    return undefined;
  }

  /** A list of tasks stands for many calls. */
  #openIfBusy(call: NodeRequest): Session | undefined {
    if (this.isInProcess || (call.type === 'job' && call.isList)) return this.#open(0);
    const nowMs = performance.now();
    if (nowMs - this.#sinceMs > BUSY_MS) {
      this.#sinceMs = nowMs;
      this.#calls = 0;
    }
    return ++this.#calls >= BUSY_CALLS ? this.#open(0) : undefined;
  }

  /** @param ignoredMs how much of a backoff may be left */
  #open(ignoredMs: number): Session | undefined {
    const { Socket, token, deadlines, canFailOver, members } = this.#parts;
    if (this.#sessions.length >= MAX_SESSIONS || performance.now() + ignoredMs < this.#restsUntilMs) return undefined;
    try {
      const session: Session = new Session(Socket as WebSocketClass, this.#url, token, {
        liveness: this.#owner.liveness,
        report: this.#owner.report,
        canFailOver,
        members,
        isCalling: () => session === this.#sessions[0] && this.#owner.http.calls > 0,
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
    if (session?.hasAnswered) this.#silentRestMs = REST_MS.silent;
    if (end === 'silent') return this.#restAfterSilence();
    // If sessions worked before, the node is probably restarting, so use the short backoff.
    const restMs = REST_MS[end === 'refused' && this.#hasOpened ? 'lost' : end];
    // Fake timers may set the clock back, which would turn the current time into a backoff.
    this.#restsUntilMs = restMs === 0 ? 0 : performance.now() + restMs;
  }

  #restAfterSilence(): void {
    // Sessions that fall silent together count once.
    if (performance.now() < this.#restsUntilMs) return;
    this.#restsUntilMs = performance.now() + this.#silentRestMs;
    this.#silentRestMs = Math.min(this.#silentRestMs * SILENT_BACKOFF.factor, SILENT_BACKOFF.maxMs);
  }
}

function fitsSession({ type, body = '' }: NodeRequest): boolean {
  const hasOperation = type !== 'plain' && type !== 'list';
  return hasOperation && body.length <= MAX_BODY_BYTES;
}

function unlessClosed(answer: SessionAnswer | undefined): SessionAnswer {
  if (answer === undefined) throw new SessionClosed();
  return answer;
}
