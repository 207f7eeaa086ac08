import { afterAll, beforeAll, describe, expect, onTestFinished, test, vi } from 'vitest';
import { OPERATIONS } from '../../../src/contract/session-format.js';
import type { RunningNode } from '../../../src/node/node.js';
import { MemoryStore } from '../../../src/store/memory-store.js';
import { RecordingLog } from '../../support/ports.js';
import { requestBytes, requestText } from '../hostile/input.js';
import { ask, json, metric } from '../support/ask.js';
import { exchange, RawConnection, statusOf } from '../support/raw-connection.js';
import { encodeCalls, openSession } from '../support/session-calls.js';
import { startTestNode } from '../support/test-node.js';

let node: RunningNode;
beforeAll(async () => {
  node = await startTestNode({ nodeId: 'api', enclave: 'lab' });
  await node.caughtUp;
});
afterAll(() => node.stop());

describe('methods', () => {
  const CONTROL = [
    '/livez',
    '/readyz',
    '/v1/health',
    '/v1/status',
    '/v1/topology',
    '/v1/keys',
    '/v1/metrics',
    '/',
    '/metrics',
  ];

  test.each([
    ...CONTROL.map((path) => [path, 'GET, HEAD, OPTIONS', 'PUT'] as const),
    ['/v1/data/k', 'GET, HEAD, PUT, DELETE, OPTIONS', 'POST'] as const,
    ['/v1/gossip/message', 'POST, OPTIONS', 'GET'] as const,
    ['/v1/bootstrap', 'POST, OPTIONS', 'PUT'] as const,
  ])('%s sends Allow: %s in its 405 for %s', async (path, allow, wrong) => {
    for (const method of [wrong, 'PATCH', ...(allow.includes('DELETE') ? [] : ['DELETE'])]) {
      const answer = await ask(node.port, method, path);
      expect(answer).toMatchObject({ status: 405, headers: { allow } });
    }
  });

  test.each(CONTROL)('HEAD %s matches GET, without the body', async (path) => {
    const get = await ask(node.port, 'GET', path);
    const head = await ask(node.port, 'HEAD', path);
    expect(head.status).toBe(get.status);
    expect(head.headers['content-type']).toBe(get.headers['content-type']);
    expect(head.body).toHaveLength(0);
  });
});

test.each(['/v1/ws', '/v1/gossip/mux'])(
  '%s returns 426 without an upgrade and names the required protocol',
  async (path) => {
    const headers = { connection: 'Upgrade', upgrade: 'websocket' };
    expect(await ask(node.port, 'GET', path)).toMatchObject({ status: 426, headers });
  },
);

test('a client that offers an HTTP/2 upgrade with every request is served normally', async () => {
  const offer = ['Connection: Upgrade, HTTP2-Settings', 'Upgrade: h2c', 'HTTP2-Settings: AAMAAABk'];
  const connection = await RawConnection.open(node.port);
  connection.send(requestBytes('PUT', '/v1/data/offered', 'value', offer));
  expect(statusOf(await connection.answer())).toBe(201);
  connection.send(requestText('GET', '/v1/data/offered', offer));
  const answer = await connection.answer();
  connection.close();
  expect(typeof answer === 'string' ? answer : answer.body.toString()).toBe('value');
});

describe('CORS', () => {
  const ORIGIN = ['Origin: https://app.example'];

  test.each([
    ['GET', '/v1/health'],
    ['GET', '/v1/data/none'],
    ['PUT', '/v1/data/cors'],
    ['GET', '/nowhere'],
    ['DELETE', '/v1/data/k'],
    ['POST', '/v1/gossip/message'],
  ])('%s %s echoes the origin, and sends no CORS headers without one', async (method, target) => {
    const answer = await ask(node.port, method, target, { headers: ORIGIN });
    expect(answer.headers).toMatchObject({
      'access-control-allow-origin': 'https://app.example',
      'access-control-expose-headers':
        'ETag, Retry-After, X-Created-At, X-Fencing-Number, X-Original-TTL, X-Remaining-TTL, X-REPRAM-Cut-Off, X-REPRAM-Weak, X-REPRAM-Key, X-REPRAM-Node, X-Value-Size, X-REPRAM-Time, X-REPRAM-Cluster-Id, X-REPRAM-Enclave, X-REPRAM-Error',
      vary: 'Origin',
    });
    const without = await ask(node.port, method, target);
    expect(Object.keys(without.headers).filter((name) => name.startsWith('access-control'))).toEqual([]);
  });

  test.each(['/v1/data/k', '/v1/gossip/message', '/nowhere', '*'])(
    'OPTIONS %s returns a preflight response',
    async (target) => {
      const answer = await ask(node.port, 'OPTIONS', target, {
        headers: [...ORIGIN, 'Access-Control-Request-Method: PUT'],
      });
      expect(answer.status).toBe(200);
      expect(answer.body).toHaveLength(0);
      expect(answer.headers).toMatchObject({
        'access-control-allow-origin': 'https://app.example',
        'access-control-allow-methods': 'GET, HEAD, PUT, POST, DELETE, OPTIONS',
        'access-control-allow-headers':
          'Authorization, Content-Type, If-Match, If-None-Match, Last-Event-ID, X-TTL, X-Repram-Signature',
        'access-control-max-age': '3600',
      });
    },
  );
});

