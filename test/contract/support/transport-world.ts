import { createServer, type IncomingMessage, type Server, type ServerResponse } from 'node:http';
import type { Socket } from 'node:net';
import type { HostPort } from '../../../src/basics/address.js';
import { HttpTransport } from '../../../src/network/transport/http-transport.js';
import { dialPeer } from '../../../src/network/transport/mux.js';
import { keepClosed } from '../../support/closed-port.js';
import { listening } from '../../support/listening.js';
import { peerGuards } from '../../support/peer-guards.js';
import { ReadableMetrics } from '../../support/ports.js';

export interface ScriptedAnswer {
  readonly status: number;
  readonly retryAfter?: string;
  readonly headers?: Readonly<Record<string, string>>;
  readonly body?: Uint8Array;
}

/**
 * How the peer responds: with a scripted answer, with a `reset` in the middle of the response, or not at all
 * (`silent`).
 */
export type Behaviour = ScriptedAnswer | 'reset' | 'silent';

/** A transport and a single peer, connected by real or simulated connections. */
export interface TransportWorld {
  readonly transport: HttpTransport;
  readonly metrics: ReadableMetrics;
  readonly peer: HostPort;
  /** The bodies that the peer received, oldest first. */
  readonly bodies: Uint8Array[];
  /** The signature of each body. */
  readonly signatures: (string | undefined)[];
  /** The number of connections opened so far. */
  readonly connections: number;
  /** Sets how the peer responds to later requests. Requests that it has left unanswered stay unanswered. */
  behave(behaviour: Behaviour): void;
  /** Stops listening at the peer's address and closes its connections. */
  crash(): Promise<void>;
  /** The world's current time. Use `passing` to let time advance until a promise settles. */
  nowMs(): number;
  passing<T>(promise: Promise<T>): Promise<T>;
  /** Lets pending I/O and callbacks run. */
  settle(): Promise<void>;
  close(): Promise<void>;
}

/** A world with real sockets, which it exposes to tests. */
export interface HttpWorld extends TransportWorld {
  readonly server: Server;
  readonly requests: IncomingMessage[];
  readonly sockets: Set<Socket>;
  /** If set, handles each request after its body has been read. */
  handler: ((req: IncomingMessage, res: ServerResponse) => void) | undefined;
}

export async function httpWorld(secrets: readonly string[] = [], maxAgeMs = 0): Promise<HttpWorld> {
  const server = createServer();
  const sockets = new Set<Socket>();
  let connections = 0;
  server.on('connection', (socket) => {
    connections++;
    sockets.add(socket);
    socket.on('error', () => undefined);
    socket.once('close', () => sockets.delete(socket));
  });
  const port = await listening(server);
  const metrics = new ReadableMetrics();
  const transport = new HttpTransport(metrics, dialPeer, peerGuards(secrets, { metrics, maxAgeMs }));
  let behaviour: Behaviour = { status: 200 };
  const close = async (): Promise<void> => {
    if (!server.listening) return;
    server.closeAllConnections();
    await new Promise<void>((resolve) => server.close(() => resolve()));
  };
  const world: HttpWorld = {
    transport,
    server,
    metrics,
    sockets,
    peer: { host: '127.0.0.1', port },
    bodies: [],
    signatures: [],
    requests: [],
    handler: undefined,
    get connections() {
      return connections;
    },
    behave: (next) => {
      behaviour = next;
    },
    crash: () => close().then(() => keepClosed(port)),
    nowMs: () => performance.now(),
    passing: (promise) => promise,
    settle: async () => {
      for (let turn = 0; turn < 20; turn++) await new Promise((resolve) => setImmediate(resolve));
    },
    close: async () => {
      transport.close();
      await close();
    },
  };
  server.on('request', (req, res) => {
    const chunks: Buffer[] = [];
    req.on('error', () => undefined);
    req.on('data', (chunk: Buffer) => chunks.push(chunk));
    req.on('end', () => {
      world.bodies.push(Buffer.concat(chunks));
      world.signatures.push(req.headersDistinct['x-repram-signature']?.[0]);
      world.requests.push(req);
      if (world.handler !== undefined) world.handler(req, res);
      else answer(res, behaviour);
    });
  });
  return world;
}

function answer(res: ServerResponse, behaviour: Behaviour): void {
  if (behaviour === 'silent') return;
  if (behaviour === 'reset') {
    res.writeHead(200, { 'content-length': 100 });
    res.write('{"success":');
    res.socket?.resetAndDestroy();
    return;
  }
  res.writeHead(behaviour.status, headersOf(behaviour));
  res.end(behaviour.body);
}

export function headersOf({ retryAfter, headers }: ScriptedAnswer): Record<string, string> {
  return { ...headers, ...(retryAfter === undefined ? {} : { 'retry-after': retryAfter }) };
}
