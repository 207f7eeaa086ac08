import { countsForQuorum, isCapable, isGone, isLive, type Member, speaksExtension } from '../membership/member.js';
import type { Peers } from '../peers.js';
import type { ReplicaOutcome } from '../ports/transport.js';
import type { ReplicaClient } from '../replication/replica-client.js';
import type { QuestionOf } from '../replication/requests.js';
import { isIn, type Voter, type VoterList, voterOf, votersFor } from './voter-list.js';
import type { Voters } from './voters.js';

/** How long a node has to say whether it can become a voter, in milliseconds. One that stands still is not waited for. */
const READY_MS = 200;

/** Knows who should be a voter. */
export class VoterChoice {
  readonly #peers: Peers;
  readonly #client: ReplicaClient;
  readonly #voters: Voters;
  /** Members that know no lists of voters, by id. Bounded by the enclave. */
  readonly #silent = new Set<string>();

  constructor(peers: Peers, client: ReplicaClient, voters: Voters) {
    this.#peers = peers;
    this.#client = client;
    this.#voters = voters;
  }

  /** Whether the member is of a version that knows no voters. */
  isOlder({ id }: Member): boolean {
    return this.#silent.has(id);
  }

  /**
   * Whom the list should have, if others than it has. Whoever is there keeps the place, and so do those who are not, until another replica can take
   * it. `isLater`: somebody soon may.
   */
  async wanted({ voters }: VoterList): Promise<{ readonly voters?: readonly Voter[]; readonly isLater?: boolean }> {
    const { self, members } = this.#peers;
    // One that has restarted is no replica until it has answered. For that moment the list does not become shorter.
    const seats = voters.filter(({ id }) => {
      const member = members.get(id);
      return id === self.id ? !this.#voters.isLeaving : member !== undefined && !isGone(member);
    });
    const size = votersFor(Math.max(members.replicaCount() - Number(this.#voters.isLeaving), seats.length));
    const live = voters.filter((voter) => this.#isPresent(voter));
    const candidates = this.#candidates(voters).slice(0, Math.max(0, size - live.length));
    const ready = await Promise.all(candidates.map((voter) => this.#isReadyAt(voter)));
    const able = [...live, ...candidates.filter((_, at) => ready[at])];
    const away = voters.filter((voter) => !live.includes(voter) && voter.instance !== self.instance);
    const gone = away.filter((voter) => this.#voters.isGoneForGood(voter));
    const all = [...able, ...away.filter((voter) => !gone.includes(voter)), ...gone].slice(0, size);
    // An even number survives no more than the next lower one.
    const wanted = all.slice(0, all.length - (all.length % 2 === 0 ? 1 : 0));
    const isSame = wanted.length === voters.length && wanted.every((voter) => isIn(voters, voter));
    // Whoever has answered and is no replica of this kind will not be one before it starts again.
    const others = members
      .enclavePeers()
      .filter((member) => speaksExtension(member) || !member.verified)
      .filter(({ id }) => !this.#silent.has(id) && !able.some((voter) => voter.id === id));
    const isLater = able.length < size && others.length > 0;
    return { ...(!isSame && wanted.length > 0 && { voters: wanted }), isLater };
  }

  /** Those that could become voters. Whoever has run for longest comes first. */
  #candidates(voters: readonly Voter[]): readonly Voter[] {
    const { self, members } = this.#peers;
    const others = members
      .enclavePeers()
      .filter((member) => isCapable(member) && countsForQuorum(member) && !member.extension?.seeking);
    const able = others.flatMap((member) => (member.extension ? [voterOf(member, member.extension)] : []));
    if (!this.#voters.isLeaving && members.ownCopies > 0) able.push(voterOf(self, self));
    return able.filter((voter) => !isIn(voters, voter)).sort((a, b) => a.incarnation - b.incarnation);
  }

  async #isReadyAt(voter: Voter): Promise<boolean> {
    if (voter.instance === this.#peers.self.instance) return this.#voters.isPrepared();
    const member = this.#peers.members.get(voter.id);
    const outcome = member && (await this.ask(member, { op: 'voters', gone: [] }, READY_MS));
    return outcome?.kind === 'ok' && outcome.answer.instance === voter.instance && outcome.answer.isReady;
  }

  async ask(member: Member, question: QuestionOf<'voters'>, timeoutMs: number): Promise<ReplicaOutcome<'voters'>> {
    const outcome = await this.#client.ask<'voters'>(member, question, timeoutMs);
    // Nodes of former versions know no such question.
    if (outcome.kind === 'rejected') this.#silent.add(member.id);
    else this.#silent.delete(member.id);
    return outcome;
  }

  #isPresent(voter: Voter): boolean {
    const { self, members } = this.#peers;
    if (voter.instance === self.instance) return !this.#voters.isLeaving && members.ownCopies > 0;
    const member = members.get(voter.id);
    return this.isHere(voter) && member !== undefined && countsForQuorum(member);
  }

  isHere(voter: Voter): boolean {
    const { self, members } = this.#peers;
    const member = members.get(voter.id);
    const isMember = member !== undefined && isLive(member) && !this.#voters.isGoneForGood(voter);
    return voter.instance === self.instance || isMember;
  }

  /** This node's place among the voters that are present: the first one changes the list, the others if it does not. */
  rankIn({ voters }: VoterList): number | undefined {
    if (this.#voters.isLeaving) return 0;
    const rank = voters
      .filter((voter) => this.#isPresent(voter))
      .findIndex(({ instance }) => instance === this.#peers.self.instance);
    return rank < 0 ? undefined : rank;
  }
}
