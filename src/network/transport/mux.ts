/**
 * Sends small messages to a peer over one shared WebSocket. `MuxedLink` chooses between the WebSocket and HTTP, `Mux`
 * runs the WebSocket, and the frame format comes last. The receiving end is in `mux-server.ts`.
 */

import type { Agent } from 'node:http';
import type { Socket } from 'node:net';
import { type RawData, WebSocket } from 'ws';
import { formatHostPort, type HostPort } from '../../basics/address.js';
import { NO_BYTES } from '../../basics/entry.js';
import { Masking } from '../../client/masking.js';
import { MAX_WAITING_MESSAGES } from '../../gossip/peers/sender.js';
import { type QuestionClock, Questions, Silence } from '../../ports/questions.js';
import type { SendOutcome } from '../../ports/transport.js';
import { queueMicrotask } from '../../runtime/real-time.js';
import { scratch, sendScratch } from '../../runtime/scratch.js';
import { systemClock } from '../../runtime/system-clock.js';
import { parseJsonText } from '../../wire/fields.js';
import { MAX_ANSWER_BYTES } from '../../wire/message-codec.js';
import { MESSAGE_PATH, MUX_HEADER, MUX_PATH } from '../envelope/paths.js';
import { NO_PROGRESS_MS } from '../envelope/transfers.js';
import { MAX_HEAD_BYTES, writeFrameHead } from '../envelope/websocket-frame.js';
import { connectOptions, type DialTls } from './dialing.js';
import { PeerConnections } from './peer-connections.js';
import {
  ATTEMPT_MS,
  MAX_QUEUED_BYTES,
  MAX_QUEUED_REQUESTS,
  type PeerLink,
  type PeerRequest,
  type PeerResult,
} from './peer-link.js';

/** Maximum time that a message waits for a WebSocket to open, in milliseconds. */
export const HOLD_MS = 500;
/** Maximum number of messages that wait for a WebSocket to open. */
export const MAX_HELD = 256;

/** Briefly holds messages back while a WebSocket opens. */
class HoldQueue {
  readonly #timer = setTimeout(() => this.release(), HOLD_MS).unref();
  #waiting: (() => void)[] = [];
  #isOver = false;

  /**
   * Whether a request may wait in the queue. It may only wait if at least half of its timeout would remain afterwards.
   */
  accepts({ timeoutMs }: PeerRequest): boolean {
    return !this.#isOver && this.#waiting.length < MAX_HELD && timeoutMs >= 2 * HOLD_MS;
  }

