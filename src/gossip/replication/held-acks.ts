import type { Member } from '../membership/member.js';
import type { Clock } from '../ports/ports.js';
import { VOTE_TIMEOUT_MS } from '../voting/polls.js';
import { bothRemarks, type Remark } from './remarks.js';
import type { Waiter } from './write-batcher.js';

/**
 * The remark to assume when a voter is stopping. Such a voter rejects writes, so it can't report whether a conditional
 * write has overtaken them.
 */
const UNSAID: Remark = { isOvertaken: true, clusterMs: 0 };

/**
 * Holds back a write's ACKs until the given voters have answered, so that their remarks arrive before the quorum is
 * reached.
 */
export class HeldAcks {
  readonly #clock: Clock;
  /** Maps each held write to the ids of the voters it is waiting for. Entries last at most `VOTE_TIMEOUT_MS`. */
  readonly #waiting = new Map<Waiter, Set<string>>();

  constructor(clock: Clock) {
    this.#clock = clock;
  }

  /** Wraps `waiter` so that it gets no ACKs until all `voters` have answered, or until `VOTE_TIMEOUT_MS` has passed. */
  hold(waiter: Waiter, voters: readonly Member[]): Waiter {
    const silent = new Set(voters.map(({ id }) => id));
    const acks: (readonly [Member, boolean])[] = [];
    let remarks: Remark | undefined;
    const release = (): void => {
      timer.cancel();
      silent.clear();
      this.#waiting.delete(holder);
      for (const [member, isTaken] of acks.splice(0)) waiter.settled(member, isTaken, remarks);
    };
    const timer = this.#clock.setTimer(VOTE_TIMEOUT_MS, release);
    const holder: Waiter = {
      get isWaiting() {
        return waiter.isWaiting;
      },
      settled: (member, isTaken, remark) => {
        acks.push([member, isTaken]);
        remarks = bothRemarks(remarks, remark);
        silent.delete(member.id);
        if (silent.size === 0) release();
      },
    };
    this.#waiting.set(holder, silent);
    return holder;
  }

  left(member: Member): void {
    for (const [holder, silent] of this.#waiting) if (silent.has(member.id)) holder.settled(member, false, UNSAID);
  }
}
