import { randomUUID } from 'node:crypto';
import { createReadStream } from 'node:fs';
import { dirname, join } from 'node:path';
import type { NodeConfig } from '../../config/node-config.js';
import { CACHE_FILE } from '../../omega/cache.js';
import type { FileRead, Files, FileWrite } from '../../omega/ports.js';
import { makeDirectory, replaceFile } from '../../runtime/file-writes.js';
import { homeOfUser } from '../../runtime/home.js';
import { platformCode } from '../../runtime/platform-code.js';
import { decodeText, refuse } from '../../runtime/text.js';

const SYSTEM_CACHE_DIR = '/var/cache/repram';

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
      // Reads one byte more than allowed. The reported size would be wrong for growing and special files.
      const bytes = Buffer.concat(await createReadStream(path, { end: maxBytes }).toArray());
      const text = bytes.length > maxBytes ? refuse<string>('EFBIG') : decodeText(bytes);
      return text.ok
        ? { kind: 'read', text: text.value }
        : { kind: 'failed', reason: text.detail ?? 'not a text file' };
    } catch (error) {
      return { kind: 'failed', reason: platformCode(error) };
    }
  },

  async writeAtomic(path: string, text: string): Promise<FileWrite> {
    try {
      await makeDirectory(dirname(path));
      // Nodes share this directory, and may have the same pid: in one program, or in separate containers.
      await replaceFile(path, text, randomUUID());
      return { kind: 'written' };
    } catch (error) {
      return { kind: 'failed', reason: platformCode(error) };
    }
  },
};
