import type { Dispatcher } from 'undici';
import { formatHostPort, type HostPort } from '../../basics/address.js';
import { checkServerIdentity } from '../../client/server-identity.js';
import { BodyTooLong, readBody } from '../../network/requests/http-call.js';
import { connectOptions, mayDial } from '../../network/transport/dialing.js';
import { withFallback } from '../../network/transport/fallback.js';
import { DIRECT_FIRST_MS, type ForwardProxy } from '../../network/transport/forward-proxy.js';
import { ATTEMPT_MS } from '../../network/transport/peer-link.js';
import { type ProxySetting, targetOf } from '../../network/transport/proxy-variables.js';
import { clientOfProxy, ProxyError, proxyError } from '../../network/transport/tunnel.js';
import type { HttpGet, HttpGetAnswer, Resolver } from '../../omega/ports.js';
import { platformCode } from '../../runtime/platform-code.js';
import { decodeText } from '../../runtime/text.js';
import { lookUp, TXT } from './dns-lookup.js';

/**
 * Timeout per DNS server, in milliseconds. It is short enough to get past two unresponsive servers before the root list
 * lookup times out.
 */
const TRY_MS = 2000;

/**
 * Looks up TXT records in DNS.
 *
 * @param servers DNS server addresses in the order to try them; if empty, the system's servers are used
 * @param tryMs timeout per server, in milliseconds
 */
export function dnsResolver(servers: readonly HostPort[], tryMs: number = TRY_MS): Resolver {
  return {
    async txt(name) {
      const answer = await lookUp(TXT, name, { servers: servers.map(formatHostPort), tryMs });
      return answer.kind === 'found' ? { kind: 'found', records: answer.items } : answer;
    },
  };
}

/** Timeout for a whole HTTP request, in milliseconds. It is shorter than the overall timeout for a root list source. */
const CALL_MS = 8000;

/** A cache on the way must ask the server, or it could return a list that is days old (RFC 9111 section 5.2.1.4). */
const UNCACHED = { 'cache-control': 'no-cache', pragma: 'no-cache' } as const;

const NOT_ASKED: HttpGetAnswer = { kind: 'failed', reason: 'EACCES' };

/**
 * Fetches a document and closes the connection, since the next request won't come for days. Never dials forbidden
 * addresses or follows redirects, so only the configured URL is contacted. Uses `proxy` if the direct request fails.
 */
export function createHttpGet(proxy?: ForwardProxy): HttpGet {
  return {
    async get(text: string, maxBytes: number): Promise<HttpGetAnswer> {
      if (!URL.canParse(text)) return { kind: 'failed', reason: 'ERR_INVALID_URL' };
      const url = new URL(text);
      const isTls = url.protocol === 'https:';
      const to = targetOf(url);
      if (!mayDial(to.host)) return NOT_ASKED;
      const call = { url, to, maxBytes, timeout: AbortSignal.timeout(CALL_MS), endMs: performance.now() + CALL_MS };
      const setting = proxy?.settingFor(to, isTls);
      if (proxy === undefined || setting === undefined) return getDirectly(call);
      return withFallback(
        (lost) => getDirectly(call, lost),
        (lost) => (isTls ? getThroughTunnel : getFromProxy)(proxy, setting, call, lost),
        {
          headStartMs: DIRECT_FIRST_MS,
          isFinal: ({ kind }) => kind === 'ok' || kind === 'too-long',
          pickFailure: (direct, proxied) => (direct.kind === 'failed' && proxied.kind === 'status' ? proxied : direct),
        },
      );
    },
  };
}

export const httpGet: HttpGet = createHttpGet();

interface ListRequest {
  readonly url: URL;
  readonly to: HostPort;
  readonly maxBytes: number;
  readonly timeout: AbortSignal;
  /** When `timeout` aborts, on the `performance.now()` clock. */
  readonly endMs: number;
}

