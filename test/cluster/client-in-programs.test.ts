import { execFile } from 'node:child_process';
import { fileURLToPath } from 'node:url';
import { promisify } from 'node:util';
import { afterAll, beforeAll, expect, test } from 'vitest';
import { BadUsage, ClaimLost, connect } from '../../src/client/node.js';
import type { RunningNode } from '../../src/node/node.js';
import { metric } from '../contract/support/ask.js';
import { forgetfulProxy } from '../contract/support/forgetful-proxy.js';
import { callOften } from '../contract/support/session-calls.js';
import { startTestNode } from '../contract/support/test-node.js';

const ROOT = fileURLToPath(new URL('../..', import.meta.url));
const USER_TESTS = 'test/cluster/user-tests';

let node: RunningNode;
beforeAll(async () => {
  node = await startTestNode();
});
afterAll(() => node.stop());

/** Rejects unless Node.js exits with 0 by itself. */
async function run(...args: string[]): Promise<string> {
  const options = { cwd: ROOT, env: { REPRAM_URL: node.url, NO_COLOR: '1' }, timeout: 100_000 };
  const { stdout, stderr } = await promisify(execFile)(process.execPath, args, options);
  return stdout + stderr;
}

const runProgram = (code: string) =>
  run('--input-type=module', '-e', `const repram = (await import('repram-node/client')).connect(); ${code}`);

test('calls and claims survive if a proxy silently drops the session and every idle connection', async () => {
  const proxy = await forgetfulProxy(node.port);
  await using repram = connect(proxy.url);
  const claim = await repram.claim('dropped/lock', { ttl: '1m' });
  const first = await repram.put('dropped/value', 'first');
  const waiting = repram.wait('dropped/awaited');
  await callOften(repram);
  await expect.poll(() => metric(node.port, 'repram_waits')).toBe(1);
  proxy.forget();
  await node.client.put('dropped/awaited', 'news');
  const calls = [repram.exists('dropped/lock'), repram.replace('dropped/value', 'second', { etag: first })];
  expect(await Promise.all(calls)).toMatchObject([true, { key: 'dropped/value' }]);
  expect((await waiting).text()).toBe('news');
  await claim.release();
  expect(await repram.exists('dropped/lock')).toBe(false);
});

test('`await using` finishes writes, releases claims, and ends waits and watches', async () => {
  const repram = connect(node.url);
  const claim = await repram.claim('closed/lock', { ttl: '1h' });
  const pending = Promise.allSettled([repram.wait('never'), repram.claim('closed/lock'), repram.watch('never').next()]);
  await expect.poll(() => metric(node.port, 'repram_waits')).toBe(2);
  {
    await using closing = repram;
    void closing.put('closed/value', 1);
    void closing.update('closed/value', (entry) => entry.json<number>() + 1);
  }
  expect(await node.client.get('closed/value')).toBe('2');
  expect(await node.client.exists('closed/lock')).toBe(false);
  expect(claim.signal.reason).toBeInstanceOf(ClaimLost);
  const closed = { reason: expect.any(BadUsage) };
  expect(await pending).toMatchObject([closed, closed, { value: { done: true } }]);
  await expect(repram.get('k')).rejects.toThrow('the client is closed');
  await repram.close();
  await expect.poll(() => metric(node.port, 'repram_sessions_open')).toBe(0);
});

test('a claim keeps its program alive only while its signal has a listener', async () => {
  const output = await runProgram(`
    const forgotten = await repram.claim('forgotten');
    await repram.get('k', { signal: forgotten.signal });
    const { signal } = await repram.claim('leader', { ttl: 3 });
    const lost = new Promise((resolve) => signal.addEventListener('abort', resolve));
    await repram.delete('leader', { force: true });
    await lost;
    console.log(signal.reason.name);`);
  expect(output).toBe('ClaimLost\n');
});

test('an embedded node works under the fake timers of node:test, and lets its program exit', async () => {
  const output = await runProgram(`
    const { startTestNode } = await import('repram-node');
    (await import('node:test')).mock.timers.enable();
    const node = await startTestNode();
    await node.client.claim('lock');
    for (let i = 0; i < 30; i++) await node.client.increment('count');
    const working = node.client.queue('jobs').work(() => {});
    await Promise.all([working, node.stop()]);
    console.log('stopped');`);
  expect(output).toContain('stopped\n');
});

test('node:cluster workers share the node of their primary, but never a port', async () => {
  const [one, other] = JSON.parse(await run(`${USER_TESTS}/workers.mjs`));
  expect([one.holds, other.holds].sort()).toEqual([false, true]);
  expect(one.port).not.toBe(other.port);
  expect(one.error).toContain('Call startNode() once, in the primary');
});
