import { afterEach, beforeEach, describe, expect, test } from 'vitest';
import { ApiClient } from '../../../src/api/client/api-client.js';
import { createHttpRequest } from '../../../src/network/requests/http.js';
import type { RemovalAnswer } from '../../../src/operations/operations.js';
import { operation, report } from '../../support/scripted-operations.js';
import { ask, json, metric } from '../support/ask.js';
import { expectBaseHeaders } from '../support/base-headers.js';
import { type ScriptedNode, startScriptedNode } from '../support/scripted-node.js';

const TOKEN = 'a-token-of-the-tests';
/** Ids that would be misread in a path, query or header unless encoded. */
const ODD_IDS = ['a/b', '..', '.', 'a%2Fb', 'a b?force=true#x', 'ünï→🌍', '+&=;', 'é'.repeat(128)];

let node: ScriptedNode;
beforeEach(async () => {
  node = await startScriptedNode();
});
afterEach(() => node.stop());

/** Sends a request as a program on the same machine would. */
function askLocally(port: number, method: string, path: string, headers: readonly string[] = []) {
  const host = headers.some((header) => header.startsWith('Host:')) ? [] : ['Host: localhost'];
  return ask(port, method, path, { headers: [...host, ...headers] });
}

function clientOf({ port }: ScriptedNode, adminToken?: string): ApiClient {
  return new ApiClient({ request: createHttpRequest() }, { url: `127.0.0.1:${port}`, timeoutMs: 10_000, adminToken });
}

describe('nodes', () => {
  test('are listed with all their details', async () => {
    node.operations.reports = [
      report('a', { isSelf: true, answer: { role: 'substrate', children: ['c'], peers: ['b'], version: '1.2.3' } }),
      report('b', { state: 'dead', incarnation: 7, silentMs: 1500, strikes: 3 }),
    ];
    const answer = await askLocally(node.port, 'GET', '/v1/cluster/nodes');
    expect(answer).toMatchObject({
      status: 200,
      headers: { 'content-type': 'application/json', 'cache-control': 'no-store, no-transform' },
    });
    expectBaseHeaders(answer.headers);
    const common = { address: '10.0.0.2', http_port: 8080, enclave: 'default' };
    const a = {
      id: 'a',
      ...common,
      state: 'alive',
      failed_probes: 0,
      role: 'substrate',
      children: ['c'],
      version: '1.2.3',
    };
    const b = { id: 'b', ...common, state: 'dead', failed_probes: 3, incarnation: 7, last_heard_ms: 1500, self: false };
    expect(json(answer)).toEqual({ nodes: [{ ...a, self: true }, b] });
    expect(await clientOf(node).nodes()).toEqual([{ ...a, self: true }, b]);
    expect(await clientOf(node).node('b')).toEqual(b);
  });

  test('return 404 if unknown', async () => {
    expect(await askLocally(node.port, 'GET', '/v1/cluster/nodes/b')).toMatchObject({ status: 404 });
    expect(await clientOf(node).node('b')).toBeUndefined();
  });

  test.each(ODD_IDS)('can be addressed by the id %s', async (id) => {
    node.operations.reports = [report(id)];
    node.operations.removal = { kind: 'accepted', operation: operation(id) };
    expect(await clientOf(node).node(id)).toMatchObject({ id });
    expect(await clientOf(node).removeNode(id, { force: true })).toMatchObject({ id });
    expect(node.operations.asked).toEqual([`remove ${id} by force`]);
  });

  test.each(['', '%00', '%zz', '%ff', 'x'.repeat(257)])('cannot be addressed by the invalid id %j', async (id) => {
    const answer = await askLocally(node.port, 'GET', `/v1/cluster/nodes/${id}`);
    expect(answer).toMatchObject({ status: 400, body: expect.anything() });
    expect(answer.body.toString()).toMatch(/^Invalid id: must be/);
    expect(await metric(node.port, 'repram_malformed_requests_total')).toBe(1);
  });
});