async function getDirectly(call: ListRequest, lost?: AbortSignal): Promise<HttpGetAnswer> {
  const { Agent } = await import('undici');
  const agent = new Agent({ connect: { timeout: CALL_MS, checkServerIdentity, ...connectOptions(ATTEMPT_MS.wan) } });
  return getWith(agent, call, lost).catch(failure);
}

async function getThroughTunnel(
  proxy: ForwardProxy,
  setting: ProxySetting,
  call: ListRequest,
  lost: AbortSignal,
): Promise<HttpGetAnswer> {
  const { buildConnector, Client } = await import('undici');
  const tunnel = await proxy.tunnel(setting, call.to, Math.max(1, call.endMs - performance.now()), lost, true);
  if (tunnel === undefined || 'fault' in tunnel) return NOT_ASKED;
  const client = new Client(call.url.origin, {
    connect: (options, done) =>
      buildConnector({ checkServerIdentity })({ ...options, httpSocket: tunnel.socket }, done),
  });
  return getWith(client, call, lost)
    .catch(failure)
    .finally(() => tunnel.socket.destroy());
}

/** Proxies rarely allow a tunnel to port 80, so an http: URL is fetched with an ordinary request. */
async function getFromProxy(
  proxy: ForwardProxy,
  setting: ProxySetting,
  call: ListRequest,
  lost: AbortSignal,
): Promise<HttpGetAnswer> {
  const route = await proxy.route(setting, call.to, true);
  if (route === undefined || 'fault' in route) return NOT_ASKED;
  try {
    const client = await clientOfProxy(route, AbortSignal.any([call.timeout, lost]));
    const answer = await getWith(client, call, lost, route.headers);
    if (answer.kind === 'status') proxy.failed(statusError(setting, answer.status), call.to);
    return answer;
  } catch (error) {
    if (!lost.aborted) proxy.failed(proxyError(setting, call.timeout.reason ?? error), call.to);
    return failure(error);
  }
}

/** Only a 407 is certainly the proxy's own response. Any other status may come from the server. */
function statusError(setting: ProxySetting, status: number): ProxyError {
  if (status === 407) return proxyError(setting, status);
  return new ProxyError(`the proxy in ${setting.variable} returned status ${status} for the root list`);
}

function failure(error: unknown): HttpGetAnswer {
  return { kind: 'failed', reason: platformCode(error) };
}

/**
 * Sends the request and destroys the agent.
 *
 * @param proxyHeaders set if the agent talks to a proxy, which needs the whole URL
 */
async function getWith(
  agent: Dispatcher,
  { url, maxBytes, timeout }: ListRequest,
  lost?: AbortSignal,
  proxyHeaders?: Readonly<Record<string, string>>,
): Promise<HttpGetAnswer> {
  // While it is still connecting, undici ignores the request's signal.
  const stop = (): void => void agent.destroy(timeout.reason ?? null);
  timeout.addEventListener('abort', stop);
  lost?.addEventListener('abort', stop);
  try {
    timeout.throwIfAborted();
    lost?.throwIfAborted();
    const path = (proxyHeaders === undefined ? '' : url.origin) + url.pathname + url.search;
    const headers = { ...UNCACHED, ...proxyHeaders, host: url.host };
    const answer = await agent.request({ method: 'GET', origin: url.origin, path, headers });
    if (answer.statusCode !== 200) {
      // Destroying the agent below makes the unread body emit an error.
      answer.body.on('error', () => undefined);
      return { kind: 'status', status: answer.statusCode };
    }
    const bytes = await readBody(answer.body, maxBytes);
    const text = decodeText(bytes);
    // Pass undecodable bytes on as well, so that the parser reports an invalid list.
    return { kind: 'ok', text: text.ok ? text.value : Buffer.from(bytes).toString('latin1') };
  } catch (error) {
    if (error instanceof BodyTooLong) return { kind: 'too-long' };
    throw error;
  } finally {
    timeout.removeEventListener('abort', stop);
    void agent.destroy();
  }
}
