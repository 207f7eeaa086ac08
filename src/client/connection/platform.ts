/**
 * Whether concurrent calls may share sockets, timers and promises. On Cloudflare Workers these belong to the request
 * that created them, and stop without notice when that request ends. Any other request that waits for them hangs.
 * `WebSocketPair` identifies Workers, where a compatibility flag can remove `navigator`.
 */
export function canShareWork(): boolean {
  return !('WebSocketPair' in globalThis);
}
