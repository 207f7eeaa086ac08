import { isIP } from 'node:net';
import {
  formatHostPort,
  formatSeed,
  type HostPort,
  normaliseHost,
  parseHostPort,
  type Seed,
  withoutBrackets,
} from '../basics/address.js';
import { MAX_ID_BYTES } from '../basics/limits.js';
import { DELETED, LOCKED } from '../basics/version.js';
import { NO, parseYesOrNo, YES } from '../basics/yes-no.js';
import { isZone } from '../basics/zone.js';
import { accept, refuse } from '../runtime/text.js';
import { type Completion, itemsOf, parseList, type ValueType } from './value-types.js';

const CONTROL = /\p{Cc}/u;

/** Matches an unexpanded variable reference: `$(NAME)`, `${NAME}`, or a lone `$NAME`. */
const UNFILLED = /\$\(\w+\)|\$\{\w[^}]*\}|^\$\w+$/;

/**
 * Matches invisible characters that often come along with text copied from web pages and chats. Zero-width joiners and
 * non-joiners are excluded, because some scripts and emoji need them.
 */
export const UNSEEN: RegExp = /[\u00ad\u200b\u200e\u200f\u202a-\u202e\u2060\u2066-\u2069\ufeff]/;

/** Common copy-and-paste mistakes in secrets, with the message for each. */
const ADDITIONS: readonly (readonly [RegExp, string])[] = [
  [/^\s|\s$/, 'it starts or ends with whitespace or a newline'],
  [/^(["'`]).*\1$|^[\u2018-\u201f\u00ab\u00bb].*[\u2018-\u201f\u00ab\u00bb]$/s, 'it is wrapped in quotes'],
  // This pattern doesn't match a base64 secret, which only has `=` at the end.
  [/^(?:export[ \t]+)?["']?[\w-]+["']?[ \t]*(?:=[ \t]*[^=\s]|:[ \t]+\S)/m, 'it starts with a prefix like NAME='],
  [/^#\s|\s#/, 'it contains a # comment'],
  [/[\r\n]/, 'it contains a line break'],
  [UNSEEN, 'it contains an invisible character, such as a zero-width space'],
  [/[^\S ]/, 'it contains whitespace other than a plain space'],
];

/** Describes the first likely copy-and-paste mistake in a secret or token, without revealing the secret. */
export function pastedWith(secret: string): string | undefined {
  return ADDITIONS.find(([pattern]) => pattern.test(secret))?.[1];
}

/** Marks the start of a key or certificate. Values that contain it are never shown in messages. */
export const PEM_MARK = '-----BEGIN ';

/** Returns a reason if `text` looks wrong for any option, such as an unexpanded variable. */
export function whyUnlikely(text: string): string | undefined {
  if (UNFILLED.test(text)) {
    return 'it contains an unexpanded variable (docker --env-file expands none, and Kubernetes only those defined earlier)';
  }
  return text.includes('\uFFFD') ? 'it contains a character that was not valid UTF-8' : undefined;
}

/** One of a fixed set of words, case-insensitive. Also accepts `synonyms`. */
export function choice<const T extends string>(
  words: readonly T[],
  placeholder: string,
  synonyms: Readonly<Record<string, T>> = {},
): ValueType<T> {
  return {
    placeholder,
    allowed: `one of ${words.join(', ')}`,
    parse: (text) => {
      const wanted = text.trim().toLowerCase();
      const word = words.find((candidate) => candidate === wanted) ?? new Map(Object.entries(synonyms)).get(wanted);
      return word === undefined ? refuse() : accept(word);
    },
    completion: words,
  };
}

/** Synonyms for `true` and `false`, for `choice` options that also have other values. */
export const YES_NO_WORDS: Readonly<Record<string, 'true' | 'false'>> = Object.fromEntries([
  ...YES.map((word) => [word, 'true']),
  ...NO.map((word) => [word, 'false']),
]);

export const yesNo: ValueType<boolean> = {
  placeholder: 'boolean',
  allowed: 'true or false (also 1, 0, yes, no, on, off)',
  parse: (text) => {
    const value = parseYesOrNo(text.trim());
    return value === undefined ? refuse() : accept(value);
  },
  completion: ['true', 'false'],
  isSwitch: true,
};

/** A node, enclave or cluster name, within the limits of the wire format. */
export const identifier: ValueType<string> = {
  placeholder: 'name',
  allowed: `1 to ${MAX_ID_BYTES} bytes of text without control characters`,
  parse: (text) => {
    if (CONTROL.test(text)) return refuse('it contains a control character');
    if (text.startsWith(DELETED)) return refuse(`the prefix ${DELETED} is reserved for deletion markers`);
    if (text.startsWith(LOCKED)) return refuse(`the prefix ${LOCKED} is reserved for locks`);
    const bytes = Buffer.byteLength(text);
    if (bytes > MAX_ID_BYTES) return refuse(`it is ${bytes} bytes long`);
    return bytes === 0 ? refuse() : accept(text);
  },
  isName: true,
};

/** May be empty, so that `--zone "$ZONE"` also works on a machine without a zone. */
export const zoneName: ValueType<string> = {
  placeholder: 'name',
  allowed: 'up to 63 ASCII letters, digits, hyphens, underscores and dots, starting with a letter or digit',
  parse: (text) => (text === '' || isZone(text) ? accept(text) : refuse()),
  isName: true,
};

/** A file system path, used as given. */
export function path(completion: Completion & string): ValueType<string> {
  return {
    placeholder: completion,
    allowed: `a ${completion} path`,
    parse: (text) => {
      if (text.includes(PEM_MARK)) return refuse('it looks like the contents of a PEM file');
      if (CONTROL.test(text)) {
        return refuse('it contains a control character (in TOML, use single quotes to keep \\t and \\r literal)');
      }
      return text === '' ? refuse() : accept(text);
    },
    completion,
  };
}

/** Comma-separated file paths, used as given. */
export const pathList: ValueType<readonly string[]> = {
  placeholder: 'file,…',
  allowed: 'comma-separated file paths',
  parse: (text) => {
    const paths = itemsOf(text);
    return paths.length === 0 || text.includes('\0') ? refuse() : accept(paths);
  },
  completion: 'file',
  isList: true,
};

/** A secret, masked in all output. */
export const secretText: ValueType<string> = {
  placeholder: 'secret',
  allowed: 'non-empty text (an empty variable counts as unset)',
  parse: (text) => (text === '' ? refuse('it is empty') : accept(text)),
  format: () => '(secret)',
};

/** A join token, masked in all output. It isn't validated until the node starts. */
export const joinTokenText: ValueType<string> = {
  placeholder: 'token',
  allowed: 'the output of `repram-node join-token`',
  parse: (text) => accept(text.trim()),
  format: () => '(secret)',
};

/** A single secret, masked in all output. Commas are part of the secret, not separators. */
export const extraSecret: ValueType<readonly string[]> = {
  placeholder: 'secret',
  allowed: 'a non-empty secret',
  parse: (text) => (text === '' ? refuse('it is empty') : accept([text])),
  format: (secrets) => secrets.map(() => '(secret)').join(),
};

const MAX_PEERS = 1000;

const MAX_SEED_DOMAINS = 8;
const HTTP_PORT = 8080;

const SCOPED_IPV6 = /^(?<address>[\da-f:.]+)(?<zone>%[\w.-]+)$/i;

/** A host that other nodes can dial. */
export const advertisedHost: ValueType<string> = {
  placeholder: 'host',
  allowed: 'a host name or IP address without a port',
  parse: (text) => {
    const host = normaliseHost(text.trim());
    return host === undefined ? refuse() : accept(host);
  },
};

/** An address to bind. Unlike an advertised host, it may have an IPv6 zone, as in `fe80::1%eth0`. */
export const bindHost: ValueType<string> = {
  placeholder: 'host',
  allowed: 'a local IP address or host name without a port',
  parse: (text) => {
    const trimmed = text.trim();
    const bare = withoutBrackets(trimmed);
    const { address = trimmed, zone = '' } = SCOPED_IPV6.exec(bare)?.groups ?? {};
    const host = zone !== '' && !address.includes(':') ? undefined : normaliseHost(address);
    return host === undefined ? refuse() : accept(host + zone);
  },
};

/** `URL` alone would silently repair or drop what this pattern rejects. */
const PEER_URL = /^https?:\/\/(?<authority>[^/]+)(\/[^?#\\\s]*)?$/i;

function parsePeerUrl(text: string): Seed | undefined {
  const { authority = '' } = PEER_URL.exec(text)?.groups ?? {};
  const address = parseHostPort(authority) ?? parseHostPort(`${authority}:${/^https/i.test(text) ? 443 : 80}`);
  if (address === undefined || !URL.canParse(text)) return undefined;
  return { ...address, url: new URL(text).href.replace(/\/+$/, '') };
}

/** Rejects `fd00::1:8080`. It is a valid IPv6 address, but more likely one with a port and without its brackets. */
function parsePeer(text: string): Seed | undefined {
  if (text.includes('://')) return parsePeerUrl(text);
  const host = normaliseHost(text);
  if (host === undefined) return parseHostPort(text);
  const [, beforePort = ''] = /^(.+):\d{2,}$/.exec(text) ?? [];
  return isIP(beforePort) === 6 ? undefined : { host, port: HTTP_PORT };
}

/** Seeds as `host[:port]` or URLs. Empty items and surrounding whitespace are ignored. */
export const peerList: ValueType<readonly Seed[]> = {
  placeholder: 'host[:port],…',
  allowed: `up to ${MAX_PEERS} comma-separated host[:port] addresses, with IPv6 as in [::1] or [::1]:8081; the port defaults to ${HTTP_PORT}. To attach through a URL, use http[s]://host[:port][/prefix]`,
  parse: (text) =>
    parseList(text, MAX_PEERS, 'a host with an optional port, or a URL without a login or query', parsePeer),
  format: (peers) => peers.map(formatSeed).join(','),
  isList: true,
};

function parseSeedDomain(text: string): HostPort | undefined {
  const whole = normaliseHost(text);
  const address = whole === undefined ? parseHostPort(text) : { host: whole, port: HTTP_PORT };
  const host = address?.host.replace(/\.$/, '') ?? '';
  // 240 characters leave room for the prefix `_gossip._tcp.`.
  return address === undefined || isIP(host) !== 0 || host.length > 240 ? undefined : { host, port: address.port };
}

/** Domains to look up seeds in. */
export const seedDomainList: ValueType<readonly HostPort[]> = {
  placeholder: 'domain,…',
  allowed: `up to ${MAX_SEED_DOMAINS} comma-separated domain[:port] entries; the port for A/AAAA records defaults to ${HTTP_PORT}`,
  parse: (text) => parseList(text, MAX_SEED_DOMAINS, 'a domain name with an optional port', parseSeedDomain),
  format: (domains) => domains.map(formatHostPort).join(','),
  isList: true,
};
