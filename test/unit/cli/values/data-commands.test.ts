import { mkdtemp, readFile, rm, writeFile } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { afterAll, beforeAll, describe, expect, test } from 'vitest';
import { MAX_VALUE_BYTES } from '../../../../src/basics/limits.js';
import { NotReachable } from '../../../../src/client/errors.js';
import type { Change, Entry, Repram } from '../../../../src/client/types.js';
import type { HttpCall } from '../../../../src/network/requests/http-call.js';
import { answer, FakeWorld, jsonAnswer, run } from '../harness.js';

const BINARY = Uint8Array.from([0, 255, 10, 13, 128]);

const CURRENT = 'current=true';

const VALUE_HEADERS = { 'x-created-at': '2026-01-01T00:00:00.000Z', 'x-original-ttl': '600', 'x-remaining-ttl': '599' };

let directory: string;

beforeAll(async () => {
  directory = await mkdtemp(join(tmpdir(), 'repram-cli-'));
});

afterAll(() => rm(directory, { recursive: true }));

describe('get', () => {
  const world = { answer: () => answer(200, BINARY, VALUE_HEADERS) };
  const about = { key: 'k', size: 5, created_at: '2026-01-01T00:00:00.000Z', original_ttl: 600, remaining_ttl: 599 };

  test('writes the bytes and nothing else', async () => {
    const ran = await run(world, 'get', 'k');
    expect([...ran.stdoutBytes]).toEqual([...BINARY]);
    expect([ran.code, ran.stderr]).toEqual([0, '']);
  });

  test.each([
    ['a/b c', '/v1/data/a/b%20c?'],
    ['..', '/v1/data/?key=%2E%2E&'],
    ['a/../b', '/v1/data/?key=a%2F..%2Fb&'],
    ['?x#y%', '/v1/data/?key=%3Fx%23y%25&'],
    ['ü\n', '/v1/data/?key=%C3%BC%0A&'],
  ])('sends %j in a form that proxies leave alone', async (key, path) => {
    expect((await run(world, 'get', key)).calls[0]?.path).toBe(path + CURRENT);
  });

  test('accepts a key that looks like a flag after --', async () => {
    expect((await run(world, 'get', '--', '--json')).calls[0]?.path).toBe(`/v1/data/--json?${CURRENT}`);
  });

  test('passes --consistency to the node, and rejects an unknown level', async () => {
    const path = async (level: string) => (await run(world, 'get', 'k', '--consistency', level)).calls[0]?.path;
    expect(await path('quorum')).toBe('/v1/data/k?consistency=quorum');
    expect(await path('one')).toBe('/v1/data/k');
    expect(await run(world, 'get', 'k', '--consistency', 'all')).toMatchObject({ code: 2, calls: [] });
  });

  test('exits with 1 if the key is missing', async () => {
    const ran = await run({ answer: () => answer(404) }, 'get', 'k\n');
    expect(ran).toMatchObject({ code: 1, stdout: '' });
    expect(ran.stderr).toBe('repram-node: key "k\\x0a" not found at http://localhost:8080; it may have expired\n');
  });

  test('--output writes a file, and --json describes the value', async () => {
    const output = join(directory, 'value');
    const ran = await run(world, 'get', 'k', '--output', output, '--json');
    expect([...(await readFile(output))]).toEqual([...BINARY]);
    expect(JSON.parse(ran.stdout)).toEqual(about);
  });

  test('exits with 1 and no stack trace if --output cannot be written', async () => {
    const ran = await run(world, 'get', 'k', '--output', join(directory, 'no', 'such'));
    expect(ran.code).toBe(1);
    expect(ran.stderr).toMatch(/^repram-node: ENOENT: [^\n]*\n$/);
  });

  test('--json includes the bytes in base64', async () => {
    expect(JSON.parse((await run(world, 'get', 'k', '--json')).stdout)).toEqual({
      ...about,
      data: Buffer.from(BINARY).toString('base64'),
    });
  });

  test('--meta writes to stderr, leaving stdout for the bytes', async () => {
    const text = await run(world, 'get', 'k', '--meta');
    expect([...text.stdoutBytes]).toEqual([...BINARY]);
    expect(text.stderr).toContain('remaining_ttl\t599\n');
    expect(JSON.parse((await run(world, 'get', 'k', '--meta', '--json')).stderr)).toEqual(about);
  });

  test('reports missing or invalid headers as null, not NaN', async () => {
    const odd = { answer: () => answer(200, 'v', { 'x-remaining-ttl': '-1' }) };
    expect(JSON.parse((await run(odd, 'get', 'k', '--json')).stdout)).toMatchObject({
      created_at: null,
      original_ttl: null,
      remaining_ttl: null,
    });
  });
});

