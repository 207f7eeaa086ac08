import { holdsForMajority, majorityOf } from '../../basics/majority.js';
import { countsOnceVerified, isAnotherProcess, type Member, type MemberEvent } from '../../peers/member.js';
import type { Peers } from '../../peers/peers.js';
import { type Counted, isUp } from '../../peers/voter-table.js';
import { bothRemarks, OVERTAKEN, type Remark } from '../../wire/remarks.js';
import { isIn, isLater, type Witness } from '../../wire/voter-list.js';
import type { Quorums } from '../quorums.js';
import type { AckWaiter } from './outgoing-write.js';

/** What all pending writes of a node share. */
export interface WriteContext {
  readonly peers: Peers;
  readonly quorums: Quorums;
}

const NOBODY: readonly string[] = [];

/** A member that has stored the write. */
interface Holder {
  readonly id: string;
  /** Whether its copy is one of those that `--replication` asks for. */
  readonly isCopy: boolean;
  /** False for a learner or a volunteer. Any other copy counts once its process is verified or on the voter list. */
  readonly mayCount: boolean;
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
  /** Whether this node has stored the write. */
  readonly #isHeld: boolean;
  /** This process, and the list that it had when the write started. */
  readonly #own: Witness;
  #remark: Remark | undefined;
  /** Number of copies needed in addition to this node's own. */
  #copies: number;
  /** Whether the write started before this node knew the voter list, which may show that it needs more copies. */
  readonly #isEarly: boolean;
  #onSettled: ((reached: boolean) => void) | undefined;
  /** Bounded by the size of the enclave. */
  readonly #holders: Holder[] = [];
  /**
   * The members that can acknowledge the write. `undefined` if any member may, because the write is forwarded or some
   * voters are still unverified.
   */
  readonly #asked: readonly string[] | undefined;
  /** Members that can no longer acknowledge the write. */
  readonly #lost: string[] = [];
  /** Members that answered but had no room for the write. */
  #full: readonly string[] = NOBODY;

  /** @param onSettled called once */
  constructor(
    context: WriteContext,
    asked: readonly string[] | undefined,
    onSettled: (reached: boolean) => void,
    isHeld = true,
  ) {
    this.#context = context;
    this.#isHeld = isHeld;
    this.#own = context.peers.voters.witness;
    this.#copies = this.#copiesNeeded;
    this.#isEarly = context.peers.voters.list === undefined && !context.peers.voters.isUnlisted;
    this.#asked = asked;
    this.#onSettled = onSettled;
  }

  /** The members' remarks so far and this node's own, combined. */
  get remark(): Remark | undefined {
    return this.#mayMissDecision ? bothRemarks(this.#remark, OVERTAKEN) : this.#remark;
  }

  get isWaiting(): boolean {
    return this.#onSettled !== undefined;
  }

  /** Whether the quorum is complete. With this node's own copy, that may be so from the start. */
  get isReached(): boolean {
    const { voters } = this.#context.peers;
    let copies = 0;
    for (const holder of this.#holders) if (holder.isCopy || this.#countsNow(holder)) copies++;
    if (this.#isEarly && voters.list !== undefined && copies < this.#copiesNeeded) return false;
    return copies >= this.#copies && (!this.#context.quorums.writesNeedVoters || this.#hasVoters);
  }

  /** Whether the members that have acknowledged, or still can, would make a quorum. */
  get isPossible(): boolean {
    const { peers, quorums } = this.#context;
    const { list, hasVoters } = peers.voters;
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
    return !needsVoters || holdsForMajority(peers.voters.nodesOf(list.voters), mayCount);
  }

  /** Records a member's reply. Duplicates are ignored. */
  settled(member: Member, isTaken: boolean, remark?: Remark, witness?: Witness): void {
    if (!this.isWaiting) return;
    this.#remark = bothRemarks(this.#remark, remark);
    if (!isTaken && witness !== undefined) this.#full = [...this.#full, member.id];
    if (!isTaken) return this.#lose(member.id);
    const { id } = member;
    const { voters } = this.#context.peers;
    const isCopy = voters.countsCopyOf(member);
    if (!this.#holders.some((holder) => holder.id === id))
      this.#holders.push({ id, isCopy, mayCount: countsOnceVerified(member), witness });
    if (isLater(witness?.list, voters.list)) voters.doubts.add(member);
    if (this.isReached) this.settle(true);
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
    if (this.isReached) this.settle(true);
    else if (at >= 0 || kind === 'evicted' || kind === 'left' || kind === 'removed') this.#lose(member.id);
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
   * but their ACKs are from before the lock, so they carry no remark.
   */
  get #mayMissDecision(): boolean {
    const { peers, quorums } = this.#context;
    const { list } = peers.voters;
    // Only a first list, or one from `begin`, has no previous voters. It takes over no decisions.
    if (list === undefined || list.former.length === 0) return false;
    let hasOldAck = isLater(list, this.#own.list);
    for (const { witness } of this.#holders) hasOldAck ||= witness !== undefined && isLater(list, witness.list);
    if (!hasOldAck || !quorums.writesNeedVoters) return false;
    const acks = [...(this.#isHeld ? [this.#own] : []), ...this.#holders.flatMap(({ witness }) => witness ?? [])];
    const previous = { era: list.era, number: list.number - 1 };
    const ofPrevious = acks.filter((ack) => isIn(list.former, ack) && !isLater(previous, ack.list));
    return ofPrevious.length < majorityOf(list.former.length);
  }

  #countsNow({ id, mayCount, witness }: Holder): boolean {
    if (!mayCount || witness === undefined) return false;
    const { members, voters } = this.#context.peers;
    const member = members.get(id);
    return member?.extension?.instance === witness.instance && voters.countsCopyOf(member);
  }

  get #copiesNeeded(): number {
    const { peers, quorums } = this.#context;
    return quorums.copies - (this.#isHeld ? peers.members.ownCopies : 0);
  }

  get #hasVoters(): boolean {
    const { self, members, voters } = this.#context.peers;
    const { list } = voters;
    if (list === undefined && !voters.isUnlisted && members.otherReplicas > 0) return false;
    let count = this.#isHeld && (list === undefined || isIn(list.voters, self)) ? 1 : 0;
    for (const { witness } of this.#holders) {
      if (witness === undefined || isLater(witness.list, list)) continue;
      if (list === undefined || isIn(list.voters, witness)) count++;
    }
    return count >= majorityOf(list?.voters.length ?? members.replicaCount());
  }

  #lose(memberId: string): void {
    if (!this.#lost.includes(memberId)) this.#lost.push(memberId);
    if (!this.isPossible) this.settle(false);
  }
}
