// The plain calls of the JavaScript client, against a real node.

import { afterAll, describe, expect, onTestFinished, test, vi } from 'vitest';
import { WebSocket } from 'ws';
import { connect, type ReadOptions, type Repram, TasksNotAdded } from '../../../src/client/index.js';
import { startTestNode } from '../support/test-node.js';

const node = await startTestNode();
afterAll(() => node.stop());

const url = `http://127.0.0.1:${node.port}`;

describe.each([
  ['over HTTP', connect(url, { WebSocket: false })],
  ['in a session', node.client],
])('%s', (way, repram) => {
  test('a TTL is exact, or refused', async () => {
    expect(await repram.put('code', 1, { ttl: 2 })).toMatchObject({ ttl: 2 });
    const ttl = '401d';
    const calls = [
      () => repram.put('long', 1, { ttl }),
      () => repram.keep('long', 1, { ttl }),
      () => repram.create('long', 1, { ttl }),
      () => repram.update('long', () => 1, { ttl }),
      () => repram.increment('long', { initialTtl: ttl }),
      () => repram.queue('long').add(1, { ttl }),
      () => repram.claim('long', { ttl: '25h' }),
    ];
    for (const call of calls) await expect(call()).rejects.toMatchObject({ code: 'ttl_too_long' });
  });

  test("a lock's value has at most 64 KiB", async () => {
    const claim = (bytes: number) => repram.claim(`large lock ${way}`, { value: 'x'.repeat(bytes) });
    await expect(claim(65_536)).rejects.toMatchObject({ code: 'too_large' });
    await (await claim(65_000))?.release();
  });

  test('only force changes a lock, also after a renewal', async () => {
    const key = `lock ${way}`;
    await using claim = await repram.claim(key, { ttl: 3 });
    const changes = [
      (force?: boolean) => repram.put(key, 'x', { force }),
      (force?: boolean) => repram.replace(key, 'x', { etag: '*', force }),
      (force?: boolean) => repram.update(key, () => 'x', { force }),
      (force?: boolean) => repram.delete(key, { force }),
    ];
    const expectRefusals = async () => {
      for (const change of changes) await expect(change()).rejects.toMatchObject({ code: 'key_is_lock' });
    };
    await expectRefusals();
    await repram.wait(key, { after: await repram.getEntry(key) });
    await expectRefusals();
    await claim.release();
    for (const change of changes) {
      await using _ = await repram.claim(key);
      expect(await change(true)).toBeTruthy();
      await repram.delete(key);
    }
  });
});

const READS = Object.entries<(repram: Repram, options: ReadOptions) => Promise<unknown>>({
  get: (repram, options) => repram.get('read', options),
  exists: (repram, options) => repram.exists('read', options),
  getMany: (repram, options) => repram.getMany(['read'], options),
  wait: (repram, options) => repram.wait('read', options),
  keys: (repram, options) => repram.keys('read', options),
  list: (repram, options) => repram.list('read', { ...options, values: true }),
});

test.each(READS)('%s is current, unless the call or its client has quorum: false', async (_, read) => {
  // A value this large needs a request of its own.
  await node.client.put('read', 'x'.repeat(40_000));
  const areCurrent = async (ofClient: ReadOptions, ofCall: ReadOptions) => {
    const send = vi.fn(fetch);
    await read(connect(url, { ...ofClient, fetch: send }), ofCall);
    return [...new Set(send.mock.calls.map(([sent]) => String(sent).includes('current=true')))];
  };
  expect(await areCurrent({}, {})).toEqual([true]);
  expect(await areCurrent({}, { quorum: false })).toEqual([false]);
  expect(await areCurrent({ quorum: false }, {})).toEqual([false]);
});

test('addMany throws unless every task is queued, and says which are', async () => {
  const repram = connect(url, { WebSocket });
  onTestFinished(() => repram.close());
  const queue = repram.queue('many');
  const error = await queue.addMany([{ value: 'a' }, { value: 'b', ttl: '401d' }]).catch((thrown) => thrown);
  expect(error).toBeInstanceOf(TasksNotAdded);
  expect(error.results).toMatchObject([{ added: true }, { added: false, error: { code: 'ttl_too_long' } }]);
  expect(await queue.stats()).toMatchObject({ waiting: 1 });
});
