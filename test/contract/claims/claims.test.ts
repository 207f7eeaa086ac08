import { afterEach, beforeEach, describe, expect, onTestFinished, test, vi } from 'vitest';
import { RECEIPT_MS } from '../../../src/client/connection/retry-policy.js';
import { type Claim, ClaimLost, connect, OutcomeUnknown, type Repram } from '../../../src/client/index.js';
import { createFetch } from '../../../src/network/requests/fetch.js';
import { RegisterNode } from '../../support/register-node.js';

let node: RegisterNode;
let repram: Repram;

beforeEach(async () => {
  node = await new RegisterNode().start();
  repram = connect(node.url);
});
afterEach(() => node.stop());

/** Drops the responses to the first `count` calls with this method. */
function loseFirst(method: string, count = 1): void {
  let lost = 0;
  node.mishap = (call) => (call.method === method && lost++ < count ? 'lost' : undefined);
}

/**
 * Replaces the client with one whose time passes quickly between requests, and stands still during them. So the test
 * doesn't wait for TTLs, and a slow machine can't make a renewal late. By default, time keeps passing during a long
 * poll, because the node answers it only later.
 */
function useFastTime({ pollsReturnAtOnce = false } = {}): void {
  vi.useFakeTimers({ toFake: ['setTimeout', 'clearTimeout', 'performance', 'Date'] });
  let pending = 0;
  const tick = (): void => {
    if (pending === 0) vi.advanceTimersByTime(5);
    next = setImmediate(tick);
  };
  let next = setImmediate(tick);
  onTestFinished(() => {
    clearImmediate(next);
    vi.useRealTimers();
  });
  const send = createFetch({});
  repram = connect(node.url, {
    async fetch(url, init) {
      if (!pollsReturnAtOnce && new URL(url).searchParams.has('wait')) return send(url, init);
      pending++;
      return send(url, init).finally(() => pending--);
    },
  });
}

/** Like `expect.poll`, which would advance the fake timers during a request. */
async function until(isTrue: () => boolean): Promise<void> {
  while (!isTrue()) await new Promise((resolve) => setImmediate(resolve));
}

const aborted = (signal: AbortSignal): Promise<unknown> =>
  new Promise((resolve) => {
    if (signal.aborted) resolve(signal.reason);
    else signal.addEventListener('abort', () => resolve(signal.reason));
  });

describe('conditional writes', () => {
  test('create writes only if the key is absent; replace and delete only if the version matches', async () => {
    const first = await repram.create('k', { n: 1 }, { ttl: 10 });
    expect(first).toEqual({ key: 'k', ttl: 10, expiresIn: 10, version: '"1001"', fence: 1001 });
    expect(await repram.create('k', 'other')).toBeUndefined();
    const second = await repram.replace('k', 'two', { etag: first ?? '' });
    expect(second?.fence).toBeGreaterThan(first?.fence ?? 0);
    expect(await repram.replace('k', 'three', { etag: first?.version ?? '' })).toBeUndefined();
    expect(await repram.delete('k', { etag: first?.version ?? '' })).toBe(false);
    expect(await repram.get('k')).toBe('two');
    expect(await repram.delete('k')).toBe(true);
    expect(await repram.delete('k')).toBe(false);
    expect(await repram.replace('k', 'four', { etag: '*' })).toBeUndefined();
  });

  test('an invalid etag throws before any request is sent', async () => {
    await repram.put('k', 'x').catch(() => undefined);
    node.calls.length = 0;
    await expect(repram.delete('k', { etag: undefined } as object)).rejects.toThrow(
      /^option 'etag' must be .*; got undefined$/,
    );
    await expect(repram.replace('k', 'x', {} as { etag: string })).rejects.toThrow(
      /^option 'etag' must be .*; got undefined$/,
    );
    await expect(repram.replace('k', 'x', { etag: '"a"\n"b"' })).rejects.toThrow(/^option 'etag' must be /);
    expect(node.calls).toEqual([]);
  });

  /** Loses the first response, and then reports unknown outcomes until the nodes have forgotten the result. */
  function outlastReceipt(method: string, first: 'lost' | 504 = 'lost'): void {
    let startMs: number | undefined;
    node.mishap = (call) => {
      if (call.method !== method) return undefined;
      if (startMs !== undefined) return performance.now() - startMs < RECEIPT_MS ? 504 : undefined;
      startMs = performance.now();
      return first;
    };
  }

  test.each(['create', 'delete'] as const)('%s throws OutcomeUnknown once its receipt has expired', async (method) => {
    useFastTime();
    if (method === 'delete') node.set('k', 'x', 100);
    outlastReceipt(method === 'delete' ? 'DELETE' : 'PUT');
    await expect(method === 'delete' ? repram.delete('k') : repram.create('k', 'x')).rejects.toThrow(OutcomeUnknown);
  });

  test('after its receipt has expired, a repeated replace has a result only if it succeeds', async () => {
    useFastTime();
    const { tag } = node.set('k', '1', 100);
    outlastReceipt('PUT', 504);
    expect(await repram.replace('k', '2', { etag: tag })).toMatchObject({ key: 'k' });
    const now = node.get('k')?.tag ?? '';
    outlastReceipt('PUT');
    await expect(repram.replace('k', '3', { etag: now })).rejects.toThrow(/^'k' may or may not have been written: /);
    expect(await repram.get('k')).toBe('3');
  });

  test('a call fails over to the next node if the first certainly changed nothing', async () => {
    const other = await new RegisterNode().start();
    try {
      for (const status of [501, 503, 507]) {
        node.mishap = () => status;
        expect(await connect([node.url, other.url]).create(`k${status}`, 'x')).toMatchObject({ ttl: 3600 });
      }
      node.mishap = () => 405;
      expect(await connect([node.url, other.url]).delete('k501')).toBe(true);
      node.stop();
      expect(await connect([node.url, other.url]).create('k', 'x')).toMatchObject({ key: 'k' });
    } finally {
      other.stop();
    }
  });
});

