import { once } from 'node:events';
import { createServer, type IncomingMessage, type Server, type ServerResponse, STATUS_CODES } from 'node:http';
import type { AddressInfo, Socket } from 'node:net';
import { patientExchange, type TimedAnswer } from '../http.js';
import { type Dialect, REPRAM, SOPHOLETH } from '../wire/dialect.js';
import type { WireFrame } from '../wire/frame.js';
import {
  isSignedBy,
  type JsonObject,
  messageFrom,
  newMessage,
  parseNodeInfo,
  parseObject,
  signatureHeaders,
  type WireMessage,
  type WireNodeInfo,
} from '../wire/message.js';
import { type Refusal, SopholethRules } from './sopholeth-rules.js';

interface EntryWaiter<Entry> {
  readonly matches: (entry: Entry) => boolean;
  readonly resolve: (entry: Entry) => void;
}

const MAX_KEPT = 50_000;

/** Records what one recorder or socket receives, in order. Only the first 50,000 entries are stored. */
export class Inbox<Entry> {
  readonly #entries: Entry[] = [];
  /** The set stays small, because only one or two checks wait at a time. */
  readonly #waiters = new Set<EntryWaiter<Entry>>();

  add(entry: Entry): void {
    if (this.#entries.length < MAX_KEPT) this.#entries.push(entry);
    for (const waiter of this.#waiters) {
      if (waiter.matches(entry)) waiter.resolve(entry);
    }
  }

  /** Returns the current position, for use with `since` and `waitFor`. */
  mark(): number {
    return this.#entries.length;
  }

  since(mark: number, matches: (entry: Entry) => boolean = () => true): readonly Entry[] {
    return this.#entries.slice(mark).filter(matches);
  }

  /** Returns the first match at or after `mark`, waiting for one if necessary. */
  async waitFor(what: string, mark: number, timeoutMs: number, matches: (entry: Entry) => boolean): Promise<Entry> {
    const [already] = this.since(mark, matches);
    if (already !== undefined) return already;
    return new Promise((resolve, reject) => {
      const waiter: EntryWaiter<Entry> = {
        matches,
        resolve: (entry) => {
          clearTimeout(timer);
          this.#waiters.delete(waiter);
          resolve(entry);
        },
      };
      const timer = setTimeout(() => {
        this.#waiters.delete(waiter);
        reject(new Error(`timed out after ${timeoutMs} ms waiting for ${what}`));
      }, timeoutMs);
      this.#waiters.add(waiter);
    });
  }
}

/** Matches frames whose message has this id. */
export function under(messageId: string, type?: string): (frame: WireFrame) => boolean {
  return (frame) => frame.message?.message_id === messageId && (type === undefined || frame.type === type);
}

/** Matches PUT frames for this key. */
export function putOf(key: string): (frame: WireFrame) => boolean {
  return ({ type, message }) => type === 'put' && message?.key === key;
}

export function isPutOf(key: string): (message: WireMessage) => boolean {
  return (message) => message.type === 'PUT' && message.key === key;
}

/** How the recorder behaves as a peer. Checks can change this at any time. */
interface Conduct {
  /** If false, POST requests get no response and their connections stay open. */
  answers: boolean;
  /** Whether a PUT is answered with an ACK. */
  acknowledges: boolean;
  /** Whether a PING is answered with a PONG. */
  pongs: boolean;
  /** A PING is accepted at once, but its PONG waits for this promise. */
  beforePong: Promise<void>;
  /** The other members to list for a joiner or a child. */
  others: readonly WireNodeInfo[];
  /** The HTTP status to return for a valid message. The message is processed only if this is 200. */
  status(message: WireMessage): number;
  /** Called for each message that is processed. */
  onMessage(message: WireMessage): void;
}

const MAX_ENTRIES = 10_000;

/** Maps node ids to the addresses they advertised. Learns at most 10,000 entries. */
export class AddressBook {
  readonly #urls = new Map<string, URL>();
  readonly #given = new Set<string>();

