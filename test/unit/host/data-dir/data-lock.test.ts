import { once } from 'node:events';
import { link, mkdir, mkdtemp, readdir, rm, symlink, writeFile } from 'node:fs/promises';
import { createServer, type Server } from 'node:net';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { afterEach, beforeEach, describe, expect, test, vi } from 'vitest';
import { type DataLock, lockDirectory } from '../../../../src/host/data-dir/data-lock.js';

let directory = '';

beforeEach(async () => {
  directory = await mkdtemp(join(tmpdir(), 'lock-'));
});
afterEach(() => rm(directory, { recursive: true }));

async function listenAt(name: string): Promise<Server> {
  const server = createServer((socket) => socket.destroy()).listen(join(directory, name));
  await once(server, 'listening');
  return server;
}

/** Leaves a socket that nobody listens on, as a killed process does. */
async function leaveStale(name: string): Promise<void> {
  const server = await listenAt('socket');
  await link(join(directory, 'socket'), join(directory, name));
  await once(server.close(), 'close');
}

const release = (lock: DataLock) => (lock.kind === 'locked' ? lock.release() : undefined);

test('only one of several nodes that start together takes over a stale lock', async () => {
  const start = async (turns: number): Promise<DataLock> => {
    // Staggered starts let one node find the lock stale while another replaces it.
    for (let turn = 0; turn < turns; turn++) await new Promise(setImmediate);
    return lockDirectory(directory);
  };
  for (let round = 0; round < 4; round++) {
    await leaveStale('lock');
    const locks = await Promise.all([0, 1, 2, 3, 4, 5].map(start));
    expect(locks.map(({ kind }) => kind).sort()).toEqual(['locked', ...Array(5).fill('taken')]);
    await Promise.all(locks.map(release));
    expect(await readdir(directory)).toEqual([]);
  }
});

test('yields to a process that is already taking the lock over', async () => {
  await leaveStale('lock');
  const other = await listenAt('~abc');
  const locking = lockDirectory(directory);
  await Promise.race([once(other, 'connection'), locking]);
  await rm(join(directory, 'lock'));
  await link(join(directory, '~abc'), join(directory, 'lock'));
  expect(await locking).toEqual({ kind: 'taken' });
  await once(other.close(), 'close');
});

test('cleans up after a process that was killed while taking the lock, and keeps other files', async () => {
  await leaveStale('~abc');
  await writeFile(join(directory, '~txt'), '');
  const lock = await lockDirectory(directory);
  expect((await readdir(directory)).sort()).toEqual(['lock', '~txt']);
  await release(lock);
});

describe('a path that is too long for a socket', () => {
  let long = '';
  let short = '';

  beforeEach(async () => {
    // The limit is in bytes, not characters.
    long = join(directory, 'é'.repeat(50));
    short = join(directory, 'short');
    await mkdir(long);
    await symlink(long, short);
  });
  afterEach(() => vi.unstubAllEnvs());

  test('shares its lock with a short path to the same directory', async () => {
    for (const first of [long, short]) {
      const lock = await lockDirectory(first);
      for (const second of [long, short]) expect(await lockDirectory(second)).toEqual({ kind: 'taken' });
      await release(lock);
      expect(await readdir(long)).toEqual([]);
    }
  });

  test('lets only one of several nodes take over a stale lock', async () => {
    await leaveStale('short/lock');
    const locks = await Promise.all([long, long, short, long].map(lockDirectory));
    expect(locks.map(({ kind }) => kind).sort()).toEqual(['locked', 'taken', 'taken', 'taken']);
    await Promise.all(locks.map(release));
  });

  test.each([
    ['usable', () => directory],
    ['too long as well', () => long],
    ['missing', () => join(directory, 'missing')],
  ])('is locked and leaves no link behind if TMPDIR is %s', async (_, temporary) => {
    vi.stubEnv('TMPDIR', temporary());
    const before = await readdir(directory);
    const lock = await lockDirectory(long);
    expect([lock.kind, await readdir(long), await readdir(directory)]).toEqual(['locked', ['lock'], before]);
    await release(lock);
  });
});
