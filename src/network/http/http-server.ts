import cluster from 'node:cluster';
import { createServer, IncomingMessage, type Server, type ServerResponse } from 'node:http';
import { type AddressInfo, createServer as createDoor, type Server as Door, type Socket } from 'node:net';
import type { Duplex } from 'node:stream';
import { formatHostPort, type HostPort } from '../../basics/address.js';
import { RepramError } from '../../basics/error.js';
import { isLoopback, isWildcard } from '../../config/checks.js';
import { KEEP_ALIVE_MS } from '../../config/keep-alive.js';
import { clearTimeout, endOfTurn, setTimeout } from '../../runtime/real-time.js';
import type { NodeTls } from '../tls/node-tls.js';
import { Connections, Response } from './connections.js';
import { FastLane, type PlainHandler } from './fast-lane.js';
import { rawResponse } from './replies.js';
import { type TlsEvents, TlsServer } from './tls-server.js';

/**
 * A request that only allows upgrades to WebSocket. Offers of other protocols are ignored (RFC 9110 section 7.8),
 * because some clients offer HTTP/2 with every request. node:http reads `upgrade` to decide whether to treat a request
 * as an upgrade.
 */
export class Request extends IncomingMessage {
  /** Set by the parser if the method is CONNECT or the Connection header lists Upgrade. */
  isOffer = false;

  get upgrade(): boolean {
    return this.isOffer && (this.method === 'CONNECT' || this.headers.upgrade?.toLowerCase() === 'websocket');
  }

  set upgrade(isOffer: boolean | null) {
    this.isOffer = isOffer === true;
  }
}

/** Maximum number of open connections. Any more are closed immediately. */
export const MAX_CONNECTIONS = 20_000;

/**
 * Length of the kernel's accept queue. Most systems cap it at 4096. If the queue is full, a client gets no reply and
 * retries after a second, with increasing backoff.
 */
export const BACKLOG = 16_384;

/** Above this share of the connection limit, idle connections are closed to make room. */
export const CROWDED_SHARE = 0.95;

const LOOPBACK = '127.0.0.1';

/** How long a rejected connection stays open for reading, in milliseconds, so that the client receives the response. */
const LINGER_MS = 1000;

/**
 * A connection with no traffic for this long is closed, in milliseconds. This exceeds the highest configurable write
 * timeout.
 */
const SILENCE_TIMEOUT_MS = 11 * 60 * 1000;

const OPTIONS = {
  IncomingMessage: Request,
  ServerResponse: Response,
  headersTimeout: 20_000,
  /**
   * This timeout covers the whole request. It is long enough to upload a maximum-size value at 150 kbit/s. `BodyWatch`
   * rejects a body that stalls much sooner.
   */
  requestTimeout: 600_000,
  connectionsCheckingInterval: 5000,
  maxHeaderSize: 16 * 1024,
  /** The router checks the Host header itself, so that this error looks like all the others. */
  requireHostHeader: false,
} as const;

export type RequestHandler = (req: IncomingMessage, res: ServerResponse) => void;

/**
 * - `taken`: the handler now owns the connection.
 * - `unknown`: the handler doesn't serve this path.
 */
export type UpgradeOutcome = 'taken' | 'unknown' | { readonly refusal: string };

/**
 * Handles an upgrade request, after all earlier requests on the connection are answered. `head` contains the bytes that
 * followed the request.
 */
export type UpgradeHandler = (req: IncomingMessage, socket: Socket, head: Buffer) => Promise<UpgradeOutcome>;

export interface RequestHandlers {
  readonly request: RequestHandler;
  /** Fast path for simple requests. If omitted, all requests go to `request`. */
  readonly plain?: PlainHandler;
  /** Handles requests with `Expect: 100-continue` (RFC 9110 section 10.1.1). */
  readonly expectation: RequestHandler;
  /** Handles requests with any other Expect header. */
  readonly unknownExpectation: RequestHandler;
  /** If omitted, all upgrades are rejected. */
  readonly upgrade?: UpgradeHandler;
  /** Called when an upgrade fails with an internal error. */
  readonly failed?: (req: IncomingMessage, error: unknown) => void;
  /** Called for each connection that is closed because too many are open. */
  readonly dropped?: () => void;
  /** Called for each request that cannot be parsed or arrives too slowly. */
  readonly malformed?: () => void;
  /** Called for each plaintext connection if the server accepts both TLS and plaintext. */
  readonly unencrypted?: () => void;
  /** Called for each failed TLS handshake. */
  readonly handshakeFault?: TlsEvents['fault'];
}

