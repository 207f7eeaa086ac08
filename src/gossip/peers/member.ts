import { isHttps, type Seed } from '../../basics/address.js';
import type { NodeExtension, NodeInfo } from '../../wire/message.js';

/**
 * - `alive`: there is no sign of failure.
 * - `suspect`: its last probe failed, or another member reports a failed probe.
 * - `dead`: evicted. It stays in the table, because an eviction doesn't shrink the quorum.
 * - `left`: it announced that it was leaving, or another node took over its address. Its copies are gone permanently.
 * - `removed`: it was removed, and a tombstone bars it.
 */
export type MemberState = 'alive' | 'suspect' | 'dead' | 'left' | 'removed';

/** What this node knows about another node. Only the member table modifies it. */
export interface Member {
  readonly id: string;
  /** Has a `url` only if `NodeInfo.isHttps` is set. */
  readonly address: Seed;
  readonly gossipPort: number;
  readonly enclave: string;
  /** See `NodeInfo.inbound`. */
  readonly inbound?: boolean | undefined;
  /**
   * Absent if the node never supported the protocol extension. If an upstream node has replaced a repram-node process,
   * this still describes the replaced process. Its incarnation is the lower bound for later ones.
   */
  readonly extension: NodeExtension | undefined;
  /**
   * The instance of the previous process with this id. That process may still be running, for example if an upgrade
   * starts the new process first.
   */
  readonly formerInstance?: string | undefined;
  /**
   * The highest protocol version that both this node and the member's current process speak, or 0 for an upstream node.
   */
  readonly protocol: number;
  readonly state: MemberState;
  /** Whether the member's address is on this node's root list. */
  readonly isRoot?: boolean;
  /** True for a volunteer in an enclave that the roots run (see `Roots`). */
  readonly isNonVoting?: boolean;
  /**
   * A counter that increases each time the member joins, returns or restarts. A change means that the member may have
   * missed earlier updates.
   */
  readonly arrival: number;
  /**
   * Monotonic time at which the node became a member. Reset if it rejoins after leaving or removal, but not after an
   * eviction.
   */
  readonly memberSinceMs: number;
  /** Monotonic time at which the member entered its current state. */
  readonly sinceMs: number;
  /** Number of consecutive failed probes. */
  readonly strikes: number;
  /** How many of `strikes` were refused or reset. Unlike a timeout, that is a definite failure. */
  readonly refusals: number;
  /** Whether only a helper reached the member in its last probe. The helper may know a newer address. */
  readonly isVouchedFor: boolean;
  /** Monotonic time of the last failed probe, or -Infinity. */
  readonly failedProbeMs: number;
  /**
   * Whether the member has sent a message directly to this node. If not, this node only knows it from other nodes'
   * reports.
   */
  readonly introduced: boolean;
  /** Whether the member has answered a request at its current address. Cleared when the member is marked dead. */
  readonly reachable: boolean;
  /**
   * Whether the member has both sent a message to this node and answered a request. Only verified members and voters
   * count towards a quorum, so second-hand reports can't affect writes. Stays set when the member dies, and is cleared
   * when it leaves. An upstream transient loses it when it dies too.
   */
  readonly verified: boolean;
  /** Whether the member announced that it was leaving. Any further messages from this incarnation are stale. */
  readonly saidGoodbye: boolean;
  /** Monotonic time of the member's last message to this node, or -Infinity if there was none. */
  readonly heardMs: number;
  /**
   * Monotonic time at which the member last answered a probe (direct or indirect) or refuted a suspicion. -Infinity if
   * it never has.
   */
  readonly signOfLifeMs: number;
}

export function isLive(member: Member): boolean {
  return member.state === 'alive' || member.state === 'suspect';
}

/** Whether the member left permanently or was removed by an operator. Its copies don't count towards a quorum. */
export function isGone(member: Member): boolean {
  return member.state === 'left' || member.state === 'removed';
}

/** Whether the member runs another implementation, or only such nodes have described it so far. */
export function isUpstream(member: Member): boolean {
  return member.protocol === 0;
}

/** Whether only upstream nodes have described the member. They drop our extension, so it may run repram-node. */
export function isStranger(member: Member): boolean {
  return isUpstream(member) && !member.verified && !member.reachable;
}

/** The opposite of `isUpstream`: the member runs repram-node, and so understands all our extensions. */
export function isOurs(member: Member): member is Member & { readonly extension: NodeExtension } {
  return !isUpstream(member);
}

/** Whether the member is alive, verified and runs repram-node. */
export function isAvailable(member: Member): boolean {
  return member.state === 'alive' && member.verified && isOurs(member);
}

/**
 * Whether the member's copies count towards a quorum. They don't if it is a learner: a node that is about to replace
 * another. Learners still count when the quorum size is calculated, so a migration never reduces the number of copies
 * a write needs. A non-voting volunteer counts for neither.
 */
