import { durationText } from '../../basics/duration.js';
import { NO_BYTES } from '../../basics/entry.js';
import { RepramError } from '../../basics/error.js';
import { MAX_ID_BYTES, MAX_KEY_BYTES, MAX_WIRE_TTL_S } from '../../basics/limits.js';
import { isName, printable } from '../../basics/text.js';
import { followRedirects } from '../../client/redirects.js';
import { type Reply, STORED, unidentifiedText } from '../../client/upstream.js';
import { bearerToken } from '../../config/tokens.js';
import { LIFETIME_FORM } from '../../config/value-types.js';
import { codeOfRefusal } from '../../contract/error-codes.js';
import {
  DATA_PREFIX,
  ERROR_HEADER,
  FAILURES,
  mayMove,
  NODE_HEADER,
  PROXY_HINT,
  parseLifetime,
  parseNodeUrl,
  refusalText,
} from '../../contract/http-api.js';
import { pathSegment } from '../../network/envelope/paths.js';
import type { HttpAnswer, HttpCall, HttpStream } from '../../network/requests/http-call.js';
import { certificateFault, isTlsFault } from '../../network/tls/certificate-faults.js';
import { platformCode } from '../../runtime/platform-code.js';
import { quoted } from '../../runtime/text.js';

/** The status and headers of a response. Its body may still be unread. */
type Head = Pick<HttpStream, 'status' | 'headers'>;

/** Returns the URL path for a key, encoded as a single segment. Throws `BAD_USAGE` if the key is invalid. */
export function dataPath(key: string): string {
  const bytes = Buffer.byteLength(key);
  if (bytes === 0 || bytes > MAX_KEY_BYTES || Buffer.from(key).toString() !== key) {
    throw new RepramError('BAD_USAGE', `key must be 1 to ${MAX_KEY_BYTES} bytes of valid Unicode`);
  }
  return DATA_PREFIX + pathSegment(key);
}

/** Returns the URL path for a node, operation or group. Throws `BAD_USAGE` if the id is invalid. */
export function idPath(parent: string, id: string): string {
  if (isName(id)) return `${parent}/${pathSegment(id)}`;
  throw new RepramError('BAD_USAGE', `id must be 1 to ${MAX_ID_BYTES} bytes of text without control characters`);
}

/**
 * Builds the `Authorization` header. Throws `BAD_USAGE` if the token is invalid. `what` names the token in that error.
 */
export function authorization(token: string | undefined, what = 'client token'): Readonly<Record<string, string>> {
  if (token === undefined) return {};
  const parsed = bearerToken.parse(token);
  if (!parsed.ok) throw new RepramError('BAD_USAGE', `invalid ${what}: expected ${bearerToken.allowed}`);
  return { authorization: `Bearer ${parsed.value}` };
}

/** Sends the TTL in seconds, the only form upstream nodes accept. */
export function ttlQuery(ttl: string | number | undefined): string {
  if (ttl === undefined) return '';
  const seconds = parseLifetime(String(ttl));
  if (seconds === undefined)
    throw new RepramError('BAD_USAGE', `invalid TTL ${quoted(String(ttl))}: expected ${LIFETIME_FORM}`);
  return `?ttl=${Math.min(seconds, MAX_WIRE_TTL_S)}`;
}

export function headerText({ headers }: Pick<HttpStream, 'headers'>, name: string): string | undefined {
  const value = headers?.[name.toLowerCase()];
  return typeof value === 'string' ? value : value?.[0];
}

export function replyOf(answer: HttpAnswer): Reply {
  return { status: answer.status, body: answer.body, headers: { get: (name) => headerText(answer, name) ?? null } };
}

export function headerSeconds(answer: HttpAnswer, name: string): number | undefined {
  const text = headerText(answer, name);
  return text !== undefined && /^\d{1,15}$/.test(text) ? Number(text) : undefined;
}

/** Builds the error for a request that got no response. It includes `url`, which the user may have mistyped. */
export function unreachable(url: string, error: unknown, timeoutMs: number): RepramError {
  const message = `cannot reach ${url}: ${reasonOf(error, timeoutMs)}`;
  return new RepramError('REQUEST_FAILED', message, { meta: { url }, cause: error });
}

