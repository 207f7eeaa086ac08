import { BlockList, isIP } from 'node:net';
import { type HostPort, parseHostPort, withoutBrackets } from '../../basics/address.js';

export type Environment = Readonly<Record<string, string | undefined>>;

/** A forward proxy from the environment. Messages name only `variable`, since any part of a mistyped URL may be secret. */
export interface ProxySetting {
  readonly variable: string;
  /** `undefined` if the variable is malformed. */
  readonly server: ProxyServer | undefined;
}

export interface ProxyServer {
  readonly origin: string;
  /** The `Proxy-Authorization` header, if the URL has credentials. */
  readonly headers: Readonly<Record<string, string>>;
}

const FOR_TLS = ['https_proxy', 'HTTPS_PROXY'];
const FOR_PLAINTEXT = ['http_proxy', 'HTTP_PROXY'];

/**
 * Returns the proxy for a target, if any. Each variable stands in for the other, because a tunnel can carry either kind
 * of traffic.
 */
export function proxyFor(env: Environment, to: HostPort, isTls: boolean): ProxySetting | undefined {
  const variables = isTls ? [...FOR_TLS, ...FOR_PLAINTEXT] : [...FOR_PLAINTEXT, ...FOR_TLS];
  const variable = variables.find((name) => env[name]?.trim());
  if (variable === undefined || isLoopback(to.host)) return undefined;
  const exempt = ['no_proxy', 'NO_PROXY'].map((name) => env[name]).find(Boolean) ?? '';
  const entries = exempt.toLowerCase().split(/[\s,]+/);
  if (entries.some((entry) => exempts(entry, to))) return undefined;
  return { variable, server: parseProxy(env[variable]?.trim() ?? '') };
}

/** The host and port that an `http:` or `https:` URL leads to. */
export function targetOf({ protocol, hostname, port }: URL): HostPort {
  return { host: withoutBrackets(hostname), port: Number(port || (protocol === 'https:' ? 443 : 80)) };
}

function parseProxy(text: string): ProxyServer | undefined {
  try {
    const url = new URL(text.includes('://') ? text : `http://${text}`);
    // A path, query or fragment usually means that the password has a character that should be percent-encoded.
    if (!/^https?:$/.test(url.protocol) || url.pathname + url.search + url.hash !== '/') return undefined;
    const login = `${decodeURIComponent(url.username)}:${decodeURIComponent(url.password)}`;
    const headers = login === ':' ? {} : { 'proxy-authorization': `Basic ${Buffer.from(login).toString('base64')}` };
    return { origin: url.origin, headers };
  } catch {
    return undefined;
  }
}

/** Whether a host means "this machine". Through a proxy, it would mean the proxy's machine. */
export function isLoopback(host: string): boolean {
  return ['localhost', '127.0.0.0/8', '0.0.0.0/8', '::1', '::'].some((pattern) => matches(pattern, host));
}

/** Whether an entry of `NO_PROXY` covers the target. An entry may end in a port. */
function exempts(entry: string, { host, port }: HostPort): boolean {
  const pattern = entry.replace(/^\*?\./, '');
  const withPort = parseHostPort(pattern);
  if (withPort !== undefined) return withPort.port === port && matches(withPort.host, host);
  return pattern === '*' || matches(withoutBrackets(pattern), host);
}

/** @param pattern a domain, which includes its subdomains, or an IP address with an optional prefix length */
function matches(pattern: string, host: string): boolean {
  if (isIP(host) === 0) return pattern !== '' && `.${host}`.endsWith(`.${pattern}`);
  const [, network = '', prefix] = /^([^/]*)(?:\/(\d+))?$/.exec(pattern) ?? [];
  const bits = isIP(network) === 6 ? 128 : 32;
  if (isIP(network) === 0 || Number(prefix) > bits) return false;
  const range = new BlockList();
  range.addSubnet(network, Number(prefix ?? bits), bits === 128 ? 'ipv6' : 'ipv4');
  return range.check(host, isIP(host) === 6 ? 'ipv6' : 'ipv4');
}