/**
 * Owns the node's listening sockets. Each connection passes through TLS (if enabled), then the fast lane, which
 * passes unusual requests on to node:http. Anything that isn't HTTP gets a 4xx response and is disconnected.
 */
export class HttpServer {
  readonly #door: Door;
  /** Listens only if `#door` is bound to a single address that isn't loopback. */
  readonly #loopbackDoor: Door;
  #loopback: HostPort | undefined;
  readonly #tls: TlsServer | undefined;
  /** Never listens itself. It only parses the connections that we hand to it. */
  readonly #http: Server;
  readonly #connections = new Connections();
  #handlers: Partial<RequestHandlers> = {};
  #lane: FastLane | undefined;
  readonly #keepAliveMs: number;
  /** Counts the connections taken from the kernel's accept queue, including dropped ones. */
  #accepted = 0;

  /**
   * @param options.keepAliveMs how long an idle connection stays open. The client should close first, or its request
   * may hit a closing socket.
   * @param tls enables HTTPS. Plain HTTP is still accepted unless the mode is `require`.
   */
  constructor({ keepAliveMs = KEEP_ALIVE_MS }: { readonly keepAliveMs?: number | undefined } = {}, tls?: NodeTls) {
    this.#keepAliveMs = keepAliveMs;
    this.#http = createServer({ ...OPTIONS, keepAliveTimeout: keepAliveMs });
    this.#http.timeout = SILENCE_TIMEOUT_MS;
    // By default, node:http silently drops headers after the 1,000th, such as a proxy's. `maxHeaderSize` bounds them.
    this.#http.maxHeadersCount = 0;
    // Matches `allowHalfOpen` in `#take`. This option is missing from the Node.js type definitions.
    Object.assign(this.#http, { httpAllowHalfOpen: true });
    this.#http.on('clientError', (error: NodeJS.ErrnoException, socket: Duplex) =>
      this.#fault(error.code, socket as Socket),
    );
    this.#http.on('connect', (_req, socket: Duplex) => {
      this.#connections.release(socket as Socket);
      this.#refuseUpgrade(socket as Socket, NO_TUNNELS);
    });
    this.#http.on('upgrade', (req: IncomingMessage, socket: Duplex, head: Buffer) =>
      this.#onUpgrade(req, socket as Socket, head),
    );
    this.#tls = tls && this.#speakTls(tls);
    this.#door = this.#createDoor();
    this.#loopbackDoor = this.#createDoor();
    // node:http only starts enforcing request timeouts after this event.
    this.#door.once('listening', () => this.#http.emit('listening'));
  }

  #createDoor(): Door {
    const door = createDoor({ noDelay: true }, (socket) => {
      this.#accepted++;
      if (this.#tls === undefined) this.#take(socket);
      else this.#tls.take(socket);
    });
    door.maxConnections = MAX_CONNECTIONS;
    door.on('drop', () => {
      this.#accepted++;
      this.#handlers.dropped?.();
    });
    // A failed accept must not end the process.
    door.on('error', () => undefined);
    return door;
  }

  #speakTls(tls: NodeTls): TlsServer {
    return new TlsServer(tls, {
      secured: (socket) => this.#take(socket),
      plain: (socket) => {
        this.#handlers.unencrypted?.();
        this.#take(socket);
      },
      fault: (address, error) => this.#handlers.handshakeFault?.(address, error),
    });
  }

  /** The loopback address and port that reach this server. `undefined` if it couldn't bind any. */
  get loopback(): HostPort | undefined {
    return this.#loopback;
  }

  get openConnections(): number {
    return this.#connections.size;
  }

  /**
   * Resolves once we have started to read every connection that is waiting now. Node.js accepts one connection per
   * event loop turn, so a turn without one shows that the accept queue is empty. Under a flood it never is, but it is
   * served in order and holds at most `BACKLOG` connections.
   */
  async caughtUp(): Promise<void> {
    // The current turn may have polled its sockets already.
    await endOfTurn();
    const last = this.#accepted + BACKLOG;
    let before: number;
    do {
      before = this.#accepted;
      await endOfTurn();
    } while (this.#accepted > before && before <= last);
    await this.#lane?.caughtUp();
  }

  /** Lowers the limit of open connections. It never exceeds `MAX_CONNECTIONS`. */
  limitConnections(count: number): void {
    this.#door.maxConnections = Math.min(count, MAX_CONNECTIONS);
    this.#loopbackDoor.maxConnections = this.#door.maxConnections;
  }

  /**
   * Binds the port, calls `attach` with it and the bound address, and routes all requests to the returned handlers.
   * Resolves with the bound port.
   */
  async listen(
    port: number,
    host: string | undefined,
    attach: (port: number, ip: string) => RequestHandlers,
  ): Promise<number> {
    const bound = await bind(this.#door, port, host);
    try {
      this.#attach(attach(bound.port, bound.host));
    } catch (error) {
      this.#door.close();
      throw error;
    }
    this.#loopback = await this.#listenOnLoopback(bound);
    return bound.port;
  }

  /** Without a token, only loopback clients are admins. If the port is taken there, the system picks another. */
  async #listenOnLoopback({ host, port }: HostPort): Promise<HostPort | undefined> {
    if (isLoopback(host)) return { host, port };
    if (isWildcard(host)) return { host: LOOPBACK, port };
    return bind(this.#loopbackDoor, port, LOOPBACK)
      .catch(() => bind(this.#loopbackDoor, 0, LOOPBACK))
      .catch(() => undefined);
  }

  /** Starts serving requests on a connection. */
  #take(socket: Socket): void {
    // A client that half-closes, as `nc -N` does, still gets its full response.
    socket.allowHalfOpen = true;
    if (this.#connections.size >= CROWDED_SHARE * this.#door.maxConnections)
      this.#connections.makeRoom(() => this.#handlers.dropped?.());
    const connection = this.#connections.add(socket);
    if (this.#lane === undefined) this.#http.emit('connection', socket);
    else this.#lane.join(socket, connection);
  }

  #attach(handlers: RequestHandlers): void {
    this.#handlers = handlers;
    if (handlers.plain !== undefined) this.#lane = this.#openLane(handlers.plain);
    this.#http.on('request', this.#tracked(handlers.request));
    this.#http.on('checkContinue', this.#tracked(handlers.expectation));
    this.#http.on('checkExpectation', this.#tracked(handlers.unknownExpectation));
  }

  #openLane(handler: PlainHandler): FastLane {
    return new FastLane(handler, {
      toHttp: (socket) => void this.#http.emit('connection', socket),
      silent: (socket) => this.#fault('ERR_HTTP_REQUEST_TIMEOUT', socket),
      firstRequestMs: OPTIONS.headersTimeout,
      keepAliveMs: this.#keepAliveMs,
    });
  }

  /**
   * Stops accepting connections, closes each one after its requests are answered, and resolves when all are closed.
   * Upgraded connections get one second to close gracefully before they are destroyed.
   */
  close(): Promise<void> {
    const closing = [this.#door, this.#loopbackDoor].map((door) => new Promise((resolve) => door.close(resolve)));
    const closed = Promise.all(closing).then(() => undefined);
    this.#connections.close();
    this.#tls?.destroy();
    const timer = setTimeout(() => this.#connections.destroy(({ isUpgraded }) => isUpgraded), LINGER_MS);
    return closed.finally(() => {
      clearTimeout(timer);
      this.#http.close();
    });
  }

  /** Stops accepting connections and destroys the open ones. */
  destroy(): void {
    this.#door.close();
    this.#loopbackDoor.close();
    this.#connections.destroy();
    this.#tls?.destroy();
    this.#http.close();
  }

  #tracked(handler: RequestHandler): RequestHandler {
    return (req, res) => this.#connections.addRequest(req, res, () => handler(req, res));
  }

  /**
   * Handles an upgrade request. The error listener is added first, so that a connection reset can't crash the process.
   */
  #onUpgrade(req: IncomingMessage, socket: Socket, head: Buffer): void {
    socket.on('error', () => socket.destroy());
    this.#connections.release(socket);
    const { upgrade } = this.#handlers;
    if (upgrade === undefined) return this.#refuseUpgrade(socket, NOT_FOUND);
    this.#connections.afterAnswers(socket, () => {
      this.#connections.upgrade(socket);
      upgrade(req, socket, head).then(
        (outcome) => {
          if (outcome === 'taken') return;
          this.#refuseUpgrade(socket, outcome === 'unknown' ? NOT_FOUND : outcome.refusal);
        },
        (error: unknown) => {
          this.#handlers.failed?.(req, error);
          this.#refuseUpgrade(socket, FAILED);
        },
      );
    });
  }

  #refuseUpgrade(socket: Socket, answer: string): void {
    socket.resume();
    this.#refuse(socket, answer);
  }

  /** Handles a malformed request or a request timeout. */
  #fault(code: string | undefined, socket: Socket): void {
    const answer = answerToFault(code);
    if (answer !== undefined && !socket.writableEnded) this.#handlers.malformed?.();
    this.#refuse(socket, answer);
  }

  /**
   * Sends `answer` and closes a connection that node:http no longer manages. If there is no answer or the socket isn't
   * writable, just destroys the socket.
   */
  #refuse(socket: Socket, answer: string | undefined): void {
    if (socket.writableEnded) return;
    if (answer === undefined || !socket.writable) return void socket.destroy();
    socket.on('error', () => socket.destroy());
    this.#connections.afterAnswers(socket, () => {
      if (socket.writableEnded) return;
      socket.end(answer);
      const timer = setTimeout(() => socket.destroy(), LINGER_MS);
      socket.once('close', () => clearTimeout(timer));
    });
  }
}

