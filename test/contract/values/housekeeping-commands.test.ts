import { hostname } from 'node:os';
import { afterAll, beforeAll, describe, expect, test } from 'vitest';
import { connect } from '../../../src/client/index.js';
import { createHttpRequest } from '../../../src/network/requests/http.js';
import type { HttpCall } from '../../../src/network/requests/http-call.js';
import type { RunningNode } from '../../../src/node/node.js';
import { answer, FakeWorld, run, type World } from '../../unit/cli/harness.js';
import { startTestNode } from '../support/test-node.js';

const request = createHttpRequest();
let node: RunningNode;
let secret: string;

const worldWith = (world: World) =>
  new FakeWorld({ answer: request, ...world, env: { REPRAM_URL: `127.0.0.1:${node.port}`, ...world.env } });
const cli = (line: string, world: World = {}) => worldWith(world).run(...line.split(' '));
/** Like a proxy that refuses lists, so that each key gets a request of its own. */
const withoutLists = (call: HttpCall) =>
  call.path.startsWith('/v1/change') ? answer(404, 'Not found') : request(call);
const fill = (prefix: string, count: number, size = 1) =>
  Promise.all(Array.from({ length: count }, (_, i) => node.client.put(prefix + i, 'x'.repeat(size), { ttl: 600 })));

beforeAll(async () => {
  node = await startTestNode();
  await node.ready;
  secret = (await run({}, 'secret')).stdout.trim();
  await Promise.all([fill('a:b/', 2), fill('a:c:', 1, 5000), fill('a:\n', 1), fill('flat_', 10)]);
  await node.client.queue('a:mail').add('x'.repeat(1000));
});
afterAll(() => node.stop());

describe('du', () => {
  test('ranks prefixes, keys and queues together', async () => {
    expect(await cli('du a:')).toMatchObject({
      stderr: '',
      stdout: '7977\t1\tqueue\ta:mail\n5533\t1\tprefix\ta:c:\n524\t2\tprefix\ta:b/\n261\t1\tkey\ta:\\x0a0\n',
    });
    expect((await cli('du')).stderr).toMatch(/ uses .* for \d+ keys/s);
    expect(await cli('du none/')).toMatchObject({
      code: 0,
      stdout: '',
      stderr: expect.stringContaining('found nothing'),
    });
  });

  test('sums up a flat key space', async () => {
    expect(await cli('du flat -n 1')).toMatchObject({
      stdout: '263\t1\tkey\tflat_0\n2367\t9\trest\t\n',
      stderr: expect.stringContaining('--separators'),
    });
    expect(JSON.parse((await cli('du flat --separators _ --json')).stdout)).toEqual({
      prefix: 'flat',
      bytes: 2630,
      rows: [{ kind: 'prefix', name: 'flat_', bytes: 2630, count: 10 }],
    });
  });

  test('counts a task until it is done', async () => {
    const queue = node.client.queue('jobs');
    const row = async () => JSON.parse((await cli('du jobs --json')).stdout).rows[0];
    for (const size of [50_000, 10]) await queue.add('x'.repeat(size));
    const task = await queue.take();
    expect(await row()).toMatchObject({ kind: 'queue', count: 2, bytes: expect.toSatisfy((bytes) => bytes > 50_000) });
    await task.done();
    expect(await row()).toMatchObject({ kind: 'queue', count: 1, bytes: expect.toSatisfy((bytes) => bytes < 10_000) });
  });

  test.each([
    ['queues are left out', answer(403, 'no queues')],
    ['queues are left out', answer(404, 'Not found')],
  ])('still shows the keys, and warns: %s', async (warning, queues) => {
    const ran = await cli('du a:', { answer: (call) => (call.path.startsWith('/v1/queues') ? queues : request(call)) });
    expect(ran).toMatchObject({
      code: 0,
      stdout: expect.stringContaining('a:c:'),
      stderr: expect.stringContaining(warning),
    });
  });
});

test('ls --long shows sizes and TTLs, page by page', async () => {
  expect((await cli('ls -l -p a: -n 1')).stdout).toMatch(/^1\t\d+\ta:\\x0a0\n$/);
  expect((await cli('ls -la -p a:b -n 1', { tty: true })).stdout).toMatch(
    /^SIZE +EXPIRES IN +KEY\n(.* \d+ min +a:b\/\d\n){2}$/,
  );
  expect(JSON.parse((await cli('ls -l -p a:b -n 1 --json')).stdout)).toMatchObject({
    keys: [{ key: 'a:b/0', size: 1, original_ttl: 600 }],
    next_cursor: 'a:b/0',
  });
});