describe('a preflight request', () => {
  const headers = ['Origin: https://app.example', 'Access-Control-Request-Method: PUT'];
  const allowedFor = async (asked: string) => {
    const answer = await ask(node.port, 'OPTIONS', '/v1/data/k', {
      headers: [...headers, `Access-Control-Request-Headers: ${asked}`],
    });
    return answer.headers['access-control-allow-headers'];
  };

  test("allows any headers that a page's libraries add", async () => {
    expect(await allowedFor('baggage,sentry-trace, x-requested-with')).toMatch(
      /X-Repram-Signature, baggage,sentry-trace, x-requested-with$/,
    );
    expect(await allowedFor('<script>')).toMatch(/X-Repram-Signature$/);
  });

  test('does not count against the rate limit', async () => {
    const slow = await startTestNode({ rateLimit: 1 });
    const answers = await Promise.all(
      Array.from({ length: 20 }, () => ask(slow.port, 'OPTIONS', '/v1/data/k', { headers })),
    );
    await slow.stop();
    expect(new Set(answers.map(({ status }) => status))).toEqual(new Set([200]));
  });
});

describe('node information', () => {
  test('health reports the node id, network and enclave', async () => {
    const answer = await ask(node.port, 'GET', '/v1/health');
    expect(answer.headers['content-type']).toMatch(/^application\/json/);
    expect(json(answer)).toEqual({ status: 'healthy', node_id: 'api', network: 'private', enclave: 'lab' });
  });

  test('status adds uptime and memory', async () => {
    const status = json(await ask(node.port, 'GET', '/v1/status'));
    expect(status).toMatchObject({ status: 'healthy', node_id: 'api', network: 'private', enclave: 'lab' });
    expect(status['uptime']).toMatch(/^\d+s$/);
    const { rss, heap_used, heap_total, external } = status['memory'] as Record<string, number>;
    for (const bytes of [rss, heap_used, heap_total, external]) expect(bytes).toBeGreaterThan(0);
    expect(status).toMatchObject({ members: { up: 0, down: 0 }, quorum: { needed: 1, live: 1 }, storage: {} });
  });

  test('topology lists the nodes that have joined', async () => {
    const storage = { keys: expect.any(Number), bytes: expect.any(Number), max_bytes: expect.any(Number) };
    const voters = {
      list: expect.any(String),
      seats: expect.any(Number),
      running: expect.any(Array),
      can_vote: expect.any(Boolean),
    };
    const alone = {
      node_id: 'api',
      enclave: 'lab',
      tokens: { client: false, admin: false },
      slots: { used: 0, free: 100 },
      replication: 3,
      lag_ms: expect.any(Number),
      peers: [],
      dead: [],
      role: 'substrate',
      children: [],
      storage,
      reach: { data: 'loopback', peers: 'loopback' },
    };
    expect(json(await ask(node.port, 'GET', '/v1/topology'))).toEqual({ ...alone, voters });
    const joiner = { node_id: 'b', address: '127.0.0.1', gossip_port: 1, http_port: 1, enclave: 'other' };
    expect(await ask(node.port, 'POST', '/v1/bootstrap', { body: JSON.stringify(joiner) })).toMatchObject({
      status: 200,
    });
    expect(json(await ask(node.port, 'GET', '/v1/topology'))['peers']).toEqual([
      { id: 'b', address: '127.0.0.1', http_port: 1, enclave: 'other' },
    ]);
    const [verbose] = json(await ask(node.port, 'GET', '/v1/topology?verbose'))['peers'] as Record<string, unknown>[];
    expect(verbose?.['x']).toMatchObject({ state: expect.stringMatching(/^(alive|suspect)$/) });
  });

  test('the liveness and readiness probes succeed', async () => {
    expect(await ask(node.port, 'GET', '/livez')).toMatchObject({ status: 200, body: Buffer.from('ok') });
    expect(await ask(node.port, 'GET', '/readyz')).toMatchObject({ status: 200, body: Buffer.from('ready') });
    const verbose = await ask(node.port, 'GET', '/readyz?verbose');
    expect(verbose.body.toString()).toMatch(
      /^\[\+\] serving: accepting requests\n\[\+\] member: not removed\n\[\+\] cluster: [\da-f]{16}\n\[\+\] peers: \d+ live[^\n]*\n\[\+\] tree: member, 0 attached\n\[\+\] data: [\w .]+\nready\n$/,
    );
  });
});

