import { afterAll, beforeAll, describe, expect, onTestFinished, test, vi } from 'vitest';
import { WebSocket } from 'ws';
import type { Client } from '../../../src/client/client.js';
import type { SessionAnswer } from '../../../src/client/connection/session-frames.js';
import { connect } from '../../../src/client/index.js';
import { Calls } from '../../../src/cluster/calls/calls.js';
import { BY_HTTP, MAX_BODY_BYTES, OPERATIONS } from '../../../src/contract/session-format.js';
import type { RunningNode } from '../../../src/node/node.js';
import { entityTag } from '../../../src/store/entry-facts.js';
import type { ChangeOutcome, Condition } from '../../../src/wire/conditional-change.js';
import { entry } from '../../support/entries.js';
import { ask, json, metric } from '../support/ask.js';
import { EventReader } from '../support/event-reader.js';
import { waitUntil } from '../support/mux-world.js';
import type { RawAnswer } from '../support/raw-connection.js';
import { encodeCalls, openSession } from '../support/session-calls.js';
import { startTestNode } from '../support/test-node.js';
import { get, put, TreeNodes } from '../support/tree-nodes.js';

const ROOM_CHECK = expect.any(Function);

const { CHANGE, DELETE } = OPERATIONS;

let node: RunningNode;
beforeAll(async () => {
  node = await startTestNode();
  await vi.waitUntil(async () => (await metric(node.port, 'repram_voters')) === 1, { timeout: 60_000 });
});
afterAll(() => node.stop());

const change = (method: 'PUT' | 'DELETE', headers: readonly string[] = [], query = '') =>
  ask(node.port, method, `/v1/data/k${query}`, { headers, body: method === 'PUT' ? 'value' : '' });

/** Makes the voters return `outcome`, and records the calls. */
function decide(outcome: ChangeOutcome) {
  const write = vi.spyOn(Calls.prototype, 'writeIf').mockResolvedValue(outcome);
  const remove = vi.spyOn(Calls.prototype, 'delete').mockResolvedValue(outcome);
  onTestFinished(() => {
    write.mockRestore();
    remove.mockRestore();
  });
  return { write, remove };
}

const written = entry(Date.now(), { text: 'value', ttlSeconds: 20 });
const present = { ...written, tag: '"other"' };
const facts = { 'x-original-ttl': '20', 'x-remaining-ttl': expect.stringMatching(/^(20|1\d)$/) };
const OWN = { etag: entityTag(written), 'x-fencing-number': String(written.version.ms), ...facts };
const OTHER = { etag: '"other"', ...facts };
const SOON = { 'retry-after': '1' };
const outcomes: readonly (readonly [string, ChangeOutcome, number, RegExp, Record<string, unknown>])[] = [
  ['a created value', { kind: 'written', entry: written, isNew: true }, 201, /^OK$/, OWN],
  ['a replaced value', { kind: 'written', entry: written, isNew: false }, 200, /^OK$/, OWN],
  ['a deleted value', { kind: 'deleted', entry: written }, 200, /^Deleted$/, {}],
  ['nothing to delete', { kind: 'absent' }, 404, /^Nothing to delete/, {}],
  ['a mismatch with the current value', { kind: 'unmet', present }, 412, /^Precondition failed: .*"other"/, OTHER],
  ['a mismatch with an absent value', { kind: 'unmet' }, 412, /^Precondition failed: the key has no value/, {}],
  ['no majority', { kind: 'undecided', why: 'no majority' }, 503, /^Nothing was changed: no majority/, SOON],
  ['too many concurrent writes', { kind: 'overloaded' }, 503, /^Too many writes/, SOON],
  ['an unknown outcome', { kind: 'unknown' }, 504, /consistency=quorum/, {}],
  ['a full store', { kind: 'full' }, 507, /capacity/, {}],
];

