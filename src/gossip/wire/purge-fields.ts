import { MAX_TIMESTAMP_MS } from '../basics/limits.js';
import { ANY_NAME, type Marks } from '../basics/marks.js';
import { MAX_ORIGINS, MAX_PURGERS, type PurgeRecord } from '../basics/purges.js';
import { isName } from '../basics/text.js';
import type { CborFields } from './cbor.js';
import { type FieldReader, isCount } from './fields.js';
import { listOf, readMap } from './replica-fields.js';

type Mark = readonly [name: string, ms: number];

const LIMITS = { checked: MAX_PURGERS, done: MAX_PURGERS, doubted: MAX_ORIGINS, replaced: MAX_ORIGINS } as const;

export function marksRows(marks: Marks | undefined): readonly Mark[] | undefined {
  return marks && [...marks];
}

/** Returns an object with the field, or an empty one if the field is absent. */
export function readMarks<Name extends keyof typeof LIMITS>(fields: FieldReader, name: Name): { [_ in Name]?: Marks } {
  const read: { [_ in Name]?: Marks } = {};
  const rows = fields.parsed(name, listOf(LIMITS[name], readMark));
  if (rows !== undefined) read[name] = new Map(rows);
  return read;
}

function readMark(value: unknown): Mark | undefined {
  const [name, ms] = Array.isArray(value) && value.length === 2 ? value : [];
  return (name === ANY_NAME || isName(name)) && isCount(ms, MAX_TIMESTAMP_MS) ? [name, ms] : undefined;
}

export function recordFields(record: PurgeRecord | undefined): CborFields | undefined {
  return record && { done: marksRows(record.done), doubted: marksRows(record.doubted) };
}

export function readRecord(value: unknown): PurgeRecord | undefined {
  return readMap(value, (fields) => {
    const [{ done }, { doubted }] = [readMarks(fields, 'done'), readMarks(fields, 'doubted')];
    return done && doubted && { done, doubted };
  });
}
