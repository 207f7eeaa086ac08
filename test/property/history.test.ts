import fc from 'fast-check';
import { describe, expect } from 'vitest';
import { checkHistory } from '../support/history/checker.js';
import type { Operation, ReadOperation, WriteOperation } from '../support/history/operation.js';
import { type Command, RegisterCluster } from '../support/history/register-cluster.js';
import { reportViolations } from '../support/history/report.js';
import { forAll } from '../support/property.js';

const KEYS = ['k', 'l'];
const NODES = 3;

const node = fc.nat({ max: NODES - 1 });
const key = fc.constantFrom(...KEYS);
const around = { beforeMs: fc.constantFrom(0, 0.4, 1, 30), afterMs: fc.constantFrom(0, 0.4, 1, 30) };
const outcome = fc.constantFrom('quorum', 'quorum', 'pending', 'unknown', 'refused');
const pass = fc.record({ kind: fc.constant('pass'), ms: fc.constantFrom(0.3, 1, 5, 40, 400, 900, 1000) });

/** @param told whether the history records a write's version and exact expiry */
function commands(told: fc.Arbitrary<boolean>, restarts: boolean): fc.Arbitrary<Command[]> {
  const choices = {
    ttlSeconds: fc.constantFrom(1, 2, 8),
    outcome,
    happened: fc.boolean(),
    stamped: told,
    exact: told,
  };
  const write = fc.record({ kind: fc.constant('write'), node, key, ...around, ...choices });
  const read = fc.record({ kind: fc.constant('read'), node, key, ...around });
  const deliver = fc.record({ kind: fc.constant('deliver'), node, write: fc.nat({ max: 30 }) });
  const restart = fc.record({ kind: fc.constant('restart'), node });
  const weighted = [
    { weight: 3, arbitrary: write },
    { weight: 5, arbitrary: read },
    { weight: 4, arbitrary: deliver },
    { weight: 3, arbitrary: pass },
    { weight: restarts ? 1 : 0, arbitrary: restart },
  ] as const;
  return fc.array(fc.oneof(...weighted), { minLength: 5, maxLength: 60, size: 'max' }) as fc.Arbitrary<Command[]>;
}

const knowledge = fc.constantFrom(fc.constant(true), fc.constant(false), fc.boolean());
const skews = fc.oneof(
  fc.constant([0, 0, 0]),
  fc.array(fc.constantFrom(0, -1, 7, 60, -700, 2500), { minLength: NODES, maxLength: NODES }),
);

describe('the history of a correct cluster', () => {
  forAll([knowledge.chain((told) => commands(told, true)), skews], { numRuns: 500 })(
    'has no violations under any delivery order, clock skew, restarts or missing metadata',
    (steps, skewsMs) => {
      const cluster = new RegisterCluster(skewsMs);
      for (const step of steps) cluster.run(step);
      const complete = cluster.settle(KEYS);
      const skewMs = Object.fromEntries(cluster.nodeNames.map((name, i) => [name, Math.abs(skewsMs[i] ?? 0)]));
      expect(reportViolations(checkHistory(cluster.operations, { skewMs, complete }))).toBe('');
    },
  );
});

/** A history with complete metadata and no clock skew. */
interface CompleteHistory {
  readonly reads: readonly ReadOperation[];
  readonly writes: readonly WriteOperation[];
}

/** Finds by brute force the values that this read cannot have returned. `null` stands for "not found". */
type Corruption = (history: CompleteHistory, read: ReadOperation) => readonly (string | null)[];

