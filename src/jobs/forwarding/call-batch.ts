import type { Entry } from '../../basics/entry.js';
import { isCount, isJsonObject, type JsonObject } from '../../wire/fields.js';
import type { ReplicaReply } from '../../wire/requests.js';
import { bytesOf, isJobOutcome, type JobCall, type JobOutcome, MAX_TASK_BYTES, UNKNOWN } from '../calls.js';
import { outcomeOfOlder } from '../older/older-calls.js';

// The format in which a member sends many calls to its coordinator, and gets their outcomes.

/** Limits a request or reply, so that it can share a connection. A single call or outcome may exceed it. */
export const BATCH_BYTES: number = 48 * 1024;
/** About what a call or an outcome takes besides its key and data, and what each of its increments takes. */
const ROW_BYTES = 256;
const STEP_BYTES = 40;
const MAX_ROWS = 1024;

/** Without `call`, the sender asks for the outcome of a call that it has sent before. */
export interface CallRow {
  readonly serial: number;
  readonly call?: JsonObject | undefined;
}

/** Stands for the outcome of a call that the coordinator has started. */
export const RUNNING = 'running';

export function sizeOfCall(call: JobCall): number {
  if (call.kind === 'list') return ROW_BYTES * call.calls.length + bytesOf(call);
  if (call.kind !== 'increment') return ROW_BYTES + bytesOf(call);
  return call.steps.reduce((sum, { id = '' }) => sum + STEP_BYTES + id.length, ROW_BYTES + call.key.length);
}

function sizeOfOutcome(outcome: JobOutcome): number {
  if (outcome.kind === 'aside' || outcome.kind === 'tasks' || outcome.kind === 'queues') return MAX_TASK_BYTES;
  const { entry } = outcome;
  const more = outcome.kind === 'task' ? (outcome.message?.byteLength ?? 0) + (outcome.own?.data.byteLength ?? 0) : 0;
  const rowBytes = outcome.kind === 'list' ? ROW_BYTES * outcome.outcomes.length : 0;
  return bytesOf(outcome) + rowBytes + more + (entry ? entry.key.length + entry.bytes.byteLength : 0);
}

export function encodeCalls(rows: readonly CallRow[]): JsonObject {
  return { kind: 'batch', rows };
}

export function decodeCalls({ rows }: JsonObject): readonly CallRow[] | undefined {
  const isRow = (row: unknown): row is CallRow =>
    isJsonObject(row) && isCount(row['serial'], Number.MAX_SAFE_INTEGER) && isJsonObject(row['call'] ?? row);
  return Array.isArray(rows) && rows.length <= MAX_ROWS && rows.every(isRow) ? rows : undefined;
}

/** An outcome that doesn't fit is reported as running, so the sender asks for it again. */
export function encodeOutcomes(outcomes: readonly (JobOutcome | undefined)[]): ReplicaReply<'job'> {
  const entries: Entry[] = [];
  let bytes = 0;
  const rows = outcomes.map((outcome) => {
    if (outcome === undefined || bytes >= BATCH_BYTES) return { kind: RUNNING };
    bytes += sizeOfOutcome(outcome);
    return outcome.entry ? { ...outcome, entry: entries.push(outcome.entry) - 1 } : outcome;
  });
  return { op: 'job', outcome: { kind: 'batch', rows }, entries };
}

/** The list is empty if the reply says nothing about the calls. */
export function decodeOutcomes({
  outcome,
  entries = [],
}: ReplicaReply<'job'>): readonly (JobOutcome | typeof RUNNING)[] {
  if (!Array.isArray(outcome?.['rows'])) return [];
  return outcome['rows'].map((row: unknown) => {
    if (!isJsonObject(row)) return UNKNOWN;
    return row['kind'] === RUNNING
      ? RUNNING
      : withEntry(row, typeof row['entry'] === 'number' ? entries[row['entry']] : undefined);
  });
}

/** Reads a parent's reply to its child's call. */
export function decodeOutcome({ outcome, entry }: ReplicaReply<'job'>): JobOutcome {
  return outcome === undefined ? UNKNOWN : withEntry(outcome, entry);
}

function withEntry(outcome: JsonObject, entry: Entry | undefined): JobOutcome {
  const older = outcomeOfOlder(outcome, entry);
  if (older !== undefined) return older;
  return isJobOutcome(outcome) ? Object.assign(outcome, { entry }) : UNKNOWN;
}