describe('put', () => {
  const stored = { answer: () => answer(201, 'OK', VALUE_HEADERS) };
  const bodyOf = (calls: readonly HttpCall[]): number[] => [...(calls[0]?.body ?? [])];

  test('sends the argument with the TTL in seconds, and prints "stored"', async () => {
    const ran = await run(stored, 'put', 'k', 'é', '--ttl', '10m');
    expect(ran).toMatchObject({ code: 0, stdout: 'stored\n', stderr: '' });
    expect(ran.calls).toMatchObject([{ method: 'PUT', path: '/v1/data/k?ttl=exact:600' }]);
    expect(bodyOf(ran.calls)).toEqual([...Buffer.from('é')]);
  });

  test.each([
    ['300', 'raised'],
    ['30', 'lowered'],
  ])('--no-exact-ttl warns if the node changes the TTL to %s s', async (ttl, how) => {
    const world = { answer: () => answer(201, 'OK', { 'x-original-ttl': ttl }) };
    const ran = await run(world, 'put', 'k', 'v', '--ttl', '1m', '--no-exact-ttl', '--json');
    expect(JSON.parse(ran.stdout)).toMatchObject({ outcome: 'stored', ttl: Number(ttl) });
    expect(ran.stderr).toContain(`repram-node: the node ${how} the TTL from 60 s to ${ttl} s because of its --m`);
  });

  test('sends an empty argument as an empty value', async () => {
    expect(bodyOf((await run(stored, 'put', 'k', '')).calls)).toEqual([]);
  });

  test.each([[['put', 'k', '-']], [['put', 'k']], [['put', 'k', '--file', '-']]])(
    '%j reads stdin byte for byte',
    async (args) => {
      expect(bodyOf((await run({ ...stored, stdin: BINARY }, ...args)).calls)).toEqual([...BINARY]);
    },
  );

  test('--file reads a file byte for byte', async () => {
    const file = join(directory, 'input');
    await writeFile(file, BINARY);
    expect(bodyOf((await run(stored, 'put', 'k', '--file', file)).calls)).toEqual([...BINARY]);
  });

  test('exits with 1 if --file does not exist', async () => {
    expect(await run(stored, 'put', 'k', '--file', join(directory, 'none'))).toMatchObject({ code: 1, calls: [] });
  });

  test('rejects an oversized value before sending it', async () => {
    const ran = await run({ ...stored, stdin: new Uint8Array(MAX_VALUE_BYTES + 1) }, 'put', 'k');
    expect(ran).toMatchObject({ code: 2, calls: [], stderr: expect.stringContaining('10 MiB') });
    expect(await run({ ...stored, stdin: new Uint8Array(MAX_VALUE_BYTES) }, 'put', 'k')).toMatchObject({ code: 0 });
  });

  const WEAK = { 'x-repram-weak': 'reason' };
  const FAILED = { code: 5, stdout: '', stderr: /may still take effect/ };
  const PENDING = { code: 0, stdout: 'pending\n', stderr: /no quorum has confirmed/ };

  test.each([
    [[], {}, FAILED],
    [['--consistency', 'one'], {}, PENDING],
    [[], WEAK, PENDING],
    [['--consistency', 'quorum'], WEAK, FAILED],
  ])('with %j, handles a 202 with the headers %j', async (flags, headers, { stderr, ...result }) => {
    const world = { answer: () => answer(202, 'Accepted (quorum pending)', { ...VALUE_HEADERS, ...headers }) };
    const ran = await run(world, 'put', 'k', 'v', '--timeout', '200ms', ...flags);
    expect(ran).toMatchObject({ ...result, stderr: expect.stringMatching(stderr) });
  });

  test('says that a write without an answer may still take effect', async () => {
    const silent = ({ signal }: HttpCall) =>
      new Promise<never>((_, reject) => signal?.addEventListener('abort', () => reject(signal.reason)));
    const ran = await run({ answer: silent }, 'put', 'k', 'v', '--timeout', '50ms');
    expect(ran).toMatchObject({ code: 5, stderr: expect.stringContaining('may still take effect') });
  });

  test('fails if the node is full', async () => {
    const ran = await run({ answer: () => answer(507, 'Node storage capacity exceeded') }, 'put', 'k', 'v');
    expect(ran).toMatchObject({
      code: 1,
      stdout: '',
      stderr: expect.stringContaining('507: Node storage capacity exceeded'),
    });
  });

  test('--json includes the outcome', async () => {
    expect(JSON.parse((await run(stored, 'put', 'k', 'v', '--json')).stdout)).toEqual({
      key: 'k',
      size: 1,
      outcome: 'stored',
      ttl: 600,
    });
  });
});

