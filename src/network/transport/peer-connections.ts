import { Agent, type AgentOptions, type ClientRequest, type IncomingMessage, request } from 'node:http';
import { Agent as TlsAgent, request as tlsRequest } from 'node:https';
import type { Socket } from 'node:net';
import type { Duplex } from 'node:stream';
import { formatHostPort, type Seed } from '../../basics/address.js';
import type { AnswerTimeout, SendOutcome } from '../../ports/transport.js';
import { queueMicrotask } from '../../runtime/real-time.js';
import { NO_PROGRESS_MS, PROGRESS_HEADER } from '../envelope/transfers.js';
import { certificateFault, isTlsFault } from '../tls/certificate-faults.js';
import { connectOptions, type DialTls, mayDial } from './dialing.js';
import {
  LANE_CONNECTIONS,
  type Lane,
  MAX_QUEUED_BYTES,
  MAX_QUEUED_REQUESTS,
  outcomeOfError,
  type PeerLink,
  type PeerRequest,
  type PeerResult,
} from './peer-link.js';
import { SendWindow } from './send-window.js';

const IDLE_TIMEOUT_MS = 60_000;
/** Timeout for a TLS handshake, in milliseconds. The handshake may outlive the request that started it. */
const HANDSHAKE_TIMEOUT_MS = 5000;
/**
 * Maximum TLS handshakes in progress on the bulk lane. A busy node accepts only one connection per event loop turn. If
 * its peers opened all their connections at once, the handshakes would time out in its backlog and start again forever.
 */
export const MAX_HANDSHAKES = 2;

/** The bulk lane's limit until the peer answers. */
export const LEAST_BULK_CONNECTIONS = 2;
const LARGE_BYTES = 64 * 1024;

/** A response is aborted if its body is more than this many bytes longer than the caller wants to keep. */
const MAX_DISCARDED_BYTES: number = 64 * 1024;

/**
 * Sends HTTP requests to one peer over keep-alive connections, with a separate pool for each lane. It limits the queued
 * requests and calls `onLost` if an open connection breaks.
 */
export class PeerConnections implements PeerLink {
  readonly #address: Seed;
  /** The Host header. `undefined` if the address is forbidden, or isn't valid in a URL. */
  readonly #host: string | undefined;
  readonly #onLost: () => void;
  readonly #attemptMs: number;
  readonly #tls: DialTls | undefined;
  readonly #agents = new Map<Lane, Agent>();
  /** Requests that are queued or in progress. Bounded by `MAX_QUEUED_REQUESTS`. */
  readonly #exchanges = new Set<PeerExchange>();
  /**
   * The state of each connection. `ending` means that the connection is closed, is about to be closed by the peer, or
   * was upgraded to a WebSocket.
   */
  readonly #states = new WeakMap<Socket, 'opening' | 'open' | 'ending'>();
  readonly #maxBytes: number;
  /** Bulk requests wait here, because an agent would open a connection for each. */
  readonly #window = new SendWindow(() => this.#hasBulkRoom());
  /**
   * How many connections the bulk lane may have. A timeout halves that, and an answer adds one. Otherwise every timeout
   * would leave another connection in a slow peer's backlog, ahead of its clients and probes.
   */
  #bulkLimit: number = LEAST_BULK_CONNECTIONS;
  #bytes = 0;
  #closed = false;

  constructor(
    address: Seed,
    onLost: () => void,
    attemptMs: number,
    tls?: DialTls,
    maxBytes: number = MAX_QUEUED_BYTES,
  ) {
    const url = `http://${formatHostPort(address)}`;
    this.#address = address;
    this.#host = mayDial(address.host) && URL.canParse(url) ? new URL(url).host : undefined;
    this.#onLost = onLost;
    this.#attemptMs = attemptMs;
    this.#tls = tls;
    this.#maxBytes = maxBytes;
  }

