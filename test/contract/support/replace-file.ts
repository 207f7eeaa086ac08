import { renameSync, writeFileSync } from 'node:fs';

/** Changes a file in one step, so that a node that polls it never reads it half written. */
export function replaceFile(path: string, text: string): void {
  writeFileSync(`${path}.new`, text);
  renameSync(`${path}.new`, path);
}
