import { MAX_TIMESTAMP_MS } from '../../basics/limits.js';
import { overflowsOf } from '../../ports/overflows.js';
import { type Clock, counters, type Metrics } from '../../ports/ports.js';
import type { NodeExtension, NodeInfo, Tombstone } from '../../wire/message.js';
import { incarnationOf, isOurs, type Member } from './member.js';

/** How long a removal bars a node. */
export const REMOVAL_MEMORY_MS: number = 24 * 60 * 60 * 1000;

/** How far a removal's timestamp may be ahead of the local clock. */
export const MAX_CLOCK_SKEW_MS = 60_000;

export const MAX_TOMBSTONES = 10_000;

/**
 * - `new`: it bars more incarnations than the known tombstone, or lasts longer. Forward the result of `get`, which
 *   has the current time left.
 * - `known`: it adds nothing to the known tombstone.
 * - `expired`: it has already expired.
 * - `refused`: the table is full, and all other tombstones expire later.
 */
export type TombstoneOutcome = 'new' | 'known' | 'expired' | 'refused';

interface StoredTombstone extends Tombstone {
  /** When the tombstone expires, in local time. */
  readonly untilMs: number;
}

/**
 * Records deliberately removed nodes, so that stale gossip can't bring them back. Merging is commutative, associative
 * and idempotent, so all members converge regardless of the order of updates.
 *
 * A tombstone travels with the time that it has left, and expires in local time.
 */
export class Tombstones {
  readonly #clock: Clock;
  readonly #counters;
  readonly #overflows;
  /** Keyed by node id. Beyond `MAX_TOMBSTONES` entries, the tombstone closest to expiry is dropped. */
  readonly #tombstones = new Map<string, StoredTombstone>();
  /**
   * Removals that were undone, keyed by node id and instance. Each is kept until its original expiry. Bounded by
   * `MAX_TOMBSTONES`.
   */
  readonly #lifted = new Map<string, StoredTombstone>();

