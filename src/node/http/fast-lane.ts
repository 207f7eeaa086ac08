import { STATUS_CODES } from 'node:http';
import type { Socket } from 'node:net';
import type { Condition } from '../../gossip/voting/outcomes.js';
import { ownedText } from '../../gossip/wire/fields.js';
import { conditionOf } from './conditions.js';
import type { Connection } from './connections.js';
import { BASE_HEADERS, type HttpReply, linesOf } from './replies.js';
import { isHostField } from './request-target.js';

/**
 * A request that all HTTP/1.1 parsers interpret the same way. The bytes after the headers are the body, and no header
 * changes the state of the connection.
 */
export interface PlainRequest {
  readonly method: string;
  /** The request target, in origin form. */
  readonly url: string;
  readonly headBytes: number;
  readonly fields: PlainFields;
}

export interface PlainFields {
  readonly contentLength: number;
  /** The `X-TTL` header, or an empty string if it is absent. */
  readonly ttl: string;
  /** Parsed from `If-Match` and `If-None-Match`. */
  readonly condition: Condition | undefined;
  /** True if the request's condition is valid and all of its headers are in `USUAL`. */
  readonly isUsual: boolean;
}

export type OnAnswer = (answer: HttpReply) => void;

export interface PlainHandler {
  /**
   * Returns true if it handles the request, or false to leave the request to node:http.
   *
   * @param onAnswer called once, possibly before this method returns
   */
  answer(request: PlainRequest, body: Buffer, socket: Socket, onAnswer: OnAnswer): boolean;
  /** Returns the response for a request that failed with an internal error. */
  failed(request: PlainRequest, error: unknown): HttpReply;
  /** Called if the kernel didn't accept the whole response at once. */
  unread(socket: Socket): void;
}

/** The parts of the HTTP server that the fast lane uses. */
export interface LaneServer {
  /** Hands a connection over to node:http permanently. */
  toHttp(socket: Socket): void;
  /** Called if a new connection sends nothing for `firstRequestMs`. */
  silent(socket: Socket): void;
  readonly firstRequestMs: number;
  /** How long an idle connection stays open. */
  readonly keepAliveMs: number;
}

/**
 * Serves simple requests without node:http, which costs as much per request as the rest of the node combined. This
 * almost doubles read throughput.
 *
 * Every connection starts here. If a request is unsupported or doesn't arrive in one chunk, the connection moves to
 * node:http permanently, along with the bytes of that request. This way only one parser handles each byte. Two parsers
 * that disagree about request boundaries would allow request smuggling (RFC 9112 section 11.2).
 */
export class FastLane {
  readonly #handler: PlainHandler;
  readonly #server: LaneServer;
  readonly #requests = new PlainRequests();
  readonly #entrance = new Entrance();

  constructor(handler: PlainHandler, server: LaneServer) {
    this.#handler = handler;
    this.#server = server;
  }

  /** Takes over a new connection. Nothing else may be reading from it. */
  join(socket: Socket, connection: Connection): void {
    new Lane(this.#handler, this.#server, this.#requests, this.#entrance, socket, connection).begin();
    this.#entrance.accepted();
  }
}

/** Time budget for requests per event loop turn while new connections are arriving, in milliseconds. */
const TURN_MS = 0.05;

/**
 * Keeps busy connections from starving new ones. Node.js accepts one connection per event loop turn, so a burst of a
 * thousand connections takes a thousand turns. This class keeps those turns short.
 */
export class Entrance {
  /** True if a connection was accepted in this turn or the previous one. Requests are queued while it is true. */
  isCrowded = false;
  /** True if a connection was accepted since the last turn ended. */
  #isComing = false;
  /** Queued requests in arrival order, at most one per connection. */
  #waiting: (() => void)[] = [];

