/** The part of `node:fs` that we need. It is passed in, because the client also runs in browsers. */
export interface SyncFiles {
  openSync(path: string, flags: 'r'): number;
  readSync(file: number, into: Uint8Array): number;
  closeSync(file: number): void;
}

/** Far more than any configuration, secret or list of certificates needs. */
const MAX_BYTES = 4 * 1024 * 1024;

/** Reads a file to its end. Pipes and devices don't report their size, so this counts the bytes. */
export function readSmallFile(files: SyncFiles, path: string): Uint8Array {
  const bytes = new Uint8Array(MAX_BYTES + 1);
  const file = files.openSync(path, 'r');
  try {
    for (let length = 0; length <= MAX_BYTES; ) {
      const count = files.readSync(file, bytes.subarray(length));
      if (count === 0) return bytes.slice(0, length);
      length += count;
    }
  } finally {
    files.closeSync(file);
  }
  throw new RangeError('the file is larger than 4 MiB');
}
