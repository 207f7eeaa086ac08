// The fields that Sopholeth, the successor of REPRAM's Go node, has added to wire v1.

import { formatHostPort, parseHostPort } from '../basics/address.js';
import type { FieldReader } from './fields.js';
import type { NodeInfo, PongMessage, PutMessage } from './message.js';

/** A write that has been forwarded this often is stored, but goes no further. */
export const MAX_HOPS = 8;

/** Sopholeth's frames have at most 10 MiB. This is the largest value that fits in one, and that it can ever store. */
export const MAX_VALUE_BYTES_IN_FRAME = 7_848_480;

export function readHops(fields: FieldReader): Pick<PutMessage, 'hops'> {
  const hops = fields.parsed('hops', (value) => (Number.isInteger(value) ? Number(value) : undefined));
  return hops ? { hops: hops < 0 ? MAX_HOPS : Math.min(hops, MAX_HOPS) } : {};
}

export function readInReplyTo(fields: FieldReader): Pick<PongMessage, 'inReplyTo'> {
  const inReplyTo = fields.optionalMessageId('in_reply_to');
  return inReplyTo === '' ? {} : { inReplyTo };
}

/** Sopholeth sends "true" or "false". Anything else means that we don't know. */
export function inboundOf(value: unknown): boolean | undefined {
  return value === 'true' || value === 'false' ? value === 'true' : undefined;
}

export function readInbound(fields: FieldReader): Pick<NodeInfo, 'inbound'> {
  const inbound = fields.parsed('inbound', (value) => ({ value: inboundOf(value) }))?.value;
  return inbound === undefined ? {} : { inbound };
}

export type Route = Pick<NodeInfo, 'address' | 'httpPort' | 'isHttps'>;

const ORIGIN = /^http(s?):\/\/([^/]+)\/?$/i;

/** A node behind a proxy names that proxy in `http_origin`. Its own address and port may then be unreachable. */
export function readRoute(fields: FieldReader): Route {
  const own = { address: fields.anyHost('address'), httpPort: fields.anyPort('http_port') };
  return fields.parsed('http_origin', (origin) => (origin === '' ? own : routeTo(origin))) ?? own;
}

/** Returns `undefined` unless `origin` is an HTTP or HTTPS origin. */
export function routeTo(origin: unknown): Route | undefined {
  const [, secure, authority = ''] = (typeof origin === 'string' && ORIGIN.exec(origin)) || [];
  const proxy = parseHostPort(authority) ?? parseHostPort(`${authority}:${secure ? 443 : 80}`);
  return proxy && { address: proxy.host, httpPort: proxy.port, ...(secure && { isHttps: true }) };
}

/**
 * Returns `undefined` if the address and port are enough. They aren't for IPv6: REPRAM needs brackets in `address`, and
 * Sopholeth adds a second pair and rejects the result.
 */
export function originOf({ address, httpPort, isHttps }: Route): string | undefined {
  if (!isHttps && !(address.includes(':') && httpPort !== 0)) return undefined;
  return `${isHttps ? 'https' : 'http'}://${formatHostPort({ host: address, port: httpPort })}`;
}

/** Whether Sopholeth accepts this key. */
export function isSopholethKey(key: string): boolean {
  return !key.includes('/') && key !== '.' && key !== '..';
}

/** The keys that Sopholeth refuses, in words for the log. */
export const SOPHOLETH_LACKS = 'no keys with a slash, nor the keys "." and ".."';