describe('a conditional write', () => {
  test.each(outcomes)(
    'returns the right status, body and headers for %s',
    async (_end, outcome, status, text, headers) => {
      decide(outcome);
      const answer = await change('PUT', ['If-None-Match: *']);
      expect([answer.status, answer.body.toString()]).toEqual([status, expect.stringMatching(text)]);
      expect(answer.headers).toMatchObject(headers);
      const told = ['etag', 'x-created-at', 'x-fencing-number'].filter((name) => name in answer.headers);
      expect(told).toHaveLength(headers === OWN ? 3 : headers === OTHER ? 2 : 0);
    },
  );

  test.each<readonly [string, Condition]>([
    ['If-None-Match: *', { ifNoneMatch: '*' }],
    ['If-Match: *', { ifMatch: '*' }],
    ['If-Match: "a,b" ,"c"', { ifMatch: '"a,b", "c"' }],
    // A weak tag never matches in If-Match.
    ['If-Match: W/"a", "b"', { ifMatch: '"b"' }],
    ['If-Match: W/"a"', { ifMatch: '' }],
    ['If-None-Match: W/"a"', { ifNoneMatch: '"a"' }],
  ])('translates %s into the condition %o', async (header, condition) => {
    const { write, remove } = decide({ kind: 'unmet' });
    const since = 'If-Unmodified-Since: Thu, 01 Jan 2026 00:00:00 GMT';
    await change('PUT', [header, ...('ifMatch' in condition ? [since] : [])], '?ttl=2s');
    await change('DELETE', [header]);
    const ofWrite = write.mock.calls[0]?.[3];
    const ofDelete = remove.mock.calls[0]?.[1];
    expect(write.mock.calls).toEqual([['k', Buffer.from('value'), 2, ofWrite, undefined, undefined]]);
    expect(remove.mock.calls).toEqual([['k', ofDelete, undefined, undefined, ROOM_CHECK]]);
    for (const sent of [ofWrite, ofDelete]) expect({ ...sent, sparesLock: undefined }).toEqual(condition);
  });

  test('is rejected if its condition is malformed; a delete needs no condition', async () => {
    const { write, remove } = decide({ kind: 'deleted', entry: written });
    for (const header of ['If-Match: abc', 'If-None-Match: "a" b', 'If-Match: ,']) {
      const answers = [await change('PUT', [header]), await change('DELETE', [header])];
      expect(answers).toMatchObject([{ status: 400 }, { status: 400 }]);
      expect(answers[0]?.body.toString()).toMatch(/^Invalid If-(None-)?Match .* a quoted ETag/);
    }
    expect(await change('DELETE')).toMatchObject({ status: 200 });
    expect([write.mock.calls, remove.mock.calls]).toEqual([
      [],
      [['k', { sparesLock: true }, undefined, undefined, ROOM_CHECK]],
    ]);
  });
});

/** Opens a session and returns a function that makes one call at a time for the key `k`. */
async function openCaller() {
  const { ws, answers } = await openSession(node.port);
  onTestFinished(() => ws.close());
  return async (operation: number, body = '', ttl = 0) => {
    answers.clear();
    ws.send(encodeCalls([[1, { operation, key: 'k', body, ttl }]]));
    await waitUntil(() => answers.size === 1);
    const { body: bytes, ...answer } = answers.get(1) as SessionAnswer;
    return { ...answer, text: new TextDecoder().decode(bytes) };
  };
}

/** Converts an HTTP response into the equivalent session answer. */
function inSession({ status, headers, body }: RawAnswer) {
  const ttl = Number(headers['x-original-ttl'] ?? headers['retry-after'] ?? 0);
  const text = status < 300 ? (headers['x-fencing-number'] ?? '') : body.toString();
  return { status, tag: headers['etag'] ?? '', ttl, text, size: 'x-fencing-number' in headers ? 5 : 0 };
}

