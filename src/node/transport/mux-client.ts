import { randomFillSync } from 'node:crypto';
import type { Agent } from 'node:http';
import type { Socket } from 'node:net';
import { TLSSocket } from 'node:tls';
import { type RawData, WebSocket } from 'ws';
import { formatHostPort, type HostPort } from '../../gossip/address.js';
import type { SendOutcome } from '../../gossip/ports/transport.js';
import { type QuestionClock, Questions, Silence } from '../../gossip/questions.js';
import { MAX_WAITING_MESSAGES } from '../../gossip/sender.js';
import { MUX_HEADER, MUX_PATH, MUX_WITH_CBOR } from '../envelope/paths.js';
import { NO_PROGRESS_MS } from '../envelope/transfers.js';
import { systemClock } from '../runtime/system-clock.js';
import { connectOptions, type DialTls, isPrivate } from './dialing.js';
import { decodeFrames, type Frame, FrameBatch, MAX_BATCH_BYTES, QUESTION, READ_LIMITS } from './mux-frames.js';
import { ATTEMPT_MS, MAX_QUEUED_BYTES, MAX_QUEUED_REQUESTS, type PeerRequest, type PeerResult } from './peer-link.js';

/**
 * If the oldest post has waited this many milliseconds for a response, new posts use other connections. This leaves TCP
 * enough time to retransmit one lost segment (RFC 6298 section 2.4; less in practice).
 */
export const PROMPT_MS = 400;

/**
 * The connection is considered dead if the peer owes responses and has sent nothing for this many milliseconds. The
 * peer may be gone, or a middlebox may have dropped the connection. TCP alone would take minutes to notice.
 */
export const SILENT_MS = 2000;
const SILENCE_TICK_MS = 100;

/** Unlike `systemClock`, this clock stops while the machine sleeps, as timers do. */
const AWAKE_CLOCK: QuestionClock = { monotonicMs: () => performance.now(), setTimer: systemClock.setTimer };

const NO_BODY = new Uint8Array(0);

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
    onTick: () => {
      if (this.#waitingSinceMs === Number.POSITIVE_INFINITY) this.#silence.stop();
    },
    onSilence: () => this.#end('reset'),
  });
  /** Counts the peer's messages and progress reports. */
  #received = 0;
  /** Since when we have been waiting for the peer's next message. Infinite if the peer owes us nothing. */
  #waitingSinceMs = Number.POSITIVE_INFINITY;
  #isOver = false;
  /** When the last post or PING was sent. */
  #usedMs = performance.now();

  /** Whether the peer accepts writes encoded as CBOR. */
  readonly takesCbor: boolean;

  /**
   * @param ws an open WebSocket
   * @param socket the underlying socket, passed only if messages need no masking
   * @param onLost called once if the connection fails or the peer closes it
   */
  constructor(ws: WebSocket, socket: Socket | undefined, onLost: () => void, takesCbor = false) {
    this.#ws = ws;
    this.#socket = socket;
    this.takesCbor = takesCbor;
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
   * Whether to send more posts over this WebSocket. False if the peer is slow to respond, or if so many posts are
   * pending that we couldn't resend them all after a disconnect.
   */
  get takesMore(): boolean {
    const [oldest] = this.#posted.all();
    const sinceMs = Math.min(oldest?.sinceMs ?? Number.POSITIVE_INFINITY, this.#waitingSinceMs);
    return performance.now() - sinceMs < PROMPT_MS && this.#posted.size < MAX_WAITING_MESSAGES;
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
    const frame = this.#batch.takeFrame(true);
    if (this.#ws.readyState === WebSocket.OPEN) this.#socket.write(frame);
  };

  #receive(data: RawData): void {
    const answers = Buffer.isBuffer(data) ? decodeFrames(data) : undefined;
    if (answers === undefined) return this.#lose();
    for (const answer of answers) this.#answered(answer);
    this.#received++;
    this.#waitingSinceMs = this.isIdle ? Number.POSITIVE_INFINITY : performance.now();
  }

  /** The peer reports that a message is still arriving. Its pong has a payload, unlike the pong that answers a ping. */
  #progressed(): void {
    this.#received++;
    for (const { id, note } of this.#posted.all()) if (note.followsProgress) this.#posted.extend(id, NO_PROGRESS_MS);
  }

  #answered({ id, status, headers, body }: Frame): void {
    const keepBytes = this.#posted.get(id)?.note.keepBytes ?? 0;
    this.#posted.settle(id, { answer: { status, headers, body: body.byteLength <= keepBytes ? body : NO_BODY } });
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

const OPTIONS = { ...READ_LIMITS, perMessageDeflate: false, followRedirects: false } as const;

/**
 * WebSocket clients mask their frames so that an attacker can't make the payload look like a request to an HTTP proxy
 * (RFC 6455 section 10.3). Masking costs a pass over every byte at both ends. We assume no proxy inspects TLS or
 * private-network traffic, so those connections use a zero mask, which leaves the bytes unchanged.
 */
class Masking {
  isNeeded = true;

  /** @param socket the WebSocket's underlying socket, once connected */
  decide(socket: Socket): void {
    this.isNeeded = !(socket instanceof TLSSocket || isPrivate(socket.remoteAddress ?? ''));
  }

  readonly generate = (mask: Buffer): void => {
    if (this.isNeeded) randomFillSync(mask);
    else mask.fill(0);
  };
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
  const options = { ...OPTIONS, ...connecting, generateMask: masking.generate };
  const ws = new WebSocket(url, options);
  const timer = setTimeout(() => ws.terminate(), OPEN_TIMEOUT_MS);
  timer.unref();
  return new Promise((resolve) => {
    ws.on('error', (error) => {
      tls?.dialFailed(address, error);
      clearTimeout(timer);
      resolve(undefined);
    });
    ws.once('upgrade', ({ socket, headers }) => {
      masking.decide(socket);
      ws.once('open', () => {
        clearTimeout(timer);
        const mux = new Mux(ws, masking.isNeeded ? undefined : socket, onLost, headers[MUX_HEADER] === MUX_WITH_CBOR);
        socket.setKeepAlive(true, KEEP_ALIVE_MS);
        socket.setTimeout(IDLE_TIMEOUT_MS, () => mux.close());
        resolve(mux);
      });
    });
  });
}
