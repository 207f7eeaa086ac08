// Counts the copies of one write. Each member that was asked starts as awaited:
//
// | state   | event                                        | next state |
// | ------- | -------------------------------------------- | ---------- |
// | awaited | it acknowledges                              | holding    |
// | awaited | it answers that it has no room               | full       |
// | awaited | it is gone, or verified but unreachable      | lost       |
// | holding | another process has taken its place          | lost       |
// | awaited | it is an upstream node that can't take it    | excused    |
//
// A member can acknowledge from any state, and holding then counts above its other marks. Whether a holder's copy counts
// for the quorum is up to the voter table. An excused member lowers the number of copies that the write needs.
//
// The states are kept in arrays, because only a few members acknowledge a write, and allocating maps would dominate the
// cost.

import { holdsForMajority, majorityOf } from '../../basics/majority.js';
import { countsOnceVerified, type Member } from '../../gossip/peers/member.js';
import type { Peers } from '../../gossip/peers/peers.js';
import { type Counted, isUp } from '../../gossip/peers/voter-table.js';
import { isIn, isLater, type Witness } from '../../wire/voter-list.js';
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
 * Says whether a write has its quorum (see `Quorums`), or can still get it.
 *
 * A voter's ACK counts only if the voter knew no later list than this node does. The voters of the next list tell the
 * old voters about it before they copy their values, so they get every write that has counted.
 */
export class WriteTally {
  readonly #context: WriteContext;
  readonly #terms: WriteTerms;
  /** This process, and the list that it had when the write started. */
  readonly #own: Witness;
  /** Whether the write started before this node knew the voter list, which may show that it needs more copies. */
  readonly #isEarly: boolean;
  /** Number of copies needed in addition to this node's own. */
  #copies: number;
  /** `undefined` if any member may acknowledge the write, because it is forwarded. */
  readonly #asked: readonly string[] | undefined;
  /** Bounded by the size of the enclave. */
  readonly #holders: Holder[] = [];
  /** Includes the full members. */
  #lost: readonly string[] = NOBODY;
  #full: readonly string[] = NOBODY;
  #excused: readonly string[] = NOBODY;

  constructor(context: WriteContext, key: string, asked: readonly string[] | undefined, terms: WriteTerms) {
    const { voterTable } = context.peers;
    this.#context = context;
    this.#terms = terms;
    this.#own = voterTable.witness;
    const mayHaveUpstream = terms.enclave !== undefined || voterTable.upstreamReplicas.length > 0;
    if (mayHaveUpstream) {
      const unable = context.quorums.upstreamIn(terms.enclave).filter((member) => !takesKey(member, key));
      this.#excused = unable.map(({ id }) => id);
    }
    this.#copies = this.#copiesNeeded;
    this.#isEarly = voterTable.list === undefined && !voterTable.isUnlisted;
    this.#asked = asked;
  }

  /** The ids of the nodes whose copies count, which may include this node. */
  get holders(): readonly string[] {
    const ids = this.#holders.filter((holder) => this.#counts(holder)).map(({ id }) => id);
    return this.#ownCopies > 0 ? [this.#context.peers.self.id, ...ids] : ids;
  }

  /** Whether the quorum is complete. With this node's own copy, that may be so from the start. */
  get isReached(): boolean {
    const { enclave, replication } = this.#terms;
    if (enclave !== undefined) {
      const witnesses = this.#holders.map(({ witness }) => witness);
      return this.#context.quorums.isReachedIn(enclave, witnesses, replication, this.#excused.length);
    }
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

  /**
   * Whether an earlier list may have decided the key without any of the nodes that have acknowledged. Say A and B store
   * the write while five nodes vote. C, D and E grant a lock on that key, and then leave. A and B are now a majority,
   * but their ACKs are from before the lock, so they carry no loss warning.
   */
  get mayMissDecision(): boolean {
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

  /** Returns true if that is one more copy. */
  addHolder(member: Member, witness: Witness | undefined): boolean {
    const { id } = member;
    for (const holder of this.#holders) if (holder.id === id) return false;
    const isCopy = this.#context.peers.voterTable.countsCopyOf(member);
    const mayCountLater = !isCopy && countsOnceVerified(member);
    this.#holders.push({ id, isCopy: mayCountLater ? undefined : isCopy, witness });
    return isCopy;
  }

  /** Forgets a member's copy. Returns false if it had none. */
  dropHolder(id: string): boolean {
    const at = this.#holders.findIndex((holder) => holder.id === id);
    if (at >= 0) this.#holders.splice(at, 1);
    return at >= 0;
  }

  markLost(id: string): void {
    if (!this.#lost.includes(id)) this.#lost = [...this.#lost, id];
  }

  markFull(id: string): void {
    this.#full = [...this.#full, id];
    this.markLost(id);
  }

  /** Returns false if that changes nothing. */
  excuse(id: string): boolean {
    const isCounted = this.#context.quorums.upstreamIn(this.#terms.enclave).some((member) => member.id === id);
    if (!isCounted || this.#excused.includes(id)) return false;
    this.#excused = [...this.#excused, id];
    this.lowerNeed();
    return true;
  }

  /** Accepts fewer copies, if a write that started now would need fewer. */
  lowerNeed(): void {
    this.#copies = Math.min(this.#copies, this.#copiesNeeded);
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
    return this.#context.quorums.copiesFor(this.#terms.replication, this.#excused.length) - this.#ownCopies;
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
}
