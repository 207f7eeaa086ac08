import { randomUUID } from 'node:crypto';
import { afterAll, beforeAll, expect, onTestFinished, test, vi } from 'vitest';
import { Nodes } from '../../../src/client/connection/nodes.js';
import { OutcomeUnknown } from '../../../src/client/errors.js';
import { TOOLS } from '../../../src/mcp/tools.js';
import type { RunningNode } from '../../../src/node/node.js';
import { argumentsOf, callTool } from '../../support/call-tool.js';
import { startTestNode } from '../support/test-node.js';

let node: RunningNode;
beforeAll(async () => {
  node = await startTestNode();
  await node.ready;
});
afterAll(() => node.stop());

const call = (name: string, args: object, notes = node.client) =>
  callTool(`repram_${name}`, { ...args }, { notes, signal: new AbortController().signal });

async function taken(options = {}, notes = node.client) {
  const name = { queue: randomUUID(), id: 'a' };
  await call('add_task', { ...name, data: 'x', result_ttl_seconds: 60, ...options }, notes);
  const task = await call('take_task', { queue: name.queue }, notes);
  return { name, task, held: { ...name, lease_id: task.lease_id } };
}

test.each([
  [{ result: { n: 1 }, error: '' }, 'done', { state: 'done', result: '{"n":1}' }],
  [{ error: 'no' }, 'queued', { state: 'waiting', attempts: 1, error: 'no' }],
  [{ result: 0, error: 'no' }, 'queued', { state: 'waiting', error: 'no' }],
  [{ result: {}, retry: true }, 'queued', { state: 'waiting', error: expect.stringContaining('no message') }],
  [{ result: false, postpone: true }, 'queued', { state: 'waiting', attempts: 0 }],
  [{ error: 'no', set_aside: true }, 'set_aside', { state: 'set_aside', error: 'no' }],
  [{ postpone: true, delay_seconds: 60 }, 'delayed', { state: 'delayed', attempts: 0 }],
  [{ retry: true, delay_seconds: 60 }, 'delayed', { state: 'delayed', attempts: 1 }],
])('the producer sees that an agent finished with %j', async (args, state, seen) => {
  const { name, held } = await taken();
  expect(await call('finish_task', { ...held, ...args })).toEqual({ finished: true, state });
  for (const timeout_seconds of [0, 0.01])
    expect(await call('get_task', { ...name, timeout_seconds })).toMatchObject(seen);
});

test.each([
  { result: 'x', error: 'no' },
  { result: 'x', postpone: true },
  { postpone: true, error: 'no' },
  { retry: true, set_aside: true },
  { set_aside: true, delay_seconds: 1 },
  { delay_seconds: 1 },
])('finishing with %j is rejected, and changes nothing', async (args) => {
  const { name, held } = await taken();
  await expect(call('finish_task', { ...held, ...args })).rejects.toThrow(/cannot|requires/);
  expect(await call('get_task', name)).toMatchObject({ state: 'running' });
});

test.each([[0], [false], [[]], [{}]])('%j is a task and a result, but no error', async (value) => {
  const { name, task, held } = await taken({ data: value });
  expect(task.data).toBe(JSON.stringify(value));
  await call('finish_task', { ...held, result: value, error: value });
  expect(await call('get_task', name)).toMatchObject({ state: 'done', result: JSON.stringify(value) });
});

test('a result that is too large sets the task aside, unless nobody wants it', async () => {
  const wanted = await taken();
  const unwanted = await taken({ result_ttl_seconds: 0 });
  const result = 'x'.repeat(70_000);
  await expect(call('finish_task', { ...wanted.held, result })).rejects.toThrow();
  expect(await call('get_task', wanted.name)).toMatchObject({ state: 'set_aside' });
  expect(await call('finish_task', { ...unwanted.held, result })).toMatchObject({ state: 'done' });
  expect(await call('get_task', unwanted.name)).not.toHaveProperty('result');
});

test('an unknown task is null, with or without a wait', async () => {
  for (const timeout_seconds of [0, 1])
    expect(await call('get_task', { queue: 'q', id: 'unknown', timeout_seconds })).toMatch(/^null.*result_ttl_seconds/);
});

test('an agent renews its lease until the task is cancelled', async () => {
  const { name, held } = await taken();
  const ended = call('get_task', { ...name, timeout_seconds: 30 });
  expect(await call('renew_task', { ...held, lease_seconds: 900 })).toMatchObject({
    renewed: true,
    lease_seconds: 900,
  });
  expect(await call('cancel_task', name)).toEqual({ cancelled: true });
  expect(await ended).toMatchObject({ state: 'cancelled' });
  const reason = expect.stringContaining('cancelled');
  expect(await call('renew_task', held)).toEqual({ renewed: false, reason });
  expect(await call('finish_task', held)).toEqual({ finished: false, reason });
});

test('a time limit shortens the lease without a warning', async () => {
  const { task } = await taken({ time_limit_seconds: 60 });
  expect(task).toMatchObject({ wants_result: true, time_limit_seconds: 60 });
  expect(task).not.toHaveProperty('ttl_warning');
});

