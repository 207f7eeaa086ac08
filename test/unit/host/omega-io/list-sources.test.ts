import { createSocket, type Socket } from 'node:dgram';
import { once } from 'node:events';
import { createServer as createHttpServer, type Server as HttpServer, type RequestListener } from 'node:http';
import { createServer, type Server } from 'node:net';
import { decode, encode, type Packet, streamEncode } from 'dns-packet';
import { afterEach, beforeEach, describe, expect, it } from 'vitest';
import { freePort } from '../../../../scripts/lib/node-process.js';
import { dnsResolver, httpGet } from '../../../../src/host/omega-io/list-sources.js';
import { closedPort } from '../../../support/closed-port.js';
import { listening } from '../../../support/listening.js';
import { forbidConnections } from '../../../support/no-connections.js';

const open: (Socket | Server)[] = [];

afterEach(() => {
  for (const socket of open.splice(0)) socket.close();
});

/** A server's response to a query, or `undefined` for no response. */
type DnsResponder = (query: Packet) => Packet | undefined;

const RCODES = { FORMERR: 1, SERVFAIL: 2, NXDOMAIN: 3, NOTIMP: 4, REFUSED: 5 } as const;

const TRUNCATED = 0x200;

const says =
  (rcode: keyof typeof RCODES): DnsResponder =>
  ({ id, questions }) =>
    ({ type: 'response', id, questions, flags: RCODES[rcode] }) as Packet;
const knows =
  (text: string): DnsResponder =>
  ({ id, questions }) =>
    ({ type: 'response', id, questions, answers: [{ type: 'TXT', name: 'a.test', ttl: 1, data: [text] }] }) as Packet;
const isSilent: DnsResponder = () => undefined;

/**
 * Starts a DNS server on loopback. With `overTcp` it also listens on TCP, and binds that port first because TCP ports
 * are more often in use.
 */
async function serve(answer: DnsResponder, overTcp?: DnsResponder) {
  const tcp = createServer((socket) => {
    socket.on('data', (bytes) => socket.end(streamEncode(overTcp?.(decode(bytes.subarray(2))) as Packet)));
  });
  if (overTcp !== undefined) open.push(tcp);
  const port = overTcp === undefined ? 0 : await listening(tcp);
  const udp = createSocket('udp4');
  open.push(udp);
  udp.on('message', (bytes, from) => {
    const packet = answer(decode(bytes));
    if (packet !== undefined) udp.send(encode(packet), from.port, '127.0.0.1');
  });
  udp.bind(port, '127.0.0.1');
  await once(udp, 'listening');
  return { host: '127.0.0.1', port: udp.address().port };
}

const FOUND = { kind: 'found', records: ['second'] };

it.each([
  ['returns SERVFAIL', says('SERVFAIL'), FOUND],
  ['returns REFUSED', says('REFUSED'), FOUND],
  ['returns NOTIMP', says('NOTIMP'), FOUND],
  ['returns FORMERR', says('FORMERR'), FOUND],
  ['does not respond', isSilent, FOUND],
  [
    'responds with the wrong query id',
    ((query) => ({ ...knows('forged')(query), id: (query.id ?? 0) ^ 1 })) as DnsResponder,
    FOUND,
  ],
  ['returns NXDOMAIN', says('NXDOMAIN'), { kind: 'none' }],
  ['has the record', knows('first'), { kind: 'found', records: ['first'] }],
])('tries the second server only without a definite answer: the first server %s', async (_, first, expected) => {
  const servers = [await serve(first), await serve(knows('second'))];
  expect(await dnsResolver(servers, 300).txt('a.test')).toEqual(expected);
});

it('retries over TCP if the answer is truncated', async () => {
  const cut: DnsResponder = ({ id, questions }) => ({ type: 'response', id, questions, flags: TRUNCATED }) as Packet;
  const long = 'x'.repeat(200);
  const servers = [await serve(cut, knows(long)), await serve(knows('second'))];
  expect(await dnsResolver(servers).txt('a.test')).toEqual({ kind: 'found', records: [long] });
});

it('reports the failure if all servers fail, and retries a lost datagram', async () => {
  const servers = [await serve(says('REFUSED')), await serve(says('SERVFAIL'))];
  expect(await dnsResolver(servers).txt('a.test')).toEqual({ kind: 'failed', reason: 'ESERVFAIL' });
  let asked = 0;
  const lossy = await serve((query) => (asked++ === 0 ? undefined : knows('second')(query)));
  expect(await dnsResolver([lossy], 300).txt('a.test')).toEqual(FOUND);
});

describe('HTTP', () => {
  let server: HttpServer;
  let origin: string;
  let handler: RequestListener;

  beforeEach(async () => {
    server = createHttpServer((request, response) => handler(request, response));
    origin = `http://127.0.0.1:${await listening(server)}`;
  });

  afterEach(() => {
    server.closeAllConnections();
    server.close();
  });

  it('fetches the document, preserving the query string', async () => {
    handler = (request, response) => response.end(`${request.method} ${request.url}`);
    expect(await httpGet.get(`${origin}/l?a=b`, 100)).toEqual({ kind: 'ok', text: 'GET /l?a=b' });
  });

  it('asks caches on the way for a fresh copy', async () => {
    handler = ({ headers }, response) => response.end(headers['cache-control']);
    expect(await httpGet.get(origin, 100)).toEqual({ kind: 'ok', text: 'no-cache' });
  });

  it.each([301, 404, 500, 204])('reports status %i, and follows no redirect', async (status) => {
    let asked = 0;
    handler = (_, response) => {
      asked++;
      response.writeHead(status, { location: `${origin}/other` }).end();
    };
    expect(await httpGet.get(origin, 100)).toEqual({ kind: 'status', status });
    expect(asked).toBe(1);
  });

  it('aborts an endless response', async () => {
    handler = (_, response) => {
      response.on('error', () => undefined);
      // After a failed write, the response still counts as writable. Writing on would starve the event loop.
      const write = (error?: Error | null): void => void (!error && response.write('x'.repeat(1000), write));
      write();
    };
    expect(await httpGet.get(origin, 10_000)).toEqual({ kind: 'too-long' });
  });

  it('reports the error code of a failure', async () => {
    handler = (request) => request.socket.destroy();
    expect(await httpGet.get(origin, 100)).toMatchObject({ kind: 'failed' });
    expect(await httpGet.get(`http://127.0.0.1:${await closedPort()}`, 100)).toEqual({
      kind: 'failed',
      reason: 'ECONNREFUSED',
    });
    expect(await httpGet.get('nonsense', 100)).toEqual({ kind: 'failed', reason: 'ERR_INVALID_URL' });
  });

  it.each(['http://169.254.169.254/latest', 'http://[fe80::1]/'])('rejects %s before connecting', async (url) => {
    const connect = forbidConnections();
    expect(await httpGet.get(url, 100)).toEqual({ kind: 'failed', reason: 'EACCES' });
    expect(connect).not.toHaveBeenCalled();
  });
});

it('reports an unreachable DNS server with an error code', async () => {
  const resolver = dnsResolver([{ host: '127.0.0.1', port: await freePort() }]);
  expect(await resolver.txt('a.test')).toEqual({ kind: 'failed', reason: expect.stringMatching(/^E[A-Z]+$/) });
});