describe('removing a node', () => {
  test.each<[RemovalAnswer, number, string]>([
    [{ kind: 'unknown' }, 404, 'Node "b" not found'],
    [{ kind: 'self' }, 400, 'drain it with POST /v1/cluster/drain instead'],
    [
      { kind: 'alive', detail: 'it answered a probe' },
      409,
      'alive (it answered a probe). Use force=true to remove it anyway',
    ],
    [
      { kind: 'below-quorum', enclave: 'e', unit: 'voter', live: 1, needed: 2 },
      409,
      'enclave "e" with 1 live voter, but a majority is 2',
    ],
    [{ kind: 'already-removed' }, 200, '{"status":"already_removed"}'],
    [{ kind: 'outside' }, 503, 'This node was removed from its cluster'],
  ])('maps %j to status %i', async (removal, status, text) => {
    node.operations.removal = removal;
    const answer = await askLocally(node.port, 'DELETE', '/v1/cluster/nodes/b');
    expect(answer.status).toBe(status);
    expect(answer.body.toString()).toContain(text);
    expect(node.operations.asked).toEqual(['remove b']);
    const called = clientOf(node).removeNode('b');
    if (status === 200) expect(await called).toBe('already-removed');
    else await expect(called).rejects.toMatchObject({ code: 'REQUEST_FAILED', meta: { status } });
  });

  test('returns the operation and its location', async () => {
    node.operations.removal = { kind: 'accepted', operation: operation('t/1') };
    node.operations.known = [operation('t/1')];
    const answer = await askLocally(node.port, 'DELETE', '/v1/cluster/nodes/b?force=false');
    expect(answer).toMatchObject({ status: 202, headers: { location: '/v1/cluster/tasks/t%2F1' } });
    expect(json(answer)).toMatchObject({ id: 't/1', kind: 'remove', target: 'b', by: 'a', state: 'running' });
    expect(json(await askLocally(node.port, 'GET', '/v1/cluster/tasks/t%2F1'))).toEqual(json(answer));
  });

  test.each(['force', 'force=', 'force=1', 'force=True', 'force=true&force=false'])('rejects ?%s', async (query) => {
    const answer = await askLocally(node.port, 'DELETE', `/v1/cluster/nodes/b?${query}`);
    expect(answer.status).toBe(400);
    expect(answer.body.toString()).toMatch(/^Invalid force ".*": must be true or false$/);
    expect(node.operations.asked).toEqual([]);
  });
});

describe('operations', () => {
  test('include their steps and wall-clock times', async () => {
    const beganMs = Date.now() - 5000;
    const changedMs = Date.now() - 1000;
    const steps = [{ name: 'tell', state: 'done' as const, detail: 'all of 3 know' }];
    node.operations.known = [operation('t', { state: 'done', steps, beganMs, changedMs })];
    const [known] = await clientOf(node).operations();
    expect(known).toEqual({
      ...{ id: 't', kind: 'remove', target: 'b', by: 'a', state: 'done', steps },
      ...{ began_at: expect.any(String), changed_at: expect.any(String) },
    });
    // The cluster clock has millisecond resolution.
    expect(Math.abs(Date.parse(known?.began_at ?? '') - beganMs)).toBeLessThan(100);
    expect(Math.abs(Date.parse(known?.changed_at ?? '') - changedMs)).toBeLessThan(100);
    expect(await clientOf(node).operation('t')).toEqual(known);
    expect(await clientOf(node).operation('other')).toBeUndefined();
  });

  test('can be queried while the node drains and rejects other requests', async () => {
    expect(await clientOf(node).drain()).toMatchObject({ kind: 'drain', target: 'a' });
    expect(await clientOf(node).drain({ wait: true })).toMatchObject({ kind: 'drain', state: 'done' });
    expect((await askLocally(node.port, 'POST', '/v1/cluster/drain?wait=1')).status).toBe(400);
    expect(node.operations.asked).toEqual(['drain', 'drain']);
    node.refuseClients();
    expect(await askLocally(node.port, 'GET', '/v1/cluster/tasks')).toMatchObject({ status: 200 });
    expect(await askLocally(node.port, 'GET', '/v1/status')).toMatchObject({ status: 503 });
  });
});

