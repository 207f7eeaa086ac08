import { afterEach, beforeEach, expect, onTestFinished, test } from 'vitest';
import { connect } from '../../../src/client/index.js';
import type { RunningNode } from '../../../src/node/node.js';
import { ask } from '../support/ask.js';
import { EventReader } from '../support/event-reader.js';
import { stopAndKeepPort } from '../support/test-node.js';
import { get, metricIs, parentOf, put, status, TreeNodes } from '../support/tree-nodes.js';

const nodes = new TreeNodes();
const VALUE = 'x'.repeat(4000);
let members: RunningNode[];
let child: RunningNode;

beforeEach(async () => {
  members = await nodes.substrates('a', 'b', 'c');
  for (let at = 0; at < 20; at++) await put(members[0], `other/${at}`, VALUE);
  child = await nodes.child('laptop', members, { maxStorageBytes: 20_000 });
  await metricIs(child, 'repram_tree_cache', 1);
});
afterEach(() => nodes.stop());

test('a small attached node is ready, says that it is a cache, and has every value', async () => {
  await child.caughtUp;
  expect([(await ask(child.port, 'GET', '/readyz')).status, (await status(child)).cache]).toEqual([200, true]);
  const entries = await child.client.list('other/', { values: true });
  expect(entries.map(({ size }) => size)).toEqual(Array(20).fill(VALUE.length));
});

test("a write with cache=true depends on the parent's room", async () => {
  expect(await put(child, 'page?cache=true', VALUE)).toBe(201);
});

test('a stream gets a gap when the parent changes, and then goes on', async () => {
  const reader = await EventReader.open(child.port, '?prefix=n/', {}, '/v1/watch');
  onTestFinished(() => reader.close());
  const nextChange = async () => {
    const event = await reader.next();
    return event.key ?? nextChange();
  };
  await put(members[0], 'n/1', 'x');
  expect(await nextChange()).toBe('n/1');
  const waited = get(child, 'n/2', '?wait=1m');
  const parent = await parentOf(child);
  await members.find(({ nodeId }) => nodeId === parent).stop();
  expect((await reader.next()).kind).toBe('gap');
  await put(child, 'n/2', 'y');
  expect([await nextChange(), String((await waited).body)]).toEqual(['n/2', 'y']);
});

test('a watch gets the values that were evicted before their events were sent', async () => {
  const keys = Array.from({ length: 40 }, (_, at) => `n/${at}`);
  const missing = new Set(keys);
  await put(members[0], 'n/start', 'x');
  let written: Promise<unknown> | undefined;
  for await (const { key } of child.client.watch('n/', { values: true, existing: true })) {
    written ??= Promise.all(keys.map((each) => members[0].client.put(each, VALUE)));
    if (missing.delete(key) && missing.size === 0) break;
  }
  expect(await written).toHaveLength(keys.length);
});

test('offline, a listing fails, but a watch starts without it', async () => {
  await Promise.all(members.map(stopAndKeepPort));
  await expect.poll(async () => (await ask(child.port, 'GET', '/v1/keys')).status, { timeout: 30_000 }).toBe(503);
  // The test would time out before the listing's retries do.
  // Without a session, the watch opens a stream, which the node counts.
  const client = connect(child.url, { timeout: 600, WebSocket: false });
  onTestFinished(() => client.close());
  const change = client.watch('n/')[Symbol.asyncIterator]().next();
  await metricIs(child, 'repram_watch_streams', 1);
  expect(await put(child, 'n/1', 'x')).toBe(202);
  expect((await change).value).toMatchObject({ kind: 'written', key: 'n/1' });
});
