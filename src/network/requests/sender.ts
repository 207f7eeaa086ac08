import http, { type Agent, type IncomingMessage } from 'node:http';
import { checkServerIdentity } from '../../client/server-identity.js';
import { FAILURES } from '../../contract/http-api.js';
import { isProxyError } from '../transport/proxy-error.js';
import type { HttpCall, HttpOptions, HttpStream } from './http-call.js';
import type { TunnelOptions } from './proxied.js';

/** Idle connections close after this long, or sooner if the server's `Keep-Alive` header says so. */
const IDLE_MS = 4000;

/** Timeout for connecting to each of a name's addresses. The node may be far away, so 250 ms wouldn't do. */
const ATTEMPT_MS = 1200;

interface Call extends Pick<HttpCall, 'origin' | 'path' | 'headers'> {
  readonly method?: string | undefined;
  readonly body?: Uint8Array | string | undefined;
  readonly signal?: AbortSignal | null | undefined;
  /** Covers the response body too, unless `silenceMs` is set. */
  readonly timeoutMs?: number;
  /** How long the reader waits for each chunk of the body. 0 means forever. */
  readonly silenceMs?: number;
}

export interface Reply extends Required<HttpStream> {
  /** Lets the caller discard the body instead of reading it. */
  readonly source: Pick<IncomingMessage, 'resume' | 'destroy'>;
}

/** Sends one request, and resolves when the response headers arrive. */
export type Send = (call: Call) => Promise<Reply>;

/**
 * The HTTP client of the commands and of `node.client`. It uses node:http, because undici is slow to load and stalls
 * under fake timers. Its idle connections don't keep the process alive.
 */
export function createSender(options: HttpOptions): Send {
  const agents: Record<string, Promise<Agent>> = {};
  return async (call) => {
    const url = new URL(call.origin);
    agents[url.protocol] ??= createAgent(url.protocol, options);
    return send(await agents[url.protocol], url, call, options.proxyEnv && new AbortController());
  };
}

async function createAgent(protocol: string, { ca, rejectUnauthorized, proxyEnv }: HttpOptions): Promise<Agent> {
  // Load node:https only if it is needed. `import()` would fail under Jest.
  const { Agent } = protocol === 'https:' ? process.getBuiltinModule('node:https') : http;
  const options = {
    keepAlive: true,
    timeout: IDLE_MS,
    autoSelectFamilyAttemptTimeout: ATTEMPT_MS,
    ca,
    checkServerIdentity,
  };
  const agent = new Agent({ ...options, ...(rejectUnauthorized !== undefined && { rejectUnauthorized }) });
  return proxyEnv === undefined ? agent : (await import('./proxied.js')).proxied(agent, proxyEnv);
}

function send(agent: Agent | undefined, url: URL, call: Call, opening: AbortController | undefined): Promise<Reply> {
  const { path, method, headers, body, signal, timeoutMs, silenceMs } = call;
  signal?.throwIfAborted();
  const tunnel: TunnelOptions | undefined = opening && { url, opening: opening.signal };
  const request = http.request(url, { agent, method, path, headers, ...tunnel });
  let response: IncomingMessage | undefined;
  let reason: unknown;
  const end = (why: unknown): void => {
    reason ??= why;
    opening?.abort(why);
    (response ?? request).destroy();
  };
  const abort = (): void => end(signal?.reason);
  const timeOut = (): void => end(new DOMException('request timed out', 'TimeoutError'));
  const timer = timeoutMs === undefined ? undefined : setTimeout(timeOut, timeoutMs);
  signal?.addEventListener('abort', abort);
  request.on('close', () => {
    clearTimeout(timer);
    signal?.removeEventListener('abort', abort);
  });
  return new Promise((resolve, reject) => {
    request.on('error', (error) => reject(isProxyError(error) ? error : (reason ?? error)));
    request.on('response', (source) => {
      response = source;
      if (silenceMs !== undefined) clearTimeout(timer);
      const chunks = chunksOf(source, silenceMs, () => reason);
      resolve({ status: source.statusCode ?? 0, headers: source.headers, body: chunks, source });
    });
    if (body) request.setHeader('content-length', Buffer.byteLength(body));
    request.end(body);
  });
}

/** The time that the reader spends on a chunk doesn't count as silence. */
async function* chunksOf(
  response: IncomingMessage,
  silenceMs: number | undefined,
  abortReason: () => unknown,
): AsyncGenerator<Uint8Array, void, undefined> {
  const watch = (): NodeJS.Timeout | undefined =>
    silenceMs ? setTimeout(() => response.destroy(failure('UND_ERR_BODY_TIMEOUT')), silenceMs) : undefined;
  let timer = watch();
  try {
    for await (const chunk of response) {
      clearTimeout(timer);
      yield chunk;
      timer = watch();
    }
  } catch (error) {
    // node:http reports a response that was cut off as a reset, even if the server closed the connection in order.
    throw abortReason() ?? ((error as NodeJS.ErrnoException).code === 'ECONNRESET' ? failure('UND_ERR_SOCKET') : error);
  } finally {
    clearTimeout(timer);
  }
}

/** Uses the error codes of the built-in `fetch`, which callers already handle. */
function failure(code: string): Error {
  return Object.assign(new Error(FAILURES[code]), { code });
}
