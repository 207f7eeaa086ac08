import { createHash, randomBytes, randomInt } from 'node:crypto';
import { once } from 'node:events';
import { chmod, lstat, readdir, realpath, rename, symlink, unlink } from 'node:fs/promises';
import { connect, createServer, type Server } from 'node:net';
import { tmpdir } from 'node:os';
import { join, resolve } from 'node:path';
import { platformCode } from '../../runtime/platform-code.js';
import { sleep } from '../../runtime/real-time.js';

/** Maximum length of a socket path, in bytes. Node.js 20 silently truncates longer paths. */
const MAX_PATH_BYTES = 103;

const LOCK = 'lock';

/** The socket of a process that wants the lock. Its name is as long as `LOCK`, so it fits whenever the lock does. */
const CANDIDATE = /^~[\da-z]{3}$/;

/** Candidates that see each other retry after a random pause of up to `PAUSE_MS`, at most `ATTEMPTS` times. */
const PAUSE_MS = 100;
const ATTEMPTS = 40;

const FREE_ATTEMPTS = 10;
const FREE_PAUSE_MS = 200;

const IS_WINDOWS = process.platform === 'win32';

export type DataLock =
  | { readonly kind: 'locked'; release(): Promise<void> }
  /** A running process holds the lock. */
  | { readonly kind: 'taken' }
  /** The socket can't be created, for example because the file system has none. `reason` is the system error code. */
  | { readonly kind: 'impossible'; readonly reason: string };

/**
 * Locks a directory by listening on a socket in it. The OS closes the socket however the process exits, so a stale lock
 * never has to be removed by hand.
 */
export async function lockDirectory(directory: string): Promise<DataLock> {
  if (IS_WINDOWS) return lockPipe(pipeOf(await realpath(directory)));
  if (fitsSocket(directory)) return lockThrough(directory, directory);
  const link = await shortLinkTo(directory);
  if (link === undefined) return { kind: 'impossible', reason: 'ENAMETOOLONG' };
  return lockThrough(link, directory).finally(() => unlink(link).catch(() => undefined));
}

/** A stopping node frees its port a moment before its directory, so its successor retries the lock. */
export async function lockWhenFree(directory: string): Promise<DataLock> {
  for (let attempt = 1; ; attempt++) {
    const lock = await lockDirectory(directory);
    if (lock.kind !== 'taken' || attempt === FREE_ATTEMPTS) return lock;
    await sleep(FREE_PAUSE_MS);
  }
}

function fitsSocket(directory: string): boolean {
  return Buffer.byteLength(join(directory, LOCK)) <= MAX_PATH_BYTES;
}

/**
 * Creates a temporary symlink, because the limit applies only to the path that we pass to the system. The socket still
 * ends up in the directory itself, where other processes find it whichever path they use.
 */
async function shortLinkTo(directory: string): Promise<string | undefined> {
  const name = `repram-${randomBytes(8).toString('hex')}`;
  // A container with a read-only root can still write to /dev/shm.
  for (const link of [tmpdir(), '/tmp', '/dev/shm'].map((parent) => join(parent, name)).filter(fitsSocket)) {
    try {
      await symlink(resolve(directory), link);
      return link;
    } catch {
      // Try the next place.
    }
  }
  return undefined;
}

/** @param shortPath leads to `directory` until this call returns */
async function lockThrough(shortPath: string, directory: string): Promise<DataLock> {
  for (let attempt = 0; attempt < ATTEMPTS && !(await isAnswered(join(shortPath, LOCK))); attempt++) {
    const lock = await tryLock(shortPath, directory);
    if (lock !== undefined) return lock;
    await sleep(randomInt(PAUSE_MS));
  }
  return { kind: 'taken' };
}

/**
 * A crashed process leaves its socket file behind, and no system call replaces a file only if it is stale. So each
 * candidate first listens under its own name, and then looks for the others. Of two candidates, the later one always
 * sees the earlier one. Only a candidate that sees nobody renames its socket to `LOCK`.
 *
 * @returns `undefined` if another process is in the way
 */
async function tryLock(shortPath: string, directory: string): Promise<DataLock | undefined> {
  const name = `~${randomInt(36 ** 3)
    .toString(36)
    .padStart(3, '0')}`;
  const own = join(shortPath, name);
  const path = join(shortPath, LOCK);
  const server = await listen(own);
  if (typeof server === 'string') return server === 'EADDRINUSE' ? undefined : { kind: 'impossible', reason: server };
  try {
    await chmod(own, 0o600);
    // Check the lock last, because another candidate may be renaming its socket right now.
    if ((await isOnlyCandidate(shortPath, name)) && !(await isAnswered(path))) {
      await rename(own, path);
      return { kind: 'locked', release: () => release(server, join(directory, LOCK)) };
    }
  } catch (error) {
    const reason = platformCode(error);
    await close(server);
    // ENOENT: another candidate found our socket just before we listened on it, and removed it as stale.
    return reason === 'ENOENT' ? undefined : { kind: 'impossible', reason };
  }
  await close(server);
  return undefined;
}

/** Also removes the sockets of candidates that crashed. */
async function isOnlyCandidate(directory: string, own: string): Promise<boolean> {
  for (const name of await readdir(directory)) {
    if (name === own || !CANDIDATE.test(name)) continue;
    const path = join(directory, name);
    if (!(await lstat(path).catch(() => undefined))?.isSocket()) continue;
    if (await isAnswered(path)) return false;
    await unlink(path).catch(() => undefined);
  }
  return true;
}

/** Removes the file before closing the socket. Afterwards, the file may already belong to the next process. */
async function release(server: Server, path: string): Promise<void> {
  if (server.listening) await unlink(path).catch(() => undefined);
  await close(server);
}

/** Windows lets only one process create a pipe, and removes the pipe when that process exits. */
async function lockPipe(pipe: string): Promise<DataLock> {
  // Wine allows several processes to listen on the same pipe.
  const server = (await isAnswered(pipe)) ? 'EADDRINUSE' : await listen(pipe);
  if (typeof server !== 'string') return { kind: 'locked', release: () => close(server) };
  return server === 'EADDRINUSE' ? { kind: 'taken' } : { kind: 'impossible', reason: server };
}

/** Windows uses named pipes instead of socket files. A pipe has no directory, so its name is derived from the path. */
function pipeOf(directory: string): string {
  return `\\\\.\\pipe\\repram-${createHash('sha256').update(directory.toLowerCase()).digest('hex')}`;
}

/** Returns the system error code on failure. */
async function listen(path: string): Promise<Server | string> {
  const server = createServer((socket) => socket.destroy()).unref();
  try {
    // Without `exclusive`, the workers of node:cluster would share the lock.
    server.listen({ path, exclusive: true });
    await once(server, 'listening');
    server.on('error', () => undefined);
    return server;
  } catch (error) {
    return platformCode(error);
  }
}

/**
 * Whether a process is listening on the socket. ECONNREFUSED means its owner has exited, ENOENT that it was just
 * removed.
 */
async function isAnswered(path: string): Promise<boolean> {
  const socket = connect(path);
  try {
    await once(socket, 'connect');
    return true;
  } catch (error) {
    return !['ECONNREFUSED', 'ENOENT'].includes(platformCode(error));
  } finally {
    socket.on('error', () => undefined).destroy();
  }
}

/** Closing the server also removes the socket file, unless it was renamed. */
async function close(server: Server): Promise<void> {
  if (!server.listening) return;
  server.close();
  await once(server, 'close');
}
