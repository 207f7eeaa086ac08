import { MAX_MOVES, mayMove } from '../../contract/http-api.js';
import type { RequestBody } from '../arguments.js';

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

const REDIRECTS: readonly number[] = [301, 302, 303, 307, 308];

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
 * Sends requests with the token. A node that has been replaced redirects to its replacement, but `fetch` drops the
 * token on cross-origin redirects. In that case the request is sent to the new URL again, with the token.
 */
export function fetchOf(send: typeof fetch, token: string | undefined): Fetch {
  return async (url, path, { isAnonymous, onHeaders, ...init }) => {
    const call = { ...init, ...UNCACHED };
    const hasToken = token !== undefined && !isAnonymous;
    if (hasToken) call.headers = { ...(init.headers as Record<string, string>), authorization: `Bearer ${token}` };
    let place = url + path;
    let response = await (onHeaders === undefined ? send(place, call) : sendShowing(send, place, call, onHeaders));
    if (!hasToken) return response;
    for (let moves = 0; moves < MAX_MOVES && response.status === 401 && isMove(place, path, response); moves++) {
      await response.body?.cancel();
      place = response.url;
      response = await send(place, call);
    }
    return response;
  };
}

/** `fetch` hides a redirect that it follows. So this stops at a redirect, and then sends the request again. */
async function sendShowing(
  send: typeof fetch,
  place: string,
  call: RequestInit,
  onHeaders: (headers: Headers) => void,
): Promise<Response> {
  const response = await send(place, { ...call, redirect: 'manual' });
  onHeaders(response.headers);
  if (!REDIRECTS.includes(response.status)) return response;
  await response.body?.cancel();
  return send(place, call);
}

/**
 * Whether the request was redirected to the same path on another node. Sending the token there leaks nothing, because
 * the server that chose the target has already seen the token.
 */
function isMove(from: string, path: string, { redirected, url }: Response): boolean {
  return redirected && url === new URL(path, url).href && mayMove(from, url);
}
