import { once } from 'node:events';
import { afterAll, beforeAll, describe, expect, onTestFinished, test, vi } from 'vitest';
import { eventually } from '../../../scripts/lib/node-process.js';
import { Calls } from '../../../src/cluster/calls/calls.js';
import { OPERATIONS } from '../../../src/contract/session-format.js';
import type { RunningNode } from '../../../src/node/node.js';
import { ask, metric } from '../support/ask.js';
import { encodeCalls, openSession } from '../support/session-calls.js';
import { startTestNode } from '../support/test-node.js';

let node: RunningNode;
beforeAll(async () => {
  node = await startTestNode();
  await node.client.put('present', 'x');
  await eventually(async () => (await byHttp('POST', '/v1/queues/open/add?id=a')) < 300, 'the first task');
});
afterAll(async () => void (await node.stop()));

async function byHttp(method: string, path: string, headers: string[] = []): Promise<number> {
  return (await ask(node.port, method, path, { headers })).status;
}

async function bySession(operation: number, key: string, body = '', ttl = 0): Promise<number | undefined> {
  const { ws, answers } = await openSession(node.port);
  onTestFinished(() => ws.close());
  ws.send(encodeCalls([[1, { operation, key, body, ttl }]]));
  await once(ws, 'message');
  return answers.get(1)?.status;
}

function read(part: 'count' | 'sum', call: string): Promise<number> {
  return metric(node.port, `repram_call_duration_seconds_${part}{call="${call}"}`);
}

test.each([
  ['the fast lane', () => byHttp('PUT', '/v1/data/k', ['If-None-Match: *'])],
  ['the router', () => byHttp('PUT', '/v1/data/k', ['If-None-Match: *', 'X-Unusual: 1'])],
  ['a session', () => bySession(OPERATIONS.CHANGE, 'k', '*\nx')],
])('the duration of a write through %s includes its vote', async (_, send) => {
  let voteMs = 0;
  const change = vi.spyOn(Calls.prototype, 'change').mockImplementation(async () => {
    const askedMs = performance.now();
    await read('sum', 'put');
    voteMs = performance.now() - askedMs;
    return { kind: 'unmet' };
  });
  onTestFinished(() => change.mockRestore());
  const before = await read('sum', 'put');
  const sentMs = performance.now();
  expect(await send()).toBe(412);
  const clientMs = performance.now() - sentMs;
  const timedMs = 1000 * ((await read('sum', 'put')) - before);
  expect(timedMs).toBeGreaterThan(voteMs);
  expect(timedMs).toBeLessThan(clientMs);
});

describe.each([
  {
    path: 'HTTP',
    get: (key: string) => byHttp('GET', `/v1/data/${key}?wait=1`),
    take: (queue: string) => byHttp('POST', `/v1/queues/${queue}/take?wait=1`),
    task: () => byHttp('GET', '/v1/queues/open/task?id=a&wait=1'),
  },
  {
    path: 'a session',
    get: (key: string) => bySession(OPERATIONS.WAIT, key, '', 1),
    take: (queue: string) => bySession(OPERATIONS.TAKE, queue, 'wait=1'),
    task: () => bySession(OPERATIONS.TASK, 'open', 'id=a&wait=1'),
  },
])('over $path', ({ get, take, task }) => {
  const counts = () => Promise.all(['get', 'take', 'task'].map((call) => read('count', call)));

  test('calls that wait are not timed', async () => {
    const before = await counts();
    expect(await Promise.all([get('absent'), take('empty'), task()])).toEqual([404, 200, 200]);
    expect(await counts()).toEqual(before);
  });

  test('calls that could wait, but need not, are timed', async () => {
    await byHttp('POST', '/v1/queues/busy/add');
    const before = await counts();
    expect(await Promise.all([get('present'), take('busy')])).toEqual([200, 200]);
    expect((await counts()).map((count, at) => count - Number(before[at]))).toEqual([1, 1, 0]);
  });
});

test('the process metrics are in seconds and bytes', async () => {
  const cpuS = () => Object.values(process.cpuUsage()).reduce((sum, micros) => sum + micros) / 1e6;
  const before = cpuS();
  const reported = await metric(node.port, 'process_cpu_seconds_total');
  const after = cpuS();
  expect(reported).toBeGreaterThanOrEqual(before);
  expect(reported).toBeLessThanOrEqual(after);
  expect(await metric(node.port, 'process_start_time_seconds')).toBeCloseTo(Date.now() / 1000 - process.uptime(), -1);
  expect(await metric(node.port, 'nodejs_heap_size_used_bytes')).toBeGreaterThan(1e6);
});
