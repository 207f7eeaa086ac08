import { isIP } from 'node:net';
import ipaddr from 'ipaddr.js';
import { accept, quoted, refuse } from '../runtime/text.js';
import { itemsOf, parseList, type ValueType } from './value-types.js';

export type Ip = ipaddr.IPv4 | ipaddr.IPv6;
export type IpRange = readonly [network: Ip, bits: number];

/** In `--allow-from`, this stands for every address. */
export const EVERYONE = 'all';

/** The length of the prefix that maps IPv4 into IPv6 (RFC 4291 section 2.5.5.2). */
const MAPPED_BITS = 96;

export const rangeList: ValueType<readonly string[]> = {
  placeholder: 'range,…',
  allowed: `comma-separated IP addresses or ranges, such as 203.0.113.0/24 or 2001:db8::/32, or ${EVERYONE}`,
  parse: (text) => {
    const items = itemsOf(text);
    const bad = items.find((item) => item !== EVERYONE && rangeOf(item) === undefined);
    return bad === undefined ? accept(items) : refuse(`${quoted(bad)} is not an IP address or range`);
  },
  isList: true,
};

/** Has no `all`, because clients could then choose their own address. */
export const proxyRangeList: ValueType<readonly string[]> = {
  placeholder: 'range,…',
  allowed: 'comma-separated IP addresses or ranges, such as 203.0.113.0/24 or 2001:db8::/32',
  parse: (text) => parseList(text, Number.POSITIVE_INFINITY, 'an IP address or range', (item) => rangeOf(item) && item),
  isList: true,
};

/** Returns `undefined` if the text isn't an IP address. Drops a zone, and turns a mapped address into IPv4. */
export function ipOf(text: string): Ip | undefined {
  const family = isIP(text);
  if (family !== 6) return family === 4 ? ipaddr.IPv4.parse(text) : undefined;
  // The library would take `::10.0.0.1` for a mapped address. A URL writes every address in hexadecimal.
  return ipaddr.process(new URL(`http://[${text.replace(/%.*/, '')}]`).hostname.slice(1, -1));
}

/** Parses `ADDRESS` or `ADDRESS/BITS`. Returns `undefined` for anything else. */
export function rangeOf(text: string): IpRange | undefined {
  const [, address = '', prefix] = /^([^/]+)(?:\/(\d{1,3}))?$/.exec(text) ?? [];
  const ip = ipOf(address);
  if (ip === undefined) return undefined;
  const allBits = ip.toByteArray().length * 8;
  const isMapped = ip.kind() === 'ipv4' && address.includes(':');
  const bits = prefix === undefined ? allBits : Number(prefix) - (isMapped ? MAPPED_BITS : 0);
  return bits >= 0 && bits <= allBits ? [ip, bits] : undefined;
}

export function isInRange(ip: Ip, [network, bits]: IpRange): boolean {
  return ip.kind() === network.kind() && ip.match(network, bits);
}
