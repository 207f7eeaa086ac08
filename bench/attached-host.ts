import { connect, type Socket } from 'node:net';
import { concurrently } from '../scripts/lib/concurrently.js';
import { frame, handshake, OPCODE } from '../scripts/lib/raw-websocket.js';
import { createFrameCodec } from '../src/tree/messages/codecs.js';
import { CBOR_SUBPROTOCOL, PING_PERIOD_MS } from '../src/tree/ports.js';
import { PROTOCOL } from '../src/wire/protocol.js';

// Attaches many read-only children to one node. Prints `attached` once all are accepted, and then the number of writes
// that have reached every child. Frames shorter than MIN_BYTES don't count as writes.
//
// Usage: node attached-host.js PORT COUNT MIN_BYTES

const [port = 0, count = 0, minBytes = 0] = process.argv.slice(2).map(Number);

/**
 * How many children connect at once. Must stay within the substrate's limit of 256 connections that haven't sent a
 * hello.
 */
const AT_A_TIME = 64;

const codec = createFrameCodec('cbor', { areGiven: false, sign: () => undefined, verify: () => 'ok' });
const SIGN_OF_LIFE = frame(OPCODE.pong, '');

/** `having[n]` is the number of children that have received n writes. */
const having: number[] = [];

/** Records that one more child has received this many writes. */
function counted(writes: number): void {
  having[writes] = (having[writes] ?? 0) + 1;
  if (having[writes] === count) process.stdout.write(`${writes}\n`);
}

/** Counts frames by parsing only their headers (RFC 6455 section 5.2). */
class Child {
  #head: number[] = [];
  /** Payload bytes still to come. */
  #left = 0;
  #writes = 0;

  read(chunk: Buffer): void {
    for (let at = 0; at < chunk.length; ) {
      const skipped = Math.min(this.#left, chunk.length - at);
      this.#left -= skipped;
      at += skipped;
      if (at < chunk.length) this.#readHead(chunk.readUInt8(at++));
    }
  }

  #readHead(byte: number): void {
    const head = this.#head;
    head.push(byte);
    const short = head[1];
    if (short === undefined) return;
    const lengthBytes = short === 127 ? 8 : short === 126 ? 2 : 0;
    if (head.length < 2 + lengthBytes) return;
    this.#left = lengthBytes === 0 ? short : head.slice(2).reduce((length, next) => length * 256 + next, 0);
    this.#head = [];
    if (this.#left >= minBytes) counted(++this.#writes);
  }
}

function attach(index: number): Promise<void> {
  const socket = connect({ host: '127.0.0.1', port, noDelay: true });
  socket.write(handshake([`Sec-WebSocket-Protocol: ${CBOR_SUBPROTOCOL}`]));
  socket.on('close', () => {
    process.stderr.write(`child ${index} was disconnected\n`);
    process.exit(1);
  });
  return new Promise((resolve, reject) => {
    socket.on('error', reject);
    // The first chunk contains only the handshake response, because the node then waits for the hello.
    socket.once('data', () => {
      socket.write(frame(OPCODE.binary, hello(index)));
      socket.once('data', resolve);
      const child = new Child();
      socket.on('data', (chunk) => child.read(chunk));
      keepAlive(socket);
    });
  });
}

function hello(index: number): Uint8Array {
  const nodeId = `attached-${index}`;
  const extension = { incarnation: 1, instance: nodeId, sentMs: Date.now(), protocol: PROTOCOL };
  const data = codec.encode({
    type: 'hello',
    nodeId,
    enclave: process.env['REPRAM_ENCLAVE'] ?? 'default',
    address: '',
    httpPort: 0,
    inbound: false,
    extension,
  });
  return Buffer.from(data);
}

function keepAlive(socket: Socket): void {
  setInterval(() => socket.write(SIGN_OF_LIFE), PING_PERIOD_MS);
}

await concurrently(count, AT_A_TIME, attach);
process.stdout.write('attached\n');
