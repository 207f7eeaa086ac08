// A full queue must still drain, but every take and done appends a segment. So a log counts more than it stores:
//
// 1. Its segments count at least as much as their **budget**: the live rows, plus a little room for garbage.
// 2. Its head counts at least as much as two segments of live rows.
//
// Workers use the first pad, however full the node is. Cleaning then copies the live rows through the second. The pads
// are the store's reserve, so no log ever passes the cap.

import type { Store } from '../../ports/store.js';
import { type Ledger, MAX_HEAP_BYTES, type Segment, TASK_BYTES } from './ledger.js';
import type { Header, SegmentPurpose } from './segment-codec.js';

/** The limit of an offer, less what a header may take. */
export const MAX_ROWS_BYTES: number = 63 * 1024;
/** Cleaning needs room for the head, and for the part of a segment that it has copied but can't drop yet. */
const CLEANING_BYTES = 2 * MAX_ROWS_BYTES;
/** The heap that a log takes, and each of its segments. */
const LOG_BYTES = 2048;
const SEGMENT_HEAP_BYTES = 160;
/** About what the store counts for a segment besides its bytes. */
const ENTRY_BYTES = 384;
/** The garbage that always fits: this much, and this share of the live rows. */
const GARBAGE = { bytes: 2048, share: 1 / 32 } as const;
/** A log isn't cleaned for less garbage than this, unless room is short. */
const MIN_GARBAGE_BYTES = 16 * 1024;

/** About what a log without tasks counts. */
export const EMPTY_LOG_BYTES: number = LOG_BYTES + GARBAGE.bytes + 2 * ENTRY_BYTES;

export function weightOfSegment(bytes: number): number {
  return ENTRY_BYTES + bytes;
}

/** Counts one log towards the storage cap. */
export class LogRoom {
  /** The size of the stored head. */
  headBytes = 0;
  /** What the log counts besides its entries. */
  besideBytes = 0;
  readonly #store: Store;
  /** The weight and the number of the folded segments. */
  #weight = 0;
  #segments = 0;
  /** The size of their payloads, results and messages, and the part of it that no row needs. */
  #tailBytes = 0;
  #deadBytes = 0;
  /** The segments after which the ledger took more heap than it has since, oldest first. */
  #peaks: { readonly segment: Segment; readonly heapBytes: number }[] = [];
  /** The last weight and heap of the ledger. */
  #liveBytes = 0;
  #heapBytes = 0;
  /** The nonce of the last segment that this node has promised to store. */
  #reserved: number | undefined;

  constructor(store: Store) {
    this.#store = store;
  }

  /** All that the log counts towards the cap. */
  get bytes(): number {
    return this.besideBytes + this.#weight + weightOfSegment(this.headBytes);
  }

  /** Whether new tasks are about to be refused. */
  get isScarce(): boolean {
    return !this.#store.hasRoomBeside(MAX_ROWS_BYTES, 'new');
  }

  /** The garbage beyond the budget. */
  get excessBytes(): number {
    return this.#weight - this.#budgetBytes;
  }

