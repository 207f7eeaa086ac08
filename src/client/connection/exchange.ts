import { orElse } from '../../basics/error.js';
import { mayMove } from '../../contract/http-api.js';
import type { RequestBody } from '../arguments.js';
import { followRedirects } from '../redirects.js';

/** The part of a `Response` that the client reads. */
export interface HttpReply extends Pick<Response, 'status' | 'redirected' | 'url'> {
  readonly headers: Pick<Headers, 'get' | 'has'>;
  readonly body: Uint8Array<ArrayBuffer>;
}

export interface RequestExtras {
  /** Leaves out the token. */
  readonly isAnonymous?: boolean;
  /** Gets the headers of the URL's own response, even if that is a redirect. */
  readonly onHeaders?: (headers: HttpReply['headers']) => void;
}

export interface ExchangeRequest extends RequestExtras {
  readonly method: 'GET' | 'HEAD' | 'PUT' | 'POST' | 'DELETE';
  readonly headers?: Readonly<Record<string, string>>;
  readonly body?: RequestBody | undefined;
  readonly signal: AbortSignal;
}

/** Sends one HTTP request with the client's token, follows redirects, and reads the whole response. */
export type Exchange = (url: string, path: string, request: ExchangeRequest) => Promise<HttpReply>;

export type Fetch = (url: string, path: string, init: RequestInit & RequestExtras) => Promise<Response>;

/** Without this, frameworks and HTTP caches would cache responses from upstream nodes. */
const UNCACHED = { cache: 'no-store' } as const;

/** Where a request goes, and whether it carries the token. */
interface Hop {
  readonly url: string;
  readonly hasToken: boolean;
}

export function exchangeOver(send: Fetch): Exchange {
  return async (url, path, { body, ...init }) => {
    // `fetch` can resend a blob after a redirect, but not raw bytes. It rejects jsdom's `Blob`, so `Response` creates
    // the blob.
    const content = body === undefined || typeof body === 'string' ? body : await new Response(body).blob();
    const response = await send(url, path, { ...init, body: content ?? null });
    const { status, headers, redirected } = response;
    return { status, headers, redirected, url: response.url, body: new Uint8Array(await response.arrayBuffer()) };
  };
}

/**
 * Sends requests with the token, and follows redirects. A node that has been replaced redirects to its replacement.
 * `send` may follow a redirect by itself, as the built-in `fetch` does, or return it.
 */
export function fetchOf(send: typeof fetch, token: string | undefined): Fetch {
  return (url, path, { isAnonymous, onHeaders, ...init }) => {
    const first: Hop = { url: url + path, hasToken: token !== undefined && !isAnonymous };
    const sendHop = (hop: Hop): Promise<Response> => {
      const call = { ...init, ...UNCACHED };
      if (hop.hasToken)
        call.headers = { ...(init.headers as Record<string, string>), authorization: `Bearer ${token}` };
      if (hop !== first) return send(hop.url, call).then((response) => markedAsRedirected(response, hop.url));
      if (onHeaders === undefined) return send(hop.url, call);
      // `fetch` would hide the headers of a redirect that it follows.
      return send(hop.url, { ...call, redirect: 'manual' }).then((response) => {
        onHeaders(response.headers);
        return response;
      });
    };
    const targetOf = (hop: Hop, response: Response) => nextHop(hop, response, path, init.method ?? 'GET');
    return followRedirects(first, sendHop, targetOf, (response) => response.body?.cancel());
  };
}

function markedAsRedirected(response: Response, url: string): Response {
  if (response.redirected) return response;
  return Object.defineProperties(response, { redirected: { value: true }, url: { value: url } });
}

/** Returns `undefined` if the response is final. */
function nextHop(from: Hop, response: Response, path: string, method: string): Hop | undefined {
  // The URL that has answered. It differs from `from.url` if `fetch` has followed a redirect.
  const reached = response.redirected ? response.url : from.url;
  if (response.status === 401) {
    // `fetch` drops the token when it follows a redirect to another origin.
    const hasLostToken = from.hasToken && reached !== from.url && isMove(from.url, reached, path);
    return hasLostToken ? { url: reached, hasToken: true } : undefined;
  }
  const location = keepsMethod(response.status, method) ? response.headers.get('location') : null;
  const target = location === null ? undefined : orElse(() => new URL(location, reached), undefined);
  if (target?.protocol !== 'http:' && target?.protocol !== 'https:') return undefined;
  const isTrusted = target.origin === new URL(from.url).origin || isMove(from.url, target.href, path);
  return { url: target.href, hasToken: from.hasToken && isTrusted };
}

/** Whether the status is a redirect that repeats the request. Other redirects would turn a write into a read. */
function keepsMethod(status: number, method: string): boolean {
  if (status === 301 || status === 302) return method !== 'POST';
  if (status === 303) return method === 'GET' || method === 'HEAD';
  return status === 307 || status === 308;
}

/**
 * Whether a redirect leads to the same path on another node. Sending the token there leaks nothing, because the server
 * that chose the target has already seen the token.
 */
function isMove(from: string, to: string, path: string): boolean {
  return to === new URL(path, to).href && mayMove(from, to);
}
