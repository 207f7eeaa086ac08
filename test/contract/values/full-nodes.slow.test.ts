import { afterAll, beforeAll, describe, expect, onTestFinished, test, vi } from 'vitest';
import type { RunningNode } from '../../../src/node/node.js';
import { MemberLookups } from '../../../src/replication/member-lookups.js';
import { ask, json, metric } from '../support/ask.js';
import { EventReader } from '../support/event-reader.js';
import { callsBySession, connectBySession, keepSessionsOpen } from '../support/session-calls.js';
import { stopAndKeepPort } from '../support/test-node.js';
import { get, metricIs, put, TreeNodes } from '../support/tree-nodes.js';

const SMALL = { maxStorageBytes: 16 * 1024 };
/** The full nodes have no room for `b` and `d`. */
const VALUES = { 'list:a': 'small', 'list:b': large('b'), 'list:c': 'small too', 'list:d': large('d') };
const KEYS = Object.keys(VALUES);

const nodes = new TreeNodes();
const full: Record<string, RunningNode> = {};
let roomy: RunningNode;

function large(letter: string): string {
  return letter.repeat(SMALL.maxStorageBytes + 1);
}

beforeAll(async () => {
  roomy = await nodes.substrate('roomy');
  await nodes.substrate('roomy-too', [roomy]);
  full.member = await nodes.substrate('member', [roomy], SMALL);
  full.transient = await nodes.child('transient', [roomy], SMALL);
  for (const node of Object.values(full))
    await vi.waitUntil(async () => (await fetch(`${node.url}/readyz`)).ok, 60_000);
  await vi.waitUntil(async () => (await metric(roomy.port, 'repram_voters')) === 3, 60_000);
  for (const [key, value] of Object.entries(VALUES)) expect(await put(roomy, key, value)).toBe(201);
  // A node only knows that it lacks a value once the write has reached it.
  for (const node of Object.values(full)) expect((await get(node, 'list:d', '?wait=1m')).status).toBe(200);
});
afterAll(() => nodes.stop());

