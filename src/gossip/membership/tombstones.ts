import type { Clock, Counter, Metrics } from '../ports/ports.js';
import { MAX_TIMESTAMP_MS } from '../wire/limits.js';
import type { MembershipUpdate, NodeInfo, Tombstone } from '../wire/message.js';
import { incarnationOf, isCapable, type Member, memberInfo, speaksExtension } from './member.js';
import type { MemberTable } from './member-table.js';

/** How long a removal bars a node, in milliseconds of wall-clock time. */
export const REMOVAL_MEMORY_MS: number = 24 * 60 * 60 * 1000;

/** How far the time of a removal may be ahead of this node's clock, in milliseconds. */
export const MAX_CLOCK_SKEW_MS = 60_000;

/** Most removals remembered. */
export const MAX_TOMBSTONES = 10_000;

/**
 * - `new`: it bars more than the known one, or for longer. Pass on what `get` returns: the expiry may have been
 *   clamped.
 * - `known`: it bars no more than the known one.
 * - `expired`: its time is over.
 * - `refused`: the table is full, and all others expire later.
 */
export type TombstoneOutcome = 'new' | 'known' | 'expired' | 'refused';

/**
 * The nodes that were removed on purpose, and must not come back by hearsay. Merging is commutative, associative and
 * idempotent, so all members agree in whatever order they hear of removals.
 */
export class Tombstones {
  readonly #clock: Clock;
  readonly #forgotten: Counter;
  /** By node id. Bounded by `MAX_TOMBSTONES`: the one that expires first goes first. */
  readonly #tombstones = new Map<string, Tombstone>();
  /** Removals that were undone, by node id and instance, kept until they would have expired. Bounded by `MAX_TOMBSTONES`. */
  readonly #lifted = new Map<string, Tombstone>();

  constructor(ports: { readonly clock: Clock; readonly metrics: Metrics }) {
    this.#clock = ports.clock;
    this.#forgotten = ports.metrics.counter(
      'repram_tombstones_forgotten_early_total',
      'Removals of nodes forgotten before their time, because there were too many.',
    );
    ports.metrics.gauge('repram_tombstones', 'Removals of nodes remembered.', () => this.#tombstones.size);
  }

  /**
   * Takes in a removal. None bars for longer than `REMOVAL_MEMORY_MS` from now, plus the skew of clocks: a node with
   * a wrong clock must not bar another for years.
   */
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

