import { formatHostPort } from '../../basics/address.js';
import { dropOldest } from '../../basics/bounded.js';
import { isLive, type Member } from '../../gossip/peers/member.js';
import { overflowsOf } from '../../ports/overflows.js';
import { GIVE_UP_MS } from '../../replication/repair/catch-up.js';
import { isIn, type Voter, type VoterList } from '../../wire/voter-list.js';
import type { LearnerParts } from './gap-filler.js';
import type { ProgressEvent } from './progress.js';

/** Delay before asking a rival's voter again. */
const AGAIN_MS = 100;
/** Number of rival voters that this node remembers. */
const MAX_MERGES = 64;

export const TWO_LISTS_WARNING = 'two groups of nodes had separate voter lists; both may have granted the same lock';

/** The progress with one voter of a rival list. */
interface Merge {
  hasLearned: boolean;
  /** Whether the voter has reported the rival itself. */
  hasReported: boolean;
}

/** Learns from the voters of the lists that lost to the current one. */
export class Rivals {
  /** Called after copying a rival's decisions. Its blocked keys may be held for `blockedSeconds`, 0 if it has none. */
  onClaims: ((blockedSeconds: number) => void) | undefined;
  readonly #parts: LearnerParts;
  readonly #report: (event: ProgressEvent) => void;
  readonly #onUnheld: () => void;
  /** The rival voters that this node has tried to learn from, oldest first. Bounded by `MAX_MERGES`. */
  readonly #merges = new Map<string, Merge>();
  readonly #overflows;
  /** Copies values from one voter at a time, so that no value arrives twice. Decisions are copied in parallel. */
  #copying: Promise<unknown> = Promise.resolve();

  /** @param onUnheld called if this node had no room for some of a rival's values */
  constructor(parts: LearnerParts, report: (event: ProgressEvent) => void, onUnheld: () => void) {
    this.#parts = parts;
    this.#report = report;
    this.#onUnheld = onUnheld;
    this.#overflows = overflowsOf(parts.metrics, 'rival_voters');
  }

  /**
   * Tries each voter at the first report. If that fails, it tries once more when the voter reports the rival itself.
   *
   * @param reporter the instance of the node that has given up the rival
   */
  merge(rival: VoterList, reporter: string | undefined, signal: AbortSignal): void {
    for (const voter of rival.voters) {
      if (voter.instance === this.#parts.peers.self.instance) continue;
      const name = `${voter.instance} ${rival.era.by} ${rival.era.losses}`;
      const known = this.#merges.get(name);
      const isFirstOwnReport = voter.instance === reporter && !known?.hasReported;
      if (known && (known.hasLearned || !isFirstOwnReport)) continue;
      const merge = known ?? { hasLearned: false, hasReported: false };
      merge.hasReported = voter.instance === reporter;
      dropOldest(this.#merges.set(name, merge), MAX_MERGES, this.#overflows);
      this.#report({ kind: 'rival-met' });
      void this.#mergeFrom(voter, rival, merge, signal).then(() => this.#report({ kind: 'rival-done' }));
    }
  }

  /**
   * Gives up if the voter has exited or is dead, or if attempts have failed for too long. But a voter that has just sent
   * the report is running, even if this node still lists it as dead after a partition.
   */
  async #mergeFrom(voter: Voter, rival: VoterList, merge: Merge, signal: AbortSignal): Promise<void> {
    const { clock, peers, copier, hasExited } = this.#parts;
    let endMs: number | undefined = clock.monotonicMs() + GIVE_UP_MS;
    let mayReturn = merge.hasReported;
    do {
      const member = peers.members.get(voter.id);
      if (member?.extension?.instance === voter.instance && isLive(member)) {
        mayReturn = false;
        merge.hasLearned = (await this.#copyFrom(member, rival, signal)) || merge.hasLearned;
        endMs = copier.attempted(member, merge.hasLearned);
        if (endMs === undefined) return;
      } else if ((!mayReturn && (member !== undefined || this.#hasLostAddress(voter))) || hasExited(voter)) return;
      await clock.sleep(AGAIN_MS, signal);
    } while (!signal.aborted && clock.monotonicMs() < endMs);
  }

  /** Whether another member runs at the voter's address. If the voter has only moved, it reports the rival itself. */
  #hasLostAddress({ address }: Voter): boolean {
    const { members } = this.#parts.peers;
    return members.live().some((member) => member.verified && formatHostPort(member.address) === address);
  }

  /** Returns whether this node now has all of a rival voter's decisions, and the values that it has room for. */
  async #copyFrom(member: Member, rival: VoterList, signal: AbortSignal): Promise<boolean> {
    const { clock, log, peers, copier } = this.#parts;
    const { list } = peers.voterTable;
    const history = list && (await copier.decisions(member, list, true));
    if (list === undefined || history?.blocks === undefined) return false;
    const { instance, records, blocks } = history;
    this.#report({ kind: 'rival-learned', blocks });
    const leftMs = blocks.endMs - clock.monotonicMs();
    // The rival may have raised its TTL limit since the report, so use the blocks' remaining time if that is longer.
    this.onClaims?.(leftMs > 0 ? Math.max(rival.longestSeconds, Math.floor(leftMs / 1000)) : 0);
    if (records > 0 && !isIn([...list.voters, ...list.former], history))
      log.warn(TWO_LISTS_WARNING, { peer: member.id });
    const copy = this.#copying.then(() => copier.values(member, instance, signal));
    this.#copying = copy;
    const outcome = await copy;
    if (outcome === 'partial') this.#onUnheld();
    return outcome !== 'failed';
  }
}
