import { mkdtemp, rm, writeFile } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { afterAll, beforeAll, expect, onTestFinished, test, vi } from 'vitest';
import { JOB_BY_PATH, JOB_CALLS } from '../../../src/api/calls/job-calls.js';
import { CALL_BY_METHOD, VALUE_CALLS, type ValueCall } from '../../../src/api/calls/value-calls.js';
import { PlainRoutes } from '../../../src/api/data/data-routes.js';
import { valuePaths } from '../../../src/api/openapi/values.js';
import { ROUTES } from '../../../src/api/routing/routes.js';
import { Calls } from '../../../src/cluster/calls/calls.js';
import { defaultConfig } from '../../../src/config/resolve.js';
import { OPERATIONS } from '../../../src/contract/session-format.js';
import { Jobs } from '../../../src/jobs/jobs.js';
import { QueueCopies } from '../../../src/jobs/queues/queue-copies.js';
import { waiterOf } from '../../../src/mcp/lock-ids.js';
import { TOOLS } from '../../../src/mcp/tools.js';
import type { RunningNode } from '../../../src/node/node.js';
import { MemoryStore } from '../../../src/store/memory-store.js';
import { argumentsOf } from '../../support/call-tool.js';
import { requestText } from '../hostile/input.js';
import { ask } from '../support/ask.js';
import { RawConnection, statusOf } from '../support/raw-connection.js';
import { encodeCalls, openSession } from '../support/session-calls.js';
import { startTestNode } from '../support/test-node.js';

const TOKENS = { read: 'token-of-the-reader', write: 'token-of-the-writer' } as const;
const BEARER = `Authorization: Bearer ${TOKENS.write}`;
const CALLS: readonly ValueCall[] = Object.values(VALUE_CALLS);

let directory = '';
let node: RunningNode;

beforeAll(async () => {
  directory = await mkdtemp(join(tmpdir(), 'value-calls-'));
  await writeFile(join(directory, 'tokens'), `${TOKENS.read} reader read\n${TOKENS.write} writer read,write\n`);
  node = await startTestNode({ clientTokensFile: join(directory, 'tokens') });
});

afterAll(async () => {
  await node.stop();
  await rm(directory, { recursive: true });
});

/** Makes a call with this token, and returns the status. */
type Send = (token: string | undefined) => Promise<number | string | undefined>;

function byHttp({ method, ...call }: ValueCall, ...headers: string[]): Send {
  const body = 'takesValue' in call && call.takesValue ? 'x' : '';
  return async (token) => {
    const raw = await RawConnection.open(node.port);
    onTestFinished(() => raw.close());
    const bearer = token === undefined ? [] : [`Authorization: Bearer ${token}`];
    raw.send(requestText(method ?? '', '/v1/data/k', [`Content-Length: ${body.length}`, ...bearer, ...headers], body));
    return statusOf(await raw.answer(method === 'HEAD'));
  };
}

function bySession(call: ValueCall, operation: number): Send {
  const body = call.kind === 'watch' ? '\n' : call.kind === 'change' && call.takesValue ? '*\nx' : '';
  return async (token) => {
    const { ws, answers } = await openSession(node.port);
    onTestFinished(() => ws.close());
    const answered = new Promise((resolve) => ws.once('message', resolve));
    if (token !== undefined) ws.send(encodeCalls([[0, { operation: OPERATIONS.TOKEN, key: '', body: token }]]));
    ws.send(encodeCalls([[1, { operation, key: 'k', body }]]));
    await answered;
    return answers.get(1)?.status;
  };
}

function pathsOf(call: ValueCall): (readonly [name: string, call: ValueCall, send: Send])[] {
  const sessions = call.codes.map((code) => [`session code ${code}`, call, bySession(call, code)] as const);
  if (call.method === undefined) return sessions;
  return [
    [`${call.method} offered to the fast lane`, call, byHttp(call)],
    [`${call.method} in node:http`, call, byHttp(call, 'X-Unusual: 1')],
    ...sessions,
  ];
}

test.each(CALLS.flatMap(pathsOf))('%s needs its permission', async (_, { permission, statuses }, send) => {
  // A new node takes seconds to choose its voters.
  const make = vi.spyOn(Calls.prototype, 'change').mockResolvedValue({ kind: 'unmet' });
  onTestFinished(() => make.mockRestore());
  expect(await send(undefined)).toBe(401);
  expect(await send('token-of-nobody-here')).toBe(403);
  const allowed = statuses.filter((status) => status !== 400);
  expect(permission === 'read' ? allowed : [403]).toContain(await send(TOKENS.read));
  expect(allowed).toContain(await send(TOKENS.write));
});

