import { afterAll, beforeAll, describe, expect, onTestFinished, test, vi } from 'vitest';
import { MAX_CALLS } from '../../../src/api/session/session.js';
import type { SessionCall } from '../../../src/client/connection/session-frames.js';
import { Calls } from '../../../src/cluster/calls/calls.js';
import { BY_HTTP, MAX_BODY_BYTES, MAX_MESSAGE_BYTES, OPERATIONS } from '../../../src/contract/session-format.js';
import type { RunningNode } from '../../../src/node/node.js';
import { ask, metric } from '../support/ask.js';
import { waitUntil } from '../support/mux-world.js';
import { callsBySession, encodeCalls, openSession } from '../support/session-calls.js';
import { startTestNode } from '../support/test-node.js';

const { TOKEN, GET, HEAD, PUT, WAIT, WATCH } = OPERATIONS;

describe('a session', () => {
  let node: RunningNode;
  beforeAll(async () => {
    node = await startTestNode();
  });
  afterAll(() => node.stop());

  test('reads and writes the same values as HTTP', async () => {
    const { ws, answers } = await openSession(node.port);
    ws.send(
      encodeCalls([
        [7, { operation: PUT, key: 'ü/1', ttl: 600, body: 'value' }],
        [2 ** 32 - 1, { operation: GET, key: 'nothing' }],
      ]),
    );
    await waitUntil(() => answers.size === 2);
    expect(answers.get(2 ** 32 - 1)).toMatchObject({ status: 404, tag: '', size: 0 });
    const response = await fetch(`${node.url}/v1/data/%C3%BC%2F1`);
    const [tag, created] = ['etag', 'x-created-at'].map((name) => response.headers.get(name) ?? '');
    expect([await response.text(), response.headers.get('x-original-ttl')]).toEqual(['value', '600']);
    const facts = { ttl: 600, size: 5, tag, createdMs: Date.parse(created ?? '') };
    expect(answers.get(7)).toMatchObject({ status: 201, ...facts });
    ws.send(
      encodeCalls([
        [1, { operation: GET, key: 'ü/1' }],
        [2, { operation: GET, key: 'ü/1', body: tag ?? '' }],
        [3, { operation: HEAD, key: 'ü/1' }],
        [4, { operation: GET, key: 'ü/1', isQuorum: true }],
      ]),
    );
    await waitUntil(() => answers.size === 6);
    const body = new TextEncoder().encode('value');
    const empty = new Uint8Array(0);
    expect([1, 2, 3, 4].map((id) => answers.get(id))).toMatchObject([
      { status: 200, ...facts, body },
      { status: 304, ...facts, body: empty },
      { status: 200, ...facts, body: empty },
      { status: 200, ...facts, body },
    ]);
    ws.close();
  });

  test('rejects the same invalid calls as HTTP', async () => {
    const { ws, answers } = await openSession(node.port);
    const refused: [SessionCall, number, string | RegExp][] = [
      [{ operation: GET, key: '' }, 400, /^Invalid key/],
      [{ operation: PUT, key: 'k'.repeat(1025), body: 'x' }, 400, /^Invalid key/],
      [{ operation: 255, key: 'k' }, 400, 'Unknown operation'],
      [{ operation: GET, key: 'k', body: 'x'.repeat(4097) }, 400, 'Invalid body'],
      [{ operation: PUT, key: 'k', body: 'x'.repeat(MAX_BODY_BYTES + 1) }, BY_HTTP, ''],
    ];
    ws.send(encodeCalls(refused.map(([call], id) => [id, call])));
    // A truncated character is invalid UTF-8.
    const half = encodeCalls([[9, { operation: GET, key: 'ü' }]]);
    half[half.length - 1] = 0x20;
    ws.send(half);
    await waitUntil(() => answers.size === refused.length + 1);
    const words = (id: number) => new TextDecoder().decode(answers.get(id)?.body);
    for (const [id, [, status, text]] of refused.entries()) {
      expect(answers.get(id)?.status).toBe(status);
      expect(words(id)).toMatch(text);
    }
    expect(answers.get(9)?.status).toBe(400);
    ws.close();
  });

  test.each([
    ['garbage', Buffer.from('rubbish'), 1008],
    ['an empty message', Buffer.alloc(0), 1008],
    ['text', 'GET k', 1008],
    ['half a call', encodeCalls([[1, { operation: PUT, key: 'k', body: 'x'.repeat(100) }]]).subarray(0, 50), 1008],
    ['a token that is too long', encodeCalls([[1, { operation: TOKEN, key: '', body: 'x'.repeat(5000) }]]), 1008],
    ['an oversized message', Buffer.alloc(MAX_MESSAGE_BYTES + 1), 1009],
  ])('is closed after sending %s, without affecting other sessions', async (_what, message, code) => {
    const other = await openSession(node.port);
    const { ws, answers, closed } = await openSession(node.port);
    ws.send(message);
    ws.send(encodeCalls([[1, { operation: GET, key: 'k' }]]));
    expect([await closed, answers.size]).toEqual([code, 0]);
    other.ws.send(encodeCalls([[1, { operation: GET, key: 'k' }]]));
    await waitUntil(() => other.answers.size === 1);
    other.ws.close();
  });

  test('holds waits and watches until something changes, and drops them when the client disconnects', async () => {
    const held = () => metric(node.port, 'repram_waits');
    const { ws, answers } = await openSession(node.port);
    const textOf = (id: number) => new TextDecoder().decode(answers.get(id)?.body);
    ws.send(
      encodeCalls([
        [1, { operation: WAIT, key: 'held/1', ttl: 30 }],
        [2, { operation: WAIT, key: 'held/none', ttl: 0 }],
        [3, { operation: WATCH, key: '', body: '\nheld/' }],
      ]),
    );
    await waitUntil(() => answers.size === 2);
    expect(answers.get(2)?.status).toBe(404);
    const [, since] = /"id":(\d+),.*"kind":"hello"/.exec(textOf(3)) ?? [];
    ws.send(encodeCalls([[4, { operation: WATCH, key: '', body: `${since}\nheld/`, ttl: 30 }]]));
    await node.client.put('other', 'x');
    await node.client.put('held/1', 'late');
    await waitUntil(() => answers.size === 4);
    expect(textOf(1)).toBe('late');
    expect(textOf(4)).toMatch(/"kind":"hello".*"kind":"written","key":"held\/1"/s);
    expect(textOf(4)).not.toContain('other');
    ws.send(encodeCalls([[5, { operation: WAIT, key: 'held/2', ttl: 60 }]]));
    await expect.poll(held).toBe(1);
    ws.terminate();
    await expect.poll(held).toBe(0);
  });

  test('keeps only the values in memory, not their whole message, while writes wait for a quorum', async () => {
    const begin = vi.spyOn(Calls.prototype, 'begin');
    onTestFinished(() => begin.mockRestore());
    const { ws, answers } = await openSession(node.port);
    const filler: SessionCall = { operation: GET, key: 'k', body: 'x'.repeat(MAX_BODY_BYTES) };
    const write: SessionCall = { operation: PUT, key: 'k', body: 'value' };
    ws.send(
      encodeCalls([
        [0, write],
        [1, filler],
      ]),
    );
    await waitUntil(() => answers.size === 2);
    const kept = begin.mock.calls.map(([{ bytes }]) => [Buffer.from(bytes).toString(), bytes.buffer.byteLength]);
    // Newer versions of Node.js pad the pool, so it is longer than `Buffer.poolSize`.
    expect(kept).toEqual([['value', Buffer.allocUnsafe(1).buffer.byteLength]]);
    ws.close();
  });

  test('applies backpressure if answers are not read, and loses none', async () => {
    const { ws, answers } = await openSession(node.port);
    ws.send(encodeCalls([[0, { operation: PUT, key: 'long', body: 'x'.repeat(MAX_BODY_BYTES) }]]));
    await waitUntil(() => answers.size === 1);
    const before = await callsBySession(node.port);
    ws.pause();
    const count = 400;
    ws.send(encodeCalls(Array.from({ length: count }, (_, id) => [id + 1, { operation: GET, key: 'long' }])));
    await waitUntil(() => ws.bufferedAmount === 0);
    await waitUntilSteady(() => callsBySession(node.port));
    // The kernel buffers a few megabytes.
    expect((await callsBySession(node.port)) - before).toBeLessThan(count / 2);
    ws.resume();
    await waitUntil(() => answers.size === count + 1);
    expect([...answers.values()].every(({ body, status }) => status === 201 || body.length === MAX_BODY_BYTES)).toBe(
      true,
    );
    ws.close();
  });
});