test('a node that is still looking for its cluster reports that it is not ready', async () => {
  const looking = await startTestNode({ peers: [{ host: '127.0.0.1', port: 1 }] });
  const answer = await ask(looking.port, 'GET', '/readyz?verbose');
  // Load balancers probe this path.
  expect(await ask(looking.port, 'GET', '/')).toMatchObject({ status: 503, body: Buffer.from('not ready') });
  await looking.stop();
  expect(answer.status).toBe(503);
  expect(answer.body.toString()).toMatch(
    /^\[-\] data: looking for the cluster that this node belongs to\nnot ready\n$/m,
  );
});

test('an internal error returns 500 without details, and logs the request and the stack', async () => {
  const log = new RecordingLog();
  const faulty = await startTestNode({}, log);
  onTestFinished(() => faulty.stop());
  const { ws, answers } = await openSession(faulty.port);
  const get = vi.spyOn(MemoryStore.prototype, 'get').mockImplementation(() => {
    throw new Error('broken');
  });
  onTestFinished(() => get.mockRestore());
  // The second request bypasses the fast lane and goes to node:http.
  for (const headers of [[], ['X-Odd: 1']]) {
    const answer = await ask(faulty.port, 'GET', '/v1/data/k', { headers });
    expect(answer).toMatchObject({ status: 500, body: Buffer.from('Internal error') });
  }
  ws.send(encodeCalls([[1, { operation: OPERATIONS.GET, key: 'k' }]]));
  await expect.poll(() => answers.get(1)).toMatchObject({ status: 500 });
  const where = { reason: 'broken', stack: expect.stringContaining('at MemoryStore') };
  const request = {
    message: 'request failed with an internal error',
    fields: { method: 'GET', path: '/v1/data/k', ...where },
  };
  const call = {
    message: 'session call failed with an internal error',
    fields: { operation: 'GET', key: 'k', ...where },
  };
  expect(log.lines.filter(({ level }) => level === 'error')).toMatchObject([request, request, call]);
});

describe('metrics', () => {
  const SAMPLE =
    /^([a-zA-Z_:][\w:]*)(?:\{(?:[a-zA-Z_]\w*="(?:[^"\\\n]|\\.)*",?)*\})? (?:[+-]?(?:\d+(?:\.\d+)?(?:e[+-]?\d+)?|Inf)|NaN)$/;
  const COMMENT = /^# (HELP [a-zA-Z_:][\w:]* \S.*|TYPE [a-zA-Z_:][\w:]* (counter|gauge|histogram|summary|untyped))$/;

  test('use the Prometheus text format and declare each type before its series', async () => {
    const answer = await ask(node.port, 'GET', '/metrics');
    expect(answer.headers['content-type']).toMatch(/^text\/plain; version=0\.0\.4/);
    const text = answer.body.toString();
    expect(text.endsWith('\n')).toBe(true);
    const typed = new Set<string>();
    for (const line of text.split('\n').filter((line) => line !== '')) {
      const name = SAMPLE.exec(line)?.[1];
      if (name === undefined) expect(line).toMatch(COMMENT);
      else expect(typed, line).toContain(name.replace(/_(bucket|sum|count)$/, ''));
      const [, declared] = /^# TYPE (\S+)/.exec(line) ?? [];
      if (declared !== undefined) {
        expect(typed, `${declared} is declared twice`).not.toContain(declared);
        typed.add(declared);
      }
    }
  });

  test.each([
    ['a key with invalid UTF-8', requestBytes('GET', '/v1/data/%ff', '')],
    ['an invalid Host header', 'GET / HTTP/1.1\r\nHost: a b\r\n\r\n'],
    ['an invalid target', 'GET nowhere HTTP/1.1\r\nHost: node\r\n\r\n'],
    ['non-HTTP input', 'BROKEN\r\n\r\n'],
  ])('count %s as malformed', async (_what, bytes) => {
    const before = await malformed();
    await exchange(node.port, bytes);
    expect((await malformed()) - before).toBe(1);
  });

  const malformed = () => metric(node.port, 'repram_malformed_requests_total');

  test.each([
    'repram_peers_active',
    'repram_peer_evictions_total',
    'repram_peer_joins_total',
    'repram_ping_failures_total',
    'repram_rate_limited_requests_total',
  ])('include %s, which upstream nodes export too', async (name) => {
    expect(await metric(node.port, name)).toBeGreaterThanOrEqual(0);
  });
});
