import { constants, open, stat, unlink } from 'node:fs/promises';
import { join } from 'node:path';
import { unwritable } from '../../omega/ports.js';
import { replaceFile, syncDirectory } from '../runtime/file-writes.js';
import { platformCode } from '../runtime/platform-code.js';
import { quoted } from '../text.js';

/** Names the directory in messages. */
export function nameOf(directory: string): string {
  return `--data-dir ${quoted(directory)}`;
}

/**
 * Changes the files in the data directory of a running node, in the order of the calls. A change resolves once it is on
 * disk, or with an error message if it failed. No method rejects.
 */
export class DataFiles {
  readonly #directory: string;
  readonly #device: number;
  /** The end of the queue. Its callers wait for their changes, so it holds only a few. */
  #last: Promise<unknown> = Promise.resolve();
  #isClosed = false;

  /** @param device the id of the file system that held the directory at startup */
  constructor(directory: string, device: number) {
    this.#directory = directory;
    this.#device = device;
  }

  write(name: string, text: string): Promise<string | undefined> {
    return this.#queue(() => replaceFile(join(this.#directory, name), text));
  }

  /** Adds to the end of a file, which must exist. A failure may leave a part of the text there. */
  append(name: string, text: string): Promise<string | undefined> {
    return this.#queue(async () => {
      const file = await open(join(this.#directory, name), constants.O_WRONLY | constants.O_APPEND);
      await file
        .appendFile(text)
        .then(() => file.datasync())
        .finally(() => file.close());
    });
  }

  delete(name: string): Promise<string | undefined> {
    return this.#queue(async () => {
      await unlink(join(this.#directory, name)).catch((error: unknown) => {
        if (platformCode(error) !== 'ENOENT') throw error;
      });
      await syncDirectory(this.#directory);
    });
  }

  /** Waits for the queued changes, and fails all later ones. Another process may use the directory afterwards. */
  async close(): Promise<void> {
    this.#isClosed = true;
    await this.#last;
  }

  #queue(change: () => Promise<void>): Promise<string | undefined> {
    if (this.#isClosed) return Promise.resolve(`cannot write to ${nameOf(this.#directory)}: the node has stopped`);
    const done = this.#last.then(() => this.#apply(change));
    this.#last = done;
    return done;
  }

  /** Never recreates the directory or writes to the mount point of a lost disk: the next start might not look there. */
  async #apply(change: () => Promise<void>): Promise<string | undefined> {
    const name = nameOf(this.#directory);
    try {
      const { dev } = await stat(this.#directory);
      if (dev !== this.#device) return `cannot write to ${name}: its disk was unmounted or replaced; restart the node`;
      await change();
      return undefined;
    } catch (error) {
      const code = platformCode(error);
      return unwritable(name, code, code === 'ENOENT' ? 'the directory no longer exists' : undefined);
    }
  }
}
