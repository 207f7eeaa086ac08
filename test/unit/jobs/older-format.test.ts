import { readFileSync } from 'node:fs';
import { describe, expect, it } from 'vitest';
import type { Entry } from '../../../src/basics/entry.js';
import { RESERVED_PREFIX } from '../../../src/basics/reserved-keys.js';
import { extended, NO_TALLY, totalOf } from '../../../src/jobs/log/tally.js';
import {
  keyOfMessage,
  keyOfTally,
  keyOfTask,
  rowOf,
  splitOlderKey,
  sumOf,
  tallyIn,
} from '../../../src/jobs/older/older-format.js';
import { attemptIdOf } from '../../../src/jobs/queues/listing.js';
import { stateOf, type Task } from '../../../src/jobs/tasks/task.js';

const MINUTE_MS = 60_000;
const HOUR_MS = 60 * MINUTE_MS;
const QUEUE = 'mail';

/** Recorded from the store of a node of 0.10.0, with the bytes in Latin-1. Never edit them. */
const RECORDED: readonly (Omit<Entry, 'bytes'> & { readonly bytes: string })[] = JSON.parse(
  readFileSync('test/compat/tasks-0.10.0.json', 'utf8'),
);

function entryOf(key: string): Entry {
  const recorded = RECORDED.find((each) => each.key === key);
  if (recorded === undefined) throw new Error(`0.10.0 has not stored ${key}`);
  return { ...recorded, bytes: Buffer.from(recorded.bytes, 'latin1') };
}

function open(id: string, leadMs = 0) {
  const entry = entryOf(keyOfTask(QUEUE, id));
  const row = rowOf(id, entry, leadMs);
  if (row === undefined) throw new Error(`${id} does not open`);
  return { standing: row.standing, text: Buffer.from(row.data).toString(), writtenMs: entry.createdMs };
}

describe('the stored tasks of 0.10.0', () => {
  it('opens a waiting task', () => {
    const { standing, text, writtenMs } = open('waiting');
    expect(text).toBe('hello\nworld');
    expect(standing).toMatchObject({
      order: { ms: 1799463491169, logical: 0 },
      attempts: 0,
      maxAttempts: 5,
      addedMs: writtenMs,
      expiresAtMs: writtenMs + HOUR_MS,
      requestId: 'e2f0b16e-bf27-4ddc-8320-4b47e824b48a',
      marks: [],
      failure: undefined,
      resultSeconds: 0,
      limitSeconds: 0,
      workerName: '',
    });
    expect(stateOf(standing as Task, writtenMs)).toBe('waiting');
  });

  it('opens a running task with the fencing number and the attempt id that its worker got', () => {
    const { standing, text, writtenMs } = open('running');
    expect(text).toBe('render it');
    expect(standing).toMatchObject({
      attempts: 1,
      leaseId: 'b851a13f-a0e5-4181-ad2d-3c800e248232',
      dueMs: writtenMs + 30_000,
      fence: 1799463490679,
      workerName: 'Zoë on host 7',
      resultSeconds: 300,
      limitSeconds: 600,
      limitMs: writtenMs + 10 * MINUTE_MS,
    });
    expect(attemptIdOf(standing as Task)).toBe('rj1dFKwaji4');
  });

  it('moves the times into the time of the log, but not the order or the fencing number', () => {
    const task = open('running').standing as Task;
    expect(open('running', 500).standing).toEqual({
      ...task,
      addedMs: task.addedMs + 500,
      expiresAtMs: task.expiresAtMs + 500,
      dueMs: task.dueMs + 500,
      limitMs: task.limitMs + 500,
    });
  });

  it('opens a failed task, and finds its error', () => {
    const { standing, writtenMs } = open('failed');
    expect(standing).toMatchObject({
      attempts: 1,
      maxAttempts: 3,
      failure: 'error',
      dueMs: writtenMs + 20 * MINUTE_MS,
    });
    expect(stateOf(standing as Task, writtenMs)).toBe('delayed');
    const { bytes } = entryOf(keyOfMessage(QUEUE, 'failed', standing as Task));
    expect(Buffer.from(bytes).toString()).toBe('no such user');
  });

  it('opens a receipt with its result', () => {
    const { standing, text, writtenMs } = open('done');
    expect(text).toBe('forty\ntwo');
    expect(standing).toMatchObject({
      state: 'done',
      attempts: 1,
      marks: ['QVLXv1WYwzE'],
      resultSeconds: 300,
      endedMs: writtenMs,
      keptUntilMs: writtenMs + 5 * MINUTE_MS,
    });
  });

  it('opens the receipt of a cancelled task', () => {
    expect(open('cancelled')).toMatchObject({
      standing: { state: 'cancelled', attempts: 0, marks: ['G24ImNqg-vw', 'fu6r1PNxq-4'] },
      text: '',
    });
  });

  it('opens the tally, which counts for a day', () => {
    const entry = entryOf(keyOfTally(QUEUE));
    const tally = tallyIn(entry, 0);
    expect([0, 24, 25].map((hours) => totalOf(tally, entry.createdMs + hours * HOUR_MS))).toEqual([1, 1, 0]);
  });

  it('adds the tally to the expiries that the log has counted, each in its own hour', () => {
    const entry = entryOf(keyOfTally(QUEUE));
    const laterMs = entry.createdMs + 2 * HOUR_MS;
    expect(sumOf(extended(NO_TALLY, laterMs, 3), tallyIn(entry, 0), laterMs).counts).toEqual([3, 0, 1]);
    expect(sumOf(NO_TALLY, tallyIn(undefined, 0), laterMs).counts).toEqual([]);
  });

  it('knows which expiries the tally has counted', () => {
    const { untilMs } = tallyIn(entryOf(keyOfTally(QUEUE)), 0);
    expect(untilMs).toBe(1799463491000);
    expect((open('brief').standing as Task).expiresAtMs).toBeLessThan(untilMs);
  });

  it('tells the keys of tasks from those of errors, tallies, logs and places', () => {
    expect(splitOlderKey(keyOfTask(QUEUE, 'a/b!c'))).toEqual({ queue: QUEUE, id: 'a/b!c' });
    expect(splitOlderKey(keyOfTally(QUEUE))).toEqual({ queue: QUEUE });
    expect(splitOlderKey(keyOfMessage(QUEUE, 'failed', open('failed').standing as Task))).toEqual({ queue: QUEUE });
    expect(splitOlderKey(`${RESERVED_PREFIX}${QUEUE}#`)).toBeUndefined();
    expect(splitOlderKey(`${RESERVED_PREFIX}!instance/mark`)).toBeUndefined();
  });
});
