import { expect, onTestFinished, test, vi } from 'vitest';
import { compareKeys } from '../../../src/basics/text.js';
import { WatchNodes } from '../../../src/client/calls/watch-nodes.js';
import { Nodes } from '../../../src/client/connection/nodes.js';
import { OwnCluster } from '../../../src/client/connection/own-cluster.js';
import { connect } from '../../../src/client/index.js';
import { Copy } from '../../../src/client/mirror/copy.js';
import type { KeyInfo } from '../../../src/client/types.js';
import { answerWith, unreached, useScriptedFetch } from './scripted-fetch.js';

useScriptedFetch();

const hostsOf = (count: number) => Array.from({ length: count }, (_, at) => `n${at}`);

test.each([
  ['one answers', 'x'],
  ['none answers', undefined],
])('a call sorts its 300 URLs only when their order has changed: %s', async (_, value) => {
  answerWith(({ host }) => (value && host.startsWith('n299:') ? new Response(value) : unreached()));
  const repram = connect(hostsOf(300));
  const avoid = vi.spyOn(Nodes.prototype, 'avoid');
  const sort = vi.spyOn(Array.prototype, 'sort');
  onTestFinished(() => void vi.restoreAllMocks());
  const read = repram.get('k').catch(() => undefined);
  await vi.advanceTimersByTimeAsync(30_000);
  expect(await read).toBe(value);
  expect(avoid.mock.calls.length + sort.mock.calls.length).toBeLessThan(5);
  await repram.close();
});

test.each([
  ['at once', 0],
  ['late', 500],
])('a client compares the cluster id of each of 60 URLs only a few times if they answer %s', async (_, upMs) => {
  const headers = { 'x-repram-cluster-id': 'one', 'x-repram-enclave': 'e' };
  answerWith(({ host, ms }) => (ms >= upMs || host.startsWith('n0:') ? new Response('x', { headers }) : unreached()));
  const repram = connect(hostsOf(60));
  const add = vi.spyOn(Set.prototype, 'add');
  const accepts = vi.spyOn(OwnCluster.prototype, 'accepts');
  onTestFinished(() => void vi.restoreAllMocks());
  await Promise.all([repram.get('k'), vi.advanceTimersByTimeAsync(2000)]);
  const comparisons = add.mock.calls.filter(([id]) => id === 'one').length + accepts.mock.calls.length;
  expect(comparisons).toBeLessThan(5 * 60);
  await repram.close();
});

test('a watch goes round 300 failing URLs in order, without a look at each for every attempt', async () => {
  const urls = hostsOf(300);
  const { signal } = new AbortController();
  const tried = [] as string[];
  let looks = 0;
  const counted = new Proxy(urls, { get: (_, at) => ++looks && Reflect.get(urls, at) });
  const order = new WatchNodes({ urls: counted } as unknown as Nodes);
  while (tried.length < 600) {
    const url = order.next();
    vi.advanceTimersByTime(order.waitMs(url) + 1);
    await order.takeTurn(url, signal);
    await order.failed(url, new Error('down'), signal);
    tried.push(url);
  }
  expect(looks).toBeLessThan(10 * 600);
  expect(tried).toEqual([...urls, ...urls]);
});

function copyOf(keys: readonly string[], maxBytes = 1e9): Copy {
  const copy = new Copy(maxBytes);
  for (const key of keys)
    copy.set({ info: { key, size: 100, version: '"1"' } as KeyInfo, value: undefined, age: () => 0 });
  return copy;
}

const KEYS = Array.from({ length: 5000 }, (_, at) => `${['a', '\uffff', '😀'][at % 3]}${(at * 7919) % 5000}/`);

test("a mirror's copy lists its keys in the nodes' order, also after deletes", () => {
  const copy = copyOf([...KEYS, ...KEYS]);
  const isGone = (key: string) => key.startsWith('\uffff') || key.endsWith('3/');
  expect(copy.keys('')).toEqual(KEYS.toSorted(compareKeys));
  for (const key of KEYS.filter(isGone)) copy.delete(key);
  const left = KEYS.filter((key) => !isGone(key)).sort(compareKeys);
  expect(copy.keys('')).toEqual(left);
  expect(copy.keys('', left[1400], 500)).toEqual(left.slice(1401, 1901));
  expect(copy.keys('😀1', 'a')).toEqual(left.filter((key) => key.startsWith('😀1')));
});

test("a mirror's copy finds a prefix without looking at the other keys", () => {
  const copy = copyOf(KEYS);
  const startsWith = vi.spyOn(String.prototype, 'startsWith');
  const keys = copy.keys('a0/');
  const looks = startsWith.mock.calls.length;
  startsWith.mockRestore();
  expect([keys, looks]).toEqual([['a0/'], 2]);
});

test('a full copy looks for missing values only once one may fit', () => {
  const copy = copyOf(['a', 'b'], 1100);
  const all = vi.spyOn(copy, 'all');
  expect([copy.loadable(), all.mock.calls.length]).toEqual([[], 0]);
  copy.delete('a');
  expect(copy.loadable()).toEqual(['b']);
});
