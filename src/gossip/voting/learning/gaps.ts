import { overlapOf } from '../../basics/majority.js';
import type { Voter } from '../../wire/voter-list.js';
import type { Blocks } from '../memory/blocks.js';

/**
 * The earlier lists whose votes a voter still lacks, because it hasn't heard from half of their processes. A frozen
 * process keeps its votes, so it can fill a gap however often the list has changed since.
 */
export class Gaps {
  /** What the voter had to block before the first gap. */
  readonly blocks: Blocks;
  /** Set if the voter has taught the voters of a later list without these votes. */
  isPassedOn = false;
  /** At most one per list. The voter drops them when its blocks end. */
  #open: readonly { readonly missing: readonly Voter[]; readonly spare: number }[] = [];

  constructor(blocks: Blocks) {
    this.blocks = blocks;
  }

  /** The processes that could help to fill a gap. */
  get missing(): readonly Voter[] {
    return [...new Map(this.#open.flatMap(({ missing }) => missing).map((each) => [each.instance, each])).values()];
  }

  get isFilled(): boolean {
    return this.#open.length === 0;
  }

  /** Whether there are gaps, and enough processes may be left to fill them. */
  isAwaited(hasExited: (voter: Voter) => boolean): boolean {
    return !this.isFilled && this.#open.every(({ missing, spare }) => missing.filter(hasExited).length <= spare);
  }

  add(voters: readonly Voter[]): void {
    this.#open = [...this.#open, { missing: voters, spare: voters.length - overlapOf(voters.length) }];
  }

  /** Called when the voter has all the votes that a process cast before the current list. */
  heard(instance: string): void {
    this.#open = this.#open
      .map(({ missing, spare }) => ({ missing: missing.filter((each) => each.instance !== instance), spare }))
      .filter(({ missing, spare }) => missing.length > spare);
  }
}
