import { afterAll, beforeAll, describe, expect, test } from 'vitest';
import { createHttpRequest } from '../../../src/network/requests/http.js';
import type { HttpCall } from '../../../src/network/requests/http-call.js';
import type { RunningNode } from '../../../src/node/node.js';
import { run, type World } from '../../unit/cli/harness.js';
import { startTestNode } from '../support/test-node.js';

const request = createHttpRequest();
let node: RunningNode;

const cli = (line: string, world: World = {}) =>
  run(
    { answer: request, env: { REPRAM_URL: node.url, PATH: process.env['PATH'] ?? '' }, ...world },
    ...line.split(' '),
  );
const jsonOf = async (line: string) => JSON.parse((await cli(`${line} --json`)).stdout);

beforeAll(async () => {
  node = await startTestNode();
  await node.ready;
  await node.client.put('r/k', 'v');
});
afterAll(() => node.stop());

test.each(['get r/k', 'exists r/k', 'wait r/k', 'ls', 'ls -l', 'du r/', 'export', 'rm -p none -y'])(
  '%s asks for a current answer, unless the own copy will do',
  async (line) => {
    const pathOf = async (words: string) => (await cli(words)).calls[0]?.path;
    expect(await pathOf(line)).toContain('current=true');
    expect(await pathOf(`${line} --consistency quorum`)).toMatch(/current=true|consistency=quorum/);
    expect(await pathOf(`${line} --consistency one`)).not.toMatch(/current|consistency/);
  },
);

test.each(['put k v --if-absent', 'put k v --if-match *', 'rm k'])('%s refuses --consistency one', async (line) => {
  expect(await cli(`${line} --consistency one`)).toMatchObject({ code: 2, calls: [] });
});

describe('TTLs', () => {
  test.each([
    ['put t/short v --ttl 2s', { ttl: 2 }],
    ['put t/flag v --ttl 2s --exact-ttl', { ttl: 2 }],
    ['put t/month v --ttl 720h', { ttl: 30 * 86_400 }],
    ['put t/raised v --ttl 2s --no-exact-ttl', { ttl: 300 }],
    ['put t/cut v --ttl 9999h --no-exact-ttl', { ttl: 400 * 86_400 }],
    ['queue add t task --ttl 20s', { ttl: 20 }],
    ['queue add t task', { ttl: 86_400 }],
  ])('%s gets %j', async (line, result) => {
    expect(await jsonOf(line)).toMatchObject(result);
  });

  test.each([20, 30 * 86_400])('a counter lasts %i s', async (ttl) => {
    await cli(`increment count/${ttl} --initial-ttl ${ttl}`);
    expect(await jsonOf(`get count/${ttl}`)).toMatchObject({ original_ttl: ttl });
  });

  test.each([
    'put long v --ttl 9999h',
    'put long v --ttl 9999h --if-absent',
    'increment long --initial-ttl 9999h',
    'queue add long task --ttl 9999h',
    'queue add long --lines --ttl 9999h',
  ])('%s fails, and names the limit', async (line) => {
    const stderr = expect.stringMatching(/at most 34560000 s.*--no-exact-ttl/s);
    expect(await cli(line, { stdin: 'task' })).toMatchObject({ code: 1, stdout: '', stderr });
  });

  test('a lock lasts at most a day', async () => {
    const { code, stderr } = await cli('claim long --ttl 25h -- true');
    expect([code, stderr]).toEqual([1, expect.stringMatching(/86400 s|day/)]);
    expect(stderr).not.toContain('exact');
  });
});

describe('queues', () => {
  test('add --lines fails if the node runs out of room', async ({ onTestFinished }) => {
    const small = await startTestNode({ maxStorageBytes: 1024 * 1024 });
    onTestFinished(() => small.stop());
    await small.ready;
    const stdin = `${'x'.repeat(50_000)}\n`.repeat(40);
    const { code, stdout, stderr } = await cli(`queue add q --lines --timeout 2s --url ${small.url}`, { stdin });
    const { waiting } = await small.client.queue('q').stats();
    expect([code, stdout.split('\n').length - 1]).toEqual([1, waiting]);
    expect(stderr).toMatch(/resume from line|failed/);
  });

  test('the figures show tasks that have expired', async () => {
    await cli('queue add unread task --ttl 1s');
    await expect.poll(() => jsonOf('queue stats unread'), { timeout: 10_000 }).toMatchObject({ expired: 1 });
    expect((await cli('queue stats unread')).stdout).toMatch(/\nexpired\t1\n$/);
    expect((await cli('queue ls -p unread', { tty: true })).stdout).toMatch(/EXPIRED\nunread .* 1\n$/);
  });
});

