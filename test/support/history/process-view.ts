import type { KnownWrite } from './known-write.js';
import type { Operation } from './operation.js';

/** One operation at a process, and the value that the process returned or acknowledged. */
export interface ObservedOperation {
  readonly operation: Operation;
  /** Undefined for a read that found nothing. */
  readonly write: KnownWrite | undefined;
}

export interface KnownSighting extends ObservedOperation {
  readonly write: KnownWrite;
}

/**
 * Tracks what clients have seen of one key at one process. A process's version of a key never decreases, even when the
 * value expires. A write that it acknowledges is newer than everything it has returned before.
 */
export class ProcessView {
  readonly #first = new Map<KnownWrite, KnownSighting>();
  #newest: KnownSighting | undefined;
  /**
   * `#last` is the operation that started last. `#lastOther` is the last one that saw a different value than `#last`.
   */
  #last: ObservedOperation | undefined;
  #lastOther: ObservedOperation | undefined;

  /** Must be called in the order in which the operations finished. */
  add(sighting: ObservedOperation): void {
    if (shows(sighting)) {
      const { write } = sighting;
      if (!this.#first.has(write)) this.#first.set(write, sighting);
      if (this.#newest === undefined || write.low > this.#newest.write.low) this.#newest = sighting;
    }
    this.#noteLast(sighting);
  }

  /** The operation that saw the newest write. The process's version is at least that new. */
  get newest(): KnownSighting | undefined {
    return this.#newest;
  }

  /**
   * Checks whether `write` was replaced. If so, returns the first operation that saw it and a later operation that saw
   * a different value.
   */
  replaced(write: KnownWrite): { readonly first: KnownSighting; readonly by: ObservedOperation } | undefined {
    const first = this.#first.get(write);
    const by = this.#last?.write === write ? this.#lastOther : this.#last;
    if (first === undefined || by === undefined) return undefined;
    return endedMs(first.operation) < by.operation.invokedMs ? { first, by } : undefined;
  }

  #noteLast(sighting: ObservedOperation): void {
    const last = this.#last;
    if (last === undefined || sighting.operation.invokedMs > last.operation.invokedMs) {
      if (last !== undefined && last.write !== sighting.write) this.#lastOther = last;
      this.#last = sighting;
    } else if (sighting.write !== last.write && beganLater(sighting, this.#lastOther)) {
      this.#lastOther = sighting;
    }
  }
}

/** Returns when the answer arrived, or Infinity if there was none. */
export function endedMs(operation: Operation): number {
  return operation.completedMs ?? Number.POSITIVE_INFINITY;
}

function shows(sighting: ObservedOperation): sighting is KnownSighting {
  return sighting.write !== undefined;
}

function beganLater(sighting: ObservedOperation, than: ObservedOperation | undefined): boolean {
  return than === undefined || sighting.operation.invokedMs > than.operation.invokedMs;
}
