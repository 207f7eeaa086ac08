import dns from 'node:dns';
import { createServer, type RequestListener } from 'node:http';
import { createServer as createTcpServer } from 'node:net';
import { afterAll, beforeAll, describe, expect, onTestFinished, test, vi } from 'vitest';
import { ApiClient } from '../../../src/api/client/api-client.js';
import { MAX_VALUE_BYTES } from '../../../src/basics/limits.js';
import { connect, NotReachable } from '../../../src/client/index.js';
import { createHttpRequest, createHttpStreams } from '../../../src/network/requests/http.js';
import type { RunningNode } from '../../../src/node/node.js';
import { closedPort } from '../../support/closed-port.js';
import { listening } from '../../support/listening.js';
import { startTestNode } from '../support/test-node.js';

const LOGIN = '<html><form>password</form></html>';
const HTML = { 'content-type': 'text/html', etag: '"1"', 'x-original-ttl': '300' };

/** A 201 may come from a node whose health a proxy hides, so the client doesn't say that this is no node. */
const NO_NODE = /^http:.* is not a REPRAM node: it returned (?!201)\d+|returned 201, but we cannot tell/;

/** Servers that a client may reach instead of a node, because of a wrong URL or a proxy. */
const SERVERS: Readonly<Record<string, RequestListener>> = {
  'a 404': (_req, res) => res.writeHead(404).end(),
  'a login page': (_req, res) => res.writeHead(200, HTML).end(LOGIN),
  'a redirect to a login': ({ url }, res) =>
    url === '/login' ? res.writeHead(200, HTML).end(LOGIN) : res.writeHead(302, { location: '/login' }).end(),
  'an unrelated API': ({ method }, res) =>
    res.writeHead(method === 'PUT' ? 201 : 200, { 'content-type': 'application/json' }).end('{"keys":["foreign"]}'),
  'an empty 200': (_req, res) => res.writeHead(200).end(),
  'a proxy that rejects writes': (_req, res) => res.writeHead(403, HTML).end(LOGIN),
};

async function serve(listener: RequestListener): Promise<string> {
  const server = createServer((req, res) => req.resume().on('end', () => listener(req, res)));
  onTestFinished(() => {
    server.closeAllConnections();
    server.close();
  });
  return `http://127.0.0.1:${await listening(server)}`;
}

let node: RunningNode;
beforeAll(async () => {
  node = await startTestNode();
});
afterAll(() => node.stop());

describe.each(Object.entries(SERVERS))('%s', (name, listener) => {
  test('is never mistaken for a node', async () => {
    const url = await serve(listener);
    const repram = connect(url);
    // Before the first contact, `watch` and `keep` try again for the whole timeout.
    const hasty = connect(url, { timeout: 1, onWarning: () => undefined });
    const first = async () => {
      for await (const change of hasty.watch('', { existing: true })) return change;
      return 'nothing';
    };
    const calls = [
      repram.put('k', 'v'),
      ...[repram.get('k'), repram.getInfo('k'), repram.exists('k'), repram.get('k', { quorum: true })],
      ...[repram.wait('k', { for: 1 }), hasty.keep('k', 'v'), repram.keys(), repram.list(), first()],
    ];
    await Promise.all(calls.map((call) => expect(call).rejects.toThrow(NO_NODE)));
  });

  test('is skipped if a real node is also listed', async () => {
    const repram = connect([await serve(listener), node.url]);
    await repram.put(name, 'a value');
    expect(await node.client.get(name)).toBe('a value');
    for (const read of [repram.get(name), connect([await serve(listener), node.url]).get(name)]) {
      expect(await read).toBe('a value');
    }
    expect(await connect([await serve(listener), node.url]).keys(name)).toEqual([name]);
    expect(await connect([await serve(listener), node.url]).exists('missing')).toBe(false);
  });

  test('is never mistaken for a node by ApiClient', async () => {
    const ports = { request: createHttpRequest(), openStream: createHttpStreams() };
    const client = new ApiClient(ports, { url: await serve(listener), timeoutMs: 5000 });
    const calls = [
      client.put('k', Buffer.from('v')),
      client.get('k'),
      client.keys(),
      client.node('n'),
      client.events().next(),
    ];
    await Promise.all(calls.map((call) => expect(call).rejects.toThrow(NO_NODE)));
  });
});

test('a URL that ends in /v1 fails reads and writes with a hint', async () => {
  const repram = connect(`${node.url}/v1`);
  const words = /returned 404: Not found \(leave \/v1 out of the node URL\)$/;
  await expect(repram.put('k', 'v')).rejects.toThrow(words);
  const reads = [repram.get('k'), repram.exists('k'), repram.keys()];
  await Promise.all(reads.map((call) => expect(call).rejects.toThrow(/\/v1 out of the node URL\)$/)));
});

test("a rejection by a proxy keeps its error class and includes the proxy's message", async () => {
  const url = await serve((_req, res) => res.writeHead(413).end('too large for me'));
  await expect(connect(url).put('k', 'v')).rejects.toMatchObject({
    name: 'TooLarge',
    status: 413,
    isFromNode: false,
    message: `${url} is not a REPRAM node: it returned 413: too large for me (a proxy may have answered instead of the node)`,
  });
  await expect(connect(await serve((_req, res) => res.end())).get('k')).rejects.toBeInstanceOf(NotReachable);
});

describe('ApiClient explains the failure', () => {
  const clientAt = (url: string, timeoutMs = 5000) =>
    new ApiClient({ request: createHttpRequest() }, { url, timeoutMs });

  test.each<[string, RequestListener, string]>([
    ['never arrives', () => undefined, 'no response within 0.1 s'],
    ['never ends', (_req, res) => void res.writeHead(200).write('x'), 'no response within 0.1 s'],
    ['is too long', (_req, res) => res.end(Buffer.alloc(MAX_VALUE_BYTES + 1)), `larger than ${MAX_VALUE_BYTES}`],
    [
      'is cut off',
      (_req, res) => res.writeHead(200, { 'content-length': 5 }).write('x', () => res.destroy()),
      'connection closed before the response was complete',
    ],
  ])('if the response %s', async (how, listener, why) => {
    const call = clientAt(await serve(listener), how.includes('never') ? 100 : undefined).get('k');
    await expect(call).rejects.toMatchObject({ code: 'REQUEST_FAILED', message: expect.stringContaining(why) });
  });

  test('if the server does not speak HTTP, or nothing is listening', async () => {
    const server = createTcpServer((socket) =>
      socket
        .resume()
        .on('error', () => undefined)
        .end('nonsense\r\n\r\n'),
    );
    await expect(clientAt(`http://127.0.0.1:${await listening(server)}`).get('k')).rejects.toThrow(
      'the server does not speak HTTP',
    );
    await new Promise((resolve) => server.close(resolve));
    const url = `http://127.0.0.1:${await closedPort()}`;
    const why = `cannot reach ${url}: connection refused; is a node running there?`;
    await expect(clientAt(url).get('k')).rejects.toThrow(why);
    await expect(connect(url).get('k')).rejects.toThrow(why);
  });

  test('if connecting hangs, as with a machine that has vanished', async () => {
    const lookup = vi.spyOn(dns, 'lookup').mockImplementation(() => undefined);
    onTestFinished(() => lookup.mockRestore());
    await expect(clientAt('vanished.test', 20).get('k')).rejects.toThrow('no response within 0.02 s');
  });
});
