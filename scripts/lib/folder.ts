import { mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';

/** Runs `use` with a temporary folder, and removes the folder afterwards. */
export async function withFolder<T>(use: (folder: string) => Promise<T>, parent: string = tmpdir()): Promise<T> {
  const folder = mkdtempSync(join(parent, 'repram-tool-'));
  // Retry, because servers may write to the folder until they exit.
  const remove = (): void => rmSync(folder, { recursive: true, force: true, maxRetries: 5 });
  // On a signal, the process exits without running the `finally` block.
  process.once('exit', remove);
  try {
    return await use(folder);
  } finally {
    process.removeListener('exit', remove);
    remove();
  }
}
