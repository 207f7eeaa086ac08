import type { HostPort } from '../address.js';
import type { NodeExtension, NodeInfo } from '../wire/message.js';

/**
 * - `alive`: nothing stands against it.
 * - `suspect`: its last probe or probes failed, or another member says so of its own.
 * - `dead`: evicted. Remembered: an eviction does not shrink the quorum.
 * - `left`: it said that it leaves, or another node has taken its address. Its copy is gone for good.
 * - `removed`: an operator removed it. A tombstone bars it.
 */
export type MemberState = 'alive' | 'suspect' | 'dead' | 'left' | 'removed';

/** Another node as this one sees it. Changed only by the member table. */
export interface Member {
  readonly id: string;
  readonly address: HostPort;
  readonly gossipPort: number;
  readonly enclave: string;
  /**
   * Absent for a node that never knew the extension. Where an older node has taken the place of one of ours, it is
   * that of the former process, as a bound on later incarnations.
   */
  readonly extension: NodeExtension | undefined;
  /** The instance of the previous process with this id. It may still be running, as in a start-first update. */
  readonly formerInstance?: string | undefined;
  /** Whether the node knows the extension, by the latest it said of itself. */
  readonly speaksExtension: boolean;
  readonly state: MemberState;
  /**
   * Counts the arrivals that this node has seen. It rises when the member joins, returns or restarts: it may not know
   * what it was told before.
   */
  readonly arrival: number;
  /** Monotonic time since which it has belonged to the cluster. Its death does not end that, leaving and removal do. */
  readonly memberSinceMs: number;
  /** Monotonic time at which it entered `state`. */
  readonly sinceMs: number;
  /** Failed probe rounds in a row. */
  readonly failedProbes: number;
  /** Failed probes among them that were refused or reset. These are certain evidence, unlike silence. */
  readonly refusals: number;
  /** Monotonic time of the last failed probe; -Infinity before the first. */
  readonly failedProbeMs: number;
  /** It has spoken to this node itself. Until then it is known by hearsay. */
  readonly introduced: boolean;
  /** A request to its present address was answered since it was last marked dead. */
  readonly reachable: boolean;
  /**
   * It has both spoken and answered at least once. Only verified members count towards a quorum, so hearsay costs
   * writes nothing. Stays when the member dies, ends when it leaves.
   */
  readonly verified: boolean;
  /** It said itself that it leaves. Other messages of this incarnation were sent before that, and come late. */
  readonly saidGoodbye: boolean;
  /** Monotonic time at which it last spoke to this node; -Infinity before. */
  readonly heardMs: number;
  /** Monotonic time at which it last answered this node or one that asked for it, or refuted; -Infinity before. */
  readonly signOfLifeMs: number;
}

/** Whether the member takes part: neither dead nor gone. */
export function isLive(member: Member): boolean {
  return member.state === 'alive' || member.state === 'suspect';
}

/** Whether the member has left for good or was removed by an operator. Its copies count no more. */
export function isGone(member: Member): boolean {
  return member.state === 'left' || member.state === 'removed';
}

/** Whether the member knows the extension. Others must be sent only what older nodes understand. */
export function speaksExtension(member: Member): member is Member & { readonly extension: NodeExtension } {
  return member.speaksExtension && member.extension !== undefined;
}

/** Whether the member is alive and verified, and knows the extension. */
export function isCapable(member: Member): boolean {
  return member.state === 'alive' && member.verified && speaksExtension(member);
}

/** Whether the member takes several writes in one message, and passes them on. */
export function spreads({ speaksExtension, extension }: Member): boolean {
  return speaksExtension && extension?.spreads === true;
}

/**
 * Whether the copies of the member count for a quorum. A learner still belongs to the nodes that a quorum is taken over, so
 * that a move never makes writes rest on fewer copies.
 */
export function countsForQuorum({ verified, extension }: Member): boolean {
  return verified && extension?.learner === undefined;
}

/** Two clusters may use the same node ids, so the id alone doesn't show that a message comes from this member. */
export function mayBeProcessOf({ extension, formerInstance }: Member, instance: string | undefined): boolean {
  return (
    instance === undefined || extension === undefined || instance === extension.instance || instance === formerInstance
  );
}

/** The incarnation others know the member by; 0 for a node that does not know the extension. */
export function incarnationOf(member: Member): number {
  return member.extension?.incarnation ?? 0;
}

/** Monotonic time of the last sign of life that this node had: a message, an answer or a refutation. */
export function lastSignMs(member: Member): number {
  return Math.max(member.heardMs, member.signOfLifeMs);
}

/** Of those that are not live, the one that has been so for longest. */
export function longestGone(members: readonly Member[]): Member | undefined {
  let longest: Member | undefined;
  for (const member of members) {
    if (!isLive(member) && (longest === undefined || member.sinceMs < longest.sinceMs)) longest = member;
  }
  return longest;
}

/** Counts verified members that have not gone, by enclave. */
export function verifiedByEnclave(members: Iterable<Member>): ReadonlyMap<string, number> {
  const verified = new Map<string, number>();
  for (const member of members) {
    if (member.verified && !isGone(member)) verified.set(member.enclave, (verified.get(member.enclave) ?? 0) + 1);
  }
  return verified;
}

/** The member as gossip tells others about it. */
export function memberInfo(member: Member): NodeInfo {
  return {
    id: member.id,
    address: member.address.host,
    port: member.gossipPort,
    httpPort: member.address.port,
    enclave: member.enclave,
    ...(member.extension && { extension: member.extension }),
  };
}

/**
 * - `joined`: a node became known, or came back after leaving.
 * - `returned`: a dead member lives: it spoke and answered, or there is a later incarnation of it.
 * - `restarted`: there is a later incarnation of a live member.
 * - `moved`: a member's address changed; `previous` has the old one.
 * - `suspected`: a first probe failed, or another member says that it does not answer.
 * - `cleared`: a suspect answered. `refuted`: it took a later incarnation to say that it lives.
 * - `evicted`: it was marked dead.
 * - `left`: it said so, or another node has taken its address.
 * - `removed`: an operator removed it.
 * - `verified`: a known node has spoken and answered for the first time.
 * - `spoke`, `mentioned`: no change yet: a dead member spoke, or others mention it as if it lived.
 * - `mute`: no change either: it answers, and says nothing itself. It may not know this node.
 */
export type MemberEventKind =
  | 'joined'
  | 'returned'
  | 'restarted'
  | 'moved'
  | 'suspected'
  | 'cleared'
  | 'refuted'
  | 'evicted'
  | 'left'
  | 'removed'
  | 'verified'
  | 'spoke'
  | 'mentioned'
  | 'mute';

/** Changes too common, or too tentative, to be told at the usual log level. */
const QUIET: ReadonlySet<MemberEventKind> = new Set([
  'suspected',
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

/** A change in the member table. `member` and `previous` are copies of the state after it and before. */
export interface MemberEvent {
  readonly kind: MemberEventKind;
  readonly member: Member;
  readonly previous?: Member;
}

/** Whether another process has taken the place of the one that held the member's copies. */
export function isAnotherProcess({ member, previous }: MemberEvent): boolean {
  return previous?.extension !== undefined && member.extension?.instance !== previous.extension.instance;
}

/**
 * Why a member was evicted, for people. Other members may have decided that, so the probes of this node need not have
 * failed. A single refusal is reported as one.
 */
export function evictionCause({ refusals }: Member): string {
  return refusals > 0 ? 'refuses connections' : 'does not answer';
}
