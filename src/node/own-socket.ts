import { AsyncResource } from 'node:async_hooks';
import type { Session } from '../api/session/session.js';
import type { SessionServer } from '../api/session/session-server.js';
import type { WebSocketClass, WebSocketLike } from '../client/index.js';
import { IN_PROCESS } from '../contract/session-format.js';
import { MAX_HEAD_BYTES } from '../network/envelope/websocket-frame.js';

/** Returns the WebSocket class for a node's own client. It passes the messages of a session in memory. */
export function ownSocket(server: Pick<SessionServer, 'openOwn' | 'closed'>): WebSocketClass {
  // Without this, the node's timers and connections would inherit the `AsyncLocalStorage` of some caller.
  const context = new AsyncResource('RepramNode');

  return class OwnSocket implements WebSocketLike {
    static readonly [IN_PROCESS] = true;
    binaryType = 'arraybuffer';
    onopen: unknown;
    onerror: unknown;
    onmessage: ((event: { readonly data: ArrayBufferLike }) => void) | undefined;
    onclose: (() => void) | undefined;
    #session: Session | undefined;

    constructor() {
      this.#session = server.openOwn({
        unreadBytes: 0,
        send: (padded) => this.#deliver(padded),
        setPaused: () => {},
        close: () => this.close(),
        cut: () => this.close(),
      });
      if (this.#session === undefined) throw new Error('the node accepts no more sessions');
    }

    send({ buffer, byteOffset, byteLength }: Uint8Array): void {
      context.runInAsyncScope(() => this.#session?.receive(Buffer.from(buffer, byteOffset, byteLength)));
    }

    close(): void {
      const session = this.#session;
      if (session === undefined) return;
      this.#session = undefined;
      context.runInAsyncScope(() => server.closed(session));
      this.onclose?.();
    }

    #deliver({ buffer, byteOffset, byteLength }: Buffer): void {
      if (this.#session === undefined) return;
      this.onmessage?.({ data: buffer.slice(byteOffset + MAX_HEAD_BYTES, byteOffset + byteLength) });
    }
  };
}
