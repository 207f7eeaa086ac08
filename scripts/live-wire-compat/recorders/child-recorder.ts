import { once } from 'node:events';
import { createServer, type IncomingMessage, type Server, type ServerResponse } from 'node:http';
import type { AddressInfo, Socket } from 'node:net';
import { WebSocket, WebSocketServer } from 'ws';
import { eventually } from '../../lib/node-process.js';
import { CBOR_SUBPROTOCOL, decodeFrame, encodeFrame, type FrameForm, type WireFrame } from '../wire/frame.js';
import { type JsonObject, newMessage, type WireMessage, type WireNodeInfo } from '../wire/message.js';
import { Inbox } from './recorder.js';

/** The WebSocket path at which children attach. */
export const TREE_PATH = '/v1/ws';

const SOCKET_OPTIONS = { perMessageDeflate: false, maxPayload: 64 * 1024 * 1024 } as const;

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
class FrameSocket {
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

interface ChildOptions {
  readonly url: URL;
  readonly id: string;
  readonly enclave: string;
  readonly form: FrameForm;
  readonly secret?: string;
}

const HANDSHAKE_MS = 5000;

/** A fake transient that attaches to the node under test and sends frames on behalf of a check. */
export class ChildRecorder {
  readonly socket: FrameSocket;
  readonly id: string;
  readonly enclave: string;

  private constructor(options: ChildOptions, socket: FrameSocket) {
    this.id = options.id;
    this.enclave = options.enclave;
    this.socket = socket;
  }

  /** Opens a socket without sending anything. Rejects if the node refuses the upgrade. */
  static async dial(options: ChildOptions): Promise<ChildRecorder> {
    const { url, form, secret } = options;
    const protocols = form === 'cbor' ? [CBOR_SUBPROTOCOL] : [];
    const ws = new WebSocket(`ws://${url.host}${TREE_PATH}`, protocols, {
      ...SOCKET_OPTIONS,
      handshakeTimeout: HANDSHAKE_MS,
    });
    const socket = new FrameSocket(ws, { form, ...(secret === undefined ? {} : { secret }) });
    await new Promise<void>((resolve, reject) => {
      ws.once('open', resolve);
      ws.once('error', (error) => reject(new Error(`WebSocket at ${url.host}${TREE_PATH}: ${error.message}`)));
    });
    return new ChildRecorder(options, socket);
  }

  /** Sends a hello with its fields in the same order as in recorded traffic. `fields` overrides the defaults. */
  hello(fields: JsonObject = {}): void {
    const { id: node_id, enclave } = this;
    const capabilities = { inbound: 'false' };
    this.socket.send('hello', { node_id, enclave, address: '192.0.2.1', http_port: 1, capabilities, ...fields });
  }

  /** Sends a hello and returns the welcome. Rejects as soon as the socket closes without one. */
  async attach(timeoutMs: number, fields: JsonObject = {}): Promise<WireFrame> {
    this.hello(fields);
    const what = `the welcome for ${this.id}`;
    const refused = this.socket.ended.then(({ code }) => {
      throw new Error(`${what}: closed with ${code}`);
    });
    const welcome = this.socket.frames.waitFor(what, 0, timeoutMs, ({ type }) => type === 'welcome');
    // Prevent an unhandled rejection from the promise that loses the race.
    welcome.catch(() => undefined);
    refused.catch(() => undefined);
    return Promise.race([welcome, refused]);
  }

  message(type: string, fields?: Partial<WireMessage>): WireMessage {
    return newMessage(type, this.id, fields);
  }

  /** Sends a write to the parent and returns its message id. */
  put(key: string, value: string, ttl = 600): string {
    const message = this.message('PUT', { key, data: Buffer.from(value).toString('base64'), ttl });
    this.socket.send('put', message);
    return message.message_id;
  }

  /** Leaves gracefully, as a real child would. */
  leave(): void {
    this.socket.send('goodbye', { reason: 'leaving', alternative_parents: [] });
    this.socket.close(1000);
  }
}

export interface ParentOptions {
  readonly id: string;
  readonly enclave: string;
  readonly form: FrameForm;
  readonly secret?: string;
  /** The subprotocol to select if the child offers it. */
  readonly selects?: string;
}

/** How the recorder behaves as a parent. Checks can change this at any time. */
interface ParentConduct {
  /** The response to a hello. */
  answer: 'welcome' | 'goodbye' | 'nothing';
  /** The alternative parents to list in a goodbye. */
  alternatives: readonly WireNodeInfo[];
  /** The other members to list in a welcome. */
  others: readonly WireNodeInfo[];
  /** Returns the ids of the nodes that should acknowledge a write. */
  acknowledges: (message: WireMessage) => readonly string[];
}

/** One connection from the node under test. */
export interface Visit {
  readonly socket: FrameSocket;
  /** The subprotocols that the node offered. */
  readonly offered: readonly string[];
  readonly atMs: number;
}

const ADDRESS = '127.0.0.1';
const REFUSAL_LINGER_MS = 500;

/** A fake substrate that accepts the node under test as a child and records the frames it sends. */
export class ParentRecorder {
  readonly info: WireNodeInfo;
  readonly conduct: ParentConduct;
  /**
   * The node's connections, in the order they were opened. The list stays small, because a recorder lasts for only one
   * check.
   */
  readonly visits: Visit[] = [];
  readonly #options: ParentOptions;
  readonly #server: Server;
  readonly #sockets: WebSocketServer;

