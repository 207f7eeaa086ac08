import { isHttps, type Seed, sameHostPort } from '../../basics/address.js';
import type { NodeExtension, NodeInfo } from '../../wire/message.js';
import { protocolOf } from '../../wire/protocol.js';
import { originOf, type Route } from '../../wire/sopholeth.js';
import { incarnationOf, isGone, isLive, isUpstream, type Member, type MemberEventKind } from './member.js';
import { isUpstreamTransient } from './upstream-transients.js';

/** A member is evicted after this many probes in a row are refused or reset. */
export const REFUSALS_TO_EVICT = 3;

/** Whether information comes from the node itself or from another node. */
export type Evidence = 'direct' | 'hearsay';

/** The changes to apply to a member, and the event to emit, if any. */
export interface MemberChange {
  readonly fields: Partial<Member>;
  readonly kind?: MemberEventKind;
}

export function addressOf(info: Route): Seed {
  const url = info.isHttps && originOf(info);
  return { host: info.address, port: info.httpPort, ...(url && { url }) };
}

/** Compares the incarnation in `info` with the known one. Returns `same` if either is missing. */
export function compareIncarnations(info: NodeInfo, known: Member): 'later' | 'earlier' | 'same' {
  if (info.extension === undefined || known.extension === undefined) return 'same';
  const { incarnation } = info.extension;
  if (incarnation === known.extension.incarnation) return 'same';
  return incarnation > known.extension.incarnation ? 'later' : 'earlier';
}

/** Whether `info` comes from an incarnation that has since left. */
export function isFromBeforeGoodbye(info: NodeInfo, known: Member): boolean {
  return known.saidGoodbye && info.extension !== undefined && !isLaterProcess(info.extension, known.extension);
}

/**
 * Whether `said` describes a later process than `known`. A different instance counts as later even if the incarnations
 * are equal.
 */
function isLaterProcess(said: NodeExtension, known: NodeExtension | undefined): boolean {
  return known === undefined || said.incarnation !== known.incarnation || said.instance !== known.instance;
}

/**
 * Whether the member has joined, returned or restarted, and so may have missed earlier updates. An address change alone
 * doesn't count, because two nodes with the same id would trigger it endlessly.
 */
export function arrives(kind: MemberEventKind, previous: Member, member: Member): boolean {
  if (kind === 'moved') return incarnationOf(member) !== incarnationOf(previous);
  return kind === 'joined' || kind === 'returned' || kind === 'restarted';
}

export function newMember(info: NodeInfo, evidence: Evidence, nowMs: number, arrival = 1): Member {
  const direct = evidence === 'direct';
  return {
    id: info.id,
    address: addressOf(info),
    gossipPort: info.port,
    enclave: info.enclave,
    inbound: info.inbound,
    extension: info.extension,
    protocol: protocolOf(info.extension),
    state: 'alive',
    isRoot: false,
    isNonVoting: false,
    arrival,
    memberSinceMs: nowMs,
    sinceMs: nowMs,
    ...NONE_FAILED,
    failedProbeMs: Number.NEGATIVE_INFINITY,
    introduced: direct,
    reachable: false,
    verified: false,
    saidGoodbye: false,
    heardMs: direct ? nowMs : Number.NEGATIVE_INFINITY,
    signOfLifeMs: Number.NEGATIVE_INFINITY,
  };
}

/** Resets a member's state after a new process has replaced the known one. */
export function renewed(known: Member, info: NodeInfo, evidence: Evidence, nowMs: number): MemberChange {
  const direct = evidence === 'direct';
  const fields = {
    ...detailsOf(info, known),
    ...CLEARED,
    introduced: direct,
    reachable: false,
    saidGoodbye: false,
    heardMs: direct ? nowMs : known.heardMs,
  } as const;
  if (!isLive(known)) return { fields, kind: 'returned' };
  return { fields, kind: hasMoved(info, known) ? 'moved' : 'restarted' };
}

/**
 * The same process refutes a suspicion with a later incarnation. The count of failed probes is kept, because it
 * reflects this node's own observations. Otherwise a member that can send but not receive could refute forever.
 */