  /** Stores a node's advertised address, unless an address was already set with `give`. */
  learn(info: WireNodeInfo): void {
    if (this.#given.has(info.id)) return;
    const host = info.address.includes(':') ? `[${info.address}]` : info.address;
    const url = info.http_origin ?? `http://${host}:${info.http_port}`;
    if (this.#urls.size < MAX_ENTRIES && URL.canParse(url)) this.#urls.set(info.id, new URL(url));
  }

  give(id: string, url: URL): void {
    this.#given.add(id);
    this.#urls.set(id, url);
  }

  learnFromBootstrap(answer: JsonObject | undefined): void {
    const peers = answer?.['peers'];
    if (!Array.isArray(peers)) return;
    for (const peer of peers) {
      const info = parseNodeInfo(peer);
      if (info !== undefined) this.learn(info);
    }
  }

  find(id: string): URL | undefined {
    return this.#urls.get(id);
  }
}

interface RecorderOptions {
  readonly id: string;
  readonly enclave: string;
  /** The address to advertise. */
  readonly address: string;
  readonly secret?: string;
  /** Defaults to REPRAM. */
  readonly dialect?: Dialect;
  /** Defaults to any free port. */
  readonly port?: number;
  /** Recorders that share a book all know a node that has joined one of them. */
  readonly book?: AddressBook;
  /** Sopholeth's transients are peers too, and say that they accept no children. */
  readonly isTransient?: boolean;
}

const MAX_BODY_BYTES = 32 * 1024 * 1024;

/** One request that reached a recorder. */
export interface Received {
  readonly path: string;
  readonly raw: string;
  readonly message?: WireMessage;
  /** Whether the request's signature is valid. Undefined if the recorder has no secret. */
  readonly signatureValid?: boolean;
  /** Set if a real node of the recorder's dialect would refuse the request, whatever its state. */
  readonly refusal?: Refusal;
}

/**
 * A fake peer. It records the requests that nodes send, and refuses what a real node of its dialect would refuse.
 * Otherwise it responds according to `conduct`. It also sends messages on behalf of a check.
 */
export class Recorder {
  /** Every message that has arrived. */
  readonly inbox = new Inbox<WireMessage>();
  /** The messages that had an effect: the writes that are stored, and the PONGs that count. */
  readonly processed = new Inbox<WireMessage>();
  /** All POST requests, including those that aren't gossip messages. Grows only for the length of a run. */
  readonly requests: Received[] = [];
  /** The PONGs that this recorder has sent and a node has accepted. */
  readonly acceptedPongs = new Inbox<WireMessage>();
  readonly book: AddressBook;
  readonly conduct: Conduct = {
    answers: true,
    acknowledges: true,
    pongs: true,
    beforePong: Promise.resolve(),
    others: [],
    status: () => 200,
    onMessage: () => undefined,
  };
  readonly info: WireNodeInfo;
  readonly #options: RecorderOptions;
  readonly #dialect: Dialect;
  readonly #rules: SopholethRules | undefined;
  readonly #server: Server;
  /** The PINGs whose PONG is still on its way. Holds a few entries, because a node probes about once a second. */
  readonly #openPings = new Set<{ readonly acceptedMs: number }>();
  #slowestPongMs = 0;

  private constructor(options: RecorderOptions, server: Server, port: number) {
    this.#options = options;
    this.#dialect = options.dialect ?? REPRAM;
    this.#rules = this.#dialect === SOPHOLETH ? new SopholethRules(options.id) : undefined;
    this.#server = server;
    this.book = options.book ?? new AddressBook();
    this.info = {
      id: options.id,
      address: options.address,
      port: port + 1 > 65_535 ? port : port + 1,
      http_port: port,
      enclave: options.enclave,
      ...(this.#dialect === SOPHOLETH && { inbound: options.isTransient ? 'false' : 'true' }),
    };
    server.on('request', (incoming: IncomingMessage, response: ServerResponse) => {
      this.#serve(incoming, response).catch(() => response.destroy());
    });
  }

  static async open(options: RecorderOptions): Promise<Recorder> {
    const server = createServer();
    await once(server.listen(options.port ?? 0, options.address), 'listening');
    return new Recorder(options, server, (server.address() as AddressInfo).port);
  }

  get id(): string {
    return this.info.id;
  }

  /** The longest time that a node may have waited for a PONG after its PING was accepted, including current waits. */
  get slowestPongMs(): number {
    const waits = [...this.#openPings].map(({ acceptedMs }) => performance.now() - acceptedMs);
    return Math.max(this.#slowestPongMs, ...waits);
  }

  message(type: string, fields?: Partial<WireMessage>): WireMessage {
    const { newId } = this.#dialect;
    return newMessage(type, this.id, { ...(newId && { message_id: newId() }), ...fields });
  }

  deliver(node: URL, message: WireMessage): Promise<TimedAnswer> {
    this.#rules?.noteSent(message);
    return this.post(node, '/v1/gossip/message', JSON.stringify(message));
  }

  /** Posts the body verbatim, signed if the recorder has a secret. */
  post(node: URL, path: string, body: string): Promise<TimedAnswer> {
    const headers = {
      'Content-Type': 'application/json',
      ...signatureHeaders(this.#options.secret, body, this.#dialect),
    };
    return patientExchange(node, { method: 'POST', path, headers, body });
  }

  async bootstrap(node: URL): Promise<TimedAnswer> {
    const { id, port, ...route } = this.info;
    const request = { node_id: id, gossip_port: port, ...route };
    const answer = await this.post(node, '/v1/bootstrap', JSON.stringify(request));
    if (answer.status === 200) this.book.learnFromBootstrap(parseObject(answer.text));
    return answer;
  }

  onUpgrade(handler: (request: IncomingMessage, socket: Socket, head: Buffer) => void): void {
    this.#server.on('upgrade', handler);
  }

  /** Whether this peer has stored a write of the key. */
  holds(key: string): boolean {
    return this.processed.since(0, isPutOf(key)).length > 0;
  }

  async close(): Promise<void> {
    this.#server.closeAllConnections();
    await new Promise<void>((resolve) => this.#server.close(() => resolve()));
  }

  async #serve(incoming: IncomingMessage, response: ServerResponse): Promise<void> {
    for (const [name, value] of Object.entries(this.#dialect.responseHeaders)) response.setHeader(name, value);
    const body = await readBody(incoming);
    if (body === undefined) return answer(response, 413, 'too large');
    if (incoming.method !== 'POST') return this.#serveGet(incoming.url ?? '/', response);
    const fields = parseObject(body.toString('utf8')) ?? {};
    const received = this.#read(incoming, body, fields);
    const { path, message, refusal } = received;
    const isNew = message !== undefined && refusal === undefined && !this.#rules?.isRepeated(message);
    const status = isNew ? this.conduct.status(message) : 200;
    this.#record(received);
    if (!this.conduct.answers) return;
    if (refusal !== undefined) return answer(response, refusal.status, refusal.text);
    if (path === '/v1/bootstrap') return this.#admit(fields, response);
    if (isNew) this.#rules?.noteAnswered(message, status);
    if (status !== 200) return answer(response, status, STATUS_CODES[status] ?? '');
    const acceptedMs = performance.now();
    answer(response, 200, '{"success":true}');
    if (isNew) await this.#react(message, acceptedMs);
  }

  #serveGet(path: string, response: ServerResponse): void {
    if (path !== '/v1/health') return answer(response, 404, 'Not found');
    const { id, enclave } = this.info;
    answer(response, 200, JSON.stringify({ status: 'healthy', node_id: id, network: 'private', enclave }));
  }

  #admit(request: JsonObject, response: ServerResponse): void {
    const joiner = parseNodeInfo({ ...request, id: request['node_id'] });
    if (joiner !== undefined) this.book.learn(joiner);
    answer(response, 200, JSON.stringify({ success: true, peers: [...this.conduct.others, this.info] }));
  }

  #read({ url: path = '/', headers }: IncomingMessage, body: Buffer, fields: JsonObject): Received {
    const { secret } = this.#options;
    const signature = String(headers[this.#dialect.signatureHeader] ?? '');
    const signatureValid = secret === undefined ? undefined : isSignedBy(secret, body, signature);
    const message = path === '/v1/gossip/message' ? messageFrom(fields) : undefined;
    const refusal =
      signatureValid === false
        ? { status: 403, text: signature === '' ? 'Missing signature' : 'Invalid signature' }
        : this.#refusalOf(path, fields, message);
    return {
      path,
      raw: body.length > 4096 ? '' : body.toString('utf8'),
      ...(message === undefined ? {} : { message }),
      ...(signatureValid === undefined ? {} : { signatureValid }),
      ...(refusal === undefined ? {} : { refusal }),
    };
  }

  #refusalOf(path: string, fields: JsonObject, message: WireMessage | undefined): Refusal | undefined {
    if (message !== undefined) return this.#rules?.refusalOf(message, fields);
    if (path === '/v1/bootstrap') return this.#rules?.refusalOfJoin(fields);
    return path === '/v1/gossip/message' ? { status: 400, text: 'Invalid JSON' } : { status: 404, text: 'Not found' };
  }

  #record(received: Received): void {
    const { message } = received;
    if (message?.node_info !== undefined) this.book.learn(message.node_info);
    if (message !== undefined) this.inbox.add(message);
    this.requests.push(received);
  }

  async #react(message: WireMessage, acceptedMs: number): Promise<void> {
    this.processed.add(message);
    this.conduct.onMessage(message);
    const node = this.book.find(message.from);
    if (node === undefined) return;
    const { type, from, message_id, key } = message;
    if (type === 'PING' && this.conduct.pongs) await this.#pong(node, message, acceptedMs);
    if (type === 'PUT' && this.conduct.acknowledges) {
      const ack = this.message('ACK', { to: from, message_id, ...(key === undefined ? {} : { key }) });
      await this.deliver(node, ack).catch(() => undefined);
    }
  }

  async #pong(node: URL, { from, message_id }: WireMessage, acceptedMs: number): Promise<void> {
    const ping = { acceptedMs };
    this.#openPings.add(ping);
    await this.conduct.beforePong;
    const named = this.#dialect === SOPHOLETH && { in_reply_to: message_id };
    const pong = this.message('PONG', { to: from, node_info: this.info, ...named });
    const response = await this.deliver(node, pong).catch(() => undefined);
    this.#slowestPongMs = this.slowestPongMs;
    this.#openPings.delete(ping);
    if (response?.status === 200) this.acceptedPongs.add(pong);
  }
}

async function readBody(incoming: IncomingMessage): Promise<Buffer | undefined> {
  const chunks: Buffer[] = [];
  let size = 0;
  for await (const chunk of incoming) {
    size += (chunk as Buffer).length;
    if (size > MAX_BODY_BYTES) return undefined;
    chunks.push(chunk as Buffer);
  }
  return Buffer.concat(chunks);
}

function answer(response: ServerResponse, status: number, body: string): void {
  response.writeHead(status, { 'Content-Type': 'application/json', 'Content-Length': Buffer.byteLength(body) });
  response.end(body);
}
