import { createHmac } from 'node:crypto';
import { afterEach, describe, expect, test } from 'vitest';
import type { NodeConfig } from '../../../src/config/node-config.js';
import type { RunningNode } from '../../../src/node/node.js';
import { ask, metric } from '../support/ask.js';
import { expectBaseHeaders } from '../support/base-headers.js';
import { startTestNode } from '../support/test-node.js';

let node: RunningNode | undefined;
afterEach(async () => {
  await node?.stop();
  node = undefined;
});

async function start(overrides: Partial<NodeConfig>): Promise<number> {
  node = await startTestNode(overrides);
  return node.port;
}

/** So slow that no token is refilled during a test. */
const SLOW_RATE = 0.01;

const PING = JSON.stringify({ type: 'PING', from: 'peer', timestamp: 1 });
const message = (port: number, body: string, headers: readonly string[] = []) =>
  ask(port, 'POST', '/v1/gossip/message', { body, headers });
const health = (port: number, headers: readonly string[] = []) => ask(port, 'GET', '/v1/health', { headers });

describe('the rate limit', () => {
  test('returns 429 with Retry-After once a client has used up its burst', async () => {
    const port = await start({ rateLimit: 2 });
    const statuses: number[] = [];
    for (let i = 0; i < 4; i++) statuses.push((await health(port)).status);
    expect(statuses).toEqual([200, 200, 200, 200]);
    const limited = await health(port);
    expect(limited).toMatchObject({
      status: 429,
      body: Buffer.from('Rate limit exceeded'),
      headers: { 'retry-after': '1' },
    });
    expectBaseHeaders(limited.headers);
  });

  test.each([
    [0, [], null],
    [0, ['X-Forwarded-For: 127.0.0.1'], 10_000],
    [50, [], 50],
  ])('with the setting %s and the headers %j, is reported as %s', async (rateLimit, headers, shown) => {
    const port = await start({ rateLimit, trustProxy: true });
    const { body } = await ask(port, 'GET', '/v1/status', { headers });
    expect(JSON.parse(body.toString()).rate_limit).toBe(shown);
  });

  test('allows one request even at a very low rate, and says when to retry', async () => {
    const port = await start({ rateLimit: SLOW_RATE });
    expect((await health(port)).status).toBe(200);
    expect(await health(port)).toMatchObject({ status: 429, headers: { 'retry-after': '100' } });
  });

  test('counts every client route, including unknown paths', async () => {
    const ways = [
      ['GET', '/v1/data/k'],
      ['PUT', '/v1/data/k'],
      ['GET', '/v1/keys'],
      ['GET', '/nowhere'],
      ['OPTIONS', '/v1/data/k'],
    ] as const;
    const port = await start({ rateLimit: ways.length / 2, trustProxy: true });
    for (const [method, target] of ways) expect((await ask(port, method, target)).status).not.toBe(429);
    // On a slow machine one token may be refilled in the meantime, but not two.
    for (const [method, target] of ways) {
      const statuses = [(await ask(port, method, target)).status, (await ask(port, method, target)).status];
      expect(statuses).toContain(429);
    }
  });

  test('does not apply to gossip or supervisor probes', async () => {
    const port = await start({ rateLimit: SLOW_RATE });
    await health(port);
    expect((await health(port)).status).toBe(429);
    for (let i = 0; i < 20; i++) expect((await message(port, PING)).status).toBe(200);
    for (const probe of ['/livez', '/readyz', '/']) expect((await ask(port, 'GET', probe)).status).not.toBe(429);
  });

  test('is not consumed by gossip', async () => {
    const port = await start({ rateLimit: SLOW_RATE });
    for (let i = 0; i < 20; i++) await message(port, PING);
    expect((await health(port)).status).toBe(200);
  });

  test('is consumed by gossip that lacks a valid signature', async () => {
    const port = await start({ rateLimit: 2, clusterSecrets: ['s'] });
    const statuses: number[] = [];
    for (let i = 0; i < 3; i++) statuses.push((await message(port, PING)).status);
    statuses.push((await message(port, PING, [`X-Repram-Signature: ${'0'.repeat(64)}`])).status);
    expect(statuses).toEqual([403, 403, 403, 403]);
    expect((await message(port, PING)).status).toBe(429);
    expect((await message(port, PING, [`X-Repram-Signature: ${'0'.repeat(64)}`])).status).toBe(429);
    expect((await health(port)).status).toBe(429);
    expect((await message(port, PING, [`X-Repram-Signature: ${hmac('s', PING)}`])).status).toBe(200);
  });

  test('uses the last X-Forwarded-For entry if the proxy is trusted', async () => {
    const port = await start({ rateLimit: SLOW_RATE, trustProxy: true, allowFrom: ['192.0.2.0/24'] });
    const from = (forwarded: string) => health(port, [`X-Forwarded-For: ${forwarded}`]).then(({ status }) => status);
    expect(await from('192.0.2.1')).toBe(200);
    expect(await from('192.0.2.1')).toBe(429);
    expect(await from('192.0.2.2')).toBe(200);
    expect(await from('forged, 192.0.2.2')).toBe(429);
    expect(await from('192.0.2.77, 192.0.2.3')).toBe(200);
    expect(await from('192.0.2.78, 192.0.2.3')).toBe(429);
    expect(await from('2001:db8::1')).toBe(200);
    expect(await from('2001:db8::ffff')).toBe(429);
    expect(await from('nonsense')).toBe(200);
    expect(await from('more nonsense')).toBe(429);
    expect(await metric(port, 'repram_rate_limited_requests_total', ['X-Forwarded-For: 192.0.2.250'])).toBe(5);
  });

  test('gives each client behind two proxies its own limit', async () => {
    const port = await start({ rateLimit: SLOW_RATE, trustProxy: true, proxyRanges: ['203.0.113.0/24'] });
    const from = (forwarded: string) => health(port, [`X-Forwarded-For: ${forwarded}`]).then(({ status }) => status);
    expect(await from('192.0.2.1, 203.0.113.10')).toBe(200);
    expect(await from('192.0.2.2, 203.0.113.10')).toBe(200);
    expect(await from('192.0.2.77, 192.0.2.1, 203.0.113.11')).toBe(429);
  });

  test('ignores X-Forwarded-For if the proxy is not trusted', async () => {
    const port = await start({ rateLimit: SLOW_RATE });
    expect((await health(port, ['X-Forwarded-For: 192.0.2.1'])).status).toBe(200);
    expect((await health(port, ['X-Forwarded-For: 192.0.2.2'])).status).toBe(429);
  });
});

