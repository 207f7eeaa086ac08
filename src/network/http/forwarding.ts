// Reads the addresses that proxies put into a request's headers.

import type { IncomingHttpHeaders } from 'node:http';
import { isIP } from 'node:net';
import { type IpRange, ipOf, isInRange, rangeOf } from '../../config/address-ranges.js';
import type { NodeConfig } from '../../config/node-config.js';

export type ProxyOptions = Pick<NodeConfig, 'trustProxy' | 'proxyRanges'>;

/** The proxies whose word counts for limits. */
export interface TrustedProxies {
  /** Whether the connection comes from a trusted proxy, whatever its address. */
  readonly isNearestTrusted: boolean;
  /** The proxies in front of the nearest one. */
  readonly further: readonly IpRange[];
}

/** A port may be obfuscated (RFC 7239 section 6.3). */
const PORT = /:(?:\d+|_[\w.-]+)$/;

/** The parameters of `Forwarded` that name a hop. Quotes don't nest them, so an open quote can't hide a later entry. */
const HOP = /\b(?:for|by)=([^\s,;]+)/gi;

export function trustedProxiesOf({ trustProxy, proxyRanges = [] }: ProxyOptions): TrustedProxies {
  return { isNearestTrusted: trustProxy, further: proxyRanges.map(rangeOf).filter((range) => range !== undefined) };
}

/**
 * Returns every IP address in the forwarding headers. Anyone can forge them, so they are only good for refusing.
 * Each header's last entry comes first, because a proxy wrote it.
 */
export function namedAddresses(headers: IncomingHttpHeaders): readonly string[] {
  const { 'x-forwarded-for': chain, 'x-real-ip': real, forwarded } = headers;
  if (chain === undefined && real === undefined && forwarded === undefined) return [];
  const hops = Array.from(forwarded?.matchAll(HOP) ?? [], ([, hop = '']) => hop);
  const entries = [...hops, ...`${real ?? ''},${chain ?? ''}`.split(/[\s,]+/)].reverse();
  return entries.map(addressIn).filter((address) => address !== '');
}

/**
 * Returns the client that the trusted proxies name: the last entry of `X-Forwarded-For` that isn't a further proxy. The
 * client can forge all earlier entries. `X-Real-IP` is only a fallback, because a proxy that sets `X-Forwarded-For` may
 * pass on a forged `X-Real-IP`.
 *
 * Returns `undefined` if no trusted proxy has named an address, and an empty string if the last entry is invalid.
 */
export function forwardedAddress(headers: IncomingHttpHeaders, proxies: TrustedProxies): string | undefined {
  const header = proxies.isNearestTrusted ? (headers['x-forwarded-for'] ?? headers['x-real-ip']) : undefined;
  if (header === undefined) return undefined;
  let client = '';
  for (const entry of String(header).split(',').reverse()) {
    const address = addressIn(entry);
    if (address === '') break;
    client = address;
    if (!isFurtherProxy(address, proxies)) break;
  }
  return client;
}

function isFurtherProxy(address: string, { further }: TrustedProxies): boolean {
  const ip = further.length > 0 ? ipOf(address) : undefined;
  return ip !== undefined && further.some((range) => isInRange(ip, range));
}

/**
 * Also reads `203.0.113.7:51234` and `[2001:db8::1]:443`, with or without quotes. Returns an empty string if the entry
 * is not an IP address.
 */
function addressIn(entry: string): string {
  const text = entry.trim().replaceAll('"', '');
  if (isIP(text) > 0) return text;
  const host = text.replace(PORT, '').replace(/^\[(.*)\]$/, '$1');
  return isIP(host) > 0 ? host : '';
}
