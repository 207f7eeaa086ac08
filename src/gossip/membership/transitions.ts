import { type HostPort, sameHostPort } from '../address.js';
import type { NodeExtension, NodeInfo } from '../wire/message.js';
import { incarnationOf, isGone, isLive, type Member, type MemberEventKind, speaksExtension } from './member.js';

/** Failed probes in a row that evict, where they are certain: refused or reset. */
export const REFUSALS_TO_EVICT = 3;

/** Who says it: the node itself, or another node about it. */
export type Evidence = 'direct' | 'hearsay';

/** The fields of a member that change by some evidence, and the kind of the event where it is one. */
export interface Verdict {
  readonly fields: Partial<Member>;
  readonly kind?: MemberEventKind;
}

export function addressOf(info: NodeInfo): HostPort {
  return { host: info.address, port: info.httpPort };
}

/**
 * Whether `info` is of a later incarnation than the known one, or an earlier one. `same` also where it cannot be
 * told.
 */
export function compareIncarnations(info: NodeInfo, known: Member): 'later' | 'earlier' | 'same' {
  if (info.extension === undefined || known.extension === undefined) return 'same';
  const { incarnation } = info.extension;
  if (incarnation === known.extension.incarnation) return 'same';
  return incarnation > known.extension.incarnation ? 'later' : 'earlier';
}

/** Whether `info` comes from an incarnation that has said goodbye since. */
export function isFromBeforeGoodbye(info: NodeInfo, known: Member): boolean {
  return known.saidGoodbye && info.extension !== undefined && !isLaterProcess(info.extension, known.extension);
}

/** Of two processes with the same incarnation, the one that is not known yet is the later. */
function isLaterProcess(said: NodeExtension, known: NodeExtension | undefined): boolean {
  return known === undefined || said.incarnation !== known.incarnation || said.instance !== known.instance;
}

/**
 * Whether the member may not know what it was told before. A move alone does not count: two nodes with one id would
 * be new in turn for ever.
 */
export function arrives(kind: MemberEventKind, previous: Member, member: Member): boolean {
  if (kind === 'moved') return incarnationOf(member) !== incarnationOf(previous);
  return kind === 'joined' || kind === 'returned' || kind === 'restarted';
}

/** A node that was not known before. */
export function newMember(info: NodeInfo, evidence: Evidence, nowMs: number, arrival = 1): Member {
  const direct = evidence === 'direct';
  return {
    id: info.id,
    address: addressOf(info),
    gossipPort: info.port,
    enclave: info.enclave,
    extension: info.extension,
    speaksExtension: info.extension !== undefined,
    state: 'alive',
    arrival,
    memberSinceMs: nowMs,
    sinceMs: nowMs,
    failedProbes: 0,
    refusals: 0,
    failedProbeMs: Number.NEGATIVE_INFINITY,
    introduced: direct,
    reachable: false,
    verified: false,
    saidGoodbye: false,
    heardMs: direct ? nowMs : Number.NEGATIVE_INFINITY,
    signOfLifeMs: Number.NEGATIVE_INFINITY,
  };
}

