import type { Formation } from '../../gossip/formation/formation.js';
import { isOurs, type Member, type MemberEvent } from '../../gossip/peers/member.js';
import { forwards } from '../../gossip/peers/quorum.js';
import type { ClusterClock } from '../../ports/cluster-clock.js';
import { Deadlines } from '../../ports/timers.js';
import type { WriteEnd } from '../../ports/uplink.js';
import type { PutMessage } from '../../wire/message.js';
import type { VoterList } from '../../wire/voter-list.js';
import type { OutgoingWrite } from '../outgoing-write.js';
import type { Repair } from '../repair/repair.js';
import type { UpstreamNodes } from '../upstream/upstream-nodes.js';
import { PendingWrite } from './pending-write.js';
import { RoomCheck } from './room-check.js';
import { type OnRoom, RoomSearch } from './room-search.js';
import type { Spreader } from './spreader.js';
import type { WriteContext, WriteTerms } from './write-tally.js';

/**
 * The effect of removing a member: `waited` writes were waiting for a quorum, and `answered` of them finished as a
 * result.
 */
export interface AckTally {
  readonly memberId: string;
  readonly waited: number;
  readonly answered: number;
}

export interface ReplicatorParts extends WriteContext {
  readonly clock: ClusterClock;
  readonly repair: Pick<Repair, 'missed' | 'hurry'>;
  readonly spreader: Spreader;
  readonly upstream: Pick<UpstreamNodes, 'sendToEnclave'>;
  /** Decides whether this node's own copy may count as a quorum. */
  readonly formation: Pick<Formation, 'mayBeAlone' | 'lacksSeeds' | 'arrival'>;
}

/** Called once, possibly synchronously. */
export type OnReplicated = (outcome: WriteEnd, acks: Pick<PendingWrite, 'lossWarning' | 'holders'>) => void;

interface SentWrite {
  readonly waiter: PendingWrite;
  /** What to send to further members. Absent for a write to another enclave. */
  readonly write: OutgoingWrite | undefined;
}

interface WritePeers {
  readonly peers: readonly Member[];
  readonly list: VoterList | undefined;
  /** Ids of the members whose copies count towards a quorum. */
  readonly copies: readonly string[];
  /** Members that have just joined and haven't answered yet. Repair sends them the write once they do. */
  readonly newcomers: readonly Member[];
}

/** Sends writes to the replicas, and waits for their quorums. `Spreader` does the sending, and `PendingWrite` counts. */
export class Replicator {
  readonly #parts: ReplicatorParts;
  /** The writes that are waiting for a quorum. The owner limits their number. */
  readonly #pending: Deadlines<SentWrite>;
  #known: WritePeers | undefined;
  #verdict: AckTally | undefined;

