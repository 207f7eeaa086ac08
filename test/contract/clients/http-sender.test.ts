import { getEventListeners, once } from 'node:events';
import { createServer, type RequestListener, type ServerResponse } from 'node:http';
import { text } from 'node:stream/consumers';
import { describe, expect, onTestFinished, test, vi } from 'vitest';
import { fetchOf } from '../../../src/client/connection/exchange.js';
import { createFetch } from '../../../src/network/requests/fetch.js';
import { createHttpStreams } from '../../../src/network/requests/http.js';
import type { StreamCall } from '../../../src/network/requests/http-call.js';
import { listening } from '../../support/listening.js';

async function serve(listener: RequestListener): Promise<string> {
  const server = createServer(listener);
  onTestFinished(() => server.close().closeAllConnections());
  return `http://127.0.0.1:${await listening(server)}`;
}

/** Calls a server that sends one chunk, and leaves the rest of its response to the test. */
async function unfinished<T>(call: (origin: string) => Promise<T>) {
  const responses: ServerResponse[] = [];
  const reply = await call(await serve((_req, res) => responses.push(res) && res.write('first')));
  const [res] = responses;
  return { reply, res, closed: once(res, 'close') };
}

describe('a stream', () => {
  async function open(parts: Partial<StreamCall> = {}) {
    const call = { path: '/', timeoutMs: 60_000, silenceMs: 60_000, signal: new AbortController().signal, ...parts };
    const { reply, ...server } = await unfinished((origin) => createHttpStreams()({ origin, ...call }));
    const chunks = reply.body[Symbol.asyncIterator]();
    await chunks.next();
    return { chunks, ...server };
  }

  test('times out if the server is silent, but not if the reader is slow', async () => {
    vi.useFakeTimers({ toFake: ['setTimeout', 'clearTimeout'] });
    onTestFinished(() => void vi.useRealTimers());
    const { chunks, res, closed } = await open();
    vi.advanceTimersByTime(600_000);
    res.write('second');
    expect(String((await chunks.next()).value)).toBe('second');
    const failed = expect(chunks.next()).rejects.toMatchObject({ code: 'UND_ERR_BODY_TIMEOUT' });
    await vi.advanceTimersByTimeAsync(60_000);
    await Promise.all([failed, closed]);
  });

  test('fails if it is cut off', async () => {
    const { chunks, res } = await open();
    res.destroy();
    await expect(chunks.next()).rejects.toMatchObject({ code: 'UND_ERR_SOCKET' });
  });

  test("ends with the signal's reason", async () => {
    const caller = new AbortController();
    const { chunks, closed } = await open({ signal: caller.signal });
    const next = chunks.next();
    caller.abort(new Error('enough'));
    await expect(next).rejects.toBe(caller.signal.reason);
    await closed;
  });

  test('releases its connection and its signal if the reader stops', async () => {
    const { signal } = new AbortController();
    const { chunks, closed } = await open({ signal });
    await chunks.return?.();
    await closed;
    await expect.poll(() => getEventListeners(signal, 'abort')).toEqual([]);
  });
});

describe.each([
  ['our fetch', createFetch({})],
  ['the built-in fetch', fetch],
])('%s', (_, send) => {
  const echo: RequestListener = async (req, res) =>
    res.end(`${req.method} ${req.headers.authorization} ${await text(req)}`);
  const ask = fetchOf(send, 'token');

  describe.each([
    ['a plain request', {}],
    ['a request that shows its first headers', { onHeaders: () => undefined }],
  ])('%s', (_, extras) => {
    test.each([301, 307, 308])('resends the body to another server after a %i, but not the token', async (status) => {
      const location = `${await serve(echo)}/a%2Fb?c`;
      const redirect = vi.fn<RequestListener>((_req, res) => res.writeHead(status, { location }).end());
      const response = await ask(await serve(redirect), '/k', { ...extras, method: 'DELETE', body: new Blob(['é']) });
      expect(response).toMatchObject({ redirected: true, url: location });
      expect(await response.text()).toBe('DELETE undefined é');
      expect(redirect).toHaveBeenCalledOnce();
    });

    test('sends the token to the same path on another node', async () => {
      const target = await serve((req, res) => (req.headers.authorization ? echo(req, res) : res.writeHead(401).end()));
      const url = await serve((req, res) => res.writeHead(307, { location: target + req.url }).end());
      const response = await ask(url, '/k?ttl=1', { ...extras, method: 'PUT', body: 'v' });
      expect(await response.text()).toBe('PUT Bearer token v');
    });

    test('keeps the token within an origin', async () => {
      const url = await serve((req, res) =>
        req.url === '/' ? res.writeHead(302, { location: '/next' }).end() : echo(req, res),
      );
      expect(await (await ask(url, '/', extras)).text()).toBe('GET Bearer token ');
    });

    test('stops following a redirect loop', async () => {
      const url = await serve((_req, res) => res.writeHead(307, { location: '/' }).end());
      const end = await ask(url, '/', extras).then(
        ({ status }) => status,
        ({ cause }) => cause.message,
      );
      // The built-in fetch follows redirects itself, and has its own limit.
      expect(end).toBe(send === fetch ? 'redirect count exceeded' : 307);
    });
  });

  test.each([
    [302, 'POST', '/next'],
    [303, 'PUT', '/next'],
    [307, 'GET', 'data:,text'],
  ])('does not follow a %i for %s to %s', async (status, method, location) => {
    const url = await serve((_req, res) => res.writeHead(status, { location }).end());
    expect(await ask(url, '/', { method, onHeaders: () => undefined })).toMatchObject({ status, redirected: false });
  });

  test.each([204, 205, 304])('returns a %i without a body', async (status) => {
    expect(await send(await serve((_req, res) => res.writeHead(status).end()))).toMatchObject({ status, body: null });
  });

  test('closes the connection if the body is cancelled during a read', async () => {
    const { reply, closed } = await unfinished((url) => send(url));
    const reader = reply.body.getReader();
    await reader.read();
    await Promise.all([reader.read(), reader.cancel(), closed]);
  });
});