  /** Whether the garbage exceeds the live bytes, or the room that is left. */
  get needsCleaning(): boolean {
    const { excessBytes } = this;
    if (this.#isTooLongToFold) return true;
    if (excessBytes <= 0) return false;
    const isMostlyGarbage = excessBytes > this.#liveBytes + this.#heapBytes + MIN_GARBAGE_BYTES;
    return isMostlyGarbage || !this.#store.hasRoomBeside(excessBytes, 'new');
  }

  /** A node that restarts folds the whole log, and on the way needs heap for tasks that are gone by now. */
  get #isTooLongToFold(): boolean {
    const bytes = (this.#peaks[0]?.heapBytes ?? 0) - this.#heapBytes;
    return bytes > MIN_GARBAGE_BYTES + this.#liveBytes * GARBAGE.share && !this.#store.hasRoomBeside(bytes, 'copy');
  }

  /** Whether the segments still have users' data that the queue has dropped. */
  get hasDeadData(): boolean {
    return this.#deadBytes > 0;
  }

  /** Whether a smaller head would free room. */
  get hasLargeHead(): boolean {
    return this.headBytes > this.#headBudgetBytes + GARBAGE.bytes;
  }

  get #budgetBytes(): number {
    return Math.ceil(this.#liveBytes * (1 + GARBAGE.share)) + GARBAGE.bytes;
  }

  get #headBudgetBytes(): number {
    return Math.min(this.#liveBytes, CLEANING_BYTES);
  }

  /** Returns how much more the log will count once it has these further bytes of live rows and heap. */
  growthFor(bytes: number): number {
    const headBytes = Math.max(0, Math.min(bytes, CLEANING_BYTES - this.#liveBytes));
    return bytes + headBytes + (this.besideBytes === 0 ? LOG_BYTES + GARBAGE.bytes : 0);
  }

  /** @param limit `change` for a vote. The others may have decided a copy, so it gets all the room */
  fits({ purpose, newIds }: Pick<Header, 'purpose' | 'newIds'>, bytes: number, limit: 'change' | 'copy'): boolean {
    // While a long log is being cleaned, workers may use all room that the cleaning doesn't need.
    if (purpose === 'work' && this.#store.hasRoomWithReserve(2 * bytes + CLEANING_BYTES)) return true;
    if (!this.#isPrepaid(purpose)) {
      const share = limit === 'change' && purpose !== 'new' ? 'result' : limit;
      return this.#store.hasRoomBeside(this.growthFor(bytes + newIds * TASK_BYTES), share);
    }
    // Cleaning frees the room for its own segment.
    const segmentBytes = purpose === 'upkeep' && newIds === 0 ? 0 : weightOfSegment(bytes);
    return this.#store.hasRoomWithReserve(bytes - this.headBytes + segmentBytes + newIds * MAX_HEAP_BYTES);
  }

  #isPrepaid(purpose: SegmentPurpose): boolean {
    return purpose === 'upkeep' || (purpose === 'work' && this.excessBytes <= 0);
  }

  /** Promises to store the segment, whatever else arrives meanwhile. */
  reserve({ nonce }: Pick<Header, 'nonce'>): void {
    this.#reserved = nonce;
  }

  /** Like `reserve`, for a decided segment if it fits. */
  reserveFor(header: Header, bytes: number): void {
    if (!this.isReservedFor(header) && this.fits(header, bytes, 'copy')) this.reserve(header);
  }

  isReservedFor({ nonce }: Header): boolean {
    return nonce === this.#reserved;
  }

  /** Called when a segment is folded. */
  add(segment: Segment, { heapBytes }: Ledger): void {
    this.#count(segment, 1);
    while ((this.#peaks.at(-1)?.heapBytes ?? Number.POSITIVE_INFINITY) <= heapBytes) this.#peaks.pop();
    this.#peaks.push({ segment, heapBytes });
  }

  /** Called when the oldest segment is trimmed. */
  remove(segment: Segment): void {
    this.#count(segment, -1);
    if (this.#peaks[0]?.segment === segment) this.#peaks.shift();
  }

  #count({ weight, tailBytes }: Segment, sign: 1 | -1): void {
    this.#weight += sign * weight;
    this.#tailBytes += sign * tailBytes;
    this.#segments += sign;
  }

  clear(): void {
    this.#weight = 0;
    this.#tailBytes = 0;
    this.#segments = 0;
    this.#peaks = [];
  }

  /** @param ledger `undefined` if the log is empty */
  recount(ledger: Ledger | undefined): void {
    const formerReserve = this.besideBytes - this.#heapBytes;
    const formerHeapBytes = this.#heapBytes;
    this.#liveBytes = ledger?.weight ?? 0;
    this.#heapBytes = ledger?.heapBytes ?? 0;
    this.#deadBytes = this.#tailBytes - (ledger?.tailBytes ?? 0);
    const pads = Math.max(0, -this.excessBytes) + Math.max(0, this.#headBudgetBytes - this.headBytes);
    const reserve = ledger ? LOG_BYTES + SEGMENT_HEAP_BYTES * this.#segments + pads : 0;
    this.#store.countLog(this.#heapBytes - formerHeapBytes, reserve - formerReserve);
    this.besideBytes = this.#heapBytes + reserve;
  }
}