/** A new process has taken the place of the known one. What was known of its state is void. */
export function renewed(known: Member, info: NodeInfo, evidence: Evidence, nowMs: number): Verdict {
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
 * The same process in a later incarnation refutes a suspicion. The row of failed probes stays, because it counts what
 * this node saw itself: a member that can speak but cannot be reached would otherwise refute for ever.
 */
export function refuted(known: Member, info: NodeInfo, evidence: Evidence, nowMs: number): Verdict {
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

/** A dead member says that it is the same process. It has to answer before it counts as alive. */
export function protested(known: Member, info: NodeInfo, evidence: Evidence, nowMs: number): Verdict {
  const heard = evidence === 'direct' ? ({ introduced: true, heardMs: nowMs } as const) : {};
  const reachable = known.reachable && !hasMoved(info, known);
  return { fields: { ...detailsOf(info, known), ...heard, reachable, signOfLifeMs: nowMs }, kind: 'spoke' };
}

/** Whether `info` names the process that is known. */
export function isSameProcess(info: NodeInfo, known: Member): boolean {
  return info.extension !== undefined && info.extension.instance === known.extension?.instance;
}

const NONE_FAILED = { failedProbes: 0, refusals: 0 } as const;
const CLEARED = { ...NONE_FAILED, state: 'alive' } as const;

/** A known node introduces itself. A dead one has to answer as well before it counts as alive. */
export function introduced(known: Member, info: NodeInfo, nowMs: number): Verdict {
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
 * Hearsay about the known incarnation. It changes the address only of members that are in trouble and know no
 * incarnations, and revives none.
 */
export function mentioned(known: Member, info: NodeInfo): Verdict | undefined {
  const settled = known.state === 'alive' && known.reachable;
  if (isGone(known) || settled || speaksExtension(known) || !hasMoved(info, known)) return undefined;
  return { fields: { address: addressOf(info), gossipPort: info.port, reachable: false }, kind: 'moved' };
}

/**
 * A probe failed. The third refusal in a row evicts; silence alone does not (see `Suspicions`). A failed probe of a
 * dead member takes back an answer that it gave before.
 */
export function probeFailed(known: Member, certain: boolean, nowMs: number): Verdict | undefined {
  if (!isLive(known)) return known.reachable ? { fields: { reachable: false } } : undefined;
  const refusals = certain ? known.refusals + 1 : known.refusals;
  const fields = { failedProbes: known.failedProbes + 1, refusals, failedProbeMs: nowMs };
  if (refusals >= REFUSALS_TO_EVICT) return { fields: { ...fields, ...EVICTED }, kind: 'evicted' };
  return known.state === 'alive' ? { fields: { ...fields, state: 'suspect' }, kind: 'suspected' } : { fields };
}

/** Another member says that this one does not answer. */
export function accused(known: Member): Verdict | undefined {
  return known.state === 'alive' ? { fields: { state: 'suspect' }, kind: 'suspected' } : undefined;
}

/** The evidence against a suspect is enough, and includes a failed probe of this node. */
export function markedDead(known: Member): Verdict | undefined {
  return known.state === 'suspect' && known.failedProbes > 0 ? { fields: EVICTED, kind: 'evicted' } : undefined;
}

const EVICTED = { state: 'dead', reachable: false } as const;

/** A request was answered: the row of failed probes is broken. */
export function answered(known: Member): Verdict | undefined {
  if (known.state === 'suspect') return { fields: { ...CLEARED, reachable: true }, kind: 'cleared' };
  if (known.reachable && known.failedProbes === 0) return undefined;
  return { fields: { ...NONE_FAILED, reachable: true } };
}

/** The member answered another member. It lives, though this node may not reach it. */
export function vouched(known: Member): Verdict | undefined {
  if (known.state === 'suspect') return { fields: CLEARED, kind: 'cleared' };
  return known.failedProbes > 0 ? { fields: NONE_FAILED } : undefined;
}

/** A suspect has spoken to this node, and only others had found it silent. */
export function spokeUp(known: Member): Verdict | undefined {
  return known.state === 'suspect' && known.failedProbes === 0 ? { fields: CLEARED, kind: 'cleared' } : undefined;
}

/** Another node has taken the address of the member, which has gone for good. */
export function replaced(): Verdict {
  return { fields: { ...GONE, state: 'left', saidGoodbye: false }, kind: 'left' };
}

/**
 * The member said goodbye in `incarnation`. Where that is later than the known one, a refutation is still on its way:
 * it was sent before the goodbye and must not bring the member back.
 */
export function departed({ extension }: Member, incarnation: number): Verdict {
  const isLater = extension !== undefined && incarnation > extension.incarnation;
  const said = isLater ? { extension: { ...extension, incarnation } } : {};
  return { fields: { ...GONE, ...said, state: 'left', saidGoodbye: true }, kind: 'left' };
}

/** An operator removed the member. */
export function removed(): Verdict {
  return { fields: { ...GONE, state: 'removed' }, kind: 'removed' };
}

/** The removal was undone. `mentioned` makes the failure detector probe the member. */
export function restored(): Verdict {
  return { fields: { state: 'dead', verified: true }, kind: 'mentioned' };
}

const GONE = { reachable: false, introduced: false, verified: false } as const;

/** A member is verified once it has spoken and answered. A dead one must have done both since it died. */
export function verification(known: Member): Verdict | undefined {
  if (!known.introduced || !known.reachable) return undefined;
  if (known.state === 'dead' && known.heardMs >= known.sinceMs) {
    return { fields: { ...CLEARED, verified: true }, kind: 'returned' };
  }
  return known.verified ? undefined : { fields: { verified: true }, kind: 'verified' };
}

type Details = Pick<Member, 'address' | 'formerInstance' | 'gossipPort' | 'enclave' | 'extension' | 'speaksExtension'>;

/**
 * What `info` says about a member. The address object stays the same where the address does. Where an older node has
 * taken the place of one of ours, the incarnation stays as a bound on later ones.
 *
 * Not for hearsay about the known incarnation: older nodes leave out the extension of nodes that they mention.
 */
function detailsOf(info: NodeInfo, known: Member): Details {
  return {
    address: hasMoved(info, known) ? addressOf(info) : known.address,
    gossipPort: info.port,
    enclave: info.enclave,
    extension: extensionOf(info, known),
    formerInstance: isSameProcess(info, known) ? known.formerInstance : known.extension?.instance,
    speaksExtension: info.extension !== undefined,
  };
}

/**
 * A process keeps its seat to its end. Former versions leave it out where they pass on what others say. An older node
 * that has taken the place of a manager is none.
 */
function extensionOf({ extension }: NodeInfo, known: Member): NodeExtension | undefined {
  if (known.extension?.seat === undefined) return extension ?? known.extension;
  const { seat, ...bound } = known.extension;
  if (extension === undefined) return bound;
  const isLeftOut = extension.seat === undefined && extension.instance === known.extension.instance;
  return isLeftOut ? { ...extension, seat } : extension;
}

function hasMoved(info: NodeInfo, known: Member): boolean {
  return !sameHostPort(addressOf(info), known.address);
}