  /** Undoes a removal, and ignores it from now on. Returns false if it was undone already, or has expired. */
  lift(received: Tombstone): boolean {
    const tombstone = this.#bounded(received);
    if (this.#isOver(tombstone) || this.isLifted(tombstone) || this.#lifted.size >= MAX_TOMBSTONES) return false;
    const former = this.#lifted.get(processOf(tombstone));
    if (former !== undefined && former.incarnation >= tombstone.incarnation) return false;
    this.#lifted.set(processOf(tombstone), tombstone);
    const known = this.get(tombstone.id);
    if (known !== undefined && this.isLifted(known)) this.#tombstones.delete(known.id);
    return true;
  }

  isLifted(tombstone: Tombstone): boolean {
    const isSameRemoval = ({ id, removedAtMs }: Tombstone): boolean =>
      id === tombstone.id && removedAtMs === tombstone.removedAtMs;
    // Earlier releases pass a tombstone on without its instance.
    if (tombstone.instance === undefined) return [...this.#lifted.values()].some(isSameRemoval);
    const lifted = this.#lifted.get(processOf(tombstone));
    return lifted !== undefined && (isSameRemoval(lifted) || tombstone.incarnation <= lifted.incarnation);
  }

  /** A new removal must name a higher incarnation than one that was undone, whatever the remover's clock shows. */
  aboveLifted(tombstone: Tombstone): Tombstone {
    const lifted = this.#lifted.get(processOf(tombstone));
    return lifted === undefined || !this.isLifted(tombstone)
      ? tombstone
      : { ...tombstone, incarnation: lifted.incarnation + 1 };
  }

  get(id: string): Tombstone | undefined {
    const tombstone = this.#tombstones.get(id);
    return tombstone === undefined || this.#isOver(tombstone) ? undefined : tombstone;
  }

  /**
   * Whether the node must not be listed. That is the removed process, even if it has refuted since; every incarnation
   * up to the removed one; and any mention without an incarnation, as older nodes cannot tell a return from hearsay.
   */
  bars({ id, extension }: NodeInfo): boolean {
    const tombstone = this.get(id);
    if (tombstone === undefined) return false;
    if (extension !== undefined && extension.instance === tombstone.instance) return true;
    return extension === undefined || extension.incarnation <= tombstone.incarnation;
  }

  all(): readonly Tombstone[] {
    return [...this.#tombstones.values()].filter((tombstone) => !this.#isOver(tombstone));
  }

  /** Forgets what has expired. */
  expire(): void {
    for (const table of [this.#tombstones, this.#lifted]) {
      for (const [key, tombstone] of table) if (this.#isOver(tombstone)) table.delete(key);
    }
  }

  #bounded(received: Tombstone): Tombstone {
    const latestMs = this.#clock.nowMs() + REMOVAL_MEMORY_MS + MAX_CLOCK_SKEW_MS;
    return { ...received, incarnation: highestBarred(received), expiresAtMs: Math.min(received.expiresAtMs, latestMs) };
  }

  #makeRoom(): void {
    let first: Tombstone | undefined;
    for (const tombstone of this.#tombstones.values()) {
      if (first === undefined || expiresBefore(tombstone, first)) first = tombstone;
    }
    if (first === undefined) return;
    this.#tombstones.delete(first.id);
    if (!this.#isOver(first)) this.#forgotten.inc();
  }

  #isOver({ expiresAtMs }: Tombstone): boolean {
    return this.#clock.nowMs() >= expiresAtMs;
  }
}

/** What removes a member for an operator, who has asked the node `by`. */
export function tombstoneFor(member: Member, removedAtMs: number, by: string): Tombstone {
  return {
    id: member.id,
    // Nodes that do not know the instance go by the incarnation alone. Refutations raise it by one, from the time
    // of the start: so this is above all that the process may yet take, unless its clock was ahead.
    incarnation: Math.max(incarnationOf(member), removedAtMs),
    ...(speaksExtension(member) && { instance: member.extension.instance }),
    removedAtMs,
    expiresAtMs: removedAtMs + REMOVAL_MEMORY_MS,
    by,
  };
}

/**
 * Which of two tombstones of one node wins: the later incarnation, then the one that bars for longer. Nodes of former
 * versions pass one on without its instance; that loses to the one with it.
 */
export function compareTombstones(a: Tombstone, b: Tombstone): number {
  return (
    a.incarnation - b.incarnation ||
    a.expiresAtMs - b.expiresAtMs ||
    a.removedAtMs - b.removedAtMs ||
    compareTexts(a.by, b.by) ||
    compareTexts(a.instance ?? '', b.instance ?? '')
  );
}

/** Node ids have no control characters. */
function processOf({ id, instance = '' }: Tombstone): string {
  return `${id}\n${instance}`;
}

function compareTexts(a: string, b: string): number {
  return Number(a > b) - Number(a < b);
}

/**
 * The highest incarnation that a tombstone bars. A process that it names is barred in whatever incarnation. So that
 * number may be lowered where it is beyond any clock, and later processes find one above it.
 */
function highestBarred({ incarnation, instance }: Tombstone): number {
  return instance === undefined ? incarnation : Math.min(incarnation, MAX_TIMESTAMP_MS);
}

/** Ties are broken by the id, so that all members forget the same. */
function expiresBefore(a: Tombstone, b: Tombstone): boolean {
  return a.expiresAtMs < b.expiresAtMs || (a.expiresAtMs === b.expiresAtMs && a.id < b.id);
}

/** Most members, and most other removals, that a removed node is told of. */
const MAX_TOLD = 16;

/**
 * What a removed node is told. It gives others what only it holds: so it hears of members of its enclave, some of which may
 * be new to it, and of those that were removed as well, on which it must not rely.
 */
export function wordToRemoved(members: MemberTable, tombstone: Tombstone): readonly MembershipUpdate[] {
  const enclave = members.get(tombstone.id)?.enclave;
  const there = members.live().filter((member) => isCapable(member) && member.enclave === (enclave ?? member.enclave));
  const others = members.tombstones.all().filter(({ id }) => id !== tombstone.id);
  const latest = others.toSorted((a, b) => b.removedAtMs - a.removedAtMs).slice(0, MAX_TOLD);
  return [
    ...[...latest, tombstone].map((removed) => ({ kind: 'removed', tombstone: removed }) as const),
    ...there.slice(0, MAX_TOLD).map((member) => ({ kind: 'alive', info: memberInfo(member) }) as const),
  ];
}
