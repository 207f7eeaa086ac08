import { mkdir, open, unlink } from 'node:fs/promises';
import { homedir } from 'node:os';
import { dirname, join } from 'node:path';
import writeFileAtomic from 'write-file-atomic';
import { CACHE_FILE } from '../../omega/cache.js';
import type { FileRead, Files, FileWrite } from '../../omega/ports.js';
import type { NodeConfig } from '../config/node-config.js';
import { platformCode } from '../runtime/platform-code.js';
import { decodeText } from '../text.js';

/**
 * Creates a directory and any missing parents, readable only by the owner. Node's recursive `mkdir` is avoided because
 * it hangs if creating a parent fails with ENOENT, as it does in /proc.
 */
export async function makeDirectory(path: string): Promise<void> {
  const isMade = await tryMake(path);
  if (isMade) return;
  const above = dirname(path);
  if (above !== path) await makeDirectory(above);
  if (!(await tryMake(path))) throw Object.assign(new Error(`cannot create ${path}`), { code: 'ENOENT' });
}

/** Returns true if the directory was created or already exists, and false if its parent is missing. */
async function tryMake(path: string): Promise<boolean> {
  try {
    await mkdir(path, { mode: 0o700 });
    return true;
  } catch (error) {
    const code = platformCode(error);
    if (code === 'EEXIST') return true;
    if (code === 'ENOENT') return false;
    throw error;
  }
}

/** A file that must not exist yet. */
export interface NewFile {
  readonly path: string;
  readonly text: string;
  readonly mode: number;
}

/** Writes all files or none, because a truncated file could be mistaken for a key. Never overwrites. */
export async function writeNew(files: readonly NewFile[]): Promise<void> {
  const written: string[] = [];
  try {
    for (const { path, text, mode } of files) {
      const file = await open(path, 'wx', mode);
      written.push(path);
      try {
        await file.writeFile(text);
        // Some file systems report a full disk only on sync.
        await file.sync();
      } finally {
        await file.close();
      }
    }
  } catch (error) {
    await Promise.all(written.map((path) => unlink(path).catch(() => undefined)));
    throw error;
  }
}

const SYSTEM_CACHE_DIR = '/var/cache/repram';

/**
 * Returns '' if the user has no home directory. A container may run with a user id that is not in the password file.
 */
function homeOfUser(): string {
  try {
    return homedir();
  } catch {
    return '';
  }
}

/**
 * Returns the cache files in the order to try them: `cacheDir` if it is set, otherwise the home directory and then the
 * system-wide directory.
 */
export function cachePaths({ cacheDir }: Pick<NodeConfig, 'cacheDir'>, home: string = homeOfUser()): readonly string[] {
  const atHome = home === '' ? [] : [join(home, '.repram', 'cache')];
  const directories = cacheDir === undefined ? [...atHome, SYSTEM_CACHE_DIR] : [cacheDir];
  return directories.map((directory) => join(directory, CACHE_FILE));
}

/** The real file system. */
export const systemFiles: Files = {
  async read(path: string, maxBytes: number): Promise<FileRead> {
    try {
      const file = await open(path, 'r');
      try {
        const bytes = await readStart(file, maxBytes);
        return bytes === undefined ? { kind: 'failed', reason: 'EFBIG' } : textOf(bytes, path);
      } finally {
        await file.close();
      }
    } catch (error) {
      return { kind: 'failed', reason: platformCode(error) };
    }
  },

  async writeAtomic(path: string, text: string): Promise<FileWrite> {
    try {
      await makeDirectory(dirname(path));
      await writeFileAtomic(path, text, { mode: 0o600 });
      return { kind: 'written' };
    } catch (error) {
      return { kind: 'failed', reason: platformCode(error) };
    }
  },
};

/**
 * Reads the whole file, or returns `undefined` if it exceeds `maxBytes`. Doesn't rely on the reported size, which is
 * wrong for growing and special files.
 */
async function readStart(
  file: Pick<Awaited<ReturnType<typeof open>>, 'read'>,
  maxBytes: number,
): Promise<Uint8Array | undefined> {
  const buffer = Buffer.alloc(maxBytes + 1);
  let length = 0;
  while (length < buffer.length) {
    const { bytesRead } = await file.read(buffer, length, buffer.length - length, null);
    if (bytesRead === 0) return buffer.subarray(0, length);
    length += bytesRead;
  }
  return undefined;
}

function textOf(bytes: Uint8Array, path: string): FileRead {
  const text = decodeText(bytes, path);
  return text.ok ? { kind: 'read', text: text.value } : { kind: 'failed', reason: text.detail ?? 'not a text file' };
}
