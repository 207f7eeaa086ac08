import { setTimeout as realDelay } from 'node:timers/promises';
import { expect, onTestFinished, test, vi } from 'vitest';
import { TICK_MS } from '../../../../src/client/connection/liveness.js';
import { connect } from '../../../../src/client/index.js';
import { CALL, MODES, OPERATIONS } from '../../../../src/contract/session-format.js';
import { answerWith, asked, hang, useScriptedFetch } from '../scripted-fetch.js';

useScriptedFetch();

function start(opens = true, urls = ['a']) {
  const sent: Uint8Array[] = [];
  const sockets: object[] = [];
  class SilentSocket {
    onopen = () => {};
    constructor() {
      sockets.push(this);
      if (opens) queueMicrotask(() => this.onopen());
    }
    send(message: Uint8Array) {
      sent.push(message);
    }
    close() {}
  }
  answerWith((call) => (call.path.includes('wait=') ? hang(call) : new Response(null, { status: 404 })));
  const client = connect(urls, { WebSocket: SilentSocket as never });
  onTestFinished(() => client.close());
  const watch = (count: number, signal?: AbortSignal) => {
    for (let i = 0; i < count; i++) client.watch('', { signal }).next().catch(String);
    return vi.advanceTimersByTimeAsync(1);
  };
  return { client, sent, sockets, watch };
}

test('aborted long polls count toward the limit of a session, because the node still holds them', async () => {
  const { sockets, watch } = start();
  const abort = new AbortController();
  await watch(512, abort.signal);
  abort.abort();
  expect(sockets).toHaveLength(1);
  await watch(1);
  expect(sockets).toHaveLength(2);
});

test('long polls fill four sessions before they use HTTP', async () => {
  const { sockets, watch } = start();
  await watch(4 * 512 + 1);
  expect([sockets.length, asked.filter(({ path }) => path.startsWith('/v1/watch')).length]).toEqual([4, 1]);
});

test('a wait ends on time although its session never opens', async () => {
  const ended = vi.fn();
  void start(false).client.wait('k', { for: 1 }).then(ended);
  await vi.advanceTimersByTimeAsync(1000);
  expect(ended).toHaveBeenCalledWith(undefined);
});

test.each([
  ['says that the client can fail over', ['a', 'b'], MODES.FAILOVER],
  ['asks for the cut-off mark', ['a'], MODES.MARKS],
])('the deadline of a cache write %s', async (_, urls, mode) => {
  const { client, sent, watch } = start(true, urls);
  await watch(1);
  const ended = vi.fn();
  client.put('k', 'x', { cache: true }).then(ended, ended);
  await vi.advanceTimersByTimeAsync(1);
  expect(sent.map((bytes) => [bytes[CALL.operation], bytes[CALL.mode]])).toContainEqual([OPERATIONS.DEADLINE, mode]);
  // `close()` waits for the write, which must end while its fake timers still run.
  await vi.advanceTimersByTimeAsync(60_000);
  expect(ended).toHaveBeenCalled();
});

test('a burst waits for the session that is opening', async () => {
  const { client, sent, sockets } = start(false);
  answerWith(hang);
  const abort = new AbortController();
  const calls = Promise.allSettled(Array.from({ length: 500 }, () => client.get('k', { signal: abort.signal })));
  await vi.advanceTimersByTimeAsync(1);
  expect([asked.length, sent.length]).toEqual([9, 0]);
  (sockets[0] as { onopen(): void }).onopen();
  await vi.advanceTimersByTimeAsync(1);
  expect([asked.length, sent.length > 0]).toEqual([9, true]);
  abort.abort();
  await calls;
});

test('the first list of tasks opens a session, but a single add does not', async () => {
  const { client, sockets } = start(false);
  const jobs = client.queue('jobs');
  await Promise.allSettled([jobs.add('a')]);
  expect(sockets).toHaveLength(0);
  await Promise.allSettled([jobs.add('b'), jobs.add('c')]);
  expect(sockets).toHaveLength(1);
});

test('a session for a queue outlasts a pause, unless that would keep the process alive', async () => {
  const closed: string[] = [];
  const open = async (name: string, unref?: () => void): Promise<void> => {
    class Socket {
      onopen = () => {};
      unref = unref;
      constructor() {
        queueMicrotask(() => this.onopen());
      }
      send() {}
      close() {
        closed.push(name);
      }
    }
    const client = connect('a', { WebSocket: Socket as never });
    onTestFinished(() => client.close());
    const abort = new AbortController();
    const jobs = client.queue('jobs');
    const { signal } = abort;
    const adding = Promise.allSettled([jobs.add('a', { signal }), jobs.add('b', { signal })]);
    await vi.advanceTimersByTimeAsync(1);
    const asking = jobs.stats({ signal }).catch(String);
    await vi.advanceTimersByTimeAsync(1);
    abort.abort();
    await Promise.all([adding, asking]);
  };
  answerWith(() => new Response(null, { status: 400, headers: { 'X-REPRAM-Node': '1' } }));
  await open('with unref', () => {});
  await open('without unref');
  // Sessions tick in real time, and the older session ticks first.
  while (closed.length === 0) await realDelay(TICK_MS);
  expect(closed).toEqual(['without unref']);
});

test('a burst uses HTTP if the session never opens', async () => {
  const { client } = start(false);
  expect(await Promise.all(Array.from({ length: 100 }, () => client.exists('k')))).toEqual(Array(100).fill(false));
});

test('a silent session is soon tried again, and then less often', async () => {
  const { client, sockets } = start();
  const counts: number[] = [];
  for (let burst = 0; burst < 5; burst++) {
    const calls = Array.from({ length: 20 }, () => client.exists('k'));
    // Sessions tick in real time. Timers fire in order, so this one follows the first tick.
    await vi.advanceTimersByTimeAsync(1);
    await realDelay(TICK_MS);
    await Promise.all([...calls, vi.advanceTimersByTimeAsync(10_000)]);
    counts.push(sockets.length);
  }
  expect(counts).toEqual([1, 2, 2, 2, 3]);
});
