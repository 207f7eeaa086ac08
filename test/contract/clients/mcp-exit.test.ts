import { randomUUID } from 'node:crypto';
import { PassThrough } from 'node:stream';
import { afterAll, beforeAll, expect, onTestFinished, test, vi } from 'vitest';
import { Holdings } from '../../../src/cli/mcp/holdings.js';
import { runCli } from '../../../src/cli/program.js';
import { Nodes } from '../../../src/client/connection/nodes.js';
import { NotReachable } from '../../../src/client/errors.js';
import type { RunningNode } from '../../../src/node/node.js';
import { run } from '../../unit/cli/harness.js';
import { startTestNode } from '../support/test-node.js';

let node: RunningNode;
beforeAll(async () => {
  node = await startTestNode();
  await node.client.create('ready', 1);
});
afterAll(() => node.stop());

/** Starts `mcp` as a client of the node. */
function agent(env: object, ...flags: string[]) {
  const stdin = new PassThrough();
  const answers = new Map();
  const handlers = new Map();
  const write = async (line: string) => {
    if (line === '') return;
    const { id, result } = JSON.parse(line);
    answers.get(id)(JSON.parse(result.content[0].text));
  };
  const io = {
    stdin,
    stdout: { write },
    stderr: { write: async (line: string) => expect.unreachable(line) },
    env: { REPRAM_URL: node.url, ...env },
    connect: async () => node.client,
    onSignal: (signal, handler) => handlers.set(signal, handler),
    exit: () => undefined,
  };
  const ended = runCli(['mcp', ...flags], io);
  const call = (tool: string, args: object) =>
    new Promise<Record<string, unknown>>((resolve) => {
      const id = randomUUID();
      const params = { name: `repram_${tool}`, arguments: args };
      answers.set(id, resolve);
      stdin.write(`${JSON.stringify({ jsonrpc: '2.0', id, method: 'tools/call', params })}\n`);
    });
  const end = (how: string) => {
    if (how === 'stdin') stdin.end();
    else handlers.get(how)();
    return ended;
  };
  return { call, end };
}

function spyOnRequests() {
  const ask = vi.spyOn(Nodes.prototype, 'ask');
  onTestFinished(() => ask.mockRestore());
  return ask;
}

async function holder(env: object, ...flags: string[]) {
  const name = randomUUID();
  const ada = agent(env, ...flags);
  await node.client.queue(name).add('work');
  const lock = await ada.call('lock', { key: name });
  const task = await ada.call('take_task', { queue: name });
  return { name, ada, lock, task };
}

test.each([
  ['stdin', {}, ['--release-on-exit']],
  ['SIGTERM', { REPRAM_RELEASE_ON_EXIT: 'yes' }, []],
])(
  'the end of mcp through %s frees its locks, and returns its tasks without using an attempt',
  async (how, env, flags) => {
    const { name, ada } = await holder(env, ...flags);
    expect(await ada.call('lock', { key: name })).toMatchObject({ locked: false });
    expect(await ada.end(how)).toBe(0);
    expect(await node.client.exists(name)).toBe(false);
    expect(await node.client.queue(name).take()).toMatchObject({ attempts: 1 });
  },
);

test.each([false, true])(
  'a lock is freed in one round trip, because apps soon kill mcp (renewed: %s)',
  async (renews) => {
    const { name, ada, lock } = await holder({}, '--release-on-exit');
    if (renews) await ada.call('renew_lock', { key: name, lock_id: lock.lock_id });
    const ask = spyOnRequests();
    await ada.end('SIGTERM');
    expect(ask.mock.calls.flatMap(([{ method, value }]) => (value?.key === name ? method : []))).toEqual(['DELETE']);
    expect(await node.client.exists(name)).toBe(false);
  },
);

test('a lock that the agent has renewed through another process is freed too', async () => {
  const { name, ada, lock } = await holder({}, '--release-on-exit');
  const other = agent({});
  await other.call('renew_lock', { key: name, lock_id: lock.lock_id });
  await other.end('stdin');
  await ada.end('SIGTERM');
  expect(await node.client.exists(name)).toBe(false);
});

test('finishing a task and unlocking outlast a restart of the node', async () => {
  const { name, ada, lock, task } = await holder({});
  const { ask } = Nodes.prototype;
  const failed = new Set<string>();
  spyOnRequests().mockImplementation(function (this: Nodes, request, urls) {
    if (failed.has(request.path) || request.method === 'DELETE') return ask.call(this, request, urls);
    failed.add(request.path);
    return Promise.reject(new NotReachable('connection refused'));
  });
  const finished = ada.call('finish_task', { queue: name, id: task.id, lease_id: task.lease_id });
  const unlocked = ada.call('unlock', { key: name, lock_id: lock.lock_id });
  expect([await finished, await unlocked]).toEqual([{ finished: true, state: 'done' }, { unlocked: true }]);
  await ada.end('stdin');
});

test('by default, locks and tasks outlive the process, and a later one releases those that it has renewed', async () => {
  const { name, ada, lock, task } = await holder({});
  await ada.end('stdin');
  const next = agent({}, '--release-on-exit');
  expect(await next.call('renew_lock', { key: name, lock_id: lock.lock_id })).toMatchObject({ renewed: true });
  const renewed = await next.call('renew_task', { queue: name, id: task.id, lease_id: task.lease_id });
  expect(renewed).toMatchObject({ renewed: true });
  await next.end('stdin');
  expect(await node.client.exists(name)).toBe(false);
  expect(await node.client.queue(name).stats()).toMatchObject({ waiting: 1, running: 0 });
});

test('a lock that another client has by now stays, and a waiting call ends', async () => {
  const { name, ada } = await holder({}, '--release-on-exit');
  await node.client.delete(name, { force: true });
  await using _claim = await node.client.claim(name);
  const waiting = ada.call('lock', { key: name, timeout_seconds: 50 });
  await ada.call('exists', { key: name });
  await ada.end('SIGTERM');
  expect(await waiting).toMatchObject({ code: 'unavailable' });
  expect(await node.client.exists(name)).toBe(true);
});

test('a task that is being finished does not go back, and a failed release is counted', async () => {
  let finish: (answer: object) => void;
  const runner = vi
    .fn()
    .mockResolvedValueOnce({ id: 'a', lease_id: 'lease', lease_seconds: 600 })
    .mockResolvedValueOnce({ locked: true, lock_id: 'id', ttl_seconds: 600 })
    .mockReturnValueOnce(new Promise((resolve) => (finish = resolve)))
    .mockRejectedValue(new Error('offline'));
  const holdings = new Holdings(runner);
  await holdings.run({ name: 'repram_take_task', args: { queue: 'q' } });
  await holdings.run({ name: 'repram_lock', args: { key: 'k' } });
  void holdings.run({ name: 'repram_finish_task', args: { queue: 'q', id: 'a', lease_id: 'lease' } });
  const left = holdings.release();
  // The lock doesn't wait for that call.
  expect(runner.mock.lastCall?.[0].name).toBe('repram_unlock');
  finish({ finished: true });
  expect(await left).toBe(1);
  expect(runner.mock.calls.slice(3).map(([{ name }]) => name)).toEqual(['repram_unlock']);
});

test('a wrong REPRAM_RELEASE_ON_EXIT is refused', async () => {
  const result = await run({ env: { REPRAM_RELEASE_ON_EXIT: 'maybe' } }, 'mcp');
  expect(result).toMatchObject({ code: 2, stderr: expect.stringContaining('expected true or false') });
});
