// Which of two voter lists wins. `ListAdopter` acts on the verdict.

import { holdsForMajority } from '../../basics/majority.js';
import { compareEras, compareLists, haveNodeInCommon, type Voter, type VoterList } from '../../wire/voter-list.js';

/**
 * How a list relates to this node's own.
 *
 * - `outdated`: it doesn't supersede the own list.
 * - `unmet`: it is later, but this node can't see a majority of its voters. It may simply not have met them yet.
 * - `next`: it is this node's first list, or a later one of the same era.
 * - `replacement`: its era was started to replace the own list, so its voters already wait as long as they have to.
 * - `begun`: a replacement for which an operator has declared that no earlier claims are still held.
 * - `rival`: it comes from another era, which may have decided things at the same time.
 */
export type Verdict = 'outdated' | 'unmet' | 'next' | 'replacement' | 'begun' | 'rival';

/** What this node knows about the voters of any list. */
export interface Sight {
  readonly isNonVoting: boolean;
  /** Whether the voter's own process runs, and whether any process runs in its place. */
  isRunning(voter: Voter): boolean;
  isUp(voter: Voter, list: VoterList): boolean;
  /** Whether this node runs in the voter's place. */
  isSelf(voter: Voter, list: VoterList): boolean;
  /** Whether the voter has left the list for a later era. */
  hasLeft(voter: Voter, list: VoterList): boolean;
  /** Whether the roots run this enclave, but none of them is on the list. */
  isRootless(list: VoterList): boolean;
}

export function verdictOn(list: VoterList, own: VoterList | undefined, sight: Sight): Verdict {
  if (own === undefined) return 'next';
  const isLater = compareLists(list, own) > 0;
  if (compareEras(list.era, own.era) === 0) return isLater ? 'next' : 'outdated';
  if (!winsAcrossEras(list, own, sight)) return isLater ? 'unmet' : 'outdated';
  // An era that follows a loss has a higher count, and keeps a node of the lost list. Only an operator's has no `former`.
  if (list.era.losses <= own.era.losses || !haveNodeInCommon(list, own)) return 'rival';
  return list.former.length === 0 ? 'begun' : 'replacement';
}

function winsAcrossEras(list: VoterList, own: VoterList, sight: Sight): boolean {
  if (outranksAsRoots(list, own, sight)) return true;
  if (outranksAsRoots(own, list, sight)) return false;
  const isRelated = haveNodeInCommon(list, own) || haveNodeInCommon(own, list);
  // A non-voting volunteer follows the roots, also if they have all forgotten its list and started anew.
  return isRelated && !sight.isNonVoting ? compareLists(list, own) > 0 : isStronger(list, own, sight);
}

/** Roots that have a working list ignore the volunteers, so they would never hear of a list without roots. */
function outranksAsRoots(list: VoterList, other: VoterList, sight: Sight): boolean {
  if (sight.isRootless(list) || !sight.isRootless(other)) return false;
  return strengthOf(list, sight, (voter) => sight.hasLeft(voter, list)) === RUNNING;
}

/**
 * Lists that have no node in common may come from two clusters, and one of them may have no majority here. That list
 * must not take over, unless most voters have left the other one. No two lists may be stronger than each other, or this
 * node would switch between them forever.
 */
function isStronger(list: VoterList, own: VoterList, sight: Sight): boolean {
  const isLater = compareLists(list, own) > 0;
  if (isLater && holdsForMajority(own.voters, (voter) => sight.hasLeft(voter, own))) return true;
  // A voter that has given up a list for a later one doesn't count towards its majority. That includes this node.
  const hasLeft = (voter: Voter): boolean => sight.hasLeft(voter, list) || (!isLater && sight.isSelf(voter, list));
  const strength = strengthOf(list, sight, hasLeft);
  const ownStrength = strengthOf(own, sight, (voter) => sight.hasLeft(voter, own));
  return strength === ownStrength ? strength > ABSENT && isLater : strength > ownStrength;
}

/** The strength of a list says what most of its voters are. */
const ABSENT = 0;
const RESTARTED = 1;
const RUNNING = 2;

function strengthOf(list: VoterList, sight: Sight, hasLeft: (voter: Voter) => boolean): number {
  if (holdsForMajority(list.voters, (voter) => !hasLeft(voter) && sight.isRunning(voter))) return RUNNING;
  return holdsForMajority(list.voters, (voter) => !hasLeft(voter) && sight.isUp(voter, list)) ? RESTARTED : ABSENT;
}
