import { type Budgets, FULL_BUDGETS } from '../ports/budgets.js';
import type { MemoryLimit } from './memory-limit.js';

const MIB = 1024 * 1024;

/** Memory used by an empty node, in bytes. */
export const PROGRAM_BYTES: number = 50 * MIB;

/** The lowest memory limit that a node survives under load, in bytes. */
export const MIN_MEMORY_BYTES: number = 256 * MIB;

/** Memory that is no longer used but not yet freed, in bytes. */
export const GARBAGE_BYTES: number = 96 * MIB;

/**
 * Share of the remaining memory that values may use. Buffers and garbage get the same again. The share is smaller
 * without a process limit, because the machine runs other programs and often other nodes.
 */
const SHARES: Readonly<Record<MemoryLimit['from'], number>> = { cgroup: 1 / 2, ulimit: 1 / 2, machine: 1 / 4 };

/** Returns the default storage limit in bytes, rounded down to whole MiB. Never 0, which would mean unlimited. */
export function defaultStorageCap({ bytes, from }: MemoryLimit): number {
  return Math.max(1, Math.floor(((bytes - PROGRAM_BYTES) * SHARES[from]) / MIB)) * MIB;
}

/** The budgets of the smallest nodes. Each one that values pass through has room for the largest message. */
export const LEAST_BUDGETS: Budgets = {
  bodies: 24 * MIB,
  // Two of the largest values, so that two readers don't keep displacing each other.
  unread: 21 * MIB,
  sessions: 4 * MIB,
  writes: 16 * MIB,
  // A decided value is announced while the slower voters are still receiving it for the vote.
  peerQueue: 21 * MIB,
  frames: 25 * MIB,
  children: 21 * MIB,
  outbox: 11 * MIB,
  ids: 4 * MIB,
  votes: 24 * MIB,
};

/** Returns the memory in use if all budgets are full. A node with an outbox has no children, and doesn't vote. */
export function totalOf(budgets: Budgets): number {
  const { bodies, unread, sessions, writes, peerQueue, frames, children, outbox, ids, votes } = budgets;
  return 2 * (bodies + unread + writes + peerQueue + ids) + sessions + frames + Math.max(children + votes, outbox);
}

/**
 * Returns the memory that the program, a full store and garbage leave for buffers. A storage cap below the default
 * doesn't add to it, because other nodes may share the limit.
 */
function spareBytes(memory: MemoryLimit, storageCap: number): number {
  return Math.min(defaultStorageCap(memory), memory.bytes - PROGRAM_BYTES - storageCap) - GARBAGE_BYTES;
}

/** Whether even the least budgets would exceed the limit if all were full at once. */
export function isTight(memory: MemoryLimit, storageCap: number): boolean {
  return spareBytes(memory, storageCap) < totalOf(LEAST_BUDGETS);
}

/**
 * Divides the spare memory. All budgets grow evenly from `LEAST_BUDGETS` to `FULL_BUDGETS`.
 *
 * @param storageCap in bytes, or 0 if there is none
 */
export function planBudgets(memory: MemoryLimit, storageCap: number): Budgets {
  const spare = spareBytes(memory, storageCap);
  const least = totalOf(LEAST_BUDGETS);
  const full = totalOf(FULL_BUDGETS);
  const fraction = Math.min(1, Math.max(0, (spare - least) / (full - least)));
  const budgets: Record<keyof Budgets, number> = { ...LEAST_BUDGETS };
  for (const name of Object.keys(budgets) as (keyof Budgets)[]) {
    budgets[name] += Math.floor(fraction * (FULL_BUDGETS[name] - LEAST_BUDGETS[name]));
  }
  return budgets;
}
