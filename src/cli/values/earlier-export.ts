// Keeps a scheduled export from replacing the only copy of values that the cluster has lost.
import { randomBytes } from 'node:crypto';
import { createReadStream } from 'node:fs';
import { readdir, rename, stat, unlink } from 'node:fs/promises';
import { basename, dirname, join } from 'node:path';
import { RepramError } from '../../basics/error.js';
import { quoted, reasonOf } from '../../runtime/text.js';
import { type ExportHeader, readExport } from './export-format.js';
import type { ExportSource } from './export-source.js';

const MAX_KEPT_FILES = 5;

/** The lines after a damaged line can be rescued, but we don't know when they expire. */
const DAMAGED_KEPT_MS = 7 * 24 * 60 * 60 * 1000;

/** Follows the export's name. It has the time when the last value expires, so cleaning up reads no file. */
const KEPT_SUFFIX = /^\.until-(\d{8}T\d{6}Z)\.[\da-f]{8}\.kept$/;

/** A message must show a whole path, so that the user can copy it. */
const MAX_PATH_CHARS = 4096;

/** The file that an export is about to replace. */
export class EarlierExport {
  /** False if the file is blank, or an export of no values. */
  readonly hasContent: boolean;
  readonly #path: string;
  /** Absent if the file isn't an export. */
  readonly #header: ExportHeader | undefined;
  /** Values in the new export that were written before this file. */
  #survivors = 0;
  readonly #openedMs = Date.now();

  private constructor(path: string, header: ExportHeader | undefined, hasContent: boolean) {
    this.#path = path;
    this.#header = header;
    this.hasContent = hasContent;
  }

  /** Reads only the start of the file. */
  static async open(path: string, size: number): Promise<EarlierExport> {
    let header: ExportHeader | undefined;
    const values = readExport(createReadStream(path), path, (found) => {
      header = found;
    });
    const first = await values.next().catch(ignoreDamage);
    await values.return(undefined);
    return new EarlierExport(path, header, size > 0 && !first?.done);
  }

  /** Call this for each value of the new export. */
  noteValue(writtenAtMs: number): void {
    if (writtenAtMs < (this.#header?.exportedAtMs ?? 0)) this.#survivors++;
  }

  /**
   * Renames the file if it has unexpired values that the cluster may have lost. A node doesn't know whether its cluster
   * started empty. But after a rolling restart, the values from before are still there.
   *
   * @returns a message if the file was renamed
   */
  async keepIfNeeded({ enclave, intactSinceMs }: ExportSource): Promise<string | undefined> {
    if (this.#header === undefined) return undefined;
    const { exportedAtMs, enclave: earlierEnclave = enclave } = this.#header;
    const isOtherEnclave = enclave !== undefined && earlierEnclave !== enclave;
    // After a power cut, the clock may be far behind.
    const isComparable = !isOtherEnclave && exportedAtMs <= Date.now();
    if (isComparable && intactSinceMs !== undefined && intactSinceMs <= exportedAtMs) return undefined;
    const { count, untilMs } = await unexpiredIn(this.#path);
    const wasInterrupted = (intactSinceMs ?? 0) > this.#openedMs;
    const haveMostSurvived = isComparable && !wasInterrupted && this.#survivors > count / 2;
    if (count === 0 || haveMostSurvived) return undefined;
    const kept = `${this.#path}.until-${stampOf(untilMs)}.${randomBytes(4).toString('hex')}.kept`;
    await rename(this.#path, kept);
    const why = isOtherEnclave
      ? 'it is from another enclave'
      : 'the cluster may have lost its values since then, and some have not expired';
    return `warning: kept the earlier export under another name, because ${why}`;
  }
}

async function unexpiredIn(path: string): Promise<{ readonly count: number; readonly untilMs: number }> {
  const nowMs = Date.now();
  let count = 0;
  let untilMs = nowMs;
  try {
    for await (const { expiresAtMs } of readExport(createReadStream(path), path)) {
      if (expiresAtMs > nowMs) count++;
      untilMs = Math.max(untilMs, expiresAtMs);
    }
    return { count, untilMs };
  } catch (error) {
    ignoreDamage(error);
    return { count: Number.POSITIVE_INFINITY, untilMs: Math.max(untilMs, nowMs + DAMAGED_KEPT_MS) };
  }
}

function ignoreDamage(error: unknown): undefined {
  if (!(error instanceof RepramError)) throw error;
}

/** Sorts by time, and has no colons, which Windows forbids in a name. */
function stampOf(ms: number): string {
  return new Date(ms).toISOString().replace(/[-:]|\.\d+/g, '');
}

/**
 * Deletes the kept files of an export that have expired or are too many, and yields a message for every kept file. The
 * smallest files go first, so that repeated crashes of an almost empty cluster can't push out the real backup.
 */
export async function* tidyKeptFiles(path: string): AsyncGenerator<string> {
  const now = stampOf(Date.now());
  let room = MAX_KEPT_FILES;
  try {
    for (const { file, until } of (await keptFilesOf(path)).sort((a, b) => b.size - a.size)) {
      const name = quoted(file, MAX_PATH_CHARS);
      if (until >= now && room-- > 0) {
        yield `an earlier export is kept in ${name}; import it if values are missing, and then delete it`;
        continue;
      }
      await unlink(file);
      yield `deleted ${name}, because ${until < now ? 'its values have expired' : `only the ${MAX_KEPT_FILES} largest earlier exports are kept`}`;
    }
  } catch (error) {
    yield `warning: cannot clean up the .kept files beside the export (${reasonOf(error)})`;
  }
}

async function keptFilesOf(path: string): Promise<{ file: string; until: string; size: number }[]> {
  const directory = dirname(path);
  const base = basename(path);
  const found = [];
  for (const name of await readdir(directory)) {
    const until = name.startsWith(base) && KEPT_SUFFIX.exec(name.slice(base.length))?.[1];
    const file = join(directory, name);
    if (until) found.push({ file, until, size: (await stat(file)).size });
  }
  return found;
}
