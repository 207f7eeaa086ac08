import { isIP, type Socket } from 'node:net';
import { formatHostPort, type HostPort, type Seed } from '../../gossip/basics/address.js';
import type { Ports } from '../../gossip/ports/ports.js';
import { within } from '../../gossip/ports/timers.js';
import { platformCode } from '../runtime/platform-code.js';
import { addressesOf, mayDial } from './dialing.js';
import { type Environment, isLoopback, type ProxyServer, type ProxySetting, proxyFor } from './proxy-variables.js';

/** How long a direct connection is tried alone before the proxy is tried too, in milliseconds. */
export const DIRECT_FIRST_MS = 1000;

/** How long to wait for the local resolver, in milliseconds. Behind a proxy, it may never answer. */
const LOOKUP_MS = 500;

/** Why the proxy was of no use. The text contains no credentials and nothing from the network. */
export interface ProxyFault {
  readonly fault: string;
}

/** A usable proxy, and the host to ask it for. */
interface Route extends ProxyServer {
  readonly host: string;
}

/**
 * The forward proxy that `HTTPS_PROXY`, `HTTP_PROXY` and `NO_PROXY` describe. Callers always try a direct connection
 * first, so a wrong variable can't cut off a node that needs no proxy.
 *
 * undici speaks to the proxy, and is loaded on first use. Its `EnvHttpProxyAgent` doesn't fit: it can't hand a tunnel to
 * the WebSocket library, and it ignores address ranges in `NO_PROXY`.
 */
export class ForwardProxy {
  readonly #ports: Pick<Ports, 'clock' | 'log'>;
  readonly #env: Environment;
  readonly #isSeed: (host: string) => boolean;
  /** The faults logged since the last tunnel opened. Bounded by the number of variables, statuses and error codes. */
  readonly #logged = new Set<string>();

  /** @param isSeed whether a host name comes from the operator rather than from another node */
  constructor(ports: Pick<Ports, 'clock' | 'log'>, env: Environment, isSeed: (host: string) => boolean) {
    this.#ports = ports;
    this.#env = env;
    this.#isSeed = isSeed;
  }

  /** The proxy for a target, if any. */
  settingFor(to: HostPort, isTls: boolean): ProxySetting | undefined {
    return proxyFor(this.#env, to, isTls);
  }

  /**
   * Applies the guard against forbidden addresses. A proxy resolves names itself, out of the guard's sight. So only the
   * operator's names are passed on, and a name from another node is replaced by an address that was checked here. If
   * the target names one of its host's addresses, the proxy gets that address, because it might pick another.
   *
   * @returns `undefined` if the target is forbidden
   */
  async route(
    { variable, server }: ProxySetting,
    to: Seed,
    isOperators: boolean = this.#isSeed(to.host),
  ): Promise<Route | ProxyFault | undefined> {
    const host = to.ip ?? to.host;
    if (server === undefined) {
      const expected = 'expected http://[user:password@]host:port or https://, with special characters percent-encoded';
      return this.#report('warn', `${variable} is malformed: ${expected}`, to);
    }
    const addresses =
      isIP(host) === 0 ? ((await within(this.#ports.clock, addressesOf(host), LOOKUP_MS)) ?? []) : [host];
    if (addresses.some((ip) => !mayDial(ip) || isLoopback(ip))) return undefined;
    const checked = isOperators ? host : (addresses.find((ip) => isIP(ip) === 4) ?? addresses[0]);
    if (checked !== undefined) return { ...server, host: checked };
    return this.#report(
      'info',
      'only the names of seeds are left to the proxy to resolve; add this one to --peers',
      to,
    );
  }

  /** Opens a tunnel with CONNECT. Returns `undefined` if the target is forbidden or the signal aborts. Never rejects. */
  async tunnel(
    setting: ProxySetting,
    to: Seed,
    timeoutMs: number,
    signal: AbortSignal,
    isOperators?: boolean,
  ): Promise<{ readonly socket: Socket } | ProxyFault | undefined> {
    if (signal.aborted) return undefined;
    // The socket obeys its signal for life, so it gets one that can't abort after this call.
    const opening = new AbortController();
    const abort = (): void => opening.abort();
    const timer = setTimeout(abort, timeoutMs).unref();
    signal.addEventListener('abort', abort);
    try {
      const route = await this.route(setting, to, isOperators);
      if (route === undefined || 'fault' in route) return route;
      const { statusCode, socket } = await connect(route, to.port, opening.signal);
      if (statusCode >= 200 && statusCode < 300) {
        this.#logged.clear();
        return { socket };
      }
      socket.destroy();
      return this.failed(setting, to, statusCode);
    } catch (error) {
      if (signal.aborted) return undefined;
      return this.failed(setting, to, opening.signal.aborted ? 'ETIMEDOUT' : platformCode(error));
    } finally {
      clearTimeout(timer);
      signal.removeEventListener('abort', abort);
    }
  }

  /** Logs and explains the proxy's HTTP status, or the error code of the connection to it. */
  failed({ variable }: ProxySetting, to: HostPort, cause: number | string): ProxyFault {
    return this.#report('warn', `the proxy in ${variable} ${meaningOf(cause)}`, to);
  }

  #report(level: 'info' | 'warn', fault: string, { host, port }: HostPort): ProxyFault {
    if (!this.#logged.has(fault)) this.#ports.log[level](`no direct connection, and ${fault}`, { host, port });
    this.#logged.add(fault);
    return { fault };
  }
}

function meaningOf(cause: number | string): string {
  if (typeof cause === 'string') return `failed (${cause}); check its address`;
  if (cause === 407) return 'wants a valid login (407); put user:password@ in its URL';
  if (cause === 401) return 'rejected the login (401); check user:password@ in its URL';
  if (cause === 403) return 'forbids the connection (403); it must allow CONNECT to this host and port';
  return `did not connect to the target (status ${cause})`;
}

async function connect(
  { origin, headers, host }: Route,
  port: number,
  signal: AbortSignal,
): Promise<{ readonly statusCode: number; readonly socket: Socket }> {
  const { buildConnector, Client } = await import('undici');
  signal.throwIfAborted();
  const connector = buildConnector({ signal } as Parameters<typeof buildConnector>[0]);
  // undici would take the server name from the Host header, and expect the target's certificate from an HTTPS proxy.
  const client = new Client(origin, { connect: (options, done) => connector({ ...options, servername: '' }, done) });
  const path = formatHostPort({ host, port });
  try {
    const { statusCode, socket } = await client.connect({ path, headers: { ...headers, host: path }, signal });
    return { statusCode, socket: socket.on('error', () => undefined) as Socket };
  } finally {
    void client.destroy();
  }
}
