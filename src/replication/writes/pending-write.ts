import { holdsForMajority, majorityOf } from '../../basics/majority.js';
import { countsOnceVerified, isAnotherProcess, type Member, type MemberEvent } from '../../gossip/peers/member.js';
import type { Peers } from '../../gossip/peers/peers.js';
import { type Counted, isUp } from '../../gossip/peers/voter-table.js';
import { bothWarnings, type LossWarning, OVERTAKEN } from '../../wire/loss-warnings.js';
import { isIn, isLater, type Witness } from '../../wire/voter-list.js';
import type { AckWaiter } from '../outgoing-write.js';
import type { Quorums } from '../quorums.js';
import { takesKey } from '../upstream-keys.js';

/** What all pending writes of a node share. */
export interface WriteContext {
  readonly peers: Peers;
  readonly quorums: Quorums;
}

const NOBODY: readonly string[] = [];

/** How a write differs from one that this node has stored for its own client. */
export interface WriteTerms {
  /** Whether this node has stored the write. */
  readonly isHeld: boolean;
  /** The `--replication` of the child that sent it, or 0. */
  readonly replication: number;
  /** Set if the write is for another enclave. */
  readonly enclave?: string | undefined;
  /** Called for each further member that acknowledges after the quorum. */
  readonly onLateCopy?: ((id: string) => void) | undefined;
}

export const OWN_WRITE: WriteTerms = { isHeld: true, replication: 0 };

/** A member that has stored the write. */
interface Holder {
  readonly id: string;
  /** Whether its copy counts. `undefined` if it still may, once this node has met its process. */
  readonly isCopy: boolean | undefined;
  readonly witness: Witness | undefined;
}

/**
 * A write waiting for its quorum (see `Quorums`). It uses arrays because only a few members acknowledge a write, and
 * allocating sets would dominate the cost.
 *
 * A voter's ACK counts only if the voter knew no later list than this node does. The voters of the next list tell the
 * old voters about it before they copy their values, so they get every write that has counted.
 */
export class PendingWrite implements AckWaiter {
  onEnd: (() => void) | undefined;
  readonly #context: WriteContext;
  readonly #terms: WriteTerms;
  /** This process, and the list that it had when the write started. */
  readonly #own: Witness;
  #lossWarning: LossWarning | undefined;
  /** Number of copies needed in addition to this node's own. */
  #copies: number;
  /** Whether the write started before this node knew the voter list, which may show that it needs more copies. */
  readonly #isEarly: boolean;
  #onSettled: ((reached: boolean) => void) | undefined;
  /** Bounded by the size of the enclave. */
  readonly #holders: Holder[] = [];
  /** The members that can acknowledge the write. `undefined` if any member may, because the write is forwarded. */
  readonly #asked: readonly string[] | undefined;
  /** Members that can no longer acknowledge the write. */
  #lost: readonly string[] = NOBODY;
  /** Members that answered but had no room for the write. */
  #full: readonly string[] = NOBODY;
  /** Upstream nodes that can't take the write. It needs as many copies as it would without them. */
  #unable: readonly string[] = NOBODY;

  /** @param onSettled called once */
  constructor(
    context: WriteContext,
    key: string,
    asked: readonly string[] | undefined,
    onSettled: (reached: boolean) => void,
    terms: WriteTerms = OWN_WRITE,
  ) {
    this.#context = context;
    this.#terms = terms;
    this.#own = context.peers.voterTable.witness;
    const mayHaveUpstream = terms.enclave !== undefined || context.peers.voterTable.upstreamReplicas.length > 0;
    if (mayHaveUpstream) {
      const unable = context.quorums.upstreamIn(terms.enclave).filter((member) => !takesKey(member, key));
      this.#unable = unable.map(({ id }) => id);
    }
    this.#copies = this.#copiesNeeded;
    this.#isEarly = context.peers.voterTable.list === undefined && !context.peers.voterTable.isUnlisted;
    this.#asked = asked;
    this.#onSettled = onSettled;
  }

  /** The members' loss warnings so far and this node's own, combined. */
  get lossWarning(): LossWarning | undefined {
    return this.#mayMissDecision ? bothWarnings(this.#lossWarning, OVERTAKEN) : this.#lossWarning;
  }

