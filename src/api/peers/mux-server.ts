import type { Socket } from 'node:net';
import type { RawData, WebSocket } from 'ws';
import { faultOf } from '../../basics/error.js';
import { SIGNATURE_HEADER } from '../../network/envelope/authentication.js';
import { MESSAGE_PATH, MUX_PATH, REPLICA_PATH } from '../../network/envelope/paths.js';
import { FIRST_REPORT_MS } from '../../network/envelope/transfers.js';
import { type ProxyOptions, type TrustedProxies, trustedProxiesOf } from '../../network/http/forwarding.js';
import type { PeerReply } from '../../network/http/replies.js';
import { clientAddress, type RequestAdmission } from '../../network/http/request-admission.js';
import { decodeFrames, type Frame, FrameBatch, MAX_MUXES, QUESTION, READ_LIMITS } from '../../network/transport/mux.js';
import { type Opened, WebSocketEndpoint } from '../../network/transport/websocket-endpoint.js';
import { counters, type Log, type Ports } from '../../ports/ports.js';
import { nextTick } from '../../runtime/real-time.js';
import { CLOSE } from '../../tree/ports.js';
import { type PeerHandler, refusesUnsigned } from './peer-handler.js';

/** Maximum bytes of responses that a peer may leave unread. */
export const MAX_UNREAD_BYTES: number = 1024 * 1024;

/** Idle timeout in milliseconds. Longer than the client's, so that the client normally closes first. */
export const IDLE_TIMEOUT_MS = 660_000;

/** Timeout for the closing handshake, in milliseconds. After that, the socket is destroyed. */
const CLOSE_TIMEOUT_MS = 1000;

/** The library's types lack `closeTimeout`. */
const OPTIONS = { ...READ_LIMITS, perMessageDeflate: false, closeTimeout: CLOSE_TIMEOUT_MS } as const;

/** A WebSocket with no posts for this many milliseconds may be closed to make room for another. */
export const UNUSED_MS = 10_000;

const FAILED: PeerReply = { status: 500, headers: {}, body: Buffer.from('Internal error') };

/**
 * Sends unsolicited pongs (RFC 6455 section 5.5.3) while a message is incomplete. On a slow line, the peer would
 * otherwise give up on its posts and send them again.
 */
function reportProgress(ws: WebSocket, socket: Socket): void {
  let isComplete = false;
  let reportedMs = Number.NEGATIVE_INFINITY;
  ws.on('message', () => {
    isComplete = true;
  });
  // Added after the WebSocket's own listener, so that complete messages are delivered before this one runs.
  socket.on('data', () => {
    if (!isComplete && ws.readyState === ws.OPEN && performance.now() - reportedMs >= FIRST_REPORT_MS) {
      reportedMs = performance.now();
      ws.pong('more');
    }
    isComplete = false;
  });
}

/**
 * The server side of `Mux`. It accepts multiplexed WebSockets from peers on the node's port, passes each post to the
 * peer handler and returns the responses in one batch.
 */
export class MuxServer extends WebSocketEndpoint {
  readonly #log: Log;
  readonly #handler: Pick<PeerHandler, 'answer'>;
  readonly #admission: Pick<RequestAdmission, 'refusalOfUpgrade' | 'refusalOfPeer' | 'state'>;
  readonly #proxies: TrustedProxies;
  readonly #counters;
  /**
   * When each WebSocket last received a post, in monotonic milliseconds, oldest first. Bounded by `MAX_MUXES` plus the
   * handshakes in progress.
   */
  readonly #open = new Map<WebSocket, number>();