/** Resolves with the bound IP address and port. Rejects with `CANNOT_BIND`. */
function bind(door: Door, port: number, host: string | undefined): Promise<HostPort> {
  return new Promise((resolve, reject) => {
    const succeed = (): void => {
      door.removeListener('error', fail);
      const bound = door.address() as AddressInfo;
      resolve({ host: bound.address, port: bound.port });
    };
    const fail = (cause: Error): void => {
      door.removeListener('listening', succeed);
      reject(cannotBind(port, host, cause));
    };
    door.once('listening', succeed).once('error', fail);
    // Without `exclusive`, the workers of node:cluster would share one port, each with its own store.
    door.listen({ port, exclusive: true, backlog: BACKLOG, ...(host !== undefined && { host }) });
  });
}

const WORKER_ADVICE =
  "; node:cluster workers cannot share a node's port. Call startNode() once, in the primary or in a process of its own, " +
  "and call connect(url) from 'repram-node/client' in each worker";

function cannotBind(port: number, host: string | undefined, cause: Error): RepramError {
  const code = 'code' in cause ? String(cause.code) : cause.message;
  const where = host === undefined ? `port ${port}` : formatHostPort({ host, port });
  const why: Readonly<Record<string, string>> = {
    EADDRINUSE: `another process is already listening on it${cluster.isWorker ? WORKER_ADVICE : ''}`,
    EACCES: 'permission denied',
    EADDRNOTAVAIL: 'the address does not belong to this machine',
    ENOTFOUND: 'the host name does not resolve',
  };
  return new RepramError('CANNOT_BIND', `cannot bind ${where}: ${why[code] ?? code}`, {
    meta: { port, host, code },
    cause,
  });
}

const NO_TUNNELS = rawResponse(405, 'Method not allowed', ['Allow', 'GET, HEAD, PUT, POST, DELETE, OPTIONS']);

/** Returns the response to a request that node:http couldn't parse, or `undefined` if the client is gone. */
function answerToFault(code = ''): string | undefined {
  return code === 'ECONNRESET' ? undefined : (FAULTS[code] ?? rawResponse(400, 'Bad request'));
}

const FAULTS: Readonly<Record<string, string>> = {
  HPE_HEADER_OVERFLOW: rawResponse(431, 'Request header fields too large'),
  HPE_CHUNK_EXTENSIONS_OVERFLOW: rawResponse(413, 'Chunk extensions too large'),
  ERR_HTTP_REQUEST_TIMEOUT: rawResponse(408, 'Request timeout'),
};

const NOT_FOUND = rawResponse(404, 'Not found');
const FAILED = rawResponse(500, 'Internal error');
