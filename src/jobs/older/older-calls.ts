// Only for 0.10.0: translates the calls and outcomes that such a node exchanges with this one.

import { type Entry, NO_BYTES } from '../../basics/entry.js';
import type { JsonObject } from '../../wire/fields.js';
import { type CallList, type JobCall, type JobOutcome, type OutcomeOf, UNKNOWN, UNMET } from '../calls.js';
import { isReceipt, markOf } from '../tasks/receipts.js';
import { keyOfTask, rowOf, splitOlderKey } from './older-format.js';

/** That release has no lists. It keeps the order of tasks with the same delay if each links to the one before it. */
export async function runSingly(
  { calls, untilMs }: CallList,
  run: (call: JobCall) => Promise<JobOutcome>,
): Promise<JobOutcome> {
  const lastLinks = new Map<number, string>();
  const outcomes = calls.map((call) => {
    if (call.kind !== 'add') return run(call.kind === 'take' ? { ...call, untilMs } : call);
    const { id, requestId, delayMs } = call;
    const linked = { ...call, untilMs, after: lastLinks.get(delayMs) };
    lastLinks.set(delayMs, id === requestId ? id : `${markOf(requestId)}/${id}`);
    return run(linked);
  });
  return { kind: 'list', outcomes: await Promise.all(outcomes) };
}

/** Returns `undefined` if the outcome needs no translation. */
export function outcomeOfOlder({ kind, isNew, isHeld }: JsonObject, entry: Entry | undefined): JobOutcome | undefined {
  if (kind === 'empty' && isHeld) return { kind: 'declined', why: 'the queue waits for a task of a list' };
  if (kind !== 'leased' || entry === undefined) return undefined;
  const { id = '' } = splitOlderKey(entry.key) ?? {};
  const row = rowOf(id, entry, 0);
  if (row === undefined || isReceipt(row.standing)) return UNKNOWN;
  const { attempts, maxAttempts, dueMs, fence, resultSeconds, limitSeconds } = row.standing;
  const lease = { id, attempts, maxAttempts, leaseMs: dueMs - row.changedMs, fence, resultSeconds, limitSeconds };
  return { kind, ...lease, data: row.data, isNew: isNew === true, hasMore: true };
}

/** @param nowMs the local time */
export function outcomeForOlder(call: JobCall, outcome: JobOutcome, nowMs: number): JobOutcome {
  if (outcome.kind === 'unmet') return outcome.why === 'requeued' || outcome.why === 'ended' ? UNMET : outcome;
  if (outcome.kind !== 'leased' || !(call.kind === 'take' || call.kind === 'renew')) return outcome;
  return { ...outcome, data: undefined, entry: entryOfLease(call.queue, call.leaseId, outcome, nowMs) };
}

/** Such a node reads a lease from the task's entry, and stores that entry. So it gets one that has long expired. */
function entryOfLease(queue: string, leaseId: string, lease: OutcomeOf<'leased'>, nowMs: number): Entry {
  const { id, attempts, maxAttempts, leaseMs, fence, resultSeconds, limitSeconds, data = NO_BYTES } = lease;
  const fields = [0, 0, attempts, maxAttempts, 0, 0, leaseMs, leaseId, leaseId, '', '', resultSeconds, limitSeconds, 0];
  const expiresAtMs = nowMs - 60_000;
  return {
    key: keyOfTask(queue, id),
    bytes: Buffer.concat([Buffer.from(`task1 ${fields.join(' ')}\n`), data]),
    createdMs: expiresAtMs - 1000,
    ttlSeconds: 1,
    expiresAtMs,
    version: { ms: fence, logical: 1, origin: 'log' },
  };
}
