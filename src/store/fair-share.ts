import { ownedText } from '../basics/text.js';
import { MAX_CALLS } from '../jobs/calls.js';
import { counters, type Metrics } from '../ports/ports.js';
import { Origins } from './origins.js';
import { Table } from './table.js';

// The columns of a slot's row, 32-bit integers. A slot with a charge of 0 has no owner.
const OWNER = 0;
const CHARGE = 4;
const ROW_BYTES = 8;

/** Enough for all the calls that a node runs at once. */
export const MAX_NOTES: number = 2 * MAX_CALLS;
/** How long an admitted write may take to reach the store. */
export const NOTE_MS = 30_000;

/** A write that was admitted but isn't stored yet. A conditional write may never be stored. */
interface Note {
  readonly address: string;
  readonly bytes: number;
  readonly untilMs: number;
}

/**
 * Counts how many of the store's bytes each client address has written through this node. All sizes are footprints.
 *
 * An address is never charged more for a key than it asked to write, so nobody can inflate another's usage. A
 * replacement through another node leaves the charge in place, so an address can't shed its usage that way.
 */
export class FairShare {
  readonly #rows = new Table(ROW_BYTES);
  readonly #owners = new Origins();
  /** An address is dropped with its last entry, so the store's size bounds this map. */
  readonly #bytes = new Map<string, number>();
  /** Keyed by the hash of the key, because keys may be long. Oldest first, and bounded by `MAX_NOTES`. */
  readonly #notes = new Map<number, Note>();
  readonly #counters;

  constructor(metrics: Metrics) {
    this.#counters = counters(metrics, {
      repram_store_share_notes_dropped_total:
        'Admitted writes that fair share stopped tracking, because too many waited.',
    });
  }

  /** True if there is nothing to keep track of, as on a node that has never used fair share. */
  get isIdle(): boolean {
    return this.#bytes.size === 0 && this.#notes.size === 0;
  }

  /** Returns what the address holds, apart from the entry in `slot`. */
  bytesOf(address: string, slot?: number): number {
    const own = slot !== undefined && this.ownerOf(slot) === address ? this.#chargeOf(slot) : 0;
    return (this.#bytes.get(address) ?? 0) - own;
  }

  ownerOf(slot: number): string | undefined {
    return this.#chargeOf(slot) === 0 ? undefined : this.#owners.nameOf(this.#rows.int32(slot, OWNER));
  }

  /** Announces a write. A larger write that is still waiting keeps its note, or a small write could hide it. */
  note(keyHash: number, address: string, bytes: number, nowMs: number): void {
    if (bytes < (this.#noteOf(keyHash, nowMs)?.bytes ?? 0)) return;
    this.#notes.delete(keyHash);
    if (this.#notes.size >= MAX_NOTES) this.#dropNotes(nowMs);
    this.#notes.set(keyHash, { address: ownedText(address), bytes, untilMs: nowMs + NOTE_MS });
  }

  /** Charges a new entry to the noted address or to the slot's owner, whichever accounts for more of its bytes. */
  stored(slot: number, keyHash: number, bytes: number, nowMs: number): void {
    const note = this.#noteOf(keyHash, nowMs);
    if (note !== undefined && bytes >= note.bytes) this.#notes.delete(keyHash);
    const kept = Math.min(bytes, this.#chargeOf(slot));
    if (note !== undefined && note.bytes >= kept) this.charge(slot, note.address, Math.min(bytes, note.bytes));
    else this.charge(slot, this.ownerOf(slot), kept);
  }

  /** Replaces the slot's charge. Without an address, nobody is charged. */
  charge(slot: number, address: string | undefined, bytes: number): void {
    this.release(slot);
    if (address === undefined) return;
    this.#rows.reserve(slot);
    this.#rows.setInt32(slot, OWNER, this.#owners.acquire(address));
    this.#rows.setInt32(slot, CHARGE, bytes);
    this.add(address, bytes);
  }

  /** Changes what the address holds. */
  add(address: string, bytes: number): void {
    const sum = this.bytesOf(address) + bytes;
    if (sum > 0) this.#bytes.set(address, sum);
    else this.#bytes.delete(address);
  }

  release(slot: number): void {
    const address = this.ownerOf(slot);
    if (address === undefined) return;
    this.add(address, -this.#chargeOf(slot));
    this.#owners.release(this.#rows.int32(slot, OWNER));
    this.#rows.setInt32(slot, CHARGE, 0);
  }

  #chargeOf(slot: number): number {
    if (this.#bytes.size === 0) return 0;
    this.#rows.reserve(slot);
    return this.#rows.int32(slot, CHARGE);
  }

  #noteOf(keyHash: number, nowMs: number): Note | undefined {
    const note = this.#notes.get(keyHash);
    return note !== undefined && nowMs < note.untilMs ? note : undefined;
  }

  /** Drops the oldest tenth at once, because finding a `Map`'s first entry gets slow after many deletions. */
  #dropNotes(nowMs: number): void {
    for (const [keyHash, { untilMs }] of this.#notes) {
      if (this.#notes.size <= 0.9 * MAX_NOTES) return;
      this.#notes.delete(keyHash);
      if (nowMs < untilMs) this.#counters.repram_store_share_notes_dropped_total.inc();
    }
  }
}
