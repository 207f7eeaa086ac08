import { connect } from 'node:net';
import { setImmediate as nextTurn } from 'node:timers/promises';
import fc from 'fast-check';
import { afterAll, beforeAll, describe, expect, onTestFinished, test, vi } from 'vitest';
import type { PlainHandler } from '../../../src/network/http/fast-lane.js';
import { HttpServer, type RequestHandler } from '../../../src/network/http/http-server.js';
import type { RunningNode } from '../../../src/node/node.js';
import { requestBytes, requestText } from '../hostile/input.js';
import { type RawAnswer, RawConnection, statusOf } from '../support/raw-connection.js';
import { silentLog, startTestNode } from '../support/test-node.js';

/**
 * Sends the pieces one at a time, letting the server read each, then half-closes. Returns everything received, with
 * time-dependent values removed.
 */
async function converse(port: number, pieces: readonly string[]): Promise<string> {
  const socket = connect({ host: '127.0.0.1', port, noDelay: true, allowHalfOpen: true });
  const answers: Buffer[] = [];
  socket.on('data', (chunk: Buffer) => answers.push(chunk));
  const ended = new Promise((resolve) =>
    socket
      .on('error', () => undefined)
      .on('end', resolve)
      .on('close', resolve),
  );
  await new Promise((resolve) => socket.on('connect', resolve));
  for (const piece of pieces) {
    socket.write(Buffer.from(piece, 'latin1'));
    // The server runs in this process and reads once per event loop turn.
    await nextTurn();
    await nextTurn();
  }
  socket.end();
  await ended;
  socket.destroy();
  return Buffer.concat(answers)
    .toString('latin1')
    .replace(/^(Date|X-Created-At|X-Fencing-Number|X-Remaining-TTL|ETag): .*$/gm, '$1')
    .replace(WITH_TAG, (_, length, rest, tag) => `Content-Length: ${length - tag.length}${rest}`);
}

/**
 * Matches a response whose body contains an ETag. Tags differ in length, so `Content-Length` is compared without the
 * tag.
 */
const WITH_TAG = /Content-Length: (\d+)(\r\n(?:.+\r\n)*\r\n.*?the current ETag is) ("[^"]+")/g;

