import { grown } from './slot-lists.js';

const PAGE_BYTES = 64 * 1024;

/** Longer values get their own buffer, which costs about 250 bytes. */
export const MAX_PAGED_BYTES = 2048;

/** Size of the header before each value in a page: the slot and the length, four bytes each. */
const HEAD_BYTES = 8;

/** The offset recorded for a value that has its own buffer. */
const OWN_BUFFER = -1;

/** A page with fewer live bytes than this is released, and its values are moved. */
const LEAST_USED: number = PAGE_BYTES / 2;

/** Maximum number of empty pages kept for reuse. */
const MAX_SPARE_PAGES = 64;

interface MemoryPage {
  readonly bytes: Uint8Array<ArrayBuffer>;
  /** The same memory as `bytes`, for accessing the headers. */
  readonly words: Int32Array;
  /** The offset for the next value. */
  end: number;
  /** Bytes used by live values, including their headers. */
  used: number;
  /**
   * True if a reader may still hold a view into this page. That view may include values that have since been removed.
   */
  isRead: boolean;
}

/**
 * Stores values by slot. Short values share pages, because a separate buffer for each would cost more memory and GC
 * time than the value itself.
 *
 * Readers use values in place and may keep them indefinitely. Once a page has been read, it is never overwritten and is
 * left to the garbage collector. Unread pages are reused. Pages take at most twice the size of their live data, plus
 * `MAX_SPARE_PAGES`.
 */
export class ValuePages {
  /**
   * The memory that holds the values: shared pages, and the separate buffers of long values. Bounded by the number of
   * values.
   */
  readonly #places: (MemoryPage | ArrayBufferLike | undefined)[] = [];
  readonly #freePlaces: number[] = [];
  /** Three numbers per slot locate its value: the index in `#places`, the offset and the length. */
  #where = new Int32Array(3 * 1024);
  /** Bounded by `MAX_SPARE_PAGES`. */
  readonly #spare: MemoryPage[] = [];
  #current = this.#open();

  /** Copies a short value into a page. A long value's buffer is adopted without copying if it contains nothing else. */
  set(slot: number, bytes: Uint8Array): void {
    if (3 * slot >= this.#where.length) this.#where = grown(this.#where, 3 * (slot + 1));
    if (bytes.byteLength <= MAX_PAGED_BYTES) return this.#append(slot, bytes);
    const isAlone = bytes.buffer.byteLength === bytes.byteLength;
    this.#locate(
      slot,
      this.#place(isAlone ? bytes.buffer : new Uint8Array(bytes).buffer),
      OWN_BUFFER,
      bytes.byteLength,
    );
  }

  /** Replaces the slot's value, in place if possible. */
  replace(slot: number, bytes: Uint8Array): void {
    const offset = this.#where[3 * slot + 1] as number;
    const { byteLength } = bytes;
    if (
      offset !== OWN_BUFFER &&
      byteLength <= MAX_PAGED_BYTES &&
      cellBytes(byteLength) === cellBytes(this.lengthOf(slot))
    ) {
      const page = this.#places[this.#where[3 * slot] as number] as MemoryPage;
      if (!page.isRead) return this.#write(page, offset, slot, bytes);
    }
    this.remove(slot);
    this.set(slot, bytes);
  }

  /** Releases the slot's value, which must exist. */
  remove(slot: number): void {
    const at = this.#where[3 * slot] as number;
    const offset = this.#where[3 * slot + 1] as number;
    this.#where[3 * slot + 1] = OWN_BUFFER;
    if (offset === OWN_BUFFER) return this.#vacate(at);
    const page = this.#places[at] as MemoryPage;
    page.used -= cellBytes(this.lengthOf(slot));
    if (page.used < LEAST_USED && at !== this.#current) this.#giveUp(at, page);
  }

  lengthOf(slot: number): number {
    return this.#where[3 * slot + 2] as number;
  }

  /** Returns the value's location and guarantees that those bytes never change. */
  read(slot: number): ValuePlace {
    const page = this.#places[this.#where[3 * slot] as number];
    if (page !== undefined && 'isRead' in page) page.isRead = true;
    return this.peek(slot);
  }

  /** Like `read`, but the bytes may change with the next write. */
  peek(slot: number): ValuePlace {
    const place = this.#places[this.#where[3 * slot] as number] as MemoryPage | ArrayBufferLike;
    const length = this.lengthOf(slot);
    if (!('isRead' in place)) return { buffer: place, offset: 0, length };
    return { buffer: place.bytes.buffer, offset: (this.#where[3 * slot + 1] as number) + HEAD_BYTES, length };
  }

  #append(slot: number, bytes: Uint8Array): void {
    const { byteLength } = bytes;
    const size = cellBytes(byteLength);
    let page = this.#places[this.#current] as MemoryPage;
    if (page.end + size > PAGE_BYTES) {
      const full = this.#current;
      this.#current = this.#open();
      // `remove` skips the current page, so check its usage now.
      if (page.used < LEAST_USED) this.#giveUp(full, page);
      page = this.#places[this.#current] as MemoryPage;
    }
    const offset = page.end;
    page.end += size;
    page.used += size;
    this.#locate(slot, this.#current, offset, byteLength);
    this.#write(page, offset, slot, bytes);
  }

  #write(page: MemoryPage, offset: number, slot: number, bytes: Uint8Array): void {
    page.words[offset / 4] = slot;
    page.words[offset / 4 + 1] = bytes.byteLength;
    page.bytes.set(bytes, offset + HEAD_BYTES);
    this.#where[3 * slot + 2] = bytes.byteLength;
  }

  /** Moves a page's live values to the current page, then releases it. */
  #giveUp(at: number, page: MemoryPage): void {
    const { bytes, words, end } = page;
    for (let offset = 0; offset < end; ) {
      const slot = words[offset / 4] as number;
      const length = words[offset / 4 + 1] as number;
      const from = offset + HEAD_BYTES;
      if (this.#where[3 * slot] === at && this.#where[3 * slot + 1] === offset) {
        this.#append(slot, bytes.subarray(from, from + length));
      }
      offset += cellBytes(length);
    }
    this.#vacate(at);
    if (!page.isRead && this.#spare.length < MAX_SPARE_PAGES) this.#spare.push(page);
  }

  #open(): number {
    const spare = this.#spare.pop();
    if (spare !== undefined) {
      spare.end = 0;
      spare.used = 0;
      return this.#place(spare);
    }
    const bytes = new Uint8Array(PAGE_BYTES);
    return this.#place({ bytes, words: new Int32Array(bytes.buffer), end: 0, used: 0, isRead: false });
  }

  #place(place: MemoryPage | ArrayBufferLike): number {
    const at = this.#freePlaces.pop() ?? this.#places.length;
    this.#places[at] = place;
    return at;
  }

  #vacate(at: number): void {
    this.#places[at] = undefined;
    this.#freePlaces.push(at);
  }

  #locate(slot: number, place: number, offset: number, length: number): void {
    this.#where[3 * slot] = place;
    this.#where[3 * slot + 1] = offset;
    this.#where[3 * slot + 2] = length;
  }
}

/** The location of a value in memory. */
export interface ValuePlace {
  readonly buffer: ArrayBufferLike;
  readonly offset: number;
  readonly length: number;
}

/** The space that a value takes in a page. Headers are aligned to four bytes. */
function cellBytes(length: number): number {
  return (HEAD_BYTES + length + 3) & ~3;
}
