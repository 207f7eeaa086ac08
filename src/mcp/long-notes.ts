import type { Entry } from '../client/types.js';
import { PART_BYTES } from './parts.js';
import type { ToolContext } from './tool.js';

/** Each note may take 10 MiB. */
const MAX_NOTES = 4;
/** An agent may think for minutes between two parts. */
const KEEP_S = 300;

/** The notes that agents are reading in parts, oldest first, with their timers. Each client has its own copy. */
const downloads = new Map<Entry, { readonly notes: object; readonly timer: NodeJS.Timeout }>();

function forget(entry: Entry): void {
  clearTimeout(downloads.get(entry)?.timer);
  downloads.delete(entry);
}

/** Nodes send only whole values. So a later part reuses the download, if the note still has that version. */
export async function readNote(key: string, offset: number, context: ToolContext): Promise<Entry | undefined> {
  const { notes, copy = notes, signal } = context;
  const [earlier] = [...downloads].find(([entry, of]) => entry.key === key && of.notes === notes) ?? [];
  if (earlier !== undefined) {
    const info = offset > 0 ? await copy.getInfo(key, { signal }) : undefined;
    const isSame = info?.version === earlier.version;
    if (!isSame || offset + PART_BYTES >= earlier.size) forget(earlier);
    if (isSame) return Object.assign(earlier, { expiresIn: info.expiresIn });
  }
  const entry = await copy.getEntry(key, { signal });
  // An upstream node's version is the time of the write, which two writes may share.
  if (entry === undefined || !(entry.size > PART_BYTES && entry.version.endsWith('"'))) return entry;
  const timer = setTimeout(forget, 1000 * Math.min(entry.expiresIn, KEEP_S), entry).unref();
  const [oldest = entry] = downloads.set(entry, { notes, timer }).keys();
  if (downloads.size > MAX_NOTES) forget(oldest);
  return entry;
}
