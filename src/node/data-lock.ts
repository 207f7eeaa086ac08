import { createHash } from 'node:crypto';
import { once } from 'node:events';
import { chmod, realpath, unlink } from 'node:fs/promises';
import { connect, createServer, type Server } from 'node:net';
import { join } from 'node:path';
import { platformCode } from './platform-code.js';

/** Maximum length of a socket path, in bytes. Node.js 20 silently truncates longer paths. */
const MAX_PATH_BYTES = 103;

/** Maximum attempts to take the lock. A stale socket needs one retry, or more if another process races us for it. */
const ATTEMPTS = 3;

const IS_WINDOWS = process.platform === 'win32';

export type DataLock =
  | { readonly kind: 'locked'; release(): Promise<void> }
  /** A running process holds the lock. */
  | { readonly kind: 'taken' }
  /** The file system doesn't support sockets, or the path is too long. `reason` is the system error code. */
  | { readonly kind: 'impossible'; readonly reason: string };

/**
 * Locks a directory by listening on a socket in it. The OS closes the socket however the process exits, so a stale lock
 * never has to be removed by hand.
 */
export async function lockDirectory(directory: string): Promise<DataLock> {
  const path = IS_WINDOWS ? pipeOf(await realpath(directory)) : join(directory, 'lock');
  if (Buffer.byteLength(path) > MAX_PATH_BYTES) return { kind: 'impossible', reason: 'ENAMETOOLONG' };
  // Wine allows several processes to listen on the same pipe.
  if (IS_WINDOWS && (await isAnswered(path))) return { kind: 'taken' };
  for (let attempt = 0; attempt < ATTEMPTS; attempt++) {
    const server = await listen(path);
    if (typeof server !== 'string') return { kind: 'locked', release: () => close(server) };
    if (server !== 'EADDRINUSE') return { kind: 'impossible', reason: server };
    if (await isAnswered(path)) return { kind: 'taken' };
    await unlink(path).catch(() => undefined);
  }
  return { kind: 'taken' };
}

/** Windows uses named pipes instead of socket files. A pipe has no directory, so its name is derived from the path. */
function pipeOf(directory: string): string {
  return `\\\\.\\pipe\\repram-${createHash('sha256').update(directory.toLowerCase()).digest('hex')}`;
}

/** Returns the system error code on failure. */
async function listen(path: string): Promise<Server | string> {
  const server = createServer((socket) => socket.destroy()).unref();
  try {
    server.listen(path);
    await once(server, 'listening');
    server.on('error', () => undefined);
    if (!IS_WINDOWS) await chmod(path, 0o600);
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

/** Closing the server also removes the socket file. */
async function close(server: Server): Promise<void> {
  if (!server.listening) return;
  server.close();
  await once(server, 'close');
}
