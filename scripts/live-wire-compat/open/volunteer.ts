import { randomBytes } from 'node:crypto';
import { once } from 'node:events';
import { createServer, type IncomingMessage, type Server, type ServerResponse } from 'node:http';
import type { AddressInfo } from 'node:net';
import { buffer } from 'node:stream/consumers';
import { WebSocket } from 'ws';
import { exchange } from '../http.js';
import { Inbox } from '../recorders/recorder.js';
import { type JsonObject, newMessage, parseObject, type WireNodeInfo } from '../wire/message.js';
import { decodeMuxFrames, decodeReplica, encodeMuxFrame, encodeReplica } from '../wire/replica.js';

export const HOST = '127.0.0.1';
export const ENCLAVE = 'default';
export const PASS_HEADER = 'x-repram-pass';
/** The version of release 0.10.0. */
export const PROTOCOL = 19;
const ANSWER_MS = 5000;

/** A `node_info` with its extension. */
export interface Described extends WireNodeInfo {
  readonly x: JsonObject & { readonly incarnation: number; readonly instance: string };
}

export interface PeerRequest {
  /** Names the request in a failure. */
  readonly what: string;
  readonly path: '/v1/gossip/message' | '/v1/replica' | '/v1/bootstrap';
  readonly fields: JsonObject;
}

export interface PeerAnswer {
  readonly status: number;
  readonly body: Buffer;
}

type PeerHeaders = Readonly<Record<string, string>>;

export function gossip(type: string, from: Described, fields: JsonObject = {}): PeerRequest {
  return { what: type, path: '/v1/gossip/message', fields: { ...newMessage(type, from.id), ...fields } };
}

export function replica(op: string, { id, x }: Described, fields: JsonObject = {}): PeerRequest {
  const sender = { from: id, instance: x.instance, enclave: ENCLAVE, at: Date.now(), time: Date.now() };
  return { what: op, path: '/v1/replica', fields: { op, ...sender, ...fields } };
}

export function joinRequest({ id, address, port, http_port, enclave, x }: Described): PeerRequest {
  const fields = { node_id: id, address, gossip_port: port, http_port, enclave, x };
  return { what: 'join request', path: '/v1/bootstrap', fields };
}

export function withExtension(info: Described, x: JsonObject): Described {
  return { ...info, x: { ...info.x, ...x } };
}

export function newInstance(): string {
  return randomBytes(8).toString('hex');
}

function bodyOf({ path, fields }: PeerRequest): Buffer {
  return path === '/v1/replica' ? encodeReplica(fields) : Buffer.from(JSON.stringify(fields));
}

export function overHttp(node: URL, request: PeerRequest, headers: PeerHeaders = {}): ReturnType<typeof exchange> {
  return exchange(node, { method: 'POST', path: request.path, headers, body: bodyOf(request), timeoutMs: ANSWER_MS });
}

/** The client side of `/v1/gossip/mux`. */
export class MuxSocket {
  readonly #ws: WebSocket;
  readonly #answers = new Inbox<PeerAnswer & { readonly id: number }>();
  #sent = 0;

  private constructor(ws: WebSocket) {
    this.#ws = ws;
    ws.on('error', () => undefined);
    ws.on('message', (data: Buffer) => {
      for (const { id, code, body } of decodeMuxFrames(data)) this.#answers.add({ id, status: code, body });
    });
  }

  static async open(node: URL): Promise<MuxSocket> {
    const ws = new WebSocket(`ws://${node.host}/v1/gossip/mux`, { handshakeTimeout: ANSWER_MS });
    await once(ws, 'open');
    return new MuxSocket(ws);
  }

  send(request: PeerRequest, headers: PeerHeaders): Promise<PeerAnswer> {
    const id = ++this.#sent;
    const frame = { id, code: Number(request.path === '/v1/replica'), body: bodyOf(request) };
    this.#ws.send(encodeMuxFrame(frame, headers), () => undefined);
    const what = `the answer to ${request.what} on the WebSocket`;
    return this.#answers.waitFor(what, this.#answers.mark(), ANSWER_MS, (answer) => answer.id === id);
  }

  close(): void {
    this.#ws.terminate();
  }
}

/** A fake volunteer that speaks the wire extensions. It answers probes, and always says that it is ready to vote. */
export class Volunteer {
  /** The last pass from each node, by id. */
  readonly passes = new Map<string, string>();
  /** The ids of the nodes that have received a PONG with `lies`. */
  readonly deceived = new Inbox<string>();
  /** If set, returns the `x` of a PONG to the node with this id. */
  lies: ((to: string) => JsonObject) | undefined;
  info: Described;
  readonly #server: Server;

  private constructor(id: string, server: Server) {
    const { port } = server.address() as AddressInfo;
    const x = { incarnation: Date.now(), instance: '' };
    this.info = { id, address: HOST, port, http_port: port, enclave: ENCLAVE, x };
    this.#server = server;
    server.on('request', (request: IncomingMessage, response: ServerResponse) => {
      this.#serve(request, response).catch(() => response.destroy());
    });
  }

  static async open(id: string): Promise<Volunteer> {
    const server = createServer();
    await once(server.listen(0, HOST), 'listening');
    return new Volunteer(id, server);
  }

  /** Becomes a new process, which announces the fields in `x`. */
  restart(x: JsonObject): void {
    const incarnation = Math.max(Date.now(), this.info.x.incarnation + 1);
    const features = { protocol: PROTOCOL, moves: true };
    this.info = { ...this.info, x: { incarnation, instance: newInstance(), ...features, ...x } };
  }

  async close(): Promise<void> {
    this.#server.closeAllConnections();
    await new Promise((resolve) => this.#server.close(resolve));
  }

  async #serve(request: IncomingMessage, response: ServerResponse): Promise<void> {
    const body = await buffer(request);
    const isReplica = request.url === '/v1/replica';
    const fields = isReplica ? decodeReplica(body) : (parseObject(body.toString()) ?? {});
    const pass = request.headers[PASS_HEADER];
    if (typeof pass === 'string') this.passes.set(String(fields['from']), pass);
    const answer = isReplica ? this.#answerReplica(fields) : this.#answerGossip(fields);
    response.writeHead(answer === undefined ? 404 : 200).end(answer);
  }

  #answerReplica({ op }: JsonObject): Buffer | undefined {
    if (op !== 'voters' && op !== 'digest') return undefined;
    return bodyOf(replica(op, this.info, { ready: true }));
  }

  #answerGossip({ type, from, to, message_id }: JsonObject): string | undefined {
    if (type === undefined || (type === 'PING' && to !== undefined && to !== this.info.id)) return undefined;
    if (type !== 'PING' && type !== 'PUTS') return '{"success":true}';
    const x = type === 'PING' ? this.lies?.(String(from)) : undefined;
    if (x !== undefined) this.deceived.add(String(from));
    const reply =
      type === 'PING'
        ? gossip('PONG', this.info, { to: from, node_info: this.info, x })
        : gossip('ACK', this.info, { to: from, message_id });
    return JSON.stringify({ success: true, x: { reply: reply.fields } });
  }
}
