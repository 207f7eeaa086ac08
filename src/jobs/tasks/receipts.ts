// A task that is done or cancelled leaves a receipt with the outcome. It lists the last calls that added or cancelled a
// task with that id, so that a late copy of such a call does nothing. The next task carries the list on.

import { REMEMBERED_MS } from '../../consensus/memory/retention.js';
import { endOf, keptMsOf, OUTCOME_S, type Task } from './task.js';

export const MAX_MARKS = 16;
/** Without a result, a receipt only has to outlast a client's retries. */
const MAX_ASKED_MS = 300_000;
/** In halves of 32 bits, because `bigint` is several times slower. */
const FNV = { basisHigh: 0xcbf29ce4, basisLow: 0x84222325, primeHigh: 0x100, primeLow: 0x1b3 };

export interface Receipt {
  readonly state: 'done' | 'cancelled';
  readonly attempts: number;
  /** The first mark is that of the task's `add`. Empty if that is the only one, and the id was generated. */
  readonly marks: readonly string[];
  readonly resultSeconds: number;
  readonly endedMs: number;
  readonly keptUntilMs: number;
  readonly fence: number;
}

/** What a queue knows about an id. */
export type Standing = Task | Receipt;

export function isReceipt(standing: Standing): standing is Receipt {
  return 'state' in standing;
}

/** Returns the 11 characters that stand for a request id: its 64-bit FNV-1a hash. This is part of the protocol. */
export function markOf(requestId: string): string {
  let { basisHigh: high, basisLow: low } = FNV;
  for (const byte of Buffer.from(requestId)) {
    const mixed = (low ^ byte) >>> 0;
    const product = mixed * FNV.primeLow;
    high = (high * FNV.primeLow + mixed * FNV.primeHigh + Math.floor(product / 2 ** 32)) >>> 0;
    low = product >>> 0;
  }
  const hash = Buffer.allocUnsafe(8);
  hash.writeUInt32BE(high, 0);
  hash.writeUInt32BE(low, 4);
  return hash.toString('base64url');
}

/** Marks a lease that a `requeue` has ended. */
export function requeuedMark(attemptId: string): string {
  return `!${attemptId}`;
}

/** Returns the marks that a task or a receipt remembers. The first is that of the last `add`. */
export function marksOf(id: string, standing: Standing): readonly string[] {
  if (!isReceipt(standing)) return [markOf(standing.requestId), ...standing.marks].slice(0, MAX_MARKS);
  return standing.marks.length > 0 ? standing.marks : [markOf(id)];
}

/** @param mark of a request id or a lease id */
export function remembers(id: string, standing: Standing | undefined, mark: string): boolean {
  return standing !== undefined && marksOf(id, standing).includes(mark);
}

/** Returns when the queue may forget the id. A client may repeat an `add` for a minute, and must then find its task. */
export function goneMsOf(standing: Standing): number {
  if (isReceipt(standing)) return standing.keptUntilMs;
  return Math.max(endOf(standing) + keptMsOf(standing), standing.addedMs + OUTCOME_S * 1000);
}

/** @param ids of the cancellation and of the lease that it ends */
export function receiptOf(
  id: string,
  task: Task,
  nowMs: number,
  state: Receipt['state'],
  ids: readonly string[],
): Receipt {
  const { attempts, resultSeconds, requestId, addedMs, fence } = task;
  const isPlain = id === requestId && ids.length === 0 && task.marks.length === 0;
  const marks = isPlain
    ? task.marks
    : marksOf(id, task)
        .toSpliced(1, 0, ...ids.map(markOf))
        .slice(0, MAX_MARKS);
  // A repeated `add` or a worker may still ask about the task.
  const endsLease = state === 'cancelled' && task.leaseId !== '';
  const mayBeAsked = id !== requestId || endsLease || task.marks.length > 0;
  const askedMs = mayBeAsked ? Math.min(Math.max(endOf(task) - nowMs, REMEMBERED_MS), MAX_ASKED_MS) : 0;
  const keptUntilMs = Math.max(
    nowMs + Math.max(keptMsOf(task), askedMs),
    addedMs + OUTCOME_S * 1000,
    endsLease ? task.dueMs : 0,
  );
  return { state, attempts, marks, resultSeconds, endedMs: nowMs, keptUntilMs, fence };
}
