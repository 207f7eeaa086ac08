import { MAX_BATCH_BYTES } from '../../replication/outgoing-write.js';
import { MAX_QUESTIONS, type ReadResult } from '../frame.js';

/** Collects the results of one child's reads. Reads that end together share a frame, and none waits for a slower one. */
export class ReadResults {
  readonly #send: (results: readonly ReadResult[]) => void;
  #results: ReadResult[] = [];
  #bytes = 0;

  constructor(send: (results: readonly ReadResult[]) => void) {
    this.#send = send;
  }

  /** A large value gets its own frame at once, so that the next read finds it in the send buffer. */
  add(result: ReadResult): void {
    const bytes = result.value?.bytes?.byteLength ?? 0;
    if (this.#bytes + bytes > MAX_BATCH_BYTES) this.#flush();
    this.#bytes += bytes;
    const count = this.#results.push(result);
    if (bytes > MAX_BATCH_BYTES || count === MAX_QUESTIONS) this.#flush();
    else if (count === 1) void Promise.resolve().then(this.#flush);
  }

  readonly #flush = (): void => {
    const results = this.#results;
    this.#results = [];
    this.#bytes = 0;
    if (results.length > 0) this.#send(results);
  };
}
