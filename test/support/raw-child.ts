import { connect, type Socket } from 'node:net';
import { frame, handshake, OPCODE } from '../../scripts/lib/raw-websocket.js';
import { createFrameCodec } from '../../src/tree/messages/codecs.js';
import { CBOR_SUBPROTOCOL, type LinkCodec } from '../../src/tree/ports.js';
import { encodeCbor } from '../../src/wire/cbor.js';
import { PROTOCOL } from '../../src/wire/protocol.js';
import { OPEN } from './frames.js';

const END_OF_HEAD = Buffer.from('\r\n\r\n');
const PATIENCE_MS = 60_000;

/**
 * How a socket closed: the close frame's code, `cut` if there was no close frame, or `refused` if the upgrade failed.
 */
export type SocketEnding = number | 'cut' | 'refused';

type FrameFields = Readonly<Record<string, unknown>>;

interface Received {
  readonly opcode: number;
  readonly payload: Buffer;
}

/** A child on a raw TCP socket. The test writes every byte, and nothing is answered automatically. */
export class RawChild {
  readonly socket: Socket;
  readonly codec: LinkCodec;
  /** The decoded messages received so far, oldest first. */
  readonly frames: { readonly type: string }[] = [];
  ending: SocketEnding | undefined;
  #received: Buffer = Buffer.alloc(0);
  #isOpen = false;
  #closeCode: number | undefined;
  #wake: () => void = () => undefined;

  private constructor(socket: Socket, codec: LinkCodec) {
    this.socket = socket;
    this.codec = codec;
    socket.on('error', () => undefined);
    socket.on('data', (chunk: Buffer) => this.#read(chunk));
    socket.on('end', () => socket.end());
    socket.on('close', () => {
      this.ending = this.#isOpen ? (this.#closeCode ?? 'cut') : 'refused';
      this.#wake();
    });
  }

  /** Resolves when the WebSocket handshake has succeeded or been refused. */
  static async open(port: number, codec: LinkCodec = 'json'): Promise<RawChild> {
    const child = new RawChild(connect({ host: '127.0.0.1', port }), codec);
    child.socket.write(handshake(codec === 'cbor' ? [`Sec-WebSocket-Protocol: ${CBOR_SUBPROTOCOL}`] : []));
    await child.#until(() => child.#isOpen || child.ending !== undefined, 'a handshake');
    return child;
  }

  /** Like `open`, but also sends a hello and waits for the welcome. */
  static async attached(port: number, id: string, codec: LinkCodec = 'json'): Promise<RawChild> {
    const child = await RawChild.open(port, codec);
    child.say('hello', helloOf(id));
    await child.next('welcome');
    return child;
  }

  write(bytes: Uint8Array): void {
    this.socket.write(bytes);
  }

  /** Sends one message: text on a JSON socket, bytes on a CBOR one. */
  send(data: string | Uint8Array): void {
    const bytes = typeof data === 'string' ? Buffer.from(data) : data;
    this.write(frame(this.codec === 'json' ? OPCODE.text : OPCODE.binary, bytes));
  }

  say(type: string, payload: FrameFields): void {
    this.send(frameOf(this.codec, type, payload));
  }

  /** Returns the first received message of this type, waiting for it if necessary. */
  async next(type: string): Promise<{ readonly type: string }> {
    const find = () => this.frames.find((frame) => frame.type === type);
    await this.#until(() => find() !== undefined || this.ending !== undefined, type);
    const found = find();
    if (found === undefined) throw new Error(`expected ${type}, but the socket closed: ${this.ending}`);
    return found;
  }

  async ended(): Promise<SocketEnding> {
    await this.#until(() => this.ending !== undefined, 'the socket to close');
    return this.ending ?? 'cut';
  }

  /** Stops reading from the socket. */
  stall(): void {
    this.socket.pause();
  }

  destroy(): void {
    this.socket.destroy();
  }

  #until(condition: () => boolean, what: string): Promise<void> {
    return new Promise((resolve, reject) => {
      const timer = setTimeout(() => reject(new Error(`timed out waiting for ${what}`)), PATIENCE_MS);
      this.#wake = () => {
        if (!condition()) return;
        clearTimeout(timer);
        resolve();
      };
      this.#wake();
    });
  }

  #read(chunk: Buffer): void {
    this.#received = this.#received.length === 0 ? chunk : Buffer.concat([this.#received, chunk]);
    if (!this.#isOpen) this.#readHead();
    if (this.#isOpen) for (let frame = this.#take(); frame !== undefined; frame = this.#take()) this.#heard(frame);
    this.#wake();
  }

  #readHead(): void {
    const end = this.#received.indexOf(END_OF_HEAD);
    if (end < 0) return;
    this.#isOpen = this.#received.toString('latin1', 0, 12) === 'HTTP/1.1 101';
    this.#received = this.#received.subarray(end + END_OF_HEAD.length);
  }

  #heard({ opcode, payload }: Received): void {
    if (opcode === OPCODE.close) {
      this.#closeCode = payload.length < 2 ? 1005 : payload.readUInt16BE(0);
      this.socket.end();
    }
    if (opcode !== OPCODE.text && opcode !== OPCODE.binary) return;
    const data = opcode === OPCODE.text ? payload.toString() : new Uint8Array(payload);
    const result = createFrameCodec(this.codec, OPEN).decode(data);
    if (result.ok) this.frames.push(result.frame);
  }

  #take(): Received | undefined {
    const bytes = this.#received;
    if (bytes.length < 2) return undefined;
    const short = bytes.readUInt8(1) & 0x7f;
    const headBytes = short === 127 ? 10 : short === 126 ? 4 : 2;
    if (bytes.length < headBytes) return undefined;
    const length = short === 127 ? Number(bytes.readBigUInt64BE(2)) : short === 126 ? bytes.readUInt16BE(2) : short;
    if (bytes.length < headBytes + length) return undefined;
    this.#received = bytes.subarray(headBytes + length);
    return { opcode: bytes.readUInt8(0) & 0x0f, payload: bytes.subarray(headBytes, headBytes + length) };
  }
}

/** Builds the payload of a repram-node hello. */
export function helloOf(id: string, parts: FrameFields = {}): FrameFields {
  return {
    node_id: id,
    enclave: 'default',
    address: '',
    http_port: 0,
    capabilities: { inbound: 'false' },
    x: { incarnation: 1, instance: `instance of ${id}`.replaceAll(' ', '-'), at: Date.now(), protocol: PROTOCOL },
    ...parts,
  };
}

/** Builds the payload of a write. */
export function writeOf(id: string, key: string): FrameFields {
  return { type: 'PUT', from: id, timestamp: 1, message_id: `${id}-${key}`, key, data: 'eA==', ttl: 300 };
}

export function frameOf(codec: LinkCodec, type: string, payload: FrameFields): string | Uint8Array {
  if (codec === 'json') return JSON.stringify({ type, payload });
  return encodeCbor({ t: type, p: encodeCbor(cborOf(payload)) });
}

type Cbor = Parameters<typeof encodeCbor>[0];

/** Converts strings to bytes, as the CBOR codec does. */
function cborOf(value: unknown): Cbor {
  if (typeof value === 'string') return Buffer.from(value);
  if (typeof value === 'number' || typeof value === 'boolean' || value instanceof Uint8Array) return value;
  if (Array.isArray(value)) return value.map(cborOf);
  return Object.fromEntries(Object.entries(value ?? {}).map(([name, each]) => [name, cborOf(each)]));
}
