import { createServer, type IncomingMessage, type RequestListener, type Server } from 'node:http';
import { text } from 'node:stream/consumers';
import { afterEach, expect, test } from 'vitest';
import { RootRelay } from '../../../src/api/admin/root-relay.js';
import type { MemberTable } from '../../../src/gossip/peers/member-table.js';
import { sendReply, textReply } from '../../../src/network/http/replies.js';
import { closedPort } from '../../support/closed-port.js';
import { listening } from '../../support/listening.js';
import { ReadableMetrics } from '../../support/ports.js';
import { ask } from '../support/ask.js';

const servers: Server[] = [];
afterEach(() => {
  for (const server of servers.splice(0)) server.close().closeAllConnections();
});

function serve(listener: RequestListener): Promise<number> {
  const server = createServer(listener);
  servers.push(server);
  return listening(server);
}

/** A root that records its requests. */
async function fakeRoot(status = 202) {
  const seen: (Pick<IncomingMessage, 'method' | 'url' | 'headers'> & { body: string })[] = [];
  const port = await serve(async (req, res) => {
    seen.push({ method: req.method, url: req.url, headers: req.headers, body: await text(req) });
    if (status === 0) return void res.destroy();
    res.writeHead(req.method === 'GET' ? 200 : status, { location: '/v1/cluster/tasks/t1' }).end('from the root');
  });
  return { port, seen };
}

/** Starts a volunteer that passes on every change, and follows the operation named by the path of a read. */
function volunteer(
  ports: readonly number[],
  { alive = ports, subject = 0, metrics = new ReadableMetrics() } = {},
): Promise<number> {
  const at = (port: number) => ({ host: '127.0.0.1', port });
  const relay = new RootRelay(metrics, {
    roots: { list: { roots: ports.map(at) } },
    live: () => alive.map((port) => ({ address: at(port), isRoot: true, state: 'alive' })),
    rootAddressOf: () => at(subject),
  } as unknown as MemberTable);
  return serve(async (req, res) => {
    const request = { req, res };
    const reply =
      req.method === 'GET'
        ? await relay.follow(request, req.url?.slice(1) ?? '')
        : await relay.pass(request, { body: Buffer.from(await text(req)), subject: 'r' });
    sendReply(res, reply ?? textReply(200, 'own copy'));
  });
}

test('passes the request to a live root that is not its subject, and follows the operation there', async () => {
  const subject = await fakeRoot();
  const down = await fakeRoot();
  const live = await fakeRoot();
  const alive = [subject.port, live.port];
  const port = await volunteer([subject.port, down.port, live.port], { alive, subject: subject.port });
  const answer = await ask(port, 'POST', '/a%2Fb?force=true', { headers: ['Authorization: Bearer t'], body: 'wish' });
  expect([answer.status, answer.body.toString()]).toEqual([202, 'from the root']);
  const headers = { authorization: 'Bearer t', via: expect.any(String) };
  expect(live.seen).toMatchObject([{ method: 'POST', url: '/a%2Fb?force=true', headers, body: 'wish' }]);
  expect((await ask(port, 'GET', '/t1')).body.toString()).toBe('from the root');
  expect((await ask(port, 'GET', '/t2')).body.toString()).toBe('own copy');
  expect([subject.seen, down.seen]).toEqual([[], []]);
});

test('counts the operations whose root it has forgotten', async () => {
  const metrics = new ReadableMetrics();
  const root = await serve((req, res) => res.writeHead(202, { location: req.url }).end());
  const port = await volunteer([root], { metrics });
  for (let at = 0; at <= 64; at++) await ask(port, 'POST', `/t${at}`);
  expect(metrics.value('repram_table_overflows_total', { table: 'relayed_operations' })).toBe(1);
});

test('tries the next root only if the request was not delivered', async () => {
  const broken = await fakeRoot(0);
  const last = await fakeRoot();
  const port = await volunteer([await closedPort(), broken.port, last.port]);
  expect((await ask(port, 'DELETE', '/')).status).toBe(504);
  expect([broken.seen.length, last.seen.length]).toEqual([1, 0]);
});

test('returns 503 if no root is reachable', async () => {
  const { status, body } = await ask(await volunteer([await closedPort()]), 'DELETE', '/');
  expect([status, body.toString()]).toEqual([503, expect.stringContaining('Nothing was changed')]);
});

test('never passes a request on twice, but passes on one that came through a proxy', async () => {
  const root = await fakeRoot();
  const second = await volunteer([root.port]);
  expect((await ask(await volunteer([second]), 'DELETE', '/')).status).toBe(503);
  expect(root.seen).toEqual([]);
  expect((await ask(second, 'DELETE', '/', { headers: ['Via: 1.1 Caddy'] })).status).toBe(202);
});
