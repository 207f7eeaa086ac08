import { expect, onTestFinished, test } from 'vitest';
import { MAX_VALUE_BYTES } from '../../../src/basics/limits.js';
import type { NodeConfig } from '../../../src/config/node-config.js';
import type { RunningNode } from '../../../src/node/node.js';
import { requestText } from '../hostile/input.js';
import { ask, metric } from '../support/ask.js';
import { RawConnection } from '../support/raw-connection.js';
import { silentLog, startTestNode } from '../support/test-node.js';

const MIB = 1024 * 1024;
const LARGEST = Buffer.alloc(MAX_VALUE_BYTES);

async function startSmall(overrides: Partial<NodeConfig> = {}): Promise<RunningNode> {
  const memory = { bytes: 256 * MIB, from: 'cgroup' } as const;
  const node = await startTestNode({ maxStorageBytes: 100 * MIB, ...overrides }, silentLog, { memory });
  onTestFinished(() => node.stop());
  return node;
}

test('a small node tells a second large upload to retry, and still takes small writes', async () => {
  const { port } = await startSmall();
  const first = await RawConnection.open(port);
  onTestFinished(() => first.close());
  first.send(requestText('PUT', '/v1/data/first', [`Content-Length: ${MAX_VALUE_BYTES}`]));
  first.send(LARGEST.subarray(0, 2 * MIB));
  await expect.poll(() => metric(port, 'repram_bodies_held_bytes'), { timeout: 10_000 }).toBe(MAX_VALUE_BYTES);
  const second = await ask(port, 'PUT', '/v1/data/second', { body: LARGEST });
  expect(second).toMatchObject({ status: 503, headers: { 'retry-after': '1' } });
  expect((await ask(port, 'PUT', '/v1/data/small', { body: 'x' })).status).toBe(201);
});

test('small nodes replicate the largest value, write after write', async () => {
  const first = await startSmall();
  const second = await startSmall({ peers: [{ host: '127.0.0.1', port: first.port }] });
  await Promise.all([first.ready, second.ready]);
  const put = async (headers: string[] = []): Promise<number> =>
    (await ask(second.port, 'PUT', '/v1/data/k', { body: LARGEST, headers })).status;
  expect([await put(), await put()]).toEqual([201, 201]);
  expect([await put(['If-None-Match: *']), await put(['If-None-Match: *'])]).toEqual([412, 412]);
});

test('an MCP message that can never fit gets 413 with the limit, not a request to retry', async () => {
  const { port } = await startSmall();
  const answer = await ask(port, 'POST', '/mcp', { body: Buffer.alloc(17 * MIB) });
  expect([answer.status, answer.body.toString()]).toEqual([413, expect.stringContaining(String(16 * MIB))]);
});
