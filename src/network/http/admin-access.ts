import { createHash, timingSafeEqual } from 'node:crypto';
import type { IncomingHttpHeaders, IncomingMessage } from 'node:http';
import { ADMIN_URL_HEADER } from '../../contract/http-api.js';
import { quoted } from '../../runtime/text.js';
import type { RawHeaders } from './replies.js';
import { schemeOf } from './request-target.js';

/** The HTTP response for a rejected request. */
export interface AccessRefusal {
  readonly status: 401 | 403;
  readonly text: string;
  readonly headers: RawHeaders;
}

const BEARER = /^Bearer +(\S+)$/i;
const LOOPBACK_ADDRESS = /^(?:::ffff:)?127\.|^::1$/;
const LOOPBACK_HOST = /^(?:localhost|127(?:\.\d{1,3}){3}|\[::1\])(?::\d+)?$/i;
const PROXY_HEADER = /^(?:forwarded|via|x-real-ip|x-forwarded-.+)$/;

const LOCAL_ONLY = 'This node has no admin token, so its admin API only accepts requests from its own machine';
const ADVICE =
  'Otherwise start it with REPRAM_ADMIN_TOKEN or --admin-token-file, and send the token as Authorization: Bearer TOKEN';

/**
 * Guards the admin routes. If an admin token is configured, every request must carry it. Otherwise only local requests
 * are accepted, and not if they show signs of a proxy or come from a web page of another origin. A local proxy that
 * adds no header looks exactly like `curl`, so only a token keeps its clients out.
 */
export class AdminAccess {
  readonly #digest: Buffer | undefined;
  readonly #loopbackUrl: () => string | undefined;

  /** @param loopbackUrl returns the URL at which this node accepts local requests */
  constructor(token: string | undefined, loopbackUrl: () => string | undefined = () => undefined) {
    this.#loopbackUrl = loopbackUrl;
    this.#digest = token === undefined ? undefined : digestOf(token);
  }

  /** Returns `undefined` if the request is allowed. */
  whyNotAdmin(req: IncomingMessage): AccessRefusal | undefined {
    if (this.#digest === undefined) {
      const why = whyNotLocal(req);
      if (why === undefined) return undefined;
      const url = this.#loopbackUrl();
      const refusal = unauthorized(`${LOCAL_ONLY}${url ? `, at ${url}` : ''}. ${ADVICE}. This request ${why}`);
      return url ? { ...refusal, headers: [...refusal.headers, ADMIN_URL_HEADER, url] } : refusal;
    }
    const token = shownToken(req);
    if (token === undefined) return unauthorized('Admin token required: send it as Authorization: Bearer TOKEN');
    if (timingSafeEqual(digestOf(token), this.#digest)) return undefined;
    return { status: 403, text: 'Invalid admin token', headers: [] };
  }
}

/** Returns the request's bearer token, if any. */
export function shownToken({ headers }: IncomingMessage): string | undefined {
  return BEARER.exec(headers.authorization ?? '')?.[1];
}

/** Digests have a fixed length, so comparing them leaks nothing about the token through timing. */
export function digestOf(token: string): Buffer {
  return createHash('sha256').update(token).digest();
}

export function unauthorized(text: string): AccessRefusal {
  return { status: 401, text, headers: ['WWW-Authenticate', 'Bearer'] };
}

/** Returns the reason why a request may not be local, or `undefined` if it is local. */
function whyNotLocal(req: IncomingMessage): string | undefined {
  const { socket, headers, httpVersionMinor } = req;
  if (!LOOPBACK_ADDRESS.test(socket.remoteAddress ?? '')) return 'did not come from a loopback address';
  const proxied = Object.keys(headers).find((name) => PROXY_HEADER.test(name));
  if (proxied !== undefined) return `came through a proxy (it has the header ${quoted(proxied)})`;
  // By default nginx adds no proxy headers. Before 1.29.7 it at least used HTTP/1.0.
  if (httpVersionMinor === 0) return 'uses HTTP/1.0, so it may have come through a proxy';
  if (!LOOPBACK_HOST.test(headers.host ?? '')) {
    return `is addressed to ${quoted(headers.host ?? '')}, which is not a loopback host`;
  }
  return whyFromPage(headers, schemeOf(req));
}

/**
 * Deno's `fetch` sends Accept-Language without Sec-Fetch-Mode. Its User-Agent proves nothing, because Firefox lets a
 * page set that header. No page can set Accept-Encoding, and browsers send `identity` or a list with `deflate`.
 */
const DENO_ENCODINGS = /^gzip, ?br$/;

/**
 * Whether a request with these headers may come from a browser. A page's GET to its own plain HTTP site has neither
 * Origin nor Sec-Fetch headers, but usually has Accept-Language. Node.js's `fetch` sends that with Sec-Fetch-Mode.
 * Chromium's headless shell doesn't send it, so the User-Agent counts too: those of all browsers contain "Gecko".
 */
export function mayBeBrowser(header: (name: string) => unknown): boolean {
  const has = (name: string): boolean => header(name) !== undefined;
  if (has('origin') || has('sec-fetch-site')) return true;
  if (has('sec-fetch-mode')) return false;
  if (String(header('user-agent')).includes('Gecko')) return true;
  return has('accept-language') && !DENO_ENCODINGS.test(String(header('accept-encoding')));
}

function whyFromPage(
  { host = '', origin, 'sec-fetch-site': site }: IncomingHttpHeaders,
  scheme: string,
): string | undefined {
  if (origin !== undefined && origin.toLowerCase() !== `${scheme}://${host.toLowerCase()}`) {
    return `came from a web page at ${quoted(origin)}`;
  }
  if (site !== undefined && site !== 'same-origin' && site !== 'none') return 'came from a cross-origin web page';
  return undefined;
}
