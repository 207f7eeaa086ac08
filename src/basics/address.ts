/** The address of a node's HTTP server. `host` is a host name or an IP address, without brackets. */
export interface HostPort {
  readonly host: string;
  readonly port: number;
}

const MAX_HOST_LENGTH = 253;
const HOST_NAME = /^(?=.*[a-z0-9])[a-z0-9_]([a-z0-9_-]*[a-z0-9_])?(\.[a-z0-9_]([a-z0-9_-]*[a-z0-9_])?)*\.?$/i;
const IPV4 = /^(25[0-5]|2[0-4]\d|1?\d?\d)(\.(25[0-5]|2[0-4]\d|1?\d?\d)){3}$/;
const NUMERIC_LABEL = /(^|\.)(\d+|0x[\da-f]*)\.?$/i;
const IPV6_GROUP = /^[\da-f]{1,4}$/i;
const PORT = /^[1-9]\d{0,4}$/;

export function isPort(port: unknown): port is number {
  return Number.isInteger(port) && (port as number) >= 1 && (port as number) <= 65_535;
}

/** Checks for an IPv6 address in the text form of RFC 4291 section 2.2, without brackets or a zone. */
function isIpv6(text: string): boolean {
  const halves = text.split('::');
  if (halves.length > 2 || text.length > 45) return false;
  const groups = halves.flatMap((half) => (half === '' ? [] : half.split(':')));
  const last = groups.at(-1);
  const mapped = last !== undefined && !text.endsWith('::') && IPV4.test(last);
  const words = mapped ? groups.slice(0, -1) : groups;
  if (!words.every((group) => IPV6_GROUP.test(group))) return false;
  const width = words.length + (mapped ? 2 : 0);
  return halves.length === 2 ? width <= 7 : width === 8;
}

/** Removes the brackets that a URL puts around an IPv6 address. */
export function withoutBrackets(host: string): string {
  return host.startsWith('[') && host.endsWith(']') ? host.slice(1, -1) : host;
}

/**
 * Returns the form in which hosts are stored and compared: lower case, without brackets. Returns `undefined` if `text`
 * is neither a host name (RFC 1123, plus underscores) nor an IP address.
 */
export function normaliseHost(text: string): string | undefined {
  if (text.length === 0 || text.length > MAX_HOST_LENGTH) return undefined;
  const host = withoutBrackets(text).toLowerCase();
  if (host.includes(':')) return isIpv6(host) ? host : undefined;
  if (text.startsWith('[')) return undefined;
  if (IPV4.test(host)) return host;
  return HOST_NAME.test(host) && !NUMERIC_LABEL.test(host) ? host : undefined;
}

/** Formats `host:port`, with brackets around an IPv6 address (RFC 3986 section 3.2.2). */
export function formatHostPort(address: HostPort): string {
  return address.host.includes(':') ? `[${address.host}]:${address.port}` : `${address.host}:${address.port}`;
}

/**
 * Parses `host:port` or `[ipv6]:port`. Returns `undefined` for anything else, including an IPv6 address without
 * brackets.
 */
export function parseHostPort(text: string): HostPort | undefined {
  const colon = text.lastIndexOf(':');
  if (colon <= 0) return undefined;
  const hostText = text.slice(0, colon);
  const portText = text.slice(colon + 1);
  if (hostText.includes(':') && !hostText.startsWith('[')) return undefined;
  const host = normaliseHost(hostText);
  const port = PORT.test(portText) ? Number(portText) : Number.NaN;
  return host !== undefined && isPort(port) ? { host, port } : undefined;
}

/** Compares the addresses literally, without resolving host names. */
export function sameHostPort(a: HostPort, b: HostPort): boolean {
  return a.port === b.port && a.host === b.host;
}

/** Removes duplicates, keeping the first position of each address. */
export function distinctHostPorts(addresses: readonly Seed[]): readonly Seed[] {
  return [...new Map(addresses.map((address) => [formatSeed(address), address])).values()];
}

/** An address at which a node looks for its cluster. */
export interface Seed extends HostPort {
  /** The IP address to connect to, if `host` resolves to several. TLS still verifies the host name. */
  readonly ip?: string;
  /**
   * Set if the seed was given as a URL, such as `https://example.org/notes`. Has no trailing slash. It may lead to a
   * proxy, and to a different member on each connection.
   */
  readonly url?: string;
}

export function hasUrl(seed: Seed): boolean {
  return seed.url !== undefined;
}

export function isHttps(seed: Seed): boolean {
  return seed.url?.startsWith('https:') === true;
}

/** @param host a host returned by `normaliseHost` */
export function isIp(host: string): boolean {
  return host.includes(':') || IPV4.test(host);
}

export function formatSeed(seed: Seed): string {
  if (seed.url !== undefined) return seed.url;
  return seed.ip === undefined ? formatHostPort(seed) : `${formatHostPort(seed)} (${seed.ip})`;
}

export function seedIsAt(seed: Seed, address: HostPort): boolean {
  return seed.port === address.port && (seed.host === address.host || seed.ip === address.host);
}
