import { connect, type Socket } from 'node:net';

const KEY = 'Sec-WebSocket-Key: AAAAAAAAAAAAAAAAAAAAAA==';
const END_OF_HEAD = '\r\n\r\n';
const MAX_KEPT_CHARACTERS = 64 * 1024;

/** Opcodes (RFC 6455 section 5.2). */
export const OPCODE = { continuation: 0, text: 1, binary: 2, close: 8, ping: 9, pong: 10 } as const;

/** Builds a client's WebSocket upgrade request with the given extra headers. */
export function handshake(headers: readonly string[] = [], target = '/v1/ws', host = 'node'): string {
  const lines = [
    `Host: ${host}`,
    'Connection: Upgrade',
    'Upgrade: websocket',
    'Sec-WebSocket-Version: 13',
    KEY,
    ...headers,
  ];
  return [`GET ${target} HTTP/1.1`, ...lines, '', ''].join('\r\n');
}

export interface FrameOptions {
  /** The frame's FIN bit. Default true. */
  readonly fin?: boolean;
  /** Whether the frame is masked. Default true. */
  readonly masked?: boolean;
  /** Bits 4 to 6 of the first byte. Default 0. */
  readonly reserved?: number;
  /** The length to declare in the header. Defaults to the real length. */
  readonly length?: number;
}

/** Builds one frame (RFC 6455 section 5.2). The mask is zero, so the payload appears unchanged on the wire. */
export function frame(opcode: number, payload: Uint8Array | string, options: FrameOptions = {}): Buffer {
  const body = Buffer.from(payload);
  const { fin = true, masked = true, reserved = 0, length = body.length } = options;
  const head = Buffer.alloc(10);
  const mask = masked ? 0x80 : 0;
  head[0] = (fin ? 0x80 : 0) | reserved | opcode;
  head[1] = mask | 127;
  head.writeBigUInt64BE(BigInt(length), 2);
  const start = length < 126 ? Buffer.of(head.readUInt8(0), mask | length) : head;
  return Buffer.concat([start, Buffer.alloc(masked ? 4 : 0), body]);
}

/** Returns the URL's host in the form that `connect` expects, without the brackets around an IPv6 address. */
export function hostOf(url: URL): string {
  return url.hostname.replace(/^\[|\]$/g, '');
}

/** A WebSocket client that lets tests send arbitrary bytes, with no library in between. */
export class RawWebSocket {
  readonly socket: Socket;
  #received = '';
  #changed: () => void = () => undefined;

  private constructor(socket: Socket) {
    this.socket = socket;
    socket.on('error', () => undefined);
    socket.on('data', (chunk) => {
      if (this.#received.length < MAX_KEPT_CHARACTERS) this.#received += chunk.toString('latin1');
      this.#changed();
    });
    for (const event of ['end', 'close']) socket.on(event, () => this.#changed());
  }

  /**
   * Sends the upgrade request followed by `more`, without waiting for the response. Check `received` to see if the
   * upgrade succeeded.
   */
  static open(node: URL, headers: readonly string[] = [], more: Uint8Array = Buffer.alloc(0)): RawWebSocket {
    const opened = new RawWebSocket(connect({ host: hostOf(node), port: Number(node.port || 80) }));
    opened.send(Buffer.concat([Buffer.from(handshake(headers, undefined, node.host)), more]));
    return opened;
  }

  /** Roughly the first 64 KiB received, as one character per byte. */
  get received(): string {
    return this.#received;
  }

  send(bytes: Uint8Array): void {
    if (!this.socket.destroyed) this.socket.write(bytes);
  }

  /** Returns true if `text` arrives before the timeout. */
  async hasReceived(text: string, timeoutMs: number): Promise<boolean> {
    await this.#until(() => this.#received.includes(text) || this.#hasEnded, timeoutMs);
    return this.#received.includes(text);
  }

  /** Returns true if the node closes the connection before the timeout. */
  async hasEnded(timeoutMs: number): Promise<boolean> {
    await this.#until(() => this.#hasEnded, timeoutMs);
    return this.#hasEnded;
  }

  /**
   * Waits for the connection to close and returns the close code, or `none` if the first frame wasn't a close frame.
   */
  async closeCode(timeoutMs = 60_000): Promise<number | 'none'> {
    await this.hasEnded(timeoutMs);
    const start = this.#received.indexOf(END_OF_HEAD) + END_OF_HEAD.length;
    const frames = Buffer.from(this.#received.slice(start), 'latin1');
    return frames[0] === 0x88 && frames.length >= 4 ? frames.readUInt16BE(2) : 'none';
  }

  get #hasEnded(): boolean {
    return this.socket.readableEnded || this.socket.destroyed;
  }

  #until(isReached: () => boolean, timeoutMs: number): Promise<void> {
    if (isReached()) return Promise.resolve();
    return new Promise((resolve) => {
      const finish = (): void => {
        clearTimeout(timer);
        this.#changed = () => undefined;
        resolve();
      };
      const timer = setTimeout(finish, timeoutMs);
      this.#changed = () => {
        if (isReached()) finish();
      };
    });
  }
}