describe('a conditional write in a session', () => {
  test.each(outcomes)('returns the same answer as HTTP for %s', async (_end, outcome) => {
    decide(outcome);
    const call = await openCaller();
    expect(await call(CHANGE, '-\nvalue')).toMatchObject(inSession(await change('PUT', ['If-None-Match: *'])));
    expect(await call(DELETE, '"a"')).toMatchObject(inSession(await change('DELETE', ['If-Match: "a"'])));
  });

  test('passes the same conditions to the voters as HTTP', async () => {
    const { write, remove } = decide({ kind: 'absent' });
    const call = await openCaller();
    await call(CHANGE, '"a"\n1\n2', 5);
    await call(CHANGE, '-\n');
    await call(DELETE, '"a"');
    await call(DELETE);
    expect(write.mock.calls).toEqual([
      ['k', Buffer.from('1\n2'), 5, { ifMatch: '"a"', sparesLock: true }, undefined, undefined],
      ['k', Buffer.from(''), 3600, { ifNoneMatch: '*' }, undefined, undefined],
    ]);
    expect(remove.mock.calls).toEqual([
      ['k', { ifMatch: '"a"' }, undefined, undefined, ROOM_CHECK],
      ['k', { sparesLock: true }, undefined, undefined, ROOM_CHECK],
    ]);
  });

  test('is rejected if its condition is malformed, and redirected to HTTP if it is too long', async () => {
    const call = await openCaller();
    for (const body of ['', 'value', 'a\nvalue', '\nvalue']) {
      expect(await call(CHANGE, body)).toMatchObject({ status: 400, text: expect.stringMatching(/^Invalid /) });
    }
    expect(await call(CHANGE, 'x'.repeat(MAX_BODY_BYTES + 1))).toMatchObject({ status: BY_HTTP });
  });
});

describe.each([
  ['HTTP', false],
  ['a session', WebSocket],
] as const)('the hold of a client that uses %s', (_, Socket) => {
  test.each([
    [undefined, {}],
    [true, { isLongHeld: true }],
    [false, { isData: true }],
  ])('reaches the voters if it is %s, also from a list', async (hold, marks) => {
    const send = vi.fn(fetch);
    const repram = connect(node.url, { WebSocket: Socket, fetch: send }) as Client;
    onTestFinished(() => repram.close());
    const { write } = decide({ kind: 'unmet' });
    const usesHttp = async (): Promise<boolean> => {
      send.mockClear();
      await Promise.all([repram.create('a', 'x', { hold }), repram.create('b', 'x', { hold })]);
      return send.mock.calls.length > 0;
    };
    await expect.poll(usesHttp).toBe(!Socket);
    await Promise.all([repram.createInList('c', 'x', { hold }), repram.createInList('d', 'x', { hold })]);
    expect(String(send.mock.lastCall?.[0])).toContain('/v1/change');
    expect(write.mock.calls.slice(-4).map((call) => call[3])).toEqual(Array(4).fill({ ifNoneMatch: '*', ...marks }));
  });
});