  /** Called for each new connection. More may be waiting behind it. */
  accepted(): void {
    this.#isComing = true;
    if (this.isCrowded) return;
    this.isCrowded = true;
    setImmediate(this.#endTurn);
  }

  wait(answer: () => void): void {
    this.#waiting.push(answer);
  }

  /** Runs after all I/O callbacks of the current turn. */
  readonly #endTurn = (): void => {
    this.isCrowded = this.#isComing;
    this.#isComing = false;
    if (this.isCrowded) setImmediate(this.#endTurn);
    const endMs = this.isCrowded ? performance.now() + TURN_MS : Number.POSITIVE_INFINITY;
    const waiting = this.#waiting;
    let next = 0;
    while (next < waiting.length && performance.now() < endMs) waiting[next++]?.();
    this.#waiting = waiting.slice(next);
  };
}

/** The fast lane's state for one connection. */
class Lane {
  readonly #handler: PlainHandler;
  readonly #server: LaneServer;
  readonly #requests: PlainRequests;
  readonly #entrance: Entrance;
  readonly #socket: Socket;
  readonly #connection: Connection;
  #hasAnswered = false;
  /** True while `Entrance` lets this connection run during a burst of new connections. */
  #hasTurn = false;
  /** True while a request is waiting for its response. Further data is left unread until then. */
  #isWaiting = false;
  /** True if the client half-closed the connection while a request was waiting. */
  #hasEnded = false;

  constructor(
    handler: PlainHandler,
    server: LaneServer,
    requests: PlainRequests,
    entrance: Entrance,
    socket: Socket,
    connection: Connection,
  ) {
    this.#handler = handler;
    this.#server = server;
    this.#requests = requests;
    this.#entrance = entrance;
    this.#socket = socket;
    this.#connection = connection;
  }

  begin(): void {
    this.#socket.setTimeout(this.#server.firstRequestMs);
    this.#socket.on('data', this.#onData).on('end', this.#onEnd).on('timeout', this.#onTimeout).on('error', ignore);
  }

  #end(): void {
    const socket = this.#socket;
    socket.off('data', this.#onData).off('end', this.#onEnd).off('timeout', this.#onTimeout).off('error', ignore);
  }

  readonly #onData = (chunk: Buffer): void => {
    if (!this.#isWaiting && (this.#hasTurn || !this.#entrance.isCrowded)) return this.#take(chunk);
    this.#giveBack(chunk);
    if (!this.#isWaiting) this.#entrance.wait(this.#onTurn);
  };

  /** Reads the chunk that was pushed back, which triggers `#onData` again. */
  readonly #onTurn = (): void => {
    this.#hasTurn = true;
    this.#socket.read();
    this.#hasTurn = false;
  };

  #take(chunk: Buffer): void {
    // The connection may have closed while the chunk was queued.
    if (!this.#socket.writable) return;
    const request = this.#requests.read(chunk);
    if (request !== undefined && this.#answers(request, chunk)) return;
    this.#end();
    this.#giveBack(chunk);
    this.#server.toHttp(this.#socket);
    this.#socket.resume();
  }

  /** Pushes the chunk back for the next reader. It is emitted again when the socket resumes, before any `end` event. */
  #giveBack(chunk: Buffer): void {
    this.#socket.pause();
    this.#socket.unshift(chunk);
  }

  /** The `end` event can fire while a request is still waiting for its response. */
  readonly #onEnd = (): void => {
    if (this.#isWaiting) this.#hasEnded = true;
    else this.#socket.end();
  };

