import { expect, test, vi } from 'vitest';
import { connect } from '../../../src/client/index.js';
import { answerCallsWith, asked, useScriptedFetch } from './scripted-fetch.js';

useScriptedFetch();

const takes = () => asked.filter(({ path }) => path.includes('/take')).length;
const blocked = () =>
  new Response('this key is blocked for 10 min', {
    status: 503,
    headers: { 'retry-after': '600', 'x-repram-error': 'blocked' },
  });

test('a take waits only for a block that ends within its wait', async () => {
  answerCallsWith(() => (takes() < 3 ? blocked() : new Response('asked again', { status: 400 })));
  const queue = connect('a').queue('q');
  await expect(queue.take({ wait: '5m' })).rejects.toMatchObject({ name: 'Busy', retryAfterMs: 600_000 });
  const take = expect(queue.take({ wait: '1h' })).rejects.toThrow('asked again');
  await vi.advanceTimersByTimeAsync(1000);
  await take;
});

test('work asks every second during a block, and reports it every 30 s', async () => {
  answerCallsWith(blocked);
  const onError = vi.fn();
  const stop = new AbortController();
  const work = connect('a').queue('q').work(vi.fn(), { onError, signal: stop.signal });
  await vi.advanceTimersByTimeAsync(40_500);
  stop.abort();
  await work;
  expect([takes(), onError.mock.calls.length]).toEqual([41, 2]);
});

test('work reports a block at once after another error', async () => {
  const onError = vi.fn();
  const stop = new AbortController();
  answerCallsWith(() => (onError.mock.calls.length > 0 ? blocked() : new Response('full', { status: 507 })));
  const work = connect('a').queue('q').work(vi.fn(), { onError, signal: stop.signal });
  await vi.advanceTimersByTimeAsync(25_000);
  stop.abort();
  await work;
  expect(onError.mock.calls.map(([error]) => error.name)).toEqual(['Full', 'Busy']);
});