describe('a claim', () => {
  test('has one holder at a time and a rising fence; waiters are served in order and do not poll', async () => {
    const first = await repram.claim('name');
    node.calls.length = 0;
    let holders = 0;
    const fences = [first.fence];
    const served: number[] = [];
    const work = async (_: unknown, i: number) => {
      const claim = await repram.claim('name');
      expect(++holders).toBe(1);
      served.push(i);
      fences.push(claim.fence);
      await new Promise((resolve) => setImmediate(resolve));
      holders--;
      await claim.release();
    };
    const all = Promise.all(Array.from({ length: 10 }).map(work));
    // Only the first waiter sends requests. This node has no line, so the waiter watches the key.
    await expect.poll(() => node.calls).toEqual(['PUT name', 'GET name', 'GET name']);
    await first.release();
    await all;
    expect(served).toEqual([0, 1, 2, 3, 4, 5, 6, 7, 8, 9]);
    expect(fences).toEqual([...fences].sort((a, b) => a - b));
    expect(new Set(fences).size).toBe(11);
  });

  test('can be acquired once the claim of a vanished holder expires', async () => {
    useFastTime();
    node.set('name', 'gone', 1);
    expect(await repram.claim('name')).toMatchObject({ key: 'name' });
  });

  test('can be acquired after expiry even if a proxy times out every wait', async () => {
    useFastTime({ pollsReturnAtOnce: true });
    node.set('name', 'gone', 2);
    node.mishap = ({ isWait }) => (isWait ? 504 : undefined);
    expect(await repram.claim('name', { wait: 10 })).toMatchObject({ key: 'name' });
  });

  test('returns undefined if still held when the wait ends, or immediately with wait: 0', async () => {
    const claim = await repram.claim('name', { value: 'me' });
    expect(await repram.getJson('name')).toEqual({
      holder: expect.stringMatching(/^[\da-f]{32}$/),
      value: 'me',
      name: expect.any(String),
      since: expect.any(Number),
    });
    expect(await repram.claim('name', { wait: 0 })).toBeUndefined();
    expect(await repram.claim('name', { wait: '50ms' })).toBeUndefined();
    await claim.release();
    expect(node.get('name')).toBeUndefined();
    expect(claim.signal.aborted).toBe(false);
  });

  test('is acquired, renewed and released despite lost responses', async () => {
    useFastTime();
    loseFirst('PUT');
    const claim = await repram.claim('name', { ttl: 1, wait: 0 });
    const first = node.get('name')?.tag;
    loseFirst('PUT');
    await until(() => node.calls.filter((call) => call === 'PUT name').length > 6 || claim.signal.aborted);
    expect(node.get('name')?.tag).not.toBe(first);
    expect(claim?.signal.aborted).toBe(false);
    loseFirst('DELETE');
    await claim?.release();
    expect(node.get('name')).toBeUndefined();
  });

  test('is renewed sooner if a node grants a shorter TTL than before', async () => {
    useFastTime();
    const claim = await repram.claim('name', { ttl: 3 });
    node.maxTtl = 1;
    await until(() => node.calls.length > 5 || claim.signal.aborted);
    expect(claim.signal.aborted).toBe(false);
    await claim.release();
  });

  test('is lost as soon as another client writes its key', async () => {
    useFastTime();
    const claim = await repram.claim('name', { ttl: 1 });
    const lost = aborted(claim.signal);
    node.set('name', 'other', 10);
    expect(await lost).toBeInstanceOf(ClaimLost);
    await claim.release();
    expect(node.get('name')?.bytes.toString()).toBe('other');
  });

  test('is lost on expiry if no node accepts the renewal', async () => {
    useFastTime();
    const claim = await repram.claim('name', { ttl: 1 });
    const lost = aborted(claim.signal);
    node.mishap = () => 503;
    expect(await lost).toMatchObject({ message: "lost the lock on 'name': it was not renewed in time" });
    await claim.release();
  });

  test.each([Promise.resolve(1), new Map([[1, 2]]), new Uint8Array(2), () => 1])(
    'rejects %o as its value, because JSON cannot represent it',
    async (value) => {
      await expect(repram.claim('name', { value })).rejects.toThrow(
        /^the value of a lock must be a string or JSON-serializable; got /,
      );
      expect(node.calls).toEqual([]);
    },
  );

  test('is not left behind if the caller aborts', async () => {
    const abort = new AbortController();
    node.mishap = ({ method }) => {
      if (method === 'PUT') abort.abort('enough');
      return undefined;
    };
    await expect(repram.claim('name', { signal: abort.signal })).rejects.toBe('enough');
    expect(node.calls).toEqual(['PUT name', 'DELETE name']);
    const holder: Claim = await repram.claim('name', { signal: new AbortController().signal });
    const waiting = repram.claim('name', { signal: AbortSignal.timeout(30) });
    await expect(waiting).rejects.toMatchObject({ name: 'TimeoutError' });
    await holder.release();
  });
});
