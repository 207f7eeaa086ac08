import type { IncomingMessage } from 'node:http';
import { type WebSocket, WebSocketServer } from 'ws';
import { eventually } from '../../lib/node-process.js';
import { type Dialect, SOPHOLETH } from '../wire/dialect.js';
import type { FrameForm, WireFrame } from '../wire/frame.js';
import type { WireMessage, WireNodeInfo } from '../wire/message.js';
import { FrameSocket, SOCKET_OPTIONS, TREE_PATH } from './frame-socket.js';
import { type AddressBook, Inbox, isPutOf, Recorder } from './recorder.js';

export interface ParentOptions {
  readonly id: string;
  readonly enclave: string;
  readonly dialect: Dialect;
  readonly book: AddressBook;
  readonly form: FrameForm;
  readonly secret?: string;
  /** The subprotocol to select if the child offers it. */
  readonly selects?: string;
  /** Defaults to any free port. */
  readonly port?: number;
  /** Makes a Sopholeth node that is a peer, but accepts no children. */
  readonly isTransient?: boolean;
}

/** How the recorder behaves as a parent. Checks can change this at any time. */
interface ParentConduct {
  /** The response to a hello. */
  answer: 'welcome' | 'goodbye' | 'nothing';
  /** The alternative parents to list in a goodbye. */
  alternatives: readonly WireNodeInfo[];
  /** Returns the ids of the nodes that should acknowledge a PUT frame. */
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

/**
 * A fake substrate that accepts the node under test as a child and records the frames it sends. Like the real nodes, a
 * REPRAM parent takes a child's writes from its socket. A Sopholeth parent drops those frames, and uses HTTP.
 */
export class ParentRecorder {
  /** Serves the HTTP requests. */
  readonly peer: Recorder;
  /** The writes that this parent has stored. */
  readonly writes = new Inbox<WireMessage>();
  readonly conduct: ParentConduct;
  /**
   * The node's connections, in the order they were opened. The list stays small, because a recorder lasts for only one
   * check.
   */
  readonly visits: Visit[] = [];
  /** How often a node has asked for a socket, also in vain. */
  dials = 0;
  readonly #options: ParentOptions;
  readonly #sockets: WebSocketServer;

  private constructor(options: ParentOptions, peer: Recorder) {
    const { id, dialect, selects, isTransient } = options;
    this.#options = options;
    this.peer = peer;
    this.conduct = { answer: 'welcome', alternatives: [], acknowledges: () => [id] };
    this.#sockets = new WebSocketServer({
      ...SOCKET_OPTIONS,
      noServer: true,
      handleProtocols: (offered) => (selects !== undefined && offered.has(selects) ? selects : false),
    });
    peer.conduct.acknowledges = dialect === SOPHOLETH;
    peer.conduct.onMessage = (message) => {
      if (dialect === SOPHOLETH && message.type === 'PUT') this.writes.add(message);
    };
    peer.onUpgrade((request, socket, head) => {
      socket.on('error', () => undefined);
      const isTree = request.url?.split('?')[0] === TREE_PATH;
      if (isTree) this.dials += 1;
      if (!isTree || isTransient)
        socket.end('HTTP/1.1 404 Not Found\r\nContent-Length: 0\r\n\r\n', () => socket.destroy());
      else this.#sockets.handleUpgrade(request, socket, head, (ws) => this.#visited(ws, request));
    });
  }

  static async open(options: ParentOptions): Promise<ParentRecorder> {
    return new ParentRecorder(options, await Recorder.open({ ...options, address: ADDRESS }));
  }

  get info(): WireNodeInfo {
    return this.peer.info;
  }

  get id(): string {
    return this.info.id;
  }

  get endpoint(): string {
    return `${ADDRESS}:${this.info.http_port}`;
  }

  holds(key: string): boolean {
    return this.writes.since(0, isPutOf(key)).length > 0;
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
    return this.peer.message(type, fields);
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
    await this.peer.close();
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
    if (type !== 'put' || message === undefined || this.#options.dialect === SOPHOLETH) return;
    this.writes.add(message);
    const { message_id, key = '' } = message;
    for (const from of this.conduct.acknowledges(message)) {
      socket.send('ack', this.message('ACK', { message_id, from, to: message.from, key }));
    }
  }

  #answerHello(socket: FrameSocket): void {
    const { answer } = this.conduct;
    if (answer === 'goodbye') {
      this.goodbye(socket, 'at capacity');
      setTimeout(() => socket.close(1000), REFUSAL_LINGER_MS).unref();
    }
    if (answer !== 'welcome') return;
    const members = [...this.peer.conduct.others, this.info];
    const topology = members.map((info) => this.message('SYNC', { message_id: '', node_info: info }));
    socket.send('welcome', { topology, your_position: { depth: 1, parent_id: this.id } });
  }
}
