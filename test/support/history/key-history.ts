import { ExpirySearch } from './expiry-search.js';
import { type KnownWrite, knownWrites } from './known-write.js';
import type { Operation, ReadOperation, WriteOperation } from './operation.js';
import type { Skew } from './skew.js';

/** A read and the write whose value it returned. `write` is undefined if the read found nothing. */
export interface Observation {
  readonly operation: ReadOperation;
  readonly write: KnownWrite | undefined;
}

/** All operations on one key, across all nodes, and the facts derived from them. */
export class KeyHistory {
  readonly key: string;
  readonly skew: Skew;
  /** All writes to the key, except refused ones. */
  readonly writes: readonly KnownWrite[];
  /** The plausible reads. Each found either nothing or a value that may already have been written. */
  readonly observations: readonly Observation[];
  /** Reads of a value that was never written, was refused, or was only written later. */
  readonly impossible: readonly { readonly read: ReadOperation; readonly write: WriteOperation | undefined }[];
  readonly #expiry: ExpirySearch;

  /** Throws a `RangeError` if two writes have the same value, because reads of that value would be ambiguous. */
  constructor(key: string, operations: readonly Operation[], skew: Skew) {
    this.key = key;
    this.skew = skew;
    const reads = operations.filter((operation) => operation.kind === 'read');
    const written = byValue(
      key,
      operations.filter((operation) => operation.kind === 'write'),
    );
    const possible = (read: ReadOperation) => read.value === undefined || canHaveRead(read, written.get(read.value));
    this.impossible = reads
      .filter((read) => !possible(read))
      .map((read) => ({ read, write: written.get(read.value ?? '') }));
    const plausible = reads.filter(possible);
    const happened = [...written.values()].filter((write) => write.outcome !== 'refused');
    this.writes = knownWrites(happened, firstSeen(plausible), skew);
    this.#expiry = new ExpirySearch(this.writes);
    const known = new Map(this.writes.map((write) => [write.operation.value, write]));
    this.observations = plausible.map((operation) => {
      return { operation, write: operation.value === undefined ? undefined : known.get(operation.value) };
    });
  }

  /** Whether expiry can explain why `read` found nothing, given that the node had stored `write` or a newer value. */
  mayBeEmpty(read: ReadOperation, write: KnownWrite): boolean {
    return this.#expiry.mayHaveExpired(write.low, this.skew.latest(read.node, read.completedMs));
  }
}

function canHaveRead(read: ReadOperation, write: WriteOperation | undefined): boolean {
  return write !== undefined && write.outcome !== 'refused' && write.invokedMs <= read.completedMs;
}

function byValue(key: string, writes: readonly WriteOperation[]): Map<string, WriteOperation> {
  const written = new Map<string, WriteOperation>();
  for (const write of writes) {
    if (written.has(write.value)) throw new RangeError(`key "${key}": two writes have the same value "${write.value}"`);
    written.set(write.value, write);
  }
  return written;
}

/** Maps each value to the time at which its first read finished. */
function firstSeen(reads: readonly ReadOperation[]): Map<string, number> {
  const seenMs = new Map<string, number>();
  for (const { value, completedMs } of reads) {
    if (value === undefined) continue;
    seenMs.set(value, Math.min(completedMs, seenMs.get(value) ?? completedMs));
  }
  return seenMs;
}