test('ls quotes its cursor for a shell', async () => {
  await fill("it's", 2);
  expect((await cli('ls -p it -n 1')).stderr).toContain(`--cursor 'it'\\''s0'`);
});

describe('rm --prefix', () => {
  test.each(['rm', 'rm k -p a -y', 'rm --prefix= -y', 'rm -p a', 'rm -p a -y --if-match *'])(
    'rejects "%s" without a request',
    async (line) => {
      expect(await cli(line)).toMatchObject({ code: 2, calls: [] });
    },
  );

  test('asks first, and deletes only under the prefix', async () => {
    await Promise.all([fill('old/', 70), fill('old/large', 1, 40_000), fill('older', 1)]);
    expect(await cli('rm -p old/', { tty: true, typed: 'n' })).toMatchObject({
      code: 1,
      stderr: expect.stringContaining('71 keys under "old/"'),
    });
    expect(await cli('rm -p old/', { tty: true, typed: 'y' })).toMatchObject({
      code: 0,
      stdout: 'deleted 71 values\n',
    });
    expect(await node.client.keys('old')).toEqual(['older0']);
    expect(await cli('rm -p old/ -y')).toMatchObject({ code: 0, stdout: 'deleted 0 values\n' });
  });

  test('keeps plain and encrypted locks', async () => {
    const clients = [node.client, node.encryptedClient([secret])];
    const claims = await Promise.all(clients.map((client, i) => client.claim(`mixed/lock${i}`)));
    await Promise.all(clients.map((client, i) => client.put(`mixed/${i}`, 'x')));
    const { stdout } = await cli('rm -p mixed/ -y --json', { env: { REPRAM_VALUE_SECRET: secret } });
    expect(JSON.parse(stdout)).toEqual({ prefix: 'mixed/', deleted: 2, locks_kept: 2 });
    expect(await node.client.keys('mixed/')).toEqual(['mixed/lock0', 'mixed/lock1']);
    for (const claim of claims) await claim.release();
  });

  test.each(['', ' --no-hold', ' --consistency one'])('keeps only marked locks: rm -p%s', async (flags) => {
    for (const name of ['lock', 'locks/a', 'yarn.lock', 'package-lock.json', 'customer:john.lock:address'])
      await node.client.put(`own/${name}`, 'ann');
    await node.client.create('own/report.lock', 'ann');
    await node.client.put('own/copy', `{"holder":"${'a'.repeat(32)}"}`);
    await node.encryptedClient([secret]).put('own/secret', 'x');
    const claims = [
      await node.client.claim('own/large', { value: 'x'.repeat(40_000) }),
      await node.encryptedClient([secret]).claim('own/hidden'),
    ];
    const { code, stdout } = await cli(`rm -p own/ -y --json${flags}`);
    expect([code, JSON.parse(stdout)]).toEqual([0, { prefix: 'own/', deleted: 8, locks_kept: 2 }]);
    expect(await node.client.keys('own/')).toEqual(['own/hidden', 'own/large']);
    expect(await cli('rm -p own/ -y --include-locks')).toMatchObject({ code: 0, stdout: 'deleted 2 values\n' });
    for (const claim of claims) await claim.release();
  });

  test('deletes a value that changes before each attempt', async () => {
    await fill('race/', 1);
    const racing = async (call: HttpCall) => {
      if (call.method === 'DELETE') await node.client.put('race/0', 'newer');
      return request(call);
    };
    expect(await cli('rm -p race/ -y', { answer: racing })).toMatchObject({ code: 0, stdout: 'deleted 1 value\n' });
    expect(await node.client.keys('race/')).toEqual([]);
  });

  test('empties a full node', async ({ onTestFinished }) => {
    const small = await startTestNode({ maxStorageBytes: 1024 * 1024 });
    onTestFinished(() => small.stop());
    await small.ready;
    let count = 0;
    for (const size of [20_000, 1])
      while ((await fetch(`${small.url}/v1/data/f/${count}`, { method: 'PUT', body: 'x'.repeat(size) })).ok) count++;
    expect(await cli(`rm -p f/ -y --url ${small.url}`)).toMatchObject({ code: 0, stdout: `deleted ${count} values\n` });
  });

  test('goes on after a blocked key', async () => {
    await fill('held/', 100);
    const blocked = answer(503, 'blocked for 60 min', { 'x-repram-error': 'blocked', 'retry-after': '3600' });
    const { code, stderr } = await cli('rm -p held/ -y', {
      answer: (call) => (call.method === 'DELETE' && call.path.includes('held/0') ? blocked : withoutLists(call)),
    });
    expect(code).not.toBe(0);
    expect(stderr).toMatch(/deleted 99 values.*kept the blocked key "held\/0".*blocked for 60 min/s);
  });

  test('says how far it got if a delete fails', async () => {
    await fill('full/', 2);
    let refusals = 1;
    const world = {
      answer: (call: HttpCall) =>
        call.method === 'DELETE' && call.path.includes('full/1') && refusals-- > 0
          ? answer(507, 'full')
          : withoutLists(call),
    };
    expect(await cli('rm -p full/ -y', world)).toMatchObject({
      code: 1,
      stderr: expect.stringContaining('deleted 1 value so far'),
    });
    expect(await cli('rm -p full/ -y', world)).toMatchObject({ code: 0, stdout: 'deleted 1 value\n' });
  });

  test('says how far it got after a signal', async () => {
    await fill('cut/', 100);
    const world = worldWith({
      answer: (call) => {
        if (String(call.body).includes('"cut/0"')) world.signal('SIGINT');
        return request(call);
      },
    });
    const { code, stderr } = await world.run('rm', '-p', 'cut/', '-y');
    const left = (await node.client.keys('cut/')).length;
    expect([code, left > 0]).toEqual([130, true]);
    expect(stderr).toMatch(new RegExp(`deleted ${100 - left} values? so far`));
  });
});

