import { createSocket, type Socket as UdpSocket } from 'node:dgram';
import { once } from 'node:events';
import { createServer as createHttpServer, type Server as HttpServer } from 'node:http';
import { type AddressInfo, createServer, isIPv6, type Server, type Socket } from 'node:net';
import {
  type Answer,
  AUTHORITATIVE_ANSWER,
  type DecodedPacket,
  decode,
  encode,
  type Packet,
  type Question,
  RECURSION_DESIRED,
  type SoaAnswer,
  TRUNCATED_RESPONSE,
  type TxtAnswer,
} from 'dns-packet';
import type { HostPort } from '../../basics/address.js';
import { pointerName } from '../../omega/sources.js';
import { EDNS, MAX_UDP_BYTES } from './dns-lookup.js';

/** Maximum length of a string in a TXT record, in bytes (RFC 1035 section 3.3). */
export const SEGMENT_BYTES = 255;

const RCODE = { noError: 0, formatError: 1, notImplemented: 4, refused: 5, nameError: 3 } as const;
const OPCODE_BITS = 0x7800;
const HEADER_BYTES = 12;
/** Maximum size of a UDP response without EDNS, in bytes (RFC 1035). */
const PLAIN_UDP_BYTES = 512;
/** How long resolvers may cache a record, in seconds. */
const TTL_S = 60;

/** The signed list and the zone's serial number. */
export interface Published {
  readonly line: string;
  readonly serial: number;
}

/** A DNS zone with two TXT records: a pointer to the list, and the list itself. Malformed queries never throw. */
export class Zone {
  readonly #domain: string;
  readonly #published: () => Published;

  /** @param domain without a trailing dot */
  constructor(domain: string, published: () => Published) {
    this.#domain = domain.toLowerCase();
    this.#published = published;
  }

  /** The name of the record that contains the list. */
  get listName(): string {
    return `_roots.${this.#domain}`;
  }

  /** Returns the response to a query, truncated to fit the transport, or `undefined` if the message is not a query. */
  answer(query: Buffer, transport: 'udp' | 'tcp'): Buffer | undefined {
    // Never answer a response, or two servers could bounce packets back and forth forever.
    if (query.length < HEADER_BYTES || (query.readUInt8(2) & 0x80) !== 0) return undefined;
    const id = query.readUInt16BE(0);
    try {
      return this.#encoded(decode(query), transport);
    } catch {
      return encode({ type: 'response', id, flags: RCODE.formatError });
    }
  }

