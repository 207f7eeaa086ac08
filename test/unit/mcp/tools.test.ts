import { once } from 'node:events';
import { describe, expect, onTestFinished, test, vi } from 'vitest';
import { z } from 'zod';
import { Busy, type Repram } from '../../../src/client/index.js';
import { TOOLS } from '../../../src/mcp/tools.js';
import { callTool } from '../../support/call-tool.js';

const PLACEHOLDERS = [null, '', 0, false, [], {}];

/** A client that holds the given keys, records its calls, and adjusts TTLs like an upstream node. */
function clientWith(...keys: readonly string[]) {
  const entryOf = async (key: string) =>
    keys.includes(key)
      ? { key, text: () => 'text', bytes: () => Buffer.from('text'), expiresIn: 600, version: '"1"' }
      : undefined;
  const write = async (key: string, _data: string, { ttl = 3600 }) => ({
    key,
    ttl: Math.min(Math.max(ttl, 300), 86_400),
    quorum: true,
  });
  return {
    put: vi.fn(write),
    create: vi.fn(write),
    delete: vi.fn(async () => true),
    getEntry: vi.fn(entryOf),
    getMany: vi.fn(async ([key = '']: string[]) => new Map([[key, await entryOf(key)]])),
    wait: vi.fn(entryOf),
    keys: vi.fn(async function* (prefix: string) {
      yield* keys.filter((key) => key.startsWith(prefix));
    }),
    watch: vi.fn(async function* (_prefix: string, { signal }) {
      await once(signal, 'abort');
      yield* [];
    }),
  };
}

function call(name: string, args: Record<string, unknown>, notes = clientWith('a/1')) {
  return callTool(name, args, { notes: notes as unknown as Repram, signal: new AbortController().signal });
}

describe('placeholders', () => {
  /** Returns what a tool call asks of the client. */
  async function requestsOf(name: string, args: Record<string, unknown>) {
    const notes = clientWith('a/1');
    await call(name, args, notes);
    return JSON.stringify(Object.values(notes).map(({ mock }) => mock.calls));
  }

  test.each([
    ['repram_store', { key: 'k', data: 'x' }, ['ttl_seconds', 'only_if_absent', 'only_if_version', 'keep_expiry']],
    ['repram_store', { key: 'k', data: 'x', only_if_absent: true }, ['only_if_version']],
    ['repram_retrieve', { key: 'a/1' }, ['offset']],
    ['repram_list_keys', {}, ['prefix', 'cursor']],
    ['repram_wait', { key: 'a/1' }, ['prefix', 'after']],
    ['repram_wait', { prefix: 'a/' }, ['key', 'after']],
    ['repram_delete', { key: 'k' }, ['only_if_version']],
  ])('count as omitted in %s %j: %j', async (name, args, optional) => {
    const expected = await requestsOf(name, args);
    for (const value of PLACEHOLDERS) {
      const filled = { ...args, ...Object.fromEntries(optional.map((each) => [each, value])) };
      expect([value, await requestsOf(name, filled)]).toEqual([value, expected]);
    }
  });

  test.each(PLACEHOLDERS.map((value) => [value]))('%j as the key to store under means a new UUID', async (key) => {
    expect(await call('repram_store', { key, data: 'x' })).toMatchObject({
      key: expect.stringMatching(/^[\da-f-]{36}$/),
    });
  });

  test('a timeout other than 0 means the default', async () => {
    for (const timeout_seconds of PLACEHOLDERS.filter((value) => value !== 0))
      expect(await call('repram_wait', { key: 'none', timeout_seconds })).toContain('after 30 s');
  });

  test('all except null are stored as data', async () => {
    const notes = clientWith();
    for (const data of PLACEHOLDERS) await call('repram_store', { key: 'k', data }, notes).catch(() => undefined);
    expect(notes.put.mock.calls.map(([, data]) => data)).toEqual(['', '0', 'false', '[]', '{}']);
  });

  test('an empty prefix without a key matches every key', async () => {
    expect(await call('repram_wait', { key: '', prefix: '' })).toMatchObject({ key: 'a/1' });
  });

  test('a misspelled argument is reported even if it is empty', async () => {
    await expect(call('repram_wait', { key: 'k', timeout: 0 })).rejects.toThrow('did you mean timeout_seconds?');
  });

  test('the schemas allow the empty value of each optional argument', () => {
    const empty = { string: '', number: 0, integer: 0, boolean: false, array: [] };
    for (const { inputSchema: published } of Object.values(TOOLS)) {
      const properties = published['properties'] as Record<string, { type: string }>;
      const args = Object.entries(properties).map(([name, { type }]) => [name, empty[type]]);
      expect(z.fromJSONSchema(published).safeParse(Object.fromEntries(args)).error).toBeUndefined();
    }
  });
});

