import { type IncomingMessage, ServerResponse } from 'node:http';
import type { Socket } from 'node:net';
import { clearTimeout, nextTick, setTimeout } from '../../runtime/real-time.js';

/**
 * A connection is paused once this many pipelined requests are queued. Requests that were already read from the socket
 * may exceed the limit.
 */
export const MAX_WAITING = 100;

export interface Connection {
  /** Number of requests received but not yet fully answered. */
  unanswered: number;
  /** The latest request parsed by node:http, or `undefined` once it is complete and answered. */
  lastRequest: IncomingMessage | undefined;
  /**
   * Callbacks that start the queued pipelined requests. Bounded by `MAX_WAITING`, plus the requests in one 64 KiB
   * socket read.
   */
  readonly next: (() => void)[];
  /** Called once all earlier requests are answered. */
  waiting: (() => void) | undefined;
  /** True if the connection has switched to another protocol, or is about to. */
  isUpgraded: boolean;
  /** Called when node:http stops parsing the connection, because of an upgrade or a CONNECT request. */
  onReleased: (() => void) | undefined;
  /**
   * Called when a response finishes. All requests on a connection share this one closure, to avoid an allocation per
   * request.
   */
  readonly onAnswered: () => void;
}

/**
 * Returns true if every earlier request on the connection has been answered. A request whose body is still arriving
 * doesn't count as earlier.
 */
function isAnswered({ unanswered, lastRequest }: Connection): boolean {
  return unanswered === 0 || (unanswered === 1 && lastRequest?.complete === false);
}

/**
 * Tracks open connections and their unanswered requests, so that pipelined requests run in order and shutdown can close
 * each connection when it is idle. Bounded by the server's `maxConnections`.
 */
export class Connections {
  readonly #open = new Map<Socket, Connection>();
  #closing = false;

  get size(): number {
    return this.#open.size;
  }

