import { WebSocket } from 'ws';
import { CBOR_SUBPROTOCOL, type FrameForm, type WireFrame } from '../wire/frame.js';
import { type JsonObject, newMessage, type WireMessage } from '../wire/message.js';
import { FrameSocket, SOCKET_OPTIONS, TREE_PATH } from './frame-socket.js';
import { Inbox, isPutOf, putOf, type Recorder } from './recorder.js';

interface ChildOptions {
  readonly url: URL;
  readonly id: string;
  readonly enclave: string;
  readonly form: FrameForm;
  readonly secret?: string;
  /** The peer as which a Sopholeth transient has joined. It sends the child's writes, and receives messages for it. */
  readonly peer?: Recorder;
}

const HANDSHAKE_MS = 5000;

/** A fake transient that attaches to the node under test and sends frames on behalf of a check. */
export class ChildRecorder {
  readonly socket: FrameSocket;
  /** The messages that have reached the child, in frames or as a peer. */
  readonly inbox = new Inbox<WireMessage>();
  readonly id: string;
  readonly enclave: string;
  readonly #parent: URL;
  readonly #peer: Recorder | undefined;

  private constructor({ url, id, enclave, form, secret, peer }: ChildOptions, ws: WebSocket) {
    this.id = id;
    this.enclave = enclave;
    this.#parent = url;
    this.#peer = peer;
    this.socket = new FrameSocket(ws, {
      form,
      ...(secret === undefined ? {} : { secret }),
      onFrame: ({ message }) => message && this.inbox.add(message),
    });
    if (peer !== undefined) peer.conduct.onMessage = (message) => this.inbox.add(message);
  }

  /** Opens a socket without sending anything. Rejects if the node refuses the upgrade. */
  static async dial(options: ChildOptions): Promise<ChildRecorder> {
    const { url, form } = options;
    const protocols = form === 'cbor' ? [CBOR_SUBPROTOCOL] : [];
    const ws = new WebSocket(`ws://${url.host}${TREE_PATH}`, protocols, {
      ...SOCKET_OPTIONS,
      handshakeTimeout: HANDSHAKE_MS,
    });
    const child = new ChildRecorder(options, ws);
    await new Promise<void>((resolve, reject) => {
      ws.once('open', resolve);
      ws.once('error', (error) => reject(new Error(`WebSocket at ${url.host}${TREE_PATH}: ${error.message}`)));
    });
    return child;
  }

  /** Sends a hello with its fields in the same order as in recorded traffic. `fields` overrides the defaults. */
  hello(fields: JsonObject = {}): void {
    const { id: node_id, enclave } = this;
    const capabilities = { inbound: 'false' };
    const { address, http_port } = this.#peer?.info ?? { address: '192.0.2.1', http_port: 1 };
    this.socket.send('hello', { node_id, enclave, address, http_port, capabilities, ...fields });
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
    return this.#peer?.message(type, fields) ?? newMessage(type, this.id, fields);
  }

  /** Sends a write to the parent and returns its message id. A child that is a peer too sends it over HTTP. */
  put(key: string, value: string, ttl = 600): string {
    const message = this.message('PUT', { key, data: Buffer.from(value).toString('base64'), ttl });
    if (this.#peer === undefined) this.socket.send('put', message);
    // A check sees a failure as a missing ACK.
    else this.#peer.deliver(this.#parent, message).catch(() => undefined);
    return message.message_id;
  }

  /** Returns the first ACK for a write, or the first ACK by the node `from`. */
  untilAcked(messageId: string, timeoutMs: number, from?: string): Promise<WireMessage> {
    return this.inbox.waitFor(`the ACK for ${this.id}`, 0, timeoutMs, (message) => {
      return message.type === 'ACK' && message.message_id === messageId && message.from === (from ?? message.from);
    });
  }

  untilPut(key: string, timeoutMs: number): Promise<WireMessage> {
    return this.inbox.waitFor(`the PUT of ${key} at ${this.id}`, 0, timeoutMs, isPutOf(key));
  }

  /** A child that is a peer too may get a write once by each route, and ignores the second copy. */
  copiesOf(key: string): number {
    const frames = this.socket.frames.since(0, putOf(key));
    const requests = this.#peer?.processed.since(0, isPutOf(key)) ?? [];
    return Math.max(frames.length, requests.length);
  }

  /** Leaves gracefully, as a real child would. */
  leave(): void {
    this.socket.send('goodbye', { reason: 'leaving', alternative_parents: [] });
    this.socket.close(1000);
  }
}
