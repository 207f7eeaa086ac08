import { RESERVED_PREFIX } from '../../basics/reserved-keys.js';
import type { Version } from '../../basics/version.js';
import { isQueueName } from '../calls.js';
import { markOf } from '../tasks/receipts.js';

/** No queue's name contains it. */
const SEPARATOR = '#';
const MS_DIGITS = 9;
const LOGICAL_DIGITS = 7;

export function headKeyOf(queue: string): string {
  return RESERVED_PREFIX + queue + SEPARATOR;
}

/** The last name, in its parts. Successive calls usually differ only in the counter, or not at all. */
const last = { ms: -1, time: '', origin: '', mark: markOf('') };

/** A segment is named after the version that it had as the head. Names sort like those versions. */
export function segmentNameOf({ ms, logical, origin }: Version): string {
  if (ms !== last.ms) Object.assign(last, { ms, time: ms.toString(36).padStart(MS_DIGITS, '0') });
  if (origin !== last.origin) Object.assign(last, { origin, mark: markOf(origin) });
  return last.time + logical.toString(36).padStart(LOGICAL_DIGITS, '0') + last.mark;
}

/** Returns the cluster time at which the segment was proposed. */
export function timeOfSegment(name: string): number {
  return Number.parseInt(name.slice(0, MS_DIGITS), 36);
}

/** Splits a reserved key. The head has an empty `name`. Returns `undefined` if the key isn't part of a log. */
export function splitLogKey(key: string): { readonly queue: string; readonly name: string } | undefined {
  const at = key.indexOf(SEPARATOR);
  const queue = at < 0 ? '' : key.slice(RESERVED_PREFIX.length, at);
  return isQueueName(queue) ? { queue, name: key.slice(at + 1) } : undefined;
}
