import type { HostPort } from '../../gossip/address.js';
import { MAX_ANSWER_BYTES } from '../../gossip/wire/message-codec.js';
import { MESSAGE_PATH, MUX_HEADER } from '../envelope/paths.js';
import type { DialTls } from './dialing.js';
import { type Mux, openMux } from './mux-client.js';
import { MAX_POST_BYTES } from './mux-frames.js';
import { PeerConnections } from './peer-connections.js';
import { ATTEMPT_MS, type PeerLink, type PeerRequest, type PeerResult } from './peer-link.js';

/** Maximum time that a message waits for a WebSocket to open, in milliseconds. */
export const HOLD_MS = 500;
/** Maximum number of messages that wait for a WebSocket to open. */
export const MAX_HELD = 256;

/** Briefly holds messages back while a WebSocket opens. */
class HoldQueue {
  readonly #timer: NodeJS.Timeout;
  #waiting: (() => void)[] = [];
  #isOver = false;

  constructor() {
    this.#timer = setTimeout(() => this.release(), HOLD_MS);
    this.#timer.unref();
  }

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
  #tookCbor = false;
  /**
   * Whether the peer accepts replica requests over the WebSocket. Earlier releases mistake them for gossip messages and
   * reject them.
   */
  #takesQuestions = true;
  /**
   * Set if the last probe over the WebSocket failed. Later probes use HTTP requests, which show sooner why the peer
   * isn't answering.
   */
  #isDoubted = false;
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
    // Large writes don't use the WebSocket, but only its handshake tells us that the peer accepts CBOR.
    if (request.lane === 'bulk' && request.body.byteLength > MAX_POST_BYTES && !this.#mux?.isOpen) this.keepConnected();
    if (!isSmallMessage(request) || (request.isQuestion && !this.#takesQuestions))
      return this.#postRequest(request, keepBytes);
    if (this.#mux?.isOpen) return this.#postSmall(request, keepBytes);
    if (request.lane === 'control') return this.#postRequest(request, keepBytes);
    if (this.#isOffered && this.#mayOpen) void this.#openMux();
    if (this.#hold?.accepts(request))
      return this.#hold.wait(request).then((later) => this.#postSmall(later, keepBytes));
    return this.#postRequest(request, keepBytes);
  }

  get takesCbor(): boolean {
    return this.#mux?.isOpen === true && this.#mux.takesCbor;
  }

  get tookCbor(): boolean {
    return this.#tookCbor && this.#isOffered;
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
    const isShort = keepBytes <= MAX_ANSWER_BYTES;
    if (request.lane === 'control' && !this.#isDoubted && isShort && mux?.isOpen && mux.isIdle)
      return this.#postProbe(mux, request, keepBytes);
    const isShared = request.lane !== 'control' && mux?.isOpen && mux.takesMore;
    if (!isShared) return this.#postRequest(request, keepBytes);
    return request.isQuestion ? this.#postQuestion(mux, request, keepBytes) : mux.post(request, keepBytes);
  }

  async #postQuestion(mux: Mux, request: PeerRequest, keepBytes: number): Promise<PeerResult> {
    const result = await mux.post(request, keepBytes);
    if (!('answer' in result) || result.answer.status !== 400) return result;
    this.#takesQuestions = false;
    return this.#postRequest(request, keepBytes);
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
    this.#tookCbor = mux?.takesCbor ?? this.#tookCbor;
    if (this.#closed) mux?.close();
    else this.#mux = mux;
    this.#hold?.release();
  }
}

function isSmallMessage({ lane, path, isQuestion, body, signal }: PeerRequest): boolean {
  const isShared = isQuestion === true || (path === MESSAGE_PATH && (lane === 'bulk' || lane === 'control'));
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
