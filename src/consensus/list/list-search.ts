import { majorityOf } from '../../basics/majority.js';
import { incarnationOf, isAvailable, isLive, isOurs, isUpstream, type Member } from '../../gossip/peers/member.js';
import { FULL_FAN_OUT } from '../../gossip/peers/quorum.js';
import { sample } from '../../ports/ports.js';
import type { ReplicaOutcome } from '../../ports/transport.js';
import { MAX_VOTERS, type VoterList } from '../../wire/voter-list.js';
import { VOTE_TIMEOUT_MS } from '../../wire/votes.js';
import type { ListParts } from './list-parts.js';
import { AGAIN_MS } from './review.js';
import { UpstreamCensus } from './upstream-census.js';

/** Number of members that a node without a list asks for one. */
const ASKED = 3;
/**
 * How long a node waits for running members that don't answer, before it starts a new era, or reports ready although
 * its enclave has no list yet.
 */
export const PATIENCE_MS = 10_000;

/** Asks the members for their voter lists, and tells them about this node's. */
export class ListSearch {
  readonly census: UpstreamCensus;
  readonly #parts: ListParts;
  /** Monotonic time at which this node found that its enclave has no list. */
  unlistedMs: number | undefined;
  /** Ids of the members that are being asked for their list. Bounded by the size of the enclave. */
  readonly #asking = new Set<string>();

  constructor(parts: ListParts) {
    this.#parts = parts;
    this.census = new UpstreamCensus(parts);
  }

  /**
   * Finds out whether the enclave has voters. If this node knows none, it asks the members, because it may have just
   * started or its list may be outdated. Never rejects.
   */
  async search(): Promise<'found' | 'none' | 'unknown'> {
    if (this.#parts.adopter.areThere) return 'found';
    const { list, hasFormerVoters } = this.#parts.adopter;
    const isSure = list === undefined ? (await this.lookForFirst()) && hasFormerVoters : await this.askAround();
    if (this.#parts.adopter.areThere) return 'found';
    return isSure ? 'none' : 'unknown';
  }

  /**
   * After a merge, waits until every running member of the enclave has the same list, and its voters know about the
   * other cluster's. No write can then miss the other cluster's values. Returns false if `signal` aborts first.
   */
  async unite(signal: AbortSignal): Promise<boolean> {
    while (!signal.aborted) {
      const { list } = this.#parts.adopter;
      const members = this.#parts.peers.members.votingPeers().filter(isOurs);
      const haveAgreed = (await this.#askAt(members)).every(agrees);
      if (haveAgreed && this.#parts.adopter.list === list && !this.#parts.adopter.handOvers.hasRival) return true;
      await this.#parts.clock.sleep(AGAIN_MS, signal);
    }
    return false;
  }

  /** The members that could vote on a list. */
  get capable(): readonly Member[] {
    return this.#parts.peers.members.votingPeers().filter(isAvailable);
  }

  /** Adopts a list and announces it to the enclave. */
  announce(list: VoterList): void {
    this.#parts.adopter.heard(list);
    const { members } = this.#parts.peers;
    if (!members.isNonVoting) void this.#askAt(members.enclavePeers().filter(isAvailable));
  }

  /** Asks a few members for a later list. */
  askSome(): void {
    void this.#askAt(sample(this.#parts.rng, this.capable, MAX_VOTERS));
  }

  async askOnce(member: Member): Promise<void> {
    const canAnswer = isLive(member) && !isUpstream(member);
    if (this.#parts.adopter.isStopped || this.#asking.has(member.id) || !canAnswer) return;
    this.#asking.add(member.id);
    await this.#parts.picker.exchange(member, VOTE_TIMEOUT_MS);
    this.#asking.delete(member.id);
  }

  /**
   * Asks the longest-running members for a list. Returns true if there can't be one, because they all answered and no
   * other member could know more.
   */
  async lookForFirst(): Promise<boolean> {
    const counting = this.#parts.adopter.isSettled ? this.census.update() : undefined;
    if (counting !== undefined) await counting;
    const isAlone = this.capable.length === 0;
    // If another node answers at a member's address, that member may only have moved.
    const mayHaveMoved = ({ state, saidGoodbye }: Member): boolean => isAlone && state === 'left' && !saidGoodbye;
    const mayKnowMore = (member: Member): boolean =>
      member.verified ? member.state !== 'alive' : (isLive(member) && member.strikes === 0) || mayHaveMoved(member);
    const isComplete = this.#parts.adopter.isSettled && this.#hasMetStrangers && !this.likelyVoters.some(mayKnowMore);
    const oldest = oldestOf(this.capable, ASKED);
    const outcomes = await this.#askAt(oldest);
    const hasAsked = isComplete && outcomes.every(isAnswer);
    this.#parts.adopter.hasAsked ||= hasAsked;
    // A member that has just joined may not have heard of the list yet.
    const isStillAsking = (member: Member, at: number): boolean => {
      const outcome = outcomes[at];
      return hasFoundCluster(member) && outcome?.kind === 'ok' && !outcome.answer.isReady;
    };
    const isSure = hasAsked && !oldest.some(isStillAsking);
    if (!isSure) return false;
    this.unlistedMs ??= this.#parts.clock.monotonicMs();
    this.#parts.peers.voterTable.foundNone();
    return true;
  }

  /**
   * Strangers count as our nodes. Each must have answered or failed a probe, and the silent ones must be a minority.
   */
  get #hasMetStrangers(): boolean {
    const { strangers, isComplete } = this.census;
    const met = 1 + this.capable.length;
    const isBeingProbed = (member: Member): boolean => isLive(member) && member.strikes === 0;
    return isComplete && !strangers.some(isBeingProbed) && met >= majorityOf(met + strangers.length);
  }

  /** The longest-running nodes become voters, so a list would have some of these members. */
  get likelyVoters(): readonly Member[] {
    const { self, members } = this.#parts.peers;
    const mayVote = (member: Member): boolean =>
      member.enclave === self.enclave && hasFoundCluster(member) && !member.isNonVoting;
    return oldestOf([...members.all()].filter(mayVote), MAX_VOTERS);
  }

  /** Asks up to ten members for their list, including suspects. Returns whether all of them answered. */
  async askAround(): Promise<boolean> {
    const askable = this.#parts.peers.members.votingPeers().filter((member) => member.verified && isOurs(member));
    return (await this.#askAt(sample(this.#parts.rng, askable, FULL_FAN_OUT))).every(isAnswer);
  }

  #askAt(members: readonly Member[]): Promise<readonly ReplicaOutcome<'voters'>[]> {
    return Promise.all(members.map((member) => this.#parts.picker.exchange(member, VOTE_TIMEOUT_MS)));
  }
}

/** A member returns its list only if that differs from the one in the request. */
function agrees(outcome: ReplicaOutcome<'voters'>): boolean {
  return outcome.kind === 'ok' && !outcome.answer.hasRival && outcome.answer.list === undefined;
}

function oldestOf(members: readonly Member[], count: number): readonly Member[] {
  return members.toSorted((a, b) => incarnationOf(a) - incarnationOf(b)).slice(0, count);
}

function isAnswer(outcome: ReplicaOutcome<'voters'>): boolean {
  return outcome.kind === 'ok';
}

function hasFoundCluster(member: Member): boolean {
  return isOurs(member) && !member.extension.seeking;
}
