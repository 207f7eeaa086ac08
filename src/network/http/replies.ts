import { type IncomingMessage, type ServerResponse, STATUS_CODES } from 'node:http';
import { formatHostPort, type HostPort } from '../../basics/address.js';
import { faultOf } from '../../basics/error.js';
import { KEEP_ALIVE_HINT_S } from '../../config/keep-alive.js';
import { codeOfStatus, type ErrorCode, type RefusalCode, statusOfCode } from '../../contract/error-codes.js';
import {
  CLUSTER_ID_HEADER,
  CLUSTER_TIME_HEADER,
  CREATED_AT_HEADER,
  CUT_OFF_HEADER,
  ENCLAVE_HEADER,
  ERROR_HEADER,
  FENCE_HEADER,
  KEY_HEADER,
  NODE_HEADER,
  ORIGINAL_TTL_HEADER,
  REMAINING_TTL_HEADER,
  SIZE_HEADER,
  TTL_HEADER,
  WEAK_HEADER,
} from '../../contract/http-api.js';
import type { Log } from '../../ports/ports.js';
import { jsonLine } from '../../runtime/text.js';
import { VERSION } from '../../runtime/version.js';
import { SIGNATURE_NAME } from '../envelope/authentication.js';
import { type RequestTarget, schemeOf } from './request-target.js';

/** Alternating header names and values, as accepted by `ServerResponse.writeHead`. */
export type RawHeaders = readonly string[];

/** A response to a client. `headers` excludes `BASE_HEADERS` and Content-Length. */
export interface HttpReply {
  readonly status: number;
  readonly headers: RawHeaders;
  readonly body: Uint8Array;
}

/** A plain-text response. */
export interface TextReply {
  readonly status: number;
  readonly headers: RawHeaders;
  readonly text: string;
}

/** A response whose body may be large or endless. `headers` includes Content-Length, if the length is known. */
export interface StreamedReply {
  readonly status: number;
  readonly headers: RawHeaders;
  /** Called after the head is written, except for HEAD requests. It must end the response. */
  writeBody(res: ServerResponse): void;
}

/** A response that writes its own head. The common headers are already set, and it may replace them. */
interface DelegatedReply {
  respond(res: ServerResponse): void | Promise<void>;
}

/** What a route's handler returns. `sendReply` adds the common headers and the CORS headers. */
export type Reply = HttpReply | TextReply | StreamedReply | DelegatedReply;

export const UTF8_TEXT: RawHeaders = ['Content-Type', 'text/plain; charset=utf-8'];

export const JSON_TYPE: RawHeaders = ['Content-Type', 'application/json'];

export const RETRY: RawHeaders = ['Retry-After', '1'];

/** A response to a peer, with lowercase header names. Replies are shared between requests, so don't modify them. */
export interface PeerReply {
  readonly status: number;
  readonly headers: Readonly<Record<string, string>>;
  readonly body: Uint8Array;
}

/** Headers sent with every response. */
export const BASE_HEADERS: RawHeaders = [
  'Keep-Alive',
  `timeout=${KEEP_ALIVE_HINT_S}`,
  'X-Content-Type-Options',
  'nosniff',
  'X-Frame-Options',
  'DENY',
  'Referrer-Policy',
  'strict-origin-when-cross-origin',
  'Content-Security-Policy',
  "default-src 'self'",
  // A response is only valid for one node at one moment. Without this header, caches would even store a 404.
  // `no-transform` asks proxies not to compress, which would alter ETags and hold back the events of a stream.
  'Cache-Control',
  'no-store, no-transform',
  NODE_HEADER,
  VERSION,
];

/** Marks the responses of a node that can't reach a majority, so that clients can prefer another node. */
export const CUT_OFF = [CUT_OFF_HEADER, 'true'] as const;

/** Adds or removes the `CUT_OFF` header of a response that hasn't been sent yet. */
export function markCutOff(res: ServerResponse, isCutOff: boolean): void {
  if (res.headersSent) return;
  if (isCutOff) res.setHeader(...CUT_OFF);
  else if (res.hasHeader(CUT_OFF[0])) res.removeHeader(CUT_OFF[0]);
}

/** Headers for a 426 response, which must name the protocol to upgrade to (RFC 9110 section 15.5.22). */
export const TO_WEBSOCKET: RawHeaders = ['Connection', 'Upgrade', 'Upgrade', 'websocket'];