describe('locks', () => {
  /** Too large to be included in a listing. */
  const LARGE = 'x'.repeat(40_000);
  const lock = (key: string, body: string) =>
    fetch(`${node.url}/v1/data/${key}?lock=true`, { method: 'PUT', body, headers: { 'if-none-match': '*' } });

  test('claim marks its lock', async () => {
    const meanwhile: number[] = [];
    const intruding = async (call: HttpCall) => {
      if (call.method === 'DELETE') meanwhile.push((await cli('put own v')).code, (await cli('rm own')).code);
      return request(call);
    };
    expect((await cli('claim own -- node --version', { answer: intruding })).code).toBe(0);
    expect(meanwhile).toEqual([1, 1]);
  });

  test.each(['put held v', 'put held v --if-match *', 'rm held', 'rm held --if-match *'])(
    '%s needs --force',
    async (line) => {
      const claim = await node.client.claim('held');
      const before = await node.client.get('held');
      const stderr = expect.stringMatching(/lock.*--force.*\n{"code":"key_is_lock"}\n$/);
      expect(await cli(`${line} --json`)).toMatchObject({ code: 1, stderr });
      expect(await node.client.get('held')).toBe(before);
      expect((await cli(`${line} --force`)).code).toBe(0);
      expect(await node.client.get('held')).not.toBe(before);
      await claim.release();
      await node.client.delete('held');
    },
  );

  test('an imported lock stays taken', async () => {
    const claim = await node.client.claim('saved', { ttl: 600 });
    const { stdout: stdin } = await cli('export saved');
    await claim.release();
    await cli('import', { stdin });
    expect(await node.client.claim('saved', { wait: 0 })).toBeUndefined();
  });

  test('rm --prefix keeps a marked lock, whatever its name and value', async () => {
    await Promise.all([lock('m/leader', 'ann'), lock('m/large', LARGE), node.client.put('m/data', 'ann')]);
    const { stdout, calls } = await cli('rm -p m/ -y --json');
    expect(JSON.parse(stdout)).toMatchObject({ deleted: 1, locks_kept: 2 });
    expect(await node.client.keys('m/')).toEqual(['m/large', 'm/leader']);
    expect(calls.filter(({ path }) => /values=|^\/v1\/read/.test(path))).toEqual([]);
    expect(await cli('rm -p m/ -y --force')).toMatchObject({ code: 2, calls: [] });
    expect(await jsonOf('rm -p m/ -y --include-locks')).toMatchObject({ deleted: 2, locks_kept: 0 });
  });

  test.each(['ann', LARGE])('rm --prefix keeps a lock that replaces a listed value (%#)', async (value) => {
    const key = `swap/${value.length}/leader`;
    await node.client.put(key, LARGE);
    let swapping: Promise<unknown> | undefined;
    const racing = async (call: HttpCall) => {
      if (call.method === 'DELETE' && call.path.startsWith('/v1/data/'))
        swapping ??= node.client.delete(key).then(() => lock(key, value));
      await swapping;
      return request(call);
    };
    const { stdout } = await cli(`rm -p ${key} -y --json`, { answer: racing });
    expect(JSON.parse(stdout)).toMatchObject({ deleted: 0, locks_kept: 1 });
    expect(await node.client.get(key)).toBe(value);
  });

  test('a listing over HTTP shows which keys are locks', async () => {
    await node.client.create('shown/data', 'ann');
    await Promise.all([lock('shown/large', LARGE), lock('shown/small', 'ann')]);
    const { keys } = await (await fetch(`${node.url}/v1/keys?prefix=shown/&details=true`)).json();
    expect(keys.map((item: { lock?: true }) => item.lock)).toEqual([undefined, true, true]);
  });
});
