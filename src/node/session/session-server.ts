import type { IncomingMessage } from 'node:http';
import type { Socket } from 'node:net';
import type { WebSocket } from 'ws';
import { MAX_MESSAGE_BYTES, SESSION_PATH } from '../../client/session-format.js';
import { type Budgets, budgetsOf } from '../../gossip/ports/budgets.js';
import { counters, type Log, type Metrics } from '../../gossip/ports/ports.js';
import type { AccessRefusal } from '../http/admin-access.js';
import { clientAddress, type RequestAdmission } from '../http/request-admission.js';
import { type Opened, WebSocketEndpoint } from '../transport/websocket-endpoint.js';
import { type CallParts, SessionCalls } from './calls.js';
import { type CallAnswer, CallReader, type DecodedCall, type EncodingClock, encodeAnswers } from './frames.js';

/** Maximum number of calls in progress per session. Further calls are read as earlier ones finish. */
export const MAX_CALLS = 1024;

/**
 * A session stops reading calls once this many response bytes are unsent. The last response may overshoot the limit.
 */
export const MAX_UNREAD_BYTES: number = 128 * 1024;

/** Close codes (RFC 6455 section 7.4.1). */
const GOING_AWAY = 1001;
const POLICY = 1008;

/** Cached access checks, valid for one revision of the node's tokens. `undefined` means that access is allowed. */
export interface Rights {
  readonly revision: number;
  readonly read: AccessRefusal | undefined;
  readonly write: AccessRefusal | undefined;
}

/**
 * A WebSocket over which a client makes many concurrent calls. Calls start in order and are answered as they finish.
 * Responses from the same event loop turn are batched into one message. If too many calls are in progress or too much
 * is unread, the session stops reading to apply backpressure.
 */
export class Session {
  /** The client's address, used for rate limiting. */
  readonly address: string;
  /** The latest token that the client sent. */
  token: string | undefined;
  /** What the token allows. Looked up lazily. */
  rights: Rights | undefined;
  /** Whether the client has said that it has other nodes. Earlier clients wouldn't understand `CUT_OFF_BIT`. */
  canFailOver = false;
  /** When the last message arrived, in monotonic milliseconds. */
  usedMs: number = performance.now();
  /** Callbacks that cancel pending calls when the client disconnects. Bounded by `MAX_CALLS`. */
  readonly onGone: Set<() => void> = new Set();
  readonly #ws: WebSocket;
  readonly #socket: Socket;
  readonly #owner: SessionServer;
  /**
   * Messages that still contain unread calls. Bounded by one socket read, because the socket is paused until they are
   * processed.
   */
  readonly #messages: CallReader[] = [];
  /** Responses waiting to be sent. Bounded by `MAX_CALLS` and `MAX_UNREAD_BYTES`. */
  #answers: CallAnswer[] = [];
  #answerBytes = 0;
  #underWay = 0;

