// A stray is a segment outside the log that may hold tasks which the log lacks. Say the voters restart while C is away:
//
// 1. They know no head, so the next add starts a new log.
// 2. C returns with the old segments, and repair spreads them. Nobody drops them, because the voters have reported a loss.
// 3. The coordinator writes their rows into the new log, unless that has a later row for the same id.
//
// Two eras that meet are joined in the same way, and so are the pieces of a log that has lost a segment.

import type { Entry } from '../../basics/entry.js';
import { type JobOutcome, OK } from '../calls.js';
import type { JobParts } from '../cluster-for-jobs.js';
import { goneMsOf, isReceipt, type Standing } from '../tasks/receipts.js';
import type { Draft } from './draft.js';
import type { LogWriter } from './log-writer.js';
import type { QueueLog } from './queue-log.js';
import { deleteKeys, writeRows } from './row-transfer.js';
import { AS_BEFORE, bytesAt, decodeSegment, type Row, type Span } from './segment-codec.js';

/** The times of two logs count as the same unless they are further apart. */
const SAME_TIME_MS = 2000;
/** The segments that are decoded before yielding. */
const SLICE = 16;

/** `from` is the position of the first stray that has the id. */
type LostRow = Row<Uint8Array> & { readonly from: number };
/** In the order of `from`. */
type Rows = Map<string, LostRow>;

/** Starts a new log in place of one that has lost a segment. What is left of it becomes strays. */
export function restartLog(writer: LogWriter, { queue }: QueueLog, head: string): Promise<JobOutcome> {
  const run = (draft: Draft): JobOutcome => {
    // Another node may have moved the head first.
    if (draft.ledger.size > 0) return OK;
    draft.isImporting = true;
    draft.commit('upkeep');
    return OK;
  };
  return writer.submit(queue, { bytes: 0, isChore: true, replaces: head, run });
}

/** Returns whether the log now has the tasks of all its strays. Never rejects. */
export async function importStrays(parts: JobParts, writer: LogWriter, log: QueueLog): Promise<boolean> {
  const names = log.strays();
  const rows = await lostRows(parts, log, names);
  const finish = (draft: Draft): void => {
    if (draft.isImporting) draft.commit('upkeep');
    draft.isImporting = false;
  };
  const keys = names.map((name) => log.headKey + name);
  let deleted = 0;
  // Two copies of a long queue may not fit, so a stray goes as soon as the log has its rows.
  const after = async (written: readonly LostRow[]): Promise<void> => {
    if (parts.store.hasRoomBeside(0, 'cache')) return;
    const from = written.at(-1)?.from ?? deleted;
    await deleteKeys(parts, keys.slice(deleted, from));
    deleted = from;
  };
  if (!(await writeRows(writer, log.queue, rows.values(), { write: writeIfLater, finish, after }))) return false;
  for (const name of names) log.loose.dismiss(name, 'later');
  void deleteKeys(parts, keys.slice(deleted));
  return true;
}

/** Returns the last row of each id in the strays, unless a segment of the log has a later one. */
async function lostRows({ clock, store }: JobParts, log: QueueLog, strays: readonly string[]): Promise<Rows> {
  const rows: Rows = new Map();
  // Read first, because the log may drop segments meanwhile.
  const read = (name: string): readonly Entry[] => [store.get(log.headKey + name) ?? []].flat();
  const own = strays.length > 0 ? [...log.segments()].flatMap(({ name }) => read(name)) : [];
  for (const [at, [entry]] of strays.map(read).entries()) {
    if (at % SLICE === 0) await clock.sleep(0);
    if (entry !== undefined) addRows(rows, entry, at, log.nowMs - clock.nowMs());
  }
  for (const [at, { bytes }] of own.entries()) {
    if (at % SLICE === 0) await clock.sleep(0);
    dropReplacedRows(rows, bytes);
  }
  return rows;
}

function dropReplacedRows(rows: Rows, segment: Uint8Array): void {
  for (const { id, changedMs } of decodeSegment(segment)?.rows ?? [])
    if (changedMs >= (rows.get(id)?.changedMs ?? 0)) rows.delete(id);
}

/** @param leadMs the log's time minus the local time */
function addRows(rows: Rows, { bytes, createdMs }: Entry, position: number, leadMs: number): void {
  const decoded = decodeSegment(bytes);
  if (decoded === undefined) return;
  const apartMs = Math.round(createdMs + leadMs - decoded.header.timeMs);
  const shiftMs = Math.abs(apartMs) > SAME_TIME_MS ? apartMs : 0;
  const bytesOf = (span: Row<Span>['data'], former: Row<Uint8Array>['data']): Row<Uint8Array>['data'] =>
    span === AS_BEFORE ? former : span && bytesAt(bytes, decoded.tailBytes, span);
  for (const { id, changedMs, standing, data, message } of decoded.rows) {
    const former = rows.get(id);
    if (former !== undefined && former.changedMs > changedMs + shiftMs) continue;
    rows.set(id, {
      id,
      from: former?.from ?? position,
      changedMs: Math.max(0, changedMs + shiftMs),
      standing: shifted(standing, shiftMs),
      data: bytesOf(data, isSameTask(former?.standing, standing) ? former?.data : AS_BEFORE),
      message: bytesOf(message, former ? former.message : AS_BEFORE),
    });
  }
}

function shifted(standing: Standing, byMs: number): Standing {
  const move = (ms: number): number => ms && Math.max(1, ms + byMs);
  if (isReceipt(standing))
    return { ...standing, endedMs: move(standing.endedMs), keptUntilMs: move(standing.keptUntilMs) };
  const { addedMs, expiresAtMs, dueMs, limitMs } = standing;
  return {
    ...standing,
    addedMs: move(addedMs),
    expiresAtMs: move(expiresAtMs),
    dueMs: move(dueMs),
    limitMs: move(limitMs),
  };
}

function isSameTask(a: Standing | undefined, b: Standing): boolean {
  return a !== undefined && !isReceipt(a) && !isReceipt(b) && a.requestId === b.requestId;
}

function writeIfLater(draft: Draft, row: Row<Uint8Array>): void {
  const own = draft.ledger.get(row.id);
  const isLater = own === undefined ? goneMsOf(row.standing) > draft.nowMs : row.changedMs > own.changedMs;
  // The task's payload was in a segment that is lost.
  const lacksData = row.data === AS_BEFORE && !isSameTask(own?.standing, row.standing);
  if (isLater && !lacksData) draft.write(row, 'upkeep');
}