describe('claim', () => {
  test.each([
    [{ host: 'web\u001b[2J', pid: 7 }, 'process 7 on "web\\x1b[2J"'],
    ['x'.repeat(999), `"${'x'.repeat(200)}…"`],
    [{ job: '\u202e' }, '{"job":"\\u202e"}'],
    [undefined, 'a client that gave no name'],
    [undefined, '"ada"', 'ada'],
    ['billing', '"ada" ("billing")', 'ada'],
    [{ host: 'web', pid: 7 }, '"web:7"', 'web:7'],
    [`agent ${'a'.repeat(32)}`, 'the agent "ada"', 'ada'],
  ])('names holder %#', async (value, name, own: string | false = false) => {
    const claim = await connect(node.url, { name: own, WebSocket: false }).claim('named', { value });
    expect(await cli('claim named -w 0 -- true', { tty: true })).toMatchObject({
      code: 1,
      stderr: expect.stringContaining(`locked by ${name};`),
    });
    await claim.release();
  });

  test('says why it has no name to show', async () => {
    const env = { REPRAM_VALUE_SECRET: secret };
    const claim = await node.encryptedClient([secret]).claim('hidden', { value: 'ada' });
    expect((await cli('claim hidden -w 0 -- true', { env, tty: true })).stderr).toContain('("ada")');
    expect((await cli('claim hidden -w 0 -- true', { tty: true })).stderr).toContain('encrypts its values');
    expect((await cli('claim flat_0 -w 0 -- true', { env, tty: true })).stderr).toContain('without a secret');
    expect((await cli('claim flat_0 -w 0 -- true', { tty: true })).stderr).toContain('a plain value');
    await claim.release();
  });

  test('names the holder while it waits, even without a terminal, and itself once the lock is broken', async () => {
    const claim = await node.client.claim('stuck', { value: 'ada' });
    const world = worldWith({ tty: false });
    const ran = world.run('claim', 'stuck', '--', 'true');
    await expect
      .poll(() => String(world.stderr.bytes()))
      .toContain(`waiting for "stuck", which is locked by "${hostname()}:${process.pid}" ("ada")`);
    await cli('rm stuck --force');
    const { code, calls } = await ran;
    const { value } = JSON.parse(String(calls.findLast(({ method }) => method === 'PUT')?.body));
    expect([code, value]).toEqual([0, { host: hostname(), pid: process.pid }]);
    await claim.release();
  });
});