/** Response headers that cross-origin pages may read. As in wire v1, every origin is allowed. */
const EXPOSED = [
  'ETag',
  'Retry-After',
  CREATED_AT_HEADER,
  FENCE_HEADER,
  ORIGINAL_TTL_HEADER,
  REMAINING_TTL_HEADER,
  CUT_OFF_HEADER,
  WEAK_HEADER,
  KEY_HEADER,
  NODE_HEADER,
  SIZE_HEADER,
  CLUSTER_TIME_HEADER,
  CLUSTER_ID_HEADER,
  ENCLAVE_HEADER,
  ERROR_HEADER,
].join(', ');

/** Request headers that cross-origin pages may always send. */
const ALLOWED = `Authorization, Content-Type, If-Match, If-None-Match, Last-Event-ID, ${TTL_HEADER}, ${SIGNATURE_NAME}`;

const NAMES = /^[\w-]+(?:, ?[\w-]+)*$/;

/** Returns the CORS headers for `origin`, or none if the request has no origin. */
function corsHeaders(origin: string | undefined): RawHeaders {
  if (origin === undefined) return [];
  return ['Access-Control-Allow-Origin', origin, 'Access-Control-Expose-Headers', EXPOSED, 'Vary', 'Origin'];
}

/** Leaves the CORS headers out of the response to this request, so that other sites' pages can't read it. */
export function withoutCors(req: IncomingMessage): void {
  delete req.headers.origin;
}

/**
 * Returns the CORS headers for a preflight request. All headers in `asked` are allowed, because tracing libraries and
 * similar tools add their own. This is safe, since any non-browser client could send them too.
 */
export function preflightHeaders(origin: string | undefined, methods: string, asked = ''): RawHeaders {
  if (origin === undefined) return [];
  const allowed = NAMES.test(asked) ? `${ALLOWED}, ${asked}` : ALLOWED;
  return [
    ...['Access-Control-Allow-Origin', origin, 'Vary', 'Origin'],
    ...['Access-Control-Allow-Methods', methods],
    ...['Access-Control-Allow-Headers', allowed],
    ...['Access-Control-Max-Age', '3600'],
  ];
}

export function codeHeader(code: ErrorCode): RawHeaders {
  return [ERROR_HEADER, code];
}

/** Gives a refusal the default code of its status, unless it has a code already. */
export function withDefaultCode(status: number, headers: RawHeaders): RawHeaders {
  return status < 400 || headers.includes(ERROR_HEADER) ? headers : [...headers, ...codeHeader(codeOfStatus(status))];
}

export function pairsOf(headers: RawHeaders): [name: string, value: string][] {
  const pairs: [string, string][] = [];
  for (let i = 0; i + 1 < headers.length; i += 2) pairs.push([headers[i] as string, headers[i + 1] as string]);
  return pairs;
}

/** Formats the headers as CRLF-terminated lines. */
export function linesOf(headers: RawHeaders): string {
  let lines = '';
  for (let at = 0; at + 1 < headers.length; at += 2) lines += `${headers[at]}: ${headers[at + 1]}\r\n`;
  return lines;
}

/** Builds a complete text response with `Connection: close`, for sockets that node:http no longer manages. */
export function rawResponse(status: number, text: string, more: RawHeaders = []): string {
  const content = [...UTF8_TEXT, 'Content-Length', String(Buffer.byteLength(text))];
  const lines = linesOf([...BASE_HEADERS, ...withDefaultCode(status, more), ...content, 'Connection', 'close']);
  return `HTTP/1.1 ${status} ${STATUS_CODES[status] ?? ''}\r\n${lines}\r\n${text}`;
}

/** The media type of server-sent events (HTML Living Standard, section 9.2). */
const EVENT_STREAM_TYPE = 'text/event-stream';

export const STREAM_HEADERS: RawHeaders = [
  ...['Content-Type', EVENT_STREAM_TYPE],
  // Without this, nginx delays events until its buffer is full.
  ...['X-Accel-Buffering', 'no'],
];

/** Shows proxies and clients that the stream is alive. */
export const HEARTBEAT: Buffer = Buffer.from(': heartbeat\n\n');

/** Serializes a server-sent event. The JSON contains no line breaks, so it fits on one `data` line. */
export function formatEvent(event: { readonly id: number; readonly kind: string }): Buffer {
  return Buffer.from(`id: ${event.id}\nevent: ${event.kind}\ndata: ${jsonLine(event)}\n\n`);
}

/** Like `formatEvent`, for an event that is cached. A small buffer would keep 8 KiB of Node's buffer pool alive. */
export function formatKeptEvent(event: { readonly id: number; readonly kind: string }): Buffer {
  return Buffer.from(new Uint8Array(formatEvent(event)).buffer);
}

/** Tells the client how many milliseconds to wait before reconnecting. */
export function formatRetry(ms: number): Buffer {
  return Buffer.from(`retry: ${ms}\n\n`);
}