export function refuted(known: Member, info: NodeInfo, evidence: Evidence, nowMs: number): MemberChange {
  const direct = evidence === 'direct';
  const moved = hasMoved(info, known);
  const fields = {
    ...detailsOf(info, known),
    state: 'alive',
    introduced: known.introduced || direct,
    reachable: known.reachable && !moved,
    saidGoodbye: false,
    heardMs: direct ? nowMs : known.heardMs,
    signOfLifeMs: nowMs,
  } as const;
  if (!isLive(known)) return { fields: { ...fields, ...CLEARED }, kind: 'returned' };
  if (moved) return { fields: { ...fields, ...CLEARED }, kind: 'moved' };
  return known.state === 'suspect' ? { fields, kind: 'refuted' } : { fields };
}

/**
 * Handles a refutation from a member that is marked dead. The member must also answer a request before it counts as
 * alive.
 */
export function protested(known: Member, info: NodeInfo, evidence: Evidence, nowMs: number): MemberChange {
  const heard = evidence === 'direct' ? ({ introduced: true, heardMs: nowMs } as const) : {};
  const reachable = known.reachable && !hasMoved(info, known);
  return { fields: { ...detailsOf(info, known), ...heard, reachable, signOfLifeMs: nowMs }, kind: 'spoke' };
}

export function isSameProcess(info: NodeInfo, known: Member): boolean {
  return info.extension !== undefined && info.extension.instance === known.extension?.instance;
}

/** Whether a change lowers the incarnation of the same process at the same address. */
export function goesBack(known: Member, { fields: { extension, address = known.address } }: MemberChange): boolean {
  if (extension === undefined || extension.instance !== known.extension?.instance) return false;
  return extension.incarnation < known.extension.incarnation && sameHostPort(address, known.address);
}

const NONE_FAILED = { strikes: 0, refusals: 0, isVouchedFor: false } as const;
const CLEARED = { ...NONE_FAILED, state: 'alive' } as const;

/** A known node introduces itself. A dead member must also answer a request before it counts as alive. */
export function introduced(known: Member, info: NodeInfo, nowMs: number): MemberChange {
  const moved = hasMoved(info, known);
  const fields = {
    ...detailsOf(info, known),
    introduced: true,
    reachable: known.reachable && !moved,
    saidGoodbye: false,
    heardMs: nowMs,
  };
  const afresh = { ...fields, ...CLEARED } as const;
  if (isGone(known)) return { fields: afresh, kind: 'joined' };
  if (known.state === 'dead') return { fields, kind: 'spoke' };
  return moved ? { fields: afresh, kind: 'moved' } : { fields };
}

/**
 * Handles another node's report about a member whose incarnation hasn't changed. Such a report never revives a member.
 * It can only update the address of an upstream node, and is ignored if that node is alive and reachable at its current
 * address.
 */
export function mentioned(known: Member, info: NodeInfo): MemberChange | undefined {
  const isAnswering = known.state === 'alive' && known.reachable;
  const mayHaveMoved = isUpstream(known) && !isGone(known) && !isAnswering;
  if (!mayHaveMoved || !hasMoved(info, known)) return undefined;
  return { fields: { address: addressOf(info), gossipPort: info.port, reachable: false }, kind: 'moved' };
}

/**
 * Handles a failed probe. Three refused connections in a row evict the member, but timeouts alone don't (see
 * `Suspicions`). If the member is already dead, it is only marked unreachable.
 */
export function probeFailed(known: Member, certain: boolean, nowMs: number): MemberChange | undefined {
  if (!isLive(known)) return known.reachable ? { fields: { reachable: false } } : undefined;
  const refusals = certain ? known.refusals + 1 : known.refusals;
  const fields = { strikes: known.strikes + 1, refusals, failedProbeMs: nowMs };
  if (refusals >= REFUSALS_TO_EVICT) return { fields: { ...fields, ...evicted(known) }, kind: 'evicted' };
  return known.state === 'alive' ? { fields: { ...fields, state: 'suspect' }, kind: 'suspected' } : { fields };
}

/** Marks an alive member as suspect after another node reports it as unresponsive. */
export function accused(known: Member): MemberChange | undefined {
  return known.state === 'alive' ? { fields: { state: 'suspect' }, kind: 'suspected' } : undefined;
}

/** Evicts a suspect, provided that one of this node's own probes has failed. */
export function markedDead(known: Member): MemberChange | undefined {
  return known.state === 'suspect' && known.strikes > 0 ? { fields: evicted(known), kind: 'evicted' } : undefined;
}