  readonly #onTimeout = (): void => {
    if (this.#isWaiting) return;
    if (this.#hasAnswered) return void this.#socket.destroy();
    this.#end();
    this.#server.silent(this.#socket);
  };

  /**
   * Tries to handle the request in the fast lane. Returns false unless `chunk` is exactly one request and earlier
   * responses have been flushed.
   */
  #answers(request: PlainRequest, chunk: Buffer): boolean {
    const socket = this.#socket;
    if (request.headBytes + request.fields.contentLength !== chunk.length || socket.writableLength > 0) return false;
    this.#isWaiting = true;
    this.#connection.unanswered++;
    // Send all responses of one event loop turn back to back. A client on the same machine is then still awake when the
    // next response arrives. Waking it again would cost as much as serving a read.
    let isAnswered = false;
    const onAnswer = (answer: HttpReply): void => {
      // Ignore a second answer. A write that threw has already been answered with a 500, but may still reach its quorum
      // later.
      if (isAnswered) return;
      isAnswered = true;
      setImmediate(() => this.#send(answer));
    };
    try {
      if (this.#handler.answer(request, chunk.subarray(request.headBytes), socket, onAnswer)) return true;
    } catch (error) {
      onAnswer(this.#handler.failed(request, error));
      return true;
    }
    this.#isWaiting = false;
    this.#connection.unanswered--;
    return false;
  }

  /** Sends the response to the pending request. */
  #send(answer: HttpReply): void {
    this.#isWaiting = false;
    const socket = this.#socket;
    if (socket.writable) this.#write(bytesOf(answer));
    this.#connection.onAnswered();
    if (this.#hasEnded) socket.end();
    else if (socket.isPaused()) socket.resume();
  }

  #write(bytes: Buffer): void {
    const socket = this.#socket;
    if (!this.#hasAnswered) socket.setTimeout(this.#server.keepAliveMs);
    this.#hasAnswered = true;
    socket.write(bytes);
    if (socket.writableLength === 0) return;
    // The socket still references these bytes, so the next response must not overwrite them.
    space = space.subarray(bytes.length);
    if (!('encrypted' in socket)) return this.#handler.unread(socket);
    // With TLS, we only know at the end of this turn whether the kernel accepted everything.
    setImmediate(() => {
      if (socket.writable && socket.writableLength > 0) this.#handler.unread(socket);
    });
  }
}

/** Socket errors need no handling: the connection closes, and its requests are dropped. */
function ignore(): void {}

const SPACE_BYTES = 32 * 1024;

/**
 * Scratch buffer for building responses. The kernel usually copies a response immediately, so the next one can reuse
 * the space. Together with the cached prefixes below, this makes reads 10% cheaper.
 */
let space: Buffer = Buffer.alloc(0);

/** Status line and base headers, cached per status code. */
const beginnings = new Map<number, Buffer>();

function beginningOf(status: number): Buffer {
  const known = beginnings.get(status);
  if (known !== undefined) return known;
  const beginning = Buffer.from(`HTTP/1.1 ${status} ${STATUS_CODES[status]}\r\n${linesOf(BASE_HEADERS)}`, 'latin1');
  beginnings.set(status, beginning);
  return beginning;
}

/** Serializes a keep-alive response, with headers in the same order as node:http writes them. */
function bytesOf({ status, headers, body }: HttpReply): Buffer {
  const begin = beginningOf(status);
  const rest = `${linesOf(headers)}Content-Length: ${body.byteLength}\r\nDate: ${dateText()}\r\nConnection: keep-alive\r\n\r\n`;
  const length = begin.length + rest.length + body.byteLength;
  if (length > space.length) space = Buffer.allocUnsafeSlow(Math.max(length, SPACE_BYTES));
  space.set(begin);
  space.write(rest, begin.length, 'latin1');
  space.set(body, length - body.byteLength);
  return space.subarray(0, length);
}

let dateSecond = 0;
let date = '';

/** Returns the Date header value, cached for the current second. */
function dateText(): string {
  const second = Math.floor(Date.now() / 1000);
  if (second !== dateSecond) {
    dateSecond = second;
    date = new Date(second * 1000).toUTCString();
  }
  return date;
}

/** Requests with longer headers are left to node:http. */
const MAX_HEAD_BYTES = 2048;

/** Maximum number of cached header blocks. A full cache takes 1 MiB. */
const MAX_KNOWN = 512;

const REQUEST_LINE = /^(GET|HEAD|PUT|POST|OPTIONS) (\/[\w.~%!$&'()*+,;=:@/?-]*) HTTP\/1\.1$/;
const FIELD = /^([\w.-]+): ?([!-~][ -~]*)$/;

/** Headers that the fast lane either handles or can safely ignore. */
const USUAL: ReadonlySet<string> = new Set([
  ...['accept', 'accept-encoding', 'accept-language', 'cache-control', 'connection', 'content-length', 'content-type'],
  ...['host', 'if-match', 'if-none-match', 'pragma', 'sec-fetch-mode', 'user-agent', 'x-ttl'],
]);

/** Headers that change the body's framing or the state of the connection. */
const UNCLEAR: ReadonlySet<string> = new Set(['expect', 'proxy-connection', 'transfer-encoding', 'upgrade']);

const HEAD_END = '\r\n\r\n';

/**
 * Parses the request line and headers of plain requests. Clients repeat the same headers, so parsed header blocks are
 * cached.
 */
class PlainRequests {
  /** Parsed header blocks, keyed by their raw text. Bounded by `MAX_KNOWN`. */
  readonly #known = new Map<string, PlainFields>();

  /**
   * Parses the request at the start of `chunk`. Returns `undefined` if it is not plain or its headers are incomplete.
   */
  read(chunk: Buffer): PlainRequest | undefined {
    const text = chunk.toString('latin1', 0, MAX_HEAD_BYTES);
    const lineEnd = text.indexOf('\r\n');
    const end = text.indexOf(HEAD_END, lineEnd + 1);
    if (lineEnd < 0 || end < 0) return undefined;
    const line = REQUEST_LINE.exec(text.slice(0, lineEnd));
    const fields = line === null ? undefined : this.#fieldsOf(text.slice(lineEnd + '\r\n'.length, end));
    if (line === null || fields === undefined) return undefined;
    return { method: line[1] as string, url: line[2] as string, headBytes: end + HEAD_END.length, fields };
  }

  #fieldsOf(text: string): PlainFields | undefined {
    const known = this.#known.get(text);
    if (known !== undefined) return known;
    // Copy the text. A substring would keep the whole request in memory, including the start of a value that may have
    // expired.
    const owned = ownedText(text);
    const fields = readFields(owned);
    if (fields === undefined) return undefined;
    if (this.#known.size >= MAX_KNOWN) this.#known.clear();
    this.#known.set(owned, fields);
    return fields;
  }
}

function readFields(text: string): PlainFields | undefined {
  const fields = linesIn(text);
  if (fields === undefined) return undefined;
  const length = fields.get('content-length') ?? '0';
  if (!isHostField(fields.get('host') ?? '') || !/^(0|[1-9]\d{0,8})$/.test(length)) return undefined;
  if ((fields.get('connection') ?? 'keep-alive').toLowerCase() !== 'keep-alive') return undefined;
  const condition = conditionOf({ 'if-match': fields.get('if-match'), 'if-none-match': fields.get('if-none-match') });
  const isUsual = condition.ok && [...fields.keys()].every((name) => USUAL.has(name));
  const ttl = fields.get('x-ttl') ?? '';
  return { contentLength: Number(length), ttl, condition: condition.ok ? condition.value : undefined, isUsual };
}

/** Returns the headers by lowercase name, or `undefined` if any is malformed, duplicated or in `UNCLEAR`. */
function linesIn(text: string): ReadonlyMap<string, string> | undefined {
  const fields = new Map<string, string>();
  for (const line of text.split('\r\n')) {
    const [, name, value] = FIELD.exec(line) ?? [];
    if (name === undefined || value === undefined || value.endsWith(' ')) return undefined;
    const known = name.toLowerCase();
    if (fields.has(known) || UNCLEAR.has(known)) return undefined;
    fields.set(known, value);
  }
  return fields;
}