  constructor(ports: { readonly clock: Clock; readonly metrics: Metrics }) {
    this.#clock = ports.clock;
    this.#overflows = overflowsOf(ports.metrics, 'undone_removals');
    this.#counters = counters(ports.metrics, {
      repram_tombstones_forgotten_early_total: 'Tombstones dropped before their expiry because the table was full.',
    });
    ports.metrics.gauge('repram_tombstones', 'Tombstones of removed nodes.', () => this.#tombstones.size);
  }

  /** Merges a removal. A copy of a known tombstone doesn't change its expiry. */
  set(received: Tombstone): TombstoneOutcome {
    const tombstone = this.#bounded(received);
    if (this.#isOver(tombstone)) return 'expired';
    if (this.isLifted(tombstone)) return 'known';
    const known = this.get(tombstone.id);
    if (known !== undefined && compareTombstones(tombstone, known) <= 0) return 'known';
    this.#tombstones.set(tombstone.id, tombstone);
    if (this.#tombstones.size > MAX_TOMBSTONES) this.#makeRoom();
    return this.#tombstones.has(tombstone.id) ? 'new' : 'refused';
  }

  /** Undoes a removal and ignores it from then on. Returns false if it was already undone or has expired. */
  lift(received: Tombstone): boolean {
    const tombstone = this.#bounded(received);
    if (this.#isOver(tombstone) || this.isLifted(tombstone)) return false;
    if (this.#lifted.size >= MAX_TOMBSTONES) {
      this.#overflows.inc();
      return false;
    }
    const former = this.#lifted.get(processOf(tombstone));
    if (former !== undefined && former.incarnation >= tombstone.incarnation) return false;
    this.#lifted.set(processOf(tombstone), tombstone);
    const known = this.get(tombstone.id);
    if (known !== undefined && this.isLifted(known)) this.#tombstones.delete(known.id);
    return true;
  }

  isLifted(tombstone: Tombstone): boolean {
    const lifted = this.#lifted.get(processOf(tombstone));
    if (lifted === undefined) return false;
    // An upstream node has no instance, so two of its removals may be about different processes.
    const isCovered = tombstone.instance !== undefined && tombstone.incarnation <= lifted.incarnation;
    return isCovered || isSameRemoval(lifted, tombstone);
  }

  /**
   * If an earlier removal of this process was undone, raises the new tombstone's incarnation above it. The new removal
   * then takes effect even if the removing node's clock is behind.
   */
  aboveLifted(tombstone: Tombstone): Tombstone {
    const lifted = this.#lifted.get(processOf(tombstone));
    return lifted === undefined || !this.isLifted(tombstone)
      ? tombstone
      : { ...tombstone, incarnation: lifted.incarnation + 1 };
  }

  get(id: string): Tombstone | undefined {
    const tombstone = this.#tombstones.get(id);
    return tombstone === undefined || this.#isOver(tombstone) ? undefined : this.#current(tombstone);
  }

  hasExpired(received: Tombstone): boolean {
    return this.#isOver(this.#bounded(received));
  }

  /**
   * Whether a tombstone keeps the node from rejoining. A tombstone blocks:
   *
   * - the removed process, even if it has raised its incarnation since
   * - every incarnation up to the removed one
   * - any description without an incarnation, because it could be a stale report about an upstream node
   */
  bars({ id, extension }: NodeInfo): boolean {
    const tombstone = this.get(id);
    return tombstone !== undefined && bars(tombstone, extension);
  }

  all(): readonly Tombstone[] {
    return [...this.#tombstones.values()].filter((held) => !this.#isOver(held)).map((held) => this.#current(held));
  }

  expire(): void {
    for (const table of [this.#tombstones, this.#lifted]) {
      for (const [key, tombstone] of table) if (this.#isOver(tombstone)) table.delete(key);
    }
  }

  /** Caps the time that is left. Otherwise a faulty peer could ban a node for years. */
  #bounded(received: Tombstone): StoredTombstone {
    const nowMs = this.#clock.nowMs();
    const leftMs = Math.min(received.leftMs, REMOVAL_MEMORY_MS + MAX_CLOCK_SKEW_MS);
    return { ...received, incarnation: highestBarred(received), untilMs: nowMs + leftMs };
  }

  #current({ untilMs, ...tombstone }: StoredTombstone): Tombstone {
    return { ...tombstone, leftMs: Math.max(0, untilMs - this.#clock.nowMs()) };
  }

  #makeRoom(): void {
    let first: StoredTombstone | undefined;
    for (const tombstone of this.#tombstones.values()) {
      if (first === undefined || expiresBefore(tombstone, first)) first = tombstone;
    }
    if (first === undefined) return;
    this.#tombstones.delete(first.id);
    if (!this.#isOver(first)) this.#counters.repram_tombstones_forgotten_early_total.inc();
  }

  #isOver({ untilMs }: StoredTombstone): boolean {
    return this.#clock.nowMs() >= untilMs;
  }
}

/** See `Tombstones.bars`. */
export function bars(
  tombstone: Tombstone,
  process: Pick<NodeExtension, 'instance' | 'incarnation'> | undefined,
): boolean {
  return (
    process === undefined || process.instance === tombstone.instance || process.incarnation <= tombstone.incarnation
  );
}

/** Creates the tombstone for a member that node `by` removes. */
export function tombstoneFor(member: Member, removedAtMs: number, by: string): Tombstone {
  return {
    id: member.id,
    // Bars every process that started before the removal, unless its clock was ahead: an incarnation starts at the
    // process's start time and only grows by one per refutation.
    incarnation: Math.max(incarnationOf(member), removedAtMs),
    ...(isOurs(member) && { instance: member.extension.instance }),
    ...removalFields(removedAtMs, by),
  };
}

/** Creates a tombstone that outranks an automatic one. */
export function finalTombstone({ isAutomatic: _, ...former }: Tombstone, removedAtMs: number, by: string): Tombstone {
  const incarnation = Math.max(former.incarnation + 1, removedAtMs);
  return { ...former, incarnation, ...removalFields(removedAtMs, by) };
}

function removalFields(
  removedAtMs: number,
  by: string,
): Pick<Tombstone, 'removedAtMs' | 'expiresAtMs' | 'leftMs' | 'by'> {
  return { removedAtMs, expiresAtMs: removedAtMs + REMOVAL_MEMORY_MS, leftMs: REMOVAL_MEMORY_MS, by };
}

/** Orders two tombstones for the same node. The later incarnation wins, then the later expiry. */
export function compareTombstones(a: Tombstone, b: Tombstone): number {
  return (
    a.incarnation - b.incarnation ||
    a.expiresAtMs - b.expiresAtMs ||
    a.removedAtMs - b.removedAtMs ||
    compareTexts(a.by, b.by) ||
    compareTexts(a.instance ?? '', b.instance ?? '')
  );
}

export function isSameRemoval(a: Tombstone, b: Tombstone): boolean {
  return a.id === b.id && a.removedAtMs === b.removedAtMs;
}

/** Returns the map key for a process. A newline is a safe separator, because node ids contain no control characters. */
function processOf({ id, instance = '' }: Tombstone): string {
  return `${id}\n${instance}`;
}

function compareTexts(a: string, b: string): number {
  return Number(a > b) - Number(a < b);
}

/**
 * Returns the highest incarnation that a tombstone blocks. If the tombstone names an instance, that process is blocked
 * in any case. The incarnation can then be capped, so that later processes can exceed it.
 */
function highestBarred({ incarnation, instance }: Tombstone): number {
  return instance === undefined ? incarnation : Math.min(incarnation, MAX_TIMESTAMP_MS);
}

/** Uses the author's times and breaks ties by id, so that all members drop the same tombstone. */
function expiresBefore(a: Tombstone, b: Tombstone): boolean {
  return a.expiresAtMs < b.expiresAtMs || (a.expiresAtMs === b.expiresAtMs && a.id < b.id);
}
