import http, { type Agent, type IncomingMessage } from 'node:http';
import { FAILURES } from '../../client/http-api.js';
import { ATTEMPT_MS, type HttpRequest, readBody } from './http.js';

/** Idle connections close after this long, or sooner if the server's `Keep-Alive` header says so. */
const IDLE_MS = 4000;

/** Sends requests with node:http, which starts much faster than undici. */
export function directRequests(ca: string | undefined): HttpRequest {
  const options = { keepAlive: true, timeout: IDLE_MS, autoSelectFamilyAttemptTimeout: ATTEMPT_MS };
  const plain = new http.Agent(options);
  let secure: Promise<Agent> | undefined;
  const agentFor = (protocol: string): Agent | Promise<Agent> => {
    if (protocol !== 'https:') return plain;
    secure ??= import('node:https').then((https) => new https.Agent({ ...options, ...(ca !== undefined && { ca }) }));
    return secure;
  };
  return async ({ origin, path, method, headers, body, timeoutMs, maxBytes, signal }) => {
    const url = new URL(origin);
    const agent = await agentFor(url.protocol);
    signal?.throwIfAborted();
    const request = http.request(url, { agent, method, path, headers });
    let reason: unknown;
    const end = (why: unknown): void => {
      reason = why;
      request.destroy();
    };
    const abort = (): void => end(signal?.reason);
    const timer = setTimeout(() => end(new DOMException('request timed out', 'TimeoutError')), timeoutMs);
    signal?.addEventListener('abort', abort);
    try {
      const response = await new Promise<IncomingMessage>((resolve, reject) => {
        request.on('response', resolve).on('error', reject).end(body);
      });
      const content = await readBody(response, maxBytes).catch(explainCut);
      return { status: response.statusCode ?? 0, headers: response.headers, body: content };
    } catch (error) {
      throw reason ?? error;
    } finally {
      clearTimeout(timer);
      signal?.removeEventListener('abort', abort);
    }
  };
}

/** node:http reports a response that was cut off as a reset, even if the server closed the connection in order. */
function explainCut(cause: NodeJS.ErrnoException): never {
  throw cause.code === 'ECONNRESET' ? new Error(FAILURES['UND_ERR_SOCKET']) : cause;
}
