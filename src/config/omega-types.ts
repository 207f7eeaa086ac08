import { isIP } from 'node:net';
import { formatHostPort, type HostPort, normaliseHost, parseHostPort } from '../basics/address.js';
import { asSigned, FAULT_TEXT, KEY_BYTES, MAX_TRUSTED_KEYS, parseRootList } from '../omega/root-list.js';
import { accept, quoted, type ReadFile, refuse, tryRead } from '../runtime/text.js';
import { decodeBase64 } from '../wire/fields.js';
import { itemsOf, parseList, type ValueType } from './value-types.js';

export interface CollectedKeys {
  readonly keys: readonly string[];
  readonly problems: readonly string[];
}

/**
 * Merges the configured keys with the keys in the key file. The file has one key per line, and `#` starts a comment.
 */
export function collectPublicKeys(
  configured: readonly string[],
  path: string | undefined,
  place: string,
  readFile: ReadFile,
): CollectedKeys {
  if (path === undefined) return { keys: configured, problems: [] };
  const failed = (why: string): CollectedKeys => ({ keys: configured, problems: [`${place}: ${why}`] });
  const text = tryRead(path, readFile);
  if (!text.ok) return failed(text.detail);
  const lines = text.value.split('\n').map((line) => line.replace(/#.*/, '').trim());
  const parsed = publicKeyList.parse(lines.join(','));
  if (!parsed.ok) return failed(`invalid key file ${quoted(path)}: ${parsed.detail ?? 'wrong format'}`);
  if (parsed.value.length === 0) return failed(`${quoted(path)} contains no keys`);
  const keys = [...new Set([...configured, ...parsed.value])];
  return keys.length > MAX_TRUSTED_KEYS
    ? failed(`too many keys (${keys.length}); the limit is ${MAX_TRUSTED_KEYS}`)
    : { keys, problems: [] };
}

const DNS_PORT = 53;
const MAX_RESOLVERS = 8;

export const domainName: ValueType<string> = {
  placeholder: 'domain',
  allowed: 'a domain name',
  parse: (text) => {
    const name = normaliseHost(text.trim());
    // 240 characters leave room for the prefix `_bootstrap.`.
    return name === undefined || isIP(name) !== 0 || name.length > 240 ? refuse() : accept(name.replace(/\.$/, ''));
  },
};

function parseResolver(text: string): HostPort | undefined {
  const whole = normaliseHost(text);
  const address = whole !== undefined && isIP(whole) !== 0 ? { host: whole, port: DNS_PORT } : parseHostPort(text);
  return address !== undefined && isIP(address.host) !== 0 ? address : undefined;
}

/** DNS servers must be IP addresses, because resolving a name would itself need a DNS server. */
export const resolverList: ValueType<readonly HostPort[]> = {
  placeholder: 'ip:port,…',
  allowed: `up to ${MAX_RESOLVERS} comma-separated IP addresses with optional ports (default 53), such as [::1]:5300`,
  parse: (text) => parseList(text, MAX_RESOLVERS, 'an IP address with an optional port', parseResolver),
  format: (resolvers) => resolvers.map(formatHostPort).join(','),
  isList: true,
};

export const documentUrl: ValueType<string> = {
  placeholder: 'url',
  allowed: 'an http:// or https:// URL without credentials',
  parse: (text) => {
    if (!URL.canParse(text)) return refuse();
    const url = new URL(text);
    if (url.protocol !== 'https:' && url.protocol !== 'http:') return refuse();
    return url.username === '' && url.password === '' ? accept(url.href) : refuse();
  },
};

/** A signed root list. Only the format is checked here; the signature is verified on each refresh. */
export const rootListLine: ValueType<string> = {
  placeholder: 'line',
  allowed: 'the output of `repram-node omega sign`',
  parse: (text) => {
    const line = asSigned(text);
    const parsed = parseRootList(line);
    return parsed.ok ? accept(line) : refuse(`${parsed.code}: ${FAULT_TEXT[parsed.code]}`);
  },
};

/** Ed25519 public keys. */
export const publicKeyList: ValueType<readonly string[]> = {
  placeholder: 'key,…',
  allowed: `up to ${MAX_TRUSTED_KEYS} comma-separated Ed25519 public keys of 44 base64 characters each`,
  parse: (text) => {
    const keys = [...new Set(itemsOf(text))];
    if (keys.length > MAX_TRUSTED_KEYS) return refuse(`too many keys (${keys.length})`);
    const bad = keys.find((key) => decodeBase64(key, KEY_BYTES)?.length !== KEY_BYTES);
    return bad === undefined ? accept(keys) : refuse(`${quoted(bad)} is not a base64-encoded 32-byte key`);
  },
  isList: true,
};