test('a session gets every answer to many quorum reads of a large value', async () => {
  const node = await startTestNode();
  await node.client.put('long', 'x'.repeat(MAX_BODY_BYTES));
  const { ws, answers } = await openSession(node.port);
  const call = { operation: GET, key: 'long', isQuorum: true };
  ws.send(encodeCalls(Array.from({ length: 2 * MAX_CALLS }, (_, id) => [id, call])));
  await waitUntil(() => answers.size === 2 * MAX_CALLS);
  expect(new Set([...answers.values()].map(({ status }) => status))).toEqual(new Set([200]));
  ws.terminate();
  await node.stop();
});

test('a session is dropped if unread answers use too much memory', async () => {
  const node = await startTestNode();
  await node.ready;
  const sessions = [await openSession(node.port), await openSession(node.port)];
  const call = { operation: WAIT, key: 'long', ttl: 60 };
  const many = encodeCalls(Array.from({ length: 750 }, (_, id) => [id, call]));
  for (const { ws } of sessions) {
    ws.pause();
    ws.send(many);
  }
  await expect.poll(() => metric(node.port, 'repram_waits')).toBe(1500);
  await ask(node.port, 'PUT', '/v1/data/long', { body: 'x'.repeat(MAX_BODY_BYTES) });
  await expect.poll(() => metric(node.port, 'repram_sessions_displaced_total')).toBe(1);
  await expect.poll(() => metric(node.port, 'repram_sessions_open')).toBe(1);
  for (const { ws } of sessions) ws.terminate();
  await node.stop();
});

