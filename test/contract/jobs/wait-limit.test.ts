import { afterAll, expect, onTestFinished, test, vi } from 'vitest';
import { WebSocket } from 'ws';
import { Waits } from '../../../src/api/data/waits.js';
import { connect } from '../../../src/client/index.js';
import { metric } from '../support/ask.js';
import { keepSessionsOpen } from '../support/session-calls.js';
import { TreeNodes } from '../support/tree-nodes.js';

const nodes = new TreeNodes();
afterAll(() => {
  vi.restoreAllMocks();
  return nodes.stop();
});

test.each([
  ['sessions', WebSocket],
  ['http', false],
] as const)('aborted waits end on the node at once: %s', async (name, Socket) => {
  keepSessionsOpen();
  const { url } = await nodes.substrate(name);
  await vi.waitUntil(async () => (await fetch(`${url}/readyz`)).ok, { timeout: 60_000 });
  const repram = connect(url, { WebSocket: Socket });
  const abort = new AbortController();
  onTestFinished(() => repram.close());
  const { signal } = abort;
  const jobs = repram.queue('jobs');
  const { id } = await jobs.add('x', { resultTtl: '5m' });
  const waits = Promise.allSettled([
    repram.wait('key', { signal }),
    repram.wait('key', { signal, quorum: true }),
    jobs.wait(id, { signal }),
    repram.queue('empty').take({ wait: '5m', signal }),
  ]);
  const other = repram.wait('other');
  // Shorter than a poll, which would end by itself.
  const count = () => expect.poll(() => metric(Number(new URL(url).port), 'repram_waits'), { timeout: 15_000 });
  await count().toBe(5);
  abort.abort();
  await waits;
  await count().toBe(1);
  await repram.put('other', 'x');
  expect((await other)?.text()).toBe('x');
});

test('a node at its limit on waiters rejects only the calls that would have to wait', async () => {
  const { url } = await nodes.substrate('full');
  await vi.waitUntil(async () => (await fetch(`${url}/readyz`)).ok, { timeout: 60_000 });
  vi.spyOn(Waits.prototype, 'whyCannotWait').mockReturnValue('Too many');
  const call = async (method, path, body = undefined) => (await fetch(`${url}/v1/${path}`, { method, body })).text();

  expect(await call('GET', 'data/key?wait=5m')).toContain('Too many');
  await call('PUT', 'data/key', 'value');
  expect(await call('GET', 'data/key?wait=5m')).toBe('value');

  expect(await call('POST', 'queues/q/take?wait=5m')).toContain('Too many');
  await call('POST', 'queues/q/add', 'x');
  const { id, lease_id: leaseId } = JSON.parse(await call('POST', 'queues/q/take?wait=5m')).task;

  expect(await call('GET', `queues/q/task?id=${id}&wait=5m`)).toContain('Too many');
  expect(await call('GET', `queues/q/task?id=${id}&wait=1ms`)).toContain('"running"');
  await call('POST', `queues/q/done?id=${id}&lease_id=${leaseId}`);
  for (const wait of ['1ms', '5m'])
    expect(await call('GET', `queues/q/task?id=${id}&wait=${wait}`)).toContain('"done"');
});