  constructor(ws: WebSocket, socket: Socket, address: string, owner: SessionServer) {
    this.#ws = ws;
    this.#socket = socket;
    this.address = address;
    this.#owner = owner;
    socket.on('drain', () => this.#read());
  }

  receive(message: Buffer): void {
    this.usedMs = performance.now();
    this.#messages.push(new CallReader(message));
    this.#read();
  }

  /** True while calls are in progress. A client that is waiting for a response sends nothing, but it isn't idle. */
  get isUsed(): boolean {
    return this.#underWay > 0;
  }

  /** Registers a call that `end` will answer later. */
  begin(): void {
    this.#underWay++;
  }

  end(answer: CallAnswer): void {
    this.#underWay--;
    this.answer(answer);
  }

  answer(answer: CallAnswer): void {
    if (this.#answers.length === 0) this.#owner.answered(this);
    this.#answers.push(answer);
    this.#answerBytes += answer.body?.byteLength ?? 0;
  }

  /** Sends the queued responses. */
  flush(clock: EncodingClock, isCutOff: boolean): void {
    const answers = this.#answers;
    this.#answers = [];
    this.#answerBytes = 0;
    // Write to the socket directly, because `ws` would write the frame header separately.
    if (this.#ws.readyState === this.#ws.OPEN)
      this.#socket.write(encodeAnswers(answers, clock, isCutOff && this.canFailOver));
    this.#read();
  }

  /** Closes the session if no calls or responses are pending. */
  leave(): void {
    if (this.#underWay === 0 && this.#answers.length === 0) this.#ws.close(GOING_AWAY);
  }

  /** Closes the session after a protocol violation, and discards any calls that haven't been read. */
  refuse(reason: string): void {
    this.#owner.refused();
    this.#ws.removeAllListeners('message');
    this.#messages.length = 0;
    this.#ws.close(POLICY, reason);
  }

  /** Response bytes that the kernel hasn't accepted yet. */
  get unreadBytes(): number {
    return this.#socket.writableLength;
  }

  cut(): void {
    this.#ws.terminate();
  }

  get #hasCapacity(): boolean {
    return this.#underWay < MAX_CALLS && this.#answerBytes + this.unreadBytes < MAX_UNREAD_BYTES;
  }

  /** Starts queued calls while there is capacity. */
  #read(): void {
    if (this.#messages.length === 0) return;
    for (let [message] = this.#messages; message !== undefined && this.#hasCapacity; [message] = this.#messages) {
      const call = message.next();
      if (call === undefined) this.refuse('malformed message');
      else this.#owner.make(this, call);
      if (message.isAtEnd) this.#messages.shift();
    }
    if (this.#messages.length > 0) this.#ws.pause();
    else if (this.#ws.isPaused) this.#ws.resume();
  }
}

/**
 * Maximum number of open sessions. Further clients fall back to HTTP, so using up all sessions only slows them down.
 */
const MAX_SESSIONS = 512;

/** A session with no calls for this many milliseconds may be closed to make room for a new one. */
export const UNUSED_MS = 10_000;

/** A session with no traffic for this many milliseconds is closed. Clients close their idle sessions sooner. */
const IDLE_TIMEOUT_MS = 75_000;

/**
 * Fragments and chunks are limited because an incomplete message keeps them all in memory, and small chunks have a high
 * overhead. Some browsers do fragment messages. The `ws` type definitions lack some of these options.
 */
const OPTIONS = {
  maxPayload: MAX_MESSAGE_BYTES,
  maxFragments: 64,
  maxBufferedChunks: 1024,
  perMessageDeflate: false,
  closeTimeout: 1000,
} as const;

interface SessionPorts {
  readonly clock: EncodingClock;
  readonly log: Log;
  readonly metrics: Metrics;
  readonly budgets?: Budgets | undefined;
}

/**
 * Accepts client sessions on the node's HTTP port and limits their number and memory use. It passes calls to
 * `SessionCalls` and flushes the responses once per event loop turn.
 */
export class SessionServer extends WebSocketEndpoint {
  readonly #clock: EncodingClock;
  readonly #calls: SessionCalls;
  readonly #parts: CallParts;
  readonly #trustProxy: boolean;
  /** Maximum unread response bytes across all sessions. Above this, the session with the largest backlog is closed. */
  readonly #maxUnreadBytes: number;
  readonly #counters;
  /** Bounded by `MAX_SESSIONS`. */
  readonly #open = new Map<WebSocket, Session>();
  /** Sessions that have responses to send. */
  #answered: Session[] = [];

  constructor(
    { clock, log, metrics, budgets }: SessionPorts,
    parts: CallParts & { readonly admission: Pick<RequestAdmission, 'refusalOfSession'> },
    options: { readonly trustProxy: boolean },
  ) {
    const limit = { refusalOfUpgrade: (req: IncomingMessage) => parts.admission.refusalOfSession(req) };
    super(SESSION_PATH, OPTIONS, limit, {
      accepted: metrics.counter('repram_sessions_accepted_total', 'Client sessions accepted.'),
      refused: metrics.counter('repram_sessions_refused_total', 'Client session handshakes rejected.'),
    });
    this.#clock = clock;
    this.#calls = new SessionCalls({ log, metrics }, parts);
    this.#parts = parts;
    this.#maxUnreadBytes = budgetsOf({ budgets }).sessions;
    this.#trustProxy = options.trustProxy;
    this.#counters = counters(metrics, {
      repram_session_faults_total: 'Sessions closed because of a protocol violation by the client.',
      repram_sessions_displaced_total: 'Sessions closed to free the memory of unread responses.',
    });
    parts.core.serving.removals.subscribe(() => this.leave());
    metrics.gauge('repram_sessions_open', 'Open client sessions.', () => this.#open.size);
  }

  /** Closes each session once its pending calls are answered, so that clients move to another node. */
  leave(): void {
    for (const session of this.#open.values()) session.leave();
  }

  /** Executes a call. It is either answered immediately, or registered with `Session.begin` and answered later. */
  make(session: Session, call: DecodedCall): void {
    this.#calls.make(session, call);
  }

  /** Schedules the session to be flushed at the end of this event loop turn. */
  answered(session: Session): void {
    this.#answered.push(session);
    if (this.#answered.length === 1) setImmediate(this.#flush);
  }

  /** Counts a protocol violation. */
  refused(): void {
    this.#counters.repram_session_faults_total.inc();
  }

  readonly #flush = (): void => {
    const answered = this.#answered;
    this.#answered = [];
    const { isCutOff } = this.#parts.core.tree;
    for (const session of answered) {
      session.flush(this.#clock, isCutOff);
      if (session.unreadBytes > MAX_UNREAD_BYTES) this.#limitUnread();
      if (this.#isLeaving) session.leave();
    }
  };

  /**
   * Enforces `#maxUnreadBytes`. Backpressure limits local reads, but quorum reads that are already in progress can
   * all finish at once.
   */
  #limitUnread(): void {
    let all = 0;
    let most: Session | undefined;
    for (const session of this.#open.values()) {
      all += session.unreadBytes;
      if (session.unreadBytes > (most?.unreadBytes ?? 0)) most = session;
    }
    if (all <= this.#maxUnreadBytes) return;
    this.#counters.repram_sessions_displaced_total.inc();
    most?.cut();
  }

  /** Whether clients should go to another node. */
  get #isLeaving(): boolean {
    return this.#parts.core.serving.refusal !== undefined;
  }

  protected get mayAccept(): boolean {
    return !this.#isLeaving && (this.#open.size < MAX_SESSIONS || this.#unused !== undefined);
  }

  protected opened({ ws, req, socket }: Opened): void {
    const session = new Session(ws, socket, clientAddress(req, this.#trustProxy), this);
    socket.setTimeout(IDLE_TIMEOUT_MS, () => ws.terminate());
    if (this.#open.size >= MAX_SESSIONS) this.#makeRoom();
    this.#open.set(ws, session);
    ws.on('error', () => this.#counters.repram_session_faults_total.inc());
    ws.on('close', () => {
      this.#open.delete(ws);
      for (const end of session.onGone) end();
    });
    ws.on('message', (data, isBinary) => {
      if (isBinary) session.receive(data as Buffer);
      else session.refuse('messages must be binary');
    });
  }

  #makeRoom(): void {
    const unused = this.#unused;
    if (unused === undefined) return;
    this.#open.delete(unused);
    unused.terminate();
  }

  /** The longest-idle session, which is closed if a new session needs room. */
  get #unused(): WebSocket | undefined {
    let oldest: WebSocket | undefined;
    let oldestMs = performance.now() - UNUSED_MS;
    for (const [ws, { usedMs, isUsed }] of this.#open) {
      if (isUsed || usedMs > oldestMs) continue;
      oldest = ws;
      oldestMs = usedMs;
    }
    return oldest;
  }
}