  private constructor(options: ParentOptions, server: Server, port: number) {
    const { id, enclave, selects } = options;
    this.#options = options;
    this.#server = server;
    this.info = { id, address: ADDRESS, port, http_port: port, enclave };
    this.conduct = { answer: 'welcome', alternatives: [], others: [], acknowledges: () => [id] };
    this.#sockets = new WebSocketServer({
      ...SOCKET_OPTIONS,
      noServer: true,
      handleProtocols: (offered) => (selects !== undefined && offered.has(selects) ? selects : false),
    });
    server.on('request', (request: IncomingMessage, response: ServerResponse) => this.#serve(request, response));
    server.on('upgrade', (request: IncomingMessage, socket: Socket, head: Buffer) => {
      socket.on('error', () => undefined);
      if (request.url?.split('?')[0] !== TREE_PATH) socket.destroy();
      else this.#sockets.handleUpgrade(request, socket, head, (ws) => this.#visited(ws, request));
    });
  }

  /** Listens on `port`, or on any free port by default. */
  static async open(options: ParentOptions, port = 0): Promise<ParentRecorder> {
    const server = createServer();
    await once(server.listen(port, ADDRESS), 'listening');
    return new ParentRecorder(options, server, (server.address() as AddressInfo).port);
  }

  get id(): string {
    return this.info.id;
  }

  get endpoint(): string {
    return `${ADDRESS}:${this.info.http_port}`;
  }

  /** Waits for the connection with this zero-based index and for its hello. */
  async visit(number: number, timeoutMs: number): Promise<Visit & { readonly hello: WireFrame }> {
    const what = `connection ${number + 1} to ${this.id}`;
    await eventually(() => this.visits[number], what, timeoutMs, 5);
    const value = this.visits[number] as Visit;
    const hello = await value.socket.frames.waitFor(`a frame on ${what}`, 0, timeoutMs, () => true);
    if (hello.type !== 'hello')
      throw new Error(`the first frame on ${what} is ${JSON.stringify(hello.type)}, not a hello`);
    return { ...value, hello };
  }

  message(type: string, fields?: Partial<WireMessage>): WireMessage {
    return newMessage(type, this.id, fields);
  }

  goodbye(socket: FrameSocket, reason: string): void {
    const alternatives = this.conduct.alternatives.map(({ id, address, http_port, enclave }) => {
      return { id, address, http_port, enclave };
    });
    socket.send('goodbye', { reason, alternative_parents: alternatives });
  }

  /** Drops all connections and stops listening. */
  async close(): Promise<void> {
    for (const { socket } of this.visits) socket.terminate();
    this.#server.closeAllConnections();
    await new Promise<void>((resolve) => this.#server.close(() => resolve()));
  }

  #visited(ws: WebSocket, request: IncomingMessage): void {
    const { secret } = this.#options;
    // Send CBOR only if it was negotiated, because upstream nodes crash on it.
    const form = this.#options.form === 'cbor' && ws.protocol === '' ? 'typescript' : this.#options.form;
    const socket: FrameSocket = new FrameSocket(ws, {
      form,
      ...(secret === undefined ? {} : { secret }),
      onFrame: (frame) => this.#react(socket, frame),
    });
    const offered = (request.headers['sec-websocket-protocol'] ?? '').split(/, */).filter((name) => name !== '');
    this.visits.push({ socket, offered, atMs: performance.now() });
  }

  #react(socket: FrameSocket, { type, message }: WireFrame): void {
    if (type === 'hello') this.#answerHello(socket);
    if (type !== 'put' || message === undefined) return;
    const { message_id, key = '' } = message;
    for (const from of this.conduct.acknowledges(message)) {
      socket.send('ack', this.message('ACK', { message_id, from, to: message.from, key }));
    }
  }

  #answerHello(socket: FrameSocket): void {
    const { answer, others } = this.conduct;
    if (answer === 'goodbye') {
      this.goodbye(socket, 'at capacity');
      setTimeout(() => socket.close(1000), REFUSAL_LINGER_MS).unref();
    }
    if (answer !== 'welcome') return;
    const topology = [...others, this.info].map((info) => this.message('SYNC', { message_id: '', node_info: info }));
    socket.send('welcome', { topology, your_position: { depth: 1, parent_id: this.id } });
  }

  /** Answers the HTTP requests that a node may send before it attaches, such as health checks and bootstrap. */
  #serve(request: IncomingMessage, response: ServerResponse): void {
    request.resume();
    const { id, enclave } = this.info;
    const bodies: Readonly<Record<string, unknown>> = {
      '/v1/health': { status: 'healthy', node_id: id, network: 'private', enclave },
      '/v1/bootstrap': { success: true, peers: [...this.conduct.others, this.info] },
      '/v1/gossip/message': { success: true },
    };
    const body = bodies[request.url ?? ''];
    response.writeHead(body === undefined ? 404 : 200, { 'Content-Type': 'application/json' });
    response.end(JSON.stringify(body ?? {}));
  }
}
