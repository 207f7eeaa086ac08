import { afterAll, beforeAll, expect, test } from 'vitest';
import { WebSocket } from 'ws';
import {
  type ConnectOptions,
  connect,
  createSecret,
  type Entry,
  OutcomeUnknown,
  type Repram,
} from '../../../src/client/index.js';
import type { RunningNode } from '../../../src/node/node.js';
import { callsBySession, connectBySession, keepSessionsOpen } from '../support/session-calls.js';
import { startTestNode } from '../support/test-node.js';

const nodes: RunningNode[] = [];

beforeAll(async () => {
  const first = await startTestNode({ nodeId: 'first' });
  const peers = [{ host: '127.0.0.1', port: first.port }];
  nodes.push(first, ...(await Promise.all(['second', 'third'].map((nodeId) => startTestNode({ nodeId, peers })))));
  await Promise.all(nodes.map((node) => node.joined));
  // Conditional writes can't be decided until the voters are known.
  await connect(first.url).create('begin', 'x');
});
afterAll(() => Promise.all(nodes.map((node) => node.stop())));

/** Creates clients whose node lists are rotated, so that they don't all try the same node first. */
const clients = (count: number, options?: ConnectOptions): Repram[] =>
  Array.from({ length: count }, (_, i) => {
    const urls = nodes.map(({ url }) => url);
    return connect([...urls.slice(i % 3), ...urls.slice(0, i % 3)], options);
  });

const WAYS = [
  ['HTTP', false],
  ['sessions', WebSocket],
] as const;

test.each(WAYS)('concurrent appends to a list over %s lose no entry and duplicate none', async (how, Socket) => {
  const key = `list/${how}`;
  await connect(nodes[0]?.url).create(key, []);
  const add = async (repram: Repram, name: number) => {
    for (;;) {
      const entry = await repram.getEntry(key, { quorum: true });
      const names = entry?.json<number[]>() ?? [];
      // If the outcome of the last write was unknown, the list shows whether it was applied.
      if (entry === undefined || names.includes(name)) return;
      const writing = repram.replace(key, [...names, name], { etag: entry });
      await writing.catch((error) => expect(error).toBeInstanceOf(OutcomeUnknown));
    }
  };
  await Promise.all(clients(9, { WebSocket: Socket }).map(add));
  const names = await nodes[0]?.client.getJson<number[]>(key, { quorum: true });
  expect(names?.sort()).toEqual([0, 1, 2, 3, 4, 5, 6, 7, 8]);
});

test.each(WAYS)('a claim has one holder at a time across all nodes, over %s', async (how, Socket) => {
  let holders = 0;
  const fences: number[] = [];
  const work = async (repram: Repram) => {
    await using claim = await repram.claim(`name/${how}`);
    expect(++holders).toBe(1);
    fences.push(claim.fence);
    await new Promise((resolve) => setImmediate(resolve));
    holders--;
  };
  await Promise.all(clients(12, { WebSocket: Socket }).map(work));
  expect(fences).toEqual([...fences].sort((a, b) => a - b));
  expect(new Set(fences).size).toBe(12);
});

test('conditional writes return the same results over a session as over HTTP', async () => {
  const [node] = nodes as [RunningNode];
  const story = async (repram: Repram, key: string) => {
    const first = await repram.create(key, 'ü', { ttl: 20 });
    const second = await repram.replace(key, new Uint8Array([1, 2]), { ttl: 20, etag: first ?? '' });
    const rises = (second?.fence ?? 0) > (first?.fence ?? 0);
    const refused = [await repram.create(key, 'x'), await repram.replace(key, 'x', { etag: first ?? '' })];
    const bytes = await repram.getBytes(key, { quorum: true });
    const deleted = [
      await repram.delete(key, { etag: first ?? '' }),
      await repram.delete(key),
      await repram.delete(key),
    ];
    return [first?.ttl, rises, refused, bytes, deleted];
  };
  const byRequests = await story(connect(node.url, { WebSocket: false }), 'a');
  expect(byRequests).toEqual([20, true, [undefined, undefined], new Uint8Array([1, 2]), [false, true, false]]);
  keepSessionsOpen();
  const repram = await connectBySession(node.port);
  const before = await callsBySession(node.port);
  expect(await story(repram, 'b')).toEqual(byRequests);
  expect(await callsBySession(node.port)).toBeGreaterThan(before + 5);
});

test('update creates a key, keeps or extends its expiry, or writes nothing, also with encryption', async () => {
  const [node] = nodes as [RunningNode];
  const repram = node.encryptedClient(createSecret());
  const increment = async (entry?: Entry) => (entry?.json<number>() ?? 0) + 1;
  expect(await repram.update('count', (entry) => entry, { ttl: 900 })).toBeUndefined();
  expect(await repram.update('count', increment, { initialTtl: 500, ttl: 900 })).toMatchObject({ value: 1, ttl: 500 });
  const second = await repram.update('count', increment, { initialTtl: 900 });
  expect(second).toMatchObject({ key: 'count', value: 2, fence: expect.any(Number) });
  expect(second?.expiresIn).toBeLessThan(500);
  expect(await repram.update('count', (entry) => entry, { ttl: 900 })).toMatchObject({ ttl: 900 });
  const entry = await repram.getEntry('count', { quorum: true });
  expect([entry?.json(), entry?.encrypted]).toEqual([2, true]);
  expect(await node.client.update('other count', increment, { ttl: 700 })).toMatchObject({ value: 1, ttl: 700 });
});