  post(post: PeerRequest, keepBytes = 0): Promise<PeerResult> {
    if (this.#closed || post.signal?.aborted) return Promise.resolve({ failure: { kind: 'aborted' } });
    if (this.#host === undefined) return Promise.resolve({ failure: { kind: 'refused', unreachable: true } });
    const size = this.#exchanges.size + this.#window.size;
    const bytes = this.#bytes + this.#window.bytes + post.body.byteLength;
    if (size >= MAX_QUEUED_REQUESTS || (size > 0 && bytes > this.#maxBytes)) {
      return Promise.resolve({ failure: { kind: 'overflow' } });
    }
    if (post.lane !== 'bulk') return this.#send(post, keepBytes);
    return this.#window.post(post, (later) => this.#send(later, keepBytes));
  }

  /** Whether a bulk request would get an idle connection, or may open a new one. */
  #hasBulkRoom(): boolean {
    const { sockets, freeSockets } = this.#agentOf('bulk');
    if (Object.values(freeSockets).some((idle) => idle?.some(({ destroyed }) => !destroyed))) return true;
    const busy = Object.values(sockets).flatMap((some) => some ?? []);
    const opening = busy.filter((socket) => (this.#states.get(socket) ?? 'opening') === 'opening');
    // Large uploads get connections on top of the limit, because they would delay small messages.
    const limit = Math.min(LANE_CONNECTIONS.bulk, this.#bulkLimit + Math.floor(this.#bytes / LARGE_BYTES));
    return busy.length < limit && (this.#tls === undefined || opening.length < MAX_HANDSHAKES);
  }

  #adjustBulkLimit(result: PeerResult): void {
    if ('answer' in result) this.#bulkLimit = Math.min(LANE_CONNECTIONS.bulk, this.#bulkLimit + 1);
    else if (result.failure.kind === 'timeout')
      this.#bulkLimit = Math.max(LEAST_BULK_CONNECTIONS, this.#bulkLimit >> 1);
  }

  /** Deferred, so that the agent has updated its pool first. */
  readonly #advance = (): void => {
    if (this.#window.size > 0) queueMicrotask(() => this.#window.advance());
  };

  #send(post: PeerRequest, keepBytes: number): Promise<PeerResult> {
    const bytes = post.body.byteLength;
    let opened: ClientRequest;
    try {
      opened = this.#open(post);
    } catch (error) {
      return Promise.resolve({ failure: outcomeOfError(error) });
    }
    this.#bytes += bytes;
    return new Promise((resolve) => {
      const isCostly = (): boolean => {
        const { socket } = opened;
        if (socket === null || socket.connecting) return false;
        if (socket.bytesRead === 0 && (post.isQuestion || post.lane === 'control')) return true;
        return this.#states.get(socket) === 'opening' || (this.#tls !== undefined && post.lane === 'bulk');
      };
      const release = (): void => {
        this.#exchanges.delete(exchange);
        this.#bytes -= bytes;
        this.#advance();
      };
      const settle = (result: PeerResult): void => {
        if (post.lane === 'bulk') this.#adjustBulkLimit(result);
        resolve(result);
      };
      const exchange = new PeerExchange(opened, post, keepBytes, { isCostly, settle, release });
      this.#exchanges.add(exchange);
    });
  }

  close(): void {
    this.#closed = true;
    this.#window.close();
    for (const exchange of this.#exchanges) exchange.giveUp({ kind: 'aborted' });
    for (const agent of this.#agents.values()) agent.destroy();
  }

  /** An agent with an idle connection, if there is one. */
  get idle(): Agent | undefined {
    return [...this.#agents.values()].find(({ freeSockets }) => Object.keys(freeSockets).length > 0);
  }

  #open({ method = 'POST', path, headers: own, lane, body, followsProgress, asksFirst }: PeerRequest): ClientRequest {
    const headers = {
      host: this.#host,
      ...own,
      ...(followsProgress && { [PROGRESS_HEADER]: '1' }),
      ...(asksFirst && { expect: '100-continue', 'content-length': body.byteLength }),
    };
    const { host, port } = this.#address;
    const options = { agent: this.#agentOf(lane), host, port, method, path, headers };
    const opened = this.#tls === undefined ? request(options) : tlsRequest(options);
    opened.on('response', () => {
      if (!opened.shouldKeepAlive && opened.socket !== null) this.#states.set(opened.socket, 'ending');
    });
    opened.on('socket', (socket) => {
      if (!this.#states.has(socket)) this.#watch(socket, options.agent);
    });
    return opened;
  }

  #agentOf(lane: Lane): Agent {
    const known = this.#agents.get(lane);
    if (known !== undefined) return known;
    const options: AgentOptions = {
      ...connectOptions(this.#attemptMs, this.#address),
      keepAlive: lane !== 'join',
      keepAliveMsecs: IDLE_TIMEOUT_MS,
      maxSockets: LANE_CONNECTIONS[lane],
      timeout: IDLE_TIMEOUT_MS,
    };
    const agent = this.#tls === undefined ? new Agent(options) : new RenewingAgent(options, this.#tls);
    this.#agents.set(lane, agent);
    return agent;
  }

  /** Calls `onLost` if the connection fails, or if the peer closes it without announcing that in a response. */
  #watch(socket: Socket, agent: Agent): void {
    this.#states.set(socket, 'opening');
    const end = (): void => {
      const state = this.#states.get(socket);
      this.#states.set(socket, 'ending');
      if (state === 'open' && !this.#closed) this.#onLost();
    };
    socket.once(this.#tls === undefined ? 'connect' : 'secureConnect', () => void this.#states.set(socket, 'open'));
    socket.once('agentRemove', () => void this.#states.set(socket, 'ending'));
    for (const event of ['secureConnect', 'agentRemove', 'close']) socket.once(event, this.#advance);
    socket.once('end', end);
    // If the peer closes an idle connection, Node.js 26 emits only `close`. So does the agent's own idle timeout.
    const isIdle = (): boolean => Object.values(agent.freeSockets).some((idle) => idle?.includes(socket));
    socket.on('timeout', () => isIdle() && this.#states.set(socket, 'ending'));
    socket.prependOnceListener('close', () => isIdle() && end());
    socket.once('error', (error) => {
      if (this.#states.get(socket) === 'opening') this.#tls?.dialFailed(this.#address, error);
      end();
    });
  }
}

/**
 * An agent that always presents the current certificate. It reads the TLS options for each connection and never resumes
 * a session.
 */
class RenewingAgent extends TlsAgent {
  readonly #tls: DialTls;

  constructor(options: AgentOptions, tls: DialTls) {
    super({ ...options, maxCachedSessions: 0 });
    this.#tls = tls;
  }

  override createConnection(
    ...[options, callback]: Parameters<TlsAgent['createConnection']>
  ): Duplex | null | undefined {
    return super.createConnection({ ...options, ...this.#tls.dialOptions }, callback);
  }
}

interface ExchangeOwner {
  /**
   * Whether the connection has cost the peer a TLS handshake, and isn't needed for probes or repair. Also true if a probe
   * or vote has opened it. These time out quickly, and a new connection would only queue behind it in the peer's backlog.
   */
  isCostly(): boolean;
  /** Delivers the result. */
  settle(result: PeerResult): void;
  /** Called when the connection is done with the request, which may be after `settle`. */
  release(): void;
}

/**
 * One request and its response. If it is aborted while queued, it stays in the queue and counts towards the limits
 * until its turn comes.
 */
class PeerExchange {
  readonly #request: ClientRequest;
  readonly #keepBytes: number;
  readonly #owner: ExchangeOwner;
  #timer: NodeJS.Timeout;
  readonly #signal: AbortSignal | undefined;
  readonly #abort = (): void => this.giveUp({ kind: 'aborted' });
  readonly #followsProgress: boolean;
  readonly #isRepair: boolean;
  #done = false;
  #chunks: Buffer[] = [];
  #received = 0;

  constructor(
    opened: ClientRequest,
    { body, timeoutMs, signal, patience, lane, followsProgress = false, asksFirst }: PeerRequest,
    keepBytes: number,
    owner: ExchangeOwner,
  ) {
    this.#request = opened;
    this.#keepBytes = keepBytes;
    this.#owner = owner;
    this.#timer = setTimeout(() => this.#late(timeoutMs), timeoutMs).unref();
    if (patience !== undefined)
      opened.once('socket', (socket) => socket.once('connect', () => this.#wasTaken(patience)));
    this.#followsProgress = followsProgress;
    this.#isRepair = lane === 'replica';
    if (followsProgress) this.#follow(timeoutMs);
    this.#signal = signal;
    signal?.addEventListener('abort', this.#abort);
    opened.on('response', (response) => this.#read(response));
    opened.on('error', (error) => this.#fail(error));
    opened.once('close', () => {
      owner.release();
      this.#finish({ failure: { kind: 'reset' } });
    });
    if (asksFirst) opened.once('continue', () => opened.end(body));
    else opened.end(body);
  }

  giveUp(failure: SendOutcome): void {
    this.#finish({ failure });
    this.#request.destroy();
  }

  #wasTaken({ answerMs, onTaken }: AnswerTimeout): void {
    if (this.#done) return;
    this.#waitFor(answerMs);
    onTaken();
  }

  /**
   * Extends the timeout whenever the peer reports progress. A new connection or a `100 Continue` only restarts it. The
   * kernel accepts connections for a paused process, and a proxy may send `100 Continue` itself.
   */
  #follow(timeoutMs: number): void {
    this.#request.once('socket', (socket) => {
      if (socket.connecting) socket.once('connect', () => this.#done || this.#timer.refresh());
    });
    this.#request.on('information', ({ statusCode }) => this.#waitFor(statusCode === 100 ? timeoutMs : NO_PROGRESS_MS));
  }

  #waitFor(ms: number): void {
    if (this.#done) return;
    clearTimeout(this.#timer);
    this.#timer = setTimeout(() => this.giveUp({ kind: 'timeout' }), ms).unref();
  }

  /**
   * Handles a timeout. A costly connection is left open for a while, so that the next request can use it. Otherwise
   * every request to a busy peer would start a new handshake.
   */
  #late(timeoutMs: number): void {
    const opened = this.#request;
    // A repair request that never left the queue says nothing about the path: earlier transfers hold the connections.
    if (this.#isRepair && opened.socket === null) return this.giveUp({ kind: 'overflow' });
    const leftMs = HANDSHAKE_TIMEOUT_MS - timeoutMs;
    if (!opened.shouldKeepAlive || leftMs <= 0 || !this.#owner.isCostly()) return this.giveUp({ kind: 'timeout' });
    this.#finish({ failure: { kind: 'timeout' } });
    const timer = setTimeout(() => opened.destroy(), leftMs).unref();
    opened.once('close', () => clearTimeout(timer));
  }

  #read(response: IncomingMessage): void {
    const { statusCode: status = 0, headers } = response;
    const sinceMs = performance.now();
    response.on('data', (chunk: Buffer) => {
      if (this.#followsProgress) this.#waitFor(NO_PROGRESS_MS);
      this.#received += chunk.length;
      if (this.#received <= this.#keepBytes) this.#chunks.push(chunk);
      else if (this.#received > this.#keepBytes + MAX_DISCARDED_BYTES) this.giveUp({ kind: 'reset' });
    });
    response.on('end', () => {
      const arrival = this.#followsProgress && { arrivingMs: performance.now() - sinceMs };
      this.#finish({ answer: { status, headers, body: Buffer.concat(this.#chunks), ...arrival } });
      // The peer may never read the rest of the request, which would tie up the connection.
      if (!this.#request.writableFinished) this.#request.destroy();
    });
    response.on('error', (error) => this.#fail(error));
  }

  #fail(error: Error): void {
    this.#finish({ failure: outcomeOfError(error), ...(isTlsFault(error) && { tlsFault: certificateFault(error) }) });
  }

  #finish(result: PeerResult): void {
    if (this.#done) return;
    this.#done = true;
    clearTimeout(this.#timer);
    this.#signal?.removeEventListener('abort', this.#abort);
    this.#owner.settle(result);
  }
}
