import { randomUUID } from 'node:crypto';
import { once } from 'node:events';
import { afterAll, beforeAll, describe, expect, onTestFinished, test, vi } from 'vitest';
import { JOB_CALLS } from '../../../src/api/calls/job-calls.js';
import type { SessionCall } from '../../../src/client/connection/session-frames.js';
import { connect } from '../../../src/client/index.js';
import { Calls } from '../../../src/cluster/calls/calls.js';
import { IF_ABSENT, OPERATIONS } from '../../../src/contract/session-format.js';
import { ClaimTurns } from '../../../src/jobs/waiting/claim-turns.js';
import type { RunningNode } from '../../../src/node/node.js';
import { callTool } from '../../support/call-tool.js';
import { ask } from '../support/ask.js';
import { encodeCalls, openSession } from '../support/session-calls.js';
import { startTestNode } from '../support/test-node.js';

const begin = vi.spyOn(ClaimTurns.prototype, 'begin');
let node: RunningNode;
beforeAll(async () => {
  node = await startTestNode();
  // The client waits until the node can vote.
  await node.client.create('ready', 1);
});
afterAll(() => {
  begin.mockRestore();
  return node.stop();
});

/** Starts a call, and returns once it stands in line. */
async function queued<T>(start: () => Promise<T>): Promise<{ answer: Promise<T> }> {
  begin.mockClear();
  const answer = start();
  await vi.waitUntil(() => begin.mock.calls.length > 0, { timeout: 5000, interval: 5 });
  return { answer };
}

async function inSession(call: SessionCall) {
  const { ws, answers } = await openSession(node.port);
  onTestFinished(() => ws.close());
  ws.send(encodeCalls([[1, call]]));
  await once(ws, 'message');
  return answers.get(1);
}

describe.each([
  ['the fast lane', []],
  ['the router', ['X-Unusual: 1']],
  ['a session', undefined],
])('through %s', (_, headers) => {
  async function job(name: keyof typeof JOB_CALLS, key: string, query: string) {
    const { path, code } = JOB_CALLS[name];
    const target = `${path.replace('{queue}', key)}?${query}${name === 'turn' ? `&key=${key}` : ''}`;
    const { status, body } = await (headers
      ? ask(node.port, 'POST', target, { headers, body: '' })
      : inSession({ operation: code, key, body: query }));
    return status === 200 ? JSON.parse(Buffer.from(body).toString()) : status;
  }

  async function create(key: string, isInLine: boolean): Promise<number> {
    const { status } = await (headers
      ? ask(node.port, 'PUT', `/v1/data/${key}${isInLine ? '?in_line=true' : ''}`, {
          headers: [...headers, 'If-None-Match: *'],
          body: 'x',
        })
      : inSession({ operation: OPERATIONS.CHANGE, key, isInLine, body: `${IF_ABSENT}\nx` }));
    return status;
  }

  test('the longest waiter gets the turn, and a newcomer cannot pass it', async () => {
    const key = randomUUID();
    expect(await create(key, true)).toBe(201);
    expect(await job('turn', key, 'wait=1ms')).toEqual({ turn: false });
    const second = await queued(() => job('turn', key, `wait=30s&request_id=${key}`));
    const first = await queued(() => job('turn', key, 'wait=30s&waited=1m'));
    await node.client.delete(key);
    expect(await first.answer).toEqual({ turn: true });
    expect([await create(key, true), await create(key, false)]).toEqual([412, 201]);
    await job('turn', key, `wait=0&request_id=${key}`);
    expect(await second.answer).toEqual({ turn: false });
    expect(await job('turn', key, 'waited=long')).toBe(400);
  });

  test('done takes the next task, and says whether more wait', async () => {
    const [queue, a, b, c] = Array.from({ length: 4 }, () => randomUUID());
    for (const id of ['a', 'b']) await node.client.queue(queue).add('x', { id });
    expect(await job('take', queue, `lease_id=${a}`)).toMatchObject({ task: { id: 'a' }, more: true });
    expect(await job('done', queue, `id=a&lease_id=${a}&next=${a}`)).toBe(400);
    const task = { id: 'b', lease_id: b, attempts: 1 };
    expect(await job('done', queue, `id=a&lease_id=${a}&next=${b}`)).toMatchObject({ done: true, task, more: false });
    expect(await job('take', queue, `lease_id=${b}`)).toMatchObject({ task });
    expect(await job('done', queue, `id=b&lease_id=${b}&next=${c}`)).toEqual({ done: true, task: null });
  });
});

describe("an agent's lock", () => {
  const call = (name: string, args: object, context = {}) =>
    callTool(`repram_${name}`, { ...args }, { notes: node.client, signal: new AbortController().signal, ...context });

  test('survives repeated calls, which never touch the next holder', async () => {
    const key = randomUUID();
    const held = { key, lock_id: (await call('lock', { key })).lock_id };
    const twice = (name: string) => Promise.all([call(name, held), call(name, held)]);
    expect(await call('lock', held)).toMatchObject({ locked: true, ttl_seconds: 600, fence: expect.any(Number) });
    expect(await twice('lock')).toMatchObject([{ locked: true }, { locked: true }]);
    expect(await twice('renew_lock')).toMatchObject([{ renewed: true }, { renewed: true }]);
    expect(await call('unlock', held)).toEqual({ unlocked: true });
    expect(await call('lock', { key: held.key })).toMatchObject({ locked: true });
    const { version } = await node.client.getEntry(held.key);
    expect(await call('lock', held)).toMatchObject({ locked: false });
    expect(await call('renew_lock', held)).toMatchObject({ renewed: false });
    expect(await call('unlock', held)).toMatchObject({ unlocked: false });
    await expect(call('unlock', { ...held, lock_id: 'mine' })).rejects.toThrow('lock_id');
    expect((await node.client.getEntry(held.key)).version).toBe(version);
  });

  test.each(['agent', 'client'])('keeps its place ahead of a later %s', async (kind) => {
    const key = randomUUID();
    await using other = connect(node.url);
    await node.client.create(key, 1);
    const { lock_id } = await call('lock', { key, timeout_seconds: 0.2 });
    const later = await queued(() =>
      kind === 'agent' ? call('lock', { key, timeout_seconds: 30 }) : other.claim(key),
    );
    const again = await queued(() => call('lock', { key, lock_id, timeout_seconds: 30 }));
    await node.client.delete(key);
    expect(await again.answer).toMatchObject({ locked: true, lock_id: lock_id.split('.')[0] });
    await call('unlock', { key, lock_id });
    expect((await later.answer).fence).toBeGreaterThan((await again.answer).fence);
  });

  test.each(['signal', 'abandoned'])('is released if %s aborts during the write', async (name) => {
    const key = randomUUID();
    const cancel = new AbortController();
    const { change } = Calls.prototype;
    const spy = vi.spyOn(Calls.prototype, 'change').mockImplementation(function (...args) {
      cancel.abort(new Error('cancelled'));
      return change.apply(this, args);
    });
    onTestFinished(() => spy.mockRestore());
    await expect(call('lock', { key, timeout_seconds: 30 }, { [name]: cancel.signal })).rejects.toThrow('cancelled');
    expect(await node.client.exists(key, { quorum: true })).toBe(false);
  });

  test('is awaited for at most 50 s', async () => {
    const claimUnrenewed = vi.fn();
    await call('lock', { key: 'k', timeout_seconds: 300 }, { notes: { claimUnrenewed } });
    expect(claimUnrenewed.mock.calls[0][1]).toMatchObject({ wait: 50 });
  });
});