  #encoded(query: DecodedPacket, transport: 'udp' | 'tcp'): Buffer {
    const response = this.#respond(query);
    const whole = encode(response);
    const offered = query.additionals?.find((record) => record.type === 'OPT')?.udpPayloadSize ?? 0;
    const limit = Math.min(MAX_UDP_BYTES, Math.max(PLAIN_UDP_BYTES, offered));
    if (transport === 'tcp' || whole.length <= limit) return whole;
    const { answers: _, authorities: __, ...header } = response;
    return encode({ ...header, flags: (header.flags ?? 0) | TRUNCATED_RESPONSE });
  }

  #respond(query: DecodedPacket): Packet {
    const edns = query.additionals?.some((record) => record.type === 'OPT') ?? false;
    const kept = (query.flags ?? 0) & (OPCODE_BITS | RECURSION_DESIRED);
    const respond = (rcode: number, parts: Partial<Packet> = {}): Packet => ({
      type: 'response',
      id: query.id ?? 0,
      questions: query.questions ?? [],
      ...parts,
      flags: kept | (parts.flags ?? 0) | rcode,
      ...(edns && { additionals: [EDNS] }),
    });
    if (((query.flags ?? 0) & OPCODE_BITS) !== 0) return respond(RCODE.notImplemented);
    const [question, ...others] = query.questions ?? [];
    if (question === undefined || others.length > 0) return respond(RCODE.formatError);
    if (!this.#isOurs(question)) return respond(RCODE.refused);
    const found = this.#records(question);
    const answers = found ?? [];
    return respond(found === undefined ? RCODE.nameError : RCODE.noError, {
      flags: AUTHORITATIVE_ANSWER,
      answers,
      ...(answers.length === 0 && { authorities: [this.#soa()] }),
    });
  }

  #isOurs({ name, class: kind }: Question): boolean {
    const queried = name.toLowerCase();
    return (kind ?? 'IN') === 'IN' && (queried === this.#domain || queried.endsWith(`.${this.#domain}`));
  }

  /** The records of the requested type. `undefined` if the name does not exist. */
  #records({ name, type }: Question): Answer[] | undefined {
    const queried = name.toLowerCase();
    const text = this.#textAt(queried);
    if (text !== undefined) return wants(type, 'TXT') ? [txt(name, text)] : [];
    if (queried === this.#domain) return wants(type, 'SOA') ? [this.#soa()] : [];
    return undefined;
  }

  #textAt(name: string): string | undefined {
    if (name === pointerName(this.#domain)) return `omega=${this.listName}`;
    return name === this.listName ? this.#published().line : undefined;
  }

  #soa(): SoaAnswer {
    const data = {
      mname: this.#domain,
      rname: `hostmaster.${this.#domain}`,
      serial: this.#published().serial,
      refresh: 600,
      retry: 60,
      expire: 86_400,
      minimum: TTL_S,
    };
    return { type: 'SOA', name: this.#domain, ttl: TTL_S, class: 'IN', data };
  }
}

/** Splits a text into the strings of a TXT record. */
export function segmentsOf(text: string): readonly string[] {
  const bytes = Buffer.from(text, 'latin1');
  return Array.from({ length: Math.max(1, Math.ceil(bytes.length / SEGMENT_BYTES)) }, (_, at) =>
    bytes.toString('latin1', at * SEGMENT_BYTES, (at + 1) * SEGMENT_BYTES),
  );
}

function txt(name: string, text: string): TxtAnswer {
  return {
    type: 'TXT',
    name,
    ttl: TTL_S,
    class: 'IN',
    data: segmentsOf(text).map((part) => Buffer.from(part, 'latin1')),
  };
}

/** `ANY` matches every type. The parameter is a string because the library's types omit `ANY`. */
function wants(queried: string, type: 'TXT' | 'SOA'): boolean {
  return queried === type || queried === 'ANY';
}

/** Maximum number of concurrent TCP connections. Extra connections are closed immediately. */
const MAX_CONNECTIONS = 100;
const IDLE_MS = 10_000;
/** Maximum size of a TCP query. Queries are short, since a name has at most 255 bytes. */
const MAX_QUERY_BYTES = 4096;
/** Attempts to find a port that is free for both UDP and TCP. */
const BIND_ATTEMPTS = 10;

/** Answers queries for one zone over UDP and TCP, at the same address. */
export class DnsServer {
  readonly #zone: Zone;
  readonly #tcp: Server;
  /** Bounded by `MAX_CONNECTIONS`. */
  readonly #connections = new Set<Socket>();
  #udp: UdpSocket | undefined;

  constructor(zone: Zone) {
    this.#zone = zone;
    this.#tcp = createServer((socket) => this.#accept(socket));
    this.#tcp.maxConnections = MAX_CONNECTIONS;
  }

  /** Binds UDP and TCP to the same port and returns it. Port 0 picks a free port. Rejects with the system error. */
  async listen({ host, port }: HostPort): Promise<number> {
    for (let attempt = 1; ; attempt++) {
      try {
        return await this.#bind(host, port);
      } catch (error) {
        if (port !== 0 || attempt === BIND_ATTEMPTS) throw error;
      }
    }
  }

  async stop(): Promise<void> {
    for (const socket of this.#connections) socket.destroy();
    this.#udp?.close();
    this.#udp = undefined;
    if (!this.#tcp.listening) return;
    this.#tcp.close();
    await once(this.#tcp, 'close');
  }

  async #bind(host: string, port: number): Promise<number> {
    const udp = createSocket(isIPv6(host) ? 'udp6' : 'udp4');
    udp.bind(port, host);
    await once(udp, 'listening');
    const bound = udp.address().port;
    try {
      this.#tcp.listen(bound, host);
      await once(this.#tcp, 'listening');
    } catch (error) {
      udp.close();
      throw error;
    }
    this.#tcp.on('error', () => undefined);
    udp.on('error', () => undefined);
    udp.on('message', (query, from) => {
      const answer = this.#zone.answer(query, 'udp');
      // Errors are ignored: the sender may be gone, or its address forged.
      if (answer !== undefined) udp.send(answer, from.port, from.address, () => undefined);
    });
    this.#udp = udp;
    return bound;
  }

  #accept(socket: Socket): void {
    this.#connections.add(socket);
    socket.setTimeout(IDLE_MS, () => socket.destroy());
    socket.on('error', () => socket.destroy());
    socket.on('close', () => this.#connections.delete(socket));
    /** Holds at most one query plus one chunk, because an oversized query closes the connection. */
    let pending: Buffer = Buffer.alloc(0);
    socket.on('data', (chunk: Buffer) => {
      pending = Buffer.concat([pending, chunk]);
      while (pending.length >= 2) {
        const length = pending.readUInt16BE(0);
        if (length > MAX_QUERY_BYTES) return void socket.destroy();
        if (pending.length < 2 + length) return;
        this.#reply(socket, pending.subarray(2, 2 + length));
        pending = pending.subarray(2 + length);
      }
    });
  }

  #reply(socket: Socket, query: Buffer): void {
    const answer = this.#zone.answer(query, 'tcp');
    // Disconnect a client that doesn't read its responses.
    if (answer === undefined || socket.writableNeedDrain) return void socket.destroy();
    const length = Buffer.alloc(2);
    length.writeUInt16BE(answer.length);
    socket.write(Buffer.concat([length, answer]));
  }
}

export const LIST_PATH = '/omega';

/** Keep-alive is disabled, since a client won't send its next request for days. */
const HEADERS = {
  'content-type': 'text/plain; charset=utf-8',
  'x-content-type-options': 'nosniff',
  connection: 'close',
} as const;

/** Serves the signed list over HTTP. */
export class ListServer {
  readonly #server: HttpServer;

  constructor(published: () => Published) {
    this.#server = createHttpServer(
      { requestTimeout: 5000, headersTimeout: 5000, maxHeaderSize: 8192 },
      (request, response) => {
        request.resume();
        const isGet = request.method === 'GET' || request.method === 'HEAD';
        const isList = request.url === LIST_PATH;
        const statusOfList = isGet ? 200 : 405;
        const status = isList ? statusOfList : 404;
        response.writeHead(status, {
          ...HEADERS,
          'cache-control': 'max-age=60',
          ...(status === 405 && { allow: 'GET, HEAD' }),
        });
        response.end(status === 200 ? `${published().line}\n` : '');
      },
    );
    this.#server.maxConnections = 100;
    this.#server.on('clientError', (_error, socket) => socket.destroy());
  }

  /** Binds and returns the port. Rejects with the system error. */
  async listen({ host, port }: HostPort): Promise<number> {
    this.#server.listen(port, host);
    await once(this.#server, 'listening');
    this.#server.on('error', () => undefined);
    return (this.#server.address() as AddressInfo).port;
  }

  async stop(): Promise<void> {
    if (!this.#server.listening) return;
    this.#server.close();
    this.#server.closeAllConnections();
    await once(this.#server, 'close');
  }
}
