import { Client } from '@modelcontextprotocol/sdk/client/index.js';
import { InMemoryTransport } from '@modelcontextprotocol/sdk/inMemory.js';
import { describe, expect, test, vi } from 'vitest';
import { Busy } from '../../../src/client/errors.js';
import type { Repram } from '../../../src/client/index.js';
import { createMcpServer } from '../../../src/mcp/server.js';
import { FakeWorld, run } from './harness.js';

describe('mcp on stdin and stdout', () => {
  const call = (id: number, name: string, args = {}) =>
    JSON.stringify({ jsonrpc: '2.0', id, method: 'tools/call', params: { name, arguments: args } });

  test('answers every line, and exits gracefully when stdin closes', async () => {
    const lines = [
      `\uFEFF${call(2, 'unknown')}`,
      'no JSON',
      '['.repeat(300_000),
      '{"id":1}',
      '',
      call(3, 'repram_store'),
      call(4, 'repram_exists'),
    ];
    const { code, stdout } = await run({ env: { REPRAM_URL: '127.0.0.1:1' }, stdin: lines.join('\n') }, 'mcp');
    const answers = stdout
      .trimEnd()
      .split('\n')
      .map((line) => JSON.parse(line));
    expect(code).toBe(0);
    expect(answers).toHaveLength(6);
    expect(stdout).toContain('the limit is 250000 JSON values');
    expect(answers).toContainEqual(expect.objectContaining({ error: expect.objectContaining({ code: -32700 }) }));
    expect(answers.find(({ id }) => id === 1).error.code).toBe(-32600);
    expect(answers.find(({ id }) => id === 2).error).toMatchObject({ code: -32602 });
    expect(answers.find(({ id }) => id === 3).result).toMatchObject({
      isError: true,
      content: [{ text: expect.stringMatching(/^{\n {2}"error": "data: .*",\n {2}"code": "bad_usage"\n}$/) }],
    });
    expect(answers.find(({ id }) => id === 4).result.isError).toBe(true);
  });

  test('accepts null in place of the arguments', async () => {
    const stdin = '{"jsonrpc":"2.0","id":1,"method":"tools/call","params":{"name":"repram_exists","arguments":null}}';
    const { stdout } = await run({ env: { REPRAM_URL: '127.0.0.1:1' }, stdin }, 'mcp');
    expect(JSON.parse(stdout).result.content[0].text).toContain('"error": "key: ');
  });

  test('answers before its node has started, and reports why the start failed', async () => {
    const world: FakeWorld = new FakeWorld({
      stdin: JSON.stringify({ jsonrpc: '2.0', id: 1, method: 'ping' }),
      startNode: async () => {
        await vi.waitFor(() => expect(world.stdout.chunks.join('')).toContain('"id":1'));
        throw new Error('no port is free');
      },
    });
    const { code, stderr } = await world.run('mcp');
    expect([code, stderr]).toEqual([1, expect.stringContaining('no port is free')]);
  });

  test('says that following needs a cluster', async () => {
    for (const result of [await run({}, 'mcp', '--follow', 'a/'), await run({ env: { REPRAM_FOLLOW: 'a/' } }, 'mcp')])
      expect(result).toMatchObject({ code: 2, stderr: expect.stringMatching(/^.*needs a cluster; set REPRAM_URL/) });
  });

  const settings = async (env: Record<string, string>, ...flags: string[]) => {
    const { stdout } = await run({ env }, 'mcp', '--print-config', '--json', ...flags);
    const entries = Object.entries(JSON.parse(stdout) as Record<string, { value: unknown }>);
    return Object.fromEntries(entries.map(([name, { value }]) => [name, value]));
  };

  test('defaults to a small, private node on loopback that attaches to its peers', async () => {
    const own = { http_port: 0, network: 'private', max_storage_mb: 50, log_level: 'warn', host: '127.0.0.1' };
    expect(await settings({})).toMatchObject({ ...own, inbound: 'auto' });
    expect(await settings({ REPRAM_PEERS: '10.0.0.1:8080' })).toMatchObject({ ...own, inbound: 'false' });
  });

  test('applies explicit settings, and accepts inbound connections if it has an address', async () => {
    const env = { REPRAM_ADDRESS: '10.0.0.2', REPRAM_PEERS: '10.0.0.1:8080', REPRAM_NETWORK: 'public' };
    expect(await settings(env, '--log-level', 'info')).toMatchObject({
      network: 'public',
      log_level: 'info',
      host: null,
      inbound: 'auto',
    });
  });
});