describe('the cluster secret', () => {
  const SECRET = 'geheim ü';
  const BOOTSTRAP = JSON.stringify({ node_id: 'b', address: '127.0.0.1', http_port: 1 });

  test.each([
    ['accepts a valid signature', (body: string) => [hmac(SECRET, body)], 200, undefined],
    ['rejects a missing signature', () => [], 403, 'Missing signature'],
    ['rejects two signatures', (body: string) => [hmac(SECRET, body), hmac(SECRET, body)], 403, 'Invalid signature'],
  ])('%s', async (_, sign, status, text) => {
    const port = await start({ clusterSecrets: [SECRET] });
    for (const [path, body] of [
      ['/v1/gossip/message', PING],
      ['/v1/bootstrap', BOOTSTRAP],
    ] as const) {
      const headers = sign(body).map((signature) => `X-Repram-Signature: ${signature}`);
      const answer = await ask(port, 'POST', path, { body, headers });
      expect(answer.status).toBe(status);
      if (text !== undefined) expect(answer.body.toString()).toBe(text);
      expectBaseHeaders(answer.headers);
    }
  });

  test('is not required from clients', async () => {
    const port = await start({ clusterSecrets: [SECRET] });
    expect((await ask(port, 'PUT', '/v1/data/k', { body: 'v' })).status).toBe(201);
    expect((await health(port)).status).toBe(200);
  });
});

describe('the storage cap', () => {
  const MIB = 1024 * 1024;
  const put = (port: number, key: string, size: number) =>
    ask(port, 'PUT', `/v1/data/${key}`, { body: Buffer.alloc(size, key) });
  const gossipPut = (port: number, id: string, size: number) =>
    message(
      port,
      JSON.stringify({
        type: 'PUT',
        from: 'peer',
        timestamp: Math.floor(Date.now() / 1000),
        message_id: id,
        key: 'gossiped',
        data: Buffer.alloc(size, 'g').toString('base64'),
        ttl: 300,
      }),
    );

  test('returns 507 to clients and peers, and leaves stored values unchanged', async () => {
    const port = await start({ maxStorageBytes: MIB });
    expect((await put(port, 'a', MIB / 2)).status).toBe(201);
    const full = await put(port, 'b', MIB);
    expect(full).toMatchObject({ status: 507, body: Buffer.from('Node storage capacity exceeded') });
    expectBaseHeaders(full.headers);
    expect((await put(port, 'a', MIB)).status).toBe(507);
    expect((await gossipPut(port, 'm-1', MIB)).status).toBe(507);
    expect((await ask(port, 'GET', '/v1/data/a')).body.equals(Buffer.alloc(MIB / 2, 'a'))).toBe(true);
    expect((await ask(port, 'GET', '/v1/data/gossiped')).status).toBe(404);
    expect((await put(port, 'b', 1000)).status).toBe(201);
  });

  test("does not treat a peer's retry of a rejected write as a duplicate", async () => {
    const port = await start({ maxStorageBytes: MIB });
    await put(port, 'a', MIB / 2);
    expect((await gossipPut(port, 'm-1', MIB / 2)).status).toBe(507);
    expect((await put(port, 'a', 10)).status).toBe(201);
    expect((await gossipPut(port, 'm-1', MIB / 2)).status).toBe(200);
    expect((await ask(port, 'GET', '/v1/data/gossiped')).body).toHaveLength(MIB / 2);
  });
});

function hmac(secret: string, body: string): string {
  return createHmac('sha256', secret).update(body).digest('hex');
}