describe('a node responds the same with and without the fast lane', () => {
  let nodes: readonly RunningNode[];
  beforeAll(async () => {
    const start = (hasFastLane: boolean) => startTestNode({}, silentLog, { hasFastLane });
    nodes = [await start(true), await start(false)];
    // A new node answers conditional writes with 503 until it has voters, and the two nodes get them at different times.
    const remove = requestText('DELETE', '/v1/data/absent');
    for (const { port } of nodes) {
      await vi.waitFor(async () => expect(await converse(port, [remove])).toContain('404 Not Found'), 60_000);
    }
  });
  afterAll(() => Promise.all(nodes.map((node) => node.stop())));

  let runs = 0;
  const expectAlike = async (pieces: readonly string[]): Promise<void> => {
    // Each run uses new keys, so that earlier writes don't affect it.
    const run = String(runs++).padStart(3, '0');
    const sent = pieces.map((piece) => piece.replaceAll('KEY', run));
    const [withLane, without] = await Promise.all(nodes.map(({ port }) => converse(port, sent)));
    expect(withLane).toBe(without);
  };

  const value = '/v1/data/KEY';
  const target = fc.constantFrom(
    ...[value, value, `${value}?ttl=400`, `${value}?ttl=x`, `${value}?ttl=1&ttl=2`, `${value}?consistency=quorum`],
    ...[`${value}%C3%A4%2F`, '/v1/data/%zz', '/v1/data/', '/livez', '/v1/nowhere', '/a#b', '*', '/"<>', '/ü'],
    ...['current=true', 'current=false', 'current=x', 'current=true&consistency=all', 'current=true&wait=0'].map(
      (query) => `${value}?${query}`,
    ),
    `http://x${value}`,
  );
  const method = fc.constantFrom('GET', 'PUT', 'HEAD', 'OPTIONS', 'POST', 'DELETE', 'get', 'PRI', '');
  const body = fc.constantFrom(
    // The kernel accepts a response of this size in one write, so it arrives even if the client sends extra bytes.
    ...['', 'abc', '0\r\n\r\n', '\r\n\r\n', '\r\n', 'x'.repeat(20_000)],
    requestText('GET', `${value}-smuggled`),
  );
  const field = fc.constantFrom(
    ...['Host: other', 'Accept: */*', 'accept:x', 'X-Odd: 1', 'X-TTL: 500', 'X-TTL: x', 'If-None-Match: *'],
    ...['Connection: keep-alive', 'Connection: close', 'Connection: content-length', 'Proxy-Connection: close'],
    ...['Transfer-Encoding: chunked', 'Transfer-Encoding: identity', 'Content-Length: 3', 'Content-Length: +3'],
    ...['Content-Length: 0x3', 'Content-Length: 3, 3', 'Content-Length : 3', 'Content-Length: 03', ' folded', 'Empty:'],
    ...['Expect: 100-continue', 'Expect: more', 'Upgrade: h2c', 'A: \t b \t', 'X: \x01', 'X: ü', 'Bad Name: 1'],
    ...['X: a\nContent-Length: 5', 'X: a\rContent-Length: 5', 'No-Colon', ': none'],
  );
  const withBody = (verb: string, url: string, text: string, fields: readonly string[] = []): string =>
    Buffer.from(requestBytes(verb, url, text, fields)).toString('latin1');
  const plain = fc.tuple(fc.constantFrom('GET', 'PUT'), body).map(([verb, text]) => withBody(verb, value, text));
  const proper = fc
    .tuple(method, target, body, fc.array(field, { maxLength: 1 }))
    .map(([verb, url, text, fields]) => withBody(verb, url, text, fields));
  const chunked = body.map((text) => {
    const chunks = text === '' ? '' : `${text.length.toString(16)}\r\n${text}\r\n`;
    return requestText('PUT', value, ['Transfer-Encoding: chunked'], `${chunks}0\r\n\r\n`);
  });
  const old = target.map((url) => requestText('GET', url).replace('HTTP/1.1', 'HTTP/1.0'));
  const odd = fc
    .tuple(method, target, fc.array(field, { maxLength: 3 }), body)
    .map(([verb, url, fields, text]) => requestText(verb, url, fields, text));
  const requests = fc.array(fc.oneof({ weight: 4, arbitrary: plain }, proper, chunked, old, odd), {
    minLength: 1,
    maxLength: 6,
  });

  test('for random requests sent one at a time', () =>
    fc.assert(fc.asyncProperty(requests, expectAlike), { numRuns: 300 }));

  test('for random requests split at random points', async () => {
    const cutting = fc.array(fc.double({ min: 0, max: 1, noNaN: true }), { maxLength: 5 });
    const claim = fc.asyncProperty(requests, cutting, async (texts, cuts) => {
      const text = texts.join('');
      const places = [0, ...cuts.map((cut) => Math.floor(cut * text.length)).sort((a, b) => a - b), text.length];
      await expectAlike(places.slice(1).map((place, at) => text.slice(places[at], place)));
    });
    await fc.assert(claim, { numRuns: 300 });
  });
});

