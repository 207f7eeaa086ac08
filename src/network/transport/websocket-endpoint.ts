import type { IncomingMessage } from 'node:http';
import type { Socket } from 'node:net';
import { type ServerOptions, type WebSocket, WebSocketServer } from 'ws';
import type { Counter } from '../../ports/ports.js';
import type { UpgradeHandler, UpgradeOutcome } from '../http/http-server.js';
import { rawResponse, TO_WEBSOCKET } from '../http/replies.js';
import { parseTarget, requestFault } from '../http/request-target.js';

/** The version of the WebSocket protocol (RFC 6455 section 4.1). */
const VERSION = '13';

/** A WebSocket that has just opened. */
export interface Opened {
  readonly ws: WebSocket;
  readonly req: IncomingMessage;
  readonly socket: Socket;
  /** Bytes that arrived after the request. */
  readonly head: Buffer;
}

/** Rate-limits new connections per client. Returns the raw error response, or `undefined` if the client may connect. */
export interface UpgradeLimit {
  refusalOfUpgrade(req: IncomingMessage): string | undefined;
  addressOf?(req: IncomingMessage): string;
}

type HandshakeCounters = Readonly<Record<'accepted' | 'refused', Counter>>;

/** Accepts WebSockets at one path on the node's port. */
export abstract class WebSocketEndpoint {
  readonly #path: string;
  readonly #limit: UpgradeLimit;
  readonly #server: WebSocketServer;
  readonly #counters: HandshakeCounters;
  /** The library's error message for the current handshake. */
  #fault: string | undefined;

  constructor(path: string, options: ServerOptions, limit: UpgradeLimit, counters: HandshakeCounters) {
    this.#path = path;
    this.#limit = limit;
    this.#counters = counters;
    this.#server = new WebSocketServer({ ...options, noServer: true, clientTracking: false });
    this.#server.on('wsClientError', (error) => {
      this.#fault = error.message;
    });
  }

  /** Whether there is room for another WebSocket. */
  protected abstract get mayAccept(): boolean;

  /** Handshakes wait for this promise. */
  protected get started(): Promise<void> | undefined {
    return undefined;
  }

  /** Accepts a WebSocket that has just opened. It must set its handlers before it returns. */
  protected abstract opened(opened: Opened): void;

  /** Answers an upgrade request. The socket must have an error listener. */
  readonly upgrade: UpgradeHandler = async (req, socket, head): Promise<UpgradeOutcome> => {
    if (parseTarget(req.url ?? '')?.path !== this.#path) return 'unknown';
    await this.started;
    const refusal = this.#refusal(req) ?? this.#handshake(req, socket, head);
    if (refusal === undefined) return 'taken';
    this.#counters.refused.inc();
    return { refusal };
  };

  #refusal(req: IncomingMessage): string | undefined {
    const fault = requestFault(req);
    if (fault !== undefined) return rawResponse(400, fault);
    if (req.method !== 'GET') return rawResponse(405, 'Method not allowed', ['Allow', 'GET']);
    if (req.headers['sec-websocket-version'] !== VERSION) {
      return rawResponse(426, 'Unsupported WebSocket version', [...TO_WEBSOCKET, 'Sec-WebSocket-Version', VERSION]);
    }
    const tooMany = this.#limit.refusalOfUpgrade(req);
    if (tooMany !== undefined) return tooMany;
    return this.mayAccept ? undefined : rawResponse(503, 'Too many connections', ['Retry-After', '1']);
  }

  #handshake(req: IncomingMessage, socket: Socket, head: Buffer): string | undefined {
    this.#fault = undefined;
    this.#server.handleUpgrade(req, socket, head, (ws) => {
      this.#counters.accepted.inc();
      this.opened({ ws, req, socket, head });
    });
    return this.#fault === undefined ? undefined : rawResponse(400, this.#fault);
  }
}
