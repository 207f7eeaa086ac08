import { afterAll, beforeAll, describe, expect, onTestFinished, test } from 'vitest';
import { MAX_KEPT_CHANGES } from '../../../src/api/data/key-changes.js';
import { entry } from '../../support/entries.js';
import { requestText } from '../hostile/input.js';
import { ask, json, metric } from '../support/ask.js';
import { EventReader } from '../support/event-reader.js';
import { RawConnection } from '../support/raw-connection.js';
import { type ScriptedNode, startScriptedNode } from '../support/scripted-node.js';

let node: ScriptedNode;
beforeAll(async () => {
  node = await startScriptedNode({ rateLimit: 1_000_000 });
});
afterAll(() => node.stop());

const put = (key: string, body: string, query = '') => ask(node.port, 'PUT', `/v1/data/${key}${query}`, { body });
const get = (target: string, headers: readonly string[] = []) =>
  ask(node.port, 'GET', `/v1/data/${target}`, { headers });
const waitsAre = (count: number, { port }: ScriptedNode = node) =>
  expect.poll(() => metric(port, 'repram_waits')).toBe(count);

describe('an entity tag', () => {
  test('identifies a write, and yields 304 until the key is written again', async () => {
    const written = await put('tagged', 'one', '?ttl=1');
    expect(written.headers).toMatchObject({
      'x-original-ttl': '300',
      'x-remaining-ttl': expect.stringMatching(/^(300|29\d)$/),
    });
    const tag = written.headers['etag'] ?? '';
    expect(tag).toMatch(/^"[\da-z-]{3,15}"$/);
    expect(await get('tagged')).toMatchObject({ status: 200, headers: { etag: tag } });
    for (const known of [tag, `W/${tag}`, `"a", "b,c" ,${tag}`, '*']) {
      const same = await get('tagged', [`If-None-Match: ${known}`, 'Origin: http://localhost']);
      expect(same).toMatchObject({
        status: 304,
        headers: { etag: tag, 'cache-control': 'no-store, no-transform', vary: 'Origin' },
      });
      expect(same.headers).not.toHaveProperty('content-length');
    }
    await put('tagged', 'one');
    expect((await get('tagged', [`If-None-Match: ${tag}`])).status).toBe(200);
    expect((await get('never', ['If-None-Match: *'])).status).toBe(404);
  });
});

describe('a waiting request', () => {
  test('returns when its key is written, for GET and HEAD, while other requests keep waiting', async () => {
    const waiting = [get('awaited?wait=5m'), ask(node.port, 'HEAD', '/v1/data/awaited?wait=30')];
    const other = await RawConnection.open(node.port);
    other.send(requestText('GET', '/v1/data/other?wait=30s'));
    await waitsAre(3);
    await put('awaited', 'now');
    const [full, head] = await Promise.all(waiting);
    expect([full?.status, full?.body.toString(), head?.status]).toEqual([200, 'now', 200]);
    await waitsAre(1);
    other.close();
    await waitsAre(0);
  });

  test('with an ETag returns when the value changes', async () => {
    const tag = (await put('changing', 'one')).headers['etag'];
    const waiting = get('changing?wait=30', [`If-None-Match: ${tag}`]);
    await waitsAre(1);
    await put('changing', 'two');
    expect((await waiting).body.toString()).toBe('two');
  });

  test('returns the normal response when it times out', async () => {
    const { headers } = await put('stays', 'x');
    const known = [`If-None-Match: ${headers['etag']}`];
    const answers = await Promise.all([get('missing?wait=1s'), get('stays?wait=1', known), get('stays?wait=1')]);
    expect(answers.map(({ status }) => status)).toEqual([404, 304, 200]);
  });

  test.each(['0', '0s'])('with wait=%s answers at once', async (wait) => {
    const { etag } = (await get('stays')).headers;
    const known = [`If-None-Match: ${etag}`];
    const answers = [get(`missing?wait=${wait}`), get(`stays?wait=${wait}`, known), get(`stays?wait=${wait}`)];
    expect((await Promise.all(answers)).map(({ status }) => status)).toEqual([404, 304, 200]);
  });

  test.each(['wait=', 'wait=0.5', 'wait=301', 'wait=6m', 'wait=soon', 'wait=1&wait=2', 'wait=1&consistency=quorum'])(
    'with %s is rejected with a reason',
    async (query) => {
      const answer = await get(`k?${query}`);
      expect([answer.status, answer.body.toString()]).toEqual([400, expect.stringMatching(/^Invalid wait/)]);
    },
  );

  test('is redirected if the node is replaced, and gets a 503 if the node stops', async () => {
    const moving = await startScriptedNode();
    const leaving = await startScriptedNode();
    onTestFinished(() => moving.stop());
    onTestFinished(() => leaving.stop());
    const moved = ask(moving.port, 'GET', '/v1/data/k?wait=5m');
    await waitsAre(1, moving);
    moving.moveTo({ host: '192.0.2.1', port: 80 });
    expect(await moved).toMatchObject({ status: 307, headers: { location: 'http://192.0.2.1:80/v1/data/k?wait=5m' } });
    const stopped = ask(leaving.port, 'GET', '/v1/data/k?wait=5m');
    await waitsAre(1, leaving);
    leaving.refuseClients();
    expect(await stopped).toMatchObject({ status: 503, headers: { 'retry-after': '1' } });
  });
});

