import type { IncomingMessage } from 'node:http';
import type { Socket } from 'node:net';
import type { WebSocket } from 'ws';
import { MAX_MESSAGE_BYTES, SESSION_PATH } from '../../client/session-format.js';
import type { Counter, Log, Metrics } from '../../gossip/ports/ports.js';
import type { AccessRefusal } from '../http/admin-access.js';
import { clientAddress, type RequestAdmission } from '../http/request-admission.js';
import { type Opened, WebSocketEndpoint } from '../transport/websocket-endpoint.js';
import { type CallParts, SessionCalls } from './calls.js';
import { type Call, type CallAnswer, CallReader, type EncodingClock, encodeAnswers } from './frames.js';

/** Most calls of a session that are under way. The next ones are read once some of them are answered. */
export const MAX_CALLS = 1024;

/** With so many bytes of answers that are not sent yet, a session reads no further call. The last answer may exceed it. */
export const MAX_UNREAD_BYTES: number = 128 * 1024;

/** Close codes (RFC 6455 section 7.4.1). */
const GOING_AWAY = 1001;
const POLICY = 1008;

/** Why the client may not read or write; `undefined` where it may. They hold for one revision of the tokens of the node. */
export interface Rights {
  readonly revision: number;
  readonly read: AccessRefusal | undefined;
  readonly write: AccessRefusal | undefined;
}

/**
 * A connection on which a client makes many calls at a time. They begin in their order and are answered as they end: all that
 * ended in one turn of the event loop in one message. Where too much is under way or unread, it reads no further, so that the
 * client has to wait.
 */
export class Session {
  /** Of the client, by which its calls are counted. */
  readonly address: string;
  /** The last one that the client has shown. */
  token: string | undefined;
  /** What the token allows, as far as it was looked up. */
  rights: Rights | undefined;
  /** When the last message came, in milliseconds of monotonic time. */
  usedMs: number = performance.now();
  /** What to do for calls under way when the client is gone. Bounded by `MAX_CALLS`. */
  readonly onGone: Set<() => void> = new Set();
  readonly #ws: WebSocket;
  readonly #socket: Socket;
  readonly #owner: SessionServer;
  /** What has come and is not read to its end. Bounded by what the socket gives at a time: it is paused meanwhile. */
  readonly #messages: CallReader[] = [];
  /** Bounded by `MAX_CALLS` and `MAX_UNREAD_BYTES`. */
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

  /** Whether its client needs it: one that waits for an answer says nothing meanwhile. */
  get isUsed(): boolean {
    return this.#underWay > 0;
  }

  /** Counts a call that is answered later, by `end`. */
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

