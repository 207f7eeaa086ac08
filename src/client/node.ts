// The entry point of `repram-node/client` on Node.js. Its sessions use `ws`, because Node.js 20 has no WebSocket, and
// the one in later versions needs almost twice the CPU time for a write.

import { createClient } from './create-client.js';
import { lookUp } from './lookup.js';
import { type MaskedSocket, Masking } from './masking.js';
import { checkServerIdentity, hasIpv6Bug } from './server-identity.js';
import type { ConnectOptions, Repram, WebSocketClass, WebSocketLike } from './types.js';

export * from './index.js';

/** Without this limit, a hung node would keep the program alive for 30 s. */
const OPTIONS = { perMessageDeflate: false, closeTimeout: 1000, checkServerIdentity } as const;

type Properties = Readonly<Record<symbol, object | undefined>>;

const platform = globalThis as Properties & { WebSocket?: WebSocketClass; navigator?: { userAgent?: string } };

function globalDispatcher(): object | undefined {
  return platform[Symbol.for('undici.globalDispatcher.2')] ?? platform[Symbol.for('undici.globalDispatcher.1')];
}

/**
 * Whether `fetch` connects as `ws` would. A program can give `fetch` a proxy, a CA or a mock through undici's global
 * dispatcher, which `ws` would bypass. A dispatcher that we don't recognize counts as changed.
 */
function connectsByDefault(): boolean {
  const agent = globalDispatcher();
  if (agent === undefined) return true;
  const key = Object.getOwnPropertySymbols(agent).find(({ description }) => description === 'options');
  const options = key && ((agent as Properties)[key] as { readonly connect?: unknown } | undefined);
  return agent.constructor.name === 'Agent' && options !== undefined && options.connect === undefined;
}

let ipv6Dispatcher: object | undefined;

/** The global `fetch`, with the workaround for IPv6 addresses. A program's own dispatcher is never bypassed. */
const nodeFetch: typeof fetch = (input, init) => {
  if (!String(input).startsWith('https://[') || !hasIpv6Bug()) return fetch(input, init);
  // The first use of `Headers` makes Node.js create its dispatcher, whose class it doesn't export.
  const headers = new Headers(init?.headers);
  const Agent = globalDispatcher()?.constructor as (new (options: object) => object) | undefined;
  if (Agent === undefined || !connectsByDefault()) return fetch(input, init);
  ipv6Dispatcher ??= new Agent({ connect: { checkServerIdentity } });
  return fetch(input, { ...init, headers, dispatcher: ipv6Dispatcher } as RequestInit);
};

interface Ws extends WebSocketLike {
  once(
    event: 'upgrade',
    listener: (response: { readonly socket: MaskedSocket & { ref(): void; unref(): void } }) => void,
  ): void;
}

type WsClass = new (url: string, options: object) => Ws;

function openWs(Socket: WsClass, url: string): WebSocketLike {
  const masking = new Masking();
  const ws = new Socket(url, { ...OPTIONS, generateMask: masking.generate });
  ws.once('upgrade', ({ socket }) => {
    masking.decide(socket);
    Object.assign(ws, { ref: () => socket.ref(), unref: () => socket.unref() });
  });
  return ws;
}

/**
 * Bundlers can't see this import, because some of them break `ws`. So it may be missing at run time.
 * esbuild warns of `import.meta` in CommonJS, unless it is in a `try` block.
 */
function loadWs(): WsClass | undefined {
  try {
    return process.getBuiltinModule('node:module').createRequire(import.meta.url)('ws');
  } catch {
    return undefined;
  }
}

/** Decides for each session, since most short programs never open one. If this throws, the client uses HTTP. */
function NodeSocket(url: string): WebSocketLike {
  const Socket = connectsByDefault() ? loadWs() : undefined;
  if (Socket !== undefined) return openWs(Socket, url);
  if (platform.WebSocket === undefined) throw new Error('no WebSocket is available');
  return new platform.WebSocket(url);
}

export function connect(nodes?: string | readonly string[], options: ConnectOptions = {}): Repram {
  // Deno, Bun, jsdom and bundles for Workers load this entry point too. Node.js 20 has no `navigator`.
  const isNode = platform.navigator?.userAgent?.startsWith('Node.js') ?? true;
  const isLeftToUs = typeof options === 'object' && options !== null && options.fetch === undefined;
  if (!isNode || !isLeftToUs || typeof fetch !== 'function') return createClient(nodes, options, undefined, lookUp);
  const { WebSocket = NodeSocket as unknown as WebSocketClass } = options;
  return createClient(nodes, { ...options, WebSocket, fetch: nodeFetch }, undefined, lookUp);
}