test.each([
  ['/v1/cluster/nodes', 'POST', 'GET, HEAD, OPTIONS'],
  ['/v1/cluster/nodes/b', 'PUT', 'GET, HEAD, DELETE, OPTIONS'],
  ['/v1/cluster/tasks', 'DELETE', 'GET, HEAD, OPTIONS'],
  ['/v1/cluster/tasks/t', 'DELETE', 'GET, HEAD, OPTIONS'],
  ['/v1/cluster/drain', 'GET', 'POST, OPTIONS'],
])('%s does not allow %s', async (path, method, allow) => {
  expect(await askLocally(node.port, method, path)).toMatchObject({ status: 405, headers: { allow } });
  expect(node.operations.asked).toEqual([]);
});

test('other paths return 404', async () => {
  for (const path of ['/v1/cluster/', '/v1/cluster/nodesx', '/v1/cluster/drain/b']) {
    expect(await askLocally(node.port, 'GET', path)).toMatchObject({ status: 404 });
  }
});

describe('access control', () => {
  const NO_TOKEN = { status: 401, headers: { 'www-authenticate': 'Bearer' } };
  const NOT_ALLOWED = { status: 403, headers: { 'x-repram-error': 'not_allowed' } };

  test.each([
    ['a web page', ['Origin: https://page.example'], NOT_ALLOWED],
    ['a local web page', ['Origin: http://localhost:3000'], NO_TOKEN],
    ['a web page using DNS rebinding', ['Host: rebound.example'], NO_TOKEN],
    ['a proxy', ['X-Forwarded-For: 10.0.2.1'], NO_TOKEN],
    ["a proxy's public client", ['X-Forwarded-For: 192.0.2.1'], NOT_ALLOWED],
  ])('without an admin token, rejects %s', async (_, headers, refusal) => {
    for (const [method, path] of [
      ['POST', '/v1/cluster/drain'],
      ['DELETE', '/v1/cluster/nodes/b'],
      ['GET', '/v1/cluster/nodes'],
    ] as const) {
      const answer = await askLocally(node.port, method, path, headers);
      expect(answer).toMatchObject(refusal);
      expect(answer.headers).not.toHaveProperty('access-control-allow-origin');
    }
    expect(node.operations.asked).toEqual([]);
  });

  test('a preflight grants no cross-origin access to cluster routes, but still does to data routes', async () => {
    const headers = ['Origin: https://page.example', 'Access-Control-Request-Method: DELETE'];
    const refused = await askLocally(node.port, 'OPTIONS', '/v1/cluster/nodes/b', headers);
    expect(Object.keys(refused.headers).filter((name) => name.startsWith('access-control'))).toEqual([]);
    const data = await askLocally(node.port, 'OPTIONS', '/v1/data/k', headers);
    expect(data.headers).toMatchObject({ 'access-control-allow-origin': 'https://page.example' });
  });

  test('requires the admin token if one is set, and counts wrong guesses against the rate limit', async () => {
    const guarded = await startScriptedNode({ adminToken: TOKEN, rateLimit: 0.001 });
    try {
      // This limit allows a burst of one request, and 127.0.0.1 hasn't made any yet.
      await expect(clientOf(guarded, 'another-token-of-tests').nodes()).rejects.toMatchObject({
        meta: { status: 403 },
      });
      expect(await askLocally(guarded.port, 'GET', '/v1/cluster/nodes')).toMatchObject({ status: 429 });
    } finally {
      guarded.stop();
    }
    const open = await startScriptedNode({ adminToken: TOKEN });
    try {
      expect(await clientOf(open, TOKEN).nodes()).toEqual([]);
      await expect(clientOf(open).nodes()).rejects.toMatchObject({ meta: { status: 401 } });
      expect(await askLocally(open.port, 'GET', '/v1/health')).toMatchObject({ status: 200 });
    } finally {
      open.stop();
    }
  });
});