  constructor(parts: ReplicatorParts, timeoutMs: number) {
    this.#parts = parts;
    this.#pending = new Deadlines(parts.clock, timeoutMs, ({ waiter }) => waiter.settle(false));
    parts.peers.members.subscribe((event) => this.#memberChanged(event));
    parts.peers.voterTable.changes.subscribe(() => this.#listChanged());
  }

  get pending(): number {
    return this.#pending.size;
  }

  get isAlone(): boolean {
    return this.#enclave.copies.length === 0;
  }

  verdictAfter(memberId: string): AckTally | undefined {
    return this.#verdict?.memberId === memberId ? this.#verdict : undefined;
  }

  /** Ends the oldest write as `pending`. It still reaches all members. */
  abandonOldest(): void {
    this.#pending.oldest?.waiter.settle(false);
  }

  /**
   * Sends a write to its whole enclave.
   *
   * @param isRepeat true if an earlier call has sent it to the members whose copies don't count
   */
  send(message: PutMessage, terms: WriteTerms, done: OnReplicated, isRepeat = false): void {
    const { repair, spreader, upstream, formation } = this.#parts;
    const { copies, newcomers } = this.#enclave;
    const onSettled = (reached: boolean): void => {
      this.#pending.delete(deadline);
      done(reached && !formation.lacksSeeds ? 'quorum' : 'pending', waiter);
    };
    const waiter: PendingWrite = new PendingWrite(
      this.#parts,
      message.key,
      forwards(copies.length) ? undefined : copies,
      onSettled,
      terms,
    );
    const { isReached } = waiter;
    const { enclave } = terms;
    if (enclave === undefined) for (const member of newcomers) repair.missed(member, message.key);
    if (isReached || !waiter.isPossible) {
      if (!isRepeat || !this.isAlone) spreader.begin({ message });
      return done(isReached && formation.mayBeAlone ? 'quorum' : 'pending', waiter);
    }
    const write = { message, waiter };
    const deadline = this.#pending.add({ waiter, write: enclave === undefined ? write : undefined });
    if (enclave === undefined) spreader.begin(write);
    else upstream.sendToEnclave(enclave, message, waiter);
  }

  /**
   * Sends a non-voting volunteer's write to the roots first, because its own copy doesn't count. Returns false, and does
   * nothing, if they can't give it a quorum.
   *
   * @param keep called unless they are full. It stores the write, and returns it for the remaining members
   */
  askFirst(
    message: PutMessage,
    replication: number,
    keep: (reached: boolean) => PutMessage,
    done: OnReplicated,
  ): boolean {
    const { clock, peers, quorums, spreader } = this.#parts;
    const roots = this.#countingPeers;
    if (peers.voterTable.isMixed || !peers.voterTable.hasVoters || roots.length < quorums.copiesFor(replication))
      return false;
    const ids = roots.map(({ id }) => id);
    const onSettled = (reached: boolean): void => {
      this.#pending.delete(deadline);
      if (check.isRefused) return done('full', waiter);
      spreader.announce(keep(reached), (id) => !ids.includes(id));
      done(reached ? 'quorum' : 'pending', waiter);
    };
    const waiter: PendingWrite = new PendingWrite(this.#parts, message.key, ids, onSettled, {
      isHeld: false,
      replication,
    });
    const check = new RoomCheck(clock, spreader, message, waiter, ids);
    const deadline = this.#pending.add({ waiter, write: check.write });
    spreader.sendNow(check.write, roots);
    return true;
  }

  /** Offers a write that doesn't fit here to the other voters. If one has room, the caller must then `send` it. */
  findRoom(message: PutMessage, done: OnRoom): void {
    const { list, isMixed } = this.#parts.peers.voterTable;
    const voters = this.#countingPeers.filter(({ id }) => list?.voters.some((voter) => voter.id === id) ?? true);
    if (isMixed || voters.length === 0) return done(this.isAlone ? 'full' : 'found');
    const waiter = new RoomSearch(done);
    const asked = voters.map(({ id }) => id);
    this.#parts.spreader.sendNow({ message: { ...message, isNew: true }, waiter, asked }, voters);
  }

  get #countingPeers(): readonly Member[] {
    const { members, voterTable } = this.#parts.peers;
    return members.votingPeers().filter((member) => voterTable.countsCopyOf(member) && isOurs(member));
  }

  #memberChanged(event: MemberEvent): void {
    const waited = this.#pending.size;
    for (const { waiter, write } of this.#pending.items()) {
      waiter.memberChanged(event);
      if (event.kind === 'verified' && write !== undefined) this.#parts.spreader.askAgain(write, event.member);
    }
    if (event.kind !== 'removed') return;
    this.#verdict = { memberId: event.member.id, waited, answered: waited - this.#pending.size };
  }

  /** The ACKs so far may be a majority of the new list. If they aren't, its other voters are asked. */
  #listChanged(): void {
    for (const { waiter, write } of this.#pending.items()) {
      if (waiter.isReached) waiter.settle(true);
      else if (write !== undefined) this.#parts.spreader.askVoters(write);
    }
  }

  /** Member data needed for each write, cached until the members or the voters change. */
  get #enclave(): WritePeers {
    const { members, voterTable } = this.#parts.peers;
    const peers = members.enclavePeers();
    if (this.#known?.peers !== peers || this.#known.list !== voterTable.list) {
      this.#known = {
        peers,
        list: voterTable.list,
        copies: peers.filter((member) => voterTable.countsCopyOf(member)).map(({ id }) => id),
        newcomers: forwards(peers.length) ? [] : peers.filter((member) => !member.verified && member.strikes > 0),
      };
    }
    return this.#known;
  }
}
