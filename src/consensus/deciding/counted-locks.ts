// Only for nodes of 0.10.0, which have no fences. Delete this file when they can no longer join, together with
// `list/counting-period`, `memory/replaced-locks` and `COPIED_MARK`.
//
// Without fences, a write may be confirmed although some voter has a vote for a lock. So a proposer that finds a lock
// under a plain write counts the votes for it:
//
// - If a majority has voted for a lock, the lock is in force, and the write wasn't confirmed. The proposer restores it.
// - If a majority hasn't, the lock was never decided or has ended. The proposer ignores it.
// - If too few voters answer to tell, the write stays, and takes over the lock's hold (see `replaced-locks`).

import { isLock } from '../../basics/version.js';
import { COPIED_MARK, type Told } from '../../wire/votes.js';
import { type KeyState, stateOf } from './key-state.js';

/** @param needed the size of a majority */
export function standingOfLock(told: readonly Told[], needed: number): 'in force' | 'void' | 'in doubt' {
  if (told.filter(provesLock).length >= needed) return 'in force';
  // A blocked voter may have forgotten the lock.
  return told.filter((each) => !hasLock(each) && !each.waitMs).length >= needed ? 'void' : 'in doubt';
}

/** Combines the replies as if nobody had voted for a lock. */
export function stateWithoutLocks(told: readonly Told[]): KeyState {
  return stateOf(told.map((each) => (hasLock(each) ? { kind: 'told', held: each.held } : each)));
}

function hasLock({ decided }: Told): boolean {
  return decided !== undefined && isLock(decided.version);
}

/** A new voter may have copied its vote from a voter that missed the release. */
function provesLock(told: Told): boolean {
  return hasLock(told) && told.accepted?.origin.includes(COPIED_MARK) === false;
}
