/** The null slot. Marks an empty list or the end of a list. */
export const NONE = -1;

const FIRST_SIZE = 1024;

/**
 * Doubly linked lists of slots. Each slot is in at most one list. The links are numbers in typed arrays, outside the
 * JavaScript heap. With object references, the garbage collector would have to follow them, and a full collection would
 * take twice as long. Uses eight bytes per slot, up to the peak number of slots.
 */
export class SlotLists {
  #next = new Int32Array(FIRST_SIZE);
  #previous = new Int32Array(FIRST_SIZE);

  /**
   * Inserts a slot before `first`, the head of a list, or starts a new list if `first` is `NONE`. The slot must not be
   * in a list yet.
   */
  prepend(slot: number, first: number): void {
    if (slot >= this.#next.length) {
      this.#next = grown(this.#next, slot + 1);
      this.#previous = grown(this.#previous, slot + 1);
    }
    this.#previous[slot] = NONE;
    this.#next[slot] = first;
    if (first !== NONE) this.#previous[first] = slot;
  }

  /** Removes a slot from its list. If it was the head, returns the new head, which may be `NONE`. */
  remove(slot: number): number | undefined {
    const next = this.after(slot);
    const previous = this.#previous[slot] ?? NONE;
    if (next !== NONE) this.#previous[next] = previous;
    if (previous === NONE) return next;
    this.#next[previous] = next;
    return undefined;
  }

  /** The next slot in the list, or `NONE`. */
  after(slot: number): number {
    return this.#next[slot] ?? NONE;
  }
}

/** Returns a copy of twice the length, or of length `least` if that is more. */
export function grown<Numbers extends Uint8Array<ArrayBuffer> | Int32Array<ArrayBuffer> | Float64Array<ArrayBuffer>>(
  numbers: Numbers,
  least: number,
): Numbers {
  const copy = new (numbers.constructor as new (length: number) => Numbers)(Math.max(2 * numbers.length, least));
  copy.set(numbers);
  return copy;
}
