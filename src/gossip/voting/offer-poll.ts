import type { StepResult, VoteStep } from '../wire/votes.js';
import type { Asking, VoterLink } from './voter-links.js';

/**
 * Collects the answers to an offer. An offer "counts" as a Paxos proposal once `step.needed` voters have taken it.
 *
 * The poll normally ends when all voters that were asked have answered. If some are late or decline, it ends as soon as
 * the offer counts, and a round of accepts finishes the decision.
 */
export class OfferPoll implements Asking {
  readonly step: VoteStep;
  isOver = false;
  /** The voters that have taken or accepted the offer. */
  readonly takers: VoterLink[] = [];
  /** The voters that were asked and haven't answered. */
  readonly pending: VoterLink[] = [];
  /** Whether a voter has promised a higher ballot, or knows a newer state. */
  isContested = false;
  /** The voters to ask if those that were asked first are late or don't answer. */
  #spare: readonly VoterLink[];
  /** Number of voters that were asked and haven't declined. */
  #possible = 0;
  #isLate = false;
  readonly #onProgress: () => void;

  /** @param onProgress called when the offer starts to count, and when the poll is over */
  constructor(step: VoteStep, spare: readonly VoterLink[], onProgress: () => void) {
    this.step = step;
    this.#spare = spare;
    this.#onProgress = onProgress;
  }

  get counts(): boolean {
    return this.takers.length >= (this.step.needed ?? 0);
  }

  /** Whether so many voters have declined that the offer can never count. */
  get isVoid(): boolean {
    return this.#possible < (this.step.needed ?? 0);
  }

  ask(links: readonly VoterLink[]): void {
    this.#possible += links.length;
    this.pending.push(...links);
    for (const link of links) link.ask(this);
  }

  late(): void {
    this.#isLate = true;
    for (const link of this.pending) link.markSilent();
    this.#advance();
  }

  add(link: VoterLink, result: StepResult | undefined): void {
    if (this.isOver) return;
    this.pending.splice(this.pending.indexOf(link), 1);
    if (result?.kind === 'declined') this.#possible--;
    if (result?.kind === 'accepted' || result?.kind === 'taken') this.takers.push(link);
    else this.isContested ||= result !== undefined;
    // Restart the timeout once the offer counts. Otherwise distant voters would always be late.
    if (this.takers.at(-1) === link && this.takers.length === this.step.needed && this.pending.length > 0) {
      this.#isLate = false;
      this.#onProgress();
    }
    this.#advance();
  }

  #advance(): void {
    const isSettled = this.isContested && (this.counts || this.isVoid);
    if (this.pending.length > 0 && !this.#isLate && !isSettled) return;
    if (!this.counts && !this.isContested) {
      const spare = this.#spare;
      this.#spare = [];
      this.ask(spare);
      if (this.pending.length > 0) return;
    }
    this.isOver = true;
    this.#onProgress();
  }
}
