import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { chmod, chown, mkdir, mkdtemp, readdir, readFile, rename, rm, stat, writeFile } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { afterEach, beforeEach, describe, expect, test, vi } from 'vitest';
import { openDataDir } from '../../../../src/host/data-dir/data-dir.js';
import { systemFiles } from '../../../../src/host/data-dir/files.js';
import { readRecord, recordText } from '../../../../src/operations/migration/record.js';

const RECORD = {
  id: 'move-1',
  attempt: 1,
  phase: 'CatchUp',
  payload: {
    role: 'target',
    source: { id: 'old', address: { host: '10.0.0.1', port: 8080 } },
    target: { id: 'new', address: { host: '::1', port: 8081 } },
    beganMs: 1000,
  },
  updatedMs: 2000,
};
const TEXT = recordText(RECORD);

let parent = '';
let directory = '';
let opened = [];

beforeEach(async () => {
  parent = await mkdtemp(join(tmpdir(), 'data-'));
  directory = join(parent, 'a', 'b');
  opened = [];
});

afterEach(async () => {
  await Promise.all(opened.map((dataDir) => dataDir.close()));
  await rm(parent, { recursive: true });
});

const open = async (given = 'new') => {
  const dataDir = await openDataDir(directory, { given, create: () => 'made-up' });
  opened.push(dataDir);
  return dataDir;
};

const again = async (given) => {
  await Promise.all(opened.map((dataDir) => dataDir.close()));
  return open(given);
};

const files = async () => (await readdir(directory)).filter((name) => name !== 'lock');

describe('the node id', () => {
  const openWith = (given, made) => openDataDir(directory, { given, create: () => made });

  test('persists across restarts, and an explicit id overrides it', async () => {
    for (const [given, made, expected] of [
      [undefined, 'first', 'first'],
      [undefined, 'second', 'first'],
      ['given', 'third', 'given'],
      [undefined, 'fourth', 'first'],
    ]) {
      const dataDir = await openWith(given, made);
      expect(dataDir.nodeId).toBe(expected);
      await dataDir.close();
    }
    expect((await stat(join(directory, 'node-id'))).mode & 0o777).toBe(0o600);
    expect((await stat(directory)).mode & 0o777).toBe(0o700);
  });

  test('fails the start if its file is invalid, and the file is left untouched', async () => {
    await mkdir(directory, { recursive: true });
    await writeFile(join(directory, 'node-id'), 'two\nlines\n');
    const message = expect.stringMatching(
      /^no valid node id in ".*node-id": expected 1 to 256 bytes .* or pass --node-id$/,
    );
    await expect(openWith(undefined, 'new')).rejects.toMatchObject({ code: 'BAD_CONFIG', message });
    expect(await readFile(join(directory, 'node-id'), 'utf8')).toBe('two\nlines\n');
    expect((await open('given')).nodeId).toBe('given');
  });
});