describe('GET /v1/watch', () => {
  const watch = async (query: string, headers: Readonly<Record<string, string>> = {}) => {
    const reader = await EventReader.open(node.port, query, headers, '/v1/watch');
    onTestFinished(() => reader.close());
    return reader;
  };

  test('reports writes under a prefix, and replays missed ones', async () => {
    const first = await watch('?prefix=w/');
    expect(await first.next()).toMatchObject({ kind: 'hello', node_id: 'a' });
    await put('elsewhere', 'x');
    const { headers } = await put('w/1', 'four', '?ttl=10m');
    const written = await first.next();
    const facts = { key: 'w/1', size: 4, original_ttl: 600, etag: headers['etag'] };
    expect(written).toMatchObject({ kind: 'written', ...facts });
    first.close();
    await put('w/2', 'x');
    const second = await watch('?prefix=w/&since=0', { 'last-event-id': String(written.id) });
    expect([await second.next(), await second.next()]).toMatchObject([
      { kind: 'hello', id: written.id },
      { kind: 'written', key: 'w/2' },
    ]);
    const stranger = await watch('?prefix=w/2&since=7');
    expect(await stranger.kinds(3)).toEqual(['hello', 'gap', 'written']);
  });

  test('delivers every event to a fast reader, even if many keys are written or expire at once', async () => {
    const keys = Array.from({ length: 10_000 }, (_, i) => `short/${i}`);
    const reader = await watch('?prefix=short/');
    await reader.next();
    for (const key of keys) node.hold(entry(Date.now(), { key, ttlSeconds: 1 }));
    expect(new Set(await reader.kinds(keys.length))).toEqual(new Set(['written']));
    expect(new Set(await reader.kinds(keys.length))).toEqual(new Set(['expired']));
  });

  test('drops a reader that falls too far behind, and reports a gap when it reconnects', async () => {
    const reader = await watch('?prefix=flood/');
    const { id } = await reader.next();
    for (let i = 0; i <= MAX_KEPT_CHANGES; i++) node.hold(entry(Date.now(), { key: `flood/${i}` }));
    await expect(reader.next()).rejects.toThrow();
    expect(await metric(node.port, 'repram_watch_streams_dropped_total')).toBe(1);
    const again = await watch('?prefix=flood/', { 'last-event-id': String(id) });
    expect(await again.kinds(3)).toEqual(['hello', 'gap', 'written']);
  });

  test('rejects invalid requests', async () => {
    for (const query of ['prefix=a&prefix=b', 'since=x']) {
      expect((await ask(node.port, 'GET', `/v1/watch?${query}`)).status).toBe(400);
    }
    expect((await ask(node.port, 'PUT', '/v1/watch')).status).toBe(405);
  });
});

test('a removed node rejects waits and watches, because it receives no more writes', async () => {
  const removed = await startScriptedNode();
  onTestFinished(() => removed.stop());
  const asked = () => ask(removed.port, 'GET', '/v1/data/k?wait=5m');
  const waiting = asked();
  await waitsAre(1, removed);
  const stream = await EventReader.open(removed.port, '', {}, '/v1/watch');
  await stream.next();
  removed.remove();
  expect(await waiting).toMatchObject({ status: 503, headers: { 'retry-after': '10' } });
  await expect(stream.next()).rejects.toThrow();
  expect((await asked()).status).toBe(503);
  expect((await ask(removed.port, 'GET', '/v1/watch')).status).toBe(503);
});

test('the key listing includes details on request', async () => {
  const { headers } = await put('listed', 'value');
  const list = (query: string) => ask(node.port, 'GET', `/v1/keys?prefix=listed${query}`);
  expect(json(await list('&details=true&limit=1'))).toEqual({
    keys: [{ key: 'listed', size: 5, original_ttl: 3600, remaining_ttl: expect.any(Number), etag: headers['etag'] }],
  });
  expect(json(await list('&details=false'))).toEqual({ keys: ['listed'] });
  expect((await list('&details=yes')).status).toBe(400);
});
