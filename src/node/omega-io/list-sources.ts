import type { Dispatcher } from 'undici';
import { formatHostPort, type HostPort } from '../../gossip/basics/address.js';
import type { HttpGet, HttpGetAnswer, Resolver, TxtAnswer } from '../../omega/ports.js';
import { BodyTooLong, readBody } from '../api-client/http.js';
import { platformCode } from '../runtime/platform-code.js';
import { decodeText } from '../text.js';
import { connectOptions, mayDial } from '../transport/dialing.js';
import { withFallback } from '../transport/fallback.js';
import { DIRECT_FIRST_MS, type ForwardProxy } from '../transport/forward-proxy.js';
import { ATTEMPT_MS } from '../transport/peer-link.js';
import type { ProxySetting } from '../transport/proxy-variables.js';
import { lookUp, TXT } from './dns-lookup.js';

/**
 * Timeout per DNS server, in milliseconds. It is short enough to get past two unresponsive servers before the root list
 * lookup times out.
 */
const TRY_MS = 2000;

/** Looks up TXT records in DNS. */
export class DnsResolver implements Resolver {
  readonly #servers: readonly string[];
  readonly #tryMs: number;

  /**
   * @param servers DNS server addresses in the order to try them; if empty, the system's servers are used
   * @param tryMs timeout per server, in milliseconds
   */
  constructor(servers: readonly HostPort[], tryMs: number = TRY_MS) {
    this.#servers = servers.map(formatHostPort);
    this.#tryMs = tryMs;
  }

  async txt(name: string): Promise<TxtAnswer> {
    const answer = await lookUp(TXT, name, { servers: this.#servers, tryMs: this.#tryMs });
    return answer.kind === 'found' ? { kind: 'found', records: answer.items } : answer;
  }
}

/** Timeout for a whole HTTP request, in milliseconds. It is shorter than the overall timeout for a root list source. */
const CALL_MS = 8000;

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
      const to = { host: url.hostname.replace(/^\[|\]$/g, ''), port: Number(url.port || (isTls ? 443 : 80)) };
      if (!mayDial(to.host)) return { kind: 'failed', reason: 'EACCES' };
      const call = { url, to, maxBytes, timeout: AbortSignal.timeout(CALL_MS), endMs: performance.now() + CALL_MS };
      const setting = proxy?.settingFor(to, isTls);
      if (proxy === undefined || setting === undefined) return getDirectly(call);
      return withFallback(
        (lost) => getDirectly(call, lost),
        (lost) => getThrough(proxy, setting, call, lost),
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
  const agent = new Agent({ connect: { timeout: CALL_MS, ...connectOptions(ATTEMPT_MS.wan) } });
  return getWith(agent, call, lost).catch((error) => ({ kind: 'failed', reason: platformCode(error) }));
}

async function getThrough(
  proxy: ForwardProxy,
  setting: ProxySetting,
  call: ListRequest,
  lost: AbortSignal,
): Promise<HttpGetAnswer> {
  const { buildConnector, Client, ProxyAgent } = await import('undici');
  // Proxies rarely allow a tunnel to port 80, so an http: URL is fetched with an ordinary request. `ProxyAgent` doesn't
  // get to open tunnels, because it reconnects in a tight loop if the proxy hangs up on CONNECT.
  const way = await (call.url.protocol === 'https:'
    ? proxy.tunnel(setting, call.to, Math.max(1, call.endMs - performance.now()), lost, true)
    : proxy.route(setting, call.to, true));
  if (way === undefined || 'fault' in way) return { kind: 'failed', reason: 'EACCES' };
  const agent =
    'socket' in way
      ? new Client(call.url.origin, {
          connect: (options, done) => buildConnector({})({ ...options, httpSocket: way.socket }, done),
        })
      : new ProxyAgent({ uri: way.origin, headers: { ...way.headers }, proxyTunnel: false });
  try {
    return await getWith(agent, call, lost);
  } catch (error) {
    const reason = call.timeout.aborted ? 'ETIMEDOUT' : platformCode(error);
    // undici reports the proxy's status only in its message.
    const [, status] = /Proxy .*\((\d{3})\)/.exec(String(error)) ?? [];
    if (!lost.aborted) proxy.failed(setting, call.to, status === undefined ? reason : Number(status));
    return { kind: 'failed', reason };
  } finally {
    if ('socket' in way) way.socket.destroy();
  }
}

/** Sends the request and destroys the agent. */
async function getWith(
  agent: Dispatcher,
  { url, maxBytes, timeout }: ListRequest,
  lost?: AbortSignal,
): Promise<HttpGetAnswer> {
  // While it is still connecting, undici ignores the request's signal.
  const stop = (): void => void agent.destroy(timeout.reason ?? null);
  timeout.addEventListener('abort', stop);
  lost?.addEventListener('abort', stop);
  try {
    timeout.throwIfAborted();
    lost?.throwIfAborted();
    const answer = await agent.request({ method: 'GET', origin: url.origin, path: url.pathname + url.search });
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
