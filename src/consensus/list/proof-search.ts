import { isAvailable, type Member } from '../../gossip/peers/member.js';
import { compareEras, type Era, isLater, type Origin, type Testimony, type VoterList } from '../../wire/voter-list.js';
import { VOTE_TIMEOUT_MS } from '../../wire/votes.js';
import type { ListParts } from './list-parts.js';
import { judgeTestimonies } from './restart-rule.js';
import { LOST_MS } from './review.js';

/** What this node has found out about one era. */
interface Inquiry {
  readonly era: Era;
  readonly origin: Origin;
  /** Monotonic time at which this node stops waiting for a proof. */
  readonly endMs: number;
  /** By node id. Bounded by the member table. */
  readonly answers: Map<string, Testimony & { readonly instance: string }>;
  /** Monotonic time at which the last unknown claim has expired. Set once there is proof. */
  freeMs?: number;
}

/** While the list is unproven, asks each member what it knew before, until the answers rule out an unknown holder. */
export class ProofSearch {
  readonly #parts: ListParts;
  readonly #giveUpMs: number;
  #inquiry: Inquiry | undefined;
  /** Ids of the members that are being asked. */
  readonly #asking = new Set<string>();

  /** @param giveUpMs how long locks wait for a proof before they go on without one */
  constructor(parts: ListParts, giveUpMs: number) {
    this.#parts = parts;
    this.#giveUpMs = giveUpMs;
  }

  /** Returns 0 if the next list may allow locks again, and otherwise the time until it is worth another call. */
  review({ era, unproven }: VoterList): number {
    if (unproven === undefined) {
      this.#inquiry = undefined;
      return Number.POSITIVE_INFINITY;
    }
    const nowMs = this.#parts.clock.monotonicMs();
    if (
      this.#inquiry === undefined ||
      compareEras(this.#inquiry.era, era) !== 0 ||
      isLater(unproven, this.#inquiry.origin)
    )
      this.#inquiry = { era, origin: unproven, endMs: nowMs + this.#giveUpMs, answers: new Map() };
    return Math.max(0, (this.#inquiry.freeMs ?? this.#judge(this.#inquiry, nowMs)) - nowMs);
  }

  /** Returns the monotonic time of the next step. */
  #judge(inquiry: Inquiry, nowMs: number): number {
    const { rightToVote } = this.#parts.adopter;
    const haveAllAnswered = this.#collect(inquiry);
    const proof = judgeTestimonies(inquiry.origin, inquiry.answers);
    if (proof.kind === 'open' && nowMs < inquiry.endMs) {
      if (haveAllAnswered)
        rightToVote.awaitProof({ missing: proof.missing, lost: proof.missing.length === 0 || undefined });
      return haveAllAnswered ? inquiry.endMs : nowMs + LOST_MS;
    }
    if (proof.kind === 'open')
      this.#parts.log.warn('--remove-dead-after has passed, so locks go on although a lock may have an unknown holder');
    inquiry.freeMs = nowMs + (proof.kind === 'proven' ? proof.waitSeconds * 1000 : 0);
    rightToVote.awaitProof({ freeMs: inquiry.freeMs });
    return inquiry.freeMs;
  }

  /** Asks the processes that haven't answered yet. Returns true if there are none. */
  #collect({ answers }: Inquiry): boolean {
    const { self, members } = this.#parts.peers;
    const { testimony } = this.#parts.adopter;
    for (const id of answers.keys()) if (members.get(id) === undefined) answers.delete(id);
    if (testimony !== undefined) answers.set(self.id, { ...testimony, instance: self.instance });
    const unasked = members
      .votingPeers()
      .filter(isAvailable)
      .filter(({ id, extension }) => answers.get(id)?.instance !== extension?.instance);
    for (const member of unasked) if (!this.#asking.has(member.id)) void this.#ask(member, answers);
    return testimony !== undefined && unasked.length === 0;
  }

  async #ask(member: Member, answers: Inquiry['answers']): Promise<void> {
    this.#asking.add(member.id);
    const outcome = await this.#parts.picker.exchange(member, VOTE_TIMEOUT_MS);
    this.#asking.delete(member.id);
    if (outcome.kind !== 'ok') return;
    const { testimony, instance } = outcome.answer;
    if (testimony !== undefined) answers.set(member.id, { ...testimony, instance });
  }
}
