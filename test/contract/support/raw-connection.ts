import { connect, type Socket } from 'node:net';

export interface RawAnswer {
  readonly status: number;
  /** Names are lower case. If a header is repeated, the last value wins. */
  readonly headers: Readonly<Record<string, string>>;
  readonly body: Buffer;
}

/** `closed` means that the connection closed without a response, and `silence` that the wait timed out. */
export type RawResult = RawAnswer | 'closed' | 'silence';

export function statusOf(result: RawResult): number | 'closed' | 'silence' {
  return typeof result === 'string' ? result : result.status;
}

const PATIENCE_MS = 60_000;
const END_OF_HEAD = Buffer.from('\r\n\r\n');

/** A TCP connection for sending arbitrary bytes and reading the HTTP responses one at a time. */
export class RawConnection {
  readonly socket: Socket;
  #received: Buffer = Buffer.alloc(0);
  /** Chunks after `#received`. Joining them one by one would copy a large body hundreds of times. */
  readonly #chunks: Buffer[] = [];
  /** The number of bytes that the next response still lacks, if its head is known. */
  #missing = 0;
  #closed = false;
  #wake: () => void = () => undefined;

  private constructor(socket: Socket) {
    this.socket = socket;
    socket.on('error', () => undefined);
    socket.on('data', (chunk: Buffer) => {
      this.#chunks.push(chunk);
      this.#missing -= chunk.length;
      this.#wake();
    });
    for (const event of ['end', 'close']) {
      socket.on(event, () => {
        this.#closed = true;
        this.#wake();
      });
    }
  }

  static open(port: number): Promise<RawConnection> {
    return new Promise((resolve, reject) => {
      const socket = connect({ host: '127.0.0.1', port, allowHalfOpen: true });
      socket.once('error', reject);
      socket.once('connect', () => {
        socket.removeListener('error', reject);
        resolve(new RawConnection(socket));
      });
    });
  }

  send(bytes: string | Uint8Array): void {
    this.socket.write(typeof bytes === 'string' ? Buffer.from(bytes, 'latin1') : bytes);
  }

  /** Returns the next response, including 1xx responses. Set `bodiless` if the request was a HEAD. */
  async answer(bodiless = false): Promise<RawResult> {
    const deadlineMs = performance.now() + PATIENCE_MS;
    for (;;) {
      const parsed = this.#parse(bodiless);
      if (parsed !== undefined) return parsed;
      if (this.#closed) return 'closed';
      if (!(await this.#activity(deadlineMs - performance.now()))) return 'silence';
    }
  }

  /** Waits for the node to close the connection. Returns false on timeout. */
  async ended(): Promise<boolean> {
    const deadlineMs = performance.now() + PATIENCE_MS;
    while (!this.#closed) if (!(await this.#activity(deadlineMs - performance.now()))) return false;
    return true;
  }

  /** Closes the connection with a TCP reset. */
  reset(): void {
    this.socket.resetAndDestroy();
  }

  close(): void {
    this.socket.destroy();
  }

  #activity(withinMs: number): Promise<boolean> {
    return new Promise((resolve) => {
      const timer = setTimeout(() => resolve(false), Math.max(0, withinMs));
      this.#wake = () => {
        clearTimeout(timer);
        resolve(true);
      };
    });
  }

  #parse(bodiless: boolean): RawAnswer | undefined {
    if (this.#missing > 0) return undefined;
    this.#received = Buffer.concat([this.#received, ...this.#chunks.splice(0)]);
    const headEnd = this.#received.indexOf(END_OF_HEAD);
    if (headEnd < 0) return undefined;
    const [statusLine = '', ...lines] = this.#received.toString('latin1', 0, headEnd).split('\r\n');
    const headers = Object.fromEntries(lines.map(headerOf));
    const status = Number(/^HTTP\/1\.1 (\d{3})( |$)/.exec(statusLine)?.[1]);
    const bodyStart = headEnd + END_OF_HEAD.length;
    const length = bodiless || status < 200 ? 0 : Number(headers['content-length'] ?? 0);
    this.#missing = bodyStart + length - this.#received.length;
    if (this.#missing > 0) return undefined;
    const body = this.#received.subarray(bodyStart, bodyStart + length);
    this.#received = this.#received.subarray(bodyStart + length);
    return { status, headers, body };
  }
}

function headerOf(line: string): [name: string, value: string] {
  const colon = line.indexOf(':');
  return [line.slice(0, colon).toLowerCase(), line.slice(colon + 1).trim()];
}

interface ExchangeOptions {
  /** Half-close the connection after the last byte. */
  readonly halfClose?: boolean | undefined;
  /** The request is a HEAD. */
  readonly head?: boolean;
}

/** Sends `bytes` over a new connection and returns the first response. */
export async function exchange(
  port: number,
  bytes: string | Uint8Array,
  options: ExchangeOptions = {},
): Promise<RawResult> {
  const connection = await RawConnection.open(port);
  connection.send(bytes);
  if (options.halfClose) connection.socket.end();
  const answer = await connection.answer(options.head);
  connection.close();
  return answer;
}
