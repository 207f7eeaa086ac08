// A lock can take the place of a plain write that only a minority has. Say B has the write, and a read on A finds it:
//
// 1. A looks at the key. Its own reply is empty, B's reply has the write, and neither has a fence.
// 2. A and C promise a lock, and see no value. The lock is granted, and the write will be refused.
// 3. A fetches the write from B. It must not return it.
//
// A write is safe from that once a majority has stored it without a fence, because each later lock then meets it.

import { compareVersions, isLock, type Version } from '../basics/version.js';
import { LOWEST, mayYieldToLock, type Told } from '../wire/votes.js';

/** Counts the voters that have accepted or stored this version, or a later one. */
export function holdersOf(replies: readonly Told[], version: Version): number {
  const isAsNew = (other: Version = LOWEST): boolean => compareVersions(other, version) >= 0;
  return replies.filter(({ decided, held }) => isAsNew(decided?.version) || isAsNew(held?.version)).length;
}

/**
 * Whether the replies prove that no lock can take the place of this plain write. A voter that lacks the write proves
 * nothing, because it may still promise a lock.
 *
 * @param needed how many of these voters must have the write
 */
export function isSafeFromLocks(replies: readonly Told[], version: Version, needed: number): boolean {
  return holdersOf(replies, version) >= needed && !showsRivalLock(replies, version);
}

/** Whether the replies show a lock that has missed this plain write, or still might. */
function showsRivalLock(replies: readonly Told[], version: Version): boolean {
  const hasLock = ({ decided, mayBeLocked }: Told): boolean => !!mayBeLocked && !!decided && isLock(decided.version);
  return mayYieldToLock(replies, version) || replies.some(hasLock);
}
