import { type IncomingHttpHeaders, type IncomingMessage, request as openRequest } from 'node:http';
import { connect } from 'node:net';
import { buffer } from 'node:stream/consumers';
import { setTimeout as delay } from 'node:timers/promises';
import { hostOf } from '../lib/raw-websocket.js';

export interface HttpProbe {
  readonly method?: string;
  /** The request path. It is sent verbatim, without normalisation. */
  readonly path: string;
  readonly headers?: Readonly<Record<string, string>>;
  readonly body?: Uint8Array | string;
  readonly timeoutMs?: number;
  /**
   * Delays the body by this long, or skips it if a response arrives first. Otherwise an early rejection could be lost
   * in the TCP reset caused by the unread body.
   */
  readonly holdBodyMs?: number;
}

export interface TimedAnswer {
  readonly status: number;
  readonly headers: IncomingHttpHeaders;
  readonly body: Buffer;
  readonly text: string;
  readonly elapsedMs: number;
}

const DEFAULT_TIMEOUT_MS = 15_000;

/** Sends one request on a new connection. Rejects if there is no response. */
export function exchange(base: URL, request: HttpProbe): Promise<TimedAnswer> {
  const startedMs = performance.now();
  const method = request.method ?? 'GET';
  const what = `${method} ${base.origin}${request.path}`;
  return new Promise((resolve, reject) => {
    const outgoing = openRequest({
      host: hostOf(base),
      port: base.port === '' ? 80 : Number(base.port),
      method,
      path: request.path,
      headers: { ...lengthOf(request.body, method), ...request.headers },
      agent: false,
    });
    const timer = setTimeout(
      () => outgoing.destroy(new Error('timed out waiting for a response')),
      request.timeoutMs ?? DEFAULT_TIMEOUT_MS,
    );
    let answered = false;
    outgoing.on('close', () => clearTimeout(timer));
    outgoing.on('error', (error) => {
      if (!answered) reject(new Error(`${what}: ${error.message}`));
    });
    outgoing.on('response', (incoming) => {
      answered = true;
      buffer(incoming).then(
        (body) => resolve({ ...answerOf(incoming, body), elapsedMs: performance.now() - startedMs }),
        (error: unknown) => reject(new Error(`${what}: incomplete response: ${String(error)}`)),
      );
    });
    if (request.holdBodyMs === undefined) {
      outgoing.end(request.body);
      return;
    }
    outgoing.flushHeaders();
    const held = setTimeout(() => outgoing.end(request.body), request.holdBodyMs);
    outgoing.on('close', () => clearTimeout(held));
    outgoing.on('response', (incoming) => {
      clearTimeout(held);
      incoming.on('close', () => outgoing.destroy());
    });
  });
}

function lengthOf(body: Uint8Array | string | undefined, method: string): Record<string, string> {
  if (body === undefined) return method === 'PUT' || method === 'POST' ? { 'Content-Length': '0' } : {};
  return { 'Content-Length': String(Buffer.byteLength(body)) };
}

function answerOf(incoming: IncomingMessage, body: Buffer): Omit<TimedAnswer, 'elapsedMs'> {
  return { status: incoming.statusCode ?? 0, headers: incoming.headers, body, text: body.toString('utf8') };
}

const RATE_LIMIT_PATIENCE_MS = 20_000;
const RATE_LIMIT_PAUSE_MS = 250;

/** Retries after a 429, because upstream nodes rate-limit by IP address and the whole run comes from one address. */
export async function patiently<A extends { readonly status: number }>(ask: () => Promise<A>): Promise<A> {
  const startedMs = performance.now();
  for (;;) {
    const answer = await ask();
    if (answer.status !== 429 || performance.now() - startedMs > RATE_LIMIT_PATIENCE_MS) return answer;
    await delay(RATE_LIMIT_PAUSE_MS);
  }
}

export function patientExchange(base: URL, request: HttpProbe): Promise<TimedAnswer> {
  return patiently(() => exchange(base, request));
}

const MAX_KEPT_BYTES = 64 * 1024;

/**
 * Writes raw bytes to a socket and returns what the node sends until it closes the connection or is idle for `idleMs`.
 * Never rejects: if the connection is refused or reset, returns the data read so far.
 */
export function rawExchange(base: URL, bytes: Uint8Array | string, idleMs: number): Promise<string> {
  return new Promise((resolve) => {
    let received = '';
    const socket = connect({ host: hostOf(base), port: Number(base.port || 80) });
    const finish = (): void => {
      socket.destroy();
      resolve(received);
    };
    socket.setTimeout(idleMs, finish);
    socket.on('connect', () => socket.write(bytes));
    socket.on('data', (chunk) => {
      if (received.length < MAX_KEPT_BYTES) received += chunk.toString('latin1');
    });
    socket.on('error', finish);
    socket.on('close', finish);
  });
}

/** Returns the status code of a raw HTTP response, or undefined if there is no status line. */
export function statusOf(answer: string): number | undefined {
  const status = /^HTTP\/1\.[01] (\d{3})/.exec(answer)?.[1];
  return status === undefined ? undefined : Number(status);
}

/**
 * Returns the address at which the node at `base` can reach this machine, taken from the local end of a connection to
 * the node.
 */
export function addressFacing(base: URL): Promise<string> {
  return new Promise((resolve, reject) => {
    const socket = connect({ host: hostOf(base), port: Number(base.port || 80) });
    socket.setTimeout(5000, () => socket.destroy(new Error(`connection to ${base.origin} timed out after 5 s`)));
    socket.on('error', (error) => reject(new Error(`cannot connect to ${base.origin}: ${error.message}`)));
    socket.on('connect', () => {
      resolve((socket.localAddress ?? '127.0.0.1').replace(/^::ffff:/, ''));
      socket.destroy();
    });
  });
}