/** A dead member still counts for the quorum. A transient doesn't, because a closed laptop must not block writes. */
function evicted(known: Member): Partial<Member> {
  return { state: 'dead', reachable: false, ...(isUpstreamTransient(known) && { verified: false }) };
}

/** The member answered a request, which resets the count of failed probes. */
export function answered(known: Member): MemberChange {
  if (known.state === 'suspect') return { fields: { ...CLEARED, reachable: true }, kind: 'cleared' };
  return { fields: { ...NONE_FAILED, reachable: true } };
}

/** The member answered an indirect probe. It is alive, although this node may not be able to reach it. */
export function vouched(known: Member): MemberChange {
  const fields = { ...CLEARED, isVouchedFor: true };
  return known.state === 'suspect' ? { fields, kind: 'cleared' } : { fields };
}

/** A message from a suspect clears the suspicion, unless this node's own probes have failed. */
export function spokeUp(known: Member): MemberChange | undefined {
  return known.state === 'suspect' && known.strikes === 0 ? { fields: CLEARED, kind: 'cleared' } : undefined;
}

const GONE = { reachable: false, introduced: false, verified: false } as const;

/** Another node has taken over the member's address, so the member counts as having left. */
export const REPLACED: MemberChange = { fields: { ...GONE, state: 'left', saidGoodbye: false }, kind: 'left' };

/**
 * Handles a member that announced its departure. `incarnation` can be later than the known one if a refutation is still
 * in flight. It is recorded so that the refutation can't bring the member back.
 */
export function departed({ extension }: Member, incarnation: number): MemberChange {
  const isLater = extension !== undefined && incarnation > extension.incarnation;
  const said = isLater ? { extension: { ...extension, incarnation } } : {};
  return { fields: { ...GONE, ...said, state: 'left', saidGoodbye: true }, kind: 'left' };
}

export const REMOVED: MemberChange = { fields: { ...GONE, state: 'removed' }, kind: 'removed' };

/** Marks a member as dead after its removal was undone. The `mentioned` event makes the failure detector probe it. */
export const RESTORED: MemberChange = { fields: { state: 'dead', verified: true }, kind: 'mentioned' };

/**
 * A member is verified once it has sent a message and answered a request. A dead member returns once it has done both
 * since its eviction.
 */
export function verification(known: Member): MemberChange | undefined {
  if (!known.introduced || !known.reachable) return undefined;
  if (known.state === 'dead' && known.heardMs >= known.sinceMs) {
    return { fields: { ...CLEARED, verified: true }, kind: 'returned' };
  }
  return known.verified ? undefined : { fields: { verified: true }, kind: 'verified' };
}

type MemberDetails = Pick<
  Member,
  'address' | 'formerInstance' | 'gossipPort' | 'enclave' | 'inbound' | 'extension' | 'protocol'
>;

/**
 * Extracts a member's details from `info`. Reuses the address object if the address is unchanged. If an upstream node
 * has replaced a repram-node process, the incarnation is kept as a lower bound for later ones.
 *
 * Don't use this for a second-hand report with an unchanged incarnation, because upstream nodes drop the extension from
 * such reports.
 */
function detailsOf(info: NodeInfo, known: Member): MemberDetails {
  const extension = extensionOf(info, known);
  return {
    address: hasMoved(info, known) ? addressOf(info) : known.address,
    gossipPort: info.port,
    enclave: info.enclave,
    inbound: info.inbound,
    extension,
    formerInstance: isSameProcess(info, known) ? known.formerInstance : known.extension?.instance,
    protocol: protocolOf(info.extension && extension),
  };
}

/**
 * Returns the extension data to store. A root drops a volunteer's slot when it forwards a description, so the known
 * slot is kept for the same process. An upstream node that replaces a manager doesn't inherit its slot.
 */
function extensionOf({ extension }: NodeInfo, { extension: known }: Member): NodeExtension | undefined {
  if (known === undefined) return extension;
  const { heldSlot, ...bound } = known;
  if (extension === undefined) return bound;
  return heldSlot && extension.instance === known.instance ? { heldSlot, ...extension } : extension;
}

/** A report without `isHttps` changes nothing, because REPRAM nodes drop that flag when they forward it. */
function hasMoved(info: NodeInfo, known: Member): boolean {
  return !sameHostPort(addressOf(info), known.address) || (info.isHttps === true && !isHttps(known.address));
}