describe('the tools', () => {
  async function agentOf(notes) {
    const [here, there] = InMemoryTransport.createLinkedPair();
    const client = new Client({ name: 'test', version: '1' });
    await Promise.all([createMcpServer({ notes: notes as Repram }).connect(there), client.connect(here)]);
    return async (name, args) => {
      const { content, isError } = await client.callTool({ name, arguments: { ...args } });
      const [{ text }] = content as [{ text: string }];
      return isError ? { isError, ...JSON.parse(text) } : text.startsWith('{') ? JSON.parse(text) : text;
    };
  }

  const holding = (bytes: Uint8Array) => {
    const entry = { bytes: () => bytes, createdAt: new Date(0), expiresIn: 600 };
    return agentOf({ getEntry: async () => entry } as unknown as Partial<Repram>);
  };

  test('return binary values in base64', async () => {
    const ask = await holding(Uint8Array.of(0xff, 0x00));
    expect(await ask('repram_retrieve', { key: 'photo' })).toMatchObject({
      data_base64: '/wA=',
      created_at: '1970-01-01T00:00:00.000Z',
      remaining_ttl_seconds: 600,
    });
  });

  test('report whether a conditional store or a delete succeeded', async () => {
    const written = { key: 'k', ttl: 60, version: '"2"', fence: 1 };
    const create = vi.fn().mockResolvedValueOnce(written).mockResolvedValue(undefined);
    const replace = vi.fn().mockResolvedValueOnce(written).mockResolvedValue(undefined);
    const remove = vi.fn().mockResolvedValueOnce(true).mockResolvedValue(false);
    const ask = await agentOf({ create, replace, delete: remove, getMany: async () => new Map() });
    const stored = { stored: true, key: 'k', ttl_seconds: 60, version: '"2"', expires_at: expect.any(String) };
    const note = { key: 'k', data: 'mine', ttl_seconds: 60 };
    expect(await ask('repram_store', { ...note, only_if_absent: true })).toEqual(stored);
    expect(await ask('repram_store', { ...note, only_if_absent: true })).toMatchObject({ stored: false });
    expect(await ask('repram_store', { ...note, only_if_version: '"1"' })).toEqual(stored);
    expect(await ask('repram_store', { ...note, only_if_version: '"1"' })).toMatchObject({ stored: false });
    expect(replace).toHaveBeenCalledWith('k', 'mine', expect.objectContaining({ ttl: 60, etag: '"1"' }));
    const both = { ...note, only_if_version: '"1"', only_if_absent: true };
    expect(await ask('repram_store', both)).toMatchObject({ isError: true });
    expect(await ask('repram_delete', { key: 'k', only_if_version: '"2"' })).toEqual({ deleted: true });
    expect(await ask('repram_delete', { key: 'k' })).toEqual({ deleted: false, reason: 'the key has no value' });
  });

  const blocked = async (...given) => {
    if (given.at(-1).hold !== false) throw new Busy('this key is blocked for 1 h', 503, 3_600_000, 'blocked');
    return { key: 'k', ttl: 60 };
  };

  test('get a new note past a block with not_a_lock, and the error says so', async () => {
    const ask = await agentOf({ create: blocked });
    const note = { key: 'k', data: 'x', only_if_absent: true };
    const error = expect.stringMatching(/not_a_lock: true.*blocked for 1 h/);
    expect(await ask('repram_store', note)).toMatchObject({ code: 'blocked', error });
    expect(await ask('repram_store', { ...note, not_a_lock: true })).toMatchObject({ stored: true });
  });

  test.each([
    ['repram_store', { data: 'x', only_if_version: '"1"' }],
    ['repram_store', { data: 'x', only_if_version: '"1"', not_a_lock: true, exact_ttl: true }],
    ['repram_delete', {}],
    ['repram_delete', { not_a_lock: true }],
  ])('%s with %j holds no key', async (tool, args) => {
    const ask = await agentOf({ replace: blocked, delete: blocked });
    expect(await ask(tool, { key: 'k', ...args })).not.toHaveProperty('isError');
  });

  test('say how long a key stays taken', async () => {
    const ask = await agentOf({ create: async () => undefined, getInfo: async () => ({ expiresIn: 42 }) });
    const refusal = await ask('repram_store', { key: 'k', data: 'x', only_if_absent: true });
    expect(refusal).toMatchObject({ stored: false, remaining_ttl_seconds: 42 });
  });

  test.each([
    ['text', 'ä€🙂'.repeat(20_000)],
    ['bytes', Buffer.alloc(100_000, 0xff)],
  ])('split a long value into parts that add up to the whole: %s', async (_, value) => {
    const whole = Buffer.from(value);
    const ask = await holding(whole);
    const parts = [];
    let offset = 0;
    while (offset !== undefined) {
      const { data, data_base64, size, next_offset } = await ask('repram_retrieve', { key: 'long', offset });
      const part = data === undefined ? Buffer.from(data_base64, 'base64') : Buffer.from(data);
      expect([size, part.length <= 32_768]).toEqual([whole.length, true]);
      parts.push(part);
      offset = next_offset;
    }
    expect(Buffer.concat(parts).equals(whole)).toBe(true);
  });

  test('warn and suggest a retry if a weak node returns a write without a quorum', async () => {
    const put = vi.fn().mockResolvedValue({ ttl: 60, quorum: false });
    const ask = await agentOf({ put });
    expect(await ask('repram_store', { data: 'x', key: 'k' })).toMatchObject({
      quorum: false,
      warning: expect.stringContaining('store it again'),
    });
  });

  test.each([
    ['repram_store', { data: 'x', ttl: 60 }, 'unknown argument ttl; did you mean ttl_seconds?'],
    ['repram_store', { key: 'k', data: 'x', keep_expiry: true }, 'keep_expiry requires only_if_version'],
    ['repram_store', { data: 'x', only_if_version: '"1"' }, 'only_if_version requires key'],
    ['repram_wait', {}, 'specify either key or prefix, but not both'],
    ['repram_wait', { key: 'a', prefix: 'b' }, 'specify either key or prefix, but not both'],
    ['repram_delete', { key: 'a', force: true }, 'unknown argument force; valid arguments: key, only_if_version'],
  ])('explain what is wrong with %s %j', async (name, args, error) => {
    const ask = await agentOf({});
    expect(await ask(name, args)).toEqual({ isError: true, error, code: 'bad_usage' });
  });

  test('report an unexpected error as internal', async () => {
    const ask = await agentOf({ put: vi.fn().mockRejectedValue(new TypeError('broken')) });
    expect(await ask('repram_store', { data: 'x', key: 'k' })).toMatchObject({ code: 'internal_error' });
  });

  test('have a short list, without schema keywords that some models reject', async () => {
    const [here, there] = InMemoryTransport.createLinkedPair();
    const client = new Client({ name: 'test', version: '1' });
    await Promise.all([createMcpServer({ notes: {} as Repram }).connect(there), client.connect(here)]);
    const { tools } = await client.listTools();
    expect(tools).toHaveLength(24);
    // The list must stay under 3,000 tokens. It has more than 4.2 characters per token.
    expect(JSON.stringify(tools).length).toBeLessThan(3000 * 4.2);
    expect(JSON.stringify(tools)).not.toMatch(/\$schema|exclusiveM|additionalProperties|"anyOf"|"type":\[/);
  });

  test('truncate a long key list and return a cursor', async () => {
    async function* keys() {
      for (let i = 0; ; i++) yield `key-${i}`;
    }
    const ask = await agentOf({ keys } as unknown as Partial<Repram>);
    const { keys: listed, more, next_cursor } = await ask('repram_list_keys', {});
    expect([listed.length, more, next_cursor]).toEqual([1000, true, 'key-999']);
  });
});