  /** Waits until the queue is released, then returns the request with its remaining timeout. */
  async wait(request: PeerRequest): Promise<PeerRequest> {
    const sinceMs = performance.now();
    await new Promise<void>((resolve) => this.#waiting.push(resolve));
    return { ...request, timeoutMs: request.timeoutMs - (performance.now() - sinceMs) };
  }

  /** Releases all messages and stops accepting new ones. */
  release(): void {
    this.#isOver = true;
    clearTimeout(this.#timer);
    for (const resolve of this.#waiting.splice(0)) resolve();
  }
}

/** Minimum time between attempts to open a WebSocket to a peer, in milliseconds. */
export const RETRY_MS = 1000;

/** If this many messages wait on other connections too, the peer is slow, and more connections would make that worse. */
const MAX_DETOURS = 2;

/** Opens a WebSocket to the peer, or returns `undefined` on failure. Never rejects. */
export type OpenMux = () => Promise<Mux | undefined>;

/**
 * A peer link that sends small messages over a shared WebSocket, if the peer offers one, and everything else as HTTP
 * requests. Small messages also fall back to HTTP while the WebSocket is closed or slow.
 *
 * While the WebSocket is opening, messages wait for it briefly. Otherwise every member would open many connections to a
 * busy peer, such as a node that has just joined. Those would delay the WebSocket, because libuv accepts only one
 * connection per event loop turn.
 */
export class MuxedLink implements PeerLink {
  readonly #requests: PeerLink;
  readonly #open: OpenMux;
  #mux: Mux | undefined;
  /** Whether the peer's last response offered a WebSocket. */
  #isOffered = false;
  /**
   * Set if the last probe over the WebSocket failed. Later probes use HTTP requests, which show sooner why the peer
   * isn't answering.
   */
  #isDoubted = false;
  /** The number of small messages that were sent over HTTP and have no result yet. */
  #detours = 0;
  #isOpening = false;
  #nextOpenMs = 0;
  /**
   * Whether the last attempt to open the WebSocket took a long time to fail. If so, messages don't wait for the next
   * attempt.
   */
  #wasSlowToFail = false;
  #hold: HoldQueue | undefined;
  #closed = false;

  constructor(requests: PeerLink, open: OpenMux) {
    this.#requests = requests;
    this.#open = open;
  }

  post(request: PeerRequest, keepBytes = 0): Promise<PeerResult> {
    if (!isSmallMessage(request)) return this.#postRequest(request, keepBytes);
    if (this.#mux?.isOpen) return this.#postSmall(request, keepBytes);
    if (request.lane === 'control') return this.#postRequest(request, keepBytes);
    if (this.#isOffered && this.#mayOpen) void this.#openMux();
    if (this.#hold?.accepts(request))
      return this.#hold.wait(request).then((later) => this.#postSmall(later, keepBytes));
    return this.#postRequest(request, keepBytes);
  }

  get takesCbor(): boolean {
    return this.#isOffered;
  }

  keepConnected(): void {
    if (this.#mux?.isOpen) this.#mux.touch();
    else if (this.#isOffered && this.#mayOpen) void this.#openMux();
  }

  close(): void {
    this.#closed = true;
    this.#hold?.release();
    this.#mux?.close();
    this.#requests.close();
  }

  get #mayOpen(): boolean {
    return !this.#closed && !this.#isOpening && performance.now() >= this.#nextOpenMs;
  }

  #postSmall(request: PeerRequest, keepBytes: number): Promise<PeerResult> {
    const mux = this.#mux;
    if (!mux?.isOpen) return this.#postDetour(request, keepBytes);
    if (request.lane === 'control') {
      const mayProbe = !this.#isDoubted && keepBytes <= MAX_ANSWER_BYTES && mux.isIdle;
      return mayProbe ? this.#postProbe(mux, request, keepBytes) : this.#postDetour(request, keepBytes);
    }
    const isShared = mux.takesMore || (mux.hasRoom && this.#detours >= MAX_DETOURS);
    return isShared ? mux.post(request, keepBytes) : this.#postDetour(request, keepBytes);
  }

  async #postDetour(request: PeerRequest, keepBytes: number): Promise<PeerResult> {
    this.#detours++;
    const result = await this.#postRequest(request, keepBytes);
    this.#detours--;
    return result;
  }

  /**
   * Sends a probe over an idle WebSocket, so it never queues behind writes. A reset WebSocket says nothing about the
   * peer's health, so the probe is then retried over HTTP.
   */
  async #postProbe(mux: Mux, request: PeerRequest, keepBytes: number): Promise<PeerResult> {
    const endMs = performance.now() + request.timeoutMs;
    const result = await mux.post(request, keepBytes);
    this.#isDoubted = 'failure' in result;
    if (!('failure' in result && result.failure.kind === 'reset')) return result;
    return this.#postRequest({ ...request, timeoutMs: Math.max(1, endMs - performance.now()) }, keepBytes);
  }

  async #postRequest(request: PeerRequest, keepBytes: number): Promise<PeerResult> {
    const result = await this.#requests.post(request, keepBytes);
    if (request.path === MESSAGE_PATH && 'answer' in result && result.answer.status === 200) {
      this.#isOffered = result.answer.headers[MUX_HEADER] !== undefined;
      this.#isDoubted = false;
    }
    return result;
  }

  async #openMux(): Promise<void> {
    const sinceMs = performance.now();
    this.#isOpening = true;
    this.#nextOpenMs = sinceMs + RETRY_MS;
    this.#hold = this.#wasSlowToFail ? undefined : new HoldQueue();
    const mux = await this.#open();
    this.#isOpening = false;
    this.#wasSlowToFail = mux === undefined && performance.now() - sinceMs >= HOLD_MS;
    if (this.#closed) mux?.close();
    else this.#mux = mux;
    this.#hold?.release();
  }
}

function isSmallMessage({ lane, path, isQuestion, body, signal }: PeerRequest): boolean {
  const isGossip = path === MESSAGE_PATH && (lane === 'bulk' || lane === 'control');
  const isShared = isQuestion === true || isGossip;
  return isShared && body.byteLength <= MAX_POST_BYTES && signal === undefined;
}

/** Creates the link to a peer: keep-alive HTTP/1.1, plus a multiplexed WebSocket for small messages. */
export function dialPeer(
  address: HostPort,
  onLost: () => void,
  attemptMs: number = ATTEMPT_MS.lan,
  tls?: DialTls,
  maxQueuedBytes?: number,
): PeerLink {
  const requests = new PeerConnections(address, onLost, attemptMs, tls, maxQueuedBytes);
  return new MuxedLink(requests, () => openMux(address, onLost, { attemptMs, tls, agent: requests.idle }));
}

/**
 * If the oldest post is this many milliseconds overdue, new posts use other connections. This leaves TCP enough time to
 * retransmit one lost segment (RFC 6298 section 2.4; less in practice).
 */
export const PROMPT_MS = 400;

/**
 * The connection is considered dead if the peer owes responses and has sent nothing for this many milliseconds. The
 * peer may be gone, or a middlebox may have dropped the connection. TCP alone would take minutes to notice.
 */
export const SILENT_MS = 2000;
const SILENCE_TICK_MS = 100;

/** Unlike `systemClock`, this clock stops while the machine sleeps, as timers do. */
const AWAKE_CLOCK: QuestionClock = {
  monotonicMs: () => performance.now(),
  setTimer: (ms, task) => {
    if (ms === 0) return systemClock.setTimer(0, task);
    // The timer must follow the same clock as `performance`, also if a test fakes both.
    const timer = setTimeout(task, ms).unref();
    return { cancel: () => clearTimeout(timer) };
  },
};

interface Posted {
  readonly keepBytes: number;
  readonly followsProgress: boolean;
}

/**
 * Multiplexes requests ("posts") to one peer over a single WebSocket. Posts made in the same tick are batched into one
 * message, and so are their responses.
 */
export class Mux {
  readonly #ws: WebSocket;
  readonly #socket: Socket | undefined;
  readonly #onLost: () => void;
  readonly #batch = new FrameBatch();
  readonly #posted = new Questions<PeerResult, Posted>(AWAKE_CLOCK, {
    maxCount: MAX_QUEUED_REQUESTS,
    maxBytes: MAX_QUEUED_BYTES,
    onTimeout: (overdue) => {
      for (const { id } of overdue) this.#posted.settle(id, failed('timeout'));
    },
  });
  /** Runs while we wait for any response from the peer, even for a post that has timed out. */
  readonly #silence = new Silence(AWAKE_CLOCK, {
    ticks: SILENT_MS / SILENCE_TICK_MS,
    nextTickMs: () => SILENCE_TICK_MS,
    received: () => this.#received,
    onSilence: () => this.#end('reset'),
  });
  /** Counts the peer's messages and progress reports. */
  #received = 0;
  /** When we started waiting for the peer's next message. Infinite if no response is expected. */
  #waitingSinceMs = Number.POSITIVE_INFINITY;
  #isOver = false;
  /** A moving average of the time that responses take. A busy peer is slow on every connection, and HTTP costs it more. */
  #responseMs = 0;
  /** When the last post or PING was sent. */
  #usedMs = performance.now();