describe('ls', () => {
  const pages: Readonly<Record<string, unknown>> = {
    '/v1/keys?prefix=&limit=2&current=true': { keys: ['a', 'b\tc'], next_cursor: 'b\tc' },
    '/v1/keys?prefix=&limit=2&cursor=b%09c&current=true': { keys: ['d'] },
  };
  const world = { answer: ({ path }: HttpCall) => jsonAnswer(pages[path]) };

  test('lists one page and shows how to continue', async () => {
    const ran = await run(world, 'ls', '--limit', '2');
    expect(ran).toMatchObject({ code: 0, stdout: 'a\nb\\x09c\n' });
    expect(ran.stderr).toContain("--cursor 'b\\x09c'");
  });

  test('--all follows the cursor to the end and prints one header', async () => {
    expect((await run({ ...world, tty: true }, 'ls', '--limit', '2', '--all')).stdout).toBe('KEY\na\nb\\x09c\nd\n');
  });

  test('--all --json prints one document', async () => {
    expect(JSON.parse((await run(world, 'ls', '--limit', '2', '--all', '--json')).stdout)).toEqual({
      keys: ['a', 'b\tc', 'd'],
    });
  });

  test('--json prints each page before it asks for the next', async () => {
    const world: FakeWorld = new FakeWorld({
      answer: ({ path }) =>
        jsonAnswer(
          path.includes('cursor') ? { keys: [`${world.stdout.chunks.length}`] } : { keys: ['a'], next_cursor: 'a' },
        ),
    });
    expect((await world.run('ls', '--all', '--json')).stdout).toBe(
      `${JSON.stringify({ keys: ['a', '1'] }, null, 2)}\n`,
    );
  });

  test('--json prints an empty list', async () => {
    const { stdout } = await run({ answer: () => jsonAnswer({ keys: [] }) }, 'ls', '--json');
    expect(stdout).toBe(`${JSON.stringify({ keys: [] }, null, 2)}\n`);
  });

  test('--json includes the cursor for a single page', async () => {
    expect(JSON.parse((await run(world, 'ls', '--limit', '2', '--json')).stdout)).toEqual({
      keys: ['a', 'b\tc'],
      next_cursor: 'b\tc',
    });
  });

  test('passes the prefix and cursor to the node', async () => {
    const { calls } = await run(
      { answer: () => jsonAnswer({ keys: null }) },
      'ls',
      '--prefix',
      'a&b',
      '--cursor',
      'a&c',
    );
    expect(calls[0]?.path).toBe('/v1/keys?prefix=a%26b&limit=1000&cursor=a%26c&current=true');
  });

  test.each(['abc', 7, { a: 1 }])('fails if the response has %j instead of a list of keys', async (keys) => {
    const ran = await run({ answer: () => jsonAnswer({ keys }) }, 'ls');
    expect(ran).toMatchObject({
      code: 5,
      stdout: '',
      stderr: expect.stringContaining('did not return a list of keys'),
    });
  });

  test("fails instead of looping if the node's cursor does not advance", async () => {
    const stuck = { answer: () => jsonAnswer({ keys: ['a'], next_cursor: 'a' }) };
    const ran = await run(stuck, 'ls', '--all');
    expect(ran).toMatchObject({ code: 5, stderr: expect.stringContaining('same page of keys twice') });
    expect(ran.calls).toHaveLength(2);
  });

  test('stops fetching once stdout is closed', async () => {
    let page = 0;
    const endless = () => jsonAnswer({ keys: ['k'], next_cursor: String(page++) });
    const ran = await run({ answer: endless, closesStdout: true }, 'ls', '--all');
    expect(ran).toMatchObject({ code: 0, stderr: '' });
    expect(ran.calls).toHaveLength(1);
  });

  test('handles a page of 200,000 keys without a stack overflow', async () => {
    const keys = Array.from({ length: 200_000 }, () => 'k');
    const many = { answer: () => jsonAnswer({ keys }) };
    expect((await run(many, 'ls', '--all')).stdout.length).toBe(400_000);
    expect((await run(many, 'ls', '--all', '--json')).code).toBe(0);
  });
});