/**
 * Sends a plain-text response. Does nothing if the headers were already sent or the client is gone.
 *
 * A browser's EventSource never reconnects after a response that isn't a stream (HTML Living Standard, section 9.2.3).
 * For retryable errors we therefore send it a stream that ends immediately, which makes it reconnect.
 */
export function replyText(res: ServerResponse, status: number, text: string, headers: RawHeaders = []): void {
  const isRetryable = status === 429 || status >= 500;
  if (isRetryable && res.req.method === 'GET' && res.req.headers.accept === EVENT_STREAM_TYPE) {
    const stream = Buffer.concat([Buffer.from(`: ${status} ${text}\n`), formatRetry(retryMs(headers))]);
    return replyBytes(res, 200, stream, [...STREAM_HEADERS, ...withDefaultCode(status, headers)]);
  }
  replyBytes(res, status, Buffer.from(text), [...UTF8_TEXT, ...headers]);
}

function retryMs(headers: RawHeaders): number {
  const at = headers.indexOf('Retry-After');
  return at < 0 ? 1000 : Number(headers[at + 1]) * 1000;
}

/** Sends a response, without the body for HEAD. Does nothing if the headers were already sent or the client is gone. */
function replyBytes(res: ServerResponse, status: number, body: Uint8Array, headers: RawHeaders): void {
  if (res.headersSent || res.destroyed) return;
  const all = [...BASE_HEADERS, ...withDefaultCode(status, headers), ...corsHeaders(res.req.headers.origin)];
  all.push('Content-Length', String(body.byteLength));
  res.writeHead(status, all);
  if (res.req.method === 'HEAD') res.end();
  else res.end(body);
}

/** Does nothing if the headers were already sent or the client is gone. */
export function sendReply(res: ServerResponse, reply: Reply): void | Promise<void> {
  if ('body' in reply) return replyBytes(res, reply.status, reply.body, reply.headers);
  if ('text' in reply) return replyText(res, reply.status, reply.text, reply.headers);
  if (res.headersSent || res.destroyed) return;
  const cors = corsHeaders(res.req.headers.origin);
  if ('respond' in reply) {
    for (const [name, value] of pairsOf([...BASE_HEADERS, ...cors])) res.setHeader(name, value);
    return reply.respond(res);
  }
  res.writeHead(reply.status, [...BASE_HEADERS, ...reply.headers, ...cors]);
  if (res.req.method === 'HEAD') res.end();
  else reply.writeBody(res);
}

export function textReply(status: number, text: string, headers: RawHeaders = []): TextReply {
  return { status, headers, text };
}

/** Like `textReply`, for a code that isn't the default of its status. */
export function refusalReply(code: RefusalCode, text: string): TextReply {
  return textReply(statusOfCode(code), text, codeHeader(code));
}

export function jsonReply(status: number, body: object, headers: RawHeaders = []): HttpReply {
  return { status, headers: [...JSON_TYPE, ...headers], body: Buffer.from(JSON.stringify(body)) };
}

export const NOT_FOUND: TextReply = textReply(404, 'Not found');

/** Logs an internal error with the request's method and path. The client only sees a generic 500. */
export function logFailure(
  log: Log,
  { method, url = '' }: { readonly method?: string | undefined; readonly url?: string | undefined },
  error: unknown,
): void {
  const [path] = url.split('?', 1);
  log.error('request failed with an internal error', { method, path, ...faultOf(error) });
}

/** A removed node receives no writes, so it rejects data requests instead of serving stale values. */
export const REMOVED = 'This node was removed from its cluster and no longer receives writes: use another node';
/** Retry-After for a removed node, in seconds. The node stays unavailable until it is restarted. */
export const REMOVED_FOR_S = 10;

export const REMOVED_REPLY: TextReply = textReply(503, REMOVED, ['Retry-After', String(REMOVED_FOR_S)]);

export const DRAINING_REPLY: TextReply = textReply(503, 'Shutting down', [...RETRY, 'Connection', 'close']);

/** Redirects a client to the node that replaced this one. A 307 preserves the method and body. */
export function redirectReply(req: IncomingMessage, successor: HostPort, { path, query }: RequestTarget): TextReply {
  const url = `${schemeOf(req)}://${formatHostPort(successor)}${path}${query === '' ? '' : `?${query}`}`;
  return textReply(307, 'This node has been replaced by another node', ['Location', url]);
}

/** A 405 must list the allowed methods (RFC 9110 section 15.5.6). */
export function methodNotAllowed(methods: readonly string[]): TextReply {
  const allow = methods.join(', ');
  return textReply(405, `Method not allowed; allowed: ${allow}`, ['Allow', allow]);
}

export function isRead({ method }: IncomingMessage): boolean {
  return method === 'GET' || method === 'HEAD';
}