export function reasonOf(error: unknown, timeoutMs: number): string {
  if (!(error instanceof Error)) return printable(String(error));
  if (error.name === 'TimeoutError') return `no response within ${durationText(timeoutMs)}`;
  if (error.name === 'HTTPParserError' || platformCode(error).startsWith('HPE_'))
    return 'the server does not speak HTTP';
  if (isTlsFault(error)) return certificateFault(error);
  return FAILURES[platformCode(error)] ?? printable(error.message);
}

/** Builds the error for a response with an unexpected status. */
export function refused(url: string, answer: Head & Pick<HttpAnswer, 'body'>): RepramError {
  const { status, body } = answer;
  const code = codeOfRefusal(status, headerText(answer, ERROR_HEADER));
  // Our nodes send a code with every refusal.
  const isUnknownToUpstream = status === 404 && headerText(answer, ERROR_HEADER) === undefined;
  const help = isUnknownToUpstream ? ' (upstream nodes do not support this call)' : '';
  const message = printable(refusalText(url, status, body)) + help;
  return new RepramError('REQUEST_FAILED', message, { meta: { url, status, code } });
}

/** Builds the error for a response that no REPRAM node would send. */
export function notANode(url: string, path: string): RepramError {
  return new RepramError('REQUEST_FAILED', `${url} is not a REPRAM node: unexpected response to ${path}`, {
    meta: { url, code: 'bad_response' },
  });
}

/**
 * Throws if the response did not come from a REPRAM node. The error has a status only for 429 and 5xx, which mean the
 * same from a proxy. A proxy's 403 or 404 says nothing about a token or a key, so it counts as no answer.
 */
export function expectNode(url: string, answer: Head & { readonly body: unknown }): void {
  if (headerText(answer, NODE_HEADER) !== undefined) return;
  const { status, body } = answer;
  if (STORED.includes(status))
    throw new RepramError('REQUEST_FAILED', unidentifiedText(url, status), { meta: { url, code: 'proxy_failed' } });
  const who = `${url} is not a REPRAM node: it`;
  const words = refusalText(who, status, status >= 400 && body instanceof Uint8Array ? body : NO_BYTES);
  const code = status < 500 ? 'not_a_node' : 'proxy_failed';
  const meta = status === 429 || status >= 500 ? { url, status, code } : { url, code };
  throw new RepramError('REQUEST_FAILED', printable(words) + (status >= 400 ? PROXY_HINT : ''), { meta });
}

export type RequestLocation = Pick<HttpCall, 'origin' | 'path'>;

/**
 * Sends a request and follows the 307 redirects that a replaced node returns. Returns the final response. The redirect
 * path is used verbatim, because `URL` would normalise it and break keys such as `..`.
 */
export function followReplacement<T extends Head>(
  first: RequestLocation,
  timeoutMs: number,
  ask: (place: RequestLocation, timeoutMs: number) => Promise<T>,
): Promise<T> {
  const deadlineMs = performance.now() + timeoutMs;
  const send = (place: RequestLocation): Promise<T> => {
    if (place === first) return ask(first, timeoutMs);
    return ask(place, Math.max(1, Math.ceil(deadlineMs - performance.now()))).catch((error: unknown) => {
      throw error instanceof RepramError
        ? error
        : unreachable(`${place.origin} (redirected from ${first.origin})`, error, timeoutMs);
    });
  };
  return followRedirects(first, send, nextPlace);
}

/** Returns the redirect target, or `undefined` if there is none or it is unsafe to follow. */
function nextPlace({ origin }: RequestLocation, answer: Head): RequestLocation | undefined {
  if (answer.status !== 307) return undefined;
  const [, base = '', path = ''] = /^(https?:\/\/[^/?#]+)(\/[^#]*)/i.exec(headerText(answer, 'location') ?? '') ?? [];
  const next = base === '' ? undefined : parseNodeUrl(base);
  return next !== undefined && mayMove(origin, next.origin) ? { origin: next.origin, path } : undefined;
}
