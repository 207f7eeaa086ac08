import type { IncomingMessage } from 'node:http';
import type { Counter, Metrics } from '../../ports/ports.js';
import { accept, type Parsed, quoted, refuse } from '../../runtime/text.js';

const HOST = /^(?:\[[\da-f:.]{2,45}\]|[\w.~!$&'()*+,;=-]{1,255})(?::(\d{1,5}))?$/i;
const MAX_PORT = 65_535;

/**
 * Returns true if `text` is a valid Host header or request authority (RFC 9110 section 7.2, RFC 3986 section 3.2). The
 * host must not be empty, and a colon must be followed by a port. Percent-encoding is rejected, because HTTP host names
 * never need it.
 */
export function isHostField(text: string): boolean {
  const match = HOST.exec(text);
  return match !== null && Number(match[1] ?? 0) <= MAX_PORT;
}

/** The parts of a request target (RFC 9112 section 3.2) that this server uses. */
export interface RequestTarget {
  /** Still percent-encoded. */
  readonly path: string;
  /** The query string without the question mark. Empty if there is none. */
  readonly query: string;
}

/** Splits a request target in origin or absolute form, ignoring any authority. Returns `undefined` for other forms. */
export function parseTarget(url: string): RequestTarget | undefined {
  const origin = url.startsWith('/') ? url : stripAuthority(url);
  if (origin === undefined) return undefined;
  const question = origin.indexOf('?');
  if (question < 0) return { path: origin, query: '' };
  return { path: origin.slice(0, question), query: origin.slice(question + 1) };
}

function stripAuthority(url: string): string | undefined {
  const match = /^https?:\/\/([^/?#]+)([/?].*)?$/is.exec(url);
  if (match === null || !isHostField(match[1] ?? '')) return undefined;
  const target = match[2] ?? '/';
  return target.startsWith('/') ? target : `/${target}`;
}

/** Returns the scheme of the connection to this node, regardless of what a proxy in front of it uses. */
export function schemeOf({ socket }: IncomingMessage): 'http' | 'https' {
  return 'encrypted' in socket ? 'https' : 'http';
}

/** Decodes percent-encoded UTF-8. Returns `undefined` if it is malformed. */
export function percentDecode(text: string): string | undefined {
  try {
    return decodeURIComponent(text);
  } catch {
    return undefined;
  }
}

/** Returns the counter for requests rejected as malformed. */
export function countMalformed(metrics: Metrics): Counter {
  return metrics.counter(
    'repram_malformed_requests_total',
    'Requests rejected because of a malformed header, target or key.',
  );
}

/**
 * Returns an error message for a request that node:http accepts but a proxy might parse differently. Such requests must
 * be rejected (RFC 9112 sections 2.3, 3.2 and 6.1).
 */
export function requestFault(req: IncomingMessage): string | undefined {
  if (req.httpVersionMajor !== 1) return 'Unsupported HTTP version';
  const { host, 'transfer-encoding': coding } = req.headers;
  if (host === undefined ? req.httpVersionMinor > 0 : !isHostField(host)) return 'Bad Host header';
  if (countOf('host', req.rawHeaders) > 1) return 'More than one Host header';
  if (coding !== undefined && (coding.toLowerCase() !== 'chunked' || req.httpVersionMinor === 0)) {
    return 'Unsupported transfer coding';
  }
  return undefined;
}

function countOf(name: string, rawHeaders: readonly string[]): number {
  let count = 0;
  for (let i = 0; i < rawHeaders.length; i += 2) {
    const found = rawHeaders[i];
    if (found?.length === name.length && found.toLowerCase() === name) count++;
  }
  return count;
}

/**
 * Returns a query parameter, or `undefined` if it is absent. Conflicting values are joined with commas, so that
 * validation fails instead of picking one.
 */
export function parameterIn(search: URLSearchParams, name: string): string | undefined {
  const texts = new Set(search.getAll(name));
  return texts.size === 0 ? undefined : [...texts].join();
}

/**
 * Returns every value of a query parameter, still percent-encoded. `URLSearchParams` would silently replace malformed
 * UTF-8.
 */
export function encodedValuesIn(query: string, name: string): string[] {
  const fields = query.split('&').filter((field) => field.startsWith(`${name}=`));
  return fields.map((field) => field.slice(name.length + 1).replaceAll('+', '%20'));
}

/** Parses a boolean query parameter. */
export function flagIn(query: string, name: string): Parsed<boolean> {
  const text = parameterIn(new URLSearchParams(query), name) ?? 'false';
  if (text === 'true' || text === 'false') return accept(text === 'true');
  return refuse(`Invalid ${name} ${quoted(text)}: must be true or false`);
}
