// A write that waits for its quorum. `WriteTally` counts the copies.
//
// | phase   | event                                             | next phase                |
// | ------- | ------------------------------------------------- | ------------------------- |
// | waiting | an ACK or a smaller quorum completes the tally    | ended, with a quorum      |
// | waiting | a member is lost or full, and too few are left    | ended, without a quorum   |
// | waiting | the caller ends it, for example at its timeout    | ended, as the caller says |
//
// A write that has ended with a quorum still reports each further copy to `onLateCopy`.

import { isAnotherProcess, type Member, type MemberEvent } from '../../gossip/peers/member.js';
import { bothWarnings, type LossWarning, OVERTAKEN } from '../../wire/loss-warnings.js';
import { isLater, type Witness } from '../../wire/voter-list.js';
import type { AckWaiter } from '../outgoing-write.js';
import { OWN_WRITE, type WriteContext, WriteTally, type WriteTerms } from './write-tally.js';

/**
 * A write that has ended stays queued for other members for a while. It has no callback, so that the client's request can be
 * garbage collected.
 */
type State =
  | { readonly phase: 'waiting'; readonly onSettled: (reached: boolean) => void }
  | { readonly phase: 'ended' };

const ENDED: State = { phase: 'ended' };

export class PendingWrite implements AckWaiter {
  onEnd: (() => void) | undefined;
  readonly #context: WriteContext;
  readonly #terms: WriteTerms;
  readonly #tally: WriteTally;
  #state: State;
  #lossWarning: LossWarning | undefined;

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
    this.#tally = new WriteTally(context, key, asked, terms);
    this.#state = { phase: 'waiting', onSettled };
  }

  /** The members' loss warnings so far and this node's own, combined. */
  get lossWarning(): LossWarning | undefined {
    return this.#tally.mayMissDecision ? bothWarnings(this.#lossWarning, OVERTAKEN) : this.#lossWarning;
  }

  get holders(): readonly string[] {
    return this.#tally.holders;
  }

  get takesLateAcks(): boolean {
    return this.#terms.onLateCopy !== undefined;
  }

  get isWaiting(): boolean {
    return this.#state.phase === 'waiting';
  }

  get isReached(): boolean {
    return this.#tally.isReached;
  }

  get isPossible(): boolean {
    return this.#tally.isPossible;
  }

  /** Records a member's reply. Duplicates are ignored. */
  settled(member: Member, isTaken: boolean, lossWarning?: LossWarning, witness?: Witness): void {
    if (this.#state.phase === 'ended') {
      if (isTaken) this.#acknowledgedLate(member, witness);
      return;
    }
    this.#lossWarning = bothWarnings(this.#lossWarning, lossWarning);
    if (isTaken) this.#acknowledged(member, witness);
    else this.#refused(member, witness);
  }

  /** Records that an upstream node has rejected the write, because it is too large or that node is full. */
  excuse({ id }: Member): void {
    if (this.#tally.excuse(id) && this.isReached) this.settle(true);
  }

  /**
   * Applies a membership change. A restarted member has lost its copy, and a member that is gone sends no ACK. If an
   * operator removes a member, the write may need fewer copies. A member that leaves doesn't lower the quorum, because
   * its handover may miss this write.
   */
  memberChanged(event: MemberEvent): void {
    const { kind, member } = event;
    if (kind === 'removed') this.#tally.lowerNeed();
    const isBack = kind === 'restarted' || kind === 'moved' || kind === 'returned';
    const hasLostCopy = isBack && isAnotherProcess(event) && this.#tally.dropHolder(member.id);
    const isOut = kind === 'evicted' || kind === 'left' || kind === 'removed';
    if (this.isReached) this.settle(true);
    else if (hasLostCopy || isOut) {
      this.#tally.markLost(member.id);
      this.#endIfImpossible();
    }
  }

  /** Finishes the write, with or without a quorum. Only the first call has an effect. */
  settle(reached: boolean): void {
    const state = this.#state;
    if (state.phase === 'ended') return;
    this.#state = ENDED;
    this.onEnd?.();
    state.onSettled(reached);
  }

  #acknowledged(member: Member, witness: Witness | undefined): void {
    const { voterTable } = this.#context.peers;
    this.#tally.addHolder(member, witness);
    if (this.#terms.enclave === undefined && isLater(witness?.list, voterTable.list)) voterTable.doubts.add(member);
    if (this.isReached) this.settle(true);
  }

  #acknowledgedLate(member: Member, witness: Witness | undefined): void {
    const { onLateCopy } = this.#terms;
    if (onLateCopy && this.isReached && this.#tally.addHolder(member, witness)) onLateCopy(member.id);
  }

  /**
   * A member that answers sends a witness, and has refused because it is full. Without an answer, a verified member is
   * lost. An unverified member ignores this node's writes until they have met, so it is asked again later.
   */
  #refused({ id, verified }: Member, witness: Witness | undefined): void {
    if (witness === undefined && !verified) return;
    if (witness === undefined) this.#tally.markLost(id);
    else this.#tally.markFull(id);
    this.#endIfImpossible();
  }

  #endIfImpossible(): void {
    if (!this.isPossible) this.settle(false);
  }
}