const CORRUPTIONS: Readonly<Record<string, Corruption>> = {
  'a value that was never written': () => ['never written'],
  'a value whose write was rejected': ({ writes }) => valuesOf(writes.filter((write) => write.outcome === 'refused')),
  'a value that was not written yet': ({ writes }, read) =>
    valuesOf(writes.filter((write) => write.invokedMs > read.completedMs)),
  'a value that has expired': ({ writes }, read) =>
    valuesOf(writes.filter((write) => expiryOf(write) <= Math.floor(read.invokedMs))),
  "a value older than the process's latest read or acknowledged write": (history, read) => {
    const shown = shownBefore(history, read);
    return valuesOf(history.writes.filter((write) => shown.some((newer) => isUpstream(write, newer))));
  },
  'a value that reappears after the process reported it missing': (history, read) =>
    earlierAtProcess(history, read)
      .filter((empty) => empty.value === undefined)
      .flatMap((empty) => valuesOf(shownBefore(history, empty))),
  'no value, although the process already returned or acknowledged a value that is still live': (history, read) => {
    const shown = shownBefore(history, read);
    const mayBeHeld = history.writes.filter((write) => !shown.some((newer) => isUpstream(write, newer)));
    const held = shown.length > 0 && mayBeHeld.every((write) => expiryOf(write) > read.completedMs);
    return held ? [null] : [];
  },
};

describe('the checker detects a single read that returns', () => {
  for (const [name, corruption] of Object.entries(CORRUPTIONS)) {
    forAll([commands(fc.constant(true), false), fc.nat(), fc.nat()], { numRuns: 75 })(
      name,
      (steps, whichRead, whichValue) => {
        const cluster = new RegisterCluster([0, 0, 0]);
        for (const step of steps) cluster.run(step);
        const corrupted = corrupt(cluster.operations, corruption, whichRead, whichValue);
        fc.pre(corrupted !== undefined);
        const found = checkHistory(corrupted.operations);
        expect(found.some((violation) => violation.operations.includes(corrupted.read))).toBe(true);
      },
    );
  }
});

/** Returns the history with one read corrupted, or `undefined` if the corruption applies to no read. */
function corrupt(operations: readonly Operation[], corruption: Corruption, whichRead: number, whichValue: number) {
  const possible = operations.flatMap((read) => {
    if (read.kind !== 'read') return [];
    const values = corruption(known(operations, read.key), read);
    return values.length === 0 ? [] : [{ read, values }];
  });
  const chosen = possible[whichRead % Math.max(1, possible.length)];
  const value = chosen?.values[whichValue % chosen.values.length];
  if (chosen === undefined || value === undefined) return undefined;
  const read: ReadOperation = { ...chosen.read, value: value ?? undefined };
  return { read, operations: operations.map((operation) => (operation === chosen.read ? read : operation)) };
}

function known(operations: readonly Operation[], ofKey: string): CompleteHistory {
  const reads = operations.filter((operation) => operation.kind === 'read' && operation.key === ofKey);
  const writes = operations.filter((operation) => operation.kind === 'write' && operation.key === ofKey);
  return { reads, writes } as CompleteHistory;
}

function earlierAtProcess({ reads }: CompleteHistory, read: ReadOperation): ReadOperation[] {
  return reads.filter((earlier) => earlier.node === read.node && earlier.completedMs < read.invokedMs);
}

/** The writes that the process had returned or acknowledged before the read started. */
function shownBefore(history: CompleteHistory, read: ReadOperation): WriteOperation[] {
  const values = new Set(earlierAtProcess(history, read).map((earlier) => earlier.value));
  return history.writes.filter((write) => {
    const acknowledged = write.outcome === 'quorum' || write.outcome === 'pending';
    const own = acknowledged && write.node === read.node && (write.completedMs ?? Infinity) < read.invokedMs;
    return own || values.has(write.value);
  });
}

function isUpstream(a: WriteOperation, b: WriteOperation): boolean {
  const x = a.version;
  const y = b.version;
  if (x === undefined || y === undefined) return false;
  if (x.ms !== y.ms) return x.ms < y.ms;
  return x.logical !== y.logical ? x.logical < y.logical : x.origin < y.origin;
}

function expiryOf(write: WriteOperation): number {
  return write.outcome === 'refused' ? Infinity : (write.expiresAtMs ?? Infinity);
}

function valuesOf(writes: readonly WriteOperation[]): string[] {
  return writes.map((write) => write.value);
}
