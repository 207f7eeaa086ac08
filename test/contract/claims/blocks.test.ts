import { mkdtemp, rm } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { afterAll, beforeAll, expect, onTestFinished, test, vi } from 'vitest';
import { WebSocket } from 'ws';
import { Busy, type ConnectOptions, connect, type Repram } from '../../../src/client/index.js';
import { ListChanger } from '../../../src/consensus/list/list-changer.js';
import { createHttpRequest } from '../../../src/network/requests/http.js';
import type { RunningNode } from '../../../src/node/node.js';
import { run } from '../../unit/cli/harness.js';
import { startTestNode } from '../support/test-node.js';

let dataDir = '';
let member: RunningNode;
let attached: RunningNode;

function client({ url }: RunningNode, options: ConnectOptions = {}): Repram {
  const repram = connect(url, options);
  onTestFinished(() => repram.close());
  return repram;
}

async function read({ url }: RunningNode, path: string): Promise<unknown> {
  return (await fetch(url + path)).json();
}

async function deletes({ url }: RunningNode, words: string): Promise<boolean> {
  return (await run({ answer: createHttpRequest() }, 'rm', '--url', url, ...words.split(' '))).code === 0;
}

beforeAll(async () => {
  dataDir = await mkdtemp(join(tmpdir(), 'blocks-'));
  const first = await startTestNode({ dataDir });
  for (const key of ['a', 'b', 'counter', 'data'])
    await connect(first.url, { WebSocket: false }).create(key, 'x', { ttl: '1h', hold: true });
  await first.stop();
  member = await startTestNode({ dataDir });
  attached = await startTestNode({ inbound: 'false', peers: [{ host: '127.0.0.1', port: member.port }] });
  await vi.waitUntil(async () => (await fetch(`${attached.url}/readyz`)).ok, 10_000);
});

afterAll(async () => {
  await attached.stop();
  await member.stop();
  await rm(dataDir, { recursive: true });
});

test.each([
  ['HTTP', false],
  ['a session', WebSocket],
] as const)('a call over %s fails at once if the block outlasts it', async (_, Socket) => {
  for (const node of [member, attached]) {
    const send = vi.fn(fetch);
    const repram = client(node, { WebSocket: Socket, fetch: send, timeout: '10m' });
    const isConnected = async (): Promise<boolean> => {
      send.mockClear();
      await Promise.all([repram.get('a'), repram.get('b')]);
      return !Socket || send.mock.calls.length === 0;
    };
    await expect.poll(isConnected).toBe(true);
    for (const call of [
      () => repram.create('a', 'x'),
      () => repram.delete('a'),
      () => repram.update('a', () => 1, { hold: true }),
      () => repram.claim('a', { wait: '10m' }),
    ]) {
      await expect(call()).rejects.toSatisfy((error) => error instanceof Busy && error.retryAfterMs > 3_500_000);
    }
  }
});

test('counters and changes without a hold pass a block, which stays for claims', async () => {
  const first = client(member);
  const second = client(attached);
  expect([(await first.increment('counter')).value, (await second.increment('counter')).value]).toEqual([1, 2]);
  for (const repram of [first, second]) {
    expect(await repram.create('data', 1, { hold: false })).toMatchObject({ key: 'data' });
    await repram.update('data', () => 2);
    expect(await repram.delete('data', { hold: false })).toBe(true);
    await expect(repram.create('data', 'x')).rejects.toMatchObject({ code: 'blocked' });
  }
});

test.each<readonly [string, (node: RunningNode) => Promise<boolean>]>([
  ['the client', (node) => client(node).delete('data', { force: true })],
  ['HTTP', async ({ url }) => (await fetch(`${url}/v1/data/data?force=true`, { method: 'DELETE' })).ok],
  ['rm', (node) => deletes(node, 'data --force')],
  ['rm --prefix', (node) => deletes(node, '--prefix data --include-locks --yes')],
])('a forced delete through %s passes a block, which stays for locks', async (_, remove) => {
  for (const node of [member, attached]) {
    const repram = client(node);
    await repram.put('data', 'x');
    expect([await remove(node), await repram.get('data')]).toEqual([true, undefined]);
    await expect(repram.claim('data', { wait: 0 })).rejects.toMatchObject({ code: 'blocked' });
  }
});

test('calls that can wait out a block go on soon after an operator ends it', async () => {
  let refusals = 0;
  const counting: typeof fetch = async (url, init) => {
    const response = await fetch(url, init);
    if (response.status === 503) refusals++;
    return response;
  };
  const calls = Promise.all([
    client(member, { fetch: counting }).claim('a'),
    client(member, { fetch: counting, timeout: '3h' }).create('b', 'x'),
  ]);
  await expect.poll(() => refusals).toBeGreaterThan(2);
  await fetch(`${member.url}/v1/cluster/begin`, { method: 'POST' });
  expect(await calls).toMatchObject([{ key: 'a' }, { key: 'b' }]);
});

test('every node reports the loss for an hour, and stays healthy', async () => {
  const loss = { age: expect.any(Number), detail: expect.stringContaining('counters may start again') };
  expect(await read(member, '/v1/status')).toMatchObject({ loss });
  for (const node of [member, attached]) {
    for (const path of ['/v1/status?verbose', '/v1/overview'])
      await expect.poll(() => read(node, path)).toMatchObject({ loss, assessment: { state: 'healthy' } });
  }
  const spy = vi.spyOn(ListChanger.prototype, 'lostAtMs', 'get').mockReturnValue(Date.now() - 3_610_000);
  onTestFinished(() => spy.mockRestore());
  expect(await read(member, '/v1/status?verbose')).not.toHaveProperty('loss');
});