  /** Sends the answers that are there. */
  flush(clock: EncodingClock): void {
    const answers = this.#answers;
    this.#answers = [];
    this.#answerBytes = 0;
    // The library would write the head of the frame apart.
    if (this.#ws.readyState === this.#ws.OPEN) this.#socket.write(encodeAnswers(answers, clock));
    this.#read();
  }

  /** Closes the session if nothing is under way. */
  leave(): void {
    if (this.#underWay === 0 && this.#answers.length === 0) this.#ws.close(GOING_AWAY);
  }

  /** Ends the session with a client that breaks the rules. What it has sent besides is not read. */
  refuse(reason: string): void {
    this.#owner.refused();
    this.#ws.removeAllListeners('message');
    this.#messages.length = 0;
    this.#ws.close(POLICY, reason);
  }

  /** Bytes of answers that the system has not taken yet. */
  get unreadBytes(): number {
    return this.#socket.writableLength;
  }

  cut(): void {
    this.#ws.terminate();
  }

  get #hasCapacity(): boolean {
    return this.#underWay < MAX_CALLS && this.#answerBytes + this.unreadBytes < MAX_UNREAD_BYTES;
  }

  /** Makes the calls that have come, as far as there is capacity. */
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

/** Most sessions at a time. Other clients have HTTP, so that who takes them all only costs others time. */
const MAX_SESSIONS = 512;

/** Most bytes of answers that all sessions together may leave unread. Above it, the one with most of them ends. */
const MAX_ALL_UNREAD_BYTES: number = 64 * 1024 * 1024;

/** A session without a call for this long may be closed to make room for another, in milliseconds. */
export const UNUSED_MS = 10_000;

/** A session without any traffic for this long is cut, in milliseconds. Clients close an unused one sooner. */
const IDLE_TIMEOUT_MS = 75_000;

/**
 * An incomplete message keeps all its chunks in memory, and small chunks cost more than their bytes. Some browsers divide
 * messages. The library's types lack some of these options.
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
}

/** Serves the WebSockets on which clients make many calls at a time, on the node's own port. */
export class SessionServer extends WebSocketEndpoint {
  readonly #clock: EncodingClock;
  readonly #calls: SessionCalls;
  readonly #parts: CallParts;
  readonly #trustProxy: boolean;
  readonly #faults: Counter;
  readonly #displaced: Counter;
  /** Bounded by `MAX_SESSIONS`. */
  readonly #open = new Map<WebSocket, Session>();
  /** Those with answers to send. */
  #answered: Session[] = [];

  constructor(
    { clock, log, metrics }: SessionPorts,
    parts: CallParts & { readonly admission: Pick<RequestAdmission, 'refusalOfSession'> },
    options: { readonly trustProxy: boolean },
  ) {
    const limit = { refusalOfUpgrade: (req: IncomingMessage) => parts.admission.refusalOfSession(req) };
    super(SESSION_PATH, OPTIONS, limit, {
      accepted: metrics.counter('repram_sessions_accepted_total', 'Sessions of clients accepted.'),
      refused: metrics.counter('repram_sessions_refused_total', 'Handshakes for such sessions refused.'),
    });
    this.#clock = clock;
    this.#calls = new SessionCalls({ log, metrics }, parts);
    this.#parts = parts;
    this.#trustProxy = options.trustProxy;
    this.#faults = metrics.counter('repram_session_faults_total', 'Sessions ended: the client broke the rules.');
    this.#displaced = metrics.counter(
      'repram_sessions_displaced_total',
      'Sessions cut off: their clients read no answers, and others needed the memory.',
    );
    parts.core.serving.removals.subscribe(() => this.leave());
    metrics.gauge('repram_sessions_open', 'Open sessions of clients.', () => this.#open.size);
  }

  /** Clients are to go elsewhere: closes every session, those with calls under way once these are answered. */
  leave(): void {
    for (const session of this.#open.values()) session.leave();
  }

  /** Makes a call, and answers it: at once, or later after `begin`. */
  make(session: Session, call: Call): void {
    this.#calls.make(session, call);
  }

  /** The session has answers. It is flushed at the end of this turn of the event loop. */
  answered(session: Session): void {
    this.#answered.push(session);
    if (this.#answered.length === 1) setImmediate(this.#flush);
  }

  /** The client of a session broke the rules. */
  refused(): void {
    this.#faults.inc();
  }

  readonly #flush = (): void => {
    const answered = this.#answered;
    this.#answered = [];
    for (const session of answered) {
      session.flush(this.#clock);
      if (session.unreadBytes > MAX_UNREAD_BYTES) this.#limitUnread();
      if (this.#isLeaving) session.leave();
    }
  };

  /** Plain reads wait for what was answered before. Those from a quorum are under way, and may all come at once. */
  #limitUnread(): void {
    let all = 0;
    let most: Session | undefined;
    for (const session of this.#open.values()) {
      all += session.unreadBytes;
      if (session.unreadBytes > (most?.unreadBytes ?? 0)) most = session;
    }
    if (all <= MAX_ALL_UNREAD_BYTES) return;
    this.#displaced.inc();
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
    ws.on('error', () => this.#faults.inc());
    ws.on('close', () => {
      this.#open.delete(ws);
      for (const end of session.onGone) end();
    });
    ws.on('message', (data, isBinary) => {
      if (isBinary) session.receive(data as Buffer);
      else session.refuse('a message is binary');
    });
  }

  #makeRoom(): void {
    const unused = this.#unused;
    if (unused === undefined) return;
    this.#open.delete(unused);
    unused.terminate();
  }

  /** The session to close if there is no room for another: the one that has been without a call for longest. */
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