describe('a wait', () => {
  test.each([
    [{ prefix: 'a/' }, { key: 'a/1', data: 'text' }],
    [{ prefix: 'none/' }, 'null — no value under this prefix after 0 s'],
  ])('of 0 s reads once: %j', async (args, result) => {
    const notes = clientWith('a/1');
    expect([await call('repram_wait', { ...args, timeout_seconds: 0 }, notes)]).toMatchObject([result]);
    expect(notes.watch).not.toHaveBeenCalled();
  });

  test('of 0 s for a key passes the 0 on to the client, which reads once', async () => {
    const notes = clientWith();
    const result = await call('repram_wait', { key: 'k', after: '"1"', timeout_seconds: 0 }, notes);
    expect(result).toBe('null — no new value for this key after 0 s');
    expect(notes.wait).toHaveBeenCalledWith('k', expect.objectContaining({ for: 0, after: '"1"' }));
  });

  test.each([0.0001, 0.001, 1.1])('of %d s finds a value that is already there', async (timeout_seconds) => {
    expect(await call('repram_wait', { prefix: 'a/', timeout_seconds })).toMatchObject({ key: 'a/1' });
  });

  test('on a prefix fails if the nodes went down while it was watching', async () => {
    const notes = clientWith();
    notes.keys
      .mockImplementationOnce(async function* () {})
      .mockImplementationOnce(() => {
        throw new Error('no node is reachable');
      });
    await expect(call('repram_wait', { prefix: 'a/', timeout_seconds: 0.001 }, notes)).rejects.toThrow('no node is');
  });

  test('on a prefix returns a value that arrived while the node rejected the watch', async () => {
    const notes = clientWith('a/1');
    notes.keys.mockImplementationOnce(async function* () {});
    notes.watch.mockImplementationOnce(() => {
      throw new Busy('Too many subscribers', 503, 10_000);
    });
    expect(await call('repram_wait', { prefix: 'a/' }, notes)).toMatchObject({ key: 'a/1' });
  });

  test('on a prefix outlasts an outage, unless it must only check once', async () => {
    vi.useFakeTimers();
    onTestFinished(() => void vi.useRealTimers());
    const notes = clientWith('a/1');
    const fail = () => {
      throw new Busy('no majority', 503, 1000);
    };
    notes.keys.mockImplementationOnce(fail).mockImplementationOnce(fail).mockImplementationOnce(fail);
    await expect(call('repram_wait', { prefix: 'a/', timeout_seconds: 0 }, notes)).rejects.toThrow('no majority');
    const result = call('repram_wait', { prefix: 'a/' }, notes);
    await vi.advanceTimersByTimeAsync(2000);
    expect(await result).toMatchObject({ key: 'a/1' });
  });

  test('on a prefix ends after its timeout', async () => {
    vi.useFakeTimers();
    onTestFinished(() => void vi.useRealTimers());
    const result = call('repram_wait', { prefix: 'none/', timeout_seconds: 300 });
    await vi.advanceTimersByTimeAsync(300_000);
    expect(await result).toBe('null — no value under this prefix after 300 s');
  });
});

test.each([
  [{ ttl_seconds: 60 }, 'expires after 300 s, not 60 s'],
  [{ ttl_seconds: 100_000, only_if_absent: true }, 'expires after 86400 s, not 100000 s'],
  [{ ttl_seconds: 600 }, undefined],
  [{ ttl_seconds: '0' }, undefined],
])('a store says if an upstream node changed the TTL: %j', async (args, warning) => {
  const { ttl_warning } = (await call('repram_store', { data: 'x', ...args })) as Record<string, unknown>;
  expect(ttl_warning).toEqual(warning && expect.stringContaining(warning));
});

