import { MAX_TIMESTAMP_MS } from '../basics/limits.js';
import type { CborFields } from './cbor.js';
import { type FieldReader, isCount } from './fields.js';
import type { PurgeStamp } from './purge-stamp.js';
import { eraRow, readEra } from './voter-list-codec.js';

export function stampRow({ era, ms, valuesMs, checkedMs }: PurgeStamp): readonly unknown[] {
  return era ? [ms, valuesMs, checkedMs, eraRow(era.era), era.number] : [ms, valuesMs, checkedMs];
}

export function readStamp(row: unknown): PurgeStamp | undefined {
  const [ms, valuesMs, checkedMs, eraOf, number] = Array.isArray(row) ? row : [];
  if (!isCount(ms, MAX_TIMESTAMP_MS) || !isCount(valuesMs, ms) || !isCount(checkedMs, MAX_TIMESTAMP_MS))
    return undefined;
  if (eraOf === undefined) return { era: undefined, ms, valuesMs, checkedMs };
  const era = readEra(eraOf);
  return era && isCount(number, Number.MAX_SAFE_INTEGER)
    ? { era: { era, number }, ms, valuesMs, checkedMs }
    : undefined;
}

/** Release 0.8.0 dates a purge by its start, which is at least this long after the deletions that it forgets. */
const START_MS = 10_000;

/** Release 0.8.0 has a time for each process that has led a purge. The empty name stands for all of them. */
function marksOf(ms: number): readonly unknown[] {
  return [['', ms]];
}

/**
 * Translates a stamp for 0.8.0. Only a digest has `purged`, which makes an attached node drop the old copies that its
 * parent lacks.
 */
export function marksFields({ valuesMs, checkedMs }: PurgeStamp, isDigest: boolean): CborFields {
  const purged = { done: marksOf(valuesMs + START_MS), doubted: [0, marksOf(valuesMs)] };
  return {
    checked: checkedMs > 0 ? marksOf(checkedMs + START_MS) : undefined,
    purged: isDigest && valuesMs > 0 ? [purged] : undefined,
  };
}

/** Reads the stamp of a request or reply, also from 0.8.0. */
export function stampIn(fields: FieldReader): PurgeStamp | undefined {
  return fields.parsed('purges', readStamp) ?? fields.parsed('checked', readMarks);
}

function readMarks(rows: unknown): PurgeStamp | undefined {
  if (!Array.isArray(rows)) return undefined;
  let ms = 0;
  for (const row of rows) {
    const startMs: unknown = Array.isArray(row) ? row[1] : undefined;
    if (!isCount(startMs, MAX_TIMESTAMP_MS)) return undefined;
    ms = Math.max(ms, startMs - START_MS);
  }
  return { era: undefined, ms, valuesMs: ms, checkedMs: ms };
}