describe('a node', () => {
  const send = (method: string, key: string, headers: readonly string[] = [], body = '') =>
    ask(node.port, method, `/v1/data/${key}`, { headers, body });
  const read = (key: string, headers: readonly string[] = []) => send('GET', key, headers);

  test('lets exactly one concurrent create succeed, and requires the current ETag to replace or delete', async () => {
    const creates = Array.from({ length: 20 }, (_, i) => send('PUT', 'lock?ttl=5', ['If-None-Match: *'], `${i}`));
    const answers = await Promise.all(creates);
    const won = answers.find(({ status }) => status === 201)?.headers ?? {};
    expect(answers.filter(({ status }) => status === 412)).toHaveLength(19);
    expect(won['x-original-ttl']).toBe('5');
    const facts = { etag: won['etag'], 'x-created-at': won['x-created-at'], 'x-original-ttl': '5' };
    expect(await send('PUT', 'lock', ['If-Match: "other"'], 'x')).toMatchObject({ status: 412, headers: facts });

    const renewed = await send('PUT', 'lock?ttl=5', [`If-Match: ${won['etag']}`], 'renewed');
    expect(renewed.status).toBe(200);
    expect(Number(renewed.headers['x-fencing-number'])).toBeGreaterThan(Number(won['x-fencing-number']));
    expect(await read('lock')).toMatchObject({ status: 200, headers: { etag: renewed.headers['etag'] } });

    const ends = [`If-Match: ${won['etag']}`, `If-Match: ${renewed.headers['etag']}`, 'If-Match: *', 'X-Any: 1'];
    const statuses: number[] = [];
    for (const header of ends) statuses.push((await send('DELETE', 'lock', [header])).status);
    expect(statuses).toEqual([412, 200, 412, 404]);
  });

  test('hides a deleted key until it is written again', async () => {
    const held = async () => json(await ask(node.port, 'GET', '/v1/topology'))['storage'];
    await send('PUT', 'gone/1', [], 'x');
    const before = (await held()) as { readonly keys: number; readonly bytes: number };
    await send('PUT', 'gone/2', [], 'x');
    expect(await send('DELETE', 'gone/2')).toMatchObject({ status: 200, body: Buffer.from('Deleted') });
    for (const query of ['', '?consistency=quorum', '?wait=1s']) {
      expect([query, (await read(`gone/2${query}`)).status]).toEqual([query, 404]);
    }
    expect(json(await ask(node.port, 'GET', '/v1/keys?prefix=gone/'))).toEqual({ keys: ['gone/1'] });
    const after = (await held()) as typeof before;
    expect([after.keys, after.bytes > before.bytes]).toEqual([before.keys, true]);
    expect((await send('PUT', 'gone/2', ['If-None-Match: *'], 'again')).status).toBe(201);
    expect((await read('gone/2')).body.toString()).toBe('again');
  });

  test('reports a deletion to watchers and to clients that wait with an ETag', async () => {
    const { headers } = await send('PUT', 'watched', [], 'x');
    const watching = await EventReader.open(node.port, '?prefix=watched', {}, '/v1/watch');
    onTestFinished(() => watching.close());
    expect((await watching.next()).kind).toBe('hello');
    const known = [`If-None-Match: ${headers['etag']}`];
    const waiting = read('watched?wait=5m', known);
    const waits = () => metric(node.port, 'repram_waits');
    await expect.poll(waits).toBe(1);
    await send('DELETE', 'watched');
    expect([(await waiting).status, (await read('watched?wait=5m', known)).status]).toEqual([404, 404]);
    const next = read('watched?wait=5m');
    await expect.poll(waits).toBe(1);
    await send('PUT', 'watched', [], 'next');
    expect((await next).body.toString()).toBe('next');
    const events = [await watching.next(), await watching.next()];
    expect(events).toMatchObject([
      { kind: 'deleted', key: 'watched' },
      { kind: 'written', key: 'watched' },
    ]);
  });
});

test('a delete on any node removes the key from all nodes, including attached ones, until it is written again', async () => {
  const tree = new TreeNodes();
  onTestFinished(() => tree.stop());
  const substrates = await tree.substrates('a', 'b', 'c');
  const child = await tree.child('child', substrates);
  const all = [...substrates, child];
  const texts = (query = '') => Promise.all(all.map(async (each) => (await get(each, 'k', query)).body.toString()));
  for (const deleting of all) {
    expect(await put(child, 'k', 'old')).toBe(201);
    await expect.poll(() => texts()).toEqual(all.map(() => 'old'));
    await expect.poll(async () => (await ask(deleting.port, 'DELETE', '/v1/data/k')).status).toBe(200);
    expect(await texts('?consistency=quorum')).toEqual(all.map(() => ''));
    await expect.poll(() => texts()).toEqual(all.map(() => ''));
  }
});