  /** The ids of the nodes whose copies count, which may include this node. */
  get holders(): readonly string[] {
    const ids = this.#holders.filter((holder) => this.#counts(holder)).map(({ id }) => id);
    return this.#ownCopies > 0 ? [this.#context.peers.self.id, ...ids] : ids;
  }

  get takesLateAcks(): boolean {
    return this.#terms.onLateCopy !== undefined;
  }

  get isWaiting(): boolean {
    return this.#onSettled !== undefined;
  }

  /** Whether the quorum is complete. With this node's own copy, that may be so from the start. */
  get isReached(): boolean {
    const { enclave, replication } = this.#terms;
    if (enclave !== undefined)
      return this.#context.quorums.isReachedIn(
        enclave,
        this.#holders.map(({ witness }) => witness),
        replication,
        this.#unable.length,
      );
    const { voterTable } = this.#context.peers;
    let copies = 0;
    for (const holder of this.#holders) if (this.#counts(holder)) copies++;
    if (this.#isEarly && voterTable.list !== undefined && copies < this.#copiesNeeded) return false;
    return copies >= this.#copies && (!this.#context.quorums.writesNeedVoters || this.#hasVoters);
  }

  /** Whether the members that have acknowledged, or still can, would make a quorum. */
  get isPossible(): boolean {
    if (this.#terms.enclave !== undefined) return true;
    const { peers, quorums } = this.#context;
    const { list, hasVoters } = peers.voterTable;
    const needsVoters = list !== undefined && quorums.writesNeedVoters;
    if (this.#lost.length === 0)
      return (this.#asked?.length ?? this.#copies) >= this.#copies && (!needsVoters || hasVoters);
    const holds = (id: string): boolean => this.#holders.some((holder) => holder.id === id);
    const mayHold = (id: string): boolean => holds(id) || !this.#lost.includes(id);
    if (this.#asked !== undefined && this.#asked.filter(mayHold).length < this.#copies) return false;
    // A voter that is stopping or has restarted is about to leave the list, and the write may then have a majority.
    const mayCount = (node: Counted): boolean =>
      typeof node === 'object'
        ? holds(node.id) || (node.state !== 'dead' && !this.#full.includes(node.id))
        : isUp(node);
    return !needsVoters || holdsForMajority(peers.voterTable.nodesOf(list.voters), mayCount);
  }

  /** Records a member's reply. Duplicates are ignored. */
  settled(member: Member, isTaken: boolean, lossWarning?: LossWarning, witness?: Witness): void {
    if (!this.isWaiting) {
      const { onLateCopy } = this.#terms;
      const isSpareCopy = isTaken && this.isReached;
      if (onLateCopy && isSpareCopy && this.#addHolder(member, witness)) onLateCopy(member.id);
      return;
    }
    this.#lossWarning = bothWarnings(this.#lossWarning, lossWarning);
    if (!isTaken) return this.#refused(member, witness);
    this.#addHolder(member, witness);
    const { voterTable } = this.#context.peers;
    if (this.#terms.enclave === undefined && isLater(witness?.list, voterTable.list)) voterTable.doubts.add(member);
    if (this.isReached) this.settle(true);
  }

  /** Records that an upstream node has rejected the write, because it is too large or that node is full. */
  excuse({ id }: Member): void {
    const isCounted = this.#context.quorums.upstreamIn(this.#terms.enclave).some((member) => member.id === id);
    if (!isCounted || this.#unable.includes(id)) return;
    this.#unable = [...this.#unable, id];
    this.#copies = Math.min(this.#copies, this.#copiesNeeded);
    if (this.isReached) this.settle(true);
  }

  /** Returns true if that is one more copy. */
  #addHolder(member: Member, witness: Witness | undefined): boolean {
    const { id } = member;
    for (const holder of this.#holders) if (holder.id === id) return false;
    const isCopy = this.#context.peers.voterTable.countsCopyOf(member);
    this.#holders.push({ id, isCopy: isCopy || (countsOnceVerified(member) && undefined), witness });
    return isCopy;
  }

  /** Only an answer has a witness. A member that hasn't met this node ignores its writes, and is asked again later. */
  #refused({ id, verified }: Member, witness: Witness | undefined): void {
    if (witness !== undefined) this.#full = [...this.#full, id];
    if (witness !== undefined || verified) this.#lose(id);
  }

  /**
   * Applies a membership change. A restarted member has lost its copy, and a member that is gone sends no ACK. Fewer
   * copies are enough only if an operator removed the member, but not if it leaves, because its handover may not
   * include the write.
   */
  memberChanged(event: MemberEvent): void {
    const { kind, member } = event;
    if (kind === 'removed') this.#copies = Math.min(this.#copies, this.#copiesNeeded);
    const isBack = kind === 'restarted' || kind === 'moved' || kind === 'returned';
    const at = isBack && isAnotherProcess(event) ? this.#holders.findIndex(({ id }) => id === member.id) : -1;
    if (at >= 0) this.#holders.splice(at, 1);
    const isOut = kind === 'evicted' || kind === 'left' || kind === 'removed';
    if (this.isReached) this.settle(true);
    else if (at >= 0 || isOut) this.#lose(member.id);
  }

  /** Finishes the write, with or without a quorum. Only the first call has an effect. */
  settle(reached: boolean): void {
    const onSettled = this.#onSettled;
    // The write stays queued for other members for a while. Drop the callback so that the client's request can be
    // garbage collected.
    this.#onSettled = undefined;
    if (onSettled === undefined) return;
    this.onEnd?.();
    onSettled(reached);
  }

  /**
   * Whether an earlier list may have decided the key without any of the nodes that have acknowledged. Say A and B store
   * the write while five nodes vote. C, D and E grant a lock on that key, and then leave. A and B are now a majority,
   * but their ACKs are from before the lock, so they carry no loss warning.
   */
  get #mayMissDecision(): boolean {
    const { peers, quorums } = this.#context;
    const { list } = peers.voterTable;
    // Only a first list, or one from `begin`, has no previous voters. It takes over no decisions.
    if (list === undefined || list.former.length === 0 || this.#terms.enclave !== undefined) return false;
    let hasOldAck = isLater(list, this.#own.list);
    for (const { witness } of this.#holders) hasOldAck ||= witness !== undefined && isLater(list, witness.list);
    if (!hasOldAck || !quorums.writesNeedVoters) return false;
    const acks = [...(this.#terms.isHeld ? [this.#own] : []), ...this.#holders.flatMap(({ witness }) => witness ?? [])];
    const previous = { era: list.era, number: list.number - 1 };
    const ofPrevious = acks.filter((ack) => isIn(list.former, ack) && !isLater(previous, ack.list));
    return ofPrevious.length < majorityOf(list.former.length);
  }

  #counts({ id, isCopy, witness }: Holder): boolean {
    if (isCopy !== undefined || witness === undefined) return isCopy === true;
    const { members, voterTable } = this.#context.peers;
    const member = members.get(id);
    return member?.extension?.instance === witness.instance && voterTable.countsCopyOf(member);
  }

  get #ownCopies(): number {
    return this.#terms.isHeld ? this.#context.peers.members.ownCopies : 0;
  }

  get #copiesNeeded(): number {
    return this.#context.quorums.copiesFor(this.#terms.replication, this.#unable.length) - this.#ownCopies;
  }

  get #hasVoters(): boolean {
    const { self, members, voterTable } = this.#context.peers;
    const { list } = voterTable;
    if (list === undefined && !voterTable.isUnlisted && members.otherReplicas > 0) return false;
    let count = this.#terms.isHeld && (list === undefined || isIn(list.voters, self)) ? 1 : 0;
    for (const { witness } of this.#holders) {
      if (witness === undefined || isLater(witness.list, list)) continue;
      if (list === undefined || isIn(list.voters, witness)) count++;
    }
    return count >= majorityOf(list?.voters.length ?? voterTable.electorate);
  }

  #lose(memberId: string): void {
    if (!this.#lost.includes(memberId)) this.#lost = [...this.#lost, memberId];
    if (!this.isPossible) this.settle(false);
  }
}
