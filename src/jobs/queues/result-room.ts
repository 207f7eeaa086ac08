import type { Store } from '../../gossip/ports/store.js';
import { bytesOf, type CallOf, FULL, type JobOutcome } from '../calls.js';
import { receiptOf } from './receipts.js';
import { decodeTask, keyOfTask } from './task.js';

/** A refused call moves on to the next voter. So each voter hands out only a part of the room at a time. */
const PARTS = 8;

type ResultStore = Pick<Store, 'get' | 'admitsBeside'>;

/**
 * Keeps results within their part of the store's reserve. New tasks can't use that part, so a full queue drains as its
 * results expire. Results can't use the rest, so locks and counters keep working.
 */
export class ResultRoom {
  readonly #store: ResultStore;
  /** What the results that are being voted on will add to the store. */
  #pendingBytes = 0;

  constructor(store: ResultStore) {
    this.#store = store;
  }

  /** Calls `finish` if the result fits. */
  async admit(call: CallOf<'done'>, finish: () => Promise<JobOutcome>): Promise<JobOutcome> {
    const growth = call.data ? this.#growthOf(call) : 0;
    if (growth <= 0) return finish();
    if (!this.#store.admitsBeside(growth + PARTS * this.#pendingBytes, 'result')) return FULL;
    this.#pendingBytes += growth;
    const outcome = await finish();
    this.#pendingBytes -= growth;
    return outcome;
  }

  #growthOf(call: CallOf<'done'>): number {
    const entry = this.#store.get(keyOfTask(call));
    const task = decodeTask(entry);
    if (entry === undefined || task === undefined) return bytesOf(call);
    const head = receiptOf(task, entry.createdMs, { state: 'done', mayBeAsked: false }).bytes;
    return head.byteLength + bytesOf(call) - entry.bytes.byteLength;
  }
}