  add(socket: Socket): Connection {
    const connection: Connection = {
      unanswered: 0,
      lastRequest: undefined,
      next: [],
      waiting: undefined,
      isUpgraded: false,
      onReleased: undefined,
      onAnswered: () => this.#answered(socket, connection),
    };
    this.#open.set(socket, connection);
    socket.once('close', () => this.#open.delete(socket));
    return connection;
  }

  /**
   * Registers a request and calls `begin` once all earlier requests on its connection are answered. This ensures that a
   * pipelined read sees the writes before it (RFC 9112 section 9.3.2).
   */
  addRequest(req: IncomingMessage, res: ServerResponse, begin: () => void): void {
    const { socket } = req;
    const connection = this.#open.get(socket);
    if (connection === undefined) return;
    connection.unanswered++;
    connection.lastRequest = req;
    res.on('close', connection.onAnswered);
    if (connection.unanswered === 1) return begin();
    const { next } = connection;
    next.push(begin);
    if (next.length < MAX_WAITING) return;
    // Pause on the next tick, because node:http resumes the socket after each request it parses.
    nextTick(() => {
      if (next.length >= MAX_WAITING) socket.pause();
    });
  }

  /**
   * Calls `callback` once all earlier requests on the connection are answered, which is immediately unless requests are
   * pipelined. Responses must be sent in request order (RFC 9112 section 9.3.2).
   */
  afterAnswers(socket: Socket, callback: () => void): void {
    const connection = this.#open.get(socket);
    if (connection === undefined || isAnswered(connection)) callback();
    else connection.waiting ??= callback;
  }

  release(socket: Socket): void {
    this.#open.get(socket)?.onReleased?.();
  }

  /** Marks a connection as upgraded. The handler of the new protocol is responsible for closing it. */
  upgrade(socket: Socket): void {
    const connection = this.#open.get(socket);
    if (connection !== undefined) connection.isUpgraded = true;
  }

  /**
   * Closes idle connections immediately, and busy ones once their requests are answered. Upgraded connections are left
   * alone.
   */
  close(): void {
    this.#closing = true;
    for (const [socket, connection] of this.#open) {
      if (connection.unanswered === 0 && !connection.isUpgraded) socket.destroySoon();
    }
  }

  /** Closes idle connections, oldest first, up to a tenth of all connections. Calls `onEnd` for each. */
  makeRoom(onEnd: () => void): void {
    let remaining = Math.ceil(this.#open.size / 10);
    for (const [socket, connection] of this.#open) {
      if (connection.unanswered > 0 || connection.isUpgraded || socket.writableEnded) continue;
      socket.destroySoon();
      onEnd();
      if (--remaining === 0) return;
    }
  }

  /** Destroys the selected connections, or all of them by default. */
  destroy(isSelected: (connection: Connection) => boolean = () => true): void {
    for (const [socket, connection] of this.#open) if (isSelected(connection)) socket.destroy();
  }

  #answered(socket: Socket, connection: Connection): void {
    connection.unanswered--;
    if (connection.unanswered === 0 && connection.lastRequest?.complete) connection.lastRequest = undefined;
    if (!socket.destroyed) this.#beginNext(socket, connection);
    if (isAnswered(connection)) connection.waiting?.();
    if (this.#closing && connection.unanswered === 0) socket.destroySoon();
  }

  #beginNext(socket: Socket, { next }: Connection): void {
    const begin = next.shift();
    if (begin === undefined) return;
    if (next.length === MAX_WAITING - 1) socket.resume();
    begin();
  }
}

/** Calls `callback` once, when the response has been sent or the connection closes. */
export function onceClosed(res: ServerResponse, callback: () => void): void {
  if (res.req.socket.destroyed) callback();
  else res.once('close', callback);
}

/** Calls `callback` once if the client half-closes the connection before the response is sent. */
export function onceHalfClosed(res: ServerResponse, callback: () => void): void {
  const { socket } = res.req;
  if (socket.readableEnded) return callback();
  socket.once('end', callback);
  res.once('close', () => socket.off('end', callback));
}

/** A half-close almost always means that the client is gone. Otherwise we'd only notice when a write fails. */
export function onceGone(res: ServerResponse, end: () => void): void {
  onceHalfClosed(res, end);
  onceClosed(res, end);
}

/** Counts operations in progress, so that shutdown can wait for them. Bounded by the number of connections. */
export class InFlight {
  #count = 0;
  /** Holds at most one entry in practice, because only shutdown calls `finished`. */
  #waiting: (() => void)[] = [];

  /** Counts `work` as in progress until it settles. */
  async during<T>(work: () => Promise<T>): Promise<T> {
    this.begin();
    try {
      return await work();
    } finally {
      this.end();
    }
  }

  /** Must be paired with a call to `end`. */
  begin(): void {
    this.#count++;
  }

  end(): void {
    this.#count--;
    if (this.#count === 0) for (const resolve of this.#waiting.splice(0)) resolve();
  }

  /** Resolves once no operation is in progress. */
  finished(): Promise<void> {
    if (this.#count === 0) return Promise.resolve();
    return new Promise((resolve) => this.#waiting.push(resolve));
  }
}

/** Maximum bytes of an unwanted body to discard before closing the connection. */
export const MAX_DISCARDED_BYTES: number = 32 * 1024 * 1024;

/** How long to wait for the next chunk of an unwanted body, in milliseconds. */
const LINGER_MS = 2000;

/**
 * A response that delays `end` until the rest of the request body has been read. Closing the connection earlier would
 * reset it, and a proxy that is still sending would never see the response (RFC 9112 section 9.6).
 */
export class Response<Req extends IncomingMessage = IncomingMessage> extends ServerResponse<Req> {
  #isLingering = false;
  #hasAskedForBody = false;

  override writeContinue(cb?: () => void): void {
    this.#hasAskedForBody = true;
    super.writeContinue(cb);
  }

  override end(cb?: () => void): this;
  override end(chunk: unknown, cb?: () => void): this;
  override end(chunk: unknown, encoding: BufferEncoding, cb?: () => void): this;
  override end(...args: unknown[]): this {
    if (this.#isLingering || this.destroyed || !this.#isBodyComing()) return super.end(...(args as []));
    this.#isLingering = true;
    const callback = args.findLast((arg) => typeof arg === 'function');
    const [chunk, encoding] = args.filter((arg) => arg !== callback);
    if (chunk === undefined || chunk === null) this.flushHeaders();
    else this.write(chunk, (encoding as BufferEncoding | undefined) ?? 'utf8');
    discard(this.req, () => super.end(callback as () => void));
    return this;
  }

  /** A client that is waiting for 100 Continue sends no body after a final response. */
  #isBodyComing(): boolean {
    const { complete, destroyed, headers } = this.req;
    const awaitsContinue = headers.expect !== undefined && !this.#hasAskedForBody;
    if (complete || destroyed || awaitsContinue) return false;
    return headers['transfer-encoding'] !== undefined || Number(headers['content-length'] ?? 0) > 0;
  }
}

/** Discards the body. Calls `onEnd` when it is complete, or when the sender disconnects or stalls. */
function discard(req: IncomingMessage, onEnd: () => void): void {
  let bytes = 0;
  const end = (): void => {
    clearTimeout(timer);
    req.off('end', end).off('close', end);
    onEnd();
  };
  const timer = setTimeout(end, LINGER_MS);
  req.on('data', (chunk: Buffer) => {
    bytes += chunk.length;
    if (bytes > MAX_DISCARDED_BYTES) req.destroy();
    else timer.refresh();
  });
  req.on('end', end).on('close', end).on('error', end);
  req.resume();
}
