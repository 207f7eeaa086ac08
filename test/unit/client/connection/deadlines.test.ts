import { expect, test, vi } from 'vitest';
import { connect } from '../../../../src/client/index.js';
import {
  answerWith,
  asked,
  type FetchCall,
  hang,
  skipClusterChoice,
  unreached,
  useScriptedFetch,
} from '../scripted-fetch.js';

useScriptedFetch();

const FACTS = { etag: '"1"', 'x-original-ttl': '3600', 'x-fencing-number': '1' };

const spanOf = ({ headers }: FetchCall) => headers['X-REPRAM-Deadline'].split('-').map(Number);
const writes = () => asked.filter(({ method }) => method === 'PUT');

/** Returns a node that obeys deadlines. Its clock is `aheadMs` ahead of the client's. */
function nodeAt(aheadMs: number) {
  const offsetMs = Date.now() + aheadMs - performance.now();
  return (call: FetchCall): Response => {
    const nowMs = Math.floor(performance.now() + offsetMs);
    const headers = { 'x-repram-time': String(nowMs), ...FACTS };
    if (call.method !== 'PUT') return new Response('x', { headers });
    const [fromMs, untilMs] = spanOf(call);
    if (nowMs >= fromMs && nowMs <= untilMs) return new Response('OK', { status: 201, headers });
    return new Response('late', { status: 408, headers: { ...headers, 'x-repram-error': 'deadline_passed' } });
  };
}

async function after<T>(ms: number, call: Promise<T>): Promise<T> {
  const [result] = await Promise.all([call, vi.advanceTimersByTimeAsync(ms)]);
  return result;
}

test.each([
  [0, 2],
  [3_600_000, 3],
  [-3_600_000, 3],
])('if the cluster is %i ms ahead, two writes take %i requests', async (aheadMs, requests) => {
  answerWith(nodeAt(aheadMs));
  const repram = connect('a');
  await repram.put('k', 1);
  await repram.put('k', 2);
  expect(asked).toHaveLength(requests);
});

/** Each request goes to the next of 12 nodes, and each node's time lags more than the one before. */
function balanceOverLaggingNodes(): void {
  const nodes = Array.from({ length: 12 }, (_, at) => nodeAt(-50 * at));
  answerWith((call) => nodes[(asked.length - 1) % nodes.length](call));
}

test('behind one URL, nodes whose time lags accept every plain write', async () => {
  balanceOverLaggingNodes();
  const repram = connect('a');
  for (let value = 0; value < 12; value++) await repram.put('k', value);
  expect(asked).toHaveLength(12);
});

test('behind one URL, a first conditional write outlasts any number of nodes whose time lags', async () => {
  balanceOverLaggingNodes();
  expect(await after(2000, connect('a').create('k', 1))).toBeDefined();
});

test('behind one URL, a write waits until a jump of the cluster time has reached all nodes', async () => {
  const behind = nodeAt(-60_000);
  const ahead = nodeAt(60_000);
  answerWith((call) => (asked.length % 2 === 0 && call.ms < 1000 ? behind : ahead)(call));
  expect(await after(2000, connect('a').put('k', 1))).toMatchObject({ quorum: true });
});

test.each([
  ['hangs', hang, 0],
  ['resets the connection', () => Promise.reject(new Error('reset')), 0],
  ['hangs, and the clock is wrong', hang, -5000],
])('if a node %s, the repeat counts only after the first deadline', async (_, fail, aheadMs) => {
  skipClusterChoice();
  const node = nodeAt(aheadMs);
  answerWith((call) => (call.host === 'a:8080' ? fail(call) : node(call)));
  await after(8000, connect(['a', 'b']).put('k', 1));
  const [first, ...repeats] = writes().map(spanOf);
  expect(repeats.length).toBeGreaterThan(0);
  for (const [fromMs] of repeats) expect(fromMs).toBeGreaterThan(first[1]);
});

test('a write that was never sent moves on at once, and so do calls beside one that waits', async () => {
  skipClusterChoice();
  const node = nodeAt(0);
  answerWith((call) => (call.host === 'a:8080' ? unreached() : node(call)));
  await connect(['a', 'b']).put('k', 1);
  answerWith((call) => (call.host === 'a:8080' ? Promise.reject(new Error('reset')) : node(call)));
  const repram = connect(['a', 'b']);
  const waiting = repram.put('k', 1);
  await vi.advanceTimersByTimeAsync(1);
  await repram.put('other', 1);
  expect(writes().map(({ host, ms }) => `${host[0]} ${ms}`)).toEqual(['a 0', 'b 0', 'a 0', 'b 1']);
  await after(3000, waiting);
});

test('a slow line costs one refusal, not one for each call', async () => {
  const node = nodeAt(0);
  answerWith((call) => new Promise((resolve) => setTimeout(() => resolve(node(call)), 2000)));
  const repram = connect('a');
  for (const value of [1, 2, 3]) await after(5000, repram.put('k', value));
  expect(writes()).toHaveLength(4);
});

test('a browser uses the header only after the node has told its time', async () => {
  vi.stubGlobal('origin', 'http://page');
  answerWith(() => new Response('OK', { status: 201, headers: { 'x-repram-time': '5000', ...FACTS } }));
  const repram = connect('a');
  await repram.put('k', 1);
  await repram.put('k', 2);
  expect(asked.map(({ path, headers }) => [path.includes('?deadline='), Object.keys(headers)])).toEqual([
    [true, []],
    [false, ['X-REPRAM-Deadline']],
  ]);
});