describe('wait, exists and watch --keys', () => {
  const entry = {
    key: 'k',
    ttl: 600,
    expiresIn: 599,
    version: '"v"',
    createdAt: new Date('2026-01-01T00:00:00.000Z'),
    bytes: () => Buffer.from('v'),
  } as unknown as Entry;
  const answered = { answer: () => answer(200, '{"node_id":"a"}') };

  test('wait prints the value, or exits with 1 on timeout', async () => {
    const there = { ...answered, client: { wait: async () => entry } as unknown as Repram };
    expect(await run(there, 'wait', 'k')).toMatchObject({ code: 0, stdout: 'v', stderr: '' });
    const away = { ...answered, client: { wait: async () => undefined } as unknown as Repram };
    const ran = await run(away, 'wait', 'k', '--timeout', '2s');
    expect(ran).toMatchObject({ code: 1, stderr: 'repram-node: timed out after 2 s waiting for key "k"\n' });
  });

  test.each([
    ['exists', entry, { code: 0, stdout: 'v' }],
    ['is missing', undefined, { code: 1, stderr: 'repram-node: key "k" not found\n' }],
  ])('wait --timeout 0 answers at once if the key %s', async (_, found, expected) => {
    const asked: unknown[] = [];
    const wait = async (_key: string, options: unknown) => {
      asked.push(options);
      return found;
    };
    expect(await run({ ...answered, client: { wait } as Repram }, 'wait', 'k', '--timeout', '0')).toMatchObject(
      expected,
    );
    expect(asked).toEqual([{ for: 0 }]);
  });

  test.each([
    [true, [], 0, 'yes\n'],
    [false, [], 1, 'no\n'],
    [false, ['--quiet'], 1, ''],
    [true, ['--json'], 0, '{"key":"k","exists":true}\n'],
  ])('exists reports %j with flags %j', async (exists, flags, code, stdout) => {
    const world = { ...answered, client: { exists: async () => exists } };
    expect(await run(world, 'exists', 'k', ...flags)).toMatchObject({ code, stdout, stderr: '' });
  });

  test('exits with 5 if no node answers', async () => {
    const world = { ...answered, client: { exists: () => Promise.reject(new NotReachable('cannot reach a')) } };
    expect((await run(world, 'exists', 'k')).code).toBe(5);
  });

  test('watch --keys prints writes and expiries', async () => {
    const watch = async function* (prefix = ''): AsyncGenerator<Change, void, undefined> {
      yield { kind: 'written', key: `${prefix}\u001b`, size: 1, ttl: 600, expiresIn: 599, version: '"v"' };
      yield { kind: 'expired', key: prefix };
    };
    const { stdout } = await run({ ...answered, client: { watch }, tty: true }, 'watch', '--keys', 'p/');
    const lines = stdout.split('\n').map((line) => line.replace(/^\S+ {2}/, ''));
    expect(lines).toEqual(['written  p/\\x1b  1 byte, expires in 599 s', 'expired  p/', '']);
  });
});

