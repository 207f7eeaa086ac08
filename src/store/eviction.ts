import type { EvictionPolicy } from '../ports/store.js';
import type { Slots } from './slots.js';

/** A search passes over at most this many of the node's own writes, which bounds the cost of one eviction. */
const MAX_SPARED = 1024;

/**
 * Picks the entries to evict by circling through the slots. A new entry takes the slot that was just freed, so entries
 * leave roughly in the order of their arrival.
 */
export class EvictionOrder {
  readonly #slots: Slots;
  #hand = -1;

  constructor(slots: Slots) {
    this.#slots = slots;
  }

  /** Returns `undefined` if all entries are unconfirmed writes. Never returns the slot `kept`. */
  next(policy: EvictionPolicy, kept: number | undefined): number | undefined {
    let firstOwn: number | undefined;
    let spared = 0;
    for (let seen = 0; seen < this.#slots.size && spared < MAX_SPARED; seen++) {
      this.#hand = this.#slots.usedAfter(this.#hand);
      if (this.#hand === kept) continue;
      const version = this.#slots.versionOf(this.#hand);
      if (!policy.isOwn(version)) return this.#hand;
      if (firstOwn !== undefined) spared++;
      else if (!policy.isUnconfirmed(version)) firstOwn = this.#hand;
    }
    // After a whole circle, the next search would otherwise pick the entry that is about to take this slot.
    if (firstOwn !== undefined && this.#slots.size <= MAX_SPARED) this.#hand = firstOwn;
    return firstOwn;
  }
}