test('an internal error in one quorum read does not affect other calls', async () => {
  const node = await startTestNode();
  const read = vi.spyOn(Calls.prototype, 'read').mockRejectedValueOnce(new Error('no memory'));
  onTestFinished(() => read.mockRestore());
  const { ws, answers } = await openSession(node.port);
  const call = { operation: GET, key: 'k', isQuorum: true };
  ws.send(
    encodeCalls([
      [0, call],
      [1, call],
    ]),
  );
  await waitUntil(() => answers.size === 2);
  expect([0, 1].map((id) => answers.get(id)?.status)).toEqual([500, 404]);
  await node.stop();
});

test('each call counts against the rate limit, and a stopping node closes sessions gracefully', async () => {
  const node = await startTestNode({ rateLimit: 10 });
  const busy = await openSession(node.port);
  const idle = await openSession(node.port);
  busy.ws.send(encodeCalls(Array.from({ length: 30 }, (_, id) => [id, { operation: PUT, key: 'k', body: 'x' }])));
  await waitUntil(() => busy.answers.size === 30);
  const statuses = [...busy.answers.values()].map(({ status, ttl }) => (status === 429 ? `429 in ${ttl} s` : status));
  expect(new Set(statuses)).toEqual(new Set([201, '429 in 1 s']));
  const stopped = node.stop();
  expect(await Promise.all([busy.closed, idle.closed])).toEqual([1001, 1001]);
  await stopped;
});

test('a stopping node answers pending waits and watches with 503', async () => {
  const node = await startTestNode();
  const { ws, answers, closed } = await openSession(node.port);
  ws.send(
    encodeCalls([
      [1, { operation: WAIT, key: 'k', ttl: 60 }],
      [2, { operation: WATCH, key: '', body: '1\n' }],
    ]),
  );
  await waitUntil(() => answers.size === 1);
  const [, since] = /"id":(\d+)[^\n]*\n\n$/.exec(new TextDecoder().decode(answers.get(2)?.body)) ?? [];
  ws.send(encodeCalls([[3, { operation: WATCH, key: '', body: `${since}\n`, ttl: 60 }]]));
  await expect.poll(() => metric(node.port, 'repram_waits')).toBe(1);
  const stopped = node.stop();
  expect(await closed).toBe(1001);
  expect([1, 3].map((id) => answers.get(id)?.status)).toEqual([503, 503]);
  await stopped;
});

test('a stopping node does not wait for writes that failed with an internal error', async () => {
  const node = await startTestNode({ drainTimeoutMs: 600_000 });
  const begin = vi.spyOn(Calls.prototype, 'begin').mockImplementation(() => {
    throw new Error('no memory');
  });
  onTestFinished(() => begin.mockRestore());
  const { ws, answers } = await openSession(node.port);
  ws.send(encodeCalls([[0, { operation: PUT, key: 'k', body: 'x' }]]));
  await waitUntil(() => answers.size === 1);
  const { status } = await fetch(`${node.url}/v1/data/k`, { method: 'PUT', body: 'x' });
  expect([answers.get(0)?.status, status]).toEqual([500, 500]);
  await node.stop();
});

/** Waits until two consecutive reads return the same number. */
async function waitUntilSteady(read: () => Promise<number>): Promise<void> {
  let last = Number.NaN;
  for (let next = await read(); next !== last; next = await read()) last = next;
}