describe('bench', () => {
  test('announces the run, writes and reads --count values, and lets its own keys expire', async () => {
    const world = {
      answer: ({ method, path }: HttpCall) =>
        path === '/v1/status'
          ? jsonAnswer({ status: 'healthy', node_id: 'a', network: 'private', enclave: 'e' })
          : answer(method === 'PUT' ? 201 : 200, '', { ...VALUE_HEADERS, 'x-original-ttl': '30' }),
    };
    const ran = await run(world, 'bench', '--count', '3', '--json', '--url', '127.0.0.1:1');
    expect(ran.stderr).toContain(
      'writing and reading 3 new keys with values of 100 bytes, 64 at a time, for up to 10 s per phase',
    );
    expect(JSON.parse(ran.stdout)).toMatchObject({ writes: { answers: { 201: 3 } }, reads: { answers: { 200: 3 } } });
    const puts = ran.calls.filter(({ method }) => method === 'PUT').map(({ path }) => path);
    expect(puts).toHaveLength(3);
    for (const path of puts) expect(path).toMatch(/^\/v1\/data\/bench\/\w{8}\/\d\?ttl=exact:30$/);
    expect(ran.calls.at(-1)?.path).toContain(CURRENT);
  });

  test('counts an unconfirmed write as a failure, unless --consistency is one', async () => {
    const status = jsonAnswer({ status: 'healthy', node_id: 'a', network: 'private', enclave: 'e' });
    const pending = answer(202, '', { 'x-original-ttl': '30' });
    const world = { answer: ({ path }: HttpCall) => (path === '/v1/status' ? status : pending) };
    const writesOf = async (...flags: string[]) =>
      JSON.parse((await run(world, 'bench', '-n', '3', '--json', ...flags)).stdout).writes;
    expect(await writesOf()).toMatchObject({ per_second: 0, answers: { 202: 3 } });
    expect((await writesOf('--consistency', 'one')).per_second).toBeGreaterThan(0);
  });

  test.each([
    [null, 'has no rate limit for this client'],
    [250, 'has a rate limit of 250 requests a second'],
    [undefined, "doesn't report its rate limit"],
  ])('names the rate limit %j, even if the run never reaches it', async (limit, text) => {
    const status = { status: 'healthy', node_id: 'a', network: 'private', enclave: 'e', rate_limit: limit };
    const world = {
      answer: ({ method, path }: HttpCall) =>
        path === '/v1/status' ? jsonAnswer(status) : answer(method === 'PUT' ? 201 : 200, '', VALUE_HEADERS),
    };
    const ran = await run(world, 'bench', '--count', '1', '--json', '--url', '127.0.0.1:1');
    expect(ran.stderr).toContain(`http://127.0.0.1:1 ${text}`);
    expect(JSON.parse(ran.stdout).rate_limits).toEqual({ 'http://127.0.0.1:1': limit });
  });

  test('requires confirmation for a node on another machine', async () => {
    expect(await run({}, 'bench', '--url', '192.0.2.1')).toMatchObject({ code: 2, calls: [] });
  });
});

describe('--hold and --no-hold', () => {
  const node = {
    answer: ({ method }: HttpCall) => (method === 'GET' ? jsonAnswer({ keys: ['k'] }) : answer(412)),
  };

  test.each(['put k v --if-absent', 'put k v --if-match *', 'rm k', 'rm k --if-match *', 'rm -p k -y --include-locks'])(
    '--no-hold makes %s send hold=false',
    async (line) => {
      const pathOf = async (words: string) => (await run(node, ...words.split(' '))).calls.at(-1)?.path;
      expect(await pathOf(`${line} --no-hold`)).toContain('hold=false');
      expect(await pathOf(line)).not.toContain('hold');
    },
  );

  test.each(['put k v --if-absent', 'put k v --if-match *'])('--hold makes %s send hold=true', async (line) => {
    expect((await run(node, ...line.split(' '), '--hold')).calls.at(-1)?.path).toContain('hold=true');
  });

  test.each(['--hold', '--no-hold'])('%s needs a condition in put', async (flag) => {
    const ran = await run(node, 'put', 'k', 'v', flag);
    expect(ran).toMatchObject({ code: 2, calls: [], stderr: expect.stringContaining(`${flag} needs --if-absent`) });
  });
});

test('a put --if-absent that loses is silent for cron, but --json gets the error code', async () => {
  const client = { create: async () => undefined };
  const put = (...flags: string[]) => run({ client }, 'put', 'k', 'v', '--if-absent', ...flags);
  expect(await put()).toMatchObject({ code: 1, stdout: '', stderr: '' });
  const { code, stdout, stderr } = await put('--json');
  expect([code, stdout, stderr.split('\n').at(-2)]).toEqual([1, '', '{"code":"condition_failed"}']);
});
