import { describe, expect, test } from 'vitest';
import { connect } from '../../../src/client/index.js';
import type { HttpCall } from '../../../src/network/requests/http-call.js';
import { answer, failing, jsonAnswer, run } from './harness.js';

describe('every client command', () => {
  test.each([
    [{}, [], 'http://localhost:8080', '/v1/status'],
    [{ REPRAM_URL: '' }, [], 'http://localhost:8080', '/v1/status'],
    [{ REPRAM_URL: 'h:1' }, [], 'http://h:1', '/v1/status'],
    [{ REPRAM_URL: 'h:1' }, ['--url', '[::1]:81'], 'http://[::1]:81', '/v1/status'],
    [{ REPRAM_URL: 'h:1, g:2' }, [], 'http://h:1', '/v1/status'],
    [{}, ['--url', 'https://h/repram/'], 'https://h', '/repram/v1/status'],
    [{}, ['--url', 'h:2', '--timeout=10s'], 'http://h:2', '/v1/status'],
  ] as const)('with environment %j and flags %j requests %s%s', async (env, flags, origin, path) => {
    const { calls } = await run({ env, answer: () => answer(400) }, 'status', ...flags);
    expect(calls).toMatchObject([{ origin, path: `${path}?verbose`, method: 'GET', timeoutMs: 10_000 }]);
  });

  test.each([
    [failing('ECONNREFUSED'), 'cannot reach http://localhost:8080: connection refused; is a node running there?'],
    [failing('ENOTFOUND'), 'no such host'],
    [() => Promise.reject(new DOMException('x', 'TimeoutError')), 'no response within 0.25 s'],
    [() => answer(429, 'Rate limit exceeded'), 'http://localhost:8080 returned 429: Rate limit exceeded'],
    [() => answer(500, '\u001b[2Jboom'), 'returned 500: \\x1b[2Jboom'],
    [() => answer(502, '<html>gateway</html>'), 'returned 502\n'],
    [() => answer(200, 'hello'), 'is not a REPRAM node: unexpected response to /v1/status'],
    [() => jsonAnswer({ status: 1 }), 'is not a REPRAM node: unexpected response to /v1/status'],
    [() => jsonAnswer(null), 'is not a REPRAM node: unexpected response to /v1/status'],
  ])('exits with 5 and a message if the request fails: %#', async (world, message) => {
    const ran = await run({ answer: world }, 'status', '--timeout', '250ms');
    expect(ran).toMatchObject({ code: 5, stdout: '' });
    expect(ran.stderr).toContain(message);
    expect(ran.stderr).not.toContain('    at ');
  });

  test.each([
    [['--url', 'h', 'get', 'k'], 'http://h:8080'],
    [['--url=h:1', '--json', 'nodes', 'ls'], 'http://h:1'],
    [['--url', 'h', 'get', 'k', '--url', 'behind'], 'http://behind:8080'],
  ])('also accepts its flags before the command name: %j', async (args, origin) => {
    expect((await run({ answer: () => answer(500) }, ...args)).calls).toMatchObject([{ origin }]);
  });

  test.each([
    [['get', 'k'], answer(200, 'v'), 'v'],
    [['put', 'k', 'v'], answer(201, '', { 'x-original-ttl': '600' }), 'stored\n'],
    [['ls'], jsonAnswer({ keys: ['k'] }), 'k\n'],
  ])('%j fails over to the next node after a 503', async (args, given, stdout) => {
    const healthy = (path: string) => (path.startsWith('/v1/health') ? jsonAnswer({ status: 'healthy' }) : given);
    const world = { answer: ({ origin, path }: HttpCall) => (origin === 'http://h:1' ? answer(503) : healthy(path)) };
    expect(await run(world, ...args, '--url', 'h:1,g:2')).toMatchObject({ code: 0, stdout });
  });

  /** A typical web server's 404 page. */
  const page = { status: 404, headers: {}, body: Buffer.from('<h1>Not found</h1>') };

  test.each([['get', 'k'], ['put', 'k', 'v'], ['ls'], ['status'], ['watch']])(
    "does not mistake a web server's 404 for a missing key: %j",
    async (...args) => {
      const stream = () => ({ ...page, body: (async function* () {})() });
      const ran = await run({ answer: () => page, stream }, ...args);
      expect(ran).toMatchObject({ code: 5, stdout: '' });
      expect(ran.stderr).toContain('http://localhost:8080 is not a REPRAM node: it returned 404');
    },
  );

  test('does not mistake a proxy’s 404 for a missing key if the health check reaches a node', async () => {
    const health = jsonAnswer({ status: 'healthy', node_id: 'old' });
    const world = { answer: ({ path }: HttpCall) => (path === '/v1/health' ? health : page) };
    expect((await run(world, 'get', 'k')).code).toBe(5);
  });

  test.each([403, 404])('exits with 5 if the client library reports a proxy’s %i', async (status) => {
    const fetch = async () => new Response('<html>', { status });
    const ran = await run({ client: connect('h:1', { fetch, WebSocket: false }) }, 'rm', 'k');
    expect(ran).toMatchObject({ code: 5, stderr: expect.stringContaining('a proxy may have answered') });
    expect(ran.stderr).not.toContain('TOKEN');
  });
});
