import type { Entry } from '../gossip/basics/entry.js';
import type { NewValue } from '../gossip/wire/conditional-change.js';
import { decodeTask, headOf, type Task, ttlOf } from './task.js';

// A finished task with its own id leaves a receipt instead of a deletion. The receipt lists the calls that added the
// last tasks with that id, so that a late copy of such a call adds nothing. The next task carries the list on.

/** Keeps a receipt smaller than any task, so that a full node can store it. */
const MAX_ADDS = 16;
/** A receipt costs a voter four times as much as a deletion, and only has to outlast a client's repeats. */
const MAX_TTL_S = 300;
const FNV = { offsetBasis: 0xcbf29ce484222325n, prime: 0x100000001b3n } as const;
/** A later release may append fields, and data after the line. */
const HEAD = /^done1 ([\w,-]+)(?: |$)/;

/** Returns the 11 characters that stand for a request id: its 64-bit FNV-1a hash. This is part of the protocol. */
export function markOf(requestId: string): string {
  let hash: bigint = FNV.offsetBasis;
  for (const byte of Buffer.from(requestId)) hash = BigInt.asUintN(64, (hash ^ BigInt(byte)) * FNV.prime);
  return Buffer.from(hash.toString(16).padStart(16, '0'), 'hex').toString('base64url');
}

function addsOf({ requestId, earlierAdds }: Task): readonly string[] {
  return [markOf(requestId), ...earlierAdds].slice(0, MAX_ADDS);
}

/** Returns the marks of the calls that a task or a receipt remembers, newest first. */
export function addsIn(entry: Entry | undefined): readonly string[] {
  if (entry === undefined) return [];
  const task = decodeTask(entry);
  return task ? addsOf(task) : (HEAD.exec(headOf(entry))?.[1]?.split(',', MAX_ADDS) ?? []);
}

export function receiptOf(task: Task, nowMs: number): NewValue {
  const ttlSeconds = Math.min(ttlOf(task, nowMs), MAX_TTL_S);
  return { bytes: Buffer.from(`done1 ${addsOf(task).join()}\n`), ttlSeconds, holdSeconds: 0 };
}
