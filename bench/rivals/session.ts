import { randomBytes } from 'node:crypto';
import { connect, type Socket } from 'node:net';
import { LINE_END, LOOPBACK, type RawClient } from '../../scripts/lib/raw-connection.js';
import { type Kind, kindOf, OWN_WORD } from '../../scripts/live-wire-compat/cluster/nodes.js';
import {
  ANSWER,
  CALL,
  IF_ABSENT,
  MAX_BATCH_BYTES,
  OPERATIONS,
  SESSION_PATH,
} from '../../src/contract/session-format.js';
import { VALUE } from '../load.js';
import { withNode, withNodes } from '../nodes.js';
import { type BenchOperation, http, type Protocol, smallHttpWrite } from './raw-client.js';
import { bound, SERVERS, type System } from './system.js';

const HEAD_END = LINE_END + LINE_END;

/** The body of a create call: the condition, then the value. */
const NEW_VALUE = Buffer.concat([Buffer.from(`${IF_ABSENT}\n`), VALUE]);

const protocol: Protocol = {
  open: (port, count) => new SharedSession(port).clients(count),
  PUT: {
    request: (key, id) => masked(id, OPERATIONS.PUT, key, VALUE),
    judge: answeredWith(201),
  },
  GET: { request: (key, id) => masked(id, OPERATIONS.GET, key), judge: answeredWith(200) },
  CREATE: {
    request: (key, id) => masked(id, OPERATIONS.CHANGE, key, NEW_VALUE),
    judge: answeredWith(201),
    judgeRefusal: answeredWith(412),
    statusIn: (answer) => String(answer.readUInt16LE(ANSWER.status)),
  },
};

/** Nodes of one implementation, over HTTP. By default there are three, and a write returns 201 once two have it. */
export function systemOf(kind: Kind, count: number = SERVERS): System {
  const boundKind = (): Kind => ({ ...kind, template: bound([kind.template]).join(' ') });
  return {
    ...kind,
    id: kind.label,
    protocol: http,
    loads: ['put', 'overwrite', 'get', 'crowd', 'create'],
    standalone: {
      smallWrite: smallHttpWrite,
      withServer: (use) => withNode(boundKind(), ({ pid, port }) => use(pid, port)),
    },
    withServers: (use) =>
      withNodes(boundKind(), count, (nodes) => {
        const ports = nodes.map(({ port }) => port);
        return use({ processes: nodes, port: ports[0] ?? 0, ports });
      }),
  };
}

export const ours: System = systemOf(kindOf(OWN_WORD));

/**
 * Like `ours`, but all calls share one WebSocket. It has as many calls in flight as the other systems have connections.
 */
export const session: System = {
  ...ours,
  id: 'session',
  label: `${ours.label}, one session`,
  protocol,
  loads: ['put', 'overwrite', 'get', 'create'],
};

function answeredWith(status: number): BenchOperation['judge'] {
  return (answer) => answer.readUInt16LE(ANSWER.status) === status;
}

/** All four mask bytes are equal, so a call can be masked before its offset in the message is known. */
const MASK = 0x5a;

/**
 * Encodes a call and masks it, as RFC 6455 section 5.3 requires of clients. Unlike a real client, it always uses the
 * same mask.
 */
function masked(id: number, operation: number, key: string, body: Uint8Array = NOTHING): Uint8Array {
  const head = Buffer.alloc(CALL.headBytes);
  head.writeUInt32LE(id, CALL.id);
  head.writeUInt8(operation, CALL.operation);
  head.writeUInt16LE(Buffer.byteLength(key), CALL.keyBytes);
  head.writeUInt32LE(body.length, CALL.bodyBytes);
  const bytes = Buffer.concat([head, Buffer.from(key), body]);
  // A plain loop, because `map` is nine times slower and would take 7 µs of CPU away from the servers.
  for (let at = 0; at < bytes.length; at++) bytes[at] = (bytes[at] ?? 0) ^ MASK;
  return bytes;
}

const HEAD_BYTES = 14;
/** The buffer size. It exceeds the batch limit, because the last call in a batch may go over that limit. */
const SPACE_BYTES = 2 * MAX_BATCH_BYTES;
const NOTHING = Buffer.alloc(0);

interface PendingSessionCall {
  readonly judge: BenchOperation['judge'];
  readonly resolve: (isGood: boolean) => void;
  readonly reject: (error: Error) => void;
}

/**
 * One connection shared by many clients, each with one call in flight. Calls made in the same event loop turn go out as
 * one message, or as several if they exceed the batch size.
 */
