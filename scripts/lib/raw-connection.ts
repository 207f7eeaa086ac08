// A plain TCP client with just enough HTTP for load tests, so that it leaves most of the CPU to the server.
import { connect, type Socket } from 'node:net';

/** Returns whether the response is the expected one, or `undefined` if it is incomplete. */
export type Judge = (answer: Buffer) => boolean | undefined;

export const LOOPBACK = '127.0.0.1';

export const LINE_END = '\r\n';

/** Generous, because a server on a busy machine can stall for many seconds. */
const ANSWER_TIMEOUT_MS = 60_000;
/** The timeout for readiness probes. It is short because a server that isn't ready may never answer. */
export const PROBE_TIMEOUT_MS = 2000;
const READ_BYTES = 16 * 1024;
const NOTHING = Buffer.alloc(0);

interface PendingRawRequest {
  readonly judge: Judge;
  readonly resolve: (isGood: boolean) => void;
  readonly reject: (error: Error) => void;
}

/** A client with at most one request in flight. */
export interface RawClient {
  /** Resolves with whether the response was the expected one. */
  ask(request: Uint8Array, judge: Judge): Promise<boolean>;
  close(): void;
}

export class RawConnection implements RawClient {
  /** The last unexpected response, for error messages. */
  unexpected = '';
  readonly #socket: Socket;
  #asked: PendingRawRequest | undefined;
  /** The start of an incomplete response. */
  #held: Buffer = NOTHING;

  constructor(port: number, timeoutMs: number = ANSWER_TIMEOUT_MS) {
    const onread = {
      buffer: Buffer.allocUnsafe(READ_BYTES),
      callback: (size: number, buffer: Uint8Array): boolean => {
        this.#receive(Buffer.from(buffer.buffer, buffer.byteOffset, size));
        return true;
      },
    };
    this.#socket = connect({ host: LOOPBACK, port, noDelay: true, onread });
    this.#socket.setTimeout(timeoutMs, () => this.#socket.destroy(new Error(`no response from port ${port}`)));
    this.#socket.on('error', (error) => this.#asked?.reject(error));
    this.#socket.on('close', () => this.#asked?.reject(new Error(`port ${port} closed the connection`)));
  }

  get isClosed(): boolean {
    return this.#socket.destroyed;
  }

  ask(request: Uint8Array, judge: Judge): Promise<boolean> {
    return new Promise((resolve, reject) => {
      if (this.isClosed) reject(new Error('the connection is closed'));
      this.#asked = { judge, resolve, reject };
      this.#socket.write(request);
    });
  }

  close(): void {
    this.#asked = undefined;
    this.#socket.destroy();
  }

  #receive(chunk: Buffer): void {
    const answer = this.#held.length === 0 ? chunk : Buffer.concat([this.#held, chunk]);
    const isGood = this.#asked?.judge(answer);
    // Copy the bytes, because the next chunk reuses the buffer.
    this.#held = isGood === undefined ? Buffer.from(answer) : NOTHING;
    if (isGood === false) this.unexpected = answer.toString();
    if (isGood !== undefined) this.#asked?.resolve(isGood);
  }
}

const HEAD_END = LINE_END + LINE_END;
const STATUS_AT = 'HTTP/1.1 '.length;
const STATUS_LENGTH = 3;

/** @param key may include a query string */
export function headOf(method: string, key: string, ...headers: readonly string[]): string {
  return [`${method} /v1/data/${key} HTTP/1.1`, `Host: ${LOOPBACK}`, ...headers, '', ''].join(LINE_END);
}

interface HttpAnswer {
  readonly status: string;
  readonly body: Buffer;
}

/** Returns `undefined` if the response is incomplete. Requires a Content-Length header. */
export function httpAnswerIn(answer: Buffer): HttpAnswer | undefined {
  const headBytes = answer.indexOf(HEAD_END);
  if (headBytes < 0) return undefined;
  const head = answer.toString('latin1', 0, headBytes);
  const start = headBytes + HEAD_END.length;
  const end = start + Number(/\r\ncontent-length: *(\d+)/i.exec(head)?.[1] ?? 0);
  if (answer.length < end) return undefined;
  return { status: head.slice(STATUS_AT, STATUS_AT + STATUS_LENGTH), body: answer.subarray(start, end) };
}

export function answeredWith(status: string): Judge {
  return (answer) => {
    const whole = httpAnswerIn(answer);
    return whole && whole.status === status;
  };
}
