import { once } from 'node:events';
import { createConnection } from 'node:net';
import { afterAll, expect, test } from 'vitest';
import { WebSocket } from 'ws';
import { connect } from '../../../src/client/index.js';
import { OPERATIONS } from '../../../src/contract/session-format.js';
import { metric } from '../support/ask.js';
import { startDivided } from '../support/divided-nodes.js';
import { encodeCalls, openSession } from '../support/session-calls.js';

const { nodes, state, stop } = await startDivided();
const [minority, majority] = nodes;
const urls = nodes.map(({ url }) => url);
afterAll(stop);

test.each(['/v1/data/k', '/v1/keys', '/v1/health', '/readyz'])('a node that is cut off marks %s', async (path) => {
  const headersAt = async (url: string) =>
    (await fetch(url + path, { headers: { origin: 'http://localhost:3000' } })).headers;
  const headers = await headersAt(minority.url);
  expect(headers.get('x-repram-cut-off')).toBe('true');
  expect(headers.get('access-control-expose-headers')).toContain('X-REPRAM-Cut-Off');
  expect((await headersAt(majority.url)).has('x-repram-cut-off')).toBe(false);
});

test.each(['GET', 'PUT'])('the fast lane marks a %s', async (method) => {
  const socket = createConnection(minority.port, '127.0.0.1');
  socket.write(`${method} /v1/data/plain HTTP/1.1\r\nHost: node\r\nContent-Length: 0\r\n\r\n`);
  expect(String(await once(socket, 'data'))).toContain('\r\nX-REPRAM-Cut-Off: true\r\n');
  socket.destroy();
});

test('a session is marked only after its client has said that it can fail over', async () => {
  const { ws, answers } = await openSession(minority.port);
  for (const [id, canFailOver] of [false, true].entries()) {
    ws.send(encodeCalls([[id, { operation: OPERATIONS.GET, key: 'k', canFailOver }]]));
    await expect.poll(() => answers.get(id)).toMatchObject({ status: 404, isCutOff: canFailOver });
  }
  ws.close();
});

test('a deadline can say that the client can fail over', async () => {
  const { ws, answers } = await openSession(minority.port);
  ws.send(encodeCalls([[0, { operation: OPERATIONS.DEADLINE, key: '', body: '0-1', canFailOver: true }]]));
  ws.send(encodeCalls([[1, { operation: OPERATIONS.PUT, key: 'k', body: 'x', isCache: true }]]));
  while (!answers.has(1)) await once(ws, 'message');
  expect(answers.get(1)?.isCutOff).toBe(true);
  ws.close();
});

test('a watch gets a cut-off event only if it asks for one', async () => {
  const kindsWith = async (query: string) => {
    const reader = (await fetch(`${minority.url}/v1/watch${query}`)).body?.getReader();
    const text = new TextDecoder().decode((await reader?.read())?.value);
    await reader?.cancel();
    return text.match(/(?<=^event: ).*/gm);
  };
  expect([await kindsWith(''), await kindsWith('?failover=true')]).toEqual([['hello'], ['cut-off', 'hello']]);
  expect((await fetch(`${minority.url}/v1/watch?failover=maybe`)).status).toBe(400);
});

test('pending waits and watches move to the majority, over HTTP and sessions', async () => {
  state.isCutOff = false;
  await majority.client.put('late/k', 'x');
  const calls = ([false, WebSocket] as const).flatMap((Socket) => {
    const watch = connect(urls, { WebSocket: Socket }).watch('late/', { existing: true });
    return [
      connect(urls, { WebSocket: Socket }).wait('late/k'),
      watch.next().then(({ value }) => watch.return().then(() => value)),
    ];
  });
  await expect.poll(() => metric(minority.port, 'repram_waits')).toBe(2);
  await expect.poll(() => metric(minority.port, 'repram_watch_streams')).toBe(1);
  state.isCutOff = true;
  expect(await Promise.all(calls)).toMatchObject(Array(4).fill({ key: 'late/k' }));
}, 15_000);
