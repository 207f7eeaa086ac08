import { beforeEach, expect, test, vi } from 'vitest';
import { connect, type Repram } from '../../../../src/client/index.js';
import { answerWith, asked, hang, skipClusterChoice, unreached, useScriptedFetch } from '../scripted-fetch.js';

useScriptedFetch();
beforeEach(skipClusterChoice);

const URLS = ['http://a:8080', 'http://b:8080', 'http://c:8080'];

type Call = (client: Repram, signal: AbortSignal) => Promise<unknown>;

const get: Call = (client, signal) => client.get('k', { signal });
const CALLS = Object.entries<Call>({
  get,
  put: (client, signal) => client.put('k', 'x', { signal }),
  create: (client, signal) => client.create('k', 'x', { signal }),
  increment: (client, signal) => client.increment('k', { signal }),
  add: (client, signal) => client.queue('q').add('x', { signal }),
  wait: (client, signal) => client.wait('k', { signal }),
  watch: (client, signal) => client.watch('k', { signal }).next(),
});

function freeze(names: string): void {
  answerWith((call) => (names.includes(call.host.charAt(0)) ? hang(call) : new Response('x')));
}

async function runFor50Ms(client: Repram, call: Call): Promise<void> {
  const deadline = new AbortController();
  const ended = call(client, deadline.signal).catch(() => undefined);
  await vi.advanceTimersByTimeAsync(50);
  deadline.abort(new DOMException('too late', 'TimeoutError'));
  await ended;
}

async function nodeAfter(ms: number, client: Repram): Promise<string | undefined> {
  await vi.advanceTimersByTimeAsync(ms);
  freeze('');
  await client.get('k');
  return asked.at(-1)?.host.charAt(0);
}

test.each(CALLS)('one aborted %s leaves two frozen nodes, and is not repeated', async (_, call) => {
  const client = connect(URLS);
  freeze('ab');
  await runFor50Ms(client, call);
  await vi.advanceTimersByTimeAsync(600);
  expect(asked.slice(1, -1).map(({ path, signal }) => [path, signal.aborted])).toEqual(
    Array(2).fill(['/v1/health', true]),
  );
  expect(await nodeAfter(0, client)).toBe('c');
});

test.each(CALLS)('an aborted %s stays with a healthy node', async (_, call) => {
  const client = connect(URLS);
  answerWith((request) => (request.path === '/v1/health' ? new Response('x') : hang(request)));
  await runFor50Ms(client, call);
  expect(await nodeAfter(3000, client)).toBe('a');
  expect(asked.filter(({ host }) => host !== 'a:8080')).toEqual([]);
});

test('a conditional write that reaches a short timeout moves the client', async () => {
  const client = connect(URLS, { timeout: 0.3 });
  freeze('');
  await client.delete('k');
  await vi.advanceTimersByTimeAsync(1);
  freeze('a');
  void client.create('k', 'x').catch(String);
  expect(await nodeAfter(700, client)).toBe('b');
});

test('many callers share one check', async () => {
  const client = connect(URLS);
  freeze('a');
  await runFor50Ms(client, (_, signal) => Promise.all(Array.from({ length: 200 }, () => get(client, signal))));
  expect(await nodeAfter(600, client)).toBe('b');
  expect(asked.filter(({ path }) => path === '/v1/health').map(({ host }) => host[0])).toEqual(['a', 'b', 'c']);
});

test('stays if all nodes are frozen, and can return to a node that it left', async () => {
  const client = connect(URLS);
  for (const [frozen, next] of Object.entries({ abc: 'a', a: 'b', bc: 'a' })) {
    await vi.advanceTimersByTimeAsync(1);
    freeze(frozen);
    await runFor50Ms(client, get);
    expect(await nodeAfter(2100, client)).toBe(next);
  }
});

test('gets past a frozen node that follows a dead one', async () => {
  const client = connect(URLS);
  answerWith((call) => ({ a: unreached, b: hang })[call.host.charAt(0)]?.(call) ?? new Response('x'));
  await runFor50Ms(client, get);
  await vi.advanceTimersByTimeAsync(600);
  expect(await client.get('k')).toBe('x');
});

test.each([0, 100, 600])('closing the client after %i ms ends the check', async (ms) => {
  const client = connect(URLS);
  freeze('abc');
  await runFor50Ms(client, get);
  await vi.advanceTimersByTimeAsync(ms);
  await client.close();
  await vi.advanceTimersByTimeAsync(50);
  expect([vi.getTimerCount(), asked.filter(({ signal }) => !signal.aborted)]).toEqual([0, []]);
});

test('moves without a check on Cloudflare Workers', async () => {
  vi.stubGlobal('WebSocketPair', {});
  const client = connect(URLS);
  freeze('a');
  await runFor50Ms(client, get);
  expect(await nodeAfter(0, client)).toBe('b');
});
