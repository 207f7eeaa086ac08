import { majorityOf } from '../../basics/majority.js';
import { isAvailable } from '../../gossip/peers/member.js';
import { haveAllValues, isIn, type VoterList } from '../../wire/voter-list.js';
import type { ListParts } from './list-parts.js';
import type { ListProposer } from './list-proposer.js';
import type { ListSearch } from './list-search.js';
import { keepsMajorities } from './next-list.js';
import { AGAIN_MS, SETTLED_MS, TURN_MS } from './review.js';

/** How long a stopping voter waits for a replacement. The wait is limited because the whole cluster may be stopping. */
const LEAVE_MS = 2000;
/** Nodes that get their stop signals within this time count as stopping together. */
const TOGETHER_MS = 2000;

const LAST_VOTER =
  "this node is the last voter, so the other nodes of its enclave can't start again without it: only it knows which locks are held. " +
  'Start it with them. To retire it, stop it again once they are ready';

/** Takes this node off the voter list, and waits until the remaining voters can do without it. */
export class Leaving {
  readonly #parts: ListParts;
  readonly #search: ListSearch;
  readonly #proposer: ListProposer;

  constructor(parts: ListParts, search: ListSearch, proposer: ListProposer) {
    this.#parts = parts;
    this.#search = search;
    this.#proposer = proposer;
  }

  /**
   * Before shutdown, takes this node off the voter list, unless all voters are stopping. Never rejects.
   *
   * @param spareMs how long this node can afford to wait for the other nodes' stop signals
   */
  async leave(signal: AbortSignal, spareMs: number = TOGETHER_MS): Promise<void> {
    const { clock, rng } = this.#parts;
    // Only a data directory remembers the list, and so which nodes a restart needs.
    const aloneMs = clock.monotonicMs() + (this.#parts.adopter.memory.hasFile ? Math.min(spareMs, TOGETHER_MS) : 0);
    const isLate = (): boolean => clock.monotonicMs() >= aloneMs + LEAVE_MS;
    const pause = (): Promise<void> => clock.sleep(SETTLED_MS * (1 + 2 * rng.next()), signal);
    this.#parts.adopter.isLeaving = true;
    if (this.#isConcerned && this.#search.capable.length > 0) await clock.sleep(AGAIN_MS, signal);
    while (!signal.aborted) {
      const { list } = this.#parts.adopter;
      if (await this.#hasHandedOn(clock.monotonicMs() < aloneMs, isLate())) {
        // A change that is under way may rely on this node.
        while (!signal.aborted && !isLate() && (await this.#isOtherChanging())) await pause();
        if (this.#parts.adopter.list === list) break;
      }
      await pause();
    }
    if (this.#isNeededForRestart) this.#parts.log.warn(LAST_VOTER);
    await this.#parts.adopter.memory.flush();
  }

  /** Whether nodes with data directories have left this node as the only voter. They will wait for it when they start. */
  get #isNeededForRestart(): boolean {
    const { self, members, voterTable } = this.#parts.peers;
    const { list, memory } = this.#parts.adopter;
    if (list?.voters.length !== 1 || !isIn(list.voters, self)) return false;
    const others = [...members.all()].filter(({ enclave, isNonVoting }) => enclave === self.enclave && !isNonVoting);
    if (others.length > 0) return others.some(({ state, extension }) => state !== 'removed' && extension?.canMigrate);
    // The member table forgets nodes that have left. They were probably set up like this one.
    return (
      memory.hasFile &&
      list.former.some((voter) => voter.id !== self.id && voter.isNamed && !voterTable.isWrittenOff(voter))
    );
  }

  /** Whether this node is on the list, or was on the previous one. */
  get #isConcerned(): boolean {
    const { self, voterTable } = this.#parts.peers;
    const { list } = this.#parts.adopter;
    return list !== undefined && (voterTable.nodesOf(list.voters).includes('self') || isIn(list.former, self));
  }

  /**
   * Tries to take this node off the list. Returns true when there is nothing left to wait for.
   *
   * @param isEarly true while the other nodes may be about to stop too. Any majority must then be able to restart
   * @param isLate true once the wait for a replacement has timed out
   */
  async #hasHandedOn(isEarly: boolean, isLate: boolean): Promise<boolean> {
    const { list, isLearning, succession } = this.#parts.adopter;
    const { voterTable: table } = this.#parts.peers;
    // The first list may be decided at any moment, with this node on it.
    if (list === undefined) return isLate || !succession.isElectingFirst;
    if (!this.#isConcerned || !table.hasVoters || !this.#parts.adopter.areThere) return true;
    // The new voters may still need to learn from this node.
    if (!table.nodesOf(list.voters).includes('self')) return this.#haveLearned(list);
    return this.#proposer.whileChanging(async () => {
      const { electors, isLater } = await this.#parts.picker.wanted(list);
      if (this.#parts.adopter.list !== list) return false;
      if (electors === undefined) return isLate || !(isLater || isLearning);
      if (isEarly && !keepsMajorities(list, electors)) return false;
      await this.#proposer.change(list, electors, true);
      const cannotElect = this.#parts.adopter.memory.disk.isFailing && list.voters.length <= 2;
      return this.#parts.adopter.list === list && (isLate || cannotElect);
    });
  }

  async #isOtherChanging(): Promise<boolean> {
    const { voterTable } = this.#parts.peers;
    const others = voterTable
      .nodesOf(this.#parts.adopter.list?.voters ?? [])
      .filter((node) => typeof node === 'object');
    const asked = others.filter(isAvailable);
    const outcomes = await Promise.all(asked.map((member) => this.#parts.picker.exchange(member, TURN_MS)));
    return outcomes.some((outcome) => outcome.kind === 'ok' && outcome.answer.isChanging);
  }

  /** Whether the voters that have learned have all values, or all voters that answer have copied what they can. */
  async #haveLearned({ voters }: VoterList): Promise<boolean> {
    const answers = await Promise.all(
      voters.map((voter) => this.#parts.adopter.ask(voter, this.#parts.adopter.announcement)),
    );
    for (const answer of answers) if (answer !== undefined) this.#parts.adopter.heardFrom(answer);
    const covers = answers.filter((answer) => answer?.isReady).map((answer) => answer?.cover);
    if (haveAllValues(covers, majorityOf(voters.length), voters.length)) return true;
    // A voter with a share is about to copy the values that the full voters lack.
    const isCopying = covers.includes('lacking') && covers.includes('share') && !covers.includes('whole');
    return !isCopying && answers.every((answer) => answer?.isReady ?? true);
  }
}