describe('arguments in another form', () => {
  test.each(['a1-b2', '"a1-b2"', '\\"a1-b2\\"', "'a1-b2'", ' "a1-b2" '])(
    'the version %s is understood',
    async (sent) => {
      const notes = clientWith('k');
      await call('repram_wait', { key: 'k', after: sent }, notes);
      await call('repram_delete', { key: 'k', only_if_version: sent }, notes);
      expect(notes.wait).toHaveBeenCalledWith('k', expect.objectContaining({ after: '"a1-b2"' }));
      expect(notes.delete).toHaveBeenCalledWith('k', expect.objectContaining({ etag: '"a1-b2"' }));
    },
  );

  test.each(['latest', 1, '"a1-b2" or so'])(
    '%j is rejected as a version, by the name of its argument',
    async (sent) => {
      await expect(call('repram_wait', { key: 'k', after: sent })).rejects.toThrow(/^after must be the version/);
      const stored = call('repram_store', { key: 'k', data: 'x', only_if_version: sent });
      await expect(stored).rejects.toThrow(/^only_if_version must be the version/);
    },
  );

  test.each([
    [{ key: 42, data: { a: [1] } }, 'put', ['42', '{"a":[1]}']],
    [{ key: 'k', data: 7, only_if_absent: 'False' }, 'put', ['k', '7']],
    [{ key: 'k', data: true, only_if_absent: 'true' }, 'create', ['k', 'true']],
    [{ key: 'k', data: 1.5, only_if_absent: 1 }, 'create', ['k', '1.5']],
  ])('%j is converted', async (args, method, expected) => {
    const notes = clientWith();
    await call('repram_store', args, notes);
    expect(notes[method]).toHaveBeenCalledWith(...expected, expect.anything());
  });

  test.each([{ key: 2 ** 60 }, { key: ['k'] }, { only_if_absent: 'maybe' }])('%j is ambiguous', (args) =>
    expect(call('repram_store', { data: 'x', ...args })).rejects.toBeInstanceOf(z.ZodError),
  );
});

describe('the size of a result', () => {
  const sizeOf = (answer: unknown): number => JSON.stringify(answer, null, 2).length;
  const MAX_SIZE = 33 * 1024;

  test('limits a page of keys', async () => {
    const keys = Array.from({ length: 900 }, (_, index) => String(index).padStart(100, '\u0001'));
    const page = await call('repram_list_keys', {}, clientWith(...keys));
    expect(sizeOf(page)).toBeLessThan(MAX_SIZE + 1024);
    expect(page).toMatchObject({ more: true, next_cursor: page.keys.at(-1) });
  });

  test.each([0x00, 0x0a, 0x61, 0xff])('limits a part of a value that repeats the byte %i', async (byte) => {
    const notes = { getEntry: async () => ({ bytes: () => Buffer.alloc(100_000, byte), expiresIn: 1 }) };
    const part = await call('repram_retrieve', { key: 'k' }, notes);
    expect(sizeOf(part)).toBeGreaterThan(MAX_SIZE - 2048);
    expect(sizeOf(part)).toBeLessThan(MAX_SIZE);
  });
});

describe('a note in parts', () => {
  function clientWithLongNote() {
    const note = { text: 'a'.repeat(200_000), version: '"1"' as string | undefined, expiresIn: 600 };
    const getInfo = async () => note.version && { version: note.version, expiresIn: note.expiresIn };
    const getEntry = vi.fn(async (key: string) => {
      const info = await getInfo();
      const bytes = Buffer.from(note.text);
      return info && { key, ...info, size: bytes.length, bytes: () => bytes };
    });
    const notes = { getInfo, getEntry };
    return { note, getEntry, read: (offset: number) => call('repram_retrieve', { key: 'k', offset }, notes) };
  }

  test('is downloaded once, and each part has the current time left', async () => {
    const { note, getEntry, read } = clientWithLongNote();
    let text = '';
    for (let offset = 0; offset !== undefined; note.expiresIn--) {
      const part = await read(offset);
      expect(part.remaining_ttl_seconds).toBe(note.expiresIn);
      text = text + part.data;
      offset = part.next_offset;
    }
    expect([text === note.text, getEntry.mock.calls.length]).toEqual([true, 1]);
  });

  test('is never outdated, and never comes from another client', async () => {
    const { note, read } = clientWithLongNote();
    const other = clientWithLongNote();
    const { next_offset: offset } = await read(0);
    other.note.text = 'o'.repeat(200_000);
    expect((await other.read(offset)).data).toMatch(/^o/);
    Object.assign(note, { text: 'b'.repeat(200_000), version: '"2"' });
    expect((await read(offset)).data).toMatch(/^b/);
    note.version = undefined;
    expect(await read(offset)).toMatch(/^null/);
  });
});

test('a take ends before a client gives up on it', async () => {
  const takeUnrenewed = vi.fn();
  const answer = await call(
    'repram_take_task',
    { queue: 'q', timeout_seconds: 300 },
    { queue: () => ({ takeUnrenewed }) },
  );
  expect(answer).toContain('after 50 s');
  expect(takeUnrenewed).toHaveBeenCalledWith(expect.objectContaining({ wait: 50 }));
});
