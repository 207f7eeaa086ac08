import type { Operation, ReadOperation, WriteOperation, WriteOutcome } from './operation.js';

export type WriteStart = Pick<WriteOperation, 'node' | 'instance' | 'key' | 'value' | 'ttlSeconds'>;
export type ReadStart = Pick<ReadOperation, 'node' | 'instance' | 'key'>;

/** Details that are only known when a write finishes. */
type WriteFacts = Pick<WriteOperation, 'instance' | 'version' | 'expiresAtMs'>;

/** A write in progress. It is recorded as soon as it starts, because it may be read before it finishes. */
export interface OpenWrite {
  /** Records the answer. Without this call the outcome stays unknown. */
  end(outcome: Exclude<WriteOutcome, 'unknown'>, facts?: WriteFacts): void;
}

/** A read in progress. It is only recorded if it is answered. */
export interface OpenRead {
  end(value: string | undefined): void;
}

/** Records client operations with timestamps from a single clock. Memory grows without limit, so use one per test. */
export class HistoryRecorder {
  readonly #nowMs: () => number;
  readonly #operations: Operation[] = [];

  /** `nowMs` reads the history's clock, which is the reference for the nodes' clocks. */
  constructor(nowMs: () => number) {
    this.#nowMs = nowMs;
  }

  get operations(): readonly Operation[] {
    return this.#operations;
  }

  beginWrite(start: WriteStart): OpenWrite {
    const index = this.#operations.length;
    let write: WriteOperation = { ...start, kind: 'write', invokedMs: this.#nowMs(), outcome: 'unknown' };
    const update = (change: Partial<WriteOperation>): void => {
      write = { ...write, ...change };
      this.#operations[index] = write;
    };
    update({});
    return { end: (outcome, facts = {}) => update({ ...facts, outcome, completedMs: this.#nowMs() }) };
  }

  beginRead(start: ReadStart): OpenRead {
    const invokedMs = this.#nowMs();
    return {
      end: (value) => {
        this.#operations.push({ ...start, kind: 'read', value, invokedMs, completedMs: this.#nowMs() });
      },
    };
  }
}
