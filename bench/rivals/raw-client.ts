import { randomBytes } from 'node:crypto';
import { answeredWith, headOf, type Judge, type RawClient, RawConnection } from '../../scripts/lib/raw-connection.js';
import type { Generator, Load, LoadResult } from '../generator.js';
import { LOAD_KEYS, resultSince, VALUE } from '../load.js';

/** One kind of request, and how to check its response. */
export interface BenchOperation {
  /** @param connection the connection's index, for protocols that need a reply address */
  readonly request: (key: string, connection: number) => Uint8Array;
  readonly judge: Judge;
}

/** The raw requests in a server's own wire protocol. */
export interface Protocol {
  /** The first exchange on a new connection. */
  readonly greeting?: BenchOperation;
  /** Opens clients that share one connection. By default each client has its own. */
  readonly open?: (port: number, count: number) => readonly RawClient[];
  /** A replicated write, acknowledged once two of three servers have the value. */
  readonly PUT: BenchOperation;
  readonly GET: BenchOperation;
  /** Like PUT, but succeeds only if the key doesn't exist. */
  readonly CREATE?: Creation;
}

export interface Creation extends BenchOperation {
  /** Returns whether the server rejected the write because the key exists. */
  readonly judgeRefusal: Judge;
}

/** How long a write may wait for its second copy. */
export const REPLICATION_TIMEOUT_MS = 5000;

export const TTL_SECONDS = 3600;

const NOTHING = Buffer.alloc(0);

/** Uses plain sockets and prebuilt requests, so the client costs the same for every protocol. */
export function rawGenerator(protocol: Protocol): Generator {
  return generatorOf(protocol, ({ method, connections }) => {
    const { judge } = protocol[method];
    const shares = requestsOf(protocol, method, connections);
    return (client, connection, count) => {
      const requests = shares[connection] ?? [];
      return client.ask(requests[count % requests.length] ?? NOTHING, judge);
    };
  });
}

/** One create request in this many uses a key that already exists. */
const OLD_EVERY = 100;

/**
 * Creates a new key with each request, so the requests can't be prebuilt. Occasionally repeats a key, which the server
 * must reject.
 */
export function creationGenerator(protocol: Protocol): Generator {
  const { CREATE: creation } = protocol;
  if (creation === undefined) throw new TypeError('this protocol does not support creating keys');
  return generatorOf(protocol, () => {
    const name = randomBytes(4).toString('hex');
    return (client, connection, count) => {
      const isOld = count % OLD_EVERY === OLD_EVERY - 1;
      const request = creation.request(`${name}-${connection}-${isOld ? count - 1 : count}`, connection);
      return client.ask(request, isOld ? creation.judgeRefusal : creation.judge);
    };
  });
}

/**
 * Sends one request and resolves with whether the response was the expected one. `count` is the number of earlier
 * requests from this client.
 */
type LoadStep = (client: RawClient, connection: number, count: number) => Promise<boolean>;

function generatorOf(protocol: Protocol, exchangeFor: (load: Load) => LoadStep): Generator {
  return { name: 'plain sockets', run: (load) => run(protocol, load, exchangeFor(load)) };
}

async function run(protocol: Protocol, { url, connections, seconds }: Load, exchange: LoadStep): Promise<LoadResult> {
  return withClients(protocol, Number(url.port), connections, async (clients) => {
    const latenciesMs: number[] = [];
    let unexpected = 0;
    const startedMs = performance.now();
    const endMs = startedMs + seconds * 1000;
    const work = async (client: RawClient, connection: number): Promise<void> => {
      for (let sentMs = startedMs, count = 0; sentMs < endMs; count += 1) {
        const isGood = await exchange(client, connection, count);
        const answeredMs = performance.now();
        latenciesMs.push(answeredMs - sentMs);
        if (!isGood) unexpected += 1;
        sentMs = answeredMs;
      }
    };
    await Promise.all(clients.map(work));
    return resultSince(startedMs, latenciesMs, unexpected);
  });
}

/** Writes every key that the loads use, once each. */
export async function fill(protocol: Protocol, port: number, connections: number): Promise<void> {
  const { judge } = protocol.PUT;
  const shares = requestsOf(protocol, 'PUT', connections);
  await withClients(protocol, port, connections, (clients) =>
    Promise.all(
      clients.map(async (client, connection) => {
        for (const request of shares[connection] ?? []) await client.ask(request, judge);
      }),
    ),
  );
}

/** Builds the requests for each connection's share of the keys. */
function requestsOf(protocol: Protocol, method: Load['method'], connections: number): readonly Uint8Array[][] {
  const share = Math.floor(LOAD_KEYS / connections);
  return Array.from({ length: connections }, (_, connection) =>
    Array.from({ length: share }, (_, index) =>
      protocol[method].request(`load-${connection * share + index}`, connection),
    ),
  );
}

async function withClients<T>(
  protocol: Protocol,
  port: number,
  count: number,
  use: (clients: readonly RawClient[]) => Promise<T>,
): Promise<T> {
  const clients = protocol.open?.(port, count) ?? Array.from({ length: count }, () => new RawConnection(port));
  try {
    await Promise.all(clients.map((client, connection) => greet(client, protocol, connection)));
    return await use(clients);
  } finally {
    for (const client of clients) client.close();
  }
}

/** Sends the protocol's greeting, if it has one. */
export async function greet(client: RawClient, { greeting }: Protocol, connection: number): Promise<void> {
  if (greeting !== undefined && !(await client.ask(greeting.request('', connection), greeting.judge))) {
    throw new Error('the server refused the connection');
  }
}

/** The HTTP API of repram-node. */
export const http: Protocol = {
  PUT: { request: (key) => putOf(key), judge: answeredWith('201') },
  GET: { request: (key) => Buffer.from(headOf('GET', key)), judge: answeredWith('200') },
  CREATE: {
    request: (key) => putOf(key, 'If-None-Match: *'),
    judge: answeredWith('201'),
    judgeRefusal: answeredWith('412'),
  },
};

function putOf(key: string, ...headers: readonly string[]): Uint8Array {
  return Buffer.concat([Buffer.from(headOf('PUT', key, `Content-Length: ${VALUE.byteLength}`, ...headers)), VALUE]);
}