  constructor(
    { log, metrics }: Pick<Ports, 'log' | 'metrics'>,
    handler: Pick<PeerHandler, 'answer'>,
    admission: Pick<RequestAdmission, 'refusalOfUpgrade' | 'refusalOfPeer' | 'state'>,
    options: ProxyOptions,
  ) {
    super(MUX_PATH, OPTIONS, admission, {
      accepted: metrics.counter('repram_muxes_accepted_total', 'Multiplexed peer WebSockets accepted.'),
      refused: metrics.counter('repram_muxes_refused_total', 'Multiplexed peer WebSocket handshakes rejected.'),
    });
    this.#log = log;
    this.#handler = handler;
    this.#admission = admission;
    this.#proxies = trustedProxiesOf(options);
    this.#counters = counters(metrics, {
      repram_mux_faults_total: 'Multiplexed peer WebSockets closed because of a protocol violation.',
    });
    metrics.gauge('repram_muxes_open', 'Open multiplexed peer WebSockets.', () => this.#open.size);
  }

  /** Closes every WebSocket once its pending responses have been sent. */
  close(): void {
    for (const ws of this.#open.keys()) ws.close(CLOSE.goingAway);
  }

  protected get mayAccept(): boolean {
    return !this.#admission.state.now.isDraining && (this.#open.size < MAX_MUXES || this.#unused !== undefined);
  }

  protected opened({ ws, req, socket }: Opened): void {
    const address = clientAddress(req, this.#proxies);
    socket.setTimeout(IDLE_TIMEOUT_MS, () => ws.terminate());
    if (this.#open.size >= MAX_MUXES) this.#makeRoom();
    this.#used(ws);
    ws.on('error', () => this.#counters.repram_mux_faults_total.inc());
    ws.on('close', () => this.#open.delete(ws));
    ws.on('message', (data) => this.#receive(ws, socket, data, address));
    reportProgress(ws, socket);
  }

  #receive(ws: WebSocket, socket: Socket, data: RawData, address: string): void {
    const posts = Buffer.isBuffer(data) ? decodeFrames(data) : undefined;
    if (posts === undefined) return this.#refuse(ws, 'malformed message');
    const answers = new FrameBatch();
    let isPeer = true;
    for (const post of posts) {
      const answer = this.#answer(post, address);
      if (answer instanceof Promise) {
        void this.#answerLater(ws, socket, post.id, answer);
        continue;
      }
      answers.add({ id: post.id, ...answer });
      isPeer &&= !refusesUnsigned(answer);
      if (!isPeer) break;
    }
    if (answers.bytes > 0 && ws.readyState === ws.OPEN) socket.write(answers.takeFrame(false));
    if (isPeer) this.#used(ws);
    if (!isPeer) this.#refuse(ws, 'not signed');
    else if (ws.bufferedAmount > MAX_UNREAD_BYTES) this.#refuse(ws, 'responses are not being read');
  }

  async #answerLater(ws: WebSocket, socket: Socket, id: number, answer: Promise<PeerReply>): Promise<void> {
    const answers = new FrameBatch();
    answers.add({ id, ...(await answer.catch((error: unknown) => this.#failed(error))) });
    if (ws.readyState !== ws.OPEN) return;
    // One round of votes finishes many calls. Their answers share a system call.
    socket.cork();
    socket.write(answers.takeFrame(false));
    nextTick(() => socket.uncork());
  }

  #used(ws: WebSocket): void {
    this.#open.delete(ws);
    this.#open.set(ws, performance.now());
  }

  #makeRoom(): void {
    const unused = this.#unused;
    if (unused === undefined) return;
    this.#open.delete(unused);
    unused.terminate();
  }

  /** The WebSocket to evict if there is no room for a new one. */
  get #unused(): WebSocket | undefined {
    const [first] = this.#open;
    return first !== undefined && performance.now() - first[1] >= UNUSED_MS ? first[0] : undefined;
  }

  /** Handles one post. An exception fails only that post instead of crashing the process. */
  #answer({ status, body, headers }: Frame, address: string): PeerReply | Promise<PeerReply> {
    try {
      const refusal = this.#admission.refusalOfPeer(address);
      if (refusal !== undefined) return refusal;
      const path = status === QUESTION ? REPLICA_PATH : MESSAGE_PATH;
      return this.#handler.answer(path, body, headers[SIGNATURE_HEADER], 0, { address, headers });
    } catch (error) {
      return this.#failed(error);
    }
  }

  #failed(error: unknown): PeerReply {
    this.#log.error('failed to handle a peer message', faultOf(error));
    return FAILED;
  }

  /** Closes the WebSocket and ignores further messages on it. A well-behaved peer falls back to HTTP requests. */
  #refuse(ws: WebSocket, reason: string): void {
    this.#counters.repram_mux_faults_total.inc();
    ws.removeAllListeners('message');
    ws.close(CLOSE.policy, reason);
  }
}
