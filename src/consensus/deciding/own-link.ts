import type { Cover, Voter, VoterList } from '../../wire/voter-list.js';
import type { StepResult } from '../../wire/votes.js';
import type { Asking, VoterLink, VotersView } from './voter-links.js';

/** Casts this node's own votes. */
export class OwnLink implements VoterLink {
  waitMs = 0;
  readonly isSilent = false;
  readonly voter: Voter;
  readonly #adopter: VotersView;
  readonly #list: VoterList;

  constructor(adopter: VotersView, list: VoterList, voter: Voter) {
    this.voter = voter;
    this.#adopter = adopter;
    this.#list = list;
  }

  get cover(): Cover | undefined {
    return this.#adopter.cover;
  }

  get hasMissedWrites(): boolean {
    return this.#adopter.acceptor.hasMissedWrites;
  }

  get hasLearned(): boolean {
    return this.#adopter.acceptor.hasLearned;
  }

  get pauseMs(): number {
    return this.#adopter.acceptor.pauseMs;
  }

  /** Doesn't vote if the list has changed since the poll started, like any other voter. */
  ask(poll: Asking): void {
    const result = this.#adopter.list === this.#list ? this.#adopter.acceptor.vote(poll.step) : undefined;
    if (result instanceof Promise) void result.then((saved) => this.#report(poll, saved));
    else this.#report(poll, result);
  }

  #report(poll: Asking, result: StepResult | undefined): void {
    this.waitMs = result === undefined ? 0 : this.#adopter.waitMs;
    poll.add(this, result);
  }

  markSilent(): void {
    // This node is only late while it waits for its disk, and its vote is still the cheapest.
  }
}