export function countsForQuorum(member: Member): boolean {
  return member.verified && countsOnceVerified(member);
}

export function countsOnceVerified({ extension, isNonVoting }: Member): boolean {
  return extension?.learner === undefined && !isNonVoting;
}

/**
 * Whether `instance` could be this member's process. The node id alone isn't proof, because two clusters may use the
 * same ids.
 */
export function mayBeProcessOf({ extension, formerInstance }: Member, instance: string | undefined): boolean {
  if (instance === undefined || extension === undefined) return true;
  return instance === extension.instance || instance === formerInstance;
}

/** Returns the member's incarnation, or 0 if it is unknown or doesn't support the protocol extension. */
export function incarnationOf(member: Member | undefined): number {
  return member?.extension?.incarnation ?? 0;
}

/** Returns the monotonic time of the member's last sign of life: a message, a reply or a refutation. */
export function lastSignMs(member: Pick<Member, 'heardMs' | 'signOfLifeMs'>): number {
  return Math.max(member.heardMs, member.signOfLifeMs);
}

/** Returns the member that died, left or was removed first. */
export function longestGone(members: readonly Member[]): Member | undefined {
  let longest: Member | undefined;
  for (const member of members) {
    if (!isLive(member) && (longest === undefined || member.sinceMs < longest.sinceMs)) longest = member;
  }
  return longest;
}

/** Counts the verified members of each enclave, excluding non-voting ones and those that are gone. */
export function verifiedByEnclave(members: Iterable<Member>): ReadonlyMap<string, number> {
  const verified = new Map<string, number>();
  for (const member of members) {
    if (member.verified && !isGone(member) && !member.isNonVoting)
      verified.set(member.enclave, (verified.get(member.enclave) ?? 0) + 1);
  }
  return verified;
}

/** Describes the member for gossip messages. */
export function memberInfo(member: Member): NodeInfo {
  return {
    id: member.id,
    address: member.address.host,
    port: member.gossipPort,
    httpPort: member.address.port,
    ...(isHttps(member.address) && { isHttps: true }),
    enclave: member.enclave,
    ...(member.inbound !== undefined && { inbound: member.inbound }),
    ...(member.extension && { extension: member.extension }),
  };
}

/**
 * - `joined`: a new node became known, or a node rejoined after leaving.
 * - `returned`: a dead member sent a message and answered a request, or has a later incarnation.
 * - `restarted`: a live member has a later incarnation.
 * - `moved`: the member's address changed; `previous` has the old address.
 * - `suspected`: a first probe failed, or another member reports that it is unresponsive.
 * - `overdue`: a suspect has had time to answer, and hasn't. No state change, but it stops counting towards a majority.
 * - `cleared`: a suspect answered.
 * - `refuted`: a suspect raised its incarnation to show that it is alive.
 * - `evicted`: the member was marked dead.
 * - `left`: the member announced that it was leaving, or another node took over its address.
 * - `removed`: the member was removed.
 * - `verified`: a known node has sent a message and answered a request for the first time.
 * - `spoke`: a dead member sent a message. No state change yet.
 * - `mentioned`: another node reports a dead member as alive, or a guarded volunteer as changed. No state change yet.
 * - `mute`: the member accepts requests but sends no messages, so it may not know this node. No state change.
 */
export type MemberEventKind =
  | 'joined'
  | 'returned'
  | 'restarted'
  | 'moved'
  | 'suspected'
  | 'overdue'
  | 'cleared'
  | 'refuted'
  | 'evicted'
  | 'left'
  | 'removed'
  | 'verified'
  | 'spoke'
  | 'mentioned'
  | 'mute';

/** Events that are too frequent or too tentative for the default log level. */
const QUIET: ReadonlySet<MemberEventKind> = new Set([
  'suspected',
  'overdue',
  'cleared',
  'refuted',
  'verified',
  'spoke',
  'mentioned',
  'mute',
]);

export function isQuiet(kind: MemberEventKind): boolean {
  return QUIET.has(kind);
}

/** A change in the member table. `member` is a snapshot after the change, and `previous` a snapshot before it. */
export interface MemberEvent {
  readonly kind: MemberEventKind;
  readonly member: Member;
  readonly previous?: Member;
}

/** Whether the event means that the member now runs as a new process. */
export function isAnotherProcess({ member, previous }: MemberEvent): boolean {
  return previous?.extension !== undefined && member.extension?.instance !== previous.extension.instance;
}

/**
 * Returns a readable reason for an eviction. One refused probe is enough to report refused connections, because the
 * eviction may rest mostly on other members' reports.
 */
export function evictionCause({ refusals }: Member): string {
  return refusals > 0 ? 'refuses connections' : 'does not answer';
}
