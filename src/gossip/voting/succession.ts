import { isGone, type Member } from '../membership/member.js';
import type { Peers } from '../peers.js';
import type { GossipPorts } from '../ports/gossip-ports.js';
import type { QuestionOf, ReplicaReply } from '../replication/requests.js';
import { compareVersions } from '../version.js';
import type { Ballot } from './register.js';
import { compareEras, compareLists, isIn, majorityOf, type Voter, type VoterList, voterOf } from './voter-list.js';

type Question = QuestionOf<'succeed'>;
type SuccessionReply = ReplicaReply<'succeed'>;

/** The part of `Voters` that decides whether this node may vote on a new list. */
export interface ElectorView {
  readonly list: VoterList | undefined;
  /** Whether this node has learned all the past decisions that it needs before it can vote. */
  readonly knowsAll: boolean;
  /** Whether a majority of the current voters is permanently gone. */
  readonly isLost: boolean;
  /** Whether this node has asked other members for a list since it started. */
  readonly hasAsked: boolean;
  /** Time until this node may vote on the enclave's first voter list. */
  readonly waitsMs: number;
  /**
   * Whether this node can see a majority of the voters that it knew before it restarted. If so, the missing voters are
   * too few to decide anything on their own.
   */
  readonly hasFormerVoters: boolean;
  /** Sends a request to a voter. Returns `undefined` if that process has exited or doesn't answer. */
  ask(voter: Voter, question: Question): Promise<SuccessionReply | undefined>;
}

/** This node's Paxos state for choosing the next voter list: its promise, and the proposal it has accepted. */
interface Promised {
  readonly after: Pick<VoterList, 'era' | 'number'>;
  ballot: Ballot;
  accepted?: { readonly ballot: Ballot; readonly next: VoterList };
}

/**
 * Runs Paxos to choose the next voter list. A majority of the current voters decides, just as for a key. The first list
 * of an era has no predecessor, so a majority of all replicas decides it.
 */
export class Succession {
  readonly #ports: GossipPorts;
  readonly #peers: Peers;
  readonly #view: ElectorView;
  #promised: Promised | undefined;

  constructor(ports: GossipPorts, peers: Peers, view: ElectorView) {
    this.#ports = ports;
    this.#peers = peers;
    this.#view = view;
  }

  /** True once this node has accepted a successor to its list. It then stops voting under the current list. */
  get isClosed(): boolean {
    const { list } = this.#view;
    const accepted = this.#promised?.accepted;
    return list !== undefined && accepted !== undefined && compareLists(accepted.next, list) > 0;
  }

  /** Handles a prepare or accept request for the successor of `after`. */
  receive({ after, ballot, next }: Question): SuccessionReply {
    if (!this.#mayElect(after)) {
      const { list } = this.#view;
      return { op: 'succeed', ...(list && { list }) };
    }
    const promised = this.#promisedFor(after, ballot);
    if (compareVersions(ballot, promised.ballot) < 0) return { op: 'succeed', promised: promised.ballot };
    promised.ballot = ballot;
    if (next !== undefined) promised.accepted = { ballot, next };
    const { accepted } = promised;
    return { op: 'succeed', promised: ballot, ...(accepted && { accepted: accepted.ballot, next: accepted.next }) };
  }

  /**
   * Proposes `next` as the successor of `before`. A proposal that was already accepted takes precedence. Returns the
   * decided list, a later list that another node reports, or `undefined` if there was no majority.
   */
  async decide(before: VoterList | undefined, next: VoterList): Promise<VoterList | undefined> {
    const after = before ?? { era: { losses: next.era.losses, sinceMs: 0, by: '' }, number: 0 };
    const { clock } = this.#ports;
    const ballot = clock.version(this.#peers.self.instance, this.#promised?.ballot);
    const promises = await this.#ask(before, { op: 'succeed', after, ballot });
    if (promises.known !== undefined) return promises.known;
    if (!promises.isMajority) return undefined;
    const accepted = promises.replies.reduce<SuccessionReply | undefined>((highest, reply) => {
      if (reply.accepted === undefined) return highest;
      return highest?.accepted && compareVersions(highest.accepted, reply.accepted) >= 0 ? highest : reply;
    }, undefined);
    const chosen = accepted?.next ?? next;
    const votes = await this.#ask(before, { op: 'succeed', after, ballot, next: chosen });
    return votes.known ?? (votes.isMajority ? chosen : undefined);
  }

  #mayElect(after: Question['after']): boolean {
    const { list, knowsAll, isLost, hasAsked, waitsMs, hasFormerVoters } = this.#view;
    if (after.number > 0) {
      return list !== undefined && knowsAll && compareEras(list.era, after.era) === 0 && list.number === after.number;
    }
    if (list === undefined) return hasAsked && waitsMs === 0 && hasFormerVoters;
    return list.era.losses < after.era.losses && isLost;
  }

  #promisedFor(after: Question['after'], ballot: Ballot): Promised {
    const known = this.#promised;
    const isSame = known?.after.number === after.number && compareEras(known.after.era, after.era) === 0;
    if (known === undefined || !isSame) this.#promised = { after, ballot };
    return this.#promised as Promised;
  }

  /** Resolves as soon as a majority agrees, a node reports a later list, or all nodes have answered. */
  #ask(before: VoterList | undefined, question: Question): Promise<Votes> {
    const { self, members } = this.#peers;
    const voters = before?.voters;
    const others = voters?.filter(({ instance }) => instance !== self.instance) ?? this.#replicas();
    const needed = majorityOf(voters?.length ?? members.replicaCount());
    const replies: SuccessionReply[] = [];
    return new Promise((resolve) => {
      let open = others.length;
      const count = (reply: SuccessionReply | undefined): void => {
        if (reply?.promised) this.#ports.clock.follow(reply.promised);
        if (reply?.promised && compareVersions(reply.promised, question.ballot) === 0) replies.push(reply);
        const known = reply?.list && this.#isLater(reply.list, before, question) ? reply.list : undefined;
        const isMajority = replies.length >= needed;
        if (known || isMajority || open === 0) resolve({ replies: [...replies], isMajority, known });
      };
      for (const elector of others) {
        void this.#view.ask(elector, question).then((reply) => {
          open--;
          count(reply);
        });
      }
      if (voters === undefined || isIn(voters, self)) count(this.receive(question));
      else if (open === 0) count(undefined);
    });
  }

  /**
   * Whether a list that another node reported makes this proposal obsolete. When starting a new era, lists from the
   * failed era are ignored.
   */
  #isLater(list: VoterList, before: VoterList | undefined, { after }: Question): boolean {
    return before === undefined ? list.era.losses >= after.era.losses : compareLists(list, before) > 0;
  }

  #replicas(): readonly Voter[] {
    const { self, members } = this.#peers;
    const isReplica = (member: Member): boolean =>
      member.enclave === self.enclave && member.verified && !isGone(member);
    return [...members.all()]
      .filter(isReplica)
      .flatMap((member) => (member.extension ? [voterOf(member, member.extension)] : []));
  }
}

interface Votes {
  readonly replies: readonly SuccessionReply[];
  readonly isMajority: boolean;
  /** A later list that another node reported. */
  readonly known: VoterList | undefined;
}
