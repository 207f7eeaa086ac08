import type { IncomingMessage } from 'node:http';
import { MAX_MESSAGE_BYTES, SESSION_PATH } from '../../contract/session-format.js';
import { whyNotServing } from '../../gossip/state/node-state.js';
import { type ProxyOptions, type TrustedProxies, trustedProxiesOf } from '../../network/http/forwarding.js';
import { clientAddress, type RequestAdmission } from '../../network/http/request-admission.js';
import { type Opened, WebSocketEndpoint } from '../../network/transport/websocket-endpoint.js';
import { budgetsOf } from '../../ports/budgets.js';
import { counters, type Ports } from '../../ports/ports.js';
import { awakeMs, queueMicrotask, setImmediate } from '../../runtime/real-time.js';
import { type CallParts, SessionCalls } from './calls.js';
import type { CallAnswer, DecodedCall, EncodingClock } from './frames.js';
import { MAX_UNREAD_BYTES, Session, type SessionOwner } from './session.js';
import { type SessionLine, SocketLine } from './session-line.js';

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

interface SessionPorts extends Pick<Ports, 'log' | 'metrics' | 'budgets'> {
  readonly clock: EncodingClock;
}

/**
 * Accepts client sessions on the node's HTTP port and limits their number and memory use. It passes calls to
 * `SessionCalls` and flushes the responses once per event loop turn.
 */
export class SessionServer extends WebSocketEndpoint implements SessionOwner {
  readonly #clock: EncodingClock;
  readonly #calls: SessionCalls;
  readonly #parts: CallParts;
  readonly #proxies: TrustedProxies;
  /** Maximum unread response bytes across all sessions. Above this, the session with the largest backlog is closed. */
  readonly #maxUnreadBytes: number;
  readonly #counters;
  /** Bounded by `MAX_SESSIONS`. */
  readonly #open = new Set<Session>();
  /** Sessions that have responses to send. */
  #answered: Session[] = [];

  constructor(
    { clock, log, metrics, budgets }: SessionPorts,
    parts: CallParts & { readonly admission: Pick<RequestAdmission, 'refusalOfSession'> },
    options: ProxyOptions,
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
    this.#proxies = trustedProxiesOf(options);
    this.#counters = counters(metrics, {
      repram_session_faults_total: 'Sessions closed because of a protocol violation by the client.',
      repram_sessions_displaced_total: 'Sessions closed to free the memory of unread responses.',
    });
    parts.core.state.removals.subscribe(() => this.leave());
    parts.core.state.reconcilers.add(() => this.#tellMembers());
    metrics.gauge('repram_sessions_open', 'Open client sessions.', () => this.#open.size);
  }

  /** Closes each session once its pending calls are answered, so that clients move to another node. */
  leave(): void {
    this.#tellMembers();
    for (const session of this.#open) session.leave();
  }

  #tellMembers(): void {
    for (const session of this.#open) this.#calls.tellMembers(session);
  }

  /** Ends the waits and watches of sessions whose token was revoked or narrowed. Those it no longer allows get 403. */
  endRevokedWaits(): void {
    for (const { token, rights, onGone } of this.#open) {
      if (onGone.size === 0 || (rights && !this.#parts.access.isNarrowed(token, rights.holder))) continue;
      for (const end of onGone.values()) end();
    }
  }

  make(session: Session, call: DecodedCall): void {
    this.#calls.make(session, call);
  }

  answered(session: Session): void {
    this.#answered.push(session);
    if (this.#answered.length === 1) setImmediate(this.#flush);
  }

  hurry(): void {
    if (this.#answered.length === 1) queueMicrotask(this.#flush);
  }

  count(operation: number, { status, outcome }: CallAnswer, startedMs: number): void {
    this.#parts.counts.countSessionCall(operation, status, startedMs, outcome);
  }

  refused(): void {
    this.#counters.repram_session_faults_total.inc();
  }

  readonly #flush = (): void => {
    const answered = this.#answered;
    this.#answered = [];
    const { sendsClientsAway } = this.#parts.core.tree;
    for (const session of answered) {
      session.flush(this.#clock, sendsClientsAway);
      if (session.unreadBytes > MAX_UNREAD_BYTES) this.#limitUnread();
      if (this.#isLeaving) session.leave();
    }
  };

  /**
   * Enforces `#maxUnreadBytes`. Backpressure limits reads, but many waits can end at once.
   */
  #limitUnread(): void {
    let all = 0;
    let most: Session | undefined;
    for (const session of this.#open) {
      all += session.unreadBytes;
      if (session.unreadBytes > (most?.unreadBytes ?? 0)) most = session;
    }
    if (most === undefined || all <= this.#maxUnreadBytes) return;
    this.#counters.repram_sessions_displaced_total.inc();
    this.#open.delete(most);
    most.cut();
  }

  /** Whether clients should go to another node. */
  get #isLeaving(): boolean {
    return whyNotServing(this.#parts.core.state.now) !== undefined;
  }

  protected get mayAccept(): boolean {
    return !this.#isLeaving && (this.#open.size < MAX_SESSIONS || this.#unused !== undefined);
  }

  protected opened({ ws, req, socket }: Opened): void {
    const session = new Session(new SocketLine(ws, socket), clientAddress(req, this.#proxies), this);
    socket.setTimeout(IDLE_TIMEOUT_MS, () => ws.terminate());
    socket.on('drain', () => session.read());
    this.#add(session);
    ws.on('error', () => this.#counters.repram_session_faults_total.inc());
    ws.on('close', () => this.closed(session));
    ws.on('message', (data, isBinary) => {
      if (isBinary) session.receive(data as Buffer);
      else session.refuse('messages must be binary');
    });
  }

  /** Opens a session for a client in this process. Returns `undefined` if the client should use HTTP. */
  openOwn(line: SessionLine): Session | undefined {
    if (!this.mayAccept) return undefined;
    const session = new Session(line, '127.0.0.1', this);
    this.#add(session);
    return session;
  }

  closed(session: Session): void {
    this.#open.delete(session);
    for (const end of session.onGone.values()) end();
  }

  #add(session: Session): void {
    if (this.#open.size >= MAX_SESSIONS) this.#makeRoom();
    this.#open.add(session);
  }

  #makeRoom(): void {
    const unused = this.#unused;
    if (unused === undefined) return;
    this.#open.delete(unused);
    unused.cut();
  }

  /** The longest-idle session, which is closed if a new session needs room. */
  get #unused(): Session | undefined {
    let oldest: Session | undefined;
    let oldestMs = awakeMs() - UNUSED_MS;
    for (const session of this.#open) {
      if (session.isUsed || session.usedMs > oldestMs) continue;
      oldest = session;
      oldestMs = session.usedMs;
    }
    return oldest;
  }
}
