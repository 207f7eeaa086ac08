import { createHash, randomInt } from 'node:crypto';
import { once } from 'node:events';
import { chmod, lstat, readdir, realpath, rename, unlink } from 'node:fs/promises';
import { connect, createServer, type Server } from 'node:net';
import { join } from 'node:path';
import { platformCode } from '../runtime/platform-code.js';
import { sleep } from '../runtime/real-time.js';

/** Maximum length of a socket path, in bytes. Node.js 20 silently truncates longer paths. */
const MAX_PATH_BYTES = 103;

const LOCK = 'lock';

/** The socket of a process that wants the lock. Its name is as long as `LOCK`, so it fits whenever the lock does. */
const CANDIDATE = /^~[\da-z]{3}$/;

/** Candidates that see each other retry after a random pause of up to `PAUSE_MS`, at most `ATTEMPTS` times. */
const PAUSE_MS = 100;
const ATTEMPTS = 40;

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
  const path = join(directory, LOCK);
  if (Buffer.byteLength(path) > MAX_PATH_BYTES) return { kind: 'impossible', reason: 'ENAMETOOLONG' };
  for (let attempt = 0; attempt < ATTEMPTS && !(await isAnswered(path)); attempt++) {
    const lock = await tryLock(directory);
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
async function tryLock(directory: string): Promise<DataLock | undefined> {
  const name = `~${randomInt(36 ** 3)
    .toString(36)
    .padStart(3, '0')}`;
  const [own, path] = [join(directory, name), join(directory, LOCK)];
  const server = await listen(own);
  if (typeof server === 'string') return server === 'EADDRINUSE' ? undefined : { kind: 'impossible', reason: server };
  try {
    await chmod(own, 0o600);
    // Check the lock last, because another candidate may be renaming its socket right now.
    if ((await isOnlyCandidate(directory, name)) && !(await isAnswered(path))) {
      await rename(own, path);
      return { kind: 'locked', release: () => release(server, path) };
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
