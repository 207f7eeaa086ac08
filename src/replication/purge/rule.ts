// The rule for forgetting deletions, as pure functions. `test/model/purges` checks them in every order of events.
//
// Say A, B and C vote, and C is cut off with a copy of a key:
//
// 1. The key is deleted. Later, A and B forget that deletion, and their purge time rises past it.
// 2. C returns, and hears that time. It hasn't checked the purge, so it is behind: it doesn't vote, and A and B refuse
//    its older copies.
// 3. C compares with A, and drops the older copies that A lacks. Now it has checked the purge.

import { isReservedKey } from '../../basics/reserved-keys.js';
import { compareVersions, type Version } from '../../basics/version.js';
import type { PurgeStamp } from '../../wire/purge-stamp.js';
import type { KeyVersion, QuestionOf } from '../../wire/requests.js';
import { compareLists } from '../../wire/voter-list.js';

/** A node without an era belongs to the first one that it meets. */
export function isSameEra(a: PurgeStamp, b: PurgeStamp): boolean {
  return a.era === undefined || b.era === undefined || compareLists(a.era, b.era) === 0;
}

/** Whether the holder has missed a purge that is known. Across eras nobody is behind, so nothing is dropped. */
export function isBehind(holder: PurgeStamp, known: PurgeStamp = holder): boolean {
  return holder.checkedMs < known.ms && isSameEra(holder, known);
}

/** Whether the holder's copy may have been deleted without a trace. */
export function isDoubted({ key, version }: KeyVersion, holder: PurgeStamp, known: PurgeStamp = holder): boolean {
  const purgedMs = isReservedKey(key) ? known.ms : known.valuesMs;
  return version.ms <= purgedMs && holder.checkedMs < purgedMs && isSameEra(holder, known);
}

/** Returns a node's stamp after it has heard a member's. It is the same object if that was no news. */
export function afterHearing(own: PurgeStamp, theirs: PurgeStamp): PurgeStamp {
  const era = own.era ?? theirs.era;
  const isNews = era !== own.era || theirs.ms > own.ms || theirs.valuesMs > own.valuesMs;
  if (!isNews || !isSameEra(own, theirs)) return own;
  return { ...own, era, ms: Math.max(own.ms, theirs.ms), valuesMs: Math.max(own.valuesMs, theirs.valuesMs) };
}

/** A purge, and the node that leads it. */
export interface PurgeName {
  readonly ms: number;
  readonly from: string;
}

/**
 * Whether a member takes a step of a purge. As in Paxos, it follows only the latest purge that it has joined. So of two
 * purges with different members, the later one either stops the earlier one or hears of it.
 */
export function takesStep(
  own: PurgeStamp,
  joined: PurgeName | undefined,
  { step, ms, from }: PurgeName & Pick<QuestionOf<'purge'>, 'step'>,
): boolean {
  if (isBehind(own)) return false;
  const hasJoined = ms === joined?.ms && from === joined.from;
  return hasJoined || (step === 'apply' && ms > Math.max(own.ms, joined?.ms ?? 0));
}

/** A write of this node that got no quorum. */
export interface UnconfirmedWrite {
  readonly version: Version;
  /** The value that it replaced, not counting this node's other unconfirmed writes. */
  readonly replaced: Version | undefined;
  /** Whether another node may have seen it, or one of those other writes. */
  readonly hasLeft: boolean;
}

/**
 * Whether a node that is behind keeps its unconfirmed write.
 *
 * @param theirs the key's version on a member that isn't behind
 */
export function survives({ version, replaced, hasLeft }: UnconfirmedWrite, theirs: Version | undefined): boolean {
  if (theirs === undefined) return replaced === undefined && !hasLeft;
  if (compareVersions(theirs, version) >= 0) return false;
  const order = replaced === undefined ? 1 : compareVersions(theirs, replaced);
  // If the write had arrived and been deleted, the values before it would be gone too.
  return hasLeft ? order === 0 || theirs.origin === version.origin : order >= 0;
}
