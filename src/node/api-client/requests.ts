import http, { type Agent, type IncomingMessage } from 'node:http';
import { FAILURES } from '../../client/http-api.js';
import { isProxyError } from '../transport/proxy-error.js';
import { ATTEMPT_MS, type HttpOptions, type HttpRequest, readBody } from './http-call.js';
import type { TunnelOptions } from './proxied.js';

/** Idle connections close after this long, or sooner if the server's `Keep-Alive` header says so. */
const IDLE_MS = 4000;

/** Sends requests with node:http, which starts much faster than undici. */
export function keptRequests({ ca, proxyEnv }: HttpOptions): HttpRequest {
  const options = { keepAlive: true, timeout: IDLE_MS, autoSelectFamilyAttemptTimeout: ATTEMPT_MS };
  const createAgent = async (protocol: string): Promise<Agent> => {
    const agent =
      protocol === 'https:'
        ? new (await import('node:https')).Agent({ ...options, ...(ca !== undefined && { ca }) })
        : new http.Agent(options);
    return proxyEnv === undefined ? agent : (await import('./proxied.js')).proxied(agent, proxyEnv);
  };
  const agents: Record<string, Promise<Agent>> = {};
  return async ({ origin, path, method, headers, body, timeoutMs, maxBytes, signal }) => {
    const url = new URL(origin);
    agents[url.protocol] ??= createAgent(url.protocol);
    const agent = await agents[url.protocol];
    signal?.throwIfAborted();
    const opening = proxyEnv && new AbortController();
    const tunnel: TunnelOptions | undefined = opening && { url, opening: opening.signal };
    const request = http.request(url, { agent, method, path, headers, ...tunnel });
    let reason: unknown;
    const end = (why: unknown): void => {
      reason = why;
      opening?.abort(why);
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
      throw isProxyError(error) ? error : (reason ?? error);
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
