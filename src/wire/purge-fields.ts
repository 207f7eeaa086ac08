import { MAX_TIMESTAMP_MS } from '../basics/limits.js';
import { isCount } from './fields.js';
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
