import { readableBytes } from '../client/entry.js';
import type { Entry, KeyInfo } from '../client/index.js';
import { fitting, partOf } from './parts.js';
import type { Reader } from './tool.js';

/** Maximum number of values per result. */
export const MAX_VALUES = 100;

/** Larger values are left out, so that a result has room for several. */
export const MAX_SHOWN_BYTES = 4096;

/** A node sends values up to this size together. Each larger value is a download of its own, of up to 10 MiB. */
const LARGE_BYTES = 32 * 1024;

/** A node may have to fetch each value to tell its size. */
const SIZES_AT_A_TIME = 8;

type Item = Entry | KeyInfo | undefined;

interface Reading {
  readonly key: string;
  readonly exists?: false;
  readonly [field: string]: unknown;
}

/** Reads keys in order until the result is full. The first key always fits. */
export async function readMany(notes: Reader, keys: readonly string[], signal: AbortSignal): Promise<Reading[]> {
  return (await fitting(itemsOf(notes, keys, signal), (item, at) => readingOf(keys[at] as string, item))).shown;
}

/** Yields one item for each key. From the first large value on, it checks the sizes and downloads only small values. */
async function* itemsOf(notes: Reader, keys: readonly string[], signal: AbortSignal): AsyncGenerator<Item> {
  const isLarge = (item: Item): boolean => item !== undefined && item.size > LARGE_BYTES;
  const left = [...keys];
  for await (const entry of notes.readEach(keys, { signal })) {
    if (isLarge(entry)) break;
    left.shift();
    yield entry;
  }
  while (left.length > 0) {
    const batch = left.splice(0, SIZES_AT_A_TIME);
    const infos = await Promise.all(batch.map((key) => notes.getInfo(key, { signal })));
    const small = batch.filter((_, at) => !isLarge(infos[at]));
    const entries = notes.readEach(small, { signal })[Symbol.asyncIterator]();
    for (const info of infos) yield isLarge(info) ? info : (await entries.next()).value;
  }
}

function readingOf(key: string, item: Item): Reading {
  if (item === undefined) return { key, exists: false };
  const data = 'bytes' in item ? shownData(item) : tooLarge(item.size);
  return { key, ...data, remaining_ttl_seconds: item.expiresIn, version: item.version };
}

function tooLarge(size: number): object {
  return { data_omitted: 'too_large', size };
}

/** The fields for a value or a task in a list of several. */
export function shownData(content: Pick<Entry, 'bytes'>): object {
  const bytes = readableBytes(content);
  if (bytes === undefined) return { data_omitted: 'cannot_decrypt' };
  return bytes.length > MAX_SHOWN_BYTES ? tooLarge(bytes.length) : partOf(bytes, 0);
}
