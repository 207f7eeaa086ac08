// The entry point of `repram-node/client` on Node.js. It adds the WebSocket that Node.js 20 lacks.
import { connect as connectAnywhere } from './index.js';
import type { ConnectOptions, Repram, WebSocketClass, WebSocketLike } from './types.js';

export * from './index.js';

/** Without this limit, a hung node would keep the program alive for 30 s. */
const OPTIONS = { perMessageDeflate: false, closeTimeout: 1000 } as const;

/**
 * Loads `ws` for the first session, since most short programs never open one. Bundlers can't see this import, because
 * some of them break `ws`. If it is missing at run time, the client uses HTTP.
 */
function LazySocket(url: string): WebSocketLike {
  const Socket = process.getBuiltinModule('node:module').createRequire(import.meta.url)('ws');
  return new Socket(url, OPTIONS);
}

export function connect(nodes?: string | readonly string[], options: ConnectOptions = {}): Repram {
  const lacksSocket = typeof options === 'object' && options !== null && !('WebSocket' in globalThis);
  if (!lacksSocket || options.fetch !== undefined || options.WebSocket !== undefined)
    return connectAnywhere(nodes, options);
  return connectAnywhere(nodes, { ...options, WebSocket: LazySocket as unknown as WebSocketClass });
}