test('only an agent with the secret reads a result', async () => {
  const notes = node.encryptedClient([`repram-secret-${'a'.repeat(64)}`]);
  const { name, held } = await taken({}, notes);
  await call('finish_task', { ...held, result: 'secret' }, notes);
  expect(await call('get_task', name, notes)).toMatchObject({ result: 'secret' });
  expect(await call('get_task', name)).toMatchObject({ result_omitted: 'cannot_decrypt' });
});

test('a task waits for a day by default, and counts as expired if nobody takes it in time', async () => {
  const queue = randomUUID();
  expect(await call('add_task', { queue, data: 'x' })).toMatchObject({ ttl_seconds: 86_400 });
  await call('add_task', { queue, data: 'x', ttl_seconds: 1 });
  await expect
    .poll(() => call('queue_stats', { queue }), { timeout: 10_000 })
    .toMatchObject({ waiting: 1, expired: 1 });
  expect(await call('list_queues', { prefix: queue })).toMatchObject({ queues: [{ expired: 1 }] });
});

test('every tool grants a short TTL, refuses one above the limit, and cuts only its own default', async () => {
  const small = await startTestNode({ minTtlSeconds: 300, maxTtlSeconds: 400 });
  onTestFinished(() => small.stop());
  const context = { notes: small.client, signal: new AbortController().signal };
  for (const [asked, granted] of [
    [60, 60],
    [0, 400],
  ]) {
    let held = {};
    for (const [name, tool] of Object.entries(TOOLS)) {
      const ttl = argumentsOf(tool).find((argument) => /(ttl|lease)_seconds$/.test(argument));
      if (ttl === undefined) continue;
      const known = Object.entries({ key: name + asked, queue: `q${asked}`, data: 'x', ...held });
      const args = Object.fromEntries(known.filter(([argument]) => argumentsOf(tool).includes(argument)));
      const refused = { code: 'ttl_too_long', message: expect.stringContaining('400') };
      await expect(callTool(name, { ...args, [ttl]: 401 }, context), name).rejects.toMatchObject(refused);
      const answer = await callTool(name, { ...args, [ttl]: asked }, context);
      expect(answer[ttl] ?? answer.remaining_ttl_seconds, name).toBeOneOf([granted, granted - 1]);
      expect(answer, name).not.toHaveProperty('ttl_warning');
      if (name === 'repram_take_task') held = { id: answer.id, lease_id: answer.lease_id };
      if (name === 'repram_lock') held = { key: name + asked, lock_id: answer.lock_id };
    }
  }
});

test('an agent lists queues by page, and clears one', async () => {
  await Promise.all(Array.from({ length: 101 }, (_, i) => node.client.queue(`page-${100 + i}`).add('x')));
  const { next_cursor: cursor } = await call('list_queues', { prefix: 'page-' });
  expect(await call('list_queues', { prefix: 'page-', cursor })).toMatchObject({
    queues: [{ name: 'page-200', waiting: 1 }],
  });
  expect(await call('clear_queue', { queue: 'page-200' })).toEqual({ cleared: 1 });
});

test('a later page of queues starts at its cursor', async () => {
  const names = Array.from({ length: 210 }, (_, at) => `paged-${1000 + at}`);
  await Promise.all(names.map((name) => node.client.queue(name).add('x')));
  const ask = vi.spyOn(Nodes.prototype, 'ask');
  onTestFinished(() => ask.mockRestore());
  const page = await call('list_queues', { prefix: 'paged-', cursor: names[199] });
  expect(page).toEqual({ queues: names.slice(200).map((name) => expect.objectContaining({ name })) });
  expect(ask).toHaveBeenCalledOnce();
});

test("a failed call that frees its lock spares it once the agent's next call has taken it over", async () => {
  const key = randomUUID();
  const other = await node.client.claim(key);
  const { lock_id } = await call('lock', { key });
  await other.release();

  const { ask } = Nodes.prototype;
  let resume = (): void => {};
  const stall = new Promise<void>((resolve) => (resume = resolve));
  const spy = vi.spyOn(Nodes.prototype, 'ask').mockImplementation(async function (this: Nodes, request, urls) {
    if (request.method === 'DELETE') await stall;
    const answer = await ask.call(this, request, urls);
    if (request.settleMs !== undefined) throw new OutcomeUnknown('stalled');
    return answer;
  });
  onTestFinished(() => spy.mockRestore());
  await expect(call('lock', { key, lock_id })).rejects.toThrow('stalled');
  const held = await call('lock', { key, lock_id });
  expect(held).toMatchObject({ locked: true });

  const count = spy.mock.calls.length;
  resume();
  await expect.poll(() => spy.mock.settledResults[count]?.type, { interval: 1 }).toBe('fulfilled');
  expect(await call('unlock', { key, lock_id: held.lock_id })).toEqual({ unlocked: true });
});
