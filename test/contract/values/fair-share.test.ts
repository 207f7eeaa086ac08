import { expect, onTestFinished, test } from 'vitest';
import type { NodeConfig } from '../../../src/config/node-config.js';
import { OPERATIONS } from '../../../src/contract/session-format.js';
import { ask, json, metric } from '../support/ask.js';
import { encodeCalls, openSession } from '../support/session-calls.js';
import { startTestNode } from '../support/test-node.js';

const KIB = 1024;
const LEASE = 'lease_id=0123456789abcdef';
/** The other client is behind a proxy, because 127.0.0.2 doesn't exist on every system. */
const OTHER = 'X-Forwarded-For: 10.0.2.7';

/** Starts a node, and writes from 127.0.0.1 until even a tiny value is refused. */
async function startFilled(config: Partial<NodeConfig>) {
  const node = await startTestNode({ maxStorageBytes: 1024 * KIB, trustProxy: true, ...config });
  onTestFinished(async () => void (await node.stop()));
  await node.ready;
  const call = (method: string, path: string, body = '', ...headers: string[]) =>
    ask(node.port, method, `/v1/${path}`, { body, headers });
  let count = 0;
  for (const bytes of [64 * KIB, 4 * KIB, 0])
    while ((await call('PUT', `data/k${count++}`, 'x'.repeat(bytes))).status === 201);
  return { port: node.port, call };
}

test('refuses every kind of write from the address that uses most, and serves the others', async () => {
  const { port, call } = await startFilled({ fairShare: 'true' });
  const writes: readonly (readonly [method: string, path: string, body: string, ...headers: string[]])[] = [
    ['PUT', 'data/fast-lane', 'x'],
    ['PUT', 'data/router', 'x', 'X-Unusual: 1'],
    ['PUT', 'data/conditional', 'x', 'If-None-Match: *'],
    ['POST', 'increment?key=counter', ''],
    ['POST', 'queues/q/add?id=t&result_ttl=300', 'x'],
  ];
  for (const write of writes) {
    const { status, body } = await call(...write);
    expect([status, body.toString()], write[1]).toEqual([507, expect.stringContaining('has used its share')]);
    expect((await call(...write, OTHER)).status, write[1]).toBeLessThan(300);
  }

  const refused = await call('DELETE', 'data/unconfirmed?unconfirmed=60');
  expect([refused.status, refused.body.toString()]).toEqual([507, expect.stringContaining('has used its share')]);
  expect((await call('DELETE', 'data/unconfirmed')).status).toBe(404);
  expect((await call('DELETE', 'data/unconfirmed?unconfirmed=60', '', OTHER)).status).toBe(404);

  const { ws, answers } = await openSession(port);
  onTestFinished(() => ws.terminate());
  const operations = [OPERATIONS.PUT, OPERATIONS.INCREMENT, OPERATIONS.ADD];
  ws.send(encodeCalls(operations.map((operation, id) => [id, { operation, key: 'session' }])));
  await expect.poll(() => [...answers.values()].map(({ status }) => status)).toEqual([507, 507, 507]);

  const tool = { name: 'repram_store', arguments: { key: 'mcp', data: 'x' } };
  const message = JSON.stringify({ jsonrpc: '2.0', id: 1, method: 'tools/call', params: tool });
  const headers = { 'Content-Type': 'application/json' };
  const mcp = await fetch(`http://127.0.0.1:${port}/mcp`, { method: 'POST', headers, body: message });
  expect(await mcp.text()).toContain('storage_full');

  const work = async (verb: string, ...from: string[]) => {
    await call('POST', 'queues/q/restore?id=t');
    await call('POST', `queues/q/take?${LEASE}`);
    const { status } = await call('POST', `queues/q/${verb}?id=t&${LEASE}`, 'x'.repeat(KIB), ...from);
    return { status, ...(json(await call('GET', 'queues/q/task?id=t'))['task'] as object) };
  };
  expect(await work('retry')).toMatchObject({ status: 200, failure: 'no_message' });
  expect(await work('done')).toMatchObject({ status: 507, state: 'running' });
  expect(await work('retry', OTHER)).toMatchObject({ status: 200, failure: 'error' });
  expect(await work('done', OTHER)).toMatchObject({ status: 200, result: 'x'.repeat(KIB) });

  expect(await metric(port, 'repram_store_rejected_share_total')).toBeGreaterThan(writes.length);
  expect(await metric(port, 'repram_store_rejected_full_total')).toBe(0);
  expect(json(await call('GET', 'topology'))).not.toMatchObject({ full: true });

  expect((await call('POST', 'increment?key=counter&by=100')).status).toBe(200);
  expect((await call('PUT', 'data/k0', 'smaller')).status).toBe(201);
  expect((await call('DELETE', 'data/k1')).status).toBe(200);
  expect((await call('DELETE', 'data/k2?unconfirmed=60')).status).toBe(200);
  expect((await call('PUT', 'data/again', 'x')).status).toBe(201);
});

test('is off by default in a private cluster', async () => {
  const { port, call } = await startFilled({});
  expect((await call('PUT', 'data/other', 'x', OTHER)).status).toBe(507);
  expect(await metric(port, 'repram_store_rejected_share_total')).toBe(0);
});