test.each(Object.entries(JOB_CALLS))('%s needs its permission in a session', async (name, call) => {
  const send = bySession(call, call.code);
  expect(await send(undefined)).toBe(401);
  expect((await send(TOKENS.read)) === 403).toBe(!['stats', 'aside', 'task', 'tasks', 'queues'].includes(name));
  expect([401, 403, 500]).not.toContain(await send(TOKENS.write));
});

async function scrape(): Promise<string> {
  return String((await ask(node.port, 'GET', '/metrics')).body);
}

/** Returns "call outcome" for each call that the node has counted between two scrapes. */
function countedBetween(before: string, after: string): string[] {
  const seriesIn = (text: string) => [...text.matchAll(/^repram_calls_total.call="(\w+)",outcome="(\w+)". (\d+)/gm)];
  const earlier = seriesIn(before);
  return seriesIn(after).flatMap(([, call, outcome, count], at) =>
    Array(Number(count) - Number(earlier[at]?.[3])).fill(`${call} ${outcome}`),
  );
}

async function countedDuring(action: () => Promise<unknown>): Promise<string[]> {
  const before = await scrape();
  await action();
  return countedBetween(before, await scrape());
}

function timedIn(text: string, name: string): number {
  return Number(new RegExp(`^repram_call_duration_seconds_count.call="${name}". (\\d+)`, 'm').exec(text)?.[1] ?? 0);
}

function byFetch(method: string, path: string): Send {
  return async (token) => {
    const response = await fetch(node.url + path, {
      method,
      headers: token ? { authorization: `Bearer ${token}` } : {},
    });
    await response.body?.cancel();
    return response.status;
  };
}

const OUTCOMES = { 200: 'ok', 201: 'ok', 400: 'invalid', 401: 'denied', 404: 'unmet', 412: 'unmet', 507: 'full' };

/** The routes outside the two tables. They are counted under the last part of their path. */
const OTHER_ROUTES = Object.entries(valuePaths(defaultConfig()))
  .filter(([path]) => ROUTES[path]?.kind === 'data' && !JOB_BY_PATH.has(path) && !path.startsWith('/v1/data'))
  .map(([path, { get }]) => [path.split('/').at(-1), path, byFetch(get ? 'GET' : 'POST', path)]);

test.each([
  ...Object.entries(VALUE_CALLS).flatMap(([name, call]) => pathsOf(call).map(([path, , send]) => [name, path, send])),
  ...Object.entries(JOB_CALLS).flatMap(([name, call]) => [
    [name, 'HTTP', byFetch(call.method, call.path.replace('{queue}', 'q'))],
    [name, 'session', bySession(call, call.code)],
  ]),
  ...OTHER_ROUTES,
])('%s is counted once, by its outcome, and timed if it runs: %s', async (name, path, send) => {
  vi.spyOn(Calls.prototype, 'change').mockResolvedValue({ kind: 'unmet' });
  vi.spyOn(Jobs.prototype, 'run').mockResolvedValue({ kind: 'full' });
  onTestFinished(() => void vi.restoreAllMocks());
  const before = await scrape();
  const statuses = [await send(undefined), await send(TOKENS.write)];
  const after = await scrape();
  const counted = countedBetween(before, after);
  expect(counted.sort()).toEqual(statuses.map((status) => `${name} ${OUTCOMES[status]}`).sort());
  const isTimed = statuses[1] !== 400 && !['watch', 'turn'].includes(name);
  // Whether this call waits depends on what earlier tests have stored.
  if (path !== `session code ${OPERATIONS.WAIT}`)
    expect(timedIn(after, name) - timedIn(before, name)).toBe(Number(isTimed));
});

test('a full cache has its own outcome in the fast lane, the router and sessions', async () => {
  vi.spyOn(MemoryStore.prototype, 'hasRoomForCache').mockReturnValue(false);
  onTestFinished(() => void vi.restoreAllMocks());
  const { ws, answers } = await openSession(node.port);
  onTestFinished(() => ws.close());
  const counted = await countedDuring(async () => {
    for (const headers of [[], ['X-Unusual: 1']]) {
      const raw = await RawConnection.open(node.port);
      onTestFinished(() => raw.close());
      raw.send(requestText('PUT', '/v1/data/k?cache=true', ['Content-Length: 1', BEARER, ...headers], 'x'));
      expect(Number(statusOf(await raw.answer()))).toBe(507);
    }
    ws.send(encodeCalls([[0, { operation: OPERATIONS.TOKEN, key: '', body: TOKENS.write }]]));
    ws.send(encodeCalls([[1, { operation: OPERATIONS.PUT, key: 'k', body: 'x', isCache: true }]]));
    await new Promise((resolve) => ws.once('message', resolve));
    expect(answers.get(1)?.status).toBe(507);
  });
  expect(counted).toEqual(Array(3).fill('put cache_full'));
});