class SharedSession {
  readonly #socket: Socket;
  /** The calls that are waiting for a response, keyed by client index. */
  readonly #asked = new Map<number, PendingSessionCall>();
  /** Reused buffers for outgoing and incoming messages. Garbage collection would take a core from the servers. */
  #space = Buffer.allocUnsafeSlow(SPACE_BYTES);
  readonly #input = Buffer.allocUnsafeSlow(SPACE_BYTES);
  #isOpen = false;
  #requests: Uint8Array[] = [];
  #requestBytes = 0;
  #held: Buffer = NOTHING;

  constructor(port: number) {
    const callback = (size: number): boolean => {
      const chunk = this.#input.subarray(0, size);
      this.#receive(this.#held.length === 0 ? chunk : Buffer.concat([this.#held, chunk]));
      return true;
    };
    this.#socket = connect({ host: LOOPBACK, port, noDelay: true, onread: { buffer: this.#input, callback } });
    const fail = (error: Error): void => {
      for (const { reject } of this.#asked.values()) reject(error);
    };
    this.#socket.on('error', fail).on('close', () => fail(new Error(`port ${port} closed the session`)));
    const upgrade = ['Connection: Upgrade', 'Upgrade: websocket', 'Sec-WebSocket-Version: 13'];
    const key = `Sec-WebSocket-Key: ${randomBytes(16).toString('base64')}`;
    this.#socket.write([`GET ${SESSION_PATH} HTTP/1.1`, `Host: ${LOOPBACK}`, ...upgrade, key, '', ''].join(LINE_END));
  }

  clients(count: number): readonly RawClient[] {
    return Array.from({ length: count }, (_, id) => ({
      ask: (request, judge) => this.#ask(id, request, judge),
      close: () => {
        this.#asked.clear();
        this.#socket.destroy();
      },
    }));
  }

  #ask(id: number, request: Uint8Array, judge: BenchOperation['judge']): Promise<boolean> {
    return new Promise((resolve, reject) => {
      this.#asked.set(id, { judge, resolve, reject });
      this.#requests.push(request);
      this.#requestBytes += request.length;
      if (this.#requestBytes >= MAX_BATCH_BYTES) this.#flush();
      if (this.#requests.length === 1) setImmediate(() => this.#flush());
    });
  }

  #flush(): void {
    if (!this.#isOpen || this.#requests.length === 0) return;
    this.#socket.write(this.#message());
    // The socket still references the buffer after a partial write, so allocate a new one.
    if (this.#socket.writableLength > 0) this.#space = Buffer.allocUnsafeSlow(SPACE_BYTES);
    this.#requests = [];
    this.#requestBytes = 0;
  }

  /** Batches the pending calls into one message, as the library's client does. */
  #message(): Buffer {
    this.#space.fill(MASK, 0, HEAD_BYTES);
    this.#space.writeUInt16BE(0x82ff, 0);
    this.#space.writeBigUInt64BE(BigInt(this.#requestBytes), 2);
    let at = HEAD_BYTES;
    for (const call of this.#requests) {
      this.#space.set(call, at);
      at += call.length;
    }
    return this.#space.subarray(0, at);
  }

  #receive(bytes: Buffer): void {
    let at = 0;
    if (!this.#isOpen) {
      at = bytes.indexOf(HEAD_END) + HEAD_END.length;
      this.#isOpen = at >= HEAD_END.length && bytes.includes(' 101 ');
      if (!this.#isOpen) at = 0;
      this.#flush();
    }
    for (
      let end = this.#isOpen ? endOfMessage(bytes, at) : undefined;
      end !== undefined;
      end = endOfMessage(bytes, at)
    ) {
      this.#take(bytes.subarray(startOfPayload(bytes, at), end));
      at = end;
    }
    this.#held = at === bytes.length ? NOTHING : Buffer.from(bytes.subarray(at));
  }

  #take(answers: Buffer): void {
    for (let at = 0; at < answers.length; ) {
      const answer = answers.subarray(at);
      const asked = this.#asked.get(answer.readUInt32LE(ANSWER.id));
      asked?.resolve(asked.judge(answer) === true);
      at += ANSWER.headBytes + answer.readUInt16LE(ANSWER.tagBytes) + answer.readUInt32LE(ANSWER.bodyBytes);
    }
  }
}

function startOfPayload(bytes: Buffer, at: number): number {
  const length = bytes[at + 1] as number;
  return at + (length < 126 ? 2 : length === 126 ? 4 : 10);
}

/**
 * Returns `undefined` if the message is incomplete. Servers don't mask, and repram-node sends each message as one
 * frame.
 */
function endOfMessage(bytes: Buffer, at: number): number | undefined {
  if (bytes.length < at + 2 || bytes.length < startOfPayload(bytes, at)) return undefined;
  const start = startOfPayload(bytes, at);
  const short = bytes[at + 1] as number;
  const end = start + (short < 126 ? short : short === 126 ? bytes.readUInt16BE(at + 2) : bytes.readUInt32BE(at + 6));
  return bytes.length < end ? undefined : end;
}