describe.each(['member', 'transient'])('a full %s', (name) => {
  const list = async (query: string) => json(await ask(full[name].port, 'GET', `/v1/keys?prefix=list:${query}`));
  const found = () => metric(full[name].port, 'repram_lookups_total{outcome="found"}');

  async function bySession() {
    keepSessionsOpen();
    const repram = await connectBySession(full[name].port);
    onTestFinished(() => repram.close());
    return repram;
  }

  test('answers GET and HEAD for a value that it refused, and asks again each time', async () => {
    const { etag } = (await get(roomy, 'list:b')).headers;
    const before = await found();
    const answer = await get(full[name], 'list:b');
    expect([answer.status, answer.headers['etag'], answer.body.toString()]).toEqual([200, etag, large('b')]);
    expect(await ask(full[name].port, 'HEAD', '/v1/data/list:b')).toMatchObject({ status: 200, headers: { etag } });
    const headers = [`If-None-Match: ${etag}`];
    expect((await ask(full[name].port, 'GET', '/v1/data/list:b', { headers })).status).toBe(304);
    expect(await found()).toBe(before + 3);
  });

  test('answers 404 for a key that no node has', async () => {
    expect((await get(full[name], 'never')).status).toBe(404);
  });

  test('answers a get over a session', async () => {
    const repram = await bySession();
    const before = await callsBySession(full[name].port);
    expect(Buffer.from(await repram.getBytes('list:b')).toString()).toBe(large('b'));
    expect(await repram.getBytes('never')).toBeUndefined();
    expect(await callsBySession(full[name].port)).toBe(before + 2);
  });

  test('answers POST /v1/read', async () => {
    const body = JSON.stringify({ keys: ['list:d', 'never', 'list:a', 'list:b'] });
    expect(json(await ask(full[name].port, 'POST', '/v1/read', { body }))).toMatchObject({
      keys: ['list:d', 'list:a', 'list:b'].map((key) => ({ key, value: VALUES[key] })),
      missing: ['never'],
    });
  });

  test('lists the keys that it refused, also in pages', async () => {
    expect(await list('')).toEqual({ keys: KEYS });
    expect(await list('&limit=2')).toEqual({ keys: ['list:a', 'list:b'], next_cursor: 'list:b' });
    expect(await list('&limit=1&cursor=list:b')).toEqual({ keys: ['list:c'], next_cursor: 'list:c' });
    expect(await list('&limit=2&cursor=list:b')).toEqual({ keys: ['list:c', 'list:d'] });
  });

  test('lists their details and values', async () => {
    expect(await list('&details=true')).toMatchObject({ keys: KEYS.map((key) => ({ key, size: VALUES[key].length })) });
    expect(await list('&values=true')).toMatchObject({
      keys: KEYS.map((key) => ({ key, value: VALUES[key] })),
    });
  });

  test('ends a wait for a value that it refused earlier', async () => {
    // The wait outlasts the test, so its final lookup can't be what answers.
    expect((await get(full[name], 'list:b', '?wait=5m')).body.toString()).toBe(large('b'));
  });

  test('ends waits over HTTP and a session with a write that it refuses', async () => {
    const key = `awaited:${name}`;
    const repram = await bySession();
    const waits = Promise.all([get(full[name], key, '?wait=5m'), repram.wait(key)]);
    await metricIs(full[name], 'repram_waits', 2);
    await put(roomy, key, large('w'));
    const [overHttp, overSession] = await waits;
    expect([overHttp.body.toString(), overSession.text()]).toEqual([large('w'), large('w')]);
  });

  test('tells a watch about a write that it refuses', async () => {
    const key = `watched:${name}`;
    const stream = await EventReader.open(full[name].port, `?prefix=${key}`, {}, '/v1/watch');
    onTestFinished(() => stream.close());
    await stream.next();
    await put(roomy, key, large('v'));
    expect(await stream.next()).toMatchObject({ kind: 'written', key, size: large('v').length });
    expect((await get(full[name], key)).body.toString()).toBe(large('v'));
  });

  test('stops returning an old value once a larger one replaces it', async () => {
    const key = `grown:${name}`;
    await put(roomy, key, 'small');
    const headers = [`If-None-Match: ${(await get(full[name], key, '?wait=5m')).headers['etag']}`];
    await put(roomy, key, large('g'));
    expect((await ask(full[name].port, 'GET', `/v1/data/${key}?wait=5m`, { headers })).body.toString()).toBe(
      large('g'),
    );
    expect((await get(full[name], key)).body.toString()).toBe(large('g'));
  });
});

test('a full transient without a parent does not report its outdated copy as a change', async () => {
  const parent = await nodes.substrate('lone');
  const child = await nodes.child('orphan', [parent], SMALL);
  const after = ({ headers }: Awaited<ReturnType<typeof ask>>, wait: string) =>
    ask(child.port, 'GET', `/v1/data/k?wait=${wait}`, { headers: [`If-None-Match: ${headers['etag']}`] });
  await put(child, 'k', 'stored');
  const stored = await get(child, 'k');
  await put(parent, 'k', large('k'));
  const refused = await after(stored, '5m');
  await stopAndKeepPort(parent);
  expect((await after(refused, '1s')).status).toBe(503);
  // Its client has already read the newer value.
  expect((await get(child, 'k')).status).toBe(503);
  expect((await ask(child.port, 'GET', '/v1/keys')).status).toBe(503);
});

test('a full member answers 503 instead of a value that it knows is old', async () => {
  const { member } = full;
  for (const key of ['k', 'current']) await put(member, key, 'old');
  const headers = [`If-None-Match: ${(await get(member, 'k')).headers['etag']}`];
  await put(roomy, 'k', large('k'));
  expect((await ask(member.port, 'GET', '/v1/data/k?wait=5m', { headers })).status).toBe(200);
  const noAnswer = vi.spyOn(MemberLookups.prototype, 'find').mockResolvedValue(undefined);
  onTestFinished(() => noAnswer.mockRestore());
  const answers = await Promise.all([
    get(member, 'k'),
    ask(member.port, 'GET', '/v1/data/k', { headers }),
    ask(member.port, 'POST', '/v1/read', { body: '{"keys":["current","k"]}' }),
    ask(member.port, 'GET', '/v1/keys?prefix=k&details=true'),
  ]);
  for (const { status, body } of answers)
    expect([status, body.toString()]).toEqual([503, expect.stringContaining('Cannot tell the current value')]);
  expect((await get(member, 'current')).body.toString()).toBe('old');
});