describe('a connection', () => {
  const OK = { status: 200, headers: [], body: Buffer.from('lane') };

  /**
   * Starts a server with a fake fast lane. A GET is answered immediately, a PUT is answered when the test releases it,
   * and a POST throws after it has started.
   */
  async function serve(options: { readonly keepAliveMs?: number } = {}) {
    const server = new HttpServer(options);
    onTestFinished(() => server.destroy());
    const writes: (() => void)[] = [];
    const plain: PlainHandler = {
      answer: ({ method, fields }, _body, _socket, onAnswer) => {
        if (!fields.isUsual) return false;
        if (method === 'GET') onAnswer(OK);
        else writes.push(() => onAnswer({ ...OK, body: Buffer.from(method) }));
        if (method === 'POST') throw new Error('forced');
        return true;
      },
      failed: () => ({ ...OK, status: 500 }),
      unread: () => undefined,
    };
    const request: RequestHandler = (req, res) => void req.resume().on('end', () => res.end('node:http'));
    const port = await server.listen(0, '127.0.0.1', () => {
      return { request, expectation: request, unknownExpectation: request, plain };
    });
    const send = async (method: string): Promise<RawConnection> => {
      const connection = await RawConnection.open(port);
      connection.send(requestText(method, '/'));
      return connection;
    };
    return { port, server, writes, send };
  }

  const textOf = async (connection: RawConnection): Promise<string> =>
    ((await connection.answer()) as RawAnswer).body.toString();

  const GET = requestText('GET', '/');
  const sendPieces = async (connection: RawConnection, pieces: readonly string[]): Promise<void> => {
    for (const piece of pieces) {
      connection.send(piece);
      await nextTurn();
      await nextTurn();
    }
  };

  test.each([
    ['an unknown header', [requestText('GET', '/', ['X-Odd: 1'])]],
    ['long headers', [requestText('GET', '/', [`X-Odd: ${'x'.repeat(3000)}`])]],
    ['headers in two pieces', [GET.slice(0, 9), GET.slice(9)]],
    ['a body that comes later', [requestText('PUT', '/', ['Content-Length: 4']), 'ab', 'cd']],
    ['a chunked body', [requestText('PUT', '/', ['Transfer-Encoding: chunked']), '1\r\na\r\n0\r\n\r\n']],
  ])('returns to the fast lane after a request with %s', async (_, pieces) => {
    const connection = await (await serve()).send('GET');
    const texts = [await textOf(connection)];
    for (const each of [pieces, [GET], pieces, [GET]]) {
      await sendPieces(connection, each);
      texts.push(await textOf(connection));
    }
    expect(texts).toEqual(['lane', 'node:http', 'lane', 'node:http', 'lane']);
  });

  test('returns to the fast lane after a body of unknown length, even if all later requests have bodies', async () => {
    const connection = await RawConnection.open((await serve()).port);
    const WITH_BODY = requestText('GET', '/', ['Content-Length: 2'], 'ab');
    const texts: string[] = [];
    for (const pieces of [[WITH_BODY.slice(0, 9), WITH_BODY.slice(9)], [WITH_BODY], [WITH_BODY]]) {
      await sendPieces(connection, pieces);
      texts.push(await textOf(connection));
    }
    expect(texts).toEqual(['node:http', 'node:http', 'lane']);
  });

  test('leaves the first request to node:http if empty lines have started its timeout for headers', async () => {
    const { port } = await serve();
    expect((await converse(port, ['\r\n\r\n', GET])).match(/node:http|lane/g)).toEqual(['node:http']);
  });

  test.each([
    ['a body', requestText('PUT', '/', [`Content-Length: ${GET.length}`]), 1],
    ['the headers of a pipelined request', `${requestText('GET', '/', ['X-Odd: 1'])}GET / HTTP/1.1\r\nX-Odd: `, 2],
  ])('does not take the rest of %s for a request', async (_, first, answers) => {
    const { port } = await serve();
    const text = await converse(port, [first, GET]);
    expect(text.match(/node:http|lane/g)).toEqual(Array(answers).fill('node:http'));
  });

  test('answers a request pipelined behind a pending write in order, in the fast lane or in node:http', async () => {
    const { writes, send } = await serve();
    for (const [fields, next] of [
      [[], 'lane'],
      [['X-Odd: 1'], 'node:http'],
    ] as const) {
      const connection = await send('PUT');
      await expect.poll(() => writes).toHaveLength(1);
      connection.send(requestText('GET', '/', fields));
      connection.socket.end();
      await nextTurn();
      writes.pop()?.();
      expect([await textOf(connection), await textOf(connection)]).toEqual(['PUT', next]);
      expect(await connection.ended()).toBe(true);
    }
  });

  test('gets its response after a half-close, even while other clients are connecting', async () => {
    const { port } = await serve();
    const open = () => Array.from({ length: 100 }, () => RawConnection.open(port));
    const clients = await Promise.all(open());
    const others = open();
    await others[0];
    for (const [i, { socket }] of clients.entries())
      socket.end(requestText('GET', '/', i % 2 === 0 ? [] : ['X-Odd: 1']));
    const texts = await Promise.all(clients.map(textOf));
    expect(texts).toEqual(clients.map((_, i) => (i % 2 === 0 ? 'lane' : 'node:http')));
    for (const other of await Promise.all(others)) other.close();
  });

  test('gets only one response for a failed write, even if the write later reaches its quorum', async () => {
    const { writes, send } = await serve();
    const connection = await send('POST');
    expect(statusOf(await connection.answer())).toBe(500);
    connection.send(requestText('PUT', '/'));
    await expect.poll(() => writes).toHaveLength(2);
    for (const write of writes) write();
    expect(await textOf(connection)).toBe('PUT');
  });

  test('is closed after the idle timeout, but not while a write is pending', async () => {
    const { writes, send } = await serve({ keepAliveMs: 20 });
    const writing = await send('PUT');
    const idle = await send('GET');
    expect(statusOf(await idle.answer())).toBe(200);
    expect(await idle.ended()).toBe(true);
    writes[0]?.();
    expect(statusOf(await writing.answer())).toBe(200);
    expect(await writing.ended()).toBe(true);
  });

  test('gets the response to a pending write before the server closes', async () => {
    const { server, writes, send } = await serve();
    const writing = await send('PUT');
    const idle = await send('GET');
    await idle.answer();
    await expect.poll(() => writes).toHaveLength(1);
    const closed = server.close();
    expect(await idle.ended()).toBe(true);
    writes[0]?.();
    expect(statusOf(await writing.answer())).toBe(200);
    await closed;
  });
});
