// What this node is, and what follows from that. `state-events.ts` changes the record.
//
// Say A, B and C are voters, and C restarts:
//
// 1. C is `seeking`. It serves clients, but isn't ready, and asks A or B before it says 404.
// 2. A admits C, so C is a `member`. Its copy of a new write counts, but it lacks the older values.
// 3. C has copied from A and B, which sets `hasCaughtUp`. The list still names its old process, so its vote is due.
// 4. The next list names C, and C learns the past decisions. Now it votes, is ready, and says 404 by itself.
// 5. C fills up and misses a write. It stays ready, but asks before it says 404 until repair has closed the gap.
// 6. A and B die. C stays ready, because `hasJoined` never resets. Otherwise no node would be left to serve reads.

import type { HostPort } from '../../basics/address.js';
import type { Majority } from '../../basics/majority.js';
import type { Tombstone } from '../../wire/message.js';
import { type FormationState, isSettled } from './formation-states.js';

export interface NodeState {
  // Its phase of life. Nothing undoes these three.
  /** It is shutting down. */
  readonly isDraining: boolean;
  /** Set once an operator has removed it. */
  readonly removal: Tombstone | undefined;
  /** The node that has replaced it in a migration. */
  readonly successor: HostPort | undefined;

  // Its role.
  readonly role: 'member' | 'attached';
  /** It is about to replace another node. */
  readonly isLearner: boolean;
  /** It is a volunteer in an enclave that the roots run. */
  readonly isNonVoting: boolean;

  // Its cluster.
  readonly cluster: FormationState;
  /** It has found no sign of a cluster, and only waits for more seeds to start. */
  readonly awaitsSeeds: boolean;
  /** With a `broken` address, it needs an operator or a new address. If it is `unreachable`, it also misses writes. */
  readonly address: 'works' | 'broken' | 'unreachable';

  /** Whether it reaches a majority of its enclave, directly or through its parent. */
  readonly majority: Majority;
  /**
   * It has lost its majority, most voters have just timed out, or its parent is quiet and no other has accepted it. It
   * may be missing writes, so clients should prefer another node. That is only advice, and changes no quorum.
   */
  readonly isCutOff: boolean;

  // Its data.
  /** It has copied from the other replicas since it found its enclave, or has given up on the silent ones. */
  readonly hasCaughtUp: boolean;
  /** The enclave's values have never fitted into its store. */
  readonly lacksRoom: boolean;
  /** It was full or unreachable, and repair hasn't closed the gap yet. */
  readonly hasMissedWrites: boolean;
  /** It has missed a purge, so it may have copies of deleted values that no deletion outranks. */
  readonly isBehind: boolean;
  /** It is attached, and smaller than the data. It evicts copies and runs no repair, so any copy may be outdated. */
  readonly isCache: boolean;
  /**
   * The parent is `ahead` until this node has copied from it, and `unaskable` if it is an upstream node or in another
   * enclave. `offline` means that a search for a parent has failed. `undefined` during an ordinary reattach, or if
   * this node is in sync with its parent.
   */
  readonly parent: 'ahead' | 'unaskable' | 'offline' | undefined;

  // Its vote.
  /** Whether it knows a voter list. For `mixed`, see `VoterTable.isMixed`. */
  readonly list: 'none' | 'mixed' | 'known';
  /** It is about to become a voter, or is still learning past decisions. */
  readonly isVoteDue: boolean;
  /** The list names this process, and it has learned enough to vote. */
  readonly isVoter: boolean;
  /** As a voter, it had no room for some values of earlier lists. */
  readonly lacksEarlierValues: boolean;
  /** Set for good when it first reaches a majority, and either has its vote or isn't meant to get one. */
  readonly hasJoined: boolean;
}

export type ServingRefusal = 'moved' | 'draining' | 'removed';

/** 1. Does it serve clients? If not, this says why. `moved` comes first, because a redirect is better than a 503. */
export function whyNotServing({ successor, isDraining, removal }: NodeState): ServingRefusal | undefined {
  if (successor !== undefined) return 'moved';
  if (isDraining) return 'draining';
  return removal === undefined ? undefined : 'removed';
}