test.each(['false', 'banana'])('in_line with hold=%s is rejected', async (hold) => {
  const request = { headers: [BEARER, 'If-None-Match: *'], body: 'x' };
  const { status, body } = await ask(node.port, 'PUT', `/v1/data/k?in_line=true&hold=${hold}`, request);
  expect([status, String(body)]).toEqual([400, expect.stringContaining('hold')]);
});

async function callTool(name: string, args: object, token: string): Promise<string> {
  const body = JSON.stringify({ jsonrpc: '2.0', id: 1, method: 'tools/call', params: { name, arguments: args } });
  const headers = { authorization: `Bearer ${token}`, 'content-type': 'application/json' };
  return (await fetch(`${node.url}/mcp`, { method: 'POST', headers, body })).text();
}

test.each(Object.entries(TOOLS))('the MCP tool %s is counted through its calls', async (name, tool) => {
  vi.spyOn(Calls.prototype, 'change').mockResolvedValue({ kind: 'unmet' });
  vi.spyOn(Jobs.prototype, 'run').mockResolvedValue({ kind: 'full' });
  onTestFinished(() => void vi.restoreAllMocks());
  const all = {
    key: 'k',
    keys: ['k'],
    data: 'x',
    queue: 'q',
    id: 'a',
    lease_id: 'x'.repeat(16),
    attempt_id: 'x'.repeat(11),
    lock_id: waiterOf(undefined).id,
    timeout_seconds: 0,
  };
  const args = Object.fromEntries(Object.entries(all).filter(([argument]) => argumentsOf(tool).includes(argument)));
  const counted = await countedDuring(() => callTool(name, args, TOKENS.write));
  expect(counted).not.toEqual([]);
  expect(counted.join()).not.toContain('mcp');
});

test.each([
  ['token-of-nobody-here', 'denied'],
  [TOKENS.read, 'denied'],
  [TOKENS.write, 'invalid'],
])('an MCP call with %s and no arguments counts as %s', async (token, outcome) => {
  expect(await countedDuring(() => callTool('repram_store', {}, token))).toEqual([`mcp ${outcome}`]);
});

test('metrics that need no token keep the names of queues secret', async () => {
  const names = vi.spyOn(QueueCopies.prototype, 'names', 'get').mockReturnValue(['payroll']);
  onTestFinished(() => names.mockRestore());
  expect(String((await ask(node.port, 'GET', '/metrics')).body)).not.toContain('payroll');
});

test('the fast lane serves the permitted reads and writes of these tests itself', async () => {
  const lane = vi.spyOn(PlainRoutes.prototype, 'answer');
  onTestFinished(() => lane.mockRestore());
  await byHttp(VALUE_CALLS.get)(TOKENS.read);
  await byHttp(VALUE_CALLS.put)(TOKENS.write);
  expect(lane.mock.results.map(({ value }) => value)).toEqual([true, true]);
});

test('each session code and each method belongs to exactly one call', () => {
  const codes = [
    OPERATIONS.TOKEN,
    OPERATIONS.DEADLINE,
    OPERATIONS.REQUEST_ID,
    OPERATIONS.ABANDON,
    OPERATIONS.MEMBERS,
    ...CALLS.flatMap((call) => call.codes),
    ...Object.values(JOB_CALLS).map(({ code }) => code),
  ];
  expect(codes.sort()).toEqual([...new Set(Object.values(OPERATIONS))].sort());
  expect([...CALL_BY_METHOD.keys()]).toEqual(CALLS.flatMap(({ method }) => method ?? []));
});

test('the OpenAPI description lists exactly the statuses of each call', () => {
  const paths = valuePaths(defaultConfig());
  for (const { method, statuses } of CALLS) {
    const described =
      method === undefined ? paths['/v1/watch']?.get : paths['/v1/data/{key}']?.[method.toLowerCase() as 'get'];
    expect([method, Object.keys(described?.responses ?? {})]).toEqual([method, statuses.map(String)]);
  }
});

test('a conditional write that fails with an internal error returns 500 on every path', async () => {
  const make = vi.spyOn(Calls.prototype, 'change').mockRejectedValue(new Error('no memory'));
  onTestFinished(() => make.mockRestore());
  const { put } = VALUE_CALLS;
  const paths = [
    byHttp(put, 'If-Match: *'),
    byHttp(put, 'If-Match: *', 'X-Unusual: 1'),
    bySession(put, OPERATIONS.CHANGE),
  ];
  for (const send of paths)
    expect(await countedDuring(() => expect(send(TOKENS.write)).resolves.toBe(500))).toEqual(['put error']);
});

test('a write that throws and then reaches its quorum is answered once', async () => {
  const begin = vi.spyOn(Calls.prototype, 'begin').mockImplementation((_value, onDone) => {
    queueMicrotask(() => onDone('quorum', undefined));
    throw new Error('no memory');
  });
  onTestFinished(() => begin.mockRestore());
  expect(await bySession(VALUE_CALLS.put, OPERATIONS.PUT)(TOKENS.write)).toBe(500);
});
