/**
 * Whether concurrent calls may share sockets, timers and promises. On Cloudflare Workers these belong to the request
 * that created them, and stop without notice when that request ends. Any other request that waits for them hangs.
 * `WebSocketPair` identifies Workers, where a compatibility flag can remove `navigator`.
 */
export function canShareWork(): boolean {
  return !('WebSocketPair' in globalThis);
}

const NEXT_PATCH = Symbol.for('next-patch');

/**
 * Whether every call must go through `fetch`. Next.js watches `fetch` to learn which pages have changing data. It can't
 * see a read over a session, so it would freeze the value into a static page.
 */
export function mustUseFetch(): boolean {
  return NEXT_PATCH in globalThis;
}

/** Whether CORS restricts request headers, as in browsers. */
export function hasCors(): boolean {
  return 'origin' in globalThis;
}