  /**
   * @param ws an open WebSocket
   * @param socket the underlying socket, passed only if messages need no masking
   * @param onLost called once if the connection fails or the peer closes it
   */
  constructor(ws: WebSocket, socket: Socket | undefined, onLost: () => void) {
    this.#ws = ws;
    this.#socket = socket;
    this.#onLost = onLost;
    ws.on('message', (data) => this.#receive(data));
    ws.on('pong', (data) => data.length > 0 && this.#progressed());
    ws.on('error', () => this.#lose());
    ws.on('close', () => this.#lose());
  }

  get isOpen(): boolean {
    return !this.#isOver;
  }

  /**
   * Whether to send more posts over this WebSocket. False if a response is unusually late, or if so many posts are
   * pending that we couldn't resend them all after a disconnect.
   */
  get takesMore(): boolean {
    const [oldest] = this.#posted.all();
    const sinceMs = Math.min(oldest?.sinceMs ?? Number.POSITIVE_INFINITY, this.#waitingSinceMs);
    return performance.now() - sinceMs < PROMPT_MS + 4 * this.#responseMs && this.hasRoom;
  }

  get hasRoom(): boolean {
    return this.#posted.size < MAX_WAITING_MESSAGES;
  }

  /** Whether no posts are pending. */
  get isIdle(): boolean {
    return this.#posted.size === 0;
  }

  /** Like `PeerLink.post`, but uses only the request's body, headers, timeout, `isQuestion` and `followsProgress`. */
  post(
    { isQuestion, body, headers, timeoutMs, followsProgress = false }: PeerRequest,
    keepBytes: number,
  ): Promise<PeerResult> {
    if (this.#isOver) return Promise.resolve(failed('aborted'));
    if (!this.#posted.hasRoomFor(body.byteLength)) return Promise.resolve(failed('overflow'));
    const { id, answer, sinceMs } = this.#posted.open(timeoutMs, { keepBytes, followsProgress }, body.byteLength);
    this.#usedMs = sinceMs;
    this.#waitingSinceMs = Math.min(this.#waitingSinceMs, sinceMs);
    this.#silence.start();
    if (this.#batch.bytes === 0) queueMicrotask(this.#flush);
    this.#batch.add({ id, status: isQuestion ? QUESTION : 0, headers, body });
    if (this.#batch.bytes >= MAX_BATCH_BYTES) this.#flush();
    return answer;
  }

  /**
   * Pings an idle connection. Call it at least every 20 s to get past proxies that close connections after a minute of
   * inactivity.
   */
  touch(): void {
    const nowMs = performance.now();
    if (nowMs - this.#usedMs < KEEP_ALIVE_MS) return;
    this.#usedMs = nowMs;
    this.#ws.ping();
  }

  /** Closes the connection. Posts in progress fail as `aborted`. */
  close(): void {
    this.#end('aborted');
  }

  readonly #flush = (): void => {
    if (this.#batch.bytes === 0 || this.#isOver) return;
    if (this.#socket === undefined) return this.#ws.send(this.#batch.take());
    const frame = this.#batch.takeFrame(true, scratch);
    if (this.#ws.readyState === WebSocket.OPEN) sendScratch(this.#socket, frame);
  };

  #receive(data: RawData): void {
    const answers = Buffer.isBuffer(data) ? decodeFrames(data) : undefined;
    if (answers === undefined) return this.#lose();
    for (const answer of answers) this.#answered(answer);
    this.#received++;
    this.#waitingSinceMs = this.isIdle ? Number.POSITIVE_INFINITY : performance.now();
    if (this.isIdle) this.#silence.stop();
  }

  /** The peer reports that a message is still arriving. Its pong has a payload, unlike the pong that answers a ping. */
  #progressed(): void {
    this.#received++;
    for (const { id, note } of this.#posted.all()) if (note.followsProgress) this.#posted.extend(id, NO_PROGRESS_MS);
  }

  #answered({ id, status, headers, body }: Frame): void {
    const post = this.#posted.get(id);
    if (post === undefined) return;
    this.#responseMs += (performance.now() - post.sinceMs - this.#responseMs) / 8;
    const { keepBytes } = post.note;
    this.#posted.settle(id, { answer: { status, headers, body: body.byteLength <= keepBytes ? body : NO_BYTES } });
  }

  #lose(): void {
    if (this.#isOver) return;
    this.#end('reset');
    this.#onLost();
  }

  #end(kind: 'aborted' | 'reset'): void {
    if (this.#isOver) return;
    this.#isOver = true;
    this.#silence.stop();
    this.#ws.terminate();
    this.#posted.settleAll(failed(kind));
  }
}

function failed(kind: Extract<SendOutcome['kind'], 'aborted' | 'overflow' | 'reset' | 'timeout'>): PeerResult {
  return { failure: { kind } };
}

/** Timeout for the whole handshake, in milliseconds. */
const OPEN_TIMEOUT_MS = 5000;

/**
 * Idle timeout in milliseconds. In a cluster of N members, each member is probed about every N seconds, and the
 * connection should stay open between probes.
 */
const IDLE_TIMEOUT_MS = 600_000;
/** TCP keepalive interval in milliseconds. It stops middleboxes from dropping an idle connection. */
const KEEP_ALIVE_MS = 30_000;

export interface MuxDialling {
  /** Connect timeout per IP address, taken from `ATTEMPT_MS`. */
  readonly attemptMs?: number;
  readonly tls?: DialTls | undefined;
  /** An agent with an idle connection to the peer. That connection is upgraded to the WebSocket. */
  readonly agent?: Agent | undefined;
}

/**
 * Opens a multiplexed WebSocket to a peer that has been dialled before. Returns `undefined` on failure.
 *
 * @param onLost called if the connection fails or the peer closes it
 */
export async function openMux(
  address: HostPort,
  onLost: () => void,
  { attemptMs = ATTEMPT_MS.lan, tls, agent }: MuxDialling = {},
): Promise<Mux | undefined> {
  const url = `${tls === undefined ? 'ws' : 'wss'}://${formatHostPort(address)}${MUX_PATH}`;
  const masking = new Masking();
  const connecting = agent === undefined ? { ...connectOptions(attemptMs), ...tls?.dialOptions } : { agent };
  const options = { ...READ_LIMITS, perMessageDeflate: false, followRedirects: false, generateMask: masking.generate };
  const ws = new WebSocket(url, { ...options, ...connecting });
  const timer = setTimeout(() => ws.terminate(), OPEN_TIMEOUT_MS).unref();
  return new Promise((resolve) => {
    ws.on('error', (error) => {
      tls?.dialFailed(address, error);
      clearTimeout(timer);
      resolve(undefined);
    });
    ws.once('upgrade', ({ socket }) => {
      masking.decide(socket);
      ws.once('open', () => {
        clearTimeout(timer);
        const mux = new Mux(ws, masking.isNeeded ? undefined : socket, onLost);
        socket.setKeepAlive(true, KEEP_ALIVE_MS);
        socket.setTimeout(IDLE_TIMEOUT_MS, () => mux.close());
        resolve(mux);
      });
    });
  });
}

/**
 * A post or its response. A WebSocket message contains one or more frames, each with a 12-byte little-endian header:
 *
 *     id u32 | status u16 (0 or `QUESTION` in a post) | headers length u16 | body length u32 | headers as JSON | body
 */
export interface Frame {
  /** Chosen by the sender of the post and echoed in the response. */
  readonly id: number;
  readonly status: number;
  /** Names are lower case. The content type is not sent. */
  readonly headers: Readonly<Record<string, string>>;
  readonly body: Uint8Array;
}

/** The `status` of a post that carries a replica request rather than a gossip message. */
export const QUESTION = 1;

const HEAD_BYTES = 12;
/** Maximum number of JSON values in a frame's headers, counting the enclosing object. */
const MAX_HEADERS = 16;
const NO_HEADERS: Frame['headers'] = {};

/** Collects frames and encodes them as one WebSocket message. */
export class FrameBatch {
  #parts: Uint8Array[] = [];
  #bytes = 0;

  get bytes(): number {
    return this.#bytes;
  }

  /** @throws RangeError if the headers are longer than 65,535 bytes */
  add({ id, status, headers, body }: Frame): void {
    const text = headersText(headers);
    const head = Buffer.allocUnsafe(HEAD_BYTES + Buffer.byteLength(text));
    head.writeUInt32LE(id, 0);
    head.writeUInt16LE(status, 4);
    head.writeUInt16LE(head.byteLength - HEAD_BYTES, 6);
    head.writeUInt32LE(body.byteLength, 8);
    head.write(text, HEAD_BYTES);
    this.#parts.push(head, body);
    this.#bytes += head.byteLength + body.byteLength;
  }

  /** Returns the message in a new buffer and empties the batch. */
  take(): Buffer {
    return this.#takeAfter(0, Buffer.allocUnsafe);
  }

  /** Like `take`, but returns a complete WebSocket frame. */
  takeFrame(isMasked: boolean, allocate: (bytes: number) => Buffer = Buffer.allocUnsafe): Buffer {
    const frame = this.#takeAfter(MAX_HEAD_BYTES, allocate);
    return frame.subarray(writeFrameHead(frame, isMasked));
  }

  #takeAfter(start: number, allocate: (bytes: number) => Buffer): Buffer {
    const bytes = allocate(start + this.#bytes);
    let at = start;
    for (const part of this.#parts) {
      bytes.set(part, at);
      at += part.byteLength;
    }
    this.#parts = [];
    this.#bytes = 0;
    return bytes;
  }
}

/** Splits a message into frames that share its memory. Returns `undefined` if it is malformed. */
export function decodeFrames(message: Buffer): readonly Frame[] | undefined {
  const frames: Frame[] = [];
  for (let at = 0; at < message.byteLength; ) {
    if (message.byteLength - at < HEAD_BYTES) return undefined;
    const headersAt = at + HEAD_BYTES;
    const bodyAt = headersAt + message.readUInt16LE(at + 6);
    const end = bodyAt + message.readUInt32LE(at + 8);
    if (end > message.byteLength) return undefined;
    const headers = bodyAt === headersAt ? NO_HEADERS : headersOf(message.toString('utf8', headersAt, bodyAt));
    if (headers === undefined) return undefined;
    const id = message.readUInt32LE(at);
    const status = message.readUInt16LE(at + 4);
    frames.push({ id, status, headers, body: message.subarray(bodyAt, end) });
    at = end;
  }
  return frames;
}

function headersOf(text: string): Frame['headers'] | undefined {
  const headers = parseJsonText(text, MAX_HEADERS);
  const areTexts = headers !== undefined && Object.values(headers).every((value) => typeof value === 'string');
  return areTexts ? (headers as Frame['headers']) : undefined;
}

function headersText(headers: Frame['headers']): string {
  let text = '';
  for (const name in headers) {
    if (name !== 'content-type') text += `,${JSON.stringify(name)}:${JSON.stringify(headers[name])}`;
  }
  return text && `{${text.slice(1)}}`;
}

/**
 * Maximum body size of a batched post, in bytes. A larger post would delay the others, so it is sent as a separate HTTP
 * request.
 */
export const MAX_POST_BYTES: number = 64 * 1024;

/** A batch is sent as soon as it reaches this many bytes. The last post may take it over the limit. */
const MAX_BATCH_BYTES: number = 128 * 1024;

/** Maximum size of an incoming message, in bytes: a full batch, its last post and their headers. */
export const MAX_MESSAGE_BYTES: number = 2 * (MAX_BATCH_BYTES + MAX_POST_BYTES);

/**
 * Limits for reading messages. An incomplete message keeps all its chunks in memory, and small chunks cost more than
 * their bytes. Nodes of this implementation never fragment a message, but a proxy may.
 */
export const READ_LIMITS: Readonly<Record<'maxPayload' | 'maxFragments' | 'maxBufferedChunks', number>> = {
  maxPayload: MAX_MESSAGE_BYTES,
  maxFragments: 4,
  maxBufferedChunks: 1024,
};

/** Maximum number of open peer WebSockets. Other peers fall back to HTTP requests. */
export const MAX_MUXES = 256;
