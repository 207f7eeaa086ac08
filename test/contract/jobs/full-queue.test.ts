import { expect, onTestFinished, test, vi } from 'vitest';
import { connect } from '../../../src/client/index.js';
import { callTool } from '../../support/call-tool.js';
import { FakeWorld } from '../../unit/cli/harness.js';
import { ask } from '../support/ask.js';
import { startTestNode } from '../support/test-node.js';

const RESULT = 'r'.repeat(60_000);
const LEASE = '0123456789abcdef';

/** Starts a node that has the tasks `a` and `b`, but no room for `RESULT`. */
async function startFull(options: object = { resultTtl: '1h' }) {
  const node = await startTestNode({ maxStorageBytes: 2 ** 20 });
  const onWarning = vi.fn();
  const client = connect(node.url, { onWarning });
  onTestFinished(() => client.close().then(async () => void (await node.stop())));
  await node.ready;
  const jobs = client.queue('q', { maxAttempts: 1, ...options });
  for (const id of ['a', 'b']) await jobs.add('x', { id });
  await client.put('filler', 'x'.repeat(975_000));
  const post = (path: string, body = '') => ask(node.port, 'POST', `/v1/queues/q/${path}lease_id=${LEASE}`, { body });
  const waiting = () => vi.waitFor(() => expect(onWarning).toHaveBeenCalledOnce(), 10_000);
  return { node, client, jobs, post, waiting };
}

test('work keeps a finished task until its result has room, and holds no other task meanwhile', async () => {
  const { client, jobs, waiting } = await startFull();
  const run = vi.fn(() => RESULT);
  const onError = vi.fn();
  void jobs.work(run, { onError });
  await waiting();
  expect(await jobs.stats()).toMatchObject({ running: 1, waiting: 1 });
  await client.delete('filler');
  for (const id of ['a', 'b']) expect((await jobs.wait(id))?.result?.text()).toBe(RESULT);
  expect([run.mock.calls.length, onError.mock.calls]).toEqual([2, []]);
});

test.each(['signal', 'close', 'cancel'] as const)('%s ends the wait for room', async (how) => {
  const { client, jobs, waiting } = await startFull();
  const stop = new AbortController();
  const done = (await jobs.take())?.done(RESULT, { signal: stop.signal }).catch((error) => error.code);
  await waiting();
  await { signal: () => stop.abort({ code: 'own' }), close: () => client.close(), cancel: () => jobs.cancel('a') }[
    how
  ]();
  expect(await done).toBe({ signal: 'own', close: 'client_closed', cancel: false }[how]);
});

test('HTTP and MCP keep the lease beyond the time limit, and say to repeat the call', async () => {
  const { node, client, post } = await startFull({ resultTtl: '1h', timeLimit: 20 });
  await post('take?');
  const { status, body } = await post('done?id=a&lease=100&', RESULT);
  expect([status, String(body)]).toEqual([507, expect.stringContaining('100 more seconds. Repeat')]);
  const context = { notes: node.client, signal: new AbortController().signal };
  const finish = () =>
    callTool('repram_finish_task', { queue: 'q', id: 'a', lease_id: LEASE, result: RESULT }, context);
  await expect(finish()).rejects.toMatchObject({ code: 'no_room_for_result' });
  await client.delete('filler');
  expect(await finish()).toEqual({ finished: true, state: 'done' });
});

test('a result that nobody wants needs no room', async () => {
  const { post } = await startFull({});
  await post('take?');
  expect((await post('done?id=a&', RESULT)).status).toBe(200);
});

test('a result may use the reserve, but a new task with a used id may not', async () => {
  const { jobs } = await startFull();
  await (await jobs.take())?.done();
  await expect(jobs.add('x'.repeat(15_000), { id: 'a' })).rejects.toMatchObject({ code: 'storage_full' });
  expect(await (await jobs.take())?.done('x'.repeat(15_000))).toBe(true);
});

test('a burst of tasks leaves room for results', async () => {
  const { node, client, post } = await startFull();
  await client.put('filler', 'x'.repeat(900_000));
  const burst = node.client.queue('burst');
  const add = (at: number) => ask(node.port, 'POST', `/v1/queues/burst/add?id=${at}`, { body: 'x'.repeat(5000) });
  const adds = await Promise.all(Array.from({ length: 30 }, (_, at) => add(at)));
  expect(adds.map(({ status }) => status)).toContain(507);
  expect((await burst.stats()).waiting).toBeGreaterThan(0);
  await post('take?');
  // The reserve for results is 2.5 % of the storage, and a result counts twice.
  expect((await post('done?id=a&', 'x'.repeat(12_000))).status).toBe(200);
});

test('the work command waits for room until its second signal', async () => {
  const { node } = await startFull();
  const world = new FakeWorld({ client: node.client });
  const ended = world.run('work', 'q', '--', process.execPath, '-p', `'r'.repeat(${RESULT.length})`);
  await expect.poll(() => String(world.stderr.bytes()), { timeout: 10_000 }).toContain('room for its result');
  world.signal('SIGTERM');
  world.signal('SIGTERM');
  expect(await ended).toMatchObject({ code: 143, stderr: expect.stringContaining('send the signal again') });
});
