import type { WebSocket } from 'ws';
import { decodeFrame, encodeFrame, type FrameForm, type WireFrame } from '../wire/frame.js';
import type { JsonObject, WireMessage } from '../wire/message.js';
import { Inbox } from './recorder.js';

/** The WebSocket path at which children attach. */
export const TREE_PATH = '/v1/ws';

export const SOCKET_OPTIONS = { perMessageDeflate: false, maxPayload: 64 * 1024 * 1024 } as const;

interface Closing {
  readonly code: number;
  readonly atMs: number;
}

interface FrameSocketOptions {
  /** The encoding of outgoing frames. */
  readonly form: FrameForm;
  readonly secret?: string;
  /** Called for each decoded frame, after it is recorded. */
  readonly onFrame?: (frame: WireFrame) => void;
}

/** One end of a WebSocket between parent and child. Records incoming frames and lets checks send their own. */
export class FrameSocket {
  readonly frames = new Inbox<WireFrame>();
  readonly ended: Promise<Closing>;
  readonly #ws: WebSocket;
  readonly #options: FrameSocketOptions;
  #unreadable = 0;
  #closing: Closing | undefined;

  constructor(ws: WebSocket, options: FrameSocketOptions) {
    this.#ws = ws;
    this.#options = options;
    ws.on('message', (data: Buffer, isBinary: boolean) => this.#receive(isBinary ? data : data.toString('utf8')));
    ws.on('error', () => undefined);
    this.ended = new Promise((resolve) => {
      ws.on('close', (code: number) => {
        this.#closing = { code, atMs: performance.now() };
        resolve(this.#closing);
      });
    });
  }

  get isOpen(): boolean {
    return this.#ws.readyState === this.#ws.OPEN;
  }

  get closing(): Closing | undefined {
    return this.#closing;
  }

  /** The number of messages that couldn't be decoded as frames. */
  get unreadable(): number {
    return this.#unreadable;
  }

  send(type: string, payload: JsonObject | WireMessage): void {
    const { form, secret } = this.#options;
    this.sendRaw(encodeFrame(form, type, { ...payload }, secret));
  }

  /** Sends a raw WebSocket message. Send errors are ignored, since they only mean that the socket has closed. */
  sendRaw(data: string | Uint8Array): void {
    this.#ws.send(data, () => undefined);
  }

  /** Sends a WebSocket ping and waits for the pong. */
  async pinged(timeoutMs: number): Promise<void> {
    const answered = new Promise<void>((resolve) => this.#ws.once('pong', () => resolve()));
    this.#ws.ping(undefined, undefined, () => undefined);
    await within('a WebSocket pong', timeoutMs, answered);
  }

  /** Waits for the socket to close and returns how it closed. Rejects on timeout. */
  async untilEnded(what: string, timeoutMs: number): Promise<Closing> {
    return within(`the socket to close ${what}`, timeoutMs, this.ended);
  }

  close(code: number): void {
    this.#ws.close(code);
  }

  terminate(): void {
    this.#ws.terminate();
  }

  #receive(data: string | Uint8Array): void {
    const frame = decodeFrame(data, this.#options.secret);
    if (frame === undefined) {
      this.#unreadable += 1;
      return;
    }
    this.frames.add(frame);
    this.#options.onFrame?.(frame);
  }
}

async function within<T>(what: string, timeoutMs: number, promise: Promise<T>): Promise<T> {
  let timer: NodeJS.Timeout | undefined;
  const late = new Promise<never>((_resolve, reject) => {
    timer = setTimeout(() => reject(new Error(`timed out after ${timeoutMs} ms waiting for ${what}`)), timeoutMs);
  });
  try {
    return await Promise.race([promise, late]);
  } finally {
    clearTimeout(timer);
  }
}
