import { countsForQuorum, isCapable, isGone, isLive, type Member, speaksExtension } from '../membership/member.js';
import type { Peers } from '../peers.js';
import type { ReplicaOutcome } from '../ports/transport.js';
import type { ReplicaClient } from '../replication/replica-client.js';
import type { QuestionOf } from '../replication/requests.js';
import { isIn, type Voter, type VoterList, voterOf, votersFor } from './voter-list.js';
import type { Voters } from './voters.js';

/**
 * How long a candidate has to confirm that it is ready. The timeout is short so that a stalled node doesn't delay the
 * change.
 */
const READY_MS = 200;

/** Chooses which nodes should be voters. `VoterKeeper` then proposes the change. */
export class VoterChoice {
  readonly #peers: Peers;
  readonly #client: ReplicaClient;
  readonly #voters: Voters;
  /** Ids of members that reject voter list requests. Bounded by the size of the enclave. */
  readonly #silent = new Set<string>();

  constructor(peers: Peers, client: ReplicaClient, voters: Voters) {
    this.#peers = peers;
    this.#client = client;
    this.#voters = voters;
  }

  /** Whether the member runs a release without voting. */
  isOlder({ id }: Member): boolean {
    return this.#silent.has(id);
  }

  /**
   * Returns the desired voters, if they differ from the current ones. Live voters stay on the list. Absent voters stay
   * until a replacement is ready. `isLater` is true if a replacement may be ready soon.
   */
  async wanted({ voters }: VoterList): Promise<{ readonly voters?: readonly Voter[]; readonly isLater?: boolean }> {
    const { self, members } = this.#peers;
    // Count a restarted voter even though it isn't a replica again until it answers. Otherwise the list would shrink in
    // the meantime.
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
    // An even number of voters tolerates no more failures than the odd number below it.
    const wanted = all.slice(0, all.length - (all.length % 2 === 0 ? 1 : 0));
    const isSame = wanted.length === voters.length && wanted.every((voter) => isIn(voters, voter));
    // A verified member without voting support can't become a voter until it restarts, so don't wait for it.
    const others = members
      .enclavePeers()
      .filter((member) => speaksExtension(member) || !member.verified)
      .filter(({ id }) => !this.#silent.has(id) && !able.some((voter) => voter.id === id));
    const isLater = able.length < size && others.length > 0;
    return { ...(!isSame && wanted.length > 0 && { voters: wanted }), isLater };
  }

  /** Returns the nodes that could become voters, longest-running first. */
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
    // Releases without voting reject this request.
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

  /**
   * Returns this node's position among the live voters. The voter at position 0 is responsible for changing the list,
   * and the others step in if it doesn't.
   */
  rankIn({ voters }: VoterList): number | undefined {
    if (this.#voters.isLeaving) return 0;
    const rank = voters
      .filter((voter) => this.#isPresent(voter))
      .findIndex(({ instance }) => instance === this.#peers.self.instance);
    return rank < 0 ? undefined : rank;
  }
}
