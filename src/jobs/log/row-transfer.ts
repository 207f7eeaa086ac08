import { batches } from '../../replication/pages.js';
import { type JobOutcome, OK } from '../calls.js';
import type { JobParts } from '../cluster-for-jobs.js';
import type { Draft } from './draft.js';
import { MAX_ROWS_BYTES } from './log-room.js';
import type { LogWriter } from './log-writer.js';
import type { Row } from './segment-codec.js';

/** About what a row takes besides its id and its bytes. */
const ROW_BYTES = 256;
/** The number of keys that are deleted at a time. */
const DELETIONS = 128;

interface Transfer<Each> {
  /** The size of each segment. The default is the largest. */
  readonly partBytes?: number | undefined;
  write(draft: Draft, row: Each): void;
  /** Runs on the last segment. */
  finish?(draft: Draft): void;
  /** Runs after each segment. */
  after?(rows: readonly Each[]): Promise<unknown>;
}

type Sized = Pick<Row<Uint8Array>, 'id' | 'data' | 'message'>;

/** Writes rows from outside the log into it, in as many segments as they need. Returns false on failure. Never rejects. */
export async function writeRows<Each extends Sized>(
  writer: LogWriter,
  queue: string,
  rows: Iterable<Each>,
  { partBytes = MAX_ROWS_BYTES, write, finish, after }: Transfer<Each>,
): Promise<boolean> {
  const parts = batches(rows, sizeOf, partBytes);
  let next = parts.next();
  do {
    const part = next.value ?? [];
    next = parts.next();
    const isLast = next.done === true;
    const run = (draft: Draft): JobOutcome => {
      for (const row of part) write(draft, row);
      if (isLast) finish?.(draft);
      return OK;
    };
    if ((await writer.submitInSeries(queue, run)) !== OK) return false;
    await after?.(part);
  } while (!next.done);
  return true;
}

function sizeOf({ id, data, message }: Sized): number {
  const lengthOf = (bytes: Sized['data']): number => (typeof bytes === 'object' ? bytes.byteLength : 0);
  return ROW_BYTES + Buffer.byteLength(id) + lengthOf(data) + lengthOf(message);
}

/** Deletes keys whose content the log has taken over, so that no node brings them back. Stops at the first failure. */
export async function deleteKeys({ clock, cluster }: JobParts, keys: Iterable<string>): Promise<void> {
  const remove = { plan: () => 'nothing' as const, isUnfenced: true };
  for (const part of batches(keys, () => 1, DELETIONS)) {
    const outcomes = await Promise.all(part.map((key) => cluster.conditional.update(key, remove)));
    if (outcomes.some(({ kind }) => kind !== 'changed' && kind !== 'kept')) return;
    // A lone node decides without any I/O, so let calls run.
    await clock.sleep(0);
  }
}