/**
 * 2. Does it vote, and does its answer count for a quorum read?
 *
 * @param hasAcceptedNextList see `Succession.isClosed`
 */
export function mayVote({ isVoter, isBehind }: NodeState, hasAcceptedNextList: boolean): boolean {
  return isVoter && !isBehind && !hasAcceptedNextList;
}

/** 3. Does its own copy of a value count for a quorum? */
export function ownCopyCounts({ role, isLearner, isNonVoting }: NodeState): boolean {
  return role === 'member' && !isLearner && !isNonVoting;
}

export type UnreadyReason =
  | ServingRefusal
  | 'no-cluster'
  | 'bad-address'
  | 'catching-up'
  | 'no-room'
  | 'becoming-voter'
  | 'no-majority';

/** 4. Is it ready? It is if this returns no reasons. Once it is, missed writes and lost voters don't undo that. */
export function whyNotReady(state: NodeState): readonly UnreadyReason[] {
  const reasons: readonly (UnreadyReason | false)[] = [
    state.successor !== undefined && 'moved',
    state.isDraining && 'draining',
    state.removal !== undefined && 'removed',
    !isSettled(state.cluster) && 'no-cluster',
    state.address !== 'works' && 'bad-address',
    whyNoFirstCopy(state) ?? (awaitsFirstVote(state) && 'becoming-voter'),
    awaitsFirstMajority(state) && 'no-majority',
  ];
  return reasons.filter((reason) => reason !== false);
}

/** Does `/readyz` pass? A rollout may start the missing seeds only after it does, so a wait for them doesn't fail it. */
export function passesReadyProbe(state: NodeState): boolean {
  if (state.awaitsSeeds) return whyNotServing(state) === undefined && state.address === 'works';
  return whyNotReady(state).length === 0;
}

/**
 * 5. May it say 404 for a key that its store lacks? Unlike readiness, this ends whenever the node was full or
 * unreachable. A member that merely loses its majority still says 404, because a plain read may be stale.
 */
export function maySayAbsent(state: NodeState): boolean {
  if (state.role === 'attached') {
    // Asking a parent that is cut off would only fail the read.
    const isBehindParent = state.parent === 'ahead' && state.majority !== 'lost';
    const shouldAsk = state.isCache || state.hasMissedWrites || isBehindParent;
    return !shouldAsk || state.parent === 'unaskable';
  }
  if (state.hasMissedWrites || state.lacksEarlierValues || state.address === 'unreachable') return false;
  return state.hasCaughtUp && !awaitsFirstVote(state) && !awaitsFirstMajority(state);
}

/** May it answer a read with a stored value? A cache does so only offline, when its answers are marked as cut off. */
export function trustsOwnCopies({ isCache, parent }: NodeState): boolean {
  return !isCache || parent === 'offline';
}

/** Has it ever had all of its enclave's values? It needs that to be ready, and to be picked as a new voter. */
export function whyNoFirstCopy({ role, hasCaughtUp, lacksRoom }: NodeState): 'catching-up' | 'no-room' | undefined {
  if (!hasCaughtUp) return 'catching-up';
  return lacksRoom && role === 'member' ? 'no-room' : undefined;
}

/** Has it seen the latest writes, whether or not they fit? It needs that to hand out tasks, or to vet a volunteer. */
export function whyBehind({ majority, hasCaughtUp }: NodeState): 'no-majority' | 'catching-up' | undefined {
  if (majority === 'lost') return 'no-majority';
  return hasCaughtUp ? undefined : 'catching-up';
}

/** Until it has its vote, the cluster can't afford to stop another node. */
export function awaitsFirstVote(state: NodeState): boolean {
  return !state.hasJoined && state.isVoteDue && ownCopyCounts(state);
}

/** Most voters have been missing ever since it found its cluster. They may have values that it has never seen. */
export function awaitsFirstMajority({ hasJoined, role, cluster, list, majority }: NodeState): boolean {
  const isNewMember = !hasJoined && role === 'member' && isSettled(cluster);
  return isNewMember && list === 'known' && majority !== 'held';
}