describe('the migration record', () => {
  test('survives restarts until it is cleared', async () => {
    const { memory, remembered } = (await open()).migrations;
    expect(remembered).toBeUndefined();
    expect(await memory.write({ ...RECORD, phase: 'AddLearner' })).toBeUndefined();
    expect(await memory.write(RECORD)).toBeUndefined();
    expect((await stat(join(directory, 'move.json'))).mode & 0o777).toBe(0o600);
    const next = (await again()).migrations;
    expect(next.remembered).toEqual({ ok: true, record: RECORD });
    expect(await Promise.all([next.memory.write(RECORD), next.memory.clear(), next.memory.clear()])).toEqual([
      undefined,
      undefined,
      undefined,
    ]);
    expect((await again()).migrations.remembered).toBeUndefined();
    expect(await files()).toEqual([]);
  });

  test('has the format that docs/reference/wire.md shows', async () => {
    const text = await readFile(new URL('../../../../docs/reference/wire.md', import.meta.url), 'utf8');
    const [shown = ''] = /^\{"format":1,"checksum":.*\n/m.exec(text) ?? [];
    const read = readRecord(shown);
    expect(read.ok && recordText(read.record)).toBe(shown);
  });

  test("keeps a manager's slot in the format of version 0.1", () => {
    const stored =
      '{"format":1,"checksum":4268710881,"move":{"id":"m","attempt":1,"phase":"CatchUp","payload":{"role":"' +
      'source","source":{"id":"a","host":"a","port":1},"target":{"id":"b","host":"b","port":1},"seat":{"gro' +
      'up":"g","size":3,"place":2,"since":5},"began":1},"updated":2}}\n';
    const read = readRecord(stored);
    expect(read).toMatchObject({ record: { payload: { heldSlot: { group: 'g', slot: 2 } } } });
    expect(read.ok && recordText(read.record)).toBe(stored);
  });

  test('reports a failed write, and the next write can succeed', async () => {
    const { memory } = (await open()).migrations;
    await mkdir(join(directory, 'move.json', 'in-the-way'), { recursive: true });
    const failure = expect.stringContaining('cannot write to --data-dir');
    expect([await memory.write(RECORD), await memory.clear()]).toEqual([failure, failure]);
    await rm(join(directory, 'move.json'), { recursive: true });
    expect(await memory.write(RECORD)).toBeUndefined();
  });

  test.each([
    ['empty', '', 'it is truncated or not a JSON object'],
    ['truncated', TEXT.slice(0, -20), 'it is truncated or not a JSON object'],
    ['doubled', TEXT + TEXT, 'it is truncated or not a JSON object'],
    ['changed', TEXT.replace('CatchUp', 'Cutover'), 'its checksum does not match'],
    [
      'from a later release',
      TEXT.replace('"format":1', '"format":2'),
      'it was written by a newer release, in format 2',
    ],
    ['in an unknown format', TEXT.replace('"format":1', '"format":"1"'), 'its format is unknown'],
    ['from another node', TEXT, 'it belongs to node new', 'other'],
    ['too long', ' '.repeat(10_000) + TEXT, 'EFBIG'],
    ['not text', Buffer.from([0xc3, 0x28, 0xff]), expect.stringContaining('not UTF-8')],
  ])('is set aside unchanged if it is %s, and the node starts', async (_, bytes, reason, given = 'new') => {
    await mkdir(directory, { recursive: true });
    await writeFile(join(directory, 'move.json'), bytes);
    const { memory, remembered } = (await open(given)).migrations;
    const [aside] = await files();
    expect(await files()).toEqual([expect.stringMatching(/^move\.unreadable-.*\.json$/)]);
    expect(remembered.ok).toBe(false);
    const [why, where] = remembered.reason.split('; see ');
    expect([why, where]).toEqual([reason, aside]);
    expect(await memory.write(RECORD)).toBeUndefined();
    expect(await readFile(join(directory, aside))).toEqual(Buffer.from(bytes));
    expect((await again()).migrations.remembered).toEqual({ ok: true, record: RECORD });
  });

  test('is kept for the next start if the disk fails to read it', async () => {
    await (await open()).migrations.memory.write(RECORD);
    const read = vi.spyOn(systemFiles, 'read').mockResolvedValueOnce({ kind: 'failed', reason: 'EIO' });
    await expect(again().finally(() => read.mockRestore())).rejects.toMatchObject({ meta: { isTemporary: true } });
    expect((await again()).migrations.remembered).toEqual({ ok: true, record: RECORD });
  });

  test('is set aside if permission to read it is denied', async ({ skip }) => {
    await mkdir(directory, { recursive: true });
    const path = join(directory, 'move.json');
    await writeFile(path, TEXT);
    await chmod(path, 0);
    // Root ignores file permissions, so switch to another user.
    const isRoot = process.getuid() === 0;
    const uid = isRoot ? 65_534 : process.getuid();
    const gid = process.getgid();
    for (const owned of [parent, join(parent, 'a'), directory, path]) await chown(owned, uid, gid);
    try {
      if (isRoot) process.seteuid(uid);
    } catch (error) {
      skip(error.message.includes('io_uring'), "this version of Node.js can't switch users");
      throw error;
    }
    const dataDir = await open().finally(() => isRoot && process.seteuid(0));
    expect(dataDir.migrations.remembered).toMatchObject({
      ok: false,
      reason: expect.stringMatching(/^EACCES; see move/),
    });
  });
});

test('removes only the leftovers of interrupted writes', async () => {
  await mkdir(directory, { recursive: true });
  for (const name of ['move.json.123456', 'node-id.99', 'notes.1', 'move.json.bak']) {
    await writeFile(join(directory, name), 'x');
  }
  await open();
  expect((await files()).sort()).toEqual(['move.json.bak', 'notes.1']);
});

test('fails to start if the path is not a directory', async () => {
  await mkdir(join(parent, 'a'));
  await writeFile(directory, '');
  const message = expect.stringMatching(/^cannot write to --data-dir ".*" \(ENOTDIR\): use a directory/);
  await expect(open()).rejects.toMatchObject({ code: 'BAD_CONFIG', message });
});

test('can be opened by only one node at a time', async () => {
  const first = await open();
  const message = expect.stringContaining('is in use by another running node');
  await expect(open()).rejects.toMatchObject({ code: 'CANNOT_BIND', message });
  await first.close();
  await open();
});

test('ignores the lock of a killed process', async () => {
  await mkdir(directory, { recursive: true });
  const listen = `require('node:net').createServer().listen(process.argv[1], () => console.log('listening'))`;
  const child = spawn(process.execPath, ['-e', listen, join(directory, 'lock')]);
  await once(child.stdout, 'data');
  await expect(open()).rejects.toMatchObject({ code: 'CANNOT_BIND' });
  child.kill('SIGKILL');
  await once(child, 'exit');
  expect((await open()).nodeId).toBe('new');
});

test('is locked even if its path is too long for a socket', async () => {
  directory = join(parent, 'x'.repeat(200));
  expect((await open()).unlocked).toBeUndefined();
  await expect(open()).rejects.toMatchObject({ code: 'CANNOT_BIND' });
  expect(await readdir(parent)).toEqual(['x'.repeat(200)]);
});

describe('the time left on claims that a node voted for', () => {
  const voters = [{ id: 'a', address: 'host:8080' }];
  const passed = (ms) => vi.spyOn(Date, 'now').mockReturnValue(Date.now() + ms);
  afterEach(() => vi.restoreAllMocks());

  test('survives a restart', async () => {
    const { claims } = await open();
    expect(claims.former).toBeUndefined();
    await claims.write({ leftMs: 60_000, voters });
    const { former } = (await again()).claims;
    expect(former.voters).toEqual(voters);
    expect(former.leftMs).toBeGreaterThan(50_000);
    expect(former.leftMs).toBeLessThanOrEqual(60_000);
  });

  test('is not saved while the directory is missing, or after it was closed', async () => {
    const { claims, close } = await open();
    const write = () => claims.write({ leftMs: 60_000, voters });
    await rename(directory, join(parent, 'away'));
    expect(await write()).toMatch(/^cannot write to --data-dir ".*" \(ENOENT\): the directory no longer exists$/);
    expect(await readdir(join(parent, 'a'))).toEqual([]);
    await rename(join(parent, 'away'), directory);
    expect(await write()).toBeUndefined();
    await close();
    expect(await write()).toContain('the node has stopped');
  });

  test.each([
    ['ahead', 3_600_000],
    ['back', -3_600_000],
  ])('does not shrink if the wall clock is set %s', async (_, ms) => {
    await (await open()).claims.write({ leftMs: 60_000, voters });
    passed(ms);
    expect((await again()).claims.former.leftMs).toBeGreaterThan(50_000);
  });

  test('is computed from the wall clock for a record in the original format', async () => {
    await open();
    const at = Date.now() - 20_000;
    await writeFile(
      join(directory, 'claims.json'),
      `${JSON.stringify({ format: 1, at, until: at + 60_000, voters })}\n`,
    );
    const { former } = (await again()).claims;
    expect(former.leftMs).toBeGreaterThan(30_000);
    expect(former.leftMs).toBeLessThanOrEqual(40_000);
  });

  test.each(['', 'no JSON', '{}', '{"format":1,"at":1,"until":2,"voters":[3]}'])(
    'defaults to one minute if the record is %j',
    async (text) => {
      await open();
      await writeFile(join(directory, 'claims.json'), text);
      expect((await again()).claims.former).toEqual({ leftMs: 60_000, voters: [] });
    },
  );
});
